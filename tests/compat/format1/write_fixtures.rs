//! Prints `stored.json`. This program is written against the release 0d5e804, and is not compiled here.
//!
//! Copy it to `shared/examples/` of that commit, and run `cargo run -p oncebox --all-features --example write_fixtures`.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use oncebox::consumer::{Consumer, HandlerError};
use oncebox::effect::remote::{OnUnknown, Provider, Remote, Reply, Request};
use oncebox::effect::{Effects, Insert, Reads, Upsert};
use oncebox::event::{Event, Message};
use oncebox::inbox::{Days, RequestKey};
use oncebox::outbox::{Outbox, Transaction};
use oncebox::quarantine::Quarantine;
use oncebox::relay::{AfterPublish, PublishError, Sweeper};
use oncebox::store::Item;
use oncebox::testing::{
    CountedIds, MemoryPublisher, MemoryStore, ScriptedTransport, Sends, SqsBatch, TestClock, item, number, text,
};
use oncebox::time::{Clock, Deadline};
use serde_json::json;

const DAY: Duration = Duration::from_secs(86_400);

#[derive(serde::Serialize, serde::Deserialize)]
struct Paid {
    account: String,
}

impl Event for Paid {
    const TYPE: &'static str = "Paid";
    const AGGREGATE_TYPE: &'static str = "Account";

    fn aggregate_id(&self) -> Cow<'_, str> {
        Cow::Borrowed(&self.account)
    }
}

fn key(event: &Paid) -> Item {
    item([("account", text(&event.account))])
}

async fn bill(event: Message<Paid>, _: Reads) -> Result<Effects, HandlerError> {
    if event.account == "rejected" { Err(HandlerError::permanent("no such account")) } else { Ok(Effects::new()) }
}

async fn insert(event: Message<Paid>, _: Reads) -> Result<Insert, HandlerError> {
    Ok(Insert::once("ledger", ["account"], key(&event)))
}

async fn upsert(event: Message<Paid>, _: Reads) -> Result<Upsert, HandlerError> {
    Ok(Upsert::if_newer("status", key(&event), 1).set("times", number(1)))
}

async fn call(event: Message<Paid>, _: Reads) -> Result<Remote, HandlerError> {
    let request = Request::post("https://pay.test/v1/captures?mode=live").body("first");
    let call = match &*event.account {
        "unknown" | "answered" | "declined" => Remote::unkeyed(request, OnUnknown::Quarantine),
        _ => Remote::keyed(request, DAY),
    };
    Ok(call.then(|_, _| async { Err(HandlerError::transient("not yet")) }))
}

#[tokio::main(flavor = "current_thread", start_paused = true)]
async fn main() {
    let own = ["outbox", "inbox", "remote", "quarantine"];
    let store = own.iter().fold(MemoryStore::new(), |store, name| store.table(name, "pk", Some("sk")));
    let store = store.index("outbox", "pending", "pending", Some("sk"));
    let store = Arc::new(store.table("ledger", "account", None).table("status", "account", None));
    // One hour before the clock of today's tests starts.
    let (clock, ids) = (Arc::new(TestClock::at_ms(1_799_996_400_000)), Arc::new(CountedIds::default()));
    let deadline = || Deadline::after(clock.now(), Duration::from_secs(30));
    let quarantine = Quarantine::new(store.clone(), "quarantine");

    let outbox = Outbox::new(store.clone(), "outbox", "/shop").with_time(clock.clone(), ids.clone());
    let publisher = MemoryPublisher::default();
    let mut messages = BTreeMap::new();
    for account in ["applied", "rejected", "lost", "unknown", "answered", "declined", "refused", "unpublished"] {
        outbox.commit(Transaction::new().emit(Paid { account: account.to_owned() })).await.unwrap();
        let rows = store.items("outbox");
        let row = rows.iter().find(|row| row["pk"] == text(format!("Account#{account}"))).unwrap();
        messages.insert(account, row["body"].as_s().unwrap().clone());
        let id = row["sk"].as_s().unwrap();
        match account {
            "refused" => publisher.refuse(id, PublishError::Refused("InvalidParameter".into()), 99),
            "unpublished" => publisher.refuse(id, PublishError::NotNow("Throttled".into()), 99),
            _ => {}
        }
    }
    clock.advance(Duration::from_secs(600));
    let routes = r#"{"*": ["arn:aws:sns:eu-central-1:000000000000:events"]}"#.parse().unwrap();
    let sweeper = Sweeper::new(store.clone(), Arc::new(publisher), "outbox", routes, quarantine.clone());
    let sweeper = sweeper.after_publish(AfterPublish::keep_for(Days::new(7))).with_time(clock.clone(), ids.clone());
    sweeper.sweep(deadline()).await.unwrap();

    let header = "8e03978e-40d5-43dd-a7f1-3c2b6f0d9e11".parse().unwrap();
    let request = RequestKey::new("inbox", "order-api", "iam:a", &header, "one book", "order 1", 30 * DAY).unwrap();
    outbox.commit(Transaction::new().put(request.put(clock.now()).unwrap())).await.unwrap();

    let long = "x".repeat(600);
    let foreign =
        [("counter", "42"), ("braces", "{8E03978E-40D5-43DD-A7F1-3C2B6F0D9E12}"), ("spaces", "no 7"), ("long", &long)];
    for (account, id) in foreign {
        let event =
            json!({"specversion": "1.0", "id": id, "source": "/erp#1", "type": "Paid", "data": {"account": account}});
        messages.insert(account, event.to_string());
    }
    messages.insert("garbage", "not JSON".to_owned());

    let transport = ScriptedTransport::default();
    transport.on_send(Sends::Reply(Reply::new(201, "receipt"))).on_send(Sends::Reply(Reply::new(400, "")));
    for _ in 0..4 {
        transport.on_send(Sends::Lost);
    }
    let new = |name| {
        Consumer::builder(name, store.clone()).quarantine(quarantine.clone()).with_time(clock.clone(), ids.clone())
    };
    let provider = Provider::new("remote", Arc::new(transport.clone()));
    let calls = ["answered", "declined", "unknown", "lost", "counter", "spaces"];
    for (queue, consumer, accounts) in [
        (
            "billing",
            new("billing").inbox("inbox").on(bill),
            &["applied", "counter", "braces", "spaces", "long", "rejected", "garbage"][..],
        ),
        ("ledger", new("ledger").on(insert), &["applied", "counter", "braces"]),
        ("status", new("status").on(upsert), &["applied", "counter", "braces"]),
        ("payment", new("payment").inbox("inbox").remote(provider).on(call), &calls),
    ] {
        let consumer = consumer.build().unwrap();
        for account in accounts {
            let batch = SqsBatch::standard(queue).received(&format!("m-{account}"), &messages[account], 2);
            consumer.handle(&batch.to_json(), deadline()).await.unwrap();
        }
    }

    let sent = transport.sent();
    let keys: BTreeMap<_, _> = calls.iter().zip(sent.iter().map(|sent| sent.header("idempotency-key"))).collect();
    let rows = |table| store.items(table).into_iter().map(serde_dynamo::Item::from).collect::<Vec<_>>();
    let tables: BTreeMap<_, _> =
        own.into_iter().chain(["ledger", "status"]).map(|table| (table, rows(table))).collect();
    println!("{:#}", json!({ "messages": messages, "idempotency_keys": keys, "tables": tables }));
}
