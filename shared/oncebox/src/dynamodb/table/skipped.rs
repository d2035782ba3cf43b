//! Finds the stored fields that the type of a read has skipped, at any depth.
//!
//! A write that lacks a stored field either removes it on purpose, or has never seen it. Serde does not say which, least of all
//! inside a flattened struct or a tagged enum. So the item is parsed again, with a value in that place that no type accepts. If that
//! succeeds, the type skips the field. Only a write that lacks a field pays for this.

use std::collections::{BTreeMap, BTreeSet};

use aws_sdk_dynamodb::types::AttributeValue;

use super::value::attribute::bytes_to_lists;
use super::value::rest::UNKNOWN_FIELD;
use crate::dynamodb::guard::{Sighting, UnknownVariants};
use crate::dynamodb::store::Item;

/// A stored map with more members is taken for a map in Rust, whose values have one type.
const MAX_FIELDS: usize = 64;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Step<'a> {
    Field(&'a str),
    /// A member of a map that is too large to be a struct.
    Entry(&'a str),
    Index(usize),
}

/// A field of a stored map that a new value lacks.
struct Lacking<'a> {
    /// The path of that map in its item.
    parent: Vec<Step<'a>>,
    name: &'a str,
    is_null: bool,
}

impl Sighting {
    /// Returns the stored variants that the type does not know.
    pub(super) fn unknown_variants(&self) -> UnknownVariants {
        let variants = UnknownVariants::default();
        self.parses_with(&[], |_| (), &variants);
        variants
    }

    /// Returns whether the type skips an attribute.
    pub(super) fn skips(&self, name: &str) -> bool {
        self.skips_field(&[], name)
    }

    /// Returns whether the type has an attribute, and would also read this value of it.
    pub(super) fn takes(&self, name: &str, value: &AttributeValue) -> bool {
        self.view.has(name)
            && self.parses_with(&[Step::Field(name)], |old| *old = value.clone(), &UnknownVariants::default())
    }

    /// Returns a nested field of an attribute that its `new` value would erase, because the type has skipped it.
    pub(super) fn erased_field<'a>(&'a self, name: &'a str, new: &AttributeValue) -> Option<&'a str> {
        let mut lacking = self.lacking(name, new);
        lacking.retain(|field| !field.is_null);
        // A value for an attribute that the code has not seen at all is meant to replace it.
        if lacking.is_empty() || !self.view.has(name) || self.skips(name) {
            return None;
        }
        lacking.sort_by_key(|field| field.name);

        // Every question parses the whole item. So the members of a list share their answers, and so do the entries of a map.
        let (mut is_map, mut is_struct, mut asked) = (BTreeMap::new(), BTreeMap::new(), BTreeSet::new());
        let is_erased = |Lacking { parent, name, .. }: &Lacking<'a>| {
            let mut kind = Vec::new();
            for (depth, step) in parent.iter().enumerate() {
                let around = parent.get(..depth).unwrap_or_default();
                let is_field = matches!(step, Step::Field(_))
                    && (depth == 0 || !*is_map.entry(kind.clone()).or_insert_with(|| self.is_map(around)));
                kind.push(is_field.then_some(*step));
            }
            *is_struct.entry(kind.clone()).or_insert_with(|| self.skips_field(parent, UNKNOWN_FIELD))
                && asked.insert((kind, *name))
                && self.skips_field(parent, name)
        };
        lacking.into_iter().find(is_erased).map(|field| field.name)
    }

    fn lacking<'a>(&'a self, name: &'a str, new: &AttributeValue) -> Vec<Lacking<'a>> {
        let mut found = Vec::new();
        if let Some(old) = self.item.as_ref().and_then(|item| item.get(name)).filter(|old| old.is_m() || old.is_l()) {
            find_lacking(old, new, &mut vec![Step::Field(name)], &mut found);
        }
        found
    }

    /// Returns whether the type has a map in this place: it looks at every field, and needs none.
    fn is_map(&self, path: &[Step<'_>]) -> bool {
        let clear = |map: &mut AttributeValue| *map = AttributeValue::M(Item::new());
        !self.skips_field(path, UNKNOWN_FIELD) && self.parses_with(path, clear, &UnknownVariants::default())
    }

    fn skips_field(&self, parent: &[Step<'_>], name: &str) -> bool {
        // Even a `Value` and a string refuse these bytes, and a type for bytes refuses the list.
        let refused = AttributeValue::L(vec![AttributeValue::B([0xFF].as_slice().into()), AttributeValue::Bool(true)]);
        let insert = |parent: &mut AttributeValue| {
            if let AttributeValue::M(members) = parent {
                members.insert(name.to_owned(), refused.clone());
            }
        };
        self.parses_with(parent, insert, &UnknownVariants::default())
    }

    /// Returns whether the item still fits the type after a change in one place.
    fn parses_with(&self, path: &[Step<'_>], change: impl Fn(&mut AttributeValue), variants: &UnknownVariants) -> bool {
        let (Some(item), Some(parses)) = (&self.item, self.parses) else { return false };
        // The read can have got the stored bytes in either form.
        [false, true].into_iter().any(|as_lists| {
            let mut item = AttributeValue::M(Item::clone(item));
            if as_lists {
                bytes_to_lists(&mut item);
            }
            path.iter().try_fold(&mut item, child).into_iter().for_each(&change);
            matches!(item, AttributeValue::M(item) if parses(&item, variants))
        })
    }
}

fn child<'a>(value: &'a mut AttributeValue, step: &Step<'_>) -> Option<&'a mut AttributeValue> {
    match (value, step) {
        (AttributeValue::M(members), Step::Field(name) | Step::Entry(name)) => members.get_mut(*name),
        (AttributeValue::L(members), Step::Index(index)) => members.get_mut(*index),
        _ => None,
    }
}

fn find_lacking<'a>(
    old: &'a AttributeValue,
    new: &AttributeValue,
    path: &mut Vec<Step<'a>>,
    found: &mut Vec<Lacking<'a>>,
) {
    let mut visit = |step, old: &'a AttributeValue, new: Option<&AttributeValue>| match (step, new) {
        (_, Some(new)) => {
            path.push(step);
            find_lacking(old, new, path, found);
            path.pop();
        }
        (Step::Field(name) | Step::Entry(name), None) => {
            found.push(Lacking { parent: path.clone(), name, is_null: old.is_null() })
        }
        (Step::Index(_), None) => {}
    };
    match (old, new) {
        (AttributeValue::M(old), AttributeValue::M(new)) => {
            let step = if old.len() > MAX_FIELDS { Step::Entry } else { Step::Field };
            old.iter().for_each(|(name, old)| visit(step(name), old, new.get(name)));
        }
        // If a list has become shorter, any of its members can have moved up.
        (AttributeValue::L(old), AttributeValue::L(new)) => {
            old.iter()
                .enumerate()
                .for_each(|(index, old)| visit(Step::Index(index), old, new.get(index).or(new.last())));
        }
        _ => {}
    }
}
