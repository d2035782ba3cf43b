//! What other libraries and services put into and around a message.

use oncebox::consumer::Consumer;
use oncebox::decode::{self, Decoder, Json, attribute, base64, constant, join, pointer, sns, sqs};
use oncebox::effect::Effects;
use oncebox::event::{Emit, Envelope, Message};
use oncebox::quarantine::Reason;
use oncebox_testing::{Scenario, SqsMessage};
use oncebox_tests::Capture;
use serde_json::{Value, json};

use super::deployments::{Kind, World};
use super::message;
use crate::fixture::Does::Pay;
use crate::fixture::{Payment, builder, given, paid, pay};

/// Its handler accepts any data for the type `Paid`, pays, and emits an event.
fn accepting(decoder: impl Into<Decoder>) -> Scenario<Consumer> {
    emitting(decoder, |event| event)
}

fn emitting(decoder: impl Into<Decoder>, change: fn(Emit) -> Emit) -> Scenario<Consumer> {
    let handle = move |_: Message<Value>| async move {
        let event = Emit::new(&Payment { account: "a".to_owned(), handler: Pay });
        anyhow::Ok(Effects::new().update(pay("a")?).emit(change(event)))
    };
    given().consumer(|kit| builder(kit).decode(decoder).on_type("Paid", handle).build())
}

fn by_attribute() -> Json {
    decode::json("/shop").id(attribute("id")).event_type(constant("Paid"))
}

fn by_body() -> Json {
    decode::json("/shop").id("/Id").event_type(constant("Paid"))
}

fn cloud_event(members: &Value) -> SqsMessage {
    let mut event = json!({"specversion": "1.0", "id": "e-1", "source": "/shop", "type": "Paid"});
    event.as_object_mut().unwrap().extend(members.as_object().unwrap().clone());
    message(&event)
}

fn notification(subject: &str) -> SqsMessage {
    message(&json!({
        "Type": "Notification", "MessageId": "n-1", "TopicArn": "arn:aws:sns:::orders", "Subject": subject,
        "Timestamp": "2027-01-15T07:59:00.000Z", "Message": r#"{"Id":"j-1","cents":250}"#,
    }))
}

fn names(event: &Envelope) -> Vec<&str> {
    event.extensions.iter().map(|(name, _)| name).collect()
}

#[test]
fn a_pointer_to_s3_is_quarantined_and_its_content_is_accepted() {
    let location = json!({"s3BucketName": "large", "s3Key": "0c6e"});
    for (body, name, value) in [
        (location.to_string(), "ExtendedPayloadSize", "300000"),
        (json!({"S3BucketName": "large", "S3Key": "0c6e"}).to_string(), "SQSLargePayloadSize", "300000"),
        (json!(["com.amazon.sqs.javamessaging.MessageS3Pointer", location]).to_string(), "other", "1"),
        (format!("// uploaded\n{location}"), "ExtendedPayloadSize", "300000"),
        (" ".to_owned(), "ExtendedPayloadSize", "300000"),
        ("0c6e".to_owned(), "S3MessageBodyKey", "(large)0c6e"),
    ] {
        let with_body = |body: &str| SqsMessage::body(body).attribute("id", "e-1").attribute(name, value);
        accepting(by_attribute())
            .when_batch([with_body(&body), with_body(&body).in_notification()])
            .then_quarantined(Reason::Malformed, "is a pointer to S3")
            .when(with_body(r#"{"cents": 250}"#))
            .then_applied();
    }
    // Without the mark of a client, these are the fields of an event.
    accepting(by_attribute()).when(message(&location).attribute("id", "e-1")).then_applied();
}

#[test]
fn a_reference_is_not_taken_for_empty_data() {
    let url = "https://files.example/e-1.json";
    for (reference, cause) in [
        (cloud_event(&json!({"dataref": url})), "dataref"),
        (cloud_event(&json!({"dataref": url, "data": null})).in_notification(), "dataref"),
        (cloud_event(&json!({"dataref": url, "data": {}})), "dataref"),
        (cloud_event(&json!({"data": ["software.amazon.payloadoffloading.PayloadS3Pointer", {}]})), "pointer to S3"),
        (SqsMessage::body("{}").attribute("id", "e-1").attribute("ce-dataref", url), "dataref"),
    ] {
        accepting(by_attribute())
            .when(reference)
            .then_quarantined(Reason::Malformed, cause)
            .when(cloud_event(&json!({"dataref": url, "data": {"cents": 250}})))
            .then_applied();
    }
    accepting(by_body().data("/Body"))
        .when(message(&json!({"Id": "1", "Body": "", "S3BodyKey": "large/1"})))
        .then_quarantined(Reason::Malformed, "S3BodyKey")
        .when(message(&json!({"Id": "1", "Body": "", "S3BodyKey": null})))
        .then_applied()
        .when(cloud_event(&json!({"type": "Other", "dataref": url})))
        .then_unhandled();
    let follows = decode::json("/shop").when("/type", "Paid").id("/id").event_type("/type").data("/dataref");
    accepting(follows).when(cloud_event(&json!({"dataref": url}))).then_applied();
}

#[test]
fn a_decoder_can_name_what_sns_and_sqs_say() {
    let decoder = by_body().event_type(sns("Subject")).time(sns("Timestamp")).extension("origin", sns("TopicArn"));
    accepting(decoder.clone().extension("group", sqs("MessageGroupId")))
        .when(notification("Paid").group("till-7"))
        .then_emitted::<Payment>(|_, event| {
            assert_eq!(
                Vec::from_iter(event.extensions.iter()),
                [("group", "till-7"), ("origin", "arn:aws:sns:::orders")]
            );
        })
        .when(notification("Shipped"))
        .then_unhandled()
        .when(message(&json!({"Id": "j-2"})))
        .then_quarantined(Reason::Malformed, "turn off raw message delivery");

    let function = decode::with(|message| {
        let id = [message.sns("MessageId"), message.sqs("MessageGroupId")].map(Option::unwrap).join("/");
        Ok([Envelope::new("/shop", id, message.sns("Subject").unwrap(), "")?])
    });
    accepting(function).when(notification("Paid").group("g")).then_item("inbox", ["payments#/shop#n-1/g"], |_| {});
}

#[test]
fn a_field_that_cannot_work_stops_the_start() {
    for (decoder, problem) in [
        (by_body().subject(sns("subject")), "\"Subject\""),
        (by_body().time(sqs("ApproximateReceiveCount")), "\"SentTimestamp\""),
        (by_body().id(sqs("MessageDeduplicationId")), "a redrive changes"),
        (by_body().id(join([pointer("/Id"), sqs("SentTimestamp")])), "a redrive changes"),
    ] {
        given().consumer(|kit| {
            let with = |decoder| builder(kit).decode(decoder).on(crate::fixture::handle).build();
            let error = with(decoder).map(drop).unwrap_err().to_string();
            assert!(error.contains(problem), "{error}");
            with(by_body().time(sqs("SentTimestamp")))
        });
    }
}

#[test]
fn a_missing_field_is_reported_with_its_cause() {
    let on_bus = message(&json!({"detail-type": "Paid", "time": "2027-01-15T07:59:00Z", "detail": {"Id": "1"}}));
    for (decoder, sent, cause) in [
        (by_body().subject("/Subject"), notification("Paid"), "decode::sns(\\\"Subject\\\")"),
        (by_body().time("/time"), on_bus, "decode::event_bridge()"),
        (by_body().sequence("/verison"), notification("Paid"), "found no sequence in /verison"),
        (by_body().extension("tenant", attribute("Tenant")), notification("Paid"), "found no extension in"),
    ] {
        let (logs, _guard) = Capture::start("warn");
        let _expected = accepting(decoder).when(sent).republished().kit().mistakes();
        let text = logs.text();
        let reports = text.lines().filter(|line| line.contains(cause) && !line.contains("stopped by"));
        assert_eq!(reports.count(), 1, "{text}");
    }
    for (decoder, cause) in [
        (by_body().event_type("/Subject"), "use decode::sns(\"Subject\")"),
        (by_body().id(join(["/Id", "/kind"])), "(/kind is missing)"),
        (by_body().data(base64("/Id")), "/Id is not base64 of UTF-8 text"),
    ] {
        accepting(decoder).when(notification("Paid")).then_quarantined(Reason::Malformed, cause);
    }
}

#[test]
fn what_describes_one_delivery_is_not_inherited() {
    for (members, inherited) in [
        (
            json!({"pubsubname": "snssqs", "topic": "sales", "expiration": "2027-01-15T07:59:30Z", "traceid": "0"}),
            &[][..],
        ),
        (json!({"knativearrivaltime": "1", "knativebrokerttl": 254, "kafkaoffset": 7, "tenant": "acme"}), &["tenant"]),
        (json!({"topic": "sports", "severitytext": "WARN"}), &["topic"]),
        (json!({"ttl": "short", "messageattributes": "ttl"}), &["messageattributes", "ttl"]),
    ] {
        accepting(by_body())
            .when(cloud_event(&members))
            .then_emitted::<Payment>(|_, event| assert_eq!(names(event), inherited));
    }
}

#[test]
fn a_decoded_message_attribute_stays_one() {
    accepting(by_body().extension("tenant", attribute("TenantId")).extension("user", "/user"))
        .when(message(&json!({"Id": "1", "user": "u-1"})).attribute("TenantId", "acme"))
        .then_emitted::<Payment>(|_, event| {
            assert_eq!(Vec::from_iter(event.extensions.attributes()), [("tenant", "acme")]);
            assert_eq!(event.extensions.get("user"), Some("u-1"));
        });
}

#[test]
fn inherited_attributes_that_do_not_fit_stay_extensions_if_that_is_allowed() {
    let eight = ["a", "b", "c", "d", "e", "f", "g", "h"];
    let mut members = Value::from_iter(eight.map(|name| (name, "1")));
    members["messageattributes"] = json!(eight);
    members["data"] = json!(Payment { account: "a".to_owned(), handler: Pay });
    let emit = |event: oncebox::prelude::Message<Payment>| async move {
        let event = oncebox::event::Emit::new(&*event).attribute("plan", "paid").attribute("h", "2");
        Ok::<_, oncebox::prelude::HandlerError>(oncebox::prelude::Effects::new().emit(event))
    };
    crate::fixture::given()
        .setting("ALLOW_MISTAKES", "attribute-dropped")
        .function(|env| env.consumer("payments", ()).on_type("Paid", emit))
        .when(cloud_event(&members))
        .then_applied()
        .then_emitted::<Payment>(|_, event| {
            let sent: Vec<&str> = event.extensions.attributes().map(|(name, _)| name).collect();
            assert_eq!((sent, event.extensions.get("g")), (vec!["a", "b", "c", "d", "e", "f", "h", "plan"], Some("1")));
        });
}

#[test]
fn the_first_listed_type_that_has_a_handler_counts() {
    for (field, types) in [
        (pointer("/types"), json!(["PaidByCard", "Paid", "Event"])),
        (pointer("/types"), json!(r#"["PaidByCard", "Paid"]"#)),
        (pointer("/types").split(";").before(","), json!("PaidByCard, Shop, Version=1.0; Paid, Shop")),
    ] {
        accepting(by_body().event_type(field)).when(message(&json!({"Id": "1", "types": types}))).then_item(
            "accounts",
            ["a"],
            paid(1),
        );
    }
    accepting(by_body().event_type("/types"))
        .when_batch([json!(["Shipped", "Event"]), json!([])].map(|types| message(&json!({"Id": "1", "types": types}))))
        .then_verdicts(["unhandled", "malformed"]);
}

#[tokio::test(start_paused = true)]
async fn a_copy_stays_a_duplicate_when_another_of_its_types_gets_the_handler() {
    let (world, event) = (World::new(Kind::Effects), json!({"Id": "1", "types": ["PaidByCard", "Paid"]}));
    for (field, handled, expected) in
        [("/types", "Paid", "applied"), ("/types", "PaidByCard", "duplicate"), ("/types/0", "PaidByCard", "duplicate")]
    {
        let consumer = world.deploy(by_body().event_type(field), handled);
        assert_eq!(world.deliver(&consumer, &event, "").await.name(), expected, "{field} {handled}");
    }
}

#[test]
fn an_id_that_only_resembles_a_uuid_of_version_7_has_no_time() {
    let with_id = |id| message(&json!({"Id": id}));
    let resembling = [
        "01000000-b43e-76fd-1b6f-08df0e1c3f3e",
        "01000000-b43e-76fd-9b6f-08df0e1c3f3e",
        "01900000-b43e-76fd-db6f-08df0e1c3f3e",
        "00000000000070008000000000000001",
    ];
    accepting(by_body())
        .when_batch(resembling.map(with_id))
        .then_applied()
        .when(with_id("01900000-b43e-76fd-9b6f-08df0e1c3f3e"))
        .then_quarantined(Reason::TooOld, "days old");
}
