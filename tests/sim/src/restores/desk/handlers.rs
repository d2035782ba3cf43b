//! The API and the two consumers of the desk, which all write the item of an order.
//!
//! | Writer | Step | What it stores |
//! |---|---|---|
//! | API | `Opened`, `Noted` | That the request was made. |
//! | `payments` | `Opened` | A deadline from the clock, which the event of its timer has too. |
//! | `payments` | `Paid` | The status. For every third order, also an invoice number that it draws and emits. |
//! | `shipping` | `Shipped` | The status, the time, and for one order a drawn number. It also takes one from the stock, which all orders share. |
//! | `shipping` | `Counted` | The stock, after all orders and as another aggregate. |
//! | both | [`RUSH`] | Additions to one shelf, at nearly the same time. `Took` emits what it has read there, and `Copied` stores it. |
//! | `payments` | `Numbered` | In the same rush, the next number of a counter, which it also emits. |
//!
//! A handler also counts its event in the order, and in an item of its own, so that a backup can have half of a commit.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use axum::Router;
use oncebox::consumer::{Consumer, HandlerError};
use oncebox::dynamodb::{Database, Table, Write};
use oncebox::effect::{Effects, Reads};
use oncebox::event::{Event, Message};
use oncebox::outbox::{Format, Outbox, Transaction};
use oncebox::prelude::Commit;
use serde::{Deserialize, Serialize};

use super::{Desk, TABLE};
use crate::world::{TIMERS, lock};

pub(super) const CONSUMERS: [&str; 2] = ["payments", "shipping"];
pub(super) const API: &str = "desk";
pub(super) const BROKEN: &str = "a setting was lost with the deployment";
/// The attribute with the drawn number.
pub(super) const INVOICE: &str = "invoice";
/// The attributes that the API writes.
pub(super) const OF_API: [&str; 2] = ["Opened", "Noted"];

/// The steps that clocks can swap.
pub(super) const RUSH: [&str; 4] = ["Filled", "Took", "Copied", "Numbered"];
/// The attribute with a value that a handler has drawn or read, and does not emit.
pub(super) const UNTOLD: &str = "untold";

/// What has happened to an order.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct Step {
    pub(super) order: String,
    pub(super) name: String,
    pub(super) value: String,
}
oncebox::event!(Step = "Step", aggregate "Order", id order);

impl Step {
    pub(super) fn new(order: &str, name: &str, value: impl ToString) -> Self {
        Self { order: order.to_owned(), name: name.to_owned(), value: value.to_string() }
    }

    /// Returns the attribute of the order that counts this step.
    pub(super) fn counter(&self) -> String {
        format!("times_{}", self.name)
    }

    /// Returns the id of the step's own item.
    pub(super) fn item_id(&self) -> String {
        format!("{}/{}", self.order, self.name)
    }

    pub(super) fn consumer(&self) -> Option<&'static str> {
        match self.name.as_str() {
            "Opened" | "Paid" | "Filled" | "Numbered" => Some(CONSUMERS[0]),
            "Shipped" | "Counted" | "Took" | "Copied" => Some(CONSUMERS[1]),
            _ => None,
        }
    }
}

fn order(step: &Step) -> Write {
    Table::new(TABLE, ["id"]).item(&step.order).or_create()
}

pub(super) fn outbox(database: Database, source: &str) -> Outbox {
    Outbox::new(database, "outbox", source).timers(TIMERS).format(Format::V10).inbox("inbox")
}

pub(super) fn api(desk: &Desk, database: Database, step: Step) -> Router {
    let outbox = outbox(database, API);
    let outbox = match *lock(&desk.span) {
        Some(span) => outbox.restore_span(span.from - span.uncertainty, span.until),
        None => outbox,
    };
    let post = move |commit: Commit| async move {
        let decide =
            async |_| Ok((Transaction::new().apply(order(&step).set(&step.name, true)).emit(step.clone()), "done"));
        commit.run(decide).await
    };
    outbox.router(API, Router::new().route("/", axum::routing::post(post)))
}

pub(super) fn consumer(desk: &Arc<Desk>, database: &Database, name: &str) -> Consumer {
    let (span, desk) = (*lock(&desk.span), Arc::clone(desk));
    let builder = Consumer::new(name, database.clone())
        .inbox("inbox")
        .quarantine("quarantine")
        .outbox(outbox(database.clone(), name))
        .on_type(Step::TYPE, move |step: Message<Step>, reads: Reads| handle(Arc::clone(&desk), step, reads));
    match span {
        Some(span) => builder.inexact_restore_span(span.from, span.uncertainty, span.until),
        None => builder,
    }
    .build()
    .unwrap()
}

/// Reads a number with a check for every second order, and otherwise unchecked and without a list of fields.
async fn count(reads: &Reads, order: u64, id: &str) -> Result<i64, HandlerError> {
    #[derive(Deserialize)]
    struct Count {
        n: i64,
    }
    let table = Table::new(TABLE, ["id"]);
    let count = if order.is_multiple_of(2) {
        reads.get_item::<Count>(&table, id).await?.map(|count| count.n)
    } else {
        reads.get_item::<serde_json::Value>(&table.unchecked(), id).await?.and_then(|item| item["n"].as_i64())
    };
    Ok(count.unwrap_or_default())
}

async fn handle(desk: Arc<Desk>, step: Message<Step>, reads: Reads) -> Result<Effects, HandlerError> {
    let number: u64 = step.order[1..].parse().unwrap();
    let effects = Effects::new().apply(Table::new(TABLE, ["id"]).item(step.item_id()).add("n", 1).or_create());
    let write = order(&step).add(&step.counter(), 1);
    let write = if step.item_id() == "o5/Shipped" { write.set(UNTOLD, fastrand::u64(..)) } else { write };
    let [stock, shelf, tickets] =
        ["stock", "shelf", "tickets"].map(|id| Table::new(TABLE, ["id"]).item(id).or_create());
    Ok(match step.name.as_str() {
        "Opened" => {
            let deadline = step.now() + Duration::from_hours(24);
            let closing = Step::new(&step.order, "Closing", deadline);
            effects.apply(write.set("deadline", deadline.to_string())).schedule("close", deadline, closing)
        }
        "Paid" if number.is_multiple_of(2) && desk.is_broken.load(Ordering::Relaxed) => {
            return Err(HandlerError::transient(BROKEN));
        }
        "Paid" if number.is_multiple_of(3) => {
            let invoice = fastrand::u64(..).to_string();
            let invoiced = Step::new(&step.order, "Invoiced", &invoice);
            effects.apply(write.set("status", "paid").set(INVOICE, invoice)).emit(invoiced)
        }
        "Paid" => effects.apply(write.set("status", "paid")),
        "Filled" => effects.apply(shelf.add("n", number)),
        "Took" => effects.apply(shelf.subtract("n", 1)).emit(Step::new(
            &step.order,
            "Left",
            count(&reads, number, "shelf").await?,
        )),
        "Copied" => effects.apply(write.set(UNTOLD, count(&reads, number, "shelf").await?)),
        "Numbered" => {
            let next = count(&reads, number, "tickets").await? + 1;
            effects.apply(tickets.set("n", next)).apply(write.set("ticket", next)).emit(Step::new(
                &step.order,
                "Ticket",
                next,
            ))
        }
        "Counted" => effects.apply(stock.set("n", 100)),
        _ => effects
            .apply(write.set("status", "shipped").set("shipped_at", step.now().to_string()))
            .apply(stock.subtract("n", 1)),
    })
}
