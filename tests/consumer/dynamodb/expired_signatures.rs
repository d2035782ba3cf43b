//! A write that was signed before a thaw is sent once more, and no other write with an invalid signature is.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use jiff::Timestamp;
use oncebox::consumer::{Consumer, Verdict};
use oncebox::dynamodb::{Database, DynamoStore};
use oncebox::outbox::{CommitError, Format, Outbox, Transaction};
use oncebox::telemetry::redacted_message;
use oncebox::time::{Clock, Deadline, RandomIds};
use oncebox_testing::SqsBatch;
use serde_json::Value;

use crate::failing_dynamodb::{dynamodb_that, failure, response};
use crate::fixture::Does::Pay;
use crate::fixture::{Payment, event_json, handle};

#[derive(Debug, Clone, Copy, PartialEq)]
enum Answer {
    Expired,
    /// The same, and the function's clock then jumps by 20 minutes.
    Thawed,
    WrongSecret,
    ServerError,
}
use Answer::{Expired, ServerError, Thawed, WrongSecret};

/// A DynamoDB that gives its answers in turn, and then accepts every request. It is the function's clock too.
#[derive(Debug, Clone)]
struct Script {
    answers: &'static [Answer],
    requests: Arc<Mutex<Vec<Value>>>,
}

impl Script {
    fn start(answers: &'static [Answer]) -> (Self, Database) {
        let script = Self { answers, requests: Arc::default() };
        let requests = Arc::clone(&script.requests);
        let client = dynamodb_that(move |request| {
            let mut requests = requests.lock().unwrap();
            requests.push(request);
            let invalid = |message| failure(400, "InvalidSignatureException", message);
            match answers.get(requests.len() - 1) {
                Some(Expired | Thawed) => invalid("Signature expired: SECRET is now earlier than 20270115T080000Z"),
                Some(WrongSecret) => invalid("The request signature we calculated does not match: SECRET"),
                Some(ServerError) => failure(500, "InternalServerError", "it failed"),
                None => response(200, "{}"),
            }
        });
        (script.clone(), Database::new(DynamoStore::new(client)).with_time(script, RandomIds))
    }

    /// Returns how many requests there were, which must all be the same.
    fn attempts(&self) -> usize {
        let requests = self.requests.lock().unwrap();
        assert!(requests[0]["ClientRequestToken"].is_string() && requests.iter().all(|each| *each == requests[0]));
        requests.len()
    }
}

impl Clock for Script {
    fn now(&self) -> Timestamp {
        let has_thawed = self.answers.iter().take(self.requests.lock().unwrap().len()).any(|each| *each == Thawed);
        Timestamp::from_second(1_800_000_000 + if has_thawed { 20 * 60 } else { 0 }).unwrap()
    }
}

fn payment() -> Payment {
    Payment { account: "a".into(), handler: Pay }
}

async fn commit(answers: &'static [Answer], transaction: Transaction) -> (Result<(), CommitError>, usize) {
    let (script, database) = Script::start(answers);
    let result =
        Outbox::new(database, "outbox", "/test").timers("timers").format(Format::V10).commit(transaction).await;
    let shown = result.as_ref().err().map(|error| redacted_message(error) + &format!("{error:?}"));
    assert!(!shown.unwrap_or_default().contains("SECRET"));
    (result.map(drop), script.attempts())
}

async fn emit(answers: &'static [Answer]) -> (Result<(), CommitError>, usize) {
    commit(answers, Transaction::new().emit(payment())).await
}

#[tokio::test(start_paused = true)]
async fn a_producer_repeats_an_expired_request_once() {
    assert!(matches!(emit(&[Expired]).await, (Ok(()), 2)));
    assert!(matches!(emit(&[Thawed]).await, (Ok(()), 2)));
    assert!(matches!(emit(&[Expired, Expired]).await, (Err(CommitError::Unavailable(_)), 2)));
    assert!(matches!(emit(&[WrongSecret]).await, (Err(CommitError::Unavailable(_)), 1)));
}

#[tokio::test(start_paused = true)]
async fn a_transaction_with_a_timer_keeps_its_token_too() {
    let transaction = Transaction::new().schedule("reminder", Duration::from_secs(3600), payment());
    assert!(matches!(commit(&[Expired], transaction).await, (Ok(()), 2)));
}

#[tokio::test(start_paused = true)]
async fn an_unknown_outcome_stays_unknown_until_an_attempt_is_answered() {
    assert!(matches!(emit(&[ServerError, Expired]).await, (Ok(()), 3)));
    assert!(matches!(emit(&[ServerError, Expired, Expired]).await, (Err(CommitError::OutcomeUnknown { .. }), 3)));
    assert!(matches!(emit(&[Expired, ServerError, Expired]).await, (Err(CommitError::OutcomeUnknown { .. }), 3)));
}

#[tokio::test(start_paused = true)]
async fn no_attempt_follows_a_doubt_whose_token_dynamodb_may_have_forgotten() {
    assert!(matches!(emit(&[ServerError, Thawed]).await, (Err(CommitError::OutcomeUnknown { .. }), 2)));
}

#[tokio::test(start_paused = true)]
async fn a_consumer_repeats_an_expired_request_too() {
    let (script, database) = Script::start(&[Expired]);
    let deadline = Deadline::after(database.now(), Duration::from_secs(60));
    let consumer = Consumer::new("payments", database).inbox("inbox").on(handle).build().unwrap();
    let batch = SqsBatch::standard("q").record("1", &event_json("1", "a", Pay)).to_json();
    let verdict = consumer.process(&batch, deadline).await.unwrap().remove(0).verdict;
    assert!(matches!(verdict, Verdict::Applied), "{verdict:?}");
    assert_eq!(script.attempts(), 2);
}
