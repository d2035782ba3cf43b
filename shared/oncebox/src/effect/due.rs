use std::time::{Duration, SystemTime};

use jiff::{SignedDuration, Timestamp};

/// A later time is a mistake, such as milliseconds that were taken for seconds.
const MAX_YEARS: i64 = 100;
const MAX_DELAY: SignedDuration = SignedDuration::from_hours(MAX_YEARS * 366 * 24);

/// When a timer fires: after a `Duration`, which counts from the commit, or at a `SystemTime` or a `jiff::Timestamp`.
///
/// The due time becomes the `time` of the event, also if it is past. `UNIX_EPOCH` and earlier times mean now.
/// It can be up to 100 years ahead.
///
/// The types of `chrono` and `time` convert to `SystemTime`.
///
/// * A timer never fires before its stored due time, as measured by the clocks of your functions. Allow 1 second for the error of
///   these clocks.
/// * A duration counts from the commit, even if the commit had to wait or was retried. If DynamoDB confirms a commit late, the
///   function corrects the stored due time with a second write. If it crashes before that write, the timer is early by as long as
///   the commit took.
/// * The age of the event, which a consumer compares with its inbox window, counts from the due time. If that time is already past,
///   the timer fires with the commit, and the age counts from the commit.
/// * If a timer's handler sets the timer again, the new due time must be at least a second after the previous one. Otherwise, the
///   consumer assumes an endless loop, and quarantines the event after 100 ticks. If the handler of a follow-up event sets the timer,
///   the due time must be at least a second after that event's time, or the same happens after about 50 ticks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Due(When);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum When {
    At(Timestamp),
    After(SignedDuration),
}

impl Due {
    pub(crate) fn is_duration(self) -> bool {
        matches!(self.0, When::After(_))
    }

    /// Returns the due time, or `None` for "at once": a delay of zero, or the beginning of time.
    pub(crate) fn time(self, now: Timestamp) -> Result<Option<Timestamp>, String> {
        let delay = match self.0 {
            When::At(time) => time.duration_since(now),
            When::After(SignedDuration::ZERO) => return Ok(None),
            When::After(delay) => delay,
        };
        if delay > MAX_DELAY {
            return Err(format!("is due in more than {MAX_YEARS} years; check the unit of its time"));
        }
        Ok(now.checked_add(delay).ok().filter(|time| *time > Timestamp::UNIX_EPOCH))
    }
}

impl From<Timestamp> for Due {
    fn from(time: Timestamp) -> Self {
        Self(When::At(time))
    }
}

impl From<SystemTime> for Due {
    fn from(time: SystemTime) -> Self {
        let limit = if time < SystemTime::UNIX_EPOCH { Timestamp::MIN } else { Timestamp::MAX };
        Timestamp::try_from(time).unwrap_or(limit).into()
    }
}

impl From<SignedDuration> for Due {
    fn from(delay: SignedDuration) -> Self {
        Self(When::After(delay))
    }
}

impl From<Duration> for Due {
    fn from(delay: Duration) -> Self {
        SignedDuration::try_from(delay).unwrap_or(SignedDuration::MAX).into()
    }
}
