//! The example system on the emulator, with the compiled functions and the real templates.

mod direct;
mod event_bus;
mod failures;
mod fifo;
mod idempotency;
mod kept_rows;
mod orders;
mod other_languages;
mod readme;
mod startup;
