//! The decoder that takes each attribute of an event from a [`Field`].

use std::borrow::Cow;

use serde_json::Value;
use serde_json::value::{RawValue, to_raw_value};

use super::field::{Field, attribute, constant, pointer};
use super::message::RawMessage;
use crate::event::body::event_bus_detail;
use crate::event::extensions::is_valid_name;
use crate::event::{Envelope, Origin, lenient};

/// A decoder for JSON, which [`json()`] and [`event_bridge`] create.
#[derive(Debug, Clone)]
#[must_use]
pub struct Json {
    is_event_bridge: bool,
    conditions: Vec<(Field, String)>,
    source: Field,
    id: Option<Field>,
    event_type: Option<Field>,
    data: Field,
    subject: Option<Field>,
    time: Option<Field>,
    sequence: Option<Field>,
    schema_version: Option<Field>,
    traceparent: Field,
    extensions: Vec<(String, Field)>,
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
        id: None,
        event_type: None,
        data: pointer(""),
        subject: None,
        time: None,
        sequence: None,
        schema_version: None,
        traceparent: attribute("traceparent"),
        extensions: Vec::new(),
    }
}

/// Decodes EventBridge events, with their `source` and `time`, `detail-type` as type and `detail` as data.
///
/// Events of AWS services are identified by EventBridge's `id`. For all others, name an [`id`](Json::id) such as
/// `/detail/paymentId`, because a producer that retries `PutEvents` gets a new `id` from EventBridge.
pub fn event_bridge() -> Json {
    let decoder = json("").source("/source").event_type("/detail-type").time("/time").data("/detail");
    Json { is_event_bridge: true, ..decoder }
}

impl Json {
    /// Sets where the id is: a string or a number that is the same in all copies of an event, and differs between events.
    pub fn id(self, field: impl Into<Field>) -> Self {
        Self { id: Some(field.into()), ..self }
    }

    /// Sets where the type is, which selects the handler. Use [`constant`] if all messages have one type.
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

    /// Takes the source from the message, for producers whose ids can overlap.
    pub fn source(self, field: impl Into<Field>) -> Self {
        Self { source: field.into(), ..self }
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
    pub fn schema_version(self, field: impl Into<Field>) -> Self {
        Self { schema_version: Some(field.into()), ..self }
    }

    /// Sets where the W3C trace context is (default: the message attribute `traceparent`).
    pub fn traceparent(self, field: impl Into<Field>) -> Self {
        Self { traceparent: field.into(), ..self }
    }

    /// Sets where an [extension](crate::event::Message::extension) such as a tenant is. A message can lack it.
    /// Emitted events inherit it only if `name` has just lower-case letters and digits, as CloudEvents demands.
    pub fn extension(mut self, name: impl Into<String>, field: impl Into<Field>) -> Self {
        self.extensions.push((name.into(), field.into()));
        self
    }

    /// Takes only the messages in which `field` has this value, and takes all of them: also CloudEvents, and those without
    /// an id, which no other decoder then sees. Decoders with a condition are tried first.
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

    /// Returns why the decoder could not work.
    pub(super) fn problem(&self) -> Option<String> {
        let optional = [&self.id, &self.event_type, &self.subject, &self.time, &self.sequence, &self.schema_version];
        let fields = optional.into_iter().flatten().chain([&self.source, &self.data, &self.traceparent]);
        let fields = fields.chain(self.extensions.iter().map(|(_, field)| field));
        let mut fields = fields.chain(self.conditions.iter().map(|(field, _)| field));
        let problem = if let Some(text) = fields.find_map(Field::invalid_pointer) {
            &format!(
                "has the JSON pointer {text:?}, which must begin with '/', as in \"/order/id\"; for other places, use \
                 decode::attribute or decode::constant"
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
        let Some(root) = self.root(message) else { return Reading::Other(named("reads another format".to_owned())) };
        let has = |field: &Field, expected: &str| {
            let value = field.value(&root, message);
            value.is_some_and(|value| lenient::text(&value).as_deref().unwrap_or(value.get()) == expected)
        };
        if let Some((field, value)) = self.conditions.iter().find(|(field, value)| !has(field, value)) {
            return Reading::Other(named(format!("needs {value:?} in {field}")));
        }
        match self.identify(&root, message).map(|event| self.complete(event, &root, message, has_handler)) {
            Ok(Ok(event)) => Reading::Event(Box::new(event)),
            Err(problem) if !self.has_conditions() => Reading::Other(named(problem)),
            Err(problem) | Ok(Err(problem)) => Reading::Invalid(named(problem)),
        }
    }

    /// Returns the JSON at which pointers start. Plain text counts as a string, but broken JSON does not.
    fn root<'a>(&self, message: &'a RawMessage<'_>) -> Option<Cow<'a, RawValue>> {
        let body = message.body();
        let reads_wrapper = self.is_event_bridge || self.id.as_ref().is_some_and(Field::is_in_detail);
        match event_bus_detail(body) {
            // Otherwise `/id` would find EventBridge's id instead of the producer's.
            Some(detail) if !reads_wrapper => Some(Cow::Borrowed(detail)),
            None if self.is_event_bridge || message.is_s3_pointer() => None,
            _ => match lenient::json(body) {
                Some(json) => Some(Cow::Borrowed(json)),
                None if body.trim_start_matches(['[', ' ', '\t', '\r', '\n']).starts_with('{') => None,
                None => to_raw_value(body).ok().map(Cow::Owned),
            },
        }
    }

    /// Reads source, id and type.
    fn identify(&self, root: &RawValue, message: &RawMessage<'_>) -> Result<Envelope, String> {
        let required = |name: &str, field: &Field| {
            field.text(root, message).ok_or_else(|| format!("found no {name} (a string or a number) in {field}"))
        };
        let source = required("source", &self.source)?;
        // Partners have sources such as `aws.partner/stripe.com/…`, and retry like any other producer.
        let is_aws_service = self.is_event_bridge && source.starts_with("aws.") && !source.contains('/');
        let id = match self.id.as_ref().map(|field| required("id", field)) {
            None | Some(Err(_)) if is_aws_service => required("id", &pointer("/id"))?,
            Some(id) => id?,
            None => {
                return Err("needs the producer's id, because EventBridge's own id changes when a producer retries; \
                            say where it is with .id(\"/detail/…\")"
                    .to_owned());
            }
        };
        let event_type = required("type", self.event_type.as_ref().ok_or("has no event type")?)?;
        Ok(Envelope::with_raw_data(source, id, event_type, RawValue::NULL.to_owned()))
    }

    /// Adds the data and the optional attributes.
    fn complete(
        &self,
        mut event: Envelope,
        root: &RawValue,
        message: &RawMessage<'_>,
        has_handler: HasHandler<'_>,
    ) -> Result<Envelope, String> {
        match self.data.value(root, message) {
            Some(data) => event.data = data,
            None if has_handler(&event.event_type) => return Err(format!("found no data in {}", self.data)),
            None => {}
        }
        event.aggregate_id = self.subject.as_ref().and_then(|field| field.text(root, message)).unwrap_or_default();
        event.cause.traceparent = self.traceparent.text(root, message);
        for (name, field) in &self.extensions {
            if let Some(value) = field.text_or_json(root, message) {
                event.extensions.insert(name, value);
            }
        }
        let found = |field: &Option<Field>| field.as_ref()?.text_or_json(root, message);
        let invalid = |field: &Option<Field>, expected: &str| {
            format!("needs {expected} in {}", field.as_ref().map(Field::to_string).unwrap_or_default())
        };
        if let Some(time) = found(&self.time) {
            let time = lenient::time(&time).ok_or_else(|| invalid(&self.time, "an RFC 3339 or epoch time"))?;
            event.time = time.to_string();
        }
        if let Some(sequence) = found(&self.sequence) {
            let sequence = lenient::whole_number(&sequence);
            event.sequence = Some(sequence.ok_or_else(|| invalid(&self.sequence, "a whole number"))?);
        }
        if let Some(version) = found(&self.schema_version) {
            let version = lenient::whole_number(&version).and_then(|version| version.try_into().ok());
            event.schema_version = version.ok_or_else(|| invalid(&self.schema_version, "a whole number"))?;
        }
        event.origin = Origin {
            other_form: self.data_with_other_id_form(&event),
            is_bus_event: event_bus_detail(event.data.get()).is_some(),
            subject_place: Some(self.subject.as_ref().map(Field::signature).unwrap_or_default()),
            body: (event.data.get() != root.get()).then(|| root.to_owned()),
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
