//! Your DynamoDB tables, with plain Rust values.
//!
//! A [`Table`] describes a [`Write`] or a [`List`], and sends nothing itself. Pass a write to `apply` of `Effects` or of a
//! [`Transaction`](crate::outbox::Transaction), and a list to [`Reads`](crate::effect::Reads):
//!
//! ```no_run
//! use oncebox::prelude::*;
//!
//! # #[derive(serde::Deserialize)] struct Line { cents: u64 }
//! // `lines` is env.table("LINES_TABLE", ["order_id", "position"]).guarded_by(&orders, "changes").
//! async fn close(id: &str, reads: Reads, lines: Table, orders: Table) -> Result<Effects, HandlerError> {
//!     let found: Vec<Line> = reads.all(lines.list(id)).await?;
//!     let total: u64 = found.iter().map(|line| line.cents).sum();
//!     Ok(Effects::new().apply(orders.item(id).set("total", total).if_eq("status", "open")))
//! }
//! ```
//!
//! [`Database`] is the client with retries through which the whole crate calls DynamoDB. `Env` creates it for you.

pub(crate) mod attempts;
pub(crate) mod attributes;
mod checksum;
mod client;
mod error;
mod footprint;
pub(crate) mod guard;
mod item_id;
mod layer;
mod limits;
mod numbers;
#[cfg(feature = "consumer")]
mod pace;
#[cfg(feature = "consumer")]
mod planner;
mod retry;
mod schema;
mod shared_reads;
mod store;
mod structs;
mod table;
pub(crate) mod tokens;
mod write_headers;

pub(crate) use attempts::{FailedWrite, SentWrite};
pub use attributes::Item;
pub(crate) use checksum::{Checksum, fnv};
pub use client::DynamoStore;
pub use error::{CancelCode, CancelReason, StoreError, WriteError};
pub(crate) use footprint::Footprint;
pub(crate) use item_id::{Address, ItemId};
pub(crate) use layer::Layer;
pub(crate) use limits::{MAX_ITEM_BYTES, check_size, item_bytes};
#[cfg(feature = "consumer")]
pub(crate) use planner::{
    ConditionalWrite, Coordinator, FIRST_WRITE, INBOX_ROW, LaterRounds, NotCommitted, PendingCommit, Place, Turn,
};
pub use retry::Database;
pub(crate) use shared_reads::sharing_reads;
pub(crate) use store::{DUE_AT, DUE_SHARD, PAGE_SIZE};
pub use store::{Page, Query, Store};
pub(crate) use structs::mismatch;
pub use structs::{NotAnItem, to_item};
pub(crate) use table::{
    Action, Actions, Consequence, INVALID_KEY, INVALID_TOKEN, Intent, ListCheck, Orderings, Outline, Review,
    TOKEN_REFUSAL, Written, check_attribute_name, parses,
};
pub use table::{IntoAttribute, List, ListPage, Table, Write};
#[doc(hidden)]
pub use table::{from_item, refuse_path};
