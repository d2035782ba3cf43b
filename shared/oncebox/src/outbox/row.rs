use std::borrow::Cow;
use std::time::Duration;

use aws_sdk_dynamodb::types::{AttributeValue, Put, TransactWriteItem};
use jiff::{SignedDuration, Timestamp};

use super::destination::Service;
use super::escape::escaped_for_sns;
use crate::dynamodb::Item;
use crate::dynamodb::store::attributes::{Attributes, number, string, strings};
use crate::event::{Emit, Envelope, Extensions};

/// The attributes of an outbox row, which `docs/reference.md` describes for producers in other languages.
pub(crate) mod names {
    /// Partition key: `{aggregate type}#{aggregate id}`.
    pub(crate) const PK: &str = "pk";
    /// Sort key: the event id.
    pub(crate) const SK: &str = "sk";
    /// The complete envelope, which is published unchanged.
    pub(crate) const BODY: &str = "body";
    pub(crate) const ROUTE: &str = "route";
    pub(crate) const EVENT_TYPE: &str = "event_type";
    pub(crate) const SEQUENCE: &str = "sequence";
    /// The Region that wrote the row.
    pub(crate) const REGION: &str = "region";
    /// Epoch milliseconds.
    pub(crate) const CREATED_AT: &str = "created_at";
    /// A copy of `pk` while the row is unpublished, and the partition key of the index with the same name.
    pub(crate) const PENDING: &str = "pending";
    /// The addresses of the destinations that have accepted the event. Only rows that not every destination accepted
    /// have it.
    pub(crate) const ACCEPTED: &str = "accepted";
    /// On a row that a head lists: the sort key of the first such row of its transaction and aggregate, and its own index among them.
    pub(crate) const COMMIT_POSITION: &str = "commit_position";
    /// The sequence number of the row's stream record, padded to 40 digits, which is more than a number can have. A row that a head
    /// lists has the number of the head's record, and its index there.
    pub(crate) const STREAM_POSITION: &str = "stream_position";
    /// `producer` on rows that their producer publishes itself. The relay publishes what it leaves behind.
    pub(crate) const PUBLISHER: &str = "publisher";
    /// For how many days the producer keeps the row after it has published it. Without it, the producer deletes the row.
    pub(crate) const KEEP_DAYS: &str = "keep_days";
    /// Epoch milliseconds. A number above 0 marks a row that is kept after its publication.
    pub(crate) const PUBLISHED_AT: &str = "published_at";
    /// Epoch seconds: the table's TTL attribute, which only published rows have.
    pub(crate) const EXPIRES_AT: &str = "expires_at";
}

/// 2020-01-01 in epoch milliseconds. An earlier time is wrong, for example because it has seconds.
const EARLIEST: i64 = 1_577_836_800_000;
/// Ends the sort key of a kept row whose producer deletes the original.
const KEPT_COPY: &str = "#kept";
/// How far the clock of a producer can be ahead.
const MAX_CLOCK_SKEW: SignedDuration = SignedDuration::from_mins(5);

/// An unpublished event in the outbox table.
#[derive(Clone, Default, PartialEq, Eq, derive_more::Debug)]
pub(crate) struct Row {
    /// `{aggregate type}#{aggregate id}`.
    pub(crate) aggregate: String,
    pub(crate) event_id: String,
    #[debug("<{} bytes>", body.len())]
    pub(crate) body: String,
    pub(crate) route: String,
    pub(crate) event_type: String,
    pub(crate) sequence: Option<u64>,
    pub(crate) region: Option<String>,
    /// Epoch milliseconds, which can be missing or wrong if another program wrote the row.
    pub(crate) created_at: i64,
    /// The addresses of the destinations that have accepted the event, if another one did not.
    pub(crate) accepted: Option<Vec<String>>,
    /// Where the row is in its commit, if a head lists it.
    pub(crate) commit_position: Option<String>,
    /// Where the row is in the stream, if the relay has stored that.
    pub(crate) stream_position: Option<String>,
    /// Whether the producer publishes the event itself, right after the commit.
    pub(crate) is_direct: bool,
    /// For how many days that producer keeps the row, or 0 if it deletes it.
    pub(crate) keep_days: u16,
    /// The extensions in the body, if they include a message attribute or a fair group.
    pub(crate) extensions: Extensions,
    /// Whether the body names message attributes, but is no valid JSON.
    pub(crate) has_unreadable_attributes: bool,
}

impl Row {
    /// Serialises an event, so that it is published as it was when it was written, or returns what is wrong with it,
    /// without payload.
    pub(super) fn new(
        event: Emit,
        event_id: String,
        source: &str,
        region: Option<&str>,
        now: Timestamp,
    ) -> Result<Self, String> {
        let route = event.route_name().to_owned();
        let envelope = event.into_envelope(event_id.clone(), source, now.to_string())?;
        let mut body = envelope
            .to_json()
            .map_err(|_| format!("the envelope of {} cannot be written as JSON", envelope.event_type))?;
        // SQS rejects these two characters. In JSON, they can only be in a string, where an escape means the same.
        for (character, escape) in [("\u{fffe}", r"\ufffe"), ("\u{ffff}", r"\uffff")] {
            if body.contains(character) {
                body = body.replace(character, escape);
            }
        }
        let created_at = now.as_millisecond();
        // An event with an id of its own still gets the generated one as sort key, which orders the rows by time.
        Ok(Self { event_id, route, region: region.map(str::to_owned), created_at, ..Self::from_event(envelope, body) })
    }

    /// Creates a row from the envelope. The caller sets route, Region and time.
    pub(crate) fn from_event(event: Envelope, body: String) -> Self {
        Self {
            aggregate: format!("{}#{}", event.aggregate_type, event.aggregate_id),
            event_id: event.id,
            body,
            event_type: event.event_type,
            sequence: event.sequence,
            extensions: event.extensions,
            ..Self::default()
        }
    }

    /// Returns when a kept row was published. Other languages write an unset time as NULL, as an empty text or as 0.
    pub(crate) fn published_at(attributes: &impl Attributes) -> Option<i64> {
        attributes.number::<f64>(names::PUBLISHED_AT).filter(|time| *time > 0.0).map(|time| time as i64)
    }

    /// Reads a row from the table, or returns the name of a missing attribute.
    pub(crate) fn from_item(item: &Item) -> Result<Self, &'static str> {
        let addresses = item.get(names::ACCEPTED).and_then(|value| value.as_l().ok());
        let accepted = addresses.map(|list| list.iter().filter_map(|address| address.as_s().ok().cloned()).collect());
        Ok(Self { accepted, ..Self::read(item)? })
    }

    /// Reads a new row from the table's stream, or returns the name of a missing attribute.
    pub(crate) fn read(attributes: &impl Attributes) -> Result<Self, &'static str> {
        let optional = |name| attributes.string(name).map(Cow::into_owned);
        let required = |name| optional(name).ok_or(name);
        let extensions = Extensions::read_for_publishing(&attributes.string(names::BODY).unwrap_or_default());
        Ok(Self {
            aggregate: required(names::PK)?,
            event_id: required(names::SK)?,
            body: required(names::BODY)?,
            route: required(names::ROUTE)?,
            event_type: required(names::EVENT_TYPE)?,
            sequence: attributes.number(names::SEQUENCE),
            region: optional(names::REGION).filter(|region| !region.is_empty()),
            created_at: attributes.number(names::CREATED_AT).unwrap_or_default(),
            accepted: None,
            commit_position: optional(names::COMMIT_POSITION),
            stream_position: optional(names::STREAM_POSITION),
            is_direct: attributes.string(names::PUBLISHER).is_some(),
            keep_days: attributes.number(names::KEEP_DAYS).unwrap_or_default(),
            has_unreadable_attributes: extensions.is_none(),
            extensions: extensions.unwrap_or_default(),
        })
    }

    pub(crate) fn item(&self) -> Item {
        let mut item = self.key();
        item.insert(names::PENDING.to_owned(), string(&self.aggregate));
        item.extend(self.content().map(|(name, value)| (name.to_owned(), value)));
        item
    }

    /// Returns the attributes that never change, except for the key.
    pub(crate) fn content(&self) -> impl Iterator<Item = (&'static str, AttributeValue)> {
        let attributes = [
            (names::BODY, Some(string(&self.body))),
            (names::ROUTE, Some(string(&self.route))),
            (names::EVENT_TYPE, Some(string(&self.event_type))),
            (names::CREATED_AT, Some(number(self.created_at))),
            (names::REGION, self.region.as_ref().map(string)),
            (names::SEQUENCE, self.sequence.map(number)),
            (names::PUBLISHER, self.is_direct.then(|| string("producer"))),
            (names::KEEP_DAYS, (self.keep_days > 0).then(|| number(self.keep_days))),
        ];
        attributes.into_iter().filter_map(|(name, value)| Some((name, value?)))
    }

    pub(crate) fn key(&self) -> Item {
        strings([(names::PK, &self.aggregate), (names::SK, &self.event_id)])
    }

    /// Returns the key under which the row is kept after its publication.
    pub(crate) fn kept_key(&self) -> Item {
        let suffix = if self.is_deleted_by_producer() { KEPT_COPY } else { "" };
        strings([(names::PK, &self.aggregate), (names::SK, &format!("{}{suffix}", self.event_id))])
    }

    /// Returns the sort key with which the producer wrote the row.
    pub(crate) fn original_id(&self) -> &str {
        self.event_id.strip_suffix(KEPT_COPY).filter(|_| self.is_direct).unwrap_or(&self.event_id)
    }

    /// Returns whether the row was written in another Region than `here`. That is false if either is unknown.
    pub(crate) fn is_of_other_region(&self, here: Option<&str>) -> bool {
        self.region.as_deref().zip(here).is_some_and(|(written_in, here)| written_in != here)
    }

    /// Returns whether the producer deletes the row if it has published it. That request has no condition, because producers
    /// lack the permission for one, and it can arrive at any time.
    pub(crate) fn is_deleted_by_producer(&self) -> bool {
        self.is_direct && self.keep_days == 0
    }

    /// Returns how old the row is, or `None` if its creation time is missing or wrong.
    pub(crate) fn age(&self, now: Timestamp) -> Option<Duration> {
        let age = now.duration_since(self.written_at()?);
        (age >= -MAX_CLOCK_SKEW).then(|| Duration::try_from(age).unwrap_or_default())
    }

    /// Returns when the row was written, or `None` if the producer did not say so in milliseconds.
    pub(crate) fn written_at(&self) -> Option<Timestamp> {
        Timestamp::from_millisecond(self.created_at).ok().filter(|_| self.created_at >= EARLIEST)
    }

    fn aggregate_type(&self) -> &str {
        self.aggregate.split('#').next().unwrap_or_default()
    }

    /// Returns the message attributes, by which subscriptions can filter. SNS and SQS reject empty ones.
    pub(crate) fn message_attributes(&self) -> impl Iterator<Item = (&str, &str)> {
        self.type_attributes().map(|(name, value)| -> (&str, &str) { (name, value) }).chain(self.extension_attributes())
    }

    pub(crate) fn extension_attributes(&self) -> impl Iterator<Item = (&str, &str)> {
        self.extensions.attributes().filter(|(_, value)| !value.is_empty())
    }

    pub(crate) fn type_attributes(&self) -> impl Iterator<Item = (&'static str, &str)> {
        let attributes = [("event_type", &*self.event_type), ("aggregate_type", self.aggregate_type())];
        attributes.into_iter().filter(|(_, value)| !value.is_empty())
    }

    /// Returns the bytes of the message for a service: the body, and name, type and value of each attribute.
    pub(crate) fn message_bytes(&self, service: Service) -> usize {
        let bytes = |value: &str| if service.escapes_attributes() { escaped_for_sns(value).len() } else { value.len() };
        let attributes = self.message_attributes().map(|(name, value)| name.len() + "String".len() + bytes(value));
        self.body.len() + attributes.sum::<usize>()
    }

    /// Returns the action that adds the row to `table`, unless the event id already exists.
    pub(crate) fn put(&self, table: &str) -> Result<TransactWriteItem, String> {
        let put = Put::builder()
            .table_name(table)
            .set_item(Some(self.item()))
            .condition_expression("attribute_not_exists(pk)")
            .build()
            .map_err(|error| error.to_string())?;
        Ok(TransactWriteItem::builder().put(put).build())
    }
}
