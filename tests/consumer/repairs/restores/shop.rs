//! A shop whose table can be restored, with the provider and the outbox that keep their state.

use std::sync::Arc;
use std::time::Duration;

use futures::future::Either;
use jiff::Timestamp;
use oncebox::consumer::{Builder, Consumer, HandlerError};
use oncebox::dynamodb::{Database, Item, Store, Table};
use oncebox::effect::{Change, Effects, Insert, OnConditionFailed, Reads, Upsert};
use oncebox::event::Message;
use oncebox::http::{HttpCall, OnUnknown, Provider, Request};
use oncebox::inbox::InboxTable;
use oncebox::operations::restore::{self, Answer, Consumers, Decision, Lost, Restore, Wait};
use oncebox::outbox::{Format, Outbox};
use oncebox::time::Deadline;
use oncebox_testing::{MemoryStore, ScriptedStore, SqsBatch, database, item, number, text};
use oncebox_tests::{FakeProvider, Paid};
use serde::Deserialize;
use serde_json::{Value, json};

pub(super) const TIMEOUT: Duration = Duration::from_secs(30);
pub(super) const DAY: Duration = Duration::from_hours(24);

pub(super) struct Shop {
    pub(super) memory: MemoryStore,
    pub(super) store: ScriptedStore,
    pub(super) database: Database,
    pub(super) provider: FakeProvider,
    pub(super) inbox: InboxTable,
    pub(super) spans: Vec<(Timestamp, Timestamp)>,
    pub(super) uncertainty: Duration,
    pub(super) is_fifo: bool,
    pub(super) configure: fn(Builder) -> Builder,
    /// The messages that an outbox would have kept.
    pub(super) kept: Vec<String>,
}

#[derive(Clone)]
pub(super) struct Backup(pub(super) Timestamp, Vec<Item>);

#[derive(Default, Deserialize)]
#[serde(default)]
struct Row {
    n: i64,
}

type Order = Message<Value>;

fn data() -> Table {
    Table::new("data", ["id"])
}

fn count(id: &str) -> Effects {
    Effects::new().apply(data().item(id).add("n", 1).or_create())
}

fn paid(order: &Order) -> Paid {
    Paid { account: order.id().to_owned() }
}

async fn book(order: Order) -> Result<Effects, HandlerError> {
    Ok(count("booked").emit(paid(&order)).schedule("reminder", DAY, paid(&order)))
}

/// Emits when it is the second of two.
async fn join(order: Order, reads: Reads) -> Result<Effects, HandlerError> {
    let row: Row = reads.get_item(&data(), "joined").await?.unwrap_or_default();
    Ok(if row.n == 1 { count("joined").emit(paid(&order)) } else { count("joined") })
}

async fn sell(order: Order) -> Result<Effects, HandlerError> {
    let take = data().item("stock").subtract("n", 1).leaving_at_least(0);
    Ok(Effects::new().apply_or(take, OnConditionFailed::Stale).emit(paid(&order)))
}

/// Keeps the order of its events in the digits of a number.
async fn append(order: Order, reads: Reads) -> Result<Effects, HandlerError> {
    let row: Row = reads.get_item(&data(), "digits").await?.unwrap_or_default();
    Ok(Effects::new()
        .apply(data().item("digits").set("n", row.n * 10 + order.id().parse::<i64>().unwrap()).or_create()))
}

/// Calls `/void` instead of `/capture` if the item `voids` exists.
async fn charge(order: Order, reads: Reads) -> Result<HttpCall, HandlerError> {
    let voids: Option<Row> = reads.get_item(&data().unchecked(), "voids").await?;
    let request = Request::post(if voids.is_some() { "/void" } else { "/capture" }).json(&paid(&order))?;
    let call = match order["key"].as_bool() {
        Some(false) => HttpCall::not_idempotent(request, OnUnknown::SendAgain),
        _ => HttpCall::idempotent(request, DAY),
    };
    Ok(call.not_executed_status([429]).then(async |response, _| {
        let body = String::from_utf8_lossy(response.body()).into_owned();
        Ok(Effects::new().apply(data().item("charged").add("n", 1).set("response", body).or_create()))
    }))
}

/// Sets `last` to the id of its event without reading it, if need be after a query, a delay or a call.
async fn set(order: Order, reads: Reads) -> Result<Either<Effects, HttpCall>, HandlerError> {
    if !order["lists"].is_null() {
        let _: Vec<Row> = reads.all(data().unchecked().list("other")).await?;
    }
    wait(Duration::from_millis(order["delay"].as_u64().unwrap_or_default())).await;
    let id: i64 = order.id().parse().unwrap();
    let effects = move || Effects::new().apply(data().item("last").set("n", id).or_create());
    if order["call"].is_null() {
        return Ok(Either::Left(effects()));
    }
    let call = HttpCall::idempotent(Request::post("/capture").json(&paid(&order))?, DAY);
    Ok(Either::Right(call.then(move |_, _| std::future::ready(Ok(effects())))))
}

async fn open(_: Order) -> Result<Effects, HandlerError> {
    Ok(Effects::new().apply(data().item("account").set("n", 0).or_create()))
}

/// Adds to the account if it exists, by a condition or by a read.
async fn credit(order: Order, reads: Reads) -> Result<Effects, HandlerError> {
    let add = data().item("account").add("n", 1).or_create();
    if order["reads"].is_null() {
        return Ok(Effects::new().apply_or(add.if_exists(), OnConditionFailed::Stale));
    }
    let row: Option<Row> = reads.get_item(&data(), "account").await?;
    Ok(if row.is_some() { Effects::new().apply(add) } else { Effects::new() })
}

async fn credit_once(_: Order) -> Result<Change, HandlerError> {
    let change = Change::once("data", item([("id", text("account"))])).add("n", number(1));
    Ok(change.only_if("n >= :zero", [(":zero", number(0))], OnConditionFailed::Stale))
}

pub(super) async fn change(order: Order) -> Result<Change, HandlerError> {
    let change = Change::once("data", item([("id", text("stock"))])).add("n", number(1));
    Ok(match order["timer"].as_bool() {
        Some(true) => change.schedule("reminder", DAY, paid(&order)),
        Some(false) => change.cancel::<Paid>("booked", "reminder"),
        // Copies from EventBridge have the same key, but not the same id.
        None => change.emit(Paid { account: order.key() }),
    })
}

pub(super) async fn project(order: Order) -> Result<Either<Insert, Upsert>, HandlerError> {
    let key = item([("id", text(order["item"].as_str().unwrap_or(order.id())))]);
    let name = order["attribute"].as_str().unwrap_or("n");
    Ok(match order["insert"].as_bool() {
        Some(true) => Either::Left(Insert::once("data", ["id"], item([("id", text(order.id())), ("n", number(1))]))),
        _ => Either::Right(Upsert::if_newer("data", key, order.sequence().unwrap_or(1)).set(name, number(1))),
    })
}

pub(super) fn event(kind: &str, id: &str, data: Value) -> String {
    json!({"specversion": "1.0", "id": id, "source": "/test", "type": kind, "aggregatetype": "Order", "subject": kind,
        "sequence": id.parse::<u64>().ok().map(|sequence| sequence.to_string()), "data": data})
    .to_string()
}

/// Returns an event that says when it has occurred.
pub(super) fn dated(body: &str, time: Timestamp) -> String {
    let mut event: Value = serde_json::from_str(body).unwrap();
    event["time"] = json!(time);
    event.to_string()
}

pub(super) async fn wait(time: Duration) {
    tokio::time::sleep(time).await;
}

impl Shop {
    pub(super) fn new() -> Self {
        let memory = MemoryStore::new().table("data", ["id"]).table("timers", ["pk", "sk"]);
        let store = ScriptedStore::new(memory.clone());
        Self {
            database: database(store.clone()),
            store,
            memory: memory.table("own", ["PK", "SK"]).table("first", ["pk", "sk"]),
            provider: FakeProvider::default(),
            inbox: InboxTable::new("inbox"),
            spans: Vec::new(),
            uncertainty: Duration::ZERO,
            is_fifo: false,
            configure: |builder| builder,
            kept: Vec::new(),
        }
    }

    pub(super) fn consumer(&self) -> Consumer {
        self.builder("shop").build().unwrap()
    }

    pub(super) fn builder(&self, name: &str) -> Builder {
        let provider = Provider::new("pending-calls", "https://pay.test", Arc::new(self.provider.clone())).unwrap();
        let builder = Consumer::new(name, self.database.clone())
            .inbox_in(self.inbox.clone())
            .quarantine("quarantine")
            .outbox(Outbox::new(self.database.clone(), "outbox", "/shop").timers("timers").format(Format::V10))
            .http(provider)
            .on_type("Book", book)
            .on_type("Join", join)
            .on_type("Sell", sell)
            .on_type("Append", append)
            .on_type("Charge", charge)
            .on_type("Set", set)
            .on_type("Open", open)
            .on_type("Credit", credit)
            .on_type("CreditOnce", credit_once)
            .on_type("Change", change)
            .on_type("Project", project);
        let builder = self
            .spans
            .iter()
            .fold(builder, |builder, (from, until)| builder.inexact_restore_span(*from, self.uncertainty, *until));
        (self.configure)(builder)
    }

    pub(super) fn deadline(&self) -> Deadline {
        Deadline::after(self.database.now(), TIMEOUT)
    }

    /// Delivers an event without data, and returns its verdict.
    pub(super) async fn send(&mut self, kind: &str, id: &str) -> &'static str {
        self.send_body(event(kind, id, json!({}))).await
    }

    pub(super) async fn send_body(&mut self, body: String) -> &'static str {
        let verdict = self.deliver(&body, 1).await;
        self.kept.push(body);
        wait(Duration::from_secs(1)).await;
        verdict
    }

    pub(super) async fn deliver(&self, body: &str, receives: u32) -> &'static str {
        let batch = SqsBatch::standard("shop").record("m-1", body).receive_count(receives).to_json();
        self.consumer().process(&batch, self.deadline()).await.unwrap()[0].verdict.name()
    }

    /// Takes a backup, far from all commits.
    pub(super) async fn backup(&self) -> Backup {
        wait(Duration::from_mins(1)).await;
        let backup = self.backup_now();
        wait(Duration::from_mins(1)).await;
        backup
    }

    pub(super) fn backup_now(&self) -> Backup {
        Backup(self.database.now(), self.memory.items("data"))
    }

    /// Replaces the table, and deploys the span.
    pub(super) async fn restore(&mut self, Backup(time, items): &Backup) {
        for mut row in self.memory.items("data") {
            row.retain(|name, _| name == "id");
            self.memory.delete_batch("data", vec![row]).await.unwrap();
        }
        items.iter().for_each(|row| self.memory.put_item("data", row.clone()));
        wait(Duration::from_mins(1)).await;
        self.spans.retain(|(_, until)| until <= time);
        self.spans.push((*time, self.database.now()));
    }

    /// Shows the consumer the kept events, the newest first.
    pub(super) async fn find(&self) -> Restore {
        let mut restore = Restore::default();
        restore.find(self, ("shop", self.is_fifo), self.kept.iter().rev().map(|body| json!(body))).await.unwrap();
        restore
    }

    /// Returns what the dry run says about each lost event.
    pub(super) async fn forecast(&self) -> Vec<(String, Option<Wait>)> {
        self.find().await.forecast().iter().map(waits).collect()
    }

    /// Redoes the lost events, and returns those that wait.
    pub(super) async fn redo(&self) -> Vec<(String, Option<Wait>)> {
        self.decide("", Decision::default()).await
    }

    pub(super) async fn decide(&self, id: &str, decision: Decision) -> Vec<(String, Option<Wait>)> {
        let decide = |event: &Lost| (event.answer.id == id).then(|| decision.clone());
        self.find().await.run(self, decide).await.unwrap().iter().map(waits).collect()
    }

    pub(super) fn set(&self, id: &str, n: i64) {
        self.memory.put_item("data", item([("id", text(id)), ("n", number(n))]));
    }

    pub(super) fn n(&self, id: &str) -> i64 {
        self.memory.item("data", [id]).map_or(0, |row| row["n"].as_n().unwrap().parse().unwrap())
    }

    /// Returns the writes of events, the writes of timers, and the calls that were carried out.
    pub(super) fn sent(&self) -> [usize; 3] {
        [self.memory.stream("outbox").len(), self.memory.stream("timers").len(), self.provider.ledger().done]
    }

    pub(super) fn change_rows(&self, change: impl Fn(&mut Item)) {
        for mut row in self.memory.items(self.inbox.name()) {
            change(&mut row);
            self.memory.put_item(self.inbox.name(), row);
        }
    }

    /// Makes it look as if the clock of an event's process had been off.
    pub(super) fn shift_receipt(&self, id: &str, seconds: i64) {
        self.shift_receipt_by_millis(id, seconds * 1000);
    }

    pub(super) fn shift_receipt_by_millis(&self, id: &str, millis: i64) {
        self.change_rows(|row| {
            if row["pk"] == text(format!("shop#/test#{id}")) {
                let mut receipt: Value = serde_json::from_str(row["oncebox_receipt"].as_s().unwrap()).unwrap();
                receipt["at"] = json!(receipt["at"].as_i64().unwrap() + millis * 1000);
                row.insert("oncebox_receipt".to_owned(), text(receipt.to_string()));
            }
        });
    }
}

fn waits(event: &Lost) -> (String, Option<Wait>) {
    (event.answer.id.clone(), event.answer.wait)
}

impl Consumers for Shop {
    type Error = String;

    async fn ask(&self, _: &str, request: &restore::Request) -> Result<Vec<Answer>, String> {
        self.consumer().answer_restore(request, self.deadline()).await
    }
}
