//! What a scenario under load receives and returns.

use std::sync::Arc;

use crate::plan::{Capacity, Fault, Plan};
use crate::world::World;

/// How long a backlog lasts at least, so that its start and its end count for little.
pub(super) const BACKLOG_SECONDS: u64 = 20;

/// How large a run is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Size {
    Full,
    /// The same load for a shorter time.
    Short,
    /// As short, with ten times the load and the instances.
    Tenfold,
}

impl Size {
    pub(super) fn scale(self) -> u64 {
        if self == Self::Tenfold { 10 } else { 1 }
    }

    pub(super) fn length(self, full: u64, short: u64) -> u64 {
        if self == Self::Full { full } else { short }
    }
}

#[derive(Debug)]
pub(super) struct Measurement {
    pub(super) figure: f64,
    /// The library's requests to DynamoDB, SQS and SNS.
    pub(super) calls_per_event: f64,
    /// Events that had no effect in the end, or two, or one out of order.
    pub(super) errors: usize,
}

/// Creates a world without orders, whose events the scenario sends itself.
pub(super) fn world(capacity: Capacity, faults: Vec<Fault>) -> Arc<World> {
    Arc::new(World::new(Plan { capacity: Some(capacity), faults, ..Plan::default() }, None, false))
}

pub(super) fn ratio(one: u64, other: u64) -> f64 {
    one as f64 / other as f64
}
