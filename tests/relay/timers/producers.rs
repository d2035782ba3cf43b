//! Scheduling and cancelling in a producer's transaction.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use jiff::{SignedDuration, Timestamp};
use oncebox::dynamodb::Table;
use oncebox::event::Emit;
use oncebox::inbox::IdempotentRequest;
use oncebox::outbox::{CommitError, Due, Outbox, Routes, Transaction};
use oncebox::relay::Sweeper;
use oncebox_testing::{Fault, MemoryPublisher, Operation, item, number, text};
use tokio::time::sleep;

use super::{DAY, HoldEnded, MINUTE, SECOND, World, before_firing, ended, event_of, unpaid};

#[tokio::test(start_paused = true)]
async fn a_timer_has_these_attributes() {
    let world = World::new();
    world.commit(unpaid(15 * MINUTE, Emit::new(&ended("h-1", "")).sequence(3))).await;
    let mut row = world.memory.item("timers", ["Hold#h-1", "HoldEnded#unpaid"]).unwrap();
    let event = event_of(&row);
    assert_eq!((event.time.as_str(), event.sequence), ("2027-01-15T08:15:00Z", None));
    row.remove("body");
    assert!(row.remove("due_shard").unwrap().as_n().unwrap().parse::<u8>().unwrap() < 16);
    let expected = item([
        ("pk", text("Hold#h-1")),
        ("sk", text("HoldEnded#unpaid")),
        ("event_id", text(&event.id)),
        ("event_type", text("HoldEnded")),
        ("route", text("Hold")),
        ("created_at", number(1_800_000_000_000_i64)),
        ("due_at", number(1_800_000_900_000_i64)),
    ]);
    assert_eq!(row, expected);
    assert!(world.fired().is_empty());
}

#[tokio::test(start_paused = true)]
async fn the_last_change_of_a_timer_counts() {
    let world = World::new();
    world.commit(unpaid(SECOND, ended("moved", "first"))).await;
    world.commit(unpaid(2 * SECOND, ended("moved", "moved"))).await;
    world.commit(unpaid(SECOND, ended("cancelled", "cancelled")).cancel::<HoldEnded>("cancelled", "unpaid")).await;
    let cancel = || Transaction::new().cancel::<HoldEnded>("again", "unpaid");
    world.commit(cancel()).await;
    world.commit(cancel().schedule("unpaid", SECOND, ended("again", "again"))).await;
    world.commit(Transaction::new().cancel::<HoldEnded>("again", "another name")).await;
    world.run().await;
    assert_eq!(world.fired(), ["again", "moved"]);
}

#[tokio::test(start_paused = true)]
async fn a_time_in_the_past_fires_with_the_commit_and_replaces_the_waiting_timer() {
    let past: [Due; 4] =
        [Duration::ZERO.into(), SignedDuration::MIN.into(), Timestamp::MIN.into(), SystemTime::UNIX_EPOCH.into()];
    for due in past {
        let world = World::new();
        world.commit(unpaid(DAY, ended("h-1", "later"))).await;
        world.commit(unpaid(due, ended("h-1", "now"))).await;
        assert_eq!((world.fired(), world.waiting()), (vec!["now".to_owned()], 0));
        assert_eq!(event_of(&world.memory.items("outbox")[0]).time, "2027-01-15T08:00:00Z");
    }
}

#[tokio::test(start_paused = true)]
async fn a_timer_that_could_never_fire_fails_its_commit() {
    let world = World::new();
    let outbox = world.outbox().routes(r#"{"Hold": ["arn:aws:sns:r:1:t"], "Large": ["https://q"]}"#.parse().unwrap());
    let secret = |times: usize| "SECRET".repeat(times);
    let hold = || ended("h-1", "SECRET");
    // The timer's row fits into an item, but its outbox row, which has the long key twice, does not.
    let barely = Emit::new(&ended("x".repeat(2000), &"x".repeat(402_000))).route("Large");
    for (transaction, problem) in [
        (unpaid(Duration::MAX, hold()), "more than 100 years"),
        (unpaid(Timestamp::MAX, hold()), "more than 100 years"),
        (unpaid(DAY, ended("h-1", &secret(50_000))), "accepts only 262144"),
        (unpaid(DAY, barely), "for table \"outbox\" is larger"),
        (unpaid(DAY, ended("", "")), "empty aggregate id"),
        (unpaid(DAY, ended(secret(400), "")), "too long for a key"),
        (
            (0..101).fold(Transaction::new(), |all, id| all.cancel::<HoldEnded>(id, "unpaid")),
            "101 for table \"timers\"",
        ),
        (Transaction::new().schedule("", DAY, hold()), "a name of 0 bytes"),
        (Transaction::new().cancel::<HoldEnded>("h-1", secret(50)), "a name of 300 bytes"),
    ] {
        let error = outbox.commit(transaction).await.unwrap_err();
        let is_explained = |text: &str| text.contains(problem) && !text.contains("SECRET");
        assert!(matches!(&error, CommitError::Invalid(text) if is_explained(text)), "{problem}: {error}");
    }
    let (without_table, unrouted) =
        (Outbox::new(world.database.clone(), "outbox", "/test"), || Emit::new(&hold()).route("Other"));
    for (outbox, transaction, remedy) in [
        (&outbox, unpaid(DAY, unrouted()), "add one of the two to ROUTES"),
        (&outbox, Transaction::new().emit(unrouted()), "add one of the two to ROUTES"),
        (&without_table, unpaid(DAY, hold()), "set TIMERS_TABLE"),
    ] {
        let error = outbox.commit(transaction).await.unwrap_err();
        assert!(matches!(&error, CommitError::Misconfigured(text) if text.contains(remedy)), "{error}");
    }
    assert!(world.store.calls().is_empty());
    outbox.commit(unpaid(99 * 365 * DAY, hold())).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_timer_is_committed_with_the_business_write_or_not_at_all() {
    let world = World::new();
    drop(world.memory.clone().table("holds", ["id"]));
    let paid = || Table::new("holds", ["id"]).item("h-1").set("paid", true).if_exists();
    world.store.on(Operation::Transact, Fault::ResponseLost);
    world.commit(unpaid(DAY, ended("h-1", ""))).await;
    let before = world.memory.items("timers");
    for change in [unpaid(SECOND, ended("h-1", "")), Transaction::new().cancel::<HoldEnded>("h-1", "unpaid")] {
        let failed = world.outbox().commit(change.apply(paid())).await;
        assert!(matches!(failed, Err(CommitError::ConditionFailed { index: 0, .. })));
    }
    assert_eq!((world.memory.items("timers"), before.len()), (before, 1));
}

#[tokio::test(start_paused = true)]
async fn a_repeated_request_does_not_set_its_timer_again() {
    let world = World::new();
    let request = || IdempotentRequest::new("api", "client", &"key-1".parse().unwrap(), "{}");
    world.commit(unpaid(SECOND, ended("h-1", "once")).idempotent(request())).await;
    world.run().await;
    let repeated = world.outbox().commit(unpaid(SECOND, ended("h-1", "twice")).idempotent(request())).await;
    assert!(matches!(repeated, Err(CommitError::AlreadyCommitted { .. })));
    assert_eq!((world.fired(), world.waiting()), (vec!["once".to_owned()], 0));
}

#[tokio::test(start_paused = true)]
async fn a_producer_that_publishes_directly_leaves_a_waiting_timer_to_the_relay() {
    let world = World::new();
    let publisher = Arc::new(MemoryPublisher::default());
    let outbox = world.outbox().publish_directly(publisher.clone(), r#"{"*": ["https://q"]}"#.parse().unwrap());
    outbox
        .commit(unpaid(SECOND, ended("h-1", "later")).schedule("now", Duration::ZERO, ended("h-1", "")))
        .await
        .unwrap();
    assert_eq!(publisher.accepted().len(), 1);
    world.run().await;
    assert_eq!(world.fired(), ["later"]);
    assert!(!world.memory.items("outbox")[0].contains_key("publisher"));
}

#[tokio::test(start_paused = true)]
async fn a_fired_timer_waits_for_its_route_and_is_then_published_and_kept() {
    let world = World::new();
    world.commit(unpaid(SECOND, Emit::new(&ended("h-1", "")).attribute("tenant", "t-1"))).await;
    let scheduled = world.memory.items("timers").remove(0);
    world.run().await;
    sleep(10 * MINUTE).await;
    let publisher = Arc::new(MemoryPublisher::default());
    for (routes, published) in [(r#"{"Other": ["https://q"]}"#, 0), (r#"{"Hold": ["https://q.fifo"]}"#, 1)] {
        let routes: Routes = routes.parse().unwrap();
        let sweeper = Sweeper::new(world.database.clone(), publisher.clone(), "outbox", routes).keep_published(7);
        assert_eq!(sweeper.sweep(world.deadline()).await.unwrap().published, published);
    }
    let kept = world.memory.items("outbox").remove(0);
    assert_eq!(&before_firing(kept["body"].as_s().unwrap()), scheduled["body"].as_s().unwrap());
    assert!(kept.contains_key("published_at"));
}

#[tokio::test(start_paused = true)]
async fn odd_names_and_ids_name_different_timers() {
    let world = World::new();
    let keys = [("7", "a#b"), ("7#a", "b"), ("7", "#"), ("7", "%23"), ("#", "Größe 🎫"), ("07", "a#b")];
    for (hold, name) in keys {
        world.commit(Transaction::new().schedule(name, SECOND, ended(hold, name))).await;
        let timer = world.timers().get(&format!("Hold#{hold}"), "HoldEnded", name).await.unwrap().unwrap();
        assert_eq!(timer.name, name);
    }
    world.commit(Transaction::new().cancel::<HoldEnded>(7, "a#b")).await;
    assert_eq!(world.run().await.published, keys.len() - 1);
}

#[tokio::test(start_paused = true)]
async fn tenants_keep_their_timers_apart_only_by_the_id_of_the_aggregate() {
    for (ids, expected) in [(["1001"; 3], &[][..]), (["blue/1001", "green/1001", "red/1001"], &["blue", "green"])] {
        let world = World::new();
        for (id, tenant) in ids.into_iter().zip(["blue", "green", "red"]) {
            world.commit(unpaid(MINUTE, Emit::new(&ended(id, tenant)).attribute("tenant", tenant))).await;
        }
        world.commit(Transaction::new().cancel::<HoldEnded>(ids[2], "unpaid")).await;
        tokio::time::sleep(2 * MINUTE).await;
        world.run().await;
        assert_eq!(world.fired(), expected);
    }
}
