//! Which messages are the same event, and that an event is applied once.

use std::time::Duration;

use oncebox::consumer::HandlerError;
use oncebox::dynamodb::Table;
use oncebox::effect::{Effects, Reads};
use oncebox::event::Message;
use oncebox::quarantine::Reason;
use oncebox_testing::{Fault, Operation, SqsMessage, number};

use crate::fixture::Does::{Pay, PaySlowly};
use crate::fixture::{Payment, builder, elapsed, given, paid, pay, payment, payments};

#[test]
fn a_duplicate_is_not_applied() {
    let scenario = payments()
        .when(payment("a", Pay))
        .then_applied()
        .republished()
        .then_duplicate()
        .redelivered()
        .then_duplicate()
        .then_item("accounts", ["a"], paid(1));
    // The consumer reads the inbox of a redelivered message before it runs the handler.
    assert_eq!(scenario.kit().store().calls().last().unwrap().operation, Operation::Get);
}

/// In parallel, they would conflict.
#[test]
fn copies_in_one_batch_are_processed_one_after_the_other() {
    let scenario = payments().when_batch([(); 3].map(|()| payment("a", PaySlowly).id("1"))).then_verdicts([
        "applied",
        "duplicate",
        "duplicate",
    ]);
    assert_eq!(elapsed(&scenario).as_millis(), 300);
}

#[test]
fn another_event_with_the_same_id_is_quarantined() {
    payments()
        .when(payment("a", Pay).id("1"))
        .then_applied()
        .when(payment("b", Pay).id("1"))
        .then_quarantined(Reason::Permanent, "another event with this id")
        .redelivered()
        .then_quarantined(Reason::Permanent, "another event with this id")
        .then_item("accounts", ["b"], paid(0));
}

/// Pays an account that was not paid before, so a redelivered event fails because of its own effect.
async fn pay_first(event: Message<Payment>, reads: Reads) -> Result<Effects, HandlerError> {
    let account = reads.get(&Table::new("accounts", ["id"]).unchecked(), &event.account).await?;
    if account.is_some_and(|account| account["paid"] != number(0)) {
        return Err(HandlerError::permanent("the account is already paid"));
    }
    Ok(Effects::new().update(pay(&event.account)?))
}

#[test]
fn a_duplicate_that_its_handler_rejects_is_not_quarantined() {
    let scenario = given()
        .consumer(|kit| builder(kit).on(pay_first).build())
        .when(payment("a", Pay))
        .then_applied()
        .republished()
        .then_duplicate()
        // The consumer cannot read the inbox after the handler's read, so only the next delivery recognises the
        // duplicate.
        .with_fault_on(Operation::Get, Fault::Pass)
        .with_fault_on(Operation::Get, Fault::RequestLost)
        .republished()
        .then_retried([0]);
    assert!(scenario.quarantined().is_empty());
}

#[test]
fn an_expired_inbox_row_still_counts() {
    payments()
        .when(payment("a", Pay))
        .then_applied()
        .wait(Duration::from_secs(120 * 86_400))
        .republished()
        .then_duplicate()
        .redelivered()
        .then_duplicate();
}

#[test]
fn different_ids_are_different_events() {
    let long = "é".repeat(40_000);
    let ids =
        [" ", "\u{0}", "\n", "é", "e\u{301}", "İ", "i\u{307}", "\u{202e}42", "42", "４２", "#", "%23", "🦀", &long];
    payments()
        .when_batch(ids.map(|id| payment("a", Pay).id(id)))
        .then_applied()
        .republished()
        .then_duplicate()
        .then_item("accounts", ["a"], paid(14));
}

#[test]
fn an_id_is_unique_only_within_its_source() {
    for id in ["1", "c8a2c5a0-3f52-5bfb-9f0a-6b5a8ff8a1a1", "01a3185c-5000-7000-8000-000000000001"] {
        let event = |source| payment("a", Pay).id(id).source(source);
        let scenario = payments().when(event("/shop")).then_applied().when(event("/returns")).then_applied();
        scenario.when(event("/shop")).then_duplicate().then_item("accounts", ["a"], paid(2));
    }
}

/// The body of a payment for the account `a`, with these attributes and this data.
fn body(attributes: &str, data: &str) -> SqsMessage {
    SqsMessage::body(format!(r#"{{"specversion":"1.0","id":"1","source":"/test",{attributes},"data":{data}}}"#))
}

#[test]
fn an_event_for_another_aggregate_is_not_a_duplicate() {
    const DATA: &str = r#"{"account":"a","handler":"Pay"}"#;
    let event = |subject: &str, aggregate_type: &str| {
        body(&format!(r#""type":"Payment","subject":"{subject}","aggregatetype":"{aggregate_type}""#), DATA)
    };
    let scenario = payments().when(event("a", "Account")).then_applied().when(event("a", "Account")).then_duplicate();
    scenario
        .when(event("b", "Account"))
        .then_quarantined(Reason::Permanent, "another event with this id")
        .when(event("a", "Customer"))
        .then_quarantined(Reason::Permanent, "another event with this id");
}

/// EventBridge Pipes and other services parse an event and write it again.
#[test]
fn an_event_whose_json_was_rewritten_is_a_duplicate() {
    let event = |data| body(r#""type":"Payment""#, data);
    payments()
        .when(event(r#"{"account":"a","handler":"Pay","cents":1250,"lines":[{"sku":"ü","price":0.10}]}"#))
        .then_applied()
        .when(event(
            r#"{ "lines": [{"price": 1e-1, "sku": "\u00fc"}], "cents": 1250.0, "handler": "Pay", "account": "\u0061"}"#,
        ))
        .then_duplicate()
        .when(event(r#"{"account":"a","handler":"Pay","cents":1250,"lines":[{"sku":"ü","price":0.11}]}"#))
        .then_quarantined(Reason::Permanent, "another event with this id")
        .then_item("accounts", ["a"], paid(1));
}
