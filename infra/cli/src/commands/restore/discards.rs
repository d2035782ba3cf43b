//! The discarded events that a restore does not redo, and that the operator may have to apply by hand again.

use std::collections::BTreeMap;

use oncebox::dynamodb::Item;
use oncebox::operations::restore::{Lost, LostWrite, Restore};
use serde::Serialize;

use crate::tables::audit;

#[derive(Debug, Serialize)]
pub(crate) struct Discarded {
    pub(crate) consumer: String,
    pub(crate) event_id: String,
    pub(crate) event_key: String,
    /// Epoch milliseconds.
    pub(crate) discarded_at: i64,
    pub(crate) is_final: bool,
}

impl Discarded {
    pub(super) fn finally(LostWrite { writer, key, at, .. }: LostWrite) -> Self {
        let event_id = key.split_once('#').map_or(key.as_str(), |(_, id)| id).to_owned();
        Self { consumer: writer, event_id, event_key: key, discarded_at: at.as_millisecond(), is_final: true }
    }
}

/// When operators have discarded events, by consumer and key. Without inbox rows, such an event looks like a lost one.
#[derive(Default)]
pub(super) struct Discards(BTreeMap<(String, String), i64>);

impl Discards {
    /// Checks a row of a quarantine table. A scan returns the records of one event in their order.
    pub(super) fn note(&mut self, row: &Item, is_restored: impl Fn(&str) -> bool) {
        let Some((owner, key)) = audit::message_of(row).filter(|(owner, _)| is_restored(owner)) else { return };
        let event = (owner.to_owned(), key.to_owned());
        match audit::read(row) {
            Some(action) if action.name == audit::DISCARD => self.0.insert(event, action.at),
            // The operator wants the event after all.
            Some(action) if action.name == audit::REDRIVE => self.0.remove(&event),
            _ => None,
        };
    }

    /// Removes the discarded events from a restore, unless an inbox row shows that a copy was applied.
    pub(super) fn take_from(&self, restore: &mut Restore) -> Vec<Discarded> {
        let mut skipped = Vec::new();
        restore.retain(|Lost { consumer, answer, .. }| {
            let at = self.0.get(&(consumer.clone(), answer.key.clone())).filter(|_| !answer.has_row);
            skipped.extend(at.map(|&discarded_at| Discarded {
                consumer: consumer.clone(),
                event_id: answer.id.clone(),
                event_key: answer.key.clone(),
                discarded_at,
                is_final: false,
            }));
            at.is_none()
        });
        skipped
    }
}
