use std::fmt::Display;
use std::sync::{Arc, OnceLock};

use aws_sdk_dynamodb::types::{AttributeValue, Update};
use serde::Serialize;

use super::OnConditionFailed;
use super::applied_ids::{AppliedIds, MeasuredItems, PREFIX, Room};
use super::conditional::{ConditionalEffect, Existing, WriteKind, Writer};
use super::due::Due;
use super::item_update::ItemUpdate;
use super::outgoing::Outgoing;
use crate::dynamodb::store::ConditionalWrite;
use crate::dynamodb::store::attributes::UpdateExpression;
use crate::dynamodb::store::{Checksum, Footprint, item_bytes};
use crate::dynamodb::table::Orderings;
use crate::dynamodb::{Item, NotAnItem, to_item};
use crate::event::{Emit, Event};

/// The size from which a busy item gets no more ids, because inbox rows remember its events.
const MAX_BYTES_WITH_INBOX: usize = 32 * 1024;
/// The size from which a busy item is not changed without an inbox row: half of what DynamoDB allows.
const MAX_BYTES_WITHOUT_INBOX: usize = 200 * 1024;

/// Changes one existing item once per event.
///
/// If the item does not exist, the message is retried, because another event can still create it. The item's key must
/// follow from the event alone, so a handler with [`Reads`](super::Reads) cannot return a change. Do not read through the
/// consumer's state either.
///
/// The event is remembered in the inbox, and also in an attribute of the item such as `applied_by_billing_2027_01`. Each
/// event adds 16 bytes there, which a later change removes after the inbox window. Once a busy item has 32 KB, it gets
/// no more ids, and drops those that the inbox has. [`remember_in_items_only`](crate::consumer::Builder::remember_in_items_only) saves the inbox row.
///
/// # Examples
/// ```
/// # use aws_sdk_dynamodb::types::AttributeValue;
/// use oncebox::effect::{Change, OnConditionFailed};
///
/// let number = |number: i64| AttributeValue::N(number.to_string());
/// let key = [("account_id".to_owned(), AttributeValue::S("a-1".into()))];
/// let debit = Change::once("accounts", key.into()).add("balance_cents", number(-450)).only_if(
///     "balance_cents >= :price",
///     [(":price", number(450))],
///     OnConditionFailed::Permanent("the balance is too low".into()),
/// );
/// # drop(debit);
/// ```
#[derive(Debug)]
#[must_use = "the item is changed only if the handler returns this"]
pub struct Change {
    item: ItemUpdate,
    conditions: Vec<ExtraCondition>,
    pub(crate) outgoing: Outgoing,
}

#[derive(derive_more::Debug)]
struct ExtraCondition {
    expression: String,
    #[debug("<{} values>", values.len())]
    values: Vec<(String, AttributeValue)>,
    on_false: OnConditionFailed,
}

impl Change {
    /// Changes the item with this key.
    pub fn once(table: impl Into<String>, key: Item) -> Self {
        Self { item: ItemUpdate::new(table.into(), key), conditions: Vec::new(), outgoing: Outgoing::default() }
    }

    /// Sets an attribute. The key cannot be set.
    pub fn set(mut self, name: impl Into<String>, value: AttributeValue) -> Self {
        self.item.set(name.into(), value);
        self
    }

    /// Sets the fields of a struct as attributes, except for those that repeat the key.
    ///
    /// # Errors
    /// Returns [`NotAnItem`] if `serde_dynamo` cannot convert the value.
    pub fn set_all(mut self, value: &impl Serialize) -> Result<Self, NotAnItem> {
        self.item.set_all(to_item(value)?);
        Ok(self)
    }

    /// Adds to a number or to a set, where a missing attribute counts as 0 or as an empty set.
    pub fn add(mut self, name: impl Into<String>, amount: AttributeValue) -> Self {
        self.item.add(name.into(), amount);
        self
    }

    /// Sets the condition of the change, and what happens if it is false. In a condition expression, `#name` means the
    /// attribute `name`, which reserved words need.
    pub fn only_if<const N: usize>(
        mut self,
        condition: impl Into<String>,
        values: [(&str, AttributeValue); N],
        on_condition_failed: OnConditionFailed,
    ) -> Self {
        self.conditions.push(ExtraCondition {
            expression: condition.into(),
            values: values.into_iter().map(|(name, value)| (name.to_owned(), value)).collect(),
            on_false: on_condition_failed,
        });
        self
    }

    /// Adds an event, which inherits trace and correlation from the event that the handler received. Change and events
    /// are then one transaction.
    pub fn emit(mut self, event: impl Into<Emit>) -> Self {
        self.outgoing.events.push(event.into());
        self
    }

    /// Emits an event later, as [`Effects::emit_at`](super::Effects::emit_at) does.
    pub fn emit_at(mut self, due: impl Into<Due>, event: impl Into<Emit>) -> Self {
        self.outgoing.emit_at(due.into(), event.into());
        self
    }

    /// Sets a timer in the same transaction, as [`Effects::schedule`](super::Effects::schedule) does.
    pub fn schedule(mut self, name: impl Into<String>, due: impl Into<Due>, event: impl Into<Emit>) -> Self {
        self.outgoing.schedule(name.into(), due.into(), event.into());
        self
    }

    /// Cancels a timer in the same transaction, as [`Effects::cancel`](super::Effects::cancel) does.
    pub fn cancel<E: Event>(mut self, aggregate_id: impl Display, name: impl Into<String>) -> Self {
        self.outgoing.cancel::<E>(aggregate_id, name.into());
        self
    }

    /// Returns the change with what its item needs to recognise the event.
    pub(crate) fn remember(self, ids: AppliedIds, measured: &Arc<MeasuredItems>) -> ChangeOnce {
        let room = measured.room(&self.item, &ids);
        ChangeOnce { change: self, ids, room, measured: Arc::clone(measured), shrink: OnceLock::new() }
    }
}

/// A [`Change`] whose item remembers the event.
#[derive(Debug)]
pub(crate) struct ChangeOnce {
    change: Change,
    ids: AppliedIds,
    room: Room,
    measured: Arc<MeasuredItems>,
    /// Set by a measurement that finds a full item with needless ids.
    shrink: OnceLock<UpdateExpression>,
}

impl ChangeOnce {
    /// Returns the change without the conditions of the handler, which only DynamoDB can evaluate.
    pub(crate) fn without_conditions(self) -> Self {
        Self { change: Change { conditions: Vec::new(), ..self.change }, ..self }
    }

    /// Returns a change that only remembers the event.
    pub(crate) fn without_effects(self) -> Self {
        let ItemUpdate { table, key, .. } = self.change.item;
        Self { change: Change::once(table, key), ..self }
    }

    /// Returns the update that makes a full item small again. It applies no event, so it can fail or arrive at any time.
    pub(crate) fn into_shrink(self) -> Option<Update> {
        self.shrink.into_inner()?.build(&self.change.item.table, self.change.item.key).ok()
    }

    /// Gives the item `more` room if it is small enough. The next run of the handler then uses that room.
    fn measure(&self, item: &Item, more: Room) -> Existing {
        let bytes = item_bytes(item);
        let room = match self.ids.has_inbox_row {
            true if bytes >= MAX_BYTES_WITH_INBOX || self.ids.was_full(item) => {
                if let Some(update) = self.ids.drop_sets(item) {
                    self.shrink.get_or_init(|| update);
                }
                tracing::warn!(
                    table = self.change.item.table,
                    bytes,
                    "the item gets no more ids, so only the inbox remembers its events"
                );
                Room::Full
            }
            false if bytes >= MAX_BYTES_WITHOUT_INBOX => {
                return Existing::Permanent(format!(
                    "the item in table {:?} has {} KB, and more ids of events would fill it; give the consumer an inbox, \
                     do not call remember_in_items_only, and redrive the message",
                    self.change.item.table,
                    bytes / 1024
                ));
            }
            _ => more,
        };
        self.measured.set_room(&self.change.item, &self.ids, room);
        Existing::Changed
    }

    fn update(&self) -> Result<Update, String> {
        let Change { item, conditions, .. } = &self.change;
        let table = &item.table;
        let update = item.write(UpdateExpression::default(), "Change", |name| name.starts_with(PREFIX))?;
        let mut update = self.ids.write(update, self.room);

        let key = item.key.keys().next().map(|name| update.alias(name, None)).unwrap_or_default();
        let (obstacles, own_values) = self.ids.obstacles(&mut update, self.room);
        let mut condition = format!("attribute_exists(#{key}) AND NOT ({obstacles})");
        let values = match conditions.as_slice() {
            [] => &[][..],
            [ExtraCondition { expression, values, .. }] => {
                // The second part is false. It is there because DynamoDB rejects redundant parentheses, and the
                // expression can have its own.
                condition += &format!(" AND ({expression} OR attribute_not_exists(#{key}))");
                values
            }
            _ => {
                return Err(format!("the change of an item in table {table:?} has two conditions; join them with AND"));
            }
        };
        let values = values.iter().map(|(name, value)| (name.as_str(), value.clone())).chain(own_values);
        update.only_if(&condition, values).build(table, item.key.clone()).map_err(|error| error.to_string())
    }
}

impl ConditionalEffect for ChangeOnce {
    fn write(&self, _: Writer<'_>) -> Result<ConditionalWrite, String> {
        self.update().map(ConditionalWrite::Update)
    }

    fn checksum(&self) -> Checksum {
        self.change.item.checksum()
    }

    fn has_restore_mark(&self, item: &Item, _: Writer<'_>) -> bool {
        self.ids.has_restore_mark(item)
    }

    fn has_condition(&self) -> bool {
        !self.change.conditions.is_empty()
    }

    fn footprint(&self) -> Footprint {
        self.change.item.footprint()
    }

    fn address(&self) -> (&str, Item) {
        self.change.item.address()
    }

    fn kind(&self) -> WriteKind {
        match self.change.conditions.as_slice() {
            _ if !self.change.item.only_adds() => WriteKind::Assignment,
            [] => WriteKind::Addition,
            _ => WriteKind::DecidedByItem,
        }
    }

    fn explain(&self, existing: Option<&Item>, _: Writer<'_>) -> Existing {
        let Some(item) = existing else {
            return Existing::Missing(format!(
                "the item in table {:?} does not exist; create it, unless another event is about to",
                self.change.item.table
            ));
        };
        if self.ids.is_in(item) {
            return Existing::ByThisEvent;
        }
        if let Some(more) = self.ids.next_room(item, self.room) {
            return self.measure(item, more);
        }
        let Some(ExtraCondition { expression, values, on_false }) = self.change.conditions.first() else {
            return Existing::Changed;
        };
        let value_of = |token: &str| values.iter().find(|(name, _)| name == token).map(|(_, value)| value);
        let written = |name: &str| self.change.item.written(name);
        Orderings::parse(expression, |token| token.strip_prefix('#'), value_of, written).check(
            &self.change.item.table,
            existing,
            *on_false == OnConditionFailed::Stale,
        );
        match on_false {
            OnConditionFailed::Rerun => Existing::Changed,
            OnConditionFailed::Permanent(reason) => Existing::Permanent(reason.clone()),
            OnConditionFailed::Stale => Existing::Newer,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::effect::samples;

    #[test]
    fn a_condition_can_have_numbered_placeholders() {
        let number = |number: i64| AttributeValue::N(number.to_string());
        let change = Change::once("accounts", samples::key()).add("cents", number(-450)).only_if(
            "cents >= :0 OR cents = :1",
            [(":0", number(450)), (":1", number(7))],
            OnConditionFailed::Rerun,
        );
        let event = samples::event("a", "{}");
        let ids = AppliedIds::new(samples::billing(&event), Duration::ZERO);
        let update = change.remember(ids, &Arc::default()).update().unwrap();
        let values = update.expression_attribute_values().unwrap();
        // Those of the condition, the amount, the room, the event's id twice, and two for the counter.
        assert_eq!((values.len(), &values[":0"]), (8, &number(450)));
        assert!(values.values().any(|value| *value == number(-450)));
    }
}
