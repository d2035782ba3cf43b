use std::fmt::Debug;
use std::time::Duration;

use aws_sdk_dynamodb::operation::query::QueryInput;
use aws_sdk_dynamodb::types::{Put, TransactWriteItem, Update};
use futures::future::BoxFuture;

use super::{Item, StoreError, WriteError};

/// Items that one page of a scan or a query can have.
pub(crate) const PAGE_SIZE: usize = 200;

/// The index of a timers table, its partition key, and its sort key in epoch milliseconds.
pub(super) const DUE_INDEX: &str = "due";
pub(crate) const DUE_SHARD: &str = "due_shard";
pub(crate) const DUE_AT: &str = "due_at";

/// One page of items.
#[derive(Clone, Default, PartialEq, derive_more::Debug)]
pub struct Page {
    /// The items.
    #[debug("<{} items>", items.len())]
    pub items: Vec<Item>,
    /// Where the next page starts, or `None` after the last page.
    #[debug("{:?}", next.is_some())]
    pub next: Option<Item>,
}

impl Page {
    /// Returns the items of all pages. `read` gets the key at which its page starts.
    pub(crate) async fn all<E, F: Future<Output = Result<Self, E>>>(
        read: impl Fn(Option<Item>) -> F,
    ) -> Result<Vec<Item>, E> {
        let Self { mut items, mut next } = read(None).await?;
        while next.is_some() {
            let page = read(next).await?;
            items.extend(page.items);
            next = page.next;
        }
        Ok(items)
    }
}

/// Selects the items with one value of a string partition key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Query<'a> {
    /// The table.
    pub table: &'a str,
    /// The index, or `None` to read the table.
    pub index: Option<&'a str>,
    /// The name of the partition key.
    pub key: &'a str,
    /// The value of the partition key.
    pub value: &'a str,
}

pub(super) type PageRead<'a> = BoxFuture<'a, Result<Page, StoreError>>;

/// The DynamoDB operations that this crate uses.
///
/// Each method sends one request and does not retry. This trait is not stable: new versions can add methods.
pub trait Store: Debug + Send + Sync + 'static {
    /// Sends `TransactWriteItems` with `token` as the `ClientRequestToken`.
    ///
    /// # Errors
    /// Returns [`WriteError`], which says whether anything was written.
    fn transact<'a>(&'a self, actions: Vec<TransactWriteItem>, token: &'a str)
    -> BoxFuture<'a, Result<(), WriteError>>;

    /// Sends a conditional `PutItem`. If the condition is false, the error is [`Cancelled`](WriteError::Cancelled) with
    /// one reason, which has the existing item.
    ///
    /// # Errors
    /// Returns [`WriteError`], which says whether the item was written.
    fn put(&self, put: Put) -> BoxFuture<'_, Result<(), WriteError>>;

    /// Sends a conditional `UpdateItem`. If the condition is false, the error is [`Cancelled`](WriteError::Cancelled)
    /// with one reason, which has the existing item.
    ///
    /// # Errors
    /// Returns [`WriteError`], which says whether the item was written.
    fn update(&self, update: Update) -> BoxFuture<'_, Result<(), WriteError>>;

    /// Sends `GetItem` with a strongly consistent read, and returns `None` if the item does not exist.
    ///
    /// # Errors
    /// Returns [`StoreError`] if the read failed.
    fn get<'a>(&'a self, table: &'a str, key: Item) -> BoxFuture<'a, Result<Option<Item>, StoreError>>;

    /// Sends `TransactGetItems` for these items, and returns `false` if DynamoDB refuses it because it is writing one of them.
    /// Only tables with `guarded_by` and the relay of a FIFO destination need it, so the default fails.
    ///
    /// # Errors
    /// Returns [`StoreError`] if the read failed for another reason, such as throttling.
    fn transact_get<'a>(&'a self, table: &'a str, _keys: Vec<Item>) -> BoxFuture<'a, Result<bool, StoreError>> {
        let problem =
            "a table with guarded_by and a FIFO destination need Store::transact_get; implement it in your store";
        Box::pin(std::future::ready(Err(StoreError::new("TransactGetItems", table, "request", problem))))
    }

    /// Reads one page of an index, or of a table with strong consistency. Items with the same partition key are in
    /// order of their sort keys.
    ///
    /// # Errors
    /// Returns [`StoreError`] if the read failed.
    fn scan<'a>(
        &'a self,
        table: &'a str,
        index: Option<&'a str>,
        start: Option<Item>,
    ) -> BoxFuture<'a, Result<Page, StoreError>>;

    /// Reads one page of the items that `query` selects.
    ///
    /// # Errors
    /// Returns [`StoreError`] if the read failed.
    fn query<'a>(&'a self, query: Query<'a>, start: Option<Item>) -> BoxFuture<'a, Result<Page, StoreError>>;

    /// Reads one page of the index `due` of a timers table: the keys of the items whose `due_shard` is `shard` and whose
    /// `due_at` is at most `until`, the soonest first.
    ///
    /// # Errors
    /// Returns [`StoreError`] if the read failed.
    fn query_due<'a>(
        &'a self,
        table: &'a str,
        shard: u8,
        until: i64,
        start: Option<Item>,
    ) -> BoxFuture<'a, Result<Page, StoreError>>;

    /// Sends the `Query` of a [`List`](crate::dynamodb::List), or a `Scan` if `request` has no key condition.
    ///
    /// # Errors
    /// Returns [`StoreError`] if the read failed.
    fn list(&self, request: QueryInput) -> BoxFuture<'_, Result<Page, StoreError>>;

    /// Deletes at most 25 items with `BatchWriteItem`, and returns the keys that DynamoDB did not process.
    ///
    /// # Errors
    /// Returns [`StoreError`] if the request failed.
    fn delete_batch<'a>(&'a self, table: &'a str, keys: Vec<Item>) -> BoxFuture<'a, Result<Vec<Item>, StoreError>>;

    /// Returns how long a request can stay silent before it is sent again, or `None` if the store has no connection that
    /// can die. The default is one second.
    fn resend_after(&self) -> Option<Duration> {
        Some(Duration::from_secs(1))
    }
}
