use oncebox::consumer::Consumer;
use oncebox::dynamodb::Item;
use oncebox::quarantine::Reason;
use oncebox_testing::{Given, Scenario, SqsMessage, number, text};
use order_events::{OrderLine, OrderPlaced, PaymentCaptured, PaymentDeclined, Rejection, StockRejected, StockReserved};

use crate::function;

fn projection() -> Scenario<Consumer> {
    given().function(function)
}

fn given() -> Given {
    Given::new().strict().setting("ORDER_STATUS_TABLE", "order_status").table("order_status", ["order_id"])
}

fn line() -> OrderLine {
    OrderLine { order_id: "o-1".into(), account_id: "a-1".into(), sku: "pen".into(), quantity: 3, amount_cents: 450 }
}

fn placed() -> SqsMessage {
    SqsMessage::new(&OrderPlaced { line: line() }).sequence(1)
}

fn reserved() -> SqsMessage {
    SqsMessage::new(&StockReserved { line: line() }).sequence(2)
}

fn rejected() -> SqsMessage {
    SqsMessage::new(&StockRejected { line: line(), reason: Rejection::OutOfStock }).sequence(2)
}

fn status_is(status: &str, version: u32) -> impl FnOnce(&Item) {
    move |order| assert_eq!((&order["status"], &order["version"]), (&text(status), &number(version)))
}

#[test]
fn every_event_sets_its_status_also_in_the_consumer_without_an_env() {
    let captured = PaymentCaptured { line: line(), capture_id: "c-1".into() };
    let declined = PaymentDeclined { line: line(), reason: "no funds".into() };
    for (event, status, version) in [
        (placed(), "PLACED", 1),
        (reserved(), "RESERVED", 2),
        (rejected(), "REJECTED", 2),
        (SqsMessage::new(&captured).sequence(3), "PAID", 3),
        (SqsMessage::new(&declined).sequence(3), "DECLINED", 3),
    ] {
        projection().when(event).then_applied().then_item("order_status", ["o-1"], status_is(status, version));
    }
}

#[test]
fn an_event_that_arrives_after_a_newer_one_is_stale() {
    let late = projection().when(reserved()).then_applied().when(placed()).then_stale().then_nothing_written();
    late.then_item("order_status", ["o-1"], status_is("RESERVED", 2));
}

#[test]
fn a_second_delivery_changes_nothing() {
    projection()
        .when(placed())
        .then_applied()
        .republished()
        .then_duplicate()
        .redelivered()
        .then_duplicate()
        .then_nothing_written()
        .then_item("order_status", ["o-1"], status_is("PLACED", 1));
}

#[test]
fn a_second_event_with_the_same_sequence_is_quarantined() {
    let conflict = projection().when(reserved()).then_applied().when(rejected());
    let conflict = conflict.then_quarantined(Reason::Permanent, "version 2");
    conflict.then_item("order_status", ["o-1"], status_is("RESERVED", 2));
}

#[test]
fn an_event_without_a_sequence_is_quarantined() {
    projection()
        .when(&OrderPlaced { line: line() })
        .then_quarantined(Reason::Permanent, "the event has no sequence")
        .then_no_item("order_status", ["o-1"]);
}

#[test]
fn an_unknown_event_waits_for_its_handler() {
    projection()
        .when(SqsMessage::json("OrderAnnotated", "{}").sequence(2))
        .then_transient("no handler")
        .then_nothing_written();
}
