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

mod client;
mod config;
mod domain;
mod orders;
mod problem;
#[cfg(test)]
mod tests;
mod trace;

use std::sync::Arc;

use lambda_http::http::{Method, StatusCode, header};
use lambda_http::request::RequestContext;
use lambda_http::{Body, Error, Request, RequestExt, Response, service_fn};
use oncebox::dynamodb::Database;
use oncebox::inbox::{IdempotencyKey, InvalidIdempotencyKey};
use oncebox::relay::Publisher;
use oncebox::{Env, Function};
use tracing::Instrument;

pub use config::Config;
use domain::NewOrder;
use orders::Orders;
use problem::Problem;
use trace::Origin;

const MAX_BODY: usize = 16 * 1024;

/// Wires the API. It has several routes and its own errors, so it serves `lambda_http` instead of using [`Env::api`].
pub fn function(env: &Env) -> impl Function {
    let api = Api { orders: Orders::new(env.read(Config::read_from), env.database(), env.outbox()) };
    env.serve(async move { lambda_http::run(service_fn(|request| api.handle(request))).await })
}

/// The HTTP API.
#[derive(Debug)]
pub struct Api {
    orders: Orders,
}

impl Api {
    /// Creates the API.
    #[must_use]
    pub fn new(config: Config, database: Database, publisher: impl FnOnce() -> Arc<dyn Publisher>) -> Self {
        let outbox = config.outbox.outbox_with_publisher(database.clone(), publisher);
        Self { orders: Orders::new(config, database, outbox) }
    }

    /// Handles a request.
    ///
    /// # Errors
    /// Returns an error only if the response cannot be built.
    pub async fn handle(&self, request: Request) -> Result<Response<Body>, Error> {
        let origin = self.orders.origin(&request);
        let span = origin.span();
        async {
            let (status, response) = match self.route(&request, &origin).await {
                Ok(response) => (response.status(), Ok(response)),
                Err(problem) => {
                    if problem.status.is_server_error() {
                        let cause = problem.cause.as_deref();
                        tracing::error!(status = problem.status.as_u16(), cause, "request failed");
                    }
                    (problem.status, problem.into_response())
                }
            };
            tracing::info!(method = request.method().as_str(), status = status.as_u16(), "request done");
            Ok(response?)
        }
        .instrument(span)
        .await
    }

    async fn route(&self, request: &Request, origin: &Origin) -> Result<Response<Body>, Problem> {
        let path: Vec<&str> = path_in_stage(request).trim_matches('/').split('/').collect();
        match (request.method(), path.as_slice()) {
            (&Method::POST, ["orders"]) => self.place(request, origin).await,
            (&Method::GET, ["orders", id]) if !id.is_empty() => self.show(request, id).await,
            (_, ["orders"]) => Err(Problem::method_not_allowed("POST")),
            (_, ["orders", _]) => Err(Problem::method_not_allowed("GET")),
            _ => Err(Problem::new(StatusCode::NOT_FOUND, "There is nothing here")),
        }
    }

    async fn place(&self, request: &Request, origin: &Origin) -> Result<Response<Body>, Problem> {
        let body: &[u8] = request.body();
        if body.len() > MAX_BODY {
            return Err(Problem::new(StatusCode::PAYLOAD_TOO_LARGE, "The order is larger than 16 KiB"));
        }
        let key = idempotency_key(request)?;
        let order = NewOrder::parse(body)?;
        let placed = self.orders.place(order, caller(request)?, &key, origin).await?;
        // The path that the client used, which has the stage unless a custom domain hides it.
        let orders = Some(request.raw_http_path()).filter(|path| !path.is_empty()).unwrap_or("/orders");
        Response::builder()
            .status(StatusCode::CREATED)
            .header(header::CONTENT_TYPE, "application/json")
            .header(header::LOCATION, format!("/{}/{}", orders.trim_matches('/'), placed.order_id))
            .body(Body::Text(placed.body))
            .map_err(|_| Problem::internal())
    }

    async fn show(&self, request: &Request, id: &str) -> Result<Response<Body>, Problem> {
        let Some(order) = self.orders.find(id, &caller(request)?).await? else {
            return Err(Problem::new(StatusCode::NOT_FOUND, "There is no such order"));
        };
        let text = serde_json::to_string(&order).map_err(|_| Problem::internal())?;
        Response::builder()
            .header(header::CONTENT_TYPE, "application/json")
            .body(Body::Text(text))
            .map_err(|_| Problem::internal())
    }
}

/// Returns the path without the name of the API's stage, with which it begins on every stage but `$default`.
fn path_in_stage(request: &Request) -> &str {
    let path = request.uri().path();
    let Some(RequestContext::ApiGatewayV2(context)) = request.request_context_ref() else { return path };
    let rest = context.stage.as_deref().and_then(|stage| path.strip_prefix('/')?.strip_prefix(stage));
    rest.filter(|rest| rest.starts_with('/')).unwrap_or(path)
}

fn idempotency_key(request: &Request) -> Result<IdempotencyKey, Problem> {
    let invalid = |detail: &str| Problem::new(StatusCode::BAD_REQUEST, detail);
    let mut headers = request.headers().get_all("idempotency-key").iter();
    let Some(header) = headers.next() else {
        return Err(invalid("The header Idempotency-Key is missing; use a quoted string that is new for each order"));
    };
    if headers.next().is_some() {
        return Err(invalid("There is more than one Idempotency-Key"));
    }
    let key = header.to_str().unwrap_or_default().parse();
    key.map_err(|error: InvalidIdempotencyKey| invalid(&error.to_string()))
}

/// Returns the caller's identity, or fails the request, because without an identity all callers would share their
/// orders.
fn caller(request: &Request) -> Result<String, Problem> {
    client::identity(request).map_err(|error| Problem::internal().because(error.to_string()))
}
