//! Lets a struct with a `Rest` pass through JSON, as in a PATCH of another field.
//!
//! JSON drops the fields of a `Rest`. A struct that comes back with the known fields that were read in its place gets them again, so
//! that it is stored as a struct without a `Rest` would be.

use std::collections::HashSet;

use aws_sdk_dynamodb::types::AttributeValue::{self, L, M};

use super::members::{content, is_same_content, pair, unpaired};
use crate::dynamodb::store::Item;
use crate::dynamodb::table::value::rest::Marked;

/// What the code puts, and what its type has read.
pub(super) struct RoundTrip<'a> {
    pub(super) new: &'a Marked,
    pub(super) read: &'a Marked,
}

impl RoundTrip<'_> {
    /// Returns the item of the put, with the stored fields of its unchanged structs.
    pub(super) fn item(&self, put: &Item) -> Item {
        let mut item = put.clone();
        if let (M(new), M(read)) = (&self.new.value, &self.read.value) {
            self.fields(&mut item, new, read);
        }
        item
    }

    fn fields(&self, put: &mut Item, new: &Item, read: &Item) {
        for (name, put) in put {
            if let Some((new, read)) = new.get(name).zip(read.get(name)) {
                self.value(put, new, read);
            }
        }
    }

    fn value(&self, put: &mut AttributeValue, new: &AttributeValue, read: &AttributeValue) {
        match (put, new, read) {
            (M(put), M(of_new), M(of_read)) => {
                self.fields(put, of_new, of_read);
                if self.new.is_from_json(of_new)
                    && is_same_content(Some(&self.new.known(new)), Some(&self.read.known(read)))
                {
                    self.read.copy_fields(of_read, put);
                }
            }
            (L(put), L(of_new), L(of_read)) if !self.new.has_stored_fields(new) => {
                let known = |whole: &Marked, members: &[_]| Vec::from_iter(members.iter().map(|one| whole.known(one)));
                let old = known(self.read, of_read);
                let places = pair(&old, &known(self.new, of_new));
                // If one of several equal members is gone, nothing tells which.
                let content_at = |at: usize| old.get(at).map(content);
                let gone: HashSet<_> = unpaired(&places, old.len()).into_iter().map(content_at).collect();
                for ((put, new), at) in put.iter_mut().zip(of_new).zip(places) {
                    if let Some(read) = at.filter(|at| !gone.contains(&content_at(*at))).and_then(|at| of_read.get(at))
                    {
                        self.value(put, new, read);
                    }
                }
            }
            _ => {}
        }
    }
}
