//! A failed request gets the status of its cause, and the kit explains it.

use axum::Router;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use axum::routing::post;
use oncebox::outbox::Format;
use oncebox::prelude::*;
use oncebox_testing::HttpRequest;
use serde_json::json;

use crate::shop::{given, order, then_problem, with_routes};

fn without_key() -> HttpRequest {
    HttpRequest::post("/orders", ())
}

#[derive(Debug, thiserror::Error)]
#[error("the quantity is zero")]
struct Zero;

impl IntoResponse for Zero {
    fn into_response(self) -> Response {
        StatusCode::BAD_REQUEST.into_response()
    }
}

fn validated() -> Result<(Transaction, ()), Zero> {
    Err(Zero)
}

async fn with_question_mark(commit: Commit) -> Response {
    commit.run(async |_| Ok(validated()?)).await
}

#[test]
#[should_panic(expected = "the quantity is zero; `?` has turned router::mistakes::Zero into status 500. If that type \
                implements IntoResponse, write .map_err(ApiError::response)?")]
fn the_kit_shows_the_cause_of_status_500_and_the_remedy() {
    with_routes(Router::new().fallback(with_question_mark)).when_requested(order("k")).then_status(400);
}

#[test]
#[should_panic(expected = "the quantity is zero")]
fn the_history_of_a_system_has_the_cause_of_status_500() {
    given().system().seeds([1]).run(|run| {
        let response = run.request(|env| env.router("shop", Router::new().fallback(with_question_mark)), order("k"));
        assert_eq!(response.status(), 400);
    });
}

#[test]
fn only_a_request_that_can_commit_with_its_key_is_told_to_send_that_key_again() {
    let optional = async |commit: Commit| commit.key_optional().run(async |_| Ok(validated()?)).await;
    let detail = |request| {
        let routes = Router::new().route("/orders", post(optional).get(async || ApiError::from(Zero)));
        then_problem(with_routes(routes).when_requested(request), 500, "failed").body()["detail"].clone()
    };
    assert_eq!(detail(order("k")), "the request failed; send it again with the same Idempotency-Key");
    for request in [without_key(), HttpRequest::get("/orders"), HttpRequest::get("/orders").key("k")] {
        assert_eq!(detail(request), "the request failed");
    }
}

#[test]
fn the_client_sees_an_own_error_only_as_its_own_response() {
    let api = with_routes(Router::new().fallback(with_question_mark)).when_requested(order("k"));
    then_problem(api, 500, "failed").then_returned(|response| {
        let headers = Vec::from_iter(response.headers());
        assert!(!format!("{headers:?}{}", String::from_utf8_lossy(response.body())).contains("zero"));
    });
    let mapped = async |commit: Commit| commit.run(async |_| validated().map_err(ApiError::response)).await;
    with_routes(Router::new().fallback(mapped)).when_requested(order("k")).then_status(400);
}

#[test]
fn an_error_s_type_decides_its_status_and_not_its_text() {
    let token = "the page token is invalid or belongs to another list; start again without it";
    let permanent = async move || ApiError::from(Permanent::new(token));
    then_problem(with_routes(Router::new().fallback(permanent)).when_requested(order("k")), 400, "invalid-value");

    let twice = async |commit: Commit| {
        let put = || Table::new("has no route", ["id"]).replace(json!({ "id": "o" }));
        commit.run(async |_| Ok((Transaction::new().apply(put()).apply(put()), ()))).await
    };
    then_problem(with_routes(Router::new().fallback(twice)).when_requested(order("k")), 422, "not-storable");
}

#[test]
fn a_missing_table_is_a_server_error() {
    let cancel = async |commit: Commit| {
        commit.run(async |_| Ok((Transaction::new().cancel::<crate::shop::Order>("o", "pay"), ()))).await
    };
    let api = given().producer(|kit| Outbox::new(kit.database(), "outbox", "/shop"));
    let api = api.when_called(async |outbox| {
        let mut statuses = Vec::new();
        for outbox in [outbox.clone().inbox("inbox"), outbox.clone().timers("timers").format(Format::V10)] {
            let request = axum::http::Request::post("/").header("idempotency-key", "k").body(String::new()).unwrap();
            let router: Router = outbox.router("shop", Router::new().fallback(cancel));
            statuses.push(tower::ServiceExt::oneshot(router, request).await.unwrap().status());
        }
        statuses
    });
    api.then_returned(|statuses| assert_eq!(*statuses, [StatusCode::INTERNAL_SERVER_ERROR; 2]));
}
