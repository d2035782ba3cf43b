use std::panic::catch_unwind;
use std::time::Duration;

use oncebox::consumer::Consumer;
use oncebox::http::Response;
use oncebox::quarantine::Reason;
use oncebox_testing::{Fault, Given, ProviderResult, Scenario, ScriptedTransport, SqsMessage};
use order_events::{OrderLine, PaymentCaptured, PaymentDeclined, StockReserved};

use crate::function;

const EVENT_ID: &str = "0190a3e4-7b1c-4def-8a00-000000000001";

type Payment = Scenario<Consumer>;

fn given() -> Given {
    Given::new()
        .strict()
        .setting("EVENT_SOURCE", "/shop/payment")
        .setting("ROUTES", r#"{"Order": ["arn:aws:sns:eu-central-1:000000000000:orders"]}"#)
        .setting("PAYMENT_URL", "https://pay.test/")
        .setting("PAYMENT_TOKEN_SECRET", "payment-token")
}

/// Returns the deployed function, and its provider, which answers with these results.
fn payment(results: impl IntoIterator<Item = ProviderResult>) -> (Payment, ScriptedTransport) {
    let payment = given().function(function);
    payment.kit().provider("AWS").always(|_| Response::new(200, r#"{"SecretString": "s3cret"}"#));
    let transport = payment.kit().provider("PAYMENT");
    for result in results {
        transport.on_send(result);
    }
    (payment, transport)
}

fn reserved() -> SqsMessage {
    let order_id = "o-1".into();
    let line = OrderLine { order_id, account_id: "a-1".into(), sku: "pen".into(), quantity: 3, amount_cents: 450 };
    SqsMessage::new(&StockReserved { line }).id(EVENT_ID).sequence(2)
}

fn response(status: u16, body: &str) -> ProviderResult {
    ProviderResult::Response(Response::new(status, body))
}

fn captured() -> ProviderResult {
    response(201, r#"{"id":"c-1"}"#)
}

#[track_caller]
fn then_captured(payment: Payment) -> Payment {
    payment.then_applied().then_emitted(|event: &PaymentCaptured, envelope| {
        assert_eq!((&*event.capture_id, &*event.line.order_id, envelope.sequence), ("c-1", "o-1", Some(3)));
    })
}

#[test]
fn an_order_is_captured_once() {
    let (payment, transport) = payment([captured()]);
    then_captured(payment.when(reserved())).republished().then_duplicate();
    let [request] = <[_; 1]>::try_from(transport.requests()).unwrap();
    assert_eq!((request.method().as_str(), request.url().as_str()), ("POST", "https://pay.test/captures"));
    assert!(request.headers().contains_key("idempotency-key"));
    assert_eq!(request.headers()["authorization"], "Bearer s3cret");
    let body = request.body().and_then(|body| body.as_bytes());
    assert_eq!(body, Some(&br#"{"account_id":"a-1","amount_cents":450,"order_id":"o-1"}"#[..]));
}

#[test]
fn a_declined_payment_is_a_result() {
    for (body, reason) in [(r#"{"reason":"no funds"}"#, "no funds"), ("<html>", "declined")] {
        let (payment, _) = payment([response(402, body)]);
        payment.when(reserved()).then_applied().then_emitted(|event: &PaymentDeclined, envelope| {
            assert_eq!((&*event.reason, envelope.sequence), (reason, Some(3)));
        });
    }
}

#[test]
fn after_any_failure_the_same_request_is_sent_with_the_same_key() {
    let statuses = [409, 429, 500].map(|status| response(status, ""));
    for failure in [ProviderResult::ResponseLost].into_iter().chain(statuses) {
        let (payment, transport) = payment([failure, captured()]);
        // Another delivery can continue the call after its lease has expired.
        let failed = payment.when(reserved()).then_retried([0]).wait(Duration::from_secs(120));
        then_captured(failed.retried());
        let [first, second] = <[_; 2]>::try_from(transport.requests()).unwrap();
        assert!(first.headers().contains_key("idempotency-key"));
        assert_eq!(first.headers(), second.headers());
        let bodies = [first, second].map(|request| request.body().and_then(|body| body.as_bytes()).map(<[u8]>::to_vec));
        assert_eq!(bodies[0], bodies[1]);
    }
}

#[test]
fn a_lost_response_of_dynamodb_does_not_repeat_the_capture() {
    let (payment, transport) = payment([captured()]);
    // The first transaction stores the pending call.
    then_captured(payment.with_fault(Fault::Pass).with_fault(Fault::ResponseLost).when(reserved()));
    assert_eq!(transport.requests().len(), 1);
}

#[test]
fn without_a_token_nothing_is_sent_and_the_order_is_retried() {
    let (payment, transport) = payment([captured()]);
    payment.kit().provider("AWS").on_send(response(400, r#"{"__type": "ResourceNotFoundException"}"#));
    let failed = payment.when(reserved()).then_transient("the secret payment-token cannot be read");
    assert!(transport.requests().is_empty());
    then_captured(failed.retried());
}

#[test]
fn a_request_that_the_provider_rejects_is_quarantined() {
    let (payment, _) = payment([response(422, "")]);
    payment.when(reserved()).then_quarantined(Reason::Permanent, "422");
}

#[test]
fn every_missing_setting_is_named() {
    let names = ["PENDING_CALLS_TABLE", "OUTBOX_TABLE", "INBOX_TABLE", "PAYMENT_URL", "PAYMENT_TOKEN_SECRET", "ROUTES"];
    let unset = || names.iter().fold(given(), |given, name| given.setting(name, ""));
    let panic = catch_unwind(|| drop(unset().function(function))).unwrap_err();
    let error = panic.downcast_ref::<String>().unwrap();
    for name in names {
        assert!(error.contains(name), "{name}: {error}");
    }
}
