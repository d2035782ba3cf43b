use std::time::Duration;

use jiff::Timestamp;
use jiff::civil::DateTime;
use jiff::tz::Offset;

use super::{Request, Response, TransportError};
use crate::call::{CallError, CallResult, Idempotency, MAX_RESPONSE, MAY_HAVE_RUN, OnUnknown, Plan};
use crate::effect::error::HandlerError;
use crate::effect::{Effects, Reads};
use crate::event::lenient;
use crate::support::mistakes::Mistake;
use crate::telemetry::redacted_message;

/// How far from now an epoch time in `Retry-After` can be.
const MAX_EPOCH_DISTANCE: Duration = Duration::from_secs(365 * 86_400);
const DEFAULT_MAX_RESPONSE: usize = 64 * 1024;
const REDIRECT: &str = "redirects are not followed, so check the URL, the path and the credentials";

/// An HTTP call as the effect of an event, and the effects of its response. The consumer sends it after the handler has
/// returned it.
///
/// See the [module](super) for the guarantees and an example.
#[derive(derive_more::Debug)]
#[must_use = "the request is sent only if the handler returns this"]
pub struct HttpCall {
    pub(crate) plan: Plan,
    pub(crate) provider: Option<String>,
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
        let mut plan = Plan::new(request, idempotency);
        plan.max_response = DEFAULT_MAX_RESPONSE;
        Self { plan, provider: None, not_executed: Vec::new() }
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
    ///
    /// Adding or removing a name makes another operation. Closures are compared only if the same build of your function
    /// has stored the pending call. The provider must be the same too: it is compared by its name, or else by its host.
    pub fn operation(mut self, name: impl Into<String>) -> Self {
        self.plan.operation = Some(name.into());
        self
    }

    /// Sets the effects of the response (default: none), which are committed together with the inbox key.
    ///
    /// `then` runs only for 2xx and the statuses of [`accept_status`](Self::accept_status). After another status, such as
    /// 400, nothing is written.
    ///
    /// A handler that reads and returns a call with `then` is blocked, because two events that read one balance would both pay it
    /// out. Let one handler change the item and emit an event, and build the request from that event alone. That is rule 3 of the
    /// manual's five rules.
    ///
    /// That handler can still read an [unchecked](crate::dynamodb::Table::unchecked) table for data that decides nothing, such as an
    /// address, or to [withdraw](Self::withdraw_if) its call. Such a read can be out of date, and guards no write of `then`. So read the
    /// item again with the `Reads` that `then` gets.
    ///
    /// Write it as `async move |response, reads| …`. A clone of it can run again, so it must only return effects. An error retries or quarantines the event, but
    /// the provider does not carry out the call again. If a rejection should lead to a new call, report it in
    /// [`check_response`](Self::check_response) instead.
    pub fn then<F, Fut>(mut self, then: F) -> Self
    where
        F: FnOnce(Response, Reads) -> Fut + Clone + Send + Sync + 'static,
        Fut: Future<Output = Result<Effects, HandlerError>> + Send + 'static,
    {
        self.plan.set_then(then);
        self
    }

    /// Passes responses with these statuses, such as 402 for a declined card, to [`then`](Self::then), which always
    /// receives 2xx.
    ///
    /// An accepted status can also answer the retry of a call that was carried out. So for an idempotent call, accept only a rejection
    /// that the provider stores with the key. If the status has several meanings, as 409 often has, tell them apart by the body in
    /// [`check_response`](Self::check_response). With [`OnUnknown::SendAgain`], a rejection does not show that the first request has failed.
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

    /// Reads the outcome from the body, for a provider that rejects with a status such as 200. `check` runs before
    /// [`then`](Self::then), and gets the same responses: 2xx, and those of [`accept_status`](Self::accept_status). To learn why
    /// the provider sent another status, use [`Provider::refusal_reason`](super::Provider::refusal_reason).
    ///
    /// After [`CallError::rejected`], the event is quarantined, and a redrive makes a new call. After
    /// [`CallError::not_executed`], it is retried. `?` means that the outcome is unknown.
    ///
    /// # Examples
    /// ```
    /// use oncebox::call::CallError;
    /// use oncebox::http::{HttpCall, OnUnknown, Request};
    ///
    /// #[derive(serde::Deserialize)]
    /// struct Answer {
    ///     ok: bool,
    /// }
    ///
    /// let call = HttpCall::not_idempotent(Request::post("/charges"), OnUnknown::Quarantine).check_response(|response| {
    ///     let answer: Answer = response.json()?;
    ///     if answer.ok { Ok(()) } else { Err(CallError::rejected("the provider refused the charge")) }
    /// });
    /// ```
    pub fn check_response<F>(mut self, check: F) -> Self
    where
        F: Fn(&Response) -> Result<(), CallError> + Send + Sync + 'static,
    {
        if self.plan.check.replace(Box::new(check)).is_some() {
            Mistake::CallSettingIgnored
                .report("a second .check_response(…) replaces the first; make all checks in one closure");
        }
        self
    }

    /// Withdraws the call if `is_unwanted`, such as the charge of an invoice that has been paid by hand.
    ///
    /// If no request can have left, the event is recorded without any effect. Otherwise, the call is finished as if it were wanted, so
    /// that [`then`](Self::then) can undo it: the stored request is sent again with its key. A withdrawn call never starts anew. Each
    /// `withdraw_if` adds a reason.
    ///
    /// The call is blocked if it has no `then`, or if it has [`OnUnknown::SendAgain`]. To forget such a call, return
    /// [`Effects::abandon_call`] instead. If the path has data that can be erased, name the [`operation`](Self::operation).
    pub fn withdraw_if(mut self, is_unwanted: bool) -> Self {
        self.plan.withdraw_if(is_unwanted);
        self
    }

    /// Sets the timeout of one attempt (default: 10 s, at least 3 s). The deadline of the invocation can shorten it, but a
    /// call without a key then rather waits for the beginning of another invocation.
    ///
    /// No call starts in the last 4 seconds of an invocation, and earlier messages of a batch use up its time. For
    /// calls without a key, give the function three times this timeout.
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.plan.set_timeout(timeout);
        self
    }

    /// Sets how many bytes of the response body are read (default: 64 KiB, at most 128 KiB). Code that reads a longer
    /// body is blocked.
    pub fn max_response_bytes(mut self, bytes: usize) -> Self {
        self.plan.max_response = bytes.min(MAX_RESPONSE);
        self
    }

    /// Sets the response headers that [`then`](Self::then) needs, at most 8 with 8 KiB in all. Code that reads
    /// another header is blocked.
    pub fn keep_headers<N: Into<String>>(mut self, names: impl IntoIterator<Item = N>) -> Self {
        self.plan.keep_headers.extend(names.into_iter().map(|name| name.into().to_ascii_lowercase()));
        self
    }

    /// Sets the header in which the consumer sends the key that it has generated (default: `Idempotency-Key`). A provider that
    /// expects another header, as PayPal expects `PayPal-Request-Id`, otherwise carries out every retry.
    pub fn key_header(mut self, name: impl Into<String>) -> Self {
        match &mut self.plan.idempotency {
            Idempotency::Key { header, .. } => *header = name.into(),
            Idempotency::None(_) => Mistake::CallSettingIgnored
                .report("a call has .key_header(…), but sends no key; create it with HttpCall::idempotent"),
        }
        self
    }

    /// Reports the statuses of [`not_executed_status`](Self::not_executed_status) that go to [`then`](Self::then) instead.
    pub(super) fn report_unreachable_statuses(&self) {
        for status in self.not_executed.iter().filter(|status| self.plan.accepts(&Response::new(**status, []))) {
            Mistake::CallSettingIgnored.report(format_args!(
                ".not_executed_status(…) has {status}, but that status is a result; reject it in .check_response(…)"
            ));
        }
    }

    /// Returns what the result of an attempt means. The provider's `reason` only becomes part of the error.
    pub(super) fn interpret(&self, result: Result<Response, TransportError>, reason: Option<String>) -> CallResult {
        let response = match result {
            Ok(response) => response,
            Err(error @ TransportError::NotSent(_)) => return CallResult::NotExecuted(redacted_message(&error)),
            Err(error @ TransportError::ResponseLost(_)) => return self.plan.unknown(redacted_message(&error)),
        };
        let status = response.status();
        let reason = reason.map(|reason| format!(" ({reason})")).unwrap_or_default();
        let problem = format!("the provider responded with status {status}{reason}");
        match status {
            _ if self.plan.accepts(&response) => self.plan.checked(response),
            _ if self.not_executed.contains(&status) => CallResult::NotExecuted(problem),
            // The credentials can be valid later, for example after an expired token was replaced.
            401 | 403 | 407 => CallResult::NotExecuted(problem),
            _ if status == 429 || MAY_HAVE_RUN.contains(&status) => self.plan.unknown(problem),
            422 if self.plan.has_key() => {
                CallResult::Rejected(format!("{problem}: the body is invalid, or the key was used for another body"))
            }
            400..500 => CallResult::Rejected(problem),
            // A redirect can follow a call that was carried out.
            302 | 303 => self.plan.unknown(format!(
                "{problem}; {REDIRECT}; only if this provider redirects after success, add .accept_status([{status}])"
            )),
            301 | 307 | 308 => self.plan.unknown(format!("{problem}; {REDIRECT}")),
            _ => self.plan.unknown(problem),
        }
    }
}

/// Reads the `Retry-After` header. A proxy can add a second value, and the longest one counts.
pub(super) fn retry_after(response: &Response, now: Timestamp) -> Option<Duration> {
    let read = |text: &str| {
        let text = text.trim().trim_matches('"');
        let until = |time: Timestamp| Duration::try_from(time.duration_since(now)).unwrap_or_default();
        // A number of seconds with ten digits would be decades, so it is an epoch time if that is near.
        let is_near = |time: &Timestamp| time.duration_since(now).unsigned_abs() < MAX_EPOCH_DISTANCE;
        match seconds(text) {
            Some(delay) => Some(lenient::time(text).filter(is_near).map_or(delay, until)),
            None => date(text).map(until),
        }
    };
    let values = response.headers().filter(|(name, _)| *name == "retry-after");
    values.filter_map(|(_, value)| read(value).or_else(|| value.split(',').filter_map(read).max())).max()
}

/// Reads a number such as `120`, `299.5` or `30s`.
fn seconds(text: &str) -> Option<Duration> {
    let number = ["seconds", "s"].into_iter().find_map(|unit| text.strip_suffix(unit)).unwrap_or(text).trim_end();
    let seconds = number.parse::<f64>().ok().filter(|seconds| seconds.is_finite() && *seconds >= 0.0)?;
    Some(Duration::try_from_secs_f64(seconds).unwrap_or(Duration::MAX))
}

/// Reads a date in the three forms of RFC 9110, or in one that the time of an event can have.
fn date(text: &str) -> Option<Timestamp> {
    let without_weekday = text.split_once(' ').map_or(text, |(_, rest)| rest.trim_start());
    let utc = |format| Offset::UTC.to_timestamp(DateTime::strptime(format, without_weekday).ok()?).ok();
    lenient::time(text)
        .or_else(|| ["%d %b %Y %T GMT", "%d %b %Y %T UTC", "%d-%b-%y %T GMT", "%b %e %T %Y"].into_iter().find_map(utc))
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
            let result = |call: HttpCall| name(&call.interpret(Ok(Response::new(status, "")), None));
            assert_eq!(result(idempotent()), with_key, "{status}");
            assert_eq!(result(not_idempotent(OnUnknown::Quarantine)), quarantine, "{status}");
            assert_eq!(result(not_idempotent(OnUnknown::SendAgain)), send_again, "{status}");
        }
        let refused = idempotent().not_executed_status([503]).interpret(Ok(Response::new(503, "")), None);
        assert_eq!(name(&refused), "not executed");
    }

    #[test]
    fn only_a_request_that_was_not_sent_is_certainly_not_executed() {
        let lost = || Err(TransportError::ResponseLost("reset".into()));
        let not_sent = || Err(TransportError::NotSent("refused".into()));
        assert_eq!(name(&idempotent().interpret(lost(), None)), "retry");
        assert_eq!(name(&not_idempotent(OnUnknown::Quarantine).interpret(lost(), None)), "unknown");
        assert_eq!(name(&not_idempotent(OnUnknown::SendAgain).interpret(lost(), None)), "retry");
        for call in [idempotent(), not_idempotent(OnUnknown::Quarantine), not_idempotent(OnUnknown::SendAgain)] {
            assert_eq!(name(&call.interpret(not_sent(), None)), "not executed");
        }
    }

    #[test]
    fn retry_after_is_seconds_or_a_date_as_providers_write_them() {
        let now: Timestamp = "2027-01-05T08:00:00Z".parse().unwrap();
        let response = |value: &str| Response::new(429, "").with_header("Retry-After", value);
        for (value, millis) in [
            ("120", 120_000),
            ("299.5", 299_500),
            (" 0.25 ", 250),
            ("3.0E2", 300_000),
            ("+1", 1000),
            ("\"30\"", 30_000),
            ("30s", 30_000),
            ("30 seconds", 30_000),
            ("1, 2", 2000),
            ("1799136037", 37_000),
            ("1799136037500", 37_500),
            ("1799135000", 0),
            ("Tue, 05 Jan 2027 08:00:37 GMT", 37_000),
            ("Mon, 5 Jan 2027 08:00:37 UTC", 37_000),
            ("Tuesday, 05-Jan-27 08:00:37 GMT", 37_000),
            ("Tue Jan  5 08:00:37 2027", 37_000),
            ("2027-01-05T09:00:37+01:00", 37_000),
            ("Tue, 05 Jan 2027 07:59:37 GMT", 0),
        ] {
            assert_eq!(retry_after(&response(value), now), Some(Duration::from_millis(millis)), "{value}");
        }
        assert_eq!(retry_after(&response("1").with_header("retry-after", "9"), now), Some(Duration::from_secs(9)));
        assert_eq!(retry_after(&response("99999999999999999999999"), now), Some(Duration::MAX));
        for invalid in ["", "soon", "-1", "NaN", "inf", "500ms"] {
            assert_eq!(retry_after(&response(invalid), now), None, "{invalid}");
        }
    }
}
