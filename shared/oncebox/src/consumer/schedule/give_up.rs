//! When a message that could still succeed moves to quarantine.

use std::time::Duration;

use jiff::Timestamp;

use super::gaps::stalled_for;
use super::retry_delay::{JITTER, LONGEST_DELAY, SQS_LIMIT, SQS_MAX_RECEIVES, TAKEOVER_TIME, deliveries};
use super::rounds::is_overdue;
use crate::consumer::groups::BatchEntry;
use crate::effect::Gap;

/// How long a FIFO group that fills its batch waits for an earlier event, which the sweeper may still publish.
const FULL_GROUP_WAIT: Duration = Duration::from_secs(600);
/// How often it is delivered at least, because a single batch can be small by chance.
const FULL_GROUP_DELIVERIES: u32 = 8;

#[derive(Debug, Clone, Copy)]
pub(in crate::consumer) struct RetryLimits {
    /// How long a failing message is retried.
    pub window: Duration,
    /// The queue's `maxReceiveCount`, if the consumer knows it.
    pub max_receive_count: Option<u32>,
    /// How long the queue keeps a message.
    pub queue_retention: Duration,
    /// Whether one FIFO group fills the batch, so that no message behind it can arrive.
    pub is_full_group: bool,
}

impl RetryLimits {
    /// Returns whether a message that has just failed was retried long enough.
    pub(in crate::consumer) fn is_exhausted(self, entry: &BatchEntry<'_>, gap: Option<Gap>, now: Timestamp) -> bool {
        // An event that waits is delivered more often, so its receives can end before the window.
        let last = gap.and(self.max_receive_count);
        let is_last = last.is_some_and(|last| entry.record.receive_count() >= last);
        let stalled = gap.map(|gap| stalled_for(gap, entry.record.queued_for(now), now));
        let blocks_predecessor = self.is_full_group
            && entry.record.receive_count() >= FULL_GROUP_DELIVERIES
            && stalled.is_some_and(|time| time >= FULL_GROUP_WAIT);
        let advances = stalled.is_some_and(|time| time < self.window);
        self.expires_soon(entry, now)
            || is_last
            || blocks_predecessor
            || (!advances && was_retried_for(self.window, entry, now))
    }

    /// Returns whether the retry window has ended for a message whose handler asks for `delay` after each delivery.
    ///
    /// Long delays never reach the number of deliveries that `is_exhausted` demands. So the delays themselves must fill three quarters
    /// of the window. If they fill less, the time has passed while the consumer was paused.
    pub(in crate::consumer) fn has_waited_enough(
        self,
        entry: &BatchEntry<'_>,
        delay: Duration,
        now: Timestamp,
    ) -> bool {
        !entry.is_follower
            && entry.record.retried_for(now) >= self.window
            && delay.min(SQS_LIMIT) * entry.record.receive_count() >= self.window / 4 * 3
    }

    /// Returns whether even a message that advances must leave the queue now.
    pub(in crate::consumer) fn is_last_chance(self, entry: &BatchEntry<'_>, now: Timestamp) -> bool {
        let last = self.max_receive_count.unwrap_or(SQS_MAX_RECEIVES);
        self.expires_soon(entry, now) || entry.record.receive_count() >= last
    }

    /// Before the queue deletes a message, a person must have time to take over.
    fn expires_soon(self, entry: &BatchEntry<'_>, now: Timestamp) -> bool {
        entry.record.queued_for(now) >= self.queue_retention.saturating_sub(TAKEOVER_TIME)
    }

    /// Returns whether a message blocks its FIFO group because it stops the process, so that it must not run again.
    ///
    /// A message that merely fails has left the queue one delay after the window. The next message of the group inherits
    /// the age and the receive count, so only every eighth delivery decides, which leaves it the seven between.
    pub(in crate::consumer) fn stops_process(self, entry: &BatchEntry<'_>, now: Timestamp) -> bool {
        let overdue = self.window.saturating_add(4 * LONGEST_DELAY);
        let count = entry.record.receive_count();
        // A pause adds time, but no deliveries.
        let has_outlasted =
            || is_overdue(count) && was_retried_for(overdue, entry, now) && count >= deliveries(overdue, JITTER / 2.0);
        // After the last delivery, the whole group would move to the dead-letter queue. Slow followers need a few.
        let left = self.max_receive_count.and_then(|max| max.checked_sub(count));
        let is_last = || matches!(left, Some(0 | 4)) && was_retried_for(self.window, entry, now);
        entry.record.fifo_group().is_some() && (has_outlasted() || is_last())
    }
}

fn was_retried_for(time: Duration, entry: &BatchEntry<'_>, now: Timestamp) -> bool {
    // The earlier deliveries of a follower were those of the record before it.
    !entry.is_follower
        && entry.record.retried_for(now) >= time
        // With fewer deliveries, the consumer was paused, or a provider demanded long delays.
        && entry.record.receive_count() >= deliveries(time, 0.0) / 4 * 3
}
