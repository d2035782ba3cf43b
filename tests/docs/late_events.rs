//! The test of a late event in `testing.md`.

use std::time::Duration;

use oncebox::prelude::*;
use oncebox_testing::{Given, Run, Subscription, System};
use serde::{Deserialize, Serialize};

const FREE_MINUTES: u32 = 30;

#[derive(Serialize, Deserialize)]
struct RideEnded {
    rider: String,
    minutes: u32,
}
oncebox::event!(RideEnded = "RideEnded", aggregate "Rider", id rider);

#[derive(Default, Deserialize)]
struct Usage {
    day: String,
    minutes: u32,
}

/// Returns the key of the item that counts a rider's minutes on a day.
type UsageKey = fn(&str, &str) -> String;

const ONE_FOR_EACH_DAY: UsageKey = |rider, day| format!("{rider}#{day}");
const ONLY_THE_LAST_DAY: UsageKey = |rider, _| format!("{rider}#today");

fn system(usage_key: UsageKey, subscription: Subscription) -> System {
    let bill = move |ride: Message<RideEnded>, reads: Reads, riders: Table| async move {
        let day = ride.occurred_at().unwrap().strftime("%F").to_string();
        let key = usage_key(&ride.rider, &day);
        let usage: Usage = reads.get_item(&riders, &key).await?.unwrap_or_default();
        let used = if usage.day == day { usage.minutes } else { 0 };
        let billed = ride.minutes.saturating_sub(FREE_MINUTES.saturating_sub(used));

        let count = riders.item(&key).set("day", day).set("minutes", used + ride.minutes);
        let charge = riders.item(&ride.rider).add("billed_minutes", billed);
        Ok::<_, HandlerError>(Effects::new().apply(count).apply(charge))
    };
    let system = Given::new()
        .strict()
        .table("riders", ["id"])
        .put("riders", serde_json::json!({"id": "ann"}))
        .system();
    system
        .function(move |env| env.consumer("billing", env.table("RIDERS_TABLE", ["id"])).on(bill), subscription)
}

fn free_minutes_count_once_a_day(run: &mut Run) {
    let ride = RideEnded { rider: "ann".into(), minutes: 20 };
    run.publish(&ride);
    run.hold_back(Duration::from_hours(24));
    run.publish(&ride);
    run.publish(&ride);
    run.settle();
    assert_eq!(run.item("riders", "ann")["billed_minutes"], 10);
}

#[test]
#[should_panic(expected = "the test holds all messages back")]
fn a_handler_that_assumes_the_order_of_days_fails() {
    system(ONLY_THE_LAST_DAY, Subscription::all()).run(free_minutes_count_once_a_day);
}

#[test]
fn a_handler_that_counts_each_day_apart_passes() {
    system(ONE_FOR_EACH_DAY, Subscription::all())
        .crash_at_every_request()
        .run(free_minutes_count_once_a_day);
}

#[test]
fn a_fifo_queue_keeps_the_order_of_held_events() {
    system(ONLY_THE_LAST_DAY, Subscription::all().fifo()).run(free_minutes_count_once_a_day);
}
