//! The monthly plan of docs/how-to/timers.md

use std::time::Duration;

use axum::extract::{Path, State};
use axum::response::Response;
use axum::routing::post;
use axum::{Json, Router};
use jiff::civil::{DateTime, Time};
use jiff::{Timestamp, ToSpan};
use oncebox::prelude::*;
use oncebox_testing::{Given, HttpRequest, ProviderResult, Run, Subscription, System};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::timers::with_second_consumer;

#[derive(Serialize, Deserialize)]
struct Tick {
    id: String,
    due: Timestamp,
}
oncebox::event!(Tick = "PlanTick", aggregate "Plan", id id);

#[derive(Serialize, Deserialize)]
struct ChargeDue {
    id: String,
    month: i32,
    cents: u64,
}
oncebox::event!(ChargeDue = "ChargeDue", aggregate "Plan", id id);

#[derive(Serialize, Deserialize)]
struct Plan {
    id: String,
    cents: u64,
    /// The local time of the first charge.
    first: DateTime,
    zone: String,
    months_charged: i32,
    ends_at: Option<Timestamp>,
}

impl Plan {
    fn due(&self) -> Result<Option<Timestamp>, jiff::Error> {
        // Counting from the first charge returns to the 31st after February.
        let due = self.first.checked_add(self.months_charged.months())?.in_tz(&self.zone)?.timestamp();
        Ok(self.ends_at.is_none_or(|end| due < end).then_some(due))
    }
}

async fn renew(tick: Message<Tick>, reads: Reads, plans: Table) -> Result<Effects, HandlerError> {
    let Some(mut plan) = reads.get_item::<Plan>(&plans, &tick.id).await? else { return Ok(Effects::new()) };
    if plan.due()? != Some(tick.due) {
        return Ok(plan.save(&plans)?);
    }
    let charge = ChargeDue { id: plan.id.clone(), month: plan.months_charged, cents: plan.cents };
    plan.months_charged += 1;
    Ok(plan.save(&plans)?.emit(charge))
}

async fn end(commit: Commit, State(plans): State<Table>, Path(id): Path<String>) -> Response {
    let end = async |reads: Reads| {
        let mut plan: Plan = reads.require(&plans, &id).await?;
        plan.ends_at.get_or_insert(reads.now());
        Ok((Transaction::from(plan.save(&plans)?), ()))
    };
    commit.run(end).await
}

/// As in the daily job.
impl Plan {
    fn save(&self, plans: &Table) -> Result<Effects, jiff::Error> {
        let saved = Effects::new().apply(plans.put(self));
        Ok(match self.due()? {
            Some(due) => saved.schedule("tick", due, Tick { id: self.id.clone(), due }),
            None => saved.cancel::<Tick>(&self.id, "tick"),
        })
    }
}

#[derive(Clone, Deserialize)]
struct Settings {
    cents: u64,
    time: Time,
    zone: String,
}

/// Creates or changes the plan `p`, whose first charge is on 31 January.
async fn configure(commit: Commit, State(plans): State<Table>, Json(new): Json<Settings>) -> Response {
    let configure = async |reads: Reads| {
        let old: Option<Plan> = reads.get_item(&plans, "p").await?;
        let (months_charged, ends_at) = old.map_or((0, None), |old| (old.months_charged, old.ends_at));
        let first = jiff::civil::date(2027, 1, 31).to_datetime(new.time);
        let plan = Plan { id: "p".into(), cents: new.cents, first, zone: new.zone, months_charged, ends_at };
        Ok((Transaction::from(plan.save(&plans)?), ()))
    };
    commit.run(configure).await
}

const HOUR: Duration = Duration::from_hours(1);
const DAY: Duration = Duration::from_hours(24);
const BERLIN: &str = "Europe/Berlin";

fn api(env: &Env) -> impl Function {
    let routes = Router::new().route("/", post(configure)).route("/{id}/end", post(end));
    env.router("api", routes.with_state(env.table("PLANS_TABLE", ["id"])))
}

fn billing(env: &Env) -> impl Function {
    let charge = async |due: Message<ChargeDue>| {
        Ok::<_, HandlerError>(HttpCall::idempotent(Request::post("/charges").json(&*due)?, 7 * DAY))
    };
    env.consumer("billing", env.table("PLANS_TABLE", ["id"]))
        .http(env.provider("BANK"))
        .on(renew)
        .on(charge)
}

/// The plan's consumer is behind a second one, whose claims keep every tick alive.
fn system(lag: Duration) -> System {
    let given = Given::new().strict().table("plans", ["id"]).setting("BANK_URL", "https://bank.test");
    with_second_consumer::<Tick>(given.system().function(billing, Subscription::all().delay(lag))).seeds([0, 1])
}

fn send(run: &mut Run, path: &str, body: Value) {
    let request = HttpRequest::post(path, body).key(format!("{path}{}", run.now()));
    assert_eq!(run.request(api, request).status(), 200);
}

fn set(run: &mut Run, cents: u64, time: &str, zone: &str) {
    send(run, "/", json!({"cents": cents, "time": time, "zone": zone}));
}

fn begin(run: &mut Run) {
    run.provider("BANK").idempotent("Idempotency-Key");
    set(run, 900, "02:30", BERLIN);
}

/// Returns month and cents of each charge that the bank has carried out.
fn charged(run: &Run) -> Vec<(i32, u64)> {
    let read = |body| serde_json::from_value(body).map(|due: ChargeDue| (due.month, due.cents)).unwrap();
    let mut charges = Vec::from_iter(run.provider("BANK").carried_out().into_iter().map(|one| read(one.body)));
    charges.sort_unstable();
    charges
}

#[test]
fn it_returns_to_the_31st_and_keeps_its_local_time_when_the_clocks_change() {
    system(Duration::ZERO).run(|run| {
        begin(run);
        run.wait_until("2027-12-01T00:00Z");
        let ticks =
            Vec::from_iter(run.events::<Tick>().iter().map(|tick| tick.due.strftime("%m-%d %R").to_string()));
        assert_eq!(ticks[..4], ["01-31 01:30", "02-28 01:30", "03-31 00:30", "04-30 00:30"]);
        // On 31 October, 02:30 occurs twice.
        assert_eq!(ticks[9..], ["10-31 00:30", "11-30 01:30"]);
        assert_eq!(charged(run), Vec::from_iter((0..11).map(|month| (month, 900))));
    });
}

#[test]
fn each_month_is_charged_once_across_changes_of_time_and_zone_and_outages() {
    for seed in 0..4 {
        system(seed as u32 % 4 * 3 * HOUR).seeds([seed]).run(|run| {
            let mut random = fastrand::Rng::with_seed(seed);
            begin(run);
            for month in 0..11 {
                // The changes surround the time at which the month is due.
                let eve = jiff::civil::date(2027, 1, 31) + month.months() - 1.day();
                run.wait_until(format!("{eve}T06:00Z"));
                for _ in 0..3 {
                    match random.u8(..5) {
                        0 => run.hold_back(4 * DAY),
                        _ => run.wait(random.u32(1..20) * HOUR),
                    }
                    let time = random.choice(["02:30", "18:00"]).unwrap();
                    let zone = random.choice([BERLIN, "Pacific/Kiritimati", "Pacific/Honolulu"]).unwrap();
                    set(run, 900, time, zone);
                }
            }
            run.wait_until("2027-12-20T00:00Z");
            assert_eq!(charged(run), Vec::from_iter((0..11).map(|month| (month, 900))));
        });
    }
}

#[test]
fn a_downgrade_during_a_pending_charge_takes_effect_in_the_next_month() {
    system(Duration::ZERO).run(|run| {
        begin(run);
        run.wait_until("2027-01-31T01:00Z");
        let bank = run.provider("BANK");
        bank.down_for(3 * HOUR).on_send(ProviderResult::ResponseLost);
        run.wait(HOUR);
        assert!(!bank.requests().is_empty() && charged(run).is_empty());

        set(run, 500, "02:30", BERLIN);
        run.wait_until("2027-04-15T00:00Z");
        assert_eq!(charged(run), [(0, 900), (1, 500), (2, 500)]);
    });
}

#[test]
fn a_plan_that_ends_in_an_outage_is_charged_the_months_before_its_end_and_no_later_one() {
    system(HOUR).run(|run| {
        begin(run);
        run.wait_until("2027-01-30T00:00Z");
        run.hold_back(30 * DAY);
        send(run, "/p/end", json!(null));
        run.wait_until("2027-04-15T00:00Z");
        send(run, "/p/end", json!(null));
        run.wait(60 * DAY);
        assert_eq!((charged(run), run.kit().timers().len()), (vec![(0, 900), (1, 900)], 0));
    });
}

#[test]
fn a_plan_that_ends_while_its_tick_waits_still_owes_that_month() {
    system(3 * HOUR).run(|run| {
        begin(run);
        run.wait_until("2027-01-31T02:00Z");
        assert_eq!((run.events::<Tick>().len(), run.events::<ChargeDue>().len()), (1, 0));
        send(run, "/p/end", json!(null));
        run.wait(70 * DAY);
        assert_eq!((charged(run), run.kit().timers().len()), (vec![(0, 900)], 0));
    });
}
