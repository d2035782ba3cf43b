//! Reading JSON that other systems wrote.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::fmt;
use std::marker::PhantomData;

use serde::de::value::MapAccessDeserializer;
use serde::de::{IgnoredAny, MapAccess, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer};
use serde_json::value::RawValue;

/// Reads `T` from a JSON object, and rejects a list of the fields' values, which a derived `Deserialize` also accepts.
pub(crate) fn object<'a, T: Deserialize<'a>>(json: &'a str) -> Result<T, serde_json::Error> {
    struct Object<T>(PhantomData<T>);

    impl<'a, T: Deserialize<'a>> Visitor<'a> for Object<T> {
        type Value = T;

        fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            f.write_str("a JSON object")
        }

        fn visit_map<A: MapAccess<'a>>(self, fields: A) -> Result<T, A::Error> {
            T::deserialize(MapAccessDeserializer::new(fields))
        }
    }

    let mut json = serde_json::Deserializer::from_str(json);
    let value = json.deserialize_map(Object(PhantomData))?;
    json.end()?;
    Ok(value)
}

/// Returns the members of a JSON object. Any other text has none.
pub(crate) fn members(json: &str) -> BTreeMap<String, &RawValue> {
    serde_json::from_str(json).unwrap_or_default()
}

/// A string, borrowed if the JSON has no escapes.
#[derive(Debug, Deserialize)]
#[serde(transparent)]
pub(crate) struct Text<'a>(#[serde(borrow)] pub(crate) Cow<'a, str>);

/// Returns the string, or `None` if the value has another type or is not valid Unicode.
pub(crate) fn text(value: &RawValue) -> Option<Cow<'_, str>> {
    let json = value.get();
    let quoted = json.strip_prefix('"').and_then(|json| json.strip_suffix('"'));
    // Most strings have no escapes, and are valid as they are.
    let plain = quoted.filter(|text| !text.contains('\\')).map(Cow::Borrowed);
    plain.or_else(|| serde_json::from_str(json).ok().map(|Text(text)| text))
}

/// A type that is read field by field.
pub(crate) trait FromFields<'a>: Default {
    /// Reads the value of the field `name` from `fields`, or returns `false` without reading if the type has no such
    /// field.
    fn read_field<A: MapAccess<'a>>(&mut self, name: &str, fields: &mut A) -> Result<bool, A::Error>;

    /// Returns the value of a field that is a string.
    fn from_text(_text: Cow<'a, str>) -> Self {
        Self::default()
    }
}

impl<'a> FromFields<'a> for Option<Cow<'a, str>> {
    fn read_field<A: MapAccess<'a>>(&mut self, _name: &str, _fields: &mut A) -> Result<bool, A::Error> {
        Ok(false)
    }

    fn from_text(text: Cow<'a, str>) -> Self {
        Some(text)
    }
}

/// Reads a string, or `None` if the value has another type.
pub(crate) fn next_text<'a, A: MapAccess<'a>>(fields: &mut A) -> Result<Option<Cow<'a, str>>, A::Error> {
    let Lenient(text) = fields.next_value()?;
    Ok(text)
}

/// An object in which a field with an unexpected type costs only that field. A value that is not an object becomes
/// `T::default()`.
#[derive(Debug)]
pub(crate) struct Lenient<T>(pub(crate) T);

impl<'a, T: FromFields<'a>> Deserialize<'a> for Lenient<T> {
    fn deserialize<D: Deserializer<'a>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(LenientVisitor(PhantomData)).map(Self)
    }
}

struct LenientVisitor<T>(PhantomData<T>);

impl<'a, T: FromFields<'a>> Visitor<'a> for LenientVisitor<T> {
    type Value = T;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("any JSON value")
    }

    fn visit_map<A: MapAccess<'a>>(self, mut fields: A) -> Result<T, A::Error> {
        let mut value = T::default();
        while let Some(Text(name)) = fields.next_key()? {
            if !value.read_field(&name, &mut fields)? {
                fields.next_value::<IgnoredAny>()?;
            }
        }
        Ok(value)
    }

    fn visit_seq<A: SeqAccess<'a>>(self, mut items: A) -> Result<T, A::Error> {
        while items.next_element::<IgnoredAny>()?.is_some() {}
        Ok(T::default())
    }

    fn visit_unit<E>(self) -> Result<T, E> {
        Ok(T::default())
    }

    fn visit_bool<E>(self, _value: bool) -> Result<T, E> {
        Ok(T::default())
    }

    fn visit_u64<E>(self, _value: u64) -> Result<T, E> {
        Ok(T::default())
    }

    fn visit_i64<E>(self, _value: i64) -> Result<T, E> {
        Ok(T::default())
    }

    fn visit_f64<E>(self, _value: f64) -> Result<T, E> {
        Ok(T::default())
    }

    fn visit_str<E>(self, value: &str) -> Result<T, E> {
        Ok(T::from_text(Cow::Owned(value.to_owned())))
    }

    fn visit_borrowed_str<E>(self, value: &'a str) -> Result<T, E> {
        Ok(T::from_text(Cow::Borrowed(value)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Debug, Default, Deserialize)]
    #[serde(default)]
    struct Read<'a> {
        #[serde(borrow)]
        one: Option<&'a RawValue>,
    }

    #[test]
    fn only_objects_are_accepted() {
        let read: Read<'_> = object(r#" {"one": [1.50] , "other": null} "#).unwrap();
        assert_eq!(read.one.map(RawValue::get), Some("[1.50]"));
        assert!(object::<Read<'_>>("{}").unwrap().one.is_none());
        for other in ["[]", "[1]", " [[]]", "null", "1", "\"one\"", "", "{", "{}{}"] {
            assert!(object::<Read<'_>>(other).is_err(), "{other}");
        }
        let error = object::<Read<'_>>("not json").unwrap_err();
        assert_eq!((error.line(), error.column()), (1, 2));
    }
}
