//! The rules by which an event that is not done holds back later ones.
//!
//! * It holds back the later events of its aggregate, in every consumer. If it has emitted data, it also holds back the later
//!   writes of its items, because its redo could not produce that data after them.
//! * It holds back an event of another aggregate if one of the two writes what the other reads or writes, unless both only add.
//! * An event whose handler now writes nothing may need a later event. It and those behind it hold back other aggregates only
//!   by the items that they have shown, and let additions to what it has read pass.
//! * An event that may still be in its queue holds back another consumer only if their writes conflict.
//! * Clocks differ, which can swap receipts that are close in time. A neighbour can therefore pass an event that fails or
//!   differs, which gets another try right after it.
//! * Apart from that try, an event does not write an item that a later event of its aggregate has written, unless they were swapped
//!   and it cannot undo that write. It waits.
//! * An event that a [swap](super::swaps) explains is postponed only while its neighbours can still find the first order.

use std::collections::{BTreeMap, BTreeSet};

use super::lost::{Excuse, MAX_COMPARED};
use super::{Lost, Wait};
use crate::engine::Comparison;
use crate::inbox::Written;

/// What makes the order of two events matter.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Link {
    Entity(String),
    Item(Written),
}

#[derive(Default)]
pub(super) struct Waiting {
    /// The events that are not done, by their places.
    aside: BTreeMap<usize, Lost>,
    /// The places of the events in `aside` that can hold back those with a link.
    holders: BTreeMap<Link, BTreeSet<usize>>,
    /// The places of the swapped events in `aside`, which wait only as long as their neighbours can find the first order.
    postponed: BTreeSet<usize>,
    /// The places of the events in `aside` that lack the write of an earlier, failed one.
    after_failure: BTreeSet<usize>,
    /// The first place at which an event waits for the operator. Later events can fail for lack of it, whatever the clocks say.
    first_question: Option<usize>,
}

impl Lost {
    /// Returns what its commit changes.
    fn changes(&self) -> impl Iterator<Item = Link> {
        let items = self.answer.items.iter().flat_map(|write| [write.as_read(), write.of_any_item()]);
        [Link::Entity(self.entity())].into_iter().chain(items.map(Link::Item))
    }

    /// Returns the changes that can decide whether it fits its receipt.
    fn links(&self) -> impl Iterator<Item = Link> {
        let writes = self.answer.items.iter().filter(|write| write.item().is_some());
        let items = writes.chain(&self.answer.reads).filter(|_| self.answer.has_data);
        [Link::Entity(self.entity())].into_iter().chain(items.map(|item| Link::Item(item.as_read())))
    }

    /// Returns whether its handler now writes nothing. A copy from a queue can have taken what it needs, such as the last article,
    /// and a later event can bring that back.
    fn lacks_something(&self) -> bool {
        let was_tried = self.behind.is_none() && !self.is_left_out;
        was_tried && self.answer.wait == Some(Wait::Differs) && self.answer.items.is_empty() && !self.answer.has_call
    }

    /// Returns whether the writes of a later event can end its wait.
    fn may_need(&self, later: &Self) -> bool {
        let shows_no_cause = self.answer.items.is_empty() && !self.lacks_something();
        shows_no_cause
            || later.answer.items.is_empty()
            || self.shares_item(later, &[])
            || self.condition_may_need(later)
    }

    /// Returns whether a neighbour writes an item for which this event has a condition, like a credit after a debit.
    fn condition_may_need(&self, later: &Self) -> bool {
        let is_changed = self.answer.items.iter().any(|item| item.as_read().conflicts_with_any(&later.answer.items));
        self.answer.wait.is_none() && self.answer.has_condition && self.is_near(later) && is_changed
    }

    /// Returns what it reads and the writer has changed. If it emits data, its reads show its first place, so it needs no excuse.
    fn lacked_from(&self, writer: &Self) -> Vec<Written> {
        let items = writer.answer.items.iter().map(|write| write.as_read());
        items.filter(|item| !self.answer.has_data && item.conflicts_with_any(&self.answer.reads)).collect()
    }

    /// Returns whether it fails although it depends on no item.
    fn fails_by_itself(&self) -> bool {
        self.behind.is_none()
            && self.answer.wait.is_none()
            && self.answer.reads.is_empty()
            && !self.answer.has_condition
    }

    /// Returns whether its condition can need the write of a failed event, while no receipt says that the condition was true.
    /// A handler that has never shown a write can need this event instead.
    fn could_be_lost_without(&self, earlier: &Self) -> bool {
        self.answer.has_condition
            && !self.answer.has_row
            && earlier.fails_by_itself()
            && !earlier.answer.items.is_empty()
    }

    /// Returns whether it reads other values, and letting the later event pass is not worth the risk.
    fn gains_nothing_from(&self, later: &Self) -> bool {
        let items = &self.answer.items;
        let only_overwrites =
            !self.reads_from(later) && later.answer.items.iter().any(|write| write.conflicts_with_any(items));
        self.answer.reads_differ && !items.is_empty() && (self.patience == 0 || only_overwrites)
    }

    /// Returns whether it would be committed without the write of the earlier event, which needs nothing from it.
    fn only_copies_from(&self, earlier: &Self) -> bool {
        let takes_any_value = !self.answer.has_data && !self.answer.has_call && !self.answer.items.is_empty();
        takes_any_value && self.reads_from(earlier) && !earlier.reads_from(self)
    }

    /// Returns whether it makes a call, after which it could set the same item as an earlier event of its aggregate. Without
    /// emitted data, it would not notice the wrong place.
    fn call_may_overtake(&self, earlier: &Self) -> bool {
        let sets_item = earlier.answer.items.iter().any(|write| !write.commutes());
        self.answer.has_call && !self.answer.has_data && sets_item && self.entity() == earlier.entity()
    }

    /// Returns whether only the operator knows if it is lost, or was never applied.
    fn may_be_queued(&self) -> bool {
        !self.answer.has_row && self.answer.wait == Some(Wait::NoReceipt)
    }
}

impl Waiting {
    /// Returns the events in their order.
    pub(super) fn into_events(self) -> Vec<Lost> {
        self.aside.into_values().collect()
    }

    /// Returns whether this event can pass one that gets another try after it. A call shows its writes only afterwards.
    pub(super) fn is_passed_by(&self, event: &Lost) -> bool {
        self.passed_by(event).chain(self.interfering(event)).next().is_some()
    }

    /// Returns the causes of the earlier waiting events that have the aggregate of this one, or may use its items.
    pub(super) fn concerning(&self, event: &Lost) -> impl Iterator<Item = &Lost> {
        self.linked(event).chain(self.interfering(event)).map(|earlier| self.cause_of(earlier))
    }

    /// Returns whether a reader may have an early try. It passes only swapped neighbours, and none that uses its items.
    pub(super) fn allows_early(&self, reader: &Lost) -> bool {
        self.interfering(reader).next().is_none()
            && self.concerning(reader).all(|cause| cause.may_be_swapped_near(reader))
    }

    pub(super) fn after(&self, event: &Lost) -> impl Iterator<Item = &Lost> {
        self.aside.range(event.place..).take(MAX_COMPARED).map(|(_, later)| later)
    }

    pub(super) fn postpone(&mut self, event: Lost) {
        self.postponed.insert(event.place);
        self.add(event);
    }

    /// Returns whether a postponed event must be committed before `next`, or before the end of the pass.
    pub(super) fn is_due_before(&self, next: Option<&Lost>) -> bool {
        let Some(next) = next else { return !self.postponed.is_empty() };
        let mut earlier = self.postponed.range(..next.place).filter_map(|place| self.aside.get(place));
        earlier.any(|event| !next.is_concurrent(event) || next.passes_for_good(event) || next.call_may_overtake(event))
    }

    /// Removes the oldest postponed event.
    pub(super) fn take_postponed(&mut self) -> Option<Lost> {
        let event = self.remove(*self.postponed.first()?)?;
        Some(Lost { excuse: Excuse { swapped: true, ..Excuse::default() }, ..event })
    }

    /// Removes the later events that have waited behind `done`, or have read an item without its write.
    pub(super) fn take_released(&mut self, done: &Lost) -> Vec<Lost> {
        let mut places = Vec::new();
        for (place, later) in self.aside.range_mut(done.place..).filter(|(_, later)| !later.needs_operator()) {
            if later.cause == Some(done.place) {
                places.push(*place);
            } else if later.behind.is_none() && later.answer.reads_differ && later.reads_from(done) {
                later.excuse = Excuse { last: false, swapped: true, lacked: later.lacked_from(done) };
                places.push(*place);
            }
        }
        places.into_iter().rev().filter_map(|place| self.remove(place)).collect()
    }

    fn remove(&mut self, place: usize) -> Option<Lost> {
        self.postponed.remove(&place);
        self.after_failure.remove(&place);
        let event = self.aside.remove(&place)?;
        for link in event.links() {
            self.holders.entry(link).or_default().remove(&place);
        }
        Some(event)
    }

    /// Removes the events that `done` has passed and that another try can finish, the latest first.
    pub(super) fn take_passed(&mut self, done: &Lost) -> Vec<Lost> {
        let mut taken = Vec::new();
        let places: BTreeSet<usize> = self.passed_by(done).map(|passed| passed.place).collect();
        for place in places.into_iter().rev() {
            let Some(passed) = self.aside.get_mut(&place) else { continue };
            let is_same_entity = passed.entity() == done.entity();
            if is_same_entity {
                let writes = done.answer.items.iter().copied().filter(|write| !passed.note_followed(done, *write));
                let writes = writes.collect();
                passed.passed_by.push(writes);
            }
            if passed.behind.is_some() || passed.needs_operator() {
                continue;
            }
            let is_guess = !done.answer.items.iter().any(|write| done.is_checked(*write));
            passed.patience = passed.patience.saturating_sub(is_guess.into());
            // A failure can also end by chance, which says nothing about the order. But a debit can lack several rivals.
            let is_debit = passed.answer.has_condition && passed.answer.items.iter().all(|write| write.commutes());
            let swapped = passed.answer.wait == Some(Wait::Differs) || (is_debit && passed.has_raced(done));
            passed.excuse = Excuse { last: is_same_entity, swapped, lacked: passed.lacked_from(done) };
            taken.extend(self.remove(place));
        }
        taken
    }

    pub(super) fn add(&mut self, event: Lost) {
        let mut earlier = self.aside.range(..event.place).rev().take(MAX_COMPARED);
        if event.answer.reads_differ && earlier.any(|(_, other)| other.fails_by_itself() && event.reads_from(other)) {
            self.after_failure.insert(event.place);
        }
        if event.needs_operator() || event.behind_loss.is_some() {
            self.first_question = self.first_question.into_iter().chain([event.place]).min();
        }
        for link in event.links() {
            self.holders.entry(link).or_default().insert(event.place);
        }
        self.aside.insert(event.place, Lost { excuse: Excuse::default(), comparison: Comparison::Usual, ..event });
    }

    /// Returns the events that get another try after this one. A failed neighbour needs it before the next takes what it lacks.
    fn passed_by(&self, event: &Lost) -> impl Iterator<Item = &Lost> {
        let earlier = self.aside.range(..event.place).rev().take(MAX_COMPARED).map(|(_, earlier)| earlier);
        self.linked(event).chain(earlier.filter(|earlier| earlier.condition_may_need(event)))
    }

    /// Returns the earlier events that are not done, and whose order with this one matters.
    fn linked(&self, event: &Lost) -> impl Iterator<Item = &Lost> {
        let places = event.changes().filter_map(|link| self.holders.get(&link));
        places.flat_map(|places| places.range(..event.place)).filter_map(|place| self.aside.get(place))
    }

    /// Returns the earlier events that are not done, and that may use the items of this one.
    fn interfering(&self, event: &Lost) -> impl Iterator<Item = &Lost> {
        let is_crowded = self.aside.len() > MAX_COMPARED;
        self.aside.range(..event.place).filter_map(move |(_, earlier)| {
            let cause = self.cause_of(earlier);
            let interferes = if cause.lacks_something() {
                earlier.shares_item(event, &cause.answer.reads)
            } else if !earlier.answer.has_row {
                earlier.shares_item(event, &[])
            } else {
                // A handler that has shown no write can have any.
                earlier.answer.items.is_empty() || event.answer.items.is_empty() || earlier.shares_item(event, &[])
            };
            // A neighbour that the cause may need also passes the events that wait behind the cause.
            (interferes || is_crowded).then(|| if cause.may_need(event) { cause } else { earlier })
        })
    }

    /// Notes in the event what holds it back.
    pub(super) fn find_holder(&self, event: &mut Lost) {
        let linked = self.linked(event);
        let linked =
            linked.filter(|earlier| !self.cause_of(earlier).lacks_something() || earlier.entity() == event.entity());
        // The write that a swapped reader or debit lacks also passes the events that wait behind it.
        let linked = linked.map(|earlier| {
            let cause = self.cause_of(earlier);
            let overtakes = event.passes_for_good(earlier) && event.entity() == earlier.entity();
            let may_be_swapped = cause.answer.has_same_changes || (cause.may_be_swapped_near(event) && !overtakes);
            let is_needed = (may_be_swapped && (event.answer.has_call || cause.shares_item(event, &[])))
                || (cause.condition_may_need(event) && !overtakes);
            if is_needed && !earlier.shares_queue(event) && !earlier.needs_operator() { cause } else { earlier }
        });
        let holder = linked.chain(self.interfering(event)).find(|earlier| self.holds_back(earlier, event));
        (event.behind, event.cause) = match holder.filter(|_| event.behind_loss.is_none()) {
            Some(Lost { behind: Some(first), cause, .. }) => (Some(first.clone()), *cause),
            Some(holder) => (Some(holder.answer.id.clone()), Some(holder.place)),
            None => (event.behind_loss.clone(), None),
        };
    }

    /// Returns the event behind which this one waits, or else this one.
    fn cause_of<'a>(&'a self, event: &'a Lost) -> &'a Lost {
        event.cause.and_then(|place| self.aside.get(&place)).unwrap_or(event)
    }

    /// Without an inbox row, the place of the earlier event is only a guess, so a later one may be what it lacks.
    fn holds_back(&self, earlier: &Lost, later: &Lost) -> bool {
        if !earlier.answer.has_row && earlier.consumer != later.consumer {
            let is_queued = |first: &Lost| first.consumer == earlier.consumer && first.may_be_queued();
            if earlier.may_be_queued() || self.linked(earlier).any(is_queued) {
                return earlier.answer.items.iter().any(|written| written.conflicts_with_any(&later.answer.items));
            }
        }
        let has_other_cause = earlier.answer.is_outage
            || self.after_failure.contains(&earlier.place)
            || earlier.gains_nothing_from(later)
            || later.could_be_lost_without(earlier)
            || (self.postponed.contains(&earlier.place) && later.only_copies_from(earlier))
            || self.first_question.is_some_and(|first| first < earlier.place);
        let is_in_order =
            earlier.answer.has_row && (earlier.shares_queue(later) || has_other_cause || !earlier.is_near(later));
        is_in_order || earlier.behind.is_some() || earlier.needs_operator()
    }
}
