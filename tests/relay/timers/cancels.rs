//! A cancel or a move while the timer's event waits in its queue, as users meet it in the test kit.

use std::time::Duration;

use axum::Router;
use axum::routing::post;
use oncebox::http::Response;
use oncebox::prelude::*;
use oncebox_testing::{Given, HttpRequest, Run, Subscription, System};
use serde_json::json;

use super::{DAY, HoldEnded, MINUTE, SECOND, ended};

const MONTH: Duration = Duration::from_hours(30 * 24);

fn charge(consumer: &str) -> Effects {
    Effects::new().apply(Table::new("plans", ["id"]).item("a").add(consumer, 1).or_create())
}

fn renew(event: &Message<HoldEnded>) -> Effects {
    charge("renewals").schedule("renew", event.occurred_at().unwrap() + MONTH, ended("a", ""))
}

fn renewals(env: &Env) -> impl Function {
    env.consumer("renewals", ()).on(async |event: Message<HoldEnded>| Ok(renew(&event)))
}

fn renewals_with_call(env: &Env) -> impl Function {
    env.consumer("renewals", ()).http(env.provider("BANK")).on(async |event: Message<HoldEnded>| {
        let call = HttpCall::idempotent(Request::post("/charges"), DAY);
        Ok(call.then(move |_, _| std::future::ready(Ok(renew(&event)))))
    })
}

fn invoices(env: &Env) -> impl Function {
    env.consumer("invoices", ()).on(async |_: Message<HoldEnded>| Ok(charge("invoices")))
}

fn api(env: &Env) -> impl Function {
    let set = async |commit: Commit| {
        commit.run(async |_| Ok((Transaction::new().schedule("renew", MONTH, ended("a", "")), "set"))).await
    };
    let cancel = async |commit: Commit| {
        commit.run(async |_| Ok((Transaction::new().cancel::<HoldEnded>("a", "renew"), "cancelled"))).await
    };
    env.router("api", Router::new().route("/set", post(set)).route("/cancel", post(cancel)))
}

fn given() -> Given {
    let given = Given::new().strict().setting("BANK_URL", "https://bank.test");
    given.table("plans", ["id"]).put("plans", json!({"id": "a", "renewals": 0, "invoices": 0}))
}

fn system() -> System {
    given().system().seeds([0, 1, 2])
}

fn after(delay: Duration) -> Subscription {
    Subscription::all().delay(delay)
}

fn post_to(run: &mut Run, path: &str, key: &str) {
    assert_eq!(run.request(api, HttpRequest::post(path, ()).key(key)).status(), 200);
}

/// Sets the timer, and waits until half a minute after it has fired.
fn fire(run: &mut Run) {
    post_to(run, "/set", "first");
    run.wait(MONTH + 30 * SECOND);
}

fn charges(run: &Run) -> [u64; 2] {
    ["renewals", "invoices"].map(|name| run.item("plans", "a")[name].as_u64().unwrap())
}

#[test]
fn a_renewal_that_is_cancelled_in_its_queue_charges_nothing() {
    system().function(renewals, after(MINUTE)).function(invoices, after(MINUTE)).run(|run| {
        fire(run);
        post_to(run, "/cancel", "k");
        run.wait(365 * DAY);
        assert_eq!((charges(run), run.kit().timers().len()), ([0, 0], 0));
    });
}

#[test]
fn a_timer_that_is_moved_in_its_queue_takes_effect_only_at_the_new_time() {
    system().function(invoices, after(MINUTE)).run(|run| {
        fire(run);
        post_to(run, "/set", "second");
        run.wait(MONTH - MINUTE);
        assert_eq!(charges(run), [0, 0]);
        run.wait(DAY);
        assert_eq!(charges(run), [0, 1]);
    });
}

#[test]
fn a_cancel_ends_a_timer_that_catches_up() {
    system().function(renewals, after(MINUTE)).run(|run| {
        post_to(run, "/set", "first");
        run.hold_back(3 * MONTH + DAY);
        run.wait(2 * MINUTE + 30 * SECOND);
        assert_eq!(charges(run), [2, 0]);
        post_to(run, "/cancel", "k");
        run.wait(365 * DAY);
        assert_eq!(charges(run), [2, 0]);
    });
}

#[test]
fn a_cancelled_timer_makes_no_call() {
    system().function(renewals_with_call, after(MINUTE)).run(|run| {
        fire(run);
        post_to(run, "/cancel", "k");
        run.wait(365 * DAY);
        assert_eq!((charges(run), run.provider("BANK").requests().len()), ([0, 0], 0));
    });
}

#[test]
fn a_cancel_after_another_consumers_claim_keeps_that_tick_and_ends_the_timer() {
    system().function(renewals, after(MINUTE)).function(invoices, Subscription::all()).run(|run| {
        fire(run);
        assert_eq!(charges(run), [0, 1]);
        post_to(run, "/cancel", "k");
        run.wait(365 * DAY);
        assert_eq!((charges(run), run.kit().timers().len()), ([1, 1], 0));
    });
}

#[test]
fn a_cancel_while_the_call_is_pending_keeps_that_tick_and_ends_the_timer() {
    let system = given().system().seeds([0]);
    system.function(renewals_with_call, Subscription::all()).function(invoices, after(MINUTE)).run(|run| {
        run.provider("BANK").always(|_| Response::new(500, ""));
        fire(run);
        assert_eq!((charges(run), run.items("pending-calls").len()), ([0, 0], 1));
        post_to(run, "/cancel", "k");
        run.provider("BANK").always(|_| Response::new(200, ""));
        run.wait(365 * DAY);
        assert_eq!((charges(run), run.kit().timers().len()), ([1, 1], 0));
    });
}

#[test]
fn two_consumers_get_every_tick_of_a_timer_that_one_sets_again() {
    system().function(renewals, Subscription::all()).function(invoices, after(MINUTE)).run(|run| {
        fire(run);
        run.wait(2 * MONTH + DAY);
        assert_eq!(charges(run), [3, 3]);
    });
}

#[test]
fn a_consumer_cannot_cancel_a_tick_that_another_has_just_set_again() {
    fn ends(env: &Env) -> impl Function {
        env.consumer("ends", ()).on(async |_: Message<HoldEnded>| Ok(Effects::new().cancel::<HoldEnded>("a", "renew")))
    }
    for (renews_after, ends_after, ticks, timers) in [(Duration::ZERO, MINUTE, 3, 1), (MINUTE, Duration::ZERO, 1, 0)] {
        system().function(renewals, after(renews_after)).function(ends, after(ends_after)).run(|run| {
            fire(run);
            run.wait(2 * MONTH + DAY);
            assert_eq!((charges(run), run.kit().timers().len()), ([ticks, 0], timers));
        });
    }
}

#[test]
fn in_a_race_with_a_cancel_both_consumers_apply_the_event_or_neither_does() {
    let mut results = std::collections::BTreeSet::new();
    given().system().function(renewals_with_call, Subscription::all()).function(invoices, Subscription::all()).run(
        |run| {
            post_to(run, "/set", "first");
            run.hold_back(MONTH + SECOND);
            run.race(api, [HttpRequest::post("/cancel", ()).key("k")]);
            run.wait(3 * MONTH);
            assert_eq!(run.provider("BANK").requests().len() as u64, charges(run)[0]);
            results.insert(charges(run));
        },
    );
    assert_eq!(results, [[0, 0], [1, 1]].into());
}

#[test]
fn a_cancelled_plan_whose_call_is_pending_does_not_replace_the_new_plan() {
    fn plans(env: &Env) -> impl Function {
        let route = |transaction: fn() -> Transaction| {
            post(async move |commit: Commit| commit.run(async |_| Ok((transaction(), ()))).await)
        };
        let routes = Router::new()
            .route("/gold", route(|| Transaction::new().schedule("renew", 60 * MINUTE, ended("a", "gold"))))
            .route("/cancel", route(|| Transaction::new().cancel::<HoldEnded>("a", "renew")))
            .route("/basic", route(|| Transaction::new().schedule("renew", 10 * DAY, ended("a", "basic"))));
        env.router("api", routes)
    }
    fn billing(env: &Env) -> impl Function {
        env.consumer("billing", ()).http(env.provider("BANK")).on(async |event: Message<HoldEnded>| {
            let call = HttpCall::idempotent(Request::post("/charges").json(&*event)?, DAY);
            Ok(call.then(async move |_, _| Ok(charge(&event.note).schedule("renew", MONTH, HoldEnded::clone(&event)))))
        })
    }
    // The new plan's timer continues this series, so nobody needs to check it.
    let given = given().setting("ALLOW_MISTAKES", "timer-left-out");
    given.system().seeds([0]).function(billing, Subscription::all()).run(|run| {
        run.provider("BANK").always(|_| Response::new(500, ""));
        run.request(plans, HttpRequest::post("/gold", ()).key("k1"));
        run.wait(120 * MINUTE);
        run.request(plans, HttpRequest::post("/cancel", ()).key("k2"));
        run.request(plans, HttpRequest::post("/basic", ()).key("k3"));
        run.provider("BANK").always(|_| Response::new(200, ""));
        run.wait(50 * DAY - 60 * MINUTE);
        assert_eq!(["gold", "basic"].map(|plan| run.item("plans", "a")[plan].clone()), [1, 2]);
    });
}

/// Sets the timer to fire in `delay`, with a note.
fn set_timer(run: &mut Run, delay: Duration, note: &str) {
    run.call(async |kit| {
        kit.outbox().commit(Transaction::new().schedule("renew", delay, ended("a", note))).await.unwrap()
    });
}

fn charged(run: &Run) -> Vec<serde_json::Value> {
    run.provider("BANK").carried_out().iter().map(|charge| charge.body["note"].clone()).collect()
}

#[test]
fn the_last_instalment_does_not_cancel_the_next_purchase() {
    fn billing(env: &Env) -> impl Function {
        env.consumer("billing", ()).http(env.provider("BANK")).on(async |event: Message<HoldEnded>| {
            let call = HttpCall::idempotent(Request::post("/charges").json(&*event)?, DAY);
            Ok(call.then(async move |_, _| match event.note.as_str() {
                "last" => Ok(charge("renewals").cancel::<HoldEnded>("a", "renew")),
                _ => Ok(charge("renewals").schedule("renew", MONTH, ended("a", "last"))),
            }))
        })
    }
    given().system().seeds([0]).function(billing, Subscription::all()).run(|run| {
        run.provider("BANK").idempotent("Idempotency-Key").down_for(120 * MINUTE);
        set_timer(run, Duration::ZERO, "last");
        run.wait(60 * MINUTE);
        set_timer(run, MONTH, "first");
        run.wait(12 * MONTH);
        assert_eq!(charged(run), ["last", "first", "last"]);
    });
}

#[test]
fn a_then_that_writes_an_item_and_loses_its_schedule_commits_and_rings_the_alarm() {
    for writes in [true, false] {
        let renew = move |event: Message<HoldEnded>| async move {
            let next = move || {
                if writes { charge("renewals") } else { Effects::new() }.schedule("renew", MONTH, ended("a", "next"))
            };
            let call =
                HttpCall::idempotent(Request::post("/charges").json(&*event)?, DAY).then(async move |_, _| Ok(next()));
            Ok::<_, HandlerError>((event.note == "due").then_some(call))
        };
        let billing = move |env: &'static Env| env.consumer("billing", ()).http(env.provider("BANK")).on(renew);
        let (log, _guard) = oncebox_tests::Capture::start("info");
        let given = Given::new().setting("BANK_URL", "https://bank.test").table("plans", ["id"]);
        given.system().seeds([0]).function(billing, Subscription::all()).run(|run| {
            run.provider("BANK").idempotent("Idempotency-Key").down_for(60 * MINUTE);
            set_timer(run, Duration::ZERO, "due");
            run.wait(10 * MINUTE);
            set_timer(run, 3 * DAY, "postponed");
            run.wait(100 * DAY);
            assert_eq!((charged(run).len(), run.item("plans", "a").is_object()), (1, writes));
            assert_eq!(run.mistakes(), Vec::from_iter(writes.then_some("timer-left-out")));
        });
        assert_eq!(log.text().contains(r#""Mistakes":1"#), writes);
    }
}
