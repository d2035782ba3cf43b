//! What lies between the outboxes and the consumers.

use std::collections::{BTreeMap, BTreeSet};

use super::connections::Connections;
use super::queue;
use super::system::{Function, System};
use crate::aws::address::Address;

/// A topic, an event bus, or the routes that name queues directly.
#[derive(Debug, Default)]
pub(crate) struct Channel {
    /// The ARN, or `None` for the routes to queues.
    pub(crate) arn: Option<String>,
    pub(crate) outboxes: BTreeSet<String>,
    /// Whether one of these outboxes is selected. Otherwise it is another service's, and has no figures.
    pub(crate) is_selected: bool,
    /// The names of the queues that get its events.
    pub(crate) queues: BTreeSet<String>,
    /// How many subscribers it has outside the selection.
    pub(crate) other_subscribers: usize,
    pub(crate) is_missing: bool,
    /// Whether a consumer's queue admits it, but has no subscription.
    pub(crate) is_broken: bool,
    /// Whether its subscriptions are known.
    pub(crate) is_read: bool,
}

/// Returns the channels of the selected outboxes, and the others that should feed a selected consumer.
pub(crate) fn of(system: &System, connections: &Connections) -> Vec<Channel> {
    let subscriptions = &connections.subscriptions;
    let broken = Vec::from_iter(system.consumers().flat_map(|consumer| connections.broken(consumer)));
    let routed = connections.outboxes.iter().flat_map(|outbox| outbox.addresses().map(move |to| (to, Some(outbox))));
    let senders = subscriptions.all.iter().map(|one| &one.topic).chain(broken.iter().map(|one| &one.topic));

    let mut channels: BTreeMap<Option<String>, Channel> = BTreeMap::new();
    for (address, outbox) in routed.chain(senders.map(|topic| (topic.as_str(), None))) {
        let own = subscriptions.all.iter().filter(|one| one.topic == address).map(|one| &one.queue);
        let direct = system.consumers().flat_map(Function::queues).map(|mapping| &mapping.source);
        let queues = Vec::from_iter(own.chain(direct.filter(|arn| queue::is_at(arn, address))));
        let is_selected = outbox.is_some_and(|outbox| outbox.is_selected);
        let is_broken = broken.iter().any(|one| one.topic == address);
        if !is_selected && !is_broken && queues.is_empty() {
            continue;
        }

        let arn = address.is_arn().then(|| address.to_owned());
        let channel = channels.entry(arn.clone()).or_insert_with(|| Channel { arn, ..Channel::default() });
        channel.outboxes.extend(outbox.map(|outbox| outbox.table.clone()));
        channel.queues.extend(queues.into_iter().map(|arn| queue::name(arn).to_owned()));
        channel.other_subscribers = subscriptions.others.iter().filter(|one| one.topic == address).count();
        channel.is_selected |= is_selected;
        channel.is_missing = subscriptions.missing_topics.iter().any(|missing| missing == address);
        channel.is_broken = is_broken;
        channel.is_read = !subscriptions.remote.iter().any(|remote| remote == address)
            && subscriptions.unread.iter().all(|unread| unread.topic != address);
    }
    channels.into_values().collect()
}
