//! The write units of requests, and DynamoDB's limit for one item or one partition of an index ("Partitions and data distribution").

use std::collections::HashMap;

use aws_sdk_dynamodb::types::TransactWriteItem;
use oncebox::dynamodb::Item;
use oncebox_testing::MemoryStore;

use crate::audit::{integer, string};
use crate::world::TIMERS;

/// The library's estimate of an item's size, which is not public.
#[path = "../../../shared/oncebox/src/dynamodb/store/limits.rs"]
#[expect(dead_code, reason = "the rest checks transactions")]
mod limits;

/// The write units that one item takes in a second, and at once after a quiet second.
const UNITS_PER_SECOND: u64 = 1000;
const BYTES_PER_UNIT: usize = 1024;

#[derive(Debug, Default)]
pub(crate) struct WriteUnits {
    /// All units so far, including those of cancelled transactions.
    pub(crate) billed: u64,
    pub(crate) never_throttles: bool,
    /// The time until which each updated item has used its units, in milliseconds.
    used_until: HashMap<String, u64>,
}

impl WriteUnits {
    /// Bills a request, or returns the position of an item that has no units left. Only updates, partitions and the
    /// items of the handlers are limited, because no other item is written often.
    pub(crate) fn charge(&mut self, writes: &[(&str, u64, bool)], now: u64) -> Result<(), usize> {
        let until = |used: &HashMap<String, u64>, item: &str, units: u64| {
            used.get(item).map_or(now, |until| now.max(*until)) + units * 1000 / UNITS_PER_SECOND
        };
        let is_throttled = |(item, units, is_update): &(&str, u64, bool)| {
            *is_update && !self.never_throttles && until(&self.used_until, item, *units) > now + 1000
        };
        if let Some(position) = writes.iter().position(is_throttled) {
            return Err(position);
        }
        for (item, units, is_update) in writes {
            self.billed += units;
            if *is_update {
                self.used_until.insert((*item).to_owned(), until(&self.used_until, item, *units));
            }
        }
        Ok(())
    }
}

/// Returns the units of an action in a transaction, which are twice those of a single write.
pub(crate) fn transaction_units(tables: &MemoryStore, action: &TransactWriteItem) -> u64 {
    2 * match (action.put(), action.update()) {
        (Some(put), _) => units(put.item()),
        (_, Some(update)) => update_units(tables, update.table_name(), update.key()),
        _ => 1,
    }
}

/// An update costs as much as its whole item.
pub(crate) fn update_units(tables: &MemoryStore, table: &str, key: &Item) -> u64 {
    let id = key.get("id").and_then(|id| id.as_s().ok());
    id.and_then(|id| tables.item(table, [id])).map_or(1, |item| units(&item))
}

pub(crate) fn units(item: &Item) -> u64 {
    limits::item_bytes(item).div_ceil(BYTES_PER_UNIT).max(1) as u64
}

/// Returns the partition of the index `due` that an action writes, if it deletes or puts a timer.
pub(crate) fn index_partition(tables: &MemoryStore, action: &TransactWriteItem) -> Option<String> {
    let (table, attributes) = crate::conflicts::address_of(action);
    if table != TIMERS || action.condition_check.is_some() {
        return None;
    }
    // Fired rows and marks are outside the index.
    let shard = |row: &Item| row.contains_key("due_shard").then(|| integer(row, "due_shard"));
    let stored = || shard(&tables.item(TIMERS, ["pk", "sk"].map(|name| string(attributes, name)))?);
    Some(format!("due/{}", shard(attributes).or_else(stored)?))
}
