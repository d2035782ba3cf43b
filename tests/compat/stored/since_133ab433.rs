//! A system that writes what format 6 adds, and later continues from it: the checksums of receipts, an operator's decisions and the
//! marks of items in the middle of a restore, and the exact hashes of requests.

use std::collections::BTreeMap;
use std::time::Duration;

use oncebox::config::Reader;
use oncebox::consumer::Consumer;
use oncebox::dynamodb::Database;
use oncebox::effect::{Change, Upsert};
use oncebox::operations::restore::{self, Answers, Consumers, Decision, Doubt, Lost, Restore, Wait};
use oncebox::operations::{EnvParts, Wired};
use oncebox::prelude::*;
use oncebox::time::Deadline;
use oncebox_testing::{
    HttpRequest, MemoryStore, ScriptedTransport, SqsBatch, aws_config, database, item, number, text,
};
use serde_json::{Value, json};

use crate::scenarios::Tables;

const MINUTE: Duration = Duration::from_secs(60);
/// The clock of both versions starts at the time of the backup.
const BACKUP: &str = "2027-01-15T08:00:00Z";
const RESTORED: &str = "2027-01-15T09:00:00Z";

/// The ids of the events that the first version finishes. They are committed a minute apart, so only the first is at the edge.
const FINISHED: [&str; 5] = ["in-backup", "redone", "accepted", "by-hand", "after-by-hand"];
/// The ids of the events that it leaves to the second version.
const LEFT: [&str; 4] = ["same", "other-writes", "reordered", "other-data"];
/// The types and ids of events that only their items remember.
const WITHOUT_ROW: [&str; 2] = ["Change", "Upsert"];

/// Targets and bodies: a request, the same one in other words, and another one. Only the exact hash covers a repeated parameter.
const REQUESTS: [[(&str, &str); 3]; 2] = [
    [("/", r#"{"a":2,"b":1}"#), ("/", r#"{"b": 1, "a": 2.0}"#), ("/", r#"{"a":3,"b":1}"#)],
    [("/?id=1&id=9&b=2", "{}"), ("/?b=2&id=1&id=9", "{}"), ("/?id=2&id=9&b=2", "{}")],
];

#[derive(serde::Serialize, serde::Deserialize)]
struct Booked {
    id: String,
    seats: [u8; 2],
}
oncebox::event!(Booked = "Booked", aggregate "Booking", id id);

#[derive(serde::Deserialize)]
struct Booking {
    count: i64,
}

pub(crate) async fn write() -> Tables {
    let mut system = System::new();
    system.write_receipts().await;
    system.is_restored = true;
    system.write_decisions().await;
    for id in WITHOUT_ROW {
        assert_eq!(system.deliver("views", id).await, "applied");
    }
    for (key, [first, ..]) in REQUESTS.into_iter().enumerate() {
        assert_eq!(system.send(key, first, "first").await["body"], "first");
    }
    ["inbox", "bookings"].map(|table| (table, system.memory.items(table))).into()
}

pub(crate) async fn open(tables: Tables) {
    let system = System { is_restored: true, ..System::new() };
    for (table, row) in tables.into_iter().flat_map(|(table, rows)| rows.into_iter().map(move |row| (table, row))) {
        system.memory.put_item(table, row);
    }
    tokio::time::advance(120 * MINUTE).await;
    system.continue_restore().await;
    for id in WITHOUT_ROW {
        assert_eq!(system.deliver("views", id).await, "duplicate");
    }
    for (key, [_, same, other]) in REQUESTS.into_iter().enumerate() {
        assert_eq!(system.send(key, same, "second").await["body"], "first", "{same:?}");
        assert_eq!(system.send(key, other, "second").await["statusCode"], 422, "{other:?}");
    }
}

/// Each event has an item of its own, except for one that shares the item which the operator writes.
fn item_of(id: &str) -> &str {
    id.trim_start_matches("after-")
}

fn body(id: &str) -> String {
    let event_type = if WITHOUT_ROW.contains(&id) { id } else { "Book" };
    json!({
        "specversion": "1.0", "id": id, "source": "/shop", "type": event_type, "time": "2027-01-15T07:59:00Z",
        "aggregatetype": "Booking", "subject": item_of(id), "data": {},
    })
    .to_string()
}

/// Reads and sets a number, stores the time, and emits a list. Some events have another result after the restore.
async fn book(event: Message<Value>, reads: Reads, is_restored: bool) -> Result<Effects, HandlerError> {
    let (step, seats) = match (event.id(), is_restored) {
        ("other-writes", true) => (2, [1, 2]),
        ("reordered", true) => (1, [2, 1]),
        ("other-data", true) => (1, [3, 4]),
        ("accepted" | "by-hand", true) => (2, [3, 4]),
        _ => (1, [1, 2]),
    };
    let (bookings, id) = (Table::new("bookings", ["id"]), item_of(event.id()));
    let booking: Booking = reads.get_item(&bookings, id).await?.unwrap();
    let count = booking.count + step;
    let write = bookings.item(id).set("count", count).set("time", event.now().to_string()).or_create();
    Ok(Effects::new().apply(write).emit(Booked { id: id.to_owned(), seats }))
}

async fn change(_: Message<Value>) -> Result<Change, HandlerError> {
    Ok(Change::once("bookings", item([("id", text("Change"))])).add("count", number(1)))
}

async fn upsert(_: Message<Value>) -> Result<Upsert, HandlerError> {
    Ok(Upsert::if_newer("bookings", item([("id", text("Upsert"))]), 1).set("count", number(1)))
}

struct System {
    memory: MemoryStore,
    database: Database,
    is_restored: bool,
}

impl Consumers for System {
    type Error = String;

    async fn ask(&self, name: &str, request: &restore::Request) -> Answers {
        self.consumer(name).answer_restore(request, Deadline::after(self.database.now(), MINUTE)).await
    }
}

impl System {
    fn new() -> Self {
        let memory = MemoryStore::new().table("bookings", ["id"]);
        Self { database: database(memory.clone()), memory, is_restored: false }
    }

    fn consumer(&self, name: &str) -> Consumer {
        let (mut builder, is_restored) = (Consumer::new(name, self.database.clone()), self.is_restored);
        if is_restored {
            builder = builder.restore_span(BACKUP.parse().unwrap(), RESTORED.parse().unwrap());
        }
        if name == "views" {
            return builder.on_type("Change", change).on_type("Upsert", upsert).build().unwrap();
        }
        let builder = builder.inbox("inbox").outbox(Outbox::new(self.database.clone(), "outbox", "/shop"));
        builder
            .on_type("Book", move |event: Message<Value>, reads: Reads| book(event, reads, is_restored))
            .build()
            .unwrap()
    }

    async fn deliver(&self, name: &str, id: &str) -> &'static str {
        let now = self.database.now();
        let batch = SqsBatch::standard(name).record(id, &body(id)).sent_at(now).to_json();
        self.consumer(name).process(&batch, Deadline::after(now, MINUTE)).await.unwrap()[0].verdict.name()
    }

    fn set(&self, id: &str, count: i64) {
        self.memory.put_item("bookings", item([("id", text(item_of(id))), ("count", number(count))]));
    }

    fn count(&self, id: &str) -> i64 {
        self.memory.item("bookings", [item_of(id)]).unwrap()["count"].as_n().unwrap().parse().unwrap()
    }

    async fn find(&self, ids: &[&str]) -> Restore {
        let mut restore = Restore::default();
        restore.find(self, ("shop", false), ids.iter().map(|id| json!(body(id)))).await.unwrap();
        restore
    }

    /// Applies all events, and then loses the writes of all but the first.
    async fn write_receipts(&self) {
        let all = [&FINISHED[..], &LEFT].concat();
        all.iter().chain(&["Change"]).for_each(|id| self.set(id, 10));
        for id in &all {
            assert_eq!(self.deliver("shop", id).await, "applied", "{id}");
            tokio::time::advance(MINUTE).await;
        }
        tokio::time::advance(60 * MINUTE).await;
        all[1..].iter().for_each(|id| self.set(id, 10));
    }

    async fn write_decisions(&self) {
        self.set("by-hand", 11);
        let decide = |event: &Lost| match event.answer.id.as_str() {
            "in-backup" | "by-hand" => Some(Decision { is_done: true, ..Decision::default() }),
            "accepted" => Some(Decision { accepts: true, ..Decision::default() }),
            _ => None,
        };
        let waiting = self.find(&FINISHED).await.run(self, decide).await.unwrap();
        assert!(waiting.is_empty(), "{waiting:?}");
    }

    /// If this version calculated other checksums, it would list the event "same", or let it wait.
    async fn continue_restore(&self) {
        let mut restore = self.find(&[&FINISHED[..], &LEFT].concat()).await;
        assert_eq!(Vec::from_iter(restore.forecast().iter().map(|event| event.answer.id.as_str())), LEFT);

        let waiting = restore.redo(self, |_| None).await.unwrap();
        let waiting = Vec::from_iter(waiting.iter().map(|event| (event.answer.id.as_str(), event.answer.wait)));
        assert_eq!(waiting, [("other-data", Some(Wait::Differs))]);

        let listed = restore.doubts().into_iter().map(|(event, doubt)| (event.answer.id.as_str(), doubt));
        let expected = [
            ("accepted", Doubt::OtherWrites),
            ("by-hand", Doubt::ByHand),
            ("other-writes", Doubt::OtherWrites),
            ("reordered", Doubt::OtherData),
        ];
        assert_eq!(Vec::from_iter(listed), expected);
        assert_eq!(FINISHED.map(|id| self.count(id)), [11, 11, 12, 12, 12]);
        assert_eq!(LEFT.map(|id| self.count(id)), [11, 12, 11, 10]);
        assert!(self.memory.items("outbox").is_empty());
    }

    /// Sends a request to a router that answers a new request with `response`.
    async fn send(&self, key: usize, (target, body): (&str, &str), response: &'static str) -> Value {
        let routes = json!({ "Booking": ["arn:aws:sns:eu-central-1:000000000000:bookings"] }).to_string();
        let settings = BTreeMap::from([
            ("INBOX_TABLE", "inbox".to_owned()),
            ("OUTBOX_TABLE", "outbox".to_owned()),
            ("EVENT_SOURCE", "/shop".to_owned()),
            ("ROUTES", routes),
            ("RESTORE_SPAN", format!("{BACKUP}/{RESTORED}")),
        ]);
        let settings = Reader::new(move |name| settings.get(name).cloned());
        let answer = async move |commit: Commit| commit.run(async move |_| Ok((Transaction::new(), response))).await;
        let parts = EnvParts::new(settings, self.database.clone(), aws_config(ScriptedTransport::default()));
        let wired = parts.wire(|env| env.router("api", axum::Router::new().fallback(answer))).await;
        let Wired::Producer(invoke) = wired.unwrap() else { panic!("a router is a producer") };

        let request = HttpRequest::new("POST", target).key(key.to_string()).body("application/json", body);
        invoke(&json!(request.rest_api()).to_string()).await.unwrap()
    }
}
