//! Reads the rows of the system's tables: outboxes, inboxes, quarantine and timers.
//!
//! Read the pages of a scan or a query through [`reader`], which paces and retries them. Only [`audit`] and [`timers`] write.

pub(crate) mod audit;
pub(crate) mod entity;
pub(crate) mod entity_types;
pub(crate) mod existing_keys;
pub(crate) mod inbox;
pub(crate) mod kept_events;
pub(crate) mod outbox;
pub(crate) mod outbox_retention;
pub(crate) mod quarantined;
pub(crate) mod reader;
pub(crate) mod scan_filter;
pub(crate) mod timers;
