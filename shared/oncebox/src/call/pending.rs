use std::sync::Arc;

use aws_sdk_dynamodb::error::BuildError;
use aws_sdk_dynamodb::primitives::Blob;
use aws_sdk_dynamodb::types::{
    AttributeValue, ConditionCheck, Delete, Put, ReturnValuesOnConditionCheckFailure, TransactWriteItem, Update,
};
use reqwest::Method;

use super::request::Request;
use super::response::Response;
use crate::dynamodb::attributes::{Attributes, UpdateExpression, number, string, strings};
use crate::dynamodb::{Database, Item, StoreError, WriteError};
use crate::event::{Envelope, is_other_content};
use crate::format1::{self, StoredCall};
use crate::quarantine::table::Quarantine;
use crate::quarantine::table::{Entry, QuarantineError};
use crate::quarantine::{QuarantinedMessage, Reason, truncate};
use crate::time::Deadline;

/// Bytes of the last error that are kept.
const MAX_ERROR: usize = 512;

/// The attributes of a pending call, which `docs/reference.md` describes.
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
    pub(super) const METHOD: &str = "method";
    pub(super) const PATH: &str = "path";
    pub(super) const HEADERS: &str = "headers";
    pub(super) const BODY: &str = "body";
    pub(super) const LAST_ERROR: &str = "last_error";
    pub(super) const RESPONSE_STATUS: &str = "response_status";
    pub(super) const RESPONSE_HEADERS: &str = "response_headers";
    pub(super) const RESPONSE_BODY: &str = "response_body";
    pub(super) const RESPONSE_TRUNCATED: &str = "response_truncated";
}

/// A call that was started and whose effects are not committed yet.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct PendingCall {
    /// The request, without credentials.
    pub request: Request,
    /// The response, if it is known.
    pub response: Option<Response>,
    /// The last error that an attempt reported, or `None` if none did, as after a crash.
    pub last_error: Option<String>,
    /// The idempotency key of every attempt, if the provider honours one.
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
    pub(super) pk: String,
    pub(super) content_hash: String,
    pub(super) lease: String,
    pub(super) format_1: Option<StoredCall>,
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
    pub(super) fn release(&self, table: &str, now: i64, error: Option<&str>) -> Result<Update, BuildError> {
        let update = UpdateExpression::default().set(names::LEASE_UNTIL, number(now));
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
        if let Some(error) = &self.last_error {
            set(names::LAST_ERROR, string(error));
        }
        if let Some(name) = &self.provider_name {
            set(names::PROVIDER_NAME, string(name));
        }
        if let Some(header) = &self.key_header {
            set(names::KEY_HEADER, string(header));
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
                status: row.number(names::RESPONSE_STATUS)?,
                headers: headers(names::RESPONSE_HEADERS)?,
                body: bytes(names::RESPONSE_BODY)?,
                truncated: *row.get(names::RESPONSE_TRUNCATED)?.as_bool().ok()?,
                request_body: Vec::new(),
            })
        } else {
            None
        };
        Some(Self {
            request: Request {
                method: Method::from_bytes(string(names::METHOD)?.as_bytes()).ok()?,
                path: string(names::PATH)?,
                headers: headers(names::HEADERS)?,
                body: bytes(names::BODY)?,
            },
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
            // Only the consumer can run the decoder, and it reports an unknown outcome only for the event's own call.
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
    /// Returns [`PendingCallError`] if a delivery is sending the request, or continued the call after it was read.
    pub async fn resolve(
        &self,
        call: &PendingCall,
        resolution: Resolution,
        deadline: Deadline,
    ) -> Result<(), PendingCallError> {
        self.check_lease(call)?;
        let action = match resolution {
            Resolution::NotExecuted => call.delete(&self.table)?,
            Resolution::Executed(response) => {
                // A new lease, so that a delivery that still works with the old one cannot change the row.
                let lease = self.database.new_id().to_string();
                let update = set_response(&response).set(names::LEASE, string(lease)).only_if(
                    "#lease = :lease AND #lease_until = :until",
                    [(":lease", string(&call.lease)), (":until", number(call.lease_until))],
                );
                TransactWriteItem::builder().update(update.build(&self.table, call.key())?).build()
            }
        };
        match self.database.transact(&[action], deadline).await {
            Err(error) if error.condition_failed(0) => Err(PendingCallError::Changed),
            other => Ok(other?),
        }
    }

    /// Removes a message from quarantine together with its call, whose request has the customer's data.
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
        self.check_lease(call)?;
        Ok(quarantine.remove_with(entry, Some(call.delete(&self.table)?), deadline).await?)
    }

    fn check_lease(&self, call: &PendingCall) -> Result<(), PendingCallError> {
        let lease_until = call.lease_until;
        let is_running = lease_until > self.database.now().as_millisecond();
        if is_running { Err(PendingCallError::InProgress { lease_until }) } else { Ok(()) }
    }
}

fn set_response(response: &Response) -> UpdateExpression {
    let attributes = response_attributes(response).into_iter();
    attributes.fold(UpdateExpression::default(), |update, (name, value)| update.set(name, value))
}

fn response_attributes(response: &Response) -> [(&'static str, AttributeValue); 4] {
    [
        (names::RESPONSE_STATUS, number(response.status)),
        (names::RESPONSE_HEADERS, headers(&response.headers)),
        (names::RESPONSE_BODY, bytes(&response.body)),
        (names::RESPONSE_TRUNCATED, AttributeValue::Bool(response.truncated)),
    ]
}

fn bytes(value: &[u8]) -> AttributeValue {
    AttributeValue::B(Blob::new(value))
}

/// Stores headers as a list in which names and values alternate, because a name can occur twice.
fn headers(headers: &[(String, String)]) -> AttributeValue {
    AttributeValue::L(headers.iter().flat_map(|(name, value)| [string(name), string(value)]).collect())
}

fn read_headers(value: &AttributeValue) -> Option<Vec<(String, String)>> {
    let texts: Option<Vec<&String>> = value.as_l().ok()?.iter().map(|text| text.as_s().ok()).collect();
    let (pairs, rest) = texts.as_deref()?.as_chunks::<2>();
    rest.is_empty().then(|| pairs.iter().map(|[name, value]| ((*name).clone(), (*value).clone())).collect())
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
