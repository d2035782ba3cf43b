//! The due timers that wait for their aggregate's turn.
//!
//! A timer with a FIFO destination puts the head of its aggregate, so two such transactions would cancel each other. One timer
//! therefore has the turn, and the others wait here as their entries of the index.

use std::collections::{BTreeMap, HashMap};

use super::row::due_at;
use crate::dynamodb::Item;
use crate::dynamodb::store::attributes::Attributes;
use crate::outbox::names::{PK, SK};

/// Entries that can wait, which limits the memory. One aggregate fires only a few thousand in a run.
const MAX_WAITING: usize = 50_000;
/// So many can wait for each aggregate in any case, so that busy aggregates leave room for the others.
const MIN_SHARE: usize = 100;

/// The aggregates whose turn is taken, each with its waiting entries by due time and sort key.
#[derive(Default)]
pub(crate) struct Turns(HashMap<String, BTreeMap<(Option<i64>, String), Item>>);

impl Turns {
    /// Takes the aggregate's turn, and returns `false` if another timer has it.
    pub(crate) fn take(&mut self, aggregate: &str) -> bool {
        !self.is_taken(aggregate) && self.0.insert(aggregate.to_owned(), BTreeMap::new()).is_none()
    }

    pub(crate) fn is_taken(&self, aggregate: &str) -> bool {
        self.0.contains_key(aggregate)
    }

    /// Lets an entry wait for the turn that is taken. If too many wait, this returns the aggregate's latest one.
    pub(crate) fn wait(&mut self, entry: Item) -> Option<Item> {
        let aggregate = entry.string(PK).unwrap_or_default().into_owned();
        let key = (due_at(&entry), entry.string(SK).unwrap_or_default().into_owned());
        let waiting = self.0.entry(aggregate.clone()).or_default();
        waiting.insert(key, entry);
        let is_full = waiting.len() > MIN_SHARE && self.0.values().map(BTreeMap::len).sum::<usize>() > MAX_WAITING;
        self.0.get_mut(&aggregate).filter(|_| is_full)?.pop_last().map(|(_, entry)| entry)
    }

    /// Returns the aggregate's entry that is due first.
    pub(crate) fn next(&mut self, aggregate: &str) -> Option<Item> {
        self.0.get_mut(aggregate)?.pop_first().map(|(_, entry)| entry)
    }

    /// Frees the turn, and returns `false` if entries still wait for it.
    pub(crate) fn free(&mut self, aggregate: &str) -> bool {
        let is_free = self.0.get(aggregate).is_none_or(BTreeMap::is_empty);
        if is_free {
            self.0.remove(aggregate);
        }
        is_free
    }
}
