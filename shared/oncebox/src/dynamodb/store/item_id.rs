//! The identity of an item, and whether two values are equal for DynamoDB.

use std::collections::BTreeSet;
use std::fmt::Write;
use std::sync::Arc;

use aws_sdk_dynamodb::types::{AttributeValue, TransactWriteItem};
use bigdecimal::BigDecimal;

use super::Item;

/// Table and key of an item as one text, which is the same however the key was written.
#[derive(Clone, PartialEq, Eq, Hash, derive_more::Debug)]
#[debug("ItemId")]
pub(crate) struct ItemId(Arc<str>);

impl ItemId {
    pub(crate) fn new(table: &str, key: &Item) -> Self {
        let mut attributes: Vec<_> = key.iter().collect();
        attributes.sort_unstable_by_key(|(name, _)| *name);
        let mut text = String::with_capacity(96);
        text.push_str(table);
        for (_, value) in attributes {
            // The length keeps the two keys of an item apart.
            _ = match value {
                AttributeValue::S(value) => write!(text, " S{}:", value.len()).map(|()| text.push_str(value)),
                AttributeValue::N(value) => match value.parse::<BigDecimal>() {
                    Ok(number) => write!(text, " N{}", number.normalized().to_scientific_notation()),
                    Err(_) => write!(text, " N{value}"),
                },
                AttributeValue::B(bytes) => write!(text, " B{}", hex::encode(bytes)),
                _ => write!(text, " ?"),
            };
        }
        Self(text.into())
    }

    pub(crate) fn as_str(&self) -> &str {
        &self.0
    }
}

#[cfg(test)]
thread_local! {
    /// How often [`Address::is_same`] was called.
    pub(crate) static COMPARISONS: std::cell::Cell<usize> = const { std::cell::Cell::new(0) };
}

/// The item that an action names.
#[derive(Clone, Copy)]
pub(crate) struct Address<'a> {
    pub(crate) table: &'a str,
    pub(crate) attributes: &'a Item,
    /// Whether the attributes are exactly the key. The SDK's put has the whole item, and does not say what its key is.
    pub(crate) is_key: bool,
}

impl<'a> Address<'a> {
    pub(crate) fn of(action: &'a TransactWriteItem) -> Option<Self> {
        let key = (action.update.as_ref().map(|update| &update.key))
            .or(action.delete.as_ref().map(|delete| &delete.key))
            .or(action.condition_check.as_ref().map(|check| &check.key));
        let attributes = key.or(action.put.as_ref().map(|put| &put.item))?;
        Some(Self { table: table_of(action)?, attributes, is_key: key.is_some() })
    }

    pub(crate) fn id(self) -> Option<ItemId> {
        self.is_key.then(|| ItemId::new(self.table, self.attributes))
    }

    /// Returns whether the item may be in this table. One of the two can be an ARN, perhaps of another account.
    pub(crate) fn may_be_in(self, table: &str) -> bool {
        table_name(self.table) == table_name(table)
    }

    /// Returns whether both name the same item, unless an ARN belongs to another table with the same name.
    pub(crate) fn may_be_same(self, other: Address<'_>) -> bool {
        self.may_be_in(other.table) && Address { table: other.table, ..self }.is_same(other)
    }

    /// Returns whether both certainly name the same item, for which one of them must be a key.
    pub(crate) fn is_same(self, other: Self) -> bool {
        #[cfg(test)]
        COMPARISONS.set(COMPARISONS.get() + 1);
        let has_key = |one: Self, of: Self| {
            of.is_key && of.attributes.iter().all(|(name, value)| is_equal(one.attributes.get(name), Some(value)))
        };
        self.table == other.table && (has_key(self, other) || has_key(other, self))
    }
}

pub(crate) fn table_of(action: &TransactWriteItem) -> Option<&str> {
    let put = action.put.as_ref().map(|put| &put.table_name);
    let update = action.update.as_ref().map(|update| &update.table_name);
    let delete = action.delete.as_ref().map(|delete| &delete.table_name);
    let check = action.condition_check.as_ref().map(|check| &check.table_name);
    put.or(update).or(delete).or(check).map(String::as_str)
}

/// Returns the name of a table that is given by its name or by its ARN.
pub(crate) fn table_name(table: &str) -> &str {
    table.rsplit_once('/').map_or(table, |(_, name)| name)
}

/// Compares as DynamoDB's `=` does: numbers by their value, and sets in any order. `None` is a missing attribute.
pub(crate) fn is_equal(one: Option<&AttributeValue>, other: Option<&AttributeValue>) -> bool {
    use AttributeValue::{Bs, L, M, N, Ns, Ss};
    fn same_set<'a, T: PartialEq, K: Ord>(one: &'a [T], other: &'a [T], key: impl Fn(&'a T) -> K) -> bool {
        let members = |set: &'a [T]| BTreeSet::from_iter(set.iter().map(&key));
        one == other || one.len() == other.len() && members(one) == members(other)
    }
    fn number(text: &str) -> Result<BigDecimal, &str> {
        text.parse().map_err(|_| text)
    }
    match (one, other) {
        (Some(N(one)), Some(N(other))) => one == other || number(one) == number(other),
        (Some(Ns(one)), Some(Ns(other))) => same_set(one, other, |text| number(text)),
        (Some(Ss(one)), Some(Ss(other))) => same_set(one, other, String::as_str),
        (Some(Bs(one)), Some(Bs(other))) => same_set(one, other, AsRef::<[u8]>::as_ref),
        (Some(L(one)), Some(L(other))) => {
            one.len() == other.len() && one.iter().zip(other).all(|(one, other)| is_equal(Some(one), Some(other)))
        }
        (Some(M(one)), Some(M(other))) => is_same_item(one, other),
        _ => one == other,
    }
}

/// Compares two items or maps as DynamoDB's `=` does.
pub(crate) fn is_same_item(one: &Item, other: &Item) -> bool {
    /// Searching so many names takes less time than hashing one.
    const FEW: usize = 8;
    let find = |name: &String| match other.len() {
        ..=FEW => other.iter().find(|(other, _)| *other == name).map(|(_, value)| value),
        _ => other.get(name),
    };
    one.len() == other.len() && one.iter().all(|(name, value)| is_equal(Some(value), find(name)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::dynamodb::store::attributes::{number, strings};

    #[test]
    fn an_item_has_one_id_however_its_key_is_written() {
        let id = |table, n: &str| ItemId::new(table, &[("n".to_owned(), number(n))].into());
        assert_eq!(id("carts", "10"), id("carts", "1.0e1"));
        assert_ne!(id("carts", "10"), id("arn:aws:dynamodb:eu-west-1:000000000000:table/carts", "10"));
        assert_ne!(id("carts", "10"), id("carts", "1"));
        let pair = |pk, sk| ItemId::new("app", &strings([("pk", pk), ("sk", sk)]));
        assert_ne!(pair("a S1:b", "c"), pair("a", "b S1:c"));
    }

    #[test]
    fn sets_have_no_order_but_lists_have() {
        let nested = |set: [&str; 2]| AttributeValue::L(vec![AttributeValue::Ns(set.map(str::to_owned).into())]);
        assert!(is_equal(Some(&nested(["1", "2.0"])), Some(&nested(["2", "1"]))));
        let list = |values: [u8; 2]| AttributeValue::L(values.map(number).into());
        assert!(!is_equal(Some(&list([1, 2])), Some(&list([2, 1]))));
        assert!(!is_equal(Some(&AttributeValue::Null(true)), None));
    }
}
