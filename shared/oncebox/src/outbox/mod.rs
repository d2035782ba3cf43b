//! The producer's side: your writes and their events in one transaction.
//!
//! An [`Outbox`] commits a [`Transaction`], so an event exists if and only if its data does. The relay then publishes the event
//! to its [`Routes`]. This is a producer without HTTP:
//!
//! ```no_run
//! use oncebox::prelude::*;
//!
//! # #[derive(serde::Serialize, serde::Deserialize)] struct OrderPlaced { order_id: String, sku: String, quantity: u32 }
//! # oncebox::event!(OrderPlaced = "OrderPlaced", aggregate "Order", id order_id);
//! async fn place(order: OrderPlaced, outbox: Outbox, orders: Table) -> Result<(), Error> {
//!     // The insert fails if the id is taken, so a retry writes nothing.
//!     outbox.commit(Transaction::new().apply(orders.insert(&order)).emit(order).safe_to_repeat()).await?;
//!     Ok(())
//! }
//!
//! pub fn place_order(env: &Env) -> impl Function {
//!     env.producer(env.table("ORDERS_TABLE", ["order_id"]), place)
//! }
//! ```
//!
//! If the transaction depends on an item, read the item in [`Outbox::run`]. A route of an HTTP API passes its transaction to
//! [`Commit::run`](crate::Commit::run) instead.

#[expect(clippy::module_inception, reason = "the outbox itself")]
mod outbox;

mod commit;
mod config;
mod decide;
mod destination;
mod escape;
mod format;
pub(crate) mod head;
mod once;
mod outgoing;
mod repeated;
mod restored;
mod routes;
mod routes_json;
mod row;
pub(crate) mod timer;
mod transaction;
pub(crate) mod unkeyed;

pub use crate::effect::due::Due;
pub use commit::{CommitError, Committed};
pub use config::Config;
pub(crate) use decide::NotDecided;
#[cfg(all(feature = "aws", feature = "relay"))]
pub(crate) use destination::Service;
pub use destination::{Destination, InvalidRoutes};
#[cfg(all(feature = "aws", feature = "relay"))]
pub(crate) use escape::escaped_for_sns;
pub(crate) use format::FormatTooOld;
pub use format::{Format, UnknownFormat};
pub(crate) use head::{Head, Heads};
pub use outbox::Outbox;
pub(crate) use outbox::{DIRECT_TIME, DirectPublisher};
pub(crate) use outgoing::{Added, NotAdded};
pub use routes::Routes;
pub(crate) use row::{Row, names};
#[cfg(feature = "consumer")]
pub(crate) use timer::chain::continue_chain;
pub(crate) use timer::countdown::Countdowns;
pub use transaction::Transaction;
