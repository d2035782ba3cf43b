//! A message that cannot succeed is quarantined with its reason, and then acknowledged.

use std::future::pending;
use std::time::Duration;

use futures::FutureExt;
use oncebox::dynamodb::Item;
use oncebox::operations::Quarantine;
use oncebox::quarantine::Reason;
use oncebox::time::Clock;
use oncebox_testing::{Fault, Operation, PausedClock, Scenario, SqsBatch, SqsMessage};
use serde_json::json;

use crate::fixture::Does::{FailPermanently, FailTemporarily, Pay};
use crate::fixture::{
    Function, RETRY_WINDOW, builder, elapsed, event_json, given, handle, paid, payment, payment_consumer, payments,
};

#[test]
fn an_entry_says_what_failed_and_why() {
    let body = event_json("1", "a", FailPermanently);
    let scenario =
        payments().when(SqsMessage::body(&body)).then_quarantined(Reason::Permanent, "the account is blocked");
    let message = scenario.quarantined().remove(0);
    assert_eq!((message.owner.as_str(), message.message_id.as_str(), message.receive_count), ("payments", "m-1", 1));
    assert_eq!((message.event_key.as_deref(), message.event_type.as_str()), (Some("/test#1"), "Payment"));
    assert!(message.received_from.ends_with(":payments") && message.body == body);
    // A repeat replaces the entry.
    let scenario = scenario.redelivered().then_quarantined(Reason::Permanent, "");
    assert_eq!(scenario.kit().memory().items("quarantine").len(), 1);
}

/// SNS and EventBridge Pipes put the same event into different bodies.
#[test]
fn copies_of_an_event_are_one_entry() {
    let event = || payment("a", FailPermanently).id("1");
    let entries = |scenario: &Scenario<_>| scenario.kit().memory().items("quarantine").len();
    let scenario = payments().when(event()).when(event().in_notification()).when(event().as_json_string());
    assert_eq!(entries(&scenario), 1);
    let scenario = scenario.when(payment("b", FailPermanently).id("1"));
    assert_eq!(entries(&scenario), 2);
}

#[test]
fn all_entries_with_one_event_id_are_found() {
    // More than one page.
    let events = (0..250).map(|account| SqsMessage::body(event_json("1", &account.to_string(), FailPermanently)));
    let scenario = payments().when_batch(events);
    let quarantine = Quarantine::new(scenario.kit().database(), "quarantine");
    assert_eq!(quarantine.find("payments", "/test#1").now_or_never().unwrap().unwrap().len(), 250);
}

#[test]
fn a_message_is_retried_for_48_hours_and_then_quarantined() {
    let second = Duration::from_secs(1);
    payments()
        .when(payment("a", FailTemporarily).receive_count(1000))
        .then_transient("the bank is closed")
        .wait(RETRY_WINDOW - second)
        .retried()
        .then_transient("the bank is closed")
        .wait(second)
        .retried()
        .then_quarantined(Reason::Exhausted, "the bank is closed");
}

/// The consumer was paused after 12 hours, in which it received the message 60 times.
#[test]
fn a_message_that_was_not_retried_all_the_time_is_retried_after_48_hours() {
    let message = payment("a", FailTemporarily).receive_count(60).retried_for(RETRY_WINDOW);
    payments().when(message).then_transient("the bank is closed");
}

/// Other copies of the event would not replace its parts.
#[test]
fn a_large_message_has_its_own_entry() {
    let small = event_json("1", &"x".repeat(349_000), FailPermanently);
    let large = small.replacen('{', &format!("{{{}", " ".repeat(10_000)), 1);
    let scenario = payments().when(SqsMessage::body(large)).when(SqsMessage::body(small));
    let rows = scenario.kit().memory().items("quarantine");
    let (entries, parts): (Vec<_>, Vec<_>) = rows.into_iter().partition(|row| row.contains_key("reason"));
    assert_eq!((entries.len(), parts.len()), (2, 2));
}

#[tokio::test(start_paused = true)]
async fn a_message_is_quarantined_12_hours_before_the_queue_deletes_it() {
    // The queue keeps messages for 14 days, and delivered this one for the first time now.
    for (hours, is_quarantined) in [(323, false), (324, true)] {
        let function = Function::new();
        let now = PausedClock::start().now();
        let sent_at = (now - Duration::from_secs(hours * 3600)).as_millisecond().to_string();
        let attributes = json!({"SentTimestamp": sent_at, "ApproximateFirstReceiveTimestamp": now.as_millisecond()});
        let record = json!({"messageId": "1", "body": event_json("1", "a", FailTemporarily), "attributes": attributes});
        let retried = function.invoke(&SqsBatch::standard("q").raw(record).to_json()).await.unwrap();
        assert_eq!(retried.is_empty(), is_quarantined, "{hours}");
    }
}

/// Returns when a message failed first and last, in seconds after 2027-01-15T08:00:00Z.
fn times(entry: &Item) -> (i64, i64) {
    let seconds = |name: &str| entry[name].as_n().unwrap().parse::<i64>().unwrap() / 1000 - 1_800_000_000;
    (seconds("first_failed_at"), seconds("last_failed_at"))
}

#[test]
fn a_body_of_1_mib_is_stored_in_parts() {
    let body = |bytes: usize| {
        let account = "ü".repeat(bytes / 2);
        event_json("1", &account, FailPermanently)
    };
    let (one, other) = (body(1_048_000), body(900_000));
    let scenario = payments().when(SqsMessage::body(&one)).wait(Duration::from_secs(60)).redelivered();
    assert!(scenario.quarantined()[0].body == one);
    let scenario = scenario.wait(Duration::from_secs(60)).when(SqsMessage::body(&other));
    assert!(scenario.quarantined()[0].body == other);

    // Two bodies with the same id are two entries, each with three parts.
    let (entries, parts): (Vec<_>, Vec<_>) =
        scenario.kit().memory().items("quarantine").into_iter().partition(|row| row.contains_key("reason"));
    let mut times: Vec<_> = entries.iter().map(times).collect();
    times.sort_unstable();
    assert_eq!((times, parts.len()), (vec![(0, 60), (120, 120)], 6));
}

#[test]
fn long_attributes_do_not_make_an_entry_too_large() {
    let long = "ä".repeat(300_000);
    let event = event_json("1", "nobody", Pay);
    let body = event.replacen('{', &format!(r#"{{"subject":"{long}","traceparent":"{long}","#), 1);
    let scenario = payments().when(SqsMessage::body(&body)).then_quarantined(Reason::Permanent, "no such account");
    assert!(scenario.quarantined()[0].body == body);
}

#[test]
fn a_message_is_retried_if_it_cannot_be_quarantined() {
    for fault in [Fault::Rejected, Fault::Throttled, Fault::ResponseLost] {
        given()
            .fifo()
            .consumer(payment_consumer)
            .with_constant_fault(fault)
            .when_batch([payment("a", FailPermanently), payment("a", Pay)])
            .then_verdicts(["permanent", "held_back"])
            .then_retried([0, 1])
            .then_retry_delay(6..=10);
    }
}

#[test]
fn a_quarantine_table_that_hangs_delays_a_record_for_3_seconds() {
    let scenario = given().consumer(|kit| builder(kit).concurrency(1).on(handle).build());
    scenario.kit().store().before(Operation::Transact, pending::<()>);
    let scenario = scenario
        .timeout(Duration::from_secs(60))
        .when_batch([payment("a", FailPermanently), payment("a", Pay)])
        .then_verdicts(["permanent", "applied"])
        .then_retried([0])
        .then_item("accounts", ["a"], paid(1));
    assert_eq!(elapsed(&scenario).as_secs(), 3);
}
