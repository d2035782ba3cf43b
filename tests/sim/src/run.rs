//! Runs a plan in virtual time.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::runtime::Builder;
use tokio::task::{JoinSet, LocalSet, spawn_local};

use crate::audit::{self, Audit, Delay, Finding, Problem};
use crate::claims::{self, Claims};
use crate::discards::{self, Discards};
use crate::journal::{Entry, story};
use crate::mutants::Mutant;
use crate::order::{self, Ordered};
use crate::plan::Plan;
use crate::streams::Stream;
use crate::topology::Subscriber;
use crate::world::World;
use crate::{deployments, functions, lambda, producer, requests, restores, stalls, streams, timers};

/// How long everything can take after the last fault.
const MAX_RECOVERY: u64 = 30 * 60;

/// The result of a run.
#[derive(Debug, Default)]
pub struct Report {
    /// A hash of everything that happened.
    pub trace: u64,
    /// Events that were committed.
    pub events: usize,
    /// Those of them that timers have fired.
    pub timers_fired: usize,
    /// Calls that rightly wait for an operator, because the provider can have forgotten their keys.
    pub expired_calls: usize,
    /// Messages that were given to a consumer.
    pub deliveries: u64,
    /// Calls that failed on purpose.
    pub failures: u64,
    /// Deployments and rollbacks.
    pub deployments: u64,
    /// Restores of one service's tables, without its inbox.
    pub restores: u64,
    /// Final discards that have succeeded.
    pub final_discards: usize,
    /// How often the repeating timer of the restored service has fired.
    pub beats: usize,
    /// Repeated requests that a router has answered with their first response.
    pub replayed_responses: usize,
    /// What must not happen.
    pub findings: Vec<Finding>,
    /// Seconds from the last fault until nothing was on its way.
    pub recovery: u64,
    pub(crate) delays: Vec<Delay>,
    journal: Vec<Entry>,
}

impl Report {
    /// Returns the number of findings of a kind.
    #[must_use]
    pub fn count(&self, problem: Problem) -> usize {
        self.findings.iter().filter(|finding| finding.problem == problem).count()
    }
}

/// Runs a plan, in which `mutant` can replace a part of the library.
#[must_use]
pub fn run(plan: &Plan, mutant: Option<Mutant>) -> Report {
    simulate(plan, mutant, false)
}

/// Runs a plan again, and tells the story of its first finding.
#[must_use]
pub fn explain(plan: &Plan, mutant: Option<Mutant>) -> Vec<String> {
    let report = simulate(plan, mutant, true);
    let Some(finding) = report.findings.first() else { return Vec::new() };
    let mut lines = vec![finding.to_string()];
    lines.extend(story(report.journal, &finding.event, Some(finding.subscriber)));
    lines
}

/// Runs `work` so that the same seed gives the same result.
pub(crate) fn in_virtual_time<T>(seed: u64, work: impl Future<Output = T>) -> T {
    // The library takes its random waits from the same generator.
    fastrand::seed(seed);
    let runtime = Builder::new_current_thread().enable_time().start_paused(true).build().unwrap();
    LocalSet::new().block_on(&runtime, work)
}

fn simulate(plan: &Plan, mutant: Option<Mutant>, keeps_journal: bool) -> Report {
    if mutant.is_some_and(Mutant::concerns_order) {
        let Ordered { events, findings, .. } = overlap_commits(plan, mutant);
        return Report { events, findings, ..Report::default() };
    }
    if mutant.and_then(Mutant::flaw).is_some() {
        return Report { findings: race_cancels(plan, mutant).findings, ..Report::default() };
    }
    let only_discards = mutant.is_some_and(Mutant::concerns_discards);
    let mut report = if only_discards { Report::default() } else { simulate_system(plan, mutant, keeps_journal) };
    if report.restores > 0 && mutant.is_none() {
        report.restores += 1;
        report.findings.extend(restore_desk(plan));
    }
    if only_discards || (mutant.is_none() && !plan.is_measured()) {
        let discards = in_virtual_time(plan.seed, discards::simulate(plan, mutant, keeps_journal));
        report.final_discards = discards.succeeded;
        report.findings.extend(discards.findings);
        report.journal.extend(discards.journal);
    }
    if mutant.is_none() && !plan.is_measured() {
        report.findings.extend(race_cancels(plan, None).findings);
        report.findings.extend(in_virtual_time(plan.seed, stalls::simulate(plan)));
        report.findings.extend(overlap_commits(plan, None).findings);
    }
    report
}

/// Runs only the writers that overlap on one aggregate, with the faults of a plan.
#[must_use]
pub fn overlap_commits(plan: &Plan, mutant: Option<Mutant>) -> Ordered {
    in_virtual_time(plan.seed, order::simulate(plan, mutant))
}

/// Runs only the final discards, with the faults of a plan.
#[must_use]
pub fn discard_finally(plan: &Plan) -> Discards {
    in_virtual_time(plan.seed, discards::simulate(plan, None, false))
}

/// Runs only the timers that routes move and cancel while their events are on the way.
#[must_use]
pub fn race_cancels(plan: &Plan, mutant: Option<Mutant>) -> Claims {
    in_virtual_time(plan.seed, claims::simulate(plan, mutant))
}

/// Restores only the service whose redo can differ from its first run, with the faults of a plan.
#[must_use]
pub fn restore_desk(plan: &Plan) -> Vec<Finding> {
    in_virtual_time(plan.seed, restores::desk::restore(plan))
}

fn simulate_system(plan: &Plan, mutant: Option<Mutant>, keeps_journal: bool) -> Report {
    in_virtual_time(plan.seed, async {
        let world = Arc::new(World::new(plan.clone(), mutant, keeps_journal));
        start_services(&world);
        let shop = world.has_shop().then(|| spawn_local(restores::restore_shop(Arc::clone(&world))));
        let mut accounts = JoinSet::new();
        for account in 1..=plan.accounts {
            accounts.spawn(producer::place_orders(Arc::clone(&world), account));
        }
        accounts.join_all().await;
        let mut end = plan.end();
        if let Some(shop) = shop {
            shop.await.unwrap();
            end = end.max(world.now() / 1000);
        }
        let mut recovery = recover(&world, end).await;
        let mut before_repair = Vec::new();
        if recovery.is_some() && mutant.is_none() && !plan.is_measured() {
            before_repair = audit::audit(&world).findings;
            if world.keep_days() > 0 && plan.seed.is_multiple_of(4) {
                deployments::restore(&world).await;
            } else if world.keep_days() > 0 {
                restores::restore_views(&world).await;
            }
            functions::repair(&world).await;
            recovery = recover(&world, world.now() / 1000).await.and(recovery);
        }
        let Audit { events, timers_fired, expired_calls, mut findings, delays } = audit::audit(&world);
        findings.extend(restores::audit::findings(&world));
        findings.extend(requests::findings(&world));
        // A repair hides what was in quarantine needlessly.
        findings.extend(before_repair.into_iter().filter(|finding| !findings.contains(finding)).collect::<Vec<_>>());
        if let (None, Some((subscriber, event))) = (recovery, audit::delayed(&world)) {
            findings.push(Finding { problem: Problem::Stuck, event, subscriber });
        }
        let mut journal = world.journal.entries();
        if keeps_journal {
            journal.extend(audit::history(&world));
        }
        Report {
            trace: world.journal.trace(),
            events,
            timers_fired,
            expired_calls,
            deliveries: world.deliveries.load(Ordering::Relaxed),
            failures: world.failures.load(Ordering::Relaxed),
            deployments: world.deployments.count(),
            restores: world.restores.count.load(Ordering::Relaxed),
            final_discards: 0,
            beats: restores::beats::fired(&world).len(),
            replayed_responses: requests::replays(&world),
            findings,
            recovery: recovery.unwrap_or(MAX_RECOVERY),
            delays,
            journal,
        }
    })
}

fn start_services(world: &Arc<World>) {
    spawn_local(streams::relay(
        Arc::clone(world),
        if world.has_heads() { Stream::Scattered } else { Stream::ByAggregate },
    ));
    spawn_local(deployments::disturb(Arc::clone(world)));
    // It would repair the naive relays.
    if !world.mutant.is_some_and(|mutant| mutant.replaces_relay()) {
        spawn_local(streams::sweep(Arc::clone(world)));
    }
    if world.has_timers() {
        spawn_local(timers::fire(Arc::clone(world)));
        spawn_local(timers::intervene(Arc::clone(world)));
    }
    if world.has_shop() {
        spawn_local(lambda::consume(Arc::clone(world), Subscriber::Shop));
    }
    for subscriber in Subscriber::ALL {
        spawn_local(lambda::consume(Arc::clone(world), subscriber));
        let time = fastrand::u64(0..world.plan.seconds * 1000);
        world.queue(subscriber).send(&"This is not an event.".into(), "stray", "stray", time);
    }
}

/// Waits until nothing is on its way, and returns the seconds since `end`, or `None` if it takes too long.
async fn recover(world: &World, end: u64) -> Option<u64> {
    tokio::time::sleep(Duration::from_secs(end.saturating_sub(world.now() / 1000))).await;
    loop {
        let recovery = world.now() / 1000 - end;
        if audit::delayed(world).is_none() {
            return Some(recovery);
        }
        if recovery >= MAX_RECOVERY {
            return None;
        }
        tokio::time::sleep(Duration::from_secs(5)).await;
    }
}
