use std::error::Error;
use std::fmt;

use futures::future::BoxFuture;
use reqwest::Method;
use reqwest::header::{CONTENT_LENGTH, HeaderValue};
use reqwest::redirect::Policy;

use crate::call::{CONNECT_TIMEOUT, Response};
use crate::telemetry::redacted_debug;

/// GitHub and AWS WAF refuse a request without a `User-Agent`.
const USER_AGENT: &str = concat!("oncebox/", env!("CARGO_PKG_VERSION"));

/// Sends HTTP requests, with [`HttpTransport`] or, in tests, with another implementation.
pub trait Transport: fmt::Debug + Send + Sync + 'static {
    /// Sends `request` once, without retries and redirects, and reads at most `max_body` bytes of the response body.
    ///
    /// # Errors
    /// Returns [`TransportError`], which says whether the provider may have received the request.
    fn send(&self, request: reqwest::Request, max_body: usize) -> BoxFuture<'_, Result<Response, TransportError>>;
}

/// A request without a response, described without payload.
#[derive(thiserror::Error)]
#[non_exhaustive]
pub enum TransportError {
    /// The request was not sent, so the call was not carried out.
    #[error("no connection to the provider")]
    NotSent(#[source] Box<dyn Error + Send + Sync>),
    /// The request was sent, at least in part, so the call may have been carried out.
    #[error("the response of the provider was lost")]
    ResponseLost(#[source] Box<dyn Error + Send + Sync>),
}

redacted_debug!(TransportError);

/// [`Transport`] with reqwest.
///
/// It opens a new connection for each request, because one that stayed open while Lambda froze the function is often
/// dead. A request that is lost on a dead connection has an unknown outcome.
///
/// Unless the request has these headers, it adds `User-Agent: oncebox/VERSION`, and `Content-Length: 0` to an empty `POST`,
/// `PUT` or `PATCH`.
///
/// It connects to any address. For a URL that comes from data, use `env.transport`, which refuses private ones.
#[derive(Debug, Clone)]
pub struct HttpTransport(reqwest::Client);

impl HttpTransport {
    /// Creates a transport with the machine's root certificates. On Linux, `SSL_CERT_FILE` names a file that replaces them.
    ///
    /// # Errors
    /// Returns an error if the machine has no root certificates.
    pub fn new() -> Result<Self, reqwest::Error> {
        Self::build(reqwest::Client::builder())
    }

    pub(super) fn build(builder: reqwest::ClientBuilder) -> Result<Self, reqwest::Error> {
        let client = builder
            .redirect(Policy::none())
            .retry(reqwest::retry::never())
            .user_agent(USER_AGENT)
            .no_proxy()
            .referer(false)
            .pool_max_idle_per_host(0)
            .connect_timeout(CONNECT_TIMEOUT)
            .build()?;
        Ok(Self(client))
    }
}

impl Transport for HttpTransport {
    fn send(&self, request: reqwest::Request, max_body: usize) -> BoxFuture<'_, Result<Response, TransportError>> {
        Box::pin(async move {
            let mut received = self.0.execute(with_length(request)).await.map_err(transport_error)?;
            let mut response = Response::new(received.status().as_u16(), Vec::new());
            for (name, value) in received.headers() {
                if let Ok(value) = value.to_str() {
                    response = response.with_header(name.as_str(), value);
                }
            }
            while let Some(chunk) = received.chunk().await.map_err(transport_error)? {
                let room = max_body.saturating_sub(response.body.len());
                response.body.extend(chunk.iter().take(room));
                if chunk.len() > room {
                    return Ok(response.truncated());
                }
            }
            Ok(response)
        })
    }
}

/// Adds the length of an empty body, which reqwest omits. Some servers then respond with status 411.
fn with_length(mut request: reqwest::Request) -> reqwest::Request {
    let is_empty = request.body().is_none_or(|body| body.as_bytes().is_some_and(<[u8]>::is_empty));
    if is_empty && [Method::POST, Method::PUT, Method::PATCH].contains(request.method()) {
        request.headers_mut().entry(CONTENT_LENGTH).or_insert(HeaderValue::from(0));
    }
    request
}

fn transport_error(error: reqwest::Error) -> TransportError {
    // A request is written only after the connection is open, including TLS.
    let not_sent = error.is_connect() || error.is_builder();
    let error = Box::new(error.without_url());
    if not_sent { TransportError::NotSent(error) } else { TransportError::ResponseLost(error) }
}
