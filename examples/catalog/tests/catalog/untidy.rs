//! Rows that other programs have written: other kinds, sets, `null` and empty strings.

use crate::copies::assert_equal_copies;
use crate::search_index::SearchIndex;
use crate::steps::{delete, edit, other_rows, save, snapshot, system, tables, with_other_rows};
use crate::tags;
use catalog::events::{DocumentOutdated, ProductChanged};
use oncebox::{dynamodb::Item, http::Response};
use oncebox_testing::{HttpRequest, Operation, Run};
use serde_json::{Value, json};
use std::time::Duration;

/// Converts DynamoDB's JSON, which has sets and binary values.
pub fn item(attributes: Value) -> Item {
    let item: serde_dynamo::Item = serde_json::from_value(attributes).unwrap();
    item.into()
}

fn lamp(tags: Value) -> Item {
    item(json!({ "sku": { "S": "lamp" }, "name": { "S": "Lamp" }, "tags": tags }))
}

fn calls_in_an_hour(run: &mut Run) -> usize {
    run.wait(Duration::from_secs(3600));
    run.provider("SEARCH").requests().len()
}

#[test]
fn every_function_leaves_other_kinds_alone() {
    system(with_other_rows(tables())).seeds([0]).run(|run| {
        for sku in ["customer", "order"] {
            assert_eq!(save(run, sku, "Rake", None), 409);
            assert_eq!(delete(run, sku), 404);
            run.publish(&DocumentOutdated {
                sku: sku.into(),
                timer: "resend".into(),
            });
        }
        assert_eq!(snapshot(run)["rows"], 0);
        assert_eq!(calls_in_an_hour(run), 0);
        assert_eq!(run.items("products"), other_rows());
        assert!(run.items("outbox").is_empty());
    });
}

#[test]
fn tags_whose_order_changes_are_sent_once() {
    let rotated = |places: usize| {
        let mut tags: Vec<_> = tags("Lamp").iter().map(|tag| json!({ "S": tag })).collect();
        tags.rotate_left(places % 10);
        lamp(json!({ "L": tags }))
    };
    for (statuses, calls) in [([204, 204], 1), ([503, 204], 2)] {
        let given = tables().item("products", rotated(0));
        system(given).seeds(0..3).run(|run| {
            let (memory, provider) = (run.kit().memory().clone(), run.provider("SEARCH"));
            run.provider("SEARCH").always(move |_| {
                let earlier = provider.requests().len();
                memory.put_item("products", rotated(earlier + 1));
                Response::new(statuses[earlier % 2], "")
            });
            snapshot(run);
            assert_eq!(calls_in_an_hour(run), calls);
        });
    }
}

#[test]
fn a_string_set_stays_one_until_it_is_empty() {
    let given = tables().item("products", lamp(json!({ "SS": ["red", ""] })));
    system(given).seeds([0]).run(|run| {
        let index = SearchIndex::start(run);
        let are_sets = |run: &mut Run| {
            assert_equal_copies(run, &index);
            let row = |table| run.kit().memory().item(table, ["lamp"]).unwrap();
            ["products", "view"].map(|table| row(table).get("tags").map(|tags| tags.is_ss()))
        };
        snapshot(run);
        assert_eq!(are_sets(run), [Some(true); 2]);
        save(run, "lamp", "Lamp", None);
        assert_eq!(are_sets(run), [Some(true); 2]);
        assert_eq!(index.documents()["lamp"]["tags"], json!(tags("Lamp")));

        let request = HttpRequest::new("PUT", "/products/lamp");
        edit(run, request.json(json!({ "name": "Lamp", "tags": [] })));
        assert_eq!(are_sets(run), [None; 2]);
    });
}

#[test]
fn null_counts_as_missing_and_unknown_attributes_stay() {
    let none = json!({ "NULL": true });
    let row = item(json!({
        "sku": { "S": "lamp" }, "name": { "S": "" },
        "version": none, "category": none, "tags": none, "kind": none,
        "weight": { "N": "0.1" }, "photo": { "B": "AAE=" }, "sizes": { "NS": ["1.5", "2"] },
        "thumbnails": { "BS": ["AA==", "AQ=="] },
    }));
    system(tables().item("products", row))
        .seeds([0])
        .run(|run| {
            let index = SearchIndex::start(run);
            assert_eq!(snapshot(run)["rows"], 1);
            assert_equal_copies(run, &index);
            assert_eq!(save(run, "lamp", "Lamp", None), 200);
            assert_equal_copies(run, &index);
            assert_eq!(calls_in_an_hour(run), 2);
            assert_eq!(run.item("products", "lamp")["weight"], 0.1);
        });
}

#[test]
fn neither_an_empty_category_nor_a_deleted_row_is_counted_or_listed() {
    for last in [(2, Some("Lamp"), ""), (2, None, "lamps")] {
        let system = tables().system().seeds([0]);
        system.function(catalog::view, ["ProductChanged"]).run(|run| {
            for (version, name, category) in [(1, Some("Lamp"), "lamps"), last] {
                let row = json!({ "sku": "p", "version": version, "name": name, "category": category });
                let product = serde_json::from_value(row).unwrap();
                run.publish(&ProductChanged { product });
                run.settle();
            }
            assert_eq!(run.items("counts"), [json!({ "category": "lamps", "products": 0 })]);
            assert_eq!(run.item("view", "p")["name"].as_str(), last.1);
            assert_eq!(run.item("view", "p").get("category"), None);
        });
    }
}

#[test]
fn a_busy_counter_in_the_row_does_not_delay_a_deletion() {
    let row = |visits: u32| json!({ "sku": "lamp", "name": "Lamp", "visits": visits });
    let system = tables().put("products", row(0)).system();
    system.seeds([0]).run(|run| {
        let (memory, store) = (run.kit().memory().clone(), run.kit().store());
        store.before(Operation::Transact, async move || {
            memory.put_value("products", row(1))
        });
        assert_eq!(delete(run, "lamp"), 200);

        // Each attempt writes the row, the event and the inbox row.
        let requests = run.kit().store().calls();
        assert_eq!(
            requests
                .iter()
                .filter(|call| call.actions.len() > 2)
                .count(),
            1
        );
        assert_eq!(
            run.items("products"),
            [json!({ "sku": "lamp", "version": 1, "visits": 1 })]
        );
    });
}
