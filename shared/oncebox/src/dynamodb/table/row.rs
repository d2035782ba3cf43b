//! What [`Table::put`](super::Table::put) takes, and how a put finds the read of its type.

use std::any::type_name;
use std::sync::Arc;

use aws_sdk_dynamodb::types::AttributeValue;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::value::attribute::{IntoAttribute, from_item, parses};
use super::value::rest::{self, Marked};
use crate::dynamodb::guard::{Sighting, struct_name};
use crate::dynamodb::store::Item;

/// The beginnings of the names of types that only wrap another one.
const WRAPPERS: [&str; 6] = [
    "alloc::boxed::Box<",
    "alloc::sync::Arc<",
    "alloc::rc::Rc<",
    "alloc::borrow::Cow<'_, ",
    "alloc::borrow::Cow<",
    "core::option::Option<",
];

/// A whole item that can be both read and written: a type with `Serialize` and `Deserialize`, a reference to it, or the SDK's item.
///
/// `M` is inferred. It keeps the implementations apart.
#[diagnostic::on_unimplemented(
    message = "`put` needs a type that it can read too, but `{Self}` lacks `Serialize` or `DeserializeOwned`",
    note = "derive `Deserialize` for it, so that `put` can write only what has changed",
    note = "`insert` and `replace` need only `Serialize`, but `replace` erases every other attribute of the item"
)]
pub trait Row<M> {
    /// Converts the value.
    #[doc(hidden)]
    fn to_row(&self) -> (Result<AttributeValue, String>, RowType);
}

/// The Rust type of a put.
#[derive(Clone)]
pub struct RowType {
    pub(super) name: fn() -> &'static str,
    /// Reads an item into the type, and returns what that writes.
    pub(super) reread: fn(&Item) -> Option<Item>,
    /// The value of the put, if it has a struct with a `Rest` that was parsed from JSON.
    pub(super) with_json: Option<Arc<Marked>>,
}

impl<T: Serialize + DeserializeOwned> Row<()> for T {
    fn to_row(&self) -> (Result<AttributeValue, String>, RowType) {
        let reread = |item: &Item| match from_item::<T>(item).ok()?.into_attribute() {
            Ok(AttributeValue::M(item)) => Some(item),
            _ => None,
        };
        let (item, marked) = rest::with_marks(|| self.into_attribute());
        let with_json = marked.filter(Marked::has_struct_from_json).map(Arc::new);
        (item, RowType { name: name_of::<T>, reread, with_json })
    }
}

impl<M, T: Row<M>> Row<(M,)> for &T {
    fn to_row(&self) -> (Result<AttributeValue, String>, RowType) {
        T::to_row(self)
    }
}

impl<M, T: Row<M>> Row<(M,)> for &mut T {
    fn to_row(&self) -> (Result<AttributeValue, String>, RowType) {
        T::to_row(self)
    }
}

impl Row<AttributeValue> for Item {
    fn to_row(&self) -> (Result<AttributeValue, String>, RowType) {
        (self.clone().into_attribute(), RowType::OF_SDK)
    }
}

impl Row<AttributeValue> for AttributeValue {
    fn to_row(&self) -> (Result<AttributeValue, String>, RowType) {
        (self.clone().into_attribute(), RowType::OF_SDK)
    }
}

impl RowType {
    const OF_SDK: Self = Self { name: type_name::<Item>, reread: |item| Some(item.clone()), with_json: None };
}

impl Sighting {
    /// Notes that the code gets the item as a `T`.
    pub(crate) fn read_as<T: DeserializeOwned>(self) -> Self {
        Self { type_name: name_of::<T>, parses: Some(parses::<T>), ..self }
    }
}

/// Returns the Rust name of a type, without its wrappers.
fn name_of<T: DeserializeOwned>() -> &'static str {
    if let Some(name) = struct_name::<T>() {
        return name;
    }
    let unwrap = |name: &&'static str| WRAPPERS.iter().find_map(|start| name.strip_prefix(start)?.strip_suffix('>'));
    std::iter::successors(Some(type_name::<T>()), unwrap).last().unwrap_or_default()
}
