//! The record of what people did, in the quarantine table itself.
//!
//! The rows have the partition key `audit#{subject}` and no owner, so lists do not contain them. The subject is the partition
//! key of a message in quarantine, the name of a consumer, `replay#{outbox table}`, `spans#{function}`, or `entity#{id}`.
//!
//! # Stored form
//! The CLI records each action of an operator in a row with the attributes `at`, `user` and `action`. The subject of a
//! decision in a restore is `restore#{consumer}`. The row of a repair also has the message's `error` and `failed_at`. A
//! failed repair gets `refused_at` if it has changed nothing, and histories leave it out. Otherwise it gets
//! `unconfirmed_at`. So does a failed change of a timer, whose `action` can end with [`FOR_THE_EVENT`] and an event's id.
//! A resolution can have the `status` of its response, and an edit the `new_key` of its event. Only stories show these two.
//!
//! `audit#spans#{function}` records a function's restores. Its `action` is `begun`, `finished` or `abandoned`, a space,
//! and a value of `RESTORE_SPAN`.

use std::collections::HashSet;

use aws_sdk_dynamodb::types::{AttributeValue, Put};
use oncebox::dynamodb::{Item, WriteError};
use oncebox::operations::{Entry, PendingCallError, QuarantineError, RedriveError};
use serde::Serialize;

use super::reader::Reader;
use crate::aws::Aws;
use crate::deployment::system::{Setting, System};
use crate::failure::Failure;
use crate::text::text;

/// The name of both kinds of discard, because every release looks for it.
pub(crate) const DISCARD: &str = "discard";
pub(crate) const REDRIVE: &str = "redrive";
/// The attribute of a record whose action has changed nothing.
const REFUSED_AT: &str = "refused_at";
/// The attribute of a record whose action has failed, but can have taken effect.
const UNCONFIRMED_AT: &str = "unconfirmed_at";
/// Stands between a command that has changed a timer and the id of that timer's event.
pub(crate) const FOR_THE_EVENT: &str = " for the event ";
/// How long after its record an edit can be stored.
const EDIT_MILLIS: i64 = 60_000;

/// What a person did.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub(crate) struct Action {
    pub(crate) at: i64,
    pub(crate) user: String,
    pub(crate) name: String,
    /// Why the message was in quarantine, which its own row no longer says after a repair.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) cause: Option<Cause>,
    /// Whether it has ended with an error after which it can have taken effect.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_unconfirmed: bool,
    #[serde(flatten)]
    pub(crate) given: Given,
}

/// What a person has given to a repair.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub(crate) struct Given {
    /// The status of a resolution's response.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) status: Option<u16>,
    /// The source and the id of an edited event, if the edit has changed them.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) new_key: Option<String>,
}

impl Given {
    /// Returns the words that follow the name of the action.
    pub(crate) fn text(&self) -> String {
        let status = self.status.map(|status| format!("with status {status} "));
        let key = self.new_key.as_ref().map(|key| format!("with the new id {key} "));
        status.or(key).unwrap_or_default()
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub(crate) struct Cause {
    pub(crate) failed_at: i64,
    /// The reason and the error.
    pub(crate) error: String,
}

/// A row that was written before its action.
pub(crate) struct Record {
    table: String,
    row: Item,
}

/// The error of a recorded action.
pub(crate) trait ActionError {
    fn has_changed_nothing(&self) -> bool;
}

impl ActionError for WriteError {
    fn has_changed_nothing(&self) -> bool {
        matches!(self, Self::Cancelled(_) | Self::Rejected { .. } | Self::Unavailable { .. })
    }
}

impl ActionError for QuarantineError {
    fn has_changed_nothing(&self) -> bool {
        if let Self::Write(error) = self { error.has_changed_nothing() } else { true }
    }
}

impl ActionError for PendingCallError {
    fn has_changed_nothing(&self) -> bool {
        match self {
            Self::Write(error) => error.has_changed_nothing(),
            Self::Quarantine(error) => error.has_changed_nothing(),
            _ => true,
        }
    }
}

impl ActionError for RedriveError {
    /// A message that was not accepted can have arrived at some of its destinations.
    fn has_changed_nothing(&self) -> bool {
        !matches!(self, Self::NotAccepted(_) | Self::Unconfirmed(_) | Self::Quarantine(_))
    }
}

impl Record {
    /// Passes on the result of the action. After an error, it first corrects the record, so that no history shows a success.
    pub(crate) async fn end<T, E: ActionError>(mut self, aws: &Aws, result: Result<T, E>) -> Result<T, E> {
        self.note(aws, result.as_ref().err()).await;
        result
    }

    /// Corrects the record after an error, like [`end`](Self::end).
    pub(crate) async fn note(&mut self, aws: &Aws, error: Option<&impl ActionError>) {
        let Some(error) = error else { return };
        let mark = if error.has_changed_nothing() { REFUSED_AT } else { UNCONFIRMED_AT };
        self.row.insert(mark.to_owned(), AttributeValue::N(aws.database.now().as_millisecond().to_string()));
        aws.gaps.note(self.put(aws).await);
    }

    async fn put(&self, aws: &Aws) -> Result<(), Failure> {
        let put = Put::builder().table_name(&self.table).set_item(Some(self.row.clone())).build();
        let put = put.map_err(Failure::of("record the action"))?;
        aws.database.store().put(put).await.map_err(Failure::of("record who did this"))
    }
}

/// Records an action before it is carried out, so that none is missing. It can fail afterwards.
pub(crate) async fn record(aws: &Aws, table: &str, subject: &str, user: &str, action: &str) -> Result<(), Failure> {
    write(aws, table, subject, user, action, Item::new()).await.map(drop).map_err(nothing_done)
}

/// Records a state, which unlike an action can follow the work of a command.
pub(crate) async fn record_state(aws: &Aws, table: &str, subject: &str, state: &str) -> Result<(), Failure> {
    write(aws, table, subject, &aws.user().await?, state, Item::new()).await.map(drop)
}

/// Records an action on an entity or one of its timers, if the system has a quarantine table.
pub(crate) async fn record_for_entity(
    aws: &Aws,
    system: &System,
    id: &str,
    user: &str,
    action: &str,
) -> Result<Option<Record>, Failure> {
    let Some(table) = system.values(Setting::QuarantineTable).pop_first() else { return Ok(None) };
    write(aws, table, &format!("entity#{id}"), user, action, Item::new()).await.map(Some).map_err(nothing_done)
}

/// Records an action that changes or removes a message, together with the message's error.
pub(crate) async fn record_repair(
    aws: &Aws,
    table: &str,
    entry: &Entry,
    user: &str,
    action: &str,
) -> Result<Record, Failure> {
    record_given(aws, table, entry, user, action, &Given::default()).await
}

/// Records a repair like [`record_repair`], with what the person has given to it.
pub(crate) async fn record_given(
    aws: &Aws,
    table: &str,
    entry: &Entry,
    user: &str,
    action: &str,
    given: &Given,
) -> Result<Record, Failure> {
    let mut row = cause_of(entry);
    row.extend(given.status.map(|status| ("status".to_owned(), AttributeValue::N(status.to_string()))));
    row.extend(given.new_key.clone().map(|key| ("new_key".to_owned(), AttributeValue::S(key))));
    write(aws, table, &entry.key.pk, user, action, row).await.map_err(nothing_done)
}

/// Records a final discard once its inbox row is written. The record of a refused one would keep replays from sending the event.
pub(crate) async fn record_final_discard(aws: &Aws, table: &str, entry: &Entry, user: &str) -> Result<(), Failure> {
    write(aws, table, &entry.key.pk, user, DISCARD, cause_of(entry)).await.map(drop)
}

/// Returns whether a message can be an edited one. A copy that arrives after the edited message was discarded is not.
pub(crate) fn was_edited(actions: &[Action], first_failed_at: i64) -> bool {
    let is_earlier_discard = |action: &Action| action.name == DISCARD && action.at < first_failed_at;
    actions.iter().rev().take_while(|action| !is_earlier_discard(action)).any(|action| action.name == "edit")
}

/// Returns whether a failure is only the mark of an edit, which stores the old error with a new time.
pub(crate) fn is_edit(actions: &[Action], failed_at: i64, error: &str) -> bool {
    // Later repairs name this failure or a later one.
    let is_earlier = |action: &&Action| action.cause.as_ref().is_some_and(|cause| cause.failed_at < failed_at);
    let Some(Action { at, name, cause: Some(old), .. }) = actions.iter().rfind(is_earlier) else { return false };
    name == "edit" && old.error == error && (0..EDIT_MILLIS).contains(&failed_at.saturating_sub(*at))
}

fn nothing_done(failure: Failure) -> Failure {
    Failure::Failed(text!("nothing was done, because the CLI {failure}"))
}

fn cause_of(entry: &Entry) -> Item {
    Item::from([
        ("failed_at".to_owned(), AttributeValue::N(entry.last_failed_at.to_string())),
        ("error".to_owned(), AttributeValue::S(format!("{}: {}", entry.message.reason, entry.message.detail))),
    ])
}

async fn write(
    aws: &Aws,
    table: &str,
    subject: &str,
    user: &str,
    action: &str,
    mut row: Item,
) -> Result<Record, Failure> {
    let now = aws.database.now();
    let text = |text: &str| AttributeValue::S(text.to_owned());
    let own = [
        ("pk", text(&format!("audit#{subject}"))),
        ("sk", text(&format!("{now}#{}", aws.database.new_id()))),
        ("at", AttributeValue::N(now.as_millisecond().to_string())),
        ("user", text(user)),
        ("action", text(action)),
    ];
    row.extend(own.map(|(name, value)| (name.to_owned(), value)));
    let record = Record { table: table.to_owned(), row };
    record.put(aws).await?;
    Ok(record)
}

/// Returns what was done with the entities that have this id.
pub(crate) async fn of_entity(aws: &Aws, table: &str, id: &str) -> Result<Vec<Action>, Failure> {
    find(aws, table, &format!("entity#{id}")).await
}

/// Returns what was done with the subject, the oldest action first.
pub(crate) async fn find(aws: &Aws, table: &str, subject: &str) -> Result<Vec<Action>, Failure> {
    let value = format!("audit#{subject}");
    let (mut actions, mut reader) = (Vec::new(), Reader::query(aws, table, "pk", &value));
    while let Some(rows) = reader.next().await.map_err(Failure::of(format!("read the quarantine {table}")))? {
        actions.extend(rows.iter().filter_map(read));
    }
    Ok(without_failed_discards(actions))
}

/// A discard is recorded first, and can fail without a mark. A later action on the same failure proves that its message has stayed.
fn without_failed_discards(mut actions: Vec<Action>) -> Vec<Action> {
    let mut later_failures = HashSet::new();
    actions.reverse();
    actions.retain(|action| {
        let is_last = action.cause.as_ref().is_none_or(|cause| later_failures.insert(cause.failed_at));
        is_last || action.name != DISCARD
    });
    actions.reverse();
    actions
}

/// Returns the owner and the event's key, if a row records an action on a message. Other subjects give no consumer's name.
pub(crate) fn message_of(row: &Item) -> Option<(&str, &str)> {
    row.get("pk")?.as_s().ok()?.strip_prefix("audit#")?.split_once('#')
}

/// Returns the action of a row, unless it was refused.
pub(crate) fn read(row: &Item) -> Option<Action> {
    if row.contains_key(REFUSED_AT) {
        return None;
    }
    let text = |name| row.get(name)?.as_s().ok().cloned();
    let number = |name| row.get(name)?.as_n().ok()?.parse::<i64>().ok();
    let cause = number("failed_at").zip(text("error")).map(|(failed_at, error)| Cause { failed_at, error });
    Some(Action {
        cause,
        given: Given { status: number("status").and_then(|status| status.try_into().ok()), new_key: text("new_key") },
        is_unconfirmed: row.contains_key(UNCONFIRMED_AT),
        at: number("at")?,
        user: text("user")?,
        name: text("action")?,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_discard_does_not_count_if_its_message_was_repaired_afterwards() {
        let kept = |all: &[(&str, i64)]| {
            let action = |&(name, failed_at): &(&str, i64)| Action {
                at: 0,
                user: String::new(),
                name: name.to_owned(),
                cause: Some(Cause { failed_at, error: String::new() }),
                is_unconfirmed: false,
                given: Given::default(),
            };
            Vec::from_iter(without_failed_discards(all.iter().map(action).collect()).into_iter().map(|one| one.name))
        };
        assert_eq!(kept(&[(DISCARD, 1), (REDRIVE, 1)]), [REDRIVE]);
        assert_eq!(kept(&[(DISCARD, 1), (DISCARD, 1)]), [DISCARD]);
        // That is another copy of the event.
        assert_eq!(kept(&[(DISCARD, 1), (REDRIVE, 2)]), [DISCARD, REDRIVE]);
        assert_eq!(kept(&[(REDRIVE, 1), (DISCARD, 1)]), [REDRIVE, DISCARD]);
    }
}
