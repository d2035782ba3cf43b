//! A duration counts from the commit, however long that takes.

use std::sync::Arc;
use std::time::Duration;

use oncebox::consumer::{Builder, Consumer};
use oncebox::dynamodb::CancelCode;
use oncebox::effect::Change;
use oncebox::http::Provider;
use oncebox::prelude::*;
use oncebox_testing::{Fault, Operation, ScriptedTransport, SqsBatch, item, number, text};
use serde_json::{Value, json};
use tokio::time::sleep;

use super::{HoldEnded, MINUTE, SECOND, World, ended, event_of, unpaid};

const HOLD: Duration = Duration::from_secs(900);

fn world() -> World {
    let world = World::new();
    World { memory: world.memory.table("counts", ["id"]), ..world }
}

fn holding(hold: &str) -> Effects {
    let count = Table::new("counts", ["id"]).item("all").add("held", 1).or_create();
    Effects::new().apply(count).schedule("unpaid", HOLD, ended(hold, ""))
}

fn consumer(world: &World) -> Builder {
    Consumer::new("holds", world.database.clone()).inbox("inbox").outbox(world.outbox())
}

async fn deliver(world: &World, consumer: &Consumer, holds: &[&str]) {
    let mut batch = SqsBatch::standard("holds");
    for (number, hold) in holds.iter().enumerate() {
        let id = number.to_string();
        let event = json!({ "specversion": "1.0", "id": id, "source": "/shop", "type": "Held", "data": hold });
        batch = batch.record(&id, &event.to_string()).sent_at(world.database.now());
    }
    let results = consumer.process(&batch.to_json(), world.deadline()).await.unwrap();
    assert_eq!(Vec::from_iter(results.iter().map(|result| result.verdict.name())), vec!["applied"; holds.len()]);
}

/// Lets the next transaction end with a fault after three seconds.
fn slowly(world: &World, fault: Fault) {
    world.store.before(Operation::Transact, || sleep(3 * SECOND)).on(Operation::Transact, fault);
}

/// Checks that each timer is due after its whole duration, counted from its first write, and how often they were written.
#[track_caller]
fn assert_whole_durations(world: &World, writes: usize) {
    let stream = world.memory.stream("timers");
    assert_eq!(stream.len(), writes);
    for row in world.memory.items("timers") {
        let committed_at = stream.iter().find(|record| record.keys["pk"] == row["pk"]).unwrap().written_at;
        assert!(committed_at >= 1_800_000_003_000, "the commit has not waited");
        assert_eq!((&row["created_at"], &row["due_at"]), (&number(committed_at), &number(committed_at + 900_000)));
        assert_eq!(event_of(&row).occurred_at().unwrap().unwrap().as_millisecond(), committed_at + 900_000);
    }
}

/// Returns how an attempt can end, and how often the timer is then written.
fn faults() -> [(Fault, usize); 3] {
    [(Fault::Throttled, 1), (Fault::RequestLost, 2), (Fault::Pass, 2)]
}

#[tokio::test(start_paused = true)]
async fn in_a_producer() {
    for (fault, writes) in faults() {
        let world = world();
        slowly(&world, fault);
        let outbox = world.outbox().commit_timeout(MINUTE);
        outbox.commit(unpaid(HOLD, ended(r#","time":""#, ""))).await.unwrap();
        assert_whole_durations(&world, writes);
    }
}

#[tokio::test(start_paused = true)]
async fn in_a_handler_and_in_a_change() {
    let effects = async |_: Message<Value>| Ok::<_, HandlerError>(holding("h-1"));
    let change = async |_: Message<Value>| {
        let count = Change::once("counts", item([("id", text("all"))])).add("held", number(1));
        Ok::<_, HandlerError>(count.schedule("unpaid", HOLD, ended("h-1", "")))
    };
    for (fault, writes) in faults() {
        for is_change in [false, true] {
            let world = world();
            world.memory.put_item("counts", item([("id", text("all"))]));
            let builder = consumer(&world);
            let builder = if is_change { builder.on_type("Held", change) } else { builder.on_type("Held", effects) };
            slowly(&world, fault.clone());
            deliver(&world, &builder.build().unwrap(), &["h-1"]).await;
            assert_whole_durations(&world, writes);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn after_a_call() {
    for (fault, writes) in faults() {
        let world = world();
        let slow_world = world.clone();
        let call = move |_: Message<Value>| {
            let (world, fault) = (slow_world.clone(), fault.clone());
            let call = HttpCall::idempotent(Request::post("/holds"), 24 * 60 * MINUTE).then(move |_, _| {
                slowly(&world, fault.clone());
                async { Ok(holding("h-1")) }
            });
            async { Ok::<_, HandlerError>(call) }
        };
        let provider = Provider::new("pending-calls", "https://bank.example", Arc::new(ScriptedTransport::default()));
        let consumer = consumer(&world).http(provider.unwrap()).on_type("Held", call).build().unwrap();
        deliver(&world, &consumer, &["h-1"]).await;
        assert_whole_durations(&world, writes);
    }
}

#[tokio::test(start_paused = true)]
async fn in_events_that_wait_for_a_busy_item_and_share_a_transaction() {
    let world = world();
    let hold = async |event: Message<String>| Ok::<_, HandlerError>(holding(&event));
    // Three inbox rows, two timers and the count.
    slowly(&world, Fault::cancelled(vec![CancelCode::TransactionConflict; 6]));
    deliver(&world, &consumer(&world).on_type("Held", hold).build().unwrap(), &["h-1", "h-2", "h-1"]).await;
    assert_whole_durations(&world, 2);
}

#[tokio::test(start_paused = true)]
async fn a_time_stays() {
    let world = world();
    slowly(&world, Fault::Throttled);
    slowly(&world, Fault::Pass);
    let outbox = world.outbox().commit_timeout(MINUTE);
    outbox.commit(unpaid(world.database.now() + HOLD, ended("h-1", ""))).await.unwrap();
    assert_eq!(world.memory.items("timers")[0]["due_at"], number(1_800_000_900_000_i64));
    assert_eq!(world.store.calls().len(), 2);
}

#[tokio::test(start_paused = true)]
async fn a_late_commit_does_not_revive_a_timer_that_is_cancelled_meanwhile() {
    let world = world();
    slowly(&world, Fault::Pass);
    let other = world.clone();
    world.store.before(Operation::Transact, move || async move {
        other.commit(Transaction::new().cancel::<HoldEnded>("h-1", "unpaid")).await;
    });
    world.commit(unpaid(HOLD, ended("h-1", ""))).await;
    assert_eq!((world.waiting(), world.store.calls().len()), (0, 3));
}
