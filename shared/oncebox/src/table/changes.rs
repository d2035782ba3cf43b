//! Turns the put of a type that its run has read into an update of what the code has changed.
//!
//! A put would erase the attributes that the type lacks, and no guard can name one that is added later. An update leaves them
//! alone. Its values come from a [`Merge`], which has one exact test: the merged item must read back as the value of the put.

use std::cell::LazyCell;
use std::collections::BTreeSet;

use aws_sdk_dynamodb::types::AttributeValue;

use super::members::is_same_content;
use super::merge::{Merge, Merged};
use super::row::RowType;
use super::write::Edit;
use crate::guard::{Guard, Seen};
use crate::mistakes::Mistake;
use crate::store::Item;
use crate::store::item_id::{Address, is_equal};
use crate::store::limits::value_bytes;
use crate::telemetry::redacted_name;

/// More changes would not fit into an update expression. Their guard does not fit either, which stops the put.
const MAX_CHANGES: usize = 200;

/// Returns the edits that a put makes, or `None` if it must replace its item.
pub(super) fn changes(
    address: Address<'_>,
    put: &Item,
    row: &RowType,
    seen: &Seen,
    guard: &mut Guard,
) -> Option<Vec<(String, Edit)>> {
    let sighting = seen.received(address).find(|read| (read.type_name)() == (row.name)())?;
    let stored = &*sighting.own_item()?;
    let read = (row.reread)(stored)?;
    // Most items have nothing that their type would write differently.
    let merged = (read != *stored).then(|| merge(address.table, stored, &read, put, row.reread));
    let merged = merged.as_ref().unwrap_or(put);

    let removed = stored.keys().filter(|name| !merged.contains_key(*name));
    let mut edits = Vec::from_iter(removed.map(|name| (name.clone(), Edit::Remove)));
    let changed = merged.iter().filter(|(name, value)| !is_equal(stored.get(*name), Some(value)));
    edits.extend(changed.map(|(name, value)| (name.clone(), Edit::Set(value.clone()))));
    // A type can write an attribute that it does not read, and the merged value still comes from the stored one.
    edits.iter().for_each(|(name, _)| guard.keep(name, Some(stored)));

    // A check would need another permission, which a function would miss only on the day that nothing changes.
    if edits.is_empty() {
        let guarded = guard.attributes.iter().filter_map(|(name, value)| Some((name, value.as_ref()?)));
        let smallest = guarded
            .filter(|(name, _)| sighting.view.has(name) && stored.contains_key(*name))
            .min_by_key(|(_, value)| value_bytes(value));
        edits.extend(smallest.map(|(name, value)| (name.clone(), Edit::Set(value.clone()))));
    }
    edits.sort_unstable_by(|(one, _), (other, _)| one.cmp(other));
    (edits.len() <= MAX_CHANGES).then_some(edits)
}

/// Returns the item after the put, and reports what that loses.
fn merge(table: &str, stored: &Item, read: &Item, put: &Item, reread: fn(&Item) -> Option<Item>) -> Item {
    // A type need not read what it writes, and can need an attribute that it does not write.
    let expected =
        LazyCell::new(|| reread(put).or_else(|| reread(&stored.clone().into_iter().chain(put.clone()).collect())));
    let is_right = |item: &Item, back: &Item, name: &String| {
        is_same_content(back.get(name), put.get(name))
            || put.contains_key(name) && item.get(name) == put.get(name)
            || expected.as_ref().is_some_and(|expected| is_same_content(back.get(name), expected.get(name)))
    };
    let reads_back = |item: &Item| {
        item == put
            || reread(item).is_some_and(|back| back.keys().chain(put.keys()).all(|name| is_right(item, &back, name)))
    };
    let attempt = |merge: Merge| merge.item(stored, read, put, reread);

    let mut merged = attempt(Merge::default());
    if !reads_back(&merged.item) {
        merged = attempt(Merge::default().asking_members());
        if !reads_back(&merged.item) {
            let plain = attempt(Merge::default().asking_members().without_kinds()).item;
            let written = with_whole_attributes([&merged.item, &plain], read, put, reads_back);
            report_loss(table, [&merged.item, &plain], &written);
            merged.item = written;
        }
    }
    let Merged { item, unclear } = merged;
    if let Some(field) = unclear {
        Mistake::PutErasesAttribute.report(format_args!(
            "a put to {table} changes or replaces a member of a list, or moves a value, and would erase its {} or give it to \
             another one, because the type lacks or hides that field. Give the member's struct a plain field, or keep all others in a \
             #[serde(flatten)] map",
            redacted_name(&field)
        ));
    }
    item
}

/// Writes the changed attributes whole, except for those that read back as one of the `merged` items has them.
fn with_whole_attributes(merged: [&Item; 2], read: &Item, put: &Item, reads_back: impl Fn(&Item) -> bool) -> Item {
    let changed = put.iter().filter(|(name, new)| !is_equal(read.get(*name), Some(new)));
    let [_, plain] = merged;
    let whole: Item = plain.iter().chain(changed).map(|(name, value)| (name.clone(), value.clone())).collect();
    // A new variant can take an attribute that the old one has skipped.
    let mut item = if reads_back(&whole) { whole } else { put.clone() };

    for name in BTreeSet::from_iter(plain.keys()) {
        for value in merged.iter().filter_map(|merged| merged.get(name)) {
            if item.get(name) == Some(value) {
                break;
            }
            let mut candidate = item.clone();
            candidate.insert(name.clone(), value.clone());
            if reads_back(&candidate) {
                item = candidate;
                break;
            }
        }
    }
    item
}

/// Reports the first attribute of which `written` lacks more than the stored kinds of changed values.
fn report_loss(table: &str, [with_kinds, plain]: [&Item; 2], written: &Item) {
    let is_lost = |(name, value): &(&String, &AttributeValue)| {
        written.get(*name) != with_kinds.get(*name) && !is_part_of(value, written.get(*name))
    };
    if let Some(name) = plain.iter().filter(is_lost).map(|(name, _)| name).min() {
        Mistake::PutErasesAttribute.report(format_args!(
            "a put to {table} would lose or change a value in {} that the code has not changed, because the type reads the new \
             value differently beside it. Add the stored field to the type, or write the attribute with table.item(key)",
            redacted_name(name)
        ));
    }
}

fn is_part_of(part: &AttributeValue, whole: Option<&AttributeValue>) -> bool {
    use AttributeValue::{L, M, Null};
    match (part, whole) {
        (M(part), Some(M(whole))) => part.iter().all(|(name, part)| is_part_of(part, whole.get(name))),
        (L(part), Some(L(whole))) => part.iter().enumerate().all(|(at, part)| is_part_of(part, whole.get(at))),
        (Null(_), None) => true,
        _ => is_equal(Some(part), whole),
    }
}
