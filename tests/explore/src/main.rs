//! `make explore`: prints the shortest history of each kind of violation, and ends with one line of JSON.
//!
//! | Variable | Meaning |
//! |---|---|
//! | `DEPTH` | the steps of a history (default: 6) |
//! | `FAULTS` | the faults in one delivery (default: 1) |
//! | `ONLY` | explores only the scenarios whose names contain this text |

use std::env;
use std::process::ExitCode;
use std::time::Instant;

use oncebox_explore::{Bounds, explore};
use serde_json::json;

fn main() -> ExitCode {
    let bounds = match bounds() {
        Ok(bounds) => bounds,
        Err(problem) => return refuse(&problem),
    };
    let start = Instant::now();
    let report = explore(&bounds, |scenario, part| {
        eprintln!("{:>8} states {:>7} invocations: {scenario}", part.states, part.invocations)
    });
    if report.scenarios == 0 {
        return refuse("no scenario has the text of ONLY in its name; DEPTH=0 lists the names");
    }
    for violation in &report.violations {
        println!("\n{violation}");
    }
    let limits: Vec<String> = report.limits.iter().map(|limit| format!("{limit:?}")).collect();
    let meetings: Vec<String> = report.meetings.iter().map(|meeting| format!("{meeting:?}")).collect();
    let result = json!({
        "scenarios": report.scenarios,
        "depth": bounds.depth,
        "faults_per_delivery": bounds.faults,
        "states": report.states,
        "invocations": report.invocations,
        "limits": limits,
        "final_discards_met": meetings,
        "violations": report.violations.len(),
        "seconds": start.elapsed().as_secs(),
    });
    println!("{result}");
    ExitCode::from(u8::from(!report.violations.is_empty()))
}

fn bounds() -> Result<Bounds, String> {
    let number = |name: &str, default| match env::var(name) {
        Ok(text) if !text.is_empty() => text.parse().map_err(|_| format!("{name} must be a whole number")),
        _ => Ok(default),
    };
    Ok(Bounds {
        depth: number("DEPTH", 6)?,
        faults: number("FAULTS", 1)?,
        only: env::var("ONLY").unwrap_or_default(),
        mutant: None,
    })
}

fn refuse(problem: &str) -> ExitCode {
    eprintln!("{problem}");
    ExitCode::from(2)
}
