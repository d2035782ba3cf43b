//! Events that compete for one item. They wait or share a transaction, and the result is that of one after the other.
//!
//! [`additions`] also has subtractions and floors. [`refusals`] tests which verdict a refused event gets, and [`true_refusals`]
//! that no event is refused without cause.

mod additions;
mod contention;
mod reads;
mod refusals;
mod slow_readers;
mod sources;
mod true_refusals;
