//! The network between the functions and DynamoDB.

use std::future::Future;
use std::hash::Hash;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use aws_sdk_dynamodb::operation::query::QueryInput;
use aws_sdk_dynamodb::types::{AttributeValue, Put, TransactWriteItem, Update};
use futures::future::BoxFuture;
use oncebox::dynamodb::{CancelCode, CancelReason, Item, Page, Query, Store, StoreError, WriteError};

use crate::audit::string;
use crate::conflicts::{is_hot, item_name, item_of};
use crate::item_limit::{index_partition, transaction_units, units, update_units};
use crate::latency::{self, about};
use crate::mutants::Mutant;
use crate::plan::{Failure, Target};
use crate::request_hash::Traced;
use crate::streams::is_head;
use crate::world::{TIMERS, World, lock, pause};

/// How long the sweeper needs for a row that stands for 200, at 2,000 rows per second.
const SCALED_TIME_PER_ITEM: Duration = Duration::from_millis(100);

/// A [`Store`] whose requests take time and fail.
#[derive(Debug, Clone)]
pub(crate) struct Network(pub(crate) Arc<World>);

/// An error for a request that failed.
trait RequestError: Send + 'static {
    fn new(failure: Failure) -> Self;
}

impl RequestError for WriteError {
    fn new(failure: Failure) -> Self {
        match failure {
            Failure::Throttles => {
                Self::Unavailable { code: "ThrottlingException".to_owned(), source: "throttled".into() }
            }
            Failure::ExpiresSignatures => {
                Self::Unavailable { code: "InvalidSignatureException".to_owned(), source: "Signature expired".into() }
            }
            _ => Self::OutcomeUnknown { code: "timeout".to_owned(), source: "no answer".into() },
        }
    }
}

impl RequestError for StoreError {
    fn new(failure: Failure) -> Self {
        let code = if failure == Failure::Throttles { "ThrottlingException" } else { "timeout" };
        Self { operation: "Request", table: String::new(), code: code.to_owned(), source: "no answer".into() }
    }
}

impl Network {
    /// Adds a request to the trace. Runs that only measure have none, because they send millions.
    pub(crate) fn trace<R: Hash>(&self, request: impl FnOnce() -> R) {
        if !self.0.plan.is_measured() {
            self.0.journal.add_request(self.0.now(), request());
        }
    }

    fn failure(&self) -> Option<Failure> {
        self.0.failure(Target::DynamoDb)
    }

    fn write_failure(&self, items: &[String]) -> Option<Failure> {
        self.failure().or_else(|| items.iter().find(|item| is_hot(item)).and_then(|_| self.0.failure(Target::HotItem)))
    }

    /// Sends a single write, which fails while a transaction holds its item.
    fn write(
        &self,
        item: String,
        (units, is_update): (u64, bool),
        write: impl Future<Output = Result<(), WriteError>> + Send + 'static,
    ) -> BoxFuture<'static, Result<(), WriteError>> {
        let world = Arc::clone(&self.0);
        self.send(latency::WRITE, self.write_failure(std::slice::from_ref(&item)), async move {
            let charged = lock(&world.write_units).charge(&[(&item, units, is_update)], world.now());
            charged.map_err(|_| <WriteError as RequestError>::new(Failure::Throttles))?;
            lock(&world.transactions).check(&item)?;
            write.await
        })
    }

    /// Sends a request, which arrives even if the caller stops waiting.
    fn send<T: Send + 'static, E: RequestError>(
        &self,
        millis: u64,
        failure: Option<Failure>,
        request: impl Future<Output = Result<T, E>> + Send + 'static,
    ) -> BoxFuture<'static, Result<T, E>> {
        self.0.calls.fetch_add(1, Ordering::Relaxed);
        let task = tokio::spawn(async move {
            about(millis / 2).await;
            match failure {
                Some(failure @ (Failure::Refuses | Failure::Throttles | Failure::ExpiresSignatures)) => {
                    about(millis.div_ceil(2)).await;
                    return Err(E::new(failure));
                }
                Some(failure @ Failure::Hangs) => {
                    // The timeout of the SDK.
                    tokio::time::sleep(Duration::from_secs(5)).await;
                    return Err(E::new(failure));
                }
                Some(Failure::IsSlow) => pause(500..8_000).await,
                _ => {}
            }
            let result = request.await;
            about(millis.div_ceil(2)).await;
            match failure {
                Some(failure @ Failure::LosesAnswers) => Err(E::new(failure)),
                _ => result,
            }
        });
        Box::pin(async move { task.await.unwrap() })
    }
}

/// Bills a transaction, whether or not it is then cancelled, unless one of its items is throttled.
fn charge(world: &World, actions: &[TransactWriteItem], items: &[String]) -> Result<(), WriteError> {
    let writes = actions.iter().zip(items);
    let mut writes: Vec<_> = writes
        .map(|(action, item)| {
            (
                item.as_str(),
                transaction_units(&world.tables, action),
                item.starts_with("effects/") || action.update.is_some(),
            )
        })
        .collect();
    // A partition of an index that has no units left throttles the write to its table.
    let partitions = actions.iter().map(|action| index_partition(&world.tables, action));
    let partitions: Vec<_> = partitions.enumerate().filter_map(|(action, name)| Some((action, name?))).collect();
    writes.extend(partitions.iter().map(|(_, name)| (name.as_str(), 1, true)));
    lock(&world.write_units).charge(&writes, world.now()).map_err(|throttled| {
        let throttled = throttled.checked_sub(actions.len()).map_or(throttled, |partition| partitions[partition].0);
        if varies_answer(world) {
            RequestError::new(Failure::Throttles)
        } else {
            throttled_at(throttled, actions.len())
        }
    })
}

/// DynamoDB throttles a transaction with a reason for each action, or with a plain error. Runs that measure get the reasons
/// for an item's limit, and the plain error for a fault. The others get either answer for both.
fn varies_answer(world: &World) -> bool {
    !world.plan.is_measured() && fastrand::bool()
}

fn throttled_at(throttled: usize, actions: usize) -> WriteError {
    let code = |position| if position == throttled { CancelCode::ThrottlingError } else { CancelCode::None };
    WriteError::Cancelled((0..actions).map(code).map(CancelReason::new).collect())
}

impl Store for Network {
    fn transact<'a>(
        &'a self,
        mut actions: Vec<TransactWriteItem>,
        token: &'a str,
    ) -> BoxFuture<'a, Result<(), WriteError>> {
        self.trace(|| ("transact", actions.trace(), token));
        self.0.mutant.and_then(Mutant::flaw).into_iter().for_each(|flaw| flaw.weaken(&mut actions));
        let fires = actions[0].update().is_some_and(|update| update.table_name == TIMERS);
        if self.0.mutant == Some(Mutant::DeleteTimerFirst) && fires && fastrand::u8(..10) == 0 {
            actions.truncate(1);
        }
        if self.0.has_unset_fields() {
            let puts = actions.iter_mut().filter_map(|action| action.put.as_mut());
            for put in puts.filter(|put| put.table_name == "outbox" && !is_head(&put.item)) {
                put.item.insert("published_at".to_owned(), AttributeValue::Null(true));
            }
        }
        let (world, token) = (Arc::clone(&self.0), token.to_owned());
        world.transactions_sent.fetch_add(1, Ordering::Relaxed);
        let items: Vec<_> = actions.iter().map(item_of).collect();
        let failure = self.write_failure(&items);
        if failure == Some(Failure::Throttles) && varies_answer(&world) {
            let throttled =
                items.iter().position(|item| is_hot(item)).unwrap_or_else(|| fastrand::usize(..items.len()));
            return self.send(latency::TRANSACTION, None, async move { Err(throttled_at(throttled, items.len())) });
        }
        // A refusal takes as long as a commit.
        let held = if matches!(failure, Some(Failure::Refuses | Failure::Throttles)) { 0 } else { latency::ITEMS_HELD };
        self.send(latency::TRANSACTION - held, failure, async move {
            let begun = charge(&world, &actions, &items).and_then(|()| lock(&world.transactions).begin(&items, &token));
            about(held).await;
            begun?;
            world.commit(actions, &items, &token).await
        })
    }

    fn put(&self, put: Put) -> BoxFuture<'_, Result<(), WriteError>> {
        self.trace(|| ("put", put.trace()));
        let tables = self.0.tables.clone();
        self.write(
            item_name(&put.table_name, &put.item),
            (units(&put.item), false),
            async move { tables.put(put).await },
        )
    }

    fn update(&self, update: Update) -> BoxFuture<'_, Result<(), WriteError>> {
        self.trace(|| ("update", update.trace()));
        let tables = self.0.tables.clone();
        let units = update_units(&tables, &update.table_name, &update.key);
        self.write(
            item_name(&update.table_name, &update.key),
            (units, true),
            async move { tables.update(update).await },
        )
    }

    fn get<'a>(&'a self, table: &'a str, key: Item) -> BoxFuture<'a, Result<Option<Item>, StoreError>> {
        self.trace(|| ("get", table, key.trace()));
        let (world, table) = (Arc::clone(&self.0), table.to_owned());
        self.send(latency::READ, self.failure(), async move {
            match world.unapplied_item(&table, &key) {
                Some(old) => Ok(old),
                None => world.tables.get(&table, key).await,
            }
        })
    }

    fn transact_get<'a>(&'a self, table: &'a str, keys: Vec<Item>) -> BoxFuture<'a, Result<bool, StoreError>> {
        if lock(&self.0.skips_wait)() {
            return Box::pin(async { Ok(true) });
        }
        self.trace(|| ("transact get", table, keys.trace()));
        let (world, table) = (Arc::clone(&self.0), table.to_owned());
        self.send(latency::READ, self.failure(), async move {
            let is_free = keys.iter().all(|key| lock(&world.transactions).check(&item_name(&table, key)).is_ok());
            Ok(world.tables.transact_get(&table, keys).await? && is_free)
        })
    }

    fn scan<'a>(
        &'a self,
        table: &'a str,
        index: Option<&'a str>,
        start: Option<Item>,
    ) -> BoxFuture<'a, Result<Page, StoreError>> {
        self.trace(|| ("scan", table, index, start.trace()));
        assert_ne!(table, TIMERS, "no function has the permission to scan the timers");
        let (world, table, index) = (Arc::clone(&self.0), table.to_owned(), index.map(str::to_owned));
        let time_per_item = if self.0.plan.is_scaled { SCALED_TIME_PER_ITEM } else { Duration::ZERO };
        self.send(latency::PAGE, self.failure(), async move {
            let tables = world.applied(&table, |_| index.is_none());
            let page = tables.scan(&table, index.as_deref(), start).await?;
            tokio::time::sleep(time_per_item * u32::try_from(page.items.len()).unwrap()).await;
            Ok(page)
        })
    }

    fn query<'a>(&'a self, query: Query<'a>, start: Option<Item>) -> BoxFuture<'a, Result<Page, StoreError>> {
        self.trace(|| ("query", query.table, query.index, query.key, query.value, start.trace()));
        let is_read = |item: &Item| query.index.is_none() && string(item, query.key) == query.value;
        let tables = self.0.applied(query.table, is_read);
        Box::pin(async move { tables.query(query, start).await })
    }

    fn query_due<'a>(
        &'a self,
        _table: &'a str,
        shard: u8,
        until: i64,
        start: Option<Item>,
    ) -> BoxFuture<'a, Result<Page, StoreError>> {
        self.trace(|| ("due", shard, until, start.trace()));
        let world = Arc::clone(&self.0);
        let page = async move { Ok(lock(&world.due_index).query(&world, shard, until, start.as_ref())) };
        self.send(latency::PAGE, self.failure(), page)
    }

    fn list(&self, request: QueryInput) -> BoxFuture<'_, Result<Page, StoreError>> {
        let (index, values) = (&request.index_name, &request.expression_attribute_values);
        self.trace(|| ("list", index, &request.key_condition_expression, values.trace(), request.limit));
        self.0.calls.fetch_add(1, Ordering::Relaxed);
        Box::pin(async move {
            let tables = self.0.applied(request.table_name().unwrap(), |_| request.index_name.is_none());
            let page = tables.list(request).await;
            about(latency::PAGE).await;
            page
        })
    }

    fn delete_batch<'a>(&'a self, table: &'a str, mut keys: Vec<Item>) -> BoxFuture<'a, Result<Vec<Item>, StoreError>> {
        self.trace(|| ("delete", table, keys.trace()));
        let (world, table) = (Arc::clone(&self.0), table.to_owned());
        let mut failure = self.failure();
        let mut unprocessed = Vec::new();
        if failure == Some(Failure::Throttles) && keys.len() > 1 {
            // DynamoDB deletes some of the items.
            (unprocessed, failure) = (keys.split_off(keys.len().div_ceil(2)), None);
        }
        self.send(latency::BATCH_WRITE, failure, async move {
            // DynamoDB deletes no item that a transaction holds.
            unprocessed
                .extend(keys.extract_if(.., |key| lock(&world.transactions).check(&item_name(&table, key)).is_err()));
            if !keys.is_empty() {
                world.tables.delete_batch(&table, keys).await?;
            }
            Ok(unprocessed)
        })
    }
}
