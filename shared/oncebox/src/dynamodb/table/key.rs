//! Converts a Rust value to the key of a table.

use aws_sdk_dynamodb::primitives::Blob;
use aws_sdk_dynamodb::types::AttributeValue;

use super::value::attribute::IntoAttribute;
use crate::dynamodb::store::Item;
use crate::dynamodb::store::schema::Schema;

/// Bytes of the keys (DynamoDB quotas, "Partition keys and sort keys").
const MAX_PARTITION_KEY: usize = 2048;
pub(super) const MAX_SORT_KEY: usize = 1024;

/// The `code` of a `StoreError` for a key that no item can have.
pub(crate) const INVALID_KEY: &str = "key";

impl Schema {
    pub(super) fn key<M>(&self, key: impl IntoAttribute<M>) -> Result<Item, String> {
        let parts = match (key.into_attribute().map_err(|problem| format!("the key {problem}"))?, &self.sort_key) {
            (AttributeValue::M(item), _) => return self.key_of(&item),
            (AttributeValue::L(pair), Some(_)) if pair.len() == 2 => pair,
            (_, Some(sort_key)) => {
                return Err(format!(
                    "the table has the keys {:?} and {sort_key:?}; pass both as a pair",
                    self.partition_key
                ));
            }
            (AttributeValue::L(parts), None) if !parts.iter().all(AttributeValue::is_n) => {
                return Err(format!(
                    "the key has several parts, but the table has only {:?}; if the table has a sort key, name it too",
                    self.partition_key
                ));
            }
            (single, None) => vec![single],
        };
        self.key_names().zip(parts).map(|(name, value)| self.key_attribute(name, value)).collect()
    }

    pub(super) fn key_of(&self, item: &Item) -> Result<Item, String> {
        let attribute = |name| match item.get(name) {
            Some(value) => self.key_attribute(name, value.clone()),
            None => Err(format!(
                "the value has no field {name:?}, which is a key of the table; add it, or correct the table's keys"
            )),
        };
        self.key_names().map(attribute).collect()
    }

    pub(super) fn key_attribute(&self, name: &str, value: AttributeValue) -> Result<(String, AttributeValue), String> {
        // Serde writes bytes as a list of numbers, and a list cannot be a key.
        let byte = |value: &AttributeValue| value.as_n().ok()?.parse::<u8>().ok();
        let bytes = value.as_l().ok().and_then(|list| list.iter().map(byte).collect::<Option<Vec<_>>>());
        let value = bytes.map_or(value, |bytes| AttributeValue::B(Blob::new(bytes)));
        let length = match &value {
            AttributeValue::S(text) | AttributeValue::N(text) => Some(text.len()),
            AttributeValue::B(bytes) => Some(bytes.as_ref().len()),
            _ => None,
        };
        let longest = if name == self.partition_key { MAX_PARTITION_KEY } else { MAX_SORT_KEY };
        let problem = match length {
            Some(0) => "is empty, which DynamoDB does not allow",
            Some(length) if length > longest => {
                &format!("has {length} bytes, and DynamoDB allows {longest}; use a shorter one, such as a hash")
            }
            Some(_) => return Ok((name.to_owned(), value)),
            None if value.is_null() => "is None; pass a string, a number or bytes",
            None if value.is_l() && self.sort_key.is_none() => "is a list; if the table has a sort key, name it too",
            None => "is not a string, a number or bytes; convert it to one of these",
        };
        Err(format!("the key {name:?} {problem}"))
    }
}
