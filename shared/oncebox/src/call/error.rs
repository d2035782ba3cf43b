use std::error::Error;
use std::time::Duration;

use crate::effect::error::{HandlerError, KnownCause};
use crate::telemetry::redacted_message;

/// Why a call has no result. A client returns it, and so does
/// [`HttpCall::check_response`](crate::http::HttpCall::check_response).
///
/// `?` converts any error into one whose outcome is [`unknown`](Self::unknown), which is always safe. It keeps the
/// delay of [`HandlerError::retry_after`]. Reasons are logged and stored, so they must not contain payload.
// It does not implement `Error`, for the same reason as `HandlerError`.
#[derive(Debug)]
pub struct CallError {
    pub(super) failure: CallFailure,
    pub(super) delay: Option<Duration>,
}

#[derive(Debug)]
pub(super) enum CallFailure {
    NotExecuted(String),
    Rejected(String),
    Unknown(String),
}

impl CallError {
    /// Says that the provider certainly did nothing, as after throttling. The event is retried.
    #[must_use]
    pub fn not_executed(reason: impl Into<String>) -> Self {
        Self { failure: CallFailure::NotExecuted(reason.into()), delay: None }
    }

    /// Says that the provider certainly did nothing, and would reject the call again. The event is quarantined.
    #[must_use]
    pub fn rejected(reason: impl Into<String>) -> Self {
        Self { failure: CallFailure::Rejected(reason.into()), delay: None }
    }

    /// Says that the provider may have carried out the call.
    #[must_use]
    pub fn unknown(reason: impl Into<String>) -> Self {
        Self { failure: CallFailure::Unknown(reason.into()), delay: None }
    }

    /// Lets the message wait for at least `delay` if it is retried, as [`HandlerError::retry_after`] does.
    ///
    /// # Examples
    /// ```
    /// use oncebox::call::CallError;
    ///
    /// let throttled = CallError::not_executed("status 429").retry_after(std::time::Duration::from_secs(30));
    /// ```
    #[must_use]
    pub fn retry_after(self, delay: Duration) -> Self {
        Self { delay: Some(delay), ..self }
    }
}

impl From<HandlerError> for CallError {
    fn from(error: HandlerError) -> Self {
        Self { delay: error.cause.delay(), ..Self::unknown(error.reason) }
    }
}

impl<E: Error + Send + Sync + 'static> From<E> for CallError {
    fn from(error: E) -> Self {
        Self { delay: KnownCause::of(&error).delay(), ..Self::unknown(redacted_message(&error)) }
    }
}
