//! The requests of one process to DynamoDB and to providers, which are numbered so that a fault can meet any of them.

use std::future::{pending, poll_fn, ready};
use std::pin::pin;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::task::Poll;
use std::time::Duration;

use aws_sdk_dynamodb::operation::query::QueryInput;
use aws_sdk_dynamodb::types::{Put, TransactWriteItem, Update};
use futures::future::BoxFuture;
use jiff::Timestamp;
use oncebox::dynamodb::{Database, Item, Page, Query, Store, StoreError, WriteError};
use oncebox::http::{Response, Transport, TransportError};
use oncebox::time::{Clock, IdGenerator};
use oncebox_testing::MemoryStore;
use tokio::sync::Barrier;
use tokio::time::Instant;
use uuid::Uuid;

use crate::code::Action;
use crate::message::event_named;
use crate::mutants::Mutant;
use crate::outside::Call;
use crate::world::{EFFECTS, Id, TABLES, TIMERS, World, id_number, id_text, string};

/// Above the number of any id in a state.
const FIRST_NEW_ID: Id = 0x1000;
/// After this time, a final discard goes on although its rival has not finished. It is shorter than any timeout.
const RIVAL_TIME: Duration = Duration::from_millis(100);

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum Fault {
    /// The process stops before the request. After the last request, it stops before it responds.
    Crash,
    /// The request is refused, and so are its retries. A write is first refused because its signature has expired.
    Refused,
    /// The request is lost or arrives late, and its retries are refused.
    RequestLost,
    /// The request is carried out, its response is lost, and its retries are refused.
    ResponseLost,
    /// The response to a write of the user's table or of a timer is lost. The signature of the first retry has expired, and
    /// the second retry arrives.
    ResponseLostOnce,
    /// The provider rejects the request as invalid.
    Rejected,
    /// The provider carries out the request. Its client loses the response, retries, and is throttled.
    RetryThrottled,
    /// A copy of the message is delivered before this request of a final discard.
    Copy(Rival),
}

/// How far a copy gets while a final discard waits.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum Rival {
    Finishes,
    /// Its call is carried out, and the response is lost.
    LosesResponse,
    /// Its call is carried out, and it holds the lease until that expires.
    KeepsCalling,
}

impl Rival {
    pub(crate) fn among(faults: &[(usize, Fault)]) -> Option<Self> {
        faults.iter().find_map(|(_, fault)| if let Fault::Copy(rival) = fault { Some(*rival) } else { None })
    }
}

/// Faults with the numbers of their requests.
pub(crate) type Faults = Vec<(usize, Fault)>;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Request {
    Read(Tables),
    Write { tables: Tables, is_applied: bool },
    Call { client_retries: bool },
}

/// Which of [`TABLES`] a request uses.
pub(crate) type Tables = [bool; TABLES.len()];

/// What the caller of a provider learns.
pub(crate) enum Answer {
    Done,
    Throttled,
    Rejected,
    Silence,
}

/// An effect that DynamoDB has committed.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) struct Commit {
    pub(crate) event: usize,
    /// The call whose effects these are.
    pub(crate) booked: Option<Action>,
    /// Whether its process has emitted an event.
    pub(crate) emits: bool,
}

impl Request {
    /// Returns the faults that can meet this request, besides a crash.
    pub(crate) fn faults(self) -> Vec<Fault> {
        use Fault::{Refused, Rejected, RequestLost, ResponseLost, ResponseLostOnce, RetryThrottled};
        let faults = match self {
            Self::Read(_) => vec![(RequestLost, true)],
            Self::Write { is_applied, .. } => vec![
                (Refused, true),
                (RequestLost, true),
                // If a condition is false, a lost response leaves the same as a lost request.
                (ResponseLost, is_applied),
                (ResponseLostOnce, self.uses(EFFECTS) || self.uses(TIMERS)),
            ],
            Self::Call { client_retries } => vec![
                (Refused, true),
                (RequestLost, true),
                (ResponseLost, true),
                (Rejected, true),
                (RetryThrottled, client_retries),
            ],
        };
        faults.into_iter().filter_map(|(fault, is_possible)| is_possible.then_some(fault)).collect()
    }

    pub(crate) fn uses(self, table: &str) -> bool {
        let (Self::Read(tables) | Self::Write { tables, .. }) = self else { return false };
        TABLES.into_iter().zip(tables).any(|used| used == (table, true))
    }

    pub(crate) fn has_effect(self) -> bool {
        matches!(self, Self::Write { is_applied: true, .. } | Self::Call { .. })
    }
}

/// What else a process can meet in the timers table.
#[derive(Debug, Default)]
pub(crate) struct TimerFaults {
    /// The tables as an outdated index shows them.
    pub(crate) index: Option<MemoryStore>,
    pub(crate) pause: Option<Pause>,
    /// Whether the action that fires a timer loses its condition.
    pub(crate) ignores_event_id: bool,
}

/// Others have changed the timers before a request is sent.
#[derive(Debug)]
pub(crate) struct Pause {
    pub(crate) request: usize,
    /// The earliest time of the request, since the start of the process.
    pub(crate) after: Duration,
    pub(crate) timers: Vec<Item>,
}

#[derive(Debug, Clone)]
pub(crate) struct Network(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    store: MemoryStore,
    era: u32,
    now: Timestamp,
    /// The rows that the user's table had at the start.
    effects: usize,
    ids: AtomicU32,
    faults: Faults,
    /// Whether the other records of a batch go on while a write waits for its response.
    is_concurrent: bool,
    timer_faults: TimerFaults,
    started: Instant,
    mutant: Option<Mutant>,
    /// A final discard and its rival meet here before and after the rival runs.
    handover: Barrier,
    log: Mutex<Log>,
}

/// What the requests of a process have done.
#[derive(Debug, Default)]
pub(crate) struct Log {
    pub(crate) requests: Vec<Request>,
    /// The time from the start to the last request.
    pub(crate) last_request_after: Duration,
    /// The calls that have reached their provider.
    pub(crate) calls: Vec<Call>,
    /// The calls and the writes that have not arrived, with the numbers of their requests.
    pub(crate) lost_calls: Vec<(usize, Call)>,
    pub(crate) lost_writes: Vec<(usize, Vec<TransactWriteItem>)>,
    /// The write whose retries are refused.
    blocked: Option<Vec<TransactWriteItem>>,
    /// The write whose next retry has an expired signature.
    expiring: Option<Vec<TransactWriteItem>>,
    has_crashed: bool,
    has_met_rival: bool,
}

impl Network {
    pub(crate) fn new(world: &World, faults: Faults, is_concurrent: bool) -> Self {
        Self::with_timers(world, faults, is_concurrent, TimerFaults::default())
    }

    pub(crate) fn with_timers(world: &World, faults: Faults, is_concurrent: bool, timer_faults: TimerFaults) -> Self {
        let store = world.store();
        let (effects, ids, log) = (world.rows_of(EFFECTS).count(), FIRST_NEW_ID.into(), Mutex::default());
        let (era, now, started) = (world.era, world.now(), Instant::now());
        Self(Arc::new(Inner {
            store,
            era,
            now,
            effects,
            ids,
            faults,
            is_concurrent,
            timer_faults,
            started,
            mutant: None,
            handover: Barrier::new(2),
            log,
        }))
    }

    pub(crate) fn with_mutant(mut self, mutant: Option<Mutant>) -> Self {
        Arc::get_mut(&mut self.0).unwrap().mutant = mutant;
        self
    }

    /// Runs `delivery` at the request that has [`Fault::Copy`], if there is one.
    pub(crate) async fn run_rival(&self, delivery: impl Future) {
        if Rival::among(&self.0.faults).is_some() {
            self.0.handover.wait().await;
            let _ = tokio::time::timeout(RIVAL_TIME, delivery).await;
            self.0.handover.wait().await;
        }
    }

    pub(crate) fn database(&self) -> Database {
        Database::new(self.clone()).with_time(self.clone(), self.clone())
    }

    pub(crate) fn store(&self) -> &MemoryStore {
        &self.0.store
    }

    /// Runs a process, and returns `None` if it crashes.
    pub(crate) async fn until_crash<T>(&self, work: impl Future<Output = T>) -> Option<T> {
        let mut work = pin!(work);
        poll_fn(|context| match work.as_mut().poll(context) {
            _ if self.log().has_crashed => Poll::Ready(None),
            poll => poll.map(Some),
        })
        .await
    }

    pub(crate) fn take_log(&self) -> Log {
        std::mem::take(&mut self.log())
    }

    /// Returns the world after the requests so far, or `None` if it is the same.
    pub(crate) fn changed_world(&self) -> Option<World> {
        let rows = |table| self.0.store.items(table).into_iter().map(move |row| (table, row));
        let has_written =
            self.log().requests.iter().any(|request| matches!(request, Request::Write { is_applied: true, .. }));
        has_written.then(|| World { era: self.0.era, rows: TABLES.into_iter().flat_map(rows).collect() })
    }

    pub(crate) fn commits(&self) -> Vec<Commit> {
        let emits = !self.0.store.stream(crate::world::OUTBOX).is_empty();
        let commit = |row: Item| {
            let booked = string(&row, "booked").and_then(Action::parse);
            Some(Commit { event: event_named(string(&row, "event_name")?), booked, emits })
        };
        let records = self.0.store.stream_after(EFFECTS, self.0.effects);
        records.into_iter().filter_map(|record| commit(record.new_image?)).collect()
    }

    pub(crate) async fn call(&self, event: &str, action: Action, key: Option<String>, client_retries: bool) -> Answer {
        let fault = self.begin(Request::Call { client_retries }).await;
        let key = key.as_deref().map(id_number);
        let call = Call { event: event_named(event), action, key, is_remembered: key.is_some() };
        // A final discard makes no call, so this is its rival.
        if let Some(rival @ (Rival::LosesResponse | Rival::KeepsCalling)) = Rival::among(&self.0.faults) {
            self.log().calls.push(call);
            return if rival == Rival::KeepsCalling { pending().await } else { Answer::Silence };
        }
        let mut log = self.log();
        let number = log.requests.len() - 1;
        match fault {
            None | Some(Fault::ResponseLost | Fault::RetryThrottled) => log.calls.push(call),
            Some(Fault::RequestLost) => log.lost_calls.push((number, call)),
            Some(_) => {}
        }
        match fault {
            None => Answer::Done,
            Some(Fault::Refused | Fault::RetryThrottled) => Answer::Throttled,
            Some(Fault::Rejected) => Answer::Rejected,
            Some(_) => Answer::Silence,
        }
    }

    fn log(&self) -> MutexGuard<'_, Log> {
        self.0.log.lock().unwrap()
    }

    fn next_fault(&self) -> Option<Fault> {
        let number = self.log().requests.len();
        self.0.faults.iter().find(|(at, _)| *at == number).map(|(_, fault)| *fault)
    }

    /// Numbers a request, and returns its fault. After a crash, it never returns.
    async fn begin(&self, request: Request) -> Option<Fault> {
        if let Some(pause) =
            self.0.timer_faults.pause.as_ref().filter(|pause| pause.request == self.log().requests.len())
        {
            for mut row in self.0.store.items(TIMERS) {
                row.retain(|name, _| name == "pk" || name == "sk");
                self.0.store.delete_batch(TIMERS, vec![row]).await.unwrap();
            }
            pause.timers.iter().for_each(|row| self.0.store.put_item(TIMERS, row.clone()));
            tokio::time::sleep_until(self.0.started + pause.after).await;
        }
        if matches!(self.next_fault(), Some(Fault::Copy(_))) && !std::mem::replace(&mut self.log().has_met_rival, true)
        {
            self.0.handover.wait().await;
            self.0.handover.wait().await;
        }
        {
            let fault = self.next_fault().filter(|fault| !matches!(fault, Fault::Copy(_)));
            let mut log = self.log();
            log.has_crashed |= fault == Some(Fault::Crash);
            if !log.has_crashed {
                log.requests.push(request);
                log.last_request_after = self.0.started.elapsed();
                return fault;
            }
        }
        pending().await
    }

    async fn read<T>(&self, table: &str, read: BoxFuture<'_, Result<T, StoreError>>) -> Result<T, StoreError> {
        if self.begin(Request::Read(TABLES.map(|name| name == table))).await.is_none() {
            return read.await;
        }
        let (table, code) = (table.to_owned(), "timeout".to_owned());
        Err(StoreError { operation: "Read", table, code, source: "no response".into() })
    }

    /// Sends `write`, which does the same as a transaction of `actions`.
    async fn write(
        &self,
        actions: Vec<TransactWriteItem>,
        write: BoxFuture<'_, Result<(), WriteError>>,
    ) -> Result<(), WriteError> {
        // No deadline would end the retries soon. The library does not retry after this error.
        let refused = || WriteError::Unavailable { code: "AccessDeniedException".to_owned(), source: "refused".into() };
        if self.log().blocked.as_ref() == Some(&actions) {
            return Err(refused());
        }
        let expired = || WriteError::Unavailable {
            code: "InvalidSignatureException".to_owned(),
            source: "Signature expired".into(),
        };
        if self.log().expiring.take_if(|expiring| *expiring == actions).is_some() {
            return Err(expired());
        }
        let tables = TABLES.map(|name| actions.iter().any(|action| written_table(action) == Some(name)));
        let fault = self.begin(Request::Write { tables, is_applied: false }).await;
        if matches!(fault, None | Some(Fault::ResponseLost | Fault::ResponseLostOnce)) {
            let result = write.await;
            *self.log().requests.last_mut().unwrap() = Request::Write { tables, is_applied: result.is_ok() };
            if fault.is_none() {
                if self.0.is_concurrent {
                    tokio::task::yield_now().await;
                }
                return result;
            }
        }
        let mut log = self.log();
        if fault == Some(Fault::RequestLost) {
            let number = log.requests.len() - 1;
            log.lost_writes.push((number, actions.clone()));
        }
        if fault == Some(Fault::ResponseLostOnce) {
            log.expiring = Some(actions);
        } else {
            log.blocked = Some(actions);
        }
        Err(match fault {
            Some(Fault::Refused) => expired(),
            _ => WriteError::OutcomeUnknown { code: "timeout".to_owned(), source: "no response".into() },
        })
    }
}

fn written_table(action: &TransactWriteItem) -> Option<&str> {
    let (put, update) = (action.put().map(Put::table_name), action.update().map(Update::table_name));
    put.or(update).or(action.delete().map(|delete| delete.table_name()))
}

impl Store for Network {
    fn resend_after(&self) -> Option<Duration> {
        None
    }

    fn transact<'a>(
        &'a self,
        mut actions: Vec<TransactWriteItem>,
        token: &'a str,
    ) -> BoxFuture<'a, Result<(), WriteError>> {
        if let Some(mutant) = self.0.mutant {
            mutant.weaken(&mut actions);
        }
        if self.0.timer_faults.ignores_event_id {
            for action in &mut actions {
                let of_delete = action.delete.iter_mut().flat_map(|delete| &mut delete.condition_expression);
                let of_update = action.update.iter_mut().flat_map(|update| &mut update.condition_expression);
                for condition in of_delete.chain(of_update) {
                    condition.push_str(" OR attribute_exists(pk) OR attribute_not_exists(pk)");
                }
            }
        }
        Box::pin(self.write(actions.clone(), self.0.store.transact(actions, token)))
    }

    fn put(&self, put: Put) -> BoxFuture<'_, Result<(), WriteError>> {
        Box::pin(self.write(vec![TransactWriteItem::builder().put(put.clone()).build()], self.0.store.put(put)))
    }

    fn update(&self, update: Update) -> BoxFuture<'_, Result<(), WriteError>> {
        let action = TransactWriteItem::builder().update(update.clone()).build();
        Box::pin(self.write(vec![action], self.0.store.update(update)))
    }

    fn get<'a>(&'a self, table: &'a str, key: Item) -> BoxFuture<'a, Result<Option<Item>, StoreError>> {
        Box::pin(self.read(table, self.0.store.get(table, key)))
    }

    fn scan<'a>(
        &'a self,
        table: &'a str,
        index: Option<&'a str>,
        start: Option<Item>,
    ) -> BoxFuture<'a, Result<Page, StoreError>> {
        Box::pin(self.read(table, self.0.store.scan(table, index, start)))
    }

    fn query<'a>(&'a self, query: Query<'a>, start: Option<Item>) -> BoxFuture<'a, Result<Page, StoreError>> {
        Box::pin(self.read(query.table, self.0.store.query(query, start)))
    }

    fn query_due<'a>(
        &'a self,
        table: &'a str,
        shard: u8,
        until: i64,
        start: Option<Item>,
    ) -> BoxFuture<'a, Result<Page, StoreError>> {
        Box::pin(async move {
            let index = self.0.timer_faults.index.as_ref().unwrap_or(&self.0.store);
            let page = index.query_due(table, shard, until, start).await?;
            // A query that finds nothing gets no number, so that the empty shards do not multiply the faults.
            if page.items.is_empty() { Ok(page) } else { self.read(table, Box::pin(ready(Ok(page)))).await }
        })
    }

    fn list(&self, _: QueryInput) -> BoxFuture<'_, Result<Page, StoreError>> {
        unreachable!("only the handlers that overlap list items")
    }

    fn delete_batch<'a>(&'a self, _: &'a str, _: Vec<Item>) -> BoxFuture<'a, Result<Vec<Item>, StoreError>> {
        unreachable!("only the relay deletes in batches")
    }
}

impl Transport for Network {
    fn send(&self, request: reqwest::Request, _max_body: usize) -> BoxFuture<'_, Result<Response, TransportError>> {
        Box::pin(async move {
            let action = Action::parse(request.url().as_str()).unwrap();
            let event = str::from_utf8(request.body().unwrap().as_bytes().unwrap()).unwrap();
            let key = request.headers().get("idempotency-key").map(|key| key.to_str().unwrap().to_owned());
            let has_key = key.is_some();
            match self.call(event, action, key, false).await {
                // Each kind of refusal has a status in some scenarios, and is in the body in the others.
                Answer::Throttled if has_key => Ok(Response::new(200, "busy")),
                Answer::Rejected if !has_key => Ok(Response::new(200, "invalid")),
                Answer::Done => Ok(Response::new(200, "")),
                Answer::Throttled => Ok(Response::new(429, "busy")),
                Answer::Rejected => Ok(Response::new(400, "invalid")),
                Answer::Silence => Err(TransportError::ResponseLost("no response".into())),
            }
        })
    }
}

impl Clock for Network {
    fn now(&self) -> Timestamp {
        self.0.now
    }
}

impl IdGenerator for Network {
    fn generate(&self, _now: Timestamp) -> Uuid {
        id_text(self.0.ids.fetch_add(1, Ordering::Relaxed)).parse().unwrap()
    }
}
