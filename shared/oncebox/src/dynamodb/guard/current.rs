//! Gives every read to the run that must protect it, whichever `Reads` has made it.
//!
//! The *current* run is that of the handler or closure that is being polled. Outside of those, it is the run of the request, which
//! checks nothing. It only keeps the guards of what its `Reads` has read, and of what a closure without a commit has read, until a
//! commit writes that item. A commit cannot repeat those reads, so it fails if such a guard is false.

use futures::future::LocalBoxFuture;

use super::run::{OpenRun, Owner, RunState};
use super::{Run, Seen, Sighting};
use crate::dynamodb::store::item_id::ItemId;
use crate::support::scoped::Scope;
use crate::support::sync::lock;

/// How many finished reads of a request keep their guards.
const MAX_FINISHED: usize = 1000;

tokio::task_local! {
    static CURRENT: Run;
}

impl Scope for Run {
    fn enter(&mut self, step: &mut dyn FnMut() -> bool) {
        CURRENT.sync_scope(self.clone(), step);
    }

    fn around<'a>(&mut self, work: LocalBoxFuture<'a, ()>) -> LocalBoxFuture<'a, ()> {
        Box::pin(CURRENT.scope(self.clone(), work))
    }
}

impl Run {
    /// Creates the run of a producer's request.
    pub(crate) fn of_request() -> Self {
        Self::with(RunState { owner: Owner::Producer, ..RunState::open() })
    }

    /// Creates the run of an invocation of `Env::producer`.
    #[cfg(all(feature = "aws", any(feature = "consumer", feature = "relay")))]
    pub(crate) fn of_invocation() -> Self {
        Self::with(RunState { owner: Owner::Invocation, ..RunState::open() })
    }

    /// Creates the run of a router's request. Until it [begins](Self::begin), it keeps no guards of its `Reads`.
    #[cfg(feature = "router")]
    pub(crate) fn of_route() -> Self {
        Self::with(RunState { owner: Owner::Route, is_waiting: true, ..RunState::open() })
    }

    pub(crate) fn current() -> Option<Self> {
        CURRENT.try_with(Self::clone).ok()
    }

    /// Creates the run for the closure of a call that has a `.then`.
    #[cfg(feature = "http")]
    pub(crate) fn of_call() -> Self {
        Self::with(RunState { owner: Owner::Call, ..RunState::default() })
    }

    /// Makes this the current run while `work` is polled.
    pub(crate) fn enter<F: Future>(self, work: F) -> impl Future<Output = F::Output> {
        CURRENT.scope(self, work)
    }

    /// Returns the run for which a `Reads` of this one reads now, if that remembers all reads. A request's `Reads` reads for the
    /// closure that uses it, because that can repeat the read.
    pub(crate) fn reader(&self) -> Option<Self> {
        let run = if self.is_of_request() { Self::current() } else { None };
        Some(run.unwrap_or_else(|| self.clone())).filter(Self::is_open)
    }

    pub(super) fn owner(&self) -> Owner {
        lock(&self.0).owner
    }

    pub(crate) fn is_of_request(&self) -> bool {
        self.owner().is_request()
    }

    pub(crate) fn is_of_route(&self) -> bool {
        self.owner() == Owner::Route
    }

    pub(crate) fn is_of_invocation(&self) -> bool {
        self.owner() == Owner::Invocation
    }

    /// Marks a key of this request as used or as free. Returns whether that has changed.
    pub(crate) fn mark_key(&self, key: &str, is_used: bool) -> bool {
        let keys = &mut lock(&self.0).used_keys;
        if is_used { keys.insert(key.to_owned()) } else { keys.remove(key) }
    }

    /// Lets it remember all reads from now on.
    #[cfg(feature = "router")]
    pub(crate) fn begin(&self) {
        lock(&self.0).is_waiting = false;
    }

    /// Lets a handler or closure check an item that it has read from a checked table without its own `Reads`.
    pub(crate) fn foreign(&self, sighting: Sighting) {
        if self.owner() == Owner::Handler {
            self.remember([Sighting { is_in_receipt: false, ..sighting }]);
        }
    }

    /// Changes the number of a request's commits without a key, and returns it.
    pub(crate) fn count_unkeyed(&self, change: isize) -> isize {
        let mut state = lock(&self.0);
        state.unkeyed += change;
        state.unkeyed
    }

    /// Returns the reads of a request that count for a commit, beside those that its closure has made itself.
    pub(crate) fn seen_before(&self, own: &Seen) -> Seen {
        let Some(open) = &mut lock(&self.0).open else { return Seen::default() };
        own.sightings.iter().for_each(|sighting| open.forget_replaced(&sighting.id));
        open.seen.clone()
    }

    /// Lets a request read its items again after one of them has failed a commit. Until it does, its next commit fails too.
    pub(crate) fn await_new_reads(&self) {
        if let Some(open) = &mut lock(&self.0).open {
            open.replaceable = open.seen.sightings.len();
        }
    }

    /// Takes the reads of a closure that has committed nothing as finished ones. Its caller can write what it has returned.
    pub(crate) fn keep_guards(&self, reads: Seen) {
        let Some(open) = &mut lock(&self.0).open else { return };
        reads.sightings.iter().for_each(|sighting| open.forget_replaced(&sighting.id));
        let (at, count) = (open.replaceable.min(open.seen.sightings.len()), reads.sightings.len());
        let finished = |sighting: Sighting| Sighting { checked_table: None, is_in_receipt: false, ..sighting };
        open.seen.sightings.splice(at..at, reads.sightings.into_iter().map(finished));
        open.replaceable = (at + count).min(MAX_FINISHED);
        open.seen.sightings.drain(..at + count - open.replaceable);
    }

    /// Drops the guards of the items that a commit has `written`. A later commit can still write what was computed from the others,
    /// so they keep their guards until they are read again.
    pub(crate) fn finish(&self, written: &[ItemId]) {
        let Some(OpenRun { seen, replaceable, .. }) = &mut lock(&self.0).open else { return };
        seen.sightings.retain(|sighting| !written.contains(&sighting.id));
        // A job can commit any number of times.
        let oldest = seen.sightings.len().saturating_sub(MAX_FINISHED);
        seen.sightings.drain(..oldest);
        (*replaceable, seen.queried) = (seen.sightings.len(), Vec::new());
    }
}

impl OpenRun {
    /// Forgets the reads of an item that a new one replaces.
    pub(super) fn forget_replaced(&mut self, item: &ItemId) {
        let (sightings, replaceable) = (&mut self.seen.sightings, self.replaceable);
        let range = ..replaceable.min(sightings.len());
        self.replaceable -= sightings.extract_if(range, |sighting| sighting.id == *item).count();
    }
}
