//! Recognises messages that only say where their content is stored.
//!
//! A handler whose fields all have defaults would accept such a message as empty. The inbox would then have its id, and
//! refuse the real content.

use serde_json::value::RawValue;

use super::field::follow;
use super::message::RawMessage;
use crate::event::{Envelope, lenient};

/// The message attributes with which the extended clients of SQS and SNS mark a pointer.
const SIZE_ATTRIBUTES: [&str; 2] = ["ExtendedPayloadSize", "SQSLargePayloadSize"];
/// Bytes of a pointer at most. A key of S3 has up to 1,024.
const MAX_POINTER: usize = 2048;
/// The message attribute of a client for Node.js, which ends with the object's key. The body is that key.
const KEY_ATTRIBUTE: &str = "S3MessageBodyKey";
/// Fields and message attributes that say where missing data is: those of CloudEvents, and that of NServiceBus.
const LOCATIONS: [&str; 4] = ["dataref", "ce-dataref", "ce_dataref", "S3BodyKey"];

const REMEDY: &str = "which the consumer does not follow; put the content into the message and redrive it, or let \
                      the producer send an event that has the location in its data";

/// Returns whether the whole body is a pointer. An operator can replace it by the content, and keep the attributes.
pub(super) fn is_s3_pointer(message: &RawMessage<'_>) -> bool {
    let body = message.body().trim();
    let is_not_content =
        || body.is_empty() || (body.len() <= MAX_POINTER && body.to_ascii_lowercase().contains("s3key"));
    is_pointer_with_class(body)
        || (SIZE_ATTRIBUTES.iter().any(|name| message.attribute(name).is_some()) && is_not_content())
        || message.attribute(KEY_ATTRIBUTE).is_some_and(|location| location.ends_with(body))
}

pub(super) fn s3_pointer_problem(part: &str) -> String {
    format!("the {part} is a pointer to S3 from an extended client, {REMEDY}")
}

/// Explains why the data of a CloudEvent is not its content.
pub(super) fn in_cloud_event(event: &Envelope) -> Option<String> {
    problem(Some(&event.data), |name| event.extensions.get(name).is_some_and(|location| !location.trim().is_empty()))
}

/// Explains why `data`, which a decoder has found at `root`, is not the content of the message.
pub(super) fn in_message(data: Option<&RawValue>, root: &RawValue, message: &RawMessage<'_>) -> Option<String> {
    problem(data, |name| {
        let in_body = follow(root, &format!("/{name}"));
        let location = in_body.as_deref().and_then(lenient::text).or_else(|| message.attribute(name).map(Into::into));
        location.is_some_and(|location| !location.trim().is_empty())
    })
}

fn problem(data: Option<&RawValue>, has_location: impl Fn(&str) -> bool) -> Option<String> {
    let data = data.map_or("null", RawValue::get);
    if is_pointer_with_class(data) {
        return Some(s3_pointer_problem("data"));
    }
    let is_empty = data == "null" || data.bytes().all(|byte| byte.is_ascii_whitespace() || b"\"{}[]".contains(&byte));
    let name = is_empty.then(|| LOCATIONS.into_iter().find(|name| has_location(name)))??;
    Some(format!("the message has no data, only a reference in {name:?}, {REMEDY}"))
}

/// Returns whether the JSON is `["software.amazon.payloadoffloading.PayloadS3Pointer", {…}]`, or names an older class.
fn is_pointer_with_class(json: &str) -> bool {
    json.starts_with('[')
        && serde_json::from_str::<(&str, &RawValue)>(json).is_ok_and(|(class, _)| class.ends_with("S3Pointer"))
}
