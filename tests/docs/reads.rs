//! The examples in "Read items and lists" of docs/how-to/tables.md.

use aws_sdk_dynamodb::types::AttributeValue;
use axum::extract::{Path, Query, State};
use axum::{Json, Router, routing::get};
use oncebox::{dynamodb::ListPage, prelude::*};
use oncebox_testing::{Given, HttpRequest, Run, System};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

#[derive(Deserialize)]
struct Line {
    cents: Option<u64>,
}

#[derive(Serialize, Deserialize)]
struct Order {
    pk: String,
    status: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    total: Option<bigdecimal::BigDecimal>,
}

async fn show(
    reads: Reads,
    State(orders): State<Table>,
    Path(id): Path<String>,
) -> Result<Json<Order>, ApiError> {
    Ok(Json(reads.require(&orders, id).await?))
}

async fn total(reads: Reads, app: Table, order_id: &str) -> Result<u64, HandlerError> {
    let lines: Vec<Line> = reads.all(app.list(order_id).begins_with("LINE#")).await?;
    Ok(lines.iter().filter_map(|line| line.cents).sum())
}

#[derive(Deserialize)]
struct Paging {
    after: Option<String>,
}

async fn newest(
    caller: Caller,
    reads: Reads,
    State(orders): State<Table>,
    Query(paging): Query<Paging>,
) -> Result<Json<ListPage<Order>>, ApiError> {
    let list = orders.list(caller.id()).index("by_user", ["user_id", "placed_at"]).descending();
    Ok(Json(reads.page(list.limit(20).after(paging.after)).await?))
}

async fn newest_of_mixed(
    caller: Caller,
    reads: Reads,
    State(app): State<Table>,
    Query(paging): Query<Paging>,
) -> Result<Json<ListPage<Order>>, ApiError> {
    let list = app.list(caller.id()).index("by_user", ["user_id", "placed_at"]).descending();
    #[derive(Deserialize)]
    struct Row {
        sk: String,
        /// A tombstone has no status. `IgnoredAny` accepts a value of any type.
        status: Option<serde::de::IgnoredAny>,
    }

    let list = list.filter(|row: Row| row.sk == "ORDER" && row.status.is_some());
    Ok(Json(reads.page(list.limit(20).after(paging.after)).await?))
}

/// Follows the page's advice for one item of a table with tombstones and several kinds of rows.
async fn status(reads: Reads, State(app): State<Table>, Path(id): Path<String>) -> Result<String, ApiError> {
    #[derive(Deserialize)]
    struct Order {
        status: Option<String>,
    }
    let order: Option<Order> = reads.get_item(&app, (id, "ORDER")).await?;
    order.and_then(|order| order.status).ok_or(ApiError::new(404, "there is no such order"))
}

fn api(env: &Env) -> impl Function {
    let routes = Router::new().route("/", get(newest_of_mixed)).route("/{id}", get(status));
    let routes = routes.route("/plain", get(newest));
    let routes = routes.route("/orders/{id}", get(show).with_state(env.table("ORDERS_TABLE", ["pk"])));
    let routes = routes.route("/me", get(async |caller: Caller| Json(caller.id().to_owned())));
    env.read_only_router(routes.with_state(env.table("APP_TABLE", ["pk", "sk"])))
}

fn system(rows: impl IntoIterator<Item = Value>) -> System {
    let given = Given::new().strict().table("app", ["pk", "sk"]).table("orders", ["pk"]);
    let given = given.index("app", "by_user", ["user_id", "placed_at"]);
    rows.into_iter().fold(given, |given, row| given.put("app", row)).system().seeds([0])
}

fn fetch(shop: &mut Run, path: &str) -> Response {
    shop.request(api, HttpRequest::get(path).user("ann"))
}

/// Adds rows to the caller's partition of the index, from the oldest to the newest.
fn place<'a>(shop: &mut Run, rows: impl IntoIterator<Item = (&'a str, Value)>) {
    let user: String = fetch(shop, "/me").json().unwrap();
    for (time, (sk, status)) in rows.into_iter().enumerate() {
        let pk = format!("o-{time}");
        let row = json!({"pk": pk, "sk": sk, "user_id": user, "placed_at": time, "status": status});
        shop.put("app", row);
    }
}

#[test]
fn neither_a_tombstone_nor_another_kind_of_row_is_shown_or_added_up() {
    let rows = [
        json!({"pk": "o-1", "sk": "ORDER", "status": "paid", "cents": 5}),
        json!({"pk": "o-1", "sk": "LINE#1", "cents": 5}),
        json!({"pk": "o-1", "sk": "LINE#2", "version": 2}),
        json!({"pk": "o-1", "sk": "LINE#3", "cents": null}),
        json!({"pk": "o-1", "sk": "TAX", "cents": 0.95}),
        json!({"pk": "o-2", "sk": "ORDER", "version": 2}),
        json!({"pk": "u-1", "sk": "USER", "status": "active"}),
    ];
    system(rows).run(|shop| {
        assert_eq!(["/o-1", "/o-2", "/u-1"].map(|path| fetch(shop, path).status()), [200, 404, 404]);
        let app = Table::new("app", ["pk", "sk"]);
        let total = shop.call(async |kit| total(Reads::new(kit.database()), app.clone(), "o-1").await);
        assert_eq!(total.unwrap(), 5);
    });
}

#[test]
fn pages_have_only_live_orders_and_read_on_past_the_skipped_rows() {
    system([]).run(|shop| {
        let others = [("ORDER", Value::Null), ("BID", json!("open")), ("BID", json!(1.5))];
        let orders = [("ORDER", json!("paid")), ("ORDER", json!(""))];
        place(shop, orders.into_iter().chain(others.into_iter().cycle().take(21)));

        let first: Value = fetch(shop, "/").json().unwrap();
        let items = json!([{"pk": "o-1", "status": ""}, {"pk": "o-0", "status": "paid"}]);
        assert_eq!(first, json!({"items": items, "next": null}));
    });
}

#[test]
fn the_field_that_does_not_fit_is_named_without_its_value() {
    system([]).run(|shop| {
        place(shop, [("ORDER", json!(41_114_111))]);
        assert_eq!(fetch(shop, "/").status(), 500);
        let history = format!("{shop:?}");
        assert!(history.contains("`status` must be a string") && !history.contains("41114111"), "{history}");
    });
}

#[test]
fn the_plain_samples_fail_for_a_tombstone_instead_of_showing_it() {
    system([]).run(|shop| {
        shop.put("orders", json!({"pk": "live", "status": "paid"}));
        shop.put("orders", json!({"pk": "deleted", "version": 2}));
        place(shop, [("ORDER", Value::Null)]);
        let paths = ["/orders/live", "/orders/missing", "/orders/deleted", "/plain"];
        assert_eq!(paths.map(|path| fetch(shop, path).status()), [200, 404, 500, 500]);
    });
}

#[test]
fn a_page_keeps_38_digits_with_and_without_a_filter() {
    let total = "1234567890123456789.0123456789012345678";
    system([]).run(|shop| {
        place(shop, [("ORDER", json!("paid"))]);
        let mut row = shop.kit().memory().item("app", ["o-0", "ORDER"]).unwrap();
        row.insert("total".into(), AttributeValue::N(total.into()));
        shop.kit().memory().put_item("app", row);

        let page = json!({"items": [{"pk": "o-0", "status": "paid", "total": total}], "next": null});
        for path in ["/", "/plain"] {
            assert_eq!(fetch(shop, path).json::<Value>().unwrap(), page);
        }
    });
}

#[tokio::test]
async fn a_range_that_ends_before_the_next_day_has_the_whole_last_day() {
    let page = include_str!("../../docs/how-to/tables.md");
    assert!(page.contains(r#"`.range("paid#2027-01-01".."paid#2027-02-01")`"#));
    let memory = oncebox_testing::MemoryStore::new().table("app", ["pk", "sk"]);
    for key in ["open#2027-01-20#o-1", "paid#2027-01-01#o-2", "paid#2027-01-31#o-3", "paid#2027-02-01#o-4"] {
        memory.put_value("app", json!({"pk": "ann", "sk": key}));
    }
    let (reads, list) =
        (Reads::new(oncebox_testing::database(memory)), Table::new("app", ["pk", "sk"]).list("ann"));
    let january = reads
        .all::<Value>(list.clone().range("paid#2027-01-01".."paid#2027-02-01"))
        .await
        .unwrap();
    assert_eq!(
        Vec::from_iter(january.iter().map(|row| &row["sk"])),
        ["paid#2027-01-01#o-2", "paid#2027-01-31#o-3"]
    );
    assert_eq!(reads.page::<Value>(list.limit(0)).await.unwrap().items.len(), 1);
}
