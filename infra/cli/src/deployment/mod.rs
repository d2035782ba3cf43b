//! A typed model of the deployed system, read from AWS.
//!
//! [`discovery`] finds the functions, from whose settings everything else follows.

pub(crate) mod alarms;
pub(crate) mod channels;
pub(crate) mod connections;
mod denied_topics;
pub(crate) mod discovery;
pub(crate) mod facts;
pub(crate) mod queue;
mod schedules;
pub(crate) mod scope;
pub(crate) mod senders;
mod silence;
mod stages;
pub(crate) mod subscriptions;
pub(crate) mod system;
pub(crate) mod topics;
mod unselected;
