//! Checks that every refusal had to be, and that every batch ends.
//!
//! A refused event leaves no write that the loop could compare. So the loop must refuse it too, on one of the states that the
//! items had while the library decided.

use std::collections::HashMap;

use super::SUBSCRIBER;
use super::case::Case;
use super::handler::{OnFalse, Task};
use super::observed::Observed;
use super::plain_loop::{Cause, PlainLoop};

/// How many transactions a batch can need for each event. A handler runs three times if its condition stays false, and each
/// run can need a probe, a write for an attribute that is `NULL`, and the write itself.
const MAX_TRANSACTIONS: usize = 10;

/// What the library has done with an event instead of applying it.
pub(super) enum Verdict {
    Stale,
    /// With its error.
    Retried(String),
    Quarantined(String),
}

/// A verdict, and when the items can have justified it. Times are milliseconds since the start.
pub(super) struct Refusal {
    pub(super) task: Task,
    pub(super) verdict: Verdict,
    /// From then on, its handler can have read the items.
    pub(super) started_at: u64,
    /// From then on, a false condition counts.
    pub(super) returned_at: u64,
    pub(super) decided_at: u64,
    /// How many commits come first, because the event waits for the last of them.
    pub(super) after_commits: usize,
}

/// The items after some commits.
pub(super) struct State<'a> {
    pub(super) plain: &'a PlainLoop<'a>,
    pub(super) commits: usize,
    pub(super) since: u64,
    pub(super) until: u64,
}

impl Refusal {
    pub(super) fn is_justified_by(&self, state: &State<'_>) -> bool {
        if state.commits < self.after_commits || state.until < self.started_at || self.decided_at < state.since {
            return false;
        }
        let Err(mut causes) = state.plain.effects(self.task) else { return false };
        if causes.iter().any(|cause| matches!(cause, Cause::False(_))) {
            causes.retain(|cause| *cause != Cause::MissingItem);
        }
        let is_stale = |cause: &Cause| *cause == Cause::False(OnFalse::Stale);
        let fits = match self.verdict {
            // Only DynamoDB knows the size of an item, so a condition that is false on a copy can come first.
            Verdict::Stale => {
                causes.iter().any(is_stale) && causes.iter().all(|cause| is_stale(cause) || *cause == Cause::TooLarge)
            }
            Verdict::Retried(_) | Verdict::Quarantined(_) => !causes.iter().all(is_stale),
        };
        fits && (causes == [Cause::Handler] || self.returned_at <= state.until)
    }

    /// A known limit: an addition is retried as invalid if its attribute becomes `NULL` again during the commit.
    pub(super) fn has_met_new_null(&self, state: &State<'_>) -> bool {
        matches!(self.verdict, Verdict::Retried(_))
            && (self.returned_at..=self.decided_at).contains(&state.since)
            && state.plain.adds_to_new_null(self.task)
    }

    pub(super) fn describe(&self) -> String {
        let (event, at) = (self.task.number, self.decided_at);
        match &self.verdict {
            Verdict::Stale => format!("event {event} is stale at {at} ms, but not in the loop"),
            Verdict::Retried(error) => format!("event {event} is retried at {at} ms, but not in the loop: {error}"),
            Verdict::Quarantined(detail) => format!("event {event} is in quarantine, but not in the loop: {detail}"),
        }
    }
}

/// Returns for each event how many commits must come first: those up to the last earlier event of its message or its FIFO
/// group. An earlier event that is delivered again can be applied later, and does not count.
pub(super) fn commits_before(case: &Case, observed: &Observed, commits: &[u64]) -> HashMap<u64, usize> {
    let (mut before, mut of_groups) = (HashMap::new(), HashMap::new());
    for message in &case.messages {
        let mut of_message = 0;
        let count =
            if case.plan.is_fifo(SUBSCRIBER) { of_groups.entry(message.group).or_default() } else { &mut of_message };
        for task in &message.tasks {
            before.entry(task.number).or_insert(*count);
            let position = commits.iter().position(|event| *event == task.number);
            if let Some(position) = position.filter(|_| observed.is_delivered_once(task.number)) {
                *count = (position + 1).max(*count);
            }
        }
    }
    before
}

/// Finds a batch that needs too many transactions, although neither a fault nor another process is in its way.
pub(super) fn endless_batch(case: &Case, observed: &Observed) -> Option<String> {
    if case.plan.capacity?.instances > 1 || !case.plan.faults.is_empty() || !case.requests.is_empty() {
        return None;
    }
    let batch = observed.invocations.iter().find(|batch| batch.transactions > MAX_TRANSACTIONS * batch.events.len())?;
    Some(format!("a batch of {} events sends {} transactions", batch.events.len(), batch.transactions))
}
