//! The tool in a terminal: arguments, prompts, tables and JSON.

pub(crate) mod args;
mod doctor;
mod erase;
#[cfg(test)]
mod paste_tests;
pub(crate) mod prompt;
mod quarantine;
mod reconcile;
mod replay;
mod restore;
pub(crate) mod screen;
mod status;
mod switch;
mod table;
mod timers;
mod trace;
