//! Several writers commit events of the same aggregates at the same time, and a FIFO topic must get them in the order of the commits.
//!
//! In a whole run, each account has one writer. This part has the faults and the clocks of the run, but tables of its own, and all
//! that AWS allows: a row is applied up to 3 s after its commit, and the items of an aggregate are in different shards. The writers
//! are producers, and handlers whose commits share transactions. With an odd seed, they number their events.
//!
//! In each run, the relay is also down for 10 minutes or 3 hours, while the sweeper runs. In a few runs with sequences, it is down
//! until the stream has lost some of its records.
//!
//! The oracle takes the order of the commits from the tables, and does not use the library.

use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use aws_sdk_dynamodb::types::TransactWriteItem;
use futures::future::{BoxFuture, join, join_all};
use jiff::Timestamp;
use oncebox::consumer::{Consumer, HandlerError};
use oncebox::dynamodb::{Database, Item, Table, Write};
use oncebox::effect::{Effects, Reads};
use oncebox::event::{Emit, Message};
use oncebox::operations::{Replay, Selection};
use oncebox::outbox::{Destination, Format, Outbox, Routes, Transaction};
use oncebox::relay::{OutboundMessage, PublishError, Publisher, Swept};
use oncebox::time::Deadline;
use oncebox_testing::{Change, SqsBatch, item, text};
use serde::Deserialize;
use serde_json::json;
use tokio::task::spawn_local;
use tokio::time::sleep;

use crate::audit::{Finding, Problem, string};
use crate::conflicts::address_of;
use crate::events::{BalanceMoved, Fact, OrderPlaced, Poison, fact, number};
use crate::mutants::Mutant;
use crate::plan::{Failure, Fault, Plan, Target};
use crate::producer::API_TIMEOUT;
use crate::sns::Topics;
use crate::streams::{self, SWEEP_INTERVAL, Stream};
use crate::topology::{Subscriber, Topic};
use crate::world::{TIMERS, World, lock, pause};
use crate::{functions, lambda};

const ACCOUNTS: [&str; 2] = ["a1", "a2"];
const ROUNDS: u64 = 6;
/// In each round, so many producers and so many messages of one batch write to each account.
const WRITERS: u64 = 3;
/// The numbers of the events of one commit differ only in their last digit.
const NUMBERS_PER_COMMIT: u64 = 10;
/// The consumer whose name, timeout and faults the handlers have.
const SUBSCRIBER: Subscriber = Subscriber::Billing;
/// How many sweeps everything can take after the last fault.
const MAX_SWEEPS: u32 = 30;
/// The threshold of the backlog's alarm in the templates.
const ALARM_AGE: Duration = Duration::from_mins(10);

/// What the FIFO topic has got.
#[derive(Debug, Default)]
pub(crate) struct Published {
    /// The names of the events that it has accepted, in order and with repeats.
    pub(crate) accepted: Vec<String>,
    /// The events that the sweeper has sent.
    swept: HashSet<String>,
    sweeps: Vec<Sweep>,
}

/// A sweep that has read the whole table.
#[derive(Debug)]
struct Sweep {
    started_at: Timestamp,
    /// How many events the topic had accepted at its end.
    accepted: usize,
    raises_alarm: bool,
}

impl Published {
    pub(crate) fn note_sweep(&mut self, started_at: Timestamp, swept: &Swept) {
        let (accepted, raises_alarm) = (self.accepted.len(), swept.backlog_age.is_some_and(|age| age > ALARM_AGE));
        self.sweeps.extend(swept.is_complete.then_some(Sweep { started_at, accepted, raises_alarm }));
    }
}

/// The topics as the sweeper reaches them.
#[derive(Debug)]
pub(crate) struct SweptTopics(pub(crate) Topics);

impl Publisher for SweptTopics {
    fn publish<'a>(
        &'a self,
        destination: &'a Destination,
        messages: &'a [OutboundMessage],
    ) -> BoxFuture<'a, Vec<Result<(), PublishError>>> {
        if destination.is_fifo() {
            let events = messages.iter().filter_map(|message| Some(fact(&message.body)?.name));
            lock(&self.0.0.published).swept.extend(events);
        }
        self.0.publish(destination, messages)
    }
}

/// The result of the overlapping commits of a run.
#[derive(Debug, Default)]
pub struct Ordered {
    /// Events that were committed.
    pub events: usize,
    /// Those of them that the sweeper has sent.
    pub swept: usize,
    /// Transactions that several handlers have shared.
    pub shared: usize,
    /// Sweeps whose backlog has raised the alarm.
    pub alarms: usize,
    /// A hash of every request to DynamoDB, with its time.
    pub trace: u64,
    /// What must not happen.
    pub findings: Vec<Finding>,
}

pub(crate) async fn simulate(plan: &Plan, mutant: Option<Mutant>) -> Ordered {
    let mut plan = plan.clone();
    let until = plan.seconds;
    let fault = |(target, failure)| Fault { target, failure, from: 0, until, share: 0.05 };
    let crashes = [Target::Api, Target::Relay, Target::Consumer(SUBSCRIBER)].map(|target| (target, Failure::Crashes));
    let lost_answers = [Target::DynamoDb, Target::Topic(Topic::Ledger)].map(|target| (target, Failure::LosesAnswers));
    let faults = Vec::from_iter(crashes.into_iter().chain(lost_answers).map(fault));
    plan.faults.extend(faults);
    // The two lowest bits of the seed choose other things.
    let from = fastrand::u64(..=plan.seconds / 2);
    let seconds = match (plan.seed % 32, plan.seed / 4 % 4) {
        (31, _) => streams::STREAM_RETENTION / 1000 + fastrand::u64(..=plan.seconds / 2),
        (_, 1) => 3 * 3600,
        _ => 600,
    };
    plan.faults.push(Fault { from, until: from + seconds, share: 1.0, ..fault((Target::Relay, Failure::Throttles)) });

    let world = Arc::new(World::new(plan, mutant, false));
    *lock(&world.lateness) = Some(Box::new(late_rows));
    if mutant == Some(Mutant::PlainRead) {
        *lock(&world.skips_wait) = || true;
    }
    for account in ACCOUNTS {
        world.tables.put_item("accounts", item([("id", text(account)), ("moves", oncebox_testing::number(0))]));
    }
    let stream = if world.plan.seed.is_multiple_of(5) { Stream::Early } else { Stream::Scattered };
    spawn_local(streams::relay(Arc::clone(&world), stream));
    spawn_local(streams::sweep(Arc::clone(&world)));

    for round in 0..ROUNDS {
        pause(0..world.plan.seconds * 1000 / ROUNDS).await;
        let commits = |first: u64| {
            let numbers = (first..first + WRITERS).map(|writer| (round * 2 * WRITERS + writer) * NUMBERS_PER_COMMIT);
            Vec::from_iter(numbers.flat_map(|number| ACCOUNTS.map(|account| first_move(account, number))))
        };
        let producers = join_all(commits(0).into_iter().map(|first| produce(&world, first)));
        join(producers, consume(&world, commits(WRITERS))).await;
    }

    sleep(Duration::from_secs(world.plan.end().saturating_sub(world.now() / 1000))).await;
    for _ in 0..MAX_SWEEPS {
        sleep(SWEEP_INTERVAL).await;
        if left_behind(&world).is_none() {
            break;
        }
    }
    // The last request can still be on its way.
    sleep(SWEEP_INTERVAL).await;
    audit(&world).await
}

/// Lets the rows of one transaction in four be up to 3 s late, and every other item up to 50 ms.
fn late_rows(actions: &[TransactWriteItem]) -> Vec<u64> {
    let spread = if fastrand::u8(..4) == 0 { 3_000 } else { 50 };
    let is_row = |action| address_of(action).1.contains_key("body");
    actions.iter().map(|action| fastrand::u64(..=if is_row(action) { spread } else { 50 })).collect()
}

fn first_move(account: &str, number: u64) -> Fact {
    Fact { name: format!("{account}-m{number}"), account: account.to_owned(), cents: 100, poison: Poison::None }
}

fn has_sequences(world: &World) -> bool {
    world.plan.seed % 2 == 1
}

/// Without routes, an outbox puts no head.
fn outbox(world: &World, database: Database) -> Outbox {
    let routes = if world.mutant == Some(Mutant::NoHead) { Routes::default() } else { functions::routes(world) };
    Outbox::new(database, "outbox", "/sim").timers(TIMERS).routes(routes).format(Format::V10)
}

/// Returns the write and the one to three events of a commit. Only the account's counter gives events a sequence.
async fn decide(is_numbered: bool, first: &Fact, reads: &Reads) -> Result<(Option<Write>, Vec<Emit>), HandlerError> {
    #[derive(Deserialize)]
    struct Account {
        moves: u64,
    }
    let (accounts, commit) = (Table::new("accounts", ["id"]), number(&first.name) / NUMBERS_PER_COMMIT);
    let count = 1 + commit % 3;
    let event = |index| Emit::new(&BalanceMoved(first_move(&first.account, number(&first.name) + index)));
    if !is_numbered {
        let write = commit.is_multiple_of(2).then(|| accounts.item(&first.account).add("moves", count).or_create());
        return Ok((write, (0..count).map(event).collect()));
    }
    let Account { moves } = reads.get_item(&accounts, &first.account).await?.unwrap();
    let events = (0..count).map(|index| event(index).sequence(moves + index + 1));
    Ok((Some(accounts.item(&first.account).set("moves", moves + count).or_create()), events.collect()))
}

async fn produce(world: &Arc<World>, first: Fact) {
    pause(0..200).await;
    let (outbox, is_numbered, first) = (outbox(world, functions::database(world)), has_sequences(world), &first);
    let commit = outbox.run(async move |reads: Reads| {
        let (write, events) = decide(is_numbered, first, &reads).await?;
        let transaction = write.into_iter().fold(Transaction::new(), Transaction::apply);
        Ok::<_, oncebox::Error>((events.into_iter().fold(transaction, Transaction::emit), ()))
    });
    // The tables say whether it was committed.
    drop(lambda::run(world, Target::Api, API_TIMEOUT, Box::pin(commit)).await);
}

async fn consume(world: &Arc<World>, commits: Vec<Fact>) {
    pause(0..200).await;
    let (database, is_numbered) = (functions::database(world), has_sequences(world));
    let handler = move |order: Message<OrderPlaced>, reads: Reads| async move {
        let (write, events) = decide(is_numbered, &order.0, &reads).await?;
        let effects = write.into_iter().fold(Effects::new(), Effects::apply);
        Ok::<_, HandlerError>(events.into_iter().fold(effects, Effects::emit))
    };
    let builder = Consumer::new(SUBSCRIBER.name(), database.clone()).inbox("inbox").quarantine("quarantine");
    let consumer = builder.outbox(outbox(world, database.clone())).on(handler).build().unwrap();

    let batch = commits.iter().fold(SqsBatch::standard(SUBSCRIBER.name()), |batch, first| {
        let event = json!({
            "specversion": "1.0", "id": first.name, "source": "/sim", "type": "OrderPlaced", "time": world.time().to_string(),
            "aggregatetype": "Account", "subject": first.account, "data": first,
        });
        batch.record(&first.name, &event.to_string()).sent_at(world.time())
    });
    let (event, timeout) = (batch.to_json(), functions::timeout(SUBSCRIBER));
    let process = consumer.process(&event, Deadline::after(database.now(), timeout));
    drop(lambda::run(world, Target::Consumer(SUBSCRIBER), timeout, Box::pin(process)).await);
}

/// Returns an item that is neither deleted nor left to the TTL of a table that keeps rows.
fn left_behind(world: &World) -> Option<Item> {
    let expires = |item: &Item| world.keep_days() > 0 && item.contains_key("expires_at");
    world.tables.items("outbox").into_iter().find(|item| !expires(item))
}

async fn audit(world: &Arc<World>) -> Ordered {
    let records = world.tables.stream("outbox");
    let inserted = records.iter().filter(|record| record.change == Change::Insert);
    let rows = inserted.filter_map(|record| record.new_image.as_ref());
    let (rows, committed): (Vec<_>, Vec<_>) = rows.filter_map(|row| Some((row, fact(string(row, "body"))?))).unzip();
    let Published { accepted, swept, sweeps } = std::mem::take(&mut *lock(&world.published));

    let mut problems = compare(&committed, &accepted);
    for (row, event) in rows.iter().zip(&committed) {
        let created_at = Timestamp::from_millisecond(row["created_at"].as_n().unwrap().parse().unwrap()).unwrap();
        let due_at = created_at + ALARM_AGE + functions::MAX_CLOCK_ERROR;
        let place = accepted.iter().position(|name| *name == event.name).unwrap_or(usize::MAX);
        if sweeps.iter().any(|sweep| sweep.started_at > due_at && sweep.accepted <= place && !sweep.raises_alarm) {
            problems.push((Problem::NoAlarm, event.name.clone()));
        }
    }
    problems.extend(left_behind(world).map(|item| (Problem::Stuck, string(&item, "sk").to_owned())));
    if world.keep_days() > 0 {
        let topics = Arc::new(Topics(Arc::clone(world)));
        let replay = Replay::new(functions::without_network(world), topics, "outbox", functions::routes(world));
        replay.rows(&Selection::default(), None, Duration::from_secs(600)).await.unwrap();
        problems.extend(compare(&committed, &lock(&world.published).accepted));
    }

    let commits_of = |head: &Item| {
        let listed = rows.iter().zip(&committed).filter(|(row, _)| string(head, "rows").contains(string(row, "sk")));
        HashSet::<u64>::from_iter(listed.map(|(_, event)| number(&event.name) / NUMBERS_PER_COMMIT)).len()
    };
    let heads = records.iter().filter_map(|record| record.new_image.as_ref()).filter(|item| streams::is_head(item));
    let finding = |(problem, event)| Finding { problem, event, subscriber: Subscriber::Statement };
    Ordered {
        events: committed.len(),
        swept: swept.len(),
        shared: heads.filter(|head| commits_of(head) > 1).count(),
        alarms: sweeps.iter().filter(|sweep| sweep.raises_alarm).count(),
        trace: world.journal.trace(),
        findings: problems.into_iter().map(finding).collect(),
    }
}

/// Compares the events that the topic has accepted with those that were committed.
fn compare(committed: &[Fact], accepted: &[String]) -> Vec<(Problem, String)> {
    let mut problems = Vec::new();
    let mut waiting = BTreeMap::<&str, Vec<&str>>::new();
    for event in committed {
        waiting.entry(&event.account).or_default().push(&event.name);
    }
    for event in accepted {
        let Some(waiting) = waiting.values_mut().find(|waiting| waiting.contains(&event.as_str())) else { continue };
        if waiting[0] != event.as_str() {
            problems.push((Problem::OutOfOrder, event.clone()));
        }
        waiting.retain(|earlier| *earlier != event.as_str());
    }
    problems.extend(waiting.into_values().flatten().map(|event| (Problem::Lost, event.to_owned())));
    problems
}
