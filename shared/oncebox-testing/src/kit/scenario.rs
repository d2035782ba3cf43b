use std::collections::BTreeSet;
use std::fmt::{Display, Write};
use std::time::Duration;

use oncebox::dynamodb::{Item, to_item};
use oncebox::event::{Envelope, Event};
use serde::Serialize;

use super::given::Kit;
use super::report::{self, OnPanic, Record};
use crate::memory::{MemoryStore, StreamRecord, first_difference};
use crate::scripted::{Fault, Operation};

/// A running test of `T`, the consumer or the producer.
///
/// * `with_…` and `before_commit` script faults for the next delivery or call.
/// * `when…` and `…delivered` start it.
/// * `then_…` checks its result.
///
/// A scripted fault that is not used fails the test, because the test would prove nothing.
#[derive(Debug)]
pub struct Scenario<T> {
    pub(super) kit: Kit,
    pub(super) subject: T,
    pub(super) timeout: Duration,
    /// The records of the last delivery.
    pub(super) records: Vec<Record>,
    pub(super) messages: usize,
    pub(super) seen: Seen,
    pub(super) before: Before,
}

/// The ids of the emitted events that the test has dealt with.
#[derive(Debug, Default)]
pub(super) struct Seen {
    pub(super) checked: BTreeSet<String>,
    pub(super) delivered: BTreeSet<String>,
}

/// What had happened before the last delivery or call.
#[derive(Debug)]
pub(super) struct Before {
    calls: usize,
    /// The last change's number in the sequence that all tables share.
    sequence: String,
    pub(super) delays: usize,
}

impl<T> Scenario<T> {
    pub(super) fn new(kit: Kit, subject: T) -> Self {
        let before = Before::now(&kit);
        let (records, seen) = Default::default();
        Self { kit, subject, timeout: Duration::from_secs(10), records, messages: 0, seen, before }
    }

    /// Returns the database and tables of this test.
    #[must_use]
    pub fn kit(&self) -> &Kit {
        &self.kit
    }

    /// Scripts a fault for the next transaction.
    pub fn with_fault(self, fault: Fault) -> Self {
        self.with_fault_on(Operation::Transact, fault)
    }

    /// Scripts a fault for the next call of `operation`.
    pub fn with_fault_on(self, operation: Operation, fault: Fault) -> Self {
        self.kit.store().on(operation, fault);
        self
    }

    /// Scripts a fault for every transaction from now on, until [`Fault::Pass`].
    pub fn with_constant_fault(self, fault: Fault) -> Self {
        self.kit.store().always(Operation::Transact, fault);
        self
    }

    /// Changes the tables just before the next transaction, after the handler has read them.
    pub fn before_commit(self, change: impl FnOnce(&MemoryStore) + Send + 'static) -> Self {
        let memory = self.kit.memory().clone();
        self.kit.store().before(Operation::Transact, move || async move { change(&memory) });
        self
    }

    /// Sets the timeout of each invocation from now on (default: 10 s).
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.timeout = timeout;
        self
    }

    /// Advances the clock, and fires the timers that are due then. [`then_emitted`](Self::then_emitted) finds their events, and
    /// `when_timer_fires` delivers them.
    pub fn wait(self, time: Duration) -> Self {
        self.kit.wait(time);
        self
    }

    /// Checks the item with this partition key and, if the table has one, sort key.
    #[track_caller]
    pub fn then_item<const N: usize>(self, table: &str, key: [&str; N], check: impl FnOnce(&Item)) -> Self {
        match self.kit.memory().item(table, key) {
            Some(item) => {
                let _report = OnPanic(format!("{table} has {item:?}\n{}", self.report()));
                check(&item);
            }
            None => self.fail(format_args!("expected an item {key:?} in {table}, but there is none")),
        }
        self
    }

    /// Checks that an item has the attributes of `expected`, which is a struct, a map or a `json!` object. It can have
    /// others too. `key` is the value of the partition key, or a pair of partition key and sort key.
    #[track_caller]
    pub fn then_has(self, table: &str, key: impl Serialize, expected: impl Serialize) -> Self {
        let expected = to_item(&expected).unwrap_or_else(|error| self.fail(error));
        let Some(item) = self.kit.memory().find(table, &key) else {
            let key = serde_json::to_string(&key).unwrap_or_default();
            self.fail(format_args!("expected an item {key} in {table}, but there is none"))
        };
        if let Some(name) = first_difference(&item, &expected) {
            let (expected, found) = (expected.get(name), item.get(name));
            let names = Vec::from_iter(BTreeSet::from_iter(item.keys()));
            self.fail(format_args!(
                "expected {name} to be {expected:?} in {table}, but it is {found:?}; the item has {names:?}"
            ));
        }
        self
    }

    /// Checks that an item does not exist.
    #[track_caller]
    pub fn then_no_item<const N: usize>(self, table: &str, key: [&str; N]) -> Self {
        if let Some(item) = self.kit.memory().item(table, key) {
            self.fail(format_args!("expected no such item in {table}, but there is {item:?}"));
        }
        self
    }

    /// Checks the only event of type `E` that the last delivery or call emitted.
    ///
    /// # Panics
    /// Panics if there is no such event or more than one.
    #[track_caller]
    pub fn then_emitted<E: Event>(mut self, check: impl FnOnce(&E, &Envelope)) -> Self {
        let envelope = self.only_emitted(E::TYPE);
        self.seen.checked.insert(envelope.id.clone());
        let _report = OnPanic(self.report());
        check(&serde_json::from_str(envelope.data.get()).expect("the event has another shape"), &envelope);
        self
    }

    /// Checks that the last delivery or call emitted no event.
    #[track_caller]
    pub fn then_nothing_emitted(self) -> Self {
        let types: Vec<String> = self.emitted().into_iter().map(|envelope| envelope.event_type).collect();
        if !types.is_empty() {
            self.fail(format_args!("expected no event, but the emitted events are {types:?}"));
        }
        self
    }

    /// Checks that the last delivery or call changed no table. The inbox row that only notes the rejection of a request does not count.
    #[track_caller]
    pub fn then_nothing_written(self) -> Self {
        let tables = self.kit.memory().tables();
        let is_write =
            |change: &StreamRecord| change.new_image.as_ref().is_none_or(|row| !row.contains_key("oncebox_refused_at"));
        let changed: Vec<&String> = tables.iter().filter(|table| self.changes(table).iter().any(is_write)).collect();
        if !changed.is_empty() {
            self.fail(format_args!("expected no write, but these tables changed: {changed:?}"));
        }
        self
    }

    /// Checks that the last delivery or call used all scripted faults, and in a strict test that it reported no mistake.
    #[track_caller]
    pub(super) fn check_run(&self) {
        if let Some(failure) = self.kit.mistakes.strict_failure() {
            self.fail(failure);
        }
        let unused = self.kit.store().unused();
        // A stopped run sends nothing.
        if unused > 0 && self.kit.mistakes.log.stops().is_empty() {
            self.fail(format_args!("{unused} scripted faults were not used"));
        }
    }

    /// Returns the changes of a table by the last delivery or call.
    pub(super) fn changes(&self, table: &str) -> Vec<StreamRecord> {
        let mut stream = self.kit.memory().stream(table);
        stream.retain(|record| record.sequence > self.before.sequence);
        stream
    }

    #[track_caller]
    fn emitted(&self) -> Vec<Envelope> {
        let rows = self.changes("outbox").into_iter().filter_map(|record| record.new_image);
        let bodies = rows.filter_map(|row| row.get("body").and_then(|body| body.as_s().ok()).cloned());
        bodies.map(|body| Envelope::parse(&body).expect("the outbox row has no event")).collect()
    }

    #[track_caller]
    fn only_emitted(&self, event_type: &str) -> Envelope {
        let mut emitted = self.emitted();
        let types: Vec<String> = emitted.iter().map(|envelope| envelope.event_type.clone()).collect();
        emitted.retain(|envelope| envelope.event_type == event_type);
        match <[Envelope; 1]>::try_from(emitted) {
            Ok([envelope]) => envelope,
            Err(_) => self.fail(format_args!("expected one event {event_type}, but the emitted events are {types:?}")),
        }
    }

    /// Fails the test with a report of what happened.
    #[track_caller]
    pub(super) fn fail(&self, problem: impl Display) -> ! {
        let mistyped = self.kit.mistyped_name().map_or_else(String::new, |mistyped| format!("\n{mistyped}"));
        panic!("{problem}{mistyped}\n\n{}", self.report())
    }

    pub(super) fn report(&self) -> String {
        let mut report = self.kit.last_cause.line();
        for record in &self.records {
            let _ = writeln!(report, "{record}");
        }
        for call in self.kit.store().calls().iter().skip(self.before.calls) {
            let _ = writeln!(report, "call {}", report::call(call));
        }
        for table in self.kit.memory().tables() {
            for change in self.changes(&table) {
                let _ = writeln!(report, "change {}", report::change(&table, &change));
            }
        }
        report
    }
}

impl Before {
    pub(super) fn now(kit: &Kit) -> Self {
        let tables = kit.memory().tables();
        let last_changes = tables.iter().filter_map(|table| kit.memory().stream(table).pop());
        Self {
            calls: kit.store().calls().len(),
            sequence: last_changes.map(|record| record.sequence).max().unwrap_or_default(),
            delays: kit.queue.delays().len(),
        }
    }
}
