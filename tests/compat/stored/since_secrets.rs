//! An API that writes what format 9 adds to the rows of requests: responses that are not stored, and narrow credentials.

use axum::http::StatusCode;
use oncebox::config::Reader;
use oncebox::dynamodb::Database;
use oncebox::inbox::IdempotentRequest;
use oncebox::operations::{EnvParts, Wired};
use oncebox::prelude::*;
use oncebox_testing::{HttpRequest, MemoryStore, ScriptedTransport, aws_config, database};
use serde_json::{Value, json};

use crate::scenarios::Tables;

fn sign_up(key: &str) -> HttpRequest {
    HttpRequest::post("/users", json!({ "password": (key == "password").then_some("hunter2") })).key(key)
}

fn guest_order(cookies: &str) -> HttpRequest {
    HttpRequest::post("/orders", ()).key("guest").header("cookie", cookies)
}

pub(crate) async fn write() -> Tables {
    let memory = MemoryStore::new().table("orders", ["id"]);
    let database = database(memory.clone());
    for request in [sign_up("link"), sign_up("password"), guest_order("cart=1; _ga=1")] {
        assert_eq!(send(&database, request).await.0, 201);
    }
    assert!(issue_token(&database).await.is_ok());
    assert!(!format!("{:?}", memory.items("inbox")).contains("S3CRET"));
    [("inbox", memory.items("inbox"))].into()
}

pub(crate) async fn open(tables: Tables) {
    let memory = MemoryStore::new().table("orders", ["id"]);
    let database = database(memory.clone());
    tables["inbox"].iter().for_each(|row| memory.put_item("inbox", row.clone()));

    let (status, problem) = send(&database, sign_up("link")).await;
    assert_eq!((status, &problem["type"]), (409, &json!("urn:oncebox:response-not-stored")));
    assert_eq!((&problem["first_status"], &problem["location"]), (&json!(201), &json!("/users/1")));
    for request in [sign_up("password"), sign_up("link").header("cookie", "sid=S3CRET"), guest_order("cart=2; _ga=1")] {
        let (status, problem) = send(&database, request).await;
        assert_eq!((status, &problem["type"]), (409, &json!("urn:oncebox:other-credentials")));
    }

    assert_eq!(send(&database, guest_order("cart=1; _ga=1")).await.0, 201);
    assert_eq!(send(&database, guest_order("cart=1; _ga=2")).await.0, 201);

    let error = issue_token(&database).await.unwrap_err().to_string();
    assert!(error.contains("was not stored"), "{error}");
    assert!(memory.items("orders").is_empty(), "a request has committed again");
}

fn write_row(id: &str) -> Transaction {
    Transaction::new().apply(Table::new("orders", ["id"]).insert(json!({ "id": id })))
}

async fn issue_token(database: &Database) -> Result<String, CommitError> {
    let outbox = Outbox::new(database.clone(), "outbox", "/tokens").inbox("inbox");
    let request = IdempotentRequest::new("tokens", "ann", &"k".parse().unwrap(), "");
    outbox.run_idempotent(request, async |_| Ok((write_row("token"), r#"{"access_token":"S3CRET"}"#))).await
}

/// Returns the status and the body of the response.
async fn send(database: &Database, request: HttpRequest) -> (u64, Value) {
    let create = async |commit: Commit, headers: axum::http::HeaderMap| {
        let key = headers["idempotency-key"].to_str().unwrap();
        let secret = [("set-cookie", "sid=S3CRET"), ("location", "https://app.test/users/1?token=S3CRET")];
        let response = (StatusCode::CREATED, (key != "guest").then_some(secret), "{}");
        commit.run(async |_| Ok((write_row(key), response))).await
    };
    let settings = Reader::new(|name| match name {
        "INBOX_TABLE" => Some("inbox".to_owned()),
        "OUTBOX_TABLE" => Some("outbox".to_owned()),
        "ROUTES" => Some(r#"{"*": ["arn:aws:sns:eu-central-1:000000000000:events"]}"#.to_owned()),
        _ => None,
    });
    let parts = EnvParts::new(settings, database.clone(), aws_config(ScriptedTransport::default()));
    let wired = parts.wire(|env| env.router("api", axum::Router::new().fallback(create))).await;
    let Wired::Producer(invoke) = wired.unwrap() else { panic!("a router is a producer") };

    let response = invoke(&json!(request).to_string()).await.unwrap();
    (response["statusCode"].as_u64().unwrap(), serde_json::from_str(response["body"].as_str().unwrap()).unwrap())
}
