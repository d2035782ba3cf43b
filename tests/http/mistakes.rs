//! A call that does not do what its author meant is right, or is stopped before its request.

use oncebox::consumer::{Builder, Consumer};
use oncebox::http::{HeaderMap, Provider, Response};
use oncebox::prelude::*;
use oncebox_testing::{Given, MemoryStore, Scenario, ScriptedTransport, SqsMessage, database};
use oncebox_tests::Paid;

use crate::consumer::{EVENT, KEY_LIFETIME, SECRET, without_credentials};
use crate::results::pending_calls;

fn post() -> HttpCall {
    HttpCall::idempotent(Request::post("/receipts"), KEY_LIFETIME)
}

/// Returns a call whose `then` looks at the response.
fn reading(call: HttpCall, read: fn(&Response)) -> HttpCall {
    call.then(move |response, _| async move {
        read(&response);
        Ok(Effects::new())
    })
}

fn calling(call: fn() -> HttpCall, response: Response) -> Scenario<Consumer> {
    let scenario = Given::new().setting("MAIL_URL", "https://mail.example").function(|env| {
        let key = || async { Ok(HeaderMap::from_iter([("x-api-key".parse().unwrap(), SECRET.parse().unwrap())])) };
        let handler = move |_: Message<Paid>| async move { Ok::<_, HandlerError>(call()) };
        env.consumer("receipts", ()).http(env.provider("MAIL").credentials(key)).on(handler)
    });
    scenario.kit().provider("MAIL").on_send(response);
    scenario
}

fn located() -> Response {
    Response::new(201, "{}").with_header("Location", "/receipts/1")
}

#[track_caller]
fn assert_stopped(call: fn() -> HttpCall, cause: &str) {
    let scenario = calling(call, located()).when(SqsMessage::body(EVENT)).then_transient(cause);
    assert_eq!(scenario.kit().mistakes(), ["call-setting-ignored"]);
    assert_eq!((scenario.kit().provider("MAIL").requests().len(), pending_calls(&scenario)), (0, 0));
}

/// Returns the request of a call without a mistake.
fn sent(call: fn() -> HttpCall) -> reqwest::Request {
    let scenario = calling(call, located()).when(SqsMessage::body(EVENT)).then_applied();
    assert!(scenario.kit().mistakes().is_empty());
    scenario.kit().provider("MAIL").requests().remove(0)
}

#[test]
fn a_method_that_has_no_effect_stops_the_call() {
    assert_stopped(|| reading(reading(post(), |_| ()), |_| ()), "a second .then");
    assert_stopped(|| post().check_response(|_| Ok(())).check_response(|_| Ok(())), "a second .check_response");
    assert_stopped(|| HttpCall::not_idempotent(Request::post("/"), OnUnknown::SendAgain).key_header("x-id"), "no key");
    assert_stopped(|| post().not_executed_status([202]), "has 202");
    assert_stopped(|| post().not_executed_status([409]).accept_status([409]), "has 409");

    let right = || reading(post().key_header("x-id").check_response(|_| Ok(())).not_executed_status([503]), |_| ());
    assert!(sent(right).headers().contains_key("x-id"));
}

#[test]
fn a_second_body_stops_the_call() {
    fn with_amount() -> Request {
        Request::post("/refunds").form(&[("amount", "5")]).unwrap()
    }
    fn call(request: Result<Request, HandlerError>) -> HttpCall {
        HttpCall::idempotent(request.unwrap(), KEY_LIFETIME)
    }
    assert_stopped(|| call(with_amount().form(&[("charge", "c")])), "a second .form");
    assert_stopped(|| call(with_amount().json(&7)), "replaces the first body");
    assert_stopped(|| call(Request::post("/").json(&7).unwrap().json(&8)), "replaces the first body");
    assert_stopped(|| call(Ok(with_amount().body("x"))), "replaces the first body");
    let assert_sent = |call, body: &str| assert_eq!(sent(call).body().unwrap().as_bytes().unwrap(), body.as_bytes());
    assert_sent(|| call(Request::post("/").form(&[("amount", "5"), ("charge", "c")])), "amount=5&charge=c");

    // A stored request must equal the one that the next delivery builds.
    let stored = Request::post("/refunds").header("content-type", "application/x-www-form-urlencoded").body("amount=5");
    assert_eq!(with_amount(), stored);
}

#[test]
fn an_own_value_in_the_header_of_the_key_stops_the_call() {
    fn capture(request: Request) -> HttpCall {
        HttpCall::idempotent(request, KEY_LIFETIME).key_header("PayPal-Request-Id")
    }
    assert_stopped(|| capture(Request::post("/").header("paypal-request-id", "order-1")), "your own header");
    // The provider's credentials have this header.
    assert_stopped(|| post().key_header("X-API-Key"), "your own header");
    assert_eq!(sent(|| capture(Request::post("/"))).headers().get_all("paypal-request-id").iter().count(), 1);
}

#[test]
fn a_closure_that_replaces_another_one_of_its_provider_stops_the_start() {
    fn with_header(provider: Provider) -> Provider {
        provider.credentials(async || Ok(HeaderMap::new()))
    }
    fn with_reason(provider: Provider) -> Provider {
        provider.refusal_reason(|_| None)
    }
    fn with_key(provider: Provider) -> Provider {
        provider.secret_query("key", async || Ok(SECRET.to_owned()))
    }
    let build = |provider| {
        let consumer = Consumer::new("receipts", database(MemoryStore::new())).inbox("inbox").quarantine("quarantine");
        consumer.http(provider).on(async |_: Message<Paid>| Ok::<_, HandlerError>(post())).build().map(drop)
    };
    let plain = || without_credentials("https://mail.example", ScriptedTransport::default());
    for add in [with_header, with_reason, with_key] {
        let error = build(add(add(plain()))).unwrap_err().to_string();
        assert!(error.contains("setting-ignored") && error.contains("replaces the first"), "{error}");
    }
    build(with_header(with_reason(with_key(plain()))).secret_query("token", async || Ok(String::new()))).unwrap();
}

/// Returns the seconds that three calls to the first provider need, and the reports.
fn limited(wire: fn(Builder, Provider, Provider) -> Builder) -> (i64, Vec<&'static str>) {
    let given = Given::new().setting("PAY_URL", "https://pay.example").setting("SMS_URL", "https://sms.example");
    let scenario = given.function(|env| {
        let consumer = env.consumer("receipts", ()).on(async |_: Message<Paid>| Ok::<_, HandlerError>(post()));
        wire(consumer, env.provider("PAY"), env.provider("SMS").named("sms"))
    });
    scenario.kit().provider("PAY").always(|_| located());
    let start = scenario.kit().database().now();
    let events = ["a", "b", "c"].map(|id| {
        let mut event: serde_json::Value = serde_json::from_str(EVENT).unwrap();
        event["id"] = id.into();
        SqsMessage::body(event.to_string())
    });
    let scenario = scenario.when_batch(events).then_verdicts(["applied"; 3]);
    (scenario.kit().database().now().duration_since(start).as_secs(), scenario.kit().mistakes())
}

#[test]
fn a_rate_for_each_provider_stops_the_start_and_the_lowest_rate_limits_both() {
    let each = |consumer: Builder, pay, sms| consumer.http(pay).calls_per_second(1.0).http(sms).calls_per_second(100.0);
    let before =
        |consumer: Builder, pay, sms| consumer.calls_per_second(1.0).http(pay).calls_per_second(100.0).http(sms);
    for wire in [each as fn(Builder, Provider, Provider) -> Builder, before] {
        let failure = std::panic::catch_unwind(|| limited(wire)).unwrap_err().downcast::<String>().unwrap();
        assert!(failure.contains("stopped by mistake setting-ignored"), "{failure}");
    }

    let right: [fn(Builder, Provider, Provider) -> Builder; 4] = [
        |consumer, pay, sms| consumer.http(pay).calls_per_second(1.0).http(sms),
        |consumer, pay, sms| consumer.http(pay).calls_per_second(1.0).http(sms).calls_per_second(1.0),
        |consumer, pay, sms| consumer.http(pay).http(sms).calls_per_second(100.0).calls_per_second(1.0),
        |consumer, pay, _| consumer.calls_per_second(100.0).http(pay).calls_per_second(1.0),
    ];
    for wire in right {
        assert_eq!(limited(wire), (2, vec![]));
    }
}

#[test]
fn a_request_has_one_content_type_and_its_whole_path() {
    fn request() -> Request {
        Request::post("/orders/ORDER#7?line=LINE#1")
    }
    let calls: [fn() -> HttpCall; 2] = [
        || {
            HttpCall::idempotent(
                request().header("Content-Type", "application/ld+json").json(&1).unwrap(),
                KEY_LIFETIME,
            )
        },
        || {
            HttpCall::idempotent(
                request().json(&1).unwrap().header("Content-Type", "application/ld+json"),
                KEY_LIFETIME,
            )
        },
    ];
    for call in calls {
        let sent = calling(call, located()).when(SqsMessage::body(EVENT)).kit().provider("MAIL").requests().remove(0);
        assert_eq!(sent.url().as_str(), "https://mail.example/orders/ORDER%237?line=LINE%231");
        assert_eq!(sent.headers().get_all("content-type").iter().collect::<Vec<_>>(), ["application/ld+json"]);
    }
}
