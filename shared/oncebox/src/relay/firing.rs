//! One run of the function that fires timers.
//!
//! A run reads each shard of the index `due` from its beginning, up to the time of the next run. It keeps no position, so it
//! finds a timer however late that was committed or indexed. It sleeps until an entry is due, and then reads the row, because
//! the index can be outdated.
//!
//! One transaction turns the row into a [fired row](crate::outbox::timer::fired), if it still has the same scheduling, and adds the event to
//! the outbox. Of overlapping runs and repeated requests, only the first therefore has an effect. A timer that fails stays for the
//! next run.
//!
//! A row that can never be fired moves to a shard of its own, which every run reads beside the others.

use std::collections::HashSet;
use std::sync::Mutex;
use std::time::Duration;

use aws_sdk_dynamodb::types::TransactWriteItem;
use futures::future::{FutureExt, OptionFuture, join, join_all};
use futures::stream::{self, StreamExt, TryStreamExt};
use jiff::Timestamp;
use tokio::sync::Semaphore;
use tokio::sync::mpsc::{UnboundedSender, unbounded_channel};

use super::sweep::{Settings, Swept};
use crate::dynamodb::store::attributes::{Attributes, UpdateExpression, number, string};
use crate::dynamodb::store::place::Place;
use crate::dynamodb::store::{check_size, item_bytes};
use crate::dynamodb::{Database, Item, StoreError, WriteError};
use crate::outbox::names::{EVENT_TYPE, PK, ROUTE};
use crate::outbox::timer::fired::FiredTimer;
use crate::outbox::timer::row::{DAMAGED_SHARD, Scheduling, due_at, key_of, names, not_built};
use crate::outbox::timer::turns::Turns;
use crate::outbox::{Heads, Row};
use crate::support::sync::lock;
use crate::telemetry::{Metrics, redacted_message};
use crate::time::Deadline;

/// The interval of the function's schedule.
pub(super) const DEFAULT_LOOK_AHEAD: Duration = Duration::from_secs(60);
/// Timers of one shard that fire at the same time.
const CONCURRENT_TIMERS: usize = 8;
/// Aggregates whose waiting timers fire at the same time, beside those of the shards.
const CONCURRENT_AGGREGATES: usize = 128;
/// Kilobytes of the rows that are in transactions at the same time, each of which makes several copies.
const MAX_KILOBYTES: usize = 8 * 1024;
/// How long one timer can take, so that a throttled one makes room for the next.
const TIMER_TIMEOUT: Duration = Duration::from_secs(5);
/// The same after a timer of its aggregate has failed. They share a partition, and thousands can be in front of the others.
const TIMEOUT_AFTER_FAILURE: Duration = Duration::from_millis(250);
/// When a run leaves its backlog to the next one, with which it would otherwise compete for every timer.
const HAND_OVER_AFTER: Duration = Duration::from_secs(62);

struct Firing<'a> {
    settings: &'a Settings,
    database: &'a Database,
    table: &'a str,
    /// Timers that are due by then belong to this run, in epoch milliseconds.
    until: i64,
    /// No timer starts to fire after this time.
    last_start: Timestamp,
    deadline: Deadline,
    kilobytes: Semaphore,
    /// The aggregates whose last timer has failed.
    failing: Mutex<HashSet<String>>,
    turns: Mutex<Turns>,
    swept: Mutex<Swept>,
}

enum Fate {
    Fired,
    /// The timer has fired in another run, or was cancelled or rescheduled.
    Gone,
    OtherRegion,
    Failed(String),
    Damaged(String),
}

/// Fires the timers of `table` that are due within `look_ahead`, and writes the metrics.
pub(super) async fn run(
    settings: &Settings,
    table: &str,
    look_ahead: Duration,
    deadline: Deadline,
) -> Result<Swept, StoreError> {
    settings.format.check("fires timers").map_err(|error| StoreError::new("Query", table, "request", error))?;
    let database = &settings.table.database;
    let now = database.now();
    let reserve = TIMER_TIMEOUT.min(deadline.remaining(now) / 4);
    let until = Deadline::after(now, look_ahead).min(deadline.minus(2 * reserve));
    let hand_over = Deadline::after(now, HAND_OVER_AFTER).max(Deadline::after(until.instant(), reserve / 4));
    let run = Firing {
        settings,
        database,
        table,
        until: until.instant().as_millisecond(),
        last_start: hand_over.min(deadline.minus(reserve)).instant(),
        deadline,
        kilobytes: Semaphore::new(MAX_KILOBYTES),
        failing: Mutex::default(),
        turns: Mutex::default(),
        swept: Mutex::new(Swept { is_complete: true, ..Swept::default() }),
    };
    // Timers that wait for a turn take no slot of their shard. This channel names their aggregates, and ends with the last shard.
    let (busy, mut received) = unbounded_channel();
    let shards = join_all((0..=DAMAGED_SHARD).map(|shard| run.fire_shard(shard, busy.clone())));
    drop(busy);
    let aggregates = stream::poll_fn(|context| received.poll_recv(context));
    let waiting = aggregates.for_each_concurrent(CONCURRENT_AGGREGATES, |aggregate| run.fire_waiting(aggregate));
    let (shards, ()) = join(shards, waiting.boxed()).await;
    let result = shards.into_iter().collect::<Result<(), _>>();
    let swept = std::mem::take(&mut *lock(&run.swept));

    let mut metrics = Metrics::new("timers done", "relay", &settings.table.owner);
    metrics.count("TimersFired", swept.published);
    metrics.count("TimersFailed", swept.failed + swept.unreadable);
    // The alarm takes a missing value for a failure, and a shard that was not read can have any lateness.
    metrics.seconds("TimerLateSeconds", result.is_ok().then(|| swept.backlog_age.unwrap_or_default()));
    metrics.emit(database.now());
    result.map(|()| swept)
}

impl Firing<'_> {
    async fn fire_shard(&self, shard: u8, busy: UnboundedSender<String>) -> Result<(), StoreError> {
        // The state is where the next page starts, or `None` after the last page.
        let pages = stream::try_unfold(Some(None), |start| async move {
            let Some(start) = start else { return Ok(None) };
            let read = || self.database.store().query_due(self.table, shard, self.until, Option::clone(&start));
            let page = self.in_time(self.deadline, "Query", self.database.read(read)).await?;
            Ok::<_, StoreError>(Some((stream::iter(page.items).map(Ok), page.next.map(Some))))
        });
        let entries = pages.try_flatten().try_take_while(|entry| std::future::ready(Ok(self.has_time_for(entry))));
        // After a failed read, the timers that were read before it still fire.
        // Without the box, the compiler cannot prove that the future is `Send`.
        let results = entries.boxed().map(|entry| async {
            self.fire_entry(entry?, &busy).await;
            Ok(())
        });
        results.buffer_unordered(CONCURRENT_TIMERS).fold(Ok(()), |all, one| std::future::ready(all.and(one))).await
    }

    fn has_time_for(&self, entry: &Item) -> bool {
        let has_time = self.database.now() <= self.last_start;
        if !has_time {
            self.leave_to_next_run(entry);
        }
        has_time
    }

    fn leave_to_next_run(&self, entry: &Item) {
        lock(&self.swept).is_complete = false;
        self.note_lateness(entry);
    }

    async fn fire_entry(&self, entry: Item, busy: &UnboundedSender<String>) {
        // The clock can be slower than the sleep.
        while let Some(wait) = self.time_until_due(&entry) {
            if self.database.now() > self.last_start || wait > self.deadline.remaining(self.database.now()) {
                return;
            }
            tokio::time::sleep(wait).await;
        }
        let aggregate = entry.string(PK).unwrap_or_default().into_owned();
        if lock(&self.turns).is_taken(&aggregate) {
            return self.wait_for_turn(entry);
        }
        let deadline = self.deadline_for(&aggregate);
        let Some(row) = self.read_due(&entry, deadline).await else { return };
        let text = |name| row.string(name).unwrap_or_default();
        if !self.settings.routes.has_fifo(&text(ROUTE), &text(EVENT_TYPE)) {
            return self.fire_row(row, deadline).await;
        }
        if !lock(&self.turns).take(&aggregate) {
            return self.wait_for_turn(entry);
        }
        self.fire_row(row, deadline).await;
        if !lock(&self.turns).free(&aggregate) {
            drop(busy.send(aggregate));
        }
    }

    fn wait_for_turn(&self, entry: Item) {
        lock(&self.turns).wait(entry).inspect(|latest| self.leave_to_next_run(latest));
    }

    /// Fires the timers that wait for the aggregate's turn, and reads the next row during each transaction.
    async fn fire_waiting(&self, aggregate: String) {
        let mut row = None;
        while row.is_some() || !lock(&self.turns).free(&aggregate) {
            let entry = lock(&self.turns).next(&aggregate).filter(|entry| self.has_time_for(entry));
            let deadline = self.deadline_for(&aggregate);
            let fired = OptionFuture::from(row.map(|row| self.fire_row(row, deadline)));
            let read = OptionFuture::from(entry.as_ref().map(|entry| self.read_due(entry, deadline)));
            row = join(fired, read).await.1.flatten().filter(|row| self.has_time_for(row));
        }
    }

    fn deadline_for(&self, aggregate: &str) -> Deadline {
        let timeout = if lock(&self.failing).contains(aggregate) { TIMEOUT_AFTER_FAILURE } else { TIMER_TIMEOUT };
        self.deadline.min(Deadline::after(self.database.now(), timeout))
    }

    /// Returns the row of an entry if it is still due, and otherwise counts the entry.
    async fn read_due(&self, entry: &Item, deadline: Deadline) -> Option<Item> {
        match self.in_time(deadline, "GetItem", self.database.get(self.table, key_of(entry))).await {
            Ok(Some(row)) if due_at(&row).is_some() && self.time_until_due(&row).is_none() => return Some(row),
            Ok(_) => self.count(Fate::Gone, entry),
            Err(error) => self.count(Fate::Failed(redacted_message(&error)), entry),
        }
        None
    }

    async fn fire_row(&self, row: Item, deadline: Deadline) {
        let outcome = tokio::time::timeout(deadline.remaining(self.database.now()), self.fire(&row, deadline)).await;
        self.count(outcome.unwrap_or_else(|_| Fate::Failed("DynamoDB did not respond in time".to_owned())), &row);
    }

    async fn fire(&self, row: &Item, deadline: Deadline) -> Fate {
        let kilobytes = u32::try_from(item_bytes(row) / 1024).unwrap_or_default();
        let _room = self.kilobytes.acquire_many(kilobytes).await;
        let event = match self.outbox_row(row) {
            Ok(event) => event,
            Err(problem) => return self.set_aside(row, problem, deadline).await,
        };
        if event.is_of_other_region(self.settings.region.as_deref()) {
            return Fate::OtherRegion;
        }
        let Settings { table, routes, .. } = self.settings;
        let heads = Heads { table: &table.name, routes };
        let sent = async {
            let (event, end) = self.end_waiting(event, row)?;
            let mut actions = vec![end, event.put(&table.name).map_err(not_built)?];
            heads.add(&[event], &mut actions, self.database.now()).map_err(not_built)?;
            check_size(&actions)
                .map_err(|problem| WriteError::Rejected { code: "size".into(), source: problem.into() })?;
            crate::support::fault::point("timer-before-fire");
            self.database.transact(&actions, deadline).await
        };
        match sent.await {
            Ok(()) => {
                crate::support::fault::point("timer-after-fire");
                Fate::Fired
            }
            Err(error) if error.condition_failed(0) => Fate::Gone,
            // A table with other keys is a mistake in the deployment, and not in this row.
            Err(error @ WriteError::Rejected { .. }) if !error.is_wrong_key() => {
                self.set_aside(row, redacted_message(&error), deadline).await
            }
            Err(error) => Fate::Failed(redacted_message(&error)),
        }
    }

    /// Returns the event as it is published, and the action that takes its timer out of the index.
    fn end_waiting(&self, event: Row, row: &Item) -> Result<(Row, TransactWriteItem), WriteError> {
        let (now, routes) = (self.database.now(), &self.settings.routes);
        // Only the function that has set the timer must know the limits of its destinations.
        let routes = (!routes.destinations_of(&event).is_empty()).then_some(&**routes);
        match FiredTimer::announce(&event, row, Place::of(self.table), routes, now) {
            Ok((event, fired)) => Ok((event, fired.update(row, self.table, now)?)),
            // A timer that was set in format 9 can lack the room for the extension.
            Err(_) => {
                tracing::warn!(
                    event_id = row.string(names::EVENT_ID).as_deref(),
                    "a timer fires without the extension firedtimer, which its event cannot take, so a cancel no longer drops that event"
                );
                Ok((event, Scheduling::of(row).delete(self.table)?))
            }
        }
    }

    /// Returns the outbox row of a timer, which is new now, or what the timer's row lacks.
    fn outbox_row(&self, row: &Item) -> Result<Row, String> {
        let event = row.string(names::EVENT_ID).ok_or(names::EVENT_ID).and_then(|_| Row::read(row));
        let event = event.map_err(|attribute| format!("the row has no valid {attribute:?}"))?;
        let (event_id, created_at) = (self.database.new_id().to_string(), self.database.now().as_millisecond());
        Ok(Row { event_id, created_at, is_direct: false, ..event })
    }

    /// Moves a row that cannot be fired to the shard of damaged timers.
    async fn set_aside(&self, row: &Item, problem: String, deadline: Deadline) -> Fate {
        if row.number(names::DUE_SHARD) == Some(DAMAGED_SHARD) {
            return Fate::Damaged(problem);
        }
        let update = UpdateExpression::default()
            .set(names::DUE_SHARD, number(DAMAGED_SHARD))
            .set(names::PROBLEM, string(&problem));
        let moved = async { self.database.update(&Scheduling::of(row).update(self.table, update)?, deadline).await };
        match moved.await {
            Ok(()) => Fate::Damaged(problem),
            Err(error) if error.condition_failed(0) => Fate::Gone,
            Err(error) => Fate::Damaged(format!("{problem}, and was not set aside: {}", redacted_message(&error))),
        }
    }

    /// Counts the outcome, and logs the first problem of each kind, because the next run finds the same ones.
    fn count(&self, outcome: Fate, row: &Item) {
        if !matches!(outcome, Fate::Gone) {
            self.note_lateness(row);
        }
        let (aggregate, event_id) = (row.string(PK), row.string(names::EVENT_ID));
        let (aggregate, event_id) = (aggregate.as_deref(), event_id.as_deref());
        let mut swept = lock(&self.swept);
        swept.read += 1;
        match outcome {
            Fate::Fired => {
                swept.published += 1;
                lock(&self.failing).remove(aggregate.unwrap_or_default());
                tracing::debug!(aggregate, event_id, "timer fired");
            }
            Fate::Gone => {}
            Fate::OtherRegion => swept.other_regions += 1,
            Fate::Failed(error) => {
                swept.failed += 1;
                lock(&self.failing).insert(aggregate.unwrap_or_default().to_owned());
                if swept.failed == 1 {
                    tracing::warn!(
                        aggregate,
                        event_id,
                        error,
                        "a timer may not have fired; if it still waits, the next run tries again"
                    );
                }
            }
            Fate::Damaged(error) => {
                swept.unreadable += 1;
                if swept.unreadable == 1 {
                    tracing::error!(
                        aggregate,
                        event_id,
                        error,
                        "a timer cannot be fired; correct its row, or cancel it"
                    );
                }
            }
        }
    }

    fn note_lateness(&self, row: &Item) {
        let late = due_at(row).map(|due_at| self.database.now().as_millisecond().saturating_sub(due_at));
        let late = late.and_then(|millis| u64::try_from(millis).ok()).map(Duration::from_millis);
        let mut swept = lock(&self.swept);
        swept.backlog_age = swept.backlog_age.max(late);
    }

    /// Returns `None` if the timer is due.
    fn time_until_due(&self, row: &Item) -> Option<Duration> {
        let millis = due_at(row)?.saturating_sub(self.database.now().as_millisecond());
        u64::try_from(millis).ok().filter(|millis| *millis > 0).map(Duration::from_millis)
    }

    async fn in_time<T>(
        &self,
        deadline: Deadline,
        operation: &'static str,
        read: impl Future<Output = Result<T, StoreError>>,
    ) -> Result<T, StoreError> {
        let response = tokio::time::timeout(deadline.remaining(self.database.now()), read).await;
        response.map_err(|elapsed| StoreError::new(operation, self.table, "timeout", elapsed))?
    }
}
