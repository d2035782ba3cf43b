//! Shows the mistakes that the code under test has reported, and fails a test that does not expect them.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Write};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread;

use oncebox::operations::MistakeLog;

/// The reports of one run of a test.
#[derive(Debug, Default)]
pub(crate) struct Mistakes {
    pub(crate) log: MistakeLog,
    pub(super) is_strict: bool,
    /// Whether this is a run of a system, which fails its test itself, with its history.
    pub(super) is_of_system: bool,
    /// The names that the test has asked for, and whose stops it therefore expects.
    expected: Mutex<Vec<&'static str>>,
    /// What all runs of the test have printed.
    printed: Arc<Mutex<BTreeSet<String>>>,
}

impl Mistakes {
    pub(super) fn for_another_run(&self) -> Self {
        let (log, expected) = Default::default();
        Self { log, is_strict: self.is_strict, is_of_system: true, expected, printed: Arc::clone(&self.printed) }
    }

    /// Applies `ALLOW_MISTAKES`, also to code that is wired without an `Env`.
    pub(super) fn read_setting(&self, settings: &BTreeMap<String, String>) {
        self.log.allow(settings.get("ALLOW_MISTAKES").map_or("", String::as_str));
    }

    /// Returns the names of the reports so far to the test.
    pub(super) fn expect(&self) -> Vec<&'static str> {
        let names = self.log.names();
        self.expected.lock().unwrap_or_else(PoisonError::into_inner).clone_from(&names);
        names
    }

    /// Returns why the test fails at once, which is if it is strict and has a report.
    pub(crate) fn strict_failure(&self) -> Option<String> {
        (self.is_strict && !self.log.names().is_empty()).then(|| self.describe())
    }

    /// Returns why the test fails at its end, when it can no longer ask for the stops.
    pub(crate) fn failure(&self) -> Option<String> {
        let hint = "A test that expects this mistake asserts it with .mistakes().";
        self.strict_failure().or_else(|| self.has_unexpected_stop().then(|| format!("{} {hint}", self.describe())))
    }

    pub(crate) fn has_unexpected_stop(&self) -> bool {
        let expected = self.expected.lock().unwrap_or_else(PoisonError::into_inner);
        self.log.stops().iter().any(|name| !expected.contains(name))
    }

    fn describe(&self) -> String {
        let mut lines: Vec<String> = self.lines().collect();
        let allowable = self.log.names().into_iter().filter(|name| MistakeLog::problem_of(name).is_none());
        let calls = Vec::from_iter(allowable.map(|name| format!("env.allow_mistake({name:?})")));
        if !calls.is_empty() {
            lines.push(format!("If the code is right, call {} in its wiring function.", calls.join(" and ")));
        }
        lines.join("\n")
    }

    fn lines(&self) -> impl Iterator<Item = String> {
        self.log.reports().into_iter().map(|(name, message)| format!("mistake {name}: {message}"))
    }
}

impl Drop for Mistakes {
    fn drop(&mut self) {
        // A test can also run its code through `Kit::outbox` or `Kit::database`, after the last check of the kit.
        if let Some(failure) = self.failure().filter(|_| !self.is_of_system && !thread::panicking()) {
            panic!("{failure}");
        }
        let mut printed = self.printed.lock().unwrap_or_else(PoisonError::into_inner);
        for line in self.lines().filter(|line| printed.insert(line.clone())) {
            // `cargo test` would hide `eprintln!` in a test that passes.
            let _ = writeln!(io::stderr(), "{}: {line}", thread::current().name().unwrap_or("a test"));
        }
    }
}
