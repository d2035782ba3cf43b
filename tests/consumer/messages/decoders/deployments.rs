//! A deployment changes the decoder while its inbox rows, markers and pending calls exist.

use std::sync::Arc;
use std::time::Duration;

use oncebox::consumer::{Builder, Consumer, Verdict};
use oncebox::decode::{self, Decoder, Json, attribute};
use oncebox::dynamodb::Database;
use oncebox::effect::{Change, Effects, Insert, Upsert};
use oncebox::event::{Envelope, Message};
use oncebox::http::{HttpCall, OnUnknown, Provider, Request, Response};
use oncebox::operations::{PendingCalls, Quarantine, Resolution};
use oncebox::time::Deadline;
use oncebox_testing::{MemoryStore, ProviderResult, ScriptedTransport, SqsBatch, database, item, number, text};
use serde_json::{Value, json};

use crate::fixture::pay;

#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) enum Kind {
    Effects,
    Change,
    Insert,
    Upsert,
    CallWithKey,
    CallWithoutKey,
}

/// What stays while consumers come and go.
pub(super) struct World {
    pub(super) memory: MemoryStore,
    pub(super) database: Database,
    pub(super) transport: ScriptedTransport,
    pub(super) has_inbox: bool,
    pub(super) kind: Kind,
}

impl World {
    pub(super) fn new(kind: Kind) -> Self {
        let memory = MemoryStore::new().table("accounts", ["id"]);
        memory.put_item("accounts", item([("id", text("a")), ("paid", number(0))]));
        let database = database(memory.clone());
        Self { memory, database, transport: ScriptedTransport::default(), has_inbox: true, kind }
    }

    pub(super) fn deploy(&self, decoder: impl Into<Decoder>, event_type: &'static str) -> Consumer {
        let builder = Consumer::new("payments", self.database.clone()).quarantine("quarantine").decode(decoder);
        let builder = if self.has_inbox { builder.inbox("inbox") } else { builder };
        self.with_handler(builder, event_type).build().unwrap()
    }

    fn with_handler(&self, builder: Builder, name: &'static str) -> Builder {
        type Event = Message<Value>;
        let key = || item([("id", text("a"))]);
        let kind = self.kind;
        match kind {
            Kind::Effects => builder.on_type(name, async |_: Event| anyhow::Ok(Effects::new().update(pay("a")?))),
            Kind::Change => builder.on_type(name, move |_: Event| async move {
                anyhow::Ok(Change::once("accounts", key()).add("paid", number(1)))
            }),
            Kind::Insert => builder.on_type(name, async |_: Event| {
                anyhow::Ok(Insert::once("accounts", ["id"], item([("id", text("entry"))])))
            }),
            Kind::Upsert => builder.on_type(name, move |_: Event| async move {
                anyhow::Ok(Upsert::if_newer("accounts", key(), 1).set("paid", number(1)))
            }),
            Kind::CallWithKey | Kind::CallWithoutKey => {
                let provider = Provider::new("pending-calls", "https://pay.test", Arc::new(self.transport.clone()));
                builder.http(provider.unwrap()).on_type(name, move |_: Event| async move {
                    let call = match kind {
                        Kind::CallWithKey => HttpCall::idempotent(Request::post("/pay"), Duration::from_secs(86_400)),
                        _ => HttpCall::not_idempotent(Request::post("/pay"), OnUnknown::Quarantine),
                    };
                    anyhow::Ok(call.then(async |_, _| Ok(Effects::new().update(pay("a")?))))
                })
            }
        }
    }

    pub(super) fn soon(&self) -> Deadline {
        Deadline::after(self.database.now(), Duration::from_secs(60))
    }

    /// Delivers a message whose attribute `account` is `account`, and waits until a lease would have expired.
    pub(super) async fn deliver(&self, consumer: &Consumer, body: &Value, account: &str) -> Verdict {
        let batch = SqsBatch::standard("q").record("m-1", &body.to_string()).message_attribute("account", account);
        let verdict = consumer.process(&batch.to_json(), self.soon()).await.unwrap().remove(0).verdict;
        tokio::time::sleep(Duration::from_secs(600)).await;
        verdict
    }

    /// Tells the consumer that the call of the only quarantined message was carried out.
    pub(super) async fn resolve(&self) {
        let quarantine = Quarantine::new(self.database.clone(), "quarantine");
        let [summary] = quarantine.summaries(None, None).await.unwrap().entries.try_into().unwrap();
        let entry = quarantine.load(&summary.key).await.unwrap().unwrap();
        let calls = PendingCalls::new(self.database.clone(), "pending-calls");
        let call = calls.find(&entry.message).await.unwrap();
        calls.resolve(&call, Resolution::Executed(Response::new(200, "")), self.soon()).await.unwrap();
    }

    pub(super) fn paid(&self) -> u32 {
        self.memory.item("accounts", ["a"]).unwrap()["paid"].as_n().unwrap().parse().unwrap()
    }
}

fn payment(cents: u32) -> Value {
    json!({
        "id": "e-1", "kind": "Paid", "account": "a", "order": 7, "version": 3, "at": "2026-12-31T23:00:00Z",
        "payment": {"cents": cents},
    })
}

fn plain() -> Json {
    decode::json("/payments").id("/id").event_type("/kind")
}

fn function(change: fn(&mut Envelope)) -> Decoder {
    decode::with(move |message| {
        let mut event = Envelope::new("/payments", "e-1", "Paid", &message.body().parse::<Value>()?)?;
        change(&mut event);
        Ok([event])
    })
}

/// Pairs of decoders, each of which can follow the other.
fn changes() -> Vec<[Decoder; 2]> {
    let mut pairs: Vec<[Decoder; 2]> = [
        plain().subject("/account"),
        plain().subject(attribute("account")),
        plain().sequence("/version"),
        plain().time("/at"),
        plain().extension("tenant", "/account"),
        plain().data("/payment"),
        plain().data("/payment").subject("/account").sequence("/version").time("/at"),
    ]
    .map(|changed| [plain().into(), changed.into()])
    .into();
    pairs.push([function(|_| {}), function(|event| event.aggregate_id = "a".to_owned())]);
    pairs.push([plain().into(), function(|event| event.aggregate_type = "Account".to_owned())]);
    let reversed: Vec<_> = pairs.iter().map(|[one, other]| [other.clone(), one.clone()]).collect();
    pairs.extend(reversed);
    pairs
}

fn moved_subject() -> [Decoder; 2] {
    ["/account", "/order"].map(|place| plain().subject(place).into())
}

#[tokio::test(start_paused = true)]
async fn a_copy_stays_a_duplicate_and_a_reused_id_is_still_found() {
    for kind in [Kind::Effects, Kind::Change, Kind::Insert, Kind::Upsert] {
        for has_inbox in [true, false].into_iter().filter(|has_inbox| *has_inbox || kind != Kind::Effects) {
            // The marker of a change has no hash, and a producer can count the events of each subject.
            let has_hash = has_inbox || kind != Kind::Change;
            for decoders in changes().into_iter().chain(has_hash.then(moved_subject)) {
                let case = format!("{kind:?}, inbox {has_inbox}, {decoders:?}");
                let world = World { has_inbox, ..World::new(kind) };
                let [before, after] = decoders.map(|decoder| world.deploy(decoder, "Paid"));
                assert_eq!(world.deliver(&before, &payment(250), "a").await, Verdict::Applied, "{case}");
                assert_eq!(world.deliver(&after, &payment(250), "a").await, Verdict::Duplicate, "{case}");
                if has_hash {
                    assert_eq!(world.deliver(&after, &payment(300), "a").await.name(), "permanent", "{case}");
                }
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn an_id_that_is_reused_for_another_subject_is_found() {
    let world = World::new(Kind::Effects);
    let consumer = world.deploy(plain().subject(attribute("account")), "Paid");
    assert_eq!(world.deliver(&consumer, &payment(250), "a").await, Verdict::Applied);
    let verdict = world.deliver(&consumer, &payment(250), "b").await;
    assert!(verdict.error().unwrap().contains("give this one its own id"), "{verdict:?}");
}

#[tokio::test(start_paused = true)]
async fn a_call_continues_with_its_key() {
    for decoders in changes().into_iter().chain([moved_subject()]) {
        let (case, world) = (format!("{decoders:?}"), World::new(Kind::CallWithKey));
        let [before, after] = decoders.map(|decoder| world.deploy(decoder, "Paid"));
        world.transport.on_send(Response::new(500, ""));
        assert_eq!(world.deliver(&before, &payment(250), "a").await.name(), "transient", "{case}");
        assert_eq!(world.deliver(&after, &payment(300), "a").await.name(), "permanent", "{case}");
        assert_eq!(world.deliver(&after, &payment(250), "a").await, Verdict::Applied, "{case}");
        assert_eq!(world.deliver(&before, &payment(250), "a").await, Verdict::Duplicate, "{case}");
        let [first, second] = world.transport.requests().try_into().unwrap();
        assert_eq!((&first.headers()["idempotency-key"], world.paid()), (&second.headers()["idempotency-key"], 1));
    }
}

#[tokio::test(start_paused = true)]
async fn an_operator_resolves_a_call_that_the_earlier_decoder_started() {
    for decoders in changes() {
        let (case, world) = (format!("{decoders:?}"), World::new(Kind::CallWithoutKey));
        let [before, after] = decoders.map(|decoder| world.deploy(decoder, "Paid"));
        world.transport.on_send(ProviderResult::Hangs);
        let body = payment(250);
        let crash = tokio::time::timeout(Duration::from_millis(100), world.deliver(&before, &body, "a"));
        assert!(crash.await.is_err());
        tokio::time::sleep(Duration::from_secs(600)).await;
        assert_eq!(world.deliver(&after, &body, "a").await.name(), "unknown", "{case}");
        world.resolve().await;
        assert_eq!(world.deliver(&after, &body, "a").await, Verdict::Applied, "{case}");
        assert_eq!((world.transport.requests().len(), world.paid()), (1, 1), "{case}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_hash_that_does_not_keep_the_subject_apart_is_understood() {
    for (subject, decoder) in
        [("", plain().subject("/account")), ("a", plain().subject("/account")), ("a", plain()), ("7", plain())]
    {
        let mut earlier = Envelope::new("/payments", "e-1", "Paid", &payment(250)).unwrap();
        earlier.aggregate_id = subject.to_owned();
        let world = World::new(Kind::Effects);
        let row = item([("pk", text("payments#/payments#e-1")), ("content_hash", text(earlier.content_hash()))]);
        world.memory.put_item("inbox", row);
        let consumer = world.deploy(decoder, "Paid");
        assert_eq!(world.deliver(&consumer, &payment(250), "a").await, Verdict::Duplicate, "{subject}");
        assert_eq!(world.deliver(&consumer, &payment(300), "a").await.name(), "permanent", "{subject}");
    }
}
