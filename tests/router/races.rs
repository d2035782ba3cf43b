//! `Run::race` finds the races of routes with routes, messages and timers, and the repaired programs pass.

use std::collections::BTreeSet;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Duration;

use axum::Router;
use axum::extract::{Path, State};
use axum::response::Response;
use axum::routing::post;
use oncebox::prelude::*;
use oncebox_testing::{Given, HttpRequest, Run, Subscription, System};
use serde::{Deserialize, Serialize};

const DOCTORS: [&str; 2] = ["ann", "bob"];
const ORDERS: [[&str; 2]; 2] = [["ann", "bob"], ["bob", "ann"]];

/// Says how the functions are written.
#[derive(Debug, Clone, Copy, Default)]
struct Code {
    /// Whether the side of each doctor reads through a checked table.
    is_checked: [bool; 2],
    /// How many other items the side of each doctor reads before and after the one by which it decides.
    other_reads: [(u32, u32); 2],
}

#[derive(Serialize, Deserialize)]
struct SignOff {
    doctor: String,
}
oncebox::event!(SignOff = "SignOff", aggregate "Doctor", id doctor);

#[derive(Default, Deserialize)]
#[serde(default)]
struct Row {
    is_off: bool,
    changes: u32,
}

fn rows(is_checked: bool) -> Table {
    let rows = Table::new("rows", ["pk", "sk"]);
    if is_checked { rows } else { rows.unchecked() }
}

async fn read(reads: &Reads, rows: &Table, id: &str) -> Result<Row, HandlerError> {
    Ok(reads.get_item(rows, (id, "-")).await?.unwrap_or_default())
}

async fn read_others(reads: &Reads, count: u32) -> Result<(), HandlerError> {
    for id in 0..count {
        read(reads, &rows(false), &id.to_string()).await?;
    }
    Ok(())
}

impl Code {
    /// A doctor may sign off while the other is on call.
    async fn sign_off(self, reads: &Reads, doctor: &str) -> Result<Option<oncebox::dynamodb::Write>, HandlerError> {
        let own = usize::from(doctor == DOCTORS[1]);
        let (rows, (before, after)) = (rows(self.is_checked[own]), self.other_reads[own]);
        read_others(reads, before).await?;
        let other = read(reads, &rows, DOCTORS[1 - own]).await?;
        read_others(reads, after).await?;
        Ok((!other.is_off).then(|| rows.item((doctor, "-")).set("is_off", true).or_create()))
    }

    fn api(self, env: &Env) -> impl Function + use<> {
        let routes = Router::new().route("/off/{doctor}", post(off)).route("/plan/{doctor}", post(plan));
        let routes = routes.route("/join", post(join)).route("/archive", post(archive));
        let routes = routes.route("/close", post(close)).route("/move", post(move_unless_closed));
        env.router("api", routes.with_state(self))
    }

    fn system(self, subscription: Subscription) -> System {
        let handle = move |event: Message<SignOff>, reads: Reads| async move {
            let write = self.sign_off(&reads, &event.doctor).await?;
            Ok::<_, HandlerError>(write.into_iter().fold(Effects::new(), Effects::apply))
        };
        let given = Given::new().strict().table("rows", ["pk", "sk"]);
        given.system().function(move |env| env.consumer("rota", ()).on(handle), subscription)
    }
}

async fn off(commit: Commit, State(code): State<Code>, Path(doctor): Path<String>) -> Response {
    let decide = async |reads: Reads| {
        let write = code.sign_off(&reads, &doctor).await?.ok_or(ApiError::new(409, "nobody else is on call"))?;
        Ok((Transaction::new().apply(write), doctor.clone()))
    };
    commit.run(decide).await
}

async fn plan(commit: Commit, Path(doctor): Path<String>) -> Response {
    commit
        .run(async |_| Ok((Transaction::new().schedule("off", Duration::from_hours(1), SignOff { doctor }), ())))
        .await
}

/// Nobody may join a team that is off. Here and in `archive`, `is_checked` says whether the side uses the team's number.
async fn join(commit: Commit, State(code): State<Code>) -> Response {
    let decide = async |reads: Reads| {
        let rows = rows(true);
        if read(&reads, &rows, "team").await?.is_off {
            return Err(ApiError::new(409, "the team is archived"));
        }
        read_others(&reads, code.other_reads[0].1).await?;
        let joined = Transaction::new().apply(rows.item(("team", "member#a")).set("changes", 0).or_create());
        Ok((
            if code.is_checked[0] {
                joined.apply(rows.item(("team", "-")).add("changes", 1).or_create())
            } else {
                joined
            },
            (),
        ))
    };
    commit.run(decide).await
}

/// Only an empty team may be archived.
async fn archive(commit: Commit, State(code): State<Code>) -> Response {
    let decide = async |reads: Reads| {
        let rows = rows(true);
        read_others(&reads, code.other_reads[1].0).await?;
        if code.is_checked[1] {
            read(&reads, &rows, "team").await?;
        }
        if !reads.all::<Row>(rows.unchecked().list("team").begins_with("member#")).await?.is_empty() {
            return Err(ApiError::new(409, "the team has members"));
        }
        Ok((Transaction::new().apply(rows.item(("team", "-")).set("is_off", true).or_create()), ()))
    };
    commit.run(decide).await
}

async fn close(commit: Commit) -> Response {
    commit
        .run(async |_| {
            Ok((Transaction::new().apply(rows(false).item(("ward", "-")).set("is_off", true).or_create()), ()))
        })
        .await
}

/// Is refused at its first read if the ward was closed before. Otherwise, it reads the ward again much later, and marks it.
async fn move_unless_closed(commit: Commit, State(code): State<Code>) -> Response {
    let decide = async |reads: Reads| {
        let rows = rows(code.is_checked[0]);
        if read(&reads, &rows, "ward").await?.is_off {
            return Err(ApiError::new(409, "the ward is closed"));
        }
        read_others(&reads, 8).await?;
        let is_open = !read(&reads, &rows, "ward").await?.is_off;
        read_others(&reads, 1).await?;
        let is_closed = read(&reads, &rows, "ward").await?.is_off;
        Ok((Transaction::new().apply(rows.item(("patient", "-")).set("is_off", is_open && is_closed).or_create()), ()))
    };
    commit.run(decide).await
}

fn to(path: &str) -> HttpRequest {
    HttpRequest::post(path, ()).key(path)
}

fn is_off(run: &Run, id: &str) -> bool {
    run.item("rows", (id, "-"))["is_off"] == true
}

/// Returns the report of a test that fails.
fn failure(system: &System, test: impl FnMut(&mut Run)) -> String {
    *catch_unwind(AssertUnwindSafe(|| system.run(test))).expect_err("the test passed").downcast::<String>().unwrap()
}

/// Expects the race unless both sides are checked, whichever side sends three more reads. The repaired code also gets crashes.
fn is_found(subscription: &Subscription, is_broken: impl Fn(Code, &mut Run) -> bool) {
    let more = [[(0, 0); 2], [(3, 0), (0, 0)], [(0, 3), (0, 0)], [(0, 0), (3, 0)], [(0, 0), (0, 3)]];
    for other_reads in more {
        for is_checked in [[false, false], [true, false], [false, true]] {
            let (code, mut is_found) = (Code { is_checked, other_reads }, false);
            code.system(subscription.clone()).run(|run| is_found = is_found || is_broken(code, run));
            assert!(is_found, "{code:?}");
        }
    }
    for other_reads in &more[..oncebox_tests::case(2, more.len())] {
        let code = Code { is_checked: [true; 2], other_reads: *other_reads };
        code.system(subscription.clone())
            .crash_at_every_request()
            .run(|run| assert!(!is_broken(code, run), "{code:?}"));
    }
}

/// Exactly one doctor must sign off.
fn is_skewed(run: &mut Run) -> bool {
    run.settle();
    assert!(DOCTORS.iter().any(|doctor| is_off(run, doctor)));
    DOCTORS.iter().all(|doctor| is_off(run, doctor))
}

#[test]
fn slow_write_skew_between_two_routes_is_found() {
    for doctors in ORDERS {
        is_found(&Subscription::all(), |code, run| {
            run.race(|env| code.api(env), doctors.map(|doctor| to(&format!("/off/{doctor}"))));
            is_skewed(run)
        });
    }
}

#[test]
fn slow_a_phantom_between_two_routes_is_found() {
    for paths in [["/join", "/archive"], ["/archive", "/join"]] {
        is_found(&Subscription::all(), |code, run| {
            run.race(|env| code.api(env), paths.map(to));
            is_off(run, "team") == run.item("rows", ("team", "member#a")).is_object()
        });
    }
}

#[test]
fn slow_write_skew_between_a_route_and_a_waiting_message_is_found() {
    for subscription in [Subscription::all(), Subscription::all().fifo()] {
        is_found(&subscription, |code, run| {
            run.publish(&SignOff { doctor: "ann".into() });
            run.race(|env| code.api(env), [to("/off/bob")]);
            is_skewed(run)
        });
    }
}

#[test]
fn slow_write_skew_between_a_route_and_a_due_timer_is_found() {
    is_found(&Subscription::all(), |code, run| {
        run.request(|env| code.api(env), to("/plan/bob"));
        run.hold_back(Duration::from_hours(2));
        run.race(|env| code.api(env), [to("/off/ann")]);
        is_skewed(run)
    });
}

/// In the first run, the ward is closed before the other route has read it. That route then never gets to its tenth read.
#[test]
fn a_request_that_the_first_run_refuses_early_is_paused_late_in_another() {
    for paths in [["/close", "/move"], ["/move", "/close"]] {
        let test = |code: Code| {
            move |run: &mut Run| {
                run.race(|env| code.api(env), paths.map(to));
                assert!(!is_off(run, "patient"), "the ward was closed between the last two reads");
            }
        };
        let code = Code::default();
        let report = failure(&code.system(Subscription::all()), test(code));
        assert!(report.contains("the ward was closed between"), "{report}");
        let code = Code { is_checked: [true; 2], ..code };
        code.system(Subscription::all()).run(test(code));
    }
    Code::default().system(Subscription::all()).seeds([0]).run(|run| {
        assert_eq!(run.race(|env| Code::default().api(env), ["/close", "/move"].map(to))[1].status(), 409);
    });
}

#[test]
fn each_request_wins_in_some_order_and_gets_its_own_response() {
    let (code, mut winners) = (Code { is_checked: [true; 2], ..Code::default() }, BTreeSet::new());
    code.system(Subscription::all()).run(|run| {
        let responses = run.race(|env| code.api(env), DOCTORS.map(|doctor| to(&format!("/off/{doctor}"))));
        for (doctor, response) in DOCTORS.into_iter().zip(responses) {
            assert_eq!(
                (response.is_success(), response.body() == doctor.as_bytes()),
                (is_off(run, doctor), is_off(run, doctor))
            );
            winners.extend(response.is_success().then_some(doctor));
        }
    });
    assert_eq!(winners, DOCTORS.into());
}

#[test]
fn a_race_delivers_every_waiting_message_and_fires_no_later_timer() {
    let code = Code::default();
    for subscription in [Subscription::all(), Subscription::all().fifo()] {
        code.system(subscription).run(|run| {
            run.request(|env| code.api(env), to("/plan/bob"));
            (0..3).for_each(|_| run.publish(&SignOff { doctor: "ann".into() }));
            assert!(run.race(|env| code.api(env), []).is_empty());
            let rows = run.items("inbox").into_iter().filter(|row| row["event_type"] == "SignOff");
            assert_eq!((rows.count(), run.events::<SignOff>().len()), (3, 0));
        });
    }
}

#[test]
fn a_failure_names_the_order_and_its_seed_repeats_it() {
    let code = Code { is_checked: [true, false], other_reads: [(3, 0), (0, 0)] };
    let test = |run: &mut Run| {
        run.race(|env| code.api(env), ["/off/ann", "/off/bob"].map(to));
        assert!(!is_skewed(run));
    };
    let report = failure(&code.system(Subscription::all()).seeds(110..150), test);
    for part in ["each route and handler pauses after its request 1, until the earlier ones", "producer[2]: status 200"]
    {
        assert!(report.contains(part), "{report}");
    }
    assert_eq!(failure(&code.system(Subscription::all()).seeds([111]), test), report);
}
