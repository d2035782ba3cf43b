//! Tables that several versions of several consumers use in turn.

use std::time::Duration;

use oncebox::consumer::{Builder, Consumer, Verdict};
use oncebox::dynamodb::{Database, Item};
use oncebox::outbox::Outbox;
use oncebox::time::Deadline;
use oncebox_testing::{MemoryStore, ScriptedStore, SqsBatch, database, item, number, text};
use serde_json::json;

pub(crate) struct System {
    pub(crate) memory: MemoryStore,
    pub(crate) store: ScriptedStore,
    database: Database,
}

/// The key of the only account.
pub(crate) fn key() -> Item {
    item([("id", text("a"))])
}

/// The payment with this sequence, which is also its id.
pub(crate) fn event(sequence: u64) -> String {
    let (id, data) = (sequence.to_string(), json!({"account": "a", "handler": "Pay"}));
    json!({"specversion": "1.0", "id": id, "source": "/test", "type": "Payment", "sequence": id, "data": data})
        .to_string()
}

impl System {
    pub(crate) fn new() -> Self {
        let memory = MemoryStore::new().table("accounts", ["id"]);
        memory.put_item("accounts", item([("id", text("a")), ("paid", number(0))]));
        let store = ScriptedStore::new(memory.clone());
        Self { memory, database: database(store.clone()), store }
    }

    /// Starts a consumer without an inbox.
    pub(crate) fn builder(&self, name: &str) -> Builder {
        let outbox = Outbox::new(self.database.clone(), "outbox", "/test");
        Consumer::new(name, self.database.clone()).quarantine("quarantine").outbox(outbox).acknowledge_unhandled()
    }

    pub(crate) fn deadline(&self) -> Deadline {
        Deadline::after(self.database.now(), Duration::from_secs(30))
    }

    /// Delivers a new message.
    pub(crate) async fn deliver(&self, consumer: &Consumer, body: &str) -> Verdict {
        let batch = SqsBatch::standard("q").record("m", body).to_json();
        consumer.process(&batch, self.deadline()).await.unwrap().remove(0).verdict
    }

    /// Delivers a new message, and checks that the dry run before it has the same verdict.
    pub(crate) async fn predict_and_deliver(&self, consumer: &Consumer, body: &str) -> Verdict {
        let predicted = consumer.dry_run([body], self.deadline()).await.remove(0);
        assert_eq!(self.deliver(consumer, body).await, predicted, "the delivery and its dry run differ");
        predicted
    }

    pub(crate) fn account(&self) -> Item {
        self.memory.item("accounts", ["a"]).unwrap()
    }

    /// Reads the account and puts it back, as other code does.
    pub(crate) fn rewrite(&self, change: impl FnOnce(&mut Item)) {
        let mut account = self.account();
        change(&mut account);
        self.memory.put_item("accounts", account);
    }
}

#[track_caller]
pub(crate) fn assert_permanent(verdict: Verdict, text: &str) {
    assert!(matches!(&verdict, Verdict::Permanent(error) if error.contains(text)), "{verdict:?}");
}
