use std::borrow::Cow;
use std::collections::HashMap;
use std::time::Duration;

use jiff::Timestamp;

use super::record::Record;
use crate::decode::Events;
use crate::event::Envelope;
use crate::event::order::{Arrival, Numbered, in_sequence};

/// Records that must be processed one after the other.
#[derive(Debug)]
pub(super) struct OrderedGroup<'a> {
    /// Whether a record that must be retried holds back the records after it.
    pub(super) is_fifo: bool,
    pub(super) entries: Vec<BatchEntry<'a>>,
}

#[derive(Debug)]
pub(super) struct BatchEntry<'a> {
    pub(super) index: usize,
    pub(super) record: &'a Record<'a>,
    pub(super) events: Events,
    /// Whether it is behind another record of its group.
    pub(super) is_follower: bool,
}

impl BatchEntry<'_> {
    /// Returns the event of a message that has exactly one.
    pub(super) fn event(&self) -> Option<&Envelope> {
        if let [Ok(event)] = self.events.as_slice() { Some(event) } else { None }
    }
}

impl OrderedGroup<'_> {
    /// Returns how often the queue has delivered the record that was delivered most often.
    pub(super) fn receive_count(&self) -> u32 {
        self.entries.iter().map(|entry| entry.record.receive_count()).max().unwrap_or_default()
    }

    /// Returns the average time between two deliveries of a record. If the records differ, it is the longest time.
    pub(super) fn retry_interval(&self, now: Timestamp) -> Duration {
        let intervals = self.entries.iter().map(|entry| entry.record.retried_for(now) / entry.record.receive_count());
        intervals.max().unwrap_or_default()
    }

    /// Sorts the events of one aggregate by their sequence. If no head lists them, the relay can publish two events of one
    /// transaction in the wrong order, because DynamoDB can write their stream records in any order.
    fn sort(&mut self) {
        let mut aggregates = self.entries.iter().map(|entry| {
            let event = entry.event()?;
            // Events that name no entity can have unrelated counters, and several producers share one only if they also name
            // the entity's type.
            let source = event.aggregate_type.is_empty().then_some(&event.source);
            (!event.aggregate_id.is_empty()).then_some((source, &event.aggregate_type, &event.aggregate_id))
        });
        let first = aggregates.next().flatten();
        if first.is_some() && aggregates.all(|aggregate| aggregate == first) {
            // The time of a decoded message can be that of its sending, which says nothing about its order.
            let is_decoded = self.entries.iter().filter_map(BatchEntry::event).any(Envelope::is_decoded);
            let arrival = if is_decoded { Arrival::InOrder } else { Arrival::Relayed };
            self.entries = in_sequence(std::mem::take(&mut self.entries), arrival, |entry| {
                let event = entry.event()?;
                Some(Numbered { sequence: event.sequence?, time: event.occurred_at().ok().flatten() })
            });
        }
    }
}

/// Groups the records of a FIFO queue by message group, and those of a standard queue only if they are copies of the
/// same event, which would conflict.
pub(super) fn ordered_groups<'a>(
    records: &'a [Record<'a>],
    events: impl Fn(&Record<'_>) -> Events,
) -> Vec<OrderedGroup<'a>> {
    let mut groups: Vec<OrderedGroup<'a>> = Vec::with_capacity(records.len());
    let mut group_of: HashMap<Cow<'_, str>, usize> = HashMap::with_capacity(records.len());
    for (index, record) in records.iter().enumerate() {
        let entry = BatchEntry { index, record, events: events(record), is_follower: false };
        let fifo_group = record.fifo_group();
        let key = match (fifo_group, entry.events.first()) {
            (Some(group), _) => Some(Cow::Borrowed(group)),
            (None, Some(Ok(event))) => Some(Cow::Owned(event.key())),
            (None, _) => None,
        };
        let next = groups.len();
        let position = key.map_or(next, |key| *group_of.entry(key).or_insert(next));
        match groups.get_mut(position) {
            Some(group) => group.entries.push(entry),
            None => groups.push(OrderedGroup { is_fifo: fifo_group.is_some(), entries: vec![entry] }),
        }
    }
    for group in groups.iter_mut().filter(|group| group.is_fifo && group.entries.len() > 1) {
        group.sort();
        group.entries.iter_mut().skip(1).for_each(|entry| entry.is_follower = true);
    }
    groups
}
