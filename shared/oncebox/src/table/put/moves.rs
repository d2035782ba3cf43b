//! Follows the values that code moves from one place of an item to another.
//!
//! A first pass of the merge notes what has left its place, and what has arrived in a new one. A second pass matches them.

use std::collections::{BTreeSet, HashMap, HashSet, VecDeque};

use aws_sdk_dynamodb::types::AttributeValue;

use super::members::content;

/// A value that has left its place, and whose stored form differs from what its type writes.
pub(super) struct Taken {
    pub(super) stored: AttributeValue,
    pub(super) read: AttributeValue,
    /// A field that the type lacks, if an equal value elsewhere need not be this one.
    pub(super) unclear: Option<String>,
}

#[derive(Default)]
pub(super) struct Moves {
    is_second_pass: bool,
    /// The key is the hash of `Taken::read`.
    taken: HashMap<u64, VecDeque<Taken>>,
    arrived: HashSet<u64>,
    /// The unknown field of each removed member of a list. The key has the names of the member's known fields.
    removed: HashMap<BTreeSet<String>, String>,
    /// The names of the fields of each new member of a list.
    added: HashSet<BTreeSet<String>>,
}

impl Moves {
    /// Returns whether a second pass is needed.
    pub(super) fn begin_second_pass(&mut self) -> bool {
        self.is_second_pass = true;
        !self.taken.is_empty()
    }

    pub(super) fn note_taken(&mut self, taken: Taken) {
        if !self.is_second_pass {
            self.taken.entry(content(&taken.read)).or_default().push_back(taken);
        }
    }

    /// Returns the value that has become `new`, which only the second pass knows.
    pub(super) fn claim(&mut self, new: &AttributeValue) -> Option<Taken> {
        if self.is_second_pass {
            return self.taken.get_mut(&content(new))?.pop_front();
        }
        self.arrived.insert(content(new));
        None
    }

    pub(super) fn note_removed(&mut self, member: &AttributeValue, unknown_field: &str) {
        let names = self.names_of(member).filter(|_| !self.arrived.contains(&content(member)));
        self.removed.extend(names.map(|names| (names, unknown_field.to_owned())));
    }

    pub(super) fn note_added(&mut self, member: &AttributeValue) {
        self.added.extend(self.names_of(member));
    }

    /// Returns the unknown field of a member that the code may have edited on its way to another list.
    pub(super) fn field_of_edited(&self) -> Option<String> {
        self.added.iter().filter_map(|names| self.removed.get(names)).min().cloned()
    }

    fn names_of(&self, member: &AttributeValue) -> Option<BTreeSet<String>> {
        Some(member.as_m().ok().filter(|_| self.is_second_pass)?.keys().cloned().collect())
    }
}
