//! Reports a condition such as `at < :time` that cannot mean what its author wants, because of what the item has.
//!
//! The item is the one that the handler has read, or the one that DynamoDB returns with a false condition.

use std::fmt::Arguments;

use aws_sdk_dynamodb::types::{AttributeValue, TransactWriteItem};

use super::comparison::{compare, has_offset, is_ordered, order_of_numbers};
use crate::dynamodb::store::Item;
use crate::dynamodb::store::item_id::is_equal;
use crate::dynamodb::store::tokens::{is_keyword, tokens};
use crate::dynamodb::table::value::attribute::numeric;
use crate::dynamodb::table::value::outline::Outline;
use crate::support::mistakes::Mistake;
use crate::telemetry::redacted_name;

/// Each operator, and the one that means the same if the two sides are swapped.
const OPERATORS: [(&str, &str); 4] = [("<", ">"), ("<=", ">="), (">", "<"), (">=", "<=")];

/// A condition that an attribute is less or greater than a value.
#[derive(Clone)]
pub(in crate::dynamodb::table) struct Ordering {
    pub(in crate::dynamodb::table) name: String,
    pub(in crate::dynamodb::table) operator: &'static str,
    pub(in crate::dynamodb::table) value: AttributeValue,
    /// Whether the value is of a decimal type, which is compared as a number in any case.
    pub(in crate::dynamodb::table) is_decimal: bool,
    pub(in crate::dynamodb::table) outline: Outline,
}

impl Ordering {
    /// Reports a value whose order as text is not the one that it has in Rust.
    pub(in crate::dynamodb::table) fn check_value(&self, table: &str) {
        let what = match self.outline {
            Outline::Variant => "the variants of an enum by the alphabet",
            Outline::Text(_) if !self.is_decimal && numeric(&self.value).is_some() && !self.outline.is_string() => {
                "a number as text, because its type is stored as a string and is no decimal type"
            }
            _ if self.value.as_s().is_ok_and(|text| has_offset(text)) => "a time as text, because it is not in UTC",
            _ => return,
        };
        let name = redacted_name(&self.name);
        Mistake::NumberComparedAsText.report(format_args!("a condition on {name} of {table} orders {what}"));
    }

    fn holds_for_zero(&self) -> bool {
        is_ordered(order_of_numbers(Some(&AttributeValue::N("0".to_owned())), &self.value), self.operator)
    }
}

/// What a write does to an attribute.
pub(crate) enum Written<'a> {
    Value(&'a AttributeValue),
    /// It adds or subtracts, and starts at 0.
    Sum,
}

/// Why a write that compares an attribute is also meant to give it its first value.
#[derive(Clone, Copy)]
enum Purpose {
    /// It stores the value with which it compares.
    KeepsNewest,
    /// It adds to the attribute, and its comparisons hold for 0.
    Counts,
}

/// The orderings among the conditions of one write.
#[derive(Default)]
pub(crate) struct Orderings {
    list: Vec<(Ordering, Option<Purpose>)>,
    /// Whether the write has other conditions, which can require an existing item on purpose.
    has_others: bool,
}

impl Orderings {
    /// If another condition says that an attribute `is_required`, the write is not meant to store its first value.
    pub(in crate::dynamodb::table) fn new<'a>(
        list: Vec<Ordering>,
        has_others: bool,
        written: impl Fn(&str) -> Option<Written<'a>>,
        is_required: impl Fn(&str) -> bool,
    ) -> Self {
        let allows_zero = |name: &str| list.iter().filter(|each| each.name == name).all(Ordering::holds_for_zero);
        let purpose = |Ordering { name, value, .. }: &Ordering| match written(name).filter(|_| !is_required(name))? {
            Written::Value(stored) => is_equal(Some(stored), Some(value)).then_some(Purpose::KeepsNewest),
            Written::Sum => allows_zero(name).then_some(Purpose::Counts),
        };
        let purposes: Vec<_> = list.iter().map(purpose).collect();
        Self { list: list.into_iter().zip(purposes).collect(), has_others }
    }

    /// Finds the orderings in the text of a condition, if all its terms must be true. The functions resolve its placeholders.
    pub(crate) fn parse<'a>(
        condition: &'a str,
        name_of: impl Fn(&'a str) -> Option<&'a str>,
        value_of: impl Fn(&str) -> Option<&'a AttributeValue>,
        written: impl Fn(&str) -> Option<Written<'a>>,
    ) -> Self {
        let mut tokens = if condition.contains(['<', '>']) { tokens(condition) } else { Vec::new() };
        if tokens.iter().any(|token| is_keyword(token, &["or", "not"])) {
            return Self::default();
        }
        // With only `AND`, parentheses change nothing.
        tokens.retain(|token| !matches!(*token, "(" | ")"));
        let attribute = |token: &'a str| if token.starts_with('#') { name_of(token) } else { Some(token) };
        let ordering = |term: &[&'a str]| {
            let &[left, operator, right] = term else { return None };
            let (operator, mirrored) = OPERATORS.into_iter().find(|(known, _)| *known == operator)?;
            let (name, operator, value) =
                if left.starts_with(':') { (right, mirrored, left) } else { (left, operator, right) };
            let name = attribute(name)?;
            Some(Ordering {
                name: name.to_owned(),
                operator,
                value: value_of(value)?.clone(),
                is_decimal: false,
                outline: Outline::Other,
            })
        };
        let terms = tokens.split(|token| is_keyword(token, &["and"]));
        let list: Vec<_> = terms.clone().filter_map(ordering).collect();
        let has_others = terms.clone().count() > list.len();
        let is_required = |name: &str| {
            terms.clone().any(|term| matches!(*term, ["attribute_exists", token] if attribute(token) == Some(name)))
        };
        Self::new(list, has_others, written, is_required)
    }

    /// Finds the orderings in the condition of the SDK's put or update. What its author means by them is unknown, so only an order
    /// of numbers as text is reported.
    pub(in crate::dynamodb::table) fn of_action(action: &TransactWriteItem) -> Self {
        let (condition, names, values) = match (&action.put, &action.update) {
            (Some(put), _) => {
                (put.condition_expression(), put.expression_attribute_names(), put.expression_attribute_values())
            }
            (_, Some(update)) => {
                let (names, values) = (update.expression_attribute_names(), update.expression_attribute_values());
                (update.condition_expression(), names, values)
            }
            _ => (None, None, None),
        };
        let name_of = |token: &str| names?.get(token).map(String::as_str);
        let value_of = |token: &str| values?.get(token);
        Self::parse(condition.unwrap_or_default(), name_of, value_of, |_| None)
    }

    pub(in crate::dynamodb::table) fn is_empty(&self) -> bool {
        self.list.is_empty()
    }

    /// Reports the orderings that go wrong for `item`, which is `None` if it does not exist. A condition that is never true does
    /// harm only if it `drops_event`.
    pub(crate) fn check(&self, table: &str, item: Option<&Item>, drops_event: bool) {
        let report_missing = |what: Arguments<'_>| match Mistake::ComparesMissingAttribute {
            mistake if drops_event => mistake.report(what),
            mistake => mistake.warn(what),
        };
        let can_create = !self.has_others;
        // A comparison such as `expires_at > :now` beside a counter requires an existing item on purpose.
        let can_create_counter = can_create && self.list.iter().all(|(_, purpose)| purpose.is_some());
        for (Ordering { name, operator, value, is_decimal, .. }, purpose) in &self.list {
            match (item.and_then(|item| item.get(name)).filter(|stored| !stored.is_null()), purpose) {
                (None, Some(Purpose::Counts)) if item.is_some() || can_create_counter => {
                    let name = redacted_name(name);
                    report_missing(format_args!(
                        "a write to {table} adds to {name} only if the stored value is {operator} a limit, but the item \
                         lacks {name}, and a condition does not count that as 0, so no such write ever succeeds"
                    ));
                }
                (None, Some(Purpose::KeepsNewest)) if item.is_some() || can_create => {
                    let name = redacted_name(name);
                    report_missing(format_args!(
                        "a write to {table} sets {name} only if the stored value is {operator} the new one, but the \
                         item has none, so no such write ever succeeds"
                    ));
                }
                (Some(stored), _) if !is_decimal && (stored.is_s() || value.is_s()) => {
                    let order = order_of_numbers(Some(stored), value);
                    if order.is_some() && is_ordered(order, operator) != compare(Some(stored), operator, value) {
                        let name = redacted_name(name);
                        Mistake::NumberComparedAsText.report(format_args!(
                            "a condition on {name} of {table} has the wrong result, because a number is written as a string"
                        ));
                    }
                }
                _ => {}
            }
        }
    }
}
