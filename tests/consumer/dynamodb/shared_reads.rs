//! Redelivered messages share the requests that read their rows, with the real SDK.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use aws_sdk_dynamodb::Client;
use aws_sdk_dynamodb::config::interceptors::{
    BeforeSerializationInterceptorContextRef, FinalizerInterceptorContextMut,
};
use aws_sdk_dynamodb::config::{ConfigBag, Intercept, RuntimeComponents};
use aws_sdk_dynamodb::error::BoxError;
use aws_sdk_dynamodb::operation::batch_get_item::{BatchGetItemInput, BatchGetItemOutput};
use aws_sdk_dynamodb::operation::get_item::GetItemInput;
use aws_sdk_dynamodb::types::KeysAndAttributes;
use oncebox::consumer::Verdict::{AlreadyQuarantined, Applied, Duplicate};
use oncebox::consumer::{Consumer, HandlerError, Verdict};
use oncebox::dynamodb::{Database, DynamoStore};
use oncebox::effect::Effects;
use oncebox::event::Message;
use oncebox::operations::Quarantine;
use oncebox::time::Deadline;
use oncebox_testing::{SqsBatch, database};
use oncebox_tests::{Dynoxide, dynamo_client};

use crate::failing_dynamodb::failing_dynamodb;
use crate::fixture::Does::{self, FailPermanently, Pay};
use crate::fixture::{Payment, event_json};

#[derive(Debug, Clone, Default)]
struct Reads {
    /// The number of keys in each `BatchGetItem`, and 1 for each `GetItem`.
    sizes: Arc<Mutex<Vec<usize>>>,
    /// Whether DynamoDB leaves every existing row of a batch unprocessed.
    is_throttled: bool,
}

impl Reads {
    fn take(&self) -> Vec<usize> {
        std::mem::take(&mut self.sizes.lock().unwrap())
    }
}

impl Intercept for Reads {
    fn name(&self) -> &'static str {
        "Reads"
    }

    fn read_before_execution(
        &self,
        context: &BeforeSerializationInterceptorContextRef<'_>,
        _: &mut ConfigBag,
    ) -> Result<(), BoxError> {
        let mut sizes = self.sizes.lock().unwrap();
        sizes.extend(context.input().downcast_ref::<GetItemInput>().map(|_| 1));
        if let Some(batch) = context.input().downcast_ref::<BatchGetItemInput>() {
            for table in batch.request_items().unwrap().values() {
                assert_eq!(table.consistent_read, Some(true));
                sizes.push(table.keys.len());
            }
        }
        Ok(())
    }

    fn modify_before_completion(
        &self,
        context: &mut FinalizerInterceptorContextMut<'_>,
        _: &RuntimeComponents,
        _: &mut ConfigBag,
    ) -> Result<(), BoxError> {
        let Some(Ok(output)) = context.output_or_error_mut().filter(|_| self.is_throttled) else { return Ok(()) };
        let Some(output) = output.downcast_mut::<BatchGetItemOutput>() else { return Ok(()) };
        for (table, rows) in output.responses.iter_mut().flatten().filter(|(_, rows)| !rows.is_empty()) {
            rows.iter_mut().for_each(|row| row.retain(|name, _| name == "pk" || name == "sk"));
            let keys = KeysAndAttributes::builder().set_keys(Some(std::mem::take(rows))).build()?;
            output.unprocessed_keys.get_or_insert_default().insert(table.clone(), keys);
        }
        Ok(())
    }
}

async fn decide(event: Message<Payment>) -> Result<Effects, HandlerError> {
    if event.handler == Pay { Ok(Effects::new()) } else { Err(HandlerError::permanent("closed")) }
}

fn start(client: &Client, reads: &Reads) -> (Consumer, Database) {
    let config = client.config().to_builder().interceptor(reads.clone()).build();
    let database = database(DynamoStore::new(Client::from_conf(config)));
    let builder = Consumer::new("payments", database.clone()).inbox("inbox").quarantine("quarantine");
    (builder.concurrency(200).on(decide).build().unwrap(), database)
}

fn deadline(database: &Database) -> Deadline {
    Deadline::after(database.now(), Duration::from_secs(300))
}

async fn deliver((consumer, database): &(Consumer, Database), events: &[Does], receive_count: u32) -> Vec<Verdict> {
    let batch = events.iter().enumerate().fold(SqsBatch::standard("q"), |batch, (number, does)| {
        let id = number.to_string();
        batch.record(&id, &event_json(&id, "a", *does)).receive_count(receive_count)
    });
    let results = consumer.process(&batch.to_json(), deadline(database)).await.unwrap();
    results.into_iter().map(|result| result.verdict).collect()
}

#[tokio::test(start_paused = true)]
#[cfg_attr(not(feature = "dynoxide"), ignore = "`make test-all` compiles dynoxide")]
async fn each_message_gets_its_own_rows_also_if_they_are_left_unprocessed() {
    for is_throttled in [false, true] {
        let emulator = Dynoxide::start().unwrap();
        emulator.store(&[]).await.unwrap();
        let reads = Reads { is_throttled, ..Reads::default() };
        let function = start(&dynamo_client(&emulator.endpoint(), "test"), &reads);
        deliver(&function, &[Pay, FailPermanently, Pay], 1).await;
        let quarantine = Quarantine::new(function.1.clone(), "quarantine");
        let key = quarantine.summaries(None, None).await.unwrap().entries.remove(0).key;
        quarantine.remove(&quarantine.load(&key).await.unwrap().unwrap(), deadline(&function.1)).await.unwrap();
        assert!(reads.take().iter().all(|size| *size == 1), "first deliveries need no permission for batches");

        let verdicts = deliver(&function, &[Pay; 5], 2).await;
        assert_eq!(verdicts, [Duplicate, AlreadyQuarantined, Duplicate, Applied, Applied]);
        let sizes = reads.take();
        assert!(sizes[..2] == [5, 5], "{sizes:?}");
        assert!(!is_throttled || sizes.contains(&1), "{sizes:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn slow_a_request_has_at_most_100_keys_and_is_not_repeated_after_a_denial() {
    let reads = Reads::default();
    let function = start(&failing_dynamodb(400, "AccessDeniedException", "denied").0, &reads);
    deliver(&function, &[Pay; 102], 2).await;
    assert_eq!(reads.take()[..2], [100, 2]);
    deliver(&function, &[Pay; 3], 2).await;
    assert_eq!(reads.take()[..3], [1, 1, 1]);
}
