//! The answer to an HTTP request that is not committed, as problem details (RFC 9457).

use serde_json::json;

use crate::Error;
use crate::dynamodb::StoreError;
use crate::dynamodb::table::{INVALID_KEY, TOKEN_REFUSAL};
use crate::effect::error::{self, Permanent};
use crate::outbox::{CommitError, unkeyed};
use crate::telemetry::redacted_message;

/// The answer to a request that is not committed, as `application/problem+json`.
///
/// `?` converts any other error. The error is logged, and the client sees only the `type` and a fixed text:
///
/// | Error | Status |
/// |---|---|
/// | An invalid key or page token in a read, or a [`Permanent`] | 400 |
/// | A missing item in [`Reads::require`](crate::effect::Reads::require) | 404 |
/// | [`CommitError::OutcomeUnknown`], which a client must not simply repeat | 504 |
/// | Another [`CommitError`] | 409, 410, 422, 500 or 503 |
/// | Any other | 500 |
///
/// If the request has or may have committed without a key, 504 replaces each of these answers that would invite a repeat.
// It does not implement `Error`, because the conversion from any error would then overlap with the one from itself.
#[derive(derive_more::Debug)]
#[debug("ApiError({status})")]
pub struct ApiError {
    status: u16,
    kind: Kind,
    detail: String,
    cause: Option<String>,
    /// Replaces the problem. The mutex keeps this type `Sync`, which a body is not.
    response: Option<Box<std::sync::Mutex<axum::response::Response>>>,
}

/// The `type` of a problem. Clients compare it, so the names must not change.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    /// The handler's own refusal.
    Refused,
    InvalidKey,
    InvalidBody,
    InvalidValue,
    InvalidToken,
    NoCaller,
    NotFound,
    ConditionFailed,
    MissingItem,
    InProgress,
    KeyReused,
    OtherCredentials,
    ResponseNotStored,
    Lost,
    NotStorable,
    Failed,
    Unavailable,
    /// The request may have been committed, and no key would prevent a second write.
    OutcomeUnknown,
}

impl Kind {
    pub(super) fn uri(self) -> &'static str {
        match self {
            Self::Refused => "about:blank",
            Self::InvalidKey => "urn:oncebox:invalid-idempotency-key",
            Self::InvalidBody => "urn:oncebox:invalid-body",
            Self::InvalidValue => "urn:oncebox:invalid-value",
            Self::InvalidToken => "urn:oncebox:invalid-page-token",
            Self::NoCaller => "urn:oncebox:no-caller",
            Self::NotFound => "urn:oncebox:not-found",
            Self::ConditionFailed => "urn:oncebox:condition-failed",
            Self::MissingItem => "urn:oncebox:missing-item",
            Self::InProgress => "urn:oncebox:in-progress",
            Self::KeyReused => "urn:oncebox:idempotency-key-reused",
            Self::OtherCredentials => "urn:oncebox:other-credentials",
            Self::ResponseNotStored => "urn:oncebox:response-not-stored",
            Self::Lost => "urn:oncebox:request-lost",
            Self::NotStorable => "urn:oncebox:not-storable",
            Self::Failed => "urn:oncebox:failed",
            Self::Unavailable => "urn:oncebox:unavailable",
            Self::OutcomeUnknown => "urn:oncebox:outcome-unknown",
        }
    }
}

/// Why a request has failed, as an extension of its response. The client never sees it.
#[derive(Clone)]
pub(super) struct FailureCause(pub(super) String);

tokio::task_local! {
    /// Whether the router's current request can commit with a key.
    pub(super) static USES_KEY: std::cell::Cell<bool>;
    /// Whether the library has put the request's key into the commit whose failure it is answering. It is unset for a route's own
    /// `Outbox::run` or `Outbox::commit`, which ignore the header.
    pub(super) static COMMIT_HAS_KEY: bool;
}

const OUTCOME_UNKNOWN: &str = "it is unknown whether the request was carried out; check that before you repeat it";
pub(super) const NOT_STORED: &str = "this request was already answered, but its response can have a secret and was not stored; \
    a new Idempotency-Key would carry out the request again";

/// Returns whether a client takes a response with this status as the end of its request, and not as a reason to repeat it.
pub(super) fn is_final(status: u16) -> bool {
    !matches!(status, 408 | 425 | 429 | 500..)
}

/// Returns what a client is told about a failure that is not its own.
fn failure_text() -> &'static str {
    match USES_KEY.try_with(std::cell::Cell::get) {
        Ok(false) => "the request failed",
        Ok(true) | Err(_) => "the request failed; send it again with the same Idempotency-Key",
    }
}

impl ApiError {
    /// Rejects a request with a status from 400 to 599, and with a text for the client. Any other status becomes 500.
    #[must_use]
    pub fn new(status: u16, detail: impl Into<String>) -> Self {
        if !(400..600).contains(&status) {
            return format!("ApiError::new needs a status from 400 to 599, but got {status}").into();
        }
        Self::of(status, Kind::Refused, detail)
    }

    /// Rejects a request with a response of your own, such as your application's error type.
    #[must_use]
    pub fn response(response: impl axum::response::IntoResponse) -> Self {
        let response = response.into_response();
        let status = response.status().as_u16();
        Self { response: Some(Box::new(response.into())), ..Self::of(status, Kind::Refused, "") }
    }

    pub(super) fn of(status: u16, kind: Kind, detail: impl Into<String>) -> Self {
        Self { status, kind, detail: detail.into(), cause: None, response: None }
    }

    pub(super) fn status(&self) -> u16 {
        self.status
    }

    /// Returns whether the application has refused the sender's login. Such a sender never gets a stored response.
    pub(super) fn is_unauthorized(&self) -> bool {
        self.status == 401
    }

    /// Returns why the request cannot be stored, if that is the problem.
    pub(super) fn why_not_storable(&self) -> Option<String> {
        self.cause.clone().filter(|_| self.kind == Kind::NotStorable)
    }

    /// Adds what is logged, and what the client does not see.
    pub(super) fn because(self, cause: &(dyn std::error::Error + 'static)) -> Self {
        Self { cause: Some(redacted_message(cause)), ..self }
    }

    /// Adds the remedy for an error of the user's type `E`, which can have a response of its own that `?` does not see.
    fn with_remedy_for<E>(mut self) -> Self {
        let name = std::any::type_name::<E>();
        let is_foreign = !["oncebox::", "&", "alloc::", "core::", "std::"].iter().any(|own| name.starts_with(own));
        if let Some(cause) = self.cause.as_mut().filter(|_| is_foreign) {
            let remedy = "If that type implements IntoResponse, write .map_err(ApiError::response)?";
            *cause = format!("{cause}; `?` has turned {name} into status 500. {remedy}");
        }
        self
    }

    /// Tells the client to repeat the request only if its key prevents a second write.
    pub(super) fn of_unknown_outcome() -> Self {
        let advice = match COMMIT_HAS_KEY.try_get() {
            Ok(true) => return Self::of(503, Kind::Unavailable, failure_text()),
            Ok(false) => ", and send future requests with an Idempotency-Key",
            Err(_) => "",
        };
        Self::of(504, Kind::OutcomeUnknown, format!("{OUTCOME_UNKNOWN}{advice}"))
    }

    /// Answers a repeat that cannot prove that the stored response is its own.
    pub(super) fn of_other_credentials(has_password_field: bool) -> Self {
        let detail = "a request with this Idempotency-Key was accepted, but its credentials differ or cannot be compared; \
                      your request may have been carried out, so check that before you use a new key";
        let cause = if has_password_field {
            "a repeated request has a field that is named like a password, such as pin, so it does not get the stored response. \
             To replay it, pass the fields that are no password to commit.identified_by(…), as \
             docs/how-to/producer.md#passwords-and-tokens shows"
        } else {
            "a repeated request has a password in a header, or other tokens or cookies than the first one, so it does not get the \
             stored response. If your own code authenticates users, name each with commit.caller(id).run(…), or with \
             Caller::set in a layer, as docs/how-to/producer.md#your-own-login shows. If whoever has a request's key may \
             get its response, name one caller for all guests with commit.caller(\"guest\")"
        };
        Self { cause: Some(cause.to_owned()), ..Self::of(409, Kind::OtherCredentials, detail) }
    }

    /// Returns whether this answer would tell the client to repeat a request that can then write twice.
    pub(super) fn invites_second_write(&self) -> bool {
        matches!(self.kind, Kind::Failed | Kind::Unavailable | Kind::InProgress) && unkeyed::may_have_committed()
    }

    pub(super) fn of_commit(error: &CommitError) -> Self {
        let failed = |status, kind, detail| Self::of(status, kind, detail).because(error);
        match error {
            CommitError::IdempotencyKeyReused => {
                Self::of(422, Kind::KeyReused, "the Idempotency-Key was used for another request")
            }
            CommitError::ResponseNotStored => Self::of(409, Kind::ResponseNotStored, NOT_STORED),
            CommitError::RequestLost => failed(
                410,
                Kind::Lost,
                "the request was accepted, but a restore from a backup may have lost its result; ask the service's operator \
                 before you use a new Idempotency-Key, which would carry out the request again",
            ),
            CommitError::RequestInProgress => {
                Self::of(409, Kind::InProgress, "this request is in progress; send it again")
            }
            CommitError::ConditionFailed { .. } => {
                Self::of(409, Kind::ConditionFailed, "the request conflicts with the stored data")
            }
            CommitError::MissingItem { .. } => {
                failed(409, Kind::MissingItem, "the request changes an item that does not exist")
            }
            CommitError::Invalid(_) | CommitError::Rejected(_) if !error.needs_deployment() => failed(
                422,
                Kind::NotStorable,
                "the request cannot be stored, so do not send it again; a value may be empty or too large, or it may \
                 change too many items",
            ),
            CommitError::Invalid(_)
            | CommitError::Misconfigured(_)
            | CommitError::Rejected(_)
            | CommitError::Stopped(_)
            | CommitError::KeyUsedTwice
            | CommitError::AlreadyCommitted { .. } => failed(500, Kind::Failed, failure_text()),
            CommitError::OutcomeUnknown { .. } => Self::of_unknown_outcome().because(error),
            CommitError::Unavailable(_) => failed(503, Kind::Unavailable, failure_text()),
        }
    }
}

impl<E: Into<Error>> From<E> for ApiError {
    fn from(error: E) -> Self {
        let error: Error = error.into();
        if let Some(error) = error.downcast_ref::<CommitError>() {
            return Self::of_commit(error);
        }
        let code = error.downcast_ref::<StoreError>().map(|error| error.code.as_str());
        let is_permanent = error.is::<Permanent>();
        let cause = error::KnownCause::of(&*error);
        if cause == error::KnownCause::OutcomeUnknown {
            Self::of_unknown_outcome().because(&*error)
        } else if cause == error::KnownCause::Busy {
            Self::of(503, Kind::Unavailable, failure_text()).because(&*error)
        } else if cause == error::KnownCause::InvalidToken {
            Self::of(400, Kind::InvalidToken, TOKEN_REFUSAL)
        } else if cause == error::KnownCause::NotFound {
            Self::of(404, Kind::NotFound, "an item that the request needs does not exist").because(&*error)
        } else if code == Some(INVALID_KEY) || is_permanent {
            let detail = "a value of the request is invalid, such as an id that is empty or too long";
            Self::of(400, Kind::InvalidValue, detail).because(&*error)
        } else {
            Self::of(500, Kind::Failed, failure_text()).because(&*error).with_remedy_for::<E>()
        }
    }
}

impl axum::response::IntoResponse for ApiError {
    /// Logs the cause, which the client does not see.
    fn into_response(self) -> axum::response::Response {
        let Self { status, kind, detail, cause, response } = if self.invites_second_write() {
            Self { cause: self.cause, ..Self::of(504, Kind::OutcomeUnknown, OUTCOME_UNKNOWN) }
        } else {
            self
        };
        if let Some(response) = response {
            return response.into_inner().unwrap_or_else(std::sync::PoisonError::into_inner);
        }
        match &cause {
            Some(error) if matches!(kind, Kind::InvalidValue | Kind::NotFound) => {
                tracing::info!(status, error, "the request was refused")
            }
            Some(error) if matches!(kind, Kind::OtherCredentials | Kind::MissingItem) => {
                tracing::warn!(status, error, "the request was refused")
            }
            Some(error) => tracing::error!(status, error, "the request failed"),
            None => {}
        }
        let mut headers = vec![("content-type", "application/problem+json")];
        if matches!(kind, Kind::InProgress | Kind::Unavailable) {
            headers.push(("retry-after", "1"));
        }
        let body = json!({ "type": kind.uri(), "status": status, "detail": detail }).to_string();
        let cause = cause.map(|cause| axum::Extension(FailureCause(cause)));
        let status = status.try_into().unwrap_or(axum::http::StatusCode::INTERNAL_SERVER_ERROR);
        (status, axum::response::AppendHeaders(headers), cause, axum::body::Body::from(body)).into_response()
    }
}
