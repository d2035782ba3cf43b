//! Topics that have a consumer's queue as their subscriber, but that neither a route nor the queue's policy names.

use std::collections::{BTreeMap, BTreeSet};

use crate::aws::Aws;
use crate::aws::policy::Request;
use crate::deployment::queue::Queue;
use crate::deployment::subscriptions::subscribed_topics;
use crate::deployment::system::System;
use crate::failure::Failure;

/// Returns the ARNs of each queue and of a topic of this account that it is subscribed to, but that its policy does not admit.
/// The roles of earlier releases need not have the permission for this, so a failure changes no exit status.
pub(super) async fn read(aws: &Aws, system: &System, queues: &BTreeMap<String, Queue>) -> BTreeSet<(String, String)> {
    find(aws, system, queues).await.unwrap_or_else(|failure| {
        aws.gaps.add_expected(format!("subscriptions of other topics were not checked: {failure}"));
        BTreeSet::new()
    })
}

async fn find(
    aws: &Aws,
    system: &System,
    queues: &BTreeMap<String, Queue>,
) -> Result<BTreeSet<(String, String)>, Failure> {
    let mut denied = BTreeSet::new();
    for (topic, arn) in subscribed_topics(aws, system).await? {
        let is_denied = |queue: &Queue| Request::to_send("sns.amazonaws.com", &topic, &arn).is_denied_by(&queue.policy);
        if !system.is_remote(&topic) && queues.get(&arn).is_some_and(is_denied) && exists(aws, &topic).await? {
            denied.insert((arn, topic));
        }
    }
    Ok(denied)
}

/// SNS can still list the subscriptions of a deleted topic, which lose nothing.
async fn exists(aws: &Aws, topic: &str) -> Result<bool, Failure> {
    match aws.sns.get_topic_attributes().topic_arn(topic).send().await {
        Ok(_) => Ok(true),
        Err(error) if error.as_service_error().is_some_and(|error| error.is_not_found_exception()) => Ok(false),
        Err(error) => Err(Failure::of(format!("read the topic {topic}"))(error)),
    }
}
