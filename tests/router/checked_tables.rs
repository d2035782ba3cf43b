//! Routes and producers that decide by one item, and write another.

use std::time::Duration;

use axum::Router;
use axum::extract::{Request, State};
use axum::middleware::{Next, from_fn};
use axum::response::Response;
use axum::routing::{MethodRouter, get, post};
use futures::future::join_all;
use oncebox::dynamodb::{CancelCode, CancelReason};
use oncebox::inbox::IdempotentRequest;
use oncebox::outbox::CommitError;
use oncebox::prelude::*;
use oncebox_testing::{Fault, Given, HttpRequest, MemoryStore, Operation, Producer, Scenario};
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
    Transaction::new().apply(Table::new("orders", ["id"]).item("o-1").set("n", n))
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
    async fn many(commit: Commit, State(outbox): State<Outbox>, is_inside: String) -> Response {
        let is_inside = is_inside.contains("true");
        for id in (0..150).filter(|_| !is_inside) {
            outbox.get_item::<Session>(&sessions(), id.to_string()).await.unwrap();
        }
        let decide = async |reads: Reads| {
            for id in (0..150).filter(|_| is_inside) {
                reads.get_item::<Session>(&sessions(), id.to_string()).await?;
            }
            Ok((copy(0), ()))
        };
        commit.run(decide).await
    }
    for is_inside in [true, false] {
        let request = || HttpRequest::post("/orders", is_inside).key("k");
        with_outbox(given(), post(many)).when_requested(request()).then_status(422).then_nothing_written();
        with_outbox(given().setting("ALLOW_MISTAKES", "too-many-checks"), post(many))
            .when_requested(request())
            .then_status(200);
    }
}

fn with_outbox(given: Given, route: MethodRouter<Outbox>) -> Api<()> {
    given.producer_function(|env| env.router("shop", Router::new().route("/orders", route).with_state(env.outbox())))
}

#[test]
fn a_read_that_a_commit_cannot_repeat_fails_it_and_the_log_names_the_remedy() {
    async fn extractor(reads: Reads, State(outbox): State<Outbox>) -> Result<(), ApiError> {
        let n = read(&reads, &sessions()).await?;
        outbox.run(async |_| Ok((copy(n), ()))).await
    }
    async fn plain(State(outbox): State<Outbox>) -> Result<(), ApiError> {
        let session: Session = outbox.get_item(&sessions(), "ann").await?.unwrap();
        Ok(outbox.commit(copy(session.n)).await.map(drop)?)
    }
    for (route, method) in [(post(extractor), "POST"), (get(extractor), "GET"), (post(plain), "POST")] {
        let (capture, _guard) = Capture::start("error");
        let api = with_outbox(given(), route).before_commit(renew).when_requested(HttpRequest::new(method, "/orders"));
        let api =
            api.then_status(503).then_no_item("orders", ["o-1"]).when_requested(HttpRequest::new(method, "/orders"));
        api.then_status(200).then_has("orders", "o-1", json!({"n": 5}));
        let log = capture.text();
        assert!(log.contains(r#"table \"sessions\" has changed since"#) && log.contains("table.unchecked()"), "{log}");
        assert!(!log.contains("\"ann"), "{log}");
    }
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
    given()
        .producer(|kit| kit.outbox())
        .before_commit(renew)
        .when_called(async |outbox| {
            let n = async || outbox.get_item::<Session>(&sessions(), "ann").await.unwrap().unwrap().n;
            let old = n().await;
            for _ in 0..2 {
                assert!(matches!(outbox.commit(copy(old)).await, Err(CommitError::Unavailable(_))));
            }
            outbox.commit(copy(n().await)).await.unwrap();
        })
        .then_has("orders", "o-1", json!({"n": 5}));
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

/// Reads an item, waits, and adds 1 to what it has read.
async fn count_late(outbox: &Outbox, id: &str, millis: u64) -> Result<(), CommitError> {
    let old: Session = outbox.get_item(&sessions(), id).await.unwrap().unwrap();
    tokio::time::sleep(Duration::from_millis(millis)).await;
    outbox.commit(Transaction::new().apply(sessions().item(id).set("n", old.n + 1))).await.map(drop)
}

/// Returns a producer with two sessions, whose first three commits take 5 ms.
fn with_slow_commits() -> Scenario<Producer<Outbox>> {
    let scenario = given().put("sessions", json!({"id": "bob", "n": 1})).producer(|kit| kit.outbox());
    for _ in 0..3 {
        scenario.kit().store().before(Operation::Transact, || tokio::time::sleep(Duration::from_millis(5)));
    }
    scenario
}

#[test]
fn concurrent_flows_that_read_one_item_outside_of_a_closure_lose_no_update() {
    for later in [10, 12, 500] {
        let scenario = with_slow_commits().when_called(async |outbox| {
            let results = join_all([10, later, later].map(|millis| count_late(outbox, "ann", millis))).await;
            assert!(matches!(
                results[..],
                [Ok(()), Err(CommitError::Unavailable(_)), Err(CommitError::Unavailable(_))]
            ));
            count_late(outbox, "ann", 0).await.unwrap();
        });
        scenario.then_has("sessions", "ann", json!({"n": 3}));
    }
}

#[test]
fn concurrent_flows_with_different_items_do_not_fail_each_other() {
    let scenario = with_slow_commits().when_called(async |outbox| {
        tokio::try_join!(count_late(outbox, "ann", 10), count_late(outbox, "bob", 10)).unwrap();
    });
    scenario.then_has("sessions", "ann", json!({"n": 2})).then_has("sessions", "bob", json!({"n": 2}));
}

#[test]
fn a_commit_does_not_wait_for_ever_for_one_that_is_no_longer_polled() {
    let scenario = with_slow_commits().when_called(async |outbox| {
        let mut forgotten = Box::pin(count_late(outbox, "ann", 0));
        tokio::time::timeout(Duration::from_millis(2), &mut forgotten).await.unwrap_err();
        outbox.commit(copy(7)).await.unwrap();
    });
    scenario.then_has("orders", "o-1", json!({"n": 7}));
}

#[test]
fn a_commit_in_a_spawned_task_checks_the_reads_of_its_invocation() {
    async fn spawning(outbox: Outbox) -> Result<(), Error> {
        let session: Session = outbox.get_item(&sessions(), "ann").await?.unwrap();
        Ok(tokio::spawn(async move { outbox.commit(copy(session.n)).await.map(drop) }).await??)
    }
    let route = async |State(outbox): State<Outbox>| Ok::<_, ApiError>(spawning(outbox).await?);
    let api = with_outbox(given(), post(route)).before_commit(renew).when_requested(order("k"));
    let api = api.then_status(503).then_no_item("orders", ["o-1"]).when_requested(order("k"));
    api.then_status(200).then_has("orders", "o-1", json!({"n": 5}));

    let producer = given().producer_function(|env| env.producer((), |(), outbox, ()| spawning(outbox)));
    let producer = producer.before_commit(renew).when_invoked(json!(null)).then_no_item("orders", ["o-1"]);
    producer.when_invoked(json!(null)).then_has("orders", "o-1", json!({"n": 5}));
}

#[test]
fn a_finished_read_needs_no_check_but_still_guards_its_item() {
    let scenario =
        given().producer(|kit| (kit.outbox(), kit.memory().clone())).when_called(async |(outbox, memory)| {
            for id in 0..300 {
                outbox.get_item::<Session>(&sessions(), id.to_string()).await.unwrap();
                outbox.commit(copy(id)).await.unwrap();
            }
            let old = outbox.get_item::<Session>(&sessions(), "ann").await.unwrap().unwrap().n;
            outbox.commit(copy(old)).await.unwrap();
            renew(memory);
            outbox.commit(copy(0)).await.unwrap();
            assert!(outbox.commit(Transaction::new().apply(sessions().item("ann").set("n", old + 1))).await.is_err());
            let again = async |reads: Reads| {
                Ok::<_, Error>((
                    Transaction::new().apply(sessions().item("ann").set("n", read(&reads, &sessions()).await? + 1)),
                    (),
                ))
            };
            outbox.run(again).await.unwrap();
        });
    scenario.then_has("sessions", "ann", json!({"n": 6}));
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
fn a_layer_can_read_and_renew_a_session() {
    let blind = async |commit: Commit| commit.run(async |_| Ok((copy(0), ()))).await;
    for (route, table) in
        [(post(inside), sessions()), (post(blind), sessions()), (post(inside), sessions().unchecked())]
    {
        let api = given().producer_function(|env| {
            let outbox = env.outbox();
            let login = move |reads: Reads, request: Request, next: Next| {
                let (outbox, table) = (outbox.clone(), table.clone());
                async move {
                    read(&reads, &table).await.unwrap();
                    outbox.commit(Transaction::new().apply(table.item("ann").add("n", 1))).await.unwrap();
                    next.run(request).await
                }
            };
            env.router("shop", Router::new().route("/orders", route).layer(from_fn(login)))
        });
        api.when_requested(order("k")).then_status(200).then_has("sessions", "ann", json!({"n": 2}));
    }
}

#[test]
fn the_error_of_a_busy_check_names_its_table_and_the_remedy() {
    let conflict = [CancelCode::None, CancelCode::TransactionConflict].map(CancelReason::new);
    let (capture, _guard) = Capture::start("error");
    let api = api(post(inside)).with_constant_fault(Fault::Cancelled(conflict.into()));
    api.when_requested(HttpRequest::post("/orders", ())).then_status(503);
    let log = capture.text();
    assert!(
        log.contains(r#"table \"sessions\" that this commit has only read"#) && log.contains("unchecked()"),
        "{log}"
    );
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
