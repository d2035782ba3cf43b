//! A call that does not do what its author meant is right or reported.

use oncebox::consumer::{Builder, Consumer};
use oncebox::http::{HeaderMap, Provider, Response};
use oncebox::prelude::*;
use oncebox_testing::{Given, Scenario, SqsMessage};
use oncebox_tests::Paid;

use crate::consumer::{EVENT, KEY_LIFETIME, SECRET};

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

fn mistakes(call: fn() -> HttpCall, response: Response) -> Vec<&'static str> {
    calling(call, response).when(SqsMessage::body(EVENT)).then_applied().kit().mistakes()
}

fn located() -> Response {
    Response::new(201, "{}").with_header("Location", "/receipts/1")
}

#[test]
fn a_secret_in_a_header_is_reported_and_credentials_are_not() {
    let with_key = || HttpCall::idempotent(Request::post("/").header("X-API-Key", SECRET), KEY_LIFETIME);
    assert_eq!(mistakes(with_key, located()), ["secret-in-header"]);
    let with_version = || HttpCall::idempotent(Request::post("/").header("x-api-version", "2"), KEY_LIFETIME);
    assert!(mistakes(with_version, located()).is_empty());
}

#[test]
fn reading_a_header_that_is_not_kept_is_reported() {
    let calls: [fn() -> HttpCall; 4] = [
        || reading(post(), |response| assert_eq!(response.header("location"), None)),
        || reading(post().keep_headers(["etag"]), |response| assert_eq!(response.header("location"), None)),
        || reading(post(), |response| assert_eq!(response.headers().count(), 0)),
        || post().check_response(|response| response.header("location").map_or(Ok(()), |_| unreachable!())),
    ];
    for call in calls {
        assert_eq!(mistakes(call, located()), ["header-not-kept"]);
    }
    let long = Response::new(201, "").with_header("location", "x".repeat(1025));
    assert_eq!(mistakes(|| post().keep_headers(["location"]), long), ["header-not-kept"]);
}

#[test]
fn a_header_that_is_kept_is_not_reported_even_if_the_response_lacks_it() {
    let call = || {
        reading(post().keep_headers(["Location", "etag"]), |response| {
            assert_eq!((response.header("LOCATION"), response.header("ETag")), (Some("/receipts/1"), None));
        })
    };
    assert!(mistakes(call, located().with_header("retry-after", "1")).is_empty());
}

#[test]
fn reading_a_cut_body_is_reported() {
    let long = || Response::new(200, vec![b'x'; 70_000]);
    assert_eq!(mistakes(|| reading(post(), |response| _ = response.body()), long()), ["body-cut"]);
    assert!(mistakes(|| reading(post(), |response| _ = response.status()), long()).is_empty());
    let larger = || reading(post().max_response_bytes(100_000), |response| assert_eq!(response.body().len(), 70_000));
    assert!(mistakes(larger, long()).is_empty());
}

#[test]
fn a_method_of_a_call_that_has_no_effect_is_reported() {
    let calls: [fn() -> HttpCall; 4] = [
        || reading(reading(post(), |_| ()), |_| ()),
        || post().check_response(|_| Ok(())).check_response(|_| Ok(())),
        || HttpCall::not_idempotent(Request::post("/"), OnUnknown::Quarantine).key_header("x-request-id"),
        || post().not_executed_status([201]),
    ];
    for call in calls {
        assert_eq!(mistakes(call, located()), ["call-setting-ignored"]);
    }
    let right =
        || reading(post().key_header("x-request-id").check_response(|_| Ok(())).not_executed_status([503]), |_| ());
    assert!(mistakes(right, located()).is_empty());
}

/// Returns the request that the provider gets, and the reports.
fn sent(call: fn() -> HttpCall) -> (reqwest::Request, Vec<&'static str>) {
    let scenario = calling(call, located()).when(SqsMessage::body(EVENT)).then_applied();
    (scenario.kit().provider("MAIL").requests().remove(0), scenario.kit().mistakes())
}

#[test]
fn a_second_form_is_reported_and_another_body_is_not() {
    fn with_amount() -> Request {
        Request::post("/refunds").form(&[("amount", "5")]).unwrap()
    }
    fn call(request: Result<Request, HandlerError>) -> HttpCall {
        HttpCall::idempotent(request.unwrap(), KEY_LIFETIME)
    }
    let assert_sent = |call, body: &str, expected: &[&str]| {
        let (request, reports) = sent(call);
        assert_eq!((request.body().unwrap().as_bytes().unwrap(), &*reports), (body.as_bytes(), expected));
    };
    assert_sent(|| call(with_amount().form(&[("charge", "c")])), "charge=c", &["call-setting-ignored"]);
    assert_sent(|| call(Request::post("/").form(&[("amount", "5"), ("charge", "c")])), "amount=5&charge=c", &[]);
    assert_sent(|| call(with_amount().json(&7)), "7", &[]);
    assert_sent(|| call(with_amount().body("x").form(&[("charge", "c")])), "charge=c", &[]);

    // A stored request must equal the one that the next delivery builds.
    let stored = Request::post("/refunds").header("content-type", "application/x-www-form-urlencoded").body("amount=5");
    assert_eq!(with_amount(), stored);
}

#[test]
fn an_own_value_in_the_header_of_the_key_is_reported() {
    fn capture(request: Request) -> HttpCall {
        HttpCall::idempotent(request, KEY_LIFETIME).key_header("PayPal-Request-Id")
    }
    let (with_own, reports) = sent(|| capture(Request::post("/").header("paypal-request-id", "order-1")));
    assert_eq!(reports, ["call-setting-ignored"]);
    let (without, reports) = sent(|| capture(Request::post("/")));
    assert!(reports.is_empty());
    for request in [with_own, without] {
        let keys = Vec::from_iter(request.headers().get_all("paypal-request-id"));
        assert!(matches!(keys[..], [key] if key != "order-1"), "{keys:?}");
    }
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
