//! A handler or a `.then` says when its event is tried again.

use std::time::Duration;

use oncebox::call::{CallError, ClientCall};
use oncebox::prelude::*;
use oncebox::quarantine::Reason;
use oncebox_testing::{Given, SqsMessage, Subscription};
use oncebox_tests::Paid;
use serde_json::json;

use crate::results::paid;

const HOUR: u32 = 3600;

fn later(seconds: u32) -> HandlerError {
    HandlerError::retry_after(Duration::from_secs(seconds.into()), "the shop is closed")
}

#[test]
fn the_next_delivery_waits_in_both_kinds_of_queue_and_for_every_type_of_error() {
    for (asked, delay) in [(HOUR, HOUR), (u32::MAX, 10 * HOUR)] {
        for is_fifo in [false, true] {
            let given = || if is_fifo { Given::new().fifo() } else { Given::new() };
            let own = move |_: Message<Paid>| async move { Err::<Effects, _>(later(asked)) };
            let boxed = move |_: Message<Paid>| async move { Err::<Effects, Error>(later(asked).into()) };
            let wrapped = move |_: Message<Paid>| async move {
                Err::<Effects, _>(anyhow::Error::from(later(asked)).context("at night"))
            };
            for scenario in [
                given().function(|env| env.consumer("shop", ()).on(own)),
                given().function(|env| env.consumer("shop", ()).try_on(boxed)),
                given().function(|env| env.consumer("shop", ()).try_on(wrapped)),
            ] {
                scenario
                    .when(SqsMessage::from(&paid()))
                    .then_transient("the shop is closed")
                    .then_retry_delay(delay..=delay);
            }
        }
    }
}

#[test]
fn it_ends_with_the_retry_window() {
    for (hours, subscription) in [(1, Subscription::all()), (9, Subscription::all()), (9, Subscription::all().fifo())] {
        let waits = move |_: Message<Paid>| async move { Err::<Effects, _>(later(hours * HOUR)) };
        Given::new().system().function(move |env| env.consumer("shop", ()).on(waits), subscription).seeds([0]).run(
            |run| {
                run.publish(&paid());
                run.wait(Duration::from_hours(47));
                assert!(run.quarantined().is_empty());
                run.wait(Duration::from_hours(1 + u64::from(hours)));
                assert_eq!(run.quarantined()[0].reason, Reason::Exhausted);
            },
        );
    }
}

#[test]
fn a_pause_of_the_consumer_does_not_end_it() {
    let wire = |env: &'static Env| env.consumer("shop", ()).on(async |_: Message<Paid>| Err::<Effects, _>(later(HOUR)));
    Given::new().system().function(wire, Subscription::all()).seeds([0]).run(|run| {
        run.publish(&paid());
        run.wait(Duration::ZERO);
        run.hold_back(Duration::from_hours(72));
        run.wait(Duration::from_hours(2));
        assert!(run.quarantined().is_empty());
        run.wait(Duration::from_hours(48));
        assert_eq!(run.quarantined()[0].reason, Reason::Exhausted);
    });
}

#[test]
fn a_then_uses_its_event_and_its_table_without_clones_and_can_wait_too() {
    #[derive(serde::Deserialize)]
    struct Receipt {}
    let handler = async |event: Message<Paid>, receipts: Table| {
        let call = HttpCall::idempotent(Request::post("/receipts"), Duration::from_hours(24));
        Ok::<_, HandlerError>(call.then(async move |response, reads| {
            if reads.get_item::<Receipt>(&receipts, &event.account).await?.is_none() {
                return Err(later(HOUR));
            }
            Ok(Effects::new().apply(receipts.item(&event.account).set("status", response.status())))
        }))
    };
    let given = Given::new().table("receipts", ["id"]).setting("MAIL_URL", "https://mail.test");
    let scenario = given
        .function(|env| env.consumer("mail", Table::new("receipts", ["id"])).http(env.provider("MAIL")).on(handler));
    scenario.kit().provider("MAIL").always(|_| Response::new(201, ""));
    let scenario = scenario.when(&paid()).then_retry_delay(HOUR..=HOUR);
    scenario.kit().memory().put_value("receipts", json!({"id": "a"}));
    scenario.retried().then_applied().then_has("receipts", "a", json!({"status": 201}));
}

#[test]
fn a_call_keeps_the_delay_of_its_client_its_check_and_its_credentials() {
    let given = || Given::new().setting("MAIL_URL", "https://mail.test");
    let errors: [fn() -> CallError; 2] =
        [|| later(HOUR).into(), || CallError::not_executed("the shop is closed").retry_after(Duration::from_hours(1))];
    let mail = || HttpCall::idempotent(Request::post("/mails"), Duration::from_hours(24));
    let plain = move |_: Message<Paid>| async move { Ok::<_, HandlerError>(mail()) };
    let mut scenarios = vec![
        given().function(|env| {
            env.consumer("mail", ()).http(env.provider("MAIL").credentials(async || Err(later(HOUR)))).on(plain)
        }),
        given().function(|env| {
            env.consumer("mail", ()).http(env.provider("MAIL").secret_query("key", async || Err(later(HOUR)))).on(plain)
        }),
    ];
    for error in errors {
        let client = move |_: Message<Paid>| async move {
            Ok::<_, HandlerError>(ClientCall::not_idempotent("chat", OnUnknown::SendAgain, move || async move {
                Err::<(), _>(error())
            }))
        };
        let checked =
            move |_: Message<Paid>| async move { Ok::<_, HandlerError>(mail().check_response(move |_| Err(error()))) };
        scenarios.push(given().function(|env| env.consumer("chat", ()).on(client)));
        scenarios.push(given().function(|env| env.consumer("mail", ()).http(env.provider("MAIL")).on(checked)));
    }
    for scenario in scenarios {
        scenario.when(&paid()).then_transient("the shop is closed").then_retry_delay(HOUR..=HOUR);
    }
}
