//! The repeating timer of docs/how-to/timers.md

use std::time::Duration;

use axum::extract::{Path, State};
use axum::response::Response;
use axum::routing::post;
use axum::{Json, Router};
use jiff::civil::{Date, DateTime};
use jiff::{Timestamp, ToSpan};
use oncebox::event::Envelope;
use oncebox::prelude::*;
use oncebox_testing::{Given, HttpRequest, Run, Subscription, System};
use serde::{Deserialize, Serialize};
use serde_json::json;

#[derive(Serialize, Deserialize)]
struct Job {
    id: String,
    /// The local time of the first tick, such as `2027-03-01T09:00`.
    first: DateTime,
    /// Such as `Europe/Berlin`.
    zone: String,
}

#[derive(Serialize, Deserialize)]
struct Tick {
    id: String,
    first: DateTime,
    n: i32,
}
oncebox::event!(Tick = "Tick", aggregate "Job", id id);

#[derive(Serialize, Deserialize)]
struct ReportDue {
    id: String,
    day: Date,
}
oncebox::event!(ReportDue = "ReportDue", aggregate "Job", id id);

impl Job {
    /// It counts from the first tick, so that a short month or a clock change shifts no later tick.
    fn local_time(&self, n: i32) -> Result<DateTime, jiff::Error> {
        self.first.checked_add(n.days())
    }

    fn set_tick(&self, n: i32) -> Result<Effects, jiff::Error> {
        let due = self.local_time(n)?.in_tz(&self.zone)?.timestamp();
        Ok(Effects::new().schedule("daily", due, Tick { id: self.id.clone(), first: self.first, n }))
    }
}

async fn start(commit: Commit, State(jobs): State<Table>, Json(job): Json<Job>) -> Response {
    let start = async |_| {
        // Every day since a past `first` would be caught up at once.
        if !job.first.in_tz(&job.zone).is_ok_and(|first| first.timestamp() >= commit.now()) {
            return Err(ApiError::new(400, "first must be in the future, and zone must be a time zone"));
        }
        Ok((Transaction::from(job.set_tick(0)?).apply(jobs.insert(&job)), ()))
    };
    commit.run(start).await
}

async fn stop(commit: Commit, State(jobs): State<Table>, Path(id): Path<String>) -> Response {
    let stop = async |_| {
        let deleted = Transaction::new().apply(jobs.item(&id).delete());
        Ok((deleted.cancel::<Tick>(&id, "daily"), ()))
    };
    commit.run(stop).await
}

async fn tick(tick: Message<Tick>, reads: Reads, jobs: Table) -> Result<Effects, HandlerError> {
    let job: Option<Job> = reads.get_item(&jobs, &tick.id).await?;
    let Some(job) = job.filter(|job| job.first == tick.first) else { return Ok(Effects::new()) };
    let work = ReportDue { id: job.id.clone(), day: job.local_time(tick.n)?.date() };
    Ok(job.set_tick(tick.n + 1)?.emit(work))
}

const HOUR: Duration = Duration::from_hours(1);
const DAY: Duration = Duration::from_hours(24);

fn api(env: &Env) -> impl Function {
    let routes = Router::new().route("/jobs", post(start)).route("/jobs/{id}/stop", post(stop));
    env.router("api", routes.with_state(env.table("JOBS_TABLE", ["id"])))
}

fn jobs(env: &Env) -> impl Function {
    // There is nothing to report on the 17th.
    let report = async |work: Message<ReportDue>| {
        let call = HttpCall::idempotent(Request::post("/reports").json(&*work)?, DAY);
        Ok::<_, HandlerError>((work.day.day() != 17).then_some(call))
    };
    env.consumer("jobs", env.table("JOBS_TABLE", ["id"]))
        .http(env.provider("MAIL"))
        .on(tick)
        .on(report)
}

fn system(subscription: Subscription) -> System {
    let given = Given::new().strict().table("jobs", ["id"]).setting("MAIL_URL", "https://mail.test");
    given.system().function(jobs, subscription).seeds([0, 1])
}

/// The kit's clock starts on 2027-01-15, at 09:00 in Berlin.
fn begin(run: &mut Run, first: &str) {
    let job = json!({"id": "j", "first": first, "zone": "Europe/Berlin"});
    assert_eq!(run.request(api, HttpRequest::post("/jobs", job).key(first)).status(), 200);
}

fn days(run: &Run) -> Vec<i8> {
    run.events::<ReportDue>().iter().map(|work| work.day.day()).collect()
}

#[test]
fn the_job_survives_a_rejected_call_a_day_without_work_and_an_outage() {
    system(Subscription::all()).run(|run| {
        run.provider("MAIL").always(|_| oncebox::http::Response::new(400, ""));
        begin(run, "2027-01-16T08:00");
        run.wait(DAY);
        assert!(!run.quarantined().is_empty());
        run.provider("MAIL").always(|_| oncebox::http::Response::new(200, ""));
        run.wait(DAY);
        run.hold_back(3 * DAY);
        run.wait(DAY);
        assert_eq!(days(run), [16, 17, 18, 19, 20, 21]);
    });
}

#[test]
fn a_crash_at_every_request_neither_ends_nor_repeats_it() {
    system(Subscription::all()).seeds([0]).crash_at_every_request().run(|run| {
        begin(run, "2027-01-16T06:00");
        run.wait(2 * DAY);
        assert_eq!((days(run), run.kit().timers().len()), (vec![16, 17], 1));
    });
}

#[test]
fn it_keeps_its_local_time_when_the_clocks_change() {
    // On 28 March, 02:30 does not exist, and on 31 October it occurs twice.
    for (first, expected) in [
        ("2027-03-27T02:30", ["27 01:30", "28 01:30", "29 00:30"]),
        ("2027-03-28T02:30", ["28 01:30", "29 00:30", "30 00:30"]),
        ("2027-10-30T02:30", ["30 00:30", "31 00:30", "01 01:30"]),
    ] {
        system(Subscription::all()).run(|run| {
            begin(run, first);
            let due_in_utc = [(); 3].map(|()| {
                let event = Envelope::parse(&run.kit().timers()[0].body).unwrap();
                let due: Timestamp = event.time.parse().unwrap();
                run.wait_until(due + HOUR);
                due.strftime("%d %H:%M").to_string()
            });
            assert_eq!((due_in_utc, days(run).len()), (expected.map(String::from), 3));
        });
    }
}

#[test]
fn months_that_count_from_the_first_tick_return_to_its_day() {
    let first: DateTime = "2027-01-31T09:00".parse().unwrap();
    assert_eq!([1, 2, 3].map(|n| first.checked_add(n.months()).unwrap().day()), [28, 31, 30]);
}

#[test]
fn a_stop_and_a_new_job_win_in_a_backlog_beside_a_second_consumer() {
    for (next, expected) in [(None, &[][..]), (Some("2027-01-18T06:00"), &[18, 19])] {
        crate::timers::with_second_consumer::<Tick>(system(Subscription::all().delay(HOUR))).run(|run| {
            begin(run, "2027-01-16T08:30");
            run.wait(DAY);
            assert_eq!(run.events::<Tick>().len(), 1);
            run.request(api, HttpRequest::post("/jobs/j/stop", ()).key("stop"));
            next.into_iter().for_each(|first| begin(run, first));
            run.wait(3 * DAY);
            assert_eq!(days(run), expected);
        });
    }
}

#[test]
fn a_start_in_the_past_is_refused_but_a_late_repeat_gets_its_response() {
    system(Subscription::all()).run(|run| {
        begin(run, "2027-01-16T08:00");
        run.wait(2 * DAY);
        begin(run, "2027-01-16T08:00");
        run.request(api, HttpRequest::post("/jobs/j/stop", ()).key("stop"));
        for (first, zone) in [("2027-01-16T08:00", "Europe/Berlin"), ("2027-02-01T08:00", "Berlin")] {
            let start = HttpRequest::post("/jobs", json!({"id": "j", "first": first, "zone": zone}));
            assert_eq!(run.request(api, start.key(zone)).status(), 400);
        }
        run.wait(DAY);
        assert_eq!(days(run), [16, 17]);
    });
}
