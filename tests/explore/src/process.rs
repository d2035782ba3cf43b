//! Runs the library on a copy of a world. Many states share their rows, so each run is remembered.

use std::collections::HashMap;
use std::future::poll_fn;
use std::pin::pin;
use std::rc::Rc;
use std::task::Poll;
use std::time::Duration;

use oncebox::consumer::Verdict;
use oncebox::dynamodb::Store;
use oncebox::time::{Clock, Deadline};
use oncebox_testing::{MemoryPublisher, SqsBatch};
use tokio::runtime::{Builder, Runtime};

use crate::code::{CONSUMER, Code, Reading};
use crate::message::{Age, Content, message_id};
use crate::metrics;
use crate::network::{Commit, Fault, Faults, Log, Network, Request};
use crate::operator::{self, Repair};
use crate::outside::{Call, Late, LateWrite};
use crate::scenario::Scenario;
use crate::world::{Id, LostWrite, Snapshot, World, fingerprint};

/// The timeout of the function.
const TIMEOUT: Duration = Duration::from_secs(30);
/// Longer than the lease of a call.
pub(crate) const PAST_LEASE: Duration = Duration::from_secs(60);
/// A little more than the retry window, and the deliveries that a failing message has in that time.
const EXHAUSTED: (Duration, u32) = (Duration::from_mins(48 * 60 + 30), 202);

/// What a process is started for.
#[derive(Debug, Hash)]
pub(crate) enum Task<'a> {
    Deliver(Code, Reading, Vec<(u32, Age, &'a Content)>),
    DryRun(Code, Reading, &'a [Rc<Content>]),
    /// Acts on the entry at this position in quarantine. The providers tell an operator about these calls.
    Repair(Repair, usize, &'a [Call]),
    Replay,
    Arrive(&'a LateWrite),
    Erase,
    Wait(Duration),
}

/// What a process has done.
#[derive(Debug)]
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
    /// `None` after a crash.
    pub(crate) response: Option<Response>,
}

/// What a process has said.
#[derive(Debug, Default)]
pub(crate) struct Response {
    /// One for each message.
    pub(crate) records: Vec<Record>,
    pub(crate) counted_applied: usize,
    pub(crate) counted_unhandled: usize,
    /// Why the tool has done nothing.
    pub(crate) refusal: Option<String>,
}

#[derive(Debug)]
pub(crate) struct Record {
    pub(crate) verdict: Verdict,
    pub(crate) is_quarantined: bool,
    pub(crate) is_retried: bool,
}

pub(crate) struct Processes<'a> {
    scenario: &'a Scenario,
    runtime: Runtime,
    outcomes: HashMap<u64, Rc<Outcome>>,
    snapshots: HashMap<u64, Rc<Snapshot>>,
}

impl<'a> Processes<'a> {
    pub(crate) fn new(scenario: &'a Scenario) -> Self {
        metrics::install();
        let runtime = Builder::new_current_thread().enable_time().start_paused(true).build().unwrap();
        Self { scenario, runtime, outcomes: HashMap::new(), snapshots: HashMap::new() }
    }

    pub(crate) fn invocations(&self) -> usize {
        self.outcomes.len()
    }

    pub(crate) fn snapshot(&mut self, world: World) -> (Rc<Snapshot>, Vec<Id>) {
        let (snapshot, ids) = world.snapshot();
        (Rc::clone(self.snapshots.entry(fingerprint(&snapshot.print)).or_insert_with(|| Rc::new(snapshot))), ids)
    }

    /// Returns the outcomes of a task with every combination of at most `faults` faults. The first has none.
    pub(crate) fn run(&mut self, before: &Rc<Snapshot>, task: &Task<'_>, faults: usize) -> Vec<Rc<Outcome>> {
        let key = fingerprint((&before.print, task));
        let mut outcomes = vec![self.run_with(before, task, key, Faults::new())];
        let mut next = 0;
        while let Some(outcome) = outcomes.get(next).filter(|outcome| outcome.faults.len() < faults).cloned() {
            for fault in further_faults(&outcome, task) {
                outcomes.push(self.run_with(before, task, key, [&outcome.faults[..], &[fault]].concat()));
            }
            next += 1;
        }
        outcomes
    }

    fn run_with(&mut self, before: &Rc<Snapshot>, task: &Task<'_>, key: u64, faults: Faults) -> Rc<Outcome> {
        let key = fingerprint((key, &faults));
        if let Some(outcome) = self.outcomes.get(&key) {
            return Rc::clone(outcome);
        }
        let publisher = MemoryPublisher::default();
        let (network, mut response) = self.runtime.block_on(async {
            let network = Network::new(&before.world, faults.clone());
            let mut work = pin!(work(self.scenario, before, task, network.clone(), &publisher));
            let response = poll_fn(|context| match work.as_mut().poll(context) {
                _ if network.has_crashed() => Poll::Ready(None),
                poll => poll.map(Some),
            })
            .await;
            (network, response.filter(|_| faults.iter().all(|(_, fault)| *fault != Fault::Crash)))
        });
        let [applied, unhandled] = metrics::take(["Applied", "Unhandled"]);
        if let Some(response) = &mut response {
            (response.counted_applied, response.counted_unhandled) = (applied, unhandled);
        }
        let world = match task {
            Task::Erase => Some(before.world.clone().erase_effects()),
            Task::Wait(time) => Some(before.world.clone().wait(*time)),
            _ => network.changed_world(),
        };
        let unchanged = || (Rc::clone(before), (0..before.print.ids).collect());
        let (snapshot, ids) = world.map_or_else(unchanged, |world| self.snapshot(world));
        let Log { requests, calls, lost_calls, lost_writes, .. } = network.take_log();
        let lost_writes = lost_writes.into_iter().map(|(at, actions)| {
            let (write, ids) = LostWrite::new(actions, network.now());
            (at, Late::Write(LateWrite { write: Rc::new(write), ids, is_overdue: false }))
        });
        let lost = lost_calls.into_iter().map(|(at, call)| (at, Late::Call(call))).chain(lost_writes).collect();
        let (commits, sent) = (network.commits(), operator::sent(&publisher));
        let outcome = Rc::new(Outcome { faults, requests, snapshot, ids, commits, calls, lost, sent, response });
        self.outcomes.insert(key, Rc::clone(&outcome));
        outcome
    }
}

/// Returns each fault that can follow those of `outcome`.
fn further_faults(outcome: &Outcome, task: &Task<'_>) -> Faults {
    let mut faults = Faults::new();
    if outcome.response.is_none() {
        return faults;
    }
    let requests = &outcome.requests;
    for at in outcome.faults.last().map_or(0, |(at, _)| at + 1)..=requests.len() {
        // A crash after a read leaves the same as one before it.
        let follows_read = at > 0 && matches!(requests[at - 1], Request::Read(_));
        match task {
            Task::Deliver(..) => {
                faults.extend((!follows_read).then_some((at, Fault::Crash)));
                let others = requests.get(at).map_or(&[][..], |request| request.faults());
                faults.extend(others.iter().map(|fault| (at, *fault)));
            }
            // The tool can be interrupted, for example after it has sent a message and before it removes the entry.
            Task::Repair(..) if matches!(requests.get(at), Some(Request::Write(_))) => faults.push((at, Fault::Crash)),
            Task::Repair(..) | Task::DryRun(..) | Task::Replay | Task::Arrive(_) | Task::Erase | Task::Wait(_) => {}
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
            response.refusal = tool.repair(*repair, &before.quarantined[*entry].key, calls).await.err();
        }
        Task::Replay => operator::Tool::new(scenario, &network, publisher, deadline).replay().await,
        Task::Arrive(LateWrite { write, ids, is_overdue }) => {
            // Nobody waits for the result.
            let _ = network.transact(write.actions(ids, PAST_LEASE * u32::from(*is_overdue)), "late").await;
        }
        Task::Erase | Task::Wait(_) => {}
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
        if scenario.is_fifo {
            batch = batch.group("group");
        }
        for (name, value) in &content.attributes {
            batch = batch.message_attribute(name, value);
        }
    }
    batch.to_json()
}
