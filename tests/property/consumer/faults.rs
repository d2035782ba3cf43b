//! A store whose calls take time and fail.

use std::collections::{HashMap, HashSet, VecDeque};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use aws_sdk_dynamodb::types::{TransactWriteItem, Update};
use futures::future::BoxFuture;
use oncebox::dynamodb::{CancelCode, CancelReason, Item, Store, StoreError, WriteError};
use oncebox_testing::hook::Hook;
use oncebox_testing::{Fault, Operation, ScriptedStore};
use oncebox_tests::on_its_way;

use super::scenario::{Call, Failure};

/// Longer than any invocation.
const NEVER: Duration = Duration::from_secs(100_000);

#[derive(Debug, Clone)]
pub(crate) struct FaultyStore {
    store: ScriptedStore,
    state: Arc<Mutex<State>>,
}

#[derive(Debug, Default)]
struct State {
    calls: HashMap<Operation, VecDeque<Call>>,
    tokens: HashSet<String>,
    /// The inbox keys of transactions that were rejected without a reason in the tables.
    rejected: HashSet<String>,
    has_failed_reads: bool,
}

impl FaultyStore {
    pub(crate) fn new(store: impl Store, calls: &HashMap<Operation, Vec<Call>>) -> Self {
        let calls = calls.iter().map(|(operation, calls)| (*operation, calls.clone().into())).collect();
        let state = State { calls, ..State::default() };
        Self { store: ScriptedStore::new(store), state: Arc::new(Mutex::new(state)) }
    }

    pub(crate) fn recover(&self) {
        self.state.lock().unwrap().calls.clear();
    }

    /// Returns whether a fault rejected a transaction with this inbox key.
    pub(crate) fn has_rejected(&self, inbox_key: &str) -> bool {
        self.state.lock().unwrap().rejected.contains(inbox_key)
    }

    /// Returns whether a read failed or was slow.
    pub(crate) fn has_failed_reads(&self) -> bool {
        self.state.lock().unwrap().has_failed_reads
    }

    /// Sends a call with the next failure, and completes it even if the caller stops waiting.
    fn send<T: Send + 'static>(
        &self,
        operation: Operation,
        actions: &[TransactWriteItem],
        token: &str,
        send: impl Future<Output = T> + Send + 'static,
    ) -> BoxFuture<'static, T> {
        let (Call { before, after, failure }, fault) = self.state.lock().unwrap().next(operation, actions, token);
        let store = self.store.clone();
        Box::pin(on_its_way(before, after, async move {
            if let Failure::Hangs = failure {
                tokio::time::sleep(NEVER).await;
            }
            store.on(operation, fault);
            send.await
        }))
    }
}

impl State {
    fn next(&mut self, operation: Operation, actions: &[TransactWriteItem], token: &str) -> (Call, Fault) {
        let pass = || Call { before: 0, after: 0, failure: Failure::Fault(Fault::Pass) };
        let mut call = self.calls.get_mut(&operation).and_then(VecDeque::pop_front).unwrap_or_else(pass);
        if operation == Operation::Transact {
            let is_repeated = !self.tokens.insert(token.to_owned());
            let is_permanent = match &call.failure {
                Failure::Fault(fault) => *fault == Fault::Rejected,
                Failure::Cancelled(_, code) => {
                    matches!(code, CancelCode::ValidationError | CancelCode::ConditionalCheckFailed)
                }
                _ => false,
            };
            if is_permanent && is_repeated {
                // DynamoDB would have rejected the first request with this token.
                call.failure = pass().failure;
            } else if is_permanent {
                self.rejected.extend(actions.iter().filter_map(inbox_key));
            }
        }
        let fault = fault(&call.failure, actions);
        self.has_failed_reads |= operation == Operation::Get && (call.before + call.after > 0 || fault != Fault::Pass);
        (call, fault)
    }
}

fn fault(failure: &Failure, actions: &[TransactWriteItem]) -> Fault {
    let mut reasons = vec![CancelReason::new(CancelCode::None); actions.len()];
    match failure {
        Failure::Hangs => return Fault::RequestLost,
        Failure::Fault(fault) => return fault.clone(),
        Failure::Cancelled(position, code) => {
            let mut position = position % actions.len();
            // Only the inbox table knows whether the condition of an inbox key is true.
            if matches!(code, CancelCode::ValidationError | CancelCode::ConditionalCheckFailed) {
                match (0..actions.len())
                    .map(|more| (position + more) % actions.len())
                    .find(|at| inbox_key(&actions[*at]).is_none())
                {
                    Some(other) => position = other,
                    None => return Fault::Pass,
                }
            }
            reasons[position] = CancelReason::new(code.clone());
        }
        Failure::WrongReasons(more, code) => {
            reasons.resize(actions.len().saturating_add_signed(*more), CancelReason::new(code.clone()));
        }
    }
    Fault::Cancelled(reasons)
}

fn inbox_key(action: &TransactWriteItem) -> Option<String> {
    let put = action.put().filter(|put| put.table_name() == "inbox")?;
    put.item()["pk"].as_s().ok().cloned()
}

impl Hook for FaultyStore {
    fn inner(&self) -> &dyn Store {
        &self.store
    }

    fn transact<'a>(
        &'a self,
        actions: Vec<TransactWriteItem>,
        token: &'a str,
    ) -> BoxFuture<'a, Result<(), WriteError>> {
        let (store, owned_token, sent) = (self.store.clone(), token.to_owned(), actions.clone());
        self.send(Operation::Transact, &actions, token, async move { store.transact(sent, &owned_token).await })
    }

    fn get<'a>(&'a self, table: &'a str, key: Item) -> BoxFuture<'a, Result<Option<Item>, StoreError>> {
        let (store, table) = (self.store.clone(), table.to_owned());
        self.send(Operation::Get, &[], "", async move { store.get(&table, key).await })
    }

    fn update(&self, update: Update) -> BoxFuture<'_, Result<(), WriteError>> {
        let store = self.store.clone();
        self.send(Operation::Update, &[], "", async move { store.update(update).await })
    }
}
