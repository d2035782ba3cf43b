//! The deprecated endpoint for one route, whose handler turns a request into a transaction and a response.

#![allow(deprecated)]

use std::collections::HashMap;
use std::ops::Deref;
use std::sync::Arc;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use percent_encoding::percent_decode_str;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Map, Value, json};

use super::caller::{ANONYMOUS, Peer};
use super::env::OnFailedRequest;
use super::function::Invoke;
use super::problem::{ApiError, COMMIT_HAS_KEY, Kind, ProblemParts};
use super::producer::Producer;
use super::request::{KEY_HEADER, is_from_http_api, method, missing_key, parse_body, parse_key};
use super::sameness::Content;
use super::target::RequestTarget;
use super::{Env, Function};
use crate::dynamodb::Database;
use crate::dynamodb::guard::Run;
use crate::effect::Reads;
use crate::inbox::RepeatedRequest;
use crate::outbox::{CommitError, NotDecided, Outbox, Transaction};

/// A request to an [`Env::api`], which dereferences to its body.
#[derive(derive_more::Debug)]
#[debug("ApiRequest")]
#[deprecated(since = "0.1.2", note = "use env.router with the extractors Commit, Caller and JsonBody")]
#[doc(hidden)]
pub struct ApiRequest<B> {
    /// The parsed JSON body. An empty body is `null`.
    pub body: B,
    client: String,
    path_parameters: HashMap<String, String>,
    database: Database,
    reads: Reads,
}

impl<B> ApiRequest<B> {
    /// Returns an id for a new entity: a UUID of version 7. A repeated request gets the first response, with the first id.
    #[must_use]
    pub fn new_id(&self) -> String {
        self.database.new_id().to_string()
    }

    /// Returns the caller as AWS has verified it, such as `jwt:ISSUER#SUBJECT`, `iam:ARN`, `cognito:IDENTITY` or
    /// `lambda:PRINCIPAL`. On a route without an authorizer, every caller is `anonymous`. So is an identity that all users
    /// share: that of CloudFront, or of a Cognito identity pool at a function URL.
    #[must_use]
    pub fn client(&self) -> &str {
        &self.client
    }

    /// Returns a decoded parameter of the route, such as `id` of `/orders/{id}/cancel`.
    #[must_use]
    pub fn path_parameter(&self, name: &str) -> Option<&str> {
        self.path_parameters.get(name).map(String::as_str)
    }

    /// Returns strongly consistent reads. If an item that the handler has read and writes has changed, it runs again.
    #[must_use]
    pub fn reads(&self) -> Reads {
        self.reads.clone()
    }
}

impl<B> Deref for ApiRequest<B> {
    type Target = B;

    fn deref(&self) -> &B {
        &self.body
    }
}

impl Env {
    /// Returns an idempotent HTTP endpoint for API Gateway or a function URL. `handler` returns a transaction and the body
    /// of the response. The endpoint commits them once for each client and `Idempotency-Key`, which it remembers for 30 days.
    ///
    /// `name` begins the keys of its inbox rows, so it must stay the same and differ from every consumer's. The settings are
    /// `INBOX_TABLE`, `OUTBOX_TABLE` and `ROUTES`. The source of its events is `EVENT_SOURCE`, or else `name`.
    ///
    /// | Status | When |
    /// |---|---|
    /// | 201 for `POST`, else 200 | The request is committed, now or earlier. |
    /// | 400 | The key or the body is missing or invalid. |
    /// | 405 | The method is not `POST`, `PUT`, `PATCH` or `DELETE`. |
    /// | 409 | A condition of the transaction is false, or the same request is in progress. |
    /// | 422 | The client has used the key for another request, or the request cannot be stored. |
    /// | 500, 503 | The handler or DynamoDB failed. The client sends the request again with the same key. |
    #[deprecated(since = "0.1.2", note = "use env.router; docs/appendix/old-upgrades.md shows how")]
    #[doc(hidden)]
    pub fn api<S, H, B, Fut, R>(&self, name: &str, state: S, handler: H) -> impl Function + use<S, H, B, Fut, R>
    where
        S: Clone + Send + Sync + 'static,
        H: Fn(ApiRequest<B>, S) -> Fut + Send + Sync + 'static,
        B: DeserializeOwned + Send,
        Fut: Future<Output = Result<(Transaction, R), ApiError>> + Send,
        R: Serialize,
    {
        let api =
            Endpoint { name: name.to_owned(), outbox: self.outbox_of_api(name), on_failed: self.on_failed_request() };
        let api = Arc::new((api, handler));
        let invoke: Invoke = Arc::new(move |event| {
            let (api, state, event) = (Arc::clone(&api), state.clone(), serde_json::from_str::<Value>(event));
            Box::pin(async move {
                let ((api, handler), event) = (&*api, event?);
                let method = method(&event)?;
                let answer = api.handle(method, &event, |request| handler(request, state.clone())).await;
                if let (Some(on_failed), Some(cause)) =
                    (&api.on_failed, answer.as_ref().err().and_then(ApiError::cause))
                {
                    on_failed(cause);
                }
                let created =
                    |body| (if method == "POST" { 201 } else { 200 }, vec![("content-type", "application/json")], body);
                Ok(response(answer.map_or_else(ApiError::into_parts, created)))
            })
        });
        Producer::new(self.database(), invoke)
    }
}

const METHODS: &str = "POST, PUT, PATCH, DELETE";

struct Endpoint {
    name: String,
    outbox: Outbox,
    on_failed: Option<OnFailedRequest>,
}

impl Endpoint {
    /// Returns the body of the response that is committed for this request.
    async fn handle<B: DeserializeOwned, R: Serialize, Fut>(
        &self,
        method: &str,
        event: &Value,
        handler: impl Fn(ApiRequest<B>) -> Fut,
    ) -> Result<String, ApiError>
    where
        Fut: Future<Output = Result<(Transaction, R), ApiError>>,
    {
        if !METHODS.split(", ").any(|allowed| allowed == method) {
            return Err(ApiError::new(405, format!("use {METHODS}")));
        }
        let sender = Peer::of(&event["requestContext"]);
        let (scope, key) = (sender.scope()?, parse_key(header(event, KEY_HEADER).ok_or_else(missing_key)?)?);
        let content = Content {
            method: method.to_owned(),
            target: RequestTarget::of(event),
            content_type: header(event, "content-type").unwrap_or_default().to_owned(),
            body: body(event)?,
        };
        let once = content.request(&self.name, scope, &key);
        let decide = async |reads| {
            let request = ApiRequest {
                body: parse_body(&content.body, &content.content_type)?,
                client: sender.id().unwrap_or(ANONYMOUS).to_owned(),
                path_parameters: path_parameters(event),
                database: self.outbox.database.clone(),
                reads,
            };
            let (transaction, response) = handler(request).await?;
            let response = serde_json::to_string(&response)?;
            Ok::<_, ApiError>((transaction.idempotent(once.clone().response(&response)), response))
        };
        let failure = match self.outbox.decide_and_commit(&Run::default(), decide).await {
            Ok(response) => return Ok(response),
            Err(NotDecided::Refused(refusal)) if refusal.is_unauthorized() => return Err(refusal),
            Err(failure) => failure,
        };
        match self.outbox.explain(failure, Some(&once)).await {
            NotDecided::Repeated(RepeatedRequest::Same(first)) => Ok(first.body),
            NotDecided::Repeated(other) => Err(CommitError::from(other).into()),
            NotDecided::Commit(error) => Err(COMMIT_HAS_KEY.sync_scope(true, || error.into())),
            NotDecided::Refused(refusal) => Err(refusal),
        }
    }
}

fn header<'a>(event: &'a Value, wanted: &str) -> Option<&'a str> {
    event["headers"].as_object()?.iter().find(|(name, _)| name.eq_ignore_ascii_case(wanted))?.1.as_str()
}

fn body(event: &Value) -> Result<Vec<u8>, ApiError> {
    let body = event["body"].as_str().unwrap_or_default();
    if event["isBase64Encoded"] != true {
        return Ok(body.into());
    }
    BASE64_STANDARD
        .decode(body)
        .map_err(|_| ApiError::of(400, Kind::InvalidBody, "the body is invalid: it is not base64"))
}

fn path_parameters(event: &Value) -> HashMap<String, String> {
    let decoded = |value: &str| {
        if is_from_http_api(event) {
            value.to_owned()
        } else {
            percent_decode_str(value).decode_utf8_lossy().into_owned()
        }
    };
    let parameters = event["pathParameters"].as_object().into_iter().flatten();
    parameters.filter_map(|(name, value)| Some((name.clone(), decoded(value.as_str()?)))).collect()
}

fn response((status, mut headers, body): ProblemParts) -> Value {
    if status == 405 {
        headers.push(("allow", METHODS));
    }
    let headers: Map<_, _> = headers.into_iter().map(|(name, value)| (name.to_owned(), value.into())).collect();
    json!({ "statusCode": status, "headers": headers, "body": body })
}
