//! Lets a number in a parent item stand for a whole list.
//!
//! DynamoDB cannot check that a partition has no new row. So every commit that writes a row raises the number of the row's parent,
//! and a list reads that number first. The number is then checked like any other read. `raise` adds that write, and `last_rows` lets
//! the list see all rows that the number counts.

use std::sync::Arc;

use aws_sdk_dynamodb::types::AttributeValue;
use serde::Serialize;

use super::declared::note_declaration;
use crate::dynamodb::store::Item;
use crate::dynamodb::store::schema::{Parent, Schema};
use crate::dynamodb::table::Table;
use crate::dynamodb::table::value::attribute::IntoAttribute;

impl Table {
    /// Returns a handle whose lists a commit can check. An item of `parents` counts the changes of the rows that have its partition
    /// key, in the attribute `number`. If `parents` has a sort key, pass its value too, as in `("TEAM", "changes")`. One table can
    /// then hold both parents and rows.
    ///
    /// * A [list](Self::list) first reads the number. If the number changes before the commit, or the parent is created or deleted,
    ///   nothing is written, and your code runs again.
    /// * A commit that writes a row through this handle also increments the counter. That is a part of your own write or check of the
    ///   parent, or else one more action. The parent must exist, unless the commit creates it or only deletes rows.
    ///
    /// All other writers of the rows must increment the counter too, and nobody may restart it. So declare the table once for all your
    /// functions. One that lists or writes rows needs `dynamodb:GetItem` on this table and on `parents`, and
    /// `dynamodb:ConditionCheckItem` on `parents`. One that writes rows also needs `dynamodb:UpdateItem` there.
    ///
    /// DynamoDB can show a commit's rows later than its parent. So the parent also keeps the sort keys of the last commit's rows, in
    /// the attribute `oncebox_last_rows`, and the next list or write waits for them. The writes of a parent's rows therefore take turns,
    /// except that events of one batch which have not listed them can share a transaction.
    ///
    /// Deleting rows needs no parent. Without one, a commit that lists rows and deletes some checks the other listed rows
    /// instead, as far as they fit into its 100 actions.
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
    /// /// The table of every function that lists or writes bookings.
    /// fn bookings(env: &Env) -> Table {
    ///     let cars = env.table("CARS_TABLE", ["id"]);
    ///     env.table("BOOKINGS_TABLE", ["car", "from"]).guarded_by(&cars, "changes")
    /// }
    ///
    /// async fn book(new: Booking, reads: Reads, bookings: Table) -> Result<Effects, HandlerError> {
    ///     let others: Vec<Booking> = reads.all(bookings.list(&new.car)).await?;
    ///     if others.iter().any(|other| other.from < new.until && new.from < other.until) {
    ///         return Ok(Effects::new());
    ///     }
    ///     Ok(Effects::new().apply(bookings.insert(&new)))
    /// }
    /// ```
    #[must_use]
    pub fn guarded_by(&self, parents: &Self, number: impl Serialize) -> Self {
        let parent = Parent::new(&parents.0, number)
            .map_err(|usage| format!("guarded_by cannot find the number in table {:?}; {usage}", parents.name()));
        // In a table that holds both, only a list shows which items are its rows.
        if self.name() != parents.name() {
            note_declaration(self.name());
        }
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
    pub(in crate::dynamodb::table) fn key(&self, partition: &AttributeValue) -> Result<Item, String> {
        let values = std::iter::once(partition).chain(&self.sort_value);
        self.table.key_names().zip(values).map(|(name, value)| self.table.key_attribute(name, value.clone())).collect()
    }
}
