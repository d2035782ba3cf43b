//! The inbox has no secret of a response, and no hash of a request's password.

use axum::body::Bytes;
use axum::response::{IntoResponse, Response};
use axum::{Json, Router};
use oncebox::inbox::IdempotentRequest;
use oncebox::prelude::*;
use oncebox_testing::HttpRequest;
use oncebox_tests::Capture;
use serde_json::{Value, json};

use crate::shop::{Api, Order, assert_replay, given, last, order, then_problem, with_routes};

type Answer = fn() -> Response;

fn event() -> Transaction {
    Transaction::new().emit(Order { id: "o".into(), quantity: 1 })
}

/// Returns a route that answers with `secret`, and adds that to its response inside or outside of the commit.
fn answering(secret: Answer, is_inside: bool) -> Router<Table> {
    Router::new().fallback(move |commit: Commit| async move {
        let stored = if is_inside { secret } else { Response::default };
        let response = commit.key_optional().run(async |_| Ok((event(), stored()))).await;
        if response.status().is_success() && !is_inside { secret() } else { response }
    })
}

const SECRETS: [(&str, Answer); 8] = [
    ("cookie-stored", || [("set-cookie", "id=S3CRET==; HttpOnly")].into_response()),
    ("token-stored", || [("x-auth-token", "S3CRET")].into_response()),
    ("token-stored", || [("authorization", "Bearer S3CRET")].into_response()),
    ("token-stored", || [("location", "/home?from=login&token=S3CRET")].into_response()),
    ("token-stored", || [("location", "https://app.test/#access_token=S3CRET")].into_response()),
    ("token-stored", || Json(json!({ "access_token": "S3CRET" })).into_response()),
    ("token-stored", || Json(json!([{ "apiKey": null }, { "keys": [{ "apiKey": "S3CRET" }] }])).into_response()),
    ("token-stored", || "{ \"pass\\u0077ord\" :\n \"S3CRET\" }".into_response()),
];

#[test]
fn a_response_with_a_secret_is_stopped_until_the_secret_is_added_after_the_commit() {
    let (log, _guard) = Capture::start("trace");
    for (mistake, secret) in SECRETS {
        let deployed = |is_inside| {
            move |env: &'static Env| {
                env.router("shop", answering(secret, is_inside).with_state(Table::new("orders", ["id"])))
            }
        };
        given().system().seeds([0]).run(|run| {
            assert_eq!(run.request(deployed(true), order("k")).status(), 500);
            assert_eq!((run.mistakes(), run.items("inbox").len(), run.events::<Order>().len()), (vec![mistake], 0, 0));

            // The last request is committed, so the mistake does not keep it from its response.
            for is_inside in [false, false, true] {
                assert_eq!(run.request(deployed(is_inside), order("k")).status(), 200);
            }
            assert_eq!(run.events::<Order>().len(), 1);
            assert!(!format!("{:?}", run.items("inbox")).contains("S3CRET"));
        });
    }
    assert!(!log.text().contains("S3CRET"), "{}", log.text());
}

#[test]
fn a_response_that_is_not_stored_or_only_resembles_a_secret_is_committed() {
    for (_, secret) in SECRETS {
        with_routes(answering(secret, true)).when_requested(HttpRequest::post("/", ())).then_status(200);
    }
    let harmless = || {
        let body = json!({
            "password_changed_at": "today", "has_password": true, "access_token": "", "page_token": "p-2",
            "note": "\"password\": \"x\"", "fields": ["password", "token"],
        });
        (
            [("set-cookie", "session=; Max-Age=0"), ("idempotency-key", "k"), ("location", "/token=1?page_token=2")],
            Json(body),
        )
            .into_response()
    };
    let api = with_routes(answering(harmless, true)).when_requested(order("k")).then_status(200);
    assert!(api.kit().mistakes().is_empty());
}

#[test]
fn a_producer_s_response_with_a_secret_is_stopped() {
    let scenario = given().producer(|kit| kit.outbox()).when_called(async |outbox| {
        let request = IdempotentRequest::new("api", "ann", &"k".parse().unwrap(), "");
        outbox.commit(event().idempotent(request.response(r#"{"refresh_token": "S3CRET"}"#))).await
    });
    assert_eq!(scenario.kit().mistakes(), ["token-stored"]);
    scenario.then_returned(|result| assert!(matches!(result, Err(CommitError::Stopped(_))))).then_nothing_written();
}

fn sign_ups() -> Api<()> {
    with_routes(
        Router::new().fallback(async |commit: Commit, _: Bytes| commit.run(async |_| Ok((event(), "welcome"))).await),
    )
}

/// Returns a sign-up in each form that a client can give it.
fn forms(name: &str, password: &str) -> [HttpRequest; 7] {
    let post = || HttpRequest::new("POST", "/users").key("k");
    let part = |name, value| format!("--x\r\nContent-Disposition: form-data; name=\"{name}\"\r\n\r\n{value}\r\n");
    let in_query = || HttpRequest::new("POST", format!("/users?password={password}&name={name}")).key("k");
    [
        post().json(json!({ "password": password, "passwordConfirmation": password, "user": name })),
        post().json(json!([{ "password": { "new_password": password, "old": password }, "user": name }])),
        post().body("application/x-www-form-urlencoded", json!({ "pin": password.len(), "user": name }).to_string()),
        post().body("application/x-www-form-urlencoded", format!("user%5Bpassword%5D={password}&name={name}")),
        post().body("multipart/form-data; boundary=x", part("password", password) + &part("name", name) + "--x--"),
        in_query(),
        in_query().rest_api(),
    ]
}

#[test]
fn a_row_does_not_depend_on_a_password() {
    let row = |request| sign_ups().when_requested(request).then_status(200).kit().memory().values::<Value>("inbox");
    for (one, other) in forms("ann", "hunter2").into_iter().zip(forms("ann", "let-me-in")) {
        assert_eq!(row(one), row(other));
    }
}

#[test]
fn the_repeat_of_a_request_with_a_password_commits_nothing_and_gets_no_response() {
    let callers: [fn(HttpRequest) -> HttpRequest; 2] = [|request| request, |request| request.user("ann")];
    for (caller, form) in callers.into_iter().flat_map(|caller| (0..7).map(move |form| (caller, form))) {
        let request = |name, password| caller(forms(name, password)[form].clone());
        let mut api = sign_ups().when_requested(request("ann", "hunter2")).then_status(200);
        for password in ["hunter2", "let-me-in"] {
            api = then_problem(api.when_requested(request("ann", password)), 409, "other-credentials");
        }
        let api = then_problem(api.when_requested(request("bob", "hunter2")), 422, "idempotency-key-reused");
        assert_eq!(api.kit().memory().items("outbox").len(), 1);
    }
}

#[test]
fn a_route_can_choose_to_replay_a_request_with_a_password() {
    let route = async |commit: Commit| commit.identified_by("ann").run(async |_| Ok((event(), "welcome"))).await;
    let request = |password| order("k").json(json!({ "password": password }));
    let (api, first) = last(with_routes(Router::new().fallback(route)).when_requested(request("hunter2")));
    api.when_requested(request("let-me-in")).then_returned(|again| assert_replay(again, &first));
}

#[test]
fn a_field_that_only_resembles_a_password_is_compared_and_replayed() {
    let request = |day| order("k").json(json!({ "password_changed_at": day, "reset_password": true, "password": "" }));
    let (api, first) = last(sign_ups().when_requested(request("monday")));
    let api = api.when_requested(request("monday")).then_returned(|again| assert_replay(again, &first));
    api.when_requested(request("friday")).then_status(422);
}
