use oncebox::prelude::*;
use serde::{Deserialize, Serialize};

use crate::orders::OrderPlaced;

#[derive(Deserialize)]
struct Article {
    available: u32,
}

#[derive(Serialize, Deserialize)]
struct SoldOut {
    order_id: String,
}
oncebox::event!(SoldOut = "SoldOut", aggregate "Order", id order_id);

async fn sell(order: Message<OrderPlaced>, reads: Reads, stock: Table) -> Result<Effects, HandlerError> {
    let Some(Article { available: 1.. }) = reads.get_item(&stock.unchecked(), "ticket").await? else {
        return Ok(Effects::new().emit(SoldOut { order_id: order.order_id.clone() }));
    };
    Ok(Effects::new().apply(stock.item("ticket").subtract("available", 1).leaving_at_least(0)))
}

#[test]
fn the_last_tickets_are_sold_once() {
    let sales = |env: &'static Env| {
        env.consumer("sales", env.table("STOCK_TABLE", ["sku"])).on(sell).ignore(["SoldOut"])
    };
    let stock = serde_json::json!({ "sku": "ticket", "available": 2 });
    let given = oncebox_testing::Given::new().strict().table("stock", ["sku"]).put("stock", stock);
    given.system().function(sales, oncebox_testing::Subscription::all()).run(|shop| {
        for id in ["o-1", "o-2", "o-3", "o-4"] {
            shop.publish(&OrderPlaced { order_id: id.into(), account_id: "a-1".into(), amount_cents: 1 });
        }
        shop.settle();
        assert_eq!(shop.item("stock", "ticket")["available"], 0);
        assert_eq!(shop.events::<SoldOut>().len(), 2);
    });
}

#[test]
fn an_article_without_its_number_is_an_error() {
    oncebox_testing::Given::new()
        .strict()
        .table("stock", ["sku"])
        .put("stock", serde_json::json!({ "sku": "ticket", "version": 2 }))
        .function(|env| env.consumer("sales", env.table("STOCK_TABLE", ["sku"])).on(sell))
        .when(&OrderPlaced { order_id: "o-1".into(), account_id: "a-1".into(), amount_cents: 1 })
        .then_transient("it has no `available`")
        .then_nothing_written();
}

#[test]
fn with_a_checked_read_each_buyer_gets_another_ticket_number() {
    let sell = async |order: Message<OrderPlaced>, reads: Reads, stock: Table| {
        let Some(Article { available: number @ 1.. }) = reads.get_item(&stock, "ticket").await? else {
            return Ok(Effects::new().emit(SoldOut { order_id: order.order_id.clone() }));
        };
        let effects = Effects::new().apply(stock.item("ticket").subtract("available", 1).leaving_at_least(0));
        Ok::<_, HandlerError>(effects.apply(stock.item(&order.order_id).set("number", number).or_create()))
    };
    let sales = move |env: &'static Env| {
        env.consumer("sales", env.table("STOCK_TABLE", ["sku"])).on(sell).ignore(["SoldOut"])
    };
    let stock = serde_json::json!({ "sku": "ticket", "available": 3 });
    let given = oncebox_testing::Given::new().strict().table("stock", ["sku"]).put("stock", stock);
    given.system().function(sales, oncebox_testing::Subscription::all()).run(|shop| {
        for id in ["o-1", "o-2", "o-3", "o-4"] {
            shop.publish(&OrderPlaced { order_id: id.into(), account_id: "a-1".into(), amount_cents: 1 });
        }
        shop.settle();
        let mut numbers = Vec::from_iter(shop.items("stock").iter().filter_map(|item| item["number"].as_u64()));
        numbers.sort_unstable();
        assert_eq!(numbers, [1, 2, 3]);
    });
}
