//! Asks a value for what its attribute no longer shows: which Rust type it was, and which fields it has skipped.

use std::any::type_name;
use std::fmt::Error;

use serde::ser::{Impossible, Serialize, SerializeStruct, Serializer};

/// What a value is, inside of any wrappers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Outline {
    /// A struct without a flattened field.
    Struct {
        /// The fields that `skip_serializing_if` has left out.
        skipped: Vec<&'static str>,
        /// The other fields that are an `Option`.
        optional: Vec<&'static str>,
    },
    /// A variant of an enum without data.
    Variant,
    /// Something that is stored as a string, and the name of its type.
    Text(&'static str),
    /// A value of the SDK.
    Attribute,
    /// Anything else.
    Other,
}

impl Outline {
    pub(crate) fn of<T: Serialize + ?Sized>(value: &T) -> Self {
        value.serialize(Question(type_name::<T>())).unwrap_or(Self::Other)
    }

    /// Returns whether the value is a string in Rust too.
    pub(in crate::dynamodb::table) fn is_string(&self) -> bool {
        let is_string =
            |word: &str| matches!(word, "str" | "Value") || word.ends_with("String") || word.ends_with("Str");
        matches!(self, Self::Text(name) if name.split(|char: char| !char.is_alphanumeric()).any(is_string))
    }
}

/// A serializer that writes nothing, and looks at no field. It has the name of the value's type.
struct Question(&'static str);

/// Implements the methods for the values that are [`Outline::Other`].
macro_rules! others {
    ($($method:ident($($argument:ty),*) $(-> $compound:ident)?;)*) => {$(
        $(type $compound = Impossible<Outline, Error>;)?
        fn $method(self, $(_: $argument),*) -> Result<others!(@ok $($compound)?), Error> { Err(Error) }
    )*};
    (@ok) => { Outline };
    (@ok $compound:ident) => { Self::$compound };
}

impl Serializer for Question {
    type Ok = Outline;
    type Error = Error;
    type SerializeStruct = Outline;

    others! {
        serialize_i8(i8); serialize_i16(i16); serialize_i32(i32); serialize_i64(i64); serialize_f32(f32);
        serialize_u8(u8); serialize_u16(u16); serialize_u32(u32); serialize_u64(u64); serialize_f64(f64);
        serialize_bool(bool); serialize_char(char); serialize_bytes(&[u8]);
        serialize_none(); serialize_unit(); serialize_unit_struct(&str);
        serialize_seq(Option<usize>) -> SerializeSeq;
        serialize_tuple(usize) -> SerializeTuple;
        serialize_tuple_struct(&str, usize) -> SerializeTupleStruct;
        serialize_tuple_variant(&str, u32, &str, usize) -> SerializeTupleVariant;
        serialize_map(Option<usize>) -> SerializeMap;
        serialize_struct_variant(&str, u32, &str, usize) -> SerializeStructVariant;
    }

    fn serialize_struct(self, _: &'static str, _: usize) -> Result<Outline, Error> {
        Ok(Outline::Struct { skipped: Vec::new(), optional: Vec::new() })
    }

    fn serialize_unit_variant(self, _: &str, _: u32, _: &str) -> Result<Outline, Error> {
        Ok(Outline::Variant)
    }

    fn serialize_str(self, _: &str) -> Result<Outline, Error> {
        Ok(Outline::Text(self.0))
    }

    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Result<Outline, Error> {
        Ok(Outline::of(value))
    }

    fn serialize_newtype_struct<T: Serialize + ?Sized>(self, _: &str, value: &T) -> Result<Outline, Error> {
        Ok(Outline::of(value))
    }

    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        self,
        _: &str,
        _: u32,
        _: &str,
        _: &T,
    ) -> Result<Outline, Error> {
        Err(Error)
    }
}

impl SerializeStruct for Outline {
    type Ok = Self;
    type Error = Error;

    fn serialize_field<T: Serialize + ?Sized>(&mut self, name: &'static str, _: &T) -> Result<(), Error> {
        if let Self::Struct { optional, .. } = self {
            optional.extend(type_name::<T>().starts_with("core::option::Option<").then_some(name));
        }
        Ok(())
    }

    fn skip_field(&mut self, name: &'static str) -> Result<(), Error> {
        if let Self::Struct { skipped, .. } = self {
            skipped.push(name);
        }
        Ok(())
    }

    fn end(self) -> Result<Self, Error> {
        Ok(self)
    }
}
