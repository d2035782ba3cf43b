//! Lets a list see every row that its parent's number counts.
//!
//! DynamoDB applies the items of a transaction one by one, and a query does not wait for them. So a list can read the new number,
//! and still miss a row of the same commit. Three rules prevent that:
//!
//! 1. A commit that writes rows names them in their parent, in [`LAST_ROWS`]. That attribute has one entry of sort keys for each
//!    table. A commit replaces the entries of its own tables, and copies the others.
//! 2. Code that lists or writes rows first waits for the rows of their table's entry. DynamoDB refuses `TransactGetItems` for an
//!    item that it is writing.
//! 3. Both are guarded by the attribute. So a commit begins after the last one of its table is applied, and only that last one can
//!    be incomplete. A random stamp makes each value new, also in a parent that is deleted and created again.
//!
//! All this is added to the finished action of the user, so no stop and no receipt sees it.

use std::sync::Arc;

use aws_sdk_dynamodb::types::{AttributeValue, TransactWriteItem};
use futures::future::try_join_all;
use tokio::time::Instant;

use super::parent::{Raise, find_raise};
use crate::database::Database;
use crate::database::applied::MAX_WAIT;
use crate::guard::Seen;
use crate::store::attributes::string;
use crate::store::item_id::table_name;
use crate::store::schema::{LAST_ROWS, Schema};
use crate::store::tokens::{clause_of, is_word};
use crate::store::{CONFLICT, Item, StoreError};
use crate::table::write::{Action, Origin, Write};

/// The members of [`LAST_ROWS`].
const STAMP: &str = "stamp";
const TABLES: &str = "tables";

/// So many items of 400 KB fit into the 4 MB of one `TransactGetItems`.
const ROWS_PER_REQUEST: usize = 10;

/// The write of a parent that gets [`LAST_ROWS`].
pub(crate) struct ParentWrite {
    table: String,
    pub(in crate::table) key: Item,
    /// Empty if a put only keeps the attribute.
    rows: Vec<Rows>,
    /// The attribute by which a read of the code guards the write already. Without one, each attempt reads the parent.
    pub(in crate::table) guarded: Option<Option<AttributeValue>>,
    /// The action as its author has built it.
    pub(in crate::table) own: Box<TransactWriteItem>,
    new: Option<AttributeValue>,
}

/// The rows of one table and one parent that a commit writes.
struct Rows {
    table: Arc<Schema>,
    keys: Vec<Item>,
    /// Whether a list of the code has waited for their entry.
    is_awaited: bool,
}

impl ParentWrite {
    /// Finds the writes of parents among the `actions` of a commit, and returns them with their positions.
    pub(in crate::table) fn find(actions: &[Action], seen: &Seen) -> Vec<(usize, Self)> {
        let mut found: Vec<(usize, Self)> = Vec::new();
        for action in actions {
            let Action::Typed(Write { table, parts: Ok(row), .. }) = action else { continue };
            let Ok(Some(Raise { position, parent, key })) = find_raise(table, row, actions, seen) else { continue };
            let Some(address) = actions.get(position).and_then(Action::address) else { continue };
            if found.iter().all(|(known, _)| *known != position) {
                let guarded = seen.guard(address, Vec::new).and_then(|mut guard| {
                    guard.attributes.remove(LAST_ROWS).or((guard.exists == Some(false)).then_some(None))
                });
                found.push((position, Self::new(&parent.table.name, key, guarded)));
            }
            let Some((_, write)) = found.iter_mut().find(|(known, _)| *known == position) else { continue };
            match write.rows.iter_mut().find(|rows| table_name(&rows.table.name) == table_name(&table.name)) {
                Some(rows) => rows.keys.push(row.key.clone()),
                None => {
                    let is_awaited = seen.of(address).any(|read| {
                        read.listed.as_ref() == Some(&table.name)
                            && write.guarded.as_ref().is_some_and(|old| old.as_ref() == last_rows(read.item.as_deref()))
                    });
                    write.rows.push(Rows { table: Arc::clone(table), keys: vec![row.key.clone()], is_awaited });
                }
            }
        }

        // The code never gets the attribute, so it cannot put it back.
        for read in seen.sightings.iter() {
            let Some(old) = last_rows(read.item.as_deref()) else { continue };
            let keeps = |action: &Action| {
                !matches!(action, Action::Typed(Write { origin: Origin::Replacement, .. }))
                    && action.address().is_some_and(|written| written.is_same(read.address()))
            };
            let position = actions.iter().position(keeps).filter(|at| found.iter().all(|(known, _)| known != at));
            found.extend(position.map(|at| (at, Self::new(&read.table, read.key.clone(), Some(Some(old.clone()))))));
        }
        found
    }

    fn new(table: &str, key: Item, guarded: Option<Option<AttributeValue>>) -> Self {
        let own = Box::new(TransactWriteItem::builder().build());
        Self { table: table.to_owned(), key, rows: Vec::new(), guarded, own, new: None }
    }

    /// Returns it with its built action, unless that leaves the attribute as it is.
    pub(in crate::table) fn of(self, action: &TransactWriteItem) -> Option<Box<Self>> {
        let is_needed = !self.rows.is_empty() || action.put.is_some();
        is_needed.then(|| Box::new(Self { own: Box::new(action.clone()), ..self }))
    }

    /// Lets the action write the attribute.
    pub(in crate::table) fn add_to(&self, action: &mut TransactWriteItem) {
        let Some(new) = self.new.clone() else { return };
        if let Some(put) = &mut action.put {
            put.item.insert(LAST_ROWS.to_owned(), new);
        } else if let Some(update) = &mut action.update {
            let (name, value) = (format!("#{LAST_ROWS}"), format!(":{LAST_ROWS}"));
            update.update_expression = with_assignment(&update.update_expression, &format!("{name} = {value}"));
            update.expression_attribute_names.get_or_insert_default().insert(name, LAST_ROWS.to_owned());
            update.expression_attribute_values.get_or_insert_default().insert(value, new);
        }
    }

    /// Waits for the rows that the parent names, and decides the new attribute. Returns the old one.
    pub(in crate::table) async fn renew(&mut self, database: &Database) -> Result<Option<AttributeValue>, StoreError> {
        let old = match &self.guarded {
            Some(old) => old.clone(),
            None => {
                let parent = database.get(&self.table, self.key.clone()).await.map_err(with_permission)?;
                last_rows(parent.as_ref()).cloned()
            }
        };
        if self.rows.is_empty() {
            self.new.clone_from(&old);
            return Ok(old);
        }
        let mut entries = entries(old.as_ref()).cloned().unwrap_or_default();
        for Rows { table, keys, is_awaited } in &self.rows {
            if let Some(partition) = keys.first().and_then(|key| key.get(&table.partition_key)).filter(|_| !is_awaited)
            {
                database.await_rows(table, partition, old.as_ref()).await?;
            }
            let sort_key = |key: &Item| table.sort_key.as_ref().and_then(|name| key.get(name)).cloned();
            let sort_keys = keys.iter().map(|key| sort_key(key).unwrap_or(AttributeValue::Null(true)));
            entries.insert(table_name(&table.name).to_owned(), AttributeValue::L(sort_keys.collect()));
        }
        let members = [(STAMP, string(database.new_id())), (TABLES, AttributeValue::M(entries))];
        self.new = Some(AttributeValue::M(members.map(|(name, value)| (name.to_owned(), value)).into()));
        Ok(old)
    }
}

impl Database {
    /// Waits until DynamoDB has applied the rows of `table` that a parent's attribute names.
    pub(in crate::table) async fn await_rows(
        &self,
        table: &Schema,
        partition: &AttributeValue,
        last_rows: Option<&AttributeValue>,
    ) -> Result<(), StoreError> {
        let key = |sort_key: &AttributeValue| -> Item {
            table.key_names().map(str::to_owned).zip([partition.clone(), sort_key.clone()]).collect()
        };
        let entry = entries(last_rows).and_then(|entries| entries.get(table_name(&table.name))?.as_l().ok());
        let Some(keys) = entry.map(|entry| Vec::from_iter(entry.iter().map(key))) else {
            // Without this request, only a later commit would show a missing permission. Its key need not fit the table.
            return match self.are_applied(&table.name, &[key(&string(LAST_ROWS))]).await.map_err(with_permission) {
                Err(error) if error.code != "ValidationException" => Err(error),
                Ok(_) | Err(_) => Ok(()),
            };
        };
        let end = Instant::now() + MAX_WAIT;
        try_join_all(keys.chunks(ROWS_PER_REQUEST).map(|keys| self.await_keys(&table.name, keys, end))).await.map(drop)
    }

    /// The check of a row refuses a request too, and several rows may never be free at the same time. So after a refusal, each row
    /// is awaited alone.
    async fn await_keys(&self, table: &str, keys: &[Item], end: Instant) -> Result<(), StoreError> {
        if keys.len() > 1 && self.are_applied(table, keys).await.map_err(with_permission)? {
            return Ok(());
        }
        try_join_all(keys.chunks(1).map(|key| self.await_key(table, key, end))).await.map(drop)
    }

    async fn await_key(&self, table: &str, key: &[Item], end: Instant) -> Result<(), StoreError> {
        if self.await_applied(table, key, end).await.map_err(with_permission)? {
            return Ok(());
        }
        let problem = "others keep writing or checking a row that the last commit of its parent has written";
        Err(StoreError::new("TransactGetItems", table, CONFLICT, problem))
    }
}

/// Returns the attribute of a parent.
pub(in crate::table) fn last_rows(parent: Option<&Item>) -> Option<&AttributeValue> {
    parent?.get(LAST_ROWS)
}

fn entries(last_rows: Option<&AttributeValue>) -> Option<&Item> {
    last_rows?.as_m().ok()?.get(TABLES)?.as_m().ok()
}

/// Adds an assignment to an update expression, which can have only one `SET`.
fn with_assignment(expression: &str, assignment: &str) -> String {
    let mut end = 0;
    for piece in expression.split_inclusive(|char| !is_word(char)) {
        let word = piece.trim_end_matches(|char| !is_word(char));
        if clause_of(word) == Some("SET") {
            let (start, rest) = expression.split_at(end + word.len());
            return format!("{start} {assignment},{rest}");
        }
        end += piece.len();
    }
    format!("{expression} SET {assignment}")
}

#[derive(Debug, thiserror::Error)]
#[error(
    "a function that lists or writes a table with guarded_by needs dynamodb:GetItem on that table and on its parents"
)]
struct MissingPermission(#[source] crate::Error);

fn with_permission(error: StoreError) -> StoreError {
    if error.code != "AccessDeniedException" {
        return error;
    }
    StoreError { source: MissingPermission(error.source).into(), ..error }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_assignment_joins_the_one_set_of_an_update() {
        for (own, both) in [
            ("ADD #set :set", "ADD #set :set SET #r = :r"),
            ("SET a = :a", "SET #r = :r, a = :a"),
            ("ADD offset_ :n set\n#a=:a REMOVE b", "ADD offset_ :n set #r = :r,\n#a=:a REMOVE b"),
        ] {
            assert_eq!(with_assignment(own, "#r = :r"), both);
        }
    }
}
