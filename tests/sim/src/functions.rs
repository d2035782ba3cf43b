//! Builds the functions from the library, with the settings of a deployment. Only this file knows both.

use std::collections::HashSet;
use std::num::NonZeroU32;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use jiff::{SignedDuration, Timestamp};
use oncebox::consumer::Consumer;
use oncebox::dynamodb::{Database, Table};
use oncebox::effect::Reads;
use oncebox::http::Provider;
use oncebox::operations::{MistakeLog, Quarantine, Replay, Selection};
use oncebox::outbox::{Destination, Format, Outbox, Routes};
use oncebox::relay::{Relay, Sweeper};
use oncebox::time::{Clock, Deadline};
use oncebox_testing::CountedIds;
use tokio::sync::Notify;

use crate::auction;
use crate::busy_handlers;
use crate::clients;
use crate::dry_runs;
use crate::events::{OrderBilled, OrderBilled2, OrderExpired, OrderInvoiced};
use crate::handlers::{self, App, HEALTHY};
use crate::mutants::Mutant;
use crate::naive::{NaiveConsumer, NaiveRelay};
use crate::network::Network;
use crate::oracle;
use crate::order::SweptTopics;
use crate::plain_json;
use crate::provider::ProviderApi;
use crate::restores::shop;
use crate::sns::Topics;
use crate::sqs::{Message, QueueClient};
use crate::streams::{Record, SWEEP_INTERVAL, stream_event};
use crate::topology::{Subscriber, Topic};
use crate::world::{TIMERS, World, lock, millis};

/// `maxReceiveCount` of every queue.
pub(crate) const MAX_RECEIVES: u32 = 1000;
/// The timeout of relay and sweeper.
pub(crate) const RELAY_TIMEOUT: Duration = Duration::from_secs(30);
/// The timeout of the function that fires timers.
pub(crate) const FIRING_TIMEOUT: Duration = Duration::from_secs(120);
/// How far the clock of a process can be ahead or behind.
pub(crate) const MAX_CLOCK_ERROR: Duration = Duration::from_secs(2);

/// Returns the timeout of a consumer function.
pub(crate) fn timeout(subscriber: Subscriber) -> Duration {
    Duration::from_secs(if subscriber.calls_provider() { 30 } else { 5 })
}

/// Returns the visibility timeout of a queue.
pub(crate) fn visibility_timeout(subscriber: Subscriber) -> Duration {
    6 * timeout(subscriber)
}

/// Returns size and window of the batches that Lambda reads from a queue.
pub(crate) fn batch(subscriber: Subscriber) -> (usize, Duration) {
    match subscriber {
        Subscriber::Billing | Subscriber::Receipts | Subscriber::Shop => (10, Duration::from_secs(1)),
        Subscriber::Status | Subscriber::Archive => (50, Duration::from_secs(2)),
        Subscriber::Payment | Subscriber::Mail | Subscriber::Balance | Subscriber::Statement => (10, Duration::ZERO),
    }
}

/// Returns the topic of a route, which is named after the aggregate type.
pub(crate) fn topic(route: &str) -> Topic {
    match route {
        "Account" => Topic::Orders,
        "Billing" => Topic::Billed,
        _ => Topic::Ledger,
    }
}

pub(crate) fn routes(world: &World) -> Routes {
    let [orders, billed, ledger, mails] = Topic::ALL.map(Topic::arn);
    let [orders, ledger] = [orders, ledger].map(|topic| serde_json::json!({"to": topic, "fair": world.has_tenants()}));
    let account = if world.plan.has_mail_topic { vec![orders, mails.into()] } else { vec![orders] };
    let shop = queue_url(world, Subscriber::Shop).address().to_owned();
    let routes = serde_json::json!({"Account": account, "Billing": [billed], "Ledger": [ledger], "Shop": [shop]});
    routes.to_string().parse().unwrap()
}

/// Returns the URL of a consumer's queue.
pub(crate) fn queue_url(world: &World, subscriber: Subscriber) -> Destination {
    let suffix = if world.plan.is_fifo(subscriber) { ".fifo" } else { "" };
    format!("https://sqs.eu-central-1.amazonaws.com/000000000000/{}{suffix}", subscriber.name()).parse().unwrap()
}

/// Does what a person does after the cause of each permanent failure was repaired: sends everything in quarantine again.
/// Then replays all rows that were kept.
pub(crate) async fn repair(world: &Arc<World>) {
    world.is_repaired.store(true, Ordering::Relaxed);
    let database = database(world);
    let quarantine = Quarantine::new(database.clone(), "quarantine");
    let replay = Replay::new(database.clone(), Arc::new(Topics(Arc::clone(world))), "outbox", routes(world))
        .rows_per_second(1000);
    let deadline = || Deadline::after(world.time(), Duration::from_secs(600));
    let queues = Subscriber::with_shop().map(|subscriber| (subscriber.name(), queue_url(world, subscriber)));
    // The rows of relay and sweeper go to topics.
    let relays = ["outbox-relay", "outbox-sweeper"].map(|owner| (owner, queue_url(world, Subscriber::Billing)));
    for (owner, queue) in queues.chain(relays) {
        let mut page = quarantine.summaries(Some(owner), None).await.unwrap();
        let mut messages = page.entries;
        while page.next.is_some() {
            page = quarantine.summaries(Some(owner), page.next).await.unwrap();
            messages.append(&mut page.entries);
        }
        for message in messages {
            let entry = quarantine.load(&message.key).await.unwrap().unwrap();
            clients::resolve(world, &database, &entry.message).await;
            replay.redrive(&quarantine, &entry, &queue, deadline()).await.unwrap();
        }
    }
    replay.rows(&Selection::default(), None, Duration::from_secs(600)).await.unwrap();
}

/// The clock of a process, which is off by up to [`MAX_CLOCK_ERROR`].
#[derive(Debug)]
struct ProcessClock {
    world: Arc<World>,
    offset: SignedDuration,
}

impl Clock for ProcessClock {
    fn now(&self) -> Timestamp {
        self.world.time() + self.offset
    }
}

/// Connects a new process to DynamoDB.
pub(crate) fn database(world: &Arc<World>) -> Database {
    let error = i64::try_from(millis(MAX_CLOCK_ERROR)).unwrap();
    database_with_clock(world, SignedDuration::from_millis(fastrand::i64(-error..=error)))
}

pub(crate) fn with_true_clock(world: &Arc<World>) -> Database {
    database_with_clock(world, SignedDuration::ZERO)
}

fn database_with_clock(world: &Arc<World>, offset: SignedDuration) -> Database {
    let clock = ProcessClock { world: Arc::clone(world), offset };
    Database::new(Network(Arc::clone(world))).with_time(clock, world.ids.clone())
}

/// Reaches the tables at once and without faults, with a correct clock and ids of its own.
pub(crate) fn without_network(world: &Arc<World>) -> Database {
    let clock = ProcessClock { world: Arc::clone(world), offset: SignedDuration::ZERO };
    Database::new(world.tables.clone()).with_time(clock, CountedIds::default())
}

/// Like [`without_network`], but with the ids of all processes, for writers that can commit in the same millisecond.
pub(crate) fn with_shared_ids(world: &Arc<World>) -> Database {
    let clock = ProcessClock { world: Arc::clone(world), offset: SignedDuration::ZERO };
    Database::new(world.tables.clone()).with_time(clock, world.ids.clone())
}

/// Starts a process of the API that places orders. Some have two moves for the FIFO topic. An outbox without routes puts no head,
/// so that the relay must sort them.
pub(crate) fn outbox(world: &Arc<World>) -> Outbox {
    let database = database(world);
    let outbox = if world.has_heads() { new_outbox(world, database) } else { without_routes(database) };
    outbox.inbox("inbox")
}

/// Starts a process of the auction's API.
pub(crate) fn auction_outbox(world: &Arc<World>) -> Outbox {
    without_routes(database(world)).inbox("inbox")
}

pub(crate) fn auction_tables() -> auction::Tables {
    auction::Tables { lots: Table::new("effects", ["id"]).folding(), tallies: Table::new("totals", ["id"]) }
}

fn without_routes(database: Database) -> Outbox {
    Outbox::new(database, "outbox", "/sim").timers(TIMERS).format(Format::V10)
}

fn allowing(mistake: &str, database: Database) -> Database {
    let log = MistakeLog::new();
    log.allow(mistake);
    database.with_mistake_log(&log)
}

/// In every second run, producers publish their events themselves. That would repair a naive relay.
fn new_outbox(world: &Arc<World>, database: Database) -> Outbox {
    let outbox = without_routes(database);
    if world.plan.seed.is_multiple_of(2) && world.mutant.is_none() {
        outbox.publish_directly(Arc::new(Topics(Arc::clone(world))), routes(world)).keep_published(world.keep_days())
    } else {
        outbox.routes(routes(world))
    }
}

fn consumer(world: &Arc<World>, database: &Database, app: App) -> Consumer<App> {
    let App { subscriber, version, .. } = app;
    let queue = Arc::new(QueueClient(Arc::clone(world), subscriber));
    let builder = Consumer::with_state(subscriber.name(), database.clone(), app)
        .inbox("inbox")
        .quarantine("quarantine")
        .decode(plain_json::decoder())
        .max_receive_count(NonZeroU32::new(MAX_RECEIVES).unwrap())
        .circuit_breaker(!world.plan.is_breaker_off)
        .queue(queue);
    let builder = match world.plan.calls_per_second {
        Some(rate) => builder.calls_per_second(rate),
        None => builder,
    };
    let provider = |host| {
        let api = Arc::new(ProviderApi(Arc::clone(world)));
        let provider = Provider::new("pending-calls", &format!("https://{host}.test"), api).unwrap();
        provider.refusal_reason(|response| String::from_utf8(response.body().to_vec()).ok())
    };
    let builder = world.restores.configure(builder, subscriber);
    let builder = match subscriber {
        Subscriber::Shop => shop::wire(builder.outbox(new_outbox(world, database.clone())), world),
        Subscriber::Billing => builder.outbox(new_outbox(world, database.clone())).on(handlers::bill),
        Subscriber::Status => builder.on(handlers::update_status),
        Subscriber::Archive => builder.on(handlers::archive),
        Subscriber::Mail if !world.plan.is_measured() => builder.pending_calls("pending-calls").on(handlers::send_mail),
        Subscriber::Payment | Subscriber::Mail => {
            let builder = builder.outbox(new_outbox(world, database.clone()));
            builder.http(provider("provider")).http(provider(HEALTHY).named(HEALTHY)).on(handlers::call_provider)
        }
        Subscriber::Receipts => {
            let builder = builder.on(handlers::write_receipt::<OrderBilled>);
            let builder = if version >= 2 {
                builder.on(handlers::write_receipt::<OrderBilled2>).on(handlers::write_receipt::<OrderExpired>)
            } else {
                builder
            };
            if version >= 3 { builder.on(handlers::write_receipt::<OrderInvoiced>) } else { builder }
        }
        Subscriber::Balance => builder.on_unhandled(|_| None).on(handlers::update_balance),
        Subscriber::Statement if world.plan.is_auction => builder
            .outbox(without_routes(database.clone()))
            .on(|bid, reads: Reads| auction::count(bid, reads, auction_tables()))
            .on(|ended, reads: Reads| auction::close(ended, reads, auction_tables())),
        Subscriber::Statement => match world.plan.writes {
            Some(writes) => builder
                .decode(busy_handlers::several_events())
                .outbox(Outbox::new(database.clone(), "outbox", "/sim").timers(TIMERS).format(Format::V10))
                .on(move |event, reads: Reads| busy_handlers::write(writes, event, reads)),
            None => builder.on(handlers::add_to_statement),
        },
    };
    match world.mutant {
        Some(Mutant::IdsOnlyInItem) => builder.remember_in_items_only(),
        Some(Mutant::AcknowledgeUnhandled) => builder.acknowledge_unhandled(),
        _ => builder,
    }
    .build()
    .unwrap()
}

/// Starts a process for one invocation, and returns it with its deadline.
pub(crate) fn invoked(world: &Arc<World>, subscriber: Subscriber) -> (Consumer<App>, Deadline) {
    let database = database(world);
    let app = App {
        world: Arc::clone(world),
        subscriber,
        version: world.version(),
        is_dry_run: false,
        killed: Arc::default(),
    };
    (consumer(world, &database, app), Deadline::after(database.now(), timeout(subscriber)))
}

/// A process of a consumer function.
pub(crate) enum ConsumerProcess {
    Library {
        world: Arc<World>,
        subscriber: Subscriber,
        version: u32,
        /// The end of the latest restore that it knows.
        restored: Option<Timestamp>,
        /// Has the clock of the process, by which Lambda states the deadline.
        database: Database,
        consumer: Consumer<App>,
        /// The same consumer without the network.
        dry_runner: Consumer<App>,
        killed: Arc<Notify>,
    },
    Naive(NaiveConsumer),
    Generated(oracle::Process),
}

impl ConsumerProcess {
    pub(crate) fn start(world: &Arc<World>, subscriber: Subscriber) -> Self {
        if let Some(case) = &world.case {
            return Self::Generated(oracle::Process::start(world, case));
        }
        if let Some(mutant) = world.mutant.filter(|mutant| mutant.replaces_consumer(subscriber)) {
            return Self::Naive(NaiveConsumer::new(world, subscriber, mutant));
        }
        let mut database = database(world);
        if world.plan.writes == Some(busy_handlers::Writes::BesideSlowReader) {
            database = allowing("guard-keeps-failing", database);
        }
        let killed = Arc::new(Notify::new());
        let version = world.version();
        let app = App { world: Arc::clone(world), subscriber, version, is_dry_run: false, killed: Arc::clone(&killed) };
        let dry_runner = consumer(world, &without_network(world), App { is_dry_run: true, ..app.clone() });
        let consumer = consumer(world, &database, app);
        let restored = world.restores.deployed(subscriber);
        Self::Library {
            world: Arc::clone(world),
            subscriber,
            version,
            restored,
            database,
            consumer,
            dry_runner,
            killed,
        }
    }

    /// Returns whether a deployment has replaced the process.
    pub(crate) fn is_outdated(&self) -> bool {
        matches!(self, Self::Library { world, subscriber, version, restored, .. }
            if *version != world.version() || *restored != world.restores.deployed(*subscriber))
    }

    /// Returns the ids of the messages that failed, or `None` if a message killed the process.
    pub(crate) async fn handle(&self, batch: &[Message], event: &str) -> Option<HashSet<String>> {
        match self {
            Self::Library { world, subscriber, database, consumer, dry_runner, killed, .. } => {
                if !world.plan.is_measured() && *subscriber != Subscriber::Shop {
                    world.deployments.add_delivered(*subscriber, batch);
                    dry_runs::predict(world, dry_runner, *subscriber, batch).await;
                }
                let deadline = Deadline::after(database.now(), timeout(*subscriber));
                let response = tokio::select! {
                    biased;
                    () = killed.notified() => return None,
                    response = consumer.handle(event, deadline) => response.unwrap(),
                };
                Some(response.batch_item_failures.into_iter().map(|failure| failure.item_identifier).collect())
            }
            Self::Naive(consumer) => Some(consumer.handle(batch).await),
            Self::Generated(process) => Some(process.handle(batch, event).await),
        }
    }
}

/// A process of a relay.
pub(crate) enum RelayProcess {
    Library { database: Database, relay: Box<Relay> },
    Naive(NaiveRelay),
}

impl RelayProcess {
    /// Starts the relay of the FIFO topic, or that of the other topics.
    pub(crate) fn start(world: &Arc<World>, is_fifo: bool) -> Self {
        if let Some(mutant) = world.mutant.filter(|mutant| mutant.replaces_relay()) {
            return Self::Naive(NaiveRelay::new(world, is_fifo, mutant));
        }
        let topics = Arc::new(Topics(Arc::clone(world)));
        let database = database(world);
        let relay = Relay::new(database.clone(), topics, "outbox", routes(world))
            .quarantine("quarantine")
            .keep_published(world.keep_days());
        Self::Library { database, relay: Box::new(relay) }
    }

    /// Returns the sequence number of the first record that failed.
    pub(crate) async fn handle(&self, batch: &[Record]) -> Option<usize> {
        match self {
            Self::Library { database, relay } => {
                let deadline = Deadline::after(database.now(), RELAY_TIMEOUT);
                let response = relay.handle(&stream_event(batch), deadline).await.unwrap();
                let failure = response.batch_item_failures.into_iter().next()?;
                Some(failure.item_identifier.unwrap().parse().unwrap())
            }
            Self::Naive(relay) => relay.handle(batch).await,
        }
    }
}

/// Runs the function that fires timers, in a new process.
pub(crate) async fn fire_timers(world: &Arc<World>) {
    let database = match world.mutant {
        Some(Mutant::FireAhead) => database_with_clock(world, SWEEP_INTERVAL.try_into().unwrap()),
        // A clock that is ahead would improve the figures.
        _ if world.plan.is_measured() => {
            database_with_clock(world, -SignedDuration::try_from(MAX_CLOCK_ERROR).unwrap())
        }
        _ => database(world),
    };
    let deadline = Deadline::after(database.now(), FIRING_TIMEOUT);
    let sweeper = Sweeper::new(database, Arc::new(Topics(Arc::clone(world))), "outbox", Routes::default());
    // An error is logged, and the next run tries again.
    let _ = sweeper.fire_timers(TIMERS).format(oncebox::outbox::Format::V10).sweep(deadline).await;
}

/// A process of the sweeper.
pub(crate) struct SweeperProcess {
    world: Arc<World>,
    database: Database,
    sweeper: Sweeper,
}

impl SweeperProcess {
    pub(crate) fn start(world: &Arc<World>) -> Self {
        let topics = Arc::new(SweptTopics(Topics(Arc::clone(world))));
        // With a clock that is a day ahead, the sweeper believes that the stream has lost every record.
        let is_eager = world.mutant == Some(Mutant::EagerSweeper);
        let database =
            if is_eager { database_with_clock(world, SignedDuration::from_hours(24)) } else { database(world) };
        let sweeper = Sweeper::new(database.clone(), topics, "outbox", routes(world))
            .quarantine("quarantine")
            .keep_published(world.keep_days());
        let sweeper = if is_eager { sweeper.sweep_after(Duration::from_mins(24 * 60 + 5)) } else { sweeper };
        Self { world: Arc::clone(world), database, sweeper }
    }

    pub(crate) async fn sweep(&self) {
        // An error is logged, and the next sweep tries again.
        let started_at = self.world.time();
        if let Ok(swept) = self.sweeper.sweep(Deadline::after(self.database.now(), RELAY_TIMEOUT)).await {
            lock(&self.world.published).note_sweep(started_at, &swept);
        }
    }
}
