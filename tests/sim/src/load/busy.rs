//! Many events for one item.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use oncebox::dynamodb::Table;
use oncebox::outbox::Transaction;
use oncebox_testing::{item, number, text};
use tokio::task::spawn_local;
use tokio::time::{MissedTickBehavior, interval, sleep};

use super::consumers::Event;
use super::measurement::{BACKLOG_SECONDS, Measurement, Size, ratio};
use crate::audit::since_start;
use crate::busy_handlers::{ARTICLES_PER_ORDER, Bank, Writes, article};
use crate::plan::{Capacity, Plan};
use crate::topology::Subscriber;
use crate::world::{World, lock};
use crate::{functions, lambda};

const SUBSCRIBER: Subscriber = Subscriber::Statement;
const BUSY: &str = "busy";
/// How long the queue can take to drain, in milliseconds.
const PATIENCE: u64 = 12 * 3_600_000;
/// Among how many groups the messages of a FIFO queue take turns.
const FIFO_GROUPS: u64 = 100;
/// About how many of the SDK's transfers commit in a second, for each account.
const SDK_TRANSFERS_PER_ACCOUNT: u64 = 25;

/// A consumer and its events.
#[derive(Debug, Clone, Copy)]
struct Load {
    writes: Writes,
    instances: u64,
    batch_size: usize,
    window: Duration,
    events: u64,
    /// At which rate the events arrive, at random times. Without it, they are a backlog.
    per_second: Option<u64>,
    /// How many of a hundred events name the busy item.
    busy_percent: u64,
    /// Whether the run ends soon after the last event has arrived, with the busy ones that are left in the queue.
    ends_early: bool,
    /// How many events each message has.
    per_message: u64,
    is_fifo: bool,
}

#[derive(Debug)]
struct Outcome {
    /// Until the last event.
    seconds: f64,
    /// Until 99 % of the events. A ratio of two runs would otherwise be decided by the retry delay of a single event.
    seconds_for_most: f64,
    per_second: f64,
    /// The longest time from the arrival of an event for another item to its effect.
    others_wait_ms: u64,
    write_units_per_event: f64,
    calls_per_event: f64,
    /// How often the neighbours of a slow reader were delivered again.
    retries: u64,
    errors: usize,
}

/// Returns the events per second until the last one of a backlog.
pub(super) async fn rate(writes: Writes, size: Size, instances: u64, batch_size: usize) -> Measurement {
    // A little more than the item takes in a second.
    let per_second = match writes {
        Writes::Typed | Writes::Subtotals | Writes::Timer | Writes::FoldedPut | Writes::ReadThenAdd => {
            72 * (batch_size as u64).min(50)
        }
        Writes::OnlyRead { is_checked: true } => 72 * (batch_size as u64).min(50),
        Writes::OnlyRead { is_checked: false } => 600 * instances,
        Writes::Row { lists: false } => 600,
        Writes::Row { lists: true } => 100,
        Writes::Sale => 2000,
        Writes::Order(_) | Writes::ReadThenOrder(_) => 3800,
        Writes::Sdk | Writes::Put | Writes::SdkPut => 75,
        Writes::ReadThenSet | Writes::BesideSlowReader => 60,
        // The last events wait for their retry delays, which must count for little.
        Writes::ReadThenPut => 200,
        Writes::Transfer(_) | Writes::SdkTransfer(_) => unreachable!("the function `transfers` sizes their backlogs"),
    };
    Load::backlog(writes, instances, batch_size, per_second * size.length(BACKLOG_SECONDS, 2)).rate(size).await
}

/// Returns the rate of a backlog in a FIFO queue whose events all read one item, in batches of 10.
pub(super) async fn rate_of_fifo_readers(is_checked: bool, size: Size, instances: u64) -> Measurement {
    // A little more than the item or the instances take in a second.
    let per_second = if is_checked { 75 } else { 60 * instances };
    let load =
        Load::backlog(Writes::OnlyRead { is_checked }, instances, 10, per_second * size.length(BACKLOG_SECONDS, 2));
    Load { is_fifo: true, ..load }.rate(size).await
}

/// Returns the worst ratio of the rate of typed transfers to that of the same transfers as the SDK's updates, with up to a third
/// of them without funds.
pub(super) async fn transfers(accounts: u64, batch_size: usize, size: Size, instances: u64) -> Measurement {
    let mut worst = Measurement { figure: f64::MAX, calls_per_event: 0.0, errors: 0 };
    for unfunded_percent in [3, 33] {
        let bank = Bank { accounts, unfunded_percent };
        let events = SDK_TRANSFERS_PER_ACCOUNT * accounts * size.length(BACKLOG_SECONDS, 2);
        let typed = Load::backlog(Writes::Transfer(bank), instances, batch_size, events).run().await;
        let sdk = Load::backlog(Writes::SdkTransfer(bank), instances, batch_size, events).run().await;
        worst.figure = worst.figure.min(sdk.seconds_for_most / typed.seconds_for_most);
        worst.errors += typed.errors + sdk.errors;
    }
    worst
}

/// Returns the rate of a backlog of additions in batches of 100, of which this part is for other items.
pub(super) async fn rate_beside_others(others_percent: u64, size: Size, instances: u64) -> Measurement {
    let load = Load::backlog(Writes::Typed, instances, 100, 3600 * size.length(BACKLOG_SECONDS, 2));
    Load { busy_percent: 100 - others_percent, ..load }.rate(size).await
}

/// Returns the rate of a backlog in batches of one message with 100 events.
pub(super) async fn rate_of_messages(writes: Writes, size: Size, instances: u64) -> Measurement {
    let load = Load::backlog(writes, instances, 1, 4000 * size.length(BACKLOG_SECONDS, 2));
    Load { per_message: 100, ..load }.rate(size).await
}

/// Returns the write units for each event, at this rate of arrivals.
pub(super) async fn write_units(writes: Writes, size: Size, per_second: u64, instances: u64) -> Measurement {
    let load = Load::backlog(writes, instances, 100, per_second * size.length(BACKLOG_SECONDS, 1));
    let outcome = Load { window: Duration::from_secs(1), per_second: Some(per_second), ..load }.run().await;
    outcome.measurement(outcome.write_units_per_event)
}

/// Returns the longest wait of an event for another item, while 30 % of 400 events a second name the busy one.
pub(super) async fn beside_entity(writes: Writes, size: Size, instances: u64) -> Measurement {
    let load = Load::backlog(writes, instances, 100, 400 * size.length(60, 1));
    let outcome = Load { per_second: Some(400), busy_percent: 30, ends_early: true, ..load }.run().await;
    outcome.measurement(outcome.others_wait_ms as f64)
}

/// Returns the longest wait of an event for another item, while this part of the events names the busy one.
pub(super) async fn beside(writes: Writes, size: Size, busy_percent: u64) -> Measurement {
    let load = Load::backlog(writes, 20, 10, 1000 * size.length(60, 1));
    let outcome = Load { per_second: Some(1000), busy_percent, ends_early: true, ..load }.run().await;
    outcome.measurement(outcome.others_wait_ms as f64)
}

/// Returns how often the events that only add are delivered again, while every tenth of 50 a second reads and keeps losing.
pub(super) async fn beside_slow_reader(size: Size, instances: u64) -> Measurement {
    let load = Load::backlog(Writes::BesideSlowReader, instances, 10, 50 * size.length(60, 2));
    let load = Load { window: Duration::from_secs(1), per_second: Some(50), ..load };
    let outcome = load.run().await;
    outcome.measurement(outcome.retries as f64)
}

/// Adds to the busy item 50 times a second, until so many neighbours of slow readers are applied.
async fn add_until(world: Arc<World>, neighbours: u64) {
    let (outbox, mut ticks) = (functions::outbox(&world), interval(Duration::from_millis(20)));
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    while stored(&world, BUSY, "neighbours") < neighbours {
        ticks.tick().await;
        let add = Table::new("effects", ["id"]).item(BUSY).add("n", 1).add("foreign", 1).or_create();
        // The item counts the additions that succeed.
        drop(outbox.commit(Transaction::new().apply(add)).await);
    }
}

/// Returns a number of an item, or 0 if it is missing.
fn stored(world: &World, id: &str, attribute: &str) -> u64 {
    let value = world.tables.item("effects", [id]).and_then(|mut item| item.remove(attribute));
    value.map_or(0, |value| value.as_n().unwrap().parse().unwrap())
}

/// Counts the accounts that do not have the result of all funded transfers.
fn wrong_balances<'a>(world: &World, bank: Bank, events: impl Iterator<Item = &'a String>) -> usize {
    let mut balances = HashMap::new();
    for (payer, payee, amount) in events.map(|name| bank.transfer(name)).filter(|(.., amount)| *amount < Bank::BALANCE)
    {
        *balances.entry(payer).or_insert(Bank::BALANCE) -= amount;
        *balances.entry(payee).or_insert(Bank::BALANCE) += amount;
    }
    balances.iter().filter(|(id, balance)| stored(world, id, "n").cast_signed() != **balance).count()
}

impl Outcome {
    fn measurement(&self, figure: f64) -> Measurement {
        Measurement { figure, calls_per_event: self.calls_per_event, errors: self.errors }
    }
}

impl Load {
    fn backlog(writes: Writes, instances: u64, batch_size: usize, events: u64) -> Self {
        let window = Duration::ZERO;
        Self {
            writes,
            instances,
            batch_size,
            window,
            events,
            per_second: None,
            busy_percent: 100,
            ends_early: false,
            per_message: 1,
            is_fifo: false,
        }
    }

    async fn rate(self, size: Size) -> Measurement {
        let outcome = self.run().await;
        let is_too_short = size == Size::Full && outcome.seconds < BACKLOG_SECONDS as f64;
        Measurement { errors: outcome.errors + usize::from(is_too_short), ..outcome.measurement(outcome.per_second) }
    }

    async fn run(self) -> Outcome {
        let capacity = Some(Capacity { instances: self.instances, batch_size: self.batch_size });
        let plan = Plan { capacity, batching_window: self.window, writes: Some(self.writes), ..Plan::default() };
        // Arrivals that few instances can take would never reach the others.
        let plan = Plan { uses_all_instances: self.writes == Writes::BesideSlowReader, ..plan };
        let plan = Plan { other_queues: Vec::from_iter(self.is_fifo.then_some(SUBSCRIBER)), ..plan };
        let world = Arc::new(World::new(plan, None, false));
        if self.writes == Writes::Sale {
            world.tables.put_item("effects", item([("id", text(BUSY)), ("n", number(self.stock()))]));
        }
        for id in self.articles() {
            world.tables.put_item("effects", item([("id", text(id)), ("n", number(self.events))]));
        }
        for id in self.bank().into_iter().flat_map(|bank| 0..bank.accounts).map(article) {
            world.tables.put_item("effects", item([("id", text(id)), ("n", number(Bank::BALANCE))]));
        }
        if self.writes == Writes::BesideSlowReader {
            spawn_local(add_until(Arc::clone(&world), self.events * 9 / 10));
        }
        let queue = world.queue(SUBSCRIBER);
        let mapping = spawn_local(lambda::consume(Arc::clone(&world), SUBSCRIBER));
        let (mut open, mut time, mut bodies) = (HashMap::new(), 0.0, Vec::new());
        for sequence in 0..self.events {
            time += self.per_second.map_or(0.0, |rate| -(1.0 - fastrand::f64()).ln() * 1000.0 / rate as f64);
            let account =
                if fastrand::u64(..100) < self.busy_percent { BUSY.to_owned() } else { format!("b{sequence}") };
            let event = Event { account, sequence, sent_at: time as u64 };
            if event.sent_at > world.now() {
                sleep(Duration::from_millis(event.sent_at - world.now())).await;
            }
            bodies.push(event.body());
            if bodies.len() as u64 == self.per_message {
                let (body, group) = (std::mem::take(&mut bodies).join("\n"), (sequence % FIFO_GROUPS).to_string());
                queue.send(&body.into(), &group, &event.name(), event.sent_at);
            }
            open.insert(event.name(), event);
        }
        let end = world.now() + if self.ends_early { 5_000 } else { PATIENCE };
        while !queue.is_empty() && world.now() < end {
            sleep(Duration::from_secs(1)).await;
        }
        mapping.abort();
        self.audit(&world, open)
    }

    /// Returns the articles from which orders take. Each has enough for all orders.
    fn articles(self) -> impl Iterator<Item = String> {
        let count = if let Writes::Order(count) | Writes::ReadThenOrder(count) = self.writes { count } else { 0 };
        (0..count).map(article)
    }

    fn bank(self) -> Option<Bank> {
        if let Writes::Transfer(bank) | Writes::SdkTransfer(bank) = self.writes { Some(bank) } else { None }
    }

    /// The stock of a sale lasts for nine tenths of its events.
    fn stock(self) -> u64 {
        self.events * 9 / 10
    }

    fn audit(self, world: &World, mut open: HashMap<String, Event>) -> Outcome {
        let mut errors = self.bank().map_or(0, |bank| wrong_balances(world, bank, open.keys()));
        let (mut busy, mut last, mut others_wait_ms) = (0, 0, 0);
        let rows = world.tables.stream("inbox");
        let most = rows.get(rows.len() * 99 / 100).map_or(0, |record| since_start(world, record.written_at));
        for record in rows {
            let row = record.new_image.unwrap();
            let Some(event) = open.remove(row["pk"].as_s().unwrap().rsplit('#').next().unwrap()) else {
                errors += 1;
                continue;
            };
            last = since_start(world, record.written_at);
            if event.account == BUSY {
                busy += 1;
            } else {
                others_wait_ms = others_wait_ms.max(last - event.sent_at);
            }
        }
        errors += open.values().filter(|event| !self.ends_early || event.account != BUSY).count();
        let n = world.tables.item("effects", [BUSY]).map_or(number(0), |item| item["n"].clone());
        if self.writes == Writes::Sale {
            // Every sale comes before the first "sold out", and there are as many as the stock had.
            let rows = world.tables.stream("outbox").into_iter().map(|record| record.new_image.unwrap());
            let is_sold: Vec<_> = rows.map(|row| row["event_type"] == text("OrderBilled")).collect();
            let expected = (0..self.events).map(|position| position < self.stock());
            errors += usize::from(n != number(0) || !is_sold.into_iter().eq(expected));
        } else if matches!(self.writes, Writes::OnlyRead { .. }) {
            errors += usize::from(world.tables.items("effects").len() as u64 != busy);
        } else if self.articles().next().is_some() {
            let taken: u64 = self.articles().map(|id| self.events - stored(world, &id, "n")).sum();
            errors += usize::from(taken != busy * ARTICLES_PER_ORDER);
        } else if self.bank().is_none() && !matches!(self.writes, Writes::Put | Writes::SdkPut) {
            errors += usize::from(n != number(busy + stored(world, BUSY, "foreign")));
        }
        Outcome {
            seconds: ratio(last, 1000),
            seconds_for_most: ratio(most, 1000),
            per_second: ratio(self.events * 1000, last),
            others_wait_ms,
            retries: stored(world, BUSY, "retries"),
            write_units_per_event: ratio(lock(&world.write_units).billed, self.events),
            calls_per_event: ratio(world.calls.load(Ordering::Relaxed), self.events),
            errors,
        }
    }
}
