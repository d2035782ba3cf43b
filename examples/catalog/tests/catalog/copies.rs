//! View, counts and search index end equal to the publisher's table.
//!
//! `tests/docs/read_model` runs these histories too, with the manual's samples as the `service`.

use super::search_index::{Failure, SearchIndex};
use super::service::events::DocumentOutdated;
use super::steps::{delete, save, snapshot, system, tables, with_other_rows};
use super::tags;
use oncebox::http::Response;
use oncebox_testing::{Given, Run};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

const FAILURES: [Failure; 4] = [
    Failure::Status(423),
    Failure::Status(429),
    Failure::Status(503),
    Failure::ResponseLost,
];

fn text(value: &Value) -> String {
    value.as_str().unwrap().to_owned()
}

/// Returns what clients can see of these rows, which leaves out versions and tombstones.
fn documents(rows: Vec<Value>) -> BTreeMap<String, Value> {
    let document = |row: &Value| {
        let mut document = json!({ "name": row["name"], "category": row["category"] });
        if let Some(tags) = row["tags"].as_array() {
            document["tags"] = json!(BTreeSet::from_iter(tags.iter().map(text)));
        }
        document
    };
    let rows = rows.iter().filter(|row| !row["name"].is_null());
    rows.map(|row| (text(&row["sku"]), document(row))).collect()
}

#[track_caller]
pub fn assert_equal_copies(run: &mut Run, index: &SearchIndex) {
    // Unlike `settle`, this fires the timers.
    run.wait(Duration::from_secs(24 * 3600));
    assert!(run.items("timers").is_empty(), "the calls do not end");
    assert!(run.items("pending-calls").is_empty(), "a call is open");

    let rows = run.items("products").into_iter();
    let (products, others): (_, Vec<_>) = rows.partition(|row| row["kind"].is_null());
    for key in others.iter().map(|row| text(&row["sku"])) {
        assert_eq!(run.item("view", &key), Value::Null);
        let requests = run.provider("SEARCH").requests();
        assert!(!requests.iter().any(|it| it.url().path().ends_with(&key)));
    }
    let products = documents(products);
    assert_eq!(documents(run.items("view")), products, "the view");
    assert_eq!(index.documents(), products, "the search index");
    for category in ["garden", "kitchen"] {
        let members = products.values().filter(|row| row["category"] == category);
        let count = run.item("counts", category)["products"].as_i64();
        assert_eq!(count.unwrap_or(0), members.count() as i64, "{category}");
    }
}

/// A product that is older than its events, and has no version, beside rows of other kinds.
pub fn with_old_product() -> Given {
    let old = json!({ "sku": "old", "name": "Old", "category": "garden", "tags": tags("Old") });
    with_other_rows(tables()).put("products", old)
}

/// Changes two products at random, with a snapshot in the first half.
pub fn random_history(run: &mut Run, index: SearchIndex, seed: u64, changes: usize) {
    let mut random = fastrand::Rng::with_seed(seed);
    let snapshot_at = random.usize(1..=changes / 2);
    for change in 0..changes {
        if change == snapshot_at {
            snapshot(run);
        }
        let sku = random.choice(["old", "new", "new"]).unwrap();
        let category = random.choice([None, Some("garden"), Some("kitchen")]);
        let status = if run.item("products", sku)["name"].is_string() && random.bool() {
            delete(run, sku)
        } else {
            save(run, sku, &format!("Name {change}"), category.unwrap())
        };
        assert_eq!(status, 200);
        if random.u8(..3) == 0 {
            index.fail(random.choice(FAILURES).unwrap());
            run.wait(Duration::ZERO);
        }
    }
    assert_equal_copies(run, &index);
}

#[test]
fn a_late_change_does_not_bring_a_deleted_product_back() {
    system(tables()).run(|run| {
        let index = SearchIndex::start(run);
        save(run, "rake", "Rake", Some("garden"));
        save(run, "rake", "Wide rake", Some("garden"));
        delete(run, "rake");
        assert_equal_copies(run, &index);
        assert_eq!(run.items("view"), [json!({ "sku": "rake", "version": 3 })]);
    });
}

#[test]
fn a_product_that_is_created_again_continues_its_versions() {
    system(tables()).run(|run| {
        let index = SearchIndex::start(run);
        save(run, "rake", "Rake", Some("garden"));
        delete(run, "rake");
        save(run, "rake", "New rake", None);
        assert_equal_copies(run, &index);
        assert_eq!(run.item("view", "rake")["version"], 3);
    });
}

#[test]
fn a_failed_put_is_sent_again() {
    for failure in FAILURES.into_iter().chain([Failure::Status(404)]) {
        system(tables()).seeds([0]).run(|run| {
            let index = SearchIndex::start(run);
            index.fail(failure);
            save(run, "rake", "Rake", None);
            assert_equal_copies(run, &index);
        });
    }
}

#[test]
fn a_stored_request_that_arrives_last_is_corrected() {
    let change = |run: &mut Run, name: Option<&str>| match name {
        Some(name) => save(run, "old", name, None),
        None => delete(run, "old"),
    };
    for (first, last) in [(Some("A"), Some("B")), (Some("A"), None), (None, Some("B"))] {
        system(with_old_product()).seeds([0]).run(|run| {
            let index = SearchIndex::start(run);
            index.fail(Failure::Status(429));
            change(run, first);
            run.wait(Duration::ZERO);
            change(run, last);
            assert_equal_copies(run, &index);
            assert_eq!(run.events::<DocumentOutdated>().len(), 1);
        });
    }
}

#[test]
fn a_slow_resend_that_lands_after_a_later_one_is_corrected() {
    system(tables()).seeds([0]).run(|run| {
        let (index, locked) = (SearchIndex::default(), Arc::new(Mutex::new("")));
        let (server, names) = (index.clone(), locked.clone());
        run.provider("SEARCH").always(move |request| {
            let body = request.body().unwrap().as_bytes().unwrap();
            let document: Value = serde_json::from_slice(body).unwrap();
            if names.lock().unwrap().contains(&text(&document["name"])) {
                return Response::new(429, "").into();
            }
            server.receive("rake", Some(document))
        });
        // The request with the first name lands after the second, and so causes a resend.
        for (first, second, before, after) in [("A", "B", "A", "B"), ("C", "D", "BC", "B")] {
            *locked.lock().unwrap() = before;
            for name in [first, second] {
                save(run, "rake", name, None);
                run.wait(Duration::ZERO);
            }
            *locked.lock().unwrap() = after;
            run.wait(Duration::from_secs(1800));
        }
        assert_eq!(index.documents()["rake"]["name"], "D");
        assert_eq!(run.events::<DocumentOutdated>().len(), 2);

        *locked.lock().unwrap() = "";
        assert_equal_copies(run, &index);
        assert_eq!(run.events::<DocumentOutdated>().len(), 3);
    });
}

#[test]
fn a_row_that_changes_during_every_call_is_no_endless_loop() {
    system(tables()).seeds([0]).run(|run| {
        let (memory, provider) = (run.kit().memory().clone(), run.provider("SEARCH"));
        run.provider("SEARCH").always(move |_| {
            let name = provider.requests().len().min(120).to_string();
            let row = oncebox::dynamodb::to_item(&json!({ "sku": "rake", "name": name }));
            memory.put_item("products", row.unwrap());
            Response::new(204, "")
        });
        save(run, "rake", "Rake", None);
        run.wait(Duration::from_secs(3600));
        assert_eq!(run.events::<DocumentOutdated>().len(), 121);
        let rows = run.kit().memory().items("timers");
        let timers = rows
            .iter()
            .filter(|row| row["pk"].as_s().unwrap() == "Product#rake");
        assert_eq!(timers.count(), 2);
    });
}

#[test]
fn a_snapshot_repairs_wrong_items_and_missed_deletions() {
    let row = |sku, name| json!({ "sku": sku, "version": 4, "name": name, "category": "kitchen" });
    let given = with_old_product()
        .put("products", row("wrong", "Kettle"))
        .put("view", row("wrong", "KETTLE"))
        .put("products", json!({ "sku": "deleted", "version": 5 }))
        .put("view", row("deleted", "Pan"))
        .put("counts", json!({ "category": "kitchen", "products": 2 }));
    system(given).seeds([0, 1, 2, 100]).run(|run| {
        let index = SearchIndex::start(run);
        index.receive("deleted", Some(json!({ "name": "Pan" })));
        snapshot(run);
        snapshot(run);
        assert_equal_copies(run, &index);
    });
}
