//! What an outage of a provider costs, as a table for `docs/figures.md`. The load is not scaled down.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use serde_json::{Map, Value, json};
use tokio::task::spawn_local;
use tokio::time::sleep;

use crate::audit::since_start;
use crate::events::{Fact, Poison};
use crate::handlers::{HEALTHY, WITH_KEY, WITHOUT_KEY};
use crate::lambda;
use crate::page::{FIGURES, write_table};
use crate::plan::{Capacity, Failure, Fault, Plan, Target};
use crate::run::in_virtual_time;
use crate::topology::Subscriber;
use crate::world::{World, lock};

const HEAD: &str = "\
| Key | Difference | Calls that need an operator | Limit | Others finished after |
|---|---|--:|--:|--:|
";
const SUBSCRIBER: Subscriber = Subscriber::Mail;
/// When the outage begins, in seconds.
const START: u64 = 60;
/// How long after the outage everything must have finished, and how long the run waits, in seconds.
const MAX_RECOVERY: u64 = 30 * 60;
const PATIENCE: u64 = 4 * MAX_RECOVERY;
/// The accounts, which are the groups of a FIFO queue.
const ACCOUNTS: u64 = 100;
/// The seconds at the beginning of an outage in which the breakers open.
const ONSET: u64 = 120;
/// How long a call to a healthy provider can wait afterwards, in milliseconds.
const MAX_HEALTHY_WAIT: u64 = 1000;

#[derive(Clone, Copy)]
struct Outage {
    key: &'static str,
    difference: &'static str,
    /// The most calls that may need an operator.
    limit: usize,
    failure: Failure,
    /// The part of the requests that fails.
    share: f64,
    seconds: u64,
    per_second: u64,
    instances: u64,
    is_fifo: bool,
    /// Returns the kind of the call with this number.
    kind: fn(u64) -> &'static str,
    process_lifetime: Option<u64>,
    has_breaker: bool,
}

const USUAL: Outage = Outage {
    key: "hang",
    difference: "none",
    limit: 150,
    failure: Failure::Hangs,
    share: 1.0,
    seconds: 600,
    per_second: 1,
    instances: 20,
    is_fifo: false,
    kind: |_| WITHOUT_KEY,
    process_lifetime: None,
    has_breaker: true,
};
const LONG: Outage = Outage { key: "hang_6_hours", difference: "6 hours", limit: 648, seconds: 6 * 3600, ..USUAL };
const TWO_PROVIDERS: Outage = Outage {
    key: "two_providers",
    difference: "30 calls a second with a key, of which 27 go to a healthy provider",
    limit: 0,
    per_second: 30,
    kind: |number| if number.is_multiple_of(10) { WITH_KEY } else { HEALTHY },
    ..USUAL
};
const PARTIAL: Outage = Outage {
    key: "partial",
    difference: "for an hour, a fifth of the requests get status 500",
    limit: 800,
    failure: Failure::Crashes,
    share: 0.2,
    seconds: 3600,
    ..USUAL
};

const OUTAGES: [Outage; 16] = [
    Outage { key: "no_breaker", difference: "`CIRCUIT_BREAKER=off`", limit: 600, has_breaker: false, ..USUAL },
    USUAL,
    LONG,
    Outage {
        key: "new_processes",
        difference: "6 hours, and Lambda replaces each process after 2 hours",
        limit: 750,
        process_lifetime: Some(2 * 3600),
        ..LONG
    },
    Outage { key: "errors", difference: "refused connections and status 500", failure: Failure::Refuses, ..USUAL },
    Outage { key: "status_500", difference: "only status 500", failure: Failure::Crashes, ..USUAL },
    Outage { key: "tenfold", difference: "10 calls a second", per_second: 10, ..USUAL },
    Outage { key: "fifo", difference: "a FIFO queue with 100 groups", is_fifo: true, ..USUAL },
    Outage { key: "fifo_6_hours", difference: "the same for 6 hours", is_fifo: true, ..LONG },
    Outage { key: "one_instance", difference: "1 instance", limit: 15, instances: 1, ..USUAL },
    Outage { key: "many_instances", difference: "200 instances", limit: 600, instances: 200, ..USUAL },
    Outage { key: "with_key", difference: "calls with a key", limit: 0, kind: |_| WITH_KEY, ..USUAL },
    TWO_PROVIDERS,
    Outage {
        key: "two_without_breaker",
        difference: "the same with `CIRCUIT_BREAKER=off`",
        has_breaker: false,
        ..TWO_PROVIDERS
    },
    PARTIAL,
    Outage {
        key: "partial_tenfold",
        difference: "the same with 10 calls a second",
        limit: 7500,
        per_second: 10,
        ..PARTIAL
    },
];

/// What an outage of a provider has cost.
#[derive(Debug)]
pub struct OutageCost {
    /// The calls to the provider that were due during the outage.
    pub calls: usize,
    /// Those in quarantine.
    pub need_operator: usize,
    /// Seconds from the end of the outage until the queue was empty.
    pub recovery: u64,
    /// The longest wait of a call that the provider would answer, in milliseconds, while the breakers open and afterwards.
    pub healthy_waits: Option<[u64; 2]>,
    /// Events that are neither applied nor unknown, or whose call or effect happened twice or out of order.
    pub errors: usize,
}

/// Simulates each outage, writes the table into `docs/figures.md`, and prints the figures as a line of
/// JSON. Returns whether all are within their limits.
///
/// # Errors
/// Returns an error if the file cannot be written.
pub fn write_provider_table() -> io::Result<bool> {
    let runs = OUTAGES.map(|outage| std::thread::spawn(move || outage.measure()));
    let (mut table, mut figures, mut is_good) = (HEAD.to_owned(), Map::new(), true);
    for (outage, run) in OUTAGES.iter().zip(runs) {
        let (Outage { key, difference, limit, .. }, cost) = (outage, run.join().unwrap());
        let OutageCost { calls, need_operator, recovery, healthy_waits, errors } = cost;
        let delays_healthy = outage.has_breaker && healthy_waits.is_some_and(|[_, later]| later > MAX_HEALTHY_WAIT);
        if need_operator > *limit || recovery > MAX_RECOVERY || delays_healthy || errors > 0 {
            eprintln!("{key} FAILS: {cost:?}");
            is_good = false;
        }
        let minutes = recovery.div_ceil(60);
        table += &format!("| `{key}` | {difference} | {need_operator} of {calls} | {limit} | {minutes} min");
        figures.insert(format!("{key}_need_operator"), json!(need_operator));
        figures.insert(format!("{key}_recovery_minutes"), json!(minutes));
        if let Some([onset, later]) = healthy_waits {
            table += &format!("; the healthy waited at most {onset} ms in the first two minutes, then {later} ms");
            figures.insert(format!("{key}_healthy_wait_ms"), json!([onset, later]));
        }
        table += " |\n";
    }
    write_table(FIGURES, "provider outages", &table)?;
    println!("{}", Value::from(figures));
    Ok(is_good)
}

/// Simulates the outage with this key, if there is one.
#[must_use]
pub fn provider_outage(key: &str) -> Option<OutageCost> {
    OUTAGES.iter().find(|outage| outage.key == key).map(Outage::measure)
}

impl Outage {
    fn measure(&self) -> OutageCost {
        in_virtual_time(1, async {
            let end = START + self.seconds;
            let world = Arc::new(World::new(self.plan(end), None, false));
            spawn_local(lambda::consume(Arc::clone(&world), SUBSCRIBER));
            let sent = self.send(&world, end).await;
            while !world.queue(SUBSCRIBER).is_empty() && world.now() / 1000 < end + PATIENCE {
                sleep(Duration::from_secs(1)).await;
            }
            self.audit(&world, sent, (world.now() / 1000).saturating_sub(end))
        })
    }

    fn plan(&self, end: u64) -> Plan {
        Plan {
            capacity: Some(Capacity { instances: self.instances, batch_size: 10 }),
            other_queues: self.is_fifo.then_some(SUBSCRIBER).into_iter().collect(),
            uses_all_instances: true,
            process_lifetime: self.process_lifetime,
            is_breaker_off: !self.has_breaker,
            faults: vec![Fault {
                target: Target::Provider,
                failure: self.failure,
                from: START,
                until: end,
                share: self.share,
            }],
            ..Plan::default()
        }
    }

    /// Sends events until the second `end`, and returns the time of each by its name.
    async fn send(&self, world: &World, end: u64) -> BTreeMap<String, u64> {
        let mut sent = BTreeMap::new();
        for number in 0..end * self.per_second {
            let sent_at = number * 1000 / self.per_second;
            sleep(Duration::from_millis(sent_at.saturating_sub(world.now()))).await;
            let account = format!("{}{}", (self.kind)(number), number % ACCOUNTS);
            let fact = Fact { name: format!("{account}-o{number}"), account, cents: 100, poison: Poison::None };
            let body = json!({
                "specversion": "1.0", "id": fact.name, "source": "/sim", "type": "OrderPlaced", "subject": fact.account,
                "data": fact,
            });
            world.queue(SUBSCRIBER).send(&body.to_string().into(), &fact.account, &fact.name, sent_at);
            sent.insert(fact.name, sent_at);
        }
        sent
    }

    fn audit(&self, world: &World, mut open: BTreeMap<String, u64>, recovery: u64) -> OutageCost {
        let calls = open.iter().filter(|(name, at)| **at >= START * 1000 && !name.starts_with(HEALTHY)).count();
        let mut errors = lock(&world.provider).calls.values().filter(|times| **times > 1).count();
        let (mut healthy_waits, mut latest) = (None::<[u64; 2]>, BTreeMap::new());
        for record in world.tables.stream("effects") {
            let name = record.new_image.unwrap()["fact"].as_s().unwrap().clone();
            let Some(sent_at) = open.remove(&name) else {
                errors += 1;
                continue;
            };
            let previous = latest.insert(name.split_once('-').unwrap().0.to_owned(), sent_at);
            errors += usize::from(self.is_fifo && previous > Some(sent_at));
            if name.starts_with(HEALTHY) || self.share < 1.0 {
                let longest = &mut healthy_waits.get_or_insert_default()[usize::from(sent_at / 1000 >= START + ONSET)];
                *longest = (*longest).max(since_start(world, record.written_at) - sent_at);
            }
        }
        let quarantine = world.tables.items("quarantine");
        let need_operator = quarantine.iter().filter(|row| row["reason"].as_s().unwrap() == "unknown").count();
        errors += open.len().abs_diff(need_operator);
        OutageCost { calls, need_operator, recovery, healthy_waits, errors }
    }
}
