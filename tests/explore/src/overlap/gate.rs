//! Holds each request of a process until the history lets it pass.

use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use aws_sdk_dynamodb::operation::query::QueryInput;
use aws_sdk_dynamodb::types::TransactWriteItem;
use futures::future::BoxFuture;
use oncebox::dynamodb::{CancelCode, CancelReason, Item, Page, Store, StoreError, WriteError};
use oncebox_testing::hook::Hook;
use oncebox_testing::{MemoryStore, Operation};
use tokio::sync::oneshot;

use crate::world::INBOX;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Fault {
    /// The process stops before the request.
    Crash,
    /// The transaction times out, and arrives later.
    Late,
    ResponseLost,
    /// The transaction meets one of other code.
    Conflict,
}

/// The requests of all processes that have not arrived.
#[derive(Debug, Clone, Default)]
pub(super) struct Requests(Arc<Mutex<Held>>);

#[derive(Debug, Default)]
struct Held {
    /// The oldest first.
    waiting: Vec<Request>,
    /// Transactions with their tokens.
    late: Vec<(Vec<TransactWriteItem>, String)>,
}

#[derive(Debug)]
struct Request {
    process: usize,
    is_write: bool,
    words: String,
    release: oneshot::Sender<Option<Fault>>,
}

/// The store of one process.
#[derive(Debug)]
pub(super) struct Gate {
    pub(super) process: usize,
    pub(super) store: MemoryStore,
    pub(super) requests: Requests,
}

impl Fault {
    pub(super) fn of_request(is_write: bool) -> &'static [Self] {
        // A crash before a read leaves the same as one before the next write.
        if is_write { &[Self::Crash, Self::Late, Self::ResponseLost, Self::Conflict] } else { &[] }
    }

    pub(super) fn words(self) -> &'static str {
        match self {
            Self::Crash => ", but stops before it sends the request",
            Self::Late => ", but the request is still under way after its timeout",
            Self::ResponseLost => ", and the response is lost",
            Self::Conflict => ", and meets a conflict",
        }
    }
}

impl Requests {
    /// Returns `None` if the process has no waiting request.
    pub(super) fn is_next_a_write(&self, process: usize) -> Option<bool> {
        let mut held = self.lock();
        held.waiting.retain(|request| !request.release.is_closed());
        held.waiting.iter().find(|request| request.process == process).map(|request| request.is_write)
    }

    /// Lets the oldest request of a process go on, and returns what it does.
    pub(super) fn release(&self, process: usize, fault: Option<Fault>) -> String {
        let mut held = self.lock();
        let position = held.waiting.iter().position(|request| request.process == process).unwrap();
        let Request { words, release, .. } = held.waiting.remove(position);
        release.send(fault).unwrap();
        words
    }

    pub(super) fn has_late(&self) -> bool {
        !self.lock().late.is_empty()
    }

    pub(super) fn take_late(&self) -> (Vec<TransactWriteItem>, String) {
        self.lock().late.remove(0)
    }

    fn lock(&self) -> MutexGuard<'_, Held> {
        self.0.lock().unwrap()
    }
}

impl Gate {
    async fn wait(&self, is_write: bool, words: String) -> Option<Fault> {
        let (release, released) = oneshot::channel();
        self.requests.lock().waiting.push(Request { process: self.process, is_write, words, release });
        released.await.unwrap()
    }
}

impl Hook for Gate {
    fn inner(&self) -> &dyn Store {
        &self.store
    }

    /// Transactions are applied at once here, so `TransactGetItems` has the same answer at every point of a history.
    fn around<'a, T: 'a>(
        &'a self,
        kind: Operation,
        send: impl FnOnce() -> BoxFuture<'a, T> + Send + 'a,
    ) -> BoxFuture<'a, T> {
        assert!(kind == Operation::Get, "no gate holds {kind:?}");
        send()
    }

    fn resend_after(&self) -> Option<Duration> {
        None
    }

    fn transact<'a>(
        &'a self,
        actions: Vec<TransactWriteItem>,
        token: &'a str,
    ) -> BoxFuture<'a, Result<(), WriteError>> {
        let is_inbox_row = |action: &TransactWriteItem| action.put().is_some_and(|put| put.table_name == INBOX);
        Box::pin(async move {
            let events = actions.iter().filter(|action| is_inbox_row(action)).count();
            let only_asks = events == actions.len();
            let words = if only_asks { "asks the inbox".to_owned() } else { format!("commits {events} of its events") };
            match self.wait(true, words).await {
                None => return self.store.transact(actions, token).await,
                Some(Fault::Crash) => unreachable!("the process has stopped"),
                Some(Fault::Late) => self.requests.lock().late.push((actions, token.to_owned())),
                Some(Fault::ResponseLost) => drop(self.store.transact(actions, token).await),
                Some(Fault::Conflict) => {
                    let code = |action| {
                        if is_inbox_row(action) && !only_asks {
                            CancelCode::None
                        } else {
                            CancelCode::TransactionConflict
                        }
                    };
                    return Err(WriteError::Cancelled(actions.iter().map(code).map(CancelReason::new).collect()));
                }
            }
            Err(WriteError::OutcomeUnknown { code: "timeout".to_owned(), source: "no response".into() })
        })
    }

    fn get<'a>(&'a self, table: &'a str, key: Item) -> BoxFuture<'a, Result<Option<Item>, StoreError>> {
        Box::pin(async move {
            self.wait(false, format!("reads {table}")).await;
            self.store.get(table, key).await
        })
    }

    fn list(&self, request: QueryInput) -> BoxFuture<'_, Result<Page, StoreError>> {
        Box::pin(async move {
            self.wait(false, format!("lists {}", request.table_name().unwrap())).await;
            self.store.list(request).await
        })
    }
}
