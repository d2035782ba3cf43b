//! Finds the redone events whose items can differ from those before the restore.
//!
//! It looks only at what was committed, so it does not depend on the rules by which events wait.

use std::collections::BTreeMap;

use serde::Serialize;

use super::{Lost, Restore, collisions, unknown_order};
use crate::inbox::{Difference, Written};

/// Why the operator should compare the items of a redone event with the old tables.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Doubt {
    /// Its redo has written other values than its first commit.
    OtherWrites,
    /// Its redo has made the same writes, but would have emitted other data.
    OtherData,
    /// A later event has written one of its items first, or may have.
    OtherOrder,
    /// It has no inbox row or no kept message, so its order with another event that uses its items is a guess.
    UnknownOrder,
    /// The operator has made its writes, and another event can have written one of its items too.
    ByHand,
}

/// The latest places of the events that have written each item, and each table.
#[derive(Default)]
struct Writers {
    of_item: BTreeMap<Written, usize>,
    of_table: BTreeMap<Written, usize>,
}

impl Writers {
    fn add(&mut self, write: Written, place: usize) {
        for latest in [self.of_item.entry(write), self.of_table.entry(write.of_any_item())] {
            latest.and_modify(|latest| *latest = place.max(*latest)).or_insert(place);
        }
    }

    /// Returns whether an event after this place has a write that conflicts with this one.
    fn has_later(&self, write: Written, place: usize) -> bool {
        let places = if write.item().is_some() { &self.of_item } else { &self.of_table };
        write.rivals().chain([write.of_any_item()]).any(|other| places.get(&other) > Some(&place))
    }
}

impl Restore {
    /// Returns the redone events whose items can differ from the old tables, in their first order. It includes those of
    /// earlier commands. Call it after [`forecast`](Self::forecast) or [`redo`](Self::redo).
    #[must_use]
    pub fn doubts(&self) -> Vec<(&Lost, Doubt)> {
        let mut events = Vec::from_iter(&self.committed);
        events.sort_by_key(|event| (event.turn, event.answer.at, event.place));
        let [mut checked, mut unchecked]: [Writers; 2] = Default::default();
        let (mut doubts, mut last_writers) = (Vec::new(), BTreeMap::<Written, &Lost>::new());
        events.retain(|event| !event.is_settled());
        let passed = collisions::passed(&events);
        for event @ Lost { answer, place, .. } in events.iter().copied() {
            // An assignment can leave an item as it was, so a handler that finds the same item proves nothing about it.
            let is_late = |write: &Written| {
                if event.is_checked(*write) {
                    unchecked.has_later(write.as_addition(), *place)
                } else {
                    unchecked.has_later(*write, *place) || (!write.commutes() && checked.has_later(*write, *place))
                }
            };
            // The sequences of a FIFO queue can have moved it behind an event of another queue, and so can a clock.
            let has_other_reads = |one: &Lost| {
                one.answer.redone.as_ref().is_some_and(|redone| redone.other_reads && redone.difference.is_none())
            };
            let was_later = |rival: &&Lost| {
                (rival.answer.first_at > answer.first_at && !rival.shares_queue(event))
                    || (rival.has_raced(event) && (has_other_reads(event) || has_other_reads(rival)))
            };
            let is_moved = |write: &Written| {
                !event.is_checked(*write) && write.rivals().filter_map(|other| last_writers.get(&other)).any(was_later)
            };
            let doubt = match answer.redone.as_ref().map(|redone| redone.difference) {
                Some(Some(Difference::Writes)) => Some(Doubt::OtherWrites),
                Some(_)
                    if passed.contains(place) || answer.items.iter().any(|write| is_late(write) || is_moved(write)) =>
                {
                    Some(Doubt::OtherOrder)
                }
                Some(Some(Difference::Data)) => Some(Doubt::OtherData),
                _ => None,
            };
            doubts.extend(doubt.map(|doubt| (event, doubt)));
            for write in &answer.items {
                let writers = if event.is_checked(*write) { &mut checked } else { &mut unchecked };
                writers.add(*write, *place);
                last_writers.extend((!event.is_checked(*write)).then_some((*write, event)));
            }
        }
        let unknown = unknown_order::find(self.committed.iter().chain(&self.without_row));
        doubts.extend(unknown.into_iter().map(|event| (event, Doubt::UnknownOrder)));
        let raced = collisions::raced(&events, doubts.iter().map(|(event, _)| *event));
        doubts.extend(raced.into_iter().map(|event| (event, Doubt::OtherOrder)));
        doubts.extend(self.shared_writes_by_hand().map(|event| (event, Doubt::ByHand)));
        doubts.sort_by_key(|(event, _)| (event.answer.first_at, event.place));
        doubts.dedup_by(|(one, _), (other, _)| std::ptr::eq(*one, *other));
        doubts
    }

    /// A write by hand can have undone any other write of its item, because nothing records its values or its time.
    fn shared_writes_by_hand(&self) -> impl Iterator<Item = &Lost> {
        let events = self.committed.iter().chain(&self.without_row);
        let writers = events.filter(|event| !event.is_settled() || event.is_written_by_hand());
        writers.clone().filter(|event| event.is_written_by_hand()).filter(move |event| {
            let mut others = writers.clone().filter(|other| !std::ptr::eq(*event, *other)).flat_map(Lost::writes);
            others.any(|(write, _)| write.as_read().conflicts_with_any(&event.answer.items))
        })
    }
}
