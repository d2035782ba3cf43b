//! One lost event, and its size in a request to its consumer.

use jiff::SignedDuration;

use crate::consumer::redo::{Answer, Message, Redo};
use crate::event::order::TIME_ERROR;
use crate::inbox::Written;

/// Two receipts within this time can be in the wrong order.
pub(super) const NEAR: SignedDuration = SignedDuration::from_secs(10);

/// The events in one request, and the bytes after which it takes no more. Lambda accepts 6 MB.
const MAX_REQUEST: (usize, usize) = (100, 1_000_000);

/// An event whose writes are lost.
#[derive(Debug, Clone)]
pub struct Lost {
    /// The name under which its consumer is asked.
    pub consumer: String,
    /// What the consumer has said last.
    pub answer: Answer,
    /// The id of the earlier event that holds it back, or the lost write that does.
    pub behind: Option<String>,
    pub(super) message: Message,
    pub(super) is_fifo: bool,
    /// Its position in the order of the restore.
    pub(super) place: usize,
    /// The place of the event that `behind` names.
    pub(super) cause: Option<usize>,
    pub(super) retries: u8,
    /// Whether the operator has said so of an event at an edge, which then holds for all its tries.
    pub(super) is_known_lost: bool,
    pub(super) behind_loss: Option<String>,
    /// Whether this run must not ask its consumer.
    pub(super) is_left_out: bool,
    /// What later events of its aggregate have written: first before this run, and then one list for each event.
    pub(super) passed_by: Vec<Vec<Written>>,
    pub(super) passed_in_this_run: usize,
    /// How many lists at the end of `passed_by` its next try ignores.
    pub(super) excused: usize,
}

impl Lost {
    pub(super) fn new((consumer, is_fifo): (&str, bool), answer: Answer, message: Message) -> Self {
        Self {
            consumer: consumer.to_owned(),
            answer,
            behind: None,
            message,
            is_fifo,
            place: 0,
            cause: None,
            retries: 0,
            is_known_lost: false,
            behind_loss: None,
            is_left_out: false,
            passed_by: Vec::new(),
            passed_in_this_run: 0,
            excused: 0,
        }
    }

    /// Returns whether the forecast has shown a write of this table, or of one with the same short checksum.
    #[must_use]
    pub fn may_write(&self, table: &str) -> bool {
        self.answer.items.iter().any(|written| written.may_be_in(table))
    }

    /// Names the events whose order matters, in all consumers. One without an aggregate stands alone.
    pub(super) fn entity(&self) -> String {
        let Answer { aggregate, key, .. } = &self.answer;
        if aggregate.ends_with('#') { key.clone() } else { aggregate.clone() }
    }

    /// Returns whether one of two events writes what the other reads or writes, unless both only add. This event's reads do not
    /// count against an addition to one of the `needed` items.
    pub(super) fn shares_item(&self, later: &Self, needed: &[Written]) -> bool {
        let (earlier, later) = (&self.answer, &later.answer);
        let is_used =
            |write: &Written| write.conflicts_with_any(&later.items) || write.conflicts_with_any(&later.reads);
        let is_needed = |write: &Written| write.commutes() && write.conflicts_with_any(needed);
        earlier.items.iter().any(is_used)
            || later.items.iter().any(|write| write.conflicts_with_any(&earlier.reads) && !is_needed(write))
    }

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

impl Message {
    pub(super) fn bytes(&self) -> usize {
        self.0.get().len()
    }
}

impl Redo {
    pub(super) fn bytes(&self) -> usize {
        /// The digits of a number and its comma.
        const WRITTEN: usize = 11;
        self.message.bytes() + WRITTEN * self.passed_by.len()
    }
}

pub(super) fn has_room(bytes: impl ExactSizeIterator<Item = usize>) -> bool {
    bytes.len() < MAX_REQUEST.0 && bytes.sum::<usize>() < MAX_REQUEST.1
}
