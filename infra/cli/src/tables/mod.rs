//! Reads the rows of the system's tables: outboxes, quarantine and timers.
//!
//! Every scan and query goes through [`reader`], which paces and retries its pages.

pub(crate) mod audit;
pub(crate) mod cases;
pub(crate) mod entity;
pub(crate) mod filter;
pub(crate) mod horizon;
pub(crate) mod kept;
pub(crate) mod occupied;
pub(crate) mod outbox;
pub(crate) mod reader;
pub(crate) mod timers;
