//! Messages that need a person: list, show, edit, redrive, discard and resolve.

pub(crate) mod act;
pub(crate) mod body;
pub(crate) mod done;
pub(crate) mod edit;
pub(crate) mod filter;
pub(crate) mod final_discard;
pub(crate) mod list;
pub(crate) mod message;
mod order;
mod origin;
pub(crate) mod overtaken;
mod pace;
pub(crate) mod resolve;
mod saved_list;
pub(crate) mod selection;
pub(crate) mod show;
pub(crate) mod targets;
