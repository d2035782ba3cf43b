//! Timers: `schedule` writes the `row` in which an event waits, `relay/firing.rs` moves that event to the outbox, and the `fired` row
//! stays until a consumer has claimed the event.

#[cfg(feature = "consumer")]
pub(super) mod chain;
pub(super) mod countdown;
pub(crate) mod fired;
pub(crate) mod row;
mod schedule;
#[cfg(feature = "relay")]
pub(crate) mod turns;
