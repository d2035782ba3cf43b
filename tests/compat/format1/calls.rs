//! Calls that were pending at the upgrade.

use std::sync::Arc;
use std::time::Duration;

use oncebox::config::Reader;
use oncebox::consumer::{Builder, HandlerError, Verdict};
use oncebox::effect::Effects;
use oncebox::event::Message;
use oncebox::http::{Config, HttpCall, OnUnknown, Provider, Request, Response};
use oncebox::inbox::InboxTable;
use oncebox::operations::{PendingCalls, Resolution, final_discard};
use oncebox_testing::{ProviderResult, ScriptedTransport};
use oncebox_tests::{Dynoxide, MiniStack, Paid};

use crate::system::{STORED, System, message, with_other_data};

const URL: &str = "https://pay.test/v1";

async fn capture(event: Message<Paid>) -> Result<HttpCall, HandlerError> {
    let request = Request::post("/captures?mode=test").body("second");
    Ok(match &*event.account {
        "answered" => HttpCall::not_idempotent(request, OnUnknown::Quarantine).then(|response, _| async move {
            assert_eq!((response.status(), response.body()), (201, &b"receipt"[..]));
            Ok(Effects::new())
        }),
        "unknown" | "declined" => HttpCall::not_idempotent(request, OnUnknown::Quarantine),
        _ => HttpCall::idempotent(request, Duration::from_secs(86_400)),
    })
}

/// Builds the consumer from the settings of the old release.
fn payment(system: &System, transport: &ScriptedTransport, url: &'static str) -> Builder {
    let mut reader = Reader::new(move |name| match name {
        "PENDING_CALLS_TABLE" => Some("remote".to_owned()),
        "PAYMENT_URL" => Some(url.to_owned()),
        _ => None,
    });
    let config = Config::read(&mut reader, "PAYMENT");
    let provider = reader.finish(config).unwrap().provider(Arc::new(transport.clone()));
    system.consumer("payment").inbox("inbox").http(provider).on(capture)
}

async fn continue_idempotent_calls(system: System) {
    let pending = system.rows("remote").await.len();
    for account in ["lost", "counter", "spaces"] {
        let transport = ScriptedTransport::default();
        transport.on_send(ProviderResult::ResponseLost);
        for expected in ["transient", "applied", "duplicate"] {
            let verdict = system.deliver(payment(&system, &transport, URL), message(account)).await;
            assert_eq!(verdict.name(), expected, "{verdict:?}");
        }
        assert_eq!(transport.requests().len(), 2);
        for request in transport.requests() {
            assert_eq!(request.headers()["idempotency-key"], STORED["idempotency_keys"][account].as_str().unwrap());
            assert_eq!(request.url().as_str(), "https://pay.test/v1/captures?mode=live");
            assert_eq!(request.body().unwrap().as_bytes().unwrap(), b"first");
        }
    }
    assert_eq!(system.rows("remote").await.len(), pending - 3);
}

#[tokio::test(start_paused = true)]
async fn a_pending_call_keeps_its_idempotency_key_and_its_request() {
    continue_idempotent_calls(System::in_memory().await).await;
}

#[tokio::test(start_paused = true)]
#[cfg_attr(not(feature = "emulator"), ignore = "`make test-all` installs the emulator")]
async fn both_emulators_show_the_format_of_their_tables() {
    let (dynoxide, ministack) = (Dynoxide::start().unwrap(), MiniStack::start().unwrap());
    for endpoint in [dynoxide.endpoint(), ministack.endpoint()] {
        let system = System::on_emulator(&endpoint).await;
        assert_eq!(system.dry_run(system.billing(), message("applied")).await, Verdict::Duplicate);
        assert_eq!(system.deliver(system.billing(), message("applied")).await, Verdict::Duplicate);
        continue_idempotent_calls(system).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_stored_response_is_used_without_a_call() {
    let (system, transport) = (System::in_memory().await, ScriptedTransport::default());
    assert_eq!(system.deliver(payment(&system, &transport, URL), message("answered")).await, Verdict::Applied);
    let moved = payment(&system, &transport, URL).inbox_in(InboxTable::new("new-inbox").replacing_format_1("inbox"));
    assert_eq!(system.deliver(moved, message("answered")).await, Verdict::Duplicate);
    assert!(transport.requests().is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_stored_rejection_does_not_prevent_a_corrected_request() {
    let (system, transport) = (System::in_memory().await, ScriptedTransport::default());
    for expected in [("permanent", 0), ("applied", 1)] {
        let verdict = system.deliver(payment(&system, &transport, URL), message("declined")).await;
        assert_eq!((verdict.name(), transport.requests().len()), expected);
    }
}

#[tokio::test(start_paused = true)]
async fn a_stated_response_that_is_no_rejection_allows_no_new_request() {
    let (system, transport) = (System::in_memory().await, ScriptedTransport::default());
    let calls = PendingCalls::new(system.database.clone(), "remote");
    let call = calls.find(&system.quarantined("payment", "unknown").await.unwrap().message).await.unwrap();
    calls.resolve(&call, Resolution::Executed(Response::new(500, "")), system.deadline()).await.unwrap();
    for _ in 0..2 {
        let verdict = system.deliver(payment(&system, &transport, URL), message("unknown")).await;
        assert_eq!((verdict.name(), transport.requests().len()), ("permanent", 0));
    }
}

#[tokio::test(start_paused = true)]
async fn an_unknown_call_is_not_sent_until_an_operator_has_resolved_it() {
    for (resolution, requests) in [(Resolution::Executed(Response::new(200, "")), 0), (Resolution::NotExecuted, 1)] {
        let (system, transport) = (System::in_memory().await, ScriptedTransport::default());
        let entry = system.quarantined("payment", "unknown").await.unwrap();
        let payment = || payment(&system, &transport, URL);
        assert_eq!(system.dry_run(payment(), message("unknown")).await.name(), "unknown");
        assert_eq!(system.deliver(payment(), message("unknown")).await.name(), "unknown");
        let calls = PendingCalls::new(system.database.clone(), "remote");
        let call = calls.find(&entry.message).await.unwrap();
        assert_eq!((&*call.provider, call.last_error.is_some()), ("https://pay.test", true));
        calls.resolve(&call, resolution, system.deadline()).await.unwrap();
        assert_eq!(system.deliver(payment(), message("unknown")).await, Verdict::Applied);
        assert_eq!(transport.requests().len(), requests);
    }
}

#[tokio::test(start_paused = true)]
async fn a_discarded_call_loses_its_request_and_is_not_sent_again() {
    let (system, transport) = (System::in_memory().await, ScriptedTransport::default());
    let calls = PendingCalls::new(system.database.clone(), "remote");
    for _ in 0..2 {
        let entry = system.quarantined("payment", "unknown").await.unwrap();
        let call = calls.find(&entry.message).await.unwrap();
        assert_eq!(call.sent_key(), None);
        calls.discard(&call, &system.quarantine(), &entry, system.deadline()).await.unwrap();
        let verdict = system.deliver(payment(&system, &transport, URL), message("unknown")).await;
        assert!(verdict.error().unwrap().contains("discard this copy"), "{verdict:?}");
    }
    let row = system.rows("remote").await.into_iter().find(|row| row.contains_key("discarded_at")).unwrap();
    assert!(["url", "method", "headers", "body", "heard"].iter().all(|name| !row.contains_key(*name)), "{row:?}");
    assert!(transport.requests().is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_pending_call_is_not_continued_by_another_operation() {
    let (system, transport) = (System::in_memory().await, ScriptedTransport::default());
    let void = async |_: Message<Paid>| {
        Ok::<_, HandlerError>(HttpCall::idempotent(Request::post("/voids"), Duration::from_secs(86_400)))
    };
    for (account, expected) in [("lost", "unknown"), ("answered", "permanent")] {
        let provider = Provider::new("remote", URL, Arc::new(transport.clone())).unwrap();
        let consumer = system.consumer("payment").inbox("inbox").http(provider).on(void);
        assert_eq!(system.deliver(consumer, message(account)).await.name(), expected);
    }
    assert!(transport.requests().is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_pending_call_is_not_continued_at_another_url_or_by_another_event() {
    let (system, transport) = (System::in_memory().await, ScriptedTransport::default());
    for url in ["https://other.test/v1", "https://pay.test/v"] {
        assert_eq!(system.deliver(payment(&system, &transport, url), message("lost")).await.name(), "unknown");
    }
    assert_eq!(system.deliver(payment(&system, &transport, URL), &with_other_data("lost")).await.name(), "permanent");
    assert!(transport.requests().is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_final_discard_ends_a_call_and_makes_a_copy_a_duplicate() {
    let (system, transport) = (System::in_memory().await, ScriptedTransport::default());
    let payment = || payment(&system, &transport, URL);
    let request =
        final_discard::Request::commit(&system.quarantined("payment", "unknown").await.unwrap().message).unwrap();
    for was_discarded in [false, true] {
        let report = payment().build().unwrap().answer_final_discard(&request, system.deadline()).await.unwrap();
        assert_eq!((report.events[0].was_discarded, report.events[0].call.is_some()), (was_discarded, true));
    }
    assert_eq!(system.deliver(payment(), message("unknown")).await, Verdict::Duplicate);
    assert!(transport.requests().is_empty());
}
