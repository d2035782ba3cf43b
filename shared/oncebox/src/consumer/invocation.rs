//! What the records of one invocation share.

use std::collections::HashMap;
use std::sync::Mutex;
use std::sync::atomic::AtomicUsize;
use std::time::Duration;

use futures::FutureExt;
use futures::future::{BoxFuture, Shared};
use jiff::Timestamp;

use super::schedule::{Durations, RetryLimits};
use crate::engine::planner::Coordinator;
use crate::engine::{InboxLookup, Verdict};
use crate::outbox::Row;
use crate::quarantine::MessageRow;
use crate::time::Deadline;

pub(super) type Timeout = Shared<BoxFuture<'static, ()>>;

/// Ends after this time and one more turn of the runtime, in which the coordinator sends what has just been submitted.
pub(super) fn timeout(time: Duration) -> Timeout {
    tokio::time::sleep(time).then(|()| tokio::task::yield_now()).boxed().shared()
}

pub(super) struct Invocation {
    pub(super) now: Timestamp,
    /// Until when records are processed.
    pub(super) deadline: Deadline,
    /// Ends at the deadline. All records share it, because each timer costs a system call.
    pub(super) timer: Timeout,
    /// Until when records can be added to quarantine.
    pub(super) quarantine_deadline: Deadline,
    pub(super) durations: Durations,
    pub(super) limits: RetryLimits,
    pub(super) coordinator: Coordinator,
    /// The outbox rows that were committed.
    pub(super) emitted: Mutex<Vec<Row>>,
    /// How many events without a handler were logged.
    pub(super) unhandled: AtomicUsize,
    /// How many rounds of the batch wait for the one that is running.
    pub(super) later_rounds: AtomicUsize,
    /// The rows that were read ahead, by the position of their record.
    pub(super) lookups: Mutex<HashMap<usize, Lookup>>,
}

/// The rows of a redelivered message.
pub(super) struct Lookup {
    /// The error is the verdict that retries the message.
    pub(super) row: Result<MessageRow, Verdict>,
    pub(super) inbox: InboxLookup,
}
