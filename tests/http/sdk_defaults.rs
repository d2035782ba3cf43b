//! Promises that a new default of the AWS SDK could break. The tests count what real clients send.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use aws_config::retry::RetryConfig;
use aws_config::timeout::TimeoutConfig;
use aws_config::{AppName, BehaviorVersion, ConfigLoader, Region, SdkConfig};
use aws_sdk_dynamodb::types::{Put, TransactWriteItem, Update};
use axum::Router;
use axum::serve::ListenerExt;
use oncebox::call::{AwsCallError, ClientCall, OnUnknown};
use oncebox::dynamodb::{DynamoStore, Store, WriteError};
use oncebox::http::Response;
use oncebox::quarantine::Reason;
use oncebox_testing::{ProviderResult, ScriptedTransport, aws_config, number, text};
use oncebox_tests::RealTime;

use crate::clients::given;
use crate::results::paid;

#[derive(Debug, Clone, Copy)]
enum Service {
    DynamoDb,
    Sqs,
    Sns,
    EventBridge,
}

impl Service {
    const ALL: [Self; 4] = [Self::DynamoDb, Self::Sqs, Self::Sns, Self::EventBridge];

    async fn write(self, config: SdkConfig) -> Result<(), AwsCallError> {
        match self {
            Self::DynamoDb => {
                let update = aws_sdk_dynamodb::Client::new(&config).update_item().table_name("points");
                let update = update.key("id", text("a")).update_expression("ADD points :one");
                update.expression_attribute_values(":one", number(1)).send().await?;
            }
            Self::Sqs => drop(aws_sdk_sqs::Client::new(&config).send_message().message_body("x").send().await?),
            Self::Sns => drop(aws_sdk_sns::Client::new(&config).publish().message("x").send().await?),
            Self::EventBridge => drop(aws_sdk_eventbridge::Client::new(&config).put_events().send().await?),
        }
        Ok(())
    }
}

fn latest() -> ConfigLoader {
    aws_config::defaults(BehaviorVersion::latest())
}

/// Returns our configuration, and those that users bring.
async fn configurations() -> [(&'static str, SdkConfig); 4] {
    let retries = RetryConfig::adaptive().with_max_attempts(7);
    [
        ("ours", oncebox::aws::config().await),
        ("latest", latest().load().await),
        ("latest with own retries", latest().retry_config(retries).load().await),
        ("latest without a loader", SdkConfig::builder().behavior_version(BehaviorVersion::latest()).build()),
    ]
}

pub(crate) fn signed_in(config: &SdkConfig) -> SdkConfig {
    let credentials = aws_config(ScriptedTransport::default()).credentials_provider().unwrap();
    config.to_builder().region(Region::new("eu-central-1")).credentials_provider(credentials).build()
}

fn with_lost_responses(config: &SdkConfig) -> (SdkConfig, ScriptedTransport) {
    let aws = ScriptedTransport::default();
    aws.always(|_| ProviderResult::ResponseLost);
    let client = aws_config(aws.clone()).http_client().unwrap();
    (signed_in(config).into_builder().http_client(client).app_name(AppName::new("shop").unwrap()).build(), aws)
}

#[test]
fn a_call_whose_response_is_lost_is_one_request_with_every_configuration() {
    for (name, config) in tokio::runtime::Runtime::new().unwrap().block_on(configurations()) {
        for service in Service::ALL {
            let (config, aws) = with_lost_responses(&config);
            let call = move || ClientCall::aws("aws", &config, OnUnknown::Quarantine, move |own| service.write(own));
            let scenario = given(call).when(&paid()).then_quarantined(Reason::Unknown, "");
            scenario.republished().then_quarantined(Reason::Unknown, "");

            let requests = aws.requests();
            assert_eq!(requests.len(), 1, "{service:?}, {name}");
            let agent = requests[0].headers()["x-amz-user-agent"].to_str().unwrap();
            assert!(agent.contains("app/shop"), "the user's other settings stay: {agent}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_write_of_the_store_is_one_request_with_every_configuration() {
    for (name, config) in configurations().await {
        let (config, aws) = with_lost_responses(&config);
        let store = DynamoStore::new(aws_sdk_dynamodb::Client::new(&config));
        let put = Put::builder().table_name("points").item("id", text("a")).build().unwrap();
        let update = Update::builder().table_name("points").key("id", text("a")).update_expression("REMOVE points");
        let actions = vec![TransactWriteItem::builder().put(put.clone()).build()];

        for write in [store.put(put), store.update(update.build().unwrap()), store.transact(actions, "token")] {
            assert!(matches!(write.await, Err(WriteError::OutcomeUnknown { .. })), "{name}");
        }
        assert_eq!(aws.requests().len(), 3, "{name}");
    }
}

#[tokio::test(start_paused = true)]
async fn other_clients_make_the_same_attempts_in_the_kit_as_on_lambda() {
    for config in [oncebox::aws::config().await, aws_config(ScriptedTransport::default())] {
        for service in Service::ALL {
            let (config, aws) = with_lost_responses(&config);
            service.write(config).await.unwrap_err();
            assert_eq!(aws.requests().len(), 3, "{service:?}");
        }
    }
}

fn with_slow_responses(config: &SdkConfig) -> (SdkConfig, ScriptedTransport) {
    let (config, aws) = with_lost_responses(config);
    aws.always(|_| ProviderResult::Delayed(Duration::from_secs(6), Response::new(200, "{}")));
    (config, aws)
}

#[tokio::test(start_paused = true)]
async fn a_slow_request_of_another_client_is_sent_once_in_the_kit_as_on_lambda() {
    for config in [oncebox::aws::config().await, aws_config(ScriptedTransport::default())] {
        let (config, aws) = with_slow_responses(&config);
        Service::DynamoDb.write(config).await.unwrap();
        assert_eq!(aws.requests().len(), 1);
    }
}

#[tokio::test(start_paused = true)]
async fn the_store_keeps_a_timeout_that_its_client_has() {
    let (config, aws) = with_slow_responses(&oncebox::aws::config().await);
    let longer = TimeoutConfig::builder().operation_attempt_timeout(Duration::from_secs(30)).build();
    let store = DynamoStore::new(aws_sdk_dynamodb::Client::new(&config.into_builder().timeout_config(longer).build()));
    store.get("points", [("id".to_owned(), text("a"))].into()).await.unwrap();
    assert_eq!(aws.requests().len(), 1);
}

#[test]
fn a_slow_call_is_one_request_with_every_configuration() {
    for (name, config) in tokio::runtime::Runtime::new().unwrap().block_on(configurations()) {
        let (config, aws) = with_slow_responses(&config);
        let call = move || ClientCall::aws("aws", &config, OnUnknown::Quarantine, |own| Service::DynamoDb.write(own));
        given(call).when(&paid()).then_applied();
        assert_eq!(aws.requests().len(), 1, "{name}");
    }
}

/// Starts a server. Returns our configuration for it, and the number of its connections.
async fn counting_server() -> (SdkConfig, Arc<AtomicUsize>) {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let connections = Arc::new(AtomicUsize::new(0));
    let counted = Arc::clone(&connections);
    let listener = listener.tap_io(move |_| _ = counted.fetch_add(1, Ordering::SeqCst));
    tokio::spawn(axum::serve(listener, Router::new().fallback(async |_: String| "{}")).into_future());

    (signed_in(&oncebox::aws::config().await).into_builder().endpoint_url(url).build(), connections)
}

async fn write_with_each_service(config: &SdkConfig) {
    for service in [Service::DynamoDb, Service::Sqs, Service::DynamoDb] {
        service.write(config.clone()).await.unwrap();
        // The connection returns to its pool in a task of its own.
        tokio::task::yield_now().await;
    }
}

#[tokio::test(start_paused = true)]
async fn clients_of_different_services_share_one_connection() {
    let _clock = RealTime::hold_clock();
    let (config, connections) = counting_server().await;
    write_with_each_service(&config).await;
    assert_eq!(connections.load(Ordering::SeqCst), 1);
}

#[tokio::test(start_paused = true)]
async fn no_connection_is_used_after_fifty_idle_seconds() {
    let _clock = RealTime::hold_clock();
    // A client with other timeouts has a pool of its own.
    for timeouts in [None, Some(TimeoutConfig::builder().connect_timeout(Duration::from_secs(7)).build())] {
        let (config, connections) = counting_server().await;
        let config = timeouts.map_or(config.clone(), |own| config.into_builder().timeout_config(own).build());

        for (idle_ms, expected) in [(0, 1), (49_000, 1), (49_000, 1), (50_001, 2), (65_000, 3)] {
            tokio::time::advance(Duration::from_millis(idle_ms)).await;
            write_with_each_service(&config).await;
            assert_eq!(connections.load(Ordering::SeqCst), expected, "after {idle_ms} ms");
        }
    }
}
