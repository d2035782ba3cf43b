use std::sync::Arc;

use aws_sdk_dynamodb::types::{AttributeValue, TransactWriteItem};
use bigdecimal::BigDecimal;

use super::condition::comparison::{self, Condition};
use super::condition::ordering::Ordering;
use super::row::RowType;
use super::value::attribute::{IntoAttribute, amount};
use super::value::outline::Outline;
use super::value::rest;
use crate::dynamodb::store::Item;
use crate::dynamodb::store::item_id::Address;
use crate::dynamodb::store::schema::Schema;

/// A write of one item with its conditions, created by a [`Table`](super::Table). With conditions alone, it only checks the item.
///
/// Pass it to `Effects::apply` in a consumer, or to [`Transaction::apply`](crate::outbox::Transaction::apply) in a
/// producer. All conditions must be true, and those that begin with `if_` see the item before the write. The name of an
/// attribute is taken as it is, so it can be a reserved word, but not a path such as `address.city` or `items[0]`.
///
/// Times in UTC, such as a `Timestamp`, are compared as times, however many digits their fractions of a second have. A
/// decimal type is ordered as a number, also if the item has it as a string. A `bool` also equals a stored 0 or 1.
///
/// DynamoDB would order an enum, or a time with another offset, as text, so that blocks the commit. [`if_ne`](Self::if_ne)
/// compares a stored string as text, where `"9.5"` differs from `"9.50"`. To compare a stored string as a number, oncebox must
/// learn its value first. If the handler has not read the item, that can take a second transaction.
///
/// DynamoDB's limits on an expression allow about 150 conditions on one write, or 20 that compare times.
///
/// An invalid write, such as a change of a key, fails the commit with its cause, and nothing is written.
///
/// Older DynamoDB mappers for Java and .NET store a boolean as 0 or 1. A `bool` field of a plain struct reads both forms,
/// and a put writes the form that is already stored. Conditions for equality convert no other type: for the stored string
/// `"1"`, `if_eq("count", 1)` is false, and `if_ne("count", 1)` is true.
///
/// A newtype around a decimal, such as `Money(Decimal)`, is compared as a number too. If the newtype has
/// `#[serde(transparent)]`, pass its inner decimal instead, as in `if_ge("balance", price.0)`.
#[derive(Clone, derive_more::Debug)]
#[debug("Write({:?})", table.name)]
#[must_use = "a write does nothing until you pass it to apply"]
pub struct Write {
    pub(super) table: Arc<Schema>,
    /// The write, or its first mistake, without payload.
    pub(super) parts: Result<Parts, String>,
    /// The conditions that order an attribute, as their author has written them.
    pub(super) orderings: Vec<Ordering>,
    pub(super) origin: Origin,
    pub(super) creation: Creation,
}

/// Whether a change may create its item.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Creation {
    IfReadAsMissing,
    Allowed,
    /// Only the library's addition to a parent would create it.
    Never,
}

/// Where the values of a write come from.
#[derive(Clone)]
pub(super) enum Origin {
    Put(RowType),
    /// Its author has asked to replace the whole item.
    Replacement,
    /// Has the attributes whose value was given in a special way.
    Edits(Vec<(String, Given)>),
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Given {
    /// As an `AttributeValue` or a plain string, so its author has chosen the kind.
    WithKind,
    /// As a `serde_json::Value`, or as a struct that has passed through JSON, in which no `Rest` has survived.
    AsJson,
}

impl Origin {
    pub(super) fn has(&self, name: &str, how: Given) -> bool {
        matches!(self, Self::Edits(given) if given.iter().any(|given| given.0 == name && given.1 == how))
    }
}

#[derive(Clone)]
pub(super) struct Parts {
    pub(super) key: Item,
    pub(super) operation: Operation,
    pub(super) conditions: Vec<(String, Condition)>,
}

#[derive(Clone)]
pub(super) enum Operation {
    /// At most one edit for each attribute.
    Update(Vec<(String, Edit)>),
    Put(Item),
    Delete,
}

#[derive(Clone)]
pub(super) enum Edit {
    Set(AttributeValue),
    Add {
        amount: BigDecimal,
        floor: Option<BigDecimal>,
        /// Whether its author has called `subtract`. The amount can have either sign.
        is_subtraction: bool,
    },
    Remove,
}

impl Write {
    pub(super) fn new(table: &Arc<Schema>, start: Result<(Item, Operation), String>) -> Self {
        let parts = start.map(|(key, operation)| Parts { key, operation, conditions: Vec::new() });
        Self {
            table: Arc::clone(table),
            parts,
            orderings: Vec::new(),
            origin: Origin::Edits(Vec::new()),
            creation: Creation::IfReadAsMissing,
        }
    }

    /// Sets an attribute. `None` is stored as `NULL`, which the key of an index cannot be, so [`remove`](Self::remove) such a key.
    ///
    /// A struct or a map replaces the whole attribute. If that would erase a nested field which the code has skipped when it read
    /// the attribute, the commit is blocked.
    ///
    /// `name` is the stored name, and not a path such as `address.city`. For a nested change, change the struct, and
    /// [`put`](super::Table::put) it.
    pub fn set<M>(mut self, name: &str, value: impl IntoAttribute<M>) -> Self {
        let (outline, is_json) = (value.outline(), std::any::type_name_of_val(&value).contains("serde_json::"));
        let (value, marked) = rest::with_marks(|| value.into_attribute());
        if let Origin::Edits(given) = &mut self.origin {
            if outline == Outline::Attribute || outline.is_string() {
                given.push((name.to_owned(), Given::WithKind));
            } else if is_json || marked.is_some_and(|marked| marked.has_passed_through_json()) {
                given.push((name.to_owned(), Given::AsJson));
            }
        }
        self.edit(name, value.map(Edit::Set))
    }

    /// Adds to a number, which counts as 0 if it is missing. The amount is an integer, a float or a decimal type.
    pub fn add<M>(self, name: &str, value: impl IntoAttribute<M>) -> Self {
        self.edit(name, amount(value).map(|amount| Edit::Add { amount, floor: None, is_subtraction: false }))
    }

    /// Subtracts from a number, which counts as 0 if it is missing.
    pub fn subtract<M>(self, name: &str, value: impl IntoAttribute<M>) -> Self {
        self.edit(name, amount(value).map(|amount| Edit::Add { amount: -amount, floor: None, is_subtraction: true }))
    }

    /// Requires that the number of the last [`add`](Self::add) or [`subtract`](Self::subtract) is at least `floor` after
    /// the write.
    ///
    /// If the number was read through an [unchecked](super::Table::unchecked) table, the floor replaces its guard, so that others
    /// can change it meanwhile. Then decide nothing else by the value that you have read.
    pub fn leaving_at_least<M>(self, floor: impl IntoAttribute<M>) -> Self {
        self.change(|_, parts| {
            let new = amount(floor).map_err(|problem| format!("the floor {problem}"))?;
            let Operation::Update(edits) = &mut parts.operation else { return Err(NO_ADDITION.to_owned()) };
            let Some((_, Edit::Add { floor, .. })) = edits.last_mut() else { return Err(NO_ADDITION.to_owned()) };
            *floor = floor.take().max(Some(new));
            Ok(())
        })
    }

    /// Removes an attribute.
    pub fn remove(self, name: &str) -> Self {
        self.edit(name, Ok(Edit::Remove))
    }

    /// Deletes the item, which need not exist.
    pub fn delete(self) -> Self {
        self.change(|_, parts| match std::mem::replace(&mut parts.operation, Operation::Delete) {
            Operation::Update(edits) if edits.is_empty() => Ok(()),
            Operation::Delete => Ok(()),
            Operation::Update(_) | Operation::Put(_) => Err(DELETES_AND_CHANGES.to_owned()),
        })
    }

    /// Lets [`set`](Self::set), [`add`](Self::add) and [`subtract`](Self::subtract) create the item if it does not exist, as a counter
    /// that starts from nothing needs.
    ///
    /// Without it, an event for a missing item is retried, and a route answers 409. It is not needed after
    /// [`if_absent`](Self::if_absent), or if your code has read the item and found it missing.
    ///
    /// # Examples
    /// ```
    /// # use oncebox::prelude::*;
    /// # let visits = Table::new("visits", ["page"]);
    /// let effects = Effects::new().apply(visits.item("/home").add("count", 1).or_create());
    /// ```
    pub fn or_create(self) -> Self {
        Self { creation: Creation::Allowed, ..self }
    }

    /// Requires that the item exists. A change needs an existing item anyway, but only this condition counts for `apply_or`.
    pub fn if_exists(self) -> Self {
        let table = Arc::clone(&self.table);
        self.require(&table.partition_key, Ok([Condition::Present]))
    }

    /// Requires that the item does not exist, so that the write creates it.
    pub fn if_absent(self) -> Self {
        let table = Arc::clone(&self.table);
        self.require(&table.partition_key, Ok([Condition::Missing]))
    }

    /// Requires that an attribute has a value, so that an `Option` reads it as `Some`.
    pub fn if_some(self, name: &str) -> Self {
        self.if_ne(name, AttributeValue::Null(true))
    }

    /// Requires that an attribute is `None`: it is `NULL` or missing, as it is if the item does not exist.
    pub fn if_none(self, name: &str) -> Self {
        self.if_eq(name, AttributeValue::Null(true))
    }

    /// Requires that an attribute equals `value`. A missing attribute equals `None`.
    pub fn if_eq<M>(self, name: &str, value: impl IntoAttribute<M>) -> Self {
        self.compare(name, "=", value)
    }

    /// Requires the opposite of [`if_eq`](Self::if_eq).
    pub fn if_ne<M>(self, name: &str, value: impl IntoAttribute<M>) -> Self {
        self.compare(name, "<>", value)
    }

    /// Requires that an attribute exists and is less than `value`. That is false for a new item, so to keep the newest of
    /// several values, read the item and compare in Rust.
    pub fn if_lt<M>(self, name: &str, value: impl IntoAttribute<M>) -> Self {
        self.compare(name, "<", value)
    }

    /// Requires that an attribute exists and is at most `value`.
    pub fn if_le<M>(self, name: &str, value: impl IntoAttribute<M>) -> Self {
        self.compare(name, "<=", value)
    }

    /// Requires that an attribute exists and is greater than `value`.
    pub fn if_gt<M>(self, name: &str, value: impl IntoAttribute<M>) -> Self {
        self.compare(name, ">", value)
    }

    /// Requires that an attribute exists and is at least `value`. [`leaving_at_least`](Self::leaving_at_least) bounds
    /// the value after the write instead.
    pub fn if_ge<M>(self, name: &str, value: impl IntoAttribute<M>) -> Self {
        self.compare(name, ">=", value)
    }

    fn compare<M>(mut self, name: &str, operator: &'static str, value: impl IntoAttribute<M>) -> Self {
        let outline = value.outline();
        let is_decimal = std::any::type_name_of_val(&value).contains("Decimal")
            || matches!(outline, Outline::Text(inner) if inner.contains("Decimal"));
        let value = value.into_attribute();
        if let Ok(value) = &value
            && !matches!(operator, "=" | "<>")
        {
            self.orderings.push(Ordering {
                name: name.to_owned(),
                operator,
                value: value.clone(),
                is_decimal,
                outline,
            });
        }
        self.require(name, value.and_then(|value| comparison::conditions(operator, value, is_decimal)))
    }

    fn require(self, name: &str, conditions: Result<impl IntoIterator<Item = Condition>, String>) -> Self {
        self.change(|_, parts| {
            let (name, conditions) = named(name, conditions)?;
            parts.conditions.extend(conditions.into_iter().map(|condition| (name.clone(), condition)));
            Ok(())
        })
    }

    fn edit(self, name: &str, edit: Result<Edit, String>) -> Self {
        self.change(|table, parts| {
            let (name, mut edit) = named(name, edit)?;
            let edits = match &mut parts.operation {
                Operation::Update(edits) => edits,
                Operation::Put(_) => {
                    return Err(format!("it puts a whole item and also changes {name:?}; change the struct instead"));
                }
                Operation::Delete => return Err(DELETES_AND_CHANGES.to_owned()),
            };
            if table.key_names().any(|key| key == name) {
                return Err(format!(
                    "it changes the key {name:?}; leave that out, or delete the item and insert another one"
                ));
            }
            if let Some(position) = edits.iter().position(|(edited, _)| *edited == name) {
                edit = match (edits.remove(position).1, edit) {
                    (
                        Edit::Add { amount: first, floor, is_subtraction: was },
                        Edit::Add { amount, is_subtraction, .. },
                    ) => Edit::Add { amount: first + amount, floor, is_subtraction: was || is_subtraction },
                    _ => return Err(format!("it changes {name:?} twice; keep one of the changes")),
                };
            }
            edits.push((name, edit));
            Ok(())
        })
    }

    fn change(self, change: impl FnOnce(&Schema, &mut Parts) -> Result<(), String>) -> Self {
        let parts = self.parts.and_then(|mut parts| change(&self.table, &mut parts).map(|()| parts));
        Self { parts, ..self }
    }
}

const NO_ADDITION: &str = "leaving_at_least must directly follow add or subtract";
const DELETES_AND_CHANGES: &str = "it deletes the item and also writes it; keep one of the two";

fn named<T>(name: &str, value: Result<T, String>) -> Result<(String, T), String> {
    if name.is_empty() {
        return Err("the name of an attribute is empty, which DynamoDB does not allow".to_owned());
    }
    Ok((name.to_owned(), value.map_err(|problem| format!("the value for {name:?} {problem}"))?))
}

/// One action of a transaction.
#[derive(Clone)]
pub(crate) enum Action {
    Sdk(Box<TransactWriteItem>),
    Typed(Write),
}

impl Action {
    pub(super) fn address(&self) -> Option<Address<'_>> {
        match self {
            Self::Typed(write) => Some(write.parts.as_ref().ok()?.address(&write.table)),
            Self::Sdk(action) => Address::of(action),
        }
    }
}

impl Parts {
    pub(super) fn is_check(&self) -> bool {
        matches!(&self.operation, Operation::Update(edits) if edits.is_empty())
    }

    pub(super) fn address<'a>(&'a self, table: &'a Schema) -> Address<'a> {
        Address { table: &table.name, attributes: &self.key, is_key: true }
    }
}
