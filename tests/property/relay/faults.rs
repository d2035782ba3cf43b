//! A store and destinations with slow, failed and lost requests.

use std::collections::{HashMap, HashSet, VecDeque};
use std::sync::{Arc, Mutex};

use aws_sdk_dynamodb::operation::query::QueryInput;
use aws_sdk_dynamodb::types::{Put, TransactWriteItem, Update};
use futures::future::BoxFuture;
use oncebox::dynamodb::{Item, Page, Query, Store, StoreError, WriteError};
use oncebox::event::Envelope;
use oncebox::outbox::Destination;
use oncebox::relay::{OutboundMessage, PublishError, Publisher};
use oncebox_testing::{Fault, MemoryStore, Operation, ScriptedStore};
use oncebox_tests::on_its_way;

use super::scenario::{Call, Response, Scenario};
use super::world::Changed;

/// Every request is a task of its own, so it is carried out even if the caller stops waiting.
#[derive(Debug, Clone)]
pub(crate) struct FaultyStore {
    memory: MemoryStore,
    page_size: usize,
    requests: Arc<Mutex<HashMap<Operation, VecDeque<Call<Fault>>>>>,
}

impl FaultyStore {
    pub(crate) fn new(memory: MemoryStore, scenario: &Scenario) -> Self {
        let requests = scenario.store_requests.clone().into_iter();
        let requests = requests.map(|(operation, calls)| (operation, calls.into())).collect();
        Self { memory, page_size: scenario.page_size, requests: Arc::new(Mutex::new(requests)) }
    }

    pub(crate) fn end_faults(&self) {
        self.requests.lock().unwrap().clear();
    }

    fn send<F: Future<Output: Send> + Send + 'static>(
        &self,
        operation: Operation,
        request: impl FnOnce(ScriptedStore) -> F,
    ) -> BoxFuture<'static, F::Output> {
        let call = self.requests.lock().unwrap().get_mut(&operation).and_then(VecDeque::pop_front).unwrap_or_default();
        let store = ScriptedStore::new(self.memory.clone());
        store.on(operation, call.result);
        Box::pin(on_its_way(call.before, call.after, request(store)))
    }
}

impl Store for FaultyStore {
    fn transact<'a>(
        &'a self,
        actions: Vec<TransactWriteItem>,
        token: &'a str,
    ) -> BoxFuture<'a, Result<(), WriteError>> {
        let token = token.to_owned();
        self.send(Operation::Transact, |store| async move { store.transact(actions, &token).await })
    }

    fn put(&self, put: Put) -> BoxFuture<'_, Result<(), WriteError>> {
        self.send(Operation::Put, |store| async move { store.put(put).await })
    }

    fn update(&self, update: Update) -> BoxFuture<'_, Result<(), WriteError>> {
        self.send(Operation::Update, |store| async move { store.update(update).await })
    }

    fn get<'a>(&'a self, table: &'a str, key: Item) -> BoxFuture<'a, Result<Option<Item>, StoreError>> {
        let table = table.to_owned();
        self.send(Operation::Get, |store| async move { store.get(&table, key).await })
    }

    fn scan<'a>(
        &'a self,
        table: &'a str,
        index: Option<&'a str>,
        start: Option<Item>,
    ) -> BoxFuture<'a, Result<Page, StoreError>> {
        let (table, index, page_size) = (table.to_owned(), index.map(str::to_owned), self.page_size);
        self.send(Operation::Scan, move |store| async move {
            let mut page = store.scan(&table, index.as_deref(), start).await?;
            if page.items.len() > page_size {
                page.items.truncate(page_size);
                page.next = page.items.last().cloned().map(|mut last| {
                    last.retain(|name, _| ["pk", "sk"].contains(&&**name) || index.as_ref() == Some(name));
                    last
                });
            }
            Ok(page)
        })
    }

    fn query<'a>(&'a self, query: Query<'a>, start: Option<Item>) -> BoxFuture<'a, Result<Page, StoreError>> {
        self.memory.query(query, start)
    }

    fn query_due<'a>(
        &'a self,
        table: &'a str,
        shard: u8,
        until: i64,
        start: Option<Item>,
    ) -> BoxFuture<'a, Result<Page, StoreError>> {
        self.memory.query_due(table, shard, until, start)
    }

    fn list(&self, request: QueryInput) -> BoxFuture<'_, Result<Page, StoreError>> {
        self.memory.list(request)
    }

    fn delete_batch<'a>(&'a self, table: &'a str, keys: Vec<Item>) -> BoxFuture<'a, Result<Vec<Item>, StoreError>> {
        let table = table.to_owned();
        self.send(Operation::DeleteBatch, |store| async move { store.delete_batch(&table, keys).await })
    }
}

/// All destinations.
#[derive(Debug, Clone)]
pub(crate) struct FaultyPublisher(Arc<Mutex<State>>);

#[derive(Debug, Default)]
struct State {
    requests: VecDeque<Call<[Response; 4]>>,
    /// Whether no message is throttled any more.
    has_recovered: bool,
    accepted: Vec<(String, OutboundMessage)>,
    invalid_requests: Vec<String>,
}

impl FaultyPublisher {
    pub(crate) fn new(scenario: &Scenario) -> Self {
        let requests = scenario.publish_requests.clone().into();
        Self(Arc::new(Mutex::new(State { requests, ..State::default() })))
    }

    pub(crate) fn end_faults(&self) {
        let mut state = self.0.lock().unwrap();
        state.requests.clear();
        state.has_recovered = true;
    }

    /// Returns the accepted messages in order, each with the address of its destination.
    pub(crate) fn accepted(&self) -> Vec<(String, OutboundMessage)> {
        self.0.lock().unwrap().accepted.clone()
    }

    pub(crate) fn invalid_requests(&self) -> Vec<String> {
        self.0.lock().unwrap().invalid_requests.clone()
    }
}

impl Publisher for FaultyPublisher {
    fn publish<'a>(
        &'a self,
        destination: &'a Destination,
        messages: &'a [OutboundMessage],
    ) -> BoxFuture<'a, Vec<Result<(), PublishError>>> {
        let call = self.0.lock().unwrap().requests.pop_front().unwrap_or_default();
        let (state, destination, messages) = (Arc::clone(&self.0), destination.clone(), messages.to_vec());
        Box::pin(on_its_way(call.before, call.after, async move {
            state.lock().unwrap().publish(&destination, messages, call.result)
        }))
    }
}

impl State {
    fn publish(
        &mut self,
        destination: &Destination,
        messages: Vec<OutboundMessage>,
        responses: [Response; 4],
    ) -> Vec<Result<(), PublishError>> {
        let groups: HashSet<&String> = messages.iter().map(|message| &message.group_id).collect();
        // Of two messages of a group, FIFO destinations could accept only the second.
        if !(1..=10).contains(&messages.len()) || (destination.is_fifo() && groups.len() < messages.len()) {
            self.invalid_requests.push(format!("{messages:?} to {destination}"));
        }
        let responses = messages.into_iter().zip(responses.into_iter().cycle()).map(|(message, response)| {
            let event: Changed = serde_json::from_str(Envelope::parse(&message.body).unwrap().data.get()).unwrap();
            let is_lasting = |always| always == Response::Rejected || !self.has_recovered;
            let always = event.always.filter(|(to, always)| to == destination.address() && is_lasting(*always));
            let response = match always {
                // A throttled request is not checked.
                Some((_, always)) if response != Response::Throttled => always,
                _ => response,
            };
            if matches!(response, Response::Accepted | Response::Lost) {
                self.accepted.push((destination.address().to_owned(), message));
            }
            match response {
                Response::Accepted => Ok(()),
                Response::Rejected => Err(PublishError::Rejected("invalid".to_owned())),
                Response::Lost | Response::Throttled => Err(PublishError::Retryable("throttled".to_owned())),
            }
        });
        responses.collect()
    }
}
