//! Puts the rows of one aggregate in the order in which a FIFO destination gets them.
//!
//! Rows arrive in the order of their positions in the stream, as far as they have one. If every position comes from a head, that is
//! the order of the commits, and nothing is moved. Otherwise the sequences correct it. The events of one commit keep their order in
//! either case.

use std::collections::HashMap;

use crate::event::order::{Arrival, Numbered, in_sequence};
use crate::outbox::Row;
use crate::outbox::head::split_position;

/// What a row says about its place. A row with the default keeps its place.
#[derive(Default)]
pub(crate) struct Rank {
    numbered: Option<Numbered>,
    commit_position: Option<String>,
    /// Whether only its own record, or its id, has given the row its place.
    is_estimated: bool,
}

impl Rank {
    /// `follows_head` says that the relay has just received the row from its head, or that the row waits for that.
    pub(crate) fn of(row: &Row, follows_head: bool) -> Self {
        Self {
            numbered: row.sequence.map(|sequence| Numbered { sequence, time: row.written_at() }),
            commit_position: row.commit_position.clone(),
            is_estimated: !follows_head && row.stream_position.as_deref().and_then(split_position).is_none(),
        }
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
