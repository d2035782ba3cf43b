//! A response that lacks a header, or the rest of its body, never passes as whole.

use std::collections::HashSet;
use std::sync::{Arc, Mutex};

use oncebox::call::CallError;
use oncebox::consumer::Consumer;
use oncebox::operations::Resolution;
use oncebox::prelude::*;
use oncebox::quarantine::Reason;
use oncebox_testing::{Given, Scenario};
use oncebox_tests::Paid;
use serde_json::json;

use crate::consumer::{Guarantee, KEY_LIFETIME};
use crate::results::{paid, resolve};

/// The settings that the deployed handler gives its call.
type Settings = fn(HttpCall) -> HttpCall;

/// A part of the response that `then` stores, and that a call keeps only with its `remedy`.
#[derive(Clone, Copy)]
struct Part {
    mistake: &'static str,
    read: fn(&Response) -> usize,
    whole: usize,
    remedy: Settings,
}

const HEADER: Part = Part {
    mistake: "header-not-kept",
    read: |response| response.header("Location").unwrap_or_default().len(),
    whole: "/receipts/1".len(),
    remedy: |call| call.keep_headers(["LOCATION"]),
};
const ALL_HEADERS: Part = Part { read: |response| response.headers().count(), whole: 1, ..HEADER };
const BODY: Part = Part {
    mistake: "body-cut",
    read: |response| response.body().len(),
    whole: 70_002,
    remedy: |call| call.max_response_bytes(100_000),
};
const JSON: Part = Part { read: |response| response.json::<String>().unwrap_or_default().len(), whole: 70_000, ..BODY };
const PARTS: [Part; 4] = [HEADER, ALL_HEADERS, BODY, JSON];

fn whole() -> Response {
    Response::new(201, json!("x".repeat(70_000)).to_string()).with_header("location", "/receipts/1")
}

fn given(guarantee: Guarantee, part: Part) -> (Scenario<Consumer>, Arc<Mutex<Settings>>) {
    let deployed = Arc::new(Mutex::new((|call| call) as Settings));
    let handler = move |_: Message<Paid>, deployed: Arc<Mutex<Settings>>| async move {
        let call = guarantee.call(Request::post("/receipts")).then(move |response, _| async move {
            let receipt = Table::new("receipts", ["id"]).item("a").or_create();
            Ok(Effects::new().apply(receipt.set("read", (part.read)(&response)).add("times", 1)))
        });
        Ok::<_, HandlerError>(deployed.lock().unwrap()(call))
    };
    let given = Given::new().table("receipts", ["id"]).setting("MAIL_URL", "https://mail.test");
    let scenario =
        given.function(|env| env.consumer("mail", Arc::clone(&deployed)).http(env.provider("MAIL")).on(handler));
    scenario.kit().provider("MAIL").always(|_| whole());
    (scenario, deployed)
}

/// Returns a consumer whose event was stopped twice, and whose code has been corrected since.
fn corrected(guarantee: Guarantee, part: Part) -> Scenario<Consumer> {
    let (scenario, deployed) = given(guarantee, part);
    let scenario = scenario.when(&paid()).then_transient(part.mistake).retried().then_transient(part.mistake);
    assert_eq!((scenario.kit().mistakes(), requests(&scenario)), (vec![part.mistake], 1));
    assert!(scenario.kit().memory().items("receipts").is_empty());
    *deployed.lock().unwrap() = part.remedy;
    scenario
}

fn requests(scenario: &Scenario<Consumer>) -> usize {
    scenario.kit().provider("MAIL").requests().len()
}

#[track_caller]
fn then_committed(scenario: Scenario<Consumer>, read: usize) -> Scenario<Consumer> {
    scenario.then_applied().republished().then_duplicate().then_has("receipts", "a", json!({"read": read, "times": 1}))
}

#[test]
fn corrected_code_asks_again_with_its_key() {
    for part in PARTS {
        let scenario = corrected(Guarantee::ExactlyOnce, part);
        scenario.kit().provider("MAIL").on_send(Response::new(503, ""));
        let scenario = then_committed(scenario.retried().then_transient("503").retried(), part.whole);
        let sent = scenario.kit().provider("MAIL").requests();
        let keys: HashSet<_> = sent.iter().map(|request| &request.headers()["idempotency-key"]).collect();
        assert_eq!((sent.len(), keys.len()), (3, 1));
    }
}

#[test]
fn without_a_valid_key_an_operator_states_the_response() {
    for (guarantee, part) in Guarantee::ALL.into_iter().flat_map(|guarantee| PARTS.map(|part| (guarantee, part))) {
        let scenario = corrected(guarantee, part).wait(KEY_LIFETIME).retried();
        let scenario = scenario.then_quarantined(Reason::Permanent, "resolve EVENT --executed --status 201");
        let scenario = scenario.republished().then_quarantined(Reason::Permanent, part.mistake);
        assert_eq!(scenario.kit().mistakes(), [part.mistake]);

        resolve(&scenario, Resolution::Executed(whole())).unwrap();
        assert_eq!(requests(&then_committed(scenario.republished(), part.whole)), 1);
    }
}

#[test]
fn an_operators_response_passes_without_the_header() {
    let scenario = corrected(Guarantee::AtMostOnce, HEADER).retried().then_verdicts(["permanent"]);
    resolve(&scenario, Resolution::Executed(Response::new(201, ""))).unwrap();
    assert_eq!(then_committed(scenario.republished(), 0).kit().mistakes(), [HEADER.mistake]);
}

#[test]
fn a_response_that_was_stored_without_the_names_passes() {
    let scenario = corrected(Guarantee::ExactlyOnce, HEADER);
    let mut row = scenario.kit().memory().items("pending-calls").remove(0);
    assert!(row.remove("response_kept_headers").unwrap().as_l().unwrap().is_empty());
    scenario.kit().memory().put_item("pending-calls", row);
    assert_eq!(requests(&then_committed(scenario.retried(), 0)), 1);
}

#[test]
fn a_header_that_the_provider_never_sent_is_not_lacking() {
    let (scenario, deployed) = given(Guarantee::AtMostOnce, HEADER);
    *deployed.lock().unwrap() = HEADER.remedy;
    scenario.kit().provider("MAIL").on_send(Response::new(201, ""));
    assert!(then_committed(scenario.when(&paid()), 0).kit().mistakes().is_empty());
}

#[test]
fn one_header_can_have_8_kib_but_displaces_no_short_one() {
    for (link, location) in [(0, 8192), (1500, 1500), (8000, 1000)] {
        let (scenario, deployed) = given(Guarantee::AtMostOnce, HEADER);
        *deployed.lock().unwrap() = |call| call.keep_headers(["link", "location"]);
        let response = Response::new(201, "").with_header("link", "x".repeat(link));
        scenario.kit().provider("MAIL").on_send(response.with_header("location", "x".repeat(location)));
        assert!(then_committed(scenario.when(&paid()), location).kit().mistakes().is_empty());
    }
}

#[test]
fn a_header_that_is_too_long_stops_only_code_that_reads_it() {
    let status = Part { read: |response| response.status().into(), ..HEADER };
    for (part, verdict, mistakes) in [(HEADER, "transient", 1), (status, "applied", 0)] {
        let (scenario, deployed) = given(Guarantee::ExactlyOnce, part);
        *deployed.lock().unwrap() = HEADER.remedy;
        scenario.kit().provider("MAIL").on_send(whole().with_header("location", "x".repeat(8193)));
        assert_eq!(scenario.when(&paid()).then_verdicts([verdict]).kit().mistakes().len(), mistakes);
    }
}

#[test]
fn a_check_that_lacks_its_header_causes_no_second_call() {
    let (scenario, deployed) = given(Guarantee::AtMostOnce, Part { read: |_| 7, ..HEADER });
    *deployed.lock().unwrap() = |call| {
        call.check_response(|response| response.header("location").map(drop).ok_or(CallError::not_executed("nothing")))
    };
    let scenario = scenario.when(&paid()).then_transient(HEADER.mistake).retried().then_transient(HEADER.mistake);
    assert_eq!(scenario.kit().mistakes(), [HEADER.mistake]);

    *deployed.lock().unwrap() = |call| call;
    assert_eq!(requests(&then_committed(scenario.retried(), 7)), 1);
}
