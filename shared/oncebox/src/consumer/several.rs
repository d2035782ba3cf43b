//! Runs a message with several events.
//!
//! Each event has its own commit and verdict, but SQS knows only the message. It therefore has one fate at a time:
//!
//! * It stays in the queue while an event is open. A delivery that runs out of time stores its [`Progress`], and the next
//!   one continues there. If other messages of the batch wait for their round, it leaves them their share of the time.
//! * Once no event is open, it is acknowledged. If the consumer has given up on an event, the message first moves to
//!   quarantine, under the first such event. The same transaction closes it, so no further delivery runs its events.
//!
//! A quarantine entry for each failed event would store the whole body each time, and an operator would have to correct
//! every copy. The one entry waits for the retries of the other events, so that no delivery competes with a repair.
//!
//! The progress is a row in the quarantine table. Splitting the message would need the permission to send to the queue,
//! and finding the finished events in the inbox would take more requests with each delivery.

use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::stream::{FuturesOrdered, StreamExt};

use super::apply::Processor;
use super::groups::BatchEntry;
use super::invocation::Invocation;
use super::progress::{EventState, Progress};
use super::result::RecordResult;
use crate::engine::planner::Place;
use crate::engine::{InboxLookup, Verdict};
use crate::quarantine::{Reason, SEVERAL_EVENTS, StoredProgress};
use crate::time::Deadline;

/// A delivery that took less stores no progress, because the next one soon passes the finished events as duplicates.
const WORTH_SAVING: Duration = Duration::from_secs(1);

/// One delivery of the message.
struct MessageDelivery<'a> {
    processor: &'a Processor,
    entry: &'a BatchEntry<'a>,
    invocation: &'a Invocation,
    /// When the share of this message ends. Its first event starts in any case.
    end: Deadline,
    progress: Progress,
    /// The events that have run, with their positions.
    results: Vec<(usize, RecordResult)>,
    /// Whether an event has left the open ones.
    has_advanced: bool,
    is_out_of_time: bool,
}

impl Processor {
    pub(super) async fn process_several(
        &self,
        entry: &BatchEntry<'_>,
        stored: Option<StoredProgress>,
        invocation: &Invocation,
    ) -> RecordResult {
        let (start, progress) = (tokio::time::Instant::now(), Progress::new(&entry.events, stored.as_ref()));
        let now = self.committer.database.now();
        let rounds = u32::try_from(invocation.later_rounds.load(Ordering::Relaxed) + 1).unwrap_or(u32::MAX);
        let mut run = MessageDelivery {
            processor: self,
            entry,
            invocation,
            end: Deadline::after(now, invocation.deadline.remaining(now) / rounds),
            progress,
            results: Vec::new(),
            has_advanced: false,
            is_out_of_time: false,
        };
        run.events().await;
        if run.results.is_empty() && run.is_out_of_time {
            return RecordResult::new(Verdict::NotStarted);
        }
        let mut result = run.result();
        if let Some((position, reason, verdict)) = run.cause_of_quarantine() {
            let detail = run.detail(position, &verdict);
            let event = entry.events.get(position).and_then(|event| event.as_deref().ok());
            if self.quarantine(entry, event, reason, detail, self.quarantine_deadline(invocation)).await {
                let message_id = entry.record.message_id.as_deref();
                tracing::warn!(
                    message_id,
                    events = entry.events.len(),
                    message_quarantined = true,
                    "the message is quarantined"
                );
                result = RecordResult { quarantined: true, ..RecordResult::new(verdict) };
            }
        }
        if result.is_retried() && (run.is_out_of_time || stored.is_some() || start.elapsed() >= WORTH_SAVING) {
            let is_saved = self.save_progress(entry, run.progress.to_stored(), invocation).await;
            result.continues = is_saved && run.has_advanced && run.is_out_of_time;
        }
        RecordResult { events: run.results, ..result }
    }
}

impl MessageDelivery<'_> {
    async fn events(&mut self) {
        if !self.in_order(self.progress.turn()).await {
            return;
        }
        self.progress.next = 0;
        // The entry in quarantine needs the error of its event, which is not stored, and which may have ended.
        while let Some(position) = self.first_given_up().filter(|position| self.result_of(*position).is_none()) {
            if !self.in_order(vec![position]).await {
                return;
            }
        }
    }

    /// Runs events one after the other, and returns whether the next one can follow. On a standard queue, an event starts
    /// early if the planner asks for it, so that it can share the transaction of those before it.
    async fn in_order(&mut self, positions: Vec<usize>) -> bool {
        let Self { processor, entry, invocation, .. } = *self;
        let (coordinator, message) = (&invocation.coordinator, entry.index);
        let (mut positions, mut running) = (positions.into_iter().peekable(), FuturesOrdered::new());
        let can_start_early = entry.record.fifo_group().is_none();
        let mut continues = true;
        loop {
            let next = positions.next_if(|_| continues);
            if let Some((position, event)) = next.and_then(|position| Some((position, entry.events.get(position)?))) {
                let is_first = self.results.is_empty() && running.is_empty();
                let has_time = is_first || !self.end.remaining(processor.committer.database.now()).is_zero();
                let has_next = has_time && positions.peek().is_some() && can_start_early;
                let turn = coordinator.turn(Some(Place { message, has_next }));
                running.push_back(async move {
                    if !has_time {
                        return (position, RecordResult::new(Verdict::NotStarted));
                    }
                    (position, processor.process_event(entry, event, turn, InboxLookup::NotRead, invocation).await)
                });
            } else if running.is_empty() {
                return continues;
            }
            loop {
                tokio::select! {
                    biased;
                    ended = running.next() => match ended {
                        Some((position, result)) => continues &= self.add(position, result),
                        None => break,
                    },
                    () = coordinator.next_event_requested(message) => break,
                }
            }
        }
    }

    /// Adds the result of an event, and returns whether the next one can follow.
    fn add(&mut self, position: usize, result: RecordResult) -> bool {
        let Self { processor, entry, invocation, .. } = *self;
        if result.verdict == Verdict::NotStarted {
            self.continue_at(position);
            return false;
        }
        let state = match (result.given_up, result.is_retried()) {
            (Some(_), _) => EventState::GivenUp,
            (None, true) => EventState::Open,
            (None, false) => EventState::Done,
        };
        self.progress.set(position, state);
        self.has_advanced |= state != EventState::Open;
        if state == EventState::Open && invocation.deadline.remaining(processor.committer.database.now()).is_zero() {
            // An event that had the whole invocation makes way for the others.
            self.continue_at(position + usize::from(self.results.is_empty()));
        }
        self.results.push((position, result));
        match state {
            EventState::Done => true,
            EventState::GivenUp => !self.stops_process(),
            EventState::Open => !self.is_out_of_time && entry.record.fifo_group().is_none(),
        }
    }

    /// Notes that the time has ended. On a FIFO queue, every delivery starts with the first open event.
    fn continue_at(&mut self, position: usize) {
        if !std::mem::replace(&mut self.is_out_of_time, true) && self.entry.record.fifo_group().is_none() {
            self.progress.next = position;
        }
    }

    fn stops_process(&self) -> bool {
        self.invocation.limits.stops_process(self.entry, self.invocation.now)
    }

    /// Returns the first event that the consumer has given up on, once no event is open.
    fn first_given_up(&self) -> Option<usize> {
        self.progress.with(EventState::GivenUp).next().filter(|_| self.progress.with(EventState::Open).next().is_none())
    }

    fn result_of(&self, position: usize) -> Option<&RecordResult> {
        self.results.iter().find(|(found, _)| *found == position).map(|(_, result)| result)
    }

    /// Returns the event under which the message moves to quarantine now, with reason and verdict.
    fn cause_of_quarantine(&self) -> Option<(usize, Reason, Verdict)> {
        let (limits, now) = (self.invocation.limits, self.invocation.now);
        let given_up = |position| {
            let result = self.result_of(position)?;
            Some((position, result.given_up?, result.verdict.clone()))
        };
        let last = self.results.last().map(|(position, _)| *position);
        let position = if self.stops_process() { last } else { None };
        position.and_then(given_up).or_else(|| given_up(self.first_given_up()?)).or_else(|| {
            let must_leave = limits.is_last_chance(self.entry, now)
                || (!self.has_advanced && limits.is_exhausted(self.entry, None, now));
            let first = self.progress.with(EventState::Open).chain(self.progress.with(EventState::GivenUp)).next()?;
            (self.is_out_of_time && must_leave).then(|| (first, Reason::Exhausted, self.unfinished()))
        })
    }

    fn unfinished(&self) -> Verdict {
        let (done, count) = (self.progress.with(EventState::Done).count(), self.entry.events.len());
        Verdict::Transient(format!(
            "the invocation ended before the last event of the message; {done} of {count} are done"
        ))
    }

    fn detail(&self, position: usize, verdict: &Verdict) -> String {
        let (count, error) = (self.entry.events.len(), verdict.error().unwrap_or_default());
        let left = count - self.progress.with(EventState::Done).count();
        let number = position + 1;
        format!(
            "{error}; this is event {number}, the first of {left} not done; the message has {count} events, and \
             {SEVERAL_EVENTS}"
        )
    }

    /// Returns the result of a message that is not quarantined: that of a retried event, if there is one.
    fn result(&self) -> RecordResult {
        let results = || self.results.iter().map(|(_, result)| result);
        let late = self.is_out_of_time.then(|| RecordResult::new(self.unfinished()));
        let rank = |result: &&RecordResult| (result.given_up.is_none() && result.is_retried(), result.verdict.rank());
        // Of equal results, the first one counts.
        let worst = results().chain(&late).rev().max_by_key(rank);
        RecordResult {
            gap: worst.and_then(|result| result.gap),
            is_busy: worst.is_some_and(|result| result.is_busy),
            min_retry_delay: results().map(|result| result.min_retry_delay).max().unwrap_or_default(),
            ..RecordResult::new(worst.map_or(Verdict::Duplicate, |result| result.verdict.clone()))
        }
    }
}
