//! The events and the changes of timers that go with a commit, of a producer or of a handler.

use std::fmt::Display;

use super::due::Due;
use crate::dynamodb::store::Checksum;
use crate::event::{Emit, Event};

/// The events that one commit emits, and the timers that it changes.
#[derive(Debug, Default)]
pub(crate) struct Outgoing {
    pub(crate) events: Vec<Emit>,
    /// At most one change of each timer, because a transaction has one action for each item.
    pub(crate) timers: Vec<TimerChange>,
}

#[derive(Debug)]
pub(crate) struct TimerChange {
    pub(crate) key: TimerKey,
    /// `None` cancels the timer.
    pub(crate) scheduled: Option<(Due, Emit)>,
    /// Whether the same transaction has scheduled the timer with another time or event before, which its commit reports.
    pub(crate) is_second: bool,
    /// Whether the commit names the timer after the id of its event. Until then, and so in receipts, its name is empty.
    pub(crate) is_unnamed: bool,
}

/// The identity of a timer.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) struct TimerKey {
    /// `{aggregate type}#{aggregate id}`.
    pub(crate) aggregate: String,
    pub(crate) event_type: String,
    pub(crate) name: String,
}

impl Outgoing {
    pub(crate) fn is_empty(&self) -> bool {
        self.events.is_empty() && self.timers.is_empty()
    }

    /// Describes each event and each change of a timer, without data and times, in an order that is always the same.
    pub(crate) fn names(&self) -> Vec<String> {
        let events = self.events.iter().map(|event| ["emit", event.event_type(), &event.aggregate()].join("\n"));
        let timers = self.timers.iter().map(|TimerChange { key, scheduled, .. }| {
            let verb = if scheduled.is_some() { "schedule" } else { "cancel" };
            [verb, &key.event_type, &key.aggregate, &key.name].join("\n")
        });
        let mut names: Vec<String> = events.chain(timers).collect();
        names.sort_unstable();
        names
    }

    /// Returns a hash of each emitted and scheduled event, without its id and time, in an order that is always the same.
    pub(crate) fn contents(&self) -> Vec<String> {
        let scheduled =
            self.timers.iter().filter_map(|timer| Some(timer.scheduled.as_ref()?.1.content_hash() + &timer.key.name));
        let mut contents: Vec<String> = self.events.iter().map(Emit::content_hash).chain(scheduled).collect();
        contents.sort_unstable();
        contents
    }

    /// Returns a checksum of the same data in which no order counts, if the data has a list.
    pub(crate) fn unordered_contents(&self) -> Option<Checksum> {
        let scheduled = self.timers.iter().filter_map(|timer| Some(&timer.scheduled.as_ref()?.1));
        let events = self.events.iter().chain(scheduled).map(Emit::tokens);
        let has_list = events.clone().flatten().any(|token| token == "[");
        has_list.then(|| events.map(|tokens| tokens.map(Checksum::of).sum::<Checksum>()).sum())
    }

    pub(crate) fn emit_at(&mut self, due: Due, event: Emit) {
        self.change(TimerChange { is_unnamed: true, ..TimerChange::set(String::new(), due, event) });
    }

    pub(crate) fn schedule(&mut self, name: String, due: Due, event: Emit) {
        self.change(TimerChange::set(name, due, event));
    }

    pub(crate) fn cancel<E: Event>(&mut self, aggregate_id: impl Display, name: String) {
        let aggregate = format!("{}#{aggregate_id}", E::AGGREGATE_TYPE);
        let key = TimerKey { aggregate, event_type: E::TYPE.to_owned(), name };
        self.change(TimerChange { key, scheduled: None, is_second: false, is_unnamed: false });
    }

    /// Adds the events and timers of `later`, as if they had been added here.
    pub(crate) fn extend(&mut self, later: Self) {
        self.events.extend(later.events);
        later.timers.into_iter().for_each(|change| self.change(change));
    }

    fn change(&mut self, mut change: TimerChange) {
        let is_same = |earlier: &TimerChange| !earlier.is_unnamed && !change.is_unnamed && earlier.key == change.key;
        let earlier = self.timers.iter().position(is_same).map(|position| self.timers.remove(position));
        // A cancel and a schedule of one timer mean "move it". Two schedules that differ are meant as two timers.
        if let (Some((due, event)), Some(earlier)) = (&change.scheduled, earlier) {
            let is_other = |(earlier_due, earlier): &(Due, Emit)| earlier_due != due || !earlier.is_same(event);
            change.is_second |= earlier.is_second || earlier.scheduled.as_ref().is_some_and(is_other);
        }
        self.timers.push(change);
    }
}

impl TimerChange {
    fn set(name: String, due: Due, event: Emit) -> Self {
        let key = TimerKey { aggregate: event.aggregate(), event_type: event.event_type().to_owned(), name };
        // The entity can have any version when the timer fires.
        Self { key, scheduled: Some((due, event.sequence(None))), is_second: false, is_unnamed: false }
    }
}
