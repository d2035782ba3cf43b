//! The functions do the work, and a contestant that does not is refused.

use serde_json::{Value, json};

use super::*;
use crate::http::Request;
use crate::work::{Sample, Work};

const CONSUMER: &str = "sqs-order-placed.json";
const RELAY: &str = "stream-insert.json";

/// This test is in `build/PACKAGE/HASH/out` of that folder.
fn programs() -> PathBuf {
    std::env::current_exe().unwrap().ancestors().nth(5).unwrap().to_owned()
}

fn path(sample: &str) -> PathBuf {
    [env!("CARGO_MANIFEST_DIR"), "../../events/samples", sample].iter().collect()
}

#[test]
#[cfg_attr(not(feature = "emulator"), ignore = "`make test-all` builds the functions")]
fn the_functions_do_the_work() {
    let folder = programs();
    for (function, sample, redelivered, one_item) in [
        ("billing", CONSUMER, false, false),
        ("billing", CONSUMER, true, false),
        ("billing", CONSUMER, false, true),
        ("outbox-relay", RELAY, false, false),
    ] {
        let command = vec![folder.join(function).to_str().unwrap().to_owned()];
        let contestants = vec![Program { command, sample: path(sample) }];
        let figures =
            run(&Options { contestants, batch: 30, redelivered, one_item, usual: None, latency_ms: 0, seconds: 0.1 })
                .unwrap();
        assert!(figures[0].calls_per_event > 0.0 && figures[0].peak_mib > 1.0, "{figures:?}");
        assert!(!one_item || figures[0].calls_per_event < 0.2, "the additions were not folded: {figures:?}");
    }
}

#[test]
#[cfg_attr(not(feature = "emulator"), ignore = "`make test-all` builds the functions")]
fn both_contestants_do_the_usual_work_with_the_same_requests() {
    let folder = programs().join("examples");
    for (work, usual, sample, redelivered, calls) in [
        ("route", Usual::Route(1000), "http-post-order.json", false, 1.0),
        ("route", Usual::Route(1000), "http-post-order.json", true, 1.0),
        ("put", Usual::Put(1000), CONSUMER, false, 2.0),
        ("list", Usual::List(100), CONSUMER, false, 4.0),
        ("call", Usual::Call(()), CONSUMER, false, 3.0),
    ] {
        let command = |name| vec![folder.join(name).to_str().unwrap().to_owned(), work.to_owned()];
        let contestants = ["hand-written-usual", "oncebox-usual"]
            .map(|name| Program { command: command(name), sample: path(sample) });
        let (contestants, usual) = (contestants.into(), Some(usual));
        let options =
            Options { contestants, batch: 1, redelivered, one_item: false, usual, latency_ms: 0, seconds: 0.1 };
        for figures in run(&options).unwrap() {
            assert_eq!(figures.calls_per_event.round(), calls, "{work}: {figures:?}");
        }
    }
}

/// One event of this sample: the work for it and its record.
fn event(sample: &str) -> (Work, Value) {
    let mut work = Work::default();
    let record = work.add(&mut Sample::read(&path(sample)).unwrap()).unwrap();
    (work, serde_json::from_str(&record).unwrap())
}

#[test]
fn a_message_has_the_times_that_its_sample_leaves_out() {
    let attributes = &event(CONSUMER).1["attributes"];
    assert!(attributes["SentTimestamp"].is_string() && attributes["ApproximateFirstReceiveTimestamp"].is_string());
}

fn call(work: &mut Work, operation: &str, body: &Value) -> Result<String, String> {
    let target = format!("DynamoDB_20120810.{operation}");
    work.call(&Request { target, body: body.to_string().into(), ..Request::default() })
}

fn publish(work: &mut Work, message: &Value) -> Result<String, String> {
    let form = form_urlencoded::Serializer::new(String::new())
        .append_pair("Action", "PublishBatch")
        .append_pair("PublishBatchRequestEntries.member.1.Message", message.as_str().unwrap())
        .finish();
    work.call(&Request { body: form.into(), ..Request::default() })
}

const SUCCESS: &[u8] = br#"{"batchItemFailures":[]}"#;

#[test]
fn a_consumer_charges_each_event_once_and_records_it() {
    let charge = |amount: &str| {
        json!({"TableName": "accounts", "Key": {"id": {"S": "000000010001"}},
            "ExpressionAttributeValues": {":delta": {"N": amount}}})
    };
    let inbox = json!({"TableName": "inbox", "ConditionExpression": "attribute_not_exists(pk)"});
    let (mut work, _) = event(CONSUMER);
    assert!(work.check(SUCCESS).unwrap_err().contains("1 accounts are not charged"));
    call(&mut work, "UpdateItem", &charge("-450")).unwrap();
    assert!(work.check(SUCCESS).unwrap_err().contains("1 charges are not recorded"));
    call(&mut work, "TransactWriteItems", &json!({"TransactItems": [{"Put": inbox}]})).unwrap();
    work.check(SUCCESS).unwrap();
    assert!(work.check(br#"{"batchItemFailures":[{"itemIdentifier":"1"}]}"#).is_err());
    assert!(call(&mut work, "UpdateItem", &charge("-450")).unwrap_err().contains("twice"));
    let (mut work, _) = event(CONSUMER);
    assert!(call(&mut work, "UpdateItem", &charge("-1")).unwrap_err().contains("did not charge 450"));
}

#[test]
fn a_relay_publishes_each_row_once_and_then_deletes_it() {
    let (mut work, record) = event(RELAY);
    let change = &record["dynamodb"];
    let message = &change["NewImage"]["body"]["S"];
    let delete = json!({"RequestItems": {"outbox": [{"DeleteRequest": {"Key": change["Keys"]}}]}});
    assert!(call(&mut work, "BatchWriteItem", &delete).unwrap_err().contains("not published"));
    assert!(publish(&mut work, &json!("{}")).is_err());
    publish(&mut work, message).unwrap();
    assert!(publish(&mut work, message).unwrap_err().contains("twice"));
    assert!(work.check(SUCCESS).unwrap_err().contains("1 published rows are not deleted"));
    call(&mut work, "BatchWriteItem", &delete).unwrap();
    work.check(SUCCESS).unwrap();
}
