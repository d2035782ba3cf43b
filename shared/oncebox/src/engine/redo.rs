//! Applies an event once more if a restore has lost its writes.
//!
//! The inbox is not restored, so its rows still say what has left the system. A redo is an ordinary delivery with three
//! differences: its commit replaces the row, it emits nothing and changes no timer, and the handler's result must fit the
//! receipt. Otherwise the event [waits](Wait) until an operator has made a [`Decision`]. `call/redo.rs` has the part of calls.

use std::sync::atomic::Ordering;

use jiff::Timestamp;

use super::delivery::ReceiptNotes;
use super::wait::{Decision, Obstacle, Wait};
use super::{Committer, Delivery, Verdict, id_reused};
use crate::effect::Outgoing;
use crate::inbox::{Loss, LostCommit, Receipt, TransactionFailure, whole_seconds};
use crate::sync::lock;

/// The lost commits that a receipt keeps, so that its row stays within one write unit.
const MAX_EARLIER: usize = 3;
/// How often a message from the queue is delivered before its other result counts. It may have overtaken a lost event.
const DELIVERIES_OUT_OF_ORDER: u32 = 8;

impl ReceiptNotes {
    /// Returns when the event's first transaction was built, and when its latest one.
    pub(crate) fn commit_times(&self) -> Option<[Timestamp; 2]> {
        let notes = lock(&self.after_restore);
        let (at, receipt) = match self.loss.get() {
            Some(loss) => (loss.commit.at, loss.receipt.as_ref()),
            None => (notes.committed.as_ref()?.at, notes.committed.as_deref()),
        };
        let first = receipt.and_then(|receipt| receipt.earlier.first()).map_or(at, |first| first.at);
        Some([first, at].map(|at| Timestamp::from_microsecond(at).unwrap_or_default()))
    }

    pub(crate) fn lost_receipt(&self) -> Option<&Receipt> {
        self.loss.get()?.receipt.as_ref()
    }
}

impl Delivery<'_> {
    /// Returns what the operator has decided, which is nothing for a message from the queue.
    pub(crate) fn decided(&self) -> &Decision {
        self.decision.unwrap_or(&Decision { is_done: false, is_lost: false, accepts: false, response: None })
    }

    /// Notes that the delivery ends at this obstacle, and returns its verdict.
    pub(crate) fn stop_at(&self, obstacle: Obstacle) -> Verdict {
        lock(&self.notes.after_restore).obstacle = Some(obstacle);
        let can_pass = obstacle.wait() == Wait::Differs && self.receive_count < DELIVERIES_OUT_OF_ORDER;
        let error = obstacle.error().to_owned();
        if can_pass { Verdict::Transient(error) } else { Verdict::Permanent(error) }
    }

    /// Compares the receipt of a redo with that of the lost commit, and adds what the row must keep of that.
    pub(super) fn continue_receipt(&self, receipt: &mut Receipt, loss: &Loss) -> Result<(), Verdict> {
        // The tool leaves the later writes out if the operator has accepted them too.
        if lock(&self.notes.after_restore).passed_by.iter().any(|later| later.conflicts_with_any(&receipt.items)) {
            return Err(self.stop_at(Obstacle::Overtaken));
        }
        // If the row does not say that the event has had writes, only its first order shows that it needs none.
        let may_be_empty = loss.receipt.as_ref().is_none_or(|old| old.empty_redo) && self.decision.is_some();
        let is_superseded = self.notes.is_superseded.load(Ordering::Relaxed);
        let obstacle = match &loss.receipt {
            _ if receipt.no_writes && !may_be_empty && !is_superseded => Some(Obstacle::OtherResult),
            Some(old) if old.sent != receipt.sent || old.call.is_some() != receipt.call.is_some() => {
                Some(Obstacle::OtherResult)
            }
            // Earlier releases store no hash of the data.
            Some(old) => (old.data.is_some() && old.data != receipt.data).then_some(Obstacle::OtherData),
            None => receipt.sent.is_some().then_some(Obstacle::NoReceipt),
        };
        if let Some(obstacle) = obstacle.filter(|_| !self.decided().accepts) {
            return Err(self.stop_at(obstacle));
        }
        // The event has had writes, and can need them again after a restore to an earlier time.
        (receipt.no_writes, receipt.empty_redo) = (false, receipt.no_writes);
        receipt.earlier = lost_commits(loss);
        Ok(())
    }
}

/// Returns the lost commits that the event's next receipt keeps.
fn lost_commits(loss: &Loss) -> Vec<LostCommit> {
    let mut commits = Vec::from_iter(loss.receipt.iter().flat_map(|old| old.earlier.clone()).chain([loss.commit]));
    if commits.len() > MAX_EARLIER {
        // The first one stays, because it has the event's place in the order.
        commits.remove(1);
    }
    commits
}

impl Committer {
    /// Makes the delivery a redo if a restore has lost the event's commit. Returns the verdict if the event has a row that
    /// is not lost, or if the row cannot be read.
    pub(crate) async fn find_loss(&self, delivery: &Delivery<'_>) -> Result<(), Verdict> {
        let is_open = self.is_restored() && delivery.loss().is_none();
        let Some(key) = is_open.then(|| self.inbox_key(delivery.event, delivery.now)).flatten() else { return Ok(()) };
        let row = self.database.get(key.table(), key.item_key()).await;
        let Some(row) = row.map_err(|error| Verdict::failed(&error))? else { return Ok(()) };
        if key.compare(Some(&row)) == TransactionFailure::IdReused {
            return Err(id_reused());
        }
        let Some(loss) = self.restore_spans.loss(&row, delivery.deadline.remaining(delivery.now)) else {
            let committed = self.restore_spans.has_marked(&row).then(|| Receipt::read(&row)).flatten();
            lock(&delivery.notes.after_restore).committed = committed.map(Box::new);
            return Err(Verdict::Duplicate);
        };
        delivery.notes.loss.get_or_init(|| Box::new(loss));
        Ok(())
    }

    /// Returns the verdict of an event whose handler must not run, in a deployment that may have a span.
    pub(crate) async fn admit(&self, delivery: &Delivery<'_>) -> Result<(), Verdict> {
        self.find_loss(delivery).await?;
        match delivery.loss() {
            Some(loss) if !loss.is_certain && !delivery.decided().is_lost => Err(delivery.stop_at(Obstacle::Edge)),
            _ => Ok(()),
        }
    }

    /// Runs `apply` in a deployment with a span.
    pub(crate) async fn after_restore(&self, delivery: &Delivery<'_>, apply: impl Future<Output = Verdict>) -> Verdict {
        if let Err(verdict) = self.admit(delivery).await {
            return verdict;
        }
        match apply.await {
            // An item that has the event cancels the transaction, so the row would stay lost.
            Verdict::Duplicate => self.settle(delivery).await,
            verdict => verdict,
        }
    }

    /// Notes in a lost row that the tables have its writes. An event without a row gets one if the operator has finished it.
    pub(crate) async fn settle(&self, delivery: &Delivery<'_>) -> Verdict {
        let mark = self.restore_spans.mark();
        let put = match (self.inbox_key(delivery.event, delivery.now), delivery.loss()) {
            (Some(key), Some(loss)) => key.processed_at(loss.commit.at / 1000).put_with(
                self.settled_receipt(loss, delivery).as_ref(),
                mark,
                true,
            ),
            (Some(key), None) if delivery.decided().is_done => key.put_with(None, mark, false),
            _ => return Verdict::Duplicate,
        };
        let put = match put {
            Ok(put) => put,
            Err(error) => return Verdict::Permanent(error.to_string()),
        };
        match self.database.transact(&[put], delivery.deadline).await {
            Err(error) if !error.condition_failed(0) => Verdict::failed(&error),
            _ => Verdict::Duplicate,
        }
    }

    /// Returns a receipt that says when the writes were made, because a later restore compares that with its own backup.
    fn settled_receipt(&self, loss: &Loss, delivery: &Delivery<'_>) -> Option<Receipt> {
        // An operator can have written its items by hand, ahead of earlier events. But an event that is in an exact backup
        // precedes all lost ones, whatever the clocks say.
        let is_in_backup = !loss.is_certain
            && loss.commit.at / 1000 <= loss.commit.until
            && self.restore_spans.uncertainty().is_zero();
        let can_pass = delivery.decided().is_done && !is_in_backup;
        let items = if can_pass { lock(&delivery.notes.after_restore).items.clone() } else { Vec::new() };
        let now = loss.first_now.as_nanosecond().try_into().ok();
        let mut receipt = loss.receipt.clone().map(|receipt| Receipt { now, items, ..receipt });
        if let Some(receipt) = receipt.as_mut().filter(|_| loss.is_certain && delivery.decided().is_done) {
            // The backup has lacked the writes, so the operator has made them at some time since the span's end.
            let end = Timestamp::from_millisecond(loss.commit.until).unwrap_or_default();
            let within = whole_seconds(delivery.now.duration_since(end).unsigned_abs());
            (receipt.at, receipt.within, receipt.earlier) = (end.as_microsecond(), within, lost_commits(loss));
        }
        receipt
    }

    /// Keeps `oncebox replay --restore` from changing the timers of a `Change` without an inbox row a second time. That could
    /// replace or cancel a later timer, or revive one that has ended. Its events are harmless, because they keep their ids.
    pub(crate) fn spare_timers(&self, outgoing: &mut Outgoing, delivery: &Delivery<'_>) -> Result<(), Obstacle> {
        let is_open = delivery.loss().is_none() && !outgoing.timers.is_empty();
        let Some(decision) = delivery.decision.filter(|_| is_open) else { return Ok(()) };
        match delivery.event.age_counts_from().zip(self.restore_spans.latest()) {
            Some((occurred_at, (_, until))) if occurred_at > until => {}
            _ if decision.accepts => outgoing.timers.clear(),
            _ => return Err(Obstacle::NoRow),
        }
        Ok(())
    }
}
