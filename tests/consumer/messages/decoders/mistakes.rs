//! A decoder that does not do what its author meant is reported.

use oncebox::decode::{self, Decoder, attribute, sns};
use oncebox_testing::SqsMessage;
use serde_json::{Value, json};

use super::{decoding, message, on_event_bus, plain, plain_decoder};
use crate::fixture::Does::Pay;
use crate::fixture::paid;

/// One attempt of a producer that makes a new CloudEvent id for each.
fn attempt(id: &str) -> Value {
    let data = json!({"invoice": "i-7", "account": "a", "handler": Pay});
    json!({"specversion": "1.0", "id": id, "source": "billing", "type": "Payment", "data": data})
}

fn by_invoice() -> decode::Json {
    decode::json("billing").id("/data/invoice").event_type("/type").data("/data")
}

fn mistakes(decoder: impl Into<Decoder>, sent: SqsMessage) -> Vec<&'static str> {
    decoding([decoder]).when(sent).then_applied().kit().mistakes()
}

#[test]
fn a_business_id_that_a_cloud_event_overrules_is_reported() {
    let on_bus = |id| on_event_bus(id, "billing", &attempt(id));
    let event_bridge = decode::event_bridge().id("/detail/data/invoice").data("/detail/data");
    for (decoder, sent) in [
        (by_invoice(), ["1", "2"].map(attempt)),
        (by_invoice(), ["1", "2"].map(on_bus)),
        (event_bridge, ["1", "2"].map(on_bus)),
    ] {
        let twice = decoding([decoder]).when_batch(sent.iter().map(message)).then_item("accounts", ["a"], paid(2));
        assert_eq!(twice.kit().mistakes(), ["decoder-skipped"]);
    }
}

#[test]
fn a_decoder_that_claims_the_cloud_event_is_not_reported() {
    let once =
        decoding([by_invoice().when("/type", "Payment")]).when(message(&attempt("1"))).when(message(&attempt("2")));
    assert!(once.then_duplicate().then_item("accounts", ["a"], paid(1)).kit().mistakes().is_empty());
}

#[test]
fn a_decoder_of_other_messages_is_not_reported_for_a_cloud_event() {
    let in_notification = json!({
        "Type": "Notification", "MessageId": "m-1", "TopicArn": "arn:aws:sns:eu-west-1:1:t", "Message": attempt("1").to_string(),
    });
    let function = decode::with(|_| -> Result<Option<_>, _> { panic!("a function is not asked") });
    let decoders: [Decoder; 5] = [
        plain_decoder().into(),
        by_invoice().id("/id").into(),
        by_invoice().id(sns("MessageId")).into(),
        by_invoice().when("/type", "Refund").into(),
        function,
    ];
    for decoder in decoders {
        assert!(mistakes(decoder, message(&in_notification)).is_empty());
    }
}

fn with(fields: Value) -> SqsMessage {
    let mut body = plain("1", Pay);
    body.as_object_mut().unwrap().extend(fields.as_object().unwrap().clone());
    message(&body)
}

#[test]
fn a_pointer_with_a_typo_is_reported() {
    for (decoder, sent) in [
        (plain_decoder().schema_version("/verison"), with(json!({"version": 2}))),
        (plain_decoder().schema_version("/schema_version"), with(json!({"schemaVersion": 2}))),
        (plain_decoder().schema_version("/meta/revision"), with(json!({"meta": {"version": "2"}}))),
        (plain_decoder().extension("tenant", "/tennant"), with(json!({"tenant": "t"}))),
        (plain_decoder().extension("tenant", "/mata/tenant"), with(json!({"meta": {"tenant": "t"}}))),
        (plain_decoder().extension("tenant", attribute("Tenant")), with(json!({})).attribute("tenantId", "t")),
        (plain_decoder().subject("/acount"), with(json!({}))),
        (plain_decoder().time("/Time"), with(json!({"time": 1_800_000_000}))),
    ] {
        assert_eq!(mistakes(decoder.clone(), sent), ["decoder-field-missing"], "{decoder:?}");
    }
}

#[test]
fn a_field_that_a_message_really_lacks_is_not_reported() {
    let decoder = plain_decoder().schema_version("/schemaVersion").extension("tenant", "/tenant").time("/time");
    for fields in [json!({"schemaVersion": 1, "tenant": "t"}), json!({"type": "x"}), json!({"tenant": null})] {
        assert!(mistakes(decoder.clone(), with(fields)).is_empty());
    }
    assert!(mistakes(decoder.clone(), with(json!({"version": 7}))).is_empty());
    let of_entities = json!({"order": {"version": 3, "tenant": "t"}});
    assert!(mistakes(decoder.clone(), with(of_entities)).is_empty());
    let on_bus = decode::event_bridge().id("/detail/eventId").schema_version("/detail/version");
    assert!(mistakes(on_bus, message(&on_event_bus("1", "shop", &plain("1", Pay)))).is_empty());
    assert!(mistakes(decoder.sequence("/version"), with(json!({"version": 7}))).is_empty());
}

#[test]
fn on_an_event_bus_the_detail_is_the_top_level_of_the_producer() {
    let bus = || decode::event_bridge().id("/detail/eventId");
    let in_metadata = || json!({"metadata": {"version": 2}});
    for (decoder, mut detail, is_reported) in [
        (bus().schema_version("/schemaVersion"), json!({"schemaVersion": 2}), true),
        (bus().schema_version("/detail/metdata/version"), in_metadata(), true),
        (bus().schema_version("/detail/version"), in_metadata(), true),
        (bus().extension("tenant", "/details/tenant"), json!({"tenant": "t"}), true),
        (bus().extension("region", "/regoin"), json!({}), true),
        (bus().extension("tenant", "/detail/tenant"), json!({"tenant": "t"}), false),
        (bus().extension("region", "/detail/region"), json!({}), false),
        (bus().extension("region", attribute("region")), json!({}), false),
        (bus().time("/detail/time"), json!({}), false),
        (bus().schema_version("/detail/metadata/version"), json!({"version": 7}), false),
    ] {
        detail.as_object_mut().unwrap().extend(plain("1", Pay).as_object().unwrap().clone());
        let mut sent = on_event_bus("1", "shop", &detail);
        sent["region"] = json!("eu-west-1");
        let reported = decoding([decoder.clone()]).when(message(&sent)).kit().mistakes();
        assert_eq!(reported, is_reported.then_some("decoder-field-missing").as_slice(), "{decoder:?}");
    }
}

#[test]
fn two_conditions_on_one_field_stop_the_start() {
    let payments = || plain_decoder().when("/kind", "Payment");
    let start =
        std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| decoding([payments().when("/kind", "Refund")])));
    assert!(start.unwrap_err().downcast::<String>().unwrap().contains("stopped by mistake setting-ignored"));
    let one_each = [payments().when("/account", "a"), plain_decoder().when("/kind", "Refund")];
    assert!(decoding(one_each).kit().mistakes().is_empty());
}
