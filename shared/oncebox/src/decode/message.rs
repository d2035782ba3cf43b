//! What a decoder receives.

use std::borrow::Cow;

use serde_json::value::RawValue;

use crate::event::body::{MAX_WRAPPERS, notification};
use crate::event::{MessageAttributes, lenient, parse_attributes};

/// A message as its producer sent it, without an SNS notification or a JSON string around it.
#[derive(derive_more::Debug)]
pub struct RawMessage<'a> {
    #[debug("<{} bytes>", body.len())]
    body: Cow<'a, str>,
    attributes: MessageAttributes,
}

impl<'a> RawMessage<'a> {
    pub(super) fn new(body: &'a str, attributes: MessageAttributes) -> Self {
        let mut message = Self { body: Cow::Borrowed(body), attributes };
        for _ in 0..MAX_WRAPPERS {
            let Some((body, mut attributes)) = unwrap(message.body()) else { break };
            attributes.append(&mut message.attributes);
            message = Self { body: Cow::Owned(body), attributes };
        }
        message
    }

    /// Returns the body.
    #[must_use]
    pub fn body(&self) -> &str {
        lenient::without_bom(&self.body)
    }

    /// Returns a message attribute of SQS or SNS. A binary one is in base64.
    #[must_use]
    pub fn attribute(&self, name: &str) -> Option<&str> {
        self.attributes.get(name).map(|attribute| attribute.value.as_str())
    }

    /// Returns whether the body only says where in S3 an extended client of SQS or SNS has stored the real one.
    pub(super) fn is_s3_pointer(&self) -> bool {
        serde_json::from_str::<(&str, &RawValue)>(self.body()).is_ok_and(|(class, _)| class.ends_with("S3Pointer"))
    }
}

fn unwrap(body: &str) -> Option<(String, MessageAttributes)> {
    if let Some(notification) = notification(body) {
        let attributes = notification.attributes.map(RawValue::get).map(parse_attributes);
        return Some((notification.message.0.into_owned(), attributes.unwrap_or_default()));
    }
    let inner: String = serde_json::from_str(body).ok()?;
    // A string such as "7" stays a string.
    lenient::json(&inner)
        .is_none_or(|json| json.get().starts_with(['{', '[', '"']))
        .then(|| (inner, MessageAttributes::new()))
}
