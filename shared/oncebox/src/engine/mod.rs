//! Commits the effects of one event, for consumers and HTTP calls.
//!
//! `delivery` runs the handler. `commit` takes its `Effects`, and `item` an effect on a single item. `transaction` builds and sends
//! the actions, of which `receipt` makes the inbox row. `attempt` turns a failure into a `verdict`. `timer_check` and `claim` decide
//! whether the event of a timer takes effect.
//!
//! `redo`, `notes`, `wait` and `early` matter only after a restore.

mod attempt;
mod claim;
mod commit;
mod committer;
mod copies;
mod delivery;
mod early;
mod fingerprint;
mod item;
mod notes;
pub(crate) mod planner;
mod receipt;
mod redo;
mod stop;
mod timer_check;
mod trace;
mod transaction;
mod verdict;
mod wait;

pub(crate) use attempt::{Attempt, id_reused, id_reused_by};
pub(crate) use claim::OwnChange;
pub(crate) use committer::Committer;
pub(crate) use delivery::{Delivery, InboxLookup, MAX_INVOCATION};
pub(crate) use early::Passed;
pub(crate) use notes::ReceiptNotes;
pub(crate) use stop::in_event_scope;
pub(crate) use trace::{RecordTrace, Sample};
pub use verdict::Verdict;
pub(crate) use verdict::{MessageAction, unless_stopped};
pub(crate) use wait::{Comparison, Obstacle};
pub use wait::{Decision, Wait};
