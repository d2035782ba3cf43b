//! A system that writes what format 10 adds to timers: fired rows, the mark of a claim, and the receipt of a cancelled event.

use std::future::ready;
use std::sync::Arc;
use std::time::Duration;

use oncebox::consumer::{Consumer, Verdict};
use oncebox::dynamodb::Database;
use oncebox::event::Envelope;
use oncebox::operations::AppliedEvent;
use oncebox::outbox::{Format, Routes};
use oncebox::prelude::*;
use oncebox::relay::Sweeper;
use oncebox::time::Deadline;
use oncebox_testing::{MemoryPublisher, MemoryStore, SqsBatch, database};
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::scenarios::Tables;

const TABLES: [&str; 4] = ["timers", "outbox", "inbox", "renewals"];
/// Each names what happens to the timer of the plan with this id.
const PLANS: [&str; 4] = ["claimed", "dropped", "open", "cancelled later"];

#[derive(Serialize, Deserialize)]
struct RenewalDue {
    plan: String,
}
oncebox::event!(RenewalDue = "RenewalDue", aggregate "Plan", id plan);

struct System {
    memory: MemoryStore,
    database: Database,
}

impl System {
    fn new() -> Self {
        let memory = MemoryStore::new().table("timers", ["pk", "sk"]).table("renewals", ["consumer", "plan"]);
        Self { database: database(memory.clone()), memory }
    }

    fn deadline(&self) -> Deadline {
        Deadline::after(self.database.now(), Duration::from_secs(30))
    }

    async fn commit(&self, transaction: Transaction) {
        let outbox = Outbox::new(self.database.clone(), "outbox", "/plans").timers("timers").format(Format::V10);
        outbox.commit(transaction).await.unwrap();
    }

    async fn cancel(&self, plan: &str) {
        self.commit(Transaction::new().cancel::<RenewalDue>(plan, "renewal")).await;
    }

    fn event(&self, plan: &str) -> String {
        let rows = self.memory.items("outbox");
        let row = rows.iter().find(|row| *row["pk"].as_s().unwrap() == format!("Plan#{plan}"));
        row.unwrap()["body"].as_s().unwrap().clone()
    }

    async fn deliver(&self, name: &'static str, plan: &str) -> Verdict {
        let renew = move |event: Message<RenewalDue>| {
            let renewal = json!({"consumer": name, "plan": event.plan});
            ready(Ok(Effects::new().apply(Table::new("renewals", ["consumer", "plan"]).insert(renewal))))
        };
        let consumer = Consumer::new(name, self.database.clone()).inbox("inbox").timers("timers").on(renew);
        let batch = SqsBatch::standard(name).record("m-1", &self.event(plan)).to_json();
        consumer.build().unwrap().process(&batch, self.deadline()).await.unwrap().remove(0).verdict
    }
}

pub(crate) async fn write() -> Tables {
    let system = System::new();
    for plan in PLANS {
        let event = RenewalDue { plan: plan.to_owned() };
        system.commit(Transaction::new().schedule("renewal", Duration::from_secs(5), event)).await;
    }
    let publisher = Arc::new(MemoryPublisher::default());
    let sweeper = Sweeper::new(system.database.clone(), publisher, "outbox", Routes::default()).format(Format::V10);
    sweeper.fire_timers("timers").sweep(system.deadline()).await.unwrap();

    assert_eq!(system.deliver("billing", "claimed").await, Verdict::Applied);
    system.cancel("claimed").await;
    system.cancel("dropped").await;
    assert_eq!(system.deliver("billing", "dropped").await, Verdict::Cancelled);
    TABLES.map(|table| (table, system.memory.items(table))).into()
}

pub(crate) async fn open(tables: Tables) {
    let system = System::new();
    for table in TABLES {
        tables[table].iter().for_each(|row| system.memory.put_item(table, row.clone()));
    }
    let dropped = Envelope::parse(&system.event("dropped")).unwrap().key();
    assert!(AppliedEvent::find(&system.database, "inbox", "billing", &dropped).await.unwrap().unwrap().is_cancelled);

    system.cancel("cancelled later").await;
    let expected = [Verdict::Applied, Verdict::Cancelled, Verdict::Applied, Verdict::Cancelled];
    for (plan, verdict) in PLANS.into_iter().zip(expected) {
        assert_eq!(system.deliver("mail", plan).await, verdict, "{plan}");
    }
    assert_eq!(system.memory.items("renewals").len(), 3);
}
