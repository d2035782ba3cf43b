//! Somebody whom the application's login refuses does not get a stored response.

use axum::Router;
use axum::extract::{FromRequestParts, Request};
use axum::http::HeaderMap;
use axum::http::StatusCode;
use axum::http::request::Parts;
use axum::middleware::{Next, from_extractor, from_fn};
use axum::response::{IntoResponse, Response};
use axum::routing::post;
use oncebox::prelude::*;
use oncebox_testing::HttpRequest;
use serde_json::{Value, json};

use crate::shop::{Api, given, invoke, order, with_routes};

const SECRET: &str = "the order of Ann";

/// The header `refuse` has the status with which the login refuses the request.
fn check(headers: &HeaderMap) -> Result<(), StatusCode> {
    headers.get("refuse").map_or(Ok(()), |status| Err(StatusCode::from_bytes(status.as_bytes()).unwrap()))
}

struct User;

impl<S: Sync> FromRequestParts<S> for User {
    type Rejection = StatusCode;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, StatusCode> {
        check(&parts.headers).map(|()| Self)
    }
}

async fn login(request: Request, next: Next) -> Result<Response, StatusCode> {
    check(request.headers())?;
    Ok(next.run(request).await)
}

async fn place(commit: Commit) -> Response {
    commit.run(async |_| Ok((Transaction::new(), SECRET))).await
}

async fn in_handler(commit: Commit, headers: HeaderMap) -> Result<Response, StatusCode> {
    check(&headers)?;
    Ok(place(commit).await)
}

async fn after_own_identity(commit: Commit, headers: HeaderMap) -> Result<Response, StatusCode> {
    in_handler(commit.identified_by("an order"), headers).await
}

async fn as_error(commit: Commit, headers: HeaderMap) -> Response {
    commit.run(async |_| check(&headers).map(|()| (Transaction::new(), SECRET)).map_err(ApiError::response)).await
}

async fn as_success(commit: Commit, headers: HeaderMap) -> Response {
    commit.run(async |_| Ok((Transaction::new(), check(&headers).map(|()| SECRET).into_response()))).await
}

fn logins_before_the_closure() -> Vec<(&'static str, Router<Table>)> {
    let at = |route| Router::<Table>::new().route("/orders", route);
    vec![
        ("layer around the router", at(post(place)).layer(from_fn(login))),
        ("layer of the routes", at(post(place)).route_layer(from_extractor::<User>())),
        ("layer on one route", at(post(place).layer(from_fn(login)))),
        ("extractor before Commit", at(post(async |_: User, commit: Commit| place(commit).await))),
        ("extractor after Commit", at(post(async |commit: Commit, _: User| place(commit).await))),
        ("handler", at(post(in_handler))),
        ("handler with its own identity", at(post(after_own_identity))),
    ]
}

fn logins_in_the_closure() -> Vec<(&'static str, Router<Table>)> {
    let at = |route| Router::<Table>::new().route("/orders", route);
    vec![("error of the closure", at(post(as_error))), ("response of the closure", at(post(as_success)))]
}

type Identity = fn(HttpRequest) -> Value;

const ROLE: &str = "arn:aws:sts::1:assumed-role/web/session";

const SHARED: [Identity; 5] = [
    |request| json!(request),
    |request| json!(request.rest_api().iam(ROLE)),
    |request| json!(request.function_url().iam(ROLE)),
    |request| json!(request.function_url().iam("arn:aws:sts::1:assumed-role/OriginAccessControlRole/s")),
    |request| {
        let mut event = json!(request.rest_api());
        event["requestContext"]["identity"]["apiKeyId"] = "web".into();
        event
    },
];

const OWN: [Identity; 2] =
    [|request| json!(request.user("ann")), |request| json!(request.iam("arn:aws:iam::1:user/ann"))];

fn api(routes: &Router<Table>) -> Api<()> {
    let routes = routes.clone().with_state(Table::new("orders", ["id"]));
    given().producer_function(|env| env.router("shop", routes))
}

/// Commits a request, and returns whether its repeat gets the first response although the route refuses it with `status`.
#[track_caller]
fn is_replayed(routes: &Router<Table>, identity: Identity, status: u16) -> bool {
    let events = [order("k"), order("k").header("refuse", status.to_string()), order("k")].map(identity);
    let [first, refused, last] = invoke(api(routes), events);
    assert_eq!((&first["body"], &last["body"]), (&json!(SECRET), &json!(SECRET)));
    assert_eq!(last["headers"]["idempotent-replayed"], "true");
    assert!(refused == last || (refused["statusCode"] == status && refused["body"] == ""), "{refused}");
    refused == last
}

#[test]
fn status_401_stays_for_every_login_and_every_identity() {
    for (login, routes) in logins_before_the_closure().into_iter().chain(logins_in_the_closure()) {
        for identity in SHARED.into_iter().chain(OWN) {
            assert!(!is_replayed(&routes, identity, 401), "{login}: {}", identity(order("k")));
        }
    }
}

#[test]
fn status_403_from_outside_of_the_closure_stays_for_every_identity() {
    for (login, routes) in logins_before_the_closure() {
        for identity in SHARED.into_iter().chain(OWN) {
            assert!(!is_replayed(&routes, identity, 403), "{login}: {}", identity(order("k")));
        }
    }
}

#[test]
fn a_route_that_redirects_because_the_first_request_has_emptied_the_cart_gets_the_first_response() {
    let routes = Router::new().route("/orders", post(in_handler));
    assert!(SHARED.into_iter().chain(OWN).all(|identity| is_replayed(&routes, identity, 303)));
}

#[test]
fn a_refusal_for_a_business_reason_gets_the_first_response() {
    for (place, routes) in logins_before_the_closure() {
        assert!(SHARED.into_iter().chain(OWN).all(|identity| is_replayed(&routes, identity, 410)), "{place}");
    }
    for (place, routes) in logins_in_the_closure() {
        assert!(SHARED.into_iter().chain(OWN).all(|identity| is_replayed(&routes, identity, 403)), "{place}");
    }
}

#[test]
fn a_login_that_names_its_users_can_refuse_in_any_way() {
    let naming = async |mut request: Request, next: Next| {
        check(request.headers())?;
        Caller::set(request.extensions_mut(), "ann");
        Ok::<_, StatusCode>(next.run(request).await)
    };
    let routes = Router::new().route("/orders", post(place)).layer(from_fn(naming));
    for status in [400, 404, 429, 500] {
        assert!(SHARED.into_iter().all(|identity| !is_replayed(&routes, identity, status)), "{status}");
    }
}

#[test]
fn status_401_stays_after_the_login_has_named_the_caller() {
    let named = async |commit: Commit, headers: HeaderMap| in_handler(commit.caller("ann"), headers).await;
    assert!(!is_replayed(&Router::new().route("/orders", post(named)), SHARED[0], 401));
}

#[test]
fn status_401_does_not_reveal_that_a_key_is_in_use() {
    for (login, routes) in logins_before_the_closure().into_iter().chain(logins_in_the_closure()) {
        let other = order("k").json("another").header("refuse", "401");
        assert_eq!(invoke(api(&routes), [json!(order("k")), json!(other)])[1]["statusCode"], 401, "{login}");
    }
}

#[test]
fn a_path_that_misses_the_route_and_its_login_gets_no_stored_response() {
    for (login, routes) in logins_before_the_closure().into_iter().chain(logins_in_the_closure()) {
        for gateway in [std::convert::identity, HttpRequest::rest_api, HttpRequest::function_url] {
            let post = |path| gateway(HttpRequest::post(path, ()).key("k"));
            let events = [json!(post("/orders")), json!(post("/%6Frders").header("refuse", "401"))];
            let [first, escaped] = invoke(api(&routes), events);
            assert_eq!((&first["body"], &escaped["body"]), (&json!(SECRET), &json!("")), "{login}");
        }
    }
}

#[test]
fn a_failed_login_that_is_counted_is_counted_once() {
    let count = async |commit: Commit| {
        let count = Table::new("orders", ["id"]).item("failures").add("count", 1).or_create();
        commit.run(async |_| Ok((Transaction::new().apply(count), StatusCode::UNAUTHORIZED))).await
    };
    with_routes(Router::new().fallback(count))
        .when_requested(order("k"))
        .when_requested(order("k"))
        .then_status(401)
        .then_returned(|again| assert_eq!(again.header("idempotent-replayed"), Some("true")))
        .when_requested(order("k").json("another password"))
        .then_status(422)
        .then_has("orders", "failures", json!({ "count": 1 }));
}
