//! One delivery of an event, and the loop that runs its handler until a commit decides.

use std::panic::{AssertUnwindSafe, resume_unwind};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures::FutureExt;
use jiff::Timestamp;

use super::{Attempt, Decision, ReceiptNotes, RecordTrace, Verdict, unless_stopped};
use crate::dynamodb::Database;
use crate::dynamodb::guard::read_log;
use crate::effect::Reads;
use crate::engine::planner::Turn;
use crate::event::Envelope;
use crate::inbox::Loss;
use crate::outbox::Row;
use crate::support::mistakes::{Mistake, Stop};
use crate::time::Deadline;

/// Longer than any invocation: Lambda's API reference allows 90 minutes for event source mappings on managed instances.
pub(crate) const MAX_INVOCATION: Duration = Duration::from_hours(2);

/// How often a handler runs in one delivery if conditions of its effects are false.
const MAX_RUNS: u32 = 3;

/// From this delivery on, an event that keeps losing against other writers is reported. Earlier ones can be bad luck.
const LOST_DELIVERIES: u32 = 3;
/// How long it must have been retried too. The events of a burst for one item lose against each other, but all get their turn.
const LOST_TIME: Duration = Duration::from_mins(5);

/// One delivery of an event to a consumer.
pub(crate) struct Delivery<'a> {
    pub(crate) event: &'a Arc<Envelope>,
    pub(crate) receive_count: u32,
    pub(crate) inbox: InboxLookup,
    /// When the invocation began.
    pub(crate) now: Timestamp,
    pub(crate) deadline: Deadline,
    pub(crate) trace: &'a RecordTrace,
    pub(crate) notes: &'a ReceiptNotes,
    /// Set if the event comes from `oncebox replay --restore`, which keeps the first order. A queue does not.
    pub(crate) decision: Option<&'a Decision>,
    pub(crate) turn: &'a Turn<'a>,
    /// The outbox rows that the invocation has committed, which the consumer may publish itself.
    pub(crate) emitted: &'a Mutex<Vec<Row>>,
    #[cfg(feature = "fault-injection")]
    /// The ARN of the queue and the receipt handle.
    pub(crate) message: [Option<&'a str>; 2],
}

/// What the inbox has said about a redelivered event before it began.
pub(crate) enum InboxLookup {
    NotRead,
    /// Also if the read has failed, because the commit decides anyway.
    NotFound,
    Found(Verdict),
}

impl Delivery<'_> {
    /// Returns the commit that a restore has lost, if this delivery is its redo.
    pub(crate) fn loss(&self) -> Option<&Loss> {
        self.notes.loss.get().map(Box::as_ref)
    }

    /// Returns the time that the handler gets. In a redo, it is that of the first commit, so that stored times come back.
    pub(crate) fn handler_time(&self) -> Timestamp {
        self.loss().map_or(self.now, |loss| loss.first_now)
    }

    /// Runs a handler, or the `then` of a call, and passes its output to `commit`. Repeats that while a guard is false, and up to
    /// [`MAX_RUNS`] times if a condition is false. An error of `commit` ends the runs, unless its run was provisional.
    pub(crate) async fn run_until_done<T, E, F: Future<Output = T>, C: Future<Output = Result<Attempt, E>>>(
        &self,
        database: &Database,
        handler: impl Fn(Reads) -> F,
        has_effects: impl Fn(&T) -> bool,
        commit: impl Fn(T) -> C,
    ) -> Result<Verdict, E> {
        let (earlier_reads, mut false_conditions) = (read_log::len(), 0);
        let earlier_stop = Stop::current();
        while false_conditions < MAX_RUNS {
            // Nothing follows from a run that is repeated.
            read_log::truncate(earlier_reads);
            drop(Stop::take());
            earlier_stop.iter().cloned().for_each(Stop::put_back);

            let Some(output) = self.run(database, &handler, &has_effects).await else { continue };
            match commit(output).await {
                Ok(Attempt::Done(_)) | Err(_) if self.was_provisional().await => {}
                Ok(Attempt::Done(verdict)) => return Ok(verdict),
                // The failure of a commit can show a mistake, which another run would only repeat.
                Ok(Attempt::Rerun) => match unless_stopped() {
                    Ok(()) => false_conditions += 1,
                    Err(stopped) => return Ok(stopped),
                },
                Ok(Attempt::Outdated) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(Verdict::Transient(format!("a condition of the effects was false in {MAX_RUNS} runs of the handler")))
    }

    /// Runs a handler once, with reads that guard its writes. Returns `None` if it must run again, because the run was
    /// provisional and has not returned effects, which are all that can commit with a group.
    async fn run<T, F: Future<Output = T>>(
        &self,
        database: &Database,
        handler: impl FnOnce(Reads) -> F,
        has_effects: impl FnOnce(&T) -> bool,
    ) -> Option<T> {
        let output = {
            let _timer = self.trace.time_handler();
            let run = self.turn.begin_run();
            let reads = Reads::for_run(database.clone(), run.clone());
            let (output, sources) = run.watch(AssertUnwindSafe(async { handler(reads).await }).catch_unwind()).await;
            self.turn.note_sources(sources);
            output
        };
        if !output.as_ref().is_ok_and(has_effects) {
            self.turn.step_aside();
            if self.was_provisional().await {
                return None;
            }
        }
        Some(output.unwrap_or_else(|panic| resume_unwind(panic)))
    }

    /// Returns whether the last run has read copies that are not committed. Nothing may then follow from it, and the handler
    /// must run again.
    pub(crate) async fn was_provisional(&self) -> bool {
        self.turn.forget_provisional_run(self.deadline).await
    }

    /// Reports a handler whose guards have failed yet another delivery. `retried_for` is the time since the first one.
    pub(crate) fn report_losses(&self, verdict: &Verdict, retried_for: Duration) {
        if self.receive_count >= LOST_DELIVERIES
            && retried_for >= LOST_TIME
            && matches!(verdict, Verdict::Transient(_))
            && let Some(losses) = self.turn.lasting_losses()
        {
            Mistake::GuardKeepsFailing.report(format_args!(
                "an event is retried again and again, because others keep changing what its handler reads: {losses}"
            ));
        }
    }
}
