use std::error::Error;
use std::fmt::Debug;
use std::time::Duration;

use futures::future::BoxFuture;
use reqwest::header::{HeaderName, HeaderValue};

use super::call::{Method, Reply};
use crate::consumer::HandlerError;
use crate::http;
use crate::telemetry::redacted_debug;

pub type TransportError = reqwest::Error;

pub trait Transport: Debug + Send + Sync + 'static {
    fn send<'a>(
        &'a self,
        request: &'a Outgoing,
        within: Duration,
        max_body: usize,
    ) -> BoxFuture<'a, Result<Reply, NoReply>>;
}

#[doc(hidden)]
impl<T: http::Transport> Transport for T {
    fn send<'a>(
        &'a self,
        request: &'a Outgoing,
        within: Duration,
        max_body: usize,
    ) -> BoxFuture<'a, Result<Reply, NoReply>> {
        Box::pin(async move {
            let mut request = request.0.try_clone().ok_or_else(|| NoReply::NotSent("the body is a stream".into()))?;
            *request.timeout_mut() = Some(within);
            http::Transport::send(self, request, max_body).await.map_err(|error| match error {
                http::TransportError::NotSent(source) => NoReply::NotSent(source),
                http::TransportError::ResponseLost(source) => NoReply::Lost(source),
            })
        })
    }
}

#[derive(thiserror::Error)]
#[non_exhaustive]
pub enum NoReply {
    #[error("no connection to the provider")]
    NotSent(#[source] Box<dyn Error + Send + Sync>),
    #[error("the response of the provider was lost")]
    Lost(#[source] Box<dyn Error + Send + Sync>),
}

redacted_debug!(NoReply);

#[derive(derive_more::Debug)]
pub struct Outgoing(#[debug(skip)] pub(super) reqwest::Request);

impl Outgoing {
    pub fn header(&mut self, name: &str, value: impl Into<String>) -> Result<(), HandlerError> {
        let value = HeaderValue::from_bytes(value.into().as_bytes());
        let (Ok(name), Ok(mut value)) = (HeaderName::try_from(name), value) else {
            return Err(HandlerError::permanent("a header of the credentials has characters that HTTP does not allow"));
        };
        value.set_sensitive(true);
        self.0.headers_mut().insert(name, value);
        Ok(())
    }

    pub fn method(&self) -> Method {
        Method::of(self.0.method())
    }

    pub fn url(&self) -> &str {
        self.0.url().as_str()
    }

    pub fn headers(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0
            .headers()
            .iter()
            .filter_map(|(name, value)| Some((name.as_str(), str::from_utf8(value.as_bytes()).ok()?)))
    }

    pub fn bytes(&self) -> &[u8] {
        self.0.body().and_then(reqwest::Body::as_bytes).unwrap_or_default()
    }
}

pub trait Credentials: Send + Sync + 'static {
    fn add<'a>(&'a self, request: &'a mut Outgoing) -> BoxFuture<'a, Result<(), HandlerError>>;
}

impl<F: Fn(&mut Outgoing) -> Result<(), HandlerError> + Send + Sync + 'static> Credentials for F {
    fn add<'a>(&'a self, request: &'a mut Outgoing) -> BoxFuture<'a, Result<(), HandlerError>> {
        Box::pin(async move { self(request) })
    }
}
