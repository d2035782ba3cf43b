//! A system that writes what format 7 adds, the marks of final discards, and later continues from it. It also leaves calls
//! pending whose paths were written by hand.

use std::future::ready;
use std::sync::Arc;
use std::time::Duration;

use oncebox::consumer::Consumer;
use oncebox::dynamodb::Database;
use oncebox::http::Provider;
use oncebox::operations::{Quarantine, final_discard};
use oncebox::prelude::*;
use oncebox::time::Deadline;
use oncebox_testing::{MemoryStore, ScriptedTransport, SqsBatch, database};
use serde_json::{Value, json};

use crate::scenarios::Tables;

const MINUTE: Duration = Duration::from_secs(60);
/// The id of an event, the path that its handler writes, and what the provider gets.
const PENDING: [(&str, &str, &str); 5] = [
    ("query", "/customers?email=ann+shop@example.com&name=AT&T", "/v1/customers?email=ann+shop@example.com&name=AT&T"),
    ("encoded", "/docs/a%2Fb%3F", "/v1/docs/a%2Fb%3F"),
    ("key", "/docs/ORDER#7 ü", "/v1/docs/ORDER%237%20%C3%BC"),
    ("dots", "/docs/..", "/v1/"),
    ("empty", "/docs/", "/v1/docs/"),
];
/// The id of an event, the status of its call without a key, and its verdict.
const DISCARDED: [(&str, u16, &str); 2] = [("refused", 400, "permanent"), ("sent", 503, "unknown")];

pub(crate) async fn write() -> Tables {
    let system = System::new("first");
    for (id, _, target) in PENDING {
        system.transport.on_send(Response::new(503, ""));
        assert_eq!(system.deliver(id).await, "transient", "{id}");
        system.assert_sent(target, &system.stored_key(id));
    }
    for (id, status, verdict) in DISCARDED {
        system.transport.on_send(Response::new(status, ""));
        assert_eq!(system.deliver(id).await, verdict);
        assert!(!system.discard(id).await.was_discarded);
    }
    ["inbox", "pending-calls", "quarantine"].map(|table| (table, system.memory.items(table))).into()
}

pub(crate) async fn open(tables: Tables) {
    let system = System::new("second");
    for (table, rows) in tables {
        rows.into_iter().for_each(|row| system.memory.put_item(table, row));
    }
    tokio::time::advance(10 * MINUTE).await;

    for (id, _, target) in PENDING {
        let key = system.stored_key(id);
        assert_eq!([system.deliver(id).await, system.deliver(id).await], ["applied", "duplicate"], "{id}");
        system.assert_sent(target, &key);
    }
    for (id, ..) in DISCARDED {
        // Without the mark, the inbox row would mean that the event was applied.
        let repeated = system.discard(id).await;
        assert_eq!((repeated.was_discarded, repeated.call.is_some()), (true, id == "sent"));
        assert_eq!(system.deliver(id).await, "duplicate");
    }
    assert_eq!(system.transport.requests().len(), PENDING.len());
}

struct System {
    memory: MemoryStore,
    database: Database,
    transport: ScriptedTransport,
    /// The body of the requests that the handler builds.
    body: &'static str,
}

impl System {
    fn new(body: &'static str) -> Self {
        let memory = MemoryStore::new();
        Self { database: database(memory.clone()), memory, transport: ScriptedTransport::default(), body }
    }

    fn consumer(&self) -> Consumer {
        let body = self.body;
        let call = move |event: Message<Value>| {
            ready(Ok::<_, HandlerError>(match PENDING.into_iter().find(|(id, ..)| *id == event.id()) {
                // The later version has replaced its `format!`, which encodes the path in another way.
                Some(("key", ..)) if body == "second" => {
                    HttpCall::idempotent(Request::post("/docs").segment("ORDER#7 ü").body(body), 60 * MINUTE)
                }
                Some((_, path, _)) => HttpCall::idempotent(Request::post(path).body(body), 60 * MINUTE),
                None => HttpCall::not_idempotent(Request::post("/refunds"), OnUnknown::Quarantine),
            }))
        };
        let provider = Provider::new("pending-calls", "https://crm.example/v1", Arc::new(self.transport.clone()));
        let builder = Consumer::new("shop", self.database.clone()).inbox("inbox").quarantine("quarantine");
        builder.http(provider.unwrap()).on_type("Call", call).build().unwrap()
    }

    fn deadline(&self) -> Deadline {
        Deadline::after(self.database.now(), MINUTE)
    }

    async fn deliver(&self, id: &str) -> &'static str {
        let event = json!({
            "specversion": "1.0", "id": id, "source": "/shop", "type": "Call", "time": "2027-01-15T07:59:00Z", "data": {},
        });
        let batch = SqsBatch::standard("shop").record(id, &event.to_string()).sent_at(self.database.now()).to_json();
        self.consumer().process(&batch, self.deadline()).await.unwrap()[0].verdict.name()
    }

    /// Discards an event finally, but leaves its message in quarantine, as an interrupted command does.
    async fn discard(&self, id: &str) -> final_discard::Event {
        let quarantine = Quarantine::new(self.database.clone(), "quarantine");
        let entries = quarantine.find("shop", &format!("/shop#{id}")).await.unwrap();
        let entry = quarantine.load(&entries[0].key).await.unwrap().unwrap();
        let request = final_discard::Request::commit(&entry.message).unwrap();
        self.consumer().answer_final_discard(&request, self.deadline()).await.unwrap().events.remove(0)
    }

    fn stored_key(&self, id: &str) -> String {
        let call = self.memory.item("pending-calls", [&format!("shop#/shop#{id}")]).unwrap();
        call["idempotency_key"].as_s().unwrap().clone()
    }

    fn assert_sent(&self, target: &str, key: &str) {
        let request = self.transport.requests().pop().unwrap();
        assert_eq!(request.url().as_str(), format!("https://crm.example{target}"));
        assert_eq!(request.body().unwrap().as_bytes().unwrap(), b"first");
        assert_eq!(request.headers()["idempotency-key"], key);
    }
}
