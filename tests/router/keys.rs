//! Keys that the code chooses: that of a scheduled producer, and that of a webhook.

use axum::Router;
use axum::http::{HeaderMap, StatusCode};
use axum::response::Response;
use axum::routing::post;
use oncebox::prelude::*;
use oncebox_testing::{Fault, Given, HttpRequest, Operation, Run, Subscription};
use oncebox_tests::Capture;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

const DAY: u64 = 86_400;

#[derive(Clone, Serialize, Deserialize)]
struct Credited {
    id: String,
}
oncebox::event!(Credited = "Credited", aggregate "Account", id id);

fn given() -> Given {
    Given::new().table("accounts", ["id"]).put("accounts", json!({"id": "a", "cents": 0}))
}

/// What routes, producers and handlers share.
fn credit(cents: u32) -> Effects {
    Effects::new().apply_or(Table::new("accounts", ["id"]).item("a").add("cents", cents), OnConditionFailed::Stale)
}

fn announced(cents: u32) -> Transaction {
    credit(cents).and(Effects::new().emit(Credited { id: "a".to_owned() })).into()
}

fn cents(run: &Run) -> Value {
    run.item("accounts", "a")["cents"].clone()
}

fn days_in_inbox(run: &Run) -> u64 {
    let expires_at = run.items("inbox")[0]["expires_at"].as_i64().unwrap();
    (expires_at - run.now().as_second() + 3600).unsigned_abs() / DAY
}

async fn monthly(month: String, outbox: Outbox, (): ()) -> Result<Vec<String>, CommitError> {
    Ok(outbox.commit(announced(100).idempotent(IdempotentRequest::once("billing", month))).await?.event_ids)
}

#[test]
fn a_producer_without_a_key_is_stopped_even_with_an_insert() {
    let careless = async |runs: bool, outbox: Outbox, ()| {
        let transaction = || announced(100).apply(Table::new("accounts", ["id"]).insert(json!({"id": "new"})));
        if runs {
            outbox.run(async |_| Ok((transaction(), ()))).await
        } else {
            outbox.commit(transaction()).await.map(drop)
        }
    };
    for runs in [false, true] {
        given().system().seeds([0]).run(|run| {
            let error = run.invoke(|env| env.producer((), careless), runs).unwrap_err().to_string();
            assert!(error.contains("IdempotentRequest::once") && error.contains("IdempotentApi"), "{error}");
            assert_eq!((run.mistakes(), cents(run)), (vec!["commit-without-key"], json!(0)));
        });
    }
}

#[test]
fn a_monthly_producer_commits_once_and_returns_its_first_result() {
    given().strict().system().crash_at_every_request().run(|run| {
        let [first, again, next] =
            ["2027-01", "2027-01", "März #2"].map(|month| run.invoke(|env| env.producer((), monthly), month).unwrap());
        assert!(first == again && first != next && first.as_array().unwrap().len() == 1, "{first} {again} {next}");
        assert_eq!((cents(run), days_in_inbox(run)), (json!(200), 400));
    });
}

#[test]
fn two_invocations_at_once_commit_once() {
    let scenario = given().strict().producer_function(|env| env.producer((), monthly));
    scenario.kit().store().before(Operation::Transact, || tokio::time::sleep(std::time::Duration::from_millis(50)));
    let scenario = scenario.when_called(async |invoke| {
        let (slow, fast) = tokio::join!(invoke(r#""2027-01""#), invoke(r#""2027-01""#));
        assert_eq!(slow.unwrap(), fast.unwrap());
    });
    scenario.then_has("accounts", "a", json!({"cents": 100}));
}

#[test]
fn a_loop_with_one_key_fails_in_every_invocation() {
    let looping = async |runs: bool, outbox: Outbox, ()| {
        for _ in 0..2 {
            let key = IdempotentRequest::once("billing", "2027-01");
            if runs {
                outbox.run_idempotent::<_, CommitError>(key, async |_| Ok((announced(100), "done"))).await?;
            } else {
                outbox.commit(announced(100).idempotent(key)).await?;
            }
        }
        Ok::<_, CommitError>(())
    };
    for runs in [false, true] {
        given().system().seeds([0]).run(|run| {
            for _ in 0..2 {
                let error = run.invoke(|env| env.producer((), looping), runs).unwrap_err().to_string();
                assert!(error.contains("a key of its own") && error.contains("remove the copies"), "{error}");
            }
            assert_eq!(cents(run), 100);
        });
    }
}

#[test]
fn an_invocation_can_try_its_key_again_after_an_unknown_outcome() {
    let patient = async |month: String, outbox: Outbox, ()| {
        let hasty = outbox.clone().commit_timeout(std::time::Duration::ZERO);
        let first = monthly(month.clone(), hasty, ()).await;
        assert!(matches!(first, Err(CommitError::OutcomeUnknown { .. })), "{first:?}");
        monthly(month, outbox, ()).await
    };
    let scenario = given().producer_function(|env| env.producer((), patient));
    scenario.kit().store().on(Operation::Transact, Fault::ResponseLost);
    let scenario = scenario.when_invoked("2027-01").then_returned(|ids| assert!(ids.is_ok(), "{ids:?}"));
    scenario.then_has("accounts", "a", json!({"cents": 100}));
}

#[test]
fn an_empty_key_commits_nothing() {
    given().system().seeds([0]).run(|run| {
        assert!(run.invoke(|env| env.producer((), monthly), "").unwrap_err().to_string().contains("the key is empty"));
        assert_eq!(run.request(webhook, signed("/paid", "", 0)).status(), 422);
        assert_eq!(cents(run), 0);
    });
}

async fn receive(commit: Commit, headers: HeaderMap, JsonBody(notice): JsonBody<Value>) -> Result<Response, ApiError> {
    if headers.get("authorization").is_none_or(|signature| *signature != format!("signs {}", notice["attempt"])) {
        return Err(ApiError::new(401, "the signature is wrong"));
    }
    let emit =
        async |_| Ok((Transaction::new().emit(Credited { id: "a".to_owned() }), (StatusCode::ACCEPTED, "private")));
    Ok(commit.key(notice["id"].as_str().unwrap()).run(emit).await)
}

fn webhook(env: &Env) -> impl Function {
    let with_header = async |commit: Commit| commit.run(async |_| Ok((Transaction::from(credit(1)), ()))).await;
    env.router(
        "webhook",
        Router::new().route("/paid", post(receive)).route("/other", post(receive)).route("/open", post(with_header)),
    )
}

fn crediting(env: &Env) -> impl Function {
    env.consumer("credits", ()).on(async |_: Message<Credited>| Ok::<_, HandlerError>(credit(250)))
}

fn signed(path: &str, id: &str, attempt: u8) -> HttpRequest {
    HttpRequest::post(path, json!({"id": id, "attempt": attempt})).header("authorization", format!("signs {attempt}"))
}

#[test]
fn copies_of_a_webhook_that_differ_and_arrive_at_once_credit_once() {
    given().strict().system().function(crediting, Subscription::all()).seeds([0, 1]).crash_at_every_request().run(
        |run| {
            assert_eq!(
                run.request(webhook, signed("/paid", "evt-1", 0).header("authorization", "forged")).status(),
                401
            );
            let copies = run.race(webhook, [signed("/paid", "evt-1", 1), signed("/paid?n=2", "evt-1", 2).key("k")]);
            assert!(copies.iter().all(|copy| copy.status() == 202));
            let again = run.request(webhook, signed("/paid", "evt-1", 3));
            assert_eq!(
                (again.status(), again.header("idempotent-replayed"), again.body()),
                (202, Some("true"), &b""[..])
            );
            assert_eq!(run.request(webhook, signed("/other", "evt-1", 4)).status(), 422);
            run.settle();
            assert_eq!(cents(run), 250);
        },
    );
}

/// Emits as many events as the notice says. With `or_one`, it then tries again with a single event.
async fn bulk(commit: Commit, JsonBody(notice): JsonBody<Value>) -> Response {
    let size = |name: &str| usize::try_from(notice[name].as_u64().unwrap_or_default()).unwrap();
    let commit = if notice["has_header"] == true { commit } else { commit.key(format!("imported/{notice}")) };
    let commit = if notice["on_error"] == true { commit.on_error(|_| StatusCode::BAD_REQUEST) } else { commit };
    let (id, reply) = ("a".repeat(1 + size("bytes")), "a".repeat(size("reply")));
    let events = |count| (0..count).fold(Transaction::new(), |all, _| all.emit(Credited { id: id.clone() }));
    let response = commit.run(async |_| Ok((events(size("events")), reply))).await;
    if notice["or_one"] == true { commit.run(async |_| Ok((events(1), ()))).await } else { response }
}

#[test]
fn a_webhook_that_cannot_be_stored_triggers_the_alarm_and_blocks_no_other() {
    let post = |notice: Value| HttpRequest::post("/", notice);
    for (request, status, alarms) in [
        (post(json!({"events": 99})), 200, 0),
        (post(json!({"events": 100})), 422, 1),
        (post(json!({"events": 150, "on_error": true})), 400, 1),
        (post(json!({"events": 1, "bytes": 300_000})), 422, 1),
        (post(json!({"events": 1, "reply": 300_000})), 422, 1),
        (post(json!({"events": 150, "or_one": true})), 200, 0),
        (post(json!({"events": 150})).user("ann"), 422, 0),
        (post(json!({"events": 150, "has_header": true})).key("k"), 422, 0),
    ] {
        let (log, _guard) = Capture::start("warn");
        let api = given().producer_function(|env| env.router("webhook", Router::new().fallback(bulk)));
        let api = api.when_requested(request.clone()).then_status(status);
        let api = api.when_requested(post(json!({"events": 1}))).then_status(200);
        assert_eq!(api.kit().mistakes(), ["not-storable"].repeat(alarms));
        let log = log.text();
        let counted = log.lines().filter(|line| line.contains(r#""Mistakes":1"#) && line.contains("not-storable"));
        assert_eq!((counted.count(), log.matches("webhook.md#limits").count()), (alarms, alarms), "{log}");
    }
}

#[test]
fn no_header_occupies_the_key_of_a_webhook() {
    given().system().function(crediting, Subscription::all()).seeds([0]).run(|run| {
        for key in ["evt-1", "%key#anonymous#evt-1", "anonymous#evt-1"] {
            assert_eq!(run.request(webhook, HttpRequest::post("/open", ()).key(key)).status(), 200);
        }
        assert_eq!(run.request(webhook, signed("/paid", "evt-1", 0)).body(), b"private");
        run.settle();
        assert_eq!(cents(run), 253);
    });
}

#[test]
fn a_key_belongs_to_its_caller_who_gets_the_whole_response_for_90_days() {
    given().system().seeds([0]).run(|run| {
        let responses = ["ann", "ann", "bob"].map(|user| run.request(webhook, signed("/paid", "evt-1", 0).user(user)));
        assert!(responses.iter().all(|response| response.body() == b"private"));
        assert_eq!(responses.map(|response| response.header("idempotent-replayed").is_some()), [false, true, false]);
        assert_eq!(days_in_inbox(run), 90);
    });
}

#[test]
fn in_a_transaction_every_false_condition_of_effects_fails_the_commit() {
    let closed =
        || Effects::new().apply_or(Table::new("accounts", ["id"]).item("b").if_exists(), OnConditionFailed::Stale);
    let producer = given().producer(|kit| kit.outbox());
    let producer = producer.when_called(async |outbox| outbox.commit(credit(1).and(closed()).into()).await);
    producer
        .then_returned(|result| assert!(matches!(result, Err(CommitError::ConditionFailed { index: 1, .. }))))
        .then_nothing_written();

    let handler = move |_: Message<Credited>| async move {
        Ok::<_, HandlerError>(Effects::new().emit(Credited { id: "b".to_owned() }).and(closed()))
    };
    given().function(|env| env.consumer("credits", ()).on(handler)).when(&Credited { id: "a".to_owned() }).then_stale();
}

#[test]
fn joined_effects_that_set_one_timer_to_two_times_are_stopped() {
    let at =
        |hours| Effects::new().schedule("due", std::time::Duration::from_hours(hours), Credited { id: "a".to_owned() });
    for (hours, is_stopped) in [(1, false), (2, true)] {
        let handler = move |_: Message<Credited>| async move { Ok::<_, HandlerError>(at(1).and(at(hours))) };
        let scenario =
            given().function(|env| env.consumer("credits", ()).on(handler)).when(&Credited { id: "a".to_owned() });
        assert_eq!(scenario.kit().mistakes().len(), usize::from(is_stopped));
    }
}
