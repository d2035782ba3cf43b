//! The alarms of the Region, and the topics that they notify.

use std::collections::{BTreeMap, BTreeSet};

use aws_sdk_cloudwatch::types::Dimension;
use aws_sdk_sns::operation::get_topic_attributes::GetTopicAttributesError;

use super::keys;
use super::topics::subscription_arns;
use crate::aws::Aws;
use crate::aws::address::Address;
use crate::deployment::system::System;
use crate::failure::Failure;

/// The display name that the templates give to the topic of a stage whose alarms nobody is meant to get.
const NO_SUBSCRIBER_NEEDED: &str = "no-subscriber-needed";

/// A metric that an alarm watches, and the value of one of its dimensions.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Alarm {
    pub(crate) namespace: String,
    pub(crate) metric: String,
    /// Empty if the metric has no dimension.
    pub(crate) of: String,
    pub(crate) fires_without_data: bool,
    /// The ARNs of what it notifies. Empty also if its actions are disabled.
    pub(crate) actions: Vec<String>,
}

/// What becomes of the notification that an alarm sends to a topic.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum AlarmTopic {
    Delivers,
    Missing,
    /// CloudWatch cannot use `alias/aws/sns`.
    HasKeyOfAws,
    HasNoSubscriber,
    /// A subscription waits for its confirmation.
    IsUnconfirmed,
    /// It has no subscription, and its deployment has chosen that.
    NeedsNoSubscriber,
}

pub(super) async fn read(aws: &Aws) -> Result<BTreeSet<Alarm>, Failure> {
    let mut alarms = BTreeSet::new();
    let mut pages = aws.cloudwatch.describe_alarms().into_paginator().send();
    while let Some(page) = pages.next().await {
        for alarm in page.map_err(Failure::of("read the alarms"))?.metric_alarms() {
            let fires_without_data = alarm.treat_missing_data() == Some("breaching");
            let actions = if alarm.actions_enabled() == Some(false) { &[] } else { alarm.alarm_actions() };
            let mut add = |namespace: Option<&str>, metric: Option<&str>, dimensions: &[Dimension]| {
                let values = dimensions.iter().filter_map(Dimension::value).chain(dimensions.is_empty().then_some(""));
                alarms.extend(values.map(|of| Alarm {
                    namespace: namespace.unwrap_or_default().to_owned(),
                    metric: metric.unwrap_or_default().to_owned(),
                    of: of.to_owned(),
                    fires_without_data,
                    actions: actions.to_vec(),
                }));
            };
            add(alarm.namespace(), alarm.metric_name(), alarm.dimensions());
            // An alarm on an expression names its metrics here.
            for metric in alarm.metrics().iter().filter_map(|query| query.metric_stat()?.metric()) {
                add(metric.namespace(), metric.metric_name(), metric.dimensions());
            }
        }
    }
    Ok(alarms)
}

/// Reads the topics of this account among the actions of alarms.
pub(super) async fn topics(aws: &Aws, system: &System, actions: BTreeSet<String>) -> BTreeMap<String, AlarmTopic> {
    let mut topics = BTreeMap::new();
    for arn in actions.into_iter().filter(|arn| arn.is_topic() && !system.is_remote(arn)) {
        if let Some(topic) = aws.gaps.note_detail(topic(aws, system, &arn).await) {
            topics.insert(arn, topic);
        }
    }
    topics
}

async fn topic(aws: &Aws, system: &System, arn: &str) -> Result<AlarmTopic, Failure> {
    let attributes = match aws.sns.get_topic_attributes().topic_arn(arn).send().await {
        Ok(topic) => topic.attributes.unwrap_or_default(),
        Err(error) if error.as_service_error().is_some_and(GetTopicAttributesError::is_not_found_exception) => {
            return Ok(AlarmTopic::Missing);
        }
        Err(error) => return Err(Failure::of(format!("read the topic {arn}"))(error)),
    };
    if let Some(key) = attributes.get("KmsMasterKeyId").filter(|key| !key.is_empty() && !system.is_remote(key))
        && aws.gaps.note_detail(keys::own_id(aws, key).await) == Some(None)
    {
        return Ok(AlarmTopic::HasKeyOfAws);
    }
    Ok(by_subscriptions(&subscription_arns(aws, arn).await?, attributes.get("DisplayName").map(String::as_str)))
}

fn by_subscriptions(arns: &[String], display_name: Option<&str>) -> AlarmTopic {
    if arns.iter().any(|arn| arn.is_arn()) {
        AlarmTopic::Delivers
    } else if arns.iter().any(|arn| arn == "PendingConfirmation") {
        AlarmTopic::IsUnconfirmed
    } else if display_name == Some(NO_SUBSCRIBER_NEEDED) {
        AlarmTopic::NeedsNoSubscriber
    } else {
        AlarmTopic::HasNoSubscriber
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_topic_has_no_subscriber_unless_one_is_confirmed_pending_or_not_needed() {
        for (arn, display_name, expected) in [
            ("arn:aws:sns:r:1:alarms:id", None, AlarmTopic::Delivers),
            ("PendingConfirmation", None, AlarmTopic::IsUnconfirmed),
            ("Deleted", Some("alarms"), AlarmTopic::HasNoSubscriber),
            ("Deleted", Some("no-subscriber-needed"), AlarmTopic::NeedsNoSubscriber),
        ] {
            assert_eq!(by_subscriptions(&[arn.to_owned()], display_name), expected);
        }
    }
}
