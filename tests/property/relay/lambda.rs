//! What Lambda does between the table's stream and the relay, as in "DynamoDB event source mappings" of the Lambda
//! developer guide.

use std::collections::VecDeque;
use std::time::Duration;

use oncebox::event::Envelope;
use oncebox_testing::Change;
use oncebox_tests::stream_record;
use proptest::prelude::*;
use proptest::test_runner::TestCaseError;
use serde_json::{Value, json};

use super::scenario::Run;
use super::world::{Changed, World};

/// One shard of the stream, with the records of every n-th aggregate.
pub(crate) struct Shard<'a> {
    world: &'a World<'a>,
    number: usize,
    /// Records of the whole stream that were read.
    read: usize,
    /// Records that are not finished.
    records: VecDeque<Record>,
    /// The sequence number of the first of them.
    first: usize,
    /// Size of the batch that is retried, or 0.
    batch_size: usize,
    retries: u32,
}

struct Record {
    json: Value,
    is_new_row: bool,
    event: Changed,
}

impl<'a> Shard<'a> {
    pub(crate) fn new(world: &'a World<'a>, number: usize) -> Self {
        Self { world, number, read: 0, records: VecDeque::new(), first: 0, batch_size: 0, retries: 0 }
    }

    /// Delivers one batch, or returns `false` if there is none.
    pub(crate) async fn invoke(&mut self, run: Run) -> Result<bool, TestCaseError> {
        tokio::time::sleep(Duration::from_millis(run.wait)).await;
        self.read();
        if self.records.is_empty() {
            return Ok(false);
        }
        if self.batch_size == 0 {
            self.batch_size = self.whole_transactions(self.world.scenario.stream.batch_size);
        }
        let batch = self.records.iter().take(self.batch_size).zip(self.first..).map(|(record, number)| {
            let mut json = record.json.clone();
            // Sequence numbers are unique only in their shard.
            json["dynamodb"]["SequenceNumber"] = json!(number.to_string());
            json
        });
        let event = json!({ "Records": batch.collect::<Vec<_>>() }).to_string();
        let relay = self.world.relay(run.is_cold);
        let deadline = self.world.clock.deadline_in(run.timeout);
        match tokio::time::timeout(end_of(run), relay.handle(&event, deadline)).await {
            Ok(response) => {
                let response = response.map_err(|error| TestCaseError::fail(error.to_string()))?;
                let number = response.batch_item_failures.first().and_then(|failure| failure.item_identifier.as_ref());
                let failed = number.map_or(self.batch_size, |number| number.parse::<usize>().unwrap() - self.first);
                prop_assert!(failed < self.batch_size || number.is_none(), "{number:?} is not in the batch");
                if failed == 0 { self.retry() } else { self.finish(failed) }
            }
            Err(_crashed) => {
                self.world.relay(true);
                // BisectBatchOnFunctionError: a smaller batch is not a retry.
                match self.whole_transactions(self.batch_size / 2) {
                    half if half < self.batch_size => self.batch_size = half,
                    _ => self.retry(),
                }
            }
        }
        Ok(true)
    }

    fn finish(&mut self, records: usize) {
        self.records.drain(..records);
        self.first += records;
        self.batch_size -= records;
        self.retries = 0;
    }

    fn retry(&mut self) {
        self.retries += 1;
        if self.retries > self.world.scenario.stream.max_retries {
            let discarded = self.records.iter().take(self.batch_size).map(|record| record.event.aggregate);
            self.world.discarded.lock().unwrap().extend(discarded);
            self.finish(self.batch_size);
        }
    }

    fn read(&mut self) {
        let records = self.world.memory.stream_after("outbox", self.read);
        self.read += records.len();
        let mut records: Vec<Record> = records
            .into_iter()
            .map(|record| {
                let item = record.new_image.as_ref().or(record.old_image.as_ref()).unwrap();
                let envelope = Envelope::parse(item["body"].as_s().unwrap()).unwrap();
                let event = serde_json::from_str(envelope.data.get()).unwrap();
                Record { json: stream_record(&record), is_new_row: record.change == Change::Insert, event }
            })
            .filter(|record| record.event.aggregate % self.world.scenario.shards.len() == self.number)
            .collect();
        if self.world.scenario.stream.is_reversed {
            for transaction in records.chunk_by_mut(Record::is_same_transaction) {
                // Without a sequence, the events have no other order than that of the stream.
                if transaction.iter().all(|record| self.world.scenario.aggregates[record.event.aggregate] == 1) {
                    transaction.reverse();
                }
            }
        }
        self.records.extend(records);
    }

    /// Returns a batch size of at least `size` that does not divide a transaction, because the relay could not restore
    /// the order of its records.
    fn whole_transactions(&self, size: usize) -> usize {
        let mut size = size.clamp(1, self.records.len());
        while let (Some(last), Some(next)) = (self.records.get(size - 1), self.records.get(size))
            && self.world.scenario.stream.is_reversed
            && last.is_same_transaction(next)
        {
            size += 1;
        }
        size
    }
}

impl Record {
    fn is_same_transaction(&self, other: &Self) -> bool {
        self.is_new_row && other.is_new_row && self.event.transaction == other.event.transaction
    }
}

/// The process ends when it crashes or when Lambda stops it.
fn end_of(run: Run) -> Duration {
    Duration::from_millis(run.crash.unwrap_or(run.timeout).min(run.timeout))
}

pub(crate) async fn sweep(world: &World<'_>, runs: &[Run]) {
    for run in runs {
        tokio::time::sleep(Duration::from_millis(run.wait)).await;
        let sweeper = world.sweeper();
        let _ = tokio::time::timeout(end_of(*run), sweeper.sweep(world.clock.deadline_in(run.timeout))).await;
    }
}
