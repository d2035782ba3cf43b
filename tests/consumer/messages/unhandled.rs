//! Events whose type has no handler.

use oncebox::consumer::{HandlerError, Verdict};
use oncebox::effect::{Upsert, UpsertNext};
use oncebox::event::{Event, Message};
use oncebox::quarantine::Reason;
use oncebox_testing::{SqsMessage, number};
use oncebox_tests::Capture;
use serde_json::json;

use crate::fixture::{Payment, RETRY_WINDOW, builder, given, handle, payments};
use crate::single_writes::existing_items::Changed;
use crate::system::{System, assert_permanent, event, key};
use crate::wiring::service::ask;

fn of_type(event_type: &str, id: u64) -> SqsMessage {
    SqsMessage::body(event(id).replace("Payment", event_type))
}

#[test]
fn each_invocation_logs_the_first_events_that_it_acknowledges() {
    let (logs, _guard) = Capture::start("");
    payments().when_batch((0..50).map(|id| of_type("payment", 700 + id))).then_unhandled().republished();
    let lines = logs.with_message("the event has no handler and is acknowledged");
    assert_eq!(lines.len(), 40);
    assert_eq!((&lines[0]["event_type"], &lines[0]["event_id"]), (&"payment".into(), &"700".into()));
}

#[test]
fn a_consumer_of_an_own_main_retries_an_event_without_a_handler() {
    given()
        .consumer(|kit| oncebox::consumer::Consumer::new("payments", kit.database()).inbox("inbox").on(handle).build())
        .when(of_type("Refund", 1))
        .then_transient("no handler");
}

#[test]
fn a_type_that_is_not_ignored_is_retried_and_then_quarantined() {
    for misspelt in ["Shop.Events.Payment", "payment", "Payments"] {
        let scenario = given().consumer(|kit| builder(kit).on(handle).ignore(["Refund"]).build());
        let scenario = scenario.when(of_type("Refund", 1)).then_unhandled();
        let scenario = scenario.when(of_type(misspelt, 2)).then_transient(r#"only for ["Payment"]"#);
        scenario.wait(RETRY_WINDOW).retried().then_quarantined(Reason::Exhausted, misspelt);
    }
}

async fn count<E: Event>(event: Message<E>) -> Result<UpsertNext, HandlerError> {
    Ok(Upsert::next("accounts", key(), event.sequence().unwrap()).add("paid", number(1)))
}

/// A consumer that has no handler for payments.
fn old_version(system: &System) -> oncebox::consumer::Builder {
    let builder = system.builder("payments").on(count::<Changed>);
    builder.on_unhandled(|event| Some(Upsert::next("accounts", key(), event.sequence?)))
}

#[tokio::test(start_paused = true)]
async fn an_event_survives_the_rollback_of_its_handler() {
    let system = System::new();
    let old = old_version(&system).retry_unhandled().build().unwrap();
    assert_eq!(system.predict_and_deliver(&old, &event(1)).await.name(), "transient");
    let new = old_version(&system).on(count::<Payment>).build().unwrap();
    assert_eq!(system.predict_and_deliver(&new, &event(1)).await, Verdict::Applied);
}

#[tokio::test(start_paused = true)]
async fn a_skipped_event_is_never_reported_as_applied() {
    for has_inbox in [false, true] {
        let system = System::new();
        let builder = || if has_inbox { old_version(&system).inbox("inbox") } else { old_version(&system) };
        let (old, new) = (builder().build().unwrap(), builder().on(count::<Payment>).build().unwrap());
        assert_eq!(system.predict_and_deliver(&old, &event(1)).await, Verdict::Unhandled);
        for verdict in [Verdict::Applied, Verdict::Duplicate] {
            assert_permanent(system.predict_and_deliver(&new, &event(1)).await, "had no handler");
            assert_eq!(system.predict_and_deliver(&new, &event(2)).await, verdict);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn an_applied_event_is_a_duplicate_for_a_version_that_cannot_handle_it() {
    let system = System::new();
    let builder = || old_version(&system).inbox("inbox").retry_unhandled();
    system.deliver(&builder().on(handle).build().unwrap(), &event(1)).await;
    let fails = async |_: Message<Payment>| Err::<Upsert, _>(HandlerError::transient("the bank is closed"));
    for version in [builder(), builder().on(fails)] {
        assert_eq!(system.predict_and_deliver(&version.build().unwrap(), &event(1)).await, Verdict::Duplicate);
    }
}

#[tokio::test(start_paused = true)]
async fn the_tool_learns_that_an_item_waits_for_an_ignored_event() {
    let system = System::new();
    let consumer = old_version(&system).inbox("inbox").ignore(["Payment"]).build().unwrap();
    let request = json!({"dry_run": [event(1), event(2)]});
    let answers = async || ask(&consumer, &request, system.deadline()).await["dry_run"].take();
    let (missing, passed) = (json!({"verdict": "applied"}), json!({"verdict": "unhandled"}));

    let first = answers().await;
    assert_eq!((&first[0], &first[1]["verdict"]), (&missing, &json!("transient")));
    system.deliver(&consumer, &event(1)).await;
    assert_eq!(answers().await, json!([passed, missing]));
    system.deliver(&consumer, &event(2)).await;
    assert_eq!(answers().await, json!([passed, passed]));
}
