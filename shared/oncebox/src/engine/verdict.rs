use std::fmt;

use crate::effect::error::HandlerError;
use crate::quarantine::Reason;
use crate::support::mistakes::Stop;
use crate::telemetry::redacted_message;

/// The outcome of an event, or of a whole record. Every record of a batch has exactly one.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum Verdict {
    /// The effect was committed.
    Applied,
    /// This consumer applied the event earlier.
    Duplicate,
    /// The item already has a newer state, so nothing was written.
    Stale,
    /// A timer has fired the event, and was cancelled or set again before any consumer applied it. Nothing was written.
    Cancelled,
    /// The consumer has no handler for this event type, and is set up to ignore it.
    Unhandled,
    /// A temporary error, after which the message is retried.
    Transient(String),
    /// The event can never be applied.
    Permanent(String),
    /// The body is not an event, or its data does not have the expected shape.
    Malformed(String),
    /// The event is older than the inbox window, so it may have been applied earlier.
    TooOld(String),
    /// An HTTP call may have been carried out, and the provider cannot say.
    Unknown(String),
    /// The record was not processed, because an earlier record of its FIFO group is retried.
    HeldBack,
    /// The record was not processed, because no time was left.
    NotStarted,
    /// An earlier delivery has quarantined this message, and its acknowledgement was lost. No event ran, so that the repair
    /// of an operator holds.
    AlreadyQuarantined,
}

#[derive(Debug, Clone, Copy)]
pub(crate) enum MessageAction {
    Acknowledge,
    Retry,
    Quarantine(Reason),
}

impl Verdict {
    /// Returns the verdict that retries a message because of an error, without the error's payload.
    pub(crate) fn failed(error: &(dyn std::error::Error + 'static)) -> Self {
        Self::Transient(redacted_message(error))
    }

    /// Returns the name in logs, the name of the metric, and what the consumer does. `infra/cli/src/invocations/answer.rs` decides by the
    /// name whether an event is missing.
    fn properties(&self) -> (&'static str, &'static str, MessageAction) {
        match self {
            Self::Applied => ("applied", "Applied", MessageAction::Acknowledge),
            Self::Duplicate => ("duplicate", "Duplicate", MessageAction::Acknowledge),
            Self::Stale => ("stale", "Stale", MessageAction::Acknowledge),
            Self::Cancelled => ("cancelled", "Cancelled", MessageAction::Acknowledge),
            Self::Unhandled => ("unhandled", "Unhandled", MessageAction::Acknowledge),
            Self::AlreadyQuarantined => ("already_quarantined", "AlreadyQuarantined", MessageAction::Acknowledge),
            Self::Transient(_) => ("transient", "Transient", MessageAction::Retry),
            Self::HeldBack => ("held_back", "HeldBack", MessageAction::Retry),
            Self::NotStarted => ("not_started", "NotStarted", MessageAction::Retry),
            Self::Permanent(_) => ("permanent", "Permanent", MessageAction::Quarantine(Reason::Permanent)),
            Self::Malformed(_) => ("malformed", "Malformed", MessageAction::Quarantine(Reason::Malformed)),
            Self::TooOld(_) => ("too_old", "TooOld", MessageAction::Quarantine(Reason::TooOld)),
            Self::Unknown(_) => ("unknown", "Unknown", MessageAction::Quarantine(Reason::Unknown)),
        }
    }

    /// Returns the name in logs.
    #[must_use]
    pub fn name(&self) -> &'static str {
        self.properties().0
    }

    pub(crate) fn metric(&self) -> &'static str {
        self.properties().1
    }

    pub(crate) fn action(&self) -> MessageAction {
        self.properties().2
    }

    /// Orders the verdicts of a message's events. The highest one is the verdict of the message.
    pub(crate) fn rank(&self) -> u8 {
        match (self.action(), self) {
            (MessageAction::Acknowledge, Self::Unhandled) => 0,
            (MessageAction::Acknowledge, Self::Applied) => 2,
            (MessageAction::Acknowledge, _) => 1,
            (MessageAction::Quarantine(_), _) => 3,
            (MessageAction::Retry, _) => 4,
        }
    }

    /// Returns the error message, if the verdict has one.
    #[must_use]
    pub fn error(&self) -> Option<&str> {
        match self {
            Self::Transient(error)
            | Self::Permanent(error)
            | Self::Malformed(error)
            | Self::TooOld(error)
            | Self::Unknown(error) => Some(error),
            _ => None,
        }
    }
}

impl fmt::Display for Verdict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl From<HandlerError> for Verdict {
    fn from(error: HandlerError) -> Self {
        if error.permanent { Self::Permanent(error.reason) } else { Self::Transient(error.reason) }
    }
}

/// Returns the verdict of a run that must not write or send.
pub(crate) fn unless_stopped() -> Result<(), Verdict> {
    Stop::current().map_or(Ok(()), |stop| Err(Verdict::Transient(stop.to_string())))
}
