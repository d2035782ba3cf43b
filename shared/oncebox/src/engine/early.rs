//! Decides whether a redo may be committed ahead of events whose receipts are a little older.
//!
//! Its handler must read and write the same as in the first commit. This module checks the rest: that the events which it
//! passes keep their results, even if the reads are the same only by chance.

use serde::{Deserialize, Serialize};

use crate::inbox::Written;

/// What the passed events use.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct Passed {
    /// One entry for each write of each event.
    pub(crate) writes: Vec<Written>,
    /// The items that an event reads, and does not write.
    pub(crate) reads: Vec<Written>,
    /// The items that an event writes after a read, or with a condition.
    pub(crate) checks: Vec<Written>,
}

impl Passed {
    /// Returns whether an event with these writes and reads may go first. Its handler has seen the whole item of each write
    /// in `updates`, and does not delete it.
    pub(crate) fn allows(&self, writes: &[Written], reads: &[Written], updates: &[Written]) -> bool {
        writes.iter().all(|write| {
            let others =
                Vec::from_iter(self.writes.iter().filter(|other| other.conflicts_with_any(&[write.as_read()])));
            let is_checked = write.conflicts_with_any(&self.checks);
            let is_harmless = if updates.contains(write) {
                // The item is as it was, so the additions came later, or they cancel each other, which takes two.
                others.len() == 1 || !is_checked
            } else {
                others.is_empty() || (write.commutes() && !is_checked && !reads.contains(&write.as_read()))
            };
            is_harmless && others.iter().all(|other| other.commutes()) && !write.conflicts_with_any(&self.reads)
        })
    }
}
