//! A system that writes every kind of row and marker of format 2, and later continues from them.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use oncebox::consumer::{Builder, Consumer, HandlerError};
use oncebox::dynamodb::{Database, Item};
use oncebox::effect::{Change, Effects, Insert, Upsert};
use oncebox::event::{Emit, Event, Message};
use oncebox::http::{HttpCall, OnUnknown, Provider, Request, Response};
use oncebox::inbox::IdempotentRequest;
use oncebox::operations::{AppliedEvent, PendingCalls, Quarantine, Replay, Selection};
use oncebox::outbox::{CommitError, Outbox, Routes, Transaction};
use oncebox::relay::{PublishError, Sweeper};
use oncebox::time::Deadline;
use oncebox_testing::{
    MemoryPublisher, MemoryStore, ProviderResult, ScriptedTransport, SqsBatch, database, item, number, text,
};
use serde_json::json;

use crate::scenarios::Tables;

const TOPIC: &str = "arn:aws:sns:eu-central-1:000000000000:payments";
const QUEUE: &str = "https://sqs.eu-central-1.amazonaws.com/000000000000/audit";
const EVENT_KEY: &str = "/bank#payment-1";
const HOUR: Duration = Duration::from_secs(3600);

#[derive(serde::Serialize, serde::Deserialize)]
struct Paid {
    cents: u32,
}

impl Event for Paid {
    const TYPE: &'static str = "Paid";
    const AGGREGATE_TYPE: &'static str = "Account";

    fn aggregate_id(&self) -> Cow<'_, str> {
        "a".into()
    }
}

pub(crate) async fn write() -> Tables {
    let system = System::new();
    system.write_outbox().await;
    for consumer in system.writers() {
        assert_eq!(system.deliver(&consumer, &event(250)).await, "applied", "{consumer:?}");
    }
    let rejects =
        system.consumer("rejects").on(async |_: Message<Paid>| Err::<Effects, _>(HandlerError::permanent("no")));
    let rejects = rejects.build().unwrap();
    assert_eq!(system.deliver(&rejects, &event(250)).await, "permanent");
    assert_eq!(system.deliver(&rejects, &large_garbage()).await, "malformed");

    let receipt = Response::new(201, "receipt").with_header("location", "/1");
    system.transport.on_send(ProviderResult::ResponseLost).on_send(ProviderResult::ResponseLost).on_send(receipt);
    let [keyed, unknown, answered] = system.callers(false);
    assert_eq!(system.deliver(&keyed, &event(250)).await, "transient");
    assert_eq!(system.deliver(&unknown, &event(250)).await, "unknown");
    assert_eq!(system.deliver(&answered, &event(250)).await, "transient");
    ["outbox", "inbox", "quarantine", "pending-calls", "items"].map(|table| (table, system.memory.items(table))).into()
}

pub(crate) async fn open(tables: Tables) {
    let system = System::with(&tables).await;
    system.open_quarantine().await;
    system.open_outbox().await;
    system.open_calls().await;
    let applied = AppliedEvent::find(&system.database, "inbox", "effects", EVENT_KEY).await.unwrap();
    assert_eq!(applied.unwrap().event_type, "Paid");
    for consumer in system.writers() {
        assert_eq!(system.deliver(&consumer, &event(250)).await, "duplicate", "{consumer:?}");
        assert_ne!(system.deliver(&consumer, &event(999)).await, "applied", "{consumer:?}");
    }
    assert_eq!(system.memory.items("items"), tables["items"]);
}

/// Leaves a call whose result is unknown, and whose message an operator has discarded.
pub(crate) async fn write_discarded_call() -> Tables {
    let system = System::new();
    system.transport.on_send(ProviderResult::ResponseLost);
    let [_, unknown, _] = system.callers(true);
    assert_eq!(system.deliver(&unknown, &event(250)).await, "unknown");
    let quarantine = Quarantine::new(system.database.clone(), "quarantine");
    let summaries = quarantine.summaries(None, None).await.unwrap().entries;
    let entry = quarantine.load(&summaries[0].key).await.unwrap().unwrap();
    tokio::time::advance(HOUR).await;
    let calls = PendingCalls::new(system.database.clone(), "pending-calls");
    let call = calls.find(&entry.message).await.unwrap();
    calls.discard(&call, &quarantine, &entry, system.deadline()).await.unwrap();
    ["quarantine", "pending-calls"].map(|table| (table, system.memory.items(table))).into()
}

/// A copy of the discarded message makes no call, and waits in quarantine.
pub(crate) async fn open_discarded_call(tables: Tables) {
    let system = System::with(&tables).await;
    system.transport.on_send(Response::new(200, ""));
    let [_, unknown, _] = system.callers(true);
    let verdict = system.deliver(&unknown, &event(250)).await;
    assert!(system.transport.requests().is_empty(), "{verdict}");
    let quarantine = Quarantine::new(system.database.clone(), "quarantine");
    assert_eq!(quarantine.summaries(None, None).await.unwrap().entries.len(), 1, "{verdict}");
}

fn event(cents: u32) -> String {
    let event = json!({
        "specversion": "1.0", "id": "payment-1", "source": "/bank", "type": "Paid", "time": "2027-01-15T08:00:00Z",
        "aggregatetype": "Account", "subject": "a", "sequence": "1", "data": { "cents": cents },
        "traceparent": "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01",
    });
    event.to_string()
}

/// A body that takes several rows.
fn large_garbage() -> String {
    "garbage ".repeat(100_000)
}

fn routes() -> Routes {
    json!({ "Account": [TOPIC, QUEUE] }).to_string().parse().unwrap()
}

fn request() -> Transaction {
    let request = IdempotentRequest::new("api", "client", &"key-1".parse().unwrap(), "body").response("created");
    (1..=3).fold(Transaction::new().idempotent(request), |all, cents| {
        all.emit(Emit::new(&Paid { cents }).sequence(u64::from(cents)))
    })
}

struct System {
    memory: MemoryStore,
    database: Database,
    publisher: Arc<MemoryPublisher>,
    transport: Arc<ScriptedTransport>,
}

impl System {
    fn new() -> Self {
        let memory = MemoryStore::new().table("items", ["pk"]);
        for account in ["change", "in-item"] {
            memory.put_item("items", item([("pk", text(account))]));
        }
        Self { database: database(memory.clone()), memory, publisher: Arc::default(), transport: Arc::default() }
    }

    /// Returns a system that finds these rows, hours after they were written.
    async fn with(tables: &Tables) -> Self {
        let system = Self::new();
        for (table, rows) in tables {
            rows.iter().for_each(|row| system.memory.put_item(table, row.clone()));
        }
        tokio::time::advance(3 * HOUR).await;
        system
    }

    fn deadline(&self) -> Deadline {
        Deadline::after(self.database.now(), Duration::from_secs(60))
    }

    fn outbox(&self) -> Outbox {
        Outbox::new(self.database.clone(), "outbox", "/bank").inbox("inbox").region("eu-central-1")
    }

    async fn sweep(&self) {
        let sweeper = Sweeper::new(self.database.clone(), self.publisher.clone(), "outbox", routes());
        sweeper.name("sweeper").quarantine("quarantine").keep_published(7).sweep(self.deadline()).await.unwrap();
    }

    /// Leaves one row that is kept, one that is rejected, and one that only the topic has accepted.
    async fn write_outbox(&self) {
        let outage = MemoryPublisher::default();
        [TOPIC, QUEUE].into_iter().for_each(|address| outage.hang(address));
        let outbox = self.outbox().publish_directly(Arc::new(outage), routes()).keep_published(7);
        let ids = outbox.commit(request()).await.unwrap().event_ids;
        self.publisher.fail_at(QUEUE, &ids[1], PublishError::Rejected("invalid".to_owned()), usize::MAX);
        self.publisher.fail_at(QUEUE, &ids[2], PublishError::Retryable("throttled".to_owned()), usize::MAX);
        tokio::time::advance(HOUR).await;
        self.sweep().await;
    }

    async fn open_outbox(&self) {
        let repeated = self.outbox().commit(request()).await;
        assert!(matches!(repeated, Err(CommitError::AlreadyCommitted { response }) if response == "created"));
        self.sweep().await;
        let sent = self.publisher.accepted();
        assert!(
            matches!(&sent[..], [(to, sent)] if to.address() == QUEUE && sent.body.contains(r#""cents":3"#)),
            "{sent:?}"
        );
        let replay = Replay::new(self.database.clone(), self.publisher.clone(), "outbox", routes());
        let replayed = replay.rows(&Selection::default(), None, HOUR).await.unwrap();
        assert_eq!(replayed.published, self.memory.items("outbox").len());
    }

    async fn open_quarantine(&self) {
        let quarantine = Quarantine::new(self.database.clone(), "quarantine");
        let mut found = BTreeMap::new();
        for summary in quarantine.summaries(None, None).await.unwrap().entries {
            let message = quarantine.load(&summary.key).await.unwrap().unwrap().message;
            found.insert(format!("{} {}", message.owner, message.reason), message);
        }
        assert_eq!(
            Vec::from_iter(found.keys()),
            ["rejects malformed", "rejects permanent", "sweeper permanent", "unknown unknown"]
        );
        assert!(found["rejects malformed"].body == large_garbage());
        assert_eq!(found["sweeper permanent"].destinations, [QUEUE]);
        let rejected = &found["rejects permanent"];
        assert_eq!((&rejected.body, rejected.event_key.as_deref()), (&event(250), Some(EVENT_KEY)));
        assert_eq!(rejected.message_group.as_deref(), Some("group"));
    }

    /// Only the call with a key is sent again, with that key.
    async fn open_calls(&self) {
        let calls = PendingCalls::new(self.database.clone(), "pending-calls");
        let key = calls.find_by_key("keyed", EVENT_KEY).await.unwrap().idempotency_key;
        self.transport.on_send(Response::new(200, ""));
        for (consumer, verdict) in self.callers(true).iter().zip(["applied", "unknown", "applied"]) {
            assert_eq!(self.deliver(consumer, &event(250)).await, verdict, "{consumer:?}");
        }
        assert!(
            matches!(&self.transport.requests()[..], [sent] if sent.headers()["idempotency-key"].to_str().unwrap().contains(&key))
        );
    }

    fn consumer(&self, name: &str) -> Builder {
        Consumer::new(name, self.database.clone()).inbox("inbox").quarantine("quarantine")
    }

    /// Returns a consumer for each kind of effect on a table.
    fn writers(&self) -> [Consumer; 6] {
        fn key(name: &str) -> Item {
            item([("pk", text(name))])
        }
        let change = |name| {
            move |paid: Message<Paid>| async move { Ok(Change::once("items", key(name)).add("cents", number(paid.cents))) }
        };
        let next =
            async |paid: Message<Paid>| Ok(Upsert::next("items", key("next"), 1).add("cents", number(paid.cents)));
        let newer =
            async |paid: Message<Paid>| Ok(Upsert::if_newer("items", key("newer"), 1).set("cents", number(paid.cents)));
        let builders = [
            self.consumer("effects").on(async |_: Message<Paid>| Ok(Effects::new())),
            self.consumer("change").on(change("change")),
            Consumer::new("in-item", self.database.clone()).on(change("in-item")),
            self.consumer("insert").on(async |_: Message<Paid>| Ok(Insert::once("items", ["pk"], key("insert")))),
            self.consumer("newer").on(newer),
            self.consumer("next").on(next).on_unhandled(|_| None),
        ];
        builders.map(|builder| builder.build().unwrap())
    }

    fn callers(&self, can_finish: bool) -> [Consumer; 3] {
        let finish = move |response: Response, _| async move {
            assert_eq!(
                (response.status(), response.body(), response.header("location")),
                (201, &b"receipt"[..], Some("/1"))
            );
            can_finish.then(Effects::new).ok_or(HandlerError::transient("not now"))
        };
        ["keyed", "unknown", "answered"].map(|name| {
            let call = move |paid: Message<Paid>| async move {
                let request = Request::post("/payments").json(&*paid)?;
                Ok(match name {
                    "keyed" => HttpCall::idempotent(request, 24 * HOUR),
                    _ => {
                        HttpCall::not_idempotent(request, OnUnknown::Quarantine).keep_headers(["location"]).then(finish)
                    }
                })
            };
            let provider = Provider::new("pending-calls", "https://bank.example", self.transport.clone()).unwrap();
            self.consumer(name).http(provider).on(call).build().unwrap()
        })
    }

    async fn deliver(&self, consumer: &Consumer, body: &str) -> &'static str {
        let batch = SqsBatch::fifo("payments").record("message-1", body).group("group").to_json();
        consumer.process(&batch, self.deadline()).await.unwrap()[0].verdict.name()
    }
}
