//! A call through an AWS SDK. All SDK crates share the types that are imported here from that of DynamoDB.

use std::error::Error;
use std::{io, iter};

use aws_credential_types::provider::error::CredentialsError;
use aws_sdk_dynamodb::config::retry::RetryConfig;
use aws_sdk_dynamodb::config::timeout::TimeoutConfig;
use aws_sdk_dynamodb::error::{BuildError, ProvideErrorMetadata, SdkError};
use aws_types::SdkConfig;
use hyper_util::client::legacy::Error as HttpError;
use serde::Serialize;

use super::client::{CallError, ClientCall};
use super::plan::{CONNECT_TIMEOUT, OnUnknown};
use crate::telemetry::redacted_message;

/// Parts of the codes with which services refuse a valid request. Many send them with status 400.
const TEMPORARY_CODES: [&str; 9] = [
    "Throttl",
    "TooManyRequests",
    "LimitExceeded",
    "ThroughputExceeded",
    "AccessDenied",
    "ExpiredToken",
    "UnrecognizedClient",
    "InvalidSignature",
    "SendingPaused",
];

/// The error of [`ClientCall::aws`], into which `?` converts the errors of every AWS SDK.
///
/// | Error | Outcome |
/// |---|---|
/// | no connection, throttling, missing permissions, missing or expired credentials | [not executed](CallError::not_executed) |
/// | a request that cannot be built, or any other 4xx except 408, 409 and 425 | [rejected](CallError::rejected) |
/// | anything else | [unknown](CallError::unknown) |
#[derive(Debug)]
pub struct AwsCallError(CallError);

impl ClientCall {
    /// Calls an AWS operation that is [not idempotent](Self::not_idempotent), such as `SendEmail` of SES.
    ///
    /// `call` gets a copy of `config` without retries. It must create its client from that copy, and send one request.
    pub fn aws<F, Fut, O>(provider: impl Into<String>, config: &SdkConfig, on_unknown: OnUnknown, call: F) -> Self
    where
        F: FnOnce(SdkConfig) -> Fut + Send + 'static,
        Fut: Future<Output = Result<O, AwsCallError>> + Send,
        O: Serialize,
    {
        // A shorter timeout than that of the call would make its outcome unknown without need.
        let timeouts = TimeoutConfig::disabled().into_builder().connect_timeout(CONNECT_TIMEOUT).build();
        let config = config.to_builder().retry_config(RetryConfig::disabled()).timeout_config(timeouts).build();
        Self::not_idempotent(provider, on_unknown, || async move { call(config).await.map_err(|error| error.0) })
    }
}

impl<E: ProvideErrorMetadata + Error + 'static> From<SdkError<E>> for AwsCallError {
    fn from(error: SdkError<E>) -> Self {
        Self(match &error {
            SdkError::ServiceError(service) => {
                // The service's message can quote the request, such as the address of a mail.
                let (status, code) = (service.raw().status().as_u16(), service.err().code().unwrap_or("no code"));
                let problem = format!("the provider responded with status {status} ({code})");
                match status {
                    401 | 403 | 429 => CallError::not_executed(problem),
                    408 | 409 | 425 => CallError::unknown(problem),
                    400..500 if TEMPORARY_CODES.iter().any(|part| code.contains(part)) => {
                        CallError::not_executed(problem)
                    }
                    400..500 => CallError::rejected(problem),
                    _ => CallError::unknown(problem),
                }
            }
            SdkError::ConstructionFailure(_) => CallError::rejected(redacted_message(&error)),
            SdkError::DispatchFailure(_) if was_not_sent(&error) => CallError::not_executed(redacted_message(&error)),
            _ => CallError::unknown(redacted_message(&error)),
        })
    }
}

impl From<BuildError> for AwsCallError {
    fn from(error: BuildError) -> Self {
        Self(CallError::rejected(redacted_message(&error)))
    }
}

impl From<CallError> for AwsCallError {
    fn from(error: CallError) -> Self {
        Self(error)
    }
}

fn was_not_sent(error: &(dyn Error + 'static)) -> bool {
    iter::successors(Some(error), |&error| error.source()).any(|source| {
        source.is::<CredentialsError>()
            || source.downcast_ref::<HttpError>().is_some_and(HttpError::is_connect)
            || source.downcast_ref::<io::Error>().is_some_and(|error| error.kind() == io::ErrorKind::ConnectionRefused)
    })
}
