//! Sends the deletes and updates of outbox rows.
//!
//! A few throttled rows must not hold up their shard, so the sweeper publishes them again. If the whole table is throttled,
//! that would add to its load, so the relay waits. It also waits for the rows that it [requires](RowWriter::require).

use std::borrow::Cow;
use std::collections::HashSet;
use std::sync::Mutex;

use aws_sdk_dynamodb::error::BuildError;
use aws_sdk_dynamodb::types::Update;
use futures::future;

use super::publication::Publication;
use super::sender::send_all;
use crate::dynamodb::store::attempts::FEW_REFUSALS;
use crate::dynamodb::store::attributes::Attributes;
use crate::dynamodb::{Database, Item, WriteError};
use crate::outbox::{Head, names};
use crate::support::sync::lock;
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

#[derive(Default)]
pub(super) struct RowChanges {
    pub(super) deletes: Vec<Item>,
    pub(super) updates: Vec<(Result<Update, BuildError>, Retries)>,
}

impl RowChanges {
    fn len(&self) -> usize {
        self.deletes.iter().filter(|key| !Head::is(*key)).count() + self.updates.len()
    }
}

pub(super) struct RowWriter<'a> {
    database: &'a Database,
    table: &'a str,
    deadline: Deadline,
    /// The rows whose result the relay has yet to record, because the sweeper would otherwise keep waiting for the relay. A row
    /// leaves this set when DynamoDB applies its change, or refuses it for a reason that no retry ends.
    required: Mutex<HashSet<(String, String)>>,
}

impl<'a> RowWriter<'a> {
    pub(super) fn new(database: &'a Database, table: &'a str, deadline: Deadline) -> Self {
        Self { database, table, deadline, required: Mutex::default() }
    }

    /// Retries the row's change until the deadline, if its result [must be recorded](Publication::must_be_recorded).
    pub(super) fn require(&self, publication: &Publication<'_>) {
        lock(&self.required).extend(publication.must_be_recorded().then(|| id(&publication.row.key())));
    }

    /// Changes all rows, or at least three quarters of them if some are throttled.
    pub(super) async fn apply(&self, changes: RowChanges) {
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
    async fn send(&self, changes: RowChanges, retries: Retries) -> RowChanges {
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
    async fn delete(&self, keys: &[Item], retries: Retries) -> Vec<Item> {
        let (mut keys, mut attempts) = (Cow::Borrowed(keys), 0_u32);
        loop {
            let response = self.database.read(|| self.database.store().delete_batch(self.table, keys.to_vec())).await;
            let (error, is_refused) = match response {
                Ok(unprocessed) => {
                    keys.iter().filter(|key| !unprocessed.contains(key)).for_each(|key| self.settle(key));
                    keys = unprocessed.into();
                    ("DynamoDB did not process all deletes".to_owned(), false)
                }
                Err(error) => (redacted_message(&error), error.needs_a_change()),
            };
            if is_refused {
                keys.iter().for_each(|key| self.settle(key));
            }
            keys.to_mut().retain(|key| !Head::is(key));
            if keys.is_empty() {
                return Vec::new();
            }
            let wait = self.database.backoff.delay(attempts);
            attempts = attempts.saturating_add(1);
            let can_give_up = retries == Retries::Few && !keys.iter().any(|key| self.is_required(key));
            let has_ended = is_refused || can_give_up && attempts >= FEW_REFUSALS;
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
    pub(super) async fn update(&self, update: &Result<Update, BuildError>, retries: Retries) -> bool {
        let error = match update {
            Ok(update) => match self.send_update(update, retries).await {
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

    async fn send_update(&self, update: &Update, retries: Retries) -> Result<(), WriteError> {
        let database = match retries {
            Retries::Few if !self.is_required(&update.key) => &self.database.with_few_refusals(),
            Retries::Few | Retries::UntilDeadline => self.database,
        };
        let result = database.update(update, self.deadline).await;
        if result.as_ref().err().is_none_or(|error| error.is_definite() || error.needs_a_change()) {
            self.settle(&update.key);
        }
        result
    }

    pub(super) fn is_required(&self, key: &Item) -> bool {
        lock(&self.required).contains(&id(key))
    }

    fn settle(&self, key: &Item) {
        lock(&self.required).remove(&id(key));
    }
}

fn id(key: &Item) -> (String, String) {
    let part = |name| key.string(name).unwrap_or_default().into_owned();
    (part(names::PK), part(names::SK))
}
