//! The rows by which a consumer recognises an event that it has already applied.
//!
//! A consumer writes an inbox row in the same transaction as the event's effect, and keeps it for the [inbox window](Retention).
//! The setting `INBOX_TABLE` is all that most consumers need. To keep the rows in a table of your own, name its attributes:
//!
//! ```no_run
//! use oncebox::inbox::InboxTable;
//! use oncebox::prelude::*;
//!
//! # #[derive(serde::Serialize, serde::Deserialize)] struct OrderPlaced { order_id: String, sku: String, quantity: u32 }
//! # oncebox::event!(OrderPlaced = "OrderPlaced", aggregate "Order", id order_id);
//! # async fn count(_: Message<OrderPlaced>) -> Result<Effects, HandlerError> { Ok(Effects::new()) }
//! pub fn sales(env: &Env) -> impl Function {
//!     let inbox = InboxTable::new(env.setting::<String>("INBOX_TABLE")).keys("PK", "SK").ttl("ttl");
//!     env.consumer("sales", ()).inbox_in(inbox).on(count)
//! }
//! ```
//!
//! [`IdempotentRequest`] gives a producer without a router the same protection against repeated requests. You need [`InboxKey`]
//! only to send your own `TransactWriteItems`.

#[cfg(feature = "consumer")]
mod age;
pub(crate) mod format1;
mod idempotency;
mod key;
mod layout;
mod receipt;
mod retention;
pub(crate) mod row;
mod secret_search;
pub(crate) mod secrets;
pub(crate) mod spans;
mod table;

#[cfg(feature = "consumer")]
pub(crate) use age::{RaisedWindow, remembered_days, row_lifetime, too_old};
pub(crate) use idempotency::{
    Credentials, MAX_ROUTER_RESPONSE, RepeatedRequest, RequestHashes, Storage, StoredResponse,
};
pub use idempotency::{IdempotencyKey, IdempotentRequest, InvalidIdempotencyKey};
pub use key::{InboxKey, TransactionFailure};
pub use layout::InboxLayout;
pub(crate) use layout::make_plain;
pub(crate) use receipt::{CallReceipt, Difference, LostCommit, Receipt, Redone, Written, checksum};
pub(crate) use retention::{DEFAULT_WINDOW_DAYS, days};
pub use retention::{InboxWindowTooShort, Retention};
#[cfg(feature = "router")]
pub(crate) use secret_search::{may_have_secret, names_secret};
pub(crate) use spans::{Loss, whole_seconds};
pub use table::InboxTable;

/// Returns what is wrong with the name of a consumer or an API.
///
/// The name is part of partition keys, in which `#` separates it from the event.
pub(crate) fn name_problem(name: &str) -> Option<&'static str> {
    if name.is_empty() {
        Some("is empty")
    } else if name.contains('#') {
        Some("contains '#', which separates it from the event in stored keys")
    } else if name.len() > 255 {
        Some("is longer than 255 bytes")
    } else if name.chars().any(char::is_control) {
        Some("contains a control character")
    } else {
        None
    }
}
