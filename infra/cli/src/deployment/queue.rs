use std::time::Duration;

use aws_sdk_sqs::operation::get_queue_attributes::GetQueueAttributesError;
use aws_sdk_sqs::operation::get_queue_url::GetQueueUrlError;
use aws_sdk_sqs::types::QueueAttributeName;
use serde_json::Value;

use crate::aws::Aws;
use crate::aws::address::Address;
use crate::failure::Failure;
use crate::text::text;

/// A queue with the attributes that the tool reads.
#[derive(Debug, Clone, Default)]
pub(crate) struct Queue {
    pub(crate) arn: String,
    /// In epoch milliseconds.
    pub(crate) created_at: i64,
    /// Messages that wait for their delivery.
    pub(crate) waiting: usize,
    /// Messages that are being processed, or that wait for their next retry.
    pub(crate) in_flight: usize,
    pub(crate) visibility_timeout: Duration,
    pub(crate) retention: Duration,
    /// The ARN of the dead-letter queue.
    pub(crate) dead_letters: Option<String>,
    pub(crate) max_receive_count: Option<u32>,
    pub(crate) max_bytes: Option<usize>,
    pub(crate) kms_key: Option<String>,
    /// The resource policy, as JSON.
    pub(crate) policy: Value,
}

impl Queue {
    /// Reads a queue, or returns `None` if SQS does not find it. It also does not find a queue of another account for which
    /// there is no permission.
    pub(crate) async fn read(aws: &Aws, arn: &str) -> Result<Option<Self>, Failure> {
        let Some(url) = find_url(aws, arn).await? else { return Ok(None) };
        Self::read_at(aws, arn, &url).await
    }

    /// Reads the queues that SQS finds. The URLs of one account differ only in the name, so one request finds them all.
    pub(crate) async fn read_each(aws: &Aws, arns: &[&str]) -> Result<Vec<Self>, Failure> {
        let (mut queues, mut known) = (Vec::new(), None::<(&str, String)>);
        for arn in arns {
            let account = arn.trim_end_matches(|char| char != ':');
            let url = match &known {
                Some((same, start)) if *same == account => Some(format!("{start}{}", name(arn))),
                _ => find_url(aws, arn).await?,
            };
            let Some(url) = url else { continue };
            queues.extend(Self::read_at(aws, arn, &url).await?);
            known = url.strip_suffix(name(arn)).map(|start| (account, start.to_owned()));
        }
        Ok(queues)
    }

    async fn read_at(aws: &Aws, arn: &str, url: &str) -> Result<Option<Self>, Failure> {
        let request = aws.sqs.get_queue_attributes().queue_url(url).attribute_names(QueueAttributeName::All);
        let response = match request.send().await {
            Err(error) if error.as_service_error().is_some_and(GetQueueAttributesError::is_queue_does_not_exist) => {
                return Ok(None);
            }
            response => response.map_err(Failure::of(format!("read the queue {arn}")))?,
        };
        let text = |name: QueueAttributeName| response.attributes()?.get(&name).map(String::as_str);
        let number = |name| text(name).and_then(|text| text.parse::<u64>().ok()).unwrap_or_default();
        let count = |name| usize::try_from(number(name)).unwrap_or(usize::MAX);
        let json = |name| text(name).and_then(|text| serde_json::from_str::<Value>(text).ok()).unwrap_or_default();
        let redrive = json(QueueAttributeName::RedrivePolicy);
        // The emulator returns a number, AWS a number or a string.
        let receives = redrive.get("maxReceiveCount").map(|count| count.to_string().replace('"', ""));
        Ok(Some(Self {
            arn: arn.to_owned(),
            created_at: i64::try_from(number(QueueAttributeName::CreatedTimestamp).saturating_mul(1000))
                .unwrap_or_default(),
            waiting: count(QueueAttributeName::ApproximateNumberOfMessages)
                + count(QueueAttributeName::ApproximateNumberOfMessagesDelayed),
            in_flight: count(QueueAttributeName::ApproximateNumberOfMessagesNotVisible),
            visibility_timeout: Duration::from_secs(number(QueueAttributeName::VisibilityTimeout)),
            retention: Duration::from_secs(number(QueueAttributeName::MessageRetentionPeriod)),
            dead_letters: redrive.get("deadLetterTargetArn").and_then(Value::as_str).map(str::to_owned),
            max_receive_count: receives.and_then(|count| count.parse().ok()),
            max_bytes: text(QueueAttributeName::MaximumMessageSize).and_then(|bytes| bytes.parse().ok()),
            kms_key: text(QueueAttributeName::KmsMasterKeyId).filter(|key| !key.is_empty()).map(str::to_owned),
            policy: json(QueueAttributeName::Policy),
        }))
    }

    pub(crate) fn name(&self) -> &str {
        name(&self.arn)
    }
}

/// Returns whether a route's address is the URL of the queue with this ARN. Only the hosts of AWS have the Region.
pub(crate) fn is_at(arn: &str, address: &str) -> bool {
    let (mut arn, mut url) = (arn.rsplit(':'), address.rsplit('/'));
    let has_same_name = address.is_url() && arn.next() == url.next() && arn.next() == url.next();
    let (region, host) = (arn.next(), url.next().unwrap_or_default());
    has_same_name
        && (!host.contains(".amazonaws.")
            || host.starts_with("queue.")
            || host.split('.').any(|part| Some(part) == region))
}

/// Returns the last part of an ARN.
pub(crate) fn name(arn: &str) -> &str {
    arn.rsplit(':').next().unwrap_or(arn)
}

/// Returns the URL of the queue with this ARN.
pub(crate) async fn url(aws: &Aws, arn: &str) -> Result<String, Failure> {
    find_url(aws, arn)
        .await?
        .ok_or_else(|| Failure::Failed(text!("the queue {arn} does not exist, or you have no permission for it")))
}

async fn find_url(aws: &Aws, arn: &str) -> Result<Option<String>, Failure> {
    let mut parts = arn.rsplit(':');
    let (name, account) = (parts.next().unwrap_or_default(), parts.next());
    let request = aws.sqs.get_queue_url().queue_name(name).set_queue_owner_aws_account_id(account.map(str::to_owned));
    match request.send().await {
        Err(error) if error.as_service_error().is_some_and(GetQueueUrlError::is_queue_does_not_exist) => Ok(None),
        response => Ok(response.map_err(Failure::of(format!("find the queue {arn}")))?.queue_url),
    }
}
