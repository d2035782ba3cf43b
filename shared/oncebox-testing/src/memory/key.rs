//! The values of keys, in the order in which DynamoDB sorts them.

use aws_sdk_dynamodb::types::AttributeValue;
use bigdecimal::BigDecimal;

use super::rejection::Rejection;
use super::value::number;

/// Bytes of a partition key and of a sort key, from "Partition keys and sort keys" in the DynamoDB quotas.
pub(super) const MAX_KEY_BYTES: [usize; 2] = [2048, 1024];

/// The values of the partition key and of the sort key.
pub(super) type Key = (KeyValue, Option<KeyValue>);

#[derive(Debug, Clone, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(super) enum KeyValue {
    Number(BigDecimal),
    Text(String),
    Binary(Vec<u8>),
}

impl KeyValue {
    /// Returns `None` if a key cannot have this type.
    pub(super) fn new(value: &AttributeValue) -> Option<Self> {
        match value {
            AttributeValue::S(text) => Some(Self::Text(text.clone())),
            AttributeValue::N(text) => number(text).ok().map(Self::Number),
            AttributeValue::B(bytes) => Some(Self::Binary(bytes.as_ref().to_vec())),
            _ => None,
        }
    }

    /// Reads the value with which a test looks for an item. A string is converted to the type of `like`, a key of the
    /// table. A list of numbers is binary, because serde writes `Vec<u8>` that way.
    pub(super) fn lookup(value: &AttributeValue, like: Option<&Self>) -> Option<Self> {
        match (value, like) {
            (AttributeValue::S(text), Some(Self::Number(_))) => number(text).ok().map(Self::Number),
            (AttributeValue::S(text), Some(Self::Binary(_))) => Some(Self::Binary(text.clone().into_bytes())),
            (AttributeValue::L(bytes), _) => {
                bytes.iter().map(|byte| byte.as_n().ok()?.parse().ok()).collect::<Option<_>>().map(Self::Binary)
            }
            _ => Self::new(value),
        }
    }

    /// Returns the bytes of a string or of binary. A number counts as one, because it is never empty or too long.
    pub(super) fn len(&self) -> usize {
        match self {
            Self::Number(_) => 1,
            Self::Text(text) => text.len(),
            Self::Binary(bytes) => bytes.len(),
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.len() == 0
    }
}

pub(super) fn check_length((partition, sort): &Key) -> Result<(), Rejection> {
    if std::iter::once(partition).chain(sort).zip(MAX_KEY_BYTES).any(|(value, max_bytes)| value.len() > max_bytes) {
        return Err(Rejection::invalid("a key attribute is too long"));
    }
    Ok(())
}

pub(super) fn have_same_types(one: &Key, other: &Key) -> bool {
    let types =
        |(partition, sort): &Key| (std::mem::discriminant(partition), sort.as_ref().map(std::mem::discriminant));
    types(one) == types(other)
}
