//! Timers that set themselves again: they keep their times through an outage, and a loop still ends.

use std::sync::Arc;
use std::time::Duration;

use jiff::{SignedDuration, Timestamp};
use oncebox::consumer::Consumer;
use oncebox::dynamodb::Store;
use oncebox::effect::Change;
use oncebox::outbox::Due;
use oncebox::prelude::*;
use oncebox::quarantine::Reason;
use oncebox_testing::{Given, MemoryPublisher, SqsBatch, SqsMessage, Subscription, item, number, text};
use serde::{Deserialize, Serialize};
use tokio::time::sleep;

use super::{DAY, HoldEnded, MINUTE, SECOND, World, ended, event_of, unpaid};

const HOUR: Duration = Duration::from_secs(3600);
/// From a commit to the delivery of its event.
const LATENCY: Duration = Duration::from_millis(300);

/// Emitted by a tick, for a handler that sets the next one.
#[derive(Clone, Serialize, Deserialize)]
struct Ticked {
    hold: String,
    at: String,
}
oncebox::event!(Ticked = "Ticked", aggregate "Hold", id hold);

#[derive(Debug, Clone, Copy, PartialEq)]
enum Down {
    Consumer,
    Firing,
}

/// Returns a consumer that sets the next timer at `next` of the tick's time. It does so at once, or in a second handler.
fn ticker(
    world: &World,
    has_two_steps: bool,
    next: impl Fn(Timestamp) -> Due + Copy + Send + Sync + 'static,
) -> Consumer {
    let renew = move |time| Effects::new().schedule("unpaid", next(time), ended("h-1", ""));
    let tick = move |event: Message<HoldEnded>| {
        let time = event.occurred_at().unwrap();
        let ticked = Ticked { hold: event.hold.clone(), at: time.to_string() };
        std::future::ready(Ok::<_, HandlerError>(if has_two_steps { Effects::new().emit(ticked) } else { renew(time) }))
    };
    let ticked =
        move |event: Message<Ticked>| std::future::ready(Ok::<_, HandlerError>(renew(event.at.parse().unwrap())));
    let consumer = Consumer::new("ticks", world.database.clone()).inbox("inbox").quarantine("quarantine");
    consumer.outbox(world.outbox()).on(tick).on(ticked).build().unwrap()
}

/// Runs the firing function every minute and delivers the outbox, for `time`. One of the two is down at first. Returns the
/// times of the ticks that were applied.
async fn run(world: &World, consumer: &Consumer, (down, outage): (Down, Duration), time: Duration) -> Vec<Timestamp> {
    let start = world.database.now();
    let is_up = |part| part != down || world.database.now() >= start + outage;
    let firing = async {
        loop {
            let next_run = sleep(MINUTE);
            if is_up(Down::Firing) && world.waiting() > 0 {
                world.run().await;
            }
            next_run.await;
        }
    };
    let (mut ticks, mut delivered) = (Vec::new(), 0);
    let deliveries = async {
        sleep(if down == Down::Consumer { outage } else { Duration::ZERO }).await;
        loop {
            let rows = world.memory.stream_after("outbox", delivered);
            delivered += rows.len();
            sleep(if rows.is_empty() { 5 * SECOND } else { LATENCY }).await;
            for row in rows.into_iter().filter_map(|record| record.new_image) {
                let batch = SqsBatch::standard("q").record("m", row["body"].as_s().unwrap()).to_json();
                let result = consumer.process(&batch, world.deadline()).await.unwrap().remove(0);
                let event = event_of(&row);
                if result.verdict.name() == "applied" && event.event_type == HoldEnded::TYPE {
                    ticks.push(event.occurred_at().unwrap().unwrap());
                }
            }
        }
    };
    tokio::time::timeout(time, futures::future::join(firing, deliveries)).await.unwrap_err();
    ticks
}

async fn check_every_tick(period: Duration, outage: (Down, Duration), has_two_steps: bool) {
    let world = World::new();
    let first = world.database.now() + period;
    world.commit(unpaid(first, ended("h-1", ""))).await;
    let consumer = ticker(&world, has_two_steps, move |time| (time + period).into());
    let time = outage.1 + outage.1 / 20 + 3 * period + 5 * MINUTE;
    let ticks = run(&world, &consumer, outage, time).await;
    let case = format!("every {period:?}, {outage:?}");
    assert!((0..).zip(&ticks).all(|(number, time)| *time == first + number * period), "{case}: {ticks:?}");
    // A timer that is set less than a minute ahead can be a minute late.
    let due = (time - 2 * MINUTE).as_secs() / period.as_secs();
    assert!(ticks.len() as u64 >= due, "{case}: {} of {due} ticks", ticks.len());
    assert!(world.memory.items("quarantine").is_empty(), "{case}");
}

async fn check_outages(down: Down) {
    for period in [20 * SECOND, MINUTE, HOUR] {
        // In the smaller case, the short periods still miss more ticks than an endless loop can have.
        let longest = oncebox_tests::case((150 * period).min(40 * HOUR), 40 * HOUR);
        for outage in [HOUR, 270 * MINUTE, longest] {
            check_every_tick(period, (down, outage), false).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_timer_has_every_tick_after_an_outage_of_its_consumer() {
    check_outages(Down::Consumer).await;
}

#[tokio::test(start_paused = true)]
async fn a_timer_has_every_tick_after_an_outage_of_the_firing_function() {
    check_outages(Down::Firing).await;
}

#[tokio::test(start_paused = true)]
async fn a_timer_catches_up_if_a_second_handler_sets_it() {
    check_every_tick(MINUTE, (Down::Consumer, 5 * HOUR), true).await;
}

#[tokio::test(start_paused = true)]
async fn a_loop_of_timers_ends() {
    type Next = fn(Timestamp) -> Due;
    let loops: [(&str, Next); 6] = [
        ("the same time", Due::from),
        ("no delay", |_| Duration::ZERO.into()),
        ("the beginning of time", |_| Timestamp::UNIX_EPOCH.into()),
        ("backwards", |time| (time - HOUR).into()),
        ("less than a second", |time| (time + Duration::from_millis(999)).into()),
        ("back and forth", |time| (if time.as_second() % 2 == 0 { time + SECOND } else { time - SECOND }).into()),
    ];
    for (name, next) in loops {
        for has_two_steps in [false, true] {
            let world = World::new();
            world.commit(unpaid(world.database.now() - DAY, ended("h-1", ""))).await;
            let consumer = ticker(&world, has_two_steps, next);
            let ticks = run(&world, &consumer, (Down::Firing, Duration::ZERO), 10 * MINUTE).await;
            let quarantined = world.memory.items("quarantine");
            assert!((40..=202).contains(&ticks.len()) && quarantined.len() == 1, "{name}: {} ticks", ticks.len());
            assert!(quarantined[0]["detail"].as_s().unwrap().contains("endless loop"), "{name}");
        }
    }
}

/// Its due times advance too, but only because each delivery takes two seconds.
#[test]
fn a_slow_loop_without_a_delay_ends() {
    async fn again(event: Message<HoldEnded>) -> Result<Effects, HandlerError> {
        Ok(Effects::new().schedule("again", Duration::ZERO, HoldEnded::clone(&event)))
    }
    let subscription = Subscription::all().delay(2 * SECOND);
    Given::new().system().function(|env| env.consumer("ticks", ()).on(again), subscription).seeds([0]).run(|shop| {
        shop.publish(&ended("h-1", ""));
        shop.wait(HOUR);
        assert!(shop.quarantined()[0].detail.contains("endless loop"));
    });
}

/// Counts a tick with a `Change`, whose events have derived ids, and sets the next one after as many seconds as its note says.
async fn count(event: Message<HoldEnded>) -> Result<Change, HandlerError> {
    let next = event.occurred_at().unwrap() + Duration::from_secs(event.note.parse()?);
    let counted = Change::once("counts", item([("id", text("all"))])).add("ticks", number(1));
    Ok(counted.schedule("unpaid", next, HoldEnded::clone(&event)))
}

fn counts() -> Given {
    Given::new().table("counts", ["id"]).item("counts", item([("id", text("all"))]))
}

fn counter(env: &Env) -> impl Function {
    env.consumer("ticks", ()).on(count)
}

#[test]
fn a_timer_catches_up_whichever_function_crashes() {
    counts().system().function(counter, Subscription::all()).crash_at_every_request().run(|shop| {
        shop.publish(SqsMessage::new(&ended("h-1", "3600")).age(150 * MINUTE));
        shop.settle();
        assert_eq!((&shop.item("counts", "all")["ticks"], shop.kit().timers().len()), (&3.into(), 1));
    });
}

#[test]
fn the_kit_does_not_take_a_long_catch_up_for_a_loop() {
    /// The kit counts events, so many of them in each tick reach its limit soon.
    async fn tick(event: Message<HoldEnded>) -> Result<Effects, HandlerError> {
        let ticked = Ticked { hold: event.hold.clone(), at: String::new() };
        let effects = (0..80).fold(Effects::new(), |effects, _| effects.emit(ticked.clone()));
        Ok(effects.schedule("unpaid", event.occurred_at().unwrap() + HOUR, HoldEnded::clone(&event)))
    }
    let system = Given::new().system().function(|env| env.consumer("ticks", ()).on(tick), [HoldEnded::TYPE]);
    system.seeds([0]).run(|shop| {
        shop.publish(SqsMessage::new(&ended("h-1", "")).age(26 * HOUR));
        shop.wait(SECOND);
        assert_eq!(shop.events::<Ticked>().len(), 27 * 80);
    });
}

#[tokio::test(start_paused = true)]
async fn a_timer_that_is_set_200_days_in_the_past_is_applied_once() {
    let world = World::new();
    let (now, consumer) = (world.database.now(), ticker(&world, true, Due::from));
    world.commit(unpaid(SignedDuration::from_hours(-200 * 24), ended("h-1", ""))).await;
    let row = world.memory.items("outbox").remove(0);
    assert_eq!(event_of(&row).occurred_at().unwrap(), Some(now - 200 * DAY));
    assert_eq!(row["created_at"], number(now.as_millisecond()));
    let batch = SqsBatch::standard("q").record("m", row["body"].as_s().unwrap()).to_json();
    let deliver = async |consumer: &Consumer| consumer.process(&batch, world.deadline()).await.unwrap().remove(0);
    assert_eq!(deliver(&consumer).await.verdict.name(), "applied");
    let emitted = event_of(&world.memory.items("outbox")[1]);
    assert_eq!((&*emitted.event_type, emitted.extensions.iter().count()), ("Ticked", 0));
    sleep(89 * DAY).await;
    assert_eq!(deliver(&consumer).await.verdict.name(), "duplicate");
    sleep(2 * DAY).await;
    let expired = item([("pk", world.memory.items("inbox")[0]["pk"].clone())]);
    world.memory.delete_batch("inbox", vec![expired]).await.unwrap();
    assert_eq!(deliver(&consumer).await.verdict.name(), Reason::TooOld.as_str());
}

/// Lambda would stop a chain that visits one function 16 times without passing through a stream.
#[tokio::test(start_paused = true)]
async fn an_overdue_timer_is_left_to_the_relay() {
    let (world, publisher) = (World::new(), Arc::new(MemoryPublisher::default()));
    let outbox = world.outbox().publish_directly(publisher.clone(), r#"{"*": ["https://q"]}"#.parse().unwrap());
    outbox.commit(unpaid(world.database.now() - HOUR, ended("h-1", "overdue"))).await.unwrap();
    assert_eq!((publisher.accepted().len(), world.fired()), (0, vec!["overdue".to_owned()]));
}
