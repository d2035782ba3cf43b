//! An event is applied once or refused whenever its inbox row may have expired, and the dry run says the same.

use std::time::Duration;

use jiff::Timestamp;
use oncebox::config::Reader;
use oncebox::consumer::{Builder, Config, Consumer, HandlerError, Verdict};
use oncebox::dynamodb::{Database, DynamoStore};
use oncebox::effect::{Insert, Upsert};
use oncebox::event::Message;
use oncebox::inbox::Retention;
use oncebox::time::Deadline;
use oncebox_testing::{Fault, MemoryStore, Operation, ScriptedStore, SqsBatch, database, item, number, text};
use serde_json::json;

use crate::failing_dynamodb::{dynamodb_that, failure, response};
use crate::fixture::{Payment, handle};

const DAY: Duration = Duration::from_secs(86_400);

struct Tables(MemoryStore, Database);

impl Tables {
    fn new() -> Self {
        let memory = MemoryStore::new().table("accounts", ["id"]).table("ledger", ["id"]);
        memory.put_item("accounts", item([("id", text("a")), ("paid", number(0))]));
        Self(memory.clone(), database(memory))
    }

    fn builder(&self, window: u16) -> Builder {
        let retention =
            Retention { inbox: window, queue: 4, dead_letter_queue: 4, sns_retries: 0, replay: 0, quarantine: 4 };
        Consumer::new("payments", self.1.clone()).inbox("inbox").quarantine("quarantine").retention(retention)
    }

    /// Lets time pass, and deletes the inbox rows that have expired.
    async fn wait(&self, days: u32) {
        tokio::time::sleep(days * DAY).await;
        for row in self.0.items("inbox") {
            if row["expires_at"].as_n().unwrap().parse::<i64>().unwrap() < self.1.now().as_second() {
                self.delete("inbox", "pk", row["pk"].as_s().unwrap()).await;
            }
        }
    }

    async fn delete(&self, table: &str, key: &str, value: &str) {
        self.1.store().delete_batch(table, vec![item([(key, text(value))])]).await.unwrap();
    }

    fn deadline(&self) -> Deadline {
        Deadline::after(self.1.now(), Duration::from_secs(5))
    }

    async fn deliver(&self, consumer: &Consumer, body: &str) -> Verdict {
        let batch = SqsBatch::standard("q").record("m", body).to_json();
        consumer.process(&batch, self.deadline()).await.unwrap().remove(0).verdict
    }

    async fn verdict(&self, consumer: &Consumer, body: &str) -> &'static str {
        let predicted = consumer.dry_run([body], self.deadline()).await.remove(0);
        let verdict = self.deliver(consumer, body).await;
        assert_eq!(verdict, predicted, "the delivery and its dry run differ");
        verdict.name()
    }
}

fn event(id: &str, time: Timestamp) -> String {
    let data = json!({"account": "a", "handler": "Pay"});
    json!({"specversion": "1.0", "id": id, "source": "/test", "type": "Payment", "time": time.to_string(), "data": data})
        .to_string()
}

#[tokio::test(start_paused = true)]
async fn a_raised_window_applies_no_event_twice() {
    for (before, after, age, expected) in [
        (90, 201, 100, "too_old"),
        (30, 60, 45, "duplicate"),
        (81, 90, 85, "duplicate"),
        (120, 400, 150, "too_old"),
        (201, 201, 100, "duplicate"),
    ] {
        let tables = Tables::new();
        let body = event("1", tables.1.now());
        assert_eq!(tables.verdict(&tables.builder(before).on(handle).build().unwrap(), &body).await, "applied");
        tables.wait(age).await;
        let raised = tables.builder(after).on(handle).build().unwrap();
        assert_eq!(tables.verdict(&raised, &body).await, expected, "{before} to {after} days");
    }
}

fn config(window: &'static str, raised: &'static str) -> Result<Config, String> {
    let mut reader = Reader::new(move |name| match name {
        "INBOX_TABLE" => Some("inbox".to_owned()),
        "QUARANTINE_TABLE" => Some("quarantine".to_owned()),
        "MAX_RECEIVE_COUNT" => Some("1000".to_owned()),
        "INBOX_WINDOW_DAYS" => Some(window.to_owned()),
        "INBOX_WINDOW_RAISED" => Some(raised.to_owned()),
        _ => None,
    });
    let config = Config::read(&mut reader);
    reader.finish(config).map_err(|error| error.to_string())
}

#[tokio::test(start_paused = true)]
async fn a_long_window_counts_for_the_events_after_it_was_raised() {
    let tables = Tables::new();
    // The clock starts on 15 January 2027. The window was raised a second time, without changing the setting.
    let consumer = Consumer::new("payments", tables.1.clone())
        .config(&config("400", "201 since 2027-01-15").unwrap())
        .on(handle)
        .build()
        .unwrap();
    let (same_day, next_day) = (tables.1.now(), tables.1.now() + DAY);
    tables.wait(150).await;
    assert_eq!(tables.verdict(&consumer, &event("1", same_day)).await, "too_old");
    assert_eq!(tables.verdict(&consumer, &event("2", next_day)).await, "applied");
    tables.wait(100).await;
    assert_eq!(tables.verdict(&consumer, &event("3", next_day)).await, "too_old");
}

#[test]
fn a_wrong_date_of_the_increase_is_explained() {
    for value in ["120", "2026-12-24", "201 since yesterday", "-1 since 2026-12-24"] {
        assert!(config("201", value).unwrap_err().contains("201 since 2027-01-15"), "{value}");
    }
}

#[tokio::test(start_paused = true)]
async fn an_old_copy_does_not_bring_back_an_erased_item() {
    let key = || item([("id", text("a"))]);
    let insert = move |_: Message<Payment>| async move { Ok::<_, HandlerError>(Insert::once("ledger", ["id"], key())) };
    let newer = move |_: Message<Payment>| async move { Ok::<_, HandlerError>(Upsert::if_newer("ledger", key(), 1)) };
    let next = move |_: Message<Payment>| async move { Ok::<_, HandlerError>(Upsert::next("ledger", key(), 1)) };
    for kind in 0..3 {
        let tables = Tables::new();
        let consumer = match (kind, tables.builder(90).on_unhandled(|_| None)) {
            (0, builder) => builder.on(insert),
            (1, builder) => builder.on(newer),
            (_, builder) => builder.on(next),
        };
        let (consumer, body) = (consumer.build().unwrap(), event("1", tables.1.now()));
        assert_eq!(tables.verdict(&consumer, &body).await, "applied");
        tables.wait(100).await;
        assert_eq!(tables.verdict(&consumer, &body).await, "duplicate", "the item still shows it");
        tables.delete("ledger", "id", "a").await;
        assert_eq!(tables.verdict(&consumer, &body).await, "too_old");
        assert!(tables.0.items("ledger").is_empty());
    }
}

#[tokio::test(start_paused = true)]
async fn an_old_copy_is_retried_while_its_item_cannot_be_read() {
    let Tables(memory, _) = Tables::new();
    let store = ScriptedStore::new(memory.clone());
    let tables = Tables(memory, database(store.clone()));
    let insert = async |_: Message<Payment>| anyhow::Ok(Insert::once("ledger", ["id"], item([("id", text("a"))])));
    let (consumer, body) = (tables.builder(90).try_on(insert).build().unwrap(), event("1", tables.1.now()));
    assert_eq!(tables.verdict(&consumer, &body).await, "applied");
    tables.wait(100).await;
    store.on(Operation::Get, Fault::Throttled);
    assert_eq!(tables.deliver(&consumer, &body).await.name(), "transient");
    assert_eq!(tables.verdict(&consumer, &body).await, "duplicate");
}

/// No retry can end that failure, and only this verdict warns the operator that the event may have been applied.
#[tokio::test(start_paused = true)]
async fn an_old_copy_is_too_old_if_the_role_cannot_read_its_item() {
    let client = dynamodb_that(|request| match request["TableName"].as_str() {
        Some("ledger") => failure(400, "AccessDeniedException", "not authorized"),
        _ => response(200, "{}"),
    });
    let tables = Tables(MemoryStore::new(), database(DynamoStore::new(client)));
    let insert = async |_: Message<Payment>| anyhow::Ok(Insert::once("ledger", ["id"], item([("id", text("a"))])));
    let consumer = tables.builder(90).try_on(insert).build().unwrap();
    assert_eq!(tables.deliver(&consumer, &event("1", tables.1.now() - 100 * DAY)).await.name(), "too_old");
}
