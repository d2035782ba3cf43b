//! Builds and sends the transaction of one event, for every kind of effect and for a dry run.

use std::sync::atomic::Ordering;

use aws_sdk_dynamodb::types::TransactWriteItem;

use super::claim::{OwnChange, Series, Standing};
use super::fingerprint::Fingerprint;
use super::{Attempt, Committer, Delivery, Verdict};
use crate::dynamodb::WriteError;
use crate::dynamodb::store::check_size;
use crate::effect::Outgoing;
use crate::engine::planner::{INBOX_ROW, NotCommitted, PendingCommit};
use crate::event::{Cause, Emit};
use crate::inbox::{InboxKey, Receipt};
use crate::outbox::{Added, Head, NotAdded, continue_chain};
use crate::support::mistakes::Mistake;
use crate::support::sync::lock;

/// How many consumers in a row can emit an event because of another one. More are an endless loop, such as that of two
/// consumers whose events cause each other.
const MAX_HOPS: u64 = 100;

/// What needs attention when a transaction is sent, and after its commit.
pub(super) struct OutboxRows {
    added: Added,
    newer_timer: Option<NewerTimer>,
}

/// A commit leaves out its change of the event's own timer, because another commit has set that timer.
enum NewerTimer {
    Stays,
    /// A `.then` writes an item and would set the next tick. The newer tick may no longer be due after that write.
    MayEndSeries,
}

impl NewerTimer {
    fn report(self) {
        match self {
            Self::Stays => {
                tracing::warn!("the handler's change of its own timer was left out, because another commit has set that timer");
            }
            Self::MayEndSeries => Mistake::TimerLeftOut.report(
                "a .then(…) has written an item, but its schedule was left out, because another commit has set that timer during \
                 the call. If the newer timer is no longer due after that write, the series has ended",
            ),
        }
    }
}

impl Committer {
    /// Returns the actions of a transaction in this order: the inbox row if there is a `key`, the writes, the events and
    /// timers, the claim of a timer's event, and `end_call`. `fingerprint` is `None` if a restore could lose nothing of it.
    pub(super) fn build(
        &self,
        key: Option<&InboxKey>,
        fingerprint: Option<Fingerprint>,
        writes: impl FnOnce() -> Result<Vec<TransactWriteItem>, String>,
        mut outgoing: Outgoing,
        end_call: Option<&TransactWriteItem>,
        delivery: &Delivery<'_>,
    ) -> Result<(Vec<TransactWriteItem>, OutboxRows), Verdict> {
        let row = key.map(|key| self.inbox_put(key, fingerprint, &mut outgoing, delivery)).transpose()?;
        // The receipt has counted a scheduling that is left out here, because a redo's handler returns it too.
        let claim = delivery.claim().filter(|_| fingerprint.is_some() || !outgoing.is_empty());
        let claim = claim.map(|claim| (claim.own_change(&mut outgoing), claim));
        let mut puts = Vec::new();
        let added = self.add_outgoing(outgoing, &mut puts, delivery)?;
        if let Some((change, claim)) = &claim {
            claim.protect(&mut puts, *change)?;
        }

        let mut actions = writes().map_err(Verdict::Permanent)?;
        let newer_timer = claim.and_then(|(change, claim)| {
            let OwnChange::LeftOut { is_schedule } = change else { return None };
            let is_then = delivery.notes.call.get().is_some();
            let may_end = is_schedule && is_then && actions.iter().any(|action| action.condition_check.is_none());
            let newer = if may_end { NewerTimer::MayEndSeries } else { NewerTimer::Stays };
            (claim.standing == Standing::Claimed(Series::Replaced)).then_some(newer)
        });
        if let Some(row) = row {
            actions.insert(INBOX_ROW, row);
        }
        actions.extend(puts);
        actions.extend(end_call.cloned());
        check_size(&actions).map_err(Verdict::Permanent)?;
        Ok((actions, OutboxRows { added, newer_timer }))
    }

    /// Commits a transaction that adds `rows` to the outbox. `explain` says what its failure means.
    pub(super) async fn transact(
        &self,
        mut commit: Box<PendingCommit>,
        OutboxRows { added: Added { rows, countdowns }, newer_timer }: OutboxRows,
        delivery: &Delivery<'_>,
        explain: impl FnOnce(&WriteError) -> Attempt,
    ) -> Attempt {
        commit.set_time = Some(Receipt::set_time);
        if let Some(outbox) = self.outbox.as_ref().filter(|_| !rows.is_empty()) {
            commit.share_heads(|address| outbox.heads().at(address), Head::join);
            commit.number_rows = Some(Head::number_rows);
        }
        if !countdowns.is_empty() {
            let countdowns = countdowns.clone();
            commit.restart_timers = Some(Box::new(move |actions, now| countdowns.restart(actions, now)));
        }
        let timer_check = delivery.claim().and_then(|claim| claim.position_of_row(commit.actions()));

        let stopwatch = delivery.trace.time_commit();
        let result = delivery.turn.commit(commit, delivery.deadline).await;
        drop(stopwatch);
        match result {
            Ok(()) => {}
            Err(NotCommitted::Outdated) => return Attempt::Outdated,
            Err(NotCommitted::Failed(error)) => {
                delivery.notes.has_met_outage.fetch_or(!error.is_definite(), Ordering::Relaxed);
                // The timer outranks the handler's conditions, which its cancel can have made false.
                if timer_check.is_some_and(|at| error.condition_failed(at)) && !error.condition_failed(INBOX_ROW) {
                    return Box::pin(self.check_timer(delivery)).await.map_or_else(Attempt::Done, |()| Attempt::Rerun);
                }
                return explain(&error);
            }
        }

        crate::support::fault::point("consumer-after-commit");
        lock(delivery.emitted).extend(rows);
        newer_timer.into_iter().for_each(NewerTimer::report);
        if !countdowns.is_empty() {
            Box::pin(countdowns.postpone_if_late(&self.database, delivery.deadline)).await;
        }
        Attempt::Done(Verdict::Applied)
    }

    /// Appends the actions for events and timers, or returns the verdict if that is impossible. A mistake in the deployment is
    /// retried, because it would fail every event until it is corrected.
    fn add_outgoing(
        &self,
        mut outgoing: Outgoing,
        actions: &mut Vec<TransactWriteItem>,
        delivery: &Delivery<'_>,
    ) -> Result<Added, Verdict> {
        if outgoing.is_empty() {
            return Ok(Added::default());
        }
        let cause = Cause {
            traceparent: Some(delivery.trace.context.to_string()),
            correlation_id: delivery.event.cause.correlation_id.clone(),
            causation_id: Some(delivery.event.id.clone()),
        };
        let hops = delivery.event.hops.saturating_add(1);
        let check_hops = |hops: u64| match hops {
            ..=MAX_HOPS => Ok(()),
            _ => Err(Verdict::Permanent(format!(
                "the handler emits an event, as {MAX_HOPS} handlers in a row did before it, which is probably an \
                 endless loop; change one of the handlers, and redrive the message if its other effects are needed. \
                 A long job must continue with a timer, as docs/how-to/large-jobs.md#change-many-items shows"
            ))),
        };
        if !outgoing.events.is_empty() {
            check_hops(hops)?;
        }

        let Some(outbox) = &self.outbox else {
            let problem = if outgoing.timers.is_empty() {
                "the handler emits an event, but the consumer has no outbox; set OUTBOX_TABLE, or call Builder::outbox"
            } else {
                "the handler changes a timer, but the consumer has no outbox; set OUTBOX_TABLE, ROUTES and TIMERS_TABLE"
            };
            return Err(Verdict::Transient(problem.to_owned()));
        };
        let inherit = |event: Emit| event.inherit(&cause, &delivery.event.extensions, hops);
        outgoing.events = outgoing.events.into_iter().map(inherit).collect();
        for timer in &mut outgoing.timers {
            if let Some((due, event)) = timer.scheduled.take() {
                let event = continue_chain(event, due, delivery.event, &cause, outbox.database.now());
                check_hops(event.hops)?;
                timer.scheduled = Some((due, event));
            }
        }
        outbox.add(outgoing, actions).map_err(|refusal| match refusal {
            NotAdded::Misconfigured(problem) => Verdict::Transient(problem),
            NotAdded::Invalid(problem) => Verdict::Permanent(problem),
        })
    }
}
