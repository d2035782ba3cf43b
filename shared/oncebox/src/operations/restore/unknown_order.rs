//! Finds the events without an inbox row whose order matters.
//!
//! Nothing says when such an event was committed, or when it was redone. So its time proves nothing, and only the other writes of
//! its item count.

use std::collections::{BTreeMap, BTreeSet};

use super::Lost;
use crate::consumer::redo::Role;
use crate::dynamodb::store::Footprint;
use crate::inbox::Written;

/// An event, and the attributes that it writes in one item.
type Write<'a> = (&'a Lost, &'a Footprint);

/// Returns the last such event of each item.
pub(super) fn find<'a>(events: impl Iterator<Item = &'a Lost>) -> Vec<&'a Lost> {
    let mut items = BTreeMap::<Written, Vec<Write<'_>>>::new();
    for event in events {
        for (write, attributes) in event.writes() {
            items.entry(write.as_read()).or_default().push((event, attributes));
        }
    }
    items.values_mut().for_each(remove_unaffected);
    // Otherwise, the item has refused them all, and is as in the backup.
    items.retain(|_, writes| writes.iter().any(|(event, _)| event.answer.error.is_none()));
    items.iter().filter_map(|(item, writes)| last_guess(writes, items.contains_key(&item.of_any_item()))).collect()
}

/// Removes the writes of an item whose order the restore cannot have changed.
fn remove_unaffected(writes: &mut Vec<Write<'_>>) {
    let is_replaced = |event: &Lost| event.answer.role == Role::Replaced;
    let later = writes.iter().filter(|(event, attributes)| !is_replaced(event) && attributes.is_versioned());
    let upserts = BTreeSet::from_iter(later.map(|(_, attributes)| *attributes));
    writes.retain(|(event, own)| !is_replaced(event) || upserts.iter().any(|other| own.collides_with(other)));
    let is_new = |Lost { answer, .. }: &Lost| answer.role == Role::New || (answer.has_row && answer.redone.is_none());
    if writes.iter().all(|(event, _)| is_new(event)) {
        writes.retain(|(event, _)| event.answer.has_row);
    }
}

/// `may_be_replaced` says that the item's table has had a put whose key is unknown.
fn last_guess<'a>(writes: &[Write<'a>], may_be_replaced: bool) -> Option<&'a Lost> {
    let mut kinds = BTreeMap::<&Footprint, Vec<&Lost>>::new();
    for write @ (event, attributes) in writes {
        let kind = if can_be_refused(*write, writes) { Footprint::WHOLE_ITEM } else { attributes };
        kinds.entry(kind).or_default().push(event);
    }
    let order_matters = |own: &Footprint| {
        may_be_replaced
            || kinds.iter().any(|(other, events)| (*other != own || events.len() > 1) && own.collides_with(other))
    };
    let is_guess = |event: &Lost| !event.answer.has_row && !event.is_settled();
    let guesses =
        kinds.iter().filter(|(kind, events)| events.iter().any(|event| is_guess(event)) && order_matters(kind));
    guesses
        .flat_map(|(_, events)| events)
        .copied()
        .filter(|event| is_guess(event))
        .max_by_key(|event| (event.answer.first_at, &event.answer.key))
}

/// Without a row, nothing says whether the item had refused the event before, and any other write can change that.
fn can_be_refused((event @ Lost { answer, .. }, attributes): Write<'_>, all: &[Write<'_>]) -> bool {
    let follows = |(other, _): &Write<'_>| std::ptr::eq(event, *other) || event.is_queued_before(other);
    let is_raced_insert = || attributes == Footprint::INSERT && !all.iter().all(follows);
    !answer.has_row && (answer.has_condition || answer.error.is_some() || is_raced_insert())
}
