//! A system that writes what format 3 adds, and later continues from it: the identities of decoded events, an inbox in a table of the
//! user, calls through a client, message attributes in quarantine, and markers with their own names.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use oncebox::call::{CallError, ClientCall, OnUnknown};
use oncebox::consumer::{Builder, Consumer, HandlerError};
use oncebox::decode::{self, Decoder, attribute};
use oncebox::dynamodb::Database;
use oncebox::effect::{Effects, Upsert};
use oncebox::event::{Envelope, Message};
use oncebox::inbox::InboxTable;
use oncebox::operations::{PendingCalls, Quarantine};
use oncebox::time::Deadline;
use oncebox_testing::{MemoryStore, SqsBatch, database, item, number, text};
use serde_json::{Value, json};

use crate::scenarios::Tables;

const TIME: &str = "2027-01-15T07:59:00Z";
const SEVERAL: &str = "first,second";
const HOUR: Duration = Duration::from_secs(3600);

pub(crate) async fn write() -> Tables {
    let system = System::new();
    for (consumer, body) in system.writers() {
        assert_eq!(system.deliver(&consumer, &body).await, "applied", "{consumer:?}");
    }
    let rejects = async |_: Message<Value>| Err::<Effects, _>(HandlerError::permanent("no"));
    let rejects = system.consumer("rejects").decode(webhooks()).on_type("Paid", rejects).build().unwrap();
    assert_eq!(system.deliver(&rejects, &webhook(250)).await, "permanent");
    assert_eq!(system.deliver(&system.reads_several(false), SEVERAL).await, "permanent");
    let [keyed, unknown] = system.callers(false);
    assert_eq!(system.deliver(&keyed, &webhook(250)).await, "transient");
    assert_eq!(system.deliver(&unknown, &webhook(250)).await, "unknown");
    ["inbox", "app", "quarantine", "pending-calls", "items"].map(|table| (table, system.memory.items(table))).into()
}

pub(crate) async fn open(tables: Tables) {
    let system = System::new();
    for (table, rows) in &tables {
        rows.iter().for_each(|row| system.memory.put_item(table, row.clone()));
    }
    tokio::time::advance(3 * HOUR).await;
    system.open_quarantine().await;
    system.open_calls().await;
    assert_eq!(system.deliver(&system.reads_several(true), SEVERAL).await, "applied");
    assert_eq!(
        system.memory.items("inbox").iter().filter(|row| row["pk"].as_s().unwrap().starts_with("several#")).count(),
        2
    );
    for (consumer, body) in system.writers() {
        assert_eq!(system.deliver(&consumer, &body).await, "duplicate", "{consumer:?}");
        assert_ne!(system.deliver(&consumer, &body.replace("250", "999")).await, "applied", "{consumer:?}");
    }
    assert_eq!(system.memory.items("items"), tables["items"]);
}

fn webhooks() -> Decoder {
    let webhooks = decode::json("/bank").id("/id").event_type("/type").subject("/account").time("/time");
    webhooks.data("/data").extension("tenant", attribute("tenant")).into()
}

fn webhook(cents: u32) -> String {
    json!({ "id": "payment-1", "type": "Paid", "account": "a", "time": TIME, "data": { "cents": cents } }).to_string()
}

fn on_a_bus(source: &str, event_type: &str, detail: Value) -> String {
    let event = json!({
        "version": "0", "id": "bus-1", "detail-type": event_type, "source": source, "account": "000000000000",
        "time": TIME, "region": "eu-central-1", "resources": [], "detail": detail,
    });
    event.to_string()
}

fn upload() -> Value {
    json!({ "bucket": { "name": "uploads" }, "object": { "key": "in/a.csv", "size": 250, "sequencer": "0062E99A88DC407460" } })
}

struct System {
    memory: MemoryStore,
    database: Database,
    /// The idempotency key of each call that the provider has received, or an empty text.
    received: Arc<Mutex<Vec<String>>>,
}

impl System {
    fn new() -> Self {
        let memory = MemoryStore::new().table("items", ["pk"]).table("app", ["PK", "SK"]);
        Self { database: database(memory.clone()), memory, received: Arc::default() }
    }

    fn consumer(&self, name: &str) -> Builder {
        Consumer::new(name, self.database.clone()).inbox("inbox").quarantine("quarantine")
    }

    /// Returns a consumer and a message for each way to identify an event, and for each place that remembers it.
    fn writers(&self) -> Vec<(Consumer, String)> {
        let decodes = |name, decoder: Decoder, event_type| {
            let nothing = async |_: Message<Value>| Ok::<_, HandlerError>(Effects::new());
            self.consumer(name).decode(decoder).on_type(event_type, nothing)
        };
        let lines = decode::with(|message| {
            let (id, cents) = message.body().split_once(';').ok_or("the line has no semicolon")?;
            Ok([Envelope::new("/tills", id, "Paid", &json!({ "cents": cents }))?])
        });
        let record =
            json!({ "eventSource": "aws:s3", "eventName": "ObjectCreated:Put", "eventTime": TIME, "s3": upload() });
        let bus = decode::event_bridge;
        let paid = on_a_bus("bank", "Paid", json!({ "id": "payment-1", "cents": 250 }));
        let in_app = InboxTable::new("app").keys("PK", "SK").ttl("ttl");
        let upsert = async |paid: Message<Value>| {
            let newer = Upsert::if_newer("items", item([("pk", text("a"))]), 1).version_attribute("shipping");
            Ok::<_, HandlerError>(newer.set("cents", number(paid["cents"].as_u64().unwrap())))
        };
        let writers = [
            (decodes("webhook", webhooks(), "Paid"), webhook(250)),
            (decodes("lines", lines, "Paid"), "payment-1;250".to_owned()),
            (decodes("s3", decode::s3(), "ObjectCreated"), json!({ "Records": [record] }).to_string()),
            (decodes("bus-id", bus().into(), "Paid"), on_a_bus("aws.billing", "Paid", json!({ "cents": 250 }))),
            (decodes("named-id", bus().id("/detail/id").into(), "Paid"), paid),
            (decodes("bus-upload", bus().into(), "Object Created"), on_a_bus("aws.s3", "Object Created", upload())),
            (decodes("in-app", webhooks(), "Paid").inbox_in(in_app), webhook(250)),
            (self.consumer("named-version").decode(webhooks()).on_type("Paid", upsert), webhook(250)),
        ];
        writers.into_iter().map(|(builder, body)| (builder.build().unwrap(), body)).collect()
    }

    /// Returns a consumer of messages with several events, which rejects the second one until it is repaired.
    fn reads_several(&self, is_repaired: bool) -> Consumer {
        let ids = decode::with(|message| {
            let events = message.body().split(',').map(|id| Envelope::new("/tills", id, "Paid", &json!({})));
            Ok(events.collect::<Result<Vec<_>, _>>()?)
        });
        let handler = move |paid: Message<Value>| async move {
            (is_repaired || paid.id() == "first").then(Effects::new).ok_or(HandlerError::permanent("no"))
        };
        self.consumer("several").decode(ids).on_type("Paid", handler).build().unwrap()
    }

    fn callers(&self, is_answered: bool) -> [Consumer; 2] {
        ["keyed", "unknown"].map(|name| {
            let received = self.received.clone();
            let send = move |key: String| {
                received.lock().unwrap().push(key);
                async move { is_answered.then_some(()).ok_or(CallError::unknown("the response was lost")) }
            };
            let call = move |paid: Message<Value>| {
                let send = send.clone();
                let call = match name {
                    "keyed" => ClientCall::idempotent("cards", 24 * HOUR, (*paid).clone(), move |_, key| send(key)),
                    _ => ClientCall::not_idempotent("mail", OnUnknown::Quarantine, move || send(String::new())),
                };
                async move { Ok::<_, HandlerError>(call) }
            };
            self.consumer(name).pending_calls("pending-calls").decode(webhooks()).on_type("Paid", call).build().unwrap()
        })
    }

    /// Only the call with a key is sent again, with that key.
    async fn open_calls(&self) {
        let calls = PendingCalls::new(self.database.clone(), "pending-calls");
        let key = calls.find_by_key("keyed", "/bank#payment-1").await.unwrap().idempotency_key;
        for (consumer, verdict) in self.callers(true).iter().zip(["applied", "unknown"]) {
            assert_eq!(self.deliver(consumer, &webhook(250)).await, verdict, "{consumer:?}");
        }
        assert_eq!(*self.received.lock().unwrap(), [key]);
    }

    async fn open_quarantine(&self) {
        let quarantine = Quarantine::new(self.database.clone(), "quarantine");
        let mut owners = Vec::new();
        for summary in quarantine.summaries(None, None).await.unwrap().entries {
            let message = quarantine.load(&summary.key).await.unwrap().unwrap().message;
            let (body, key) = match &*message.owner {
                "several" => (SEVERAL.to_owned(), "/tills#second"),
                _ => (webhook(250), "/bank#payment-1"),
            };
            assert_eq!((message.body, message.event_key.as_deref()), (body, Some(key)));
            assert!(message.decoded_hash.is_some());
            assert!(message.attributes.contains_key("tenant"));
            owners.push(message.owner);
        }
        owners.sort();
        assert_eq!(owners, ["rejects", "several", "unknown"]);
    }

    async fn deliver(&self, consumer: &Consumer, body: &str) -> &'static str {
        let batch =
            SqsBatch::standard("payments").record("message-1", body).message_attribute("tenant", "north").to_json();
        let deadline = Deadline::after(self.database.now(), Duration::from_secs(60));
        consumer.process(&batch, deadline).await.unwrap()[0].verdict.name()
    }
}
