use std::borrow::Cow;

use serde::Deserialize;
use serde_json::value::RawValue;

use super::{Envelope, Malformed, lenient};
use crate::support::json::{self, Text};

/// How many notifications, JSON strings and EventBridge events can be around an event.
pub(crate) const MAX_WRAPPERS: usize = 3;

/// An SNS notification around an event.
#[derive(Deserialize)]
pub(crate) struct Notification<'a> {
    #[serde(borrow, rename = "Type")]
    kind: Text<'a>,
    #[serde(borrow, rename = "TopicArn")]
    _topic: Text<'a>,
    #[serde(borrow, rename = "Message")]
    pub(crate) message: Text<'a>,
    #[serde(borrow, rename = "MessageAttributes")]
    pub(crate) attributes: Option<&'a RawValue>,
}

/// What an EventBridge rule sends to a queue, unless its target has the input path `$.detail`.
#[derive(Deserialize)]
struct EventBusMessage<'a> {
    #[serde(borrow, rename = "detail-type")]
    _event_type: Text<'a>,
    #[serde(borrow)]
    detail: &'a RawValue,
}

impl Envelope {
    /// Parses the body of an SQS message: an event, an event inside an SNS notification or an EventBridge event, or one
    /// of these encoded as a JSON string. The event's key is the same in each case.
    ///
    /// # Errors
    /// Returns [`Malformed`] if the body contains no event.
    ///
    /// # Examples
    /// ```
    /// use oncebox::event::Envelope;
    ///
    /// let event = r#"{"specversion":"1.0","id":"42","source":"/shop","type":"OrderPlaced","data":{}}"#;
    /// let message = serde_json::to_string(event)?;
    /// let notification = format!(r#"{{"Type":"Notification","TopicArn":"arn:aws:sns:::t","Message":{message}}}"#);
    /// assert_eq!(Envelope::from_message_body(&notification)?.key(), Envelope::parse(event)?.key());
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn from_message_body(body: &str) -> Result<Self, Malformed> {
        let mut text = Cow::Borrowed(body);
        for _ in 0..MAX_WRAPPERS {
            let problem = match Self::parse(&text) {
                Err(problem) if problem.is_other_format() => problem,
                other => return other,
            };
            text = Cow::Owned(unwrap(lenient::without_bom(&text)).ok_or(problem)?);
        }
        Self::parse(&text)
    }
}

impl Malformed {
    /// Returns whether the text does not claim to be a CloudEvent.
    pub(crate) fn is_other_format(&self) -> bool {
        matches!(self, Self::Missing("specversion") | Self::NotAnEnvelope { .. })
    }
}

fn unwrap(text: &str) -> Option<String> {
    notification(text)
        .map(|notification| notification.message.0.into_owned())
        .or_else(|| event_bus_detail(text).map(|detail| detail.get().to_owned()))
        .or_else(|| serde_json::from_str(text).ok())
}

pub(crate) fn notification(text: &str) -> Option<Notification<'_>> {
    json::object::<Notification<'_>>(text).ok().filter(|notification| notification.kind.0 == "Notification")
}

pub(crate) fn event_bus_detail(text: &str) -> Option<&RawValue> {
    json::object(text).ok().map(|EventBusMessage { detail, .. }| detail)
}
