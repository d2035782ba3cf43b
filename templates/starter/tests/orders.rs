//! The API and the consumer on an in-memory DynamoDB.

use oncebox_testing::{Given, HttpRequest, SqsMessage};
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
fn an_order_that_is_sent_twice_is_placed_once() {
    let request = || HttpRequest::post("/orders", order()).key("first");
    Given::new()
        .strict()
        .table("orders", ["order_id"])
        .producer_function(orders::producer)
        .when_requested(request())
        .then_has("orders", "o-1", json!({ "amount_cents": 450 }))
        .then_emitted(|event: &OrderPlaced, _| assert_eq!(event.account_id, "a-1"))
        .when_requested(request())
        .then_status(201)
        .then_nothing_written();
}

#[test]
fn an_invalid_amount_is_refused() {
    for amount in [json!(-450), json!(4.5), json!(0), json!(u64::MAX)] {
        let order = json!({ "order_id": "o-1", "account_id": "a-1", "amount_cents": amount });
        let api = Given::new()
            .strict()
            .table("orders", ["order_id"])
            .producer_function(orders::producer)
            .when_requested(HttpRequest::post("/orders", order).key("first"))
            .then_status(400)
            .then_nothing_written();
        let detail = api.body()["detail"].to_string();
        assert!(detail.contains("amount_cents"), "{detail}");
    }
}

#[test]
fn an_order_is_read_and_listed() {
    let api = Given::new()
        .strict()
        .table("orders", ["order_id"])
        .index("orders", "by_account", ["account_id", "order_id"])
        .put("orders", order())
        .producer_function(orders::producer)
        .when_requested(HttpRequest::get("/orders/o-1"));
    assert_eq!(api.body(), json!(order()));
    let api = api.when_requested(HttpRequest::get("/accounts/a-1/orders"));
    assert_eq!(api.body(), json!({ "items": [order()], "next": null }));
    api.when_requested(HttpRequest::get("/orders/o-2"))
        .then_status(404);
}

#[test]
fn an_order_that_is_delivered_twice_is_charged_once() {
    Given::new()
        .strict()
        .table("accounts", ["account_id"])
        .put("accounts", json!({ "account_id": "a-1" }))
        .function(orders::consumer)
        .when(&order())
        .then_applied()
        .redelivered()
        .then_duplicate()
        .then_has("accounts", "a-1", json!({ "balance_cents": -450 }));
}

#[test]
fn an_order_of_an_unknown_account_is_retried() {
    Given::new()
        .strict()
        .table("accounts", ["account_id"])
        .function(orders::consumer)
        .when(&order())
        .then_transient("does not exist")
        .then_nothing_written();
}

#[test]
fn an_event_without_a_handler_is_retried() {
    Given::new()
        .strict()
        .table("accounts", ["account_id"])
        .function(orders::consumer)
        .when(SqsMessage::json("Unknown", "{}"))
        .then_transient("Unknown");
}
