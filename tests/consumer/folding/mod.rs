//! Events that compete for one item. They wait or share a transaction, and the result is that of one after the other.

mod additions;
mod contention;
mod reads;
mod refusals;
mod slow_readers;
mod sources;
mod true_refusals;
