//! The repeating timer of docs/how-to/timers.md

use std::time::Duration;

use axum::extract::{Path, State};
use axum::response::Response;
use axum::routing::post;
use axum::{Json, Router};
use jiff::civil::{Date, DateTime, Time, date};
use jiff::{Timestamp, ToSpan};
use oncebox::event::Envelope;
use oncebox::prelude::*;
use oncebox_testing::{Given, HttpRequest, Run, Subscription, System};
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::timers::with_second_consumer;

#[derive(Serialize, Deserialize)]
struct Job {
    id: String,
    /// The first day whose work has not been emitted.
    next_day: Date,
    time: Time,
    /// Such as `Europe/Berlin`.
    zone: String,
    is_active: bool,
}

#[derive(Serialize, Deserialize)]
struct Tick {
    id: String,
    due: Timestamp,
}
oncebox::event!(Tick = "JobTick", aggregate "Job", id id);

#[derive(Serialize, Deserialize)]
struct ReportDue {
    id: String,
    day: Date,
}
oncebox::event!(ReportDue = "ReportDue", aggregate "Job", id id);

impl Job {
    fn due(&self) -> Result<Option<Timestamp>, jiff::Error> {
        let due = self.next_day.to_datetime(self.time).in_tz(&self.zone)?.timestamp();
        Ok(self.is_active.then_some(due))
    }

    fn save(&self, jobs: &Table) -> Result<Effects, jiff::Error> {
        let saved = Effects::new().apply(jobs.put(self));
        Ok(match self.due()? {
            Some(due) => saved.schedule("tick", due, Tick { id: self.id.clone(), due }),
            None => saved.cancel::<Tick>(&self.id, "tick"),
        })
    }
}

async fn tick(tick: Message<Tick>, reads: Reads, jobs: Table) -> Result<Effects, HandlerError> {
    let Some(mut job) = reads.get_item::<Job>(&jobs, &tick.id).await? else { return Ok(Effects::new()) };
    if job.due()? != Some(tick.due) {
        // This outdated tick can be the job's only timer, so it sets the right one.
        return Ok(job.save(&jobs)?);
    }
    let work = ReportDue { id: job.id.clone(), day: job.next_day };
    job.next_day = job.next_day.tomorrow()?;
    Ok(job.save(&jobs)?.emit(work))
}

#[derive(Clone, Deserialize)]
struct Settings {
    time: Time,
    zone: String,
    is_active: bool,
}

/// Starts, changes or stops a job.
async fn configure(
    commit: Commit,
    State(jobs): State<Table>,
    Path(id): Path<String>,
    Json(Settings { time, zone, is_active }): Json<Settings>,
) -> Response {
    let configure = async |reads: Reads| {
        let today = reads.now().in_tz(&zone).map_err(|_| ApiError::new(400, "unknown time zone"))?.date();
        let next_day = match reads.get_item::<Job>(&jobs, &id).await? {
            Some(old) if old.is_active => old.next_day,
            Some(stopped) => stopped.next_day.max(today),
            None => today,
        };
        let job = Job { id, next_day, time, zone, is_active };
        Ok((Transaction::from(job.save(&jobs)?), ()))
    };
    commit.run(configure).await
}

/// `tick`, with the page's lines for missed days.
async fn skipping_tick(tick: Message<Tick>, reads: Reads, jobs: Table) -> Result<Effects, HandlerError> {
    let Some(mut job) = reads.get_item::<Job>(&jobs, &tick.id).await? else { return Ok(Effects::new()) };
    if job.due()? != Some(tick.due) {
        return Ok(job.save(&jobs)?);
    }
    let work = ReportDue { id: job.id.clone(), day: job.next_day };
    job.next_day = job.next_day.tomorrow()?;
    if job.due()?.is_some_and(|next| next <= tick.now()) {
        return Ok(job.save(&jobs)?);
    }
    Ok(job.save(&jobs)?.emit(work))
}

const HOUR: Duration = Duration::from_hours(1);
const DAY: Duration = Duration::from_hours(24);
const BERLIN: &str = "Europe/Berlin";

fn table(env: &Env) -> Table {
    env.table("JOBS_TABLE", ["id"])
}

fn api(env: &Env) -> impl Function {
    env.router("api", Router::new().route("/jobs/{id}", post(configure)).with_state(table(env)))
}

fn jobs(env: &Env) -> impl Function {
    env.consumer("jobs", table(env)).on(tick).ignore(["ReportDue"])
}

/// The kit's clock starts on 2027-01-15, at 09:00 in Berlin.
fn given() -> Given {
    Given::new().strict().table("jobs", ["id"]).setting("MAIL_URL", "https://mail.test")
}

fn system() -> System {
    given().system().function(jobs, Subscription::all()).seeds([0, 1])
}

/// The job's consumer is behind a second one, whose claims keep every tick alive.
fn behind_second_consumer(lag: Duration) -> System {
    with_second_consumer::<Tick>(given().system().function(jobs, Subscription::all().delay(lag)))
}

fn settings(run: &Run, time: &str, zone: &str, is_active: bool) -> HttpRequest {
    let request = HttpRequest::post("/jobs/j", json!({"time": time, "zone": zone, "is_active": is_active}));
    request.key(format!("{}/{time}/{zone}/{is_active}", run.now()))
}

fn set(run: &mut Run, time: &str, zone: &str, is_active: bool) {
    let request = settings(run, time, zone, is_active);
    assert_eq!(run.request(api, request).status(), 200);
}

fn days(run: &Run) -> Vec<i8> {
    run.events::<ReportDue>().iter().map(|work| work.day.day()).collect()
}

/// Some changes are written by another program, which forgets the timer.
#[test]
fn each_day_is_emitted_once_across_changes_of_time_and_zone_clock_changes_and_outages() {
    for seed in 0..6 {
        let first = [date(2027, 1, 16), date(2027, 3, 24), date(2027, 10, 27)][seed as usize % 3];
        behind_second_consumer(seed as u32 % 4 * 3 * HOUR).seeds([seed]).run(|run| {
            let mut random = fastrand::Rng::with_seed(seed);
            run.wait_until(format!("{first}T00:00Z"));
            set(run, "09:00", BERLIN, true);

            let outage = random.usize(..12);
            for step in 0..12 {
                let pause = random.u32(1..20) * HOUR;
                match random.u8(..4) {
                    _ if step == outage => run.hold_back(4 * DAY),
                    0 => run.hold_back(2 * pause),
                    _ => run.wait(pause),
                }
                let time = random.choice(["02:30", "06:00", "09:00", "18:00"]).unwrap();
                let zone = random.choice([BERLIN, BERLIN, "Pacific/Kiritimati", "Pacific/Honolulu"]).unwrap();
                if random.u8(..5) == 0 {
                    let mut job = run.item("jobs", "j");
                    (job["time"], job["zone"]) = (time.into(), zone.into());
                    run.put("jobs", job);
                } else {
                    set(run, time, zone, true);
                }
            }

            run.wait_until(format!("{}T00:00Z", first + 30.days()));
            let days = Vec::from_iter(run.events::<ReportDue>().iter().map(|work| work.day));
            assert_eq!(days, Vec::from_iter(first.series(1.day()).take(days.len().max(29))));
        });
    }
}

#[test]
fn a_change_that_keeps_the_time_of_a_waiting_tick_does_not_end_the_job() {
    behind_second_consumer(3 * HOUR).seeds([0, 1]).run(|run| {
        set(run, "10:00", BERLIN, true);
        run.wait(2 * HOUR);
        set(run, "10:00", BERLIN, true);
        run.wait(3 * DAY);
        assert_eq!(days(run), [15, 16, 17]);
    });
}

#[test]
fn the_job_survives_a_rejected_call_a_day_without_work_and_an_outage() {
    // There is nothing to report on the 16th.
    let report = async |work: Message<ReportDue>| {
        let call = HttpCall::idempotent(Request::post("/reports").json(&*work)?, DAY);
        Ok::<_, HandlerError>((work.day.day() != 16).then_some(call))
    };
    let reports = move |env: &'static Env| env.consumer("reports", ()).http(env.provider("MAIL")).on(report);
    system().function(reports, ["ReportDue"]).run(|run| {
        run.provider("MAIL").always(|_| oncebox::http::Response::new(400, ""));
        set(run, "10:00", BERLIN, true);
        run.wait(DAY);
        assert!(!run.quarantined().is_empty());
        run.provider("MAIL").always(|_| oncebox::http::Response::new(200, ""));
        run.wait(DAY);
        run.hold_back(4 * DAY);
        run.wait(DAY);
        assert_eq!(days(run), [15, 16, 17, 18, 19, 20, 21]);
    });
}

#[test]
fn a_job_that_skips_missed_days_emits_only_the_latest() {
    let skipping = |env: &Env| env.consumer("jobs", table(env)).on(skipping_tick).ignore(["ReportDue"]);
    let system = given().system().function(skipping, Subscription::all()).seeds([0, 1]);
    with_second_consumer::<Tick>(system).run(|run| {
        set(run, "10:00", BERLIN, true);
        run.wait(DAY);
        run.hold_back(4 * DAY);
        run.wait(2 * DAY);
        assert_eq!(days(run), [15, 19, 20, 21]);
    });
}

#[test]
fn a_crash_at_every_request_neither_ends_nor_repeats_it() {
    system().seeds([0]).crash_at_every_request().run(|run| {
        set(run, "18:00", BERLIN, true);
        run.wait(2 * DAY);
        assert_eq!((days(run), run.kit().timers().len()), (vec![15, 16], 1));
    });
}

#[test]
fn it_keeps_its_local_time_when_the_clocks_change() {
    // On 28 March, 02:30 does not exist, and on 31 October it occurs twice.
    for (start, expected) in [
        ("2027-03-27T00:00Z", ["27 01:30", "28 01:30", "29 00:30"]),
        ("2027-03-28T00:00Z", ["28 01:30", "29 00:30", "30 00:30"]),
        ("2027-10-30T00:00Z", ["30 00:30", "31 00:30", "01 01:30"]),
    ] {
        system().run(|run| {
            run.wait_until(start);
            set(run, "02:30", BERLIN, true);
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
fn a_stop_drops_an_overdue_tick_and_a_new_start_leaves_out_the_days_in_between() {
    behind_second_consumer(HOUR).seeds([0, 1]).run(|run| {
        set(run, "09:30", BERLIN, true);
        run.wait(HOUR);
        assert_eq!(run.events::<Tick>().len(), 1);
        set(run, "09:30", BERLIN, false);
        run.wait(3 * DAY);
        assert_eq!((days(run).len(), run.kit().timers().len()), (0, 0));

        set(run, "18:00", BERLIN, true);
        run.wait(2 * DAY);
        assert_eq!(days(run), [18, 19]);
    });
}

#[test]
fn a_stop_and_a_start_with_another_time_neither_repeat_nor_drop_the_day() {
    for (before, after) in [("10:00", "18:00"), ("18:00", "10:00")] {
        system().run(|run| {
            set(run, before, BERLIN, true);
            run.wait(3 * HOUR);
            set(run, before, BERLIN, false);
            set(run, after, BERLIN, true);
            run.wait(DAY + 9 * HOUR);
            assert_eq!(days(run), [15, 16]);
        });
    }
}

#[test]
fn an_unknown_zone_is_rejected_and_changes_nothing() {
    system().run(|run| {
        set(run, "10:00", BERLIN, true);
        let request = settings(run, "10:00", "Berlin", true);
        assert_eq!(run.request(api, request).status(), 400);
        run.wait(2 * DAY);
        assert_eq!(days(run), [15, 16]);
    });
}

/// Follows the changelog's step for a job whose ticks count from `first`.
#[test]
fn the_handler_of_a_counting_tick_moves_its_job_to_this_recipe() {
    #[derive(Deserialize)]
    struct CountingJob {
        first: DateTime,
        zone: String,
    }
    #[derive(Serialize, Deserialize)]
    struct CountingTick {
        id: String,
        first: DateTime,
        n: i32,
    }
    oncebox::event!(CountingTick = "Tick", aggregate "Job", id id);

    async fn convert(tick: Message<CountingTick>, reads: Reads, jobs: Table) -> Result<Effects, HandlerError> {
        let old: Option<CountingJob> = reads.get_item(&jobs, &tick.id).await?;
        let Some(old) = old.filter(|old| old.first == tick.first) else { return Ok(Effects::new()) };
        let local = old.first.checked_add(tick.n.days())?;
        let due = local.in_tz(&old.zone)?.timestamp();
        let job = jobs.item(&tick.id).set("next_day", local.date()).set("time", local.time());
        let next = Tick { id: tick.id.clone(), due };
        Ok(Effects::new().apply(job.set("is_active", true)).schedule("tick", due, next))
    }

    let upgraded = |env: &Env| env.consumer("jobs", table(env)).on(tick).on(convert).ignore(["ReportDue"]);
    let given = given().put("jobs", json!({"id": "j", "first": "2027-01-10T10:00:00", "zone": BERLIN}));
    given.system().function(upgraded, Subscription::all()).seeds([0, 1]).run(|run| {
        run.call(async |kit| {
            let waiting = CountingTick { id: "j".into(), first: date(2027, 1, 10).at(10, 0, 0, 0), n: 5 };
            kit.outbox().commit(Transaction::new().schedule("daily", HOUR, waiting)).await.unwrap()
        });
        run.wait(3 * DAY);
        assert_eq!((days(run), run.kit().timers().len()), (vec![15, 16, 17], 1));
    });
}
