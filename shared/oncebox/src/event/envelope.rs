use std::borrow::Cow;

use jiff::Timestamp;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use super::extensions::{Extended, Extensions, TIMER_SET_AT};
use super::identity::{event_key, event_time};
use super::{Origin, lenient};
use crate::support::json;

/// A CloudEvents 1.0 envelope in structured JSON mode, whose `data` keeps the producer's bytes unchanged.
///
/// # Examples
/// ```
/// use oncebox::event::Envelope;
///
/// let body = r#"{"specversion":"1.0","id":"42","source":"/shop","type":"OrderPlaced","data":{"n":1e400}}"#;
/// let envelope = Envelope::parse(body)?;
/// assert_eq!(envelope.key(), "/shop#42");
/// assert_eq!(envelope.data.get(), r#"{"n":1e400}"#);
/// # Ok::<(), oncebox::event::Malformed>(())
/// ```
#[derive(Clone, derive_more::Debug)]
#[non_exhaustive]
pub struct Envelope {
    /// The event's id, as the producer wrote it.
    pub id: String,
    /// The producer, such as `/shop/order-api`.
    pub source: String,
    /// The event type.
    pub event_type: String,
    /// The type of the entity that the event is about, or empty if the producer does not state it.
    pub aggregate_type: String,
    /// The id of that entity (`subject`), or empty if the producer does not state it.
    pub aggregate_id: String,
    /// The time of the event in RFC 3339 format, or empty if the producer does not state it.
    pub time: String,
    /// The entity's version after this event.
    pub sequence: Option<u64>,
    /// The version of the data's shape (default: 1).
    pub schema_version: u32,
    /// Trace, correlation and causation.
    pub cause: Cause,
    /// How many consumers in a row have caused this event by handling another one (extension `hops`), or 0 if a
    /// producer wrote it.
    pub hops: u64,
    /// The producer's own attributes, such as a tenant.
    pub extensions: Extensions,
    /// The payload, or `null`.
    #[debug("<{} bytes>", data.get().len())]
    pub data: Box<RawValue>,
    #[debug(skip)]
    pub(crate) origin: Origin,
}

/// Trace, correlation and causation of an event.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Cause {
    /// The producer's W3C trace context (extension `traceparent`).
    pub traceparent: Option<String>,
    /// An id that all events of one request share (extension `correlationid`).
    pub correlation_id: Option<String>,
    /// The id of the event that caused this one (extension `causationid`).
    pub causation_id: Option<String>,
}

/// A message that is not a valid event, so retrying does not help.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Malformed {
    /// The body is not a JSON object.
    #[error("the body is not a CloudEvents JSON object (line {line}, column {column})")]
    NotAnEnvelope {
        /// Line of the first error, from 1.
        line: usize,
        /// Column of the first error.
        column: usize,
    },
    /// A required attribute is missing or empty.
    #[error("the body has no {0:?}")]
    Missing(&'static str),
    /// An attribute has an unusable value.
    #[error("the body's {0:?} is invalid: {1}")]
    Invalid(&'static str, &'static str),
    /// The record has no body.
    #[error("the record has no body")]
    NoBody,
    /// The data does not have the shape of the handler's event type.
    #[error(
        "the data of {event_type} does not have the shape of schema version {version} (line {line}, column {column})"
    )]
    Data {
        /// The event type.
        event_type: String,
        /// The schema version of the event.
        version: u32,
        /// Line of the error within the data, from 1.
        line: usize,
        /// Column of the error.
        column: usize,
    },
    /// The consumer has no handler for this schema version.
    #[error("{event_type} has schema version {version}, but this consumer handles only {known:?}")]
    SchemaVersion {
        /// The event type.
        event_type: String,
        /// The schema version of the event.
        version: u32,
        /// The versions that the consumer handles.
        known: Vec<u32>,
    },
    /// A problem with its explanation, such as the field that a decoder or a handler's type did not find.
    #[error("{0}")]
    Explained(String),
}

/// The envelope as it is written. A test pins the order of the fields.
#[derive(Serialize)]
struct WrittenEnvelope<'a> {
    specversion: &'static str,
    id: &'a str,
    source: &'a str,
    #[serde(rename = "type")]
    event_type: &'a str,
    subject: &'a str,
    time: &'a str,
    datacontenttype: &'static str,
    aggregatetype: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    sequence: Option<String>,
    schemaversion: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    traceparent: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    correlationid: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    causationid: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    hops: Option<String>,
    #[serde(flatten)]
    extensions: &'a Extensions,
    data: &'a RawValue,
}

/// The envelope as it is read, in which only the attributes that identify the event must have the right type.
#[derive(Deserialize)]
struct Read<'a> {
    // This lets every field with the same lifetime borrow.
    #[serde(borrow)]
    specversion: Option<&'a RawValue>,
    id: Option<&'a RawValue>,
    source: Option<&'a RawValue>,
    #[serde(rename = "type")]
    event_type: Option<&'a RawValue>,
    subject: Option<&'a RawValue>,
    time: Option<&'a RawValue>,
    aggregatetype: Option<&'a RawValue>,
    sequence: Option<&'a RawValue>,
    schemaversion: Option<&'a RawValue>,
    traceparent: Option<&'a RawValue>,
    correlationid: Option<&'a RawValue>,
    causationid: Option<&'a RawValue>,
    hops: Option<&'a RawValue>,
    data: Option<&'a RawValue>,
    data_base64: Option<&'a RawValue>,
}

impl Envelope {
    /// Creates an event in a decoding function of your own. Set the optional attributes afterwards.
    ///
    /// # Errors
    /// Returns an error if `data` cannot be written as JSON.
    pub fn new(
        source: impl Into<String>,
        id: impl Into<String>,
        event_type: impl Into<String>,
        data: &(impl Serialize + ?Sized),
    ) -> Result<Self, serde_json::Error> {
        Ok(Self::with_raw_data(source.into(), id.into(), event_type.into(), serde_json::value::to_raw_value(data)?))
    }

    pub(crate) fn with_raw_data(source: String, id: String, event_type: String, data: Box<RawValue>) -> Self {
        Self {
            id,
            source,
            event_type,
            aggregate_type: String::new(),
            aggregate_id: String::new(),
            time: String::new(),
            sequence: None,
            schema_version: 1,
            cause: Cause::default(),
            hops: 0,
            origin: Origin::default(),
            extensions: Extensions::default(),
            data,
        }
    }

    /// Parses a message body.
    ///
    /// # Errors
    /// Returns [`Malformed`] if the body is not a JSON object, has another CloudEvents version, lacks `id`, `source` or
    /// `type`, or has binary data.
    pub fn parse(body: &str) -> Result<Self, Malformed> {
        let Extended::<Read<'_>>(read, extensions) = serde_json::from_str(lenient::without_bom(body))
            .map_err(|error| Malformed::NotAnEnvelope { line: error.line(), column: error.column() })?;
        if !matches!(&*required(read.specversion, "specversion")?, "1.0" | "1") {
            return Err(Malformed::Invalid("specversion", "only 1.0 is supported"));
        }
        let schema_version = u32::try_from(whole_number(read.schemaversion, "schemaversion")?.unwrap_or(1))
            .map_err(|_| Malformed::Invalid("schemaversion", "it is too large for 32 bits"))?;
        let sequence = match read.sequence.and_then(json::text) {
            // CloudEvents allows any text here, but only a number is the version of an entity.
            Some(text) => lenient::whole_number(&text),
            None => whole_number(read.sequence, "sequence")?,
        };
        let data = match (read.data, read.data_base64) {
            (None, Some(encoded)) => base64_data(encoded, body)
                .ok_or(Malformed::Invalid("data_base64", "it must be base64 of JSON or of UTF-8 text"))?,
            (data, _) => data.unwrap_or(RawValue::NULL).to_owned(),
        };
        let string = |value: Option<&RawValue>| value.and_then(json::text).map(Cow::into_owned);
        Ok(Self {
            id: required(read.id, "id")?,
            source: required(read.source, "source")?,
            event_type: required(read.event_type, "type")?,
            aggregate_type: optional(read.aggregatetype, "aggregatetype")?,
            aggregate_id: optional(read.subject, "subject")?,
            time: optional(read.time, "time")?,
            sequence,
            schema_version,
            cause: Cause {
                traceparent: string(read.traceparent),
                correlation_id: string(read.correlationid),
                causation_id: string(read.causationid),
            },
            origin: Origin::default(),
            hops: whole_number(read.hops, "hops").ok().flatten().unwrap_or_default(),
            extensions,
            data,
        })
    }

    /// Returns the JSON that is stored in the outbox and published unchanged.
    ///
    /// # Errors
    /// `serde_json` cannot fail for these fields.
    pub fn to_json(&self) -> Result<String, serde_json::Error> {
        serde_json::to_string(&WrittenEnvelope {
            specversion: "1.0",
            id: &self.id,
            source: &self.source,
            event_type: &self.event_type,
            subject: &self.aggregate_id,
            time: &self.time,
            datacontenttype: "application/json",
            aggregatetype: &self.aggregate_type,
            sequence: self.sequence.map(|sequence| sequence.to_string()),
            schemaversion: self.schema_version.to_string(),
            traceparent: self.cause.traceparent.as_deref(),
            correlationid: self.cause.correlation_id.as_deref(),
            causationid: self.cause.causation_id.as_deref(),
            hops: (self.hops > 0).then(|| self.hops.to_string()),
            extensions: &self.extensions,
            data: &self.data,
        })
    }

    /// Returns the key by which consumers recognise the event.
    ///
    /// An id is unique only within its source, so the key is `{source}#{id}`, or the hash of that if it is longer than
    /// 512 bytes. If EventBridge has given the copies of an AWS service's event different ids, a handler sees the key of
    /// the first one.
    #[must_use]
    pub fn key(&self) -> String {
        let first = self.origin.bus_copy.as_ref().and_then(|copy| copy.first_key.get());
        first.cloned().unwrap_or_else(|| event_key(&self.source, &self.id))
    }

    /// Returns when the event occurred: its `time`, the timestamp of an id that is a UUID v7, or `None` if it has
    /// neither.
    ///
    /// # Errors
    /// Returns [`Malformed::Invalid`] if `time` is neither an RFC 3339 timestamp nor an epoch time. A time without an
    /// offset counts as UTC.
    pub fn occurred_at(&self) -> Result<Option<Timestamp>, Malformed> {
        if !self.time.is_empty() {
            let time = lenient::time(&self.time);
            return time.map(Some).ok_or_else(|| Malformed::Invalid("time", lenient::why_not_time(&self.time)));
        }
        Ok(event_time(&self.id))
    }

    /// Returns the time before which no consumer can have applied the event, if that is known. It is when the event occurred,
    /// except for a timer that was set in the past, and for a redriven event without a time.
    pub(crate) fn age_counts_from(&self) -> Option<Timestamp> {
        let Some(time) = self.occurred_at().ok()? else { return self.origin.first_arrival };
        Some(self.extensions.get(TIMER_SET_AT).and_then(lenient::time).map_or(time, |set_at| set_at.max(time)))
    }
}

fn required(value: Option<&RawValue>, name: &'static str) -> Result<String, Malformed> {
    let text = optional(value, name)?;
    if text.is_empty() { Err(Malformed::Missing(name)) } else { Ok(text) }
}

fn optional(value: Option<&RawValue>, name: &'static str) -> Result<String, Malformed> {
    let Some(value) = value else { return Ok(String::new()) };
    lenient::text(value).map(Cow::into_owned).ok_or(Malformed::Invalid(name, "it must be a string"))
}

/// Reads a number, or a string that contains one: CloudEvents extensions are often written as strings.
fn whole_number(value: Option<&RawValue>, name: &'static str) -> Result<Option<u64>, Malformed> {
    match value.map(|value| lenient::text(value).unwrap_or(value.get().into())).as_deref() {
        None | Some("") => Ok(None),
        Some(text) => {
            lenient::whole_number(text).map(Some).ok_or_else(|| Malformed::Invalid(name, lenient::why_not_whole(text)))
        }
    }
}

/// Returns the value that the event would have in `data`: JSON, or a string if its content type is not JSON.
fn base64_data(encoded: &RawValue, body: &str) -> Option<Box<RawValue>> {
    #[derive(Deserialize)]
    struct ContentType {
        datacontenttype: String,
    }
    let text = lenient::base64_text(&json::text(encoded)?)?;
    let content_type = json::object::<ContentType>(lenient::without_bom(body));
    let can_be_json = content_type.map_or(true, |found| found.datacontenttype.to_ascii_lowercase().contains("json"));
    match lenient::json(&text) {
        Some(data) if can_be_json => Some(data.to_owned()),
        _ => serde_json::value::to_raw_value(&text).ok(),
    }
}
