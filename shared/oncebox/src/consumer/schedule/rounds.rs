//! Which messages of a batch run together.

use std::time::Duration;

use jiff::Timestamp;

use crate::consumer::groups::OrderedGroup;

/// How late in an invocation a call can always start, even if it needs all the time.
const LATEST_CALL: Duration = Duration::from_millis(750);

/// How the last batch of this process went.
#[derive(Debug, Clone, Copy, Default)]
pub(in crate::consumer) enum LastBatch {
    /// The process is new, perhaps because a message stopped the previous one.
    #[default]
    None,
    Quick,
    /// It took so long that a redelivered message behind it may have had no time.
    Slow,
}

impl LastBatch {
    pub(in crate::consumer) fn new(available: Duration, remaining: Duration, makes_calls: bool) -> Self {
        let limit = if makes_calls { LATEST_CALL } else { available / 5 };
        if available.saturating_sub(remaining) > limit { Self::Slow } else { Self::Quick }
    }
}

/// The groups of a batch, in the order in which they run.
#[derive(Debug, Default)]
pub(in crate::consumer) struct Rounds<'a> {
    /// These run one message at a time, and first, because slow new messages may have left them no time so far.
    pub overdue: Vec<&'a OrderedGroup<'a>>,
    /// First deliveries, which run at the same time.
    pub new: Vec<&'a OrderedGroup<'a>>,
    /// Redeliveries that run at the same time.
    pub redelivered: Vec<&'a OrderedGroup<'a>>,
    /// These may have stopped the process before, so they run one message at a time.
    pub alone: Vec<&'a OrderedGroup<'a>>,
}

impl<'a> Rounds<'a> {
    pub(in crate::consumer) fn plan(groups: &'a [OrderedGroup<'a>], last_batch: LastBatch, now: Timestamp) -> Self {
        let mut rounds = Self::default();
        for group in groups {
            match (group.receive_count(), last_batch) {
                (1, _) => rounds.new.push(group),
                // The third delivery finishes the messages before one that stops the process, and the fourth those behind it.
                (3 | 4, _) | (5.., LastBatch::None) => rounds.alone.push(group),
                (count, LastBatch::Quick) if is_overdue(count) => rounds.alone.push(group),
                (count, LastBatch::Slow) if is_overdue(count) => rounds.overdue.push(group),
                _ => rounds.redelivered.push(group),
            }
        }
        if matches!(rounds.redelivered.as_slice(), [only] if only.entries.len() == 1) {
            rounds.alone.append(&mut rounds.redelivered);
        }
        // A message that stops the process while it runs alone returns later than its neighbours, so it runs last next time.
        rounds.overdue.sort_by_key(|group| group.retry_interval(now));
        rounds.alone.sort_by_key(|group| group.retry_interval(now));
        rounds
    }
}

/// Returns whether this is one of the later deliveries on which a message always runs alone.
pub(super) fn is_overdue(receive_count: u32) -> bool {
    receive_count.is_multiple_of(8)
}
