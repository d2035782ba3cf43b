//! What the tool can do. Each command returns a [`Report`](report::Report), and prints nothing.

pub(crate) mod doctor;
pub(crate) mod erase;
pub(crate) mod events;
pub(crate) mod operator;
mod overtaking;
pub(crate) mod quarantine;
pub(crate) mod reconcile;
pub(crate) mod repair;
pub(crate) mod replay;
pub(crate) mod report;
pub(crate) mod restore;
pub(crate) mod status;
pub(crate) mod switch;
pub(crate) mod timers;
pub(crate) mod trace;
