//! What a consumer logs and stores of a provider's refusal.

use std::time::Duration;

use oncebox::consumer::{Consumer, HandlerError};
use oncebox::event::Message;
use oncebox::http::{HttpCall, Provider, Request, Response};
use oncebox::quarantine::Reason;
use oncebox_testing::{Given, ProviderResult, Scenario, ScriptedTransport};
use oncebox_tests::{Capture, Paid};
use serde_json::{Value, json};

use crate::consumer::{Guarantee, KEY_LIFETIME, provider};
use crate::results::{given_provider, paid, pending_calls};

const CODE: &str = "email_invalid";
const PAYLOAD: &str = "ann@example.com";
const STATUSES: [u16; 7] = [302, 400, 403, 409, 422, 429, 503];

fn refusing(status: u16) -> Provider {
    let (transport, body) = (ScriptedTransport::default(), json!({ "code": CODE, "message": PAYLOAD }).to_string());
    let response = Response::new(status, body).with_header("x-error", CODE);
    // The pause of the circuit breaker grows with the time of a call.
    transport.always(move |_| ProviderResult::Delayed(Duration::from_millis(100), response.clone()));
    provider("https://mail.test", transport)
}

fn code(response: &Response) -> Option<String> {
    Some(response.json::<Value>().ok()?["code"].as_str()?.to_owned())
}

/// What one delivery has left behind.
struct Traces {
    log: String,
    /// The texts and bytes of every version of every row.
    stored: String,
    quarantined: Option<Reason>,
    pending_calls: usize,
}

fn deliver(guarantee: Guarantee, provider: Provider) -> Traces {
    let scenario = given_provider(guarantee, provider);
    let (log, _guard) = Capture::start("trace");
    let scenario = scenario.when(&paid());
    Traces {
        log: log.text(),
        stored: stored(&scenario),
        quarantined: scenario.quarantined().first().map(|message| message.reason),
        pending_calls: pending_calls(&scenario),
    }
}

fn stored(scenario: &Scenario<Consumer>) -> String {
    let changes = ["inbox", "pending-calls", "quarantine"].map(|table| scenario.kit().memory().stream(table));
    let attributes = changes.into_iter().flatten().filter_map(|change| change.new_image).flatten();
    let texts = attributes.map(|(_, value)| match value.as_b() {
        Ok(bytes) => String::from_utf8_lossy(bytes.as_ref()).into_owned(),
        Err(value) => format!("{value:?}"),
    });
    texts.collect()
}

#[test]
fn by_default_only_the_status_is_logged_or_stored() {
    for guarantee in Guarantee::ALL {
        for status in STATUSES {
            let Traces { log, stored, .. } = deliver(guarantee, refusing(status));
            let all = log + &stored;
            assert!(
                all.contains(&format!("status {status}")) && !all.contains(CODE) && !all.contains(PAYLOAD),
                "{all}"
            );
        }
    }
}

#[test]
fn the_reason_is_logged_and_stored_and_changes_no_verdict() {
    type Pick = fn(&Response) -> Option<String>;
    let picks: [(Pick, &str); 3] = [
        (code, CODE),
        (|response| response.header("x-error").map(str::to_owned), CODE),
        (|_| panic!("no JSON"), "the closure of refusal_reason panicked"),
    ];
    for guarantee in Guarantee::ALL {
        for status in STATUSES {
            let plain = deliver(guarantee, refusing(status));
            for (pick, reason) in picks {
                let Traces { log, stored, quarantined, pending_calls } =
                    deliver(guarantee, refusing(status).refusal_reason(pick));
                assert_eq!((quarantined, pending_calls), (plain.quarantined, plain.pending_calls));

                let error = format!("status {status} ({reason})");
                assert!(log.contains(&error), "{log}");
                assert_eq!(stored.contains(&error), quarantined.is_some() || pending_calls > 0, "{stored}");
                assert!(!log.contains(PAYLOAD) && !stored.contains(PAYLOAD));
            }
        }
    }
}

#[test]
fn a_reason_is_one_short_line() {
    for (picked, shown) in [
        ("€".repeat(100_000), format!(" ({})", "€".repeat(66))),
        ("a\nb\u{1b}[2J\r\n".to_owned(), " (a b [2J)".to_owned()),
        (" \n".to_owned(), String::new()),
    ] {
        let provider = refusing(400).refusal_reason(move |_| Some(picked.clone()));
        let scenario = given_provider(Guarantee::ExactlyOnce, provider).when(&paid());
        assert_eq!(scenario.quarantined()[0].detail, format!("the provider responded with status 400{shown}"));
    }
}

#[test]
fn an_event_that_the_breaker_holds_back_has_the_last_reason() {
    let scenario = given_provider(Guarantee::ExactlyOnce, refusing(403).refusal_reason(code));
    let scenario = (0..4).fold(scenario, |scenario, _| scenario.when(&paid()));
    scenario
        .then_transient("the circuit breaker")
        .then_transient("last error: the provider responded with status 403 (email_invalid)");
}

#[test]
fn only_a_redirect_that_can_follow_a_success_names_accept_status() {
    for (status, can_be_success) in [(301, false), (302, true), (303, true), (307, false), (308, false)] {
        let scenario = given_provider(Guarantee::AtMostOnce, refusing(status)).when(&paid());
        let error = scenario.quarantined().remove(0).detail;
        assert!(error.contains(&format!("the provider responded with status {status}; redirects are not followed")));
        let advice = format!("only if this provider redirects after success, add .accept_status([{status}])");
        assert_eq!(error.contains(&advice), can_be_success, "{error}");
    }
}

#[test]
fn an_accepted_redirect_ends_the_call() {
    async fn post(_: Message<Paid>) -> Result<HttpCall, HandlerError> {
        Ok(HttpCall::idempotent(Request::post("/forms"), KEY_LIFETIME).accept_status([302]))
    }
    let given = Given::new().strict().setting("FORMS_URL", "https://forms.test");
    let scenario = given.function(|env| env.consumer("forms", ()).http(env.provider("FORMS")).on(post));
    let provider = scenario.kit().provider("FORMS");
    provider.on_send(Response::new(302, ""));
    scenario.when(&paid()).then_applied().republished().then_duplicate();
    assert_eq!(provider.requests().len(), 1);
}
