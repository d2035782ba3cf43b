//! Serves a router to API Gateway and function URLs.
//!
//! `lambda_http` converts the event. The path is ours, so that a route sees the same one behind every gateway: encoded
//! once, and without the stage.

use std::sync::Arc;

use axum::Router;
use axum::body::to_bytes;
use axum::http::HeaderValue;
use axum::http::header::{COOKIE, SET_COOKIE};
use axum::response::{IntoResponse, Response};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use lambda_http::{RequestExt, Service};
use lambda_runtime::{Context, Diagnostic, LambdaEvent, service_fn};
use percent_encoding::utf8_percent_encode;
use serde_json::{Map, Value, json};

use super::caller::Peer;
use super::layer::Api;
use super::origin::RequestOrigin;
use super::problem::{ApiError, FailureCause, Kind};
use super::request::method;
use super::size::{MAX_PAYLOAD, payload_bytes};
use super::target::{QUERY, RequestTarget, encoded_path};
use crate::entry::env::OnFailedRequest;
use crate::entry::function::function;
use crate::entry::producer::failed;
use crate::entry::{Env, Function};
use crate::{Error, lambda};

/// Bytes of a path and its query if each of their bytes is encoded. `lambda_http` panics at 64 KiB.
const MAX_TARGET: usize = 65_000;

impl Env {
    /// Returns an axum router as a function, for a REST API, an HTTP API or a function URL. Its routes can take
    /// [`Commit`](crate::Commit), [`Caller`](crate::Caller) and [`Reads`](crate::effect::Reads).
    ///
    /// `name` begins the keys of its inbox rows, so it must stay the same and differ from every consumer's. The settings are
    /// `INBOX_TABLE`, `OUTBOX_TABLE` and `ROUTES`. The source of its events is `EVENT_SOURCE`, or else `name`.
    /// If no route takes `Commit`, use [`read_only_router`](Self::read_only_router), which needs none of these settings.
    ///
    /// # Examples
    /// ```no_run
    /// use axum::Router;
    /// use axum::http::StatusCode;
    /// use axum::response::Response;
    /// use axum::routing::{get, post};
    /// use oncebox::prelude::*;
    ///
    /// # #[derive(Clone, serde::Serialize, serde::Deserialize)] struct OrderPlaced { order_id: String }
    /// # oncebox::event!(OrderPlaced = "OrderPlaced", aggregate "Order", id order_id);
    /// async fn place(commit: Commit, JsonBody(order): JsonBody<OrderPlaced>) -> Response {
    ///     commit.run(async |_| Ok((Transaction::new().emit(order), StatusCode::ACCEPTED))).await
    /// }
    ///
    /// let routes = Router::new().route("/orders", post(place)).route("/health", get("ok"));
    /// oncebox::run(|env| env.router("order-api", routes))
    /// ```
    #[must_use]
    pub fn router(&self, name: &str, router: Router) -> impl Function + use<> {
        let outbox = self.outbox_of_api(name);
        if !self.read(|settings| settings.is_set("OUTBOX_TABLE") && settings.is_set("INBOX_TABLE")) {
            let remedy = "if no route takes Commit, use env.read_only_router, which needs no inbox, outbox or ROUTES";
            self.mistakes().add(remedy.to_owned());
        }
        self.gateway(outbox.router(name, router))
    }

    /// Returns an axum router that only reads as a function, for a REST API, an HTTP API or a function URL. Its routes can
    /// take [`Reads`](crate::effect::Reads) and [`Caller`](crate::Caller), and return an [`ApiError`].
    ///
    /// It needs neither an inbox nor an outbox, but only the settings of your tables and the permission to read them. A
    /// route that takes [`Commit`](crate::Commit) answers with status 500, and logs that it needs [`router`](Self::router).
    ///
    /// # Examples
    /// ```no_run
    /// use axum::extract::{Path, State};
    /// use axum::routing::get;
    /// use axum::{Json, Router};
    /// use oncebox::prelude::*;
    ///
    /// # #[derive(serde::Serialize, serde::Deserialize)] struct Account { balance_cents: i64 }
    /// async fn show(reads: Reads, State(accounts): State<Table>, Path(id): Path<String>) -> Result<Json<Account>, ApiError> {
    ///     Ok(Json(reads.require(&accounts, id).await?))
    /// }
    ///
    /// let routes = Router::new().route("/accounts/{id}", get(show));
    /// oncebox::run(|env| env.read_only_router(routes.with_state(env.table("ACCOUNTS_TABLE", ["account_id"]))))
    /// ```
    #[must_use]
    pub fn read_only_router(&self, router: Router) -> impl Function + use<> {
        self.gateway(Api::read_only(self.database()).wrap(router))
    }

    fn gateway(&self, router: Router) -> Gateway {
        // `with_state` builds the routes now, and not for each request.
        Gateway { router: router.with_state(()), on_failed: self.on_failed_request() }
    }
}

#[derive(Clone, derive_more::Debug)]
#[debug("Router")]
struct Gateway {
    router: Router,
    on_failed: Option<OnFailedRequest>,
}

function!(
    Gateway,
    |this| this.run(),
    crate::entry::Wired::Producer(Arc::new(move |event| {
        let (gateway, event) = (this.clone(), serde_json::from_str(event));
        Box::pin(async move { gateway.handle(event?, Context::default()).await })
    }))
);

impl Gateway {
    async fn run(self) -> Result<(), Error> {
        lambda::start();
        lambda_runtime::run(service_fn(async |event: LambdaEvent<Value>| -> Result<Value, Diagnostic> {
            crate::dynamodb::store::place::note_function(&event.context.invoked_function_arn);
            lambda::invoke(self.clone().handle(event.payload, event.context)).await?.map_err(failed)
        }))
        .await
    }

    async fn handle(mut self, mut event: Value, context: Context) -> Result<Value, Error> {
        let is_format_2 = event.pointer("/requestContext/http").is_some();
        let (method, target) = (method(&event)?.to_owned(), RequestTarget::of(&event));
        let answer = match check_length(&event, &target).and_then(|()| RequestOrigin::take(&mut event)) {
            // A router is always ready.
            Ok(origin) => {
                self.router.call(request(event, method, origin, target)?.with_lambda_context(context)).await?
            }
            Err(refusal) => refusal.into_response(),
        };
        if let (Some(on_failed), Some(FailureCause(cause))) =
            (&self.on_failed, answer.extensions().get::<FailureCause>())
        {
            on_failed(cause);
        }
        response(answer, is_format_2).await
    }
}

fn check_length(event: &Value, target: &RequestTarget) -> Result<(), ApiError> {
    let length = |pointer: &str| event.pointer(pointer).and_then(Value::as_str).map_or(0, str::len);
    let parameters: usize = target.query.iter().map(|(name, value)| name.len() + value.len() + 1).sum();
    let path = length("/requestContext/stage") + length("/rawPath").max(length("/path"));
    if (path + parameters.max(length("/rawQueryString"))) * "%00".len() > MAX_TARGET {
        return Err(ApiError::of(414, Kind::InvalidValue, "the path and the query are too long"));
    }
    Ok(())
}

fn request(
    mut event: Value,
    method: String,
    origin: RequestOrigin,
    target: RequestTarget,
) -> Result<lambda_http::Request, Error> {
    let (path, sender) = (encoded_path(&event), Peer::of(event.get("requestContext").unwrap_or(&Value::Null)));
    let body = take_body(&mut event)?;
    keep_repeated_headers(&mut event);
    // `lambda_http` accepts only strings, which an emulator does not make of a claim such as `exp`.
    let claims = event.pointer_mut("/requestContext/authorizer/jwt/claims").and_then(Value::as_object_mut);
    for claim in claims.into_iter().flat_map(Map::values_mut).filter(|claim| !claim.is_string()) {
        *claim = claim.to_string().into();
    }
    if let Some(fields) = event.as_object_mut() {
        // `lambda_http` panics if these make no valid URI.
        for (name, value) in fields.iter_mut() {
            match (name.as_str(), value) {
                ("path" | "rawPath", value) => *value = path.as_str().into(),
                ("rawQueryString", Value::String(query)) => *query = utf8_percent_encode(query, QUERY).to_string(),
                _ => {}
            }
        }
        // Events that people write for a test often lack it.
        if let Some(context) = fields.entry("requestContext").or_insert(json!({})).as_object_mut() {
            context.entry("httpMethod").or_insert(method.into());
        }
    }
    let request = lambda_http::request::from_str(&event.to_string());
    let mut request = request.map_err(|_| "the Lambda event is not a valid request of payload format 1.0 or 2.0")?;
    *request.body_mut() = body;
    origin.put_back(&mut request, &target.path)?;
    if let Some(cookies) = cookie_header(&event) {
        request.headers_mut().insert(COOKIE, cookies);
    }
    request.extensions_mut().insert(target);
    request.extensions_mut().insert(sender);
    Ok(request)
}

/// Moves the body out of the event. `lambda_http` would copy it several times, and panic at invalid base64.
fn take_body(event: &mut Value) -> Result<lambda_http::Body, Error> {
    let is_base64 = event.get("isBase64Encoded") == Some(&Value::Bool(true));
    let Some(Value::String(body)) = event.get_mut("body") else { return Ok(lambda_http::Body::Empty) };
    let body = std::mem::take(body);
    if !is_base64 {
        return Ok(body.into());
    }
    let bytes = BASE64_STANDARD.decode(body);
    Ok(bytes.map_err(|_| "the Lambda event has isBase64Encoded, but its body is not base64")?.into())
}

/// Joins the cookies of format 2.0. `lambda_http` drops all of them if one is not ASCII.
fn cookie_header(event: &Value) -> Option<HeaderValue> {
    let cookies: Vec<&str> = event.get("cookies")?.as_array()?.iter().filter_map(Value::as_str).collect();
    HeaderValue::from_bytes(cookies.join("; ").as_bytes()).ok()
}

/// Format 1.0 has the last value of a repeated header a second time, and `lambda_http` would replace all values with it.
fn keep_repeated_headers(event: &mut Value) {
    let lists = event.get("multiValueHeaders").cloned().unwrap_or_default();
    if let Some(headers) = event.get_mut("headers").and_then(Value::as_object_mut) {
        headers.retain(|name, value| {
            !lists.get(name).and_then(Value::as_array).is_some_and(|list| list.len() > 1 && list.contains(value))
        });
    }
}

/// Writes the response for the gateway. `lambda_http` would keep only the first value of a header in format 2.0.
async fn response(response: Response, is_format_2: bool) -> Result<Value, Error> {
    let (parts, body) = response.into_parts();
    let body = to_bytes(body, usize::MAX).await?;
    let bytes = payload_bytes(&parts.headers, &body);
    if bytes > MAX_PAYLOAD {
        let remedy = "return less, or a link to the data";
        return Err(
            format!("the response has {bytes} bytes as JSON, but Lambda accepts {MAX_PAYLOAD}; {remedy}").into()
        );
    }
    let (body, is_base64) =
        str::from_utf8(&body).map_or_else(|_| (BASE64_STANDARD.encode(&body), true), |text| (text.to_owned(), false));
    let (mut headers, mut lists, mut cookies) = (Map::new(), Map::new(), Vec::new());
    for name in parts.headers.keys() {
        let values = parts.headers.get_all(name).iter();
        let values: Vec<_> = values.map(|value| String::from_utf8_lossy(value.as_bytes())).collect();
        if is_format_2 && name == SET_COOKIE {
            cookies = values;
        } else if is_format_2 || values.len() == 1 {
            headers.insert(name.to_string(), values.join(", ").into());
        } else {
            lists.insert(name.to_string(), json!(values));
        }
    }
    let (name, several) = if is_format_2 { ("cookies", json!(cookies)) } else { ("multiValueHeaders", lists.into()) };
    Ok(
        json!({ "statusCode": parts.status.as_u16(), "headers": headers, name: several, "body": body, "isBase64Encoded": is_base64 }),
    )
}
