//! Timers that routes move and cancel while their events are on the way to two consumers. [`story`] has the code and the rule.

mod story;

use std::sync::Arc;
use std::time::Duration;

use aws_sdk_dynamodb::types::TransactWriteItem;
use tokio::task::{JoinHandle, spawn_local};

pub(crate) use self::story::Flaw;
use self::story::{Command, LOG, Output, SERIES, TIMEOUT, Tick, Wrong};
use crate::audit::{Finding, Problem};
use crate::functions;
use crate::lambda::run;
use crate::mutants::Mutant;
use crate::plan::{Failure, Fault, Plan, Target};
use crate::topology::Subscriber;
use crate::world::{World, lock, pause};

/// Each timer has one kind of handler.
const OUTPUTS: [Output; 3] = [Output::Effects, Output::Change, Output::Call];
const COMMANDS: u32 = 12;
/// For how long there are faults. The commands end earlier.
const SECONDS: u64 = 40;
/// Milliseconds after which a run is stuck.
const MAX_TIME: u64 = 600_000;
/// The functions have the faults of this consumer, and their findings count as its.
const FUNCTION: Subscriber = Subscriber::Billing;

/// What has happened to the timers of a run.
#[derive(Debug, Default)]
pub struct Claims {
    /// Events that timers have fired.
    pub fired: usize,
    /// Those of them that no consumer has applied.
    pub dropped: usize,
    /// What must not happen.
    pub findings: Vec<Finding>,
}

/// Runs the timers with crashes, lost answers, slow requests and late items.
pub(crate) async fn simulate(plan: &Plan, mutant: Option<Mutant>) -> Claims {
    let fault = |(target, failure, share)| Fault { target, failure, from: 0, until: SECONDS, share };
    let faults = [
        (Target::DynamoDb, Failure::LosesAnswers, 0.05),
        (Target::DynamoDb, Failure::IsSlow, 0.01),
        (Target::Consumer(FUNCTION), Failure::Crashes, 0.1),
    ];
    let world = Arc::new(World::new(Plan { faults: faults.map(fault).into(), ..plan.clone() }, mutant, false));
    lock(&world.due_index).is_prompt = true;
    *lock(&world.lateness) = Some(Box::new(lateness));
    let timers = OUTPUTS.map(|output| format!("{output:?}"));
    timers.iter().for_each(|timer| world.tables.put_item(LOG, story::changed_item(timer)));

    let mut tasks = Vec::from_iter(timers.map(|timer| spawn_local(send_commands(Arc::clone(&world), timer))));
    let (mut relayed, mut runs) = (0, Vec::<JoinHandle<()>>::new());
    // A slow request can still arrive after its sender has ended.
    while world.now() < SECONDS * 1000 + 10_000 || !tasks.is_empty() || story::has_waiting_timer(&world.tables) {
        if world.now() > MAX_TIME {
            let stuck = Finding { problem: Problem::Stuck, event: "a tick".to_owned(), subscriber: FUNCTION };
            return Claims { findings: vec![stuck], ..Claims::default() };
        }
        pause(0..100).await;
        runs.retain(|run| !run.is_finished());
        if runs.len() < 2 && story::has_waiting_timer(&world.tables) && fastrand::u8(..4) == 0 {
            // Runs overlap.
            runs.extend([(); 2].map(|()| spawn_local(story::fire(functions::with_true_clock(&world)))));
        }
        tasks.retain(|task| !task.is_finished());
        for body in story::events(&world.tables, relayed) {
            relayed += 1;
            let output = OUTPUTS.into_iter().find(|output| format!("{output:?}") == Tick::of(&body).timer);
            tasks.extend([output, None].map(|output| spawn_local(deliver(Arc::clone(&world), output, body.clone()))));
        }
    }

    let applied = story::commits(&world.tables).iter().filter(|(who, _)| who == "counts").count();
    let findings = story::audit(&world.tables).into_iter().map(|(wrong, Tick { timer, number })| {
        let problem = match wrong {
            Wrong::AppliedAfterCancel => Problem::AppliedAfterCancel,
            Wrong::Dropped => Problem::TimerLost,
            Wrong::AppliedTwice | Wrong::FiredTwice => Problem::AppliedTwice,
        };
        Finding { problem, event: format!("tick {number} of the timer {timer}"), subscriber: FUNCTION }
    });
    Claims { fired: relayed, dropped: relayed.saturating_sub(applied), findings: findings.collect() }
}

/// One item in four is applied up to half a second after its commit.
fn lateness(actions: &[TransactWriteItem]) -> Vec<u64> {
    actions.iter().map(|_| if fastrand::u8(..4) == 0 { fastrand::u64(..500) } else { 0 }).collect()
}

async fn send_commands(world: Arc<World>, timer: String) {
    for series in 1..=COMMANDS {
        pause(0..3_000).await;
        let command =
            fastrand::choice([Command::Set, Command::SetDue, Command::SetLast, Command::Cancel, Command::EmitAt])
                .unwrap();
        let tick = Tick { timer: timer.clone(), number: series * SERIES };
        let route = story::route(functions::with_true_clock(&world), command, tick);
        run(&world, Target::Consumer(FUNCTION), TIMEOUT, route).await;
    }
}

/// Delivers an event until it is acknowledged, and sometimes a copy too.
async fn deliver(world: Arc<World>, output: Option<Output>, body: String) {
    for _ in 0..=u8::from(fastrand::u8(..4) == 0) {
        pause(0..800).await;
        loop {
            let delivery = story::deliver(functions::with_true_clock(&world), output, body.clone());
            if run(&world, Target::Consumer(FUNCTION), TIMEOUT, delivery).await == Some(true) {
                break;
            }
            tokio::time::sleep(Duration::from_secs(2)).await;
        }
    }
}
