//! The messages in the queues of all consumers.

use std::collections::{BTreeMap, HashSet};
use std::fmt;
use std::time::Duration;

use jiff::Timestamp;

use super::Subscription;
use crate::kit::SentMessage;
use crate::sqs::receipt_handle;

#[derive(Debug, Default)]
pub(super) struct Queues {
    /// In the order of their arrival.
    messages: BTreeMap<Position, Queued>,
    arrivals: Position,
    /// How many messages the queues have received, without copies.
    originals: u64,
}

type Position = u64;

#[derive(Debug, Clone)]
pub(super) struct Queued {
    pub(super) message: SentMessage,
    pub(super) queue: usize,
    /// Counts the originals from 0. A copy has the index of its original.
    index: u64,
    pub(super) is_copy: bool,
    is_fifo: bool,
    visible_at: Timestamp,
}

/// A message that its queue can deliver now.
#[derive(Debug, Clone, Copy)]
pub(super) struct Ready {
    position: Position,
    pub(super) queue: usize,
    pub(super) index: u64,
    pub(super) is_copy: bool,
}

impl Queues {
    /// Adds a message and its copy.
    pub(super) fn add(&mut self, queue: usize, subscription: &Subscription, mut message: SentMessage, now: Timestamp) {
        let (index, is_fifo) = (self.originals, subscription.is_fifo);
        self.originals += 1;
        message.message_id = format!("m-{}", self.originals);
        // Each delivery counts itself.
        message.receive_count = message.receive_count.saturating_sub(1);
        let visible_at = later(now, subscription.delay);
        let original = Queued { message, queue, index, is_copy: false, is_fifo, visible_at };
        self.push(original.clone());
        // In a FIFO queue, the copy follows when the original is deleted. It then comes after newer events of its group.
        if !is_fifo {
            self.push(original.into_copy());
        }
    }

    pub(super) fn originals(&self) -> u64 {
        self.originals
    }

    pub(super) fn ready(&self, now: Timestamp) -> Vec<Ready> {
        let visible = self.unblocked().filter(|(_, queued)| queued.visible_at <= now);
        visible
            .map(|(position, &Queued { queue, index, is_copy, .. })| Ready { position, queue, index, is_copy })
            .collect()
    }

    /// Returns when the next message can be delivered, or `None` if all queues are empty.
    pub(super) fn next_due(&self) -> Option<Timestamp> {
        self.unblocked().map(|(_, queued)| queued.visible_at).min()
    }

    /// Counts a delivery, and hides the message until it is deleted or `visibility_timeout` has passed.
    pub(super) fn receive(&mut self, ready: Ready, now: Timestamp, visibility_timeout: Duration) -> Queued {
        let queued = self.messages.get_mut(&ready.position).expect("a ready message is in its queue");
        queued.message.receive_count = queued.message.receive_count.saturating_add(1);
        queued.visible_at = later(now, visibility_timeout);
        queued.clone()
    }

    pub(super) fn delay(&mut self, handle: &str, now: Timestamp, delay: Duration) {
        if let Some(queued) = self.position(handle).and_then(|position| self.messages.get_mut(&position)) {
            queued.visible_at = later(now, delay);
        }
    }

    pub(super) fn hide_until(&mut self, time: Timestamp) {
        for queued in self.messages.values_mut() {
            queued.visible_at = queued.visible_at.max(time);
        }
    }

    pub(super) fn delete(&mut self, handle: &str, now: Timestamp) {
        let deleted = self.position(handle).and_then(|position| self.messages.remove(&position));
        if let Some(mut original) = deleted.filter(|queued| queued.is_fifo && !queued.is_copy) {
            (original.message.receive_count, original.message.sent_at, original.visible_at) = (0, now, now);
            self.push(original.into_copy());
        }
    }

    /// Leaves out the messages that wait for an earlier one of their FIFO group.
    fn unblocked(&self) -> impl Iterator<Item = (Position, &Queued)> {
        let mut groups = HashSet::new();
        let messages = self.messages.iter().map(|(position, queued)| (*position, queued));
        messages.filter(move |(_, queued)| !queued.is_fifo || groups.insert((queued.queue, &queued.message.group)))
    }

    fn position(&self, handle: &str) -> Option<Position> {
        let id = handle.strip_prefix(&receipt_handle(""))?;
        self.messages.iter().find(|(_, queued)| queued.message.message_id == id).map(|(position, _)| *position)
    }

    fn push(&mut self, queued: Queued) {
        self.arrivals += 1;
        self.messages.insert(self.arrivals, queued);
    }
}

impl Queued {
    pub(super) fn number(&self) -> u64 {
        self.index + 1
    }

    pub(super) fn handle(&self) -> String {
        receipt_handle(&self.message.message_id)
    }

    /// Returns a new message with the same body, as after the event was published twice.
    fn into_copy(mut self) -> Self {
        self.message.message_id.push_str("-copy");
        Self { is_copy: true, ..self }
    }
}

impl fmt::Display for Queued {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let copy = if self.is_copy { "the copy of " } else { "" };
        write!(f, "{copy}message {} ({})", self.number(), self.message.label)
    }
}

/// Returns the number in the id that a queue has given to a message or its copy.
pub(super) fn number_of(message_id: &str) -> Option<u64> {
    message_id.split('-').nth(1)?.parse().ok()
}

pub(super) fn later(now: Timestamp, time: Duration) -> Timestamp {
    now.checked_add(time).unwrap_or(Timestamp::MAX)
}
