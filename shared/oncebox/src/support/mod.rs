//! Small helpers that every other module can use.

pub(crate) mod error;
#[cfg(feature = "fault-injection")]
pub mod fault;
#[cfg(not(feature = "fault-injection"))]
pub(crate) mod fault;
pub(crate) mod json;
pub(crate) mod mistakes;
pub(crate) mod scoped;
pub(crate) mod sdk;
pub(crate) mod sync;
