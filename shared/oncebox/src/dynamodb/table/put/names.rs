//! Finds the fields that are stored under another name than their type writes.

use std::collections::{BTreeSet, HashMap};
use std::rc::Rc;

use aws_sdk_dynamodb::types::AttributeValue::{self, M};

use super::members::{Probe, is_same_content};
use crate::dynamodb::store::Item;
use crate::dynamodb::table::respelled::with_one_spelling;

pub(super) enum StoredName {
    /// It gives way to the name of its field, because serde refuses an item that has both.
    Alias(String),
    /// The key of a map in another spelling, which stays.
    Key(String),
}

impl StoredName {
    pub(super) fn name(&self) -> &String {
        let (Self::Alias(name) | Self::Key(name)) = self;
        name
    }
}

/// The stored names, by the names that the type writes.
type Found = HashMap<String, StoredName>;

/// The answers so far. The members of a large list or map have the same question, and share its parses.
#[derive(Default)]
pub(super) struct Names(HashMap<[BTreeSet<String>; 2], Rc<Found>>);

impl Names {
    pub(super) fn find(&mut self, stored: &Item, read: &Item, new: &Item, probe: Probe<'_>) -> Rc<Found> {
        let only_stored = stored.keys().filter(|name| !read.contains_key(*name) && !new.contains_key(*name));
        let only_written =
            read.iter().chain(new).filter(|(name, value)| !value.is_null() && !stored.contains_key(*name));
        let question: [BTreeSet<String>; 2] =
            [only_stored.cloned().collect(), only_written.map(|(name, _)| name.clone()).collect()];
        if question.iter().any(BTreeSet::is_empty) {
            return Rc::default();
        }
        let ask = |question: &[BTreeSet<String>; 2]| {
            let only_times = question.iter().flatten().all(|name| with_one_spelling(name).is_some());
            // No field is named like a time. Each of many small maps has other times, and would need a parse of its own.
            let is_map = only_times || probe(M(Item::new())) == Some(M(Item::new()));
            Rc::new(if is_map { keys(question, stored, probe) } else { aliases(question, stored, read, new, probe) })
        };
        Rc::clone(self.0.entry(question).or_insert_with_key(ask))
    }
}

/// Returns the probe for the field of a map that is stored in `place`, and that the type writes as `name`.
pub(super) fn of_field<'a>(
    map: &'a Item,
    place: &'a str,
    name: &'a str,
    probe: Probe<'a>,
) -> impl Fn(AttributeValue) -> Option<AttributeValue> {
    move |value| match probe(with(map, [(place, value)]))? {
        M(mut read) => read.remove(name),
        _ => None,
    }
}

/// Returns a map with other values for some names.
fn with<'a>(map: &Item, values: impl IntoIterator<Item = (&'a str, AttributeValue)>) -> AttributeValue {
    let mut changed: Item = values.into_iter().map(|(name, value)| (name.to_owned(), value)).collect();
    // A replaced value is not cloned, because it can be a large map whose entries are probed one by one.
    for (name, value) in map {
        changed.entry(name.clone()).or_insert_with(|| value.clone());
    }
    M(changed)
}

/// Matches the keys that differ only in the spelling of a time, or in case, as UUIDs do. Each other key takes a parse of the item.
fn keys([only_stored, only_written]: &[BTreeSet<String>; 2], stored: &Item, probe: Probe<'_>) -> Found {
    let spelling = |key: &str| with_one_spelling(key).unwrap_or_else(|| key.to_lowercase());
    let mut by_spelling = HashMap::new();
    for name in only_written {
        by_spelling.entry(spelling(name)).and_modify(|only| *only = None).or_insert(Some(name));
    }
    let ask = |key: &String| {
        let alone = probe(M([(key.clone(), stored.get(key)?.clone())].into()))?;
        alone.as_m().ok()?.keys().find_map(|name| only_written.get(name))
    };
    let written_as = |key: &String| {
        let name = by_spelling.get(&spelling(key)).copied().flatten().or_else(|| ask(key))?;
        Some((name.clone(), StoredName::Key(key.clone())))
    };
    only_stored.iter().filter_map(written_as).collect()
}

fn aliases(
    [only_stored, only_written]: &[BTreeSet<String>; 2],
    stored: &Item,
    read: &Item,
    new: &Item,
    probe: Probe<'_>,
) -> Found {
    let fields =
        only_written.iter().filter_map(|name| Some((name.as_str(), read.get(name).or(new.get(name))?.clone())));
    if probe(with(stored, fields.clone())).is_some() {
        return Found::new();
    }
    let is_alias_of = |name: &str, alias: &String| {
        let mut others = stored.clone();
        let renamed = others.remove(alias).and_then(|value| probe(with(&others, [(name, value)])));
        matches!(renamed, Some(M(renamed)) if is_same_content(renamed.get(name), read.get(name)))
    };
    let alias_of = |(name, _): (&str, _)| {
        let alias = only_stored.iter().find(|alias| is_alias_of(name, alias))?;
        Some((name.to_owned(), StoredName::Alias(alias.clone())))
    };
    fields.filter(|field| probe(with(stored, [field.clone()])).is_none()).filter_map(alias_of).collect()
}
