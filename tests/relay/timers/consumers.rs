//! Timers as effects, and their events at a consumer, in the test kit.

use std::time::Duration;

use oncebox::consumer::Consumer;
use oncebox::effect::Change;
use oncebox::event::{Cause, Envelope};
use oncebox::inbox::InboxTable;
use oncebox::prelude::*;
use oncebox::quarantine::Reason;
use oncebox_testing::{Fault, Given, Operation, Scenario, SqsMessage, Subscription, item, number, text};
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::{DAY, HoldEnded, MINUTE, SECOND, ended};

/// Sets the timer of a hold, or cancels it if there is no delay.
#[derive(Clone, Serialize, Deserialize)]
struct Held {
    hold: String,
    delay: Option<Duration>,
    note: String,
}
oncebox::event!(Held = "Held", aggregate "Hold", id hold);

fn held(delay: impl Into<Option<Duration>>) -> Held {
    Held { hold: "h-1".to_owned(), delay: delay.into(), note: String::new() }
}

fn count(name: &str) -> Effects {
    Effects::new().apply(Table::new("counts", ["id"]).item("all").add(name, 1))
}

fn effects(event: &Held) -> Effects {
    match event.delay {
        Some(delay) => count("held").schedule("unpaid", delay, ended(&event.hold, &event.note)),
        None => count("held").cancel::<HoldEnded>(&event.hold, "unpaid"),
    }
}

async fn hold(event: Message<Held>) -> Result<Effects, HandlerError> {
    Ok(effects(&event))
}

/// A note with a number of milliseconds renews the timer.
async fn end(event: Message<HoldEnded>) -> Result<Effects, HandlerError> {
    Ok(match event.note.parse() {
        Ok(millis) => count("ended").schedule("unpaid", Duration::from_millis(millis), HoldEnded::clone(&event)),
        Err(_) => count("ended"),
    })
}

fn holds(env: &Env) -> impl Function {
    env.consumer("holds", ()).on(hold).on(end)
}

fn given() -> Given {
    Given::new().table("counts", ["id"]).put("counts", json!({"id": "all", "ended": 0}))
}

fn scheduled<T>(scenario: &Scenario<T>) -> Envelope {
    Envelope::parse(&scenario.kit().timers()[0].body).unwrap()
}

#[test]
fn a_timer_takes_effect_once_whichever_function_crashes() {
    given().system().function(holds, Subscription::all()).crash_at_every_request().run(|shop| {
        shop.publish(&held(15 * MINUTE));
        shop.settle();
        shop.wait(10 * MINUTE);
        assert_eq!(shop.item("counts", "all")["ended"], 0);
        shop.wait(10 * MINUTE);
        assert_eq!(shop.item("counts", "all")["ended"], 1);
        assert_eq!((shop.events::<HoldEnded>().len(), shop.kit().timers().len()), (1, 0));
    });
}

#[test]
fn the_kit_fires_a_timer_after_an_outage() {
    given().system().function(holds, Subscription::all()).seeds([0]).run(|shop| {
        shop.publish(&held(MINUTE));
        shop.settle();
        shop.kit().store().always(Operation::Query, Fault::Throttled);
        shop.wait(10 * MINUTE);
        shop.kit().store().always(Operation::Query, Fault::Pass);
        assert_eq!(shop.item("counts", "all")["ended"], 0);
        shop.wait(MINUTE);
        assert_eq!(shop.item("counts", "all")["ended"], 1);
    });
}

#[test]
fn a_timer_of_200_days_is_applied() {
    given()
        .function(holds)
        .when(&held(200 * DAY))
        .then_scheduled("unpaid", |event: &HoldEnded, delay| {
            assert_eq!((event.hold.as_str(), delay), ("h-1", 200 * DAY))
        })
        .wait(199 * DAY)
        .then_nothing_emitted()
        .when_timer_fires()
        .then_applied()
        .then_no_timer()
        .republished()
        .then_duplicate();
}

#[test]
fn slow_a_daily_timer_renews_itself_for_three_years() {
    given().system().function(holds, Subscription::all()).seeds([0]).run(|shop| {
        shop.publish(&Held { note: DAY.as_millis().to_string(), ..held(DAY) });
        shop.wait(3 * 365 * DAY + MINUTE);
        assert_eq!(shop.item("counts", "all")["ended"], 3 * 365);
    });
}

/// The handler runs a little after its event's time, so less than a minute is left until the next one.
#[test]
fn a_timer_can_renew_itself_for_every_full_minute() {
    async fn tick(event: Message<HoldEnded>) -> Result<Effects, HandlerError> {
        let next = event.occurred_at().unwrap() + MINUTE;
        Ok(count("ended").schedule("tick", next, HoldEnded::clone(&event)))
    }
    let system = given().system().function(|env| env.consumer("ticks", ()).on(tick), Subscription::all().delay(SECOND));
    system.seeds([0]).run(|shop| {
        shop.publish(&ended("h-1", ""));
        shop.wait(120 * MINUTE);
        assert_eq!(shop.item("counts", "all")["ended"], 120);
    });
}

#[test]
fn a_loop_of_short_timers_is_stopped() {
    given().system().function(holds, Subscription::all()).seeds([0]).run(|shop| {
        shop.publish(&Held { note: "500".to_owned(), ..held(SECOND / 2) });
        shop.wait(DAY);
        assert!(shop.quarantined()[0].detail.contains("endless loop"));
        assert_eq!(shop.item("counts", "all")["ended"], 99);
    });
}

#[test]
fn a_copy_of_the_cause_does_not_bring_back_a_cancelled_timer() {
    let cause = || SqsMessage::new(&held(MINUTE)).id("cause");
    let scenario = given().function(holds).when(cause()).when(&held(None)).then_applied().then_no_timer();
    scenario.when(cause()).then_duplicate().wait(DAY).then_nothing_written();
}

#[test]
fn the_event_inherits_from_its_cause_and_only_a_short_timer_counts_hops() {
    for (delay, hops) in [(SECOND / 2, 1), (SECOND, 0)] {
        let trace = "0af7651916cd43dd8448eb211c80319c";
        let traceparent = Some(format!("00-{trace}-b7ad6b7169203331-01"));
        let cause = Cause { traceparent, correlation_id: Some("c-1".to_owned()), causation_id: None };
        let message = SqsMessage::new(&held(delay)).id("e-1").cause(cause).extension("tenant", "t-1");
        given().function(holds).when(message).wait(delay).then_emitted(|_: &HoldEnded, event| {
            assert_eq!((event.hops, event.extensions.get("tenant")), (hops, Some("t-1")));
            assert_eq!(event.cause.correlation_id.as_deref(), Some("c-1"));
            assert_eq!(event.cause.causation_id.as_deref(), Some("e-1"));
            assert!(event.cause.traceparent.as_ref().unwrap().contains(trace));
        });
    }
}

#[test]
fn a_chain_that_has_used_all_its_hops_can_continue_with_a_timer() {
    let mut event = Envelope::new("/test", "1", Held::TYPE, &held(MINUTE)).unwrap();
    event.hops = 100;
    given().function(holds).when(SqsMessage::body(event.to_json().unwrap())).then_applied();
}

#[test]
fn a_mistake_in_the_deployment_is_retried_and_an_invalid_timer_is_quarantined() {
    for (setting, value, problem) in [
        ("TIMERS_TABLE", "", "set TIMERS_TABLE"),
        ("TIMERS_TABLE", "missing", "check that all of them exist"),
        ("OUTBOX_TABLE", "", "the handler changes a timer, but the consumer has no outbox"),
        ("ROUTES", r#"{"Other": ["https://q"]}"#, "has no route"),
    ] {
        given().setting(setting, value).function(holds).when(&held(DAY)).then_transient(problem).then_nothing_written();
    }
    given().function(holds).when(&held(Duration::MAX)).then_quarantined(Reason::Permanent, "100 years").then_no_timer();
}

#[test]
fn a_consumer_that_has_lost_the_handler_retries_the_event() {
    let rolled_back = given().function(|env| env.consumer("holds", ()).on(hold));
    rolled_back.when(&held(DAY)).when_timer_fires().then_transient("no handler");
}

#[test]
fn additions_share_a_transaction_also_if_they_change_the_same_timer() {
    let event = |number: u32| {
        let delay = (!number.is_multiple_of(3)).then_some(DAY);
        SqsMessage::new(&Held { hold: (number % 10).to_string(), ..held(delay) })
    };
    let scenario = given().function(holds).when_batch((0..40).map(event)).then_applied();
    let calls = scenario.kit().store().calls();
    assert!(calls.iter().all(|call| call.result.as_deref() == Some("ok")), "{calls:?}");
    let transactions = calls.iter().filter(|call| call.operation == Operation::Transact);
    assert_eq!(transactions.count(), 1);
    scenario.then_has("counts", "all", json!({"held": 40}));
}

#[test]
fn a_change_sets_its_timer_once_and_a_replay_sets_a_copy() {
    async fn change(event: Message<Held>) -> Result<Change, HandlerError> {
        let change = Change::once("counts", item([("id", text("all"))])).add("held", number(1));
        Ok(match event.delay {
            Some(delay) => change.schedule("unpaid", delay, ended("h-1", "")),
            None => change.cancel::<HoldEnded>("h-1", "unpaid"),
        })
    }
    let scenario = given().function(|env| env.consumer("holds", ()).remember_in_items_only().on(change));
    let scenario = scenario.when(&held(DAY)).then_applied().redelivered().then_duplicate().then_nothing_written();
    let first = scheduled(&scenario).id;
    scenario.kit().memory().put_value("counts", json!({"id": "all"}));
    let scenario = scenario.wait(MINUTE).republished().then_applied();
    assert_eq!(scheduled(&scenario).id, first);
    scenario.when(&held(None)).then_applied().then_no_timer();
}

#[test]
fn the_effects_of_a_call_can_set_a_timer() {
    async fn call(event: Message<Held>) -> Result<HttpCall, HandlerError> {
        let event = Held::clone(&event);
        Ok(HttpCall::idempotent(Request::post("/holds"), DAY).then(move |_, _| std::future::ready(Ok(effects(&event)))))
    }
    let scenario = given().setting("SHOP_URL", "https://shop.test");
    let scenario = scenario.function(|env| env.consumer("holds", ()).http(env.provider("SHOP")).on(call));
    scenario.when(&held(DAY)).then_applied().then_scheduled("unpaid", |_: &HoldEnded, delay| assert_eq!(delay, DAY));
}

/// The keys of a timer have the same names as those of an inbox of format 1.
#[test]
fn a_consumer_with_an_inbox_of_format_1_has_timers() {
    let scenario = given().table("old-inbox", ["pk", "sk"]).consumer(|kit| {
        let consumer = Consumer::new("holds", kit.database()).inbox_in(InboxTable::new("old-inbox"));
        consumer.quarantine("quarantine").outbox(kit.outbox()).on(hold).on(end).build()
    });
    scenario.when(&held(DAY)).then_applied().when_timer_fires().then_applied().redelivered().then_duplicate();
}

#[test]
fn a_function_can_have_its_own_table_called_timers() {
    async fn note(event: Message<Held>, table: Table) -> Result<Effects, HandlerError> {
        Ok(Effects::new().apply(table.item(&event.hold).add("seen", 1).or_create()))
    }
    let scenario = Given::new().function(|env| env.consumer("own", env.table("TIMERS_TABLE", ["id"])).on(note));
    scenario.when(&held(None)).then_applied().then_has("timers", "h-1", json!({"seen": 1}));
}

#[test]
fn the_kit_reaches_the_earliest_and_the_latest_due_time() {
    for delay in [Duration::from_nanos(1), 99 * 365 * DAY] {
        given().function(holds).when(&held(delay)).when_timer_fires().then_applied();
        given().system().function(holds, Subscription::all()).seeds([0]).run(|shop| {
            shop.publish(&held(delay));
            shop.wait(delay + MINUTE);
            assert_eq!(shop.item("counts", "all")["ended"], 1);
        });
    }
}
