use std::sync::Arc;
use std::time::Duration;

use aws_sdk_dynamodb::error::BuildError;
use aws_sdk_dynamodb::types::TransactWriteItem;
use aws_sdk_dynamodb::types::builders::ConditionCheckBuilder;
use jiff::Timestamp;

use super::InboxTable;
use super::format1::{self, BodyHash};
use super::layout::make_plain;
use super::receipt::Receipt;
use super::row::{self, NOT_REDONE};
use crate::dynamodb::store::attributes::{Attributes, number, string};
use crate::dynamodb::{CancelCode, CancelReason, Item, WriteError};
use crate::event::Envelope;

/// Records that a consumer has processed an event, with a conditional write in the same transaction as the effect.
///
/// # Examples
/// In a transaction of your own, with your own client:
/// ```no_run
/// use aws_sdk_dynamodb::Client;
/// use aws_sdk_dynamodb::types::{TransactWriteItem, Update};
/// use oncebox::dynamodb::WriteError;
/// use oncebox::inbox::{InboxKey, TransactionFailure};
///
/// /// Acknowledge the message after `Ok`, and only then.
/// async fn charge(client: &Client, key: &InboxKey, debit: Update) -> Result<(), Box<dyn std::error::Error>> {
///     let request = client
///         .transact_write_items()
///         .transact_items(key.put()?)
///         .transact_items(TransactWriteItem::builder().update(debit).build());
///     let Err(error) = request.send().await.map_err(WriteError::from) else { return Ok(()) };
///     match key.explain(&error, 0) {
///         TransactionFailure::Duplicate => Ok(()),
///         TransactionFailure::IdReused => Err("another event has this id".into()),
///         // The SDK does not retry a cancelled transaction.
///         TransactionFailure::Retryable => Err("try again".into()),
///         _ => Err(error.into()),
///     }
/// }
/// ```
#[derive(Clone, Debug)]
pub struct InboxKey {
    table: InboxTable,
    pk: String,
    event: Arc<Envelope>,
    processed_at: i64,
    expires_at: i64,
    has_format_1: bool,
}

/// Why a transaction with an [`InboxKey`] failed.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum TransactionFailure {
    /// The consumer has processed this event before, so acknowledge the message.
    Duplicate,
    /// The consumer has processed another event with the same id, so do not acknowledge the message as a duplicate.
    IdReused,
    /// The conditions of the actions at these positions were false.
    ConditionFailed(Vec<usize>),
    /// The transaction is invalid and will never succeed.
    Rejected,
    /// Nothing was written because of conflicts or throttling, or because an action does not fit the present item. Try
    /// again.
    Retryable,
    /// The transaction may have been applied, so try again with the same token.
    OutcomeUnknown,
}

impl InboxKey {
    /// Creates the key of an event for `consumer`. The row expires `window` after `now`, or after the event's own time
    /// if that is later.
    ///
    /// Two consumers of one event need different names. `window` must be longer than the time after which the event can
    /// be redelivered; see [`Retention`](super::Retention).
    #[must_use]
    pub fn new(
        table: impl Into<String>,
        consumer: &str,
        envelope: &Envelope,
        now: Timestamp,
        window: Duration,
    ) -> Self {
        Self::in_table(InboxTable::new(table.into()), consumer, envelope, now, window)
    }

    /// Creates the key like [`new`](Self::new), for a table with its own key and TTL names.
    ///
    /// It is one row, so it does not find a row that was written before a change to the layout
    /// [`Spread`](super::InboxLayout::Spread), or one in an inbox that the table [replaces](InboxTable::replacing_format_1).
    #[must_use]
    pub fn in_table(table: InboxTable, consumer: &str, envelope: &Envelope, now: Timestamp, window: Duration) -> Self {
        Self::of_shared(table, consumer, Arc::new(envelope.clone()), now, window)
    }

    /// Creates the key like [`new`](Self::new), for an inbox of stored format 1, whose `pk` is the event and whose `sk` is
    /// the consumer. The other constructors do not find the rows of such a table.
    ///
    /// While you replace that inbox, put the keys of both tables into each transaction, and let both
    /// [`explain`](Self::explain) a failure. The event is a duplicate if one of them says so.
    #[must_use]
    pub fn in_format_1(
        table: impl Into<String>,
        consumer: &str,
        envelope: &Envelope,
        now: Timestamp,
        window: Duration,
    ) -> Self {
        Self { has_format_1: true, ..Self::new(table, consumer, envelope, now, window) }
    }

    pub(crate) fn of_shared(
        table: InboxTable,
        consumer: &str,
        event: Arc<Envelope>,
        now: Timestamp,
        window: Duration,
    ) -> Self {
        let window = i64::try_from(window.as_secs()).unwrap_or(i64::MAX);
        let occurred_at = event.age_counts_from().unwrap_or(now);
        Self {
            table,
            pk: [consumer, "#", &event.key()].concat(),
            event,
            processed_at: now.as_millisecond(),
            expires_at: occurred_at.max(now).as_second().saturating_add(window),
            has_format_1: false,
        }
    }

    /// Returns the table.
    #[must_use]
    pub fn table(&self) -> &str {
        self.table.name()
    }

    pub(crate) fn partition_key(&self) -> &str {
        &self.pk
    }

    /// Returns the primary key of the row.
    #[must_use]
    pub fn item_key(&self) -> Item {
        if self.has_format_1 {
            return format1::row_key(&self.pk);
        }
        let mut key = self.table.item_key(&self.pk);
        self.table.rows().convert(&mut key);
        key
    }

    /// Returns the action for your transaction, which fails if the key exists.
    ///
    /// # Errors
    /// The SDK cannot fail to build a complete put.
    pub fn put(&self) -> Result<TransactWriteItem, BuildError> {
        self.put_with(None, None, false)
    }

    /// Returns the key with another time of processing, in epoch milliseconds.
    pub(crate) fn processed_at(self, processed_at: i64) -> Self {
        Self { processed_at, ..self }
    }

    /// Returns the action of a consumer, with the `mark` of its latest restore. A redo replaces a row that lacks this mark.
    pub(crate) fn put_with(
        &self,
        receipt: Option<&Receipt>,
        mark: Option<i64>,
        is_redo: bool,
    ) -> Result<TransactWriteItem, BuildError> {
        let attributes = [
            (row::PROCESSED_AT, number(self.processed_at)),
            (row::EVENT_TYPE, string(&self.event.event_type)),
            (row::CONTENT_HASH, string(self.event.content_hash())),
        ];
        let mut put = self.table.put(&self.pk, self.expires_at, attributes)?;
        self.table.rows().convert(&mut put.item);
        if self.has_format_1 {
            put.item.extend(self.item_key());
        }
        put.item.extend(receipt.map(|receipt| (row::RECEIPT.to_owned(), string(receipt.to_json()))));
        put.item.extend(mark.map(|mark| (row::RESTORE.to_owned(), number(mark))));
        if let Some(mark) = mark.filter(|_| is_redo) {
            (put.condition_expression, put.expression_attribute_names) = (Some(NOT_REDONE.to_owned()), None);
            put.expression_attribute_values = Some([(":restore".to_owned(), number(mark))].into());
        }
        Ok(TransactWriteItem::builder().put(put).build())
    }

    /// Returns a check that fails if the key exists.
    pub(crate) fn check_absent(&self) -> ConditionCheckBuilder {
        self.table.check_absent(&self.pk)
    }

    /// Explains why the transaction failed, where `index` is the position of this key's action.
    #[must_use]
    pub fn explain(&self, error: &WriteError, index: usize) -> TransactionFailure {
        // If the table lacks the sort key of format 1, the row that exists can be that of another consumer.
        if self.has_format_1 && error.item(index).is_some_and(|row| row.get("sk") != self.item_key().get("sk")) {
            return TransactionFailure::Rejected;
        }
        // An existing key decides, whatever stopped the other actions.
        if error.condition_failed(index) { self.compare(error.item(index)) } else { TransactionFailure::new(error) }
    }

    /// Compares a stored row with this event: a duplicate, or another event with the same id.
    pub(crate) fn compare(&self, row: Option<&Item>) -> TransactionFailure {
        let mut row = row.cloned();
        row.iter_mut().for_each(make_plain);
        let row = row.as_ref();
        match row.and_then(|row| row.string(row::CONTENT_HASH)) {
            Some(hash) if self.event.contradicts(&hash) => TransactionFailure::IdReused,
            None if row.is_some_and(|row| BodyHash::of(&self.event).contradicts(row)) => TransactionFailure::IdReused,
            _ => TransactionFailure::Duplicate,
        }
    }
}

impl TransactionFailure {
    /// Explains why a transaction failed that has no inbox key.
    pub(crate) fn new(error: &WriteError) -> Self {
        match error {
            WriteError::Cancelled(reasons) => Self::from_reasons(reasons),
            WriteError::Rejected { .. } => Self::Rejected,
            WriteError::Unavailable { .. } => Self::Retryable,
            WriteError::OutcomeUnknown { .. } => Self::OutcomeUnknown,
        }
    }

    /// Any other code than a false condition is retried. It can depend on the item, such as an attribute that another
    /// event creates.
    fn from_reasons(reasons: &[CancelReason]) -> Self {
        let mut failed = Vec::new();
        for (position, reason) in reasons.iter().enumerate() {
            match reason.code {
                CancelCode::None => {}
                CancelCode::ConditionalCheckFailed => failed.push(position),
                _ => return Self::Retryable,
            }
        }
        if failed.is_empty() { Self::Retryable } else { Self::ConditionFailed(failed) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::dynamodb::store::attributes::strings;
    use CancelCode::{
        ConditionalCheckFailed as Failed, ItemCollectionSizeLimitExceeded, None as Clean,
        ProvisionedThroughputExceeded, ThrottlingError, TransactionConflict as Conflict, ValidationError,
    };

    fn key() -> InboxKey {
        let body = r#"{"specversion":"1.0","id":"42","source":"/shop","type":"OrderPlaced","data":{}}"#;
        InboxKey::new("inbox", "billing", &Envelope::parse(body).unwrap(), Timestamp::UNIX_EPOCH, Duration::ZERO)
    }

    fn explain(codes: &[CancelCode]) -> TransactionFailure {
        key().explain(&WriteError::Cancelled(codes.iter().cloned().map(CancelReason::new).collect()), 0)
    }

    #[test]
    fn an_existing_inbox_key_means_duplicate_whatever_else_failed() {
        for codes in [[Failed, Clean, Clean], [Failed, Conflict, Clean], [Failed, ValidationError, Clean]] {
            assert_eq!(explain(&codes), TransactionFailure::Duplicate, "{codes:?}");
        }
    }

    #[test]
    fn other_reasons_are_explained_by_position() {
        assert_eq!(explain(&[Clean, Failed, Clean]), TransactionFailure::ConditionFailed(vec![1]));
        assert_eq!(explain(&[Clean, Clean, Failed]), TransactionFailure::ConditionFailed(vec![2]));
        for codes in [
            [Conflict, Clean, Clean],
            [Clean, ProvisionedThroughputExceeded, Clean],
            [Clean, Clean, ThrottlingError],
            [Clean, Failed, Conflict],
            [Clean, ValidationError, Clean],
            [Clean, Failed, ItemCollectionSizeLimitExceeded],
        ] {
            assert_eq!(explain(&codes), TransactionFailure::Retryable, "{codes:?}");
        }
    }

    #[test]
    fn missing_or_unknown_reasons_are_never_a_duplicate() {
        for codes in [vec![], vec![Clean; 3], vec![Clean, CancelCode::Other("New".into()), Clean]] {
            assert_eq!(explain(&codes), TransactionFailure::Retryable, "{codes:?}");
        }
    }

    #[test]
    fn the_inbox_key_can_have_any_position() {
        let error = WriteError::Cancelled([Failed, Clean, Failed].map(CancelReason::new).into());
        assert_eq!(key().explain(&error, 2), TransactionFailure::Duplicate);
        assert_eq!(key().explain(&error, 1), TransactionFailure::ConditionFailed(vec![0, 2]));
    }

    #[test]
    fn another_content_hash_is_another_event() {
        let stored = |hash: &str| {
            let item = strings([(row::CONTENT_HASH, hash)]);
            WriteError::Cancelled(vec![CancelReason { code: Failed, item: Some(item) }])
        };
        assert_eq!(key().explain(&stored("1:other"), 0), TransactionFailure::IdReused);
        assert_eq!(key().explain(&stored(&key().event.content_hash()), 0), TransactionFailure::Duplicate);
    }
}
