//! Handlers that use one counter in many ways.

use std::cell::Cell;
use std::collections::HashSet;
use std::time::Duration;

use aws_sdk_dynamodb::types::AttributeValue;
use futures::future::Either;
use oncebox::consumer::HandlerError;
use oncebox::dynamodb::Table;
use oncebox::effect::{Change, Effects, Insert, OnConditionFailed, Reads};
use oncebox::event::Message;
use oncebox::http::{HttpCall, Request};
use oncebox::operations::restore::Doubt;
use oncebox_testing::{item, number, text};
use oncebox_tests::sdk_put;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::shop::{Backup, DAY, Shop, event, wait};

#[derive(Serialize, Deserialize)]
struct Told {
    id: String,
    value: Value,
}
oncebox::event!(Told = "Told", aggregate "Note", id id);

#[derive(Deserialize)]
struct Stock {
    n: i64,
}

thread_local! {
    /// The id of an event, and how often its handler will fail.
    pub(super) static FAILURES: Cell<(&'static str, u32)> = const { Cell::new(("", 0)) };
}

fn told(value: impl Serialize) -> Told {
    Told { id: "n".into(), value: json!(value) }
}

fn data() -> Table {
    Table::new("data", ["id"])
}

async fn stock(reads: &Reads) -> Result<i64, HandlerError> {
    Ok(reads.get_item::<Stock>(&data().unchecked(), "stock").await?.map_or(0, |stock| stock.n))
}

pub(super) async fn step(step: Message<Value>, reads: Reads) -> Result<Effects, HandlerError> {
    if let (id, left @ 1..) = FAILURES.get()
        && id == step.id()
    {
        FAILURES.set((id, left - 1));
        return Err(HandlerError::transient("not now"));
    }
    let (effects, shared, own) = (Effects::new(), data().item("stock").or_create(), data().item(step.id()).or_create());
    let (name, amount) = (step["name"].as_str().unwrap(), step["amount"].as_i64().unwrap());
    let seen = if ["add", "set", "debit", "reserve", "draw", "list", "log", "ship"].contains(&name) {
        0
    } else {
        stock(&reads).await?
    };
    Ok(match name {
        "add" => effects.apply(shared.add("n", amount)),
        "set" => effects.apply(shared.set("n", amount)),
        "debit" => effects.apply(shared.subtract("n", amount).leaving_at_least(0)),
        "reserve" => effects.apply_or(shared.subtract("n", amount).leaving_at_least(0), OnConditionFailed::Stale),
        "draw" => effects.apply(own.set("n", fastrand::u32(..))),
        "list" => effects.apply(own.add("n", 1)).emit(told(HashSet::<u8>::from_iter(0..30))),
        "take" => effects.apply(shared.subtract("n", amount)).emit(told(seen)),
        "raffle" => effects.apply(shared.subtract("n", amount)).emit(told(fastrand::u64(..))),
        "scale" => effects.apply(shared.set("n", seen * amount)).emit(told(seen)),
        "raise" => effects.apply(shared.set("n", seen + amount)).emit(told(seen)),
        "count" => effects.apply(shared.set("n", seen + amount)),
        "number" => effects.apply(shared.set("n", seen + 1)).apply(own.set("n", seen)).emit(told(seen)),
        "quote" => effects.apply(own.set("n", seen)).emit(told(seen)),
        "mark" => effects.apply(shared.set("n", amount)).emit(told(amount)),
        "settle" => effects.apply(shared.set("status", "paid")).emit(told(seen)),
        "collect" => effects.apply(shared.set("n", seen + amount).set("status", "paid")).emit(told(seen)),
        "send" => effects.apply(shared.set("status", "shipped")).emit(told(0)),
        "ship" => effects.apply(data().item("order").set("n", 2).or_create()),
        "confirm" => {
            if amount > 0 {
                reads.get_item::<Stock>(&data(), "order").await?;
            }
            effects.apply(data().item("order").set("n", 1).or_create()).emit(told(seen))
        }
        "invoice" => effects
            .apply(shared.set("n", seen + 1))
            .apply(data().item("order").set("n", seen).or_create())
            .emit(told(seen)),
        "book" => effects
            .apply(shared.subtract("n", 1))
            .apply(data().item("order").set("n", amount).or_create())
            .emit(told(seen)),
        "pack" => {
            reads.get_item::<Stock>(&data(), "order").await?;
            effects.apply(data().item("order").set("n", 3).or_create()).emit(told(0))
        }
        "refill" if seen >= amount => return Err(HandlerError::transient("the stock is full")),
        "refill" => effects.apply(shared.add("n", amount)),
        "spend" if seen < amount => effects,
        "spend" => effects.apply(shared.set("n", seen - amount)),
        "put" => effects.apply(data().replace(json!({"id": "stock", "n": seen + amount}))).emit(told(seen)),
        "raw" => effects.write(sdk_put("data", &json!({"id": "order", "n": amount}))),
        "log" => effects.apply(shared.set("logged", true)).apply(data().replace(json!({"id": step.id()}))),
        "pick" => effects.apply(data().item(if seen > 10 { "3" } else { "other" }).set("n", 7).or_create()),
        "untag" => effects.apply(data().item("stock").remove("tags")),
        "close" => effects.apply(data().item("stock").delete()),
        "copy" => effects.apply(own.set("n", seen)),
        _ => {
            wait(Duration::from_secs(amount.unsigned_abs())).await;
            effects.apply(own.set("n", seen)).emit(told(seen))
        }
    })
}

async fn insert(step: Message<Value>) -> Result<Insert, HandlerError> {
    Ok(Insert::once("data", ["id"], item([("id", text(step.id())), ("n", number(fastrand::u32(..)))])))
}

async fn tag(_: Message<Value>) -> Result<Change, HandlerError> {
    Ok(Change::once("data", item([("id", text("stock"))])).add("tags", AttributeValue::Ss(vec!["new".into()])))
}

pub(super) async fn sell(_: Message<Value>) -> Result<Change, HandlerError> {
    let change = Change::once("data", item([("id", text("stock"))])).add("n", number(-12));
    Ok(change.only_if("n >= :needed", [(":needed", number(12))], OnConditionFailed::Stale))
}

/// Calls the provider if the stock allows the change, and then makes it.
async fn pay(step: Message<Value>, reads: Reads) -> Result<Either<Effects, HttpCall>, HandlerError> {
    let amount = step["amount"].as_i64().unwrap();
    if stock(&reads).await? < amount {
        return Ok(Either::Left(Effects::new()));
    }
    let call = HttpCall::idempotent(Request::post("/capture").json(&json!({"account": step.id()}))?, DAY);
    let book = move |_, _| {
        std::future::ready(Ok(Effects::new().apply(data().item("stock").subtract("n", amount).or_create())))
    };
    Ok(Either::Right(call.then(book)))
}

/// Calls the provider, and then sets the status of the order.
async fn dispatch(step: Message<Value>) -> Result<HttpCall, HandlerError> {
    let call = HttpCall::idempotent(Request::post("/capture").json(&json!({"account": step.id()}))?, DAY);
    Ok(call.then(async |_, _| Ok(Effects::new().apply(data().item("order").set("n", 9).or_create()))))
}

/// Calls the provider, and then fills the stock, which must be empty.
pub(super) async fn reorder(step: Message<Value>) -> Result<HttpCall, HandlerError> {
    let call = HttpCall::idempotent(Request::post("/capture").json(&json!({"account": step.id()}))?, DAY);
    Ok(call.then(async |_, _| Ok(Effects::new().apply(data().item("stock").add("n", 5).if_eq("n", 0)))))
}

/// Returns an event of an aggregate of its own, for a step such as `add 5`.
pub(super) fn body(id: usize, step: &str) -> String {
    let (name, amount) = step.split_once(' ').unwrap_or((step, "0"));
    let kind = if ["insert", "sell", "tag", "pay", "dispatch", "reorder"].contains(&name) { name } else { "Step" };
    let data = json!({"name": name, "amount": amount.parse::<i64>().unwrap()});
    let mut event: Value = event(kind, &id.to_string(), data).parse().unwrap();
    event["subject"] = json!(id.to_string());
    event.to_string()
}

pub(super) async fn shop() -> (Shop, Backup) {
    let mut shop = Shop::new();
    shop.configure = |builder| {
        builder
            .on_type("Step", step)
            .on_type("insert", insert)
            .on_type("tag", tag)
            .on_type("pay", pay)
            .on_type("dispatch", dispatch)
    };
    shop.set("stock", 10);
    let backup = shop.backup().await;
    (shop, backup)
}

pub(super) async fn send(shop: &mut Shop, steps: &[&str]) {
    for step in steps {
        assert_eq!(shop.send_body(body(shop.kept.len(), step)).await, "applied");
    }
}

/// Commits steps 3 ms apart. Each has an aggregate, and the milliseconds by which its receipt is off.
pub(super) async fn race(shop: &mut Shop, steps: &[(u8, &str, i64)]) {
    for (aggregate, step, error) in steps {
        let id = shop.kept.len();
        let mut event: Value = body(id, step).parse().unwrap();
        event["subject"] = json!(aggregate.to_string());
        shop.kept.push(event.to_string());
        assert_eq!(shop.deliver(&shop.kept[id], 1).await, "applied");
        shop.shift_receipt_by_millis(&id.to_string(), *error);
        wait(Duration::from_millis(3)).await;
    }
}

/// Runs the command, which must need no decision, and returns the events that it names.
pub(super) async fn redo(shop: &Shop) -> Vec<(usize, Doubt)> {
    let mut restore = shop.find().await;
    let left = restore.redo(shop, |_| None).await.unwrap();
    assert!(left.is_empty(), "{left:?}\n{:?}", shop.kept);
    restore.doubts().into_iter().map(|(event, doubt)| (event.answer.id.parse().unwrap(), doubt)).collect()
}

/// Restores the backup, expects the same items again, and returns the events that the command names.
pub(super) async fn restore_same(shop: &mut Shop, backup: &Backup) -> Vec<(usize, Doubt)> {
    let before = (shop.memory.items("data"), shop.sent());
    shop.restore(backup).await;
    let named = redo(shop).await;
    assert_eq!((shop.memory.items("data"), shop.sent()), before, "{:?}", shop.kept);
    named
}
