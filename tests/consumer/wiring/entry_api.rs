//! `Env::api` commits a request once, and answers every repetition as it answered the first.

#![allow(deprecated)]

use oncebox::operations::Invoke;
use oncebox::prelude::*;
use oncebox_testing::{Fault, MemoryStore, Operation, ScriptedStore, database};
use oncebox_tests::{Capture, WriteOnly};
use serde::Deserialize;
use serde_json::{Value, json};

use super::entry::{ACCOUNTS, Credited, OUTBOX, TABLES, parts, producer};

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
    let form = json!({"idempotency-key": "k", "Content-Type": "application/x-www-form-urlencoded"});
    for (request, status, detail) in [
        (with(post("k", "{}"), "headers", Value::Null), 400, "Idempotency-Key is missing"),
        (post("a b", "{}"), 400, "Idempotency-Key must be"),
        (post("k", ""), 400, "the body is invalid: it is empty"),
        (with(post("k", "cents=1"), "headers", form), 400, "it is a form"),
        (post("k", r#"{"cents": 1, "account_id": ""}"#), 422, "do not send it again"),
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

#[tokio::test(start_paused = true)]
async fn a_repeated_request_gets_the_first_response_after_a_refusal_without_a_permission_to_read() {
    let database = database(WriteOnly(MemoryStore::new()));
    for (is_late, key, status) in [(false, "k-1", 201), (true, "k-1", 201), (true, "k-2", 410)] {
        let mut parts = parts(&[&TABLES, &OUTBOX]).0;
        parts.database = database.clone();
        let open = move |request: ApiRequest<Value>, ()| async move {
            drop(request.reads());
            if is_late { Err(ApiError::new(410, "too late")) } else { Ok((Transaction::new(), "opened")) }
        };
        let invoke = producer(parts, |env| env.api("open", (), open)).await;
        assert_eq!(invoke(&post(key, "{}").to_string()).await.unwrap()["statusCode"], status);
    }
}

#[tokio::test(start_paused = true)]
async fn a_handler_sees_the_same_request_behind_every_gateway() {
    let echo = async |request: ApiRequest<Option<u32>>, ()| {
        Ok((Transaction::new(), json!([request.path_parameter("email"), request.client(), request.body])))
    };
    let bank = Bank::with(|env| env.api("open", (), echo)).await;
    let rest_api = json!({
        "httpMethod": "PUT", "path": "/ann%2540%40example.test", "pathParameters": {"email": "ann%2540%40example.test"},
        "headers": {"Idempotency-Key": "k-1"}, "requestContext": {"stage": "prod", "identity": {}}, "body": "2",
    });
    let mut http_api = with(post("k-2", "\u{feff}2.0"), "pathParameters", json!({"email": "ann%40@example.test"}));
    http_api["requestContext"]["authorizer"] =
        json!({"iam": {"userArn": "arn:aws:sts::1:assumed-role/pool/CognitoIdentityCredentials"}});
    for event in [rest_api, http_api] {
        assert_eq!(bank.send(event).await.1, r#"["ann%40@example.test","anonymous",2]"#);
    }
}

#[tokio::test(start_paused = true)]
async fn a_handler_that_reads_and_puts_runs_again_if_the_item_has_changed() {
    let credit = async |request: ApiRequest<i64>, accounts: Table| {
        let mut account: Credited = request.reads().get_item(&accounts, "a-1").await?.ok_or("no account")?;
        account.cents += request.body;
        Ok((Transaction::new().apply(accounts.put(&account)), account.cents))
    };
    let bank = Bank::with(|env| env.api("credit", env.table("ACCOUNTS_TABLE", ["account_id"]), credit)).await;
    let (store, account) = (bank.store.clone(), |cents| json!({"account_id": "a-1", "cents": cents}));
    store.put_value("accounts", account(1));
    bank.script.before(Operation::Transact, move || async move { store.put_value("accounts", account(10)) });
    assert_eq!(bank.send(post("k", "5")).await, (201, "15".to_owned()));
}
