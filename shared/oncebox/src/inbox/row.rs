//! The attributes of an inbox row, which `docs/appendix/formats.md` describes. The inbox writes them, and `format1` translates them.

/// Epoch milliseconds.
pub(crate) const PROCESSED_AT: &str = "processed_at";
pub(crate) const EVENT_TYPE: &str = "event_type";
/// The hash of the event's content, or of a client's request.
pub(crate) const CONTENT_HASH: &str = "content_hash";
/// The stored response of a client's request. Only the row of a request has it.
pub(crate) const RESPONSE: &str = "response";
/// What the transaction did, as JSON.
pub(crate) const RECEIPT: &str = "oncebox_receipt";
/// The end of the latest restore that the writer knew, in epoch milliseconds.
pub(crate) const RESTORE: &str = "oncebox_restore";
/// The key of an event's first copy, in the row under the id that an AWS service gave the event.
pub(crate) const FIRST_KEY: &str = "oncebox_first_key";
/// The status and the headers of that response, as JSON, if a router has stored it.
pub(crate) const RESPONSE_HEAD: &str = "response_head";
/// The exact hash of an HTTP request, which is the same behind every gateway.
pub(crate) const REQUEST_HASH: &str = "oncebox_request_hash";
/// A hash of the credentials to which the response belongs, or a mark that no repeat gets the response.
pub(crate) const CREDENTIALS: &str = "oncebox_credentials";
/// That hash without the cookies and headers that are known to be no login, if the request has any.
pub(crate) const NARROW_CREDENTIALS: &str = "oncebox_narrow_credentials";
/// When a request was refused, in epoch microseconds. Nothing was committed with such a row.
pub(crate) const REFUSED_AT: &str = "oncebox_refused_at";

/// The value of the sort key, if the table has one. The partition key alone identifies a row.
pub(crate) const SORT_KEY_VALUE: &str = "INBOX";

/// The condition of a put that replaces a lost row. It holds for an absent row too, so it fits both keys of a layout that
/// has two.
pub(crate) const NOT_REDONE: &str = "attribute_not_exists(oncebox_restore) OR oncebox_restore < :restore";

/// How the condition of a request's put ends. The put replaces the row of a refusal from before its attempt began.
pub(crate) const OR_REFUSED_EARLIER: &str = " OR oncebox_refused_at <= :began";
