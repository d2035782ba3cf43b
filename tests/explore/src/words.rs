//! Scenarios, steps and violations as text.

use std::fmt::{self, Display, Formatter};

use oncebox::consumer::Verdict;

use crate::code::{Client, Code, Handler, LONG_WINDOW_DAYS, Mood, Operation, Reading, Repeat};
use crate::discard::Ending;
use crate::message::{Age, EVENTS, Message, Start};
use crate::network::{Fault, Request, Rival, Tables};
use crate::operator::Repair;
use crate::process::Outcome;
use crate::rules::Breach;
use crate::scenario::Scenario;
use crate::search::Violation;
use crate::step::{State, Step, Transition, Wait};
use crate::world::TABLES;

impl Display for Violation {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let (rule, problem) = match self.breach {
            Breach::CommittedTwice => (1, "an effect is committed twice"),
            Breach::WrongSum => (1, "an item does not have the sum of its additions"),
            Breach::NotSerial => (1, "handlers have not run as if one at a time"),
            Breach::CalledTwice => (1, "two calls are carried out for one event"),
            Breach::UnwantedCallStarted => (1, "a call starts anew that its handler has ended"),
            Breach::EmittedTwice => (1, "an event is emitted again after a restore"),
            Breach::OutOfOrder => (1, "the order is not kept"),
            Breach::WronglyBooked => (2, "the effects are not those of the call that was carried out"),
            Breach::FalseVerdict => (3, "a verdict is false"),
            Breach::FalseError => (3, "an error is false"),
            Breach::FalseDryRun => (3, "a dry run is false"),
            Breach::FalseCount => (3, "a metric is false"),
            Breach::RemovalUndone => (3, "an event is applied from the message from which it was removed"),
            Breach::GivenUpCallApplied => (3, "an event is applied that was given up after its call was sent"),
            Breach::Lost => (4, "an event is lost"),
            Breach::Unfinished => (4, "the documented steps do not finish an event"),
            Breach::FiredEarly => (5, "a timer fires early"),
            Breach::TimerDrifted => (5, "the event of a timer does not have its due time"),
            Breach::FiredAfterCancel => (5, "a timer fires after it was cancelled or rescheduled"),
            Breach::AppliedAfterCancel => (5, "the event of a timer takes effect although it was cancelled in time"),
            Breach::FiredTwice => (5, "a timer fires twice"),
            Breach::TimerLost => (5, "a timer is lost"),
            Breach::ActedAfterFinalDiscard => (6, "an effect or a call follows a final discard"),
            Breach::HiddenByFinalDiscard => (6, "a final discard does not report an earlier effect or call"),
            Breach::RemovedByFailedDiscard => (6, "a final discard fails, and its message has left quarantine"),
        };
        writeln!(f, "Rule {rule} is broken: {problem}. {:?}\nStart: {}.", self.causes, self.scenario)?;
        self.steps.iter().zip(1..).try_for_each(|(step, number)| writeln!(f, "{number:>3}. {step}"))
    }
}

impl Display for Scenario {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let start = match self.start {
            Start::CloudEvent => "one CloudEvent",
            Start::PlainJson => "one decoded event",
            Start::TwoEvents => "a message with two events",
            Start::OneUnhandled => "a message with a handled and an unhandled event",
            Start::OneAggregate => "three messages of one aggregate",
            Start::ThreeEntities => "three decoded messages of three entities",
        };
        let place = if self.starts_in_quarantine { " in quarantine and its copy" } else { "" };
        write!(f, "{start}{place}, {} queue, {}", if self.is_fifo { "FIFO" } else { "standard" }, self.versions[0])?;
        let others: Vec<String> = self.versions[1..].iter().map(Code::to_string).collect();
        if others.is_empty() { Ok(()) } else { write!(f, " (or {})", others.join("; ")) }
    }
}

impl Display for Code {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self.handler {
            Handler::Call(client, repeat) => {
                let key = match repeat {
                    Repeat::WithKey => "with a key",
                    Repeat::Never => "without a key",
                    Repeat::SendAgain => "with SendAgain",
                };
                write!(f, "{} call {key}", if client == Client::Http { "HTTP" } else { "SDK" })?;
            }
            Handler::Subtract { floor } => write!(f, "subtractions with a floor of {floor}")?,
            effect => write!(f, "{effect:?}")?,
        }
        let window = format!(", inbox window of {LONG_WINDOW_DAYS} days");
        let details = [
            (self.operation == Operation::Void, " to void"),
            (self.names_operation, ", named operation"),
            (self.has_other_provider, " to another provider"),
            (self.has_subject, ", decoder with a subject"),
            (self.has_long_window, &window),
            (self.is_only_in_item, ", only in the item"),
            (self.emits, ", with restores"),
            (self.is_earlier_release, ", earlier release"),
        ];
        details.iter().filter(|(is_set, _)| *is_set).try_for_each(|(_, detail)| f.write_str(detail))
    }
}

pub(crate) fn dry_run(of: &[usize], verdict: &Verdict) -> String {
    format!("A dry run of {} says: {}.", events(of), said(verdict))
}

pub(crate) fn step(before: &State, transition: &Transition) -> String {
    let Transition { step, outcome, state, .. } = transition;
    let mut batch = &[][..];
    let action = match *step {
        Step::Deliver { first, count } => {
            batch = &before.queue[first..][..count];
            format!("The queue delivers {}.", list(batch.iter().map(message)))
        }
        Step::Arrive => "The late request arrives.".to_owned(),
        Step::Copy(_) => {
            let copy = state.queue.iter().find(|new| before.queue.iter().all(|old| old.id != new.id));
            format!("A copy arrives: {}.", message(copy.unwrap()))
        }
        Step::Read(reading) => format!("What the handler reads changes, so that it {}.", moods(reading)),
        Step::Erase => "Other code erases the item.".to_owned(),
        Step::Deploy(code) => format!("A deployment changes the consumer to: {code}."),
        Step::Repair(repair, entry) => {
            let entry = &before.snapshot.quarantined[entry];
            let verb = match repair {
                Repair::Redrive => "redrives".to_owned(),
                Repair::Resolve => "asks the provider, resolves the call and redrives".to_owned(),
                Repair::Discard => "discards".to_owned(),
                Repair::Correct if entry.is_corrected => "undoes the edit of".to_owned(),
                Repair::Correct => "edits the data of".to_owned(),
                Repair::Remove(event) => format!("removes {} from", EVENTS[event]),
            };
            format!("An operator {verb} the quarantined message ({}, {}).", events(&entry.events), entry.reason)
        }
        Step::DiscardFinally(entry) => {
            let entry = &before.snapshot.quarantined[entry];
            format!(
                "An operator finally discards the quarantined message ({}, {}).",
                events(&entry.events),
                entry.reason
            )
        }
        Step::Replay => "An operator replays the outbox.".to_owned(),
        Step::Restore => "The table is restored to its state at the start, and the span is deployed.".to_owned(),
        Step::Redo => "An operator redoes what the restore has lost.".to_owned(),
        Step::Wait(Wait::Lease) => "The lease expires.".to_owned(),
        Step::Wait(Wait::KeyLifetime) => "25 hours pass, and the provider forgets its keys.".to_owned(),
        Step::Wait(Wait::RetryWindow) => "The retry window passes.".to_owned(),
        Step::Wait(Wait::InboxWindow) => "100 days pass.".to_owned(),
    };
    let results = outcome.iter().flat_map(|outcome| results(before, batch, transition, outcome));
    [action].into_iter().chain(results).collect::<Vec<_>>().join("\n       ")
}

/// Describes what a process has met, done and said.
fn results(before: &State, batch: &[Message], transition: &Transition, outcome: &Outcome) -> Vec<String> {
    let fault = |(at, kind): &(usize, Fault)| fault(*kind, transition.late == Some(*at), *at, &outcome.requests);
    let mut lines: Vec<_> = outcome.faults.iter().map(fault).collect();
    for (event, name) in EVENTS.iter().enumerate() {
        let calls = transition.state.outside.calls_of(event).skip(before.outside.calls_of(event).count());
        lines.extend(calls.map(|call| format!("Carried out for {name}: {}.", call.action)));
    }
    for commit in &outcome.commits {
        let booked = commit.booked.map(|action| format!(" of {action}")).unwrap_or_default();
        lines.push(format!("Committed for {}: the effects{booked}.", EVENTS[commit.event]));
    }
    let Some(response) = &outcome.response else { return lines };
    for (message, record) in batch.iter().zip(&response.records) {
        let fate = match (record.is_retried, record.is_quarantined) {
            (true, _) => "retried",
            (false, true) => "quarantined",
            (false, false) => "acknowledged",
        };
        lines.push(format!("Message {} is {fate}: {}.", message.id, said(&record.verdict)));
    }
    if batch.iter().any(|message| message.content.events.len() > 1) {
        lines.push(format!("Metrics: Applied {}, Unhandled {}.", response.counted_applied, response.counted_unhandled));
    }
    lines.extend(response.refusal.iter().map(|refusal| format!("The tool refuses: {refusal}.")));
    lines.extend(outcome.ending().map(ending));
    lines
}

fn ending(ending: &Ending) -> String {
    match &ending.answer {
        None => "The function does not know the request.".to_owned(),
        Some(Err(refusal)) => format!("The function refuses: {refusal}."),
        Some(Ok(_)) if !ending.has_succeeded => "The tool cannot remove the message.".to_owned(),
        Some(Ok(report)) => {
            let events =
                report.events.iter().map(|event| format!("{} with the warnings {:?}", event.id, event.warnings()));
            format!("The command succeeds for {}.", list(events))
        }
    }
}

pub(crate) fn request(request: Option<&Request>) -> String {
    request.map_or("its start".to_owned(), |request| match request {
        Request::Read(used) => format!("the read of {}", tables(*used)),
        Request::Write { tables: used, .. } => format!("the write to {}", tables(*used)),
        Request::Call { .. } => "the call".to_owned(),
    })
}

/// Describes the fault that meets the request with the number `at`.
pub(crate) fn fault(fault: Fault, is_late: bool, at: usize, requests: &[Request]) -> String {
    let request = request(requests.get(at).or(requests.last()));
    match fault {
        Fault::Crash => format!("The process stops after {request}."),
        Fault::Refused => format!("Refused: {request}."),
        Fault::RequestLost if is_late => format!("Still under way after its timeout: {request}."),
        Fault::RequestLost => format!("Lost: {request}."),
        Fault::ResponseLost => format!("Lost: the response to {request}."),
        Fault::ResponseLostOnce => format!("Lost once: the response to {request}."),
        Fault::Rejected => "The provider rejects the call.".to_owned(),
        Fault::RetryThrottled => "The client loses the response, retries, and is throttled.".to_owned(),
        Fault::Copy(rival) => {
            let end = match rival {
                Rival::Finishes => "finishes",
                Rival::LosesResponse => "loses the response to its call",
                Rival::KeepsCalling => "keeps waiting for its call",
            };
            format!("After {at} requests of the command, a copy is delivered and {end}.")
        }
    }
}

fn moods(reading: Reading) -> String {
    let moods = reading.0.iter().zip(EVENTS).filter_map(|(mood, event)| match mood {
        Mood::Usual => None,
        Mood::Refuses => Some(format!("refuses {event}")),
        Mood::Waits => Some(format!("fails temporarily for {event}")),
        Mood::RefusesResponse => Some(format!("refuses the response for {event}")),
        Mood::CallsOtherOperation => Some(format!("calls another operation for {event}")),
        Mood::HasInvalidSegment => Some(format!("builds an invalid path for {event}")),
        Mood::CallsNothing => Some(format!("makes no call for {event}")),
    });
    if reading == Reading::USUAL { "works as at the start".to_owned() } else { list(moods) }
}

fn message(message: &Message) -> String {
    let age = if message.age == Age::New { "" } else { " again" };
    format!("message {} ({}){age}", message.id, events(&message.content.events))
}

fn said(verdict: &Verdict) -> String {
    verdict.error().map_or(verdict.to_string(), |error| format!("{verdict}, \"{error}\""))
}

fn events(events: &[usize]) -> String {
    list(events.iter().map(|event| EVENTS[*event].to_owned()))
}

fn tables(used: Tables) -> String {
    list(TABLES.iter().zip(used).filter(|(_, is_used)| *is_used).map(|(name, _)| (*name).to_owned()))
}

fn list(parts: impl Iterator<Item = String>) -> String {
    parts.collect::<Vec<_>>().join(" and ")
}
