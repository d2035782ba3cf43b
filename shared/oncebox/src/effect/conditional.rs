use std::fmt::Debug;

use jiff::Timestamp;

use crate::dynamodb::Item;
use crate::dynamodb::store::ConditionalWrite;
use crate::dynamodb::store::attributes::Attributes;
use crate::dynamodb::store::{Checksum, Footprint};
use crate::event::Envelope;

/// Where an insert or an upsert keeps its [`restore_mark`](Writer::restore_mark).
pub(super) const EVENT_RESTORE_SPAN: &str = "event_restore_span";

/// The consumer that writes an item, and the event for which it does so.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Writer<'a> {
    pub(crate) consumer: &'a str,
    pub(crate) event: &'a Envelope,
    pub(crate) now: Timestamp,
    /// The end of the latest span in epoch milliseconds, if only the item can show that the backup has lacked the event.
    pub(crate) restore_mark: Option<i64>,
}

/// A single conditional write whose item remembers the event that wrote it.
pub(crate) trait ConditionalEffect: Debug + Send + Sync + 'static {
    /// Returns the write, or why it can never succeed, without payload.
    fn write(&self, writer: Writer<'_>) -> Result<ConditionalWrite, String>;

    /// Returns the table and the primary key of the item.
    fn address(&self) -> (&str, Item);

    /// Explains a false condition by the existing item.
    fn explain(&self, existing: Option<&Item>, writer: Writer<'_>) -> Existing;

    /// Returns a checksum of the key and the handler's values.
    fn checksum(&self) -> Checksum;

    /// Returns which attributes it writes, apart from the markers of its event.
    fn footprint(&self) -> Footprint;

    /// Returns whether the item has the [`restore_mark`](Writer::restore_mark) that this write would leave.
    fn has_restore_mark(&self, item: &Item, writer: Writer<'_>) -> bool {
        writer.restore_mark.is_some() && item.number(EVENT_RESTORE_SPAN) == writer.restore_mark
    }

    /// Returns whether the handler has added a condition.
    fn has_condition(&self) -> bool {
        false
    }

    fn kind(&self) -> WriteKind {
        WriteKind::DecidedByItem
    }
}

/// How the result of a write depends on its order with other writes of its item.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum WriteKind {
    Addition,
    Assignment,
    /// A condition, such as that on a version, keeps it from undoing a later write. Its result depends on the item, as after a read.
    DecidedByItem,
}

/// What an existing item means for the event whose condition was false.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Existing {
    /// This event wrote the current state of the item.
    ByThisEvent,
    /// This event was applied earlier, and a newer one after it.
    Duplicate,
    /// A newer event was applied.
    Newer,
    /// An earlier event is missing, for which this event must wait.
    Gap(String, Gap),
    /// The item does not exist, but another event can still create it.
    Missing(String),
    /// The event can never be applied.
    Permanent(String),
    /// The item changed after the condition was evaluated.
    Changed,
}

/// How far an item is behind an event that waits for earlier ones.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Gap {
    /// The sequence of the waiting event.
    pub(crate) sequence: u64,
    /// How many events must be applied before it.
    pub(crate) missing: u64,
    /// When the last event was applied, if the item says so.
    pub(crate) advanced_at: Option<Timestamp>,
}

#[cfg(test)]
pub(crate) mod samples {
    use super::Writer;
    use crate::dynamodb::Item;
    use crate::dynamodb::store::attributes::strings;
    use crate::event::Envelope;

    pub(crate) fn event(id: &str, data: &str) -> Envelope {
        let body = format!(r#"{{"specversion":"1.0","id":"{id}","source":"/test","type":"Tested","data":{data}}}"#);
        Envelope::parse(&body).unwrap()
    }

    pub(crate) fn billing(event: &Envelope) -> Writer<'_> {
        Writer { consumer: "billing", event, now: jiff::Timestamp::UNIX_EPOCH, restore_mark: None }
    }

    pub(crate) fn key() -> Item {
        strings([("pk", "k")])
    }
}
