//! Every route begins with a key that has the caller's id, so no customer reaches another's data.

use crate::events::PUBLIC_TYPES;
use crate::tables::{Delivery, Endpoint, Secret, Tables, Target};
use axum::extract::{Path, Query, Request, State};
use axum::http::StatusCode;
use axum::middleware::map_request_with_state;
use axum::response::Response;
use axum::routing::{get, post};
use axum::{Json, Router};
use base64::prelude::*;
use oncebox::{dynamodb::ListPage, prelude::*};
use serde::Deserialize;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use std::time::Duration;

/// All deliveries of an event start in one transaction, which has at most 100 actions.
const MAX_ENDPOINTS: u32 = 20;
const MAX_URL_BYTES: usize = 2000;
/// How long a replaced secret still signs, and how many of them do.
const OVERLAP: Duration = Duration::from_hours(24);
const MAX_OLD_SECRETS: usize = 5;

#[derive(Clone)]
struct Api {
    customers: Table,
    tables: Tables,
    allows_http: bool,
}

pub fn api(env: &Env) -> impl Function {
    let api = Api {
        customers: env.table("CUSTOMERS_TABLE", ["customer_id"]),
        tables: Tables::new(env),
        allows_http: env.read(|settings| settings.switch("WEBHOOKS_ALLOW_HTTP", false)),
    };
    let routes = Router::new()
        .route("/endpoints", post(register).get(list))
        .route("/endpoints/{id}", get(show).patch(change).delete(delete))
        .route("/endpoints/{id}/rotate", post(rotate))
        .route("/endpoints/{id}/deliveries", get(deliveries))
        .route("/endpoints/{id}/deliveries/{delivery}/resend", post(resend))
        .route_layer(map_request_with_state(api.customers.unchecked(), login));
    env.router("api", routes.with_state(api))
}

#[derive(Deserialize)]
struct Customer {
    /// The SHA-256 of the API key, which is the customer's id, a dot, and a random text.
    key_hash: String,
    #[serde(default)]
    endpoints: u32,
}

async fn login(
    reads: Reads,
    State(customers): State<Table>,
    mut request: Request,
) -> Result<Request, ApiError> {
    let refusal = || ApiError::new(401, "send your API key as a bearer token");
    let header = request.headers().get("authorization");
    let key = header.and_then(|value| value.to_str().ok()?.strip_prefix("Bearer "));
    let key = key.ok_or_else(refusal)?.to_owned();
    let (id, _) = key
        .rsplit_once('.')
        .filter(|(id, _)| !id.is_empty())
        .ok_or_else(refusal)?;
    let customer: Customer = reads.get_item(&customers, id).await?.ok_or_else(refusal)?;
    if customer.key_hash != hex::encode(Sha256::digest(&key)) {
        return Err(refusal());
    }
    Caller::set(request.extensions_mut(), id);
    Ok(request)
}

#[derive(Clone, Deserialize)]
struct NewEndpoint {
    url: String,
    event_types: Vec<String>,
}

/// The inbox stores the response of a commit, so only `show` returns the URL and the secret.
async fn register(
    commit: Commit,
    caller: Caller,
    State(api): State<Api>,
    JsonBody(new): JsonBody<NewEndpoint>,
) -> Response {
    let register = async |reads: Reads| {
        let endpoint = Endpoint {
            customer_id: caller.id().to_owned(),
            endpoint_id: commit.new_id(),
            target: Target {
                url: valid_url(&new.url, api.allows_http)?,
                secrets: [(commit.new_id(), new_secret()?)].into(),
                rest: Rest::default(),
            },
            event_types: valid_types(&new.event_types)?,
            is_enabled: true,
            failing_since: None,
            next_turn_at: None,
        };
        let customer: Customer = reads.require(&api.customers, caller.id()).await?;
        if customer.endpoints >= MAX_ENDPOINTS {
            return Err(ApiError::new(409, "too many endpoints; delete one first"));
        }
        let transaction = Transaction::new()
            .apply(api.tables.endpoints.insert(&endpoint))
            .apply(api.customers.item(caller.id()).add("endpoints", 1));
        Ok((transaction, (StatusCode::CREATED, Json(summary(&endpoint)))))
    };
    commit.run(register).await
}

async fn list(caller: Caller, reads: Reads, api: State<Api>) -> Result<Json<Value>, ApiError> {
    let all: Vec<Endpoint> = reads.all(api.tables.endpoints.list(caller.id())).await?;
    Ok(Json(all.iter().map(summary).collect()))
}

async fn show(
    caller: Caller,
    reads: Reads,
    State(api): State<Api>,
    Path(id): Path<String>,
) -> Result<Json<Value>, ApiError> {
    let endpoint = api.endpoint(&reads, &caller, &id).await?;
    let mut body = summary(&endpoint);
    body["url"] = endpoint.target.url.into();
    let mut secrets = endpoint.target.secrets.into_values();
    let current = secrets.find(|secret| secret.ends_at.is_none());
    body["secret"] = current.map(|secret| secret.value).into();
    Ok(Json(body))
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Changes {
    is_enabled: Option<bool>,
    event_types: Option<Vec<String>>,
}

async fn change(
    commit: Commit,
    caller: Caller,
    State(api): State<Api>,
    Path(id): Path<String>,
    JsonBody(changes): JsonBody<Changes>,
) -> Response {
    let change = async |reads: Reads| {
        let mut endpoint = api.endpoint(&reads, &caller, &id).await?;
        if let Some(types) = &changes.event_types {
            endpoint.event_types = valid_types(types)?;
        }
        if changes.is_enabled == Some(!endpoint.is_enabled) {
            endpoint.is_enabled = !endpoint.is_enabled;
            endpoint.failing_since = None;
        }
        let transaction = Transaction::new().apply(api.tables.endpoints.put(&endpoint));
        Ok((transaction, Json(summary(&endpoint))))
    };
    commit.run(change).await
}

async fn rotate(commit: Commit, caller: Caller, api: State<Api>, id: Path<String>) -> Response {
    let rotate = async |reads: Reads| {
        let mut endpoint = api.endpoint(&reads, &caller, &id).await?;
        let secrets = &mut endpoint.target.secrets;
        for secret in secrets.values_mut() {
            secret.ends_at.get_or_insert(commit.now() + OVERLAP);
        }
        if secrets.len() > MAX_OLD_SECRETS {
            secrets.pop_first();
        }
        secrets.insert(commit.new_id(), new_secret()?);
        let transaction = Transaction::new().apply(api.tables.endpoints.put(&endpoint));
        Ok((transaction, StatusCode::NO_CONTENT))
    };
    commit.run(rotate).await
}

async fn delete(commit: Commit, caller: Caller, api: State<Api>, id: Path<String>) -> Response {
    let delete = async |reads: Reads| {
        api.endpoint(&reads, &caller, &id).await?;
        let transaction = Transaction::new()
            .apply(api.tables.endpoints.item((caller.id(), &id.0)).delete())
            .apply(api.customers.item(caller.id()).subtract("endpoints", 1));
        Ok((transaction, StatusCode::NO_CONTENT))
    };
    commit.run(delete).await
}

#[derive(Deserialize)]
struct Paging {
    after: Option<String>,
}

async fn deliveries(
    caller: Caller,
    reads: Reads,
    State(api): State<Api>,
    Path(id): Path<String>,
    Query(paging): Query<Paging>,
) -> Result<Json<ListPage<Delivery>>, ApiError> {
    api.endpoint(&reads, &caller, &id).await?;
    let newest = api.tables.deliveries.list(&id).descending().limit(50);
    Ok(Json(reads.page(newest.after(paging.after)).await?))
}

/// Inserts another delivery of the same webhook, so that it cannot disturb a running attempt.
async fn resend(
    commit: Commit,
    caller: Caller,
    State(api): State<Api>,
    Path((id, delivery_id)): Path<(String, String)>,
) -> Response {
    let resend = async |reads: Reads| {
        let endpoint = api.endpoint(&reads, &caller, &id).await?;
        if !endpoint.is_enabled {
            return Err(ApiError::new(409, "enable the endpoint first"));
        }
        let deliveries = api.tables.deliveries.unchecked();
        let old: Delivery = reads.require(&deliveries, (&id, &delivery_id)).await?;
        let (new_id, now) = (commit.new_id(), commit.now());
        let response = (StatusCode::CREATED, Json(json!({ "delivery_id": new_id })));
        let effects = api.tables.start(&endpoint, new_id, old.webhook, now);
        Ok((Transaction::from(effects), response))
    };
    commit.run(resend).await
}

impl Api {
    async fn endpoint(&self, reads: &Reads, who: &Caller, id: &str) -> Result<Endpoint, ApiError> {
        let endpoints = self.tables.endpoints.unchecked();
        Ok(reads.require(&endpoints, (who.id(), id)).await?)
    }
}

fn summary(endpoint: &Endpoint) -> Value {
    json!({
        "endpoint_id": endpoint.endpoint_id, "event_types": endpoint.event_types,
        "is_enabled": endpoint.is_enabled, "failing_since": endpoint.failing_since,
    })
}

/// The transport checks the address when it connects, because a name can change its address.
fn valid_url(text: &str, allows_http: bool) -> Result<String, ApiError> {
    let url = reqwest::Url::parse(text).ok().filter(|url| {
        let has_scheme = url.scheme() == "https" || url.scheme() == "http" && allows_http;
        let has_login = !url.username().is_empty() || url.password().is_some();
        let has_host = url
            .domain()
            .is_none_or(|name| name.split_terminator('.').all(is_label));
        has_scheme && has_host && !has_login && url.as_str().len() <= MAX_URL_BYTES
    });
    let problem = format!("url must be an https URL of up to {MAX_URL_BYTES} bytes, with no user");
    url.map(String::from).ok_or(ApiError::new(400, problem))
}

fn is_label(text: &str) -> bool {
    !text.is_empty()
        && text
            .bytes()
            .all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte))
}

fn valid_types(chosen: &[String]) -> Result<Vec<String>, ApiError> {
    let known = PUBLIC_TYPES.map(String::from);
    if chosen.is_empty() || !chosen.iter().all(|name| known.contains(name)) {
        let problem = format!("choose event_types from {}", known.join(", "));
        return Err(ApiError::new(400, problem));
    }
    Ok(known
        .into_iter()
        .filter(|name| chosen.contains(name))
        .collect())
}

fn new_secret() -> Result<Secret, getrandom::Error> {
    let mut bytes = [0; 32];
    getrandom::fill(&mut bytes)?;
    Ok(Secret {
        value: format!("whsec_{}", BASE64_STANDARD.encode(bytes)),
        ends_at: None,
        rest: Rest::default(),
    })
}
