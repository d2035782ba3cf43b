//! Events, and the CloudEvents envelope in which they travel.
//!
//! [`event!`](crate::event!) makes a struct an [`Event`]. A producer emits the struct, or an [`Emit`] that adds options. A
//! handler receives it as a [`Message`], which also has the event's id, time and extensions:
//!
//! ```no_run
//! use oncebox::prelude::*;
//!
//! #[derive(serde::Serialize, serde::Deserialize)]
//! struct OrderPlaced {
//!     order_id: String,
//! }
//! oncebox::event!(OrderPlaced = "OrderPlaced", aggregate "Order", id order_id);
//!
//! fn announce(order: &OrderPlaced) -> Transaction {
//!     Transaction::new().emit(Emit::new(order).extension("tenant", "acme"))
//! }
//!
//! async fn record(order: Message<OrderPlaced>, orders: Table) -> Result<Effects, HandlerError> {
//!     Ok(Effects::new().apply(orders.item(&order.order_id).set("tenant", order.extension("tenant"))))
//! }
//! ```

mod attributes;
pub(crate) mod body;
mod content;
mod define;
mod emit;
mod envelope;
pub(crate) mod extensions;
pub(crate) mod identity;
pub(crate) mod inspect;
pub(crate) mod lenient;
mod members;
mod message;
#[cfg(any(feature = "consumer", feature = "relay"))]
pub(crate) mod order;
mod origin;
#[cfg(feature = "opentelemetry")]
mod otel;
mod sameness;
pub(crate) mod shape;
mod trace;

pub(crate) use attributes::parse_attributes;
pub use attributes::{MessageAttribute, MessageAttributes};
#[cfg(feature = "aws")]
pub(crate) use content::json_hash;
pub use define::Event;
pub use emit::Emit;
pub use envelope::{Cause, Envelope, Malformed};
pub use extensions::Extensions;
pub(crate) use identity::{bounded_key, escape_hash_sign, sha256_hex, short_hash, visible_ascii_or_hash};
pub use message::Message;
pub(crate) use origin::{BusCopy, Origin};
pub(crate) use sameness::is_other_content;
pub use trace::TraceContext;
