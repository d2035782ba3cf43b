//! Commits the effects that write a single item: `Change`, `Insert` and `Upsert`.
//!
//! The item always has a marker of the event, which the condition of the write checks. A consumer with an inbox also
//! writes the inbox row, in the same transaction. Either one makes a copy a duplicate:
//!
//! * The row is there after the handler has changed to another effect, and after other code has replaced the item.
//! * The marker is there if the event was applied without a row.

use std::fmt::Display;

use aws_sdk_dynamodb::types::{ReturnValuesOnConditionCheckFailure, TransactWriteItem};

use super::attempt::{Attempt, explain_failure, permanent, rejected, stale};
use super::fingerprint::Fingerprint;
use super::{Committer, Delivery, Verdict};
use crate::dynamodb::store::ConditionalWrite;
use crate::dynamodb::store::FailedWrite;
use crate::dynamodb::{Item, WriteError};
use crate::effect::{AppliedIds, Change, ChangeOnce, ConditionalEffect, Effects, Existing, Outgoing, Writer};
use crate::engine::planner::{FIRST_WRITE, INBOX_ROW, PendingCommit};
use crate::event::{Envelope, short_hash};
use crate::inbox::TransactionFailure;
use crate::support::sync::lock;

impl Committer {
    /// Commits an insert or an upsert.
    pub(crate) async fn write(&self, effect: &dyn ConditionalEffect, delivery: &Delivery<'_>) -> Attempt {
        if delivery.decided().is_done {
            return Attempt::Done(Verdict::Duplicate);
        }
        self.note_item(effect, delivery);
        self.write_or_remember(effect, Some(Outgoing::default()), delivery).await
    }

    /// Without `outgoing`, the write only adds the marker of a stale event.
    async fn write_or_remember(
        &self,
        effect: &dyn ConditionalEffect,
        outgoing: Option<Outgoing>,
        delivery: &Delivery<'_>,
    ) -> Attempt {
        match self.write_item(effect, outgoing, delivery).await {
            // Otherwise, an item that has lost its version would take a copy of this event, but not one of the newer event.
            Attempt::Done(Verdict::Stale) if self.writes_row_of(delivery) => {
                delivery.notes.note_stale();
                stale(self.commit(Effects::new(), delivery, None).await)
            }
            attempt => attempt,
        }
    }

    /// Commits a change, and the events that it emits in the same transaction.
    pub(crate) async fn change(&self, mut change: Change, delivery: &Delivery<'_>) -> Attempt {
        if delivery.decided().is_done {
            return self.write_item(&self.remember(change, delivery).without_effects(), None, delivery).await;
        }
        let mut outgoing = std::mem::take(&mut change.outgoing);
        if let Err(obstacle) = self.spare_timers(&mut outgoing, delivery) {
            return Attempt::Done(delivery.stop_at(obstacle));
        }
        // A restored item has forgotten the event, so a replay emits again. The next consumers must see copies.
        for (position, event) in outgoing.events.iter_mut().enumerate() {
            event.id = Some(derived_id(&self.consumer, delivery.event, position));
        }
        for (position, (_, event)) in
            outgoing.timers.iter_mut().filter_map(|timer| timer.scheduled.as_mut()).enumerate()
        {
            event.id = Some(derived_id(&self.consumer, delivery.event, format_args!("timer {position}")));
        }
        let mut change = self.remember(change, delivery);
        self.note_item(&change, delivery);
        let mut attempt = self.write_item(&change, Some(outgoing), delivery).await;
        // Otherwise, a copy of a stale event could be applied when the condition is true again.
        if matches!(attempt, Attempt::Done(Verdict::Stale)) {
            change = change.without_effects();
            attempt = stale(self.write_or_remember(&change, None, delivery).await);
        }
        if let Some(update) = change.into_shrink() {
            // If it fails, the next process that measures the item tries again.
            let shrink = PendingCommit::new(vec![TransactWriteItem::builder().update(update).build()]);
            let deadline = delivery.deadline.halfway(self.database.now());
            drop(Box::pin(delivery.turn.commit(shrink, deadline)).await);
        }
        attempt
    }

    /// Adds to a change what its item needs to recognise the event.
    pub(crate) fn remember(&self, change: Change, delivery: &Delivery<'_>) -> ChangeOnce {
        let ids = AppliedIds::new(self.writer(delivery), self.inbox_window);
        let ids = if self.writes_inbox_rows() { ids } else { ids.without_inbox_row(delivery.event) };
        change.remember(ids, &self.measured_items)
    }

    /// Returns the verdict that the item would give a write now, without writing anything.
    pub(crate) async fn dry_run(&self, effect: &dyn ConditionalEffect, delivery: &Delivery<'_>) -> Verdict {
        if let Err(problem) = effect.write(self.writer(delivery)) {
            return Verdict::Permanent(problem);
        }
        let (table, key) = effect.address();
        let existing = match self.database.get(table, key).await {
            Ok(existing) => existing,
            Err(error) => return Verdict::failed(&error),
        };
        lock(&delivery.notes.after_restore).has_restore_mark =
            existing.as_ref().is_some_and(|item| effect.has_restore_mark(item, self.writer(delivery)));
        match self.explain_existing(effect, existing.as_ref(), delivery, false) {
            Attempt::Done(verdict) => verdict,
            // Nothing speaks against the write.
            Attempt::Rerun | Attempt::Outdated => Verdict::Applied,
        }
    }

    /// Returns the verdict of an event that the item has already, or that a newer one has replaced. It is `None` if the item
    /// does not show that, or if the role cannot read it.
    pub(crate) async fn recognise(&self, effect: &dyn ConditionalEffect, delivery: &Delivery<'_>) -> Option<Verdict> {
        let (table, key) = effect.address();
        match self.database.get(table, key).await {
            Ok(item) => match effect.explain(item.as_ref(), self.writer(delivery)) {
                Existing::ByThisEvent | Existing::Duplicate => Some(Verdict::Duplicate),
                Existing::Newer => Some(Verdict::Stale),
                Existing::Gap(..) | Existing::Missing(_) | Existing::Permanent(_) | Existing::Changed => None,
            },
            Err(error) if error.code == "AccessDeniedException" => None,
            Err(error) => Some(Verdict::failed(&error)),
        }
    }

    pub(crate) fn writes_inbox_rows(&self) -> bool {
        self.inbox.is_some() && !self.items_only
    }

    /// A redo replaces the row that an earlier version of the handler has written.
    fn writes_row_of(&self, delivery: &Delivery<'_>) -> bool {
        self.writes_inbox_rows() || delivery.loss().is_some()
    }

    fn writer<'a>(&'a self, delivery: &'a Delivery<'_>) -> Writer<'a> {
        // A row shows that the backup has lacked an event, and so does a later time.
        let is_older = |(backup, _): &_| delivery.event.occurred_at().ok().flatten() <= Some(*backup);
        let span = self.restore_spans.latest().filter(|_| !self.writes_row_of(delivery)).filter(is_older);
        let restore_mark = span.map(|(_, end)| end.as_millisecond());
        Writer { consumer: &self.consumer, event: delivery.event, now: delivery.now, restore_mark }
    }

    /// Commits the inbox row if there is one, the item and the events, in this order.
    async fn write_item(
        &self,
        effect: &dyn ConditionalEffect,
        outgoing: Option<Outgoing>,
        delivery: &Delivery<'_>,
    ) -> Attempt {
        let key = if self.writes_row_of(delivery) {
            self.inbox_key(delivery.event, delivery.now)
        } else {
            // An earlier version of the handler can have applied the event with an inbox row alone.
            if let Ok(Some(verdict)) | Err(verdict) = self.find_in_inbox(delivery.event, delivery.now).await {
                return Attempt::Done(verdict);
            }
            if outgoing.as_ref().is_none_or(|outgoing| outgoing.is_empty() && !delivery.must_claim()) {
                return self.write_alone(effect, delivery).await;
            }
            None
        };

        let fingerprint = outgoing.as_ref().map(|_| Fingerprint::of_item(effect));
        let outgoing = outgoing.unwrap_or_default();
        let write = || Ok(vec![action(effect.write(self.writer(delivery))?)]);
        let (actions, rows) = match self.build(key.as_ref(), fingerprint, write, outgoing, None, delivery) {
            Ok(built) => built,
            Err(verdict) => return Attempt::Done(verdict),
        };
        if let Err(verdict) = self.unless_item_stopped(effect, delivery).await {
            return Attempt::Done(verdict);
        }

        let position = if key.is_some() { FIRST_WRITE } else { 0 };
        let explain = |error: &WriteError| match key
            .map_or_else(|| TransactionFailure::new(error), |key| key.explain(error, INBOX_ROW))
        {
            TransactionFailure::ConditionFailed(positions) if positions.contains(&position) => {
                self.explain_existing(effect, error.item(position), delivery, false)
            }
            failure => explain_failure(failure, error, &[]),
        };
        self.transact(PendingCommit::new(actions), rows, delivery, explain).await
    }

    /// Sends the conditional write alone, without a transaction and without an inbox row.
    pub(crate) async fn write_alone(&self, effect: &dyn ConditionalEffect, delivery: &Delivery<'_>) -> Attempt {
        let write = match effect.write(self.writer(delivery)) {
            Ok(write) => write,
            Err(problem) => return permanent(&problem),
        };
        if let Err(verdict) = self.unless_item_stopped(effect, delivery).await {
            return Attempt::Done(verdict);
        }
        let result = {
            let _timer = delivery.trace.time_commit();
            delivery.turn.write(&write, delivery.deadline).await
        };
        let Err(FailedWrite { error, may_be_ours }) = result else {
            crate::support::fault::point("consumer-after-commit");
            return Attempt::Done(Verdict::Applied);
        };
        match error {
            _ if error.has_invalid_action() => {
                Attempt::Done(Verdict::Transient(format!("the update does not fit the present item: {error}")))
            }
            WriteError::Cancelled(_) => self.explain_existing(effect, error.item(0), delivery, may_be_ours),
            WriteError::Rejected { .. } => rejected(&error),
            WriteError::Unavailable { .. } | WriteError::OutcomeUnknown { .. } => {
                Attempt::Done(Verdict::failed(&error))
            }
        }
    }

    /// Explains a false condition by the existing item. `may_be_ours` says that an earlier attempt of this delivery may have
    /// written it.
    fn explain_existing(
        &self,
        effect: &dyn ConditionalEffect,
        existing: Option<&Item>,
        delivery: &Delivery<'_>,
        may_be_ours: bool,
    ) -> Attempt {
        match effect.explain(existing, self.writer(delivery)) {
            Existing::ByThisEvent if may_be_ours => Attempt::Done(Verdict::Applied),
            Existing::ByThisEvent | Existing::Duplicate => Attempt::Done(Verdict::Duplicate),
            Existing::Newer => Attempt::Done(Verdict::Stale),
            Existing::Gap(reason, gap) => {
                delivery.trace.gap.get_or_init(|| gap);
                Attempt::Done(Verdict::Transient(reason))
            }
            Existing::Missing(reason) => Attempt::Done(Verdict::Transient(reason)),
            Existing::Permanent(reason) => permanent(&reason),
            Existing::Changed => Attempt::Rerun,
        }
    }
}

/// Returns the write as an action that fails with the existing item.
fn action(write: ConditionalWrite) -> TransactWriteItem {
    let existing_item = Some(ReturnValuesOnConditionCheckFailure::AllOld);
    match write {
        ConditionalWrite::Put(mut put) => {
            put.return_values_on_condition_check_failure = existing_item;
            TransactWriteItem::builder().put(put).build()
        }
        ConditionalWrite::Update(mut update) => {
            update.return_values_on_condition_check_failure = existing_item;
            TransactWriteItem::builder().update(update).build()
        }
    }
}

/// Returns the id of the event that `consumer` emits at `position` because of `cause`, which is the same in every run.
fn derived_id(consumer: &str, cause: &Envelope, position: impl Display) -> String {
    let aggregate = format!("{}#{}", cause.aggregate_type, cause.aggregate_id);
    let hash = short_hash([&format!("{consumer}#{position}"), &cause.key(), &aggregate]);
    uuid::Builder::from_custom_bytes(hash).into_uuid().to_string()
}
