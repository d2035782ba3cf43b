use aws_sdk_dynamodb::Client;
use aws_sdk_dynamodb::config::retry::RetryConfig;
use aws_sdk_dynamodb::config::{BehaviorVersion, Config, Credentials, Region, StalledStreamProtectionConfig};

use crate::RealTime;

/// Creates a DynamoDB client for the emulator at `endpoint`, without retries, so that a test sees the first response.
/// Its requests take no time on a paused clock.
///
/// `account` is the access key, and MiniStack keeps a separate account for each access key of 12 digits.
#[must_use]
pub fn dynamo_client(endpoint: &str, account: &str) -> Client {
    let config = Config::builder()
        .behavior_version(BehaviorVersion::latest())
        .region(Region::from_static("eu-central-1"))
        .credentials_provider(Credentials::new(account, "test", None, None, "tests"))
        .endpoint_url(endpoint)
        .retry_config(RetryConfig::disabled())
        .sleep_impl(RealTime)
        .timeout_config(RealTime::timeouts())
        .stalled_stream_protection(StalledStreamProtectionConfig::disabled())
        .build();
    Client::from_conf(config)
}

/// Creates an SQS client for the emulator at `endpoint`.
#[must_use]
pub fn sqs_client(endpoint: &str, account: &str, region: &str) -> aws_sdk_sqs::Client {
    use aws_sdk_sqs::config::{BehaviorVersion, Config, Credentials, Region};

    let config = Config::builder()
        .behavior_version(BehaviorVersion::latest())
        .region(Region::new(region.to_owned()))
        .credentials_provider(Credentials::new(account, "test", None, None, "tests"))
        .endpoint_url(endpoint)
        .build();
    aws_sdk_sqs::Client::from_conf(config)
}
