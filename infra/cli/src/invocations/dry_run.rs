//! What deployed consumers would do with events.

use std::collections::VecDeque;

use aws_config::timeout::TimeoutConfig;
use aws_sdk_lambda::primitives::Blob;
use oncebox::event::MessageAttribute;
use oncebox::operations::StoredEvent;
use oncebox::quarantine::QuarantinedMessage;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::answer::{Answer, OUT_OF_TIME};
use super::crash::{Crash, FunctionError};
use super::invoker::Invoker;
use crate::aws::{Aws, REQUEST_TIMEOUT};
use crate::deployment::system::Function;
use crate::failure::Failure;
use crate::text::text;

/// After this many invocations that ran out of time without any answer, the consumer is not asked again.
const MAX_FRUITLESS: usize = 3;
/// A request that ran out of time is sent again in this many parts.
const PARTS: usize = 5;

#[derive(Deserialize)]
struct Response {
    dry_run: Vec<Answer>,
}

/// An event in a message.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
pub(crate) struct Identity {
    pub(crate) key: String,
    pub(crate) content_hash: String,
    pub(crate) aggregate_type: String,
    pub(crate) aggregate_id: String,
}

#[derive(Deserialize)]
struct Decoded {
    decoded: Vec<Vec<Option<Identity>>>,
}

/// Asks a consumer what it would do with the events of one page. If it does not answer, the verdicts are `no_answer`, and
/// the error says why. A command that asks about many pages passes its invoker.
pub(crate) async fn ask(
    aws: &Aws,
    invoker: Option<&Invoker>,
    consumer: &Function,
    events: &[&StoredEvent],
) -> Vec<Answer> {
    let mut answers = vec![Answer::none(OUT_OF_TIME.to_owned()); events.len()];
    let mut open: VecDeque<(&StoredEvent, &mut Answer)> = events.iter().copied().zip(&mut answers).collect();
    let (mut size, mut fruitless) = (events.len(), 0);
    while !open.is_empty() && fruitless < MAX_FRUITLESS.min(events.len()) {
        let before = open.len();
        let (part, places): (Vec<_>, Vec<_>) = open.drain(..size.min(before)).unzip();
        let found = invoke(aws, invoker, consumer, &part).await;
        let found = found.unwrap_or_else(|failure| vec![Answer::none(failure.to_string()); part.len()]);
        for ((event, place), answer) in part.iter().zip(places).zip(found) {
            *place = answer;
            if place.is_out_of_time() {
                size = part.len().div_ceil(PARTS);
                open.push_back((*event, place));
            }
        }
        fruitless += usize::from(open.len() == before);
    }
    answers
}

async fn invoke(
    aws: &Aws,
    invoker: Option<&Invoker>,
    consumer: &Function,
    events: &[&StoredEvent],
) -> Result<Vec<Answer>, Failure> {
    // A page of DynamoDB has at most 1 MB, and a request to Lambda 6 MB.
    let bodies: Vec<&str> = events.iter().map(|event| &*event.body).collect();
    let read = |Response { dry_run }| (dry_run.len() == events.len()).then_some(dry_run);
    request_with(aws, invoker, consumer, &json!({ "dry_run": bodies }), read).await
}

/// Asks a consumer which events its decoders find in a message. An invalid event is `None`.
pub(crate) async fn decode(
    aws: &Aws,
    consumer: &Function,
    message: &QuarantinedMessage,
) -> Result<Vec<Option<Identity>>, Failure> {
    let read = |Decoded { mut decoded }| decoded.pop();
    request(aws, consumer, &json!({"dry_run": [record(message)], "decode_only": true}), read).await
}

/// Returns the SQS record in which a consumer has received a message.
pub(crate) fn record(message: &QuarantinedMessage) -> Value {
    let attribute = |one: &MessageAttribute| json!({"dataType": one.data_type, "stringValue": one.value});
    let attributes: Value = message.attributes.iter().map(|(name, one)| (name.clone(), attribute(one))).collect();
    json!({
        "messageId": message.message_id,
        "body": message.body,
        "messageAttributes": attributes,
        "attributes": {"MessageGroupId": message.message_group},
        "eventSourceARN": message.received_from,
    })
}

pub(crate) async fn request<R: DeserializeOwned, T>(
    aws: &Aws,
    consumer: &Function,
    request: &Value,
    read: impl FnOnce(R) -> Option<T>,
) -> Result<T, Failure> {
    request_with(aws, None, consumer, request, read).await
}

pub(crate) async fn request_with<R: DeserializeOwned, T>(
    aws: &Aws,
    invoker: Option<&Invoker>,
    consumer: &Function,
    request: &Value,
    read: impl FnOnce(R) -> Option<T>,
) -> Result<T, Failure> {
    let request = Blob::new(request.to_string());
    let request =
        aws.lambda.invoke().function_name(&consumer.name).set_qualifier(consumer.qualifier.clone()).payload(request);
    let timeouts = TimeoutConfig::builder().operation_attempt_timeout(consumer.timeout + REQUEST_TIMEOUT).build();
    let config = aws_sdk_lambda::Config::builder().timeout_config(timeouts);
    let response = match invoker {
        Some(invoker) => invoker.send(&consumer.name, request, config).await,
        None => request.customize().config_override(config).send().await,
    };
    let response = response.map_err(Failure::of(format!("invoke the function {}", consumer.name)))?;
    let payload = response.payload().map(Blob::as_ref).unwrap_or_default();
    match serde_json::from_slice(payload).ok().and_then(read) {
        Some(answer) => Ok(answer),
        None => {
            let error: FunctionError = serde_json::from_slice(payload).unwrap_or_default();
            let (Function { name, log_group, .. }, error_type) = (consumer, &error.error_type);
            Err(Failure::Failed(match error.crash() {
                Some(Crash::TimedOut) => OUT_OF_TIME.into(),
                Some(Crash::Exited) => {
                    text!("the function {name} crashed in the dry run ({error_type}); read the log {log_group}")
                }
                None => text!(
                    "the function {name} did not answer the dry run {error_type}; functions in other languages never do"
                ),
            }))
        }
    }
}
