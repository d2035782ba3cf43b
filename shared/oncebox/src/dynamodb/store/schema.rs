//! What a `Table` knows about its table. Both its writes and the reads of a run keep it.

use std::borrow::Cow;
use std::sync::Arc;

use aws_sdk_dynamodb::types::AttributeValue;

use super::Item;

/// The attribute in which a parent names the rows of its last commit. The code of users never gets it.
pub(crate) const LAST_ROWS: &str = "oncebox_last_rows";

/// Returns an item without [`LAST_ROWS`].
pub(crate) fn for_user(mut item: Item) -> Item {
    item.remove(LAST_ROWS);
    item
}

/// Like [`for_user`], but copies the item only if it has the attribute.
pub(crate) fn user_view(item: &Item) -> Cow<'_, Item> {
    if item.contains_key(LAST_ROWS) { Cow::Owned(for_user(item.clone())) } else { Cow::Borrowed(item) }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Schema {
    pub(crate) name: String,
    pub(crate) partition_key: String,
    pub(crate) sort_key: Option<String>,
    /// Whether every write can fold, and not only additions.
    pub(crate) folds: bool,
    /// Whether its reads must hold at the commit.
    pub(crate) is_checked: bool,
    /// What `guarded_by` has named, or what is wrong with its arguments.
    pub(crate) parent: Option<Result<Parent, String>>,
}

/// The items that count the changes of a table's rows, one for each partition key.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Parent {
    pub(crate) table: Arc<Schema>,
    /// The sort key of every parent, if their table has one.
    pub(crate) sort_value: Option<AttributeValue>,
    /// The name of the attribute that counts.
    pub(crate) number: String,
}

// The SDK stores numbers as text, so every value equals itself.
impl Eq for Parent {}

impl Schema {
    pub(crate) fn key_names(&self) -> impl Iterator<Item = &str> {
        std::iter::once(self.partition_key.as_str()).chain(self.sort_key.as_deref())
    }
}
