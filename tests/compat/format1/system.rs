//! The stored rows in their tables, and the consumers that wrote them, with today's library.

use std::sync::LazyLock;
use std::time::Duration;

use aws_sdk_dynamodb::types::Put;
use oncebox::consumer::{Builder, Consumer, HandlerError, Verdict};
use oncebox::dynamodb::{Database, DynamoStore, Item, Store};
use oncebox::effect::Effects;
use oncebox::event::Message;
use oncebox::operations::{Entry, Quarantine};
use oncebox::time::Deadline;
use oncebox_testing::{MemoryStore, ScriptedStore, SqsBatch, database};
use oncebox_tests::{Paid, TableSpec, create_table, dynamo_client};
use serde_json::Value;

pub(crate) static STORED: LazyLock<Value> =
    LazyLock::new(|| serde_json::from_str(include_str!("stored.json")).unwrap());

/// Returns the body of the message about this account.
pub(crate) fn message(account: &str) -> &'static str {
    STORED["messages"][account].as_str().unwrap()
}

/// Returns a message with the same id and other data.
pub(crate) fn with_other_data(account: &str) -> String {
    message(account).replace(r#"{"account""#, r#"{"cents":1,"account""#)
}

pub(crate) struct System {
    pub(crate) store: ScriptedStore,
    pub(crate) database: Database,
}

impl System {
    pub(crate) async fn in_memory() -> Self {
        let store = MemoryStore::new().table("inbox", ["pk", "sk"]).table("remote", ["pk", "sk"]);
        let store = store.table("new-inbox", ["pk"]).table("app", ["PK", "SK"]);
        Self::load(store.table("ledger", ["account"]).table("status", ["account"])).await
    }

    pub(crate) async fn on_emulator(endpoint: &str) -> Self {
        let client = dynamo_client(endpoint, "test");
        for (name, rows) in STORED["tables"].as_object().unwrap() {
            let (partition_key, sort_key) =
                if rows[0]["pk"].is_null() { ("account", None) } else { ("pk", Some("sk")) };
            create_table(&client, TableSpec { name, partition_key, sort_key, index: None }).await.unwrap();
        }
        Self::load(DynamoStore::new(client)).await
    }

    async fn load(store: impl Store) -> Self {
        for (table, rows) in STORED["tables"].as_object().unwrap() {
            for row in serde_json::from_str::<Vec<serde_dynamo::Item>>(&rows.to_string()).unwrap() {
                store.put(Put::builder().table_name(table).set_item(Some(row.into())).build().unwrap()).await.unwrap();
            }
        }
        let store = ScriptedStore::new(store);
        Self { database: database(store.clone()), store }
    }

    pub(crate) fn consumer(&self, name: &str) -> Builder {
        Consumer::new(name, self.database.clone()).quarantine("quarantine")
    }

    pub(crate) fn billing(&self) -> Builder {
        self.consumer("billing").inbox("inbox").on(|_: Message<Paid>| async { Ok::<_, HandlerError>(Effects::new()) })
    }

    pub(crate) fn deadline(&self) -> Deadline {
        Deadline::after(self.database.now(), Duration::from_secs(300))
    }

    /// Delivers a message to a new instance of the consumer, which does not know the format of its tables yet.
    pub(crate) async fn deliver(&self, consumer: Builder, body: &str) -> Verdict {
        let batch = SqsBatch::standard("queue").record("m-1", body).to_json();
        consumer.build().unwrap().process(&batch, self.deadline()).await.unwrap().remove(0).verdict
    }

    pub(crate) async fn dry_run(&self, consumer: Builder, body: &str) -> Verdict {
        consumer.build().unwrap().dry_run([body], self.deadline()).await.remove(0)
    }

    pub(crate) async fn rows(&self, table: &str) -> Vec<Item> {
        self.store.scan(table, None, None).await.unwrap().items
    }

    pub(crate) fn quarantine(&self) -> Quarantine {
        Quarantine::new(self.database.clone(), "quarantine")
    }

    /// Finds the message about this account in quarantine, by today's key of its event.
    pub(crate) async fn quarantined(&self, owner: &str, account: &str) -> Option<Entry> {
        let summary = self.quarantine().find(owner, &event_key(account)).await.unwrap().pop()?;
        self.quarantine().load(&summary.key).await.unwrap()
    }
}

pub(crate) fn event_key(account: &str) -> String {
    oncebox::event::Envelope::parse(message(account)).unwrap().key()
}
