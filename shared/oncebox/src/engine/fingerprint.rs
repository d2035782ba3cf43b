//! What a run of a handler has read and written, as checksums. A redo compares them with those of the first commit.

use std::collections::HashSet;

use aws_sdk_dynamodb::types::{AttributeValue, TransactWriteItem, Update};
use bigdecimal::BigDecimal;

use crate::dynamodb::Item;
use crate::dynamodb::guard::{Seen, Sighting};
use crate::dynamodb::store::schema::LAST_ROWS;
use crate::dynamodb::store::tokens::{clause_of, is_word};
use crate::dynamodb::store::{Address, Checksum, ItemId};
use crate::effect::{ConditionalEffect, is_dated_marker};

/// DynamoDB refuses a number with a larger exponent, whose subtraction could take very long.
const MAX_SCALE: u64 = 200;

/// The checksums of a transaction that has writes.
#[derive(Clone, Copy)]
pub(crate) struct Fingerprint {
    pub(super) wrote: Checksum,
    /// Like `wrote`, but a number that replaces one which the handler has read counts by its change.
    pub(super) changed: Checksum,
    /// `None` if the handler has read nothing.
    pub(super) saw: Option<Checksum>,
}

impl Fingerprint {
    /// A handler that returns such an effect has no `Reads`.
    pub(super) fn of_item(effect: &dyn ConditionalEffect) -> Self {
        let wrote = effect.checksum();
        Self::new(wrote, wrote, None)
    }

    /// Returns `None` if no action writes. Conditions do not count. Only the redo of a handler that emits needs `changed`.
    pub(super) fn of_actions(actions: &[&TransactWriteItem], seen: &Seen, emits: bool) -> Option<Self> {
        // For `saw`, a check counts as a write, as it does in stored receipts.
        let reads_of_writes =
            actions.iter().copied().filter_map(Address::of).flat_map(|write| seen.in_receipt_of(write));
        let written = HashSet::from_iter(reads_of_writes.map(|read| &read.id));
        let wrote = actions.iter().filter_map(|action| of_action(action, None)).sum();
        let before = |action| seen.in_receipt_of(Address::of(action)?).next()?.item.as_deref();
        let changes = actions.iter().copied().filter_map(|action| of_action(action, before(action)));
        let changed = if emits && seen.in_receipt().next().is_some() { changes.sum() } else { wrote };
        let has_write = actions.iter().any(|action| action.condition_check.is_none());
        has_write.then(|| Self::new(wrote, changed, of_reads(seen, &written)))
    }

    /// A restore would take a write whose checksum is 0 for a check, and neither redo nor list it.
    fn new(wrote: Checksum, changed: Checksum, saw: Option<Checksum>) -> Self {
        Self { wrote: wrote.nonzero(), changed: changed.nonzero(), saw }
    }
}

/// Covers the attributes that the handler could see, and all attributes of an item that it also writes.
fn of_reads(seen: &Seen, written: &HashSet<&ItemId>) -> Option<Checksum> {
    let of_read = |read: &Sighting| {
        let (key, is_written) = (Checksum::of_attributes(&*read.key), written.contains(&read.id));
        let counts = |name: &str| (is_written || read.view.has(name)) && !is_dated_marker(name) && name != LAST_ROWS;
        let item = read.item.as_ref().map(|item| Checksum::of_attributes(item.iter().filter(|(name, _)| counts(name))));
        item.map_or(key, |item| key.then(item))
    };
    let has_read = seen.in_receipt().next().is_some() || !seen.queried.is_empty();
    has_read.then(|| seen.in_receipt().map(of_read).sum())
}

/// The table does not count, because a restored one has a new name.
fn of_action(action: &TransactWriteItem, before: Option<&Item>) -> Option<Checksum> {
    let change = match action {
        TransactWriteItem { update: Some(update), .. } => of_update(update, before),
        TransactWriteItem { put: Some(put), .. } => {
            let attribute = |(name, value): (&String, _)| Checksum::of(name).then(of_change(name, value, before));
            return Some(put.item.iter().map(attribute).sum());
        }
        TransactWriteItem { delete: Some(_), .. } => Checksum::of("delete"),
        _ => return None,
    };
    Some(change.then(Checksum::of_attributes(Address::of(action)?.attributes)))
}

/// Neither the placeholders nor the order of the changes count, because a handler can take the changes from a `HashMap`.
fn of_update(update: &Update, before: Option<&Item>) -> Checksum {
    let name_of = |word: &str| update.expression_attribute_names().filter(|_| word.starts_with('#'))?.get(word);
    let value_of = |word: &str| update.expression_attribute_values().filter(|_| word.starts_with(':'))?.get(word);
    let (mut all, mut clause) = (Checksum::default(), "");
    for part in update.update_expression.split(',') {
        // `assigned` is the attribute to which the next word is assigned.
        let (mut change, mut last_name, mut assigned) = (Checksum::of(clause), "", "");
        for piece in part.split_inclusive(|letter| !is_word(letter)) {
            let word = piece.trim_end_matches(|letter| !is_word(letter));
            if let Some(keyword) = clause_of(word) {
                (all, change, clause) = (all.and(change), Checksum::of(keyword), keyword);
            } else if let Some(value) = value_of(word) {
                change = change.then(of_change(std::mem::take(&mut assigned), value, before));
            } else if !word.is_empty() {
                (last_name, assigned) = (name_of(word).map_or(word, String::as_str), "");
                change = change.then(Checksum::of(last_name));
            }
            match piece.as_bytes().last() {
                Some(b'=') => assigned = last_name,
                Some(b'-') => change = change.then(Checksum::of("-")),
                _ => {}
            }
        }
        all = all.and(change);
    }
    all
}

/// Returns the checksum of an attribute's new value, or of the difference if the old and the new one are numbers.
fn of_change(name: &str, value: &AttributeValue, before: Option<&Item>) -> Checksum {
    let number = |value: &AttributeValue| {
        let number: BigDecimal = value.as_n().ok()?.parse().ok()?;
        (number.fractional_digit_count().unsigned_abs() <= MAX_SCALE).then_some(number)
    };
    let old = before.and_then(|item| number(item.get(name)?));
    let difference = old.and_then(|old| Some(AttributeValue::N((number(value)? - old).to_plain_string())));
    Checksum::of_value(difference.as_ref().unwrap_or(value))
}

#[cfg(test)]
mod tests {
    use aws_sdk_dynamodb::types::Put;

    use super::*;
    use crate::dynamodb::guard::View;
    use crate::dynamodb::store::attributes::{number, strings};
    use crate::dynamodb::store::item_id::COMPARISONS;
    use crate::dynamodb::table::{Action, Actions, Table};

    fn checksum(expression: &str) -> Checksum {
        let update = Update::builder().table_name("t").set_key(Some(strings([("id", "a")])));
        let update = update.expression_attribute_values(":1", number(1)).expression_attribute_values(":2", number(2));
        of_update(&update.expression_attribute_names("#0", "a").update_expression(expression).build().unwrap(), None)
    }

    #[test]
    fn only_the_changes_of_an_update_count() {
        assert_eq!(checksum("SET a = :1, b = :2 ADD c :1"), checksum("ADD c :1 SET b=:2,#0=:1"));
        let others = [
            "SET a=:1, b=:2",
            "SET a=:2, b=:1",
            "ADD a :1, b :2",
            "SET a=a+:1",
            "SET a=a-:1",
            "SET a=a-:2",
            "REMOVE a",
        ];
        assert_eq!(HashSet::from(others.map(checksum)).len(), others.len());
    }

    #[test]
    fn a_write_whose_parts_add_up_to_zero_does_not_get_the_checksum_of_no_writes() {
        let put = Put::builder().table_name("t").set_item(Some(Item::new())).build().unwrap();
        let action = TransactWriteItem::builder().put(put).build();
        assert_eq!(of_action(&action, None), Some(Checksum::default()));
        let fingerprint = Fingerprint::of_actions(&[&action], &Seen::default(), false).unwrap();
        assert_ne!(fingerprint.wrote, Checksum::default());
    }

    #[test]
    fn the_comparisons_of_a_commit_after_a_long_list_do_not_grow_with_rows_times_writes() {
        let table = Table::new("rows", ["id"]).unchecked();
        let comparisons = |rows: usize, deletes: usize| {
            let read = |id| {
                let read = table.sighting(id, View::EXISTENCE).unwrap();
                Sighting { item: Some(read.key.clone()), ..read }
            };
            let seen = Seen { sightings: Vec::from_iter((0..rows).map(read)).into(), ..Seen::default() };
            let mut writes = Actions::default();
            (0..deletes).for_each(|id| writes.push(Action::Typed(table.item(id).delete())));
            COMPARISONS.set(0);
            assert!(!seen.contradicts(&seen.clone()));
            let (actions, _) = writes.build(&seen).unwrap();
            assert!(Fingerprint::of_actions(&Vec::from_iter(&actions), &seen, true).is_some());
            // The writes are also compared with each other, but a transaction has at most 100.
            COMPARISONS.get() - deletes * (deletes - 1) / 2
        };
        assert!(comparisons(3000, 1) <= 12 * comparisons(300, 1));
        assert!(comparisons(10_000, 99) <= 12 * comparisons(1000, 10));
    }

    #[test]
    fn the_stored_checksum_does_not_change() {
        assert_eq!(serde_json::json!(checksum("SET a = :1 ADD c :2")), 555_135_331_u32);
    }
}
