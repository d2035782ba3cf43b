//! Publishes rows to their destinations, each independently, so that one that is down does not delay the others.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures::future;
use futures::stream::{self, StreamExt};
use tokio::sync::watch;
use tokio::time::Instant;

use super::health::{Approach, Counts, Health};
use super::order::{Rank, in_order};
use super::publication::{Publication, RowState};
use super::publisher::deduplication_id;
use super::{OutboundMessage, PublishError, Publisher};
use crate::dynamodb::Database;
use crate::event::MessageAttributes;
use crate::event::order::Arrival;
use crate::outbox::{Destination, Row};
use crate::time::Deadline;

/// Messages in one request of SNS, SQS or EventBridge.
const MAX_MESSAGES: usize = 10;
/// Requests that are sent to one destination at the same time.
const CONCURRENT_REQUESTS: usize = 8;
/// How often a message is sent in one invocation.
const MAX_ATTEMPTS: u32 = 4;
/// The shortest timeout of a request, which otherwise has a quarter of the remaining time.
const MIN_TIMEOUT: Duration = Duration::from_secs(1);
/// A request with less time is not sent, because it could be accepted after its timeout and then be published twice.
pub(super) const MIN_TIME: Duration = Duration::from_millis(50);
/// If a request fails after this time, the destination is unresponsive, because the SDK waits 2 s for a connection.
const UNRESPONSIVE_AFTER: Duration = Duration::from_millis(1900);

/// Publishes rows.
#[derive(Debug, Clone)]
pub(crate) struct Sender {
    pub(crate) database: Database,
    pub(crate) publisher: Arc<dyn Publisher>,
    /// The id of a replay, which FIFO destinations need to accept a message again.
    pub(crate) replay_id: Option<String>,
    /// The message group of a redriven message (default: that of the row).
    pub(crate) message_group: Option<String>,
    /// The message attributes of a redriven message (default: those of the row).
    pub(crate) original_attributes: Option<MessageAttributes>,
    /// How often a message is sent to a FIFO destination, where later ones depend on it.
    pub(crate) fifo_attempts: u32,
    pub(crate) arrival: Arrival,
    /// How long a request continues in the background after its timeout. Without it, the request is cancelled.
    pub(crate) linger: Option<Duration>,
}

/// Rows that are sent one after the other: those of an aggregate for a FIFO destination, or a single row.
struct RowSequence<'a> {
    rows: VecDeque<(usize, &'a Row)>,
    attempts: u32,
    retry_at: Instant,
}

impl RowSequence<'_> {
    /// Notes and counts the result of the first row, and returns that row's new state.
    fn record(&mut self, result: &Result<(), PublishError>, retry_at: Instant, counts: &mut Counts) -> RowState {
        match result {
            Ok(()) => {
                counts.accepted += 1;
                self.rows.pop_front();
                self.attempts = 0;
                RowState::Accepted
            }
            Err(PublishError::Rejected(reason)) => {
                counts.rejected += 1;
                // The later rows wait until the rejected row is in quarantine.
                self.rows.clear();
                RowState::Rejected(reason.clone())
            }
            Err(PublishError::Retryable(reason)) => {
                counts.failed += 1;
                self.attempts += 1;
                self.retry_at = retry_at;
                RowState::Failed(reason.clone())
            }
        }
    }
}

/// The sending of some rows to one destination.
struct Sending<'a> {
    sender: &'a Sender,
    destination: &'a Destination,
    approach: Approach,
    deadline: Deadline,
    /// Whether a healthy destination is finished, and only waits for the others.
    is_awaited: &'a watch::Sender<bool>,
}

impl Sender {
    pub(crate) fn new(database: Database, publisher: Arc<dyn Publisher>) -> Self {
        Self {
            database,
            publisher,
            replay_id: None,
            message_group: None,
            original_attributes: None,
            fifo_attempts: MAX_ATTEMPTS,
            arrival: Arrival::InOrder,
            linger: None,
        }
    }

    /// Sends every row to its destinations, until `deadline`.
    pub(crate) async fn publish(&self, publications: &mut [Publication<'_>], deadline: Deadline, health: &Health) {
        // In order, so that a simulation can repeat a run.
        let mut destinations: BTreeSet<&Destination> = BTreeSet::new();
        destinations.extend(publications.iter().flat_map(|publication| publication.destinations));
        let has_others = destinations.len() > 1;
        let is_awaited = &watch::Sender::new(false);
        let sent = destinations.into_iter().filter_map(|destination| {
            let approach = health.approach(destination, has_others)?;
            let lane = Sending { sender: self, destination, approach, deadline, is_awaited };
            let groups = groups(publications, destination, self.arrival);
            Some(async move {
                let start = Instant::now();
                let (states, counts) = lane.publish(groups).await;
                health.record(destination, &counts, start.elapsed());
                if counts.accepted > 0 {
                    is_awaited.send_replace(true);
                }
                (destination, states)
            })
        });
        for (destination, states) in future::join_all(sent).await {
            for (index, state) in states {
                let Some(publication) = publications.get_mut(index) else { continue };
                let position = publication.destinations.iter().position(|other| other == destination);
                if let Some(slot) = position.and_then(|position| publication.states.get_mut(position)) {
                    *slot = state;
                }
            }
        }
        for publication in publications {
            publication.hold_back(|destination| health.is_down(destination));
        }
    }
}

impl Sending<'_> {
    /// Sends the first row of each group, then the next one of those that were accepted, and so on. If the destination
    /// was down, it gets a single row first, and the others only if it does not fail.
    async fn publish(&self, mut groups: Vec<RowSequence<'_>>) -> (Vec<(usize, RowState)>, Counts) {
        let max_attempts = if self.destination.is_fifo() { self.sender.fifo_attempts } else { MAX_ATTEMPTS };
        let mut states = Vec::new();
        let mut counts = Counts::default();
        let mut is_probe = self.approach.starts_with_probe;
        while let Some(due) = self.take_due(&mut groups, is_probe).await {
            let first_rows = due.iter().filter_map(|group| group.rows.front().copied()).collect();
            let results = self.send(first_rows, is_probe, &mut counts).await;

            // The rows that failed are retried at the same time, so that they share requests again.
            let attempts = due.iter().map(|group| group.attempts).max().unwrap_or_default();
            let retry_at = Instant::now() + self.sender.database.backoff.delay(attempts + 1);
            for mut group in due {
                let Some(&(index, _)) = group.rows.front() else { continue };
                // A row has no result if it was not sent. Its group ends here, and stays in the outbox.
                let Some(result) = results.get(&index) else { continue };
                states.push((index, group.record(result, retry_at, &mut counts)));
                if group.attempts < max_attempts && !group.rows.is_empty() {
                    groups.push(group);
                }
            }

            if counts.is_unresponsive || (is_probe && counts.failed > 0) {
                break;
            }
            is_probe = false;
        }
        (states, counts)
    }

    /// Waits until a group is due, and takes all that are due, or one for a probe. Returns `None` if none is due before the
    /// deadline.
    async fn take_due<'r>(&self, groups: &mut Vec<RowSequence<'r>>, is_probe: bool) -> Option<Vec<RowSequence<'r>>> {
        let next = groups.iter().map(|group| group.retry_at).min()?;
        if next.saturating_duration_since(Instant::now()) >= self.deadline.remaining(self.sender.database.now()) {
            return None;
        }
        // Even a timer that is due takes up to a millisecond.
        if next > Instant::now() {
            tokio::time::sleep_until(next).await;
        }

        let now = Instant::now();
        let mut due: Vec<_> = groups.extract_if(.., |group| group.retry_at <= now).collect();
        if is_probe && due.len() > 1 {
            // A random row, because one that always fails must not keep the others waiting.
            let probe = fastrand::usize(..due.len());
            due.swap(0, probe);
            groups.extend(due.split_off(1));
        }
        Some(due)
    }

    /// Sends rows in as few requests as possible, and returns the results by index.
    async fn send(
        &self,
        rows: Vec<(usize, &Row)>,
        is_probe: bool,
        counts: &mut Counts,
    ) -> BTreeMap<usize, Result<(), PublishError>> {
        let flag = AtomicBool::new(false);
        let is_unresponsive = &flag;
        let requests = batches(self.destination, rows).into_iter().map(|rows| async move {
            let remaining = self.deadline.remaining(self.sender.database.now());
            if remaining < MIN_TIME || is_unresponsive.load(Ordering::Relaxed) {
                return Vec::new();
            }
            let timeout = if is_probe { MIN_TIMEOUT } else { (remaining / 4).max(MIN_TIMEOUT) }.min(remaining);
            let patience = if is_probe { self.approach.probe_patience } else { self.approach.patience };
            let start = Instant::now();
            let response = self.request(&rows, timeout, patience).await;
            let time = start.elapsed();
            let has_failed_slowly = match &response {
                Some(results) => time >= UNRESPONSIVE_AFTER && results.iter().all(Result::is_err),
                None => timeout >= MIN_TIMEOUT,
            };
            is_unresponsive.fetch_or(has_failed_slowly, Ordering::Relaxed);
            let results = response.unwrap_or_else(|| {
                vec![Err(PublishError::Retryable(format!("no response within {} ms", time.as_millis()))); rows.len()]
            });
            rows.iter().map(|(index, _)| *index).zip(results).collect()
        });
        let results = send_all(requests, CONCURRENT_REQUESTS).await;
        counts.requests += results.iter().filter(|results| !results.is_empty()).count();
        let results: BTreeMap<usize, _> = results.into_iter().flatten().collect();
        // If other requests succeeded, only a connection was lost.
        counts.is_unresponsive = flag.into_inner() && !results.values().any(Result::is_ok);
        if counts.is_unresponsive {
            tracing::warn!(
                destination = self.destination.address(),
                "the destination does not respond; it is not called again in this invocation"
            );
        }
        results
    }

    /// Sends one request, and returns `None` if it has no response in time.
    async fn request(
        &self,
        rows: &[(usize, &Row)],
        timeout: Duration,
        patience: Option<Duration>,
    ) -> Option<Vec<Result<(), PublishError>>> {
        // Built here, so that only the requests in flight hold a second copy of the bodies.
        let (replay_id, group) = (self.sender.replay_id.as_deref(), self.sender.message_group.as_deref());
        let needs_id = self.sender.publisher.needs_deduplication_id(self.destination);
        let is_fair = self.destination.has_groups() && !self.destination.is_fifo();
        let message = |row: &Row| OutboundMessage {
            deduplication_id: if needs_id { deduplication_id(row, replay_id) } else { String::new() },
            original_attributes: self.sender.original_attributes.clone(),
            ..OutboundMessage::new(row, group.or_else(|| row.extensions.fair_group().filter(|_| is_fair)))
        };
        let messages: Vec<_> = rows.iter().map(|(_, row)| message(row)).collect();
        let (publisher, destination) = (Arc::clone(&self.sender.publisher), self.destination.clone());
        let mut request = Box::pin(async move { publisher.publish(&destination, &messages).await });
        let response = tokio::select! {
            biased;
            response = tokio::time::timeout(timeout, &mut request) => response.ok(),
            Some(()) = self.delays_others(patience) => None,
        };
        if let (None, Some(linger)) = (&response, self.sender.linger) {
            tokio::spawn(tokio::time::timeout(linger, request));
        }
        response
    }

    /// Waits until `patience` has passed and another destination is finished.
    async fn delays_others(&self, patience: Option<Duration>) -> Option<()> {
        tokio::time::sleep(patience?).await;
        self.is_awaited.subscribe().wait_for(|is_awaited| *is_awaited).await.ok().map(drop)
    }
}

/// Runs at most `concurrency` requests at the same time.
///
/// They are collected first, because the compiler cannot prove that a stream with a closure is `Send`.
pub(super) fn send_all<F: Future>(
    requests: impl Iterator<Item = F>,
    concurrency: usize,
) -> impl Future<Output = Vec<F::Output>> {
    stream::iter(requests.collect::<Vec<_>>()).buffer_unordered(concurrency).collect()
}

/// Groups the rows that are to be sent to `destination`. For a FIFO destination, a group has the rows of an aggregate in their order.
fn groups<'a>(publications: &[Publication<'a>], destination: &Destination, arrival: Arrival) -> Vec<RowSequence<'a>> {
    let now = Instant::now();
    let group = |rows| RowSequence { rows, attempts: 0, retry_at: now };
    let missing = publications.iter().enumerate().filter_map(|(index, publication)| {
        let (_, state) = publication.pairs().find(|(other, _)| *other == destination)?;
        let sent = (*state == RowState::Unsent).then_some((index, publication.row));
        (*state != RowState::Accepted).then_some((publication, sent))
    });
    if !destination.is_fifo() {
        return missing.filter_map(|(_, sent)| Some(group(VecDeque::from([sent?])))).collect();
    }
    let mut aggregates: BTreeMap<&str, Vec<_>> = BTreeMap::new();
    for (Publication { row, order, .. }, sent) in missing {
        aggregates.entry(&row.aggregate).or_default().push((sent, Rank::of(row, *order, sent.is_some())));
    }
    // The rows behind one that waits must wait too.
    let sent_rows = |rows| in_order(rows, arrival).into_iter().map_while(|sent| sent).collect();
    let ordered = aggregates.into_values().map(sent_rows).map(group);
    ordered.filter(|group| !group.rows.is_empty()).collect()
}

/// Splits rows into requests that the destination accepts. A row that is too large gets its own request, which the
/// destination rejects.
fn batches<'a>(destination: &Destination, rows: Vec<(usize, &'a Row)>) -> Vec<Vec<(usize, &'a Row)>> {
    let mut batches: Vec<Vec<(usize, &'a Row)>> = Vec::new();
    let mut batch_bytes = 0_usize;
    for (index, row) in rows {
        let bytes = row.message_bytes(destination.service());
        match batches.last_mut() {
            Some(batch) if batch.len() < MAX_MESSAGES && batch_bytes + bytes <= destination.max_bytes() => {
                batch.push((index, row));
                batch_bytes += bytes;
            }
            _ => {
                batches.push(vec![(index, row)]);
                batch_bytes = bytes;
            }
        }
    }
    batches
}
