//! Reads the pages of a scan or a query, for all commands.
//!
//! A large table is scanned in parallel segments. Each segment has one request open, and sends the next one when the caller has
//! taken its page, so memory does not grow with the table. The segments take turns, so the same rows always come in the same
//! order. That is the table's order only within a partition key.
//!
//! [`request`] sends one request, [`capacity`] asks how large the table is, and [`pace`] leaves read units to the consumers.

mod capacity;
mod pace;
mod request;

use std::collections::VecDeque;
use std::time::Duration;

use futures::stream::{self, Stream};
use oncebox::dynamodb::{Item, Page, StoreError};
use tokio::task::JoinHandle;
use tokio::time::Instant;

use super::scan_filter::Filter;
use crate::aws::Aws;
use crate::progress::{self, RowCounter};
use capacity::{Capacity, FULL_PAGE_ROWS};
use pace::Pace;
use request::{Cause, Failed, Request, Response};

/// For how long a page is retried. A scan of ten minutes must outlast a busy table and a gap in the network.
const PATIENCE: Duration = Duration::from_secs(60);
/// The same for a read with a cap, whose caller wants a quick answer, and while DynamoDB has not answered at all.
const SHORT_PATIENCE: Duration = Duration::from_secs(3);
/// The first attempt uses up at most this much patience, so a request that has hung until its timeout is sent again too.
const MAX_FIRST_ATTEMPT: Duration = Duration::from_secs(1);
/// The shortest and the longest pause before a retry.
const MIN_PAUSE: Duration = Duration::from_millis(25);
const MAX_PAUSE: Duration = Duration::from_secs(2);
/// A page counts as at least this many rows against a cap, which thus limits the requests for large rows too.
const MIN_PAGE_ROWS: usize = 200;

/// Returns the rows that a table had up to six hours ago, or 0 if it cannot be described.
pub(crate) async fn estimated_rows(aws: &Aws, table: &str) -> usize {
    Capacity::read(aws, table, None).await.unwrap_or_default().rows
}

/// Returns the read units a second that a command can take from a table.
pub(crate) async fn allowed_units(aws: &Aws, table: &str) -> usize {
    Capacity::read(aws, table, None).await.unwrap_or_default().pace()
}

/// One scan or query. It reads a table with strong consistency, and an index without.
pub(crate) struct Reader<'a> {
    aws: &'a Aws,
    /// The first request.
    request: Request,
    /// What is left of the cap.
    rows_left: Option<usize>,
    counter: Option<RowCounter>,
    /// `None` until the first page is asked for.
    capacity: Option<Capacity>,
    pace: Pace,
    open: VecDeque<Task>,
    rows_read: usize,
    /// Whether the cap or an error has ended a segment.
    is_cut: bool,
}

/// A request that runs while the caller works on a page, and so does not time out meanwhile.
struct Task(JoinHandle<Attempt>);

impl Drop for Task {
    fn drop(&mut self) {
        self.0.abort();
    }
}

struct Attempt {
    request: Request,
    sent_at: Instant,
    /// The patience that all attempts at this page have used up, with the pauses between them.
    spent: Duration,
    result: Result<Response, Failed>,
}

impl<'a> Reader<'a> {
    pub(crate) fn scan(aws: &'a Aws, table: &str) -> Self {
        Self {
            aws,
            request: Request { table: table.to_owned(), ..Request::default() },
            rows_left: None,
            counter: None,
            capacity: None,
            pace: Pace::new(Capacity::default().pace()),
            open: VecDeque::new(),
            rows_read: 0,
            is_cut: false,
        }
    }

    /// Reads the rows whose partition key `key` has this value, in their order.
    pub(crate) fn query(aws: &'a Aws, table: &str, key: &'static str, value: &str) -> Self {
        let mut reader = Self::scan(aws, table);
        reader.request.partition = Some((key, value.to_owned()));
        reader
    }

    pub(crate) fn index(mut self, index: Option<&str>) -> Self {
        self.request.index = index.map(str::to_owned);
        self
    }

    /// Lets a scan leave out rows. A query returns all.
    pub(crate) fn filter(mut self, filter: Filter) -> Self {
        self.request.filter = filter;
        self
    }

    /// Lets a scan return only the attribute `pk`.
    pub(crate) fn keys_only(mut self) -> Self {
        self.request.is_keys_only = true;
        self
    }

    /// Ends after this many rows, counted before the filter. Such a scan has no segments. `usize::MAX` is no cap.
    pub(crate) fn max_rows(self, rows: usize) -> Self {
        Self { rows_left: (rows < usize::MAX).then_some(rows), ..self }
    }

    /// Begins after a key. Such a scan has no segments.
    pub(crate) fn after(mut self, key: Option<Item>) -> Self {
        self.request.start = key;
        self
    }

    /// Shows how many rows were read, and the remaining time.
    pub(crate) fn showing(self, what: &str) -> Self {
        Self { counter: Some(RowCounter::new(what)), ..self }
    }

    /// Returns the rows of one more page, which can be none, or `None` at the end.
    pub(crate) async fn next(&mut self) -> Result<Option<Vec<Item>>, StoreError> {
        let is_first = self.capacity.is_none();
        let capacity = self.capacity().await;
        let segments = if self.is_whole_scan() && self.request.start.is_none() { capacity.segments() } else { 1 };
        if is_first {
            self.begin(if capacity.is_small() { 1 } else { segments });
        }

        let Some((request, Response { page, scanned, .. })) = self.response().await? else {
            self.counter = None;
            return Ok(None);
        };
        // DynamoDB updates the size of a table only every six hours, and an incident fills one sooner.
        if is_first && segments > 1 && capacity.is_small() && page.next.is_some() && scanned > 0 {
            self.begin(segments);
            return Ok(Some(Vec::new()));
        }
        if page.next.is_some() {
            self.send(Request { start: page.next, ..request }, Duration::ZERO);
        }
        Ok(Some(page.items))
    }

    /// Returns the rows of each page.
    pub(crate) fn pages(self) -> impl Stream<Item = Result<Vec<Item>, StoreError>> {
        stream::try_unfold(self, |mut reader| async move { Ok(reader.next().await?.map(|rows| (rows, reader))) })
    }

    /// Reads one page in the table's order, for a caller that keeps the position itself. Do not mix it with `next`.
    pub(crate) async fn page_after(&mut self, start: Option<Item>) -> Result<Page, StoreError> {
        self.capacity().await;
        self.send(Request { start, ..self.request.clone() }, Duration::ZERO);
        Ok(self.response().await?.map(|(_, response)| response.page).unwrap_or_default())
    }

    /// Returns whether `next` has returned every row.
    pub(crate) fn is_complete(&self) -> bool {
        self.capacity.is_some() && self.open.is_empty() && !self.is_cut
    }

    /// Returns how many rows DynamoDB has read, before the filter.
    pub(crate) fn rows_read(&self) -> usize {
        self.rows_read
    }

    fn is_whole_scan(&self) -> bool {
        self.request.partition.is_none() && self.rows_left.is_none()
    }

    /// Describes the table before a whole scan, and says what a long one costs.
    async fn capacity(&mut self) -> Capacity {
        if self.capacity.is_none() && self.is_whole_scan() {
            let Request { table, index, .. } = &self.request;
            let capacity = Capacity::read(self.aws, table, index.as_deref()).await.unwrap_or_default();
            if let Some(cost) = capacity.cost_if_long() {
                progress::note(&format!("reading {table} needs {cost}"));
            }
            (self.capacity, self.pace) = (Some(capacity), Pace::new(capacity.pace()));
        }
        *self.capacity.get_or_insert_default()
    }

    fn begin(&mut self, segments: i32) {
        self.rows_read = 0;
        for number in 0..segments {
            let segment = (segments > 1).then_some((number, segments));
            self.send(Request { segment, ..self.request.clone() }, Duration::ZERO);
        }
    }

    /// Sends a request when the pace allows it. If earlier attempts have `spent` time, it pauses for about as long again.
    fn send(&mut self, request: Request, spent: Duration) {
        let left = self.rows_left.unwrap_or(usize::MAX);
        if left == 0 {
            self.is_cut = true;
            return;
        }
        let rows = left.min(self.capacity.map_or(FULL_PAGE_ROWS, Capacity::page_rows));
        let pause = if spent.is_zero() { spent } else { spent.clamp(MIN_PAUSE, MAX_PAUSE) };
        let (client, due) = (self.aws.dynamodb.clone(), self.pace.due().max(Instant::now() + pause));
        let max_spent = if spent.is_zero() { MAX_FIRST_ATTEMPT } else { Duration::MAX };
        let task = tokio::spawn(async move {
            tokio::time::sleep_until(due).await;
            let sent_at = Instant::now();
            let result = request.send(&client, rows).await;
            Attempt { request, sent_at, spent: spent + pause + sent_at.elapsed().min(max_spent), result }
        });
        // A retry keeps its turn.
        self.open.insert(if spent.is_zero() { self.open.len() } else { 0 }, Task(task));
    }

    /// Waits for the page of the next segment, and retries it if it fails.
    async fn response(&mut self) -> Result<Option<(Request, Response)>, StoreError> {
        while let Some(mut task) = self.open.pop_front() {
            let Attempt { request, sent_at, spent, result } =
                (&mut task.0).await.map_err(|error| self.request.error("request", error))?;
            match result {
                Ok(response) => {
                    self.pace.charge(sent_at, response.units);
                    let rows = response.scanned.max(response.page.items.len());
                    self.rows_read += rows;
                    self.rows_left = self.rows_left.map(|left| left.saturating_sub(rows.max(MIN_PAGE_ROWS)));
                    if let Some(counter) = &mut self.counter {
                        counter.show(self.rows_read, self.capacity.map_or(0, |capacity| capacity.rows));
                    }
                    return Ok(Some((request, response)));
                }
                Err(Failed { cause, error }) if spent >= self.patience(cause) => {
                    self.is_cut = true;
                    return Err(error);
                }
                Err(Failed { cause, .. }) => {
                    if cause == Cause::Throttled {
                        self.pace.slow_down();
                    }
                    self.send(request, spent);
                }
            }
        }
        Ok(None)
    }

    fn patience(&self, cause: Cause) -> Duration {
        match cause {
            Cause::Refused => Duration::ZERO,
            _ if self.rows_left.is_some() => SHORT_PATIENCE,
            Cause::Unavailable if self.rows_read == 0 => SHORT_PATIENCE,
            Cause::Throttled | Cause::Unavailable => PATIENCE,
        }
    }
}
