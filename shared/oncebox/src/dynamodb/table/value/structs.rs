//! Converts between the user's structs and items.

use std::any::type_name;

use aws_sdk_dynamodb::types::AttributeValue;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

use super::numbers::storable;
use super::rest;
use crate::dynamodb::store::Item;
use crate::event::shape;

/// A value that cannot be an item. The error names its type, because that of `serde_dynamo` can quote the value.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "{0} cannot be written as a DynamoDB item; it must serialise as a struct or a map, the keys of its maps must be \
     strings or numbers, no field can be an i128 or a u128, and a field marked as a set must fit that kind of set"
)]
pub struct NotAnItem(&'static str);

/// Converts a struct into an item or a key, with `serde_dynamo`.
///
/// Serde has no sets, so a `HashSet` or a `Vec` becomes a list, also if it was read from a string set. To keep a set, mark
/// the field with `#[serde(with = "serde_dynamo::string_set")]`, and skip it if it is empty, which DynamoDB rejects.
///
/// # Errors
/// Returns [`NotAnItem`] if the value is not a struct or a map, or cannot be serialised.
pub fn to_item<T: Serialize>(value: &T) -> Result<Item, NotAnItem> {
    match to_attribute(value) {
        Some(AttributeValue::M(item)) => Ok(item),
        _ => Err(NotAnItem(type_name::<T>())),
    }
}

/// Converts the value of one attribute, as [`to_item`] does.
pub(super) fn to_attribute<T: Serialize>(value: &T) -> Option<AttributeValue> {
    rest::writing(&|| {
        let mut value = serde_dynamo::to_attribute_value(value).ok()?;
        unwrap_numbers(&mut value);
        Some(value)
    })
}

/// Turns the numbers of a `serde_json::Value` into numbers. If any crate of a program turns on `arbitrary_precision`,
/// `serde_json` serialises each of them as a map with a private key. A number that DynamoDB cannot hold stays such a map,
/// which keeps all its digits.
fn unwrap_numbers(value: &mut AttributeValue) {
    let fits = |digits: &str| digits.parse().is_ok_and(|number| storable(&number).is_ok());
    match value {
        AttributeValue::L(values) => values.iter_mut().for_each(unwrap_numbers),
        AttributeValue::M(members) => match members.iter().next().filter(|_| members.len() == 1) {
            Some((name, AttributeValue::S(digits))) if name == "$serde_json::private::Number" && fits(digits) => {
                *value = AttributeValue::N(digits.clone());
            }
            _ => members.values_mut().for_each(unwrap_numbers),
        },
        _ => {}
    }
}

/// Says why an item cannot be read as `T`, and what to do. The error of `serde_dynamo` can quote the item.
pub(crate) fn mismatch<T: DeserializeOwned>(item: Item) -> String {
    describe_mismatch(item, type_name::<T>(), shape::explain_item::<T>)
}

fn describe_mismatch(item: Item, type_name: &str, explain: fn(&str) -> Option<String>) -> String {
    let cause = explain(&as_json(&AttributeValue::M(item)).to_string());
    format!(
        "does not fit the type {type_name}{}; correct the item or the type, in which an Option or #[serde(default)] accepts a \
         missing attribute",
        cause.map(|cause| format!(": {cause}")).unwrap_or_default()
    )
}

fn as_json(value: &AttributeValue) -> Value {
    let number = |text: &String| text.parse().map_or(Value::Null, Value::Number);
    match value {
        AttributeValue::S(text) => text.as_str().into(),
        AttributeValue::N(text) => number(text),
        AttributeValue::Bool(value) => (*value).into(),
        AttributeValue::B(bytes) => bytes.as_ref().into(),
        AttributeValue::Ss(texts) => texts.as_slice().into(),
        AttributeValue::Ns(texts) => texts.iter().map(number).collect(),
        AttributeValue::Bs(all) => all.iter().map(AsRef::<[u8]>::as_ref).collect(),
        AttributeValue::L(values) => values.iter().map(as_json).collect(),
        AttributeValue::M(members) => members.iter().map(|(name, value)| (name, as_json(value))).collect(),
        _ => Value::Null,
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn a_set_stays_one_only_if_its_field_is_marked() {
        #[derive(Serialize, serde::Deserialize)]
        struct Article {
            plain: BTreeSet<String>,
            #[serde(default, with = "serde_dynamo::string_set", skip_serializing_if = "BTreeSet::is_empty")]
            marked: BTreeSet<String>,
        }
        let set = AttributeValue::Ss(vec!["a".to_owned()]);
        let stored: Item = ["plain", "marked"].map(|name| (name.to_owned(), set.clone())).into();
        let written = to_item(&serde_dynamo::from_item::<_, Article>(stored).unwrap()).unwrap();
        assert!(written["plain"].is_l());
        assert_eq!(written["marked"], set);
    }
}
