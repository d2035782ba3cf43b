//! What a consumer must know about an SQS message that is delivered again.
//!
//! The row is in the quarantine table, because every consumer and every operator can write there. It has no owner, so it is
//! in no list. Few messages have one: those with several events that need more than one invocation or are quarantined, and
//! those that an operator has discarded or edited.
//!
//! # Stored form
//! A consumer reads one more row for each redelivered message. Its `pk` is `{consumer}#{SQS message id}` and its `sk`
//! is `message`. The row does not expire. You can delete it when the message has left the queue.
//!
//! | Attribute | Meaning |
//! |---|---|
//! | `closed_at` | From then on, a delivery of the message runs no event. |
//! | `events` | The events in their order: `d120 q1 o79` means 120 done, 1 given up and 79 open. |
//! | `events_hash`, `next_event` | A hash of their sources and ids, and the position at which the next delivery starts. |

use aws_sdk_dynamodb::error::BuildError;
use aws_sdk_dynamodb::types::{Put, ReturnValuesOnConditionCheckFailure, TransactWriteItem};

use super::QuarantinedMessage;
use super::table::{EntryKey, Quarantine, QuarantineError};
use crate::dynamodb::store::attributes::{Attributes, UpdateExpression, number, string};
use crate::dynamodb::store::sharing_reads;
use crate::dynamodb::{Item, WriteError};
use crate::event::bounded_key;
use crate::time::Deadline;

const SORT_KEY: &str = "message";
/// Epoch milliseconds. From then on, only the entry in quarantine stands for the message.
const CLOSED_AT: &str = "closed_at";
const EVENTS: &str = "events";
const EVENTS_HASH: &str = "events_hash";
const NEXT_EVENT: &str = "next_event";

#[derive(Debug, Default)]
pub(crate) struct MessageRow {
    /// Whether the message was quarantined, so that the queue delivers it only because the acknowledgement was lost.
    pub(crate) is_closed: bool,
    pub(crate) progress: Option<StoredProgress>,
}

/// How far earlier deliveries got with the events of a message.
#[derive(Debug)]
pub(crate) struct StoredProgress {
    /// The state of each event.
    pub(crate) events: String,
    /// Identifies the list of events, which another decoder can change.
    pub(crate) events_hash: String,
    pub(crate) next_event: usize,
}

impl Quarantine {
    /// Reads the row of a message. Without a table or without access to it, no message was quarantined.
    pub(crate) async fn message_row(
        &self,
        owner: &str,
        message_id: &str,
        may_read: bool,
        deadline: Deadline,
    ) -> Result<MessageRow, QuarantineError> {
        let get = sharing_reads(self.database.get(&self.table, key(owner, message_id)));
        let read = if may_read { Some(get.await) } else { None };
        let row = match read.filter(|read| !matches!(read, Err(error) if error.code == "AccessDeniedException")) {
            None => Box::pin(self.read_by_write(key(owner, message_id), deadline)).await?,
            Some(Err(error)) if matches!(&*error.code, "ResourceNotFoundException" | "ValidationException") => None,
            Some(row) => row?,
        };
        let Some(row) = row else { return Ok(MessageRow::default()) };
        let progress = || {
            Some(StoredProgress {
                events: row.string(EVENTS)?.into_owned(),
                events_hash: row.string(EVENTS_HASH)?.into_owned(),
                next_event: row.number(NEXT_EVENT)?,
            })
        };
        Ok(MessageRow { is_closed: row.contains_key(CLOSED_AT), progress: progress() })
    }

    /// The templates allow a consumer without an inbox only to write. A put whose condition is never true returns the
    /// row too.
    async fn read_by_write(&self, key: Item, deadline: Deadline) -> Result<Option<Item>, QuarantineError> {
        let put = Put::builder()
            .table_name(&*self.table)
            .set_item(Some(key))
            .condition_expression("attribute_exists(pk) AND attribute_not_exists(sk)")
            .return_values_on_condition_check_failure(ReturnValuesOnConditionCheckFailure::AllOld);
        let action = TransactWriteItem::builder().put(put.build()?).build();
        match self.database.transact(&[action], deadline).await {
            Err(error) if !error.condition_failed(0) && !error.needs_a_change() => Err(error.into()),
            Err(WriteError::Cancelled(mut reasons)) => Ok(reasons.pop().and_then(|reason| reason.item)),
            Ok(()) | Err(_) => Ok(None),
        }
    }

    /// Stores the progress of a message. Two deliveries can overwrite each other, which only repeats work.
    pub(crate) async fn save_progress(
        &self,
        owner: &str,
        message_id: &str,
        progress: StoredProgress,
        deadline: Deadline,
    ) -> Result<(), QuarantineError> {
        let update = UpdateExpression::default()
            .set(EVENTS, string(progress.events))
            .set(EVENTS_HASH, string(progress.events_hash))
            .set(NEXT_EVENT, number(progress.next_event));
        Ok(self.database.transact(&[self.update_action(key(owner, message_id), update)?], deadline).await?)
    }

    /// Returns the action after which a further delivery of this SQS message runs no event. An outbox row needs none.
    pub(super) fn close_action(&self, message: &QuarantinedMessage) -> Result<Option<TransactWriteItem>, BuildError> {
        if !message.destinations.is_empty() {
            return Ok(None);
        }
        let now = number(self.database.now().as_millisecond());
        let update = UpdateExpression::default().set(CLOSED_AT, now).remove(EVENTS);
        self.update_action(key(&message.owner, &message.message_id), update).map(Some)
    }

    fn update_action(&self, key: Item, update: UpdateExpression) -> Result<TransactWriteItem, BuildError> {
        let update = update.build(&self.table, key)?;
        Ok(TransactWriteItem::builder().update(update).build())
    }
}

fn key(owner: &str, message_id: &str) -> Item {
    EntryKey { pk: format!("{owner}#{}", bounded_key(message_id.to_owned())), sk: SORT_KEY.to_owned() }.item()
}
