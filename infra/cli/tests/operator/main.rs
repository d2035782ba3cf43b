//! The compiled tool on the example system, which the emulator runs.
//!
//! The tests have several threads. Running the tool blocks one, and another must notice that the emulator closes a connection.

#![allow(clippy::unwrap_used, clippy::indexing_slicing, clippy::panic, reason = "a test fails by panicking")]

mod abandoned_calls;
mod advice;
mod calls;
mod caps;
mod denied_topics;
mod discards;
mod discovery;
mod doctor;
mod doubts;
mod erase;
mod existing_system;
mod fifo;
mod final_discard;
mod growth;
mod incidents;
mod invocations;
mod layout;
mod misplaced;
mod mistyped;
mod overtaken;
mod page;
#[allow(dead_code, unreachable_pub, reason = "it includes a sample of the manual")]
mod pending_payments;
mod provider_reasons;
mod quarantine;
mod reconcile;
mod repairs;
mod replay;
mod restore;
mod restored_again;
mod restored_discards;
mod routes;
mod scale;
mod scans;
mod services;
mod setup;
mod several_events;
mod sign_in;
mod stages;
mod status;
mod support;
mod tabs;
mod timers;
mod trace;
mod unproven;
mod unpublished;
mod unrecorded;
