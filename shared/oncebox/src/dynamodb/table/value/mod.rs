//! Converts between Rust values and attributes.

pub(super) mod attribute;
pub(super) mod exact;
mod numbers;
pub(super) mod outline;
pub(super) mod rest;
pub(super) mod structs;
