//! `make check-scale`: whether the tool stays right and quick when kept events and inbox rows grow tenfold.
//!
//! [`visit`] runs an operator's commands at one size, and [`reference`] calculates their time on a system of day 90.

mod reference;
mod scripted;
mod visit;

use serde_json::{Value, json};

use self::visit::{Cost, KEYED, RESTORE, Visit};
use crate::support::shop::{Loss, Shop};
use crate::support::tool::Run;

/// Returns the numbers of kept events. The tool's largest cap is 20,000 rows.
fn sizes() -> Vec<usize> {
    let sizes = std::env::var("SIZES").unwrap_or_else(|_| "21000,210000".to_owned());
    sizes.split(',').map(|size| size.parse().unwrap()).collect()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "takes minutes; run make check-scale"]
async fn check_limits() {
    let mut visits = Vec::new();
    for size in sizes() {
        visits.push(Visit::run(size).await);
    }
    let (small, large) = (&visits[0], visits.last().unwrap());

    let growth = |name: &str, of: fn(&Cost) -> usize| of(&large.costs[name]) as f64 / of(&small.costs[name]) as f64;
    let passes = |visit: &Visit| {
        visit.costs[RESTORE].tables["inbox"].scanned_rows as f64 / visit.shop.tables.count("inbox") as f64
    };
    let figures = [
        ("false_all_clear", visits.iter().map(|visit| visit.false_all_clear).sum::<usize>() as f64, 0.0),
        ("keyed_growth", largest(KEYED.map(|name| growth(name, |cost| cost.requests))), 1.1),
        ("inbox_passes", largest(visits.iter().map(passes)), 1.0),
        ("restore_minutes", reference::scan_minutes(large).await, 30.0),
        ("restore_invocation_minutes", reference::invocation_minutes(large).await, 20.0),
        ("memory_growth", largest(large.costs.keys().map(|name| growth(name, |cost| cost.peak_kb))), 1.5),
    ];

    let exceeded = Vec::from_iter(figures.iter().filter(|(_, value, limit)| value > limit));
    for (name, value, limit) in &exceeded {
        println!("FAILED: {name} is {value:.3}, and its limit is {limit}");
    }
    println!("{}", Value::from_iter(figures.map(|(name, value, _)| (name, rounded(value)))));
    // The summary of the test runner would follow the figures, which must be the last line.
    std::process::exit(i32::from(!exceeded.is_empty()));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "runs until Ctrl-C; run make check-scale KEEP=1"]
async fn keep_running() {
    let shop = Shop::new(sizes().pop().unwrap());
    let (aws, lost) = (shop.serve().await, shop.plant(Loss::OfOne));
    println!("\nA consumer has lost the event of {}. To find and repair it in another terminal:", lost.entity);
    for (name, value) in aws.command(&[]).get_envs() {
        println!("export {}='{}'", name.display(), value.unwrap().display());
    }
    tokio::signal::ctrl_c().await.unwrap();
}

fn largest(values: impl IntoIterator<Item = f64>) -> f64 {
    values.into_iter().max_by(f64::total_cmp).unwrap()
}

fn rounded(value: f64) -> Value {
    if value.fract() == 0.0 { json!(value as u64) } else { json!((value * 100.0).round() / 100.0) }
}
