//! A consumer that sends a receipt for each payment.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use aws_config::SdkConfig;
use aws_sdk_dynamodb::types::Update;
use oncebox::call::ClientCall;
use oncebox::consumer::{Builder, Consumer, HandlerError};
use oncebox::dynamodb::{Database, Item};
use oncebox::effect::{Effects, OnConditionFailed};
use oncebox::event::Message;
use oncebox::http::{HeaderMap, HttpCall, OnUnknown, Provider, Request, Response, Transport};
use oncebox_testing::{SqsBatch, number, text};
use oncebox_tests::{Paid, sdk_action};

pub(crate) const KEY_LIFETIME: Duration = Duration::from_secs(86_400);
pub(crate) const EVENT: &str =
    r#"{"specversion":"1.0","id":"42","source":"/test","type":"Paid","data":{"account":"a"}}"#;
pub(crate) const SECRET: &str = "s3cret";

/// How often the provider can carry out the request of one event.
#[allow(clippy::enum_variant_names, reason = "the usual terms")]
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Guarantee {
    ExactlyOnce,
    AtMostOnce,
    AtLeastOnce,
}

impl Guarantee {
    pub(crate) const ALL: [Self; 3] = [Self::ExactlyOnce, Self::AtMostOnce, Self::AtLeastOnce];

    pub(crate) fn call(self, request: Request) -> HttpCall {
        match self {
            Self::ExactlyOnce => HttpCall::idempotent(request, KEY_LIFETIME),
            Self::AtMostOnce => HttpCall::not_idempotent(request, OnUnknown::Quarantine).not_executed_status([429]),
            Self::AtLeastOnce => HttpCall::not_idempotent(request, OnUnknown::SendAgain).not_executed_status([429]),
        }
    }
}

pub(crate) fn without_credentials(url: &str, transport: impl Transport) -> Provider {
    Provider::new("pending-calls", url, Arc::new(transport)).unwrap()
}

pub(crate) fn provider(url: &str, transport: impl Transport) -> Provider {
    without_credentials(url, transport).credentials(|| async {
        Ok(HeaderMap::from_iter([("authorization".parse().unwrap(), SECRET.parse().unwrap())]))
    })
}

pub(crate) fn consumer(database: Database, provider: Provider, guarantee: Guarantee, timeout: Duration) -> Builder {
    let runs = Arc::new(AtomicU32::new(0));
    let send_receipt = move |event: Message<Paid>| {
        // Every run builds another body, so that a retry must send the stored one.
        let body = serde_json::json!({ "account": event.account, "run": runs.fetch_add(1, Ordering::SeqCst) });
        async move {
            let call = guarantee.call(Request::post("/receipts").json(&body)?);
            let call = call.accept_status([402]).timeout(timeout);
            Ok::<_, HandlerError>(call.then(move |response, _| save_receipt(event.clone(), response)))
        }
    };
    Consumer::new("payment", database).inbox("inbox").quarantine("quarantine").http(provider).on(send_receipt)
}

/// Sends a message through the SDK of SQS, which knows no idempotency key.
pub(crate) fn print_receipt(config: &SdkConfig) -> ClientCall {
    ClientCall::aws("printer", config, OnUnknown::Quarantine, |config| async move {
        let request = aws_sdk_sqs::Client::new(&config).send_message().queue_url("printer").message_body("receipt");
        Ok(request.send().await?.message_id)
    })
}

pub(crate) fn sdk_consumer(database: Database, config: SdkConfig) -> Builder {
    let handler = move |event: Message<Paid>| {
        let call = print_receipt(&config).timeout(Duration::from_secs(5));
        async { Ok::<_, HandlerError>(call.then(move |response, _| save_receipt(event.clone(), response))) }
    };
    Consumer::new("payment", database)
        .inbox("inbox")
        .quarantine("quarantine")
        .pending_calls("pending-calls")
        .on(handler)
}

/// The account decides what happens if its receipt is closed.
async fn save_receipt(event: Message<Paid>, response: Response) -> Result<Effects, HandlerError> {
    let update = Update::builder()
        .table_name("receipts")
        .key("account", text(&event.account))
        .update_expression("SET http_status = :status ADD times :one")
        .condition_expression("attribute_not_exists(closed)")
        .expression_attribute_values(":status", number(response.status()))
        .expression_attribute_values(":one", number(1))
        .build()?;
    let on_closed = match event.account.as_str() {
        "stale" => OnConditionFailed::Stale,
        "permanent" => OnConditionFailed::Permanent("the receipt is closed".to_owned()),
        _ => OnConditionFailed::Rerun,
    };
    Ok(Effects::new().write_or(sdk_action(update), on_closed))
}

/// Checks that the effects were committed once, with this response.
#[track_caller]
pub(crate) fn check_receipt(receipt: &Item, status: u16) {
    assert_eq!((&receipt["http_status"], &receipt["times"]), (&number(status), &number(1)));
}

/// Creates a batch with one `Paid` event for the account `a`.
pub(crate) fn batch(receive_count: u32) -> String {
    SqsBatch::standard("queue").record("m-1", EVENT).receive_count(receive_count).to_json()
}
