//! After a final discard, every copy of the event is a duplicate. A discard that cannot promise that is refused.

mod calls;
mod messages;
mod rows;

use std::time::Duration;

use oncebox::consumer::{Builder, Consumer, HandlerError};
use oncebox::dynamodb::Database;
use oncebox::effect::Effects;
use oncebox::event::Message;
use oncebox::operations::Quarantine;
use oncebox::operations::final_discard::{Answer, Cause, Request};
use oncebox::quarantine::QuarantinedMessage;
use oncebox::time::Deadline;
use oncebox_testing::{MemoryStore, Operation, ScriptedStore, SqsBatch, database, item, number, text};
use serde_json::{Value, json};

use crate::fixture::Does::Pay;
use crate::fixture::{Payment, event_json, handle};
use crate::wiring::service::ask;

const HOUR: Duration = Duration::from_secs(3600);

/// The tables of the consumer `payments`, whose versions come and go.
#[derive(Clone)]
struct Bank {
    memory: MemoryStore,
    store: ScriptedStore,
    database: Database,
}

fn payment() -> String {
    event_json("1", "a", Pay)
}

async fn reject(_: Message<Payment>) -> Result<Effects, HandlerError> {
    Err(HandlerError::permanent("the account is blocked"))
}

impl Bank {
    fn new() -> Self {
        let memory = MemoryStore::new().table("accounts", ["id"]).table("app", ["PK", "SK"]).table("old", ["pk", "sk"]);
        memory.put_item("accounts", item([("id", text("a")), ("paid", number(0))]));
        let store = ScriptedStore::new(memory.clone());
        Self { memory, database: database(store.clone()), store }
    }

    fn builder(&self) -> Builder {
        Consumer::new("payments", self.database.clone()).inbox("inbox").quarantine("quarantine").acknowledge_unhandled()
    }

    fn paying(&self) -> Consumer {
        self.builder().on(handle).build().unwrap()
    }

    fn deadline(&self) -> Deadline {
        Deadline::after(self.database.now(), Duration::from_secs(30))
    }

    async fn deliver(&self, consumer: &Consumer, body: &str) -> &'static str {
        let batch = SqsBatch::standard("q").record("m", body).to_json();
        consumer.process(&batch, self.deadline()).await.unwrap()[0].verdict.name()
    }

    /// Returns the only message in quarantine.
    async fn quarantined(&self) -> QuarantinedMessage {
        let quarantine = Quarantine::new(self.database.clone(), "quarantine");
        let [summary] = quarantine.summaries(None, None).await.unwrap().entries.try_into().unwrap();
        quarantine.load(&summary.key).await.unwrap().unwrap().message
    }

    /// Lets a version that rejects every payment quarantine the message.
    async fn rejected(&self, builder: Builder, body: &str) -> QuarantinedMessage {
        self.deliver(&builder.on(reject).build().unwrap(), body).await;
        self.quarantined().await
    }

    /// Sends the request as a Lambda event.
    async fn send(&self, consumer: &Consumer, request: Request) -> Answer {
        serde_json::from_value(ask(consumer, &json!(request), self.deadline()).await).unwrap()
    }

    async fn commit(&self, consumer: &Consumer, message: &QuarantinedMessage) -> Answer {
        self.send(consumer, Request::commit(message)?).await
    }

    /// Discards a message, and checks that the preview only reads and has the same answer.
    async fn discard(&self, consumer: &Consumer, message: &QuarantinedMessage) -> Answer {
        let writes = self.writes();
        let preview = self.send(consumer, Request::preview(message)?).await;
        assert_eq!(self.writes(), writes);
        assert_eq!(self.commit(consumer, message).await, preview);
        preview
    }

    /// Returns why the discard is refused, and checks that it has written nothing.
    async fn refusal(&self, consumer: &Consumer, message: &QuarantinedMessage) -> Cause {
        let writes = self.writes();
        let refusal = self.discard(consumer, message).await.unwrap_err();
        assert_eq!(self.writes(), writes, "{refusal}");
        refusal.cause
    }

    /// Delivers a copy just before the next transaction of the script.
    fn race(&self, consumer: &Consumer, body: String, verdict: &'static str) {
        let (bank, consumer) = (self.clone(), consumer.clone());
        let deliver = async move { assert_eq!(bank.deliver(&consumer, &body).await, verdict) };
        self.store.before(Operation::Transact, || deliver);
    }

    async fn dry_run(&self, consumer: &Consumer, body: &str) -> Value {
        ask(consumer, &json!({"dry_run": [body]}), self.deadline()).await["dry_run"][0].take()
    }

    fn writes(&self) -> usize {
        self.store.calls().iter().filter(|call| call.operation != Operation::Get).count()
    }

    fn paid(&self) -> u32 {
        self.memory.item("accounts", ["a"]).unwrap()["paid"].as_n().unwrap().parse().unwrap()
    }
}
