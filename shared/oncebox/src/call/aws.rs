//! A call through an AWS SDK. All SDK crates share the types that are imported here from that of DynamoDB.

use std::error::Error;

use aws_sdk_dynamodb::config::retry::RetryConfig;
use aws_sdk_dynamodb::config::timeout::TimeoutConfig;
use aws_sdk_dynamodb::error::{BuildError, ProvideErrorMetadata, SdkError};
use aws_types::SdkConfig;
use aws_types::origin::Origin;
use serde::Serialize;

use super::client::ClientCall;
use super::connection::without_reuse;
use super::error::CallError;
use super::plan::{CONNECT_TIMEOUT, MAY_HAVE_RUN, OnUnknown};
use super::sdk_requests::{SentRequests, was_not_sent, watched};
use crate::support::sdk::codes::Code;
use crate::support::sdk::http::unshared_client;
use crate::telemetry::redacted_message;

/// The error of [`ClientCall::aws`], into which `?` converts the errors of every AWS SDK.
///
/// | Error | Outcome |
/// |---|---|
/// | no connection, throttling, missing permissions or resources, missing or expired credentials, an unusable KMS key | [not executed](CallError::not_executed) |
/// | a request that cannot be built, or any other 4xx except 408, 409, 424, 425, 499 and `RequestTimeout` | [rejected](CallError::rejected) |
/// | anything else | [unknown](CallError::unknown) |
#[derive(Debug)]
pub struct AwsCallError(CallError);

impl ClientCall {
    /// Calls an AWS operation that is [not idempotent](Self::not_idempotent), such as `SendEmail` of SES.
    ///
    /// `call` gets a copy of `config` without retries and without idle connections. Create the client from that copy.
    ///
    /// With [`OnUnknown::Quarantine`], any error is unknown once one of the closure's requests may have taken effect. So make a second
    /// request in the handler of another event.
    pub fn aws<F, Fut, O>(provider: impl Into<String>, config: &SdkConfig, on_unknown: OnUnknown, call: F) -> Self
    where
        F: FnOnce(SdkConfig) -> Fut + Send + 'static,
        Fut: Future<Output = Result<O, AwsCallError>> + Send,
        O: Serialize,
    {
        // A shorter timeout than that of the call would make its outcome unknown without need.
        let timeouts = TimeoutConfig::disabled().into_builder().connect_timeout(CONNECT_TIMEOUT).build();
        let mut builder = config.to_builder().retry_config(RetryConfig::disabled()).timeout_config(timeouts);
        // A client can replace retries of unknown origin with the default of its service, as that of DynamoDB does.
        builder.insert_origin("retry_config", Origin::shared_config());
        let client = without_reuse(config.http_client().unwrap_or_else(unshared_client));
        Self::not_idempotent(provider, on_unknown, || async move {
            let config = builder.http_client(watched(client, SentRequests::current())).build();
            call(config).await.map_err(|error| error.0)
        })
    }
}

impl<E: ProvideErrorMetadata + Error + 'static> From<SdkError<E>> for AwsCallError {
    fn from(error: SdkError<E>) -> Self {
        Self(match &error {
            SdkError::ServiceError(service) => {
                // The service's message can quote the request, such as the address of a mail.
                let (status, code) = (service.raw().status().as_u16(), service.err().code().unwrap_or("no code"));
                let problem = format!("the provider responded with status {status} ({code})");
                match (status, Code::of(code)) {
                    (_, Code::Unfinished) => CallError::unknown(problem),
                    _ if MAY_HAVE_RUN.contains(&status) => CallError::unknown(problem),
                    // S3 throttles with 503, and Lambda reports a disabled key with 502.
                    (401 | 403 | 407 | 429, _)
                    | (400..500 | 502 | 503, Code::Unavailable)
                    | (400..500, Code::Misconfigured) => CallError::not_executed(problem),
                    (400..500, Code::Gone | Code::Other) => CallError::rejected(problem),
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
