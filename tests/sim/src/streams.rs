//! The stream of the outbox table, its mapping to the relays, and the schedule of the sweeper.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use aws_sdk_dynamodb::types::AttributeValue;
use oncebox::dynamodb::Item;
use oncebox_testing::Change;
use serde_json::{Map, Value, json};
use tokio::sync::mpsc::{self, UnboundedReceiver};
use tokio::task::spawn_local;

use crate::functions::{self, RelayProcess, SweeperProcess};
use crate::lambda::run;
use crate::plan::Target;
use crate::topology::Topic;
use crate::world::{World, pause};

/// Shards of the table's stream.
const SHARDS: usize = 2;
/// Settings of the mapping, as in `infra/template.yaml`.
pub(crate) const BATCH_SIZE: usize = 100;
const MAX_RETRIES: u32 = 50;
const MAX_AGE: u64 = 6 * 3_600_000;
/// The stream keeps records for a day. A mapping for FIFO topics discards none before that, because later events would
/// overtake them.
const STREAM_RETENTION: u64 = 24 * 3_600_000;
pub(crate) const SWEEP_INTERVAL: Duration = Duration::from_secs(60);

/// A new outbox row.
#[derive(Debug, Clone)]
pub(crate) struct Record {
    /// Unique only in its shard.
    pub(crate) sequence_number: usize,
    pub(crate) written_at: u64,
    pub(crate) row: Item,
}

/// Reads the stream, and gives each new row to the relay of its topic. Each relay and shard has its own checkpoint.
pub(crate) async fn relay(world: Arc<World>) {
    let start = |is_fifo| {
        let world = Arc::clone(&world);
        move |_| {
            let (sender, records) = mpsc::unbounded_channel();
            spawn_local(shard(Arc::clone(&world), is_fifo, records));
            (sender, 0)
        }
    };
    let mut relays = [(0..SHARDS).map(start(false)).collect::<Vec<_>>(), (0..SHARDS).map(start(true)).collect()];
    let (mut read, mut unapplied) = (0, Vec::new());
    loop {
        world.outbox_written.notified().await;
        pause(50..300).await;
        let records = world.tables.stream_after("outbox", read);
        read += records.len();
        unapplied.extend(records.into_iter().filter(|record| record.change == Change::Insert));
        // A row enters the stream when it is applied. Its transaction then wakes this loop again.
        let mut records =
            Vec::from_iter(unapplied.extract_if(.., |record| world.unapplied_item("outbox", &record.keys).is_none()));
        for next in 1..records.len() {
            // DynamoDB can write the records of a transaction in any order.
            let (first, second) = (&records[next - 1], &records[next]);
            if first.written_at == second.written_at && first.keys["pk"] == second.keys["pk"] && fastrand::bool() {
                records.swap(next - 1, next);
            }
        }
        for record in records {
            let row = record.new_image.unwrap();
            let shard = row["pk"].as_s().unwrap().bytes().map(usize::from).sum::<usize>() % SHARDS;
            let is_fifo = Topic::Ledger == functions::topic(row["route"].as_s().unwrap());
            let (shard, position) = &mut relays[usize::from(is_fifo)][shard];
            *position += 1;
            shard.send(Record { sequence_number: *position, written_at: world.now(), row }).unwrap();
        }
    }
}

/// Invokes a relay with the records of one shard, in order, and with failed records again.
async fn shard(world: Arc<World>, is_fifo: bool, mut new: UnboundedReceiver<Record>) {
    let mut process = None;
    let mut records: VecDeque<Record> = VecDeque::new();
    let (mut size, mut retries) = (BATCH_SIZE, 0);
    loop {
        if records.is_empty() {
            records.extend(new.recv().await);
        }
        while let Ok(record) = new.try_recv() {
            records.push_back(record);
        }
        let batch: Vec<Record> = records.iter().take(size).cloned().collect();
        let relay = process.take().unwrap_or_else(|| RelayProcess::start(&world, is_fifo));
        let response = run(&world, Target::Relay, functions::RELAY_TIMEOUT, relay.handle(&batch)).await;
        let done = match response {
            Some(first_failure) => {
                process = Some(relay);
                first_failure.map_or(batch.len(), |number| number - batch[0].sequence_number)
            }
            None => 0,
        };
        if done > 0 {
            records.drain(..done);
            (size, retries) = (BATCH_SIZE, 0);
            continue;
        }
        // BisectBatchOnFunctionError: a smaller batch is not a retry.
        if process.is_none() && size > 1 {
            size = batch.len() / 2;
        } else {
            retries += 1;
        }
        size = size.max(1);
        let age = world.now() - batch[0].written_at;
        if age > STREAM_RETENTION || (!is_fifo && (retries > MAX_RETRIES || age > MAX_AGE)) {
            // Lambda discards the batch, whose rows are still in the table.
            records.drain(..batch.len());
            (size, retries) = (BATCH_SIZE, 0);
        }
        let limit = 200 << retries.min(8);
        pause(limit / 2..limit).await;
    }
}

/// Starts the sweeper every minute.
pub(crate) async fn sweep(world: Arc<World>) {
    let mut process = None;
    let mut minutes = tokio::time::interval(SWEEP_INTERVAL);
    loop {
        minutes.tick().await;
        let sweeper = process.take().unwrap_or_else(|| SweeperProcess::start(&world));
        if run(&world, Target::Sweeper, functions::RELAY_TIMEOUT, sweeper.sweep()).await.is_some() {
            process = Some(sweeper);
        }
    }
}

/// Writes the event of a Lambda function that reads a stream.
pub(crate) fn stream_event(batch: &[Record]) -> String {
    let attribute = |value: &AttributeValue| match value {
        AttributeValue::N(number) => json!({ "N": number }),
        AttributeValue::Null(_) => json!({ "NULL": true }),
        other => json!({ "S": other.as_s().unwrap() }),
    };
    let records = batch.iter().map(|record| {
        let image: Map<String, Value> =
            record.row.iter().map(|(name, value)| (name.clone(), attribute(value))).collect();
        let change = json!({ "SequenceNumber": record.sequence_number.to_string(), "NewImage": image });
        json!({ "eventName": "INSERT", "awsRegion": "eu-central-1", "dynamodb": change })
    });
    json!({ "Records": records.collect::<Vec<_>>() }).to_string()
}
