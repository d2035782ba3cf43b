//! The response is always in time, and no record starts that cannot finish.

use std::future::pending;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use jiff::Timestamp;
use oncebox::consumer::{Consumer, HandlerError};
use oncebox::dynamodb::Database;
use oncebox::effect::Effects;
use oncebox::event::Message;
use oncebox::http::{HttpCall, Provider, Request};
use oncebox::time::{Clock, Deadline};
use oncebox_testing::{CountedIds, Fault, MemoryStore, Operation, ScriptedStore, SqsBatch, SqsMessage};
use oncebox_tests::FakeProvider;

use crate::fixture::Does::{Pay, PaySlowly};
use crate::fixture::{Payment, RETRY_WINDOW, builder, elapsed, event_json, given, handle, paid, payment, payments};

/// Because 200 ms are reserved for the response, one payment of 100 ms fits, but not a second one.
const TIMEOUT: Duration = Duration::from_millis(350);

#[test]
fn a_record_that_does_not_fit_is_not_started() {
    for (given, rest) in [(given(), "not_started"), (given().fifo(), "held_back")] {
        given
            .consumer(|kit| builder(kit).concurrency(1).on(handle).build())
            .timeout(TIMEOUT)
            .when_batch([(); 4].map(|()| payment("a", PaySlowly)))
            .then_verdicts(["applied", "not_started", rest, rest])
            .then_item("accounts", ["a"], paid(1));
    }
}

#[test]
fn a_slow_event_type_does_not_stop_a_fast_one() {
    given()
        .consumer(|kit| builder(kit).concurrency(1).on(handle).build())
        .timeout(TIMEOUT)
        .when_batch([
            payment("a", PaySlowly),
            SqsMessage::json("Other", "{}"),
            payment("a", PaySlowly),
            SqsMessage::body("not JSON"),
        ])
        .then_verdicts(["applied", "unhandled", "not_started", "malformed"]);
}

#[test]
fn a_call_that_was_not_started_is_not_quarantined() {
    async fn charge(_: Message<Payment>) -> Result<HttpCall, HandlerError> {
        tokio::time::sleep(Duration::from_secs(9)).await;
        Ok(HttpCall::idempotent(Request::post("/capture"), RETRY_WINDOW).then(async |_, _| Ok(Effects::new())))
    }
    let provider = || Provider::new("pending-calls", "https://pay.test", Arc::new(FakeProvider::default())).unwrap();
    let scenario = given()
        .consumer(|kit| builder(kit).http(provider()).on(charge).build())
        .timeout(Duration::from_secs(10))
        .when(payment("a", Pay).receive_count(300).retried_for(RETRY_WINDOW))
        .then_verdicts(["not_started"])
        .then_retried([0]);
    assert!(scenario.kit().memory().items("quarantine").is_empty());
}

#[test]
fn a_record_that_was_not_started_is_not_quarantined() {
    let last = |message: SqsMessage| message.retried_for(RETRY_WINDOW);
    payments()
        .timeout(Duration::ZERO)
        .when_batch([last(payment("a", Pay)), last(SqsMessage::body("not JSON"))])
        .then_verdicts(["not_started", "not_started"])
        .then_retried([0, 1])
        .then_nothing_written();
}

#[test]
fn a_commit_that_hangs_fails_only_its_record_and_no_deadline() {
    let scenario = payments();
    scenario.kit().store().before(Operation::Transact, pending::<()>);
    let scenario = scenario.when_batch(["a", "b", "c"].map(|account| payment(account, Pay))).then_retried([0]);
    assert!(elapsed(&scenario) < Duration::from_secs(10));
}

/// A clock that goes back by one hour after the first reads.
#[derive(Debug, Default)]
struct UnsteadyClock(Mutex<u32>);

impl Clock for UnsteadyClock {
    fn now(&self) -> Timestamp {
        let mut reads = self.0.lock().unwrap();
        *reads += 1;
        Timestamp::from_second(if *reads < 10 { 1_800_000_000 } else { 1_799_996_400 }).unwrap()
    }
}

#[tokio::test(start_paused = true)]
async fn a_clock_that_goes_back_does_not_delay_the_response() {
    let store = ScriptedStore::new(MemoryStore::new());
    store.always(Operation::Transact, Fault::Throttled);
    let clock = UnsteadyClock::default();
    let deadline = Deadline::after(clock.now(), Duration::from_secs(10));
    let database = Database::new(store).with_time(clock, CountedIds::default());
    let consumer = Consumer::new("payments", database).inbox("inbox").on(handle).build().unwrap();
    let batch = SqsBatch::standard("q").record("1", &event_json("1", "a", Pay));
    let start = tokio::time::Instant::now();
    let response = consumer.handle(&batch.to_json(), deadline).await.unwrap();
    assert_eq!(response.batch_item_failures.len(), 1);
    assert!(start.elapsed() < Duration::from_secs(10));
}

#[test]
fn new_messages_cannot_take_the_time_of_every_redelivery() {
    for (earlier, receive_count, verdicts) in [
        (PaySlowly, 7, ["applied", "not_started"]),
        (PaySlowly, 8, ["not_started", "applied"]),
        (Pay, 8, ["applied", "not_started"]),
    ] {
        let batch = [payment("a", PaySlowly), payment("b", PaySlowly).receive_count(receive_count)];
        payments().timeout(TIMEOUT).when(payment("c", earlier)).when_batch(batch).then_verdicts(verdicts);
    }
}
