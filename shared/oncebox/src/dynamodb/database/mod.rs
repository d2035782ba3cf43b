//! The store with retries, and with what all requests of one function share.

pub(crate) mod applied;
#[cfg(feature = "consumer")]
pub(crate) mod pace;

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use aws_sdk_dynamodb::types::{TransactWriteItem, Update};
use futures::future::{BoxFuture, LocalBoxFuture};
use jiff::Timestamp;
use uuid::Uuid;

use crate::dynamodb::guard::{Invocations, Run, note_request, read_log};
use crate::dynamodb::store::attempts::{Attempts, Backoff, FEW_REFUSALS, FailedWrite, Limit, SentWrite};
use crate::dynamodb::store::layer::{Layer, Layered};
use crate::dynamodb::store::{Item, Store, StoreError, WriteError};
use crate::support::mistakes::MistakeScope;
use crate::support::mistakes::report::{MistakeLog, Reporter};
use crate::support::scoped::{Scope, Scoped};
use crate::time::{Clock, Deadline, IdGenerator, RandomIds, SystemClock};

/// DynamoDB with retries, and with the clock and the ids that everything else uses.
///
/// # Examples
/// ```no_run
/// # async fn start() {
/// use oncebox::dynamodb::{Database, DynamoStore};
///
/// let config = oncebox::aws::config().await;
/// let database = Database::new(DynamoStore::new(aws_sdk_dynamodb::Client::new(&config)));
/// # drop(database);
/// # }
/// ```
#[derive(Debug, Clone)]
pub struct Database {
    store: Arc<dyn Store>,
    clock: Arc<dyn Clock>,
    ids: Arc<dyn IdGenerator>,
    pub(crate) backoff: Backoff,
    limit: Limit,
    #[cfg(feature = "consumer")]
    pub(crate) pace: Arc<Mutex<pace::Pace>>,
    pub(crate) reporter: Arc<Reporter>,
    pub(crate) invocations: Invocations,
    failed_reads: Arc<AtomicU64>,
}

/// The task-local values of a request.
struct RequestScope<'a> {
    database: &'a Database,
    mistakes: MistakeScope,
    log: read_log::Joined,
    run: Run,
}

impl<'a> RequestScope<'a> {
    fn new(database: &'a Database) -> Self {
        let run = Run::current().unwrap_or_else(Run::of_request);
        Self { database, mistakes: MistakeScope::new(&database.reporter), log: read_log::Joined::new(), run }
    }
}

impl Scope for RequestScope<'_> {
    fn enter(&mut self, step: &mut dyn FnMut() -> bool) {
        let Self { database, mistakes, log, run } = self;
        let mut has_finished = false;
        mistakes.enter(&mut || {
            Scope::enter(run, &mut || {
                has_finished = log.enter(step);
                has_finished
            });
            has_finished
        });
        if has_finished {
            database.reporter.emit_metrics(|| database.now());
        }
    }

    fn around<'a>(&mut self, work: LocalBoxFuture<'a, ()>) -> LocalBoxFuture<'a, ()> {
        self.mistakes.around(self.run.around(Box::pin(self.log.around(work))))
    }
}

impl Database {
    /// Uses `store` with the machine's clock and random ids.
    pub fn new(store: impl Store) -> Self {
        Self {
            store: Arc::new(store),
            clock: Arc::new(SystemClock),
            ids: Arc::new(RandomIds),
            backoff: Backoff::default(),
            limit: Limit::NONE,
            #[cfg(feature = "consumer")]
            pace: Arc::default(),
            reporter: Arc::default(),
            invocations: Invocations::default(),
            failed_reads: Arc::default(),
        }
    }

    /// Replaces the clock and the id generator.
    #[must_use]
    pub fn with_time(mut self, clock: impl Clock, ids: impl IdGenerator) -> Self {
        self.clock = Arc::new(clock);
        self.ids = Arc::new(ids);
        self
    }

    /// Sets the longest wait after the first attempt of a write, which doubles with each further attempt, and the limit of
    /// every wait (default: 20 ms and 1 s).
    #[must_use]
    pub fn with_backoff(mut self, first: Duration, limit: Duration) -> Self {
        self.backoff = Backoff { base: first, cap: limit };
        self
    }

    /// Returns this database for another function, whose reports of mistakes also go to `log`.
    #[must_use]
    #[doc(hidden)]
    pub fn with_mistake_log(self, log: &MistakeLog) -> Self {
        Self { reporter: Arc::new(Reporter::with_log(log)), invocations: Invocations::default(), ..self }
    }

    /// Runs `work` as a request or as a part of one, and reports its mistakes as those of this database's function.
    #[doc(hidden)]
    pub fn reporting<F: Future>(&self, work: F) -> impl Future<Output = F::Output> {
        Scoped::new(RequestScope::new(self), work)
    }

    /// Returns this database with another store around its own.
    pub(crate) fn with_layer<L: Layer>(&self, layer: impl FnOnce(Arc<dyn Store>) -> L) -> Self {
        Self { store: Arc::new(Layered(layer(Arc::clone(&self.store)))), ..self.clone() }
    }

    /// Returns this database for writes that can be repeated later, so that a batch does not wait for a throttled item.
    pub(crate) fn with_few_refusals(&self) -> Self {
        Self { limit: Limit { certain: FEW_REFUSALS, ..Limit::NONE }, ..self.clone() }
    }

    /// Returns this database for a caller that changes its transaction after every refusal.
    pub(crate) fn with_one_refusal(&self) -> Self {
        Self { limit: Limit { certain: 1, ..self.limit }, ..self.clone() }
    }

    /// Returns the store.
    #[must_use]
    #[doc(hidden)]
    pub fn store(&self) -> &dyn Store {
        note_request();
        self.store.as_ref()
    }

    /// Returns the current time.
    #[must_use]
    pub fn now(&self) -> Timestamp {
        self.clock.now()
    }

    /// Generates a new id.
    #[must_use]
    pub fn new_id(&self) -> Uuid {
        self.ids.generate(self.now())
    }

    /// Reads one item, or returns `None` if it does not exist.
    ///
    /// # Errors
    /// Returns [`StoreError`] if the read failed.
    #[doc(hidden)]
    pub async fn get(&self, table: &str, key: Item) -> Result<Option<Item>, StoreError> {
        self.read(|| self.store.get(table, key.clone())).await
    }

    /// Sends a read or an unconditional delete, and sends it a second time if it stays silent. Returns the first response.
    pub(crate) async fn read<'a, T, E>(&self, send: impl Fn() -> BoxFuture<'a, Result<T, E>>) -> Result<T, E> {
        note_request();
        let mut first = send();
        let response = match self.store.resend_after() {
            None => first.await,
            Some(patience) => match tokio::time::timeout(patience, &mut first).await {
                Ok(response) => response,
                Err(_silent) => futures::future::select(first, send()).await.factor_first().0,
            },
        };
        response.inspect_err(|_| _ = self.failed_reads.fetch_add(1, Ordering::Relaxed))
    }

    /// Returns how many reads have failed so far.
    pub(crate) fn failed_reads(&self) -> u64 {
        self.failed_reads.load(Ordering::Relaxed)
    }

    /// Sends a transaction until DynamoDB commits or rejects it, until `deadline`, or until an error that only a change
    /// of the deployment can end, such as a missing table.
    ///
    /// Every attempt has the same token, so the transaction is applied at most once, even if a response is lost. If an
    /// attempt had no definite result and no later attempt clarified it, the error is [`WriteError::OutcomeUnknown`].
    pub(crate) async fn transact(&self, actions: &[TransactWriteItem], deadline: Deadline) -> Result<(), WriteError> {
        self.transact_noting_doubt(actions, deadline).await.map_err(|failed| failed.error)
    }

    /// Sends a transaction like [`transact`](Self::transact), and says after a false condition whether an earlier attempt can
    /// still commit. DynamoDB evaluates an identical repeat of a cancelled transaction anew.
    pub(crate) async fn transact_noting_doubt(
        &self,
        actions: &[TransactWriteItem],
        deadline: Deadline,
    ) -> Result<(), FailedWrite> {
        let token = self.new_id().to_string();
        let sent = self.retry(deadline, actions.len(), |_| self.store.transact(actions.to_vec(), &token)).await;
        sent.map_err(|failed| failed.of_actions(actions))
    }

    /// Sends a transaction like [`transact_noting_doubt`](Self::transact_noting_doubt), whose actions depend on the time at which
    /// it is sent. While DynamoDB has refused every attempt, `set_time` changes them for the next one, which gets a new token.
    pub(crate) async fn transact_with_time(
        &self,
        actions: &mut [TransactWriteItem],
        deadline: Deadline,
        set_time: impl Fn(&mut [TransactWriteItem], Timestamp),
    ) -> Result<(), FailedWrite> {
        let mut token = String::new();
        let sent = self.retry(deadline, actions.len(), |attempts| {
            if attempts.can_change() {
                set_time(actions, self.now());
                token = self.new_id().to_string();
            }
            let (actions, token) = (actions.to_vec(), token.clone());
            Box::pin(async move { self.store.transact(actions, &token).await })
        });
        sent.await.map_err(|failed| failed.of_actions(actions))
    }

    /// Sends an idempotent update until DynamoDB confirms or rejects it, or until `deadline`.
    pub(crate) async fn update(&self, update: &Update, deadline: Deadline) -> Result<(), WriteError> {
        let sent = self.retry(deadline, 1, |_| self.store.update(update.clone())).await;
        sent.map_err(|failed| failed.error.in_tables([update.table_name.as_str()]))
    }

    async fn retry<'a>(
        &'a self,
        deadline: Deadline,
        actions: usize,
        mut send: impl FnMut(&Attempts<'a>) -> SentWrite<'a>,
    ) -> Result<(), FailedWrite> {
        let mut attempts = self.attempts(deadline);
        while let Err(error) = attempts.send(send(&attempts), actions).await {
            attempts.back_off(error, self.limit).await?;
        }
        Ok(())
    }

    pub(crate) fn attempts(&self, deadline: Deadline) -> Attempts<'_> {
        Attempts::new(self.clock.as_ref(), self.backoff, deadline, self.store.resend_after())
    }
}
