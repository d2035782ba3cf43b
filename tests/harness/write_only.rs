use aws_sdk_dynamodb::operation::query::QueryInput;
use aws_sdk_dynamodb::types::{Put, TransactWriteItem, Update};
use futures::future::BoxFuture;
use oncebox::dynamodb::{Item, Page, Query, Store, StoreError, WriteError};

/// DynamoDB for a role that can only write, as those of an API or of a consumer without an inbox can.
#[derive(Debug)]
pub struct WriteOnly<S>(pub S);

impl<S: Store> Store for WriteOnly<S> {
    fn get<'a>(&'a self, table: &'a str, _: Item) -> BoxFuture<'a, Result<Option<Item>, StoreError>> {
        denied("GetItem", table)
    }

    fn transact<'a>(
        &'a self,
        actions: Vec<TransactWriteItem>,
        token: &'a str,
    ) -> BoxFuture<'a, Result<(), WriteError>> {
        self.0.transact(actions, token)
    }

    fn put(&self, put: Put) -> BoxFuture<'_, Result<(), WriteError>> {
        self.0.put(put)
    }

    fn update(&self, update: Update) -> BoxFuture<'_, Result<(), WriteError>> {
        self.0.update(update)
    }

    fn scan<'a>(
        &'a self,
        table: &'a str,
        _: Option<&'a str>,
        _: Option<Item>,
    ) -> BoxFuture<'a, Result<Page, StoreError>> {
        denied("Scan", table)
    }

    fn query<'a>(&'a self, query: Query<'a>, _: Option<Item>) -> BoxFuture<'a, Result<Page, StoreError>> {
        denied("Query", query.table)
    }

    fn query_due<'a>(
        &'a self,
        table: &'a str,
        _: u8,
        _: i64,
        _: Option<Item>,
    ) -> BoxFuture<'a, Result<Page, StoreError>> {
        denied("Query", table)
    }

    fn list(&self, request: QueryInput) -> BoxFuture<'_, Result<Page, StoreError>> {
        denied("Query", request.table_name().unwrap_or_default())
    }

    fn delete_batch<'a>(&'a self, table: &'a str, _: Vec<Item>) -> BoxFuture<'a, Result<Vec<Item>, StoreError>> {
        denied("BatchWriteItem", table)
    }
}

fn denied<'a, T>(operation: &'static str, table: &str) -> BoxFuture<'a, Result<T, StoreError>> {
    let (table, code) = (table.to_owned(), "AccessDeniedException".to_owned());
    Box::pin(async move { Err(StoreError { operation, table, code, source: "denied".into() }) })
}
