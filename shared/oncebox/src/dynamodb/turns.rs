//! Commits the effects of a batch without conflicts among them.
//!
//! DynamoDB cancels, and bills, a transaction whose item is part of another one. The transactions of an invocation
//! therefore take turns for each item. A record keeps its turn until it ends, so a handler that runs again after a false
//! condition reads an item that its neighbours cannot change.
//!
//! A commit gets only a few attempts, because its whole batch waits for it. SQS delivers the message again.

use std::collections::HashMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use aws_sdk_dynamodb::types::{AttributeValue, Put, TransactWriteItem, Update};
use tokio::sync::{Mutex as AsyncMutex, OwnedMutexGuard};

use super::attempts::{FEW_REFUSALS, FailedWrite, Limit};
use super::retry::table_of;
use super::{Database, WriteError};
use crate::time::Deadline;

const FEW_ATTEMPTS: Limit = Limit { certain: FEW_REFUSALS, unknown: 6 };
/// For an item that has just refused every attempt of another record.
const ONE_ATTEMPT: Limit = Limit { certain: 1, ..FEW_ATTEMPTS };

#[derive(Debug, Clone)]
pub(crate) enum ConditionalWrite {
    Put(Put),
    Update(Update),
}

/// A hash of table and key. Two items with the same hash only take turns needlessly.
type ItemId = u64;

/// The items that the records of one invocation write.
#[derive(Debug, Default)]
pub(crate) struct Turns {
    items: Mutex<HashMap<ItemId, Arc<AsyncMutex<ItemState>>>>,
    conflicts: AtomicUsize,
}

#[derive(Debug, Default)]
struct ItemState {
    is_overloaded: bool,
}

/// The items that one record has for itself, until this is dropped.
#[derive(Debug)]
pub(crate) struct Turn<'a> {
    turns: &'a Turns,
    held: AsyncMutex<Held>,
}

type Held = Vec<(ItemId, OwnedMutexGuard<ItemState>)>;

impl Turns {
    /// Creates the turn of a record, which has no item yet.
    pub(crate) fn turn(&self) -> Turn<'_> {
        Turn { turns: self, held: AsyncMutex::default() }
    }

    /// Returns how many attempts failed because another transaction was using an item.
    pub(crate) fn conflicts(&self) -> usize {
        self.conflicts.load(Ordering::Relaxed)
    }

    /// Waits until a record has all these items.
    async fn take(&self, items: &mut Vec<ItemId>, held: &mut Held) {
        if items.iter().all(|item| held.iter().any(|(id, _)| id == item)) {
            return;
        }
        // Every record starts without items and takes them in the same order, so no two wait for each other.
        held.clear();
        items.sort_unstable();
        items.dedup();
        for &id in items.iter() {
            let item = Arc::clone(self.items.lock().unwrap_or_else(PoisonError::into_inner).entry(id).or_default());
            held.push((id, item.lock_owned().await));
        }
    }

    fn count_conflict(&self, error: &WriteError) {
        self.conflicts.fetch_add(usize::from(!error.conflicts().is_empty()), Ordering::Relaxed);
    }
}

impl Database {
    /// Sends the transaction of a record when it is its turn. As with [`transact`](Self::transact), every attempt has the
    /// same token.
    pub(crate) async fn commit(
        &self,
        actions: &[TransactWriteItem],
        turn: &Turn<'_>,
        deadline: Deadline,
    ) -> Result<(), WriteError> {
        let token = self.new_id().to_string();
        // A put does not say which attributes are its key, and usually creates an item. It takes turns only after a conflict.
        let mut items: Vec<_> = actions.iter().filter(|action| action.put.is_none()).map(item_id).collect();
        let mut held = turn.held.lock().await;
        let mut attempts = self.attempts(deadline);
        let result = loop {
            turn.turns.take(&mut items, &mut held).await;
            let request = self.store().transact(actions.to_vec(), &token);
            let Err(error) = attempts.send(request, actions.len()).await else { break Ok(()) };
            turn.turns.count_conflict(&error);
            items.extend(error.conflicts().into_iter().filter_map(|position| actions.get(position)).map(item_id));
            let limit = if held.iter().any(|(_, item)| item.is_overloaded) { ONE_ATTEMPT } else { FEW_ATTEMPTS };
            if let Err(failed) = attempts.back_off(error, limit).await {
                break Err(failed.error.in_tables(actions.iter().filter_map(table_of)));
            }
        };
        let is_overloaded = result.as_ref().is_err_and(|error| !error.is_definite() && !error.is_lasting());
        held.iter_mut().for_each(|(_, item)| item.is_overloaded = is_overloaded);
        result
    }

    /// Sends the single write of a record. It does not wait for its turn, because single writes do not conflict with each
    /// other.
    pub(crate) async fn write(
        &self,
        write: &ConditionalWrite,
        turn: &Turn<'_>,
        deadline: Deadline,
    ) -> Result<(), FailedWrite> {
        let mut attempts = self.attempts(deadline);
        loop {
            let (table, request) = match write {
                ConditionalWrite::Put(put) => (put.table_name(), self.store().put(put.clone())),
                ConditionalWrite::Update(update) => (update.table_name(), self.store().update(update.clone())),
            };
            let Err(error) = attempts.send(request, 1).await else { return Ok(()) };
            turn.turns.count_conflict(&error);
            if let Err(failed) = attempts.back_off(error, FEW_ATTEMPTS).await {
                return Err(FailedWrite { error: failed.error.in_tables([table]), ..failed });
            }
        }
    }
}

/// Identifies the item of an action. All puts into a table count as one item.
fn item_id(action: &TransactWriteItem) -> ItemId {
    let update = action.update.as_ref().map(|update| &update.key);
    let delete = action.delete.as_ref().map(|delete| &delete.key);
    let check = action.condition_check.as_ref().map(|check| &check.key);
    let attributes = update.or(delete).or(check).into_iter().flatten().map(|(name, value)| match value {
        AttributeValue::S(text) | AttributeValue::N(text) => hash((name, text)),
        AttributeValue::B(bytes) => hash((name, bytes.as_ref())),
        _ => 0,
    });
    // A sum, because the attributes have no order.
    attributes.fold(hash(table_of(action)), u64::wrapping_add)
}

fn hash(value: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}
