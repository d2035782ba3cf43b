//! Lets a number in a parent item stand for a whole list.
//!
//! DynamoDB cannot check that a partition has no new row. So every commit that writes a row raises the number of the row's parent,
//! and a list reads that number first. The number is then checked like any other read. `last_rows` lets the list see all rows that
//! the number counts.

use std::sync::Arc;

use aws_sdk_dynamodb::types::{AttributeValue, TransactWriteItem};
use bigdecimal::Signed;
use serde::Serialize;

use crate::guard::{Seen, updated_names};
use crate::mistakes::Mistake;
use crate::store::Item;
use crate::store::item_id::Address;
use crate::store::schema::{Parent, Schema};
use crate::store::tokens::tokens;
use crate::table::Table;
use crate::table::condition::comparison::Condition;
use crate::table::value::attribute::{IntoAttribute, numeric};
use crate::table::write::{Action, Edit, Operation, Parts, Write};

impl Table {
    /// Returns a handle whose lists a commit can check. An item of `parents` counts the changes of the rows that have its partition
    /// key, in the attribute `number`. If `parents` has a sort key, pass its value too, as in `("TEAM", "changes")`. One table can
    /// then hold both parents and rows.
    ///
    /// * A [list](Self::list) first reads the number. If the number changes before the commit, or the parent is created or deleted,
    ///   nothing is written, and your code runs again.
    /// * A commit that writes a row through this handle must also increment the counter, or create or delete the parent. Otherwise, it is
    ///   blocked.
    ///
    /// All other writers of the rows must increment the counter too, and nobody may restart it. So declare the table once for all your
    /// functions. One that lists or writes rows needs `dynamodb:GetItem` on this table and on `parents`. One that lists also needs
    /// `dynamodb:ConditionCheckItem` on `parents`.
    ///
    /// DynamoDB can show a commit's rows later than its parent. So the parent also keeps the sort keys of the last commit's rows, in
    /// the attribute `oncebox_last_rows`, and the next list or write waits for them. The writes of a parent's rows therefore take turns.
    ///
    /// # Examples
    /// ```
    /// use oncebox::prelude::*;
    ///
    /// #[derive(serde::Serialize, serde::Deserialize)]
    /// struct Booking {
    ///     car: String,
    ///     from: u32,
    ///     until: u32,
    /// }
    ///
    /// /// The tables of every function that lists or writes bookings.
    /// fn tables(env: &Env) -> (Table, Table) {
    ///     let cars = env.table("CARS_TABLE", ["id"]);
    ///     (env.table("BOOKINGS_TABLE", ["car", "from"]).guarded_by(&cars, "changes"), cars)
    /// }
    ///
    /// async fn book(new: Booking, reads: Reads, (bookings, cars): (Table, Table)) -> Result<Effects, HandlerError> {
    ///     let others: Vec<Booking> = reads.all(bookings.list(&new.car)).await?;
    ///     if others.iter().any(|other| other.from < new.until && new.from < other.until) {
    ///         return Ok(Effects::new());
    ///     }
    ///     Ok(Effects::new().apply(bookings.insert(&new)).apply(cars.item(&new.car).add("changes", 1)))
    /// }
    /// ```
    #[must_use]
    pub fn guarded_by(&self, parents: &Self, number: impl Serialize) -> Self {
        let parent = Parent::new(&parents.0, number)
            .map_err(|usage| format!("guarded_by cannot find the number in table {:?}; {usage}", parents.name()));
        Self(Arc::new(Schema { parent: Some(parent), ..Schema::clone(&self.0) }))
    }
}

impl Parent {
    fn new(table: &Arc<Schema>, number: impl Serialize) -> Result<Self, &'static str> {
        let parts = match number.into_attribute() {
            Ok(AttributeValue::L(parts)) => parts,
            other => other.into_iter().collect(),
        };
        let (sort_value, number) = match (parts.as_slice(), &table.sort_key) {
            ([AttributeValue::S(number)], None) => (None, number),
            ([value, AttributeValue::S(number)], Some(_)) => (Some(value.clone()), number),
            (_, None) => return Err("it has no sort key, so pass only the name of the number, such as \"changes\""),
            (_, Some(_)) => {
                return Err("pass the parent's sort key and the name of the number, such as (\"TEAM\", \"changes\")");
            }
        };
        if number.is_empty() || table.key_names().any(|key| key == number) {
            return Err("name an attribute that is no key, such as \"changes\"");
        }
        Ok(Self { table: Arc::clone(table), sort_value, number: number.clone() })
    }

    /// Returns the key of the parent of the rows with this partition key.
    pub(in crate::table) fn key(&self, partition: &AttributeValue) -> Result<Item, String> {
        let values = std::iter::once(partition).chain(&self.sort_value);
        self.table.key_names().zip(values).map(|(name, value)| self.table.key_attribute(name, value.clone())).collect()
    }

    /// Returns whether an action on the parent item makes the check of every earlier list false.
    fn is_changed_by(&self, action: &Action, seen: &Seen) -> bool {
        match action {
            Action::Typed(Write { parts: Ok(parts), .. }) => self.is_changed_by_parts(parts, seen),
            Action::Typed(_) => false,
            Action::Sdk(action) => self.is_changed_by_sdk(action),
        }
    }

    fn is_changed_by_parts(&self, parts: &Parts, seen: &Seen) -> bool {
        let guard = seen.guard(parts.address(&self.table), Vec::new);
        let is_absent = |(name, condition): &(String, Condition)| {
            *name == self.table.partition_key && matches!(condition, Condition::Missing)
        };
        let is_new =
            parts.conditions.iter().any(is_absent) || guard.as_ref().is_some_and(|guard| guard.exists == Some(false));
        // A number that is set is higher only if the write is guarded by the old one.
        let old = guard.as_ref().and_then(|guard| guard.attributes.get(&self.number));
        let is_higher = |new: &AttributeValue| old.is_some_and(|old| numeric(new) > old.as_ref().and_then(numeric));
        match &parts.operation {
            Operation::Delete => true,
            Operation::Put(item) => is_new || item.get(&self.number).is_some_and(is_higher),
            Operation::Update(edits) => edits.iter().any(|(name, edit)| match edit {
                Edit::Add { amount, .. } => is_new || *name == self.number && amount.is_positive(),
                Edit::Set(value) => is_new || *name == self.number && is_higher(value),
                Edit::Remove => false,
            }),
        }
    }

    fn is_changed_by_sdk(&self, action: &TransactWriteItem) -> bool {
        let condition = action.put.as_ref().and_then(|put| put.condition_expression()).map(tokens);
        action.delete.is_some()
            || action.update.as_ref().is_some_and(|update| updated_names(update).contains(&self.number.as_str()))
            || condition.is_some_and(|condition| condition.first() == Some(&"attribute_not_exists"))
    }
}

/// Reports each write of a row whose parent the other `actions` leave as it is.
pub(in crate::table) fn check_raises(actions: &[Action], seen: &Seen) {
    for action in actions {
        let Action::Typed(Write { table, parts: Ok(parts), .. }) = action else { continue };
        if let Err(problem) = find_raise(table, parts, actions, seen) {
            Mistake::ParentNotRaised
                .report(format_args!("a commit writes a row of table {:?}, but {problem}", table.name));
        }
    }
}

/// The action that changes the parent of a row.
pub(in crate::table) struct Raise<'a> {
    pub(in crate::table) position: usize,
    pub(in crate::table) parent: &'a Parent,
    pub(in crate::table) key: Item,
}

/// Returns the raise of a write that needs one, or why it is missing.
pub(in crate::table) fn find_raise<'a>(
    table: &'a Schema,
    row: &Parts,
    actions: &[Action],
    seen: &Seen,
) -> Result<Option<Raise<'a>>, String> {
    let is_check = matches!(&row.operation, Operation::Update(edits) if edits.is_empty());
    let Some(parent) = table.parent.as_ref().filter(|_| !is_check) else { return Ok(None) };
    let (parent, Some(partition)) = (parent.as_ref()?, row.key.get(&table.partition_key)) else { return Ok(None) };
    let key = parent.key(partition).map_err(|problem| format!("of its parent, {problem}"))?;
    let address = Address { table: &parent.table.name, attributes: &key, is_key: true };
    // In a table that holds both, the parent is no row.
    if row.address(table).may_be_same(address) {
        return Ok(None);
    }
    let changes = |action: &Action| {
        action.address().is_some_and(|written| written.may_be_same(address)) && parent.is_changed_by(action, seen)
    };
    match actions.iter().position(changes) {
        Some(position) => Ok(Some(Raise { position, parent, key })),
        None => Err(format!("does not raise {:?} of its parent in table {:?}", parent.number, parent.table.name)),
    }
}
