//! Read, decide and commit, until what was read is current.

use super::commit::{CommitOutcome, OutdatedRead};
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

/// The length of the read log before the first attempt. Later entries belong to no other commit, even if this one is cancelled.
struct EarlierLog(usize);

impl Drop for EarlierLog {
    fn drop(&mut self) {
        read_log::truncate(self.0);
    }
}

impl Outbox {
    /// Calls `decide`, commits the transaction that it returns, and returns its value.
    ///
    /// The transaction commits only if what `decide` saw is unchanged. Otherwise a clone of `decide` runs again, so it must have
    /// no effect of its own. An empty transaction writes and checks nothing.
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
        self.decide_and_commit(&Run::before_commit(), decide).await.map_err(|failure| match failure {
            NotDecided::Refused(error) => error,
            NotDecided::Repeated(repeated) => CommitError::from(repeated).into(),
            NotDecided::Commit(error) => error.into(),
        })
    }

    /// `request` has the reads that the caller has made outside of `decide`. The commit checks them too.
    pub(crate) async fn decide_and_commit<T, E>(
        &self,
        request: &Run,
        decide: impl AsyncFnOnce(Reads) -> Result<(Transaction, T), E> + Clone,
    ) -> Result<T, NotDecided<E>> {
        self.database.reporting(self.decide_after(request, decide)).await
    }

    async fn decide_after<T, E>(
        &self,
        request: &Run,
        decide: impl AsyncFnOnce(Reads) -> Result<(Transaction, T), E> + Clone,
    ) -> Result<T, NotDecided<E>> {
        let database = &self.database;
        let deadline = Deadline::after(database.now(), self.commit_timeout);
        let unavailable = |error| NotDecided::Commit(CommitError::Unavailable(error));
        let read_too_early = |table: &str| {
            request.await_new_reads();
            unavailable(WriteError::read_too_early(table))
        };
        // What the last attempt has read itself, and its false guards.
        let (mut attempt, mut last, mut outdated) = (0, Seen::default(), Vec::<OutdatedRead>::new());
        let log = EarlierLog(read_log::len());
        loop {
            read_log::truncate(log.0);
            let run = Run::default();
            let reads = Reads::for_run(database.clone(), run.clone());
            let (transaction, value) = run.clone().enter(decide.clone()(reads)).await.map_err(NotDecided::Refused)?;
            if transaction.is_empty() {
                return Ok(value);
            }

            // `decide` cannot repeat an earlier read. If its own reads are as before, the false guard was of such a read.
            let own = run.end();
            let earlier = request.seen_before(&own);
            if let Some(read) = own.contradiction(&earlier) {
                return Err(read_too_early(&read.table));
            }
            let is_earlier = |read: &&OutdatedRead| earlier.sightings.iter().any(|seen| seen.table == read.table);
            if let Some(read) = outdated.iter().find(is_earlier)
                && !own.contradicts(&last)
                && !last.contradicts(&own)
            {
                return Err(read_too_early(&read.table));
            }

            last = if earlier.sightings.is_empty() { Seen::default() } else { own.clone() };
            outdated =
                match self.commit_seen(transaction, own.and(&earlier), request).await.map_err(NotDecided::Commit)? {
                    CommitOutcome::Committed(_) => return Ok(value),
                    CommitOutcome::Repeated(repeated) => return Err(NotDecided::Repeated(repeated)),
                    CommitOutcome::Outdated(reads) => reads,
                };

            let pause = database.backoff.delay(attempt);
            if pause >= deadline.remaining(database.now()) {
                let checked = outdated.iter().find(|read| read.is_only_read);
                return Err(unavailable(WriteError::busy(checked.map(|read| read.table.as_str()))));
            }
            tokio::time::sleep(pause).await;
            attempt += 1;
        }
    }
}
