//! The operator's view of the timers table.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use futures::future::try_join_all;
use futures::stream::{self, StreamExt, TryStreamExt};

use crate::dynamodb::store::PAGE_SIZE;
use crate::dynamodb::store::attributes::{Attributes, UpdateExpression, number, string, strings};
use crate::dynamodb::{Database, Item, Page, Query, StoreError, WriteError};
use crate::effect::TimerKey;
use crate::event::Envelope;
use crate::outbox::names::{BODY, CREATED_AT, EVENT_TYPE, PK, ROUTE, SK};
use crate::outbox::timer::fired::{FiredTimer, mark_key};
use crate::outbox::timer::row::{DAMAGED_SHARD, Scheduling, due_at, key_of, names, not_built};
use crate::time::Deadline;

const CONCURRENT_READS: usize = 16;

/// For each shard, the last entry that was listed: `pk`, `sk` and `due_at`.
type Cursor = BTreeMap<u8, (String, String, String)>;

/// Lists, fires and cancels the timers that wait in a table.
#[derive(Debug, Clone)]
pub struct Timers {
    database: Database,
    table: Arc<str>,
    includes_fired: bool,
}

/// A timer that waits, or [has fired](Timers::including_fired). What a damaged or a fired row lacks is empty or 0.
#[derive(Clone, PartialEq, derive_more::Debug)]
#[non_exhaustive]
pub struct Timer {
    /// `{aggregate type}#{aggregate id}`.
    pub aggregate: String,
    /// The event type.
    pub event_type: String,
    /// The name under which the timer was scheduled.
    pub name: String,
    /// The id that the event has when it is published.
    pub event_id: String,
    /// The name of the route.
    pub route: String,
    /// The event as JSON, as it is published.
    #[debug("<{} bytes>", body.len())]
    pub body: String,
    /// When the timer fires, in epoch milliseconds.
    pub due_at: i64,
    /// When the timer was scheduled, in epoch milliseconds.
    pub created_at: i64,
    /// Why the last attempt could not fire the timer, if its row is damaged.
    pub problem: Option<String>,
    /// When the timer has fired, in epoch milliseconds, or `None` if it waits.
    pub fired_at: Option<i64>,
    #[debug(skip)]
    scheduling: Scheduling,
}

/// One page of [`Timers::list`].
#[derive(Debug, Clone, PartialEq)]
#[non_exhaustive]
pub struct TimerPage {
    /// The timers, the soonest first.
    pub timers: Vec<Timer>,
    /// What to pass as `after` for the next page, or `None` after the last page.
    pub next: Option<String>,
}

impl Timer {
    fn read(row: &Item) -> Self {
        let text = |name| row.string(name).unwrap_or_default().into_owned();
        let sort_key = text(SK);
        let (type_in_key, name) = sort_key.split_once('#').unwrap_or((&sort_key, ""));
        Self {
            aggregate: text(PK),
            event_type: row.string(EVENT_TYPE).as_deref().unwrap_or(type_in_key).to_owned(),
            name: name.to_owned(),
            event_id: row.string(names::FIRED_ID).map_or_else(|| text(names::EVENT_ID), Into::into),
            route: text(ROUTE),
            body: text(BODY),
            due_at: due_at(row).unwrap_or_default(),
            created_at: row.number(CREATED_AT).unwrap_or_default(),
            problem: row.string(names::PROBLEM).map(Into::into),
            fired_at: row.string(names::FIRED_ID).map(|_| row.number(names::FIRED_AT).unwrap_or_default()),
            scheduling: Scheduling::of(row),
        }
    }
}

impl Timers {
    /// Uses the timers table `table`.
    #[must_use]
    pub fn new(database: Database, table: impl Into<Arc<str>>) -> Self {
        Self { database, table: table.into(), includes_fired: false }
    }

    /// Lets [`of`](Self::of) and [`get`](Self::get) also return the timers that have fired in the last 90 days, and were not set
    /// again. A [`cancel`](Self::cancel) drops the event of such a timer, unless a consumer [has claimed it](Self::is_claimed).
    #[must_use]
    pub fn including_fired(self) -> Self {
        Self { includes_fired: true, ..self }
    }

    fn includes(&self, timer: &Timer) -> bool {
        self.includes_fired || timer.fired_at.is_none()
    }

    /// Returns whether a consumer has committed effects or stored a call for the event of a timer. Every consumer then applies it.
    ///
    /// # Errors
    /// Returns [`StoreError`] if the read failed.
    pub async fn is_claimed(&self, event_id: &str) -> Result<bool, StoreError> {
        Ok(self.database.get(&self.table, mark_key(event_id)).await?.is_some())
    }

    /// Returns whether a timer of this table has fired the event, and was cancelled or set again before any consumer claimed it.
    ///
    /// # Errors
    /// Returns [`StoreError`] if a read failed.
    pub async fn is_cancelled(&self, event: &Envelope) -> Result<bool, StoreError> {
        let Some(timer) = FiredTimer::of(event, &self.table, self.database.now()) else { return Ok(false) };
        let row = self.database.get(&self.table, timer.row_key()).await?;
        Ok(!row.is_some_and(|row| timer.is_in(&row)) && !self.is_claimed(&event.id).await?)
    }

    /// Returns at most `limit` timers, and at most 200, the soonest first. The list comes from an index, so a timer of the
    /// last second can be missing.
    ///
    /// # Errors
    /// Returns [`StoreError`] if a read failed, or with the code `key` if `after` is not the `next` of a page.
    pub async fn list(&self, after: Option<&str>, limit: usize) -> Result<TimerPage, StoreError> {
        let invalid = |error| StoreError::new("Query", &self.table, "key", error);
        let mut cursor: Cursor = after.map(serde_json::from_str).transpose().map_err(invalid)?.unwrap_or_default();
        let limit = limit.clamp(1, PAGE_SIZE);
        let mut shards = try_join_all((0..=DAMAGED_SHARD).map(|shard| self.head(shard, &cursor, limit))).await?;
        let mut entries = Vec::new();
        while entries.len() < limit {
            let heads = (0..).zip(&mut shards).filter(|(_, entries)| !entries.is_empty());
            let soonest = heads.min_by_key(|(_, entries)| entries.front().and_then(due_at));
            let Some((shard, entry)) = soonest.and_then(|(shard, entries)| Some((shard, entries.pop_front()?))) else {
                break;
            };
            let text = |name| entry.string(name).or(entry.number_text(name)).unwrap_or_default().into_owned();
            cursor.insert(shard, (text(PK), text(SK), text(names::DUE_AT)));
            entries.push(entry);
        }
        let read = |entry: Item| async move {
            let row = self.database.get(&self.table, key_of(&entry)).await?;
            // A rescheduled timer has another place in the list.
            Ok::<_, StoreError>(row.filter(|row| due_at(row) == due_at(&entry)).as_ref().map(Timer::read))
        };
        let timers: Vec<_> = stream::iter(entries).map(read).buffered(CONCURRENT_READS).try_collect().await?;
        let has_more = shards.iter().any(|entries| !entries.is_empty());
        let next = has_more.then(|| serde_json::to_string(&cursor)).transpose().map_err(invalid)?;
        Ok(TimerPage { timers: timers.into_iter().flatten().collect(), next })
    }

    /// Reads the entries of a shard after the cursor, until it has more than `limit`.
    async fn head(&self, shard: u8, cursor: &Cursor, limit: usize) -> Result<VecDeque<Item>, StoreError> {
        let mut start = cursor.get(&shard).map(|(pk, sk, due_at)| {
            let mut key = strings([(PK, pk), (SK, sk)]);
            key.extend([(names::DUE_SHARD.to_owned(), number(shard)), (names::DUE_AT.to_owned(), number(due_at))]);
            key
        });
        let mut entries = VecDeque::new();
        loop {
            let read = || self.database.store().query_due(&self.table, shard, i64::MAX, start.clone());
            let page = self.database.read(read).await?;
            entries.extend(page.items);
            start = page.next;
            if start.is_none() || entries.len() > limit {
                return Ok(entries);
            }
        }
    }

    /// Returns all timers of an aggregate such as `Order#o-1`, the soonest first.
    ///
    /// # Errors
    /// Returns [`StoreError`] if a read failed.
    pub async fn of(&self, aggregate: &str) -> Result<Vec<Timer>, StoreError> {
        let query = Query { table: &self.table, index: None, key: PK, value: aggregate };
        let read = |start: Option<Item>| self.database.read(move || self.database.store().query(query, start.clone()));
        let mut timers: Vec<_> = Page::all(read).await?.iter().map(Timer::read).collect();
        timers.retain(|timer| self.includes(timer));
        timers.sort_by_key(|timer| timer.due_at);
        Ok(timers)
    }

    /// Returns one timer, or `None` if it does not wait.
    ///
    /// # Errors
    /// Returns [`StoreError`] if the read failed.
    pub async fn get(&self, aggregate: &str, event_type: &str, name: &str) -> Result<Option<Timer>, StoreError> {
        let key =
            TimerKey { aggregate: aggregate.to_owned(), event_type: event_type.to_owned(), name: name.to_owned() };
        Ok(self
            .database
            .get(&self.table, key.item())
            .await?
            .as_ref()
            .map(Timer::read)
            .filter(|timer| self.includes(timer)))
    }

    /// Makes the timer due now, which becomes the time of its event. The next run of the firing function fires it.
    ///
    /// Returns `false` if the timer has fired, or was cancelled or rescheduled, since it was read.
    ///
    /// # Errors
    /// Returns [`WriteError`] if the write was not confirmed. It is safe to repeat.
    pub async fn fire_now(&self, timer: &Timer, deadline: Deadline) -> Result<bool, WriteError> {
        if timer.fired_at.is_some() {
            return Ok(false);
        }
        let now = self.database.now();
        let mut update = UpdateExpression::default().set(names::DUE_AT, number(timer.due_at.min(now.as_millisecond())));
        if timer.due_at > now.as_millisecond()
            && let Ok(mut event) = Envelope::parse(&timer.body)
        {
            event.time = now.to_string();
            update = update.set(BODY, string(event.to_json().map_err(not_built)?));
        }
        was_unchanged(self.database.update(&timer.scheduling.update(&self.table, update)?, deadline).await)
    }

    /// Deletes the timer. Returns `false` if it has fired, or was cancelled or rescheduled, since it was read.
    ///
    /// # Errors
    /// Returns [`WriteError`] if the write was not confirmed. It is safe to repeat.
    pub async fn cancel(&self, timer: &Timer, deadline: Deadline) -> Result<bool, WriteError> {
        was_unchanged(self.database.transact(&[timer.scheduling.delete(&self.table)?], deadline).await)
    }
}

fn was_unchanged(result: Result<(), WriteError>) -> Result<bool, WriteError> {
    match result {
        Err(error) if error.condition_failed(0) => Ok(false),
        result => result.map(|()| true),
    }
}
