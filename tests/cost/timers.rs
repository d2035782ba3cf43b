//! What a timer uses of DynamoDB.

use std::sync::Arc;
use std::time::Duration;

use aws_sdk_dynamodb::types::ScalarAttributeType::{N, S};
use aws_sdk_dynamodb::types::{
    AttributeDefinition, BillingMode, GlobalSecondaryIndex, KeySchemaElement, KeyType, Projection, ProjectionType,
};
use oncebox::consumer::{Consumer, Verdict};
use oncebox::operations::Timers;
use oncebox::outbox::{Format, Outbox, Routes, Transaction};
use oncebox::relay::Sweeper;
use oncebox_testing::SqsBatch;
use oncebox_tests::dynamo_client;

use crate::{Fixture, OrderPlaced, add, batch};

fn schema(keys: [&str; 2]) -> Option<Vec<KeySchemaElement>> {
    let key = |(name, kind)| KeySchemaElement::builder().attribute_name(name).key_type(kind).build().unwrap();
    Some(keys.into_iter().zip([KeyType::Hash, KeyType::Range]).map(key).collect())
}

impl Fixture {
    pub(crate) async fn with_timers() -> Self {
        let fixture = Self::new(0).await;
        let attributes = [("pk", S), ("sk", S), ("due_shard", N), ("due_at", N)].map(|(name, kind)| {
            AttributeDefinition::builder().attribute_name(name).attribute_type(kind).build().unwrap()
        });
        let due = GlobalSecondaryIndex::builder()
            .index_name("due")
            .set_key_schema(schema(["due_shard", "due_at"]))
            .projection(Projection::builder().projection_type(ProjectionType::KeysOnly).build());
        dynamo_client(&fixture.emulator.endpoint(), "000000000001")
            .create_table()
            .table_name("timers")
            .billing_mode(BillingMode::PayPerRequest)
            .set_attribute_definitions(Some(attributes.into()))
            .set_key_schema(schema(["pk", "sk"]))
            .global_secondary_indexes(due.build().unwrap())
            .send()
            .await
            .unwrap();
        fixture
    }

    /// Runs the firing function once, and returns how many timers it has fired.
    pub(crate) async fn fire_timers(&self) -> usize {
        let publisher = Arc::new(self.publisher.clone());
        let sweeper = Sweeper::new(self.database.clone(), publisher, "outbox", Routes::default()).format(Format::V10);
        sweeper.fire_timers("timers").look_ahead(Duration::ZERO).sweep(self.deadline()).await.unwrap().published
    }
}

/// Returns the units of an idle run, and those to set, cancel and fire a timer, to apply its event, and to apply any other event.
async fn units() -> [f64; 6] {
    let fixture = Fixture::with_timers().await;
    let outbox = Outbox::new(fixture.database.clone(), "outbox", "/shop").timers("timers").format(Format::V10);
    let commit = async |transaction: Transaction| {
        outbox.commit(transaction).await.unwrap();
        fixture.meter.take().1
    };
    let set = |order: &str| {
        let event = OrderPlaced { order: order.into(), note: "x".repeat(100) };
        Transaction::new().schedule("unpaid", Duration::from_secs(86_400), event)
    };
    fixture.fire_timers().await;
    let (_, idle) = fixture.meter.take();
    let first = commit(set("o-1")).await;
    let cancel = commit(Transaction::new().cancel::<OrderPlaced>("o-1", "unpaid")).await;
    commit(set("o-2")).await;
    let timers = Timers::new(fixture.database.clone(), "timers");
    timers.fire_now(&timers.of("Order#o-2").await.unwrap()[0], fixture.deadline()).await.unwrap();
    fixture.meter.take();
    assert_eq!(fixture.fire_timers().await, 1);
    let fire = fixture.meter.take().1 - idle;

    let consumer = Consumer::new("billing", fixture.database.clone()).inbox("inbox").timers("timers").on(add);
    let consumer = consumer.build().unwrap();
    let apply = async |batch: String| {
        fixture.meter.take();
        assert_eq!(consumer.process(&batch, fixture.deadline()).await.unwrap()[0].verdict, Verdict::Applied);
        fixture.meter.take().1
    };
    let row = fixture.database.store().scan("outbox", None, None).await.unwrap().items.remove(0);
    let fired = apply(SqsBatch::standard("billing").record("m-0", row["body"].as_s().unwrap()).to_json()).await;
    [idle, first, cancel, fire, fired, apply(batch([(1, "o-3".to_owned())])).await]
}

#[tokio::test(start_paused = true)]
async fn setting_cancelling_and_firing_a_timer_have_a_fixed_price() {
    assert_eq!(units().await, [8.5, 3.0, 3.0, 6.0, 9.0, 4.0]);
}
