use std::borrow::Cow;
use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use aws_lambda_events::event::streams::{DynamoDbBatchItemFailure, DynamoDbEventResponse};
use futures::future;

use super::health::{Health, Outages};
use super::publication::{Outcome, Publication, RowState};
use super::sender::{Sender, send_all};
use super::stream::{RowChange, StreamRecord, parse_stream};
use super::table::{Finished, OutboxTable};
use super::{InvocationError, Publisher};
use crate::dynamodb::Database;
use crate::lambda;
use crate::outbox::{DIRECT_TIME, Destination, Routes, Row};
use crate::quarantine::table::Quarantine;
use crate::telemetry::Metrics;
use crate::time::Deadline;

/// The age from which a row may have been published already, because Lambda delivers its record again or the sweeper
/// was faster.
const READ_AFTER: Duration = Duration::from_secs(2);
/// Reads that are sent at the same time.
const CONCURRENT_READS: usize = 32;
/// Reserved at the end of the invocation for the response.
pub(super) const RESPONSE_TIME: Duration = Duration::from_millis(100);
/// Reserved before that for removing published rows.
const REMOVE_TIME: Duration = Duration::from_millis(400);

/// Publishes new rows of the outbox table, which it receives from the table's stream, and then deletes them.
///
/// If the relay crashes between the two steps, the row is published again with the same event id. If a standard
/// destination does not accept a row, the relay leaves it to the [`Sweeper`](super::Sweeper) and continues.
///
/// Events of one aggregate reach a FIFO destination in order. Later rows therefore wait until the destination accepts
/// the first one. Several relays can share a table if each event has exactly one: the first relay that has published an
/// event deletes its row, and another one would then skip the event.
///
/// # Examples
/// ```no_run
/// oncebox::run(oncebox::Env::relay)
/// ```
#[derive(Debug, Clone)]
pub struct Relay {
    pub(super) sender: Sender,
    pub(super) table: OutboxTable,
    routes: Arc<Routes>,
    outages: Outages,
}

/// Identifies a stream record, for Lambda and for the order of rows.
type SequenceNumber<'a> = Option<&'a str>;

/// The state of a row in the table, which can be newer than its stream record.
enum StoredRow {
    Unpublished(Box<Row>),
    Published,
    Deleted,
    Unknown,
}

/// Runs the relay as a Lambda function until the runtime stops.
///
/// # Errors
/// Returns an error if the Lambda runtime API fails.
pub async fn serve(relay: Relay) -> Result<(), lambda_runtime::Error> {
    let (database, relay) = (&relay.table.database, &relay);
    if relay.routes.all().any(Destination::is_fifo) && !relay.routes.all().all(Destination::is_fifo) {
        tracing::warn!(
            "ROUTES has FIFO and standard destinations, and a FIFO destination that is down delays the others; events that \
             go only to FIFO destinations can have a relay of their own, but each event must have exactly one relay"
        );
    }
    lambda::start();
    lambda::run_on_text(move |event, context| async move {
        lambda::invoke(relay.handle(&event, lambda::deadline(&context, database))).await?
    })
    .await
}

impl Relay {
    /// Publishes the rows of `table` to the destinations in `routes`.
    #[must_use]
    pub fn new(database: Database, publisher: Arc<dyn Publisher>, table: impl Into<Arc<str>>, routes: Routes) -> Self {
        Self {
            sender: Sender::new(database.clone(), publisher),
            table: OutboxTable::new(database, table.into(), "outbox-relay"),
            routes: Arc::new(routes),
            outages: Outages::default(),
        }
    }

    /// Sets the name in metrics, which is also the owner of quarantined rows (default: `outbox-relay`).
    #[must_use]
    pub fn name(mut self, name: impl Into<Arc<str>>) -> Self {
        self.table.owner = name.into();
        self
    }

    /// Sets the quarantine table, without which a row that a FIFO destination rejects blocks its shard until Lambda
    /// gives up on the record.
    #[must_use]
    pub fn quarantine(mut self, table: impl Into<Arc<str>>) -> Self {
        self.table.quarantine = Some(Quarantine::new(self.table.database.clone(), table));
        self
    }

    /// Keeps published rows for a number of days, for audits and replays (default: 0, which deletes them).
    ///
    /// The table then needs the index `pending` on `pending` and `sk`, and the TTL attribute `expires_at`.
    #[must_use]
    pub fn keep_published(mut self, days: u16) -> Self {
        self.table.keep_days = days;
        self
    }

    /// Publishes the rows of a Lambda event, and reports at most one failure, from which Lambda retries the batch.
    ///
    /// # Errors
    /// Returns [`InvocationError`] if the event is not a stream batch, or if a failed record cannot be reported.
    pub async fn handle(&self, event: &str, deadline: Deadline) -> Result<DynamoDbEventResponse, InvocationError> {
        let records = parse_stream(event)?;
        let table_deadline = deadline.minus(RESPONSE_TIME);
        let publish_deadline = table_deadline.minus(REMOVE_TIME);
        let new = new_rows(&records);
        let (rows, deleted) = self.unpublished(&new, publish_deadline).await;

        // Send each row to its destinations.
        let publications = rows.iter().map(|&(record, ref row)| Publication {
            record,
            ..Publication::new(row, self.routes.destinations_of(row))
        });
        let mut publications: Vec<_> = publications.collect();
        let lag = rows.last().and_then(|(_, row)| row.age(self.table.database.now())).unwrap_or_default();
        let health = Health::of_relay(&self.outages, lag);
        self.sender.publish(&mut publications, publish_deadline, &health).await;
        crate::fault::point("relay-after-publish");

        // Remove only the rows that all destinations have accepted, and quarantine the rejected ones.
        let finish = self.table.finish(&publications, table_deadline, stores_accepted);
        let (finished, ()) = future::join(finish, self.table.restore(&deleted, table_deadline)).await;
        self.table.store_order(&publications, table_deadline).await;

        // Lambda or the sweeper retries the others.
        let failures = failures(&publications, &finished);
        self.report(&records, new.len(), &publications, &finished, failures.len(), &health);
        respond(&records, &failures)
    }

    /// Emits the metrics of an invocation.
    fn report(
        &self,
        records: &[StreamRecord],
        new_rows: usize,
        publications: &[Publication<'_>],
        finished: &Finished,
        failures: usize,
        health: &Health,
    ) {
        let now = self.table.database.now();
        let unreadable = records.iter().filter(|record| matches!(record.change, RowChange::Unreadable(_))).count();
        let mut metrics = Metrics::new("relay done", "relay", &self.table.owner);
        metrics.count("BatchSize", records.len());
        metrics.count("Published", finished.published);
        metrics.count("Quarantined", finished.quarantined);
        metrics.count("Ignored", records.len() - new_rows - unreadable);
        metrics.count("Unreadable", unreadable);
        metrics.count("AlreadyPublished", new_rows - publications.len());
        metrics.count("Failed", failures);
        metrics.count("LeftToSweeper", finished.unfinished.len() - failures);
        metrics.count("PublishRequests", health.requests());
        let published = publications.iter().filter(|publication| publication.outcome() == Outcome::Published);
        let lags = published.filter_map(|publication| publication.row.age(now));
        metrics.durations("PublishLag", lags.filter_map(|lag| u64::try_from(lag.as_micros()).ok()));
        metrics.emit(now);
        health.emit_metrics(now);
    }

    /// Returns the rows that are still unpublished, and those that their producers have deleted.
    ///
    /// A filter in the stream's mapping could hide the rows that producers publish themselves. But every request of a
    /// producer that takes more than 100 ms, as after a cold start, would then delay its event until a sweep. The relay
    /// therefore reads such a row. If the row is newer than 100 ms, the rest of the batch waits for it too.
    ///
    /// A relay that keeps rows restores those that a producer has deleted. If Lambda redelivers the record of such a
    /// row after it was quarantined, the relay restores that row as well.
    async fn unpublished<'a>(
        &self,
        rows: &[(SequenceNumber<'a>, &'a Row)],
        deadline: Deadline,
    ) -> (Vec<(SequenceNumber<'a>, Cow<'a, Row>)>, Vec<&'a Row>) {
        let now = self.table.database.now();
        let may_be_published = |row: &Row| row.is_direct || row.age(now).is_none_or(|age| age >= READ_AFTER);
        let reads = rows.iter().enumerate().filter(|(_, (_, row))| may_be_published(row));
        let reads = reads.map(|(index, &(_, row))| async move { (index, self.read(row, deadline.halfway(now)).await) });
        let mut stored: BTreeMap<usize, StoredRow> = send_all(reads, CONCURRENT_READS).await.into_iter().collect();
        let (mut unpublished, mut deleted) = (Vec::with_capacity(rows.len()), Vec::new());
        for (index, &(record, row)) in rows.iter().enumerate() {
            match stored.remove(&index) {
                // If the read failed, the row is published again, which is better than losing it.
                None | Some(StoredRow::Unknown) => unpublished.push((record, Cow::Borrowed(row))),
                Some(StoredRow::Unpublished(stored)) => unpublished.push((record, Cow::Owned(*stored))),
                Some(StoredRow::Deleted) if row.is_direct => deleted.push(row),
                Some(StoredRow::Deleted | StoredRow::Published) => {}
            }
        }
        (unpublished, deleted)
    }

    async fn read(&self, row: &Row, deadline: Deadline) -> StoredRow {
        let database = &self.table.database;
        if row.is_direct {
            // Its producer is probably publishing it.
            let age = row.age(database.now()).unwrap_or(DIRECT_TIME);
            tokio::time::sleep(DIRECT_TIME.saturating_sub(age)).await;
        }
        match tokio::time::timeout(deadline.remaining(database.now()), database.get(&self.table.name, row.key())).await
        {
            Ok(Ok(None)) => StoredRow::Deleted,
            Ok(Ok(Some(item))) if Row::published_at(&item).is_some() => StoredRow::Published,
            Ok(Ok(Some(item))) => {
                Row::from_item(&item).map_or(StoredRow::Unknown, |row| StoredRow::Unpublished(row.into()))
            }
            Ok(Err(_)) | Err(_) => StoredRow::Unknown,
        }
    }
}

/// Returns the rows that the records have inserted, and logs those that cannot be read.
fn new_rows(records: &[StreamRecord]) -> Vec<(SequenceNumber<'_>, &Row)> {
    let (mut rows, mut unreadable) = (Vec::<(_, &Row)>::new(), Vec::new());
    let mut keys = HashSet::with_capacity(records.len());
    for record in records {
        let number = record.sequence_number.as_deref();
        match &record.change {
            // A record can be delivered twice in one batch.
            RowChange::NewRow(row) if keys.insert((&row.aggregate, &row.event_id)) => rows.push((number, row)),
            RowChange::NewRow(_) | RowChange::Ignored => {}
            RowChange::Unreadable(reason) => unreadable.push((number, reason)),
        }
    }
    if let Some((sequence_number, reason)) = unreadable.first() {
        tracing::error!(
            rows = unreadable.len(),
            sequence_number,
            error = reason,
            "new outbox rows cannot be read from the stream and were left to the sweeper"
        );
    }
    rows
}

/// Returns the records that Lambda must deliver again, in the order of the stream and with their reasons. It logs the other
/// unfinished rows, which are left to the sweeper.
fn failures<'a>(publications: &[Publication<'a>], finished: &'a Finished) -> Vec<(SequenceNumber<'a>, &'a str)> {
    let (mut failures, mut left) = (BTreeMap::new(), Vec::new());
    for (position, reason) in &finished.unfinished {
        let Some(publication) = publications.get(*position) else { continue };
        if needs_redelivery(publication) {
            failures.insert(position, (publication.record, reason.as_str()));
        } else {
            left.push((&publication.row.event_id, reason));
        }
    }
    if let Some((event_id, reason)) = left.first() {
        tracing::warn!(events = left.len(), event_id, error = reason, "events were left to the sweeper");
    }
    failures.into_values().collect()
}

/// Returns whether Lambda must deliver the row again, because a FIFO destination needs it first or the time ran out.
/// The sweeper publishes the other rows.
fn needs_redelivery(publication: &Publication<'_>) -> bool {
    publication.pairs().any(|(destination, state)| match state {
        RowState::Accepted => false,
        RowState::Unsent => true,
        RowState::Waiting | RowState::Failed(_) | RowState::Rejected(_) => destination.is_fifo(),
    })
}

/// Returns whether to store who has accepted the row. An empty list tells the sweeper that the relay has tried.
fn stores_accepted(publication: &Publication<'_>) -> bool {
    let is_left_to_sweeper = publication.row.accepted.is_none() && !needs_redelivery(publication);
    is_left_to_sweeper || publication.has_progress()
}

/// Reports only the first failed record, because Lambda retries it and every record after it.
fn respond(
    records: &[StreamRecord],
    failures: &[(SequenceNumber<'_>, &str)],
) -> Result<DynamoDbEventResponse, InvocationError> {
    let mut response = DynamoDbEventResponse::default();
    let Some((sequence_number, reason)) = failures.first() else { return Ok(response) };
    tracing::error!(sequence_number, error = reason, "a stream record failed and is retried");
    if sequence_number.is_none() {
        return Err(InvocationError::Unidentified { records: failures.len(), of: records.len() });
    }
    // Lambda would take a missing identifier for a failure of the whole batch.
    let mut failure = DynamoDbBatchItemFailure::default();
    failure.item_identifier = sequence_number.map(str::to_owned);
    response.batch_item_failures.push(failure);
    Ok(response)
}
