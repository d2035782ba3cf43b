//! The row of a timer: an event that waits in a table of its own, because the relay would publish it from the outbox.
//!
//! The key of the row is the aggregate, the event type and the timer's name. Scheduling is therefore an unconditional put,
//! and cancelling an unconditional delete. The index `due` orders the rows of each shard by their due time.
//!
//! # Stored form
//! | Attribute | Meaning |
//! |---|---|
//! | `pk`, `sk` | `{aggregate type}#{aggregate id}`, and `{event type}#{name}`. A name has 1 to 256 bytes. |
//! | `due_at` | When the timer fires, at most 100 years after it was scheduled. |
//! | `due_shard` | 0 to 15, from a hash of the key. A row that cannot be fired moves to shard 16. |
//! | `event_id` | The id of the event, which is new for each scheduling. The timer's outbox row gets another id as its `sk`, which the relay logs. `trace` and `replay` accept both. |
//! | `body`, `route`, `event_type`, `region` | As in the outbox. The event's `time` is the due time, and it has no `sequence`. |
//! | `created_at` | When the timer was scheduled. |
//! | `problem` | Only in shard 16: why the row cannot be fired. |
//!
//! An event's `hops` count the handlers in a row that have led to it, so that a consumer can stop an endless loop. A
//! timer adds a hop only if it has no delay, or is due less than a second after its cause.
//!
//! The event of a timer that was set in the past has two more extensions. `timersetat` is the time of the commit, from
//! which the event's age counts. `timerchain` has the timer's due time and hops, and the events that its handler emits
//! inherit this extension.

use aws_sdk_dynamodb::types::{Delete, Put, TransactWriteItem, Update};
use sha2::{Digest, Sha256};

use crate::dynamodb::store::attributes::{UpdateExpression, number, string, strings};
use crate::dynamodb::{Item, WriteError};
use crate::effect::TimerKey;
use crate::event::identity::escape_hash_sign;
use crate::outbox::Row;

/// The attributes that an outbox row does not have.
pub(crate) mod names {
    pub(crate) use crate::dynamodb::store::{DUE_AT, DUE_SHARD};

    /// The id of the event, which is new for each scheduling.
    pub(crate) const EVENT_ID: &str = "event_id";
    /// Replaces it when the timer has fired.
    pub(crate) const FIRED_ID: &str = "fired_id";
    /// Epoch milliseconds.
    pub(crate) const FIRED_AT: &str = "fired_at";
    /// Why the timer cannot be fired. Only rows in the shard of damaged timers have it.
    pub(crate) const PROBLEM: &str = "problem";
}

/// A partition of the index takes 1,000 writes a second.
const SHARDS: u8 = 16;
/// The last shard has the rows that cannot be fired, so that they are not in front of the others.
pub(crate) const DAMAGED_SHARD: u8 = SHARDS;

const MAX_NAME_BYTES: usize = 256;
/// Bytes in a partition key and in a sort key (DynamoDB constraints, "Partition keys and sort keys").
pub(super) const MAX_KEY_BYTES: (usize, usize) = (2048, 1024);

impl TimerKey {
    fn sort_key(&self) -> String {
        format!("{}#{}", escape_hash_sign(&self.event_type), self.name)
    }

    pub(crate) fn item(&self) -> Item {
        strings([(crate::outbox::names::PK, &self.aggregate), (crate::outbox::names::SK, &self.sort_key())])
    }

    /// Returns what is wrong with the key, without quoting name or id.
    pub(super) fn check(&self) -> Result<(), String> {
        if !(1..=MAX_NAME_BYTES).contains(&self.name.len()) {
            return Err(format!("has a name of {} bytes; use 1 to {MAX_NAME_BYTES}", self.name.len()));
        }
        if self.aggregate.split_once('#').is_none_or(|(_, id)| id.is_empty()) {
            return Err("has an empty aggregate id".to_owned());
        }
        if self.aggregate.len() > MAX_KEY_BYTES.0 || self.sort_key().len() > MAX_KEY_BYTES.1 {
            return Err("has an aggregate id or a type that is too long for a key of DynamoDB; shorten it".to_owned());
        }
        Ok(())
    }

    /// Returns the row in which `event` waits until `due_at`, in epoch milliseconds.
    pub(super) fn row(&self, event: &Row, event_id: &str, due_at: i64) -> Item {
        let hash = Sha256::new().chain_update(&self.aggregate).chain_update(self.sort_key()).finalize();
        let shard = hash.first().map_or(0, |byte| byte % SHARDS);
        let own =
            [(names::EVENT_ID, string(event_id)), (names::DUE_SHARD, number(shard)), (names::DUE_AT, number(due_at))];
        let mut item = self.item();
        item.extend(event.content().chain(own).map(|(name, value)| (name.to_owned(), value)));
        item
    }
}

/// Returns the primary key of a timer's or an outbox row, even an incomplete one, or of its entry in an index.
pub(crate) fn key_of(row: &Item) -> Item {
    let attribute = |name: &str| Some((name.to_owned(), row.get(name)?.clone()));
    [crate::outbox::names::PK, crate::outbox::names::SK].into_iter().filter_map(attribute).collect()
}

/// Returns the due time of a row or of its entry in the index, in epoch milliseconds. Another program can have written a
/// fraction.
#[expect(clippy::cast_possible_truncation, reason = "the conversion saturates")]
pub(crate) fn due_at(row: &Item) -> Option<i64> {
    Some(row.get(names::DUE_AT)?.as_n().ok()?.parse::<f64>().ok()?.ceil() as i64)
}

/// What shows that a timer has not fired, been cancelled or been rescheduled since its row was read.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Scheduling {
    pub(crate) key: Item,
    /// The row's values of [`Self::NAMES`] and its `fired_id`, by their placeholders. A damaged row can lack them.
    values: Item,
}

impl Scheduling {
    /// The id does not suffice, because a replay gives the timer of a `Change` the same one again.
    const NAMES: [&str; 2] = [names::EVENT_ID, crate::outbox::names::CREATED_AT];

    pub(crate) fn of(row: &Item) -> Self {
        let value = |name| Some((format!(":{name}"), row.get(name)?.clone()));
        Self { key: key_of(row), values: Self::NAMES.into_iter().chain([names::FIRED_ID]).filter_map(value).collect() }
    }

    fn condition(&self) -> String {
        let is_unchanged = |name| match format!(":{name}") {
            value if self.values.contains_key(&value) => format!("{name} = {value}"),
            _ => format!("attribute_exists(pk) AND attribute_not_exists({name})"),
        };
        // Only `fired_id` tells a fired row from another one, and from a damaged row.
        let fired_id = (!self.values.contains_key(":event_id")).then_some(names::FIRED_ID);
        Vec::from_iter(Self::NAMES.into_iter().chain(fired_id).map(is_unchanged)).join(" AND ")
    }

    /// Returns an update that applies only to this scheduling.
    pub(crate) fn update(&self, table: &str, update: UpdateExpression) -> Result<Update, WriteError> {
        let values = self.values.iter().map(|(name, value)| (name.as_str(), value.clone()));
        update.only_if(&self.condition(), values).build(table, self.key.clone()).map_err(not_built)
    }

    /// Returns the action that replaces the row, if it still has this scheduling.
    pub(super) fn replace(self, mut put: Put) -> TransactWriteItem {
        put.condition_expression = Some(self.condition());
        put.expression_attribute_values = Some(self.values);
        TransactWriteItem::builder().put(put).build()
    }

    /// Returns the action that deletes the row, if it still has this scheduling.
    pub(crate) fn delete(&self, table: &str) -> Result<TransactWriteItem, WriteError> {
        let delete = Delete::builder()
            .table_name(table)
            .set_key(Some(self.key.clone()))
            .condition_expression(self.condition())
            .set_expression_attribute_values((!self.values.is_empty()).then(|| self.values.clone()))
            .build();
        Ok(TransactWriteItem::builder().delete(delete.map_err(not_built)?).build())
    }
}

/// The SDK cannot fail to build a complete action.
pub(crate) fn not_built(error: impl Into<crate::Error>) -> WriteError {
    WriteError::Unavailable { code: "request".to_owned(), source: error.into() }
}
