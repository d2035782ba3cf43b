//! Reads the timer of an event, and commits that the event is cancelled. [`claim`](super::claim) has the rules.

use std::sync::Arc;

use super::claim::{Claim, Series, Standing, not_built};
use super::{Committer, Delivery, Verdict, id_reused};
use crate::dynamodb::Item;
use crate::engine::planner::INBOX_ROW;
use crate::inbox::{Receipt, TransactionFailure, whole_seconds};
use crate::outbox::timer::fired::FiredTimer;
use crate::support::sync::lock;

/// How often a delivery tries to commit that its event is cancelled. A false check shows a claim, which the next read finds.
const MAX_CANCELS: u32 = 2;

impl Delivery<'_> {
    /// Returns `None` unless a timer of the consumer's own table has fired the event.
    pub(crate) fn claim(&self) -> Option<Box<Claim>> {
        lock(&self.notes.claim).clone()
    }

    /// Returns whether every commit with effects must claim the event.
    pub(crate) fn must_claim(&self) -> bool {
        lock(&self.notes.claim).as_ref().is_some_and(|claim| claim.can_drop && claim.standing == Standing::Open)
    }

    /// Notes that the event's call is stored, which has claimed the event.
    pub(crate) fn note_claimed(&self) {
        if let Some(claim) = lock(&self.notes.claim).as_mut().filter(|claim| claim.standing == Standing::Open) {
            claim.standing = Standing::Claimed(Series::Continues);
        }
    }
}

impl Committer {
    /// Notes the timer that has fired the delivery's event, and returns whether the consumer must read it before the handler runs.
    /// `call` returns the table and the key of the event's pending call.
    pub(crate) fn note_timer(
        &self,
        needs_inbox: bool,
        call: impl FnOnce() -> Option<(Arc<str>, Item)>,
        delivery: &Delivery<'_>,
    ) -> bool {
        let table = self.timers.as_ref().or_else(|| self.outbox.as_ref()?.timers.as_ref());
        let Some(table) = table.filter(|_| delivery.loss().is_none()) else { return false };
        let Some(timer) = FiredTimer::of(delivery.event, table, delivery.now) else { return false };
        let can_drop = needs_inbox || self.writes_inbox_rows();
        let claim = Claim { timer, table: Arc::clone(table), call: call(), can_drop, standing: Standing::Open };
        *lock(&delivery.notes.claim) = Some(Box::new(claim));
        can_drop
    }

    /// Reads the timer, and commits that its event is cancelled if it is. The error is the verdict of an event that must not be
    /// applied now.
    pub(crate) async fn check_timer(&self, delivery: &Delivery<'_>) -> Result<(), Verdict> {
        for _ in 0..MAX_CANCELS {
            let Some(cancelled) = self.read_timer(delivery).await? else { return Ok(()) };
            self.commit_cancel(&cancelled, delivery).await?;
        }
        Err(Verdict::Transient("the timer of the event changed while it was read".to_owned()))
    }

    /// Notes how the event stands, and returns its claim if it is cancelled.
    pub(crate) async fn read_timer(&self, delivery: &Delivery<'_>) -> Result<Option<Box<Claim>>, Verdict> {
        let Some(mut claim) = delivery.claim() else { return Ok(None) };
        let row = self.read_item(&claim.table, claim.timer.row_key()).await?;
        claim.standing = match row {
            Some(row) if claim.timer.is_in(&row) => Standing::Open,
            _ if claim.can_drop && !self.is_claimed(&claim).await? => Standing::Cancelled,
            Some(_) => Standing::Claimed(Series::Replaced),
            None => Standing::Claimed(Series::Cancelled),
        };
        if claim.standing == Standing::Cancelled {
            return Ok(Some(claim));
        }
        *lock(&delivery.notes.claim) = Some(claim);
        Ok(None)
    }

    /// In format 9, a consumer has stored its call without a mark.
    async fn is_claimed(&self, claim: &Claim) -> Result<bool, Verdict> {
        if self.read_item(&claim.table, claim.timer.mark_key()).await?.is_some() {
            return Ok(true);
        }
        let Some((table, key)) = &claim.call else { return Ok(false) };
        Ok(self.read_item(table, key.clone()).await?.is_some())
    }

    async fn read_item(&self, table: &str, key: Item) -> Result<Option<Item>, Verdict> {
        self.database.get(table, key).await.map_err(|error| Verdict::failed(&error))
    }

    /// Writes the inbox row of a cancelled event. The error is the verdict, and `Ok` says that a check was false.
    async fn commit_cancel(&self, claim: &Claim, delivery: &Delivery<'_>) -> Result<(), Verdict> {
        let key = self.inbox_key(delivery.event, delivery.now);
        let key = key.ok_or_else(|| Verdict::Transient(super::commit::NO_INBOX.to_owned()))?;
        let now = self.database.now();
        let receipt = Receipt::of_cancel(now.as_microsecond(), whole_seconds(delivery.deadline.remaining(now)));
        let mut actions = claim.checks_of_cancel().map_err(not_built)?;
        actions.insert(INBOX_ROW, key.put_with(Some(&receipt), self.restore_spans.mark(), false).map_err(not_built)?);

        let _stopwatch = delivery.trace.time_commit();
        let Err(error) = self.database.with_few_refusals().transact(&actions, delivery.deadline).await else {
            return Err(Verdict::Cancelled);
        };
        match key.explain(&error, INBOX_ROW) {
            TransactionFailure::ConditionFailed(_) => Ok(()),
            TransactionFailure::Duplicate => Err(Verdict::Duplicate),
            TransactionFailure::IdReused => Err(id_reused()),
            TransactionFailure::Rejected | TransactionFailure::Retryable | TransactionFailure::OutcomeUnknown => {
                Err(Verdict::failed(&error))
            }
        }
    }
}
