//! `make sim`: runs seeds on all cores until the time is up, and ends with one line of JSON.
//!
//! | Variable | Meaning |
//! |---|---|
//! | `MINUTES` | how long it runs (default: 2) |
//! | `SEED` | runs only this seed |
//! | `SEEDS` | runs this many seeds from `SEED` or from 1, however long that takes |
//! | `CALM=1` | single calls fail, but no service is down |
//! | `MUTANT` | replaces a part of oncebox by a naive design, and stops when it is caught; `list` lists the names |
//! | `SERIAL=1` | runs only the oracle, which otherwise gets every seed too. It draws five cases for each. `SERIAL=conditions` keeps only the one whose handlers have conditions, and `SERIAL=checked` the two that read in every way with the default settings |
//! | `ORDER=1` | runs only the writers that overlap on one aggregate, which otherwise get every seed too, and counts the swaps. It takes `SEEDS`, `CALM` and the mutants `no-head`, `plain-read` and `eager-sweeper` |
//! | `LOAD=1` | simulates failures under load, and writes the tables in `docs/figures.md` and `tests/sim/README.md` |
//! | `OUTAGES=1` | simulates long outages, and writes their tables in `docs/figures.md`; `providers` runs only those of providers, and a key of their table prints that row |

use std::env;
use std::process::ExitCode;
use std::str::FromStr;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use oncebox_sim::{
    Case, Comparison, Mutant, Outcome, Plan, Problem, Report, explain, overlap_commits, provider_outage, run, shrink,
    write_load_table, write_outage_table, write_provider_table,
};
use serde_json::{Map, Value, json};

/// Seeds after which a mutant counts as not caught.
const MUTANT_SEEDS: u64 = 100;
/// Seeds of `ORDER=1`.
const ORDER_SEEDS: u64 = 2_000;
/// Failing seeds that are printed.
const MAX_PRINTED: usize = 10;
/// The mutants of the oracle.
const ORACLE_MUTANTS: [(&str, Cases); 5] = [
    ("no-guards", |seed| vec![Case::draw(seed).without_guards()]),
    ("no-checks", |seed| vec![Case::draw_checked(seed).without_checks()]),
    ("no-parent-checks", |seed| vec![Case::draw_checked(seed).without_parent_checks()]),
    ("no-stops", |seed| vec![Case::draw_mistakes(seed).without_stops()]),
    ("whole-puts", |seed| vec![Case::draw_checked(seed).with_whole_puts()]),
];

/// Draws the oracle's cases of a seed.
type Cases = fn(u64) -> Vec<Case>;

/// Which seeds to run, and how.
struct Task {
    first_seed: u64,
    seeds: u64,
    time: Duration,
    is_calm: bool,
    mutant: Option<Mutant>,
    is_only_oracle: bool,
    is_oracle_mutant: bool,
    cases: Cases,
}

/// The sum of all runs.
#[derive(Default)]
struct Totals {
    result: Map<String, Value>,
    failed: Vec<Plan>,
    failed_cases: Vec<Case>,
}

fn main() -> ExitCode {
    if let Some(outages) = setting::<String>("OUTAGES") {
        if let Some(cost) = provider_outage(&outages) {
            println!("{cost:?}");
            return ExitCode::SUCCESS;
        }
        let is_good = outages == "providers" || write_outage_table().unwrap();
        return if write_provider_table().unwrap() && is_good { ExitCode::SUCCESS } else { ExitCode::FAILURE };
    }
    if let Some(keys) = setting::<String>("LOAD") {
        return if write_load_table(&keys).unwrap() { ExitCode::SUCCESS } else { ExitCode::FAILURE };
    }
    let name = setting::<String>("MUTANT");
    let mutant = name.as_deref().and_then(Mutant::parse);
    let oracle_mutant = ORACLE_MUTANTS.into_iter().find(|(known, _)| name.as_deref() == Some(known));
    let is_oracle_mutant = oracle_mutant.is_some();
    if name.is_some() && mutant.is_none() && !is_oracle_mutant {
        let names = [&Mutant::ALL.map(Mutant::name)[..], &ORACLE_MUTANTS.map(|(name, _)| name)].concat();
        println!("MUTANT is one of {}", names.join(", "));
        return ExitCode::from(u8::from(name.as_deref() != Some("list")));
    }
    if setting::<u8>("ORDER").is_some() {
        return count_swaps(mutant);
    }
    let (seed, seeds, serial) = (setting("SEED"), setting("SEEDS"), setting::<String>("SERIAL"));
    let task = Task {
        first_seed: seed
            .unwrap_or_else(|| if name.is_some() || seeds.is_some() { 1 } else { fastrand::u32(..).into() }),
        seeds: seeds.or(seed.map(|_| 1)).unwrap_or(if name.is_some() { MUTANT_SEEDS } else { u64::MAX }),
        time: match seeds {
            Some(_) => Duration::MAX,
            None => Duration::from_secs_f64(setting("MINUTES").unwrap_or(2.0) * 60.0),
        },
        // Otherwise, an outage could cause what the mutant is blamed for.
        is_calm: mutant.is_some() || setting::<u8>("CALM").is_some(),
        mutant,
        is_only_oracle: is_oracle_mutant || serial.is_some(),
        is_oracle_mutant,
        cases: match (oracle_mutant, serial.as_deref()) {
            (Some((_, cases)), _) => cases,
            (_, Some("conditions")) => |seed| vec![with_conditions(seed)],
            (_, Some("checked")) => |seed| vec![Case::draw_checked(seed), Case::draw_mistakes(seed)],
            _ => |seed| {
                [Case::draw, Case::draw_careless, with_conditions, Case::draw_checked, Case::draw_mistakes]
                    .map(|draw| draw(seed))
                    .into()
            },
        },
    };
    let Totals { result, failed, failed_cases } = task.run();
    if let Some(plan) = failed.first() {
        let smallest = shrink(plan, mutant);
        println!(
            "\nSeed {} fails with {} accounts, {} orders of each, and:",
            plan.seed, smallest.accounts, smallest.orders
        );
        smallest.faults.iter().for_each(|fault| println!("  {fault}"));
        explain(&smallest, mutant).iter().for_each(|line| println!("{line}"));
        println!();
    }
    if let Some(smallest) = failed_cases.first().map(Case::shrink) {
        println!("\n{smallest}\n{}\n", smallest.run());
    }
    println!("{}", Value::from(result));
    ExitCode::from(u8::from(!failed.is_empty() || !failed_cases.is_empty()))
}

/// Prints a line of JSON for the seeds without sequences, and one for those with them.
fn count_swaps(mutant: Option<Mutant>) -> ExitCode {
    let (first, seeds) = (setting("SEED").unwrap_or(1), setting("SEEDS").unwrap_or(ORDER_SEEDS));
    let mut totals = [Totals::default(), Totals::default()];
    for seed in first..first + seeds {
        let plan = if setting::<u8>("CALM").is_some() { Plan::without_outages(seed) } else { Plan::draw(seed) };
        let (ordered, total) = (overlap_commits(&plan, mutant), &mut totals[usize::from(seed % 2 == 1)]);
        for (name, count) in [
            ("seeds", 1),
            ("events", ordered.events),
            ("swept", ordered.swept),
            ("shared", ordered.shared),
            ("alarms", ordered.alarms),
        ] {
            total.count(name, count as u64);
        }
        total.count("trace", ordered.trace >> 32);
        for problem in [Problem::OutOfOrder, Problem::Lost, Problem::Stuck, Problem::NoAlarm] {
            total
                .count(problem.name(), ordered.findings.iter().filter(|found| found.problem == problem).count() as u64);
        }
        if let Some(finding) = ordered.findings.first().filter(|_| total.failed.len() < MAX_PRINTED) {
            println!("SEED={seed} fails: {finding} ({} findings)", ordered.findings.len());
            total.failed.push(plan);
        }
    }
    for (total, has_sequences) in totals.iter_mut().zip([false, true]) {
        total.result.insert("sequences".to_owned(), has_sequences.into());
        println!("{}", Value::from(total.result.clone()));
    }
    ExitCode::from(u8::from(totals.iter().any(Totals::has_failed)))
}

fn with_conditions(seed: u64) -> Case {
    let case = Case::draw_conditions(seed);
    if seed.is_multiple_of(3) { case } else { case.with_defaults() }
}

fn setting<T: FromStr>(name: &str) -> Option<T> {
    env::var(name).ok().filter(|value| !value.is_empty())?.parse().ok()
}

impl Task {
    /// Runs seeds on all cores, until the time is up or a mutant is caught.
    fn run(&self) -> Totals {
        let (next, start) = (AtomicU64::new(0), Instant::now());
        let totals = Mutex::new(Totals::default());
        let work = || {
            loop {
                let number = next.fetch_add(1, Ordering::Relaxed);
                let is_caught = (self.mutant.is_some() || self.is_oracle_mutant) && totals.lock().unwrap().has_failed();
                if number >= self.seeds || start.elapsed() >= self.time || is_caught {
                    break;
                }
                let seed = self.first_seed.wrapping_add(number);
                if !self.is_only_oracle {
                    let plan = if self.is_calm { Plan::without_outages(seed) } else { Plan::draw(seed) };
                    let report = run(&plan, self.mutant);
                    totals.lock().unwrap().add(plan, &report);
                }
                if self.mutant.is_none() {
                    for case in (self.cases)(seed) {
                        let comparison = case.run();
                        totals.lock().unwrap().add_comparison(seed, case, &comparison);
                    }
                }
            }
        };
        thread::scope(|scope| {
            for _ in 0..thread::available_parallelism().map_or(1, usize::from) {
                scope.spawn(work);
            }
        });
        totals.into_inner().unwrap()
    }
}

impl Totals {
    fn add(&mut self, plan: Plan, report: &Report) {
        self.count("seeds", 1);
        self.count("events", report.events as u64);
        self.count("timers_fired", report.timers_fired as u64);
        self.count("deliveries", report.deliveries);
        self.count("faults", report.failures);
        self.count("deployments", report.deployments);
        self.count("restores", report.restores);
        self.count("final_discards", report.final_discards as u64);
        self.count("replayed_responses", report.replayed_responses as u64);
        for problem in Problem::ALL {
            self.count(problem.name(), report.count(problem) as u64);
        }
        // Two runs did the same if they have the same sum.
        self.count("trace", report.trace >> 32);
        if let Some(finding) = report.findings.first() {
            if self.failed.len() < MAX_PRINTED {
                println!("SEED={} fails: {finding} ({} findings)", plan.seed, report.findings.len());
            }
            self.failed.push(plan);
        }
    }

    fn add_comparison(&mut self, seed: u64, case: Case, comparison: &Comparison) {
        self.count("oracle_trace", comparison.trace >> 32);
        self.count("known_limits", comparison.known_limits as u64);
        self.count("oracle_applied", comparison.applied as u64);
        self.count("oracle_stopped", comparison.stopped as u64);
        for outcome in Outcome::ALL {
            self.count(outcome.name(), (comparison.outcome == outcome).into());
        }
        if comparison.outcome != Outcome::Serial && self.failed_cases.len() < MAX_PRINTED {
            let summary: Vec<String> = comparison.to_string().lines().take(2).map(str::to_owned).collect();
            println!("SEED={seed} fails: {}", summary.join(": "));
            self.failed_cases.push(case);
        }
    }

    fn has_failed(&self) -> bool {
        !self.failed.is_empty() || !self.failed_cases.is_empty()
    }

    fn count(&mut self, name: &str, count: u64) {
        let total = self.result.entry(name).or_insert(json!(0));
        *total = json!(total.as_u64().unwrap().wrapping_add(count));
    }
}
