//! The deadline of an invocation, and the clock and the ids that tests replace.
//!
//! Handlers take the time from [`Message::now`](crate::event::Message::now), and routes from `Commit::now`. You need a
//! [`Deadline`] only to pass a batch to a consumer or a relay yourself:
//!
//! ```
//! use std::time::Duration;
//!
//! let deadline = oncebox::time::Deadline::after(jiff::Timestamp::now(), Duration::from_secs(30));
//! ```

use std::fmt::Debug;
use std::time::Duration;

use jiff::Timestamp;
use uuid::Uuid;

/// Returns the current time.
pub trait Clock: Debug + Send + Sync + 'static {
    /// Returns the current time.
    fn now(&self) -> Timestamp;
}

/// Generates unique ids.
pub trait IdGenerator: Debug + Send + Sync + 'static {
    /// Generates a new id with the creation time `now`, which a UUID v7 contains.
    fn generate(&self, now: Timestamp) -> Uuid;
}

#[derive(Debug, Clone, Copy, Default)]
#[doc(hidden)]
pub struct SystemClock;

impl Clock for SystemClock {
    #[allow(clippy::disallowed_methods, reason = "the one place that reads the machine's clock")]
    fn now(&self) -> Timestamp {
        Timestamp::now()
    }
}

/// Generates UUIDs of version 7.
#[derive(Debug, Clone, Copy, Default)]
#[doc(hidden)]
pub struct RandomIds;

impl IdGenerator for RandomIds {
    fn generate(&self, now: Timestamp) -> Uuid {
        let seconds = u64::try_from(now.as_second()).unwrap_or_default();
        let nanos = u32::try_from(now.subsec_nanosecond()).unwrap_or_default();
        Uuid::new_v7(uuid::Timestamp::from_unix(uuid::NoContext, seconds, nanos))
    }
}

/// The time by which an invocation must have responded.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Deadline(Timestamp);

impl Deadline {
    /// Reads the deadline of a Lambda context, in epoch milliseconds.
    ///
    /// `cargo lambda watch` sends a deadline in 1970, so one that has already passed is replaced by `default` from
    /// `now`.
    #[must_use]
    pub fn from_context_millis(millis: u64, now: Timestamp, default: Duration) -> Self {
        let stated = i64::try_from(millis).ok().and_then(|millis| Timestamp::from_millisecond(millis).ok());
        match stated {
            Some(stated) if stated > now => Self(stated),
            _ => Self::after(now, default),
        }
    }

    /// Returns the deadline that is `duration` after `now`.
    #[must_use]
    pub fn after(now: Timestamp, duration: Duration) -> Self {
        Self(now.checked_add(duration).unwrap_or(Timestamp::MAX))
    }

    /// Returns the time of the deadline.
    #[must_use]
    pub fn instant(self) -> Timestamp {
        self.0
    }

    /// Returns the time from `now` until the deadline, or zero if it has passed.
    #[must_use]
    pub fn remaining(self, now: Timestamp) -> Duration {
        Duration::try_from(self.0.duration_since(now)).unwrap_or_default()
    }

    pub(crate) fn halfway(self, now: Timestamp) -> Self {
        Self::after(now, self.remaining(now) / 2)
    }

    /// Returns a deadline that is earlier by `margin`.
    #[must_use]
    pub fn minus(self, margin: Duration) -> Self {
        Self(self.0.checked_sub(margin).unwrap_or(Timestamp::MIN))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(millis: i64) -> Timestamp {
        Timestamp::from_millisecond(millis).unwrap()
    }

    #[test]
    fn a_deadline_in_the_past_is_replaced_by_the_default() {
        let now = at(1_800_000_000_000);
        let assumed = Deadline::from_context_millis(600_000, now, Duration::from_secs(5));
        assert_eq!(assumed.remaining(now), Duration::from_secs(5));
    }

    #[test]
    fn a_deadline_can_be_90_minutes_away() {
        let now = at(1_800_000_000_000);
        let deadline = Deadline::from_context_millis(1_800_005_400_000, now, Duration::from_secs(5));
        assert_eq!(deadline.remaining(now).as_secs(), 5400);
        let unusable = Deadline::from_context_millis(u64::MAX, now, Duration::from_secs(5));
        assert_eq!(unusable.remaining(now), Duration::from_secs(5));
    }

    #[test]
    fn the_remaining_time_shrinks_to_zero() {
        let now = at(1_800_000_000_000);
        let stated = Deadline::from_context_millis(1_800_000_000_350, now, Duration::from_secs(5));
        assert_eq!(stated.remaining(now), Duration::from_millis(350));
        assert_eq!(stated.minus(Duration::from_millis(100)).remaining(now), Duration::from_millis(250));
        assert_eq!(stated.remaining(at(1_800_000_001_000)), Duration::ZERO);
        assert_eq!(stated.halfway(now).remaining(now), Duration::from_millis(175));
    }

    #[test]
    fn generated_ids_are_uuids_of_version_7() {
        let id = RandomIds.generate(at(1_800_000_000_123));
        assert_eq!(id.get_version_num(), 7);
        let (seconds, nanos) = id.get_timestamp().unwrap().to_unix();
        assert_eq!((seconds, nanos / 1_000_000), (1_800_000_000, 123));
        assert_ne!(id, RandomIds.generate(at(1_800_000_000_123)));
    }
}
