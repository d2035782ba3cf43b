//! Lets a commit that writes rows increment the number of their parent, unless it changes that parent already.
//!
//! An update or a check of the parent gets the addition that its author could have written, so receipts and folding need no rule for
//! it. A write that cannot take an addition gets its number with each attempt, from [`ParentWrite`].

use std::collections::VecDeque;
use std::sync::Arc;

use aws_sdk_dynamodb::types::{AttributeValue, TransactWriteItem, Update};
use bigdecimal::Signed;

use super::declared::note_writes;
use super::last_rows::ParentWrite;
use crate::dynamodb::guard::{Seen, updated_names};
use crate::dynamodb::store::Item;
use crate::dynamodb::store::item_id::Address;
use crate::dynamodb::store::schema::{Parent, Schema};
use crate::dynamodb::store::tokens::{clause_of, tokens, words};
use crate::dynamodb::table::condition::comparison::Condition;
use crate::dynamodb::table::value::attribute::{next_number, numeric};
use crate::dynamodb::table::write::{Action, Creation, Edit, Operation, Origin, Parts, Write};
use crate::support::mistakes::Mistake;

/// Changes and adds the writes of parents, and returns them with their positions.
pub(in crate::dynamodb::table) fn raise_parents(
    actions: &mut Vec<Action>,
    seen: &Seen,
) -> Result<Vec<(usize, ParentWrite)>, String> {
    note_writes(actions);
    let of_author = 0..actions.len();
    let mut found: Vec<(usize, ParentWrite)> = Vec::new();
    // Two tables of rows can have different numbers in one parent.
    let mut raised: Vec<(usize, String)> = Vec::new();
    // A parent can be a row of another list. Its action comes here once, when it begins to write.
    let mut open = VecDeque::from_iter((0..).zip(&*actions).filter(|(_, action)| is_row(action)).map(|(at, _)| at));
    while let Some(at) = open.pop_front() {
        let Some(Action::Typed(Write { table, parts: Ok(row), .. })) = actions.get(at) else { continue };
        let needs_parent = !matches!(row.operation, Operation::Delete)
            && !found.iter().any(|(position, write)| *position == at && write.can_be_missing);
        let added_for = || found.iter().find(|(position, _)| *position == at)?.1.added_for;
        let cause = if of_author.contains(&at) { Some(at) } else { added_for() };
        let (table, row_key) = (Arc::clone(table), row.key.clone());
        let Some((parent, key)) = parent_of(&table, row)? else { continue };
        let address = Address { table: &parent.table.name, attributes: &key, is_key: true };
        let is_parent = |action: &Action| action.address().is_some_and(|written| written.may_be_same(address));
        let position = actions.iter().position(is_parent).unwrap_or_else(|| {
            actions.push(Action::Typed(Write::new(&parent.table, Ok((key.clone(), Operation::Update(Vec::new()))))));
            actions.len() - 1
        });
        let Some(action) = actions.get_mut(position) else { continue };
        if found.iter().all(|(known, _)| *known != position) {
            found.push((position, ParentWrite::new(&parent.table.name, key)));
        }
        let Some((_, write)) = found.iter_mut().find(|(known, _)| *known == position) else { continue };
        if !raised.iter().any(|(known, number)| *known == position && *number == parent.number) {
            let was_row = is_row(action);
            if !parent.is_changed_by(action, seen) {
                parent.raise(action, write, seen)?;
            }
            open.extend((!was_row && is_row(action)).then_some(position));
            raised.push((position, parent.number.clone()));
        }
        write.add_row(&table, row_key, seen);
        write.can_be_missing &= !needs_parent;
        if needs_parent && !of_author.contains(&position) {
            write.added_for = write.added_for.or(cause);
        }
        if needs_parent && is_for_missing_item(action) {
            return Err(parent.problem("requires that this parent is missing; insert the parent instead"));
        }
    }
    Ok(found)
}

/// Returns whether an action writes an item of a table with `guarded_by`.
fn is_row(action: &Action) -> bool {
    matches!(action, Action::Typed(Write { table, parts: Ok(row), .. }) if table.parent.is_some() && !row.is_check())
}

fn is_for_missing_item(action: &Action) -> bool {
    matches!(action, Action::Typed(Write { creation: Creation::Never, parts: Ok(parts), .. })
        if parts.conditions.iter().any(|(_, condition)| matches!(condition, Condition::Missing)))
}

fn can_create(action: &TransactWriteItem) -> bool {
    let clauses = |update: &Update| {
        words(&update.update_expression).filter_map(clause_of).any(|clause| ["SET", "ADD"].contains(&clause))
    };
    action.put.is_some() || action.update.as_ref().is_some_and(clauses)
}

/// Returns the parent of a row with its key. In a table that holds both, the parent is no row.
fn parent_of<'a>(table: &'a Schema, row: &Parts) -> Result<Option<(&'a Parent, Item)>, String> {
    let (Some(parent), Some(partition)) = (&table.parent, row.key.get(&table.partition_key)) else { return Ok(None) };
    let parent = match parent {
        Ok(parent) => parent,
        // Every event would fail until the code is corrected, so none may be quarantined.
        Err(problem) => {
            Mistake::ArgumentIgnored.report(problem);
            return Ok(None);
        }
    };
    let key = parent
        .key(partition)
        .map_err(|problem| format!("a write to table {:?} is invalid: of its parent, {problem}", table.name))?;
    let is_parent =
        row.address(table).may_be_same(Address { table: &parent.table.name, attributes: &key, is_key: true });
    Ok((!is_parent).then_some((parent, key)))
}

impl Parent {
    /// Lets an action on the parent increment its number.
    fn raise(&self, action: &mut Action, write: &mut ParentWrite, seen: &Seen) -> Result<(), String> {
        let (parts, origin, creation) = match action {
            Action::Typed(Write { parts: Ok(parts), origin, creation, .. }) => (parts, origin, creation),
            // It fails the commit with its own cause.
            Action::Typed(_) => return Ok(()),
            // With the number, it would create a parent that is missing.
            Action::Sdk(action) if !can_create(action) => {
                return Err(self.problem(
                    "only checks this parent, or removes from it, with the SDK; use table.item(key) for that",
                ));
            }
            Action::Sdk(_) => {
                write.numbers.push(self.number.clone());
                return Ok(());
            }
        };
        let read = seen.of(parts.address(&self.table)).next().and_then(|read| read.item.as_deref());
        let is_guarded = self.guarded_number(parts, seen).is_some();
        let holds_if_missing = parts.conditions.iter().all(|(_, condition)| condition.holds(None));
        let changes_it = || self.problem("changes that attribute in another way; leave it to oncebox");
        match &mut parts.operation {
            Operation::Update(edits) if edits.iter().any(|(name, _)| *name == self.number) => return Err(changes_it()),
            Operation::Update(edits) => {
                if *creation != Creation::Allowed && edits.iter().all(|(_, edit)| matches!(edit, Edit::Remove)) {
                    (*creation, write.can_be_missing) = (Creation::Never, holds_if_missing && read.is_none());
                }
                edits.push((self.number.clone(), Edit::Add { amount: 1.into(), floor: None, is_subtraction: false }));
            }
            Operation::Put(item) => {
                let old = read.and_then(|read| read.get(&self.number));
                match item.get_mut(&self.number).filter(|_| is_guarded) {
                    Some(new) if numeric(new) == old.and_then(numeric) => *new = next_number(old)?,
                    Some(_) if matches!(origin, Origin::Put(_)) => return Err(changes_it()),
                    _ => write.numbers.push(self.number.clone()),
                }
            }
            Operation::Delete => {}
        }
        Ok(())
    }

    fn problem(&self, cause: &str) -> String {
        format!(
            "a commit that writes a row must increment {:?} of its parent in table {:?}, but this one {cause}",
            self.number, self.table.name
        )
    }

    /// Returns the number by which a read of the code guards a write.
    fn guarded_number(&self, parts: &Parts, seen: &Seen) -> Option<Option<AttributeValue>> {
        Some(seen.guard(parts.address(&self.table), Vec::new)?.value(&self.number)?.cloned())
    }

    /// Returns whether an action on the parent item makes the check of every earlier list false.
    fn is_changed_by(&self, action: &Action, seen: &Seen) -> bool {
        match action {
            Action::Typed(Write { parts: Ok(parts), .. }) => self.is_changed_by_parts(parts, seen),
            Action::Typed(_) => false,
            Action::Sdk(action) => self.is_changed_by_sdk(action),
        }
    }

    fn is_changed_by_parts(&self, parts: &Parts, seen: &Seen) -> bool {
        let is_absent = |(name, condition): &(String, Condition)| {
            *name == self.table.partition_key && matches!(condition, Condition::Missing)
        };
        let is_new = parts.conditions.iter().any(is_absent)
            || seen.of(parts.address(&self.table)).next().is_some_and(|read| read.item.is_none());
        // A number that is set is higher only if the write is guarded by the old one.
        let is_higher = |new: &AttributeValue| {
            self.guarded_number(parts, seen).is_some_and(|old| numeric(new) > old.as_ref().and_then(numeric))
        };
        match &parts.operation {
            Operation::Delete => true,
            Operation::Put(item) => is_new || item.get(&self.number).is_some_and(is_higher),
            Operation::Update(edits) => edits.iter().any(|(name, edit)| match edit {
                Edit::Add { amount, .. } => is_new || *name == self.number && amount.is_positive(),
                Edit::Set(value) => is_new || *name == self.number && is_higher(value),
                Edit::Remove => false,
            }),
        }
    }

    fn is_changed_by_sdk(&self, action: &TransactWriteItem) -> bool {
        let condition = action.put.as_ref().and_then(|put| put.condition_expression()).map(tokens);
        action.delete.is_some()
            || action.update.as_ref().is_some_and(|update| updated_names(update).contains(&self.number.as_str()))
            || condition.is_some_and(|condition| condition.first() == Some(&"attribute_not_exists"))
    }
}
