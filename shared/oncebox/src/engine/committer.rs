//! The tables and settings with which one consumer commits. The other files of the engine add the ways to commit.

use std::sync::Arc;
use std::time::Duration;

use jiff::Timestamp;

use super::{Verdict, id_reused};
use crate::dynamodb::{Database, Item};
use crate::effect::MeasuredItems;
use crate::event::Envelope;
use crate::inbox::spans::Spans;
use crate::inbox::{InboxKey, InboxLayout, InboxTable, TransactionFailure};
use crate::outbox::Outbox;

#[derive(Debug, Clone)]
pub(crate) struct Committer {
    /// The consumer's name, which begins every stored key.
    pub(crate) consumer: String,
    pub(crate) database: Database,
    pub(crate) inbox: Option<InboxTable>,
    pub(crate) inbox_window: Duration,
    /// Whether the effects on a single item write no inbox row.
    pub(crate) items_only: bool,
    pub(crate) measured_items: Arc<MeasuredItems>,
    pub(crate) outbox: Option<Outbox>,
    /// The timers table. Without it, that of the outbox counts.
    pub(crate) timers: Option<Arc<str>>,
    pub(crate) restore_spans: Spans,
    #[cfg(feature = "fault-injection")]
    pub(crate) sabotage: crate::support::fault::Sabotage,
}

impl Committer {
    pub(crate) fn inbox_key(&self, event: &Arc<Envelope>, now: Timestamp) -> Option<InboxKey> {
        // The database converts the row to the table's layout.
        let table = self.inbox.clone()?.layout(InboxLayout::Plain);
        let lifetime = crate::inbox::row_lifetime(self.inbox_window);
        Some(InboxKey::of_shared(table, &self.consumer, Arc::clone(event), now, lifetime))
    }

    /// Returns the event's inbox row, even if a restore has lost its writes. The row of another event with this id is an error.
    pub(crate) async fn read_row(&self, event: &Arc<Envelope>, now: Timestamp) -> Result<Option<Item>, Verdict> {
        let Some(key) = self.inbox_key(event, now) else { return Ok(None) };
        let row = self.database.get(key.table(), key.item_key()).await.map_err(|error| Verdict::failed(&error))?;
        if key.compare(row.as_ref()) == TransactionFailure::IdReused { Err(id_reused()) } else { Ok(row) }
    }

    /// Looks for the event in the inbox, and returns `None` if the consumer has not processed it. The error is the verdict
    /// of a failed read.
    pub(crate) async fn find_in_inbox(
        &self,
        event: &Arc<Envelope>,
        now: Timestamp,
    ) -> Result<Option<Verdict>, Verdict> {
        #[cfg(feature = "fault-injection")]
        if self.sabotage.no_inbox {
            return Ok(None);
        }
        let Some(key) = self.inbox_key(event, now) else { return Ok(None) };
        let row = self.database.get(key.table(), key.item_key()).await.map_err(|error| Verdict::failed(&error))?;
        Ok(row.filter(|row| !self.may_be_lost(row)).map(|row| match key.compare(Some(&row)) {
            TransactionFailure::IdReused => id_reused(),
            _ => Verdict::Duplicate,
        }))
    }
}
