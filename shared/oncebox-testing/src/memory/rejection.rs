use std::fmt;

use oncebox::dynamodb::{CancelCode, CancelReason, StoreError, WriteError};

use crate::items::{item, text};

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Rejection {
    code: &'static str,
    message: String,
    /// Whether the same request is valid for another item.
    pub(super) depends_on_item: bool,
    /// Whether DynamoDB finds this before it runs the actions of a transaction.
    is_up_front: bool,
    /// Whether the reason of a cancelled action has the message.
    pub(super) is_explained: bool,
}

const INVALID: &str = "ValidationException";
const NO_TABLE: &str = "ResourceNotFoundException";
/// The attribute that [`CancelReason::message`] reads.
const MESSAGE: &str = "oncebox:message";

impl Rejection {
    /// DynamoDB rejects this too.
    pub(super) fn invalid(message: impl Into<String>) -> Self {
        Self { code: INVALID, message: message.into(), depends_on_item: false, is_up_front: false, is_explained: false }
    }

    /// DynamoDB rejects a whole transaction for this, and not only the action.
    pub(super) fn up_front(message: impl Into<String>) -> Self {
        Self { is_up_front: true, ..Self::invalid(message) }
    }

    /// A cancelled action reports this message, which must not quote values.
    pub(super) fn explained(message: impl Into<String>) -> Self {
        Self { is_explained: true, ..Self::invalid(message) }
    }

    /// The request does not fit the present item.
    pub(super) fn unfit(message: impl Into<String>) -> Self {
        Self { depends_on_item: true, ..Self::invalid(message) }
    }

    /// DynamoDB may accept this, but the in-memory store does not implement it.
    pub(super) fn unsupported(feature: &str) -> Self {
        Self { code: "Unsupported", ..Self::invalid(format!("MemoryStore does not support {feature}")) }
    }

    pub(super) fn no_table(name: &str) -> Self {
        Self { code: NO_TABLE, ..Self::invalid(format!("MemoryStore has no table {name:?}")) }
    }

    pub(super) fn token_reused() -> Self {
        let message = "the token was used for another request";
        Self { code: "IdempotentParameterMismatchException", ..Self::invalid(message) }
    }

    /// Returns whether a transaction reports this at the position of the action, and not for the whole request.
    pub(super) fn has_position(&self) -> bool {
        self.code == INVALID && !self.is_up_front
    }

    /// Returns the reason of a cancelled action with this message, which must not quote values.
    pub(super) fn into_reason(self) -> CancelReason {
        CancelReason { code: CancelCode::ValidationError, item: Some(item([(MESSAGE, text(self.message))])) }
    }

    pub(super) fn into_store_error(self, operation: &'static str, table: &str) -> StoreError {
        StoreError { operation, table: table.to_owned(), code: self.code.to_owned(), source: self.into() }
    }
}

impl fmt::Display for Rejection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

impl std::error::Error for Rejection {}

impl From<Rejection> for WriteError {
    fn from(rejection: Rejection) -> Self {
        let code = rejection.code.to_owned();
        match rejection.code {
            NO_TABLE => Self::Unavailable { code, source: rejection.into() },
            _ => Self::Rejected { code, source: rejection.into() },
        }
    }
}
