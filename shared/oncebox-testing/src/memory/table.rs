use std::collections::{BTreeMap, BTreeSet};
use std::mem::{Discriminant, discriminant};
use std::ops::Bound;
use std::sync::LazyLock;

use aws_sdk_dynamodb::types::AttributeValue;
use bigdecimal::ToPrimitive;
use oncebox::dynamodb::{Item, Page};

use super::key::{Key, KeyValue, have_same_types};
use super::rejection::Rejection;

/// Items in one page, as with `DynamoStore`.
const PAGE_SIZE: usize = 200;

/// The remedy for a request with other keys than its table has.
pub(super) const SAME_KEYS: &str = "use the keys of your template in the code and in Given";

static DUE: LazyLock<Schema> = LazyLock::new(|| Schema::new(&["due_shard", "due_at"]));

#[derive(Debug, Clone)]
pub(super) struct Table {
    pub(super) schema: Schema,
    pub(super) indexes: BTreeMap<String, Index>,
    /// The type of each key of the table and its indexes, which the first item with that attribute decides.
    pub(super) key_types: BTreeMap<String, Discriminant<AttributeValue>>,
    items: BTreeMap<Key, Item>,
    /// The index `due` of a timers table, which is kept up to date because most of its items are not due.
    due: BTreeSet<Position>,
    /// The key of the first item, whose types all keys must have.
    first_key: Option<Key>,
    pub(super) stream: Vec<StreamRecord>,
}

#[derive(Debug, Clone)]
pub(super) struct Index {
    pub(super) schema: Schema,
    /// The attributes beside the keys, or `None` for all.
    pub(super) projected: Option<Vec<String>>,
    /// Whether a write with an invalid key for this index is refused. Tests of the library store damaged rows on purpose.
    pub(super) is_checked: bool,
}

/// The names of the key attributes of a table or an index.
#[derive(Debug, Clone)]
pub(super) struct Schema {
    partition: String,
    sort: Option<String>,
}

/// The place of an item in a table or an index, which ends with the table's key because items of an index can have
/// equal keys.
pub(super) type Position = (KeyValue, Option<KeyValue>, Key);

/// A record of a table's stream with both images.
#[derive(Debug, Clone, PartialEq)]
#[non_exhaustive]
#[doc(hidden)]
pub struct StreamRecord {
    /// The number in the sequence that all tables of a store share.
    pub sequence: String,
    /// What happened to the item.
    pub change: Change,
    /// When the item was written, in epoch milliseconds.
    pub written_at: i64,
    /// The key attributes of the item.
    pub keys: Item,
    /// The item after the write, unless it was removed.
    pub new_image: Option<Item>,
    /// The item before the write, unless it was inserted.
    pub old_image: Option<Item>,
}

/// The change in a [`StreamRecord`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[doc(hidden)]
pub enum Change {
    /// The item is new.
    Insert,
    /// The item has changed.
    Modify,
    /// The item was removed.
    Remove,
}

impl Change {
    /// Returns the `eventName` of the record: `INSERT`, `MODIFY` or `REMOVE`.
    #[must_use]
    pub fn event_name(self) -> &'static str {
        match self {
            Self::Insert => "INSERT",
            Self::Modify => "MODIFY",
            Self::Remove => "REMOVE",
        }
    }
}

impl Schema {
    pub(super) fn new(keys: &[&str]) -> Self {
        let name = |index: usize| keys.get(index).map(|name| (*name).to_owned());
        Self { partition: name(0).unwrap_or_default(), sort: name(1) }
    }

    pub(super) fn names(&self) -> impl Iterator<Item = &String> {
        std::iter::once(&self.partition).chain(&self.sort)
    }

    /// Returns the key attributes of an item.
    pub(super) fn attributes(&self, item: &Item) -> Item {
        self.names().filter_map(|name| Some((name.clone(), item.get(name)?.clone()))).collect()
    }

    /// Returns the values of the key attributes, or `None` if one is missing or has a type that a key cannot have.
    fn values(&self, item: &Item) -> Option<Key> {
        let value = |name: &String| KeyValue::new(item.get(name)?);
        let sort = match &self.sort {
            Some(name) => Some(value(name)?),
            None => None,
        };
        Some((value(&self.partition)?, sort))
    }

    /// Returns the position of an item, or `None` if it lacks a key attribute.
    pub(super) fn position(&self, item: &Item, key: Key) -> Option<Position> {
        self.values(item).map(|(partition, sort)| (partition, sort, key))
    }
}

impl Table {
    pub(super) fn new(schema: Schema) -> Self {
        Self {
            schema,
            indexes: BTreeMap::new(),
            key_types: BTreeMap::new(),
            items: BTreeMap::new(),
            due: BTreeSet::new(),
            first_key: None,
            stream: Vec::new(),
        }
    }

    pub(super) fn add_index(&mut self, name: &str, index: Index) {
        for key in index.schema.names() {
            let first = self.items.values().find_map(|item| item.get(key).filter(|value| !value.is_null()));
            self.key_types.extend(first.map(|value| (key.clone(), discriminant(value))));
        }
        self.indexes.insert(name.to_owned(), index);
    }

    pub(super) fn items(&self) -> impl Iterator<Item = &Item> {
        self.items.values()
    }

    pub(super) fn get(&self, key: &Key) -> Option<&Item> {
        self.items.get(key)
    }

    pub(super) fn key_names(&self) -> impl Iterator<Item = &String> {
        self.schema.names()
    }

    pub(super) fn has_sort_key(&self) -> bool {
        self.schema.sort.is_some()
    }

    /// Returns the item that a test asks for by the [values](KeyValue::lookup) of its keys.
    #[track_caller]
    pub(super) fn find(&self, key: &[AttributeValue]) -> Option<&Item> {
        assert_eq!(key.len(), 1 + usize::from(self.has_sort_key()), "the table has another number of keys");
        let first = self.first_key.as_ref()?;
        let likes = [Some(&first.0), first.1.as_ref()];
        let values: Option<Vec<KeyValue>> =
            key.iter().zip(likes).map(|(value, like)| KeyValue::lookup(value, like)).collect();
        let mut values = values.unwrap_or_default().into_iter();
        match values.next().map(|partition| (partition, values.next())) {
            Some(found) if have_same_types(&found, first) => self.items.get(&found),
            _ => panic!("the key {key:?} has other types than the keys of the table, such as {first:?}"),
        }
    }

    /// Returns the key of an item, or `None` if its attributes do not match the schema.
    ///
    /// # Errors
    /// Returns a rejection if a key attribute is empty, which in a transaction concerns the whole request.
    pub(super) fn key(&self, item: &Item) -> Result<Option<Key>, Rejection> {
        if self.key_names().any(|name| item.get(name).and_then(KeyValue::new).is_some_and(|value| value.is_empty())) {
            return Err(Rejection::invalid("a key attribute is an empty string"));
        }
        Ok(self
            .schema
            .values(item)
            .filter(|key| self.first_key.as_ref().is_none_or(|first| have_same_types(key, first))))
    }

    /// Returns the [key](Self::key) of `attributes`, which must not have other attributes.
    pub(super) fn exact_key(&self, attributes: &Item) -> Result<Option<Key>, Rejection> {
        let key = self.key(attributes)?;
        Ok(key.filter(|(_, sort)| attributes.len() == 1 + usize::from(sort.is_some())))
    }

    /// Explains why `attributes` have no key of this table, without their values. `what` says whether they are a key or an item.
    pub(super) fn wrong_key(&self, table: &str, what: &str, attributes: &Item) -> Rejection {
        let keys = Vec::from_iter(self.key_names());
        let mut given = Vec::from_iter(attributes.keys());
        given.sort_by_key(|name| (keys.iter().position(|key| key == name).unwrap_or(keys.len()), *name));
        let has_other_type = |name: &&&String| {
            attributes.get(**name).is_some_and(|value| KeyValue::new(value).is_none() || !self.fits(name, value))
        };
        let problem = match keys.iter().find(has_other_type) {
            Some(name) => format!("the code gives the key {name:?} another type than it has in table {table:?}"),
            None => format!("the code uses {what} {given:?}, but table {table:?} has the key {keys:?}"),
        };
        // The library recognises a wrong key by the first words, which are DynamoDB's.
        Rejection::invalid(format!("the key does not match the schema: {problem}; {SAME_KEYS}"))
    }

    /// Returns one page of the table or of an index, whose items `partition` selects by name and value of the partition
    /// key.
    pub(super) fn page(
        &self,
        index: Option<&str>,
        partition: Option<(&str, &str)>,
        start: Option<&Item>,
    ) -> Result<Page, Rejection> {
        let schema = self.schema_of(index)?;
        if partition.is_some_and(|(name, _)| name != schema.partition) {
            return Err(Rejection::invalid("the query has no condition on the partition key"));
        }
        let start = match start {
            Some(start) => {
                let position = self.key(start)?.and_then(|key| schema.position(start, key));
                Some(position.ok_or_else(|| Rejection::invalid("the exclusive start key does not match the schema"))?)
            }
            None => None,
        };
        // The items of the table itself are sorted, and a page does not need those before its start.
        let first =
            start.as_ref().filter(|_| index.is_none()).map_or(Bound::Unbounded, |(.., key)| Bound::Excluded(key));
        let items = self.items.range::<Key, _>((first, Bound::Unbounded));
        let positions = items.filter_map(|(key, item)| Some((schema.position(item, key.clone())?, item)));
        let selected = partition.map(|(_, value)| KeyValue::Text(value.to_owned()));
        let mut found: Vec<(Position, &Item)> = positions
            .filter(|((value, ..), _)| selected.as_ref().is_none_or(|selected| value == selected))
            .filter(|(position, _)| start.as_ref().is_none_or(|start| position > start))
            .take(if index.is_none() { PAGE_SIZE + 1 } else { usize::MAX })
            .collect();
        found.sort_by(|(one, _), (other, _)| one.cmp(other));
        let has_more = found.len() > PAGE_SIZE;
        found.truncate(PAGE_SIZE);
        let next = found
            .last()
            .filter(|_| has_more)
            .map(|(_, item)| self.schema.attributes(item).into_iter().chain(schema.attributes(item)).collect());
        Ok(Page { items: found.into_iter().map(|(_, item)| self.project(index, item)).collect(), next })
    }

    /// Returns one page of the keys in a shard of the index `due`, up to the time `until`.
    pub(super) fn due(&self, shard: u8, until: i64, start: Option<&Item>) -> Result<Page, Rejection> {
        let (shard, until) = (KeyValue::Number(shard.into()), Some(KeyValue::Number(until.into())));
        let first = match start {
            Some(start) => Bound::Excluded(
                (self.key(start)?.and_then(|key| DUE.position(start, key)))
                    .ok_or_else(|| Rejection::invalid("the exclusive start key does not match the schema"))?,
            ),
            // No time is before every time.
            None => Bound::Included((shard.clone(), None, (shard.clone(), None))),
        };
        let positions =
            self.due.range((first, Bound::Unbounded)).take_while(|(own, at, _)| *own == shard && *at <= until);
        let keys = |item| self.schema.attributes(item).into_iter().chain(DUE.attributes(item)).collect();
        let items: Vec<Item> =
            positions.take(PAGE_SIZE).filter_map(|(.., key)| self.items.get(key).map(keys)).collect();
        Ok(Page { next: items.get(PAGE_SIZE - 1).cloned(), items })
    }

    pub(super) fn next_due(&self) -> Option<i64> {
        match self.due.iter().filter_map(|(_, at, _)| at.as_ref()).min()? {
            KeyValue::Number(at) => at.to_i64(),
            KeyValue::Text(_) | KeyValue::Binary(_) => None,
        }
    }

    /// Replaces or removes an item, and records the change in the stream.
    pub(super) fn write(&mut self, key: Key, new_image: Option<Item>, sequence: u128, written_at: i64) {
        let old_image = match &new_image {
            Some(item) => {
                for name in self.indexes.values().flat_map(|index| index.schema.names()).chain(self.schema.names()) {
                    if let Some(value) = item.get(name).filter(|_| !self.key_types.contains_key(name)) {
                        self.key_types.insert(name.clone(), discriminant(value));
                    }
                }
                self.first_key.get_or_insert_with(|| key.clone());
                self.items.insert(key.clone(), item.clone())
            }
            None => self.items.remove(&key),
        };
        let position = |image: &Option<Item>| DUE.values(image.as_ref()?).map(|(shard, at)| (shard, at, key.clone()));
        if let Some(old) = position(&old_image) {
            self.due.remove(&old);
        }
        self.due.extend(position(&new_image));
        let change = match (&old_image, &new_image) {
            (None, None) => return,
            (old, new) if old == new => return,
            (None, Some(_)) => Change::Insert,
            (Some(_), Some(_)) => Change::Modify,
            (Some(_), None) => Change::Remove,
        };
        let keys = new_image.as_ref().or(old_image.as_ref()).map(|item| self.schema.attributes(item));
        let keys = keys.unwrap_or_default();
        self.stream.push(StreamRecord {
            sequence: sequence.to_string(),
            change,
            written_at,
            keys,
            new_image,
            old_image,
        });
    }
}
