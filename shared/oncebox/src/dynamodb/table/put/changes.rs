//! Turns the put of a type that its run has read into an update of what the code has changed.
//!
//! A put would erase the attributes that the type lacks, and no guard can name one that is added later. An update leaves them
//! alone. Its values come from a [`Merge`], and must pass one exact test, the [`ReadBack`].

use aws_sdk_dynamodb::types::AttributeValue::{self, M};

use super::from_json::RoundTrip;
use super::members::Probe;
use super::merge::{Merge, Merged};
use super::read_back::{ReadBack, Repaired};
use crate::dynamodb::guard::read_log::{self, Source};
use crate::dynamodb::guard::{Guard, Seen};
use crate::dynamodb::store::Item;
use crate::dynamodb::store::item_id::{Address, is_equal, is_same_item};
use crate::dynamodb::store::limits::value_bytes;
use crate::dynamodb::table::row::RowType;
use crate::dynamodb::table::value::rest::{self, Marked};
use crate::dynamodb::table::write::Edit;
use crate::support::mistakes::{Mistake, Stop};
use crate::telemetry::redacted_name;

/// More changes would not fit into an update expression. Their guard does not fit either, which stops the put.
const MAX_CHANGES: usize = 200;

/// Returns the edits that a put makes, or `None` if it writes its whole item. It reports a put that does not follow a read of its type.
pub(in crate::dynamodb::table) fn changes(
    address: Address<'_>,
    put: &Item,
    row: &RowType,
    seen: &Seen,
    guard: Option<&mut Guard>,
) -> Option<Vec<(String, Edit)>> {
    let Some(sighting) = seen.received(address).find(|read| (read.type_name)() == (row.name)()) else {
        // A read by the table's ARN is another mistake.
        if !seen.may_include(address) {
            report_unread(address, row, seen);
        }
        return None;
    };
    let guard = guard?;
    let stored = &*sighting.own_item()?;
    let reread = || (row.reread)(stored);
    let (read, marked) = if row.with_json.is_some() { rest::with_marks(reread) } else { (reread(), None) };
    let completed =
        row.with_json.as_deref().zip(marked.as_ref()).map(|(new, read)| complete(address.table, put, new, read));
    let (read, put) = (read?, completed.as_ref().unwrap_or(put));
    // Most items have nothing that their type would write differently.
    let merged = (!is_same_item(&read, stored)).then(|| merge(address.table, stored, read, put, row.reread));
    let merged = merged.as_ref().unwrap_or(put);

    let removed = stored.keys().filter(|name| !merged.contains_key(*name));
    let mut edits = Vec::from_iter(removed.map(|name| (name.clone(), Edit::Remove)));
    let changed = merged.iter().filter(|(name, value)| !is_equal(stored.get(*name), Some(value)));
    edits.extend(changed.map(|(name, value)| (name.clone(), Edit::Set(value.clone()))));
    // A type can write an attribute that it does not read, and the merged value still comes from the stored one.
    edits.iter().for_each(|(name, _)| guard.keep(name, sighting.item.as_ref()));

    // A check would need another permission, which a function would miss only on the day that nothing changes.
    if edits.is_empty() {
        let guarded = guard.values().filter_map(|(name, value)| Some((name, value?)));
        let smallest = guarded
            .filter(|(name, _)| sighting.view.has(name) && stored.contains_key(*name))
            .min_by_key(|(_, value)| value_bytes(value));
        edits.extend(smallest.map(|(name, value)| (name.clone(), Edit::Set(value.clone()))));
    }
    edits.sort_unstable_by(|(one, _), (other, _)| one.cmp(other));
    (edits.len() <= MAX_CHANGES).then_some(edits)
}

/// Returns the item of a put that has structs from JSON, and reports the stored fields that JSON has cost them.
fn complete(table: &str, put: &Item, new: &Marked, read: &Marked) -> Item {
    let (item, erased) = RoundTrip::complete(put, new, read);
    if let Some(field) = erased {
        Mistake::PutErasesAttribute.report(format_args!(
            "a put to {table} would erase the stored field {}, because the code has turned its struct into JSON and parsed it again, \
             and JSON does not carry a Rest. To keep the field, copy rest from the value that was read. To drop it, assign \
             Rest::default()",
            redacted_name(&field)
        ));
    }
    item
}

fn report_unread(address: Address<'_>, row: &RowType, seen: &Seen) {
    let read = match (seen.received(address).next(), read_log::find(address, |_| true)) {
        (Some(read), _) => &format!("has read it as {}", (read.type_name)()),
        (None, Some(Source::Index)) => "has read it only through an index",
        (None, Some(Source::Run | Source::NoRun)) => "has not read it with the Reads of this commit",
        (None, None) => "has not read it",
    };
    Mistake::UnguardedPut.report(format_args!(
        "a put of {} to {} would erase the rest of its item, because the code {read}",
        (row.name)(),
        address.table
    ));
}

/// Returns the item after the put, and reports what that loses.
fn merge(table: &str, stored: &Item, read: Item, put: &Item, reread: fn(&Item) -> Option<Item>) -> Item {
    let (stored, read, new) = (&M(stored.clone()), &M(read), &M(put.clone()));
    let reread: Probe<'_> = &|item| reread(item.as_m().ok()?).map(M);
    let read_back = ReadBack::new([stored, read, new], reread);

    let attempt = |merge: Merge| merge.item(stored, read, new, reread);
    let mut merged = attempt(Merge::default());
    if !read_back.holds(&merged.item) {
        merged = attempt(Merge::asking_members());
        if !read_back.holds(&merged.item) {
            merged.item = repair(table, &read_back, merged.item);
        }
    }
    let Merged { item, unclear, inherited } = merged;
    if let Some(field) = unclear {
        Mistake::PutErasesAttribute.report(format_args!(
            "a put to {table} edits, replaces or moves a value whose stored field {} its type lacks or hides, so that field could be \
             erased or given to another value. If the struct lacks the field, add #[serde(flatten)] rest: Rest to it. If it skips or \
             masks the field, store it plainly, and use another struct for responses",
            redacted_name(&field)
        ));
    }
    // Both mistakes have the same remedy, so one stop is enough.
    if let Some(field) = inherited.filter(|_| Stop::current().is_none()) {
        Mistake::PutInheritsField.report(format_args!(
            "a put to {table} changes a nested struct whose stored field {} its type lacks, so a new value would inherit that field",
            redacted_name(&field)
        ));
    }
    if let M(item) = item { item } else { put.clone() }
}

fn repair(table: &str, read_back: &ReadBack<'_>, merged: AttributeValue) -> AttributeValue {
    let Some(Repaired { item, lost }) = read_back.repair(&merged) else {
        Mistake::PutErasesAttribute.report(format_args!(
            "a put to {table} would lose its change, because the type cannot read what it writes. Let Serialize and Deserialize use \
             the same fields, or write the attribute with table.item(key)"
        ));
        return merged;
    };
    if let Some(name) = lost {
        Mistake::PutErasesAttribute.report(format_args!(
            "a put to {table} would erase {}, which the code has not seen, because the type reads the new value differently beside \
             it. Add the stored field to the type, or write the attribute with table.item(key)",
            redacted_name(&name)
        ));
    }
    item
}
