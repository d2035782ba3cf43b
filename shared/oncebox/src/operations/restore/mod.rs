//! Redoes the writes that a restore has lost, in the order in which they were committed.
//!
//! This is `oncebox replay --restore` without AWS, so that the simulation runs it too. It is not a stable interface.
//!
//! Only the inbox rows keep the progress, so the procedure can stop anywhere and start again. They also show which events have
//! written to the restored tables, so an event that one of these has overtaken waits, whatever has made it late.
//!
//! A waiting event needs no row in quarantine, because its inbox row stays lost until it is finished. The operator's
//! decision is part of the invocation, so it needs no table and no permission. The tool refuses a restored inbox
//! instead of reading two tables, because the old one can stay the inbox.
//!
//! A redo that would emit other data waits, because other services rely on the first data. A redo that only stores
//! other values is listed, because a handler that stores the system's time would otherwise need a decision for every
//! event.
//!
//! `procedure.rs` has the steps, and `pass.rs` walks through the events. `waiting.rs` decides which wait for which, and
//! `neighbours.rs` corrects their order. `swaps.rs` knows when that is no longer possible. `losses.rs` finds what no redo brings
//! back, and `doubts.rs` what a redo has changed. `timing.rs` defines neighbours and rivals. `marked.rs` shows
//! whether a function has had the span without the restored tables.

mod collisions;
mod doubts;
mod losses;
mod lost;
mod marked;
mod neighbours;
mod pass;
mod procedure;
mod replaced;
mod resent;
mod skips;
mod swaps;
mod timing;
mod unknown_order;
mod waiting;

pub use crate::consumer::redo::{Answer, Answers, Request};
pub use crate::engine::{Decision, Wait};
pub use crate::inbox::spans::Spans;
pub use doubts::Doubt;
pub use losses::{LostWrite, UnmatchedRows};
pub use lost::Lost;
pub use marked::{MarkedTables, marked_request};
pub use procedure::{Consumers, Found, Restore};
pub use resent::Resent;
