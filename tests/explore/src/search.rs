//! A breadth-first search of each scenario, so that the first history to a state is a shortest one.
//!
//! `stateright` would keep one history for each property, and not the shortest of each kind. Its steps also have one
//! result each, whereas the faults of a delivery are known only after the library has run.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::num::NonZero;
use std::rc::Rc;
use std::sync::Mutex;
use std::thread;

use crate::discard::meetings::Meeting;
use crate::mutants::Mutant;
use crate::process::Task;
use crate::recovery::{self, Next};
use crate::rules::{Breach, Finding, Judge, Limit};
use crate::scenario::Scenario;
use crate::step::{Cause, Model, State, Transition};
use crate::{claims, discard, endings, metrics, overlap, timers, turns, words};

/// Which histories to explore.
#[derive(Debug, Clone)]
pub struct Bounds {
    /// The steps of a history, without those that finish its events afterwards.
    pub depth: usize,
    /// The faults in one delivery.
    pub faults: usize,
    /// Selects the scenarios whose names contain this text.
    pub only: String,
    /// A mistake that is added to the library.
    pub mutant: Option<Mutant>,
}

/// The result of an exploration.
#[derive(Debug, Default)]
pub struct Report {
    /// How many scenarios were explored.
    pub scenarios: usize,
    /// The different states that histories have reached.
    pub states: usize,
    /// How often the library ran.
    pub invocations: usize,
    /// Whether several events have shared a transaction.
    pub has_folded: bool,
    /// The limits that have excused a history.
    pub limits: BTreeSet<Limit>,
    /// The situations that final discards have met.
    pub meetings: BTreeSet<Meeting>,
    /// The shortest history of each kind.
    pub violations: Vec<Violation>,
}

/// A history that breaks a rule.
#[derive(Debug, Clone)]
pub struct Violation {
    /// What is wrong.
    pub breach: Breach,
    /// What the history needs. Together with the breach, this is its kind.
    pub causes: BTreeSet<Cause>,
    /// The name of the scenario.
    pub scenario: String,
    /// The steps in words.
    pub steps: Vec<String>,
}

/// A scenario of one of the searches.
enum Kind {
    Timer(timers::Scenario),
    Event(Scenario),
    Overlap(overlap::Scenario),
    Claim(claims::Scenario),
    Ending(endings::Scenario),
}

/// Explores every history within `bounds` on all cores. `progress` gets the name and the result of each scenario.
pub fn explore(bounds: &Bounds, progress: impl Fn(&str, &Report) + Sync) -> Report {
    metrics::install();
    let of_timers = timers::Scenario::all(bounds.mutant).into_iter().map(|one| (one.to_string(), Kind::Timer(one)));
    let of_events = Scenario::all().into_iter().map(|scenario| Scenario { mutant: bounds.mutant, ..scenario });
    let scenarios = of_timers.chain(of_events.map(|one| (one.to_string(), Kind::Event(one))));
    let overlaps = overlap::Scenario::all(bounds.mutant).into_iter().map(|one| (one.to_string(), Kind::Overlap(one)));
    let claims = claims::Scenario::all().into_iter().map(|one| (one.to_string(), Kind::Claim(one)));
    let endings = endings::Scenario::all().into_iter().map(|one| (one.to_string(), Kind::Ending(one)));
    let scenarios =
        scenarios.chain(overlaps).chain(claims).chain(endings).filter(|(name, _)| name.contains(&bounds.only));
    let (scenarios, total) = (Mutex::new(scenarios), Mutex::new(Report::default()));
    let next = || scenarios.lock().unwrap().next();
    let work = || {
        while let Some((name, scenario)) = next() {
            let report = match scenario {
                Kind::Timer(scenario) => timers::explore(&scenario, bounds),
                Kind::Event(scenario) => Search::new(&scenario).run(bounds),
                Kind::Overlap(scenario) => overlap::explore(&scenario, bounds),
                Kind::Claim(scenario) => turns::explore(&scenario, bounds),
                Kind::Ending(scenario) => turns::explore(&scenario, bounds),
            };
            progress(&name, &report);
            total.lock().unwrap().add(report);
        }
    };
    thread::scope(|scope| {
        for _ in 0..thread::available_parallelism().map_or(1, NonZero::get) {
            scope.spawn(work);
        }
    });
    let mut total = total.into_inner().unwrap();
    total.violations = simplest(total.violations);
    total
}

impl Report {
    fn add(&mut self, other: Self) {
        self.scenarios += other.scenarios;
        self.states += other.states;
        self.invocations += other.invocations;
        self.has_folded |= other.has_folded;
        self.limits.extend(other.limits);
        self.meetings.extend(other.meetings);
        self.violations.extend(other.violations);
    }
}

/// Drops each violation that needs all the causes of another one with the same breach.
fn simplest(mut violations: Vec<Violation>) -> Vec<Violation> {
    violations.sort_by_cached_key(|one| (one.breach, one.causes.len(), one.steps.len(), one.scenario.clone()));
    let mut kept: Vec<Violation> = Vec::new();
    for violation in violations {
        if !kept.iter().any(|other| other.breach == violation.breach && other.causes.is_subset(&violation.causes)) {
            kept.push(violation);
        }
    }
    kept
}

/// A history, from its last step backwards.
enum History {
    Start(State),
    Step(Rc<History>, Transition),
}

impl History {
    fn state(&self) -> &State {
        match self {
            Self::Start(state) | Self::Step(_, Transition { state, .. }) => state,
        }
    }

    /// Returns each step with the state before it.
    fn steps(&self) -> Vec<(&State, &Transition)> {
        let Self::Step(earlier, transition) = self else { return Vec::new() };
        let mut steps = earlier.steps();
        steps.push((earlier.state(), transition));
        steps
    }
}

struct Search<'a> {
    model: Model<'a>,
    judge: Judge<'a>,
    seen: HashSet<u64>,
    /// The states from which the documented steps were taken.
    recovered: HashSet<u64>,
    limits: BTreeSet<Limit>,
    meetings: BTreeSet<Meeting>,
    violations: BTreeMap<(Breach, BTreeSet<Cause>), Vec<String>>,
}

impl<'a> Search<'a> {
    fn new(scenario: &'a Scenario) -> Self {
        Self {
            model: Model::new(scenario),
            judge: Judge(scenario),
            seen: HashSet::new(),
            recovered: HashSet::new(),
            limits: BTreeSet::new(),
            meetings: BTreeSet::new(),
            violations: BTreeMap::new(),
        }
    }

    fn run(mut self, bounds: &Bounds) -> Report {
        let mut level = vec![Rc::new(History::Start(self.model.start()))];
        self.visit(&level[0]);
        for depth in 1..=bounds.depth {
            for history in std::mem::take(&mut level) {
                for step in self.model.steps(history.state()) {
                    for transition in self.model.take(history.state(), step, bounds.faults) {
                        let Some(longer) = self.extend(&history, transition) else { continue };
                        if self.visit(&longer) && depth < bounds.depth {
                            level.push(longer);
                        }
                    }
                }
            }
        }
        let scenario = self.judge.0.to_string();
        let violation = |((breach, causes), steps)| Violation { breach, causes, scenario: scenario.clone(), steps };
        Report {
            scenarios: 1,
            states: self.seen.len(),
            invocations: self.model.processes.invocations(),
            has_folded: self.model.processes.has_folded,
            limits: self.limits,
            meetings: self.meetings,
            violations: self.violations.into_iter().map(violation).collect(),
        }
    }

    /// Adds a step to a history. The history ends there if the step does harm, but not if it only says something false.
    fn extend(&mut self, history: &Rc<History>, transition: Transition) -> Option<Rc<History>> {
        let mut findings = self.judge.step(history.state(), &transition);
        findings.extend(discard::rules::check(self.judge, history.state(), &transition));
        self.meetings.extend(Meeting::of(history.state(), &transition));
        let longer = Rc::new(History::Step(Rc::clone(history), transition));
        findings.iter().for_each(|finding| self.note(*finding, &longer, None));
        let is_harmless = |finding: &Finding| match finding {
            Finding::Excused(limit) => !matches!(limit, Limit::UnnamedOperation | Limit::OverlappingVersions),
            Finding::Broken(breach) => matches!(breach, Breach::FalseError | Breach::FalseCount),
        };
        findings.iter().all(is_harmless).then_some(longer)
    }

    /// Checks the last state of a history, and returns whether it is new.
    fn visit(&mut self, history: &Rc<History>) -> bool {
        let state = history.state();
        if !self.seen.insert(state.fingerprint()) {
            return false;
        }
        let bodies = &self.model.bodies.clone();
        let outcomes = self.model.processes.run(&state.snapshot, &Task::DryRun(state.code, state.reading, bodies), 0);
        assert!(
            Rc::ptr_eq(&outcomes[0].snapshot, &state.snapshot) && outcomes[0].calls.is_empty(),
            "a dry run has written something"
        );
        for (body, record) in bodies.iter().zip(&outcomes[0].response.as_ref().unwrap().records) {
            if let Some(finding) = self.judge.dry_run(state, body, &record.verdict) {
                self.note(finding, history, Some(words::dry_run(&body.events, &record.verdict)));
            }
        }
        if state.outside.late_call().is_some() && !state.snapshot.quarantined.is_empty() {
            self.limits.insert(Limit::RequestUnderWay);
        }
        self.recover(Rc::clone(history));
        true
    }

    /// Takes the documented steps, without faults, until nothing is left or the rest is known from another history.
    fn recover(&mut self, mut history: Rc<History>) {
        let mut path = Vec::new();
        loop {
            let fingerprint = history.state().fingerprint();
            if path.contains(&fingerprint) || path.len() == recovery::MAX_STEPS {
                return self.note(Finding::Broken(Breach::Unfinished), &history, None);
            }
            if !self.recovered.insert(fingerprint) {
                return;
            }
            path.push(fingerprint);
            let steps = match recovery::next(&mut self.model, history.state()) {
                Next::End => return self.judge.end(history.state()).map_or((), |lost| self.note(lost, &history, None)),
                Next::Excused(limit) => return self.note(Finding::Excused(limit), &history, None),
                Next::Steps(steps, limit) => {
                    self.limits.extend(limit);
                    steps
                }
            };
            let mut transitions = steps.iter().flat_map(|step| self.model.take(history.state(), *step, 0));
            let first = transitions.next().unwrap();
            let changes = |transition: &Transition| transition.state.fingerprint() != fingerprint;
            let transition = if changes(&first) { first } else { transitions.find(changes).unwrap_or(first) };
            let Some(longer) = self.extend(&history, transition) else { return };
            history = longer;
        }
    }

    /// Keeps a violation if it is the shortest of its kind. `question` is a last step that changes nothing.
    fn note(&mut self, finding: Finding, history: &History, question: Option<String>) {
        let breach = match finding {
            Finding::Broken(breach) => breach,
            Finding::Excused(limit) => return self.limits.extend([limit]),
        };
        let steps = history.steps();
        let kind = (breach, steps.iter().filter_map(|(before, transition)| transition.cause(before)).collect());
        if self.violations.get(&kind).is_none_or(|known| known.len() > steps.len() + question.iter().len()) {
            let steps = steps.into_iter().map(|(before, transition)| words::step(before, transition));
            self.violations.insert(kind, steps.chain(question).collect());
        }
    }
}
