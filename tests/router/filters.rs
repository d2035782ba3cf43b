//! Lists that skip items.

use std::cell::Cell;
use std::panic::{RefUnwindSafe, UnwindSafe};

use axum::extract::Path;
use axum::routing::get;
use axum::{Json, Router};
use oncebox::dynamodb::{Database, DynamoStore, List, Write};
use oncebox::prelude::*;
use oncebox_testing::{Given, HttpRequest, ScriptedTransport, aws_config, item, number, text};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

#[derive(Deserialize)]
struct Kind {
    kind: String,
}

#[derive(Debug, Serialize, Deserialize)]
struct Line {
    order: String,
    position: u32,
    quantity: u32,
}

fn app() -> Table {
    Table::new("app", ["order", "position"]).unchecked()
}

fn lines(list: List) -> List {
    list.filter(|row: Kind| row.kind == "line")
}

fn line(position: u32) -> Value {
    json!({ "order": "ann@example.test", "position": position, "kind": "line", "quantity": 1, "shop": "s" })
}

/// It does not fit a `Line`.
fn note(position: u32) -> Value {
    json!({ "order": "ann@example.test", "position": position, "kind": "note", "quantity": "a few" })
}

fn with(mut row: Value, name: &str, value: &str) -> Value {
    row[name] = value.into();
    row
}

fn given(rows: impl IntoIterator<Item = Value>) -> Given {
    let given = Given::new().table("app", ["order", "position"]).index("app", "by_shop", ["shop"]);
    rows.into_iter().fold(given, |given, row| given.put("app", row))
}

/// Runs a test, and returns the number of its requests.
fn reading(given: Given, test: impl AsyncFnOnce(&Reads)) -> usize {
    given.producer(|kit| Reads::new(kit.database())).when_called(test).kit().store().calls().len()
}

#[test]
fn slow_one_match_in_ten_thousand_rows_is_found_page_by_page() {
    let rows = (0..10_000).map(|position| if position == 7_654 { line(position) } else { note(position) });
    let requests = reading(given(rows), async |reads| {
        for list in [app().scan(), app().list("ann@example.test").descending()] {
            let (mut found, mut after) = (Vec::new(), Some(String::new()));
            while after.is_some() {
                let page = reads.page::<Line>(lines(list.clone()).limit(1000).after(after)).await.unwrap();
                found.extend(page.items.iter().map(|line| line.position));
                after = page.next;
            }
            assert_eq!(found, [7_654]);
        }
    });
    assert_eq!(requests, 2 * 10);
}

#[test]
fn a_filter_changes_no_token_outside_of_a_route() {
    reading(given([line(1), note(2), line(3)]), async |reads| {
        let plain = reads.page::<Value>(app().scan().limit(2)).await.unwrap();
        let filtered = reads.page::<Line>(lines(app().scan()).limit(2)).await.unwrap();
        assert!(plain.next.is_some());
        assert_eq!((filtered.items.len(), filtered.next), (1, plain.next));
    });
}

#[test]
fn a_second_filter_gets_only_what_the_first_has_kept() {
    reading(given([line(1), note(2), line(3)]), async |reads| {
        let list = lines(app().scan()).filter(|line: Line| line.position > 1);
        assert_eq!(reads.all::<Value>(list).await.unwrap(), [line(3)]);
    });
}

#[test]
fn only_kept_rows_exceed_the_limit_of_all() {
    for (rows, mistakes) in
        [([note(1), line(2), note(3)], &[][..]), ([line(1), line(2), note(3)], &["argument-ignored"])]
    {
        let decide = async |reads: Reads| {
            reads.all::<Line>(lines(app().scan()).limit(1)).await?;
            Ok::<_, Error>((Transaction::new().apply(app().replace(line(9))), ()))
        };
        let api = given(rows).producer(|kit| kit.outbox());
        assert_eq!(
            api.when_called(async |outbox| assert_eq!(outbox.run(decide).await.is_ok(), mistakes.is_empty()))
                .kit()
                .mistakes(),
            mistakes
        );
    }
}

#[test]
fn a_filter_on_a_field_that_its_index_lacks_fails_with_the_cause() {
    #[derive(Deserialize)]
    struct Row {
        deleted_at: Option<String>,
    }
    let deleted = || with(line(2), "deleted_at", "today");
    for list in [app().list("s"), app().scan()] {
        let list = list.index("narrow", ["shop"]).filter(|row: Row| row.deleted_at.is_none());
        reading(given([line(1), deleted()]).index_with("app", "narrow", ["shop"], &[]), async |reads| {
            let error = reads.all::<Value>(list.clone()).await.unwrap_err().to_string();
            assert!(error.contains("does not project") && error.contains("deleted_at"), "{error}");
        });
        for (second, listed, requests) in [(deleted(), 1, 1), (line(2), 2, 2)] {
            let given = given([line(1), second]).index_with("app", "narrow", ["shop"], &["deleted_at"]);
            let read = async |reads: &Reads| assert_eq!(reads.all::<Value>(list.clone()).await.unwrap().len(), listed);
            assert_eq!(reading(given, read), requests);
        }
    }
}

/// A local index fetches from its table what a request names, and leaves it out otherwise.
#[tokio::test]
async fn a_filter_on_a_field_that_a_local_index_lacks_fails_at_the_page_with_that_field() {
    #[derive(Deserialize)]
    struct Row {
        deleted_at: Option<String>,
    }
    let key = json!({"shop": {"S": "s"}, "id": {"S": "1"}, "day": {"S": "1"}});
    for (fetched, is_refused) in [(json!({"deleted_at": {"S": "today"}}), true), (json!({}), false)] {
        let aws = ScriptedTransport::default();
        let first = json!({"Items": [key], "LastEvaluatedKey": key});
        for page in [first, json!({"Items": [{}]}), json!({"Items": [key]}), json!({"Items": [fetched]})] {
            aws.on_send(oncebox::http::Response::new(200, page.to_string()));
        }
        let reads = Reads::new(Database::new(DynamoStore::new(aws_sdk_dynamodb::Client::new(&aws_config(aws)))));
        let list = Table::new("rows", ["shop", "id"]).list("s").index("by_day", ["shop", "day"]);
        match reads.all::<Value>(list.filter(|row: Row| row.deleted_at.is_none())).await {
            Ok(rows) => assert!(!is_refused && rows.len() == 2),
            Err(error) => assert!(is_refused && error.to_string().contains("does not project"), "{error}"),
        }
    }
}

/// Follows the pages of a route. Returns the positions in each page with the one that its token names, and the last status.
fn pages_of_route(kept: &[u32], limit: usize) -> Value {
    let page = move |reads: Reads, Path(after): Path<String>| async move {
        let list = app().list("ann@example.test");
        let page = reads.page::<Line>(lines(list.clone()).limit(limit).after(after.strip_prefix('~'))).await?;
        let following = reads.page::<Value>(list.after(page.next.as_ref())).await?.items.remove(0);
        let named = page.next.as_ref().map(|_| following["position"].as_u64().unwrap() - 1);
        let positions = Vec::from_iter(page.items.iter().map(|line| line.position));
        Ok::<_, ApiError>(Json(json!({"page": [positions, named], "next": page.next})))
    };
    let routes = Router::new().route("/{after}", get(page));
    let rows = (0..60).map(|at| if kept.contains(&at) { line(at) } else { note(at) });
    let mut api = given(rows).producer_function(|env| env.router("api", routes)).when_requested(HttpRequest::get("/~"));
    let mut pages = Vec::new();
    loop {
        let body = api.body();
        pages.push(body.get("page").unwrap_or(&body["status"]).clone());
        let Some(next) = body["next"].as_str() else { return pages.into() };
        api = api.when_requested(HttpRequest::get(format!("/~{next}")));
    }
}

#[test]
fn the_token_of_a_route_names_only_a_row_of_its_page() {
    assert_eq!(pages_of_route(&[0, 1, 30], 3), json!([[[0, 1], 1], [[30], 30], [[], null]]));
    // Ten times the limit is not enough to find the next row, unless the limit is raised.
    assert_eq!(pages_of_route(&[0, 31], 3), json!([[[0], 0], 500]));
    assert_eq!(pages_of_route(&[0, 31], 4), json!([[[0], 0], [[31], 31], [[], null]]));
}

#[test]
fn a_row_that_does_not_fit_names_its_field_but_no_key() {
    let without_kind = json!({ "order": "ann@example.test", "position": 2 });
    for (row, field) in [(without_kind, "kind"), (with(note(2), "kind", "line"), "quantity")] {
        reading(given([line(1), row]), async |reads| {
            let error = reads.all::<Line>(lines(app().scan())).await.unwrap_err().to_string();
            assert!(error.contains(field) && !error.contains("ann@") && !error.contains("a few"), "{error}");
        });
    }
}

#[test]
fn a_change_of_a_tested_attribute_runs_the_handler_again_except_in_an_index() {
    for (list, changed, expected_runs, quantity) in [
        (app().scan(), "kind", 2, 1),
        (app().list("ann@example.test"), "kind", 2, 1),
        (app().scan(), "colour", 1, 2),
        (app().list("s").index("by_shop", ["shop"]), "kind", 1, 2),
    ] {
        let runs = Cell::new(0);
        let add_one = async |reads: Reads| {
            runs.set(runs.get() + 1);
            let add = |line: Line| app().item((line.order, line.position)).add("quantity", 1);
            let writes = reads.all(lines(list.clone())).await?.into_iter().map(add);
            Ok::<_, Error>((writes.fold(Transaction::new(), Transaction::apply), ()))
        };
        (given([line(1), note(2), line(3)]).strict().producer(|kit| kit.outbox()))
            .before_commit(move |memory| memory.put_value("app", with(line(1), changed, "other")))
            .when_called(async |outbox| outbox.run(add_one).await.unwrap())
            .then_has("app", ("ann@example.test", 1), json!({ "quantity": quantity }))
            .then_has("app", ("ann@example.test", 3), json!({ "quantity": 2 }));
        assert_eq!(runs.get(), expected_runs, "{changed}");
    }
}

fn mistakes_of<T: DeserializeOwned>(list: List, quantity: &str, write: fn(T) -> Write) -> Vec<&'static str> {
    let row = [("order", text("o")), ("position", number(1)), ("kind", text("line")), ("quantity", number(quantity))];
    let decide = async |reads: Reads| {
        Ok::<_, Error>((Transaction::new().apply(write(reads.all(list.clone()).await?.remove(0))), ()))
    };
    let api = given([]).item("app", item(row)).producer(|kit| kit.outbox());
    api.when_called(async |outbox| outbox.run(decide).await).kit().mistakes()
}

#[test]
fn a_filter_hides_no_mistake_of_a_put() {
    let scan = || app().unchecked().scan();
    for list in [lines(scan()), scan().filter(|row: Value| row["kind"] == "line")] {
        assert!(mistakes_of(list.clone(), "1", |line: Line| app().put(line)).is_empty());
        assert_eq!(mistakes_of(list.clone(), "1", |line: Line| app().put(json!(line))), ["unguarded-put"]);
        assert_eq!(
            mistakes_of(list, "0.12345678912345678912345", |row: Value| app()
                .item(("o", 1))
                .set("quantity", &row["quantity"])),
            ["put-changes-type"]
        );
    }
}

/// Released programs can rely on these traits, which `make compat` does not compare.
const _: fn(List) -> Box<dyn Send + Sync + Unpin + UnwindSafe + RefUnwindSafe> = |list| Box::new(list);
