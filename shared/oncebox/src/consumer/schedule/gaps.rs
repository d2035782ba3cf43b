//! Events that wait for earlier events of their item.

use std::collections::{BTreeMap, HashSet};
use std::time::Duration;

use jiff::Timestamp;

use crate::consumer::groups::{Entry, OrderedGroup};
use crate::consumer::result::RecordResult;
use crate::effect::Gap;

/// How long an item that catches up needs at least for each missing event. An event that returns too early only waits
/// again, but one that returns too late holds up all behind it.
const TIME_PER_EVENT: Duration = Duration::from_millis(250);
/// For how long an item can seem stalled because its events take their turns, or because clocks differ.
const USUAL_STALL: Duration = Duration::from_secs(5);
/// After an outage, the missing event can need 15 minutes to return, and only then do the others see the item advance. They
/// look this often, so that the two delays do not add up to half an hour.
const STALLED_DELAY: Duration = Duration::from_secs(300);
/// For which part of the retry window they do so. Longer would use up the receives of a queue with the lowest `maxReceiveCount`.
const STALLED_PART: u32 = 12;

/// Returns the last part of `waited` in which the item has not advanced.
pub(super) fn stalled_for(gap: Gap, waited: Duration, now: Timestamp) -> Duration {
    gap.advanced_at.map_or(waited, |time| waited.min(now.duration_since(time).try_into().unwrap_or_default()))
}

/// Returns the delay of a waiting event: until about its turn, and longer while the item does not advance.
pub(super) fn delay(gap: Gap, waited: Duration, window: Duration, now: Timestamp) -> Duration {
    let until_turn = TIME_PER_EVENT.saturating_mul(gap.missing.try_into().unwrap_or(u32::MAX));
    let backoff = stalled_for(gap, waited, now).saturating_sub(USUAL_STALL) / 2;
    until_turn.max(if waited < window / STALLED_PART { backoff.min(STALLED_DELAY) } else { backoff })
}

/// Returns the waiting records of a standard queue whose predecessor may have been in the same batch: for each aggregate, a
/// list in the order of the sequence.
pub(in crate::consumer) fn second_runs<'a>(
    groups: &'a [OrderedGroup<'a>],
    results: &[RecordResult],
) -> Vec<Vec<&'a Entry<'a>>> {
    if results.iter().all(|result| result.gap.is_none()) {
        return Vec::new();
    }
    let mut advanced = HashSet::new();
    let mut waiting: BTreeMap<_, BTreeMap<_, _>> = BTreeMap::new();
    for entry in groups.iter().filter(|group| !group.is_fifo).flat_map(|group| &group.entries) {
        let (Some(event), Some(result)) = (entry.event(), results.get(entry.index)) else { continue };
        let aggregate = (&event.aggregate_type, &event.aggregate_id);
        if !result.is_retried() {
            advanced.insert(aggregate);
        } else if let Some(gap) = result.gap {
            waiting.entry(aggregate).or_default().insert((gap.sequence, entry.index), entry);
        }
    }
    waiting.retain(|aggregate, _| advanced.contains(aggregate));
    waiting.into_values().map(|entries| entries.into_values().collect()).collect()
}
