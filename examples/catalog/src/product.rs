use oncebox::{dynamodb::Write, prelude::*};
use serde::{Deserialize, Deserializer, Serialize};
use serde_dynamo::string_set::StringSet;
use std::collections::BTreeSet;

/// A row of the publisher, or an item of the view. A tombstone has only `sku` and `version`.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Product {
    pub sku: String,
    /// A row that was written without a version counts as 0.
    #[serde(default, deserialize_with = "null_as_default")]
    pub version: u64,
    pub name: Option<String>,
    pub category: Option<String>,
    /// Unlike a `HashSet` or a `Vec`, this gives a set the same order after every read.
    #[serde(default, deserialize_with = "null_as_default")]
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub tags: BTreeSet<String>,
}

impl Product {
    pub fn tombstone(sku: &str, version: u64) -> Self {
        Self {
            sku: sku.to_owned(),
            version,
            ..Self::default()
        }
    }

    pub fn is_deleted(&self) -> bool {
        self.name.is_none()
    }

    pub fn write_to(&self, table: &Table) -> Write {
        // The compiler reports a new field here. Without its write, it would outlast a deletion.
        let Self {
            sku,
            version,
            name,
            category,
            tags,
        } = self;
        // Without `StringSet`, `set` would store a list. DynamoDB refuses an empty set.
        let tags = (!tags.is_empty()).then_some(StringSet(tags));
        let write = table.item(sku).set("version", version);
        let write = set_or_remove(write, "name", name);
        let write = set_or_remove(write, "category", category);
        set_or_remove(write, "tags", &tags)
    }
}

/// `set` would store `None` as `NULL`, which DynamoDB refuses in the key of an index.
fn set_or_remove(write: Write, attribute: &str, value: &Option<impl Serialize>) -> Write {
    match value {
        Some(value) => write.set(attribute, value),
        None => write.remove(attribute),
    }
}

/// Accepts `NULL` too. `#[serde(default)]` alone accepts only a missing attribute.
fn null_as_default<'de, D: Deserializer<'de>, T: Default + Deserialize<'de>>(
    value: D,
) -> Result<T, D::Error> {
    Option::deserialize(value).map(Option::unwrap_or_default)
}
