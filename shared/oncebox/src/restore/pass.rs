//! One walk through the lost events, and the rules by which an event that is not done holds back later ones.
//!
//! * It holds back the later events of its aggregate, in every consumer. If it has emitted data, it also holds back the later
//!   writes of its items, because its redo could not produce that data after them.
//! * It holds back an event of another aggregate if one of the two writes what the other reads or writes, unless both only add.
//! * An event whose handler now writes nothing may need a later event. It and those behind it hold back other aggregates only
//!   by the items that they have shown, and let additions to what it has read pass.
//! * An event that may still be in its queue holds back another consumer only if their writes conflict.
//! * Clocks differ, which can swap receipts that are close in time. A neighbour can therefore pass an event that fails or
//!   differs, which gets another try right after it.
//! * Apart from that try, an event does not write an item that a later event of its aggregate has written. It waits.
//!
//! A failure is first retried in its place, because a write that passes it can change the result.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use super::lost::has_room;
use super::{Answer, Decision, Lost, Wait};
use crate::consumer::redo::Redo;

/// How often a failed event is tried again before another one may pass it.
const RETRIES_IN_PLACE: u8 = 2;
/// If more events wait, they hold back all later ones, because comparing each pair would take too long.
const MAX_COMPARED: usize = 1000;

/// What makes the order of two events matter.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Link {
    Entity(String),
    Item(u32),
}

#[derive(Default)]
pub(super) struct Pass {
    open: VecDeque<Lost>,
    /// The events that are not done, by their places.
    aside: BTreeMap<usize, Lost>,
    /// The places of the events in `aside` that can hold back those with a link.
    holders: BTreeMap<Link, BTreeSet<usize>>,
    /// The first place at which an event waits for the operator. Later events can fail for lack of it, whatever the clocks say.
    first_question: Option<usize>,
}

impl Lost {
    fn links(&self, with_items: bool) -> impl Iterator<Item = Link> {
        let items = self.answer.items.iter().filter(move |_| with_items).filter_map(|written| written.item());
        [Link::Entity(self.entity())].into_iter().chain(items.map(Link::Item))
    }

    /// Returns whether no other event can end its wait.
    fn needs_operator(&self) -> bool {
        let Answer { wait, is_overtaken, .. } = self.answer;
        is_overtaken || self.is_left_out || matches!(wait, Some(Wait::Edge | Wait::NoReceipt | Wait::Response))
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
        shows_no_cause || later.answer.items.is_empty() || self.shares_item(later, &[])
    }

    /// Returns whether only the operator knows if it is lost, or was never applied.
    fn may_be_queued(&self) -> bool {
        !self.answer.has_row && self.answer.wait == Some(Wait::NoReceipt)
    }

    fn request(&mut self, decision: Decision) -> Redo {
        // The operator cannot have known of the events that have passed it in this run.
        let accepted = usize::from(decision.accepts && self.answer.is_overtaken);
        self.is_known_lost |= decision.is_lost;
        let decision = Decision { is_lost: self.is_known_lost, ..decision };
        let count = self.passed_by.len().saturating_sub(self.excused);
        let passed_by = self.passed_by.iter().take(count).skip(accepted).flatten().copied().collect();
        Redo { message: self.message.clone(), position: self.answer.position.1, decision, passed_by }
    }
}

impl Pass {
    pub(super) fn new(events: Vec<Lost>) -> Self {
        Self { open: events.into(), ..Self::default() }
    }

    /// Returns the events that are not done, in their order.
    pub(super) fn left(self) -> Vec<Lost> {
        self.aside.into_values().collect()
    }

    /// Returns all events, each with the one that will hold it back.
    pub(super) fn forecast(mut self) -> Vec<Lost> {
        let mut others = Vec::new();
        while let Some(mut event) = self.open.pop_front() {
            self.find_holder(&mut event);
            let is_overtaken =
                event.passed_by.iter().flatten().any(|later| later.conflicts_with_any(&event.answer.items));
            if is_overtaken && event.answer.has_row && event.answer.wait != Some(Wait::Edge) {
                let error = Some(crate::engine::Obstacle::Overtaken.error().to_owned());
                event.answer = Answer { is_overtaken, error, wait: Some(Wait::Differs), ..event.answer };
            }
            if event.behind.is_some() || event.needs_operator() { self.put_aside(event) } else { others.push(event) }
        }
        others.extend(self.left());
        others.sort_by_key(|event| event.place);
        others
    }

    /// Returns the consumer of the next event.
    pub(super) fn next_consumer(&self) -> Option<String> {
        self.open.front().map(|event| event.consumer.clone())
    }

    /// Takes the next events of one consumer.
    pub(super) fn next_request(
        &mut self,
        consumer: &str,
        decide: &dyn Fn(&Lost) -> Option<Decision>,
    ) -> (Vec<Lost>, Vec<Redo>) {
        let (mut events, mut request) = (Vec::new(), Vec::<Redo>::new());
        while has_room(request.iter().map(Redo::bytes))
            && self.open.front().is_some_and(|event| event.consumer == consumer)
            && let Some(mut event) = self.open.pop_front()
        {
            self.find_holder(&mut event);
            let decision = decide(&event);
            // This decision writes no item, so its place does not matter.
            let is_held = event.behind.is_some() && !decision.as_ref().is_some_and(|decision| decision.is_done);
            if is_held || event.is_left_out || (event.answer.wait == Some(Wait::Edge) && decision.is_none()) {
                self.put_aside(event);
                continue;
            }
            let passes_others = self.linked(&event).next().is_some();
            request.push(event.request(decision.unwrap_or_default()));
            events.push(event);
            // They get their next try right after it.
            if passes_others {
                break;
            }
        }
        (events, request)
    }

    /// Notes the answers. The consumer has not tried the events after the last one.
    pub(super) fn note(&mut self, mut events: Vec<Lost>, answers: Vec<Answer>) {
        let untried = events.split_off(answers.len().clamp(1, events.len()));
        untried.into_iter().rev().for_each(|event| self.open.push_front(event));
        let mut answers = answers.into_iter();
        for mut event in events {
            match answers.next() {
                Some(Answer { error: None, items, .. }) => {
                    event.answer.items = items;
                    self.retry_passed(&event);
                    continue;
                }
                Some(Answer { error, is_outage, wait, is_overtaken, items, reads, .. }) => {
                    // A handler that fails does not say what it would write.
                    let has_failed = items.is_empty() && wait != Some(Wait::Differs);
                    let items = if has_failed { event.answer.items.clone() } else { items };
                    // An item that it no longer writes can be the one whose condition is false.
                    let dropped = event.answer.items.iter().filter(|old| !items.contains(old)).map(|old| old.as_read());
                    let reads = Vec::from_iter(BTreeSet::from_iter(dropped.chain(event.answer.reads).chain(reads)));
                    event.answer = Answer { error, is_outage, wait, is_overtaken, items, reads, ..event.answer }
                }
                None => event.answer.error = Some("the consumer has not answered for it".to_owned()),
            }
            if event.answer.wait.is_none() && event.retries < RETRIES_IN_PLACE {
                event.retries += 1;
                self.open.push_front(event);
            } else {
                self.put_aside(event);
            }
        }
    }

    /// Tries the events again that `done` has passed, because they may have lacked its writes.
    fn retry_passed(&mut self, done: &Lost) {
        let places: BTreeSet<usize> = self.linked(done).map(|passed| passed.place).collect();
        for place in places.into_iter().rev() {
            let Some(passed) = self.aside.get_mut(&place) else { continue };
            let is_same_entity = passed.entity() == done.entity();
            if is_same_entity {
                passed.passed_by.push(done.answer.items.clone());
                passed.passed_in_this_run += 1;
            }
            if passed.behind.is_some() || passed.needs_operator() {
                continue;
            }
            // Only the first order makes a result fit its receipt again. A failure can also end by chance.
            let differs = passed.answer.wait == Some(Wait::Differs);
            passed.excused = if differs { passed.passed_in_this_run } else { is_same_entity.into() };
            let Some(passed) = self.aside.remove(&place) else { continue };
            for link in passed.links(true) {
                self.holders.entry(link).or_default().remove(&place);
            }
            self.open.push_front(passed);
        }
    }

    fn put_aside(&mut self, event: Lost) {
        if event.needs_operator() || event.behind_loss.is_some() {
            self.first_question = self.first_question.into_iter().chain([event.place]).min();
        }
        for link in event.links(event.answer.has_data) {
            self.holders.entry(link).or_default().insert(event.place);
        }
        self.aside.insert(event.place, Lost { excused: 0, ..event });
    }

    /// Returns the earlier events that are not done, and whose order with this one matters.
    fn linked(&self, event: &Lost) -> impl Iterator<Item = &Lost> {
        let places = event.links(true).filter_map(|link| self.holders.get(&link));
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
    fn find_holder(&self, event: &mut Lost) {
        let linked = self.linked(event);
        let linked =
            linked.filter(|earlier| !self.cause_of(earlier).lacks_something() || earlier.entity() == event.entity());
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
        let shares_queue = earlier.is_fifo && earlier.consumer == later.consumer && earlier.entity() == later.entity();
        let has_other_cause =
            earlier.answer.is_outage || self.first_question.is_some_and(|first| first < earlier.place);
        let is_in_order = earlier.answer.has_row && (shares_queue || has_other_cause || !earlier.is_near(later));
        is_in_order || earlier.behind.is_some() || earlier.needs_operator()
    }
}
