//! The newest release and today's library fire and apply the timers of `emit_at`.
//!
//! `test_stored.py` compiles this file, with that release as the crates `released` and `released_testing`.

use std::sync::Arc;
use std::time::Duration;

use oncebox::dynamodb::Item;
use oncebox::outbox::{Format, Outbox, Transaction};
use oncebox_testing::{MemoryStore, database};
use serde_json::Value;

const TABLES: [&str; 4] = ["timers", "outbox", "inbox", "days"];
type Tables = [Vec<Item>; 4];

#[derive(serde::Serialize, serde::Deserialize)]
struct DayEnded {
    id: u8,
}
oncebox::event!(DayEnded = "DayEnded", aggregate "Day", id id);

/// Lets one version fire what is due, and then apply every event in the outbox if `applies`.
macro_rules! turn {
    ($library:ident, $kit:ident, $tables:expr, $applies:expr) => {{
        use $library::prelude::*;

        let memory = $kit::MemoryStore::new().table("timers", ["pk", "sk"]).table("days", ["id"]);
        for (table, rows) in TABLES.into_iter().zip($tables) {
            rows.into_iter().for_each(|row| memory.put_item(table, row));
        }
        let database = $kit::database(memory.clone());
        let deadline = || $library::time::Deadline::after(database.now(), Duration::from_secs(60));
        let publisher = Arc::new($kit::MemoryPublisher::default());
        let sweeper = $library::relay::Sweeper::new(database.clone(), publisher, "outbox", Default::default());
        sweeper.fire_timers("timers").format($library::outbox::Format::V10).sweep(deadline()).await.unwrap();

        let close = async |_: Message<Value>| {
            Ok::<_, HandlerError>(Effects::new().apply(Table::new("days", ["id"]).item("all").add("n", 1).or_create()))
        };
        let consumer = $library::consumer::Consumer::new("days", database.clone()).inbox("inbox").timers("timers");
        let consumer = consumer.on_type("DayEnded", close).build().unwrap();
        for row in memory.items("outbox").iter().filter(|_| $applies) {
            let batch = $kit::SqsBatch::standard("days").record("m", row["body"].as_s().unwrap()).to_json();
            assert!(!consumer.process(&batch, deadline()).await.unwrap()[0].is_retried());
        }
        TABLES.map(|table| memory.items(table))
    }};
}

async fn turn(is_release: bool, tables: Tables, applies: bool) -> Tables {
    if is_release {
        turn!(released, released_testing, tables, applies)
    } else {
        turn!(oncebox, oncebox_testing, tables, applies)
    }
}

#[tokio::test(start_paused = true)]
async fn two_equal_timers_take_effect_once_each_whichever_version_fires_and_applies_them() {
    for (release_fires, release_applies) in [(true, true), (true, false), (false, true)] {
        let memory = MemoryStore::new().table("timers", ["pk", "sk"]).table("days", ["id"]);
        let outbox = Outbox::new(database(memory.clone()), "outbox", "/test").timers("timers").format(Format::V10);
        let add = |all: Transaction| all.emit_at(Duration::from_secs(5), DayEnded { id: 1 });
        outbox.commit(add(add(Transaction::new()))).await.unwrap();

        let fired = turn(release_fires, TABLES.map(|table| memory.items(table)), false).await;
        let applied = turn(release_applies, fired, true).await;
        let [_, outbox, _, days] = turn(!release_applies, applied, true).await;
        assert_eq!((outbox.len(), days[0]["n"].as_n().unwrap().as_str()), (2, "2"));
    }
}
