//! An idempotent HTTP endpoint, whose handler turns a request into a transaction and a response.

use std::ops::Deref;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::producer::{Invoke, Producer};
use super::{Env, Function, caller};
use crate::Error;
use crate::dynamodb::Database;
use crate::inbox::{IdempotencyKey, IdempotentRequest};
use crate::outbox::{CommitError, Outbox, Transaction};
use crate::telemetry::redacted_message;

/// A request to an [`Env::api`], which dereferences to its body.
#[derive(derive_more::Debug)]
#[debug("ApiRequest")]
pub struct ApiRequest<B> {
    /// The parsed JSON body. An empty body is `null`.
    pub body: B,
    client: String,
    path_parameters: Value,
    database: Database,
    has_read: Arc<AtomicBool>,
}

impl<B> ApiRequest<B> {
    /// Returns an id for a new entity: a UUID of version 7. A repeated request gets the first response, with the first id.
    #[must_use]
    pub fn new_id(&self) -> String {
        self.database.new_id().to_string()
    }

    /// Returns the caller as AWS has verified it, such as `jwt:ISSUER#SUBJECT`, `iam:ARN`, `cognito:IDENTITY` or
    /// `lambda:PRINCIPAL`. On a route without an authorizer, every caller is `anonymous`.
    #[must_use]
    pub fn client(&self) -> &str {
        &self.client
    }

    /// Returns a parameter of the route, such as `id` of `/orders/{id}/cancel`.
    #[must_use]
    pub fn path_parameter(&self, name: &str) -> Option<&str> {
        self.path_parameters.get(name)?.as_str()
    }

    /// Returns strongly consistent reads. The function then needs `dynamodb:GetItem` on its inbox rows too: a handler can
    /// refuse a repeated request because of what the first one wrote, and the client must still get the first response.
    #[cfg(feature = "consumer")]
    #[must_use]
    pub fn reads(&self) -> crate::effect::Reads {
        self.has_read.store(true, Ordering::Relaxed);
        crate::effect::Reads::new(self.database.clone())
    }
}

impl<B> Deref for ApiRequest<B> {
    type Target = B;

    fn deref(&self) -> &B {
        &self.body
    }
}

/// The answer of an [`Env::api`] to a request that it does not commit, as `application/problem+json`.
///
/// `?` converts any other error into status 500. That error is logged, and the client does not see it.
// It does not implement `Error`, because the conversion from any error would then overlap with the one from itself.
#[derive(derive_more::Debug)]
#[debug("ApiError({status})")]
pub struct ApiError {
    status: u16,
    detail: String,
    cause: Option<String>,
}

impl ApiError {
    /// Refuses a request with a status from 400 to 599, and with a text for the client. Any other status becomes 500.
    #[must_use]
    pub fn new(status: u16, detail: impl Into<String>) -> Self {
        if !(400..600).contains(&status) {
            return format!("ApiError::new needs a status from 400 to 599, but got {status}").into();
        }
        Self { status, detail: detail.into(), cause: None }
    }

    fn into_response(self) -> Value {
        let Self { status, detail, cause } = self;
        if let Some(error) = cause {
            tracing::error!(status, error, "the request failed");
        }
        response(status, "application/problem+json", &json!({ "status": status, "detail": detail }).to_string())
    }
}

impl<E: Into<Error>> From<E> for ApiError {
    fn from(error: E) -> Self {
        let detail = "the request failed; send it again with the same Idempotency-Key".to_owned();
        Self { status: 500, detail, cause: Some(redacted_message(&*error.into())) }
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
    /// | 422 | The client has used the key for another request. |
    /// | 500, 503 | The handler or DynamoDB failed. The client sends the request again with the same key. |
    ///
    /// # Examples
    /// ```no_run
    /// use oncebox::prelude::*;
    ///
    /// # #[derive(serde::Serialize, serde::Deserialize)] struct OrderPlaced { order_id: String, quantity: u32 }
    /// # oncebox::event!(OrderPlaced = "OrderPlaced", aggregate "Order", id order_id);
    /// #[derive(serde::Deserialize)]
    /// struct NewOrder {
    ///     quantity: u32,
    /// }
    ///
    /// async fn place(request: ApiRequest<NewOrder>, (): ()) -> Result<(Transaction, OrderPlaced), ApiError> {
    ///     if request.quantity == 0 {
    ///         return Err(ApiError::new(400, "the quantity must be at least 1"));
    ///     }
    ///     let order = OrderPlaced { order_id: request.new_id(), quantity: request.quantity };
    ///     Ok((Transaction::new().emit(Emit::new(&order)), order))
    /// }
    ///
    /// oncebox::run(|env| env.api("order-api", (), place))
    /// ```
    pub fn api<S, H, B, Fut, R>(&self, name: &str, state: S, handler: H) -> impl Function + use<S, H, B, Fut, R>
    where
        S: Clone + Send + Sync + 'static,
        H: Fn(ApiRequest<B>, S) -> Fut + Send + Sync + 'static,
        B: DeserializeOwned + Send,
        Fut: Future<Output = Result<(Transaction, R), ApiError>> + Send,
        R: Serialize,
    {
        if let Some(problem) = crate::inbox::name_problem(name) {
            self.report("the API's name", format_args!("{name:?} {problem}"));
        }
        self.read(|settings| settings.string("INBOX_TABLE"));
        let api = Arc::new((Api { name: name.to_owned(), outbox: self.outbox_of(Some(name)) }, handler));
        let invoke: Invoke = Arc::new(move |event| {
            let (api, state, event) = (Arc::clone(&api), state.clone(), serde_json::from_str::<Value>(event));
            Box::pin(async move {
                let ((api, handler), event) = (&*api, event?);
                let method = method(&event)?;
                Ok(match api.handle(method, &event, |request| handler(request, state)).await {
                    Ok(body) => response(if method == "POST" { 201 } else { 200 }, "application/json", &body),
                    Err(error) => error.into_response(),
                })
            })
        });
        Producer { database: self.database(), invoke }
    }
}

const METHODS: [&str; 4] = ["POST", "PUT", "PATCH", "DELETE"];

struct Api {
    name: String,
    outbox: Outbox,
}

impl Api {
    /// Returns the body of the response that is committed for this request.
    async fn handle<B: DeserializeOwned, R: Serialize, Fut>(
        &self,
        method: &str,
        event: &Value,
        handler: impl FnOnce(ApiRequest<B>) -> Fut,
    ) -> Result<String, ApiError>
    where
        Fut: Future<Output = Result<(Transaction, R), ApiError>>,
    {
        if !METHODS.contains(&method) {
            return Err(ApiError::new(405, format!("use {}", METHODS.join(", "))));
        }
        let client = caller::identity(&event["requestContext"]).ok_or(
            "the authorizer does not name the caller: a JWT needs iss and sub, and a Lambda authorizer must return \
             principalId in its context",
        )?;
        let (key, body) = (idempotency_key(event)?, body(event)?);
        let invalid = |error: serde_json::Error| ApiError::new(400, format!("the body is invalid: {error}"));
        let identity = identity(method, event, serde_json::from_slice(&body).map_err(invalid)?);
        let once = IdempotentRequest::new(&self.name, &client, &key, &identity);
        let has_read = Arc::new(AtomicBool::new(false));
        let request = ApiRequest {
            body: serde_json::from_slice(&body).map_err(invalid)?,
            client,
            path_parameters: event["pathParameters"].clone(),
            database: self.outbox.database.clone(),
            has_read: Arc::clone(&has_read),
        };
        let decision = handler(request)
            .await
            .and_then(|(transaction, response)| Ok((transaction, serde_json::to_string(&response)?)));
        match decision {
            Ok((transaction, response)) => {
                match self.outbox.commit(transaction.idempotent(once.response(&response))).await {
                    Ok(_) => Ok(response),
                    Err(error) => first_response(error),
                }
            }
            Err(refusal) if has_read.load(Ordering::Relaxed) => {
                self.outbox.find_request(&once).await?.map_or(Err(refusal), first_response)
            }
            Err(refusal) => Err(refusal),
        }
    }
}

/// Returns the stored response of a repeated request, or the status of any other failed commit.
fn first_response(error: CommitError) -> Result<String, ApiError> {
    Err(match error {
        CommitError::AlreadyCommitted { response } => return Ok(response),
        CommitError::IdempotencyKeyReused => ApiError::new(422, "the Idempotency-Key was used for another request"),
        CommitError::RequestInProgress => ApiError::new(409, "this request is in progress; send it again"),
        CommitError::ConditionFailed { .. } => ApiError::new(409, "the request conflicts with the stored data"),
        CommitError::Invalid(_) | CommitError::Rejected(_) => error.into(),
        CommitError::Unavailable(_) | CommitError::OutcomeUnknown { .. } | CommitError::Busy { .. } => {
            ApiError { status: 503, ..error.into() }
        }
    })
}

fn method(event: &Value) -> Result<&str, Error> {
    let method = event.pointer("/requestContext/http/method").or(event.get("httpMethod")).and_then(Value::as_str);
    // A load balancer puts the caller into a header, where a caller could also claim it.
    let method = method.filter(|_| event.pointer("/requestContext/elb").is_none());
    method.ok_or_else(|| "the Lambda event is not a request from API Gateway or a function URL".into())
}

fn idempotency_key(event: &Value) -> Result<IdempotencyKey, ApiError> {
    let mut headers = event["headers"].as_object().into_iter().flatten();
    let header =
        headers.find(|(name, _)| name.eq_ignore_ascii_case("idempotency-key")).and_then(|(_, key)| key.as_str());
    let header = header.ok_or_else(|| ApiError::new(400, "the header Idempotency-Key is missing"))?;
    header.parse::<IdempotencyKey>().map_err(|error| ApiError::new(400, error.to_string()))
}

fn body(event: &Value) -> Result<Vec<u8>, ApiError> {
    match event["body"].as_str().unwrap_or_default() {
        "" => Ok(b"null".to_vec()),
        body if event["isBase64Encoded"] == true => Ok(BASE64_STANDARD.decode(body)?),
        body => Ok(body.into()),
    }
}

/// Returns what two requests with one key must have in common. Its hash is stored, so its form must not change.
fn identity(method: &str, event: &Value, body: Value) -> String {
    let path = event.get("rawPath").unwrap_or(&event["path"]);
    let mut identity = json!([method, path, event["queryStringParameters"], body]);
    identity.sort_all_objects();
    identity.to_string()
}

fn response(status: u16, content_type: &str, body: &str) -> Value {
    let mut headers = json!({ "content-type": content_type });
    if let (405, Some(headers)) = (status, headers.as_object_mut()) {
        headers.insert("allow".to_owned(), METHODS.join(", ").into());
    }
    json!({ "statusCode": status, "headers": headers, "body": body })
}
