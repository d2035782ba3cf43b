use aws_config::SdkConfig;
use aws_sdk_sqs::Client;
use aws_sdk_sqs::config::endpoint::{DefaultResolver, Params, ResolveEndpoint};
use aws_sdk_sqs::types::{
    BatchResultErrorEntry, ChangeMessageVisibilityBatchRequestEntry, DeleteMessageBatchRequestEntry,
};
use futures::future::BoxFuture;
use tokio::sync::OnceCell;

use super::Queue;
use crate::Error;
use crate::support::sdk::timeouts::for_own_clients;

/// [`Queue`] with the AWS SDK.
///
/// Each request is a task of its own. If the consumer stops waiting for it, a new connection is still completed and serves
/// the next invocation.
#[derive(Debug, Default)]
pub(super) struct SqsQueue {
    /// Created with the first request, because most invocations send none.
    client: OnceCell<Client>,
}

/// Returns the URL of a queue, which contains the last three parts of its ARN. The SDK knows the domain of each partition.
async fn queue_url(arn: &str) -> Result<String, Error> {
    let mut parts = arn.rsplitn(4, ':');
    match (parts.next(), parts.next(), parts.next()) {
        (Some(name), Some(account), Some(region)) if parts.next().is_some() => {
            let region = Params::builder().region(region).build()?;
            let endpoint = ResolveEndpoint::resolve_endpoint(&DefaultResolver::new(), &region).await?;
            Ok(format!("{}/{account}/{name}", endpoint.url()))
        }
        _ => Err("the record has no valid eventSourceARN".into()),
    }
}

fn new_client(config: &SdkConfig) -> Client {
    Client::new(&for_own_clients(config))
}

impl SqsQueue {
    async fn client(&self) -> &Client {
        // Without the box, every request would copy the large future that loads the configuration.
        self.client.get_or_init(async || new_client(&Box::pin(crate::aws::config()).await)).await
    }
}

impl Queue for SqsQueue {
    fn delay<'a>(&'a self, queue_arn: &'a str, entries: &'a [(String, u32)]) -> BoxFuture<'a, Result<(), Error>> {
        Box::pin(async move {
            let entries = entries.iter().enumerate().map(|(index, (receipt_handle, seconds))| {
                ChangeMessageVisibilityBatchRequestEntry::builder()
                    .id(index.to_string())
                    .receipt_handle(receipt_handle)
                    .visibility_timeout(i32::try_from(*seconds).unwrap_or(i32::MAX))
                    .build()
            });
            let entries = entries.collect::<Result<Vec<_>, _>>()?;
            let url = queue_url(queue_arn).await?;
            let request = self.client().await.change_message_visibility_batch().queue_url(url);
            check(tokio::spawn(request.set_entries(Some(entries)).send()).await??.failed())
        })
    }

    fn delete<'a>(&'a self, queue_arn: &'a str, receipt_handles: &'a [String]) -> BoxFuture<'a, Result<(), Error>> {
        Box::pin(async move {
            let entries = receipt_handles.iter().enumerate().map(|(index, receipt_handle)| {
                DeleteMessageBatchRequestEntry::builder().id(index.to_string()).receipt_handle(receipt_handle).build()
            });
            let entries = entries.collect::<Result<Vec<_>, _>>()?;
            let url = queue_url(queue_arn).await?;
            let request = self.client().await.delete_message_batch().queue_url(url);
            check(tokio::spawn(request.set_entries(Some(entries)).send()).await??.failed())
        })
    }
}

fn check(failed: &[BatchResultErrorEntry]) -> Result<(), Error> {
    match failed {
        [] => Ok(()),
        [first, ..] => Err(format!("{} entries failed: {}", failed.len(), first.code()).into()),
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use aws_sdk_sqs::config::retry::RetryConfig;
    use aws_sdk_sqs::config::timeout::TimeoutConfig;
    use aws_sdk_sqs::config::{BehaviorVersion, Credentials, Region, SharedCredentialsProvider};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_request_gives_up_on_a_socket_that_hangs() {
        let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let config = SdkConfig::builder()
            .behavior_version(BehaviorVersion::latest())
            .region(Region::new("eu-central-1"))
            .credentials_provider(SharedCredentialsProvider::new(Credentials::new("test", "test", None, None, "test")))
            .endpoint_url(format!("http://{}", silent.local_addr().unwrap()))
            .retry_config(RetryConfig::disabled())
            .timeout_config(TimeoutConfig::builder().disable_connect_timeout().disable_read_timeout().build());
        let queue = SqsQueue { client: new_client(&config.build()).into() };

        let handles = ["handle".to_owned()];
        let delete = queue.delete("arn:aws:sqs:eu-central-1:123456789012:orders", &handles);
        let error = tokio::time::timeout(Duration::from_secs(6), delete).await.unwrap().unwrap_err();
        assert_eq!(error.to_string(), "request has timed out");
    }

    #[tokio::test]
    async fn the_url_of_a_queue_follows_from_its_arn() {
        for (partition, region, domain) in [
            ("aws", "eu-central-1", "amazonaws.com"),
            ("aws", "us-east-1", "amazonaws.com"),
            ("aws-us-gov", "us-gov-west-1", "amazonaws.com"),
            ("aws-cn", "cn-north-1", "amazonaws.com.cn"),
            ("aws-eusc", "eusc-de-east-1", "amazonaws.eu"),
        ] {
            let url = queue_url(&format!("arn:{partition}:sqs:{region}:123456789012:orders.fifo")).await.unwrap();
            assert_eq!(url, format!("https://sqs.{region}.{domain}/123456789012/orders.fifo"));
        }
        for invalid in ["", "orders", "eu-central-1:123456789012:orders"] {
            assert!(queue_url(invalid).await.is_err(), "{invalid}");
        }
    }
}
