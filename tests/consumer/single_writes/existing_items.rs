//! Effects that are a single conditional write, for which the existing item decides what a delivery means.
//!
//! Each case runs on the in-memory DynamoDB and on an emulator.

use std::borrow::Cow;
use std::time::Duration;

use aws_sdk_dynamodb::types::Put;
use oncebox::consumer::{Builder, Consumer, HandlerError};
use oncebox::dynamodb::{Database, DynamoStore, Item};
use oncebox::effect::{Insert, Upsert, UpsertNext};
use oncebox::event::{Event, Message};
use oncebox::time::Deadline;
use oncebox_testing::{MemoryStore, SqsBatch, database, item, number, text};
use oncebox_tests::{Dynoxide, TableSpec, create_table, dynamo_client};
use serde::{Deserialize, Serialize};
use serde_json::json;

/// Changes the item `id`.
#[derive(Serialize, Deserialize)]
pub(crate) struct Changed {
    id: String,
    amount: u64,
}

impl Event for Changed {
    const TYPE: &'static str = "Changed";
    const AGGREGATE_TYPE: &'static str = "Thing";

    fn aggregate_id(&self) -> Cow<'_, str> {
        Cow::Borrowed(&self.id)
    }
}

/// The same change of an item that another event has inserted.
#[derive(Serialize, Deserialize)]
#[serde(transparent)]
struct ChangedLater(Changed);

impl Event for ChangedLater {
    const TYPE: &'static str = "ChangedLater";
    const AGGREGATE_TYPE: &'static str = "Thing";

    fn aggregate_id(&self) -> Cow<'_, str> {
        self.0.aggregate_id()
    }
}

/// The body of an event about the item `thing`, with an amount of ten times its sequence.
pub(crate) fn event_json(thing: &str, id: &str, event_type: &str, sequence: u64) -> String {
    json!({
        "specversion": "1.0", "id": id, "source": "/test", "type": event_type, "subject": thing,
        "sequence": sequence.to_string(), "data": { "id": thing, "amount": sequence.saturating_mul(10) },
    })
    .to_string()
}

fn key(id: &str) -> Item {
    item([("id", text(id))])
}

fn sequence<E>(event: &Message<E>) -> Result<u64, HandlerError> {
    event.sequence().ok_or_else(|| HandlerError::permanent("the event has no sequence"))
}

async fn insert_once(event: Message<Changed>) -> Result<Insert, HandlerError> {
    let thing = item([("id", text(&event.id)), ("amount", number(event.amount))]);
    Ok(Insert::once("things", ["id"], thing))
}

async fn upsert_newer(event: Message<Changed>) -> Result<Upsert, HandlerError> {
    Ok(Upsert::if_newer("things", key(&event.id), sequence(&event)?).set("amount", number(event.amount)))
}

async fn upsert_newer_later(event: Message<ChangedLater>) -> Result<Upsert, HandlerError> {
    Ok(Upsert::if_newer("things", key(&event.0.id), sequence(&event)?).set("amount", number(event.0.amount)))
}

async fn upsert_next(event: Message<Changed>) -> Result<UpsertNext, HandlerError> {
    Ok(Upsert::next("things", key(&event.id), sequence(&event)?).add("amount", number(event.amount)))
}

pub(crate) fn once(builder: Builder) -> Builder {
    builder.on(insert_once).on(upsert_newer_later)
}

pub(crate) fn if_newer(builder: Builder) -> Builder {
    builder.on(upsert_newer)
}

/// Events of the type `Elsewhere` do not advance the item.
pub(crate) fn next(builder: Builder) -> Builder {
    builder.on(upsert_next).on_unhandled(|event| match event.event_type.as_str() {
        "Panicking" => panic!("on purpose"),
        "Elsewhere" => None,
        _ => event.sequence.map(|sequence| Upsert::next("things", key(&event.aggregate_id), sequence)),
    })
}

/// Adds a handler that returns a single write.
pub(crate) type Effect = fn(Builder) -> Builder;

struct Case {
    /// What the case shows, and the key of its item.
    name: &'static str,
    effect: Effect,
    before: Option<Item>,
    /// Events in the order of their delivery, with id, type, sequence and expected verdict.
    events: Vec<(&'static str, &'static str, u64, &'static str)>,
    after: Item,
}

fn cases() -> Vec<Case> {
    let other_writer = || item([("version", number(1))]);
    vec![
        Case {
            name: "an item is inserted once and belongs to its event",
            effect: once,
            before: None,
            events: vec![
                ("a", "Changed", 1, "applied"),
                ("a", "Changed", 1, "duplicate"),
                ("a", "Changed", 2, "permanent"),
                ("b", "Changed", 1, "permanent"),
            ],
            after: item([("inserted_by", text("/test#a")), ("amount", number(10))]),
        },
        Case {
            name: "an insert never replaces the item of another writer",
            effect: once,
            before: Some(item([("colour", text("red"))])),
            events: vec![("a", "Changed", 1, "permanent")],
            after: item([("colour", text("red"))]),
        },
        Case {
            name: "an inserted item can be upserted",
            effect: once,
            before: None,
            events: vec![
                ("a", "Changed", 1, "applied"),
                ("e", "ChangedLater", 5, "applied"),
                ("c", "ChangedLater", 3, "stale"),
                ("a", "Changed", 1, "duplicate"),
                ("f", "ChangedLater", 6, "applied"),
            ],
            after: item([("version", number(6)), ("amount", number(60))]),
        },
        Case {
            name: "a late event does not replace a newer one",
            effect: if_newer,
            before: Some(item([("colour", text("red"))])),
            events: vec![
                ("c", "Changed", 3, "applied"),
                ("a", "Changed", 1, "stale"),
                ("c", "Changed", 3, "duplicate"),
                ("x", "Changed", 3, "permanent"),
                ("g", "Changed", 7, "applied"),
                ("e", "Changed", 5, "stale"),
            ],
            after: item([("version", number(7)), ("amount", number(70)), ("colour", text("red"))]),
        },
        Case {
            name: "versions are from 0 to the largest number",
            effect: if_newer,
            before: None,
            events: vec![
                ("a", "Changed", 0, "applied"),
                ("a", "Changed", 0, "duplicate"),
                ("c", "Changed", u64::MAX, "applied"),
                ("b", "Changed", u64::MAX - 1, "stale"),
            ],
            after: item([("version", number(u64::MAX))]),
        },
        Case {
            name: "a version of another writer is not compared",
            effect: if_newer,
            before: Some(other_writer()),
            events: vec![("d", "Changed", 4, "permanent"), ("a", "Changed", 0, "permanent")],
            after: other_writer(),
        },
        Case {
            name: "events are applied in order, and the later one waits",
            effect: next,
            before: None,
            events: vec![
                ("b", "Changed", 2, "transient"),
                ("a", "Changed", 1, "applied"),
                ("c", "Changed", 3, "transient"),
                ("b", "Changed", 2, "applied"),
                ("c", "Changed", 3, "applied"),
                ("c", "Changed", 3, "duplicate"),
                ("x", "Changed", 3, "permanent"),
                ("b", "Changed", 2, "stale"),
                ("z", "Changed", 0, "permanent"),
            ],
            after: item([("version", number(3)), ("amount", number(60))]),
        },
        Case {
            name: "events without a handler advance the item",
            effect: next,
            before: None,
            events: vec![
                ("b", "Ignored", 2, "transient"),
                ("a", "Changed", 1, "applied"),
                ("x", "Ignored", 1, "permanent"),
                ("b", "Ignored", 2, "unhandled"),
                ("c", "Changed", 3, "applied"),
                ("b", "Ignored", 2, "unhandled"),
                ("d", "Elsewhere", 4, "unhandled"),
            ],
            after: item([("version", number(3)), ("amount", number(40))]),
        },
        Case {
            name: "an item without a version expects sequence 1",
            effect: next,
            before: Some(item([("amount", number(7))])),
            events: vec![("b", "Changed", 2, "transient"), ("a", "Changed", 1, "applied")],
            after: item([("version", number(1)), ("amount", number(17))]),
        },
        Case {
            name: "an item with a version of another writer is not advanced",
            effect: next,
            before: Some(other_writer()),
            events: vec![("b", "Changed", 2, "permanent"), ("a", "Changed", 1, "permanent")],
            after: other_writer(),
        },
    ]
}

async fn check_all(database: Database) {
    for Case { name, effect, before, events, after } in cases() {
        if let Some(before) = before {
            let put = Put::builder().table_name("things").set_item(Some(before)).item("id", text(name));
            database.store().put(put.build().unwrap()).await.unwrap();
        }
        let consumer = effect(Consumer::new("things", database.clone()).acknowledge_unhandled()).build().unwrap();
        for (id, event_type, sequence, verdict) in events {
            let body = event_json(name, id, event_type, sequence);
            let deadline = Deadline::after(database.now(), Duration::from_secs(30));
            let expected = consumer.dry_run([&*body], deadline).await.remove(0);
            assert_eq!(expected.name(), verdict, "{name}: dry run of {id} {event_type} {sequence}: {expected:?}");
            let batch = SqsBatch::standard("q").record("m", &body).to_json();
            let result = consumer.process(&batch, deadline).await.unwrap().remove(0);
            assert_eq!(result.verdict.name(), verdict, "{name}: {id} {event_type} {sequence}: {:?}", result.verdict);
        }
        let stored = database.get("things", key(name)).await.unwrap().unwrap();
        assert!(after.iter().all(|(attribute, value)| stored.get(attribute) == Some(value)), "{name}: {stored:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn the_existing_item_decides() {
    check_all(database(MemoryStore::new().table("things", ["id"]))).await;
}

#[tokio::test(start_paused = true)]
#[cfg_attr(not(feature = "dynoxide"), ignore = "`make test-all` compiles dynoxide")]
async fn the_existing_item_decides_on_an_emulator() {
    let emulator = Dynoxide::start().unwrap();
    let client = dynamo_client(&emulator.endpoint(), "000000000001");
    let things = TableSpec { name: "things", partition_key: "id", sort_key: None, index: None };
    create_table(&client, things).await.unwrap();
    check_all(database(DynamoStore::new(client))).await;
}
