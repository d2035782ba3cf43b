//! Calls through clients. `crashes` has the crashes around a call through an AWS SDK.

use std::collections::HashMap;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use aws_config::SdkConfig;
use aws_credential_types::credential_fn::provide_credentials_fn;
use aws_credential_types::provider::SharedCredentialsProvider;
use aws_credential_types::provider::error::CredentialsError;
use oncebox::call::{CallError, ClientCall, OnUnknown, Response};
use oncebox::consumer::{Builder, Consumer, HandlerError, Verdict};
use oncebox::dynamodb::Database;
use oncebox::effect::Effects;
use oncebox::event::Message;
use oncebox::operations::Resolution;
use oncebox::quarantine::Reason;
use oncebox::time::Deadline;
use oncebox_testing::{
    Given, MemoryStore, ProviderResult, Scenario, ScriptedTransport, SqsMessage, aws_config, database,
};
use oncebox_tests::{Paid, RealTime};

use crate::consumer::{EVENT, KEY_LIFETIME, batch, print_receipt};
use crate::network::closed_port;
use crate::results::{paid, pending_calls, resolve};

fn consumer(database: Database, call: impl Fn() -> ClientCall + Send + Sync + 'static) -> Builder {
    let handler = move |_: Message<Paid>| std::future::ready(Ok::<_, HandlerError>(call()));
    Consumer::new("payment", database).inbox("inbox").quarantine("quarantine").on(handler)
}

pub(crate) fn given(call: impl Fn() -> ClientCall + Send + Sync + 'static) -> Scenario<Consumer> {
    Given::new().consumer(|kit| consumer(kit.database(), call).pending_calls("pending-calls").build())
}

/// The effect is an event with the output of the call.
fn given_sdk(first: impl Into<ProviderResult>) -> (Scenario<Consumer>, ScriptedTransport) {
    let service = ScriptedTransport::default();
    service.on_send(first).on_send(sent());
    let config = aws_config(service.clone());
    let call = move || {
        print_receipt(&config)
            .then(|response, _| async move { Ok(Effects::new().emit(Paid { account: response.json()? })) })
    };
    let scenario = Given::new()
        .consumer(|kit| consumer(kit.database(), call).pending_calls("pending-calls").outbox(kit.outbox()).build());
    (scenario, service)
}

fn sent() -> Response {
    Response::new(200, r#"{"MessageId":"m-7"}"#)
}

fn error(status: u16, code: &str) -> ProviderResult {
    Response::new(status, format!(r#"{{"__type":"{code}","message":"ann@example.com"}}"#)).into()
}

#[test]
fn the_effects_get_the_output_of_the_call() {
    let (scenario, service) = given_sdk(sent());
    let scenario =
        scenario.when(&paid()).then_applied().then_emitted(|event: &Paid, _| assert_eq!(event.account, "m-7"));
    let scenario = scenario.republished().then_duplicate();
    assert_eq!((service.requests().len(), pending_calls(&scenario)), (1, 0));
}

#[test]
fn the_sdk_does_not_retry_a_call_whose_outcome_is_unknown() {
    for first in [
        ProviderResult::ResponseLost,
        ProviderResult::Hangs,
        error(500, "InternalFailure"),
        error(500, "KMSInternalException"),
        error(424, "ModelError"),
        error(400, "RequestTimeout"),
        error(400, "TransactionInProgressException"),
        Response::new(200, "{").into(),
    ] {
        let (scenario, service) = given_sdk(first);
        let scenario = scenario.when(&paid()).then_quarantined(Reason::Unknown, "");
        let scenario = scenario.republished().then_quarantined(Reason::Unknown, "");
        resolve(&scenario, Resolution::Executed(Response::new(200, r#""m-8""#))).unwrap();
        scenario.republished().then_applied().then_emitted(|event: &Paid, _| assert_eq!(event.account, "m-8"));
        assert_eq!(service.requests().len(), 1);
    }
}

#[test]
fn a_call_that_the_service_did_not_accept_is_retried() {
    for first in [
        ProviderResult::NotSent,
        error(400, "ThrottlingException"),
        error(400, "AccessDeniedException"),
        error(429, "Busy"),
        error(503, "SlowDown"),
        error(400, "KmsDisabled"),
        error(400, "KMS.DisabledException"),
        error(502, "KMSDisabledException"),
        error(400, "PriorRequestNotComplete"),
        error(400, "QueueDoesNotExist"),
        error(400, "ResourceNotFoundException"),
        error(404, "NotFound"),
        error(400, "ExpiredTokenException"),
    ] {
        let (scenario, service) = given_sdk(first);
        scenario.when(&paid()).then_transient("").retried().then_applied();
        assert_eq!(service.requests().len(), 2);
    }
}

#[test]
fn a_rejected_call_is_quarantined_without_the_message_of_the_service() {
    let (scenario, _) = given_sdk(error(400, "MessageRejected"));
    let scenario = scenario.when(&paid()).then_quarantined(Reason::Permanent, "400 (MessageRejected)");
    assert!(!scenario.quarantined()[0].detail.contains("ann@"));
    scenario.republished().then_applied();
}

/// A retry would block a FIFO group for two days, and three such events would open the circuit breaker.
#[test]
fn a_call_for_something_of_one_event_that_is_gone_is_quarantined() {
    for code in ["UserNotFoundException", "TaskDoesNotExist", "InvalidToken", "ExpiredCodeException"] {
        given_sdk(error(400, code)).0.when(&paid()).then_quarantined(Reason::Permanent, code);
    }
}

#[tokio::test(start_paused = true)]
async fn a_refused_connection_of_the_real_http_client_is_not_unknown() {
    let (_clock, (_port, url)) = (RealTime::hold_clock(), closed_port());
    let mut config = aws_config(ScriptedTransport::default()).into_builder().endpoint_url(url);
    config.set_http_client(None);
    let (consumer, deadline) = sdk_consumer(config.build());
    assert_eq!(consumer.process(&batch(1), deadline).await.unwrap()[0].verdict.name(), "transient");
}

fn sdk_consumer(config: SdkConfig) -> (Consumer, Deadline) {
    let database = database(MemoryStore::new());
    let deadline = Deadline::after(database.now(), Duration::from_secs(300));
    (consumer(database, move || print_receipt(&config)).pending_calls("pending-calls").build().unwrap(), deadline)
}

#[tokio::test(start_paused = true)]
async fn a_dry_run_makes_no_call_and_knows_earlier_ones() {
    for (result, after) in [(sent().into(), "duplicate"), (ProviderResult::ResponseLost, "unknown")] {
        let service = ScriptedTransport::default();
        service.on_send(result);
        let (consumer, deadline) = sdk_consumer(aws_config(service.clone()));
        assert_eq!(consumer.dry_run([EVENT], deadline).await, [Verdict::Applied]);
        assert!(service.requests().is_empty());
        consumer.process(&batch(1), deadline).await.unwrap();
        assert_eq!(consumer.dry_run([EVENT], deadline).await[0].name(), after);
    }
}

#[test]
fn an_idempotent_call_is_repeated_with_its_first_input_and_key() {
    let (price, attempts) = (AtomicU32::new(100), Arc::new(Mutex::new(Vec::new())));
    let received = Arc::clone(&attempts);
    let scenario = given(move || {
        let attempts = Arc::clone(&attempts);
        ClientCall::idempotent("cards", KEY_LIFETIME, price.fetch_add(1, Ordering::SeqCst), |cents, key| async move {
            let mut attempts = attempts.lock().unwrap();
            attempts.push((cents, key));
            if attempts.len() == 1 { Err(std::io::Error::other("reset").into()) } else { Ok(()) }
        })
    });
    scenario.when(&paid()).then_transient("").retried().then_applied().when(&paid()).then_applied();
    let [first, repeated, next] = received.lock().unwrap().clone().try_into().unwrap();
    assert_eq!(first, repeated);
    assert_ne!(first.1, next.1);
}

#[test]
fn a_client_that_panics_is_not_called_again() {
    async fn call() -> Result<(), CallError> {
        panic!("after the request")
    }
    let scenario = given(|| ClientCall::not_idempotent("mail", OnUnknown::Quarantine, call));
    let scenario = scenario.when(&paid()).then_transient("panicked").wait(Duration::from_secs(900));
    scenario.retried().then_quarantined(Reason::Unknown, "stored no response");
}

#[test]
fn an_input_that_cannot_be_stored_is_refused_and_a_large_output_is_not() {
    let large = || "x".repeat(500_000);
    let call = move || ClientCall::idempotent("cards", KEY_LIFETIME, large(), |_, _| async { Ok(()) });
    given(call).when(&paid()).then_quarantined(Reason::Permanent, "the limit is");
    let call = || ClientCall::idempotent("cards", KEY_LIFETIME, HashMap::from([((1, 2), 3)]), |_, _| async { Ok(()) });
    given(call).when(&paid()).then_quarantined(Reason::Permanent, "cannot be written as JSON");
    given(move || ClientCall::not_idempotent("mail", OnUnknown::Quarantine, move || async move { Ok(large()) }))
        .when(&paid())
        .then_applied();
}

#[test]
fn a_consumer_without_a_table_of_pending_calls_does_not_start() {
    let error = consumer(database(MemoryStore::new()), || unreachable!()).build().unwrap_err();
    assert!(error.to_string().contains(".pending_calls("), "{error}");
}

#[test]
fn a_call_that_gets_no_credentials_is_retried() {
    let none = provide_credentials_fn(async || Err(CredentialsError::provider_error("STS is busy")));
    let config = aws_config(ScriptedTransport::default()).to_builder();
    let config = config.credentials_provider(SharedCredentialsProvider::new(none)).build();
    given(move || print_receipt(&config))
        .when(&paid())
        .then_transient("STS is busy")
        .retried()
        .then_transient("STS is busy");
}

#[test]
fn a_number_that_json_cannot_hold_is_not_sent_as_null() {
    given(|| ClientCall::idempotent("scales", KEY_LIFETIME, Some(f64::NAN), async |_, _| Ok(())))
        .when(&paid())
        .then_quarantined(Reason::Permanent, "NaN");
    assert!(oncebox::http::Request::post("/weights").json(&[f64::INFINITY]).is_err());
}

#[test]
fn a_slow_neighbour_never_shortens_a_call_without_a_key() {
    for (neighbour_millis, verdict) in [(0, "applied"), (1_700, "applied"), (1_900, "not_started")] {
        let millis = Mutex::new(vec![7_700, neighbour_millis]);
        let scenario = given(move || {
            let time = Duration::from_millis(millis.lock().unwrap().pop().unwrap());
            ClientCall::not_idempotent("mail", OnUnknown::Quarantine, async move || {
                tokio::time::sleep(time).await;
                Ok(())
            })
        });
        let batch = [1, 2].map(|count| SqsMessage::new(&paid()).receive_count(count));
        scenario.timeout(Duration::from_secs(10)).when_batch(batch).then_verdicts(["applied", verdict]);
    }
}
