//! The operators with which a pattern tests one value.

use std::cmp::Ordering;
use std::net::IpAddr;

use ipnet::IpNet;
use serde_json::{Number, Value};

use super::{Dialect, all, any};
use crate::aws::policy::{has_parts, list};

/// One element of the list that a pattern has for a field.
pub(super) enum Condition<'a> {
    /// A string, a number, a boolean or null.
    Equals(&'a Value),
    Text(Text<'a>),
    /// Bounds, each with the ways in which the value may compare to it.
    Numeric(Vec<(&'static [Ordering], f64)>),
    AnythingBut(Vec<Condition<'a>>),
    Exists(bool),
}

/// A test that only a string can pass.
pub(super) enum Text<'a> {
    Prefix(&'a str),
    Suffix(&'a str),
    EqualsIgnoringCase(&'a str),
    PrefixIgnoringCase(&'a str),
    SuffixIgnoringCase(&'a str),
    /// The literal parts between the stars.
    Wildcard(Vec<String>),
    Cidr(IpNet),
}

impl<'a> Condition<'a> {
    /// Returns `None` for an unknown operator or an invalid operand.
    pub(super) fn parse(condition: &'a Value) -> Option<Self> {
        if !condition.is_object() {
            return (!condition.is_array()).then_some(Self::Equals(condition));
        }
        match operation(condition)? {
            ("exists", operand) => operand.as_bool().map(Self::Exists),
            ("numeric", operand) => bounds(operand.as_array()?).map(Self::Numeric),
            ("anything-but", operand) => excluded(operand).filter(|all| !all.is_empty()).map(Self::AnythingBut),
            (operator, operand) => Text::parse(operator, operand).map(Self::Text),
        }
    }

    /// Returns whether a value that the message has meets the condition.
    pub(super) fn holds(&self, value: &Value, dialect: Dialect) -> Option<bool> {
        let is_empty_for_sns = dialect == Dialect::Sns && (value.is_null() || value == "");
        match (self, value) {
            (Self::Equals(Value::Number(expected)), Value::Number(number)) => equals(expected, number, dialect),
            (Self::Equals(expected), _) => Some(*expected == value),
            (Self::Text(test), _) => value.as_str().map_or(Some(false), |text| test.holds(text)),
            (Self::Numeric(bounds), Value::Number(number)) => {
                let number = number.as_f64()?;
                all(bounds.iter().map(|(allowed, bound)| Some(allowed.contains(&compare(number, *bound, dialect)?))))
            }
            // SNS documents that such a value does not meet `true`, but has been recorded to deliver it. It does not document `false`.
            (Self::Exists(_), _) if is_empty_for_sns => None,
            (Self::Numeric(_), _) | (Self::Exists(false), _) => Some(false),
            // EventBridge takes null for a value like any other. SNS does not say.
            (Self::AnythingBut(_), Value::Null) if dialect == Dialect::Sns => None,
            (Self::AnythingBut(excluded), _) => {
                any(excluded.iter().map(|one| one.holds(value, dialect))).map(|is_excluded| !is_excluded)
            }
            (Self::Exists(true), _) => Some(true),
        }
    }
}

impl<'a> Text<'a> {
    fn parse(operator: &str, operand: &'a Value) -> Option<Self> {
        if let Some(("equals-ignore-case", text)) = operation(operand) {
            return match operator {
                "prefix" => text.as_str().map(Self::PrefixIgnoringCase),
                "suffix" => text.as_str().map(Self::SuffixIgnoringCase),
                _ => None,
            };
        }
        let text = operand.as_str()?;
        match operator {
            "prefix" => Some(Self::Prefix(text)),
            "suffix" => Some(Self::Suffix(text)),
            "equals-ignore-case" => Some(Self::EqualsIgnoringCase(text)),
            "wildcard" => literal_parts(text).map(Self::Wildcard),
            "cidr" => text.parse().ok().map(Self::Cidr),
            _ => None,
        }
    }

    fn holds(&self, text: &str) -> Option<bool> {
        Some(match self {
            Self::Prefix(start) => text.starts_with(start),
            Self::Suffix(end) => text.ends_with(end),
            Self::EqualsIgnoringCase(other) => ignoring_case(text, other, str::eq)?,
            Self::PrefixIgnoringCase(start) => ignoring_case(text, start, |text, start| text.starts_with(start))?,
            Self::SuffixIgnoringCase(end) => ignoring_case(text, end, |text, end| text.ends_with(end))?,
            Self::Wildcard(parts) => has_parts(parts, text),
            Self::Cidr(network) => text.parse().is_ok_and(|address: IpAddr| network.contains(&address)),
        })
    }
}

/// Compares two texts, or returns `None` if the case of a letter outside ASCII decides. AWS does not document such letters.
fn ignoring_case(text: &str, operand: &str, test: fn(&str, &str) -> bool) -> Option<bool> {
    /// The lower case of the Turkish İ is an i with this mark.
    const DOT_ABOVE: char = '\u{307}';

    if test(&text.to_ascii_lowercase(), &operand.to_ascii_lowercase()) {
        return Some(true);
    }
    // Converting both ways joins all spellings that a service could take for equal, such as ß and SS.
    let fold = |text: &str| text.to_lowercase().to_uppercase().replace(DOT_ABOVE, "");
    if test(&fold(text), &fold(operand)) { None } else { Some(false) }
}

/// Returns the operator and the operand of an object with one field.
fn operation(condition: &Value) -> Option<(&str, &Value)> {
    let (operator, operand) = condition.as_object().filter(|fields| fields.len() == 1)?.iter().next()?;
    Some((operator, operand))
}

/// Reads the operand of `anything-but`: one or several values, alone or inside an operator.
fn excluded(operand: &Value) -> Option<Vec<Condition<'_>>> {
    match operation(operand) {
        Some((operator, texts)) => {
            list(texts).iter().map(|one| Text::parse(operator, one).map(Condition::Text)).collect()
        }
        None => list(operand)
            .iter()
            .map(|one| (one.is_string() || one.is_number()).then_some(Condition::Equals(one)))
            .collect(),
    }
}

fn bounds(operand: &[Value]) -> Option<Vec<(&'static [Ordering], f64)>> {
    let bound = |pair: &[Value]| {
        let allowed: &[Ordering] = match pair.first()?.as_str()? {
            "=" => &[Ordering::Equal],
            "<" => &[Ordering::Less],
            "<=" => &[Ordering::Less, Ordering::Equal],
            ">" => &[Ordering::Greater],
            ">=" => &[Ordering::Greater, Ordering::Equal],
            _ => return None,
        };
        Some((allowed, pair.get(1)?.as_f64()?))
    };
    operand.chunks(2).map(bound).collect::<Option<Vec<_>>>().filter(|bounds| !bounds.is_empty())
}

fn equals(expected: &Number, number: &Number, dialect: Dialect) -> Option<bool> {
    if expected == number || !(expected.is_f64() || number.is_f64()) {
        return Some(expected == number);
    }
    match (compare(number.as_f64()?, expected.as_f64()?, dialect)?, dialect) {
        // EventBridge documents that 300 and 300.0 differ, but its matching library takes them for equal.
        (Ordering::Equal, Dialect::EventBridge) => None,
        (order, _) => Some(order.is_eq()),
    }
}

/// Compares two numbers, or returns `None` beyond the range or the precision that the service documents.
fn compare(number: f64, bound: f64, dialect: Dialect) -> Option<Ordering> {
    let (largest, step) = match dialect {
        Dialect::Sns => (1e9, 1e-5),
        Dialect::EventBridge => (5e9, 1e-6),
    };
    let order = number.partial_cmp(&bound)?;
    // A whole step can be slightly less in floating point.
    let is_distinct = (number - bound).abs() > step * 0.99;
    (number.abs() <= largest && (order.is_eq() || is_distinct)).then_some(order)
}

/// Splits a wildcard at its stars. A backslash escapes a star or a backslash, and nothing else.
fn literal_parts(wildcard: &str) -> Option<Vec<String>> {
    let (mut parts, mut characters) = (vec![String::new()], wildcard.chars());
    while let Some(character) = characters.next() {
        match character {
            '*' => parts.push(String::new()),
            '\\' => parts.last_mut()?.push(characters.next().filter(|next| matches!(next, '*' | '\\'))?),
            other => parts.last_mut()?.push(other),
        }
    }
    Some(parts)
}
