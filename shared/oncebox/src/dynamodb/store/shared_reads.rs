//! Sends the reads that the records of a batch start at the same time as one `BatchGetItem`.
//!
//! Each read gets in line and yields once. The first to continue sends the whole line, so the request starts after each of
//! its reads, and is as consistent as theirs. A read without an answer is sent alone, which gives it its own retries and
//! its own error.
//!
//! `TransactGetItems` would need no further permission, but twice the read units.

use std::collections::HashMap;
use std::sync::Mutex;

use aws_sdk_dynamodb::Client;
use aws_sdk_dynamodb::error::ProvideErrorMetadata;
use aws_sdk_dynamodb::types::KeysAndAttributes;
use futures::future::join_all;
use tokio::sync::oneshot;

use super::Item;
use crate::support::sync::lock;

/// Keys in one request (`BatchGetItem` in the DynamoDB API reference).
const MAX_KEYS: usize = 100;

tokio::task_local! {
    /// Set for reads of the consumer's own rows, because the templates allow `BatchGetItem` only for those.
    static CAN_SHARE: ();
}

/// Lets the reads of `work` share requests with others. Their keys must be strings.
pub(crate) fn sharing_reads<F: Future>(work: F) -> impl Future<Output = F::Output> {
    CAN_SHARE.scope((), work)
}

/// The reads that wait, by table.
#[derive(Default, derive_more::Debug)]
pub(super) struct SharedReads(#[debug(skip)] Mutex<HashMap<String, ReadQueue>>);

#[derive(Default)]
struct ReadQueue {
    reads: Vec<QueuedRead>,
    /// Whether the role lacks the permission for `BatchGetItem`.
    is_denied: bool,
}

struct QueuedRead {
    key: Item,
    answer: oneshot::Sender<Option<Item>>,
}

impl SharedReads {
    /// Returns the result of a read, or `None` if it must be sent alone.
    pub(super) async fn get(&self, client: &Client, table: &str, key: &Item) -> Option<Option<Item>> {
        CAN_SHARE.try_get().ok()?;
        let (answer, answered) = oneshot::channel();
        {
            let mut lines = lock(&self.0);
            let line = Some(lines.entry(table.to_owned()).or_default()).filter(|line| !line.is_denied)?;
            line.reads.push(QueuedRead { key: key.clone(), answer });
        }
        tokio::task::yield_now().await;
        let mut reads = std::mem::take(&mut lock(&self.0).get_mut(table)?.reads);
        reads.retain(|read| !read.answer.is_closed());
        let mut requests = Vec::new();
        while reads.len() > 1 {
            let reads = reads.drain(..reads.len().min(MAX_KEYS)).collect();
            requests.push(Box::pin(self.send(client, table, reads)));
        }
        drop(reads);
        join_all(requests).await;
        answered.await.ok()
    }

    /// Answers the reads that DynamoDB has processed.
    async fn send(&self, client: &Client, table: &str, reads: Vec<QueuedRead>) {
        let keys = reads.iter().map(|read| read.key.clone()).collect();
        let Ok(keys) = KeysAndAttributes::builder().set_keys(Some(keys)).consistent_read(true).build() else { return };
        let response = match client.batch_get_item().request_items(table, keys).send().await {
            Ok(response) => response,
            Err(error) if error.code() == Some("AccessDeniedException") => {
                tracing::info!(table, "redelivered messages need fewer requests if you allow dynamodb:BatchGetItem");
                lock(&self.0).entry(table.to_owned()).or_default().is_denied = true;
                return;
            }
            Err(_) => return,
        };
        // The request has one table, which the setting can name by its ARN.
        let Some(items) = response.responses else { return };
        let mut items: Vec<Item> = items.into_values().flatten().collect();
        let unprocessed = response.unprocessed_keys.unwrap_or_default();
        for QueuedRead { key, answer } in reads {
            if !unprocessed.values().any(|left| left.keys.contains(&key)) {
                let position =
                    items.iter().position(|item| key.iter().all(|(name, value)| item.get(name) == Some(value)));
                _ = answer.send(position.map(|position| items.swap_remove(position)));
            }
        }
    }
}
