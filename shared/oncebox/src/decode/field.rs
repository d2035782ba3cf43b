//! Places in a message.

use std::collections::HashMap;
use std::fmt;

use serde_json::value::{RawValue, to_raw_value};

use super::message::{RawMessage, SNS_FIELDS, SQS_FIELDS};
use crate::event::{escape_hash_sign, lenient};
use crate::support::json;

/// Where a decoder finds a value. A text such as `"/order/id"` converts to a [`pointer()`].
///
/// # Examples
/// ```
/// use oncebox::decode::{attribute, base64, join, pointer};
///
/// let in_header = attribute("Headers").at("/MessageId");
/// let in_stream_record = base64("/data").at("/eventId");
/// let class_name = pointer("/type").before(",");
/// let composite = join(["/orderId", "/kind"]);
/// ```
#[derive(Debug, Clone)]
#[must_use]
pub struct Field(Locator);

#[derive(Debug, Clone)]
enum Locator {
    Pointer(String),
    Attribute(String),
    Sns(String),
    Sqs(String),
    Constant(String),
    Inside(Box<Field>, String),
    Base64(Box<Field>),
    Before(Box<Field>, String),
    Split(Box<Field>, String),
    Joined(Vec<Field>),
}

/// Selects a part of the body with a JSON pointer (RFC 6901), such as `/items/0/id`. The empty pointer selects the whole
/// body. A pointer continues into a string that holds JSON.
pub fn pointer(pointer: impl Into<String>) -> Field {
    Field(Locator::Pointer(pointer.into()))
}

/// Selects a message attribute of SQS or SNS.
pub fn attribute(name: impl Into<String>) -> Field {
    Field(Locator::Attribute(name.into()))
}

/// Selects `Subject`, `TopicArn`, `MessageId` or `Timestamp` of the SNS notification around the message. A subscription
/// with raw message delivery sends none of them.
///
/// A producer that publishes again gets a new `MessageId`, so use it as the id only if the message has none.
pub fn sns(name: impl Into<String>) -> Field {
    Field(Locator::Sns(name.into()))
}

/// Selects `MessageGroupId`, `MessageDeduplicationId`, `SenderId` or `SentTimestamp` of SQS.
///
/// A redrive changes all but `MessageGroupId`, so the others can only be a time or an extension.
pub fn sqs(name: impl Into<String>) -> Field {
    Field(Locator::Sqs(name.into()))
}

/// Gives every message the same value.
pub fn constant(value: impl Into<String>) -> Field {
    Field(Locator::Constant(value.into()))
}

/// Decodes a field that holds base64 of JSON or of text.
pub fn base64(field: impl Into<Field>) -> Field {
    Field(Locator::Base64(Box::new(field.into())))
}

/// Joins several fields with `#`, for an id that has parts. The value is missing if any part is.
pub fn join(fields: impl IntoIterator<Item: Into<Field>>) -> Field {
    Field(Locator::Joined(fields.into_iter().map(Into::into).collect()))
}

impl Field {
    /// Selects a part of the JSON that this field holds.
    pub fn at(self, pointer: impl Into<String>) -> Self {
        Self(Locator::Inside(Box::new(self), pointer.into()))
    }

    /// Selects the text before the first `separator`, or all of it if there is none. In a list, it shortens each text.
    pub fn before(self, separator: impl Into<String>) -> Self {
        Self(Locator::Before(Box::new(self), separator.into()))
    }

    /// Splits a text into a list, such as that of several [types](super::Json::event_type).
    pub fn split(self, separator: impl Into<String>) -> Self {
        Self(Locator::Split(Box::new(self), separator.into()))
    }

    /// Returns the value, where `root` is the JSON at which pointers start.
    pub(super) fn value(&self, root: &RawValue, message: &RawMessage<'_>) -> Option<Box<RawValue>> {
        let string = |text: &str| to_raw_value(text).ok();
        match &self.0 {
            Locator::Pointer(pointer) => follow(root, pointer),
            Locator::Attribute(name) => string(message.attribute(name)?),
            Locator::Sns(name) => string(message.sns(name)?),
            Locator::Sqs(name) => string(message.sqs(name)?),
            Locator::Constant(value) => string(value),
            Locator::Inside(field, pointer) => follow(&field.value(root, message)?, pointer),
            Locator::Base64(field) => {
                let text = lenient::base64_text(&field.text(root, message)?)?;
                let json = lenient::json(&text).filter(|json| json.get().starts_with(['{', '[']));
                json.map(ToOwned::to_owned).or_else(|| string(&text))
            }
            Locator::Before(field, separator) => {
                let start = |text: &str| text.split(separator.as_str()).next().unwrap_or_default().to_owned();
                let value = field.value(root, message)?;
                match lenient::text(&value) {
                    Some(text) => string(&start(&text)),
                    None => to_raw_value(&list(value.get())?.iter().map(|text| start(text)).collect::<Vec<_>>()).ok(),
                }
            }
            Locator::Split(field, separator) => {
                let text = field.text(root, message)?;
                to_raw_value(&text.split(separator.as_str()).map(str::trim).collect::<Vec<_>>()).ok()
            }
            Locator::Joined(fields) => {
                let parts = fields.iter().map(|field| Some(escape_hash_sign(&field.text(root, message)?).into_owned()));
                string(&parts.collect::<Option<Vec<_>>>()?.join("#"))
            }
        }
    }

    /// Returns the value if it is a number or a string that is not blank.
    pub(super) fn text(&self, root: &RawValue, message: &RawMessage<'_>) -> Option<String> {
        let text = lenient::text(&self.value(root, message)?)?.into_owned();
        (!text.trim().is_empty()).then_some(text)
    }

    /// Returns the texts of a list, which can be inside a string, or else the one [`text`](Self::text).
    pub(super) fn texts(&self, root: &RawValue, message: &RawMessage<'_>) -> Vec<String> {
        let text = self.text(root, message);
        let listed = match &text {
            Some(text) => list(text),
            None => self.value(root, message).and_then(|value| list(value.get())),
        };
        listed.unwrap_or_else(|| Vec::from_iter(text))
    }

    /// Says why the field has no value, if the reason is not that the message lacks it.
    pub(super) fn why_missing(&self, root: &RawValue, message: &RawMessage<'_>) -> Option<String> {
        let is_missing = |field: &Self| field.text(root, message).is_none();
        if let Some(value) = self.value(root, message) {
            return unusable(&value).map(|kind| format!("it is {kind}"));
        }
        self.places().into_iter().find_map(|place| match place {
            Locator::Pointer(pointer) if follow(root, pointer).is_none() => {
                let name = pointer.strip_prefix('/')?;
                if root.get().starts_with('[') && !name.starts_with(|first: char| first.is_ascii_digit()) {
                    return Some("the body is a JSON array; split it with decode::with".to_owned());
                }
                if let Some(other) = other_spelling(root, pointer) {
                    return Some(format!("the message has {other}, and pointers are case-sensitive"));
                }
                if message.sns(name).is_some() {
                    return Some(format!("pointers start inside the SNS notification, so use decode::sns({name:?})"));
                }
                follow(lenient::json(message.body())?, pointer)?;
                Some("pointers start at the detail of the EventBridge event, so use decode::event_bridge()".to_owned())
            }
            Locator::Sns(_) if !message.is_in_notification() => {
                Some("the message is not in an SNS notification; turn off raw message delivery".to_owned())
            }
            Locator::Base64(field) if lenient::base64_text(&field.text(root, message)?).is_none() => {
                Some(format!("{field} is not base64 of UTF-8 text; read compressed data with decode::with"))
            }
            Locator::Joined(fields) => Some(format!("{} is missing", fields.iter().find(|field| is_missing(field))?)),
            _ => None,
        })
    }

    /// Returns whether the message has a name of the field's pointer, but in another case.
    pub(super) fn has_other_case(&self, root: &RawValue) -> bool {
        self.places().into_iter().any(|place| {
            matches!(place, Locator::Pointer(pointer) if follow(root, pointer).is_none() && other_spelling(root, pointer).is_some())
        })
    }

    /// Returns the value like [`text`](Self::text), and a boolean, a list or an object as JSON.
    pub(super) fn text_or_json(&self, root: &RawValue, message: &RawMessage<'_>) -> Option<String> {
        let value = self.value(root, message).filter(|value| value.get() != "null")?;
        let text = lenient::text(&value).unwrap_or(value.get().into()).into_owned();
        (!text.trim().is_empty()).then_some(text)
    }

    /// Returns the pointer that finds this field within the value of `outer`, if both are pointers.
    pub(super) fn pointer_within(&self, outer: &Self) -> Option<&str> {
        match (&self.0, &outer.0) {
            (Locator::Pointer(inner), Locator::Pointer(outer)) => inner.strip_prefix(outer.as_str()),
            _ => None,
        }
    }

    /// Returns a text that differs between places. Stored hashes depend on it.
    pub(super) fn signature(&self) -> String {
        let parts = self.places().into_iter().map(|place| match place {
            Locator::Pointer(pointer) => pointer.clone(),
            Locator::Attribute(name) => format!("attribute {name}"),
            Locator::Sns(name) => format!("sns {name}"),
            Locator::Sqs(name) => format!("sqs {name}"),
            Locator::Split(_, separator) => format!("split {separator}"),
            Locator::Constant(value) => format!("constant {value}"),
            Locator::Inside(_, pointer) => format!("at {pointer}"),
            Locator::Base64(_) => "base64".to_owned(),
            Locator::Before(_, separator) => format!("before {separator}"),
            Locator::Joined(fields) => format!("join {}", fields.len()),
        });
        parts.collect::<Vec<_>>().join("\n")
    }

    /// Splits a pointer before its last part. A message attribute has no parent.
    pub(super) fn parent_and_name(&self) -> Option<(&str, &str)> {
        self.places().into_iter().find_map(|place| match place {
            Locator::Pointer(pointer) => pointer.rsplit_once('/'),
            Locator::Attribute(name) => Some(("", name.as_str())),
            _ => None,
        })
    }

    /// Returns whether the value comes from SNS, which makes a new one whenever a producer publishes again.
    pub(super) fn is_from_sns(&self) -> bool {
        self.places().iter().any(|place| matches!(place, Locator::Sns(_)))
    }

    pub(super) fn is_blank(&self) -> bool {
        matches!(&self.0, Locator::Constant(value) if value.trim().is_empty())
    }

    pub(super) fn is_constant(&self) -> bool {
        !self.places().iter().any(|place| {
            matches!(place, Locator::Pointer(_) | Locator::Attribute(_) | Locator::Sns(_) | Locator::Sqs(_))
        })
    }

    pub(super) fn is_attribute(&self) -> bool {
        matches!(self.0, Locator::Attribute(_))
    }

    /// Returns the name of an attribute of SQS that has another value after a redrive.
    pub(super) fn changed_by_redrive(&self) -> Option<&str> {
        self.places().into_iter().find_map(|place| match place {
            Locator::Sqs(name) if name != SQS_FIELDS[0] => Some(name.as_str()),
            _ => None,
        })
    }

    /// Returns whether a pointer names the `detail` of an EventBridge event itself.
    pub(super) fn is_in_detail(&self) -> bool {
        self.places().iter().any(|place| matches!(place, Locator::Pointer(pointer) if pointer.starts_with("/detail/")))
    }

    /// Returns why no message could have this field.
    pub(super) fn problem(&self) -> Option<String> {
        let unknown = |service: &str, name: &str, known: [&str; 4]| {
            (!known.contains(&name)).then(|| {
                format!(
                    "names decode::{service}({name:?}), but only {known:?} exist; for others, use decode::attribute"
                )
            })
        };
        self.places().into_iter().find_map(|place| match place {
            Locator::Pointer(text) | Locator::Inside(_, text) if !text.is_empty() && !text.starts_with('/') => Some(format!(
                "has the JSON pointer {text:?}, which must begin with '/', as in \"/order/id\"; for other places, use \
                 decode::attribute or decode::constant"
            )),
            Locator::Sns(name) => unknown("sns", name, SNS_FIELDS),
            Locator::Sqs(name) => unknown("sqs", name, SQS_FIELDS),
            _ => None,
        })
    }

    /// Returns this place and all that it is made of.
    fn places(&self) -> Vec<&Locator> {
        let mut places = match &self.0 {
            Locator::Pointer(_) | Locator::Attribute(_) | Locator::Sns(_) | Locator::Sqs(_) | Locator::Constant(_) => {
                Vec::new()
            }
            Locator::Inside(field, _)
            | Locator::Base64(field)
            | Locator::Before(field, _)
            | Locator::Split(field, _) => field.places(),
            Locator::Joined(fields) => fields.iter().flat_map(Self::places).collect(),
        };
        places.push(&self.0);
        places
    }
}

/// Says what a value is that is neither a number nor a string with content.
fn unusable(value: &RawValue) -> Option<&'static str> {
    match value.get().as_bytes().first()? {
        b'{' => Some("an object"),
        b'[' => Some("a list"),
        b't' | b'f' => Some("a boolean"),
        b'n' => Some("null"),
        _ => lenient::text(value)?.trim().is_empty().then_some("empty"),
    }
}

/// Returns the beginning of the pointer as the message spells it, if only capitals differ.
fn other_spelling(root: &RawValue, pointer: &str) -> Option<String> {
    let (parent, name) = pointer.rsplit_once('/')?;
    let Some(object) = follow(root, parent) else { return other_spelling(root, parent) };
    let members = json::members(object.get());
    members.keys().find(|other| other.eq_ignore_ascii_case(name)).map(|other| format!("{parent}/{other}"))
}

/// Returns the strings and numbers of a JSON array that are not blank.
fn list(json: &str) -> Option<Vec<String>> {
    let values: Vec<&RawValue> = serde_json::from_str(json).ok()?;
    Some(
        values.into_iter().filter_map(lenient::text).filter(|text| !text.trim().is_empty()).map(String::from).collect(),
    )
}

/// Follows a JSON pointer without building a tree, so that numbers keep their digits and nesting needs no stack.
pub(super) fn follow(value: &RawValue, pointer: &str) -> Option<Box<RawValue>> {
    let Some(path) = pointer.strip_prefix('/') else { return Some(value.to_owned()) };
    let (name, rest) = path.split_at_checked(path.find('/').unwrap_or(path.len()))?;
    let text = json::text(value);
    let json = text.as_deref().map_or(value.get(), |text| lenient::without_bom(text).trim_start());
    let child = if json.starts_with('[') {
        *serde_json::from_str::<Vec<&RawValue>>(json).ok()?.get(name.parse::<usize>().ok()?)?
    } else {
        json::object::<HashMap<String, &RawValue>>(json).ok()?.remove(&name.replace("~1", "/").replace("~0", "~"))?
    };
    follow(child, rest)
}

impl From<&str> for Field {
    fn from(text: &str) -> Self {
        pointer(text)
    }
}

impl From<String> for Field {
    fn from(text: String) -> Self {
        pointer(text)
    }
}

impl fmt::Display for Field {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.0 {
            Locator::Pointer(pointer) if pointer.is_empty() => f.write_str("the body"),
            Locator::Pointer(pointer) => f.write_str(pointer),
            Locator::Attribute(name) => write!(f, "the message attribute {name:?}"),
            Locator::Sns(name) => write!(f, "the {name} of the SNS notification"),
            Locator::Sqs(name) => write!(f, "the {name} of SQS"),
            Locator::Constant(value) => write!(f, "{value:?}"),
            Locator::Inside(field, pointer) => write!(f, "{pointer} of {field}"),
            Locator::Base64(field) => write!(f, "{field} (base64)"),
            Locator::Before(field, _) | Locator::Split(field, _) => write!(f, "{field}"),
            Locator::Joined(fields) => {
                f.write_str(&fields.iter().map(Self::to_string).collect::<Vec<_>>().join(" and "))
            }
        }
    }
}
