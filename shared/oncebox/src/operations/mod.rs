//! Reads and repairs the tables of a running system.
//!
//! The command-line tool `oncebox` is made of these items, and does the same without a program of your own.

mod applied;
mod replay;
mod replay_order;
pub mod restore;
mod stored;
mod summary;
mod waiting;

pub use self::applied::AppliedEvent;
pub use self::replay::{RedriveError, Replay, Replayed, Selection};
pub use self::stored::StoredEvent;
pub use self::summary::{Summary, SummaryPage};
pub use self::waiting::{Timer, TimerPage, Timers};
pub use crate::call::pending::{PendingCall, PendingCallError, PendingCalls, Resolution};
pub use crate::call::state::{Advice, CallState};
pub use crate::consumer::config::DEFAULT_RETRY_HOURS;
pub use crate::consumer::schedule::retry_delay::check_receive_count;
#[cfg(feature = "aws")]
pub use crate::entry::{EnvParts, Invoke, Wired};
pub use crate::event::identity::{event_key, event_time};
pub use crate::quarantine::table::{Entry, EntryKey, Quarantine, QuarantineError};
pub use crate::support::mistakes::report::MistakeLog;

/// The request and the answers of `oncebox quarantine discard --final`. This is not a stable interface.
#[doc(hidden)]
pub mod final_discard {
    pub use crate::quarantine::final_discard::{Answer, Call, Cause, Event, Refusal, Report, Request};
}

/// Stored names that the CLI and the test kit must recognise. This is not a stable interface.
#[doc(hidden)]
pub mod names {
    pub use crate::event::extensions::RESERVED as ENVELOPE_FIELDS;
    pub use crate::outbox::head::SORT_KEY as HEAD_KEY;
}

/// Sorts the events of one entity as a FIFO consumer does. `numbered` returns the sequence and the time of an event.
///
/// The CLI orders a redrive with it. This is not a stable interface.
#[doc(hidden)]
pub fn in_sequence<T>(events: Vec<T>, numbered: impl Fn(&T) -> Option<(u64, Option<jiff::Timestamp>)>) -> Vec<T> {
    use crate::event::order::{self, Arrival, Numbered};

    order::in_sequence(events, Arrival::InOrder, |event| {
        numbered(event).map(|(sequence, time)| Numbered { sequence, time })
    })
}
