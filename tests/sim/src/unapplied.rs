//! Applies the items of a committed transaction one by one, as in Idziorek et al., "Distributed Transactions at Scale in Amazon
//! DynamoDB" (USENIX ATC 2023).
//!
//! The world's tables have a transaction from its commit on. Until an item is applied, the transaction holds it, and a plain read
//! returns its old version without waiting.

use std::collections::BTreeMap;
use std::time::Duration;

use aws_sdk_dynamodb::types::TransactWriteItem;
use futures::FutureExt;
use oncebox::dynamodb::{Item, Store, WriteError};
use oncebox_testing::MemoryStore;
use tokio::time::{Instant, sleep_until};

use crate::conflicts::{address_of, item_name};
use crate::world::{World, lock};

/// Returns for each action of a transaction how many milliseconds after the commit it is applied.
pub type Lateness = Box<dyn Fn(&[TransactWriteItem]) -> Vec<u64> + Send>;

/// The old versions of the items that are committed and not applied, by the names of the items.
#[derive(Debug, Default)]
pub(crate) struct Unapplied(BTreeMap<String, OldItem>);

#[derive(Debug)]
struct OldItem {
    table: String,
    key: Item,
    item: Option<Item>,
}

/// Lets the items of most transactions be up to 5 ms late, and those of one in ten up to 200 ms.
pub(crate) fn usual_lateness(actions: &[TransactWriteItem]) -> Vec<u64> {
    let spread = if fastrand::u8(..10) == 0 { 200 } else { 5 };
    actions.iter().map(|_| fastrand::u64(..=spread)).collect()
}

impl World {
    /// Commits a transaction that holds its `items`, and releases each when it is applied.
    pub(crate) async fn commit(
        &self,
        actions: Vec<TransactWriteItem>,
        items: &[String],
        token: &str,
    ) -> Result<(), WriteError> {
        let lateness = lock(&self.lateness).as_ref().map(|lateness| lateness(&actions)).unwrap_or_default();
        let old = |((late, name), action): ((u64, &String), _)| (late, name.clone(), self.old_item(action));
        let late = lateness.into_iter().zip(items).zip(&actions).filter(|((late, _), _)| *late > 0);
        let mut late = Vec::from_iter(late.map(old));

        let has_events = actions.iter().any(|action| action.put().is_some_and(|put| put.table_name == "outbox"));
        let wake_stream = || {
            if has_events {
                self.outbox_written.notify_one();
            }
        };

        let result = self.tables.transact(actions, token).await;
        late.retain(|_| result.is_ok());
        late.sort_by_key(|(late, ..)| *late);
        let (start, mut times) = (Instant::now(), Vec::new());
        for (late, name, old) in late {
            times.push((start + Duration::from_millis(late), name.clone()));
            lock(&self.unapplied).0.insert(name, old);
        }
        for item in items.iter().filter(|item| times.iter().all(|(_, late)| late != *item)) {
            lock(&self.transactions).release(item);
        }
        wake_stream();
        for (time, item) in times {
            sleep_until(time).await;
            lock(&self.unapplied).0.remove(&item);
            lock(&self.transactions).release(&item);
            wake_stream();
        }
        lock(&self.transactions).end(token);
        result
    }

    /// Returns the tables as a strongly consistent read sees the items of `table` whose key `is_read`.
    pub(crate) fn applied(&self, table: &str, is_read: impl Fn(&Item) -> bool) -> MemoryStore {
        let unapplied = &lock(&self.unapplied).0;
        let old = Vec::from_iter(unapplied.values().filter(|old| old.table == table && is_read(&old.key)));
        let Some(first) = old.first() else { return self.tables.clone() };
        let copy = match first.key.len() {
            1 => MemoryStore::new().table(table, [first.key.keys().next().unwrap().as_str()]),
            _ => MemoryStore::new().table(table, ["pk", "sk"]),
        };
        let others = self.tables.items(table).into_iter();
        let others = others.filter(|item| is_read(item) && !unapplied.contains_key(&item_name(table, item)));
        others.chain(old.iter().filter_map(|old| old.item.clone())).for_each(|item| copy.put_item(table, item));
        copy
    }

    /// Returns the old version of an item that is not applied.
    pub(crate) fn unapplied_item(&self, table: &str, key: &Item) -> Option<Option<Item>> {
        lock(&self.unapplied).0.get(&item_name(table, key)).map(|old| old.item.clone())
    }

    fn old_item(&self, action: &TransactWriteItem) -> OldItem {
        let (table, item) = address_of(action);
        let names: &[&str] = if item.contains_key("pk") { &["pk", "sk"] } else { &["id"] };
        let key = Item::from_iter(names.iter().filter_map(|name| Some(((*name).to_owned(), item.get(*name)?.clone()))));
        // With an invalid key, the transaction fails too.
        let item = self.tables.get(table, key.clone()).now_or_never().unwrap().unwrap_or_default();
        OldItem { table: table.to_owned(), key, item }
    }
}
