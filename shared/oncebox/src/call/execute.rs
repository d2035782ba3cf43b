//! Runs the call of one delivery: lease, request, commit. [`state`](super::state) decides whether it may.

use std::panic::AssertUnwindSafe;
use std::time::Duration;

use aws_sdk_dynamodb::types::TransactWriteItem;
use futures::FutureExt;

use super::operation::CallOperation;
use super::pending::PendingCall;
use super::plan::{CallResult, CallSender, Idempotency, MIN_TIMEOUT, OnUnknown, Plan, Target};
use super::response::Response;
use super::state::{NextStep, find_pending, incomplete, unknown};
use crate::dynamodb::{Item, WriteError};
use crate::effect::error::HandlerError;
use crate::engine::planner::INBOX_ROW;
use crate::engine::{Committer, Delivery, OwnChange, Verdict, id_reused, unless_stopped};
use crate::inbox::{InboxKey, TransactionFailure};
use crate::lambda::drop_panic;
use crate::support::mistakes::Stop;
use crate::telemetry::redacted_message;
use crate::time::Deadline;

/// How often the lease can change hands while a delivery tries to get it.
const MAX_LEASE_ATTEMPTS: u32 = 3;
/// The time between the end of an invocation and the end of its lease, for clocks that differ.
const LEASE_MARGIN: Duration = Duration::from_secs(5);
/// The time that is reserved for the commit after the response.
const MAX_COMMIT_TIME: Duration = Duration::from_secs(2);
/// What must be left of it after the neighbours of a call without a key.
const MIN_COMMIT_TIME: Duration = Duration::from_millis(250);
/// How long releasing a lease can take; if that fails, the lease expires.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(1);

/// The position of the pending call in the transaction that stores it. The check of the event's timer follows.
const CALL_ROW: usize = INBOX_ROW + 1;

/// The call of one delivery.
pub(crate) struct Execution<'a> {
    pub(crate) plan: &'a Plan,
    pub(crate) target: Target,
    /// The table of pending calls.
    pub(crate) table: &'a str,
    pub(crate) committer: &'a Committer,
    pub(crate) delivery: &'a Delivery<'a>,
    /// The mistake of the handler's run, which may only continue the call that is pending.
    pub(crate) stop: Option<Stop>,
}

/// A pending call that only this delivery can continue until the lease expires.
pub(super) struct Lease {
    pub(super) pending: PendingCall,
    /// Whether this delivery started the call, so that no earlier one can have sent the request.
    pub(super) is_first: bool,
    pub(super) step: NextStep,
}

/// What happens to the pending call if its effects were not committed.
enum LeaseEnd {
    /// It stays, for the next delivery or for an operator.
    Release(Verdict, Option<String>),
    /// It stays with this response.
    KeepResponse(Verdict, Box<Response>),
    /// It is deleted, because the request was not carried out. The next delivery starts a new call.
    Delete(Verdict),
}

impl Execution<'_> {
    /// Returns the verdict that [`run`](Self::run) would have now if the provider accepted the call, without sending or
    /// writing anything.
    pub(crate) async fn dry_run(&self) -> Verdict {
        if let Err(stopped) = self.call_to_continue().await {
            return stopped;
        }
        if let Some(loss) = self.delivery.loss() {
            return self.recorded_call(loss).err().unwrap_or(Verdict::Applied);
        }
        let existing = find_pending(self.table, self.committer, self.delivery).await;
        match existing.and_then(|call| call.map(|call| self.next_step(&call)).transpose()) {
            Ok(None | Some(NextStep::Send | NextStep::Commit(_))) => Verdict::Applied,
            Ok(Some(NextStep::Forget(verdict))) | Err(verdict) => verdict,
        }
    }

    /// Makes the call, or continues one that an earlier delivery started, and commits the effects of its response.
    pub(crate) async fn run(&self, sender: impl CallSender) -> Verdict {
        if let Some(loss) = self.delivery.loss() {
            return Box::pin(self.redo(loss, sender)).await.unwrap_or_else(|verdict| verdict);
        }
        let lease = match self.acquire_lease().await {
            Ok(lease) => lease,
            Err(verdict) => return verdict,
        };
        let is_other = !self.plan.is_withdrawn() && !lease.pending.request.has_same_bytes(&self.plan.request);
        if is_other && !matches!(lease.step, NextStep::Forget(_)) {
            // This is not reported as a mistake, because correct code can put the time into a body.
            tracing::warn!("the handler has built another request, but the call continues with the stored one");
        }
        crate::support::fault::point("http-after-start");
        match self.finish(&lease, sender).await {
            Ok(verdict) => verdict,
            Err(LeaseEnd::Release(verdict, error)) => {
                self.release(&lease, error.as_deref(), None).await;
                verdict
            }
            Err(LeaseEnd::KeepResponse(verdict, response)) => {
                self.release(&lease, None, Some(&response)).await;
                verdict
            }
            Err(LeaseEnd::Delete(verdict)) => {
                self.delete(&lease).await;
                verdict
            }
        }
    }

    /// Stores the pending call, or takes it over if the lease of an earlier delivery has expired.
    ///
    /// # Errors
    /// Returns the verdict if the request must not be sent now.
    async fn acquire_lease(&self) -> Result<Lease, Verdict> {
        let Some(inbox_key) = self.committer.inbox_key(self.delivery.event, self.delivery.now) else {
            return Err(Verdict::Transient("the consumer has no inbox table; set INBOX_TABLE".to_owned()));
        };
        if self.timeout_within(self.delivery.deadline.remaining(self.delivery.now)).is_none() {
            let problem = "the function's timeout is too short for a call; increase it to at least 10 seconds";
            return Err(Verdict::Transient(problem.to_owned()));
        }
        self.timeout(Duration::ZERO).ok_or(Verdict::NotStarted)?;
        let mut pending = self.new_call();
        let mut replaces: Option<String> = None;
        let mut step = NextStep::Send;
        for _ in 0..MAX_LEASE_ATTEMPTS {
            if replaces.is_none()
                && let Some(existing) = self.call_to_continue().await?
            {
                step = self.next_step(&existing)?;
                replaces = Some(existing.lease.clone());
                pending = self.take_over(existing);
            }
            let Err(error) = self.store(&inbox_key, &pending, replaces.as_deref()).await? else {
                self.delivery.note_claimed();
                let sends_again = self.plan.idempotency == Idempotency::None(OnUnknown::SendAgain);
                if sends_again && replaces.is_some() && matches!(step, NextStep::Send) {
                    self.delivery.trace.call_repeated();
                    tracing::warn!("sending a request again although it may have been carried out");
                }
                return Ok(Lease { pending, is_first: replaces.is_none(), step });
            };
            match inbox_key.explain(&error, INBOX_ROW) {
                TransactionFailure::Duplicate => return Err(Verdict::Duplicate),
                TransactionFailure::IdReused => return Err(id_reused()),
                TransactionFailure::Rejected => return Err(Verdict::Permanent(redacted_message(&error))),
                TransactionFailure::Retryable => return Err(Verdict::failed(&error)),
                TransactionFailure::OutcomeUnknown => {
                    // The row may exist, but no request was sent.
                    let lease = Lease { pending, is_first: replaces.is_none(), step };
                    if lease.is_first {
                        self.delete(&lease).await
                    } else {
                        self.release(&lease, None, None).await
                    }
                    return Err(Verdict::failed(&error));
                }
                TransactionFailure::ConditionFailed(positions) => {
                    if positions.contains(&(CALL_ROW + 1)) {
                        self.committer.check_timer(self.delivery).await?;
                    }
                    if !positions.contains(&CALL_ROW) {
                        continue;
                    }
                }
            }
            let Some(row) = self.existing(&pending, &error).await? else {
                // The other delivery has finished in the meantime.
                (pending, replaces, step) = (self.new_call(), None, NextStep::Send);
                continue;
            };
            let existing = PendingCall::read(&row).ok_or_else(incomplete)?;
            step = self.next_step(&existing)?;
            replaces = Some(existing.lease.clone());
            pending = self.take_over(existing);
        }
        Err(Verdict::Transient("other deliveries of this event are processing the call".to_owned()))
    }

    /// Returns the pending call if the run must not start one, because it has a stop or has withdrawn its call. A call that may have
    /// been sent continues in both cases.
    ///
    /// # Errors
    /// Returns the verdict of such a run if there is no pending call.
    pub(crate) async fn call_to_continue(&self) -> Result<Option<PendingCall>, Verdict> {
        // A redo repeats what was done, whatever the handler wants by now.
        let is_withdrawn = self.plan.is_withdrawn() && self.delivery.loss().is_none();
        if self.stop.is_none() && !is_withdrawn {
            return Ok(None);
        }
        match (find_pending(self.table, self.committer, self.delivery).await?, &self.stop) {
            (Some(call), _) => Ok(Some(call)),
            (None, Some(stop)) => {
                stop.clone().put_back();
                Err(Verdict::Transient(stop.to_string()))
            }
            (None, None) => Err(Verdict::Transient("the withdrawn call has ended in the meantime".to_owned())),
        }
    }

    pub(super) fn new_call(&self) -> PendingCall {
        let database = &self.committer.database;
        let now = database.now();
        let end = self.delivery.deadline.instant().max(now);
        let lease = database.new_id().to_string();
        let operation = self.operation();
        PendingCall {
            request: self.plan.request.clone(),
            response: None,
            last_error: None,
            // Later deliveries get a new lease and keep this key. Many providers accept only short keys, such as UUIDs.
            idempotency_key: lease.clone(),
            provider: self.target.address.clone(),
            started_at: now.as_millisecond(),
            lease_until: Deadline::after(end, LEASE_MARGIN).instant().as_millisecond(),
            key_header: match &self.plan.idempotency {
                Idempotency::Key { header, .. } => Some(header.clone()),
                Idempotency::None(_) => None,
            },
            provider_name: self.target.name.clone(),
            pk: PendingCall::partition_key(&self.committer.consumer, self.delivery.event),
            content_hash: self.delivery.event.content_hash(),
            url_hash: operation.url_hash(),
            operation: operation.name(),
            code: operation.code(),
            discarded: None,
            format_1: None,
            lease,
        }
    }

    /// Stores `pending`, on the condition that the inbox key does not exist. That claims the event of a timer.
    async fn store(
        &self,
        inbox_key: &InboxKey,
        pending: &PendingCall,
        replaces: Option<&str>,
    ) -> Result<Result<(), WriteError>, Verdict> {
        let check = inbox_key.check_absent();
        #[cfg(feature = "fault-injection")]
        let check = self.committer.sabotage.weaken_check(check);
        let mut actions = check
            .build()
            .and_then(|check| {
                let check = TransactWriteItem::builder().condition_check(check).build();
                Ok(vec![check, pending.put(self.table, replaces)?])
            })
            .map_err(|error| Verdict::Permanent(error.to_string()))?;
        if let Some(claim) = self.delivery.claim() {
            claim.protect(&mut actions, OwnChange::None)?;
        }
        let database = self.committer.database.with_few_refusals();
        Ok(database.transact(&actions, self.delivery.deadline.halfway(database.now())).await)
    }

    /// Returns the row that prevented the write.
    async fn existing(&self, pending: &PendingCall, error: &WriteError) -> Result<Option<Item>, Verdict> {
        if let Some(row) = error.item(CALL_ROW) {
            return Ok(Some(row.clone()));
        }
        let row = self.committer.database.get(self.table, pending.key()).await;
        row.map_err(|error| Verdict::failed(&error))
    }

    pub(super) fn operation(&self) -> CallOperation<'_> {
        CallOperation { plan: self.plan, target: &self.target }
    }

    pub(super) fn next_step(&self, existing: &PendingCall) -> Result<NextStep, Verdict> {
        existing.next_step(&self.operation(), self.delivery, self.committer.database.now())
    }

    /// Returns the call of an earlier delivery with the lease of this one, in today's format.
    fn take_over(&self, mut existing: PendingCall) -> PendingCall {
        let own = self.new_call();
        if existing.format_1.is_some() {
            existing.request.path = self.operation().path_of(&existing).unwrap_or(own.request.path);
            (existing.content_hash, existing.format_1) = (own.content_hash, None);
        }
        if existing.response.is_none() {
            // The next request has the key of this plan, or none.
            existing.key_header = own.key_header;
        }
        PendingCall { lease: own.lease, lease_until: own.lease_until, code: own.code, ..existing }
    }

    /// Commits the effects of the stored response or of a new one, which ends the pending call.
    async fn finish(&self, lease: &Lease, sender: impl CallSender) -> Result<Verdict, LeaseEnd> {
        let ended = |result: Result<Verdict, HandlerError>, response| match result.unwrap_or_else(Verdict::from) {
            verdict @ (Verdict::Applied | Verdict::Duplicate | Verdict::Stale) => Ok(verdict),
            verdict => Err(LeaseEnd::KeepResponse(verdict, Box::new(response))),
        };
        match &lease.step {
            NextStep::Commit(stored) => match self.commit(lease, stored.clone()).await {
                // The handler can be waiting for a later answer, such as "paid" after "processing".
                Err(error) if !error.permanent && self.can_ask_again(lease) => {}
                Ok(Verdict::Transient(_)) | Err(_)
                    if self.plan.wants_more_than(stored) && unless_stopped().is_err() =>
                {
                    return Err(LeaseEnd::Release(incomplete_response(stored.status), None));
                }
                result => return ended(result, stored.clone()),
            },
            NextStep::Forget(verdict) => return Err(LeaseEnd::Delete(verdict.clone())),
            NextStep::Send => {}
        }
        let response = self.response(lease, sender).await?;
        ended(self.commit(lease, response.clone()).await, response)
    }

    /// Returns whether a run that has failed can get a later answer. A stopped one would only be stopped again.
    fn can_ask_again(&self, lease: &Lease) -> bool {
        unless_stopped().is_ok() && lease.pending.can_ask_again(&self.operation(), self.committer.database.now())
    }

    /// Sends the request, and returns a response that the handler accepts.
    async fn response(&self, lease: &Lease, sender: impl CallSender) -> Result<Response, LeaseEnd> {
        let result = self.send(lease, sender).await.map_err(|verdict| lease.not_sent(verdict))?;
        crate::support::fault::point("http-after-response");
        let is_only_request = lease.is_first && !self.plan.client_can_retry();
        match result {
            CallResult::Accepted(response) => {
                self.store_response(lease, &response).await?;
                Ok(response)
            }
            CallResult::Rejected(problem) if is_only_request => Err(LeaseEnd::Delete(Verdict::Permanent(problem))),
            CallResult::NotExecuted(problem) if is_only_request => Err(LeaseEnd::Delete(Verdict::Transient(problem))),
            CallResult::Rejected(problem) => {
                let verdict = Verdict::Permanent(format!(
                    "{problem}; an earlier request may have been carried out, so a redrive sends the same one; to send a \
                     new one, ask the provider, then use: oncebox quarantine resolve"
                ));
                Err(LeaseEnd::Release(verdict, Some(problem)))
            }
            CallResult::Retry(problem) | CallResult::NotExecuted(problem) => {
                Err(LeaseEnd::Release(Verdict::Transient(problem.clone()), Some(problem)))
            }
            CallResult::Unknown(problem) => Err(LeaseEnd::Release(unknown(&problem), Some(problem))),
        }
    }

    /// Sends the request once, or returns the verdict if it was not sent.
    pub(super) async fn send(&self, lease: &Lease, mut sender: impl CallSender) -> Result<CallResult, Verdict> {
        // Storing the pending call can have taken long.
        self.timeout(Duration::ZERO).ok_or(Verdict::NotStarted)?;
        let database = &self.committer.database;
        let remaining = self.delivery.deadline.remaining(database.now());
        let authorized = tokio::time::timeout(remaining / 4, authorize(&mut sender)).await;
        authorized.map_err(|_| Verdict::Transient("the credentials were not available in time".to_owned()))??;
        if lease.is_first {
            unless_stopped()?;
        } else {
            // A mistake in the credentials stops only a new call.
            drop(Stop::take());
            // The lifetime of the key can have passed in the meantime.
            lease.pending.check_repeat(&self.operation(), database.now())?;
        }
        let credentials_time = remaining.saturating_sub(self.delivery.deadline.remaining(database.now()));
        let timeout = self.timeout(credentials_time).ok_or(Verdict::NotStarted)?;
        let result = sender.send(self.plan, &lease.pending, timeout).await;
        self.plan
            .asked_delay
            .get()
            .into_iter()
            .for_each(|delay| self.delivery.trace.note_delay(*delay, database.now()));
        // Without the path, which can contain payload.
        let provider = self.target.name.as_ref().unwrap_or(&self.target.address);
        let status = match &result {
            CallResult::Accepted(response) if self.target.url.is_some() => Some(response.status),
            _ => None,
        };
        tracing::debug!(provider, outcome = result.name(), status, "call done");
        Ok(result)
    }

    /// Returns the timeout of a request that is sent now, or `None` if it must wait for another delivery.
    ///
    /// A call without a key is unknown after a timeout, so earlier records must not shorten its timeout. They can only
    /// shorten the time for its commit. Its own handler and credentials do count, because every delivery needs them.
    fn timeout(&self, credentials_time: Duration) -> Option<Duration> {
        let Delivery { now: start, deadline, trace, .. } = self.delivery;
        let now = self.committer.database.now();
        let remaining = deadline.remaining(now);
        if self.plan.has_key() {
            return self.timeout_within(remaining);
        }
        let own_time = Duration::from_micros(trace.sample(now).handler).saturating_add(credentials_time);
        let timeout = self.timeout_within(deadline.remaining(*start).saturating_sub(own_time))?;
        (remaining >= timeout.saturating_add(MIN_COMMIT_TIME)).then_some(timeout)
    }

    /// Returns the timeout of a request that leaves time for its commit, or `None` if it would be too short.
    fn timeout_within(&self, remaining: Duration) -> Option<Duration> {
        let available = remaining.saturating_sub(MAX_COMMIT_TIME.min(remaining / 4));
        Some(self.plan.timeout.min(available)).filter(|timeout| *timeout >= MIN_TIMEOUT)
    }

    /// Stores the response, so that a crash does not make the outcome unknown. The first attempt with a key saves this
    /// write, because it usually commits, and can otherwise be repeated.
    async fn store_response(&self, lease: &Lease, response: &Response) -> Result<(), LeaseEnd> {
        if self.plan.has_key() && lease.is_first {
            return Ok(());
        }
        let update = lease.pending.add_response(self.table, response);
        let update = update.map_err(|error| LeaseEnd::Release(Verdict::Permanent(error.to_string()), None))?;
        let database = &self.committer.database;
        match database.update(&update, self.delivery.deadline.halfway(database.now())).await {
            Ok(()) => crate::support::fault::point("http-after-response-stored"),
            Err(error) if error.condition_failed(0) => {
                let problem = "another delivery has taken over the call".to_owned();
                return Err(LeaseEnd::Release(Verdict::Transient(problem), None));
            }
            // The commit can still succeed.
            Err(error) => tracing::warn!(error = redacted_message(&error), "the provider's response was not stored"),
        }
        Ok(())
    }

    /// Commits the effects of the response. If a guard or a condition is false, only the effects are computed again.
    pub(super) async fn commit(&self, lease: &Lease, response: Response) -> Result<Verdict, HandlerError> {
        let end_call = match lease.pending.delete(self.table) {
            // A redo has stored no call.
            Ok(end_call) => self.delivery.loss().is_none().then_some(end_call),
            Err(error) => return Ok(Verdict::Permanent(error.to_string())),
        };
        self.delivery.notes.call.get_or_init(|| Box::new(lease.pending.receipt()));
        let response = self.plan.for_user(response.answering(&lease.pending.request.body));
        let (committer, delivery) = (self.committer, self.delivery);
        let then = |reads| (self.plan.then)(response.clone(), reads);
        let commit = |effects: Result<_, HandlerError>| async {
            let effects = effects.inspect_err(|error| delivery.trace.note_error(error, committer.database.now()))?;
            Ok(committer.commit(effects, delivery, end_call.as_ref()).await)
        };
        delivery.run_until_done(&committer.database, then, Result::is_ok, commit).await
    }

    async fn release(&self, lease: &Lease, error: Option<&str>, response: Option<&Response>) {
        let database = &self.committer.database;
        let now = database.now();
        let Ok(update) = lease.pending.release(self.table, now.as_millisecond(), error, response) else { return };
        let deadline = self.delivery.deadline.min(Deadline::after(now, RELEASE_TIMEOUT));
        if let Err(error @ (WriteError::Rejected { .. } | WriteError::Unavailable { .. })) =
            database.update(&update, deadline).await
        {
            tracing::warn!(error = redacted_message(&error), "the lease of the call was not released; it will expire");
        }
    }

    async fn delete(&self, lease: &Lease) {
        let database = &self.committer.database;
        let Ok(delete) = lease.pending.delete(self.table) else { return };
        // Unlike a lease, the row does not expire, and the next delivery would take the call for one that was sent.
        if let Err(error) = database.transact(&[delete], self.delivery.deadline).await {
            tracing::warn!(
                error = redacted_message(&error),
                "the pending call was not deleted, although it was not carried out"
            );
        }
    }
}

/// Ends the retries of a run that is stopped although its call keeps enough by now. No deployment can complete the stored response.
fn incomplete_response(status: u16) -> Verdict {
    let stop = Stop::take().map(Stop::raise).unwrap_or_default();
    Verdict::Permanent(format!(
        "the call was carried out, but its stored response is incomplete, and the request cannot be repeated; state the \
         whole response with: oncebox quarantine resolve EVENT --executed --status {status}, and add --header 'NAME: VALUE' \
         for each header and --file PATH for the body, if the code reads them; the run was {stop}"
    ))
}

/// Gets the credentials. A panic counts as a temporary error here, because later it would leave a call that may have been sent.
async fn authorize(sender: &mut impl CallSender) -> Result<(), Verdict> {
    AssertUnwindSafe(sender.authorize()).catch_unwind().await.unwrap_or_else(|panic| {
        drop_panic(panic);
        Err(Verdict::Transient("the closure of the credentials panicked".to_owned()))
    })
}

impl Lease {
    /// Ends the lease before a request was sent. The pending call stays if an earlier delivery may have sent one.
    fn not_sent(&self, verdict: Verdict) -> LeaseEnd {
        if self.is_first { LeaseEnd::Delete(verdict) } else { LeaseEnd::Release(verdict, None) }
    }
}
