use oncebox::{dynamodb::Write, prelude::*};
use serde::{Deserialize, Serialize};
use serde_dynamo::string_set::StringSet;
use serde_json::{Map, Value};
use std::collections::BTreeSet;

/// A row of the publisher, or an item of the view. A tombstone has only `sku` and `version`.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Product {
    pub sku: String,
    /// A row that was written without a version counts as 0.
    #[serde(default)]
    pub version: u64,
    pub name: Option<String>,
    pub category: Option<String>,
    /// Unlike a `HashSet` or a `Vec`, this gives a set the same order after every read.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub tags: BTreeSet<String>,
}

impl Product {
    /// Returns `None` for a row of another kind. In this table, only those rows have a `kind`.
    pub fn from_row(mut row: Map<String, Value>) -> Result<Option<Self>, HandlerError> {
        row.retain(|_, value| !value.is_null());
        if row.contains_key("kind") {
            return Ok(None);
        }
        // Serde's own error would quote a value.
        let row = Value::Object(row);
        Self::deserialize(&row).map(Some).map_err(|_| {
            let problem = "does not fit Product; correct the row or the struct";
            HandlerError::transient(format!("the row {} {problem}", row["sku"]))
        })
    }

    /// Returns `None` for a row of another kind, and a tombstone if there is no row.
    pub async fn read(
        sku: &str,
        reads: &Reads,
        table: &Table,
    ) -> Result<Option<Self>, HandlerError> {
        match reads.get_item(table, sku).await? {
            Some(row) => Self::from_row(row),
            None => Ok(Some(Self::tombstone(sku, 0))),
        }
    }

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
        // Without `StringSet`, `set` would store a list. DynamoDB refuses an empty set.
        let tags = (!self.tags.is_empty()).then_some(StringSet(&self.tags));
        let write = table.item(&self.sku).set("version", self.version);
        let write = set_or_remove(write, "name", &self.name);
        let write = set_or_remove(write, "category", &self.category);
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
