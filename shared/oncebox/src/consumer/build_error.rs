//! Why a consumer cannot be built.

use crate::inbox::InboxWindowTooShort;

/// A consumer that cannot work, which is reported at startup instead of with the first message.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum BuildError {
    /// The name cannot be part of a stored key.
    #[error("the consumer name {name:?} {problem}")]
    InvalidName {
        /// The name.
        name: String,
        /// What is wrong with it.
        problem: &'static str,
    },
    /// No handler was added.
    #[error("consumer {0:?} has no handler; add one with .on(…)")]
    NoHandler(String),
    /// Two handlers have the same event type and schema version.
    #[error("consumer {consumer:?} has two handlers for event type {event_type:?} with schema version {version}")]
    DuplicateHandler {
        /// The consumer.
        consumer: String,
        /// The event type.
        event_type: &'static str,
        /// The schema version.
        version: u32,
    },
    /// A handler returns [`Effects`](crate::effect::Effects) or an HTTP call, which need an inbox table.
    #[error("consumer {0:?} needs an inbox table; set it with .inbox(…)")]
    NoInbox(String),
    /// A handler returns an HTTP call, which needs a provider.
    #[error("consumer {0:?} has a handler that returns HttpCall, but no provider; set it with .http(…)")]
    NoProvider(String),
    /// The providers cannot be told apart, or there is not exactly one table of pending calls.
    #[error("consumer {consumer:?} {problem}")]
    Calls {
        /// The consumer.
        consumer: String,
        /// What is wrong, and how to correct it.
        problem: String,
    },
    /// A handler returns [`UpsertNext`](crate::effect::UpsertNext), and events without a handler would leave gaps in the sequence.
    #[error(
        "consumer {0:?} has a handler that returns Upsert::next, so it must also advance the item for events without a \
         handler; otherwise later events would wait for them; add .on_unhandled(|event| event.sequence.filter(|_| \
         event.aggregate_type == …).map(|sequence| Upsert::next(…)))"
    )]
    NoOnUnhandled(String),
    /// A decoder could not read any message.
    #[error("consumer {consumer:?}: {problem}")]
    Decoder {
        /// The consumer.
        consumer: String,
        /// Which decoder it is, and what it needs.
        problem: String,
    },
    /// The retry window, the queue's retention and its `maxReceiveCount` do not fit.
    #[error("consumer {consumer:?}: {problem}")]
    RetryWindow {
        /// The consumer.
        consumer: String,
        /// What does not fit, and the values that do.
        problem: String,
    },
    /// An event could be redelivered after its inbox key has expired.
    #[error("consumer {consumer:?}: the inbox window {window}")]
    InboxWindow {
        /// The consumer.
        consumer: String,
        /// The parts of the sum.
        window: InboxWindowTooShort,
    },
    /// The times of [`Builder::restore_span`](super::Builder::restore_span) cannot be those of restores.
    #[error("consumer {consumer:?}: {problem}")]
    RestoreSpan {
        /// The consumer.
        consumer: String,
        /// What is wrong, and how to correct it.
        problem: &'static str,
    },
    /// The wiring has a [mistake](crate::telemetry), such as a setting without an effect.
    #[error("consumer {consumer:?} is {stop}")]
    Stopped {
        /// The consumer.
        consumer: String,
        /// The name, the cause and the remedy of the mistake.
        stop: String,
    },
}
