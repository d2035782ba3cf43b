//! The stream of the outbox table, its mapping to the relays, and the schedule of the sweeper.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use aws_sdk_dynamodb::types::AttributeValue;
use oncebox::dynamodb::Item;
use oncebox_testing::{Change, StreamRecord};
use serde_json::{Map, Value, json};
use tokio::sync::mpsc::{self, UnboundedReceiver};
use tokio::task::spawn_local;

use crate::audit::string;
use crate::conflicts::item_name;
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
pub(crate) const STREAM_RETENTION: u64 = 24 * 3_600_000;
pub(crate) const SWEEP_INTERVAL: Duration = Duration::from_secs(60);

/// Which order the records of different items have.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Stream {
    /// An aggregate has one shard, and only the records of one transaction are swapped. Rows without a head depend on that.
    ByAggregate,
    /// None, which is all that AWS promises. The items of an aggregate are in different shards.
    Scattered,
    /// None, and a record can arrive before its item is applied.
    Early,
}

/// A new outbox row, or a head.
#[derive(Debug, Clone)]
pub(crate) struct Record {
    /// Unique only in its shard.
    pub(crate) sequence_number: usize,
    pub(crate) written_at: u64,
    pub(crate) change: Change,
    pub(crate) row: Item,
}

pub(crate) fn is_head(item: &Item) -> bool {
    string(item, "sk") == "#head"
}

/// Reads the stream, and gives each new row to the relay of its topic, and each head to that of the FIFO topic. Each relay and shard has
/// its own checkpoint.
pub(crate) async fn relay(world: Arc<World>, stream: Stream) {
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
        let passes_filter = |record: &StreamRecord| {
            record.change == Change::Insert || record.change == Change::Modify && is_head(&record.keys)
        };
        unapplied.extend(records.into_iter().filter(passes_filter));
        // A row enters the stream when it is applied. Its transaction then wakes this loop again.
        let is_applied = |record: &mut StreamRecord| world.unapplied_item("outbox", &record.keys).is_none();
        let mut records =
            Vec::from_iter(unapplied.extract_if(.., |record| stream == Stream::Early || is_applied(record)));
        if stream == Stream::ByAggregate {
            swap_within_transactions(&mut records);
        } else {
            shuffle_items(&mut records);
        }
        for StreamRecord { change, new_image, .. } in records {
            let row = new_image.unwrap();
            let key =
                if stream == Stream::ByAggregate { string(&row, "pk").to_owned() } else { item_name("outbox", &row) };
            let shard = key.bytes().map(usize::from).sum::<usize>() % SHARDS;
            let is_fifo = is_head(&row) || Topic::Ledger == functions::topic(string(&row, "route"));
            let (shard, position) = &mut relays[usize::from(is_fifo)][shard];
            *position += 1;
            shard.send(Record { sequence_number: *position, written_at: world.now(), change, row }).unwrap();
        }
    }
}

fn swap_within_transactions(records: &mut [StreamRecord]) {
    for next in 1..records.len() {
        let (first, second) = (&records[next - 1], &records[next]);
        if first.written_at == second.written_at && first.keys["pk"] == second.keys["pk"] && fastrand::bool() {
            records.swap(next - 1, next);
        }
    }
}

/// Keeps only the order of the records of each item.
fn shuffle_items(records: &mut [StreamRecord]) {
    let mut places = BTreeMap::new();
    records.sort_by_cached_key(|record| {
        *places.entry(item_name("outbox", &record.keys)).or_insert_with(|| fastrand::u32(..))
    });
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
        records.retain(|record| world.now() - record.written_at <= STREAM_RETENTION);
        if records.is_empty() {
            continue;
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
        if !is_fifo && (retries > MAX_RETRIES || age > MAX_AGE) {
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
        json!({ "eventName": record.change.event_name(), "awsRegion": "eu-central-1", "dynamodb": change })
    });
    json!({ "Records": records.collect::<Vec<_>>() }).to_string()
}
