//! Effects whose own item tells a copy from a new event.
//!
//! [`existing_items`] has the cases of `Insert` and `Upsert`, and [`changes`] those of `Change`.

mod changes;
pub(crate) mod existing_items;
mod faults;
mod gaps;
mod shared_items;
mod slow_random;
