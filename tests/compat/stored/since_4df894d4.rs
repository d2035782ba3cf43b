//! A system that writes what format 4 adds, and later continues from it: timers, named and discarded calls, the progress of a message with
//! several events, and the counters of `Change`.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use oncebox::consumer::{Builder, Consumer, HandlerError};
use oncebox::decode;
use oncebox::dynamodb::Database;
use oncebox::effect::{Change, Effects};
use oncebox::event::{Envelope, Message};
use oncebox::http::{HttpCall, OnUnknown, Provider, Request, Response};
use oncebox::operations::{CallState, PendingCalls, Quarantine, Timers};
use oncebox::outbox::{Format, Outbox, Routes, Transaction};
use oncebox::relay::Sweeper;
use oncebox::time::Deadline;
use oncebox_testing::{
    MemoryPublisher, MemoryStore, ProviderResult, ScriptedTransport, SqsBatch, database, item, number, text,
};
use serde_json::{Value, json};

use crate::scenarios::Tables;

const HOUR: Duration = Duration::from_secs(3600);
const SEVERAL: &str = "first,second,third";
const IDS: &str = "applied_by_change_2027_01";
const COUNTER: &str = "applied_by_change_2027_01_rows";
/// The events after which the consumer measures an item.
const MEASURED_AFTER: usize = 500;

#[derive(serde::Serialize, serde::Deserialize)]
struct Overdue {
    account: String,
}
oncebox::event!(Overdue = "Overdue", aggregate "Account", id account);

pub(crate) async fn write() -> Tables {
    let system = System::new();
    system.write_timers().await;
    system.write_calls().await;
    assert_eq!(system.deliver(&system.reads_several("inbox", false), "several", SEVERAL, 1).await, "transient");
    system.write_counters().await;
    ["timers", "inbox", "quarantine", "pending-calls", "items"].map(|table| (table, system.memory.items(table))).into()
}

pub(crate) async fn open(tables: Tables) {
    let system = System::new();
    for (table, rows) in &tables {
        rows.iter().for_each(|row| system.memory.put_item(table, row.clone()));
    }
    tokio::time::advance(3 * HOUR).await;
    system.open_timers().await;
    system.open_calls().await;
    // With an empty inbox, only the progress row knows which events are done.
    assert_eq!(system.deliver(&system.reads_several("empty-inbox", true), "several", SEVERAL, 2).await, "applied");
    assert_eq!(*system.handled.lock().unwrap(), ["second"]);
    system.open_counters().await;
}

fn event(account: &str, number: usize) -> String {
    let event = json!({
        "specversion": "1.0", "id": format!("{account}-{number}"), "source": "/bank", "type": "Paid",
        "time": "2027-01-15T08:00:00Z", "aggregatetype": "Account", "subject": account, "data": { "account": account },
    });
    event.to_string()
}

struct System {
    memory: MemoryStore,
    database: Database,
    transport: Arc<ScriptedTransport>,
    /// The events of the message with several events that have reached their handler.
    handled: Arc<Mutex<Vec<String>>>,
}

impl System {
    fn new() -> Self {
        let memory =
            MemoryStore::new().table("items", ["pk"]).table("timers", ["pk", "sk"]).table("empty-inbox", ["pk"]);
        Self { database: database(memory.clone()), memory, transport: Arc::default(), handled: Arc::default() }
    }

    fn deadline(&self) -> Deadline {
        Deadline::after(self.database.now(), Duration::from_secs(60))
    }

    fn consumer(&self, name: &str) -> Builder {
        Consumer::new(name, self.database.clone()).inbox("inbox").quarantine("quarantine")
    }

    async fn deliver(&self, consumer: &Consumer, message_id: &str, body: &str, receives: u32) -> &'static str {
        let batch = SqsBatch::standard("payments").record(message_id, body).receive_count(receives);
        let batch = batch.sent_at(self.database.now()).to_json();
        consumer.process(&batch, self.deadline()).await.unwrap()[0].verdict.name()
    }

    fn outbox(&self) -> Outbox {
        Outbox::new(self.database.clone(), "outbox", "/bank")
            .timers("timers")
            .format(Format::V10)
            .region("eu-central-1")
    }

    async fn write_timers(&self) {
        let timers = [("due", HOUR), ("cancelled", HOUR), ("moved", HOUR), ("waiting", 200 * 24 * HOUR)];
        let schedule = |all: Transaction, (name, due)| all.schedule(name, due, Overdue { account: "a".to_owned() });
        self.outbox().commit(timers.into_iter().fold(Transaction::new(), schedule)).await.unwrap();
    }

    /// Cancels one timer and moves another, so that only the third one fires.
    async fn open_timers(&self) {
        let timers = Timers::new(self.database.clone(), "timers");
        let due = timers.get("Account#a", "Overdue", "due").await.unwrap().unwrap();
        let change = Transaction::new().cancel::<Overdue>("a", "cancelled");
        self.outbox().commit(change.schedule("moved", HOUR, Overdue { account: "a".to_owned() })).await.unwrap();

        let publisher = Arc::new(MemoryPublisher::default());
        let sweeper = Sweeper::new(self.database.clone(), publisher, "outbox", Routes::default());
        sweeper.region("eu-central-1").fire_timers("timers").format(Format::V10).sweep(self.deadline()).await.unwrap();
        let outbox = self.memory.items("outbox");
        assert_eq!(outbox.len(), 1);
        let fired = Envelope::parse(outbox[0]["body"].as_s().unwrap()).unwrap();
        assert_eq!(fired.occurred_at().unwrap().unwrap().as_millisecond(), due.due_at);
        assert_eq!((fired.id, fired.data.get()), (due.event_id, r#"{"account":"a"}"#));
        let left = timers.of("Account#a").await.unwrap();
        let mut left: Vec<_> = left.iter().map(|timer| (&*timer.name, timer.problem.is_some())).collect();
        left.sort_unstable();
        assert_eq!(left, [("moved", false), ("waiting", false)]);
    }

    /// Returns a consumer that makes a named call. Only the one whose call is discarded sends no key.
    fn caller(&self, name: &'static str, operation: &'static str, path: &'static str) -> Consumer {
        let call = move |paid: Message<Value>| async move {
            let request = Request::post(path).json(&*paid)?;
            let call = match name {
                "discarded" => HttpCall::not_idempotent(request, OnUnknown::Quarantine),
                _ => HttpCall::idempotent(request, 24 * HOUR),
            };
            Ok::<_, HandlerError>(call.operation(operation))
        };
        let provider = Provider::new("pending-calls", "https://bank.example", self.transport.clone()).unwrap();
        self.consumer(name).http(provider).on_type("Paid", call).build().unwrap()
    }

    async fn write_calls(&self) {
        for (name, verdict) in [("named", "transient"), ("renamed", "transient"), ("discarded", "unknown")] {
            self.transport.on_send(ProviderResult::ResponseLost);
            assert_eq!(self.deliver(&self.caller(name, "capture", "/v1"), name, &event("a", 1), 1).await, verdict);
        }
        tokio::time::advance(HOUR).await;
        let quarantine = Quarantine::new(self.database.clone(), "quarantine");
        let summaries = quarantine.summaries(None, None).await.unwrap().entries;
        let entry = quarantine.load(&summaries[0].key).await.unwrap().unwrap();
        let calls = PendingCalls::new(self.database.clone(), "pending-calls");
        calls.discard(&calls.find(&entry.message).await.unwrap(), &quarantine, &entry, self.deadline()).await.unwrap();
    }

    /// Only the call that has kept its name is sent again, with its key and its first path.
    async fn open_calls(&self) {
        let calls = PendingCalls::new(self.database.clone(), "pending-calls");
        let key = calls.find_by_key("named", "/bank#a-1").await.unwrap().idempotency_key;
        let discarded = calls.find_by_key("discarded", "/bank#a-1").await.unwrap();
        assert_eq!(discarded.state(self.database.now()), CallState::Discarded);
        self.transport.always(|_| Response::new(200, ""));

        let quarantine = Quarantine::new(self.database.clone(), "quarantine");
        let quarantined = async || quarantine.summaries(Some("discarded"), None).await.unwrap().entries.len();
        let caller = self.caller("discarded", "capture", "/v1");
        self.deliver(&caller, "discarded", &event("a", 1), 2).await;
        assert_eq!(quarantined().await, 0, "the discarded message is closed");
        self.deliver(&caller, "copy", &event("a", 1), 1).await;
        assert_eq!(quarantined().await, 1, "a copy waits for an operator");

        assert_ne!(self.deliver(&self.caller("renamed", "void", "/v1"), "renamed", &event("a", 1), 2).await, "applied");
        assert_eq!(self.deliver(&self.caller("named", "capture", "/v2"), "named", &event("a", 1), 2).await, "applied");
        let requests = self.transport.requests();
        assert_eq!(Vec::from_iter(requests.iter().map(|request| request.url().path())), ["/v1"]);
        assert!(requests[0].headers()["idempotency-key"].to_str().unwrap().contains(&key));
    }

    /// Returns a consumer of messages with several events. Until it is repaired, the second one fails so slowly that the
    /// progress is stored.
    fn reads_several(&self, inbox: &str, is_repaired: bool) -> Consumer {
        let ids = decode::with(|message| {
            let events = message.body().split(',').map(|id| Envelope::new("/tills", id, "Paid", &json!({})));
            Ok(events.collect::<Result<Vec<_>, _>>()?)
        });
        let handled = self.handled.clone();
        let handler = move |paid: Message<Value>| {
            handled.lock().unwrap().push(paid.id().to_owned());
            async move {
                if is_repaired || paid.id() != "second" {
                    return Ok(Effects::new());
                }
                tokio::time::sleep(Duration::from_secs(2)).await;
                Err(HandlerError::transient("not now"))
            }
        };
        self.consumer("several").inbox(inbox).decode(ids).on_type("Paid", handler).build().unwrap()
    }

    fn changes(&self) -> Consumer {
        let count = async |paid: Message<Value>| {
            let key = item([("pk", text(paid["account"].as_str().unwrap()))]);
            Ok::<_, HandlerError>(Change::once("items", key).add("payments", number(1)))
        };
        self.consumer("change").on_type("Paid", count).build().unwrap()
    }

    /// Leaves one item that counts its ids, and one that was so large that it has dropped them.
    async fn write_counters(&self) {
        self.memory.put_item("items", item([("pk", text("small"))]));
        self.memory.put_item("items", item([("pk", text("full")), ("notes", text("x".repeat(30_000)))]));
        let consumer = self.changes();
        for (account, number) in (0..=MEASURED_AFTER).map(|number| ("full", number)).chain([("small", 0)]) {
            assert_eq!(self.deliver(&consumer, "message", &event(account, number), 1).await, "applied");
        }
    }

    async fn open_counters(&self) {
        let consumer = self.changes();
        for (account, payments, ids, counter) in [("small", 2, Some(2), 2), ("full", MEASURED_AFTER + 2, None, -1)] {
            assert_eq!(self.deliver(&consumer, "message", &event(account, 0), 1).await, "duplicate");
            assert_eq!(self.deliver(&consumer, "message", &event(account, 999), 1).await, "applied");
            let found = self.memory.item("items", [account]).unwrap();
            assert_eq!((&found["payments"], &found[COUNTER]), (&number(payments), &number(counter)));
            assert_eq!(found.get(IDS).map(|ids| ids.as_bs().unwrap().len()), ids);
        }
    }
}
