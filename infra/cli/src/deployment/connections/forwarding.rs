//! Rules that forward events to a second event bus, through which the tool does not follow them.

use std::collections::BTreeSet;

use oncebox::outbox::{Destination, Routes};

use super::Connections;
use crate::aws::Aws;
use crate::aws::address::Address;
use crate::aws::policy;
use crate::deployment::subscriptions::rules_to;
use crate::deployment::system::{Setting, System};

impl Connections {
    /// Notes each event bus that gets an outbox's events from another one, and can send them to a selected consumer.
    pub(crate) async fn note_forwarding(&self, aws: &Aws, system: &System) {
        let senders = Vec::from_iter(self.queues.values().flat_map(|queue| policy::admitted(&queue.policy)));
        let mut second = BTreeSet::from_iter(senders.iter().flatten());
        if senders.contains(&None) {
            second.extend(self.subscriptions.others.iter().map(|subscriber| &subscriber.endpoint));
        }
        second.retain(|arn| arn.is_of_event_bridge() && !arn.is_rule());
        if second.is_empty() {
            return;
        }

        let all = System { functions: [&system.functions[..], &self.others].concat(), ..System::default() };
        let routes = Vec::from_iter(all.values(Setting::OutboxTable).into_iter().map(|table| all.routes(table)));
        let first = BTreeSet::from_iter(routes.iter().flat_map(Routes::all).map(Destination::address));
        for from in first.into_iter().filter(|to| to.is_of_event_bridge() && !system.is_remote(to)) {
            for to in second.iter().filter(|to| **to != from) {
                if let Some(rule) =
                    aws.gaps.note_detail(rules_to(aws, from, to).await).iter().flatten().flatten().next()
                {
                    aws.gaps.add(format!(
                        "the rule {rule} forwards events from {from} to {to}, and a loss behind it would not be found; name \
                         the second event bus in the route instead"
                    ));
                }
            }
        }
    }
}
