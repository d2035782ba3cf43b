//! What a `Table` knows about its table. Both its writes and the reads of a run keep it.

use std::sync::Arc;

use aws_sdk_dynamodb::types::AttributeValue;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Schema {
    pub(super) name: String,
    pub(super) partition_key: String,
    pub(super) sort_key: Option<String>,
    /// Whether every write can fold, and not only additions.
    pub(super) folds: bool,
    /// Whether its reads must hold at the commit.
    pub(super) is_checked: bool,
    /// What `guarded_by` has named, or what is wrong with its arguments.
    pub(super) parent: Option<Result<Parent, String>>,
}

/// The items that count the changes of a table's rows, one for each partition key.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Parent {
    pub(super) table: Arc<Schema>,
    /// The sort key of every parent, if their table has one.
    pub(super) sort_value: Option<AttributeValue>,
    /// The name of the attribute that counts.
    pub(super) number: String,
}

// The SDK stores numbers as text, so every value equals itself.
impl Eq for Parent {}

impl Schema {
    pub(super) fn key_names(&self) -> impl Iterator<Item = &str> {
        std::iter::once(self.partition_key.as_str()).chain(self.sort_key.as_deref())
    }
}
