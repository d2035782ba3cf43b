//! Calculates a restore of the reference system: the starter, with its one consumer, after 90 days at ten events a second.

use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use serde_json::json;

use super::visit::{RESTORE, Visit};
use crate::support::fake::{Answer, Call, FakeAws};
use crate::support::shop::{CONSUMERS, Shop};
use crate::support::tables::{PAGE_BYTES, READ_UNIT_BYTES};
use crate::support::tool::Run;

const KEPT_EVENTS: f64 = 6e6;
const INBOX_ROWS: f64 = 100e6;

// These three durations are assumed.
const FULL_PAGE_SECONDS: f64 = 0.1;
const SHORTEST_REQUEST_SECONDS: f64 = 0.02;
const INVOCATION_SECONDS: f64 = 0.1;

/// Returns how long the scans take, one after the other. Each waits either for its pages or for its pace.
pub(super) async fn scan_minutes(visit: &Visit) -> f64 {
    println!("\nreference system    pages  read units  pages at once  units a second  minutes");
    let mut total = 0.0;
    for (table, rows) in [("outbox", KEPT_EVENTS), ("inbox", INBOX_ROWS)] {
        let (usage, factor) = (&visit.costs[RESTORE].tables[table], rows / visit.shop.tables.count(table) as f64);
        let (pages, units) = (usage.scans as f64 * factor, usage.units * factor);
        let Speed { pages_at_once, units_per_second } = Speed::observe(table, rows, units).await;

        let full_pages = units / (PAGE_BYTES / READ_UNIT_BYTES) as f64;
        let waiting = f64::max(full_pages * FULL_PAGE_SECONDS, pages * SHORTEST_REQUEST_SECONDS);
        let minutes = f64::max(waiting / pages_at_once as f64, units / units_per_second) / 60.0;
        println!("{table:16} {pages:8.0} {units:11.0} {pages_at_once:14} {units_per_second:15.0} {minutes:8.1}");
        total += minutes;
    }
    total
}

/// Returns how long it takes to ask the consumer about every kept event.
pub(super) async fn invocation_minutes(visit: &Visit) -> f64 {
    let of_one_consumer = visit.costs[RESTORE].invocations as f64 / CONSUMERS.len() as f64;
    let invocations = of_one_consumer * KEPT_EVENTS / visit.shop.tables.count("outbox") as f64;
    let at_once = observe_invocations_at_once().await;
    let minutes = invocations * INVOCATION_SECONDS / at_once as f64 / 60.0;
    println!("\n{invocations:.0} invocations, {at_once} at once: {minutes:.1} minutes");
    minutes
}

/// Searches with one slow consumer, and returns the median of the invocations that run together. A peak would hide it if the
/// tool waited for all answers before it asked again.
async fn observe_invocations_at_once() -> usize {
    const EVENTS: usize = 8000;
    const DELAY: Duration = Duration::from_secs(1);

    let (shop, runs) = (Shop::new(EVENTS), Arc::new(Mutex::new(Vec::new())));
    shop.restore();
    let noted = Arc::clone(&runs);
    let script = move |call: &Call, answer: &mut Answer| {
        shop.answer(call, answer);
        if call.name.ends_with("/invocations") {
            let mut noted = noted.lock().unwrap();
            // Different durations let the answers overtake each other.
            answer.delay = DELAY + DELAY * u32::try_from(noted.len() * 3 % 5).unwrap() / 8;
            let now = Instant::now();
            noted.push(now..now + answer.delay);
        }
    };
    FakeAws::start(1, script).await.json(&["replay", "--restore", "--dry-run"]);

    let runs = runs.lock().unwrap();
    let (first, last) = (runs[0].start, runs.last().unwrap().end);
    let moments = (0..1000).map(|step| first + (last - first) * step / 1000);
    let mut running = Vec::from_iter(moments.map(|at| runs.iter().filter(|run| run.contains(&at)).count()));
    running.sort_unstable();
    running[running.len() / 2]
}

/// How fast the tool lets itself scan a table.
struct Speed {
    pages_at_once: usize,
    units_per_second: f64,
}

impl Speed {
    /// Begins a restore with a table that is described as large. Its pages are empty but expensive, so that the tool's pauses
    /// decide the result, and not the speed of this machine.
    async fn observe(table: &'static str, rows: f64, units: f64) -> Self {
        const PAGES: usize = 96;
        const WARM_UP_PAGES: usize = 32;
        const PAGE_UNITS: usize = 2000;
        /// All requests that arrive during this delay are in flight together.
        const FIRST_PAGE: Duration = Duration::from_millis(800);

        let (shop, arrivals) = (Shop::new(3), Arc::new(Mutex::new(Vec::new())));
        shop.restore();
        let noted = Arc::clone(&arrivals);
        let script = move |call: &Call, answer: &mut Answer| {
            if call.is("DescribeTable", table) {
                shop.answer(call, answer);
                answer.output["Table"]["ItemCount"] = json!(rows as usize);
                answer.output["Table"]["TableSizeBytes"] = json!(units as usize * READ_UNIT_BYTES);
            } else if call.is("Scan", table) {
                let mut arrivals = noted.lock().unwrap();
                arrivals.push(Instant::now());
                let next = (arrivals.len() <= PAGES).then(|| json!({"pk": {"S": arrivals.len().to_string()}}));
                answer.output = json!({"LastEvaluatedKey": next, "ConsumedCapacity": {"CapacityUnits": PAGE_UNITS}});
                answer.delay = FIRST_PAGE.saturating_sub(arrivals[0].elapsed());
            } else {
                shop.answer(call, answer);
            }
        };
        FakeAws::start(CONSUMERS.len(), script).await.json(&["replay", "--restore", "--dry-run"]);

        let arrivals = arrivals.lock().unwrap();
        let seconds = (arrivals[PAGES] - arrivals[WARM_UP_PAGES]).as_secs_f64();
        Self {
            pages_at_once: arrivals.iter().filter(|at| **at < arrivals[0] + FIRST_PAGE).count(),
            units_per_second: ((PAGES - WARM_UP_PAGES) * PAGE_UNITS) as f64 / seconds,
        }
    }
}
