//! `Env::api` commits a request once, and answers every repetition as it answered the first.

use oncebox::operations::Invoke;
use oncebox::prelude::*;
use oncebox_testing::{Fault, MemoryStore, Operation, ScriptedStore, database};
use oncebox_tests::Capture;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::entry::{ACCOUNTS, Credited, OUTBOX, TABLES, parts, producer};

#[derive(Deserialize)]
struct Opening {
    cents: i64,
    account_id: Option<String>,
}

async fn open(request: ApiRequest<Opening>, accounts: Table) -> Result<(Transaction, String), ApiError> {
    match request.cents {
        ..0 => return Err(ApiError::new(400, "the balance is negative")),
        13 => Err("the ledger is closed")?,
        _ => {}
    }
    let account_id = request.account_id.clone().unwrap_or_else(|| request.new_id());
    let account = Credited { account_id: account_id.clone(), cents: request.cents };
    Ok((Transaction::new().apply(accounts.insert(&account)).emit(account), account_id))
}

async fn open_after_reading(request: ApiRequest<Opening>, accounts: Table) -> Result<(Transaction, String), ApiError> {
    if request.reads().get_item::<Credited>(&accounts, "a-1").await?.is_some() {
        return Err(ApiError::new(403, "the account exists"));
    }
    open(request, accounts).await
}

struct Bank {
    invoke: Invoke,
    store: MemoryStore,
    script: ScriptedStore,
}

impl Bank {
    async fn new() -> Self {
        Self::with(|env| env.api("open", env.table("ACCOUNTS_TABLE", ["account_id"]), open)).await
    }

    async fn with<F: Function>(wire: impl FnOnce(&'static Env) -> F) -> Self {
        let (mut parts, store) = parts(&[&TABLES, &OUTBOX, &ACCOUNTS]);
        let script = ScriptedStore::new(store.clone());
        parts.database = database(script.clone());
        Self { invoke: producer(parts, wire).await, store, script }
    }

    async fn send(&self, event: Value) -> (u64, String) {
        let response = (self.invoke)(&event.to_string()).await.unwrap();
        (response["statusCode"].as_u64().unwrap(), response["body"].as_str().unwrap().to_owned())
    }

    fn commits(&self) -> usize {
        let commits = self.store.items("accounts").len();
        assert_eq!((self.store.items("outbox").len(), self.store.items("inbox").len()), (commits, commits));
        commits
    }
}

fn post(key: &str, body: &str) -> Value {
    let context = json!({"http": {"method": "POST"}});
    json!({"rawPath": "/accounts", "headers": {"idempotency-key": key}, "body": body, "requestContext": context})
}

fn with(mut event: Value, field: &str, value: Value) -> Value {
    event[field] = value;
    event
}

fn authorized(authorizer: Value) -> Value {
    with(post("k", r#"{"cents": 1}"#), "requestContext", json!({"http": {"method": "POST"}, "authorizer": authorizer}))
}

#[tokio::test(start_paused = true)]
async fn a_repeated_request_gets_the_first_response_in_any_spelling() {
    let bank = Bank::new().await;
    let first = bank.send(post("k", r#"{"cents": 1, "note": "a"}"#)).await;
    assert_eq!(first.0, 201);
    let rest_api = json!({
        "httpMethod": "POST", "path": "/accounts", "headers": {"Idempotency-Key": "k"}, "queryStringParameters": null,
        "isBase64Encoded": true, "body": "eyJjZW50cyI6MSwibm90ZSI6ImEifQ==",
    });
    for repeated in [post("\"k\"", r#"{ "note": "\u0061", "cents": 1 }"#), rest_api] {
        assert_eq!(bank.send(repeated).await, first);
    }
    assert_eq!(bank.commits(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_key_belongs_to_one_request_of_one_client() {
    let bank = Bank::new().await;
    let request = || post("k", r#"{"cents": 1}"#);
    bank.send(request()).await;
    for other in [
        post("k", r#"{"cents": 2}"#),
        with(request(), "rawPath", json!("/savings")),
        with(request(), "queryStringParameters", json!({"branch": "2"})),
        with(request(), "requestContext", json!({"http": {"method": "PUT"}})),
    ] {
        assert_eq!(bank.send(other).await.0, 422);
    }
    for user in ["ann", "bob", "ann"] {
        assert_eq!(bank.send(authorized(json!({"jwt": {"claims": {"iss": "idp", "sub": user}}}))).await.0, 201);
    }
    assert_eq!(bank.commits(), 3);
}

#[tokio::test(start_paused = true)]
async fn a_refused_request_writes_nothing_and_is_not_logged() {
    let (logs, _guard) = Capture::start("info");
    let bank = Bank::new().await;
    for (request, status, detail) in [
        (with(post("k", "{}"), "headers", Value::Null), 400, "Idempotency-Key is missing"),
        (post("a b", "{}"), 400, "Idempotency-Key must be"),
        (post("k", ""), 400, "the body is invalid"),
        (post("k", "{"), 400, "the body is invalid"),
        (post("k", &"[".repeat(10_000)), 400, "the body is invalid"),
        (post("k", "{}"), 400, "missing field `cents`"),
        (post("k", r#"{"cents": "SECRET"}"#), 400, "expected i64"),
        (post("k", r#"{"cents": -1}"#), 400, "the balance is negative"),
        (with(post("k", "{}"), "requestContext", json!({"http": {"method": "GET"}})), 405, "POST"),
        (authorized(json!({"lambda": {"user": "SECRET"}})), 500, "failed"),
        (post("k", r#"{"cents": 13}"#), 500, "failed"),
    ] {
        let (found, body) = bank.send(request).await;
        assert!(found == status && body.contains(detail) && !body.contains("ledger"), "{detail}: {found} {body}");
    }
    let logs = logs.text();
    assert!(logs.contains("the ledger is closed") && logs.contains("principalId") && !logs.contains("SECRET"));
    assert_eq!(bank.commits(), 0);
}

#[tokio::test(start_paused = true)]
async fn a_false_condition_is_a_conflict_unless_the_request_is_repeated() {
    let bank = Bank::new().await;
    for (key, status) in [("k-1", 201), ("k-1", 201), ("k-2", 409)] {
        assert_eq!(bank.send(post(key, r#"{"cents": 1, "account_id": "a-1"}"#)).await.0, status);
    }
}

#[tokio::test(start_paused = true)]
async fn a_handler_that_reads_its_own_write_does_not_refuse_the_repeated_request() {
    let bank = Bank::with(|env| env.api("open", env.table("ACCOUNTS_TABLE", ["account_id"]), open_after_reading)).await;
    for (key, status) in [("k-1", 201), ("k-1", 201), ("k-2", 403)] {
        assert_eq!(bank.send(post(key, r#"{"cents": 1, "account_id": "a-1"}"#)).await.0, status);
    }
}

#[tokio::test(start_paused = true)]
async fn a_failure_of_dynamodb_asks_the_client_to_repeat_the_request() {
    for (fault, commits) in [(Fault::Throttled, 0), (Fault::ResponseLost, 1)] {
        let bank = Bank::new().await;
        bank.script.always(Operation::Transact, fault);
        let (status, body) = bank.send(post("k", r#"{"cents": 1}"#)).await;
        assert_eq!((status, body.contains("same Idempotency-Key"), bank.commits()), (503, true, commits));
    }
}

#[tokio::test(start_paused = true)]
async fn another_event_than_a_request_fails_the_invocation() {
    let bank = Bank::new().await;
    for event in ["null", "[]", r#"{"Records": []}"#, r#"{"httpMethod": "POST", "requestContext": {"elb": {}}}"#] {
        assert!((bank.invoke)(event).await.unwrap_err().to_string().contains("not a request from API Gateway"));
    }
}

#[tokio::test(start_paused = true)]
async fn an_api_does_not_start_without_an_inbox_or_with_an_invalid_name() {
    let wired = parts(&[&OUTBOX]).0.wire(|env| env.api("a#b", Table::new("accounts", ["account_id"]), open));
    let error = wired.await.unwrap_err().to_string();
    assert!(error.contains("INBOX_TABLE is not set") && error.contains("contains '#'"), "{error}");
}
