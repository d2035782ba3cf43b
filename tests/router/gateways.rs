//! A route sees the same request behind every gateway.

use std::collections::BTreeMap;

use axum::extract::{Path, Query};
use axum::http::{HeaderMap, Uri};
use axum::routing::get;
use axum::{Json, Router};
use oncebox_testing::{Given, HttpRequest};
use serde_json::{Value, json};

use crate::shop::{Api, given, with_routes};

fn echo() -> Api<()> {
    let echo =
        async |Path(name): Path<String>, Query(query): Query<BTreeMap<String, String>>| Json(json!([name, query]));
    with_routes(Router::new().route("/prod/{name}", get(echo)).route("/users/{name}", get(echo)).route("/", get("0")))
}

fn answer(event: Value) -> Value {
    let mut body = Value::Null;
    echo().when_invoked(event).then_returned(|response| {
        body = serde_json::from_str(response.as_ref().unwrap()["body"].as_str().unwrap()).unwrap_or_default();
    });
    body
}

#[test]
fn path_and_query_are_decoded_once() {
    for (encoded, name) in [
        ("ann%40example.test", "ann@example.test"),
        ("a%2540b", "a%40b"),
        ("%C3%BC%20%3F%23%7C%5E+", "ü ?#|^+"),
        ("100%25", "100%"),
    ] {
        for gateway in [std::convert::identity, HttpRequest::rest_api, HttpRequest::function_url] {
            let request = gateway(HttpRequest::get(format!("/users/{encoded}?q=a%20b%26%2B")));
            assert_eq!(answer(json!(request)), json!([name, { "q": "a b&+" }]), "{request:?}");
        }
    }
}

#[test]
fn the_stage_and_the_base_path_are_not_part_of_a_route() {
    let staged = |target| {
        let mut event = json!(HttpRequest::get(target));
        event["requestContext"]["stage"] = "prod".into();
        event
    };
    let mut based = json!(HttpRequest::get("/v1/users/ann").rest_api());
    (based["resource"], based["pathParameters"]) = (json!("/{proxy+}"), json!({ "proxy": "users/ann" }));
    let mut format_1 = json!(HttpRequest::get("/prod/users/ann").rest_api());
    format_1["version"] = "1.0".into();
    let like_stage = json!(HttpRequest::get("/prod/ann").rest_api());
    for event in
        [staged("/prod/users/ann"), staged("/users/ann"), staged("/prod/prod/ann"), based, format_1, like_stage]
    {
        assert_eq!(answer(event.clone()), json!(["ann", {}]), "{event}");
    }
    assert_eq!(answer(staged("/prod")), 0);
}

#[test]
fn the_name_of_the_default_stage_stays_in_the_path_that_the_gateway_has_matched() {
    for path in ["/$default/admin", "/$default/", "/$default"] {
        let format_2 = [HttpRequest::get(path), HttpRequest::get(path).function_url()].map(|request| json!(request));
        let format_1 = ["$default", "/{proxy+}"].map(|resource| {
            let mut event = json!(HttpRequest::get(path).rest_api());
            (event["version"], event["requestContext"]["stage"]) = (json!("1.0"), json!("$default"));
            (event["resource"], event["pathParameters"]) = (json!(resource), json!({ "proxy": path[1..] }));
            event
        });
        for event in format_1.into_iter().chain(format_2) {
            let protected = Router::new().route("/admin", get("secret")).route("/", get("secret"));
            with_routes(protected.fallback(async |uri: Uri| uri.path().to_owned()))
                .when_invoked(event.clone())
                .then_returned(|response| assert_eq!(response.as_ref().unwrap()["body"], path, "{event}"));
        }
    }
}

#[test]
fn format_1_keeps_a_segment_of_the_client_that_equals_the_stage() {
    let own_domain = "a.execute-api.eu-central-1.amazonaws.com";
    for (domain, called) in [("api.shop.test", "/prod/admin"), (own_domain, "/prod/prod/admin")] {
        for resource in ["/{proxy+}", "$default"] {
            let mut event = json!(HttpRequest::get("/prod/admin").rest_api());
            (event["version"], event["resource"]) = (json!("1.0"), json!(resource));
            event["pathParameters"] = json!({ "proxy": "prod/admin" });
            (event["requestContext"]["domainName"], event["requestContext"]["path"]) = (json!(domain), json!(called));
            with_routes(Router::new().route("/admin", get("secret")))
                .when_invoked(&event)
                .then_returned(|response| assert_eq!(response.as_ref().unwrap()["statusCode"], 404, "{event}"));
        }
    }
}

#[test]
fn events_that_emulators_and_people_write_are_understood() {
    let mut loose = json!(HttpRequest::get("/users/x?q=a b"));
    (loose["rawPath"], loose["pathParameters"]) = (json!("/users/a%40b"), json!({ "name": "a@b" }));
    assert_eq!(answer(loose), json!(["a@b", { "q": "a b" }]));
    assert_eq!(answer(json!({ "httpMethod": "GET", "path": "/users/ann" })), json!(["ann", {}]));
}

#[test]
fn another_event_than_a_request_fails_the_invocation() {
    for event in
        [json!(null), json!({ "Records": [] }), json!({ "httpMethod": "GET", "requestContext": { "elb": {} } })]
    {
        echo().when_invoked(event).then_returned(|result| {
            assert!(result.as_ref().unwrap_err().to_string().contains("not a request from API Gateway"));
        });
    }
}

#[test]
#[should_panic(expected = "contains '#'")]
fn a_router_with_an_invalid_name_does_not_start() {
    given().producer_function(|env| env.router("a#b", Router::new()));
}

#[test]
#[should_panic(expected = "cannot invoke the loop of env.serve")]
fn the_kit_says_that_it_cannot_invoke_a_loop() {
    Given::new().producer_function(|env| env.serve(async { Ok(()) }));
}

#[test]
fn a_base_path_is_removed_from_the_root_from_a_path_with_a_last_slash_and_for_an_http_api() {
    let path_of = |path: &str, resource: &str, proxy: &str, changes: Value| {
        let mut event = json!(HttpRequest::get(path).rest_api());
        (event["resource"], event["pathParameters"]) = (json!(resource), json!({ "proxy": proxy }));
        event["requestContext"]["domainName"] = changes.get("domain").unwrap_or(&json!("api.example.test")).clone();
        changes.get("version").into_iter().for_each(|version| event["version"] = version.clone());
        let api = with_routes(Router::new().fallback(async |uri: Uri| uri.path().to_owned()));
        let mut body = Value::Null;
        api.when_invoked(event).then_returned(|response| body = response.as_ref().unwrap()["body"].clone());
        body
    };
    let (rest, http) = (json!({}), json!({ "version": "1.0" }));
    let own_domain = json!({ "version": "1.0", "domain": "a.execute-api.eu-central-1.amazonaws.com" });
    for (path, resource, proxy, changes, expected) in [
        ("/v1", "/", "", &rest, "/"),
        ("/shop/v1/", "/", "", &rest, "/"),
        ("/users", "/", "", &json!({ "domain": "a.execute-api.eu-central-1.amazonaws.com" }), "/users"),
        ("/v1/users/ann/", "/{proxy+}", "users/ann", &rest, "/users/ann/"),
        ("/v1/users/a%40b", "/users/{proxy}", "a%40b", &rest, "/users/a%40b"),
        ("/users/users", "/{proxy+}", "users/users", &rest, "/users/users"),
        ("/v1/users/100%", "/{proxy+}", "users/100%", &http, "/users/100%25"),
        ("/prod/users", "$default", "", &own_domain, "/users"),
        ("/prod/users", "/{proxy+}", "users", &own_domain, "/users"),
    ] {
        assert_eq!(path_of(path, resource, proxy, changes.clone()), expected, "{path} of {resource}");
    }
}

#[test]
fn a_route_gets_every_value_of_a_repeated_header() {
    let tags = async |headers: HeaderMap| {
        Vec::from_iter(headers.get_all("tag").iter().map(|value| value.to_str().unwrap())).join(",")
    };
    for gateway in [std::convert::identity, HttpRequest::rest_api, HttpRequest::function_url] {
        let request = gateway(HttpRequest::get("/").header("tag", "a").header("tag", "b"));
        assert_eq!(with_routes(Router::new().fallback(tags)).when_requested(request).body(), "a,b");
    }
}

#[test]
fn cookies_and_headers_need_not_be_ascii() {
    let echo = async |headers: HeaderMap| {
        Json(["cookie", "title"].map(|name| Some(String::from_utf8_lossy(headers.get(name)?.as_bytes()).into_owned())))
    };
    let request = || HttpRequest::get("/").header("title", "Zoë");
    let format_1 = json!(request().header("cookie", "session=abc; city=Köln").rest_api());
    let format_2 = [request(), request().function_url()].map(|request| {
        let mut event = json!(request);
        event["cookies"] = json!(["session=abc", "city=Köln"]);
        event
    });
    for event in format_2.into_iter().chain([format_1]) {
        with_routes(Router::new().fallback(echo)).when_invoked(event).then_returned(|response| {
            assert_eq!(response.as_ref().unwrap()["body"], r#"["session=abc; city=Köln","Zoë"]"#);
        });
    }
}

#[test]
fn claims_need_not_be_strings() {
    let mut event = json!(HttpRequest::get("/users/ann").user("ann"));
    event["requestContext"]["authorizer"]["jwt"]["claims"]["exp"] = 1_900_000_000.into();
    assert_eq!(answer(event), json!(["ann", {}]));
}

#[test]
fn a_body_that_is_not_base64_is_named() {
    let mut event = json!(HttpRequest::post("/", json!({})));
    event["isBase64Encoded"] = true.into();
    echo()
        .when_invoked(event)
        .then_returned(|result| assert!(result.as_ref().unwrap_err().to_string().contains("not base64")));
}
