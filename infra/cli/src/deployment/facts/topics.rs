//! What the topics and event buses of the routes accept, and whether anyone listens.

use std::collections::BTreeMap;

use aws_sdk_eventbridge::types::RuleState;
use oncebox::outbox::Destination;

use crate::aws::Aws;
use crate::aws::address::Address;
use crate::deployment::subscriptions::Subscriptions;
use crate::deployment::system::{Setting, System};
use crate::failure::Failure;

/// SNS returns `MaximumMessageSize` only if it was set. Source: `GetTopicAttributes` in the SNS API reference.
pub(crate) const DEFAULT_TOPIC_BYTES: usize = 256 * 1024;

/// A topic or an event bus.
#[derive(Debug, Clone)]
pub(crate) struct Topic {
    /// An event bus has no such setting.
    pub(crate) max_bytes: Option<usize>,
    /// Confirmed subscriptions or enabled rules, also those of other systems.
    pub(crate) subscribers: usize,
}

/// Returns those that exist and can be read, by ARN.
pub(super) async fn read(aws: &Aws, system: &System, subscriptions: &Subscriptions) -> BTreeMap<String, Topic> {
    let mut topics = BTreeMap::new();
    for outbox in system.values(Setting::OutboxTable) {
        for arn in system.routes(outbox).all().map(Destination::address) {
            let is_missing = subscriptions.missing_topics.iter().any(|missing| missing == arn);
            if !arn.is_arn() || is_missing || system.is_remote(arn) || topics.contains_key(arn) {
                continue;
            }
            let found = if arn.is_topic() { topic(aws, arn).await } else { bus(aws, arn).await };
            topics.extend(aws.gaps.note_detail(found).map(|topic| (arn.to_owned(), topic)));
        }
    }
    topics
}

async fn topic(aws: &Aws, arn: &str) -> Result<Topic, Failure> {
    let topic = aws.sns.get_topic_attributes().topic_arn(arn).send().await;
    let topic = topic.map_err(Failure::of(format!("read the topic {arn}")))?;
    let max_bytes = topic.attributes().and_then(|all| all.get("MaximumMessageSize")?.parse().ok());
    Ok(Topic {
        max_bytes: max_bytes.or(Some(DEFAULT_TOPIC_BYTES)),
        subscribers: subscription_arns(aws, arn).await?.iter().filter(|one| one.is_arn()).count(),
    })
}

/// Only a confirmed subscription has an ARN. For another one, SNS gives a word such as `PendingConfirmation`.
pub(super) async fn subscription_arns(aws: &Aws, topic: &str) -> Result<Vec<String>, Failure> {
    let listed = aws.sns.list_subscriptions_by_topic().topic_arn(topic).into_paginator().items().send();
    let listed = listed.try_collect().await.map_err(Failure::of(format!("read the topic {topic}")))?;
    Ok(listed.into_iter().filter_map(|one| one.subscription_arn).collect())
}

async fn bus(aws: &Aws, arn: &str) -> Result<Topic, Failure> {
    let (mut subscribers, mut next) = (0, None);
    loop {
        let request = aws.events.list_rules().event_bus_name(arn.rsplit('/').next().unwrap_or(arn));
        let page = request.set_next_token(next).send().await;
        let page = page.map_err(Failure::of(format!("read the rules of {arn}")))?;
        let listens = page.rules().iter().filter(|rule| rule.event_pattern().is_some());
        subscribers += listens.filter(|rule| rule.state() != Some(&RuleState::Disabled)).count();
        next = page.next_token;
        if next.is_none() {
            return Ok(Topic { max_bytes: None, subscribers });
        }
    }
}
