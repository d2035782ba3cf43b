//! The events, their handlers, and the tables that they write.

use std::borrow::Cow;
use std::collections::HashMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use aws_sdk_dynamodb::error::BuildError;
use aws_sdk_dynamodb::types::{ConditionCheck, Update};
use oncebox::consumer::{Consumer, HandlerError};
use oncebox::dynamodb::Database;
use oncebox::dynamodb::Table;
use oncebox::effect::{Effects, OnConditionFailed, Reads, Upsert, UpsertNext};
use oncebox::event::{Event, Message};
use oncebox_testing::{MemoryQueue, item, number, text};
use oncebox_tests::sdk_action;
use serde::{Deserialize, Deserializer, Serialize};

use super::scenario::{Kind, Scenario};

/// The message of intended panics.
pub(crate) const PANIC: &str = "the event demands a panic";

/// The tables of the handlers, with their partition keys.
pub(crate) const TABLES: [(&str, &str); 4] =
    [("effects", "id"), ("accounts", "id"), ("versions", "id"), ("sequences", "id")];

/// An event that tells its handler what to do.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Task {
    /// The id of its effect.
    pub(crate) name: String,
    pub(crate) kind: Kind,
    pub(crate) account: Option<String>,
    #[serde(deserialize_with = "panic_if_true")]
    pub(crate) panics: bool,
}

fn panic_if_true<'de, D: Deserializer<'de>>(deserializer: D) -> Result<bool, D::Error> {
    let panics = bool::deserialize(deserializer)?;
    assert!(!panics, "{PANIC}");
    Ok(panics)
}

/// An event with the version of its entity.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Moved {
    pub(crate) account: String,
    pub(crate) version: u64,
}

/// An event in a sequence without gaps.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Counted {
    pub(crate) account: String,
    pub(crate) sequence: u64,
}

impl Event for Task {
    const TYPE: &'static str = "Task";
    const AGGREGATE_TYPE: &'static str = "Thing";

    fn aggregate_id(&self) -> Cow<'_, str> {
        Cow::Borrowed(&self.name)
    }
}

impl Event for Moved {
    const TYPE: &'static str = "Moved";
    const AGGREGATE_TYPE: &'static str = "Thing";

    fn aggregate_id(&self) -> Cow<'_, str> {
        Cow::Borrowed(&self.account)
    }
}

impl Event for Counted {
    const TYPE: &'static str = "Counted";
    const AGGREGATE_TYPE: &'static str = "Thing";

    fn aggregate_id(&self) -> Cow<'_, str> {
        Cow::Borrowed(&self.account)
    }
}

/// How often the handler ran, in total and for each effect.
#[derive(Debug, Default)]
pub(crate) struct Runs {
    total: u64,
    by_name: HashMap<String, u64>,
}

pub(crate) type SharedRuns = Arc<Mutex<Runs>>;

pub(crate) fn consumer(
    scenario: &Scenario,
    database: &Database,
    delays: &MemoryQueue,
    runs: &SharedRuns,
) -> Consumer<SharedRuns> {
    let mut builder = Consumer::with_state("prop", database.clone(), Arc::clone(runs))
        .inbox("inbox")
        .queue(Arc::new(delays.clone()))
        .concurrency(scenario.concurrency)
        .acknowledge_unhandled()
        .on_unhandled(|_| None)
        .on(perform)
        .on(moved)
        .on(counted);
    if scenario.has_quarantine {
        builder = builder.quarantine("quarantine");
    }
    if scenario.messages.len().is_multiple_of(2) {
        builder = builder.remember_in_items_only();
    }
    builder.build().unwrap()
}

async fn perform(event: Message<Task>, reads: Reads, runs: SharedRuns) -> Result<Effects, HandlerError> {
    let (total, run) = {
        let mut runs = runs.lock().unwrap();
        runs.total += 1;
        let total = runs.total;
        let run = runs.by_name.entry(event.name.clone()).or_default();
        *run += 1;
        (total, *run)
    };
    let mut effect = increment("effects", &event.name)?;
    effect.update_expression = "SET run = :run ADD n :one".to_owned();
    effect.expression_attribute_values.get_or_insert_default().insert(":run".to_owned(), number(total));
    let effects = Effects::new().update(effect);
    let missing = || {
        let check = ConditionCheck::builder().table_name("accounts").key("id", text("missing"));
        check.condition_expression("attribute_exists(id)").build()
    };
    match event.kind {
        Kind::Empty => return Ok(Effects::new()),
        Kind::Slow(millis) => tokio::time::sleep(Duration::from_millis(millis.into())).await,
        Kind::Fails(times) if run <= times.into() => return Err(HandlerError::transient("not now")),
        Kind::Panics(times) if run <= times.into() => panic!("{PANIC}"),
        Kind::Permanent => return Err(HandlerError::permanent("never")),
        Kind::OnlyOnce if reads.get(&Table::new("effects", ["id"]).unchecked(), &event.name).await?.is_some() => {
            return Err(HandlerError::permanent("the effect exists"));
        }
        Kind::Stale => return Ok(effects.write_or(sdk_action(missing()?), OnConditionFailed::Stale)),
        Kind::NeverTrue => {
            return Ok(effects.write_or(sdk_action(missing()?), OnConditionFailed::Permanent("never true".to_owned())));
        }
        _ => {}
    }
    Ok(match &event.account {
        Some(account) => effects.update(increment("accounts", account)?),
        None => effects,
    })
}

async fn moved(event: Message<Moved>, _: SharedRuns) -> Result<Upsert, HandlerError> {
    let key = item([("id", text(&event.account))]);
    Ok(Upsert::if_newer("versions", key, event.version).set("seen", number(event.version)))
}

async fn counted(event: Message<Counted>, _: SharedRuns) -> Result<UpsertNext, HandlerError> {
    let key = item([("id", text(&event.account))]);
    Ok(Upsert::next("sequences", key, event.sequence).add("n", number(1)))
}

fn increment(table: &str, id: &str) -> Result<Update, BuildError> {
    let update = Update::builder().table_name(table).key("id", text(id)).update_expression("ADD n :one");
    update.expression_attribute_values(":one", number(1)).build()
}
