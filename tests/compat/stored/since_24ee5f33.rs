//! A system that writes what format 5 adds, and later continues from it: receipts and redone rows in the middle of a restore, the
//! responses of a router, and page tokens that clients still have.

use std::sync::Arc;
use std::time::Duration;

use axum::http::StatusCode;
use axum::response::AppendHeaders;
use oncebox::config::Reader;
use oncebox::consumer::Consumer;
use oncebox::dynamodb::{Database, List};
use oncebox::http::Provider;
use oncebox::operations::{EnvParts, Wired};
use oncebox::outbox::Format;
use oncebox::prelude::*;
use oncebox::time::Deadline;
use oncebox_testing::{
    HttpRequest, MemoryStore, ScriptedTransport, SqsBatch, aws_config, database, item, number, text,
};
use serde_json::{Value, json};

use crate::scenarios::Tables;

const HOUR: Duration = Duration::from_secs(3600);
/// The clock of both versions starts at 08:00.
const BACKUP: &str = "2027-01-15T09:00:00Z";
const RESTORED: &str = "2027-01-15T11:00:00Z";
const RESTORED_AGAIN: &str = "2027-01-15T14:00:00Z";

#[derive(serde::Serialize, serde::Deserialize)]
struct Booked {
    id: String,
}
oncebox::event!(Booked = "Booked", aggregate "Booking", id id);

pub(crate) async fn write() -> Tables {
    let system = System::new();
    system.write_receipts().await;
    for (request, _) in requests() {
        assert_eq!(system.send(request, "first").await["statusCode"], 202);
    }
    system.write_tokens().await;
    ["inbox", "bookings", "lines", "clients"].map(|table| (table, system.memory.items(table))).into()
}

pub(crate) async fn open(tables: Tables) {
    let system = System::new();
    for (table, rows) in &tables {
        rows.iter().for_each(|row| system.memory.put_item(table, row.clone()));
    }
    tokio::time::advance(5 * HOUR).await;
    system.open_receipts().await;
    system.open_responses().await;
    system.open_tokens().await;
}

/// Returns requests, each with the body of its response as API Gateway gets it.
fn requests() -> [(HttpRequest, &'static str); 3] {
    [
        (HttpRequest::post("/orders?a=1&b=2", json!({ "quantity": 2 })).key("json").user("ann"), r#"{"quantity":2}"#),
        (HttpRequest::post("/orders?a=1&a=2", 7).key("rest").rest_api(), "7"),
        (HttpRequest::new("PUT", "/logo").key("bytes").body("image/png", [0xff, 0, 1]).user("ann"), "/wAB"),
    ]
}

/// Returns lists whose second page begins with the third of five lines.
fn lists() -> [List; 4] {
    let lines = Table::new("lines", ["order", "position"]);
    [
        lines.list("o-1"),
        lines.list("o-1").range(2..).descending(),
        lines.list("pen").index("by_sku", ["sku", "name"]).begins_with("line"),
        lines.scan(),
    ]
}

struct System {
    memory: MemoryStore,
    database: Database,
    transport: Arc<ScriptedTransport>,
}

impl System {
    fn new() -> Self {
        let memory = MemoryStore::new().table("bookings", ["id"]).table("timers", ["pk", "sk"]);
        let memory = memory.table("lines", ["order", "position"]).index("lines", "by_sku", ["sku", "name"]);
        // What providers and the clients of an API remember.
        let memory = memory.table("clients", ["id"]);
        Self { database: database(memory.clone()), memory, transport: Arc::default() }
    }

    /// Returns a consumer that runs after a restore which has ended at `restored`. The event "changed" then emits nothing.
    fn consumer(&self, restored: Option<&str>) -> Consumer {
        let count =
            |id: &str| Effects::new().apply(Table::new("bookings", ["id"]).item(id).add("count", 1).or_create());
        let is_restored = restored.is_some();
        let book = move |event: Message<Value>| async move {
            let (id, booked) = (event.id(), || Booked { id: event.id().to_owned() });
            Ok::<_, HandlerError>(match id {
                "empty" => Effects::new(),
                "changed" if is_restored => count(id),
                _ => count(id).emit(booked()).schedule("reminder", 24 * HOUR, booked()),
            })
        };
        let charge = move |_: Message<Value>| async move {
            let call = HttpCall::idempotent(Request::post("/charges"), 24 * HOUR).operation("charge");
            Ok::<_, HandlerError>(call.then(move |_, _| async move { Ok(count("charge")) }))
        };
        let outbox = Outbox::new(self.database.clone(), "outbox", "/shop").timers("timers").format(Format::V10);
        let provider = Provider::new("pending-calls", "https://bank.example", self.transport.clone()).unwrap();
        let mut builder = Consumer::new("shop", self.database.clone()).inbox("inbox").outbox(outbox).http(provider);
        if let Some(restored) = restored {
            builder = builder.restore_span(BACKUP.parse().unwrap(), restored.parse().unwrap());
        }
        builder.on_type("Book", book).on_type("Charge", charge).build().unwrap()
    }

    async fn deliver(&self, restored: Option<&str>, id: &str) -> &'static str {
        let event_type = if id == "charge" { "Charge" } else { "Book" };
        let event = json!({ "specversion": "1.0", "id": id, "source": "/shop", "type": event_type, "data": {} });
        let batch = SqsBatch::standard("shop").record(id, &event.to_string()).sent_at(self.database.now()).to_json();
        let deadline = Deadline::after(self.database.now(), Duration::from_secs(60));
        self.consumer(restored).process(&batch, deadline).await.unwrap()[0].verdict.name()
    }

    fn restore(&self, lost: &[&str]) {
        lost.iter().for_each(|id| self.memory.put_item("bookings", item([("id", text(*id)), ("count", number(0))])));
    }

    fn count(&self, id: &str) -> String {
        self.memory.item("bookings", [id]).unwrap()["count"].as_n().unwrap().clone()
    }

    fn last_key(&self) -> String {
        self.transport.requests().last().unwrap().headers()["idempotency-key"].to_str().unwrap().to_owned()
    }

    /// Leaves a restore that has redone only one of its events.
    async fn write_receipts(&self) {
        assert_eq!(self.deliver(None, "kept").await, "applied");
        tokio::time::advance(2 * HOUR).await;
        for id in ["redone", "lost", "changed", "charge", "empty"] {
            assert_eq!(self.deliver(None, id).await, "applied");
        }
        self.memory.put_item("clients", item([("id", text("bank")), ("idempotency_key", text(self.last_key()))]));
        tokio::time::advance(2 * HOUR).await;
        self.restore(&["redone", "lost", "changed", "charge"]);
        assert_eq!(self.deliver(Some(RESTORED), "redone").await, "applied");
    }

    async fn open_receipts(&self) {
        for (id, verdict) in [
            ("kept", "duplicate"),
            ("redone", "duplicate"),
            ("empty", "duplicate"),
            ("lost", "applied"),
            ("lost", "duplicate"),
            ("changed", "transient"),
            ("charge", "applied"),
        ] {
            assert_eq!(self.deliver(Some(RESTORED), id).await, verdict, "{id}");
        }
        assert_eq!(["kept", "redone", "lost", "changed", "charge"].map(|id| self.count(id)), ["1", "1", "1", "0", "1"]);
        assert_eq!(self.memory.item("clients", ["bank"]).unwrap()["idempotency_key"], text(self.last_key()));

        // A second restore from the same backup loses the redo of the other version.
        tokio::time::advance(2 * HOUR).await;
        self.restore(&["redone"]);
        for verdict in ["applied", "duplicate"] {
            assert_eq!(self.deliver(Some(RESTORED_AGAIN), "redone").await, verdict);
        }
        assert_eq!(self.count("redone"), "1");
        assert!(self.memory.items("outbox").is_empty() && self.memory.items("timers").is_empty());
    }

    /// Sends a request to a router whose new responses have this `location`.
    async fn send(&self, request: HttpRequest, location: &'static str) -> Value {
        let echo = move |commit: Commit, body: axum::body::Bytes| async move {
            let headers = AppendHeaders([("location", location), ("link", "<1>"), ("link", "<2>")]);
            commit.run(async move |_| Ok((Transaction::new(), (StatusCode::ACCEPTED, headers, body)))).await
        };
        let settings = Reader::new(|name| match name {
            "INBOX_TABLE" => Some("inbox".to_owned()),
            "OUTBOX_TABLE" => Some("outbox".to_owned()),
            "EVENT_SOURCE" => Some("/shop".to_owned()),
            "ROUTES" => Some(json!({ "Booking": ["arn:aws:sns:eu-central-1:000000000000:bookings"] }).to_string()),
            _ => None,
        });
        let parts = EnvParts::new(settings, self.database.clone(), aws_config(ScriptedTransport::default()));
        let wired = parts.wire(|env| env.router("api", axum::Router::new().fallback(echo))).await;
        let Wired::Producer(invoke) = wired.unwrap() else { panic!("a router is a producer") };
        invoke(&json!(request).to_string()).await.unwrap()
    }

    async fn open_responses(&self) {
        for (request, body) in requests() {
            let response = self.send(request.clone(), "second").await;
            assert_eq!((&response["statusCode"], &response["body"]), (&json!(202), &json!(body)), "{response}");
            let headers = json!([response["headers"], response["multiValueHeaders"]]).to_string();
            for part in ["first", "<1>", "<2>", "idempotent-replayed"] {
                assert!(headers.contains(part), "{part} is missing in {headers}");
            }
            assert_eq!(self.send(request.json("another body"), "second").await["statusCode"], 422);
        }
    }

    async fn write_tokens(&self) {
        for position in 1..=5 {
            let name = text(format!("line {position}"));
            let line = [("order", text("o-1")), ("position", number(position)), ("sku", text("pen")), ("name", name)];
            self.memory.put_item("lines", item(line));
        }
        for (id, list) in lists().into_iter().enumerate() {
            let page = Reads::new(self.database.clone()).page::<Value>(list.limit(2)).await.unwrap();
            self.memory.put_item("clients", item([("id", text(id.to_string())), ("token", text(page.next.unwrap()))]));
        }
    }

    async fn open_tokens(&self) {
        for (id, list) in lists().into_iter().enumerate() {
            let client = self.memory.item("clients", [&id.to_string()]).unwrap();
            let list = list.limit(2).after(client["token"].as_s().ok());
            let page = Reads::new(self.database.clone()).page::<Value>(list).await.unwrap();
            assert_eq!((page.items.len(), &page.items[0]["position"]), (2, &json!(3)), "list {id}");
        }
    }
}
