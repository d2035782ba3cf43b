//! Rates in virtual time, with calls that take about as long as on AWS.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use oncebox::dynamodb::Store;
use oncebox::outbox::Destination;
use oncebox::relay::{OutboundMessage, PublishError, Publisher, Relay, Sweeper};
use oncebox_testing::hook::{Hook, Hooked};
use oncebox_testing::{Fault, Operation, database, number};
use tokio::time::{Instant, sleep};

use crate::fixture::{FIFO, Fixture, QUEUE, ROUTES, STANDARD};

const SNS_MS: u64 = 25;
const HANGS_MS: u64 = 3_600_000;

fn after<'a, T>(millis: u64, call: impl Future<Output = T> + Send + 'a) -> BoxFuture<'a, T> {
    sleep(Duration::from_millis(millis)).then(|()| call).boxed()
}

#[derive(Debug)]
struct TimedStore<S>(S);

impl<S: Store> Hook for TimedStore<S> {
    fn inner(&self) -> &dyn Store {
        &self.0
    }

    fn around<'a, T: 'a>(
        &'a self,
        kind: Operation,
        send: impl FnOnce() -> BoxFuture<'a, T> + Send + 'a,
    ) -> BoxFuture<'a, T> {
        let millis = match kind {
            Operation::Get => 4,
            Operation::Put | Operation::Update => 6,
            Operation::Transact | Operation::DeleteBatch => 15,
            Operation::Scan | Operation::Query => 20,
        };
        after(millis, send())
    }
}

/// Counts the accepted messages of each destination.
#[derive(Debug, Default)]
struct TimedPublisher {
    millis: Mutex<HashMap<&'static str, u64>>,
    accepted: Mutex<HashMap<String, usize>>,
}

impl TimedPublisher {
    fn respond_after(&self, address: &'static str, millis: u64) {
        self.millis.lock().unwrap().insert(address, millis);
    }

    fn accepted_by(&self, address: &str) -> usize {
        self.accepted.lock().unwrap().get(address).copied().unwrap_or_default()
    }
}

impl Publisher for TimedPublisher {
    fn publish<'a>(
        &'a self,
        destination: &'a Destination,
        messages: &'a [OutboundMessage],
    ) -> BoxFuture<'a, Vec<Result<(), PublishError>>> {
        let millis = self.millis.lock().unwrap().get(destination.address()).copied().unwrap_or(SNS_MS);
        after(millis, async move {
            *self.accepted.lock().unwrap().entry(destination.to_string()).or_default() += messages.len();
            vec![Ok(()); messages.len()]
        })
    }
}

fn timed() -> (Fixture, Arc<TimedPublisher>) {
    let (mut fixture, publisher) = (Fixture::new(), Arc::<TimedPublisher>::default());
    fixture.database = database(Hooked(TimedStore(fixture.memory.clone())));
    fixture.relay = Relay::new(fixture.database.clone(), publisher.clone(), "outbox", ROUTES.parse().unwrap());
    (fixture, publisher)
}

/// Delivers one batch after the other, each with a row that also goes to the queue, and returns the batches per second.
/// The relay sends up to 80 rows at the same time, so more rows would not change the result.
async fn relay_for(fixture: &Fixture, seconds: u64) -> f64 {
    let (start, mut batches) = (Instant::now(), 0.0);
    while start.elapsed().as_secs() < seconds {
        let now = fixture.database.now().as_millisecond();
        fixture.write("Standard", [format!("a-{now}")]);
        fixture.write("TopicAndQueue", [format!("b-{now}")]);
        assert_eq!(fixture.deliver().await, None);
        batches += 1.0;
    }
    batches / start.elapsed().as_secs_f64()
}

#[tokio::test(start_paused = true)]
async fn slow_a_destination_that_hangs_or_crawls_costs_the_others_less_than_a_tenth_of_their_rate() {
    for millis in [HANGS_MS, 1_500] {
        let (fixture, publisher) = timed();
        let usual = relay_for(&fixture, 1).await;
        publisher.respond_after(QUEUE, millis);
        let ratio = relay_for(&fixture, 30).await / usual;
        println!("ratio at {millis} ms: {ratio:.3}");
        assert!(ratio >= 0.9);
        let missing = publisher.accepted_by(STANDARD) / 2 - publisher.accepted_by(QUEUE);
        fixture.sweep().await;
        assert_eq!((fixture.accepted_by(QUEUE).len(), fixture.accepted_by(STANDARD).len()), (missing, 0));
    }
}

#[tokio::test(start_paused = true)]
async fn the_relay_returns_to_a_destination_that_has_recovered() {
    // One lost request of a near destination, and an outage of a distant one.
    for (outage_seconds, millis, recovery_seconds) in [(1, SNS_MS, 0), (5, 300, 20)] {
        let (fixture, publisher) = timed();
        publisher.respond_after(QUEUE, HANGS_MS);
        relay_for(&fixture, outage_seconds).await;
        publisher.respond_after(QUEUE, millis);
        relay_for(&fixture, recovery_seconds).await;
        let left_to_sweeper = fixture.rows();
        relay_for(&fixture, 2).await;
        assert_eq!(fixture.rows(), left_to_sweeper, "{millis} ms");
    }
}

#[tokio::test(start_paused = true)]
async fn slow_a_destination_that_is_merely_slow_does_not_let_the_relay_fall_behind() {
    let (fixture, publisher) = timed();
    publisher.respond_after(QUEUE, 900);
    let now = || fixture.database.now().as_millisecond();
    let start = now();
    for written_at in (start..start + 120_000).step_by(200) {
        sleep(Duration::from_millis((written_at - now()).try_into().unwrap_or_default())).await;
        let mut row = fixture.row("TopicAndQueue", &format!("a-{written_at}"));
        row.insert("created_at".to_owned(), number(written_at));
        fixture.memory.put_item("outbox", row);
        assert_eq!(fixture.deliver().await, None);
        assert!(now() - written_at < 8_000);
    }
    fixture.sweep().await;
    assert_eq!(publisher.accepted_by(QUEUE) + fixture.accepted_by(QUEUE).len(), 600);
}

#[tokio::test(start_paused = true)]
async fn the_relay_leaves_a_throttled_row_to_the_sweeper_but_waits_for_a_throttled_table() {
    for (throttled, left) in [(1, 1), (9, 0)] {
        let fixture = Fixture::new();
        for _ in 0..8 {
            fixture.store.on(Operation::DeleteBatch, Fault::Unprocessed(throttled));
        }
        fixture.write("Standard", (0..10).map(|n| format!("a-{n}")));
        assert_eq!((fixture.deliver().await, fixture.rows().len()), (None, left));
    }
}

#[tokio::test(start_paused = true)]
async fn the_relay_waits_only_for_a_throttled_update_that_the_sweeper_cannot_repeat() {
    for (route, missing, written, waits) in [
        ("Standard", "sequence", "published_at", false),
        ("Hanging", "pending", "pending", true),
        ("Fifo", "sequence", "stream_position", true),
    ] {
        let fixture = Fixture::keeping_rows();
        for n in 0..4 {
            let mut row = fixture.row(route, &format!("a-{n}"));
            row.remove(missing);
            fixture.memory.put_item("outbox", row);
        }
        for attempt in 0..9 {
            fixture.store.on(Operation::Update, if attempt < 3 { Fault::Pass } else { Fault::Throttled });
        }
        assert_eq!(fixture.deliver().await, None);
        assert_eq!(fixture.memory.items("outbox").iter().all(|row| row.contains_key(written)), waits, "{route}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_silent_scan_or_delete_is_sent_again() {
    for operation in [Operation::Scan, Operation::DeleteBatch] {
        let fixture = Fixture::new();
        let database = database(Hooked(TimedStore(fixture.store.clone())));
        fixture.write("Standard", ["a-1"]);
        sleep(Duration::from_secs(600)).await;
        fixture.store.before(operation, std::future::pending);
        let sweeper = Sweeper::new(database, Arc::new(fixture.publisher.clone()), "outbox", ROUTES.parse().unwrap());
        sweeper.sweep(fixture.deadline(20)).await.unwrap();
        assert_eq!((fixture.accepted_by(STANDARD).len(), fixture.rows().len()), (1, 0), "{operation:?}");
    }
}

/// Writes old rows, five of each aggregate, and returns their sweeper.
async fn backlog(fixture: &Fixture, publisher: &Arc<TimedPublisher>, route: &str, rows: usize) -> Sweeper {
    fixture.write(route, (0..rows).map(|n| format!("a{:05}-{}", n / 5, n % 5)));
    sleep(Duration::from_secs(600)).await;
    Sweeper::new(fixture.database.clone(), publisher.clone(), "outbox", ROUTES.parse().unwrap())
}

/// The templates run the sweeper for 30 seconds of every minute, so its average is half of its rate.
#[tokio::test(start_paused = true)]
async fn slow_the_sweeper_publishes_4000_rows_a_second_on_average() {
    for (route, address) in [("Standard", STANDARD), ("Fifo", FIFO)] {
        let (fixture, publisher) = timed();
        let sweeper = backlog(&fixture, &publisher, route, 15_000).await;
        let start = Instant::now();
        sweeper.sweep(fixture.deadline(30)).await.unwrap();
        let average = 15_000.0 / start.elapsed().as_secs_f64() / 2.0;
        println!("{route}: {average:.0} rows a second");
        assert!(average >= 4_000.0);
        assert_eq!((publisher.accepted_by(address), fixture.rows().len()), (15_000, 0));
    }
}

#[tokio::test(start_paused = true)]
async fn a_sweep_that_runs_out_of_time_skips_no_rows() {
    for millis in [SNS_MS, 90] {
        let (fixture, publisher) = timed();
        publisher.respond_after(STANDARD, millis);
        let sweeper = backlog(&fixture, &publisher, "Standard", 4_000).await;
        let mut sweeps = 1;
        while !sweeper.sweep(fixture.deadline(1)).await.unwrap().is_complete {
            sweeps += 1;
            assert!(sweeps < 50);
        }
        assert!(sweeps > 1);
        assert_eq!((publisher.accepted_by(STANDARD), fixture.rows().len()), (4_000, 0), "{millis} ms");
    }
}
