//! Lets a struct with a `Rest` pass through JSON, as in a PATCH.
//!
//! JSON drops the fields of a `Rest`. A struct that comes back with the known fields that were read in its place gets them again, so
//! that it is stored as a struct without a `Rest` would be.
//!
//! Any other struct from JSON is a new value, such as the body of a request, or an edit that has lost its fields. It can be such an
//! edit only if the run has parsed it after it turned the stored value into JSON. The put is then blocked.

use std::collections::{HashMap, HashSet};

use aws_sdk_dynamodb::types::AttributeValue::{self, L, M};

use super::members::{content, is_same_content, names_of, pair, unpaired};
use crate::dynamodb::store::{Checksum, Item};
use crate::dynamodb::table::value::rest::{Marked, Moment};

/// Compares what the code puts with what its type has read.
pub(super) struct RoundTrip<'a> {
    new: &'a Marked,
    read: &'a Marked,
    /// The stored fields that have no unchanged struct in their place, each with the signs of its struct.
    left: Vec<(&'a Item, Vec<Sign>)>,
    /// When the last struct with each sign was parsed, among those that get no stored fields.
    parsed: HashMap<Sign, Moment>,
    /// How many structs have taken these stored fields to another place.
    carried: HashMap<Checksum, usize>,
}

/// What a stored struct and a new one have in common if the new one can be its edit. A place is an address in the value that was read.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
enum Sign {
    Place(usize),
    /// The hash of the names of the known fields, for a struct that has moved.
    Names(u64),
}

impl Sign {
    fn place(read: &AttributeValue) -> Self {
        Self::Place(std::ptr::from_ref(read).addr())
    }
}

impl<'a> RoundTrip<'a> {
    /// Returns the item of the put with the stored fields of its unchanged structs, and a field that an edit would lose.
    pub(super) fn complete(put: &Item, new: &'a Marked, read: &'a Marked) -> (Item, Option<String>) {
        let mut trip = Self { new, read, left: Vec::new(), parsed: HashMap::new(), carried: HashMap::new() };
        let mut item = put.clone();
        if let (M(new), M(read)) = (&new.value, &read.value) {
            trip.fields(&mut item, new, read);
        }
        (item, trip.erased_field())
    }

    fn fields(&mut self, put: &mut Item, new: &Item, read: &'a Item) {
        for (name, put) in put {
            match (new.get(name), read.get(name)) {
                (Some(new), Some(read)) => self.value(put, new, read),
                (Some(new), None) => self.arrive(new, None),
                (None, _) => {}
            }
        }
        read.iter().filter(|(name, _)| !new.contains_key(*name)).for_each(|(_, read)| self.leave(read, None));
    }

    fn value(&mut self, put: &mut AttributeValue, new: &AttributeValue, read: &'a AttributeValue) {
        let place = Sign::place(read);
        match (put, new, read) {
            (M(put), M(of_new), M(of_read)) => {
                self.fields(put, of_new, of_read);
                let Some(parsed_at) = self.new.parsed_at(of_new) else { return };
                if is_same_content(Some(&self.new.known(new)), Some(&self.read.known(read))) {
                    self.read.copy_fields(of_read, put);
                } else {
                    self.left.extend(self.read.stored_fields(of_read).map(|fields| (fields, vec![place])));
                    self.parsed.insert(place, parsed_at);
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
                    match at.filter(|at| !gone.contains(&content_at(*at))).and_then(|at| of_read.get(at)) {
                        Some(read) => self.value(put, new, read),
                        None => self.arrive(new, Some(place)),
                    }
                }
                for (_, read) in of_read.iter().enumerate().filter(|(at, _)| gone.contains(&content_at(*at))) {
                    self.leave(read, Some(place));
                }
            }
            _ => {
                self.arrive(new, Some(place));
                self.leave(read, Some(place));
            }
        }
    }

    /// Notes the structs in a value that has no counterpart in what was read.
    fn arrive(&mut self, new: &AttributeValue, place: Option<Sign>) {
        for_each_struct(new, &mut |own| {
            if let Some(parsed_at) = self.new.parsed_at(own) {
                for sign in signs(own, place) {
                    self.parsed.entry(sign).and_modify(|last| *last = parsed_at.max(*last)).or_insert(parsed_at);
                }
            }
            if let Some(fields) = self.new.stored_fields(own) {
                *self.carried.entry(Checksum::of_attributes(fields)).or_default() += 1;
            }
        });
    }

    /// Notes the structs in a value that has no counterpart in what is put.
    fn leave(&mut self, read: &'a AttributeValue, place: Option<Sign>) {
        for_each_struct(read, &mut |own| {
            self.left.extend(self.read.stored_fields(own).map(|fields| (fields, signs(own, place))));
        });
    }

    fn erased_field(mut self) -> Option<String> {
        let erased = self.left.iter().filter_map(|(fields, signs)| {
            let checksum = Checksum::of_attributes(*fields);
            if let Some(count @ 1..) = self.carried.get_mut(&checksum) {
                *count -= 1;
                return None;
            }
            let serialised_at = self.new.serialised.get(&checksum)?;
            let can_be_edited = signs.iter().any(|sign| self.parsed.get(sign) > Some(serialised_at));
            fields.iter().filter(|(_, value)| can_be_edited && !value.is_null()).map(|(name, _)| name).min()
        });
        erased.min().cloned()
    }
}

/// Both structs of a comparison have the mark of their `Rest` among their names.
fn signs(own: &Item, place: Option<Sign>) -> Vec<Sign> {
    place.into_iter().chain([Sign::Names(names_of(own))]).collect()
}

fn for_each_struct<'a>(value: &'a AttributeValue, visit: &mut impl FnMut(&'a Item)) {
    match value {
        L(members) => members.iter().for_each(|member| for_each_struct(member, visit)),
        M(own) => {
            visit(own);
            own.values().for_each(|value| for_each_struct(value, visit));
        }
        _ => {}
    }
}
