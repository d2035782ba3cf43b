//! The settings of an outbox, and the rows that it makes of events.

use std::fmt::Debug;
use std::sync::Arc;
use std::time::Duration;

use aws_sdk_dynamodb::types::TransactWriteItem;
use futures::future::BoxFuture;
use jiff::Timestamp;

use super::{Format, Heads, Routes, Row};
use crate::dynamodb::Database;
use crate::event::Emit;
use crate::inbox::InboxTable;
use crate::inbox::spans::Spans;
use crate::time::Deadline;

/// How long a producer tries to publish its events after the commit. Until a row has this age, the relay leaves it to the
/// producer.
pub(crate) const DIRECT_TIME: Duration = Duration::from_millis(100);

/// In a chain of events that cause each other, every eighth is left to the relay. Lambda stops a chain that invokes one
/// function about 16 times through SNS and SQS, but its count does not pass through a table's stream.
const RELAY_EVERY_HOPS: u64 = 8;

/// Publishes committed rows for a producer. It is a trait, because the relay depends on the outbox, and not the reverse.
pub(crate) trait DirectPublisher: Debug + Send + Sync {
    fn publish<'a>(&'a self, outbox: &'a Outbox, rows: &'a [Row], deadline: Deadline) -> BoxFuture<'a, ()>;
}

/// Commits business writes and their events in one DynamoDB transaction.
///
/// `Env::producer` passes an outbox to its handler, and `Env::outbox` returns one. Both have applied the settings, so
/// [`new`](Self::new) and the setters are for a program without `Env`. The [module](super) has an example.
#[derive(Debug, Clone)]
pub struct Outbox {
    pub(crate) database: Database,
    pub(crate) table: Arc<str>,
    pub(crate) timers: Option<Arc<str>>,
    source: Arc<str>,
    /// The inbox, and the database through which its rows have either stored format.
    pub(super) inbox: Option<(InboxTable, Database)>,
    region: Option<Arc<str>>,
    pub(crate) routes: Arc<Routes>,
    pub(crate) format: Format,
    pub(super) commit_timeout: Duration,
    /// Without it, the relay publishes every row.
    pub(crate) publisher: Option<Arc<dyn DirectPublisher>>,
    /// How many days rows are kept that the outbox has published itself, or 0 to delete them.
    pub(crate) keep_days: u16,
    pub(super) restore_spans: Spans,
}

impl Outbox {
    /// Writes events to `table`, all with the same CloudEvents `source`, such as `/shop/order-api`.
    #[must_use]
    pub fn new(database: Database, table: impl Into<Arc<str>>, source: impl Into<Arc<str>>) -> Self {
        Self {
            database,
            table: table.into(),
            timers: None,
            source: source.into(),
            inbox: None,
            region: None,
            routes: Arc::default(),
            format: Format::default(),
            commit_timeout: Duration::from_secs(5),
            publisher: None,
            keep_days: 0,
            restore_spans: Spans::default(),
        }
    }

    /// Sets the inbox table, which [idempotent](super::Transaction::idempotent) transactions need.
    #[must_use]
    pub fn inbox(self, table: impl Into<Arc<str>>) -> Self {
        self.inbox_in(InboxTable::new(table))
    }

    /// Sets an [inbox table](Self::inbox) that has its own key and TTL names.
    #[must_use]
    pub fn inbox_in(mut self, table: InboxTable) -> Self {
        let database = table.open(&self.database);
        self.inbox = Some((table, database));
        self
    }

    /// Sets the timers table, which the timers of a [`Transaction`](super::Transaction) and of a consumer's effects need. They need
    /// [format 10](Self::format) too.
    #[must_use]
    pub fn timers(mut self, table: impl Into<Arc<str>>) -> Self {
        self.timers = Some(table.into());
        self
    }

    /// Sets the Region that writes. Global tables need it, because each Region's stream contains the rows of all
    /// Regions.
    ///
    /// Only the writing Region then publishes an event or fires a timer. Global tables still have these limits:
    /// * If another Region cancels a timer, the timer can fire until the cancellation has been replicated.
    /// * A transaction is atomic only in its own Region, so process a queue's events in one Region only.
    /// * After a failover, an event can be applied again if its inbox row was not yet replicated.
    /// * Tables with strong consistency between Regions have no transactions, so you cannot use them.
    #[must_use]
    pub fn region(mut self, region: impl Into<Arc<str>>) -> Self {
        self.region = Some(region.into());
        self
    }

    /// Sets the relay's routes, so that an event without a route, or one that a destination would reject, fails the
    /// commit. Without routes, an event can have the 256 KiB of an SNS topic, and a FIFO destination can get the events
    /// of overlapping commits in either order.
    #[must_use]
    pub fn routes(mut self, routes: Routes) -> Self {
        self.routes = Arc::new(routes);
        self
    }

    /// Passes the function's `OUTBOX_FORMAT`, which the templates set. Without [`Format::V10`], a commit that changes a timer, or
    /// that has an event for a FIFO destination, is [`Misconfigured`](super::CommitError::Misconfigured).
    #[must_use]
    pub fn format(mut self, format: Format) -> Self {
        self.format = format;
        self
    }

    /// Sets how long a commit can take with its retries (default: 5 s, at most 9 minutes). DynamoDB forgets the token
    /// of a transaction after 10 minutes, and a later retry could apply it twice.
    #[must_use]
    pub fn commit_timeout(mut self, timeout: Duration) -> Self {
        self.commit_timeout = timeout.min(Duration::from_secs(9 * 60));
        self
    }

    pub(crate) fn heads(&self) -> Heads<'_> {
        Heads { table: &self.table, routes: &self.routes }
    }

    /// Returns a new row and the action that adds it to the outbox, or what is wrong with the event, without payload.
    pub(super) fn add_event(&self, event: Emit) -> Result<(Row, TransactWriteItem), String> {
        let event_id = self.database.new_id().to_string();
        let interrupts_chain = event.hops > 0 && event.hops.is_multiple_of(RELAY_EVERY_HOPS);
        let mut row = self.checked_row(event, event_id, self.database.now())?;
        let has_fifo = || self.routes.has_fifo(&row.route, &row.event_type);
        // Only the relay keeps the order of an aggregate.
        row.is_direct = self.publisher.is_some() && !has_fifo() && !interrupts_chain;
        row.keep_days = if row.is_direct { self.keep_days } else { 0 };
        let put = row.put(&self.table)?;
        Ok((row, put))
    }

    /// Returns the row of an event that occurs at `time`, if every destination will accept it.
    pub(super) fn checked_row(&self, event: Emit, event_id: String, time: Timestamp) -> Result<Row, String> {
        let row = Row::new(event, event_id, &self.source, self.region.as_deref(), time)?;
        self.routes.check(&row).map(|()| row)
    }

    /// Publishes committed rows, if this outbox publishes them itself, for at most [`DIRECT_TIME`]. The relay publishes
    /// what is left.
    pub(crate) async fn publish(&self, mut rows: Vec<Row>, deadline: Deadline) {
        let Some(publisher) = &self.publisher else { return };
        let now = self.database.now();
        // The relay is about to publish older ones.
        rows.retain(|row| row.is_direct && row.age(now).is_some_and(|age| age < DIRECT_TIME));
        if !rows.is_empty() {
            publisher.publish(self, &rows, deadline.min(Deadline::after(now, DIRECT_TIME))).await;
        }
    }
}
