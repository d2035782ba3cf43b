//! Format 7 after a rollback: today's library discards events finally, and the last release without final discards gets their copies.
//!
//! `test_stored.py` compiles this file twice: as the library `released` against that release, and as a test against today's libraries.

use std::collections::BTreeMap;
use std::future::ready;
use std::sync::Arc;
use std::time::Duration;

use lambda_runtime::{Context, LambdaEvent, Service};
use oncebox::consumer::Consumer;
use oncebox::dynamodb::{Database, Item};
use oncebox::effect::{Change, Insert, Upsert};
use oncebox::http::{HttpCall, OnUnknown, Provider, Request};
use oncebox::inbox::InboxTable;
use oncebox::prelude::*;
use oncebox::restore::{self, Answers, Consumers, Restore};
use oncebox::time::Deadline;
use oncebox_testing::{MemoryStore, ProviderResult, ScriptedTransport, SqsBatch, database, item, number, text};
use serde_json::{Value, json};

pub type Tables = BTreeMap<&'static str, Vec<Item>>;

const MINUTE: Duration = Duration::from_secs(60);
/// The clock of both versions starts at 08:00.
const RESTORED: &str = "2027-01-15T09:00:00Z";

pub struct System {
    memory: MemoryStore,
    database: Database,
    transport: Arc<ScriptedTransport>,
    inbox: InboxTable,
    /// Whether the handlers refuse every event.
    pub is_broken: bool,
    /// The time of the backup, during a restore.
    pub backup: Option<&'static str>,
}

/// An id begins with the type of its event, which is named after its effect.
fn body(id: &str) -> String {
    json!({
        "specversion": "1.0", "id": id, "source": "/shop", "type": id.split('-').next(), "time": "2027-01-15T06:00:00Z",
        "aggregatetype": "Refund", "subject": id, "data": {},
    })
    .to_string()
}

fn key(id: &str) -> Item {
    item([("id", text(id))])
}

impl Consumers for System {
    type Error = String;

    async fn ask(&self, _: &str, request: &restore::Request) -> Answers {
        self.consumer().answer_restore(request, self.deadline()).await
    }
}

impl System {
    /// With a layout, the inbox has the keys of a user's table.
    pub fn new(layout: Option<&str>, tables: Tables) -> Self {
        let (mut memory, mut inbox) = (MemoryStore::new().table("refunds", ["id"]), InboxTable::new("inbox"));
        if let Some(layout) = layout {
            memory = memory.table("inbox", ["PK", "SK"]);
            inbox = inbox.keys("PK", "SK").layout(layout.parse().unwrap());
        }
        memory.put_item("refunds", key("total"));
        for (table, rows) in tables {
            rows.into_iter().for_each(|row| memory.put_item(table, row));
        }
        let transport = Arc::new(ScriptedTransport::default());
        transport.on_send(ProviderResult::ResponseLost);
        Self { database: database(memory.clone()), memory, transport, inbox, is_broken: false, backup: None }
    }

    pub fn tables(&self) -> Tables {
        ["inbox", "pending-calls", "quarantine", "refunds"].map(|table| (table, self.memory.items(table))).into()
    }

    pub fn calls(&self) -> usize {
        self.transport.requests().len()
    }

    pub async fn deliver(&self, id: &str, receives: u32) -> &'static str {
        let now = self.database.now();
        let batch = SqsBatch::standard("shop").record(&format!("{id}-{now}"), &body(id));
        let batch = batch.sent_at(now).receive_count(receives).to_json();
        self.consumer().process(&batch, self.deadline()).await.unwrap()[0].verdict.name()
    }

    /// Invokes the function as Lambda does.
    pub async fn invoke(&self, event: &Value) -> Result<Value, String> {
        let event = LambdaEvent::new(serde_json::value::to_raw_value(event).unwrap(), Context::default());
        let response = self.consumer().into_service().call(event).await;
        response.map(|response| json!(response)).map_err(|error| format!("{error:?}"))
    }

    /// Does what `oncebox replay --restore` does, and returns the events that it has taken for lost.
    pub async fn redo(&self, ids: &[&str]) -> Vec<String> {
        let mut restore = Restore::default();
        restore.find(self, ("shop", false), ids.iter().map(|id| json!(body(id)))).await.unwrap();
        let lost = restore.forecast().iter().map(|event| event.answer.id.clone()).collect();
        assert!(restore.run(self, |_| None).await.unwrap().is_empty());
        lost
    }

    fn deadline(&self) -> Deadline {
        Deadline::after(self.database.now(), MINUTE)
    }

    fn consumer(&self) -> Consumer {
        let is_broken = self.is_broken;
        macro_rules! handler {
            ($effect:expr) => {
                move |event: Message<Value>| {
                    ready(if is_broken { Err(HandlerError::permanent("broken")) } else { Ok($effect(event.id())) })
                }
            };
        }
        let add = |id: &str| Effects::new().apply(Table::new("refunds", ["id"]).item(id).add("n", 1));
        let mut builder = Consumer::new("shop", self.database.clone())
            .inbox_in(self.inbox.clone())
            .quarantine("quarantine")
            .http(Provider::new("pending-calls", "https://bank.example", self.transport.clone()).unwrap())
            .on_type("Effects", handler!(add))
            .on_type("Change", handler!(|_| Change::once("refunds", key("total")).add("n", number(1))))
            .on_type("Insert", handler!(|id| Insert::once("refunds", ["id"], key(id))))
            .on_type("Upsert", handler!(|id| Upsert::if_newer("refunds", key(id), 1).set("n", number(1))))
            .on_type("Call", handler!(|_| HttpCall::not_idempotent(Request::post("/refunds"), OnUnknown::Quarantine)));
        if let Some(backup) = self.backup {
            builder = builder.restore_span(backup.parse().unwrap(), RESTORED.parse().unwrap());
        }
        builder.build().unwrap()
    }
}

#[cfg(test)]
mod tests {
    use oncebox::operations::{Quarantine, final_discard};
    use tokio::time::advance;

    use super::*;

    const LAYOUTS: [Option<&str>; 5] = [None, Some("plain"), Some("prefixed"), Some("both"), Some("spread")];
    /// The first has sent its call, and the handlers have refused the others.
    const QUARANTINED: [&str; 6] = ["Call-sent", "Call", "Effects", "Change", "Insert", "Upsert"];
    const APPLIED: &str = "Effects-applied";

    /// Returns today's system at 08:10, and the request for each message in its quarantine.
    async fn quarantined(layout: Option<&str>) -> (System, Vec<Value>) {
        let mut today = System::new(layout, Tables::new());
        assert_eq!(today.deliver(QUARANTINED[0], 1).await, "unknown");
        today.is_broken = true;
        for id in &QUARANTINED[1..] {
            assert_eq!(today.deliver(id, 1).await, "permanent");
        }
        today.is_broken = false;
        advance(10 * MINUTE).await;

        let (quarantine, mut requests) = (Quarantine::new(today.database.clone(), "quarantine"), Vec::new());
        for id in QUARANTINED {
            let entries = quarantine.find("shop", &format!("/shop#{id}")).await.unwrap();
            let entry = quarantine.load(&entries[0].key).await.unwrap().unwrap();
            requests.push(json!(final_discard::Request::commit(&entry.message).unwrap()));
        }
        (today, requests)
    }

    /// Returns the tables after the discards at 08:10, and an ordinary commit at 08:20.
    async fn discarded(layout: Option<&str>) -> Tables {
        let (today, requests) = quarantined(layout).await;
        for request in requests {
            let answer = today.invoke(&request).await.unwrap();
            assert!(answer.get("Ok").is_some(), "{answer}");
        }
        advance(10 * MINUTE).await;
        assert_eq!(today.deliver(APPLIED, 1).await, "applied");
        today.tables()
    }

    async fn roll_back(layout: Option<&str>, tables: Tables) -> released::System {
        let release = released::System::new(layout, tables);
        advance(120 * MINUTE).await;
        release
    }

    async fn assert_duplicates(release: &mut released::System) {
        let before = release.tables();
        for (is_broken, receives) in [(true, 1), (false, 1), (false, 2)] {
            release.is_broken = is_broken;
            for id in QUARANTINED {
                assert_eq!(release.deliver(id, receives).await, "duplicate", "{id}");
                let answer = release.invoke(&json!({ "dry_run": [body(id)] })).await.unwrap();
                assert_eq!(answer, json!({ "dry_run": [{ "verdict": "duplicate" }] }), "{id}");
            }
        }
        assert_eq!((release.tables(), release.calls()), (before, 0));
    }

    #[tokio::test(start_paused = true)]
    async fn the_release_takes_each_copy_for_a_duplicate() {
        for layout in LAYOUTS {
            assert_duplicates(&mut roll_back(layout, discarded(layout).await).await).await;
        }
    }

    #[tokio::test(start_paused = true)]
    async fn the_release_redoes_no_discarded_event_after_a_restore() {
        for layout in LAYOUTS {
            // The discards are within the span, or at its edge.
            for backup in ["2027-01-15T07:00:00Z", "2027-01-15T08:10:00Z"] {
                let mut tables = discarded(layout).await;
                let lost = tables.remove("refunds").unwrap();
                let mut release = roll_back(layout, tables).await;
                release.backup = Some(backup);

                assert_duplicates(&mut release).await;
                assert_eq!(release.redo(&[&QUARANTINED[..], &[APPLIED]].concat()).await, [APPLIED]);
                assert_eq!((&release.tables()["refunds"], release.calls()), (&lost, 0));
            }
        }
    }

    #[tokio::test(start_paused = true)]
    async fn the_release_fails_on_the_request_and_does_nothing() {
        let (today, requests) = quarantined(None).await;
        let release = roll_back(None, today.tables()).await;
        for request in requests {
            assert!(release.invoke(&request).await.unwrap_err().starts_with("NotABatch"));
        }
        assert_eq!((release.tables(), release.calls()), (today.tables(), 0));

        // Without the rows, the release does act on the copies.
        for id in &QUARANTINED[2..] {
            assert_eq!(release.deliver(id, 1).await, "applied", "{id}");
        }
        assert_eq!((release.deliver("Call", 1).await, release.calls()), ("unknown", 1));
    }
}
