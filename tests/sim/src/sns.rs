//! SNS topics, which copy each message to the queues of their subscribers.

use std::future::{pending, ready};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use futures::future::BoxFuture;
use oncebox::event::Envelope;
use oncebox::outbox::Destination;
use oncebox::relay::{OutboundMessage, PublishError, Publisher};

use crate::events::{Poison, fact};
use crate::latency::{self, about};
use crate::plain_json;
use crate::plan::{Failure, Target};
use crate::sns_attributes::Treatment;
use crate::topology::{Subscriber, Topic};
use crate::world::{World, lock, millis, pause, random};

/// What the library needs to publish.
#[derive(Debug, Clone)]
pub(crate) struct Topics(pub(crate) Arc<World>);

/// A message to publish.
pub(crate) struct Outgoing {
    pub(crate) body: Arc<str>,
    pub(crate) group_id: String,
    pub(crate) deduplication_id: String,
    pub(crate) treatment: Treatment,
}

impl Publisher for Topics {
    fn publish<'a>(
        &'a self,
        destination: &'a Destination,
        messages: &'a [OutboundMessage],
    ) -> BoxFuture<'a, Vec<Result<(), PublishError>>> {
        let address = destination.address();
        let topic = Topic::ALL.into_iter().find(|topic| topic.arn() == address);
        if let Some(topic) = topic.filter(|_| self.0.has_tenants()) {
            messages.iter().for_each(|message| check_group(topic, message));
        }
        let messages = messages.iter().map(|message| Outgoing {
            body: message.body.as_str().into(),
            group_id: message.group_id.clone(),
            deduplication_id: message.deduplication_id.clone(),
            treatment: topic.map_or(Treatment::Delivers, |_| Treatment::of(destination, message)),
        });
        if let Some(topic) = topic {
            return Box::pin(publish(&self.0, topic, messages.collect()));
        }
        // Messages from quarantine go directly to the queue.
        let name = address.rsplit('/').next().unwrap().trim_end_matches(".fifo");
        let queue = self.0.queue(Subscriber::parse(name).unwrap());
        let send = |sent: Outgoing| queue.send(&sent.body, &sent.group_id, &sent.deduplication_id, self.0.now());
        Box::pin(ready(messages.map(send).map(Ok).collect()))
    }
}

/// Checks that only the fair standard topic groups by tenant.
fn check_group(topic: Topic, message: &OutboundMessage) {
    let event = Envelope::parse(&message.body).unwrap();
    let aggregate = format!("{}#{}", event.aggregate_type, event.aggregate_id);
    let tenant = event.extensions.get("fairgroup").filter(|_| topic == Topic::Orders);
    assert_eq!(message.group_id, tenant.unwrap_or(&aggregate), "the message group at {topic:?}");
}

/// Sends a request, which arrives even if the sender stops waiting.
pub(crate) fn publish(
    world: &Arc<World>,
    topic: Topic,
    messages: Vec<Outgoing>,
) -> impl Future<Output = Vec<Result<(), PublishError>>> + Send + use<> {
    let world = Arc::clone(world);
    let request = tokio::spawn(async move { accept(&world, topic, &messages).await });
    async move { request.await.unwrap() }
}

async fn accept(world: &World, topic: Topic, messages: &[Outgoing]) -> Vec<Result<(), PublishError>> {
    let fail = |reason: &str| Err(PublishError::Retryable(reason.to_owned()));
    let failure = world.failure(Target::Topic(topic));
    world.calls.fetch_add(1, Ordering::Relaxed);
    about(latency::SNS / 2).await;
    match failure {
        Some(Failure::Refuses) => return vec![fail("InternalError"); messages.len()],
        Some(Failure::Hangs) => pending().await,
        Some(Failure::IsSlow) => pause(500..8_000).await,
        _ => {}
    }
    let is_rejected = |body: &str| {
        let is_repaired = topic != Topic::Orders || world.is_repaired.load(Ordering::Relaxed);
        !is_repaired && fact(body).is_some_and(|fact| fact.poison == Poison::Rejected)
    };
    let mut results = Vec::new();
    for message in messages {
        results.push(if failure == Some(Failure::Throttles) {
            fail("Throttled")
        } else if is_rejected(&message.body) || message.treatment == Treatment::Refuses {
            Err(PublishError::Rejected("InvalidParameter".to_owned()))
        } else if message.treatment == Treatment::Drops {
            Ok(())
        } else {
            copy(world, topic, message, failure == Some(Failure::Repeats));
            Ok(())
        });
    }
    about(latency::SNS.div_ceil(2)).await;
    if failure == Some(Failure::LosesAnswers) {
        return vec![fail("timeout"); messages.len()];
    }
    results
}

/// Sends a message to each queue. SNS retries for as long as a queue cannot be reached.
fn copy(world: &World, topic: Topic, message: &Outgoing, is_repeated: bool) {
    let Outgoing { body, group_id, deduplication_id, .. } = message;
    let event = fact(body).map(|fact| fact.name).unwrap_or_default();
    world.note(&event, None, || format!("published to {topic:?}"));
    if topic.is_fifo() {
        lock(&world.published).accepted.push(event);
    }
    let subscribers = Subscriber::ALL.into_iter().filter(|subscriber| world.is_subscribed(*subscriber));
    let shop = (world.has_shop() && topic != Topic::Mails).then_some(Subscriber::Shop);
    for subscriber in subscribers.filter(|subscriber| world.plan.subscription(*subscriber) == topic).chain(shop) {
        for _ in 0..=u32::from(is_repeated) {
            let now = world.now();
            let delay = match world.outage_until(Target::Queue(subscriber)) {
                Some(end) => end - now + millis(random(0..20_000)),
                None if fastrand::u8(..) < 4 => millis(random(100..5_000)),
                None => millis(random(5..100)),
            };
            let body = plain_json::body_for(world, subscriber, body);
            world.queue(subscriber).send(&body, group_id, deduplication_id, now + delay);
        }
    }
}
