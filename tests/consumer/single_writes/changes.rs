//! `Change`, which is remembered by the item that it changes.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::thread;
use std::time::Duration;

use aws_sdk_dynamodb::types::Put;
use futures::future::Either;
use jiff::Timestamp;
use oncebox::consumer::{BuildError, Builder, Consumer, HandlerError};
use oncebox::dynamodb::{Database, DynamoStore};
use oncebox::effect::{Change, Effects, OnConditionFailed};
use oncebox::event::Message;
use oncebox::inbox::Retention;
use oncebox::outbox::Outbox;
use oncebox::quarantine::Reason;
use oncebox::time::{Clock, Deadline, RandomIds};
use oncebox_testing::{
    CountedIds, Fault, Kit, MemoryStore, Operation, PausedClock, Scenario, SqsBatch, SqsMessage, item, number, text,
};
use oncebox_tests::{Dynoxide, TableSpec, create_table, dynamo_client};
use serde_json::json;

use crate::fixture::Does::Pay;
use crate::fixture::{Payment, event_json, given, paid, pay, payment};

const DAY: Duration = Duration::from_secs(86_400);

fn change(account: &str) -> Change {
    Change::once("accounts", item([("id", text(account))])).add("paid", number(1))
}

async fn pay_once(event: Message<Payment>) -> Result<Change, HandlerError> {
    Ok(change(&event.account))
}

/// The same, and emits the payment again.
async fn pay_and_emit(event: Message<Payment>) -> Result<Change, HandlerError> {
    Ok(change(&event.account).emit(Payment::clone(&event)))
}

/// A consumer without an inbox table.
fn builder(kit: &Kit, name: &str) -> Builder {
    Consumer::new(name, kit.database()).quarantine("quarantine").outbox(kit.outbox())
}

fn payments() -> Scenario<Consumer> {
    given().consumer(|kit| builder(kit, "payments").on(pay_once).build())
}

fn payments_with_events() -> Scenario<Consumer> {
    given().consumer(|kit| builder(kit, "payments").on(pay_and_emit).build())
}

/// Another event can repair the item.
#[test]
fn a_change_waits_until_it_fits_the_item() {
    for (scenario, problem) in [(payments(), "does not fit the present item"), (payments_with_events(), "")] {
        let account = |paid| item([("id", text("a")), ("paid", paid)]);
        scenario.kit().memory().put_item("accounts", account(text("none")));
        let scenario = scenario.when(payment("a", Pay)).then_transient(problem);
        scenario.kit().memory().put_item("accounts", account(number(0)));
        scenario.retried().then_applied();
    }
}

#[test]
fn a_second_delivery_changes_nothing() {
    let scenario = payments().when(payment("a", Pay)).then_applied();
    assert_eq!(scenario.kit().store().calls().len(), 1);
    let scenario = scenario.republished().then_duplicate().redelivered().then_duplicate().then_nothing_written();
    let scenario = scenario.when(payment("a", Pay)).then_applied().then_item("accounts", ["a"], paid(2));
    assert!(scenario.kit().memory().items("inbox").is_empty());
    let copies = [payment("b", Pay).id("1"), payment("b", Pay).id("1"), payment("b", Pay).id("1").receive_count(9)];
    scenario.when_batch(copies).then_verdicts(["applied", "duplicate", "duplicate"]).then_item(
        "accounts",
        ["b"],
        paid(1),
    );
}

/// Some producers count the events of each aggregate from 1.
#[test]
fn an_event_of_another_aggregate_is_not_a_duplicate() {
    let event = |aggregate: &str| {
        SqsMessage::body(format!(
            r#"{{"specversion":"1.0","id":"1","source":"/test","type":"Payment",{aggregate},
            "data":{{"account":"a","handler":"Pay"}}}}"#
        ))
    };
    let aggregates = [
        r#""subject":"1","aggregatetype":"Order""#,
        r#""subject":"2","aggregatetype":"Order""#,
        r#""subject":"1","aggregatetype":"Refund""#,
    ];
    let scenario = payments().when_batch(aggregates.map(event)).then_applied().republished().then_duplicate();
    scenario.then_item("accounts", ["a"], paid(3));
}

#[test]
fn a_change_without_a_response_is_applied_once() {
    let cases =
        [(payments as fn() -> Scenario<Consumer>, Operation::Update), (payments_with_events, Operation::Transact)];
    for (scenario, operation) in cases {
        for faults in [vec![Fault::ResponseLost], vec![Fault::ResponseLost, Fault::Throttled, Fault::RequestLost]] {
            let scenario = scenario();
            for fault in faults {
                scenario.kit().store().on(operation, fault);
            }
            scenario.when(payment("a", Pay)).then_applied().then_item("accounts", ["a"], paid(1));
        }
        // No response arrives before the deadline.
        let scenario = scenario();
        scenario.kit().store().on(operation, Fault::ResponseLost).always(operation, Fault::RequestLost);
        let scenario = scenario.when(payment("a", Pay)).then_transient("unknown whether");
        scenario.kit().store().always(operation, Fault::Pass);
        let scenario = scenario.retried().then_duplicate().then_item("accounts", ["a"], paid(1));
        assert!(scenario.kit().memory().stream("outbox").len() <= 1);
    }
}

#[test]
fn change_and_event_are_committed_together() {
    let scenario = payments_with_events().when(payment("a", Pay)).then_applied().then_item("accounts", ["a"], paid(1));
    let scenario = scenario.then_emitted(|payment: &Payment, _| assert_eq!(payment.account, "a"));
    let calls = scenario.kit().store().calls();
    assert!(matches!(&calls[..], [call] if call.actions.len() == 2), "{calls:?}");
    scenario
        .republished()
        .then_duplicate()
        .then_nothing_emitted()
        .redelivered()
        .then_duplicate()
        .then_nothing_emitted();

    let missing = payments_with_events().when(payment("nobody", Pay));
    missing.then_transient("does not exist").then_nothing_emitted();
    payments_with_events().with_fault(Fault::Throttled).when(payment("a", Pay)).then_applied().then_item(
        "accounts",
        ["a"],
        paid(1),
    );
}

#[test]
fn a_change_waits_for_its_item() {
    let scenario =
        payments().when(payment("nobody", Pay)).then_transient("create it").then_no_item("accounts", ["nobody"]);
    scenario.kit().memory().put_item("accounts", item([("id", text("nobody"))]));
    scenario.retried().then_applied().then_item("accounts", ["nobody"], paid(1));
}

/// Pays only into an account that has not been paid.
fn first_payment(condition: &'static str, meaning: OnConditionFailed, emits: bool) -> Scenario<Consumer> {
    let handle = move |event: Message<Payment>| {
        let change = change(&event.account).only_if(condition, [(":one", number(1))], meaning.clone());
        let change = if emits { change.emit(Payment::clone(&event)) } else { change };
        async move { Ok::<_, HandlerError>(change) }
    };
    given().consumer(|kit| builder(kit, "payments").on(handle).build())
}

#[test]
fn the_handler_decides_what_a_false_condition_means() {
    for emits in [false, true] {
        for (meaning, verdict, runs) in [
            (OnConditionFailed::Permanent("the account is paid".into()), "permanent", 1),
            // The second one remembers the event.
            (OnConditionFailed::Stale, "stale", 2),
            (OnConditionFailed::Rerun, "transient", 3),
        ] {
            let scenario = first_payment("paid < :one", meaning, emits);
            // In a second delivery, the condition is false because of the first one.
            let scenario = scenario.when(payment("a", Pay)).then_applied().republished().then_duplicate();
            let before = scenario.kit().store().calls().len();
            let scenario = scenario.when(payment("a", Pay)).then_verdicts([verdict]);
            let writes = scenario.kit().store().calls().split_off(before);
            let writes = writes.iter().filter(|call| call.table == "accounts" || call.actions.len() > 1);
            assert_eq!(writes.count(), runs, "{verdict}");
            scenario.then_item("accounts", ["a"], paid(1));
        }
    }
}

#[test]
fn a_stale_event_is_not_applied_when_the_condition_is_true_again() {
    for emits in [false, true] {
        let scenario = first_payment("paid < :one", OnConditionFailed::Stale, emits);
        let scenario = scenario.when(payment("a", Pay)).then_applied().when(payment("a", Pay)).then_stale();
        let mut account = scenario.kit().memory().items("accounts").remove(0);
        account.insert("paid".to_owned(), number(0));
        scenario.kit().memory().put_item("accounts", account);
        scenario.republished().then_duplicate().then_item("accounts", ["a"], paid(0));
    }
}

#[test]
fn a_condition_can_have_alternatives_and_parentheses() {
    for condition in
        ["paid < :one OR #status = :one", "(paid < :one OR #status = :one)", "(paid < :one)", "NOT paid >= :one"]
    {
        let scenario = first_payment(condition, OnConditionFailed::Stale, false);
        scenario
            .when(payment("a", Pay))
            .then_applied()
            .republished()
            .then_duplicate()
            .when(payment("a", Pay))
            .then_stale();
    }
}

#[test]
fn an_invalid_change_is_quarantined_without_a_request() {
    let with = |change: fn(Change) -> Change, problem: &str| {
        let handle = move |event: Message<Payment>| {
            let change = change(self::change(&event.account));
            async move { Ok::<_, HandlerError>(change) }
        };
        let scenario = given().consumer(|kit| builder(kit, "payments").on(handle).build());
        let scenario = scenario.when(payment("a", Pay)).then_quarantined(Reason::Permanent, problem);
        assert!(scenario.kit().store().calls().iter().all(|call| call.operation == Operation::Transact));
    };
    with(|change| change.set("paid", number(1)), "set twice");
    with(|change| change.set("id", number(1)), "belongs to the key");
    with(|change| change.set("applied_by_payments_2027_01", number(1)), "reserved by Change");
    let twice = |change: Change| {
        change.only_if("paid > :a", [(":a", number(1))], OnConditionFailed::Stale).only_if(
            "paid > :b",
            [(":b", number(1))],
            OnConditionFailed::Rerun,
        )
    };
    with(twice, "two conditions");
}

#[test]
fn the_window_must_cover_every_redelivery() {
    let database = oncebox_testing::database(MemoryStore::new());
    let build = |inbox| {
        let retention = Retention { inbox, ..Retention::default() };
        Consumer::new("payments", database.clone()).retention(retention).on(pay_once).build()
    };
    assert!(matches!(build(80), Err(BuildError::InboxWindow { .. })));
    build(81).unwrap();
}

/// `infra/template.yaml` allows 10 years, and DynamoDB an expression of 4 KB.
#[test]
fn the_window_can_have_more_than_100_months() {
    let retention = Retention { inbox: 3650, ..Retention::default() };
    let scenario = given().consumer(|kit| builder(kit, "payments").retention(retention).on(pay_once).build());
    scenario.when(payment("a", Pay)).then_applied().wait(3600 * DAY).republished().then_duplicate();
}

#[test]
fn an_event_older_than_the_window_is_quarantined() {
    let scenario = payments().when(payment("a", Pay).age(89 * DAY)).then_applied();
    scenario
        .wait(DAY / 2)
        .republished()
        .then_duplicate()
        .wait(DAY)
        .republished()
        .then_quarantined(Reason::TooOld, "remembers only 90 days");
}

/// The clock of a process, in seconds, which differs from the real time.
#[derive(Debug, Clone)]
struct SkewedClock {
    time: Arc<AtomicI64>,
    skew: i64,
}

impl Clock for SkewedClock {
    fn now(&self) -> Timestamp {
        Timestamp::from_second(self.time.load(Ordering::SeqCst) + self.skew).unwrap()
    }
}

/// The item `a`, which processes of several consumers change.
struct World {
    time: Arc<AtomicI64>,
    memory: MemoryStore,
}

struct Process {
    database: Database,
    consumer: Consumer,
}

impl World {
    fn new() -> Self {
        let memory = MemoryStore::new().table("accounts", ["id"]);
        memory.put_item("accounts", item([("id", text("a")), ("paid", number(0))]));
        Self { time: Arc::new(AtomicI64::new(1_800_000_000)), memory }
    }

    /// Starts a process whose clock is off by up to 12 hours.
    fn start(&self, name: &str, window: u16, add_handler: impl FnOnce(Builder) -> Builder) -> Process {
        let clock = SkewedClock { time: Arc::clone(&self.time), skew: fastrand::i64(-43_000..43_000) };
        let database = Database::new(self.memory.clone()).with_time(clock, CountedIds::default());
        let retention = Retention { inbox: window, queue: 4, sns_retries: 0, quarantine: 14, ..Retention::default() };
        let builder = Consumer::new(name, database.clone()).inbox("inbox").retention(retention);
        Process { database, consumer: add_handler(builder).build().unwrap() }
    }

    fn now(&self) -> i64 {
        self.time.load(Ordering::SeqCst)
    }

    fn paid(&self) -> usize {
        self.memory.item("accounts", ["a"]).unwrap()["paid"].as_n().unwrap().parse().unwrap()
    }

    /// Returns how many events of a consumer the item remembers.
    fn remembered(&self, name: &str) -> usize {
        let account = self.memory.item("accounts", ["a"]).unwrap();
        let months = account.iter().filter(|(month, _)| month.starts_with(&format!("applied_by_{name}_")));
        months.filter_map(|(_, events)| events.as_bs().ok()).map(Vec::len).sum()
    }
}

impl Process {
    async fn deliver(&self, event: &Event) -> &'static str {
        let batch = SqsBatch::standard("q").record("m", &event.json()).to_json();
        let deadline = Deadline::after(self.database.now(), Duration::from_secs(60));
        self.consumer.process(&batch, deadline).await.unwrap().remove(0).verdict.name()
    }
}

struct Event {
    id: usize,
    time: i64,
}

impl Event {
    fn json(&self) -> String {
        let time = Timestamp::from_second(self.time).unwrap().to_string();
        let data = json!({"account": "a", "handler": "Pay"});
        let event = json!({"specversion": "1.0", "id": self.id.to_string(), "source": "/test", "type": "Payment",
            "time": time, "data": data});
        event.to_string()
    }
}

const DAY_SECONDS: i64 = 86_400;

#[tokio::test(start_paused = true)]
async fn slow_an_event_is_applied_once_in_every_month_and_by_every_consumer() {
    for seed in 0..2 {
        fastrand::seed(seed);
        let world = World::new();
        let consumers = [("billing", 30), ("loyalty", 90)];
        let mut applied: HashMap<(&str, usize), usize> = HashMap::new();
        let mut events: Vec<Event> = Vec::new();
        // Almost two years.
        for id in 0..300 {
            world.time.fetch_add(fastrand::i64(0..4 * DAY_SECONDS), Ordering::SeqCst);
            // The clock of a producer can be far ahead.
            let ahead = if fastrand::u8(..10) == 0 { fastrand::i64(0..40 * DAY_SECONDS) } else { 0 };
            events.push(Event { id, time: world.now() + ahead });
            for (name, window) in consumers {
                let age = fastrand::i64(0..(i64::from(window) + 3) * DAY_SECONDS);
                let old = events.iter().rev().find(|event| event.time <= world.now() - age);
                for event in old.into_iter().chain(events.last()).chain(events.last()) {
                    let process = world.start(name, window, |builder| builder.remember_in_items_only().on(pay_once));
                    let verdict = process.deliver(event).await;
                    assert!(["applied", "duplicate", "too_old"].contains(&verdict), "{verdict}");
                    *applied.entry((name, event.id)).or_default() += usize::from(verdict == "applied");
                }
            }
        }
        assert!(applied.values().all(|times| *times == 1), "seed {seed}: {applied:?}");
        assert_eq!(world.paid(), 600, "seed {seed}");
        for (name, window) in consumers {
            let forgotten = world.now() - (i64::from(window) + 33) * DAY_SECONDS;
            let recent = events.iter().filter(|event| event.time >= forgotten).count();
            assert!((1..=recent).contains(&world.remembered(name)), "seed {seed}: {name}");
        }
    }
}

async fn pay_with_inbox(event: Message<Payment>) -> Result<Effects, HandlerError> {
    Ok(Effects::new().update(pay(&event.account)?))
}

/// Replaces `Effects` by `Change` while events are delivered twice, and returns how many were applied twice. From
/// day 2 to day 4, the old and the new version run side by side. Events from `switch` on use the new way.
async fn applied_twice(switch: i64) -> usize {
    let world = World::new();
    let day = |day: i64| 1_800_000_000 + day * DAY_SECONDS;
    let switch = Timestamp::from_second(day(switch)).unwrap();
    let either = move |event: Message<Payment>| async move {
        Ok::<_, HandlerError>(if event.occurred_at() < Some(switch) {
            Either::Left(Effects::new().update(pay(&event.account)?))
        } else {
            Either::Right(change(&event.account))
        })
    };
    let old = world.start("payments", 90, |builder| builder.on(pay_with_inbox));
    let new = world.start("payments", 90, |builder| builder.on(either));
    let mut events = Vec::new();
    for id in 0..200 {
        world.time.fetch_add(fastrand::i64(0..DAY_SECONDS / 10), Ordering::SeqCst);
        events.push(Event { id, time: world.now() });
        for event in [events.last(), fastrand::choice(&events)].into_iter().flatten() {
            let is_old = world.now() < day(2) || (world.now() < day(4) && fastrand::bool());
            if is_old { &old } else { &new }.deliver(event).await;
        }
    }
    world.paid() - events.len()
}

#[tokio::test(start_paused = true)]
async fn a_consumer_can_switch_to_changes_at_any_time() {
    for seed in 0..oncebox_tests::case(1, 2) {
        fastrand::seed(seed);
        assert_eq!(applied_twice(4).await, 0, "seed {seed}");
        assert_eq!(applied_twice(0).await, 0, "seed {seed}");
    }
}

async fn pay_and_emit_for_b(event: Message<Payment>) -> Result<Change, HandlerError> {
    if event.account == "b" { pay_and_emit(event).await } else { pay_once(event).await }
}

/// 16 threads deliver 5 copies of 50 events at the same time.
#[test]
#[cfg_attr(not(feature = "dynoxide"), ignore = "`make test-all` compiles dynoxide")]
fn copies_at_the_same_time_are_applied_once_on_an_emulator() {
    let emulator = Dynoxide::start().unwrap();
    let store = || DynamoStore::new(dynamo_client(&emulator.endpoint(), "000000000001"));
    let connect = || Database::new(store()).with_time(PausedClock::start(), RandomIds);
    let runtime = || tokio::runtime::Builder::new_current_thread().enable_all().start_paused(true).build().unwrap();
    runtime().block_on(async {
        let client = dynamo_client(&emulator.endpoint(), "000000000001");
        for (name, partition_key, sort_key) in [("accounts", "id", None), ("outbox", "pk", Some("sk"))] {
            create_table(&client, TableSpec { name, partition_key, sort_key, index: None }).await.unwrap();
        }
        for id in ["a", "b"] {
            let account = Put::builder().table_name("accounts").item("id", text(id)).item("paid", number(0));
            connect().store().put(account.build().unwrap()).await.unwrap();
        }
    });
    let mut copies: Vec<usize> = (0..250).map(|copy| copy % 50).collect();
    fastrand::shuffle(&mut copies);
    let deliver = |copies: &[usize]| {
        let batch = copies.iter().enumerate().fold(SqsBatch::standard("q"), |batch, (position, id)| {
            let account = if id % 10 == 0 { "b" } else { "a" };
            batch.record(&format!("m-{position}"), &event_json(&id.to_string(), account, Pay))
        });
        runtime().block_on(async {
            let database = connect();
            let deadline = Deadline::after(database.now(), Duration::from_secs(60));
            let outbox = Outbox::new(database.clone(), "outbox", "/test");
            let consumer = Consumer::new("payments", database).outbox(outbox).on(pay_and_emit_for_b).build().unwrap();
            consumer.process(&batch.to_json(), deadline).await.unwrap()
        })
    };
    let results: Vec<_> = thread::scope(|scope| {
        let threads: Vec<_> = copies.chunks(16).map(|copies| scope.spawn(|| deliver(copies))).collect();
        threads.into_iter().flat_map(|thread| thread.join().unwrap()).collect()
    });
    let count = |verdict| results.iter().filter(|result| result.verdict.name() == verdict).count();
    assert_eq!((count("applied"), count("duplicate")), (50, 200), "{results:?}");
    runtime().block_on(async {
        let database = connect();
        for (account, expected) in [("a", 45), ("b", 5)] {
            paid(expected)(&database.get("accounts", item([("id", text(account))])).await.unwrap().unwrap());
        }
        assert_eq!(database.store().scan("outbox", None, None).await.unwrap().items.len(), 5);
    });
}
