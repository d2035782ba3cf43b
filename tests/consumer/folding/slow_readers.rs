//! A handler that is slower than the writers of its item keeps losing. That costs only its own event, and is reported.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use oncebox::consumer::{Consumer, HandlerError};
use oncebox::dynamodb::{Store, Table};
use oncebox::effect::{Effects, Reads};
use oncebox::event::Message;
use oncebox_testing::{Fault, Given, Kit, MemoryStore, Operation, Scenario, SqsMessage};
use oncebox_tests::Capture;
use serde::Deserialize;
use serde_json::json;
use tokio::time::sleep;

use crate::fixture::Does::Pay;
use crate::fixture::{Payment, builder, elapsed, given, pay, payment};

#[derive(Deserialize)]
#[expect(dead_code, reason = "the fields decide what is guarded")]
struct Account {
    paid: u32,
    status: Option<String>,
}

#[derive(Deserialize)]
#[expect(dead_code, reason = "the fields decide what is guarded")]
struct Status {
    status: Option<String>,
}

fn accounts() -> Table {
    Table::new("accounts", ["id"])
}

/// What the handlers of one consumer share.
#[derive(Clone)]
struct Shop {
    memory: MemoryStore,
    /// How long each handler waits after its read.
    wait: Duration,
    /// The runs of the handlers that read the whole account.
    runs: Arc<AtomicU32>,
}

impl Shop {
    fn new(kit: &Kit, millis: u64) -> Self {
        Self { memory: kit.memory().clone(), wait: Duration::from_millis(millis), runs: Arc::default() }
    }

    /// Counts the event in `handled`. Another process adds to `paid` after each read.
    async fn handle(self, event: Message<Payment>, reads: Reads) -> Result<Effects, HandlerError> {
        match event.account.as_str() {
            "reader" => {
                self.runs.fetch_add(1, Ordering::Relaxed);
                reads.get_item::<Account>(&accounts(), "a").await?;
                self.memory.update(pay("a")?).await?;
            }
            "status" => {
                reads.get_item::<Status>(&accounts(), "a").await?;
                self.memory.update(pay("a")?).await?;
            }
            "quick" => return Ok(Effects::new().apply(accounts().item("a").add("handled", 1))),
            _ => {}
        }
        if !self.wait.is_zero() {
            sleep(self.wait).await;
        }
        Ok(Effects::new().apply(accounts().item("a").add("handled", 1)))
    }
}

fn shop(given: Given, millis: u64) -> (Scenario<Consumer>, Arc<AtomicU32>) {
    let mut runs = None;
    let scenario = given.consumer(|kit| {
        let shop = Shop::new(kit, millis);
        runs = Some(Arc::clone(&shop.runs));
        builder(kit).on(move |event, reads: Reads| shop.clone().handle(event, reads)).build()
    });
    (scenario, runs.unwrap())
}

/// Ten events, of which the one at `position` reads the whole account.
fn batch(position: usize, neighbour: &str) -> impl Iterator<Item = SqsMessage> {
    (0..10).map(move |each| payment(if each == position { "reader" } else { neighbour }, Pay))
}

/// Returns the milliseconds from the first commit to the last.
fn span_of_commits(scenario: &Scenario<Consumer>) -> i64 {
    let stream = scenario.kit().memory().stream("inbox");
    stream.last().unwrap().written_at - stream[0].written_at
}

#[test]
fn the_neighbours_of_a_handler_that_keeps_losing_commit_in_their_first_delivery() {
    for millis in [0, 150, 1500] {
        for (position, neighbour) in [(0, "adder"), (4, "adder"), (9, "adder"), (0, "status"), (4, "status")] {
            let scenario = shop(given(), millis).0.when_batch(batch(position, neighbour)).then_retried([position]);
            let scenario = scenario.then_has("accounts", "a", json!({"handled": 9}));
            let calls = scenario.kit().store().calls();
            let shared = calls.iter().filter(|call| call.operation == Operation::Transact && call.actions.len() > 2);
            assert!(shared.count() <= 3, "the neighbours lose at most once: {millis} {position} {neighbour}");
        }
    }
}

#[test]
fn an_event_that_arrives_later_does_not_wait_for_the_next_run_of_a_loser() {
    let messages = [("reader", "x"), ("adder", "y"), ("quick", "y"), ("quick", "y"), ("quick", "y")];
    let scenario = shop(given().fifo(), 1500).0;
    let scenario = scenario.when_batch(messages.map(|(name, group)| payment(name, Pay).group(group))).then_retried([0]);
    assert!(span_of_commits(&scenario) < 1000);
}

#[test]
fn the_next_batch_does_not_inherit_the_pause_of_a_loser() {
    let scenario = shop(given(), 150).0.when(payment("reader", Pay)).then_retried([0]);
    let start = elapsed(&scenario);
    assert_eq!(elapsed(&scenario.when(payment("quick", Pay)).then_applied()), start);
}

/// The commits of its neighbours keep the pauses short, so time does not end its runs.
#[test]
fn the_runs_of_one_delivery_are_limited() {
    let (scenario, runs) = shop(given().fifo(), 10);
    let neighbours = (0..50).map(|_| payment("adder", Pay).group("y"));
    scenario.when_batch([payment("reader", Pay).group("x")].into_iter().chain(neighbours)).then_retried([0]);
    assert_eq!(runs.load(Ordering::Relaxed), 25);
}

#[test]
fn the_third_lost_delivery_reports_the_attributes_that_keep_changing() {
    for millis in [0, 200, 3000] {
        let (logs, _guard) = Capture::start("warn");
        let scenario = shop(given(), millis).0.timeout(Duration::from_secs(5));
        let scenario = scenario.when(payment("reader", Pay)).retried().then_retried([0]);
        assert_eq!(scenario.kit().mistakes(), [""; 0]);
        let scenario = scenario.wait(Duration::from_secs(300));
        assert_eq!(scenario.retried().then_retried([0]).kit().mistakes(), ["guard-keeps-failing"], "{millis}");
        let logs = logs.text().replace('\\', "");
        assert!(logs.contains(r#"its handler reads: "paid" in table "accounts""#) && !logs.contains(r#""status" in"#));
    }
}

#[test]
fn deliveries_that_are_lost_within_a_few_minutes_are_not_reported() {
    for given in [given(), given().fifo()] {
        let scenario = shop(given.strict(), 20).0.timeout(Duration::from_secs(5)).when(payment("reader", Pay));
        scenario.retried().retried().wait(Duration::from_secs(240)).retried().then_retried([0]);
    }
}

#[test]
fn a_slow_handler_that_reads_fewer_fields_is_applied_without_a_report() {
    let scenario = shop(given().strict(), 200).0.with_fault(Fault::Pass);
    scenario.when(payment("status", Pay)).then_applied().redelivered().redelivered().then_duplicate();
}

#[test]
fn an_outage_is_not_reported_as_a_guard_that_keeps_failing() {
    let scenario = shop(given().strict(), 200).0.with_fault(Fault::Pass).with_constant_fault(Fault::Throttled);
    scenario.when(payment("reader", Pay)).wait(Duration::from_secs(600)).retried().retried().then_retried([0]);
}
