//! Plain JSON, functions of users, and several formats in one queue.

use oncebox::decode::{self, attribute, constant, join};
use oncebox::effect::Effects;
use oncebox::event::{Envelope, Message};
use oncebox::quarantine::Reason;
use oncebox_testing::{MemoryStore, SqsMessage, database, text};
use serde_json::{Value, json};

use super::{decoding, message, on_event_bus, plain, plain_decoder};
use crate::fixture::Does::{FailPermanently, FailTemporarily, Pay};
use crate::fixture::{builder, given, handle, paid, payment};

#[test]
fn the_id_decides_what_is_a_duplicate() {
    decoding([plain_decoder()])
        .when_batch(["e-1", "e-2", "e-1"].map(|id| message(&plain(id, Pay))))
        .then_verdicts(["applied", "applied", "duplicate"])
        .republished()
        .then_duplicate()
        .then_item("accounts", ["a"], paid(2))
        .then_item("inbox", ["payments#/payments#e-1"], |row| assert_eq!(row["event_type"], text("Payment")));
}

#[test]
fn an_id_in_the_data_can_be_a_number_or_its_digits() {
    decoding([plain_decoder()])
        .when_batch([json!(7), json!("7"), json!("8"), json!(8)].map(|id| message(&plain(id, Pay))))
        .then_verdicts(["applied", "duplicate", "applied", "duplicate"]);
}

#[test]
fn a_message_without_its_id_is_quarantined_as_it_came() {
    for id in [json!(null), json!(""), json!(" "), json!(false), json!({}), json!(["e-1"])] {
        let body = format!("{:#}\n", plain(id, Pay));
        let scenario = decoding([plain_decoder()])
            .when(SqsMessage::body(&body))
            .then_quarantined(Reason::Malformed, r#""/payments" found no id (a string or a number) in /eventId"#);
        assert_eq!(scenario.quarantined()[0].body, body);
    }
}

#[test]
fn an_error_fits_its_cause() {
    let with = |name: &str, value: &str| format!(r#"{{"eventId": "e-1", "kind": "Payment", "{name}": {value}}}"#);
    let cloud_event = |name: &str, value: &str| {
        format!(r#"{{"specversion": "1.0", "id": "1", "source": "/a", "type": "Payment", "{name}": {value}}}"#)
    };
    for (body, cause) in [
        (with("n", "1234567890123456789012"), "needs a sequence in /n, but it is too large"),
        (with("n", r#""1234567890123456789012""#), "needs a sequence in /n, but it is too large"),
        (with("n", "-1"), "must not be negative"),
        (with("n", "1.5"), "must be a whole number"),
        (with("v", "5000000000"), "needs a schema version in /v, but it is too large"),
        (with("v", r#""v2""#), "with digits only"),
        (with("at", "86400"), "must have 10, 13, 16 or 19 digits"),
        (with("at", r#""2027-02-30T08:00:00Z""#), "a date that exists"),
        (cloud_event("sequence", "1234567890123456789012"), "it is too large"),
        (cloud_event("schemaversion", "5000000000"), "it is too large"),
        (r#"{"eventId": " "}"#.to_owned(), "/eventId (it is empty)"),
        (r#"{"eventId": {"$oid": "1"}}"#.to_owned(), "/eventId (it is an object)"),
        (r#"{"EventID": "e-1"}"#.to_owned(), "the message has /EventID, and pointers are case-sensitive"),
        (format!("[{}]", with("n", "1")), "the body is a JSON array"),
        (r#"{"eventId": "e-1",}"#.to_owned(), "needs valid JSON"),
    ] {
        decoding([plain_decoder().sequence("/n").schema_version("/v").time("/at")])
            .when(SqsMessage::body(body))
            .then_quarantined(Reason::Malformed, cause);
    }
}

#[test]
fn the_error_of_invalid_json_begins_with_its_position() {
    let scenario = decoding([plain_decoder()]).when(SqsMessage::body(r#"{"eventId": "e-1",}"#));
    assert!(scenario.quarantined()[0].detail.starts_with("the text is not JSON (line 1, column 19)"));
}

#[test]
fn the_id_of_a_wrapper_never_replaces_a_missing_one() {
    let data = json!({"account": "a", "handler": "Pay"});
    let notification = json!({"Type": "Notification", "TopicArn": "t", "MessageId": "n", "Message": data.to_string()});
    decoding(["/id", "/MessageId"].map(|id| decode::json("/p").id(id).event_type(constant("Payment"))))
        .when_batch([message(&on_event_bus("b-1", "shop", &data)), message(&notification)])
        .then_quarantined(Reason::Malformed, "found no id");
}

#[test]
fn large_numbers_and_parts_of_ids_stay_apart() {
    let body = |[one, other]: [&str; 2]| {
        SqsMessage::body(format!(r#"{{"a/b":[{one}],"~":{other},"kind":"Payment","account":"a","handler":"Pay"}}"#))
    };
    decoding([plain_decoder().id(join(["/a~1b/0", "/~0"]))])
        .when_batch([["100000000000000000001", "1"], ["100000000000000000002", "1"]].map(body))
        .then_applied()
        .when_batch([["\"x#y\"", "\"z\""], ["\"x\"", "\"y#z\""]].map(body))
        .then_applied();
}

#[test]
fn the_handler_receives_the_attributes_that_the_decoder_names() {
    const TRACE: &str = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";
    async fn check(event: Message<u32>) -> anyhow::Result<Effects> {
        assert_eq!((*event, event.key().as_str(), event.sequence()), (250, "/tills#7", Some(3)));
        assert_eq!(event.occurred_at().unwrap().as_second(), 1_799_999_000);
        assert_eq!((event.cause().traceparent.as_deref(), event.extension("tenant")), (Some(TRACE), Some("t-1")));
        Ok(Effects::new())
    }
    let decoder = decode::json("/tills").id(attribute("id")).event_type(constant("Sold")).data("/cents");
    let decoder = decoder.time("/at").sequence("/n").schema_version("/v").extension("tenant", "/shop");
    let sold = |id, at: Value| {
        let body = json!({"cents": 250, "at": at, "n": "3", "v": 2, "shop": "t-1"});
        message(&body).attribute("id", id).attribute("traceparent", TRACE)
    };
    given()
        .consumer(|kit| builder(kit).decode(decoder).on_type_version("Sold", 2, check).build())
        .when(sold("7", json!(1_799_999_000)).in_notification())
        .then_applied()
        .when(sold("8", json!("2020-01-01T00:00:00Z")))
        .then_quarantined(Reason::TooOld, "days old")
        .when(sold("9", json!("01/02/2027")))
        .then_quarantined(Reason::Malformed, "needs an RFC 3339 or epoch time in /at");
}

#[test]
fn several_formats_share_a_queue_and_cloud_events_keep_their_identity() {
    let other = json!({"id": "1", "type": "Payment", "data": plain("", Pay)});
    decoding([plain_decoder(), decode::json("/other").id("/id").event_type("/type").data("/data")])
        .when_batch([message(&plain("1", Pay)), message(&other), payment("a", Pay).id("1")])
        .then_applied()
        .then_item("accounts", ["a"], paid(3));
}

#[test]
fn a_condition_claims_every_message_that_meets_it() {
    let by_account =
        decode::json("/once").when("/source", "/test").id("/data/account").event_type("/type").data("/data");
    decoding([by_account, plain_decoder(), plain_decoder().when(attribute("from"), "shop").id("/shopId")])
        .when_batch([payment("a", Pay), payment("a", Pay), message(&plain("1", Pay))])
        .then_verdicts(["applied", "duplicate", "applied"])
        .when(message(&plain("2", Pay)).attribute("from", "shop"))
        .then_quarantined(Reason::Malformed, "/shopId");
}

/// Makes an event of each element of a list.
fn list_decoder() -> decode::Decoder {
    decode::with(|message| {
        let list: Vec<Value> = serde_json::from_str(message.body())?;
        let events = list.iter().map(|one| Envelope::new("/list", one["eventId"].as_str().unwrap(), "Payment", one));
        Ok(events.collect::<Result<Vec<_>, _>>()?)
    })
}

#[test]
fn a_failing_function_costs_only_its_message() {
    for (body, error) in [
        (json!("SECRET"), "the decoding function failed"),
        (json!([]), "returned no event"),
        (json!([plain("", Pay)]), "an event with no id"),
        (json!([{}]), "panicked"),
    ] {
        let scenario = decoding([list_decoder()])
            .when_batch([message(&body), message(&json!([plain("1", Pay)])).in_notification()])
            .then_verdicts(["malformed", "applied"]);
        let detail = &scenario.quarantined()[0].detail;
        assert!(detail.contains(error) && !detail.contains("SECRET"), "{detail}");
    }
}

#[test]
fn the_reason_of_a_function_comes_first_and_replaces_the_advice_to_write_one() {
    let lines = || decode::with(|_| Err::<Option<Envelope>, _>("the line has no semicolon".into()));
    for decoders in [vec![lines()], vec![plain_decoder().into(), lines()]] {
        for body in ["t-1,250", " ", "{}"] {
            let scenario = decoding(decoders.clone()).when(SqsMessage::body(body)).then_verdicts(["malformed"]);
            let detail = &scenario.quarantined()[0].detail;
            assert!(detail.starts_with("the decoding function failed: the line has no semicolon"), "{detail}");
            assert!(!detail.contains("decode::with"), "{detail}");
        }
    }
    decoding([plain_decoder()]).when(SqsMessage::body("t-1,250")).then_quarantined(Reason::Malformed, "decode::with");
}

#[test]
fn a_message_is_retried_until_all_its_events_are_done() {
    decoding([list_decoder()])
        .when(message(&json!([
            plain("1", Pay),
            plain("2", FailPermanently),
            plain("3", FailTemporarily),
            plain("4", Pay)
        ])))
        .then_transient("the bank is closed")
        .then_retry_delay(1..=60)
        .retried()
        .then_retried([0])
        .then_item("accounts", ["a"], paid(2));
}

#[test]
fn on_a_fifo_queue_a_failing_event_holds_back_the_rest_of_its_message() {
    given()
        .fifo()
        .consumer(|kit| builder(kit).decode(list_decoder()).on(handle).build())
        .when(message(&json!([plain("1", Pay), plain("2", FailTemporarily), plain("3", Pay)])))
        .then_retried([0])
        .then_item("accounts", ["a"], paid(1));
}

#[test]
fn messages_that_share_a_failing_event_are_each_quarantined_once() {
    let list = |id| message(&json!([plain("1", FailPermanently), plain(id, FailPermanently)]));
    let scenario = decoding([list_decoder()])
        .when_batch([list("2"), list("3")])
        .then_quarantined(Reason::Permanent, "2 events, and later ones may have failed too, so do not discard it");
    assert_eq!(scenario.quarantined().len(), 2);
}

#[tokio::test]
async fn a_decoder_that_cannot_work_fails_the_build() {
    for (decoder, problem) in [
        (decode::json("/p").event_type("/kind"), "has no id"),
        (decode::json("/p").id("/id"), "has no event type"),
        (decode::json("").id("/id").event_type("/kind"), "empty source"),
        (plain_decoder().id(constant("1")), "constant id"),
        (plain_decoder().id("$.eventId"), "must begin with '/'"),
        (plain_decoder().event_type("Payment"), "decode::constant"),
    ] {
        let builder = oncebox::consumer::Consumer::new("c", database(MemoryStore::new())).inbox("inbox");
        let error = builder.decode(decoder).on(handle).build().unwrap_err().to_string();
        assert!(error.contains(problem), "{error}");
    }
}

#[test]
fn a_webhook_is_identified_by_its_object_unless_its_type_repeats() {
    let provider = || decode::json("/provider").event_type("/type").data("/data/object");
    let once = provider().id(join(["/type", "/data/object/id"]));
    let repeating = provider().when("/type", "charge.updated").id("/id");
    let webhook = |id: &str, kind: &str| message(&json!({"id": id, "type": kind, "data": {"object": {"id": "ch-1"}}}));
    let handle = async |_: Message<Value>| anyhow::Ok(Effects::new());
    given()
        .consumer(|kit| {
            let consumer = builder(kit).decode(once).decode(repeating);
            consumer.on_type("charge.succeeded", handle).on_type("charge.updated", handle).build()
        })
        .when_batch([webhook("evt-1", "charge.succeeded"), webhook("evt-2", "charge.updated")])
        .then_verdicts(["applied", "applied"])
        .when_batch([webhook("evt-3", "charge.succeeded"), webhook("evt-4", "charge.updated")])
        .then_verdicts(["duplicate", "applied"]);
}
