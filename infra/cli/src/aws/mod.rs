//! The clients of AWS, and the formats of AWS itself: addresses, policies and patterns.
//!
//! Nothing here knows which functions the system has. [`gaps`] collects what the clients could not read.

pub(crate) mod address;
mod credentials;
pub(crate) mod gaps;
pub(crate) mod pattern;
pub(crate) mod policy;

use std::sync::Arc;
use std::time::Duration;

use aws_config::SdkConfig;
use aws_config::retry::RetryConfig;
use aws_config::stalled_stream_protection::StalledStreamProtectionConfig;
use aws_config::timeout::TimeoutConfig;
use aws_credential_types::provider::SharedCredentialsProvider;
use oncebox::dynamodb::{Database, DynamoStore};
use oncebox::relay::Publisher;

use self::credentials::SignIn;
use self::gaps::Gaps;
use crate::failure::Failure;

/// How long a request can take. The 5 s of the functions are too short for a search in a large log.
pub(crate) const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
/// A renewal of the credentials ends before the request that waits for it, which would report only a timeout.
const RENEWAL_TIMEOUT: Duration = REQUEST_TIMEOUT.saturating_sub(Duration::from_secs(5));

/// The clients, which share one configuration.
#[derive(Debug, Clone)]
pub(crate) struct Aws {
    /// What these clients could not read.
    pub(crate) gaps: Gaps,
    pub(crate) sign_in: SignIn,
    pub(crate) database: Database,
    pub(crate) publisher: Arc<dyn Publisher>,
    pub(crate) cloudformation: aws_sdk_cloudformation::Client,
    pub(crate) cloudwatch: aws_sdk_cloudwatch::Client,
    pub(crate) dynamodb: aws_sdk_dynamodb::Client,
    pub(crate) events: aws_sdk_eventbridge::Client,
    pub(crate) kms: aws_sdk_kms::Client,
    pub(crate) lambda: aws_sdk_lambda::Client,
    pub(crate) logs: aws_sdk_cloudwatchlogs::Client,
    pub(crate) scheduler: aws_sdk_scheduler::Client,
    pub(crate) sns: aws_sdk_sns::Client,
    pub(crate) sqs: aws_sdk_sqs::Client,
    pub(crate) sts: aws_sdk_sts::Client,
}

impl Aws {
    /// Reads credentials, Region and endpoint from the environment.
    pub(crate) async fn connect() -> Result<Self, Failure> {
        // The SDK panics with an empty address.
        if std::env::var_os("AWS_ENDPOINT_URL").is_some_and(|address| address.is_empty()) {
            return Err(Failure::Usage("AWS_ENDPOINT_URL is empty; remove it, or set it to an address".into()));
        }
        Self::with(oncebox::aws::config().await).await
    }

    async fn with(config: SdkConfig) -> Result<Self, Failure> {
        let Some(region) = config.region() else {
            return Err(Failure::Usage(
                "there is no Region; set AWS_REGION, or AWS_PROFILE to a profile with one".into(),
            ));
        };
        let sign_in = SignIn::start(&config, region, RENEWAL_TIMEOUT).await?;
        let timeouts = config.timeout_config().map(TimeoutConfig::to_builder).unwrap_or_default();
        let timeouts = timeouts.operation_attempt_timeout(REQUEST_TIMEOUT);
        let config = config.into_builder().credentials_provider(SharedCredentialsProvider::new(sign_in.clone()));
        // It would abort a slow response long before the timeout.
        let config = config.stalled_stream_protection(StalledStreamProtectionConfig::disabled());
        let config = config.timeout_config(timeouts.clone().build()).build();
        // Others in the account can use up the few searches per second that CloudWatch Logs accepts.
        let logs = aws_sdk_cloudwatchlogs::config::Builder::from(&config)
            .retry_config(RetryConfig::standard().with_max_attempts(6));
        // A throttled read of one row must not end a long command. One that stays silent gets only three attempts.
        let database = aws_sdk_dynamodb::config::Builder::from(&config)
            .retry_config(RetryConfig::standard().with_max_attempts(10).with_initial_backoff(Duration::from_millis(25)))
            .timeout_config(timeouts.operation_timeout(3 * REQUEST_TIMEOUT).build());
        Ok(Self {
            gaps: Gaps::default(),
            sign_in,
            database: Database::new(DynamoStore::new(aws_sdk_dynamodb::Client::from_conf(database.build()))),
            publisher: oncebox::aws::publisher(&config),
            cloudformation: aws_sdk_cloudformation::Client::new(&config),
            cloudwatch: aws_sdk_cloudwatch::Client::new(&config),
            dynamodb: aws_sdk_dynamodb::Client::new(&config),
            events: aws_sdk_eventbridge::Client::new(&config),
            kms: aws_sdk_kms::Client::new(&config),
            lambda: aws_sdk_lambda::Client::new(&config),
            logs: aws_sdk_cloudwatchlogs::Client::from_conf(logs.build()),
            scheduler: aws_sdk_scheduler::Client::new(&config),
            sns: aws_sdk_sns::Client::new(&config),
            sqs: aws_sdk_sqs::Client::new(&config),
            sts: aws_sdk_sts::Client::new(&config),
        })
    }

    /// Returns the same clients for another answer, which has its own gaps.
    pub(crate) fn without_gaps(&self) -> Self {
        Self { gaps: Gaps::default(), ..self.clone() }
    }

    /// Returns the ARN of the user, for the record of what was done.
    pub(crate) async fn user(&self) -> Result<String, Failure> {
        let identity = self.sts.get_caller_identity().send().await.map_err(Failure::of("find out who you are"))?;
        identity.arn.ok_or_else(|| Failure::Failed("AWS did not say who you are".into()))
    }
}

#[cfg(test)]
mod tests {
    use aws_sdk_dynamodb::error::SdkError;
    use oncebox_testing::{ScriptedTransport, aws_config};
    use tokio::time::Instant;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn the_clients_give_up_on_a_socket_that_hangs() {
        // The system accepts connections to it, but no server reads them.
        let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let config = aws_config::defaults(aws_config::BehaviorVersion::latest())
            .region("eu-central-1")
            .credentials_provider(aws_config(ScriptedTransport::default()).credentials_provider().unwrap())
            .endpoint_url(format!("http://{}", silent.local_addr().unwrap()))
            // The paused clock would reach this timeout before a connection is open.
            .timeout_config(TimeoutConfig::builder().disable_connect_timeout().build());
        let aws = Aws::with(config.load().await).await.unwrap();

        let start = Instant::now();
        let requests = async {
            assert!(matches!(aws.lambda.list_functions().send().await, Err(SdkError::TimeoutError(_))));
            assert!(matches!(aws.logs.describe_log_groups().send().await, Err(SdkError::TimeoutError(_))));
            aws.database.get("rows", oncebox_testing::item([("id", oncebox_testing::text("a"))])).await.unwrap_err();
        };
        tokio::time::timeout(20 * REQUEST_TIMEOUT, requests).await.unwrap();
        assert!(start.elapsed() > 3 * REQUEST_TIMEOUT);
    }
}
