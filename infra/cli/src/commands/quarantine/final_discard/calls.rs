//! What the operator needs to ask a provider about a call. It comes from the table, so consumers of every release have it.

use oncebox::operations::{PendingCall, PendingCallError, PendingCalls};

use crate::aws::Aws;
use crate::deployment::system::{Function, Setting};
use crate::failure::Failure;
use crate::shell::quoted;

/// Returns the call of the event with this key, also after a discard.
pub(super) async fn find(aws: &Aws, function: &Function, key: &str) -> Result<Option<PendingCall>, Failure> {
    let Some(table) = function.setting(Setting::PendingCallsTable) else { return Ok(None) };
    match PendingCalls::new(aws.database.clone(), table).find_by_key(function.owner(), key).await {
        Ok(call) => Ok(Some(call)),
        Err(PendingCallError::NotFound) => Ok(None),
        Err(error) => Err(Failure::of(format!("read the pending calls in {table}"))(error)),
    }
}

/// Names the idempotency key, if the provider has received one.
pub(super) fn key_warning(call: &PendingCall) -> Option<String> {
    let (provider, key) = (&call.provider, quoted(call.sent_key()?));
    Some(format!(
        "the event's call to {provider} had the idempotency key {key}; keys expire, so search by its data too"
    ))
}
