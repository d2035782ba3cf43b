//! What a decoder receives.

use std::borrow::Cow;
use std::collections::BTreeMap;

use serde_json::value::RawValue;

use crate::event::body::{MAX_WRAPPERS, notification};
use crate::event::{MessageAttributes, lenient, parse_attributes};
use crate::support::json;

/// The fields of an SNS notification that a decoder can name.
pub(super) const SNS_FIELDS: [&str; 4] = ["Subject", "TopicArn", "MessageId", "Timestamp"];
/// The system attributes of SQS that a decoder can name. A redrive keeps only the first.
pub(super) const SQS_FIELDS: [&str; 4] = ["MessageGroupId", "MessageDeduplicationId", "SenderId", "SentTimestamp"];

/// The values of [`SQS_FIELDS`].
pub(crate) type SqsFields = [Option<String>; SQS_FIELDS.len()];

/// A message as its producer sent it, without an SNS notification or a JSON string around it.
#[derive(derive_more::Debug)]
pub struct RawMessage<'a> {
    #[debug("<{} bytes>", body.len())]
    body: Cow<'a, str>,
    attributes: MessageAttributes,
    /// The fields of the innermost notification, or `None` if the message is not in one.
    #[debug(skip)]
    notification: Option<BTreeMap<&'static str, String>>,
    #[debug(skip)]
    sqs: SqsFields,
}

impl<'a> RawMessage<'a> {
    pub(super) fn new(body: &'a str, attributes: MessageAttributes, sqs: SqsFields) -> Self {
        let mut message = Self { body: Cow::Borrowed(body), attributes, notification: None, sqs };
        for _ in 0..MAX_WRAPPERS {
            let Some(body) = message.open_notification().or_else(|| inside_string(message.body())) else { break };
            message.body = Cow::Owned(body);
        }
        message
    }

    /// Takes the attributes and fields of a notification, and returns the message inside.
    fn open_notification(&mut self) -> Option<String> {
        let body = lenient::without_bom(&self.body);
        let notification = notification(body)?;
        let mut attributes = notification.attributes.map(RawValue::get).map(parse_attributes).unwrap_or_default();
        attributes.append(&mut self.attributes);
        self.attributes = attributes;
        let members = json::members(body);
        let field = |name| Some((name, json::text(members.get(name)?)?.into_owned()));
        self.notification = Some(SNS_FIELDS.into_iter().filter_map(field).collect());
        Some(notification.message.0.into_owned())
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

    /// Returns a field of the SNS notification around the message; see [`sns`](super::sns).
    #[must_use]
    pub fn sns(&self, name: &str) -> Option<&str> {
        self.notification.as_ref()?.get(name).map(String::as_str)
    }

    /// Returns a system attribute of SQS; see [`sqs`](super::sqs). Only `MessageGroupId` is the same after a redrive, so
    /// no other may decide the id, type, subject or data of an event.
    #[must_use]
    pub fn sqs(&self, name: &str) -> Option<&str> {
        SQS_FIELDS.iter().zip(&self.sqs).find(|(known, _)| **known == name)?.1.as_deref()
    }

    pub(super) fn attributes(&self) -> impl Iterator<Item = (&str, &str)> {
        self.attributes.iter().map(|(name, attribute)| (name.as_str(), attribute.value.as_str()))
    }

    pub(super) fn is_in_notification(&self) -> bool {
        self.notification.is_some()
    }
}

fn inside_string(body: &str) -> Option<String> {
    let inner: String = serde_json::from_str(body).ok()?;
    // A string such as "7" stays a string.
    lenient::json(&inner).is_none_or(|json| json.get().starts_with(['{', '[', '"'])).then_some(inner)
}
