//! Runs an operator's commands on a system with planted losses, and measures each.

use std::collections::BTreeMap;
use std::process::Stdio;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use serde_json::Value;

use crate::support::fake::FakeAws;
use crate::support::shop::{Loss, Order, Shop};
use crate::support::site::Site;
use crate::support::tables::Usage;
use crate::support::tool::{Run, peak_kb};

const STATUS: &str = "status";
const TRACE_ENTITY: &str = "trace TYPE#ID";
const REPAIR: &str = "the printed repair";
pub(super) const RESTORE: &str = "replay --restore";
/// The commands whose requests must not grow with the tables.
pub(super) const KEYED: [&str; 3] = [STATUS, TRACE_ENTITY, REPAIR];

/// The exit status of an incomplete answer.
const INCOMPLETE: i32 = 3;

pub(super) struct Visit {
    pub(super) shop: Arc<Shop>,
    aws: FakeAws,
    /// The first run of each command.
    pub(super) costs: BTreeMap<&'static str, Cost>,
    pub(super) false_all_clear: usize,
}

pub(super) struct Cost {
    pub(super) requests: usize,
    pub(super) invocations: usize,
    pub(super) tables: BTreeMap<&'static str, Usage>,
    pub(super) peak_kb: usize,
}

impl Visit {
    pub(super) async fn run(events: usize) -> Self {
        println!("\n{:24} requests  invocations  read units  peak MB", format!("{events} kept events"));
        let shop = Shop::new(events);
        let mut visit = Self { aws: shop.serve().await, shop, costs: BTreeMap::new(), false_all_clear: 0 };
        let lost = [Loss::OfOne, Loss::OfAll, Loss::Quarantined].map(|loss| visit.shop.plant(loss));

        visit.measure(STATUS, &["status"]);
        let traces = lost.each_ref().map(|order| visit.ask_terminal(order));
        visit.ask_page(&lost).await;
        visit.reconcile(&lost);
        visit.repair(&lost[0], &traces[0]);
        visit.measure("erase TYPE#ID", &["erase", &lost[0].entity, "--dry-run"]);
        visit.restore();
        visit
    }

    /// Asks about a lost event and its entity, and returns the entity's trace.
    fn ask_terminal(&mut self, Order { event, entity, .. }: &Order) -> Value {
        let mut ask = |name, arguments: &[&str]| {
            let (status, report) = self.measure(name, arguments);
            let blames_id = status != INCOMPLETE && report.to_string().contains("Check the id");
            self.judge(&arguments.join(" "), status == 0 || blames_id);
            report
        };
        ask("reconcile --aggregate", &["reconcile", "--aggregate", entity]);
        ask("trace EVENT", &["trace", event]);
        ask(TRACE_ENTITY, &["trace", entity])
    }

    async fn ask_page(&mut self, lost: &[Order]) {
        let site = Site::open(&self.aws, &["ui"]).await;
        for id in lost.iter().flat_map(|order| [&order.event, &order.id]) {
            let page = site.get(&format!("/trace?event={id}")).await.text().await.unwrap();
            assert!(!page.contains("The request failed"), "{page}");
            // A list of what could not be read can precede the verdict.
            let (_, verdict) = page.rsplit_once("class=\"banner ").unwrap();
            let warns = verdict.starts_with("bad") || verdict.starts_with("warning");
            self.judge(&format!("the page of {id}"), !warns);
        }
        self.record("the page, all stories", peak_kb(&site.process).unwrap());
    }

    /// Searches without a key.
    fn reconcile(&mut self, lost: &[Order]) {
        for (name, arguments, expected) in [
            ("reconcile --event", &["reconcile", "--event", &lost[0].event][..], &lost[..1]),
            ("reconcile", &["reconcile"], lost),
        ] {
            let (status, report) = self.measure(name, arguments);
            let names_all = expected.iter().all(|order| report["differences"].to_string().contains(&order.event));
            self.judge(name, status == 0 || !names_all);
        }
    }

    /// Runs the command that a trace has printed. The last trace also shows that the tool does not warn of everything.
    fn repair(&mut self, order: &Order, trace: &Value) {
        let mut next = trace["next"].as_array().unwrap().iter().filter_map(Value::as_str);
        let printed = next.find(|line| line.starts_with("oncebox replay")).unwrap_or_else(|| panic!("{trace}"));
        let words = printed.split_whitespace().skip(1);
        let arguments = Vec::from_iter(words.map(|word| word.trim_matches('\'')).chain(["--yes"]));
        assert_eq!(self.measure(REPAIR, &arguments).1["published"], 1);

        let (status, repaired) = self.measure(TRACE_ENTITY, &["trace", &order.entity]);
        assert_eq!(status, 0, "{repaired}");
    }

    fn restore(&mut self) {
        self.shop.restore();
        let (_, report) = self.measure(RESTORE, &["replay", "--restore", "--accept-losses", "--yes"]);
        let losses = |kind| report["losses"].as_array().unwrap().iter().filter(|loss| loss["kind"] == kind).count();
        assert!(report["redone"] == 2 && ["request", "write", "event"].map(losses) == [2, 1, 2], "{report}");
    }

    fn judge(&mut self, question: &str, looks_healthy: bool) {
        if looks_healthy {
            println!("FALSE ALL-CLEAR: {question}");
            self.false_all_clear += 1;
        }
    }

    /// Runs a command, and returns its exit status and its JSON.
    fn measure(&mut self, name: &'static str, arguments: &[&str]) -> (i32, Value) {
        let output = tempfile::NamedTempFile::new().unwrap();
        let mut command = self.aws.command(arguments);
        let mut process = command.arg("--json").stdin(Stdio::null()).stdout(output.reopen().unwrap()).spawn().unwrap();
        let mut peak = 0;
        while let Some(so_far) = peak_kb(&process) {
            peak = so_far;
            std::thread::sleep(Duration::from_millis(5));
        }
        let status = process.wait().unwrap();
        assert!(peak > 0, "this check needs Linux, because it reads the tool's memory from /proc");

        self.record(name, peak);
        let report = serde_json::from_reader(output).unwrap_or_else(|_| panic!("{arguments:?} failed: {status}"));
        (status.code().unwrap(), report)
    }

    fn record(&mut self, name: &'static str, peak_kb: usize) {
        let Shop { requests, invocations, tables, .. } = &*self.shop;
        let [requests, invocations] = [requests, invocations].map(|count| count.swap(0, Ordering::Relaxed));
        let tables = tables.take_usage();
        self.costs.entry(name).or_insert_with(|| {
            let units: f64 = tables.values().map(|usage| usage.units).sum();
            println!("{name:24} {requests:8} {invocations:12} {units:11.0} {:8}", peak_kb / 1024);
            Cost { requests, invocations, tables, peak_kb }
        });
    }
}
