//! Which attributes a commit writes. After a restore, this shows whether the order of two writes of an item can matter.

use std::collections::BTreeSet;

use aws_sdk_dynamodb::types::{TransactWriteItem, Update};
use serde::{Deserialize, Serialize};

use super::fnv;
use super::tokens::{clause_of, words};

/// With more names, a footprint covers all attributes, so that its inbox row stays small.
const MAX_NAMES: usize = 24;

/// The attributes of one write, as checksums of their names. Equal checksums can list an event without need.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Footprint {
    #[serde(skip_serializing_if = "Option::is_none")]
    whole: Option<Whole>,
    /// What it sets or removes.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    sets: BTreeSet<u32>,
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    adds: BTreeSet<u32>,
    /// The version of an upsert.
    #[serde(skip_serializing_if = "Option::is_none")]
    version: Option<u32>,
    /// Whether the upsert waits for the previous version.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    in_sequence: bool,
}

/// A write of all attributes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Whole {
    Insert,
    Replace,
    /// An update with too many names, and the sum of their checksums.
    Update(u32),
}

impl Footprint {
    /// A put, a delete, or a write that is not known.
    pub(crate) const WHOLE_ITEM: &Self = &Self::whole(Whole::Replace);
    /// An insert succeeds only before all updates of its item.
    pub(crate) const INSERT: &Self = &Self::whole(Whole::Insert);

    const fn whole(kind: Whole) -> Self {
        Self { whole: Some(kind), sets: BTreeSet::new(), adds: BTreeSet::new(), version: None, in_sequence: false }
    }

    pub(crate) fn of_write(action: &TransactWriteItem) -> Self {
        action.update.as_ref().map_or_else(|| Self::WHOLE_ITEM.clone(), |update| Self::default().update(update))
    }

    pub(crate) fn set(mut self, name: &str) -> Self {
        self.sets.insert(checksum(name));
        self.bounded()
    }

    pub(crate) fn add(mut self, name: &str) -> Self {
        self.adds.insert(checksum(name));
        self.bounded()
    }

    /// Makes it the footprint of an upsert whose version has this name. Add its attributes first.
    pub(crate) fn versioned_by(self, name: &str) -> Self {
        Self { version: Some(checksum(name)), ..self.set(name) }
    }

    pub(crate) fn in_sequence(self) -> Self {
        Self { in_sequence: true, ..self }
    }

    pub(crate) fn is_versioned(&self) -> bool {
        self.version.is_some()
    }

    /// Returns whether an item can depend on the order of the two.
    pub(crate) fn collides_with(&self, other: &Self) -> bool {
        if self.is_versioned() && self.version == other.version {
            // A late upsert is stale, so its item lacks the attributes that the newer one does not set.
            return self != other && !(self.in_sequence && other.in_sequence);
        }
        self.overwrites(other) || other.overwrites(self)
    }

    fn overwrites(&self, other: &Self) -> bool {
        matches!(self.whole, Some(Whole::Replace | Whole::Update(_)))
            || !self.sets.is_disjoint(&other.sets)
            || !self.sets.is_disjoint(&other.adds)
    }

    fn bounded(self) -> Self {
        let earlier = match self.whole {
            Some(Whole::Update(sum)) => sum,
            _ if self.sets.len() + self.adds.len() > MAX_NAMES => 0,
            _ => return self,
        };
        Self::whole(Whole::Update(self.sets.into_iter().chain(self.adds).fold(earlier, u32::wrapping_add)))
    }

    /// Every name counts, also that of an operand, because the result depends on it.
    fn update(mut self, update: &Update) -> Self {
        let mut is_addition = false;
        for word in words(&update.update_expression) {
            if let Some(clause) = clause_of(word) {
                is_addition = clause == "ADD";
            } else if !word.starts_with(':') && !["if_not_exists", "list_append"].contains(&word) {
                let name = update.expression_attribute_names().and_then(|names| names.get(word));
                let name = name.map_or(word, String::as_str);
                self = if is_addition { self.add(name) } else { self.set(name) };
            }
        }
        self
    }
}

fn checksum(name: &str) -> u32 {
    fnv(name.bytes()) % 100_000
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::dynamodb::store::attributes::strings;

    #[test]
    fn an_update_has_the_attributes_of_its_expression() {
        let update = Update::builder().table_name("t").set_key(Some(strings([("id", "a")])));
        let update = update.update_expression("set #0=if_not_exists(b,:1)\nAdd c :1, d :1 REMOVE e");
        let update = update.expression_attribute_names("#0", "a").build().unwrap();
        let none = Footprint::default;
        assert_eq!(none().update(&update), none().set("a").set("b").add("c").add("d").set("e"));
    }

    #[test]
    fn writes_collide_if_one_sets_what_the_other_writes() {
        let sets = |name: &str, count| (0..count).fold(Footprint::default(), |all, at| all.set(&format!("{name}{at}")));
        let (set, add) = (&sets("a", 1), &Footprint::default().add("a0"));
        let upsert = &sets("a", 1).versioned_by("version");
        for (one, other, collides) in [
            (set, set, true),
            (set, add, true),
            (add, add, false),
            (&sets("a", MAX_NAMES), &sets("b", MAX_NAMES), false),
            (&sets("a", 100), add, true),
            (upsert, upsert, false),
            (&sets("a", 30).versioned_by("version"), &sets("a", 30).versioned_by("version"), false),
            (&sets("a", 30).versioned_by("version"), &sets("a", 31).versioned_by("version"), true),
            (upsert, &sets("b", 1).versioned_by("version"), true),
            (&upsert.clone().in_sequence(), &sets("b", 100).versioned_by("version").in_sequence(), false),
            (upsert, add, true),
            (upsert, &sets("a", 1).versioned_by("shipping"), true),
            (Footprint::INSERT, set, false),
            (Footprint::INSERT, Footprint::WHOLE_ITEM, true),
        ] {
            assert_eq!([one.collides_with(other), other.collides_with(one)], [collides; 2], "{one:?} {other:?}");
            assert!(serde_json::to_string(one).unwrap().len() < 180);
        }
    }
}
