//! Sends the deletes and updates of outbox rows.
//!
//! A few throttled rows must not hold up their shard, so the sweeper publishes them again. If the whole table is throttled,
//! that would add to its load, so the relay waits.

use std::borrow::Cow;

use aws_sdk_dynamodb::error::BuildError;
use aws_sdk_dynamodb::types::Update;
use futures::future;

use super::sender::send_all;
use crate::dynamodb::{Database, Item};
use crate::outbox::Head;
use crate::store::attempts::FEW_REFUSALS;
use crate::telemetry::redacted_message;
use crate::time::Deadline;

/// Keys in one `BatchWriteItem` request.
const MAX_DELETES: usize = 25;
/// Requests that are sent at the same time.
pub(super) const CONCURRENT_REQUESTS: usize = 8;
/// Updates that are sent at the same time, because DynamoDB has no batch of updates.
pub(super) const CONCURRENT_UPDATES: usize = 32;

/// How long a throttled change is retried.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Retries {
    /// The sweeper can repeat it.
    Few,
    /// It has what only the relay knows, or what the sweeper needs to find the row.
    UntilDeadline,
}

pub(super) struct RowChanges {
    pub(super) deletes: Vec<Item>,
    pub(super) updates: Vec<(Result<Update, BuildError>, Retries)>,
}

impl RowChanges {
    fn len(&self) -> usize {
        self.deletes.iter().filter(|key| !Head::is(*key)).count() + self.updates.len()
    }
}

#[derive(Clone, Copy)]
pub(super) struct RowWriter<'a> {
    pub(super) database: &'a Database,
    pub(super) table: &'a str,
    pub(super) deadline: Deadline,
}

impl RowWriter<'_> {
    /// Changes all rows, or at least three quarters of them if some are throttled.
    pub(super) async fn apply(self, changes: RowChanges) {
        let rows = changes.len();
        let applied = async {
            let left = self.send(changes, Retries::Few).await;
            if left.len() > rows / 4 {
                self.send(left, Retries::UntilDeadline).await;
            }
        };
        if tokio::time::timeout(self.deadline.remaining(self.database.now()), applied).await.is_err() {
            tracing::warn!(rows, "not all outbox rows were changed in time; the others will be published again");
        }
    }

    /// Gives each change at least `retries`, and returns those that have failed.
    async fn send(self, changes: RowChanges, retries: Retries) -> RowChanges {
        let deletes = changes.deletes.chunks(MAX_DELETES).map(|keys| self.delete(keys, retries));
        let updates = changes.updates.into_iter().map(|(update, needed)| async move {
            (!self.update(&update, retries.max(needed)).await).then_some((update, needed))
        });
        let (deletes, updates) =
            future::join(send_all(deletes, CONCURRENT_REQUESTS), send_all(updates, CONCURRENT_UPDATES)).await;
        RowChanges { deletes: deletes.concat(), updates: updates.into_iter().flatten().collect() }
    }

    /// Returns the rows that were not deleted. A head gets only one attempt, because the commits of a busy aggregate keep holding it,
    /// and the sweeper deletes it too.
    async fn delete(self, keys: &[Item], retries: Retries) -> Vec<Item> {
        let (mut keys, mut attempts) = (Cow::Borrowed(keys), 0_u32);
        loop {
            let response = self.database.read(|| self.database.store().delete_batch(self.table, keys.to_vec())).await;
            let error = match response {
                Ok(unprocessed) => {
                    keys = unprocessed.into();
                    "DynamoDB did not process all deletes".to_owned()
                }
                Err(error) => redacted_message(&error),
            };
            keys.to_mut().retain(|key| !Head::is(key));
            if keys.is_empty() {
                return Vec::new();
            }
            let wait = self.database.backoff.delay(attempts);
            attempts = attempts.saturating_add(1);
            let has_ended = retries == Retries::Few && attempts >= FEW_REFUSALS;
            if has_ended || wait >= self.deadline.remaining(self.database.now()) {
                tracing::warn!(
                    rows = keys.len(),
                    error,
                    "published rows were not deleted; they can be published again"
                );
                return keys.into_owned();
            }
            tokio::time::sleep(wait).await;
        }
    }

    /// Returns `false` if the row may still need the update.
    pub(super) async fn update(self, update: &Result<Update, BuildError>, retries: Retries) -> bool {
        let database = match retries {
            Retries::Few => &self.database.with_few_refusals(),
            Retries::UntilDeadline => self.database,
        };
        let error = match update {
            Ok(update) => match database.update(update, self.deadline).await {
                Ok(()) => return true,
                // The row was published or quarantined in the meantime.
                Err(error) if error.condition_failed(0) => return true,
                Err(error) => redacted_message(&error),
            },
            Err(error) => redacted_message(error),
        };
        tracing::warn!(error, "an outbox row was not updated; its event can be published again");
        false
    }
}
