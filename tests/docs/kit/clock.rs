use std::time::Duration;

use jiff::Timestamp;
use jiff::tz::{self, TimeZone};
use oncebox::prelude::*;
use oncebox_testing::{Given, Subscription, System};
use serde::{Deserialize, Serialize};

use super::assert_fails;

#[derive(Serialize, Deserialize)]
struct Opened {
    id: String,
}
oncebox::event!(Opened = "Opened", aggregate "Month", id id);

#[derive(Serialize, Deserialize)]
struct Closed {
    id: String,
}
oncebox::event!(Closed = "Closed", aggregate "Month", id id);

const FEBRUARY: Timestamp = Timestamp::constant(1_801_440_000, 0);

fn system() -> System {
    async fn open(month: Message<Opened>) -> Result<Effects, HandlerError> {
        Ok(Effects::new().schedule("close", FEBRUARY, Closed { id: month.id.clone() }))
    }
    let months = |env: &'static Env| env.consumer("months", ()).on(open).ignore(["Closed"]);
    Given::new().strict().system().function(months, Subscription::all())
}

#[test]
fn a_test_waits_until_a_named_time_and_gets_what_is_due_at_that_time() {
    system().run(|run| {
        assert_eq!(run.now().to_string(), "2027-01-15T08:00:00Z");
        run.publish(&Opened { id: "january".into() });

        run.wait_until("2027-01-31T23:59:59Z");
        assert!(run.events::<Closed>().is_empty());
        run.wait_until("2027-02-01T01:00+01:00");
        assert_eq!((run.events::<Closed>().len(), run.now()), (1, FEBRUARY));
    });
}

#[test]
fn the_time_can_be_a_timestamp_or_zoned_and_it_can_be_now() {
    system().seeds([0]).run(|run| {
        run.publish(&Opened { id: "january".into() });
        run.wait_until(run.now());
        assert_eq!(run.kit().timers().len(), 1);

        let soon = run.now() + Duration::from_millis(1500);
        run.wait_until(soon);
        assert_eq!(run.now(), soon);
        run.wait_until(FEBRUARY.to_zoned_datetime(TimeZone::fixed(tz::offset(-5))));
        assert_eq!(run.now(), FEBRUARY);
    });
}

#[test]
fn a_time_that_is_past_or_has_no_offset_fails_the_test() {
    let past = "it is already 2027-01-15T08:00:00Z";
    assert_fails(&system(), past, |run| run.wait_until("2026-02-01T00:00Z"));
    assert_fails(&system(), "write a time such as", |run| run.wait_until("2027-02-01"));
}
