//! Watches the requests that AWS SDK clients send for a call that must happen at most once.
//!
//! The error of a closure describes only its last attempt. But a client from the consumer's state retries by itself, and a closure
//! can send several requests. An `SdkConfig` cannot carry an interceptor, so its HTTP client keeps the record: it refuses to
//! send a request again, and notes which ones may have taken effect. Outside such a call, it only forwards.

use std::error::Error;
use std::sync::{Arc, Mutex};
use std::{io, iter};

use aws_credential_types::provider::error::CredentialsError;
use aws_smithy_runtime_api::client::http::{
    HttpClient, HttpConnector, HttpConnectorFuture, SharedHttpClient, SharedHttpConnector, http_client_fn,
};
use aws_smithy_runtime_api::client::orchestrator::HttpRequest;
use aws_smithy_runtime_api::client::result::ConnectorError;
use hyper_util::client::legacy::Error as HttpError;

use super::error::{CallError, CallFailure};
use super::plan::MAY_HAVE_RUN;
use crate::support::sync::lock;

/// The header whose value all attempts of one request share.
const REQUEST_ID: &str = "amz-sdk-invocation-id";
/// The ends of the targets with which a closure fetches an item or a secret. No general rule tells reads from writes: Cognito's
/// `GetUserAttributeVerificationCode` sends a mail.
const READS: [&str; 4] = ["0810.GetItem", "0810.BatchGetItem", "0810.Query", "secretsmanager.GetSecretValue"];

tokio::task_local! {
    static CURRENT: Option<SentRequests>;
}

/// The requests of one attempt of a call.
#[derive(Debug, Clone, Default)]
pub(super) struct SentRequests(Arc<Mutex<Vec<Sent>>>);

#[derive(Debug)]
struct Sent {
    id: Option<String>,
    outcome: Outcome,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Outcome {
    NotSent,
    NoResponse,
    Status(u16),
}

/// Lets calls watch the requests that SDK clients send through `client`.
pub(crate) fn watched_by_calls(client: SharedHttpClient) -> SharedHttpClient {
    watched(client, None)
}

/// Like [`watched_by_calls`]. A client for one call notes its `requests` also in a task that the closure has spawned.
pub(super) fn watched(client: SharedHttpClient, requests: Option<SentRequests>) -> SharedHttpClient {
    http_client_fn(move |settings, components| {
        match requests.clone().or_else(SentRequests::current) {
            // A client can be wrapped twice, and only the outer one keeps the record.
            Some(requests) => {
                let connector = CURRENT.sync_scope(None, || client.http_connector(settings, components));
                SharedHttpConnector::new(Watched { connector, requests })
            }
            None => client.http_connector(settings, components),
        }
    })
}

impl SentRequests {
    pub(super) fn current() -> Option<Self> {
        CURRENT.try_with(Clone::clone).ok().flatten()
    }

    /// Runs the closure of a call. Its error is unknown if a request may have taken effect.
    pub(super) async fn watch<T>(call: impl Future<Output = Result<T, CallError>>) -> Result<T, CallError> {
        let requests = Self::default();
        CURRENT.scope(Some(requests.clone()), call).await.map_err(|error| match error.failure {
            CallFailure::NotExecuted(problem) | CallFailure::Rejected(problem) if requests.may_have_effect() => {
                CallError::unknown(format!("{problem}, but a request of the call may have taken effect"))
            }
            failure => CallError { failure, delay: error.delay },
        })
    }

    fn may_have_effect(&self) -> bool {
        let requests = lock(&self.0);
        requests.iter().any(|request| match request.outcome {
            Outcome::NotSent => false,
            Outcome::Status(status @ 400..500) => MAY_HAVE_RUN.contains(&status),
            // These can be a refusal, which only the error's code shows.
            Outcome::Status(502 | 503) => requests.len() > 1,
            Outcome::NoResponse | Outcome::Status(_) => true,
        })
    }

    /// Notes a request and returns its position, or says why it must not be sent.
    fn add(&self, id: Option<&str>) -> Result<usize, String> {
        let mut requests = lock(&self.0);
        let earlier = requests.iter().rfind(|earlier| id.is_some() && earlier.id.as_deref() == id);
        let ended = match earlier.map(|earlier| earlier.outcome) {
            Some(Outcome::NoResponse) => "no response".to_owned(),
            Some(Outcome::Status(status)) => format!("status {status}"),
            Some(Outcome::NotSent) | None => {
                requests.push(Sent { id: id.map(str::to_owned), outcome: Outcome::NoResponse });
                return Ok(requests.len() - 1);
            }
        };
        Err(format!(
            "a request got {ended}, and the client's retry was not sent, because the call must happen at most once"
        ))
    }

    fn end(&self, position: usize, outcome: Outcome) {
        if let Some(request) = lock(&self.0).get_mut(position) {
            request.outcome = outcome;
        }
    }
}

#[derive(Debug)]
struct Watched {
    connector: SharedHttpConnector,
    requests: SentRequests,
}

impl HttpConnector for Watched {
    fn call(&self, request: HttpRequest) -> HttpConnectorFuture {
        let target = request.headers().get("x-amz-target").unwrap_or_default();
        if READS.iter().any(|read| target.ends_with(read)) {
            return self.connector.call(request);
        }
        let position = match self.requests.add(request.headers().get(REQUEST_ID)) {
            Ok(position) => position,
            // The SDK does not retry an error of no kind.
            Err(problem) => return HttpConnectorFuture::ready(Err(ConnectorError::other(problem.into(), None))),
        };

        let (requests, response) = (self.requests.clone(), self.connector.call(request));
        HttpConnectorFuture::new(async move {
            let result = response.await;
            match &result {
                Ok(response) => requests.end(position, Outcome::Status(response.status().as_u16())),
                Err(error) if was_not_sent(error) => requests.end(position, Outcome::NotSent),
                Err(_) => {}
            }
            result
        })
    }
}

/// Returns whether an SDK's error shows that its request has not left this process.
pub(super) fn was_not_sent(error: &(dyn Error + 'static)) -> bool {
    iter::successors(Some(error), |&error| error.source()).any(|source| {
        source.is::<CredentialsError>()
            || source.downcast_ref::<HttpError>().is_some_and(HttpError::is_connect)
            || source.downcast_ref::<io::Error>().is_some_and(|error| error.kind() == io::ErrorKind::ConnectionRefused)
    })
}
