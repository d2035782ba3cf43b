//! The bearer token of an HTTP provider, read from AWS Secrets Manager.
//!
//! Everybody who can see a function's configuration can read its environment variables, so they contain only the ARN of
//! the secret.

use std::fmt;
use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use aws_config::SdkConfig;
use aws_config::timeout::TimeoutConfig;
use aws_sdk_secretsmanager::{Client, config};
use futures::future::BoxFuture;
use oncebox::consumer::HandlerError;
use oncebox::http::HeaderMap;
use oncebox::telemetry::redacted_message;
use tokio::sync::Mutex;
use tokio::time::Instant;

/// How long a token is used before it is read again. If the provider refuses it earlier, the message is retried.
const REUSED_FOR: Duration = Duration::from_secs(5 * 60);
/// A dead connection must not use up the invocation, and reading a secret is safe to repeat.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(5);

type Source = dyn Fn() -> BoxFuture<'static, Result<String, HandlerError>> + Send + Sync;

/// A bearer token, which is read before the first request and again after 5 minutes.
#[derive(Clone)]
pub struct ProviderToken {
    source: Arc<Source>,
    /// When the token was read, and the header with it. Locked while the token is read, so that the requests of a batch
    /// read it once.
    last: Arc<Mutex<Option<(Instant, HeaderMap)>>>,
}

impl fmt::Debug for ProviderToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ProviderToken").finish_non_exhaustive()
    }
}

impl ProviderToken {
    /// Reads the token from a secret, which is named by its ARN and contains nothing but the token.
    #[must_use]
    pub fn from_secret(aws: &SdkConfig, secret: &str) -> Self {
        let timeouts = TimeoutConfig::builder().operation_attempt_timeout(ATTEMPT_TIMEOUT).build();
        let config = config::Builder::from(aws).timeout_config(timeouts).build();
        let (client, secret) = (Client::from_conf(config), Arc::<str>::from(secret));
        Self::new(move || read_secret(client.clone(), Arc::clone(&secret)))
    }

    /// Reads the token from `source`, for example in a test.
    pub fn new<F, Fut>(source: F) -> Self
    where
        F: Fn() -> Fut + Send + Sync + 'static,
        Fut: Future<Output = Result<String, HandlerError>> + Send + 'static,
    {
        Self { source: Arc::new(move || Box::pin(source())), last: Arc::default() }
    }

    /// Returns the `Authorization` header.
    ///
    /// # Errors
    /// Returns a temporary error if the token cannot be read, so that the event is retried.
    pub async fn headers(self) -> Result<HeaderMap, HandlerError> {
        let mut last = self.last.lock().await;
        if let Some((read_at, headers)) = &*last
            && read_at.elapsed() < REUSED_FOR
        {
            return Ok(headers.clone());
        }
        let headers = authorization(&(self.source)().await?)?;
        *last = Some((Instant::now(), headers.clone()));
        Ok(headers)
    }
}

async fn read_secret(client: Client, secret: Arc<str>) -> Result<String, HandlerError> {
    let response = client.get_secret_value().secret_id(&*secret).send().await.map_err(|error| {
        HandlerError::transient(format!("the secret {secret} cannot be read: {}", redacted_message(&error)))
    })?;
    response.secret_string.ok_or_else(|| HandlerError::transient(format!("the secret {secret} has no text")))
}

fn authorization(token: &str) -> Result<HeaderMap, HandlerError> {
    // A secret that was read from a file often ends with a line break.
    let token = token.trim_end();
    let invalid = || {
        HandlerError::transient("the provider's secret is not a bearer token, which has only visible ASCII characters")
    };
    if token.is_empty() || !token.bytes().all(|byte| byte.is_ascii_graphic()) {
        return Err(invalid());
    }
    let mut headers = HeaderMap::new();
    headers.insert("authorization", format!("Bearer {token}").parse().map_err(|_| invalid())?);
    if let Some(value) = headers.get_mut("authorization") {
        value.set_sensitive(true);
    }
    Ok(headers)
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU32, Ordering};

    use super::*;

    /// A token that ends with the number of times it was read, except that every read fails if `fails`.
    fn counted(fails: bool) -> (ProviderToken, Arc<AtomicU32>) {
        let reads = Arc::new(AtomicU32::new(0));
        let counter = Arc::clone(&reads);
        let token = ProviderToken::new(move || {
            let count = counter.fetch_add(1, Ordering::Relaxed) + 1;
            async move { if fails { Err(HandlerError::transient("unavailable")) } else { Ok(format!("s3cret-{count}\n")) } }
        });
        (token, reads)
    }

    async fn header(token: &ProviderToken) -> String {
        token.clone().headers().await.unwrap()["authorization"].to_str().unwrap().to_owned()
    }

    #[tokio::test(start_paused = true)]
    async fn a_token_is_read_once_in_five_minutes() {
        let (token, reads) = counted(false);
        let both = tokio::join!(header(&token), header(&token));
        assert_eq!(both, ("Bearer s3cret-1".to_owned(), "Bearer s3cret-1".to_owned()));
        tokio::time::advance(REUSED_FOR - Duration::from_secs(1)).await;
        assert_eq!(header(&token).await, "Bearer s3cret-1");
        tokio::time::advance(Duration::from_secs(1)).await;
        assert_eq!((header(&token).await, reads.load(Ordering::Relaxed)), ("Bearer s3cret-2".to_owned(), 2));
    }

    #[tokio::test]
    async fn a_failed_read_is_repeated_by_the_next_request() {
        let (token, reads) = counted(true);
        for _ in 0..2 {
            assert!(token.clone().headers().await.is_err());
        }
        assert_eq!(reads.load(Ordering::Relaxed), 2);
    }

    #[tokio::test(start_paused = true)]
    async fn a_read_gives_up_on_a_socket_that_hangs() {
        let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let keys = config::SharedCredentialsProvider::new(config::Credentials::new("test", "test", None, None, "test"));
        let aws = SdkConfig::builder()
            .behavior_version(config::BehaviorVersion::latest())
            .region(config::Region::new("eu-central-1"))
            .credentials_provider(keys)
            .endpoint_url(format!("http://{}", silent.local_addr().unwrap()))
            .retry_config(config::retry::RetryConfig::disabled())
            .timeout_config(TimeoutConfig::builder().disable_connect_timeout().disable_read_timeout().build());
        let token = ProviderToken::from_secret(&aws.build(), "secret");

        let error = tokio::time::timeout(2 * ATTEMPT_TIMEOUT, token.headers()).await.unwrap().unwrap_err();
        assert!(error.to_string().contains("timed out") && !error.is_permanent(), "{error}");
    }

    #[tokio::test]
    async fn a_token_appears_neither_in_errors_nor_in_debug_output() {
        let (token, _) = counted(false);
        let headers = token.clone().headers().await.unwrap();
        assert!(!format!("{token:?} {headers:?}").contains("s3cret"));
        for invalid in ["", "s3cret s3cret", "s3cr\u{e9}t", "{\"token\": \"s3cret\"}"] {
            let error = authorization(invalid).unwrap_err();
            assert!(!format!("{error:?}").contains("s3cr"), "{error:?}");
        }
    }
}
