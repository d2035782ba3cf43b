//! Read, decide and commit, until what was read is current.

use super::commit::CommitOutcome;
use super::{CommitError, Outbox, Transaction};
use crate::dynamodb::WriteError;
use crate::dynamodb::guard::{Run, Seen, read_log};
use crate::effect::Reads;
use crate::inbox::RepeatedRequest;
use crate::time::Deadline;

/// Why [`Outbox::decide_and_commit`] has no result.
pub(crate) enum NotDecided<E> {
    /// The closure has returned this error.
    Refused(E),
    /// The inbox has a row with the key of the request.
    Repeated(RepeatedRequest),
    Commit(CommitError),
}

/// What the caller has read before an attempt. The caller gets it back for another attempt, even if its timeout has cancelled this one.
struct EarlierReads<'a> {
    run: &'a Run,
    seen: Seen,
    /// The length of the read log.
    logged: usize,
}

impl Drop for EarlierReads<'_> {
    fn drop(&mut self) {
        self.run.put_back(std::mem::take(&mut self.seen));
        read_log::truncate(self.logged);
    }
}

impl Outbox {
    /// Calls `decide`, commits the transaction that it returns, and returns its value.
    ///
    /// A write of an item that `decide` has read commits only if what it saw is unchanged. Otherwise a clone of `decide` runs
    /// again, so it must have no effect of its own. So it does if an item changes that it has only read from a
    /// [checked](crate::dynamodb::Table::checked) table. An empty transaction writes and checks nothing.
    ///
    /// The key of [`Transaction::idempotent`] counts only if `decide` returns its transaction. So refuse a request with a condition,
    /// such as `leaving_at_least`. Otherwise, a repeated purchase of the last ticket gets your "sold out" instead of
    /// [`CommitError::AlreadyCommitted`].
    ///
    /// # Errors
    /// Returns the error of `decide`, or that of the [commit](Self::commit). If others keep changing an item for the whole
    /// [`commit_timeout`](Self::commit_timeout), that is [`CommitError::Unavailable`], and you can try again. The last
    /// commit has a whole timeout of its own, so that its outcome is known.
    ///
    /// # Examples
    /// ```
    /// use oncebox::prelude::*;
    ///
    /// #[derive(Default, serde::Deserialize)]
    /// struct Cart {
    ///     skus: Vec<String>,
    /// }
    ///
    /// async fn add(outbox: &Outbox, carts: &Table, id: &str, sku: &str) -> Result<usize, Error> {
    ///     let add = async |reads: Reads| {
    ///         let mut cart: Cart = reads.get_item(carts, id).await?.unwrap_or_default();
    ///         cart.skus.push(sku.into());
    ///         Ok((Transaction::new().apply(carts.item(id).set("skus", &cart.skus)), cart.skus.len()))
    ///     };
    ///     outbox.run(add).await
    /// }
    /// ```
    pub async fn run<T, E: From<CommitError>>(
        &self,
        decide: impl AsyncFnOnce(Reads) -> Result<(Transaction, T), E> + Clone,
    ) -> Result<T, E> {
        self.decide_and_commit(&Run::default(), decide).await.map_err(|failure| match failure {
            NotDecided::Refused(error) => error,
            NotDecided::Repeated(repeated) => CommitError::from(repeated).into(),
            NotDecided::Commit(error) => error.into(),
        })
    }

    /// `outside` has the reads that the caller makes without the `Reads` of `decide`. They guard the writes too.
    pub(crate) async fn decide_and_commit<T, E>(
        &self,
        outside: &Run,
        decide: impl AsyncFnOnce(Reads) -> Result<(Transaction, T), E> + Clone,
    ) -> Result<T, NotDecided<E>> {
        let earlier = EarlierReads { run: outside, seen: outside.take(), logged: read_log::len() };
        self.database.reporting(self.decide_after(&earlier.seen, outside, decide)).await
    }

    async fn decide_after<T, E>(
        &self,
        earlier: &Seen,
        outside: &Run,
        decide: impl AsyncFnOnce(Reads) -> Result<(Transaction, T), E> + Clone,
    ) -> Result<T, NotDecided<E>> {
        let database = &self.database;
        let deadline = Deadline::after(database.now(), self.commit_timeout);
        let unavailable = |error| NotDecided::Commit(CommitError::Unavailable(error));
        // What the last attempt has read itself, and the tables of its false guards.
        let (mut attempt, mut outdated) = (0, None::<(Seen, Vec<String>)>);
        let logged = read_log::len();
        loop {
            read_log::truncate(logged);
            let run = Run::default();
            let reads = Reads::for_run(database.clone(), run.clone());
            let (transaction, value) = decide.clone()(reads).await.map_err(NotDecided::Refused)?;
            if transaction.is_empty() {
                return Ok(value);
            }
            let (own, other) = (run.end(), outside.take());
            // Their order is unknown, so a guard could have the newer of two values.
            let is_consistent = !own.contradicts(&other);
            let seen = own.and(&other);
            // `decide` cannot repeat an earlier read. If its own reads are as before, the false guard was of such a read.
            if let Some(read) = seen.contradiction(earlier) {
                return Err(unavailable(WriteError::read_too_early(&read.table)));
            }
            let is_same = |before: &Seen| !seen.contradicts(before) && !before.contradicts(&seen);
            if let Some((_, tables)) = outdated.take().filter(|(before, _)| is_same(before)) {
                let read = earlier.sightings.iter().find(|read| tables.contains(&read.table));
                return Err(unavailable(
                    read.map_or_else(WriteError::busy, |read| WriteError::read_too_early(&read.table)),
                ));
            }
            if is_consistent {
                let own_reads = (!earlier.sightings.is_empty()).then(|| seen.clone());
                match self.commit_seen(transaction, &seen.and(earlier)).await.map_err(NotDecided::Commit)? {
                    CommitOutcome::Committed(_) => return Ok(value),
                    CommitOutcome::Repeated(repeated) => return Err(NotDecided::Repeated(repeated)),
                    CommitOutcome::Outdated(tables) => outdated = own_reads.zip(Some(tables)),
                }
            }
            let pause = database.backoff.delay(attempt);
            if pause >= deadline.remaining(database.now()) {
                return Err(unavailable(WriteError::busy()));
            }
            tokio::time::sleep(pause).await;
            attempt += 1;
        }
    }
}
