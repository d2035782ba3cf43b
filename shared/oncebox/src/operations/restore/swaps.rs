//! Decides whether a swap explains why a handler reads other values than before, although it makes the same changes.
//!
//! No decision could undo a swap, so such an event is committed and listed. Otherwise another writer has changed the item, and the
//! event waits.

use std::collections::{BTreeMap, VecDeque};

use super::lost::{Lost, MAX_COMPARED};
use crate::inbox::Written;

/// The events that have written to the restored tables.
#[derive(Default)]
pub(super) struct Done {
    by_place: BTreeMap<usize, Lost>,
    /// The place of the last event that has made each write without finding the item as before.
    unchecked: BTreeMap<Written, usize>,
    /// The items for which two such writes have raced, with the place of the last race. Their values can differ from then on.
    raced: BTreeMap<Written, usize>,
}

impl Done {
    pub(super) fn new(mut events: Vec<Lost>) -> Self {
        let mut done = Self::default();
        events.sort_by_key(|event| event.place);
        events.into_iter().for_each(|event| done.add(event));
        done
    }

    pub(super) fn len(&self) -> usize {
        self.by_place.len()
    }

    /// Returns the events in their order.
    pub(super) fn into_events(self) -> Vec<Lost> {
        self.by_place.into_values().collect()
    }

    pub(super) fn add(&mut self, event: Lost) {
        for write in event.answer.items.iter().filter(|write| write.item().is_some()) {
            if event.is_checked(*write) {
                self.raced.remove(&write.as_read());
                continue;
            }
            let mut rivals = write.rivals().filter_map(|other| self.by_place.get(self.unchecked.get(&other)?));
            if rivals.any(|rival| rival.has_raced(&event)) {
                self.raced.insert(write.as_read(), event.place);
            }
            self.unchecked.insert(*write, event.place);
        }
        self.by_place.insert(event.place, event);
    }

    /// Returns whether a later event of its aggregate has set an item that this one sets.
    pub(super) fn has_overtaken(&self, event: &Lost) -> bool {
        self.after(event).any(|later| event.sets_same(later))
    }

    fn after(&self, event: &Lost) -> impl Iterator<Item = &Lost> {
        self.by_place.range(event.place..).take(MAX_COMPARED).map(|(_, later)| later)
    }

    /// Returns whether a swap can be the reason why this event reads other values, and waiting is unlikely to correct it.
    pub(super) fn explains_other_reads(&self, event: &Lost, open: &VecDeque<Lost>) -> bool {
        let earlier = self.by_place.range(..event.place).rev().take(MAX_COMPARED).map(|(_, other)| other);
        if self.after(event).any(|other| event.could_undo(other)) {
            return false;
        }
        let is_neighbour = |other: &&Lost| event.reads_from(other) && event.overlaps(other);
        let done = Vec::from_iter(earlier.chain(self.after(event)).filter(is_neighbour));
        let open = Vec::from_iter(open.iter().take(MAX_COMPARED).filter(is_neighbour));
        let [raced_done, raced_open] =
            [&done, &open].map(|all| all.iter().filter(|other| other.has_raced(event)).count());
        let is_last_chance = open.iter().any(|other| {
            let can_go_first = other.answer.reads.is_empty() && other.entity() != event.entity();
            other.has_raced(event) && other.passes_for_good(event) && !can_go_first
        });
        let meets_each_value = done.iter().all(|other| other.place > event.place)
            && done.iter().chain(&open).all(|other| other.only_assigns());
        match (raced_done, raced_open) {
            // Its only rival can still go first. One that reads could wait for this event in turn.
            (0, 1) if open.iter().any(|other| other.has_raced(event) && other.answer.reads.is_empty()) => false,
            // It gets a try after each assignment, so their order does not matter.
            (_, 1..) if meets_each_value => false,
            // Among several rivals, its first place can be gone already, or be gone after the next write.
            (1, 1..) | (2.., _) => true,
            (0, 2..) if is_last_chance => true,
            _ if self.follows_race(event) => true,
            _ if done.iter().chain(&open).all(|other| other.shares_queue(event)) => false,
            // It was tried before and after its only neighbour.
            _ if done.iter().chain(&open).all(|other| event.tried_before == Some(other.place)) => false,
            _ => done.iter().any(|other| other.can_excuse(event, &done)),
        }
    }

    /// Returns whether the event reads an item that a race can have changed. Long after the race, it must not store what it reads.
    fn follows_race(&self, event: &Lost) -> bool {
        let Lost { answer, .. } = event;
        let can_store_it =
            answer.items.iter().any(|write| !write.commutes() && write.conflicts_with_any(&answer.reads));
        let mut races = answer.reads.iter().filter_map(|read| self.by_place.get(self.raced.get(read)?));
        races.any(|race| !can_store_it || race.is_near(event))
    }
}

impl Lost {
    /// Returns whether this event stores or decides something else, unless it keeps its first order with the writer.
    pub(super) fn needs_first_order_with(&self, writer: &Self) -> bool {
        let sets_unread_item = self.answer.items.iter().any(|write| !write.commutes() && !self.updates(*write));
        let can_be_overtaken = sets_unread_item || self.sets_same(writer);
        let depends_on_it = !self.answer.has_same_changes || (can_be_overtaken && self.is_chained_to(writer));
        self.answer.has_data && depends_on_it && self.reads_from(writer) && self.is_concurrent(writer)
    }

    /// Returns whether this event would write an item of the earlier one, without noticing that it has the wrong place.
    pub(super) fn passes_for_good(&self, earlier: &Self) -> bool {
        let would_notice = if self.sets_same(earlier) {
            self.is_chained_to(earlier)
        } else {
            self.answer.has_data && self.reads_from(earlier)
        };
        !would_notice && self.answer.items.iter().any(|write| write.conflicts_with_any(&earlier.answer.items))
    }

    /// Returns whether a write with a later receipt has probably preceded this reader, because its handler has found an item as
    /// before that this one changes. The consumer still checks that item.
    pub(super) fn note_followed(&mut self, later: &Self, write: Written) -> bool {
        if !self.answer.has_data || self.answer.began_at.is_none() || !self.has_raced(later) {
            return false;
        }
        self.followed.extend(later.is_checked(write).then_some(write));
        later.is_checked(write)
            || later.answer.items.iter().any(|other| later.is_checked(*other) && self.updates(*other))
    }

    /// Returns whether both set one item for one aggregate, such as its status.
    pub(super) fn sets_same(&self, other: &Self) -> bool {
        let is_shared = |write: &Written| !write.commutes() && other.answer.items.contains(write);
        self.answer.items.iter().any(is_shared) && self.entity() == other.entity()
    }

    /// Returns whether both read and write each item that the earlier one reads, so that only their first order fits both.
    fn is_chained_to(&self, earlier: &Self) -> bool {
        self.answer.has_data && earlier.answer.reads.iter().all(|read| self.updates(*read) && earlier.updates(*read))
    }

    fn only_assigns(&self) -> bool {
        self.answer.reads.is_empty() && !self.answer.items.iter().any(|write| write.commutes())
    }

    /// Returns whether it both reads and writes the item.
    pub(super) fn updates(&self, item: Written) -> bool {
        self.answer.reads.contains(&item.as_read()) && item.as_read().conflicts_with_any(&self.answer.items)
    }

    /// Returns whether this event may wait only because those around the other one have the wrong order.
    pub(super) fn may_be_swapped_near(&self, other: &Self) -> bool {
        self.answer.reads_differ && !self.needs_operator() && self.is_concurrent(other)
    }

    /// Returns whether this event, whose changes are the same as before, could undo a write of a later one that is done.
    fn could_undo(&self, later: &Self) -> bool {
        let is_kept = |write: &Written| write.commutes() && self.answer.reads.contains(&write.as_read());
        let mut writes = later.answer.items.iter().filter(|write| !later.is_checked(**write) && !is_kept(write));
        // The order of a race is a guess either way. It counts only if this event sets what its own aggregate has written.
        let counts = |own: &Written| !self.has_raced(later) || (!own.commutes() && self.entity() == later.entity());
        writes.any(|write| self.answer.items.iter().any(|own| own.conflicts_with_any(&[*write]) && counts(own)))
    }

    /// Returns whether this done event can have been in the wrong place unnoticed. One that has needed an excuse itself
    /// must have raced with one of the reader's neighbours, because the excuses for another writer would never end.
    fn can_excuse(&self, reader: &Self, neighbours: &[&Self]) -> bool {
        let differs = self.answer.redone.as_ref().is_some_and(|redone| redone.difference.is_some());
        let is_unchecked = |write: &Written| write.conflicts_with_any(&reader.answer.reads) && !self.is_checked(*write);
        let can_be_misplaced = if differs && self.answer.has_data {
            neighbours.iter().any(|other| other.place != self.place && other.has_raced(self))
        } else {
            self.answer.items.iter().any(is_unchecked)
        };
        // A counter can return to a value, so that the wrong one of two rivals has found it.
        self.has_raced(reader) || can_be_misplaced
    }
}
