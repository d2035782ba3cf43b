//! The message attributes of SQS and SNS.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use super::lenient;
use crate::support::json;

/// The attributes of a message, by name.
pub type MessageAttributes = BTreeMap<String, MessageAttribute>;

/// The value of a message attribute.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, derive_more::Debug)]
#[non_exhaustive]
pub struct MessageAttribute {
    /// `String`, `Number` or `Binary`, which can have a suffix such as `.int`.
    pub data_type: String,
    /// The value, in base64 if it is binary.
    #[debug("<{} bytes>", value.len())]
    pub value: String,
}

impl MessageAttribute {
    /// Creates an attribute of the type `String`.
    #[must_use]
    pub fn string(value: impl Into<String>) -> Self {
        Self { data_type: "String".to_owned(), value: value.into() }
    }

    /// Returns the bytes of a binary attribute, or `None` if it has another type.
    #[must_use]
    pub fn bytes(&self) -> Option<Vec<u8>> {
        self.data_type.starts_with("Binary").then(|| lenient::base64(&self.value))?
    }
}

/// An attribute as Lambda, the API of SQS or an SNS notification writes it.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Received<'a> {
    #[serde(alias = "DataType", alias = "Type")]
    data_type: Option<String>,
    #[serde(borrow, alias = "StringValue", alias = "Value")]
    string_value: Option<&'a RawValue>,
    #[serde(borrow, alias = "BinaryValue")]
    binary_value: Option<&'a RawValue>,
}

/// Reads a JSON object of attributes, and leaves out those without a value.
pub(crate) fn parse_attributes(object: &str) -> MessageAttributes {
    let read = |attribute: &RawValue| {
        let Received { data_type, string_value, binary_value } = json::object(attribute.get()).ok()?;
        let value = lenient::text(string_value.or(binary_value)?)?.into_owned();
        Some(MessageAttribute { data_type: data_type.unwrap_or_else(|| "String".to_owned()), value })
    };
    json::members(object).into_iter().filter_map(|(name, attribute)| Some((name, read(attribute)?))).collect()
}
