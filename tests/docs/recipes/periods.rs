//! A timer for each period, as docs/how-to/timers.md and the changelog advise.

use std::time::Duration;

use jiff::Timestamp;
use oncebox::prelude::*;
use oncebox_testing::{Given, Subscription};
use serde::{Deserialize, Serialize};

const HOUR: Duration = Duration::from_hours(1);

#[derive(Serialize, Deserialize)]
struct Used {
    meter: String,
}
oncebox::event!(Used = "Used", aggregate "Meter", id meter);

#[derive(Serialize, Deserialize)]
struct HourEnded {
    meter: String,
    hour: i64,
}
oncebox::event!(HourEnded = "HourEnded", aggregate "Meter", id meter);

async fn count(used: Message<Used>) -> Result<Effects, HandlerError> {
    let hour = used.now().as_second() / 3600;
    let ended = HourEnded { meter: used.meter.clone(), hour };
    Ok(Effects::new().schedule(format!("close/{hour}"), Timestamp::from_second((hour + 1) * 3600)?, ended))
}

fn uses(env: &Env) -> impl Function {
    env.consumer("uses", ()).on(count)
}

fn closings(env: &Env) -> impl Function {
    let close = async |ended: Message<HourEnded>, hours: Table| {
        Ok(Effects::new().apply(hours.item(ended.hour.to_string()).add("closings", 1).or_create()))
    };
    env.consumer("closings", env.table("HOURS_TABLE", ["id"])).on(close)
}

#[test]
fn each_hour_is_closed_once_although_every_use_sets_its_timer_and_the_closings_are_late() {
    let system = Given::new().strict().table("hours", ["id"]).system().function(uses, ["Used"]);
    system
        .function(closings, Subscription::from(["HourEnded"]).delay(3 * HOUR))
        .seeds([0, 1])
        .run(|run| {
            for _ in 0..15 {
                run.publish(&Used { meter: "m".into() });
                run.wait(HOUR / 3);
            }
            run.settle();
            let hours = run.items("hours");
            assert_eq!(Vec::from_iter(hours.iter().map(|hour| &hour["closings"])), [1; 5]);
        });
}
