//! Rule 4: what happens after the faults have ended, if an operator follows the documentation.

use oncebox::operations::Advice;

use crate::code::{Handler, Reading};
use crate::discard::rules::Discard;
use crate::operator::Repair;
use crate::process::Task;
use crate::rules::Limit;
use crate::step::{Model, State, Step, Wait};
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

pub(crate) fn next(model: &mut Model<'_>, state: &State) -> Next {
    let step = |step| Next::Steps(vec![step], None);
    let is_missing = |event: usize| {
        let fate = &state.fates[event];
        (fate.is_given_up || fate.discard != Discard::None) && fate.commits == 0
    };
    let queued = state.queue.iter().map(|message| message.content.events[0]);
    let mut waiting = queued.chain(state.snapshot.quarantined.iter().map(|entry| entry.events[0]));
    if state.outside.late.is_some() {
        step(Step::Arrive)
    } else if let Some(next) = crate::restore::next(state) {
        step(next)
    } else if state.queue.is_empty() && state.snapshot.quarantined.is_empty() {
        Next::End
    } else if state.code.handler == Handler::UpsertNext && waiting.any(|event| (0..event).any(is_missing)) {
        Next::Excused(Limit::GapOfRemovedEvent)
    } else if state.reading.fails() {
        step(Step::Read(Reading::USUAL))
    } else if state.can_wait(Wait::Lease) {
        step(Step::Wait(Wait::Lease))
    } else if let Some(entry) = state.snapshot.quarantined.first() {
        let asked = model.processes.run(&state.snapshot, &Task::Advise(0), 0);
        let repair = advised_repair(state, entry, asked[0].response.as_ref().unwrap().advice);
        let gives_up = matches!(repair, Repair::Discard | Repair::Remove(_));
        Next::Steps(vec![Step::Repair(repair, 0)], gives_up.then_some(Limit::FinishedByOperator))
    } else {
        Next::Steps(vec![Step::Deliver { first: 0, count: state.queue.len() }, Step::Wait(Wait::RetryWindow)], None)
    }
}

/// Returns what tool, error and documentation say to do about an entry.
fn advised_repair(state: &State, entry: &Quarantined, advice: Option<Advice>) -> Repair {
    let give_up = if entry.events.len() > 1 { Repair::Remove(entry.event) } else { Repair::Discard };
    let fate = &state.fates[entry.event];
    match advice {
        Some(Advice::AskProvider) => Repair::Resolve,
        // An edit has removed the event that failed.
        _ if !entry.events.contains(&entry.event) => Repair::Redrive,
        Some(Advice::Discard) => give_up,
        _ if entry.reason == "too_old" || entry.advises_discard => give_up,
        // The error says to undo the edit. The other content of an edited event is outdated.
        None if entry.names_other_event && entry.is_corrected && fate.commits == 0 => Repair::Correct,
        None if entry.names_other_event && fate.is_corrected => give_up,
        _ => Repair::Redrive,
    }
}
