//! Applies the typed writes of several events to one item in memory, and turns them into one action.
//!
//! The action has the result that the writes would have one after the other. Whatever an event has seen or tested becomes a
//! part of its guard, with the value that the attribute had before the first write. A floor that holds stays a floor, for
//! every running sum, so additions need no copy of the item.

use std::sync::Arc;

use aws_sdk_dynamodb::types::{AttributeValue, TransactWriteItem};
use bigdecimal::BigDecimal;

use super::condition::comparison::Condition;
use super::intent::Typed;
use super::value::attribute::number_text;
use super::write::{Edit, Operation, Parts};
use crate::dynamodb::guard::{Guard, ItemCopy, Seen, View};
use crate::dynamodb::store::Item;
use crate::dynamodb::store::item_id::Address;
use crate::dynamodb::store::schema::Schema;

/// The writes to one item. A method that returns `None` has met a write that cannot fold, and leaves a fold that is useless.
#[derive(Clone)]
pub(crate) struct Fold {
    table: Arc<Schema>,
    key: Item,
    /// The committed item as it was last seen, if it was.
    before: Option<ItemCopy>,
    /// The item after the writes, if that is known.
    after: Option<ItemCopy>,
    guard: Guard,
    net: NetChange,
    /// Whether a write was a put. The function may lack the permission for any action that no event has asked for.
    can_put: bool,
}

#[derive(Clone)]
enum NetChange {
    /// Without an edit, the action only checks the item.
    Edits(Vec<(String, Edit)>),
    /// Puts or deletes the item, as `after` says.
    Whole,
}

impl Typed {
    /// Returns whether the write may be sent together with others. By default, it must only add, because a reader of the
    /// table's stream can rely on every `set`.
    pub(crate) fn can_fold(&self) -> bool {
        let only_adds = matches!(&self.parts.operation, Operation::Update(edits)
            if edits.iter().all(|(_, edit)| matches!(edit, Edit::Add { .. })));
        let is_existence = |(name, condition): &(String, Condition)| {
            matches!(condition, Condition::Present | Condition::Missing) && *name == self.table.partition_key
        };
        self.table.folds || only_adds && self.parts.conditions.iter().all(is_existence)
    }

    /// Returns whether only a copy of the item can decide its conditions.
    pub(crate) fn needs_copy(&self) -> bool {
        let must_exist = |(name, condition): &(String, Condition)| {
            matches!(condition, Condition::Present) && *name == self.table.partition_key
        };
        !self.parts.conditions.iter().all(must_exist)
    }

    pub(crate) fn has_conditions(&self) -> bool {
        let has_floor = |(_, edit): &(String, Edit)| matches!(edit, Edit::Add { floor: Some(_), .. });
        !self.parts.conditions.is_empty() || self.parts.edits().iter().any(has_floor)
    }

    pub(crate) fn address(&self) -> Address<'_> {
        self.parts.address(&self.table)
    }
}

impl Fold {
    /// Starts with the item of `write`, which is not applied yet.
    pub(crate) fn new(write: &Typed, before: Option<ItemCopy>) -> Self {
        Self {
            table: Arc::clone(&write.table),
            key: write.parts.key.clone(),
            after: before.clone(),
            before,
            guard: Guard::new(&write.table.partition_key),
            net: NetChange::Edits(Vec::new()),
            can_put: false,
        }
    }

    pub(crate) fn address(&self) -> Address<'_> {
        Address { table: &self.table.name, attributes: &self.key, is_key: true }
    }

    pub(crate) fn before(&self) -> Option<&ItemCopy> {
        self.before.as_ref()
    }

    pub(crate) fn after(&self) -> Option<&ItemCopy> {
        self.after.as_ref()
    }

    /// Returns whether an event has seen what the item has by now, and makes the action depend on that.
    pub(crate) fn confirm(&mut self, seen: &Guard) -> Option<bool> {
        let holds = seen.holds(self.after.as_ref()?.as_deref());
        self.guard_existence();
        seen.attributes.keys().for_each(|name| self.guard_attribute(name));
        Some(holds)
    }

    /// Returns whether a read of all attributes lacks one that this version of the item has. A guard cannot show that, because
    /// it names only known attributes. `write` is the handler's own, whose floors replace what it has seen.
    pub(crate) fn has_more_than(&self, version: Option<&ItemCopy>, seen: &Seen, write: Option<&Typed>) -> bool {
        let Some(Some(item)) = version else { return false };
        let has_floor = |name: &String| {
            let mut edits = write.iter().flat_map(|write| write.parts.edits());
            edits.any(|(edited, edit)| edited == name && matches!(edit, Edit::Add { floor: Some(_), .. }))
        };
        let reads = seen.of(self.address()).filter(|sighting| sighting.view == View::All);
        reads
            .filter_map(|sighting| sighting.item.as_ref())
            .any(|read| item.keys().any(|name| !read.contains_key(name) && !has_floor(name)))
    }

    /// Returns whether the conditions and floors of a write are true, and makes the action depend on that.
    pub(crate) fn test(&mut self, write: &Typed) -> Option<bool> {
        let Some(after) = self.after.clone() else {
            if !write.parts.conditions.is_empty() {
                self.guard.exists = Some(true);
            }
            return (!write.needs_copy()).then_some(true);
        };
        let attribute = |name: &str| after.as_ref().and_then(|item| item.get(name));
        let mut is_true = true;
        for (name, condition) in &write.parts.conditions {
            self.guard_attribute(name);
            is_true &= condition.holds(attribute(name));
        }
        for (name, edit) in write.parts.edits() {
            let Edit::Add { amount, floor, .. } = edit else { continue };
            let sum = number(attribute(name))? + amount;
            if floor.as_ref().is_some_and(|floor| sum < *floor) {
                self.guard_attribute(name);
                is_true = false;
            }
        }
        Some(is_true)
    }

    /// Applies a write whose conditions are true.
    pub(crate) fn apply(&mut self, write: &Typed) -> Option<()> {
        let whole = match &write.parts.operation {
            Operation::Update(edits) => return edits.iter().try_for_each(|(name, edit)| self.edit(name, edit)),
            Operation::Put(item) => Some(Arc::new(item.clone())),
            Operation::Delete => None,
        };
        if let NetChange::Edits(edits) = self.net.clone() {
            edits.iter().try_for_each(|(name, edit)| self.overwrite(name, edit))?;
        }
        self.can_put |= whole.is_some();
        (self.net, self.after) = (NetChange::Whole, Some(whole));
        Some(())
    }

    /// Returns the action, which fails with the current item. It is `None` if a sum has too many digits, or the guard is too long.
    pub(crate) fn action(&self) -> Option<TransactWriteItem> {
        let (mut guard, mut conditions) = (self.guard.clone(), Vec::new());
        if let Some(exists) = guard.exists.take() {
            conditions.push((guard.key_name.clone(), if exists { Condition::Present } else { Condition::Missing }));
        }
        let operation = match (&self.net, self.after.as_ref()) {
            (NetChange::Edits(edits), _) => Operation::Update(edits.clone()),
            (NetChange::Whole, Some(Some(item))) => Operation::Put(Item::clone(item)),
            (NetChange::Whole, _) => Operation::Delete,
        };
        let mut action = *Parts { key: self.key.clone(), operation, conditions }.into_action(&self.table.name).ok()?;
        guard.add_to(&mut action).then_some(action)
    }

    /// Returns whether the guard has the first value of every attribute that an event has seen or tested, unless an earlier
    /// event had replaced it. Each event comes with what it has seen, the write that it has tested, and the one that it has applied.
    pub(crate) fn guards_first_values<'a>(
        &self,
        events: impl Iterator<Item = (Option<Guard>, Option<&'a Typed>, Option<&'a Typed>)>,
    ) -> bool {
        let mut replaced: Vec<&String> = self.key.keys().collect();
        for (seen, tested, applied) in events {
            let conditions = tested.iter().flat_map(|write| &write.parts.conditions).map(|(name, _)| name);
            let names = seen.iter().flat_map(|seen| seen.attributes.keys()).chain(conditions);
            let is_guarded = |name: &String| {
                let first = self.before.as_ref().map(|item| item.as_ref().and_then(|item| item.get(name)));
                first.is_some() && self.guard.value(name) == first
            };
            if !names.filter(|name| !replaced.contains(name)).all(is_guarded) {
                return false;
            }
            match applied.map(|write| &write.parts.operation) {
                Some(Operation::Update(edits)) => replaced
                    .extend(edits.iter().filter(|(_, edit)| !matches!(edit, Edit::Add { .. })).map(|(name, _)| name)),
                // Later events see nothing of the committed item.
                Some(Operation::Put(_) | Operation::Delete) => break,
                None => {}
            }
        }
        true
    }

    fn edit(&mut self, name: &str, edit: &Edit) -> Option<()> {
        let mut net = edit.clone();
        let is_removal = matches!(edit, Edit::Remove);
        // A removal does not create a missing item.
        if let Some(after) = self.after.as_ref().filter(|after| after.is_some() || !is_removal) {
            let old = after.as_ref().and_then(|item| item.get(name));
            let new = match edit {
                Edit::Set(value) => Some(value.clone()),
                Edit::Remove => None,
                Edit::Add { amount, .. } => Some(AttributeValue::N(number_text(&(number(old)? + amount)).ok()?)),
            };
            let needs_put = after.is_none() && matches!(self.net, NetChange::Whole);
            if needs_put && !self.can_put {
                return None;
            }
            // DynamoDB can add neither to `NULL` nor to what the same action sets.
            if matches!(edit, Edit::Add { .. }) && (old.is_some_and(AttributeValue::is_null) || self.has_set(name)) {
                self.guard_attribute(name);
                net = Edit::Set(new.clone()?);
            }
            let item = Arc::make_mut(self.after.as_mut()?.get_or_insert_with(|| Arc::new(self.key.clone())));
            match new {
                Some(value) => item.insert(name.to_owned(), value),
                None => item.remove(name),
            };
        }
        let NetChange::Edits(edits) = &mut self.net else { return Some(()) };
        let earlier = edits.iter().position(|(edited, _)| edited == name).map(|position| edits.remove(position).1);
        // The earlier edit would have created the item, which a net write of removals does not.
        if is_removal && only_removes(edits) && matches!(earlier, Some(Edit::Set(_) | Edit::Add { .. })) {
            self.before.as_ref()?.as_ref()?;
            self.guard.exists = Some(true);
        }
        let net = match (earlier, net) {
            (None, net) => net,
            (Some(Edit::Add { amount: sum, floor: earlier, .. }), Edit::Add { amount, floor, is_subtraction }) => {
                Edit::Add {
                    floor: earlier.map(|earlier| earlier + &amount).max(floor),
                    amount: sum + amount,
                    is_subtraction,
                }
            }
            (Some(_), Edit::Add { .. }) => return None,
            (Some(earlier), net) => self.overwrite(name, &earlier).map(|()| net)?,
        };
        if let NetChange::Edits(edits) = &mut self.net {
            edits.push((name.to_owned(), net));
        }
        Some(())
    }

    /// Drops an edit that a later write replaces. An addition can fail, so the guard takes the place of its floor.
    fn overwrite(&mut self, name: &str, edit: &Edit) -> Option<()> {
        if matches!(edit, Edit::Add { .. }) {
            self.guard.keep(name, self.before.as_ref()?.as_ref());
        }
        Some(())
    }

    /// Returns whether the writes have decided an attribute, whatever it was before.
    fn has_set(&self, name: &str) -> bool {
        let NetChange::Edits(edits) = &self.net else { return true };
        edits.iter().any(|(edited, edit)| edited == name && !matches!(edit, Edit::Add { .. }))
    }

    fn guard_attribute(&mut self, name: &str) {
        if self.key.contains_key(name) {
            self.guard_existence();
        } else if let Some(before) = self.before.as_ref().filter(|_| !self.has_set(name)) {
            self.guard.keep(name, before.as_ref());
        }
    }

    /// After a write that does more than remove attributes, the item exists or is deleted, whether or not it existed before.
    fn guard_existence(&mut self) {
        if let (Some(before), NetChange::Edits(edits)) = (&self.before, &self.net)
            && only_removes(edits)
        {
            self.guard.exists = Some(before.is_some());
        }
    }
}

fn only_removes(edits: &[(String, Edit)]) -> bool {
    edits.iter().all(|(_, edit)| matches!(edit, Edit::Remove))
}

/// Returns the number to which an addition adds, or `None` if the attribute has another type.
fn number(attribute: Option<&AttributeValue>) -> Option<BigDecimal> {
    match attribute {
        None | Some(AttributeValue::Null(_)) => Some(0.into()),
        Some(value) => value.as_n().ok()?.parse().ok(),
    }
}
