//! S3 event notifications.

use percent_encoding::percent_decode_str;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use super::field::follow;
use crate::event::{Envelope, lenient};
use crate::support::json;

/// The data of an event that [`s3()`](super::s3()) decodes.
// The inbox stores a hash of it, so with another field, copies of applied events would be quarantined.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct S3Object {
    /// What happened, such as `ObjectCreated:CompleteMultipartUpload`.
    pub event_name: String,
    /// The name of the bucket.
    pub bucket: String,
    /// The key as `GetObject` takes it, without the URL encoding of the notification.
    pub key: String,
    /// The size in bytes, unless the object was removed.
    pub size: Option<u64>,
    /// The entity tag, unless the object was removed.
    pub etag: Option<String>,
    /// The version, if the bucket has versioning.
    pub version_id: Option<String>,
    /// A hexadecimal number that orders the writes and removals of one key.
    pub sequencer: Option<String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Notification<'a> {
    #[serde(borrow, default)]
    records: Vec<&'a RawValue>,
    event: Option<String>,
}

/// Returns the records of a notification, or `None` if the body is something else. S3's test event has no records.
pub(super) fn records(body: &str) -> Option<Vec<&RawValue>> {
    let Notification { records, event } = json::object(body).ok()?;
    let is_test = event.as_deref() == Some("s3:TestEvent");
    (is_test || records.iter().any(|record| follow(record, "/s3").is_some())).then_some(records)
}

/// Decodes one record, or returns the pointer of what it lacks.
pub(super) fn event(record: &RawValue) -> Result<Envelope, &'static str> {
    let optional =
        |pointer| Some(lenient::text(&follow(record, pointer)?)?.into_owned()).filter(|text| !text.is_empty());
    let required = |pointer| optional(pointer).ok_or(pointer);
    let key = required("/s3/object/key")?.replace('+', " ");
    let object = S3Object {
        event_name: required("/eventName")?.trim_start_matches("s3:").to_owned(),
        bucket: required("/s3/bucket/name")?,
        key: percent_decode_str(&key).decode_utf8().map_err(|_| "/s3/object/key")?.into_owned(),
        size: optional("/s3/object/size").as_deref().and_then(lenient::whole_number),
        etag: optional("/s3/object/eTag"),
        // While versioning is suspended, every write has the version "null".
        version_id: optional("/s3/object/versionId").filter(|version| version != "null"),
        sequencer: optional("/s3/object/sequencer"),
    };
    let event_type = object.event_name.split(':').next().unwrap_or_default();
    let version = object.version_id.as_deref().unwrap_or_default();
    let occurrence = match event_type {
        "ObjectCreated" | "ObjectRemoved" if !version.is_empty() => version.to_owned(),
        "ObjectCreated" | "ObjectRemoved" => required("/s3/object/sequencer")?,
        // One version can be tagged or restored many times, and these events have no sequencer of their own.
        _ => format!("{version}/{}", required("/eventTime")?),
    };
    let id = format!("{}@{}@{occurrence}", object.key, object.event_name);
    let event = Envelope::new(format!("arn:aws:s3:::{}", object.bucket), id, event_type, &object).map_err(|_| "/s3")?;
    Ok(Envelope { aggregate_id: object.key, time: optional("/eventTime").unwrap_or_default(), ..event })
}
