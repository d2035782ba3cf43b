//! The quarantine, and what an operator asks of a consumer: dry runs, redrives, discards and restores.

mod dry_run;
mod final_discards;
mod quarantine;
mod redeliveries;
mod restores;
mod undated;
