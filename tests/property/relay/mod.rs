//! Random outboxes, failures and crashes, in which no event may be lost and FIFO destinations must receive the events
//! of an aggregate in order.
//!
//! Every run draws the same cases, but `PROPERTY_SEED=<number>` draws others and `PROPERTY_CASES=<number>` sets how
//! many each test has. A failing case is reduced and printed.

mod checks;
mod faults;
mod lambda;
mod scenario;
mod world;

use futures::future::{join_all, try_join_all};
use proptest::prelude::*;
use proptest::test_runner::{Config, RngAlgorithm, TestCaseError, TestError, TestRng, TestRunner};

use self::lambda::{Shard, sweep};
use self::scenario::{Run, Scenario, scenarios};
use self::world::{World, produce};

const CASES: u32 = 250;
/// Invocations of a shard, or sweeps, that must be enough after the last failure.
const MAX_RUNS: usize = 200;

#[test]
fn the_relay_and_sweepers_publish_every_event() {
    run(0, true, 0);
}

#[test]
fn the_relay_and_sweepers_publish_every_event_and_keep_the_rows() {
    run(1, true, 7);
}

#[test]
fn sweepers_alone_publish_every_event() {
    run(2, false, 0);
}

#[test]
fn sweepers_alone_publish_every_event_and_keep_the_rows() {
    run(3, false, 7);
}

fn run(number: u8, has_stream: bool, keep_days: u16) {
    let setting = |name: &str| std::env::var(name).ok().and_then(|text| text.parse::<u32>().ok());
    let mut seed = [number; 16];
    seed[..4].copy_from_slice(&setting("PROPERTY_SEED").unwrap_or(1).to_le_bytes());
    let cases = setting("PROPERTY_CASES").unwrap_or(CASES);
    let config = Config { cases, failure_persistence: None, max_shrink_iters: 20_000, ..Config::default() };
    let mut runner = TestRunner::new_with_rng(config, TestRng::from_seed(RngAlgorithm::XorShift, &seed));
    let result = runner.run(&scenarios(has_stream, keep_days), |scenario| {
        // The jitter of retries must be the same each time.
        fastrand::seed(1);
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build().unwrap();
        runtime.block_on(play(&scenario))
    });
    match result {
        Ok(()) => {}
        Err(TestError::Fail(reason, scenario)) => panic!("{reason}\n{scenario:#?}"),
        Err(error) => panic!("{error}"),
    }
}

/// Runs everything at the same time with failures, and then without failures until nothing is left to do.
async fn play(scenario: &Scenario) -> Result<(), TestCaseError> {
    let world = World::new(scenario);
    let mut shards: Vec<Shard<'_>> = (0..scenario.shards.len()).map(|number| Shard::new(&world, number)).collect();
    let relays = try_join_all(shards.iter_mut().zip(&scenario.shards).map(async |(shard, runs)| {
        for run in runs {
            shard.invoke(*run).await?;
        }
        Ok::<(), TestCaseError>(())
    }));
    let sweepers = join_all(scenario.sweepers.iter().map(|runs| sweep(&world, runs)));
    let (relayed, _, ()) = tokio::join!(relays, sweepers, produce(&world));
    relayed?;

    world.end_faults();
    let run = Run { wait: 0, timeout: 60_000, crash: None, is_cold: false };
    for shard in &mut shards {
        let mut runs = 0;
        while shard.invoke(run).await? {
            runs += 1;
            prop_assert!(runs < MAX_RUNS, "a shard is blocked");
        }
    }
    for _ in 0..MAX_RUNS {
        if world.backlog() == 0 {
            break;
        }
        // Some rows are still too new.
        sweep(&world, &[Run { wait: 50_000, ..run }]).await;
    }
    checks::check(&world).await
}
