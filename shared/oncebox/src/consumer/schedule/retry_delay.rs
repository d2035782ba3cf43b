//! When SQS delivers a message again.

use std::collections::HashMap;
use std::time::Duration;

use jiff::Timestamp;

use super::gaps;
use crate::consumer::record::Record;
use crate::consumer::result::RecordResult;

/// The delay after the first delivery, which doubles with each further one.
const FIRST_DELAY: Duration = Duration::from_secs(2);
/// SQS counts whole seconds, and a message must not return before its batch has responded.
const SHORTEST_DELAY: Duration = Duration::from_secs(1);
/// With more than 19 minutes, the `maxReceiveCount` of all templates would be too high for a queue that keeps messages for 14
/// days. `infra/cdk/lib/consumer.ts` calculates with both delays too.
pub(super) const LONGEST_DELAY: Duration = Duration::from_secs(900);
/// The random part of a delay, so that messages that failed together are not retried together.
pub(super) const JITTER: f64 = 0.25;
/// SQS allows 12 hours from the receive, and rejects a longer delay. The rest is for the batching window and the longest
/// invocation, which takes 90 minutes on a managed instance.
pub(super) const SQS_LIMIT: Duration = Duration::from_secs(10 * 3600);
/// The greatest `maxReceiveCount` that SQS accepts.
pub(super) const SQS_MAX_RECEIVES: u32 = 1000;
/// How much later a message that stops the process is delivered again than those that waited for it.
const AFTER_OTHERS: Duration = Duration::from_secs(30);
/// How long an invocation needs at most to respond after its last record.
pub(in crate::consumer) const RESPONSE_TIME: Duration = Duration::from_secs(10);
/// How often a message that has not failed is delivered again at once. More would use up its receives.
const MAX_QUICK_RETRIES: u32 = 10;

/// A message that lost against others for a busy item waits between one and two times this part of its age, so that the
/// end of a backlog does not wait long.
const BUSY_DELAY: f64 = 0.1;
/// The same if the queue has other events too, for which a growing backlog must leave room.
const BUSY_DELAY_BESIDE_OTHERS: f64 = 1.0;
/// The limits of that part. An old message may be the one for which ordered events wait.
const BUSY_DELAYS: (Duration, Duration) = (Duration::from_secs(3), Duration::from_secs(30));

/// When a message is delivered again.
#[derive(Debug, Clone, Copy)]
pub(in crate::consumer) enum Retry {
    /// As soon as this invocation has ended.
    AtOnce,
    /// Soon, but at a random time, so that it gets other neighbours.
    Apart,
    /// Later after each delivery, but not before this time has passed.
    After(Duration),
    /// After this time, however often it was delivered. Only for a finished batch.
    In(Duration),
}

impl Retry {
    /// Returns the retry of a message that gets no result, because others use all the time or stop the process.
    pub(in crate::consumer) fn without_failure(record: &Record<'_>) -> Self {
        if record.receive_count() < MAX_QUICK_RETRIES { Self::AtOnce } else { Self::After(Duration::ZERO) }
    }

    /// Returns the retry of a message that runs beside others, although one of them may stop the process.
    pub(in crate::consumer) fn apart(record: &Record<'_>) -> Self {
        if record.receive_count() < MAX_QUICK_RETRIES { Self::Apart } else { Self::After(Duration::ZERO) }
    }

    /// Returns the retry of a message that stops the process while it runs alone.
    pub(in crate::consumer) fn after_others(remaining: Duration) -> Self {
        Self::After(remaining + AFTER_OTHERS)
    }
}

/// Returns the records of a finished batch that are delivered again, and when.
pub(in crate::consumer) fn retries<'a>(
    records: &'a [Record<'a>],
    results: &[RecordResult],
    window: Duration,
    has_other_work: impl Fn() -> bool,
    now: Timestamp,
) -> Vec<(&'a Record<'a>, Retry)> {
    let retried = || records.iter().zip(results).filter(|(_, result)| result.is_retried());
    // During an outage, the records that were not started would fail too.
    let has_failure = retried().any(|(_, result)| {
        result.verdict.error().is_some() && result.gap.is_none() && !result.continues && !result.is_busy
    });
    // If a message with many deliveries has finished, it is soon the turn of the others. They keep half of their receives.
    let advances = records
        .iter()
        .zip(results)
        .any(|(record, result)| record.receive_count() >= MAX_QUICK_RETRIES && !result.is_retried());
    let retry = |record: &Record<'_>, result: &RecordResult| match result.gap {
        _ if result.continues => Retry::In(result.min_retry_delay),
        Some(gap) => Retry::In(gaps::delay(gap, record.retried_for(now), window, now)),
        None if result.is_busy && record.receive_count() < deliveries(window, JITTER) / 2 => {
            let part = if has_other_work() { BUSY_DELAY_BESIDE_OTHERS } else { BUSY_DELAY };
            // Time that it has spent behind a backlog says nothing about its item.
            let by_deliveries = BUSY_DELAYS.0.saturating_mul(2_u32.saturating_pow(record.receive_count() - 1));
            let least = record.retried_for(now).mul_f64(part).min(by_deliveries).clamp(BUSY_DELAYS.0, BUSY_DELAYS.1);
            Retry::In(least.mul_f64(1.0 + fastrand::f64()))
        }
        None if has_failure || result.is_busy => Retry::After(result.min_retry_delay),
        None if advances && record.receive_count() < deliveries(window, JITTER) / 2 => Retry::AtOnce,
        None => Retry::without_failure(record),
    };
    retried().map(|(record, result)| (record, retry(record, result))).collect()
}

/// Returns receipt handle and delay in seconds of each message. SQS must not deliver it again before this invocation
/// has responded, which takes at most `remaining`.
pub(in crate::consumer) fn delays(retries: &[(&Record<'_>, Retry)], remaining: Duration) -> Vec<(String, u32)> {
    let mut entries = Vec::new();
    // All failed records of a FIFO group wait as long as the first one, so that none overtakes it.
    let mut group_delays: HashMap<&str, Duration> = HashMap::new();
    for &(record, retry) in retries {
        let own_delay = || {
            let delay = match retry {
                Retry::AtOnce => remaining,
                Retry::Apart => remaining + AFTER_OTHERS.mul_f64(fastrand::f64()),
                Retry::In(delay) => delay.clamp(SHORTEST_DELAY, LONGEST_DELAY),
                Retry::After(least) => {
                    delay(record.receive_count(), JITTER * fastrand::f64()).max(least).max(remaining)
                }
            };
            delay.min(SQS_LIMIT)
        };
        let delay = match record.fifo_group() {
            Some(group) => *group_delays.entry(group).or_insert_with(own_delay),
            None => own_delay(),
        };
        if let Some(receipt_handle) = &record.receipt_handle {
            let seconds = delay.as_secs() + u64::from(delay.subsec_nanos() > 0);
            entries.push((receipt_handle.to_string(), u32::try_from(seconds).unwrap_or(u32::MAX)));
        }
    }
    entries
}

/// Returns the delay after a delivery, shortened by the part `jitter`.
fn delay(receive_count: u32, jitter: f64) -> Duration {
    let doublings = receive_count.saturating_sub(1).min(20);
    FIRST_DELAY.saturating_mul(2_u32.saturating_pow(doublings)).min(LONGEST_DELAY).mul_f64(1.0 - jitter)
}

/// Returns how many deliveries a failing message has in `time`.
pub(super) fn deliveries(time: Duration, jitter: f64) -> u32 {
    let (mut elapsed, mut deliveries) = (Duration::ZERO, 1);
    while elapsed < time {
        elapsed += delay(deliveries, jitter);
        deliveries += 1;
    }
    deliveries
}

/// Checks that a message is neither moved to the dead-letter queue before it was retried for `window`, nor deleted by
/// the queue before it has been delivered `max_receive_count` times.
///
/// # Errors
/// Returns what does not fit, and the values that do.
pub fn check_receive_count(window: Duration, queue_retention: Duration, max_receive_count: u32) -> Result<(), String> {
    let least = deliveries(window, JITTER);
    let most = deliveries(queue_retention.saturating_sub(TAKEOVER_TIME), 0.0).saturating_sub(1).min(SQS_MAX_RECEIVES);
    let (hours, days) = (window.as_secs() / 3600, queue_retention.as_secs() / 86_400);
    if most < least {
        return Err(format!(
            "messages are retried for {hours} hours (RETRY_HOURS), which is too long for a queue that keeps them for \
             {days} days (QUEUE_RETENTION_DAYS) and delivers them at most {SQS_MAX_RECEIVES} times"
        ));
    }
    if !(least..=most).contains(&max_receive_count) {
        return Err(format!(
            "the queue's maxReceiveCount is {max_receive_count} (MAX_RECEIVE_COUNT), but must be from {least} to {most}: \
             with fewer deliveries, a message moves to the dead-letter queue before it was retried for {hours} hours, and \
             with more, the queue can delete it first"
        ));
    }
    Ok(())
}

/// How long before the queue deletes a message it is quarantined at the latest.
pub(super) const TAKEOVER_TIME: Duration = Duration::from_secs(12 * 3600);

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: Duration = Duration::from_secs(3600);

    #[test]
    fn delays_grow_from_seconds_to_15_minutes() {
        let seconds = |jitter| [1, 2, 3, 9, 10, u32::MAX].map(|count| delay(count, jitter).as_secs_f64());
        assert_eq!(seconds(0.0), [2.0, 4.0, 8.0, 512.0, 900.0, 900.0]);
        assert_eq!(seconds(JITTER), [1.5, 3.0, 6.0, 384.0, 675.0, 675.0]);
    }

    #[test]
    fn the_receive_count_fits_the_retry_window_and_the_queue() {
        let check = |hours, days, count| check_receive_count(HOUR * hours, HOUR * 24 * days, count);
        for (hours, days, count) in
            [(48, 4, 265), (48, 4, 300), (48, 4, 344), (8, 1, 53), (48, 14, 1000), (180, 14, 1000)]
        {
            assert_eq!(check(hours, days, count), Ok(()), "{hours} {days} {count}");
        }
        for (hours, days, count, problem) in [
            (48, 4, 5, "from 265 to 344"),
            (48, 4, 345, "from 265 to 344"),
            (48, 14, 1001, "from 265 to 1000"),
            (190, 14, 1000, "too long for a queue that keeps them for 14 days"),
            (48, 3, 300, "too long for a queue that keeps them for 3 days"),
            (1, 0, 5, "too long"),
        ] {
            assert!(check(hours, days, count).unwrap_err().contains(problem), "{hours} {days} {count}");
        }
    }
}
