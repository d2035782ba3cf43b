//! The errors of SDK clients and parsers bring no payload into logs and rows.

use std::time::Duration;

use aws_sdk_dynamodb::Client;
use oncebox::prelude::*;
use oncebox_testing::{Given, SqsMessage};
use oncebox_tests::{Capture, Paid};
use serde::Deserialize;
use serde::de::IntoDeserializer;

const ADDRESS: &str = "ann@example.com";

#[derive(Debug, thiserror::Error)]
enum AppError {
    #[error(transparent)]
    Json(#[from] serde_json::Error),
    #[error(transparent)]
    Value(#[from] serde::de::value::Error),
    #[error(transparent)]
    Aws(Box<aws_sdk_dynamodb::Error>),
    #[error("no order: {0}")]
    WithoutSource(serde_json::Error),
}

/// The account says how the handler passes on the error of an operation that the library does not call.
async fn describe(event: Message<Paid>, client: Client) -> Result<Effects, HandlerError> {
    let error = client.describe_table().table_name("t").send().await.unwrap_err();
    Err(match event.account.as_str() {
        "request" => error.into(),
        "operation" => error.into_service_error().into(),
        "service" => aws_sdk_dynamodb::Error::from(error).into(),
        "anyhow" => HandlerError::new(anyhow::Error::new(error).context("no table")),
        _ => AppError::Aws(Box::new(error.into())).into(),
    })
}

/// Returns the error with which the event is quarantined, and the log.
fn failure(account: &str, code: &str, message: &str) -> (String, String) {
    let (log, _guard) = Capture::start("info");
    let scenario = Given::new().function(|env| env.consumer("c", Client::new(env.aws())).on(describe));
    let body = serde_json::json!({"__type": code, "message": message}).to_string();
    scenario.kit().provider("AWS").on_send(Response::new(400, body).with_header("x-amzn-requestid", "r-1"));

    let event = SqsMessage::new(&Paid { account: account.to_owned() });
    let scenario = scenario.when(event.retried_for(Duration::from_hours(72)).receive_count(200));
    (scenario.quarantined().remove(0).detail, log.text())
}

#[test]
fn of_any_aws_error_only_the_code_and_the_request_stay() {
    for account in ["request", "operation", "service", "anyhow", "transparent"] {
        // The operation declares only the first.
        for code in ["ResourceNotFoundException", "MessageRejected"] {
            let (error, log) = failure(account, code, &format!("no: {ADDRESS}"));
            assert_eq!(error.matches(&format!("{code}: message redacted (request r-1)")).count(), 1, "{error}");
            assert!(!error.contains(ADDRESS) && !log.contains(ADDRESS), "{error} {log}");
        }
    }
}

#[test]
fn a_message_that_holds_no_data_stays() {
    for (code, message) in [
        ("AccessDeniedException", "User: x is not authorized to perform: dynamodb:DescribeTable"),
        ("ResourceNotFoundException", "Requested resource not found: Table: t not found"),
    ] {
        let (error, _) = failure("request", code, message);
        assert!(error.contains(&format!("{code}: {message}")), "{error}");
    }
}

#[test]
fn an_error_that_hides_its_type_loses_serdes_quote() {
    #[derive(Debug, Deserialize)]
    #[serde(try_from = "String")]
    struct Card;
    impl TryFrom<String> for Card {
        type Error = String;
        fn try_from(number: String) -> Result<Self, String> {
            Err(format!("{number} is no card"))
        }
    }
    #[derive(Debug, Deserialize)]
    enum State {
        Open,
    }
    const CARD: &str = r#""4111, expected 1111""#;
    let number = || serde_json::from_str::<u64>(CARD).unwrap_err();
    let state = State::deserialize(IntoDeserializer::<serde::de::value::Error>::into_deserializer("4111")).unwrap_err();
    for (error, expected) in [
        (number().into(), "invalid type, expected u64 at line 1 column 21"),
        (AppError::WithoutSource(number()), "no order: invalid type, expected u64 at line 1 column 21"),
        (state.into(), "unknown variant, expected `Open`"),
        (serde_json::from_value::<Card>("4111".into()).unwrap_err().into(), "the JSON cannot be read"),
        (
            serde_json::from_str::<Vec<Card>>(&format!("[{CARD}]")).unwrap_err().into(),
            "the JSON cannot be read (line 1",
        ),
    ] {
        let text = HandlerError::from(error).to_string();
        assert!(text.starts_with(expected) && !text.contains("111"), "{text}");
    }
    let in_route: Error = anyhow::Error::new(serde_json::from_str::<Vec<Card>>(r#"["4111"]"#).unwrap_err()).into();
    assert!(!oncebox::telemetry::redacted_message(&*in_route).contains("111"));
}
