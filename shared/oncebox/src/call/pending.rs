//! The row of a call that has started.
//!
//! # Stored form
//! | Attribute | Meaning |
//! |---|---|
//! | `pk` | The same as in the inbox. |
//! | `method`, `path`, `headers`, `body` | The request, without credentials. A call through a client has an empty `path`, and its input as `body`. |
//! | `provider_name` | The name of the provider, if it has one. For a call through a client, `provider` has it too. |
//! | `idempotency_key`, `key_header`, `provider` | The key that all attempts share, the name of its header, and the scheme and host that received the first request. `key_header` is absent if any request was sent without the key. |
//! | `operation`, `code`, `url_hash` | The name of the operation, hashes of the executable and the call's closures, and a hash of the provider's URL. Each can be absent. |
//! | `discarded_at`, `executed` | When an operator discarded the event, and whether a response was stored. Such a row has no request, response or `last_error`. It stays, so that a copy of the event makes no second call. |
//! | `started_at` | The time of the first attempt. |
//! | `lease`, `lease_until` | The only delivery that can send the request now, and until when. |
//! | `last_error` | The error of the last attempt. |
//! | `response_status`, `response_headers`, `response_body`, `response_truncated` | The response. The first attempt with a key stores it only if its effects fail. |
//! | `response_kept_headers` | The names of the headers that the call has kept of this response, also if the provider did not send them. Code that reads another header is blocked. A response without this attribute, such as an operator's, passes as it is. |
//! | `content_hash` | The same as in the inbox. |

use std::sync::Arc;

use aws_sdk_dynamodb::error::BuildError;
use aws_sdk_dynamodb::primitives::Blob;
use aws_sdk_dynamodb::types::{
    AttributeValue, ConditionCheck, Delete, Put, ReturnValuesOnConditionCheckFailure, TransactWriteItem, Update,
};
use reqwest::Method;

use super::request::Request;
use super::response::{KeptHeaders, Response};
use crate::dynamodb::store::attributes::{Attributes, UpdateExpression, number, string, strings};
use crate::dynamodb::{CancelCode, Database, Item, StoreError, WriteError};
use crate::event::{Envelope, is_other_content};
use crate::inbox::format1::{self, StoredCall};
use crate::quarantine::table::{Entry, Quarantine, QuarantineError};
use crate::quarantine::{QuarantinedMessage, Reason, truncate};
use crate::time::Deadline;

/// Bytes of the last error that are kept.
const MAX_ERROR: usize = 512;

/// The attributes of a pending call.
mod names {
    /// Partition key: `{consumer}#{event key}`.
    pub(super) const PK: &str = "pk";
    /// The hash of the event's content.
    pub(super) const CONTENT_HASH: &str = "content_hash";
    /// Epoch milliseconds of the first attempt.
    pub(super) const STARTED_AT: &str = "started_at";
    /// Epoch milliseconds until which only the owner of the lease can send the request.
    pub(super) const LEASE_UNTIL: &str = "lease_until";
    /// A random id of the delivery that owns the lease.
    pub(super) const LEASE: &str = "lease";
    /// The same in every attempt of this call.
    pub(super) const IDEMPOTENCY_KEY: &str = "idempotency_key";
    /// The header of the idempotency key. It is absent if the provider does not get the key.
    pub(super) const KEY_HEADER: &str = "key_header";
    /// Scheme, host and port of the provider that received the first request.
    pub(super) const PROVIDER: &str = "provider";
    /// Absent for an HTTP provider without a name.
    pub(super) const PROVIDER_NAME: &str = "provider_name";
    /// A hash of the HTTP provider's URL at the first request.
    pub(super) const URL_HASH: &str = "url_hash";
    /// The name of the operation, if it has one.
    pub(super) const OPERATION: &str = "operation";
    /// Hashes of the executable and of the closures of the call.
    pub(super) const CODE: &str = "code";
    /// Epoch milliseconds at which an operator discarded the event.
    pub(super) const DISCARDED_AT: &str = "discarded_at";
    /// Whether a discarded call had a response.
    pub(super) const EXECUTED: &str = "executed";
    pub(super) const METHOD: &str = "method";
    pub(super) const PATH: &str = "path";
    pub(super) const HEADERS: &str = "headers";
    pub(super) const BODY: &str = "body";
    pub(super) const LAST_ERROR: &str = "last_error";
    pub(super) const RESPONSE_STATUS: &str = "response_status";
    pub(super) const RESPONSE_HEADERS: &str = "response_headers";
    pub(super) const RESPONSE_BODY: &str = "response_body";
    pub(super) const RESPONSE_TRUNCATED: &str = "response_truncated";
    /// The names of the headers that were kept of the response. It is absent for an operator's response.
    pub(super) const RESPONSE_KEPT_HEADERS: &str = "response_kept_headers";
    /// What a discard removes. Earlier releases quarantine the event of a row without a request, but would send a blank one.
    pub(super) const ERASED: [&str; 10] = [
        METHOD,
        PATH,
        HEADERS,
        BODY,
        LAST_ERROR,
        RESPONSE_STATUS,
        RESPONSE_HEADERS,
        RESPONSE_BODY,
        RESPONSE_TRUNCATED,
        RESPONSE_KEPT_HEADERS,
    ];
}

/// A call that was started and whose effects are not committed yet.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct PendingCall {
    /// The request, without credentials. It is empty after a discard.
    pub request: Request,
    /// The response, if it is known.
    pub response: Option<Response>,
    /// The last error that an attempt reported, or `None` if none did, as after a crash.
    pub last_error: Option<String>,
    /// The idempotency key of every attempt. Only [`sent_key`](Self::sent_key) says whether the provider got it.
    pub idempotency_key: String,
    /// Scheme, host and port of the provider, or its name if the call is made through a client.
    pub provider: String,
    /// Epoch milliseconds of the first attempt.
    pub started_at: i64,
    /// Epoch milliseconds until which a delivery can still be sending the request.
    pub lease_until: i64,
    /// The header of the idempotency key, or `None` if it is not sent.
    pub(super) key_header: Option<String>,
    pub(super) provider_name: Option<String>,
    pub(super) url_hash: Option<String>,
    pub(super) operation: Option<String>,
    pub(super) code: Option<String>,
    pub(super) discarded: Option<Discarded>,
    pub(super) pk: String,
    pub(super) content_hash: String,
    pub(super) lease: String,
    pub(super) format_1: Option<StoredCall>,
}

/// What remains of the response of a discarded call.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Discarded {
    pub(super) was_executed: bool,
}

impl PendingCall {
    /// Returns whether the call belongs to another event with the id of `event`.
    pub(super) fn is_of_other_event(&self, event: &Envelope) -> bool {
        match &self.format_1 {
            Some(call) => call.is_of_other_content(event),
            None => event.contradicts(&self.content_hash),
        }
    }

    pub(super) fn partition_key(consumer: &str, event: &Envelope) -> String {
        format!("{consumer}#{}", event.key())
    }

    pub(crate) fn key_of(consumer: &str, event: &Envelope) -> Item {
        strings([(names::PK, &Self::partition_key(consumer, event))])
    }

    /// Returns the action that fails if there is a call with this key.
    pub(crate) fn check_absent(table: &str, key: Item) -> Result<TransactWriteItem, BuildError> {
        let check = ConditionCheck::builder()
            .table_name(table)
            .set_key(Some(key))
            .condition_expression("attribute_not_exists(pk)");
        Ok(TransactWriteItem::builder().condition_check(check.build()?).build())
    }

    pub(super) fn key(&self) -> Item {
        strings([(names::PK, &self.pk)])
    }

    /// Returns the action that stores the call. It replaces an existing row only if that has the lease `replaces`.
    pub(super) fn put(&self, table: &str, replaces: Option<&str>) -> Result<TransactWriteItem, BuildError> {
        let put = Put::builder()
            .table_name(table)
            .set_item(Some(self.item()))
            .return_values_on_condition_check_failure(ReturnValuesOnConditionCheckFailure::AllOld);
        let put = match replaces {
            None => put.condition_expression("attribute_not_exists(pk)"),
            Some(lease) => {
                put.condition_expression("lease = :lease").expression_attribute_values(":lease", string(lease))
            }
        };
        Ok(TransactWriteItem::builder().put(put.build()?).build())
    }

    /// Returns the action that deletes the row, if this delivery still has the lease.
    pub(super) fn delete(&self, table: &str) -> Result<TransactWriteItem, BuildError> {
        let delete = Delete::builder()
            .table_name(table)
            .set_key(Some(self.key()))
            .condition_expression("lease = :lease")
            .expression_attribute_values(":lease", string(&self.lease))
            .build()?;
        Ok(TransactWriteItem::builder().delete(delete).build())
    }

    /// Returns the update that ends the lease, so that the next delivery can continue at once.
    pub(super) fn release(
        &self,
        table: &str,
        now: i64,
        error: Option<&str>,
        response: Option<&Response>,
    ) -> Result<Update, BuildError> {
        let update = response.map(set_response).unwrap_or_default().set(names::LEASE_UNTIL, number(now));
        let update = match error {
            Some(error) => update.set(names::LAST_ERROR, string(truncate(error, MAX_ERROR))),
            None => update,
        };
        self.update(update, table)
    }

    pub(super) fn add_response(&self, table: &str, response: &Response) -> Result<Update, BuildError> {
        self.update(set_response(response), table)
    }

    fn update(&self, update: UpdateExpression, table: &str) -> Result<Update, BuildError> {
        update.only_if("#lease = :lease", [(":lease", string(&self.lease))]).build(table, self.key())
    }

    /// Returns the condition of an operator's action: nothing has happened to the call since it was read.
    fn unchanged(&self) -> (&'static str, [(&'static str, AttributeValue); 2]) {
        let condition = match self.response {
            Some(_) => "lease = :lease AND lease_until = :until",
            None => "lease = :lease AND lease_until = :until AND attribute_not_exists(response_status)",
        };
        (condition, [(":lease", string(&self.lease)), (":until", number(self.lease_until))])
    }

    /// Returns the action that changes the row for an operator. With the new `lease`, a delivery that still works with the
    /// old one cannot change the row.
    pub(super) fn repair(
        &self,
        update: UpdateExpression,
        table: &str,
        lease: &str,
    ) -> Result<TransactWriteItem, BuildError> {
        let (condition, values) = self.unchanged();
        let update = update.set(names::LEASE, string(lease)).only_if(condition, values);
        Ok(TransactWriteItem::builder().update(update.build(table, self.key())?).build())
    }

    /// Returns the action that deletes the row for an operator.
    fn forget(&self, table: &str) -> Result<TransactWriteItem, BuildError> {
        let (condition, values) = self.unchanged();
        let delete = Delete::builder().table_name(table).set_key(Some(self.key())).condition_expression(condition);
        let delete =
            values.into_iter().fold(delete, |delete, (name, value)| delete.expression_attribute_values(name, value));
        Ok(TransactWriteItem::builder().delete(delete.build()?).build())
    }

    /// Returns the update that removes the customer's data from the row.
    pub(super) fn erase(&self, now: i64) -> UpdateExpression {
        let update = UpdateExpression::default()
            .set(names::DISCARDED_AT, number(now))
            .set(names::EXECUTED, AttributeValue::Bool(self.response.is_some()))
            // A row of format 1 lacks these three.
            .set(names::PROVIDER, string(&self.provider))
            .set(names::IDEMPOTENCY_KEY, string(&self.idempotency_key))
            .set(names::CONTENT_HASH, string(&self.content_hash));
        names::ERASED.into_iter().chain(StoredCall::payload()).fold(update, UpdateExpression::remove)
    }

    fn item(&self) -> Item {
        let mut item = self.key();
        let mut set = |name: &str, value| drop(item.insert(name.to_owned(), value));
        set(names::CONTENT_HASH, string(&self.content_hash));
        set(names::STARTED_AT, number(self.started_at));
        set(names::LEASE_UNTIL, number(self.lease_until));
        set(names::LEASE, string(&self.lease));
        set(names::IDEMPOTENCY_KEY, string(&self.idempotency_key));
        set(names::PROVIDER, string(&self.provider));
        set(names::METHOD, string(self.request.method.as_str()));
        set(names::PATH, string(&self.request.path));
        set(names::HEADERS, headers(&self.request.headers));
        set(names::BODY, bytes(&self.request.body));
        for (name, value) in [
            (names::LAST_ERROR, &self.last_error),
            (names::PROVIDER_NAME, &self.provider_name),
            (names::KEY_HEADER, &self.key_header),
            (names::URL_HASH, &self.url_hash),
            (names::OPERATION, &self.operation),
            (names::CODE, &self.code),
        ] {
            if let Some(value) = value {
                set(name, string(value));
            }
        }
        for (name, value) in self.response.iter().flat_map(response_attributes) {
            set(name, value);
        }
        item
    }

    /// Returns `None` if the row is incomplete.
    pub(super) fn read(row: &Item) -> Option<Self> {
        let string = |name| row.string(name).map(|text| text.into_owned());
        let bytes = |name| row.get(name)?.as_b().ok().map(|blob| blob.as_ref().to_vec());
        let headers = |name| read_headers(row.get(name)?);
        let response = if row.contains_key(names::RESPONSE_STATUS) {
            Some(Response {
                headers: headers(names::RESPONSE_HEADERS)?,
                truncated: *row.get(names::RESPONSE_TRUNCATED)?.as_bool().ok()?,
                kept: KeptHeaders { stored: row.get(names::RESPONSE_KEPT_HEADERS).and_then(read_texts), wanted: None },
                ..Response::new(row.number(names::RESPONSE_STATUS)?, bytes(names::RESPONSE_BODY)?)
            })
        } else {
            None
        };
        let discarded = row
            .contains_key(names::DISCARDED_AT)
            .then(|| Discarded { was_executed: row.get(names::EXECUTED) != Some(&AttributeValue::Bool(false)) });
        let request = match discarded {
            Some(_) => Request::post(""),
            None => Request {
                headers: headers(names::HEADERS)?,
                body: bytes(names::BODY)?,
                ..Request::with_encoded_path(
                    Method::from_bytes(string(names::METHOD)?.as_bytes()).ok()?,
                    string(names::PATH)?,
                )
            },
        };
        Some(Self {
            request,
            discarded,
            url_hash: string(names::URL_HASH),
            operation: string(names::OPERATION),
            code: string(names::CODE),
            response,
            last_error: string(names::LAST_ERROR),
            idempotency_key: string(names::IDEMPOTENCY_KEY)?,
            key_header: string(names::KEY_HEADER),
            provider: string(names::PROVIDER)?,
            provider_name: string(names::PROVIDER_NAME),
            started_at: row.number(names::STARTED_AT)?,
            lease_until: row.number(names::LEASE_UNTIL)?,
            pk: string(names::PK)?,
            content_hash: string(names::CONTENT_HASH)?,
            lease: string(names::LEASE)?,
            format_1: StoredCall::read(row),
        })
    }
}

/// The table of pending calls, for operators.
///
/// A message in quarantine with the reason `unknown` has a pending call. Ask the provider whether it was carried out,
/// [`resolve`](Self::resolve) it, and redrive the message. The next delivery then continues without a second call.
///
/// # Examples
/// ```
/// use oncebox::http::Response;
/// use oncebox::operations::{PendingCallError, PendingCalls, Resolution};
/// use oncebox::quarantine::QuarantinedMessage;
/// use oncebox::time::Deadline;
///
/// async fn mail_was_sent(
///     calls: &PendingCalls,
///     message: &QuarantinedMessage,
///     deadline: Deadline,
/// ) -> Result<(), PendingCallError> {
///     let call = calls.find(message).await?;
///     calls.resolve(&call, Resolution::Executed(Response::new(202, "")), deadline).await
/// }
/// ```
#[derive(Debug, Clone)]
pub struct PendingCalls {
    database: Database,
    table: Arc<str>,
}

/// What an operator found out about a call.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum Resolution {
    /// It was carried out with this response, which the next delivery uses without sending a request. The event is
    /// quarantined again if the handler does not accept the status.
    Executed(Response),
    /// It was not carried out, so the next delivery starts a new call with a new idempotency key. The provider may have
    /// stored its error under the old one.
    NotExecuted,
    /// It was not carried out although it has a response, such as status 200 with `{"ok": false}`. The response is erased, and
    /// the next delivery starts a new call.
    Refused,
}

/// A pending call could not be read or resolved.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum PendingCallError {
    /// The event has no pending call, because it was committed or was not carried out.
    #[error("the event has no pending call, so there is nothing to resolve")]
    NotFound,
    /// The pending call belongs to another event with the same id.
    #[error("the pending call belongs to another event with the same id")]
    OtherEvent,
    /// A delivery can still be sending the request.
    #[error("a delivery can still be sending the request, until {lease_until} (epoch milliseconds); try again later")]
    InProgress {
        /// Epoch milliseconds.
        lease_until: i64,
    },
    /// A delivery continued the call in the meantime.
    #[error("a delivery continued the call in the meantime; read it again")]
    Changed,
    /// The call has a response, so only `Resolution::Refused` says that it was not carried out.
    #[error("the provider has carried out the call, so it is not sent again")]
    Executed,
    /// The request was erased, so the effects of a response cannot be committed.
    #[error(
        "the event was discarded and its request erased, so its effects cannot be committed; discard this copy too"
    )]
    Discarded,
    /// The row is incomplete.
    #[error("the row of the pending call is incomplete")]
    Unreadable,
    /// The table could not be read.
    #[error("the table of pending calls could not be read")]
    Read(#[from] StoreError),
    /// The message was not removed from quarantine.
    #[error("the message was not removed from quarantine")]
    Quarantine(#[from] QuarantineError),
    /// DynamoDB did not confirm the write.
    #[error("the table of pending calls did not confirm the write; read the call again")]
    Write(#[from] WriteError),
    /// The SDK did not build the request.
    #[error("the request to the table of pending calls could not be built")]
    Build(#[from] BuildError),
}

impl PendingCalls {
    /// Uses `table`.
    #[must_use]
    pub fn new(database: Database, table: impl Into<Arc<str>>) -> Self {
        let table = table.into();
        Self { database: format1::detect(&database, &table), table }
    }

    /// Returns the pending call of a quarantined message.
    ///
    /// # Errors
    /// Returns [`PendingCallError`] if there is none, or if it cannot be read.
    pub async fn find(&self, message: &QuarantinedMessage) -> Result<PendingCall, PendingCallError> {
        if let (Some(key), Some(hash)) = (&message.event_key, &message.decoded_hash) {
            let call = self.find_by_key(&message.owner, key).await?;
            // With the reason `unknown`, the consumer has run its decoder and found the call to be that of the event.
            return if message.reason != Reason::Unknown && is_other_content(&call.content_hash, hash) {
                Err(PendingCallError::OtherEvent)
            } else {
                Ok(call)
            };
        }
        let event = Envelope::from_message_body(&message.body).map_err(|_| PendingCallError::NotFound)?;
        let call = self.find_by_key(&message.owner, &event.key()).await?;
        let is_other = call.is_of_other_event(&event);
        if is_other { Err(PendingCallError::OtherEvent) } else { Ok(call) }
    }

    /// Returns the pending call of an event, whose key [`event_key`](crate::event::identity::event_key) returns.
    ///
    /// # Errors
    /// Returns [`PendingCallError`] if there is none, or if it cannot be read.
    pub async fn find_by_key(&self, consumer: &str, event_key: &str) -> Result<PendingCall, PendingCallError> {
        let key = strings([(names::PK, &format!("{consumer}#{event_key}"))]);
        let row = self.database.get(&self.table, key).await?.ok_or(PendingCallError::NotFound)?;
        PendingCall::read(&row).ok_or(PendingCallError::Unreadable)
    }

    /// Records whether the call was carried out.
    ///
    /// # Errors
    /// Returns [`PendingCallError`] if the [state](PendingCall::check_resolution) of the call does not allow this, or if it
    /// has changed since it was read.
    pub async fn resolve(
        &self,
        call: &PendingCall,
        resolution: Resolution,
        deadline: Deadline,
    ) -> Result<(), PendingCallError> {
        call.check_resolution(&resolution, self.database.now())?;
        let action = match resolution {
            Resolution::NotExecuted | Resolution::Refused => call.forget(&self.table)?,
            Resolution::Executed(response) => call.repair(set_response(&response), &self.table, &self.new_lease())?,
        };
        self.write(action, deadline).await
    }

    /// Removes a message from quarantine, and erases the request and the response of its call. The row stays, so that a
    /// copy of the event is quarantined and makes no second call.
    ///
    /// # Errors
    /// Returns [`PendingCallError`] if a delivery is sending the request, or if the message failed again.
    pub async fn discard(
        &self,
        call: &PendingCall,
        quarantine: &Quarantine,
        entry: &Entry,
        deadline: Deadline,
    ) -> Result<(), PendingCallError> {
        let erase = self.erase(call)?;
        // Only this database translates the key of a call in format 1.
        let quarantine = Quarantine::new(self.database.clone(), Arc::clone(&quarantine.table));
        match quarantine.remove_with(entry, erase, deadline).await {
            Err(QuarantineError::Write(WriteError::Cancelled(reasons)))
                if reasons.iter().any(|reason| reason.code == CancelCode::ConditionalCheckFailed) =>
            {
                Err(PendingCallError::Changed)
            }
            other => Ok(other?),
        }
    }

    /// Erases a call like [`discard`](Self::discard), but leaves its message in quarantine. Use it when you remove the event
    /// from a message with several events.
    ///
    /// # Errors
    /// Returns [`PendingCallError`] if a delivery is sending the request, or continued the call after it was read.
    pub async fn discard_call(&self, call: &PendingCall, deadline: Deadline) -> Result<(), PendingCallError> {
        let Some(erase) = self.erase(call)? else { return Ok(()) };
        self.write(erase, deadline).await
    }

    /// Returns the action that erases the call, or `None` if it was discarded before.
    fn erase(&self, call: &PendingCall) -> Result<Option<TransactWriteItem>, PendingCallError> {
        let now = self.database.now();
        call.check_idle(now)?;
        let update = call.discarded.is_none().then(|| call.erase(now.as_millisecond()));
        Ok(update.map(|update| call.repair(update, &self.table, &self.new_lease())).transpose()?)
    }

    async fn write(&self, action: TransactWriteItem, deadline: Deadline) -> Result<(), PendingCallError> {
        match self.database.transact(&[action], deadline).await {
            Err(error) if error.condition_failed(0) => Err(PendingCallError::Changed),
            other => Ok(other?),
        }
    }

    fn new_lease(&self) -> String {
        self.database.new_id().to_string()
    }
}

fn set_response(response: &Response) -> UpdateExpression {
    let update = UpdateExpression::default();
    let update = response_attributes(response).fold(update, |update, (name, value)| update.set(name, value));
    // The names of an earlier response must not describe that of an operator.
    if response.kept.stored.is_none() { update.remove(names::RESPONSE_KEPT_HEADERS) } else { update }
}

fn response_attributes(response: &Response) -> impl Iterator<Item = (&'static str, AttributeValue)> {
    let kept = response.kept.stored.as_ref().map(|kept| AttributeValue::L(kept.iter().map(string).collect()));
    [
        (names::RESPONSE_STATUS, number(response.status)),
        (names::RESPONSE_HEADERS, headers(&response.headers)),
        (names::RESPONSE_BODY, bytes(&response.body)),
        (names::RESPONSE_TRUNCATED, AttributeValue::Bool(response.truncated)),
    ]
    .into_iter()
    .chain(kept.map(|kept| (names::RESPONSE_KEPT_HEADERS, kept)))
}

fn bytes(value: &[u8]) -> AttributeValue {
    AttributeValue::B(Blob::new(value))
}

/// Stores headers as a list in which names and values alternate, because a name can occur twice.
fn headers(headers: &[(String, String)]) -> AttributeValue {
    AttributeValue::L(headers.iter().flat_map(|(name, value)| [string(name), string(value)]).collect())
}

fn read_headers(value: &AttributeValue) -> Option<Vec<(String, String)>> {
    let texts = read_texts(value)?;
    let (pairs, rest) = texts.as_chunks::<2>();
    rest.is_empty().then(|| pairs.iter().map(|[name, value]| (name.clone(), value.clone())).collect())
}

fn read_texts(value: &AttributeValue) -> Option<Vec<String>> {
    value.as_l().ok()?.iter().map(|text| text.as_s().ok().cloned()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn call() -> PendingCall {
        PendingCall {
            request: Request::post("/captures").header("x-a", "1").header("x-a", "2").body([0, 255, 7]),
            response: None,
            last_error: None,
            idempotency_key: "key".into(),
            key_header: Some("idempotency-key".into()),
            provider: "https://pay.example".into(),
            provider_name: Some("cards".into()),
            started_at: 1,
            lease_until: 2,
            pk: "payment#event".into(),
            content_hash: "hash".into(),
            lease: "mine".into(),
            format_1: None,
            url_hash: Some("url".into()),
            operation: Some("capture".into()),
            code: Some("1:2".into()),
            discarded: None,
        }
    }

    #[test]
    fn a_stored_call_is_read_unchanged() {
        let mut call = call();
        assert_eq!(PendingCall::read(&call.item()), Some(call.clone()));
        call.last_error = Some("the provider responded with status 500".into());
        call.response = Some(Response::new(200, vec![1, 0]).with_header("location", "/1").truncated());
        assert_eq!(PendingCall::read(&call.item()), Some(call.clone()));
        let mut incomplete = call.item();
        incomplete.remove(names::RESPONSE_BODY);
        assert_eq!(PendingCall::read(&incomplete), None);
    }
}
