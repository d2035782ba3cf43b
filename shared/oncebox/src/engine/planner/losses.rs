//! How often other processes have made the guard of an event false, and with which attributes.
//!
//! A handler that is slower than the writers of its item can lose for ever. Its guard is never weakened. Instead, its
//! neighbours go first, its runs are limited, and a report tells its author which attributes to leave out.

use std::collections::BTreeSet;
use std::fmt::{self, Display, Formatter};

use crate::dynamodb::guard::{Guard, Sources};
use crate::dynamodb::store::Item;
use crate::dynamodb::store::item_id::is_equal;
use crate::telemetry::redacted_name;

/// So many losses in one delivery are no bad luck, even for a handler that commits right after its reads. The pauses between
/// them grow, so a function with a timeout of 5 seconds may have no time for more.
const HOPELESS: usize = 6;
/// How many attributes a report names.
const MAX_NAMED: usize = 8;

/// What another process has changed between a handler's read and its commit.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Change {
    pub(super) table: String,
    /// `None` if the item was created or deleted.
    pub(super) attribute: Option<String>,
}

/// The false guards of one event in one delivery, or of all events of an invocation.
#[derive(Debug, Default, Clone)]
pub(crate) struct Losses {
    pub(super) count: usize,
    pub(super) changes: BTreeSet<Change>,
}

impl Change {
    /// Returns the parts of a guard that are false for the `current` item.
    pub(super) fn against(table: &str, guard: &Guard, current: Option<&Item>) -> Vec<Self> {
        let change = |attribute: Option<&String>| Self { table: table.to_owned(), attribute: attribute.cloned() };
        if guard.exists.is_some_and(|exists| exists != current.is_some()) {
            return vec![change(None)];
        }
        let changed =
            guard.values().filter(|(name, value)| !is_equal(current.and_then(|item| item.get(*name)), *value));
        changed.map(|(name, _)| change(Some(name))).collect()
    }
}

impl Losses {
    /// Counts a failed transaction, if it has shown changes.
    pub(super) fn add(&mut self, changes: Vec<Change>) {
        self.count += usize::from(!changes.is_empty());
        self.changes.extend(changes);
    }

    /// Returns whether an event that has given up will probably lose in its next delivery too.
    pub(super) fn are_hopeless(&self, sources: Sources) -> bool {
        match sources {
            Sources::Known => self.count >= HOPELESS,
            // It also waits for something else, and may have had no time to lose twice.
            Sources::Unknown => self.count > 0,
        }
    }
}

impl Display for Losses {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        for (position, Change { table, attribute }) in self.changes.iter().take(MAX_NAMED).enumerate() {
            f.write_str(if position == 0 { "" } else { ", " })?;
            match attribute {
                Some(name) => write!(f, "{} in table {table:?}", redacted_name(name))?,
                None => write!(f, "whether the item exists in table {table:?}")?,
            }
        }
        match self.changes.len().saturating_sub(MAX_NAMED) {
            0 => Ok(()),
            more => write!(f, " and {more} more"),
        }
    }
}
