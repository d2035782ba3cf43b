//! The names of the first release, 0d5e804, so that its programs still compile.
//!
//! Each file has what the module of that name has lost, and that module re-exports it. Everything here forwards to
//! today's code, inherits this module's deprecation, and is hidden from the documentation. Settings of removed
//! mechanisms are accepted and have no effect. `docs/appendix/old-upgrades.md` lists them, and the names that cannot exist.

#![deprecated(note = "a name of the first release; docs/appendix/old-upgrades.md has its replacement")]
#![allow(deprecated, missing_docs, reason = "these names use each other, and only their replacements are documented")]

/// Defines the module `names`, with the attributes of a table.
macro_rules! names {
    ($($name:ident = $value:literal),* $(,)?) => {
        pub mod names {
            $(pub const $name: &str = $value;)*
        }
    };
}

#[cfg(feature = "aws")]
pub(crate) mod aws;
#[cfg(feature = "consumer")]
mod builder;
mod config;
#[cfg(feature = "consumer")]
pub(crate) mod consumer;
#[cfg(feature = "consumer")]
pub(crate) mod effect;
pub(crate) mod event;
#[cfg(feature = "consumer")]
mod handler;
pub(crate) mod inbox;
pub(crate) mod outbox;
pub(crate) mod quarantine;
#[cfg(feature = "relay")]
pub(crate) mod relay;
#[cfg(feature = "http")]
pub mod remote;
#[cfg(feature = "relay")]
mod replay;
pub mod retry;
pub mod store;
pub(crate) mod telemetry;
pub(crate) mod time;
