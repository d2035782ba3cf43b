//! The circuit breaker of one provider in one process.
//!
//! It opens when several calls in a row fail. After a pause, one call goes ahead as a probe, and any answer closes it.
//!
//! The probes are real calls, because no other request shows that a provider works.
//!
//! * **A partial failure is not an outage.** If a fifth of all requests fail, three often fail in a row. So the breaker
//!   opens only after more failures than the provider's recent ones explain. An operation that the provider answered the
//!   last time can probe without a pause, because the failures can be those of another one.
//! * **The pause follows the cost of a probe.** It is ten times as long as the failed call, so that a provider that hangs
//!   leaves the process mostly free. After quick failures, it grows to 30 seconds. A call that becomes unknown needs an
//!   operator, so the pause for such calls grows to 14 minutes.
//! * **A bad request is not an outage.** Each call counts once, however often it is retried. It does not count if the
//!   provider has answered another call in the meantime.
//! * **Calls that can become unknown go one at a time**, in a new process and after a failure, until the provider answers.
//!   Otherwise, every batch would lose all its calls at once.

use std::time::Duration;

use jiff::Timestamp;

use super::plan::CONNECT_TIMEOUT;
use crate::time::Deadline;

/// The fewest failures in a row that open the breaker.
const THRESHOLD: u32 = 3;
/// The same if none of them was refused or has timed out, and the provider has answered before. A partial failure can begin
/// like this.
const QUICK_THRESHOLD: u32 = 5;
/// The most, which is enough for a provider that fails half of its calls.
const MAX_THRESHOLD: u32 = 24;
/// How likely it may be that a call of a provider with partial failures begins a series that opens the breaker.
const CHANCE_OF_OPENING: f64 = 1e-7;
/// By how much each recent failure raises the threshold at most, because a few say little about their share.
const THRESHOLD_PER_FAILURE: u32 = 2;
/// How many operations are remembered as working. Each can lose one call in an outage.
const MAX_WORKING: usize = 4;
/// For calls that can become unknown. With the longest retry delay, a backlog ends within 30 minutes after an outage.
const UNKNOWN_PAUSE: Pauses = Pauses { first: Duration::from_secs(15), factor: 4, longest: Duration::from_secs(840) };
/// How many times as long as the failed call the first pause is.
const PAUSE_PER_CALL_TIME: u32 = 10;
/// Up to which length a pause doubles with each further failure.
const LONGEST_DOUBLED_PAUSE: Duration = Duration::from_secs(30);
/// The random part of a pause, so that the probes of all processes do not hang at the same time.
const JITTER: f64 = 0.5;
/// How many deliveries of a message tell a new process as much about an outage as one failure of its own.
const DELIVERIES_PER_FAILURE: u32 = 2;

struct Pauses {
    first: Duration,
    factor: u32,
    longest: Duration,
}

#[derive(Debug, Default)]
pub(super) struct Breaker {
    /// How many calls the provider has answered.
    answers: u64,
    /// One bit for each of the last calls, the newest lowest. It is set for a failure that was not part of an outage.
    recent: u64,
    /// The operations whose last call was answered, the newest first.
    working: Vec<OperationId>,
    /// The calls that have failed since the last answer, and those of them that became unknown.
    failures: u32,
    unknown: u32,
    /// Whether one of them was refused or has timed out.
    seems_down: bool,
    /// The event of the last one, whose copies are the same call.
    last_failed: String,
    /// When the next probe can start, and when one that can become unknown.
    pause: Option<Deadline>,
    unknown_pause: Option<Deadline>,
    is_probing: bool,
}

/// A hash that is the same for calls that differ only in their arguments.
pub(super) type OperationId = u64;

/// What the breaker decides about a call.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Clearance {
    Send,
    /// The call is the only one until it has a result.
    Probe,
    /// The result of the running probe decides.
    AwaitProbe,
    /// The breaker is open for this long.
    Refuse(Duration),
}

/// A call that has started.
#[derive(Debug, Clone, Copy)]
pub(super) struct Ticket {
    answers: u64,
    operation: OperationId,
    pub(super) is_probe: bool,
}

/// A call that got no usable answer.
#[derive(Debug, Clone, Copy)]
pub(super) struct Failure<'a> {
    pub(super) event_id: &'a str,
    pub(super) receive_count: u32,
    /// Whether this call may have failed before.
    pub(super) is_repeat: bool,
    /// Whether it needs an operator now.
    pub(super) is_unknown: bool,
    /// Whether the provider was not reached, or says that it takes no requests.
    pub(super) is_refused: bool,
    pub(super) duration: Duration,
}

impl Failure<'_> {
    /// Returns whether it took as long as the shortest timeout.
    fn is_timeout(&self) -> bool {
        self.duration >= CONNECT_TIMEOUT
    }
}

impl Breaker {
    pub(super) fn is_open(&self) -> bool {
        self.failures >= self.threshold()
    }

    /// Returns how many failures in a row open the breaker.
    fn threshold(&self) -> u32 {
        let least = if self.answers == 0 || self.seems_down { THRESHOLD } else { QUICK_THRESHOLD };
        let (failures, calls) = (self.recent.count_ones(), u64::BITS - self.recent.leading_zeros());
        let share = f64::from(failures) / f64::from(calls + 1);
        let most = (least + THRESHOLD_PER_FAILURE * failures).min(MAX_THRESHOLD);
        (least..most).find(|series| share.powf(f64::from(*series)) <= CHANCE_OF_OPENING).unwrap_or(most)
    }

    pub(super) fn admit(&self, operation: OperationId, can_become_unknown: bool, now: Timestamp) -> Clearance {
        let pause = self.pause.max(self.unknown_pause.filter(|_| can_become_unknown));
        let pause = pause.filter(|_| !self.working.contains(&operation));
        let remaining = pause.map_or(Duration::ZERO, |pause| pause.remaining(now));
        let is_trusted = self.answers > 0 && self.failures == 0;
        let goes_alone = self.is_open() || (can_become_unknown && !is_trusted);
        match (goes_alone, self.is_probing) {
            _ if !remaining.is_zero() => Clearance::Refuse(remaining),
            (true, true) => Clearance::AwaitProbe,
            (true, false) => Clearance::Probe,
            (false, _) => Clearance::Send,
        }
    }

    pub(super) fn start(&mut self, operation: OperationId, is_probe: bool) -> Ticket {
        self.is_probing |= is_probe;
        Ticket { answers: self.answers, operation, is_probe }
    }

    /// Lets the next probe start. A probe can end without a request, and then proves nothing.
    pub(super) fn end_probe(&mut self) {
        self.is_probing = false;
    }

    /// Closes the breaker, also if the answer is a rejection.
    pub(super) fn answered(&mut self, ticket: Ticket) {
        // If a probe has failed too, it was an outage.
        let failures = if self.failures > self.threshold() { 0 } else { self.failures };
        let recent = (0..failures).fold(self.recent, |recent, _| with_failure(recent)) << 1;
        let mut working = std::mem::take(&mut self.working);
        working.retain(|operation| *operation != ticket.operation);
        working.insert(0, ticket.operation);
        working.truncate(MAX_WORKING);
        *self = Self { answers: self.answers + 1, recent, working, is_probing: self.is_probing, ..Self::default() };
    }

    pub(super) fn failed(&mut self, ticket: Ticket, failure: Failure<'_>, now: Timestamp) {
        self.working.retain(|operation| *operation != ticket.operation);
        let is_new = !failure.is_repeat && self.last_failed != failure.event_id;
        if ticket.answers != self.answers {
            // A call that times out can be the first of an outage, although a quicker one was answered.
            if is_new && !failure.is_timeout() && !self.is_open() {
                self.recent = with_failure(self.recent);
            }
            return;
        }
        // The quick failures of one batch can have one cause, so only probes make the pause longer.
        if is_new && (!self.is_open() || ticket.is_probe || failure.is_timeout()) {
            self.count(failure, now);
        }
        let first = failure.duration.saturating_mul(PAUSE_PER_CALL_TIME).min(UNKNOWN_PAUSE.longest);
        let backoff = Pauses { first, factor: 2, longest: first.max(LONGEST_DOUBLED_PAUSE) };
        if let Some(further) = self.failures.checked_sub(self.threshold()) {
            let pause = Deadline::after(now, backoff.after(further).mul_f64(1.0 - JITTER * fastrand::f64()));
            self.pause = self.pause.max(Some(pause));
        }
    }

    fn count(&mut self, failure: Failure<'_>, now: Timestamp) {
        let was_open = self.is_open();
        failure.event_id.clone_into(&mut self.last_failed);
        self.failures = self.failures.saturating_add(1);
        self.seems_down |= failure.is_refused || failure.is_timeout();
        if failure.is_unknown {
            // Other processes have probably held this message back, so the outage is older than this process.
            let inherited = if self.answers == 0 { failure.receive_count / DELIVERIES_PER_FAILURE } else { 0 };
            self.unknown = self.unknown.saturating_add(1).max(inherited);
            self.failures = self.failures.max(self.unknown);
        }
        if let Some(further) = self.failures.checked_sub(self.threshold())
            && let Some(further_unknown) = self.unknown.checked_sub(THRESHOLD)
            && (failure.is_unknown || !was_open)
        {
            // A breaker that opens late has lost more calls, so it skips the first pause, but no other.
            let pause = UNKNOWN_PAUSE.after(further_unknown.min(further.saturating_add(1)));
            self.unknown_pause = Some(Deadline::after(now, pause));
        }
    }
}

fn with_failure(recent: u64) -> u64 {
    (recent << 1) | 1
}

impl Pauses {
    /// Returns the pause after so many failures beyond the threshold.
    fn after(&self, further: u32) -> Duration {
        self.first.saturating_mul(self.factor.saturating_pow(further)).min(self.longest)
    }
}
