//! The quarantine, and what an operator asks of a consumer: dry runs, discards and restores.
//!
//! The redrive itself is tested in `tests/relay/redrive.rs`.

mod dry_run;
mod final_discards;
mod quarantine;
mod redeliveries;
mod restores;
mod undated;
