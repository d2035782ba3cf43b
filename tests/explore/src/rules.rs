//! The four rules, and the documented limits that are their only exceptions.
//!
//! 1. No effect is committed twice, and no call is carried out twice. Order is kept where it is promised.
//! 2. Committed effects belong to the operation that was carried out.
//! 3. Every verdict, error, dry run and count is true, and what an operator has removed stays removed.
//! 4. If the faults end, the documented steps finish the event. `recovery` takes these steps.

use std::time::Duration;

use oncebox::consumer::Verdict;
use oncebox::inbox::Retention;

use crate::code::{Action, Client, Handler, Repeat};
use crate::message::{Content, Message};
use crate::operator::Repair;
use crate::process::{Outcome, Record, Response};
use crate::scenario::Scenario;
use crate::step::{State, Step, Transition};
use crate::world::{ERA, INBOX, Quarantined};

/// A way to break a rule.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Breach {
    /// An effect is committed twice.
    CommittedTwice,
    /// A provider carries out two calls for one event.
    CalledTwice,
    /// An effect is committed out of the promised order.
    OutOfOrder,
    /// The committed effects are not those of the call that was carried out.
    WronglyBooked,
    /// A verdict is false.
    FalseVerdict,
    /// An error message is false.
    FalseError,
    /// A dry run is false.
    FalseDryRun,
    /// A metric is false.
    FalseCount,
    /// An event is applied from the message from which an operator has removed it.
    RemovalUndone,
    /// A copy is applied, although an operator has given up the event after its call was sent.
    GivenUpCallApplied,
    /// An event is neither applied nor anywhere else.
    Lost,
    /// The documented steps do not finish an event.
    Unfinished,
}

/// A documented exception to a rule.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Limit {
    /// `OnUnknown::SendAgain` can repeat a call.
    SendAgain,
    /// Without an inbox row, an event is forgotten when other code replaces or deletes its item.
    OnlyInItem,
    /// Without an inbox row, a duplicate counts as applied if the response to its write is lost.
    UnconfirmedWriteCountsAsApplied,
    /// A FIFO group continues after a message has moved to quarantine.
    QuarantineEndsOrder,
    /// A message that a fault leaves in the queue after it moved to quarantine is a separate copy.
    UnacknowledgedCopy,
    /// The events of `Upsert::next` wait for one that an operator has given up.
    GapOfRemovedEvent,
    /// The advice is to check or correct the data and to discard the message.
    FinishedByOperator,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Finding {
    Broken(Breach),
    Excused(Limit),
}

/// What has really happened to an event.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub(crate) struct Fate {
    pub(crate) commits: usize,
    /// The call whose effects were committed.
    booked: Option<Action>,
    was_quarantined: bool,
    /// Whether the event exists with two contents.
    pub(crate) is_corrected: bool,
    /// Whether an operator has removed it, and not sent it again since.
    pub(crate) is_given_up: bool,
    /// Whether its call had been sent by then.
    is_barred: bool,
    /// Whether only its item remembered it, and was erased.
    is_forgotten: bool,
}

/// Adds an operator's command to the fates of the events.
fn record_repair(repair: Repair, entry: &Quarantined, outcome: &Outcome, state: &mut State) {
    if outcome.response.as_ref().is_some_and(|response| response.refusal.is_some()) {
        return;
    }
    for &event in &entry.events {
        let fate = &mut state.fates[event];
        match repair {
            Repair::Redrive | Repair::Resolve => (fate.is_given_up, fate.is_barred) = (false, false),
            // These are one write, which an interrupted tool has not sent.
            _ if outcome.response.is_none() => {}
            Repair::Correct => fate.is_corrected = true,
            Repair::Remove(other) if other != event => {}
            Repair::Discard | Repair::Remove(_) => {
                let is_sent =
                    state.outside.calls.iter().chain(state.outside.late_call()).any(|call| call.event == event);
                let is_last = !state.snapshot.quarantined.iter().any(|other| other.events.contains(&event));
                fate.is_given_up = true;
                fate.is_barred |= is_sent && is_last;
                let same = state.queue.iter_mut().filter(|message| message.id == entry.message_id);
                same.for_each(|message| message.removed[event] = true);
            }
        }
    }
}

/// Checks the rules of one scenario.
#[derive(Clone, Copy)]
pub(crate) struct Judge<'a>(pub(crate) &'a Scenario);

impl Judge<'_> {
    /// Adds a step to the fates of the events.
    pub(crate) fn record(self, before: &State, step: Step, outcome: &Outcome, state: &mut State) {
        for event in state.snapshot.quarantined.iter().flat_map(|entry| &entry.events) {
            state.fates[*event].was_quarantined = true;
        }
        for commit in &outcome.commits {
            state.fates[commit.event].commits += 1;
            state.fates[commit.event].booked = commit.booked;
        }
        match step {
            Step::Erase if before.world().rows_of(INBOX).next().is_none() => {
                state.fates.iter_mut().for_each(|fate| fate.is_forgotten |= fate.commits > 0);
            }
            Step::Repair(repair, entry) => record_repair(repair, &before.snapshot.quarantined[entry], outcome, state),
            _ => {}
        }
        self.forget(state);
    }

    /// Forgets what no rule will ask again, so that more histories reach the same state.
    fn forget(self, state: &mut State) {
        let last = self.0.start.handled() - 1;
        for (event, fate) in state.fates.iter_mut().enumerate() {
            fate.was_quarantined &= self.0.is_fifo && event < last;
            fate.is_forgotten &= self.0.versions.iter().any(|code| code.is_only_in_item);
            if fate.commits > 0 || event > last {
                (fate.is_given_up, fate.is_barred) = (false, false);
                state.queue.iter_mut().for_each(|message| message.removed[event] = false);
            }
        }
        if state.fates[..=last].iter().all(|fate| fate.commits > 0) {
            state.fates.iter_mut().for_each(|fate| fate.was_quarantined = false);
            state.queue.iter_mut().for_each(|message| message.is_unacknowledged = false);
        }
    }

    /// Checks rules 1 to 3 after a step.
    pub(crate) fn step(self, before: &State, transition: &Transition) -> Vec<Finding> {
        let Transition { step, outcome: Some(outcome), state, .. } = transition else { return Vec::new() };
        let batch = match *step {
            Step::Deliver { first, count } => &before.queue[first..][..count],
            _ => &[],
        };
        let mut findings = Vec::new();
        let mut commits = before.fates.each_ref().map(|fate| fate.commits);
        for event in outcome.commits.iter().map(|commit| commit.event) {
            if commits[event] > 0 {
                findings.push(self.unless_forgotten(state, event, Breach::CommittedTwice));
            } else {
                findings.extend(self.order(state, &commits, event));
                findings.extend(removal(before, batch, event));
            }
            commits[event] += 1;
        }
        for event in 0..self.0.start.handled() {
            findings.extend(self.calls(state, event));
        }
        if let Some(response) = outcome.response.as_ref().filter(|_| !batch.is_empty()) {
            for (message, record) in batch.iter().zip(&response.records) {
                findings.extend(self.verdict(state, outcome, message, record));
                findings.extend(self.error(state, &message.content, &record.verdict, Breach::FalseError));
            }
            findings.extend(self.counts(state, outcome, batch, response));
        }
        findings
    }

    /// Checks what a dry run says about a message.
    pub(crate) fn dry_run(self, state: &State, content: &Content, verdict: &Verdict) -> Option<Finding> {
        let events = self.handled_in(content);
        match verdict {
            Verdict::Applied if events.iter().all(|event| state.fates[*event].commits > 0) => {
                Some(self.unless_forgotten(state, events[0], Breach::FalseDryRun))
            }
            Verdict::Duplicate | Verdict::Stale | Verdict::Unhandled if !self.are_settled(state, events) => {
                Some(Finding::Broken(Breach::FalseDryRun))
            }
            _ => self.error(state, content, verdict, Breach::FalseDryRun),
        }
    }

    /// Checks a state in which no message and no request is left.
    pub(crate) fn end(self, state: &State) -> Option<Finding> {
        let is_lost = |event: usize| !self.are_settled(state, &[event]) && !state.fates[event].is_given_up;
        (0..self.0.start.handled()).any(is_lost).then_some(Finding::Broken(Breach::Lost))
    }

    fn handled_in(self, content: &Content) -> &[usize] {
        &content.events[..content.events.partition_point(|event| *event < self.0.start.handled())]
    }

    /// Returns whether each event is applied, or outdated by a newer version of its item.
    fn are_settled(self, state: &State, events: &[usize]) -> bool {
        let keeps_newest = self.0.has(|handler| handler == Handler::Upsert);
        let is_outdated = |event: usize| keeps_newest && state.fates[event..].iter().any(|fate| fate.commits > 0);
        events.iter().all(|event| state.fates[*event].commits > 0 || is_outdated(*event))
    }

    fn unless_forgotten(self, state: &State, event: usize, breach: Breach) -> Finding {
        if state.fates[event].is_forgotten { Finding::Excused(Limit::OnlyInItem) } else { Finding::Broken(breach) }
    }

    /// Checks the first commit of an event. `commits` are those before it.
    fn order(self, state: &State, commits: &[usize], event: usize) -> Option<Finding> {
        let mut overtaken = (0..event).filter(|earlier| commits[*earlier] == 0).peekable();
        let broken = Finding::Broken(Breach::OutOfOrder);
        match state.code.handler {
            Handler::Upsert => commits[event..].iter().any(|commits| *commits > 0).then_some(broken),
            Handler::UpsertNext => overtaken.next().map(|_| broken),
            _ if !self.0.is_fifo || overtaken.peek().is_none() => None,
            _ if overtaken.all(|earlier| state.fates[earlier].was_quarantined) => {
                Some(Finding::Excused(Limit::QuarantineEndsOrder))
            }
            _ => Some(broken),
        }
    }

    fn calls(self, state: &State, event: usize) -> Option<Finding> {
        let fate = &state.fates[event];
        let mut calls = state.outside.calls_of(event).map(|call| call.action).peekable();
        let (first, is_repeated) = (calls.next(), calls.peek().is_some());
        let may_repeat = self.0.has(|handler| handler == Handler::Call(Client::Http, Repeat::SendAgain));
        if is_repeated && !(may_repeat && calls.all(|call| Some(call) == first)) {
            Some(Finding::Broken(Breach::CalledTwice))
        } else if fate.commits > 0 && fate.booked != first {
            Some(Finding::Broken(Breach::WronglyBooked))
        } else {
            is_repeated.then_some(Finding::Excused(Limit::SendAgain))
        }
    }

    fn verdict(self, state: &State, outcome: &Outcome, message: &Message, record: &Record) -> Option<Finding> {
        let events = self.handled_in(&message.content);
        let has_commit = outcome.commits.iter().any(|commit| events.contains(&commit.event));
        let is_unconfirmed = state.code.is_only_in_item && !outcome.faults.is_empty();
        let is_true = match record.verdict {
            Verdict::Applied if !has_commit && is_unconfirmed && self.are_settled(state, events) => {
                return Some(Finding::Excused(Limit::UnconfirmedWriteCountsAsApplied));
            }
            Verdict::Applied => has_commit,
            Verdict::Unhandled => events.is_empty(),
            Verdict::TooOld(_) => {
                ERA * state.world().era >= Duration::from_hours(24 * u64::from(Retention::default().inbox))
            }
            Verdict::Unknown(_) => self.0.has(Handler::is_call),
            _ => true,
        };
        let is_stored = |event: &usize| state.snapshot.quarantined.iter().any(|entry| entry.events.contains(event));
        let is_safe = |event: &usize| self.are_settled(state, &[*event]) || (record.is_quarantined && is_stored(event));
        (!is_true || !(record.is_retried || events.iter().all(is_safe)))
            .then_some(Finding::Broken(Breach::FalseVerdict))
    }

    /// Checks the claims that an error makes about the past.
    fn error(self, state: &State, content: &Content, verdict: &Verdict, breach: Breach) -> Option<Finding> {
        let (error, events) = (verdict.error()?, self.handled_in(content));
        let is_false = |claim: &str, is_true: &dyn Fn(usize) -> bool| {
            error.contains(claim) && !events.iter().any(|event| is_true(*event))
        };
        let is_false = is_false("has been applied", &|event| self.are_settled(state, &[event]))
            || is_false("another event", &|event| state.fates[event].is_corrected)
            || is_false("the call was carried out by", &|event| state.outside.calls_of(event).next().is_some());
        is_false.then_some(Finding::Broken(breach))
    }

    fn counts(self, state: &State, outcome: &Outcome, batch: &[Message], response: &Response) -> Option<Finding> {
        let unhandled = |message: &Message| message.content.events.len() - self.handled_in(&message.content).len();
        let records = batch.iter().zip(&response.records);
        let dropped = records.filter(|(_, record)| !record.is_retried && !record.is_quarantined);
        let unhandled = dropped.map(|(message, _)| unhandled(message)).sum()..=batch.iter().map(unhandled).sum();
        // After a fault, the consumer may not know of its own commit.
        let (commits, faults) = (outcome.commits.len(), outcome.faults.len());
        let applied = commits.saturating_sub(faults)..=commits + if state.code.is_only_in_item { faults } else { 0 };
        let is_true = applied.contains(&response.counted_applied) && unhandled.contains(&response.counted_unhandled);
        (!is_true).then_some(Finding::Broken(Breach::FalseCount))
    }
}

/// Checks that the first commit of an event undoes no decision of an operator.
fn removal(before: &State, batch: &[Message], event: usize) -> Option<Finding> {
    let sources: Vec<_> = batch.iter().filter(|message| message.content.events.contains(&event)).collect();
    if before.fates[event].is_barred {
        Some(Finding::Broken(Breach::GivenUpCallApplied))
    } else if sources.is_empty() || !sources.iter().all(|message| message.removed[event]) {
        None
    } else if sources.iter().any(|message| message.is_unacknowledged) {
        Some(Finding::Excused(Limit::UnacknowledgedCopy))
    } else {
        Some(Finding::Broken(Breach::RemovalUndone))
    }
}
