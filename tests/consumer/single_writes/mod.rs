//! Effects whose own item tells a copy from a new event, such as `Insert`, `Upsert` and `Change`.

mod changes;
pub(crate) mod existing_items;
mod faults;
mod gaps;
mod random;
mod shared_items;
