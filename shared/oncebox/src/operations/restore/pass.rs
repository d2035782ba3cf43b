//! One walk through the lost events.
//!
//! A failure is first retried in its place, because a write that passes it can change the result.

use std::collections::{BTreeSet, VecDeque};

use super::lost::{MAX_COMPARED, has_room};
use super::neighbours::early_reader;
use super::swaps::Done;
use super::waiting::Waiting;
use super::{Answer, Decision, Lost, Wait};
use crate::consumer::redo::Redo;
use crate::engine::{Comparison, Obstacle, Passed};

/// How often a failed event is tried again before another one may pass it.
const RETRIES_IN_PLACE: u8 = 2;

#[derive(Default)]
pub(super) struct Pass {
    open: VecDeque<Lost>,
    waiting: Waiting,
    done: Done,
    /// If the last request is an early try, the position in `open` to which its event returns.
    early_from: Option<usize>,
}

impl Lost {
    /// Returns whether it gets an ordinary redo when its turn comes.
    fn is_ready(&self, decision: Option<Decision>) -> bool {
        let is_lost_edge =
            |decided: Decision| self.answer.wait == Some(Wait::Edge) && decided.is_lost && !decided.is_done;
        self.behind_loss.is_none() && !self.is_left_out && decision.map_or(!self.needs_operator(), is_lost_edge)
    }

    fn note_failure(&mut self, new: Answer) {
        let stays_overtaken = self.answer.is_overtaken && new.wait == Some(Wait::Differs);
        let old = &mut self.answer;
        // A handler that fails does not say what it would write.
        if !new.items.is_empty() || new.wait == Some(Wait::Differs) {
            // An item that it no longer writes can be the one whose condition is false.
            old.reads.extend(old.items.iter().filter(|item| !new.items.contains(item)).map(|item| item.as_read()));
            old.items = new.items;
        }
        old.reads = Vec::from_iter(BTreeSet::from_iter(old.reads.drain(..).chain(new.reads)));
        (old.error, old.is_outage, old.wait, old.is_overtaken) = (new.error, new.is_outage, new.wait, new.is_overtaken);
        (old.reads_differ, old.has_same_changes) = (new.reads_differ, new.has_same_changes);
        old.is_skip_after_gap = new.is_skip_after_gap;
        // A call shows its conditions only after the response.
        old.has_condition |= new.has_condition;
        if stays_overtaken {
            self.note_overtaken();
        }
    }

    fn note_overtaken(&mut self) {
        self.answer.is_overtaken = true;
        self.answer.wait = Some(Wait::Differs);
        self.answer.error = Some(Obstacle::Overtaken.error().to_owned());
    }

    fn request(&mut self, decision: Decision) -> Redo {
        // The operator cannot have known of the events that have passed it in this run.
        if decision.accepts
            && self.answer.is_overtaken
            && let Some(known) = self.passed_by.first_mut()
        {
            known.clear();
        }
        let decision = Decision { is_lost: self.is_known_lost, ..decision };
        let count = self.passed_by.len().saturating_sub(self.excuse.last.into());
        let mut lists = self.passed_by.iter().take(count);
        let certain = lists.by_ref().take(if self.excuse.swapped { 1 } else { count });
        let passed_by = certain.flatten().copied().collect();
        let swapped_with = lists
            .flatten()
            .filter(|write| !self.excuse.lacked.contains(&write.as_read()))
            .chain(self.followed.iter().filter(|_| !decision.accepts))
            .copied()
            .collect();
        Redo {
            message: self.message.clone(),
            position: self.answer.position.1,
            decision,
            passed_by,
            swapped_with,
            comparison: self.comparison.clone(),
        }
    }
}

impl Pass {
    pub(super) fn new(events: Vec<Lost>, done: Vec<Lost>) -> Self {
        Self { open: events.into(), done: Done::new(done), ..Self::default() }
    }

    /// Returns the events that are not done and those that are, each in their order.
    pub(super) fn end(self) -> (Vec<Lost>, Vec<Lost>) {
        let mut left = self.waiting.into_events();
        for event in &mut left {
            // Whatever has let the later event pass, the operator must know that `--accept` would undo it.
            if event.behind.is_none() && event.answer.wait == Some(Wait::Differs) && self.done.has_overtaken(event) {
                event.note_overtaken();
            }
        }
        (left, self.done.into_events())
    }

    /// Returns all events, each with the one that will hold it back.
    pub(super) fn forecast(mut self) -> Vec<Lost> {
        let mut others = Vec::new();
        while let Some(mut event) = self.open.pop_front() {
            self.waiting.find_holder(&mut event);
            let is_overtaken =
                event.passed_by.iter().flatten().any(|later| later.conflicts_with_any(&event.answer.items));
            if is_overtaken && event.answer.has_row && event.answer.wait != Some(Wait::Edge) {
                event.note_overtaken();
            }
            if event.behind.is_some() || event.needs_operator() { self.waiting.add(event) } else { others.push(event) }
        }
        others.extend(self.waiting.into_events());
        others.sort_by_key(|event| event.place);
        others
    }

    /// Chooses the next event, and returns its consumer.
    pub(super) fn next_consumer(&mut self) -> Option<String> {
        if self.waiting.is_due_before(self.open.front())
            && let Some(event) = self.waiting.take_postponed()
        {
            self.open.push_front(Lost { comparison: Comparison::Swapped, ..event });
        }
        self.open.front().map(|event| event.consumer.clone())
    }

    /// Takes the next events of this consumer, or one event of any consumer for an early try.
    pub(super) fn next_request(
        &mut self,
        consumer: &str,
        decide: &dyn Fn(&Lost) -> Option<Decision>,
    ) -> (Vec<Lost>, Vec<Redo>) {
        let (mut events, mut request) = (Vec::<Lost>::new(), Vec::<Redo>::new());
        while has_room(request.iter().map(Redo::bytes))
            && self.open.front().is_some_and(|event| event.consumer == consumer)
            && !self.waiting.is_due_before(self.open.front())
            && let Some(mut event) = self.open.pop_front()
        {
            self.waiting.find_holder(&mut event);
            // The answer to this request decides whether it must wait.
            if events.iter().any(|asked| event.cause == Some(asked.place)) {
                self.open.push_front(event);
                break;
            }
            let decision = decide(&event);
            event.is_known_lost |= decision.as_ref().is_some_and(|decision| decision.is_lost);
            // This decision writes no item, so its place does not matter.
            let is_done = decision.as_ref().is_some_and(|decision| decision.is_done);
            let is_held = event.behind.is_some() && !is_done;
            if is_held || event.is_left_out || (event.answer.wait == Some(Wait::Edge) && decision.is_none()) {
                self.waiting.add(event);
                continue;
            }
            let is_ready = |later: &Lost| later.is_ready(decide(later));
            let is_free = |reader: &Lost| self.waiting.allows_early(reader);
            if !is_done && let Some(reader) = early_reader(&event, &self.open, is_ready, is_free) {
                // The events of this request must be done first.
                if events.is_empty() {
                    (events, request) = self.take_early(&event, reader).into_iter().unzip();
                }
                self.open.push_front(event);
                break;
            }
            let others_may_wait = self.waiting.is_passed_by(&event) || self.waiting.after(&event).next().is_some();
            request.push(event.request(decision.unwrap_or_default()));
            events.push(event);
            // The events that it passes or releases get their next try before any other write.
            if others_may_wait {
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
            let lacked_response = event.answer.wait == Some(Wait::Response);
            match (answers.next(), self.early_from.take()) {
                (Some(answer @ Answer { error: None, .. }), _) => {
                    self.finish(event, answer);
                    continue;
                }
                (_, Some(position)) => {
                    self.open.insert(position, event);
                    continue;
                }
                (Some(answer), None) => event.note_failure(answer),
                (None, None) => event.answer.error = Some("the consumer has not answered for it".to_owned()),
            }
            if lacked_response && event.answer.is_overtaken {
                // Only the response shows the writes of a call, and the operator may have accepted their order too.
                self.open.push_front(event);
            } else if event.answer.wait.is_none() && event.retries < RETRIES_IN_PLACE {
                event.retries += 1;
                self.open.push_front(event);
            } else {
                self.set_aside(event);
            }
        }
    }

    /// Lets an event wait, unless a swap explains its result and no neighbour can gain from a search for the first order.
    fn set_aside(&mut self, event: Lost) {
        let is_swapped = event.answer.has_same_changes
            && matches!(event.comparison, Comparison::Usual)
            && self
                .waiting
                .concerning(&event)
                .all(|other| other.may_be_swapped_near(&event) && !other.sets_same(&event))
            && self.done.explains_other_reads(&event, &self.open);
        let is_in_the_way = || {
            let mut open = self.open.iter().take(MAX_COMPARED).chain(self.waiting.after(&event));
            self.waiting.concerning(&event).next().is_some()
                || open.any(|other| other.place < event.place || other.needs_first_order_with(&event))
        };
        if !is_swapped {
            self.waiting.add(event);
        } else if is_in_the_way() {
            self.waiting.postpone(event);
        } else {
            self.open.push_front(Lost { comparison: Comparison::Swapped, ..event });
        }
    }

    /// Removes the next event that gets an early try before `writer`, and returns it with its request.
    fn take_early(&mut self, writer: &Lost, (position, passed): (usize, Passed)) -> Option<(Lost, Redo)> {
        let mut reader = Lost { tried_before: Some(writer.place), ..self.open.remove(position)? };
        self.early_from = Some(position + 1);
        // At an edge, it is only ready if the operator has said that it is lost.
        reader.is_known_lost |= reader.answer.wait == Some(Wait::Edge);
        let request = Redo { comparison: Comparison::Early(passed), ..reader.request(Decision::default()) };
        Some((reader, request))
    }

    /// Keeps an event that is done. Those that it has passed are next, because they may have lacked its writes.
    fn finish(&mut self, mut event: Lost, Answer { items, footprints, redone, .. }: Answer) {
        // Otherwise, the backup has had its writes.
        let is_written_now = redone.is_some() || !event.answer.has_row;
        event.turn = is_written_now.then_some(self.done.len());
        event.answer = Answer { error: None, wait: None, items, footprints, redone, ..event.answer };
        let later = self.waiting.take_released(&event);
        for again in later.into_iter().chain(self.waiting.take_passed(&event)) {
            let position = self.open.iter().take_while(|other| other.place < again.place).count();
            self.open.insert(position, again);
        }
        self.done.add(event);
    }
}
