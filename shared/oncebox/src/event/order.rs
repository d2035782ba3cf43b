//! Puts the events of one entity in the order of their sequences, for the relay, the sweeper, replays and FIFO consumers.
//!
//! It serves events whose order no head has given. These are nearly in order already, but DynamoDB can swap the stream records of
//! different rows, and event ids come from clocks that differ. The sequence corrects that, with two exceptions:
//!
//! * An event without a sequence, such as that of a timer, keeps its place.
//! * An entity that is deleted and created again counts from the beginning. The times show that: an event with a lower sequence
//!   has occurred later. Such an event begins a new run, and events are sorted only within their run.

use std::collections::BTreeSet;

use jiff::{SignedDuration, Timestamp};

/// How much the times of two events can contradict their order, because clocks differ or a commit was retried.
pub(crate) const TIME_ERROR: SignedDuration = SignedDuration::from_secs(5);

/// How far a clock can be behind without changing the order of a sweep. That is half of the usual age of its rows.
const SWEEP_TIME_ERROR: SignedDuration = SignedDuration::from_secs(150);

/// How events were ordered before they are sorted.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) enum Arrival {
    #[default]
    InOrder,
    /// By a relay, which has followed their heads or sorted them already. Only a lower sequence that is not later corrects that.
    #[cfg(feature = "consumer")]
    Relayed,
    /// By the clocks of their producers, and some may be missing because they are published already.
    Swept,
}

/// What an event says about its place.
#[derive(Clone, Copy)]
pub(crate) struct Numbered {
    pub(crate) sequence: u64,
    pub(crate) time: Option<Timestamp>,
}

/// Sorts the events for which `numbered` returns a sequence.
pub(crate) fn in_sequence<T>(events: Vec<T>, arrival: Arrival, numbered: impl Fn(&T) -> Option<Numbered>) -> Vec<T> {
    let with_place = |(place, event)| Some((place, numbered(event)?));
    let all: Vec<(usize, Numbered)> = events.iter().enumerate().filter_map(with_place).collect();
    if all.is_sorted_by_key(|(_, event)| event.sequence) {
        return events;
    }
    let mut runs =
        Runs { sequences: all.iter().map(|(_, event)| event.sequence).collect(), arrival, ..Runs::default() };
    let mut sorted: Vec<_> = all.iter().map(|&(place, event)| (runs.add(event), event.sequence, place)).collect();
    sorted.sort_unstable();
    let mut placed: Vec<(usize, T)> = events.into_iter().enumerate().collect();
    for ((new_place, _), (_, _, old_place)) in all.into_iter().zip(sorted) {
        if let Some((place, _)) = placed.get_mut(old_place) {
            *place = new_place;
        }
    }
    placed.sort_unstable_by_key(|(place, _)| *place);
    placed.into_iter().map(|(_, event)| event).collect()
}

#[derive(Default)]
struct Runs {
    arrival: Arrival,
    /// The sequences of all events.
    sequences: BTreeSet<u64>,
    number: usize,
    /// The sequences of the current run, and its event with the highest one.
    seen: BTreeSet<u64>,
    highest: Option<Numbered>,
}

impl Runs {
    /// Returns the number of the next event's run.
    fn add(&mut self, event: Numbered) -> usize {
        if self.highest.is_some_and(|highest| self.counts_again(highest, event)) {
            self.number += 1;
            self.seen.clear();
            self.highest = None;
        }
        self.seen.insert(event.sequence);
        self.highest = self.highest.filter(|highest| highest.sequence > event.sequence).or(Some(event));
        self.number
    }

    fn counts_again(&self, highest: Numbered, event: Numbered) -> bool {
        let Some((earlier, later)) = highest.time.zip(event.time) else { return false };
        if event.sequence >= highest.sequence || later <= earlier {
            return false;
        }
        let can_be_clock_error = match self.arrival {
            Arrival::InOrder => {
                let present = self.sequences.range(event.sequence..highest.sequence).count();
                let is_consecutive = u64::try_from(present) == Ok(highest.sequence - event.sequence);
                is_consecutive && later.duration_since(earlier) <= TIME_ERROR
            }
            #[cfg(feature = "consumer")]
            Arrival::Relayed => false,
            Arrival::Swept => later.duration_since(earlier) <= SWEEP_TIME_ERROR,
        };
        !can_be_clock_error || self.seen.contains(&event.sequence)
    }
}
