//! The user's code and the operator's commands.

use std::future::ready;
use std::sync::Arc;
use std::time::Duration;

use aws_sdk_dynamodb::types::ConditionCheck;
use aws_sdk_dynamodb::types::TransactWriteItem;
use jiff::{SignedDuration, Timestamp};
use oncebox::consumer::{Consumer, HandlerError};
use oncebox::dynamodb::{Database, Table};
use oncebox::effect::{Change, Effects, OnConditionFailed};
use oncebox::event::{Event, Message};
use oncebox::operations::Timers;
use oncebox::outbox::{CommitError, Format, Outbox, Routes, Transaction};
use oncebox::relay::Sweeper;
use oncebox::time::Deadline;
use oncebox_testing::{MemoryPublisher, MemoryStore, SqsBatch, item, text};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::scenario::{CANCEL, Scenario, Sender};
use crate::code::{CHANGED_ITEM, CONSUMER, key};
use crate::message::{EVENTS, HANDLED, SOURCE, cloud_event};
use crate::world::{EFFECTS, INBOX, OUTBOX, QUARANTINE, START, TIMERS, string};

const ORDER: &str = "a";
const NAME: &str = "unpaid";
/// The timeout of the function that fires timers, which the other processes have too.
pub(super) const TIMEOUT: Duration = Duration::from_secs(120);

/// What a process is started for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Task {
    Command(usize),
    /// The last command, in a version that does not cancel.
    CommandAfterRollback,
    /// A run of the function that fires timers.
    Run,
    /// An operator reads the timer, which has this scheduling, and fires it.
    FireNow(usize),
    /// An operator reads the timer, which has this scheduling, and cancels it.
    Cancel(usize),
}

#[derive(Debug, Serialize, Deserialize)]
struct Expired {
    order: String,
    /// The command that scheduled it.
    name: String,
}
oncebox::event!(Expired = "Expired", aggregate "Order", id order);

/// Returns whether the library says that the task is done, or `None` if it does not know.
pub(super) async fn work(scenario: &Scenario, task: Task, database: Database, store: &MemoryStore) -> Option<bool> {
    let deadline = Deadline::after(database.now(), TIMEOUT);
    match task {
        Task::Command(command) if scenario.senders[command] == Sender::Renewal => {
            renew(scenario, command, database, store).await.then_some(true)
        }
        Task::Command(command) => send(scenario, command, true, database).await.then_some(true),
        Task::CommandAfterRollback => send(scenario, CANCEL, false, database).await.then_some(true),
        Task::Run => {
            let sweeper = Sweeper::new(database, Arc::new(MemoryPublisher::default()), OUTBOX, Routes::default());
            // After an error, the next run tries again.
            let _ = sweeper.fire_timers(TIMERS).format(Format::V10).sweep(deadline).await;
            None
        }
        Task::FireNow(_) | Task::Cancel(_) => {
            let timers = Timers::new(database, TIMERS);
            let timer = timers.get(&format!("Order#{ORDER}"), Expired::TYPE, NAME).await.ok()?;
            let Some(timer) = timer else { return Some(false) };
            match task {
                Task::FireNow(_) => timers.fire_now(&timer, deadline).await.ok(),
                _ => timers.cancel(&timer, deadline).await.ok(),
            }
        }
    }
}

/// Returns whether the command counts as carried out, so that nobody would send it again.
async fn send(scenario: &Scenario, command: usize, cancels: bool, database: Database) -> bool {
    let (name, due) = (EVENTS[command], time(scenario.due(command)));
    let record = move || Table::new(EFFECTS, ["id"]).item(name).set("event_name", name).or_create();
    macro_rules! with_timer {
        ($writes:expr) => {
            match command {
                CANCEL if cancels => $writes.cancel::<Expired>(ORDER, NAME),
                CANCEL => $writes,
                _ => $writes.schedule(NAME, due, Expired { order: ORDER.to_owned(), name: name.to_owned() }),
            }
        };
    }
    let outbox = Outbox::new(database.clone(), OUTBOX, SOURCE).timers(TIMERS).format(Format::V10);
    let builder = Consumer::with_state(CONSUMER, database.clone(), ()).inbox(INBOX).quarantine(QUARANTINE);
    let builder = builder.outbox(outbox.clone());
    let builder = match scenario.senders[command] {
        Sender::Producer => {
            let result = outbox.commit(with_timer!(Transaction::new().apply(record().if_absent()))).await;
            return matches!(result, Ok(_) | Err(CommitError::ConditionFailed { .. }));
        }
        Sender::Effects => {
            builder.on_type(HANDLED, move |_: Message<Value>| returns(with_timer!(Effects::new().apply(record()))))
        }
        Sender::Change => builder.on_type(HANDLED, move |_: Message<Value>| {
            returns(with_timer!(Change::once(EFFECTS, key(CHANGED_ITEM)).set("event_name", text(name))))
        }),
        Sender::Renewal => unreachable!("it has no event of its own"),
    };
    deliver(&builder.build().unwrap(), &cloud_event(command).to_string(), database.now()).await
}

/// Keeps the event of a scheduling among the rows, where it stands for a message in the queue.
pub(super) fn keep_tick(scheduling: usize, body: &str, store: &MemoryStore) {
    store.put_item(EFFECTS, item([("id", text(format!("tick {scheduling}"))), ("body", text(body))]));
}

/// Delivers the event of the previous scheduling to a handler that sets the timer again. Returns whether it is acknowledged.
async fn renew(scenario: &Scenario, command: usize, database: Database, store: &MemoryStore) -> bool {
    let (name, period) = (EVENTS[command], SignedDuration::from_millis(scenario.gap));
    let tick = move |event: Message<Expired>| {
        let recorded = Effects::new().apply(Table::new(EFFECTS, ["id"]).item(name).set("event_name", name).or_create());
        let next = Expired { order: ORDER.to_owned(), name: name.to_owned() };
        returns(recorded.schedule(NAME, event.occurred_at().unwrap() + period, next))
    };
    let builder = Consumer::with_state(CONSUMER, database.clone(), ()).inbox(INBOX).quarantine(QUARANTINE);
    let builder = builder.outbox(Outbox::new(database.clone(), OUTBOX, SOURCE).timers(TIMERS).format(Format::V10));
    let previous = store.item(EFFECTS, [&format!("tick {}", command - 1)]).unwrap();
    deliver(&builder.on(tick).build().unwrap(), string(&previous, "body").unwrap(), database.now()).await
}

/// Delivers the event of a timer twice. Its effect counts in the item that [`counter`] names.
pub(super) async fn consume(scenario: &Scenario, body: &str, database: Database) {
    let has_condition = scenario.has_rollback;
    let expire = move |event: Message<Expired>| {
        let effects =
            Effects::new().apply(Table::new(EFFECTS, ["id"]).item(counter(&event.name)).add("n", 1).or_create());
        let is_open = ConditionCheck::builder().table_name(EFFECTS).set_key(Some(key(EVENTS[CANCEL])));
        let is_open = is_open.condition_expression("attribute_not_exists(id)").build().unwrap();
        returns(if has_condition {
            effects.write_or(TransactWriteItem::builder().condition_check(is_open).build(), OnConditionFailed::Stale)
        } else {
            effects
        })
    };
    let builder = Consumer::with_state("expiry", database.clone(), ()).inbox(INBOX).quarantine(QUARANTINE);
    let consumer = builder.on(expire).build().unwrap();
    for _ in 0..2 {
        deliver(&consumer, body, database.now()).await;
    }
}

pub(super) fn counter(command: &str) -> String {
    format!("expired {command}")
}

/// Returns whether the message is acknowledged.
async fn deliver(consumer: &Consumer<()>, body: &str, now: Timestamp) -> bool {
    let event = SqsBatch::standard(CONSUMER).record("message", body).sent_at(now).to_json();
    !consumer.process(&event, Deadline::after(now, TIMEOUT)).await.unwrap()[0].is_retried()
}

fn returns<T: Send>(effects: T) -> impl Future<Output = Result<T, HandlerError>> + Send {
    ready(Ok(effects))
}

pub(super) fn time(millis: i64) -> Timestamp {
    START + SignedDuration::from_millis(millis)
}
