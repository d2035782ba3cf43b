//! Finds the lost events that a consumer has redone from its queue, and whose messages no outbox keeps.
//!
//! A webhook that is sent again is an example. Without its message, it has no place in the order of the restore, so it can have
//! overwritten a later event. The operator compares its items.

use std::collections::BTreeMap;

use super::Restore;
use crate::dynamodb::Item;
use crate::dynamodb::store::attributes::Attributes;
use crate::inbox::row;
use crate::inbox::{Receipt, checksum, make_plain};

/// A redone event of which only the inbox row was found.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Resent {
    /// The consumer that has redone it.
    pub consumer: String,
    /// The event's key.
    pub key: String,
    /// The event's type.
    pub event_type: String,
    /// `{aggregate type}#{aggregate id}`, if the restore has another event of this aggregate.
    pub aggregate: Option<String>,
    /// The checksum of its aggregate.
    of: Option<u32>,
}

impl Restore {
    /// Returns the event of a row with the mark of the latest span, if it was redone and its message was not found.
    pub(super) fn resent(&self, consumer: &str, key: &str, row: &Item) -> Option<Resent> {
        let Receipt { redone, items, of, .. } = Receipt::read(row)?;
        let redone = redone.filter(|redone| !redone.settled)?;
        // A consumer does not report a redo that has changed nothing, so `found` lacks it even if it has a message.
        let is_empty = items.is_empty() && redone.difference.is_none() && redone.stale.is_none();
        if is_empty || self.found.contains(&(consumer.to_owned(), key.to_owned())) {
            return None;
        }

        let mut row = row.clone();
        make_plain(&mut row);
        let event_type = row.string(row::EVENT_TYPE).unwrap_or_default().into_owned();
        Some(Resent { consumer: consumer.to_owned(), key: key.to_owned(), event_type, aggregate: None, of })
    }

    /// Returns each event once, with the name of its aggregate. A layout can have two rows for an event.
    pub(super) fn list_resent(&self, mut events: Vec<Resent>) -> Vec<Resent> {
        events.sort();
        events.dedup();

        let known = self.events.iter().chain(&self.committed).map(|event| &event.answer.aggregate);
        let names = BTreeMap::from_iter(known.map(|name| (checksum(&[name]), name)));
        for event in &mut events {
            event.aggregate = event.of.and_then(|of| names.get(&of).copied().cloned());
        }
        events
    }
}
