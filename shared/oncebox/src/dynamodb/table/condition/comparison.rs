//! Turns the comparison of an attribute with a value into comparisons that DynamoDB can make.
//!
//! Most values need one. Times and decimal types are stored as strings, and need several.
//!
//! DynamoDB orders strings by their bytes. For times in UTC, that is wrong only if one has fewer digits, and these begin
//! the other: `…00Z` sorts after `…00.25Z`. A time has at most nine such shorter forms, so the condition lists them.

use std::cmp::Ordering;

use aws_sdk_dynamodb::types::AttributeValue;

use crate::dynamodb::store::item_id::is_equal;
use crate::dynamodb::table::value::attribute::{number_text, numeric};

/// A time up to its seconds, with 0 for every digit.
const SECONDS: &[u8] = b"0000-00-00T00:00:00";
/// The digits after the seconds, for nanoseconds.
const MAX_FRACTION: usize = 9;
/// How a time in UTC ends. Only `Z` sorts after the digits.
const UTC: [&str; 2] = ["Z", "+00:00"];

#[derive(Clone)]
pub(in crate::dynamodb::table) enum Condition {
    Present,
    Missing,
    /// An operator of DynamoDB's expressions, and its right side.
    /// A missing attribute equals `NULL`.
    Compare(&'static str, AttributeValue),
    /// At least one of these comparisons is true. None of them is with `NULL`.
    Any(Vec<(&'static str, AttributeValue)>),
    /// The attribute is missing, or has none of these values.
    NoneOf(Vec<AttributeValue>),
    /// Compares the attribute as a number, also if it is stored as a string. DynamoDB cannot do that, so `text` is a stored
    /// string for which the comparison is known to be true.
    Decimal {
        operator: &'static str,
        number: AttributeValue,
        text: Option<AttributeValue>,
    },
}

/// Returns the conditions that are all true if `attribute operator value` is. `is_decimal` describes the Rust value.
pub(in crate::dynamodb::table) fn conditions(
    operator: &'static str,
    value: AttributeValue,
    is_decimal: bool,
) -> Result<Vec<Condition>, String> {
    if let Some(time) = value.as_s().ok().and_then(|text| Time::parse(text)) {
        return Ok(time.conditions(operator));
    }
    // `add` stores a decimal type as a number, and `set` as a string.
    if value.is_s()
        && is_decimal
        && let Some(number) = numeric(&value).and_then(|number| number_text(&number).ok()).map(AttributeValue::N)
    {
        return Ok(match operator {
            "<>" => in_any_form(operator, [number, value]),
            "=" => vec![Condition::Decimal { operator, number, text: Some(value) }],
            _ => vec![Condition::Decimal { operator, number, text: None }],
        });
    }
    // Older mappers of Java and .NET store a boolean as a number.
    if let (AttributeValue::Bool(flag), "=" | "<>") = (&value, operator) {
        return Ok(in_any_form(operator, [value.clone(), AttributeValue::N(u8::from(*flag).to_string())]));
    }
    if matches!(operator, "=" | "<>") || value.is_s() || value.is_n() || value.is_b() {
        Ok(vec![Condition::Compare(operator, value)])
    } else if value.is_null() {
        Err("is None, which has no order; leave the condition out, or use if_none".to_owned())
    } else {
        Err("has no order; only strings, times, numbers and binary values have one".to_owned())
    }
}

/// Compares with a value that can be stored in each of these forms.
fn in_any_form(operator: &'static str, forms: impl IntoIterator<Item = AttributeValue>) -> Vec<Condition> {
    match operator {
        "<>" => vec![Condition::NoneOf(forms.into_iter().collect())],
        _ => vec![Condition::Any(forms.into_iter().map(|form| (operator, form)).collect())],
    }
}

impl Condition {
    /// Evaluates the condition as its expression does in DynamoDB.
    pub(in crate::dynamodb::table) fn holds(&self, attribute: Option<&AttributeValue>) -> bool {
        match self {
            Self::Present => attribute.is_some(),
            Self::Missing => attribute.is_none(),
            Self::Compare(operator, value) => compare(attribute, operator, value),
            Self::Any(comparisons) => comparisons.iter().any(|(operator, value)| compare(attribute, operator, value)),
            Self::NoneOf(values) => values.iter().all(|value| compare(attribute, "<>", value)),
            Self::Decimal { operator, number, .. } => is_ordered(order_of_numbers(attribute, number), operator),
        }
    }
}

/// Evaluates one comparison as DynamoDB does.
pub(in crate::dynamodb::table) fn compare(
    attribute: Option<&AttributeValue>,
    operator: &str,
    value: &AttributeValue,
) -> bool {
    use AttributeValue::{B, N, S};
    let order = match (attribute, value) {
        _ if matches!(operator, "=" | "<>") => {
            let is_equal = is_equal(attribute, Some(value)) || attribute.is_none() && value.is_null();
            return is_equal == (operator == "=");
        }
        (Some(S(one)), S(other)) => Some(one.cmp(other)),
        (Some(B(one)), B(other)) => Some(one.as_ref().cmp(other.as_ref())),
        (Some(N(_)), N(_)) => order_of_numbers(attribute, value),
        _ => None,
    };
    is_ordered(order, operator)
}

/// Orders two numbers, of which either can be written as a string.
pub(in crate::dynamodb::table) fn order_of_numbers(
    attribute: Option<&AttributeValue>,
    value: &AttributeValue,
) -> Option<Ordering> {
    Some(numeric(attribute?)?.cmp(&numeric(value)?))
}

/// Returns whether `operator` is true for two values with this order.
pub(in crate::dynamodb::table) fn is_ordered(order: Option<Ordering>, operator: &str) -> bool {
    match order {
        Some(Ordering::Less) => operator.starts_with('<'),
        Some(Ordering::Equal) => operator.ends_with('='),
        Some(Ordering::Greater) => operator.starts_with('>'),
        None => false,
    }
}

/// Splits a text at its first time: all up to the seconds, the digits after them, and the rest, which begins with any offset.
pub(in crate::dynamodb::table) fn split_at_time(text: &str) -> Option<(&str, &str, &str)> {
    let (head, rest) =
        text.split_at_checked(text.as_bytes().windows(SECONDS.len()).position(is_seconds)? + SECONDS.len())?;
    let Some(rest) = rest.strip_prefix('.') else { return Some((head, "", rest)) };
    let (fraction, rest) = rest.split_at(rest.bytes().take_while(u8::is_ascii_digit).count());
    Some((head, fraction, rest))
}

/// Returns whether a text has a time with another offset than that of UTC.
pub(in crate::dynamodb::table) fn has_offset(text: &str) -> bool {
    let is_offset = |rest: &str| matches!(rest.as_bytes(), [b'+' | b'-', _, _, b':', ..]) && after_utc(rest).is_none();
    split_at_time(text).is_some_and(|(.., rest)| is_offset(rest))
}

/// Gives the first time of a text, if that is in UTC, the one form in which times sort as text.
pub(in crate::dynamodb::table) fn with_sortable_time(text: &str) -> Option<String> {
    let (head, fraction, rest) = split_at_time(text)?;
    Some(format!("{head}.{fraction:0<MAX_FRACTION$}Z{}", after_utc(rest)?))
}

fn after_utc(text: &str) -> Option<&str> {
    UTC.iter().find_map(|end| text.strip_prefix(end))
}

fn is_seconds(text: &[u8]) -> bool {
    text.iter().map(|byte| if byte.is_ascii_digit() { &b'0' } else { byte }).eq(SECONDS)
}

/// An RFC 3339 time in UTC.
struct Time<'a> {
    seconds: &'a str,
    /// The digits after the seconds, without zeros at the end.
    fraction: &'a str,
}

impl<'a> Time<'a> {
    fn parse(text: &'a str) -> Option<Self> {
        let (seconds, fraction, end) = split_at_time(text)?;
        let is_time = seconds.len() == SECONDS.len() && fraction.len() <= MAX_FRACTION && UTC.contains(&end);
        is_time.then(|| Self { seconds, fraction: fraction.trim_end_matches('0') })
    }

    /// Writes the time with so many digits after the seconds, which cuts it or adds zeros.
    fn form(&self, digits: usize, end: &str) -> AttributeValue {
        let Self { seconds, fraction } = self;
        let point = if digits == 0 { "" } else { "." };
        AttributeValue::S(format!("{seconds}{point}{fraction:0<digits$.digits$}{end}"))
    }

    fn conditions(&self, operator: &'static str) -> Vec<Condition> {
        let needed = self.fraction.len();
        // Without its end, the shortest form sorts before all forms of this time. The longest sorts after all others but
        // those that are shorter.
        let (bound, shorter) = match operator {
            "<" | ">=" => (self.form(needed, ""), 0..needed),
            "<=" | ">" => (self.form(MAX_FRACTION, "Z"), 0..MAX_FRACTION),
            _ => {
                let forms = (needed..=MAX_FRACTION).flat_map(|digits| UTC.map(|end| self.form(digits, end)));
                return in_any_form(operator, forms);
            }
        };
        let shorter = shorter.map(|digits| self.form(digits, "Z"));
        if operator.starts_with('<') {
            vec![Condition::Any(shorter.map(|form| ("=", form)).chain([(operator, bound)]).collect())]
        } else {
            let others = Some(Vec::from_iter(shorter)).filter(|forms| !forms.is_empty()).map(Condition::NoneOf);
            others.into_iter().chain([Condition::Compare(operator, bound)]).collect()
        }
    }
}
