//! Chooses the decoder of a message, and explains a message that none takes.

use std::error::Error;
use std::sync::Arc;

use serde::de::IgnoredAny;

use super::json::{HasHandler, Json, Reading};
use super::message::{RawMessage, SqsFields};
use super::references;
use super::s3::{event as s3_event, records as s3_records};
use crate::event::body::event_bus_detail;
use crate::event::{Envelope, Malformed, lenient, parse_attributes};
use crate::support::mistakes::Mistake;
use crate::telemetry::redacted_message;

/// The events of one message, each of which can be invalid on its own.
pub(crate) type Events = Vec<Result<Arc<Envelope>, Malformed>>;

type DecodeFunction = dyn Fn(&RawMessage<'_>) -> Result<Vec<Envelope>, Box<dyn Error + Send + Sync>> + Send + Sync;

/// Reads one format of messages. Add it to a consumer with [`Builder::decode`](crate::consumer::Builder::decode).
#[derive(Debug, Clone)]
#[must_use]
pub struct Decoder(Format);

#[derive(Clone, derive_more::Debug)]
enum Format {
    Json(Box<Json>),
    S3,
    Function(#[debug(skip)] Arc<DecodeFunction>),
}

/// Decodes S3 event notifications. Each record is an event whose data is an [`S3Object`](super::S3Object).
///
/// The type is the event name up to its colon, such as `ObjectCreated` or `ObjectRemoved`, so one handler receives puts,
/// copies and multipart uploads. Bucket, key, event name and version or sequencer identify the event. S3's test event is
/// acknowledged.
pub fn s3() -> Decoder {
    Decoder(Format::S3)
}

/// Decodes messages with your function, which returns their events as an `Option`, an array or a `Vec`.
///
/// If it returns no event or an error, the next decoder gets the message, and after the last one it is quarantined. The
/// function must return the same events for every copy of a message, and its errors must not contain payload. It also
/// receives the pointers to S3 that extended clients send, which other decoders reject.
///
/// # Examples
/// ```
/// use oncebox::decode;
/// use oncebox::event::Envelope;
///
/// // t-17;a-1
/// let lines = decode::with(|message| {
///     let (id, account) = message.body().split_once(';').ok_or("the line has no semicolon")?;
///     Ok([Envelope::new("/tills", id.trim(), "Visited", account.trim())?])
/// });
/// ```
pub fn with<F, I>(decode: F) -> Decoder
where
    F: Fn(&RawMessage<'_>) -> Result<I, Box<dyn Error + Send + Sync>> + Send + Sync + 'static,
    I: IntoIterator<Item = Envelope>,
{
    Decoder(Format::Function(Arc::new(move |message| decode(message).map(Vec::from_iter))))
}

impl From<Json> for Decoder {
    fn from(json: Json) -> Self {
        Self(Format::Json(Box::new(json)))
    }
}

impl Decoder {
    fn as_json(&self) -> Option<&Json> {
        if let Format::Json(json) = &self.0 { Some(json) } else { None }
    }

    /// Reports a decoder that can take no message.
    pub(crate) fn report_contradiction(&self) {
        self.as_json().into_iter().for_each(Json::report_contradiction);
    }

    fn is_function(&self) -> bool {
        matches!(self.0, Format::Function(_))
    }

    fn has_conditions(&self) -> bool {
        self.as_json().is_some_and(Json::has_conditions)
    }

    /// Returns the events, or why the decoder does not take the message.
    fn read(&self, message: &RawMessage<'_>, has_handler: HasHandler<'_>) -> Result<Events, String> {
        match &self.0 {
            Format::Json(json) => match json.read(message, has_handler) {
                Reading::Event(event) => Ok(vec![Ok(event.into())]),
                Reading::Invalid(problem) => Ok(vec![Err(Malformed::Explained(problem))]),
                Reading::Other(reason) => Err(reason),
            },
            Format::S3 => {
                let records = s3_records(message.body()).ok_or("the S3 decoder reads another format")?;
                let events = records.into_iter().enumerate().map(|(index, record)| {
                    s3_event(record).map(Arc::new).map_err(|pointer| {
                        Malformed::Explained(format!("the S3 notification has no valid /Records/{index}{pointer}"))
                    })
                });
                Ok(events.collect())
            }
            Format::Function(decode) => match decode(message) {
                Ok(events) if events.is_empty() => Err("the decoding function returned no event".to_owned()),
                Ok(events) => Ok(events.into_iter().map(identified).collect()),
                Err(error) => Err(format!("the decoding function failed: {}", redacted_message(&*error))),
            },
        }
    }
}

fn identified(mut event: Envelope) -> Result<Arc<Envelope>, Malformed> {
    event.origin.subject_place = Some("function".to_owned());
    let required = [("id", &event.id), ("source", &event.source), ("type", &event.event_type)];
    match required.iter().find(|(_, value)| value.trim().is_empty()) {
        Some((name, _)) => Err(Malformed::Explained(format!("the decoding function returned an event with no {name}"))),
        None => Ok(Arc::new(event)),
    }
}

/// Notes the key under which the message was applied, if it first arrived before its decoder had a condition.
fn claimed_from(mut events: Events, cloud_event: &Envelope) -> Events {
    let Envelope { source, id, .. } = cloud_event;
    for event in events.iter_mut().flatten().filter(|event| (&event.source, &event.id) != (source, id)) {
        Arc::make_mut(event).origin.cloud_event = Some(Box::new((source.clone(), id.clone())));
    }
    events
}

fn with_content(event: Envelope, has_handler: HasHandler<'_>) -> Result<Arc<Envelope>, Malformed> {
    match references::in_cloud_event(&event).filter(|_| has_handler(&event.event_type)) {
        Some(problem) => Err(Malformed::Explained(problem)),
        None => Ok(Arc::new(event)),
    }
}

/// The decoders of a consumer, in the order in which they were added.
#[derive(Debug, Default)]
pub(crate) struct Decoders(pub(crate) Vec<Decoder>);

impl Decoders {
    /// Returns why one of them could not work.
    pub(crate) fn problem(&self) -> Option<String> {
        self.0.iter().filter_map(Decoder::as_json).find_map(Json::problem)
    }

    /// Reports the extensions that emitted events would lack. Renaming them would publish values that a user may have kept local.
    pub(crate) fn report_uninherited_extensions(&self) {
        for extension in self.0.iter().filter_map(Decoder::as_json).flat_map(Json::uninherited_extensions) {
            Mistake::SettingIgnored.report(format_args!(
                "emitted events cannot inherit the extension {extension:?} of a decoder; use only lower-case letters and \
                 digits, such as \"tenantid\", and no name that CloudEvents or oncebox define"
            ));
        }
    }

    /// Returns the events of a message, whose `attributes` are the JSON that Lambda delivers.
    pub(crate) fn decode(
        &self,
        body: &str,
        attributes: &str,
        sqs: impl Fn() -> SqsFields,
        has_handler: HasHandler<'_>,
    ) -> Events {
        let message = || RawMessage::new(body, parse_attributes(attributes), sqs());
        match Envelope::from_message_body(body) {
            Err(problem) if problem.is_other_format() => self.decode_other(&message(), &problem, has_handler),
            cloud_event => {
                let mut claiming = self.0.iter().filter(|decoder| decoder.has_conditions());
                let claimed = claiming.find_map(|decoder| decoder.read(&message(), has_handler).ok());
                match (claimed, cloud_event) {
                    (Some(events), Ok(cloud_event)) => claimed_from(events, &cloud_event),
                    (Some(events), Err(_)) => events,
                    (None, cloud_event) => {
                        let cloud_event = cloud_event.inspect(|event| self.report_skipped(event, message, has_handler));
                        vec![cloud_event.and_then(|event| with_content(event, has_handler))]
                    }
                }
            }
        }
    }

    /// Reports a decoder that would have given a CloudEvent another id. A function of the user is not asked, because it may
    /// take any text for its own format.
    fn report_skipped<'a>(&self, event: &Envelope, message: impl Fn() -> RawMessage<'a>, has_handler: HasHandler<'_>) {
        let mut skipped = self.0.iter().filter_map(Decoder::as_json).filter(|json| !json.has_conditions());
        if let Some((json, id)) = skipped.find_map(|json| Some((json, json.own_id(&message(), has_handler)?)))
            && id != event.id
        {
            json.report_skipped();
        }
    }

    fn decode_other(&self, message: &RawMessage<'_>, problem: &Malformed, has_handler: HasHandler<'_>) -> Events {
        let (mut of_functions, mut reasons) = (Vec::new(), Vec::new());
        let (claiming, others): (Vec<&Decoder>, Vec<&Decoder>) = self.0.iter().partition(|one| one.has_conditions());
        for decoder in claiming.into_iter().chain(others) {
            match decoder.read(message, has_handler) {
                Ok(events) => return events,
                Err(reason) if decoder.is_function() => of_functions.push(reason),
                Err(reason) => reasons.push(reason),
            }
        }
        if self.0.is_empty() {
            reasons.push(problem.to_string());
        }
        // Lists show only the start of an error. So the user's own reasons come first, and then what the body is.
        let explanation: Vec<String> =
            of_functions.into_iter().chain(describe(message, &self.0)).chain(reasons).collect();
        vec![Err(Malformed::Explained(explanation.join("; ")))]
    }
}

/// Says what a message is that no decoder took, and what to do.
fn describe(message: &RawMessage<'_>, decoders: &[Decoder]) -> Option<String> {
    let body = message.body();
    let description = if references::is_s3_pointer(message) {
        &references::s3_pointer_problem("body")
    } else if body.trim().is_empty() {
        "the body is empty"
    } else if event_bus_detail(body).is_some() {
        "the body is an EventBridge event, for a decoder such as decode::event_bridge().id(\"/detail/…\")"
    } else if s3_records(body).is_some() {
        "the body is an S3 notification, which needs .decode(decode::s3())"
    } else if body.contains("\"SubscriptionConfirmation\"") {
        "the body is a request of SNS to confirm the queue's subscription; confirm it, then discard the message"
    } else if lenient::base64_text(body).is_some_and(|text| lenient::json(&text).is_some()) {
        "the body is JSON in base64, which needs a decoder with fields such as decode::base64(\"\").at(\"/id\")"
    } else if let Err(error) = serde_json::from_str::<IgnoredAny>(body) {
        if decoders.iter().any(Decoder::is_function) {
            return Some(redacted_message(&error));
        }
        &format!("{}; correct it, or read other formats with .decode(decode::with(…))", redacted_message(&error))
    } else if !decoders.is_empty() {
        return None;
    } else if body.trim_start().starts_with('[') {
        "the body is a JSON array; send one event in each message, or split it with .decode(decode::with(…))"
    } else {
        "plain JSON needs .decode(decode::json(…).id(…).event_type(…))"
    };
    Some(description.to_owned())
}
