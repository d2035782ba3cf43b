//! `emit_at`: timers without a name, which no later commit replaces.

use std::future::ready;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use axum::Router;
use axum::routing::post;
use oncebox::effect::Change;
use oncebox::outbox::CommitError;
use oncebox::prelude::*;
use oncebox_testing::{Given, HttpRequest, Subscription, System, item, number, text};
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::{DAY, HoldEnded, MINUTE, World, ended, event_of};

#[derive(Serialize, Deserialize)]
struct Opened {
    hold: String,
}
oncebox::event!(Opened = "Opened", aggregate "Hold", id hold);

fn system() -> System {
    Given::new().strict().table("days", ["id"]).put("days", json!({"id": "a", "closed": 0})).system()
}

fn count() -> Effects {
    Effects::new().apply(Table::new("days", ["id"]).item("a").add("closed", 1))
}

fn days(env: &Env) -> impl Function {
    env.consumer("days", ()).on(async |_: Message<HoldEnded>| Ok(count()))
}

fn api(env: &Env) -> impl Function {
    let open = async |commit: Commit| {
        commit.run(async |_| Ok((Transaction::new().emit_at(600 * MINUTE, ended("a", "")), ()))).await
    };
    env.router("api", Router::new().route("/open", post(open)))
}

#[test]
fn each_day_is_closed_after_an_outage() {
    let is_down = Arc::new(AtomicBool::new(true));
    let close = async |_: Message<HoldEnded>, is_down: Arc<AtomicBool>| {
        if is_down.load(Ordering::SeqCst) { Err(HandlerError::transient("the ledger is down")) } else { Ok(count()) }
    };
    let state = Arc::clone(&is_down);
    let consumer = move |env: &Env| env.consumer("days", Arc::clone(&state)).on(close);
    system().seeds([0]).function(consumer, Subscription::all()).run(|run| {
        is_down.store(true, Ordering::SeqCst);
        run.request(api, HttpRequest::post("/open", ()).key("monday"));
        run.wait(DAY);
        run.request(api, HttpRequest::post("/open", ()).key("tuesday"));
        is_down.store(false, Ordering::SeqCst);
        run.wait(DAY);
        assert_eq!(run.item("days", "a")["closed"], 2);
    });
}

#[test]
fn a_repeated_request_and_a_crash_at_every_request_add_no_effect() {
    system().function(days, Subscription::all()).crash_at_every_request().run(|run| {
        (0..2).for_each(|_| drop(run.request(api, HttpRequest::post("/open", ()).key("monday"))));
        run.wait(DAY);
        assert_eq!(run.item("days", "a")["closed"], 1);
    });
}

#[test]
fn slow_equal_ones_of_one_handler_all_fire_whatever_it_returns() {
    let one = |due: Duration| Effects::new().emit_at(due, ended("a", ""));
    for due in [Duration::ZERO, DAY] {
        let joined = move |_: Message<Opened>| ready(Ok(one(due).and(one(due))));
        let change = move |_: Message<Opened>| {
            let change = Change::once("days", item([("id", text("a"))])).add("opened", number(1));
            ready(Ok(change.emit_at(due, ended("a", "")).emit_at(due, ended("a", ""))))
        };
        let systems = [
            system().function(move |env| env.consumer("opens", ()).on(joined), ["Opened"]),
            system().function(move |env| env.consumer("opens", ()).on(change), ["Opened"]),
        ];
        for system in systems {
            system.function(days, ["HoldEnded"]).seeds([0, 1]).crash_at_every_request().run(|run| {
                run.publish(&Opened { hold: "a".into() });
                run.wait(2 * DAY);
                assert_eq!(run.item("days", "a")["closed"], 2);
            });
        }
    }
}

#[tokio::test(start_paused = true)]
async fn an_operator_reaches_it_by_the_id_of_its_event() {
    let world = World::new();
    world.commit(Transaction::new().emit_at(DAY, ended("h", "fired")).emit_at(2 * DAY, ended("h", "cancelled"))).await;
    let timers = world.timers();
    let listed = timers.list(None, 10).await.unwrap().timers;
    assert!(listed.len() == 2 && listed.iter().all(|timer| timer.name == timer.event_id));

    let second = timers.get("Hold#h", "HoldEnded", &listed[1].event_id).await.unwrap().unwrap();
    assert!(timers.cancel(&second, world.deadline()).await.unwrap());
    assert!(timers.fire_now(&listed[0], world.deadline()).await.unwrap());
    world.run().await;
    assert_eq!((world.fired(), world.waiting()), (vec!["fired".to_owned()], 0));
    assert_eq!(event_of(&world.memory.items("outbox")[0]).id, listed[0].name);
}

#[tokio::test(start_paused = true)]
async fn an_empty_name_is_still_refused_beside_it() {
    let both = Transaction::new().schedule("", DAY, ended("h", "")).emit_at(DAY, ended("h", ""));
    assert!(matches!(World::new().outbox().commit(both).await, Err(CommitError::Invalid(_))));
}
