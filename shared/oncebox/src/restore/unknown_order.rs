//! Finds the events without an inbox row whose order matters.
//!
//! Nothing says when such an event was committed, or when it was redone. So its time proves nothing, and only the other writes of
//! its item count.

use std::collections::BTreeMap;

use super::Lost;
use crate::inbox::Written;

/// Additions give the same result in any order, and so do versioned writes. Any other pair can differ.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    Addition,
    /// An `Insert` or an `Upsert`.
    Versioned,
    Other,
}

impl Kind {
    fn of(event: &Lost, write: Written) -> Self {
        // A receipt does not say whether its write was an addition or a versioned one.
        if event.answer.has_row || event.answer.has_condition || !write.commutes() {
            Self::Other
        } else if event.updates(write) {
            Self::Versioned
        } else {
            Self::Addition
        }
    }
}

pub(super) fn find<'a>(events: &[&'a Lost]) -> Vec<&'a Lost> {
    // The kind of each item's first write, and whether the order of its writes matters.
    let mut items = BTreeMap::<Written, (Kind, bool)>::new();
    for event in events {
        for write in &event.answer.items {
            let kind = Kind::of(event, *write);
            let item = items.entry(write.as_read());
            item.and_modify(|(first, matters)| *matters |= kind != *first || kind == Kind::Other)
                .or_insert((kind, false));
        }
    }
    let order_matters = |write: &Written| {
        items.get(&write.as_read()).is_some_and(|(_, matters)| *matters) || items.contains_key(&write.of_any_item())
    };
    let is_guess =
        |event: &&Lost| !event.answer.has_row && !event.answer.redone.as_ref().is_some_and(|redone| redone.settled);
    events.iter().copied().filter(is_guess).filter(|event| event.answer.items.iter().any(order_matters)).collect()
}
