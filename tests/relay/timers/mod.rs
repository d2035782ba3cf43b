//! Timers, from the commit that schedules them to the effect of their event.

mod cancels;
mod claims;
mod consumers;
mod durations;
mod firing;
mod format;
mod once;
mod operations;
mod producers;
mod slow_repeating;

use std::sync::Arc;
use std::time::Duration;

use oncebox::dynamodb::{Database, Item};
use oncebox::event::{Emit, Envelope};
use oncebox::operations::Timers;
use oncebox::outbox::{Due, Format, Outbox, Routes, Transaction};
use oncebox::relay::{Sweeper, Swept};
use oncebox::time::Deadline;
use oncebox_testing::{MemoryPublisher, MemoryStore, ScriptedStore, database};
use serde::{Deserialize, Serialize};

const SECOND: Duration = Duration::from_secs(1);
const MINUTE: Duration = Duration::from_secs(60);
const DAY: Duration = Duration::from_secs(24 * 3600);

#[derive(Debug, Clone, Serialize, Deserialize)]
struct HoldEnded {
    hold: String,
    note: String,
}
oncebox::event!(HoldEnded = "HoldEnded", aggregate "Hold", id hold);

fn ended(hold: impl ToString, note: &str) -> HoldEnded {
    HoldEnded { hold: hold.to_string(), note: note.to_owned() }
}

fn unpaid(due: impl Into<Due>, event: impl Into<Emit>) -> Transaction {
    Transaction::new().schedule("unpaid", due, event)
}

fn event_of(row: &Item) -> Envelope {
    Envelope::parse(row["body"].as_s().unwrap()).unwrap()
}

/// Returns the body of a fired event as it was while its timer waited.
fn before_firing(body: &str) -> String {
    let event = Envelope::parse(body).unwrap();
    let timer = serde_json::to_string(event.extensions.get("firedtimer").unwrap()).unwrap();
    body.replace(&format!(r#""firedtimer":{timer},"#), "")
}

#[derive(Clone)]
struct World {
    memory: MemoryStore,
    store: ScriptedStore,
    database: Database,
}

impl World {
    fn new() -> Self {
        let memory = MemoryStore::new().table("timers", ["pk", "sk"]);
        let store = ScriptedStore::new(memory.clone());
        Self { memory, database: database(store.clone()), store }
    }

    fn outbox(&self) -> Outbox {
        Outbox::new(self.database.clone(), "outbox", "/test").inbox("inbox").timers("timers").format(Format::V10)
    }

    async fn commit(&self, transaction: Transaction) {
        self.outbox().commit(transaction).await.unwrap();
    }

    fn deadline(&self) -> Deadline {
        Deadline::after(self.database.now(), 2 * MINUTE)
    }

    fn firing(&self) -> Sweeper {
        firing_on(self.database.clone())
    }

    async fn run(&self) -> Swept {
        self.firing().sweep(self.deadline()).await.unwrap()
    }

    fn timers(&self) -> Timers {
        Timers::new(self.database.clone(), "timers")
    }

    fn waiting(&self) -> usize {
        self.memory.items("timers").iter().filter(|row| !row.contains_key("expires_at")).count()
    }

    /// Returns the notes of the events in the outbox.
    fn fired(&self) -> Vec<String> {
        let note = |row| serde_json::from_str::<HoldEnded>(event_of(row).data.get()).unwrap().note;
        self.memory.items("outbox").iter().map(note).collect()
    }
}

fn firing_on(database: Database) -> Sweeper {
    Sweeper::new(database, Arc::new(MemoryPublisher::default()), "outbox", Routes::default())
        .fire_timers("timers")
        .format(Format::V10)
}
