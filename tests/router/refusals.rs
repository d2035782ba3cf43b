//! A refusal is true: no earlier attempt commits after it, and a later request can use its key.

use std::time::Duration;

use axum::Router;
use axum::body::Body;
use axum::extract::Request;
use axum::http::StatusCode;
use axum::middleware::{Next, from_fn};
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use oncebox::dynamodb::Database;
use oncebox::inbox::{InboxLayout, InboxTable};
use oncebox::prelude::*;
use oncebox_testing::{HttpRequest, MemoryStore, database};
use serde_json::{Value, json};
use tokio::time::sleep;
use tower::ServiceExt;

use crate::shop::{Order, given, order, shop, with_routes};

const SECOND: Duration = Duration::from_secs(1);

/// Where a route refuses an order.
#[derive(Debug, Clone, Copy, PartialEq)]
enum Place {
    Layer,
    Handler,
    Closure,
    Condition,
}

/// One attempt to order.
#[derive(Clone, Copy)]
struct Attempt {
    refused_in: Option<Place>,
    /// How long the attempt takes between its decision and its commit.
    delay: Duration,
}

impl Attempt {
    const FAST: Self = Self { refused_in: None, delay: Duration::ZERO };

    async fn route(self, commit: Commit) -> Response {
        if self.refused_in == Some(Place::Handler) {
            return StatusCode::CONFLICT.into_response();
        }
        // Half of the delay comes after the checks outside of the closure.
        sleep(self.delay / 2).await;
        let decide = async |_| {
            if self.refused_in == Some(Place::Closure) {
                return Err(ApiError::new(409, "the offer has ended"));
            }
            sleep(self.delay / 2).await;
            let add = Table::new("orders", ["id"]).item("o").add("quantity", 1).or_create();
            let add = if self.refused_in == Some(Place::Condition) { add.if_eq("is_open", true) } else { add };
            Ok((Transaction::new().apply(add), ()))
        };
        commit.run(decide).await
    }

    /// Returns the status, and whether the client is told to send its request again.
    async fn send(self, database: &Database, inbox: &InboxTable) -> (u16, bool) {
        let gate = from_fn(move |request: Request, next: Next| async move {
            if self.refused_in == Some(Place::Layer) {
                StatusCode::CONFLICT.into_response()
            } else {
                next.run(request).await
            }
        });
        let outbox = Outbox::new(database.clone(), "outbox", "/shop").inbox_in(inbox.clone());
        let router =
            outbox.router("shop", Router::new().route("/", post(move |commit| self.route(commit))).layer(gate));
        let request = Request::post("/").header("idempotency-key", "k").body(Body::empty()).unwrap();
        let response = router.oneshot(request).await.unwrap();
        (response.status().as_u16(), response.headers().contains_key("retry-after"))
    }
}

fn store() -> MemoryStore {
    MemoryStore::new().table("orders", ["id"]).table("app", ["PK", "SK"]).table("old", ["pk", "sk"])
}

fn own_table(layout: InboxLayout) -> InboxTable {
    InboxTable::new("app").keys("PK", "SK").layout(layout)
}

#[tokio::test(start_paused = true)]
async fn a_slow_attempt_does_not_commit_after_its_repeat_was_refused_and_a_later_request_does() {
    let layouts = [InboxLayout::Plain, InboxLayout::Prefixed, InboxLayout::Both, InboxLayout::Spread].map(own_table);
    let others =
        [InboxTable::new("inbox"), InboxTable::new("old"), own_table(InboxLayout::Plain).replacing_format_1("old")];
    for inbox in layouts.iter().chain(&others) {
        for place in [Place::Layer, Place::Handler, Place::Closure, Place::Condition] {
            for delay in [SECOND * 3 / 2, 4 * SECOND] {
                let store = store();
                let database = database(store.clone());
                let refused = Attempt { refused_in: Some(place), ..Attempt::FAST };
                let repeat = async {
                    sleep(SECOND).await;
                    refused.send(&database, inbox).await
                };
                let answers = tokio::join!(Attempt { delay, ..Attempt::FAST }.send(&database, inbox), repeat);
                assert_eq!(
                    (answers, store.items("orders").len()),
                    (((409, true), (409, false)), 0),
                    "{place:?} {inbox:?}"
                );

                assert_eq!(refused.send(&database, inbox).await, (409, false));
                for attempt in [Attempt::FAST, Attempt::FAST, refused] {
                    assert_eq!(attempt.send(&database, inbox).await, (200, false), "{place:?} {inbox:?}");
                }
                assert_eq!(store.values::<Value>("orders"), [json!({ "id": "o", "quantity": 1 })]);
            }
        }
    }
}

#[test]
fn an_attempt_that_has_waited_for_a_cold_start_does_not_commit_after_its_repeat_was_refused() {
    const START: i64 = 1_800_000_000_000;
    const MINUTE: i64 = 60_000;
    let pay = async |commit: Commit, is_refused: String| {
        Attempt { refused_in: (is_refused == "true").then_some(Place::Closure), ..Attempt::FAST }.route(commit).await
    };
    // The repeat arrives at the start of the test's clock. A saved event is older than any wait, and its time is ignored.
    for (received, status) in [(-800, 409), (-14 * MINUTE, 409), (-16 * MINUTE, 200), (500, 200), (60 * MINUTE, 200)] {
        for (is_rest, field) in [(false, "timeEpoch"), (true, "requestTimeEpoch")] {
            let request = |is_refused: bool| {
                let request = HttpRequest::post("/", is_refused).key("k");
                if is_rest { request.rest_api() } else { request }
            };
            let mut first = json!(request(false));
            first["requestContext"][field] = (START + received).into();
            let api = with_routes(Router::new().fallback(pay)).when_requested(request(true)).then_status(409);
            let api = api.wait(SECOND).when_called(async |invoke| invoke(&first.to_string()).await.unwrap());
            let api = api.then_returned(|response| assert_eq!(response["statusCode"], status, "{received} {field}"));
            assert_eq!(api.kit().memory().items("orders").len(), usize::from(status == 200));
        }
    }
}

/// After an hour, TTL can have deleted the row of a refusal.
#[tokio::test(start_paused = true)]
async fn no_commit_is_sent_an_hour_after_its_request_began() {
    for (seconds, answer, orders) in [(3590, (200, false), 1), (3596, (503, true), 0)] {
        let store = store();
        let slow = Attempt { delay: seconds * SECOND, ..Attempt::FAST };
        assert_eq!(slow.send(&database(store.clone()), &InboxTable::new("inbox")).await, answer);
        assert_eq!(store.items("orders").len(), orders);
    }
}

#[tokio::test(start_paused = true)]
async fn a_refused_key_can_be_used_once_after_a_change_of_the_layout() {
    let (old, named) = (InboxTable::new("old"), InboxTable::new("old").keys("pk", "sk"));
    let [prefixed, both, spread] = [InboxLayout::Prefixed, InboxLayout::Both, InboxLayout::Spread].map(own_table);
    for (before, after) in [(&old, &named), (&named, &old), (&prefixed, &spread), (&spread, &both), (&both, &prefixed)]
    {
        let store = store();
        let (database, refused) =
            (database(store.clone()), Attempt { refused_in: Some(Place::Closure), ..Attempt::FAST });
        assert_eq!(refused.send(&database, before).await, (409, false));
        for attempt in [Attempt::FAST, Attempt::FAST, refused] {
            assert_eq!(attempt.send(&database, after).await, (200, false), "{before:?} {after:?}");
        }
        assert_eq!(store.stream("orders").len(), 1);
    }
}

#[tokio::test(start_paused = true)]
async fn a_request_is_not_refused_while_its_inbox_is_missing() {
    for place in [Place::Layer, Place::Closure] {
        let refused = Attempt { refused_in: Some(place), ..Attempt::FAST };
        assert_eq!(refused.send(&database(store()), &InboxTable::new("missing")).await, (503, true));
    }
}

#[tokio::test(start_paused = true)]
async fn a_restore_lists_no_refusal_as_a_lost_request() {
    let (database, inbox) = (database(store()), InboxTable::new("inbox"));
    let backup = database.now();
    sleep(60 * SECOND).await;
    let spans = format!("{backup}/{}", backup + 600 * SECOND).parse().unwrap();
    for (refused_in, count) in [(Some(Place::Closure), 0), (None, 1)] {
        Attempt { refused_in, ..Attempt::FAST }.send(&database, &inbox).await;
        let lost = oncebox::operations::restore::LostWrite::requests(&database, &inbox, (&spans, SECOND)).await;
        assert_eq!(lost.unwrap().len(), count);
    }
}

#[test]
fn the_row_of_a_refusal_has_nothing_of_the_request_and_stays_for_an_hour() {
    let api = given().producer_function(shop).when_requested(order("k").json("S3CRET").header("x-api-key", "S3CRET"));
    let row: Value = api.then_status(400).kit().memory().values("inbox").remove(0);
    let at = row["processed_at"].as_i64().unwrap();
    let expected = json!({
        "pk": "shop#anonymous#k", "content_hash": "refused", "response": "", "processed_at": at,
        "oncebox_refused_at": at * 1000, "expires_at": at / 1000 + 3600,
    });
    assert_eq!(row, expected);
}

#[test]
fn a_route_can_commit_something_else_after_its_own_refusal() {
    let fallback = async |commit: Commit| {
        sleep(SECOND).await;
        commit.run(async |_| Err::<(Transaction, ()), _>(ApiError::new(409, "sold out"))).await;
        commit.run(async |_| Ok((Transaction::new(), "on the waiting list"))).await
    };
    with_routes(Router::new().fallback(fallback)).when_requested(order("k")).then_status(200);
}

#[test]
fn a_response_that_asks_for_a_retry_is_stored_only_with_a_write() {
    let route = async |commit: Commit, headers: axum::http::HeaderMap| {
        let status = StatusCode::from_bytes(headers["status"].as_bytes()).unwrap();
        let event = headers.contains_key("writes").then(|| Order { id: "o".into(), quantity: 1 });
        commit.run(async |_| Ok((event.into_iter().fold(Transaction::new(), Transaction::emit), status))).await
    };
    let api = || with_routes(Router::new().fallback(route));
    let answered = |status: u16| order("k").header("status", status.to_string());
    for status in [408, 425, 429, 502, 503] {
        let busy = api().when_requested(answered(status)).then_status(status);
        assert!(busy.kit().memory().items("inbox").is_empty());
        busy.when_requested(answered(201)).then_status(201).when_requested(answered(status)).then_status(201);

        api().when_requested(answered(status).header("writes", "1")).when_requested(answered(201)).then_status(status);
    }
    let refused = api().when_requested(answered(409)).when_requested(answered(201)).then_status(409);
    assert!(refused.kit().mistakes().is_empty());
}

#[test]
fn a_head_request_commits_nothing() {
    let confirm = async |commit: Commit| Attempt::FAST.route(commit.key_optional()).await;
    with_routes(Router::new().route("/confirm", get(confirm)).route("/health", get("ok")))
        .when_requested(HttpRequest::new("HEAD", "/confirm"))
        .then_status(405)
        .then_nothing_written()
        .when_requested(HttpRequest::new("HEAD", "/health"))
        .then_status(200)
        .when_requested(HttpRequest::get("/confirm"))
        .then_has("orders", "o", json!({ "quantity": 1 }));
}

#[tokio::test(start_paused = true)]
async fn a_slow_attempt_commits_nothing_else_after_its_repeat_was_refused() {
    let (database, inbox) = (database(store()), InboxTable::new("inbox"));
    let twice = async |commit: Commit| {
        sleep(2 * SECOND).await;
        commit.run(async |_| Ok((Transaction::new(), "bought"))).await;
        commit.run(async |_| Ok((Transaction::new(), "on the waiting list"))).await
    };
    let outbox = Outbox::new(database.clone(), "outbox", "/shop").inbox_in(inbox.clone());
    let request = Request::post("/").header("idempotency-key", "k").body(Body::empty()).unwrap();
    let slow = outbox.router("shop", Router::new().route("/", post(twice))).oneshot(request);
    let repeat = async {
        sleep(SECOND).await;
        Attempt { refused_in: Some(Place::Handler), ..Attempt::FAST }.send(&database, &inbox).await
    };
    assert_eq!(tokio::join!(slow, repeat).0.unwrap().status(), 409);
}
