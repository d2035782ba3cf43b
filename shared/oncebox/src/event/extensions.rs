//! The attributes that users add to an event, such as a tenant.
//!
//! They are part of the event's JSON, and so is the list of those that are also message attributes. A sweep, a replay
//! and a redrive need only the body to send the same attributes.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::marker::PhantomData;

use serde::de::value::MapAccessDeserializer;
use serde::de::{DeserializeSeed, IgnoredAny, IntoDeserializer, MapAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::value::RawValue;

use super::lenient::without_bom;
use crate::support::json::{self, Text};

/// The extension that lists, separated by commas, which others are message attributes.
const ATTRIBUTE_LIST: &str = "messageattributes";
/// The extension with the message group for a standard destination that is `fair`.
const FAIR_GROUP: &str = "fairgroup";
/// SQS allows 10 message attributes, of which oncebox uses two. SNS drops a raw delivery that has more.
pub(crate) const MAX_ATTRIBUTES: usize = 8;
/// Characters in the name of a message attribute of SNS and SQS.
const MAX_NAME: usize = 256;
/// The extension with the time of the commit that has set a timer in the past.
pub(crate) const TIMER_SET_AT: &str = "timersetat";
/// The extension that names the row of the timer which has fired the event.
pub(crate) const FIRED_TIMER: &str = "firedtimer";
/// What CloudEvents and oncebox define.
pub const RESERVED: [&str; 17] = [
    "specversion",
    "id",
    "source",
    "type",
    "subject",
    "time",
    "datacontenttype",
    "dataschema",
    "data",
    "data_base64",
    "aggregatetype",
    "sequence",
    "schemaversion",
    "traceparent",
    "correlationid",
    "causationid",
    "hops",
];
/// Extensions of the CloudEvents project and of oncebox that describe a single event, and would be wrong on the next one.
const OF_ONE_EVENT: [&str; 11] = [
    "authclaims",
    "authid",
    "authtype",
    "dataref",
    "expirytime",
    "partitionkey",
    "recordedtime",
    "sampledrate",
    "sequencetype",
    FIRED_TIMER,
    TIMER_SET_AT,
];
/// What brokers and frameworks add about one delivery, and further extensions of the CloudEvents project.
const OF_ONE_DELIVERY: [&str; 20] = [
    "deliveryattempt",
    "deliverycount",
    "deprecated",
    "deprecationfrom",
    "deprecationmigration",
    "deprecationsunset",
    "dssematerial",
    "expiration",
    "expirationtime",
    "expiresat",
    "pubsubname",
    "receivecount",
    "redelivered",
    "replyto",
    "retrycount",
    "severitynumber",
    "severitytext",
    "traceid",
    "ttl",
    "ttlinseconds",
];
/// How the names begin that Knative and its source for Kafka add to a delivery.
const DELIVERY_PREFIXES: [&str; 2] = ["knative", "kafka"];

/// An event's CloudEvents extensions, without those that [`Envelope`](super::Envelope) has fields for.
///
/// They are not part of the event's identity or content. The `Debug` output has only their names.
#[derive(Clone, Default, PartialEq, Eq, Serialize, derive_more::Debug)]
#[debug("{:?}", _0.keys())]
#[serde(transparent)]
pub struct Extensions(BTreeMap<String, String>);

impl Extensions {
    /// Returns the value of an extension. A number or a boolean is returned as it was written.
    #[must_use]
    pub fn get(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(String::as_str)
    }

    /// Returns names and values, in the order of the names.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0.iter().map(|(name, value)| (name.as_str(), value.as_str()))
    }

    /// Returns the extensions that are also sent as message attributes.
    pub fn attributes(&self) -> impl Iterator<Item = (&str, &str)> {
        let listed: BTreeSet<&str> =
            self.get(ATTRIBUTE_LIST).unwrap_or_default().split_terminator(',').map(str::trim).collect();
        self.iter().filter(move |(name, _)| listed.contains(name))
    }

    pub(crate) fn fair_group(&self) -> Option<&str> {
        self.get(FAIR_GROUP).filter(|group| !group.is_empty())
    }

    /// Sets an extension.
    pub fn insert(&mut self, name: impl Into<String>, value: impl Into<String>) {
        self.0.insert(name.into(), value.into());
    }

    /// Sets an extension that is also sent as a message attribute.
    pub fn insert_attribute(&mut self, name: impl Into<String>, value: impl Into<String>) {
        let name = name.into();
        self.list_attribute(&name);
        self.insert(name, value);
    }

    pub(super) fn remove(&mut self, name: &str) {
        self.0.remove(name);
    }

    fn list_attribute(&mut self, name: &str) {
        let others = self.attributes().map(|(other, _)| other).filter(|other| *other != name);
        let list = others.chain([name]).collect::<Vec<_>>().join(",");
        self.insert(ATTRIBUTE_LIST, list);
    }

    /// Reads the extensions only if the event can have message attributes or a fair group, so that the relay need not parse the
    /// others. Returns `None` if it names attributes that cannot be read, without which a filter would drop it.
    pub(crate) fn read_for_publishing(event: &str) -> Option<Self> {
        let names_attributes = event.contains(ATTRIBUTE_LIST);
        if !names_attributes && !event.contains(FAIR_GROUP) {
            return Some(Self::default());
        }
        match serde_json::from_str(without_bom(event)) {
            Ok(Extended(IgnoredAny, extensions)) => Some(extensions),
            Err(_) => (!names_attributes).then(Self::default),
        }
    }

    /// Adds the extensions of the event that caused this one. Own values win, and a message attribute stays one.
    pub(super) fn inherit(&mut self, cause: &Self) {
        let attributes: BTreeSet<&str> = cause.attributes().map(|(name, _)| name).collect();
        let is_inherited = |(name, value): &(&str, &str)| {
            let is_usable = is_valid_name(name) && !value.is_empty() && *name != ATTRIBUTE_LIST;
            // The producer has chosen its message attributes, and subscriptions filter by them.
            is_usable && !OF_ONE_EVENT.contains(name) && (attributes.contains(name) || !cause.describes_delivery(name))
        };
        for (name, value) in cause.iter().filter(is_inherited) {
            self.0.entry(name.to_owned()).or_insert_with(|| value.to_owned());
        }
        let own: BTreeSet<String> = self.attributes().map(|(name, _)| name.to_owned()).collect();
        let mut added = cause.attributes().filter(is_inherited).filter(|(name, _)| !own.contains(*name));
        for (name, _) in added.by_ref().take(MAX_ATTRIBUTES.saturating_sub(own.len())) {
            self.list_attribute(name);
        }
        if let Some((extension, _)) = added.next() {
            crate::support::mistakes::Mistake::AttributeDropped.report(format_args!(
                "the emitted event has no room for the inherited message attribute {extension:?}, so a subscription that \
                 filters by it would not get the event"
            ));
        }
    }

    fn describes_delivery(&self, name: &str) -> bool {
        OF_ONE_DELIVERY.contains(&name)
            || DELIVERY_PREFIXES.iter().any(|prefix| name.starts_with(prefix))
            // Users have extensions with this name too, so it counts only beside the mark of Dapr.
            || (name == "topic" && self.0.contains_key("pubsubname"))
    }

    /// Checks the rules of CloudEvents, SNS and SQS, and returns what is wrong, without values.
    pub(super) fn check(&self) -> Result<(), String> {
        if let Some(name) = self.0.keys().find(|name| !is_valid_name(name)) {
            return Err(format!(
                "an extension with the invalid name {name:?}; use 1 to {MAX_NAME} lower-case letters and digits, such as \
                 \"tenantid\", and no name that CloudEvents or oncebox define"
            ));
        }
        if let Some((name, _)) = self.attributes().find(|(_, value)| value.is_empty()) {
            return Err(format!("an empty message attribute {name:?}, which SNS and SQS reject; leave it out"));
        }
        if self.attributes().count() > MAX_ATTRIBUTES {
            return Err(format!(
                "more than {MAX_ATTRIBUTES} message attributes, but SQS allows only 10 with those of oncebox; use \
                 Emit::extension for those that no subscription filters by"
            ));
        }
        Ok(())
    }
}

pub(crate) fn is_valid_name(name: &str) -> bool {
    let has_valid_characters = name.bytes().all(|byte| byte.is_ascii_lowercase() || byte.is_ascii_digit());
    has_valid_characters && (1..=MAX_NAME).contains(&name.len()) && !RESERVED.contains(&name)
}

/// An event's JSON, read in one pass: `T` receives the reserved attributes, and the others are its extensions.
///
/// `#[serde(flatten)]` would parse the others, and reject an event for one that it cannot hold, such as `1e400`.
pub(super) struct Extended<T>(pub(super) T, pub(super) Extensions);

impl<'a, T: Deserialize<'a>> Deserialize<'a> for Extended<T> {
    fn deserialize<D: Deserializer<'a>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_map(ExtendedVisitor(PhantomData))
    }
}

struct ExtendedVisitor<T>(PhantomData<T>);

impl<'a, T: Deserialize<'a>> Visitor<'a> for ExtendedVisitor<T> {
    type Value = Extended<T>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a JSON object")
    }

    fn visit_map<A: MapAccess<'a>>(self, all: A) -> Result<Extended<T>, A::Error> {
        let mut fields = ReservedFields { all, others: Extensions::default() };
        Ok(Extended(T::deserialize(MapAccessDeserializer::new(&mut fields))?, fields.others))
    }
}

struct ReservedFields<A> {
    all: A,
    others: Extensions,
}

impl<'a, A: MapAccess<'a>> MapAccess<'a> for ReservedFields<A> {
    type Error = A::Error;

    fn next_key_seed<K: DeserializeSeed<'a>>(&mut self, seed: K) -> Result<Option<K::Value>, A::Error> {
        while let Some(Text(name)) = self.all.next_key()? {
            if RESERVED.contains(&&*name) {
                return seed.deserialize(name.into_deserializer()).map(Some);
            }
            let value: &RawValue = self.all.next_value()?;
            // CloudEvents has no lists, but other programs write one here.
            let list = || serde_json::from_str::<Vec<String>>(value.get()).ok().filter(|_| name == ATTRIBUTE_LIST);
            if let Some(value) = scalar(value).or_else(|| Some(list()?.join(",").into())) {
                self.others.insert(name, value);
            }
        }
        Ok(None)
    }

    fn next_value_seed<V: DeserializeSeed<'a>>(&mut self, seed: V) -> Result<V::Value, A::Error> {
        self.all.next_value_seed(seed)
    }
}

/// Returns the text of a string, a number or a boolean, which are the types that an extension can have.
fn scalar(value: &RawValue) -> Option<Cow<'_, str>> {
    match value.get().bytes().next()? {
        b'"' => json::text(value),
        b'{' | b'[' | b'n' => None,
        _ => Some(Cow::Borrowed(value.get())),
    }
}
