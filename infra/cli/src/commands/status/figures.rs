//! The figures of each part of the system.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde::Serialize;

use crate::aws::address::Address;
use crate::shell::Options;
use crate::wording::{at_least, count, duration};

/// Rows of an outbox or a quarantine that are counted. An incident can leave millions, and the page asks every few seconds.
pub(crate) const MAX_COUNTED: usize = 5000;

#[derive(Debug, Default, Serialize)]
pub(crate) struct Status {
    pub(crate) outboxes: Vec<Outbox>,
    pub(crate) consumers: Vec<Consumer>,
    pub(crate) timers: Vec<super::timers::Figures>,
    pub(crate) mistakes: Vec<super::mistakes::Reported>,
    /// Messages in quarantine, by owner and reason.
    pub(crate) quarantine: BTreeMap<String, BTreeMap<String, usize>>,
    /// Whether the quarantine has more messages than were counted, and the owners whose counts are exact even so.
    pub(crate) quarantine_has_more: bool,
    #[serde(skip)]
    pub(crate) exact_owners: BTreeSet<String>,
    #[serde(skip)]
    pub(crate) is_quarantine_read: bool,
    #[serde(skip)]
    pub(crate) scope: Options,
}

#[derive(Debug, Default, Serialize)]
pub(crate) struct Outbox {
    pub(crate) table: String,
    pub(crate) unpublished: usize,
    /// Whether the table has more rows than were counted. These can be older.
    pub(crate) has_more: bool,
    /// Seconds since the oldest unpublished event was written.
    pub(crate) oldest_seconds: u64,
    /// The id of that event, and its entity.
    pub(crate) oldest_event: Option<String>,
    #[serde(skip)]
    pub(crate) oldest_aggregate: String,
    /// Rows without a required attribute, whose events are never published, and the key of the first one.
    pub(crate) unreadable: usize,
    pub(crate) first_unreadable: Option<String>,
    pub(crate) relays: Vec<Relay>,
}

#[derive(Debug, Default, Serialize)]
pub(crate) struct Relay {
    pub(crate) name: String,
    pub(crate) is_paused: bool,
    /// How far the relay is behind the stream, or `None` without a recent invocation.
    pub(crate) lag_millis: Option<f64>,
    /// The queue for stream records that the relay gave up.
    pub(crate) failure_queue: String,
    pub(crate) dead_letters: usize,
    pub(crate) missing_queues: Vec<MissingQueue>,
}

#[derive(Debug, Default, Serialize)]
pub(crate) struct Consumer {
    pub(crate) name: String,
    pub(crate) function: String,
    /// Whether another function is a consumer of the same name.
    #[serde(skip)]
    pub(crate) has_namesake: bool,
    pub(crate) queue: String,
    /// Whether the mapping of this queue is disabled, and whether that of another queue works.
    pub(crate) is_paused: bool,
    #[serde(skip)]
    pub(crate) reads_other_queue: bool,
    /// Messages that were applied, and that were duplicates, in the last hour, or `None` if the metrics could not be read.
    pub(crate) applied: Option<u64>,
    pub(crate) duplicates: Option<u64>,
    /// How often a circuit breaker held a call back in the last five minutes, or `None` without metrics.
    pub(crate) circuit_open: Option<usize>,
    /// Transactions that lost against another one in the last five minutes, or `None` without metrics.
    pub(crate) conflicts: Option<usize>,
    /// Whether an invocation could not start, crashed or timed out in the last minute in which the function ran.
    pub(crate) crashes: bool,
    pub(crate) waiting: usize,
    /// Messages that are being processed, or that wait for their next retry.
    pub(crate) in_progress: usize,
    /// The age of the oldest message, or `None` if CloudWatch has no recent value. It does not include messages that were
    /// received three times or more.
    pub(crate) oldest_seconds: Option<f64>,
    /// The ARNs of the queue and of its dead-letter queue.
    pub(crate) queue_arn: String,
    pub(crate) dead_letter_queue: Option<String>,
    pub(crate) dead_letters: usize,
    pub(crate) missing_queues: Vec<MissingQueue>,
    /// The newest failure of a message that is being retried.
    pub(crate) retrying: Option<Retrying>,
    /// Why the log, which has that failure, could not be read.
    pub(crate) log_error: Option<String>,
    /// Who paused the consumer.
    pub(crate) paused_by: Option<String>,
    /// Whether it has the span of a restore.
    #[serde(skip)]
    pub(crate) is_restored: bool,
    #[serde(skip)]
    pub(crate) log_group: String,
}

/// A queue that SQS did not find, so that its messages are not counted.
#[derive(Debug, Default, Serialize)]
pub(crate) struct MissingQueue {
    pub(crate) name: String,
    /// A queue of another account can exist without being found.
    #[serde(rename = "is_foreign")]
    pub(crate) is_remote: bool,
}

#[derive(Debug, Default, Serialize)]
pub(crate) struct Retrying {
    /// Epoch milliseconds.
    pub(crate) at: i64,
    pub(crate) event_id: String,
    pub(crate) receive_count: u32,
    pub(crate) error: String,
    /// JSON has it in a concern.
    #[serde(skip)]
    pub(crate) quarantine_error: Option<String>,
}

impl Outbox {
    /// Returns how many events are unpublished, and for how long.
    pub(crate) fn backlog(&self) -> String {
        let (bound, age) = (at_least(self.has_more), duration(Duration::from_secs(self.oldest_seconds)));
        format!("{bound}{} unpublished, the oldest for {bound}{age}", count(self.unpublished, "event"))
    }
}

impl Status {
    /// Returns the name of a row. A consumer of a FIFO topic has one for each of its two queues.
    pub(crate) fn label(&self, consumer: &Consumer) -> String {
        let has_other = self.consumers.iter().any(|one| one.function == consumer.function && !one.queue.is_fifo());
        let kind = if has_other && consumer.queue.is_fifo() { " (FIFO)" } else { "" };
        format!("{}{kind}", consumer.name)
    }

    /// Returns the messages of an owner in quarantine, such as "2 malformed, 1 permanent", or `None` if there are none.
    pub(crate) fn quarantine_of(&self, owner: &str) -> Option<String> {
        let reasons = self.quarantine.get(owner)?.iter().map(|(reason, messages)| format!("{messages} {reason}"));
        let bound = at_least(self.quarantine_has_more && !self.exact_owners.contains(owner));
        Some(format!("{bound}{}", reasons.collect::<Vec<_>>().join(", ")))
    }
}
