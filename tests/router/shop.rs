//! The router that most tests send their requests to.

use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::response::Response;
use axum::routing::{get, post};
use axum::{Json, Router};
use oncebox::operations::Invoke;
use oncebox::prelude::*;
use oncebox_testing::{Given, HttpRequest, Producer, Scenario};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Order {
    #[serde(default)]
    pub(crate) id: String,
    pub(crate) quantity: u32,
}
oncebox::event!(Order = "OrderPlaced", aggregate "Order", id id);

pub(crate) type Api<R = oncebox::http::Response> = Scenario<Producer<Invoke, R>>;

pub(crate) fn given() -> Given {
    Given::new().table("orders", ["id"])
}

pub(crate) fn with_routes(routes: Router<Table>) -> Api<()> {
    given().producer_function(|env| env.router("shop", routes.with_state(env.table("ORDERS_TABLE", ["id"]))))
}

pub(crate) fn shop(env: &Env) -> impl Function {
    env.router("shop", routes().with_state(env.table("ORDERS_TABLE", ["id"])))
}

pub(crate) fn routes() -> Router<Table> {
    Router::new().route("/orders", post(place)).route("/orders/{id}", get(show).post(add_one))
}

pub(crate) fn order(key: &str) -> HttpRequest {
    HttpRequest::post("/orders", json!({ "quantity": 2 })).key(key)
}

pub(crate) async fn place(commit: Commit, State(orders): State<Table>, JsonBody(new): JsonBody<Order>) -> Response {
    commit
        .run(async |_| {
            let order = Order { id: commit.new_id(), ..new };
            let location = [("location", format!("/orders/{}", order.id))];
            let transaction = Transaction::new().apply(orders.insert(&order)).emit(order.clone());
            Ok((transaction, (StatusCode::ACCEPTED, location, Json(order))))
        })
        .await
}

pub(crate) async fn show(
    reads: Reads,
    State(orders): State<Table>,
    Path(id): Path<String>,
) -> Result<Json<Order>, ApiError> {
    reads.get_item(&orders, id).await?.map(Json).ok_or(ApiError::new(404, "there is no such order"))
}

/// Reads and puts without a condition.
async fn add_one(commit: Commit, State(orders): State<Table>, Path(id): Path<String>) -> Response {
    commit
        .run(async |reads| {
            let mut order = reads.get_item(&orders, &id).await?.unwrap_or(Order { id: id.clone(), quantity: 0 });
            order.quantity += 1;
            Ok((Transaction::new().apply(orders.put(&order)), Json(order.quantity)))
        })
        .await
}

/// Invokes the function with each Lambda event in turn, and returns its responses.
pub(crate) fn invoke<const N: usize>(api: Api<()>, events: [Value; N]) -> [Value; N] {
    let mut responses = Vec::new();
    api.when_called(async |invoke| {
        for event in events {
            responses.push(invoke(&event.to_string()).await.unwrap());
        }
    });
    responses.try_into().unwrap()
}

pub(crate) fn last(api: Api) -> (Api, oncebox::http::Response) {
    let mut last = None;
    (api.then_returned(|response| last = Some(response.clone())), last.unwrap())
}

#[track_caller]
pub(crate) fn then_problem(api: Api, status: u16, kind: &str) -> Api {
    let api = api.then_status(status);
    assert_eq!(
        (&api.body()["type"], &api.body()["status"]),
        (&json!(format!("urn:oncebox:{kind}")), &Value::from(status))
    );
    api.then_returned(|response| assert_eq!(response.header("content-type"), Some("application/problem+json")))
}

/// Checks that the response is `first` again, and says so.
#[track_caller]
pub(crate) fn assert_replay(response: &oncebox::http::Response, first: &oncebox::http::Response) {
    let headers = |response: &oncebox::http::Response| {
        let mut headers: Vec<_> = response.headers().map(|(name, value)| format!("{name}: {value}")).collect();
        headers.sort();
        headers
    };
    let expected = first.clone().with_header("idempotent-replayed", "true");
    assert_eq!(
        (response.status(), headers(response), response.body()),
        (first.status(), headers(&expected), first.body())
    );
}
