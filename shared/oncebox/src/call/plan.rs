//! What the protocol needs to know about a call, whichever client makes it.

use std::any::TypeId;
use std::future;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures::future::BoxFuture;
use reqwest::Url;

use super::error::{CallError, CallFailure};
use super::pending::PendingCall;
use super::request::Request;
use super::response::Response;
use crate::effect::error::HandlerError;
use crate::effect::{Effects, Reads};
use crate::engine::Verdict;
use crate::support::mistakes::{Mistake, Stop};

/// How long opening a connection can take, including TLS.
pub(crate) const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// Longer than opening a connection takes, so that a request without a connection is not taken for a lost one.
pub(super) const MIN_TIMEOUT: Duration = CONNECT_TIMEOUT.saturating_add(Duration::from_secs(1));
/// Bytes of a response body that can be stored together with the request.
pub(crate) const MAX_RESPONSE: usize = 128 * 1024;
/// The statuses of 4xx that do not prove that the provider did nothing: a timeout, a conflict with the first request, a
/// failure of a later step, a request that came too early, and one that was cancelled.
pub(crate) const MAY_HAVE_RUN: [u16; 5] = [408, 409, 424, 425, 499];

type Then = Arc<dyn Fn(Response, Reads) -> BoxFuture<'static, Result<Effects, HandlerError>> + Send + Sync>;
type Check = Box<dyn Fn(&Response) -> Result<(), CallError> + Send + Sync>;

/// A call as its handler has described it.
#[derive(derive_more::Debug)]
pub(crate) struct Plan {
    pub(crate) request: Request,
    pub(crate) idempotency: Idempotency,
    pub(super) timeout: Duration,
    /// The statuses besides 2xx that are a result.
    pub(crate) accepted: Vec<u16>,
    /// The names of the response's headers that are stored, in lower case.
    pub(crate) keep_headers: Vec<String>,
    /// Bytes of the response's body that are stored.
    pub(crate) max_response: usize,
    /// Finds the refusals among the responses with such a status.
    #[debug(skip)]
    pub(crate) check: Option<Check>,
    /// The name that the handler has given to the operation.
    pub(crate) operation: Option<String>,
    /// Whether one of the handler's `withdraw_if` is true, or `None` if it has none.
    withdrawal: Option<bool>,
    /// The delay that a [`CallError`] of this attempt has asked for.
    pub(super) asked_delay: OnceLock<Duration>,
    pub(super) closures: Closures,
    #[debug(skip)]
    pub(super) then: Then,
}

/// The types of the closures that make a call and return its effects.
#[derive(Debug, Default, Hash)]
pub(super) struct Closures {
    pub(super) call: Option<TypeId>,
    pub(super) then: Option<TypeId>,
}

/// The provider that gets a call.
#[derive(PartialEq, Eq)]
pub(crate) struct Target {
    /// Scheme, host and port, or the name if a client knows the address.
    pub(crate) address: String,
    pub(crate) name: Option<String>,
    /// The URL that the paths of HTTP requests follow.
    pub(crate) url: Option<Url>,
}

/// Makes one attempt of a call.
pub(crate) trait CallSender: Send {
    /// Gets the credentials, without calling the provider.
    fn authorize(&mut self) -> impl Future<Output = Result<(), Verdict>> + Send {
        future::ready(Ok(()))
    }

    /// Sends the stored request once.
    fn send(self, plan: &Plan, pending: &PendingCall, timeout: Duration) -> impl Future<Output = CallResult> + Send;
}

/// What the provider guarantees.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Idempotency {
    /// It returns the first response again to a request with the same key.
    Key {
        header: String,
        lifetime: Duration,
    },
    None(OnUnknown),
}

/// What happens to an event if it is unknown whether its call was carried out.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum OnUnknown {
    /// The event is quarantined until an operator has resolved the call with `oncebox quarantine resolve`, so the call is
    /// carried out at most once.
    Quarantine,
    /// The request is sent again, so the call is carried out at least once.
    SendAgain,
}

/// What the result of an attempt means.
#[derive(Debug)]
pub(crate) enum CallResult {
    /// The response goes to [`Plan::then`].
    Accepted(Response),
    /// The provider rejected the request, so the call was not carried out, and would reject it again.
    Rejected(String),
    /// The call may have been carried out, but the same request can be sent again.
    Retry(String),
    /// This attempt was not carried out.
    NotExecuted(String),
    /// The call may have been carried out, and the request must not be sent again.
    Unknown(String),
}

impl CallResult {
    pub(crate) fn name(&self) -> &'static str {
        match self {
            Self::Accepted(_) => "accepted",
            Self::Rejected(_) => "rejected",
            Self::Retry(_) => "failed",
            Self::NotExecuted(_) => "not_executed",
            Self::Unknown(_) => "unknown",
        }
    }
}

impl Plan {
    pub(crate) fn new(request: Request, idempotency: Idempotency) -> Self {
        let then: Then = Arc::new(|_response, _reads| Box::pin(future::ready(Ok(Effects::new()))));
        Self {
            request,
            idempotency,
            timeout: Duration::from_secs(10),
            accepted: Vec::new(),
            keep_headers: Vec::new(),
            max_response: MAX_RESPONSE,
            check: None,
            operation: None,
            withdrawal: None,
            asked_delay: OnceLock::new(),
            closures: Closures::default(),
            then,
        }
    }

    pub(crate) fn set_then<F, Fut>(&mut self, then: F)
    where
        F: FnOnce(Response, Reads) -> Fut + Clone + Send + Sync + 'static,
        Fut: Future<Output = Result<Effects, HandlerError>> + Send + 'static,
    {
        if self.closures.then.replace(TypeId::of::<F>()).is_some() {
            Mistake::CallSettingIgnored
                .report("a second .then(…) replaces the first; return all effects from one closure");
        }
        self.then = Arc::new(move |response, reads| Box::pin(then.clone()(response, reads)));
    }

    pub(crate) fn has_then(&self) -> bool {
        self.closures.then.is_some()
    }

    pub(crate) fn withdraw_if(&mut self, is_unwanted: bool) {
        *self.withdrawal.get_or_insert_default() |= is_unwanted;
    }

    /// Returns whether the handler only wants to finish a call that may have been sent.
    pub(crate) fn is_withdrawn(&self) -> bool {
        self.withdrawal == Some(true)
    }

    /// Reports a `withdraw_if` whose call could not be finished and undone, whatever its argument is. Returns whether there is one.
    pub(crate) fn report_unusable_withdrawal(&self) -> bool {
        let problem = match self.idempotency {
            _ if self.withdrawal.is_none() => return false,
            _ if !self.has_then() => "has no .then(…) that could undo it",
            Idempotency::None(OnUnknown::SendAgain) => {
                "has OnUnknown::SendAgain, so finishing it could carry it out twice"
            }
            Idempotency::Key { .. } | Idempotency::None(OnUnknown::Quarantine) => return false,
        };
        Mistake::CallSettingIgnored.report(format_args!(
            "a call with .withdraw_if(…) {problem}; to forget a call that is no longer wanted, return \
             Effects::new().abandon_call() instead of it"
        ));
        true
    }

    pub(crate) fn set_timeout(&mut self, timeout: Duration) {
        self.timeout = timeout.max(MIN_TIMEOUT);
    }

    /// Returns whether the response has a status that is a result.
    pub(crate) fn accepts(&self, response: &Response) -> bool {
        response.is_success() || self.accepted.contains(&response.status())
    }

    /// Returns what a response with such a status means.
    pub(crate) fn checked(&self, response: Response) -> CallResult {
        let Some(check) = &self.check else { return CallResult::Accepted(response) };
        match Stop::catch(|| check(&self.for_user(response.clone()))) {
            // A check that has read too little proves no refusal. The response is kept, and the stop prevents its commit.
            (_, Some(stop)) => {
                stop.put_back();
                CallResult::Accepted(response)
            }
            (Err(error), None) => self.failed(error),
            (Ok(()), None) => CallResult::Accepted(response),
        }
    }

    /// Lets a response stop the run if the user's code reads what was not kept.
    pub(super) fn for_user(&self, mut response: Response) -> Response {
        response.kept.wanted = Some(self.keep_headers.clone());
        response
    }

    /// Returns whether the call keeps a header or a part of the body that a stored response lacks.
    pub(super) fn wants_more_than(&self, stored: &Response) -> bool {
        stored.has_less_than(&self.keep_headers, self.max_response)
    }

    pub(crate) fn has_key(&self) -> bool {
        matches!(self.idempotency, Idempotency::Key { .. })
    }

    /// Returns whether an attempt can be several requests, of which its result describes only the last.
    pub(super) fn client_can_retry(&self) -> bool {
        self.has_key() && self.request.is_through_client()
    }

    /// Returns the result of an attempt that has ended with this error.
    pub(super) fn failed(&self, CallError { failure, delay }: CallError) -> CallResult {
        if let Some(delay) = delay {
            self.asked_delay.get_or_init(|| delay);
        }
        match failure {
            CallFailure::NotExecuted(problem) => CallResult::NotExecuted(problem),
            CallFailure::Rejected(problem) => CallResult::Rejected(problem),
            CallFailure::Unknown(problem) => self.unknown(problem),
        }
    }

    /// Returns the result of an attempt that may have been carried out.
    pub(crate) fn unknown(&self, problem: String) -> CallResult {
        match self.idempotency {
            Idempotency::Key { .. } | Idempotency::None(OnUnknown::SendAgain) => CallResult::Retry(problem),
            Idempotency::None(OnUnknown::Quarantine) => CallResult::Unknown(problem),
        }
    }
}
