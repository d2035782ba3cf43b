use std::error::Error;
use std::fmt;
use std::time::Duration;

use crate::dynamodb::store::CONFLICT;
use crate::dynamodb::table::INVALID_TOKEN;
use crate::dynamodb::{StoreError, WriteError};
use crate::telemetry::redacted_message;

/// The error of a handler, which is temporary unless it is created with [`permanent`](Self::permanent) or caused by
/// a [`Permanent`].
///
/// `?` converts any other error into a temporary one, after which the message is retried. Its message is logged and
/// stored in quarantine, without the payload that [`redacted_message`] knows, so do not put payload into the `Display`
/// of your own errors.
///
/// # Examples
/// ```
/// use oncebox::consumer::HandlerError;
///
/// fn check(quantity: i64) -> Result<(), HandlerError> {
///     if quantity < 1 {
///         return Err(HandlerError::permanent("the quantity is not positive"));
///     }
///     Ok(())
/// }
/// assert!(check(0).is_err_and(|error| error.is_permanent()));
/// ```
// It does not implement `Error`, because the conversion from any error would then overlap with the one from itself.
#[derive(derive_more::Debug)]
#[debug("HandlerError({}: {reason})", if self.permanent { "permanent" } else { "transient" })]
pub struct HandlerError {
    pub(crate) permanent: bool,
    pub(crate) reason: String,
    pub(crate) cause: KnownCause,
}

/// What an error keeps of its source besides the text, because an API answers with it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum KnownCause {
    InvalidToken,
    /// A commit may have happened.
    OutcomeUnknown,
    /// A list has waited in vain for a row that others use.
    Busy,
    /// The handler has asked for a retry after this time.
    TooEarly(Duration),
    /// An item that the code requires does not exist.
    NotFound,
    Other,
}

impl KnownCause {
    pub(crate) fn of(error: &(dyn Error + 'static)) -> Self {
        let of_one = |error: &(dyn Error + 'static)| {
            // The `WriteError` is the source of a `CommitError`, whose own type anyhow and `#[error(transparent)]` hide.
            if error.is::<UnknownOutcome>() || matches!(error.downcast_ref(), Some(WriteError::OutcomeUnknown { .. })) {
                return Some(Self::OutcomeUnknown);
            }
            match error.downcast_ref::<StoreError>() {
                _ if let Some(TooEarly(delay, _)) = error.downcast_ref() => Some(Self::TooEarly(*delay)),
                _ if error.is::<Busy>() => Some(Self::Busy),
                _ if error.is::<NotFound>() => Some(Self::NotFound),
                Some(error) if error.code == CONFLICT => Some(Self::Busy),
                Some(error) => (error.code == INVALID_TOKEN).then_some(Self::InvalidToken),
                None => error.downcast_ref::<Permanent>().map(|error| error.cause),
            }
        };
        std::iter::successors(Some(error), |&error| error.source()).find_map(of_one).unwrap_or(Self::Other)
    }

    /// Returns the delay of [`HandlerError::retry_after`].
    pub(crate) fn delay(self) -> Option<Duration> {
        if let Self::TooEarly(delay) = self { Some(delay) } else { None }
    }
}

/// The text of a temporary [`HandlerError`] whose cause is [`KnownCause::OutcomeUnknown`], as an [`Error`].
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
struct UnknownOutcome(String);

/// The text of one whose cause is [`KnownCause::Busy`].
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
struct Busy(String);

/// The text of one whose cause is [`KnownCause::TooEarly`].
#[derive(Debug, thiserror::Error)]
#[error("{1}")]
struct TooEarly(Duration, String);

/// The text of one whose cause is [`KnownCause::NotFound`].
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
struct NotFound(String);

impl HandlerError {
    /// Converts any error, including those that `?` cannot convert, such as `anyhow::Error` and boxed errors.
    #[must_use]
    pub fn new<M>(error: impl IntoHandlerError<M>) -> Self {
        error.into_handler_error()
    }

    pub(super) fn from_chain(error: &(dyn Error + 'static)) -> Self {
        let reason = redacted_message(error);
        let converted = if std::iter::successors(Some(error), |&error| error.source()).any(<dyn Error>::is::<NoRetry>) {
            Self::permanent(reason.strip_suffix(&format!(": {NoRetry}")).unwrap_or(&reason))
        } else {
            Self::transient(reason)
        };
        Self { cause: KnownCause::of(error), ..converted }
    }

    /// Creates an error after which the event is quarantined, with a `reason` that must not contain payload.
    #[must_use]
    pub fn permanent(reason: impl Into<String>) -> Self {
        Self { permanent: true, reason: reason.into(), cause: KnownCause::Other }
    }

    /// Creates an error after which the message is retried, with a `reason` that must not contain payload.
    #[must_use]
    pub fn transient(reason: impl Into<String>) -> Self {
        Self { permanent: false, reason: reason.into(), cause: KnownCause::Other }
    }

    /// Creates a [transient](Self::transient) error after which the message waits for at least `delay`, and at most 10 hours.
    ///
    /// In a FIFO queue, the later messages of its group wait too. If the retry window has ended when the event fails again, it is
    /// quarantined. To wait longer, set a timer.
    #[must_use]
    pub fn retry_after(delay: Duration, reason: impl Into<String>) -> Self {
        Self { cause: KnownCause::TooEarly(delay), ..Self::transient(reason) }
    }

    /// Creates the error of [`Reads::require`](super::Reads::require). It is temporary, because the event can have overtaken the
    /// one that creates the item.
    pub(super) fn not_found(table: &str) -> Self {
        let reason = format!(
            "a required item of table {table:?} does not exist; if the item can have been deleted, read it with get_item, and \
             decide what to do without it"
        );
        Self { cause: KnownCause::NotFound, ..Self::transient(reason) }
    }

    /// Returns whether the event is quarantined.
    #[must_use]
    pub fn is_permanent(&self) -> bool {
        self.permanent
    }
}

impl<E: Error + Send + Sync + 'static> From<E> for HandlerError {
    fn from(error: E) -> Self {
        Self::from_chain(&error)
    }
}

// These three let `?` pass on the errors of `Reads` in handlers with another error type.
impl From<HandlerError> for Box<dyn Error + Send + Sync> {
    fn from(error: HandlerError) -> Self {
        match error.cause {
            _ if error.permanent => Box::new(Permanent::from_handler(error)),
            KnownCause::OutcomeUnknown => Box::new(UnknownOutcome(error.reason)),
            KnownCause::Busy => Box::new(Busy(error.reason)),
            KnownCause::TooEarly(delay) => Box::new(TooEarly(delay, error.reason)),
            KnownCause::NotFound => Box::new(NotFound(error.reason)),
            KnownCause::InvalidToken | KnownCause::Other => error.reason.into(),
        }
    }
}

impl From<HandlerError> for Box<dyn Error> {
    fn from(error: HandlerError) -> Self {
        Box::<dyn Error + Send + Sync>::from(error)
    }
}

#[cfg(feature = "consumer")]
impl From<HandlerError> for anyhow::Error {
    fn from(error: HandlerError) -> Self {
        match error.cause {
            _ if error.permanent => Self::new(Permanent::from_handler(error)),
            // As a source, because a boxed `anyhow::Error` hides the type of its first error.
            KnownCause::OutcomeUnknown => {
                Self::new(UnknownOutcome("its outcome is unknown".to_owned())).context(error.reason)
            }
            KnownCause::Busy => Self::new(Busy("a row is busy".to_owned())).context(error.reason),
            KnownCause::TooEarly(delay) => {
                Self::new(TooEarly(delay, "it is too early".to_owned())).context(error.reason)
            }
            KnownCause::NotFound => Self::new(NotFound("the item is missing".to_owned())).context(error.reason),
            KnownCause::InvalidToken | KnownCause::Other => Self::msg(error.reason),
        }
    }
}

impl fmt::Display for HandlerError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.reason)
    }
}

/// An error that retrying cannot fix, so the consumer quarantines the event.
///
/// The consumer finds it anywhere among the sources of a handler's error: below anyhow's context, in a box, or in a
/// variant of your own type that has it as `#[source]`, `#[from]` or `#[error(transparent)]`.
///
/// Do not pass it to anyhow's `.context(…)`. It is only text there, so the message is retried.
///
/// # Examples
/// ```
/// use oncebox::consumer::{HandlerError, Permanent};
///
/// fn quantity(text: &str) -> anyhow::Result<u32> {
///     let quantity: u32 = text.parse().map_err(Permanent::new)?;
///     anyhow::ensure!(quantity > 0, Permanent::new("the quantity is zero"));
///     Ok(quantity)
/// }
/// assert!(quantity("0").is_err_and(|error| HandlerError::new(error).is_permanent()));
/// ```
#[derive(Debug, Clone, thiserror::Error)]
#[error("{reason}")]
pub struct Permanent {
    reason: String,
    cause: KnownCause,
    source: NoRetry,
}

/// Marks a chain of errors. It is a source, because `#[error(transparent)]` hides an error's type but not its source.
#[derive(Debug, Clone, thiserror::Error)]
#[error("retrying does not help")]
struct NoRetry;

impl Permanent {
    /// Marks an error or a text as permanent. The text must not contain payload.
    #[must_use]
    pub fn new<M>(error: impl IntoHandlerError<M>) -> Self {
        Self::from_handler(error.into_handler_error())
    }

    fn from_handler(HandlerError { reason, cause, .. }: HandlerError) -> Self {
        Self { reason, cause, source: NoRetry }
    }
}

/// An error that a handler can return: [`HandlerError`], any [`Error`], `anyhow::Error`, a boxed error or a text.
///
/// `M` is inferred. It keeps the implementations apart.
pub trait IntoHandlerError<M> {
    /// Converts the error, with its sources and without the payload that [`redacted_message`] knows.
    fn into_handler_error(self) -> HandlerError;
}

impl<E: Into<HandlerError>> IntoHandlerError<HandlerError> for E {
    fn into_handler_error(self) -> HandlerError {
        self.into()
    }
}

// Boxing an `anyhow::Error` would hide the type of its first error, which decides what is redacted.
impl<E: AsRef<dyn Error + Send + Sync>> IntoHandlerError<Box<dyn Error + Send + Sync>> for E {
    fn into_handler_error(self) -> HandlerError {
        HandlerError::from_chain(self.as_ref())
    }
}

impl IntoHandlerError<Self> for Box<dyn Error> {
    fn into_handler_error(self) -> HandlerError {
        HandlerError::from_chain(self.as_ref())
    }
}

impl IntoHandlerError<Self> for String {
    fn into_handler_error(self) -> HandlerError {
        HandlerError::transient(self)
    }
}

impl IntoHandlerError<String> for &str {
    fn into_handler_error(self) -> HandlerError {
        HandlerError::transient(self)
    }
}
