//! A store around another one, for a table whose rows are stored in another form than the rest of the library knows.

use std::fmt::Debug;
use std::time::Duration;

use aws_sdk_dynamodb::operation::query::QueryInput;
use aws_sdk_dynamodb::types::{Put, TransactWriteItem, Update};
use futures::future::BoxFuture;

use super::interface::PageRead;
use super::{Item, Query, SentWrite, Store, StoreError};

/// Converts transactions and reads of one item, and perhaps more. All other requests go to the inner store unchanged.
pub(crate) trait Layer: Debug + Send + Sync + 'static {
    fn inner(&self) -> &dyn Store;

    fn transact<'a>(&'a self, actions: Vec<TransactWriteItem>, token: &'a str) -> SentWrite<'a>;

    fn get<'a>(&'a self, table: &'a str, key: Item) -> BoxFuture<'a, Result<Option<Item>, StoreError>>;

    fn update(&self, update: Update) -> SentWrite<'_> {
        self.inner().update(update)
    }
}

#[derive(Debug)]
pub(crate) struct Layered<L>(pub(crate) L);

#[deny(clippy::missing_trait_methods, reason = "a default method would hide that of the inner store")]
impl<L: Layer> Store for Layered<L> {
    fn transact<'a>(&'a self, actions: Vec<TransactWriteItem>, token: &'a str) -> SentWrite<'a> {
        self.0.transact(actions, token)
    }

    fn get<'a>(&'a self, table: &'a str, key: Item) -> BoxFuture<'a, Result<Option<Item>, StoreError>> {
        self.0.get(table, key)
    }

    fn update(&self, update: Update) -> SentWrite<'_> {
        self.0.update(update)
    }

    fn transact_get<'a>(&'a self, table: &'a str, keys: Vec<Item>) -> BoxFuture<'a, Result<bool, StoreError>> {
        self.0.inner().transact_get(table, keys)
    }

    fn put(&self, put: Put) -> SentWrite<'_> {
        self.0.inner().put(put)
    }

    fn scan<'a>(&'a self, table: &'a str, index: Option<&'a str>, start: Option<Item>) -> PageRead<'a> {
        self.0.inner().scan(table, index, start)
    }

    fn query<'a>(&'a self, query: Query<'a>, start: Option<Item>) -> PageRead<'a> {
        self.0.inner().query(query, start)
    }

    fn query_due<'a>(&'a self, table: &'a str, shard: u8, until: i64, start: Option<Item>) -> PageRead<'a> {
        self.0.inner().query_due(table, shard, until, start)
    }

    fn list(&self, request: QueryInput) -> PageRead<'_> {
        self.0.inner().list(request)
    }

    fn delete_batch<'a>(&'a self, table: &'a str, keys: Vec<Item>) -> BoxFuture<'a, Result<Vec<Item>, StoreError>> {
        self.0.inner().delete_batch(table, keys)
    }

    fn resend_after(&self) -> Option<Duration> {
        self.0.inner().resend_after()
    }
}
