//! What an operator does with waiting timers.

use std::sync::Arc;
use std::time::Duration;

use aws_sdk_dynamodb::types::{
    AttributeDefinition, BillingMode, GlobalSecondaryIndex, KeySchemaElement, KeyType, Projection, ProjectionType,
};
use oncebox::event::Emit;
use oncebox::operations::{Replay, Selection, Timer, Timers};
use oncebox::outbox::{Format, Outbox, Routes, Transaction};
use oncebox::relay::Sweeper;
use oncebox::time::Deadline;
use oncebox_testing::{Fault, MemoryPublisher, Operation, database};
use oncebox_tests::{Dynoxide, dynamo_client};
use tokio::time::sleep;

use super::{DAY, MINUTE, SECOND, World, before_firing, ended, event_of, firing_on, unpaid};

async fn all(timers: &Timers, limit: usize) -> Vec<Timer> {
    let mut page = timers.list(None, limit).await.unwrap();
    let mut all = page.timers;
    while let Some(after) = page.next {
        page = timers.list(Some(&after), limit).await.unwrap();
        all.append(&mut page.timers);
    }
    all
}

async fn only(world: &World) -> Timer {
    world.timers().get("Hold#h-1", "HoldEnded", "unpaid").await.unwrap().unwrap()
}

#[tokio::test(start_paused = true)]
async fn the_pages_have_every_timer_once_and_the_soonest_first() {
    let world = World::new();
    for hold in 0..250 {
        world.commit(Transaction::new().schedule(format!("#{hold}"), DAY * (1 + hold % 9), ended(hold % 2, ""))).await;
    }
    for limit in [7, 1000] {
        let timers = all(&world.timers(), limit).await;
        assert!(timers.is_sorted_by_key(|timer| timer.due_at));
        let mut names: Vec<u32> = timers.iter().map(|timer| timer.name[1..].parse().unwrap()).collect();
        names.sort_unstable();
        assert_eq!(names, Vec::from_iter(0..250));
    }
    let own = world.timers().of("Hold#1").await.unwrap();
    assert!(own.len() == 125 && own.is_sorted_by_key(|timer| timer.due_at));
    assert_eq!(world.timers().list(Some("other"), 10).await.unwrap_err().code, "key");
}

#[tokio::test(start_paused = true)]
async fn a_timer_that_is_fired_now_keeps_its_event_and_gets_the_present_time() {
    let world = World::new();
    world.commit(unpaid(200 * DAY, Emit::new(&ended("h-1", "SECRET")).attribute("tenant", "t-1"))).await;
    let timer = only(&world).await;
    assert!(!format!("{timer:?}").contains("SECRET"));
    sleep(MINUTE).await;
    world.store.on(Operation::Update, Fault::ResponseLost);
    assert!(world.timers().fire_now(&timer, world.deadline()).await.unwrap());
    world.run().await;
    let row = world.memory.items("outbox").remove(0);
    assert_eq!(
        before_firing(row["body"].as_s().unwrap()),
        timer.body.replace("2027-08-03T08:00:00Z", "2027-01-15T08:01:00Z")
    );
    assert_eq!(event_of(&row).id, timer.event_id);
}

#[tokio::test(start_paused = true)]
async fn an_operator_changes_only_the_scheduling_that_was_read() {
    let world = World::new();
    let timers = world.timers();
    world.commit(unpaid(DAY, ended("h-1", ""))).await;
    let old = only(&world).await;
    world.commit(unpaid(DAY, ended("h-1", ""))).await;
    let new = only(&world).await;
    assert!(!timers.fire_now(&old, world.deadline()).await.unwrap());
    assert!(!timers.cancel(&old, world.deadline()).await.unwrap());
    assert_eq!(only(&world).await, new);
    world.store.on(Operation::Transact, Fault::ResponseLost);
    assert!(timers.cancel(&new, world.deadline()).await.unwrap());
    assert!(!timers.fire_now(&new, world.deadline()).await.unwrap());
    assert_eq!(world.waiting(), 0);
}

#[tokio::test(start_paused = true)]
async fn a_failed_cancel_does_not_say_that_the_timer_is_gone() {
    let world = World::new();
    world.commit(unpaid(DAY, ended("h-1", ""))).await;
    let timer = only(&world).await;
    world.store.always(Operation::Transact, Fault::Throttled);
    assert!(world.timers().cancel(&timer, world.deadline()).await.is_err());
    assert_eq!(world.waiting(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_damaged_timer_is_listed_with_its_problem_and_can_be_cancelled() {
    let world = World::new();
    world.commit(unpaid(SECOND, ended("h-1", ""))).await;
    let mut row = world.memory.items("timers").remove(0);
    row.remove("event_id");
    world.memory.put_item("timers", row);
    world.run().await;
    let timer = all(&world.timers(), 10).await.remove(0);
    assert_eq!(timer.problem.as_deref(), Some("the row has no valid \"event_id\""));
    assert!(world.timers().cancel(&timer, world.deadline()).await.unwrap());
    assert_eq!(world.waiting(), 0);
}

#[tokio::test(start_paused = true)]
#[cfg_attr(not(feature = "dynoxide"), ignore = "`make test-all` compiles dynoxide")]
async fn timers_are_listed_and_fired_through_the_sdk() {
    let emulator = Dynoxide::start().unwrap();
    let database = database(emulator.store(&[]).await.unwrap());
    let keys = |names: [&str; 2]| {
        let key = |(name, kind)| KeySchemaElement::builder().attribute_name(name).key_type(kind).build().unwrap();
        Some(names.into_iter().zip([KeyType::Hash, KeyType::Range]).map(key).collect())
    };
    let attributes = [("pk", "S"), ("sk", "S"), ("due_shard", "N"), ("due_at", "N")].map(|(name, kind)| {
        AttributeDefinition::builder().attribute_name(name).attribute_type(kind.into()).build().unwrap()
    });
    let index = GlobalSecondaryIndex::builder()
        .index_name("due")
        .set_key_schema(keys(["due_shard", "due_at"]))
        .projection(Projection::builder().projection_type(ProjectionType::KeysOnly).build());
    let table = dynamo_client(&emulator.endpoint(), "test").create_table().table_name("timers");
    let table = table.set_key_schema(keys(["pk", "sk"])).set_attribute_definitions(Some(attributes.into()));
    table
        .global_secondary_indexes(index.build().unwrap())
        .billing_mode(BillingMode::PayPerRequest)
        .send()
        .await
        .unwrap();

    let holds = (0..20).fold(Transaction::new(), |all, hold| all.schedule("unpaid", DAY * (1 + hold), ended(hold, "")));
    Outbox::new(database.clone(), "outbox", "/test").timers("timers").format(Format::V10).commit(holds).await.unwrap();
    let timers = Timers::new(database.clone(), "timers");
    let waiting = all(&timers, 8).await;
    assert_eq!(waiting.len(), 20);
    let deadline = Deadline::after(database.now(), 10 * MINUTE);
    assert!(
        timers.fire_now(&waiting[5], deadline).await.unwrap() && timers.cancel(&waiting[6], deadline).await.unwrap()
    );
    firing_on(database.clone()).look_ahead(Duration::ZERO).sweep(deadline).await.unwrap();
    let outbox = database.store().scan("outbox", None, None).await.unwrap().items;
    assert_eq!(outbox.iter().map(|row| event_of(row).aggregate_id).collect::<Vec<_>>(), ["5"]);
    assert_eq!(all(&timers, 100).await.len(), 18);
}

/// The outbox row of a timer has another sort key than the id that consumers log.
#[tokio::test(start_paused = true)]
async fn a_fired_timer_is_replayed_by_the_id_of_its_event_or_of_its_row() {
    let world = World::new();
    world.commit(unpaid(SECOND, ended("h-1", "")).emit(ended("h-1", "another event"))).await;
    let timer = only(&world).await;
    world.run().await;
    sleep(10 * MINUTE).await;
    let publisher = Arc::new(MemoryPublisher::default());
    let routes: Routes = r#"{"Hold": ["https://q.fifo"]}"#.parse().unwrap();
    let sweeper = Sweeper::new(world.database.clone(), publisher.clone(), "outbox", routes.clone()).keep_published(7);
    sweeper.sweep(world.deadline()).await.unwrap();
    let sort_key = world.memory.items("outbox")[1]["sk"].as_s().unwrap().clone();
    let replay = Replay::new(world.database.clone(), publisher, "outbox", routes);
    for id in [sort_key, timer.event_id] {
        for aggregate in [None, Some(timer.aggregate.clone())] {
            let selection = Selection { aggregate, event_id: Some(id.clone()), ..Selection::default() };
            let found = replay.find(&selection, None).await.unwrap().0;
            assert_eq!(
                found.iter().map(|event| before_firing(&event.body)).collect::<Vec<_>>(),
                [timer.body.as_str()],
                "{selection:?}"
            );
            assert_eq!(replay.rows(&selection, None, MINUTE).await.unwrap().published, 1);
        }
    }
}
