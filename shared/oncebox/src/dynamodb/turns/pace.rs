//! When a process writes an item for which other processes compete.
//!
//! DynamoDB bills a cancelled transaction, and counts it against the item's limit. A process therefore doubles its pause
//! after each conflict, and shortens it after each success. The item is then in use most of the time, however
//! many processes there are.

use std::collections::{HashMap, VecDeque};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::time::Instant;

use super::commit::ItemId;

/// The average pause after a first conflict, which is about as long as a transaction.
const FIRST_PAUSE: Duration = Duration::from_millis(10);
/// With longer pauses, unlucky processes would miss their deadline while the item is free. With this one, the attempts of
/// 250 processes stay within the 1,000 write units a second of an item.
const LONGEST_PAUSE: Duration = Duration::from_millis(500);
/// By how much a success shortens the pause.
const RELIEF: u32 = 3;
/// How long a process remembers a conflict, or a commit without a busy item.
const MEMORY: Duration = Duration::from_secs(10);
/// How many commits without a busy item it remembers. Several, because an item can turn out to be busy afterwards.
const OTHERS: usize = 16;

/// What a process knows about busy items.
#[derive(Debug, Default)]
pub(crate) struct Pace(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    busy: HashMap<ItemId, Busy>,
    others: VecDeque<(Vec<ItemId>, Instant)>,
}

#[derive(Debug)]
struct Busy {
    pause: Duration,
    next_attempt: Instant,
}

impl Pace {
    /// Notes that a record commits these items.
    pub(super) fn arrive(&self, items: Vec<ItemId>) {
        let mut state = self.lock();
        if state.next_attempt(&items).is_none() {
            state.others.truncate(OTHERS - 1);
            state.others.push_front((items, Instant::now()));
        }
    }

    /// Returns when the items can be written, or `None` if none of them is busy.
    pub(super) fn next_attempt(&self, items: &[ItemId]) -> Option<Instant> {
        self.lock().next_attempt(items)
    }

    /// Returns whether the queue also has events that need no busy item.
    pub(super) fn has_other_work(&self) -> bool {
        let state = self.lock();
        state.others.iter().any(|(items, time)| time.elapsed() < MEMORY && state.next_attempt(items).is_none())
    }

    pub(super) fn conflict(&self, items: impl IntoIterator<Item = ItemId>) {
        let (mut state, now) = (self.lock(), Instant::now());
        state.busy.retain(|_, busy| busy.is_current());
        for item in items {
            // Transactions that were on their way together count once.
            if state.busy.get(&item).is_some_and(|busy| busy.next_attempt > now) {
                continue;
            }
            let pause =
                state.busy.get(&item).map_or(Duration::ZERO, |busy| busy.pause * 2).clamp(FIRST_PAUSE, LONGEST_PAUSE);
            state.busy.insert(item, Busy { pause, next_attempt: now + pause.mul_f64(0.5 + fastrand::f64()) });
        }
    }

    pub(super) fn success(&self, items: &[ItemId]) {
        let mut state = self.lock();
        for item in items {
            if let Some(busy) = state.busy.get_mut(item) {
                busy.pause /= RELIEF;
            }
        }
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl State {
    fn next_attempt(&self, items: &[ItemId]) -> Option<Instant> {
        let busy = items.iter().filter_map(|item| self.busy.get(item)).filter(|busy| busy.is_current());
        busy.map(|busy| busy.next_attempt).max()
    }
}

impl Busy {
    fn is_current(&self) -> bool {
        self.next_attempt.elapsed() < MEMORY
    }
}
