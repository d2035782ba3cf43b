//! Checks a consumer and its queues.

use std::time::Duration;

use oncebox::inbox::Retention;
use oncebox::operations::check_receive_count;
use serde_json::Value;

use super::doctor::Doctor;
use crate::aws::address::Address;
use crate::deployment::queue::{self, Queue};
use crate::deployment::system::{Function, Mapping, Setting};
use crate::shell::Suggest;
use crate::text::text;

const LARGEST_FIFO_BATCH: i32 = 10;
const DAY: u64 = 86_400;
/// The longest that SQS keeps a message.
const MAX_RETENTION: Duration = Duration::from_secs(14 * DAY);

impl Doctor<'_> {
    pub(super) fn check_consumer(&mut self, function: &Function) {
        let name = function.owner();
        if function.setting(Setting::QuarantineTable).is_none() {
            self.report(
                "quarantine-table",
                name,
                "it has no quarantine table",
                "messages that can never succeed are retried for days and end in the dead-letter queue without an error",
                "set QUARANTINE_TABLE",
            );
        }
        if function.has_paused_queue() {
            let scope = &self.facts.system.scope;
            let fix = if function.is_restored() {
                text!("finish the redo, which prints how to resume it: ") + Suggest::Restore.within(scope)
            } else {
                Suggest::Resume.of(self.facts.system.unique_name(function), scope).into()
            };
            self.report(
                "paused",
                name,
                "it gets no messages from a queue, because that event source mapping is disabled",
                "the queue deletes messages that wait longer than its retention",
                fix,
            );
        }
        self.check_name(function);
        for mapping in function.queues() {
            self.check_batches(name, mapping);
            self.check_reports_failures(name, mapping);
            if let Some(queue) = self.find_queue(&mapping.source) {
                self.check_queue(function, mapping, queue);
                self.check_retention(function, queue);
                self.check_source(function, queue);
            }
        }
    }

    fn check_name(&mut self, function: &Function) {
        let inbox = function.setting(Setting::InboxTable);
        let is_twin = |other: &&Function| {
            other.name < function.name
                && other.owner() == function.owner()
                && other.setting(Setting::InboxTable) == inbox
        };
        let facts = self.facts;
        if let Some(other) = facts.system.consumers().find(is_twin).filter(|_| inbox.is_some()) {
            self.report(
                "consumer-name",
                &function.name,
                format!("it has the same name and inbox table as {}", other.name),
                "each skips the events that the other applied",
                "give one of them another CONSUMER_NAME",
            );
        }
    }

    fn check_batches(&mut self, name: &str, mapping: &Mapping) {
        if !mapping.limits_concurrency {
            self.report(
                "concurrency",
                name,
                "its event source mapping has no limit of concurrency",
                "a full queue can use up the concurrency of all functions in the account",
                "set ScalingConfig.MaximumConcurrency",
            );
        }
        if mapping.source.is_fifo() && mapping.batch_size.is_some_and(|size| size < LARGEST_FIFO_BATCH) {
            self.report(
                "fifo-batch-size",
                name,
                "it reads a FIFO queue in small batches",
                "events that were swapped are sorted only within a batch",
                format!("set BatchSize to {LARGEST_FIFO_BATCH}"),
            );
        }
    }

    fn check_consumer_alarms(&mut self, name: &str, queue: &Queue, dead_letters: &str) {
        let mut needed = vec![
            ("ApproximateNumberOfMessagesVisible", queue::name(dead_letters)),
            ("ApproximateNumberOfMessagesNotVisible", queue.name()),
            // The age of the oldest message leaves out messages that fail again and again.
            ("Receives", name),
            ("Quarantined", name),
        ];
        // A consumer that does not list its types expects events without a handler.
        let mut own = self.facts.subscriptions.all.iter().filter(|one| one.queue == queue.arn);
        if own.any(|one| {
            ["/event_type/0", "/detail-type/0"]
                .iter()
                .any(|first| one.filter.pointer(first).is_some_and(Value::is_string))
        }) {
            needed.push(("Unhandled", name));
        }
        self.check_alarms(name, &needed);
    }

    fn check_queue(&mut self, function: &Function, mapping: &Mapping, queue: &Queue) {
        let needed = function.timeout * 6 + mapping.batching_window;
        if queue.visibility_timeout < needed {
            self.report(
                "visibility-timeout",
                queue.name(),
                format!("its visibility timeout is only {} s", queue.visibility_timeout.as_secs()),
                "messages are delivered again while they are still processed, which wastes work and receives",
                format!(
                    "set VisibilityTimeout to at least {}, which is 6 timeouts of {} and the batching window",
                    needed.as_secs(),
                    function.name
                ),
            );
        }
        let Some(dead_letters) = &queue.dead_letters else {
            self.report(
                "dead-letter-queue",
                queue.name(),
                "it has no dead-letter queue",
                "a message that crashes the function is lost when the queue deletes it",
                "add a RedrivePolicy with a dead-letter queue",
            );
            return;
        };
        self.check_consumer_alarms(function.owner(), queue, dead_letters);
        if let Some(dead_letters) = self.find_queue(dead_letters)
            && dead_letters.retention <= queue.retention
            && dead_letters.retention < MAX_RETENTION
        {
            self.report(
                "dead-letter-retention",
                dead_letters.name(),
                "it keeps messages no longer than the queue that they come from",
                "messages are deleted soon after they arrive, because their age counts from the first queue",
                "set MessageRetentionPeriod to 1209600, which is 14 days",
            );
        }
    }

    fn check_retention(&mut self, function: &Function, queue: &Queue) {
        self.check_max_receive_count(function, queue);
        self.check_receive_time(queue);

        let days = |time: Duration| u16::try_from(time.as_secs().div_ceil(DAY)).unwrap_or(u16::MAX);
        let dead_letters = queue.dead_letters.as_ref().and_then(|arn| self.facts.queues.get(arn));
        let stated = function.retention();
        let actual = Retention {
            queue: days(queue.retention),
            dead_letter_queue: dead_letters.map_or(0, |queue| days(queue.retention)),
            ..stated
        };
        self.check_queue_retention(function, queue, stated, actual);
        if function.setting(Setting::InboxTable).is_some() {
            self.check_inbox_window(function, stated, actual);
        }
    }

    fn check_max_receive_count(&mut self, function: &Function, queue: &Queue) {
        let Some(actual) = queue.max_receive_count else { return };
        let stated = function.setting(Setting::MaxReceiveCount).and_then(|count| count.parse::<u32>().ok());
        if stated.is_some_and(|stated| stated != actual) {
            self.report(
                "receive-count-setting",
                function.owner(),
                format!("MAX_RECEIVE_COUNT is not {actual}, the queue's maxReceiveCount"),
                "the function cannot check at its start whether messages are retried long enough",
                format!("set MAX_RECEIVE_COUNT to {actual}"),
            );
        }

        if let Err(problem) = check_receive_count(function.retry_window(), queue.retention, actual) {
            self.report(
                "receive-count",
                queue.name(),
                problem,
                "an outage moves messages to the dead-letter queue, or deletes them, before it is over",
                "change maxReceiveCount, and MAX_RECEIVE_COUNT with it",
            );
        }
    }

    fn check_receive_time(&mut self, queue: &Queue) {
        let deliveries = queue.max_receive_count.unwrap_or_default();
        if queue.visibility_timeout.saturating_mul(deliveries) > queue.retention {
            self.report(
                "receive-time",
                queue.name(),
                format!("{deliveries} deliveries (maxReceiveCount) can take longer than it keeps messages"),
                "a message that always stops the function is deleted before it moves to the dead-letter queue",
                "shorten the function's timeout and the queue's VisibilityTimeout",
            );
        }
    }

    fn check_queue_retention(&mut self, function: &Function, queue: &Queue, stated: Retention, actual: Retention) {
        if actual.queue < stated.queue {
            self.report(
                "queue-retention",
                queue.name(),
                format!("it keeps messages for {} days, but {} expects {}", actual.queue, function.name, stated.queue),
                "a message that waited long and then fails is deleted before it is quarantined",
                format!("set MessageRetentionPeriod to {}", u64::from(stated.queue) * DAY),
            );
        }
    }

    fn check_inbox_window(&mut self, function: &Function, stated: Retention, actual: Retention) {
        if let Err(problem) = actual.check() {
            self.report(
                "inbox-window",
                function.owner(),
                format!("the inbox window {problem}"),
                "an event is applied twice if it is delivered again after the inbox has forgotten it",
                format!("set INBOX_WINDOW_DAYS to at least {}", actual.max_redelivery_days()),
            );
        } else if actual.queue > stated.queue || actual.dead_letter_queue > stated.dead_letter_queue {
            self.report(
                "retention-settings",
                function.owner(),
                "its queues keep messages longer than its settings say",
                "the function cannot check at its start whether the inbox remembers events long enough",
                format!(
                    "set QUEUE_RETENTION_DAYS to {} and DLQ_RETENTION_DAYS to {}",
                    actual.queue, actual.dead_letter_queue
                ),
            );
        }
    }
}
