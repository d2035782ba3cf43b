//! The decoder that takes each attribute of an event from a [`Field`].

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, OnceLock};

use serde_json::Value;
use serde_json::value::{RawValue, to_raw_value};

use super::field::{Field, constant, pointer};
use super::message::RawMessage;
use super::services::lasting_id;
use super::{references, typos};
use crate::event::body::event_bus_detail;
use crate::event::extensions::is_valid_name;
use crate::event::{BusCopy, Envelope, Origin, lenient};
use crate::support::mistakes::Mistake;
use crate::support::sync::lock;
use crate::telemetry::redacted_name;

// What reports call the fields.
const ID: &str = "id";
const SCHEMA_VERSION: &str = "schema version";
const SUBJECT: &str = "subject";
const TRACEPARENT: &str = "traceparent";

/// A decoder for JSON, which [`json()`] and [`event_bridge`] create.
#[derive(Debug, Clone)]
#[must_use]
pub struct Json {
    is_event_bridge: bool,
    conditions: Vec<(Field, String)>,
    source: Field,
    /// Whether its author has chosen the source.
    has_own_source: bool,
    id: Option<Field>,
    event_type: Option<Field>,
    data: Field,
    subject: Option<Field>,
    time: Option<Field>,
    sequence: Option<Field>,
    schema_version: Option<Field>,
    traceparent: Option<Field>,
    extensions: Vec<(String, Field)>,
    /// The optional fields that a message has lacked, each of which is logged once.
    reported: Arc<Mutex<BTreeSet<String>>>,
}

/// Returns whether the consumer has a handler for an event type. Other types need no data.
pub(super) type HasHandler<'a> = &'a dyn Fn(&str) -> bool;

/// What a [`Json`] makes of a message.
pub(super) enum Reading {
    /// The message is not meant for this decoder, for this reason.
    Other(String),
    /// The message is meant for this decoder, but has this problem.
    Invalid(String),
    Event(Box<Envelope>),
}

/// Decodes the JSON of the producer `source`, which is a name that you choose and never change, such as `/payments`.
///
/// It needs [`id`](Json::id) and [`event_type`](Json::event_type). If EventBridge delivers the message, pointers start at
/// its `detail`, unless the pointer of the id begins with `/detail/`.
pub fn json(source: impl Into<String>) -> Json {
    Json {
        is_event_bridge: false,
        conditions: Vec::new(),
        source: constant(source),
        has_own_source: true,
        id: None,
        event_type: None,
        data: pointer(""),
        subject: None,
        time: None,
        sequence: None,
        schema_version: None,
        traceparent: None,
        extensions: Vec::new(),
        reported: Arc::default(),
    }
}

/// Decodes EventBridge events, with their `source` and `time`, `detail-type` as type and `detail` as data.
///
/// Name the producer's [`id`](Json::id), such as `/detail/paymentId`, because EventBridge's own `id` changes when a producer
/// retries `PutEvents`. A decoder without one takes only the events of AWS services. It recognises a copy from another
/// Region, which also has a new `id`, by the following fields. That costs one more inbox row for each event.
///
/// | Events | Fields |
/// |---|---|
/// | S3 | Bucket, key, and the sequencer or the request id |
/// | Any "via CloudTrail" | `eventID` |
/// | ECS task state | Task and `version` |
/// | EC2 instance state, Step Functions execution status | Instance or execution, state, and time |
/// | CloudWatch alarm state, schedules | Alarm or rule, and time |
///
/// If a decoder with an `id` gets one of these events without that id, it logs a warning and uses these fields.
///
/// A partner's source, such as `aws.partner/stripe.com/ed_1`, contains the id of one destination, through which alone a copy
/// would be recognised. So a partner's events are blocked until you name their source, as in `.source(constant("stripe"))`.
pub fn event_bridge() -> Json {
    let decoder = json("").source("/source").event_type("/detail-type").time("/time").data("/detail");
    Json { is_event_bridge: true, has_own_source: false, ..decoder }
}

impl Json {
    /// Sets where the id is: a string or a number that is the same in all copies of an event, and differs between events.
    pub fn id(self, field: impl Into<Field>) -> Self {
        Self { id: Some(field.into()), ..self }
    }

    /// Sets where the type is, which selects the handler. Use [`constant`] if all messages have one type.
    ///
    /// If the field is a list, the first type that has a handler counts.
    pub fn event_type(self, field: impl Into<Field>) -> Self {
        Self { event_type: Some(field.into()), ..self }
    }

    /// Sets what the handler receives (default: the whole body).
    ///
    /// It must be the same in all copies of an event, so leave out parts such as the time of sending. A message with a known
    /// id and other data is quarantined.
    pub fn data(self, field: impl Into<Field>) -> Self {
        Self { data: field.into(), ..self }
    }

    /// Sets the source: a field of the message, for producers whose ids can overlap, or a [constant](super::constant).
    pub fn source(self, field: impl Into<Field>) -> Self {
        Self { source: field.into(), has_own_source: true, ..self }
    }

    /// Sets where the id of the entity is, which logs and quarantine show. A message can lack it.
    pub fn subject(self, field: impl Into<Field>) -> Self {
        Self { subject: Some(field.into()), ..self }
    }

    /// Sets where the time is, as RFC 3339 or as an epoch time. A message can lack it, but then the consumer cannot tell
    /// whether the event is older than the inbox window.
    pub fn time(self, field: impl Into<Field>) -> Self {
        Self { time: Some(field.into()), ..self }
    }

    /// Sets where the entity's version is. A message can lack it.
    pub fn sequence(self, field: impl Into<Field>) -> Self {
        Self { sequence: Some(field.into()), ..self }
    }

    /// Sets where the version of the data's shape is. A message without it has version 1.
    ///
    /// A message that has a later version in another place is blocked. A bare `version` among the data does not count, because it
    /// looks like the version of an entity, so test the decoder with a message of version 2.
    pub fn schema_version(self, field: impl Into<Field>) -> Self {
        Self { schema_version: Some(field.into()), ..self }
    }

    /// Sets where the W3C trace context is (default: the message attribute `traceparent`).
    pub fn traceparent(self, field: impl Into<Field>) -> Self {
        Self { traceparent: Some(field.into()), ..self }
    }

    /// Sets where an [extension](crate::event::Message::extension) such as a tenant is. A message can lack it.
    /// Emitted events inherit it, so in a consumer with an outbox, `name` can have only lower-case letters and digits, as
    /// CloudEvents demands. If the field is a message attribute, they send it as one.
    pub fn extension(mut self, name: impl Into<String>, field: impl Into<Field>) -> Self {
        self.extensions.push((name.into(), field.into()));
        self
    }

    /// Takes only the messages in which `field` has this value, and takes all of them: also CloudEvents, and those without
    /// an id, which no other decoder then sees. Decoders with a condition are tried first. A message must meet all conditions
    /// of a decoder.
    pub fn when(mut self, field: impl Into<Field>, value: impl Into<String>) -> Self {
        self.conditions.push((field.into(), value.into()));
        self
    }

    pub(super) fn has_conditions(&self) -> bool {
        !self.conditions.is_empty()
    }

    /// Returns the extensions whose names CloudEvents does not allow.
    pub(super) fn uninherited_extensions(&self) -> impl Iterator<Item = &str> {
        self.extensions.iter().map(|(name, _)| name.as_str()).filter(|name| !is_valid_name(name))
    }

    /// Reports two conditions that no message can meet, because their author expected one of them to be enough.
    pub(super) fn report_contradiction(&self) {
        let mut pairs = self.conditions.iter().flat_map(|one| self.conditions.iter().map(move |other| (one, other)));
        let contradiction = pairs.find(|(one, other)| one.0.signature() == other.0.signature() && one.1 != other.1);
        if let Some(((field, _), _)) = contradiction {
            Mistake::SettingIgnored.report(format_args!(
                "{} takes no message, because it needs two values in {field}; add one decoder for each value",
                self.name()
            ));
        }
    }

    /// Returns every field except those of the conditions.
    fn fields(&self) -> impl Iterator<Item = &Field> {
        let optional = [&self.id, &self.event_type, &self.subject, &self.time, &self.sequence, &self.schema_version];
        let fields = optional.into_iter().chain([&self.traceparent]).flatten().chain([&self.source, &self.data]);
        fields.chain(self.extensions.iter().map(|(_, field)| field))
    }

    /// Returns why the decoder could not work.
    pub(super) fn problem(&self) -> Option<String> {
        let conditions = || self.conditions.iter().map(|(field, _)| field);
        let lasting = [&self.id, &self.event_type, &self.subject, &self.sequence, &self.schema_version];
        let mut lasting = lasting.into_iter().flatten().chain([&self.source, &self.data]).chain(conditions());
        let problem = if let Some(problem) = self.fields().chain(conditions()).find_map(Field::problem) {
            &problem.clone()
        } else if let Some(name) = lasting.find_map(Field::changed_by_redrive) {
            &format!(
                "depends on the {name} of SQS, which a redrive changes, so the event could be applied twice; let the \
                 producer send the value in the body or in a message attribute"
            )
        } else if self.source.is_blank() {
            "has an empty source; name the producer, as in decode::json(\"/payments\")"
        } else if self.id.is_none() && !self.is_event_bridge {
            "has no id; say where it is with .id(…)"
        } else if self.id.as_ref().is_some_and(Field::is_constant) {
            "has a constant id, so all messages would be one event; take the id from the message"
        } else if self.event_type.is_none() {
            "has no event type; say where it is with .event_type(…), which also takes a decode::constant"
        } else {
            return None;
        };
        Some(format!("{} {problem}", self.name()))
    }

    fn name(&self) -> String {
        if self.is_event_bridge { "the EventBridge decoder".to_owned() } else { format!("the decoder {}", self.source) }
    }

    pub(super) fn read(&self, message: &RawMessage<'_>, has_handler: HasHandler<'_>) -> Reading {
        let named = |problem: String| format!("{} {problem}", self.name());
        let root = match self.root(message) {
            Ok(root) => root,
            Err(problem) => return Reading::Other(named(problem.to_owned())),
        };
        let has = |field: &Field, expected: &str| {
            let value = field.value(&root, message);
            value.is_some_and(|value| lenient::text(&value).as_deref().unwrap_or(value.get()) == expected)
        };
        if let Some((field, value)) = self.conditions.iter().find(|(field, value)| !has(field, value)) {
            return Reading::Other(named(format!("needs {value:?} in {}", place(field, &root, message))));
        }
        match self.identify(&root, message, has_handler).map(|event| self.complete(event, &root, message, has_handler))
        {
            Ok(Ok(event)) => Reading::Event(Box::new(event)),
            Err(problem) if !self.has_conditions() => Reading::Other(named(problem)),
            Err(problem) | Ok(Err(problem)) => Reading::Invalid(named(problem)),
        }
    }

    /// Returns the JSON at which pointers start. Plain text counts as a string, but broken JSON does not.
    fn root<'a>(&self, message: &'a RawMessage<'_>) -> Result<Cow<'a, RawValue>, &'static str> {
        const NOT_JSON: &str = "needs valid JSON";
        let body = message.body();
        let reads_wrapper = self.is_event_bridge || self.id.as_ref().is_some_and(Field::is_in_detail);
        match event_bus_detail(body) {
            // Otherwise `/id` would find EventBridge's id instead of the producer's.
            Some(detail) if !reads_wrapper => Ok(Cow::Borrowed(detail)),
            None if self.is_event_bridge || references::is_s3_pointer(message) => Err("reads another format"),
            _ => match lenient::json(body) {
                Some(json) => Ok(Cow::Borrowed(json)),
                None if body.trim_start_matches(['[', ' ', '\t', '\r', '\n']).starts_with('{') => Err(NOT_JSON),
                None => to_raw_value(body).map(Cow::Owned).map_err(|_| NOT_JSON),
            },
        }
    }

    /// Reads source, id and type.
    fn identify(
        &self,
        root: &RawValue,
        message: &RawMessage<'_>,
        has_handler: HasHandler<'_>,
    ) -> Result<Envelope, String> {
        let missing =
            |name: &str, field| format!("found no {name} (a string or a number) in {}", place(field, root, message));
        let required = |name: &str, field| Field::text(field, root, message).ok_or_else(|| missing(name, field));
        let source = required("source", &self.source)?;
        let type_field = self.event_type.as_ref().ok_or("has no event type")?;
        let types = type_field.texts(root, message);
        let handled = types.iter().find(|name| has_handler(name));

        // Partners have sources such as `aws.partner/stripe.com/…`, and retry like any other producer.
        let is_aws_service = self.is_event_bridge && source.starts_with("aws.") && !source.contains('/');
        let bus_id = is_aws_service.then(|| pointer("/id").text(root, message)).flatten();
        let lasting_id = is_aws_service.then(|| lasting_id(&source, root)).flatten();
        let id = match (self.id.as_ref().map(|field| (field, required("id", field))), bus_id.clone()) {
            (Some((_, Ok(id))), _) | (None, Some(id)) => id,
            // Neither of these events can be applied twice.
            (Some(_), Some(id)) if handled.is_none() => id,
            (Some((field, Err(_))), Some(id)) if lasting_id.is_some() => {
                self.report_missing(ID, field, root, message);
                id
            }
            (Some((_, Err(problem))), Some(_)) => {
                return Err(format!(
                    "{problem}; to identify such events by EventBridge's id, which differs in a copy from another \
                     Region, add .decode(decode::event_bridge()) after it"
                ));
            }
            (Some((_, Err(problem))), None) => return Err(problem),
            (None, None) if is_aws_service => return Err("found no id (a string or a number) in /id".to_owned()),
            (None, None) => {
                return Err("needs the producer's id, because EventBridge's own id changes when a producer retries; \
                            say where it is with .id(\"/detail/…\")"
                    .to_owned());
            }
        };

        if !self.has_own_source && handled.is_some() && source.starts_with("aws.partner/") {
            Mistake::PartnerSource.report(format_args!(
                "{} takes the source of a partner's event, which differs for each destination, so an event that arrives \
                 through two of them would be applied twice",
                self.name()
            ));
        }

        let first_type = types.first().ok_or_else(|| missing("type", type_field))?;
        let event_type = handled.unwrap_or(first_type).clone();
        let mut event = Envelope::with_raw_data(source, id, event_type, RawValue::NULL.to_owned());
        event.origin.first_type = (*first_type != event.event_type).then(|| first_type.clone());
        event.origin.bus_copy = lasting_id
            .filter(|_| bus_id.as_ref() == Some(&event.id))
            .map(|lasting_id| Box::new(BusCopy { lasting_id, first_key: OnceLock::new() }));
        Ok(event)
    }

    /// Returns the id that this decoder would give to a CloudEvent, if the user has said where ids are.
    pub(super) fn own_id(&self, message: &RawMessage<'_>, has_handler: HasHandler<'_>) -> Option<String> {
        let (field, root) = (self.id.as_ref().filter(|field| !field.is_from_sns())?, self.root(message).ok()?);
        let types = self.event_type.as_ref()?.texts(&root, message);
        field.text(&root, message).filter(|_| types.iter().any(|name| has_handler(name)))
    }

    /// Reports that the id of a CloudEvent counts instead of [`own_id`](Self::own_id).
    pub(super) fn report_skipped(&self) {
        let (name, place) = (self.name(), self.id.as_ref().map(Field::to_string).unwrap_or_default());
        Mistake::DecoderSkipped.report(format_args!(
            "{name} finds another id in {place}, but the message is a CloudEvent, whose own id counts"
        ));
    }

    /// Reports a missing field if the pointer is probably wrong. Otherwise it logs the first message that lacks the field.
    fn report_missing(&self, name: &str, field: &Field, root: &RawValue, message: &RawMessage<'_>) {
        let problem = || format!("{} found no {name} in {}", self.name(), place(field, root, message));
        // A value such as `null` is in the right place.
        let is_absent = field.value(root, message).is_none();
        // No effect depends on these. Without its id, an event of an AWS service still has one that lasts.
        let stop = if [SUBJECT, TRACEPARENT, ID].contains(&name) { Mistake::warn } else { Mistake::report };
        let meant = |is_respelled| {
            let meant = self.meant_field(name, field, root, message, is_respelled)?;
            Some(format!("{}, but the message has {}", problem(), redacted_name(&meant)))
        };
        if is_absent && field.has_other_case(root) {
            stop(Mistake::DecoderFieldMissing, problem());
        } else if is_absent && let Some(problem) = meant(true) {
            stop(Mistake::DecoderFieldMissing, problem);
        } else if is_absent && field.why_missing(root, message).is_some() {
            Mistake::DecoderFieldMissing.warn(problem());
        } else if is_absent && let Some(problem) = meant(false) {
            Mistake::DecoderFieldMissing.warn(problem);
        } else if lock(&self.reported).insert(format!("{name} {field}")) {
            tracing::warn!(
                problem = problem(),
                "a message lacks a field that its decoder names; correct the decoder, unless such messages are expected"
            );
        }
    }

    /// Returns the name of the message's field that the author of `field` probably meant. With `is_respelled`, that is only a
    /// name in the same place that differs in case or separators.
    fn meant_field(
        &self,
        name: &str,
        field: &Field,
        root: &RawValue,
        message: &RawMessage<'_>,
        is_respelled: bool,
    ) -> Option<String> {
        let (parent, wanted) = field.parent_and_name()?;
        // A field that the decoder reads for something else is no sign of a typo.
        let is_taken = |candidate: &str| {
            let mut named =
                self.fields().filter(|other| other.parent_and_name().is_some_and(|(_, name)| name == candidate));
            named.any(|other| other.value(root, message).is_some())
        };
        let parent = (!field.is_attribute()).then_some(parent);
        let is_data = |object: &str| self.data.pointer_within(&pointer(object)) == Some("");
        typos::find_name(root, parent, message, |object, candidate, text| {
            if is_respelled && !(object == parent && typos::is_respelled(candidate, wanted)) {
                return false;
            }
            let is_similar = typos::is_similar(candidate, wanted);
            let is_meant = match name {
                // Version 1 is the default, and EventBridge gives each of its events the version 0.
                SCHEMA_VERSION => {
                    let is_version = if typos::is_bare_version(candidate) {
                        // In the data it is the entity's version, unless the pointer misses it only by a typo.
                        !object.is_some_and(is_data) || is_similar && object == parent
                    } else {
                        is_similar || typos::names_version(candidate)
                    };
                    is_version && lenient::whole_number(text) > Some(1)
                }
                _ => is_similar,
            };
            is_meant && !is_taken(candidate)
        })
    }

    /// Adds the data and the optional attributes.
    fn complete(
        &self,
        mut event: Envelope,
        root: &RawValue,
        message: &RawMessage<'_>,
        has_handler: HasHandler<'_>,
    ) -> Result<Envelope, String> {
        let (data, is_handled) = (self.data.value(root, message), has_handler(&event.event_type));
        if is_handled && let Some(problem) = references::in_message(data.as_deref(), root, message) {
            return Err(format!("found that {problem}"));
        }
        match data {
            Some(data) => event.data = data,
            None if is_handled => return Err(format!("found no data in {}", place(&self.data, root, message))),
            None => {}
        }
        type Read = fn(&Field, &RawValue, &RawMessage<'_>) -> Option<String>;
        let optional = |name: &str, field: &Field, read: Read| {
            let value = read(field, root, message);
            if value.is_none() && is_handled {
                self.report_missing(name, field, root, message);
            }
            value
        };
        event.aggregate_id =
            self.subject.as_ref().and_then(|field| optional(SUBJECT, field, Field::text)).unwrap_or_default();
        event.cause.traceparent = match &self.traceparent {
            Some(field) => optional(TRACEPARENT, field, Field::text),
            None => message.attribute("traceparent").filter(|text| !text.trim().is_empty()).map(str::to_owned),
        };
        for (name, field) in &self.extensions {
            match optional("extension", field, Field::text_or_json) {
                Some(value) if field.is_attribute() && is_valid_name(name) => {
                    event.extensions.insert_attribute(name, value)
                }
                Some(value) => event.extensions.insert(name, value),
                None => {}
            }
        }
        let found = |name, field: &Option<Field>| optional(name, field.as_ref()?, Field::text_or_json);
        let invalid = |field: &Option<Field>, expected: &str, cause: &str| {
            format!("needs {expected} in {}, but {cause}", field.as_ref().map(Field::to_string).unwrap_or_default())
        };
        if let Some(time) = found("time", &self.time) {
            let problem = || invalid(&self.time, "an RFC 3339 or epoch time", lenient::why_not_time(&time));
            event.time = lenient::time(&time).ok_or_else(problem)?.to_string();
        }
        if let Some(sequence) = found("sequence", &self.sequence) {
            let problem = || invalid(&self.sequence, "a sequence", lenient::why_not_whole(&sequence));
            event.sequence = Some(lenient::whole_number(&sequence).ok_or_else(problem)?);
        }
        if let Some(version) = found(SCHEMA_VERSION, &self.schema_version) {
            let problem = || invalid(&self.schema_version, "a schema version", lenient::why_not_whole(&version));
            let version = lenient::whole_number(&version).and_then(|version| version.try_into().ok());
            event.schema_version = version.ok_or_else(problem)?;
        }
        event.origin = Origin {
            other_form: self.data_with_other_id_form(&event),
            is_bus_event: event_bus_detail(event.data.get()).is_some(),
            subject_place: Some(self.subject.as_ref().map(Field::signature).unwrap_or_default()),
            body: (event.data.get() != root.get()).then(|| root.to_owned()),
            ..event.origin
        };
        Ok(event)
    }

    /// Returns the data of a copy that has the id as `"7"` instead of `7`, or the other way round.
    fn data_with_other_id_form(&self, event: &Envelope) -> Option<Box<RawValue>> {
        let number: u64 = event.id.parse().ok()?;
        let place = self.id.as_ref()?.pointer_within(&self.data)?;
        let mut data: Value = serde_json::from_str(event.data.get()).ok()?;
        let id = data.pointer_mut(place)?;
        *id = if id.is_string() { Value::from(number) } else { Value::from(event.id.as_str()) };
        to_raw_value(&data).ok()
    }
}

/// Names a field that has no value, with the reason if there is a better one than that the message lacks it.
fn place(field: &Field, root: &RawValue, message: &RawMessage<'_>) -> String {
    field.why_missing(root, message).map_or_else(|| field.to_string(), |reason| format!("{field} ({reason})"))
}
