//! The pending call of an event that an operator discards finally.

use aws_sdk_dynamodb::types::TransactWriteItem;

use super::pending::PendingCall;
use crate::dynamodb::store::attributes::UpdateExpression;
use crate::engine::Committer;
use crate::event::Envelope;
use crate::quarantine::final_discard::{Call, Cause, Refusal};
use crate::telemetry::redacted_message;

/// Returns the event's call, and the action that ends it. The action fails if a call was started or changed after this read, so
/// the operator learns of every call that may have been sent.
pub(crate) async fn prepare_discard(
    table: &str,
    committer: &Committer,
    event: &Envelope,
) -> Result<(Option<Call>, TransactWriteItem), Refusal> {
    let (database, key) = (&committer.database, PendingCall::key_of(&committer.consumer, event));
    let row = database.get(table, key.clone()).await.map_err(|error| Refusal::unavailable(redacted_message(&error)))?;
    let Some(row) = row else {
        return Ok((None, PendingCall::check_absent(table, key).map_err(Refusal::unavailable)?));
    };

    let call = PendingCall::read(&row).ok_or_else(|| Refusal {
        cause: Cause::Unavailable,
        error: format!(
            "the event's row in table {table:?} is incomplete; ask the provider whether it has carried out the call, delete \
             the row, and repeat the command"
        ),
    })?;
    if call.is_of_other_event(event) {
        return Err(Cause::IdReused.into());
    }
    let now = database.now();
    call.check_idle(now).or(Err(Cause::CallInProgress))?;

    let erase = if call.discarded.is_some() { UpdateExpression::default() } else { call.erase(now.as_millisecond()) };
    let action = call.repair(erase, table, &database.new_id().to_string()).map_err(Refusal::unavailable)?;
    Ok((Some(Call { was_executed: call.was_executed(), provider: call.provider }), action))
}
