//! Messages that are not CloudEvents.

mod aws_services;
mod bus_copies;
mod deployments;
mod forms;
mod libraries;
mod mistakes;
mod plain_json;
mod repair;
mod slow_random;

use oncebox::consumer::Consumer;
use oncebox::decode::{self, Decoder, Json};
use oncebox_testing::{Scenario, SqsMessage};
use serde_json::{Value, json};

use crate::fixture::{Does, builder, given, handle};

/// Reads [`plain`].
fn plain_decoder() -> Json {
    decode::json("/payments").id("/eventId").event_type("/kind")
}

fn plain(id: impl Into<Value>, handler: Does) -> Value {
    json!({"eventId": id.into(), "kind": "Payment", "account": "a", "handler": handler})
}

fn message(body: &Value) -> SqsMessage {
    SqsMessage::body(body.to_string())
}

fn on_event_bus(bus_id: &str, source: &str, detail: &Value) -> Value {
    json!({
        "version": "0", "id": bus_id, "source": source, "detail-type": "Payment", "time": "2027-01-15T07:59:00Z",
        "detail": detail,
    })
}

fn s3_record(event_name: &str, object: &Value) -> Value {
    json!({
        "eventVersion": "2.1", "eventSource": "aws:s3", "eventTime": "2027-01-15T07:59:00.000Z", "eventName": event_name,
        "s3": {"bucket": {"name": "uploads"}, "object": object},
    })
}

/// The consumer of payments with these decoders.
fn decoding(decoders: impl IntoIterator<Item: Into<Decoder>>) -> Scenario<Consumer> {
    given()
        .consumer(|kit| decoders.into_iter().fold(builder(kit), |builder, one| builder.decode(one)).on(handle).build())
}
