//! The extractors that commit nothing.

use std::sync::Arc;

use axum::body::Bytes;
use axum::extract::{FromRequest, FromRequestParts, OptionalFromRequestParts, Request};
use axum::http::Extensions;
use axum::http::header::CONTENT_TYPE;
use axum::http::request::Parts;
use serde::de::DeserializeOwned;

use super::caller::Peer;
use super::layer::Exchange;
use super::problem::{ApiError, Kind};
use super::request::parse_body;
use crate::effect::Reads;
use crate::support::sync::lock;

/// Who has sent a request, as the route's authorizer or [your own code](Self::set) has verified it.
///
/// As an axum extractor, it rejects an anonymous request with status 401. `Option<Caller>` accepts one. An identity that
/// all users share is anonymous too: that of CloudFront, or of a Cognito identity pool at a function URL.
#[derive(Clone, derive_more::Debug)]
#[debug("Caller")]
pub struct Caller(Peer);

impl Caller {
    /// Returns `jwt:ISSUER#SUBJECT`, `iam:ARN`, `cognito:IDENTITY`, `lambda:PRINCIPAL`, `mtls:ISSUER#SUBJECT`, `key:API_KEY_ID`,
    /// or the id that your code has set. For an IAM role, the caller is the role, and not one of its sessions.
    #[must_use]
    pub fn id(&self) -> &str {
        self.0.id().unwrap_or_default()
    }

    /// Returns a claim of the caller's token, such as `sub`, or a value in the context of a Lambda authorizer.
    #[must_use]
    pub fn claim(&self, name: &str) -> Option<&str> {
        self.0.claim(name)
    }

    /// Names the caller whom your own middleware or extractor has authenticated, with the request's `extensions`. Each
    /// caller has its own idempotency keys, so `id` must not be something that a client only claims.
    ///
    /// The new caller has no [claims](Self::claim), because those of the token could give it the privileges of another
    /// identity. Read the claims that you need before you call this.
    ///
    /// Run your login before everything else that can reject a request, and let it reject with status 401 or 403. After any other
    /// rejection, a repeated request gets its first response, if oncebox knows the user by then.
    ///
    /// Without this call, a response belongs to the tokens and cookies of its request. A repeat with a refreshed token, or with
    /// the password of `Basic`, then gets status 409 and commits nothing.
    pub fn set(extensions: &mut Extensions, id: impl Into<String>) {
        let sender = Peer::named(id.into());
        if let Some(exchange) = extensions.get::<Arc<Exchange>>() {
            *lock(&exchange.sender) = sender.clone();
        }
        // For middleware outside of the layer.
        extensions.insert(sender);
    }
}

impl<S: Sync> OptionalFromRequestParts<S> for Caller {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Option<Self>, ApiError> {
        let sender = lock(&Exchange::of(parts)?.sender).clone();
        sender.scope()?;
        Ok(sender.id().is_some().then_some(Self(sender)))
    }
}

impl<S: Sync> FromRequestParts<S> for Caller {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Self, ApiError> {
        let caller = <Self as OptionalFromRequestParts<S>>::from_request_parts(parts, state).await?;
        caller.ok_or_else(|| ApiError::of(401, Kind::NoCaller, "this route needs a caller with an identity of its own"))
    }
}

/// For routes that only read. A route that commits reads inside of [`Commit::run`](crate::Commit::run), which can decide again. Its
/// commit is stopped if the request has read a checked table outside of that closure.
///
/// An [unchecked](crate::dynamodb::Table::unchecked) read outside of it guards a write of its item. If that item has changed, the
/// client gets status 503. With GET and other safe methods, such a read counts only after the route has extracted `Commit`.
impl<S: Sync> FromRequestParts<S> for Reads {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, ApiError> {
        let exchange = Exchange::of(parts)?;
        Ok(Self::for_run(exchange.api.database.clone(), exchange.reads.clone()))
    }
}

/// An axum extractor for a JSON body that is as tolerant as a consumer, unlike `axum::Json`.
///
/// It accepts any content type, a byte order mark, and `2.0` for an integer. An empty body is `null`. An invalid body gets
/// status 400 and an [`ApiError`] that names the cause.
#[derive(Clone, derive_more::Debug)]
#[debug("JsonBody")]
pub struct JsonBody<T>(pub T);

impl<S: Send + Sync, T: DeserializeOwned> FromRequest<S> for JsonBody<T> {
    type Rejection = ApiError;

    async fn from_request(request: Request, state: &S) -> Result<Self, ApiError> {
        let content_type = request.headers().get(CONTENT_TYPE).and_then(|value| value.to_str().ok());
        let content_type = content_type.unwrap_or_default().to_owned();
        let body = Bytes::from_request(request, state).await;
        let body =
            body.map_err(|refusal| ApiError::of(refusal.status().as_u16(), Kind::InvalidBody, refusal.body_text()))?;
        parse_body(&body, &content_type).map(Self)
    }
}
