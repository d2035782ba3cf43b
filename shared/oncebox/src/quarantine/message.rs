use std::fmt;

use crate::event::{Envelope, MessageAttributes, bounded_key, sha256_hex};

/// Bytes of a body that one item can hold, because the other attributes need room in DynamoDB's 400 KB.
pub(super) const MAX_PART: usize = 350_000;
/// Bytes of message attributes that fit beside such a body.
pub(super) const MAX_INLINE_ATTRIBUTES: usize = 16_384;

/// Ends the error of a message with several events. Lists know them by it, because the table's index has no other attribute
/// for that.
pub(crate) const SEVERAL_EVENTS: &str =
    "later ones may have failed too, so do not discard it, but correct or remove this event and redrive the rest";

/// A message that a consumer could not process, or an outbox row that the relay could not publish.
#[derive(Clone, PartialEq, Eq, derive_more::Debug)]
#[non_exhaustive]
pub struct QuarantinedMessage {
    /// The name of the consumer or of the relay.
    pub owner: String,
    /// The ARN of the queue, or the name of the outbox table.
    pub received_from: String,
    /// The event's key, or `None` if the body is not an event.
    pub event_key: Option<String>,
    /// The SQS message id, or the event id of an outbox row.
    pub message_id: String,
    /// The event type, or empty if unknown.
    pub event_type: String,
    /// The aggregate id, or empty if unknown.
    pub aggregate_id: String,
    /// The message group with which a consumer received the message.
    pub message_group: Option<String>,
    /// Why the message is in quarantine.
    pub reason: Reason,
    /// The error message, without payload.
    pub detail: String,
    /// How often the message was received, which is 1 for an outbox row.
    pub receive_count: u32,
    /// The producer's trace context.
    pub traceparent: Option<String>,
    /// Destinations that have not accepted the row, or empty for a consumer.
    pub destinations: Vec<String>,
    /// The body, or the JSON of a record that has no text body.
    #[debug("<{} bytes>", body.len())]
    pub body: String,
    /// The message attributes with which a consumer received the body.
    pub attributes: MessageAttributes,
    /// The [content hash](Envelope::content_hash) of the event, if only the consumer can find it in the body.
    pub decoded_hash: Option<String>,
    pub(crate) age: Option<Age>,
    /// Whether the body is known to hold that event alone, so that a copy can replace it. This is not stored.
    pub(crate) is_replaceable: bool,
}

/// What a consumer has stored about the age of a message that has several events, or one without a time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Age {
    /// For how long the consumer remembers an event.
    pub(crate) inbox_days: u16,
    /// When the message first arrived, in epoch milliseconds. It is `None` if the consumer needs no help, because every event
    /// has a time or nothing expires.
    pub(crate) undated_since: Option<i64>,
}

/// Why a message is in quarantine.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Reason {
    /// The handler, DynamoDB or a destination rejected the event, so retrying does not help.
    Permanent,
    /// The body is not an event, or its data does not have the expected shape.
    Malformed,
    /// Every delivery failed with a temporary error.
    Exhausted,
    /// The event is older than the inbox window, so it may have been applied before.
    TooOld,
    /// An HTTP call may have been carried out, so resolve it before you redrive the message.
    Unknown,
}

impl Reason {
    /// Every reason.
    pub const ALL: &'static [Self] = &[Self::Permanent, Self::Malformed, Self::Exhausted, Self::TooOld, Self::Unknown];

    /// Returns the stored name.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Permanent => "permanent",
            Self::Malformed => "malformed",
            Self::Exhausted => "exhausted",
            Self::TooOld => "too_old",
            Self::Unknown => "unknown",
        }
    }

    pub(crate) fn parse(name: &str) -> Option<Self> {
        Self::ALL.iter().copied().find(|reason| reason.as_str() == name)
    }
}

impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

impl QuarantinedMessage {
    /// Creates an entry for `owner`, whose other fields you set as far as they are known.
    #[must_use]
    #[doc(hidden)]
    pub fn new(owner: impl Into<String>, reason: Reason, detail: impl Into<String>, body: impl Into<String>) -> Self {
        Self {
            owner: owner.into(),
            received_from: String::new(),
            event_key: None,
            message_id: String::new(),
            event_type: String::new(),
            aggregate_id: String::new(),
            message_group: None,
            reason,
            detail: detail.into(),
            receive_count: 1,
            traceparent: None,
            destinations: Vec::new(),
            body: body.into(),
            attributes: MessageAttributes::new(),
            decoded_hash: None,
            age: None,
            is_replaceable: false,
        }
    }

    /// Returns the partition key, which is the same each time the message fails.
    pub(super) fn partition_key(&self) -> String {
        let message = match &self.event_key {
            Some(key) => key.clone(),
            None => bounded_key(format!("{}#{}", self.received_from, self.message_id)),
        };
        format!("{}#{message}", self.owner)
    }

    /// Adds the identity of the event that failed, which is one of `events` in the body.
    pub(crate) fn identify(&mut self, event: &Envelope, events: usize) {
        let (key, hash) = (event.key(), event.content_hash());
        let is_same = |parsed: Envelope| parsed.key() == key && parsed.content_hash() == hash;
        if !Envelope::from_message_body(&self.body).is_ok_and(is_same) {
            (self.decoded_hash, self.is_replaceable) = (Some(hash), events == 1);
        }
        self.event_key = Some(key);
        self.event_type.clone_from(&event.event_type);
        self.aggregate_id.clone_from(&event.aggregate_id);
        self.traceparent.clone_from(&event.cause.traceparent);
    }

    /// Returns the message attributes as they are stored, which is an empty text if there are none.
    pub(super) fn attributes_json(&self) -> String {
        if self.attributes.is_empty() { String::new() } else { serde_json::json!(self.attributes).to_string() }
    }

    /// Returns the sort key, which is the same for all copies of an event, and another one for another event with the
    /// same id. A message that is stored in parts has its own key, because another copy would not replace all parts.
    pub(super) fn sort_key(&self) -> String {
        let attributes = self.attributes_json();
        let has_large_attributes = attributes.len() > MAX_INLINE_ATTRIBUTES;
        let event = match &self.decoded_hash {
            _ if has_large_attributes || self.body.len() > MAX_PART => None,
            Some(hash) => self.is_replaceable.then(|| hash.clone()),
            None => Envelope::from_message_body(&self.body).ok().map(|event| event.content_hash()),
        };
        // A decoder can take a part of the event from the attributes.
        let attributes = if has_large_attributes || self.decoded_hash.is_some() { &attributes } else { "" };
        sha256_hex(&event.unwrap_or_else(|| format!("{}{attributes}", self.body))).chars().take(16).collect()
    }
}
