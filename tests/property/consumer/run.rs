//! Delivers the messages of a case until the queue is empty.

use std::panic;
use std::sync::Once;
use std::time::Duration;

use futures::future::join_all;
use oncebox::consumer::Consumer;
use oncebox::dynamodb::{Database, Store};
use oncebox::time::Clock;
use oncebox_testing::hook::Hooked;
use oncebox_testing::{CountedIds, MemoryQueue, MemoryStore, PausedClock};
use oncebox_tests::Dynoxide;
use proptest::prelude::*;
use tokio::runtime::{Builder, Runtime};

use super::checks::{self, Check, State};
use super::faults::FaultyStore;
use super::function::{PANIC, SharedRuns, TABLES, consumer};
use super::queue::{Place, Queue, Response};
use super::scenario::{Delivery, Failure, Kind, Scenario};

/// Deliveries without faults until the queue is empty.
const MAX_DELIVERIES: usize = 40;

pub(crate) struct World {
    pub(crate) store: FaultyStore,
    pub(crate) clock: PausedClock,
    pub(crate) delays: MemoryQueue,
    consumers: Vec<Consumer<SharedRuns>>,
}

impl World {
    fn new(scenario: &Scenario, store: impl Store) -> Self {
        let (store, clock) = (FaultyStore::new(store, &scenario.calls), PausedClock::start());
        let (delays, runs) = (MemoryQueue::default(), SharedRuns::default());
        let database = Database::new(Hooked(store.clone())).with_time(clock.clone(), CountedIds::default());
        let database = database.with_backoff(Duration::from_millis(20), Duration::from_millis(400));
        let consumers = (0..scenario.consumers).map(|_| consumer(scenario, &database, &delays, &runs)).collect();
        Self { store, clock, delays, consumers }
    }

    async fn deliver(&self, queue: &mut Queue, delivery: Delivery) -> Check {
        let Some(batch) = queue.receive() else { return Ok(()) };
        let deadline = self.clock.deadline_in(delivery.deadline);
        let earlier_delays = self.delays.delays().len();
        let responses = join_all(self.consumers.iter().map(|consumer| consumer.handle(&batch.json, deadline)));
        let crash = Duration::from_millis(delivery.crash.unwrap_or(u64::MAX / 1000));
        let responses: Vec<Response> = tokio::time::timeout(crash, responses).await.unwrap_or_default();
        prop_assert!(self.clock.now() <= deadline.instant(), "the response is too late");
        for response in &responses {
            checks::response(queue, &batch, response)?;
        }
        if let [response] = responses.as_slice() {
            let remaining = deadline.remaining(self.clock.now());
            checks::delays(&self.delays.delays()[earlier_delays..], queue, &batch, response, remaining)?;
        }
        queue.process(&batch, &responses);
        checks::always(queue, &State::read(&self.store).await)?;
        tokio::time::sleep(Duration::from_secs(1)).await;
        Ok(())
    }
}

fn runtime() -> Runtime {
    static HOOK: Once = Once::new();
    HOOK.call_once(|| {
        let default = panic::take_hook();
        panic::set_hook(Box::new(move |info| {
            if info.payload_as_str() != Some(PANIC) {
                default(info);
            }
        }));
    });
    // The random waits of a case are the same in each run.
    fastrand::seed(1);
    Builder::new_current_thread().enable_all().start_paused(true).build().unwrap()
}

fn memory() -> MemoryStore {
    TABLES.into_iter().fold(MemoryStore::new(), |store, (table, key)| store.table(table, [key]))
}

pub(crate) fn run(scenario: &Scenario) -> Check {
    runtime().block_on(async {
        let world = World::new(scenario, memory());
        let mut queue = Queue::new(scenario);
        for delivery in &scenario.deliveries {
            world.deliver(&mut queue, *delivery).await?;
        }
        world.store.recover();
        for _ in 0..MAX_DELIVERIES {
            queue.redrive();
            let mut waiting = queue.messages.iter().filter(|message| message.place == Place::Queue);
            if waiting.all(|message| checks::is_retried_forever(scenario, &queue, message)) {
                break;
            }
            world.deliver(&mut queue, Delivery { deadline: 60_000, crash: None }).await?;
        }
        queue.redrive();
        // Requests of crashed processes arrive.
        tokio::time::sleep(Duration::from_secs(5)).await;
        let state = State::read(&world.store).await;
        checks::always(&queue, &state)?;
        checks::finally(scenario, &world.store, &queue, &state)
    })
}

/// Checks that the same messages and faults have the same results in memory and with an emulator.
pub(crate) fn compare(mut scenario: Scenario) -> Check {
    // Without waits, the faults apply to the same calls.
    (scenario.consumers, scenario.concurrency) = (1, 1);
    for event in &mut scenario.events {
        if let Kind::Slow(_) = event.kind {
            event.kind = Kind::Ok;
        }
    }
    for call in scenario.calls.values_mut().flatten() {
        (call.before, call.after) = (0, 0);
        if let Failure::Hangs = call.failure {
            call.failure = Failure::Fault(oncebox_testing::Fault::Throttled);
        }
    }
    let in_memory = runtime().block_on(deliver_four_times(&scenario, memory()));
    let emulator = Dynoxide::start().unwrap();
    let emulated = runtime().block_on(async {
        let store = emulator.store(&TABLES).await.unwrap();
        deliver_four_times(&scenario, store).await
    });
    prop_assert_eq!(in_memory, emulated);
    Ok(())
}

/// Returns the failed messages and the tables after each delivery.
async fn deliver_four_times(scenario: &Scenario, store: impl Store) -> Vec<(Option<Vec<String>>, State)> {
    let world = World::new(scenario, store);
    let mut queue = Queue::new(scenario);
    let mut results = Vec::new();
    while let Some(batch) = queue.receive().filter(|_| results.len() < 4) {
        let response = world.consumers[0].handle(&batch.json, world.clock.deadline_in(60_000)).await;
        let failures = response.as_ref().ok().map(|response| {
            response.batch_item_failures.iter().map(|failure| failure.item_identifier.clone()).collect()
        });
        queue.process(&batch, &[response]);
        results.push((failures, State::read(&world.store).await));
    }
    results
}
