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
//! All this is added to the finished action, in the turn of each attempt, so no stop and no receipt sees it. Events that share a
//! transaction are one commit here, which waits once and names the rows of all.

use std::sync::Arc;

use aws_sdk_dynamodb::types::{AttributeValue, ConditionCheck, TransactWriteItem, Update};
use futures::future::try_join_all;
use tokio::time::Instant;

use crate::dynamodb::database::Database;
use crate::dynamodb::database::applied::MAX_WAIT;
use crate::dynamodb::guard::{Guard, ItemCopy, Seen, Sighting};
use crate::dynamodb::store::attributes::string;
use crate::dynamodb::store::item_id::{Address, ItemId, is_equal, table_name};
use crate::dynamodb::store::schema::{LAST_ROWS, Schema};
use crate::dynamodb::store::tokens::{clause_of, is_word};
use crate::dynamodb::store::{CONFLICT, CancelCode, CancelReason, Item, StoreError};
use crate::dynamodb::table::value::attribute::next_number;
use crate::dynamodb::table::write::{Action, Origin, Write};

/// The members of [`LAST_ROWS`].
const STAMP: &str = "stamp";
const TABLES: &str = "tables";

/// So many items of 400 KB fit into the 4 MB of one `TransactGetItems`.
const ROWS_PER_REQUEST: usize = 10;

/// The write of a parent that gets [`LAST_ROWS`].
#[derive(Clone)]
pub(crate) struct ParentWrite {
    table: String,
    key: Item,
    /// Empty if a put only keeps the attribute.
    rows: Vec<Rows>,
    /// The numbers that each attempt increments, because the action cannot take an addition.
    pub(super) numbers: Vec<String>,
    /// Whether the action only checks a parent that is missing, because the commit only deletes rows.
    pub(super) can_be_missing: bool,
    /// If the library has added the action: the position of the author's first write that needs the parent.
    pub(in crate::dynamodb::table) added_for: Option<usize>,
}

/// The rows of one table and one parent that a commit writes.
#[derive(Clone)]
struct Rows {
    table: Arc<Schema>,
    keys: Vec<Item>,
    /// The parent for whose rows a list of the code has waited.
    awaited: Option<ItemCopy>,
}

/// What one attempt adds to the action of a [`ParentWrite`].
pub(in crate::dynamodb::table) struct Renewal {
    table: String,
    key: Item,
    /// `None` if the action only checks that the parent is missing.
    values: Option<Vec<(String, AttributeValue)>>,
    /// The guard of the library's own read. There is none if the code's guard has the same values.
    guard: Option<Guard>,
}

impl ParentWrite {
    pub(super) fn new(table: &str, key: Item) -> Self {
        Self {
            table: table.to_owned(),
            key,
            rows: Vec::new(),
            numbers: Vec::new(),
            can_be_missing: false,
            added_for: None,
        }
    }

    /// Adds the other writes of parents that were read. The code never gets the attribute, so it cannot put it back.
    pub(in crate::dynamodb::table) fn add_keepers(found: &mut Vec<(usize, Self)>, actions: &[Action], seen: &Seen) {
        for read in seen.sightings.iter().filter(|read| last_rows(read.item.as_deref()).is_some()) {
            let keeps = |action: &Action| {
                !matches!(action, Action::Typed(Write { origin: Origin::Replacement, .. }))
                    && action.address().is_some_and(|written| written.is_same(read.address()))
            };
            let position = actions.iter().position(keeps).filter(|at| found.iter().all(|(known, _)| known != at));
            found.extend(position.map(|at| (at, Self::new(&read.table, Item::clone(&read.key)))));
        }
    }

    /// Returns whether its built action can change the attribute.
    pub(in crate::dynamodb::table) fn is_needed(&self, action: &TransactWriteItem) -> bool {
        !self.rows.is_empty() || action.put.is_some()
    }

    pub(in crate::dynamodb::table) fn id(&self) -> ItemId {
        ItemId::new(&self.table, &self.key)
    }

    pub(super) fn add_row(&mut self, table: &Arc<Schema>, key: Item, seen: &Seen) {
        let mut reads = seen.of(Address { table: &self.table, attributes: &self.key, is_key: true });
        let awaited = reads.find(|read| read.listed.as_ref() == Some(&table.name)).map(|read| read.item.clone());
        drop(reads);
        self.add_rows(Rows { table: Arc::clone(table), keys: vec![key], awaited });
    }

    /// Returns the table of a listed row for which no parent stands, because that is missing and stays so. Others can then delete the
    /// row without a trace.
    pub(in crate::dynamodb::table) fn table_of_orphan(&self, row: &Sighting) -> Option<&Arc<Schema>> {
        let has_row = |Rows { table, keys, awaited }: &&Rows| {
            let partition = keys.first().and_then(|key| key.get(&table.partition_key));
            matches!(awaited, Some(None))
                && table.name == row.table
                && is_equal(row.key.get(&table.partition_key), partition)
        };
        self.rows.iter().filter(|_| self.can_be_missing && row.is_checked).find(has_row).map(|rows| &rows.table)
    }

    /// Adds the rows of another event in the same transaction.
    pub(in crate::dynamodb::table) fn join(&mut self, other: &Self) {
        other.rows.iter().cloned().for_each(|rows| self.add_rows(rows));
    }

    fn add_rows(&mut self, new: Rows) {
        match self.rows.iter_mut().find(|rows| table_name(&rows.table.name) == table_name(&new.table.name)) {
            // The writes of one row can fold, and `TransactGetItems` refuses a key that it gets twice.
            Some(rows) => {
                for key in new.keys {
                    let address = |attributes| Address { table: "", attributes, is_key: true };
                    if !rows.keys.iter().any(|known| address(known).is_same(address(&key))) {
                        rows.keys.push(key);
                    }
                }
            }
            None => self.rows.push(new),
        }
    }

    /// Returns whether its action can be folded with those of other events.
    pub(in crate::dynamodb::table) fn can_be_shared(&self, guard: Option<&Guard>) -> bool {
        !self.rows.is_empty()
            && self.numbers.is_empty()
            && !self.can_be_missing
            && guard.is_none_or(|guard| !self.is_known_from(guard))
    }

    /// Returns whether a guard of the code says all that an attempt must know about the parent.
    pub(in crate::dynamodb::table) fn is_known_from(&self, guard: &Guard) -> bool {
        guard.exists == Some(false) || self.needed_names().all(|name| guard.attributes.contains_key(name))
    }

    fn needed_names(&self) -> impl Iterator<Item = &str> {
        std::iter::once(LAST_ROWS).chain(self.numbers.iter().map(String::as_str))
    }

    pub(in crate::dynamodb::table) async fn read(&self, database: &Database) -> Result<Option<Item>, StoreError> {
        database.get(&self.table, self.key.clone()).await.map_err(with_permission)
    }

    /// Waits for the rows that the parent names, and decides the new attribute. `own` is the guard of the code.
    pub(in crate::dynamodb::table) async fn renew(
        &self,
        database: &Database,
        own: Option<&Guard>,
    ) -> Result<Renewal, StoreError> {
        let mut renewal = Renewal { table: self.table.clone(), key: self.key.clone(), values: None, guard: None };
        if own.is_none_or(|guard| !self.is_known_from(guard)) {
            let (parent, mut guard) = (self.read(database).await?.map(Arc::new), Guard::new(key_name(&self.key)));
            self.needed_names().for_each(|name| guard.keep(name, parent.as_ref()));
            renewal.guard = Some(Guard { exists: self.can_be_missing.then_some(parent.is_some()), ..guard });
        }
        let known = renewal.guard.as_ref().or(own);
        if self.can_be_missing && known.is_some_and(|known| known.exists == Some(false)) {
            return Ok(renewal);
        }
        let old = |name: &str| known?.value(name)?;
        let mut values = Vec::new();
        values.extend(self.name_rows(database, old(LAST_ROWS)).await?.map(|new| (LAST_ROWS.to_owned(), new)));
        for name in &self.numbers {
            values.push((name.clone(), next_number(old(name)).map_err(|problem| renewal.error(problem))?));
        }
        Ok(Renewal { values: Some(values), ..renewal })
    }

    /// Returns the new attribute, once the rows that the `old` one names are applied.
    async fn name_rows(
        &self,
        database: &Database,
        old: Option<&AttributeValue>,
    ) -> Result<Option<AttributeValue>, StoreError> {
        if self.rows.is_empty() {
            return Ok(old.cloned());
        }
        let mut entries = entries(old).cloned().unwrap_or_default();
        for Rows { table, keys, awaited } in &self.rows {
            let is_awaited = awaited.as_ref().is_some_and(|parent| last_rows(parent.as_deref()) == old);
            if let Some(partition) = keys.first().and_then(|key| key.get(&table.partition_key)).filter(|_| !is_awaited)
            {
                database.await_rows(table, partition, old).await?;
            }
            let sort_key = |key: &Item| table.sort_key.as_ref().and_then(|name| key.get(name)).cloned();
            let sort_keys = keys.iter().map(|key| sort_key(key).unwrap_or(AttributeValue::Null(true)));
            entries.insert(table_name(&table.name).to_owned(), AttributeValue::L(sort_keys.collect()));
        }
        let members = [(STAMP, string(database.new_id())), (TABLES, AttributeValue::M(entries))];
        Ok(Some(AttributeValue::M(members.map(|(name, value)| (name.to_owned(), value)).into())))
    }
}

impl Renewal {
    pub(in crate::dynamodb::table) fn add_to(&self, action: &mut TransactWriteItem) -> Result<(), StoreError> {
        let Some(values) = &self.values else {
            let check = ConditionCheck::builder().table_name(&self.table).set_key(Some(self.key.clone()));
            let check = check.condition_expression("").build().map_err(|error| self.error(error))?;
            *action = TransactWriteItem::builder().condition_check(check).build();
            Guard { exists: Some(false), ..Guard::new(key_name(&self.key)) }.add_to(action);
            return Ok(());
        };
        // The put of a struct that has only its key, and no change, is a check.
        if let Some(check) = action.condition_check.take() {
            let update = Update::builder()
                .table_name(check.table_name)
                .set_key(Some(check.key))
                .update_expression("")
                .condition_expression(check.condition_expression)
                .set_expression_attribute_names(check.expression_attribute_names)
                .set_expression_attribute_values(check.expression_attribute_values)
                .set_return_values_on_condition_check_failure(check.return_values_on_condition_check_failure);
            action.update = Some(update.build().map_err(|error| self.error(error))?);
        }
        for (position, (name, value)) in values.iter().cloned().enumerate() {
            if let Some(put) = &mut action.put {
                put.item.insert(name, value);
            } else if let Some(update) = &mut action.update {
                let [alias, placeholder] = ['#', ':'].map(|sign| format!("{sign}oncebox_{position}"));
                update.update_expression =
                    with_assignment(&update.update_expression, &format!("{alias} = {placeholder}"));
                update.expression_attribute_names.get_or_insert_default().insert(alias, name);
                update.expression_attribute_values.get_or_insert_default().insert(placeholder, value);
            }
        }
        if self.guard.as_ref().is_none_or(|guard| guard.add_to(action)) {
            return Ok(());
        }
        Err(self
            .error("the write of a parent has no room for one more condition; read or test fewer of its attributes"))
    }

    /// Returns whether its action has failed because the parent is no longer as the library has read it.
    pub(in crate::dynamodb::table) fn has_lost(&self, reason: &CancelReason) -> bool {
        reason.code == CancelCode::ConditionalCheckFailed
            && self.guard.as_ref().is_some_and(|guard| !guard.holds(reason.item.as_ref()))
    }

    fn error(&self, problem: impl Into<crate::Error>) -> StoreError {
        StoreError::new("TransactWriteItems", &self.table, "request", problem)
    }
}

fn key_name(key: &Item) -> &str {
    key.keys().min().map_or("", String::as_str)
}

impl Database {
    /// Waits until DynamoDB has applied the rows of `table` that a parent's attribute names.
    pub(in crate::dynamodb::table) async fn await_rows(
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
pub(in crate::dynamodb::table) fn last_rows(parent: Option<&Item>) -> Option<&AttributeValue> {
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
