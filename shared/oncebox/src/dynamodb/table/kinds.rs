//! Reports a value that replaces an attribute as a round trip through Rust has left it, such as a set that has become a list.
//!
//! Only `set` and the SDK's put can do that. The put of the type that was read is merged instead.

use std::cell::LazyCell;

use aws_sdk_dynamodb::types::AttributeValue::{self, B, Bs, L, M, N, Ns, S, Ss};
use bigdecimal::BigDecimal;

use super::value::attribute::numeric;
use super::value::exact::is_long;
use crate::dynamodb::guard::{Seen, Sighting, View};
use crate::dynamodb::store::item_id::{Address, is_equal};
use crate::support::mistakes::Mistake;
use crate::telemetry::redacted_name;

/// A change within these decimal places is never the noise of a sum of floats.
const MEANT_DECIMALS: i64 = 6;

pub(super) fn check_kind(address: Address<'_>, name: &str, value: &AttributeValue, seen: &Seen) {
    let Some(old) = seen.of(address).next().and_then(|read| read.item.as_ref()?.get(name)) else { return };
    // A decimal type writes every number as a string. A type that takes any text there has got its string from the code.
    let takes_text = LazyCell::new(|| {
        let with_text = with_text_for_numbers(old, value);
        seen.received(address).any(|read| read.takes(name, &with_text))
    });
    // A struct with an `f64` asks for rounding. A type without fields, such as a `Value`, is expected to keep all digits.
    let has_no_fields = || seen.received_views(address).all(|view| view == View::All);
    let variants = LazyCell::new(|| Vec::from_iter(seen.received(address).map(Sighting::unknown_variants)));
    let is_nested = old.is_m() || old.is_l();

    let change = least_of_leaves(old, value, &|old, new| match (old, new) {
        (N(digits), S(text)) if digits != text && numeric(new).is_some() && *takes_text => None,
        (N(digits), N(_)) => {
            let is_meant = |error: &BigDecimal| {
                *error >= BigDecimal::new(1.into(), MEANT_DECIMALS) || has_no_fields() && !is_short_with_noise(digits)
            };
            rounding_error(old, new).filter(is_meant).map(|_| "a number rounded to an f64")
        }
        (S(old), S(new)) if is_nested && old != new => {
            let is_unknown = variants.iter().any(|unknown| unknown.borrow().contains(&(old.clone(), new.clone())));
            is_unknown.then_some("an unknown variant as the one with #[serde(other)]")
        }
        _ => change_of_kind(old, new),
    });
    if let Some(change) = change {
        let place = redacted_name(name);
        Mistake::PutChangesType.report(format_args!("a write to {} stores {change} in {place}", address.table));
    }
}

/// Returns whether a value is put as it was read, apart from what the round trip through Rust does to it.
pub(super) fn is_kept(old: &AttributeValue, new: Option<&AttributeValue>) -> bool {
    let of_round_trip = |old: &_, new: &_| change_of_kind(old, new).or(rounding_error(old, new).map(|_| "rounded"));
    is_equal(Some(old), new) || new.is_some_and(|new| least_of_leaves(old, new, &of_round_trip).is_some())
}

fn change_of_kind(old: &AttributeValue, new: &AttributeValue) -> Option<&'static str> {
    match (old, new) {
        (Ss(_) | Ns(_) | Bs(_), L(_)) => Some("a set as a list"),
        (B(_), L(_)) => Some("binary data as a list"),
        (N(_), S(_)) => numeric(new).map(|_| "a number as a string"),
        _ => None,
    }
}

/// Compares the values in the same places. Of several results it returns the least, so that one mistake always has one report.
fn least_of_leaves(
    old: &AttributeValue,
    new: &AttributeValue,
    compare: &impl Fn(&AttributeValue, &AttributeValue) -> Option<&'static str>,
) -> Option<&'static str> {
    match (old, new) {
        (L(old), L(new)) => old.iter().zip(new).find_map(|(old, new)| least_of_leaves(old, new, compare)),
        (M(old), M(new)) => old.iter().filter_map(|(name, old)| least_of_leaves(old, new.get(name)?, compare)).min(),
        _ => compare(old, new),
    }
}

/// Returns the old value, with a text that is no number wherever the new one has a string for a number.
fn with_text_for_numbers(old: &AttributeValue, new: &AttributeValue) -> AttributeValue {
    let inner =
        |old: &AttributeValue, new: Option<_>| new.map_or_else(|| old.clone(), |new| with_text_for_numbers(old, new));
    match (old, new) {
        (N(_), S(_)) => S("?".to_owned()),
        (L(old), L(new)) => L(old.iter().enumerate().map(|(at, old)| inner(old, new.get(at))).collect()),
        (M(old), M(new)) => M(old.iter().map(|(name, old)| (name.clone(), inner(old, new.get(name)))).collect()),
        _ => old.clone(),
    }
}

/// Returns whether a number has at most 12 digits, apart from the noise that sums of floats leave after the 14th.
fn is_short_with_noise(digits: &str) -> bool {
    digits.parse::<f64>().is_ok_and(|number| format!("{number:.13e}").contains("00e"))
}

/// Returns the difference of two numbers, if the new one is the `f64` of an old one that has more digits.
fn rounding_error(old: &AttributeValue, new: &AttributeValue) -> Option<BigDecimal> {
    let digits = old.as_n().ok().filter(|digits| is_long(digits))?;
    let rounded: BigDecimal = digits.parse::<f64>().ok()?.to_string().parse().ok()?;
    let error = (numeric(old)? - &rounded).abs();
    (new.is_n() && numeric(new)? == rounded).then_some(error)
}
