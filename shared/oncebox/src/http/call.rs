use std::time::Duration;

use jiff::Timestamp;
use jiff::fmt::rfc2822;

use super::{Request, Response, TransportError};
use crate::call::{CallResult, Idempotency, MAX_RESPONSE, MAY_HAVE_RUN, OnUnknown, Plan};
use crate::effect::error::HandlerError;
use crate::effect::{Effects, Reads};
use crate::telemetry::redacted_message;

/// An HTTP call as the effect of an event, and the effects of its response. The consumer sends it after the handler has
/// returned it.
///
/// See the [module](super) for the guarantees and an example.
#[derive(derive_more::Debug)]
#[must_use = "the request is sent only if the handler returns this"]
pub struct HttpCall {
    pub(crate) plan: Plan,
    pub(crate) provider: Option<String>,
    /// Scheme and host of a request of the first release, which has a whole URL.
    #[debug(skip)]
    pub(crate) origin: Option<String>,
    pub(super) max_response: usize,
    pub(super) keep_headers: Vec<String>,
    not_executed: Vec<u16>,
}

impl HttpCall {
    /// Calls a provider that honours an idempotency key, with the same `Idempotency-Key` and the same bytes in every
    /// attempt.
    ///
    /// `key_lifetime` is how long the provider remembers a key. Later, a request would be carried out again, so the
    /// event is quarantined instead.
    pub fn idempotent(request: Request, key_lifetime: Duration) -> Self {
        Self::new(request, Idempotency::Key { header: "idempotency-key".to_owned(), lifetime: key_lifetime })
    }

    /// Calls a provider that does not know idempotency keys. After a crash or a lost response, it is unknown whether
    /// the call was carried out; `on_unknown` decides what happens then.
    pub fn not_idempotent(request: Request, on_unknown: OnUnknown) -> Self {
        Self::new(request, Idempotency::None(on_unknown))
    }

    fn new(request: Request, idempotency: Idempotency) -> Self {
        Self {
            plan: Plan::new(request, idempotency),
            provider: None,
            origin: None,
            max_response: 64 * 1024,
            keep_headers: Vec::new(),
            not_executed: Vec::new(),
        }
    }

    /// Chooses the provider with this [name](super::Provider::named), if the consumer has several.
    pub fn provider(mut self, name: impl Into<String>) -> Self {
        self.provider = Some(name.into());
        self
    }

    /// Names the operation, such as `capture`. A pending call is continued only by a call with the same name, so the
    /// effects of one operation are never committed for another.
    ///
    /// Without a name, the method, the path and the closure of [`then`](Self::then) identify the operation. Set one if only
    /// the body or the query tells operations apart, or if the path can change between deliveries.
    pub fn operation(mut self, name: impl Into<String>) -> Self {
        self.plan.operation = Some(name.into());
        self
    }

    /// Sets the effects of the response (default: none), which are committed together with the inbox key.
    ///
    /// If `then` uses values that the handler has read, take them from [`Response::request_body`], because a retry repeats
    /// the first request.
    ///
    /// `then` can run more than once, so it must only return effects. An error retries or quarantines the event, but
    /// the provider does not carry out the call again.
    pub fn then<F, Fut>(mut self, then: F) -> Self
    where
        F: Fn(Response, Reads) -> Fut + Send + Sync + 'static,
        Fut: Future<Output = Result<Effects, HandlerError>> + Send + 'static,
    {
        self.plan.set_then(then);
        self
    }

    /// Passes responses with these statuses, such as 402 for a declined card, to [`then`](Self::then), which always
    /// receives 2xx.
    pub fn accept_status(mut self, statuses: impl IntoIterator<Item = u16>) -> Self {
        self.plan.accepted.extend(statuses);
        self
    }

    /// Sets the statuses with which the provider says that it did nothing, such as 429 or 503. The event is then retried
    /// with a new call.
    pub fn not_executed_status(mut self, statuses: impl IntoIterator<Item = u16>) -> Self {
        self.not_executed.extend(statuses);
        self
    }

    /// Sets the timeout of one attempt (default: 10 s, at least 3 s). The deadline of the invocation can shorten it, but a
    /// call without a key then rather waits for the beginning of another invocation.
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.plan.set_timeout(timeout);
        self
    }

    /// Sets how many bytes of the response body are read (default: 64 KiB, at most 128 KiB).
    pub fn max_response_bytes(mut self, bytes: usize) -> Self {
        self.max_response = bytes.min(MAX_RESPONSE);
        self
    }

    /// Sets the response headers that [`then`](Self::then) needs, at most 8 with 1 KiB each.
    pub fn keep_headers<N: Into<String>>(mut self, names: impl IntoIterator<Item = N>) -> Self {
        self.keep_headers.extend(names.into_iter().map(|name| name.into().to_ascii_lowercase()));
        self
    }

    /// Sets the header of the idempotency key (default: `Idempotency-Key`).
    pub fn key_header(mut self, name: impl Into<String>) -> Self {
        if let Idempotency::Key { header, .. } = &mut self.plan.idempotency {
            *header = name.into();
        }
        self
    }

    pub(super) fn interpret(&self, result: Result<Response, TransportError>) -> CallResult {
        let response = match result {
            Ok(response) => response,
            Err(error @ TransportError::NotSent(_)) => return CallResult::NotExecuted(redacted_message(&error)),
            Err(error @ TransportError::ResponseLost(_)) => return self.plan.unknown(redacted_message(&error)),
        };
        let status = response.status();
        let problem = format!("the provider responded with status {status}");
        match status {
            _ if self.plan.accepts(&response) => CallResult::Accepted(response),
            _ if self.not_executed.contains(&status) => CallResult::NotExecuted(problem),
            // The credentials can be valid later, for example after an expired token was replaced.
            401 | 403 | 407 => CallResult::NotExecuted(problem),
            _ if status == 429 || MAY_HAVE_RUN.contains(&status) => self.plan.unknown(problem),
            422 if self.plan.has_key() => {
                CallResult::Rejected(format!("{problem}: the body is invalid, or the key was used for another body"))
            }
            400..500 => CallResult::Rejected(problem),
            // A redirect can follow a call that was carried out.
            _ => self.plan.unknown(problem),
        }
    }
}

/// Reads the `Retry-After` header: seconds or a date.
pub(super) fn retry_after(response: &Response, now: Timestamp) -> Option<Duration> {
    let value = response.header("retry-after")?.trim();
    if !value.is_empty() && value.bytes().all(|byte| byte.is_ascii_digit()) {
        return Some(Duration::from_secs(value.parse().unwrap_or(u64::MAX)));
    }
    let time = rfc2822::parse(value).ok()?.timestamp();
    Some(Duration::try_from(time.duration_since(now)).unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn name(result: &CallResult) -> &'static str {
        match result {
            CallResult::Accepted(_) => "accepted",
            CallResult::Rejected(..) => "rejected",
            CallResult::Retry(_) => "retry",
            CallResult::NotExecuted(_) => "not executed",
            CallResult::Unknown(_) => "unknown",
        }
    }

    fn idempotent() -> HttpCall {
        HttpCall::idempotent(Request::post("/"), Duration::from_secs(60)).accept_status([402])
    }

    fn not_idempotent(on_unknown: OnUnknown) -> HttpCall {
        HttpCall::not_idempotent(Request::post("/"), on_unknown).accept_status([402]).not_executed_status([429])
    }

    #[test]
    fn the_status_decides_what_a_response_means() {
        for (status, with_key, quarantine, send_again) in [
            (200, "accepted", "accepted", "accepted"),
            (204, "accepted", "accepted", "accepted"),
            (402, "accepted", "accepted", "accepted"),
            (302, "retry", "unknown", "retry"),
            (400, "rejected", "rejected", "rejected"),
            (401, "not executed", "not executed", "not executed"),
            (403, "not executed", "not executed", "not executed"),
            (407, "not executed", "not executed", "not executed"),
            (422, "rejected", "rejected", "rejected"),
            (408, "retry", "unknown", "retry"),
            (409, "retry", "unknown", "retry"),
            (424, "retry", "unknown", "retry"),
            (499, "retry", "unknown", "retry"),
            (425, "retry", "unknown", "retry"),
            (429, "retry", "not executed", "not executed"),
            (500, "retry", "unknown", "retry"),
            (503, "retry", "unknown", "retry"),
        ] {
            let result = |call: HttpCall| name(&call.interpret(Ok(Response::new(status, ""))));
            assert_eq!(result(idempotent()), with_key, "{status}");
            assert_eq!(result(not_idempotent(OnUnknown::Quarantine)), quarantine, "{status}");
            assert_eq!(result(not_idempotent(OnUnknown::SendAgain)), send_again, "{status}");
        }
        let refused = idempotent().not_executed_status([503]).interpret(Ok(Response::new(503, "")));
        assert_eq!(name(&refused), "not executed");
    }

    #[test]
    fn only_a_request_that_was_not_sent_is_certainly_not_executed() {
        let lost = || Err(TransportError::ResponseLost("reset".into()));
        let not_sent = || Err(TransportError::NotSent("refused".into()));
        assert_eq!(name(&idempotent().interpret(lost())), "retry");
        assert_eq!(name(&not_idempotent(OnUnknown::Quarantine).interpret(lost())), "unknown");
        assert_eq!(name(&not_idempotent(OnUnknown::SendAgain).interpret(lost())), "retry");
        for call in [idempotent(), not_idempotent(OnUnknown::Quarantine), not_idempotent(OnUnknown::SendAgain)] {
            assert_eq!(name(&call.interpret(not_sent())), "not executed");
        }
    }

    #[test]
    fn retry_after_is_seconds_or_a_date() {
        let now: Timestamp = "1994-11-06T08:49:00Z".parse().unwrap();
        let after = |value: &str| retry_after(&Response::new(429, "").with_header("retry-after", value), now);
        assert_eq!(after("120"), Some(Duration::from_secs(120)));
        assert_eq!(after("Sun, 06 Nov 1994 08:49:37 GMT"), Some(Duration::from_secs(37)));
        assert_eq!(after("Sun, 06 Nov 1994 08:48:37 GMT"), Some(Duration::ZERO));
        assert_eq!(after("99999999999999999999999"), Some(Duration::from_secs(u64::MAX)));
        for invalid in ["", "soon", "-1", "+1", "1.5", "1, 2"] {
            assert_eq!(after(invalid), None, "{invalid}");
        }
    }
}
