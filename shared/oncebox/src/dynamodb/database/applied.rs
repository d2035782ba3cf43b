//! Waits for the items of a committed transaction.
//!
//! DynamoDB applies these items one by one, and even a consistent read can miss one that it is still writing. It refuses
//! `TransactGetItems` for such an item, so a read after an accepted request sees every earlier commit.

use std::time::Duration;

use futures::future::BoxFuture;
use tokio::time::Instant;

use super::Database;
use crate::dynamodb::store::attempts::Backoff;
use crate::dynamodb::store::{Item, StoreError};

/// A transaction holds an item for milliseconds, so an item that is refused for this long is busy.
pub(crate) const MAX_WAIT: Duration = Duration::from_secs(2);
const PAUSES: Backoff = Backoff { base: Duration::from_millis(10), cap: Duration::from_millis(100) };

impl Database {
    /// Returns whether no transaction is writing these items.
    pub(crate) async fn are_applied(&self, table: &str, keys: &[Item]) -> Result<bool, StoreError> {
        self.read(|| self.store().transact_get(table, keys.to_vec())).await
    }

    /// Waits until no transaction is writing these items. Returns `false` if one still does at `end`.
    ///
    /// The box keeps the futures of its callers within the depth to which the compiler proves that they are `Send`.
    pub(crate) fn await_applied<'a>(
        &'a self,
        table: &'a str,
        keys: &'a [Item],
        end: Instant,
    ) -> BoxFuture<'a, Result<bool, StoreError>> {
        Box::pin(async move {
            let mut attempt = 0;
            while !self.are_applied(table, keys).await? {
                if Instant::now() >= end {
                    return Ok(false);
                }
                tokio::time::sleep(PAUSES.delay(attempt)).await;
                attempt += 1;
            }
            Ok(true)
        })
    }
}
