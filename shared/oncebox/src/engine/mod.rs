//! Commits the effects of one event, for consumers and HTTP calls.

mod attempt;
mod commit;
mod committer;
mod copies;
mod delivery;
mod early;
mod fingerprint;
mod item;
mod receipt;
mod redo;
mod trace;
mod transaction;
mod verdict;
mod wait;

pub(crate) use attempt::{Attempt, id_reused, id_reused_by};
pub(crate) use committer::Committer;
pub(crate) use delivery::{Delivery, InboxLookup, MAX_INVOCATION, ReceiptNotes};
pub(crate) use early::Passed;
pub(crate) use trace::{RecordTrace, Sample};
pub(crate) use verdict::MessageAction;
pub use verdict::Verdict;
pub(crate) use wait::{Comparison, Obstacle};
pub use wait::{Decision, Wait};
