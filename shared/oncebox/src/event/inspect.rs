//! Finds what the JSON of data no longer shows: NaN and infinity, which become `null`, and sets, which become lists.

use std::any::type_name;
use std::cell::RefCell;

use serde::ser::{self, Serialize, Serializer};

use super::content::next_token;

/// Why data cannot be written as JSON.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Unwritable {
    /// It has the name of the innermost field around the number. The keys of a map are payload.
    #[error("has NaN or infinity in {0:?}, which JSON cannot hold; use an Option or a string")]
    NotFinite(&'static str),
    /// The message of a `Serialize` implementation is dropped, because it can quote the data.
    #[error("cannot be written as JSON")]
    Other,
}

impl ser::Error for Unwritable {
    fn custom<T>(_message: T) -> Self {
        Self::Other
    }
}

/// What stands for the name of a field if the number is in none.
pub(crate) const ROOT: &str = "data";

type Checked<T = ()> = Result<T, Unwritable>;

/// Checks that every number in `data` is finite.
pub(crate) fn check_finite(data: &impl Serialize) -> Checked {
    data.serialize(Search { field: ROOT, lists: None })
}

/// Returns `json`, the JSON of `data`, with the members of each `HashSet` sorted. Returns `None` if `data` has no such set.
pub(super) fn with_sorted_sets(data: &impl Serialize, json: &str) -> Option<String> {
    let lists = RefCell::default();
    data.serialize(Search { field: ROOT, lists: Some(&lists) }).ok()?;
    sort_members(lists.into_inner(), json)
}

fn sort_members(lists: Vec<Option<Vec<String>>>, json: &str) -> Option<String> {
    let mut lists = Some(lists).filter(|lists| lists.iter().any(Option::is_some))?.into_iter();
    let (mut sorted, mut rest) = (json.to_owned(), json);
    while let Some((token, after)) = next_token(rest) {
        rest = after;
        if token == "["
            && let Some(mut members) = lists.next().flatten()
        {
            // A set that has not changed yields its members in the same order again.
            rest = after.strip_prefix(&members.join(","))?;
            members.sort_unstable();
            sorted.replace_range(json.len() - after.len()..json.len() - rest.len(), &members.join(","));
        }
    }
    Some(sorted)
}

/// A serializer that visits every value and writes nothing.
#[derive(Clone, Copy)]
struct Search<'a> {
    field: &'static str,
    /// Gets an entry for each list of the JSON. That of a set has the JSON of its members.
    lists: Option<&'a RefCell<Vec<Option<Vec<String>>>>>,
}

impl Search<'_> {
    fn begin_list(self) -> Self {
        self.lists.inspect(|lists| lists.borrow_mut().push(None));
        self
    }
}

/// Implements the methods for values that contain no floating-point number.
macro_rules! accept {
    ($($method:ident($($argument:ty),*);)*) => {
        $(fn $method(self, $(_: $argument),*) -> Checked { Ok(()) })*
    };
}

/// Implements the methods that begin a list, a map or a struct.
macro_rules! enter {
    ($($method:ident($($argument:ty),*) -> $compound:ident $(, $note:ident)?;)*) => {
        $(
            type $compound = Self;
            fn $method(self, $(_: $argument),*) -> Checked<Self> { Ok(self$(.$note())?) }
        )*
    };
}

impl Serializer for Search<'_> {
    type Ok = ();
    type Error = Unwritable;

    accept! {
        serialize_i8(i8); serialize_i16(i16); serialize_i32(i32); serialize_i64(i64); serialize_i128(i128);
        serialize_u8(u8); serialize_u16(u16); serialize_u32(u32); serialize_u64(u64); serialize_u128(u128);
        serialize_bool(bool); serialize_char(char); serialize_str(&str);
        serialize_none(); serialize_unit(); serialize_unit_struct(&str); serialize_unit_variant(&str, u32, &str);
    }

    enter! {
        serialize_seq(Option<usize>) -> SerializeSeq, begin_list;
        serialize_tuple(usize) -> SerializeTuple, begin_list;
        serialize_tuple_struct(&str, usize) -> SerializeTupleStruct, begin_list;
        serialize_tuple_variant(&str, u32, &str, usize) -> SerializeTupleVariant, begin_list;
        serialize_map(Option<usize>) -> SerializeMap;
        serialize_struct(&str, usize) -> SerializeStruct;
        serialize_struct_variant(&str, u32, &str, usize) -> SerializeStructVariant;
    }

    fn collect_seq<I: IntoIterator<Item: Serialize>>(self, members: I) -> Checked {
        // Serde has no sets, so only the name of the type shows one.
        let is_set = || type_name::<I>().split('<').next().is_some_and(|name| name.ends_with("HashSet"));
        let mut members = members.into_iter();
        let Some(lists) = self.lists.filter(|_| is_set()) else {
            self.begin_list();
            return members.try_for_each(|member| member.serialize(self));
        };
        lists.borrow_mut().push(Some(members.flat_map(|member| serde_json::to_string(&member)).collect()));
        Ok(())
    }

    fn serialize_bytes(self, _: &[u8]) -> Checked {
        self.serialize_seq(None).map(drop)
    }

    fn serialize_f32(self, number: f32) -> Checked {
        self.serialize_f64(number.into())
    }

    fn serialize_f64(self, number: f64) -> Checked {
        if number.is_finite() { Ok(()) } else { Err(Unwritable::NotFinite(self.field)) }
    }

    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Checked {
        value.serialize(self)
    }

    fn serialize_newtype_struct<T: Serialize + ?Sized>(self, _: &str, value: &T) -> Checked {
        value.serialize(self)
    }

    fn serialize_newtype_variant<T: Serialize + ?Sized>(self, _: &str, _: u32, _: &str, value: &T) -> Checked {
        value.serialize(self)
    }
}

/// Implements the traits that receive the parts of a list, a map or a struct.
macro_rules! search_parts {
    ($($compound:ident: $($method:ident($($field:ident)?)),+;)*) => {
        $(impl ser::$compound for Search<'_> {
            type Ok = ();
            type Error = Unwritable;

            $(fn $method<T: Serialize + ?Sized>(&mut self, $($field: &'static str,)? value: &T) -> Checked {
                $(self.field = $field;)?
                value.serialize(*self)
            })+

            fn end(self) -> Checked { Ok(()) }
        })*
    };
}

search_parts! {
    SerializeSeq: serialize_element();
    SerializeTuple: serialize_element();
    SerializeTupleStruct: serialize_field();
    SerializeTupleVariant: serialize_field();
    SerializeMap: serialize_key(), serialize_value();
    SerializeStruct: serialize_field(field);
    SerializeStructVariant: serialize_field(field);
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;

    use super::*;

    #[test]
    fn only_the_set_is_sorted_beside_a_list_with_the_same_text() {
        let set: HashSet<(char, [u8; 1])> = ('a'..='z').map(|name| (name, [1])).collect();
        let (list, mut sorted) = (Vec::from_iter(&set), Vec::from_iter(&set));
        sorted.sort();
        let data = ("[", c"bytes", &list, &set, &list, &set);
        let expected = serde_json::to_string(&("[", c"bytes", &list, &sorted, &list, &sorted)).ok();
        assert_eq!(with_sorted_sets(&data, &serde_json::to_string(&data).unwrap()), expected);
    }
}
