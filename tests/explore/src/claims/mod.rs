//! A timer's event on its way to two consumers, while a route cancels or moves the timer. `story` has their code and the rule.
//!
//! As in `overlap`, a history is a list of choices, and runs again from its start with each further one. It begins when the timer
//! is due, and the consumers start when the first event is in the outbox. At its end, all else runs without faults.

mod gate;
#[path = "../../../sim/src/claims/story.rs"]
mod story;

use std::collections::BTreeSet;
use std::fmt::{self, Display, Formatter};
use std::time::Duration;

use futures::FutureExt;
use oncebox::dynamodb::Database;
use oncebox_testing::hook::Hooked;
use oncebox_testing::{CountedIds, MemoryStore, PausedClock};
use tokio::runtime::Builder;
use tokio::task::{JoinHandle, LocalSet, spawn_local};
use tokio::time::sleep;

use self::gate::{Fault, Gate, Requests};
use self::story::{Command, Flaw, LOG, Output, PERIOD, SERIES, TIMEOUT, TIMERS, Tick, Wrong};
use crate::mutants::Mutant;
use crate::rules::Breach;
use crate::search::{Bounds, Report, Violation};
use crate::step::Cause;

/// The time between two requests. All requests of a history together take less than a run waits for one timer.
const STEP: Duration = Duration::from_millis(20);
/// How often a process can go on while the one before it has a request waiting.
const MAX_INTERRUPTIONS: usize = 2;
/// The rounds of runs and deliveries in which every tick must end.
const MAX_ROUNDS: usize = 10;
const TIMER: &str = "clock";

#[derive(Debug, Clone)]
pub(crate) struct Scenario {
    output: Output,
    /// Without a command, a second run fires the timer.
    command: Option<Command>,
    flaw: Option<Flaw>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Choice {
    /// The waiting request of this process is sent.
    Send(usize, Option<Fault>),
    /// DynamoDB applies the last item of a transaction.
    Apply,
}

/// A history while it runs.
struct History<'a> {
    scenario: &'a Scenario,
    store: MemoryStore,
    time: (PausedClock, CountedIds),
    requests: Requests,
    /// Each with its name.
    processes: Vec<(&'static str, JoinHandle<()>)>,
    choices: Vec<Choice>,
    interruptions: usize,
    words: Vec<String>,
}

impl Scenario {
    pub(crate) fn all(mutant: Option<Mutant>) -> Vec<Self> {
        let flaw = match mutant {
            Some(Mutant::UncheckedDrop) => Some(Flaw::UncheckedDrop),
            Some(Mutant::NoMark) => Some(Flaw::NoMark),
            Some(Mutant::BlindRepeat) => Some(Flaw::BlindRepeat),
            Some(Mutant::ReplacesNewer) => Some(Flaw::ReplacesNewer),
            Some(Mutant::FiredRowWaits) => Some(Flaw::FiredRowWaits),
            _ => None,
        };
        let commands = [Command::Cancel, Command::Set, Command::SetDue].map(Some);
        let of_output = |output| commands.map(|command| Self { output, command, flaw });
        let others = [None, Some(Command::EmitAt)].map(|command| Self { output: Output::Effects, command, flaw });
        [Output::Effects, Output::Change, Output::Call].into_iter().flat_map(of_output).chain(others).collect()
    }
}

impl Display for Scenario {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let rival = match self.command {
            Some(Command::Cancel) => "a cancel",
            Some(Command::Set) => "a move",
            Some(Command::SetDue) => "a move into the past",
            Some(Command::EmitAt) => "a timer without a name",
            None => "a second run",
        };
        write!(f, "two consumers of a tick, {:?} that sets it again, beside {rival}", self.output)
    }
}

/// Runs every history with one fault, from a depth of 2 on. Each further step allows one more interruption.
pub(crate) fn explore(scenario: &Scenario, bounds: &Bounds) -> Report {
    let mut report = Report { scenarios: 1, ..Report::default() };
    let mut waiting = vec![Vec::new()];
    while let Some(start) = waiting.pop() {
        // The library takes its random waits from this generator.
        fastrand::seed(1);
        let runtime = Builder::new_current_thread().enable_time().start_paused(true).build().unwrap();
        let (breaches, steps) = LocalSet::new().block_on(&runtime, run(scenario, bounds, &start, &mut waiting));
        crate::metrics::take([]);
        report.states += 1;
        report.invocations += 4;
        for breach in breaches {
            let (causes, scenario, steps) = ([Cause::Overlap].into(), scenario.to_string(), steps.clone());
            report.violations.push(Violation { breach, causes, scenario, steps });
        }
    }
    report
}

/// Takes the choices of `start`, and then always the first possible one. Adds each other way to go on to `others`.
async fn run(
    scenario: &Scenario,
    bounds: &Bounds,
    start: &[Choice],
    others: &mut Vec<Vec<Choice>>,
) -> (BTreeSet<Breach>, Vec<String>) {
    let mut history = History::start(scenario).await;
    while let Some(possible) = history.next_choices(bounds).await {
        let choice = start.get(history.choices.len()).copied().unwrap_or_else(|| {
            others.extend(possible[1..].iter().map(|other| [&history.choices[..], &[*other]].concat()));
            possible[0]
        });
        assert!(possible.contains(&choice), "a history has taken another course when it ran again");
        history.take(choice);
    }
    (history.finish().await, history.words)
}

impl<'a> History<'a> {
    async fn start(scenario: &'a Scenario) -> Self {
        let store = MemoryStore::new().table(LOG, ["id"]).table(TIMERS, ["pk", "sk"]);
        store.put_item(LOG, story::changed_item(TIMER));
        let (requests, processes, choices, words) = Default::default();
        let time = (PausedClock::start(), CountedIds::default());
        let mut history = Self { scenario, store, time, requests, processes, choices, interruptions: 0, words };

        let tick = |series| Tick { timer: TIMER.to_owned(), number: series * SERIES };
        story::route(history.database(false), Command::Set, tick(1)).await;
        sleep(PERIOD).await;
        history.spawn("The run", story::fire);
        match scenario.command {
            Some(command) => history.spawn("The route", |database| story::route(database, command, tick(2))),
            None => history.spawn("The second run", story::fire),
        }
        history
    }

    /// Connects the next process.
    fn database(&self, waits: bool) -> Database {
        let (store, requests) = (self.store.clone(), waits.then(|| self.requests.clone()));
        let gate = Hooked(Gate { process: self.processes.len(), store, requests, flaw: self.scenario.flaw });
        Database::new(gate).with_time(self.time.0.clone(), self.time.1.clone())
    }

    fn spawn<F: Future + 'static>(&mut self, name: &'static str, work: impl FnOnce(Database) -> F) {
        self.processes.push((name, spawn_local(work(self.database(true)).map(drop))));
    }

    /// Waits until something can happen, and returns `None` at the end.
    async fn next_choices(&mut self, bounds: &Bounds) -> Option<Vec<Choice>> {
        let has_fault = self.choices.iter().any(|choice| matches!(choice, Choice::Send(_, Some(_))));
        let max_interruptions = bounds.depth.saturating_sub(1).min(MAX_INTERRUPTIONS);
        let can_fail = !has_fault && bounds.faults > 0 && bounds.depth > 1;
        loop {
            sleep(STEP).await;
            if self.processes.len() == 2
                && let Some(body) = story::events(&self.store, 0).first()
            {
                for (name, output) in [("`renews`", Some(self.scenario.output)), ("`counts`", None)] {
                    self.spawn(name, |database| story::deliver(database, output, body.clone()));
                }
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

    /// Fires every timer and delivers every event without faults, and checks the result.
    async fn finish(&mut self) -> BTreeSet<Breach> {
        let mut delivered = 0;
        for _ in 0..MAX_ROUNDS {
            // The lease of a call ends.
            sleep(2 * TIMEOUT).await;
            if story::has_waiting_timer(&self.store) {
                story::fire(self.database(false)).await;
            }
            let events = story::events(&self.store, delivered);
            if events.is_empty() {
                return self.breaches();
            }
            delivered += events.len();
            for body in events {
                for output in [Some(self.scenario.output), None] {
                    if !story::deliver(self.database(false), output, body.clone()).await {
                        return [Breach::Unfinished].into();
                    }
                }
            }
        }
        [Breach::Unfinished].into()
    }

    fn breaches(&mut self) -> BTreeSet<Breach> {
        let wrong = story::audit(&self.store);
        if !wrong.is_empty() {
            let commits = story::commits(&self.store);
            self.words.push(format!("All else runs without faults. The commits {commits:?} leave {wrong:?}."));
        }
        let breach = |(wrong, _)| match wrong {
            Wrong::AppliedAfterCancel => Breach::AppliedAfterCancel,
            Wrong::Dropped => Breach::TimerLost,
            Wrong::AppliedTwice => Breach::CommittedTwice,
            Wrong::FiredTwice => Breach::FiredTwice,
        };
        wrong.into_iter().map(breach).collect()
    }
}
