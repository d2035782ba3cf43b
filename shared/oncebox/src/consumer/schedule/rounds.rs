//! Which messages of a batch run together.

use std::ops::RangeInclusive;
use std::time::Duration;

use jiff::Timestamp;

use crate::consumer::groups::OrderedGroup;

/// How late in an invocation a call can always start, even if it needs all the time.
const LATEST_CALL: Duration = Duration::from_millis(750);

/// The deliveries on which a message runs alone. The third finishes the messages before one that stops the process, and
/// the fourth those behind it.
const FIRST_ALONE: RangeInclusive<u32> = 3..=4;
/// After those, it runs alone on every eighth delivery.
const ALONE_EVERY: u32 = 8;
/// After messages have run alone, none does for this many times as long. A backlog that has merely failed a few times
/// therefore loses a twentieth of its rate.
const ALONE_PAUSE: u32 = 19;
const LONGEST_ALONE_PAUSE: Duration = Duration::from_secs(60);
/// How many groups of a batch run alone in a process that has survived its last batch. More would keep new messages waiting.
const MAX_ALONE: usize = 24;

/// How the earlier batches of this process went.
#[derive(Debug, Clone, Copy, Default)]
pub(in crate::consumer) struct History {
    last_batch: LastBatch,
    /// Until when messages run together, although they may stop the process.
    together_until: Option<Timestamp>,
}

#[derive(Debug, Clone, Copy, Default)]
enum LastBatch {
    /// The process is new, perhaps because a message stopped the previous one.
    #[default]
    None,
    Quick,
    /// It took so long that a redelivered message behind it may have had no time.
    Slow,
}

impl History {
    /// Adds a batch that had the time `available`, and left `remaining` of it. Its messages ran alone for `alone`.
    pub(in crate::consumer) fn add(
        &mut self,
        available: Duration,
        remaining: Duration,
        makes_calls: bool,
        alone: Duration,
        now: Timestamp,
    ) {
        let limit = if makes_calls { LATEST_CALL } else { available / 5 };
        self.last_batch = if available.saturating_sub(remaining) > limit { LastBatch::Slow } else { LastBatch::Quick };
        if !alone.is_zero() {
            self.together_until = now.checked_add(alone.saturating_mul(ALONE_PAUSE).min(LONGEST_ALONE_PAUSE)).ok();
        }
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
    /// These may have crashed the process before, so they run one message at a time.
    pub alone: Vec<&'a OrderedGroup<'a>>,
    /// Whether `redelivered` has messages that would run alone if the process had time for that.
    pub has_suspects: bool,
}

impl<'a> Rounds<'a> {
    pub(in crate::consumer) fn plan(groups: &'a [OrderedGroup<'a>], history: History, now: Timestamp) -> Self {
        let mut rounds = Self::default();
        let is_paused = history.together_until.is_some_and(|until| now < until);
        for group in groups {
            let count = group.receive_count();
            let is_new_process = matches!(history.last_batch, LastBatch::None);
            let can_run_alone = !is_paused && (is_new_process || rounds.overdue.len() + rounds.alone.len() < MAX_ALONE);
            let is_suspect =
                FIRST_ALONE.contains(&count) || is_overdue(count) || is_new_process && count > *FIRST_ALONE.end();
            rounds.has_suspects |= is_suspect && !can_run_alone;
            match history.last_batch {
                _ if count == 1 => rounds.new.push(group),
                _ if !is_suspect || !can_run_alone => rounds.redelivered.push(group),
                LastBatch::Slow if is_overdue(count) => rounds.overdue.push(group),
                LastBatch::None | LastBatch::Quick | LastBatch::Slow => rounds.alone.push(group),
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

/// Returns whether this is one of the later deliveries on which a message runs alone.
pub(super) fn is_overdue(receive_count: u32) -> bool {
    receive_count.is_multiple_of(ALONE_EVERY)
}
