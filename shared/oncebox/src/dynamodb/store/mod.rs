//! DynamoDB itself: the [`Store`] that sends its requests, and its errors, limits, keys and expressions.
//!
//! Guards, tables and the planner build on this module, and it knows none of them. Users find its public names in
//! [`dynamodb`](crate::dynamodb).

pub(crate) mod attempts;
pub(crate) mod attributes;
mod checksum;
mod client;
mod conditional;
mod error;
mod footprint;
mod interface;
pub(crate) mod item_id;
pub(crate) mod layer;
pub(crate) mod limits;
mod nulls;
pub(crate) mod place;
pub(crate) mod schema;
mod shared_reads;
pub(crate) mod tokens;
mod write_headers;

pub(crate) use attempts::{FailedWrite, SentWrite};
pub use attributes::Item;
pub(crate) use checksum::{Checksum, fnv};
pub use client::DynamoStore;
pub(crate) use conditional::ConditionalWrite;
pub(crate) use error::CONFLICT;
pub use error::{CancelCode, CancelReason, StoreError, WriteError};
pub(crate) use footprint::Footprint;
pub(crate) use interface::{DUE_AT, DUE_SHARD, PAGE_SIZE};
pub use interface::{Page, Query, Store};
pub(crate) use item_id::{Address, ItemId};
pub(crate) use layer::Layer;
pub(crate) use limits::{MAX_ITEM_BYTES, check_size, item_bytes};
pub(crate) use shared_reads::sharing_reads;
