//! Reports a write whose key is that of a row which its run has read, with a time in another spelling.
//!
//! A `Timestamp` reads `…00.120Z`, and writes `…00.12Z`. For DynamoDB, that is the key of another row.

use std::collections::{HashMap, HashSet};

use aws_sdk_dynamodb::types::AttributeValue;
use jiff::Timestamp;

use super::condition::comparison::split_at_time;
use super::write::{Action, Write};
use crate::dynamodb::guard::{Seen, read_log};
use crate::dynamodb::store::item_id::table_name;
use crate::dynamodb::store::{Address, Item, ItemId};
use crate::support::mistakes::Mistake;

/// The length of `2027-01-10T09:30:00`.
const UP_TO_SECONDS: usize = 19;
/// The length of `+02:00`.
const OFFSET: usize = 6;

pub(super) fn check_keys(actions: &[Action], seen: &Seen) {
    let has_time = |write: &Address<'_>| write.attributes.values().any(|value| in_one_spelling(value).is_some());
    let writes =
        Vec::from_iter(actions.iter().filter(|action| !is_insert(action)).filter_map(Action::address).filter(has_time));
    if writes.is_empty() {
        return;
    }
    // The spellings in which each row was read, and whether the row was found so.
    let mut rows = HashMap::<_, HashMap<ItemId, bool>>::new();
    // The SDK's put does not say what its key is.
    let mut key_names = HashMap::new();
    let mut note = |table: &str, key: &Item, is_found: bool| {
        let table = table_name(table);
        key_names.entry(table.to_owned()).or_insert_with(|| Vec::from_iter(key.keys().cloned()));
        *rows.entry(row_of(table, key)).or_default().entry(ItemId::new(table, key)).or_default() |= is_found;
    };
    seen.sightings.iter().for_each(|read| note(&read.table, &read.key, read.item.is_some()));
    read_log::for_each_key(|table, key| note(table, key, true));

    let keys = Vec::from_iter(writes.iter().filter_map(|write| {
        let table = table_name(write.table);
        let attribute = |name: &String| Some((name.clone(), write.attributes.get(name)?.clone()));
        Some((table, key_names.get(table)?.iter().map(attribute).collect::<Option<Item>>()?))
    }));
    let written = HashSet::<_>::from_iter(keys.iter().map(|(table, key)| ItemId::new(table, key)));
    for (table, key) in &keys {
        let Some(spellings) = rows.get(&row_of(table, key)) else { continue };
        // Code that has read both keys knows that they differ, unless it has missed the row in its own spelling.
        let own = spellings.get(&ItemId::new(table, key));
        let is_meant = |(other, is_found): (&ItemId, &bool)| {
            !written.contains(other) && own.is_none_or(|has_own| *is_found && !has_own)
        };
        if spellings.iter().any(is_meant) {
            Mistake::KeyRespelled.report(format_args!(
                "a write to {table} has the key of a read, but spells its time differently, so it names another item"
            ));
        }
    }
}

/// An insert asks for a new row, whose key a client can have chosen.
fn is_insert(action: &Action) -> bool {
    matches!(action, Action::Typed(Write { parts: Ok(parts), .. }) if parts.is_insert())
}

/// Returns an id that is the same for all spellings of a key.
fn row_of(table: &str, key: &Item) -> ItemId {
    let attribute = |(name, value): (&String, &AttributeValue)| {
        (name.clone(), in_one_spelling(value).map_or_else(|| value.clone(), AttributeValue::S))
    };
    ItemId::new(table, &key.iter().map(attribute).collect())
}

fn in_one_spelling(value: &AttributeValue) -> Option<String> {
    with_one_spelling(value.as_s().ok()?)
}

/// Respells the first time of a text, if it has one.
pub(super) fn with_one_spelling(text: &str) -> Option<String> {
    let (head, fraction, rest) = split_at_time(text)?;
    let (before, seconds) = head.split_at_checked(head.len().checked_sub(UP_TO_SECONDS)?)?;
    let in_utc = |length| {
        let (offset, rest) = rest.split_at_checked(length)?;
        Some((format!("{seconds}{offset}").parse::<Timestamp>().ok()?.to_string(), rest))
    };
    let (seconds, rest) = in_utc(OFFSET).or_else(|| in_utc("Z".len())).unwrap_or((seconds.to_owned(), rest));
    Some(format!("{before}{seconds}.{}{rest}", fraction.trim_end_matches('0')))
}
