//! The relay and the sweeper under load.

use std::collections::HashSet;
use std::future::pending;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use futures::future::{BoxFuture, join_all};
use oncebox::dynamodb::{Database, Item};
use oncebox::outbox::{Destination, Transaction};
use oncebox::relay::{OutboundMessage, PublishError, Publisher, Relay, Sweeper};
use oncebox::time::Deadline;
use oncebox_testing::{Change, item, number, text};
use tokio::time::sleep;

use super::measurement::{Measurement, Size, ratio, world};
use crate::events::{BalanceMoved, Fact, Poison};
use crate::functions::{self, RELAY_TIMEOUT, database, routes};
use crate::latency::{self, about};
use crate::plan::{Capacity, Failure, Fault, Target};
use crate::streams::{BATCH_SIZE, Record, SWEEP_INTERVAL, stream_event};
use crate::topology::Topic;
use crate::world::{World, lock, millis};

/// An outbox, and topics without subscribers.
#[derive(Debug)]
struct System {
    world: Arc<World>,
    database: Database,
    rows: AtomicU64,
    /// The ids of the events that the topics have accepted.
    published: Mutex<HashSet<String>>,
}

/// Compares the rate of a topic while another one hangs with its usual rate. The time to notice the failure is included.
pub(super) async fn hanging_topic(size: Size, seconds: u64) -> Measurement {
    let seconds = size.length(seconds, 3);
    let fault =
        Fault { target: Target::Topic(Topic::Billed), failure: Failure::Hangs, from: 0, until: seconds, share: 1.0 };
    let usual = System::new(Vec::new()).relay(1, size.length(5, 1)).await;
    let system = System::new(vec![fault]);
    let rate = system.relay(size.scale(), seconds).await;
    system.finish(rate / usual).await
}

/// Returns the rows per second of the sweeper, including the half of each minute in which it does not run.
pub(super) async fn sweeper_backlog(size: Size, rows: u64) -> Measurement {
    let system = System::new(Vec::new());
    for _ in 0..size.length(rows, 3_000) * size.scale() {
        system.add_row("Account");
    }
    sleep(10 * SWEEP_INTERVAL).await;
    let start = system.world.now();
    system.sweep(&system.sweeper()).await;
    let time = match system.unpublished() {
        0 => (system.world.now() - start) * millis(SWEEP_INTERVAL) / millis(RELAY_TIMEOUT),
        _ => millis(SWEEP_INTERVAL),
    };
    let published = lock(&system.published).len() as u64;
    system.finish(ratio(published * 1000, time)).await
}

/// Returns the events per second that the relay publishes to a FIFO topic, from a backlog of one aggregate.
pub(super) async fn fifo_aggregate(size: Size, events_per_commit: u64) -> Measurement {
    let system = System::new(Vec::new());
    let (world, outbox) = (&system.world, functions::outbox(&system.world));
    for _ in 0..size.length(1_000, 100) / events_per_commit {
        let events = (0..events_per_commit).map(|_| {
            let name = system.rows.fetch_add(1, Ordering::Relaxed).to_string();
            BalanceMoved(Fact { name, account: "a1".to_owned(), cents: 100, poison: Poison::None })
        });
        outbox.commit(events.fold(Transaction::new(), Transaction::emit)).await.unwrap();
    }

    let (start, relay) = (world.now(), Relay::new(system.database.clone(), system.clone(), "outbox", routes(world)));
    let records =
        Vec::from_iter(world.tables.stream("outbox").into_iter().zip(1..).map(|(record, sequence_number)| Record {
            sequence_number,
            written_at: start,
            change: record.change,
            row: record.new_image.unwrap(),
        }));
    for batch in records.chunks(BATCH_SIZE) {
        assert!(relay.handle(&stream_event(batch), system.deadline()).await.unwrap().batch_item_failures.is_empty());
    }
    let rate = ratio(lock(&system.published).len() as u64 * 1000, world.now() - start);
    system.finish(rate).await
}

impl System {
    fn new(faults: Vec<Fault>) -> Arc<Self> {
        let world = world(Capacity { instances: 0, batch_size: 0 }, faults);
        Arc::new(Self { database: database(&world), world, rows: AtomicU64::new(0), published: Mutex::default() })
    }

    fn add_row(&self, route: &str) -> Item {
        let id = self.rows.fetch_add(1, Ordering::Relaxed).to_string();
        let row = item([
            ("pk", text(format!("{route}#{id}"))),
            ("sk", text(&id)),
            ("body", text(format!(r#"{{"specversion":"1.0","id":"{id}","source":"/sim","type":"Happened"}}"#))),
            ("route", text(route)),
            ("event_type", text("Happened")),
            ("created_at", number(self.database.now().as_millisecond())),
        ]);
        self.world.tables.put_item("outbox", row.clone());
        row
    }

    /// Gives a relay for each shard as many rows as it takes, every hundredth for [`Topic::Billed`]. Returns the published
    /// events per second and shard.
    async fn relay(self: &Arc<Self>, shards: u64, seconds: u64) -> f64 {
        let shard = async |_| {
            let relay = Relay::new(self.database.clone(), self.clone(), "outbox", routes(&self.world));
            while self.world.now() < seconds * 1000 {
                let record = |sequence_number| {
                    let row = self.add_row(if sequence_number % 100 == 50 { "Billing" } else { "Account" });
                    Record { sequence_number, written_at: self.world.now(), change: Change::Insert, row }
                };
                let batch: Vec<_> = (1..=BATCH_SIZE).map(record).collect();
                let response = relay.handle(&stream_event(&batch), self.deadline()).await.unwrap();
                assert!(response.batch_item_failures.is_empty(), "a standard topic has stopped the stream");
            }
        };
        join_all((0..shards).map(shard)).await;
        ratio(lock(&self.published).len() as u64 * 1000, self.world.now() * shards)
    }

    fn sweeper(self: &Arc<Self>) -> Sweeper {
        Sweeper::new(self.database.clone(), self.clone(), "outbox", routes(&self.world))
    }

    async fn sweep(&self, sweeper: &Sweeper) {
        sweeper.sweep(self.deadline()).await.unwrap();
    }

    /// Gives the sweeper half an hour for the rows that are left.
    async fn finish(self: &Arc<Self>, figure: f64) -> Measurement {
        let sweeper = self.sweeper();
        for _ in (0..30).take_while(|_| self.unpublished() > 0) {
            futures::join!(self.sweep(&sweeper), sleep(SWEEP_INTERVAL));
        }
        let calls_per_event = ratio(self.world.calls.load(Ordering::Relaxed), self.rows.load(Ordering::Relaxed));
        Measurement { figure, calls_per_event, errors: self.unpublished() }
    }

    fn unpublished(&self) -> usize {
        self.rows.load(Ordering::Relaxed) as usize - lock(&self.published).len()
    }

    fn deadline(&self) -> Deadline {
        Deadline::after(self.database.now(), RELAY_TIMEOUT)
    }
}

impl Publisher for System {
    fn publish<'a>(
        &'a self,
        destination: &'a Destination,
        messages: &'a [OutboundMessage],
    ) -> BoxFuture<'a, Vec<Result<(), PublishError>>> {
        Box::pin(async move {
            self.world.calls.fetch_add(1, Ordering::Relaxed);
            let topic = Topic::ALL.into_iter().find(|topic| topic.arn() == destination.address()).unwrap();
            if self.world.failure(Target::Topic(topic)) == Some(Failure::Hangs) {
                pending::<()>().await;
            }
            about(latency::SNS).await;
            lock(&self.published).extend(messages.iter().map(|message| message.deduplication_id.clone()));
            vec![Ok(()); messages.len()]
        })
    }
}
