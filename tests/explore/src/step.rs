//! The state of a system, and the steps that lead from one state to the next.

use std::rc::Rc;
use std::time::Duration;

use oncebox_testing::{item, number, text};

use crate::code::{Code, Handler, LONG_WINDOW_DAYS, Mood, Reading, STOCK};
use crate::message::{Age, Content, EVENTS, Message};
use crate::network::Fault;
use crate::operator::Repair;
use crate::outside::{Late, Outside};
use crate::process::{Outcome, PAST_LEASE, Processes, Task};
use crate::restore;
use crate::rules::{Fate, Judge};
use crate::scenario::Scenario;
use crate::world::{EFFECTS, ERA, PENDING_CALLS, Quarantined, Snapshot, World, fingerprint};

/// Longer than the lifetime of a key.
const LONG_DAY: Duration = Duration::from_hours(25);
const LONG_WINDOW: Duration = Duration::from_hours(24 * LONG_WINDOW_DAYS as u64);

#[derive(Debug, Clone)]
pub(crate) struct State {
    pub(crate) snapshot: Rc<Snapshot>,
    pub(crate) outside: Outside,
    pub(crate) queue: Vec<Message>,
    pub(crate) code: Code,
    pub(crate) reading: Reading,
    /// What has really happened to each event. The library never sees this.
    pub(crate) fates: [Fate; EVENTS.len()],
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Step {
    /// Delivers `count` messages of the queue from position `first`, with any of the faults.
    Deliver {
        first: usize,
        count: usize,
    },
    /// The request that is under way arrives.
    Arrive,
    /// A copy of this message of the start arrives.
    Copy(usize),
    Read(Reading),
    /// Other code deletes or replaces the items that the handler has written.
    Erase,
    Deploy(Code),
    /// An operator acts on the entry at this position in quarantine.
    Repair(Repair, usize),
    /// An operator discards the entry at this position with `--final`.
    DiscardFinally(usize),
    Replay,
    /// The user's table is restored to its state at the start, and the consumer is deployed with the span.
    Restore,
    /// An operator types `oncebox replay --restore`.
    Redo,
    Wait(Wait),
}

/// What a wait outlasts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum Wait {
    Lease,
    KeyLifetime,
    RetryWindow,
    InboxWindow,
}

/// What a history has besides deliveries, ordinary faults and copies. It tells kinds of violations apart.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Cause {
    /// A client has retried a call by itself.
    ClientRetry,
    /// A request has arrived late.
    LateRequest,
    /// The handler has read something else.
    Reading,
    /// Other code has erased an item.
    Erasure,
    /// A deployment has changed effect, operation or provider.
    Handler,
    /// A deployment has changed the decoder.
    Decoder,
    /// A deployment has changed the inbox window.
    Window,
    /// An operator has discarded a message.
    Discard,
    /// An operator has discarded a message with `--final`, or has tried to.
    FinalDiscard,
    /// An operator has edited a message.
    Edit,
    /// An operator has resolved a call.
    Resolve,
    /// The user's table was restored.
    Restore,
    /// More than a day has passed.
    LongWait,
    /// Other steps have happened between two requests of a process.
    Overlap,
    /// The index has shown an earlier state of a timer.
    OutdatedIndex,
}

/// One way in which a step can end.
pub(crate) struct Transition {
    pub(crate) step: Step,
    pub(crate) outcome: Option<Rc<Outcome>>,
    /// The number of the request that stays under way.
    pub(crate) late: Option<usize>,
    pub(crate) state: State,
}

/// The steps of one scenario.
pub(crate) struct Model<'a> {
    pub(crate) scenario: &'a Scenario,
    pub(crate) processes: Processes<'a>,
    /// The messages of the start.
    pub(crate) bodies: Vec<Rc<Content>>,
}

impl State {
    pub(crate) fn world(&self) -> &World {
        &self.snapshot.world
    }

    pub(crate) fn fingerprint(&self) -> u64 {
        let print = &self.snapshot.print;
        let queue = self.queue.iter().fold(0, |earlier, Message { content, age, id, removed }| {
            // An id matters only where it is stored too.
            let places = self.stored_message_ids().fold(0_u64, |places, stored| places << 1 | u64::from(stored == *id));
            fingerprint((earlier, content, age, places, removed))
        });
        fingerprint((print.shape, &self.outside, queue, self.code, self.reading, &self.fates))
    }

    fn stored_message_ids(&self) -> impl Iterator<Item = u32> {
        let late =
            if let Some(Late::Write(late)) = &self.outside.late { &late.write.print.message_ids[..] } else { &[] };
        self.snapshot.print.message_ids.iter().chain(late).copied()
    }

    /// Adds a message with an id that nothing else has.
    fn receive(&mut self, content: &Rc<Content>) {
        let is_used =
            |id: &u32| self.stored_message_ids().chain(self.queue.iter().map(|one| one.id)).any(|used| used == *id);
        let content = Rc::clone(content);
        let id = (1..).find(|id| !is_used(id)).unwrap();
        self.queue.push(Message { content, age: Age::New, id, removed: [false; _] });
    }

    /// Returns whether the wait can change anything.
    pub(crate) fn can_wait(&self, wait: Wait) -> bool {
        let world = self.world();
        match wait {
            Wait::Lease => {
                self.snapshot.has_lease
                    || matches!(&self.outside.late, Some(Late::Write(late)) if !late.is_overdue && late.write.has_lease)
            }
            Wait::KeyLifetime => {
                world.rows_of(PENDING_CALLS).next().is_some()
                    || self.outside.calls.iter().any(|call| call.is_remembered)
            }
            Wait::RetryWindow => self.queue.iter().any(|message| message.age == Age::Redelivered),
            // No queue keeps a message that long, and nothing changes after the longest window.
            Wait::InboxWindow => self.queue.is_empty() && ERA * world.era < LONG_WINDOW,
        }
    }
}

impl<'a> Model<'a> {
    pub(crate) fn new(scenario: &'a Scenario) -> Self {
        Self { scenario, processes: Processes::new(scenario), bodies: scenario.start.bodies() }
    }

    pub(crate) fn start(&mut self) -> State {
        let mut world = World::default().erase_effects();
        let stock = item([("id", text(STOCK.0)), ("available", number(STOCK.1))]);
        world.rows.extend(self.scenario.floor().map(|_| (EFFECTS, stock)));
        let mut state = State {
            snapshot: self.processes.snapshot(world).0,
            outside: Outside::default(),
            queue: Vec::new(),
            code: self.scenario.versions[0],
            reading: self.scenario.readings[0],
            fates: Default::default(),
        };
        self.bodies.iter().for_each(|body| state.receive(body));
        if self.scenario.starts_in_quarantine {
            let (refuse, accept) = (Step::Read(Reading::of(0, Mood::Refuses)), Step::Read(state.reading));
            for step in [refuse, Step::Deliver { first: 0, count: 1 }, accept, Step::Copy(0)] {
                state = self.take(&state, step, 0).remove(0).state;
            }
        }
        state
    }

    /// Returns the message of the start that an entry has, or `None` if it was edited.
    fn original(&self, entry: &Quarantined) -> Option<Rc<Content>> {
        self.bodies.iter().find(|body| body.events == entry.events && !entry.is_corrected).cloned()
    }

    /// Returns every step that can follow a state.
    pub(crate) fn steps(&self, state: &State) -> Vec<Step> {
        let Scenario { start, is_fifo, versions, readings, .. } = self.scenario;
        let (world, queued) = (state.world(), state.queue.len());
        let alone = if *is_fifo { queued.min(1) } else { queued };
        let mut steps: Vec<Step> = (0..alone).map(|first| Step::Deliver { first, count: 1 }).collect();
        steps.extend((queued > 1).then_some(Step::Deliver { first: 0, count: queued }));
        steps.extend(state.outside.late.as_ref().map(|_| Step::Arrive));
        if queued < self.bodies.len().max(2) {
            steps.extend((0..self.bodies.len()).map(Step::Copy));
        }
        steps.extend((queued == 0 && start.has_outbox()).then_some(Step::Replay));
        steps.extend(readings.iter().filter(|other| **other != state.reading).map(|other| Step::Read(*other)));
        let versions = versions.iter().map(|other| Code { restores: state.code.restores, ..*other });
        steps.extend(versions.filter(|other| *other != state.code).map(Step::Deploy));
        // Only effects on a single item keep anything there. With several events, the order would start again.
        let marks_items = self.scenario.has(|handler| handler != Handler::Effects && !handler.is_call());
        if marks_items && start.handled() == 1 && world.rows_of(EFFECTS).any(|row| row.len() > 1) {
            steps.push(Step::Erase);
        }
        for (position, entry) in state.snapshot.quarantined.iter().enumerate() {
            let mut repairs = vec![Repair::Redrive, Repair::Discard];
            // A provider can answer only for requests that have arrived.
            let can_ask = self.scenario.has(Handler::is_call) && state.outside.late_call().is_none();
            repairs.extend(can_ask.then_some(Repair::Resolve));
            if entry.events.len() > 1 {
                repairs.extend(entry.events.iter().copied().map(Repair::Remove));
            } else if !entry.is_corrected {
                repairs.push(Repair::Correct);
            }
            steps.extend(repairs.into_iter().map(|repair| Step::Repair(repair, position)));
            // The tool refuses an edited message before it asks the function.
            steps.extend(self.original(entry).map(|_| Step::DiscardFinally(position)));
        }
        let waits = [Wait::Lease, Wait::KeyLifetime, Wait::RetryWindow, Wait::InboxWindow];
        steps.extend(waits.into_iter().filter(|wait| state.can_wait(*wait)).map(Step::Wait));
        if self.scenario.has_restores() {
            // After these, the outbox or the inbox no longer has what a restore needs.
            steps.retain(|step| {
                !matches!(step, Step::Erase | Step::Repair(Repair::Correct, _) | Step::Wait(Wait::InboxWindow))
            });
            steps.extend(restore::steps(state));
        }
        steps
    }

    /// Returns every way in which a step can end with at most `faults` faults.
    pub(crate) fn take(&mut self, before: &State, step: Step, faults: usize) -> Vec<Transition> {
        let copy;
        let task = match step {
            Step::Deliver { first, count } => {
                let batch = before.queue[first..][..count].iter();
                let batch = batch.map(|message| (message.id, message.age, &*message.content));
                Some(Task::Deliver(before.code, before.reading, batch.collect()))
            }
            Step::Arrive => match &before.outside.late {
                Some(Late::Write(write)) => Some(Task::Arrive(write)),
                _ => None,
            },
            Step::Repair(Repair::Resolve, entry) => Some(Task::Repair(Repair::Resolve, entry, &before.outside.calls)),
            Step::Repair(repair, entry) => Some(Task::Repair(repair, entry, &[])),
            Step::DiscardFinally(entry) => {
                copy = self.original(&before.snapshot.quarantined[entry]).unwrap();
                Some(Task::DiscardFinally(before.code, entry, &copy))
            }
            Step::Replay => Some(Task::Replay),
            Step::Redo => Some(Task::Redo(before.code, before.reading, restore::needs_response(before))),
            Step::Erase | Step::Restore => Some(Task::Erase),
            Step::Wait(Wait::Lease) => Some(Task::Wait(PAST_LEASE)),
            Step::Wait(Wait::KeyLifetime) => Some(Task::Wait(LONG_DAY)),
            Step::Wait(Wait::RetryWindow) => Some(Task::Wait(2 * LONG_DAY)),
            Step::Wait(Wait::InboxWindow) => Some(Task::Wait(ERA)),
            Step::Copy(_) | Step::Read(_) | Step::Deploy(_) => None,
        };
        let Some(task) = task else { return vec![self.transition(before, step, None, None)] };
        let mut transitions = Vec::new();
        // The messages of a standard queue meet their faults alone, unless they can share a transaction.
        let is_standard_batch = !self.scenario.is_fifo
            && self.scenario.floor().is_none()
            && matches!(step, Step::Deliver { count: 2.., .. });
        for outcome in self.processes.run(&before.snapshot, &task, if is_standard_batch { 0 } else { faults }).iter() {
            transitions.push(self.transition(before, step, Some(outcome), None));
            // The sender cannot tell a lost request from a late one.
            let late = outcome.lost.iter().filter(|_| before.outside.late.is_none());
            transitions.extend(late.map(|late| self.transition(before, step, Some(outcome), Some(late))));
        }
        transitions
    }

    fn transition(
        &mut self,
        before: &State,
        step: Step,
        outcome: Option<&Rc<Outcome>>,
        late: Option<&(usize, Late)>,
    ) -> Transition {
        let mut state = before.clone();
        if let Some(outcome) = outcome {
            state.snapshot = Rc::clone(&outcome.snapshot);
            state.outside.late = late.map(|(_, late)| late.clone()).or(state.outside.late);
            outcome.calls.iter().for_each(|call| state.outside.receive(*call));
            outcome.sent.iter().for_each(|content| state.receive(content));
        }
        match step {
            Step::Deliver { first, count } => acknowledge(&mut state, first, count, outcome.unwrap()),
            Step::Arrive => {
                if let Some(Late::Call(call)) = state.outside.late.take() {
                    state.outside.receive(call);
                }
            }
            Step::Copy(message) => state.receive(&self.bodies[message]),
            Step::Read(reading) => state.reading = reading,
            Step::Deploy(code) => state.code = code,
            Step::Wait(Wait::Lease) => {
                if let Some(Late::Write(late)) = &mut state.outside.late {
                    late.is_overdue = late.write.has_lease;
                }
            }
            Step::Wait(Wait::RetryWindow) => {
                state.outside.forget();
                let retried = state.queue.iter_mut().filter(|message| message.age == Age::Redelivered);
                retried.for_each(|message| message.age = Age::Exhausted);
            }
            Step::Wait(Wait::KeyLifetime | Wait::InboxWindow) => state.outside.forget(),
            Step::Restore => state.code.restores += 1,
            Step::Erase | Step::Repair(..) | Step::DiscardFinally(_) | Step::Replay | Step::Redo => {}
        }
        if let Some(outcome) = outcome {
            state.outside.renumber(&outcome.ids);
            Judge(self.scenario).record(before, step, outcome, &mut state);
        }
        while let Some(&gone) =
            state.snapshot.noted_messages.iter().find(|id| state.queue.iter().all(|one| one.id != **id))
        {
            state.snapshot = Rc::clone(&self.processes.run(&state.snapshot, &Task::ForgetMessage(gone), 0)[0].snapshot);
        }
        if !self.scenario.is_fifo {
            state.queue.sort_unstable();
        }
        Transition { step, outcome: outcome.cloned(), late: late.map(|(at, _)| *at), state }
    }
}

/// Removes the messages of a batch from the queue, except those that are delivered again.
fn acknowledge(state: &mut State, first: usize, count: usize, outcome: &Outcome) {
    for index in (0..count).rev() {
        if outcome.response.as_ref().is_some_and(|response| !response.records[index].is_retried) {
            state.queue.remove(first + index);
        } else {
            let message = &mut state.queue[first + index];
            message.age = message.age.max(Age::Redelivered);
        }
    }
}

impl Transition {
    pub(crate) fn cause(&self, before: &State) -> Option<Cause> {
        match self.step {
            Step::Deliver { .. } => {
                let mut faults = self.outcome.iter().flat_map(|outcome| &outcome.faults);
                faults.any(|(_, fault)| *fault == Fault::RetryThrottled).then_some(Cause::ClientRetry)
            }
            Step::Arrive => Some(Cause::LateRequest),
            Step::Read(_) => Some(Cause::Reading),
            Step::Erase => Some(Cause::Erasure),
            Step::Restore | Step::Redo => Some(Cause::Restore),
            Step::Deploy(code) if code.has_subject != before.code.has_subject => Some(Cause::Decoder),
            Step::Deploy(code) if code.has_long_window != before.code.has_long_window => Some(Cause::Window),
            Step::Deploy(_) => Some(Cause::Handler),
            Step::DiscardFinally(_) => Some(Cause::FinalDiscard),
            Step::Repair(Repair::Discard, _) => Some(Cause::Discard),
            Step::Repair(Repair::Correct | Repair::Remove(_), _) => Some(Cause::Edit),
            Step::Repair(Repair::Resolve, _) => Some(Cause::Resolve),
            Step::Copy(_) | Step::Replay | Step::Repair(Repair::Redrive, _) | Step::Wait(Wait::Lease) => None,
            Step::Wait(_) => Some(Cause::LongWait),
        }
    }
}
