//! A typed model of the deployed system, read from AWS.
//!
//! [`discovery`] finds the functions, from whose settings everything else follows. [`connections`] follows their
//! queues and routes, and [`facts`] adds what only the rules need. Rows of tables, logs and metrics are no part of the model.

pub(crate) mod channels;
pub(crate) mod connections;
pub(crate) mod discovery;
pub(crate) mod facts;
mod other_services;
pub(crate) mod queue;
pub(crate) mod scope;
pub(crate) mod senders;
mod stages;
pub(crate) mod subscriptions;
pub(crate) mod system;
