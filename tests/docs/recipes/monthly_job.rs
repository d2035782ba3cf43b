//! docs/how-to/run-a-monthly-job.md

use std::time::Duration;

use jiff::Timestamp;
use oncebox::prelude::*;
use oncebox_testing::{Given, Run};
use serde::{Deserialize, Serialize};
use serde_json::json;

/// The event of an EventBridge rule with a schedule.
#[derive(Deserialize)]
struct Scheduled {
    time: Timestamp,
}

#[derive(Serialize, Deserialize)]
struct MonthBegan {
    month: String,
}
oncebox::event!(MonthBegan = "MonthBegan", aggregate "Month", id month);

async fn begin_month(scheduled: Scheduled, outbox: Outbox, (): ()) -> Result<(), Error> {
    let month = scheduled.time.strftime("%Y-%m").to_string();
    let key = IdempotentRequest::once("monthly-job", &month);
    outbox.commit(Transaction::new().idempotent(key).emit(MonthBegan { month })).await?;
    Ok(())
}

pub fn monthly_job(env: &Env) -> impl Function {
    env.producer((), begin_month)
}

fn invoke(run: &mut Run, time: &str) {
    run.invoke(monthly_job, json!({ "detail-type": "Scheduled Event", "time": time, "detail": {} }))
        .unwrap();
}

#[test]
fn each_month_begins_once_also_after_a_crash_and_a_late_repeat() {
    Given::new().strict().system().crash_at_every_request().run(|run| {
        invoke(run, "2027-01-01T00:00:00Z");
        invoke(run, "2027-01-02T00:00:00Z");
        run.wait(Duration::from_hours(24 * 20));
        invoke(run, "2027-02-01T00:00:00Z");
        invoke(run, "2027-01-01T00:00:00Z");
        run.settle();
        let months: Vec<_> = run.events::<MonthBegan>().into_iter().map(|event| event.month).collect();
        assert_eq!(months, ["2027-01", "2027-02"]);
    });
}

#[test]
fn the_schedule_begins_a_month_once_after_an_outage_of_four_days() {
    assert!(include_str!("../../../docs/how-to/run-a-monthly-job.md").contains("cron(0 * 1-7 * ? *)"));
    Given::new().strict().system().seeds([0]).run(|run| {
        (5..=7).for_each(|day| invoke(run, &format!("2027-02-0{day}T00:00:00Z")));
        run.settle();
        assert_eq!(
            Vec::from_iter(run.events::<MonthBegan>().into_iter().map(|event| event.month)),
            ["2027-02"]
        );
    });
}
