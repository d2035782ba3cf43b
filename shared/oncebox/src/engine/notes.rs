//! What a delivery notes for the repair after a restore.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, OnceLock};

use aws_sdk_dynamodb::types::TransactWriteItem;
use jiff::Timestamp;

use super::claim::Claim;
use super::wait::{Comparison, Obstacle};
use crate::dynamodb::Item;
use crate::dynamodb::guard::Seen;
use crate::dynamodb::store::tokens::{clause_of, words};
use crate::dynamodb::store::{Address, Footprint, ItemId};
use crate::dynamodb::table::{Existence, Intent};
use crate::effect::{ConditionalEffect, WriteKind, is_dated_marker};
use crate::inbox::{CallReceipt, Loss, Receipt, Redone, Written};
use crate::support::sync::lock;

/// What a delivery knows about its receipt before the commit.
#[derive(Debug, Default)]
pub(crate) struct ReceiptNotes {
    /// Set if the delivery is a redo.
    pub(super) loss: OnceLock<Box<Loss>>,
    pub(crate) call: OnceLock<Box<CallReceipt>>,
    /// Set if a timer has fired the event.
    pub(super) claim: Mutex<Option<Box<Claim>>>,
    /// Whether DynamoDB or a provider has failed, which no other event can change.
    pub(crate) has_met_outage: AtomicBool,
    /// Whether a dry run has found the inbox row of a final discard.
    pub(crate) is_discarded: AtomicBool,
    /// Stays empty in a deployment without a span.
    pub(crate) after_restore: Mutex<RedoNotes>,
}

/// What a delivery and `oncebox replay --restore` tell each other, apart from the operator's decision.
#[derive(Debug, Default)]
pub(crate) struct RedoNotes {
    /// What later events of the aggregate have written to the restored tables already.
    pub(crate) passed_by: Vec<Written>,
    /// Like `passed_by`, but clocks may have swapped these writes with this event.
    pub(crate) swapped_with: Vec<Written>,
    pub(crate) comparison: Comparison,
    /// What the handler's last run would write.
    pub(crate) items: Vec<Written>,
    pub(crate) footprints: Vec<Footprint>,
    /// The write of an upsert whose item has a newer version.
    pub(crate) stale: Option<(Written, Footprint)>,
    /// What that run has read or would check. Each read counts as a write that does not commute.
    pub(crate) reads: Vec<Written>,
    /// The writes of the items that it has read and does not delete, and that every addition changes.
    pub(crate) updates: Vec<Written>,
    /// Whether the handler has given one of its writes a condition.
    pub(crate) has_condition: bool,
    /// Whether that run has read other values than the first commit, or has found nothing to write.
    pub(crate) reads_differ: bool,
    /// How that run compares with the first commit.
    pub(crate) redone: Option<Redone>,
    /// Whether a dry run has found an item that can have got the event after the restore.
    pub(crate) has_restore_mark: bool,
    /// Why the event waits.
    pub(crate) obstacle: Option<Obstacle>,
    /// The event's receipt, if a deployment with the latest span has committed it.
    pub(crate) committed: Option<Box<Receipt>>,
}

impl ReceiptNotes {
    /// Notes the inbox row that makes the event a duplicate.
    pub(crate) fn note_duplicate(&self, row: &Item) {
        self.is_discarded.store(Receipt::is_discard(row), Ordering::Relaxed);
    }

    /// Notes which items the handler has read, and which its effects write.
    pub(super) fn note_items(&self, actions: &[&TransactWriteItem], intents: &[Intent], seen: &Seen) {
        let notes = &mut *lock(&self.after_restore);
        // A query counts as a read of its whole table, because a new item can change its result.
        let queries = seen.queried.iter().map(|table| Written::new(table, None, false));
        let others = seen.in_receipt().filter(|one| !seen.queried.contains(&one.table));
        notes.reads = queries.chain(others.map(|one| Written::new(&one.table, Some(&one.id), false))).collect();

        (notes.items, notes.footprints, notes.updates) = Default::default();
        notes.has_condition = actions.iter().zip(intents).any(|(action, intent)| {
            intent.existence != Existence::Required
                && action.update().is_some_and(|update| update.condition_expression.is_some())
        });
        for (action, intent) in actions.iter().zip(intents) {
            let Some(address) = Address::of(action) else { continue };
            let commutes = action.update().is_some_and(|update| only_adds(&update.update_expression));
            let write = Written::new(address.table, intent.item.as_ref(), commutes);
            if action.condition_check.is_some() {
                notes.reads.push(write);
                continue;
            }
            notes.items.push(write);
            notes.footprints.push(Footprint::of_write(action));
            let shows_additions =
                seen.in_receipt_of(address).next().is_some_and(|read| !read.item.as_deref().is_some_and(has_set));
            if shows_additions && action.delete.is_none() && intent.item.is_some() {
                notes.updates.push(write);
            }
        }
    }

    /// Notes the item of an effect, like [`note_items`](Self::note_items).
    pub(super) fn note_item(&self, effect: &dyn ConditionalEffect) {
        let (table, key) = effect.address();
        let (item, notes) = (ItemId::new(table, &key), &mut *lock(&self.after_restore));
        notes.items = vec![Written::new(table, Some(&item), effect.kind() != WriteKind::Assignment)];
        (notes.footprints, notes.has_condition) = (vec![effect.footprint()], effect.has_condition());
        if effect.kind() == WriteKind::DecidedByItem {
            notes.reads.push(Written::new(table, Some(&item), false));
        }
    }

    /// Notes that a newer event has replaced the write of the handler's last run.
    pub(super) fn note_stale(&self) {
        let notes = &mut *lock(&self.after_restore);
        notes.stale = notes.items.pop().zip(notes.footprints.pop());
    }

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

/// An addition to a set can leave its item as it was.
fn has_set(item: &Item) -> bool {
    item.iter().any(|(name, value)| (value.is_ss() || value.is_ns() || value.is_bs()) && !is_dated_marker(name))
}

fn only_adds(expression: &str) -> bool {
    words(expression).filter_map(clause_of).all(|clause| clause == "ADD")
}
