//! A short checksum of stored values. Receipts keep it, so it must be the same in every release.

use aws_sdk_dynamodb::types::AttributeValue;
use serde::{Deserialize, Serialize};

/// It is computed for every event and compared with one other, so speed matters more than strength.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(crate) struct Checksum(u32);

/// Returns FNV-1a of the bytes.
pub(crate) fn fnv(bytes: impl Iterator<Item = u8>) -> u32 {
    const START: u32 = 0x811C_9DC5;
    const PRIME: u32 = 0x0100_0193;
    bytes.fold(START, |sum, byte| (sum ^ u32::from(byte)).wrapping_mul(PRIME))
}

impl Checksum {
    pub(crate) fn of(bytes: impl AsRef<[u8]>) -> Self {
        Self(fnv(bytes.as_ref().iter().copied()))
    }

    /// Appends a part whose place counts.
    pub(crate) fn then(self, next: Self) -> Self {
        Self(self.mixed() ^ next.0)
    }

    /// Adds a part whose place does not count.
    pub(crate) fn and(self, other: Self) -> Self {
        Self(self.0.wrapping_add(other.mixed()))
    }

    /// Replaces 0, which means "no writes" in the receipts of versions up to 0.1.15.
    pub(crate) fn nonzero(self) -> Self {
        Self(self.0.max(1))
    }

    /// Spreads each bit, so that the differences of two parts do not cancel each other.
    fn mixed(self) -> u32 {
        const ODD: u32 = 0x9E37_79B1;
        let round = |bits: u32| (bits ^ (bits >> 16)).wrapping_mul(ODD);
        round(round(self.0))
    }

    pub(crate) fn of_attributes<'a>(attributes: impl IntoIterator<Item = (&'a String, &'a AttributeValue)>) -> Self {
        attributes.into_iter().map(|(name, value)| Self::of(name).then(Self::of_value(value))).sum()
    }

    pub(crate) fn of_value(value: &AttributeValue) -> Self {
        let (kind, content) = match value {
            AttributeValue::S(text) => (1, Self::of(text)),
            AttributeValue::N(number) => (2, Self::of_number(number)),
            AttributeValue::B(bytes) => (3, Self::of(bytes)),
            AttributeValue::Bool(value) => (4, Self((*value).into())),
            AttributeValue::Ss(texts) => (5, texts.iter().map(Self::of).sum()),
            AttributeValue::Ns(numbers) => (6, numbers.iter().map(|number| Self::of_number(number)).sum()),
            AttributeValue::Bs(blobs) => (7, blobs.iter().map(Self::of).sum()),
            AttributeValue::L(list) => (8, list.iter().map(Self::of_value).fold(Self::default(), Self::then)),
            AttributeValue::M(map) => (9, Self::of_attributes(map)),
            _ => (10, Self::default()),
        };
        content.then(Self(kind))
    }

    /// DynamoDB drops the zeros at the end of a fraction, which the copy of an item in a batch can still have.
    fn of_number(number: &str) -> Self {
        let ends_in_fraction = number.contains('.') && !number.contains(['e', 'E']);
        Self::of(if ends_in_fraction { number.trim_end_matches('0').trim_end_matches('.') } else { number })
    }
}

impl std::iter::Sum for Checksum {
    fn sum<I: Iterator<Item = Self>>(parts: I) -> Self {
        parts.fold(Self::default(), Self::and)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;

    use super::*;
    use crate::dynamodb::store::attributes::number;

    #[test]
    fn a_set_has_no_order_and_a_fraction_no_last_zeros() {
        let set = |members: [&str; 2]| Checksum::of_value(&AttributeValue::Ns(members.map(str::to_owned).into()));
        assert_eq!(set(["1.50", "20.0"]), set(["20", "1.5"]));
        assert_ne!(set(["1", "20"]), set(["1", "2"]));
    }

    #[test]
    fn similar_lists_and_maps_differ() {
        let pairs = (0..2500).map(|at| [at / 50, at % 50].map(number));
        let values = pairs.flat_map(|[a, b]| {
            let list = AttributeValue::L(vec![a.clone(), b.clone()]);
            [list, AttributeValue::M([("a".into(), a), ("b".into(), b)].into())]
        });
        assert_eq!(values.map(|value| Checksum::of_value(&value)).collect::<HashSet<_>>().len(), 5000);
    }
}
