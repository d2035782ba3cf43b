//! Accepts orders over HTTP, and writes each order and its `OrderPlaced` event in one transaction.
//!
//! * `POST /orders` with `{"account_id", "sku", "quantity", "price_cents"}` and an `Idempotency-Key` returns 201 and the
//!   order's id. The same order of the same client is placed once, and a repeated request gets the first response.
//! * `GET /orders/{id}` returns an order to the client that placed it, with its status.
//!
//! A client can order only for its own accounts and at the price that the article has. The transaction that writes the
//! order checks both, so a rejected order writes nothing.
//!
//! Errors are returned as `application/problem+json` (RFC 9457).

mod domain;
mod orders;
mod problem;
#[cfg(test)]
mod tests;
mod trace;

use std::sync::Arc;

use axum::body::to_bytes;
use axum::extract::{Path, Request, State};
use axum::http::{HeaderMap, StatusCode};
use axum::middleware::from_fn_with_state;
use axum::response::Response;
use axum::routing::{get, post};
use axum::{Extension, Json, Router};
use lambda_http::RequestExt;
use oncebox::effect::Reads;
use oncebox::inbox::{IdempotencyKey, InvalidIdempotencyKey};
use oncebox::{ApiError, Caller, Commit, Env, Function};

use domain::NewOrder;
use orders::{Order, Orders};
use problem::Problem;
use trace::Origin;

const MAX_BODY: usize = 16 * 1024;

/// Wires the API.
pub fn function(env: &Env) -> impl Function {
    let orders = Orders::new(env);
    let place = post(place).fallback(async || Problem::method_not_allowed("POST"));
    let show = get(show).fallback(async || Problem::method_not_allowed("GET"));
    let routes = Router::new()
        .route("/orders", place.clone())
        .route("/orders/", place)
        .route("/orders/{id}", show.clone())
        .route("/orders/{id}/", show)
        .fallback(async || Problem::new(StatusCode::NOT_FOUND, "There is nothing here"))
        .layer(from_fn_with_state(env.database(), trace::in_span));
    env.router("order-api", routes.with_state(Arc::new(orders)))
}

async fn place(
    commit: Commit,
    caller: Result<Caller, ApiError>,
    State(orders): State<Arc<Orders>>,
    Extension(origin): Extension<Origin>,
    request: Request,
) -> Result<Response, Problem> {
    let (request, body) = request.into_parts();
    let too_large = |_| Problem::new(StatusCode::PAYLOAD_TOO_LARGE, "The order is larger than 16 KiB");
    let body = to_bytes(body, MAX_BODY).await.map_err(too_large)?;
    check_key(&request.headers)?;
    let order = NewOrder::parse(&body)?;
    // The path that the client used, which has the stage unless a custom domain hides it.
    orders.place(commit, order, identified(caller)?.id(), &origin, request.raw_http_path()).await
}

async fn show(
    reads: Reads,
    caller: Result<Caller, ApiError>,
    State(orders): State<Arc<Orders>>,
    Path(id): Path<String>,
) -> Result<Json<Order>, Problem> {
    let order = orders.find(&reads, &id, identified(caller)?.id()).await?;
    order.map(Json).ok_or_else(|| Problem::new(StatusCode::NOT_FOUND, "There is no such order"))
}

/// `Commit` checks the key too, but this API has its own errors, and reports the key before the order.
fn check_key(headers: &HeaderMap) -> Result<IdempotencyKey, Problem> {
    let invalid = |detail: &str| Problem::new(StatusCode::BAD_REQUEST, detail);
    let mut headers = headers.get_all("idempotency-key").iter();
    let Some(header) = headers.next() else {
        return Err(invalid("The header Idempotency-Key is missing; use a quoted string that is new for each order"));
    };
    if headers.next().is_some() {
        return Err(invalid("There is more than one Idempotency-Key"));
    }
    let key = header.to_str().unwrap_or_default().parse();
    key.map_err(|error: InvalidIdempotencyKey| invalid(&error.to_string()))
}

/// Every route has an authorizer, so a caller without an identity is a mistake of the deployment.
fn identified(caller: Result<Caller, ApiError>) -> Result<Caller, Problem> {
    const CAUSE: &str = "the caller has no identity: the route needs an authorizer, a JWT needs iss and sub, and a Lambda \
                         authorizer must return principalId in its context";
    caller.map_err(|_| Problem::internal().because(CAUSE.to_owned()))
}
