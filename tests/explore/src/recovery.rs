//! Rule 4: what happens after the faults have ended, if an operator follows the documentation.

use crate::code::{Handler, Reading};

use crate::operator::Repair;
use crate::rules::Limit;
use crate::step::{State, Step, Wait};
use crate::world::Quarantined;

/// Steps after which an event counts as never finished.
pub(crate) const MAX_STEPS: usize = 40;

pub(crate) enum Next {
    /// The first of these steps that changes anything.
    Steps(Vec<Step>, Option<Limit>),
    /// No message and no request is left.
    End,
    Excused(Limit),
}

pub(crate) fn next(state: &State) -> Next {
    let step = |step| Next::Steps(vec![step], None);
    let is_missing = |event: usize| state.fates[event].is_given_up && state.fates[event].commits == 0;
    let queued = state.queue.iter().map(|message| message.content.events[0]);
    let mut waiting = queued.chain(state.snapshot.quarantined.iter().map(|entry| entry.events[0]));
    if state.outside.late.is_some() {
        step(Step::Arrive)
    } else if state.queue.is_empty() && state.snapshot.quarantined.is_empty() {
        Next::End
    } else if state.code.handler == Handler::UpsertNext && waiting.any(|event| (0..event).any(is_missing)) {
        Next::Excused(Limit::GapOfRemovedEvent)
    } else if state.reading.fails() {
        step(Step::Read(Reading::USUAL))
    } else if state.can_wait(Wait::Lease) {
        step(Step::Wait(Wait::Lease))
    } else if let Some(entry) = state.snapshot.quarantined.first() {
        let repairs = advice(state, entry);
        let gives_up = matches!(repairs[0], Repair::Discard | Repair::Remove(_));
        let steps = repairs.into_iter().map(|repair| Step::Repair(repair, 0));
        Next::Steps(steps.collect(), gives_up.then_some(Limit::FinishedByOperator))
    } else {
        Next::Steps(vec![Step::Deliver { first: 0, count: state.queue.len() }, Step::Wait(Wait::RetryWindow)], None)
    }
}

/// Returns what tool, error and documentation say to do about an entry.
fn advice(state: &State, entry: &Quarantined) -> Vec<Repair> {
    let Quarantined { event, ref events, .. } = *entry;
    let is_outdated_copy = entry.names_other_event && state.fates[event].commits > 0;
    if entry.reason == "unknown" {
        vec![Repair::Resolve, Repair::Redrive]
    } else if entry.reason == "too_old" || entry.advises_discard || is_outdated_copy {
        vec![match events.len() {
            1 if *events != [event] => Repair::Redrive,
            1 => Repair::Discard,
            _ => Repair::Remove(event),
        }]
    } else {
        vec![Repair::Redrive]
    }
}
