//! Lists in routes and in the kit. `tests/contract` compares them with two emulators.

use std::collections::BTreeMap;

use aws_sdk_dynamodb::error::ProvideErrorMetadata;
use aws_sdk_dynamodb::types::AttributeValue;
use axum::extract::{Path, Query, State};
use axum::routing::get;
use axum::{Json, Router};
use oncebox::dynamodb::{List, ListPage};
use oncebox::prelude::*;
use oncebox_testing::{Given, HttpRequest, item, number, text};
use serde_json::{Value, json};

use crate::shop::{Api, then_problem};

fn given() -> Given {
    let given = Given::new().table("orders", ["id"]).index_with("orders", "by_user", ["user", "at"], &["total"]);
    let order = |at: u32| json!({ "id": format!("o-{at}"), "user": if at < 5 { "ann" } else { "bob" }, "at": at, "total": 1, "note": "" });
    (0..9).map(order).fold(given, |given, order| given.put("orders", order))
}

async fn list(
    reads: Reads,
    State(orders): State<Table>,
    Path(user): Path<String>,
    Query(query): Query<BTreeMap<String, String>>,
) -> Result<Json<ListPage<Value>>, ApiError> {
    let list = orders.list(user).index("by_user", ["user", "at"]).descending();
    Ok(Json(reads.page(list.limit(2).after(query.get("after"))).await?))
}

fn page(target: String) -> Api {
    let routes = Router::new().route("/{user}", get(list));
    let api = given().producer_function(|env| env.router("shop", routes.with_state(env.table("ORDERS_TABLE", ["id"]))));
    api.when_requested(HttpRequest::get(target))
}

#[test]
fn a_client_pages_through_an_index_with_its_projected_attributes() {
    let (mut pages, mut after) = (Vec::new(), Some(String::new()));
    while let Some(token) = after {
        let page: ListPage<Value> =
            serde_json::from_value(page(format!("/ann?after={token}")).then_status(200).body()).unwrap();
        assert!(page.items.iter().all(|order| order["total"] == 1 && order.get("note").is_none()));
        pages.push(Vec::from_iter(page.items.iter().map(|order| order["at"].clone())));
        after = page.next;
    }
    assert_eq!(json!(pages), json!([[4, 3], [2, 1], [0]]));
}

#[test]
fn a_token_that_is_damaged_or_of_another_list_is_refused_without_a_read() {
    let token = page("/bob".into()).body()["next"].as_str().unwrap().to_owned();
    let damaged = (1..token.len()).map(|end| format!("/bob?after={}", &token[..end]));
    for target in damaged.chain([format!("/ann?after={token}"), "/bob?after=%7B%7D".into(), "/bob?after=null".into()]) {
        assert!(then_problem(page(target), 400, "invalid-page-token").kit().store().calls().is_empty());
    }
}

#[test]
fn a_mistake_in_a_list_is_named() {
    let orders = Table::new("orders", ["id"]);
    for (list, is_permanent, cause) in [
        (orders.list(""), true, "is empty"),
        (orders.list("o-1").range(1..), false, "a range needs a sort key"),
        (orders.scan().descending(), false, "a scan has no order"),
        (orders.list("ann").index("by_name", ["user"]), false, "add it with Given::index"),
        (orders.list("ann").index("by_user", ["name"]), false, "names other keys"),
        (orders.list(7).index("by_user", ["user", "at"]), false, "another type"),
    ] {
        let api = given().producer(|kit| Reads::new(kit.database()));
        api.when_called(async |reads| reads.all::<Value>(list).await.unwrap_err()).then_returned(|error| {
            assert!(error.is_permanent() == is_permanent && error.to_string().contains(cause), "{error:?}");
        });
    }
}

#[test]
fn the_items_of_a_consistent_list_are_guarded_when_they_are_written() {
    let lines = Table::new("lines", ["order", "position"]);
    let line = |quantity: u32| json!({ "order": "o-1", "position": 1, "quantity": quantity });
    let double = async |reads: Reads| {
        let line: Value = reads.all(lines.unchecked().list("o-1")).await?.remove(0);
        let write = lines.item(("o-1", 1)).set("quantity", line["quantity"].as_u64().unwrap() * 2);
        Ok::<_, Error>((Transaction::new().apply(write), ()))
    };
    (Given::new().table("lines", ["order", "position"]).put("lines", line(1)).producer(|kit| kit.outbox()))
        .before_commit(move |memory| memory.put_value("lines", line(5)))
        .when_called(async |outbox| outbox.run(double).await.unwrap())
        .then_has("lines", ("o-1", 1), json!({ "quantity": 10 }));
}

#[test]
fn the_kit_refuses_an_item_whose_index_key_dynamodb_refuses() {
    for user in [json!(null), json!(""), json!(7), json!("x".repeat(2049))] {
        let put = Table::new("orders", ["id"]).replace(json!({ "id": "o", "user": user, "at": 1 }));
        (given().producer(|kit| kit.outbox()))
            .when_called(async |outbox| outbox.commit(Transaction::new().apply(put)).await)
            .then_returned(|result| assert!(matches!(result, Err(CommitError::Rejected(_))), "{result:?}"));
    }
}

#[test]
fn the_kit_says_that_an_sdk_client_cannot_reach_its_tables() {
    let query = async |_: (), _: Outbox, sdk: aws_sdk_dynamodb::Client| {
        Ok::<_, Error>(sdk.query().table_name("orders").send().await.unwrap_err().message().map(str::to_owned))
    };
    let api = given().producer_function(|env| env.producer(aws_sdk_dynamodb::Client::new(env.aws()), query));
    api.when_invoked(())
        .then_returned(|message| assert!(message.as_ref().unwrap().to_string().contains("use Reads and Table")));
}

/// Returns `n` of the items of all pages.
fn paged(given: Given, list: List) -> Vec<u64> {
    let mut numbers = Vec::new();
    given.producer(|kit| Reads::new(kit.database())).when_called(async |reads| {
        let mut token = Some(String::new());
        while token.is_some() {
            let page: ListPage<Value> = reads.page(list.clone().limit(1).after(token)).await.unwrap();
            numbers.extend(page.items.iter().map(|item| item["n"].as_u64().unwrap()));
            token = page.next;
        }
    });
    numbers
}

#[test]
fn keys_of_every_type_are_paged_and_an_empty_start_excludes_nothing() {
    let table = Table::new("rows", ["pk", "sk"]);
    let rows = |pk: AttributeValue, keys: [AttributeValue; 3]| {
        let row = |(n, sk)| item([("pk", pk.clone()), ("sk", sk), ("n", number(n))]);
        let rows = keys.into_iter().enumerate().map(row);
        rows.fold(Given::new().table("rows", ["pk", "sk"]), |given, row| given.item("rows", row))
    };
    let bytes = |bytes: &[u8]| AttributeValue::B(bytes.to_vec().into());
    let binary = || rows(bytes(&[0, 255]), [bytes(&[0]), bytes(&[127, 0]), bytes(&[128])]);
    let of_bytes = || table.list(vec![0_u8, 255]);
    assert_eq!(paged(binary(), of_bytes().descending()), [2, 1, 0]);
    assert_eq!(paged(binary(), of_bytes().begins_with([127_u8])), [1]);
    assert_eq!(paged(binary(), of_bytes().begins_with(Vec::<u8>::new())), [0, 1, 2]);
    assert_eq!(paged(binary(), of_bytes().range(vec![]..vec![128_u8])), [0, 1]);
    let numbers = || rows(number(7), ["-0.5", "99999999999999999998", "99999999999999999999"].map(number));
    assert_eq!(paged(numbers(), table.list(7).range(-1.5..)), [0, 1, 2]);
    assert_eq!(paged(numbers(), table.list(7).range(-1..99_999_999_999_999_999_999_i128)), [0, 1]);
    assert_eq!(paged(rows(text("a"), ["a", "b", "c"].map(text)), table.list("a").range("".."c")), [0, 1]);
}
