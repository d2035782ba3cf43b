use crate::dynamodb::store::attributes::Attributes;
use crate::dynamodb::{Database, StoreError};
use crate::inbox::row;
use crate::inbox::{InboxTable, Receipt};

/// An event that a consumer has applied, as its inbox row says.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct AppliedEvent {
    /// The event type.
    pub event_type: String,
    /// Epoch milliseconds of the invocation that committed the effect.
    pub applied_at: i64,
    /// Whether that invocation has redone the event after a restore.
    pub is_redone: bool,
    /// Whether an operator has discarded the event finally. It then has had no effect, and `applied_at` is the time of the discard.
    pub is_discarded: bool,
    /// Whether the event's timer was cancelled or set again in time. The event then has had no effect either.
    pub is_cancelled: bool,
}

impl AppliedEvent {
    /// Finds an event in the inbox `table` by the key that [`event_key`](crate::event::identity::event_key) returns, or returns
    /// `None` if `consumer` has no inbox row for it.
    ///
    /// # Errors
    /// Returns [`StoreError`] if the table cannot be read.
    pub async fn find(
        database: &Database,
        table: &str,
        consumer: &str,
        event_key: &str,
    ) -> Result<Option<Self>, StoreError> {
        Self::find_in(database, &InboxTable::new(table), consumer, event_key).await
    }

    /// Finds an event like [`find`](Self::find), in a table with its own key names.
    ///
    /// # Errors
    /// Returns [`StoreError`] if the table cannot be read.
    pub async fn find_in(
        database: &Database,
        table: &InboxTable,
        consumer: &str,
        event_key: &str,
    ) -> Result<Option<Self>, StoreError> {
        let row = table.open(database).get(table.name(), table.item_key(&format!("{consumer}#{event_key}"))).await?;
        Ok(row.map(|row| Self {
            event_type: row.string(row::EVENT_TYPE).unwrap_or_default().into_owned(),
            applied_at: row.number(row::PROCESSED_AT).unwrap_or_default(),
            is_redone: Receipt::read(&row).and_then(|receipt| receipt.redone).is_some_and(|redone| !redone.settled),
            is_discarded: Receipt::is_discard(&row),
            is_cancelled: Receipt::read(&row).is_some_and(|receipt| receipt.cancelled),
        }))
    }
}
