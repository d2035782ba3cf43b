use std::time::Duration;

use crate::config::Reader;

pub(crate) const DEFAULT_WINDOW_DAYS: u16 = 90;

/// How long messages and keys are kept, in days.
///
/// A consumer recognises a duplicate only while its inbox key exists, so the inbox window must be longer than the time
/// after which an event can be redelivered. An event can be replayed, retried by SNS, wait in the queue, wait in the
/// dead-letter queue or in quarantine, and wait in the queue again. An event that arrives even later is quarantined.
///
/// # Examples
/// ```
/// use oncebox::inbox::Retention;
///
/// let default = Retention::default();
/// assert_eq!(default.max_redelivery_days(), 81);
/// assert!(default.check().is_ok());
/// assert!(Retention { inbox: 1, ..default }.check().is_err());
/// ```
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Retention {
    /// The inbox window: how long an inbox key is kept (`INBOX_WINDOW_DAYS`, default 90). A consumer keeps its keys for at
    /// least 90 days, so that a shorter window can be increased safely.
    pub inbox: u16,
    /// The queue's message retention (`QUEUE_RETENTION_DAYS`, default 14).
    pub queue: u16,
    /// The dead-letter queue's message retention (`DLQ_RETENTION_DAYS`, default 14).
    pub dead_letter_queue: u16,
    /// How long SNS retries a delivery (`SNS_RETRY_DAYS`, default 23; 0 without SNS).
    pub sns_retries: u16,
    /// How long after its publication an event can be replayed (`REPLAY_WINDOW_DAYS`, default 0).
    pub replay: u16,
    /// How long after its last failure a quarantined message can be redriven (`QUARANTINE_WINDOW_DAYS`, default 30).
    pub quarantine: u16,
}

/// The inbox window is shorter than the time after which an event can be redelivered.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error(
    "is too short: an inbox key is kept for {} days, but an event can be redelivered after {} days (replay {}, SNS \
     retries {}, queue {}, the longer of dead-letter queue {} and quarantine {}, and queue {} again) and would be \
     applied twice; increase the inbox window or decrease one of the others",
    .0.inbox, .0.max_redelivery_days(), .0.replay, .0.sns_retries, .0.queue, .0.dead_letter_queue, .0.quarantine, .0.queue
)]
pub struct InboxWindowTooShort(Retention);

impl Default for Retention {
    fn default() -> Self {
        Self {
            inbox: DEFAULT_WINDOW_DAYS,
            queue: 14,
            dead_letter_queue: 14,
            sns_retries: 23,
            replay: 0,
            quarantine: 30,
        }
    }
}

impl Retention {
    /// Reads the settings that are named at the fields.
    #[must_use]
    pub fn read(reader: &mut Reader) -> Self {
        let default = Self::default();
        let retention = Self {
            inbox: reader.parse_or("INBOX_WINDOW_DAYS", default.inbox),
            queue: reader.parse_or("QUEUE_RETENTION_DAYS", default.queue),
            dead_letter_queue: reader.parse_or("DLQ_RETENTION_DAYS", default.dead_letter_queue),
            sns_retries: reader.parse_or("SNS_RETRY_DAYS", default.sns_retries),
            replay: reader.parse_or("REPLAY_WINDOW_DAYS", default.replay),
            quarantine: reader.parse_or("QUARANTINE_WINDOW_DAYS", default.quarantine),
        };
        if let Err(too_short) = retention.check() {
            reader.report("INBOX_WINDOW_DAYS", too_short);
        }
        retention
    }

    /// Returns the days after which an event can be redelivered at the latest.
    #[must_use]
    pub fn max_redelivery_days(&self) -> u32 {
        let parked = self.dead_letter_queue.max(self.quarantine);
        [self.replay, self.sns_retries, self.queue, parked, self.queue].into_iter().map(u32::from).sum()
    }

    /// Checks that the inbox window is long enough.
    ///
    /// # Errors
    /// Returns [`InboxWindowTooShort`], which lists all parts of the sum.
    pub fn check(&self) -> Result<(), InboxWindowTooShort> {
        let is_long_enough = self.inbox > 0 && u32::from(self.inbox) >= self.max_redelivery_days();
        if is_long_enough { Ok(()) } else { Err(InboxWindowTooShort(*self)) }
    }

    pub(crate) fn inbox_window(&self) -> Duration {
        days(self.inbox)
    }
}

pub(crate) fn days(days: u16) -> Duration {
    Duration::from_secs(u64::from(days) * 86_400)
}
