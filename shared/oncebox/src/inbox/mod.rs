//! The consumer's side: a key that is written in the same transaction as the effect.
//!
//! The consumer engine uses this module for you, so you need [`InboxKey`] only to write your own `TransactWriteItems`.

#[cfg(feature = "operations")]
pub(crate) mod applied;
mod idempotency;
mod key;
mod retention;
mod table;

pub use idempotency::{IdempotencyKey, IdempotentRequest, InvalidIdempotencyKey};
pub(crate) use idempotency::{MAX_RESPONSE, RepeatedRequest};
pub use key::{InboxKey, TransactionFailure};
pub(crate) use retention::days;
pub use retention::{InboxWindowTooShort, Retention};
pub use table::InboxTable;
pub(crate) use table::SORT_KEY_VALUE;

#[doc(hidden)]
#[allow(deprecated)]
pub use crate::deprecated::inbox::*;
