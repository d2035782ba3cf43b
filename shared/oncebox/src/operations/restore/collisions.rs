//! Finds the redone events that write the same attribute as another event, although no handler would notice a new order.

use std::collections::{BTreeMap, BTreeSet};

use super::lost::{Lost, MAX_COMPARED};
use crate::dynamodb::store::Footprint;
use crate::inbox::Written;

/// Returns the places of the events that a later one has passed, if one of the two is an upsert. The other rules take an upsert
/// for an addition. The events are in the order of their commits to the restored tables.
pub(super) fn passed(events: &[&Lost]) -> BTreeSet<usize> {
    // The latest place of each kind of write of each item.
    let mut items = BTreeMap::<Written, BTreeMap<&Footprint, usize>>::new();
    let mut passed = BTreeSet::new();
    for event in events {
        for (write, own) in event.writes() {
            let has_passed = |(other, place): (&&Footprint, &usize)| {
                *place > event.place && (own.is_versioned() || other.is_versioned()) && own.collides_with(other)
            };
            let places = items.entry(write.as_read()).or_default();
            if places.iter().any(has_passed) {
                passed.insert(event.place);
            }
            places.entry(own).and_modify(|latest| *latest = event.place.max(*latest)).or_insert(event.place);
        }
    }
    passed
}

/// Returns the last event of each item whose receipt can be swapped with that of a rival. It leaves out the items of the events
/// that are `listed` already, because a busy item would hide all others.
pub(super) fn raced<'a>(events: &[&'a Lost], listed: impl Iterator<Item = &'a Lost>) -> Vec<&'a Lost> {
    let mut named: BTreeSet<_> = listed.flat_map(Lost::targets).collect();
    let mut events = Vec::from_iter(events.iter().copied().filter(|event| event.answer.redone.is_some()));
    events.sort_by_key(|event| (event.answer.first_at, event.place));
    let mut raced = Vec::new();
    while let Some(event) = events.pop() {
        let rivals = events.iter().rev().take(MAX_COMPARED).take_while(|other| other.is_concurrent(event));
        let mut open = event.writes().filter(|(write, _)| !named.contains(&event.target(*write)));
        if open.any(|write| rivals.clone().any(|rival| event.can_swap_unnoticed(write, rival))) {
            named.extend(event.targets());
            raced.push(event);
        }
    }
    raced
}

impl Lost {
    /// Names the item of a write. A raw put does not show its key, so the event's aggregate is used instead.
    fn target(&self, write: Written) -> (Written, Option<String>) {
        (write.as_read(), write.item().is_none().then(|| self.entity()))
    }

    fn targets(&self) -> impl Iterator<Item = (Written, Option<String>)> {
        self.writes().map(|(write, _)| self.target(write))
    }

    /// Returns whether the item of this write can depend on the order with the rival, while no read proves that order.
    fn can_swap_unnoticed(&self, (own, attributes): (Written, &Footprint), rival: &Self) -> bool {
        let is_same_item = |(other, _): &(Written, _)| match own.item().zip(other.item()) {
            Some((one, other)) => one == other,
            // The consumers of one event always race, so each must have an item of its own.
            None if self.answer.key == rival.answer.key => false,
            None => own.of_any_item() == other.of_any_item() && self.entity() == rival.entity(),
        };
        let is_open = |(other, of_rival)| {
            attributes.collides_with(of_rival)
                && (self.sets_unchecked(own, attributes) || rival.sets_unchecked(other, of_rival))
        };
        let follows_sequences = self.answer.sequence.cmp(&rival.answer.sequence) != rival.place.cmp(&self.place);
        rival.writes().filter(is_same_item).any(is_open) && !(follows_sequences && self.shares_queue(rival))
    }

    /// Such a write can leave an item as it was, so even a rival that finds the same item proves nothing about their order.
    fn sets_unchecked(&self, write: Written, attributes: &Footprint) -> bool {
        (!write.commutes() || attributes.is_versioned()) && !self.is_checked(write)
    }
}
