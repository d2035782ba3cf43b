use std::collections::{BTreeMap, VecDeque};
use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use futures::future::{self, BoxFuture};
use oncebox::http::{Response, Transport, TransportError};

use crate::invocation;

const NO_DYNAMODB: &str = concat!(
    r#"{"__type": "AccessDeniedException", "message": "an SDK client cannot reach the tables of the test kit; "#,
    r#"use Reads and Table, or script the response of the provider AWS"}"#,
);

/// An HTTP provider with scripted responses, which its clones share. After the script, it responds with status 200 and
/// an empty body.
///
/// # Examples
/// ```
/// use oncebox::http::Response;
/// use oncebox_testing::ProviderResult;
///
/// # fn script(shop: &mut oncebox_testing::Run) {
/// // `env.provider("PAYMENT")` gets these results, and then status 200.
/// shop.provider("PAYMENT").on_send(Response::new(503, "")).on_send(ProviderResult::ResponseLost);
/// shop.settle();
/// assert_eq!(shop.provider("PAYMENT").requests().len(), 3);
/// # }
/// ```
#[derive(Debug, Clone, Default)]
pub struct ScriptedTransport(Arc<Mutex<Script>>);

#[derive(Debug, Default)]
struct Script {
    results: VecDeque<ProviderResult>,
    requests: Vec<reqwest::Request>,
    after_script: Option<Responder>,
    /// Whether a request for items of DynamoDB fails unless the test scripts its response.
    refuses_dynamodb: bool,
}

#[derive(Clone)]
struct Responder(Arc<dyn Fn(&reqwest::Request) -> ProviderResult + Send + Sync>);

impl fmt::Debug for Responder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Responder")
    }
}

/// The result of a request to a [`ScriptedTransport`].
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum ProviderResult {
    /// The provider responds.
    Response(Response),
    /// The provider responds after this time.
    Delayed(Duration, Response),
    /// There is no connection, so the request is not sent.
    NotSent,
    /// The request is sent, but the response is lost.
    ResponseLost,
    /// The request is sent, and the provider never responds.
    Hangs,
}

impl ProviderResult {
    fn describe(&self) -> String {
        match self {
            Self::Response(response) => format!("status {}", response.status()),
            Self::Delayed(delay, response) => format!("status {} after {delay:?}", response.status()),
            Self::NotSent => "no connection".to_owned(),
            Self::ResponseLost => "the response is lost".to_owned(),
            Self::Hangs => "no response".to_owned(),
        }
    }
}

impl From<Response> for ProviderResult {
    fn from(response: Response) -> Self {
        Self::Response(response)
    }
}

impl ScriptedTransport {
    /// Adds the result of the next request that has none yet.
    pub fn on_send(&self, result: impl Into<ProviderResult>) -> &Self {
        self.lock().results.push_back(result.into());
        self
    }

    /// Computes the result of every request after the script. Use it where the order of the requests varies.
    pub fn always<R: Into<ProviderResult>>(
        &self,
        respond: impl Fn(&reqwest::Request) -> R + Send + Sync + 'static,
    ) -> &Self {
        self.lock().after_script = Some(Responder(Arc::new(move |request| respond(request).into())));
        self
    }

    /// Returns all requests so far, with their credentials and timeouts.
    #[must_use]
    pub fn requests(&self) -> Vec<reqwest::Request> {
        self.lock().requests.iter().filter_map(reqwest::Request::try_clone).collect()
    }

    /// Returns how many scripted results have not been used.
    #[must_use]
    pub fn unused(&self) -> usize {
        self.lock().results.len()
    }

    /// An empty response would look like an empty table, or like a write that has succeeded.
    pub(crate) fn without_dynamodb(self) -> Self {
        self.lock().refuses_dynamodb = true;
        self
    }

    fn receive(&self, request: reqwest::Request) -> ProviderResult {
        let (scripted, responder) = {
            let mut script = self.lock();
            (script.results.pop_front(), script.after_script.clone())
        };
        // Without the lock, so that the test's function can look at earlier requests.
        let result = scripted.or_else(|| responder.map(|Responder(respond)| respond(&request)));
        let is_refused = is_about_items(&request) && self.lock().refuses_dynamodb;
        let result = result.or_else(|| is_refused.then(|| Response::new(400, NO_DYNAMODB).into()));
        self.lock().requests.push(request);
        result.unwrap_or_else(|| Response::new(200, "").into())
    }

    fn lock(&self) -> MutexGuard<'_, Script> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Transport for ScriptedTransport {
    fn send(&self, request: reqwest::Request, _max_body: usize) -> BoxFuture<'_, Result<Response, TransportError>> {
        Box::pin(async move {
            let described = format!("{} {}", request.method(), request.url());
            let received = async { self.receive(request) };
            match invocation::request(|| described, received, ProviderResult::describe).await {
                ProviderResult::Response(response) => Ok(response),
                ProviderResult::Delayed(delay, response) => {
                    tokio::time::sleep(delay).await;
                    Ok(response)
                }
                ProviderResult::NotSent => Err(TransportError::NotSent("scripted by the test".into())),
                ProviderResult::ResponseLost => Err(TransportError::ResponseLost("scripted by the test".into())),
                ProviderResult::Hangs => future::pending().await,
            }
        })
    }
}

fn is_about_items(request: &reqwest::Request) -> bool {
    let target = request.headers().get("x-amz-target").and_then(|target| target.to_str().ok()).unwrap_or_default();
    target.starts_with("DynamoDB_") && ["Item", "Query", "Scan", "Execute"].iter().any(|word| target.contains(word))
}

/// The providers of a test by their names. As a transport, it sends each request to the provider whose URL it begins with.
#[derive(Debug, Clone, Default)]
pub(crate) struct Providers {
    transports: Arc<Mutex<BTreeMap<String, ScriptedTransport>>>,
    /// The name and the URL of each provider.
    urls: Vec<(String, reqwest::Url)>,
}

impl Providers {
    pub(crate) fn named(&self, name: &str) -> ScriptedTransport {
        let mut transports = self.transports.lock().unwrap_or_else(PoisonError::into_inner);
        transports.entry(name.to_ascii_uppercase()).or_default().clone()
    }

    /// Returns the same providers with the URLs of settings such as `MAIL_URL`.
    pub(crate) fn with_urls(&self, settings: &BTreeMap<String, String>) -> Self {
        let urls =
            settings.iter().filter_map(|(name, url)| Some((name.strip_suffix("_URL")?.to_owned(), url.parse().ok()?)));
        Self { transports: Arc::clone(&self.transports), urls: urls.collect() }
    }
}

impl Transport for Providers {
    fn send(&self, request: reqwest::Request, max_body: usize) -> BoxFuture<'_, Result<Response, TransportError>> {
        let target = request.url();
        let matching = self.urls.iter().filter(|(_, url)| {
            url.origin() == target.origin() && target.path().starts_with(url.path().trim_end_matches('/'))
        });
        let provider = matching.max_by_key(|(_, url)| url.path().len()).map(|(name, _)| self.named(name));
        Box::pin(async move {
            match provider {
                Some(provider) => provider.send(request, max_body).await,
                None => Err(TransportError::NotSent(
                    "no environment variable such as MAIL_URL has the URL of the request".into(),
                )),
            }
        })
    }
}
