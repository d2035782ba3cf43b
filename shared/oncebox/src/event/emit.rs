use serde_json::value::RawValue;

use super::content::{Canonical, next_token};
use super::inspect::{self, Unwritable};
use super::{Cause, Envelope, Event, Extensions};
use crate::support::mistakes::Mistake;

/// An event for the outbox, whose data is serialised immediately, while id, time and source are added by the commit.
///
/// # Examples
/// ```
/// use oncebox::prelude::*;
///
/// # #[derive(serde::Serialize, serde::Deserialize)] struct OrderPlaced { order_id: String }
/// # oncebox::event!(OrderPlaced = "OrderPlaced", aggregate "Order", id order_id);
/// let emit = Emit::new(&OrderPlaced { order_id: "o-1".into() }).sequence(1);
/// let transaction = Transaction::new().emit(emit);
/// ```
#[derive(derive_more::Debug)]
#[must_use]
pub struct Emit {
    /// Replaces the id that the commit generates.
    pub(crate) id: Option<String>,
    event_type: &'static str,
    aggregate_type: &'static str,
    aggregate_id: String,
    schema_version: u32,
    sequence: Option<u64>,
    route: Option<String>,
    cause: Cause,
    pub(crate) hops: u64,
    extensions: Extensions,
    inherits_extensions: bool,
    /// The message attribute that has got a second value, which the commit reports.
    replaced_attribute: Option<String>,
    #[debug(skip)]
    data: Result<Box<RawValue>, Unwritable>,
    /// The data with its sets sorted, if it has any. A `HashSet` has another order in every run of a handler.
    #[debug(skip)]
    sorted_data: Option<Box<RawValue>>,
}

impl Emit {
    /// Serialises the event. If it contains NaN or infinity, its commit fails.
    pub fn new<E: Event>(event: &E) -> Self {
        let data = to_json(event);
        let with_lists = data.as_ref().ok().filter(|json| json.get().contains('['));
        let sorted = with_lists.and_then(|json| inspect::with_sorted_sets(event, json.get()));
        Self {
            id: None,
            event_type: E::TYPE,
            aggregate_type: E::AGGREGATE_TYPE,
            aggregate_id: event.aggregate_id().into_owned(),
            schema_version: E::SCHEMA_VERSION,
            sequence: None,
            route: None,
            cause: Cause::default(),
            hops: 0,
            extensions: Extensions::default(),
            inherits_extensions: true,
            replaced_attribute: None,
            data,
            sorted_data: sorted.and_then(|json| RawValue::from_string(json).ok()),
        }
    }

    /// Sets the entity's version after this event, by which consumers order events.
    ///
    /// Keep the version in the entity's row, and increment it in the transaction that emits the event.
    ///
    /// **An entity's numbers must never start again**, even if it is deleted and created again. Views would drop its new
    /// events as stale, and a consumer of a FIFO queue could apply the creation before the deletion. So keep the row of a
    /// deleted entity, with only its key and its version. "Keep a read model" (`docs/how-to/read-model.md`) shows how.
    pub fn sequence(mut self, sequence: impl Into<Option<u64>>) -> Self {
        self.sequence = sequence.into();
        self
    }

    /// Sets the name of the route (default: the aggregate type), which maps the event to its destinations.
    pub fn route(mut self, route: impl Into<String>) -> Self {
        self.route = Some(route.into());
        self
    }

    /// Sets trace, correlation and causation, which an event that a consumer emits otherwise inherits from the event
    /// that it handles.
    pub fn cause(mut self, cause: Cause) -> Self {
        self.cause = cause;
        self
    }

    /// Adds a CloudEvents extension, such as a tenant, which handlers read with
    /// [`Message::extension`](super::Message::extension). The events that they emit inherit it.
    ///
    /// The commit fails unless the name consists of lower-case letters and digits.
    /// It can have 256 of them, and cannot be a field of the envelope, such as `id`.
    ///
    /// The extension `fairgroup` is the event's message group at a standard destination with `"fair": true`.
    ///
    /// An emitted event does not inherit these extensions, so set them yourself if it needs them:
    /// * Extensions with an empty value, or with an invalid name such as `tenantId`.
    /// * Extensions that describe a single event: `authclaims`, `authid`, `authtype`, `dataref`, `expirytime`,
    ///   `partitionkey`, `recordedtime`, `sampledrate`, `sequencetype`, `firedtimer` and `timersetat`.
    /// * Extensions that describe one delivery, unless they are message attributes: `deliveryattempt`, `deliverycount`,
    ///   `deprecated`, `deprecationfrom`, `deprecationmigration`, `deprecationsunset`, `dssematerial`, `expiration`,
    ///   `expirationtime`, `expiresat`, `pubsubname`, `receivecount`, `redelivered`, `replyto`, `retrycount`,
    ///   `severitynumber`, `severitytext`, `traceid`, `ttl`, `ttlinseconds`, `knative…` and `kafka…`. Dapr's `topic` is
    ///   not inherited either if the event also has `pubsubname`.
    ///
    /// # Limits of fair queues
    /// * A FIFO destination ignores `fairgroup`, because its message group must be the aggregate, to keep each aggregate's
    ///   events in order.
    /// * A message that you redrive from a consumer's quarantine keeps its message group, even if you have edited its
    ///   `fairgroup`.
    /// * `oncebox replay --consumer` sends events to a standard queue without a message group. So let a handler read its
    ///   tenant from an extension, and not from the message group.
    /// * The relay does not tell tenants apart, so one tenant's backlog in the outbox can delay every tenant.
    pub fn extension(mut self, name: impl Into<String>, value: impl Into<String>) -> Self {
        let (name, value) = (name.into(), value.into());
        self.note_replaced(&name, &value);
        self.extensions.insert(name, value);
        self
    }

    /// Adds an [extension](Self::extension) that is also sent as a message attribute, so that subscriptions can filter by
    /// it.
    ///
    /// For a topic, quotes, backslashes, control characters and emoji are escaped in the attribute, so filter only by values
    /// without them. Handlers get the exact value.
    ///
    /// The commit fails if the value is empty, if one name gets two values, or if the event has more than 8 of them.
    ///
    /// SNS would drop or reject an attribute with a double quote, a backslash, a control character, or a character above
    /// U+FFFF, such as most emoji. So these are escaped as in JSON, also in the event's type, and AWS does not say how a
    /// filter policy compares escaped text. Subscribers without oncebox should read the value from the message's body.
    pub fn attribute(mut self, name: impl Into<String>, value: impl Into<String>) -> Self {
        let (name, value) = (name.into(), value.into());
        self.note_replaced(&name, &value);
        self.extensions.insert_attribute(name, value);
        self
    }

    fn note_replaced(&mut self, name: &str, value: &str) {
        if self.extensions.attributes().any(|(other, old)| other == name && old != value) {
            self.replaced_attribute = Some(name.to_owned());
        }
    }

    /// Leaves out the extensions of the event that the consumer handles, for example if this one goes to a third party.
    pub fn without_inherited_extensions(mut self) -> Self {
        self.inherits_extensions = false;
        self
    }

    pub(crate) fn without_extension(mut self, name: &str) -> Self {
        self.extensions.remove(name);
        self
    }

    pub(crate) fn event_type(&self) -> &str {
        self.event_type
    }

    /// Returns `{aggregate type}#{aggregate id}`.
    pub(crate) fn aggregate(&self) -> String {
        format!("{}#{}", self.aggregate_type, self.aggregate_id)
    }

    /// Returns a hash of type, aggregate and data, which does not depend on the order of the members of an object or a set.
    pub(crate) fn content_hash(&self) -> String {
        let hash = |data| Canonical::of(data).hash([self.event_type, self.aggregate_type, &self.aggregate_id]);
        self.sorted_data.as_deref().or(self.data.as_deref().ok()).map(hash).unwrap_or_default()
    }

    /// Returns whether both would emit the same event.
    pub(crate) fn is_same(&self, other: &Self) -> bool {
        let numbers = |emit: &Self| (emit.schema_version, emit.sequence, emit.hops, emit.inherits_extensions);
        numbers(self) == numbers(other)
            && (&self.id, &self.route, &self.cause) == (&other.id, &other.route, &other.cause)
            && (&self.extensions, &self.replaced_attribute) == (&other.extensions, &other.replaced_attribute)
            && self.content_hash() == other.content_hash()
    }

    /// Returns the brackets, names and values of the data.
    pub(crate) fn tokens(&self) -> impl Iterator<Item = &str> + Clone {
        let first = self.data.as_ref().ok().and_then(|data| next_token(data.get()));
        std::iter::successors(first, |(_, rest)| next_token(rest)).map(|(token, _)| token)
    }

    pub(crate) fn route_name(&self) -> &str {
        self.route.as_deref().unwrap_or(self.aggregate_type)
    }

    /// Adds id, source and time, or returns what is wrong with the event, without payload.
    pub(crate) fn into_envelope(self, id: String, source: &str, time: String) -> Result<Envelope, String> {
        let event_type = self.event_type;
        let names =
            [("type", event_type), ("aggregate type", self.aggregate_type), ("aggregate id", &*self.aggregate_id)];
        if let Some((name, _)) = names.iter().find(|(_, value)| value.is_empty()) {
            return Err(format!("the event {event_type:?} has an empty {name}"));
        }
        if self.aggregate_type.contains('#') {
            return Err(format!(
                "the aggregate type of {event_type} contains '#', which separates it from the aggregate id"
            ));
        }
        self.extensions.check().map_err(|problem| format!("{event_type} has {problem}"))?;
        if let Some(name) = &self.replaced_attribute {
            Mistake::ArgumentIgnored.report(format_args!(
                "{event_type} gets two values for the message attribute {name:?}, so a subscription that filters by the \
                 first would not get the event"
            ));
        }
        Ok(Envelope {
            id: self.id.unwrap_or(id),
            source: source.to_owned(),
            event_type: event_type.to_owned(),
            aggregate_type: self.aggregate_type.to_owned(),
            aggregate_id: self.aggregate_id,
            time,
            sequence: self.sequence,
            schema_version: self.schema_version,
            cause: Cause {
                #[cfg(feature = "opentelemetry")]
                traceparent: self.cause.traceparent.or_else(|| Some(super::TraceContext::current()?.to_string())),
                ..self.cause
            },
            hops: self.hops,
            origin: super::Origin::default(),
            extensions: self.extensions,
            data: self.data.map_err(|problem| format!("the data of {event_type} {problem}"))?,
        })
    }

    /// Takes the trace, correlation, causation and extensions that the event does not set itself, and sets its hops.
    pub(crate) fn inherit(mut self, cause: &Cause, extensions: &Extensions, hops: u64) -> Self {
        if self.inherits_extensions {
            self.extensions.inherit(extensions);
        }
        self.hops = hops;
        self.cause.traceparent = self.cause.traceparent.or_else(|| cause.traceparent.clone());
        self.cause.correlation_id = self.cause.correlation_id.or_else(|| cause.correlation_id.clone());
        self.cause.causation_id = self.cause.causation_id.or_else(|| cause.causation_id.clone());
        self
    }
}

fn to_json(event: &impl Event) -> Result<Box<RawValue>, Unwritable> {
    let json = serde_json::value::to_raw_value(event).map_err(|_| Unwritable::Other)?;
    if json.get().contains("null") {
        inspect::check_finite(event)?;
    }
    Ok(json)
}

impl<E: Event> From<E> for Emit {
    fn from(event: E) -> Self {
        Self::new(&event)
    }
}
