//! Idempotent requests of a write API.

use std::borrow::Cow;
use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use aws_sdk_dynamodb::types::TransactWriteItem;
use jiff::Timestamp;

use super::InboxTable;
use crate::dynamodb::attributes::{Attributes, number, string};
use crate::dynamodb::{CancelCode, CancelReason, Item};
use crate::event::{bounded_key, escape_hash_sign, sha256_hex};
use crate::inbox_row;

/// Characters of a key.
const MAX_KEY: usize = 255;
/// Bytes of a stored response.
const MAX_RESPONSE: usize = 16 * 1024;
/// Bytes of a router's stored response, with its head. An item can have 400 KB.
pub(crate) const MAX_ROUTER_RESPONSE: usize = 256 * 1024;

/// The value of an `Idempotency-Key` header.
///
/// The header is a quoted string of up to 255 ASCII characters (IETF draft-ietf-httpapi-idempotency-key-header). Many
/// clients omit the quotes, so a single word without quotes is accepted too.
///
/// # Examples
/// ```
/// use oncebox::inbox::IdempotencyKey;
///
/// let quoted: IdempotencyKey = r#""8e03978e-40d5-43dd""#.parse()?;
/// assert_eq!(quoted, "8e03978e-40d5-43dd".parse()?);
/// assert!("\"8e03978e".parse::<IdempotencyKey>().is_err());
/// # Ok::<(), oncebox::inbox::InvalidIdempotencyKey>(())
/// ```
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct IdempotencyKey(String);

/// An invalid `Idempotency-Key` header.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error(
    "the Idempotency-Key must be a quoted ASCII string of 1 to 255 characters, with \\ before each \" and \\ in it"
)]
pub struct InvalidIdempotencyKey;

impl fmt::Display for IdempotencyKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl FromStr for IdempotencyKey {
    type Err = InvalidIdempotencyKey;

    fn from_str(header: &str) -> Result<Self, InvalidIdempotencyKey> {
        let header = header.trim_matches(' ');
        let is_word = |byte: u8| byte.is_ascii_graphic() && !b"\",;\\".contains(&byte);
        let key = match header.strip_prefix('"') {
            Some(rest) => unquote(rest),
            None => header.bytes().all(is_word).then(|| header.to_owned()),
        };
        key.filter(|key| (1..=MAX_KEY).contains(&key.len())).map(Self).ok_or(InvalidIdempotencyKey)
    }
}

/// Returns the text up to the closing quote, which must be the last character.
fn unquote(rest: &str) -> Option<String> {
    let mut key = String::new();
    let mut chars = rest.chars();
    loop {
        match chars.next()? {
            '"' => return chars.as_str().is_empty().then_some(key),
            '\\' => key.push(chars.next().filter(|char| matches!(char, '"' | '\\'))?),
            char @ ' '..='~' => key.push(char),
            _ => return None,
        }
    }
}

/// A client's write request, which [`Transaction::idempotent`](crate::outbox::Transaction::idempotent) commits once.
///
/// The response is stored if and only if the transaction is committed, so failed requests are not stored.
///
/// # Examples
/// ```
/// use oncebox::dynamodb::Write;
/// use oncebox::inbox::{IdempotencyKey, IdempotentRequest};
/// use oncebox::outbox::{CommitError, Outbox, Transaction};
///
/// async fn post_order(
///     outbox: &Outbox, // with an inbox table
///     client: &str,
///     key: &IdempotencyKey,
///     body: &str,
///     order: Write,
/// ) -> Result<String, CommitError> {
///     let response = r#"{"order_id":"o-1"}"#;
///     let request = IdempotentRequest::new("order-api", client, key, body).response(response);
///     match outbox.commit(Transaction::new().idempotent(request).apply(order)).await {
///         Ok(_) => Ok(response.to_owned()),
///         Err(CommitError::AlreadyCommitted { response }) => Ok(response),
///         Err(error) => Err(error),
///     }
/// }
/// ```
#[derive(Clone, derive_more::Debug)]
#[must_use]
pub struct IdempotentRequest {
    pk: String,
    body_hash: String,
    /// Decides instead of `body_hash`, if the stored row has one too.
    exact_hash: Option<String>,
    #[debug("<{} bytes>", response.body.len())]
    pub(crate) response: StoredResponse,
    window: Duration,
}

#[derive(Clone, Default, PartialEq, Eq)]
pub(crate) struct StoredResponse {
    pub(crate) body: String,
    /// The status and the headers, which only a router stores.
    pub(crate) head: Option<String>,
}

/// What the stored row says about a request that was sent again.
pub(crate) enum RepeatedRequest {
    Same(StoredResponse),
    Different,
    InProgress,
    /// It is the same request, but a restore may have lost what it wrote.
    Lost,
}

impl IdempotentRequest {
    /// Identifies a request. `api` names its kind and must not be the name of a consumer, and `client` must be an
    /// authenticated identity, never a value supplied by the caller. `body` is what two requests with the same key must
    /// have in common: method, path and query if they vary, and the body, preferably parsed and in a canonical form.
    pub fn new(api: &str, client: &str, key: &IdempotencyKey, body: &str) -> Self {
        let request = bounded_key(format!("{}#{key}", escape_hash_sign(client)));
        Self {
            pk: format!("{}#{request}", escape_hash_sign(api)),
            body_hash: sha256_hex(body),
            exact_hash: None,
            response: StoredResponse::default(),
            window: Duration::from_secs(30 * 86_400),
        }
    }

    #[cfg(feature = "aws")]
    pub(crate) fn with_exact_hash(self, hash: String) -> Self {
        Self { exact_hash: Some(hash), ..self }
    }

    /// Sets the response to store, at most 16 KiB.
    pub fn response(self, response: impl Into<String>) -> Self {
        self.stored(StoredResponse { body: response.into(), head: None })
    }

    pub(crate) fn stored(self, response: StoredResponse) -> Self {
        Self { response, ..self }
    }

    /// Sets how long the key is remembered at least (default: 30 days). It counts until TTL deletes its row, which can be days later.
    pub fn remember_for(mut self, window: Duration) -> Self {
        self.window = window;
        self
    }

    /// Returns the action that records the request in the inbox `table`, or what is wrong with the request.
    pub(crate) fn put(&self, table: &InboxTable, now: Timestamp) -> Result<TransactWriteItem, String> {
        let StoredResponse { body, head } = &self.response;
        let (bytes, limit) =
            head.as_ref().map_or((body.len(), MAX_RESPONSE), |head| (body.len() + head.len(), MAX_ROUTER_RESPONSE));
        if bytes > limit {
            return Err(format!("a response of {bytes} bytes cannot be stored; the limit is {limit}"));
        }
        let window = i64::try_from(self.window.as_secs()).unwrap_or(i64::MAX);
        let attributes = [
            (inbox_row::PROCESSED_AT, number(now.as_millisecond())),
            (inbox_row::CONTENT_HASH, string(&self.body_hash)),
            (inbox_row::RESPONSE, string(body)),
        ];
        let put = table.put(&self.pk, now.as_second().saturating_add(window), attributes);
        let mut put = put.map_err(|error| error.to_string())?;
        for (name, value) in [(inbox_row::RESPONSE_HEAD, head), (inbox_row::REQUEST_HASH, &self.exact_hash)] {
            if let Some(value) = value {
                put.item.insert(name.to_owned(), string(value));
            }
        }
        Ok(TransactWriteItem::builder().put(put).build())
    }

    /// Returns a put whose condition is never true, so that it fails with the request's row if there is one. The role of an
    /// API has no permission to read the inbox.
    pub(crate) fn probe(&self, table: &InboxTable, now: Timestamp) -> Result<TransactWriteItem, String> {
        let mut action = self.clone().response("").put(table, now)?;
        if let Some(condition) = action.put.as_mut().and_then(|put| put.condition_expression.as_mut()) {
            *condition = format!("{condition} AND {}", condition.replace("_not", ""));
        }
        Ok(action)
    }

    /// Explains a failure of the action that [`put`](Self::put) returned, or returns `None` if another action stopped
    /// the transaction.
    pub(crate) fn repeated(&self, reason: &CancelReason) -> Option<RepeatedRequest> {
        match reason.code {
            CancelCode::TransactionConflict => Some(RepeatedRequest::InProgress),
            CancelCode::ConditionalCheckFailed => self.compare(reason.item.as_ref()?),
            _ => None,
        }
    }

    /// Compares the request with the row that has its key.
    pub(crate) fn compare(&self, stored: &Item) -> Option<RepeatedRequest> {
        let mut stored = stored.clone();
        super::layout::make_plain(&mut stored);
        let is_same = match (stored.string(inbox_row::REQUEST_HASH), &self.exact_hash) {
            (Some(first), Some(own)) => first == own.as_str(),
            _ => stored.string(inbox_row::CONTENT_HASH)? == self.body_hash,
        };
        if !is_same {
            return Some(RepeatedRequest::Different);
        }
        let text = |name| stored.string(name).map(Cow::into_owned);
        Some(RepeatedRequest::Same(StoredResponse {
            body: text(inbox_row::RESPONSE)?,
            head: text(inbox_row::RESPONSE_HEAD),
        }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(header: &str) -> Option<String> {
        header.parse::<IdempotencyKey>().ok().map(|key| key.0)
    }

    #[test]
    fn quoted_strings_and_single_words_are_keys() {
        assert_eq!(key(r#""abc""#), Some("abc".into()));
        assert_eq!(key(r#" "a b" "#), Some("a b".into()));
        assert_eq!(key("8e03978e-40d5-43dd"), Some("8e03978e-40d5-43dd".into()));
        assert_eq!(key(r#""a\"b\\c""#), Some(r#"a"b\c"#.into()));
        assert_eq!(key(&"x".repeat(255)).map(|key| key.len()), Some(255));
    }

    #[test]
    fn other_headers_are_rejected() {
        let long = "x".repeat(256);
        for header in [
            "", "  ", "\"\"", &long, "\"", "\"a", "a\"", "\"a\"b", "\"a\\n\"", "\"a\\", "a b", "a, b", "a;p=1",
            "\"a\";p", "ü", "\"ü\"", "a\tb",
        ] {
            assert_eq!(key(header), None, "{header:?}");
        }
    }

    #[test]
    fn requests_of_different_clients_have_different_keys() {
        let pk = |client: &str, key: &str| IdempotentRequest::new("api", client, &key.parse().unwrap(), "").pk;
        assert_eq!(pk("iam:a", "k"), "api#iam:a#k");
        assert_ne!(pk("a#b", "c"), pk("a", "b#c"));
        let long = pk(&"c".repeat(4_000), "k");
        assert!(long.starts_with("api#") && long.len() <= 2_048);
    }

    #[test]
    fn a_response_of_more_than_16_kib_is_rejected() {
        let put = |bytes: usize| {
            let request = IdempotentRequest::new("a", "c", &"k".parse().unwrap(), "").response("x".repeat(bytes));
            request.put(&InboxTable::new("inbox"), Timestamp::UNIX_EPOCH)
        };
        assert!(put(16 * 1024).is_ok());
        assert!(put(16 * 1024 + 1).is_err());
    }
}
