//! What remains of a timer that has fired, so that it can be cancelled until a consumer commits its event.
//!
//! * The *fired row* replaces the timer's row. It has the event's id in `fired_id`, and is outside the index. `schedule` and `cancel`
//!   replace or delete it like any other row, without reading it.
//! * The event's extension `firedtimer` names that row.
//! * The *mark* says that a consumer has claimed the event while the row still had its id.
//!
//! `engine/claim.rs` has the consumer's part.
//!
//! # Stored form
//! A timer that fires keeps its row, without the event and outside the index. A timer that is due when it is set gets
//! such a row at once.
//!
//! | Row | Attributes |
//! |---|---|
//! | A fired timer | `pk`, `sk`, `event_type`, `fired_id` with the id of the event, `fired_at` and `expires_at` |
//! | The mark of a claim | `pk` is `#claim#{event id}`, and `sk` is `claim`. It also has `expires_at`. |
//!
//! The event has the extension `firedtimer`. It is JSON with the event's `id`, the `table` as account, Region and name,
//! the row's `key`, and `expires` in epoch seconds, which is 90 days after the firing. Both rows expire a day later. A
//! consumer ignores the extension if it has expired, or names another event or table. An account or a Region that is
//! unknown matches any other.
//!
//! The inbox row of a cancelled event has `"no_writes":true` and `"cancelled":true` in its receipt.

use std::time::Duration;

use aws_sdk_dynamodb::error::BuildError;
use aws_sdk_dynamodb::types::{AttributeValue, ConditionCheck, Put, TransactWriteItem};
use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use super::row::{MAX_KEY_BYTES, Scheduling, names};
use crate::dynamodb::store::attributes::{Attributes, UpdateExpression, number, string, strings};
use crate::dynamodb::store::check_size;
use crate::dynamodb::store::place::Place;
use crate::dynamodb::{Item, WriteError};
use crate::event::Envelope;
use crate::event::extensions::FIRED_TIMER;
use crate::outbox::head::position;
use crate::outbox::names::{BODY, COMMIT_POSITION, CREATED_AT, EVENT_TYPE, EXPIRES_AT, PK, REGION, ROUTE, SK};
use crate::outbox::{Routes, Row};
use crate::time::Deadline;

/// For how long a consumer checks the timer of an event. It is the default inbox window.
const CHECKED_FOR: Duration = Duration::from_hours(90 * 24);
/// How many seconds longer the fired row and the mark stay, which covers every invocation and the error of clocks.
const KEPT_LONGER: i64 = 24 * 3600;
/// Begins the partition key of a mark. That of a timer begins with an aggregate type, which is never empty.
pub(crate) const MARK_PREFIX: &str = "#claim#";

/// The value of the extension `firedtimer`, as JSON.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct FiredTimer {
    /// The id of the event. In format 9, handlers have copied the extension to the events that they emitted.
    id: String,
    table: Place,
    /// `pk` and `sk` of the row.
    key: (String, String),
    /// Epoch seconds.
    expires: i64,
}

impl FiredTimer {
    /// Adds the extension to the event of the timer with this `key`, or returns why the outbox or a destination in `routes` would
    /// reject the event with it.
    pub(crate) fn announce(
        event: &Row,
        key: &Item,
        table: Place,
        routes: Option<&Routes>,
        now: Timestamp,
    ) -> Result<(Row, Self), String> {
        let mut envelope = Envelope::parse(&event.body).map_err(|error| error.to_string())?;
        let text = |name| key.string(name).unwrap_or_default().into_owned();
        let expires = Deadline::after(now, CHECKED_FOR).instant().as_second();
        let timer = Self { id: envelope.id.clone(), table, key: (text(PK), text(SK)), expires };

        envelope.extensions.insert(FIRED_TIMER, serde_json::to_string(&timer).map_err(|error| error.to_string())?);
        let event = Row { body: envelope.to_json().map_err(|error| error.to_string())?, ..event.clone() };
        routes.map_or(Ok(()), |routes| routes.check(&event))?;
        // The row also needs room for the flag that a head gives it.
        let mut flagged = event.put("outbox")?;
        if let Some(put) = &mut flagged.put {
            put.item.insert(COMMIT_POSITION.to_owned(), string(position(&event.event_id, 0)));
        }
        check_size(&[flagged])?;
        Ok((event, timer))
    }

    /// Returns the timer that has fired an event, if it is in `table` and can still be checked.
    pub(crate) fn of(event: &Envelope, table: &str, now: Timestamp) -> Option<Self> {
        let timer: Self = serde_json::from_str(event.extensions.get(FIRED_TIMER)?).ok()?;
        let fits = |text: &str, max| (1..=max).contains(&text.len());
        let (pk, sk) = &timer.key;
        let has_keys = fits(pk, MAX_KEY_BYTES.0) && fits(sk, MAX_KEY_BYTES.1) && fits(&timer.id, MAX_KEY_BYTES.1);
        let is_own = timer.id == event.id && timer.table.is_same(&Place::of(table));
        (has_keys && is_own && now.as_second() < timer.expires).then_some(timer)
    }

    pub(crate) fn row_key(&self) -> Item {
        strings([(PK, &self.key.0), (SK, &self.key.1)])
    }

    pub(crate) fn mark_key(&self) -> Item {
        mark_key(&self.id)
    }

    /// Returns whether the timer's row has the event's id. The row that still waits counts too, because a read can find it while
    /// DynamoDB applies the transaction that fires it.
    pub(crate) fn is_in(&self, row: &Item) -> bool {
        [names::FIRED_ID, names::EVENT_ID].into_iter().any(|name| row.string(name).is_some_and(|id| id == self.id))
    }

    /// Returns the condition that [`is_in`](Self::is_in) is true.
    pub(crate) fn row_has_id(&self) -> Condition {
        Condition("fired_id = :id OR event_id = :id", Some(self.id.clone()))
    }

    pub(crate) fn row_lacks_id(&self) -> Condition {
        Condition("NOT (fired_id = :id OR event_id = :id)", Some(self.id.clone()))
    }

    /// Returns the action that turns a waiting row into the fired row, if it still has this scheduling.
    pub(crate) fn update(&self, waiting: &Item, table: &str, now: Timestamp) -> Result<TransactWriteItem, WriteError> {
        let removed =
            [BODY, CREATED_AT, REGION, ROUTE, names::EVENT_ID, names::DUE_AT, names::DUE_SHARD, names::PROBLEM];
        let update = removed.into_iter().fold(UpdateExpression::default(), UpdateExpression::remove);
        let update = self.attributes(now).into_iter().fold(update, |update, (name, value)| update.set(name, value));
        Ok(TransactWriteItem::builder().update(Scheduling::of(waiting).update(table, update)?).build())
    }

    /// Returns the action that puts the fired row of a timer that is due when it is set.
    pub(super) fn put(&self, event_type: &str, table: &str, now: Timestamp) -> Result<TransactWriteItem, BuildError> {
        let attributes = self.attributes(now).into_iter().chain([(EVENT_TYPE, string(event_type))]);
        put(table, self.row_key(), attributes)
    }

    /// Returns the action that puts the mark. Several consumers can put the same one.
    pub(crate) fn put_mark(&self, table: &str) -> Result<TransactWriteItem, BuildError> {
        put(table, self.mark_key(), [self.time_to_live()])
    }

    fn attributes(&self, now: Timestamp) -> [(&'static str, AttributeValue); 3] {
        [(names::FIRED_ID, string(&self.id)), (names::FIRED_AT, number(now.as_millisecond())), self.time_to_live()]
    }

    fn time_to_live(&self) -> (&'static str, AttributeValue) {
        (EXPIRES_AT, number(self.expires.saturating_add(KEPT_LONGER)))
    }
}

/// A condition on an item with the partition key `pk`, and the value of its `:id`.
pub(crate) struct Condition(&'static str, Option<String>);

impl Condition {
    pub(crate) const IS_MISSING: Self = Self("attribute_not_exists(pk)", None);

    /// Returns the action that checks an item.
    pub(crate) fn check(self, table: &str, key: Item) -> Result<TransactWriteItem, BuildError> {
        let (condition, values) = self.into_parts();
        let check = ConditionCheck::builder().table_name(table).set_key(Some(key));
        let check = check.set_condition_expression(condition).set_expression_attribute_values(values);
        Ok(TransactWriteItem::builder().condition_check(check.build()?).build())
    }

    /// Gives the condition to the put or the delete of a timer.
    pub(crate) fn add_to(self, change: &mut TransactWriteItem) {
        if let Some(put) = &mut change.put {
            (put.condition_expression, put.expression_attribute_values) = self.into_parts();
        } else if let Some(delete) = &mut change.delete {
            (delete.condition_expression, delete.expression_attribute_values) = self.into_parts();
        }
    }

    fn into_parts(self) -> (Option<String>, Option<Item>) {
        (Some(self.0.to_owned()), self.1.map(|id| strings([(":id", &id)])))
    }
}

pub(crate) fn mark_key(event_id: &str) -> Item {
    strings([(PK, &format!("{MARK_PREFIX}{event_id}")), (SK, "claim")])
}

fn put(
    table: &str,
    mut item: Item,
    attributes: impl IntoIterator<Item = (&'static str, AttributeValue)>,
) -> Result<TransactWriteItem, BuildError> {
    item.extend(attributes.into_iter().map(|(name, value)| (name.to_owned(), value)));
    Ok(TransactWriteItem::builder().put(Put::builder().table_name(table).set_item(Some(item)).build()?).build())
}
