//! Continues with the rows, events and pending calls that the catalog of version 0.1.8 has written.
//!
//! In `released.json`, the index is down, and the view has applied every event except the last.
//! The view still counts `hose`, a deleted row that has kept its category.

use crate::copies::assert_equal_copies;
use crate::search_index::SearchIndex;
use crate::steps::{save, snapshot, system, tables};
use crate::untidy::item;
use catalog::events::{DocumentOutdated, ProductChanged};
use oncebox_testing::SqsMessage;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::time::Duration;

#[derive(serde::Deserialize)]
struct Released {
    tables: BTreeMap<String, Vec<Value>>,
    events: Vec<Value>,
}

fn released() -> Released {
    serde_json::from_str(include_str!("released.json")).unwrap()
}

#[test]
fn released_calls_are_finished_and_a_snapshot_corrects_the_counts() {
    let (released, mut given) = (released(), tables());
    for (table, rows) in released.tables {
        for row in rows {
            given = given.item(&table, item(row));
        }
    }
    system(given).seeds([0, 1, 2]).run(|run| {
        let index = SearchIndex::start(run);
        run.wait(Duration::from_secs(3600));
        for event in &released.events {
            run.send("view", SqsMessage::body(event.to_string()));
            run.send("search", SqsMessage::body(event.to_string()));
        }
        run.wait(Duration::from_secs(3600));

        // Only this product has changed since its request was stored.
        let resent = run.events::<DocumentOutdated>();
        assert_eq!(Vec::from_iter(resent.iter().map(|it| &it.sku)), ["rake"]);
        assert_eq!(index.documents()["rake"]["name"], "Wide rake");
        assert_eq!(run.item("view", "rake")["name"], "Wide rake");
        assert_eq!(run.item("counts", "garden")["products"], 2);

        snapshot(run);
        save(run, "rake", "Tagged rake", Some("garden"));
        assert_equal_copies(run, &index);
        assert_eq!(run.item("view", "rake")["version"], 3);
    });
}

#[test]
fn an_event_without_tags_has_its_released_data() {
    for event in released().events {
        let data: ProductChanged = serde_json::from_value(event["data"].clone()).unwrap();
        assert_eq!(json!(data), event["data"]);
    }
}
