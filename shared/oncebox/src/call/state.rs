//! The states of a pending call, and what the consumer, a dry run and an operator can do in each.
//!
//! One rule explains them: **a call that may have been sent is never forgotten**, unless its handler abandons it by name. Its row ends
//! only in the transaction that writes the inbox key, or when it is certain that the provider did nothing.
//!
//! | State | A delivery | `resolve --executed` | `resolve --not-executed` | `discard` |
//! |---|---|---|---|---|
//! | no row | stores the call, and sends it | | | |
//! | `InProgress` | waits for the lease | refused | refused | refused |
//! | `Unconfirmed` | sends it again if that is safe, or is `unknown` | `Executed` | no row | `Discarded` |
//! | `Executed` | commits the effects of the response | `Executed` | refused | `Discarded` |
//! | `Discarded` | is `permanent` | refused | no row, unless it was `Executed` | `Discarded` |
//!
//! `resolve --refused` is `--not-executed` for a call whose stored response is a refusal, so it also ends an `Executed` one.
//!
//! The handler can end a call that it no longer wants. Both ways wait for a lease and respect a discard, as any delivery does:
//!
//! | State | `withdraw_if(true)` | `abandon_call()` |
//! |---|---|---|
//! | no row | commits no effects, if there is still no row | commits the effects, if there is still no row |
//! | `Unconfirmed`, `Executed` | continues the call, but never stores a new one | commits the effects and deletes the row, if its lease is unchanged |
//!
//! A discard erases the request but keeps the row, which stops copies of the event from calling again. A final discard does the same
//! in the transaction that writes the inbox key, so that a repeated command still reports the call.
//!
//! If the handler returns a temporary error for a stored response, the request is repeated while its key is valid. So it is
//! if the call now keeps a header, or a part of the body, that the stored response lacks.
//!
//! A delivery continues a call only if its handler returns the same [operation](super::operation) again. Otherwise, the
//! event is quarantined, and the row stays as it is. The delivery that has the lease ends it in one of four ways:
//!
//! | The attempt | Next state |
//! |---|---|
//! | has a response, whose effects are committed | no row |
//! | has a response, whose effects fail | `Executed` |
//! | was the only one, and certainly did nothing | no row |
//! | anything else, also a crash | `Unconfirmed` |

use std::time::Duration;

use aws_sdk_dynamodb::types::TransactWriteItem;
use jiff::Timestamp;

use super::operation::CallOperation;
use super::pending::{PendingCall, PendingCallError, Resolution};
use super::plan::{CallResult, Idempotency, OnUnknown};
use super::response::Response;
use crate::engine::{Committer, Delivery, Verdict, id_reused_by};
use crate::quarantine::Reason;

/// What is known about a [`PendingCall`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum CallState {
    /// A delivery can be sending the request or committing its effects, until [`PendingCall::lease_until`].
    InProgress,
    /// The request may have been sent, and no response is stored.
    Unconfirmed,
    /// The response is stored, but its effects are not committed.
    Executed,
    /// An operator has discarded the event. Request and response are erased, and the row keeps copies from calling again.
    Discarded,
}

/// What an operator should do with a quarantined message that has a [`PendingCall`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Advice {
    /// Wait until the lease has expired.
    Wait,
    /// Ask the provider whether it carried out the call, resolve the call, and redrive the message. The provider knows
    /// the event's data, and a key only if [`PendingCall::sent_key`] returns one.
    AskProvider,
    /// Fix the cause of the error, and redrive the message.
    Redrive,
    /// The call has a response. Let the handler commit its effects and redrive the message, or discard it finally and
    /// then correct the data. If the response is a rejection, resolve the call as [`Resolution::Refused`].
    RedriveOrDiscard,
    /// Discard the message, because it is a copy of a discarded event. If it has several events, remove this one by an edit.
    Discard,
}

/// How a delivery continues the call of an earlier one.
pub(super) enum NextStep {
    /// It sends the stored request again.
    Send,
    /// It commits the effects of the stored response.
    Commit(Response),
    /// It deletes the row, because the provider has rejected the call.
    Forget(Verdict),
}

impl PendingCall {
    /// Returns the state of the call at the time `now`.
    #[must_use]
    pub fn state(&self, now: Timestamp) -> CallState {
        match (&self.discarded, &self.response) {
            (Some(_), _) => CallState::Discarded,
            _ if self.lease_until > now.as_millisecond() => CallState::InProgress,
            (None, Some(_)) => CallState::Executed,
            (None, None) => CallState::Unconfirmed,
        }
    }

    /// Returns what to do with a message of this call that is in quarantine for `reason`.
    #[must_use]
    pub fn advice(&self, reason: Reason, now: Timestamp) -> Advice {
        match (self.state(now), reason) {
            (CallState::InProgress, _) => Advice::Wait,
            (CallState::Discarded, _) => Advice::Discard,
            (CallState::Unconfirmed, Reason::Unknown) => Advice::AskProvider,
            (CallState::Executed, Reason::Permanent | Reason::TooOld) => Advice::RedriveOrDiscard,
            (CallState::Unconfirmed | CallState::Executed, _) => Advice::Redrive,
        }
    }

    /// Returns the idempotency key if every request had it. Otherwise, a provider that does not know the key can still have
    /// carried out the call.
    #[must_use]
    pub fn sent_key(&self) -> Option<&str> {
        self.key_header.as_ref().map(|_| &*self.idempotency_key)
    }

    /// Checks that the state of the call allows `resolution`.
    ///
    /// # Errors
    /// Returns the error that [`PendingCalls::resolve`](super::pending::PendingCalls::resolve) would return.
    pub fn check_resolution(&self, resolution: &Resolution, now: Timestamp) -> Result<(), PendingCallError> {
        self.check_idle(now)?;
        match resolution {
            Resolution::NotExecuted if self.was_executed() => Err(PendingCallError::Executed),
            Resolution::Executed(_) if self.discarded.is_some() => Err(PendingCallError::Discarded),
            Resolution::NotExecuted | Resolution::Refused | Resolution::Executed(_) => Ok(()),
        }
    }

    /// Returns whether the call has a response, or had one before it was discarded.
    pub(super) fn was_executed(&self) -> bool {
        self.response.is_some() || self.discarded.is_some_and(|discarded| discarded.was_executed)
    }

    pub(super) fn check_idle(&self, now: Timestamp) -> Result<(), PendingCallError> {
        match self.state(now) {
            CallState::InProgress => Err(PendingCallError::InProgress { lease_until: self.lease_until }),
            CallState::Unconfirmed | CallState::Executed | CallState::Discarded => Ok(()),
        }
    }

    /// Returns how a delivery whose handler has returned `operation` continues the call, or its verdict if it cannot.
    pub(super) fn next_step(
        &self,
        operation: &CallOperation<'_>,
        delivery: &Delivery<'_>,
        now: Timestamp,
    ) -> Result<NextStep, Verdict> {
        self.check_open(delivery, now)?;
        if let Some(difference) = operation.difference(self) {
            return Err(self.left_behind(&difference));
        }
        let Some(response) = &self.response else {
            return self.check_repeat(operation, now).map(|()| NextStep::Send);
        };
        if operation.plan.wants_more_than(response) && self.can_ask_again(operation, now) {
            return Ok(NextStep::Send);
        }
        if operation.plan.accepts(response) {
            return match operation.plan.checked(response.clone()) {
                CallResult::Accepted(response) => Ok(NextStep::Commit(response)),
                // An operator may have stated the response, so only an operator can say that it proves a refusal.
                CallResult::Rejected(problem)
                | CallResult::NotExecuted(problem)
                | CallResult::Retry(problem)
                | CallResult::Unknown(problem) => Err(Verdict::Permanent(format!(
                    "{problem}; the stored response fails the handler's check_response; if the provider did nothing, use: \
                     oncebox quarantine resolve --refused; otherwise, state its response with --executed --body or --file"
                ))),
            };
        }
        let problem = format!("the provider responded to an earlier delivery with status {}", response.status());
        // Format 1 stores a rejection too, which must not prevent a corrected request.
        if self.format_1.is_some() && (400..500).contains(&response.status()) {
            return Ok(NextStep::Forget(Verdict::Permanent(format!("{problem}; a redrive sends a new request"))));
        }
        Err(Verdict::Permanent(format!("{problem}, which the handler does not accept")))
    }

    /// Checks that the call belongs to the delivered event, and that nobody has it now or has ended it.
    fn check_open(&self, delivery: &Delivery<'_>, now: Timestamp) -> Result<(), Verdict> {
        if self.is_of_other_event(delivery.event) {
            return Err(id_reused_by("has a pending call; if this message was edited, undo the edit"));
        }
        match self.state(now) {
            CallState::InProgress => {
                delivery.trace.retry_at(Timestamp::from_millisecond(self.lease_until).unwrap_or(now));
                Err(Verdict::Transient(format!(
                    "another delivery of this event is sending the request; its lease expires in {} ms",
                    self.lease_until.saturating_sub(now.as_millisecond())
                )))
            }
            CallState::Discarded => Err(Verdict::Permanent(
                "an operator has discarded this event, and its call may have been carried out, so it is not sent again; \
                 discard this copy too"
                    .to_owned(),
            )),
            CallState::Unconfirmed | CallState::Executed => Ok(()),
        }
    }

    /// Returns whether the provider still knows the key, so that another request only fetches its answer.
    pub(super) fn can_ask_again(&self, operation: &CallOperation<'_>, now: Timestamp) -> bool {
        operation.plan.has_key() && self.check_repeat(operation, now).is_ok()
    }

    /// Checks that the request can be sent again although an earlier delivery may have sent it.
    pub(super) fn check_repeat(&self, operation: &CallOperation<'_>, now: Timestamp) -> Result<(), Verdict> {
        let problem = match &operation.plan.idempotency {
            Idempotency::None(OnUnknown::SendAgain) => return Ok(()),
            Idempotency::None(OnUnknown::Quarantine) => NO_RESPONSE.to_owned(),
            Idempotency::Key { .. } if operation.has_moved(self) => {
                format!("the first request was sent to another URL, at {}", self.provider)
            }
            // Format 1 leaves it to the handler whether the provider gets the key.
            Idempotency::Key { header, .. } if self.format_1.is_none() && self.key_header.as_ref() != Some(header) => {
                format!("an earlier request was sent without the header {header}")
            }
            Idempotency::Key { lifetime, .. } => {
                // The request must arrive before the provider forgets the key.
                let age = u64::try_from(now.as_millisecond().saturating_sub(self.started_at)).unwrap_or_default();
                if Duration::from_millis(age).saturating_add(operation.plan.timeout) < *lifetime {
                    return Ok(());
                }
                let (age, lifetime) = (age / 1000, lifetime.as_secs());
                format!("the first request was sent {age} s ago, and the provider remembers its key for {lifetime} s")
            }
        };
        Err(unknown(&match &self.last_error {
            Some(error) => format!("{problem}; last error: {error}"),
            None => problem,
        }))
    }

    /// Returns the verdict of an event whose handler does not return this call any more. Its new result assumes that no
    /// call was made, so an operator must decide.
    fn left_behind(&self, reason: &str) -> Verdict {
        match self.response {
            Some(_) => Verdict::Permanent(format!(
                "{reason}; the call was carried out by an earlier delivery, but its effects are missing; let the handler \
                 return the call again and redrive the message, or give up the event and discard it with --final before \
                 you correct the data"
            )),
            None => Verdict::Unknown(format!(
                "{reason}; {NO_RESPONSE}; {ASK_PROVIDER}; or give up the event and discard it with --final"
            )),
        }
    }
}

const NO_RESPONSE: &str = "an earlier delivery may have sent the request and stored no response";

const ASK_PROVIDER: &str = "it is unknown whether the call was carried out, so it is not sent again; ask the provider, then use: \
                            oncebox quarantine resolve";

/// Reads the pending call of the delivery's event.
pub(crate) async fn find_pending(
    table: &str,
    committer: &Committer,
    delivery: &Delivery<'_>,
) -> Result<Option<PendingCall>, Verdict> {
    let row = committer.database.get(table, PendingCall::key_of(&committer.consumer, delivery.event)).await;
    row.map_err(|error| Verdict::failed(&error))?.map(|row| PendingCall::read(&row).ok_or_else(incomplete)).transpose()
}

/// Checks that no earlier delivery has started a call for the event. `reason` says why this delivery makes none.
pub(crate) async fn check_not_pending(
    reason: &str,
    table: &str,
    committer: &Committer,
    delivery: &Delivery<'_>,
) -> Result<(), Verdict> {
    let Some(call) = find_pending(table, committer, delivery).await? else { return Ok(()) };
    call.check_open(delivery, committer.database.now())?;
    Err(call.left_behind(reason))
}

/// Returns the action that deletes the event's pending call, if it has one. The action fails if a delivery or an operator takes the
/// call first.
pub(crate) async fn abandon(
    table: &str,
    committer: &Committer,
    delivery: &Delivery<'_>,
) -> Result<Option<TransactWriteItem>, Verdict> {
    let Some(call) = find_pending(table, committer, delivery).await? else { return Ok(None) };
    call.check_open(delivery, committer.database.now())?;
    call.delete(table).map(Some).map_err(|error| Verdict::Permanent(error.to_string()))
}

pub(super) fn incomplete() -> Verdict {
    Verdict::Permanent("the row of the pending call is incomplete".to_owned())
}

pub(super) fn unknown(problem: &str) -> Verdict {
    Verdict::Unknown(format!("{problem}; {ASK_PROVIDER}"))
}
