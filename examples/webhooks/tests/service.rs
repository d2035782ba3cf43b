//! The whole service on the test kit, as customers and their receivers see it.

use jiff::Timestamp;
use oncebox::http::Response;
use oncebox_testing::{Given, HttpRequest, ProviderResult, Run, SqsMessage, Subscription, System};
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use std::cell::{Cell, RefCell};
use std::time::Duration;
use tracing_subscriber::{filter::dynamic_filter_fn, prelude::*};
use webhooks::events::{EndpointDisabled, InvoicePaid, InvoiceSent};
use webhooks::{api, sender};

const URL: &str = "https://ann.test/hooks/t0ken";
const MINUTE: Duration = Duration::from_mins(1);
const HOUR: Duration = Duration::from_hours(1);

thread_local! {
    static LOG: RefCell<Option<Vec<u8>>> = const { RefCell::new(None) };
    static KEYS: Cell<u32> = const { Cell::new(0) };
}

/// Collects the log of each thread that has called `start_log`.
struct Log;

impl std::io::Write for Log {
    fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
        LOG.with_borrow_mut(|log| log.get_or_insert_default().write(bytes))
    }

    fn flush(&mut self) -> std::io::Result<()> {
        Ok(())
    }
}

fn start_log() {
    let is_on = dynamic_filter_fn(|_, _| LOG.with_borrow(Option::is_some));
    let layer = tracing_subscriber::fmt::layer().with_writer(|| Log);
    _ = tracing_subscriber::registry()
        .with(is_on)
        .with(layer)
        .try_init();
    LOG.set(Some(Vec::new()));
}

fn take_log() -> String {
    String::from_utf8(LOG.take().unwrap()).unwrap()
}

/// `WHOLE=1` runs the larger cases, which compute for minutes.
fn is_whole() -> bool {
    std::env::var_os("WHOLE").is_some()
}

/// Runs a test in every order of delivery, and with a crash at every request.
fn with_crashes(mut test: impl FnMut(&mut Run)) {
    if is_whole() {
        return service().crash_at_every_request().run(test);
    }
    service().run(&mut test);
    service().seeds([0]).crash_at_every_request().run(test);
}

fn service() -> System {
    let mut given = Given::new()
        .strict()
        .table("customers", ["customer_id"])
        .table("endpoints", ["customer_id", "endpoint_id"])
        .table("deliveries", ["endpoint_id", "delivery_id"]);
    for id in ["ann", "bob"] {
        let hash = hex::encode(Sha256::digest(format!("{id}.key")));
        given = given.put("customers", json!({ "customer_id": id, "key_hash": hash }));
    }
    given.system().function(sender, Subscription::all())
}

fn request(customer: &str, method: &str, path: &str, body: Value) -> HttpRequest {
    KEYS.set(KEYS.get() + 1);
    HttpRequest::new(method, path)
        .json(body)
        .key(format!("key-{}", KEYS.get()))
        .header("authorization", format!("Bearer {customer}.key"))
}

fn call(run: &mut Run, customer: &str, method: &str, path: &str, body: Value) -> Response {
    run.request(api, request(customer, method, path, body))
}

fn get(run: &mut Run, customer: &str, path: &str) -> Value {
    let response = call(run, customer, "GET", path, Value::Null);
    assert_eq!(response.status(), 200);
    response.json().unwrap()
}

fn try_register(run: &mut Run, customer: &str, url: &str) -> Response {
    let body = json!({ "url": url, "event_types": ["InvoicePaid"] });
    call(run, customer, "POST", "/endpoints", body)
}

/// Returns the endpoint's path.
fn register(run: &mut Run, customer: &str, url: &str) -> String {
    let body: Value = try_register(run, customer, url).json().unwrap();
    format!("/endpoints/{}", body["endpoint_id"].as_str().unwrap())
}

fn paid(customer: &str) -> InvoicePaid {
    InvoicePaid {
        customer_id: customer.into(),
        invoice_id: "i-1".into(),
        cents: 450,
    }
}

fn status(status: u16) -> Response {
    Response::new(status, "b0dy")
}

fn secret(run: &mut Run, endpoint: &str) -> String {
    get(run, "ann", endpoint)["secret"].as_str().unwrap().into()
}

fn resend_path(run: &Run, endpoint: &str) -> String {
    let first = &run.items("deliveries")[0]["delivery_id"];
    format!("{endpoint}/deliveries/{}/resend", first.as_str().unwrap())
}

fn statuses(run: &Run) -> Vec<Value> {
    let deliveries = run.items("deliveries");
    deliveries.iter().map(|row| row["status"].clone()).collect()
}

fn time(value: &Value) -> Timestamp {
    value.as_str().unwrap().parse().unwrap()
}

/// Returns the seconds from a delivery's first attempt to each of its attempts.
fn attempt_times(delivery: &Value) -> Vec<i64> {
    let attempts = delivery["attempts"].as_array().unwrap();
    let since = |each: &Value| time(&each["at"]).duration_since(time(&attempts[0]["at"]));
    attempts.iter().map(|each| since(each).as_secs()).collect()
}

fn body(request: &reqwest::Request) -> &[u8] {
    request.body().unwrap().as_bytes().unwrap()
}

/// Returns whether a receiver with this secret would accept the last request now.
fn last_verifies(run: &Run, secret: &str) -> bool {
    let request = run.provider("WEBHOOKS").requests().pop().unwrap();
    let (receiver, now) = (standardwebhooks::Webhook::new(secret), run.now());
    let receiver = receiver.unwrap();
    let result = receiver.verify_with_timestamp(body(&request), request.headers(), now.as_second());
    result.is_ok()
}

fn assert_nothing_is_left(run: &Run) {
    assert!(!statuses(run).contains(&json!("pending")));
    assert!(run.items("pending-calls").is_empty());
    assert!(run.items("timers").is_empty());
}

#[test]
fn an_event_reaches_only_the_endpoints_of_its_customer_that_chose_its_type() {
    service().run(|run| {
        let endpoint = register(run, "ann", URL);
        register(run, "bob", "https://bob.test/");
        let sent = InvoiceSent {
            customer_id: "ann".into(),
            invoice_id: "i-1".into(),
        };
        let happened_at = run.now() - HOUR;
        run.publish(&sent);
        run.publish(SqsMessage::new(&paid("ann")).age(HOUR));
        run.settle();

        let requests = run.provider("WEBHOOKS").requests();
        assert_eq!((requests.len(), requests[0].url().as_str()), (1, URL));
        let expected =
            json!({ "type": "InvoicePaid", "timestamp": happened_at, "data": paid("ann") });
        assert_eq!(run.provider("WEBHOOKS").carried_out()[0].body, expected);
        let secret = secret(run, &endpoint);
        assert!(last_verifies(run, &secret));

        let types = json!({ "event_types": ["InvoiceSent"] });
        assert_eq!(call(run, "ann", "PATCH", &endpoint, types).status(), 200);
        run.publish(&sent);
        run.publish(&paid("ann"));
        run.settle();
        let received = run.provider("WEBHOOKS").carried_out();
        assert_eq!(received.len(), 2);
        assert_eq!(received[1].body["type"], "InvoiceSent");
    });
}

#[test]
fn a_retry_has_the_same_id_and_body_after_any_crash() {
    with_crashes(|run| {
        register(run, "ann", URL);
        run.provider("WEBHOOKS").on_send(status(503));
        run.publish(&paid("ann"));
        run.wait(HOUR);

        assert_eq!(statuses(run), ["delivered"]);
        let requests = run.provider("WEBHOOKS").requests();
        let id = |request: &reqwest::Request| request.headers()["webhook-id"].clone();
        assert!(requests.len() >= 2);
        for request in &requests {
            assert_eq!(
                (id(request), body(request)),
                (id(&requests[0]), body(&requests[0]))
            );
        }
        assert!(run.items("endpoints")[0]["failing_since"].is_null());
        assert_nothing_is_left(run);
    });
}

#[test]
fn a_replaced_secret_signs_for_a_day_and_a_late_retry_has_a_fresh_signature() {
    service().seeds([0]).run(|run| {
        let endpoint = register(run, "ann", URL);
        let busy = status(429).with_header("Retry-After", "18000");
        run.provider("WEBHOOKS").on_send(busy);
        run.publish(&paid("ann"));
        run.settle();

        let mut secrets = vec![secret(run, &endpoint)];
        for _ in 0..6 {
            call(run, "ann", "POST", &format!("{endpoint}/rotate"), json!({}));
            secrets.push(secret(run, &endpoint));
        }
        let verified = |run: &Run| Vec::from_iter(secrets.iter().map(|s| last_verifies(run, s)));
        run.wait(5 * HOUR + MINUTE);
        assert_eq!(verified(run), [false, true, true, true, true, true, true]);

        run.wait(19 * HOUR);
        run.publish(&paid("ann"));
        run.settle();
        assert_eq!(
            verified(run),
            [false, false, false, false, false, false, true]
        );
    });
}

#[test]
fn retry_after_only_lengthens_a_pause_and_never_beyond_three_days() {
    for (header, expected) in [
        ("1", 45..=60),
        ("soon", 45..=60),
        ("Fri, 15 Jan 2027 07:00:00 GMT", 45..=60),
        ("7200", 7200..=7200),
        ("Fri, 15 Jan 2027 09:00:00 GMT", 3599..=3600),
        ("18446744073709551615", 259_200..=259_200),
    ] {
        service().seeds([0]).run(|run| {
            register(run, "ann", URL);
            let busy = status(503).with_header("Retry-After", header);
            run.provider("WEBHOOKS").on_send(busy);
            run.publish(&paid("ann"));
            run.wait(73 * HOUR);
            let times = attempt_times(&run.items("deliveries")[0]);
            assert!(expected.contains(&times[1]), "{header}: {times:?}");
        });
    }
}

#[test]
fn three_days_of_failures_disable_an_endpoint_until_its_customer_enables_it() {
    service().seeds([0, 1]).run(|run| {
        let endpoint = register(run, "ann", URL);
        run.provider("WEBHOOKS").always(|_| status(500));
        run.publish(&paid("ann"));
        run.wait(71 * HOUR);
        assert!(run.events::<EndpointDisabled>().is_empty());
        run.wait(2 * HOUR);

        let times = attempt_times(&run.items("deliveries")[0]);
        assert!((12..=14).contains(&times.len()), "{times:?}");
        assert_eq!(times.last(), Some(&259_200));
        assert_eq!(statuses(run), ["failed"]);
        assert!(!run.events::<EndpointDisabled>()[0].is_gone);
        let resend = resend_path(run, &endpoint);
        assert_eq!(call(run, "ann", "POST", &resend, json!({})).status(), 409);

        run.provider("WEBHOOKS").always(|_| status(204));
        call(
            run,
            "ann",
            "PATCH",
            &endpoint,
            json!({ "is_enabled": true }),
        );
        assert_eq!(call(run, "ann", "POST", &resend, json!({})).status(), 201);
        run.settle();
        let page = get(run, "ann", &format!("{endpoint}/deliveries"));
        let (new, old) = (&page["items"][0], &page["items"][1]);
        assert_eq!(new["attempts"][0]["outcome"], json!({ "status": 204 }));
        assert_eq!(new["webhook"], old["webhook"]);
    });
}

#[test]
fn one_webhook_that_always_fails_neither_delays_others_nor_disables_the_endpoint() {
    service().seeds([0]).run(|run| {
        register(run, "ann", URL);
        let is_bad =
            |request: &reqwest::Request| str::from_utf8(body(request)).unwrap().contains("i-bad");
        let receiver = run.provider("WEBHOOKS");
        receiver.always(move |request| status(if is_bad(request) { 500 } else { 200 }));
        let invoice_id = "i-bad".into();
        run.publish(&InvoicePaid {
            invoice_id,
            ..paid("ann")
        });
        for count in 1..=8 {
            run.wait(10 * HOUR);
            run.publish(&paid("ann"));
            run.settle();
            assert_eq!(receiver.carried_out().len(), count);
        }
        assert_eq!(statuses(run)[0], "failed");
        assert!(run.events::<EndpointDisabled>().is_empty());
    });
}

#[test]
fn status_410_disables_an_endpoint_once() {
    with_crashes(|run| {
        register(run, "ann", URL);
        run.provider("WEBHOOKS").always(|_| status(410));
        run.publish(&paid("ann"));
        run.publish(&paid("ann"));
        run.settle();

        let disabled = run.events::<EndpointDisabled>();
        assert_eq!((disabled.len(), disabled[0].is_gone), (1, true));
        assert_eq!(run.items("endpoints")[0]["is_enabled"], false);
        assert_nothing_is_left(run);
    });
}

/// Lets a request of the customer race the second attempt of a delivery. A crash can leave that
/// attempt's call pending, and the request then commits before the event is delivered again.
fn during_an_attempt(act: impl Fn(&Run, &str) -> HttpRequest, expected: &[&str]) {
    let mut has_left_a_call = false;
    with_crashes(|run| {
        let endpoint = register(run, "ann", URL);
        let slow = ProviderResult::Delayed(Duration::from_secs(1), status(500));
        run.provider("WEBHOOKS").always(move |_| slow.clone());
        run.publish(&paid("ann"));
        run.settle();
        run.hold_back(MINUTE);
        let request = act(run, &endpoint);
        assert!(run.race(api, [request])[0].is_success());
        has_left_a_call |= !run.items("pending-calls").is_empty();

        run.provider("WEBHOOKS").always(|_| status(200));
        run.wait(HOUR);
        assert_eq!(statuses(run), expected);
        assert_nothing_is_left(run);
    });
    assert!(has_left_a_call);
}

#[test]
fn a_resend_during_an_attempt_leaves_nothing_pending() {
    let resend = |run: &Run, path: &str| request("ann", "POST", &resend_path(run, path), json!({}));
    during_an_attempt(resend, &["delivered", "delivered"]);
}

#[test]
fn a_disabling_during_an_attempt_leaves_nothing_pending() {
    let off = json!({ "is_enabled": false });
    during_an_attempt(
        |_, path| request("ann", "PATCH", path, off.clone()),
        &["cancelled"],
    );
}

#[test]
fn a_deletion_during_an_attempt_leaves_nothing_pending() {
    during_an_attempt(
        |_, path| request("ann", "DELETE", path, json!({})),
        &["cancelled"],
    );
}

#[test]
fn deliveries_that_waited_arrive_when_their_endpoint_recovers() {
    let mut system = service().seeds([0, 1, 2, 100]);
    if is_whole() {
        system = system.seeds([0]).crash_at_every_request();
    }
    system.run(|run| {
        register(run, "ann", URL);
        run.provider("WEBHOOKS").down_for(Duration::from_secs(30));
        run.publish(&paid("ann"));
        run.wait(Duration::from_secs(10));
        run.publish(&paid("ann"));
        run.publish(&paid("ann"));
        run.wait(HOUR);
        assert_eq!(statuses(run), ["delivered"; 3]);
        assert_nothing_is_left(run);
    });
}

/// The template's consumer runs 20 invocations of up to 10 messages at a time. With seed 0, the
/// kit runs one invocation of one message, so one event a second stands for 20. That rate lasts
/// only while the outage begins. For the rest of the three days, the events are hours apart.
#[test]
fn an_endpoint_that_hangs_for_three_days_costs_only_its_own_deliveries() {
    let (busy_seconds, hours_apart) = if is_whole() { (120, 1) } else { (20, 24) };
    service().seeds([0]).run(|run| {
        start_log();
        register(run, "ann", URL);
        register(run, "bob", "https://bob.test/");
        run.provider("WEBHOOKS")
            .always(|request| match request.url().as_str() {
                URL => ProviderResult::Hangs,
                _ => status(200).into(),
            });

        let start = run.now();
        for second in (0..120).chain((1..72).map(|hour| hour * 3600)) {
            let due = start + Duration::from_secs(second);
            if due > run.now() {
                run.wait_until(due);
            }
            // The events that became due while the consumer hung are late already.
            let age = run.now().duration_since(due).unsigned_abs();
            if second < busy_seconds || second.is_multiple_of(hours_apart * 3600) {
                run.publish(SqsMessage::new(&paid("ann")).age(age));
            }
            run.publish(SqsMessage::new(&paid("bob")).age(age));
        }
        run.wait(14 * HOUR);

        let deliveries = run.items("deliveries").into_iter();
        let (hung, healthy): (Vec<_>, Vec<_>) = deliveries.partition(|d| d["customer_id"] == "ann");
        let mut late = Vec::from_iter(healthy.iter().map(|delivery| {
            let body = delivery["webhook"]["body"].as_str().unwrap();
            let due = time(&serde_json::from_str::<Value>(body).unwrap()["timestamp"]);
            assert_eq!(delivery["status"], "delivered");
            let arrival = time(&delivery["attempts"][0]["at"]);
            arrival.duration_since(due).as_secs()
        }));
        late.sort_unstable();
        let (count, p99) = (late.len(), late[late.len() * 99 / 100]);
        println!("of {count} deliveries, 99 % are at most {p99} s late");

        assert!(count == 191 && p99 <= 15, "{late:?}");
        let mut failed = hung.iter().filter(|each| each["status"] == "failed");
        assert!(failed.all(|each| each["attempts"] != json!([])));
        assert_eq!(run.events::<EndpointDisabled>().len(), 1);
        assert_nothing_is_left(run);
        // A retry, a quarantine, an open circuit breaker and a mistake each log a warning.
        let log = take_log();
        let warning = log
            .lines()
            .find(|line| line.contains("WARN") || line.contains("ERROR"));
        assert_eq!((log.contains("record done"), warning), (true, None));
    });
}

#[test]
fn only_the_table_of_endpoints_has_a_url_or_a_secret() {
    service().seeds([0]).crash_at_every_request().run(|run| {
        start_log();
        let endpoint = register(run, "ann", URL);
        call(run, "ann", "POST", &format!("{endpoint}/rotate"), json!({}));
        let receiver = run.provider("WEBHOOKS");
        receiver
            .on_send(ProviderResult::Hangs)
            .always(|_| status(410));
        run.publish(&paid("ann"));
        run.wait(HOUR);
        call(
            run,
            "ann",
            "PATCH",
            &endpoint,
            json!({ "is_enabled": true }),
        );

        let target = &run.items("endpoints")[0]["target"];
        let secrets = target["secrets"].as_object().unwrap().values();
        let secrets = secrets.map(|secret| &secret["value"].as_str().unwrap()["whsec_".len()..]);
        let memory = run.kit().memory();
        let tables = ["outbox", "inbox", "pending-calls", "timers", "deliveries"];
        let rows = tables.map(|table| memory.stream(table));
        assert!(rows[..3].iter().all(|rows| !rows.is_empty()));
        let everything = format!("{rows:?}{}", take_log());
        // `Debug` prints a binary attribute as a list of numbers.
        let bytes = |text: &str| format!("{:?}", text.as_bytes()).replace(['[', ']'], "");
        let has = |text| everything.contains(text) || everything.contains(&bytes(text));
        // These are in the log, and in a stored response.
        assert!(has("record done") && has("failing_since"));
        for text in secrets.chain(["ann.test", "t0ken", "b0dy", "ann.key"]) {
            assert!(!has(text), "{text}");
        }
    });
}

#[test]
fn a_customer_reaches_only_their_own_endpoints_and_deliveries() {
    service().seeds([0]).run(|run| {
        let (of_ann, of_bob) = (register(run, "ann", URL), register(run, "bob", URL));
        run.publish(&paid("ann"));
        run.settle();
        let before = (run.items("endpoints"), run.items("deliveries"));

        for (method, path) in [
            ("GET", of_ann.clone()),
            ("PATCH", of_ann.clone()),
            ("DELETE", of_ann.clone()),
            ("POST", format!("{of_ann}/rotate")),
            ("GET", format!("{of_ann}/deliveries")),
            ("POST", resend_path(run, &of_ann)),
            ("POST", resend_path(run, &of_bob)),
        ] {
            let body = json!({ "is_enabled": false });
            assert_eq!(call(run, "bob", method, &path, body.clone()).status(), 404);
            for stranger in ["eve", "ann.wrong"] {
                assert_eq!(
                    call(run, stranger, method, &path, body.clone()).status(),
                    401
                );
            }
        }
        let guess = HttpRequest::get(&of_ann).header("authorization", "Bearer ann.guess");
        assert_eq!(run.request(api, guess).status(), 401);
        assert_eq!(run.request(api, HttpRequest::get(&of_ann)).status(), 401);

        assert_eq!(get(run, "bob", "/endpoints").as_array().unwrap().len(), 1);
        assert_eq!(
            get(run, "bob", &format!("{of_bob}/deliveries"))["items"],
            json!([])
        );
        assert_eq!((run.items("endpoints"), run.items("deliveries")), before);
    });
}

#[test]
fn a_malformed_url_or_an_unknown_type_gets_status_400() {
    service().seeds([0]).run(|run| {
        let long = format!("{URL}{}", "x".repeat(2000));
        let urls = "ann.test /hooks https:// https://[::1 https://ann.test:99999 http://ann.test \
                    ftp://ann.test file:///hooks https://ann:pw@ann.test https://:pw@ann.test \
                    https://.. https://a{b.test";
        for url in urls.split(' ').chain(["", "https://ann .test", &long]) {
            assert_eq!(try_register(run, "ann", url).status(), 400, "{url}");
        }
        for types in [json!([]), json!(["AttemptDue"]), json!(null)] {
            let body = json!({ "url": URL, "event_types": types });
            assert_eq!(call(run, "ann", "POST", "/endpoints", body).status(), 400);
        }
        assert!(run.items("endpoints").is_empty());
    });
}

#[test]
fn a_private_address_gets_no_request() {
    service().seeds([0]).run(|run| {
        register(run, "ann", "https://10.0.0.1/");
        run.publish(&paid("ann"));
        run.settle();
        let attempts = &run.items("deliveries")[0]["attempts"];
        assert_eq!(attempts[0]["outcome"], "no_connection");
        assert!(run.provider("WEBHOOKS").requests().is_empty());
    });
}

#[test]
fn the_deliveries_for_the_most_endpoints_fit_into_one_transaction() {
    service().seeds([0]).run(|run| {
        let endpoints = [(); 20].map(|()| register(run, "ann", URL));
        assert_eq!(try_register(run, "ann", URL).status(), 409);
        call(run, "ann", "DELETE", &endpoints[0], json!({}));
        assert_eq!(try_register(run, "ann", URL).status(), 201);
        run.publish(&paid("ann"));
        run.settle();
        assert_eq!(statuses(run), ["delivered"; 20]);
    });
}
