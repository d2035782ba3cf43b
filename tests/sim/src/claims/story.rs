//! Two consumers of a timer, a route that moves and cancels it, and the rule that they must keep. The exploration has this file too.
//!
//! The consumer `renews` sets the timer again or cancels it, and `counts` only has an effect. Every commit also writes to [`LOG`]. The rule
//! learns from these writes, in the order of their commits, which ticks must take effect.

use std::collections::{BTreeMap, BTreeSet};
use std::future::ready;
use std::sync::Arc;
use std::time::Duration;

use aws_sdk_dynamodb::types::{AttributeValue, Delete, TransactWriteItem, Update};
use oncebox::consumer::{Consumer, HandlerError};
use oncebox::dynamodb::{Database, Item};
use oncebox::effect::{Change, Effects};
use oncebox::event::{Envelope, Message};
use oncebox::http::{HttpCall, Provider, Request};
use oncebox::operations::MistakeLog;
use oncebox::outbox::{Format, Outbox, Routes, Transaction};
use oncebox::relay::Sweeper;
use oncebox::time::Deadline;
use oncebox_testing::{MemoryPublisher, MemoryStore, ScriptedTransport, SqsBatch, item, number, text};
use serde::{Deserialize, Serialize};

/// The user's table, with the key `id`.
pub(crate) const LOG: &str = "effects";
pub(crate) const TIMERS: &str = "timers";
pub(crate) const PERIOD: Duration = Duration::from_secs(1);
/// The timeout of every function.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(15);
/// The numbers of the ticks that a route sets are its multiples.
pub(crate) const SERIES: u32 = 100;
/// How many ticks follow the one that a route has set.
const RENEWALS: u32 = 2;
/// The place in its series of a tick whose handler cancels the timer.
const LAST: u32 = 50;
const NAME: &str = "tick";
const MARK: &str = "#claim#";

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Tick {
    pub(crate) timer: String,
    pub(crate) number: u32,
}
oncebox::event!(Tick = "Tick", aggregate "Clock", id timer);

/// What a route does with the timer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Command {
    Set,
    /// The timer fires with the commit.
    SetDue,
    /// The tick's handler cancels the timer, as after a last instalment.
    SetLast,
    Cancel,
    /// It adds a tick without a name, which changes no other timer.
    EmitAt,
}

/// What the handler of `renews` returns.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Output {
    Effects,
    Change,
    Call,
}

/// A way to break the rule.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Wrong {
    /// A consumer has applied a tick although a cancel or a move was committed before its first claim.
    AppliedAfterCancel,
    /// A consumer has not applied a tick although nothing was committed against it before its first claim.
    Dropped,
    AppliedTwice,
    FiredTwice,
}

/// A mistake that is added to the library from outside.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Flaw {
    /// A consumer drops an event by its reads alone.
    UncheckedDrop,
    /// No other consumer finds the mark of a claim.
    NoMark,
    /// A handler sets its timer again even if that has no row.
    BlindRepeat,
    /// A handler sets its timer again even if another commit has set it.
    ReplacesNewer,
    /// A handler cancels its timer even if another commit has set it.
    CancelsNewer,
    /// A fired row keeps the attributes by which a run recognises a waiting one.
    FiredRowWaits,
}

impl Tick {
    pub(crate) fn of(body: &str) -> Self {
        serde_json::from_str(Envelope::parse(body).unwrap().data.get()).unwrap()
    }

    fn next(&self) -> Option<Self> {
        (self.number % SERIES < RENEWALS).then(|| Self { number: self.number + 1, ..self.clone() })
    }

    fn cancels(&self) -> bool {
        self.number % SERIES == LAST
    }

    /// Every second renewal is due at once, as that of a timer which catches up.
    fn delay(&self) -> Duration {
        if self.number.is_multiple_of(2) { Duration::ZERO } else { PERIOD }
    }

    fn log(&self, who: &str) -> Update {
        let key = item([("id", text(format!("{who} {} {}", self.timer, self.number)))]);
        let update = Update::builder().table_name(LOG).set_key(Some(key));
        let update = update.update_expression("SET who = :who, tick = :tick ADD n :one");
        let values = item([(":who", text(who)), (":tick", text(self.json())), (":one", number(1))]);
        update.set_expression_attribute_values(Some(values)).build().unwrap()
    }

    fn json(&self) -> String {
        serde_json::to_string(self).unwrap()
    }

    fn renew(&self) -> Effects {
        let effects = Effects::new().update(self.log("renews"));
        if self.cancels() {
            return effects.cancel::<Self>(&self.timer, NAME);
        }
        self.next().into_iter().fold(effects, |effects, next| effects.schedule(NAME, next.delay(), next))
    }

    fn renew_with_change(&self) -> Change {
        let change = Change::once(LOG, changed_item(&self.timer)).set("who", text("renews"));
        let change = change.set("tick", text(self.json())).add("n", number(1));
        if self.cancels() {
            return change.cancel::<Self>(&self.timer, NAME);
        }
        self.next().into_iter().fold(change, |change, next| change.schedule(NAME, next.delay(), next))
    }
}

/// Returns the item that must exist for the `Change` of a timer's handler.
pub(crate) fn changed_item(timer: &str) -> Item {
    item([("id", text(format!("changes of {timer}")))])
}

fn outbox(database: &Database) -> Outbox {
    Outbox::new(database.clone(), "outbox", "/clocks").timers(TIMERS).format(Format::V10)
}

/// Commits a command once, whatever the outcome.
pub(crate) async fn route(database: Database, command: Command, tick: Tick) {
    let transaction = match command {
        Command::Set => Transaction::new().update(tick.log("sets")).schedule(NAME, PERIOD, tick),
        Command::SetDue => Transaction::new().update(tick.log("sets")).schedule(NAME, Duration::ZERO, tick),
        Command::SetLast => {
            let last = Tick { number: tick.number + LAST, ..tick };
            Transaction::new().update(last.log("sets")).schedule(NAME, PERIOD, last)
        }
        Command::Cancel => Transaction::new().update(tick.log("cancels")).cancel::<Tick>(&tick.timer, NAME),
        Command::EmitAt => {
            let last = Tick { number: tick.number + RENEWALS, ..tick };
            Transaction::new().update(last.log("emits")).emit_at(PERIOD, last)
        }
    };
    drop(outbox(&database).commit(transaction).await);
}

/// Fires the timers that are due.
pub(crate) async fn fire(database: Database) {
    let deadline = Deadline::after(database.now(), TIMEOUT);
    let sweeper = Sweeper::new(database, Arc::new(MemoryPublisher::default()), "outbox", Routes::default());
    drop(sweeper.fire_timers(TIMERS).format(Format::V10).look_ahead(Duration::ZERO).sweep(deadline).await);
}

/// Delivers an event to `renews`, or without an `output` to `counts`. Returns whether the message is acknowledged.
pub(crate) async fn deliver(database: Database, output: Option<Output>, body: String) -> bool {
    // `renews` sets its next tick in `.then` on purpose, and every newer tick is due.
    let mistakes = MistakeLog::new();
    mistakes.allow("timer-left-out");
    let database = database.with_mistake_log(&mistakes);

    let name = if output.is_some() { "renews" } else { "counts" };
    let builder = Consumer::new(name, database.clone()).inbox("inbox").quarantine("quarantine");
    let builder = if output.is_some() { builder.outbox(outbox(&database)) } else { builder.timers(TIMERS) };
    let builder = match output {
        None => builder.on(|tick: Message<Tick>| returns(Effects::new().update(tick.log("counts")))),
        Some(Output::Effects) => builder.on(|tick: Message<Tick>| returns(tick.renew())),
        Some(Output::Change) => builder.on(|tick: Message<Tick>| returns(tick.renew_with_change())),
        Some(Output::Call) => {
            let provider =
                Provider::new("pending-calls", "https://clocks.test", Arc::new(ScriptedTransport::default()));
            builder.http(provider.unwrap()).on(|tick: Message<Tick>| {
                let call = HttpCall::idempotent(Request::post("/ticks").body(tick.json()), Duration::from_hours(24));
                returns(call.then(move |_, _| returns(tick.renew())))
            })
        }
    };
    let batch = SqsBatch::standard(name).record("message", &body).sent_at(database.now()).to_json();
    let results = builder.build().unwrap().process(&batch, Deadline::after(database.now(), TIMEOUT)).await;
    !results.unwrap()[0].is_retried()
}

fn returns<T: Send>(output: T) -> impl Future<Output = Result<T, HandlerError>> + Send {
    ready(Ok(output))
}

/// Returns the events that have reached the outbox, from this position on.
pub(crate) fn events(tables: &MemoryStore, from: usize) -> Vec<String> {
    let rows = tables.stream_after("outbox", from).into_iter().filter_map(|record| record.new_image);
    rows.map(|row| string(&row, "body").to_owned()).collect()
}

pub(crate) fn has_waiting_timer(tables: &MemoryStore) -> bool {
    tables.items(TIMERS).iter().any(|row| row.contains_key("due_at"))
}

/// Returns what is wrong with which tick, at a time when every timer has fired and every event was delivered.
pub(crate) fn audit(tables: &MemoryStore) -> Vec<(Wrong, Tick)> {
    let mut model = Model::default();
    for (who, tick) in commits(tables) {
        model.commit(&who, tick);
    }
    let fired = Vec::from_iter(events(tables, 0).iter().map(|body| Tick::of(body)));
    let ticks = BTreeSet::from_iter(model.scheduled.iter().chain(&fired));

    let mut wrong = Vec::new();
    for tick in ticks {
        let is_due = model.scheduled.contains(tick) && model.takes_effect.get(tick) != Some(&false);
        for who in ["renews", "counts"] {
            match (is_due, model.effects.iter().filter(|effect| (&*effect.0, &effect.1) == (who, tick)).count()) {
                (true, 1) | (false, 0) => {}
                (true, 0) => wrong.push((Wrong::Dropped, tick.clone())),
                (true, _) => wrong.push((Wrong::AppliedTwice, tick.clone())),
                (false, _) => wrong.push((Wrong::AppliedAfterCancel, tick.clone())),
            }
        }
        if fired.iter().filter(|other| *other == tick).count() > 1 {
            wrong.push((Wrong::FiredTwice, tick.clone()));
        }
    }
    wrong
}

/// Returns who has committed for which tick, in the order of the commits. A call counts when it is stored.
pub(crate) fn commits(tables: &MemoryStore) -> Vec<(String, Tick)> {
    let logged = tables.stream(LOG).into_iter().filter_map(|record| {
        let row = record.new_image.filter(|row| row.contains_key("who"))?;
        Some((record.sequence, string(&row, "who").to_owned(), string(&row, "tick").as_bytes().to_vec()))
    });
    let calls = tables.stream("pending-calls").into_iter().filter_map(|record| {
        Some((record.sequence, "calls".to_owned(), record.new_image?["body"].as_b().unwrap().as_ref().to_vec()))
    });
    let in_order = BTreeSet::from_iter(logged.chain(calls));
    in_order.into_iter().map(|(_, who, tick)| (who, serde_json::from_slice(&tick).unwrap())).collect()
}

/// What the commits mean by the guarantee. It does not read the timers table.
#[derive(Default)]
struct Model {
    /// The latest scheduling of each timer that is not cancelled.
    current: BTreeMap<String, Tick>,
    scheduled: BTreeSet<Tick>,
    /// Whether a claim has come first, or a cancel or a move.
    takes_effect: BTreeMap<Tick, bool>,
    effects: Vec<(String, Tick)>,
}

impl Model {
    fn commit(&mut self, who: &str, tick: Tick) {
        match who {
            "sets" => self.replace(&tick.timer.clone(), Some(tick)),
            "cancels" => self.replace(&tick.timer, None),
            "emits" => _ = self.scheduled.insert(tick),
            _ => {
                self.takes_effect.entry(tick.clone()).or_insert(true);
                if who == "renews"
                    && self.current.get(&tick.timer) == Some(&tick)
                    && (tick.next().is_some() || tick.cancels())
                {
                    self.replace(&tick.timer, tick.next());
                }
                self.effects.push((who.to_owned(), tick));
            }
        }
    }

    fn replace(&mut self, timer: &str, next: Option<Tick>) {
        if let Some(earlier) = self.current.remove(timer) {
            self.takes_effect.entry(earlier).or_insert(false);
        }
        self.scheduled.extend(next.clone());
        self.current.extend(next.map(|next| (timer.to_owned(), next)));
    }
}

impl Flaw {
    /// Changes a transaction.
    pub(crate) fn weaken(self, actions: &mut Vec<TransactWriteItem>) {
        let receipt = actions[0].put().map_or("", |put| string(&put.item, "oncebox_receipt"));
        if self == Self::UncheckedDrop && receipt.contains(r#""cancelled":true"#) {
            actions.truncate(1);
        }
        let has_mark =
            actions.iter().filter_map(|action| action.put()).any(|put| string(&put.item, "pk").starts_with(MARK));
        for put in actions.iter_mut().filter_map(|action| action.put.as_mut()).filter(|put| put.table_name == TIMERS) {
            if self == Self::NoMark && string(&put.item, "pk").starts_with(MARK) {
                put.item.insert("sk".to_owned(), text("elsewhere"));
            } else if !has_mark && put.condition_expression().is_some_and(|condition| condition.starts_with("fired_id"))
            {
                // An event that is claimed already sets its timer again.
                put.condition_expression.iter_mut().for_each(|condition| match self {
                    Self::BlindRepeat => condition.push_str(" OR attribute_not_exists(pk)"),
                    Self::ReplacesNewer => condition.push_str(" OR attribute_exists(pk)"),
                    Self::UncheckedDrop | Self::NoMark | Self::CancelsNewer | Self::FiredRowWaits => {}
                });
            }
        }
        if self == Self::CancelsNewer && !has_mark && actions.iter().any(logs_last_tick) {
            actions.iter_mut().for_each(delete_timer_blindly);
        }
        let updates = actions.iter_mut().filter_map(|action| action.update.as_mut());
        for update in updates.filter(|update| self == Self::FiredRowWaits && update.table_name == TIMERS) {
            let removed = update.expression_attribute_names.iter_mut().flat_map(|names| names.values_mut());
            removed.filter(|name| ["event_id", "created_at"].contains(&name.as_str())).for_each(|name| name.push('_'));
        }
    }
}

fn logs_last_tick(action: &TransactWriteItem) -> bool {
    let values = action.update().and_then(Update::expression_attribute_values);
    let texts = Vec::from_iter(values.iter().flat_map(|values| values.values()).filter_map(|value| value.as_s().ok()));
    texts.iter().any(|text| *text == "renews")
        && texts.iter().any(|text| serde_json::from_str(text).is_ok_and(|tick: Tick| tick.cancels()))
}

/// Turns the conditional cancel of a timer, or the check that stands for it, into a delete without a condition.
fn delete_timer_blindly(action: &mut TransactWriteItem) {
    let checked = action.condition_check().map(|check| (check.table_name(), check.key()));
    if let Some((TIMERS, key)) = checked.or(action.delete().map(|delete| (delete.table_name(), delete.key()))) {
        let delete = Delete::builder().table_name(TIMERS).set_key(Some(key.clone())).build().unwrap();
        *action = TransactWriteItem::builder().delete(delete).build();
    }
}

fn string<'a>(row: &'a Item, name: &str) -> &'a str {
    row.get(name).map(AttributeValue::as_s).and_then(Result::ok).map_or("", String::as_str)
}
