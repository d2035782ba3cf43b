//! The in-memory DynamoDB: `tables` checks a request, `action` runs one write with `condition` and `update`, and
//! `table` stores the item and its stream record.

mod action;
mod condition;
mod expression;
mod index;
mod key;
mod plain;
mod rejection;
mod table;
mod tables;
#[cfg(test)]
mod tests;
mod update;
mod value;

use std::error::Error;
use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use aws_sdk_dynamodb::operation::query::QueryInput;
use aws_sdk_dynamodb::types::{Put, TransactWriteItem, Update};
use futures::FutureExt;
use futures::future::{self, BoxFuture};
use oncebox::dynamodb::{Item, Page, Query, Store, StoreError, WriteError};

pub use self::table::{Change, StreamRecord};
pub(crate) use self::value::first_difference;

use self::rejection::Rejection;
use self::table::{Index, Schema, Table};
use self::tables::Tables;
use crate::items::text;
use crate::time::PausedClock;

/// The timers table of the kits.
pub(crate) const TIMERS: &str = "timers";

/// An in-memory DynamoDB whose clones share their tables.
///
/// A new store has the library's tables `inbox`, `outbox`, `quarantine` and `pending-calls` with their indexes. For
/// timers, add a table with the keys `pk` and `sk`. It needs no index.
///
/// # Examples
/// ```
/// use oncebox_testing::{MemoryStore, item, number, text};
///
/// let store = MemoryStore::new().table("accounts", ["id"]);
/// store.put_item("accounts", item([("id", text("a-1")), ("cents", number(250))]));
/// assert!(store.item("accounts", ["a-1"]).is_some_and(|account| account["cents"] == number(250)));
/// ```
///
/// # What it supports
/// * Conditions: `=`, `<>`, `<`, `<=`, `>`, `>=`, `BETWEEN`, `IN`, `AND`, `OR`, `NOT`, parentheses, `attribute_exists`,
///   `attribute_not_exists`, `attribute_type`, `begins_with`, `contains` and `size`.
/// * Updates: `SET` with `+`, `-`, `if_not_exists` and `list_append`; `REMOVE`, `ADD` and `DELETE`.
/// * `#names`, which reserved words need, `:values` and paths such as `a.b[0]`.
/// * Numbers with up to 38 digits, without rounding.
/// * DynamoDB's limits on transactions, items, expressions and batches.
/// * A `ClientRequestToken`, which is remembered for 10 minutes.
///
/// Anything else fails with the code `Unsupported` and a message that names it.
///
/// # Differences from DynamoDB
/// * The first item of a table decides whether each of its keys is a string, a number or binary.
/// * Indexes are always up to date.
/// * There is no throttling and no `TransactionConflict`; [`ScriptedStore`](crate::ScriptedStore) adds them.
/// * Expired items are not deleted.
#[derive(Clone)]
pub struct MemoryStore(Arc<Mutex<Tables>>);

impl MemoryStore {
    /// Creates a store whose clock follows tokio's time, which a test can pause.
    #[must_use]
    pub fn new() -> Self {
        Self(Arc::new(Mutex::new(Tables::new())))
            .table("inbox", ["pk"])
            .table("outbox", ["pk", "sk"])
            .index("outbox", "pending", ["pending", "sk"])
            .table("quarantine", ["pk", "sk"])
            .index("quarantine", "by_owner", ["owner", "last_failed_at"])
            .table("pending-calls", ["pk"])
    }

    /// Adds an empty table with the partition key and the optional sort key named in `keys`.
    #[must_use]
    pub fn table<const N: usize>(self, name: &str, keys: [&str; N]) -> Self {
        self.lock().add(name, Schema::new(&keys));
        self
    }

    /// Adds an index to a table, with the partition key and the optional sort key named in `keys`.
    ///
    /// # Panics
    /// Panics if the table does not exist.
    #[must_use]
    #[track_caller]
    pub fn index<const N: usize>(self, table: &str, name: &str, keys: [&str; N]) -> Self {
        let index = Index { schema: Schema::new(&keys), projected: None, is_checked: false };
        self.with(table, |table| table.add_index(name, index));
        self
    }

    #[track_caller]
    pub(crate) fn add_index(&self, table: &str, name: &str, keys: &[&str], projected: Option<&[&str]>) {
        let projected = projected.map(|names| names.iter().copied().map(str::to_owned).collect());
        self.with(table, |table| {
            table.add_index(name, Index { schema: Schema::new(keys), projected, is_checked: true })
        });
    }

    /// Puts an item, as another writer does.
    ///
    /// # Panics
    /// Panics if the table does not exist or the item is invalid.
    #[track_caller]
    pub fn put_item(&self, table: &str, item: Item) {
        self.with(table, |_exists| ());
        let put = Put::builder().table_name(table).set_item(Some(item)).build().expect("the put is complete");
        let result = self.lock().put(put);
        result.unwrap_or_else(|error| panic!("the item for table {table:?} is invalid: {:?}", error.source()));
    }

    /// Returns the item with this partition key and, if the table has one, sort key. Write a number as its digits.
    ///
    /// # Panics
    /// Panics if the table does not exist or has another number of keys.
    #[must_use]
    #[track_caller]
    pub fn item<const N: usize>(&self, table: &str, key: [&str; N]) -> Option<Item> {
        self.with(table, |table| table.find(&key.map(text)).cloned())
    }

    /// Returns all items of a table in the order of their keys.
    ///
    /// # Panics
    /// Panics if the table does not exist, so that a misspelled name is not an empty table.
    #[must_use]
    #[track_caller]
    pub fn items(&self, table: &str) -> Vec<Item> {
        self.with(table, |table| table.items().cloned().collect())
    }

    /// Returns the stream of a table from its beginning, without records of writes that changed nothing.
    ///
    /// # Panics
    /// Panics if the table does not exist.
    #[must_use]
    #[track_caller]
    #[doc(hidden)]
    pub fn stream(&self, table: &str) -> Vec<StreamRecord> {
        self.stream_after(table, 0)
    }

    /// Returns the [stream](Self::stream) of a table without its first `count` records.
    ///
    /// # Panics
    /// Panics if the table does not exist.
    #[must_use]
    #[track_caller]
    #[doc(hidden)]
    pub fn stream_after(&self, table: &str, count: usize) -> Vec<StreamRecord> {
        self.with(table, |table| table.stream.iter().skip(count).cloned().collect())
    }

    /// Returns a store with the same items that shares nothing with this one.
    pub(crate) fn copy(&self) -> Self {
        Self(Arc::new(Mutex::new(self.lock().copy())))
    }

    pub(crate) fn add_missing_table(&self, name: &str, keys: &[&str]) {
        let mut tables = self.lock();
        // A function can have a table of its own with the name of the kit's.
        let is_needed = |table: &Table| name != TIMERS || table.key_names().eq(keys) || !table.stream.is_empty();
        if !tables.table(name).is_ok_and(is_needed) {
            tables.add(name, Schema::new(keys));
        }
    }

    /// Returns when the next timer of a table is due, in epoch milliseconds.
    pub(crate) fn next_due(&self, table: &str) -> Option<i64> {
        self.lock().table(table).ok()?.next_due()
    }

    pub(crate) fn clock(&self) -> PausedClock {
        self.lock().clock.clone()
    }

    pub(crate) fn tables(&self) -> Vec<String> {
        self.lock().names()
    }

    #[track_caller]
    fn with<T>(&self, name: &str, work: impl FnOnce(&mut Table) -> T) -> T {
        let result = self.lock().table_mut(name).map(work);
        result.unwrap_or_else(|rejection| panic!("{rejection}; its tables are {:?}", self.tables()))
    }

    fn lock(&self) -> MutexGuard<'_, Tables> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Runs a read or a batch delete when the caller awaits it.
    fn run<'a, T: Send + 'a>(
        &'a self,
        operation: &'static str,
        table: &'a str,
        work: impl FnOnce(&mut Tables) -> Result<T, Rejection> + Send + 'a,
    ) -> BoxFuture<'a, Result<T, StoreError>> {
        future::lazy(move |_| work(&mut self.lock()).map_err(|rejection| rejection.into_store_error(operation, table)))
            .boxed()
    }
}

impl Default for MemoryStore {
    fn default() -> Self {
        Self::new()
    }
}

/// Without the items, because the `Debug` output of a database includes its store.
impl fmt::Debug for MemoryStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.tables()).finish()
    }
}

impl Store for MemoryStore {
    fn resend_after(&self) -> Option<Duration> {
        None
    }

    fn transact<'a>(
        &'a self,
        actions: Vec<TransactWriteItem>,
        token: &'a str,
    ) -> BoxFuture<'a, Result<(), WriteError>> {
        future::lazy(move |_| self.lock().transact(actions, token)).boxed()
    }

    fn put(&self, put: Put) -> BoxFuture<'_, Result<(), WriteError>> {
        future::lazy(move |_| self.lock().put(put)).boxed()
    }

    fn update(&self, update: Update) -> BoxFuture<'_, Result<(), WriteError>> {
        future::lazy(move |_| self.lock().update(update)).boxed()
    }

    fn get<'a>(&'a self, table: &'a str, key: Item) -> BoxFuture<'a, Result<Option<Item>, StoreError>> {
        self.run("GetItem", table, move |tables| tables.get(table, &key))
    }

    fn transact_get<'a>(&'a self, table: &'a str, keys: Vec<Item>) -> BoxFuture<'a, Result<bool, StoreError>> {
        // This store applies a transaction at once.
        self.run("TransactGetItems", table, move |tables| {
            keys.iter().try_for_each(|key| tables.get(table, key).map(drop)).map(|()| true)
        })
    }

    fn scan<'a>(
        &'a self,
        table: &'a str,
        index: Option<&'a str>,
        start: Option<Item>,
    ) -> BoxFuture<'a, Result<Page, StoreError>> {
        self.run("Scan", table, move |tables| tables.table(table)?.page(index, None, start.as_ref()))
    }

    fn query<'a>(&'a self, query: Query<'a>, start: Option<Item>) -> BoxFuture<'a, Result<Page, StoreError>> {
        let partition = Some((query.key, query.value));
        self.run("Query", query.table, move |tables| {
            tables.table(query.table)?.page(query.index, partition, start.as_ref())
        })
    }

    fn query_due<'a>(
        &'a self,
        table: &'a str,
        shard: u8,
        until: i64,
        start: Option<Item>,
    ) -> BoxFuture<'a, Result<Page, StoreError>> {
        self.run("Query", table, move |tables| tables.table(table)?.due(shard, until, start.as_ref()))
    }

    fn list(&self, request: QueryInput) -> BoxFuture<'_, Result<Page, StoreError>> {
        let table = request.table_name.clone().unwrap_or_default();
        let operation = if request.key_condition_expression.is_some() { "Query" } else { "Scan" };
        Box::pin(async move { self.run(operation, &table, |tables| tables.table(&table)?.list(request)).await })
    }

    fn delete_batch<'a>(&'a self, table: &'a str, keys: Vec<Item>) -> BoxFuture<'a, Result<Vec<Item>, StoreError>> {
        self.run("BatchWriteItem", table, move |tables| tables.delete_batch(table, &keys).map(|()| Vec::new()))
    }
}
