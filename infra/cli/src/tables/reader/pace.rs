//! Spreads the requests of a scan over time, by the read units that they consume.

use std::time::Duration;

use tokio::time::Instant;

/// Throttling halves the pace at most once in this time, because all segments meet it at once.
const REACTION: Duration = Duration::from_secs(1);
/// The lowest share of the full pace, and the share that each page regains.
const STEP: f64 = 1.0 / 64.0;

pub(super) struct Pace {
    units_per_second: f64,
    /// How much of the full pace is left after throttling.
    share: f64,
    slowed_at: Option<Instant>,
    due: Instant,
}

impl Pace {
    pub(super) fn new(units_per_second: usize) -> Self {
        Self { units_per_second: units_per_second as f64, share: 1.0, slowed_at: None, due: Instant::now() }
    }

    /// Returns when the next request may be sent.
    pub(super) fn due(&self) -> Instant {
        self.due
    }

    /// Delays the next request by the units that one has consumed. Idle time earns no burst.
    pub(super) fn charge(&mut self, sent_at: Instant, units: f64) {
        let time = Duration::try_from_secs_f64(units / (self.units_per_second * self.share)).unwrap_or_default();
        self.due = self.due.max(sent_at) + time;
        self.share = (self.share + STEP).min(1.0);
    }

    pub(super) fn slow_down(&mut self) {
        if self.slowed_at.is_none_or(|at| at.elapsed() >= REACTION) {
            (self.share, self.slowed_at) = ((self.share / 2.0).max(STEP), Some(Instant::now()));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the milliseconds by which a full page delays the next one.
    fn delay(pace: &mut Pace) -> u128 {
        let before = pace.due();
        pace.charge(Instant::now(), 256.0);
        (pace.due() - before).as_millis()
    }

    #[tokio::test(start_paused = true)]
    async fn throttling_halves_the_pace_until_pages_succeed_again() {
        let mut pace = Pace::new(1024);
        assert_eq!([delay(&mut pace), delay(&mut pace)], [250, 250]);

        (0..8).for_each(|_| pace.slow_down());
        let delays = Vec::from_iter((0..40).map(|_| delay(&mut pace)));
        assert_eq!([delays[0], delays[39]], [500, 250]);
    }
}
