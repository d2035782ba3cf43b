//! What the invocations have done, as far as the tables do not show it.

use std::collections::BTreeSet;

use super::row::Item;

#[derive(Debug, Default)]
pub(crate) struct Observed {
    pub(super) invocations: Vec<Invocation>,
    /// The inbox rows that were sent without any other action.
    pub(super) lone_rows: Vec<Item>,
    /// The event and the idempotency key of each call that was sent.
    pub(super) calls: BTreeSet<(u64, String)>,
}

/// Times are milliseconds since the start.
#[derive(Debug, Default)]
pub(super) struct Invocation {
    /// The events of its messages, with their copies.
    pub(super) events: Vec<u64>,
    /// The event of each run of a handler, and when that run returned.
    pub(super) returns: Vec<(u64, u64)>,
    /// The transactions that were committed, or cancelled by a false condition or an invalid action.
    pub(super) transactions: usize,
    /// The events that are retried because of a false condition or an invalid action, with their errors.
    pub(super) refused: Vec<(u64, String)>,
    /// The events that are stopped, each with the name of a mistake.
    pub(super) stops: Vec<(u64, String)>,
    /// The events whose inbox rows it has committed.
    pub(super) committed: Vec<u64>,
    pub(super) ended_at: u64,
}

impl Observed {
    /// Returns the events that have been stopped, or retried because of their own writes.
    pub(super) fn refused(&self) -> impl Iterator<Item = u64> {
        let refused = self.invocations.iter().flat_map(|invocation| &invocation.refused);
        refused.chain(self.stops()).map(|(event, _)| *event)
    }

    pub(super) fn stops(&self) -> impl Iterator<Item = &(u64, String)> {
        self.invocations.iter().flat_map(|invocation| &invocation.stops)
    }

    pub(super) fn was_refused(&self, event: u64) -> bool {
        self.refused().any(|refused| refused == event)
    }

    /// Returns whether an event has got its verdict in its first delivery, and has no copy.
    pub(super) fn is_delivered_once(&self, event: u64) -> bool {
        self.invocations.iter().map(|invocation| invocation.deliveries(event)).sum::<usize>() == 1
    }

    /// Returns the earliest time at which a run returned that can have decided the event.
    pub(super) fn returned_at(&self, event: u64) -> u64 {
        self.invocations.iter().filter_map(|invocation| invocation.returned_at(event)).min().unwrap_or_default()
    }
}

impl Invocation {
    /// Notes the mistakes that the error of an event names, and returns whether it is a stop.
    pub(super) fn note_stop(&mut self, event: u64, error: &str) -> bool {
        let Some((_, mistakes)) = error.split_once("stopped by") else { return false };
        let names = mistakes.split(" mistake ").filter_map(|text| text.split(' ').next()?.strip_suffix(':'));
        self.stops.extend(names.map(|name| (event, name.to_owned())));
        true
    }

    /// Returns an event that it has both stopped and committed, although it has no copy of it.
    pub(super) fn committed_stop(&self) -> Option<u64> {
        let mut stopped = self.stops.iter().map(|(event, _)| *event);
        stopped.find(|event| self.committed.contains(event) && self.deliveries(*event) <= 1)
    }

    fn deliveries(&self, event: u64) -> usize {
        self.events.iter().filter(|delivered| **delivered == event).count()
    }

    /// The last run decides an event, unless the later runs can be those of a copy.
    pub(super) fn returned_at(&self, event: u64) -> Option<u64> {
        let mut times = self.returns.iter().filter(|(returned, _)| *returned == event).map(|(_, at)| *at);
        if self.deliveries(event) == 1 { times.next_back() } else { times.next() }
    }
}
