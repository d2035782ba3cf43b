//! How many requests real SDK clients send, counted on a socket and in the test kit.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use aws_config::{BehaviorVersion, SdkConfig};
use aws_sdk_dynamodb::Client;
use axum::Router;
use axum::http::StatusCode;
use oncebox::call::{AwsCallError, CallError, ClientCall};
use oncebox::consumer::Consumer;
use oncebox::prelude::*;
use oncebox::quarantine::Reason;
use oncebox::time::Deadline;
use oncebox_testing::{Given, MemoryStore, ProviderResult, database, text};
use oncebox_tests::{Paid, RealTime};

use crate::consumer::batch;
use crate::results::paid;
use crate::sdk_defaults::signed_in;

const THROTTLED: &str = r#"{"__type": "ThrottlingException"}"#;

/// Starts a DynamoDB at which the name of a backup chooses the response. Returns `config` for it, and the bodies of its requests.
async fn server(config: SdkConfig) -> (SdkConfig, Arc<Mutex<Vec<String>>>) {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let bodies = Arc::new(Mutex::new(Vec::new()));
    let received = Arc::clone(&bodies);
    let respond = async move |body: String| {
        received.lock().unwrap().push(body.clone());
        match body {
            _ if body.contains("fails") => return (StatusCode::INTERNAL_SERVER_ERROR, "{}"),
            _ if body.contains("throttled") => return (StatusCode::BAD_REQUEST, THROTTLED),
            _ if body.contains("slow") => tokio::time::sleep(Duration::from_secs(6)).await,
            _ => {}
        }
        (StatusCode::OK, "{}")
    };
    tokio::spawn(axum::serve(listener, Router::new().fallback(respond)).into_future());
    (signed_in(&config).into_builder().endpoint_url(url).build(), bodies)
}

fn backup(
    client: &Client,
    name: &str,
) -> aws_sdk_dynamodb::operation::create_backup::builders::CreateBackupFluentBuilder {
    client.create_backup().table_name("t").backup_name(name)
}

/// Makes these backups with the closure's own client.
fn aws_call(config: &SdkConfig, names: &'static [&str]) -> ClientCall {
    ClientCall::aws("backups", config, OnUnknown::Quarantine, move |config| async move {
        for name in names {
            backup(&Client::new(&config), name).send().await?;
        }
        Ok::<_, AwsCallError>(())
    })
}

/// Makes a backup with a client that retries.
fn call_with(client: Client, name: &'static str) -> ClientCall {
    ClientCall::not_idempotent("backups", OnUnknown::Quarantine, move || async move {
        backup(&client, name).send().await?;
        Ok(())
    })
}

/// Returns the verdicts of two deliveries.
async fn deliver_twice(call: impl Fn() -> ClientCall + Send + Sync + 'static) -> [&'static str; 2] {
    let database = database(MemoryStore::new());
    let deadline = Deadline::after(database.now(), Duration::from_secs(300));
    let consumer =
        Consumer::new("backups", database).inbox("inbox").quarantine("quarantine").pending_calls("pending-calls");
    let consumer =
        consumer.on(move |_: Message<Paid>| std::future::ready(Ok::<_, HandlerError>(call()))).build().unwrap();
    let deliver = async |count| consumer.process(&batch(count), deadline).await.unwrap()[0].verdict.name();
    [deliver(1).await, deliver(2).await]
}

#[tokio::test]
async fn slow_a_write_of_six_seconds_is_sent_once() {
    let (config, requests) = server(oncebox::aws::config().await).await;
    backup(&Client::new(&config), "slow").send().await.unwrap();
    assert_eq!(requests.lock().unwrap().len(), 1);
}

#[tokio::test(start_paused = true)]
async fn the_database_and_the_publisher_give_up_on_a_socket_that_hangs() {
    let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let config = signed_in(&oncebox::aws::config().await);
    // The paused clock would end a connection before it is open.
    let timeouts = config.timeout_config().unwrap().to_builder().disable_connect_timeout().build();
    let config = config
        .into_builder()
        .endpoint_url(format!("http://{}", silent.local_addr().unwrap()))
        .timeout_config(timeouts)
        .build();
    // Three attempts, and the pauses between them.
    let limit = Duration::from_secs(20);

    let database = oncebox::aws::database(&config);
    let read = tokio::time::timeout(limit, database.get("t", [("id".to_owned(), text("a"))].into())).await;
    assert!(oncebox::telemetry::redacted_message(&read.unwrap().unwrap_err()).contains("timed out"));

    let publisher = oncebox::aws::publisher(&config);
    for address in ["arn:aws:sns:eu-central-1:1:orders", "arn:aws:sns:eu-west-1:1:orders"] {
        let start = tokio::time::Instant::now();
        tokio::time::timeout(limit, publisher.publish(&address.parse().unwrap(), &[])).await.unwrap();
        assert!(start.elapsed() >= Duration::from_secs(15), "{address}");
    }
}

#[tokio::test]
async fn a_client_of_the_state_retries_only_outside_a_call_at_most_once() {
    let (config, requests) = server(oncebox::aws::config().await).await;
    let client = Client::new(&config);
    let of_state = client.clone();
    assert_eq!(deliver_twice(move || call_with(of_state.clone(), "fails")).await, ["unknown"; 2]);
    assert_eq!(requests.lock().unwrap().len(), 1);

    backup(&client, "fails").send().await.unwrap_err();
    assert_eq!(requests.lock().unwrap().len(), 1 + 3);
}

#[tokio::test(start_paused = true)]
async fn a_throttled_request_is_retried_only_if_no_earlier_one_has_taken_effect() {
    let _clock = RealTime::hold_clock();
    let own = SdkConfig::builder().behavior_version(BehaviorVersion::latest()).build();
    for config in [oncebox::aws::config().await, own] {
        for (names, verdict) in [(&["first", "throttled"][..], "unknown"), (&["throttled", "second"], "transient")] {
            let (config, requests) = server(config.clone()).await;
            assert_eq!(deliver_twice(move || aws_call(&config, names)).await, [verdict; 2]);
            let requests = requests.lock().unwrap();
            assert_eq!(requests.len(), 2);
            assert_eq!(requests[0] == requests[1], verdict == "transient");
        }
    }
}

#[test]
fn in_the_kit_a_client_of_the_state_sends_no_request_twice() {
    let lost: [(ProviderResult, _); 2] =
        [(ProviderResult::ResponseLost, "no response"), (Response::new(400, THROTTLED).into(), "status 400")];
    let given = || {
        let handler = async |_: Message<Paid>, client| Ok::<_, HandlerError>(call_with(client, "b"));
        let scenario = Given::new().function(|env| env.consumer("backups", Client::new(env.aws())).on(handler));
        scenario.kit().provider("AWS").always(|_| Response::new(200, "{}"));
        scenario
    };
    for (first, cause) in lost {
        let scenario = given();
        scenario.kit().provider("AWS").on_send(first);
        let scenario = scenario.when(&paid()).then_quarantined(Reason::Unknown, cause);
        assert_eq!(scenario.republished().kit().provider("AWS").requests().len(), 1);
    }

    let scenario = given();
    scenario.kit().provider("AWS").on_send(ProviderResult::NotSent);
    scenario.when(&paid()).then_applied();
}

#[test]
fn a_refusal_is_unknown_after_a_write_but_not_after_a_read() {
    for (writes, verdict) in [(true, "unknown"), (false, "transient")] {
        let handler = move |_: Message<Paid>, client: Client| async move {
            Ok::<_, HandlerError>(ClientCall::not_idempotent("chat", OnUnknown::Quarantine, move || async move {
                if writes {
                    backup(&client, "b").send().await?;
                } else {
                    client.get_item().table_name("t").key("id", text("a")).send().await?;
                }
                Err::<(), _>(CallError::not_executed("status 429"))
            }))
        };
        let scenario = Given::new().function(|env| env.consumer("chat", Client::new(env.aws())).on(handler));
        scenario.kit().provider("AWS").on_send(Response::new(200, "{}"));
        scenario.when(&paid()).then_verdicts([verdict]);
    }
}
