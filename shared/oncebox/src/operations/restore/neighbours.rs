//! Events that used one item at nearly the same time, so that their receipts can have the wrong order.
//!
//! A handler reads before its receipt is written, a commit takes time, and clocks differ. A reader can therefore be sorted after a
//! write that it never saw. No redo can be undone, so the reader gets an early try before that write.

use std::collections::VecDeque;

use super::lost::{Lost, MAX_COMPARED, MAX_RACED_WRITES};
use super::timing::COMMIT_TIME;
use crate::engine::Passed;

/// How many writes of an item a reader can pass, unless it would otherwise need a decision.
const MAX_PASSED_WRITES: usize = 8;

impl Lost {
    /// Returns whether the reader must not pass this event on its way to the writer. The redo of a handler that reads can use
    /// other items than its forecast, which is worth the risk only if the two ran at the same time.
    fn stays_before(&self, reader: &Self, writer: &Self) -> bool {
        let had_ended = reader.answer.began_at.is_some_and(|at| at.duration_since(self.answer.first_at) > COMMIT_TIME);
        (self.shares_queue(reader) && (reader.shares_queue(writer) || !reader.needs_first_order_with(writer)))
            || (had_ended && !self.answer.reads.is_empty())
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
    let (mut writes, mut passed) = (1, Passed::default());
    writer.add_to(&mut passed);
    for (position, event) in open.iter().enumerate().take(MAX_COMPARED) {
        if !is_ready(event) {
            break;
        }
        let Lost { answer, .. } = event;
        let can_be_compared = answer.began_at.is_some() && !answer.has_call && event.tried_before != Some(writer.place);
        let is_worth_it = writes <= MAX_PASSED_WRITES || event.needs_first_order_with(writer);
        if can_be_compared && is_worth_it && event.reads_from(writer) && event.overlaps(writer) && is_free(event) {
            // The consumer checks this again, with the items that the handler then uses.
            let updates = answer.items.iter().copied().filter(|write| event.updates(*write));
            if passed.allows(&answer.items, &answer.reads, &Vec::from_iter(updates))
                && !open.range(..position).chain([writer]).any(|one| one.stays_before(event, writer))
            {
                return Some((position, passed));
            }
        }
        event.add_to(&mut passed);
        writes += usize::from(answer.items.iter().any(|write| write.conflicts_with_any(&written)));
        // A handler that has shown no write can have any.
        if writes > MAX_RACED_WRITES || answer.items.is_empty() {
            break;
        }
    }
    None
}
