//! Reads what earlier deliveries have left of a redelivered message, with all requests at the same time.

use futures::future::{join, join_all};

use super::apply::Processor;
use super::groups::BatchEntry;
use super::invocation::{Invocation, Lookup};
use crate::dynamodb::store::sharing_reads;
use crate::engine::InboxLookup;
use crate::support::sync::lock;

impl Processor {
    /// Reads the rows of messages that are about to run.
    pub(super) async fn look_ahead(&self, entries: Vec<&BatchEntry<'_>>, invocation: &Invocation) {
        let entries: Vec<_> = entries.into_iter().filter(|entry| !entry.events.is_empty()).collect();
        let lookups = join_all(entries.iter().map(|entry| self.read_rows(entry, invocation))).await;
        lock(&invocation.lookups).extend(entries.iter().map(|entry| entry.index).zip(lookups));
    }

    /// Returns the rows of a message, which may have been read ahead.
    pub(super) async fn look_up(&self, entry: &BatchEntry<'_>, invocation: &Invocation) -> Lookup {
        let ahead = lock(&invocation.lookups).remove(&entry.index);
        match ahead {
            Some(lookup) => lookup,
            None => self.read_rows(entry, invocation).await,
        }
    }

    async fn read_rows(&self, entry: &BatchEntry<'_>, invocation: &Invocation) -> Lookup {
        let inbox = async {
            let [Ok(event)] = entry.events.as_slice() else { return InboxLookup::NotRead };
            // A copy from an event bus does not know its key yet.
            if event.origin.bus_copy.is_some() || !self.handlers.contains_key(event.event_type.as_str()) {
                return InboxLookup::NotRead;
            }
            let find = sharing_reads(self.committer.find_in_inbox(event, invocation.now));
            match tokio::time::timeout(invocation.deadline.remaining(self.committer.database.now()), find).await {
                Ok(Ok(Some(verdict))) => InboxLookup::Found(verdict),
                Ok(_) | Err(_) => InboxLookup::NotFound,
            }
        };
        let (row, inbox) = join(self.message_row(entry, invocation), inbox).await;
        Lookup { row, inbox }
    }
}
