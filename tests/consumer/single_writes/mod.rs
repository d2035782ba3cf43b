//! Effects whose own item tells a copy from a new event, such as `Create`, `Change` and `Project`.

mod changes;
pub(crate) mod existing_items;
mod faults;
mod gaps;
mod random;
mod shared_items;
