//! The consumer of README.md starts with the settings that the page names, and charges an order once.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpListener;
use std::process::Command;
use std::sync::mpsc;

use aws_sdk_dynamodb::types::Put;
use oncebox::dynamodb::Store;
use oncebox::time::{Clock, SystemClock};
use oncebox_testing::{SqsBatch, item, number, text};
use oncebox_tests::{Dynoxide, functions_folder};
use serde_json::json;

const README: &str = include_str!("../../README.md");

/// Serves Lambda's runtime API with the same event every time, and sends the path and the body of each response.
fn serve_runtime_api(listener: &TcpListener, event: &str, responses: &mpsc::Sender<(String, String)>) {
    for stream in listener.incoming() {
        let mut stream = BufReader::new(stream.unwrap());
        let head: Vec<_> = stream.by_ref().lines().map_while(Result::ok).take_while(|line| !line.is_empty()).collect();
        let length = head.iter().find_map(|line| line.to_lowercase().strip_prefix("content-length: ")?.parse().ok());
        let mut body = vec![0; length.unwrap_or(0)];
        stream.read_exact(&mut body).unwrap();
        let Some(request) = head.first() else { return };
        let answer = if request.starts_with("GET") { event } else { "" };
        let deadline = SystemClock.now().as_millisecond() + 600_000;
        let _ = write!(
            stream.get_mut(),
            "HTTP/1.1 200 OK\r\nconnection: close\r\ncontent-length: {}\r\nlambda-runtime-aws-request-id: 1\r\n\
             lambda-runtime-deadline-ms: {deadline}\r\nlambda-runtime-invoked-function-arn: billing\r\n\r\n{answer}",
            answer.len()
        );
        if answer.is_empty() && responses.send((request.clone(), String::from_utf8(body).unwrap())).is_err() {
            return;
        }
    }
}

#[test]
fn the_consumer_is_short() {
    let (_, code) = README.split_once("```rust\nuse oncebox::prelude::*;").unwrap();
    let (code, _) = code.split_once("```").unwrap();
    assert!(code.lines().count() <= 25 && !code.contains("use oncebox") && !code.contains("AttributeValue"), "{code}");
    assert!(include_str!("../support/examples/readme.rs").contains(code));
}

#[tokio::test]
async fn the_consumer_starts_with_the_settings_of_the_page() {
    let (_, sentence) = README.split_once("It needs the environment variables ").unwrap();
    let (sentence, _) = sentence.split_once('.').unwrap();
    // `INBOX_TABLE` names the table `inbox`, and so on.
    let settings = sentence.split('`').skip(1).step_by(2).map(|name| (name, name.replace("_TABLE", "").to_lowercase()));

    let emulator = Dynoxide::start().unwrap();
    let store = emulator.store(&[("accounts", "account_id")]).await.unwrap();
    let account = Put::builder().table_name("accounts").item("account_id", text("a-1"));
    store.put(account.build().unwrap()).await.unwrap();
    let data = json!({"order_id": "o-1", "account_id": "a-1", "amount_cents": 450});
    let order = json!({"specversion": "1.0", "id": "1", "source": "/shop", "type": "OrderPlaced", "data": data});
    let event = SqsBatch::standard("billing").record("m-1", &order.to_string()).to_json();
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let (address, (sender, responses)) = (listener.local_addr().unwrap().to_string(), mpsc::channel());
    std::thread::spawn(move || serve_runtime_api(&listener, &event, &sender));

    let mut function = Command::new(functions_folder().join("examples/readme"))
        .env_clear()
        .envs(settings)
        .envs([("AWS_LAMBDA_RUNTIME_API", address), ("AWS_ENDPOINT_URL", emulator.endpoint())])
        .envs([("AWS_LAMBDA_FUNCTION_NAME", "billing"), ("AWS_LAMBDA_FUNCTION_VERSION", "1")])
        .envs([("AWS_LAMBDA_FUNCTION_MEMORY_SIZE", "128"), ("AWS_EC2_METADATA_DISABLED", "true")])
        .envs([("AWS_REGION", "us-east-1"), ("AWS_ACCESS_KEY_ID", "test"), ("AWS_SECRET_ACCESS_KEY", "test")])
        .spawn()
        .unwrap();
    let mut received = Vec::new();
    while received.len() < 2 && function.try_wait().unwrap().is_none() {
        received.extend(responses.recv_timeout(std::time::Duration::from_millis(100)));
    }
    let _ = function.kill();
    function.wait().unwrap();

    assert_eq!(received.len(), 2, "the function stopped: {received:?}");
    for (request, body) in received {
        assert!(request.contains("/response") && body == r#"{"batchItemFailures":[]}"#, "{request} {body}");
    }
    let account = store.get("accounts", item([("account_id", text("a-1"))])).await.unwrap().unwrap();
    assert_eq!(account["balance_cents"], number(-450));
}
