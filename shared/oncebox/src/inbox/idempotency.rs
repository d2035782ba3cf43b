//! Idempotent requests of a write API.
//!
//! The inbox has at most one row for a key. A commit's row has the response, and cancels every later commit. A refusal's row has
//! only its time, and cancels the attempts that began before it. Otherwise, a slow first attempt could commit after its client has
//! repeated the request and been refused. A later attempt replaces that row, in the put that every commit has anyway.

use std::borrow::Cow;
use std::fmt;
use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;

use aws_sdk_dynamodb::types::{Put, TransactWriteItem};
use jiff::Timestamp;

use super::InboxTable;
use super::row;
use super::secret_search::may_have_secret;
use crate::dynamodb::store::attributes::{Attributes, number, string};
use crate::dynamodb::{CancelCode, CancelReason, Item};
use crate::event::{bounded_key, escape_hash_sign, sha256_hex};
use crate::support::mistakes::Mistake;

/// Characters of a key.
const MAX_KEY: usize = 255;
/// Bytes of a stored response.
const MAX_RESPONSE: usize = 16 * 1024;
/// Bytes of a router's stored response, with its head. An item can have 400 KB.
pub(crate) const MAX_ROUTER_RESPONSE: usize = 256 * 1024;
/// How long the row of a refusal stays at least. An attempt that began longer ago sends no commit.
const REFUSAL_WINDOW: Duration = Duration::from_secs(3600);
/// The hash in the row of a refusal. No request has it.
const NO_REQUEST: &str = "refused";
/// What a row has instead of a hash of [`Credentials::Password`].
const NOT_HASHED: &str = "password";
/// What a row has instead of credentials if it has no response. No repeat has these credentials, so no reader of the row
/// takes its stored text for a response.
const NOT_STORED: &str = "secret";

/// Begins the keys that the code has chosen. No client's name does, because a `%` in it is escaped.
const OWN_KEYS: &str = "%key";

/// The value of an `Idempotency-Key` header.
///
/// The header is a quoted string of up to 255 ASCII characters (IETF draft-ietf-httpapi-idempotency-key-header). Many
/// clients omit the quotes, so a single word without quotes is accepted too, unless it has `"`, `,`, `;` or `\`.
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
    origin: KeyOrigin,
    #[debug(skip)]
    hashes: RequestHashes,
    /// The hashes of the request with its passwords. They are never stored, but rows up to format 7 have them.
    #[debug(skip)]
    former_hashes: Option<RequestHashes>,
    /// `None` if everybody who can use the key may get the response.
    #[debug(skip)]
    credentials: Option<Credentials>,
    /// When this attempt began. Without it, the time of its commit counts.
    began: Option<Timestamp>,
    #[debug("<{} bytes>", response.body.len())]
    pub(crate) response: StoredResponse,
    /// The part of the response that can have a secret.
    suspect: Option<&'static str>,
    pub(crate) storage: Storage,
    window: Duration,
}

/// Who has chosen a key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum KeyOrigin {
    Client,
    Code,
    /// The code has passed an empty key, which would make all such requests one.
    Missing,
}

/// Whether the inbox stores a response.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Storage {
    #[default]
    UnlessSecret,
    Never,
    Always,
}

impl Storage {
    pub(crate) fn withholds(self, may_have_secret: bool) -> bool {
        match self {
            Self::UnlessSecret => may_have_secret,
            Self::Never => true,
            Self::Always => false,
        }
    }
}

/// What two requests with the same key must have in common.
#[derive(Clone)]
pub(crate) struct RequestHashes {
    pub(crate) stored: String,
    /// Computes the hash that such a request had before format 6. Only a router has changed its hash.
    pub(crate) up_to_format_5: Option<Arc<dyn Fn() -> String + Send + Sync>>,
}

/// What a repeat must prove to get the stored response.
#[derive(Clone)]
pub(crate) enum Credentials {
    /// The hashes of the request's tokens, of which there can be none. Either of them is proof.
    Tokens {
        /// Version 0.2 compares only this one.
        all: String,
        /// Without those that are known to be no login.
        narrow: String,
    },
    /// The request has a password, whose hash would confirm a guess. So no repeat can prove that it has the same one.
    Password,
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
    /// It is the same request, but its row has no response. A router's row always has one.
    NotStored,
    Different,
    /// It looks like the same request, but does not have the credentials to which the response belongs.
    OtherCredentials {
        /// Whether the cause is a password in the body or the query, which a named caller does not cure.
        has_password_field: bool,
    },
    /// Another attempt is being committed, or has been refused since this one began.
    InProgress,
    /// It is the same request, but a restore may have lost what it wrote.
    Lost,
}

impl IdempotentRequest {
    /// Identifies a request. `api` names its kind and must not be the name of a consumer, and `client` must be an
    /// authenticated identity, never a value supplied by the caller. `body` is what two requests with the same key must
    /// have in common: method, path and query if they vary, and the body, preferably parsed and in a canonical form.
    /// Leave passwords out of it, because the inbox stores its hash.
    pub fn new(api: &str, client: &str, key: &IdempotencyKey, body: &str) -> Self {
        Self::of_hashes(api, client, key, RequestHashes { stored: sha256_hex(body), up_to_format_5: None })
    }

    /// Returns a key that your code has chosen for one commit, such as the month of a scheduled job. `api` is the template's
    /// `IdempotentApi`. Take `key` from the Lambda event and not from the clock, because a retry runs later.
    ///
    /// Only the key is compared, and it is remembered for 400 days. A repeat writes nothing, and returns the first result. So let the
    /// key name the operation, as in `refund/p-1`. An `insert` of an id from the input is
    /// [safe to repeat](crate::outbox::Transaction::safe_to_repeat) instead, because a key would hide that the id is taken.
    ///
    /// A second commit with this key in the same invocation fails with [`KeyUsedTwice`](crate::outbox::CommitError::KeyUsedTwice), so
    /// remove the copies from a batch of records first.
    pub fn once(api: &str, key: impl fmt::Display) -> Self {
        Self::of_own_key(api, "", &key.to_string(), "").remember_for(Duration::from_hours(400 * 24))
    }

    /// `content` is what two requests with this key must have in common.
    pub(crate) fn of_own_key(api: &str, client: &str, key: &str, content: &str) -> Self {
        let origin = if key.trim().is_empty() { KeyOrigin::Missing } else { KeyOrigin::Code };
        let hashes = RequestHashes { stored: sha256_hex(content), up_to_format_5: None };
        Self { origin, ..Self::of_name(api, format!("{OWN_KEYS}#{}#{key}", escape_hash_sign(client)), hashes) }
    }

    /// Returns the key of its inbox row if the code has chosen the key, and `None` for an `Idempotency-Key` of a client.
    pub(crate) fn own_key(&self) -> Option<&str> {
        (self.origin != KeyOrigin::Client).then_some(&self.pk)
    }

    pub(crate) fn of_hashes(api: &str, client: &str, key: &IdempotencyKey, hashes: RequestHashes) -> Self {
        Self::of_name(api, format!("{}#{key}", escape_hash_sign(client)), hashes)
    }

    fn of_name(api: &str, name: String, hashes: RequestHashes) -> Self {
        Self {
            pk: format!("{}#{}", escape_hash_sign(api), bounded_key(name)),
            origin: KeyOrigin::Client,
            hashes,
            former_hashes: None,
            credentials: None,
            began: None,
            response: StoredResponse::default(),
            suspect: None,
            storage: Storage::default(),
            window: Duration::from_secs(30 * 86_400),
        }
    }

    /// States that the hashes leave out a password. `whole` has it.
    pub(crate) fn with_password(self, whole: RequestHashes) -> Self {
        Self { former_hashes: Some(whole), credentials: Some(Credentials::Password), ..self }
    }

    /// Keeps the response from repeats with other credentials.
    pub(crate) fn belonging_to(self, credentials: Credentials) -> Self {
        Self { credentials: self.credentials.or(Some(credentials)), ..self }
    }

    pub(crate) fn begun_at(self, time: Timestamp) -> Self {
        Self { began: Some(time), ..self }
    }

    /// Returns whether the row of a refusal that must cancel this attempt can have expired at `time`.
    pub(crate) fn outlasts_refusals(&self, time: Timestamp) -> bool {
        let seconds = self.began.and_then(|began| u64::try_from(time.as_second() - began.as_second()).ok());
        seconds >= Some(REFUSAL_WINDOW.as_secs())
    }

    /// Sets the response to store in clear text, at most 16 KiB.
    ///
    /// It is not stored if it can have a secret, such as a JSON field `access_token` or a link with a token. The commit then logs
    /// a warning, and a repeat fails with [`CommitError::ResponseNotStored`](crate::outbox::CommitError::ResponseNotStored).
    pub fn response(self, response: impl Into<String>) -> Self {
        let body = response.into();
        let suspect = may_have_secret(&body).then_some("its text");
        self.stored(StoredResponse { body, head: None }, suspect)
    }

    pub(crate) fn stored(self, response: StoredResponse, suspect: Option<&'static str>) -> Self {
        Self { response, suspect, ..self }
    }

    /// Confirms that the [response](Self::response) has a secret, under any name. It is not stored, and no warning is logged.
    pub fn never_store_response(self) -> Self {
        Self { storage: Storage::Never, ..self }
    }

    /// Stores the [response](Self::response) in clear text, even if it seems to have a secret.
    pub fn always_store_response(self) -> Self {
        Self { storage: Storage::Always, ..self }
    }

    /// Sets how long the key is remembered at least (default: 30 days). It counts until TTL deletes its row, which can be days later.
    pub fn remember_for(mut self, window: Duration) -> Self {
        self.window = window;
        self
    }

    /// Returns the action that records the request in the inbox `table`, or what is wrong with the request.
    pub(crate) fn put(&self, table: &InboxTable, now: Timestamp) -> Result<TransactWriteItem, String> {
        if self.origin == KeyOrigin::Missing {
            return Err(
                "the key is empty; pass what identifies this commit, such as the provider's id of its event".to_owned()
            );
        }
        let StoredResponse { body, head } = &self.response;
        let (bytes, limit) =
            head.as_ref().map_or((body.len(), MAX_RESPONSE), |head| (body.len() + head.len(), MAX_ROUTER_RESPONSE));
        if bytes > limit {
            return Err(format!("a response of {bytes} bytes cannot be stored; the limit is {limit}"));
        }

        // A router has already replaced its response.
        let is_withheld = head.is_none() && self.storage.withholds(self.suspect.is_some());
        let mut put = self.row(table, now, self.window, &self.hashes.stored, if is_withheld { "" } else { body })?;
        let (credentials, narrow) = match &self.credentials {
            _ if is_withheld => (Some(NOT_STORED), None),
            Some(Credentials::Tokens { all, narrow }) => {
                (Some(all.as_str()), (narrow != all).then_some(narrow.as_str()))
            }
            Some(Credentials::Password) => (Some(NOT_HASHED), None),
            None => (None, None),
        };
        let optional = [
            (row::RESPONSE_HEAD, head.as_deref()),
            (row::REQUEST_HASH, self.hashes.up_to_format_5.is_some().then_some(self.hashes.stored.as_str())),
            (row::CREDENTIALS, credentials),
            (row::NARROW_CREDENTIALS, narrow),
        ];
        put.item.extend(optional.into_iter().filter_map(|(name, value)| Some((name.to_owned(), string(value?)))));
        Ok(replacing_refusal(put, self.began.unwrap_or(now)))
    }

    /// Warns that the response of this committed request was not stored, unless the code has asked for that.
    pub(crate) fn warn_if_withheld(&self) {
        if let (Storage::UnlessSecret, Some(part)) = (self.storage, self.suspect) {
            Mistake::ResponseNotStored.report(format_args!(
                "a response was not stored, because {part} can have a secret, so a repeat of its request does not get it"
            ));
        }
    }

    /// Returns the put that records a refusal, and that fails with the request's row if it was committed.
    pub(crate) fn refusal(&self, table: &InboxTable, now: Timestamp) -> Result<TransactWriteItem, String> {
        let mut put = self.row(table, now, REFUSAL_WINDOW, NO_REQUEST, "")?;
        put.item.insert(row::REFUSED_AT.to_owned(), number(now.as_microsecond()));
        Ok(replacing_refusal(put, now))
    }

    /// Returns a put whose condition is never true, so that it fails with the request's row if there is one. The role of an
    /// API has no permission to read the inbox.
    pub(crate) fn probe(&self, table: &InboxTable, now: Timestamp) -> Result<TransactWriteItem, String> {
        let mut put = self.row(table, now, REFUSAL_WINDOW, NO_REQUEST, "")?;
        if let Some(condition) = &mut put.condition_expression {
            *condition = format!("{condition} AND {}", condition.replace("_not", ""));
        }
        Ok(TransactWriteItem::builder().put(put).build())
    }

    /// Returns a put with the attributes by which every layout and format recognises the row of a request.
    fn row(&self, table: &InboxTable, now: Timestamp, window: Duration, hash: &str, body: &str) -> Result<Put, String> {
        let window = i64::try_from(window.as_secs()).unwrap_or(i64::MAX);
        let attributes = [
            (row::PROCESSED_AT, number(now.as_millisecond())),
            (row::CONTENT_HASH, string(hash)),
            (row::RESPONSE, string(body)),
        ];
        table.put(&self.pk, now.as_second().saturating_add(window), attributes).map_err(|error| error.to_string())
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
    fn compare(&self, stored: &Item) -> Option<RepeatedRequest> {
        if stored.contains_key(row::REFUSED_AT) {
            return Some(RepeatedRequest::InProgress);
        }
        let mut stored = stored.clone();
        super::layout::make_plain(&mut stored);

        let owner = stored.string(row::CREDENTIALS);
        let own = self.former_hashes.as_ref().filter(|_| owner.is_none()).unwrap_or(&self.hashes);
        let is_same = match (stored.string(row::REQUEST_HASH), &own.up_to_format_5) {
            (Some(first), Some(_)) => first == own.stored,
            (None, Some(former)) => stored.string(row::CONTENT_HASH)? == former(),
            (_, None) => stored.string(row::CONTENT_HASH)? == own.stored,
        };
        if !is_same {
            return Some(RepeatedRequest::Different);
        }
        if owner.as_deref() == Some(NOT_STORED) {
            return Some(RepeatedRequest::NotStored);
        }
        if owner.is_some_and(|owner| !self.proves(&owner, stored.string(row::NARROW_CREDENTIALS).as_deref())) {
            return Some(RepeatedRequest::OtherCredentials { has_password_field: self.former_hashes.is_some() });
        }

        let text = |name| stored.string(name).map(Cow::into_owned);
        Some(RepeatedRequest::Same(StoredResponse { body: text(row::RESPONSE)?, head: text(row::RESPONSE_HEAD) }))
    }

    /// Returns whether the request has the credentials of a row. A row has no narrow hash if that equals the other one.
    fn proves(&self, stored: &str, stored_narrow: Option<&str>) -> bool {
        match &self.credentials {
            Some(Credentials::Tokens { all, narrow }) => all == stored || narrow == stored_narrow.unwrap_or(stored),
            Some(Credentials::Password) | None => false,
        }
    }
}

/// Lets a put replace the row of a refusal, unless that is later than `began`. So the time in such a row never decreases.
fn replacing_refusal(mut put: Put, began: Timestamp) -> TransactWriteItem {
    put.condition_expression = put.condition_expression.map(|absent| absent + row::OR_REFUSED_EARLIER);
    put.expression_attribute_values = Some([(":began".to_owned(), number(began.as_microsecond()))].into());
    TransactWriteItem::builder().put(put).build()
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
