//! What an event remembers about its message, beyond the envelope.

use std::sync::OnceLock;

use serde_json::value::RawValue;

use crate::support::mistakes::Stop;

/// How an event was read from its message.
#[derive(Clone, Default)]
pub(crate) struct Origin {
    /// The data in another form, such as JSON inside a string, in which an earlier delivery may have hashed it.
    pub(crate) other_form: Option<Box<RawValue>>,
    /// Whether the data is a whole EventBridge event, whose copies differ in what EventBridge adds.
    pub(crate) is_bus_event: bool,
    /// Where a decoder of the user looks for the subject, or `None` if the format of the message fixes that.
    pub(crate) subject_place: Option<String>,
    /// The whole message, if the data is only a part of it.
    pub(crate) body: Option<Box<RawValue>>,
    /// The first of several types. It is hashed instead of the event's type, which changes with the handlers.
    pub(crate) first_type: Option<String>,
    pub(crate) bus_copy: Option<Box<BusCopy>>,
    /// When the message first arrived, if it was redriven from quarantine and says so.
    pub(crate) first_arrival: Option<jiff::Timestamp>,
    /// The source and the id that the message has as a CloudEvent, if a decoder has claimed it and found others.
    pub(crate) cloud_event: Option<Box<(String, String)>>,
    /// The mistake of its decoder.
    pub(crate) stop: Option<Stop>,
}

/// An event of an AWS service, whose copies can have different ids of EventBridge.
#[derive(Clone)]
pub(crate) struct BusCopy {
    /// What all copies have in common.
    pub(crate) lasting_id: String,
    /// The key of the copy that the consumer received first, once it is known to be another one.
    pub(crate) first_key: OnceLock<String>,
}
