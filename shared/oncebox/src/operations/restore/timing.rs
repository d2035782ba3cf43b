//! What the receipts and queues of two events say about their first order.

use jiff::SignedDuration;

use super::Lost;
use crate::event::order::TIME_ERROR;

/// Two receipts within this time can be in the wrong order.
pub(super) const NEAR: SignedDuration = SignedDuration::from_secs(10);

/// How long after its receipt a transaction is usually committed at the latest.
pub(super) const COMMIT_TIME: SignedDuration = SignedDuration::from_millis(250);

impl Lost {
    /// Returns whether a FIFO queue has delivered one of the two after the other.
    pub(super) fn shares_queue(&self, other: &Self) -> bool {
        self.is_fifo && self.consumer == other.consumer && self.entity() == other.entity()
    }

    /// Returns whether a FIFO queue has delivered this event before the other, according to both their sequences and their times.
    pub(super) fn is_queued_before(&self, other: &Self) -> bool {
        let has_lower_sequence = self.answer.sequence.is_some() && self.answer.sequence < other.answer.sequence;
        has_lower_sequence && self.answer.occurred_at <= other.answer.occurred_at && self.shares_queue(other)
    }

    /// Returns whether the other event can have been committed while this one ran.
    pub(super) fn overlaps(&self, other: &Self) -> bool {
        let (began_at, at) = (self.answer.began_at.unwrap_or(self.answer.first_at), other.answer.first_at);
        began_at.duration_since(at) <= NEAR && at.duration_since(self.answer.first_at) <= NEAR
    }

    /// Returns whether the two can have been committed in either order, even if their clocks were right.
    pub(super) fn is_concurrent(&self, other: &Self) -> bool {
        self.answer.first_at.duration_since(other.answer.first_at).abs() <= COMMIT_TIME
    }

    /// Returns whether the two are concurrent, and no queue has kept them apart. Such events are *rivals*.
    pub(super) fn has_raced(&self, other: &Self) -> bool {
        self.is_concurrent(other) && !self.shares_queue(other)
    }

    /// Returns whether wrong clocks can have swapped the two. Such events are *neighbours*.
    pub(super) fn is_near(&self, other: &Self) -> bool {
        self.answer.first_at.duration_since(other.answer.first_at).abs() <= NEAR
    }

    /// Returns whether a FIFO queue has delivered this event after the one with the next receipt.
    pub(super) fn follows(&self, next: &Self) -> bool {
        // An entity that was deleted and created again counts from the beginning. Clocks explain only a small difference.
        let times = self.answer.occurred_at.zip(next.answer.occurred_at);
        let counts_again = times.is_some_and(|(earlier, later)| later.duration_since(earlier) > TIME_ERROR);
        self.is_near(next) && self.answer.sequence > next.answer.sequence && !counts_again
    }
}
