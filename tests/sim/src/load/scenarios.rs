//! The scenarios, each with its range and its limit.

use std::fmt;

use futures::future::LocalBoxFuture;

use super::measurement::{Measurement, Size};
use super::routes::Route;
use super::{bids, busy, consumers, relays, routes, timers};
use crate::busy_handlers::Writes;

pub(super) type Run = fn(Size, u64) -> LocalBoxFuture<'static, Measurement>;

pub(super) struct Scenario {
    /// Of several scenarios with one key, the worst counts.
    pub(super) key: &'static str,
    pub(super) description: &'static str,
    /// The variants, each of which runs at every point.
    pub(super) series: &'static [(&'static str, Run)],
    /// The values of a parameter, and its name. The first is the usual one.
    pub(super) range: (&'static [u64], &'static str),
    pub(super) limit: Limit,
    /// Whether the calls per event must stay the same at ten times the load.
    pub(super) scales: bool,
}

#[derive(Clone, Copy)]
pub(super) enum Limit {
    AtMost(f64),
    AtLeast(f64),
    /// For the ratio of each point to the first one. The first point of the first series must reach `baseline`.
    Ratio {
        at_least: f64,
        baseline: f64,
    },
}

macro_rules! series {
    ($($name:literal => $run:expr),+) => {
        &[$(($name, |size, point| Box::pin($run(size, point)))),+]
    };
}

const INSTANCES: &[u64] = &[20, 1, 5, 50];

pub(super) const CONTENTION: &str = "worst_contention_ratio";
pub(super) const RECOVERY: &str = "worst_recovery_ratio";

pub(super) const SCENARIOS: [Scenario; 47] = [
    Scenario {
        key: RECOVERY,
        description: "Rate of a backlog that has failed before, to that of a new one, on 24 instances",
        series: series!("backlog" => consumers::failed_backlog),
        range: (&[0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12], "failures"),
        limit: Limit::Ratio { at_least: 0.5, baseline: 8000.0 },
        scales: false,
    },
    Scenario {
        key: "folded_per_second_10",
        description: "Typed additions to one item, in batches of 10",
        series: series!("" => |size, instances| busy::rate(Writes::Typed, size, instances, 10)),
        range: (&[20, 5, 50], "instances"),
        limit: Limit::AtLeast(400.0),
        scales: false,
    },
    Scenario {
        key: "folded_per_second_100",
        description: "The same in batches of 100",
        series: series!("" => |size, instances| busy::rate(Writes::Typed, size, instances, 100)),
        range: (&[20, 5, 50], "instances"),
        limit: Limit::AtLeast(2000.0),
        scales: false,
    },
    Scenario {
        key: "sale_per_second",
        description: "Read the stock, take with a floor and emit, in batches of 100. The stock lasts for nine tenths.",
        series: series!("" => |size, instances| busy::rate(Writes::Sale, size, instances, 100)),
        range: (&[20, 50], "instances"),
        limit: Limit::AtLeast(600.0),
        scales: false,
    },
    Scenario {
        key: "folded_write_units",
        description: "Billed for each addition, in batches of 100 with a window of 1 s, with cancelled transactions",
        series: series!("" => |size, rate| busy::write_units(Writes::Typed, size, rate, 20)),
        range: (&[1000, 10, 100], "events/s"),
        limit: Limit::AtMost(3.0),
        scales: false,
    },
    Scenario {
        key: "read_then_put_per_second_100",
        description: "Read a struct, change it and put it, on one item of a `folding` table, in batches of 100",
        series: series!("" => |size, instances| busy::rate(Writes::FoldedPut, size, instances, 100)),
        range: (INSTANCES, "instances"),
        limit: Limit::AtLeast(1000.0),
        scales: false,
    },
    Scenario {
        key: "read_then_put_per_second_10",
        description: "The same in batches of 10",
        series: series!("" => |size, instances| busy::rate(Writes::FoldedPut, size, instances, 10)),
        range: (INSTANCES, "instances"),
        limit: Limit::AtLeast(200.0),
        scales: false,
    },
    Scenario {
        key: "guarded_put_per_second",
        description: "The same in batches of 100 without `folding`",
        series: series!("" => |size, instances| busy::rate(Writes::ReadThenPut, size, instances, 100)),
        range: (INSTANCES, "instances"),
        limit: Limit::AtLeast(38.0),
        scales: false,
    },
    Scenario {
        key: "read_then_add_per_second",
        description: "Read a number, decide, and add without a floor, in batches of 100",
        series: series!("" => |size, instances| busy::rate(Writes::ReadThenAdd, size, instances, 100)),
        range: (INSTANCES, "instances"),
        limit: Limit::AtLeast(1000.0),
        scales: false,
    },
    Scenario {
        key: "guarded_write_units",
        description: "Billed for each read and put on a `folding` table, in batches of 100 with a window of 1 s, with cancelled transactions; 1 and 50 instances",
        series: series!(
            "50 instances" => |size, rate| busy::write_units(Writes::FoldedPut, size, rate, 50),
            "1 instance" => |size, rate| busy::write_units(Writes::FoldedPut, size, rate, 1)
        ),
        range: (&[500, 10, 100], "events/s"),
        limit: Limit::AtMost(4.0),
        scales: false,
    },
    Scenario {
        key: "mixed_per_second",
        description: "Additions in batches of 100: to a total and one of 20 subtotals; beside 5 and 30 % other events; as one message",
        series: series!(
            "subtotals" => |size, instances| busy::rate(Writes::Subtotals, size, instances, 100),
            "5 % others" => |size, instances| busy::rate_beside_others(5, size, instances),
            "30 % others" => |size, instances| busy::rate_beside_others(30, size, instances),
            "one message" => |size, instances| busy::rate_of_messages(Writes::Typed, size, instances)
        ),
        range: (INSTANCES, "instances"),
        limit: Limit::AtLeast(1000.0),
        scales: false,
    },
    Scenario {
        key: "several_items_per_second",
        description: "Orders that each take from three of 20 or 50 articles with a floor, in batches of 100",
        series: series!(
            "20 articles" => |size, instances| busy::rate(Writes::Order(20), size, instances, 100),
            "50 articles" => |size, instances| busy::rate(Writes::Order(50), size, instances, 100)
        ),
        range: (INSTANCES, "instances"),
        limit: Limit::AtLeast(1000.0),
        scales: false,
    },
    Scenario {
        key: "read_several_items_per_second",
        description: "The same with 20 articles, if the handler first reads its three",
        series: series!("" => |size, instances| busy::rate(Writes::ReadThenOrder(20), size, instances, 100)),
        range: (INSTANCES, "instances"),
        limit: Limit::AtLeast(800.0),
        scales: false,
    },
    Scenario {
        key: "unchecked_read_per_second",
        description: "Read one shared item `unchecked` and insert an item of one's own, in batches of 10",
        series: series!("" => |size, instances| busy::rate(Writes::OnlyRead { is_checked: false }, size, instances, 10)),
        range: (&[20, 50], "instances"),
        limit: Limit::AtLeast(5000.0),
        scales: false,
    },
    Scenario {
        key: "checked_read_per_second",
        description: "The same with the check",
        series: series!("" => |size, instances| busy::rate(Writes::OnlyRead { is_checked: true }, size, instances, 10)),
        range: (INSTANCES, "instances"),
        limit: Limit::AtLeast(300.0),
        scales: false,
    },
    Scenario {
        key: "fifo_unchecked_read_per_second",
        description: "The same without the check, on a FIFO queue with 100 groups",
        series: series!("" => |size, instances| busy::rate_of_fifo_readers(false, size, instances)),
        range: (&[20, 50], "instances"),
        limit: Limit::AtLeast(700.0),
        scales: false,
    },
    Scenario {
        key: "fifo_checked_read_per_second",
        description: "The same with the check",
        series: series!("" => |size, instances| busy::rate_of_fifo_readers(true, size, instances)),
        range: (&[20, 50], "instances"),
        limit: Limit::AtLeast(40.0),
        scales: false,
    },
    Scenario {
        key: "route_unchecked_read_per_second",
        description: "The same without the check, in a route whose clients send one request after the other",
        series: series!("" => |size, clients| routes::rate(Route::Unchecked, size, clients)),
        range: (&[20, 50], "clients"),
        limit: Limit::AtLeast(700.0),
        scales: false,
    },
    Scenario {
        key: "route_checked_read_per_second",
        description: "The same with the check",
        series: series!("" => |size, clients| routes::rate(Route::Checked, size, clients)),
        range: (&[20, 50], "clients"),
        limit: Limit::AtLeast(40.0),
        scales: false,
    },
    Scenario {
        key: "route_unavailable_percent",
        description: "Share of these requests that get status 503, if they arrive at random times",
        series: series!("" => |size, rate| routes::unavailable_percent(Route::Checked, size, rate)),
        range: (&[50, 10, 100], "requests/s"),
        limit: Limit::AtMost(20.0),
        scales: false,
    },
    Scenario {
        key: "route_write_percent_25",
        description: "The same if the route also writes that item",
        series: series!("" => |size, rate| routes::unavailable_percent(Route::Writes, size, rate)),
        range: (&[25], "requests/s"),
        limit: Limit::AtMost(15.0),
        scales: false,
    },
    Scenario {
        key: "route_write_percent_50",
        description: "The same",
        series: series!("" => |size, rate| routes::unavailable_percent(Route::Writes, size, rate)),
        range: (&[50], "requests/s"),
        limit: Limit::AtMost(75.0),
        scales: false,
    },
    Scenario {
        key: "route_write_percent_100",
        description: "The same",
        series: series!("" => |size, rate| routes::unavailable_percent(Route::Writes, size, rate)),
        range: (&[100], "requests/s"),
        limit: Limit::AtMost(90.0),
        scales: false,
    },
    Scenario {
        key: "bids_unavailable_percent",
        description: "The same for one lot of the auction, whose consumer folds in batches of 100",
        series: series!("" => bids::unavailable_percent),
        range: (&[500], "requests/s"),
        limit: Limit::AtMost(0.0),
        scales: false,
    },
    Scenario {
        key: "bids_per_second",
        description: "Bids that this lot accepts and counts",
        series: series!("" => bids::rate),
        range: (&[1000], "requests/s"),
        limit: Limit::AtLeast(500.0),
        scales: false,
    },
    Scenario {
        key: "rows_per_second",
        description: "Insert a row under one parent with `guarded_by`, in batches of 10",
        series: series!("" => |size, instances| busy::rate(Writes::Row { lists: false }, size, instances, 10)),
        range: (INSTANCES, "instances"),
        limit: Limit::AtLeast(200.0),
        scales: false,
    },
    Scenario {
        key: "listed_rows_per_second",
        description: "The same after a list of its rows",
        series: series!("" => |size, instances| busy::rate(Writes::Row { lists: true }, size, instances, 10)),
        range: (INSTANCES, "instances"),
        limit: Limit::AtLeast(8.0),
        scales: false,
    },
    Scenario {
        key: "route_rows_unavailable_percent",
        description: "Share of requests that get status 503, if each lists and inserts under one parent, and they arrive at random times",
        series: series!("" => |size, rate| routes::unavailable_percent(Route::Lists, size, rate)),
        range: (&[10, 5, 15], "requests/s"),
        limit: Limit::AtMost(1.0),
        scales: false,
    },
    Scenario {
        key: "transfers_ratio",
        description: "Rate of typed transfers among 3 to 50 accounts, to that of the SDK's updates, in batches of 10 and 100. Up to a third lack funds. Both rates are measured until 99 % of the same backlog is done.",
        series: series!(
            "3 accounts, 10" => |size, instances| busy::transfers(3, 10, size, instances),
            "3 accounts, 100" => |size, instances| busy::transfers(3, 100, size, instances),
            "10 accounts, 10" => |size, instances| busy::transfers(10, 10, size, instances),
            "10 accounts, 100" => |size, instances| busy::transfers(10, 100, size, instances),
            "50 accounts, 10" => |size, instances| busy::transfers(50, 10, size, instances),
            "50 accounts, 100" => |size, instances| busy::transfers(50, 100, size, instances)
        ),
        range: (&[20, 1, 2, 5], "instances"),
        limit: Limit::AtLeast(0.5),
        scales: false,
    },
    Scenario {
        key: "beside_slow_reader_retries",
        description: "Retries of events that only add, among 50 events/s with handlers of 150 ms in batches of 10. Every tenth reads the item first, and a producer adds to it up to 50 times a second.",
        series: series!("" => busy::beside_slow_reader),
        range: (INSTANCES, "instances"),
        limit: Limit::AtMost(0.0),
        scales: false,
    },
    Scenario {
        key: CONTENTION,
        description: "Rate of one item in batches of 10, to that with one instance; typed and SDK updates, and read then set",
        series: series!(
            "SDK update" => |size, instances| busy::rate(Writes::Sdk, size, instances, 10),
            "typed addition" => |size, instances| busy::rate(Writes::Typed, size, instances, 10),
            "read, then set" => |size, instances| busy::rate(Writes::ReadThenSet, size, instances, 10)
        ),
        range: (&[1, 2, 5, 20, 50, 200], "instances"),
        limit: Limit::Ratio { at_least: 0.4, baseline: 60.0 },
        scales: false,
    },
    Scenario {
        key: "beside_busy_wait_ms",
        description: "Longest wait of the others, while a part of 1,000 events/s goes to one item for a minute; typed and SDK updates",
        series: series!(
            "typed addition" => |size, percent| busy::beside(Writes::Typed, size, percent),
            "SDK update" => |size, percent| busy::beside(Writes::Sdk, size, percent)
        ),
        range: (&[30, 60], "%"),
        limit: Limit::AtMost(2000.0),
        scales: false,
    },
    Scenario {
        key: "beside_busy_wait_ms",
        description: "The same with 30 % of 400 events/s in batches of 100; timers, guarded puts, and typed and SDK puts",
        series: series!(
            "timer" => |size, instances| busy::beside_entity(Writes::Timer, size, instances),
            "guarded put" => |size, instances| busy::beside_entity(Writes::ReadThenPut, size, instances),
            "typed put" => |size, instances| busy::beside_entity(Writes::Put, size, instances),
            "SDK put" => |size, instances| busy::beside_entity(Writes::SdkPut, size, instances)
        ),
        range: (INSTANCES, "instances"),
        limit: Limit::AtMost(2000.0),
        scales: false,
    },
    Scenario {
        key: "ordered_events_per_second",
        description: "Highest rate of one entity at which `Upsert::next` catches up within 10 minutes",
        series: series!("" => consumers::ordered_rate),
        range: (&[30, 5, 60], "s of outage"),
        limit: Limit::AtLeast(1.0),
        scales: false,
    },
    Scenario {
        key: "healthy_wait_ms",
        description: "Longest wait of the others, while a part of 1,000 events/s is throttled for 30 seconds",
        series: series!("" => consumers::throttled_item),
        range: (&[1, 5], "%"),
        limit: Limit::AtMost(1000.0),
        scales: true,
    },
    Scenario {
        key: "recovery_ratio",
        description: "Rate of a backlog after a short outage, with its retry delays, to that of a new one",
        series: series!("" => consumers::recovery),
        range: (&[4000, 8000], "events"),
        limit: Limit::AtLeast(0.6),
        scales: true,
    },
    Scenario {
        key: "ordered_catch_up_minutes",
        description: "`Upsert::next` with one event a minute; the slowest of 10 items",
        series: series!("" => consumers::ordered_catch_up),
        range: (&[10, 3, 30], "minutes of outage"),
        limit: Limit::AtMost(30.0),
        scales: true,
    },
    Scenario {
        key: "shuffled_burst_minutes",
        description: "`Upsert::next` with the events of an item in random order",
        series: series!("" => consumers::shuffled_burst),
        range: (&[100, 10, 1000], "events"),
        limit: Limit::AtMost(30.0),
        scales: false,
    },
    Scenario {
        key: "healthy_topic_ratio",
        description: "Rate of a topic while another one hangs, to its usual rate",
        series: series!("" => relays::hanging_topic),
        range: (&[40, 60], "s"),
        limit: Limit::AtLeast(0.9),
        scales: true,
    },
    Scenario {
        key: "hot_item_writes",
        description: "Transactions per event, if one instance has a batch of SDK updates for one item",
        series: series!("" => consumers::hot_batch),
        range: (&[64, 10, 200], "events"),
        limit: Limit::AtMost(1.1),
        scales: false,
    },
    Scenario {
        key: "hot_item_per_second",
        description: "Most SDK updates that one item takes in a second",
        series: series!("" => consumers::hot_item_limit),
        range: (&[20, 1, 200], "instances"),
        limit: Limit::AtLeast(50.0),
        scales: false,
    },
    Scenario {
        key: "sweeper_rows_per_second",
        description: "Average over a backlog, with the pause between sweeps",
        series: series!("" => relays::sweeper_backlog),
        range: (&[300_000, 100_000], "rows"),
        limit: Limit::AtLeast(4000.0),
        scales: true,
    },
    Scenario {
        key: "fifo_aggregate_per_second",
        description: "Events of one aggregate that the relay publishes to a FIFO topic",
        series: series!("" => relays::fifo_aggregate),
        range: (&[1, 10], "events in a commit"),
        limit: Limit::AtLeast(30.0),
        scales: false,
    },
    Scenario {
        key: "fifo_route_unavailable_percent",
        description: "Requests that get status 503, if each emits an event of the same aggregate to a FIFO topic",
        series: series!("" => |size, rate| routes::unavailable_percent(Route::EmitsInOrder, size, rate)),
        range: (&[100, 40], "requests/s"),
        limit: Limit::AtMost(20.0),
        scales: false,
    },
    Scenario {
        key: "timer_late_p99_seconds",
        description: "From due time to outbox, for timers that were set over two minutes ahead",
        series: series!("" => timers::lateness),
        range: (&[1, 200, 2000], "timers/s"),
        limit: Limit::AtMost(10.0),
        scales: false,
    },
    Scenario {
        key: "timers_per_second",
        description: "Timers that are due at once, from their due time until the last one",
        series: series!("" => timers::rate),
        range: (&[100_000, 10_000], "timers"),
        limit: Limit::AtLeast(1000.0),
        scales: false,
    },
    Scenario {
        key: "timer_reads_ratio",
        description: "Requests and index entries of a run beside timers that are not due, to those without them",
        series: series!("" => timers::reads),
        range: (&[1_000_000, 1000], "timers"),
        limit: Limit::AtMost(1.0),
        scales: false,
    },
];

impl Limit {
    /// Returns the figure that counts, from those of each series.
    pub(super) fn worst(self, series: &[Vec<f64>]) -> f64 {
        let all = series.iter().flatten().copied();
        match self {
            Self::AtMost(_) => all.fold(f64::MIN, f64::max),
            Self::AtLeast(_) => all.fold(f64::MAX, f64::min),
            Self::Ratio { .. } => {
                let ratios = series.iter().flat_map(|points| points[1..].iter().map(|figure| figure / points[0]));
                ratios.fold(f64::MAX, f64::min)
            }
        }
    }

    pub(super) fn allows(self, series: &[Vec<f64>]) -> bool {
        match self {
            Self::AtMost(limit) => self.worst(series) <= limit,
            Self::AtLeast(limit) => self.worst(series) >= limit,
            Self::Ratio { at_least, baseline } => self.worst(series) >= at_least && series[0][0] >= baseline,
        }
    }
}

impl fmt::Display for Limit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::AtMost(limit) => write!(f, "≤ {limit}"),
            Self::AtLeast(limit) | Self::Ratio { at_least: limit, .. } => write!(f, "≥ {limit}"),
        }
    }
}
