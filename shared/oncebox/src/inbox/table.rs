use std::collections::HashMap;
use std::sync::Arc;

use aws_sdk_dynamodb::error::BuildError;
use aws_sdk_dynamodb::types::builders::ConditionCheckBuilder;
use aws_sdk_dynamodb::types::{AttributeValue, ConditionCheck, Put, ReturnValuesOnConditionCheckFailure};

use super::format1::{self, Mirror};
use super::layout::{InboxLayout, Rows};
use super::row::{REFUSED_AT, RESPONSE, SORT_KEY_VALUE};
use crate::config::Reader;
use crate::dynamodb::store::attributes::{Attributes, number, string};
use crate::dynamodb::{Database, Item};

/// The table that has the inbox rows, with the names of its key and TTL attributes.
///
/// It can be a table of your own whose keys are strings. Each row has a partition key of its own, which begins with the
/// consumer's name and `#`. Its sort key is `INBOX`.
///
/// # Examples
/// ```
/// use oncebox::inbox::InboxTable;
///
/// let inbox = InboxTable::new("app").keys("PK", "SK").ttl("ttl");
/// # drop(inbox);
/// ```
#[derive(Debug, Clone, PartialEq, Eq)]
#[must_use]
pub struct InboxTable {
    name: Arc<str>,
    partition_key: Arc<str>,
    sort_key: Option<Arc<str>>,
    ttl: Arc<str>,
    replaces: Option<Arc<str>>,
    layout: InboxLayout,
}

impl InboxTable {
    /// Names a table with the partition key `pk`, no sort key, and the TTL attribute `expires_at`.
    pub fn new(name: impl Into<Arc<str>>) -> Self {
        Self {
            name: name.into(),
            partition_key: "pk".into(),
            sort_key: None,
            ttl: "expires_at".into(),
            replaces: None,
            layout: InboxLayout::Plain,
        }
    }

    /// Reads `INBOX_TABLE`, and the optional `INBOX_PARTITION_KEY`, `INBOX_SORT_KEY`, `INBOX_TTL_ATTRIBUTE`,
    /// `INBOX_LAYOUT` and `FORMAT_1_INBOX_TABLE`.
    pub fn read(reader: &mut Reader) -> Self {
        let usual = Self::new(reader.string("INBOX_TABLE"));
        let layout = reader.parse_or("INBOX_LAYOUT", usual.layout);
        let mut name = |setting: &str| reader.optional::<String>(setting).map(Arc::from);
        Self {
            name: usual.name,
            partition_key: name("INBOX_PARTITION_KEY").unwrap_or(usual.partition_key),
            sort_key: name("INBOX_SORT_KEY"),
            ttl: name("INBOX_TTL_ATTRIBUTE").unwrap_or(usual.ttl),
            replaces: name("FORMAT_1_INBOX_TABLE"),
            layout,
        }
    }

    /// Sets the name of the partition key, for a table without a sort key.
    pub fn key(self, partition_key: &str) -> Self {
        Self { partition_key: partition_key.into(), sort_key: None, ..self }
    }

    /// Sets the names of the partition key and of the sort key.
    pub fn keys(self, partition_key: &str, sort_key: &str) -> Self {
        Self { sort_key: Some(sort_key.into()), ..self.key(partition_key) }
    }

    /// Sets the name of the table's TTL attribute.
    pub fn ttl(self, attribute: &str) -> Self {
        Self { ttl: attribute.into(), ..self }
    }

    /// Chooses a layout that keeps the rows out of the table's indexes.
    pub fn layout(self, layout: InboxLayout) -> Self {
        Self { layout, ..self }
    }

    pub(super) fn rows(&self) -> Rows {
        let Self { name, partition_key, sort_key, layout, .. } = self.clone();
        Rows { layout, table: name, partition_key, sort_key }
    }

    /// Names an inbox of stored format 1 (keys `pk` and `sk`) that this table replaces. Every commit then writes to both,
    /// and a row in either makes the event a duplicate. Remove the old table after the inbox window has passed.
    ///
    /// It can be this table, if you name its sort key only after it was in use. Deployments with and without the name can
    /// then run side by side.
    ///
    /// Without this call, a consumer of a table with the keys `pk` and `sk` only reads the row of the other layout
    /// before each commit. That read is not atomic, and the consumer's role must allow `GetItem` for that row.
    pub fn replacing_format_1(self, old_table: impl Into<Arc<str>>) -> Self {
        Self { replaces: Some(old_table.into()), ..self }
    }

    /// Returns a database through which this table also has the rows of stored format 1.
    pub(crate) fn open(&self, database: &Database) -> Database {
        let database = &self.rows().open(database);
        let Self { name, partition_key, ttl, replaces, .. } = self.clone();
        match replaces.filter(|old_table| *old_table != name || self.sort_key.is_some()) {
            Some(old_table) => format1::mirror(database, &name, Mirror { old_table, partition_key, ttl }),
            None if (&*partition_key, self.sort_key.as_deref()) == ("pk", Some("sk")) => {
                format1::inbox(database, &name, true)
            }
            // Such a table has the user's items too, whose keys must never be translated.
            None if self.sort_key.is_some() => database.clone(),
            None => format1::inbox(database, &name, false),
        }
    }

    /// Returns the name of the table.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns another table with the same attribute names.
    pub(crate) fn with_name(&self, name: &str) -> Self {
        Self { name: name.into(), ..self.clone() }
    }

    /// Takes from `other` what this table leaves at its default.
    pub(crate) fn or(self, other: Self) -> Self {
        let usual = Self::new("");
        Self {
            name: self.name,
            partition_key: if self.partition_key == usual.partition_key {
                other.partition_key
            } else {
                self.partition_key
            },
            sort_key: self.sort_key.or(other.sort_key),
            ttl: if self.ttl == usual.ttl { other.ttl } else { self.ttl },
            replaces: self.replaces.or(other.replaces),
            layout: if self.layout == usual.layout { other.layout } else { self.layout },
        }
    }

    /// Returns the primary key of the row whose partition key is `pk`.
    pub(crate) fn item_key(&self, pk: &str) -> Item {
        self.key_attributes(pk).collect()
    }

    /// Returns the key of the event, if this item of the table is a row of `consumer`.
    pub(crate) fn event_of(&self, row: &Item, consumer: &str) -> Option<String> {
        let pk = row.string(&self.partition_key)?;
        let is_row =
            self.sort_key.as_ref().is_none_or(|name| row.string(name).is_some_and(|sk| sk.starts_with(SORT_KEY_VALUE)));
        Some(pk.strip_prefix(consumer)?.strip_prefix('#').filter(|_| is_row)?.to_owned())
    }

    /// Returns whether an event can have a row in each of two layouts.
    pub(crate) fn can_have_two_rows(&self) -> bool {
        self.sort_key.is_some()
    }

    /// Returns the API and the key of the request, if this item of the table is the row of a committed request.
    pub(crate) fn request_of(&self, row: &Item) -> Option<(String, String)> {
        let pk = row.string(&self.partition_key)?;
        let (api, _) = pk.split_once('#')?;
        let key = self.event_of(row, api)?;
        let mut row = row.clone();
        super::layout::make_plain(&mut row);
        (row.contains_key(RESPONSE) && !row.contains_key(REFUSED_AT)).then(|| (api.to_owned(), key))
    }

    fn key_attributes<'a>(&'a self, pk: &'a str) -> impl Iterator<Item = (String, AttributeValue)> {
        let sort_key = self.sort_key.iter().map(|name| (name, SORT_KEY_VALUE));
        [(&self.partition_key, pk)]
            .into_iter()
            .chain(sort_key)
            .map(|(name, value)| (String::from(&**name), string(value)))
    }

    /// Returns the put that adds a row, and that fails with the existing row if there is one.
    pub(super) fn put<const N: usize>(
        &self,
        pk: &str,
        expires_at: i64,
        attributes: [(&str, AttributeValue); N],
    ) -> Result<Put, BuildError> {
        let mut row = Item::with_capacity(N + 4);
        row.extend(attributes.map(|(name, value)| (name.to_owned(), value)));
        row.insert(String::from(&*self.ttl), number(expires_at));
        row.extend(self.key_attributes(pk));
        let (condition, names) = self.is_absent();
        Put::builder()
            .table_name(self.name())
            .set_item(Some(row))
            .condition_expression(condition)
            .set_expression_attribute_names(names)
            .return_values_on_condition_check_failure(ReturnValuesOnConditionCheckFailure::AllOld)
            .build()
    }

    /// Returns a check that fails with the existing row if there is one.
    pub(super) fn check_absent(&self, pk: &str) -> ConditionCheckBuilder {
        let (condition, names) = self.is_absent();
        ConditionCheck::builder()
            .table_name(self.name())
            .set_key(Some(self.item_key(pk)))
            .condition_expression(condition)
            .set_expression_attribute_names(names)
            .return_values_on_condition_check_failure(ReturnValuesOnConditionCheckFailure::AllOld)
    }

    /// Returns the condition that a row does not exist. A key of the user needs an alias, because it can be a reserved word.
    fn is_absent(&self) -> (&'static str, Option<HashMap<String, String>>) {
        match &*self.partition_key {
            "pk" => ("attribute_not_exists(pk)", None),
            name => ("attribute_not_exists(#pk)", Some([("#pk".to_owned(), name.to_owned())].into())),
        }
    }
}
