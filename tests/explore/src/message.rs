//! Events, and the messages that hold them.

use std::hash::{Hash, Hasher};
use std::rc::Rc;

use serde_json::{Value, json};

use crate::world::{START, fingerprint};

/// The names of the events, in the order in which their queue received them.
pub(crate) const EVENTS: [&str; 3] = ["e1", "e2", "e3"];
pub(crate) const HANDLED: &str = "Ordered";
pub(crate) const UNHANDLED: &str = "Noted";
pub(crate) const SOURCE: &str = "/shop";
/// The group of every message, on standard queues too.
pub(crate) const GROUP: &str = "group";
/// Begins the id of every message.
pub(crate) const MESSAGE: &str = "message-";

/// What the queue holds at the start.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Start {
    CloudEvent,
    /// One event that needs a decoder.
    PlainJson,
    /// One message with two events.
    TwoEvents,
    /// One message with two events, of which the second has no handler.
    OneUnhandled,
    /// Three CloudEvents of one aggregate.
    OneAggregate,
    /// Three messages that need a decoder. Each entity has its own counter.
    ThreeEntities,
}

/// A message in the queue.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Message {
    pub(crate) content: Rc<Content>,
    pub(crate) age: Age,
    pub(crate) id: u32,
    /// The events that an operator has removed from this message's entry in quarantine.
    pub(crate) removed: [bool; EVENTS.len()],
}

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Content {
    fingerprint: u64,
    pub(crate) body: String,
    pub(crate) attributes: Vec<(String, String)>,
    pub(crate) events: Vec<usize>,
}

/// Stands for the receive count and the timestamps of a message.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum Age {
    New,
    Redelivered,
    /// Its deliveries have failed for longer than the retry window.
    Exhausted,
}

impl Start {
    pub(crate) fn bodies(self) -> Vec<Rc<Content>> {
        let bodies = match self {
            Self::CloudEvent => vec![cloud_event(0)],
            Self::PlainJson => vec![plain(0, HANDLED, "a", 1)],
            Self::TwoEvents => vec![json!([plain(0, HANDLED, "a", 1), plain(1, HANDLED, "a", 2)])],
            Self::OneUnhandled => vec![json!([plain(0, HANDLED, "a", 1), plain(1, UNHANDLED, "a", 2)])],
            Self::OneAggregate => (0..3).map(cloud_event).collect(),
            Self::ThreeEntities => {
                vec![plain(0, HANDLED, "a", 7), plain(1, HANDLED, "b", 3), plain(2, HANDLED, "c", 5)]
            }
        };
        bodies.iter().map(|body| Content::new(body.to_string(), Vec::new())).collect()
    }

    /// Returns how many events have a handler. They are the first ones.
    pub(crate) fn handled(self) -> usize {
        match self {
            Self::CloudEvent | Self::PlainJson | Self::OneUnhandled => 1,
            Self::TwoEvents => 2,
            Self::OneAggregate | Self::ThreeEntities => 3,
        }
    }

    /// Returns whether the events come from an outbox, which can replay them.
    pub(crate) fn has_outbox(self) -> bool {
        matches!(self, Self::CloudEvent | Self::OneAggregate)
    }
}

impl Content {
    pub(crate) fn new(body: String, attributes: Vec<(String, String)>) -> Rc<Self> {
        Rc::new(Self { fingerprint: fingerprint((&body, &attributes)), events: events_in(&body), body, attributes })
    }
}

impl Hash for Content {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        self.fingerprint.hash(hasher);
    }
}

fn data(event: usize) -> Value {
    json!({ "name": EVENTS[event], "note": "original" })
}

pub(crate) fn cloud_event(event: usize) -> Value {
    json!({
        "specversion": "1.0",
        "id": EVENTS[event],
        "source": SOURCE,
        "type": HANDLED,
        "time": START.to_string(),
        "aggregatetype": "Order",
        "subject": "a",
        "sequence": (event + 1).to_string(),
        "data": data(event),
    })
}

fn plain(event: usize, kind: &str, entity: &str, version: u64) -> Value {
    let at = START.to_string();
    json!({ "key": EVENTS[event], "kind": kind, "at": at, "entity": entity, "version": version, "data": data(event) })
}

pub(crate) fn message_id(id: u32) -> String {
    format!("{MESSAGE}{}", char::from_digit(id, 36).unwrap())
}

pub(crate) fn event_named(name: &str) -> usize {
    EVENTS.iter().position(|event| *event == name).unwrap()
}

/// Returns the events in a body.
pub(crate) fn events_in(body: &str) -> Vec<usize> {
    const NAME: &str = r#""name":""#;
    body.match_indices(NAME).map(|(at, _)| event_named(&body[at + NAME.len()..][..2])).collect()
}

/// Returns a body with several events without one of them.
pub(crate) fn without(body: &str, event: usize) -> String {
    let mut events: Vec<Value> = serde_json::from_str(body).unwrap();
    events.retain(|other| other["key"] != EVENTS[event]);
    json!(events).to_string()
}

/// Returns a body with other data, or with the original data if it was edited before.
pub(crate) fn corrected(body: &str) -> String {
    if body.contains("original") {
        body.replace("original", "corrected")
    } else {
        body.replace("corrected", "original")
    }
}
