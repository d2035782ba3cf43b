//! A request with a key needs a few times its size, whatever its body is.

use axum::Router;
use axum::body::Bytes;
use axum::extract::DefaultBodyLimit;
use axum::routing::post;
use oncebox::prelude::*;
use oncebox_testing::{Given, HttpRequest};
use serde_json::json;

const JSON: &str = "application/json";

fn body_size() -> usize {
    oncebox_tests::case(1_000_000, 5_000_000)
}

fn uploads(env: &Env) -> impl Function {
    let upload = async |commit: Commit, body: Bytes| {
        commit.run(async |_| Ok((Transaction::new(), body.len().to_string()))).await
    };
    env.router("uploads", Router::new().route("/", post(upload)).layer(DefaultBodyLimit::disable()))
}

/// Checks the most bytes that are in use at a time, including the Lambda event.
#[track_caller]
fn assert_lean(path: &str, content_type: &str, body: String, status: u16) {
    let size = body.len();
    assert!(size.abs_diff(body_size()) < body_size() / 10, "{size}");
    let event = json!(HttpRequest::new("POST", path).key("k").body(content_type, body)).to_string();

    let api = Given::new().producer_function(uploads);
    let memory = allocation_counter::measure(|| {
        let api = api.when_called(async |invoke| invoke(&event).await.unwrap());
        assert_eq!(api.kit().memory().items("inbox").len(), 1);
        api.then_returned(|response| assert_eq!(response["statusCode"], status));
    });
    let times = (memory.bytes_max + event.len() as u64) as f64 / size as f64;
    println!("{times:.1} times the size of the body");
    assert!(times <= 8.0, "{times:.1} times the size of the body");
}

fn repeated(part: &str) -> String {
    part.repeat(body_size() / part.len())
}

#[test]
fn one_string() {
    assert_lean("/", JSON, format!(r#"{{"text":"{}"}}"#, repeated("a line of text\\n")), 200);
}

#[test]
fn small_objects() {
    assert_lean("/", JSON, format!(r#"{{"rows":[{}0]}}"#, repeated(r#"{"b":1,"a":{}},"#)), 200);
}

#[test]
fn one_wide_object() {
    let members = String::from_iter((0..body_size() / 10).rev().map(|number| format!(r#""{number:05x}":0,"#)));
    assert_lean("/", JSON, format!(r#"{{{members}"":0}}"#), 200);
}

#[test]
fn deep_nesting() {
    let depth = body_size() / r#"{"a":}"#.len();
    assert_lean("/", JSON, format!("{}0{}", r#"{"a":"#.repeat(depth), "}".repeat(depth)), 200);
}

#[test]
fn numbers_that_grow_when_they_are_written() {
    assert_lean("/", JSON, format!(r#"{{"rows":[{}0]}}"#, repeated("1e15,")), 200);
}

#[test]
fn passwords() {
    assert_lean("/", JSON, format!("[{}0]", repeated(r#"{"password":"x"},"#)), 200);
}

#[test]
fn a_form_and_a_multipart_body_with_a_password() {
    assert_lean("/", "application/x-www-form-urlencoded", format!("password=x{}", repeated("&a")), 200);
    let head = "--x\nContent-Disposition: form-data; name=password\n\nx\n--x\n\n";
    assert_lean("/", "multipart/form-data; boundary=x", format!("{head}{}", repeated("abc\n")), 200);
}

#[test]
fn a_missing_route() {
    assert_lean("/missing", JSON, format!("[{}0]", repeated(r#"{"sku":"a","quantity":2},"#)), 404);
}
