//! What a filter sees of an event that the relay publishes. This must agree with the library's `relay/aws_publisher.rs`.

use oncebox::event::Envelope;
use oncebox::operations::StoredEvent;
use serde_json::{Value, json};

use super::{Dialect, Message};

/// The part of a message that a filter tests.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Tested<'a> {
    Attributes,
    Body,
    /// The whole event on the event bus with this ARN.
    BusEvent(&'a str),
}

impl Message {
    /// Returns the message of an event. If its body cannot be read, only the types are known.
    pub(crate) fn of_event(tested: Tested<'_>, event: &StoredEvent) -> Self {
        let aggregate_type = event.aggregate.split('#').next().unwrap_or_default();
        let whole = match tested {
            Tested::Attributes => attributes(event, aggregate_type),
            Tested::Body => serde_json::from_str(&event.body).ok().map(|body| Self::new(Dialect::Sns, body, &[])),
            Tested::BusEvent(bus) => bus_event(event, bus),
        };
        whole.unwrap_or_else(|| Self::of_type(tested, &event.event_type, aggregate_type))
    }

    /// Returns what the events of one source have in common on an event bus.
    pub(crate) fn of_source(source: &str) -> Self {
        Self::partial(Dialect::EventBridge, json!({"source": source, "detail": {"source": source}}))
    }

    /// Returns what the messages of one event type have in common. The aggregate type is empty if it is unknown.
    pub(crate) fn of_type(tested: Tested<'_>, event_type: &str, aggregate_type: &str) -> Self {
        let body = || without_empty([("type", event_type), ("aggregatetype", aggregate_type)]);
        match tested {
            Tested::Attributes => {
                let known = types(event_type, aggregate_type).into_iter().filter(|(_, value)| !has_escapes(value));
                Self::partial(Dialect::Sns, without_empty(known))
            }
            Tested::Body => Self::partial(Dialect::Sns, body()),
            Tested::BusEvent(_) => {
                Self::partial(Dialect::EventBridge, json!({"detail-type": event_type, "detail": body()}))
            }
        }
    }
}

fn attributes(event: &StoredEvent, aggregate_type: &str) -> Option<Message> {
    let extensions = Envelope::parse(&event.body).ok()?.extensions;
    let all = || types(&event.event_type, aggregate_type).into_iter().chain(extensions.attributes());
    let unknown: Vec<&str> = all().filter(|(_, value)| has_escapes(value)).map(|(name, _)| name).collect();
    Some(Message::new(Dialect::Sns, without_empty(all()), &unknown))
}

/// Returns whether an attribute reaches SNS with escapes. SNS does not document how a filter compares those.
fn has_escapes(value: &str) -> bool {
    value.contains(|character| matches!(character, '"' | '\\' | ..' ' | '\u{10000}'..))
}

fn bus_event(event: &StoredEvent, bus: &str) -> Option<Message> {
    let envelope = Envelope::parse(&event.body).ok()?;
    let detail: Value = serde_json::from_str(&event.body).ok()?;
    // The tool reads rules only in the account of the relay, which calls the Region of the bus.
    let (region, account) = (bus.split(':').nth(3)?, bus.split(':').nth(4)?);
    let json = json!({
        "version": "0", "account": account, "region": region, "resources": [],
        "source": envelope.source, "detail-type": envelope.event_type, "detail": detail,
    });
    Some(Message::new(Dialect::EventBridge, json, &["id", "time"]))
}

fn types<'a>(event_type: &'a str, aggregate_type: &'a str) -> [(&'a str, &'a str); 2] {
    [("event_type", event_type), ("aggregate_type", aggregate_type)]
}

fn without_empty<'a>(fields: impl IntoIterator<Item = (&'a str, &'a str)>) -> Value {
    fields.into_iter().filter(|(_, value)| !value.is_empty()).collect()
}
