//! Finds the stored values that a type hides: it writes their field, but with the same value whatever is stored.
//!
//! `skip_deserializing` does that, and so does a mask such as `***`. A new member of a list must not inherit such a value.

use std::collections::HashMap;

use aws_sdk_dynamodb::types::AttributeValue::{self, Bool, M, Null, S};

use super::members::{Probe, content};
use super::names::of_field;

/// The answers so far, by the name of the field and the hash of what the type writes. The members of a list share them.
#[derive(Default)]
pub(super) struct Hidden(HashMap<(String, u64), bool>);

impl Hidden {
    /// Returns the name of a field whose stored value the type hides, in a struct or in the structs that it holds.
    pub(super) fn field(&mut self, stored: &AttributeValue, read: &AttributeValue, probe: Probe<'_>) -> Option<String> {
        let (M(stored), M(read)) = (stored, read) else { return None };
        let differing =
            read.iter().filter_map(|(name, read)| Some((name, stored.get(name).filter(|old| *old != read)?, read)));
        let hidden = differing.filter_map(|(name, old, read)| {
            let probe = &of_field(stored, name, name, probe);
            if old.is_m() && read.is_m() {
                return self.field(old, read, probe);
            }
            let is_hidden = *self.0.entry((name.clone(), content(read))).or_insert_with(|| hides(old, read, probe));
            is_hidden.then(|| name.clone())
        });
        hidden.min()
    }
}

fn hides(stored: &AttributeValue, read: &AttributeValue, probe: Probe<'_>) -> bool {
    let reads_the_same = |value| probe(value).as_ref() == Some(read);
    // A skipped field accepts both of these values, and a masked string accepts neither.
    // An enum with `#[serde(other)]` accepts only the first. It hides nothing, because a new member gets a known variant.
    match [M([("?".to_owned(), Null(true))].into()), Bool(true)].map(reads_the_same) {
        [true, is_ignored] => is_ignored,
        [false, _] => stored.is_s() && reads_the_same(S("?".to_owned())),
    }
}
