//! An inbox key in a transaction that is sent without the consumer.

use std::time::Duration;

use aws_config::environment::EnvironmentVariableCredentialsProvider;
use aws_sdk_dynamodb::Client;
use aws_sdk_dynamodb::error::SdkError;
use aws_sdk_dynamodb::types::{Put, TransactWriteItem};
use jiff::Timestamp;
use oncebox::dynamodb::{CancelCode, CancelReason, Database, DynamoStore, Store, WriteError};
use oncebox::event::Envelope;
use oncebox::inbox::{InboxKey, TransactionFailure};
use oncebox::operations::{AppliedEvent, event_key};
use oncebox_testing::{SqsBatch, item, text};
use oncebox_tests::dynamo_client;

use crate::failing_dynamodb::failing_dynamodb;
use crate::fixture::Does::Pay;
use crate::fixture::{Function, event_json};

#[tokio::test]
async fn an_error_of_the_sdk_says_whether_to_try_again() {
    let event = Envelope::parse(&event_json("1", "a", Pay)).unwrap();
    let key = InboxKey::new("inbox", "own", &event, Timestamp::UNIX_EPOCH, Duration::ZERO);
    for (code, expected) in [
        ("InternalServerError", TransactionFailure::OutcomeUnknown),
        ("TransactionInProgressException", TransactionFailure::OutcomeUnknown),
        ("ThrottlingException", TransactionFailure::Retryable),
        ("AccessDeniedException", TransactionFailure::Retryable),
        ("ValidationException", TransactionFailure::Rejected),
        // Without reasons, the transaction can have been cancelled by a conflict.
        ("TransactionCanceledException", TransactionFailure::Retryable),
    ] {
        let (client, _) = failing_dynamodb(400, code, "");
        let error = client.transact_write_items().transact_items(key.put().unwrap()).send().await.unwrap_err();
        assert_eq!(key.explain(&error.into(), 0), expected, "{code}");
    }
    let timeout = WriteError::from(SdkError::timeout_error("slow"));
    assert_eq!(key.explain(&timeout, 0), TransactionFailure::OutcomeUnknown);
}

#[test]
fn a_row_of_the_first_format_with_another_body_is_no_duplicate() {
    let event = Envelope::parse(&event_json("1", "a", Pay)).unwrap();
    let key = InboxKey::new("inbox", "own", &event, Timestamp::UNIX_EPOCH, Duration::ZERO);
    let row = item([("body_hash", text("0".repeat(64)))]);
    let error = WriteError::Cancelled(vec![CancelReason { code: CancelCode::ConditionalCheckFailed, item: Some(row) }]);
    assert_eq!(key.explain(&error, 0), TransactionFailure::IdReused);
}

/// A request that never left the machine has a known outcome.
#[tokio::test]
async fn a_request_that_was_not_sent_wrote_nothing() {
    let closed = dynamo_client("http://127.0.0.1:1", "test");
    let config = || closed.config().to_builder();
    let mut without_region = config().region(None);
    without_region.set_endpoint_url(None);
    let without_credentials = config().credentials_provider(EnvironmentVariableCredentialsProvider::new()).build();
    for client in [closed.clone(), Client::from_conf(without_region.build()), Client::from_conf(without_credentials)] {
        let store = DynamoStore::new(client);
        let put = Put::builder().table_name("accounts").item("id", text("a")).build().unwrap();
        let transaction = vec![TransactWriteItem::builder().put(put.clone()).build()];
        for result in [store.put(put).await, store.transact(transaction, "token").await] {
            assert!(matches!(result, Err(WriteError::Unavailable { .. })), "{result:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn the_inbox_says_which_events_a_consumer_has_applied() {
    let function = Function::new();
    let batch = SqsBatch::standard("payments").record("m-1", &event_json("1", "a", Pay)).to_json();
    assert!(function.invoke(&batch).await.unwrap().is_empty());
    let database = Database::new(function.memory.clone());
    let find =
        async |consumer, id| AppliedEvent::find(&database, "inbox", consumer, &event_key("/test", id)).await.unwrap();
    let applied = find("payments", "1").await.unwrap();
    assert_eq!((&*applied.event_type, applied.applied_at / 1000), ("Payment", 1_800_000_000));
    assert_eq!((find("payments", "2").await, find("other", "1").await), (None, None));
}
