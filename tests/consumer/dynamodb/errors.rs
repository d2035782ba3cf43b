//! What the consumer makes of DynamoDB's own error responses.

use std::time::Duration;

use oncebox::consumer::{Consumer, Verdict};
use oncebox::dynamodb::DynamoStore;
use oncebox::time::Deadline;
use oncebox_testing::{SqsBatch, database};

use crate::failing_dynamodb::failing_dynamodb;
use crate::fixture::Does::Pay;
use crate::fixture::{event_json, handle};

async fn verdict(code: &str, message: &str) -> Verdict {
    let database = database(DynamoStore::new(failing_dynamodb(400, code, message).0));
    let deadline = Deadline::after(database.now(), Duration::from_secs(60));
    let consumer = Consumer::new("payments", database).inbox("inbox").on(handle).build().unwrap();
    let batch = SqsBatch::standard("q").record("1", &event_json("1", "a", Pay)).to_json();
    consumer.process(&batch, deadline).await.unwrap().remove(0).verdict
}

#[tokio::test(start_paused = true)]
async fn the_error_has_dynamodbs_reason_without_values() {
    for code in ["ValidationException", "TransactionCanceledException"] {
        for (shown, value) in [
            ("1 validation error detected: Invalid UpdateExpression: Syntax error", ""),
            ("The provided key element does not match the schema", ""),
            ("The parameter cannot be converted to a numeric value", ": SECRET"),
        ] {
            let verdict = verdict(code, &format!("{shown}{value}")).await;
            assert!(
                verdict.error().is_some_and(|error| error.contains(shown) && !error.contains("SECRET")),
                "{verdict:?}"
            );
        }
    }
}

#[tokio::test(start_paused = true)]
async fn an_unusable_kms_key_is_an_outage() {
    for message in ["KMS key disabled error: key/1 is disabled.", "KMS validation error: key/1 is pending deletion."] {
        let verdict = verdict("ValidationException", message).await;
        let Verdict::Transient(error) = &verdict else { panic!("{verdict:?}") };
        assert!(error.contains(message) && error.contains("accounts") && error.contains("are enabled"), "{error}");
    }
}
