//! Holds each request until the history lets it pass, and can keep one item of a committed transaction from being applied.

use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use aws_sdk_dynamodb::types::TransactWriteItem;
use futures::future::BoxFuture;
use oncebox::dynamodb::{Item, Store, StoreError, WriteError};
use oncebox_testing::hook::Hook;
use oncebox_testing::{MemoryStore, Operation};
use tokio::sync::oneshot;

use crate::mutants::Mutant;
use crate::world::{PENDING_CALLS, TIMERS};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Fault {
    /// The process stops before the request.
    Crash,
    ResponseLost,
    /// The transaction commits, but reads find the old item of the action at this position until it is applied.
    Unapplied(usize),
}

/// Adds a mutant's mistake to a transaction.
pub(super) type Weaken = fn(Mutant, &mut Vec<TransactWriteItem>);

/// The table and the key of an item.
type Address = (String, Item);

/// The requests of all processes that have not arrived.
#[derive(Debug, Clone, Default)]
pub(super) struct Requests(Arc<Mutex<Held>>);

#[derive(Debug, Default)]
struct Held {
    waiting: Vec<Request>,
    /// The item that is not applied, and its old version.
    unapplied: Option<(Address, Option<Item>)>,
}

#[derive(Debug)]
struct Request {
    process: usize,
    /// Empty for a read.
    actions: Vec<TransactWriteItem>,
    words: String,
    release: oneshot::Sender<Option<Fault>>,
}

/// The store of one process. Without `requests`, nothing waits.
#[derive(Debug)]
pub(super) struct Gate {
    pub(super) process: usize,
    pub(super) store: MemoryStore,
    pub(super) requests: Option<Requests>,
    pub(super) mutant: Option<(Mutant, Weaken)>,
}

impl Requests {
    /// Returns the faults that the next request of a process can meet, or `None` if it has no request that can pass. A transaction
    /// with the unapplied item would meet conflicts until that is applied.
    pub(super) fn faults_of_next(&self, process: usize) -> Option<Vec<Fault>> {
        let held = self.lock();
        let actions = &held.waiting.iter().find(|request| request.process == process)?.actions;
        if actions.iter().any(|action| held.unapplied.as_ref().is_some_and(|(item, _)| *item == address(action))) {
            return None;
        }
        // A crash before a read leaves the same as one before the next write.
        let of_write = [Fault::Crash, Fault::ResponseLost].into_iter().filter(|_| !actions.is_empty());
        let is_read_later = |action: &TransactWriteItem| {
            action.condition_check.is_none() && [TIMERS, PENDING_CALLS].contains(&address(action).0.as_str())
        };
        let unapplied = actions.iter().enumerate().filter(|(_, action)| is_read_later(action));
        Some(of_write.chain(unapplied.map(|(position, _)| Fault::Unapplied(position))).collect())
    }

    /// Lets the oldest request of a process go on, and returns what it does.
    pub(super) fn release(&self, process: usize, fault: Option<Fault>) -> String {
        let mut held = self.lock();
        let position = held.waiting.iter().position(|request| request.process == process).unwrap();
        let Request { actions, words, release, .. } = held.waiting.remove(position);
        release.send(fault).unwrap();
        match fault {
            None => words,
            Some(Fault::Crash) => format!("{words}, but stops before it sends the request"),
            Some(Fault::ResponseLost) => format!("{words}, and the response is lost"),
            Some(Fault::Unapplied(at)) => {
                format!("{words}, but {:?} is not applied yet", address(&actions[at]).1["pk"])
            }
        }
    }

    pub(super) fn has_unapplied(&self) -> bool {
        self.lock().unapplied.is_some()
    }

    pub(super) fn apply(&self) {
        self.lock().unapplied = None;
    }

    fn lock(&self) -> MutexGuard<'_, Held> {
        let mut held = self.0.lock().unwrap();
        held.waiting.retain(|request| !request.release.is_closed());
        held
    }
}

fn address(action: &TransactWriteItem) -> Address {
    let (table, attributes) = match action {
        TransactWriteItem { put: Some(put), .. } => (&put.table_name, &put.item),
        TransactWriteItem { update: Some(update), .. } => (&update.table_name, &update.key),
        TransactWriteItem { delete: Some(delete), .. } => (&delete.table_name, &delete.key),
        TransactWriteItem { condition_check: Some(check), .. } => (&check.table_name, &check.key),
        _ => unreachable!("an action is one of the four"),
    };
    let key = attributes.iter().filter(|(name, _)| ["pk", "sk", "id"].contains(&name.as_str()));
    (table.clone(), key.map(|(name, value)| (name.clone(), value.clone())).collect())
}

impl Gate {
    async fn wait(&self, actions: Vec<TransactWriteItem>, words: String) -> Option<Fault> {
        let (release, released) = oneshot::channel();
        self.requests.as_ref()?.lock().waiting.push(Request { process: self.process, actions, words, release });
        released.await.unwrap()
    }
}

impl Hook for Gate {
    fn inner(&self) -> &dyn Store {
        &self.store
    }

    /// Only the owner of a call's lease updates its row, and no other process depends on that. An outdated index is the subject of
    /// `timers`.
    fn around<'a, T: 'a>(
        &'a self,
        kind: Operation,
        send: impl FnOnce() -> BoxFuture<'a, T> + Send + 'a,
    ) -> BoxFuture<'a, T> {
        assert!(matches!(kind, Operation::Update | Operation::Query), "no gate holds {kind:?}");
        send()
    }

    fn resend_after(&self) -> Option<Duration> {
        None
    }

    fn transact<'a>(
        &'a self,
        mut actions: Vec<TransactWriteItem>,
        token: &'a str,
    ) -> BoxFuture<'a, Result<(), WriteError>> {
        self.mutant.into_iter().for_each(|(mutant, weaken)| weaken(mutant, &mut actions));
        Box::pin(async move {
            let tables = Vec::from_iter(actions.iter().map(|action| address(action).0));
            match self.wait(actions.clone(), format!("commits to {}", tables.join(", "))).await {
                None => self.store.transact(actions, token).await,
                Some(Fault::Crash) => unreachable!("the process has stopped"),
                Some(Fault::ResponseLost) => {
                    drop(self.store.transact(actions, token).await);
                    Err(WriteError::OutcomeUnknown { code: "timeout".to_owned(), source: "no response".into() })
                }
                Some(Fault::Unapplied(position)) => {
                    let (table, key) = address(&actions[position]);
                    let old = self.store.get(&table, key.clone()).await.unwrap();
                    self.store.transact(actions, token).await?;
                    self.requests.as_ref().unwrap().lock().unapplied = Some(((table, key), old));
                    Ok(())
                }
            }
        })
    }

    fn get<'a>(&'a self, table: &'a str, key: Item) -> BoxFuture<'a, Result<Option<Item>, StoreError>> {
        Box::pin(async move {
            self.wait(Vec::new(), format!("reads {:?} of {table}", key["pk"])).await;
            let unapplied = self.requests.as_ref().and_then(|requests| requests.lock().unapplied.clone());
            match unapplied {
                Some(((held, held_key), old)) if held == table && held_key == key => Ok(old),
                _ => self.store.get(table, key).await,
            }
        })
    }
}
