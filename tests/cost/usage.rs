//! Measures what the library uses of DynamoDB, SNS and CloudWatch.

use std::sync::Arc;
use std::time::Duration;

use aws_sdk_dynamodb::types::AttributeValue;
use futures::FutureExt;
use oncebox::consumer::Consumer;
use oncebox::event::Message;
use oncebox::relay::Sweeper;
use oncebox_testing::{Fault, Operation};
use oncebox_tests::Capture;
use serde_json::Value;

use crate::{Fixture, OrderPlaced, TOPIC, batch, change};

/// What DynamoDB adds to the size of each stored item.
const ITEM_OVERHEAD_BYTES: usize = 100;

/// What one invocation uses.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Usage {
    pub(crate) write_units: f64,
    pub(crate) read_units: f64,
    pub(crate) stored_bytes: f64,
    /// The part of the stored bytes that is in the inbox, without the receipts.
    pub(crate) inbox_bytes: f64,
    pub(crate) publish_requests: f64,
    pub(crate) log_bytes: f64,
    pub(crate) metrics: f64,
}

impl Usage {
    /// Includes the producer's write of the outbox rows.
    pub(crate) async fn of_relay(events: usize) -> Self {
        let fixture = Fixture::new(0).await;
        let (log, _guard) = Capture::start("info");
        let (committed, deleted, _) = fixture.publish(TOPIC, 0, events, events).await;
        let publish_requests = float(fixture.publisher.batch_sizes().len());
        Self { write_units: committed + deleted, publish_requests, ..Self::of_log(&log) }
    }

    pub(crate) async fn of_sweeper() -> Self {
        let fixture = Fixture::new(0).await;
        let (log, _guard) = Capture::start("info");
        let publisher = Arc::new(fixture.publisher.clone());
        let sweeper = Sweeper::new(fixture.database.clone(), publisher, "outbox", TOPIC.parse().unwrap());
        sweeper.sweep(fixture.deadline()).await.unwrap();
        Self { read_units: fixture.meter.take().1, ..Self::of_log(&log) }
    }

    pub(crate) async fn of_idle_timers() -> Self {
        let fixture = Fixture::with_timers().await;
        let (log, _guard) = Capture::start("info");
        assert_eq!(fixture.fire_timers().await, 0);
        Self { read_units: fixture.meter.take().1, ..Self::of_log(&log) }
    }

    /// Each event changes another item.
    pub(crate) async fn of_consumer(events: usize, in_items_only: bool) -> Self {
        let fixture = Fixture::new(0).await;
        let orders = (0..events).map(|n| (n, format!("o-{n}")));
        for (_, order) in orders.clone() {
            fixture.add_order(&order).await;
        }
        // A handler or a commit that takes no time on the paused clock would have no metric.
        let pause = || tokio::time::sleep(Duration::from_millis(1));
        for write in [Operation::Transact, Operation::Update].repeat(events) {
            fixture.store.before(write, pause).on(write, Fault::Pass);
        }
        let handle = move |event: Message<OrderPlaced>| pause().then(|()| change(event));
        let builder = Consumer::new("billing", fixture.database.clone()).on(handle);
        let consumer = if in_items_only { builder } else { builder.inbox("inbox") }.build().unwrap();
        let before = stored_bytes(&fixture, "orders").await;
        fixture.meter.take();
        let (log, _guard) = Capture::start("info");
        let response = consumer.handle(&batch(orders), fixture.deadline()).await.unwrap();
        assert!(response.batch_item_failures.is_empty());
        let write_units = fixture.meter.take().1;
        let inbox_bytes = stored_bytes(&fixture, "inbox").await;
        let stored_bytes = inbox_bytes + stored_bytes(&fixture, "orders").await - before;
        let rows = fixture.database.store().scan("inbox", None, None).await.unwrap().items;
        let receipts = rows.iter().flatten().filter(|(name, _)| *name == "oncebox_receipt");
        let inbox_bytes = inbox_bytes - float(receipts.map(|(name, value)| name.len() + size(value)).sum());
        Self { write_units, stored_bytes, inbox_bytes, ..Self::of_log(&log) }
    }

    fn of_log(log: &Capture) -> Self {
        let mut usage = Self::default();
        for line in log.text().lines() {
            let fields: Value = serde_json::from_str(line).unwrap();
            let metrics = fields.pointer("/_aws/CloudWatchMetrics/0/Metrics").and_then(Value::as_array);
            usage.metrics += float(metrics.map_or(0, Vec::len));
            usage.log_bytes += float(with_fixed_durations(fields).to_string().len());
        }
        assert!(usage.metrics > 0.0, "the log has no metrics");
        usage
    }
}

/// The size of a log line must not depend on the speed of the machine.
fn with_fixed_durations(value: Value) -> Value {
    match value {
        Value::Number(number) if number.is_f64() => 12.345.into(),
        Value::Array(values) => values.into_iter().map(with_fixed_durations).collect(),
        Value::Object(fields) => fields.into_iter().map(|(name, value)| (name, with_fixed_durations(value))).collect(),
        other => other,
    }
}

async fn stored_bytes(fixture: &Fixture, table: &str) -> f64 {
    let items = fixture.database.store().scan(table, None, None).await.unwrap().items;
    let attributes = items.iter().flatten().map(|(name, value)| name.len() + size(value));
    float(items.len() * ITEM_OVERHEAD_BYTES + attributes.sum::<usize>())
}

fn size(value: &AttributeValue) -> usize {
    match value {
        AttributeValue::S(text) => text.len(),
        AttributeValue::N(digits) => digits.len().div_ceil(2) + 1,
        AttributeValue::B(bytes) => bytes.as_ref().len(),
        AttributeValue::Ss(set) => set.iter().map(String::len).sum(),
        AttributeValue::Bs(set) => set.iter().map(|bytes| bytes.as_ref().len()).sum(),
        other => panic!("the size of {other:?} is unknown"),
    }
}

pub(crate) fn float(count: usize) -> f64 {
    u32::try_from(count).unwrap().into()
}
