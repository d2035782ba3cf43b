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

// Each of these imports only from those above it:
// * `store` sends DynamoDB's requests, and knows its errors, limits and keys.
// * `guard` remembers what a run has read, and makes a write depend on that.
// * `database` retries the requests of the store.
// * `table` turns Rust values into writes and lists.

pub(crate) mod database;
pub(crate) mod guard;
pub(crate) mod store;
pub(crate) mod table;

pub use database::Database;
pub use store::{CancelCode, CancelReason, DynamoStore, Item, Page, Query, Store, StoreError, WriteError};
pub use table::{IntoAttribute, List, ListPage, NotAnItem, Rest, Row, Table, Write, to_item};
#[doc(hidden)]
pub use table::{find_unguarded_writer, from_item, refuse_path};
