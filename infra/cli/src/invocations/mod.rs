//! Invokes deployed consumers, to learn what only their code knows.
//!
//! [`dry_run`] asks what they would do with events, and [`invoker`] limits the invocations that run at a time.

pub(crate) mod answer;
pub(crate) mod crash;
pub(crate) mod dry_run;
pub(crate) mod handled_types;
pub(crate) mod invoker;
