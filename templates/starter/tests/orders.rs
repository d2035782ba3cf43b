//! The producer and the consumer on an in-memory DynamoDB.

use oncebox_testing::{Given, SqsMessage};
use orders::OrderPlaced;
use serde_json::json;

fn order() -> OrderPlaced {
    OrderPlaced {
        order_id: "o-1".into(),
        account_id: "a-1".into(),
        amount_cents: 450,
    }
}

#[test]
fn an_order_and_its_event_are_committed_together() {
    Given::new()
        .table("orders", ["order_id"])
        .producer_function(orders::producer)
        .when_invoked(order())
        .then_has("orders", "o-1", json!({ "amount_cents": 450 }))
        .then_emitted(|event: &OrderPlaced, _| assert_eq!(event.account_id, "a-1"));
}

#[test]
fn an_order_that_is_delivered_twice_is_charged_once() {
    Given::new()
        .table("accounts", ["account_id"])
        .function(orders::consumer)
        .when(&order())
        .then_applied()
        .redelivered()
        .then_duplicate()
        .then_has("accounts", "a-1", json!({ "balance_cents": -450 }));
}

#[test]
fn an_event_without_a_handler_is_retried() {
    Given::new()
        .table("accounts", ["account_id"])
        .function(orders::consumer)
        .when(SqsMessage::json("Unknown", "{}"))
        .then_transient("Unknown");
}
