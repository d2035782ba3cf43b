//! Requests and capacity units, counted on an emulator of DynamoDB. If a figure changes here, change it in docs/figures.md
//! too.

mod bill;
mod capacity;
mod timers;
mod usage;

use std::borrow::Cow;
use std::sync::Arc;
use std::time::Duration;

use aws_sdk_dynamodb::types::{Put, ScalarAttributeType, Update};
use oncebox::consumer::{Consumer, HandlerError};
use oncebox::dynamodb::{Database, DynamoStore};
use oncebox::effect::{Change, Effects, Upsert};
use oncebox::event::{Emit, Event, Message};
use oncebox::outbox::{Format, Outbox, Transaction};
use oncebox::relay::{Relay, Sweeper};
use oncebox::time::Deadline;
use oncebox_testing::{MemoryPublisher, ScriptedStore, SqsBatch, database, number, text};
use oncebox_tests::{Dynoxide, IndexSpec, TableSpec, create_table, dynamo_client, stream_image};
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::capacity::CapacityMeter;

const TOPIC: &str = r#"{"Order": ["arn:aws:sns:r:1:orders"]}"#;
const FIFO_TOPIC: &str = r#"{"Order": ["arn:aws:sns:r:1:orders.fifo"]}"#;
const TWO_TOPICS: &str = r#"{"Order": ["arn:aws:sns:r:1:orders", "arn:aws:sns:r:1:orders.fifo"]}"#;

/// Its outbox row has about 600 bytes.
#[derive(Serialize, Deserialize)]
struct OrderPlaced {
    order: String,
    note: String,
}

impl Event for OrderPlaced {
    const TYPE: &'static str = "OrderPlaced";
    const AGGREGATE_TYPE: &'static str = "Order";

    fn aggregate_id(&self) -> Cow<'_, str> {
        Cow::Borrowed(&self.order)
    }
}

struct Fixture {
    store: ScriptedStore,
    database: Database,
    publisher: MemoryPublisher,
    meter: CapacityMeter,
    emulator: Dynoxide,
}

impl Fixture {
    /// Only an outbox whose rows are kept needs the index.
    async fn new(keep_days: u16) -> Self {
        let emulator = Dynoxide::start().unwrap();
        let client = dynamo_client(&emulator.endpoint(), "000000000001");
        let pending =
            IndexSpec { name: "pending", partition_key: "pending", sort_key: "sk", sort_type: ScalarAttributeType::S };
        for (name, partition_key, sort_key, index) in [
            ("outbox", "pk", Some("sk"), (keep_days > 0).then_some(pending)),
            ("inbox", "pk", None, None),
            ("orders", "id", None, None),
        ] {
            create_table(&client, TableSpec { name, partition_key, sort_key, index }).await.unwrap();
        }
        let meter = CapacityMeter::default();
        let config = client.config().to_builder().interceptor(meter.clone()).build();
        let store = ScriptedStore::new(DynamoStore::new(aws_sdk_dynamodb::Client::from_conf(config)));
        Self { database: database(store.clone()), store, publisher: MemoryPublisher::default(), meter, emulator }
    }

    fn deadline(&self) -> Deadline {
        Deadline::after(self.database.now(), Duration::from_secs(300))
    }

    /// Commits events, relays them in one invocation, and returns the write units of both steps and the requests of the
    /// relay.
    async fn publish(&self, routes: &str, keep_days: u16, events: usize, aggregates: usize) -> (f64, f64, usize) {
        let outbox =
            Outbox::new(self.database.clone(), "outbox", "/shop").routes(routes.parse().unwrap()).format(Format::V10);
        let events = (0..events).map(|n| OrderPlaced { order: format!("o-{}", n % aggregates), note: "x".repeat(100) });
        let transaction = events.fold(Transaction::new(), |all, event| all.emit(Emit::new(&event)));
        outbox.commit(transaction).await.unwrap();
        let (_, commit_units) = self.meter.take();

        let rows = self.database.store().scan("outbox", None, None).await.unwrap().items;
        let record = |(n, row)| json!({"eventName": "INSERT", "dynamodb": {"SequenceNumber": format!("{n}"), "NewImage": stream_image(row)}});
        let records: Vec<_> = rows.iter().enumerate().map(record).collect();
        let publisher = Arc::new(self.publisher.clone());
        let relay = Relay::new(self.database.clone(), publisher, "outbox", routes.parse().unwrap());
        let _ = self.meter.take();
        let event = json!({ "Records": records }).to_string();
        let response = relay.keep_published(keep_days).handle(&event, self.deadline()).await.unwrap();
        assert!(response.batch_item_failures.is_empty());
        let (requests, relay_units) = self.meter.take();
        (commit_units, relay_units, requests)
    }
}

#[tokio::test(start_paused = true)]
async fn the_relay_combines_requests() {
    for (destinations, routes, keep_days, events, aggregates, expected) in [
        ("a topic", TOPIC, 0, 1, 1, (2.0, 1.0, 1, 1)),
        ("a topic", TOPIC, 0, 100, 100, (200.0, 100.0, 4, 10)),
        ("a topic", TOPIC, 7, 1, 1, (3.0, 2.0, 1, 1)),
        ("a topic", TOPIC, 7, 100, 100, (300.0, 200.0, 100, 10)),
        ("a FIFO topic", FIFO_TOPIC, 0, 1, 1, (4.0, 2.0, 1, 1)),
        ("a FIFO topic", FIFO_TOPIC, 0, 3, 1, (8.0, 4.0, 1, 3)),
        ("a FIFO topic", FIFO_TOPIC, 7, 1, 1, (5.0, 2.0, 1, 1)),
        ("a topic and a FIFO topic", TWO_TOPICS, 0, 50, 50, (200.0, 100.0, 4, 10)),
        ("a topic and a FIFO topic", TWO_TOPICS, 0, 99, 1, (216.0, 108.0, 4, 109)),
    ] {
        let fixture = Fixture::new(keep_days).await;
        let (commit_units, relay_units, requests) = fixture.publish(routes, keep_days, events, aggregates).await;
        assert_eq!(
            (commit_units, relay_units, requests, fixture.publisher.batch_sizes().len()),
            expected,
            "write units of the commit, write units of the relay, requests to DynamoDB, publish requests \
             for {events} events of {aggregates} aggregates to {destinations}, kept for {keep_days} days"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn publishing_directly_costs_one_read_more() {
    let fixture = Fixture::new(0).await;
    let publisher = Arc::new(fixture.publisher.clone());
    let outbox = Outbox::new(fixture.database.clone(), "outbox", "/shop");
    let order = OrderPlaced { order: "o-1".into(), note: "x".repeat(100) };
    let commit = async |outbox: &Outbox| outbox.commit(Transaction::new().emit(Emit::new(&order))).await.unwrap();
    commit(&outbox.clone().publish_directly(publisher.clone(), TOPIC.parse().unwrap())).await;
    assert_eq!(fixture.meter.take(), (2, 3.0), "requests and write units of the producer");

    let mut row = stream_image(&[("publisher".to_owned(), text("producer"))].into());
    for name in ["pk", "sk", "body", "route", "event_type"] {
        row[name] = json!({"S": "Order"});
    }
    let record = json!({"eventName": "INSERT", "dynamodb": {"SequenceNumber": "1", "NewImage": row}});
    let relay = Relay::new(fixture.database.clone(), publisher, "outbox", TOPIC.parse().unwrap());
    relay.handle(&json!({ "Records": [record] }).to_string(), fixture.deadline()).await.unwrap();
    assert_eq!(fixture.meter.take(), (1, 1.0), "requests and read units of the relay");
    assert_eq!(fixture.publisher.accepted().len(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_sweep_does_not_pay_for_published_rows() {
    for (keep_days, published, expected) in [(0, 100, (1, 1.0)), (7, 0, (1, 0.5)), (7, 100, (1, 0.5))] {
        let fixture = Fixture::new(keep_days).await;
        if published > 0 {
            fixture.publish(TOPIC, keep_days, published, published).await;
        }
        let publisher = Arc::new(fixture.publisher.clone());
        let sweeper = Sweeper::new(fixture.database.clone(), publisher, "outbox", TOPIC.parse().unwrap());
        let swept = sweeper.keep_published(keep_days).sweep(fixture.deadline()).await.unwrap();
        assert!(swept.is_complete && swept.read == 0);
        assert_eq!(
            fixture.meter.take(),
            expected,
            "requests and read units of a sweep after {published} published rows, kept for {keep_days} days"
        );
    }
}

async fn add(event: Message<OrderPlaced>) -> Result<Effects, HandlerError> {
    let update =
        Update::builder().table_name("orders").key("id", text(&event.order)).update_expression("ADD balance :n");
    Ok(Effects::new().update(update.expression_attribute_values(":n", number(5)).build()?))
}

async fn project(event: Message<OrderPlaced>) -> Result<Upsert, HandlerError> {
    let key = [("id".to_owned(), text(&event.order))].into();
    Ok(Upsert::if_newer("orders", key, 1).set("status", text("placed")))
}

async fn change(event: Message<OrderPlaced>) -> Result<Change, HandlerError> {
    Ok(Change::once("orders", [("id".to_owned(), text(&event.order))].into()).add("balance", number(5)))
}

async fn add_and_emit(event: Message<OrderPlaced>) -> Result<Effects, HandlerError> {
    Ok(add(event.clone()).await?.emit(Emit::new(&*event)))
}

async fn change_and_emit(event: Message<OrderPlaced>) -> Result<Change, HandlerError> {
    Ok(change(event.clone()).await?.emit(Emit::new(&*event)))
}

/// A message about an order, whose event has its number.
fn batch(events: impl IntoIterator<Item = (usize, String)>) -> String {
    let batch = events.into_iter().fold(SqsBatch::standard("billing"), |batch, (n, order)| {
        let body = json!({"specversion": "1.0", "id": format!("0190a3e4-7b1c-4def-8a00-{n:012}"), "source": "/shop",
            "type": "OrderPlaced", "subject": order, "sequence": 1, "data": {"order": order, "note": ""}});
        batch.record(&format!("m-{n}"), &body.to_string())
    });
    batch.to_json()
}

impl Fixture {
    async fn add_order(&self, id: &str) {
        let order = Put::builder().table_name("orders").item("id", text(id)).item("note", text("x".repeat(200)));
        self.database.store().put(order.build().unwrap()).await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn a_consumer_needs_one_request_for_each_event() {
    for (effect, expected) in [
        ("inbox key and update", (10, 40.0)),
        ("inbox key, update and an event", (10, 60.0)),
        ("inbox key and Change::once", (10, 40.0)),
        ("inbox key and Upsert::if_newer", (10, 40.0)),
        ("Upsert::if_newer", (10, 10.0)),
        ("Change::once", (10, 10.0)),
        ("Change::once with an event", (10, 40.0)),
    ] {
        let fixture = Fixture::new(0).await;
        for n in 0..10 {
            fixture.add_order(&format!("o-{n}")).await;
        }
        let consumer = Consumer::new("billing", fixture.database.clone());
        let consumer = consumer.outbox(Outbox::new(fixture.database.clone(), "outbox", "/shop"));
        let consumer = match effect {
            "inbox key and update" => consumer.inbox("inbox").on(add),
            "inbox key, update and an event" => consumer.inbox("inbox").on(add_and_emit),
            "inbox key and Change::once" => consumer.inbox("inbox").on(change),
            "inbox key and Upsert::if_newer" => consumer.inbox("inbox").on(project),
            "Upsert::if_newer" => consumer.on(project),
            "Change::once" => consumer.on(change),
            _ => consumer.on(change_and_emit),
        };
        let consumer = consumer.build().unwrap();
        let batch = batch((0..10).map(|n| (n, format!("o-{n}"))));
        fixture.meter.take();
        let response = consumer.handle(&batch, fixture.deadline()).await.unwrap();
        assert!(response.batch_item_failures.is_empty());
        assert_eq!(fixture.meter.take(), expected, "requests and write units for 10 events with {effect}");
        // The emulator does not return the units of a failed condition.
        consumer.handle(&batch, fixture.deadline()).await.unwrap();
        assert_eq!(fixture.meter.take().0, 10, "requests for 10 duplicates with {effect}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_change_costs_more_if_the_item_remembers_more_events() {
    for (in_items_only, expected) in [(true, [1.0, 2.0, 4.0]), (false, [4.0, 6.0, 10.0])] {
        let fixture = Fixture::new(0).await;
        fixture.add_order("o-1").await;
        let builder = Consumer::new("billing", fixture.database.clone()).on(change);
        let consumer = if in_items_only { builder } else { builder.inbox("inbox") }.build().unwrap();
        let mut units = Vec::new();
        for n in 0..=190 {
            fixture.meter.take();
            consumer.handle(&batch([(n, "o-1".to_owned())]), fixture.deadline()).await.unwrap();
            units.push(fixture.meter.take().1);
        }
        assert_eq!([0, 50, 190].map(|remembered| units[remembered]), expected, "write units {units:?}");
    }
}
