//! The circuit breaker of one provider in one process.
//!
//! It opens when three calls in a row fail. After a pause, one call goes ahead as a probe, and any answer closes it.
//!
//! * **The pause follows the cost of a probe.** It is ten times as long as the failed call, so that a provider that hangs
//!   leaves the process mostly free. After quick failures, it grows to 30 seconds. A call that becomes unknown needs an
//!   operator, so the pause for such calls grows to 14 minutes.
//! * **A bad request is not an outage.** Each call counts once, however often it is retried. It does not count if the
//!   provider has answered another call in the meantime.
//! * **Calls that can become unknown go one at a time**, in a new process and after a failure, until the provider answers.
//!   Otherwise, every batch would lose all its calls at once.

use std::time::Duration;

use jiff::Timestamp;

use crate::time::Deadline;

/// The failures in a row that open the breaker.
const THRESHOLD: u32 = 3;
/// For calls that can become unknown. With the longest retry delay, a backlog ends within 30 minutes after an outage.
const UNKNOWN_PAUSE: Backoff = Backoff { first: Duration::from_secs(15), factor: 4, longest: Duration::from_secs(840) };
/// How many times as long as the failed call the first pause is.
const PAUSE_PER_CALL_TIME: u32 = 10;
/// Up to which length a pause doubles with each further failure.
const LONGEST_DOUBLED_PAUSE: Duration = Duration::from_secs(30);
/// The random part of a pause, so that the probes of all processes do not hang at the same time.
const JITTER: f64 = 0.5;
/// How many deliveries of a message tell a new process as much about an outage as one failure of its own.
const DELIVERIES_PER_FAILURE: u32 = 2;

struct Backoff {
    first: Duration,
    factor: u32,
    longest: Duration,
}

#[derive(Debug, Default)]
pub(super) struct Breaker {
    /// How many calls the provider has answered.
    answers: u64,
    /// The calls that have failed since the last answer, and those of them that became unknown.
    failures: u32,
    unknown: u32,
    /// The event of the last one, whose copies are the same call.
    last_failed: String,
    /// When the next probe can start, and when one that can become unknown.
    pause: Option<Deadline>,
    unknown_pause: Option<Deadline>,
    is_probing: bool,
}

/// What the breaker decides about a call.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Admission {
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
    pub(super) duration: Duration,
}

impl Breaker {
    pub(super) fn is_open(&self) -> bool {
        self.failures >= THRESHOLD
    }

    pub(super) fn admit(&self, can_become_unknown: bool, now: Timestamp) -> Admission {
        let pause = self.pause.max(self.unknown_pause.filter(|_| can_become_unknown));
        let remaining = pause.map_or(Duration::ZERO, |pause| pause.remaining(now));
        let is_trusted = self.answers > 0 && self.failures == 0;
        let goes_alone = self.is_open() || (can_become_unknown && !is_trusted);
        match (goes_alone, self.is_probing) {
            _ if !remaining.is_zero() => Admission::Refuse(remaining),
            (true, true) => Admission::AwaitProbe,
            (true, false) => Admission::Probe,
            (false, _) => Admission::Send,
        }
    }

    pub(super) fn start(&mut self, is_probe: bool) -> Ticket {
        self.is_probing |= is_probe;
        Ticket { answers: self.answers, is_probe }
    }

    /// Lets the next probe start. A probe can end without a request, and then proves nothing.
    pub(super) fn end_probe(&mut self) {
        self.is_probing = false;
    }

    /// Closes the breaker, also if the answer is a rejection.
    pub(super) fn answered(&mut self) {
        *self = Self { answers: self.answers + 1, is_probing: self.is_probing, ..Self::default() };
    }

    pub(super) fn failed(&mut self, ticket: Ticket, failure: Failure<'_>, now: Timestamp) {
        if ticket.answers != self.answers {
            return;
        }
        if !failure.is_repeat && self.last_failed != failure.event_id {
            failure.event_id.clone_into(&mut self.last_failed);
            self.failures = self.failures.saturating_add(1);
            if failure.is_unknown {
                // Other processes have probably held this message back, so the outage is older than this process.
                let inherited = if self.answers == 0 { failure.receive_count / DELIVERIES_PER_FAILURE } else { 0 };
                self.unknown = self.unknown.saturating_add(1).max(inherited);
                self.failures = self.failures.max(self.unknown);
                self.unknown_pause = UNKNOWN_PAUSE.after(self.unknown).map(|pause| Deadline::after(now, pause));
            }
        }
        let first = failure.duration.saturating_mul(PAUSE_PER_CALL_TIME).min(UNKNOWN_PAUSE.longest);
        let backoff = Backoff { first, factor: 2, longest: first.max(LONGEST_DOUBLED_PAUSE) };
        if let Some(pause) = backoff.after(self.failures) {
            let pause = Deadline::after(now, pause.mul_f64(1.0 - JITTER * fastrand::f64()));
            self.pause = self.pause.max(Some(pause));
        }
    }
}

impl Backoff {
    /// Returns the pause after so many failures, or `None` if they are too few.
    fn after(&self, failures: u32) -> Option<Duration> {
        let growth = self.factor.saturating_pow(failures.checked_sub(THRESHOLD)?);
        Some(self.first.saturating_mul(growth).min(self.longest))
    }
}
