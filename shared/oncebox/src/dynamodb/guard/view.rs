//! Asks a type which attributes of an item it reads.

use std::any::type_name;
use std::cell::Cell;
use std::fmt::Display;

use serde::de::{DeserializeOwned, Deserializer, Error, Visitor};

/// The attributes that a handler could see.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("{self:?}")]
pub(crate) enum View {
    /// The name of a struct and its fields, under the names and aliases that serde uses.
    Fields(&'static str, &'static [&'static str]),
    /// Those that the item has, as for a map, a `Value` or a struct with a flattened field.
    All,
}

impl View {
    /// Only whether the item exists.
    pub(crate) const EXISTENCE: Self = Self::Fields("", &[]);

    pub(crate) fn of<T: DeserializeOwned>() -> Self {
        T::deserialize(Question(&Cell::default())).err().unwrap_or(Self::All)
    }

    pub(crate) fn has(self, name: &str) -> bool {
        match self {
            Self::Fields(_, fields) => fields.contains(&name),
            Self::All => true,
        }
    }
}

/// Returns the Rust name of the struct that a type is or wraps, if it has a list of fields.
pub(crate) fn struct_name<T: DeserializeOwned>() -> Option<&'static str> {
    let name = Cell::default();
    _ = T::deserialize(Question(&name));
    name.get()
}

/// A deserializer without data. It fails at the first request, and its error is the answer. It also notes the Rust name of a struct.
struct Question<'a>(&'a Cell<Option<&'static str>>);

impl<'de> Deserializer<'de> for Question<'_> {
    type Error = View;

    fn deserialize_any<V: Visitor<'de>>(self, _: V) -> Result<V::Value, View> {
        Err(View::All)
    }

    fn deserialize_ignored_any<V: Visitor<'de>>(self, _: V) -> Result<V::Value, View> {
        Err(View::EXISTENCE)
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        fields: &'static [&'static str],
        _: V,
    ) -> Result<V::Value, View> {
        self.0.set(Some(type_name::<V::Value>()));
        Err(View::Fields(name, fields))
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(self, _: &'static str, visitor: V) -> Result<V::Value, View> {
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, View> {
        visitor.visit_some(self)
    }

    serde::forward_to_deserialize_any! {
        bool i8 i16 i32 i64 i128 u8 u16 u32 u64 u128 f32 f64 char str string bytes byte_buf unit unit_struct seq tuple
        tuple_struct map enum identifier
    }
}

impl Error for View {
    fn custom<T: Display>(_: T) -> Self {
        Self::All
    }
}

#[cfg(test)]
#[expect(dead_code, reason = "only the names of the fields are used")]
mod tests {
    use serde::Deserialize;

    use super::*;

    #[derive(Deserialize)]
    #[serde(rename_all = "camelCase")]
    struct Order {
        #[serde(alias = "state")]
        order_status: String,
        #[serde(skip)]
        cached: u8,
    }

    #[test]
    fn a_struct_sees_its_fields_also_inside_a_wrapper() {
        #[derive(Deserialize)]
        struct Wrapper(Order);
        for view in [View::of::<Order>(), View::of::<Wrapper>(), View::of::<Box<Option<Order>>>()] {
            assert_eq!(view, View::Fields("Order", &["orderStatus", "state"]));
        }
    }

    #[test]
    fn a_type_without_a_list_of_fields_sees_everything() {
        #[derive(Deserialize)]
        struct Flat {
            #[serde(flatten)]
            order: Order,
        }
        assert_eq!([View::of::<Flat>(), View::of::<serde_json::Value>()], [View::All; 2]);
    }
}
