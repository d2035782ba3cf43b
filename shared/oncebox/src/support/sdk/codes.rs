//! What the error codes of AWS services mean, for the relay and for calls through an SDK.
//!
//! Services send many of these codes with status 400, or as the sender's fault, although the request is valid. The lists
//! have parts of codes, and include every code that the SDK's standard retries know.

/// The service refused the request because of its rate.
const THROTTLED: [&str; 6] =
    ["Throttl", "TooManyRequests", "LimitExceeded", "ThroughputExceeded", "SlowDown", "PriorRequestNotComplete"];
/// The service could not use its KMS key.
const UNUSABLE_KEY: [&str; 2] = ["KMS", "Kms"];
/// The service refused the request because of permissions, credentials, or a resource that is missing or paused.
const MISCONFIGURED: [&str; 13] = [
    "AccessDenied",
    "AuthorizationError",
    "UnrecognizedClient",
    "InvalidSignature",
    "ExpiredToken",
    "RequestExpired",
    "ClientTokenId",
    "SecurityToken",
    "AuthenticationToken",
    "ResourceNotFound",
    "NonExistentQueue",
    "QueueDoesNotExist",
    "SendingPaused",
];
/// Something else that the request names is missing or invalid.
const GONE: [&str; 5] = ["Expired", "Token", "NotFound", "NonExistent", "NotExist"];
/// The request, or an earlier one with its token, can have been carried out.
const UNFINISHED: [&str; 2] = ["RequestTimeout", "TransactionInProgress"];

/// The meaning of an error code.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Code {
    /// Nothing was done, because the service is busy or cannot use its key.
    Unavailable,
    /// Nothing was done, and the same request succeeds after an operator has repaired the deployment.
    Misconfigured,
    /// Nothing was done. The relay names only its destination, which an operator can repair. A call can also name something
    /// of one event that never returns, such as a deleted user or the token of a finished task.
    Gone,
    /// The service may have carried out the request.
    Unfinished,
    /// The code says nothing, so the status decides.
    Other,
}

impl Code {
    pub(crate) fn of(code: &str) -> Self {
        let has = |parts: &[&str]| parts.iter().any(|part| code.contains(part));
        if has(&UNFINISHED) {
            Self::Unfinished
        } else if has(&THROTTLED) || has(&UNUSABLE_KEY) {
            Self::Unavailable
        } else if has(&MISCONFIGURED) || code.starts_with("NotFound") {
            Self::Misconfigured
        } else if has(&GONE) {
            Self::Gone
        } else {
            Self::Other
        }
    }
}
