//! What the consumer does with each result of a call.

use std::io::{self, Write};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use aws_sdk_dynamodb::types::Put;
use futures::FutureExt;
use futures::future;
use oncebox::consumer::{Consumer, Handler, HandlerError};
use oncebox::dynamodb::Table;
use oncebox::effect::{Effects, Reads};
use oncebox::event::Message;
use oncebox::http::{HeaderMap, HttpCall, OnUnknown, Provider, Request, Response};
use oncebox::operations::{PendingCallError, PendingCalls, Resolution};
use oncebox::quarantine::Reason;
use oncebox::telemetry;
use oncebox::time::Deadline;
use oncebox_testing::{Fault, Given, Operation, ProviderResult, Scenario, ScriptedTransport, SqsMessage, item, text};
use oncebox_tests::{Capture, Paid, sdk_action, subscribe_thread};

use crate::consumer::{Guarantee, KEY_LIFETIME, SECRET, check_receipt, consumer, provider, without_credentials};

const TIMEOUT: Duration = Duration::from_secs(2);

pub(crate) fn paid() -> Paid {
    Paid { account: "a".to_owned() }
}

fn given(guarantee: Guarantee) -> (Scenario<Consumer>, ScriptedTransport) {
    let transport = ScriptedTransport::default();
    (given_provider(guarantee, provider("https://mail.test", transport.clone())), transport)
}

pub(crate) fn given_provider(guarantee: Guarantee, provider: Provider) -> Scenario<Consumer> {
    let given = Given::new().table("receipts", ["account"]);
    let closed = |account| item([("account", text(account)), ("closed", text("yes"))]);
    let given =
        ["stale", "permanent", "rerun"].into_iter().fold(given, |given, name| given.item("receipts", closed(name)));
    given.consumer(|kit| {
        let consumer = consumer(kit.database(), provider, guarantee, TIMEOUT);
        consumer.queue(kit.queue()).build()
    })
}

pub(crate) fn pending_calls(scenario: &Scenario<Consumer>) -> usize {
    scenario.kit().memory().items("pending-calls").len()
}

/// Resolves the pending call of the message that was just quarantined.
pub(crate) fn resolve(scenario: &Scenario<Consumer>, resolution: Resolution) -> Result<(), PendingCallError> {
    let database = scenario.kit().database();
    let deadline = Deadline::after(database.now(), Duration::from_secs(1));
    let calls = PendingCalls::new(database, "pending-calls");
    let message = scenario.quarantined().remove(0);
    let resolved = async { calls.resolve(&calls.find(&message).await?, resolution, deadline).await };
    resolved.now_or_never().unwrap()
}

#[test]
fn a_call_and_its_effects_are_committed_once() {
    for guarantee in Guarantee::ALL {
        let (scenario, provider) = given(guarantee);
        let scenario = scenario.when(SqsMessage::new(&paid()).id("42")).then_applied();
        let scenario = scenario.then_item("receipts", ["a"], |receipt| check_receipt(receipt, 200));
        assert_eq!(pending_calls(&scenario), 0);
        scenario.republished().then_duplicate();
        let requests = provider.requests();
        assert_eq!(requests.len(), 1);
        assert_eq!(requests[0].url().as_str(), "https://mail.test/receipts");
        assert_eq!(requests[0].headers()["authorization"], SECRET);
        assert_eq!(requests[0].headers().contains_key("idempotency-key"), guarantee == Guarantee::ExactlyOnce);
    }
}

#[test]
fn a_retry_sends_the_same_key_and_the_same_bytes() {
    for first in [
        ProviderResult::Hangs,
        ProviderResult::ResponseLost,
        Response::new(409, "").into(),
        Response::new(425, "").into(),
        Response::new(429, "").into(),
        Response::new(503, "").into(),
    ] {
        let (scenario, provider) = given(Guarantee::ExactlyOnce);
        provider.on_send(first);
        let scenario = scenario.when(&paid()).then_transient("").then_no_item("receipts", ["a"]);
        let stored = format!("{:?}", scenario.kit().memory().items("pending-calls"));
        assert!(stored.contains("/receipts") && !stored.contains(SECRET), "{stored}");
        let scenario = scenario.retried().then_applied();
        scenario.then_item("receipts", ["a"], |receipt| check_receipt(receipt, 200));
        let [first, second] = provider.requests().try_into().unwrap();
        assert_eq!(first.headers(), second.headers());
        assert_eq!(first.body().unwrap().as_bytes(), second.body().unwrap().as_bytes());
    }
}

/// The cause can be in the handler, so the next request is a new one.
#[test]
fn a_rejected_request_is_quarantined_and_not_sent_again() {
    for guarantee in Guarantee::ALL {
        let (scenario, provider) = given(guarantee);
        provider.on_send(Response::new(422, ""));
        let scenario = scenario.when(&paid()).then_quarantined(Reason::Permanent, "422");
        assert_eq!(pending_calls(&scenario), 0);
        scenario.republished().then_applied();
        let [first, second] = provider.requests().try_into().unwrap();
        assert_ne!(first.body().unwrap().as_bytes(), second.body().unwrap().as_bytes());
    }
}

#[test]
fn a_rejection_says_nothing_about_an_earlier_attempt() {
    for guarantee in [Guarantee::ExactlyOnce, Guarantee::AtLeastOnce] {
        for status in [401, 404] {
            let (scenario, provider) = given(guarantee);
            provider.on_send(ProviderResult::ResponseLost).on_send(Response::new(status, ""));
            let scenario = scenario.when(&paid()).then_transient("lost").retried();
            assert_eq!(pending_calls(&scenario), 1);
            scenario.republished().then_applied();
            let requests = provider.requests();
            let first = &requests[0];
            assert!(requests.iter().all(|request| request.headers() == first.headers()), "{requests:?}");
            assert_eq!(requests[2].body().unwrap().as_bytes(), first.body().unwrap().as_bytes());
        }
    }
}

/// Somebody must replace the token, but nobody must redrive the messages.
#[test]
fn a_call_with_an_expired_token_is_retried() {
    for guarantee in Guarantee::ALL {
        for status in [401, 403, 407] {
            let (scenario, provider) = given(guarantee);
            provider.on_send(Response::new(status, ""));
            let scenario = scenario.when(&paid()).then_transient(&status.to_string());
            scenario.retried().then_applied();
            assert_eq!(provider.requests().len(), 2);
        }
    }
}

#[test]
fn an_unknown_call_waits_for_an_operator() {
    for (resolution, status, requests) in
        [(Resolution::Executed(Response::new(402, "")), 402, 1), (Resolution::NotExecuted, 200, 2)]
    {
        let (scenario, provider) = given(Guarantee::AtMostOnce);
        provider.on_send(Response::new(503, ""));
        let scenario = scenario.when(&paid()).then_quarantined(Reason::Unknown, "status 503");
        let scenario = scenario
            .republished()
            .then_quarantined(Reason::Unknown, "last error: the provider responded with status 503");
        assert_eq!(provider.requests().len(), 1);
        resolve(&scenario, resolution.clone()).unwrap();
        let message = scenario.quarantined().remove(0);
        let scenario = scenario.republished().then_applied();
        let scenario = scenario.then_item("receipts", ["a"], |receipt| check_receipt(receipt, status));
        assert_eq!((provider.requests().len(), pending_calls(&scenario)), (requests, 0));
        let calls = PendingCalls::new(scenario.kit().database(), "pending-calls");
        let found = calls.find(&message).now_or_never().unwrap();
        assert!(matches!(found, Err(PendingCallError::NotFound)), "{found:?}");
    }
}

#[test]
fn another_event_with_the_same_id_does_not_touch_the_pending_call() {
    let (scenario, provider) = given(Guarantee::AtMostOnce);
    provider.on_send(ProviderResult::ResponseLost);
    let other = Paid { account: "b".to_owned() };
    let scenario = scenario.when(SqsMessage::new(&paid()).id("42")).then_quarantined(Reason::Unknown, "lost");
    let scenario = scenario.when(SqsMessage::new(&other).id("42")).then_quarantined(Reason::Permanent, "another event");
    for resolution in [Resolution::NotExecuted, Resolution::Executed(Response::new(200, ""))] {
        let resolved = resolve(&scenario, resolution);
        assert!(matches!(resolved, Err(PendingCallError::OtherEvent)), "{resolved:?}");
    }
    assert_eq!(pending_calls(&scenario), 1);
    let scenario = scenario.when(SqsMessage::new(&paid()).id("42")).then_quarantined(Reason::Unknown, "lost");
    resolve(&scenario, Resolution::NotExecuted).unwrap();
    scenario.republished().then_applied();
}

#[test]
fn a_request_is_not_repeated_after_the_lifetime_of_its_key() {
    let (scenario, provider) = given(Guarantee::ExactlyOnce);
    provider.on_send(Response::new(503, ""));
    let scenario = scenario.when(&paid()).then_transient("503").wait(KEY_LIFETIME - Duration::from_secs(1));
    let scenario =
        scenario.retried().then_quarantined(Reason::Unknown, "last error: the provider responded with status 503");
    scenario.republished().then_quarantined(Reason::Unknown, "last error: the provider responded with status 503");
    assert_eq!(provider.requests().len(), 1);
}

/// Stripe returns the first response for a key again, even if it was a 500.
#[test]
fn a_call_that_was_not_executed_is_sent_again_with_a_new_key() {
    let (scenario, provider) = given(Guarantee::ExactlyOnce);
    provider.on_send(Response::new(500, "")).on_send(Response::new(500, "")).on_send(Response::new(503, ""));
    let event = || SqsMessage::new(&paid()).id("42");
    let given_up = event().retried_for(Duration::from_secs(48 * 3600));
    let scenario = scenario.when(event()).then_transient("500");
    let scenario = scenario.when(given_up).then_quarantined(Reason::Exhausted, "500");
    resolve(&scenario, Resolution::NotExecuted).unwrap();
    // The new call fails once, too.
    let scenario = scenario.when(event()).then_transient("503").when(event()).then_applied();
    assert_eq!(pending_calls(&scenario), 0);
    let requests = provider.requests();
    let keys: Vec<_> = requests.iter().map(|request| request.headers()["idempotency-key"].clone()).collect();
    assert!(keys[0] == keys[1] && keys[1] != keys[2] && keys[2] == keys[3], "{keys:?}");
}

/// Another provider does not know the key of the first request.
#[test]
fn a_call_is_not_continued_at_another_provider() {
    let (scenario, provider) = given(Guarantee::ExactlyOnce);
    provider.on_send(Response::new(503, ""));
    let scenario = scenario.when(&paid()).then_transient("503");
    let memory = scenario.kit().memory().clone();
    let mut call = memory.items("pending-calls").remove(0);
    call.insert("provider".to_owned(), text("https://former.test"));
    memory.put_item("pending-calls", call);
    scenario.retried().then_quarantined(Reason::Unknown, "https://former.test");
    assert_eq!(provider.requests().len(), 1);
}

#[test]
fn the_lifetime_of_a_key_is_checked_when_the_request_is_sent() {
    let transport = ScriptedTransport::default();
    transport.on_send(Response::new(503, ""));
    let provider = without_credentials("https://mail.test", transport.clone()).credentials(|| async {
        tokio::time::sleep(Duration::from_secs(2)).await;
        Ok(HeaderMap::new())
    });
    let scenario = given_provider(Guarantee::ExactlyOnce, provider).when(&paid()).then_transient("503");
    let scenario = scenario.wait(KEY_LIFETIME - Duration::from_secs(5)).retried();
    scenario.then_quarantined(Reason::Unknown, "status 503");
    assert_eq!(transport.requests().len(), 1);
}

#[test]
fn a_retry_waits_as_long_as_the_provider_demands() {
    const LONGEST: u32 = 10 * 3600;
    for (guarantee, status, retry_after, delay) in [
        (Guarantee::ExactlyOnce, 429, "600", 600),
        (Guarantee::ExactlyOnce, 503, "Fri, 15 Jan 2027 08:20:00 GMT", 1200),
        (Guarantee::ExactlyOnce, 425, "99999999999", LONGEST),
        (Guarantee::ExactlyOnce, 429, "99999999999999999999999", LONGEST),
        (Guarantee::ExactlyOnce, 429, "18446744073709551615", LONGEST),
        (Guarantee::ExactlyOnce, 429, "Thu, 01 Jan 9998 00:00:00 GMT", LONGEST),
        (Guarantee::AtLeastOnce, 503, "600", 600),
        (Guarantee::AtMostOnce, 429, "600", 600),
    ] {
        let (scenario, provider) = given(guarantee);
        provider.on_send(Response::new(status, "").with_header("retry-after", retry_after));
        scenario.when(&paid()).then_transient("").then_retry_delay(delay..=delay);
    }
}

#[test]
fn a_request_is_not_sent_without_enough_time() {
    let (scenario, provider) = given(Guarantee::ExactlyOnce);
    provider.on_send(ProviderResult::Delayed(Duration::from_secs(2), Response::new(200, "")));
    // The second message has been in the queue for too long, but it was never processed.
    let message = || SqsMessage::new(&paid()).retried_for(Duration::from_secs(100 * 3600)).receive_count(3);
    let scenario = scenario.timeout(Duration::from_secs(5)).when_batch([message(), message()]);
    let scenario = scenario.then_verdicts(["applied", "not_started"]);
    assert_eq!((scenario.quarantined().len(), provider.requests().len(), pending_calls(&scenario)), (0, 1, 0));
}

async fn send_mail(_: Message<Paid>) -> Result<HttpCall, HandlerError> {
    Ok(HttpCall::not_idempotent(Request::post("/mails"), OnUnknown::Quarantine).not_executed_status([503]))
}

#[test]
fn a_call_without_a_key_does_not_start_with_a_shortened_timeout() {
    for seconds in 10..=30 {
        let transport = ScriptedTransport::default();
        for _ in 0..10 {
            transport.on_send(Response::new(503, ""));
        }
        for _ in 0..10 {
            transport.on_send(ProviderResult::Delayed(Duration::from_millis(3600), Response::new(200, "")));
        }
        let scenario = Given::new().consumer(|kit| {
            let consumer = Consumer::new("mail", kit.database()).inbox("inbox").quarantine("quarantine").concurrency(1);
            consumer.http(provider("https://mail.test", transport.clone())).on(send_mail).build()
        });
        let mut scenario =
            scenario.timeout(Duration::from_secs(seconds)).when_batch((0..10).map(|_| SqsMessage::new(&paid())));
        for _ in 0..10 {
            if transport.unused() > 0 {
                scenario = scenario.retried();
            }
        }
        assert_eq!((scenario.kit().memory().items("inbox").len(), transport.requests().len()), (10, 20), "{seconds} s");
    }
}

#[test]
fn a_slow_handler_in_a_short_function_still_makes_its_call() {
    let slow = |event: Message<Paid>| tokio::time::sleep(Duration::from_secs(4)).then(|()| send_mail(event));
    given_reads(slow, &ScriptedTransport::default()).timeout(Duration::from_secs(10)).when(&paid()).then_applied();
}

#[test]
fn a_function_whose_timeout_is_too_short_for_a_call_says_so() {
    let (scenario, provider) = given(Guarantee::ExactlyOnce);
    scenario.timeout(Duration::from_secs(3)).when(&paid()).then_transient("increase it");
    assert!(provider.requests().is_empty());
}

#[test]
fn a_call_without_credentials_is_not_unknown() {
    for guarantee in Guarantee::ALL {
        for failure in ["hangs", "panics", "panics in its future"] {
            let transport = ScriptedTransport::default();
            let is_first = Arc::new(AtomicBool::new(true));
            let provider = without_credentials("https://mail.test", transport.clone()).credentials(move || {
                let failure = is_first.swap(false, Ordering::SeqCst).then_some(failure);
                assert_ne!(failure, Some("panics"));
                async move {
                    assert_ne!(failure, Some("panics in its future"));
                    if failure.is_some() { future::pending().await } else { Ok(HeaderMap::new()) }
                }
            });
            let scenario = given_provider(guarantee, provider).when(&paid()).then_transient("credentials");
            assert_eq!((transport.requests().len(), pending_calls(&scenario)), (0, 0));
            scenario.retried().then_applied();
        }
    }
}

#[test]
fn a_retry_without_credentials_keeps_the_key_of_the_call_that_may_have_been_sent() {
    let (transport, attempts) = (ScriptedTransport::default(), AtomicUsize::new(0));
    transport.on_send(Response::new(500, ""));
    let provider = without_credentials("https://mail.test", transport.clone()).credentials(move || {
        let is_second = attempts.fetch_add(1, Ordering::SeqCst) == 1;
        future::ready(if is_second { Err(HandlerError::transient("no token")) } else { Ok(HeaderMap::new()) })
    });
    let scenario = given_provider(Guarantee::ExactlyOnce, provider).when(&paid()).then_transient("500");
    scenario.retried().then_transient("no token").retried().then_applied();

    let [first, repeat] = &transport.requests()[..] else { panic!("the call is sent twice") };
    assert_eq!(first.headers()["idempotency-key"], repeat.headers()["idempotency-key"]);
}

/// The call cannot be undone, so the event must not cause a second one.
#[test]
fn effects_whose_condition_is_false_do_not_repeat_the_call() {
    for guarantee in Guarantee::ALL {
        let (scenario, provider) = given(guarantee);
        let event = |account: &str| Paid { account: account.to_owned() };
        let scenario = scenario.when(&event("stale")).then_stale();
        assert_eq!(pending_calls(&scenario), 0);
        let scenario = scenario.wait(2 * KEY_LIFETIME).republished().then_duplicate();
        assert_eq!(provider.requests().len(), 1);

        let scenario = scenario.when(&event("rerun")).then_transient("condition");
        scenario.kit().memory().put_item("receipts", item([("account", text("rerun"))]));
        let scenario = scenario.retried().then_applied();
        let scenario = scenario.when(&event("permanent")).then_quarantined(Reason::Permanent, "the receipt is closed");
        scenario.republished().then_quarantined(Reason::Permanent, "the receipt is closed");
        assert_eq!(provider.requests().len(), 3, "{guarantee:?}");
    }
}

/// The consumer of a handler that reads the receipt of the account first, and a price.
fn given_reads<H, M>(handler: H, transport: &ScriptedTransport) -> Scenario<Consumer>
where
    H: Handler<Paid, (), M>,
    M: 'static,
{
    let provider = provider("https://mail.test", transport.clone());
    let price = item([("id", text("p")), ("cents", text("100"))]);
    Given::new().table("receipts", ["account"]).table("prices", ["id"]).item("prices", price).consumer(|kit| {
        let consumer = Consumer::new("payment", kit.database()).inbox("inbox").quarantine("quarantine");
        consumer.http(provider).queue(kit.queue()).on(handler).build()
    })
}

/// The provider would take the second request for another call.
#[test]
fn a_request_that_was_sent_without_a_key_is_not_repeated_with_one() {
    let (transport, is_new) = (ScriptedTransport::default(), Arc::new(AtomicBool::new(false)));
    transport.on_send(ProviderResult::ResponseLost);
    let version = Arc::clone(&is_new);
    let send = move |_: Message<Paid>| {
        let request = Request::post("/receipts");
        let call = if version.load(Ordering::Relaxed) {
            HttpCall::idempotent(request, KEY_LIFETIME)
        } else {
            HttpCall::not_idempotent(request, OnUnknown::Quarantine)
        };
        async move { Ok::<_, HandlerError>(call) }
    };
    let scenario = given_reads(send, &transport).when(&paid()).then_quarantined(Reason::Unknown, "lost");
    is_new.store(true, Ordering::Relaxed);
    scenario.republished().then_quarantined(Reason::Unknown, "without the header idempotency-key");
    assert_eq!(transport.requests().len(), 1);
}

async fn capture_if_unpaid(event: Message<Paid>, reads: Reads) -> Result<HttpCall, HandlerError> {
    if reads.get(&Table::new("receipts", ["account"]).unchecked(), &event.account).await?.is_some() {
        return Err(HandlerError::permanent("already paid"));
    }
    Ok(HttpCall::idempotent(Request::post("/captures"), KEY_LIFETIME))
}

#[test]
fn a_handler_cannot_reject_an_event_whose_request_was_sent() {
    let transport = ScriptedTransport::default();
    transport.on_send(ProviderResult::ResponseLost);
    let scenario = given_reads(capture_if_unpaid, &transport).when(&paid()).then_transient("lost");
    scenario.kit().memory().put_item("receipts", item([("account", text("a"))]));
    let scenario = scenario.retried().then_quarantined(Reason::Unknown, "already paid");
    resolve(&scenario, Resolution::NotExecuted).unwrap();
    scenario.republished().then_quarantined(Reason::Permanent, "already paid");
}

async fn capture_price(event: Message<Paid>, reads: Reads) -> Result<HttpCall, HandlerError> {
    let price = reads.get(&Table::new("prices", ["id"]).unchecked(), "p").await?.unwrap();
    let request = Request::post("/captures").body(price["cents"].as_s().unwrap().clone());
    Ok(HttpCall::idempotent(request, KEY_LIFETIME).then(move |response, _reads| {
        let cents = String::from_utf8(response.request_body().to_vec()).unwrap();
        let receipt = item([("account", text(&event.account)), ("cents", text(cents))]);
        async move {
            Ok(Effects::new().write(sdk_action(Put::builder().table_name("receipts").set_item(Some(receipt)).build()?)))
        }
    }))
}

#[test]
fn the_effects_of_a_repeated_request_use_what_was_sent() {
    let transport = ScriptedTransport::default();
    transport.on_send(ProviderResult::ResponseLost);
    let scenario = given_reads(capture_price, &transport).when(&paid()).then_transient("lost");
    scenario.kit().memory().put_item("prices", item([("id", text("p")), ("cents", text("120"))]));
    scenario.retried().then_applied().then_item("receipts", ["a"], |receipt| assert_eq!(receipt["cents"], text("100")));
}

#[test]
fn a_slow_delete_does_not_make_a_refused_call_unknown() {
    let (scenario, provider) = given(Guarantee::AtMostOnce);
    provider.on_send(Response::new(401, ""));
    let store = scenario.kit().store();
    store.on(Operation::Transact, Fault::Pass);
    store.before(Operation::Transact, || tokio::time::sleep(Duration::from_secs(5)));
    store.on(Operation::Transact, Fault::RequestLost);
    scenario.when(&paid()).then_transient("401").wait(Duration::from_secs(15)).retried().then_applied();
}

#[test]
fn a_batch_does_not_wait_for_a_throttled_pending_call() {
    let (scenario, provider) = given(Guarantee::AtMostOnce);
    scenario.kit().store().always(Operation::Transact, Fault::Throttled);
    let calls = scenario.when(&paid()).then_transient("").kit().store().calls();
    let attempts = calls.iter().filter(|call| call.operation == Operation::Transact).count();
    assert_eq!((attempts, provider.requests().len()), (4, 0));
}

#[derive(Clone, Default)]
struct Log(Arc<Mutex<Vec<u8>>>);

impl Log {
    fn take(&self) -> String {
        String::from_utf8(std::mem::take(&mut self.0.lock().unwrap())).unwrap()
    }
}

impl Write for Log {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.lock().unwrap().write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[test]
fn a_repeated_call_is_logged_and_counted() {
    let log = Log::default();
    let writer = log.clone();
    let _guard = subscribe_thread(telemetry::subscriber("info", move || writer.clone()));
    let is_reported = || {
        let lines = log.take();
        lines.contains("sending a request again") && lines.contains(r#""CallRepeated":1"#)
    };
    let (scenario, provider) = given(Guarantee::AtLeastOnce);
    // The 429 says that the second request was not carried out, but the first one may have been.
    provider.on_send(ProviderResult::ResponseLost).on_send(Response::new(429, ""));
    let scenario = scenario.when(&paid()).then_transient("lost");
    assert!(!is_reported());
    let scenario = scenario.retried().then_transient("429");
    assert!(is_reported());
    scenario.retried().then_applied();
    assert!(is_reported());
}

#[test]
fn a_retry_logs_that_the_handler_has_built_another_request() {
    const LINE: &str = "the handler has built another request, but the call continues with the stored one";
    // After 401, the retry is a new call.
    for (status, lines) in [(503, 1), (401, 0)] {
        for guarantee in [Guarantee::ExactlyOnce, Guarantee::AtLeastOnce] {
            let (scenario, provider) = given(guarantee);
            let (log, _guard) = Capture::start("warn");
            provider.on_send(Response::new(status, ""));
            let scenario = scenario.when(&paid()).retried().then_applied();
            assert_eq!((log.with_message(LINE).len(), scenario.kit().mistakes().len()), (lines, 0));
        }
    }
}
