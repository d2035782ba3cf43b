//! Decides what orders a row, and sorts the rows of one aggregate as a FIFO destination gets them.
//!
//! Rows arrive in the order of their positions in the stream, as far as they have one. If every position comes from a head, that is
//! the order of the commits, and nothing is moved. Otherwise the sequences correct it. The events of one commit keep their order in
//! either case.

use std::collections::HashMap;
use std::time::Duration;

use crate::event::order::{Arrival, Numbered, in_sequence};
use crate::outbox::Row;
use crate::outbox::head::split_position;

/// How long the sweeper leaves a row to the relay. A stream keeps its records for 24 hours, and the row must be published before
/// it loses its record, because a relay that returns then would publish the later events first.
pub const RELAY_WAIT: Duration = Duration::from_hours(23);

/// What gives a row its place at a FIFO destination.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Order {
    /// The head that the relay has just received. The row does not store that position yet.
    ReceivedHead,
    /// The stored position of its head.
    HeadPosition,
    /// The stored position of its own record. A sequence corrects that.
    RecordPosition,
    /// Nothing yet, because the relay has not received the head that lists the row.
    AwaitsRelay,
    /// Its sequence or id, because the relay has passed the row without publishing it, as it does without a route.
    Passed,
    /// Its sequence, because no head lists it.
    Sequence,
    /// Its own record if the relay has that, and otherwise its id, which has the time at which the commit began.
    Arrival,
}

impl Order {
    /// `has_head` says that the relay has just received the row from its head.
    pub(crate) fn of(row: &Row, has_head: bool) -> Self {
        match &row.stream_position {
            Some(position) if has_head || split_position(position).is_some() => Self::HeadPosition,
            Some(_) => Self::RecordPosition,
            None if has_head => Self::ReceivedHead,
            None if row.commit_position.is_some() && row.accepted.as_ref().is_some_and(Vec::is_empty) => Self::Passed,
            None if row.commit_position.is_some() => Self::AwaitsRelay,
            None if row.sequence.is_some() => Self::Sequence,
            None => Self::Arrival,
        }
    }
}

/// What a row says about its place. A row with the default keeps its place.
#[derive(Default)]
pub(crate) struct Rank {
    numbered: Option<Numbered>,
    commit_position: Option<String>,
    /// Whether no head has given the row its place.
    is_estimated: bool,
}

impl Rank {
    /// A listed row that is not sent now can still get its place from its head.
    pub(crate) fn of(row: &Row, order: Order, is_sent_now: bool) -> Self {
        let is_estimated = match order {
            Order::ReceivedHead | Order::HeadPosition => false,
            Order::AwaitsRelay | Order::Passed => is_sent_now,
            Order::RecordPosition | Order::Sequence | Order::Arrival => true,
        };
        let numbered = row.sequence.map(|sequence| Numbered { sequence, time: row.written_at() });
        Self { numbered, commit_position: row.commit_position.clone(), is_estimated }
    }
}

/// Sorts the rows of one aggregate.
pub(crate) fn in_order<T>(mut rows: Vec<(T, Rank)>, arrival: Arrival) -> Vec<T> {
    if rows.iter().any(|(_, rank)| rank.is_estimated) {
        rows = in_sequence(rows, arrival, |(_, rank)| rank.numbered);
    }

    // The rows of a commit take the places of that commit in the order of their indexes.
    let mut commits = HashMap::<&str, Vec<(usize, usize)>>::new();
    for (place, (_, rank)) in rows.iter().enumerate() {
        if let Some((commit, index)) = rank.commit_position.as_deref().and_then(split_position) {
            commits.entry(commit).or_default().push((index, place));
        }
    }
    let mut moves = HashMap::new();
    for mut commit in commits.into_values() {
        let places: Vec<usize> = commit.iter().map(|(_, place)| *place).collect();
        commit.sort_unstable();
        moves.extend(commit.into_iter().map(|(_, place)| place).zip(places));
    }
    let mut placed: Vec<_> = rows.into_iter().map(|(row, _)| row).enumerate().collect();
    placed.sort_by_key(|(place, _)| *moves.get(place).unwrap_or(place));
    placed.into_iter().map(|(_, row)| row).collect()
}
