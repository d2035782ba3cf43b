//! Holds calls back while their provider is down, or while they exceed its rate.
//!
//! A call passes the gate before it is stored as pending, so one that is held back leaves nothing behind. All state
//! belongs to one process.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use jiff::Timestamp;
use tokio::sync::Notify;

use super::breaker::{Breaker, Clearance, Failure, OperationId, Ticket};
use super::operation::hash;
use super::pending::PendingCall;
use super::state::NextStep;
use super::{CallResult, CallSender, Execution, Idempotency, OnUnknown, Plan, Target};
use crate::engine::Verdict;
use crate::support::sync::lock;
use crate::time::Deadline;

/// A started call ignores the breaker for this long before its key expires, which is twice the longest retry delay.
const LAST_CHANCE: Duration = Duration::from_secs(30 * 60);
/// What a call that waits for the rate limit leaves for its commit.
const COMMIT_TIME: Duration = Duration::from_secs(2);
/// Handlers can make up names of providers, so those without an open breaker are forgotten at this number.
const MAX_PROVIDERS: usize = 1024;

/// The address and the name.
type ProviderKey = (String, Option<String>);

/// The gates of a consumer's providers.
#[derive(Debug, Default)]
pub(crate) struct Gates {
    pub(crate) is_breaker_off: bool,
    /// The least time between the starts of two calls to one provider.
    pub(crate) interval: Duration,
    providers: Mutex<HashMap<ProviderKey, Arc<Gate>>>,
}

#[derive(Debug, Default)]
struct Gate {
    state: Mutex<GateState>,
    probe_ended: Notify,
}

#[derive(Debug, Default)]
struct GateState {
    breaker: Breaker,
    last_start: Option<Timestamp>,
    /// Why the latest call failed. Events that the breaker holds back have no error of their own that would tell.
    last_error: String,
}

/// Why a call cannot start now.
enum Holdup {
    Open(Duration),
    Probe,
    Rate(Duration),
}

/// The permission to make one call.
struct Permit<'a> {
    gate: Arc<Gate>,
    execution: &'a Execution<'a>,
    /// `None` if the breaker is off.
    ticket: Option<Ticket>,
    issued_at: Timestamp,
}

/// A sender that tells the breaker its result.
struct Watched<'a, S> {
    sender: S,
    permit: Permit<'a>,
}

impl Gates {
    /// Runs the call as soon as it can start, or returns the verdict of one that waits for another delivery.
    pub(crate) async fn run(&self, execution: &Execution<'_>, sender: impl CallSender) -> Verdict {
        match self.permit(execution).await {
            Ok(permit) => execution.run(Watched { sender, permit }).await,
            Err(verdict) => verdict,
        }
    }

    async fn permit<'a>(&self, execution: &'a Execution<'a>) -> Result<Permit<'a>, Verdict> {
        let Execution { plan, target, committer, delivery, .. } = execution;
        // A call that must not start takes no turn from the others.
        execution.call_to_continue().await?;
        let gate = self.gate(target);
        let mut obeys_breaker = !self.is_breaker_off;
        loop {
            let probe_ended = gate.probe_ended.notified();
            let now = committer.database.now();
            match self.try_start(&gate, plan, obeys_breaker, now) {
                Ok(ticket) => {
                    let ticket = (!self.is_breaker_off).then_some(ticket);
                    return Ok(Permit { gate: Arc::clone(&gate), execution, ticket, issued_at: now });
                }
                Err(Holdup::Open(_)) if cannot_wait(execution).await => obeys_breaker = false,
                Err(Holdup::Open(pause)) => {
                    delivery.trace.circuit_open();
                    return Err(Verdict::Transient(format!(
                        "the circuit breaker of {} is open after failed calls, so no request was sent; the next probe is \
                         in {} s; last error: {}",
                        name(target),
                        pause.as_secs() + 1,
                        lock(&gate.state).last_error
                    )));
                }
                Err(Holdup::Probe) => probe_ended.await,
                Err(Holdup::Rate(wait)) => {
                    let remaining = delivery.deadline.remaining(now);
                    // With a short timeout of the function, no call has all its time.
                    let needed =
                        plan.timeout.saturating_add(COMMIT_TIME).min(delivery.deadline.remaining(delivery.now) / 2);
                    if wait.saturating_add(needed) > remaining {
                        return Err(Verdict::NotStarted);
                    }
                    tokio::time::sleep(wait).await;
                }
            }
        }
    }

    fn try_start(&self, gate: &Gate, plan: &Plan, obeys_breaker: bool, now: Timestamp) -> Result<Ticket, Holdup> {
        let mut state = lock(&gate.state);
        let can_become_unknown = plan.idempotency == Idempotency::None(OnUnknown::Quarantine);
        let operation = operation_id(plan);
        let is_probe = match obeys_breaker.then(|| state.breaker.admit(operation, can_become_unknown, now)) {
            None | Some(Clearance::Send) => false,
            Some(Clearance::Probe) => true,
            Some(Clearance::AwaitProbe) => return Err(Holdup::Probe),
            Some(Clearance::Refuse(pause)) => return Err(Holdup::Open(pause)),
        };
        // The clock can have been set back.
        let last_start = state.last_start.map(|last| last.min(now));
        state.last_start = last_start;
        let wait = last_start.map_or(Duration::ZERO, |last| Deadline::after(last, self.interval).remaining(now));
        if !wait.is_zero() {
            return Err(Holdup::Rate(wait));
        }
        state.last_start = Some(now);
        Ok(state.breaker.start(operation, is_probe))
    }

    fn gate(&self, target: &Target) -> Arc<Gate> {
        let mut providers = lock(&self.providers);
        let key = (target.address.clone(), target.name.clone());
        if providers.len() >= MAX_PROVIDERS && !providers.contains_key(&key) {
            providers.retain(|_, gate| Arc::strong_count(gate) > 1 || lock(&gate.state).breaker.is_open());
        }
        Arc::clone(providers.entry(key).or_default())
    }
}

fn operation_id(plan: &Plan) -> OperationId {
    match &plan.operation {
        Some(name) => hash(name),
        None => hash(&(&plan.request.method, plan.request.path.split('?').next(), &plan.closures)),
    }
}

/// Returns whether an earlier delivery has started the call, and it either needs no request or its key expires soon.
async fn cannot_wait(execution: &Execution<'_>) -> bool {
    let Execution { plan, table, committer, delivery, .. } = execution;
    let database = &committer.database;
    let row = database.get(table, PendingCall::key_of(&committer.consumer, delivery.event)).await;
    let Some(call) = row.ok().flatten().as_ref().and_then(PendingCall::read) else { return false };
    match plan.idempotency {
        _ if !matches!(execution.next_step(&call), Ok(NextStep::Send)) => true,
        Idempotency::None(_) => false,
        Idempotency::Key { lifetime, .. } => {
            let age = database.now().as_millisecond().saturating_sub(call.started_at);
            Duration::from_millis(age.try_into().unwrap_or_default()) >= lifetime.saturating_sub(LAST_CHANCE)
        }
    }
}

impl<S: CallSender> CallSender for Watched<'_, S> {
    async fn authorize(&mut self) -> Result<(), Verdict> {
        self.sender.authorize().await
    }

    async fn send(self, plan: &Plan, pending: &PendingCall, timeout: Duration) -> CallResult {
        let start = tokio::time::Instant::now();
        let result = self.sender.send(plan, pending, timeout).await;
        self.permit.report(&result, pending, start.elapsed());
        result
    }
}

impl Permit<'_> {
    fn report(&self, result: &CallResult, pending: &PendingCall, duration: Duration) {
        let Execution { target, committer, delivery, .. } = self.execution;
        let Some(ticket) = self.ticket else { return };
        let receive_count = delivery.receive_count;
        let is_refused = matches!(result, CallResult::NotExecuted(_));
        let failure = |is_repeat, is_unknown| {
            Some(Failure { event_id: &delivery.event.id, receive_count, is_repeat, is_unknown, is_refused, duration })
        };
        let failure = match result {
            CallResult::Accepted(_) | CallResult::Rejected(_) => None,
            CallResult::Unknown(_) => failure(false, true),
            CallResult::Retry(_) => failure(pending.started_at < self.issued_at.as_millisecond(), false),
            // Such a call leaves no row that would tell.
            CallResult::NotExecuted(_) => failure(receive_count > 1, false),
        };
        let GateState { breaker, last_error, .. } = &mut *lock(&self.gate.state);
        if let CallResult::Unknown(problem) | CallResult::Retry(problem) | CallResult::NotExecuted(problem) = result {
            last_error.clone_from(problem);
        }
        let was_open = breaker.is_open();
        match failure {
            Some(failure) => breaker.failed(ticket, failure, committer.database.now()),
            None => breaker.answered(ticket),
        }
        match (was_open, breaker.is_open()) {
            (false, true) => tracing::warn!(provider = name(target), "the circuit breaker opened"),
            (true, false) => tracing::info!(provider = name(target), "the circuit breaker closed"),
            _ => {}
        }
    }
}

impl Drop for Permit<'_> {
    fn drop(&mut self) {
        if self.ticket.is_some_and(|ticket| ticket.is_probe) {
            lock(&self.gate.state).breaker.end_probe();
            self.gate.probe_ended.notify_waiters();
        }
    }
}

fn name(target: &Target) -> &str {
    target.name.as_deref().unwrap_or(&target.address)
}
