use std::fmt::Debug;

use futures::future::BoxFuture;

use crate::event::{MessageAttributes, sha256_hex, visible_ascii_or_hash};
use crate::outbox::{Destination, Row};

/// Characters of a message group id (SQS and SNS API reference).
const MAX_GROUP_ID: usize = 128;

/// Publishes messages. `aws::publisher` creates one for SNS, SQS and EventBridge.
///
/// A publisher gets the message attributes unescaped. For SNS, it must escape each value that is not valid inside a JSON
/// string, or subscriptions with a filter drop the message. It must also escape characters above U+FFFF, as surrogate pairs.
pub trait Publisher: Debug + Send + Sync + 'static {
    /// Sends at most 10 messages in one request, and returns one result per message, in the same order.
    fn publish<'a>(
        &'a self,
        destination: &'a Destination,
        messages: &'a [OutboundMessage],
    ) -> BoxFuture<'a, Vec<Result<(), PublishError>>>;

    /// Returns whether [`publish`](Self::publish) reads the deduplication id of messages for this destination (default:
    /// `true`). Otherwise the id is empty, which saves a hash of each body.
    fn needs_deduplication_id(&self, _destination: &Destination) -> bool {
        true
    }
}

/// A message for one destination.
#[derive(Clone, PartialEq, Eq, derive_more::Debug)]
#[non_exhaustive]
pub struct OutboundMessage {
    /// The event's envelope.
    #[debug("<{} bytes>", body.len())]
    pub body: String,
    /// The message attributes `event_type` and `aggregate_type`.
    pub attributes: Vec<(&'static str, String)>,
    /// The message attributes that the producer [has added](crate::event::Emit::attribute).
    #[debug("<{} attributes>", extensions.len())]
    pub extensions: Vec<(String, String)>,
    /// The message attributes that a redriven message had in its queue, which are sent instead of the others.
    pub original_attributes: Option<MessageAttributes>,
    /// The event id.
    pub event_id: String,
    /// The message group. It is the aggregate, unless a fair standard destination gets an event with the extension
    /// `fairgroup`. A redriven message has the group that it had before.
    pub group_id: String,
    /// The FIFO deduplication id: a hash of the body and, in a replay, the id of the replay.
    pub deduplication_id: String,
}

/// A message that a destination did not accept.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum PublishError {
    /// The message itself is invalid or too large, so retrying does not help.
    #[error("rejected ({0})")]
    Rejected(String),
    /// The destination is throttled or unavailable.
    #[error("not accepted ({0})")]
    Retryable(String),
}

impl OutboundMessage {
    /// Returns all message attributes, which a [`Publisher`] sends for the filter policies of subscriptions.
    pub fn message_attributes(&self) -> impl Iterator<Item = (&str, &str)> {
        let extensions = self.extensions.iter().map(|(name, value)| (name.as_str(), value.as_str()));
        self.attributes.iter().map(|(name, value)| (*name, value.as_str())).chain(extensions)
    }

    /// Creates a message without a deduplication id.
    pub(super) fn new(row: &Row, message_group: Option<&str>) -> Self {
        Self {
            body: row.body.clone(),
            attributes: row.type_attributes().map(|(name, value)| (name, value.to_owned())).collect(),
            extensions: row.extension_attributes().map(|(name, value)| (name.to_owned(), value.to_owned())).collect(),
            original_attributes: None,
            event_id: row.original_id().to_owned(),
            group_id: visible_ascii_or_hash(message_group.unwrap_or(&row.aggregate), MAX_GROUP_ID),
            deduplication_id: String::new(),
        }
    }
}

/// Returns the deduplication id of a row. In a replay, it has `replay_id`, so that FIFO destinations do not drop the message.
pub(super) fn deduplication_id(row: &Row, replay_id: Option<&str>) -> String {
    // Event ids can be counters, which are unique only within their source or aggregate.
    let hash = sha256_hex(&row.body);
    if let Some(replay_id) = replay_id { format!("{hash}~{replay_id}") } else { hash }
}
