//! What a consumer's tables have about an event, and how far back they reach.

use jiff::Timestamp;
use oncebox::operations::restore::Spans;
use oncebox::operations::{Quarantine, StoredEvent};

use crate::aws::Aws;
use crate::deployment::connections::Connections;
use crate::deployment::system::{Function, Setting};
use crate::failure::Failure;
use crate::invocations::answer::{Answer, Verdict};
use crate::tables::audit;
use crate::tables::existing_keys::Partitions;
use crate::tables::inbox;
use crate::text::text;

#[derive(Debug, Default)]
pub(super) struct Records {
    pub(super) inbox_row: Option<InboxRow>,
    pub(super) is_quarantined: bool,
    pub(super) was_discarded: bool,
    pub(super) was_edited: bool,
    /// Whether nothing could be looked up, because the body is not a CloudEvent.
    pub(super) lacks_key: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum InboxRow {
    Applied,
    InRestoreSpan,
    Discarded,
    Cancelled,
}

/// When a consumer's tables and its oldest queue were created, in epoch milliseconds. It has no records of earlier events.
pub(super) struct Beginnings {
    inbox: Option<i64>,
    quarantine: Option<i64>,
    queue: i64,
}

/// Which parts of a consumer an event is older than.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Age {
    pub(super) before_inbox: bool,
    pub(super) before_quarantine: bool,
    pub(super) before_window: bool,
    pub(super) before_queue: bool,
    /// A service begins with its inbox table, or with its quarantine table if it has no inbox.
    pub(super) before_service: bool,
}

impl Records {
    pub(super) async fn read(
        aws: &Aws,
        consumer: &Function,
        event: &StoredEvent,
        answer: &Answer,
        partitions: &Partitions,
    ) -> Result<Self, Failure> {
        let (owner, mut records) = (consumer.owner(), Self::default());
        let Some(key) = &event.key else { return Ok(Self { lacks_key: true, ..records }) };
        // A consumer that would apply the event has just looked into its inbox.
        if answer.verdict != Verdict::New || consumer.is_restored() {
            records.inbox_row = inbox::applied(aws, consumer, key).await?.map(|row| {
                if row.is_discarded {
                    InboxRow::Discarded
                } else if row.is_cancelled {
                    InboxRow::Cancelled
                } else if is_in_restore_span(consumer, row.applied_at) {
                    InboxRow::InRestoreSpan
                } else {
                    InboxRow::Applied
                }
            });
        }
        if answer.is_unanswered() && records.inbox_row == Some(InboxRow::InRestoreSpan) {
            aws.gaps.add_expected(text!("{owner} did not say what its restore has lost: ") + answer.cause());
        }

        if let Some(table) = consumer.setting(Setting::QuarantineTable).filter(|_| partitions.may_have(owner, key)) {
            let entries = Quarantine::new(aws.database.clone(), table).find(owner, key).await;
            records.is_quarantined = !entries.map_err(Failure::of(format!("read the quarantine {table}")))?.is_empty();
            // An action is recorded before it removes the message, so this order of reads cannot miss both.
            let actions = audit::find(aws, table, &format!("{owner}#{key}")).await?;
            records.was_discarded = actions.iter().any(|action| action.name == audit::DISCARD);
            records.was_edited = actions.iter().any(|action| action.name == "edit");
        }
        Ok(records)
    }
}

impl Beginnings {
    /// Returns `None` if a queue or a table cannot be read.
    pub(super) async fn read(aws: &Aws, connections: &Connections, consumer: &Function) -> Option<Self> {
        let created = async |setting| -> Result<Option<i64>, Failure> {
            let Some(table) = consumer.setting(setting) else { return Ok(None) };
            let described = aws.dynamodb.describe_table().table_name(table).send().await;
            let described = described.map_err(Failure::of(format!("read the age of the table {table}")))?;
            Ok(described.table.and_then(|table| table.creation_date_time?.to_millis().ok()))
        };
        let queues = consumer.queues().map(|mapping| match connections.queue(&mapping.source) {
            Some(queue) => Some(queue.created_at),
            None => connections.deleted_queues.contains(&mapping.source).then_some(i64::MAX),
        });
        Some(Self {
            queue: queues.collect::<Option<Vec<i64>>>()?.into_iter().min().unwrap_or_default(),
            inbox: aws.gaps.note(created(Setting::InboxTable).await)?,
            quarantine: aws.gaps.note(created(Setting::QuarantineTable).await)?,
        })
    }

    pub(super) fn age(&self, consumer: &Function, event: &StoredEvent, now: Timestamp) -> Age {
        let is_before = |at: i64| event.created_at < at;
        Age {
            before_inbox: self.inbox.is_some_and(is_before),
            before_quarantine: self.quarantine.is_some_and(is_before),
            before_window: consumer.has_forgotten(event, now),
            before_queue: is_before(self.queue),
            before_service: self.inbox.or(self.quarantine).is_some_and(is_before),
        }
    }
}

/// Returns whether a restore can have lost a commit of this time, in epoch milliseconds.
pub(crate) fn is_in_restore_span(consumer: &Function, applied_at: i64) -> bool {
    let spans = consumer.setting(Setting::RestoreSpan).and_then(|text| text.parse::<Spans>().ok());
    let at = Timestamp::from_millisecond(applied_at).unwrap_or_default();
    spans.is_some_and(|spans| spans.end_of_loss(at, consumer.timeout).is_some())
}
