//! The tables and destinations of one case, its producer, and its relay.

use std::borrow::Cow;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use jiff::Timestamp;
use oncebox::dynamodb::Database;
use oncebox::event::{Emit, Event};
use oncebox::outbox::{Outbox, Routes, Transaction};
use oncebox::relay::{Relay, Sweeper};
use oncebox::time::Clock;
use oncebox_testing::{CountedIds, Fault, MemoryStore, Operation, PausedClock, ScriptedStore};
use serde::{Deserialize, Serialize};

use super::faults::{FaultyPublisher, FaultyStore};
use super::scenario::{Response, Scenario};

const ROUTES: &str = r#"{
    "0": ["arn:aws:sns:r:1:standard"],
    "1": ["arn:aws:sns:r:1:one.fifo"],
    "2": ["arn:aws:sns:r:1:standard", "arn:aws:sns:r:1:one.fifo"],
    "3": ["arn:aws:sns:r:1:one.fifo", "https://q/two.fifo", "https://q/standard"],
    "4": ["https://q/two.fifo", "arn:aws:sns:r:1:standard"]
}"#;

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Changed {
    pub(crate) aggregate: usize,
    pub(crate) transaction: usize,
    pub(crate) route: String,
    /// A destination that always responds like this.
    pub(crate) always: Option<(String, Response)>,
}

impl Event for Changed {
    const TYPE: &'static str = "Changed";
    const AGGREGATE_TYPE: &'static str = "Thing";

    fn aggregate_id(&self) -> Cow<'_, str> {
        self.aggregate.to_string().into()
    }
}

pub(crate) struct World<'a> {
    pub(crate) scenario: &'a Scenario,
    pub(crate) memory: MemoryStore,
    pub(crate) publisher: FaultyPublisher,
    pub(crate) routes: Routes,
    pub(crate) clock: PausedClock,
    /// Aggregates with records that Lambda discarded after too many retries.
    pub(crate) discarded: Mutex<Vec<usize>>,
    store: FaultyStore,
    ids: CountedIds,
    /// The instance of the relay that Lambda uses for all shards.
    relay: Mutex<Option<Relay>>,
}

impl<'a> World<'a> {
    pub(crate) fn new(scenario: &'a Scenario) -> Self {
        let memory = MemoryStore::new();
        Self {
            scenario,
            store: FaultyStore::new(memory.clone(), scenario),
            memory,
            publisher: FaultyPublisher::new(scenario),
            routes: ROUTES.parse().unwrap(),
            clock: PausedClock::start(),
            discarded: Mutex::default(),
            ids: CountedIds::default(),
            relay: Mutex::default(),
        }
    }

    pub(crate) fn end_faults(&self) {
        self.store.end_faults();
        self.publisher.end_faults();
    }

    pub(crate) fn backlog(&self) -> usize {
        self.memory.items("outbox").iter().filter(|row| !row.contains_key("published_at")).count()
    }

    /// Returns the relay, or a new instance, which has no memory of earlier invocations.
    pub(crate) fn relay(&self, is_new: bool) -> Relay {
        let create = || {
            let relay = Relay::new(self.database(), Arc::new(self.publisher.clone()), "outbox", self.routes.clone())
                .keep_published(self.scenario.keep_days);
            if self.scenario.stream.has_quarantine { relay.quarantine("quarantine") } else { relay }
        };
        let mut current = self.relay.lock().unwrap();
        let relay = current.take().filter(|_| !is_new).unwrap_or_else(create);
        current.insert(relay).clone()
    }

    pub(crate) fn sweeper(&self) -> Sweeper {
        Sweeper::new(self.database(), Arc::new(self.publisher.clone()), "outbox", self.routes.clone())
            .quarantine("quarantine")
            .keep_published(self.scenario.keep_days)
            .sweep_after(Duration::from_millis(self.scenario.sweep_after))
    }

    fn database(&self) -> Database {
        Database::new(self.store.clone()).with_time(self.clock.clone(), self.ids.clone())
    }
}

/// A clock that is behind by some milliseconds.
#[derive(Debug)]
struct SkewedClock(PausedClock, u64);

impl Clock for SkewedClock {
    fn now(&self) -> Timestamp {
        self.0.now() - Duration::from_millis(self.1)
    }
}

/// Commits the transactions, some of which fail.
pub(crate) async fn produce(world: &World<'_>) {
    let mut versions = vec![0_u64; world.scenario.aggregates.len()];
    for (number, spec) in world.scenario.transactions.iter().enumerate() {
        tokio::time::sleep(Duration::from_millis(spec.wait)).await;
        let store = ScriptedStore::new(world.memory.clone());
        store.on(Operation::Transact, spec.fault.clone());
        let database =
            Database::new(store).with_time(SkewedClock(world.clock.clone(), spec.clock_skew), world.ids.clone());
        let events = spec.events.iter().map(|event| {
            let aggregate = event.aggregate.index(versions.len());
            let route = event.route.to_string();
            let destinations = world.routes.destinations(&route, Changed::TYPE);
            let always = event.always.map(|(index, response)| (index.get(destinations).address().to_owned(), response));
            versions[aggregate] += 1;
            let version = versions[aggregate];
            let has_sequence = version.checked_rem(world.scenario.aggregates[aggregate]) == Some(0);
            Emit::new(&Changed { aggregate, transaction: number, route: route.clone(), always })
                .sequence(has_sequence.then_some(version))
                .route(route)
        });
        let transaction = events.fold(Transaction::new(), Transaction::emit);
        let committed = Outbox::new(database, "outbox", "/test").commit(transaction).await;
        assert_eq!(committed.is_err(), spec.fault == Fault::Rejected, "{committed:?}");
    }
}
