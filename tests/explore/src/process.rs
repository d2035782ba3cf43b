//! Runs the library on a copy of a world. Many states share their rows, so each run is remembered.

use std::collections::HashMap;
use std::rc::Rc;
use std::time::Duration;

use futures::future::join;
use oncebox::consumer::Verdict;
use oncebox::dynamodb::Store;
use oncebox::operations::Advice;
use oncebox::time::{Clock, Deadline};
use oncebox_testing::{MemoryPublisher, SqsBatch};
use tokio::runtime::{Builder, Runtime};

use crate::code::{CONSUMER, Code, Reading};
use crate::discard::{self, Ending};
use crate::message::{Age, Content, GROUP, message_id};
use crate::metrics;
use crate::mutants::Mutant;
use crate::network::{Commit, Fault, Faults, Log, Network, Request};
use crate::operator::{self, Repair};
use crate::outside::{Call, Late, LateWrite};
use crate::scenario::Scenario;
use crate::world::{INBOX, Id, LostWrite, Snapshot, World, fingerprint};

/// The timeout of the function.
const TIMEOUT: Duration = Duration::from_secs(30);
/// Longer than the lease of a call.
pub(crate) const PAST_LEASE: Duration = Duration::from_secs(60);
/// A little more than the retry window, and the deliveries that a failing message has in that time.
const EXHAUSTED: (Duration, u32) = (Duration::from_mins(48 * 60 + 30), 202);
/// The message id of a copy that is delivered during a final discard. No queue is long enough to have it.
const RIVAL_ID: u32 = 35;

/// What a process is started for.
#[derive(Debug, Hash)]
pub(crate) enum Task<'a> {
    Deliver(Code, Reading, Vec<(u32, Age, &'a Content)>),
    DryRun(Code, Reading, &'a [Rc<Content>]),
    /// Acts on the entry at this position in quarantine. The providers tell an operator about these calls.
    Repair(Repair, usize, &'a [Call]),
    /// Discards the entry at this position finally. The content is that of a copy.
    DiscardFinally(Code, usize, &'a Content),
    /// Asks what to do about this entry.
    Advise(usize),
    Replay,
    /// Redoes what a restore has lost, and states the response of a call if the flag says so.
    Redo(Code, Reading, bool),
    Arrive(&'a LateWrite),
    Erase,
    Wait(Duration),
    ForgetMessage(u32),
}

/// What a process has done.
#[derive(Debug, Clone)]
pub(crate) struct Outcome {
    pub(crate) faults: Faults,
    pub(crate) requests: Vec<Request>,
    pub(crate) snapshot: Rc<Snapshot>,
    /// The earlier numbers of the snapshot's ids.
    pub(crate) ids: Vec<Id>,
    pub(crate) commits: Vec<Commit>,
    /// The calls that have reached their provider.
    pub(crate) calls: Vec<Call>,
    /// The requests that have not arrived, with their numbers.
    pub(crate) lost: Vec<(usize, Late)>,
    /// The messages that it has sent to the queue.
    pub(crate) sent: Vec<Rc<Content>>,
    /// The events under which it would have quarantined their messages without its last fault.
    pub(crate) given_up: Vec<usize>,
    /// `None` after a crash.
    pub(crate) response: Option<Response>,
}

impl Outcome {
    /// Returns the outcome of a step without requests.
    fn new(snapshot: Rc<Snapshot>, ids: Vec<Id>) -> Self {
        let (faults, requests, commits, calls, lost, sent, given_up, response) = Default::default();
        Self { faults, requests, snapshot, ids, commits, calls, lost, sent, given_up, response }
    }

    /// Returns how a final discard has ended, unless it has crashed.
    pub(crate) fn ending(&self) -> Option<&Ending> {
        self.response.as_ref()?.ending.as_ref()
    }
}

/// What a process has said.
#[derive(Debug, Clone, Default)]
pub(crate) struct Response {
    /// One for each message.
    pub(crate) records: Vec<Record>,
    pub(crate) counted_applied: usize,
    pub(crate) counted_unhandled: usize,
    /// Why the tool has done nothing.
    pub(crate) refusal: Option<String>,
    /// What the tool advises, if that depends on a call.
    pub(crate) advice: Option<Advice>,
    /// Whether a discarded or removed event had other data than the pending call under its id.
    pub(crate) is_other_event: bool,
    ending: Option<Ending>,
}

#[derive(Debug, Clone)]
pub(crate) struct Record {
    pub(crate) verdict: Verdict,
    pub(crate) is_quarantined: bool,
    pub(crate) is_retried: bool,
}

pub(crate) struct Processes<'a> {
    scenario: &'a Scenario,
    runtime: Runtime,
    invocations: usize,
    /// Whether several events have shared a transaction.
    pub(crate) has_folded: bool,
    outcomes: HashMap<u64, Rc<[Rc<Outcome>]>>,
    snapshots: HashMap<u64, Rc<Snapshot>>,
}

impl<'a> Processes<'a> {
    pub(crate) fn new(scenario: &'a Scenario) -> Self {
        let runtime = Builder::new_current_thread().enable_time().start_paused(true).build().unwrap();
        Self {
            scenario,
            runtime,
            invocations: 0,
            has_folded: false,
            outcomes: HashMap::new(),
            snapshots: HashMap::new(),
        }
    }

    pub(crate) fn invocations(&self) -> usize {
        self.invocations
    }

    pub(crate) fn snapshot(&mut self, world: World) -> (Rc<Snapshot>, Vec<Id>) {
        let (snapshot, ids) =
            if self.scenario.has_restores() { world.snapshot_with_receipts() } else { world.snapshot() };
        (Rc::clone(self.snapshots.entry(fingerprint(&snapshot.print)).or_insert_with(|| Rc::new(snapshot))), ids)
    }

    /// Returns the outcomes of a task with every combination of at most `faults` faults. The first has none.
    pub(crate) fn run(&mut self, before: &Rc<Snapshot>, task: &Task<'_>, faults: usize) -> Rc<[Rc<Outcome>]> {
        let key = fingerprint((&before.print, task, faults));
        if let Some(outcomes) = self.outcomes.get(&key) {
            return Rc::clone(outcomes);
        }
        let mut outcomes = Vec::new();
        if faults == 0 {
            outcomes.push(Rc::new(self.run_without_faults(before, task)));
        } else {
            for fewer in self.run(before, task, faults - 1).iter() {
                outcomes.push(Rc::clone(fewer));
                for fault in
                    further_faults(self.scenario, fewer, task).into_iter().filter(|_| fewer.faults.len() == faults - 1)
                {
                    outcomes.push(Rc::new(self.run_with(before, task, fewer, fault)));
                }
            }
        }
        Rc::clone(self.outcomes.entry(key).or_insert(outcomes.into()))
    }

    fn run_without_faults(&mut self, before: &Rc<Snapshot>, task: &Task<'_>) -> Outcome {
        let world = match *task {
            Task::Erase => {
                let mut world = before.world.clone().erase_effects();
                world.rows.retain(|(table, _)| *table != INBOX || self.scenario.mutant != Some(Mutant::RestoresInbox));
                world
            }
            Task::Wait(time) => before.world.clone().wait(time),
            Task::ForgetMessage(id) => before.world.clone().forget_message(id),
            _ => return self.invoke(before, task, Faults::new()),
        };
        let (snapshot, ids) = self.snapshot(world);
        Outcome::new(snapshot, ids)
    }

    /// Returns the outcome with the faults of `fewer` and one more.
    fn run_with(&mut self, before: &Rc<Snapshot>, task: &Task<'_>, fewer: &Outcome, fault: (usize, Fault)) -> Outcome {
        let faults = [&fewer.faults[..], &[fault]].concat();
        let outcome = match fault {
            (0, Fault::Crash) => Outcome::new(Rc::clone(before), (0..before.print.ids).collect()),
            (at, Fault::Crash)
                if !fewer.requests[at..].iter().any(|request| request.has_effect()) && fewer.sent.is_empty() =>
            {
                Outcome { requests: fewer.requests[..at].to_vec(), response: None, ..fewer.clone() }
            }
            _ => self.invoke(before, task, faults.clone()),
        };
        let given_up = fewer.snapshot.quarantined.iter().map(|entry| entry.event).chain(fewer.given_up.clone());
        Outcome { faults, given_up: given_up.collect(), ..outcome }
    }

    fn invoke(&mut self, before: &Rc<Snapshot>, task: &Task<'_>, faults: Faults) -> Outcome {
        self.invocations += 1;
        let publisher = MemoryPublisher::default();
        let (network, mut response) = self.runtime.block_on(async {
            let network = Network::new(&before.world, faults.clone(), self.scenario.floor().is_some())
                .with_mutant(self.scenario.mutant);
            let response = network.until_crash(work(self.scenario, before, task, network.clone(), &publisher)).await;
            (network, response)
        });
        let [applied, unhandled] = metrics::take(["Applied", "Unhandled"]);
        if let Some(response) = &mut response {
            (response.counted_applied, response.counted_unhandled) = (applied, unhandled);
        }
        let mut world = network.changed_world();
        if let (Some(mutant), Some(world)) = (self.scenario.mutant, &mut world) {
            mutant.corrupt(task, &faults, world);
        }
        let unchanged = || (Rc::clone(before), (0..before.print.ids).collect());
        let (snapshot, ids) = world.map_or_else(unchanged, |world| self.snapshot(world));
        let Log { requests, calls, lost_calls, lost_writes, .. } = network.take_log();
        let lost_writes = lost_writes.into_iter().map(|(at, actions)| {
            let (write, ids) = LostWrite::new(actions, network.now());
            (at, Late::Write(LateWrite { write: Rc::new(write), ids, is_overdue: false }))
        });
        let lost = lost_calls.into_iter().map(|(at, call)| (at, Late::Call(call))).chain(lost_writes).collect();
        let (commits, sent) = (network.commits(), operator::sent(&publisher));
        self.has_folded |= commits.len() > requests.iter().filter(|request| request.has_effect()).count();
        Outcome { faults, requests, snapshot, ids, commits, calls, lost, sent, given_up: Vec::new(), response }
    }
}

/// Returns each fault that can follow those of `outcome`.
fn further_faults(scenario: &Scenario, outcome: &Outcome, task: &Task<'_>) -> Faults {
    let mut faults = Faults::new();
    if outcome.response.is_none() {
        return faults;
    }
    let requests = &outcome.requests;
    for at in outcome.faults.last().map_or(0, |(at, _)| at + 1)..=requests.len() {
        // A crash after a request without an effect leaves the same as one before it.
        let is_new_point = at == 0 || requests[at - 1].has_effect();
        match task {
            Task::Deliver(..) | Task::Redo(..) => {
                faults.extend(is_new_point.then_some((at, Fault::Crash)));
                faults
                    .extend(requests.get(at).into_iter().flat_map(|request| request.faults()).map(|fault| (at, fault)));
            }
            Task::DiscardFinally(code, ..) if at < requests.len() => {
                faults.extend(
                    discard::faults(scenario, *code, requests[at], &outcome.faults)
                        .into_iter()
                        .map(|fault| (at, fault)),
                );
            }
            // The tool can be interrupted, for example after it has sent a message and before it removes the entry.
            Task::Repair(..) if matches!(requests.get(at), Some(Request::Write { .. })) => {
                faults.push((at, Fault::Crash))
            }
            _ => {}
        }
    }
    faults
}

async fn work(
    scenario: &Scenario,
    before: &Snapshot,
    task: &Task<'_>,
    network: Network,
    publisher: &MemoryPublisher,
) -> Response {
    let deadline = Deadline::after(network.now(), TIMEOUT);
    let mut response = Response::default();
    match task {
        Task::Deliver(code, reading, messages) => {
            let event = lambda_event(scenario, &network, messages);
            let results = code.start(scenario, *reading, &network).process(&event, deadline).await.unwrap();
            response.records.extend(results.into_iter().map(|result| Record {
                is_quarantined: result.quarantined,
                is_retried: result.is_retried(),
                verdict: result.verdict,
            }));
        }
        Task::DryRun(code, reading, bodies) => {
            let bodies = bodies.iter().map(|content| content.body.as_str());
            let verdicts = code.start(scenario, *reading, &network).dry_run(bodies, deadline).await;
            let record = |verdict| Record { verdict, is_quarantined: false, is_retried: false };
            response.records.extend(verdicts.into_iter().map(record));
        }
        Task::Repair(repair, entry, calls) => {
            let tool = operator::Tool::new(scenario, &network, publisher, deadline);
            response.is_other_event = matches!(repair, Repair::Discard | Repair::Remove(_))
                && tool.finds_other_event(&before.quarantined[*entry].key).await;
            response.refusal = tool.repair(*repair, &before.quarantined[*entry], calls).await.err();
        }
        Task::DiscardFinally(code, entry, copy) => {
            let start = || code.start(scenario, Reading::USUAL, &network);
            let rival = network.run_rival(async {
                start().process(&lambda_event(scenario, &network, &[(RIVAL_ID, Age::New, copy)]), deadline).await
            });
            let key = &before.quarantined[*entry].key;
            let command = discard::command(scenario, (*code, start()), &network, key, deadline);
            response.ending = Some(join(Box::pin(command), Box::pin(rival)).await.0);
        }
        Task::Advise(entry) => {
            let tool = operator::Tool::new(scenario, &network, publisher, deadline);
            response.advice = tool.advise(&before.quarantined[*entry].key).await;
        }
        Task::Replay => operator::Tool::new(scenario, &network, publisher, deadline).replay().await,
        Task::Redo(code, reading, states_response) => {
            let consumer = code.start(scenario, *reading, &network);
            response.refusal = crate::restore::redo(scenario, consumer, *states_response, deadline).await.err();
        }
        Task::Arrive(LateWrite { write, ids, is_overdue }) => {
            // Its sender has stopped waiting for the result.
            let _ = network.transact(write.actions(ids, PAST_LEASE * u32::from(*is_overdue)), "late").await;
        }
        Task::Erase | Task::Wait(_) | Task::ForgetMessage(_) => unreachable!("this needs no process"),
    }
    response
}

fn lambda_event(scenario: &Scenario, network: &Network, messages: &[(u32, Age, &Content)]) -> String {
    let mut batch = if scenario.is_fifo { SqsBatch::fifo(CONSUMER) } else { SqsBatch::standard(CONSUMER) };
    for (id, age, content) in messages {
        let (waited, receives) = match age {
            Age::New => (Duration::ZERO, 1),
            Age::Redelivered => (Duration::ZERO, 2),
            Age::Exhausted => EXHAUSTED,
        };
        batch = batch.record(&message_id(*id), &content.body).receive_count(receives).sent_at(network.now() - waited);
        batch = batch.group(GROUP);
        for (name, value) in &content.attributes {
            batch = batch.message_attribute(name, value);
        }
    }
    batch.to_json()
}
