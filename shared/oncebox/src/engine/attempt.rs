//! What one attempt to commit means for its event.

use super::Verdict;
use crate::dynamodb::WriteError;
use crate::effect::OnConditionFailed;
use crate::engine::planner::FIRST_WRITE;
use crate::inbox::TransactionFailure;
use crate::telemetry::redacted_message;

#[derive(Debug)]
pub(crate) enum Attempt {
    Done(Verdict),
    /// A condition was false, so the handler must read and decide again.
    Rerun,
    /// What the handler has read is outdated. It runs again, however often that happens.
    Outdated,
}

/// Explains a failed transaction. `on_condition_failed` has the meaning of each write after the inbox key.
pub(super) fn explain_failure(
    failure: TransactionFailure,
    error: &WriteError,
    on_condition_failed: &[OnConditionFailed],
) -> Attempt {
    match failure {
        TransactionFailure::Duplicate => Attempt::Done(Verdict::Duplicate),
        TransactionFailure::IdReused => Attempt::Done(id_reused()),
        TransactionFailure::ConditionFailed(mut positions) => {
            let missing = |position: usize| error.reasons().get(position)?.table_of_missing_item();
            let table = positions.iter().find_map(|position| missing(*position));
            positions.retain(|position| missing(*position).is_none());
            match table {
                Some(table) if positions.is_empty() => missing_item(table),
                _ => explain_conditions(&positions, on_condition_failed),
            }
        }
        TransactionFailure::Rejected => rejected(error),
        TransactionFailure::Retryable | TransactionFailure::OutcomeUnknown => Attempt::Done(Verdict::failed(error)),
    }
}

/// The event is retried, because it can have overtaken the one that creates the item.
fn missing_item(table: &str) -> Attempt {
    Attempt::Done(Verdict::Transient(format!(
        "a write changes an item of table {table:?} that does not exist; if the write should create it, as for a counter, add \
         .or_create() to that write; if the item can have been deleted, read it first, and return no write if it is missing; if it \
         is the parent of rows with guarded_by, create it first"
    )))
}

/// A permanent meaning decides first, then a rerun, then stale.
fn explain_conditions(positions: &[usize], on_condition_failed: &[OnConditionFailed]) -> Attempt {
    let mut stale = true;
    for position in positions {
        match on_condition_failed.get(position.wrapping_sub(FIRST_WRITE)) {
            Some(OnConditionFailed::Permanent(reason)) => return permanent(reason),
            Some(OnConditionFailed::Stale) => {}
            Some(OnConditionFailed::Rerun) => stale = false,
            None => return permanent("the id of an emitted event is already in the outbox"),
        }
    }
    if stale { Attempt::Done(Verdict::Stale) } else { Attempt::Rerun }
}

/// Returns the result of a stale event after the attempt to remember it.
pub(super) fn stale(attempt: Attempt) -> Attempt {
    match attempt {
        Attempt::Done(Verdict::Applied) => Attempt::Done(Verdict::Stale),
        other => other,
    }
}

/// Returns the result of a write that DynamoDB found invalid. A table with other keys is a mistake in the deployment.
pub(super) fn rejected(error: &WriteError) -> Attempt {
    let problem = redacted_message(error);
    Attempt::Done(if error.is_wrong_key() { Verdict::Transient(problem) } else { Verdict::Permanent(problem) })
}

/// Returns the result of an action that does not fit its item. Unless the cause is known, another event may correct the item.
pub(super) fn invalid_action(error: &WriteError) -> Attempt {
    if let Some(mistake) = error.mistake() {
        return permanent(mistake);
    }
    let problem = redacted_message(error);
    let advice = if error.has_too_large_item() {
        "it would make its item larger than 400 KB, so store large data elsewhere and keep a reference"
    } else {
        "check that the key and the values of that write have the types that its table and its item have"
    };
    Attempt::Done(Verdict::Transient(format!("{problem}; action 1 is the handler's first write; {advice}")))
}

pub(super) fn permanent(reason: &str) -> Attempt {
    Attempt::Done(Verdict::Permanent(reason.to_owned()))
}

pub(crate) fn id_reused() -> Verdict {
    id_reused_by("has been applied, or discarded and perhaps applied by hand")
}

/// `state` says what has happened to the other event.
pub(crate) fn id_reused_by(state: &str) -> Verdict {
    Verdict::Permanent(format!(
        "another event with this id but another type, subject or data {state}; if these are two events, give this one its \
         own id and redrive it; if it is a copy, the decoder now reads other fields, or its .data(…) includes something \
         that differs between copies, such as the time of sending"
    ))
}
