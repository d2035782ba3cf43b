//! Follows the values that code moves from one place of an item to another.
//!
//! A first pass of the merge notes what has left its place, and what has arrived in a new one. A second pass matches them.

use std::collections::{BTreeMap, HashMap, HashSet, VecDeque};

use aws_sdk_dynamodb::types::AttributeValue;

use super::members::{Probe, content, names_of};

/// A value that has left its place, and whose stored form differs from what its type writes.
pub(super) struct Taken {
    pub(super) stored: AttributeValue,
    pub(super) read: AttributeValue,
    /// A field that the type does not show, if an equal value elsewhere need not be this one.
    pub(super) unclear: Option<String>,
}

/// A member that has left its list with a value that its type does not show.
struct Removed {
    stored: AttributeValue,
    /// The hashes of what the type writes, and of the names of those fields.
    read: u64,
    names: u64,
    unseen: String,
}

#[derive(Default)]
pub(super) struct Moves {
    is_second_pass: bool,
    /// The key is the hash of `Taken::read`.
    taken: HashMap<u64, VecDeque<Taken>>,
    arrived: HashSet<u64>,
    /// In the second pass, only those that have arrived nowhere unchanged.
    removed: Vec<Removed>,
    /// The hashes of the names of the new structs whose type was asked. Structs with the same names share the answer.
    asked: HashSet<u64>,
}

impl Moves {
    /// Returns whether a second pass is needed.
    pub(super) fn begin_second_pass(&mut self) -> bool {
        self.is_second_pass = true;
        self.removed.retain(|member| !self.arrived.contains(&member.read));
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

    pub(super) fn note_removed(&mut self, stored: &AttributeValue, read: &AttributeValue, unseen: &str) {
        if let Some(fields) = read.as_m().ok().filter(|_| !self.is_second_pass) {
            let (read, names) = (content(read), names_of(fields));
            self.removed.push(Removed { stored: stored.clone(), read, names, unseen: unseen.to_owned() });
        }
    }

    /// Returns the unseen field of a removed member that the code can have edited into a `new` struct. That is possible if the
    /// place of that struct takes the member's type.
    pub(super) fn edited_into(&mut self, new: &AttributeValue, probe: Probe<'_>) -> Option<String> {
        if !self.is_second_pass || self.removed.is_empty() || !self.asked.insert(names_of(new.as_m().ok()?)) {
            return None;
        }
        let kinds = BTreeMap::from_iter(self.removed.iter().map(|member| (member.names, member)));
        let fits = |member: &&Removed| {
            probe(member.stored.clone())
                .is_some_and(|read| read.as_m().is_ok_and(|read| names_of(read) == member.names))
        };
        kinds.into_values().find(fits).map(|member| member.unseen.clone())
    }

    /// Returns the unseen field of a removed member that the code has assigned to a struct, which keeps its own stored fields.
    pub(super) fn assigned_as(&self, new: &AttributeValue) -> Option<String> {
        let new = (self.is_second_pass && !self.removed.is_empty()).then(|| content(new))?;
        self.removed.iter().find(|member| member.read == new).map(|member| member.unseen.clone())
    }
}
