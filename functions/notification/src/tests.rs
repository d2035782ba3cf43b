use std::panic::catch_unwind;
use std::time::Duration;

use oncebox::consumer::Consumer;
use oncebox::http::Response;
use oncebox::quarantine::Reason;
use oncebox_testing::{Given, ProviderResult, Scenario, ScriptedTransport};
use order_events::{OrderLine, PaymentCaptured};

use crate::function;

/// The time after which another delivery can continue a call.
const LEASE: Duration = Duration::from_secs(120);

fn given(on_unknown: &str) -> Given {
    Given::new()
        .strict()
        .setting("MAIL_URL", "https://mail.test")
        .setting("MAIL_TOKEN_SECRET", "mail-token")
        .setting("ON_UNKNOWN", on_unknown)
}

/// Returns the deployed function and its provider.
fn notification(on_unknown: &str) -> (Scenario<Consumer>, ScriptedTransport) {
    let notification = given(on_unknown).function(function);
    notification.kit().provider("AWS").always(|_| Response::new(200, r#"{"SecretString": "s3cret"}"#));
    let transport = notification.kit().provider("MAIL");
    (notification, transport)
}

fn paid() -> PaymentCaptured {
    let order_id = "o-1".into();
    let line = OrderLine { order_id, account_id: "a-1".into(), sku: "pen".into(), quantity: 3, amount_cents: 450 };
    PaymentCaptured { line, capture_id: "c-1".into() }
}

#[test]
fn one_mail_is_sent_for_a_paid_order() {
    let (notification, transport) = notification("quarantine");
    notification.when(&paid()).then_applied().republished().then_duplicate();
    let [request] = <[_; 1]>::try_from(transport.requests()).unwrap();
    assert_eq!(request.url().as_str(), "https://mail.test/messages");
    assert!(!request.headers().contains_key("idempotency-key"));
    assert_eq!(request.headers()["authorization"], "Bearer s3cret");
    let body = request.body().and_then(|body| body.as_bytes());
    assert_eq!(body, Some(&br#"{"order_id":"o-1","to":"a-1"}"#[..]));
}

#[test]
fn a_mail_that_was_certainly_not_sent_is_sent_by_the_retry() {
    let busy = |status| ProviderResult::Response(Response::new(status, ""));
    for not_sent in [ProviderResult::NotSent, busy(429), busy(503)] {
        let (notification, transport) = notification("quarantine");
        transport.on_send(not_sent);
        notification.when(&paid()).then_retried([0]).retried().then_applied();
        assert_eq!(transport.requests().len(), 2);
    }
}

#[test]
fn a_mail_that_may_have_been_sent_is_quarantined() {
    for (result, error) in [
        (ProviderResult::ResponseLost, "the response of the provider was lost"),
        (ProviderResult::Response(Response::new(500, "")), "status 500"),
    ] {
        let (notification, transport) = notification("quarantine");
        transport.on_send(result);
        notification
            .when(&paid())
            .then_quarantined(Reason::Unknown, error)
            .wait(LEASE)
            .republished()
            .then_quarantined(Reason::Unknown, error);
        assert_eq!(transport.requests().len(), 1);
    }
}

#[test]
fn with_send_again_a_mail_that_may_have_been_sent_is_sent_again() {
    for spelling in ["send-again", "SEND_AGAIN"] {
        let (notification, transport) = notification(spelling);
        transport.on_send(ProviderResult::ResponseLost);
        notification.when(&paid()).then_retried([0]).wait(LEASE).retried().then_applied();
        assert_eq!(transport.requests().len(), 2);
    }
}

#[test]
fn every_missing_or_invalid_setting_is_named() {
    let wrong = || Given::new().setting("ON_UNKNOWN", "maybe").setting("PENDING_CALLS_TABLE", "");
    let panic = catch_unwind(|| drop(wrong().function(function))).unwrap_err();
    let error = panic.downcast_ref::<String>().unwrap();
    for problem in
        ["ON_UNKNOWN is invalid: use quarantine or send-again", "MAIL_URL", "MAIL_TOKEN_SECRET", "PENDING_CALLS_TABLE"]
    {
        assert!(error.contains(problem), "{error}");
    }
}
