//! Places in a message.

use std::collections::HashMap;
use std::fmt;

use serde_json::value::{RawValue, to_raw_value};

use super::message::RawMessage;
use crate::event::{escape_hash_sign, lenient};
use crate::json;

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
pub struct Field(Place);

#[derive(Debug, Clone)]
enum Place {
    Pointer(String),
    Attribute(String),
    Constant(String),
    Inside(Box<Field>, String),
    Base64(Box<Field>),
    Before(Box<Field>, String),
    Joined(Vec<Field>),
}

/// Selects a part of the body with a JSON pointer (RFC 6901), such as `/items/0/id`. The empty pointer selects the whole
/// body. A pointer continues into a string that holds JSON.
pub fn pointer(pointer: impl Into<String>) -> Field {
    Field(Place::Pointer(pointer.into()))
}

/// Selects a message attribute of SQS or SNS.
pub fn attribute(name: impl Into<String>) -> Field {
    Field(Place::Attribute(name.into()))
}

/// Gives every message the same value.
pub fn constant(value: impl Into<String>) -> Field {
    Field(Place::Constant(value.into()))
}

/// Decodes a field that holds base64 of JSON or of text.
pub fn base64(field: impl Into<Field>) -> Field {
    Field(Place::Base64(Box::new(field.into())))
}

/// Joins several fields with `#`, for an id that has parts. The value is missing if any part is.
pub fn join(fields: impl IntoIterator<Item: Into<Field>>) -> Field {
    Field(Place::Joined(fields.into_iter().map(Into::into).collect()))
}

impl Field {
    /// Selects a part of the JSON that this field holds.
    pub fn at(self, pointer: impl Into<String>) -> Self {
        Self(Place::Inside(Box::new(self), pointer.into()))
    }

    /// Selects the text before the first `separator`, or all of it if there is none.
    pub fn before(self, separator: impl Into<String>) -> Self {
        Self(Place::Before(Box::new(self), separator.into()))
    }

    /// Returns the value, where `root` is the JSON at which pointers start.
    pub(super) fn value(&self, root: &RawValue, message: &RawMessage<'_>) -> Option<Box<RawValue>> {
        let string = |text: &str| to_raw_value(text).ok();
        match &self.0 {
            Place::Pointer(pointer) => follow(root, pointer),
            Place::Attribute(name) => string(message.attribute(name)?),
            Place::Constant(value) => string(value),
            Place::Inside(field, pointer) => follow(&field.value(root, message)?, pointer),
            Place::Base64(field) => {
                let text = lenient::base64_text(&field.text(root, message)?)?;
                let json = lenient::json(&text).filter(|json| json.get().starts_with(['{', '[']));
                json.map(ToOwned::to_owned).or_else(|| string(&text))
            }
            Place::Before(field, separator) => string(field.text(root, message)?.split(separator.as_str()).next()?),
            Place::Joined(fields) => {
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

    /// Returns the value like [`text`](Self::text), and a boolean, a list or an object as JSON.
    pub(super) fn text_or_json(&self, root: &RawValue, message: &RawMessage<'_>) -> Option<String> {
        let value = self.value(root, message).filter(|value| value.get() != "null")?;
        let text = lenient::text(&value).unwrap_or(value.get().into()).into_owned();
        (!text.trim().is_empty()).then_some(text)
    }

    /// Returns the pointer that finds this field within the value of `outer`, if both are pointers.
    pub(super) fn pointer_within(&self, outer: &Self) -> Option<&str> {
        match (&self.0, &outer.0) {
            (Place::Pointer(inner), Place::Pointer(outer)) => inner.strip_prefix(outer.as_str()),
            _ => None,
        }
    }

    /// Returns a text that differs between places. Stored hashes depend on it.
    pub(super) fn signature(&self) -> String {
        let parts = self.places().into_iter().map(|place| match place {
            Place::Pointer(pointer) => pointer.clone(),
            Place::Attribute(name) => format!("attribute {name}"),
            Place::Constant(value) => format!("constant {value}"),
            Place::Inside(_, pointer) => format!("at {pointer}"),
            Place::Base64(_) => "base64".to_owned(),
            Place::Before(_, separator) => format!("before {separator}"),
            Place::Joined(fields) => format!("join {}", fields.len()),
        });
        parts.collect::<Vec<_>>().join("\n")
    }

    pub(super) fn is_blank(&self) -> bool {
        matches!(&self.0, Place::Constant(value) if value.trim().is_empty())
    }

    pub(super) fn is_constant(&self) -> bool {
        !self.places().iter().any(|place| matches!(place, Place::Pointer(_) | Place::Attribute(_)))
    }

    /// Returns whether a pointer names the `detail` of an EventBridge event itself.
    pub(super) fn is_in_detail(&self) -> bool {
        self.places().iter().any(|place| matches!(place, Place::Pointer(pointer) if pointer.starts_with("/detail/")))
    }

    pub(super) fn invalid_pointer(&self) -> Option<&str> {
        let mut pointers = self.places().into_iter().filter_map(|place| match place {
            Place::Pointer(pointer) | Place::Inside(_, pointer) => Some(pointer.as_str()),
            _ => None,
        });
        pointers.find(|pointer| !pointer.is_empty() && !pointer.starts_with('/'))
    }

    /// Returns this place and all that it is made of.
    fn places(&self) -> Vec<&Place> {
        let mut places = match &self.0 {
            Place::Pointer(_) | Place::Attribute(_) | Place::Constant(_) => Vec::new(),
            Place::Inside(field, _) | Place::Base64(field) | Place::Before(field, _) => field.places(),
            Place::Joined(fields) => fields.iter().flat_map(Self::places).collect(),
        };
        places.push(&self.0);
        places
    }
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
            Place::Pointer(pointer) if pointer.is_empty() => f.write_str("the body"),
            Place::Pointer(pointer) => f.write_str(pointer),
            Place::Attribute(name) => write!(f, "the message attribute {name:?}"),
            Place::Constant(value) => write!(f, "{value:?}"),
            Place::Inside(field, pointer) => write!(f, "{pointer} of {field}"),
            Place::Base64(field) => write!(f, "{field} (base64)"),
            Place::Before(field, _) => write!(f, "{field}"),
            Place::Joined(fields) => f.write_str(&fields.iter().map(Self::to_string).collect::<Vec<_>>().join(" and ")),
        }
    }
}
