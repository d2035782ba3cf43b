//! The rows of the quarantine table.
//!
//! # Stored form
//! | Attribute | Meaning |
//! |---|---|
//! | `pk`, `sk` | The owner with the event's key, and a hash of the event's content. A body that is not an event has the queue's ARN and the message id instead of a key. |
//! | `owner` | The consumer, or the function name of the relay or the sweeper. |
//! | `reason`, `detail` | Why the message is here, and the error. |
//! | `body`, `body_parts` | The message. A body above 350 KB has more rows: `{sk}#001`, `{sk}#002` and so on. |
//! | `message_attributes`, `message_attributes_parts` | Optional: the message attributes as JSON. Above 16 KB, they have the rows `{sk}#a000` and so on. |
//! | `decoded_hash` | The inbox's `content_hash`, if only the consumer can decode the body. |
//! | `inbox_days` | The consumer's inbox window, if the message has several events, or an event without a time. |
//! | `undated_since` | When the message first arrived, if it has an event without a time. A redrive sends this time as the message attribute `oncebox.first_arrival`. A message that has ten attributes of its own loses that age in a redrive. |
//! | `received_from` | The ARN of the queue, or the name of the outbox table. |
//! | `destinations` | The destinations that have not accepted an outbox row. |
//! | `event_key`, `event_type`, `aggregate_id`, `message_id`, `message_group`, `traceparent` | Copied from the event and its message. |
//! | `first_failed_at`, `last_failed_at`, `receive_count` | When the message failed, and how often SQS delivered it. |

use std::sync::Arc;

use aws_sdk_dynamodb::error::BuildError;
use aws_sdk_dynamodb::types::{AttributeValue, Delete, Put, TransactWriteItem};

use super::message::{Age, MAX_INLINE_ATTRIBUTES, MAX_PART};
use super::{QuarantinedMessage, Reason};
use crate::dynamodb::store::attributes::{Attributes, UpdateExpression, number, string, strings};
use crate::dynamodb::{Database, Item, StoreError, WriteError};
use crate::inbox::format1::upgrade_quarantined;
use crate::time::Deadline;

/// Bytes of the error message that are kept.
const MAX_DETAIL: usize = 16_384;
/// Bytes that are kept of every other text.
const MAX_TEXT: usize = 2048;

/// The attributes of a quarantine row.
pub(crate) mod names {
    /// Partition key: `{owner}#{event key}`, or `{owner}#{received_from}#{message id}`.
    pub(crate) const PK: &str = "pk";
    /// Sort key: a hash of the body, to which rows with parts of a large body add `#` and the number of the part.
    pub(crate) const SK: &str = "sk";
    /// Partition key of the index `by_owner`, which parts do not have.
    pub(crate) const OWNER: &str = "owner";
    /// Epoch milliseconds. Sort key of the index `by_owner`.
    pub(crate) const LAST_FAILED_AT: &str = "last_failed_at";
    pub(crate) const FIRST_FAILED_AT: &str = "first_failed_at";
    pub(crate) const RECEIVED_FROM: &str = "received_from";
    pub(crate) const EVENT_KEY: &str = "event_key";
    pub(crate) const MESSAGE_ID: &str = "message_id";
    pub(crate) const EVENT_TYPE: &str = "event_type";
    pub(crate) const AGGREGATE_ID: &str = "aggregate_id";
    pub(crate) const MESSAGE_GROUP: &str = "message_group";
    pub(crate) const REASON: &str = "reason";
    pub(crate) const DETAIL: &str = "detail";
    pub(crate) const RECEIVE_COUNT: &str = "receive_count";
    pub(crate) const TRACEPARENT: &str = "traceparent";
    pub(crate) const DESTINATIONS: &str = "destinations";
    pub(crate) const BODY: &str = "body";
    /// The number of rows with parts of the body, if it is too large for one row.
    pub(crate) const BODY_PARTS: &str = "body_parts";
    /// JSON, which can have parts as the body can.
    pub(crate) const MESSAGE_ATTRIBUTES: &str = "message_attributes";
    pub(crate) const MESSAGE_ATTRIBUTES_PARTS: &str = "message_attributes_parts";
    pub(crate) const DECODED_HASH: &str = "decoded_hash";
    pub(crate) const INBOX_DAYS: &str = "inbox_days";
    /// Epoch milliseconds.
    pub(crate) const UNDATED_SINCE: &str = "undated_since";
}

/// A text that moves to rows of its own if it is too large for the row of its message.
struct LargeText {
    name: &'static str,
    /// The attribute with the number of these rows.
    parts_name: &'static str,
    /// What their sort keys have before their numbers.
    prefix: &'static str,
    max_inline: usize,
}

const BODY: LargeText =
    LargeText { name: names::BODY, parts_name: names::BODY_PARTS, prefix: "#", max_inline: MAX_PART };
const ATTRIBUTES: LargeText = LargeText {
    name: names::MESSAGE_ATTRIBUTES,
    parts_name: names::MESSAGE_ATTRIBUTES_PARTS,
    prefix: "#a",
    max_inline: MAX_INLINE_ATTRIBUTES,
};

impl LargeText {
    /// Returns the parts that need rows of their own.
    fn parts<'a>(&self, text: &'a str) -> Vec<&'a str> {
        if text.len() > self.max_inline { split(text) } else { Vec::new() }
    }

    fn part_key(&self, entry: &EntryKey, number: usize) -> EntryKey {
        EntryKey { pk: entry.pk.clone(), sk: format!("{}{}{number:03}", entry.sk, self.prefix) }
    }
}

/// The quarantine table, with the string keys `pk` and `sk`, and an index `by_owner` on `owner` and `last_failed_at`.
#[derive(Debug, Clone)]
pub struct Quarantine {
    pub(crate) database: Database,
    pub(crate) table: Arc<str>,
}

/// A message in the quarantine table.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Entry {
    /// The primary key of the entry.
    pub key: EntryKey,
    /// The message.
    pub message: QuarantinedMessage,
    /// When the message failed first, in epoch milliseconds.
    pub first_failed_at: i64,
    /// When the message failed last, in epoch milliseconds.
    pub last_failed_at: i64,
}

/// The primary key of an `Entry`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EntryKey {
    /// Partition key.
    pub pk: String,
    /// Sort key.
    pub sk: String,
}

/// The quarantine table could not be read or written.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum QuarantineError {
    /// A row is incomplete.
    #[error("the quarantine row has no valid {0:?}")]
    Unreadable(&'static str),
    /// The message failed again after it was read, so it stays in quarantine.
    #[error("the message failed again in the meantime and stays in quarantine")]
    FailedAgain,
    /// The entry was removed, or the message failed again, after the entry was read.
    #[error("the message was removed from quarantine or failed again in the meantime, so it was not replaced")]
    Changed,
    /// The table could not be read.
    #[error("the quarantine table could not be read")]
    Read(#[from] StoreError),
    /// DynamoDB did not confirm a write.
    #[error("the quarantine table did not confirm the write")]
    Write(#[from] WriteError),
    /// The SDK did not build the request.
    #[error("the request to the quarantine table could not be built")]
    Build(#[from] BuildError),
}

impl Quarantine {
    /// Uses `table`.
    #[must_use]
    pub fn new(database: Database, table: impl Into<Arc<str>>) -> Self {
        Self { database, table: table.into() }
    }

    /// Returns one entry, or `None` if it does not exist.
    ///
    /// # Errors
    /// Returns [`QuarantineError::Read`] or [`QuarantineError::Unreadable`].
    pub async fn load(&self, key: &EntryKey) -> Result<Option<Entry>, QuarantineError> {
        let Some(row) = self.database.get(&self.table, key.item()).await? else { return Ok(None) };
        self.entry(key, row).await.map(Some)
    }

    /// Reads the row of a message, and loads its parts.
    pub(crate) async fn entry(&self, key: &EntryKey, row: Item) -> Result<Entry, QuarantineError> {
        let row = upgrade_quarantined(row);
        let body = self.text(&BODY, key, &row).await?.ok_or(QuarantineError::Unreadable(names::BODY))?;
        let message = read(&row, body, self.text(&ATTRIBUTES, key, &row).await?.as_deref())?;
        let time = |name| row.number(name).unwrap_or_default();
        let (first_failed_at, last_failed_at) = (time(names::FIRST_FAILED_AT), time(names::LAST_FAILED_AT));
        Ok(Entry { key: key.clone(), message, first_failed_at, last_failed_at })
    }

    /// Discards an entry, unless the message failed again after the entry was read. If the queue still has that message,
    /// the consumer acknowledges it without running its events.
    ///
    /// # Errors
    /// Returns [`QuarantineError`]. Without a confirmation, the entry may be removed or not.
    pub async fn remove(&self, entry: &Entry, deadline: Deadline) -> Result<(), QuarantineError> {
        self.remove_with(entry, None, deadline).await
    }

    /// Discards an entry in one transaction with other actions.
    pub(crate) async fn remove_with(
        &self,
        entry: &Entry,
        other: Option<TransactWriteItem>,
        deadline: Deadline,
    ) -> Result<(), QuarantineError> {
        self.delete(entry, other.into_iter().chain(self.close_action(&entry.message)?), deadline).await
    }

    /// Removes an entry whose message was sent again.
    pub(crate) async fn remove_redriven(&self, entry: &Entry, deadline: Deadline) -> Result<(), QuarantineError> {
        self.delete(entry, None, deadline).await
    }

    async fn delete(
        &self,
        entry: &Entry,
        other: impl IntoIterator<Item = TransactWriteItem>,
        deadline: Deadline,
    ) -> Result<(), QuarantineError> {
        let mut actions = self.remove_actions(entry, "attribute_not_exists(pk) OR last_failed_at = :last")?;
        actions.extend(other);
        match self.database.transact(&actions, deadline).await {
            Err(error) if error.condition_failed(0) => Err(QuarantineError::FailedAgain),
            other => Ok(other?),
        }
    }

    /// Replaces an entry by a corrected message in one transaction, so that never both are in quarantine. Returns the key of
    /// the new entry, which keeps the time of the first failure. If the queue still has the old message, the consumer
    /// acknowledges it without running its events.
    ///
    /// # Errors
    /// Returns [`QuarantineError::Changed`] if the entry is not as it was read. Without a confirmation, it may be replaced
    /// or not.
    pub async fn replace(
        &self,
        entry: &Entry,
        message: &QuarantinedMessage,
        deadline: Deadline,
    ) -> Result<EntryKey, QuarantineError> {
        let key = EntryKey::new(message);
        let mut actions = if key != entry.key {
            self.remove_actions(entry, "last_failed_at = :last")?
        } else if self.load(&key).await?.is_some_and(|found| found.last_failed_at == entry.last_failed_at) {
            // A transaction can change an item only once.
            Vec::new()
        } else {
            return Err(QuarantineError::Changed);
        };
        actions.extend(self.write_actions(message, entry.first_failed_at)?);
        actions.extend(self.close_action(&entry.message)?);
        match self.database.transact(&actions, deadline).await {
            Err(error) if error.condition_failed(0) => Err(QuarantineError::Changed),
            other => Ok(other.map(|()| key)?),
        }
    }

    /// Returns the actions that remove an entry with the parts of its body. The condition is that of the first one.
    fn remove_actions(&self, entry: &Entry, condition: &str) -> Result<Vec<TransactWriteItem>, BuildError> {
        let delete = |key: EntryKey| Delete::builder().table_name(&*self.table).set_key(Some(key.item()));
        let unchanged = delete(entry.key.clone())
            .condition_expression(condition)
            .expression_attribute_values(":last", number(entry.last_failed_at))
            .build()?;
        let mut deletes = vec![unchanged];
        for (kind, text) in [(BODY, &entry.message.body), (ATTRIBUTES, &entry.message.attributes_json())] {
            for part in 0..kind.parts(text).len() {
                deletes.push(delete(kind.part_key(&entry.key, part)).build()?);
            }
        }
        Ok(deletes.into_iter().map(|delete| TransactWriteItem::builder().delete(delete).build()).collect())
    }

    /// Adds a message, or replaces all but the time of its first failure if it is in quarantine already. Returns the key
    /// of the entry.
    ///
    /// # Errors
    /// Returns [`QuarantineError`], after which the message must be retried.
    pub async fn add(&self, message: &QuarantinedMessage, deadline: Deadline) -> Result<EntryKey, QuarantineError> {
        self.database.transact(&self.add_actions(message)?, deadline).await?;
        Ok(EntryKey::new(message))
    }

    /// Adds a message, after which no further delivery of it runs an event.
    pub(crate) async fn add_and_close(
        &self,
        message: &QuarantinedMessage,
        deadline: Deadline,
    ) -> Result<(), QuarantineError> {
        let mut actions = self.add_actions(message)?;
        actions.extend(self.close_action(message)?);
        Ok(self.database.transact(&actions, deadline).await?)
    }

    /// Returns the actions that add a message: one for the message, and one for each part of a large body.
    ///
    /// # Errors
    /// The SDK cannot fail to build complete actions.
    pub(crate) fn add_actions(&self, message: &QuarantinedMessage) -> Result<Vec<TransactWriteItem>, BuildError> {
        self.write_actions(message, self.database.now().as_millisecond())
    }

    fn write_actions(
        &self,
        message: &QuarantinedMessage,
        first_failed_at: i64,
    ) -> Result<Vec<TransactWriteItem>, BuildError> {
        let key = EntryKey::new(message);
        let now = number(self.database.now().as_millisecond());
        let mut update = UpdateExpression::default()
            .set_if_absent(names::FIRST_FAILED_AT, number(first_failed_at))
            .set(names::LAST_FAILED_AT, now);
        for (name, value) in attributes(message) {
            update = update.set(name, value);
        }
        if let Some(since) = message.age.and_then(|age| age.undated_since) {
            update = update.set_if_absent(names::UNDATED_SINCE, number(since));
        }
        let mut actions = Vec::new();
        for (kind, text) in [(BODY, &message.body), (ATTRIBUTES, &message.attributes_json())] {
            let parts = kind.parts(text);
            update = match parts.len() {
                0 if text.is_empty() && kind.name == ATTRIBUTES.name => update.remove(kind.name),
                0 => update.set(kind.name, string(text)).remove(kind.parts_name),
                count => update.set(kind.parts_name, number(count)).remove(kind.name),
            };
            for (number, part) in parts.into_iter().enumerate() {
                let mut item = kind.part_key(&key, number).item();
                item.insert(kind.name.to_owned(), string(part));
                let put = Put::builder().table_name(&*self.table).set_item(Some(item)).build()?;
                actions.push(TransactWriteItem::builder().put(put).build());
            }
        }
        actions.insert(0, TransactWriteItem::builder().update(update.build(&self.table, key.item())?).build());
        Ok(actions)
    }

    async fn text(&self, kind: &LargeText, key: &EntryKey, row: &Item) -> Result<Option<String>, QuarantineError> {
        let Some(parts) = row.number::<usize>(kind.parts_name) else {
            return Ok(row.string(kind.name).map(|text| text.into_owned()));
        };
        let mut text = String::new();
        for number in 0..parts {
            let part = self.database.get(&self.table, kind.part_key(key, number).item()).await?.unwrap_or_default();
            text.push_str(&part.string(kind.name).ok_or(QuarantineError::Unreadable(kind.name))?);
        }
        Ok(Some(text))
    }
}

impl EntryKey {
    fn new(message: &QuarantinedMessage) -> Self {
        Self { pk: message.partition_key(), sk: message.sort_key() }
    }

    pub(crate) fn item(&self) -> Item {
        strings([(names::PK, &self.pk), (names::SK, &self.sk)])
    }
}

fn attributes(message: &QuarantinedMessage) -> Vec<(&'static str, AttributeValue)> {
    // A text of any length must not make the row too large.
    let short = |text: &str| string(truncate(text, MAX_TEXT));
    let mut attributes = vec![
        (names::OWNER, short(&message.owner)),
        (names::RECEIVED_FROM, short(&message.received_from)),
        (names::MESSAGE_ID, short(&message.message_id)),
        (names::EVENT_TYPE, short(&message.event_type)),
        (names::AGGREGATE_ID, short(&message.aggregate_id)),
        (names::REASON, string(message.reason.as_str())),
        (names::DETAIL, string(truncate(&message.detail, MAX_DETAIL))),
        (names::RECEIVE_COUNT, number(message.receive_count)),
        (names::DESTINATIONS, AttributeValue::L(message.destinations.iter().map(string).collect())),
    ];
    attributes.extend(message.event_key.as_ref().map(|key| (names::EVENT_KEY, string(key))));
    attributes.extend(message.message_group.as_ref().map(|group| (names::MESSAGE_GROUP, short(group))));
    attributes.extend(message.traceparent.as_ref().map(|trace| (names::TRACEPARENT, short(trace))));
    attributes.extend(message.decoded_hash.as_ref().map(|hash| (names::DECODED_HASH, short(hash))));
    attributes.extend(message.age.map(|age| (names::INBOX_DAYS, number(age.inbox_days))));
    attributes
}

fn read(row: &Item, body: String, attributes: Option<&str>) -> Result<QuarantinedMessage, QuarantineError> {
    let optional = |name| row.string(name).map(|text| text.into_owned());
    let required = |name| optional(name).ok_or(QuarantineError::Unreadable(name));
    let destinations = row.get(names::DESTINATIONS).and_then(|value| value.as_l().ok());
    Ok(QuarantinedMessage {
        owner: required(names::OWNER)?,
        received_from: required(names::RECEIVED_FROM)?,
        event_key: optional(names::EVENT_KEY),
        message_id: required(names::MESSAGE_ID)?,
        event_type: required(names::EVENT_TYPE)?,
        aggregate_id: required(names::AGGREGATE_ID)?,
        message_group: optional(names::MESSAGE_GROUP),
        reason: Reason::parse(&required(names::REASON)?).ok_or(QuarantineError::Unreadable(names::REASON))?,
        detail: required(names::DETAIL)?,
        receive_count: row.number(names::RECEIVE_COUNT).ok_or(QuarantineError::Unreadable(names::RECEIVE_COUNT))?,
        traceparent: optional(names::TRACEPARENT),
        destinations: destinations.into_iter().flatten().filter_map(|name| name.as_s().ok().cloned()).collect(),
        body,
        attributes: serde_json::from_str(attributes.unwrap_or("{}"))
            .map_err(|_| QuarantineError::Unreadable(names::MESSAGE_ATTRIBUTES))?,
        decoded_hash: optional(names::DECODED_HASH),
        age: row
            .number(names::INBOX_DAYS)
            .map(|inbox_days| Age { inbox_days, undated_since: row.number(names::UNDATED_SINCE) }),
        is_replaceable: false,
    })
}

/// Splits a body into parts of at most [`MAX_PART`] bytes.
fn split(body: &str) -> Vec<&str> {
    let mut parts = Vec::new();
    let mut rest = body;
    while rest.len() > MAX_PART {
        let part = truncate(rest, MAX_PART);
        parts.push(part);
        rest = rest.get(part.len()..).unwrap_or_default();
    }
    parts.push(rest);
    parts
}

/// Returns the first `max` bytes of `text`, or a few less to end between two characters.
pub(crate) fn truncate(text: &str, max: usize) -> &str {
    text.get(..text.floor_char_boundary(max)).unwrap_or(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_body_is_split_between_characters() {
        let body = "ü".repeat(MAX_PART);
        let parts = split(&body);
        assert_eq!(parts.len(), 2);
        assert!(parts.iter().all(|part| part.len() <= MAX_PART));
        assert_eq!(parts.concat(), body);
        assert_eq!(split(""), [""]);
    }
}
