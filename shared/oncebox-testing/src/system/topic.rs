//! Plays relay and topic: copies new outbox rows and the test's messages to the queues of their subscribers.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::rc::Rc;

use oncebox::event::Envelope;
use oncebox::operations::StoredEvent;
use oncebox::operations::names::HEAD_KEY;
use oncebox::quarantine::QuarantinedMessage;

use super::failure::fail;
use super::queues::Queues;
use super::setup::Process;
use super::subscription::Subscription;
use crate::invocation::History;
use crate::kit::{Kit, SentMessage, SqsMessage};
use crate::memory::{Change, StreamRecord};
use crate::names::is_slip;

type Subscriber = (Rc<dyn Process>, Subscription);

pub(super) struct Topic {
    kit: Rc<Kit>,
    history: Rc<History>,
    /// The consumer and the subscription of each queue.
    subscribers: Vec<Subscriber>,
    /// The types that any deployed version of a consumer handles.
    handled: BTreeSet<&'static str>,
    /// The types that have been published, and whether the test has named one that no queue receives.
    published: BTreeMap<String, bool>,
    /// The ids of the events that have gone to each queue.
    received: HashSet<(usize, String)>,
    pub(super) queues: Queues,
    /// How many records of the outbox table's stream have been read.
    streamed: usize,
    /// The events that the relay has published.
    pub(super) events: Vec<Envelope>,
}

impl Topic {
    pub(super) fn new(kit: &Rc<Kit>, history: &Rc<History>, subscribers: Vec<Subscriber>) -> Self {
        let (kit, history) = (Rc::clone(kit), Rc::clone(history));
        Self {
            kit,
            history,
            handled: subscribers.iter().flat_map(|(consumer, _)| consumer.types_of_outboxes()).collect(),
            published: BTreeMap::new(),
            subscribers,
            received: HashSet::new(),
            queues: Queues::default(),
            streamed: 0,
            events: Vec::new(),
        }
    }

    /// Names the consumers that would retry a type which another consumer handles, even if the test sends no such event.
    pub(super) fn check_handlers(&self) -> Result<(), String> {
        let mut published = BTreeSet::new();
        for (consumer, subscription) in &self.subscribers {
            published.extend(consumer.types_of_outboxes().into_iter().filter(|name| subscription.accepts(name)));
        }

        let problems = Vec::from_iter(self.subscribers.iter().filter_map(|(consumer, subscription)| {
            let is_retried = |name: &&&str| subscription.accepts(name) && consumer.lacks_handler(name);
            let retried = Vec::from_iter(published.iter().filter(is_retried));
            (!retried.is_empty()).then(|| {
                format!(
                    "{} neither handles nor ignores types that another consumer handles, so it would retry them; add \
                     .ignore({retried:?}) to its wiring function, or handlers",
                    consumer.name()
                )
            })
        }));
        if problems.is_empty() { Ok(()) } else { Err(problems.join("\n")) }
    }

    /// Gives the queue of the consumer with the same name to `consumer`, and returns that queue.
    pub(super) fn replace(&mut self, consumer: &Rc<dyn Process>) -> Result<usize, String> {
        let queue = self.queue_of(consumer.name())?;
        self.subscribers.get_mut(queue).expect("every queue has a consumer").0 = Rc::clone(consumer);
        self.handled.extend(consumer.types_of_outboxes());
        Ok(queue)
    }

    /// Describes a type that a subscription or a message of the test names, and that no handler has.
    pub(super) fn mistyped_type(&self) -> Option<String> {
        let handled = Vec::from_iter(&self.handled);
        let in_subscription = self.subscribers.iter().find_map(|(consumer, subscription)| {
            // With a decoder, this is empty, because the handlers can have other names than the subscription.
            let own = consumer.types_of_outboxes();
            // A subscription that has all of them can list a type for a version that this test does not deploy.
            let is_meant = |name: &str, other: &str| {
                !subscription.accepts(other) && (consumer.lacks_handler(name) || is_slip(name, other))
            };
            let name = subscription.listed_types().iter().find(|name| {
                let is_known = self.handled.contains(name.as_str()) || self.published.contains_key(*name);
                !is_known && own.iter().any(|other| is_meant(name, other))
            })?;
            Some(format!("{} subscribes to {name:?}, which nobody publishes or handles", consumer.name()))
        });
        let in_message = || {
            let mut dropped = self.published.iter().filter(|(_, is_dropped)| **is_dropped).map(|(name, _)| name);
            let name = dropped.find(|name| {
                !self.handled.contains(name.as_str()) && self.handled.iter().any(|other| is_slip(name, other))
            })?;
            Some(format!("the test publishes {name:?}, to which nobody subscribes"))
        };
        Some(format!("{}; the handled types are {handled:?}", in_subscription.or_else(in_message)?))
    }

    /// Publishes the new rows of the outbox table.
    pub(super) fn relay(&mut self) {
        let records = self.kit.memory().stream_after(self.kit.setting("OUTBOX_TABLE"), self.streamed);
        self.streamed += records.len();
        // This stream has the order of the commits, so it needs no heads.
        let is_head =
            |record: &StreamRecord| record.keys.get("sk").is_some_and(|sk| sk.as_s().is_ok_and(|sk| sk == HEAD_KEY));
        for row in records.into_iter().filter(|record| record.change == Change::Insert && !is_head(record)) {
            let stored = row.new_image.as_ref().and_then(StoredEvent::read);
            let Some((event, body)) = stored.and_then(|row| Some((Envelope::parse(&row.body).ok()?, row.body))) else {
                fail(format_args!("the relay cannot publish the outbox row {:?}, which has no valid event", row.keys))
            };
            self.check_subscriptions(&event);
            self.fan_out("the relay publishes", &SentMessage::published(&event, body, self.kit.database().now()));
            self.published.insert(event.event_type.clone(), false);
            self.events.push(event);
        }
    }

    /// Fails the test if an event misses a handler that is meant for it: its only one, or that of a consumer which can have
    /// emitted it. Other consumers can subscribe to a part of their types on purpose.
    fn check_subscriptions(&self, Envelope { event_type, cause, .. }: &Envelope) {
        let handlers = self.subscribers.iter().enumerate().filter(|(_, (consumer, _))| consumer.handles(event_type));
        let (getting, missing): (Vec<_>, Vec<_>) =
            handlers.partition(|(_, (_, subscription))| subscription.accepts(event_type));
        let has_cause = |queue| cause.causation_id.clone().is_some_and(|id| self.received.contains(&(queue, id)));
        if let Some((_, (consumer, _))) = missing.iter().find(|(queue, _)| getting.is_empty() || has_cause(*queue)) {
            // One program can run under two names. Both would then apply the event.
            let removal = getting.first().map_or_else(String::new, |(_, (other, _))| {
                format!("{} already applies it, so remove this handler, or else, if both must apply it, ", other.name())
            });
            fail(format_args!(
                "{} has a handler for {event_type}, but its subscription lacks that type, so the event never arrives; \
                 {removal}add {event_type:?} to the subscription, in this test and in your template",
                consumer.name()
            ));
        }
    }

    /// Publishes a message of the test.
    pub(super) fn publish(&mut self, message: SqsMessage) {
        let message = self.prepare(message);
        self.fan_out("the test publishes", &message);
        let is_received = self.subscribers.iter().any(|(_, subscription)| subscription.accepts(&message.event_type));
        self.published.entry(message.event_type).or_insert(!is_received);
    }

    /// Sends a message of the test to the queue of one consumer.
    #[track_caller]
    pub(super) fn send(&mut self, consumer: &str, message: SqsMessage) {
        let message = self.prepare(message);
        self.send_to("the test sends", consumer, &message);
    }

    /// Sends a message from quarantine back to the queue of its consumer.
    #[track_caller]
    pub(super) fn send_back(&mut self, from: &QuarantinedMessage, message: SqsMessage) {
        let mut message = self.prepare(message);
        if !from.event_type.is_empty() {
            message.label = format!("{} {}", from.event_type, from.aggregate_id).trim_end().to_owned();
        }
        self.send_to("the test redrives", &from.owner, &message);
    }

    #[track_caller]
    fn send_to(&mut self, action: &str, consumer: &str, message: &SentMessage) {
        let queue = match self.queue_of(consumer) {
            Ok(queue) => queue,
            Err(problem) => panic!("{problem}"),
        };
        let queued = self.enqueue(queue, message);
        self.history.add(format_args!("{action} {}: {queued}", message.label));
    }

    fn queue_of(&self, consumer: &str) -> Result<usize, String> {
        let names = Vec::from_iter(self.subscribers.iter().map(|(consumer, _)| consumer.name()));
        let queue = names.iter().position(|name| *name == consumer);
        queue.ok_or_else(|| format!("the system has no consumer {consumer:?}, only {names:?}"))
    }

    fn prepare(&mut self, message: SqsMessage) -> SentMessage {
        self.relay();
        let database = self.kit.database();
        let mut message = message.send(String::new(), false, database.new_id(), database.now());
        message.label = message.subject();
        message
    }

    fn fan_out(&mut self, action: &str, message: &SentMessage) {
        let subscriptions = self.subscribers.iter().map(|(_, subscription)| subscription).enumerate();
        let accepting = subscriptions.filter(|(_, subscription)| subscription.accepts(&message.event_type));
        let queues: Vec<usize> = accepting.map(|(queue, _)| queue).collect();
        let queued: Vec<String> = queues.into_iter().map(|queue| self.enqueue(queue, message)).collect();
        let queued = if queued.is_empty() { "no consumer subscribes to it".to_owned() } else { queued.join(", ") };
        self.history.add(format_args!("{action} {}: {queued}", message.label));
    }

    /// Adds a message to a queue, and describes where it is.
    fn enqueue(&mut self, queue: usize, message: &SentMessage) -> String {
        let (consumer, subscription) = self.subscribers.get(queue).expect("every queue has a consumer");
        let (consumer, mut message) = (consumer.name(), message.clone());
        self.received.extend(Envelope::parse(&message.body).map(|event| (queue, event.id)));
        if subscription.is_fifo {
            message.group.get_or_insert_with(|| message.aggregate.clone());
        }
        self.queues.add(queue, subscription, message, self.kit.database().now());
        format!("message {} for {consumer}", self.queues.originals())
    }
}
