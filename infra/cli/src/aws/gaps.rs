//! What a command could not read.
//!
//! A command continues without a part that it cannot read, and notes that part here. Terminal and page name every gap, and
//! never say that all is well if there is one.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use crate::failure::Failure;
use crate::shell::Command;
use crate::text::Text;

/// The gaps of one answer.
#[derive(Debug, Clone, Default)]
pub(crate) struct Gaps(Arc<Mutex<BTreeMap<Text, Gap>>>);

#[derive(Debug)]
struct Gap {
    weight: Weight,
    /// The command that reads what a cap has left out.
    command: Option<Command>,
}

/// What a gap means for the exit status.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Weight {
    /// The status stays.
    Expected,
    /// The gap can hide a problem, so the status is not 0.
    Doubt,
    /// The command has failed, whatever else it has found.
    Failure,
}

impl Gaps {
    /// Returns a value that the answer needs, or notes why there is none.
    pub(crate) fn note<T>(&self, result: Result<T, Failure>) -> Option<T> {
        result.map_err(|failure| self.insert(failure.into(), Weight::Failure)).ok()
    }

    /// Returns a value that refines the answer, or notes why there is none.
    pub(crate) fn note_detail<T>(&self, result: Result<T, Failure>) -> Option<T> {
        result.map_err(|failure| self.add(failure)).ok()
    }

    /// Notes something that can hide a problem.
    pub(crate) fn add(&self, gap: impl Into<Text>) {
        self.insert(gap.into(), Weight::Doubt);
    }

    /// Notes something that a correct system can also have, such as a queue of another account.
    pub(crate) fn add_expected(&self, gap: impl Into<Text>) {
        self.insert(gap.into(), Weight::Expected);
    }

    /// Notes what a cap has left out, with the command that reads it.
    pub(crate) fn add_capped(&self, gap: String, weight: Weight, command: Command) {
        self.lock().insert(gap.into(), Gap { weight, command: Some(command) });
    }

    /// Takes over the gaps of a part of the answer.
    pub(crate) fn append(&self, part: &Self) {
        let mut gaps = std::mem::take(&mut *part.lock());
        self.lock().append(&mut gaps);
    }

    /// Returns the commands that read what caps have left out.
    pub(crate) fn commands(&self) -> Vec<Command> {
        self.lock().values().filter_map(|gap| gap.command.clone()).collect()
    }

    pub(crate) fn all(&self) -> Vec<Text> {
        self.lock().keys().cloned().collect()
    }

    /// Returns whether a gap has at least this weight.
    pub(crate) fn has(&self, weight: Weight) -> bool {
        self.lock().values().any(|gap| gap.weight >= weight)
    }

    fn insert(&self, gap: Text, weight: Weight) {
        let mut gaps = self.lock();
        let known = gaps.entry(gap).or_insert(Gap { weight, command: None });
        known.weight = known.weight.max(weight);
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<Text, Gap>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
