//! Keeps `set`, `add` and `subtract` from creating their item, which DynamoDB would do.
//!
//! Such a write gets the condition that its item exists, after all checks for mistakes have seen it. From then on, that is an ordinary
//! condition, and it folds like `if_exists`. Only its failure has a meaning of its own: the event is retried, whatever `apply_or` says.
//!
//! The condition is left out if one of the author's own is false for a missing item. So if a write that has it fails, and DynamoDB returns
//! no item, the author's conditions were true.

use super::condition::comparison::Condition;
use super::write::{Edit, Parts};
use crate::dynamodb::store::schema::Schema;

/// Whether the library has added the condition that the item of a write exists.
#[derive(Default, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Existence {
    #[default]
    Open,
    /// It is the only condition.
    Required,
    /// The write has other conditions too, so its failure must return the item.
    AlsoRequired,
}

impl Parts {
    /// Adds the condition, if the write would otherwise create its item without being told to.
    pub(super) fn require_item(&mut self, table: &Schema) -> Existence {
        let creates = self.edits().iter().any(|(_, edit)| !matches!(edit, Edit::Remove));
        let floors = || {
            self.edits().iter().filter_map(|(_, edit)| match edit {
                Edit::Add { amount, floor, .. } => Some(amount >= floor.as_ref()?),
                Edit::Set(_) | Edit::Remove => None,
            })
        };
        let own = || self.conditions.iter().map(|(_, condition)| condition);
        // Only `if_absent` has this condition.
        let is_for_new_item = own().any(|condition| matches!(condition, Condition::Missing));
        let if_missing = Vec::from_iter(own().map(|condition| condition.holds(None)).chain(floors()));
        if !creates || is_for_new_item || if_missing.contains(&false) {
            return Existence::Open;
        }
        self.conditions.push((table.partition_key.clone(), Condition::Present));
        if if_missing.is_empty() { Existence::Required } else { Existence::AlsoRequired }
    }
}
