use std::collections::{BTreeSet, HashMap, VecDeque};
use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use futures::future::{self, BoxFuture};
use oncebox::http::{Response, Transport, TransportError};
use oncebox::time::{Clock, Deadline};
use reqwest::header::HeaderName;
use serde_json::Value;
use tokio::runtime::Handle;

use crate::invocation;
use crate::names::is_slip;
use crate::time::PausedClock;

/// The statuses below 500 after which a provider expects the same request again.
const TEMPORARY: [u16; 6] = [401, 403, 408, 409, 425, 429];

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
    exchanges: Vec<Exchange>,
    /// What the provider remembers of each idempotency key.
    keys: HashMap<Vec<u8>, Remembered>,
    after_script: Option<Responder>,
    /// The header of the idempotency key, if the provider honours one.
    key_header: Option<HeaderName>,
    /// The clock of the kit. A provider that the test has created itself gets one with its first outage.
    clock: Option<PausedClock>,
    outage: Option<Deadline>,
    /// Whether a request for items of DynamoDB fails unless the test scripts its response.
    refuses_dynamodb: bool,
}

/// A request, and what the provider has made of it.
#[derive(Debug)]
struct Exchange {
    request: reqwest::Request,
    is_carried_out: bool,
}

#[derive(Debug, Default)]
struct Remembered {
    /// The first final response, also if it was lost.
    answer: Option<Response>,
    is_carried_out: bool,
}

/// A request that a provider has [carried out](ScriptedTransport::carried_out).
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct CarriedOut {
    /// The path of the URL, without the query.
    pub path: String,
    /// The body as JSON, or as a string if it is not JSON.
    pub body: Value,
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
    /// Returns the response, unless it asks for a retry.
    fn final_response(&self) -> Option<&Response> {
        match self {
            Self::Response(response) | Self::Delayed(_, response) => {
                Some(response).filter(|response| response.status() < 500 && !TEMPORARY.contains(&response.status()))
            }
            Self::NotSent | Self::ResponseLost | Self::Hangs => None,
        }
    }

    /// Returns whether the provider gets the request, but the caller gets no response.
    fn is_unanswered(&self) -> bool {
        matches!(self, Self::ResponseLost | Self::Hangs)
    }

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

    /// Makes the provider honour the idempotency key in this header. It carries out one request for each key, and repeats its first
    /// answer. A request without that header is carried out each time.
    ///
    /// The answers still come from [`on_send`](Self::on_send) and [`always`](Self::always), but a repeat uses up none of them:
    ///
    /// | Result | For a new key | For a repeat, if `on_send` has it next |
    /// |---|---|---|
    /// | Status 401, 403, 408, 409, 425, 429 or 5xx, or `NotSent` | The provider does nothing, and does not remember the key. | The repeat fails too. |
    /// | `ResponseLost` or `Hangs` | The provider remembers its next answer, which the caller does not get. | The repeat fails too. |
    /// | Any other status, also a rejection such as 402 | The provider remembers this answer. | It waits for the next new key. |
    ///
    /// # Panics
    /// Panics if `key_header` is not the name of a header.
    ///
    /// # Examples
    /// ```
    /// use oncebox::http::Response;
    /// use oncebox_testing::ProviderResult;
    ///
    /// # fn script(shop: &mut oncebox_testing::Run) {
    /// let bank = shop.provider("BANK");
    /// bank.idempotent("Idempotency-Key").always(|_| Response::new(201, r#"{"id": "c-1"}"#));
    /// bank.on_send(ProviderResult::ResponseLost);
    /// shop.settle();
    /// assert_eq!((bank.requests().len(), bank.carried_out().len()), (2, 1));
    /// # }
    /// ```
    #[track_caller]
    pub fn idempotent(&self, key_header: &str) -> &Self {
        let name = key_header.parse().expect("pass the name of a header, such as \"Idempotency-Key\"");
        self.lock().honour_keys(name);
        self
    }

    /// Makes the provider unreachable for `time` from now, on the test's clock. Meanwhile, each request gets
    /// [`NotSent`](ProviderResult::NotSent), and the scripted results wait. This replaces an earlier outage, so `Duration::ZERO` ends one.
    ///
    /// # Panics
    /// Panics if the provider has no clock, because it belongs to no [`Kit`](crate::Kit) and is used outside of an async test.
    #[track_caller]
    pub fn down_for(&self, time: Duration) -> &Self {
        let mut script = self.lock();
        let has_clock = script.clock.is_some() || Handle::try_current().is_ok();
        assert!(has_clock, "an outage needs the test's clock, so get the provider from Run::provider or Kit::provider");
        let now = script.clock.get_or_insert_with(PausedClock::start).now();
        script.outage = Some(Deadline::after(now, time));
        self
    }

    /// Returns the requests that the provider has carried out, in that order. Unless it is [idempotent](Self::idempotent), that
    /// includes repeats.
    ///
    /// A request counts if its status is 2xx, whatever the body says. One without a response counts too, unless an idempotent provider
    /// has rejected it.
    #[must_use]
    pub fn carried_out(&self) -> Vec<CarriedOut> {
        let describe = |Exchange { request, .. }: &Exchange| {
            let body = request.body().and_then(reqwest::Body::as_bytes).unwrap_or_default();
            let body = serde_json::from_slice(body).unwrap_or_else(|_| String::from_utf8_lossy(body).into());
            CarriedOut { path: request.url().path().to_owned(), body }
        };
        let script = self.lock();
        // If `always` has lost a response, only a repeat shows what the answer was.
        let is_rejected =
            |request: &reqwest::Request| script.answer_to(request).is_some_and(|answer| !answer.is_success());
        let counts = |first: &&Exchange| first.is_carried_out && !is_rejected(&first.request);
        script.exchanges.iter().filter(counts).map(describe).collect()
    }

    /// Returns all requests so far, with their credentials and timeouts. That includes those that found no connection.
    #[must_use]
    pub fn requests(&self) -> Vec<reqwest::Request> {
        self.lock().exchanges.iter().filter_map(|exchange| exchange.request.try_clone()).collect()
    }

    /// Returns how many scripted results have not been used.
    #[must_use]
    pub fn unused(&self) -> usize {
        self.lock().results.len()
    }

    pub(crate) fn with_clock(clock: PausedClock) -> Self {
        Self(Arc::new(Script { clock: Some(clock), ..Script::default() }.into()))
    }

    pub(crate) fn has_requests(&self) -> bool {
        !self.lock().exchanges.is_empty()
    }

    /// Describes a header of keys that the requests have only in another spelling. A call can also have no key on purpose.
    pub(crate) fn mistyped_header(&self) -> Option<String> {
        let script = self.lock();
        let wanted = script.key_header.as_ref().filter(|_| script.keys.is_empty())?.as_str();
        let headers = script.exchanges.iter().flat_map(|exchange| exchange.request.headers().keys());
        let headers = Vec::from_iter(BTreeSet::from_iter(headers.map(HeaderName::as_str)));
        let is_mistyped = !headers.contains(&wanted) && headers.iter().any(|header| is_slip(wanted, header));
        is_mistyped
            .then(|| format!("expects its keys in the header {wanted:?}, but its requests have only {headers:?}"))
    }

    /// An empty response would look like an empty table, or like a write that has succeeded.
    pub(crate) fn without_dynamodb(self) -> Self {
        self.lock().refuses_dynamodb = true;
        self
    }

    fn receive(&self, request: reqwest::Request) -> ProviderResult {
        let known = self.lock().outage_or_repeat(&request);
        if let Some(result) = known {
            self.lock().exchanges.push(Exchange { request, is_carried_out: false });
            return result;
        }

        let scripted = self.lock().results.pop_front();
        let is_scripted = scripted.is_some();
        let result = scripted.unwrap_or_else(|| self.after_script(&request));

        // The repeat of a request must get the answer that was lost.
        let needs_answer = is_scripted && result.is_unanswered() && self.lock().key_of(&request).is_some();
        let outcome = if needs_answer {
            let scripted = self.lock().take_final_result();
            scripted.unwrap_or_else(|| self.after_script(&request))
        } else {
            result.clone()
        };

        let answer = outcome.final_response().cloned();
        let succeeds = outcome.is_unanswered() || answer.as_ref().is_some_and(Response::is_success);
        let mut script = self.lock();
        let is_carried_out = match script.key_of(&request) {
            Some(key) => {
                let remembered = script.keys.entry(key.to_vec()).or_default();
                remembered.answer = answer;
                // If `always` has lost a response, the key is carried out but had no answer.
                succeeds && !std::mem::replace(&mut remembered.is_carried_out, true)
            }
            None => succeeds,
        };
        script.exchanges.push(Exchange { request, is_carried_out });
        result
    }

    fn after_script(&self, request: &reqwest::Request) -> ProviderResult {
        // Without the lock, so that the test's function can look at earlier requests.
        let responder = self.lock().after_script.clone();
        match responder {
            Some(Responder(respond)) => respond(request),
            None if is_about_items(request) && self.lock().refuses_dynamodb => Response::new(400, NO_DYNAMODB).into(),
            None => Response::new(200, "").into(),
        }
    }

    fn lock(&self) -> MutexGuard<'_, Script> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Script {
    /// Returns the result of a request that needs no new answer.
    fn outage_or_repeat(&mut self, request: &reqwest::Request) -> Option<ProviderResult> {
        if self.outage.zip(self.clock.as_ref()).is_some_and(|(end, clock)| !end.remaining(clock.now()).is_zero()) {
            return Some(ProviderResult::NotSent);
        }
        let first = self.answer_to(request)?.clone();
        Some(self.results.pop_front_if(|next| next.final_response().is_none()).unwrap_or(first.into()))
    }

    /// Removes the first scripted result that is a final response.
    fn take_final_result(&mut self) -> Option<ProviderResult> {
        let position = self.results.iter().position(|result| result.final_response().is_some())?;
        self.results.remove(position)
    }

    fn key_of<'a>(&self, request: &'a reqwest::Request) -> Option<&'a [u8]> {
        Some(request.headers().get(self.key_header.as_ref()?)?.as_bytes())
    }

    /// Returns the final response to an earlier request with the key of this one.
    fn answer_to(&self, request: &reqwest::Request) -> Option<&Response> {
        self.keys.get(self.key_of(request)?)?.answer.as_ref()
    }

    /// Sets the header of the keys. A key that has been carried out already is not carried out again.
    fn honour_keys(&mut self, header: HeaderName) {
        for Exchange { request, .. } in self.exchanges.iter().filter(|exchange| exchange.is_carried_out) {
            if let Some(key) = request.headers().get(&header) {
                self.keys.entry(key.as_bytes().to_vec()).or_default().is_carried_out = true;
            }
        }
        self.key_header = Some(header);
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
