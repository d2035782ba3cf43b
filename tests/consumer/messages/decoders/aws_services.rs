//! Events of EventBridge and notifications of S3.

use oncebox::consumer::Consumer;
use oncebox::decode::{self, S3Object};
use oncebox::effect::Effects;
use oncebox::event::{Envelope, Message};
use oncebox::quarantine::Reason;
use oncebox_testing::{Kit, Scenario, SqsMessage, item, number, text};
use serde_json::{Value, json};

use super::{decoding, message, on_event_bus, plain, s3_record};
use crate::fixture::Does::{Hang, Pay};
use crate::fixture::{builder, given, paid, pay};

#[test]
fn a_retry_of_put_events_is_a_duplicate() {
    decoding([decode::event_bridge().id("/detail/eventId")])
        .when_batch(["b-1", "b-2"].map(|bus_id| message(&on_event_bus(bus_id, "shop", &plain("e-1", Pay)))))
        .then_verdicts(["applied", "duplicate"]);
}

#[test]
fn a_retry_of_put_events_is_a_duplicate_if_the_handler_takes_the_whole_event() {
    async fn pay_account(event: Message<Value>) -> anyhow::Result<Effects> {
        Ok(Effects::new().update(pay(event["detail"]["account"].as_str().unwrap())?))
    }
    let event = |bus_id, id: Value, handler| on_event_bus(bus_id, "shop", &plain(id, handler));
    let first = event("b-1", json!(7), Pay);
    let mut with_resources = first.clone();
    with_resources["resources"] = json!(["another"]);
    for decoder in [decode::json("shop").event_type("/detail-type"), decode::event_bridge().data("")] {
        let consumer = |kit: &Kit| {
            builder(kit).decode(decoder.clone().id("/detail/eventId")).on_type("Payment", pay_account).build()
        };
        given()
            .consumer(consumer)
            .when_batch([&first, &event("b-2", json!(7), Pay), &event("b-3", json!("7"), Pay)].map(message))
            .then_verdicts(["applied", "duplicate", "duplicate"])
            .when_batch([&event("b-4", json!(7), Hang), &with_resources].map(message))
            .then_verdicts(["permanent", "permanent"])
            .then_item("accounts", ["a"], paid(1))
            // A version that hashes the whole event does not compare this with its own hash.
            .then_item("inbox", ["payments#shop#7"], |row| {
                assert!(row["content_hash"].as_s().unwrap().starts_with("1e:"))
            });

        let hash_of_whole = Envelope::new("shop", "7", "Payment", &first).unwrap().content_hash();
        given()
            .item("inbox", item([("pk", text("payments#shop#7")), ("content_hash", text(hash_of_whole))]))
            .consumer(consumer)
            .when(message(&first))
            .then_duplicate();
    }
}

#[test]
fn only_aws_services_are_identified_by_the_id_of_event_bridge() {
    let event = |bus_id, source| message(&on_event_bus(bus_id, source, &plain("", Pay)));
    for own in [None, Some(decode::event_bridge().id("/detail/eventId"))] {
        decoding(own.into_iter().chain([decode::event_bridge()]))
            .when_batch([event("1", "aws.ec2"), event("1", "aws.ec2").in_notification(), event("2", "aws.ec2")])
            .then_verdicts(["applied", "duplicate", "applied"])
            .when_batch([event("3", "shop"), event("4", "aws.partner/stripe.com/ed_1")])
            .then_quarantined(Reason::Malformed, "/detail/");
    }
}

/// Pays the account that is named like the object.
fn uploads() -> Scenario<Consumer> {
    async fn count(object: Message<S3Object>) -> anyhow::Result<Effects> {
        Ok(Effects::new().update(pay(&object.key)?))
    }
    given().item("accounts", item([("id", text("März 1+1.csv")), ("paid", number(0))])).consumer(|kit| {
        builder(kit).decode(decode::s3()).on_type("ObjectCreated", count).on_type("ObjectTagging", count).build()
    })
}

fn notification(records: &[Value]) -> SqsMessage {
    message(&json!({"Records": records}))
}

#[test]
fn every_upload_of_a_key_is_applied_once() {
    let upload = |name, sequencer| {
        s3_record(name, &json!({"key": "M%C3%A4rz+1%2B1.csv", "sequencer": sequencer, "versionId": "null"}))
    };
    let mut from_other_rule = upload("ObjectCreated:Put", "0A");
    from_other_rule["s3"]["configurationId"] = json!("other");
    uploads()
        .when(notification(&[upload("ObjectCreated:Put", "0A"), upload("ObjectCreated:Put", "0B")]))
        .then_applied()
        .when(notification(&[from_other_rule, upload("ObjectCreated:CompleteMultipartUpload", "0C")]).in_notification())
        .then_applied()
        .republished()
        .then_duplicate()
        .then_item("accounts", ["März 1+1.csv"], paid(3));
}

#[test]
fn events_without_a_sequencer_differ_by_version_or_time() {
    let version = |name, id| s3_record(name, &json!({"key": "a", "versionId": id}));
    let mut later = version("ObjectTagging:Put", "v1");
    later["eventTime"] = json!("2027-01-15T07:59:01.000Z");
    uploads()
        .when(notification(&[version("ObjectCreated:Put", "v1"), version("ObjectCreated:Put", "v2")]))
        .when(notification(&[version("ObjectTagging:Put", "v1"), later.clone(), later]))
        .then_item("accounts", ["a"], paid(4));
}

#[test]
fn a_record_without_an_identity_does_not_stop_the_others() {
    let objects = [json!({"key": "a"}), json!({"key": "a", "sequencer": "0A"})];
    uploads()
        .when(notification(&objects.map(|object| s3_record("ObjectCreated:Put", &object))))
        .then_quarantined(Reason::Malformed, "/Records/0/s3/object/sequencer")
        .then_item("accounts", ["a"], paid(1));
}

#[test]
fn the_test_event_of_s3_is_acknowledged() {
    let test = json!({"Service": "Amazon S3", "Event": "s3:TestEvent", "Bucket": "uploads"});
    uploads().when_batch([message(&test), message(&test).in_notification()]).then_retried([]).then_nothing_written();
}

#[test]
fn a_constant_source_recognises_a_partners_event_from_another_destination() {
    let copies = [("b-1", "aws.partner/stripe.com/ed_1"), ("b-2", "aws.partner/stripe.com/ed_2")];
    decoding([decode::event_bridge().source(decode::constant("stripe")).id("/detail/eventId")])
        .when_batch(copies.map(|(bus_id, source)| message(&on_event_bus(bus_id, source, &plain("e-1", Pay)))))
        .then_verdicts(["applied", "duplicate"]);
}
