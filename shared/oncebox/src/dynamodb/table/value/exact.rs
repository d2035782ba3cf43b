//! Reads an item as `serde_dynamo` does, but gives a decimal type the digits of a number.
//!
//! A decimal type asks for any value, and would get an `f64`, in which even 0.1 is rounded. Other types that ask for any
//! value need a number, so only the name of the type tells them apart.

use std::any::type_name;
use std::collections::hash_map;
use std::fmt;

use aws_sdk_dynamodb::types::AttributeValue;
use bigdecimal::BigDecimal;
use serde::de::value::{BorrowedStrDeserializer, MapAccessDeserializer, SeqDeserializer};
use serde::de::{DeserializeOwned, DeserializeSeed, Deserializer, IntoDeserializer, MapAccess, Visitor};
use serde_dynamo::Error;

use crate::dynamodb::guard::UnknownVariants;
use crate::dynamodb::store::Item;

/// What a type that asks for any value gets for a number with more digits than an `f64` has.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(in crate::dynamodb::table) enum Long {
    Number,
    Digits,
    /// A string that is no number, to find out whether the type parses it.
    OtherText,
}

/// What holds for a whole item.
#[derive(Clone, Copy)]
struct Mode<'a> {
    long: Long,
    variants: Option<&'a UnknownVariants>,
}

/// Returns whether a number has more digits than a 64-bit integer or an `f64` can hold.
pub(in crate::dynamodb::table) fn is_long(text: &str) -> bool {
    let is_rounded = |float: f64| float.to_string().parse::<BigDecimal>().ok() != text.parse().ok();
    text.len() > f64::DIGITS as usize
        && text.parse::<i64>().is_err()
        && text.parse::<u64>().is_err()
        && text.parse().is_ok_and(is_rounded)
}

pub(in crate::dynamodb::table) fn from_item<T: DeserializeOwned>(
    item: &Item,
    long: Long,
    variants: Option<&UnknownVariants>,
) -> Result<T, Error> {
    T::deserialize(Exact(Part::Map(item), Mode { long, variants }))
}

/// Borrows the item, because a copy of a large one costs more than its parse.
struct Exact<'a>(Part<'a>, Mode<'a>);

#[derive(Clone, Copy)]
enum Part<'a> {
    Map(&'a Item),
    /// A member of a set of numbers.
    Number(&'a String),
    Other(&'a AttributeValue),
}

impl<'a> Exact<'a> {
    fn new(value: &'a AttributeValue, mode: Mode<'a>) -> Self {
        Self(value.as_m().map_or(Part::Other(value), Part::Map), mode)
    }
}

fn plain(value: AttributeValue) -> serde_dynamo::Deserializer {
    serde_dynamo::Deserializer::from_attribute_value(value.into())
}

fn list<'de, V: Visitor<'de>>(values: &'de [AttributeValue], mode: Mode<'de>, visitor: V) -> Result<V::Value, Error> {
    visitor.visit_seq(SeqDeserializer::new(values.iter().map(|value| Exact::new(value, mode))))
}

fn is_json(target: &str) -> bool {
    [type_name::<serde_json::Value>(), type_name::<serde_json::Number>()].contains(&target)
}

/// Lets `serde_json` parse a number for one of its own types, which keep all digits with its feature `arbitrary_precision`.
fn json_number<'de, V: Visitor<'de>>(text: &str, visitor: V) -> Result<V::Value, Error> {
    text.parse()
        .and_then(|number: serde_json::Number| number.deserialize_any(visitor))
        .map_err(serde::de::Error::custom)
}

/// Implements methods that give a long number in the form that `$form` returns.
macro_rules! methods {
    ($form:expr => $($method:ident($($name:ident: $type:ty),*))*) => {$(
        fn $method<V: Visitor<'de>>(self, $($name: $type,)* visitor: V) -> Result<V::Value, Error> {
            let (Self(part, mode), target) = (self, type_name::<V::Value>());
            let form: fn(Long) -> Long = $form;
            let value = match part {
                Part::Map(members) => return visitor.visit_map(MapMembers::new(members, mode)),
                Part::Other(AttributeValue::L(values)) => return list(values, mode, visitor),
                Part::Other(AttributeValue::Ns(texts)) => {
                    return visitor.visit_seq(SeqDeserializer::new(texts.iter().map(|text| Self(Part::Number(text), mode))));
                }
                Part::Number(text) => &AttributeValue::N(text.clone()),
                Part::Other(value) => value,
            };
            match value {
                AttributeValue::N(text) if target.contains("Decimal") => visitor.visit_string(text.clone()),
                AttributeValue::N(text) if is_json(target) && is_long(text) => json_number(text, visitor),
                AttributeValue::N(text) => match form(mode.long) {
                    Long::Digits if is_long(text) => visitor.visit_string(text.clone()),
                    Long::OtherText if is_long(text) => visitor.visit_str("?"),
                    _ => plain(value.clone()).$method($($name,)* visitor),
                },
                // JSON has no bytes, so each member becomes a list of numbers.
                AttributeValue::Bs(all) if is_json(target) => {
                    visitor.visit_seq(SeqDeserializer::new(all.iter().map(|bytes| bytes.as_ref().to_vec())))
                }
                other => plain(other.clone()).$method($($name,)* visitor),
            }
        }
    )*};
}

/// Implements the methods for the integers that `serde_dynamo` lacks.
macro_rules! large_integers {
    ($($method:ident => $visit:ident)*) => {$(
        fn $method<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
            match self.0 {
                Part::Number(text) | Part::Other(AttributeValue::N(text) | AttributeValue::S(text)) => {
                    visitor.$visit(text.parse().map_err(serde::de::Error::custom)?)
                }
                _ => self.deserialize_any(visitor),
            }
        }
    )*};
}

impl<'de> Deserializer<'de> for Exact<'de> {
    type Error = Error;

    large_integers! { deserialize_i128 => visit_i128 deserialize_u128 => visit_u128 }

    methods! { |long| long => deserialize_any() }

    methods! { |_| Long::Digits => deserialize_str() deserialize_string() deserialize_bytes() deserialize_byte_buf() }

    methods! {
        |_| Long::Number =>
        deserialize_char() deserialize_identifier()
        deserialize_i8() deserialize_i16() deserialize_i32() deserialize_i64()
        deserialize_u8() deserialize_u16() deserialize_u32() deserialize_u64() deserialize_f32() deserialize_f64()
        deserialize_unit()
        deserialize_seq() deserialize_map() deserialize_tuple(length: usize) deserialize_unit_struct(name: &'static str)
        deserialize_tuple_struct(name: &'static str, length: usize)
        deserialize_struct(name: &'static str, fields: &'static [&'static str])
    }

    fn deserialize_bool<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        match self.0 {
            // Older mappers of Java and .NET store a boolean as a number.
            Part::Other(AttributeValue::N(text)) if matches!(text.as_str(), "0" | "1") => {
                visitor.visit_bool(text == "1")
            }
            _ => self.deserialize_any(visitor),
        }
    }

    fn deserialize_ignored_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_unit()
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        if matches!(self.0, Part::Other(AttributeValue::Null(true))) {
            visitor.visit_none()
        } else {
            visitor.visit_some(self)
        }
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(self, _: &'static str, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        name: &'static str,
        variants: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        // Serde requires the variant with `other` to be the last one.
        if let (Part::Other(AttributeValue::S(stored)), Some(unknown), Some(last)) =
            (self.0, self.1.variants, variants.last())
            && !variants.contains(&stored.as_str())
        {
            unknown.borrow_mut().insert((stored.clone(), (*last).to_owned()));
        }
        match self.0 {
            Part::Map(members) if members.len() == 1 => {
                visitor.visit_enum(MapAccessDeserializer::new(MapMembers::new(members, self.1)))
            }
            Part::Map(members) => plain(AttributeValue::M(members.clone())).deserialize_enum(name, variants, visitor),
            Part::Number(text) => plain(AttributeValue::N(text.clone())).deserialize_enum(name, variants, visitor),
            Part::Other(value) => plain(value.clone()).deserialize_enum(name, variants, visitor),
        }
    }
}

impl<'de> IntoDeserializer<'de, Error> for Exact<'de> {
    type Deserializer = Self;

    fn into_deserializer(self) -> Self {
        self
    }
}

struct MapMembers<'a> {
    rest: hash_map::Iter<'a, String, AttributeValue>,
    value: &'a AttributeValue,
    mode: Mode<'a>,
}

impl<'a> MapMembers<'a> {
    fn new(members: &'a Item, mode: Mode<'a>) -> Self {
        Self { rest: members.iter(), value: &AttributeValue::Null(true), mode }
    }
}

impl<'de> MapAccess<'de> for MapMembers<'de> {
    type Error = Error;

    fn next_key_seed<K: DeserializeSeed<'de>>(&mut self, seed: K) -> Result<Option<K::Value>, Error> {
        let Some((key, value)) = self.rest.next() else { return Ok(None) };
        self.value = value;
        // Neither the derived name of a struct's field nor serde's buffer needs a map. A `Rest` needs the borrowed name.
        let target = type_name::<K::Value>().trim_end_matches("<'_>");
        if target.ends_with("::__Field") || target.starts_with("serde") && target.ends_with("Content") {
            return seed.deserialize(BorrowedStrDeserializer::new(key)).map(Some);
        }
        // `serde_dynamo` parses a key that is a number only as part of a map.
        plain(AttributeValue::M([(key.clone(), AttributeValue::Null(true))].into())).deserialize_map(FirstKey(seed))
    }

    fn next_value_seed<V: DeserializeSeed<'de>>(&mut self, seed: V) -> Result<V::Value, Error> {
        seed.deserialize(Exact::new(self.value, self.mode))
    }
}

struct FirstKey<K>(K);

impl<'de, K: DeserializeSeed<'de>> Visitor<'de> for FirstKey<K> {
    type Value = Option<K::Value>;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("a map")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Self::Value, A::Error> {
        map.next_key_seed(self.0)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};

    use serde::{Deserialize, Serialize};
    use serde_json::{Value, json};

    use super::super::attribute::from_item;
    use super::*;
    use crate::dynamodb::store::attributes::number;
    use crate::dynamodb::table::to_item;

    /// Takes strings and floats, as `bigdecimal` does.
    #[derive(Debug, PartialEq)]
    struct Decimal(String);

    impl<'de> Deserialize<'de> for Decimal {
        fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
            deserializer.deserialize_any(Self(String::new()))
        }
    }

    impl Visitor<'_> for Decimal {
        type Value = Self;

        fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
            formatter.write_str("a decimal")
        }

        fn visit_str<E>(self, text: &str) -> Result<Self, E> {
            Ok(Self(text.to_owned()))
        }

        fn visit_f64<E>(self, value: f64) -> Result<Self, E> {
            Ok(Self(format!("{value:.30}")))
        }
    }

    #[test]
    fn a_decimal_type_gets_the_digits_whatever_else_the_item_has() {
        #[derive(Deserialize)]
        struct Account {
            short: Option<Decimal>,
            long: Decimal,
            rate: f64,
            any: Value,
        }
        let long = "12345678901234567.891";
        let item = [("short", "0.1"), ("long", long), ("rate", long), ("any", "0.5")];
        let account: Account = from_item(&item.map(|(name, text)| (name.to_owned(), number(text))).into()).unwrap();
        assert_eq!((account.short, account.long), (Some(Decimal("0.1".into())), Decimal(long.into())));
        assert_eq!((Ok(account.rate), account.any), (long.parse(), json!(0.5)));
    }

    #[test]
    fn other_types_are_read_as_they_were_written() {
        #[derive(Debug, PartialEq, Serialize, Deserialize)]
        enum Kind {
            Unit,
            New(u8),
            Pair(u8, char),
            Named { rate: f32 },
        }
        #[derive(Debug, PartialEq, Serialize, Deserialize)]
        struct Id(String);
        #[derive(Debug, PartialEq, Serialize, Deserialize)]
        struct All {
            id: Id,
            kinds: Vec<Kind>,
            by_number: BTreeMap<i32, (bool, Option<u8>, ())>,
            #[serde(with = "serde_dynamo::number_set")]
            set: BTreeSet<u8>,
            #[serde(flatten)]
            rest: BTreeMap<String, f64>,
        }
        let all = All {
            id: Id("a".into()),
            kinds: vec![Kind::Unit, Kind::New(1), Kind::Pair(2, 'x'), Kind::Named { rate: 0.1 }],
            by_number: [(-1, (true, None, ())), (2, (false, Some(3), ()))].into(),
            set: [1, 2].into(),
            rest: [("more".into(), 0.1)].into(),
        };
        assert_eq!(from_item(&to_item(&all).unwrap()), Ok(all));
    }
}
