//! Values in the forms in which other libraries write them.

use oncebox::consumer::Consumer;
use oncebox::decode::{self, Decoder, Json, attribute, constant};
use oncebox::effect::Effects;
use oncebox::event::{Envelope, Message};
use oncebox::quarantine::Reason;
use oncebox_testing::{Scenario, SqsMessage};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::message;
use crate::fixture::{builder, given};

fn sales() -> Json {
    decode::json("/tills").id("/id").event_type(constant("Sold"))
}

fn checking<E: DeserializeOwned + Send + Sync + 'static>(
    decoder: impl Into<Decoder>,
    check: fn(Message<E>),
) -> Scenario<Consumer> {
    let handler = move |event: Message<E>| async move {
        check(event);
        anyhow::Ok(Effects::new())
    };
    given().consumer(|kit| builder(kit).decode(decoder).on_type("Sold", handler).ignore(["ping"]).build())
}

#[test]
fn a_whole_number_can_have_an_exponent() {
    let sold = |number| SqsMessage::body(format!(r#"{{"id": {number}, "cents": [ {number} ]}}"#));
    checking(sales().data("/cents"), |event: Message<[u64; 1]>| assert_eq!(*event, [12_000_000]))
        .when_batch(["1.2E7", "12000000", "120000000e-1", "1.25E1", "1e999999999"].map(sold))
        .then_verdicts(["applied", "duplicate", "duplicate", "malformed", "malformed"]);
}

#[test]
fn a_time_is_read_or_refused_but_never_ignored() {
    let sold = |at: Value| message(&json!({"id": at.to_string(), "at": at}));
    let times = [
        "2027-01-15 08:00:00:123456 Z",
        "2027-01-15 08:00:00 UTC",
        "2027-01-15 09:00:00 +0100",
        "Fri, 15 Jan 2027 08:00:00 GMT",
    ];
    checking(sales().time("/at"), |event: Message<Value>| {
        assert_eq!(event.occurred_at().unwrap().as_second(), 1_800_000_000)
    })
    .when_batch(times.map(Value::from).map(sold))
    .then_applied()
    .when_batch([json!([2020, 1, 15]), json!({"seconds": 1})].map(sold))
    .then_quarantined(Reason::Malformed, "time in /at");
}

#[test]
fn an_epoch_time_with_an_exponent_is_read_exactly() {
    // `json!` would write no exponent.
    let sold = |at: &str| SqsMessage::body(format!(r#"{{"id": {at:?}, "at": {at}}}"#));
    let times = [
        "1.799999717170000001E9",
        "1.799999717170000001e+12",
        "1.799999717170000001E15",
        "0.1799999717170000001e10",
        "1799999717170000001e-9",
        r#""1.799999717170000001E9""#,
    ];
    checking(sales().time("/at"), |event: Message<Value>| {
        assert_eq!(event.occurred_at().unwrap().as_nanosecond(), 1_799_999_717_170_000_001)
    })
    .when_batch(times.map(sold))
    .then_applied()
    .when_batch(["1.79999971717E8", "-1.79999971717E8", "1.5E-9", "1.5E999999999999", "0.0E9"].map(sold))
    .then_quarantined(Reason::Malformed, "10, 13, 16 or 19 digits");
}

#[test]
fn an_extension_can_be_a_boolean() {
    checking(sales().extension("live", "/live"), |event: Message<Value>| {
        assert_eq!(event.extension("live"), Some("true"))
    })
    .when(message(&json!({"id": 1, "live": true})))
    .then_applied();
}

#[test]
fn an_extension_that_emitted_events_would_lack_stops_the_start_of_a_consumer_that_can_emit() {
    let build = |name: &str, can_emit: bool| {
        let given = crate::fixture::given();
        let mut error = None;
        given.producer(|kit| {
            let builder =
                oncebox::consumer::Consumer::new("c", kit.database()).inbox("inbox").on(crate::fixture::handle);
            let builder = if can_emit { builder.outbox(kit.outbox()) } else { builder };
            error = builder.decode(sales().extension(name, "/a")).build().err().map(|error| error.to_string());
        });
        error
    };
    for name in ["tenantId", "correlationid"] {
        assert!(build(name, true).unwrap().contains(&format!("cannot inherit the extension {name:?}")));
        assert_eq!(build(name, false), None);
    }
    assert_eq!(build("tenantid", true), None);
}

#[test]
fn broken_json_is_not_taken_for_text() {
    checking::<Value>(sales().id(attribute("id")), drop)
        .when(SqsMessage::body(r#"{"cents": NaN}"#).attribute("id", "1"))
        .then_quarantined(Reason::Malformed, "not JSON")
        .when(SqsMessage::body("[till 7] sold").attribute("id", "2"))
        .then_applied();
}

#[test]
fn text_in_a_json_string_keeps_its_identity() {
    checking::<u8>(decode::with(|message| Ok([Envelope::new("/tills", message.body(), "Sold", &1)?])), drop)
        .when_batch(["t-17", "\"t-17\""].map(SqsMessage::body))
        .then_verdicts(["applied", "duplicate"]);
}

#[test]
fn only_a_type_with_a_handler_needs_its_data() {
    checking::<Value>(sales().event_type("/type").data("/data"), drop)
        .when(message(&json!({"id": 1, "type": "ping"})))
        .then_verdicts(["unhandled"])
        .when(message(&json!({"id": 2, "type": "Sold"})))
        .then_quarantined(Reason::Malformed, "found no data in /data");
}
