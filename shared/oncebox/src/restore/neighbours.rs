//! Events that used one item at nearly the same time, so that their receipts can have the wrong order.
//!
//! A handler reads before its receipt is written, a commit takes time, and clocks differ. A reader can therefore be sorted after a
//! write that it never saw. No redo can be undone, so the reader gets an early try before that write.

use std::collections::{BTreeMap, VecDeque};

use jiff::SignedDuration;

use super::lost::{Lost, MAX_COMPARED, NEAR};
use crate::engine::Passed;
use crate::inbox::Written;

/// How many writes of an item a reader can pass. Each can cost it one more run of its handler.
const MAX_PASSED_WRITES: usize = 8;
/// The factor by which one neighbour must be nearer than another, so that a swap with it is the better guess.
const MUCH_NEARER: i32 = 10;
/// How long after its receipt a transaction is usually committed at the latest.
const COMMIT_TIME: SignedDuration = SignedDuration::from_millis(250);

impl Lost {
    fn reads_from(&self, writer: &Self) -> bool {
        writer.answer.items.iter().any(|write| write.conflicts_with_any(&self.answer.reads))
    }

    /// Returns whether the other event can have been committed while this one ran.
    fn overlaps(&self, other: &Self) -> bool {
        let (began_at, at) = (self.answer.began_at.unwrap_or(self.answer.first_at), other.answer.first_at);
        began_at.duration_since(at) <= NEAR && at.duration_since(self.answer.first_at) <= NEAR
    }

    /// Returns whether it sets an item of the other event without reading it.
    fn overwrites(&self, other: &Self) -> bool {
        let mut blind =
            self.answer.items.iter().filter(|write| !write.commutes() && !self.answer.reads.contains(write));
        blind.any(|write| write.conflicts_with_any(&other.answer.items))
    }

    /// Returns whether this event, whose changes are the same as before, could undo a write of a later one that is done.
    fn could_undo(&self, later: &Self) -> bool {
        let is_kept = |write: &Written| write.commutes() && self.answer.reads.contains(&write.as_read());
        later
            .answer
            .items
            .iter()
            .any(|write| write.conflicts_with_any(&self.answer.items) && !later.is_checked(*write) && !is_kept(write))
    }

    /// Returns whether the reader must not pass this event. The redo of a handler that reads can use other items than its
    /// forecast, which is worth the risk only if the two ran at the same time.
    fn stays_before(&self, reader: &Self) -> bool {
        let had_ended = reader.answer.began_at.is_some_and(|at| at.duration_since(self.answer.first_at) > COMMIT_TIME);
        self.shares_queue(reader) || (had_ended && !self.answer.reads.is_empty())
    }

    /// Returns whether this done event can have been in the wrong place unnoticed. One that has needed an excuse itself
    /// must not excuse the next.
    fn can_excuse(&self, reader: &Self) -> bool {
        let differs = self.answer.redone.as_ref().is_some_and(|redone| redone.difference.is_some());
        let is_unchecked = |write: &Written| write.conflicts_with_any(&reader.answer.reads) && !self.is_checked(*write);
        // A counter can return to a value, so that the wrong one of two concurrent readers has found it.
        let is_concurrent = self.answer.first_at.duration_since(reader.answer.first_at).abs() <= COMMIT_TIME;
        !(differs && self.answer.has_data) && (is_concurrent || self.answer.items.iter().any(is_unchecked))
    }

    fn add_to(&self, passed: &mut Passed) {
        let (items, reads) = (&self.answer.items, &self.answer.reads);
        passed.writes.extend(items);
        passed.reads.extend(self.only_reads());
        let items = items.iter().map(|write| write.as_read());
        passed.checks.extend(items.filter(|item| self.answer.has_condition || reads.contains(item)));
    }
}

/// Returns the position in `open` of the next event that can have read an item before `writer` wrote it, and what it would pass.
/// It looks no further than the events that need no operator (`is_ready`), and takes one that nothing holds back (`is_free`).
pub(super) fn early_reader(
    writer: &Lost,
    open: &VecDeque<Lost>,
    is_ready: impl Fn(&Lost) -> bool,
    is_free: impl Fn(&Lost) -> bool,
) -> Option<(usize, Passed)> {
    let written = Vec::from_iter(writer.answer.items.iter().map(|write| write.as_read()));
    let mut writes = 1;
    for (position, event) in open.iter().enumerate().take(MAX_COMPARED) {
        if !is_ready(event) {
            break;
        }
        let Lost { answer, .. } = event;
        let can_be_compared = answer.began_at.is_some() && !answer.has_call && event.tried_before != Some(writer.place);
        if can_be_compared && event.reads_from(writer) && event.overlaps(writer) && is_free(event) {
            let (mut earlier, mut passed) = (open.range(..position).chain([writer]), Passed::default());
            earlier.clone().for_each(|one| one.add_to(&mut passed));
            // The consumer checks this again, with the items that the handler then uses.
            let updates = answer.items.iter().copied().filter(|write| answer.reads.contains(&write.as_read()));
            if passed.allows(&answer.items, &answer.reads, &Vec::from_iter(updates))
                && !earlier.any(|one| one.stays_before(event))
            {
                return Some((position, passed));
            }
        }
        writes += usize::from(answer.items.iter().any(|write| write.conflicts_with_any(&written)));
        // A handler that has shown no write can have any.
        if writes > MAX_PASSED_WRITES || answer.items.is_empty() {
            break;
        }
    }
    None
}

/// Returns whether a neighbour that is done can be the reason why this event reads other values. Waiting would not change that.
pub(super) fn explains_other_reads(event: &Lost, done: &BTreeMap<usize, Lost>, open: &VecDeque<Lost>) -> bool {
    let distance = |other: &Lost| {
        let is_neighbour = event.reads_from(other) && event.overlaps(other);
        is_neighbour.then(|| event.answer.first_at.duration_since(other.answer.first_at).abs())
    };
    let earlier = done.range(..event.place).rev().take(MAX_COMPARED).map(|(_, other)| other);
    let mut later = done.range(event.place..).take(MAX_COMPARED).map(|(_, other)| other);
    let done = earlier.chain(later.clone());
    let Some(nearest) = done.clone().filter(|other| other.can_excuse(event)).filter_map(distance).min() else {
        return false;
    };
    // It was tried before and after its only neighbour, so another writer has changed the item.
    let mut neighbours = done.chain(open.iter().take(MAX_COMPARED)).filter(|other| distance(other).is_some());
    if neighbours.all(|other| event.tried_before == Some(other.place)) {
        return false;
    }
    // A much nearer write is probably the swapped one, and can still go first.
    let mut rivals = open.iter().take(MAX_COMPARED).filter(|other| other.overwrites(event)).filter_map(distance);
    rivals.all(|rival| rival > nearest / MUCH_NEARER) && !later.any(|other| event.could_undo(other))
}
