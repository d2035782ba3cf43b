//! Finds the handler of an event, runs it, and commits what it returns.

use std::num::NonZeroU32;
use std::time::Duration;

#[cfg(feature = "http")]
use super::calls::{Call, Calls, Mode};
use super::handler::{Handlers, PreparedHandler, SingleWrite, Work};
use super::unhandled::Unhandled;
use crate::decode::Decoders;
use crate::dynamodb::store::sharing_reads;
use crate::effect::error::HandlerError;
use crate::engine::{Attempt, Committer, Delivery, InboxLookup, MAX_INVOCATION, MessageAction, Verdict};
use crate::event::{Envelope, Malformed};
use crate::inbox::{RaisedWindow, Retention, too_old};
use crate::quarantine::table::Quarantine;
use crate::support::mistakes::Stop;
use crate::time::Deadline;

#[cfg(feature = "http")]
const NO_CALL: &str =
    "the handler returns no call, but neither finishes its call with withdraw_if nor forgets it with abandon_call";

pub(super) struct Processor {
    pub(super) committer: Committer,
    pub(super) decoders: Decoders,
    pub(super) handlers: Handlers,
    pub(super) unhandled: Unhandled,
    pub(super) quarantine: Option<Quarantine>,
    pub(super) retention: Retention,
    pub(super) raised_window: Option<RaisedWindow>,
    /// How long a failing message is retried.
    pub(super) retry_window: Duration,
    pub(super) max_receive_count: Option<NonZeroU32>,
    #[cfg(feature = "http")]
    pub(super) calls: Calls,
}

impl Processor {
    /// Lets the inbox and the table of pending calls have either stored format.
    pub(super) fn open_tables(&mut self) {
        let Committer { database, inbox, .. } = &mut self.committer;
        if let Some(inbox) = inbox {
            *database = inbox.open(database);
        }
        #[cfg(feature = "http")]
        if let Some(table) = &self.calls.table {
            *database = crate::inbox::format1::detect(database, table);
        }
    }

    pub(super) fn makes_calls(&self) -> bool {
        #[cfg(feature = "http")]
        return self.calls.table.is_some();
        #[cfg(not(feature = "http"))]
        false
    }

    /// Returns whether the event has no handler, and is acknowledged without one.
    pub(super) fn ignores(&self, event: &Envelope) -> bool {
        !self.handlers.contains_key(event.event_type.as_str())
            && self.unhandled.verdict(event, &self.handlers) == Verdict::Unhandled
    }

    /// Runs the event's handler and commits what it returns.
    pub(super) async fn apply(&self, delivery: &Delivery<'_>) -> Verdict {
        if delivery.event.origin.cloud_event.is_some()
            && let Err(verdict) = Box::pin(self.find_cloud_event(delivery)).await
        {
            return verdict;
        }
        match self.prepare_handler(delivery) {
            Ok(handler) if delivery.event.origin.bus_copy.is_some() => {
                Box::pin(self.committer.as_first_copy(delivery, self.run_or_redo(handler.as_ref(), delivery))).await
            }
            Ok(handler) => self.run_or_redo(handler.as_ref(), delivery).await,
            Err(Verdict::Unhandled) => Box::pin(self.advance_unhandled(delivery)).await,
            Err(verdict) => self.committer.with_stop(self.unless_applied(verdict, delivery).await, delivery).await,
        }
    }

    /// Returns the verdict of a message that was applied or has begun a call, before a decoder claimed such messages.
    pub(super) async fn find_cloud_event(&self, delivery: &Delivery<'_>) -> Result<(), Verdict> {
        let Some((source, id)) = delivery.event.origin.cloud_event.as_deref().cloned() else { return Ok(()) };
        let former = Envelope { source, id, ..Envelope::clone(delivery.event) };
        // The call is looked for first, because its commit replaces it with the inbox row.
        #[cfg(feature = "http")]
        let call = self.calls.check_none_of_cloud_event(&former, &self.committer).await;
        self.committer.check_not_applied_as(former, delivery).await?;
        #[cfg(feature = "http")]
        call?;
        Ok(())
    }

    /// Runs a handler for a delivery, which is a redo if a restore has lost the event's writes.
    async fn run_or_redo(&self, handler: &dyn PreparedHandler, delivery: &Delivery<'_>) -> Verdict {
        if self.committer.is_restored() {
            return Box::pin(self.run_after_restore(handler, delivery)).await;
        }
        self.run_handler(handler, delivery).await
    }

    /// Looks into the inbox before an event is retried without an attempt to commit. Another version of the consumer may
    /// have applied it.
    async fn unless_applied(&self, verdict: Verdict, delivery: &Delivery<'_>) -> Verdict {
        if !matches!(verdict.action(), MessageAction::Retry) {
            return verdict;
        }
        self.committer.find_in_inbox(delivery.event, delivery.now).await.ok().flatten().unwrap_or(verdict)
    }

    /// Finds the event's handler and parses the data, or returns the verdict of an event that no handler can process.
    pub(super) fn prepare_handler(&self, delivery: &Delivery<'_>) -> Result<Box<dyn PreparedHandler + '_>, Verdict> {
        let event = delivery.event;
        event.origin.stop.iter().cloned().for_each(Stop::put_back);
        let malformed = |malformed: Malformed| Verdict::Malformed(malformed.to_string());
        let versions = self.handlers.get(event.event_type.as_str());
        let versions = versions.ok_or_else(|| self.unhandled.verdict(event, &self.handlers))?;
        event.occurred_at().map_err(malformed)?;
        let Some(handler) = versions.get(&event.schema_version) else {
            // While a new version is deployed, producers can be ahead of this consumer, or behind it.
            let known = versions.keys().copied().collect();
            let problem =
                Malformed::SchemaVersion { event_type: event.event_type.clone(), version: event.schema_version, known };
            return Err(Verdict::Transient(problem.to_string()));
        };

        // Within the window, only the handler can find the item that remembers the event.
        let trusted = if self.committer.writes_inbox_rows() { self.raised_window } else { Some(RaisedWindow::ALWAYS) };
        if handler.forgets()
            && let Some(verdict) = self.too_old(delivery, trusted)
        {
            return Err(verdict);
        }
        handler.prepare(delivery).map_err(malformed)
    }

    /// Returns the verdict of an event whose inbox row may have expired.
    pub(super) fn too_old(&self, delivery: &Delivery<'_>, raised: Option<RaisedWindow>) -> Option<Verdict> {
        // An earlier commit must not be forgotten before this one is sent.
        let latest_commit = delivery.deadline.min(Deadline::after(delivery.now, MAX_INVOCATION)).instant();
        // A redo has found its row.
        let since = delivery.event.age_counts_from().filter(|_| delivery.loss().is_none())?;
        too_old(since, latest_commit, self.retention.inbox, raised).map(Verdict::TooOld)
    }

    /// Refuses the work of an event that may be forgotten. Its item can still show that it is a duplicate or stale, but a
    /// missing item shows nothing, because it may have been erased.
    async fn refuse_old(&self, work: Work, too_old: Verdict, delivery: &Delivery<'_>) -> Result<Work, Verdict> {
        let committer = &self.committer;
        let recognised = match work {
            // Without an inbox, an insert or upsert has nothing that expires.
            Work::Write(_) if committer.inbox.is_none() => return Ok(work),
            Work::Write(SingleWrite(write)) => committer.recognise(write.as_ref(), delivery).await,
            Work::Change(change) => committer.recognise(&committer.remember(*change, delivery), delivery).await,
            Work::Transaction(_) => None,
            #[cfg(feature = "http")]
            Work::Call(_) | Work::InsteadOfCall(_) => None,
        };
        Err(recognised.unwrap_or(too_old))
    }

    /// Runs the handler and commits its effects, and runs it again if a guard or a condition is false.
    pub(super) async fn run_handler(&self, handler: &dyn PreparedHandler, delivery: &Delivery<'_>) -> Verdict {
        let committer = &self.committer;
        // A redelivered event is often a duplicate, and one read costs less than the handler and a cancelled
        // transaction.
        match &delivery.inbox {
            InboxLookup::Found(verdict) => return verdict.clone(),
            InboxLookup::NotRead if delivery.receive_count > 1 => {
                if let Ok(Some(verdict)) = sharing_reads(committer.find_in_inbox(delivery.event, delivery.now)).await {
                    return verdict;
                }
            }
            InboxLookup::NotRead | InboxLookup::NotFound => {}
        }
        if self.note_timer(handler, delivery)
            && let Err(verdict) = Box::pin(committer.check_timer(delivery)).await
        {
            return verdict;
        }

        let run = |reads| {
            crate::support::fault::panic_point("handler-panic");
            handler.run(reads)
        };
        let has_effects = |work: &Result<Work, _>| work.as_ref().is_ok_and(Work::is_effects);
        let commit = |work| self.commit(work, delivery);
        let result = delivery.run_until_done(&committer.database, run, has_effects, commit).await;
        debug_assert!(!delivery.turn.is_provisional(), "a provisional run causes no verdict");
        let verdict = match result {
            Err(verdict) if delivery.receive_count <= 1 => self.unless_applied(verdict, delivery).await,
            Ok(verdict) | Err(verdict) => verdict,
        };
        // The handler can have rejected the event because of a cancel that was committed while it ran.
        if matches!(verdict.action(), MessageAction::Quarantine(_))
            && delivery.must_claim()
            && let Err(verdict) = Box::pin(committer.check_timer(delivery)).await
        {
            return verdict;
        }
        committer.with_stop(verdict, delivery).await
    }

    /// Notes the timer that has fired the event, and returns whether it must be read before the handler runs.
    pub(super) fn note_timer(&self, handler: &dyn PreparedHandler, delivery: &Delivery<'_>) -> bool {
        #[cfg(feature = "http")]
        let call = || self.calls.address(&self.committer, delivery.event);
        #[cfg(not(feature = "http"))]
        let call = || None;
        self.committer.note_timer(handler.needs_inbox(), call, delivery)
    }

    /// Commits what one run of the handler has returned. The error is the verdict of work that is not [accepted](Self::accept).
    async fn commit(&self, work: Result<Work, HandlerError>, delivery: &Delivery<'_>) -> Result<Attempt, Verdict> {
        let committer = &self.committer;
        if let Err(error) = &work {
            delivery.trace.note_error(error, committer.database.now());
        }
        // A future is as large as its largest branch, so all but the usual one are in boxes.
        Ok(match self.accept(work, delivery).await? {
            Work::Transaction(effects) => committer.commit(effects, delivery, None).await,
            Work::Write(SingleWrite(write)) => Box::pin(committer.write(write.as_ref(), delivery)).await,
            Work::Change(change) => Box::pin(committer.change(*change, delivery)).await,
            #[cfg(feature = "http")]
            Work::Call(call) => {
                debug_assert!(!delivery.turn.is_provisional(), "a provisional run causes no call");
                Attempt::Done(Box::pin(self.calls.run(*call, Mode::Deliver, committer, delivery)).await)
            }
            #[cfg(feature = "http")]
            Work::InsteadOfCall(effects) => Box::pin(self.calls.commit_instead(effects, committer, delivery)).await?,
        })
    }

    /// Returns the handler's work, or the verdict if the handler has failed, would leave a pending call behind, or
    /// has an event that is too old.
    pub(super) async fn accept(
        &self,
        work: Result<Work, HandlerError>,
        delivery: &Delivery<'_>,
    ) -> Result<Work, Verdict> {
        // Other work would have left an inbox row, so its event is new or was given up, and no restore has lost it.
        let needs_row = work.as_ref().is_ok_and(|work| !matches!(work, Work::Write(_) | Work::Change(_)));
        if needs_row && delivery.decision.is_some() && delivery.loss().is_none() {
            return Err(Verdict::Unhandled);
        }
        #[cfg_attr(
            not(feature = "http"),
            expect(unused_variables, reason = "only a consumer with calls has one to abandon")
        )]
        let abandons_call = work.as_ref().is_ok_and(Work::abandons_call);
        #[cfg(feature = "http")]
        let work = match work {
            Ok(Work::Call(call)) => Ok(Box::pin(self.unless_withdrawn(call, delivery)).await?),
            Ok(Work::Transaction(effects) | Work::InsteadOfCall(effects)) if abandons_call => {
                Ok(Work::InsteadOfCall(effects))
            }
            work => {
                let reason = match &work {
                    Ok(_) => Some(NO_CALL),
                    Err(error) => error.permanent.then_some(error.reason.as_str()),
                };
                if let Some(reason) = reason {
                    self.calls.check_none(reason, &self.committer, delivery).await?;
                }
                work
            }
        };
        if let (Ok(work), Some(table)) = (&work, delivery.turn.checked_table()) {
            work.report_read(&table);
        }
        match self.too_old(delivery, self.raised_window) {
            Some(too_old) => Box::pin(self.refuse_old(work?, too_old, delivery)).await,
            None => Ok(work?),
        }
    }

    /// Returns the work of a call, which is that of `None` if the handler has withdrawn it before any request could leave.
    #[cfg(feature = "http")]
    async fn unless_withdrawn(&self, call: Box<Call>, delivery: &Delivery<'_>) -> Result<Work, Verdict> {
        let is_unusable = call.plan().report_unusable_withdrawal();
        if !call.plan().is_withdrawn() {
            return Ok(Work::Call(call));
        }
        // Other stops let a pending call continue, but this call is unwanted, and nothing would undo it.
        if is_unusable {
            crate::engine::unless_stopped()?;
        }
        if !self.calls.has_begun(&self.committer, delivery).await? {
            return Ok(Work::InsteadOfCall(crate::effect::Effects::new()));
        }
        // The run has been treated like one with effects so far. A provisional one is repeated, whatever its verdict is.
        delivery.turn.step_aside();
        if delivery.turn.is_provisional() { Err(Verdict::NotStarted) } else { Ok(Work::Call(call)) }
    }

    /// Advances the item of `UpsertNext` for an event without a handler, so that later events do not wait for it.
    async fn advance_unhandled(&self, delivery: &Delivery<'_>) -> Verdict {
        let Some(next) = self.unhandled.skip(delivery.event) else { return Verdict::Unhandled };
        // It may have started before the earlier events of its message have ended.
        delivery.was_provisional().await;
        match self.committer.write_alone(&next, delivery).await {
            Attempt::Done(verdict) if matches!(verdict.action(), MessageAction::Acknowledge) => Verdict::Unhandled,
            Attempt::Done(verdict) => self.committer.with_stop(verdict, delivery).await,
            Attempt::Rerun | Attempt::Outdated => {
                Verdict::Transient("the item changed while it was written".to_owned())
            }
        }
    }
}
