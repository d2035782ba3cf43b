//! Finds the rows that a batch of stream records makes due, in the order in which a FIFO destination must get them.
//!
//! Most rows are due with their own record. A row that a [head](crate::outbox::head) lists is due with the head's record instead, if
//! this relay sends it to a FIFO destination. Its own record can be in the same batch, in another batch or in another shard, so the
//! relay reads the rows that the batch lacks.
//!
//! That read can miss a row because it is published already, or because DynamoDB is still applying it. So a listed row is gone only
//! if a read misses it after DynamoDB has accepted its key in `TransactGetItems`. If the relay cannot find out, Lambda must deliver
//! the head again, and the later rows of its aggregate wait. The same holds for the rows that exceed [`MAX_READ_BYTES`].

use std::borrow::Cow;
use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use tokio::time::Instant;

use super::sender::send_all;
use super::stream::{Place, RowChange, StreamRecord};
use super::table::OutboxTable;
use crate::dynamodb::database::applied::MAX_WAIT;
use crate::dynamodb::store::attributes::strings;
use crate::dynamodb::{Item, StoreError};
use crate::outbox::{DIRECT_TIME, Routes, Row, names};
use crate::telemetry::redacted_message;
use crate::time::Deadline;

/// The age from which a row may have been published already, because Lambda delivers its record again or the sweeper
/// was faster.
const READ_AFTER: Duration = Duration::from_secs(2);
/// Reads that are sent at the same time.
const CONCURRENT_READS: usize = 32;
/// No further row that the batch lacks is read once those rows have so many bytes. A transaction has at most 4 MB, so each
/// delivery reads at least one head's rows.
const MAX_READ_BYTES: usize = 8 * 1024 * 1024;

/// What a batch asks the relay to do.
#[derive(Default)]
pub(super) struct DueRows<'a> {
    pub(super) unpublished: Vec<(Place<'a>, Cow<'a, Row>)>,
    /// The rows that their producers have published and deleted.
    pub(super) deleted: Vec<&'a Row>,
    /// The listed rows whose state is unknown, and why. The later rows of their aggregates are not among the others.
    pub(super) unread: Vec<(Place<'a>, String)>,
    pub(super) already_published: usize,
    /// Records that name no row for this relay, or that the batch has twice.
    pub(super) ignored: usize,
    pub(super) unreadable: usize,
}

/// A row that a record names.
struct NamedRow<'a> {
    place: Place<'a>,
    aggregate: &'a str,
    sort_key: &'a str,
    /// The row as it was inserted, if the batch has that record.
    inserted: Option<&'a Row>,
}

/// The state of a row in the table, which can be newer than its stream record.
enum StoredRow {
    Unpublished(Box<Row>),
    Published,
    Deleted,
    /// It lacks an attribute, which the sweeper reports.
    Damaged,
    Unknown(String),
}

impl<'a> DueRows<'a> {
    /// Returns the rows of a batch, and reads those that the batch lacks or that may be published already.
    ///
    /// A filter in the stream's mapping could hide the rows that producers publish themselves. But every request of a
    /// producer that takes more than 100 ms, as after a cold start, would then delay its event until a sweep. The relay
    /// therefore reads such a row. If the row is newer than 100 ms, the rest of the batch waits for it too.
    ///
    /// A relay that keeps rows restores those that a producer has deleted. If Lambda redelivers the record of such a
    /// row after it was quarantined, the relay restores that row as well.
    pub(super) async fn find(
        records: &'a [StreamRecord],
        routes: &Routes,
        table: &OutboxTable,
        deadline: Deadline,
    ) -> Self {
        let mut due = Self::default();
        let named = due.named_rows(records, routes);

        let now = table.database.now();
        let may_be_published = |row: &Row| row.is_direct || row.age(now).is_none_or(|age| age >= READ_AFTER);
        let reads = named.iter().enumerate().filter(|(_, row)| row.inserted.is_none_or(may_be_published));
        let (deadline, bytes) = (deadline.halfway(now), &AtomicUsize::new(0));
        let reads = reads.map(|(index, row)| async move { (index, row.read_within(bytes, table, deadline).await) });
        let mut stored: BTreeMap<usize, StoredRow> = send_all(reads, CONCURRENT_READS).await.into_iter().collect();

        let mut held_back = HashSet::new();
        for (index, &NamedRow { place, aggregate, inserted, .. }) in named.iter().enumerate() {
            let row = match (stored.remove(&index), inserted) {
                (Some(StoredRow::Unpublished(stored)), _) => Cow::Owned(*stored),
                // If the read failed, the row is published again, which is better than losing it.
                (None | Some(StoredRow::Damaged | StoredRow::Unknown(_)), Some(row)) => Cow::Borrowed(row),
                (Some(StoredRow::Unknown(reason)), None) => {
                    held_back.insert(aggregate);
                    due.unread.push((place, format!("a row that a head lists was not read: {reason}")));
                    continue;
                }
                (None | Some(StoredRow::Damaged), None) => {
                    due.unreadable += 1;
                    continue;
                }
                (Some(StoredRow::Deleted), _) => {
                    // Any other row that is missing can be one that DynamoDB is still applying, and that nobody has sent.
                    due.deleted.extend(inserted.filter(|row| row.is_deleted_by_producer()));
                    due.already_published += 1;
                    continue;
                }
                (Some(StoredRow::Published), _) => {
                    due.already_published += 1;
                    continue;
                }
            };
            // Lambda delivers a later record again too.
            if !(held_back.contains(aggregate) && routes.has_fifo(&row.route, &row.event_type)) {
                due.unpublished.push((place, row));
            }
        }
        due
    }

    /// Returns each row at the record that makes it due, and counts and logs the other records.
    fn named_rows(&mut self, records: &'a [StreamRecord], routes: &Routes) -> Vec<NamedRow<'a>> {
        let (mut named, mut unreadable) = (Vec::with_capacity(records.len()), Vec::new());
        // A record can be delivered twice in one batch.
        let mut keys = HashSet::with_capacity(records.len());
        let mut awaiting_head = HashMap::new();
        for (record, StreamRecord { sequence_number, change }) in records.iter().enumerate() {
            let place = Place { record, sequence_number: sequence_number.as_deref(), in_head: None };
            let earlier = named.len();
            match change {
                RowChange::NewRow(row) => {
                    let (aggregate, sort_key) = (row.aggregate.as_str(), row.event_id.as_str());
                    if row.commit_position.is_some() && routes.has_fifo(&row.route, &row.event_type) {
                        awaiting_head.insert((aggregate, sort_key), row);
                        continue;
                    }
                    if keys.insert((aggregate, sort_key)) {
                        named.push(NamedRow { place, aggregate, sort_key, inserted: Some(row) });
                    }
                }
                RowChange::Head(head) => {
                    let own =
                        head.rows.iter().enumerate().filter(|(_, row)| routes.has_fifo(&row.route, &row.event_type));
                    for (index, row) in own {
                        let (aggregate, sort_key) = (head.aggregate.as_str(), row.sk.as_str());
                        if keys.insert((aggregate, sort_key)) {
                            let place = Place { in_head: Some(index), ..place };
                            named.push(NamedRow { place, aggregate, sort_key, inserted: None });
                        }
                    }
                }
                RowChange::Ignored => {}
                RowChange::Unreadable(reason) => {
                    unreadable.push((place.sequence_number, reason));
                    continue;
                }
            }
            self.ignored += usize::from(named.len() == earlier);
        }
        for row in named.iter_mut().filter(|row| row.inserted.is_none()) {
            row.inserted = awaiting_head.get(&(row.aggregate, row.sort_key)).copied();
        }

        self.unreadable = unreadable.len();
        if let Some((sequence_number, reason)) = unreadable.first() {
            tracing::error!(
                rows = unreadable.len(),
                sequence_number,
                error = reason,
                "new outbox rows cannot be read from the stream and were left to the sweeper"
            );
        }
        named
    }
}

impl NamedRow<'_> {
    /// Reads the row, unless the batch lacks it and `bytes` of such rows are too many already.
    async fn read_within(&self, bytes: &AtomicUsize, table: &OutboxTable, deadline: Deadline) -> StoredRow {
        if self.inserted.is_none() && bytes.load(Ordering::Relaxed) >= MAX_READ_BYTES {
            return StoredRow::Unknown("the earlier rows fill this invocation, so the next one continues".to_owned());
        }
        let stored = self.read(table, deadline).await;
        if let (StoredRow::Unpublished(row), None) = (&stored, self.inserted) {
            bytes.fetch_add(row.body.len(), Ordering::Relaxed);
        }
        stored
    }

    async fn read(&self, table: &OutboxTable, deadline: Deadline) -> StoredRow {
        let database = &table.database;
        if let Some(row) = self.inserted.filter(|row| row.is_direct) {
            // Its producer is probably publishing it.
            let age = row.age(database.now()).unwrap_or(DIRECT_TIME);
            tokio::time::sleep(DIRECT_TIME.saturating_sub(age)).await;
        }
        match tokio::time::timeout(deadline.remaining(database.now()), self.get_retrying(table, deadline)).await {
            Ok(Ok(stored)) => stored,
            Ok(Err(error)) => StoredRow::Unknown(redacted_message(&error)),
            Err(_elapsed) => StoredRow::Unknown("DynamoDB did not respond in time".to_owned()),
        }
    }

    /// Retries the read of a row that the batch lacks, because a redelivery would repeat the reads of all rows.
    async fn get_retrying(&self, table: &OutboxTable, deadline: Deadline) -> Result<StoredRow, StoreError> {
        let mut attempt = 0_u32;
        loop {
            let error = match self.get(table).await {
                Err(error) if self.inserted.is_none() && !error.needs_a_change() => error,
                result => return result,
            };
            let wait = table.database.backoff.delay(attempt);
            if wait >= deadline.remaining(table.database.now()) {
                return Err(error);
            }
            tokio::time::sleep(wait).await;
            attempt = attempt.saturating_add(1);
        }
    }

    async fn get(&self, OutboxTable { database, name, .. }: &OutboxTable) -> Result<StoredRow, StoreError> {
        let key = || strings([(names::PK, self.aggregate), (names::SK, self.sort_key)]);
        let mut item = database.get(name, key()).await?;
        if item.is_none() && self.place.in_head.is_some() {
            if !database.await_applied(name, &[key()], Instant::now() + MAX_WAIT).await? {
                return Ok(StoredRow::Unknown("DynamoDB is still writing it".to_owned()));
            }
            item = database.get(name, key()).await?;
        }
        Ok(item.as_ref().map_or(StoredRow::Deleted, StoredRow::of))
    }
}

impl StoredRow {
    fn of(item: &Item) -> Self {
        if Row::published_at(item).is_some() {
            return Self::Published;
        }
        Row::from_item(item).map_or(Self::Damaged, |row| Self::Unpublished(row.into()))
    }
}
