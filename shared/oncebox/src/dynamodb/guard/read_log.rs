//! Notes which items an event or a request has read in any way, to find a put that no guard protects.
//!
//! A guard needs a read by the run that commits. The log also has the reads before a call, through an index, and through an
//! `Outbox`. It belongs to the future of one event or request, and ends with it.

use std::sync::{Arc, Mutex};

use super::{Run, View};
use crate::dynamodb::store::Item;
use crate::dynamodb::store::item_id::Address;
use crate::support::sync::lock;

/// A function can read a whole table. Its first items are enough to find a mistake in its code.
const MAX_ENTRIES: usize = 1000;

tokio::task_local! {
    static LOG: Arc<Mutex<Vec<LoggedRead>>>;
}

struct LoggedRead {
    table: Arc<str>,
    key: Arc<Item>,
    view: View,
    source: Source,
}

/// How an item was read. A later variant outranks an earlier one.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Source {
    /// With the `Reads` of a run, which guards the writes of that run only.
    Run,
    NoRun,
    Index,
}

impl Source {
    /// Returns the source of a read by a key, or of a list of the table.
    pub(crate) fn of(run: Option<&Run>) -> Self {
        if run.is_some() { Self::Run } else { Self::NoRun }
    }
}

/// Gives `work` a log of its own.
pub(crate) fn begin<F: Future>(work: F) -> impl Future<Output = F::Output> {
    LOG.scope(Arc::default(), work)
}

/// The log of the caller, or a new one if that has none.
pub(crate) struct Joined(Arc<Mutex<Vec<LoggedRead>>>);

impl Joined {
    pub(crate) fn new() -> Self {
        Self(LOG.try_with(Arc::clone).unwrap_or_default())
    }

    pub(crate) fn enter(&self, step: &mut dyn FnMut() -> bool) -> bool {
        LOG.sync_scope(Arc::clone(&self.0), step)
    }

    pub(crate) fn around<F: Future>(&self, work: F) -> impl Future<Output = F::Output> + use<F> {
        LOG.scope(Arc::clone(&self.0), work)
    }
}

/// Notes the keys of items that were read from a table.
pub(crate) fn note(table: &str, keys: impl IntoIterator<Item = Arc<Item>>, view: View, source: Source) {
    with(|entries| {
        let table = Arc::from(table);
        let keys = keys.into_iter().take(MAX_ENTRIES.saturating_sub(entries.len()));
        entries.extend(keys.map(|key| LoggedRead { table: Arc::clone(&table), key, view, source }));
    });
}

/// Returns how an item was read with a view that `counts`, if it was.
pub(crate) fn find(item: Address<'_>, counts: impl Fn(View) -> bool) -> Option<Source> {
    let is_same = |LoggedRead { table, key, view, .. }: &&LoggedRead| {
        item.may_be_in(table)
            && item.is_same(Address { table: item.table, attributes: key, is_key: true })
            && counts(*view)
    };
    with(|entries| entries.iter().filter(is_same).map(|entry| entry.source).max()).flatten()
}

/// Visits the table and the key of every item.
pub(crate) fn for_each_key(mut visit: impl FnMut(&str, &Item)) {
    with(|entries| entries.iter().for_each(|entry| visit(&entry.table, &entry.key)));
}

/// Returns the number of reads so far.
pub(crate) fn len() -> usize {
    with(|entries| entries.len()).unwrap_or_default()
}

/// Forgets all but the first reads, because nothing follows from a run that is repeated.
pub(crate) fn truncate(len: usize) {
    with(|entries| entries.truncate(len));
}

fn with<T>(work: impl FnOnce(&mut Vec<LoggedRead>) -> T) -> Option<T> {
    LOG.try_with(|log| work(&mut lock(log))).ok()
}
