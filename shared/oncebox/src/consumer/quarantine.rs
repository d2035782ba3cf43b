//! The consumer's requests to the quarantine table.

use std::collections::BTreeMap;
use std::time::Duration;

use super::apply::Processor;
use super::groups::BatchEntry;
use super::invocation::Invocation;
use crate::engine::Verdict;
use crate::event::{Envelope, parse_attributes};
use crate::inbox::remembered_days;
use crate::quarantine::age::FIRST_ARRIVAL;
use crate::quarantine::table::QuarantineError;
use crate::quarantine::{Age, MessageRow, QuarantinedMessage, Reason, StoredProgress};
use crate::telemetry::redacted_message;
use crate::time::Deadline;

/// How long a record can wait for the quarantine table.
const QUARANTINE_TIMEOUT: Duration = Duration::from_secs(3);

impl Processor {
    pub(super) fn quarantine_deadline(&self, invocation: &Invocation) -> Deadline {
        invocation.quarantine_deadline.min(Deadline::after(self.committer.database.now(), QUARANTINE_TIMEOUT))
    }

    /// Reads what earlier deliveries and operators have noted about a message, or returns the verdict that retries it.
    pub(super) async fn message_row(
        &self,
        entry: &BatchEntry<'_>,
        invocation: &Invocation,
    ) -> Result<MessageRow, Verdict> {
        let (Some(quarantine), Some(message_id)) = (&self.quarantine, &entry.record.message_id) else {
            return Ok(MessageRow::default());
        };
        let deadline = invocation.deadline.min(self.quarantine_deadline(invocation));
        let read =
            quarantine.message_row(&self.committer.consumer, message_id, self.committer.inbox.is_some(), deadline);
        self.within(deadline, read).await.map_err(|problem| {
            Verdict::Transient(format!("it is unknown whether the message was quarantined before: {problem}"))
        })
    }

    /// Adds a message to quarantine, and returns whether that is confirmed.
    pub(super) async fn quarantine(
        &self,
        entry: &BatchEntry<'_>,
        event: Option<&Envelope>,
        reason: Reason,
        detail: String,
        deadline: Deadline,
    ) -> bool {
        let record = entry.record;
        let (Some(quarantine), Some(message_id)) = (&self.quarantine, &record.message_id) else { return false };
        let body = record.body.as_deref().unwrap_or(record.json);
        let mut message = QuarantinedMessage {
            received_from: record.queue_arn.as_deref().unwrap_or_default().to_owned(),
            message_id: message_id.to_string(),
            message_group: record.attributes.message_group.as_deref().map(str::to_owned),
            receive_count: record.receive_count(),
            attributes: parse_attributes(record.message_attributes),
            age: self.age(entry),
            ..QuarantinedMessage::new(&self.committer.consumer, reason, detail, body)
        };
        message.attributes.remove(FIRST_ARRIVAL);
        if let Some(event) = event {
            message.identify(event, entry.events.len());
        }
        let added = match entry.events.len() {
            1 => self.within(deadline, quarantine.add(&message, deadline)).await.map(drop),
            _ => self.within(deadline, quarantine.add_and_close(&message, deadline)).await,
        };
        added
            .inspect_err(|error| {
                tracing::error!(error, message_quarantined = false, "the message was not quarantined, so it is retried")
            })
            .is_ok()
    }

    /// Returns what a redrive must know about the age of the message.
    fn age(&self, BatchEntry { record, events, .. }: &BatchEntry<'_>) -> Option<Age> {
        let now = self.committer.database.now();
        let arrival = now.checked_sub(record.queued_for(now).max(record.retried_for(now))).unwrap_or(now);
        let since = record.first_arrival().map_or(arrival, |first| first.min(arrival));
        let is_undated = events.iter().flatten().any(|event| event.occurred_at() == Ok(None));
        let mut handlers = self.handlers.values().flat_map(BTreeMap::values);
        let forgets = self.committer.inbox.is_some() || handlers.any(|handler| handler.forgets());
        (is_undated || events.len() > 1).then(|| Age {
            inbox_days: remembered_days(since, self.retention.inbox, self.raised_window),
            undated_since: (is_undated && forgets).then(|| since.as_millisecond()),
        })
    }

    /// Stores how far a message has got, and returns whether that is confirmed.
    pub(super) async fn save_progress(
        &self,
        entry: &BatchEntry<'_>,
        progress: StoredProgress,
        invocation: &Invocation,
    ) -> bool {
        let (Some(quarantine), Some(message_id)) = (&self.quarantine, &entry.record.message_id) else { return false };
        let deadline = self.quarantine_deadline(invocation);
        let save = quarantine.save_progress(&self.committer.consumer, message_id, progress, deadline);
        let problem = "the progress of the message was not stored, so its next delivery checks finished events again";
        self.within(deadline, save).await.inspect_err(|error| tracing::error!(error, "{problem}")).is_ok()
    }

    async fn within<T>(
        &self,
        deadline: Deadline,
        request: impl Future<Output = Result<T, QuarantineError>>,
    ) -> Result<T, String> {
        match tokio::time::timeout(deadline.remaining(self.committer.database.now()), request).await {
            Ok(result) => result.map_err(|error| redacted_message(&error)),
            Err(_elapsed) => Err("the quarantine table did not respond in time".to_owned()),
        }
    }
}
