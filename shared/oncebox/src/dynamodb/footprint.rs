//! Which attributes a commit writes. After a restore, this shows whether the order of two writes of an item can matter.

use aws_sdk_dynamodb::types::{TransactWriteItem, Update};
use serde::{Deserialize, Serialize};

use super::fnv;

/// The bits of a set of attributes. Every reader of JSON keeps a number of this size exact.
const BITS: u32 = 53;
/// Stands for the item itself, which an insert creates. No attribute has this bit.
const EXISTENCE: u64 = 1 << (BITS - 1);

/// Each name of an attribute has one bit. If two names have the same, an event is listed without need.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Footprint {
    /// What it sets or removes.
    sets: u64,
    adds: u64,
    /// A checksum of the name of an upsert's version.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    version: Option<u32>,
}

impl Footprint {
    /// A put, a delete, or a write that is not known.
    pub(crate) const WHOLE_ITEM: Self = Self { sets: (1 << BITS) - 1, adds: 0, version: None };
    /// An insert succeeds only before all updates of its item.
    pub(crate) const INSERT: Self = Self { sets: 0, adds: EXISTENCE, version: None };

    pub(crate) fn of_actions(actions: &[TransactWriteItem]) -> Self {
        if actions.iter().any(|action| action.put.is_some() || action.delete.is_some()) {
            return Self::WHOLE_ITEM;
        }
        actions.iter().filter_map(|action| action.update.as_ref()).fold(Self::default(), Self::update)
    }

    pub(crate) fn set(self, name: &str) -> Self {
        Self { sets: self.sets | bit(name), ..self }
    }

    pub(crate) fn add(self, name: &str) -> Self {
        Self { adds: self.adds | bit(name), ..self }
    }

    /// Makes it the footprint of an upsert whose version has this name.
    pub(crate) fn versioned_by(self, name: &str) -> Self {
        Self { version: Some(fnv(name.bytes())), ..self.set(name) }
    }

    pub(crate) fn is_versioned(self) -> bool {
        self.version.is_some()
    }

    /// Returns whether an item can depend on the order of the two. A common version keeps upserts in order.
    pub(crate) fn collides_with(self, other: Self) -> bool {
        let shared = (self.sets & (other.sets | other.adds)) | (self.adds & other.sets);
        shared != 0 && !(self.is_versioned() && self.version == other.version)
    }

    /// Every name counts, also that of an operand, because the result depends on it.
    fn update(mut self, update: &Update) -> Self {
        let is_separator = |letter: char| !letter.is_ascii_alphanumeric() && !matches!(letter, '#' | ':' | '_');
        let mut is_addition = false;
        for word in update.update_expression.split(is_separator) {
            if ["SET", "ADD", "REMOVE", "DELETE"].iter().any(|clause| word.eq_ignore_ascii_case(clause)) {
                is_addition = word.eq_ignore_ascii_case("ADD");
            } else if !word.starts_with(':') && !["", "if_not_exists", "list_append"].contains(&word) {
                let name = update.expression_attribute_names().and_then(|names| names.get(word));
                let name = name.map_or(word, String::as_str);
                self = if is_addition { self.add(name) } else { self.set(name) };
            }
        }
        self
    }
}

fn bit(name: &str) -> u64 {
    1 << (fnv(name.bytes()) % (BITS - 1))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::dynamodb::attributes::strings;

    #[test]
    fn an_update_has_the_attributes_of_its_expression() {
        let update = Update::builder().table_name("t").set_key(Some(strings([("id", "a")])));
        let update = update.update_expression("set #0=if_not_exists(b,:1)\nAdd c :1, d :1 REMOVE e");
        let update = update.expression_attribute_names("#0", "a").build().unwrap();
        let none = Footprint::default();
        assert_eq!(none.update(&update), none.set("a").set("b").add("c").add("d").set("e"));
    }

    #[test]
    fn writes_collide_if_one_sets_what_the_other_writes() {
        let none = Footprint::default();
        let (set, add, upsert) = (none.set("a"), none.add("a"), none.set("a").versioned_by("version"));
        for (one, other, collides) in [
            (set, set, true),
            (set, add, true),
            (add, add, false),
            (set, none.set("b"), false),
            (upsert, upsert, false),
            (upsert, add, true),
            (upsert, set.versioned_by("shipping"), true),
            (Footprint::INSERT, set, false),
            (Footprint::INSERT, Footprint::WHOLE_ITEM, true),
        ] {
            assert_eq!([one.collides_with(other), other.collides_with(one)], [collides; 2], "{one:?} {other:?}");
        }
    }
}
