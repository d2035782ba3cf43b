//! The rows of a scan that DynamoDB sends back.
//!
//! A filter saves transfer, but no read units. It must pass every row that can matter, and the caller still checks each row.

use std::collections::HashMap;
use std::ops::RangeInclusive;

use aws_sdk_dynamodb::types::AttributeValue::{self, N, S};
use oncebox::dynamodb::Item;

/// The bytes of the longest expression that DynamoDB accepts.
const MAX_EXPRESSION: usize = 4096;

/// A condition on a row. A comparison is false if the attribute is missing or has another type. The default passes every row.
#[derive(Debug, Clone, Default)]
pub(crate) struct Filter {
    /// Has a `#` for each of the names, and a `:` for each of the values.
    pattern: String,
    names: Vec<&'static str>,
    values: Vec<AttributeValue>,
}

/// A filter as the parameters of a request.
#[derive(Debug, Default)]
pub(super) struct Expression {
    pub(super) text: Option<String>,
    pub(super) names: Option<HashMap<String, String>>,
    pub(super) values: Option<Item>,
}

impl Filter {
    pub(crate) fn equals(name: &'static str, text: &str) -> Self {
        Self::new("# = :", name, [S(text.to_owned())])
    }

    pub(crate) fn contains(name: &'static str, text: &str) -> Self {
        Self::new("contains(#, :)", name, [S(text.to_owned())])
    }

    pub(crate) fn exists(name: &'static str) -> Self {
        Self::new("attribute_exists(#)", name, [])
    }

    pub(crate) fn at_least(name: &'static str, number: i64) -> Self {
        Self::new("# >= :", name, [N(number.to_string())])
    }

    /// Passes every row but those whose attribute is a number in this range.
    pub(crate) fn outside(name: &'static str, range: RangeInclusive<i64>) -> Self {
        Self::not_between(name, range, |number| N(number.to_string()))
    }

    /// Passes every row but those whose attribute is a text in this range.
    pub(crate) fn text_outside(name: &'static str, range: RangeInclusive<String>) -> Self {
        Self::not_between(name, range, S)
    }

    pub(crate) fn and(self, other: Self) -> Self {
        match (self.passes_all(), other.passes_all()) {
            (true, _) => other,
            (_, true) => self,
            _ => self.join("AND", other),
        }
    }

    pub(crate) fn or(self, other: Self) -> Self {
        if self.passes_all() || other.passes_all() { Self::default() } else { self.join("OR", other) }
    }

    /// Returns no expression if it would be too long, which only passes more rows.
    pub(super) fn expression(&self) -> Expression {
        let (mut text, mut names, mut values) = (String::new(), HashMap::new(), Item::new());
        for char in self.pattern.chars() {
            match (char, self.names.get(names.len()), self.values.get(values.len())) {
                ('#', Some(&name), _) => text += &add(&mut names, "#n", name.to_owned()),
                (':', _, Some(value)) => text += &add(&mut values, ":v", value.clone()),
                _ => text.push(char),
            }
        }
        if self.passes_all() || text.len() > MAX_EXPRESSION {
            return Expression::default();
        }
        Expression { text: Some(text), names: Some(names), values: Some(values).filter(|values| !values.is_empty()) }
    }

    fn new(pattern: &str, name: &'static str, values: impl Into<Vec<AttributeValue>>) -> Self {
        Self { pattern: pattern.to_owned(), names: vec![name], values: values.into() }
    }

    fn not_between<T: PartialOrd>(
        name: &'static str,
        range: RangeInclusive<T>,
        value: fn(T) -> AttributeValue,
    ) -> Self {
        // DynamoDB rejects a range that ends before it begins.
        if range.is_empty() {
            return Self::default();
        }
        let (first, last) = range.into_inner();
        Self::new("NOT (# BETWEEN : AND :)", name, [first, last].map(value))
    }

    fn passes_all(&self) -> bool {
        self.pattern.is_empty()
    }

    fn join(mut self, operator: &str, other: Self) -> Self {
        self.pattern = format!("({} {operator} {})", self.pattern, other.pattern);
        self.names.extend(other.names);
        self.values.extend(other.values);
        self
    }
}

/// Adds a name or a value, and returns its placeholder.
fn add<T>(known: &mut HashMap<String, T>, prefix: &str, one: T) -> String {
    let placeholder = format!("{prefix}{}", known.len());
    known.insert(placeholder.clone(), one);
    placeholder
}
