//! Converts between Rust values and attributes, without rounding a number.

use std::any::type_name;

use aws_sdk_dynamodb::types::AttributeValue;
use bigdecimal::BigDecimal;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::exact::{self, Long, is_long};
use super::numbers::storable;
use super::outline::Outline;
use super::rest;
use super::structs::to_attribute;
use crate::dynamodb::guard::UnknownVariants;
use crate::dynamodb::store::Item;
use crate::dynamodb::store::schema::user_view;
use crate::dynamodb::table::mismatch;
use crate::event::inspect::{self, Unwritable};

/// Far more bytes than any number of DynamoDB needs. Parsing takes quadratic time.
const MAX_NUMBER_TEXT: usize = 1000;

/// A value of an attribute or a key: anything that implements `Serialize`, or the SDK's `AttributeValue`.
///
/// `M` is inferred. It keeps the implementations apart.
pub trait IntoAttribute<M> {
    /// Converts the value.
    ///
    /// # Errors
    /// Returns what is wrong with the value, as the rest of a sentence and without the value.
    #[doc(hidden)]
    fn into_attribute(self) -> Result<AttributeValue, String>;

    /// Returns what the converted value no longer shows.
    #[doc(hidden)]
    fn outline(&self) -> Outline {
        Outline::Other
    }
}

impl<T: Serialize> IntoAttribute<()> for T {
    fn outline(&self) -> Outline {
        Outline::of(self)
    }

    fn into_attribute(self) -> Result<AttributeValue, String> {
        // `serde_dynamo` cannot write `i128` and `u128`, and its error can quote the value.
        let large_integer = || serde_json::to_string(&self).ok().filter(|text| text.parse::<BigDecimal>().is_ok());
        let value = to_attribute(&self).or_else(|| large_integer().map(AttributeValue::N));
        let value = value.ok_or_else(|| {
            format!(
                "has the type {}, which cannot be stored; the keys of a map must be strings or numbers, a field cannot \
                 be an i128 or a u128, and a field that is marked as a set must fit that kind of set",
                type_name::<T>()
            )
        })?;
        value.into_attribute().map_err(|problem| match inspect::check_finite(&self) {
            Err(Unwritable::NotFinite(field)) => {
                let place = if field == inspect::ROOT { String::new() } else { format!(" in {field:?}") };
                format!("has NaN or infinity{place}, which DynamoDB cannot store; use an Option or a string")
            }
            Ok(()) | Err(Unwritable::Other) => problem,
        })
    }
}

impl IntoAttribute<Self> for AttributeValue {
    fn outline(&self) -> Outline {
        Outline::Attribute
    }

    fn into_attribute(self) -> Result<Self, String> {
        check(&self).map(|()| self)
    }
}

impl IntoAttribute<AttributeValue> for Item {
    fn outline(&self) -> Outline {
        Outline::Attribute
    }

    fn into_attribute(self) -> Result<AttributeValue, String> {
        AttributeValue::M(self).into_attribute()
    }
}

/// Finds what DynamoDB would reject without naming the attribute.
fn check(value: &AttributeValue) -> Result<(), String> {
    let empty_set = || Err("has an empty set, which DynamoDB does not allow; remove or skip the attribute".to_owned());
    match value {
        AttributeValue::Ss(members) | AttributeValue::Ns(members) if members.is_empty() => empty_set(),
        AttributeValue::Bs(members) if members.is_empty() => empty_set(),
        AttributeValue::Ns(members) => members.iter().try_for_each(|text| parse(text).map(drop)),
        AttributeValue::N(text) if text.parse::<i64>().is_err() => parse(text).map(drop),
        AttributeValue::L(values) => values.iter().try_for_each(check),
        AttributeValue::M(values) => values.values().try_for_each(check),
        _ => Ok(()),
    }
}

/// Converts an amount. It can be a string, because decimal types serialise as strings.
pub(in crate::dynamodb::table) fn amount<M>(value: impl IntoAttribute<M>) -> Result<BigDecimal, String> {
    match value.into_attribute()? {
        AttributeValue::N(text) | AttributeValue::S(text) => parse(&text),
        AttributeValue::Null(_) => Err("is None; pass a number, for example with unwrap_or(0)".to_owned()),
        _ => Err("is not a number; pass an integer, a float or a decimal type".to_owned()),
    }
}

/// Returns the value of a number, or of a string that is one.
pub(in crate::dynamodb::table) fn numeric(value: &AttributeValue) -> Option<BigDecimal> {
    parse(value.as_n().or_else(|_| value.as_s()).ok()?).ok()
}

/// Returns the number that follows a stored one. A missing one counts as 0.
pub(in crate::dynamodb::table) fn next_number(old: Option<&AttributeValue>) -> Result<AttributeValue, String> {
    number_text(&(old.and_then(numeric).unwrap_or_default() + BigDecimal::from(1))).map(AttributeValue::N)
}

fn parse(text: &str) -> Result<BigDecimal, String> {
    if let Ok(integer) = text.parse::<i64>() {
        return Ok(integer.into());
    }
    if text.len() > MAX_NUMBER_TEXT {
        return Err(format!(
            "has a text of more than {MAX_NUMBER_TEXT} bytes for a number, but DynamoDB allows 38 digits; round the number"
        ));
    }
    // `BigDecimal` accepts a sign after the point, and reads `.-8` as -0.08.
    let number = text.parse().ok().filter(|_| !text.contains(".-") && !text.contains(".+"));
    storable(&number.ok_or("has a text that is not a number; write it like -1234.5, without spaces or a unit")?)
}

/// Returns the shortest text of a number without an exponent, if DynamoDB can store it exactly.
pub(in crate::dynamodb::table) fn number_text(number: &BigDecimal) -> Result<String, String> {
    // Most numbers are small integers, for which decimal arithmetic would take much longer.
    let (digits, scale) = number.as_bigint_and_scale();
    match i64::try_from(digits.as_ref()) {
        Ok(integer) if scale == 0 => Ok(integer.to_string()),
        _ => Ok(storable(number)?.to_plain_string()),
    }
}

/// Converts an item. If `T` asks for it, it gets a long number as a string, and bytes as a list.
///
/// # Errors
/// Returns why the item does not fit `T`, without its values.
#[doc(hidden)]
pub fn from_item<T: DeserializeOwned>(item: &Item) -> Result<T, String> {
    let item = &*user_view(item);
    parse_each_form(item).ok_or_else(|| format!("the item {}", mismatch::<T>(item.clone())))
}

/// Returns the first value that the item gives with bytes as lists or as they are, and with long numbers as numbers or as text.
fn parse_each_form<T: DeserializeOwned>(item: &Item) -> Option<T> {
    let (with_lists, has_long) = scan_leaves(item);
    let read_form = |form: &Item, long| {
        let mut value = None;
        rest::reading(form, item, &mut || {
            value = exact::from_item::<T>(form, long, None).ok();
            value.is_some()
        });
        value
    };
    let read = |long| with_lists.as_ref().and_then(|form| read_form(form, long)).or_else(|| read_form(item, long));
    if !has_long {
        return read(Long::Number);
    }
    // Serde hides the types inside a flattened struct or an enum. One that takes any text is not asking for digits.
    let takes_any_text = read(Long::OtherText).is_some();
    let (first, second) = if takes_any_text { (Long::Number, Long::Digits) } else { (Long::Digits, Long::Number) };
    read(first).or_else(|| read(second))
}

/// Returns the item with its bytes as lists if it has bytes, and whether it has a long number. Unlike its caller, it is not generic.
fn scan_leaves(item: &Item) -> (Option<Item>, bool) {
    let is_long_number = |value: &AttributeValue| match value {
        AttributeValue::Ns(texts) => texts.iter().any(|text| is_long(text)),
        value => value.as_n().is_ok_and(|text| is_long(text)),
    };
    let (mut has_bytes, mut has_long) = (false, false);
    item.values().for_each(|value| {
        for_each_leaf(value, &mut |leaf| {
            has_bytes |= leaf.is_b();
            has_long |= is_long_number(leaf);
        });
    });
    let with_lists = has_bytes.then(|| {
        let mut item = item.clone();
        item.values_mut().for_each(bytes_to_lists);
        item
    });
    (with_lists, has_long)
}

/// Returns whether an item fits `T` with its bytes as they are.
pub(in crate::dynamodb::table) fn parses<T: DeserializeOwned>(item: &Item, variants: &UnknownVariants) -> bool {
    [Long::Number, Long::Digits]
        .into_iter()
        .any(|long| exact::from_item::<T>(&user_view(item), long, Some(variants)).is_ok())
}

fn for_each_leaf(value: &AttributeValue, visit: &mut impl FnMut(&AttributeValue)) {
    match value {
        AttributeValue::L(values) => values.iter().for_each(|value| for_each_leaf(value, visit)),
        AttributeValue::M(members) => members.values().for_each(|value| for_each_leaf(value, visit)),
        _ => visit(value),
    }
}

pub(in crate::dynamodb::table) fn bytes_to_lists(value: &mut AttributeValue) {
    match value {
        AttributeValue::L(values) => values.iter_mut().for_each(bytes_to_lists),
        AttributeValue::M(values) => values.values_mut().for_each(bytes_to_lists),
        AttributeValue::B(bytes) => {
            *value = AttributeValue::L(bytes.as_ref().iter().map(|byte| AttributeValue::N(byte.to_string())).collect());
        }
        _ => {}
    }
}
