//! A row on its way to its destinations.

use std::collections::HashSet;

use super::order::Order;
use super::stream::Place;
use crate::outbox::{Destination, Row, head};

const UNREADABLE_ATTRIBUTES: &str = "the body names message attributes, but is no valid JSON, for example because of NaN; a \
    filter would drop the event without them, so edit the body and redrive it";

/// FIFO destinations that have not accepted a row, each with the row's aggregate.
pub(crate) type Blocked = HashSet<(Destination, String)>;

/// A row with the state of each destination.
#[derive(Debug)]
pub(crate) struct Publication<'a> {
    pub(crate) row: &'a Row,
    /// Empty if the row has no route, so that it stays in the outbox until it has one.
    pub(super) destinations: &'a [Destination],
    pub(crate) states: Vec<RowState>,
    pub(super) order: Order,
    /// The row's place in the stream, which only the relay knows.
    pub(super) place: Option<Place<'a>>,
}

/// The state of a row at one destination.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum RowState {
    /// To be sent. Afterwards, it means that the time ran out or that an earlier row of the aggregate was not accepted.
    Unsent,
    /// Not to be sent now, for example because the destination is down.
    Waiting,
    Accepted,
    /// Not accepted, but a retry can help.
    Failed(String),
    Rejected(String),
}

/// What happens to a row after it was sent.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Outcome {
    /// Every destination accepted it.
    Published,
    /// A destination rejected it permanently, so it waits for a person.
    Rejected(String),
    /// It must be retried.
    Unfinished(String),
}

impl<'a> Publication<'a> {
    pub(crate) fn new(row: &'a Row, destinations: &'a [Destination]) -> Self {
        let accepted = row.accepted.as_deref().unwrap_or_default();
        let is_accepted = |destination: &Destination| accepted.iter().any(|address| address == destination.address());
        let state = |destination| match is_accepted(destination) {
            true => RowState::Accepted,
            false if row.has_unreadable_attributes => RowState::Rejected(UNREADABLE_ATTRIBUTES.to_owned()),
            false => RowState::Unsent,
        };
        let states = destinations.iter().map(state).collect();
        Self { row, destinations, states, order: Order::of(row, false), place: None }
    }

    /// Adds the record from which the relay has the row.
    pub(super) fn at(self, place: Place<'a>) -> Self {
        Self { order: Order::of(self.row, place.in_head.is_some()), place: Some(place), ..self }
    }

    /// Makes the row wait at the destinations that have not accepted an earlier row of its aggregate.
    pub(crate) fn behind(mut self, blocked: &Blocked) -> Self {
        let aggregate = &self.row.aggregate;
        self.hold_back(|destination| blocked.contains(&(destination.clone(), aggregate.clone())));
        self
    }

    /// Makes the row wait at the destinations that `must_wait` selects, if it is still unsent there.
    pub(super) fn hold_back(&mut self, must_wait: impl Fn(&Destination) -> bool) {
        for (destination, state) in self.destinations.iter().zip(&mut self.states) {
            if *state == RowState::Unsent && must_wait(destination) {
                *state = RowState::Waiting;
            }
        }
    }

    /// Returns where later rows must wait for this one.
    pub(crate) fn blocks(&self) -> impl Iterator<Item = (Destination, String)> {
        self.missing_fifo().map(|destination| (destination.clone(), self.row.aggregate.clone()))
    }

    pub(crate) fn outcome(&self) -> Outcome {
        if self.destinations.is_empty() {
            return Outcome::Unfinished(format!("there is no route {:?} in ROUTES", self.row.route));
        }
        let mut rejected = Vec::new();
        let mut unfinished = None;
        let mut is_rejected_by_fifo = false;
        for (destination, state) in self.pairs() {
            match state {
                RowState::Accepted => {}
                RowState::Rejected(reason) => {
                    is_rejected_by_fifo |= destination.is_fifo();
                    rejected.push(format!("{destination}: {reason}"));
                }
                RowState::Failed(reason) => unfinished = Some(format!("{destination}: {reason}")),
                RowState::Unsent | RowState::Waiting => {
                    unfinished = unfinished.or_else(|| Some(format!("{destination}: not sent")));
                }
            }
        }
        match unfinished {
            // Later events of a FIFO destination must not wait until the others are available.
            Some(reason) if !is_rejected_by_fifo => Outcome::Unfinished(reason),
            _ if rejected.is_empty() => Outcome::Published,
            _ => Outcome::Rejected(rejected.join("; ")),
        }
    }

    pub(super) fn pairs(&self) -> impl Iterator<Item = (&'a Destination, &RowState)> {
        self.destinations.iter().zip(&self.states)
    }

    pub(super) fn lacks_fifo(&self) -> bool {
        self.missing_fifo().next().is_some()
    }

    /// Returns the FIFO destinations that have not accepted the row.
    pub(super) fn missing_fifo(&self) -> impl Iterator<Item = &'a Destination> {
        let missing =
            self.pairs().filter(|(destination, state)| destination.is_fifo() && **state != RowState::Accepted);
        missing.map(|(destination, _)| destination)
    }

    /// Returns the row's position in the stream, if it is known and not stored yet.
    pub(super) fn new_stream_position(&self) -> Option<String> {
        let place = self.place.filter(|_| self.row.stream_position.is_none())?;
        let record = format!("{:0>40}", place.sequence_number?);
        Some(place.in_head.map(|index| head::position(&record, index)).unwrap_or(record))
    }

    /// Returns the position that a replay to a FIFO destination needs, if it is not stored yet. While such a destination lacks the
    /// row, it has none, because the rows that wait must get their positions in order.
    pub(super) fn position_for_replays(&self) -> Option<String> {
        let is_needed = self.order == Order::ReceivedHead
            || self.row.sequence.is_none() && self.destinations.iter().any(Destination::is_fifo);
        self.new_stream_position().filter(|_| is_needed && !self.lacks_fifo())
    }

    /// Returns whether Lambda must deliver the row again, because a FIFO destination needs it first or the time ran out.
    pub(super) fn needs_redelivery(&self) -> bool {
        self.lacks_fifo() || self.states.contains(&RowState::Unsent)
    }

    /// Returns whether the sweeper would wait for the relay, unless the relay records the row's result now. If a FIFO destination
    /// lacks the row, Lambda delivers its record again anyway.
    pub(super) fn must_be_recorded(&self) -> bool {
        let is_listed = matches!(self.order, Order::ReceivedHead | Order::AwaitsRelay | Order::Passed);
        self.place.is_some() && is_listed && !self.lacks_fifo()
    }

    /// Returns whether to store who has accepted an unfinished row. With an empty list, the relay says that it has
    /// [passed](Order::Passed) the row. So until its FIFO destinations have it, nobody else fills that list or empties it.
    pub(super) fn stores_accepted(&self) -> bool {
        match self.order {
            _ if self.place.is_some() => self.has_progress() || self.row.accepted.is_none() && !self.needs_redelivery(),
            Order::Passed if self.lacks_fifo() => false,
            Order::AwaitsRelay if self.lacks_fifo() && self.accepted().is_empty() => false,
            _ => self.has_progress(),
        }
    }

    pub(super) fn has_error(&self) -> bool {
        self.states.iter().any(|state| matches!(state, RowState::Failed(_) | RowState::Rejected(_)))
    }

    /// Returns whether a destination has accepted the row since it was read.
    pub(crate) fn has_progress(&self) -> bool {
        self.accepted() != self.row.accepted.as_deref().unwrap_or_default()
    }

    pub(crate) fn not_accepted(&self) -> Vec<String> {
        self.addresses(|state| *state != RowState::Accepted)
    }

    pub(super) fn accepted(&self) -> Vec<String> {
        self.addresses(|state| *state == RowState::Accepted)
    }

    fn addresses(&self, is_selected: impl Fn(&RowState) -> bool) -> Vec<String> {
        self.pairs().filter(|(_, state)| is_selected(state)).map(|(destination, _)| destination.to_string()).collect()
    }
}
