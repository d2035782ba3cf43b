use std::collections::{HashMap, VecDeque};
use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use aws_sdk_dynamodb::operation::query::QueryInput;
use aws_sdk_dynamodb::types::{Put, ReturnValuesOnConditionCheckFailure, TransactWriteItem, Update};
use futures::FutureExt;
use futures::future::{self, BoxFuture};
use oncebox::dynamodb::{CancelCode, CancelReason, Item, Page, Query, Store, StoreError, WriteError};

use crate::invocation;

/// A store that forwards each call to another store, unless the test has scripted a [`Fault`] for it. Clones share
/// their script.
///
/// # Examples
/// ```
/// use oncebox::prelude::*;
/// use oncebox_testing::{Fault, Given, Operation};
///
/// let orders = Table::new("orders", ["id"]);
/// let test = Given::new().strict().table("orders", ["id"]).producer(|kit| kit.outbox());
///
/// // The order is written, but the response is lost. The outbox sends the same transaction again.
/// test.kit().store().on(Operation::Transact, Fault::ResponseLost);
/// let place = Transaction::new().apply(orders.item("o-1").set("status", "placed").or_create());
/// let test = test.when_called(async |outbox| outbox.commit(place).await);
/// assert_eq!((test.kit().store().calls().len(), test.kit().memory().items("orders").len()), (2, 1));
/// ```
#[derive(Clone)]
pub struct ScriptedStore {
    store: Arc<dyn Store>,
    script: Arc<Mutex<Script>>,
}

#[derive(Default)]
struct Script {
    steps: HashMap<Operation, VecDeque<Step>>,
    /// The faults after the last step.
    always: HashMap<Operation, Fault>,
    calls: Vec<Call>,
}

enum Step {
    Before(Hook),
    Fault(Fault),
}

type Hook = Box<dyn FnOnce() -> BoxFuture<'static, ()> + Send>;

/// How a call to a [`ScriptedStore`] ends.
#[derive(Debug, Clone, Default, PartialEq)]
#[non_exhaustive]
pub enum Fault {
    /// No fault: the store's own response is returned.
    #[default]
    Pass,
    /// The store carries out the request, but the response is lost.
    ResponseLost,
    /// The request is lost and has no effect, but the caller sees the same timeout as after a lost response.
    RequestLost,
    /// DynamoDB throttles the request.
    Throttled,
    /// DynamoDB rejects the request as invalid.
    Rejected,
    /// DynamoDB cancels the write with these reasons, one for each action.
    Cancelled(Vec<CancelReason>),
    /// DynamoDB leaves this many keys of an [`Operation::DeleteBatch`] unprocessed.
    Unprocessed(usize),
}

/// A kind of request to DynamoDB.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Operation {
    /// [`Store::transact`].
    Transact,
    /// [`Store::put`].
    Put,
    /// [`Store::update`].
    Update,
    /// [`Store::get`] and [`Store::transact_get`].
    Get,
    /// [`Store::scan`].
    Scan,
    /// [`Store::query`], [`Store::query_due`] and [`Store::list`].
    Query,
    /// [`Store::delete_batch`].
    DeleteBatch,
}

/// A call that a [`ScriptedStore`] received.
#[derive(Debug, Clone, PartialEq)]
#[non_exhaustive]
pub struct Call {
    /// The method.
    pub operation: Operation,
    /// The table, or an empty string for a transaction.
    pub table: String,
    /// The actions of a transaction.
    pub actions: Vec<TransactWriteItem>,
    /// The token of a transaction.
    pub token: Option<String>,
    /// The result in words, or `None` if the caller stopped waiting.
    pub result: Option<String>,
}

impl Fault {
    /// Creates [`Fault::Cancelled`] from one code for each action.
    #[must_use]
    pub fn cancelled(codes: impl IntoIterator<Item = CancelCode>) -> Self {
        Self::Cancelled(codes.into_iter().map(CancelReason::new).collect())
    }

    fn code(&self) -> String {
        let code = match self {
            Self::Pass | Self::ResponseLost | Self::RequestLost => "timeout",
            Self::Throttled => "ThrottlingException",
            Self::Rejected | Self::Unprocessed(_) => "ValidationException",
            Self::Cancelled(_) => "TransactionCanceledException",
        };
        code.to_owned()
    }
}

trait CallError {
    fn new(fault: Fault, operation: Operation, table: &str) -> Self;

    fn describe(&self) -> String;
}

impl CallError for WriteError {
    fn new(fault: Fault, _operation: Operation, _table: &str) -> Self {
        let (code, source) = (fault.code(), SOURCE.into());
        match fault {
            Fault::Cancelled(reasons) => Self::Cancelled(reasons),
            Fault::Throttled => Self::Unavailable { code, source },
            Fault::Rejected | Fault::Unprocessed(_) => Self::Rejected { code, source },
            Fault::Pass | Fault::ResponseLost | Fault::RequestLost => Self::OutcomeUnknown { code, source },
        }
    }

    fn describe(&self) -> String {
        let Self::Cancelled(reasons) = self else { return self.to_string() };
        let codes: Vec<String> = reasons.iter().map(|reason| format!("{:?}", reason.code)).collect();
        format!("cancelled ({})", codes.join(", "))
    }
}

impl CallError for StoreError {
    fn new(fault: Fault, operation: Operation, table: &str) -> Self {
        let operation = match operation {
            Operation::Get => "GetItem",
            Operation::Scan => "Scan",
            Operation::Query => "Query",
            _ => "BatchWriteItem",
        };
        Self { operation, table: table.to_owned(), code: fault.code(), source: SOURCE.into() }
    }

    fn describe(&self) -> String {
        let cause = self.source.to_string();
        if cause == SOURCE { self.to_string() } else { format!("{self}: {cause}") }
    }
}

const SOURCE: &str = "scripted by the test";

impl ScriptedStore {
    /// Creates a store in front of `store`, with an empty script.
    #[must_use]
    pub fn new(store: impl Store) -> Self {
        Self { store: Arc::new(store), script: Arc::default() }
    }

    /// Adds a fault for the next call of `operation` that has none yet.
    pub fn on(&self, operation: Operation, fault: Fault) -> &Self {
        self.add(operation, Step::Fault(fault))
    }

    /// Sets the fault for all calls of `operation` after the script, until [`Fault::Pass`] is set.
    pub fn always(&self, operation: Operation, fault: Fault) -> &Self {
        self.lock().always.insert(operation, fault);
        self
    }

    /// Runs `hook` before the call of `operation` that the next step of the script belongs to, so
    /// `on(operation, Fault::Pass).before(operation, hook)` runs it before the second call.
    pub fn before<F, R>(&self, operation: Operation, hook: F) -> &Self
    where
        F: FnOnce() -> R + Send + 'static,
        R: Future<Output = ()> + Send + 'static,
    {
        self.add(operation, Step::Before(Box::new(move || hook().boxed())))
    }

    /// Returns all calls so far.
    #[must_use]
    pub fn calls(&self) -> Vec<Call> {
        self.lock().calls.clone()
    }

    /// Returns how many faults and hooks have not been used, which should be 0 at the end of a test.
    #[must_use]
    pub fn unused(&self) -> usize {
        self.lock().steps.values().map(VecDeque::len).sum()
    }

    fn add(&self, operation: Operation, step: Step) -> &Self {
        self.lock().steps.entry(operation).or_default().push_back(step);
        self
    }

    fn lock(&self) -> MutexGuard<'_, Script> {
        self.script.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Logs the call, runs its hooks, and returns its position in the log and its fault.
    async fn start(&self, call: Call) -> (usize, Fault) {
        let (index, hooks, fault) = {
            let mut script = self.lock();
            let (hooks, fault) = script.next(call.operation);
            script.calls.push(call);
            (script.calls.len() - 1, hooks, fault)
        };
        for hook in hooks {
            hook().await;
        }
        (index, fault)
    }

    /// Sends the request unless the fault prevents it, and logs the result.
    async fn finish<T, E: CallError>(
        &self,
        (index, fault): (usize, Fault),
        send: BoxFuture<'_, Result<T, E>>,
    ) -> Result<T, E> {
        let send = async {
            let result = match fault {
                Fault::Pass => Some(send.await),
                Fault::ResponseLost => send.await.err().map(Err),
                _ => None,
            };
            result.unwrap_or_else(|| self.with_call(index, |call| Err(E::new(fault, call.operation, &call.table))))
        };
        let describe = |result: &Result<T, E>| result.as_ref().map_or_else(E::describe, |_| "ok".to_owned());
        let result = invocation::request(|| self.with_call(index, |call| call.request()), send, describe).await;
        self.with_call(index, |call| call.result = Some(describe(&result)));
        result
    }

    fn with_call<T>(&self, index: usize, work: impl FnOnce(&mut Call) -> T) -> T {
        work(self.lock().calls.get_mut(index).expect("the call was not logged"))
    }

    fn run<'a, T: Send + 'a, E: CallError + Send + 'a>(
        &'a self,
        call: Call,
        send: BoxFuture<'a, Result<T, E>>,
    ) -> BoxFuture<'a, Result<T, E>> {
        Box::pin(async move { self.finish(self.start(call).await, send).await })
    }

    /// Gives a scripted false condition the current item if its action asks for it, as DynamoDB does. Without the item, a
    /// guard would seem false.
    async fn add_items(&self, reasons: &mut [CancelReason], actions: &[TransactWriteItem]) {
        for (reason, action) in reasons.iter_mut().zip(actions) {
            if reason.code == CancelCode::ConditionalCheckFailed && reason.item.is_none() {
                reason.item = self.requested_item(action).await;
            }
        }
    }

    async fn requested_item(&self, action: &TransactWriteItem) -> Option<Item> {
        let asks = |option: &Option<_>| *option == Some(ReturnValuesOnConditionCheckFailure::AllOld);
        if let Some(put) = action.put.as_ref().filter(|put| asks(&put.return_values_on_condition_check_failure)) {
            // A put does not say what its key is, but one whose condition is never true returns the item too.
            let probe = Put::builder().table_name(&put.table_name).set_item(Some(put.item.clone()));
            let probe = probe.condition_expression("attribute_exists(a) AND attribute_not_exists(a)").build().ok()?;
            let Err(WriteError::Cancelled(mut reasons)) = self.store.put(probe).await else { return None };
            return reasons.pop()?.item;
        }
        let update = action.update().map(|to| (&to.table_name, &to.key, &to.return_values_on_condition_check_failure));
        let delete = action.delete().map(|to| (&to.table_name, &to.key, &to.return_values_on_condition_check_failure));
        let check = action.condition_check();
        let check = check.map(|to| (&to.table_name, &to.key, &to.return_values_on_condition_check_failure));
        let (table, key, _) = update.or(delete).or(check).filter(|(.., option)| asks(option))?;
        self.store.get(table, key.clone()).await.ok()?
    }
}

impl Script {
    /// Returns the hooks and the fault for the next call of `operation`.
    fn next(&mut self, operation: Operation) -> (Vec<Hook>, Fault) {
        let mut hooks = Vec::new();
        while let Some(step) = self.steps.get_mut(&operation).and_then(VecDeque::pop_front) {
            match step {
                Step::Before(hook) => hooks.push(hook),
                Step::Fault(fault) => return (hooks, fault),
            }
        }
        (hooks, self.always.get(&operation).cloned().unwrap_or_default())
    }
}

impl fmt::Debug for ScriptedStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ScriptedStore").field("store", &self.store).finish_non_exhaustive()
    }
}

impl Call {
    fn new(operation: Operation, table: &str) -> Self {
        Self { operation, table: table.to_owned(), actions: Vec::new(), token: None, result: None }
    }

    /// Describes the request in the report of a failed test.
    pub(crate) fn request(&self) -> String {
        match self.operation {
            Operation::Transact => self.actions.iter().map(action).collect::<Vec<_>>().join(", "),
            operation => format!("{operation:?} {}", self.table),
        }
    }
}

fn action(action: &TransactWriteItem) -> String {
    let put = action.put.as_ref().map(|put| ("Put", &put.table_name));
    let update = action.update.as_ref().map(|update| ("Update", &update.table_name));
    let delete = action.delete.as_ref().map(|delete| ("Delete", &delete.table_name));
    let check = action.condition_check.as_ref().map(|check| ("ConditionCheck", &check.table_name));
    let (name, table) = put.or(update).or(delete).or(check).unzip();
    format!("{} {}", name.unwrap_or_default(), table.map_or("", String::as_str))
}

impl Store for ScriptedStore {
    fn resend_after(&self) -> Option<Duration> {
        self.store.resend_after()
    }

    fn transact<'a>(
        &'a self,
        actions: Vec<TransactWriteItem>,
        token: &'a str,
    ) -> BoxFuture<'a, Result<(), WriteError>> {
        let call = Call::new(Operation::Transact, "");
        let call = Call { actions: actions.clone(), token: Some(token.to_owned()), ..call };
        Box::pin(async move {
            let (index, mut fault) = self.start(call).await;
            if let Fault::Cancelled(reasons) = &mut fault {
                self.add_items(reasons, &actions).await;
            }
            self.finish((index, fault), self.store.transact(actions, token)).await
        })
    }

    fn put(&self, put: Put) -> BoxFuture<'_, Result<(), WriteError>> {
        self.run(Call::new(Operation::Put, &put.table_name), self.store.put(put))
    }

    fn update(&self, update: Update) -> BoxFuture<'_, Result<(), WriteError>> {
        self.run(Call::new(Operation::Update, &update.table_name), self.store.update(update))
    }

    fn get<'a>(&'a self, table: &'a str, key: Item) -> BoxFuture<'a, Result<Option<Item>, StoreError>> {
        self.run(Call::new(Operation::Get, table), self.store.get(table, key))
    }

    fn transact_get<'a>(&'a self, table: &'a str, keys: Vec<Item>) -> BoxFuture<'a, Result<bool, StoreError>> {
        self.run(Call::new(Operation::Get, table), self.store.transact_get(table, keys))
    }

    fn scan<'a>(
        &'a self,
        table: &'a str,
        index: Option<&'a str>,
        start: Option<Item>,
    ) -> BoxFuture<'a, Result<Page, StoreError>> {
        self.run(Call::new(Operation::Scan, table), self.store.scan(table, index, start))
    }

    fn query<'a>(&'a self, query: Query<'a>, start: Option<Item>) -> BoxFuture<'a, Result<Page, StoreError>> {
        self.run(Call::new(Operation::Query, query.table), self.store.query(query, start))
    }

    fn query_due<'a>(
        &'a self,
        table: &'a str,
        shard: u8,
        until: i64,
        start: Option<Item>,
    ) -> BoxFuture<'a, Result<Page, StoreError>> {
        self.run(Call::new(Operation::Query, table), self.store.query_due(table, shard, until, start))
    }

    fn list(&self, request: QueryInput) -> BoxFuture<'_, Result<Page, StoreError>> {
        let operation = if request.key_condition_expression.is_some() { Operation::Query } else { Operation::Scan };
        self.run(Call::new(operation, request.table_name().unwrap_or_default()), self.store.list(request))
    }

    fn delete_batch<'a>(&'a self, table: &'a str, mut keys: Vec<Item>) -> BoxFuture<'a, Result<Vec<Item>, StoreError>> {
        Box::pin(async move {
            let (index, mut fault) = self.start(Call::new(Operation::DeleteBatch, table)).await;
            let mut unprocessed = Vec::new();
            if let Fault::Unprocessed(count) = fault {
                unprocessed = keys.split_off(keys.len().saturating_sub(count));
                fault = Fault::Pass;
            }
            // DynamoDB rejects an empty batch.
            let send = if keys.is_empty() { future::ok(keys).boxed() } else { self.store.delete_batch(table, keys) };
            unprocessed.extend(self.finish((index, fault), send).await?);
            Ok(unprocessed)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{MemoryStore, item, number, text};

    fn stores() -> (MemoryStore, ScriptedStore) {
        let memory = MemoryStore::new().table("accounts", ["id"]);
        (memory.clone(), ScriptedStore::new(memory))
    }

    fn add(amount: u32) -> Update {
        let update =
            Update::builder().table_name("accounts").key("id", text("a")).update_expression("ADD cents :amount");
        update.expression_attribute_values(":amount", number(amount)).build().unwrap()
    }

    fn cents(memory: &MemoryStore) -> String {
        memory.item("accounts", ["a"]).map_or_else(String::new, |row| row["cents"].as_n().unwrap().clone())
    }

    #[tokio::test]
    async fn faults_apply_in_order_and_then_the_store_responds() {
        let (memory, store) = stores();
        let faults = [Fault::RequestLost, Fault::Throttled, Fault::Rejected, Fault::cancelled([CancelCode::None])];
        for fault in faults {
            store.on(Operation::Update, fault);
        }
        assert!(matches!(store.update(add(1)).await, Err(WriteError::OutcomeUnknown { .. })));
        assert!(matches!(store.update(add(1)).await, Err(WriteError::Unavailable { .. })));
        assert!(matches!(store.update(add(1)).await, Err(WriteError::Rejected { .. })));
        assert!(matches!(store.update(add(1)).await, Err(WriteError::Cancelled(reasons)) if reasons.len() == 1));
        assert_eq!((cents(&memory).as_str(), store.unused()), ("", 0));
        store.update(add(1)).await.unwrap();
        assert_eq!(cents(&memory), "1");
    }

    #[tokio::test]
    async fn a_write_with_a_lost_response_is_applied() {
        let (memory, store) = stores();
        store.on(Operation::Update, Fault::ResponseLost);
        assert!(matches!(store.update(add(5)).await, Err(WriteError::OutcomeUnknown { .. })));
        assert_eq!(cents(&memory), "5");
    }

    #[tokio::test]
    async fn a_hook_runs_between_two_calls() {
        let (memory, store) = stores();
        let other = memory.clone();
        store.on(Operation::Update, Fault::Pass).before(Operation::Update, || async move {
            other.update(add(100)).await.unwrap();
        });
        store.update(add(1)).await.unwrap();
        assert_eq!(cents(&memory), "1");
        store.update(add(1)).await.unwrap();
        assert_eq!((cents(&memory).as_str(), store.unused()), ("102", 0));
    }

    #[tokio::test]
    async fn unprocessed_keys_are_returned_and_kept() {
        let (memory, store) = stores();
        let keys = ["a", "b", "c"].map(|id| item([("id", text(id))]));
        for key in &keys {
            memory.put_item("accounts", key.clone());
        }
        store.on(Operation::DeleteBatch, Fault::Throttled).on(Operation::DeleteBatch, Fault::Unprocessed(2));
        assert!(store.delete_batch("accounts", keys.to_vec()).await.is_err());
        assert_eq!(store.delete_batch("accounts", keys.to_vec()).await.unwrap(), keys[1..]);
        assert_eq!(memory.items("accounts"), keys[1..]);
    }
}
