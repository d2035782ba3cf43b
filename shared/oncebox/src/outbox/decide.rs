//! Read, decide and commit, until what was read is current.

use super::commit::{CommitOutcome, OutdatedRead, refuse_in_handler};
use super::once::KeyUse;
use super::{CommitError, Outbox, Transaction};
use crate::dynamodb::WriteError;
use crate::effect::Reads;
use crate::guard::{Run, Seen, read_log};
use crate::inbox::{IdempotentRequest, RepeatedRequest};
use crate::mistakes::{Mistake, Stop};
use crate::time::Deadline;

/// Why [`Outbox::decide_and_commit`] has no result.
pub(crate) enum NotDecided<E> {
    /// The closure has returned this error.
    Refused(E),
    /// The inbox has a row with the key of the request.
    Repeated(RepeatedRequest),
    Commit(CommitError),
}

impl<E: From<CommitError>> NotDecided<E> {
    fn into_error(self) -> E {
        match self {
            Self::Refused(error) => error,
            Self::Repeated(repeated) => CommitError::from(repeated).into(),
            Self::Commit(error) => error.into(),
        }
    }
}

/// The length of the read log before the first attempt. Later entries are forgotten if this commit fails or is cancelled.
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
    /// If the caller can repeat its request, as in `Env::producer`, use [`run_idempotent`](Self::run_idempotent). In a router, use
    /// [`Commit::run`](crate::Commit::run), unless the transaction is [safe to repeat](Transaction::safe_to_repeat).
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
        let request = &self.database.invocations.before_commit();
        let decide = async move |reads| {
            decide(reads).await.inspect(|(transaction, _)| {
                transaction.report_own_key();
                transaction.report_missing_key(request);
            })
        };
        self.decide_and_commit(request, None, decide).await.map_err(NotDecided::into_error)
    }

    /// Does what [`run`](Self::run) does, but only once for the key of `request`. The outbox needs an [inbox table](Self::inbox).
    ///
    /// `decide` returns a response of at most 16 KiB, which is stored with the transaction, even with an empty one. A repeat writes
    /// nothing and returns the first response, also if `decide` now fails. An error is not stored, so a later request can use its key.
    ///
    /// # Errors
    /// Returns the errors of [`run`](Self::run), or [`CommitError::IdempotencyKeyReused`] if the key was used for another request.
    /// If the first response can have had a secret, a repeat gets [`CommitError::ResponseNotStored`].
    ///
    /// # Examples
    /// ```
    /// use oncebox::inbox::IdempotentRequest;
    /// use oncebox::prelude::*;
    ///
    /// #[derive(serde::Deserialize)]
    /// struct Show {
    ///     seats: u32,
    /// }
    ///
    /// async fn buy(outbox: &Outbox, shows: &Table, user: &str, key: &str, id: &str) -> Result<String, Error> {
    ///     let buy = async |reads: Reads| match reads.get_item(shows, id).await? {
    ///         Some(Show { seats: 1.. }) => Ok((Transaction::new().apply(shows.item(id).subtract("seats", 1)), "bought")),
    ///         _ => Ok((Transaction::new(), "sold out")),
    ///     };
    ///     outbox.run_idempotent(IdempotentRequest::new("tickets", user, &key.parse()?, id), buy).await
    /// }
    /// ```
    pub async fn run_idempotent<R: Into<String>, E: From<CommitError>>(
        &self,
        request: IdempotentRequest,
        decide: impl AsyncFnOnce(Reads) -> Result<(Transaction, R), E> + Clone,
    ) -> Result<String, E> {
        // Even a refusal of `decide` would write to the inbox.
        refuse_in_handler()?;
        let request = &request.begun_at(self.database.now());
        let decide = async move |reads| {
            let (transaction, response) = decide(reads).await?;
            transaction.report_own_key();
            if !request.response.body.is_empty() {
                Mistake::ArgumentIgnored
                    .report("run_idempotent stores the closure's response, and not that of .response(…)");
            }
            let response: String = response.into();
            Ok((transaction.with_key(request.clone().response(&response)), response))
        };
        let run = self.database.invocations.before_commit();
        let key = KeyUse::begin(&run, Some(request)).ok_or(CommitError::KeyUsedTwice)?;
        let response = match self.decide_and_commit(&run, Some(request), decide).await {
            Ok(response) => response,
            Err(failure) => match self.explain(failure, Some(request), |_| true).await {
                NotDecided::Repeated(RepeatedRequest::Same(first)) => first.body,
                failure => return Err(failure.into_error()),
            },
        };
        key.keep();
        Ok(response)
    }

    /// `request` has the guards of the caller's earlier reads, and `key` is the one that `decide` adds to its transaction.
    pub(crate) async fn decide_and_commit<T, E>(
        &self,
        request: &Run,
        key: Option<&IdempotentRequest>,
        decide: impl AsyncFnOnce(Reads) -> Result<(Transaction, T), E> + Clone,
    ) -> Result<T, NotDecided<E>> {
        self.database.reporting(self.decide_after(request, key, decide)).await
    }

    async fn decide_after<T, E>(
        &self,
        request: &Run,
        key: Option<&IdempotentRequest>,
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
        let mut log = EarlierLog(read_log::len());
        loop {
            read_log::truncate(log.0);
            let run = Run::default();
            let reads = Reads::for_run(database.clone(), run.clone());
            // A refused write outranks what `decide` has made of its error.
            let decided =
                match (run.clone().enter(decide.clone()(reads)).await, run.report_own_write().then(Stop::take)) {
                    (_, Some(Some(stop))) => Err(stop),
                    (decided, _) => Ok(decided.map_err(NotDecided::Refused)?),
                };
            let (transaction, value) = match decided {
                Ok(decided) => decided,
                Err(stop) => {
                    return Err(self.stopped(stop, key).await.map_or_else(NotDecided::Commit, NotDecided::Repeated));
                }
            };
            if transaction.is_empty() {
                request.keep_guards(run.end());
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
                    CommitOutcome::Committed(_) => {
                        // The caller can put what `decide` has read and returned.
                        log.0 = read_log::len();
                        return Ok(value);
                    }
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
