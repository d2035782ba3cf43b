//! Routes and producers that decide by one item, and write another.

use std::time::Duration;

use axum::Router;
use axum::extract::{Request, State};
use axum::middleware::{Next, from_fn};
use axum::response::Response;
use axum::routing::{MethodRouter, get, post};
use oncebox::dynamodb::{CancelCode, CancelReason};
use oncebox::inbox::IdempotentRequest;
use oncebox::outbox::CommitError;
use oncebox::prelude::*;
use oncebox_testing::{Fault, Given, HttpRequest, MemoryStore, Operation};
use oncebox_tests::Capture;
use serde::Deserialize;
use serde_json::json;

use crate::shop::{Api, order};

#[derive(Deserialize)]
struct Session {
    n: u32,
}

fn sessions() -> Table {
    Table::new("sessions", ["id"])
}

fn copy(n: u32) -> Transaction {
    Transaction::new().apply(Table::new("orders", ["id"]).item("o-1").set("n", n).or_create())
}

async fn read(reads: &Reads, sessions: &Table) -> Result<u32, HandlerError> {
    Ok(reads.get_item::<Session>(sessions, "ann").await?.map_or(0, |session| session.n))
}

fn given() -> Given {
    lenient().strict()
}

fn lenient() -> Given {
    let given = Given::new().table("orders", ["id"]).table("sessions", ["id"]);
    given.put("sessions", json!({"id": "ann", "n": 1}))
}

fn api(route: MethodRouter) -> Api<()> {
    given().producer_function(|env| env.router("shop", Router::new().route("/orders", route)))
}

fn renew(memory: &MemoryStore) {
    memory.put_value("sessions", json!({"id": "ann", "n": 5}));
}

async fn inside(commit: Commit) -> Response {
    commit.key_optional().run(async |reads: Reads| Ok((copy(read(&reads, &sessions()).await?), ()))).await
}

#[test]
fn a_route_runs_again_with_and_without_a_key() {
    for request in [order("k"), HttpRequest::post("/orders", ())] {
        let api = api(post(inside)).before_commit(renew).when_requested(request);
        api.then_status(200).then_has("orders", "o-1", json!({"n": 5}));
    }
}

#[test]
fn a_stored_response_is_checked_and_a_request_that_commits_nothing_is_not() {
    let show = async |commit: Commit| {
        let show = async |reads: Reads| Ok((Transaction::new(), read(&reads, &sessions()).await?.to_string()));
        commit.key_optional().run(show).await
    };
    assert_eq!(api(post(show)).before_commit(renew).when_requested(order("k")).body(), 5);
    let api = api(post(show)).when_requested(HttpRequest::post("/orders", ())).then_status(200);
    assert!(api.kit().store().calls().iter().all(|call| call.operation == Operation::Get));
}

#[test]
fn a_false_condition_keeps_its_position_and_too_many_checks_are_counted() {
    let decide = |reads_of_others: u32| {
        async move |reads: Reads| {
            for id in 0..reads_of_others {
                reads.get_item::<Session>(&sessions(), id.to_string()).await?;
            }
            let refused = Table::new("orders", ["id"]).item("o-2").if_exists();
            Ok::<_, Error>((copy(read(&reads, &sessions()).await?).apply(refused), ()))
        }
    };
    given().producer(|kit| kit.outbox()).before_commit(renew).when_called(async |outbox| {
        let error = outbox.run(decide(0)).await.unwrap_err();
        assert!(matches!(error.downcast_ref(), Some(CommitError::ConditionFailed { index: 1, .. })), "{error}");
        let error = outbox.run(decide(98)).await.unwrap_err().to_string();
        assert!(error.contains("the checks of 99 items") && error.contains("table.unchecked()"), "{error}");
    });
}

#[test]
fn a_request_with_too_many_checks_is_refused_without_an_alarm() {
    async fn many(commit: Commit) -> Response {
        let decide = async |reads: Reads| {
            for id in 0..150 {
                reads.get_item::<Session>(&sessions(), id.to_string()).await?;
            }
            Ok((copy(0), ()))
        };
        commit.run(decide).await
    }
    api(post(many)).when_requested(order("k")).then_status(422).then_nothing_written();
    let allowed = with_outbox(given().setting("ALLOW_MISTAKES", "too-many-checks"), post(many));
    allowed.when_requested(order("k")).then_status(200);
}

fn with_outbox(given: Given, route: MethodRouter<Outbox>) -> Api<()> {
    given.producer_function(|env| env.router("shop", Router::new().route("/orders", route).with_state(env.outbox())))
}

#[test]
fn an_unchecked_read_of_a_request_guards_only_a_write_of_its_item_and_the_log_names_the_remedy() {
    let route = |writes_session: bool| {
        move |commit: Commit, reads: Reads| async move {
            let n = read(&reads, &sessions().unchecked()).await.unwrap();
            let count = sessions().item("ann").set("n", n + 1);
            commit.run(async |_| Ok((if writes_session { copy(n).apply(count) } else { copy(n) }, ()))).await
        }
    };
    api(post(route(false))).before_commit(renew).when_requested(order("k")).then_has("orders", "o-1", json!({"n": 1}));

    let (capture, _guard) = Capture::start("error");
    let api = api(post(route(true))).before_commit(renew).when_requested(order("k")).then_status(503);
    api.when_requested(order("k")).then_status(200).then_has("sessions", "ann", json!({"n": 6}));
    let log = capture.text();
    assert!(log.contains(r#"table \"sessions\" has changed since"#) && log.contains("move that read"), "{log}");
    assert!(!log.contains("\"ann"), "{log}");
}

#[test]
fn any_read_inside_the_closure_is_repeated() {
    async fn extractor(commit: Commit, reads: Reads) -> Response {
        commit.run(async |_| Ok((copy(read(&reads, &sessions()).await?), ()))).await
    }
    async fn plain(commit: Commit, State(outbox): State<Outbox>) -> Response {
        commit.run(async |_| Ok((copy(outbox.get_item::<Session>(&sessions(), "ann").await?.unwrap().n), ()))).await
    }
    for route in [post(extractor), post(plain)] {
        let api = with_outbox(given(), route).before_commit(renew).when_requested(order("k"));
        api.then_status(200).then_has("orders", "o-1", json!({"n": 5}));
    }
}

#[test]
fn a_producer_can_read_again_after_a_failed_commit_and_not_commit_without_that() {
    let scenario = given().producer(|kit| kit.outbox()).before_commit(renew).when_called(async |outbox| {
        let old = load(outbox, "ann").await;
        for _ in 0..2 {
            assert!(matches!(outbox.commit(set_session(old + 1)).await, Err(CommitError::Unavailable(_))));
        }
        outbox.commit(set_session(load(outbox, "ann").await + 1)).await.unwrap();
    });
    scenario.then_has("sessions", "ann", json!({"n": 6}));
}

/// Carries a value out of a closure that commits nothing.
async fn load(outbox: &Outbox, id: &str) -> u32 {
    let load = async |reads: Reads| {
        let session = reads.get_item::<Session>(&sessions(), id).await?;
        Ok::<_, Error>((Transaction::new(), session.map_or(0, |session| session.n)))
    };
    outbox.run(load).await.unwrap()
}

fn set_session(n: u32) -> Transaction {
    Transaction::new().apply(sessions().item("ann").set("n", n))
}

#[test]
fn concurrent_flows_of_one_invocation_are_right_with_a_closure_each() {
    let count = async |outbox: &Outbox, millis: u64| {
        let decide = async move |reads: Reads| {
            let n = read(&reads, &sessions()).await?;
            tokio::time::sleep(Duration::from_millis(millis)).await;
            Ok::<_, Error>((Transaction::new().apply(sessions().item("ann").set("n", n + 1)), ()))
        };
        outbox.run(decide).await.unwrap();
    };
    let scenario = given().producer(|kit| kit.outbox()).when_called(async |outbox| {
        tokio::join!(count(outbox, 10), count(outbox, 500));
    });
    scenario.then_has("sessions", "ann", json!({"n": 3}));
}

#[test]
fn the_read_of_an_earlier_closure_needs_no_check_and_guards_its_item_until_a_commit_writes_it() {
    let scenario =
        given().producer(|kit| (kit.outbox(), kit.memory().clone())).when_called(async |(outbox, memory)| {
            for id in 0..300 {
                load(outbox, &id.to_string()).await;
                outbox.commit(copy(id)).await.unwrap();
            }
            let old = load(outbox, "ann").await;
            outbox.commit(copy(old)).await.unwrap();
            renew(memory);
            outbox.commit(copy(0)).await.unwrap();
            assert!(matches!(outbox.commit(set_session(old + 1)).await, Err(CommitError::Unavailable(_))));
            let again = async |reads: Reads| Ok::<_, Error>((set_session(read(&reads, &sessions()).await? + 1), ()));
            outbox.run(again).await.unwrap();

            outbox.commit(set_session(load(outbox, "ann").await + 1)).await.unwrap();
            outbox.commit(Transaction::new().apply(sessions().item("ann").add("n", 1))).await.unwrap();
        });
    scenario.then_has("sessions", "ann", json!({"n": 8}));
}

#[tokio::test]
async fn outside_of_a_request_an_outbox_reads_only_unchecked() {
    let memory = MemoryStore::new().table("sessions", ["id"]);
    let outbox = Outbox::new(oncebox_testing::database(memory), "outbox", "/test");
    let error = outbox.get_item::<Session>(&sessions(), "ann").await.map(drop).unwrap_err();
    assert!(oncebox::telemetry::redacted_message(&error).contains("table.unchecked()"), "{error}");
    assert!(outbox.get_item::<Session>(&sessions().unchecked(), "ann").await.unwrap().is_none());
}

#[test]
fn what_a_closure_returns_guards_or_stops_a_later_write_of_its_item() {
    #[derive(serde::Serialize, Deserialize)]
    struct Row {
        id: String,
        n: u32,
    }
    let load = async |outbox: &Outbox, writes: bool| {
        let decide = async move |reads: Reads| {
            let transaction = if writes { copy(0) } else { Transaction::new() };
            Ok::<_, Error>((transaction, reads.get_item::<Row>(&sessions(), "ann").await?.unwrap()))
        };
        outbox.run(decide).await.unwrap()
    };
    let count = |row: Row| Transaction::new().apply(sessions().put(Row { n: row.n + 1, ..row }));
    let scenario = given().producer(|kit| kit.outbox()).before_commit(renew).when_called(async |outbox| {
        let old = load(outbox, false).await;
        assert!(matches!(outbox.commit(count(old)).await, Err(CommitError::Unavailable(_))));
        outbox.commit(count(load(outbox, false).await)).await.unwrap();
    });
    scenario.then_has("sessions", "ann", json!({"n": 6}));

    let scenario = lenient().producer(|kit| kit.outbox()).when_called(async |outbox| {
        let old = load(outbox, true).await;
        assert!(matches!(outbox.commit(count(old)).await, Err(CommitError::Stopped(_))));
    });
    assert_eq!(scenario.kit().mistakes(), ["unguarded-put"]);
}

#[test]
fn a_layer_can_renew_a_session_that_its_route_reads() {
    let api = given().producer_function(|env| {
        let outbox = env.outbox();
        let login = move |reads: Reads, request: Request, next: Next| {
            let outbox = outbox.clone();
            async move {
                let n = read(&reads, &sessions().unchecked()).await.unwrap();
                outbox.commit(set_session(n + 1).safe_to_repeat()).await.unwrap();
                next.run(request).await
            }
        };
        env.router("shop", Router::new().route("/orders", post(inside)).layer(from_fn(login)))
    });
    api.when_requested(order("k")).then_status(200).then_has("orders", "o-1", json!({"n": 2}));
}

#[test]
fn the_error_of_a_busy_or_throttled_check_names_its_table_and_the_remedy() {
    use CancelCode::{ProvisionedThroughputExceeded, ThrottlingError, TransactionConflict};
    for code in [TransactionConflict, ThrottlingError, ProvisionedThroughputExceeded] {
        let reasons = [CancelCode::None, code].map(CancelReason::new);
        let (capture, _guard) = Capture::start("error");
        let api = api(post(inside)).with_constant_fault(Fault::Cancelled(reasons.into()));
        api.when_requested(HttpRequest::post("/orders", ())).then_status(503);
        let log = capture.text();
        assert!(
            log.contains(r#"table \"sessions\" that this commit has only read"#) && log.contains("unchecked()"),
            "{log}"
        );
    }
}

async fn count(commit: Commit, State(table): State<Table>) -> Response {
    let count = async |reads: Reads| {
        let count = reads.all::<Session>(table.list("ann")).await?.len();
        Ok((copy(1), count.to_string()))
    };
    commit.on_error(|_| axum::http::StatusCode::CONFLICT).run(count).await
}

#[test]
fn a_stopped_request_gets_500_and_keeps_its_key_and_a_committed_one_its_response() {
    let with = |table: Table| {
        move |env: &'static Env| {
            env.router("shop", Router::new().route("/orders", post(count)).with_state(table.clone()))
        }
    };
    lenient().system().seeds([0]).run(|run| {
        assert_eq!(run.request(with(sessions().unchecked()), order("old")).status(), 200);
        assert_eq!(run.request(with(sessions()), order("old")).status(), 200);
        assert_eq!(run.mistakes(), [""; 0]);

        assert_eq!(run.request(with(sessions()), order("new")).status(), 500);
        assert_eq!((run.mistakes(), run.items("inbox").len()), (vec!["unchecked-read"], 1));
        assert_eq!(run.request(with(sessions().unchecked()), order("new")).status(), 200);
    });
}

#[test]
fn a_stopped_producer_gets_an_error_unless_its_request_is_committed() {
    let once = || IdempotentRequest::new("jobs", "ann", &"k".parse().unwrap(), "");
    let scenario = lenient().producer(|kit| kit.outbox()).when_called(async |outbox| {
        let twice = || copy(1).idempotent(once()).idempotent(once());
        assert!(
            matches!(outbox.commit(twice()).await, Err(CommitError::Stopped(text)) if text.contains("argument-ignored"))
        );
        outbox.commit(copy(1).idempotent(once())).await.unwrap();
        assert!(matches!(outbox.commit(twice()).await, Err(CommitError::AlreadyCommitted { .. })));
    });
    assert_eq!(scenario.kit().mistakes(), ["argument-ignored"]);
}

#[test]
fn a_route_that_commits_nothing_may_read_in_any_way_and_needs_no_parent() {
    async fn show(reads: Reads) -> Result<(), ApiError> {
        reads.all::<serde_json::Value>(sessions().scan()).await?;
        reads.all::<Session>(sessions().guarded_by(&Table::new("missing", ["id"]), "changes").list("ann")).await?;
        Ok(reads.get(&sessions(), "ann").await.map(drop)?)
    }
    api(get(show)).when_requested(HttpRequest::new("GET", "/orders")).then_status(200);
}
