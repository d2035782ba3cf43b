//! The bills of docs/figures.md, from measured usage, list prices and the assumptions in README.md.
//! `UPDATE_COST=1` writes them into the page.

use crate::usage::{Usage, float};

const PAGE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/figures.md");
const EXAMPLE: &str = include_str!("../../infra/template.yaml");
const MONTH_SECONDS: f64 = 730.0 * 3600.0;
const GB: f64 = 1024.0 * 1024.0 * 1024.0;

/// USD on demand in us-east-1. What is kept has its price per month.
mod price {
    pub(super) const WRITE_UNIT: f64 = 0.625e-6;
    pub(super) const READ_UNIT: f64 = 0.125e-6;
    /// With point-in-time recovery.
    pub(super) const TABLE_GB: f64 = 0.25 + 0.20;
    pub(super) const SNS_REQUEST: f64 = 0.50e-6;
    pub(super) const SQS_REQUEST: f64 = 0.40e-6;
    pub(super) const INVOCATION: f64 = 0.20e-6;
    /// 256 MB on arm64.
    pub(super) const FUNCTION_MILLISECOND: f64 = 0.000_013_333_4 * 0.25 / 1000.0;
    /// Written, and kept for a month.
    pub(super) const LOG_GB: f64 = 0.50 + 0.03;
    pub(super) const METRIC: f64 = 0.30;
    pub(super) const ALARM: f64 = 0.10;
    pub(super) const DASHBOARD: f64 = 3.0;
    pub(super) const SECRET: f64 = 0.40;
}

/// What no emulator can measure.
mod assumed {
    pub(super) const WRITE_MS: f64 = 6.0;
    pub(super) const TRANSACTION_MS: f64 = 15.0;
    pub(super) const SCAN_MS: f64 = 20.0;
    /// The queries of all shards run at the same time.
    pub(super) const DUE_QUERIES_MS: f64 = 100.0;
    pub(super) const PUBLISH_MS: f64 = 25.0;
    /// For each event. A function with 256 MB gets a seventh of a core.
    pub(super) const RUST_CPU_MS: f64 = 1.0;
    pub(super) const PYTHON_CPU_MS: f64 = 25.0;
    /// Lambda's own lines for each invocation.
    pub(super) const PLATFORM_LOG_BYTES: f64 = 600.0;
    /// Five long polls at a time, of 20 seconds each.
    pub(super) const EMPTY_POLLS_PER_SECOND: f64 = 5.0 / 20.0;
    pub(super) const REMEMBERED_MONTHS: f64 = 3.0;
    /// Nine of the outbox, and six of the consumer.
    pub(super) const ALARMS: f64 = 15.0;
}

const IDLE_QUEUE: f64 = assumed::EMPTY_POLLS_PER_SECOND * MONTH_SECONDS * price::SQS_REQUEST;
const PARTS: [&str; 7] =
    ["DynamoDB requests", "DynamoDB storage", "SNS", "SQS", "Lambda", "Logs", "Metrics and alarms"];

/// USD per month for each of [`PARTS`].
type Bill = [f64; 7];

/// Returns what a month of a function costs.
fn function(usage: Usage, milliseconds: f64, invocations: f64) -> Bill {
    [
        invocations * (usage.write_units * price::WRITE_UNIT + usage.read_units * price::READ_UNIT),
        invocations * usage.stored_bytes / GB * assumed::REMEMBERED_MONTHS * price::TABLE_GB,
        invocations * usage.publish_requests * price::SNS_REQUEST,
        0.0,
        invocations * (price::INVOCATION + milliseconds * price::FUNCTION_MILLISECOND),
        invocations * (usage.log_bytes + assumed::PLATFORM_LOG_BYTES) / GB * price::LOG_GB,
        usage.metrics * price::METRIC,
    ]
}

fn queues_and_alarms(queues: f64, requests: f64, alarms: f64) -> Bill {
    [0.0, 0.0, 0.0, queues * IDLE_QUEUE + requests * price::SQS_REQUEST, 0.0, 0.0, alarms * price::ALARM]
}

fn sum(bills: &[Bill]) -> Bill {
    std::array::from_fn(|part| bills.iter().map(|bill| bill[part]).sum())
}

fn total(bill: Bill) -> f64 {
    bill.iter().sum()
}

/// Returns the bills of the default, of the cheapest choice and of Powertools, in USD per million events.
async fn per_million(sweeper: Bill, events: f64, batch_size: usize) -> [Bill; 3] {
    let size = float(batch_size);
    let (batches, cpu) = (events / size, size * assumed::RUST_CPU_MS);
    let relay = function(Usage::of_relay(batch_size).await, assumed::PUBLISH_MS + assumed::WRITE_MS + cpu, batches);
    // SNS sends each message alone, and Lambda receives and deletes a batch.
    let queue = queues_and_alarms(1.0, events + 2.0 * batches, assumed::ALARMS);
    let default = Usage::of_consumer(batch_size, false).await;
    let cheapest = Usage::of_consumer(batch_size, true).await;
    // It writes its record, the effect and the record again, for one message after the other.
    let stored_bytes = default.inbox_bytes;
    let powertools = Usage { write_units: 3.0 * size, stored_bytes, ..Usage::default() };
    let consumers = [
        function(default, assumed::TRANSACTION_MS + cpu, batches),
        function(cheapest, assumed::WRITE_MS + cpu, batches),
        function(powertools, size * (3.0 * assumed::WRITE_MS + assumed::PYTHON_CPU_MS), batches),
    ];
    consumers.map(|consumer| sum(&[sweeper, relay, queue, consumer]).map(|usd| usd / events * 1e6))
}

/// Returns the name and the figures of each row of the page's tables.
async fn rows() -> Vec<(&'static str, Vec<f64>)> {
    let sweeper = function(Usage::of_sweeper().await, assumed::SCAN_MS, MONTH_SECONDS / 60.0);
    let low = per_million(sweeper, 1e6, 1).await;
    let high = per_million(sweeper, 1000.0 * MONTH_SECONDS, 10).await;
    let idle = |queues, alarms| total(sum(&[sweeper, queues_and_alarms(queues, 0.0, alarms)]));
    // It has twice the memory of the others.
    let firing = function(Usage::of_idle_timers().await, 2.0 * assumed::DUE_QUERIES_MS, MONTH_SECONDS / 60.0);
    let idle_timers = total(firing) + price::ALARM;
    assert!(idle_timers <= 1.0, "idle timers cost {idle_timers} USD a month");
    // A run sleeps until the last timer of the next minute is due, so one function runs all the time.
    let busy_timers = idle_timers + 2.0 * MONTH_SECONDS * 1000.0 * price::FUNCTION_MILLISECOND;
    let count = |text: &str| float(EXAMPLE.matches(text).count());
    let example = idle(count("Type: SQS\n"), count("AWS::CloudWatch::Alarm"))
        + total(firing)
        + count("AWS::CloudWatch::Dashboard") * price::DASHBOARD
        + count("AWS::SecretsManager::Secret") * price::SECRET;
    let mut rows = vec![
        ("Low load, per million events", low.map(total).to_vec()),
        ("High load, per million events", high.map(total).to_vec()),
        ("Idle, per month", vec![idle(1.0, assumed::ALARMS); 3]),
        ("The idle example system, per month", vec![example]),
        ("While idle, per month", vec![idle_timers]),
        ("With timers due all the time, per month", vec![busy_timers]),
    ];
    for (part, name) in PARTS.into_iter().enumerate() {
        rows.push((name, low.iter().chain(&high).map(|bill| bill[part]).collect()));
    }
    rows
}

#[tokio::test(start_paused = true)]
async fn the_page_has_the_bills_of_todays_code() {
    let stated = std::fs::read_to_string(PAGE).unwrap();
    let mut page = stated.clone();
    for (name, figures) in rows().await {
        let old = stated.lines().find(|line| line.starts_with(&format!("| {name} |"))).expect(name);
        let figures: Vec<String> = figures.iter().map(|usd| format!("{usd:.2}")).collect();
        page = page.replace(old, &format!("| {name} | {} |", figures.join(" | ")));
    }
    if std::env::var_os("UPDATE_COST").is_some() {
        return std::fs::write(PAGE, page).unwrap();
    }
    for (stated, computed) in stated.lines().zip(page.lines()) {
        assert_eq!(stated, computed, "if this is intended, run the test with UPDATE_COST=1");
    }
}
