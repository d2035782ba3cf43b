//! Makes every read of a checked table hold at the commit, or stops that commit.
//!
//! An item that a run has read and does not write gets a check. That is the write that `.apply(table.item(key))` adds by hand, so
//! its guard, its turn and its folding need no rule of their own. It differs in two ways. It follows the user's writes, whose
//! positions errors name. And no receipt covers it, so a redo has the same result if `unchecked` was added or removed since the
//! first commit.

use std::collections::HashSet;
use std::sync::Arc;

use aws_sdk_dynamodb::types::TransactWriteItem;

use super::intent::Intent;
use super::write::{Action, Operation, Write};
use crate::dynamodb::guard::{Seen, Sighting, View};
use crate::dynamodb::store::Item;
use crate::dynamodb::store::item_id::Address;
use crate::dynamodb::store::limits::MAX_ACTIONS;
use crate::dynamodb::store::schema::Schema;
use crate::support::mistakes::Mistake;

/// The checks that do not fit into a transaction, which then has none.
#[derive(Debug, thiserror::Error)]
#[error(
    "the checks of {checks} items that were only read, the first from table {table:?}, do not fit beside {others} other \
     actions into the {MAX_ACTIONS} that DynamoDB allows in a transaction"
)]
pub(crate) struct TooManyChecks {
    checks: usize,
    table: String,
    others: usize,
}

impl Intent {
    /// Completes a transaction whose size is known: adds the checks of what was `seen`, and then all guards. The user's actions
    /// begin at position `first`, and `intents` has one for each.
    pub(crate) fn protect(
        intents: &mut Vec<Self>,
        actions: &mut Vec<TransactWriteItem>,
        first: usize,
        seen: &Seen,
    ) -> Result<(), TooManyChecks> {
        report_unchecked(seen);
        let result = add_checks(intents, actions, first, seen);
        Self::add_guards(intents, actions, first);
        result
    }
}

fn report_unchecked(seen: &Seen) {
    // DynamoDB cannot test for an attribute that nobody names.
    let has_no_fields =
        |read: &&Sighting| read.checked_table.is_some() && read.view == View::All && read.item.is_some();
    let without_fields = seen.sightings.iter().find(has_no_fields).map(|read| {
        let cause = "an item into a map, a Value, an enum or a flattened struct, so no check would notice a new attribute; \
                     read it into a plain struct, give Rest only to nested structs, and leave a parent out of its list with begins_with";
        (read.table.as_str(), cause)
    });
    for (table, cause) in seen.unchecked.iter().map(|(table, cause)| (table.as_str(), *cause)).chain(without_fields) {
        Mistake::UncheckedRead.report(format_args!("before its commit, the code reads from table {table:?} {cause}"));
    }
}

fn add_checks(
    intents: &mut Vec<Intent>,
    actions: &mut Vec<TransactWriteItem>,
    first: usize,
    seen: &Seen,
) -> Result<(), TooManyChecks> {
    let end = first + intents.len();
    let written = || actions.iter().take(end).skip(first).filter_map(Address::of);
    let mut known = HashSet::new();
    // DynamoDB refuses a second action also if one names the table by its ARN. That write is stopped as `guard-dropped`.
    let mut needs_check = |(read, _): &(&Sighting, &Arc<Schema>)| {
        known.insert(read.id.clone()) && !written().any(|write| write.may_be_same(read.address()))
    };
    let checked = seen.sightings.iter().filter_map(|read| Some((read, read.checked_table.as_ref()?)));
    let mut reads = Vec::from_iter(checked.filter(&mut needs_check));

    // Building a check takes time for every read, so they are counted first.
    if let Some((read, _)) = reads.first().filter(|_| actions.len() + reads.len() > MAX_ACTIONS) {
        return Err(TooManyChecks { checks: reads.len(), table: read.table.clone(), others: actions.len() });
    }
    // These get only the room that is left, so that a job can still delete a long list of such rows in parts.
    let parents = intents.iter().filter_map(|intent| intent.parent.as_deref());
    let orphans =
        parents.flat_map(|parent| seen.sightings.iter().filter_map(|read| Some((read, parent.table_of_orphan(read)?))));
    let room = MAX_ACTIONS.saturating_sub(actions.len() + reads.len());
    reads.extend(orphans.filter(needs_check).take(room));

    let check = |(read, table): &(&Sighting, &Arc<Schema>)| {
        let write = Write::new(table, Ok((Item::clone(&read.key), Operation::Update(Vec::new()))));
        // Only a condition of the user can be invalid.
        let (action, intent) = Action::Typed(write).build(seen).ok()?;
        Some((*action, Intent { is_added_check: true, ..intent }))
    };
    let (checks, of_checks): (Vec<_>, Vec<_>) = reads.iter().filter_map(check).unzip();
    actions.splice(end..end, checks);
    intents.extend(of_checks);
    Ok(())
}
