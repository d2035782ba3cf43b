//! Finds out with few requests under which keys a table has rows.
//!
//! A key contains the consumer and the source. Looking up an id alone would need a request for each pair of them. Where the
//! requests here fail, every key counts as occupied, so that its own lookup finds the row or names the error.

use std::collections::BTreeSet;

use aws_sdk_dynamodb::types::{AttributeValue, KeysAndAttributes};
use futures::stream::{self, StreamExt, TryStreamExt};
use oncebox::dynamodb::Item;

use super::inbox;
use super::reader::Reader;
use crate::aws::Aws;
use crate::deployment::system::{CONCURRENT_REQUESTS, Function, Setting, System};
use crate::failure::Failure;

/// The limit of `BatchGetItem`.
const BATCH_KEYS: usize = 100;
/// Rows of the quarantine that are scanned in about the time of one round of lookups.
const PAGE_ROWS: usize = 1000;

/// Returns the event keys that the inbox of a function may have.
pub(crate) async fn in_inbox<'k>(aws: &Aws, function: &Function, keys: &'k [String]) -> Vec<&'k String> {
    let Some(table) = function.setting(Setting::InboxTable) else { return Vec::new() };
    if function.setting(Setting::Format1InboxTable).is_some()
        || matches!(function.setting(Setting::InboxLayout), Some("both" | "spread"))
    {
        return keys.iter().collect();
    }
    let partition_key = function.setting(Setting::InboxPartitionKey).unwrap_or("pk");
    let sort_key = function.setting(Setting::InboxSortKey).map(|name| (name, "INBOX"));
    Rows { aws, table, partition_key, sort_key, owner: function.owner() }.occupied(keys).await
}

/// Returns the event keys that the inbox of a function does have.
pub(crate) async fn applied<'k>(
    aws: &Aws,
    function: &Function,
    keys: &'k [String],
) -> Result<BTreeSet<&'k String>, Failure> {
    let rows = stream::iter(in_inbox(aws, function, keys).await)
        .map(async |key| Ok::<_, Failure>(inbox::applied(aws, function, key).await?.map(|_| key)));
    let found: Vec<Option<&String>> = rows.buffered(CONCURRENT_REQUESTS).try_collect().await?;
    Ok(found.into_iter().flatten().collect())
}

/// Returns the event keys for which a function may have a pending call.
pub(crate) async fn in_pending_calls<'k>(aws: &Aws, function: &Function, keys: &'k [String]) -> Vec<&'k String> {
    let Some(table) = function.setting(Setting::PendingCallsTable) else { return Vec::new() };
    Rows { aws, table, partition_key: "pk", sort_key: None, owner: function.owner() }.occupied(keys).await
}

/// The rows of one function in a table that has one row for an event.
struct Rows<'a> {
    aws: &'a Aws,
    table: &'a str,
    partition_key: &'a str,
    /// Its name and its value.
    sort_key: Option<(&'a str, &'a str)>,
    owner: &'a str,
}

impl Rows<'_> {
    async fn occupied<'k>(&self, keys: &'k [String]) -> Vec<&'k String> {
        let mut occupied = Vec::new();
        for keys in keys.chunks(BATCH_KEYS) {
            let rows = if keys.len() > 1 { self.read(keys).await } else { None };
            occupied.extend(keys.iter().filter(|key| {
                let key = self.item_key(key);
                let has_key = |row: &Item| row.get(self.partition_key) == key.get(self.partition_key);
                rows.as_ref().is_none_or(|rows| rows.iter().any(has_key))
            }));
        }
        occupied
    }

    /// Returns the rows, and the keys that DynamoDB has not read.
    async fn read(&self, keys: &[String]) -> Option<Vec<Item>> {
        let batch = KeysAndAttributes::builder()
            .set_keys(Some(keys.iter().map(|key| self.item_key(key)).collect()))
            .projection_expression("#pk")
            .expression_attribute_names("#pk", self.partition_key)
            .consistent_read(true);
        let response =
            self.aws.dynamodb.batch_get_item().request_items(self.table, batch.build().ok()?).send().await.ok()?;
        let unread = response.unprocessed_keys.into_iter().flatten().flat_map(|(_, batch)| batch.keys);
        Some(response.responses?.into_values().flatten().chain(unread).collect())
    }

    fn item_key(&self, key: &str) -> Item {
        let pk = format!("{}#{key}", self.owner);
        let parts = [(self.partition_key, &*pk)].into_iter().chain(self.sort_key);
        parts.map(|(name, value)| (name.to_owned(), AttributeValue::S(value.to_owned()))).collect()
    }
}

/// The partitions of the quarantine in which some ids have a message or a recorded action.
#[derive(Debug, Default)]
pub(crate) struct Partitions {
    searched: BTreeSet<String>,
    found: BTreeSet<String>,
}

impl Partitions {
    /// Scans the keys of the quarantine, as long as this is faster than looking up `keys` for a number of functions.
    pub(crate) async fn scan(aws: &Aws, system: &System, keys: &[String], functions: usize) -> Self {
        let mut partitions = Self { searched: keys.iter().map(|key| id(key)).collect(), ..Self::default() };
        let mut rows_left = keys.len() * functions / CONCURRENT_REQUESTS * PAGE_ROWS;
        for table in system.values(Setting::QuarantineTable) {
            let mut reader = Reader::scan(aws, table).keys_only().max_rows(rows_left).showing("keys in quarantine");
            while let Ok(Some(rows)) = reader.next().await {
                let keys = rows.iter().filter_map(|row| row.get("pk")?.as_s().ok());
                partitions.found.extend(keys.filter(|pk| partitions.searched.contains(&id(pk))).cloned());
            }
            if !reader.is_complete() {
                return Self::default();
            }
            rows_left = rows_left.saturating_sub(reader.rows_read());
        }
        partitions
    }

    pub(crate) fn may_have(&self, owner: &str, key: &str) -> bool {
        let id = id(key);
        // In stored format 1, a UUID is a key without its source.
        let partitions = [format!("{owner}#{key}"), format!("audit#{owner}#{key}"), format!("{owner}#{id}")];
        !self.searched.contains(&id) || partitions.iter().any(|pk| self.found.contains(pk))
    }
}

/// Returns the end of a key, which is the same for every owner and source.
fn id(key: &str) -> String {
    key.rsplit('#').next().unwrap_or(key).to_ascii_lowercase()
}
