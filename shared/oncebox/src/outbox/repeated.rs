//! Finds the first response to a request that a client has sent again, whatever has stopped the second attempt.

use super::missing::Missing;
use super::{CommitError, NotDecided, Outbox};
use crate::dynamodb::{CancelCode, WriteError};
use crate::inbox::{IdempotentRequest, RepeatedRequest};
use crate::telemetry::RedactedError;
use crate::time::Deadline;

impl Outbox {
    /// Asks the inbox about a request whose transaction has not done that. The request can be a repeated one that is refused
    /// because of what the first one wrote, or because time has passed.
    pub(crate) async fn explain<E>(
        &self,
        failure: NotDecided<E>,
        request: Option<&IdempotentRequest>,
    ) -> NotDecided<E> {
        let has_not_asked = matches!(
            failure,
            NotDecided::Refused(_) | NotDecided::Commit(CommitError::Invalid(_) | CommitError::Rejected(_))
        );
        let Some(request) = request.filter(|_| has_not_asked) else { return failure };
        self.find_request(request)
            .await
            .map_or_else(NotDecided::Commit, |found| found.map_or(failure, NotDecided::Repeated))
    }

    /// Returns what the inbox has for the key of `request`, without writing or reading it.
    pub(crate) async fn find_request(
        &self,
        request: &IdempotentRequest,
    ) -> Result<Option<RepeatedRequest>, CommitError> {
        let Some((inbox, database)) = &self.inbox else { return Ok(None) };
        let probe = [request.probe(inbox, database.now()).map_err(CommitError::Invalid)?];
        let sent = database.transact(&probe, Deadline::after(database.now(), self.commit_timeout));
        let timeout = |elapsed| WriteError::Unavailable { code: "timeout".to_owned(), source: Box::new(elapsed) };
        let error = match tokio::time::timeout(self.commit_timeout, sent).await {
            Ok(Ok(())) => return Ok(None),
            Ok(Err(error)) => error,
            Err(elapsed) => timeout(elapsed),
        };
        match error.reasons().first() {
            Some(reason) if reason.code == CancelCode::TransactionConflict => Err(CommitError::RequestInProgress),
            Some(reason) if !reason.code.is_temporary() => Ok(self.recognise(request, reason)),
            // This function cannot have committed the request either, so its refusal is the better answer.
            _ if error.needs_a_change() => {
                tracing::warn!(error = ?RedactedError(&error), "the inbox cannot be asked whether a request is repeated");
                Ok(None)
            }
            _ => Err(CommitError::Unavailable(error)),
        }
    }
}

impl CommitError {
    /// Returns whether the cause is a setting or a table, and not the request, which can then succeed after a repair.
    pub(crate) fn needs_deployment(&self) -> bool {
        match self {
            Self::Invalid(problem) => Missing::of(problem).is_some(),
            Self::Rejected(WriteError::Cancelled(reasons)) => reasons.iter().any(|reason| {
                let is_about_key =
                    |message: &str| message.contains("Missing the key") || message.contains("the schema");
                reason.code == CancelCode::ConditionalCheckFailed || reason.message().is_some_and(is_about_key)
            }),
            Self::Rejected(error) => error.is_wrong_key(),
            _ => false,
        }
    }
}
