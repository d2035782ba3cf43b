//! Finds messages in quarantine.

use std::collections::BTreeSet;
use std::hash::{DefaultHasher, Hash, Hasher};

use futures::stream::{self, StreamExt, TryStreamExt};
use oncebox::operations::{EntryKey, Quarantine, Summary};
use oncebox::outbox::Destination;
use serde::{Deserialize, Serialize};

use super::existing_keys::Partitions;
use super::reader::Reader;
use crate::aws::Aws;
use crate::aws::address::Address;
use crate::deployment::system::{CONCURRENT_REQUESTS, Setting, System};
use crate::failure::Failure;

/// A message in quarantine, as a list has shown it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Case {
    pub(crate) table: String,
    pub(crate) pk: String,
    pub(crate) sk: String,
    /// The id by which people name the message.
    pub(crate) id: String,
    pub(crate) owner: String,
    pub(crate) reason: String,
    /// Stays the same after an edit.
    pub(crate) first_failed_at: i64,
    /// Changes each time the message fails.
    pub(crate) last_failed_at: i64,
    /// Whether the order of the messages counts.
    pub(crate) is_fifo: bool,
    pub(crate) has_several_events: bool,
}

impl Case {
    pub(crate) fn new(system: &System, table: &str, summary: &Summary) -> Self {
        Self {
            table: table.to_owned(),
            pk: summary.key.pk.clone(),
            sk: summary.key.sk.clone(),
            id: id(system, summary),
            owner: summary.owner.clone(),
            reason: summary.reason.map(|reason| reason.to_string()).unwrap_or_default(),
            first_failed_at: summary.first_failed_at,
            last_failed_at: summary.last_failed_at,
            is_fifo: is_fifo(system, &summary.received_from),
            has_several_events: summary.has_several_events(),
        }
    }

    pub(crate) fn key(&self) -> EntryKey {
        EntryKey { pk: self.pk.clone(), sk: self.sk.clone() }
    }

    pub(crate) fn fingerprint(&self) -> u64 {
        fingerprint(&self.table, &self.key(), self.last_failed_at)
    }
}

/// Identifies a message in its present state. Each failure and each edit changes the result.
pub(crate) fn fingerprint(table: &str, key: &EntryKey, last_failed_at: i64) -> u64 {
    let mut hasher = DefaultHasher::new();
    (table, &key.pk, &key.sk, last_failed_at).hash(&mut hasher);
    hasher.finish()
}

/// Returns whether messages are from a FIFO queue, or from an outbox table that has events for a FIFO destination.
fn is_fifo(system: &System, source: &str) -> bool {
    // Queues are by far more frequent, and parsing the routes takes time.
    source.is_fifo() || !source.is_arn() && system.routes(source).all().any(Destination::is_fifo)
}

/// Returns the shortest id that finds the message again: the event's id, source and id, or the id of the SQS message.
pub(crate) fn id(system: &System, summary: &Summary) -> String {
    let Some(key) = &summary.event_key else { return summary.message_id.clone() };
    let id = key.split_once('#').map_or(key.as_str(), |(_, id)| id);
    if !id.contains('#') && system.event_keys(id).contains(key) { id.to_owned() } else { key.clone() }
}

/// Finds the messages of an event, or the message with this SQS id. The fast way needs a known source, and otherwise the
/// whole quarantine is read.
pub(crate) async fn find(
    aws: &Aws,
    system: &System,
    text: &str,
    consumer: Option<&str>,
) -> Result<Vec<(String, Summary)>, Failure> {
    Ok(find_each(aws, system, &[text], consumer).await?.concat())
}

/// Does what [`find`] does for each id, but reads the whole quarantine at most once.
pub(crate) async fn find_each(
    aws: &Aws,
    system: &System,
    ids: &[&str],
    consumer: Option<&str>,
) -> Result<Vec<Vec<(String, Summary)>>, Failure> {
    let mut found = Vec::new();
    for id in ids {
        found.push(find_by_key(aws, system, id, consumer).await?);
    }
    let mut open: Vec<_> = ids.iter().copied().zip(&mut found).filter(|(_, found)| found.is_empty()).collect();
    if !open.is_empty() {
        let add = |table: &str, entry: Summary| {
            for (text, found) in &mut open {
                let is_key = |key: &str| key == *text || key.split_once('#').is_some_and(|(_, id)| id == *text);
                if entry.message_id == *text || entry.event_key.as_deref().is_some_and(is_key) {
                    found.push((table.to_owned(), entry.clone()));
                }
            }
        };
        read(aws, system, consumer, usize::MAX, add).await?;
    }
    Ok(found)
}

async fn find_by_key(
    aws: &Aws,
    system: &System,
    text: &str,
    consumer: Option<&str>,
) -> Result<Vec<(String, Summary)>, Failure> {
    let (keys, mut lookups) = (system.event_keys(text), Vec::new());
    let functions = system.functions.iter().filter(|one| consumer.is_none_or(|consumer| consumer == one.owner()));
    let partitions = Partitions::scan(aws, system, &keys, functions.clone().count()).await;
    for function in functions {
        let Some(table) = function.setting(Setting::QuarantineTable) else { continue };
        let messages = function.queues().map(|mapping| format!("{}#{text}", mapping.source));
        let keys = keys.iter().cloned().chain(messages).filter(|key| partitions.may_have(function.owner(), key));
        lookups.extend(keys.map(|key| (table.to_owned(), function.owner().to_owned(), key)));
    }
    let found = stream::iter(lookups).map(|(table, owner, key)| async move {
        let quarantine = Quarantine::new(aws.database.clone(), table.as_str());
        let entries = quarantine.find(&owner, &key).await?;
        Ok::<_, Failure>(entries.into_iter().map(|entry| (table.clone(), entry)).collect::<Vec<_>>())
    });
    let mut found: Vec<_> = found.buffered(CONCURRENT_REQUESTS).try_concat().await?;
    // Every source leads to a message of stored format 1.
    let mut seen = BTreeSet::new();
    found.retain(|(table, entry)| seen.insert([table, &entry.key.pk, &entry.key.sk].map(String::clone)));
    Ok(found)
}

/// Passes each message of the system or of one owner to `found`, with its table. Returns whether `max_rows` of each table
/// were enough.
pub(crate) async fn read(
    aws: &Aws,
    system: &System,
    owner: Option<&str>,
    max_rows: usize,
    mut found: impl FnMut(&str, Summary),
) -> Result<bool, Failure> {
    let mut is_complete = true;
    for (table, quarantine) in system.quarantines(aws) {
        let unread = || Failure::of(format!("read the quarantine {table}"));
        let mut reader = reader(aws, &table, owner, max_rows);
        while let Some(rows) = reader.next().await.map_err(unread())? {
            quarantine.summaries_of(rows).await.map_err(unread())?.into_iter().for_each(|entry| found(&table, entry));
        }
        is_complete &= reader.is_complete();
    }
    Ok(is_complete)
}

/// Returns the reader of a table's messages. Those of one owner come in order of their last failure.
pub(crate) fn reader<'a>(aws: &'a Aws, table: &'a str, owner: Option<&'a str>, max_rows: usize) -> Reader<'a> {
    let reader = owner.map_or_else(|| Reader::scan(aws, table), |owner| Reader::query(aws, table, "owner", owner));
    reader.index(Some("by_owner")).max_rows(max_rows).showing("messages in quarantine")
}
