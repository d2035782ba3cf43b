//! Converts between Rust values and attributes.

pub(super) mod attribute;
pub(super) mod exact;
mod numbers;
pub(super) mod outline;
pub(super) mod structs;
