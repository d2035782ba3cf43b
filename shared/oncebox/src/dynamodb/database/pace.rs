//! When a process writes an item for which other processes compete, and how long its events wait for that.
//!
//! DynamoDB bills a cancelled transaction, and counts it against the item's limit. A process therefore doubles its pause
//! after each conflict, and shortens it after each success. The item is then in use most of the time, however
//! many processes there are.

use std::collections::{BTreeMap, VecDeque};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::time::Duration;

use tokio::time::Instant;

use crate::dynamodb::store::ItemId;

/// The average pause after a first conflict, which is about as long as a transaction.
const FIRST_PAUSE: Duration = Duration::from_millis(10);
/// With longer pauses, unlucky processes would miss their deadline while the item is free. With this one, the attempts of
/// 250 processes stay within the 1,000 write units a second of an item.
const LONGEST_PAUSE: Duration = Duration::from_millis(500);
/// The average pause of events that slow handlers would otherwise keep from their item until the deadline.
const HURRIED_PAUSE: Duration = Duration::from_millis(40);
/// By how much a success shortens the pause.
const RELIEF: u32 = 3;
/// How long a process remembers a conflict, or a commit without a busy item.
const MEMORY: Duration = Duration::from_secs(10);
/// How many commits without a busy item it remembers. Several, because an item can turn out to be busy afterwards.
const OTHERS: usize = 16;
/// If so many of the last 16 puts without a known key met no conflict, they are not all for one item.
const SPREAD_PUTS: u32 = 5;
/// How long an invocation waits for a busy item. Waiting costs less than another delivery.
const PATIENCE: Duration = Duration::from_secs(10);
/// The same if the queue has events for other items too, which need the instance.
pub(crate) const PATIENCE_BESIDE_OTHERS: Duration = Duration::from_millis(60);
/// A large group gets much done when its turn comes, so it waits this much longer for each event beyond a small group.
const PATIENCE_PER_EVENT: Duration = Duration::from_millis(50);
const SMALL_GROUP: usize = 8;
/// How long the events of a batch can take turns for one item, if such a line has recently delayed other events.
const LONGEST_LINE: Duration = Duration::from_millis(300);
/// A line of at most so many events delays nobody for long.
const SHORT_LINE: usize = 10;
/// If one in so many events needs no turn, the queue has enough others to make way for them.
const SOLO_SHARE: usize = 10;

/// What commits take turns for. Two items with the same hash only take turns needlessly.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Lane {
    Item(u64),
    /// All items of a table that the SDK's puts write, which do not say what their key is.
    Puts(u64),
    /// The slow handlers that have lost on an item. Nobody holds this lane: it only has their pause, which spares the others.
    Losers(u64),
}

impl Lane {
    pub(crate) fn of(item: &ItemId) -> Self {
        Self::Item(hash(item))
    }

    /// Returns the lane that has the pause of this item's slow losers.
    pub(crate) fn of_losers(self) -> Self {
        match self {
            Self::Item(item) => Self::Losers(item),
            Self::Puts(_) | Self::Losers(_) => self,
        }
    }
}

/// What one invocation shows about the events in its queue.
#[derive(Debug, Default)]
pub(crate) struct Traffic {
    /// Whether messages are waiting for the consumer.
    pub(crate) is_behind: bool,
    /// How many commits were submitted.
    pub(crate) submitted: usize,
    /// How many of them shared no item with another.
    pub(crate) solo: usize,
}

impl Traffic {
    /// Returns whether this line for one item keeps events for other items in the queue. `is_cut` says that the line was
    /// longer, because some of its events have given up.
    pub(crate) fn is_delayed_by(&self, line: impl Iterator, is_cut: bool) -> bool {
        self.is_behind && self.solo * SOLO_SHARE >= self.submitted && (is_cut || line.count() > SHORT_LINE)
    }
}

/// What a process knows about busy items. It outlives the planner of an invocation.
#[derive(Debug, Default)]
pub(crate) struct Pace {
    busy: BTreeMap<Lane, Busy>,
    /// The lanes and times of recent commits that needed no busy item.
    others: VecDeque<(Vec<Lane>, Instant)>,
    /// One bit for each recent first attempt of a put without a known key, which is set if it met no conflict.
    puts: u16,
    /// When those puts were last known to be for several items.
    puts_spread: Option<Instant>,
    /// When a line for one item last delayed other events.
    line_delayed: Option<Instant>,
    /// Whether the messages of the previous batch had waited for the consumer.
    pub(crate) was_behind: bool,
}

#[derive(Debug)]
struct Busy {
    pause: Duration,
    next_attempt: Instant,
}

impl Pace {
    /// Notes that an event commits in these lanes.
    pub(crate) fn arrive(&mut self, lanes: Vec<Lane>, now: Instant) {
        if self.is_other_work(&lanes, now) {
            self.others.truncate(OTHERS - 1);
            self.others.push_front((lanes, now));
        }
    }

    /// Returns whether other processes have recently competed for one of these lanes.
    pub(crate) fn is_busy(&self, lanes: &[Lane], now: Instant) -> bool {
        lanes.iter().any(|lane| is_recent(self.busy.get(lane).map(|busy| busy.next_attempt), now))
    }

    /// Returns when the last pause of these lanes ends and which lane has it, or `None` if all can be written now.
    pub(crate) fn pause(&self, lanes: impl IntoIterator<Item = Lane>, now: Instant) -> Option<(Instant, Lane)> {
        let pauses = lanes.into_iter().filter_map(|lane| Some((self.busy.get(&lane)?.next_attempt, lane)));
        pauses.filter(|(end, _)| *end > now).max_by_key(|(end, _)| *end)
    }

    /// Returns whether a slow handler has recently lost on one of these items.
    pub(crate) fn has_losers(&self, lanes: &[Lane], now: Instant) -> bool {
        let mut losers = lanes.iter().filter(|lane| matches!(lane, Lane::Item(_))).map(|lane| lane.of_losers());
        losers.any(|lane| self.is_busy(&[lane], now))
    }

    /// Returns whether the queue also has events that need no busy item.
    pub(crate) fn has_other_work(&self, now: Instant) -> bool {
        self.others.iter().any(|(lanes, time)| now < *time + MEMORY && self.is_other_work(lanes, now))
    }

    fn is_other_work(&self, lanes: &[Lane], now: Instant) -> bool {
        let is_spread = |lane: &Lane| matches!(lane, Lane::Puts(_)) && is_recent(self.puts_spread, now);
        lanes.iter().all(|lane| is_spread(lane) || !self.is_busy(&[*lane, lane.of_losers()], now))
    }

    /// Notes the first attempt of a put without a known key.
    pub(crate) fn put(&mut self, has_conflict: bool, now: Instant) {
        self.puts = self.puts << 1 | u16::from(!has_conflict);
        if self.puts.count_ones() >= SPREAD_PUTS {
            self.puts_spread = Some(now);
        }
    }

    /// Returns how long events wait for an item that other processes write. `folding` counts those that can fold.
    pub(crate) fn patience(&self, folding: impl FnOnce() -> usize, now: Instant) -> Duration {
        if !self.has_other_work(now) {
            return PATIENCE;
        }
        let further = u32::try_from(folding().saturating_sub(SMALL_GROUP)).unwrap_or(u32::MAX);
        PATIENCE.min(PATIENCE_BESIDE_OTHERS + PATIENCE_PER_EVENT * further)
    }

    /// Returns whether events that have taken turns for an item `since` then must return to the queue. `delays_others` says
    /// that events for other items are waiting for the consumer.
    pub(crate) fn is_line_too_long(&mut self, since: Instant, delays_others: bool, now: Instant) -> bool {
        let is_delaying = delays_others && now > since + FIRST_PAUSE;
        if is_delaying {
            self.line_delayed = Some(now);
        }
        is_delaying || is_recent(self.line_delayed, now) && now > since + LONGEST_LINE
    }

    /// Notes the lanes that one transaction has lost. They share their pause, so that their events can fold again.
    pub(crate) fn conflict(&mut self, lanes: &[Lane], now: Instant) {
        self.busy.retain(|_, busy| now < busy.next_attempt + MEMORY);
        let known = lanes.iter().filter_map(|lane| self.busy.get(lane));
        let (pause, next_attempt) = match known.max_by_key(|busy| (busy.next_attempt > now, busy.pause)) {
            // Transactions that were on their way together count once.
            Some(busy) if busy.next_attempt > now => (busy.pause, busy.next_attempt),
            busy => {
                let pause = busy.map_or(Duration::ZERO, |busy| busy.pause * 2).clamp(FIRST_PAUSE, LONGEST_PAUSE);
                (pause, now + pause.mul_f64(0.5 + fastrand::f64()))
            }
        };
        self.busy.extend(lanes.iter().map(|lane| (*lane, Busy { pause, next_attempt })));
    }

    /// Lets the next attempt for these lanes come soon, however long their pause is.
    pub(crate) fn hurry(&mut self, lanes: &[Lane], now: Instant) {
        let soon = now + HURRIED_PAUSE.mul_f64(0.5 + fastrand::f64());
        for (_, busy) in self.busy.iter_mut().filter(|(lane, _)| lanes.contains(lane)) {
            busy.next_attempt = busy.next_attempt.min(soon);
        }
    }

    /// Shortens the pauses of these lanes, and of those that share them. A conflict would otherwise bring back the longest.
    pub(crate) fn success(&mut self, lanes: &[Lane]) {
        let shared: Vec<_> = lanes.iter().filter_map(|lane| Some(self.busy.get(lane)?.next_attempt)).collect();
        if !shared.is_empty() {
            let relieved = self.busy.values_mut().filter(|busy| shared.contains(&busy.next_attempt));
            relieved.for_each(|busy| busy.pause /= RELIEF);
        }
    }
}

fn is_recent(time: Option<Instant>, now: Instant) -> bool {
    time.is_some_and(|time| now < time + MEMORY)
}

pub(crate) fn hash(value: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}
