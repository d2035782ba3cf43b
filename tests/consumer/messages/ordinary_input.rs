//! CloudEvents as other libraries write them, and messages that reach a consumer by mistake.

use oncebox::consumer::{Consumer, Verdict};
use oncebox::effect::Effects;
use oncebox::event::{Envelope, Message};
use oncebox::quarantine::Reason;
use oncebox_testing::{PausedClock, SqsBatch, SqsMessage, text};
use serde_json::{Value, json};

use crate::fixture::{Function, builder, given, paid, payments};

/// Base64 of the data of [`event`].
const ENCODED: &str = "eyJhY2NvdW50IjoiYSIsImhhbmRsZXIiOiJQYXkifQ==";

/// Returns a payment in which `changes` replace attributes.
fn event(changes: &Value) -> String {
    let mut event = json!({
        "specversion": "1.0", "id": "7", "source": "/shop", "type": "Payment", "subject": "42",
        "data": {"account": "a", "handler": "Pay"},
    });
    event.as_object_mut().unwrap().extend(changes.as_object().unwrap().clone());
    event.to_string()
}

#[track_caller]
fn assert_same_as_clean_form(body: &str) {
    payments()
        .when(SqsMessage::body(body))
        .then_applied()
        .when_batch([SqsMessage::body(event(&json!({}))), SqsMessage::body(body).in_notification()])
        .then_duplicate()
        .then_item("accounts", ["a"], paid(1));
}

#[test]
fn a_byte_order_mark_is_ignored() {
    let marked = format!("\u{feff}{}\r\n", event(&json!({})));
    assert_same_as_clean_form(&marked);
    assert_same_as_clean_form(&format!("\u{feff}{}", json!(marked)));
}

#[test]
fn data_can_be_base64() {
    let with_mark = format!("77u/{ENCODED}");
    for encoded in [ENCODED, ENCODED.trim_end_matches('='), &ENCODED.replace("Ijoi", "\r\nIjoi"), &with_mark] {
        assert_same_as_clean_form(&event(&json!({"data": null, "data_base64": encoded})));
    }
    let text = event(&json!({"data": null, "data_base64": "NDI=", "datacontenttype": "text/plain"}));
    assert_eq!(Envelope::parse(&text).unwrap().data.get(), r#""42""#);
}

#[test]
fn numbers_and_texts_can_replace_each_other() {
    for changes in [
        json!({"subject": 42, "id": 7}),
        json!({"subject": 42.0, "id": 7.0, "specversion": 1.0, "sequence": 3.0}),
        json!({"sequence": "01JABCDEF", "schemaversion": "1.0"}),
        json!({"sequence": "", "schemaversion": ""}),
    ] {
        assert_same_as_clean_form(&event(&changes));
    }
}

#[test]
fn a_time_can_lack_its_offset_or_be_an_epoch_time() {
    for time in [
        json!("2027-01-15T09:00:00.2500000+01:00"),
        json!("2027-01-15 08:00:00.25"),
        json!(1_800_000_000.25),
        json!(1_800_000_000_250_u64),
        json!("1800000000250000"),
    ] {
        let occurred_at = Envelope::parse(&event(&json!({"time": time}))).unwrap().occurred_at();
        assert_eq!(occurred_at.unwrap().unwrap().to_string(), "2027-01-15T08:00:00.25Z", "{time}");
    }
}

#[test]
fn the_decimals_of_an_id_are_kept() {
    let id = |number| Envelope::parse(&event(&json!({"id": "?"})).replace(r#""?""#, number)).unwrap().id;
    assert_eq!(["1.0", "1.5", "1.50"].map(id), ["1", "1.5", "1.50"]);
}

#[test]
fn the_error_names_the_field_and_its_type() {
    for (changes, error) in [
        (json!({"data": {"Account": "a", "Handler": "Pay"}}), "it has no `account`, which must be a string"),
        (json!({"data": {"account": 7}}), "the field `account` must be a string"),
        (json!({"subject": {}}), r#""subject" is invalid: it must be a string"#),
    ] {
        payments().when(SqsMessage::body(event(&changes))).then_quarantined(Reason::Malformed, error);
    }
}

#[test]
fn data_can_be_a_string_that_holds_json() {
    assert_same_as_clean_form(&event(&json!({"data": r#"{"handler": "Pay", "account": "a"}"#})));
}

#[test]
fn a_handler_of_strings_keeps_the_string_and_its_stored_hash() {
    async fn read(event: Message<String>) -> anyhow::Result<Effects> {
        assert_eq!(*event, "{ }");
        Ok(Effects::new())
    }
    let body = event(&json!({"data": "{ }"}));
    let hash = Envelope::parse(&body).unwrap().content_hash();
    given().consumer(|kit| builder(kit).on_type("Payment", read).build()).when(SqsMessage::body(body)).then_item(
        "inbox",
        ["payments#/shop#7"],
        |row| assert_eq!(row["content_hash"], text(hash)),
    );
}

#[test]
fn the_error_says_what_another_body_is_and_what_to_do() {
    for (body, error) in [
        (r#"["software.amazon.payloadoffloading.PayloadS3Pointer",{"s3BucketName":"b","s3Key":"k"}]"#, "pointer to S3"),
        (r#"["com.amazon.sqs.javamessaging.MessageS3Pointer",{}]"#, "pointer to S3"),
        (r#"{"id":"b-1","detail-type":"Payment","source":"shop","detail":{"id":1}}"#, "decode::event_bridge()"),
        (r#"{"Records":[{"eventSource":"aws:s3","s3":{}}]}"#, "decode::s3()"),
        (r#"{"Type":"SubscriptionConfirmation"}"#, "confirm the queue's subscription"),
        (r#"{"id":1,"type":{}}"#, "decode::json("),
        (" ", "the body is empty"),
        ("[{}]", "a JSON array"),
        (ENCODED, "decode::base64("),
        ("{\n'id': 1}", "the text is not JSON (line 2, column 1)"),
    ] {
        payments()
            .when_batch([SqsMessage::body(body), SqsMessage::body(body).in_notification()])
            .then_quarantined(Reason::Malformed, error);
    }
}

#[tokio::test(start_paused = true)]
async fn an_invocation_by_another_service_names_the_needed_source() {
    for (event, found) in [
        (json!({"Records": [{"EventSource": "aws:sns", "Sns": {"Message": event(&json!({}))}}]}), "aws:sns"),
        (json!({"Records": [{"eventSource": "aws:kinesis"}]}), "aws:kinesis"),
        (json!({"detail-type": "Payment", "detail": {}}), "not a batch"),
    ] {
        let error = Function::new().invoke(&event.to_string()).await.unwrap_err().to_string();
        assert!(error.contains(found) && error.contains("an SQS queue"), "{error}");
    }
}

/// If the batch were parsed again for each record, this would take many minutes.
#[tokio::test(start_paused = true)]
async fn slow_the_largest_batch_can_have_no_bodies() {
    let record = |id: usize| json!({"messageId": id.to_string(), "padding": "x".repeat(300)});
    let batch = (0..10_000).map(record).fold(SqsBatch::standard("q"), SqsBatch::raw);
    let function = Function::new();
    assert!(function.invoke(&batch.to_json()).await.unwrap().is_empty());
    assert_eq!(function.memory.items("quarantine").len(), 10_000);
}

#[test]
fn an_integer_can_have_a_fraction_of_zeros() {
    async fn read(event: Message<(u64, String, f64)>) -> anyhow::Result<Effects> {
        assert_eq!(*event, (9_007_199_254_740_993, "1.0".to_owned(), 10.5));
        Ok(Effects::new())
    }
    let with = |fraction| SqsMessage::json("Sum", &format!(r#"[ 9007199254740993{fraction}, "1.0", 10.50]"#));
    given()
        .consumer(|kit| builder(kit).on_type("Sum", read).build())
        .when_batch([with(".00").id("1"), with("").id("1"), with(".10")])
        .then_verdicts(["applied", "duplicate", "malformed"]);
}

#[tokio::test(start_paused = true)]
async fn a_copy_is_a_duplicate_after_a_handler_changes_between_string_and_struct() {
    async fn read(_: Message<String>) -> anyhow::Result<Effects> {
        Ok(Effects::new())
    }
    let Function { consumer: of_structs, database, .. } = Function::new();
    let of_strings = Consumer::new("payments", database).inbox("inbox").on_type("Payment", read).build().unwrap();
    for (id, versions) in [("1", [&of_strings, &of_structs]), ("2", [&of_structs, &of_strings])] {
        let body = event(&json!({"id": id, "data": r#"{"account": "a", "handler": "Pay"}"#}));
        let batch = SqsBatch::standard("q").record("m-1", &body).to_json();
        for (consumer, expected) in versions.into_iter().zip([Verdict::Applied, Verdict::Duplicate]) {
            let results = consumer.process(&batch, PausedClock::start().deadline_in(10_000)).await.unwrap();
            assert_eq!(results[0].verdict, expected, "{id}");
        }
    }
}

#[test]
fn a_negative_zero_is_the_integer_zero_but_another_id() {
    async fn read(event: Message<(i64, u8, String)>) -> anyhow::Result<Effects> {
        assert_eq!(*event, (0, 0, "-0".to_owned()));
        Ok(Effects::new())
    }
    let with = |zero| SqsMessage::json("Sum", &format!(r#"[{zero}, {zero}, "-0"]"#));
    given()
        .consumer(|kit| builder(kit).on_type("Sum", read).build())
        .when_batch([with("-0.0").id("1"), with("0").id("1"), with("-0"), with("-0E3"), with("-0.1")])
        .then_verdicts(["applied", "duplicate", "applied", "applied", "malformed"]);
    assert_eq!(Envelope::parse(&event(&json!({"id": -0.0}))).unwrap().id, "-0");
}
