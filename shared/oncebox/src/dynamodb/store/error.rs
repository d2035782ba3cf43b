use std::collections::BTreeSet;
use std::error::Error as StdError;

use aws_sdk_dynamodb::types::TransactWriteItem;

use super::attributes::strings;
use super::item_id::table_of;
use super::{Item, nulls};
use crate::telemetry::{redacted_debug, without_values};

/// The attribute in which a [`CancelReason`] keeps its message.
const MESSAGE: &str = "oncebox:message";
/// Marks a message as that of a mistake in the write, which a retry cannot correct.
const IS_MISTAKE: &str = "oncebox:mistake";

/// The attribute in which a [`CancelReason`] names the table of an item that its write must not create.
const MISSING_IN: &str = "oncebox:missing";

/// The code of a request that has lost against other processes.
pub(crate) const CONFLICT: &str = "TransactionConflictException";

const INVALID_TABLE_NAME: &str = "table name";
/// How DynamoDB begins to say that an item is too large.
const TOO_LARGE: &str = "Item size";
/// How DynamoDB says that a request is too old.
const EXPIRED_SIGNATURE: &str = "Signature expired";

type BoxError = Box<dyn StdError + Send + Sync + 'static>;

/// A read or a batch delete that failed.
#[derive(thiserror::Error)]
#[error("{operation} on table {table:?} failed ({code})")]
pub struct StoreError {
    /// The DynamoDB operation, such as `GetItem`.
    pub operation: &'static str,
    /// The table.
    pub table: String,
    /// The service's error code, or `timeout`, `connection`, `response` or `request`. After `get_item`, it can also be
    /// `key` for an invalid key, or `item` for an item that does not fit the type.
    pub code: String,
    /// The SDK's error.
    #[source]
    pub source: BoxError,
}

impl StoreError {
    pub(crate) fn new(operation: &'static str, table: &str, code: &str, source: impl Into<BoxError>) -> Self {
        Self { operation, table: table.to_owned(), code: code.to_owned(), source: source.into() }
    }

    /// Returns whether the same request fails until the code or the deployment changes.
    #[cfg(feature = "relay")]
    pub(crate) fn needs_a_change(&self) -> bool {
        let is_lasting = self.code == "ValidationException" || advice(&self.code).is_some();
        is_lasting && !mentions(self, EXPIRED_SIGNATURE)
    }
}

fn mentions(error: &dyn StdError, words: &str) -> bool {
    std::iter::successors(error.source(), |&error| error.source()).any(|source| source.to_string().contains(words))
}

/// A transaction or a conditional write that was not confirmed.
#[derive(thiserror::Error)]
#[non_exhaustive]
pub enum WriteError {
    /// A condition failed or a conflict stopped the transaction, so nothing was written. There is one reason per
    /// action, or none if the response had none.
    #[error("DynamoDB cancelled the write{}", causes(.0))]
    Cancelled(Vec<CancelReason>),
    /// The request is invalid, so nothing was written, and the same request will never succeed.
    #[error("DynamoDB rejected the write ({code})")]
    Rejected {
        /// The service's error code.
        code: String,
        /// The SDK's error.
        #[source]
        source: BoxError,
    },
    /// Nothing was written because of throttling, missing permissions, a missing table or a missing connection, so a
    /// later request can succeed.
    #[error("DynamoDB did not accept the write ({code})")]
    Unavailable {
        /// The service's error code, or `connection`, `request`, `configuration`, `encryption` or `table name`.
        code: String,
        /// The SDK's error.
        #[source]
        source: BoxError,
    },
    /// A timeout, a lost connection or a server error: the write may have been applied.
    #[error("it is unknown whether DynamoDB applied the write ({code})")]
    OutcomeUnknown {
        /// The service's error code, or `timeout`, `connection` or `response`.
        code: String,
        /// The SDK's error.
        #[source]
        source: BoxError,
    },
}

/// What DynamoDB returns for each action of a cancelled transaction, in the order of the request.
#[derive(Clone, derive_more::Debug)]
pub struct CancelReason {
    /// The code of the action.
    pub code: CancelCode,
    /// The item that did not meet the condition, if the action asked for `ALL_OLD`. After a
    /// [`ValidationError`](CancelCode::ValidationError), it holds the [`message`](Self::message) instead.
    #[debug("{:?}", item.as_ref().map(|item| format!("<{} attributes>", item.len())))]
    pub item: Option<Item>,
}

/// The code of a [`CancelReason`], as listed for `TransactWriteItems` in the DynamoDB API reference.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum CancelCode {
    /// This action did not stop the transaction.
    None,
    /// The condition was false.
    ConditionalCheckFailed,
    /// Another write or transaction is using the item.
    TransactionConflict,
    /// The table's provisioned throughput is exhausted.
    ProvisionedThroughputExceeded,
    /// The table or a partition is throttled.
    ThrottlingError,
    /// The action does not fit the item, such as `ADD` to a string, or `SET n = n + :one` without the attribute `n`.
    ValidationError,
    /// The item collection would exceed 10 GB.
    ItemCollectionSizeLimitExceeded,
    /// A code that this version does not know, so the write is retried.
    Other(String),
}

impl CancelReason {
    /// Creates a reason without an item.
    #[must_use]
    pub fn new(code: CancelCode) -> Self {
        Self { code, item: None }
    }

    /// Creates the reason of an invalid action, with the part of DynamoDB's message that quotes no values.
    pub(crate) fn invalid(message: Option<&str>) -> Self {
        let message = message.and_then(|message| without_values("ValidationError", message));
        // A field of its own would break programs that build this struct.
        Self { code: CancelCode::ValidationError, item: message.map(|message| strings([(MESSAGE, message)])) }
    }

    /// Returns whether this reason says more than `first`, which belongs to another key of the same inbox row. A probe fails
    /// for both keys, and only one of them may have the row.
    pub(crate) fn outranks(&self, first: &Self) -> bool {
        let found_nothing = first.code == CancelCode::ConditionalCheckFailed && first.item.is_none();
        first.code == CancelCode::None || (found_nothing && self.code != CancelCode::None)
    }

    /// Creates the reason of an action that is known not to fit its item, with a message that is free of payload.
    pub(crate) fn mistake(message: &str) -> Self {
        Self { code: CancelCode::ValidationError, item: Some(strings([(MESSAGE, message), (IS_MISTAKE, "")])) }
    }

    /// Creates the reason of a change whose item does not exist, and whose own conditions are true.
    pub(crate) fn missing_item(table: &str) -> Self {
        Self { code: CancelCode::ConditionalCheckFailed, item: Some(strings([(MISSING_IN, table)])) }
    }

    pub(crate) fn table_of_missing_item(&self) -> Option<&str> {
        self.item.as_ref()?.get(MISSING_IN)?.as_s().ok().map(String::as_str)
    }

    /// Adds the attributes that an invalid action sets to `NULL`, unless its cause is known to be another one.
    fn name_nulls(&mut self, action: &TransactWriteItem) {
        let is_explained = self.item.as_ref().is_some_and(|item| item.contains_key(IS_MISTAKE))
            || self.message().is_some_and(|message| message.contains(TOO_LARGE));
        if self.code == CancelCode::ValidationError
            && !is_explained
            && let Some(advice) = nulls::advice([action])
        {
            let message = self.message().map_or(advice.clone(), |message| format!("{message}; {advice}"));
            self.item = Some(strings([(MESSAGE, message.as_str())]));
        }
    }

    /// Returns why DynamoDB found the action invalid, if its wording is known to be free of payload.
    #[must_use]
    pub fn message(&self) -> Option<&str> {
        let item = self.item.as_ref().filter(|_| self.code == CancelCode::ValidationError)?;
        item.get(MESSAGE)?.as_s().ok().map(String::as_str)
    }
}

/// Messages are not compared, because their wording differs between Regions.
impl PartialEq for CancelReason {
    fn eq(&self, other: &Self) -> bool {
        self.code == other.code && (self.code == CancelCode::ValidationError || self.item == other.item)
    }
}

impl CancelCode {
    /// Parses the service's code, which is the string `None` for an action that did not stop the transaction.
    #[must_use]
    #[doc(hidden)]
    pub fn parse(code: Option<&str>) -> Self {
        match code {
            None | Some("None") => Self::None,
            Some("ConditionalCheckFailed") => Self::ConditionalCheckFailed,
            Some("TransactionConflict") => Self::TransactionConflict,
            Some("ProvisionedThroughputExceeded") => Self::ProvisionedThroughputExceeded,
            Some("ThrottlingError") => Self::ThrottlingError,
            Some("ValidationError") => Self::ValidationError,
            Some("ItemCollectionSizeLimitExceeded") => Self::ItemCollectionSizeLimitExceeded,
            Some(other) => Self::Other(other.to_owned()),
        }
    }

    /// Returns whether the same action can succeed later without a change of the item.
    pub(crate) fn is_temporary(&self) -> bool {
        match self {
            Self::TransactionConflict
            | Self::ProvisionedThroughputExceeded
            | Self::ThrottlingError
            | Self::Other(_) => true,
            Self::None
            | Self::ConditionalCheckFailed
            | Self::ValidationError
            | Self::ItemCollectionSizeLimitExceeded => false,
        }
    }
}

/// Names the actions that stopped a transaction, counted from 0.
fn causes(reasons: &[CancelReason]) -> String {
    let stopped = reasons.iter().enumerate().filter(|(_, reason)| reason.code != CancelCode::None);
    let cause = |(index, reason): (usize, &CancelReason)| match reason.message() {
        Some(message) => format!("action {index}: {:?}: {message}", reason.code),
        None => format!("action {index}: {:?}", reason.code),
    };
    let causes: Vec<_> = stopped.map(cause).collect();
    if causes.is_empty() { String::new() } else { format!(" ({})", causes.join(", ")) }
}

/// The tables of a failed write, which DynamoDB's own message does not name.
#[derive(Debug, thiserror::Error)]
#[error("tables {tables}{}", advice(code).unwrap_or_default())]
struct InTables {
    tables: String,
    code: String,
    source: BoxError,
}

/// Advice beside the error of a request that DynamoDB has rejected as a whole.
#[derive(Debug, thiserror::Error)]
#[error("{advice}")]
struct Advised {
    advice: String,
    source: BoxError,
}

/// Returns what to do about an error that does not end without a change of the deployment.
fn advice(code: &str) -> Option<&'static str> {
    match code {
        "ResourceNotFoundException" => Some("; check that all of them exist in this account and Region"),
        "AccessDeniedException" => Some("; check that the function's role can write to them"),
        "UnrecognizedClientException" | "InvalidSignatureException" | "MissingAuthenticationTokenException" => {
            Some("; check that the credentials are valid")
        }
        INVALID_TABLE_NAME => {
            Some("; one of these is no valid name of a table, so check the function's environment variables")
        }
        "encryption" => Some("; check that their KMS keys exist and are enabled"),
        "configuration" => {
            Some("; check that a Region and credentials are set, for example in AWS_REGION and AWS_PROFILE")
        }
        _ => None,
    }
}

/// Returns whether DynamoDB accepts the text as the name or the ARN of a table.
fn is_table_name(text: &str) -> bool {
    let name = text.strip_prefix("arn:").and_then(|arn| arn.split_once(":table/")).map_or(text, |(_, name)| name);
    (3..=255).contains(&name.len()) && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_.-".contains(&byte))
}

impl WriteError {
    /// Returns the error of a write that has lost against other processes too often. `checked` is the table of the busy item, if
    /// the commit has only read that.
    pub(crate) fn busy(checked: Option<&str>) -> Self {
        Self::conflict(match checked {
            Some(table) => format!(
                "others keep checking or writing an item of table {table:?} that this commit has only read, and checks take \
                 turns; if the item may be out of date at the commit, read it through table.unchecked()"
            ),
            None => "others keep writing or checking an item that this commit writes; see the metric Conflicts, and check that \
                     the handler does not write it with a client of its own"
                .to_owned(),
        })
    }

    /// Returns the error of a commit that has failed at the check of an item of `table`, if that item is busy or throttled.
    pub(crate) fn of_check(reason: &CancelReason, table: &str) -> Option<Self> {
        let code = match reason.code {
            CancelCode::TransactionConflict => return Some(Self::busy(Some(table))),
            CancelCode::ThrottlingError => "ThrottlingError",
            CancelCode::ProvisionedThroughputExceeded => "ProvisionedThroughputExceeded",
            _ => return None,
        };
        let cause = format!(
            "DynamoDB throttles an item of table {table:?} that this commit has only read, because a check uses write capacity; \
             if the item may be out of date at the commit, read it through table.unchecked()"
        );
        Some(Self::Unavailable { code: code.to_owned(), source: cause.into() })
    }

    /// Returns the error of a request with a key that has taken too long to reach its commit.
    pub(crate) fn begun_too_early() -> Self {
        let cause = "the commit was not sent, because it could arrive an hour after its request began, when a refusal of the same \
                     key is forgotten; repeat the request, and do slow work before it";
        Self::Unavailable { code: "request".to_owned(), source: cause.into() }
    }

    /// Returns the error of a commit that depends on an item which it cannot read again, and which has changed.
    pub(crate) fn read_too_early(table: &str) -> Self {
        Self::conflict(format!(
            "an item of table {table:?} has changed since it was read before the commit; move that read into the closure of \
             the commit.run or outbox.run that writes it"
        ))
    }

    fn conflict(cause: String) -> Self {
        Self::Unavailable { code: "TransactionConflictException".to_owned(), source: cause.into() }
    }

    /// Returns whether DynamoDB has rejected a request because the table has other key attributes.
    pub(crate) fn is_wrong_key(&self) -> bool {
        matches!(self, Self::Rejected { .. })
            && (self.mentions("Missing the key") || self.mentions("does not match the schema"))
    }

    /// Returns whether DynamoDB has refused a request because of its age. A wrong secret has the same code.
    pub(crate) fn has_expired_signature(&self) -> bool {
        matches!(self, Self::Unavailable { code, .. } if code == "InvalidSignatureException")
            && self.mentions(EXPIRED_SIGNATURE)
    }

    fn mentions(&self, words: &str) -> bool {
        mentions(self, words)
    }

    /// Returns whether a retry within seconds cannot help.
    pub(crate) fn is_lasting(&self) -> bool {
        match self {
            Self::Rejected { .. } => true,
            Self::Unavailable { code, .. } => advice(code).is_some(),
            Self::Cancelled(_) | Self::OutcomeUnknown { .. } => false,
        }
    }

    /// Returns whether the same request fails until the code or the deployment changes. An expired signature needs no
    /// change, because the next request gets a new one.
    pub(crate) fn needs_a_change(&self) -> bool {
        self.is_lasting() && !self.has_expired_signature()
    }

    /// Returns whether DynamoDB has evaluated every condition. A conflict or a throttled action hides whether the others
    /// were true.
    pub(crate) fn is_definite(&self) -> bool {
        !self.reasons().is_empty() && !self.reasons().iter().any(|reason| reason.code.is_temporary())
    }

    /// Returns the reasons of a cancelled write. Any other error has none.
    pub(crate) fn reasons(&self) -> &[CancelReason] {
        if let Self::Cancelled(reasons) = self { reasons } else { &[] }
    }

    /// Returns the item that has failed the condition of the action at `index`.
    pub(crate) fn item(&self, index: usize) -> Option<&Item> {
        self.reasons().get(index)?.item.as_ref()
    }

    /// Returns the positions of the actions whose item was part of another transaction.
    pub(crate) fn conflicts(&self) -> Vec<usize> {
        self.contended(|code| *code == CancelCode::TransactionConflict)
    }

    /// Returns the positions of [`conflicts`](Self::conflicts), and those of the actions whose item was throttled.
    pub(crate) fn conflicts_and_throttles(&self) -> Vec<usize> {
        self.contended(CancelCode::is_temporary)
    }

    fn contended(&self, counts: impl Fn(&CancelCode) -> bool) -> Vec<usize> {
        match self {
            // A single write has no reasons.
            Self::Unavailable { code, .. } if code == "TransactionConflictException" => vec![0],
            _ => (0..).zip(self.reasons()).filter(|(_, reason)| counts(&reason.code)).map(|(index, _)| index).collect(),
        }
    }

    /// Returns the same error for another member of the transaction.
    pub(crate) fn duplicate(&self) -> Self {
        let text = |source: &BoxError| crate::telemetry::redacted_message(source.as_ref()).into();
        match self {
            Self::Cancelled(reasons) => Self::Cancelled(reasons.clone()),
            Self::Rejected { code, source } => Self::Rejected { code: code.clone(), source: text(source) },
            Self::Unavailable { code, source } => Self::Unavailable { code: code.clone(), source: text(source) },
            Self::OutcomeUnknown { code, source } => Self::OutcomeUnknown { code: code.clone(), source: text(source) },
        }
    }

    /// Adds to the message what only the actions show: their tables, and the `NULL` that can have made them invalid.
    pub(crate) fn of_actions(mut self, actions: &[TransactWriteItem]) -> Self {
        let can_be_null = !self.is_wrong_key() && !self.mentions(TOO_LARGE);
        if let Self::Cancelled(reasons) = &mut self {
            reasons.iter_mut().zip(actions).for_each(|(reason, action)| reason.name_nulls(action));
        }
        let error = match self {
            Self::Rejected { code, source } if can_be_null => match nulls::advice(actions) {
                Some(advice) => Self::Rejected { code, source: Advised { advice, source }.into() },
                None => Self::Rejected { code, source },
            },
            other => other,
        };
        error.in_tables(actions.iter().filter_map(table_of))
    }

    /// Adds the names of the tables to the message.
    pub(crate) fn in_tables<'a>(self, tables: impl IntoIterator<Item = &'a str>) -> Self {
        let names = BTreeSet::from_iter(tables);
        let tables = || Vec::from_iter(names.iter().copied()).join(", ");
        let context = |code: &str, source| Box::new(InTables { tables: tables(), code: code.to_owned(), source });
        match self {
            Self::Cancelled(reasons) => Self::Cancelled(reasons),
            // Such as a placeholder that a template has not filled in. Like a missing table, this ends with a deployment.
            Self::Rejected { source, .. } if !names.iter().copied().all(is_table_name) => {
                Self::Unavailable { source: context(INVALID_TABLE_NAME, source), code: INVALID_TABLE_NAME.to_owned() }
            }
            Self::Rejected { code, source } => Self::Rejected { source: context(&code, source), code },
            Self::Unavailable { code, source } => Self::Unavailable { source: context(&code, source), code },
            Self::OutcomeUnknown { code, source } => Self::OutcomeUnknown { source: context(&code, source), code },
        }
    }

    /// Returns whether an action does not fit its table or its item.
    pub(crate) fn has_invalid_action(&self) -> bool {
        self.reasons().iter().any(|reason| reason.code == CancelCode::ValidationError)
    }

    /// Returns whether DynamoDB says that an action would make its item too large.
    pub(crate) fn has_too_large_item(&self) -> bool {
        self.reasons().iter().filter_map(CancelReason::message).any(|message| message.contains(TOO_LARGE))
    }

    /// Returns the message of the first [mistake](CancelReason::mistake).
    pub(crate) fn mistake(&self) -> Option<&str> {
        let is_mistake =
            |reason: &&CancelReason| reason.item.as_ref().is_some_and(|item| item.contains_key(IS_MISTAKE));
        self.reasons().iter().filter(is_mistake).find_map(CancelReason::message)
    }

    /// Returns whether the condition of the action at `index` was false.
    pub(crate) fn condition_failed(&self, index: usize) -> bool {
        self.reasons().get(index).is_some_and(|reason| reason.code == CancelCode::ConditionalCheckFailed)
    }
}

redacted_debug!(StoreError);

impl std::fmt::Debug for WriteError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Cancelled(reasons) => f.debug_tuple("Cancelled").field(reasons).finish(),
            other => f.debug_tuple("WriteError").field(&crate::telemetry::RedactedError(other)).finish(),
        }
    }
}
