//! Builds and sends the transaction of one event, for every kind of effect and for a dry run.

use std::sync::atomic::Ordering;

use aws_sdk_dynamodb::types::TransactWriteItem;

use super::fingerprint::Fingerprint;
use super::{Attempt, Committer, Delivery, Verdict};
use crate::dynamodb::WriteError;
use crate::effect::Outgoing;
use crate::event::{Cause, Emit};
use crate::inbox::{InboxKey, Receipt};
use crate::outbox::{Countdowns, Head, Row, continue_chain};
use crate::planner::{INBOX_ROW, NotCommitted, PendingCommit};
use crate::store::check_size;
use crate::sync::lock;

/// How many consumers in a row can emit an event because of another one. More are an endless loop, such as that of two
/// consumers whose events cause each other.
const MAX_HOPS: u64 = 100;

/// The events and timers of a transaction that need attention when it is sent and after its commit.
#[derive(Default)]
pub(super) struct OutboxRows {
    rows: Vec<Row>,
    countdowns: Countdowns,
    /// The position of the action that checks the event's own timer, counted from the end, because checks of reads come before it.
    timer_check: Option<usize>,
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
        let (mut rows, mut puts) = self.outbox_rows(outgoing, delivery)?;
        if let Some((change, claim)) = claim {
            let position = claim.protect(&mut puts, change)?;
            rows.timer_check = position.map(|position| puts.len() + usize::from(end_call.is_some()) - position);
        }

        let mut actions = writes().map_err(Verdict::Permanent)?;
        if let Some(row) = row {
            actions.insert(INBOX_ROW, row);
        }
        actions.extend(puts);
        actions.extend(end_call.cloned());
        check_size(&actions).map_err(Verdict::Permanent)?;
        Ok((actions, rows))
    }

    /// Commits a transaction that adds `rows` to the outbox. `explain` says what its failure means.
    pub(super) async fn transact(
        &self,
        mut commit: Box<PendingCommit>,
        OutboxRows { rows, countdowns, timer_check }: OutboxRows,
        delivery: &Delivery<'_>,
        explain: impl FnOnce(&WriteError) -> Attempt,
    ) -> Attempt {
        commit.set_time = Some(Receipt::set_time);
        if let Some(outbox) = self.outbox.as_ref().filter(|_| !rows.is_empty()) {
            commit.share_heads(|address| outbox.heads().at(address), Head::join);
        }
        if !countdowns.is_empty() {
            let countdowns = countdowns.clone();
            commit.restart_timers = Some(Box::new(move |actions, now| countdowns.restart(actions, now)));
        }

        let stopwatch = delivery.trace.time_commit();
        let result = delivery.turn.commit(commit, delivery.deadline).await;
        drop(stopwatch);
        match result {
            Ok(()) => {}
            Err(NotCommitted::Outdated) => return Attempt::Outdated,
            Err(NotCommitted::Failed(error)) => {
                delivery.notes.has_met_outage.fetch_or(!error.is_definite(), Ordering::Relaxed);
                let timer_check = timer_check.and_then(|from_end| error.reasons().len().checked_sub(from_end));
                // The timer outranks the handler's conditions, which its cancel can have made false.
                if timer_check.is_some_and(|at| error.condition_failed(at)) && !error.condition_failed(INBOX_ROW) {
                    return Box::pin(self.check_timer(delivery)).await.map_or_else(Attempt::Done, |()| Attempt::Rerun);
                }
                return explain(&error);
            }
        }

        crate::fault::point("consumer-after-commit");
        lock(delivery.emitted).extend(rows);
        if !countdowns.is_empty() {
            Box::pin(countdowns.postpone_if_late(&self.database, delivery.deadline)).await;
        }
        Attempt::Done(Verdict::Applied)
    }

    /// Returns the new outbox rows and the actions for events and timers, or the verdict if that is impossible. A mistake in
    /// the deployment is retried, because it would fail every event until it is corrected.
    fn outbox_rows(
        &self,
        outgoing: Outgoing,
        delivery: &Delivery<'_>,
    ) -> Result<(OutboxRows, Vec<TransactWriteItem>), Verdict> {
        if outgoing.is_empty() {
            return Ok((OutboxRows::default(), Vec::new()));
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
        let add = |event: Emit| match outbox.missing_route(&event) {
            Some(problem) => Err(Verdict::Transient(problem)),
            None => {
                outbox.add_event(event.inherit(&cause, &delivery.event.extensions, hops)).map_err(Verdict::Permanent)
            }
        };
        let (mut rows, mut actions): (Vec<_>, Vec<_>) =
            outgoing.events.into_iter().map(add).collect::<Result<_, _>>()?;

        if let Some(problem) = outbox.heads().missing_for(&rows) {
            return Err(Verdict::Transient(problem));
        }

        let mut countdowns = Countdowns::default();
        for mut timer in outgoing.timers {
            if let Some(problem) = outbox.missing_for_timer(&timer) {
                return Err(Verdict::Transient(problem));
            }
            if let Some((due, event)) = timer.scheduled.take() {
                let event = continue_chain(event, due, delivery.event, &cause, outbox.database.now());
                check_hops(event.hops)?;
                timer.scheduled = Some((due, event));
            }
            rows.extend(outbox.change_timer(timer, &mut actions, &mut countdowns).map_err(Verdict::Permanent)?);
        }
        outbox.heads().add(&rows, &mut actions, outbox.database.now()).map_err(Verdict::Permanent)?;
        Ok((OutboxRows { rows, countdowns, timer_check: None }, actions))
    }
}
