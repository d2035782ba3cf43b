//! Which destinations are down, and how long the others wait for them.
//!
//! A destination that accepts nothing is *down*. It gets a single row as a *probe*, and the other rows only if it accepts
//! that one.
//!
//! The relay receives its next batch only after it has responded, so the time that it waits for one destination is lost for
//! all. Once another destination is finished, a request to a standard destination therefore ends with its *patience*, and
//! the sweeper publishes its rows. After a failed probe, the destination pauses for much longer than the probe took.
//!
//! A probe in the background would need no pause, but Lambda freezes it between invocations.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use jiff::Timestamp;
use tokio::time::Instant;

use crate::outbox::Destination;
use crate::support::sync::lock;
use crate::telemetry::Metrics;

/// The patience with a destination that is not down. It includes the time for a new connection.
const PATIENCE: Duration = Duration::from_secs(1);
/// The patience of a relay that is behind the stream, perhaps because a destination crawls.
const PATIENCE_BEHIND: Duration = Duration::from_millis(200);
/// A relay is behind if even the newest row of its batch is this old.
const BEHIND_AFTER: Duration = Duration::from_secs(5);
/// The patience with the first probe. It doubles up to [`PATIENCE`], so that a distant destination recovers too.
const FIRST_PROBE_PATIENCE: Duration = Duration::from_millis(50);
/// How many times longer than a failed probe the pause after it is, so that probes take 2 % of the relay's time.
const PAUSE_FACTOR: u32 = 50;
/// How much time of a sweep a destination can use without accepting anything.
const MAX_LOST_TIME: Duration = Duration::from_secs(2);

/// What the destinations did in an invocation. The pages of a sweep share it.
#[derive(Debug, Default)]
pub(crate) struct Health {
    totals: Mutex<BTreeMap<Destination, Totals>>,
    /// Only the relay has them, because only it can leave rows to the sweeper.
    outages: Option<Outages>,
    patience: Duration,
}

/// The standard destinations that are down, which the relay remembers between invocations.
#[derive(Debug, Clone, Default)]
pub(super) struct Outages(Arc<Mutex<BTreeMap<Destination, Outage>>>);

#[derive(Debug, Clone, Copy)]
struct Outage {
    probe_at: Instant,
    patience: Duration,
}

/// How rows are sent to a destination now.
#[derive(Debug, Clone, Copy)]
pub(super) struct Approach {
    pub(super) starts_with_probe: bool,
    /// The patience with the probe and with other requests, or `None` if only their timeout ends them.
    pub(super) probe_patience: Option<Duration>,
    pub(super) patience: Option<Duration>,
}

/// What a destination did with some rows.
#[derive(Debug, Default)]
pub(super) struct Counts {
    pub(super) requests: usize,
    pub(super) accepted: usize,
    pub(super) rejected: usize,
    pub(super) failed: usize,
    /// Whether it is not called again in this invocation, because waiting for it delays the others.
    pub(super) is_unresponsive: bool,
}

#[derive(Debug, Default)]
struct Totals {
    counts: Counts,
    is_down: bool,
    lost_time: Duration,
}

impl Health {
    /// `lag` is the age of the newest row of the batch.
    pub(super) fn of_relay(outages: &Outages, lag: Duration) -> Self {
        let patience = if lag < BEHIND_AFTER { PATIENCE } else { PATIENCE_BEHIND };
        Self { outages: Some(outages.clone()), patience, ..Self::default() }
    }

    /// Returns how to send rows to a destination, or `None` if it is not called now. It pauses only for the sake of others.
    pub(super) fn approach(&self, destination: &Destination, has_others: bool) -> Option<Approach> {
        let outage = self.outage(destination);
        let is_paused = has_others && outage.is_some_and(|outage| Instant::now() < outage.probe_at);
        let is_unresponsive = lock(&self.totals).get(destination).is_some_and(|totals| totals.counts.is_unresponsive);
        (!is_paused && !is_unresponsive).then(|| Approach {
            starts_with_probe: self.is_down(destination),
            probe_patience: outage.map(|outage| outage.patience),
            patience: self.outages_for(destination).filter(|_| has_others).map(|_| self.patience),
        })
    }

    pub(super) fn is_down(&self, destination: &Destination) -> bool {
        self.outage(destination).is_some() || lock(&self.totals).get(destination).is_some_and(|totals| totals.is_down)
    }

    /// Records what a destination did in `time`.
    pub(super) fn record(&self, destination: &Destination, counts: &Counts, time: Duration) {
        if counts.requests == 0 {
            return;
        }
        let is_down = counts.is_unresponsive || (counts.failed > 0 && counts.accepted == 0);
        if let Some(outages) = self.outages_for(destination) {
            outages.record(destination, is_down, time);
        }
        let mut totals = lock(&self.totals);
        let totals = totals.entry(destination.clone()).or_default();
        totals.is_down = is_down;
        totals.lost_time += if is_down { time } else { Duration::ZERO };
        totals.counts.requests += counts.requests;
        totals.counts.accepted += counts.accepted;
        totals.counts.rejected += counts.rejected;
        totals.counts.failed += counts.failed;
        totals.counts.is_unresponsive |= counts.is_unresponsive || totals.lost_time > MAX_LOST_TIME;
    }

    pub(super) fn requests(&self) -> usize {
        lock(&self.totals).values().map(|totals| totals.counts.requests).sum()
    }

    pub(super) fn emit_metrics(&self, now: Timestamp) {
        for (destination, Totals { counts, .. }) in lock(&self.totals).iter() {
            let mut metrics = Metrics::new("destination done", "destination", destination.address());
            metrics.count("PublishRequests", counts.requests);
            metrics.count("Accepted", counts.accepted);
            metrics.count("Rejected", counts.rejected);
            metrics.count("NotAccepted", counts.failed);
            metrics.emit(now);
        }
    }

    /// The relay always waits for a FIFO destination, because later rows must not overtake.
    fn outages_for(&self, destination: &Destination) -> Option<&Outages> {
        self.outages.as_ref().filter(|_| !destination.is_fifo())
    }

    fn outage(&self, destination: &Destination) -> Option<Outage> {
        lock(&self.outages_for(destination)?.0).get(destination).copied()
    }
}

impl Outages {
    fn record(&self, destination: &Destination, is_down: bool, time: Duration) {
        let mut outages = lock(&self.0);
        let (pause, patience) = match outages.remove(destination) {
            _ if !is_down => return,
            // A single failure can be a lost connection.
            None => (Duration::ZERO, FIRST_PROBE_PATIENCE),
            Some(Outage { patience, .. }) => (time.min(patience) * PAUSE_FACTOR, (patience * 2).min(PATIENCE)),
        };
        outages.insert(destination.clone(), Outage { probe_at: Instant::now() + pause, patience });
    }
}
