//! Checks the way from a topic or event bus to a queue.

use std::collections::{BTreeMap, BTreeSet};

use oncebox::outbox::{Destination, Routes};

use super::doctor::Doctor;
use crate::aws::address::Address;
use crate::aws::policy::{Request, has_other_sender, sending_services};
use crate::deployment::connections::IN_TEMPLATE;
use crate::deployment::queue::{self, Queue};
use crate::deployment::subscriptions::Subscription;
use crate::deployment::system::{Function, Setting};

impl Doctor<'_> {
    /// Checks how events come into a queue.
    pub(super) fn check_source(&mut self, consumer: &Function, queue: &Queue) {
        let own = self.facts.subscriptions.all.iter().filter(|one| one.queue == queue.arn);
        let own: Vec<_> = own.cloned().collect();
        if own.is_empty() {
            self.check_unsubscribed_queue(consumer, queue);
        }

        let others = self.facts.senders.subscriptions.iter().filter(|one| one.queue == queue.arn);
        let all: Vec<_> = own.into_iter().chain(others.cloned()).collect();
        for subscription in &all {
            self.check_subscription(queue, subscription);
        }
        self.check_denied_topics(queue, &all);
        self.check_queue_keys(queue, &all);
    }

    /// Reports a queue without a subscription, unless a route names it or another system can send to it.
    fn check_unsubscribed_queue(&mut self, consumer: &Function, queue: &Queue) {
        let routes = self.routes();
        let addresses: BTreeSet<&str> = routes.iter().flat_map(Routes::all).map(Destination::address).collect();
        let is_direct = addresses.iter().any(|to| queue::is_at(&queue.arn, to));
        // Without an outbox, the events come from another system, and a queue can also get some from both.
        let is_known = !addresses.is_empty()
            && self.facts.subscriptions.remote.is_empty()
            && consumer.setting(Setting::ConsumedSources).is_none()
            && !has_other_sender(&queue.policy, &addresses);
        if !is_direct && is_known {
            self.report(
                "subscription",
                queue.name(),
                "no topic, event bus or route sends events to it",
                "its consumer never gets an event",
                format!("subscribe the queue to the topic of the routes {IN_TEMPLATE}, or add a rule to their event bus; if \
                     another system sends to the queue, name its source in CONSUMED_SOURCES"),
            );
        }
    }

    fn check_subscription(&mut self, queue: &Queue, subscription: &Subscription) {
        if subscription.topic.is_fifo() != queue.arn.is_fifo() {
            self.report(
                "fifo-queue",
                queue.name(),
                format!("either it or {} is FIFO, but not both", queue::name(&subscription.topic)),
                "events lose their order, or are not delivered",
                "use a FIFO topic with a FIFO queue, or a standard topic with a standard queue",
            );
        }
        if subscription.dead_letters.is_none() {
            self.report(
                "subscription-dead-letters",
                queue.name(),
                format!("what it gets from {} has no dead-letter queue", queue::name(&subscription.sender)),
                "events that cannot be delivered are dropped",
                "add a RedrivePolicy to the subscription, or a DeadLetterConfig to the target of the rule",
            );
        }
        if subscription.is_admitted_by(queue) == Some(false) {
            self.report(
                "queue-policy",
                queue.name(),
                format!("its policy does not allow {} to send messages", queue::name(&subscription.sender)),
                "its consumer never gets an event",
                format!(
                    "allow sqs:SendMessage to {}, with {} as aws:SourceArn, and exempt it from every Deny",
                    subscription.service(),
                    subscription.sender
                ),
            );
        }
    }

    /// Reports the subscriptions that only the list of the whole account shows.
    fn check_denied_topics(&mut self, queue: &Queue, checked: &[Subscription]) {
        let denied = self.facts.denied_topics.iter().filter(|(arn, _)| *arn == queue.arn);
        for (_, topic) in denied.filter(|(_, topic)| checked.iter().all(|one| one.topic != *topic)) {
            self.report(
                "queue-policy",
                queue.name(),
                format!(
                    "it is subscribed to {}, but its policy does not allow that topic to send messages",
                    queue::name(topic)
                ),
                "its consumer never gets an event of that topic",
                format!("add {topic} to SenderTopics in SAM, senderTopics in CDK, or sender_topics in Terraform"),
            );
        }
    }

    /// Only the queue's policy shows a bucket, or a topic of another account.
    fn check_queue_keys(&mut self, queue: &Queue, subscriptions: &[Subscription]) {
        let admitted = sending_services(&queue.policy);
        let senders = subscriptions.iter().filter(|one| !one.has_role).map(Subscription::service).collect();
        self.check_key(queue, &admitted | &senders, "its consumer never gets an event");

        let facts = self.facts;
        for (arn, dead_letters) in &facts.queues {
            let users = subscriptions.iter().filter(|one| one.dead_letters.as_ref() == Some(arn));
            let mut services: BTreeSet<&str> = users.map(Subscription::service).collect();
            if queue.dead_letters.as_ref() == Some(arn) {
                // S3 has no dead-letter queues.
                let shared = &sending_services(&dead_letters.policy) & &admitted;
                services.extend(shared.into_iter().filter(|service| *service != "s3.amazonaws.com"));
            }
            self.check_key(dead_letters, services, "events that cannot be delivered are dropped");
        }
    }

    fn check_key(&mut self, queue: &Queue, services: BTreeSet<&str>, cost: &'static str) {
        let Some(key) = queue.kms_key.as_ref().filter(|key| !self.facts.system.is_remote(key)) else { return };
        for service in services {
            let policy = self.facts.keys.get(key);
            let is_allowed = |action: &str| {
                policy.is_some_and(|policy| {
                    !Request { service, action, resource: None, source: None }.is_denied_by(policy)
                })
            };
            if is_allowed("kms:GenerateDataKey") && is_allowed("kms:Decrypt") {
                continue;
            }
            self.report(
                "queue-key",
                queue.name(),
                format!("{service} may not use its encryption key {key}"),
                cost,
                format!(
                    "use SqsManagedSseEnabled, or a key whose policy allows kms:GenerateDataKey* and kms:Decrypt to {service}"
                ),
            );
        }
    }

    fn routes(&self) -> Vec<Routes> {
        let system = &self.facts.system;
        system.values(Setting::OutboxTable).into_iter().map(|table| system.routes(table)).collect()
    }

    /// SQS knows where a dead letter came from, but not for whom a topic could not deliver one.
    pub(super) fn check_shared_dead_letters(&mut self) {
        let mut users: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
        for subscription in &self.facts.subscriptions.all {
            if let Some(dead_letters) = &subscription.dead_letters {
                users.entry(dead_letters).or_default().insert(queue::name(&subscription.queue));
            }
        }
        for (dead_letters, queues) in users.into_iter().filter(|(_, queues)| queues.len() > 1) {
            let queues = queues.into_iter().collect::<Vec<_>>().join(" and ");
            self.report(
                "shared-dead-letters",
                queue::name(dead_letters),
                format!("it gets the events that could not be delivered to {queues}"),
                "nobody knows to which queue such an event must be sent",
                "give the subscriptions of each queue a dead-letter queue of their own",
            );
        }
    }
}
