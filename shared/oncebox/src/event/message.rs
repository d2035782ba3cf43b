use std::ops::Deref;
use std::sync::Arc;

use jiff::Timestamp;

use super::{Cause, Envelope};

/// An event as a handler receives it, which dereferences to the event type `E`.
///
/// Cloning is cheap, and the `Debug` output can be logged, because it has no payload.
#[derive(derive_more::Debug)]
#[debug("{envelope:?}")]
pub struct Message<E> {
    event: Arc<E>,
    envelope: Arc<Envelope>,
    now: Timestamp,
    receive_count: u32,
}

impl<E> Message<E> {
    /// Creates a message, as the consumer and tests do.
    #[must_use]
    pub fn new(event: E, envelope: impl Into<Arc<Envelope>>, now: Timestamp, receive_count: u32) -> Self {
        Self { event: Arc::new(event), envelope: envelope.into(), now, receive_count }
    }

    /// Returns the key by which the consumer recognises the event.
    #[must_use]
    pub fn key(&self) -> String {
        self.envelope.key()
    }

    /// Returns the event's id, as the producer wrote it.
    #[must_use]
    pub fn id(&self) -> &str {
        &self.envelope.id
    }

    /// Returns the event's producer, such as `/shop/order-api`.
    ///
    /// Call it as `Message::source(&message)`. It is not a method, so that it hides no method of `E`.
    #[must_use]
    pub fn source(message: &Self) -> &str {
        &message.envelope.source
    }

    /// Returns the id of the entity that the event is about, if the producer or a decoder states it.
    ///
    /// Call it as `Message::subject(&message)`. It is not a method, so that it hides no method of `E`.
    #[must_use]
    pub fn subject(message: &Self) -> Option<&str> {
        Some(message.envelope.aggregate_id.as_str()).filter(|subject| !subject.is_empty())
    }

    /// Returns when the event occurred; see [`Envelope::occurred_at`].
    #[must_use]
    pub fn occurred_at(&self) -> Option<Timestamp> {
        self.envelope.occurred_at().ok().flatten()
    }

    /// Returns the entity's version after this event, if the producer states it.
    #[must_use]
    pub fn sequence(&self) -> Option<u64> {
        self.envelope.sequence
    }

    /// Returns the sequence for an event that this one causes on the same entity.
    ///
    /// Use it only if nothing else numbers the entity's next event. A route that emits the row's version plus one would use the same
    /// number, and one of the two events would be stale.
    #[must_use]
    pub fn next_sequence(&self) -> Option<u64> {
        self.sequence().and_then(|sequence| sequence.checked_add(1))
    }

    /// Returns when the invocation began. Use it for stored times, so that a handler that runs again in the same
    /// delivery writes the same value.
    #[must_use]
    pub fn now(&self) -> Timestamp {
        self.now
    }

    /// Returns how often the queue has delivered the message, from 1.
    #[must_use]
    pub fn receive_count(&self) -> u32 {
        self.receive_count
    }

    /// Returns trace, correlation and causation of the event.
    #[must_use]
    pub fn cause(&self) -> &Cause {
        &self.envelope.cause
    }

    /// Returns an [extension](super::Emit::extension) of the event, such as its tenant.
    #[must_use]
    pub fn extension(&self, name: &str) -> Option<&str> {
        self.envelope.extensions.get(name)
    }
}

impl<E> Clone for Message<E> {
    fn clone(&self) -> Self {
        let (event, envelope) = (Arc::clone(&self.event), Arc::clone(&self.envelope));
        Self { event, envelope, ..*self }
    }
}

impl<E> Deref for Message<E> {
    type Target = E;

    fn deref(&self) -> &E {
        &self.event
    }
}
