//! What sends to the consumers' queues besides the topics and event buses of the routes. Only the queues' policies name it.

use std::collections::BTreeSet;

use super::connections::{Connections, Outbox};
use super::queue;
use super::subscriptions::{Subscription, Subscriptions};
use super::system::{Function, System};
use crate::aws::Aws;
use crate::aws::address::Address;
use crate::aws::policy;

#[derive(Debug, Clone, Default)]
pub(crate) struct Senders {
    /// Those of other topics, and the rules of other event buses.
    pub(crate) subscriptions: Vec<Subscription>,
    /// The ARNs of the queues whose senders all have a subscription or rule that could be read.
    pub(crate) known: BTreeSet<String>,
    /// The destinations of the outboxes that feed the consumers, also of those of other services.
    pub(crate) routed: BTreeSet<String>,
}

impl Senders {
    /// Also adds the subscriptions of the senders without an outbox to the connections.
    pub(crate) async fn read(aws: &Aws, system: &System, connections: &mut Connections) -> Self {
        let is_readable = |arn: &str| (arn.is_topic() || arn.is_of_event_bridge()) && !system.is_remote(arn);
        let mut others = BTreeSet::from_iter(system.consumers().flat_map(|consumer| connections.admitted(consumer)));
        others.retain(|arn| is_readable(arn) && !connections.own_subscriptions.tried.contains(arn));
        let unread =
            others.iter().map(String::as_str).filter(|arn| !connections.subscriptions.tried.contains(*arn)).collect();
        connections.subscriptions.add(Subscriptions::of(aws, system, unread).await);
        if let Some(unread) = connections.subscriptions.unread.iter().find(|unread| others.contains(&unread.topic)) {
            aws.gaps.add_expected(format!("other senders were not checked: {}", unread.problem));
            return Self::default();
        }

        let queues = system.consumers().flat_map(Function::queues).filter_map(|one| connections.queue(&one.source));
        let known = queues.filter(|queue| {
            let is_direct =
                connections.outboxes.iter().flat_map(Outbox::addresses).any(|to| queue::is_at(&queue.arn, to));
            !is_direct && policy::admitted(&queue.policy).iter().all(|arn| arn.as_deref().is_some_and(is_readable))
        });
        Self {
            subscriptions: connections
                .subscriptions
                .all
                .iter()
                .filter(|one| others.contains(&one.topic))
                .cloned()
                .collect(),
            routed: connections.outboxes.iter().flat_map(Outbox::addresses).map(str::to_owned).collect(),
            known: known.map(|queue| queue.arn.clone()).collect(),
        }
    }
}
