//! Finds the lost events, puts them into their first order, and has their consumers redo them.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use futures::future;
use serde_json::Value;
use serde_json::value::RawValue;

use super::lost::{Lost, has_room};
use super::pass::Pass;
use super::skips;
use crate::consumer::redo::{Answer, Message, Request, Role};
use crate::dynamodb::store::Footprint;
use crate::engine::{Decision, Wait};
use crate::inbox::Written;

/// Only after this last message does a consumer of 0.4.0 also name the events that have written since the restore. It has no event.
const WITH_COMMITTED: &str = r#"{"with_committed":true}"#;

/// The events that are still to be redone.
#[derive(Debug, Default)]
pub struct Restore {
    pub(super) events: Vec<Lost>,
    /// The events that have written to the restored tables.
    pub(super) committed: Vec<Lost>,
    /// The events without an inbox row that have a [`Role`]. They have no place in the order.
    pub(super) without_row: Vec<Lost>,
    /// The writes of the replaced upserts among them. One event for each is enough, and the outbox can keep days of them.
    pub(super) replaced: BTreeSet<(Vec<Written>, Vec<Footprint>)>,
    /// The consumer and the key of each event that was found.
    pub(super) found: BTreeSet<(String, String)>,
    /// The place of the event that was found last.
    last_place: usize,
}

/// The consumers of a restore.
pub trait Consumers {
    /// Why a consumer has not answered.
    type Error;

    /// Invokes a consumer.
    fn ask(&self, consumer: &str, request: &Request) -> impl Future<Output = Result<Vec<Answer>, Self::Error>>;
}

/// What consumers have answered about some messages. Several can be asked for at the same time.
#[derive(Debug)]
pub struct Found(Vec<Lost>);

impl Found {
    /// Asks all these consumers at the same time which events of their messages are lost.
    ///
    /// # Errors
    /// Returns the error of a consumer that has not answered.
    pub async fn ask<C: Consumers>(consumers: &C, messages: Vec<((&str, bool), Vec<Value>)>) -> Result<Self, C::Error> {
        let answers = messages.into_iter().map(|(consumer, messages)| ask(consumers, consumer, messages));
        Ok(Self(future::try_join_all(answers).await?.into_iter().flatten().collect()))
    }
}

impl Restore {
    /// Asks a consumer which events of these messages are lost, and adds them. A message is a body or an SQS record.
    ///
    /// # Errors
    /// Returns the error of a consumer that has not answered.
    pub async fn find<C: Consumers>(
        &mut self,
        consumers: &C,
        (consumer, is_fifo): (&str, bool),
        messages: impl IntoIterator<Item = Value>,
    ) -> Result<(), C::Error> {
        self.add(Found(ask(consumers, (consumer, is_fifo), messages).await?));
        Ok(())
    }

    /// Adds the events. Call it in the order of the messages, which decides between events with the same time.
    pub fn add(&mut self, found: Found) {
        for event in found.0 {
            let Lost { consumer, answer, .. } = &event;
            if (answer.role != Role::Replaced
                || self.replaced.insert((answer.items.clone(), answer.footprints.clone())))
                && self.found.insert((consumer.clone(), answer.key.clone()))
            {
                self.last_place += 1;
                let event = Lost { place: self.last_place, ..event };
                if event.answer.is_committed {
                    let list = if event.answer.has_row { &mut self.committed } else { &mut self.without_row };
                    // There can be many, and their messages are not needed.
                    list.push(Lost { message: Message(Box::default()), ..event });
                } else {
                    self.events.push(event);
                }
            }
        }
    }

    /// Redoes only the events of this consumer. Those of others still hold them back. Call it after [`find`](Self::find).
    pub fn only(&mut self, consumer: &str) {
        self.events.iter_mut().for_each(|event| event.is_left_out = event.consumer != consumer);
    }

    /// Leaves out the lost events for which `keep` is false. They hold nothing back. Call it after [`find`](Self::find).
    pub fn retain(&mut self, keep: impl FnMut(&Lost) -> bool) {
        self.events.retain(keep);
    }

    /// Returns the events in their order, each with the one that will hold it back.
    pub fn forecast(&mut self) -> &[Lost] {
        skips::remove_queued(&mut self.events);
        skips::expect_success(&mut self.events);
        self.sort(&|_| None);
        self.events = Pass::new(std::mem::take(&mut self.events), Vec::new()).forecast();
        &self.events
    }

    /// Redoes all events that need no operator, then those for which `decide` has a decision, and those behind them. Returns
    /// the events that still wait.
    ///
    /// # Errors
    /// Returns the error of a consumer that has not answered.
    pub async fn run<C: Consumers>(
        mut self,
        consumers: &C,
        decide: impl Fn(&Lost) -> Option<Decision>,
    ) -> Result<Vec<Lost>, C::Error> {
        self.redo(consumers, decide).await
    }

    /// Like [`run`](Self::run), but keeps what [`doubts`](Self::doubts) needs. Call it only once.
    ///
    /// # Errors
    /// Returns the error of a consumer that has not answered.
    pub async fn redo<C: Consumers>(
        &mut self,
        consumers: &C,
        decide: impl Fn(&Lost) -> Option<Decision>,
    ) -> Result<Vec<Lost>, C::Error> {
        self.sort(&decide);
        // No other try ends the wait at an edge. And a try of an event that the operator has finished would write twice.
        let at_once = |event: &Lost| {
            let is_at_edge = event.answer.wait == Some(Wait::Edge);
            let decision = decide(event).filter(|decision| decision.is_done || (decision.is_lost && is_at_edge));
            decision.map(|decision| Decision { accepts: false, ..decision })
        };
        // Other decisions come last, because they must not override a wait that another try would end.
        while self.pass(consumers, &at_once).await? || self.pass(consumers, &decide).await? {}
        skips::remove_queued(&mut self.events);
        skips::put_behind(&mut self.events);
        Ok(std::mem::take(&mut self.events))
    }

    /// Puts the events into their first order, and tells each what later events of its aggregate have written already.
    fn sort(&mut self, decide: &dyn Fn(&Lost) -> Option<Decision>) {
        let mut all = std::mem::take(&mut self.events);
        all.append(&mut self.committed);
        // Events with the same time have the same order in every command, also if some are redone by now.
        all.sort_by_key(|event| (event.answer.first_at, event.answer.sequence, event.place));
        follow_sequences(&mut all);
        // Each write of an aggregate, with the position in `committed` of the latest event that has made it.
        let mut written: BTreeMap<String, BTreeMap<(Written, bool), Option<usize>>> = BTreeMap::new();
        for (place, mut event) in all.into_iter().enumerate().rev() {
            let written = written.entry(event.entity()).or_default();
            if event.answer.is_committed {
                for write in &event.answer.items {
                    written.entry((*write, event.is_checked(*write))).or_insert(Some(self.committed.len()));
                }
                self.committed.push(Lost { place, ..event });
            } else {
                // An interrupted command can leave an event that it has rightly passed to the next one.
                let mut overtaken_by = Vec::new();
                for (&(write, is_checked), position) in &*written {
                    let later = position.and_then(|position| self.committed.get(position));
                    if !later.is_some_and(|later| event.note_followed(later, write)) {
                        overtaken_by.push(if is_checked { write.as_addition() } else { write });
                    }
                }
                event.passed_by = vec![overtaken_by];
                // The operator has written its items before this run.
                let can_be_corrected = !event.is_left_out && event.answer.wait != Some(Wait::Edge);
                if can_be_corrected && decide(&event).is_some_and(|decision| decision.is_done) {
                    written
                        .extend(Written::or_any(&event.answer.items).into_iter().map(|write| ((write, false), None)));
                }
                self.events.push(Lost { place, ..event });
            }
        }
        self.events.reverse();
    }

    /// Tries each event that is not held back, and returns whether one is done.
    async fn pass<C: Consumers>(
        &mut self,
        consumers: &C,
        decide: &dyn Fn(&Lost) -> Option<Decision>,
    ) -> Result<bool, C::Error> {
        let before = self.events.len();
        let mut pass = Pass::new(std::mem::take(&mut self.events), std::mem::take(&mut self.committed));
        while let Some(consumer) = pass.next_consumer() {
            let (events, request) = pass.next_request(&consumer, decide);
            if let Some(consumer) = events.first().map(|event| event.consumer.clone()) {
                pass.note(events, consumers.ask(&consumer, &Request::Redo(request)).await?);
            }
        }
        (self.events, self.committed) = pass.end();
        Ok(self.events.len() < before)
    }
}

/// Returns the events of these messages that a consumer has lost, or has committed since the restore.
async fn ask<C: Consumers>(
    consumers: &C,
    (consumer, is_fifo): (&str, bool),
    messages: impl IntoIterator<Item = Value>,
) -> Result<Vec<Lost>, C::Error> {
    let mut open: VecDeque<Message> =
        messages.into_iter().flat_map(|json| serde_json::value::to_raw_value(&json)).map(Message).collect();
    let mut events = Vec::new();
    while !open.is_empty() {
        let mut part = Vec::new();
        while has_room(part.iter().map(Message::bytes)) && !open.is_empty() {
            part.extend(open.pop_front());
        }
        let marker = RawValue::from_string(WITH_COMMITTED.to_owned()).map(Message);
        let request = Request::FindLost(part.iter().cloned().chain(marker).collect());
        for answer in consumers.ask(consumer, &request).await? {
            let message = part.get(answer.position.0).cloned();
            events.extend(message.map(|message| Lost::new((consumer, is_fifo), answer, message)));
        }
    }
    Ok(events)
}

/// A FIFO queue has delivered the events of an aggregate by their sequences, whatever the clocks say.
fn follow_sequences(events: &mut [Lost]) {
    let mut places: BTreeMap<_, Vec<usize>> = BTreeMap::new();
    for place in 0..events.len() {
        let Some(event) = events.get(place).filter(|event| event.is_fifo && event.answer.sequence.is_some()) else {
            continue;
        };
        let places = places.entry((event.consumer.clone(), event.entity())).or_default();
        places.push(place);
        for (earlier, later) in places.iter().rev().skip(1).zip(places.iter().rev()) {
            match events.get_disjoint_mut([*earlier, *later]) {
                Ok([one, next]) if one.follows(next) => std::mem::swap(one, next),
                _ => break,
            }
        }
    }
}
