//! The timeout of the library's own SDK clients.
//!
//! A dead connection must not use up an invocation, and every request of ours is safe to repeat. A user's request may not be,
//! and the SDK repeats an attempt that has timed out. So the shared configuration has no such timeout, and each client of ours adds it.

use std::time::Duration;

use aws_sdk_dynamodb::config::StalledStreamProtectionConfig;
use aws_sdk_dynamodb::config::timeout::TimeoutConfig;

const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(5);

/// Adds the timeout of an attempt, unless `chosen` sets or disables it.
pub(crate) fn timeouts(chosen: Option<&TimeoutConfig>) -> TimeoutConfig {
    let ours = TimeoutConfig::builder().operation_attempt_timeout(ATTEMPT_TIMEOUT);
    chosen.map(TimeoutConfig::to_builder).unwrap_or_default().take_unset_from(ours).build()
}

/// Disables the protection against stalled streams, unless it was `chosen`. It measures the throughput of every request, but would
/// abort a stalled one later than the timeout.
pub(crate) fn stream_protection(chosen: Option<StalledStreamProtectionConfig>) -> StalledStreamProtectionConfig {
    chosen.unwrap_or_else(StalledStreamProtectionConfig::disabled)
}

/// Returns `config` with both of these settings.
#[cfg(feature = "aws")]
pub(crate) fn for_own_clients(config: &aws_config::SdkConfig) -> aws_config::SdkConfig {
    let own = config.to_builder().timeout_config(timeouts(config.timeout_config()));
    own.stalled_stream_protection(stream_protection(config.stalled_stream_protection())).build()
}
