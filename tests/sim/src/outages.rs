//! What long outages cost, as a table for `docs/figures.md`.

use std::fmt::Write;
use std::{io, thread};

use crate::audit::Problem;
use crate::page::{FIGURES, write_table};
use crate::plan::{Failure, Fault, Plan, Target};
use crate::run::run;
use crate::topology::{Subscriber, Topic};

const HEAD: &str = "\
| Outage | Effects that wait for a person but could succeed | Longest delay of other effects | Recovered after |
|---|---|---|---|
";

const HOUR: u64 = 3600;
/// When the outage begins.
const START: u64 = 600;
const ORDERS_PER_SECOND: u64 = 10;
/// How many calls can need an operator because the outage has outlasted their idempotency keys.
const MAX_EXPIRED_CALLS: usize = 10;

struct Outage {
    name: &'static str,
    target: Option<(Target, Failure, f64)>,
    /// How long it lasts, in seconds.
    duration: u64,
    /// How many orders each one of the simulation stands for.
    scale: u64,
    /// The consumers that the outage concerns.
    concerns: fn(Subscriber) -> bool,
}

fn outages() -> Vec<Outage> {
    let outage = |name, target, hours, concerns| Outage { name, target, duration: hours * HOUR, scale: 200, concerns };
    vec![
        outage(
            "The HTTP provider is down for 6 hours",
            Some((Target::Provider, Failure::Refuses, 1.0)),
            6,
            Subscriber::calls_provider,
        ),
        outage(
            "DynamoDB is unreachable for 3 hours, while the orders of two minutes wait in the queues",
            Some((Target::DynamoDb, Failure::Refuses, 1.0)),
            3,
            |_| true,
        ),
        outage(
            "One of the topics is down for 6 hours",
            Some((Target::Topic(Topic::Billed), Failure::Refuses, 1.0)),
            6,
            |subscriber| subscriber.topic() == Topic::Billed,
        ),
        outage(
            "DynamoDB throttles 9 of 10 requests for a day",
            Some((Target::DynamoDb, Failure::Throttles, 0.9)),
            24,
            |_| true,
        ),
        // Without a scale, because it concerns the messages of the same batch.
        Outage {
            name: "For 10 minutes, one of a hundred orders stops the process of a consumer",
            target: None,
            duration: 600,
            scale: 1,
            concerns: |_| false,
        },
    ]
}

/// Simulates each outage, writes the table into `docs/figures.md`, and returns whether all figures are within their
/// limits.
///
/// # Errors
/// Returns an error if the file cannot be written.
pub fn write_outage_table() -> io::Result<bool> {
    let (table, is_good) = outage_table();
    write_table(FIGURES, "outages", &table)?;
    Ok(is_good)
}

/// Returns a Markdown table and whether all figures are within their limits.
fn outage_table() -> (String, bool) {
    let runs: Vec<_> = outages().into_iter().map(|outage| thread::spawn(move || row(&outage))).collect();
    let mut table = HEAD.to_owned();
    let mut is_good = true;
    for run in runs {
        let (row, is_within_limits) = run.join().unwrap();
        table += &row;
        is_good &= is_within_limits;
    }
    (table, is_good)
}

fn row(outage: &Outage) -> (String, bool) {
    let until = START + outage.duration;
    let mut faults = Vec::new();
    if let Some((target, failure, share)) = outage.target {
        faults.push(Fault { target, failure, from: START, until, share });
    }
    if outage.target.is_some_and(|(target, ..)| target == Target::DynamoDb) {
        // Nothing can be committed during the outage, so the messages that it concerns are those that arrive with it.
        faults.extend(Subscriber::ALL.map(|subscriber| Fault {
            target: Target::Queue(subscriber),
            failure: Failure::Refuses,
            from: START - 120,
            until: START + 1,
            share: 1.0,
        }));
    }
    let accounts = 10 * 200 / outage.scale.max(40);
    let plan = Plan {
        seed: 1,
        accounts,
        orders: until * ORDERS_PER_SECOND / outage.scale / accounts,
        seconds: until,
        has_deadly_orders: outage.target.is_none(),
        is_scaled: outage.scale > 1,
        faults,
        ..Plan::default()
    };
    let report = run(&plan, None);
    let parked = report.count(Problem::NeedlessQuarantine) + report.expired_calls;
    let others = report.delays.iter().filter(|delay| !(outage.concerns)(delay.subscriber));
    let delay = others.map(|delay| delay.delay / 1000).max();
    let is_stuck = report.count(Problem::Stuck) > 0;
    let mut row = format!("| {} | {parked} of {} | ", outage.name, report.delays.len() + parked);
    match delay {
        Some(seconds) => write!(row, "{seconds} s").unwrap(),
        None => row.push_str("every effect needs DynamoDB"),
    }
    let minutes = report.recovery.div_ceil(60);
    writeln!(row, " | {} |", if is_stuck { "not within 30 min".to_owned() } else { format!("{minutes} min") }).unwrap();
    for finding in &report.findings {
        eprintln!("{}: {finding}", outage.name);
    }
    (row, report.findings.is_empty() && parked <= MAX_EXPIRED_CALLS && delay.unwrap_or_default() < 60)
}
