//! The SDK's writes as the actions that `Effects::write` and `Transaction::write` take.

use aws_sdk_dynamodb::types::{ConditionCheck, Delete, Put, TransactWriteItem, Update};
use oncebox::dynamodb::to_item;
use serde::Serialize;

/// One of the four kinds of action in a transaction.
pub trait SdkWrite {
    /// Returns the action that has only this write.
    fn into_action(self) -> TransactWriteItem;
}

macro_rules! sdk_writes {
    ($($kind:ty => $setter:ident),*) => {$(
        impl SdkWrite for $kind {
            fn into_action(self) -> TransactWriteItem {
                TransactWriteItem::builder().$setter(self).build()
            }
        }
    )*};
}
sdk_writes!(Put => put, Update => update, Delete => delete, ConditionCheck => condition_check);

/// Returns the action of a write.
pub fn sdk_action(write: impl SdkWrite) -> TransactWriteItem {
    write.into_action()
}

/// Returns the SDK's put of a struct, without a condition.
///
/// # Panics
/// Panics if the value is not an item.
pub fn sdk_put(table: &str, value: &impl Serialize) -> TransactWriteItem {
    let item = to_item(value).expect("the value is not an item");
    sdk_action(Put::builder().table_name(table).set_item(Some(item)).build().expect("the put is complete"))
}
