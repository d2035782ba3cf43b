//! Reads the subscriptions of topics and the rules of event buses.

use std::collections::BTreeSet;

use aws_sdk_eventbridge::types::{RuleState, Target};
use futures::stream::{self, StreamExt};
use oncebox::outbox::{Destination, Routes};
use serde_json::Value;

use super::{Subscriber, Subscription, Subscriptions, Unread};
use crate::aws::Aws;
use crate::aws::address::Address;
use crate::deployment::system::{CONCURRENT_REQUESTS, Function, Setting, System};
use crate::failure::Failure;

/// Rules of other services whose targets are read. A shared event bus can have hundreds.
const MAX_OTHER_RULES: usize = 10;

impl Subscriptions {
    /// Reads what leads from the system's routes to its consumers, and fails if a part cannot be read.
    pub(crate) async fn read(aws: &Aws, system: &System) -> Result<Self, Failure> {
        let routes: Vec<Routes> =
            system.values(Setting::OutboxTable).into_iter().map(|table| system.routes(table)).collect();
        let addresses: BTreeSet<&str> = routes.iter().flat_map(Routes::all).map(Destination::address).collect();
        let found = Self::of(aws, system, addresses).await;
        found.check_read().map(|()| found)
    }

    /// Reads what leads from these topics and event buses to the queues of the consumers.
    pub(in crate::deployment) async fn of(aws: &Aws, system: &System, addresses: BTreeSet<&str>) -> Self {
        let (remote, addresses): (BTreeSet<&str>, BTreeSet<&str>) =
            addresses.into_iter().partition(|to| system.is_remote(to));
        let mut found = Self::of_any_account(aws, system, addresses).await;
        found.remote.extend(remote.into_iter().map(str::to_owned));
        found.tried.extend(found.remote.clone());
        found
    }

    /// Like [`of`](Self::of), but also asks for topics of other accounts, whose policies can allow that.
    pub(in crate::deployment) async fn of_any_account(aws: &Aws, system: &System, addresses: BTreeSet<&str>) -> Self {
        let queues: BTreeSet<&str> =
            system.consumers().flat_map(Function::queues).map(|mapping| mapping.source.as_str()).collect();
        let mut found = Self::default();
        for address in addresses {
            if address.is_topic() {
                found.add_topic(aws, address, &queues).await;
            } else if address.is_of_event_bridge() {
                found.add_bus(aws, address, &queues).await;
            }
        }
        found
    }

    async fn add_topic(&mut self, aws: &Aws, topic: &str, queues: &BTreeSet<&str>) {
        self.tried.insert(topic.to_owned());
        let listed = aws.sns.list_subscriptions_by_topic().topic_arn(topic).into_paginator().items().send();
        let listed = match listed.try_collect().await {
            Ok(listed) => listed,
            Err(error) if error.as_service_error().is_some_and(|error| error.is_not_found_exception()) => {
                return self.missing_topics.push(topic.to_owned());
            }
            Err(error) => {
                return self.note(topic, None, Failure::of(format!("read the subscriptions of {topic}"))(error));
            }
        };

        let mut own = Vec::new();
        for subscription in &listed {
            let Some((arn, endpoint)) = confirmed(subscription) else { continue };
            if queues.contains(endpoint) {
                own.push((endpoint, arn));
            } else {
                let protocol = format!("a subscriber by {}", subscription.protocol().unwrap_or("another protocol"));
                let endpoint = if endpoint.is_arn() { endpoint.to_owned() } else { protocol };
                self.others.push(Subscriber { topic: topic.to_owned(), endpoint });
            }
        }

        let reads = stream::iter(&own).map(|(queue, arn)| subscription(aws, topic, queue, arn));
        let found: Vec<_> = reads.buffered(CONCURRENT_REQUESTS).collect().await;
        for ((queue, _), result) in own.into_iter().zip(found) {
            match result {
                Ok(subscription) => self.all.push(subscription),
                Err(failure) => self.note(topic, Some(queue), failure),
            }
        }
    }

    async fn add_bus(&mut self, aws: &Aws, bus: &str, queues: &BTreeSet<&str>) {
        self.tried.insert(bus.to_owned());
        for queue in queues {
            match self.add_rules(aws, bus, queue, queues).await {
                Ok(true) => {}
                Ok(false) => return self.missing_topics.push(bus.to_owned()),
                Err(failure) => self.note(bus, Some(queue), failure),
            }
        }
    }

    /// Adds the enabled rules of an event bus that send events to a queue, and returns whether the bus exists.
    async fn add_rules(&mut self, aws: &Aws, bus: &str, queue: &str, queues: &BTreeSet<&str>) -> Result<bool, Failure> {
        let Some(names) = rules_to(aws, bus, queue).await? else { return Ok(false) };
        for name in names {
            let rule = aws.events.describe_rule().event_bus_name(name_of(bus)).name(&name).send().await;
            let rule = rule.map_err(Failure::of(format!("read the rules of {bus}")))?;
            if !is_enabled(rule.state()) {
                continue;
            }

            let targets = targets(aws, bus, &name).await?;
            let others = targets.iter().filter(|target| !queues.contains(target.arn()));
            self.others.extend(others.map(|target| subscriber(bus, target.arn())));
            let target = targets.iter().find(|target| target.arn() == queue);
            self.all.push(Subscription {
                topic: bus.to_owned(),
                sender: rule.arn.clone().unwrap_or_default(),
                queue: queue.to_owned(),
                dead_letters: target.and_then(|target| target.dead_letter_config()?.arn()).map(str::to_owned),
                // A rule without a pattern has a schedule, and sends only the events of that.
                filter: parse_filter(rule.event_pattern().unwrap_or(r#"{"source": ["aws.events"]}"#)),
                filters_body: false,
                has_role: target.is_some_and(|target| target.role_arn().is_some()),
                transforms: target.is_some_and(transforms),
            });
        }
        Ok(true)
    }

    fn note(&mut self, topic: &str, queue: Option<&str>, failure: Failure) {
        self.unread.push(Unread {
            topic: topic.to_owned(),
            queue: queue.map(str::to_owned),
            problem: failure.to_string(),
        });
    }
}

/// Returns the names of the rules of an event bus that have this target, or `None` if the bus does not exist.
pub(in crate::deployment) async fn rules_to(
    aws: &Aws,
    bus: &str,
    target: &str,
) -> Result<Option<Vec<String>>, Failure> {
    match aws.events.list_rule_names_by_target().event_bus_name(name_of(bus)).target_arn(target).send().await {
        Ok(response) => Ok(Some(response.rule_names.unwrap_or_default())),
        Err(error) if error.as_service_error().is_some_and(|error| error.is_resource_not_found_exception()) => Ok(None),
        Err(error) => Err(Failure::of(format!("read the rules of {bus}"))(error)),
    }
}

/// Returns the ARNs of each topic and each consumer's queue that this account has subscribed to it.
pub(in crate::deployment) async fn subscribed_topics(
    aws: &Aws,
    system: &System,
) -> Result<Vec<(String, String)>, Failure> {
    if system.consumers().next().is_none() {
        return Ok(Vec::new());
    }
    // SNS cannot list the subscriptions of one endpoint.
    let (mut listed, mut found) = (aws.sns.list_subscriptions().into_paginator().items().send(), Vec::new());
    while let Some(one) = listed.try_next().await.map_err(Failure::of("list the account's subscriptions"))? {
        if let Some(((_, queue), topic)) = confirmed(&one).zip(one.topic_arn())
            && system.consumers().any(|consumer| consumer.reads(queue))
        {
            found.push((topic.to_owned(), queue.to_owned()));
        }
    }
    Ok(found)
}

/// Returns the targets of the rules that send to no consumer, or the rules themselves.
pub(in crate::deployment) async fn other_rules(
    aws: &Aws,
    bus: &str,
    known: &Subscriptions,
) -> Result<Vec<Subscriber>, Failure> {
    let (mut rules, mut next) = (Vec::new(), None);
    loop {
        let page = aws.events.list_rules().event_bus_name(name_of(bus)).set_next_token(next).send().await;
        let page = page.map_err(Failure::of(format!("read the rules of {bus}")))?;
        rules.extend(page.rules.into_iter().flatten());
        next = page.next_token;
        if next.is_none() {
            break;
        }
    }
    // Only AWS can send events whose source begins with `aws.`.
    let is_for_aws = |pattern: Value| {
        let sources = pattern.get("source").and_then(Value::as_array);
        sources.is_some_and(|all| all.iter().all(|one| one.as_str().is_some_and(|name| name.starts_with("aws."))))
    };
    rules.retain(|rule| {
        let listens =
            is_enabled(rule.state()) && rule.event_pattern().is_some_and(|json| !is_for_aws(parse_filter(json)));
        listens && known.all.iter().all(|own| Some(&*own.sender) != rule.arn())
    });

    if rules.len() > MAX_OTHER_RULES {
        return Ok(rules.iter().map(|rule| subscriber(bus, rule.arn().unwrap_or_default())).collect());
    }
    let mut subscribers = Vec::new();
    for rule in &rules {
        let targets = targets(aws, bus, rule.name().unwrap_or_default()).await?;
        subscribers.extend(targets.iter().map(|target| subscriber(bus, target.arn())));
    }
    Ok(subscribers)
}

/// Returns the ARN and the endpoint of a subscription. Until it is confirmed, it has no ARN and no messages.
fn confirmed(subscription: &aws_sdk_sns::types::Subscription) -> Option<(&str, &str)> {
    subscription.subscription_arn().filter(|arn| arn.is_arn()).zip(subscription.endpoint())
}

async fn subscription(aws: &Aws, topic: &str, queue: &str, arn: &str) -> Result<Subscription, Failure> {
    let response = aws.sns.get_subscription_attributes().subscription_arn(arn).send().await;
    let response = response.map_err(Failure::of(format!("read the subscription {arn}")))?;
    let text = |name: &str| response.attributes()?.get(name).filter(|text| !text.is_empty());
    let redrive = text("RedrivePolicy").and_then(|json| serde_json::from_str::<Value>(json).ok());
    Ok(Subscription {
        topic: topic.to_owned(),
        sender: topic.to_owned(),
        queue: queue.to_owned(),
        dead_letters: redrive.and_then(|policy| Some(policy.get("deadLetterTargetArn")?.as_str()?.to_owned())),
        filter: text("FilterPolicy").map(|json| parse_filter(json)).unwrap_or_default(),
        filters_body: text("FilterPolicyScope").is_some_and(|scope| scope == "MessageBody"),
        has_role: false,
        transforms: false,
    })
}

async fn targets(aws: &Aws, bus: &str, rule: &str) -> Result<Vec<Target>, Failure> {
    let listed = aws.events.list_targets_by_rule().event_bus_name(name_of(bus)).rule(rule).send().await;
    Ok(listed.map_err(Failure::of(format!("read the rules of {bus}")))?.targets.unwrap_or_default())
}

fn subscriber(bus: &str, arn: &str) -> Subscriber {
    Subscriber { topic: bus.to_owned(), endpoint: arn.to_owned() }
}

fn name_of(bus: &str) -> &str {
    // The name of a partner's bus has slashes.
    bus.split_once(":event-bus/").map_or(bus, |(_, name)| name)
}

fn is_enabled(state: Option<&RuleState>) -> bool {
    matches!(state, Some(RuleState::Enabled | RuleState::EnabledWithAllCloudtrailManagementEvents))
}

pub(super) fn parse_filter(json: &str) -> Value {
    serde_json::from_str(json).unwrap_or_else(|_| json.into())
}

/// Consumers read an event alone or inside the event of EventBridge, so two paths leave it whole.
pub(super) fn transforms(target: &Target) -> bool {
    target.input().is_some_and(|input| !input.is_empty())
        || target.input_transformer().is_some()
        || target.input_path().is_some_and(|path| !matches!(path, "" | "$" | "$.detail"))
}
