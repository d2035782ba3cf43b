//! Writes and reads items as plain Rust values.

use std::any::type_name;
use std::collections::HashMap;

use aws_sdk_dynamodb::types::AttributeValue;
use oncebox::dynamodb::{Item, from_item, to_item};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::MemoryStore;
use super::key::KeyValue;
use super::value::without_binary;

impl MemoryStore {
    /// Puts a struct, a map or a `json!` object as an item. A key that is a list of bytes becomes binary.
    ///
    /// # Panics
    /// Panics if the table does not exist or the item is invalid.
    #[track_caller]
    pub fn put_value(&self, table: &str, value: impl Serialize) {
        match to_item(&value) {
            Ok(item) => self.put_with_binary_keys(table, item),
            Err(error) => panic!("{error}"),
        }
    }

    #[track_caller]
    fn put_with_binary_keys(&self, table: &str, mut item: Item) {
        for name in self.with(table, |table| table.key_names().cloned().collect::<Vec<_>>()) {
            if let Some(KeyValue::Binary(bytes)) = item.get(&name).and_then(|value| KeyValue::lookup(value, None)) {
                item.insert(name, AttributeValue::B(bytes.into()));
            }
        }
        self.put_item(table, item);
    }

    /// Reads an item as a struct or a `serde_json::Value`. `key` is the value of the partition key, or a pair of
    /// partition key and sort key.
    ///
    /// # Panics
    /// Panics if the table does not exist, the key does not fit it, or the item is no `T`.
    ///
    /// # Examples
    /// ```
    /// use oncebox_testing::MemoryStore;
    /// use serde_json::{Value, json};
    ///
    /// let store = MemoryStore::new().table("scores", ["player", "round"]);
    /// store.put_value("scores", json!({ "player": "ada", "round": 2, "points": 70 }));
    /// assert_eq!(store.value::<Value>("scores", ("ada", 2)).unwrap()["points"], 70);
    /// ```
    #[must_use]
    #[track_caller]
    pub fn value<T: DeserializeOwned>(&self, table: &str, key: impl Serialize) -> Option<T> {
        Some(read(table, self.find(table, key)?))
    }

    /// Reads all items of a table in the order of their keys.
    ///
    /// # Panics
    /// Panics if the table does not exist, or an item is no `T`.
    #[must_use]
    #[track_caller]
    pub fn values<T: DeserializeOwned>(&self, table: &str) -> Vec<T> {
        self.items(table).into_iter().map(|item| read(table, item)).collect()
    }

    #[track_caller]
    pub(crate) fn find(&self, table: &str, key: impl Serialize) -> Option<Item> {
        let key = to_item(&HashMap::from([("key", key)])).ok().and_then(|mut item| item.remove("key"));
        let key = key.expect("the key cannot be serialised");
        self.with(table, |table| match key {
            AttributeValue::L(values) if table.has_sort_key() => table.find(&values).cloned(),
            // `["a-1"]`, as for `item`. A list of numbers is a binary key.
            AttributeValue::L(values) if values.iter().any(|value| !value.is_n()) => table.find(&values).cloned(),
            value => table.find(&[value]).cloned(),
        })
    }
}

#[track_caller]
fn read<T: DeserializeOwned>(table: &str, item: Item) -> T {
    // JSON has no binary values, so they become lists of bytes where `T` does not take them as they are.
    let as_lists = || item.iter().map(|(name, value)| (name.clone(), without_binary(value))).collect::<Item>();
    match from_item(&item).or_else(|_| from_item(&as_lists())) {
        Ok(value) => value,
        Err(error) => panic!("an item of {table} is no {}: {error}; it is {item:?}", type_name::<T>()),
    }
}
