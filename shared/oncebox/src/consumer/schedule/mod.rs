//! Decides when each message of a batch runs, when SQS delivers it again, and when the consumer gives up.
//!
//! Every decision is a function of the records, their results and the time. `executor` carries the decisions out.
//!
//! * `rounds`: New messages run at the same time, and so do redelivered ones after them. SQS does not say whether a
//!   message has stopped the process before, so a message runs alone on a few of its deliveries, and in a new process.
//!   That is slow, so a process spends only a small part of its time on it.
//! * `durations`: A record starts only if it will probably finish before the deadline.
//! * `retry_delay`: The delay of a failed message doubles with each delivery. A message that has not failed returns sooner,
//!   and so does one whose item was busy.
//! * `gaps`: An event that waits for earlier ones has not failed. It returns when its turn is near.
//! * `give_up`: A message moves to quarantine when it has failed for the whole retry window, or when its item has
//!   not advanced for that long.

mod durations;
mod gaps;
mod give_up;
pub(crate) mod retry_delay;
mod rounds;

pub(super) use durations::Durations;
pub(super) use gaps::{NEAR_WAITS, nearly_due, second_runs};
pub(super) use give_up::RetryLimits;
pub(super) use retry_delay::Retry;
pub(super) use rounds::{History, Rounds};
