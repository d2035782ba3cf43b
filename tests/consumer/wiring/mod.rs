//! How a user's `main` builds and starts a function: settings, services, and the user's own types.

pub(crate) mod entry;
mod own_errors;
pub(crate) mod service;
mod startup;
