//! What the invocations have done, as far as the tables do not show it.

use super::row::Item;

#[derive(Debug, Default)]
pub(crate) struct Observed {
    pub(super) invocations: Vec<Invocation>,
    /// The inbox rows that were sent without any other action.
    pub(super) lone_rows: Vec<Item>,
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
    pub(super) ended_at: u64,
}

impl Observed {
    /// Returns the events that have been retried because of their own writes.
    pub(super) fn refused(&self) -> impl Iterator<Item = u64> {
        self.invocations.iter().flat_map(|invocation| &invocation.refused).map(|(event, _)| *event)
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
    fn deliveries(&self, event: u64) -> usize {
        self.events.iter().filter(|delivered| **delivered == event).count()
    }

    /// The last run decides an event, unless the later runs can be those of a copy.
    pub(super) fn returned_at(&self, event: u64) -> Option<u64> {
        let mut times = self.returns.iter().filter(|(returned, _)| *returned == event).map(|(_, at)| *at);
        if self.deliveries(event) == 1 { times.next_back() } else { times.next() }
    }
}
