//! Invokes deployed consumers, for what only their code knows or can do.
//!
//! [`dry_run`] asks what they would do with events. Its requests also carry final discards and redos, which write.
//! [`invoker`] limits the invocations that run at a time.

pub(crate) mod answer;
pub(crate) mod crash;
pub(crate) mod dry_run;
pub(crate) mod handled_types;
pub(crate) mod invoker;
