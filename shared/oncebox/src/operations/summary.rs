use futures::stream::{self, StreamExt, TryStreamExt};

use crate::dynamodb::store::attributes::Attributes;
use crate::dynamodb::{Item, Page, Query, StoreError};
use crate::inbox::format1::{self, upgrade_quarantined};
use crate::quarantine::table::{Entry, EntryKey, Quarantine, QuarantineError, names};
use crate::quarantine::{Reason, SEVERAL_EVENTS};

/// Entries that are read at the same time, if the index does not have all attributes.
const CONCURRENT_READS: usize = 16;

/// An entry without its body, for lists.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Summary {
    /// The primary key of the entry.
    pub key: EntryKey,
    /// The name of the consumer or of the relay.
    pub owner: String,
    /// The ARN of the queue, or the name of the outbox table.
    pub received_from: String,
    /// Why the message is in quarantine, or `None` if the stored reason is unknown.
    pub reason: Option<Reason>,
    /// The error message.
    pub detail: String,
    /// The event type, or empty if unknown.
    pub event_type: String,
    /// The aggregate id, or empty if unknown.
    pub aggregate_id: String,
    /// The event's key, or `None` if the message is not an event.
    pub event_key: Option<String>,
    /// The SQS message id, or the event id of an outbox row.
    pub message_id: String,
    /// How often the message was received.
    pub receive_count: u32,
    /// When the message failed first, in epoch milliseconds.
    pub first_failed_at: i64,
    /// When the message failed last, in epoch milliseconds.
    pub last_failed_at: i64,
}

impl Summary {
    /// Returns whether the message has more events than the one that it is listed under.
    #[must_use]
    pub fn has_several_events(&self) -> bool {
        self.detail.ends_with(SEVERAL_EVENTS)
    }
}

/// One page of summaries.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct SummaryPage {
    /// The summaries. Those of one owner are in order of their last failure.
    pub entries: Vec<Summary>,
    /// Where the next page starts, or `None` after the last page.
    pub next: Option<Item>,
}

impl Quarantine {
    /// Returns one page of all entries, or of those of one owner, from `start`.
    ///
    /// # Errors
    /// Returns [`StoreError`] if a read failed.
    pub async fn summaries(&self, owner: Option<&str>, start: Option<Item>) -> Result<SummaryPage, StoreError> {
        let store = self.database.store();
        let page = match owner {
            Some(value) => {
                let query = Query { table: &self.table, index: Some("by_owner"), key: names::OWNER, value };
                store.query(query, start).await?
            }
            None => store.scan(&self.table, Some("by_owner"), start).await?,
        };
        Ok(SummaryPage { entries: self.summaries_of(page.items).await?, next: page.next })
    }

    /// Returns the summaries of rows that the CLI has read from the index `by_owner`.
    ///
    /// # Errors
    /// Returns [`StoreError`] if a read failed.
    #[doc(hidden)]
    pub async fn summaries_of(&self, rows: Vec<Item>) -> Result<Vec<Summary>, StoreError> {
        let entries = stream::iter(rows).map(|row| self.complete(row)).buffered(CONCURRENT_READS);
        let entries: Vec<Option<Summary>> = entries.try_collect().await?;
        Ok(entries.into_iter().flatten().collect())
    }

    /// Returns the message in a row that the CLI has read from the table, or `None` for another kind of row. Only a message
    /// with several rows needs a request.
    ///
    /// # Errors
    /// Returns [`QuarantineError::Read`] or [`QuarantineError::Unreadable`].
    #[doc(hidden)]
    pub async fn entry_of(&self, row: Item) -> Result<Option<(Summary, Entry)>, QuarantineError> {
        let Some(summary) = row.contains_key(names::OWNER).then(|| row.clone()).and_then(summary) else {
            return Ok(None);
        };
        let entry = self.entry(&summary.key, row).await?;
        Ok(Some((summary, entry)))
    }

    /// Returns the entries of one event. Several events can have the same key by mistake.
    ///
    /// # Errors
    /// Returns [`StoreError`] if a read failed.
    pub async fn find(&self, owner: &str, event_key: &str) -> Result<Vec<Summary>, StoreError> {
        let (pk, old_pk) = (format!("{owner}#{event_key}"), format1::quarantine_key(owner, event_key));
        let mut found = self.partition(&pk).await?;
        if old_pk != pk {
            found.extend(self.partition(&old_pk).await?);
        }
        Ok(found)
    }

    async fn partition(&self, value: &str) -> Result<Vec<Summary>, StoreError> {
        let query = Query { table: &self.table, index: None, key: names::PK, value };
        let rows = Page::all(|start| self.database.store().query(query, start)).await?;
        // Rows with parts of a large body have no owner.
        Ok(rows.into_iter().filter(|row| row.contains_key(names::OWNER)).filter_map(summary).collect())
    }

    /// Reads the row itself if the index does not have all attributes.
    async fn complete(&self, row: Item) -> Result<Option<Summary>, StoreError> {
        if row.contains_key(names::REASON) && row.contains_key(names::RECEIVED_FROM) {
            return Ok(summary(row));
        }
        let Some(key) = key(&row) else { return Ok(None) };
        Ok(self.database.get(&self.table, key.item()).await?.and_then(summary))
    }
}

fn key(row: &Item) -> Option<EntryKey> {
    Some(EntryKey { pk: row.string(names::PK)?.into_owned(), sk: row.string(names::SK)?.into_owned() })
}

fn summary(row: Item) -> Option<Summary> {
    let row = &upgrade_quarantined(row);
    let text = |name| row.string(name).unwrap_or_default().into_owned();
    let time = |name| row.number(name).unwrap_or_default();
    Some(Summary {
        key: key(row)?,
        owner: text(names::OWNER),
        received_from: text(names::RECEIVED_FROM),
        reason: Reason::parse(&text(names::REASON)),
        detail: text(names::DETAIL),
        event_type: text(names::EVENT_TYPE),
        aggregate_id: text(names::AGGREGATE_ID),
        event_key: row.string(names::EVENT_KEY).map(|key| key.into_owned()),
        message_id: text(names::MESSAGE_ID),
        receive_count: row.number(names::RECEIVE_COUNT).unwrap_or_default(),
        first_failed_at: time(names::FIRST_FAILED_AT),
        last_failed_at: time(names::LAST_FAILED_AT),
    })
}
