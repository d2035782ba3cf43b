//! SQS queues, as in the "Amazon SQS Developer Guide".

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::error::Error;
use std::fmt;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures::future::BoxFuture;
use oncebox::consumer;
use tokio::sync::Notify;
use tokio::time::Instant;

use crate::events::fact;
use crate::functions::{MAX_RECEIVES, visibility_timeout};
use crate::latency::{self, about};
use crate::plan::{Failure, Target};
use crate::topology::Subscriber;
use crate::world::{World, lock, millis, pause};

const MAX_IN_FLIGHT: usize = 120_000;
const RETENTION: u64 = 14 * 86_400_000;
/// The time for which a FIFO queue drops messages with a known deduplication id.
const DEDUPLICATION: u64 = 300_000;
/// The longest time from a receive to the end of the visibility timeout, in milliseconds.
const MAX_VISIBILITY: u64 = 12 * 3_600_000;

/// A queue with its dead-letter queue. All times are milliseconds since the start.
pub(crate) struct Queue {
    subscriber: Subscriber,
    is_fifo: bool,
    started: Instant,
    state: Mutex<State>,
    arrived: Notify,
}

#[derive(Default)]
struct State {
    /// The messages by their group. On a standard queue, each message is a group of its own.
    groups: BTreeMap<Arc<str>, VecDeque<Message>>,
    /// When the first message of each group can be received.
    ready: BTreeSet<(u64, Arc<str>)>,
    dead: Vec<Message>,
    /// When each deduplication id was used.
    deduplication: BTreeMap<String, u64>,
    last_id: u64,
}

#[derive(Debug, Clone)]
pub(crate) struct Message {
    id: u64,
    /// The name of its event, or an empty string.
    pub(crate) event: Arc<str>,
    pub(crate) body: Arc<str>,
    pub(crate) group: Arc<str>,
    pub(crate) receives: u32,
    pub(crate) sent_at: u64,
    pub(crate) first_received_at: u64,
    received_at: u64,
    visible_at: u64,
}

impl Message {
    pub(crate) fn id(&self) -> String {
        format!("m{}", self.id)
    }

    pub(crate) fn receipt_handle(&self) -> String {
        format!("{}|{}|{}", self.group, self.id, self.receives)
    }
}

impl Queue {
    pub(crate) fn new(subscriber: Subscriber, is_fifo: bool) -> Self {
        Self { subscriber, is_fifo, started: Instant::now(), state: Mutex::default(), arrived: Notify::new() }
    }

    /// Adds a message that arrives at the time `sent_at`.
    pub(crate) fn send(&self, body: &Arc<str>, group: &str, deduplication_id: &str, sent_at: u64) {
        let mut state = lock(&self.state);
        let is_fifo = self.is_fifo;
        if is_fifo {
            if state.deduplication.get(deduplication_id).is_some_and(|used_at| sent_at < used_at + DEDUPLICATION) {
                return;
            }
            state.deduplication.insert(deduplication_id.to_owned(), sent_at);
        }
        state.last_id += 1;
        let id = state.last_id;
        let group: Arc<str> = if is_fifo { group.into() } else { id.to_string().into() };
        let event = fact(body).map(|fact| fact.name).unwrap_or_default().into();
        let message = Message {
            id,
            event,
            body: Arc::clone(body),
            group: Arc::clone(&group),
            receives: 0,
            sent_at,
            first_received_at: 0,
            received_at: 0,
            visible_at: sent_at,
        };
        state.change(&group, |messages| messages.push_back(message));
        drop(state);
        self.arrived.notify_one();
    }

    /// Lets every message have been received this often more.
    pub(crate) fn add_receives(&self, receives: u32) {
        lock(&self.state).groups.values_mut().flatten().for_each(|message| message.receives += receives);
    }

    /// Waits for messages, and then for more during `window`, and receives at most `size`.
    pub(crate) async fn receive(&self, world: &World, size: usize, window: Duration) -> Vec<Message> {
        loop {
            let next = lock(&self.state).ready.first().map(|(at, _)| *at);
            match next.map(|at| at.saturating_sub(self.now())) {
                Some(0) => {
                    let _ = tokio::time::timeout(window, self.until_ready(size)).await;
                    let batch = self.take(world, size);
                    if !batch.is_empty() {
                        return batch;
                    }
                    // The queue is unreachable, or too many messages are in flight.
                    tokio::time::sleep(Duration::from_secs(1)).await;
                }
                wait => {
                    let wait = Duration::from_millis(wait.unwrap_or(86_400_000));
                    let _ = tokio::time::timeout(wait, self.arrived.notified()).await;
                }
            }
        }
    }

    /// Waits until this many groups have a message.
    async fn until_ready(&self, groups: usize) {
        while lock(&self.state).ready.iter().nth(groups - 1).is_none_or(|(at, _)| *at > self.now()) {
            self.arrived.notified().await;
        }
    }

    fn take(&self, world: &World, size: usize) -> Vec<Message> {
        let mut batch = Vec::new();
        if world.outage_until(Target::Queue(self.subscriber)).is_some() {
            return batch;
        }
        let now = self.now();
        let visible_at = now + millis(visibility_timeout(self.subscriber));
        let mut state = lock(&self.state);
        let limit = if world.plan.is_scaled { MAX_IN_FLIGHT / 200 } else { MAX_IN_FLIGHT };
        if state.groups.len() >= limit && state.in_flight(now) >= limit {
            return batch;
        }
        while batch.len() < size
            && let Some((at, group)) = state.ready.first().cloned()
            && at <= now
        {
            let mut dead = Vec::new();
            state.change(&group, |messages| {
                let mut position = 0;
                while let Some(message) = messages.get_mut(position).filter(|message| message.visible_at <= now)
                    && batch.len() < size
                {
                    if now >= message.sent_at + RETENTION {
                        world.note(&message.event, Some(self.subscriber), || "expired in the queue".to_owned());
                        messages.remove(position);
                    } else if message.receives >= MAX_RECEIVES {
                        world.note(&message.event, Some(self.subscriber), || {
                            "moved to the dead-letter queue".to_owned()
                        });
                        dead.extend(messages.remove(position));
                    } else {
                        message.receives += 1;
                        if message.receives == 1 {
                            message.first_received_at = now;
                        }
                        (message.received_at, message.visible_at) = (now, visible_at);
                        batch.push(message.clone());
                        position += 1;
                    }
                }
            });
            state.dead.extend(dead);
        }
        batch
    }

    /// Deletes a message, unless its receipt handle is too old.
    pub(crate) fn delete(&self, receipt_handle: &str) {
        let (is_fifo, now) = (self.is_fifo, self.now());
        lock(&self.state).with_message(receipt_handle, |messages, position, is_latest| {
            // On a standard queue, an older handle can work or not.
            let works =
                if is_fifo { is_latest && messages[position].visible_at > now } else { is_latest || fastrand::bool() };
            if works {
                messages.remove(position);
            }
        });
        // The next message of the group can be received now.
        self.arrived.notify_one();
    }

    /// Sets when a message becomes visible, and returns `false` if it is not in flight or after more than 12 hours.
    fn change_visibility(&self, receipt_handle: &str, timeout: u64) -> bool {
        let visible_at = self.now() + timeout;
        let changed = lock(&self.state).with_message(receipt_handle, |messages, position, is_latest| {
            let message = &mut messages[position];
            let works = is_latest
                && message.visible_at > visible_at - timeout
                && visible_at - message.received_at <= MAX_VISIBILITY;
            if works {
                message.visible_at = visible_at;
            }
            works
        });
        self.arrived.notify_one();
        changed.unwrap_or(false)
    }

    pub(crate) fn waiting(&self) -> Vec<Message> {
        lock(&self.state).groups.values().flatten().cloned().collect()
    }

    pub(crate) fn is_empty(&self) -> bool {
        lock(&self.state).groups.is_empty()
    }

    pub(crate) fn dead(&self) -> Vec<Message> {
        lock(&self.state).dead.clone()
    }

    fn now(&self) -> u64 {
        millis(self.started.elapsed())
    }
}

impl State {
    /// Changes the messages of a group, and with them the time at which it is ready.
    fn change<T>(&mut self, group: &Arc<str>, change: impl FnOnce(&mut VecDeque<Message>) -> T) -> T {
        let mut messages = self.groups.remove(group).unwrap_or_default();
        if let Some(at) = ready_at(&messages) {
            self.ready.remove(&(at, Arc::clone(group)));
        }
        let result = change(&mut messages);
        if let Some(at) = ready_at(&messages) {
            self.ready.insert((at, Arc::clone(group)));
            self.groups.insert(Arc::clone(group), messages);
        }
        result
    }

    /// Finds the message of a receipt handle. `work` also learns whether it is the handle of the latest receive.
    fn with_message<T>(
        &mut self,
        receipt_handle: &str,
        work: impl FnOnce(&mut VecDeque<Message>, usize, bool) -> T,
    ) -> Option<T> {
        let mut parts = receipt_handle.rsplitn(3, '|');
        let (receives, id, group) =
            (parts.next()?.parse::<u32>().ok()?, parts.next()?.parse::<u64>().ok()?, parts.next()?);
        self.change(&group.into(), |messages| {
            let position = messages.iter().position(|message| message.id == id)?;
            let is_latest = messages[position].receives == receives;
            Some(work(messages, position, is_latest))
        })
    }

    fn in_flight(&self, now: u64) -> usize {
        let waiting = self.ready.range((now + 1, Arc::from(""))..).flat_map(|(_, group)| &self.groups[group]);
        waiting.filter(|message| message.receives > 0 && message.visible_at > now).count()
    }
}

/// Returns when the first message of a group can be received. The messages that were received are always the first
/// ones, and no other message of the group can be received while one of them is in flight.
fn ready_at(messages: &VecDeque<Message>) -> Option<u64> {
    let received = messages.iter().take_while(|message| message.receives > 0);
    received.map(|message| message.visible_at).max().or_else(|| Some(messages.front()?.visible_at))
}

/// What the consumer needs to delay messages.
pub(crate) struct QueueClient(pub(crate) Arc<World>, pub(crate) Subscriber);

impl fmt::Debug for QueueClient {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "QueueClient({})", self.1.name())
    }
}

impl QueueClient {
    /// Waits until a request has arrived, unless it fails on its way.
    async fn reach(&self) -> Result<(), &'static str> {
        let Self(world, subscriber) = self;
        world.calls.fetch_add(1, Ordering::Relaxed);
        about(latency::SQS).await;
        match world.failure(Target::Queue(*subscriber)) {
            None => {}
            Some(Failure::Hangs) => std::future::pending().await,
            Some(Failure::IsSlow) => pause(100..2_000).await,
            Some(_) => return Err("the queue did not answer"),
        }
        Ok(())
    }
}

impl consumer::Queue for QueueClient {
    fn delay<'a>(
        &'a self,
        _queue_arn: &'a str,
        entries: &'a [(String, u32)],
    ) -> BoxFuture<'a, Result<(), Box<dyn Error + Send + Sync>>> {
        Box::pin(async move {
            let Self(world, subscriber) = self;
            self.reach().await?;
            let change = |(handle, seconds): &(String, u32)| {
                world.queue(*subscriber).change_visibility(handle, u64::from(*seconds) * 1000)
            };
            let changed = entries.iter().filter(|entry| change(entry)).count();
            if changed == entries.len() { Ok(()) } else { Err("a message is not in flight".into()) }
        })
    }

    fn delete<'a>(
        &'a self,
        _queue_arn: &'a str,
        receipt_handles: &'a [String],
    ) -> BoxFuture<'a, Result<(), Box<dyn Error + Send + Sync>>> {
        Box::pin(async move {
            let Self(world, subscriber) = self;
            self.reach().await?;
            receipt_handles.iter().for_each(|handle| world.queue(*subscriber).delete(handle));
            Ok(())
        })
    }
}
