//! Sorts the members of JSON objects without a tree, which would take a hundred times the memory of its text.
//!
//! A reader writes each token to one buffer, in a form of its own. At the end of an object, it takes the sorted members, and
//! replaces them with its form of the whole object.

use std::cmp::Ordering;

/// Ends a key. UTF-8 does not have this byte.
pub(super) const END: u8 = 0xFF;

/// What a reader has written so far.
pub(super) struct Members {
    pub(super) bytes: Vec<u8>,
    /// Where each member of the open objects begins. A member can have only five bytes of JSON, so a `usize` would be too large.
    starts: Vec<u32>,
}

/// An object whose end was not read yet, as the number of members before it.
#[derive(Clone, Copy)]
pub(super) struct OpenObject(u32);

impl Members {
    pub(super) fn for_json(json: &str) -> Self {
        Self { bytes: Vec::with_capacity(json.len() + 64), starts: Vec::new() }
    }

    pub(super) fn open(&self) -> OpenObject {
        OpenObject(narrow(self.starts.len()))
    }

    /// Begins a member of the innermost object. The bytes that follow are its value.
    pub(super) fn add_key(&mut self, key: &str) {
        self.starts.push(narrow(self.bytes.len()));
        self.bytes.extend_from_slice(key.as_bytes());
        self.bytes.push(END);
    }

    /// Returns how many bytes the members of the innermost object have.
    pub(super) fn size(&self, object: OpenObject) -> usize {
        self.bytes.len() - self.start(object.0)
    }

    /// Returns each member of the innermost object as its key, [`END`] and its value. Equal keys keep their order.
    pub(super) fn sorted(&self, object: OpenObject) -> impl Iterator<Item = &[u8]> {
        let member = |index: u32| self.bytes.get(self.start(index)..self.start(index + 1)).unwrap_or_default();
        let mut order = Vec::from_iter(object.0..narrow(self.starts.len()));
        order.sort_unstable_by(|one, other| compare_keys(member(*one), member(*other)).then(one.cmp(other)));
        order.into_iter().map(member)
    }

    /// Removes the members of the innermost object.
    pub(super) fn close(&mut self, object: OpenObject) {
        self.bytes.truncate(self.start(object.0));
        self.starts.truncate(object.0 as usize);
    }

    fn start(&self, index: u32) -> usize {
        self.starts.get(index as usize).map_or(self.bytes.len(), |start| *start as usize)
    }
}

/// Compares the keys of two members. It stops at their first difference, so one long key does not slow down a sort.
fn compare_keys(one: &[u8], other: &[u8]) -> Ordering {
    let last = one.iter().zip(other).find(|(one, other)| one != other || **one == END);
    // The addition puts the end of a key before every other byte.
    last.map_or(Ordering::Equal, |(one, other)| one.wrapping_add(1).cmp(&other.wrapping_add(1)))
}

/// Requests and messages have a few megabytes at most.
fn narrow(position: usize) -> u32 {
    u32::try_from(position).unwrap_or(u32::MAX)
}
