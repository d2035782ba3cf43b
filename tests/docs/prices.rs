//! "The price of a condition check" of docs/concurrency.md.

use oncebox::prelude::*;
use oncebox_testing::{Given, SqsMessage};
use serde::Deserialize;
use serde_json::json;

#[derive(Deserialize)]
struct Order {
    sku: String,
}

#[derive(Deserialize)]
struct Price {
    cents: u64,
}

async fn bill(order: Message<Order>, reads: Reads, prices: Table) -> Result<Effects, HandlerError> {
    // An order may get the price of a moment ago.
    let price: Price = reads.require(&prices.unchecked(), &order.sku).await?;
    Ok(Effects::new().apply(Table::new("bills", ["id"]).item("b-1").set("cents", price.cents).or_create()))
}

#[test]
fn a_commit_does_not_check_an_unchecked_price() {
    Given::new()
        .strict()
        .table("prices", ["sku"])
        .table("bills", ["id"])
        .put("prices", json!({"sku": "tea", "cents": 300}))
        .function(|env| env.consumer("bills", env.table("PRICES_TABLE", ["sku"])).on_type("Order", bill))
        .before_commit(|tables| tables.put_value("prices", json!({"sku": "tea", "cents": 400})))
        .when(SqsMessage::json("Order", r#"{"sku": "tea"}"#))
        .then_has("bills", "b-1", json!({"cents": 300}));
}
