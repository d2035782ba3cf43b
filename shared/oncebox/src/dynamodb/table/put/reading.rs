//! Compares what a type reads from two stored values, as that type serialises it.

use aws_sdk_dynamodb::types::AttributeValue::{self, L, M};

use super::members::is_same_content;

/// What a type reads from one stored value. It is read twice, because a type can take a default from a clock or from chance.
pub(super) struct Reading([AttributeValue; 2]);

impl Reading {
    /// Returns `None` if the type cannot read the value.
    pub(super) fn of(first: Option<AttributeValue>, second: Option<AttributeValue>) -> Option<Self> {
        Some(Self([first?, second?]))
    }

    /// Returns whether another reading is the same, apart from what differs every time.
    pub(super) fn allows(&self, other: &AttributeValue) -> bool {
        let [first, second] = self.both();
        agrees(Some(other), [first, first, second])
    }

    pub(super) fn both(&self) -> [Option<&AttributeValue>; 2] {
        self.0.each_ref().map(Some)
    }
}

/// Returns whether each part of `found` is as in `wanted`, or as in two readings of one value.
pub(super) fn agrees(found: Option<&AttributeValue>, expected: [Option<&AttributeValue>; 3]) -> bool {
    let [wanted, first, second] = expected;
    if is_same_content(found, wanted) || is_same_content(found, first) {
        return true;
    }
    match (found, first) {
        (Some(M(fields)), Some(M(others))) => {
            let mut names = fields.keys().chain(others.keys().filter(|name| !fields.contains_key(*name)));
            names.all(|name| agrees(fields.get(name), expected.map(|value| value?.as_m().ok()?.get(name))))
        }
        (Some(L(members)), Some(L(others))) if members.len() == others.len() => {
            let member = |(at, found)| agrees(Some(found), expected.map(|value| value?.as_l().ok()?.get::<usize>(at)));
            members.iter().enumerate().all(member)
        }
        _ => !is_same_content(first, second),
    }
}
