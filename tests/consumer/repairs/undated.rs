//! A redrive does not apply an event without a time again after the inbox has forgotten it.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use oncebox::consumer::{Builder, Consumer, HandlerError};
use oncebox::decode;
use oncebox::dynamodb::{Database, Store, Table};
use oncebox::effect::Effects;
use oncebox::event::{Envelope, Message};
use oncebox::inbox::Retention;
use oncebox::operations::{Entry, Quarantine, RedriveError, Replay};
use oncebox::outbox::Routes;
use oncebox::quarantine::Reason;
use oncebox::time::Deadline;
use oncebox_testing::{MemoryPublisher, MemoryStore, SqsBatch, database};
use serde_json::json;
use tokio::time::sleep;

const DAY: Duration = Duration::from_secs(86_400);

/// A consumer of lists such as `a b@TIME`, which counts each id. It rejects `b` until it is repaired.
struct Counter {
    memory: MemoryStore,
    database: Database,
    consumer: Consumer,
    quarantine: Quarantine,
    is_repaired: Arc<AtomicBool>,
}

impl Counter {
    fn new(configure: fn(Builder) -> Builder) -> Self {
        let (memory, is_repaired) = (MemoryStore::new().table("counts", ["id"]), Arc::new(AtomicBool::new(false)));
        let (database, repaired) = (database(memory.clone()), Arc::clone(&is_repaired));
        let count = move |event: Message<()>| {
            let counted = Effects::new().apply(Table::new("counts", ["id"]).item(event.id()).add("n", 1).or_create());
            let is_rejected = event.id() == "b" && !repaired.load(Ordering::Relaxed);
            std::future::ready(if is_rejected { Err(HandlerError::permanent("no")) } else { Ok(counted) })
        };
        let lists = decode::with(|message| {
            let event = |text: &str| {
                let (id, time) = text.split_once('@').unwrap_or((text, ""));
                let mut event = Envelope::new("/test", id, "Seen", &()).unwrap();
                time.clone_into(&mut event.time);
                event
            };
            Ok(message.body().split(' ').map(event).collect::<Vec<_>>())
        });
        let consumer = Consumer::new("counter", database.clone()).inbox("inbox").quarantine("quarantine");
        let consumer = configure(consumer).decode(lists).on_type("Seen", count).build().unwrap();
        Self { quarantine: Quarantine::new(database.clone(), "quarantine"), memory, database, consumer, is_repaired }
    }

    /// Returns a consumer that has just received the message.
    async fn after(body: &str, configure: fn(Builder) -> Builder) -> Self {
        let counter = Self::new(configure);
        counter.deliver(counter.batch(body)).await;
        counter
    }

    fn deadline(&self) -> Deadline {
        Deadline::after(self.database.now(), Duration::from_secs(30))
    }

    fn batch(&self, body: &str) -> SqsBatch {
        SqsBatch::standard("q").record(&self.database.now().to_string(), body).sent_at(self.database.now())
    }

    async fn deliver(&self, batch: SqsBatch) {
        assert!(!self.consumer.process(&batch.to_json(), self.deadline()).await.unwrap()[0].is_retried());
    }

    /// Lets time pass, and deletes the expired inbox rows.
    async fn wait(&self, days: u32) {
        sleep(days * DAY).await;
        let mut rows = self.memory.items("inbox");
        rows.retain(|row| row["expires_at"].as_n().unwrap().parse::<i64>().unwrap() < self.database.now().as_second());
        for mut row in rows {
            row.retain(|name, _| name == "pk");
            self.memory.delete_batch("inbox", vec![row]).await.unwrap();
        }
    }

    async fn entry(&self) -> Entry {
        let [summary] = self.quarantine.summaries(None, None).await.unwrap().entries.try_into().unwrap();
        self.quarantine.load(&summary.key).await.unwrap().unwrap()
    }

    async fn edit(&self, body: &str) {
        let entry = self.entry().await;
        let mut message = entry.message.clone();
        body.clone_into(&mut message.body);
        self.quarantine.replace(&entry, &message, self.deadline()).await.unwrap();
    }

    /// Redrives the message, which then waits in the queue for some days.
    async fn redrive(&self, configure: fn(Replay) -> Replay, days: u32) -> Result<(), RedriveError> {
        let publisher = Arc::new(MemoryPublisher::default());
        let replay = configure(Replay::new(self.database.clone(), publisher.clone(), "outbox", Routes::default()));
        let queue = "https://sqs.eu-central-1.amazonaws.com/000000000000/q".parse().unwrap();
        replay.redrive(&self.quarantine, &self.entry().await, &queue, self.deadline()).await?;
        let (_, sent) = publisher.accepted().remove(0);
        let attributes = sent.original_attributes.iter().flatten();
        assert!(attributes.clone().count() <= 10);
        let batch =
            attributes.fold(self.batch(&sent.body), |batch, (name, one)| batch.message_attribute(name, &one.value));
        self.wait(days).await;
        self.deliver(batch).await;
        Ok(())
    }

    async fn is_refused(&self) -> bool {
        matches!(self.redrive(usual, 0).await, Err(RedriveError::TooOld { .. }))
    }

    fn repair(&self) {
        self.is_repaired.store(true, Ordering::Relaxed);
    }

    fn counts(&self) -> [u32; 2] {
        let count = |id| self.memory.item("counts", [id]).map_or(0, |item| item["n"].as_n().unwrap().parse().unwrap());
        ["a", "b"].map(count)
    }
}

fn usual<T>(builder: T) -> T {
    builder
}

#[tokio::test(start_paused = true)]
async fn a_message_is_redriven_only_while_the_inbox_remembers_its_events() {
    for (days, counts) in [(89, [1, 1]), (91, [1, 0])] {
        let counter = Counter::after("a b", usual).await;
        counter.repair();
        counter.wait(days).await;
        assert_eq!((counter.is_refused().await, counter.counts()), (days > 90, counts));
    }
}

#[tokio::test(start_paused = true)]
async fn the_age_survives_redrives_and_edits() {
    let counter = Counter::after("a b", usual).await;
    for body in ["b a", "a b c"] {
        counter.wait(35).await;
        counter.edit(body).await;
        assert!(!counter.is_refused().await);
    }
    counter.wait(35).await;
    assert!(counter.is_refused().await && counter.entry().await.message.attributes.is_empty());
    assert_eq!(counter.counts(), [1, 0]);
}

#[tokio::test(start_paused = true)]
async fn the_time_in_the_queue_after_a_redrive_counts() {
    let counter = Counter::after("a b", usual).await;
    counter.wait(85).await;
    counter.redrive(usual, 6).await.unwrap();
    assert_eq!((counter.entry().await.message.reason, counter.counts()), (Reason::TooOld, [1, 0]));
}

#[tokio::test(start_paused = true)]
async fn a_single_event_is_not_applied_again_after_its_copy() {
    let counter = Counter::after("b", usual).await;
    counter.repair();
    counter.wait(1).await;
    counter.deliver(counter.batch("b")).await;
    counter.wait(91).await;
    assert_eq!((counter.is_refused().await, counter.counts()), (true, [0, 1]));
}

#[tokio::test(start_paused = true)]
async fn an_operator_removes_the_applied_events_and_sends_the_rest() {
    let counter = Counter::after("a b", usual).await;
    counter.repair();
    counter.wait(91).await;
    counter.edit("b").await;
    counter.redrive(Replay::ignore_age, 0).await.unwrap();
    assert_eq!(counter.counts(), [1, 1]);
}

#[tokio::test(start_paused = true)]
async fn a_longer_window_counts_with_and_without_times() {
    let longer = |builder: Builder| {
        let retention = Retention { inbox: 201, ..Retention::default() };
        builder.retention(retention).inbox_window_raised(201, "2020-01-01T00:00:00Z".parse().unwrap())
    };
    for body in ["a b", "a@2027-01-15T08:00:00Z b@2027-01-15T08:00:00Z"] {
        let counter = Counter::after(body, longer).await;
        counter.repair();
        counter.wait(100).await;
        assert_eq!((counter.is_refused().await, counter.counts()), (false, [1, 1]));
    }
}

#[tokio::test(start_paused = true)]
async fn an_entry_of_an_earlier_release_is_refused_by_its_first_failure() {
    let cloud_event = json!({"specversion": "1.0", "id": "b", "source": "/test", "type": "Seen"}).to_string();
    for body in ["a b", &cloud_event] {
        let counter = Counter::after(body, usual).await;
        for mut row in counter.memory.items("quarantine") {
            row.retain(|name, _| name != "inbox_days" && name != "undated_since");
            counter.memory.put_item("quarantine", row);
        }
        counter.wait(91).await;
        assert!(counter.is_refused().await, "{body}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_message_with_ten_attributes_gets_no_eleventh() {
    let counter = Counter::new(usual);
    counter
        .deliver((0..10).fold(counter.batch("a b"), |batch, n| batch.message_attribute(&format!("n{n}"), "x")))
        .await;
    counter.repair();
    counter.wait(1).await;
    assert_eq!((counter.is_refused().await, counter.counts()), (false, [1, 1]));
}
