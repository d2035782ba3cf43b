//! Orders, from the HTTP request to their effects.

use oncebox_testing::{item, number, text};
use oncebox_tests::{CLIENT, Stack, http_event};
use serde_json::{Value, json};

/// For a test that invokes a consumer itself, because nothing delivers its message again after a timeout.
pub(crate) const LONG_TIMEOUT: &str = "--parameter=FunctionTimeoutSeconds=30";
/// Lambda changes a mapping only if its queue hides a message for at least the function's timeout.
pub(crate) const LONG_VISIBILITY: &str = "--parameter=VisibilityTimeoutSeconds=30";

pub(crate) async fn create_account_and_stock(stack: &Stack) {
    let account = item([
        ("account_id", text("a-1")),
        ("owned_by", text(format!("iam:{CLIENT}"))),
        ("balance_cents", number(10_000)),
        ("entries", number(0)),
    ]);
    let stock =
        item([("sku", text("pen")), ("price_cents", number(500)), ("available", number(10)), ("entries", number(0))]);
    for (table, row) in [("accounts", account), ("stock", stock)] {
        let table = stack.name(["tables", table]);
        stack.dynamo.put_item().table_name(table).set_item(Some(row)).send().await.unwrap();
    }
}

pub(crate) fn order(sku: &str, quantity: u32) -> Value {
    json!({"account_id": "a-1", "sku": sku, "quantity": quantity, "price_cents": 500})
}

/// Returns how often the account or the stock has changed.
pub(crate) async fn entries(stack: &Stack, table: &str) -> i64 {
    let rows = stack.items(table).await;
    rows[0]["entries"].as_n().unwrap().parse().unwrap()
}

pub(crate) async fn wait_for_status(stack: &Stack, order_id: &str, expected: &str) {
    let has_status =
        async || stack.item("order-status", ["order_id", order_id]).await.get("status") == Some(&text(expected));
    stack.wait_for(&format!("{order_id} to be {expected}"), has_status).await;
}

#[tokio::test]
async fn an_order_is_charged_and_reserved_once_and_a_rejected_order_is_refunded() {
    let stack = Stack::start(&[]).unwrap();
    create_account_and_stock(&stack).await;
    let (status, placed) = stack.post_order(&order("pen", 3)).await.unwrap();
    assert_eq!(status, 201, "{placed}");
    let order_id = placed["order_id"].as_str().unwrap();
    wait_for_status(&stack, order_id, "RESERVED").await;
    let (status, rejected) = stack.post_order(&order("pen", 8)).await.unwrap();
    assert_eq!(status, 201, "{rejected}");
    wait_for_status(&stack, rejected["order_id"].as_str().unwrap(), "REJECTED").await;

    stack.wait_for("two charges and a refund", async || entries(&stack, "accounts").await == 3).await;
    stack.wait_for("an empty outbox", async || stack.items("outbox").await.is_empty()).await;
    assert_eq!(stack.item("accounts", ["account_id", "a-1"]).await["balance_cents"], number(8_500));
    assert_eq!(stack.item("stock", ["sku", "pen"]).await["available"], number(7));
    let response = stack.request(&http_event("GET", &format!("/orders/{order_id}"), "")).await.unwrap();
    let shown: Value = serde_json::from_str(response["body"].as_str().unwrap()).unwrap();
    assert_eq!((&shown["status"], &shown["quantity"]), (&json!("RESERVED"), &json!(3)));
}

#[tokio::test]
async fn an_invalid_request_gets_a_problem_and_writes_nothing() {
    let stack = Stack::start(&[]).unwrap();
    for (body, status, detail) in [
        (json!({"account_id": "a", "sku": "s", "quantity": 0, "price_cents": 1}), 422, "quantity"),
        (json!({"account_id": "a", "sku": "s", "quantity": 1}), 422, "price_cents"),
        (json!([1]), 400, "JSON object"),
    ] {
        let (actual, problem) = stack.post_order(&body).await.unwrap();
        assert_eq!(actual, status, "{problem}");
        assert!(problem["detail"].as_str().unwrap().contains(detail), "{problem}");
    }
    for (method, path, status) in
        [("GET", "/orders/none", 404), ("GET", "/", 404), ("DELETE", "/orders/1", 405), ("GET", "/orders", 405)]
    {
        let response = stack.request(&http_event(method, path, "")).await.unwrap();
        assert_eq!(response["statusCode"], status, "{method} {path}");
        let headers = response["headers"].to_string() + &response["multiValueHeaders"].to_string();
        assert!(headers.contains("application/problem+json"), "{response}");
    }
    assert!(stack.items("orders").await.is_empty() && stack.items("outbox").await.is_empty());
}

#[tokio::test]
async fn nobody_can_charge_the_account_of_another_client_or_choose_the_price() {
    let stack = Stack::start(&[]).unwrap();
    create_account_and_stock(&stack).await;
    let mut thief = http_event("POST", "/orders", &order("pen", 1).to_string());
    thief["requestContext"]["authorizer"]["iam"]["userArn"] = json!("arn:aws:iam::1:user/thief");
    let mut cheap = order("pen", 1);
    cheap["price_cents"] = json!(1);
    let mut unsigned = http_event("POST", "/orders", &order("pen", 1).to_string());
    unsigned["requestContext"]["authorizer"] = json!(null);
    for (request, status) in [(thief, 422), (http_event("POST", "/orders", &cheap.to_string()), 422), (unsigned, 500)] {
        let response = stack.request(&request).await.unwrap();
        assert_eq!(response["statusCode"], status, "{response}");
    }
    assert!(stack.items("orders").await.is_empty() && stack.items("outbox").await.is_empty());
}

#[tokio::test]
async fn the_sweeper_publishes_every_event_without_the_stream_and_beside_it() {
    let stack = Stack::start(&["--parameter", "SweepAfterSeconds=0"]).unwrap();
    create_account_and_stock(&stack).await;
    let place = async || assert_eq!(stack.post_order(&order("pen", 1)).await.unwrap().0, 201);
    // Two sweeps at the same time publish copies.
    let sweep_until = async |orders: i64| {
        let is_done = async || {
            let sweep = async || stack.invoke("outbox-sweeper", &json!({})).await.unwrap();
            tokio::join!(sweep(), sweep());
            let applied = [entries(&stack, "stock").await, entries(&stack, "accounts").await];
            applied == [orders; 2] && stack.items("outbox").await.is_empty()
        };
        stack.wait_for(&format!("{orders} orders"), is_done).await;
    };
    place().await;
    stack.enable_event_sources("outbox-relay", false).await.unwrap();
    for _ in 0..4 {
        place().await;
    }
    sweep_until(5).await;
    stack.enable_event_sources("outbox-relay", true).await.unwrap();
    place().await;
    sweep_until(6).await;
    assert_eq!(stack.item("stock", ["sku", "pen"]).await["available"], number(4));
    assert_eq!(stack.item("accounts", ["account_id", "a-1"]).await["balance_cents"], number(7_000));
}
