//! Each caller has its own keys.

use axum::Router;
use axum::extract::Request;
use axum::http::{HeaderMap, StatusCode};
use axum::middleware::map_request;
use axum::response::IntoResponse;
use axum::routing::{get, post};
use oncebox::prelude::*;
use oncebox_testing::HttpRequest;
use serde_json::json;

use crate::shop::{given, order, place, routes, shop, then_problem, with_routes};

#[test]
fn callers_do_not_share_a_key() {
    let mut api = given().producer_function(shop).when_requested(order("k"));
    let role = |session| format!("arn:aws:sts::1:assumed-role/shop/{session}");
    for (request, orders) in [
        (order("k").user("ann"), 2),
        (order("k").user("ann").rest_api(), 2),
        (order("k").user("bob"), 3),
        (order("k").iam(&role(1)), 4),
        (order("k").iam(&role(2)).function_url(), 4),
    ] {
        api = api.when_requested(request).then_status(202);
        assert_eq!(api.kit().memory().items("orders").len(), orders);
    }
}

#[test]
fn a_route_sees_a_caller_only_if_the_identity_is_its_own() {
    let me = async |caller: Caller| format!("{} {:?}", caller.id(), caller.claim("email"));
    let routes = Router::new().route("/", get(me).post(async |caller: Option<Caller>| caller.is_some().to_string()));
    let api = || with_routes(routes.clone());
    for request in [HttpRequest::get("/"), HttpRequest::get("/").rest_api()] {
        assert_eq!(
            api().when_requested(request.user("ann").claim("email", "a@b")).body(),
            r#"jwt:test#ann Some("a@b")"#
        );
    }
    let shared = |role| HttpRequest::get("/").function_url().iam(&format!("arn:aws:sts::1:assumed-role/{role}"));
    for request in
        [HttpRequest::get("/"), shared("pool/CognitoIdentityCredentials"), shared("OriginAccessControlRole/s")]
    {
        then_problem(api().when_requested(request), 401, "no-caller");
    }
    assert_eq!(api().when_requested(HttpRequest::post("/", ())).body(), false);
}

#[test]
fn an_authorizer_that_names_nobody_commits_nothing() {
    let mut event = json!(order("k"));
    event["requestContext"]["authorizer"] = json!({ "lambda": { "tenant": "t" } });
    let api = given().producer_function(shop).when_invoked(event);
    api.then_returned(|response| assert_eq!(response.as_ref().unwrap()["statusCode"], 500)).then_nothing_written();
}

#[test]
fn the_application_s_own_login_names_the_caller() {
    let login = async |mut request: Request| {
        let user = request.headers().get("user").ok_or(StatusCode::UNAUTHORIZED)?.to_str().unwrap().to_owned();
        Caller::set(request.extensions_mut(), user);
        if request.headers().contains_key("late") { Err(StatusCode::GONE) } else { Ok(request) }
    };
    let as_user = |user| order("k").header("user", user);
    let api = with_routes(routes().layer(map_request(login))).when_requested(as_user("ann")).then_status(202);
    let first = api.body();
    let api = api.when_requested(as_user("ann").header("late", "yes")).then_status(202);
    assert_eq!(api.body(), first);
    assert_ne!(api.when_requested(as_user("bob")).then_status(202).body(), first);

    let named = async |commit: Commit, orders, new| place(commit.caller("ann"), orders, new).await;
    let api = with_routes(Router::new().route("/orders", post(named))).when_requested(order("k"));
    assert!(api.kit().memory().item("inbox", ["shop#app:ann#k"]).is_some());
}

#[test]
fn a_login_that_names_no_caller_is_not_bypassed_by_a_replay() {
    let login = async |request: Request| {
        if request.headers().contains_key("token") { Ok(request) } else { Err(StatusCode::UNAUTHORIZED) }
    };
    let api = with_routes(routes().layer(map_request(login))).when_requested(order("k").header("token", "t"));
    api.then_status(202).when_requested(order("k")).then_status(401);
}

#[test]
fn a_login_is_not_bypassed_by_a_replay_after_the_route_has_its_commit() {
    let in_handler = async |commit: Commit, headers: HeaderMap| {
        if !headers.contains_key("token") {
            return StatusCode::UNAUTHORIZED.into_response();
        }
        commit.run(async |_| Ok((Transaction::new(), "secret"))).await
    };
    let in_closure = async |commit: Commit, headers: HeaderMap| {
        let token = headers.contains_key("token").then_some(());
        commit.run(async |_| token.map(|()| (Transaction::new(), "secret")).ok_or(ApiError::new(401, "log in"))).await
    };
    for route in [post(in_handler), post(in_closure)] {
        let api = with_routes(Router::new().route("/orders", route)).when_requested(order("k").header("token", "t"));
        api.then_status(200).when_requested(order("k")).then_status(401);
    }
}
