//! Which messages are delivered next. A seed names one order.
//!
//! Random orders alone find a mistake only by luck: in a chain of events, one message must often wait for many others.
//! The first seeds are therefore systematic. Every message is held back in one of them, so every other message that
//! can overtake it does.

use std::cmp::Reverse;
use std::fmt;
use std::ops::Range;

use fastrand::Rng;

use super::queues::Ready;

pub(super) const IN_ORDER: u64 = 0;
const NEWEST_FIRST: u64 = 1;
const TOGETHER: u64 = 2;
const HELD_BACK: Range<u64> = 3..100;
/// The random orders that a test runs by default. Every higher seed is random too.
pub(super) const RANDOM: Range<u64> = 100..110;

/// Invocations that run at the same time.
const MAX_TOGETHER: usize = 20;
const MAX_RANDOM_INVOCATIONS: usize = 2;
const MAX_RANDOM_BATCH: usize = 4;

#[derive(Debug)]
pub(super) enum Order {
    OldestFirst,
    NewestFirst,
    Together,
    /// Holds back the message with this index. With more messages than seeds, the indexes start again.
    HeldBack(u64),
    Random(Rng),
}

/// Returns the seeds that follow [`IN_ORDER`] by default, in which the queues received this many messages.
pub(super) fn default_seeds(messages: u64) -> impl Iterator<Item = u64> {
    (NEWEST_FIRST..HELD_BACK.end.min(HELD_BACK.start + messages)).chain(RANDOM)
}

impl Order {
    pub(super) fn new(seed: u64) -> Self {
        match seed {
            IN_ORDER => Self::OldestFirst,
            NEWEST_FIRST => Self::NewestFirst,
            TOGETHER => Self::Together,
            _ if HELD_BACK.contains(&seed) => Self::HeldBack(seed - HELD_BACK.start),
            _ => Self::Random(Rng::with_seed(seed)),
        }
    }

    /// Returns the batches that are delivered next, all at the same time. Each has messages of one queue.
    pub(super) fn choose(&mut self, mut ready: Vec<Ready>) -> Vec<Vec<Ready>> {
        let alone = |message: Option<Ready>| message.into_iter().map(|message| vec![message]).collect();
        match self {
            Self::OldestFirst => alone(ready.into_iter().min_by_key(|message| (message.is_copy, message.index))),
            Self::NewestFirst => {
                alone(ready.into_iter().min_by_key(|message| (Reverse(message.index), message.is_copy)))
            }
            Self::Together => ready.into_iter().take(MAX_TOGETHER).map(|message| vec![message]).collect(),
            Self::HeldBack(held) => {
                let is_held = |message: &Ready| message.index % (HELD_BACK.end - HELD_BACK.start) == *held;
                alone(ready.into_iter().min_by_key(|message| (is_held(message), message.is_copy, message.index)))
            }
            Self::Random(random) => {
                random.shuffle(&mut ready);
                let batches = (0..random.usize(1..=MAX_RANDOM_INVOCATIONS)).map_while(|_| {
                    let queue = ready.first()?.queue;
                    let of_queue = ready.extract_if(.., |message| message.queue == queue);
                    Some(of_queue.take(random.usize(1..=MAX_RANDOM_BATCH)).collect())
                });
                batches.collect()
            }
        }
    }
}

impl fmt::Display for Order {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::OldestFirst => {
                f.write_str("messages arrive in the order in which they were sent, and then their copies")
            }
            Self::NewestFirst => f.write_str("the newest message arrives first"),
            Self::Together => f.write_str("all waiting messages arrive at the same time"),
            Self::HeldBack(index) => write!(f, "message {} arrives as late as possible", index + 1),
            Self::Random(_) => f.write_str("messages arrive in a random order"),
        }
    }
}
