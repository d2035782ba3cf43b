use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use aws_sdk_dynamodb::error::BuildError;
use aws_sdk_dynamodb::types::{AttributeValue, Delete, TransactWriteItem, Update};
use futures::future;

use super::publication::{Outcome, Publication};
use super::row_changes::{CONCURRENT_REQUESTS, CONCURRENT_UPDATES, Retries, RowChanges, RowWriter};
use super::sender::send_all;
use crate::dynamodb::store::attributes::{UpdateExpression, number, string};
use crate::dynamodb::{Database, WriteError};
use crate::event::Envelope;
use crate::event::identity::event_key;
use crate::inbox::days;
use crate::outbox::{Head, Row, names};
use crate::quarantine::table::Quarantine;
use crate::quarantine::{QuarantinedMessage, Reason};
use crate::telemetry::redacted_message;
use crate::time::Deadline;

/// Agrees with [`Row::published_at`], because a comparison is false for a missing attribute and for one of another type.
const IS_UNPUBLISHED: &str = "attribute_exists(pk) AND NOT published_at > :zero";
/// How long the rows of one invocation or page can wait for the quarantine table.
const QUARANTINE_TIMEOUT: Duration = Duration::from_secs(2);
/// How long one invocation can take to store the order of its rows.
const ORDER_TIMEOUT: Duration = Duration::from_secs(2);

/// Removes published rows from the outbox table's backlog, moves rejected rows to quarantine, and stores which
/// destinations have accepted the others.
#[derive(Debug, Clone)]
pub(super) struct OutboxTable {
    pub(super) database: Database,
    pub(super) name: Arc<str>,
    /// The owner of quarantined rows, and the name in metrics.
    pub(super) owner: Arc<str>,
    pub(super) quarantine: Option<Quarantine>,
    /// How many days published rows are kept, or 0 to delete them.
    pub(super) keep_days: u16,
}

/// How the rows of an invocation or page ended.
#[derive(Default)]
pub(super) struct Finished<'a> {
    pub(super) published: usize,
    /// Rows that were moved to quarantine, or may have been.
    pub(super) quarantined: usize,
    /// The rows that are still unpublished, and why.
    pub(super) unfinished: Vec<(&'a Publication<'a>, String)>,
    /// The rows whose result must be recorded, but whose write was throttled or has timed out.
    pub(super) unrecorded: Vec<&'a Publication<'a>>,
}

type Moves<'a> = Vec<(&'a Publication<'a>, Move)>;

/// How the move of a row to quarantine ended.
enum Move {
    Done,
    /// DynamoDB may have moved the row. The text says why that is unknown.
    Unknown(String),
    /// The row is still in the outbox, for this reason.
    Failed(String),
}

impl OutboxTable {
    pub(super) fn new(database: Database, name: Arc<str>, owner: &str) -> Self {
        Self { database, name, owner: owner.into(), quarantine: None, keep_days: 0 }
    }

    /// Removes a row from the backlog only if every destination has accepted it, or together with its move to quarantine.
    ///
    /// If a row cannot be changed, its event is published again later, with the same id. The `heads` of these aggregates are deleted
    /// in the same requests.
    pub(super) async fn finish<'a>(
        &self,
        publications: &'a [Publication<'a>],
        heads: BTreeSet<&str>,
        deadline: Deadline,
    ) -> Finished<'a> {
        let (mut finished, writer) = (Finished::default(), self.writer(deadline));
        let (mut changes, mut copies, mut rejected) = (RowChanges::default(), Vec::new(), Vec::new());
        for publication in publications {
            match publication.outcome() {
                Outcome::Published => {
                    writer.require(publication);
                    self.remove(publication, &mut changes, &mut copies);
                    finished.published += 1;
                }
                Outcome::Rejected(reason) => rejected.push((publication, reason)),
                Outcome::Unfinished(reason) => {
                    self.note_progress(publication, &writer, &mut changes);
                    finished.unfinished.push((publication, reason));
                }
            }
        }

        // Write all rows at the same time.
        changes.deletes.extend(heads.into_iter().map(Head::key));
        let (copies, moves) = (self.replace_by_copies(copies, deadline), self.quarantine_all(rejected, deadline));
        let ((), (), moves) = future::join3(writer.apply(changes), copies, moves).await;
        self.record_moves(moves, &writer, &mut finished).await;
        let unrecorded = publications.iter().filter(|one| one.must_be_recorded() && writer.is_required(&one.row.key()));
        Finished { unrecorded: unrecorded.collect(), ..finished }
    }

    /// Deletes a published row. If rows are kept, it is marked as published, or added to those that need `copies`.
    fn remove<'a>(&self, publication: &Publication<'a>, changes: &mut RowChanges, copies: &mut Vec<&'a Row>) {
        let row = publication.row;
        tracing::debug!(event_id = row.event_id, "event published");
        if self.keep_days == 0 {
            changes.deletes.push(row.key());
        } else if row.is_deleted_by_producer() {
            copies.push(row);
        } else {
            let position = publication.position_for_replays();
            // The sweeper can repeat a failed update, unless only the stream has the position, or the producer can delete the row.
            let retries = if position.is_none() && !row.is_direct { Retries::Few } else { Retries::UntilDeadline };
            changes.updates.push((self.mark_published(row, position), retries));
        }
    }

    /// Stores which destinations have accepted an unfinished row, so that they do not receive it again.
    fn note_progress(&self, publication: &Publication<'_>, writer: &RowWriter<'_>, changes: &mut RowChanges) {
        if publication.stores_accepted() {
            writer.require(publication);
            // If published rows are kept, this update can be what lets the sweeper find the row.
            let retries = if self.keep_days == 0 { Retries::Few } else { Retries::UntilDeadline };
            changes.updates.push((self.store_accepted(publication), retries));
        }
    }

    /// Moves rows to quarantine. An outage of that table must not use up the time for other rows.
    async fn quarantine_all<'a>(&self, rows: Vec<(&'a Publication<'a>, String)>, deadline: Deadline) -> Moves<'a> {
        let end = deadline.min(Deadline::after(self.database.now(), QUARANTINE_TIMEOUT));
        let moves =
            rows.into_iter().map(|(row, why)| async move { (row, self.move_to_quarantine(row, &why, end).await) });
        send_all(moves, CONCURRENT_REQUESTS).await
    }

    /// Counts the moves. The sweeper repeats a failed one, but only if the row says that no FIFO destination waits for it.
    async fn record_moves<'a>(&self, moves: Moves<'a>, writer: &RowWriter<'_>, finished: &mut Finished<'a>) {
        let mut changes = RowChanges::default();
        for (publication, result) in moves {
            // If a row was moved without an answer, no later attempt counts it, and the alarm would stay silent.
            finished.quarantined += usize::from(!matches!(result, Move::Failed(_)));
            let reason = match result {
                Move::Done => continue,
                Move::Unknown(doubt) => format!("perhaps not quarantined: {doubt}"),
                Move::Failed(reason) => format!("not quarantined: {reason}"),
            };
            finished.unfinished.push((publication, reason));
            if publication.must_be_recorded() {
                writer.require(publication);
                changes.updates.push((self.store_accepted(publication), Retries::UntilDeadline));
            }
        }
        writer.apply(changes).await;
    }

    /// Keeps published rows under keys of their own, because the deletes of their producers can still arrive. An original is
    /// deleted only after its copy is written.
    async fn replace_by_copies(&self, rows: Vec<&Row>, deadline: Deadline) {
        if rows.is_empty() {
            return;
        }
        let copied = rows.into_iter().map(|row| async move {
            let update = self.mark_published(row, None);
            self.writer(deadline).update(&update, Retries::UntilDeadline).await.then(|| row.key())
        });
        let time = deadline.remaining(self.database.now());
        // The rows that stay are published again.
        let keys = tokio::time::timeout(time, send_all(copied, CONCURRENT_UPDATES)).await.unwrap_or_default();
        let deletes = keys.into_iter().flatten().collect();
        self.writer(deadline).apply(RowChanges { deletes, updates: Vec::new() }).await;
    }

    /// Stores the stream's order in the rows that wait for a FIFO destination, in case the sweeper publishes them. An event
    /// id is created before the commit, so the order of the ids can be another one.
    ///
    /// The sweeper sends rows with a position first. The rows of an aggregate therefore get theirs one after the other, and
    /// none after a failure.
    pub(super) async fn store_order(&self, publications: &[Publication<'_>], deadline: Deadline) {
        let mut aggregates: BTreeMap<&str, Vec<_>> = BTreeMap::new();
        for publication in publications.iter().filter(|publication| publication.lacks_fifo()) {
            let Some(position) = publication.new_stream_position() else { continue };
            let update = UpdateExpression::default()
                .set(names::STREAM_POSITION, string(position))
                .only_if("attribute_exists(pk)", [])
                .build(&self.name, publication.row.key());
            aggregates.entry(&publication.row.aggregate).or_default().push(update);
        }
        let stored = aggregates.into_values().map(|updates| async move {
            for update in updates {
                if !self.writer(deadline).update(&update, Retries::UntilDeadline).await {
                    break;
                }
            }
        });
        let time = deadline.remaining(self.database.now()).min(ORDER_TIMEOUT);
        // Lambda delivers these rows again, and the relay then continues.
        let _ = tokio::time::timeout(time, send_all(stored, CONCURRENT_UPDATES)).await;
    }

    /// Writes rows again that their producers have published and deleted, if this table keeps published rows.
    pub(super) async fn restore(&self, rows: &[&Row], deadline: Deadline) {
        let Some(first) = rows.first().filter(|_| self.keep_days > 0) else { return };
        tracing::warn!(
            rows = rows.len(),
            event_id = first.event_id,
            "a producer deleted rows that are to be kept, so the relay writes them again; give the producer the relay's \
             OUTBOX_KEEP_DAYS, or call Outbox::keep_published"
        );
        let updates = rows.iter().map(|row| (self.mark_published(row, None), Retries::UntilDeadline)).collect();
        self.writer(deadline).apply(RowChanges { deletes: Vec::new(), updates }).await;
    }

    fn writer(&self, deadline: Deadline) -> RowWriter<'_> {
        RowWriter::new(&self.database, &self.name, deadline)
    }

    fn mark_published(&self, row: &Row, stream_position: Option<String>) -> Result<Update, BuildError> {
        let now = self.database.now();
        let expires_at = Deadline::after(now, days(self.keep_days)).instant();
        let mut update = UpdateExpression::default()
            .set(names::PUBLISHED_AT, number(now.as_millisecond()))
            .set(names::EXPIRES_AT, number(expires_at.as_second()))
            .remove(names::PENDING)
            .remove(names::ACCEPTED);
        if let Some(position) = stream_position {
            update = update.set(names::STREAM_POSITION, string(position));
        }
        let update = if row.is_direct {
            // The key can be new, so the update has the whole row.
            row.content().fold(update, |update, (name, value)| update.set(name, value))
        } else {
            // An update would create a row that does not exist.
            update.only_if("attribute_exists(pk)", [])
        };
        update.build(&self.name, row.kept_key())
    }

    fn store_accepted(&self, publication: &Publication<'_>) -> Result<Update, BuildError> {
        let accepted = publication.accepted().into_iter().map(string).collect();
        let mut update = UpdateExpression::default();
        if let Some(position) = publication.position_for_replays() {
            update = update.set(names::STREAM_POSITION, string(position));
        }
        update
            .set(names::ACCEPTED, AttributeValue::L(accepted))
            // If published rows are kept, the sweeper finds only rows with this attribute, which another producer can
            // forget.
            .set(names::PENDING, string(&publication.row.aggregate))
            .only_if(IS_UNPUBLISHED, [(":zero", number(0))])
            .build(&self.name, publication.row.key())
    }

    /// Moves a row to quarantine in one transaction, so that the event is always in exactly one of the two tables.
    async fn move_to_quarantine(&self, publication: &Publication<'_>, error: &str, deadline: Deadline) -> Move {
        let row = publication.row;
        let detail = format!("{} bytes; {error}", row.body.len());
        let event = Envelope::parse(&row.body).ok();
        let (_, aggregate_id) = row.aggregate.split_once('#').unwrap_or_default();
        let message = QuarantinedMessage {
            received_from: self.name.to_string(),
            event_key: Some(event.as_ref().map_or_else(|| event_key("", &row.event_id), Envelope::key)),
            message_id: row.event_id.clone(),
            event_type: row.event_type.clone(),
            aggregate_id: aggregate_id.to_owned(),
            traceparent: event.and_then(|event| event.cause.traceparent),
            destinations: publication.not_accepted(),
            ..QuarantinedMessage::new(&*self.owner, Reason::Permanent, detail, row.body.as_str())
        };
        let actions = match self.actions_of_move(row, &message) {
            Ok(actions) => actions,
            Err(reason) => return Move::Failed(reason),
        };
        let remaining = deadline.remaining(self.database.now());
        let result = tokio::time::timeout(remaining, self.database.transact(&actions, deadline)).await;
        let (problem, is_unknown) = match result {
            Ok(Ok(())) => {
                tracing::error!(
                    event_id = row.event_id,
                    aggregate = row.aggregate,
                    error = message.detail,
                    "the event was quarantined; later events of its aggregate are published before it"
                );
                return Move::Done;
            }
            // The row was published or quarantined in the meantime.
            Ok(Err(error @ WriteError::Cancelled(_))) if error.condition_failed(actions.len() - 1) => {
                return Move::Done;
            }
            Ok(Err(error)) => (redacted_message(&error), matches!(error, WriteError::OutcomeUnknown { .. })),
            Err(_elapsed) => ("DynamoDB did not respond in time".to_owned(), true),
        };
        let state = if is_unknown {
            "it is unknown whether the event was quarantined or stays in the outbox"
        } else {
            "the event was not quarantined and stays in the outbox"
        };
        tracing::error!(event_id = row.event_id, error = problem, "{state}");
        if is_unknown { Move::Unknown(problem) } else { Move::Failed(problem) }
    }

    /// Returns the actions that add `message` to the quarantine, and last the delete of its row.
    fn actions_of_move(&self, row: &Row, message: &QuarantinedMessage) -> Result<Vec<TransactWriteItem>, String> {
        let quarantine = self.quarantine.as_ref().ok_or("there is no quarantine table")?;
        let mut actions = quarantine.add_actions(message).map_err(|error| error.to_string())?;
        let delete = Delete::builder()
            .table_name(&*self.name)
            .set_key(Some(row.key()))
            .condition_expression(IS_UNPUBLISHED)
            .expression_attribute_values(":zero", number(0))
            .build()
            .map_err(|error| error.to_string())?;
        actions.push(TransactWriteItem::builder().delete(delete).build());
        Ok(actions)
    }
}
