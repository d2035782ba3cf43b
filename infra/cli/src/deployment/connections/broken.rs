//! Connections that a queue's policy expects, but that deliver nothing.

use std::collections::BTreeSet;

use oncebox::operations::StoredEvent;

use super::{Connections, Outbox, are_twins};
use crate::aws::address::Address;
use crate::aws::policy;
use crate::deployment::queue;
use crate::deployment::subscriptions::Reach;
use crate::deployment::system::{Function, System};

/// After a subscription by hand, CloudFormation keeps the ARN of the deleted one, and its next change of the filter fails.
pub(crate) const IN_TEMPLATE: &str =
    "in its template (if that has the subscription, follow \"Restore a subscription\" in docs/how-to/changes.md)";

/// A topic or event bus that a consumer's queue admits, but that delivers to none of its queues.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Broken {
    /// The name of the function.
    pub(crate) consumer: String,
    pub(crate) topic: String,
    /// The rule, if other rules of the event bus work.
    rule: Option<String>,
    /// Whether the topic no longer exists.
    pub(crate) is_deleted: bool,
    pub(crate) has_working_source: bool,
}

impl Connections {
    /// Returns the broken connection that an event would have taken.
    pub(crate) fn broken_for(&self, consumer: &Function, outbox: &Outbox, event: &StoredEvent) -> Option<Broken> {
        let destinations = outbox.destinations(event);
        let is_on_its_way = |broken: &Broken| destinations.iter().any(|to| to.address() == broken.topic);
        let broken = self.broken(consumer).into_iter().find(is_on_its_way);
        let broken =
            broken.or_else(|| destinations.iter().find_map(|to| self.left_behind(consumer, to.address(), event)))?;
        (self.subscriptions.reach(consumer, destinations, event) == Reach::Refused).then_some(broken)
    }

    /// Returns the missing subscription if this event's route has switched to FIFO or back, and the old topic would deliver it.
    fn left_behind(&self, consumer: &Function, topic: &str, event: &StoredEvent) -> Option<Broken> {
        let twin = topic.strip_suffix(".fifo").map_or_else(|| format!("{topic}.fifo"), str::to_owned);
        let is_taken = self.subscriptions.between(&twin, consumer).any(|one| one.accepts(event) == Some(true));
        (is_taken && !self.subscriptions.leads_to(topic, consumer)).then(|| Broken {
            consumer: consumer.name.clone(),
            topic: topic.to_owned(),
            rule: None,
            is_deleted: false,
            has_working_source: true,
        })
    }

    /// Returns the broken connections of a consumer, as far as the subscriptions were read.
    pub(crate) fn broken(&self, consumer: &Function) -> Vec<Broken> {
        let admitted = self.admitted(consumer);
        let routed = BTreeSet::from_iter(self.outboxes.iter().flat_map(Outbox::addresses));
        let is_connected = |address: &&str| self.subscriptions.leads_to(address, consumer);

        let (mut topics, mut has_working_source) = (BTreeSet::new(), routed.iter().any(is_connected));
        for sender in &admitted {
            // Of a standard topic and its FIFO topic, only those that a route names count. Without a route, both do.
            let mut used = Vec::from_iter(routed.iter().copied().filter(|topic| are_twins(topic, sender)));
            if used.is_empty() {
                used.extend(admitted.iter().map(String::as_str).filter(|topic| are_twins(topic, sender)));
            }
            if used.iter().all(|topic| self.subscriptions.is_known(topic, consumer) && !is_connected(topic)) {
                topics.extend(used.last().copied());
            } else {
                has_working_source = true;
            }
        }

        let broken = topics.into_iter().map(|topic| Broken {
            consumer: consumer.name.clone(),
            topic: topic.to_owned(),
            rule: None,
            is_deleted: self.subscriptions.missing_topics.iter().any(|missing| missing == topic),
            has_working_source,
        });
        let rules = self.broken_rules(consumer).into_iter().map(|rule| Broken {
            consumer: consumer.name.clone(),
            topic: policy::bus_of(rule).unwrap_or_default(),
            rule: Some(rule.to_owned()),
            is_deleted: false,
            has_working_source: true,
        });
        broken.chain(rules).collect()
    }

    /// Returns the consumers whose only topic is gone. No outbox leads there, so no event shows what they lose.
    pub(crate) fn cut_off<'a>(&self, system: &'a System) -> Vec<(&'a Function, Broken)> {
        let all =
            system.consumers().flat_map(|consumer| self.broken(consumer).into_iter().map(move |one| (consumer, one)));
        all.filter(|(_, one)| one.is_deleted && !one.has_working_source && !self.is_routed_to(&one.topic)).collect()
    }

    /// Returns the rules that a consumer's queues admit and that are missing or disabled, while others of their event bus work.
    fn broken_rules(&self, consumer: &Function) -> BTreeSet<&str> {
        let queues = consumer.queues().filter_map(|mapping| self.queue(&mapping.source));
        let mut rules = BTreeSet::from_iter(queues.flat_map(|queue| policy::admitted_rules(&queue.policy)));
        rules.retain(|rule| {
            let bus = policy::bus_of(rule).unwrap_or_default();
            let is_used = self.subscriptions.is_known(&bus, consumer) && self.subscriptions.leads_to(&bus, consumer);
            is_used && self.subscriptions.between(&bus, consumer).all(|one| one.sender != *rule)
        });
        rules
    }
}

impl Broken {
    pub(crate) fn problem(&self) -> String {
        let state = if self.is_deleted { "no longer exists" } else { "delivers to none of its queues" };
        format!("it expects events from {}, which {state}", self.rule.as_ref().unwrap_or(&self.topic))
    }

    pub(crate) fn remedy(&self) -> String {
        match queue::name(&self.topic) {
            _ if self.is_deleted => "subscribe its queue to the publisher's present topic, and admit that".to_owned(),
            name if self.topic.is_of_event_bridge() => format!("add or enable its rule on {name}"),
            name if name.is_fifo() => format!("subscribe its FIFO queue to {name} {IN_TEMPLATE}"),
            name => format!("subscribe its queue to {name} {IN_TEMPLATE}"),
        }
    }
}
