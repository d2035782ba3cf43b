//! The one store around another one for the tests of oncebox itself. A [`Hook`] replaces only the requests that its test is about.

use std::fmt::Debug;
use std::time::Duration;

use aws_sdk_dynamodb::operation::query::QueryInput;
use aws_sdk_dynamodb::types::{Put, TransactWriteItem, Update};
use futures::future::BoxFuture;
use oncebox::dynamodb::{Item, Page, Query, Store, StoreError, WriteError};

use crate::Operation;

/// The response to a write.
pub type Written<'a> = BoxFuture<'a, Result<(), WriteError>>;
/// The response to a read or a batch of deletes.
pub type Read<'a, T> = BoxFuture<'a, Result<T, StoreError>>;

/// What happens to the requests for a store. Each default passes its request on.
pub trait Hook: Debug + Send + Sync + 'static {
    /// Returns the store.
    fn inner(&self) -> &dyn Store;

    /// Surrounds every request.
    fn around<'a, T: 'a>(
        &'a self,
        _: Operation,
        send: impl FnOnce() -> BoxFuture<'a, T> + Send + 'a,
    ) -> BoxFuture<'a, T> {
        send()
    }

    /// Surrounds every request that is no conditional write.
    fn read<'a, T: 'a>(
        &'a self,
        operation: Operation,
        _table: &str,
        send: impl FnOnce() -> Read<'a, T> + Send + 'a,
    ) -> Read<'a, T> {
        self.around(operation, send)
    }

    /// See [`Store::transact`].
    fn transact<'a>(&'a self, actions: Vec<TransactWriteItem>, token: &'a str) -> Written<'a> {
        self.around(Operation::Transact, move || self.inner().transact(actions, token))
    }

    /// See [`Store::update`].
    fn update(&self, update: Update) -> Written<'_> {
        self.around(Operation::Update, move || self.inner().update(update))
    }

    /// See [`Store::get`].
    fn get<'a>(&'a self, table: &'a str, key: Item) -> Read<'a, Option<Item>> {
        self.read(Operation::Get, table, move || self.inner().get(table, key))
    }

    /// See [`Store::list`].
    fn list(&self, request: QueryInput) -> Read<'_, Page> {
        let table = request.table_name().unwrap_or_default().to_owned();
        self.read(Operation::Query, &table, move || self.inner().list(request))
    }

    /// See [`Store::resend_after`]. The default is that of DynamoDB.
    fn resend_after(&self) -> Option<Duration> {
        Some(Duration::from_secs(1))
    }
}

/// The store of a hook.
#[derive(Debug, Clone)]
pub struct Hooked<H>(pub H);

#[deny(clippy::missing_trait_methods, reason = "a default method would hide that of the inner store")]
impl<H: Hook> Store for Hooked<H> {
    fn transact<'a>(&'a self, actions: Vec<TransactWriteItem>, token: &'a str) -> Written<'a> {
        self.0.transact(actions, token)
    }

    fn put(&self, put: Put) -> Written<'_> {
        self.0.around(Operation::Put, move || self.0.inner().put(put))
    }

    fn update(&self, update: Update) -> Written<'_> {
        self.0.update(update)
    }

    fn get<'a>(&'a self, table: &'a str, key: Item) -> Read<'a, Option<Item>> {
        self.0.get(table, key)
    }

    fn transact_get<'a>(&'a self, table: &'a str, keys: Vec<Item>) -> Read<'a, bool> {
        self.0.read(Operation::Get, table, move || self.0.inner().transact_get(table, keys))
    }

    fn scan<'a>(&'a self, table: &'a str, index: Option<&'a str>, start: Option<Item>) -> Read<'a, Page> {
        self.0.read(Operation::Scan, table, move || self.0.inner().scan(table, index, start))
    }

    fn query<'a>(&'a self, query: Query<'a>, start: Option<Item>) -> Read<'a, Page> {
        self.0.read(Operation::Query, query.table, move || self.0.inner().query(query, start))
    }

    fn query_due<'a>(&'a self, table: &'a str, shard: u8, until: i64, start: Option<Item>) -> Read<'a, Page> {
        self.0.read(Operation::Query, table, move || self.0.inner().query_due(table, shard, until, start))
    }

    fn list(&self, request: QueryInput) -> Read<'_, Page> {
        self.0.list(request)
    }

    fn delete_batch<'a>(&'a self, table: &'a str, keys: Vec<Item>) -> Read<'a, Vec<Item>> {
        self.0.read(Operation::DeleteBatch, table, move || self.0.inner().delete_batch(table, keys))
    }

    fn resend_after(&self) -> Option<Duration> {
        self.0.resend_after()
    }
}
