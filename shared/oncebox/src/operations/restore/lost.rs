//! One lost event, and its size in a request to its consumer.

use std::iter::repeat;

use crate::consumer::redo::{Answer, Message, Redo};
use crate::dynamodb::store::Footprint;
use crate::engine::{Comparison, Wait};
use crate::inbox::Written;

/// How many writes a reader can move in each direction to find its first place. Each can cost one more run of its handler.
pub(super) const MAX_RACED_WRITES: usize = 64;

/// With how many others an event is compared, because comparing each pair would take too long. If more events wait, they hold
/// back all later ones.
pub(super) const MAX_COMPARED: usize = 1000;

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
    /// The writes of its aggregate that probably preceded it, although their receipts are later.
    pub(super) followed: Vec<Written>,
    pub(super) excuse: Excuse,
    /// How many more neighbours may pass it without finding their items as before, while its reads differ.
    pub(super) patience: usize,
    /// How its next try in its place is compared.
    pub(super) comparison: Comparison,
    /// The place of the event before which it had its last early try.
    pub(super) tried_before: Option<usize>,
    /// How many events were done before it, if this run has redone it.
    pub(super) turn: Option<usize>,
}

/// Which of the events that have passed one in this run do not stop its next try.
#[derive(Debug, Clone, Default)]
pub(super) struct Excuse {
    /// The last one, because it may have lacked its writes.
    pub(super) last: bool,
    /// All of them, unless the consumer finds that it could undo their writes.
    pub(super) swapped: bool,
    /// The items that it reads and that have just changed. If its result fits now, it has probably followed their writes.
    pub(super) lacked: Vec<Written>,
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
            followed: Vec::new(),
            excuse: Excuse::default(),
            patience: MAX_RACED_WRITES,
            comparison: Comparison::Usual,
            tried_before: None,
            turn: None,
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

    /// Returns whether no other event can end its wait.
    pub(super) fn needs_operator(&self) -> bool {
        let Answer { wait, is_overtaken, .. } = self.answer;
        let is_at_edge = wait == Some(Wait::Edge) && !self.is_known_lost;
        is_overtaken || self.is_left_out || is_at_edge || matches!(wait, Some(Wait::NoReceipt | Wait::Response))
    }

    /// Returns the items that it reads, and does not write.
    pub(super) fn only_reads(&self) -> impl Iterator<Item = Written> {
        let is_written = |read: &Written| self.answer.items.iter().any(|write| write.as_read() == *read);
        self.answer.reads.iter().copied().filter(move |read| !is_written(read))
    }

    /// Returns whether the redo of this event has found the item of a write as its first commit did.
    pub(super) fn is_checked(&self, write: Written) -> bool {
        self.answer.redone.as_ref().is_some_and(|redone| redone.checked.contains(&write))
    }

    /// Returns whether the tables had its writes already, from the backup or from an operator.
    pub(super) fn is_settled(&self) -> bool {
        self.answer.redone.as_ref().is_some_and(|redone| redone.settled)
    }

    pub(super) fn is_written_by_hand(&self) -> bool {
        self.answer.redone.as_ref().is_some_and(|redone| redone.by_hand)
    }

    /// Returns its writes with their attributes, including one that has come too late.
    pub(super) fn writes(&self) -> impl Iterator<Item = (Written, &Footprint)> {
        let Answer { items, footprints, redone, .. } = &self.answer;
        let stale = redone.iter().flat_map(|redone| &redone.stale).map(|(write, attributes)| (*write, attributes));
        items.iter().copied().zip(footprints.iter().chain(repeat(Footprint::WHOLE_ITEM))).chain(stale)
    }

    pub(super) fn reads_from(&self, writer: &Self) -> bool {
        writer.answer.items.iter().any(|write| write.conflicts_with_any(&self.answer.reads))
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
        self.message.bytes() + WRITTEN * (self.passed_by.len() + self.swapped_with.len())
    }
}

pub(super) fn has_room(bytes: impl ExactSizeIterator<Item = usize>) -> bool {
    bytes.len() < MAX_REQUEST.0 && bytes.sum::<usize>() < MAX_REQUEST.1
}
