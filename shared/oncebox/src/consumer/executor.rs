//! Runs the records of a batch as `schedule` decides, and tells the queue when to deliver the rest again.

use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::stream::{FuturesUnordered, StreamExt};
use tokio::time::Instant;

use super::apply::Processor;
use super::groups::{BatchEntry, OrderedGroup};
use super::invocation::Invocation;
use super::queue::SourceQueue;
use super::record::Record;
use super::result::RecordResult;
use super::schedule::{NEAR_WAITS, Retry, Rounds, nearly_due, second_runs};
use crate::engine::Verdict;
use crate::engine::planner::LaterRounds;

pub(super) struct Executor<'a> {
    pub(super) processor: &'a Processor,
    pub(super) invocation: &'a Invocation,
    pub(super) queue: &'a SourceQueue<'a>,
    pub(super) records: &'a [Record<'a>],
    /// How many groups run at the same time.
    pub(super) concurrency: usize,
}

/// What has become of the records so far.
struct BatchProgress {
    /// In the order of the batch.
    results: Vec<RecordResult>,
    /// The positions of the records that are finished, but still in the queue.
    finished: Vec<usize>,
    /// How long records have run alone.
    alone: Duration,
}

impl Executor<'_> {
    /// Returns the result of each record, in the order of the batch, and how long records kept others waiting by running alone.
    pub(super) async fn run(&self, groups: &[OrderedGroup<'_>], rounds: Rounds<'_>) -> (Vec<RecordResult>, Duration) {
        let results = vec![RecordResult::new(Verdict::NotStarted); self.records.len()];
        let mut progress = BatchProgress { results, finished: Vec::new(), alone: Duration::ZERO };
        self.delay_in_advance(&rounds).await;

        // Most batches have only new messages, which run together in one round.
        let Rounds { overdue, new, redelivered, alone, .. } = rounds;
        let together = [&new, &redelivered].into_iter().filter(|groups| !groups.is_empty());
        let mut later_rounds = overdue.len() + together.clone().count() + alone.len();
        let mut start_round = |precedes_new: bool| {
            later_rounds -= 1;
            self.invocation.later_rounds.store(later_rounds, Ordering::Relaxed);
            self.invocation.coordinator.begin_round(match later_rounds {
                0 => LaterRounds::None,
                _ if precedes_new => LaterRounds::FirstDeliveries,
                _ => LaterRounds::Redeliveries,
            });
        };
        let are_several_alone = overdue.iter().chain(&alone).flat_map(|group| &group.entries).nth(1).is_some();
        for group in overdue {
            start_round(!new.is_empty());
            self.run_alone(group, &mut progress).await;
        }
        for groups in together {
            start_round(false);
            self.run_together(groups, &mut progress).await;
        }
        for group in alone {
            start_round(false);
            self.run_alone(group, &mut progress).await;
        }

        self.run_waiting(groups, &mut progress).await;
        (progress.results, if are_several_alone { progress.alone } else { Duration::ZERO })
    }

    /// Sets the retry delays of redelivered messages, and of new ones behind them, because a process that stops sets none.
    async fn delay_in_advance(&self, Rounds { overdue, new, redelivered, alone, has_suspects }: &Rounds<'_>) {
        let behind = if overdue.is_empty() { &[][..] } else { new.as_slice() };
        let delayed = [overdue.as_slice(), behind, redelivered, alone].concat();
        if self.records.len() > 1 && !delayed.is_empty() {
            let retry = if *has_suspects { Retry::apart } else { Retry::without_failure };
            // Rows are read ahead only for messages that start next, because an operator can still repair the others.
            let next = redelivered.iter().filter(|_| overdue.is_empty() && new.is_empty()).take(self.concurrency);
            let next = next.filter_map(|group| group.entries.first()).filter(|entry| entry.record.receive_count() > 1);
            let look_ahead = self.processor.look_ahead(next.collect(), self.invocation);
            Box::pin(futures::future::join(self.delay(&delayed, retry), look_ahead)).await;
        }
    }

    /// Gives further runs to the records that wait for earlier events of their aggregate.
    async fn run_waiting(&self, groups: &[OrderedGroup<'_>], progress: &mut BatchProgress) {
        for waiting in second_runs(groups, &progress.results) {
            self.run_again(&waiting, progress).await;
        }
        for wait in NEAR_WAITS {
            let now = self.processor.committer.database.now();
            let near = nearly_due(groups, &progress.results, now);
            if near.is_empty() || self.invocation.deadline.remaining(now) < 4 * wait {
                break;
            }
            tokio::time::sleep(wait).await;
            for waiting in near {
                self.run_again(&waiting, progress).await;
            }
        }
    }

    /// Runs records that waited for earlier events, until one still has to wait.
    async fn run_again(&self, waiting: &[&BatchEntry<'_>], progress: &mut BatchProgress) {
        for entry in waiting {
            let result = self.processor.process_record(entry, self.invocation).await;
            let is_retried = result.is_retried();
            if result.verdict != Verdict::NotStarted {
                progress.set(entry.index, result);
            }
            if is_retried {
                return;
            }
        }
    }

    async fn run_together(&self, groups: &[&OrderedGroup<'_>], progress: &mut BatchProgress) {
        self.delete_finished(progress).await;
        let mut waiting = groups.iter();
        let mut running = FuturesUnordered::new();
        loop {
            let free = self.concurrency - running.len();
            running.extend(waiting.by_ref().take(free).map(|group| self.run_group(group)));
            let Some(results) = running.next().await else { return };
            for (index, result) in results {
                progress.set(index, result);
            }
        }
    }

    /// Runs the records of a group in order, and returns each result with the record's position in the batch.
    async fn run_group(&self, group: &OrderedGroup<'_>) -> Vec<(usize, RecordResult)> {
        let mut results = Vec::with_capacity(group.entries.len());
        let mut is_blocked = false;
        for entry in &group.entries {
            let result = if is_blocked {
                RecordResult::new(Verdict::HeldBack)
            } else {
                self.processor.process_record(entry, self.invocation).await
            };
            is_blocked = group.is_fifo && result.is_retried();
            results.push((entry.index, result));
        }
        results
    }

    /// Runs a group so that a message that stops the process is delivered again without the messages before it, and later
    /// than the other groups.
    async fn run_alone(&self, group: &OrderedGroup<'_>, progress: &mut BatchProgress) {
        if !self.has_time() {
            return;
        }
        let start = Instant::now();
        let retry = Retry::after_others(self.queue.remaining());
        futures::join!(self.delay(std::slice::from_ref(&group), |_| retry), self.delete_finished(progress));
        let mut is_blocked = false;
        for entry in &group.entries {
            let result = if is_blocked {
                RecordResult::new(Verdict::HeldBack)
            } else {
                self.delete_finished(progress).await;
                self.processor.process_record(entry, self.invocation).await
            };
            is_blocked = group.is_fifo && result.is_retried();
            progress.set(entry.index, result);
        }
        progress.alone += start.elapsed();
    }

    async fn delay(&self, groups: &[&OrderedGroup<'_>], retry: impl Fn(&Record<'_>) -> Retry) {
        let retries: Vec<_> =
            groups.iter().flat_map(|group| &group.entries).map(|entry| (entry.record, retry(entry.record))).collect();
        self.queue.delay(&retries).await;
    }

    /// Deletes finished messages now, because Lambda deletes none if the next message stops the process.
    async fn delete_finished(&self, progress: &mut BatchProgress) {
        if self.has_time() {
            let finished: Vec<_> = progress.finished.drain(..).filter_map(|index| self.records.get(index)).collect();
            self.queue.delete(&finished).await;
        }
    }

    fn has_time(&self) -> bool {
        !self.invocation.deadline.remaining(self.processor.committer.database.now()).is_zero()
    }
}

impl BatchProgress {
    fn set(&mut self, index: usize, result: RecordResult) {
        if !result.is_retried() {
            self.finished.push(index);
        }
        if let Some(slot) = self.results.get_mut(index) {
            *slot = result;
        }
    }
}
