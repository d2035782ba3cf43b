//! The attempts of one write: when it is sent again, and what is known about its outcome.

use std::future::poll_fn;
use std::task::Poll;
use std::time::Duration;

use aws_sdk_dynamodb::types::TransactWriteItem;
use futures::future::BoxFuture;
use tokio::time::Instant;

use super::WriteError;
use crate::time::{Clock, Deadline};

/// How long a write waits for a silent attempt after another one was refused.
const MAX_LATE_RESPONSE: Duration = Duration::from_secs(30);

/// The answer to a repeated transaction while DynamoDB is still working on an earlier attempt.
const IN_PROGRESS: &str = "TransactionInProgressException";

/// How often DynamoDB can refuse a write for which a whole batch waits.
pub(crate) const FEW_REFUSALS: u32 = 4;

/// Exponential back-off with full jitter: attempt `n` waits a random time below `min(cap, base * 2^n)`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Backoff {
    /// The upper limit of the first wait.
    pub(crate) base: Duration,
    /// The upper limit of every wait.
    pub(crate) cap: Duration,
}

impl Default for Backoff {
    fn default() -> Self {
        Self { base: Duration::from_millis(20), cap: Duration::from_secs(1) }
    }
}

impl Backoff {
    /// Returns a random wait after `attempt`, which counts from 0.
    pub(crate) fn delay(&self, attempt: u32) -> Duration {
        let limit = self.base.saturating_mul(2_u32.saturating_pow(attempt.min(20))).min(self.cap);
        limit.mul_f64(fastrand::f64())
    }
}

/// A single write that was not confirmed.
#[derive(Debug)]
pub(crate) struct FailedWrite {
    pub(crate) error: WriteError,
    /// Whether an earlier attempt may have been applied, so that a false condition can be the result of our own write.
    pub(crate) may_be_ours: bool,
}

impl FailedWrite {
    /// Adds to the message what only the actions show.
    pub(crate) fn of_actions(self, actions: &[TransactWriteItem]) -> Self {
        Self { error: self.error.of_actions(actions), ..self }
    }
}

/// How many attempts a write gets before its deadline.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Limit {
    /// If it is certain that nothing was written.
    pub(crate) certain: u32,
    /// If an attempt may have been applied.
    pub(crate) unknown: u32,
}

impl Limit {
    pub(crate) const NONE: Self = Self { certain: u32::MAX, unknown: u32::MAX };
}

pub(crate) type SentWrite<'a> = BoxFuture<'a, Result<(), WriteError>>;

pub(crate) struct Attempts<'a> {
    clock: &'a dyn Clock,
    backoff: Backoff,
    deadline: Deadline,
    /// How long the next attempt can stay silent.
    patience: Option<Duration>,
    /// A silent attempt stays open, because DynamoDB may only be slow. A `FuturesUnordered` would wake itself, and so
    /// interrupt the batch before all of its records have sent their requests.
    open: Vec<SentWrite<'a>>,
    sent: u32,
    /// How many of them DynamoDB answered with "in progress", which is no failure.
    in_progress: u32,
    last_duration: Duration,
    /// The error of an attempt that may have been applied.
    unknown: Option<WriteError>,
    /// Whether an attempt has ended without a result.
    has_lost_response: bool,
    /// The number of the attempt that was repeated because its signature had expired.
    expired_attempt: Option<u32>,
}

impl<'a> Attempts<'a> {
    pub(crate) fn new(clock: &'a dyn Clock, backoff: Backoff, deadline: Deadline, patience: Option<Duration>) -> Self {
        Self {
            clock,
            backoff,
            deadline,
            patience,
            open: Vec::new(),
            sent: 0,
            in_progress: 0,
            last_duration: Duration::ZERO,
            unknown: None,
            has_lost_response: false,
            expired_attempt: None,
        }
    }

    /// Sends a request with this number of actions, and returns the next response to any attempt.
    pub(crate) async fn send(&mut self, request: SentWrite<'a>, actions: usize) -> Result<(), WriteError> {
        let start = Instant::now();
        self.sent = self.sent.saturating_add(1);
        self.open.push(request);
        let response = match self.patience {
            Some(patience) => tokio::time::timeout(patience, self.next_response()).await.ok(),
            None => Some(self.next_response().await),
        };
        self.last_duration = start.elapsed();
        match response {
            // Reasons that do not match the actions say nothing.
            Some(Err(WriteError::Cancelled(reasons))) if reasons.len() != actions => {
                Err(WriteError::Cancelled(Vec::new()))
            }
            // The condition can be false because of an attempt that is still open.
            Some(Err(error)) if error.is_definite() && self.other_attempt_succeeds().await => Ok(()),
            Some(result) => result,
            None => {
                self.patience = self.patience.map(|patience| patience.saturating_mul(2));
                Err(WriteError::OutcomeUnknown { code: "timeout".to_owned(), source: "no response".into() })
            }
        }
    }

    /// Returns whether DynamoDB has refused every attempt so far.
    pub(crate) fn wrote_nothing(&self) -> bool {
        self.unknown.is_none() && self.open.is_empty() && !self.has_lost_response
    }

    /// Returns whether the next attempt can have other actions, with a new token. The repeat of an expired attempt keeps both.
    pub(crate) fn can_change(&self) -> bool {
        self.wrote_nothing() && self.expired_attempt != Some(self.sent)
    }

    async fn next_response(&mut self) -> Result<(), WriteError> {
        let (position, response) = poll_fn(|context| {
            let requests = self.open.iter_mut().enumerate();
            let mut polls = requests.map(|(position, request)| request.as_mut().poll(context).map(|r| (position, r)));
            polls.find(Poll::is_ready).unwrap_or(Poll::Pending)
        })
        .await;
        drop(self.open.remove(position));
        self.has_lost_response |= matches!(response, Err(WriteError::OutcomeUnknown { .. }));
        response
    }

    async fn other_attempt_succeeds(&mut self) -> bool {
        while !self.open.is_empty() {
            let wait = (self.deadline.remaining(self.clock.now()) / 2).min(MAX_LATE_RESPONSE);
            match tokio::time::timeout(wait, self.next_response()).await {
                Ok(Ok(())) => return true,
                Ok(_) => {}
                Err(_silent) => break,
            }
        }
        false
    }

    /// Waits until the next attempt is due, or returns the failure if there is no further attempt.
    pub(crate) async fn back_off(&mut self, error: WriteError, limit: Limit) -> Result<(), FailedWrite> {
        if error.is_definite() {
            return Err(FailedWrite { error, may_be_ours: self.has_lost_response || !self.open.is_empty() });
        }
        // After a thaw, a request can be signed with an old time, and one more attempt gets a new signature. The jump of the
        // clock can have passed the deadline too. That matters only after a doubt, because DynamoDB forgets tokens.
        if error.has_expired_signature()
            && self.expired_attempt.is_none()
            && (self.wrote_nothing() || !self.deadline.remaining(self.clock.now()).is_zero())
        {
            self.expired_attempt = Some(self.sent);
            return Ok(());
        }
        let is_lasting = error.is_lasting();
        let is_in_progress = matches!(&error, WriteError::OutcomeUnknown { code, .. } if code == IN_PROGRESS);
        self.in_progress += u32::from(is_in_progress);
        // An unknown outcome stays unknown until an attempt has a definite one, because a conflict can be with our own
        // earlier attempt.
        let error = self.unknown.take().unwrap_or(error);
        let may_be_ours = matches!(error, WriteError::OutcomeUnknown { .. });
        let wait = self.backoff.delay(self.sent.saturating_sub(1));
        // The next attempt may take as long as this one. If the caller's deadline ended it, nobody would know whether it
        // wrote anything.
        let (needed, limit) =
            if may_be_ours { (wait, limit.unknown) } else { (wait + self.last_duration, limit.certain) };
        if is_lasting || self.sent - self.in_progress >= limit || needed >= self.deadline.remaining(self.clock.now()) {
            return Err(FailedWrite { error, may_be_ours });
        }
        tokio::time::sleep(wait).await;
        // The process can have stalled until DynamoDB has forgotten the token.
        if may_be_ours && self.deadline.remaining(self.clock.now()).is_zero() {
            return Err(FailedWrite { error, may_be_ours });
        }
        self.unknown = may_be_ours.then_some(error);
        Ok(())
    }
}
