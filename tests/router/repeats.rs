//! A request is committed once, and each repetition gets the first response.

use std::time::Duration;

use axum::extract::{Request, State};
use axum::http::StatusCode;
use axum::middleware::{Next, from_fn, map_response};
use axum::response::{AppendHeaders, IntoResponse, Response};
use axum::routing::post;
use axum::{Json, Router};
use oncebox::config::Reader;
use oncebox::dynamodb::{CancelCode, CancelReason};
use oncebox::operations::{EnvParts, Wired};
use oncebox::prelude::*;
use oncebox_testing::{Fault, HttpRequest, MemoryStore, ScriptedTransport, aws_config, database, item, text};
use oncebox_tests::write_only;
use serde_json::{Value, json};

use crate::shop::{Order, assert_replay, given, last, order, place, routes, shop, then_problem, with_routes};

#[test]
fn a_repeated_request_gets_the_first_status_headers_and_body() {
    let api = given().producer_function(shop).when_requested(order("k")).then_status(202);
    let (api, first) = last(api.then_emitted(|order: &Order, _| assert_eq!(order.quantity, 2)));
    assert!(first.header("location").is_some() && first.header("idempotent-replayed").is_none());
    assert_eq!(api.kit().store().calls().len(), 1);
    let respelled = order("\"k\"").body("text/plain", "\u{feff}{ \"quantity\" : 2 }").rest_api();
    let api = api.when_requested(respelled).then_nothing_written().then_returned(|again| assert_replay(again, &first));
    assert_eq!(api.kit().store().calls().len(), 2);
    for other in
        [order("k").json(json!({ "quantity": 3 })), HttpRequest::post("/orders?a=1", json!({ "quantity": 2 })).key("k")]
    {
        let api = given().producer_function(shop).when_requested(order("k"));
        then_problem(api.when_requested(other), 422, "idempotency-key-reused").then_nothing_written();
    }
}

#[test]
fn bytes_and_repeated_headers_are_replayed_as_they_were() {
    let upload = async |commit: Commit, body: axum::body::Bytes| {
        let headers = AppendHeaders([("set-cookie", "a=1"), ("set-cookie", "b=2"), ("link", "<1>"), ("link", "<2>")]);
        commit.always_store_response().run(async |_| Ok((Transaction::new(), (headers, body)))).await
    };
    for gateway in [std::convert::identity, HttpRequest::rest_api] {
        let request = |last: u8| gateway(HttpRequest::new("PUT", "/").key("k").body("image/png", [0xff, 0, last]));
        let api = given().producer_function(|env| env.router("shop", Router::new().fallback(upload)));
        let (api, first) = last(api.when_requested(request(1)));
        assert_eq!(first.body(), [0xff, 0, 1]);
        let values = |name| Vec::from_iter(first.headers().filter(|each| each.0 == name).map(|each| each.1)).join(", ");
        assert_eq!((values("set-cookie"), values("link")), ("a=1, b=2".into(), "<1>, <2>".into()));
        api.when_requested(request(1))
            .then_returned(|again| assert_replay(again, &first))
            .when_requested(request(2))
            .then_status(422);
    }
}

/// Routes that accept a request, or that refuse it at different places.
fn closing_routes(is_closed: bool) -> Router<Table> {
    let commit = async |commit: Commit, id: &str| {
        commit
            .run(async |_| {
                Ok((Transaction::new().apply(Table::new("orders", ["id"]).replace(json!({ "id": id }))), "placed"))
            })
            .await
    };
    let gate = from_fn(move |request: Request, next: Next| async move {
        if is_closed { (StatusCode::GONE, [("retry-after", "9")]).into_response() } else { next.run(request).await }
    });
    Router::new()
        .route(
            "/closure",
            post(async move |commit: Commit| {
                commit
                    .run(
                        async |_| {
                            if is_closed {
                                Err(ApiError::new(410, "closed"))
                            } else {
                                Ok((Transaction::new(), "placed"))
                            }
                        },
                    )
                    .await
            }),
        )
        .route(
            "/handler",
            post(
                async move |own: Commit| {
                    if is_closed { StatusCode::GONE.into_response() } else { commit(own, "o").await }
                },
            ),
        )
        .route(
            "/answered",
            post(
                async move |own: Commit| {
                    if is_closed { "nothing to do".into_response() } else { commit(own, "o").await }
                },
            ),
        )
        .route("/invalid", post(async move |own: Commit| commit(own, if is_closed { "" } else { "o" }).await))
        .route("/earlier", post(async move |own: Commit| commit(own, "o").await).layer(gate))
        .layer(map_response(async |response: Response| ([("access-control-allow-origin", "*")], response)))
}

#[tokio::test(start_paused = true)]
async fn a_repeated_request_gets_the_first_response_after_any_refusal_in_any_inbox_without_a_read() {
    let own = |layout| {
        vec![("INBOX_TABLE", "app"), ("INBOX_PARTITION_KEY", "PK"), ("INBOX_SORT_KEY", "SK"), ("INBOX_LAYOUT", layout)]
    };
    let (plain, old) = (vec![("INBOX_TABLE", "inbox")], vec![("INBOX_TABLE", "old")]);
    let replacing = vec![("INBOX_TABLE", "inbox"), ("FORMAT_1_INBOX_TABLE", "old")];
    let deployments = [
        (plain.clone(), plain),
        (old.clone(), old.clone()),
        (old, replacing),
        (own("plain"), own("prefixed")),
        (own("prefixed"), own("spread")),
        (own("spread"), own("both")),
        (own("spread"), own("spread")),
    ];
    for (before, after) in deployments {
        for path in ["/closure", "/handler", "/answered", "/invalid", "/earlier"] {
            let store =
                MemoryStore::new().table("orders", ["id"]).table("app", ["PK", "SK"]).table("old", ["pk", "sk"]);
            let database = database(write_only(store.clone()));
            let send = async |settings: &[(&'static str, &'static str)], is_closed: bool, key: &str| {
                let settings = [
                    settings,
                    &[("OUTBOX_TABLE", "outbox"), ("ROUTES", r#"{"*": ["arn:aws:sns:eu-central-1:000000000000:a"]}"#)],
                ]
                .concat();
                let reader =
                    Reader::new(move |name| settings.iter().find(|each| each.0 == name).map(|each| each.1.to_owned()));
                let parts = EnvParts::new(reader, database.clone(), aws_config(ScriptedTransport::default()));
                let routes = closing_routes(is_closed).with_state(Table::new("orders", ["id"]));
                let Wired::Producer(invoke) = parts.wire(|env| env.router("shop", routes)).await.unwrap() else {
                    panic!()
                };
                invoke(&json!(HttpRequest::post(path, ()).key(key)).to_string()).await.unwrap()
            };
            let mut first = send(&before, false, "k").await;
            assert_eq!(first["body"], "placed");
            let commits =
                |table| store.items(table).iter().filter(|row| !row.contains_key("oncebox_refused_at")).count();
            let rows = || ["inbox", "app", "old"].map(commits);
            let written = rows();
            first["headers"]["idempotent-replayed"] = "true".into();
            assert_eq!(send(&after, true, "k").await, first, "{path} with {after:?}");
            let other = send(&after, true, "other").await;
            assert!(
                other["body"] != "placed" && other["statusCode"].as_u64() < Some(500),
                "{path} with {after:?}: {other}"
            );
            assert_eq!(rows(), written);
        }
    }
}

#[test]
fn a_refusal_is_not_final_while_the_inbox_cannot_be_asked() {
    for fault in [Fault::Throttled, Fault::cancelled([CancelCode::ThrottlingError])] {
        let api = given().producer_function(shop).with_constant_fault(fault);
        then_problem(api.when_requested(order("k").json(json!({}))), 503, "unavailable")
            .then_returned(|response| assert_eq!(response.header("retry-after"), Some("1")));
    }
}

#[test]
fn other_routes_send_nothing_to_dynamodb() {
    let routes = Router::new().route("/", post("ok").get(StatusCode::NOT_FOUND).put(StatusCode::BAD_REQUEST));
    let api = with_routes(routes).when_requested(HttpRequest::post("/", ()).key("k")).then_status(200);
    let api = api
        .when_requested(HttpRequest::get("/").key("k"))
        .when_requested(HttpRequest::new("PUT", "/"))
        .then_status(400);
    assert!(api.kit().store().calls().is_empty());
}

#[test]
fn the_key_is_required_unless_the_route_makes_it_optional() {
    let keyless = || HttpRequest::post("/orders", json!({ "quantity": 2 }));
    for request in [keyless(), order("a b"), order("a").header("idempotency-key", "b")] {
        then_problem(with_routes(routes()).when_requested(request), 400, "invalid-idempotency-key")
            .then_nothing_written();
    }
    let optional = async |commit: Commit, orders, new| place(commit.key_optional(), orders, new).await;
    let mut api = with_routes(Router::new().route("/orders", post(optional))).when_requested(keyless());
    for request in [keyless(), order("k"), order("k")] {
        api = api.when_requested(request).then_status(202);
    }
    assert_eq!(["orders", "inbox"].map(|table| api.kit().memory().items(table).len()), [3, 1]);
    let api = api.with_constant_fault(Fault::RequestLost);
    let api = then_problem(api.when_requested(keyless()), 504, "outcome-unknown");
    then_problem(api.when_requested(order("k-2")), 503, "unavailable");
}

#[test]
fn a_request_that_can_never_succeed_gets_no_server_error() {
    let echo = async |commit: Commit, State(orders): State<Table>, Json(item): Json<Value>| {
        let copies = item["copies"].as_u64().unwrap_or_default() as usize;
        commit.run(async |_| Ok((Transaction::new().apply(orders.insert(&item)), "x".repeat(copies)))).await
    };
    let api = || with_routes(routes().route("/", post(echo)));
    let post = |item: Value| api().when_requested(HttpRequest::post("/", item).key("k"));
    post(json!({ "id": "a", "copies": 250_000 })).then_status(200);
    for item in [
        json!({ "id": "" }),
        json!({ "id": "x".repeat(2049) }),
        json!({ "id": "a", "note": "x".repeat(500_000) }),
        json!({ "id": "a", "copies": 256 * 1024 }),
        json!({ "id": "a", "copies": 1_000_000 }),
    ] {
        then_problem(post(item), 422, "not-storable").then_nothing_written();
    }
    let again = post(json!({ "id": "a" })).when_requested(HttpRequest::post("/", json!({ "id": "a" })).key("k-2"));
    then_problem(again, 409, "condition-failed");
    then_problem(api().when_requested(HttpRequest::get(format!("/orders/{}", "x".repeat(2049)))), 400, "invalid-value");
    for (content_type, body, cause) in [
        ("application/json", &b""[..], "it is empty"),
        ("application/x-www-form-urlencoded", b"quantity=2", "it is a form"),
        ("application/json", b"{", "it is not JSON"),
        ("application/json", b"\xff", "it is not UTF-8"),
        ("application/json", br#"{"quantity": 2.5}"#, "quantity: invalid type"),
    ] {
        let api = then_problem(api().when_requested(order("k").body(content_type, body)), 400, "invalid-body");
        assert!(api.body()["detail"].as_str().unwrap().contains(cause), "{}", api.body());
    }
    api().when_requested(order("k").body("text/plain", r#"{"quantity": 2.0}"#)).then_status(202);
}

#[test]
fn a_mistake_of_the_deployment_or_the_code_is_a_server_error() {
    let routed = given().setting("ROUTES", r#"{"Cart": ["arn:aws:sns:eu-central-1:000000000000:a"]}"#);
    then_problem(routed.producer_function(shop).when_requested(order("k")), 500, "failed");
    let wrong_key = async |commit: Commit| {
        commit
            .run(async |_| {
                Ok((Transaction::new().apply(Table::new("orders", ["pk"]).item("o").set("n", 1).or_create()), ()))
            })
            .await
    };
    then_problem(with_routes(Router::new().fallback(wrong_key)).when_requested(order("k")), 500, "failed");
    let twice = async |commit: Commit| {
        commit.run(async |_| Ok((Transaction::new(), ()))).await;
        commit.run(async |_| Ok((Transaction::new().emit(Order { id: "o".into(), quantity: 1 }), ()))).await
    };
    then_problem(with_routes(Router::new().fallback(twice)).when_requested(order("k")), 500, "failed")
        .then_nothing_emitted();
}

#[test]
fn a_client_is_told_to_give_up_only_if_no_repair_can_help() {
    for (message, status, kind) in [
        ("One or more parameter values were invalid: Missing the key id in the item", 500, "failed"),
        ("The provided key element does not match the schema", 500, "failed"),
        ("Item size to update has exceeded the maximum allowed size", 422, "not-storable"),
    ] {
        let mut reasons = vec![CancelReason::new(CancelCode::None); 3];
        reasons[0] =
            CancelReason { code: CancelCode::ValidationError, item: Some(item([("oncebox:message", text(message))])) };
        let api = given().producer_function(shop).with_fault(Fault::Cancelled(reasons));
        then_problem(api.when_requested(order("k")), status, kind);
    }
}

#[test]
fn a_committed_request_whose_row_is_unreadable_is_not_called_unstorable() {
    let api = given().producer_function(shop).when_requested(order("k")).then_status(202);
    let mut row = api.kit().memory().items("inbox").remove(0);
    row.remove("response");
    api.kit().memory().put_item("inbox", row);
    then_problem(api.when_requested(order("k")), 500, "failed").then_nothing_written();
}

#[test]
fn an_application_chooses_its_errors_and_how_long_a_key_is_remembered() {
    let own = async |commit: Commit, State(orders): State<Table>, id: String| {
        let commit = commit.remember_for(Duration::from_secs(60)).on_error(|_| (StatusCode::IM_A_TEAPOT, "taken"));
        let decide = async |_| match &*id {
            "" => Err(ApiError::response((StatusCode::PAYMENT_REQUIRED, "pay"))),
            id => Ok((Transaction::new().apply(orders.insert(json!({ "id": id }))), ())),
        };
        commit.run(decide).await
    };
    let mut api = with_routes(Router::new().fallback(own)).when_requested(order("0").body("text/plain", "a"));
    for (key, id, status, body) in [("1", "a", 418, "taken"), ("2", "", 402, "pay")] {
        api = api.when_requested(order(key).body("text/plain", id)).then_status(status);
        assert_eq!(api.body(), body);
    }
    let row: Value = api.kit().memory().values("inbox").remove(0);
    assert_eq!(row["expires_at"].as_i64().unwrap() - row["processed_at"].as_i64().unwrap() / 1000, 60);
}

/// Rows stay for 30 days, and earlier releases must find them after a rollback.
#[test]
fn the_stored_row_stays_the_same_in_every_release() {
    let api = given().producer_function(shop).when_requested(order("k").user("ann"));
    let (row, id): (Value, _) =
        (api.kit().memory().values("inbox").remove(0), api.body()["id"].as_str().unwrap().to_owned());
    assert_eq!((&row["pk"], &row["response"]), (&json!("shop#jwt:test%23ann#k"), &json!(api.body().to_string())));
    assert_eq!(
        [&row["content_hash"], &row["oncebox_request_hash"]],
        ["4be4fed50b898b32a9ec9f30db00c5312eaaaadc3a65ae2bb95477aec2eea79e"; 2]
    );
    let head = json!({ "status": 202, "headers": [["content-type", "application/json"], ["location", format!("/orders/{id}")]] });
    assert_eq!(serde_json::from_str::<Value>(row["response_head"].as_str().unwrap()).unwrap(), head);
}

#[test]
fn a_key_that_is_sent_twice_is_one_key_behind_every_gateway() {
    for gateway in [std::convert::identity, HttpRequest::rest_api, HttpRequest::function_url] {
        let with_second = |key| gateway(order("k").header("idempotency-key", key));
        let (api, first) = last(given().producer_function(shop).when_requested(gateway(order("k"))));
        let api = api.when_requested(with_second("\"k\"")).then_returned(|again| assert_replay(again, &first));
        then_problem(api.when_requested(with_second("other")), 400, "invalid-idempotency-key").then_nothing_written();
    }
}

#[test]
fn middleware_changes_the_first_response_again_after_a_refusal() {
    let route = async |commit: Commit, Json(_): Json<Value>| commit.run(async |_| Ok((Transaction::new(), "7"))).await;
    let wrap = async |response: Response| {
        let (parts, body) = response.into_parts();
        let body = String::from_utf8(axum::body::to_bytes(body, 1000).await.unwrap().into()).unwrap();
        let cookie = [("set-cookie", format!("status={}", parts.status.as_u16()))];
        (parts, cookie, format!("[{body}]"))
    };
    let routes = Router::new().nest("/v1", Router::new().route("/orders", post(route))).layer(map_response(wrap));
    let request = |content_type| HttpRequest::new("POST", "/v1/orders").key("k").body(content_type, "{}");
    let (api, first) = last(with_routes(routes).when_requested(request("application/json")));
    assert_eq!(first.body(), b"[7]");
    api.when_requested(request("text/plain")).then_returned(|again| assert_replay(again, &first));
}

#[test]
fn a_request_with_its_own_identity_gets_the_first_response_after_a_refusal() {
    let route = async |commit: Commit, body: String| {
        let commit = commit.identified_by("the same");
        if body == "late" {
            return StatusCode::GONE.into_response();
        }
        commit.run(async |_| Ok((Transaction::new(), "placed"))).await
    };
    let (api, first) = last(with_routes(Router::new().fallback(route)).when_requested(order("k")));
    api.when_requested(order("k").body("text/plain", "late")).then_returned(|again| assert_replay(again, &first));
}

#[test]
fn a_refused_request_writes_nothing_and_its_values_are_not_logged() {
    let (logs, _guard) = oncebox_tests::Capture::start("info");
    for body in [r#"{"quantity": "SECRET"}"#.to_owned(), "[".repeat(10_000)] {
        let api = with_routes(routes()).when_requested(order("k").body("application/json", body));
        then_problem(api, 400, "invalid-body").then_nothing_written();
    }
    let mut unnamed = json!(order("k"));
    unnamed["requestContext"]["authorizer"] = json!({ "lambda": { "user": "SECRET" } });
    assert_eq!(crate::shop::invoke(with_routes(routes()), [unnamed])[0]["statusCode"], 500);
    let logs = logs.text();
    assert!(logs.contains("principalId") && !logs.contains("SECRET"), "{logs}");
}

#[test]
fn a_throttled_request_is_told_to_repeat_with_its_key() {
    let api = with_routes(routes()).with_constant_fault(Fault::Throttled).when_requested(order("k"));
    let api = then_problem(api, 503, "unavailable").then_nothing_written();
    assert!(api.body()["detail"].as_str().unwrap().contains("same Idempotency-Key"), "{}", api.body());
}
