use oncebox::{dynamodb::Write, prelude::*};
use serde::{Deserialize, Serialize};

/// A row of the publisher, or an item of the view. A tombstone has only `sku` and `version`.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Product {
    pub sku: String,
    /// A row that was written without a version counts as 0.
    #[serde(default)]
    pub version: u64,
    pub name: Option<String>,
    pub category: Option<String>,
}

impl Product {
    pub fn tombstone(sku: &str, version: u64) -> Self {
        Self { sku: sku.to_owned(), version, ..Self::default() }
    }

    pub fn is_deleted(&self) -> bool {
        self.name.is_none()
    }

    pub fn write_to(&self, table: &Table) -> Write {
        // The compiler reports a new field here. Without its write, it would outlast a deletion.
        let Self { sku, version, name, category } = self;
        let write = table.item(sku).set("version", version);
        let write = set_or_remove(write, "name", name);
        set_or_remove(write, "category", category)
    }
}

/// `set` would store `None` as `NULL`, which DynamoDB refuses in the key of an index.
fn set_or_remove(write: Write, attribute: &str, value: &Option<impl Serialize>) -> Write {
    match value {
        Some(value) => write.set(attribute, value),
        None => write.remove(attribute),
    }
}
