//! The user's credentials, which the SDK finds and renews. Its errors do not say what to do if that fails.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use aws_config::{Region, SdkConfig};
use aws_credential_types::Credentials;
use aws_credential_types::provider::error::CredentialsError;
use aws_credential_types::provider::{self, ProvideCredentials, SharedCredentialsProvider, future};
use oncebox::telemetry::redacted_message;

use crate::failure::Failure;
use crate::shell::Command;
use crate::text::{Text, text};

/// Provides the credentials of all clients.
#[derive(Debug, Clone)]
pub(crate) struct SignIn {
    provider: SharedCredentialsProvider,
    /// The credentials from the start, until the SDK has taken them into its cache.
    first: Arc<Mutex<Option<Credentials>>>,
    /// Whether the last renewal has failed.
    has_ended: Arc<AtomicBool>,
    remedy: Text,
    renewal_timeout: Duration,
}

impl SignIn {
    /// Loads the credentials without a timeout, because a `credential_process` can ask the user for an MFA code.
    pub(super) async fn start(config: &SdkConfig, region: &Region, renewal_timeout: Duration) -> Result<Self, Failure> {
        // A login can be renewed only in the Region where it was made.
        let [login, sso] = [Command::aws("login").option("region", region.as_ref()), Command::aws("sso login")]
            .map(Command::in_backticks);
        let remedy = text!("sign in again with ") + login + " or " + sso + ", and name that profile in AWS_PROFILE";
        // The SDK ignores `mfa_serial`, so AWS only denies such a role.
        let failure = |cause: &str| {
            Failure::Failed(
                text!("could not sign in: {cause}; ")
                    + &remedy
                    + "; a role with MFA needs a second profile with "
                    + "`credential_process = aws configure export-credentials --profile NAME --format process`",
            )
        };
        let provider = config.credentials_provider().ok_or_else(|| failure("there are no credentials"))?;
        let first = provider.provide_credentials().await.map_err(|error| failure(&cause_of(&error)))?;
        Ok(Self {
            provider,
            first: Arc::new(Mutex::new(Some(first))),
            has_ended: Arc::default(),
            remedy,
            renewal_timeout,
        })
    }

    /// Returns what to do if the last renewal has failed.
    pub(crate) fn advice(&self) -> Option<Text> {
        self.has_ended.load(Ordering::Relaxed).then(|| text!("your session has ended; ") + &self.remedy)
    }

    async fn credentials(&self) -> provider::Result {
        if let Some(first) = self.first.lock().unwrap_or_else(PoisonError::into_inner).take() {
            return Ok(first);
        }
        let renewed = tokio::time::timeout(self.renewal_timeout, self.provider.provide_credentials()).await;
        let renewed = renewed.unwrap_or_else(|_| Err(CredentialsError::provider_timed_out(self.renewal_timeout)));
        self.has_ended.store(renewed.is_err(), Ordering::Relaxed);
        renewed.map_err(|error| CredentialsError::provider_error(format!("{}; {}", cause_of(&error), self.remedy)))
    }
}

impl ProvideCredentials for SignIn {
    fn provide_credentials<'a>(&'a self) -> future::ProvideCredentials<'a>
    where
        Self: 'a,
    {
        future::ProvideCredentials::new(self.credentials())
    }
}

/// Leaves out the SDK's introductions, of which each layer of providers adds one. A program's output can have several lines.
fn cause_of(error: &(dyn std::error::Error + 'static)) -> String {
    match error.source() {
        Some(source) if error.is::<CredentialsError>() => cause_of(source),
        _ => Vec::from_iter(redacted_message(error).split_whitespace()).join(" "),
    }
}
