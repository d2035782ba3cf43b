//! What a failure or a busy item costs under load, as a table and plots for `docs/`. One simulated event is one event.

mod bids;
mod busy;
mod consumers;
mod measurement;
mod plot;
mod relays;
mod routes;
mod scenarios;
mod timers;

use std::sync::Mutex;
use std::{fs, io, thread};

use serde_json::{Map, Value, json};

use self::measurement::{Measurement, Size};
use self::scenarios::{CONTENTION, RECOVERY, Run, SCENARIOS, Scenario};
use crate::page::{FIGURES, README, write_table};
use crate::run::in_virtual_time;
use crate::world::lock;

const HEAD: &str = "\
| Key | Scenario | Range | Worst | Limit |
|---|---|---|--:|--:|
";
const HEAD_OF_RATES: &str = "| Figure | Scenario | Range | Worst |\n|---|---|---|--:|\n";
/// A figure goes into the manual if its key has one of these parts.
const FOR_USERS: [&str; 3] = ["per_second", "percent", "late"];
/// By which factor the calls per event can grow at ten times the load.
const MAX_GROWTH: f64 = 1.1;
/// The scenarios that have a plot, with its file and its title.
const PLOTS: [(&str, &str, &str); 2] = [
    (CONTENTION, "docs/busy-item.svg", "Events per second for one item, in batches of 10"),
    (RECOVERY, "docs/recovery.svg", "Events per second of a backlog, on 24 instances"),
];

/// Runs the scenarios with these keys, or all of them, and prints the figures as a line of JSON. All of them also write the
/// table and the plots. Returns whether the figures are within their limits.
///
/// # Errors
/// Returns an error if a file cannot be written.
pub fn write_load_table(keys: &str) -> io::Result<bool> {
    let is_chosen = |scenario: &&Scenario| keys.split(',').any(|key| key == scenario.key);
    let is_whole = !SCENARIOS.iter().any(|scenario| is_chosen(&scenario));
    let chosen: Vec<_> = SCENARIOS.iter().filter(|scenario| is_whole || is_chosen(scenario)).collect();
    let mut results = measure_all(chosen.iter().flat_map(|scenario| scenario.runs()).collect()).into_iter();

    let (mut table, mut figures, mut is_good) = (HEAD.to_owned(), Map::new(), true);
    let mut rates = HEAD_OF_RATES.to_owned();
    for scenario in chosen {
        let Scenario { key, description, range: (points, unit), limit, .. } = scenario;
        let own: Vec<_> = results.by_ref().take(scenario.runs().len()).collect();
        let (full, scaled) = own.split_at(points.len() * scenario.series.len());
        let series: Vec<Vec<_>> =
            full.chunks(points.len()).map(|runs| runs.iter().map(|run| run.figure).collect()).collect();
        let grows = matches!(scaled, [short, tenfold] if tenfold.calls_per_event >= short.calls_per_event * MAX_GROWTH);
        eprintln!("{key} at {points:?} {unit}: {series:.2?}");
        for (holds, problem) in [
            (limit.allows(&series), "the result misses its limit"),
            (
                own.iter().all(|run| run.errors == 0),
                "events were lost, repeated or reordered, or the backlog was too short",
            ),
            (!grows, "the calls per event grow with the load"),
        ] {
            if !holds {
                eprintln!("{key} FAILS: {problem}");
                is_good = false;
            }
        }
        let worst = limit.worst(&series);
        let figure = if worst < 100.0 { (worst * 100.0).round() / 100.0 } else { worst.round() };
        let (least, most) = (points.iter().min().unwrap(), points.iter().max().unwrap());
        let range = if least == most { least.to_string() } else { format!("{least} to {most}") };
        let row = format!("| `{key}` | {description} | {range} {unit} | {figure} |");
        if FOR_USERS.iter().any(|part| key.contains(part)) {
            rates += &format!("{row}\n");
        } else {
            table += &format!("{row} {limit} |\n");
        }
        // Two scenarios can share a key, unless it is a ratio.
        let earlier = figures.get(*key).and_then(Value::as_f64);
        figures.insert((*key).to_owned(), json!(earlier.map_or(figure, |other| limit.worst(&[vec![other, figure]]))));
        if let Some((_, file, title)) = PLOTS.iter().find(|(plotted, ..)| is_whole && plotted == key) {
            let lines: Vec<_> = scenario.series.iter().map(|(name, _)| *name).zip(series).collect();
            fs::write(file, plot::lines(title, points, unit, &lines))?;
        }
    }
    if is_whole {
        write_table(FIGURES, "rates", &rates)?;
        write_table(README, "load", &table)?;
    }
    println!("{}", Value::from(figures));
    Ok(is_good)
}

/// Runs the short version of a scenario at its usual point, and returns the figure of its first series.
///
/// # Panics
/// Panics if no scenario has this key, or if an event was lost, repeated or reordered.
#[must_use]
pub fn short_load_figure(key: &str) -> f64 {
    let scenario = SCENARIOS.iter().find(|scenario| scenario.key == key).unwrap();
    let measurement = in_virtual_time(1, scenario.series[0].1(Size::Short, scenario.range.0[0]));
    assert_eq!(measurement.errors, 0, "{key}");
    measurement.figure
}

impl Scenario {
    /// Returns every point of every series, and then the two runs that compare the calls per event.
    fn runs(&self) -> Vec<(Run, Size, u64)> {
        let points = self.range.0;
        let full = self.series.iter().flat_map(|(_, run)| points.iter().map(|point| (*run, Size::Full, *point)));
        let scaled = [Size::Short, Size::Tenfold].map(|size| (self.series[0].1, size, points[0]));
        full.chain(scaled.into_iter().filter(|_| self.scales)).collect()
    }
}

/// Measures on all cores, and returns the results in the order of the runs.
fn measure_all(runs: Vec<(Run, Size, u64)>) -> Vec<Measurement> {
    let (waiting, results) = (Mutex::new(runs.into_iter().enumerate()), Mutex::new(Vec::new()));
    thread::scope(|scope| {
        for _ in 0..thread::available_parallelism().map_or(1, usize::from) {
            scope.spawn(|| {
                let next = || lock(&waiting).next();
                while let Some((position, (run, size, point))) = next() {
                    let measurement = in_virtual_time(1, run(size, point));
                    lock(&results).push((position, measurement));
                }
            });
        }
    });
    let mut results = results.into_inner().unwrap();
    results.sort_by_key(|(position, _)| *position);
    results.into_iter().map(|(_, measurement)| measurement).collect()
}
