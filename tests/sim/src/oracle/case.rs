//! What happens in a run of the oracle. It is plain data, so that a failing case can be made smaller.

use std::collections::BTreeMap;
use std::fmt;

use serde_json::json;

use super::SUBSCRIBER;
use super::handler::{Method, Place, Step, Task};
use super::mistakes::{READ_BEFORE_CALL, READ_OUTSIDE_CLOSURE, TOO_MANY_CHECKS, UNCHECKED_READ, UNGUARDED_PUT};
use super::row::{Attributes, Key, TABLES};
use crate::plan::{Capacity, Failure, Fault, Plan, Target};

pub(super) const SOURCE: &str = "/oracle";
pub(super) const EVENT_TYPE: &str = "Task";
pub(super) const CALL_TYPE: &str = "Call";

/// Handlers, their messages, and the faults that they meet.
#[derive(Debug, Clone)]
pub struct Case {
    /// Has the seed, the instances, the kind of queue and the faults.
    pub(super) plan: Plan,
    pub(super) handlers: Vec<Vec<Step>>,
    /// Events name the accounts from 1 to this one. Account 0 is only another account.
    pub(super) accounts: u64,
    /// The items at the start.
    pub(super) items: BTreeMap<Key, Attributes>,
    /// In the order in which they are sent, with their copies.
    pub(super) messages: Vec<Message>,
    /// The events that reach a router instead of the queue, one in each request. A copy has the key of its original.
    pub(super) requests: Vec<Message>,
    /// The tables in which any typed write can fold.
    pub(super) folding: Vec<&'static str>,
    /// The value of `ALLOW_MISTAKES`.
    pub(super) allowed: Vec<&'static str>,
    /// Whether all tables are checked. Otherwise, none is.
    pub(super) is_checked: bool,
    /// The parent that the table of the lines names.
    pub(super) guarded_by: Option<Place>,
    pub(super) checks_parents: bool,
    pub(super) has_late_items: bool,
    pub(super) has_guards: bool,
    pub(super) merges_puts: bool,
    /// Whether each handler of an account's lines first reads and changes the account's parent by hand.
    pub(super) has_parents: bool,
    /// Whether items have more attributes than a guard can have.
    pub(super) has_wide_items: bool,
    /// Whether handlers have conditions. Each then has a write, so that an inbox row alone is that of a stale event.
    pub(super) has_conditions: bool,
}

#[derive(Debug, Clone)]
pub(super) struct Message {
    pub(super) tasks: Vec<Task>,
    /// Only a FIFO queue uses it.
    pub(super) group: u64,
    /// Milliseconds since the start.
    pub(super) sent_at: u64,
}

impl Message {
    /// Returns a message for each of its events.
    pub(super) fn singles(&self) -> impl Iterator<Item = Self> {
        self.tasks.iter().map(|task| Self { tasks: vec![*task], ..self.clone() })
    }

    /// Returns a CloudEvent, or a list for the decoder.
    pub(super) fn body(&self) -> String {
        let [task] = &self.tasks[..] else { return json!({ "tasks": self.tasks }).to_string() };
        let id = task.number.to_string();
        json!({ "specversion": "1.0", "id": id, "source": SOURCE, "type": task.event_type(), "data": task }).to_string()
    }
}

impl Task {
    pub(super) fn event_type(self) -> String {
        let event_type = if self.call.is_some() { CALL_TYPE } else { EVENT_TYPE };
        self.single.map_or(event_type.to_owned(), |single| format!("{single:?}"))
    }
}

impl Case {
    /// Returns a case with checked tables, and without items, messages and faults.
    pub(super) fn new(handlers: Vec<Vec<Step>>, accounts: u64) -> Self {
        Self {
            plan: Plan::default(),
            handlers,
            accounts,
            items: BTreeMap::new(),
            messages: Vec::new(),
            requests: Vec::new(),
            folding: Vec::new(),
            allowed: Vec::new(),
            is_checked: true,
            guarded_by: None,
            checks_parents: true,
            has_late_items: true,
            has_guards: true,
            merges_puts: true,
            has_parents: false,
            has_wide_items: false,
            has_conditions: false,
        }
    }

    /// Lets any typed write fold.
    #[must_use]
    pub fn folding(self) -> Self {
        Self { folding: TABLES.into(), ..self }
    }

    /// The mutant: handlers read through a `Reads` of their own, which remembers nothing, so no write has a guard. All
    /// messages arrive at once, so that the handlers race.
    #[must_use]
    pub fn without_guards(self) -> Self {
        let messages = self.messages.into_iter().map(|message| Message { sent_at: 0, ..message }).collect();
        Self { has_guards: false, is_checked: false, allowed: vec![UNGUARDED_PUT], messages, ..self }
    }

    /// Reads all tables `unchecked`: only the items that a handler writes are guarded, and a floor replaces a guard. For handlers
    /// that rely on checks, this is a mutant.
    #[must_use]
    pub fn without_checks(self) -> Self {
        Self { is_checked: false, allowed: vec![UNGUARDED_PUT], ..self }
    }

    /// Checks all tables, and allows no mistake.
    #[must_use]
    pub fn with_defaults(self) -> Self {
        Self { is_checked: true, allowed: Vec::new(), ..self }
    }

    /// The mutant in which a read that cannot be checked stops nothing.
    #[must_use]
    pub fn without_stops(self) -> Self {
        Self { allowed: vec![UNCHECKED_READ, READ_BEFORE_CALL, READ_OUTSIDE_CLOSURE, TOO_MANY_CHECKS], ..self }
    }

    /// The mutant in which a list does not check its parent. The writers still raise its number.
    #[must_use]
    pub fn without_parent_checks(self) -> Self {
        Self { checks_parents: false, ..self }
    }

    /// Lets DynamoDB apply the items of a transaction at once, for a seed whose race needs that timing.
    #[must_use]
    pub fn without_late_items(self) -> Self {
        Self { has_late_items: false, ..self }
    }

    /// The mutant in which every put replaces its item.
    #[must_use]
    pub fn with_whole_puts(self) -> Self {
        Self { merges_puts: false, ..self }
    }

    /// Sends all messages at once to a queue of this kind, without requests, folding tables and faults.
    #[must_use]
    pub fn in_a_burst(self, capacity: Capacity, is_fifo: bool) -> Self {
        let messages = self.messages.into_iter().chain(self.requests).map(|message| Message { sent_at: 0, ..message });
        let other_queues = Vec::from_iter(is_fifo.then_some(SUBSCRIBER));
        let plan = Plan { seed: self.plan.seed, capacity: Some(capacity), other_queues, ..Plan::default() };
        Self { messages: messages.collect(), requests: Vec::new(), folding: Vec::new(), plan, ..self }
    }

    /// Sends each event as a request.
    #[must_use]
    pub fn as_requests(self) -> Self {
        let requests = self.messages.iter().chain(&self.requests).flat_map(Message::singles).collect();
        Self { messages: Vec::new(), requests, ..self }
    }

    /// Lets a quarter of the invocations crash for a minute.
    #[must_use]
    pub fn with_crashes(mut self) -> Self {
        let (target, failure) = (Target::Consumer(SUBSCRIBER), Failure::Crashes);
        self.plan.faults.push(Fault { target, failure, from: 0, until: 60, share: 0.25 });
        self
    }

    /// Delivers one event at a time without faults, so that the handlers need no guards.
    #[must_use]
    pub fn without_races(self) -> Self {
        let capacity = Some(Capacity { instances: 1, batch_size: 1 });
        let messages = self.messages.iter().flat_map(Message::singles).collect();
        Self { messages, plan: Plan { capacity, faults: Vec::new(), ..self.plan }, ..self }
    }

    /// Returns each event by its number.
    pub(super) fn tasks(&self) -> BTreeMap<u64, Task> {
        let tasks = self.messages.iter().chain(&self.requests).flat_map(|message| &message.tasks);
        tasks.map(|task| (task.number, *task)).collect()
    }

    pub(super) fn is_request(&self, event: u64) -> bool {
        self.requests.iter().any(|request| request.tasks[0].number == event)
    }

    /// Returns whether a commit knows the items that its handler has read in this way.
    pub(super) fn remembers(&self, method: Method) -> bool {
        self.has_guards && (method.guards() || self.is_checked && matches!(method, Method::Outbox | Method::OwnReads))
    }

    /// Returns whether the clocks have no error and every response arrives in time, so that due times can be checked.
    pub(super) fn has_exact_clocks(&self) -> bool {
        self.plan.seed.is_multiple_of(2) && self.plan.faults.iter().all(leaves_no_doubt)
    }

    /// Returns cases with fewer messages, faults, steps, events or folding tables.
    pub(super) fn smaller(&self) -> Vec<Self> {
        let mut cases: Vec<Self> = Vec::new();
        cases.extend(
            fewer(&self.plan.faults).map(|faults| Self { plan: Plan { faults, ..self.plan.clone() }, ..self.clone() }),
        );
        cases.extend(fewer(&self.folding).map(|folding| Self { folding, ..self.clone() }));
        cases.extend(fewer(&self.messages).map(|messages| Self { messages, ..self.clone() }));
        cases.extend(fewer(&self.requests).map(|requests| Self { requests, ..self.clone() }));
        for (position, handler) in self.handlers.iter().enumerate() {
            let has_lines = |steps: &[Step]| steps.iter().any(|step| step.place.is_line());
            let keeps_parent = |steps: &Vec<Step>| !has_lines(steps) || steps[0].place == Place::Parent;
            let is_valid = |steps: &Vec<Step>| {
                (!self.has_parents || keeps_parent(steps)) && !(self.has_conditions && steps.is_empty())
            };
            for steps in fewer(handler).filter(is_valid) {
                let mut case = self.clone();
                case.handlers[position] = steps;
                cases.push(case);
            }
        }
        cases
    }
}

/// Returns whether a fault lets no request arrive after its sender has stopped waiting.
pub(super) fn leaves_no_doubt(fault: &Fault) -> bool {
    fault.failure == Failure::Throttles || matches!(fault.target, Target::Queue(_))
}

/// Returns the list without each half, then without each quarter, and at last without each element.
fn fewer<T: Clone>(all: &[T]) -> impl Iterator<Item = Vec<T>> {
    let sizes = std::iter::successors(Some(all.len().div_ceil(2).max(1)), |size| (*size > 1).then_some(size / 2));
    sizes.flat_map(move |size| {
        (0..all.len()).step_by(size).map(move |start| [&all[..start], &all[(start + size).min(all.len())..]].concat())
    })
}

impl fmt::Display for Case {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        const MAX_MESSAGES: usize = 20;
        let queue = if self.plan.is_fifo(SUBSCRIBER) { "FIFO" } else { "standard" };
        let Capacity { instances, batch_size } = self.plan.capacity.unwrap();
        writeln!(f, "Seed {}: a {queue} queue, {instances} instances, batches of {batch_size}", self.plan.seed)?;
        writeln!(f, "Folding tables: {:?}; checked: {}", self.folding, self.is_checked)?;
        writeln!(f, "Lines are guarded by: {:?}; allowed: {:?}", self.guarded_by, self.allowed)?;
        self.plan.faults.iter().try_for_each(|fault| writeln!(f, "Fault: {fault}"))?;
        for (position, steps) in self.handlers.iter().enumerate() {
            steps.iter().try_for_each(|step| writeln!(f, "Handler {position}: {step:?}"))?;
        }
        if self.has_conditions {
            self.items.iter().try_for_each(|(key, item)| writeln!(f, "{key:?}: {}", json!(item)))?;
        }
        self.messages.iter().take(MAX_MESSAGES).try_for_each(|message| writeln!(f, "{message:?}"))?;
        self.requests.iter().take(MAX_MESSAGES).try_for_each(|request| writeln!(f, "As a request: {request:?}"))?;
        write!(f, "{} messages and {} requests in all", self.messages.len(), self.requests.len())
    }
}
