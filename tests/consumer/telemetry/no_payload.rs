//! No log line, metric, error or `Debug` output has payload.

use std::borrow::Cow;
use std::fmt::Debug;
use std::time::Duration;

use aws_sdk_dynamodb::types::{Put, TransactWriteItem};
use jiff::Timestamp;
use oncebox::consumer::{Consumer, HandlerError};
use oncebox::dynamodb::Table;
use oncebox::dynamodb::{CancelCode, CancelReason, DynamoStore, Item, Page, WriteError};
use oncebox::effect::{Effects, Insert, Reads, Upsert};
use oncebox::event::{Emit, Envelope, Event, Message};
use oncebox::inbox::IdempotentRequest;
use oncebox::outbox::{CommitError, Transaction};
use oncebox::quarantine::{QuarantinedMessage, Reason};
use oncebox::time::Deadline;
use oncebox_testing::{Given, SqsBatch, SqsMessage, database, item, text};
use oncebox_tests::{Capture, sdk_action};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::failing_dynamodb::failing_dynamodb;
use crate::fixture::Function;

const SECRET: &str = "4111-SECRET-1111";

#[derive(Serialize, Deserialize)]
struct Charge {
    card: String,
}

impl Event for Charge {
    const TYPE: &'static str = "Charge";
    const AGGREGATE_TYPE: &'static str = "Order";

    fn aggregate_id(&self) -> Cow<'_, str> {
        "o-1".into()
    }
}

fn charge() -> Charge {
    Charge { card: SECRET.to_owned() }
}

fn body() -> String {
    json!({"specversion": "1.0", "id": "e-1", "source": "/test", "type": "Charge", "data": charge()}).to_string()
}

fn put(card: &str) -> Result<Put, HandlerError> {
    Ok(Put::builder().table_name("cards").set_item(Some(item([("id", text(card))]))).build()?)
}

type Handler = fn(&str) -> Result<Effects, HandlerError>;

/// Handlers that succeed or fail with the card number.
const HANDLERS: [Handler; 9] = [
    |card| Ok(Effects::new().write(sdk_action(put(card)?)).emit(charge())),
    |card| Err(serde_json::from_str::<u64>(&json!(card).to_string()).unwrap_err().into()),
    |card| Err(card.parse::<Timestamp>().unwrap_err().into()),
    |card| Err(format!("2027-01-15T08:00:00Z {card}").parse::<Timestamp>().unwrap_err().into()),
    |_card| Err(HandlerError::permanent("the card is blocked")),
    |card| panic!("cannot charge {card}"),
    // The item is too large.
    |card| Ok(Effects::new().write(sdk_action(put(&card.repeat(30_000))?))),
    // DynamoDB rejects two writes of one item.
    |card| Ok(Effects::new().write(sdk_action(put(card)?)).write(sdk_action(put(card)?))),
    // DynamoDB rejects an empty key.
    |_card| Ok(Effects::new().write(sdk_action(put("")?))),
];

#[test]
fn handlers_and_bodies_are_not_logged() {
    let (logs, _guard) = Capture::start("trace");
    // The hook belongs to the process, and the tests in other threads need the messages of their panics.
    let (own, default) = (std::thread::current().id(), std::panic::take_hook());
    std::panic::set_hook(Box::new(move |panic| {
        if std::thread::current().id() == own { oncebox::telemetry::log_panic(panic) } else { default(panic) }
    }));
    let event: Value = serde_json::from_str(&body()).unwrap();
    let with = |field: &str, value| {
        let mut event = event.clone();
        event[field] = value;
        event.to_string()
    };
    let bodies = [
        SECRET.to_owned(),
        format!("\"{SECRET}\""),
        format!("{{\"{SECRET}"),
        with("specversion", json!(SECRET)),
        with("subject", json!([SECRET])),
        with("time", json!(SECRET)),
        with("schemaversion", json!("9")),
        with("data", json!({ "card": [SECRET] })),
        with("data", json!({ "cart": SECRET })),
    ];
    for handler in HANDLERS {
        let handle = move |event: Message<Charge>| async move { handler(&event.card) };
        let scenario = Given::new().table("cards", ["id"]).consumer(|kit| {
            let consumer = Consumer::new("charging", kit.database()).inbox("inbox").quarantine("quarantine");
            consumer.outbox(kit.outbox()).on(handle).build()
        });
        let messages = bodies.iter().map(SqsMessage::body).chain([SqsMessage::new(&charge())]);
        scenario.when_batch(messages);
    }
    drop(std::panic::take_hook());
    let text = logs.text();
    assert!(!text.contains(SECRET), "{:?}", text.lines().find(|line| line.contains(SECRET)));
    // The log still says what happened.
    assert!(text.contains(r#""message":"panic""#) && text.contains("no_payload.rs:"));
    assert!(text.contains("the JSON does not have the expected shape") && text.contains(r#""quarantined":true"#));
}

/// DynamoDB's errors can quote the request.
#[tokio::test(start_paused = true)]
async fn requests_that_dynamodb_quotes_are_not_logged() {
    let (logs, _guard) = Capture::start("trace");
    let message = format!("The parameter cannot be converted to a numeric value: {SECRET}");
    // The first code means that nothing was written, and the second one that the outcome is unknown.
    for code in ["ValidationException", "SerializationException"] {
        let (client, _) = failing_dynamodb(400, code, &message);
        let database = database(DynamoStore::new(client));
        let handle = |_event: Message<Charge>, reads: Reads| async move {
            reads.get(&Table::new("cards", ["id"]).unchecked(), "1").await?;
            Ok::<_, HandlerError>(Effects::new())
        };
        let commit = |event: Message<Charge>| async move {
            Ok::<_, HandlerError>(Effects::new().write(sdk_action(put(&event.card)?)))
        };
        let builder = || Consumer::new("charging", database.clone()).inbox("inbox").quarantine("quarantine");
        let batch = SqsBatch::standard("q").record("1", &body()).receive_count(2).to_json();
        for consumer in [builder().on(handle).build().unwrap(), builder().on(commit).build().unwrap()] {
            let deadline = Deadline::after(database.now(), Duration::from_secs(1));
            assert_eq!(consumer.handle(&batch, deadline).await.unwrap().batch_item_failures.len(), 1);
        }
    }
    let text = logs.text();
    assert!(!text.contains(SECRET), "{text}");
    assert!(text.contains("r-7"), "the id of the request is logged");
}

#[tokio::test(start_paused = true)]
async fn the_error_of_an_invocation_has_no_payload() {
    for event in [format!("\"{SECRET}\""), format!("{{\"Records\":\"{SECRET}\"}}"), SECRET.to_owned()] {
        let error = Function::new().invoke(&event).await.unwrap_err();
        assert!(!format!("{error:?} {error}").contains(SECRET), "{error:?}");
    }
}

fn secret_item() -> Item {
    item([("id", text("a")), ("iban", text(SECRET))])
}

#[test]
fn debug_output_shows_sizes_instead_of_payload() {
    let event = Envelope::parse(&body()).unwrap();
    let message = Message::new(charge(), event.clone(), Timestamp::UNIX_EPOCH, 2);
    let put = || Put::builder().table_name("accounts").set_item(Some(secret_item())).build().unwrap();
    let key = || item([("id", text(SECRET))]);
    let reason = || CancelReason { code: CancelCode::ConditionalCheckFailed, item: Some(secret_item()) };
    let request = IdempotentRequest::new("api", "client", &"key".parse().unwrap(), SECRET).response(SECRET);
    let outputs: [(&dyn Debug, &str); 14] = [
        (&event, "e-1"),
        (&message, "e-1"),
        (&Effects::new().write(sdk_action(put())), "<1 actions>"),
        (&Transaction::new().write(sdk_action(put())), "<1 actions>"),
        (&Insert::once("ledger", ["id"], secret_item()), "<2 attributes>"),
        (&Upsert::if_newer("accounts", key(), 1).set("iban", text(SECRET)), "<1 attributes>"),
        (&Upsert::next("accounts", key(), 1).set("iban", text(SECRET)).add("ibans", text(SECRET)), "<1 attributes>"),
        (&QuarantinedMessage::new("billing", Reason::Permanent, "no such account", SECRET), "<16 bytes>"),
        (&Page { items: vec![secret_item()], next: Some(secret_item()) }, "<1 items>"),
        (&reason(), "<2 attributes>"),
        (&WriteError::Cancelled(vec![reason()]), "ConditionalCheckFailed"),
        (&CommitError::ConditionFailed { index: 3, item: Some(secret_item()) }, "condition of business write 3"),
        (&request, "<16 bytes>"),
        (&Emit::new(&charge()), "Charge"),
    ];
    for (value, shown) in outputs {
        for output in [format!("{value:?}"), format!("{value:#?}")] {
            assert!(!output.contains(SECRET) && output.contains(shown), "{output}");
        }
    }
    // The SDK's own types show everything.
    assert!(format!("{:?}", TransactWriteItem::builder().put(put()).build()).contains(SECRET));
}
