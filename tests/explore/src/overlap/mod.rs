//! Two deliveries that overlap, whose handlers read an item and write it without a condition.
//!
//! Both processes run at once, and each request waits until the history lets it pass. A history is therefore a list of
//! choices, and runs again from its start with each further one. At its end, the item must be what the handlers leave if
//! they run one at a time, in the order of their inbox rows. In `api`, the events are requests to a router instead.

mod api;
mod code;
mod gate;

use std::collections::BTreeSet;
use std::time::Duration;

use oncebox::dynamodb::{Database, Store};
use oncebox_testing::hook::Hooked;
use oncebox_testing::{CountedIds, MemoryStore, PausedClock};
use tokio::runtime::Builder;
use tokio::task::{JoinHandle, LocalSet, spawn_local};

pub(crate) use self::code::Scenario;
use self::code::{Answer, Cart};
use self::gate::{Fault, Gate, Requests};
use crate::message::{EVENTS, event_named};
use crate::rules::Breach;
use crate::search::{Bounds, Report, Violation};
use crate::step::Cause;
use crate::world::{EFFECTS, INBOX, string};

/// The time between two requests, in which a process can end a short pause and send its next one.
const STEP: Duration = Duration::from_millis(50);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Choice {
    /// The oldest waiting request of this process is sent.
    Send(usize, Option<Fault>),
    /// The late request arrives.
    Arrive,
}

/// A history while it runs.
struct History {
    store: MemoryStore,
    requests: Requests,
    processes: Vec<JoinHandle<Vec<Answer>>>,
    choices: Vec<Choice>,
    /// How often a process has gone on while the one before it had a request waiting.
    interruptions: usize,
    words: Vec<String>,
}

/// Runs every history within the limits of its scenario.
pub(crate) fn explore(scenario: &Scenario, bounds: &Bounds) -> Report {
    let mut report = Report { scenarios: 1, ..Report::default() };
    let mut waiting = vec![Vec::new()];
    while let Some(start) = waiting.pop() {
        // The library takes its random waits from this generator.
        fastrand::seed(1);
        let runtime = Builder::new_current_thread().enable_time().start_paused(true).build().unwrap();
        let (breach, steps) = LocalSet::new().block_on(&runtime, run(scenario, bounds, &start, &mut waiting));
        crate::metrics::take([]);
        report.states += 1;
        report.invocations += scenario.batches.len() + 1;
        let causes = BTreeSet::from([Cause::Overlap]);
        report.violations.extend(breach.map(|breach| Violation {
            breach,
            causes,
            scenario: scenario.to_string(),
            steps,
        }));
    }
    report
}

/// Takes the choices of `start`, and then always the first possible one. Adds each other way to go on to `others`.
async fn run(
    scenario: &Scenario,
    bounds: &Bounds,
    start: &[Choice],
    others: &mut Vec<Vec<Choice>>,
) -> (Option<Breach>, Vec<String>) {
    let (store, requests) = (scenario.store(), Requests::default());
    let (clock, ids) = (PausedClock::start(), CountedIds::default());
    let process = |(process, batch): (usize, &'static [usize])| {
        let gate = Hooked(Gate { process, store: store.clone(), requests: requests.clone() });
        spawn_local(scenario.start(process, batch.to_vec(), Database::new(gate).with_time(clock.clone(), ids.clone())))
    };
    let processes = scenario.batches.into_iter().enumerate().map(process).collect();
    let mut history = History { store, requests, processes, choices: Vec::new(), interruptions: 0, words: Vec::new() };
    while let Some(possible) = history.next_choices(scenario, bounds).await {
        let choice = start.get(history.choices.len()).copied().unwrap_or_else(|| {
            others.extend(possible[1..].iter().map(|other| [&history.choices[..], &[*other]].concat()));
            possible[0]
        });
        assert!(possible.contains(&choice), "a history has taken another course when it ran again");
        history.take(choice).await;
    }
    let database = Database::new(history.store.clone()).with_time(clock, ids);
    (history.finish(scenario, database).await, history.words)
}

impl History {
    /// Waits until a request can be sent, and returns `None` at the end.
    async fn next_choices(&self, scenario: &Scenario, bounds: &Bounds) -> Option<Vec<Choice>> {
        let (max_interruptions, max_faults) = scenario.limits(bounds);
        let faults = self.choices.iter().filter(|choice| matches!(choice, Choice::Send(_, Some(_)))).count();
        loop {
            tokio::time::sleep(STEP).await;
            let mut choices = Vec::new();
            for process in 0..self.processes.len() {
                let Some(is_write) = self.requests.is_next_a_write(process) else { continue };
                if self.interruptions < max_interruptions || !self.interrupts(process) {
                    let possible = Fault::of_request(is_write).iter().filter(|_| faults < max_faults);
                    choices.extend(
                        [None].into_iter().chain(possible.copied().map(Some)).map(|fault| Choice::Send(process, fault)),
                    );
                }
            }
            let has_ended = self.processes.iter().all(JoinHandle::is_finished);
            if has_ended || !choices.is_empty() {
                choices.extend(self.requests.has_late().then_some(Choice::Arrive));
                return (!choices.is_empty()).then_some(choices);
            }
        }
    }

    fn interrupts(&self, process: usize) -> bool {
        let sender = |choice: &Choice| if let Choice::Send(sender, _) = choice { Some(*sender) } else { None };
        let last = self.choices.iter().rev().find_map(sender);
        last.is_some_and(|last| last != process && self.requests.is_next_a_write(last).is_some())
    }

    async fn take(&mut self, choice: Choice) {
        let words = match choice {
            Choice::Send(process, fault) => {
                self.interruptions += usize::from(self.interrupts(process));
                if fault == Some(Fault::Crash) {
                    self.processes[process].abort();
                }
                let request = self.requests.release(process, fault);
                format!("Process {} {request}{}.", process + 1, fault.map_or("", Fault::words))
            }
            Choice::Arrive => {
                let (actions, token) = self.requests.take_late();
                // Its sender has stopped waiting for the result.
                let _ = self.store.transact(actions, &token).await;
                "The late request arrives.".to_owned()
            }
        };
        self.words.push(words);
        self.choices.push(choice);
    }

    /// Checks what the processes have said, delivers all messages again without faults, and checks the result.
    async fn finish(&mut self, scenario: &Scenario, database: Database) -> Option<Breach> {
        let mut answers = Vec::new();
        for process in &mut self.processes {
            answers.extend(process.await.unwrap_or_default());
        }
        let committed = self.commits();
        let is_refusal = |answer: &Answer| answer.response.as_deref() == Some(api::ENDED);
        if answers.iter().any(|answer| committed.contains(&answer.event) == is_refusal(answer)) {
            return Some(Breach::FalseVerdict);
        }
        answers.retain(|answer| !is_refusal(answer));
        let events = BTreeSet::from_iter(scenario.batches.concat());
        let last_answers = scenario.start(self.processes.len(), Vec::from_iter(events.clone()), database).await;
        let is_answered = last_answers.len() == events.len();
        answers.extend(last_answers);
        let commits = self.commits();
        let (items, expected) = (self.store.values::<Cart>(EFFECTS), scenario.one_at_a_time(&commits));
        let order: Vec<&str> = commits.iter().map(|event| EVENTS[*event]).collect();
        self.words.push(format!(
            "All messages are delivered again. The commits {order:?} leave {items:?}, not {expected:?}."
        ));
        if !is_answered || !events.iter().all(|event| commits.contains(event)) {
            Some(Breach::Unfinished)
        } else if commits.len() > events.len() {
            Some(Breach::CommittedTwice)
        } else if items != expected || !scenario.has_marks(&self.store, &commits) {
            Some(Breach::NotSerial)
        } else {
            // A response lists the lines of the cart, up to its own.
            let first = |event| Some(order[..=commits.iter().position(|each| *each == event)?].join(" "));
            let is_false = |answer: &&Answer| answer.response.is_some() && answer.response != first(answer.event);
            let Answer { event, response } = answers.iter().find(is_false)?;
            self.words.push(format!("A request for {} has got {response:?}.", EVENTS[*event]));
            Some(Breach::FalseVerdict)
        }
    }

    fn commits(&self) -> Vec<usize> {
        let event = |key: &str| event_named(key.rsplit('#').next().unwrap());
        let rows = self.store.stream(INBOX).into_iter().filter_map(|record| record.new_image);
        rows.filter(|row| !row.contains_key("oncebox_refused_at"))
            .map(|row| event(string(&row, "pk").unwrap()))
            .collect()
    }
}
