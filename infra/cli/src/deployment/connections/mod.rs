//! Who feeds the selected consumers, and who reads the selected outboxes.
//!
//! There is no registry of services. An outbox feeds a consumer if one of its routes names the consumer's queue, or a topic or
//! event bus that delivers to it. A queue's policy names the senders that it expects, so a sender without a subscription is a
//! [broken](Broken) connection. Names never count, and the stages of a service therefore stay apart.
//!
//! Only the connections of the selection are followed. Other services in the account cost nothing but pages of listings.
//!
//! | Word | Meaning |
//! |---|---|
//! | An address *leads to* a consumer. | It is the consumer's queue, or has a subscription or rule for that queue. |
//! | An outbox *feeds* a consumer. | One of its addresses leads to the consumer, or should, or may. |
//! | An event *reaches* a consumer. | Its address leads to the consumer, and the filter accepts the event. |
//! | *foreign* | Of another service. The tool can read it, but never changes it. |
//! | *remote* | In another account or Region, where the tool cannot read it. |

mod broken;
mod forwarding;
mod left_out;

use std::collections::{BTreeMap, BTreeSet};

use futures::stream::{self, StreamExt};
use oncebox::operations::{StoredEvent, event_key};
use oncebox::outbox::{Destination, Routes};
use serde_json::Value;

pub(crate) use self::broken::{Broken, IN_TEMPLATE};
use super::other_services;
use super::queue::Queue;
use super::subscriptions::{Reach, Subscription, Subscriptions, other_rules, subscribed_topics};
use super::system::{CONCURRENT_REQUESTS, Function, Setting, System};
use crate::aws::Aws;
use crate::aws::address::Address;
use crate::aws::gaps::Gaps;
use crate::aws::policy;
use crate::failure::Failure;

#[derive(Debug, Clone, Default)]
pub(crate) struct Connections {
    /// The selected outboxes, and then the others that feed a selected consumer.
    pub(crate) outboxes: Vec<Outbox>,
    /// The selected functions, and then those that write or publish the events of the other outboxes. It tells their routes and
    /// sources. No command may invoke the additional functions, or write to their tables.
    pub(crate) publishing: System,
    /// The subscriptions behind the routes of the selected outboxes.
    pub(crate) own_subscriptions: Subscriptions,
    /// These, and the subscriptions through which the other outboxes feed.
    pub(crate) subscriptions: Subscriptions,
    /// The consumers' queues that could be read, by ARN.
    queues: BTreeMap<String, Queue>,
    /// The ARNs of their queues in this account that do not exist.
    pub(crate) deleted_queues: BTreeSet<String>,
    /// The functions outside the selection.
    others: Vec<Function>,
    /// Why there can be more sources.
    unsearched: Vec<String>,
    /// Those of these failures that can hide a loss of the selected consumers.
    failed_reads: Vec<String>,
}

#[derive(Debug, Clone, Default)]
pub(crate) struct Outbox {
    pub(crate) table: String,
    pub(crate) routes: Routes,
    pub(crate) keep_days: u32,
    pub(crate) is_selected: bool,
    /// The tables of its relays.
    tables: BTreeSet<String>,
    /// The sources of its events, or none if one of its producers does not state its source.
    sources: BTreeSet<String>,
}

impl Outbox {
    fn new(system: &System, table: &str, is_selected: bool) -> Self {
        let tables = system.relays(table).flat_map(Function::own_tables).chain([table]).map(str::to_owned).collect();
        let (routes, keep_days) = (system.routes(table), system.keep_days(table));

        // Relay and sweeper write no events. They have the routes, but neither a source nor the inbox of a router.
        let users = system.functions.iter().filter(|one| one.setting(Setting::OutboxTable) == Some(table));
        let writers = users.filter(|one| {
            one.event_source().or(one.setting(Setting::InboxTable)).is_some() || one.setting(Setting::Routes).is_none()
        });
        let sources =
            writers.map(|one| one.event_source().map(str::to_owned)).collect::<Option<_>>().unwrap_or_default();
        Self { table: table.to_owned(), routes, keep_days, is_selected, tables, sources }
    }

    /// Returns whether it is another service's, whatever is selected.
    pub(crate) fn is_foreign_to(&self, consumer: &Function) -> bool {
        consumer.own_tables().all(|table| !self.tables.contains(table))
    }

    /// Returns whether the event with this key is of one of its sources, or `None` if these are unknown.
    pub(crate) fn has_source_of(&self, key: &str) -> Option<bool> {
        let id = key.split_once('#').map_or(key, |(_, id)| id);
        (!self.sources.is_empty()).then(|| self.sources.iter().any(|source| event_key(source, id) == key))
    }

    pub(crate) fn addresses(&self) -> impl Iterator<Item = &str> {
        self.routes.all().map(Destination::address)
    }

    pub(crate) fn destinations(&self, event: &StoredEvent) -> &[Destination] {
        self.routes.destinations(&event.route, &event.event_type)
    }
}

impl Connections {
    /// Reads the connections. What cannot be read is unknown, and the command decides what that means.
    pub(crate) async fn read(aws: &Aws, system: &System) -> Self {
        let reads = system.consumers().map(|consumer| async {
            let arns = Vec::from_iter(consumer.queues().map(|mapping| mapping.source.as_str()));
            Queue::read_each(aws, &arns).await
        });
        let found: Vec<Result<Vec<Queue>, Failure>> = stream::iter(reads).buffered(CONCURRENT_REQUESTS).collect().await;

        let queues = found.iter().flatten().flatten().cloned();
        let mut connections = Self::of_queues(aws, system, queues).await;
        if connections.has_unexplained_sender(system) {
            connections.failed_reads = connections.unsearched.clone();
        }
        for (consumer, queues) in system.consumers().zip(found) {
            let mut local = consumer.queues().map(|mapping| &mapping.source).filter(|arn| !system.is_remote(arn));
            match queues {
                Ok(_) => connections
                    .deleted_queues
                    .extend(local.filter(|arn| !connections.queues.contains_key(*arn)).cloned()),
                Err(failure) => {
                    let problem = format!("the senders of a queue are unknown: {failure}");
                    connections.failed_reads.extend(local.next().map(|_| problem.clone()));
                    connections.unsearched.push(problem);
                }
            }
        }

        let buses = BTreeSet::from_iter(connections.outboxes.iter().flat_map(Outbox::addresses).map(str::to_owned));
        for bus in buses.iter().filter(|to| to.is_of_event_bridge() && !system.is_remote(to)) {
            let others = other_rules(aws, bus, &connections.subscriptions).await;
            let others = connections.searched(others);
            connections.subscriptions.others.extend(others);
        }
        connections
    }

    /// Reads the connections of queues that the caller has read.
    pub(crate) async fn of_queues(aws: &Aws, system: &System, queues: impl IntoIterator<Item = Queue>) -> Self {
        let selected = system.values(Setting::OutboxTable).into_iter().map(|table| Outbox::new(system, table, true));
        let outboxes = Vec::from_iter(selected);
        let own = Subscriptions::of(aws, system, outboxes.iter().flat_map(Outbox::addresses).collect());
        let (own, others) = futures::join!(own, other_services::functions(aws, system));

        let queues = queues.into_iter().map(|queue| (queue.arn.clone(), queue)).collect();
        let publishing = system.clone();
        let mut connections = Self {
            outboxes,
            publishing,
            subscriptions: own.clone(),
            own_subscriptions: own,
            queues,
            ..Self::default()
        };
        connections.others = connections.searched(others);
        connections.add_sources(aws, system).await;
        connections
    }

    /// Adds the outboxes outside the selection that feed it.
    async fn add_sources(&mut self, aws: &Aws, system: &System) {
        let others = System { functions: self.others.clone(), ..System::default() };
        let tables = others.values(Setting::OutboxTable).into_iter();
        let tables =
            tables.filter(|table| others.relays(table).next().is_some() && system.relays(table).next().is_none());
        let candidates = Vec::from_iter(tables.map(|table| Outbox::new(&others, table, false)));

        let admitted = BTreeSet::from_iter(system.consumers().flat_map(|consumer| self.admitted(consumer)));
        let is_admitted = |address: &&str| admitted.iter().any(|sender| are_twins(sender, address));
        let addresses =
            candidates.iter().flat_map(Outbox::addresses).filter(|to| !self.subscriptions.tried.contains(*to));
        let (mut wanted, unexplained): (BTreeSet<&str>, BTreeSet<&str>) = addresses.partition(is_admitted);
        // A policy can admit topics by a wildcard, or lack a topic by mistake.
        if unexplained.iter().any(|address| address.is_topic()) {
            let subscribed = self.searched(subscribed_topics(aws, system).await);
            wanted.extend(unexplained.iter().filter(|address| subscribed.iter().any(|(topic, _)| topic == *address)));
        }
        // A topic without an outbox can have been deleted.
        let routed = Vec::from_iter(candidates.iter().chain(&self.outboxes).flat_map(Outbox::addresses));
        let topics = admitted.iter().map(String::as_str).filter(|arn| arn.is_topic() && !system.is_remote(arn));
        wanted.extend(topics.filter(|topic| !routed.iter().any(|to| are_twins(to, topic))));
        self.subscriptions.add(Subscriptions::of(aws, system, wanted).await);

        for outbox in candidates {
            if system.consumers().any(|consumer| self.feeds(&outbox, consumer)) {
                let users = self.others.iter().filter(|one| one.setting(Setting::OutboxTable) == Some(&outbox.table));
                self.publishing.functions.extend(users.cloned());
                self.outboxes.retain(|selected| selected.table != outbox.table);
                self.outboxes.push(outbox);
            }
        }
    }

    /// Asks for the admitted topics of other accounts, whose owners can allow it. Returns why some stay unknown.
    pub(crate) async fn try_other_accounts(&mut self, aws: &Aws, system: &System) -> Vec<String> {
        let admitted = BTreeSet::from_iter(system.consumers().flat_map(|consumer| self.admitted(consumer)));
        let topics = admitted.iter().map(String::as_str).filter(|arn| {
            arn.is_topic()
                && system.is_remote(arn)
                && system.is_in_region(arn)
                && !self.subscriptions.tried.contains(*arn)
        });
        let found = Subscriptions::of_any_account(aws, system, topics.collect()).await;
        let remedy =
            |problem| format!("{problem}; the topic's owner can allow this account sns:ListSubscriptionsByTopic");
        let problems = found.unread.iter().map(|unread| remedy(&unread.problem)).collect();
        self.subscriptions.add(found);
        problems
    }

    /// Notes the failed reads in this account that can hide a loss of the selected consumers.
    pub(crate) fn note_unread(&self, gaps: &Gaps) {
        let subscriptions = self.subscriptions.unread.iter().filter(|one| self.is_routed_to(&one.topic));
        for problem in subscriptions.map(|one| &one.problem).chain(&self.failed_reads) {
            gaps.note::<()>(Err(Failure::Failed(problem.clone().into())));
        }
    }

    /// Returns whether a consumer can be fed by an outbox that was not found.
    fn has_unexplained_sender(&self, system: &System) -> bool {
        let is_explained = |sender: String| self.is_routed_to(&sender) || system.is_remote(&sender);
        let mut senders = self.queues.values().flat_map(|queue| policy::admitted(&queue.policy));
        // A route that names a queue needs no entry in its policy.
        let is_fed = |consumer| self.outboxes.iter().any(|outbox| self.feeds(outbox, consumer));
        !senders.all(|sender| sender.is_some_and(is_explained)) || !system.consumers().all(is_fed)
    }

    fn searched<T: Default>(&mut self, listing: Result<T, Failure>) -> T {
        let note = |failure| self.unsearched.push(format!("other services can be missing: {failure}"));
        listing.map_err(note).unwrap_or_default()
    }

    pub(crate) fn outbox(&self, table: &str) -> Option<&Outbox> {
        self.outboxes.iter().find(|outbox| outbox.table == table)
    }

    /// Returns the outboxes that keep their published events.
    pub(crate) fn kept(&self) -> impl Iterator<Item = &Outbox> {
        self.outboxes.iter().filter(|outbox| outbox.keep_days > 0)
    }

    /// Returns the outboxes that feed a selected consumer.
    pub(crate) fn feeding(&self, system: &System) -> impl Iterator<Item = &Outbox> {
        self.outboxes.iter().filter(|outbox| system.consumers().any(|consumer| self.feeds(outbox, consumer)))
    }

    pub(crate) fn queue(&self, arn: &str) -> Option<&Queue> {
        self.queues.get(arn)
    }

    /// Returns whether an outbox's events are judged at a consumer.
    pub(crate) fn is_judged_at(&self, outbox: &Outbox, consumer: &Function) -> bool {
        !outbox.is_foreign_to(consumer) || self.feeds(outbox, consumer)
    }

    /// Returns whether a route leads to the consumer, or should, or may.
    pub(crate) fn feeds(&self, outbox: &Outbox, consumer: &Function) -> bool {
        let admitted = self.admitted(consumer);
        let may_admit = |topic| {
            let admits = |queue: &Queue| {
                !policy::Request::to_send("sns.amazonaws.com", topic, &queue.arn).is_denied_by(&queue.policy)
            };
            consumer.queues().any(|mapping| self.queue(&mapping.source).is_none_or(admits))
        };
        outbox.addresses().any(|address| {
            if address.is_of_event_bridge() && self.subscriptions.is_known(address, consumer) {
                // Many services and stages can share an event bus, whose rules tell them apart by their sources.
                let takes = |rule: &Subscription| {
                    outbox.sources.is_empty() || outbox.sources.iter().any(|one| rule.may_take_source(one))
                };
                return self.subscriptions.between(address, consumer).any(takes)
                    || self.broken(consumer).iter().any(|one| one.topic == address);
            }
            self.subscriptions.leads_to(address, consumer)
                || admitted.iter().any(|sender| are_twins(sender, address))
                || self.subscriptions.is_unknown(address, consumer) && may_admit(address)
        })
    }

    /// Returns whether a route of an outbox leads to a topic or an event bus. A FIFO topic counts for its standard one.
    fn is_routed_to(&self, sender: &str) -> bool {
        self.outboxes.iter().flat_map(Outbox::addresses).any(|to| are_twins(to, sender))
    }

    /// Returns whether an event of the outbox is sent to the consumer.
    pub(crate) fn reach(&self, consumer: &Function, outbox: &Outbox, event: &StoredEvent) -> Reach {
        let is_unrouted = event.published_at.is_none() && outbox.destinations(event).is_empty();
        match self.subscriptions.reach(consumer, outbox.destinations(event), event) {
            _ if is_unrouted => Reach::Refused,
            Reach::Refused if self.broken_for(consumer, outbox, event).is_some() => Reach::Unsubscribed,
            reach => reach,
        }
    }

    /// Returns the filter that keeps a published event from a consumer, if a route leads there.
    pub(crate) fn refusing_filter(&self, consumer: &Function, outbox: &Outbox, event: &StoredEvent) -> Option<Value> {
        let mut ways =
            outbox.destinations(event).iter().flat_map(|to| self.subscriptions.between(to.address(), consumer));
        let is_refused = || event.published_at.is_some() && self.reach(consumer, outbox, event) == Reach::Refused;
        ways.next().filter(|_| is_refused()).map(|way| way.filter.clone())
    }

    /// Returns the ARNs of the topics, event buses and buckets that the policies of a consumer's queues name.
    pub(crate) fn admitted(&self, consumer: &Function) -> BTreeSet<String> {
        let queues = consumer.queues().filter_map(|mapping| self.queue(&mapping.source));
        queues.flat_map(|queue| policy::admitted(&queue.policy)).flatten().collect()
    }

    /// Returns whether all selected services exchange events, directly or through each other. `services` has the functions of each.
    pub(crate) fn are_connected(&self, services: &[Vec<&Function>]) -> bool {
        let feeds = |from: &[&Function], to: &[&Function]| {
            let mut outboxes = from.iter().filter_map(|function| self.outbox(function.setting(Setting::OutboxTable)?));
            outboxes.any(|outbox| to.iter().any(|consumer| self.feeds(outbox, consumer)))
        };
        let mut apart = Vec::from_iter(services);
        let mut open = Vec::from_iter(apart.pop());
        while let Some(one) = open.pop() {
            open.extend(apart.extract_if(.., |other| feeds(one, other) || feeds(other, one)));
        }
        apart.is_empty()
    }
}

/// Returns whether two ARNs are the same, or those of a standard topic and of the FIFO topic that replaces it.
fn are_twins(one: &str, other: &str) -> bool {
    one.trim_end_matches(".fifo") == other.trim_end_matches(".fifo")
}
