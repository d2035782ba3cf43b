//! The SDK clients of a function, with an HTTP server in place of AWS.

use std::net::Ipv4Addr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use aws_config::SdkConfig;
use aws_sdk_dynamodb::config::timeout::TimeoutConfig;
use aws_sdk_dynamodb::config::{Credentials, Region, SharedCredentialsProvider};
use oncebox::dynamodb::{DynamoStore, Store};
use oncebox::event::Extensions;
use oncebox::relay::{Publisher, Relay};
use oncebox_testing::{item, text};
use oncebox_tests::{Capture, RealTime};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

use crate::fixture::{Fixture, QUEUE, ROUTES, STANDARD};

/// Returns status and body for the text of a request.
type Respond = fn(&str) -> (u16, &'static str);

/// Starts a server that keeps connections open, and returns a configuration for it and the number of connections.
async fn server(respond: Respond) -> (SdkConfig, Arc<AtomicUsize>) {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
    let address = format!("http://{}", listener.local_addr().unwrap());
    let connections = Arc::new(AtomicUsize::new(0));
    let count = Arc::clone(&connections);
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            count.fetch_add(1, Ordering::SeqCst);
            tokio::spawn(serve(stream, respond));
        }
    });
    let credentials = SharedCredentialsProvider::new(Credentials::new("id", "secret", None, None, "test"));
    let config = oncebox::aws::config().await.into_builder().endpoint_url(address).region(Region::new("us-east-1"));
    (config.credentials_provider(credentials).build(), connections)
}

async fn serve(mut stream: TcpStream, respond: Respond) {
    let mut request = Vec::new();
    while stream.read_buf(&mut request).await.is_ok_and(|length| length > 0) {
        if is_complete(&String::from_utf8_lossy(&request)) {
            let (status, body) = respond(&String::from_utf8_lossy(&request));
            request.clear();
            let length = body.len();
            let head =
                format!("HTTP/1.1 {status} -\r\ncontent-type: application/x-amz-json-1.0\r\ncontent-length: {length}");
            let _ = stream.write_all(format!("{head}\r\n\r\n{body}").as_bytes()).await;
        }
    }
}

fn is_complete(request: &str) -> bool {
    let Some((head, body)) = request.split_once("\r\n\r\n") else { return false };
    let head = head.to_ascii_lowercase();
    let length = head.lines().find_map(|line| line.strip_prefix("content-length:")?.trim().parse().ok());
    body.len() >= length.unwrap_or(0)
}

/// Creates a publisher whose requests take no time on the paused clock.
fn publisher(config: &SdkConfig) -> Arc<dyn Publisher> {
    oncebox::aws::publisher(&config.to_builder().sleep_impl(RealTime).timeout_config(RealTime::timeouts()).build())
}

fn relay_to(config: &SdkConfig, routes: &str) -> Fixture {
    let mut fixture = Fixture::new();
    let relay = Relay::new(fixture.database.clone(), publisher(config), "outbox", routes.parse().unwrap());
    fixture.relay = relay.quarantine("quarantine");
    fixture
}

/// Publishes three events to a queue of which this server refuses whole requests.
async fn publish_to_queue(respond: Respond) -> Fixture {
    let (config, _) = server(respond).await;
    let fixture = relay_to(&config, r#"{"Standard": ["https://queue"]}"#);
    fixture.write("Standard", ["a-1", "b-1", "c-1"]);
    assert_eq!(fixture.deliver().await, None);
    fixture
}

const DENIED: (u16, &str) = (403, r#"{"__type": "AccessDeniedException"}"#);
const PUBLISHED: (u16, &str) = (
    200,
    "<PublishBatchResponse><PublishBatchResult><Successful><member><Id>0</Id></member></Successful>\
     </PublishBatchResult></PublishBatchResponse>",
);
const ACCEPTED: (u16, &str) =
    (200, r#"{"Successful": [{"Id": "0", "MessageId": "m", "MD5OfMessageBody": "0"}], "Failed": []}"#);

#[tokio::test(start_paused = true)]
async fn messages_that_are_refused_together_are_sent_one_by_one() {
    let too_large: Respond = |request| match request.matches("\"MessageBody\"").count() {
        1 if !request.contains("body of b-1") => ACCEPTED,
        _ => (400, r#"{"__type": "com.amazonaws.sqs#BatchRequestTooLong"}"#),
    };
    let invalid: Respond = |request| match request.contains("body of b-1") {
        false => ACCEPTED,
        true => (400, r#"{"__type": "com.amazonaws.sqs#InvalidMessageContents"}"#),
    };
    for (respond, code) in [(too_large, "BatchRequestTooLong"), (invalid, "InvalidMessageContents")] {
        let fixture = publish_to_queue(respond).await;
        let [message] = &fixture.quarantined().await[..] else { panic!("one row is rejected") };
        assert!(message.message_id == "b-1" && message.detail.contains(code), "{message:?}");
        assert!(fixture.rows().is_empty());
    }
}

#[tokio::test(start_paused = true)]
async fn a_fifo_queue_gets_a_deduplication_id() {
    let has_id: Respond = |request| match request.split_once(r#""MessageDeduplicationId":""#) {
        Some((_, id)) if id.find('"') == Some(64) => ACCEPTED,
        _ => DENIED,
    };
    let fixture = relay_to(&server(has_id).await.0, r#"{"Fifo": ["https://queue.fifo"]}"#);
    fixture.write("Fifo", ["a-1"]);
    assert_eq!(fixture.deliver().await, None);
    assert!(fixture.rows().is_empty());
}

#[tokio::test(start_paused = true)]
async fn events_wait_if_an_operator_can_repair_why_their_queue_refuses_them() {
    let errors: [Respond; 4] = [
        |_| (400, r#"{"__type": "com.amazonaws.sqs#QueueDoesNotExist"}"#),
        |_| (403, r#"{"__type": "AccessDeniedException"}"#),
        |_| (400, r#"{"__type": "com.amazonaws.sqs#KmsAccessDenied"}"#),
        |_| (400, r#"{"__type": "InvalidParameterValue", "message": "Value x for parameter QueueUrl is invalid."}"#),
    ];
    for respond in errors {
        let fixture = publish_to_queue(respond).await;
        assert_eq!((fixture.quarantined().await.len(), fixture.rows().len()), (0, 3));
    }
}

#[tokio::test(start_paused = true)]
async fn a_denial_is_logged_with_its_message_unless_that_can_quote_the_request() {
    const BY_TOPIC: &str = "<ErrorResponse><Error><Code>AuthorizationError</Code>\
        <Message>no identity-based policy allows it</Message></Error></ErrorResponse>";
    const BY_QUEUE: &str = r#"{"__type": "AccessDenied", "message": "a service control policy"}"#;
    const BY_KEY: &str = r#"{"Successful": [],
        "Failed": [{"Id": "0", "SenderFault": true, "Code": "KmsAccessDenied", "Message": "a key policy"}]}"#;
    const BY_BUS: &str = r#"{"Entries": [{"ErrorCode": "AccessDeniedException", "ErrorMessage": "a boundary"}]}"#;
    const QUOTING: &str = r#"{"__type": "InvalidSignatureException", "message": "SECRET"}"#;
    let cases: [(&str, Respond, &str); 5] = [
        (STANDARD, |_| (403, BY_TOPIC), "AuthorizationError: no identity-based policy allows it"),
        (QUEUE, |_| (403, BY_QUEUE), "AccessDenied: a service control policy"),
        (QUEUE, |_| (200, BY_KEY), "KmsAccessDenied: a key policy"),
        ("arn:aws:events:r:1:event-bus/orders", |_| (200, BY_BUS), "AccessDeniedException: a boundary"),
        (QUEUE, |_| (403, QUOTING), "InvalidSignatureException"),
    ];
    for (address, respond, expected) in cases {
        let (logs, _guard) = Capture::start("warn");
        let fixture = relay_to(&server(respond).await.0, &format!(r#"{{"*": ["{address}"]}}"#));
        let mut row = fixture.row("Order", "a-1");
        row.insert("body".to_owned(), text(r#"{"specversion":"1.0","id":"1","source":"/shop","type":"OrderPlaced"}"#));
        fixture.memory.put_item("outbox", row);
        fixture.deliver().await;
        assert_eq!(logs.with_message("events were left to the sweeper")[0]["error"], format!("{address}: {expected}"));
    }
}

#[tokio::test(start_paused = true)]
async fn an_event_bus_accepts_events_one_by_one() {
    let (config, _) = server(|request| {
        if request.contains("DescribeEventBus") {
            return (200, "{}");
        }
        let entry = r#""Source":"/shop","DetailType":"OrderPlaced""#;
        let is_valid = request.contains(entry) && request.contains("arn:aws:events:r:1:event-bus/orders");
        match request.matches("\"Detail\"").count() {
            3 if is_valid => (
                200,
                r#"{"Entries": [{"EventId": "1"}, {"ErrorCode": "MalformedDetail"}, {"ErrorCode": "InternalFailure"}]}"#,
            ),
            1 => (400, r#"{"__type": "ValidationException", "message": "Total size of the entries in the request is"}"#),
            _ => (400, r#"{"__type": "ValidationException"}"#),
        }
    })
    .await;
    let mut fixture = Fixture::new();
    let routes = r#"{"Standard": ["arn:aws:events:r:1:event-bus/orders"]}"#.parse().unwrap();
    fixture.relay = Relay::new(fixture.database.clone(), publisher(&config), "outbox", routes);
    fixture.relay = fixture.relay.quarantine("quarantine");
    for id in ["accepted-1", "malformed-1", "none-1", "large-1"] {
        let mut row = fixture.row("Standard", id);
        if id != "none-1" {
            let event = format!(r#"{{"specversion":"1.0","id":"{id}","source":"/shop","type":"OrderPlaced"}}"#);
            row.insert("body".to_owned(), text(event));
        }
        fixture.memory.put_item("outbox", row);
    }
    assert_eq!(fixture.deliver().await, None);
    assert!(fixture.rows().is_empty());
    let quarantined = fixture.quarantined().await;
    let detail = |id| &*quarantined.iter().find(|message| message.message_id == id).unwrap().detail;
    assert_eq!(quarantined.len(), 3);
    assert!(detail("malformed-1").contains("MalformedDetail"));
    assert!(detail("none-1").contains("not a CloudEvents JSON object"));
    assert!(detail("large-1").contains("BatchRequestTooLong"), "it is sent again, alone");
}

/// `PutEvents` accepts events for a missing bus, and drops them.
#[tokio::test(start_paused = true)]
async fn an_event_waits_until_its_event_bus_exists() {
    let (config, _) = server(|request| match request.contains("DescribeEventBus") {
        true if request.contains("event-bus/missing") => (400, r#"{"__type": "ResourceNotFoundException"}"#),
        // The owner of a bus in another account can allow only `PutEvents`.
        true => (400, r#"{"__type": "AccessDeniedException"}"#),
        false => (200, r#"{"Entries": [{"EventId": "1"}]}"#),
    })
    .await;
    let (logs, _guard) = Capture::start("warn");
    let mut fixture = Fixture::new();
    let routes =
        r#"{"Missing": ["arn:aws:events:r:1:event-bus/missing"], "Foreign": ["arn:aws:events:r:2:event-bus/x"]}"#;
    let publisher = publisher(&config);
    fixture.relay = Relay::new(fixture.database.clone(), publisher, "outbox", routes.parse().unwrap());
    for (id, route) in [("a-1", "Missing"), ("b-1", "Foreign")] {
        let mut row = fixture.row(route, id);
        row.insert("body".to_owned(), text(r#"{"specversion":"1.0","id":"1","source":"/shop","type":"OrderPlaced"}"#));
        fixture.memory.put_item("outbox", row);
    }
    assert_eq!(fixture.deliver().await, None);
    assert_eq!(fixture.rows(), ["a-1"]);
    assert!(logs.text().contains("event-bus/missing: the event bus does not exist"), "{}", logs.text());
}

#[tokio::test(start_paused = true)]
async fn the_relay_asks_for_its_event_bus_every_ten_seconds_and_keeps_its_answer_while_it_is_throttled() {
    let (aws, error) = (oncebox_testing::ScriptedTransport::default(), Arc::new(std::sync::Mutex::new(None)));
    let answer = Arc::clone(&error);
    aws.always(move |request| {
        let is_put = request.headers()["x-amz-target"].to_str().unwrap().ends_with("PutEvents");
        match *answer.lock().unwrap() {
            Some(code) if !is_put => oncebox::http::Response::new(400, format!(r#"{{"__type": "{code}"}}"#)),
            _ => oncebox::http::Response::new(200, r#"{"Entries": [{"EventId": "1"}]}"#),
        }
    });
    let mut fixture = Fixture::new();
    let routes = r#"{"Standard": ["arn:aws:events:eu-central-1:1:event-bus/orders"]}"#.parse().unwrap();
    let publisher = oncebox::aws::publisher(&oncebox_testing::aws_config(aws.clone()));
    fixture.relay = Relay::new(fixture.database.clone(), publisher, "outbox", routes);

    let (throttled, deleted) = (Some("ThrottlingException"), Some("ResourceNotFoundException"));
    let steps =
        [(0, None, true), (9, deleted, true), (60, throttled, true), (60, deleted, false), (60, throttled, false)];
    for (number, (seconds, code, is_published)) in steps.into_iter().enumerate() {
        *error.lock().unwrap() = code;
        tokio::time::sleep(Duration::from_secs(seconds)).await;
        let id = format!("event{number}-1");
        let mut row = fixture.row("Standard", &id);
        row.insert("body".to_owned(), text(r#"{"specversion":"1.0","id":"1","source":"/shop","type":"OrderPlaced"}"#));
        fixture.memory.put_item("outbox", row);
        fixture.deliver().await;
        assert_eq!(fixture.rows().contains(&id), !is_published, "{id}");
    }
}

#[tokio::test(start_paused = true)]
async fn clients_with_one_configuration_share_a_connection() {
    let (config, connections) = server(|_| (200, "{}")).await;
    let _clock = RealTime::hold_clock();
    let read = async |config: &SdkConfig| {
        oncebox::aws::database(config).get("things", item([("id", text("1"))])).await.unwrap();
    };
    read(&config).await;
    read(&config).await;
    assert_eq!(connections.load(Ordering::SeqCst), 1);

    let timeouts = TimeoutConfig::builder().connect_timeout(Duration::from_secs(1)).build();
    read(&config.into_builder().timeout_config(timeouts).build()).await;
    assert_eq!(connections.load(Ordering::SeqCst), 2, "other timeouts need a connection of their own");
}

/// A producer in another language has no commit that checks the number.
#[tokio::test(start_paused = true)]
async fn message_attributes_are_sent_unless_sns_would_drop_the_message_for_their_number() {
    let (config, _) = server(|request| match request {
        _ if request.contains(r#""a7":{"StringValue":"acme""#) => ACCEPTED,
        _ if request.contains(".Name=a7&") => PUBLISHED,
        _ => DENIED,
    })
    .await;
    let fixture = relay_to(&config, ROUTES);
    for (route, id, count) in [("TopicAndQueue", "a-1", 8), ("Standard", "b-1", 9)] {
        let mut extensions = Extensions::default();
        (0..count).for_each(|n| extensions.insert_attribute(format!("a{n}"), "acme"));
        let mut row = fixture.row(route, id);
        row.insert("body".to_owned(), text(serde_json::to_string(&extensions).unwrap()));
        fixture.memory.put_item("outbox", row);
    }
    assert_eq!((fixture.deliver().await, fixture.rows().len()), (None, 0));
    let [message] = &fixture.quarantined().await[..] else { panic!("one row is rejected") };
    assert!(message.message_id == "b-1" && message.detail.contains("TooManyMessageAttributes"), "{message:?}");
}

/// The Region of a client selects its endpoint, and is part of its signature.
#[tokio::test(start_paused = true)]
async fn each_destination_is_called_in_its_own_region() {
    let (config, _) = server(|request| match request {
        _ if request.contains("/eu-west-1/sqs/aws4_request") && request.contains("/far") => ACCEPTED,
        _ if request.contains("/us-east-1/sqs/aws4_request") && request.contains("/near") => ACCEPTED,
        _ if request.contains("/eu-west-2/sns/aws4_request") => PUBLISHED,
        _ if request.contains("/eu-west-3/events/aws4_request") => (200, r#"{"Entries": [{"EventId": "1"}]}"#),
        _ => DENIED,
    })
    .await;
    for address in [
        "https://sqs.eu-west-1.amazonaws.com/1/far",
        "https://sqs.eu-west-1.api.aws/1/far",
        "https://eu-west-1.queue.amazonaws.com/1/far",
        "https://vpce-1.sqs.eu-west-1.vpce.amazonaws.com/1/far",
        "https://sqs.us-east-1.amazonaws.com/1/near",
        "http://emulator:4566/1/near",
        "arn:aws:sns:eu-west-2:1:orders",
        "arn:aws:events:eu-west-3:1:event-bus/orders",
    ] {
        let fixture = relay_to(&config, &format!(r#"{{"*": ["{address}"]}}"#));
        let mut row = fixture.row("Order", "a-1");
        row.insert("body".to_owned(), text(r#"{"specversion":"1.0","id":"1","source":"/shop","type":"OrderPlaced"}"#));
        fixture.memory.put_item("outbox", row);
        fixture.deliver().await;
        assert_eq!((fixture.rows().len(), fixture.quarantined().await.len()), (0, 0), "{address}");
    }
}

#[tokio::test]
async fn only_a_conflict_means_that_dynamodb_is_writing_an_item() {
    async fn ask(respond: Respond) -> Result<bool, String> {
        let store = DynamoStore::new(aws_sdk_dynamodb::Client::new(&server(respond).await.0));
        store.transact_get("outbox", vec![item([("pk", text("a"))])]).await.map_err(|error| error.code)
    }
    macro_rules! cancelled {
        ($first:literal, $second:literal) => {
            |_| {
                (
                    400,
                    concat!(
                        r#"{"__type": "TransactionCanceledException", "CancellationReasons": [{"Code": ""#,
                        $first,
                        r#""}, {"Code": ""#,
                        $second,
                        r#""}]}"#
                    ),
                )
            }
        };
    }
    assert_eq!(ask(cancelled!("None", "TransactionConflict")).await, Ok(false));
    assert_eq!(ask(cancelled!("TransactionConflict", "ThrottlingError")).await.unwrap_err(), "ThrottlingError");
    assert_eq!(
        ask(cancelled!("ProvisionedThroughputExceeded", "None")).await.unwrap_err(),
        "ProvisionedThroughputExceeded"
    );
    assert_eq!(ask(cancelled!("None", "ValidationError")).await.unwrap_err(), "ValidationException");
}
