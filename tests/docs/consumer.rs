//! The examples of docs/how-to/consumer.md and of the crate's README.

mod first {
    use oncebox::prelude::*;
    use serde::{Deserialize, Serialize};

    #[derive(Serialize, Deserialize)]
    pub struct OrderPlaced {
        pub order_id: String,
        pub sku: String,
        pub quantity: u32,
    }
    oncebox::event!(OrderPlaced = "OrderPlaced", aggregate "Order", id order_id);

    async fn count(order: Message<OrderPlaced>, stock: Table) -> Result<Effects, HandlerError> {
        Ok(Effects::new().apply(stock.item(&order.sku).add("sold", order.quantity)))
    }

    pub fn sales(env: &Env) -> impl Function {
        env.consumer("sales", env.table("STOCK_TABLE", ["sku"])).on(count)
    }

    fn main() {
        oncebox::run(sales)
    }

    #[derive(Serialize, Deserialize)]
    pub struct OrderPlacedV2 {
        pub order_id: String,
        pub quantities: std::collections::BTreeMap<String, u32>,
    }
    oncebox::event!(OrderPlacedV2 = "OrderPlaced", aggregate "Order", id order_id, version 2);

    async fn count_v2(order: Message<OrderPlacedV2>, stock: Table) -> Result<Effects, HandlerError> {
        let writes = order.quantities.iter().map(|(sku, quantity)| stock.item(sku).add("sold", quantity));
        Ok(writes.fold(Effects::new(), Effects::apply))
    }

    pub fn sales_of_both_versions(env: &Env) -> impl Function {
        env.consumer("sales", env.table("STOCK_TABLE", ["sku"])).on(count).on(count_v2)
    }
}

mod reading {
    use oncebox::prelude::*;
    use serde::{Deserialize, Serialize};

    use super::first::OrderPlaced;

    #[derive(Serialize, Deserialize)]
    pub struct SoldOut {
        order_id: String,
    }
    oncebox::event!(SoldOut = "SoldOut", aggregate "Order", id order_id);

    #[derive(Default, Deserialize)]
    #[serde(default)]
    struct Sales {
        largest: u32,
    }

    async fn record(order: Message<OrderPlaced>, reads: Reads, table: Table) -> Result<Effects, HandlerError> {
        let sales: Sales = reads.get_item(&table, &order.sku).await?.unwrap_or_default();
        let largest = sales.largest.max(order.quantity);
        Ok(Effects::new().apply(table.item(&order.sku).set("largest", largest).add("orders", 1)))
    }

    pub fn statistics(env: &Env) -> impl Function {
        env.consumer("statistics", env.table("SALES_TABLE", ["sku"])).on(record)
    }

    #[derive(Deserialize)]
    struct Article {
        available: u32,
    }

    async fn reserve(order: Message<OrderPlaced>, reads: Reads, stock: Table) -> Result<Effects, HandlerError> {
        let Article { available } = reads.require(&stock, &order.sku).await?;
        if available < order.quantity {
            return Ok(Effects::new().emit(SoldOut { order_id: order.order_id.clone() }));
        }
        Ok(Effects::new().apply(stock.item(&order.sku).subtract("available", order.quantity)))
    }

    pub fn inventory(env: &Env) -> impl Function {
        env.consumer("inventory", env.table("STOCK_TABLE", ["sku"]))
            .outbox(env.outbox())
            .on(reserve)
            .ignore(["SoldOut"])
    }
}

mod own_id {
    use std::borrow::Cow;

    use oncebox::prelude::*;

    #[derive(serde::Serialize, serde::Deserialize)]
    struct Restocked {
        warehouse: String,
        sku: String,
    }

    impl Event for Restocked {
        const TYPE: &'static str = "Restocked";
        const AGGREGATE_TYPE: &'static str = "Shelf";

        fn aggregate_id(&self) -> Cow<'_, str> {
            format!("{}/{}", self.warehouse, self.sku).into()
        }
    }
}

mod state {
    use std::sync::Arc;

    use oncebox::prelude::*;

    use super::first::OrderPlaced;

    async fn load_prices(_: &aws_sdk_dynamodb::Client) -> Result<Vec<u64>, Error> {
        Ok(Vec::new())
    }

    async fn invoice(_: Message<OrderPlaced>, _: Arc<App>) -> Result<Effects, HandlerError> {
        Ok(Effects::new())
    }

    struct App {
        invoices: Table,
        due_days: u32,
        prices: Vec<u64>,
    }

    pub async fn billing(env: &Env) -> Result<impl Function, Error> {
        let client = aws_sdk_dynamodb::Client::new(env.aws());
        let app = App {
            invoices: env.table("INVOICES_TABLE", ["order_id"]),
            due_days: env.setting_or("DUE_DAYS", 30),
            prices: load_prices(&client).await?,
        };
        Ok(env.consumer("billing", Arc::new(app)).on(invoice))
    }
}

mod tests {
    use oncebox_testing::{Given, Subscription};
    use serde_json::json;

    use super::first::{OrderPlaced, OrderPlacedV2, sales_of_both_versions};
    use super::reading::{SoldOut, inventory, statistics};

    fn order(sku: &str, quantity: u32) -> OrderPlaced {
        OrderPlaced { order_id: "o-1".into(), sku: sku.into(), quantity }
    }

    #[test]
    fn both_versions_of_an_event_are_counted_once() {
        Given::new()
            .strict()
            .table("stock", ["sku"])
            .put("stock", json!({ "sku": "tea" }))
            .function(sales_of_both_versions)
            .when(&order("tea", 2))
            .redelivered()
            .when(&OrderPlacedV2 { order_id: "o-2".into(), quantities: [("tea".into(), 3)].into() })
            .then_has("stock", "tea", json!({ "sold": 5 }));
    }

    #[test]
    fn a_handler_that_reads_reserves_emits_or_fails() {
        Given::new()
            .strict()
            .table("stock", ["sku"])
            .put("stock", json!({ "sku": "tea", "available": 3 }))
            .function(inventory)
            .when(&order("tea", 2))
            .then_has("stock", "tea", json!({ "available": 1 }))
            .when(&order("tea", 2))
            .then_emitted(|_: &SoldOut, _| {})
            .when(&order("milk", 1))
            .then_transient("does not exist")
            .then_nothing_written();
    }

    #[test]
    fn a_handler_that_reads_and_puts_counts_every_order() {
        let system = Given::new()
            .strict()
            .table("sales", ["sku"])
            .system()
            .function(statistics, Subscription::all());
        system.run(|shop| {
            [2, 5, 1].into_iter().for_each(|quantity| shop.publish(&order("tea", quantity)));
            shop.settle();
            assert_eq!(shop.item("sales", "tea"), json!({ "sku": "tea", "orders": 3, "largest": 5 }));
        });
    }

    #[test]
    fn a_handler_that_reads_keeps_what_newer_code_has_added() {
        let added = json!({ "count": 2 });
        Given::new()
            .strict()
            .table("sales", ["sku"])
            .put("sales", json!({ "sku": "tea", "orders": 1, "largest": 2, "returns": added }))
            .function(statistics)
            .when(&order("tea", 5))
            .then_has("sales", "tea", json!({ "orders": 2, "largest": 5, "returns": added }));
    }

    #[test]
    fn the_last_pieces_are_reserved_once() {
        let given = Given::new()
            .strict()
            .table("stock", ["sku"])
            .put("stock", json!({ "sku": "tea", "available": 5 }));
        given.system().function(inventory, Subscription::all()).run(|shop| {
            (0..4).for_each(|_| shop.publish(&order("tea", 2)));
            shop.settle();
            assert_eq!(shop.item("stock", "tea")["available"], 1);
            assert_eq!(shop.events::<SoldOut>().len(), 2);
        });
    }

    #[test]
    fn an_async_setup_runs_in_the_kit() {
        Given::new()
            .strict()
            .table("invoices", ["order_id"])
            .function(super::state::billing)
            .when(&order("tea", 1))
            .then_applied();
    }

    #[test]
    fn a_default_accepts_a_missing_number_and_null_is_an_error() {
        let (missing, null) =
            (json!({ "sku": "tea" }), json!({ "sku": "tea", "available": null, "largest": null }));
        let given = |table, row| Given::new().strict().table(table, ["sku"]).put(table, row);
        for row in [&missing, &null] {
            given("stock", row)
                .function(inventory)
                .when(&order("tea", 2))
                .then_transient("`available`")
                .then_nothing_written();
        }
        let record = |row| given("sales", row).function(statistics).when(&order("tea", 2));
        record(&missing).then_has("sales", "tea", json!({ "orders": 1, "largest": 2 }));
        record(&null).then_transient("`largest`").then_nothing_written();
    }
}
