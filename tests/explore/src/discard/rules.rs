//! Rule 6: a final discard is final, or its message stays in quarantine.

use oncebox::operations::final_discard::{Cause, Report};

use super::Ending;
use crate::message::EVENTS;
use crate::process::Outcome;
use crate::rules::{Breach, Finding, Judge, Limit};
use crate::step::{State, Step, Transition};
use crate::world::Quarantined;

/// How far the final discard of an event has come.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum Discard {
    #[default]
    None,
    /// Its row was written, but no command has succeeded. Copies are rightly duplicates.
    Written,
    /// A command has succeeded, so the operator may have done the event's work by hand.
    Confirmed,
}

/// Adds the rows and the success of a final discard to the fates of the events.
pub(crate) fn record(before: &State, step: Step, outcome: &Outcome, state: &mut State) {
    for &event in &outcome.snapshot.discarded {
        state.fates[event].discard = state.fates[event].discard.max(Discard::Written);
    }
    if let (Step::DiscardFinally(entry), Some(Ending { has_succeeded: true, .. })) = (step, outcome.ending()) {
        for &event in &before.snapshot.quarantined[entry].events {
            state.fates[event].discard = Discard::Confirmed;
        }
    }
}

/// Checks any step.
pub(crate) fn check(judge: Judge<'_>, before: &State, transition: &Transition) -> Vec<Finding> {
    let Transition { step, outcome, state, .. } = transition;
    let is_final = |event: usize| before.fates[event].discard == Discard::Confirmed;
    let Some(outcome) = outcome else {
        // The command has reported this call, but nothing can stop it.
        let arrives = *step == Step::Arrive && before.outside.late_call().is_some_and(|call| is_final(call.event));
        return Vec::from_iter(arrives.then_some(Finding::Excused(Limit::RequestUnderWay)));
    };

    let mut findings = Vec::new();
    if outcome.commits.iter().any(|commit| is_final(commit.event)) {
        findings.push(unless_without_rows(judge, Breach::ActedAfterFinalDiscard));
    }
    if outcome.calls.iter().any(|call| is_final(call.event)) {
        findings.push(Finding::Broken(Breach::ActedAfterFinalDiscard));
    }

    let Step::DiscardFinally(entry) = *step else { return findings };
    let entry = &before.snapshot.quarantined[entry];
    let is_kept = state.snapshot.quarantined.iter().any(|other| other.key == entry.key);
    if !is_kept && !outcome.ending().is_some_and(|ending| ending.has_succeeded) {
        findings.push(Finding::Broken(Breach::RemovedByFailedDiscard));
    }
    match outcome.ending().and_then(|ending| ending.answer.as_ref()) {
        Some(Ok(report)) => findings.extend(check_report(judge, state, entry, report)),
        Some(Err(refusal)) if !is_true(judge, refusal.cause, state, entry, outcome) => {
            findings.push(Finding::Broken(Breach::FalseError));
        }
        _ => {}
    }
    findings
}

/// Checks that the answer names every effect and every call so far, and invents none.
fn check_report(judge: Judge<'_>, state: &State, entry: &Quarantined, report: &Report) -> Option<Finding> {
    entry.events.iter().filter(|event| **event < judge.0.start.handled()).find_map(|&event| {
        let was_applied = state.fates[event].commits > 0 || state.fates[event].lost.is_some();
        let was_called = state.outside.calls_of(event).next().is_some();
        let is_calling = state.outside.late_call().is_some_and(|call| call.event == event);
        let Some(said) = report.events.iter().find(|said| said.id == EVENTS[event]) else {
            return (!was_applied || report.finished == 0).then_some(Finding::Broken(Breach::FalseVerdict));
        };
        match &said.call {
            _ if was_applied && said.may_be_applied => None,
            _ if was_applied => Some(unless_without_rows(judge, Breach::HiddenByFinalDiscard)),
            None => (was_called || is_calling).then_some(Finding::Broken(Breach::HiddenByFinalDiscard)),
            Some(call) => (call.was_executed && !was_called).then_some(Finding::Broken(Breach::FalseVerdict)),
        }
    })
}

/// Returns whether the cause of a refusal exists. A command without such a cause must succeed, also when it is repeated.
fn is_true(judge: Judge<'_>, cause: Cause, state: &State, entry: &Quarantined, outcome: &Outcome) -> bool {
    let mut fates = entry.events.iter().map(|event| &state.fates[*event]);
    match cause {
        Cause::Applied => entry.events.iter().any(|event| judge.are_applied(state, &[*event])),
        Cause::Lost => fates.any(|fate| fate.lost.is_some()),
        Cause::IdReused => fates.any(|fate| fate.is_corrected),
        Cause::CallInProgress => state.snapshot.has_lease,
        Cause::NoInboxRows => state.code.is_only_in_item,
        Cause::Unavailable => !outcome.faults.is_empty(),
        _ => false,
    }
}

fn unless_without_rows(judge: Judge<'_>, breach: Breach) -> Finding {
    if judge.0.versions.iter().any(|code| code.is_only_in_item) {
        Finding::Excused(Limit::DiscardWithoutInboxRows)
    } else {
        Finding::Broken(breach)
    }
}
