//! A provider, such as one that charges cards or sends mails, that records what it did.

mod local;
mod server;

use std::collections::{HashMap, VecDeque};
use std::future;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use futures::future::BoxFuture;
use oncebox::http::{Response, Transport, TransportError};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

pub use local::Server;
pub use server::ProviderServer;

/// What the provider does with one request, such as `{"do": "late", "ms": 500}` in JSON.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "do", rename_all = "snake_case")]
pub enum Behaviour {
    /// Carries out the request and responds with status 200.
    Ok,
    /// Carries out the request and responds after this time.
    Late {
        /// Milliseconds.
        ms: u64,
    },
    /// Responds with this status without carrying out the request.
    Refuse {
        /// The status.
        status: u16,
        /// The `Retry-After` header in seconds.
        #[serde(default)]
        retry_after: Option<u32>,
    },
    /// Carries out the request and responds with this status.
    FailAfter {
        /// The status.
        status: u16,
    },
    /// Never responds.
    Hang {
        /// Whether it carries out the request.
        work: bool,
    },
    /// Closes the connection without a response.
    Cut {
        /// Whether it carries out the request.
        work: bool,
    },
}

/// Settings of the provider, of which a missing one does not change.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct ProviderSettings {
    /// Whether it returns the first response again for the same idempotency key (default: true).
    pub honour_keys: Option<bool>,
    /// The behaviour for the next requests, one each.
    pub next: Option<Vec<Behaviour>>,
    /// The behaviour for all later requests, in turn (default: `Ok`).
    pub cycle: Option<Vec<Behaviour>>,
    /// Responds with status 402 to requests with at least this `amount_cents` (default: never).
    pub decline_from_cents: Option<u64>,
}

/// What the provider was asked and did.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Ledger {
    /// How many requests it carried out.
    pub done: usize,
    /// All requests, in order.
    pub requests: Vec<ReceivedRequest>,
}

/// A request that the provider received.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct ReceivedRequest {
    /// The idempotency key.
    pub key: Option<String>,
    /// The path.
    pub path: String,
    /// The body as JSON, or as a string if it is not JSON.
    pub body: Value,
    /// The body as it was sent.
    pub raw: String,
    /// Whether the request had credentials.
    pub authorized: bool,
    /// What the provider did.
    pub work: Work,
    /// The status of the response, or `None` without a response.
    pub status: Option<u16>,
}

/// What the provider did with a request.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Work {
    /// It carried out the request.
    Done,
    /// It returned the first response for the same key.
    Repeated,
    /// It rejected a known key with another body.
    Mismatch,
    /// It declined the amount.
    Declined,
    /// It did nothing.
    #[default]
    None,
}

/// A provider inside of the test, with state that its clones share. [`ProviderServer`] makes it available over HTTP.
#[derive(Debug, Clone, Default)]
pub struct FakeProvider(Arc<Mutex<State>>);

#[derive(Debug, Default)]
struct State {
    next: VecDeque<Behaviour>,
    cycle: VecDeque<Behaviour>,
    ignores_keys: bool,
    decline_from_cents: Option<u64>,
    /// The body and the response for each idempotency key.
    known: HashMap<String, (String, u16, String)>,
    ledger: Ledger,
}

struct Reply {
    behaviour: Behaviour,
    status: u16,
    body: String,
}

impl FakeProvider {
    /// Changes the settings.
    pub fn set(&self, settings: ProviderSettings) {
        let mut state = self.lock();
        if let Some(next) = settings.next {
            state.next = next.into();
        }
        if let Some(cycle) = settings.cycle {
            state.cycle = cycle.into();
        }
        state.ignores_keys = settings.honour_keys.map_or(state.ignores_keys, |honour_keys| !honour_keys);
        state.decline_from_cents = settings.decline_from_cents.or(state.decline_from_cents);
    }

    /// Sets the behaviour for the next requests, one each.
    pub fn behave(&self, next: impl IntoIterator<Item = Behaviour>) {
        self.lock().next = next.into_iter().collect();
    }

    /// Returns what the provider was asked and did.
    #[must_use]
    pub fn ledger(&self) -> Ledger {
        self.lock().ledger.clone()
    }

    fn reset(&self) {
        *self.lock() = State::default();
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn receive(&self, mut request: ReceivedRequest) -> Reply {
        let mut state = self.lock();
        let behaviour = state.next_behaviour();
        let (work, status, body) = match behaviour {
            Behaviour::Refuse { .. } | Behaviour::Hang { work: false } | Behaviour::Cut { work: false } => {
                (Work::None, 200, "{}".to_owned())
            }
            _ => state.carry_out(&request),
        };
        let status = match behaviour {
            Behaviour::Refuse { status, .. } | Behaviour::FailAfter { status } => status,
            _ => status,
        };
        let is_silent = matches!(behaviour, Behaviour::Hang { .. } | Behaviour::Cut { .. });
        request.body = serde_json::from_str(&request.raw).unwrap_or_else(|_| Value::from(request.raw.as_str()));
        (request.work, request.status) = (work, (!is_silent).then_some(status));
        state.ledger.done += usize::from(work == Work::Done);
        state.ledger.requests.push(request);
        Reply { behaviour, status, body }
    }
}

impl State {
    fn next_behaviour(&mut self) -> Behaviour {
        let next = self.next.pop_front().or_else(|| {
            let behaviour = self.cycle.pop_front()?;
            self.cycle.push_back(behaviour);
            Some(behaviour)
        });
        next.unwrap_or(Behaviour::Ok)
    }

    fn carry_out(&mut self, request: &ReceivedRequest) -> (Work, u16, String) {
        let key = request.key.as_ref().filter(|_| !self.ignores_keys);
        if let Some((body, status, response)) = key.and_then(|key| self.known.get(key)) {
            return if *body == request.raw {
                (Work::Repeated, *status, response.clone())
            } else {
                (Work::Mismatch, 422, json!({ "error": "this key was used for another body" }).to_string())
            };
        }
        let body: Value = serde_json::from_str(&request.raw).unwrap_or_default();
        let cents = body.get("amount_cents").and_then(Value::as_u64).unwrap_or_default();
        let is_declined = self.decline_from_cents.is_some_and(|limit| cents >= limit);
        let (work, status) = if is_declined { (Work::Declined, 402) } else { (Work::Done, 200) };
        let response = json!({ "id": format!("c-{}", self.ledger.done + 1) }).to_string();
        if let Some(key) = key {
            self.known.insert(key.clone(), (request.raw.clone(), status, response.clone()));
        }
        (work, status, response)
    }
}

impl Reply {
    fn retry_after(&self) -> Option<String> {
        match self.behaviour {
            Behaviour::Refuse { retry_after, .. } => retry_after.map(|seconds| seconds.to_string()),
            _ => None,
        }
    }
}

/// Calls the provider without a network, for tests with paused time.
impl Transport for FakeProvider {
    fn send(&self, request: reqwest::Request, _max_body: usize) -> BoxFuture<'_, Result<Response, TransportError>> {
        let header = |name: &str| request.headers().get(name).and_then(|value| value.to_str().ok());
        let body = request.body().and_then(reqwest::Body::as_bytes).unwrap_or_default();
        let received = ReceivedRequest {
            key: header("idempotency-key").map(str::to_owned),
            path: request.url().path().to_owned(),
            raw: String::from_utf8_lossy(body).into_owned(),
            authorized: header("authorization").is_some(),
            ..ReceivedRequest::default()
        };
        Box::pin(async move {
            let reply = self.receive(received);
            match reply.behaviour {
                Behaviour::Late { ms } => tokio::time::sleep(Duration::from_millis(ms)).await,
                Behaviour::Hang { .. } => future::pending().await,
                Behaviour::Cut { .. } => return Err(TransportError::ResponseLost("connection closed".into())),
                _ => {}
            }
            let retry_after = reply.retry_after();
            let response = Response::new(reply.status, reply.body);
            Ok(match retry_after {
                Some(seconds) => response.with_header("retry-after", seconds),
                None => response,
            })
        })
    }
}
