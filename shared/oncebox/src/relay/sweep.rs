//! One sweep of the outbox table.
//!
//! A sweep reads page after page while it publishes several chunks, so the scan sets its pace. Chunks have whole
//! aggregates, and therefore need no order among each other. Only the parts of a very large aggregate take turns.
//!
//! If the time ends, the next sweep continues with the first chunk that has unsent rows. Once such a sweep has read to the end
//! of the table, the next one starts at the beginning, so that one busy aggregate cannot starve the rows before it.
//!
//! A sweep claims no rows. Claims would let several sweepers share the work, but they cost a write per row, and need
//! rules for expired claims. If two sweeps overlap, they publish the same events, and consumers recognise the copies.
//!
//! [`Order`] says what gives a row its place at a FIFO destination. A sweep leaves a row that awaits the relay to it for
//! [`RELAY_WAIT`], because a delay raises an alarm and a swap does not. That holds with a sequence too, because the event of a timer
//! has none. After an outage, the relay also gets `SWEEP_AFTER_SECONDS` to receive the rows that only their arrival orders.
//!
//! A sweep also deletes the heads that it finds. The index of a table that keeps rows has none, and the TTL removes those.

use std::cmp::Reverse;
use std::collections::{BTreeMap, HashMap, HashSet};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use aws_sdk_dynamodb::types::AttributeValue;
use futures::stream::{FuturesUnordered, StreamExt};
use jiff::Timestamp;

use super::chunks::{Chunk, chunks};
use super::health::Health;
use super::order::{Order, RELAY_WAIT};
use super::publication::{Blocked, Publication};
use super::sender::{MIN_TIME, Sender};
use super::table::OutboxTable;
use crate::dynamodb::store::attributes::Attributes;
use crate::dynamodb::{Item, StoreError};
use crate::outbox::head::split_position;
use crate::outbox::{Destination, Format, Head, Routes, Row, names};
use crate::telemetry::Metrics;
use crate::time::Deadline;

/// Chunks that are published at the same time. Publishing a page takes about five times as long as reading it.
const CONCURRENT_CHUNKS: usize = 8;
/// No page is read while the bodies that are being published have more bytes.
const MAX_BYTES: usize = 8 * 1024 * 1024;
/// Reserved after the last read for publishing its rows.
const LAST_CHUNK_TIME: Duration = Duration::from_millis(500);
/// How long the index `pending` can lag behind its table: usually less than a second.
const INDEX_LAG: Duration = Duration::from_secs(10);
/// The age of rows that cannot be read or have no valid `created_at`, so that the alarm on the backlog reports them.
const UNKNOWN_AGE: Duration = Duration::from_secs(365 * 24 * 3600);
/// How many different errors a sweep logs.
const MAX_LOGGED_ERRORS: usize = 5;

/// The result of a sweep.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct Swept {
    /// Rows that were read.
    pub read: usize,
    /// Rows that every destination accepted.
    pub published: usize,
    /// Rows that were moved to quarantine, or may have been.
    pub quarantined: usize,
    /// Rows that were not accepted or have no route, and that the next sweep retries.
    pub failed: usize,
    /// Rows that were not sent, because they are too new, wait for an earlier row, or their destination is down.
    pub waiting: usize,
    /// Rows of other Regions, which the sweeper there publishes.
    pub other_regions: usize,
    /// Items that lack an attribute of an outbox row. They stay in the table until a person corrects or deletes them.
    pub unreadable: usize,
    /// Whether the sweep had the time for every row up to the end of the table. Otherwise, the next sweep continues it. If
    /// this one has continued another and has read to the end, the next one starts at the beginning.
    pub is_complete: bool,
    /// The age of the oldest row that is still unpublished, those of other Regions included. A row that cannot be read
    /// or has no valid `created_at` counts as a year old. A sweep that continues others includes what they found.
    pub backlog_age: Option<Duration>,
}

#[derive(Debug, Clone)]
pub(super) struct Settings {
    pub(super) sender: Sender,
    pub(super) table: OutboxTable,
    pub(super) routes: Arc<Routes>,
    pub(super) region: Option<Arc<str>>,
    pub(super) sweep_after: Duration,
    /// What firing a timer may store.
    pub(super) format: Format,
}

/// What a sweep tells the next one.
#[derive(Debug, Default)]
pub(super) struct Memory {
    start: Position,
    /// The age of the oldest unpublished row before `start`.
    backlog_age: Option<Duration>,
    /// When a sweep last found a row on which the relay was stuck, by the FIFO destination that it waited for.
    relay_stuck_at: HashMap<Destination, Timestamp>,
}

/// A place between two chunks (default: the beginning of the table).
#[derive(Debug, Clone, Default)]
struct Position {
    after: Option<Item>,
    /// Whether the aggregate of `after` was split, and so continues here.
    is_split: bool,
    /// The FIFO destinations that have not accepted every row of an aggregate that continues here.
    blocked: Blocked,
}

impl Position {
    /// Returns the aggregate whose rows were all read before this place.
    fn finished_aggregate(&self) -> Option<&AttributeValue> {
        self.after.as_ref().filter(|_| !self.is_split)?.get(names::PK)
    }
}

/// A chunk that is being published.
struct Job {
    /// Counts the chunks of a sweep from 0.
    number: usize,
    start: Position,
    bytes: usize,
    deadline: Deadline,
    /// Whether the next chunk must wait, because it continues an aggregate with a FIFO destination.
    is_continued: bool,
    /// The FIFO destinations for which the relay is probably still behind in the stream.
    catching_up: HashSet<Destination>,
    /// The aggregates whose heads are in the chunk.
    heads: Vec<String>,
}

struct JobResult {
    job: Job,
    swept: Swept,
    blocked: Blocked,
    is_cut_short: bool,
    /// The event id and the error of each row that has failed.
    failures: Vec<(String, String)>,
}

/// The rows of a sweep that have failed with the same error.
struct FailedRows {
    count: usize,
    first_event_id: String,
}

struct Sweep<'a> {
    settings: &'a Settings,
    health: &'a Health,
    relay_stuck_at: &'a mut HashMap<Destination, Timestamp>,
    swept: Swept,
    errors: BTreeMap<String, FailedRows>,
    /// The age of the oldest row that was read, published or not.
    oldest_read: Option<Duration>,
    /// Where the next chunk starts.
    position: Position,
    /// The first chunk whose time did not suffice.
    cut_short: Option<Job>,
    started: usize,
    finished: usize,
    running_bytes: usize,
    waits_for_aggregate: bool,
}

/// Sweeps the table from where the last sweep stopped, and writes the metrics.
pub(super) async fn run(settings: &Settings, memory: &mut Memory, deadline: Deadline) -> Result<Swept, StoreError> {
    let mut sweep = Sweep {
        settings,
        health: &Health::default(),
        relay_stuck_at: &mut memory.relay_stuck_at,
        swept: Swept { backlog_age: memory.backlog_age.take(), ..Swept::default() },
        errors: BTreeMap::new(),
        oldest_read: None,
        position: std::mem::take(&mut memory.start),
        cut_short: None,
        started: 0,
        finished: 0,
        running_bytes: 0,
        waits_for_aggregate: false,
    };
    let continues_another = sweep.position.after.is_some();
    let result = sweep.publish_chunks(deadline).await;
    let has_read_to_end = sweep.swept.is_complete;
    sweep.swept.is_complete &= sweep.cut_short.is_none();
    sweep.log_errors();
    sweep.emit_metrics();
    let next = sweep.cut_short.map_or(sweep.position, |job| job.start);
    // If nothing was handled, the next sweep starts at the beginning, because the key may be the reason.
    let starts_over = sweep.started == 0 || continues_another && has_read_to_end;
    if !sweep.swept.is_complete && !starts_over && next.after.is_some() {
        (memory.start, memory.backlog_age) = (next, sweep.swept.backlog_age);
    }
    result.map(|()| sweep.swept)
}

impl Sweep<'_> {
    async fn publish_chunks(&mut self, deadline: Deadline) -> Result<(), StoreError> {
        let table = &self.settings.table;
        // The index contains only unpublished rows.
        let index = (table.keep_days > 0).then_some(names::PENDING);
        let read = |start: Option<Item>| {
            table.database.read(move || table.database.store().scan(&table.name, index, start.clone()))
        };
        let now = table.database.now();
        let reading_time = deadline.minus(LAST_CHUNK_TIME).max(deadline.halfway(now)).remaining(now);
        let mut chunks = pin!(chunks(self.position.after.clone(), read).take_until(tokio::time::sleep(reading_time)));
        // Its new rows wait for the next pass, because they would overtake those that the last sweep has left.
        let passed = self.position.finished_aggregate().cloned();
        let mut running = FuturesUnordered::new();
        let mut result = Ok(());
        loop {
            tokio::select! {
                biased;
                Some(finished) = running.next() => self.finish(finished),
                Some(chunk) = chunks.next(), if self.has_room() => match chunk {
                    Ok(mut chunk) => {
                        if let Some(passed) = &passed {
                            chunk.items.retain(|item| item.get(names::PK) != Some(passed));
                        }
                        if let Some((job, rows)) = self.start(chunk, deadline) {
                            running.push(job.publish(rows, self.settings, self.health));
                        }
                    }
                    Err(error) => result = Err(error),
                },
                else => return result,
            }
        }
    }

    /// The first chunk runs alone, so that a destination that is down gets few requests.
    fn has_room(&self) -> bool {
        let limit = if self.finished == 0 { 1 } else { CONCURRENT_CHUNKS };
        self.started - self.finished < limit && self.running_bytes < MAX_BYTES && !self.waits_for_aggregate
    }

    fn start(&mut self, chunk: Chunk, deadline: Deadline) -> Option<(Job, Vec<Row>)> {
        self.swept.read += chunk.read;
        self.swept.is_complete = chunk.is_last;
        if chunk.items.is_empty() {
            return None;
        }
        let now = self.settings.table.database.now();
        let heads = chunk.items.iter().filter(|item| Head::is(*item)).filter_map(|head| head.string(names::PK));
        let heads: Vec<String> = heads.map(Into::into).collect();
        self.swept.read = self.swept.read.saturating_sub(heads.len());
        let mut rows = self.read_rows(chunk.items, now);
        // Rows without a position are later, because the relay stores positions in order.
        rows.sort_by_cached_key(|row| (row.stream_position.is_none(), row.stream_position.clone()));
        let catching_up = self.catching_up(&rows, now);
        let has_fifo = |row: &Row| self.settings.routes.has_fifo(&row.route, &row.event_type);
        let blocked = if chunk.is_split { self.position.blocked.clone() } else { HashSet::new() };
        let job = Job {
            number: self.started,
            start: std::mem::replace(
                &mut self.position,
                Position { after: chunk.end, is_split: chunk.is_split, blocked },
            ),
            bytes: rows.iter().map(|row| row.body.len()).sum(),
            // A slow destination must leave time for the next chunk.
            deadline: if chunk.is_last { deadline } else { deadline.halfway(now) },
            is_continued: chunk.is_split && rows.iter().any(has_fifo),
            catching_up,
            heads,
        };
        self.started += 1;
        self.running_bytes += job.bytes;
        self.waits_for_aggregate = job.is_continued;
        Some((job, rows))
    }

    /// Returns the FIFO destinations on which the relay was stuck so recently that its stream can still have their rows.
    fn catching_up(&mut self, rows: &[Row], now: Timestamp) -> HashSet<Destination> {
        for row in rows.iter().filter(|row| row.stream_position.is_some()) {
            let publication = Publication::new(row, self.settings.routes.destinations_of(row));
            self.relay_stuck_at.extend(publication.missing_fifo().map(|destination| (destination.clone(), now)));
        }
        self.relay_stuck_at.retain(|_, stuck_at| now < Deadline::after(*stuck_at, self.settings.sweep_after).instant());
        self.relay_stuck_at.keys().cloned().collect()
    }

    fn finish(&mut self, JobResult { job, swept, blocked, is_cut_short, failures }: JobResult) {
        self.finished += 1;
        self.running_bytes -= job.bytes;
        self.swept.published += swept.published;
        self.swept.quarantined += swept.quarantined;
        self.swept.failed += swept.failed;
        self.swept.waiting += swept.waiting;
        self.swept.backlog_age = self.swept.backlog_age.max(swept.backlog_age);
        for (first_event_id, error) in failures {
            self.errors.entry(error).or_insert(FailedRows { count: 0, first_event_id }).count += 1;
        }
        if job.is_continued {
            self.position.blocked.extend(blocked);
            self.waits_for_aggregate = false;
        }
        // If the first chunk only fails, returning to it would keep every sweep from the rest of the table.
        let is_stuck = job.number == 0 && swept.published == 0 && swept.failed > 0;
        if is_cut_short && !is_stuck && self.cut_short.as_ref().is_none_or(|other| job.number < other.number) {
            self.cut_short = Some(job);
        }
    }

    /// Reads the unpublished rows of this Region. Each item is dropped at once, so that only one copy of the bodies
    /// remains.
    fn read_rows(&mut self, items: Vec<Item>, now: Timestamp) -> Vec<Row> {
        let swept = &mut self.swept;
        let mut rows = Vec::new();
        for item in items.into_iter().filter(|item| Row::published_at(item).is_none()) {
            let row = match Row::from_item(&item) {
                Ok(row) => row,
                Err(attribute) => {
                    // One line per sweep, because such rows stay until a person corrects them.
                    if swept.unreadable == 0 {
                        let (aggregate, event_id) = (item.string(names::PK), item.string(names::SK));
                        tracing::error!(
                            aggregate = aggregate.as_deref(),
                            event_id = event_id.as_deref(),
                            "an outbox row has no valid {attribute:?}, so its event is not published; correct or delete the row"
                        );
                    }
                    swept.unreadable += 1;
                    swept.backlog_age = Some(UNKNOWN_AGE);
                    continue;
                }
            };
            self.oldest_read = self.oldest_read.max(row.age(now));
            if row.is_of_other_region(self.settings.region.as_deref()) {
                swept.other_regions += 1;
                // That Region may have no sweeper.
                swept.backlog_age = swept.backlog_age.max(row.age(now));
            } else {
                rows.push(row);
            }
        }
        rows
    }

    /// Logs one line for each of the most frequent errors, because the same rows fail again in every sweep.
    fn log_errors(&self) {
        let mut errors: Vec<_> = self.errors.iter().collect();
        errors.sort_by_key(|(_, rows)| Reverse(rows.count));
        for (error, rows) in errors.into_iter().take(MAX_LOGGED_ERRORS) {
            tracing::warn!(
                events = rows.count,
                event_id = rows.first_event_id,
                error,
                "the event was not published; the next sweep tries again"
            );
        }
    }

    fn emit_metrics(&self) {
        let swept = &self.swept;
        let now = self.settings.table.database.now();
        let mut metrics = Metrics::new("sweep done", "relay", &self.settings.table.owner);
        metrics.count("Read", swept.read);
        metrics.count("Published", swept.published);
        metrics.count("Quarantined", swept.quarantined);
        metrics.count("Failed", swept.failed);
        metrics.count("Waiting", swept.waiting);
        metrics.count("Unreadable", swept.unreadable);
        metrics.count("Incomplete", usize::from(!swept.is_complete));
        metrics.count("PublishRequests", self.health.requests());
        // Every sweep that gets past its first aggregate states an age, because the alarm takes a missing one for a dead
        // sweeper. Rows after the last one that was read can be as old as those before it.
        let others = match self.oldest_read {
            Some(oldest) if !swept.is_complete => Some(oldest),
            _ => (swept.is_complete || self.started > 0).then_some(Duration::ZERO),
        };
        let age = swept.backlog_age.max(others);
        metrics.durations("BacklogAge", age.and_then(|age| u64::try_from(age.as_micros()).ok()));
        metrics.emit(now);
        self.health.emit_metrics(now);
    }
}

impl Job {
    async fn publish(self, rows: Vec<Row>, settings: &Settings, health: &Health) -> JobResult {
        let Settings { sender, table, .. } = settings;
        let now = table.database.now();
        let listed: HashSet<_> =
            rows.iter().filter_map(|row| split_position(row.commit_position.as_deref()?)).collect();
        let lacks_predecessor = |row: &Row| {
            let position = row.commit_position.as_deref().and_then(split_position);
            position.is_some_and(|(commit, index)| index > 0 && !listed.contains(&(commit, index - 1)))
        };
        let mut publications: Vec<Publication<'_>> =
            rows.iter().map(|row| self.publication(row, lacks_predecessor(row), settings, now)).collect();
        if !settings.sweep_after.is_zero() {
            leave_to_relay(&mut publications, now);
        }

        // A quarter of the time is reserved for removing published rows.
        let send_deadline = self.deadline.minus(self.deadline.remaining(now) / 4);
        sender.publish(&mut publications, send_deadline, health).await;
        let is_out_of_time = send_deadline.remaining(table.database.now()) < MIN_TIME;
        let heads = self.heads.iter().map(String::as_str).collect();
        let finished = table.finish(&publications, heads, self.deadline).await;
        let is_cut_short = is_out_of_time && !finished.unfinished.is_empty();
        let mut swept = Swept { published: finished.published, quarantined: finished.quarantined, ..Swept::default() };
        let mut failures = Vec::new();
        for (publication, reason) in finished.unfinished {
            swept.backlog_age = swept.backlog_age.max(publication.row.age(now).or(Some(UNKNOWN_AGE)));
            if publication.has_error() || publication.destinations.is_empty() {
                swept.failed += 1;
                failures.push((publication.row.event_id.clone(), reason));
            } else {
                swept.waiting += 1;
            }
        }
        let blocked = publications.iter().flat_map(Publication::blocks).collect();
        JobResult { job: self, swept, blocked, is_cut_short, failures }
    }

    /// Selects the destinations to which the row is sent now. The relay leaves only standard destinations to the
    /// sweeper, and still retries the others. `lacks_predecessor` says that the scan has not found the previous row of its commit.
    fn publication<'a>(
        &self,
        row: &'a Row,
        lacks_predecessor: bool,
        settings: &'a Settings,
        now: Timestamp,
    ) -> Publication<'a> {
        // A scan can miss a new row, because DynamoDB applies the items of a commit one by one, and updates an index later.
        let min_age = if settings.table.keep_days > 0 || lacks_predecessor {
            settings.sweep_after.max(INDEX_LAG)
        } else {
            settings.sweep_after
        };
        // A row must not wait because its time is wrong.
        let is_old = row.age(now).is_none_or(|age| age >= min_age);
        let mut publication = Publication::new(row, settings.routes.destinations_of(row));
        let only_stream_has_order = match publication.order {
            Order::ReceivedHead | Order::HeadPosition | Order::RecordPosition | Order::Sequence => false,
            Order::AwaitsRelay | Order::Passed | Order::Arrival => row.sequence.is_none() && is_in_stream(row, now),
        };
        let is_due = |destination: &Destination| match destination.is_fifo() {
            true => is_old && !(only_stream_has_order && self.catching_up.contains(destination)),
            false => is_old || row.accepted.is_some(),
        };
        publication.hold_back(|destination| !is_due(destination));
        publication.behind(&self.start.blocked)
    }
}

/// Makes the rows whose order only the relay knows wait at their FIFO destinations.
///
/// A scan is no snapshot. After it has read one row, the relay can store the positions of that row and of the next. So a row with a
/// position waits too, if the scan has read it after a row that waits.
fn leave_to_relay(publications: &mut [Publication<'_>], now: Timestamp) {
    let awaits_relay = |publication: &Publication<'_>| {
        publication.order == Order::AwaitsRelay && publication.lacks_fifo() && is_in_stream(publication.row, now)
    };
    let mut first_awaiting = HashMap::<&str, &str>::new();
    for Publication { row, .. } in publications.iter().filter(|publication| awaits_relay(publication)) {
        let first = first_awaiting.entry(&row.aggregate).or_insert(&row.event_id);
        *first = row.event_id.as_str().min(first);
    }
    for publication in publications {
        let row = publication.row;
        let is_read_later = first_awaiting.get(&*row.aggregate).is_some_and(|first| *first < &*row.event_id);
        if awaits_relay(publication) || row.stream_position.is_some() && is_read_later {
            publication.hold_back(Destination::is_fifo);
        }
    }
}

/// Returns whether the relay can still receive the row's record in time.
fn is_in_stream(row: &Row, now: Timestamp) -> bool {
    row.age(now).is_some_and(|age| age < RELAY_WAIT)
}
