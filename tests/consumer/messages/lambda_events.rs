//! The event that Lambda sends, record by record, and the response to it.

use oncebox::consumer::InvocationError;
use oncebox_testing::{PausedClock, SqsBatch};
use serde_json::{Value, json};

use crate::fixture::Does::{FailTemporarily, Pay};
use crate::fixture::{Function, event_json};

fn pay(id: &str, account: &str) -> String {
    event_json(id, account, Pay)
}

#[tokio::test(start_paused = true)]
async fn the_response_lists_failed_records_once() {
    let function = Function::new();
    let failing = event_json("1", "a", FailTemporarily);
    let batch = SqsBatch::standard("q").record("1", &failing).record("2", &pay("2", "a")).record("1", &failing);
    let respond = async |batch: SqsBatch| {
        let deadline = PausedClock::start().deadline_in(10_000);
        serde_json::to_string(&function.consumer.handle(&batch.to_json(), deadline).await.unwrap()).unwrap()
    };
    assert_eq!(respond(batch).await, r#"{"batchItemFailures":[{"itemIdentifier":"1"}]}"#);
    assert_eq!(respond(SqsBatch::standard("q")).await, r#"{"batchItemFailures":[]}"#);
}

/// Lambda would take an invalid id for a failure of the whole batch, or for none.
#[tokio::test(start_paused = true)]
async fn a_record_without_an_id_fails_the_invocation_after_the_others_are_applied() {
    let body = event_json("2", "b", FailTemporarily);
    let mut records = vec![json!({"body": body}), json!({"body": "{}"}), json!(null), json!("text")];
    records.extend([json!(null), json!(""), json!(7), json!({})].map(|id| json!({"messageId": id, "body": body})));
    // Serde also reads a struct from a list of its fields.
    records.push(json!(["2", "receipt", pay("2", "b"), {}, "arn"]));
    for record in records {
        let function = Function::new();
        let batch = SqsBatch::standard("q").record("1", &pay("1", "a")).raw(record.clone()).record("3", &pay("3", "c"));
        for _ in 0..2 {
            let error = function.invoke(&batch.to_json()).await.unwrap_err();
            assert!(matches!(error, InvocationError::Unidentified { records: 1, of: 3 }), "{record}: {error}");
        }
        assert_eq!(["a", "b", "c"].map(|account| function.paid(account)), [1, 0, 1], "{record}");
    }
}

#[tokio::test(start_paused = true)]
async fn an_event_of_another_source_fails_the_invocation() {
    let list = json!([[{"messageId": "1", "body": pay("1", "a")}]]).to_string();
    for event in ["{}", "[]", "null", r#"{"Records": null}"#, r#"{"Records": {}}"#, "\"text\"", &list] {
        assert!(matches!(Function::new().invoke(event).await, Err(InvocationError::NotABatch(_))), "{event}");
    }
}

#[tokio::test(start_paused = true)]
async fn unexpected_attributes_do_not_fail_a_record() {
    for attributes in [
        json!({"attributes": null, "md5OfMessageAttributes": null, "messageAttributes": {"x": {"stringListValues": null}}}),
        json!({"attributes": {}, "messageAttributes": null}),
        json!({"attributes": {"ApproximateReceiveCount": 1}}),
        json!({"attributes": {"ApproximateReceiveCount": "many"}}),
        json!({"attributes": ["5", "A"]}),
        json!({"receiptHandle": 7, "awsRegion": {}, "eventSourceARN": null}),
    ] {
        let function = Function::new();
        let mut record = attributes;
        record["messageId"] = json!("1");
        record["body"] = json!(pay("1", "a"));
        let batch = SqsBatch::standard("q").raw(record.clone()).record("2", &pay("2", "b"));
        assert_eq!(function.invoke(&batch.to_json()).await.unwrap(), [""; 0], "{record}");
        assert_eq!((function.paid("a"), function.paid("b")), (1, 1), "{record}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_record_without_a_text_body_is_quarantined_as_a_whole() {
    for record in [
        json!({"messageId": "1"}),
        json!({"messageId": "1", "body": null}),
        json!({"messageId": "1", "body": {"a": 1}}),
    ] {
        let function = Function::new();
        let batch = SqsBatch::standard("q").raw(record.clone()).record("2", &pay("2", "a"));
        assert_eq!(function.invoke(&batch.to_json()).await.unwrap(), [""; 0]);
        let entry = function.memory.items("quarantine").remove(0);
        let body: Value = serde_json::from_str(entry["body"].as_s().unwrap()).unwrap();
        assert_eq!((body, function.paid("a")), (record, 1));
    }
}

/// Valid JSON that not every parser accepts.
#[tokio::test(start_paused = true)]
async fn a_record_of_unusual_json_does_not_affect_its_neighbours() {
    let nested = format!("{}{}", "[".repeat(200_000), "]".repeat(200_000));
    let nested_event = pay("1", "b").replace(r#""data":"#, &format!(r#""x":{nested},"data":"#));
    let body = json!(pay("1", "b"));
    for fields in [
        // Half of a surrogate pair, which a string cannot hold. SQS rejects it in a body.
        format!(r#""body":{body},"x":"\udfff""#),
        r#""body":"one","body":"two""#.to_owned(),
        r#""messageId":"odd","body":"one""#.to_owned(),
        format!(r#""body":{body},"attributes":{{"MessageGroupId":"a","MessageGroupId":"b"}}"#),
        format!(r#""body":{body},"x":{nested}"#),
        format!(r#""body":{}"#, json!(nested_event)),
        format!(r#""body":{}"#, json!(nested)),
        format!(r#""body":{}"#, json!("\"".repeat(1024 * 1024))),
        format!(r#""body":{}"#, json!("\u{0}\u{feff}")),
    ] {
        let function = Function::new();
        let good = json!({"messageId": "good", "body": pay("2", "a")});
        let event = format!(r#"{{"Records":[{{"messageId":"odd",{fields}}},{good}]}}"#);
        let start: String = fields.chars().take(100).collect();
        match function.invoke(&event).await {
            Ok(failed) => assert!(!failed.contains(&"good".to_owned()), "{start}"),
            Err(error) => assert!(matches!(error, InvocationError::Unidentified { records: 1, of: 2 }), "{start}"),
        }
        assert_eq!(function.paid("a"), 1, "{start}");
    }
}
