use jiff::Timestamp;

use crate::dynamodb::Item;
use crate::dynamodb::store::attributes::Attributes;
use crate::event::Envelope;
use crate::outbox::{Row, names};
use crate::relay::Order;

/// An event in the outbox table.
#[derive(Clone, PartialEq, Eq, derive_more::Debug)]
#[non_exhaustive]
pub struct StoredEvent {
    /// `{aggregate type}#{aggregate id}`.
    pub aggregate: String,
    /// The sort key of the row. It is the event's id, except for the event of a timer or of a `Change`, and for a row that
    /// the relay keeps although its producer deletes it.
    pub event_id: String,
    /// The event type.
    pub event_type: String,
    /// The name of the route.
    pub route: String,
    /// The event as JSON, as it is published.
    #[debug("<{} bytes>", body.len())]
    pub body: String,
    /// The key by which consumers recognise the event, or `None` if the body is not an event.
    pub key: Option<String>,
    /// When the event occurred, or when its timer was due.
    pub occurred_at: Option<Timestamp>,
    /// When the row was written, in epoch milliseconds. If the producer did not say so, it is when the event occurred, or 0.
    pub created_at: i64,
    /// When the last destination accepted the event, in epoch milliseconds, or `None` if it is unpublished.
    pub published_at: Option<i64>,
    /// The destinations that have accepted an unpublished event.
    pub accepted: Vec<String>,
    /// Sorts the events of an aggregate in the order of their commits. Only an event of a FIFO destination in format 10 has it, once
    /// the relay has received that event.
    pub commit_order: Option<String>,
    /// What orders the event at a FIFO destination. This is not a stable interface.
    #[doc(hidden)]
    pub order: Order,
}

impl StoredEvent {
    /// Reads an item of the outbox table, or returns `None` if it is not a complete row.
    #[must_use]
    pub fn read(item: &Item) -> Option<Self> {
        let mut row = Row::from_item(item).ok()?;
        // Another language can write a fraction of a millisecond. The filter of a scan takes that for a time, so this must too.
        row.created_at = item.number::<f64>(names::CREATED_AT).unwrap_or_default() as i64;
        let event = Envelope::parse(&row.body).ok();
        let occurred_at = event.as_ref().and_then(|event| event.occurred_at().ok().flatten());
        let order = Order::of(&row, false);
        Some(Self {
            order,
            key: event.as_ref().map(Envelope::key),
            occurred_at,
            created_at: row.written_at().or(occurred_at).map(Timestamp::as_millisecond).unwrap_or_default(),
            published_at: Row::published_at(item),
            accepted: row.accepted.unwrap_or_default(),
            commit_order: row.stream_position.filter(|_| order == Order::HeadPosition),
            aggregate: row.aggregate,
            event_id: row.event_id,
            event_type: row.event_type,
            route: row.route,
            body: row.body,
        })
    }
}
