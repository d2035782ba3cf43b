//! The sort keys that a list selects. A prefix is a range too, so any number of both have one intersection.

use std::cmp::Ordering;
use std::ops::Bound::{self, Excluded, Included, Unbounded};

use aws_sdk_dynamodb::primitives::Blob;
use aws_sdk_dynamodb::types::AttributeValue;
use bigdecimal::BigDecimal;

use crate::dynamodb::table::condition::comparison::{has_offset, split_at_time, with_sortable_time};
use crate::dynamodb::table::key::MAX_SORT_KEY;

/// The lower and the upper bound.
#[derive(Clone)]
pub(super) struct KeyRange(pub(super) Bound<AttributeValue>, pub(super) Bound<AttributeValue>);

impl KeyRange {
    pub(super) const ALL: Self = Self(Unbounded, Unbounded);

    /// Returns the keys that begin with a string or with bytes, or `None` for a number.
    pub(super) fn of_prefix(prefix: &AttributeValue) -> Option<Self> {
        // The end is the prefix up to its last character that has a successor, and that successor.
        let end = match prefix {
            AttributeValue::S(text) => text.char_indices().rev().find_map(|(position, last)| {
                let end = format!("{}{}", text.get(..position)?, (last..=char::MAX).nth(1)?);
                (end.len() <= MAX_SORT_KEY).then_some(AttributeValue::S(end))
            }),
            AttributeValue::B(blob) => blob.as_ref().iter().enumerate().rev().find_map(|(position, last)| {
                Some(AttributeValue::B(Blob::new([blob.as_ref().get(..position)?, &[last.checked_add(1)?]].concat())))
            }),
            _ => return None,
        };
        Some(Self(Included(prefix.clone()), end.map_or(Unbounded, Excluded)))
    }

    /// Returns whether a bound has a time that is not in UTC.
    pub(super) fn has_offset(&self) -> bool {
        [&self.0, &self.1].into_iter().filter_map(text).any(has_offset)
    }

    /// Returns the range with the whole second of each bound that has a time in UTC, if one has. As text, `…00.25Z` is before
    /// `…00Z`, so only [`has_time`](Self::has_time) can decide within that second.
    pub(super) fn with_whole_seconds(&self) -> Option<Self> {
        let second = |bound| Some(split_at_time(text(bound).filter(|text| with_sortable_time(text).is_some())?)?.0);
        let from = second(&self.0).map(|second| Included(AttributeValue::S(second.to_owned())));
        // This character follows `Z`.
        let to = second(&self.1).map(|second| Excluded(AttributeValue::S(format!("{second}["))));
        (from.is_some() || to.is_some())
            .then(|| Self(from.unwrap_or_else(|| self.0.clone()), to.unwrap_or_else(|| self.1.clone())))
    }

    /// Returns whether a key is in the range if times are compared as times.
    pub(super) fn has_time(&self, key: Option<&AttributeValue>) -> bool {
        let sortable = |key: &AttributeValue| {
            key.as_s().ok().and_then(|text| with_sortable_time(text)).map_or_else(|| key.clone(), AttributeValue::S)
        };
        let range = Self(self.0.as_ref().map(sortable), self.1.as_ref().map(sortable));
        range.side_of(key.map(sortable).as_ref()) == Some(Ordering::Equal)
    }

    /// Returns the keys that are in both ranges, or `None` if their types differ.
    pub(super) fn and(&self, other: &Self) -> Option<Self> {
        Some(Self(tighter(&self.0, &other.0, Ordering::Greater)?, tighter(&self.1, &other.1, Ordering::Less)?))
    }

    /// Returns whether the lower bound is above the upper one.
    pub(super) fn is_reversed(&self) -> bool {
        let Self(Included(from) | Excluded(from), Included(to) | Excluded(to)) = self else { return false };
        compare(from, to) == Some(Ordering::Greater)
    }

    /// Returns whether a key is below, in or above the range, or `None` if it has another type.
    pub(super) fn side_of(&self, key: Option<&AttributeValue>) -> Option<Ordering> {
        for (bound, outside) in [(&self.0, Ordering::Less), (&self.1, Ordering::Greater)] {
            let is_outside = match bound {
                Included(bound) => compare(key?, bound)? == outside,
                Excluded(bound) => compare(key?, bound)? != outside.reverse(),
                Unbounded => false,
            };
            if is_outside {
                return Some(outside);
            }
        }
        Some(Ordering::Equal)
    }
}

fn text(bound: &Bound<AttributeValue>) -> Option<&str> {
    let (Included(AttributeValue::S(text)) | Excluded(AttributeValue::S(text))) = bound else { return None };
    Some(text)
}

/// Returns the one of two bounds that is further `inwards`.
fn tighter(
    one: &Bound<AttributeValue>,
    other: &Bound<AttributeValue>,
    inwards: Ordering,
) -> Option<Bound<AttributeValue>> {
    let is_other = match (one, other) {
        (_, Unbounded) => false,
        (Unbounded, _) => true,
        (Included(old) | Excluded(old), Included(new)) => compare(new, old)? == inwards,
        (Included(old) | Excluded(old), Excluded(new)) => compare(new, old)? != inwards.reverse(),
    };
    Some(if is_other { other } else { one }.clone())
}

/// Orders two keys as DynamoDB does, or returns `None` if their types differ.
fn compare(one: &AttributeValue, other: &AttributeValue) -> Option<Ordering> {
    match (one, other) {
        (AttributeValue::N(one), AttributeValue::N(other)) => {
            Some(one.parse::<BigDecimal>().ok()?.cmp(&other.parse().ok()?))
        }
        _ => (one.is_s() == other.is_s()).then_some(bytes(one)?.cmp(bytes(other)?)),
    }
}

pub(super) fn bytes(key: &AttributeValue) -> Option<&[u8]> {
    key.as_s().map(String::as_bytes).or_else(|key| key.as_b().map(Blob::as_ref)).ok()
}
