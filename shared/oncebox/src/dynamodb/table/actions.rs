use std::collections::HashMap;
use std::sync::Arc;

use aws_sdk_dynamodb::types::{AttributeValue, TransactWriteItem};

use super::condition::comparison::Condition;
use super::condition::ordering::{Ordering, Orderings, Written};
use super::existence::Existence;
use super::intent::{Intent, Typed};
use super::kinds::check_kind;
use super::list::last_rows::ParentWrite;
use super::list::raise::raise_parents;
use super::put::changes::changes;
use super::respelled::check_keys;
use super::traps::{Put, check_attribute_name, check_floors, check_nested_fields, check_put, check_spelling};
use super::value::rest;
use super::write::{Action, Creation, Edit, Given, Operation, Origin, Parts, Write};
use crate::dynamodb::guard::{Guard, Seen, updated_names};
use crate::dynamodb::store::Item;
use crate::dynamodb::store::item_id::Address;
use crate::dynamodb::store::limits::MAX_ACTIONS;
use crate::dynamodb::store::schema::Schema;
use crate::dynamodb::store::tokens::{is_keyword, tokens};

/// The user's writes of one transaction, in the order in which they were added.
#[derive(Default, Clone, derive_more::Debug)]
#[debug("<{} actions>", _0.len())]
pub(crate) struct Actions(Vec<Action>);

impl Actions {
    pub(crate) fn push(&mut self, action: Action) {
        self.0.push(action);
    }

    pub(crate) fn extend(&mut self, other: Self) {
        self.0.extend(other.0);
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the SDK's actions and what is known about each, or the first mistake, without payload. `seen` is what the
    /// handler has read. [`Intent::protect`] completes the actions, when the size of the transaction is known.
    pub(crate) fn build(mut self, seen: &Seen) -> Result<(Vec<TransactWriteItem>, Vec<Intent>), String> {
        // The caller refuses too many actions. Comparing each with all others and with all reads would only delay that.
        let (fits, nothing) = (self.0.len() <= MAX_ACTIONS, Seen::default());
        let mut parents = Vec::new();
        if fits {
            self.check_items_differ()?;
            check_keys(&self.0, seen);
            parents = raise_parents(&mut self.0, seen)?;
            ParentWrite::add_keepers(&mut parents, &self.0, seen);
        }

        // Actions are large, and `collect` would move each several times. The spare place is for the inbox row.
        let places = self.0.len() + 1;
        let mut built = (Vec::with_capacity(places), Vec::with_capacity(places));
        for action in self.0 {
            let (action, intent) = action.build(if fits { seen } else { &nothing })?;
            built.0.push(*action);
            built.1.push(intent);
        }
        for (position, parent) in parents {
            if let Some((action, intent)) = built.0.get(position).zip(built.1.get_mut(position))
                && parent.is_needed(action)
            {
                // The SDK's put does not say what its key is.
                intent.item.get_or_insert_with(|| parent.id());
                intent.parent = Some(Box::new(parent));
            }
        }
        Ok(built)
    }

    /// DynamoDB rejects two actions on one item too, but does not say which.
    fn check_items_differ(&self) -> Result<(), String> {
        for (second, later) in self.0.iter().enumerate() {
            let Some(address) = later.address() else { continue };
            let is_same_item = |earlier: &Action| earlier.address().is_some_and(|earlier| earlier.is_same(address));
            if let Some(first) = self.0.iter().take(second).position(is_same_item) {
                return Err(format!(
                    "writes {} and {} name the same item of table {:?}, and DynamoDB allows one action for each item in \
                     a transaction; put all changes and conditions of the item into one write",
                    first + 1,
                    second + 1,
                    address.table
                ));
            }
        }
        Ok(())
    }
}

impl Action {
    pub(super) fn build(self, seen: &Seen) -> Result<(Box<TransactWriteItem>, Intent), String> {
        match self {
            Self::Sdk(mut action) => {
                let intent = sdk_intent(&action, seen).unwrap_or_default();
                intent.ask_for_item(&mut action);
                Ok((action, intent))
            }
            Self::Typed(Write { table, parts, orderings, origin, creation }) => parts
                .and_then(|parts| build_typed(Arc::clone(&table), parts, orderings, origin, creation, seen))
                .map_err(|mistake| format!("a write to table {:?} is invalid: {mistake}", table.name)),
        }
    }
}

fn sdk_intent(action: &TransactWriteItem, seen: &Seen) -> Option<Intent> {
    let address = Address::of(action)?;
    let written = || match (&action.put, &action.update) {
        (Some(put), _) => put.item.keys().map(String::as_str).collect(),
        (_, Some(update)) => updated_names(update),
        _ => Vec::new(),
    };
    let guard = seen.guard(address, written);
    let item = address.id().or_else(|| seen.of(address).next().map(|sighting| sighting.id.clone()));
    let read = seen.of(address).next().map(|sighting| sighting.item.as_deref());
    let condition = action.put.as_ref().and_then(|put| put.condition_expression()).map(tokens).unwrap_or_default();
    // An insert overwrites nothing.
    let is_insert =
        condition.first() == Some(&"attribute_not_exists") && !condition.iter().any(|token| is_keyword(token, &["or"]));
    if let Some(put) = action.put.as_ref().filter(|_| !is_insert) {
        let is_conditional = !matches!(condition.as_slice(), [] | ["attribute_exists", "(", _, ")"]);
        check_put(Put { address, item: &put.item, is_conditional, is_replacement: false }, seen);
    }
    for name in action.update.iter().filter_map(|update| update.expression_attribute_names()).flat_map(HashMap::values)
    {
        check_attribute_name(address.table, name, read.flatten());
    }
    let orderings = Orderings::of_action(action);
    read.into_iter().for_each(|item| orderings.check(address.table, item, false));
    let lacks_guard = guard.is_none() && !is_insert && seen.may_include(address);
    Some(Intent { item, guard, lacks_guard, ..Intent::with_orderings(orderings) })
}

fn build_typed(
    table: Arc<Schema>,
    mut parts: Parts,
    orderings: Vec<Ordering>,
    origin: Origin,
    creation: Creation,
    seen: &Seen,
) -> Result<(Box<TransactWriteItem>, Intent), String> {
    let address = parts.address(&table);
    let written = || match &parts.operation {
        Operation::Put(item) => item.keys().map(String::as_str).collect(),
        _ => parts.edits().iter().map(|(name, _)| name.as_str()).collect(),
    };
    let (item, mut guard) = (address.id(), seen.guard(address, written));
    let lacks_guard = guard.is_none() && seen.may_include(address);
    let read = seen.of(address).next().and_then(|sighting| sighting.item.clone());
    let changes = parts.check_put(&table, &origin, seen, guard.as_mut());
    parts.check(&table, &origin, &orderings, read.as_deref(), seen);
    let has_others = parts
        .conditions
        .iter()
        .any(|(name, condition)| !condition.holds(None) && orderings.iter().all(|ordering| ordering.name != *name));
    let orderings = Orderings::new(orderings, has_others, |name| parts.written(name), |name| parts.requires(name));
    let is_checked = seen.is_checked(address);
    // A guard decides already, unless only the library has learned that the item is missing, or only the library would create it.
    let is_decided = match creation {
        Creation::IfReadAsMissing => read.is_some() || seen.received(address).next().is_some(),
        Creation::Allowed => true,
        Creation::Never => read.is_some(),
    };
    let existence = if is_decided { Existence::Open } else { parts.require_item(&table) };
    let put = changes.map(|edits| {
        let operation = std::mem::replace(&mut parts.operation, Operation::Update(edits));
        Parts { key: Item::new(), operation, conditions: Vec::new() }.into_action(&table.name)
    });
    if let Some(guard) = &mut guard {
        orderings.check(&table.name, read.as_deref(), false);
        // A floor says exactly what the handler needs, so other events can change the number meanwhile. But a checked table
        // promises that every read holds at the commit.
        let floors = parts.edits().iter().filter(|(_, edit)| matches!(edit, Edit::Add { floor: Some(_), .. }));
        for (name, _) in floors.filter(|_| !is_checked) {
            guard.attributes.remove(name);
        }
        // A write without a change and without a condition asks for the guard alone.
        if parts.conditions.is_empty() && parts.is_check() {
            let exists = if read.is_some() { Condition::Present } else { Condition::Missing };
            parts.conditions.push((table.partition_key.clone(), exists));
        }
    }
    let typed = Typed::new(table, parts, read.as_deref());
    let (mut action, typed) = typed.into_action()?;
    let intent = Intent {
        item,
        guard,
        lacks_guard,
        typed,
        put: put.transpose()?,
        existence,
        ..Intent::with_orderings(orderings)
    };
    intent.ask_for_item(&mut action);
    Ok((action, intent))
}

impl Parts {
    pub(super) fn is_insert(&self) -> bool {
        matches!(self.operation, Operation::Put(_))
            && self.conditions.iter().any(|(_, condition)| matches!(condition, Condition::Missing))
    }

    /// Returns what the write does to an attribute.
    fn written(&self, name: &str) -> Option<Written<'_>> {
        match &self.operation {
            Operation::Put(item) => item.get(name).map(Written::Value),
            _ => self.edits().iter().find_map(|(edited, edit)| match edit {
                Edit::Set(value) if edited == name => Some(Written::Value(value)),
                Edit::Add { .. } if edited == name => Some(Written::Sum),
                _ => None,
            }),
        }
    }

    /// Returns whether the write has `if_some` for an attribute, or `if_exists` for its key.
    fn requires(&self, name: &str) -> bool {
        self.conditions.iter().any(|(required, condition)| {
            required == name
                && matches!(condition, Condition::Present | Condition::Compare("<>", AttributeValue::Null(_)))
        })
    }

    /// Reports what a put does by mistake, and returns its changes if only these are written.
    fn check_put(
        &self,
        table: &Schema,
        origin: &Origin,
        seen: &Seen,
        guard: Option<&mut Guard>,
    ) -> Option<Vec<(String, Edit)>> {
        let (Operation::Put(item), address) = (&self.operation, self.address(table)) else { return None };
        let conditions = || self.conditions.iter().map(|(_, condition)| condition);
        // An insert overwrites nothing.
        if self.is_insert() {
            return None;
        }
        if let Origin::Put(row) = origin {
            return changes(address, item, row, seen, guard);
        }
        let is_conditional = conditions().any(|condition| !matches!(condition, Condition::Present));
        check_put(Put { address, item, is_conditional, is_replacement: true }, seen);
        None
    }

    /// Reports what the edits and conditions do by mistake. `read` is their item, if the handler has found it.
    fn check(&self, table: &Schema, origin: &Origin, orderings: &[Ordering], read: Option<&Item>, seen: &Seen) {
        let address = self.address(table);
        check_floors(&table.name, self.edits(), orderings);
        for (name, edit) in self.edits().iter().filter(|_| read.is_some()) {
            let Edit::Set(value) = edit else { continue };
            if !origin.has(name, Given::WithKind) {
                check_kind(address, name, value, seen);
            }
            let check = || check_nested_fields(address, name, value, seen);
            if origin.has(name, Given::AsJson) { rest::as_if_absent(check) } else { check() }
        }
        orderings.iter().for_each(|ordering| ordering.check_value(&table.name));

        let tested = self.conditions.iter().map(|(name, _)| name).filter(|name| !self.key.contains_key(*name));
        for name in self.edits().iter().map(|(name, _)| name).chain(tested) {
            check_attribute_name(&table.name, name, read);
            check_spelling(address, name, self.edits(), seen);
        }
    }
}
