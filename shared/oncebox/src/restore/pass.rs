//! One walk through the lost events.
//!
//! A failure is first retried in its place, because a write that passes it can change the result.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use super::lost::has_room;
use super::neighbours::{early_reader, explains_other_reads};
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
    /// The events that have written to the restored tables, by their places.
    done: BTreeMap<usize, Lost>,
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

    fn request(&mut self, decision: Decision) -> Redo {
        // The operator cannot have known of the events that have passed it in this run.
        let accepted = usize::from(decision.accepts && self.answer.is_overtaken);
        self.is_known_lost |= decision.is_lost;
        let decision = Decision { is_lost: self.is_known_lost, ..decision };
        let count = self.passed_by.len().saturating_sub(self.excused);
        let passed_by = self.passed_by.iter().take(count).skip(accepted).flatten().copied().collect();
        Redo {
            message: self.message.clone(),
            position: self.answer.position.1,
            decision,
            passed_by,
            comparison: self.comparison.clone(),
        }
    }
}

impl Pass {
    pub(super) fn new(events: Vec<Lost>, done: Vec<Lost>) -> Self {
        let done = done.into_iter().map(|event| (event.place, event)).collect();
        Self { open: events.into(), done, ..Self::default() }
    }

    /// Returns the events that are not done and those that are, each in their order.
    pub(super) fn end(self) -> (Vec<Lost>, Vec<Lost>) {
        (self.waiting.into_events(), self.done.into_values().collect())
    }

    /// Returns all events, each with the one that will hold it back.
    pub(super) fn forecast(mut self) -> Vec<Lost> {
        let mut others = Vec::new();
        while let Some(mut event) = self.open.pop_front() {
            self.waiting.find_holder(&mut event);
            let is_overtaken =
                event.passed_by.iter().flatten().any(|later| later.conflicts_with_any(&event.answer.items));
            if is_overtaken && event.answer.has_row && event.answer.wait != Some(Wait::Edge) {
                let error = Some(Obstacle::Overtaken.error().to_owned());
                event.answer = Answer { is_overtaken, error, wait: Some(Wait::Differs), ..event.answer };
            }
            if event.behind.is_some() || event.needs_operator() { self.waiting.add(event) } else { others.push(event) }
        }
        others.extend(self.waiting.into_events());
        others.sort_by_key(|event| event.place);
        others
    }

    /// Returns the consumer of the next event.
    pub(super) fn next_consumer(&self) -> Option<String> {
        self.open.front().map(|event| event.consumer.clone())
    }

    /// Takes the next events of this consumer, or one event of any consumer for an early try.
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
            self.waiting.find_holder(&mut event);
            let decision = decide(&event);
            // This decision writes no item, so its place does not matter.
            let is_done = decision.as_ref().is_some_and(|decision| decision.is_done);
            let is_held = event.behind.is_some() && !is_done;
            if is_held || event.is_left_out || (event.answer.wait == Some(Wait::Edge) && decision.is_none()) {
                self.waiting.add(event);
                continue;
            }
            let is_ready = |later: &Lost| later.is_ready(decide(later));
            let is_free = |reader: &Lost| !self.waiting.concerns(reader);
            if !is_done && let Some(reader) = early_reader(&event, &self.open, is_ready, is_free) {
                // The events of this request must be done first.
                if events.is_empty() {
                    (events, request) = self.take_early(&event, reader).into_iter().unzip();
                }
                self.open.push_front(event);
                break;
            }
            let passes_others = self.waiting.is_passed_by(&event);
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
            match (answers.next(), self.early_from.take()) {
                (Some(answer @ Answer { error: None, .. }), _) => {
                    self.finish(event, answer);
                    continue;
                }
                (_, Some(position)) => {
                    self.open.insert(position, event);
                    continue;
                }
                (Some(Answer { error, is_outage, wait, is_overtaken, items, reads, has_other_reads, .. }), None) => {
                    // A handler that fails does not say what it would write.
                    let has_failed = items.is_empty() && wait != Some(Wait::Differs);
                    let items = if has_failed { event.answer.items.clone() } else { items };
                    // An item that it no longer writes can be the one whose condition is false.
                    let dropped = event.answer.items.iter().filter(|old| !items.contains(old)).map(|old| old.as_read());
                    let reads = Vec::from_iter(BTreeSet::from_iter(dropped.chain(event.answer.reads).chain(reads)));
                    event.answer =
                        Answer { error, is_outage, wait, is_overtaken, items, reads, has_other_reads, ..event.answer }
                }
                (None, None) => event.answer.error = Some("the consumer has not answered for it".to_owned()),
            }
            if event.answer.wait.is_none() && event.retries < RETRIES_IN_PLACE {
                event.retries += 1;
                self.open.push_front(event);
            } else if self.is_swapped(&event) {
                self.open.push_front(Lost { comparison: Comparison::Swapped, ..event });
            } else {
                self.waiting.add(event);
            }
        }
    }

    /// Returns whether an event waits only because a neighbour has changed what it reads, which no later try can undo.
    fn is_swapped(&self, event: &Lost) -> bool {
        event.answer.has_other_reads
            && matches!(event.comparison, Comparison::Usual)
            && self.open.front().is_none_or(|next| next.place > event.place)
            && !self.waiting.concerns(event)
            && explains_other_reads(event, &self.done, &self.open)
    }

    /// Removes the next event that gets an early try before `writer`, and returns it with its request.
    fn take_early(&mut self, writer: &Lost, (position, passed): (usize, Passed)) -> Option<(Lost, Redo)> {
        let mut reader = Lost { tried_before: Some(writer.place), ..self.open.remove(position)? };
        self.early_from = Some(position + 1);
        let decision = Decision { is_lost: reader.answer.wait == Some(Wait::Edge), ..Decision::default() };
        let request = Redo { comparison: Comparison::Early(passed), ..reader.request(decision) };
        Some((reader, request))
    }

    /// Keeps an event that is done. Those that it has passed are next, because they may have lacked its writes.
    fn finish(&mut self, mut event: Lost, Answer { items, redone, .. }: Answer) {
        // Otherwise, the backup has had its writes.
        let is_written_now = redone.is_some() || !event.answer.has_row;
        event.turn = is_written_now.then_some(self.done.len());
        event.answer = Answer { error: None, wait: None, items, redone, ..event.answer };
        self.waiting.take_passed(&event).into_iter().for_each(|passed| self.open.push_front(passed));
        self.done.insert(event.place, event);
    }
}
