//! Lets the requests of a few processes take turns in every order, with one fault. A [`Story`] has the processes and the rule.
//!
//! As in `overlap`, a history is a list of choices, and runs again from its start with each further one. At its end, all else runs
//! without faults.

mod gate;

use std::collections::BTreeSet;
use std::fmt::Display;
use std::time::Duration;

use aws_sdk_dynamodb::types::TransactWriteItem;
use futures::FutureExt;
use oncebox::dynamodb::Database;
use oncebox_testing::hook::Hooked;
use oncebox_testing::{CountedIds, MemoryStore, PausedClock};
use tokio::runtime::Builder;
use tokio::task::{JoinHandle, LocalSet, spawn_local};
use tokio::time::sleep;

use self::gate::{Fault, Gate, Requests, Weaken};
use crate::mutants::Mutant;
use crate::rules::Breach;
use crate::search::{Bounds, Report, Violation};
use crate::step::Cause;

/// The time between two requests. All requests of a history together take less than a run waits for one timer.
const STEP: Duration = Duration::from_millis(20);
/// How often a process can go on while the one before it has a request waiting.
const MAX_INTERRUPTIONS: usize = 2;

/// One scenario.
pub(crate) trait Story: Display {
    /// What a history has besides its tables, such as a provider.
    type Outside;

    fn tables(&self) -> MemoryStore;

    /// Adds the mistake of a mutant to a transaction.
    fn weaken(mutant: Mutant, actions: &mut Vec<TransactWriteItem>);

    /// Prepares the tables, and starts the first processes.
    async fn start(&self, history: &mut History) -> Self::Outside;

    /// Starts the processes whose time has come, and returns whether there are any.
    fn start_more(&self, _history: &mut History) -> bool {
        false
    }

    /// Lets everything end without faults, and checks the result.
    async fn finish(&self, history: &mut History, outside: Self::Outside) -> BTreeSet<Breach>;
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Choice {
    /// The waiting request of this process is sent.
    Send(usize, Option<Fault>),
    /// DynamoDB applies the last item of a transaction.
    Apply,
}

/// A history while it runs.
pub(crate) struct History {
    pub(crate) store: MemoryStore,
    pub(crate) words: Vec<String>,
    /// Each with its name.
    pub(crate) processes: Vec<(&'static str, JoinHandle<()>)>,
    mutant: Option<(Mutant, Weaken)>,
    time: (PausedClock, CountedIds),
    requests: Requests,
    choices: Vec<Choice>,
    interruptions: usize,
}

/// Runs every history with one fault, from a depth of 2 on. Each further step allows one more interruption.
pub(crate) fn explore(story: &impl Story, bounds: &Bounds) -> Report {
    let mut report = Report { scenarios: 1, ..Report::default() };
    let mut waiting = vec![Vec::new()];
    while let Some(start) = waiting.pop() {
        // The library takes its random waits from this generator.
        fastrand::seed(1);
        let runtime = Builder::new_current_thread().enable_time().start_paused(true).build().unwrap();
        let (breaches, steps) = LocalSet::new().block_on(&runtime, run(story, bounds, &start, &mut waiting));
        crate::metrics::take([]);
        report.states += 1;
        report.invocations += 4;
        for breach in breaches {
            let (causes, scenario, steps) = ([Cause::Overlap].into(), story.to_string(), steps.clone());
            report.violations.push(Violation { breach, causes, scenario, steps });
        }
    }
    report
}

/// Takes the choices of `start`, and then always the first possible one. Adds each other way to go on to `others`.
async fn run<S: Story>(
    story: &S,
    bounds: &Bounds,
    start: &[Choice],
    others: &mut Vec<Vec<Choice>>,
) -> (BTreeSet<Breach>, Vec<String>) {
    let (words, processes, requests, choices) = Default::default();
    let (store, time) = (story.tables(), (PausedClock::start(), CountedIds::default()));
    let mutant = bounds.mutant.map(|mutant| (mutant, S::weaken as Weaken));
    let mut history = History { store, words, processes, mutant, time, requests, choices, interruptions: 0 };
    let outside = story.start(&mut history).await;
    while let Some(possible) = history.next_choices(story, bounds).await {
        let choice = start.get(history.choices.len()).copied().unwrap_or_else(|| {
            others.extend(possible[1..].iter().map(|other| [&history.choices[..], &[*other]].concat()));
            possible[0]
        });
        assert!(possible.contains(&choice), "a history has taken another course when it ran again");
        history.take(choice);
    }
    (story.finish(&mut history, outside).await, history.words)
}

impl History {
    /// Connects the next process.
    pub(crate) fn database(&self, waits: bool) -> Database {
        let (store, requests) = (self.store.clone(), waits.then(|| self.requests.clone()));
        let gate = Hooked(Gate { process: self.processes.len(), store, requests, mutant: self.mutant });
        Database::new(gate).with_time(self.time.0.clone(), self.time.1.clone())
    }

    pub(crate) fn spawn<F: Future + 'static>(&mut self, name: &'static str, work: impl FnOnce(Database) -> F) {
        self.processes.push((name, spawn_local(work(self.database(true)).map(drop))));
    }

    /// Waits until something can happen, and returns `None` at the end.
    async fn next_choices(&mut self, story: &impl Story, bounds: &Bounds) -> Option<Vec<Choice>> {
        let has_fault = self.choices.iter().any(|choice| matches!(choice, Choice::Send(_, Some(_))));
        let max_interruptions = bounds.depth.saturating_sub(1).min(MAX_INTERRUPTIONS);
        let can_fail = !has_fault && bounds.faults > 0 && bounds.depth > 1;
        loop {
            sleep(STEP).await;
            if story.start_more(self) {
                continue;
            }
            let mut choices = Vec::new();
            for process in 0..self.processes.len() {
                let Some(faults) = self.requests.faults_of_next(process) else { continue };
                if self.interruptions < max_interruptions || !self.interrupts(process) {
                    let faults = faults.into_iter().filter(|_| can_fail).map(Some);
                    choices.extend([None].into_iter().chain(faults).map(|fault| Choice::Send(process, fault)));
                }
            }
            // An item that is applied before anything else happens was not late.
            let is_just_committed = matches!(self.choices.last(), Some(Choice::Send(_, Some(Fault::Unapplied(_)))));
            if self.requests.has_unapplied() && (choices.is_empty() || !is_just_committed) {
                choices.push(Choice::Apply);
            }
            if !choices.is_empty() || self.processes.iter().all(|(_, process)| process.is_finished()) {
                return (!choices.is_empty()).then_some(choices);
            }
        }
    }

    fn interrupts(&self, process: usize) -> bool {
        let sender = |choice: &Choice| if let Choice::Send(sender, _) = choice { Some(*sender) } else { None };
        let last = self.choices.iter().rev().find_map(sender);
        last.is_some_and(|last| last != process && self.requests.faults_of_next(last).is_some())
    }

    fn take(&mut self, choice: Choice) {
        let words = match choice {
            Choice::Send(process, fault) => {
                self.interruptions += usize::from(self.interrupts(process));
                let (name, handle) = &self.processes[process];
                if fault == Some(Fault::Crash) {
                    handle.abort();
                }
                format!("{name} {}.", self.requests.release(process, fault))
            }
            Choice::Apply => {
                self.requests.apply();
                "The item is applied.".to_owned()
            }
        };
        self.words.push(words);
        self.choices.push(choice);
    }
}
