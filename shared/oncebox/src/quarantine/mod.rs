//! Messages that cannot be processed, kept with everything an operator needs.
//!
//! A [`QuarantinedMessage`] has the body, the error and a [`Reason`]. It never expires, and stays until an operator redrives or
//! discards it with the command `oncebox quarantine`. A handler sends its event there with a permanent error:
//!
//! ```no_run
//! use oncebox::prelude::*;
//!
//! # #[derive(serde::Serialize, serde::Deserialize)] struct OrderPlaced { order_id: String, sku: String, quantity: u32 }
//! # oncebox::event!(OrderPlaced = "OrderPlaced", aggregate "Order", id order_id);
//! async fn check(order: Message<OrderPlaced>) -> Result<Effects, HandlerError> {
//!     if order.quantity == 0 {
//!         return Err(HandlerError::permanent("the quantity is zero"));
//!     }
//!     Ok(Effects::new())
//! }
//! ```

pub(crate) mod age;
#[cfg(feature = "consumer")]
pub(crate) mod final_discard;
mod message;
mod message_row;
pub(crate) mod table;

pub(crate) use message::{Age, SEVERAL_EVENTS};
pub use message::{QuarantinedMessage, Reason};
pub(crate) use message_row::{MessageRow, StoredProgress};
pub(crate) use table::truncate;
