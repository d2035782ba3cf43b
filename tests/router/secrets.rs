//! The inbox has no secret of a response, and no hash of a request's password.

use std::panic::catch_unwind;
use std::time::Duration;

use axum::body::Bytes;
use axum::extract::Request;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use axum::{Json, Router};
use fastrand::Rng;
use oncebox::inbox::IdempotentRequest;
use oncebox::prelude::*;
use oncebox_testing::{Fault, Given, HttpRequest};
use oncebox_tests::Capture;
use serde_json::{Value, json};

use crate::shop::{Api, Order, assert_replay, given, last, order, then_problem, with_routes};

const WARNING: &str = "response-not-stored";

type Answer = fn() -> Response;
type Choice = fn(Commit) -> Commit;

const GUESS: Choice = |commit| commit;

fn event() -> Transaction {
    Transaction::new().emit(Order { id: "o".into(), quantity: 1 })
}

fn answering(given: Given, answer: impl Fn() -> Response + Copy + Send + Sync + 'static, choice: Choice) -> Api<()> {
    let route = move |commit: Commit| async move { choice(commit).run(async |_| Ok((event(), answer()))).await };
    given.producer_function(|env| env.router("shop", Router::new().fallback(route)))
}

fn inbox<R>(api: &Api<R>) -> String {
    format!("{:?}", api.kit().memory().items("inbox"))
}

fn has_secret(response: &oncebox::http::Response) -> bool {
    format!("{:?} {}", Vec::from_iter(response.headers()), String::from_utf8_lossy(response.body())).contains("S3CRET")
}

const SECRETS: [Answer; 22] = [
    || [("set-cookie", "id=S3CRET==; HttpOnly")].into_response(),
    || [("x-auth-token", "S3CRET")].into_response(),
    || [("x-session-id", "S3CRET")].into_response(),
    || [("authorization", "Bearer S3CRET")].into_response(),
    || [("location", "/home?from=login&token=S3CRET")].into_response(),
    || [("location", "https://app.test/#access_token=S3CRET")].into_response(),
    || [("link", "<https://app.test/?api_key=S3CRET>; rel=next")].into_response(),
    || Json(json!({ "access_token": "S3CRET" })).into_response(),
    || Json(json!({ "access_token": { "value": "S3CRET", "expires_in": 3600 } })).into_response(),
    || Json(json!({ "access_token": ["S3CRET"] })).into_response(),
    || Json(json!({ "api_keys": ["S3CRET"] })).into_response(),
    || Json(json!([{ "apiKey": null }, { "keys": [{ "apiKey": "S3CRET" }] }])).into_response(),
    || Json(json!({ "url": "https://files.test/a.pdf?X-Amz-Expires=900&X-Amz-Signature=S3CRET" })).into_response(),
    || Json(json!({ "url": "/login?next=%2Freset%3Ftoken%3DS3CRET" })).into_response(),
    || Json(json!({ "url": "postgres://ann:S3CRET@db.test/shop" })).into_response(),
    || Json(json!({ "packed": json!({ "token": "S3CRET" }).to_string() })).into_response(),
    || "{ \"pass\\u0077ord\" :\n \"S3CRET\" }".into_response(),
    || r#"{"url":"/reset?user\u003d1\u0026token\u003dS3CRET"}"#.into_response(),
    || "access_token=S3CRET&token_type=bearer".into_response(),
    || r#"<a href="/reset?user=1&amp;token=S3CRET">Reset</a>"#.into_response(),
    || r#"<input type="hidden" name="id_token" value="S3CRET">"#.into_response(),
    || b"\xff\n/reset?token=S3CRET".into_response(),
];

#[test]
fn a_response_with_a_secret_is_sent_but_not_stored() {
    let (log, _guard) = Capture::start("trace");
    for (case, secret) in SECRETS.into_iter().enumerate() {
        let api = answering(given(), secret, GUESS).with_fault(Fault::ResponseLost);
        let (api, first) = last(api.when_requested(order("k")).then_status(200));
        assert!(has_secret(&first) && !inbox(&api).contains("S3CRET"), "case {case}");

        let api = then_problem(api.when_requested(order("k")), 409, WARNING).then_nothing_written();
        assert_eq!((&api.body()["first_status"], api.kit().mistakes()), (&json!(200), vec![WARNING]));
    }
    let log = log.text();
    assert!(log.contains(".never_store_response()") && log.contains(".always_store_response()"), "{log}");
    assert!(!log.contains("S3CRET") && !log.contains("Mistakes"), "{log}");
}

#[test]
fn a_route_can_confirm_the_secret_or_store_the_response_and_must_do_so_in_a_strict_test() {
    let in_path = || (StatusCode::CREATED, [("location", "/invitations/S3CRET")]).into_response();
    let api = answering(given().strict(), in_path, Commit::never_store_response).when_requested(order("k"));
    let api = then_problem(api.then_status(201).when_requested(order("k")), 409, WARNING).then_nothing_written();
    assert!(api.body()["first_status"] == 201 && !inbox(&api).contains("S3CRET"));

    let coin = || Json(json!({ "token": "USDC" })).into_response();
    let (api, first) =
        last(answering(given().strict(), coin, Commit::always_store_response).when_requested(order("k")));
    api.when_requested(order("k")).then_returned(|again| assert_replay(again, &first));

    let guessed = catch_unwind(|| drop(answering(given().strict(), coin, GUESS).when_requested(order("k"))));
    assert!(guessed.unwrap_err().downcast::<String>().unwrap().contains("mistake response-not-stored"));
}

#[test]
fn the_repeat_learns_only_the_path_of_the_location() {
    for (location, path) in [
        ("/users/7", Some("/users/7")),
        ("https://ann:S3CRET@app.test/users/7?code=S3CRET#S3CRET", Some("/users/7")),
        ("//S3CRET@app.test/users/7;jsessionid=S3CRET", Some("/users/7")),
        ("/go//to?next=https://S3CRET@app.test/", Some("/go//to")),
        ("https://S3CRET@app.test", None),
        ("app:token=S3CRET", None),
    ] {
        let answer = move || [("location", location), ("set-cookie", "id=S3CRET")].into_response();
        let api = answering(given(), answer, GUESS).when_requested(order("k")).when_requested(order("k"));
        assert_eq!(api.body()["location"].as_str(), path, "{location}");
        assert!(!inbox(&api).contains("S3CRET"), "{location}");
    }
}

#[test]
fn a_sign_up_sets_its_cookie_at_the_first_attempt_and_no_repeat_commits() {
    let with_password = || order("k").json(json!({ "password": "hunter2" }));
    for (first, repeat, problem) in [
        (order("k"), order("k"), WARNING),
        (order("k"), order("k").header("cookie", "id=S3CRET=="), "other-credentials"),
        (with_password(), with_password(), "other-credentials"),
    ] {
        let api = answering(given().strict(), SECRETS[0], Commit::never_store_response).when_requested(first);
        let api = api.then_status(200).then_returned(|response| assert!(has_secret(response)));
        then_problem(api.when_requested(repeat), 409, problem).then_nothing_written();
    }
}

/// Answers with `first` while there is no order, and then with `later` and an empty transaction.
fn shop_with_one_order(first: Answer, later: Answer) -> Api<()> {
    with_routes(Router::new().fallback(move |commit: Commit| async move {
        let orders = Table::new("orders", ["id"]);
        let buy = async |reads: Reads| match reads.get_item::<Order>(&orders, "o").await? {
            None => Ok((Transaction::new().apply(orders.insert(Order { id: "o".into(), quantity: 1 })), first())),
            Some(_) => Ok((Transaction::new(), later())),
        };
        commit.run(buy).await
    }))
}

#[test]
fn a_repeat_that_now_decides_on_a_secret_gets_its_first_response() {
    let sold_out = || (StatusCode::GONE, Json(json!({ "waiting_list_token": "S3CRET" }))).into_response();
    let (api, first) = last(shop_with_one_order(|| "bought".into_response(), sold_out).when_requested(order("k")));
    let api = api.when_requested(order("k")).then_returned(|again| assert_replay(again, &first));
    assert!(api.kit().mistakes().is_empty());

    let api = api.when_requested(order("late")).then_status(410).then_returned(|own| assert!(has_secret(own)));
    let api = then_problem(api.when_requested(order("late")), 409, WARNING);
    assert!(api.body()["first_status"] == 410 && !inbox(&api).contains("S3CRET"));
}

#[test]
fn a_secret_changes_nothing_about_a_refused_login_or_a_status_that_is_not_final() {
    let login = || (StatusCode::UNAUTHORIZED, [("set-cookie", "challenge=S3CRET")]).into_response();
    let busy = || (StatusCode::TOO_MANY_REQUESTS, [("set-cookie", "queue=S3CRET")]).into_response();
    for (later, keys, status) in [(login as Answer, ["k", "other", "other"], 401), (busy, ["other"; 3], 429)] {
        let mut api = shop_with_one_order(SECRETS[0], later).when_requested(order("k"));
        for key in keys {
            api = api.when_requested(order(key)).then_status(status).then_returned(|own| assert!(has_secret(own)));
        }
        assert!(!inbox(&api).contains("S3CRET"));
    }
}

#[test]
fn a_response_that_only_resembles_a_secret_is_replayed() {
    let harmless = || {
        let body = json!({
            "password_changed_at": "today", "has_password": true, "access_token": "", "page_token": "p-2",
            "note": "\"password\": \"x\"", "fields": ["password", "token"], "max_tokens": 100, "api_keys": [],
            "next": "https://ann@app.test:8443/?include_token=true&nextPageToken=2&token=", "image": "/9j+jwt==",
        });
        let headers =
            [("set-cookie", "token=; Max-Age=0"), ("idempotency-key", "k"), ("location", "/token=1?page_token=2")];
        (headers, Json(body)).into_response()
    };
    let (api, first) = last(answering(given().strict(), harmless, GUESS).when_requested(order("k")));
    api.when_requested(order("k")).then_returned(|again| assert_replay(again, &first));
}

#[test]
fn a_producer_s_response_with_a_secret_is_returned_once() {
    const TOKEN: &str = r#"{"refresh_token": "S3CRET"}"#;
    let new = || IdempotentRequest::new("api", "ann", &"k".parse().unwrap(), "");
    for (request, response, is_stored, warnings) in [
        (new(), TOKEN, false, 1),
        (new().never_store_response(), "S3CRET", false, 0),
        (new().always_store_response(), TOKEN, true, 0),
    ] {
        let scenario = given().producer(|kit| kit.outbox()).when_called(async |outbox| {
            let run = async |outbox: &Outbox| {
                outbox.run_idempotent(request.clone(), async |_| Ok::<_, CommitError>((event(), response))).await
            };
            assert_eq!(run(outbox).await.unwrap(), response);
            let commit = outbox.commit(event().idempotent(request.clone().response(response))).await;
            match (run(outbox).await, commit) {
                (Ok(again), Err(CommitError::AlreadyCommitted { .. })) => assert!(is_stored && again == response),
                (Err(CommitError::ResponseNotStored), Err(CommitError::ResponseNotStored)) => assert!(!is_stored),
                other => panic!("{other:?}"),
            }

            let backup = "2027-01-15T07:00:00Z".parse().unwrap();
            let restored = outbox.clone().restore_span(backup, backup + Duration::from_secs(7200));
            assert!(matches!(run(&restored).await, Err(CommitError::RequestLost)));
        });
        let memory = scenario.kit().memory();
        assert_eq!(format!("{:?}", memory.items("inbox")).contains("S3CRET"), is_stored);
        assert_eq!((memory.items("outbox").len(), scenario.kit().mistakes().len()), (1, warnings));
    }
}

/// A name for each entry of the library's lists of secrets, passwords and credentials.
fn secret_names() -> Vec<String> {
    let plain = "password passwd passphrase passcode pwd secret jwt x-auth x-authorization token access-token pin pass \
                 authorization proxy-authorization cookie x-session-id x-auth-user x-jwt-assertion x-csrf-token x-xsrf-token \
                 postman-token x-aws-waf-token x-amz-security-token";
    let keys = "access api app application auth encryption functions master private secret signing subscription";
    let roles = "again check confirm confirmation confirmed current new old repeat retype verify";
    let keys = keys.split(' ').map(|kind| format!("{kind}-key"));
    let roles = roles.split(' ').flat_map(|role| [format!("password-{role}"), format!("{role}-pin")]);
    plain.split(' ').map(String::from).chain(keys).chain(roles).collect()
}

/// Returns a request with a secret under `name`, in the place with this number.
fn request_with(rng: &mut Rng, name: &str, place: usize) -> HttpRequest {
    let spelled = if rng.bool() { name.to_ascii_uppercase() } else { name.to_owned() };
    let secret = format!("S3CRET{}", rng.u32(..));
    let value = [json!(secret), json!([secret]), json!({ "value": secret })][rng.usize(..3)].clone();
    let post = HttpRequest::new("POST", "/");
    let request = match place {
        0 => post.json(json!({ "sku": "a", "metadata": { &spelled: value } })),
        1 => post.json(json!([{ "link": format!("https://app.test/a?b=1&{spelled}={secret}") }])),
        2 => post.body("application/x-www-form-urlencoded", format!("sku=a&{spelled}={secret}")),
        3 => post.body(
            "multipart/form-data; boundary=x",
            format!("--x\r\nContent-Disposition: form-data; name=\"{spelled}\"\r\n\r\n{secret}\r\n--x--"),
        ),
        4 => post.header(name, secret),
        5 => post.header("cookie", format!("theme=dark; {spelled}={secret}")),
        _ => HttpRequest::new("POST", format!("/?sku=a&{spelled}={secret}")),
    };
    let request = if rng.bool() { request.user("ann") } else { request };
    [HttpRequest::rest_api, HttpRequest::function_url, |request| request][rng.usize(..3)](request.key("k"))
}

/// Returns the request, either in the same parts of the response or as JSON.
async fn echo(commit: Commit, request: Request, is_json: bool) -> Response {
    let (parts, body) = request.into_parts();
    let body = axum::body::to_bytes(body, usize::MAX).await.unwrap();
    let answer = || {
        if !is_json {
            return (parts.headers.clone(), [("location", parts.uri.to_string())], body.clone()).into_response();
        }
        let headers = Value::from_iter(parts.headers.iter().map(|(name, value)| (name.as_str(), value.to_str().ok())));
        Json(json!({ "headers": headers, "url": parts.uri.to_string(), "body": str::from_utf8(&body).ok() }))
            .into_response()
    };
    commit.run(async |_| Ok((event(), answer()))).await
}

#[test]
fn slow_no_client_can_stop_a_route_that_returns_its_input_or_make_it_store_a_secret() {
    let (log, _guard) = Capture::start("trace");
    let rng = &mut Rng::with_seed(1);
    for (name, place) in secret_names().iter().flat_map(|name| (0..7).map(move |place| (name, place))) {
        let (request, is_json) = (request_with(rng, name, place), rng.bool());
        let route = move |commit, request| echo(commit, request, is_json);
        let api = with_routes(Router::new().fallback(route)).when_requested(request.clone()).then_status(200);
        let api = api.then_returned(|first| assert!(has_secret(first), "{request:?}"));

        let api = api.when_requested(request.clone()).then_status(409).then_nothing_written();
        assert!(!inbox(&api).contains("S3CRET"), "{request:?}");
        assert_eq!((api.kit().memory().items("outbox").len(), api.kit().mistakes()), (1, vec![WARNING]));
    }
    let log = log.text();
    assert!(!["S3CRET", "Mistakes", "ERROR"].iter().any(|word| log.contains(word)), "{log}");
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
    let (log, _guard) = Capture::start("warn");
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
    assert!(log.text().contains("commit.identified_by(…)") && !log.text().contains("commit.caller"), "{}", log.text());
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
