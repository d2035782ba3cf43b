use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use futures::FutureExt;
use oncebox::http::{Transport, TransportError};
use oncebox::prelude::*;
use oncebox_testing::{Given, ProviderResult, ScriptedTransport, Subscription, System};
use serde::{Deserialize, Serialize};
use serde_json::json;

fn bank() -> ScriptedTransport {
    let bank = ScriptedTransport::default();
    bank.idempotent("Idempotency-Key");
    bank
}

/// Sends a request for each key, which is also its body, and returns what comes back. An empty key is left out.
fn send<const N: usize>(bank: &ScriptedTransport, keys: [&str; N]) -> [String; N] {
    keys.map(|key| {
        let mut request =
            reqwest::Request::new(reqwest::Method::POST, "https://bank.test/pay".parse().unwrap());
        *request.body_mut() = Some(key.to_owned().into());
        if !key.is_empty() {
            request.headers_mut().insert("idempotency-key", key.parse().unwrap());
        }
        match bank.send(request, 0).now_or_never() {
            Some(Ok(answer)) => format!("{}{}", answer.status(), String::from_utf8_lossy(answer.body())),
            Some(Err(TransportError::NotSent(_))) => "not sent".into(),
            Some(Err(_)) => "lost".into(),
            None => "hangs".into(),
        }
    })
}

fn done(bank: &ScriptedTransport) -> Vec<String> {
    bank.carried_out().iter().map(|done| done.body.as_str().unwrap().to_owned()).collect()
}

/// Answers with a new id each time.
fn numbered() -> impl Fn(&reqwest::Request) -> Response {
    let last = AtomicU32::new(0);
    move |_| Response::new(200, format!(" c-{}", last.fetch_add(1, Ordering::Relaxed) + 1))
}

#[test]
fn a_repeat_gets_the_first_answer_and_is_not_carried_out() {
    let bank = bank();
    bank.always(numbered());
    assert_eq!(send(&bank, ["a", "b", "a", "b", "c"]), ["200 c-1", "200 c-2", "200 c-1", "200 c-2", "200 c-3"]);
    assert_eq!(done(&bank), ["a", "b", "c"]);
    assert_eq!(bank.requests().len(), 5);
}

#[test]
fn a_rejection_is_repeated_too_and_no_repeat_takes_the_answer_of_another_key() {
    let bank = bank();
    bank.on_send(Response::new(201, "")).on_send(Response::new(402, ""));
    assert_eq!(send(&bank, ["a", "a", "b", "b", "c"]), ["201", "201", "402", "402", "200"]);
    assert_eq!(done(&bank), ["a", "c"]);
}

#[test]
fn a_temporary_failure_is_not_remembered_and_can_also_hit_a_repeat() {
    for status in [401, 403, 408, 409, 425, 429, 500, 503] {
        let (bank, failure) = (bank(), Response::new(status, ""));
        bank.on_send(ProviderResult::NotSent).on_send(failure.clone()).always(numbered());
        assert_eq!(send(&bank, ["a", "a"]), ["not sent", &status.to_string()]);
        assert!(done(&bank).is_empty());

        assert_eq!(send(&bank, ["a"]), ["200 c-1"]);
        bank.on_send(failure).on_send(ProviderResult::ResponseLost);
        assert_eq!(send(&bank, ["a", "a", "a"]), [&status.to_string(), "lost", "200 c-1"]);
        assert_eq!(done(&bank), ["a"]);
    }
}

#[test]
fn a_lost_answer_is_carried_out_at_once_and_its_repeat_gets_it() {
    for (failure, seen) in [(ProviderResult::ResponseLost, "lost"), (ProviderResult::Hangs, "hangs")] {
        let bank = bank();
        bank.on_send(failure).always(numbered());
        assert_eq!(send(&bank, ["a"]), [seen]);
        assert_eq!(done(&bank), ["a"]);
        assert_eq!(send(&bank, ["b", "a"]), ["200 c-2", "200 c-1"]);
        assert_eq!(done(&bank), ["a", "b"]);
    }
}

#[test]
fn a_lost_answer_can_be_a_scripted_rejection() {
    let bank = bank();
    bank.on_send(ProviderResult::ResponseLost).on_send(Response::new(503, ""));
    bank.on_send(Response::new(402, ""));
    assert_eq!(send(&bank, ["a"]), ["lost"]);
    assert!(done(&bank).is_empty());
    assert_eq!(send(&bank, ["a", "a", "b"]), ["503", "402", "200"]);
}

#[test]
fn a_provider_that_loses_every_answer_carries_out_a_key_once_unless_it_rejects_it() {
    for (status, carried_out) in [(201, 1), (402, 0)] {
        let bank = bank();
        bank.always(|_| ProviderResult::ResponseLost);
        assert_eq!(send(&bank, ["a", "a"]), ["lost", "lost"]);
        assert_eq!(done(&bank), ["a"]);
        bank.always(move |_| Response::new(status, ""));
        assert_eq!(send(&bank, ["a"]), [status.to_string()]);
        assert_eq!(done(&bank).len(), carried_out);
    }
}

#[test]
fn without_a_key_in_the_providers_header_every_request_is_carried_out() {
    let with_own_header = ScriptedTransport::default();
    with_own_header.idempotent("PayPal-Request-Id");
    for (bank, key) in [(bank(), ""), (with_own_header, "a"), (ScriptedTransport::default(), "a")] {
        bank.on_send(ProviderResult::ResponseLost).always(numbered());
        assert_eq!(send(&bank, [key; 3]), ["lost", "200 c-1", "200 c-2"]);
        assert_eq!(done(&bank).len(), 3);
    }
}

#[derive(Serialize, Deserialize)]
struct ChargeDue {
    invoice: String,
    cents: u64,
}
oncebox::event!(ChargeDue = "ChargeDue", aggregate "Invoice", id invoice);

fn billing() -> System {
    async fn charge(due: Message<ChargeDue>) -> Result<HttpCall, HandlerError> {
        Ok(HttpCall::idempotent(Request::post("/charges").json(&*due)?, Duration::from_hours(24)))
    }
    let wire = |env: &'static Env| env.consumer("billing", ()).http(env.provider("BANK")).on(charge);
    let given = Given::new().strict().setting("BANK_URL", "https://bank.test");
    given.system().function(wire, Subscription::all())
}

#[test]
fn a_charge_is_carried_out_once_after_an_outage() {
    oncebox_tests::case(billing().seeds([0]), billing()).crash_at_every_request().run(|shop| {
        let bank = shop.provider("BANK");
        bank.idempotent("Idempotency-Key").down_for(Duration::from_mins(1));
        bank.on_send(ProviderResult::ResponseLost);
        shop.publish(&ChargeDue { invoice: "i-1".into(), cents: 450 });
        shop.settle();
        assert_eq!(bank.carried_out().len(), 1);
        assert_eq!(bank.carried_out()[0].body["cents"], 450);
    });
}

#[test]
fn an_outage_begins_now_on_the_tests_clock_and_keeps_the_script() {
    billing().seeds([0, 2, 100]).run(|shop| {
        shop.wait_until("2027-02-01T00:00Z");
        let bank = shop.provider("BANK");
        bank.down_for(Duration::from_hours(5)).on_send(Response::new(201, ""));
        shop.publish(&ChargeDue { invoice: "i-1".into(), cents: 450 });

        shop.wait_until("2027-02-01T04:59:59Z");
        assert!(bank.carried_out().is_empty() && !bank.requests().is_empty());
        assert_eq!(bank.unused(), 1);
        shop.wait_until("2027-02-01T06:00Z");
        let [charge] = &bank.carried_out()[..] else { panic!("one charge") };
        assert_eq!((&*charge.path, &charge.body), ("/charges", &json!({"invoice": "i-1", "cents": 450})));
    });
}

#[tokio::test(start_paused = true)]
async fn an_outage_also_hits_a_repeat_and_ends_at_its_time_or_when_it_is_replaced() {
    let bank = bank();
    assert_eq!(send(&bank, ["a"]), ["200"]);
    bank.down_for(Duration::from_secs(2));
    for expected in ["not sent", "not sent", "200"] {
        assert_eq!(send(&bank, ["a"]), [expected]);
        tokio::time::advance(Duration::from_secs(1)).await;
    }
    assert_eq!(send(bank.down_for(Duration::MAX), ["b"]), ["not sent"]);
    assert_eq!(send(bank.down_for(Duration::ZERO), ["b"]), ["200"]);
}

#[test]
#[should_panic(expected = "get the provider from Run::provider")]
fn an_outage_needs_a_clock() {
    bank().down_for(Duration::from_secs(1));
}
