//! The rules, and the documented limits that are their only exceptions.
//!
//! 1. No effect is committed twice, and no call is carried out twice. Order is kept where it is promised.
//! 2. Committed effects belong to the operation that was carried out. `endings` checks this for a call that the handler ends.
//! 3. Every verdict, error, dry run and count is true, and what an operator has removed stays removed.
//! 4. If the faults end, the documented steps finish the event. `recovery` takes these steps.
//! 5. A timer fires once, never early, and never after its cancel was committed. `timers` checks this. Its consumers all apply its
//!    event, unless a cancel or a move was committed before the first claim, and then none does. `claims` checks this.
//! 6. If a final discard succeeds, it has reported every earlier effect and call, and none follows. If it fails, its message
//!    is still in quarantine. `discard` checks this.

use std::time::Duration;

use oncebox::consumer::Verdict;
use oncebox::inbox::Retention;

use crate::code::{Action, Client, Handler, Repeat, STOCK};
use crate::discard::{self, rules::Discard};
use crate::message::{Content, Message, Start};
use crate::network::Commit;
use crate::operator::Repair;
use crate::outside::Late;
use crate::process::{Outcome, Record, Response};
use crate::scenario::Scenario;
use crate::step::{State, Step, Transition};
use crate::world::{EFFECTS, ERA, INBOX, Quarantined, number};

/// A way to break a rule.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Breach {
    /// An effect is committed twice.
    CommittedTwice,
    /// An item does not have the sum of the committed additions, or is below its floor.
    WrongSum,
    /// Overlapping handlers leave other items than they do one at a time.
    NotSerial,
    /// A provider carries out two calls for one event.
    CalledTwice,
    /// A call starts anew although its handler has withdrawn or abandoned it.
    UnwantedCallStarted,
    /// An event is emitted again after a restore.
    EmittedTwice,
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
    /// A timer fires before it is due, by more than the error of the clocks.
    FiredEarly,
    /// The event of a timer has another time than its due time, so a timer that renews itself loses ticks.
    TimerDrifted,
    /// A timer fires after it was cancelled or rescheduled.
    FiredAfterCancel,
    /// The event of a timer takes effect although a cancel or a move was committed before its first claim.
    AppliedAfterCancel,
    /// One scheduling fires twice.
    FiredTwice,
    /// A timer does not fire, or its event has no effect.
    TimerLost,
    /// An effect is committed or a call is sent after a final discard has succeeded.
    ActedAfterFinalDiscard,
    /// A final discard succeeds without reporting an earlier effect or call.
    HiddenByFinalDiscard,
    /// A final discard fails, and its message has left quarantine.
    RemovedByFailedDiscard,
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
    /// A FIFO group continues after the consumer has given up on an event, which moves to quarantine.
    QuarantineEndsOrder,
    /// After a deployment, the operation of a client is known only by its name.
    UnnamedOperation,
    /// A version whose handler never calls can commit while another version makes the call.
    OverlappingVersions,
    /// A repair cannot stop a request that is under way. No call is resolved in that time, and a write can still commit.
    RequestUnderWay,
    /// A discard or an edit ends only the call of the event under which its message is listed.
    CallOfUnlistedEvent,
    /// The events of `Upsert::next` wait for one that an operator has given up.
    GapOfRemovedEvent,
    /// The advice is to check or correct the data and to discard the message.
    FinishedByOperator,
    /// A version without inbox rows does not see a final discard, and a final discard does not see its effects.
    DiscardWithoutInboxRows,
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
    /// Whether it was in quarantine, or on its way there when a later event sent a write that is late.
    was_quarantined: bool,
    /// Whether the event exists with two contents.
    pub(crate) is_corrected: bool,
    /// Whether an operator has removed it, and not sent it again since.
    pub(crate) is_given_up: bool,
    /// Whether its call had been sent by then.
    is_barred: bool,
    /// Whether its message was listed under another event then.
    was_unlisted: bool,
    /// Whether its item was erased, on which a write without an inbox row relies.
    is_forgotten: bool,
    /// What a restore has undone, until it is committed again.
    pub(crate) lost: Option<Option<Action>>,
    has_emitted: bool,
    pub(crate) discard: Discard,
}

/// Adds an operator's command to the fates of the events.
fn record_repair(repair: Repair, entry: &Quarantined, outcome: &Outcome, state: &mut State) {
    if outcome.response.as_ref().is_some_and(|response| response.refusal.is_some()) {
        return;
    }
    if repair == Repair::Resolve {
        // The operator takes up the call again, even if an edit has removed its event from this message.
        state.fates[entry.event].is_barred = false;
    }
    let is_same = |other: &Quarantined| {
        other.key == entry.key && other.events == entry.events && other.is_corrected == entry.is_corrected
    };
    let is_untouched = state.snapshot.quarantined.iter().any(is_same);
    for &event in &entry.events {
        let fate = &mut state.fates[event];
        match repair {
            Repair::Redrive | Repair::Resolve => (fate.is_given_up, fate.is_barred) = (false, false),
            // The tool was interrupted.
            _ if is_untouched => {}
            Repair::Correct => fate.is_corrected = true,
            Repair::Remove(other) if other != event => {}
            Repair::Discard | Repair::Remove(_) => {
                let is_sent =
                    state.outside.calls.iter().chain(state.outside.late_call()).any(|call| call.event == event);
                let is_last = !state.snapshot.quarantined.iter().any(|other| other.events.contains(&event));
                fate.is_given_up = true;
                let is_other_event = outcome.response.as_ref().is_some_and(|response| response.is_other_event);
                if is_sent && is_last && !is_other_event && !fate.is_barred {
                    (fate.is_barred, fate.was_unlisted) = (true, event != entry.event);
                }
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
        if self.0.start == Start::TwoEvents
            && matches!(state.outside.late, Some(Late::Write(_)))
            && before.outside.late.is_none()
        {
            outcome.given_up.iter().for_each(|event| state.fates[*event].was_quarantined = true);
        }
        for commit in &outcome.commits {
            state.fates[commit.event].commits += 1;
            state.fates[commit.event].booked = commit.booked;
            state.fates[commit.event].lost = None;
            state.fates[commit.event].has_emitted |= commit.emits;
        }
        match step {
            Step::Erase
                if before.world().rows_of(INBOX).next().is_none()
                    || matches!(&before.outside.late, Some(Late::Write(late)) if !late.write.has_inbox_row()) =>
            {
                state.fates.iter_mut().for_each(|fate| fate.is_forgotten |= fate.commits > 0);
            }
            Step::Restore => {
                for fate in state.fates.iter_mut().filter(|fate| fate.commits > 0) {
                    (fate.commits, fate.lost) = (0, Some(fate.booked.take()));
                }
            }
            Step::Repair(repair, entry) => record_repair(repair, &before.snapshot.quarantined[entry], outcome, state),
            _ => {}
        }
        discard::rules::record(before, step, outcome, state);
        self.forget(state);
    }

    /// Forgets what no rule will ask again, so that more histories reach the same state.
    fn forget(self, state: &mut State) {
        let last = self.0.start.handled() - 1;
        for (event, fate) in state.fates.iter_mut().enumerate() {
            fate.was_quarantined &= self.0.is_fifo && event < last;
            fate.is_forgotten &= self.0.versions.iter().any(|code| code.is_only_in_item);
            if fate.commits > 0 || fate.lost.is_some() || event > last {
                (fate.is_given_up, fate.is_barred) = (false, false);
                state.queue.iter_mut().for_each(|message| message.removed[event] = false);
            }
            fate.was_unlisted &= fate.is_barred;
        }
        if state.fates[..=last].iter().all(|fate| fate.commits > 0) {
            state.fates.iter_mut().for_each(|fate| fate.was_quarantined = false);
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
        for &Commit { event, booked, emits } in &outcome.commits {
            findings
                .extend((emits && before.fates[event].has_emitted).then_some(Finding::Broken(Breach::EmittedTwice)));
            if commits[event] > 0 {
                findings.push(self.unless_forgotten(state, event, Breach::CommittedTwice));
            } else {
                findings.extend(self.order(before, outcome, &commits, event));
                findings.extend(removal(before, batch, event, booked));
            }
            commits[event] += 1;
        }
        for event in 0..self.0.start.handled() {
            findings.extend(self.calls(state, *step, event));
        }
        findings.extend(self.stock(state));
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

    /// Returns whether no event needs a further delivery.
    fn are_settled(self, state: &State, events: &[usize]) -> bool {
        events.iter().all(|event| state.fates[*event].discard != Discard::None || self.are_applied(state, &[*event]))
    }

    /// Returns whether each event is applied, outdated by a newer version of its item, or too late for the stock.
    pub(crate) fn are_applied(self, state: &State, events: &[usize]) -> bool {
        let keeps_newest = self.0.has(|handler| handler == Handler::Upsert);
        let is_outdated = |event: usize| keeps_newest && state.fates[event..].iter().any(|fate| fate.commits > 0);
        let is_sold_out = self.0.floor().is_some_and(|floor| total_commits(state) + floor >= STOCK.1);
        is_sold_out || events.iter().all(|event| state.fates[*event].commits > 0 || is_outdated(*event))
    }

    fn unless_forgotten(self, state: &State, event: usize, breach: Breach) -> Finding {
        if state.fates[event].is_forgotten { Finding::Excused(Limit::OnlyInItem) } else { Finding::Broken(breach) }
    }

    /// Checks the first commit of an event. `commits` are those before it.
    fn order(self, before: &State, outcome: &Outcome, commits: &[usize], event: usize) -> Option<Finding> {
        let mut overtaken = (0..event).filter(|earlier| commits[*earlier] == 0).peekable();
        let broken = Finding::Broken(Breach::OutOfOrder);
        let is_given_up = |earlier: usize| {
            // A message with several events moves to quarantine only after the last of them.
            let is_on_its_way = self.0.start == Start::TwoEvents && outcome.given_up.contains(&earlier);
            let is_stored = outcome.snapshot.quarantined.iter().any(|entry| entry.events.contains(&earlier));
            before.fates[earlier].was_quarantined || is_stored || is_on_its_way
        };
        match before.code.handler {
            Handler::Upsert => commits[event..].iter().any(|commits| *commits > 0).then_some(broken),
            Handler::UpsertNext => overtaken.next().map(|_| broken),
            _ if !self.0.is_fifo || overtaken.peek().is_none() => None,
            _ if overtaken.all(is_given_up) => Some(Finding::Excused(Limit::QuarantineEndsOrder)),
            _ => Some(broken),
        }
    }

    /// Checks that the stock has lost one for each commit, and is above its floor.
    fn stock(self, state: &State) -> Option<Finding> {
        let floor = self.0.floor()?;
        let available = state.world().rows_of(EFFECTS).find_map(|row| number(row, "available"));
        let expected = STOCK.1.checked_sub(total_commits(state)).filter(|left| *left >= floor);
        (expected.is_none() || available != expected.and_then(|left| left.try_into().ok()))
            .then_some(Finding::Broken(Breach::WrongSum))
    }

    fn calls(self, state: &State, step: Step, event: usize) -> Option<Finding> {
        let fate = &state.fates[event];
        let mut calls = state.outside.calls_of(event).map(|call| call.action).peekable();
        let (first, is_repeated) = (calls.next(), calls.peek().is_some());
        let may_repeat = self.0.has(|handler| handler == Handler::Call(Client::Http, Repeat::SendAgain));
        let is_unnamed = matches!(state.code.handler, Handler::Call(Client::Sdk, _)) && !state.code.names_operation;
        let is_redeployed = self.0.versions.iter().any(|code| code.operation != state.code.operation);
        if is_unnamed && is_redeployed && !is_repeated && fate.commits > 0 && fate.booked != first {
            Some(Finding::Excused(Limit::UnnamedOperation))
        } else if is_repeated && !(may_repeat && calls.all(|call| Some(call) == first)) {
            Some(Finding::Broken(Breach::CalledTwice))
        } else if step == Step::Arrive
            && fate.commits > 0
            && fate.booked.is_none()
            && first.is_some()
            && self.0.has(|handler| !handler.is_call())
        {
            Some(Finding::Excused(Limit::OverlappingVersions))
        } else if fate.commits > 0 && fate.booked != first {
            Some(Finding::Broken(Breach::WronglyBooked))
        } else {
            is_repeated.then_some(Finding::Excused(Limit::SendAgain))
        }
    }

    fn verdict(self, state: &State, outcome: &Outcome, message: &Message, record: &Record) -> Option<Finding> {
        let events = self.handled_in(&message.content);
        let has_commit = outcome.commits.iter().any(|commit| events.contains(&commit.event));
        let is_stored = |event: &usize| state.snapshot.quarantined.iter().any(|entry| entry.events.contains(event));
        let is_unconfirmed = state.code.is_only_in_item && !outcome.faults.is_empty();
        let is_true = match record.verdict {
            Verdict::Applied if !has_commit && is_unconfirmed && self.are_settled(state, events) => {
                return Some(Finding::Excused(Limit::UnconfirmedWriteCountsAsApplied));
            }
            Verdict::AlreadyQuarantined => {
                let is_elsewhere = |event: &usize| {
                    is_stored(event)
                        || state.fates[*event].is_given_up
                        || state.fates[*event].lost.is_some()
                        || state.queue.iter().any(|other| other.content.events.contains(event))
                };
                let is_true = events.iter().all(|event| self.are_settled(state, &[*event]) || is_elsewhere(event));
                return (!is_true).then_some(Finding::Broken(Breach::FalseVerdict));
            }
            Verdict::Applied => has_commit,
            Verdict::Unhandled => events.is_empty(),
            Verdict::TooOld(_) => {
                ERA * state.world().era >= Duration::from_hours(24 * u64::from(Retention::default().inbox))
            }
            Verdict::Unknown(_) => self.0.has(Handler::is_call),
            _ => true,
        };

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
        let dropped = records.filter(|(_, record)| {
            !record.is_retried && !record.is_quarantined && record.verdict != Verdict::AlreadyQuarantined
        });
        let unhandled = dropped.map(|(message, _)| unhandled(message)).sum()..=batch.iter().map(unhandled).sum();
        // After a fault, the consumer may not know of its own transaction.
        let (commits, faults) = (outcome.commits.len(), outcome.faults.len());
        let applied = commits.saturating_sub(faults * if self.0.floor().is_some() { batch.len() } else { 1 })
            ..=commits + if state.code.is_only_in_item { faults } else { 0 };
        let is_true = applied.contains(&response.counted_applied) && unhandled.contains(&response.counted_unhandled);
        (!is_true).then_some(Finding::Broken(Breach::FalseCount))
    }
}

fn total_commits(state: &State) -> usize {
    state.fates.iter().map(|fate| fate.commits).sum()
}

/// Checks that the first commit of an event undoes no decision of an operator.
fn removal(before: &State, batch: &[Message], event: usize, booked: Option<Action>) -> Option<Finding> {
    let sources: Vec<_> = batch.iter().filter(|message| message.content.events.contains(&event)).collect();
    let fate = &before.fates[event];
    if !sources.is_empty() && sources.iter().all(|message| message.removed[event]) {
        Some(Finding::Broken(Breach::RemovalUndone))
    } else if sources.is_empty() && fate.is_given_up && (!fate.is_barred || booked.is_none()) {
        Some(Finding::Excused(Limit::RequestUnderWay))
    } else if fate.was_unlisted {
        Some(Finding::Excused(Limit::CallOfUnlistedEvent))
    } else {
        fate.is_barred.then_some(Finding::Broken(Breach::GivenUpCallApplied))
    }
}
