//! Single writes with random copies, orders and faults.

use std::collections::HashMap;

use oncebox::consumer::Consumer;
use oncebox_testing::{Fault, MemoryStore, Operation, PausedClock, ScriptedStore, SqsBatch, database};

use super::existing_items::{Effect, event_json, if_newer, next, once};

const RUNS: u64 = 250;

/// Delivers each event at least once until none is retried, and returns the table and the verdicts of each event.
async fn deliver(effect: Effect, events: &[(String, String)]) -> (MemoryStore, HashMap<String, Vec<&'static str>>) {
    let memory = MemoryStore::new().table("things", ["id"]);
    let store = ScriptedStore::new(memory.clone());
    for _ in 0..fastrand::usize(..6) {
        let faults = [Fault::Pass, Fault::ResponseLost, Fault::RequestLost, Fault::Throttled];
        let operation = if fastrand::bool() { Operation::Put } else { Operation::Update };
        store.on(operation, fastrand::choice(faults).unwrap());
    }
    let builder = Consumer::new("things", database(store)).ignore(["Ignored"]).concurrency(fastrand::usize(1..10));
    let (consumer, clock) = (effect(builder).build().unwrap(), PausedClock::start());
    // With little time, a lost response can stay lost.
    let timeout = if fastrand::bool() { 230 } else { 10_000 };

    let mut queue: Vec<&(String, String)> = events.iter().collect();
    queue.extend(events.iter().filter(|_| fastrand::bool()));
    let mut verdicts: HashMap<String, Vec<&'static str>> = HashMap::new();
    for round in 0.. {
        assert!(round < 500, "the queue does not become empty: {queue:?}");
        if queue.is_empty() {
            break;
        }
        fastrand::shuffle(&mut queue);
        let batch = queue.split_off(queue.len().saturating_sub(fastrand::usize(1..6)));
        let event = batch.iter().fold(SqsBatch::standard("q"), |event, (id, body)| event.record(id, body)).to_json();
        let results = consumer.process(&event, clock.deadline_in(timeout)).await.unwrap();
        for (sent, result) in batch.into_iter().zip(results) {
            verdicts.entry(sent.0.clone()).or_default().push(result.verdict.name());
            if matches!(result.verdict.name(), "transient" | "not_started") {
                queue.push(sent);
            }
        }
    }
    (memory, verdicts)
}

/// Returns a number attribute after each write of the item `t`.
fn history(memory: &MemoryStore, name: &str) -> Vec<u64> {
    let items = memory.stream("things").into_iter().filter_map(|record| record.new_image);
    items.map(|item| item.get(name).map_or(0, |value| value.as_n().unwrap().parse().unwrap())).collect()
}

fn sequence(types: [&str; 4]) -> Vec<(String, String)> {
    let events = (1..).zip(types);
    events
        .map(|(number, event_type)| (number.to_string(), event_json("t", &number.to_string(), event_type, number)))
        .collect()
}

#[tokio::test(start_paused = true)]
async fn if_newer_ends_with_the_newest_event() {
    for seed in 0..RUNS {
        fastrand::seed(seed);
        let (memory, verdicts) = deliver(if_newer, &sequence(["Changed"; 4])).await;
        let versions = history(&memory, "version");
        assert!(versions.is_sorted_by(|one, next| one < next) && versions.ends_with(&[4]), "seed {seed}: {versions:?}");
        assert!(!verdicts.values().flatten().any(|verdict| *verdict == "permanent"), "seed {seed}: {verdicts:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn next_applies_each_event_once_and_in_order() {
    for seed in 0..RUNS {
        fastrand::seed(seed);
        let (memory, verdicts) = deliver(next, &sequence(["Changed", "Ignored", "Changed", "Changed"])).await;
        assert_eq!(history(&memory, "version"), [1, 2, 3, 4], "seed {seed}");
        assert_eq!(history(&memory, "amount"), [10, 10, 40, 80], "seed {seed}");
        assert!(!verdicts.values().flatten().any(|verdict| *verdict == "permanent"), "seed {seed}: {verdicts:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn one_of_several_events_inserts_the_item() {
    for seed in 0..RUNS {
        fastrand::seed(seed);
        let (memory, verdicts) = deliver(once, &sequence(["Changed"; 4])).await;
        let [amount] = history(&memory, "amount")[..] else { panic!("seed {seed}: more than one write") };
        for (id, verdicts) in verdicts {
            let is_inserted = id == (amount / 10).to_string();
            let other = if is_inserted { "permanent" } else { "applied" };
            assert!(
                !verdicts.contains(&other) && (is_inserted || !verdicts.contains(&"duplicate")),
                "seed {seed}: {verdicts:?}"
            );
        }
    }
}
