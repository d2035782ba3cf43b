//! Takes one record to its result: runs its event, and gives up on it if it can never succeed.

use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use tracing::Instrument;

use super::apply::Processor;
use super::groups::BatchEntry;
use super::invocation::{Invocation, Timeout};
use super::result::RecordResult;
use crate::engine::planner::Turn;
use crate::engine::{
    Committer, Delivery, InboxLookup, MessageAction, ReceiptNotes, RecordTrace, Verdict, in_event_scope,
};
use crate::event::{Envelope, Malformed};
use crate::lambda::drop_panic;
use crate::quarantine::{MessageRow, Reason};

const STOPS_PROCESS: &str = "the message outlasted the retry window, so it stops the process, or DynamoDB was down; \
    look for timeouts and lack of memory in the function's log, then redrive it";

impl Processor {
    /// Runs the events of a record. A record without events, such as the test event of S3, is unhandled.
    pub(super) async fn process_record(&self, entry: &BatchEntry<'_>, invocation: &Invocation) -> RecordResult {
        let (mut row, mut inbox) = (MessageRow::default(), InboxLookup::NotRead);
        // A quarantined message returns if the process stopped before it responded. An operator may have repaired it since.
        if entry.record.receive_count() > 1 && !entry.events.is_empty() {
            if invocation.deadline.remaining(self.committer.database.now()).is_zero() {
                return RecordResult::new(Verdict::NotStarted);
            }
            let lookup = Box::pin(self.look_up(entry, invocation)).await;
            inbox = lookup.inbox;
            row = match lookup.row {
                Ok(row) if row.is_closed => return self.without_running(entry, Verdict::AlreadyQuarantined),
                Ok(row) => row,
                Err(verdict) => return self.without_running(entry, verdict),
            };
        }
        match entry.events.as_slice() {
            [] => RecordResult::new(Verdict::Unhandled),
            [event] => self.process_event(entry, event, invocation.coordinator.turn(None), inbox, invocation).await,
            _ => Box::pin(self.process_several(entry, row.progress, invocation)).await,
        }
    }

    fn without_running(&self, entry: &BatchEntry<'_>, verdict: Verdict) -> RecordResult {
        let (Committer { consumer, database, .. }, record) = (&self.committer, entry.record);
        let trace =
            RecordTrace::start(consumer, database, entry.event(), record.message_id.as_deref(), record.receive_count());
        let result = RecordResult::new(verdict);
        trace.span.in_scope(|| result.log());
        result
    }

    /// Runs an event to its result, unless too little time is left.
    pub(super) async fn process_event(
        &self,
        entry: &BatchEntry<'_>,
        decoded: &Result<Arc<Envelope>, Malformed>,
        turn: Turn<'_>,
        inbox: InboxLookup,
        invocation: &Invocation,
    ) -> RecordResult {
        let database = &self.committer.database;
        let start = database.now();
        let event = decoded.as_deref().ok();
        let event_type = event.map_or("", |event| &event.event_type);
        if !invocation.durations.fits(event_type, invocation.deadline.remaining(start)) {
            return RecordResult::new(Verdict::NotStarted);
        }
        let (message_id, receive_count) = (entry.record.message_id.as_deref(), entry.record.receive_count());
        let trace = RecordTrace::start(&self.committer.consumer, database, event, message_id, receive_count);

        // Reach a verdict, and decide whether a failed message is retried.
        let work = async {
            let verdict = match decoded {
                _ if invocation.limits.stops_process(entry, invocation.now) => {
                    Verdict::Transient(STOPS_PROCESS.to_owned())
                }
                Ok(event) => {
                    let delivery = Delivery {
                        event,
                        receive_count,
                        inbox,
                        now: invocation.now,
                        deadline: invocation.deadline,
                        trace: &trace,
                        notes: &ReceiptNotes::default(),
                        decision: None,
                        turn: &turn,
                        emitted: &invocation.emitted,
                        #[cfg(feature = "fault-injection")]
                        message: [&entry.record.queue_arn, &entry.record.receipt_handle].map(Option::as_deref),
                    };
                    // In a box, because the futures around this one would otherwise copy its 3 KB several times.
                    let apply = in_event_scope(Box::pin(self.apply(&delivery)));
                    let verdict = self.isolate(invocation.timer.clone(), apply).await;
                    delivery.report_losses(&verdict, entry.record.retried_for(start));
                    verdict
                }
                Err(malformed) => Verdict::Malformed(malformed.to_string()),
            };
            let (is_busy, gap) = (turn.is_busy(), trace.gap.get().copied());
            drop(turn);

            if let (Verdict::Unhandled, Some(event)) = (&verdict, event) {
                self.unhandled.log(event, &invocation.unhandled);
            }
            let result = match verdict.action() {
                MessageAction::Acknowledge => RecordResult::new(verdict),
                _ => Box::pin(self.give_up(entry, decoded.as_ref().ok(), verdict, &trace, invocation)).await,
            };
            RecordResult { is_busy, gap, ..result }
        };
        let mut result = work.instrument(trace.span.clone()).await;

        // Add what was measured, for the metrics and the retry delay.
        let end = database.now();
        result.sample = Some(trace.sample(end));
        result.min_retry_delay = trace.min_retry_delay(end);
        invocation.durations.add(event_type, Duration::try_from(end.duration_since(start)).unwrap_or_default());
        trace.span.in_scope(|| result.log());
        result
    }

    /// Does the work of one record, so that a panic or the end of `timer` fails only this record, which is then retried.
    pub(super) async fn isolate(&self, timer: Timeout, work: impl Future<Output = Verdict>) -> Verdict {
        // The handler's values are dropped inside the block, because that can panic too.
        let apply = async {
            tokio::select! {
                biased;
                verdict = work => verdict,
                () = timer => Verdict::Transient("the deadline of the invocation passed before the commit".to_owned()),
            }
        };
        AssertUnwindSafe(apply).catch_unwind().await.unwrap_or_else(|panic| {
            drop_panic(panic);
            Verdict::Transient("the handler panicked".to_owned())
        })
    }

    /// Gives up on an event that can never succeed, or that has failed for too long. Its message is quarantined here if it
    /// has no other event.
    async fn give_up(
        &self,
        entry: &BatchEntry<'_>,
        event: Option<&Arc<Envelope>>,
        verdict: Verdict,
        trace: &RecordTrace,
        invocation: &Invocation,
    ) -> RecordResult {
        let (limits, now) = (invocation.limits, invocation.now);
        let is_exhausted = || {
            limits.is_exhausted(entry, trace.gap.get().copied(), now)
                || trace.asked_delay.get().is_some_and(|delay| limits.has_waited_enough(entry, *delay, now))
        };
        let reason = match verdict.action() {
            MessageAction::Quarantine(reason) => reason,
            MessageAction::Retry if verdict.error().is_some() && is_exhausted() => Reason::Exhausted,
            MessageAction::Retry | MessageAction::Acknowledge => return RecordResult::new(verdict),
        };
        let database = &self.committer.database;
        let deadline = self.quarantine_deadline(invocation);

        // If an earlier delivery committed the event, it is a duplicate, even if the handler now rejects it because of
        // that effect.
        if let Some(event) = event {
            let find = self.committer.find_in_inbox(event, invocation.now);
            match tokio::time::timeout(deadline.remaining(database.now()) / 2, find).await {
                Ok(Ok(Some(Verdict::Duplicate))) => return RecordResult::new(Verdict::Duplicate),
                Ok(Ok(_)) => {}
                Ok(Err(_)) | Err(_) => return RecordResult::new(verdict),
            }
        }

        let detail = verdict.error().unwrap_or_default().to_owned();
        let event = event.map(Arc::as_ref);
        let quarantined = entry.events.len() == 1 && self.quarantine(entry, event, reason, detail, deadline).await;
        RecordResult { quarantined, given_up: Some(reason), ..RecordResult::new(verdict) }
    }
}
