use std::panic::AssertUnwindSafe;
use std::sync::Arc;

use futures::FutureExt;
use futures::future::BoxFuture;

use super::transport::{Credentials, NoReply, Outgoing, Transport};
use crate::config::Reader;
use crate::engine::Verdict;
use crate::http::provider::{parse_url, placeholder};
use crate::http::{self, Response, TransportError};
use crate::lambda::drop_panic;

#[derive(Clone, PartialEq, Eq, derive_more::Debug)]
pub struct Config {
    pub table: String,
    #[debug(skip)]
    pub url: String,
    #[debug(skip)]
    pub token: Option<String>,
    pub plain_http: bool,
}

impl Config {
    pub fn read(reader: &mut Reader, name: &str) -> Self {
        let http::Config { table, url } = http::Config::read(reader, name);
        let token: Option<String> = reader.optional(&format!("{name}_TOKEN"));
        if token.iter().flat_map(|token| token.bytes()).any(|byte| !byte.is_ascii_graphic()) {
            reader.report(&format!("{name}_TOKEN"), "is invalid: a bearer token has only visible ASCII characters");
        }
        let plain_http = reader.switch(&format!("{name}_PLAIN_HTTP"), false);
        Self { table, url: url.as_str().trim_end_matches('/').to_owned(), token, plain_http }
    }

    pub fn provider(&self, transport: Arc<dyn Transport>) -> Provider {
        let provider = Provider { plain_http: self.plain_http, ..Provider::new(self.table.as_str(), transport) };
        self.token.iter().fold(provider, Provider::bearer)
    }
}

#[derive(Clone, derive_more::Debug)]
#[debug("Provider({table:?})")]
pub struct Provider {
    table: Arc<str>,
    transport: Arc<dyn Transport>,
    credentials: Option<Arc<dyn Credentials>>,
    plain_http: bool,
}

impl Provider {
    pub fn new(table: impl Into<Arc<str>>, transport: Arc<dyn Transport>) -> Self {
        Self { table: table.into(), transport, credentials: None, plain_http: false }
    }

    pub fn bearer(self, token: impl Into<String>) -> Self {
        let value = format!("Bearer {}", token.into());
        self.credentials(move |request: &mut Outgoing| request.header("authorization", &value))
    }

    pub fn allow_plain_http(self) -> Self {
        Self { plain_http: true, ..self }
    }

    pub fn credentials(self, credentials: impl Credentials) -> Self {
        Self { credentials: Some(Arc::new(credentials)), ..self }
    }

    pub(crate) fn today(self) -> http::Provider {
        let mut url = placeholder();
        if self.plain_http {
            // This fails only between special and other schemes.
            let _ = url.set_scheme("http");
        }
        http::Provider::without_credentials(Arc::clone(&self.table), url, Arc::new(Adapter(self)))
    }
}

impl http::Provider {
    /// Returns the provider for a request that has a whole URL. A provider with a URL of its own keeps its credentials to that host.
    pub(crate) fn at(&self, origin: &str) -> Result<Self, Verdict> {
        let invalid = |problem| Verdict::Permanent(format!("the URL of the request is invalid: {problem}"));
        let mut provider = self.clone();
        provider.url = parse_url(origin, self.url.scheme() == "http").map_err(invalid)?;
        let is_allowed = self.url.host() == placeholder().host() || self.url.origin() == provider.url.origin();
        if is_allowed { Ok(provider) } else { Err(invalid("its host is not that of the provider")) }
    }
}

/// Adds the credentials while it sends, because they can sign the finished request.
#[derive(Debug)]
struct Adapter(Provider);

impl http::Transport for Adapter {
    fn send(&self, request: reqwest::Request, max_body: usize) -> BoxFuture<'_, Result<Response, TransportError>> {
        Box::pin(async move {
            let within = request.timeout().copied().unwrap_or_default();
            let mut request = Outgoing(request);
            if let Some(credentials) = &self.0.credentials {
                let add = AssertUnwindSafe(async { credentials.add(&mut request).await }).catch_unwind();
                match tokio::time::timeout(within / 4, add).await {
                    Ok(Ok(added)) => added.map_err(|error| TransportError::NotSent(error.to_string().into()))?,
                    Ok(Err(panic)) => {
                        drop_panic(panic);
                        return Err(TransportError::NotSent("the closure of the credentials panicked".into()));
                    }
                    Err(_elapsed) => {
                        return Err(TransportError::NotSent("the credentials were not available in time".into()));
                    }
                }
            }
            self.0.transport.send(&request, within, max_body).await.map_err(|error| match error {
                NoReply::NotSent(source) => TransportError::NotSent(source),
                NoReply::Lost(source) => TransportError::ResponseLost(source),
            })
        })
    }
}
