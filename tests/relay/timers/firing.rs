//! The function that fires timers, with races, faults and damaged rows.

use std::collections::HashSet;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use aws_sdk_dynamodb::types::TransactWriteItem;
use futures::future::{BoxFuture, join_all};
use oncebox::config::Reader;
use oncebox::dynamodb::{Item, Store, WriteError};
use oncebox::outbox::{Format, Transaction};
use oncebox::relay::{Config, Sweeper};
use oncebox::time::Deadline;
use oncebox_testing::hook::{Hook, Hooked};
use oncebox_testing::{Fault, MemoryPublisher, MemoryStore, Operation, database, item, number, text};
use oncebox_tests::Capture;
use tokio::time::{Instant, sleep};

use super::{DAY, HoldEnded, MINUTE, SECOND, World, ended, firing_on, unpaid};

fn millis(row: &Item, name: &str) -> i64 {
    row[name].as_n().unwrap().parse().unwrap()
}

async fn one_due() -> World {
    let world = World::new();
    world.commit(unpaid(SECOND, ended("h-1", "first"))).await;
    sleep(SECOND).await;
    world
}

#[tokio::test(start_paused = true)]
async fn a_timer_fires_when_it_is_due_and_not_before() {
    let world = World::new();
    let delays = [Duration::from_micros(1500), 30 * SECOND, MINUTE, MINUTE + Duration::from_millis(1)];
    for (hold, delay) in delays.into_iter().enumerate() {
        world.commit(unpaid(delay, ended(hold, ""))).await;
    }
    assert_eq!(world.run().await.published, 3);
    let fired_after = |row| millis(row, "created_at") - 1_800_000_000_000;
    assert_eq!(world.memory.items("outbox").iter().map(fired_after).collect::<Vec<_>>(), [2, 30_000, 60_000]);
    assert_eq!(world.waiting(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_run_ends_at_once_and_reads_no_row_if_nothing_is_due_soon() {
    let world = World::new();
    for hold in 0..300 {
        world.commit(unpaid(DAY, ended(hold, ""))).await;
    }
    let (logs, _guard) = Capture::start("info");
    let start = Instant::now();
    world.run().await;
    assert_eq!((start.elapsed(), world.store.calls().len() - 300), (Duration::ZERO, 17));
    assert!(logs.text().replace('\\', "").contains(r#""TimerLateSeconds":"#), "{}", logs.text());
}

#[tokio::test(start_paused = true)]
async fn a_run_ends_before_its_deadline() {
    let world = World::new();
    world.commit(unpaid(SECOND, ended("soon", "soon"))).await;
    world.commit(unpaid(10 * SECOND, ended("later", "later"))).await;
    world.commit(unpaid(SECOND / 2, ended("hangs", "hangs"))).await;
    world.store.before(Operation::Get, std::future::pending);
    let start = Instant::now();
    let swept = world.firing().sweep(Deadline::after(world.database.now(), 3 * SECOND)).await.unwrap();
    assert!(start.elapsed() < 3 * SECOND);
    assert_eq!((swept.failed, world.fired(), world.waiting()), (1, vec!["soon".to_owned()], 2));
}

#[tokio::test(start_paused = true)]
async fn a_change_after_either_read_wins_over_the_firing() {
    let changes: [(fn() -> Transaction, usize); 2] =
        [(|| Transaction::new().cancel::<HoldEnded>("h-1", "unpaid"), 0), (|| unpaid(DAY, ended("h-1", "moved")), 1)];
    // Before the row is read, the entry of the index is outdated. Before the transaction, the row is.
    for operation in [Operation::Get, Operation::Transact] {
        for (change, waiting) in changes {
            let world = one_due().await;
            let other = world.clone();
            world.store.before(operation, move || async move { other.commit(change()).await });
            let swept = world.run().await;
            assert_eq!((swept.published, swept.failed, world.fired().len(), world.waiting()), (0, 0, 0, waiting));
            assert_eq!(swept.backlog_age, None, "no timer is late");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn overlapping_runs_and_lost_responses_fire_each_timer_once() {
    let world = World::new();
    for hold in 0..100 {
        world.commit(unpaid(SECOND * (1 + hold % 7), ended(hold, ""))).await;
    }
    for fault in [Fault::ResponseLost, Fault::RequestLost, Fault::Throttled].iter().cycle().take(90) {
        world.store.before(Operation::Transact, || sleep(SECOND / 10)).on(Operation::Transact, fault.clone());
    }
    let runs = join_all([world.run(), world.run(), world.run()]).await;
    assert!(runs.iter().map(|swept| swept.read).sum::<usize>() > 100);
    assert_eq!((world.fired().len(), world.waiting(), world.store.unused()), (100, 0, 0));
}

#[tokio::test(start_paused = true)]
async fn a_timer_that_fails_stays_for_the_next_run() {
    for operation in [Operation::Query, Operation::Get, Operation::Transact] {
        for fault in [Fault::Throttled, Fault::RequestLost, Fault::Rejected] {
            let world = one_due().await;
            sleep(10 * MINUTE).await;
            world.store.always(operation, fault);
            match world.firing().sweep(world.deadline()).await {
                Ok(swept) => assert!(swept.backlog_age >= Some(10 * MINUTE) && swept.failed + swept.unreadable > 0),
                Err(_) => assert_eq!(operation, Operation::Query),
            }
            assert_eq!(world.waiting(), 1);
            world.store.always(operation, Fault::Pass);
            world.run().await;
            assert_eq!((world.fired().len(), world.waiting()), (1, 0));
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_shard_that_cannot_be_read_holds_up_no_other_and_hides_the_lateness() {
    let world = one_due().await;
    assert_ne!(millis(&world.memory.items("timers")[0], "due_shard"), 0);
    world.store.on(Operation::Query, Fault::Throttled);
    let (logs, _guard) = Capture::start("info");
    assert!(world.firing().sweep(world.deadline()).await.is_err());
    assert_eq!(world.fired(), ["first"]);
    assert!(logs.text().contains("TimersFired") && !logs.text().contains("TimerLateSeconds"), "{}", logs.text());
}

#[tokio::test(start_paused = true)]
async fn thousands_of_damaged_rows_step_aside_stay_and_fire_when_they_are_corrected() {
    let world = one_due().await;
    let good = world.memory.items("timers").remove(0);
    let damaged = |hold: usize| {
        let mut row = good.clone();
        row.extend(item([("pk", text(format!("Hold#{hold}"))), ("due_at", number(1_799_999_000_000_i64))]));
        row.insert("payload".to_owned(), text("SECRET"));
        row.remove(["body", "route", "event_id"][hold % 3]);
        row
    };
    (0..2000).for_each(|hold| world.memory.put_item("timers", damaged(hold)));
    let (logs, _guard) = Capture::start("debug");
    let swept = world.run().await;
    assert_eq!((swept.published, world.waiting()), (1, 2000));
    assert!(swept.unreadable >= 2000 && swept.backlog_age > Some(1000 * SECOND));
    let mut waiting = world.memory.items("timers").into_iter().filter(|row| !row.contains_key("fired_id"));
    assert!(waiting.all(|row| millis(&row, "due_shard") == 16));
    assert_eq!(logs.with_message("a timer cannot be fired; correct its row, or cancel it").len(), 1);
    assert!(!logs.text().contains("SECRET"));

    let mut corrected = world.memory.item("timers", ["Hold#999", "HoldEnded#unpaid"]).unwrap();
    assert_eq!(corrected["problem"], text("the row has no valid \"body\""));
    corrected.insert("body".to_owned(), good["body"].clone());
    world.memory.put_item("timers", corrected);
    let swept = world.run().await;
    assert_eq!((swept.published, swept.unreadable, world.waiting()), (1, 1999, 1999));
}

#[tokio::test(start_paused = true)]
async fn each_region_fires_its_own_timers() {
    let world = World::new();
    world.outbox().region("eu-west-1").commit(unpaid(SECOND, ended("h-1", ""))).await.unwrap();
    for (region, fired) in [("us-east-1", 0), ("eu-west-1", 1)] {
        assert_eq!(world.firing().region(region).sweep(world.deadline()).await.unwrap().published, fired);
    }
}

#[tokio::test(start_paused = true)]
async fn a_setting_turns_the_sweeper_into_the_firing_function() {
    let read = |settings: &'static [(&str, &str)]| {
        let mut reader = Reader::new(|name| settings.iter().find(|own| own.0 == name).map(|own| own.1.to_owned()));
        let config = Config::read(&mut reader);
        reader.finish(config).map_err(|error| error.to_string())
    };
    assert!(read(&[("SWEEP", "timer")]).unwrap_err().contains("SWEEP must be outbox or timers"));
    assert!(read(&[("SWEEP", "timers"), ("OUTBOX_TABLE", "outbox")]).unwrap_err().contains("TIMERS_TABLE"));
    let world = one_due().await;
    let config =
        read(&[("SWEEP", "timers"), ("OUTBOX_TABLE", "outbox"), ("TIMERS_TABLE", "timers"), ("OUTBOX_FORMAT", "10")])
            .unwrap();
    let sweeper = config.sweeper(world.database.clone(), Arc::new(MemoryPublisher::default()));
    sweeper.sweep(world.deadline()).await.unwrap();
    assert_eq!(world.fired(), ["first"]);
}

/// A replay of its cause gives the timer of a `Change` the same id again.
#[tokio::test(start_paused = true)]
async fn a_new_scheduling_with_the_same_event_id_wins_over_the_firing() {
    let world = one_due().await;
    let (memory, mut row) = (world.memory.clone(), world.memory.items("timers").remove(0));
    let now = world.database.now();
    row.extend(item([("created_at", number(now.as_millisecond())), ("due_at", number((now + DAY).as_millisecond()))]));
    world.store.before(Operation::Transact, move || async move { memory.put_item("timers", row) });
    world.run().await;
    assert_eq!((world.fired().len(), world.waiting()), (0, 1));
}

#[tokio::test(start_paused = true)]
async fn slow_the_timers_of_a_throttled_aggregate_do_not_hold_up_the_others() {
    let world = World::new();
    for name in 0..2000 {
        world.commit(Transaction::new().schedule(name.to_string(), SECOND, ended("throttled", ""))).await;
    }
    world.commit(unpaid(15 * SECOND, ended("other", "other"))).await;
    world.store.always(Operation::Transact, Fault::Throttled);
    let start = world.database.now().as_millisecond();
    // If the run has passed the throttled timers by then, only the other one can fire.
    let recovery = async {
        sleep(14 * SECOND).await;
        world.store.always(Operation::Transact, Fault::Pass);
    };
    let (swept, ()) = tokio::join!(world.run(), recovery);
    assert_eq!((swept.failed, world.fired()), (2000, vec!["other".to_owned()]));
    assert_eq!(millis(&world.memory.items("outbox")[0], "created_at") - start, 15_000);
    assert_eq!(world.run().await.published, 2000);
}

/// Takes a second for each transaction that puts a head, and fails the test if two put the same head at the same time.
#[derive(Debug)]
struct SlowHeads(MemoryStore, Mutex<HashSet<String>>);

impl Hook for SlowHeads {
    fn inner(&self) -> &dyn Store {
        &self.0
    }

    fn transact<'a>(
        &'a self,
        actions: Vec<TransactWriteItem>,
        token: &'a str,
    ) -> BoxFuture<'a, Result<(), WriteError>> {
        Box::pin(async move {
            let head = actions.last().unwrap().put().filter(|put| put.item["sk"] == text("#head"));
            if let Some(aggregate) = head.map(|put| put.item["pk"].as_s().unwrap().clone()) {
                assert!(
                    self.1.lock().unwrap().insert(aggregate.clone()),
                    "two transactions put the head of {aggregate}"
                );
                sleep(SECOND).await;
                self.1.lock().unwrap().remove(&aggregate);
            }
            self.0.transact(actions, token).await
        })
    }
}

#[tokio::test(start_paused = true)]
async fn timers_that_wait_for_their_aggregates_turn_do_not_hold_up_another_aggregate() {
    // Either case has more timers than the shards have slots, and the second has more busy aggregates than one shard has slots.
    for (aggregates, timers) in [(1, 200), (10, 20)] {
        let mut world = World::new();
        world.database = database(Hooked(SlowHeads(world.memory.clone(), Mutex::default())));
        for (hold, name) in (0..aggregates).flat_map(|hold| (0..timers).map(move |name| (hold, name))) {
            world.commit(Transaction::new().schedule(name.to_string(), SECOND, ended(hold, ""))).await;
        }
        world.commit(unpaid(2 * SECOND, ended("other", "other"))).await;
        let start = world.database.now().as_millisecond();

        let routes = r#"{"*": ["arn:aws:sns:r:1:holds.fifo"]}"#.parse().unwrap();
        let firing = Sweeper::new(world.database.clone(), Arc::new(MemoryPublisher::default()), "outbox", routes);
        let firing = firing.fire_timers("timers").format(Format::V10);
        let first = firing.sweep(world.deadline()).await.unwrap();
        let is_other = |row: &Item| row["pk"] == text("Hold#other") && row.contains_key("body");
        let other = world.memory.items("outbox").into_iter().find(is_other).unwrap();
        assert_eq!(millis(&other, "created_at") - start, 2000);
        // Each aggregate fires one timer a second, until the run hands over to the next one.
        assert_eq!((first.failed, first.is_complete), (0, timers < 60));
        assert!(first.published > aggregates * timers.min(60), "{first:?}");

        for _ in 0..3 {
            firing.sweep(world.deadline()).await.unwrap();
        }
        let events = world.memory.items("outbox").iter().filter(|row| row.contains_key("body")).count();
        assert_eq!((world.waiting(), events), (0, aggregates * timers + 1));
    }
}

#[tokio::test(start_paused = true)]
async fn a_row_that_has_lost_its_due_time_does_not_fire() {
    let world = one_due().await;
    let (memory, mut row) = (world.memory.clone(), world.memory.items("timers").remove(0));
    row.remove("due_at");
    world.store.before(Operation::Get, move || async move { memory.put_item("timers", row) });
    world.run().await;
    assert_eq!((world.fired().len(), world.waiting(), world.store.unused()), (0, 1, 0));
}

#[tokio::test(start_paused = true)]
async fn a_run_that_leaves_due_timers_says_so_and_how_late_they_are() {
    let world = one_due().await;
    sleep(10 * MINUTE).await;
    // The pages arrive before the deadline, but too late to start a timer.
    for _ in 0..17 {
        world.store.before(Operation::Query, || sleep(90 * SECOND)).on(Operation::Query, Fault::Pass);
    }
    let swept = world.run().await;
    assert_eq!((swept.is_complete, swept.backlog_age, world.waiting()), (false, Some(10 * MINUTE + 90 * SECOND), 1));
    assert_eq!((world.run().await.is_complete, world.waiting()), (true, 0));
}

/// Rejects each transaction as a whole, because a table has other keys. `MemoryStore` would cancel it.
#[derive(Debug)]
struct OtherKeys(MemoryStore);

impl Hook for OtherKeys {
    fn inner(&self) -> &dyn Store {
        &self.0
    }

    fn transact<'a>(&'a self, _: Vec<TransactWriteItem>, _: &'a str) -> BoxFuture<'a, Result<(), WriteError>> {
        let source = "One or more parameter values were invalid: Missing the key id in the item".into();
        Box::pin(async { Err(WriteError::Rejected { code: "ValidationException".to_owned(), source }) })
    }
}

/// An operator is told to correct or cancel a damaged timer.
#[tokio::test(start_paused = true)]
async fn an_outbox_with_other_keys_does_not_make_a_timer_damaged() {
    let world = one_due().await;
    let rows = world.memory.items("timers");
    let swept = firing_on(database(Hooked(OtherKeys(world.memory.clone())))).sweep(world.deadline()).await.unwrap();
    assert_eq!((swept.failed, swept.unreadable, world.memory.items("timers")), (1, 0, rows));
}

#[tokio::test(start_paused = true)]
async fn a_damaged_row_that_cannot_step_aside_is_reported_unless_it_was_replaced() {
    for is_replaced in [false, true] {
        let world = one_due().await;
        let mut row = world.memory.items("timers").remove(0);
        row.remove("body");
        world.memory.put_item("timers", row);
        if is_replaced {
            let other = world.clone();
            let replace = move || async move { other.commit(unpaid(DAY, ended("h-1", "moved"))).await };
            world.store.before(Operation::Update, replace);
        } else {
            world.store.on(Operation::Update, Fault::Rejected);
        }
        let swept = world.run().await;
        assert_eq!((swept.unreadable, world.waiting(), world.store.unused()), (usize::from(!is_replaced), 1, 0));
    }
}
