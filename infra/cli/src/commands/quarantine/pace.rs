//! Sends or removes several messages at a time, and limits how many a second.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::FutureExt;
use futures::stream::{FuturesUnordered, StreamExt};
use tokio::time::{Interval, MissedTickBehavior};

use super::done::{Done, Outcome};
use crate::failure::Failure;
use crate::progress::{self, Interruption};
use crate::tables::quarantined::Case;

/// Messages that are sent at the same time.
pub(super) const CONCURRENT_ACTIONS: usize = 8;

/// Runs an action for `rate` messages a second, until all have their outcome in `done` or the user interrupts.
pub(super) async fn run_each<F: Future<Output = Outcome>>(
    cases: impl Iterator<Item = Result<Case, Failure>>,
    rate: u32,
    done: &mut Done,
    action: impl Fn(Case) -> F,
) -> Result<(), Failure> {
    let progress = progress::working(done.open());
    let mut pace = Pace::new(rate);
    let (mut running, mut busy) = (FuturesUnordered::new(), BTreeSet::<String>::new());
    let interruption = Interruption::watch();
    for case in cases {
        let case = case?;
        // Messages of a FIFO queue are sent in order.
        let limit = if case.is_fifo { 1 } else { CONCURRENT_ACTIONS };
        loop {
            // Copies of an event take turns, so that the last one knows that it is the last.
            let is_free = running.len() < limit && !busy.contains(&case.pk);
            tokio::select! {
                () = pace.turn(), if is_free => break,
                Some((pk, outcome)) = running.next() => {
                    busy.remove::<String>(&pk);
                    pace.note(&outcome);
                    progress.inc(1);
                    done.add(outcome);
                }
            }
        }
        if interruption.is_requested() {
            done.is_interrupted = true;
            break;
        }
        let pk = case.pk.clone();
        busy.insert(pk.clone());
        running.push(action(case).map(|outcome| (pk, outcome)));
    }
    while let Some((_, outcome)) = running.next().await {
        progress.inc(1);
        done.add(outcome);
    }
    progress.finish_and_clear();
    Ok(())
}

struct Pace {
    interval: Interval,
    unused_turns: usize,
}

impl Pace {
    fn new(per_second: u32) -> Self {
        let mut interval = tokio::time::interval(Duration::from_secs(1) / per_second);
        // Otherwise, a burst would follow a long run of finished messages.
        interval.set_missed_tick_behavior(MissedTickBehavior::Skip);
        Self { interval, unused_turns: 0 }
    }

    /// Waits until the next message can start.
    async fn turn(&mut self) {
        if self.unused_turns > 0 {
            self.unused_turns -= 1;
        } else {
            self.interval.tick().await;
        }
    }

    /// Passes the turn of a message that an earlier run has finished to the next one.
    fn note(&mut self, outcome: &Outcome) {
        self.unused_turns += usize::from(matches!(outcome, Outcome::Skipped));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn finished_messages_cause_neither_a_pause_nor_a_burst() {
        let (mut pace, start) = (Pace::new(1), tokio::time::Instant::now());
        for (outcome, seconds) in [(Outcome::Skipped, 10), (Outcome::Done, 107)] {
            for _ in 0..100 {
                pace.turn().await;
                tokio::time::sleep(Duration::from_millis(100)).await;
                pace.note(&outcome);
            }
            assert!((seconds..seconds + 3).contains(&start.elapsed().as_secs()), "{:?}", start.elapsed());
        }
    }
}
