//! A producer that writes what format 9 adds to the parent of a list: the rows of its last commit.

use oncebox::prelude::*;
use oncebox_testing::{MemoryStore, database};
use serde_json::{Value, json};

use crate::scenarios::Tables;

const TABLES: [&str; 3] = ["teams", "members", "invitations"];

fn memory() -> MemoryStore {
    MemoryStore::new().table("teams", ["id"]).table("members", ["team", "name"]).table("invitations", ["team", "name"])
}

fn add(table: &str, name: &str) -> Transaction {
    let teams = Table::new("teams", ["id"]);
    let rows = Table::new(table, ["team", "name"]).guarded_by(&teams, "changes");
    Transaction::new()
        .apply(rows.insert(json!({"team": "red", "name": name})))
        .apply(teams.item("red").add("changes", 1).or_create())
}

/// Returns the sort keys that the parent names, by their tables.
fn named(memory: &MemoryStore) -> Value {
    let last_rows = memory.item("teams", ["red"]).unwrap().remove("oncebox_last_rows").unwrap();
    let last_rows: Value = serde_dynamo::from_attribute_value(last_rows).unwrap();
    assert!(last_rows["stamp"].is_string());
    last_rows["tables"].clone()
}

pub(crate) async fn write() -> Tables {
    let memory = memory();
    let outbox = Outbox::new(database(memory.clone()), "outbox", "/club");
    for (table, name) in [("members", "ann"), ("invitations", "bob")] {
        outbox.commit(add(table, name)).await.unwrap();
    }
    TABLES.map(|table| (table, memory.items(table))).into()
}

pub(crate) async fn open(tables: Tables) {
    let memory = memory();
    for table in TABLES {
        tables[table].iter().for_each(|row| memory.put_item(table, row.clone()));
    }
    assert_eq!(named(&memory), json!({"members": ["ann"], "invitations": ["bob"]}));

    let outbox = Outbox::new(database(memory.clone()), "outbox", "/club");
    outbox.commit(add("members", "cy")).await.unwrap();
    assert_eq!(named(&memory), json!({"members": ["cy"], "invitations": ["bob"]}));
    assert_eq!(memory.values::<Value>("teams"), [json!({"id": "red", "changes": 3})]);
}
