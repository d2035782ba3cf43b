//! A dry run says what a delivery then does, and writes nothing. [`existing_items`](crate::single_writes::existing_items) has more cases.

use std::sync::Arc;
use std::time::Duration;

use oncebox::consumer::{Builder, Consumer, HandlerError, Verdict};
use oncebox::dynamodb::Database;
use oncebox::effect::{Change, Effects, OnConditionFailed};
use oncebox::event::Message;
use oncebox::http::{HttpCall, OnUnknown, Provider, Request};
use oncebox::time::Deadline;
use oncebox_testing::{
    Fault, MemoryStore, Operation, ProviderResult, ScriptedStore, ScriptedTransport, SqsBatch, database, item, number,
    text,
};

use crate::fixture::Does::{FailPermanently, FailTemporarily, Panic, Pay, PaySlowly};
use crate::fixture::{Payment, event_json, handle};

struct Test {
    store: ScriptedStore,
    database: Database,
    consumer: Consumer,
}

impl Test {
    fn new(add_handler: impl FnOnce(Builder) -> Builder) -> Self {
        let memory = MemoryStore::new().table("accounts", ["id"]);
        memory.put_item("accounts", item([("id", text("a")), ("paid", number(0))]));
        let store = ScriptedStore::new(memory);
        let database = database(store.clone());
        let builder = Consumer::new("payments", database.clone()).inbox("inbox").quarantine("quarantine");
        Self { consumer: add_handler(builder).build().unwrap(), database, store }
    }

    fn deadline(&self) -> Deadline {
        Deadline::after(self.database.now(), Duration::from_secs(30))
    }

    /// Returns the verdict of a dry run, which only reads.
    async fn dry_run(&self, body: &str) -> Verdict {
        let before = self.store.calls().len();
        let verdict = self.consumer.dry_run([body], self.deadline()).await.remove(0);
        assert!(self.store.calls()[before..].iter().all(|call| call.operation == Operation::Get));
        verdict
    }

    async fn deliver(&self, body: &str) -> Verdict {
        let batch = SqsBatch::standard("q").record("m", body).to_json();
        self.consumer.process(&batch, self.deadline()).await.unwrap().remove(0).verdict
    }

    /// Checks that a delivery does what the dry run says.
    async fn check(&self, body: &str, expected: &str) {
        let verdict = self.dry_run(body).await;
        assert_eq!(verdict.name(), expected, "{body}: {verdict:?}");
        assert_eq!(self.deliver(body).await, verdict, "{body}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_delivery_does_what_the_dry_run_says() {
    let test = Test::new(|builder| builder.on(handle).ignore(["Other"]));
    let old = |id: &str| event_json(id, "a", Pay).replacen('{', r#"{"time":"2026-01-01T00:00:00Z","#, 1);
    for (body, expected) in [
        (event_json("1", "a", Pay), "applied"),
        (event_json("1", "a", Pay), "duplicate"),
        (event_json("1", "a", PaySlowly), "permanent"),
        (event_json("2", "a", FailPermanently), "permanent"),
        (event_json("3", "a", FailTemporarily), "transient"),
        (event_json("4", "a", Panic), "transient"),
        (event_json("5", "a", Pay).replace("Payment", "Other"), "unhandled"),
        (event_json("6", "a", Pay).replace("Pay\"", "Unknown\""), "malformed"),
        ("no event".to_owned(), "malformed"),
        (old("7"), "too_old"),
    ] {
        test.check(&body, expected).await;
    }
}

#[tokio::test(start_paused = true)]
async fn an_applied_event_is_a_duplicate_whatever_its_age() {
    let test = Test::new(|builder| builder.on(handle));
    let event = event_json("1", "a", Pay).replacen('{', r#"{"time":"2027-01-15T00:00:00Z","#, 1);
    assert_eq!(test.deliver(&event).await, Verdict::Applied);
    tokio::time::sleep(Duration::from_secs(100 * 86_400)).await;
    test.check(&event, "duplicate").await;
}

#[tokio::test(start_paused = true)]
async fn a_changed_item_knows_its_events() {
    let test = Test::new(|builder| {
        builder.on(async |event: Message<Payment>| {
            let change = Change::once("accounts", item([("id", text(&event.account))])).add("paid", number(1));
            let change = change.only_if("paid < :limit", [(":limit", number(1))], OnConditionFailed::Stale);
            Ok::<_, HandlerError>(change)
        })
    });
    test.check(&event_json("1", "a", Pay), "applied").await;
    test.check(&event_json("1", "a", Pay), "duplicate").await;
    test.check(&event_json("2", "missing", Pay), "transient").await;
    // The condition is false now, which only DynamoDB finds out.
    let next = event_json("3", "a", Pay);
    assert_eq!((test.dry_run(&next).await, test.deliver(&next).await), (Verdict::Applied, Verdict::Stale));
}

#[tokio::test(start_paused = true)]
async fn an_http_call_is_not_sent() {
    let transport = ScriptedTransport::default();
    let provider = Provider::new("pending-calls", "https://pay.test", Arc::new(transport.clone())).unwrap();
    let test = Test::new(|builder| {
        builder.http(provider).on(async |_: Message<Payment>| {
            let call = HttpCall::not_idempotent(Request::post("/payments"), OnUnknown::Quarantine);
            Ok::<_, HandlerError>(call.then(async |_, _| Ok(Effects::new())))
        })
    });
    let (sent, lost) = (event_json("1", "a", Pay), event_json("2", "a", Pay));
    assert_eq!((test.dry_run(&sent).await, transport.requests().len()), (Verdict::Applied, 0));
    test.check(&sent, "applied").await;
    test.check(&sent, "duplicate").await;
    transport.on_send(ProviderResult::ResponseLost);
    assert_eq!(test.deliver(&lost).await.name(), "unknown");
    test.check(&lost, "unknown").await;
    assert_eq!(transport.requests().len(), 2);
}

#[tokio::test(start_paused = true)]
async fn without_the_right_to_read_the_answer_is_a_temporary_error() {
    let test = Test::new(|builder| builder.on(handle));
    test.store.on(Operation::Get, Fault::Rejected);
    let Verdict::Transient(reason) = test.dry_run(&event_json("1", "a", Pay)).await else { panic!() };
    assert!(reason.contains("GetItem on table \"inbox\""), "{reason}");
}

#[tokio::test(start_paused = true)]
async fn an_event_that_cannot_be_emitted_fails_the_dry_run_too() {
    let effects = async |event: Message<Payment>| Ok::<_, HandlerError>(Effects::new().emit(Payment::clone(&event)));
    let change = async |event: Message<Payment>| {
        Ok::<_, HandlerError>(Change::once("accounts", item([("id", text("a"))])).emit(Payment::clone(&event)))
    };
    for test in [Test::new(|builder| builder.on(effects)), Test::new(|builder| builder.on(change))] {
        let body = event_json("1", "a", Pay);
        let predicted = test.dry_run(&body).await;
        assert!(predicted.error().unwrap().contains("no outbox"));
        assert_eq!(test.deliver(&body).await, predicted);
    }
}
