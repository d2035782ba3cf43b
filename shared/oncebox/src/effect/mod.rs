//! The effects of an event: writes that the consumer commits exactly once.
//!
//! A handler reads with [`Reads`], and returns its writes, events and timers as [`Effects`]:
//!
//! ```no_run
//! use std::time::Duration;
//!
//! use oncebox::prelude::*;
//!
//! # #[derive(serde::Serialize, serde::Deserialize)] struct OrderPlaced { order_id: String, sku: String, quantity: u32 }
//! # oncebox::event!(OrderPlaced = "OrderPlaced", aggregate "Order", id order_id);
//! # #[derive(serde::Serialize, serde::Deserialize)] struct HoldEnded { order_id: String }
//! # oncebox::event!(HoldEnded = "HoldEnded", aggregate "Order", id order_id);
//! async fn hold(order: Message<OrderPlaced>, stock: Table) -> Result<Effects, HandlerError> {
//!     let take = stock.item(&order.sku).subtract("available", order.quantity).leaving_at_least(0);
//!     let ended = HoldEnded { order_id: order.order_id.clone() };
//!     Ok(Effects::new()
//!         .apply_or(take, OnConditionFailed::Permanent("the article is sold out".into()))
//!         .schedule("unpaid", Duration::from_secs(15 * 60), ended))
//! }
//! ```
//!
//! # Effects on a single item
//! [`Effects`] is right for every handler, because one transaction with the inbox key makes anything idempotent. The other
//! effects write a single item, which remembers the event too. They need no inbox, but write its row if the consumer has
//! one. See [`remember_in_items_only`](crate::consumer::Builder::remember_in_items_only) for what the row protects against.
//!
//! | The effect of an event is | Return | An older event that arrives late | Remembered for |
//! |---|---|---|---|
//! | anything, such as changes of several items | [`Effects`] | up to the handler | the inbox window |
//! | a change of one existing item | [`Change::once`] | is applied | the inbox window |
//! | one new item whose key follows from the event | [`Insert::once`] | is inserted | the life of the item |
//! | the complete new state of one item, with a version | [`Upsert::if_newer`] | is stale | the life of the item |
//! | a change of one item, with a sequence without gaps | [`Upsert::next`] | cannot happen: the newer one waits | the life of the item |
//!
//! If the event has no inbox row, the existing item decides:
//!
//! | The item has | [`Insert::once`] | [`Upsert::if_newer`] | [`Upsert::next`] |
//! |---|---|---|---|
//! | this event | duplicate | duplicate | duplicate |
//! | this event's id with other content | permanent error | permanent error | permanent error |
//! | this event from a consumer that wrote something else | permanent error | permanent error | permanent error |
//! | a newer version | | stale | stale |
//! | the same version from another event | | permanent error | permanent error |
//! | an older version | | applied | applied if it is the previous one, otherwise retried |
//! | no version | | applied | applied if the sequence is 1, otherwise retried |
//! | a version, but no event id, unless the handler [names the attribute](Upsert::version_attribute) | | permanent error | permanent error |
//! | been inserted by another event or another writer | permanent error | | |
//!
//! [`Change::once`] recognises this event too, but not that another event has its id. If the item does not exist, the
//! message is retried.

#[cfg(feature = "consumer")]
mod applied_ids;
#[cfg(feature = "consumer")]
mod change;
#[cfg(feature = "consumer")]
mod conditional;
pub(crate) mod due;
#[cfg(feature = "consumer")]
mod effects;
pub(crate) mod error;
#[cfg(feature = "consumer")]
mod insert;
#[cfg(feature = "consumer")]
mod item_update;
mod lists;
mod outgoing;
mod reads;
#[cfg(feature = "consumer")]
mod upsert;
#[cfg(feature = "consumer")]
mod versioned;

#[cfg(feature = "consumer")]
pub(crate) use applied_ids::{AppliedIds, MeasuredItems};
#[cfg(feature = "consumer")]
pub use change::Change;
#[cfg(feature = "consumer")]
pub(crate) use change::ChangeOnce;
#[cfg(all(test, feature = "consumer"))]
pub(crate) use conditional::samples;
#[cfg(feature = "consumer")]
pub(crate) use conditional::{ConditionalEffect, Existing, Gap, WriteKind, Writer};
#[cfg(feature = "consumer")]
pub use effects::{Effects, OnConditionFailed};
#[cfg(feature = "consumer")]
pub use insert::Insert;
#[cfg(feature = "router")]
pub(crate) use lists::in_route;
pub(crate) use outgoing::{Outgoing, TimerChange, TimerKey};
pub use reads::Reads;
pub(crate) use reads::get_without_run;
#[cfg(feature = "consumer")]
pub use upsert::{Upsert, UpsertNext};

/// Returns whether an attribute is a marker of oncebox that depends on the time of its write.
#[cfg(feature = "consumer")]
pub(crate) fn is_dated_marker(name: &str) -> bool {
    name.starts_with(applied_ids::PREFIX)
        || [versioned::EVENT_ADVANCED_AT, conditional::EVENT_RESTORE_SPAN].contains(&name)
}
