//! Applies an event once more if a restore has lost its writes.
//!
//! The inbox is not restored, so its rows still say what has left the system. A redo is an ordinary delivery with three
//! differences: its commit replaces the row, it emits nothing and changes no timer, and the handler's result must fit the
//! receipt. Otherwise the event [waits](Wait) until an operator has made a [`Decision`]. `call/redo.rs` has the part of calls.

use std::time::Duration;

use jiff::Timestamp;

use super::notes::RedoNotes;
use super::wait::{Comparison, Decision, Obstacle, Wait};
use super::{Committer, Delivery, MAX_INVOCATION, Verdict};
use crate::dynamodb::Item;
use crate::effect::{ConditionalEffect, Outgoing};
use crate::inbox::{Difference, Loss, LostCommit, Receipt, Redone, Written, whole_seconds};
use crate::support::sync::lock;

/// The lost commits that a receipt keeps, so that its row stays within one write unit.
const MAX_EARLIER: usize = 3;
/// How often a message from the queue is delivered before its other result counts. It may have overtaken a lost event.
const DELIVERIES_OUT_OF_ORDER: u32 = 8;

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

    /// Adds the written items to a receipt. A redo also compares it with that of the lost commit, adds what the row must keep of
    /// that, and empties `outgoing`, because those events and timers exist already.
    pub(super) fn amend_after_restore(&self, receipt: &mut Receipt, outgoing: &mut Outgoing) -> Result<(), Verdict> {
        if !receipt.no_writes {
            let notes = lock(&self.notes.after_restore);
            (receipt.items, receipt.footprints) = (notes.items.clone(), notes.footprints.clone());
        }
        let Some(loss) = self.loss() else { return Ok(()) };

        if let Some(obstacle) = self.obstacle(receipt, loss.receipt.as_ref()) {
            let old = loss.receipt.as_ref().filter(|old| old.wrote.is_some());
            lock(&self.notes.after_restore).reads_differ =
                old.is_some_and(|old| old.saw != receipt.saw || receipt.no_writes);
            return Err(self.stop_at(obstacle));
        }

        let (notes, mut redone) = (&mut *lock(&self.notes.after_restore), Redone::default());
        if let Some(old) = loss.receipt.as_ref().filter(|old| old.wrote.is_some()) {
            if old.wrote.unwrap_or_default() != receipt.wrote.unwrap_or_default() && notes.stale.is_none() {
                redone.difference = Some(Difference::Writes);
            } else if old.data != receipt.data && !self.decided().accepts {
                redone.difference = Some(Difference::Data);
            }
            if old.saw == receipt.saw {
                redone.checked.clone_from(&notes.updates);
            } else {
                redone.other_reads = notes.updates.iter().any(|write| !write.commutes());
            }
            // A later restore compares with the first commit too, unless the operator has accepted this one.
            if !self.decided().accepts {
                (receipt.wrote, receipt.changed, receipt.saw) = (old.wrote, old.changed, old.saw);
                (receipt.data, receipt.unordered) = (old.data.clone(), old.unordered);
            }
        }
        redone.stale.clone_from(&notes.stale);
        (notes.redone, receipt.redone) = (Some(redone.clone()), Some(redone));
        // The event has had writes, and can need them again after a restore to an earlier time.
        (receipt.no_writes, receipt.empty_redo) = (false, receipt.no_writes);
        receipt.earlier = lost_commits(loss);
        *outgoing = Outgoing::default();
        Ok(())
    }

    /// Returns why a redo with this receipt must not be committed.
    fn obstacle(&self, receipt: &Receipt, old: Option<&Receipt>) -> Option<Obstacle> {
        let notes = lock(&self.notes.after_restore);
        // The tool leaves the later writes out if the operator has accepted them too.
        if notes.passed_by.iter().any(|later| later.conflicts_with_any(&receipt.items)) {
            return Some(Obstacle::Overtaken);
        }
        if let Comparison::Early(passed) = &notes.comparison {
            let is_same = old.is_some_and(|old| (old.saw, old.wrote) == (receipt.saw, receipt.wrote));
            if !is_same || !passed.allows(&notes.items, &notes.reads, &notes.updates) {
                return Some(Obstacle::OtherResult);
            }
        }
        // If the row does not say that the event has had writes, only its first order shows that it needs none.
        let may_be_empty = old.is_none_or(|old| old.empty_redo) && self.decision.is_some()
            || old.is_some_and(Receipt::has_only_checked);
        let other_result = match old {
            _ if self.decided().accepts => None,
            _ if receipt.no_writes && !may_be_empty && notes.stale.is_none() => Some(Obstacle::OtherResult),
            Some(old) => difference(old, receipt, &notes.comparison),
            None => receipt.sent.is_some().then_some(Obstacle::NoReceipt),
        };
        other_result.or_else(|| could_undo_neighbour(old?, receipt, &notes).then_some(Obstacle::Overtaken))
    }
}

/// Returns whether a redo sets an item that a neighbour has written, and nothing shows that this was their first order. The same
/// emitted data does not show that, because it need not depend on this item.
fn could_undo_neighbour(old: &Receipt, new: &Receipt, notes: &RedoNotes) -> bool {
    let changes_number = matches!(notes.comparison, Comparison::Swapped) && new.changed.is_some();
    let undoes = |own: &Written, other: &Written| {
        let is_kept =
            own.conflicts_with_any(&notes.reads) && (other.commutes() || old.saw == new.saw || changes_number);
        !own.commutes() && own.conflicts_with_any(&[*other]) && !is_kept
    };
    old.wrote.is_some() && new.items.iter().any(|own| notes.swapped_with.iter().any(|other| undoes(own, other)))
}

/// Compares what two commits of an event emit, schedule and call.
fn difference(old: &Receipt, new: &Receipt, comparison: &Comparison) -> Option<Obstacle> {
    if old.sent != new.sent || old.call.is_some() != new.call.is_some() {
        return Some(Obstacle::OtherResult);
    }
    let has_same_writes = old.wrote.is_some() && old.wrote == new.wrote;
    let has_same_changes = old.wrote.is_some() && old.changed.or(old.wrote) == new.changed.or(new.wrote);
    // A list that was made from a set has a new order in every run.
    let is_reordered = has_same_writes && old.unordered.is_some() && old.unordered == new.unordered;
    // Earlier releases store no hash of the data.
    if old.data.is_none() || old.data == new.data || is_reordered {
        None
    } else if has_same_changes && old.saw != new.saw {
        (!matches!(comparison, Comparison::Swapped)).then_some(Obstacle::OtherReads)
    } else {
        Some(Obstacle::OtherData)
    }
}

/// Returns the lost commits that the event's next receipt keeps.
fn lost_commits(loss: &Loss) -> Vec<LostCommit> {
    let mut commits = Vec::from_iter(loss.receipt.iter().flat_map(|old| old.earlier.clone()).chain([loss.commit]));
    if commits.len() > MAX_EARLIER
        && let [_, second, third, ..] = commits.as_mut_slice()
    {
        // The first one stays, because it has the event's place in the order. The next two become one with an inexact time, so
        // that a backup between them waits for the operator.
        let between = whole_seconds(Duration::from_micros(third.at.abs_diff(second.at)));
        (third.at, third.within) = (second.at, third.within.saturating_add(between));
        commits.remove(1);
    }
    commits
}

impl Committer {
    pub(crate) fn is_restored(&self) -> bool {
        self.restore_spans.latest().is_some()
    }

    /// Returns whether an inbox row does not prove that the tables have its writes.
    pub(crate) fn may_be_lost(&self, row: &Item) -> bool {
        self.restore_spans.loss(row, MAX_INVOCATION).is_some()
    }

    /// Notes the item of an effect, if the deployment has a span.
    pub(crate) fn note_item(&self, effect: &dyn ConditionalEffect, delivery: &Delivery<'_>) {
        if self.is_restored() {
            delivery.notes.note_item(effect);
        }
    }

    /// Makes the delivery a redo if a restore has lost the event's commit. Returns the verdict if the event has a row that
    /// is not lost, or if the row cannot be read.
    pub(crate) async fn find_loss(&self, delivery: &Delivery<'_>) -> Result<(), Verdict> {
        if !self.is_restored() || delivery.loss().is_some() {
            return Ok(());
        }
        let Some(row) = self.read_row(delivery.event, delivery.now).await? else { return Ok(()) };
        let Some(loss) = self.restore_spans.loss(&row, delivery.deadline.remaining(delivery.now)) else {
            delivery.notes.note_duplicate(&row);
            if self.restore_spans.has_marked(&row) {
                let notes = &mut *lock(&delivery.notes.after_restore);
                notes.committed = Receipt::read(&row).map(Box::new);
                // `settle` has given this row to an event that had none.
                if notes.committed.is_none() && !self.writes_inbox_rows() {
                    (notes.items, notes.redone) = (Written::or_any(&[]), Some(Redone::settled(true)));
                }
            }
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

    /// Notes in a lost row that the tables have its writes. An event without a row gets one if the operator has finished it.
    pub(crate) async fn settle(&self, delivery: &Delivery<'_>) -> Verdict {
        let (key, receipt) = match (self.inbox_key(delivery.event, delivery.now), delivery.loss()) {
            (Some(key), Some(loss)) => (key.processed_at(loss.commit.at / 1000), self.settled_receipt(loss, delivery)),
            (Some(key), None) if delivery.decided().is_done => {
                lock(&delivery.notes.after_restore).redone = Some(Redone::settled(true));
                (key, None)
            }
            _ => return Verdict::Duplicate,
        };
        let put = match key.put_with(receipt.as_ref(), self.restore_spans.mark(), delivery.loss().is_some()) {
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
        let notes = &mut *lock(&delivery.notes.after_restore);
        let (items, footprints) =
            if can_pass { (notes.items.clone(), notes.footprints.clone()) } else { Default::default() };
        let by_hand = loss.is_certain && delivery.decided().is_done;
        // Only an uncertain commit that the tables have can be ahead of earlier events without the operator's knowledge.
        notes.redone = (loss.is_certain || !can_pass).then(|| Redone::settled(by_hand));
        let now = loss.first_now.as_nanosecond().try_into().ok();
        let mut receipt = loss.receipt.clone().map(|receipt| Receipt {
            now,
            redone: notes.redone.clone(),
            items,
            footprints,
            ..receipt
        });
        if let Some(receipt) = receipt.as_mut().filter(|_| by_hand) {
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
