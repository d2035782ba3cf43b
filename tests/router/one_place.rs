//! A request reads inside the closure that commits, and a route commits with a key.

use std::time::Duration;

use aws_sdk_dynamodb::types::AttributeValue;
use axum::Router;
use axum::extract::{Request, State};
use axum::middleware::{Next, from_fn_with_state};
use axum::response::Response;
use axum::routing::{MethodRouter, get, post};
use futures::future::join_all;
use oncebox::inbox::IdempotentRequest;
use oncebox::prelude::*;
use oncebox_testing::{Fault, Given, HttpRequest, MemoryStore, Producer, Scenario};
use serde::Deserialize;
use serde_json::json;

use crate::shop::{Api, order, then_problem};

#[derive(Default, Deserialize)]
#[serde(default)]
struct Account {
    cents: i64,
    is_frozen: bool,
}

fn accounts() -> Table {
    Table::new("accounts", ["id"])
}

fn given() -> Given {
    Given::new().table("accounts", ["id"]).put("accounts", json!({"id": "a", "cents": 100}))
}

fn add(id: &str, cents: i64) -> Transaction {
    Transaction::new().apply(accounts().item(id).add("cents", cents).or_create())
}

async fn read(reads: &Reads) -> Result<Account, HandlerError> {
    Ok(reads.get_item(&accounts(), "a").await?.unwrap_or_default())
}

async fn read_outside(outbox: &Outbox) -> Account {
    outbox.get_item(&accounts(), "a").await.unwrap().unwrap_or_default()
}

fn producer(given: Given) -> Scenario<Producer<(Outbox, MemoryStore)>> {
    given.producer(|kit| (kit.outbox(), kit.memory().clone()))
}

fn api(given: Given, route: MethodRouter<Outbox>) -> Api<()> {
    given.producer_function(|env| env.router("bank", Router::new().route("/orders", route).with_state(env.outbox())))
}

/// Returns the text of the stop of a commit after a read outside of a closure.
#[track_caller]
fn stop<T>(result: Result<T, CommitError>) -> String {
    match result {
        Err(CommitError::Stopped(text)) if text.contains("read-outside-closure") => text,
        other => panic!("{:?}", other.map(drop)),
    }
}

#[track_caller]
fn assert_stopped(api: Api, mistake: &str) {
    assert_eq!(api.kit().mistakes(), [mistake]);
    then_problem(api, 500, "failed").then_nothing_written();
}

#[test]
fn every_commit_after_a_read_outside_of_a_closure_is_stopped() {
    let scenario = producer(given()).when_called(async |(outbox, _)| {
        let account = read_outside(outbox).await;
        stop(outbox.commit(Transaction::new().apply(accounts().item("a").set("status", "billing"))).await);
        let bill = || Transaction::new().apply(accounts().item("a").set("cents", account.cents - 10));
        stop(outbox.commit(bill()).await);
        stop(outbox.run(async |_| Ok((bill(), ()))).await);
        let key = IdempotentRequest::new("jobs", "ann", &"k".parse().unwrap(), "");
        stop(outbox.run_idempotent(key, async |_| Ok((bill(), ""))).await);
    });
    assert_eq!(scenario.kit().mistakes(), ["read-outside-closure"]);
    scenario.then_nothing_written();
}

#[test]
fn joined_flows_that_read_outside_of_a_closure_are_all_stopped() {
    let scenario = producer(given()).when_called(async |(outbox, _)| {
        let flow = async |millis| {
            read_outside(outbox).await;
            tokio::time::sleep(Duration::from_millis(millis)).await;
            stop(outbox.commit(add("bob", 10)).await);
        };
        join_all([10, 500].map(flow)).await;
    });
    assert_eq!(scenario.kit().mistakes(), ["read-outside-closure"]);
}

#[test]
fn a_closure_for_each_commit_keeps_a_deposit_and_pays_nobody_from_a_frozen_account() {
    let scenario = producer(given().strict()).when_called(async |(outbox, memory)| {
        for (payee, is_frozen) in [("bob", false), ("eve", true), ("joe", true)] {
            let pay = async |reads: Reads| {
                let account = read(&reads).await?;
                let paid = add(payee, 10).apply(accounts().item("a").set("cents", account.cents - 10));
                Ok::<_, Error>((if account.is_frozen { Transaction::new() } else { paid }, ()))
            };
            outbox.run(pay).await.unwrap();
            let cents = memory.value::<Account>("accounts", "a").unwrap().cents + 50;
            memory.put_value("accounts", json!({"id": "a", "cents": cents, "is_frozen": is_frozen}));
        }
    });
    let scenario = scenario.then_has("accounts", "a", json!({"cents": 100 - 2 * 10 + 3 * 50}));
    scenario.then_has("accounts", "eve", json!({"cents": 10})).then_no_item("accounts", ["joe"]);
}

#[test]
fn the_stop_offers_unchecked_only_for_an_item_that_the_commit_does_not_write() {
    // Of so many reads, the request remembers only the table.
    for (other_reads, written, is_offered) in [(0, "bob", true), (0, "a", false), (150, "a", false)] {
        let scenario = producer(given()).when_called(async |(outbox, _)| {
            for id in 0..other_reads {
                outbox.get_item::<Account>(&accounts(), id.to_string()).await.unwrap();
            }
            read_outside(outbox).await;
            let text = stop(outbox.commit(add(written, 10)).await);
            assert!(text.contains(r#"table "accounts""#) && text.contains("closure of commit.run or outbox.run"));
            assert_eq!(text.contains("unchecked"), is_offered, "{text}");
        });
        assert_eq!(scenario.kit().mistakes(), ["read-outside-closure"]);
    }
}

#[test]
fn a_read_after_the_last_commit_or_beside_an_empty_one_is_not_stopped() {
    producer(given().strict()).when_called(async |(outbox, _)| {
        outbox.get_item::<Account>(&accounts().unchecked(), "a").await.unwrap();
        outbox.commit(add("a", 10)).await.unwrap();
        assert_eq!(read_outside(outbox).await.cents, 110);
        outbox.commit(Transaction::new()).await.unwrap();
        outbox.run(async |reads| Ok::<_, Error>((Transaction::new(), read(&reads).await?))).await.unwrap();
    });
    let route = async |commit: Commit, reads: Reads| {
        commit.run(async |_| Ok((add("a", 10), ()))).await;
        Ok::<_, ApiError>(read(&reads).await?.cents.to_string())
    };
    assert_eq!(api(given().strict(), post(route)).when_requested(order("k")).body(), 110);
}

async fn pay(commit: Commit) -> Response {
    commit.run(async |_| Ok((add("bob", 10), ()))).await
}

#[test]
fn a_route_is_stopped_wherever_it_reads_outside_of_its_closure() {
    async fn before(commit: Commit, reads: Reads) -> Result<Response, ApiError> {
        read(&reads).await?;
        Ok(pay(commit).await)
    }
    async fn list(commit: Commit, reads: Reads) -> Result<Response, ApiError> {
        reads.all::<Account>(accounts().scan()).await?;
        Ok(pay(commit).await)
    }
    async fn with_outbox(commit: Commit, State(outbox): State<Outbox>) -> Response {
        read_outside(&outbox).await;
        pay(commit).await
    }
    async fn spawned(commit: Commit, reads: Reads) -> Result<Response, ApiError> {
        tokio::spawn(before(commit, reads)).await?
    }
    for route in [post(before), post(list), post(with_outbox), post(spawned)] {
        assert_stopped(api(given(), route).when_requested(order("k")), "read-outside-closure");
    }
    let link = HttpRequest::new("GET", "/orders").key("k");
    assert_stopped(api(given(), get(before)).when_requested(link), "read-outside-closure");
}

#[test]
fn a_task_is_stopped_for_the_reads_of_its_request_also_after_the_response() {
    async fn in_background(commit: Commit, reads: Reads) -> Result<(), ApiError> {
        read(&reads).await?;
        tokio::spawn(async {
            tokio::time::sleep(Duration::from_secs(1)).await;
            commit.key_optional().run(async |_| Ok((add("bob", 10), ()))).await
        });
        Ok(())
    }
    let scenario = api(given(), post(in_background)).when_called(async |invoke| {
        invoke(&json!(HttpRequest::post("/orders", ())).to_string()).await.unwrap();
        tokio::time::sleep(Duration::from_secs(2)).await;
    });
    assert_eq!(scenario.kit().mistakes(), ["read-outside-closure"]);
    scenario.then_no_item("accounts", ["bob"]);

    async fn spawning((): (), outbox: Outbox, (): ()) -> Result<(), Error> {
        read_outside(&outbox).await;
        Ok(tokio::spawn(async move { outbox.commit(add("bob", 10).safe_to_repeat()).await.map(drop) }).await??)
    }
    let scenario = given().producer_function(|env| env.producer((), spawning)).when_invoked(json!(null));
    assert_eq!(scenario.kit().mistakes(), ["read-outside-closure"]);
    scenario.then_nothing_written();
}

async fn charge(State(outbox): State<Outbox>) -> Result<(), ApiError> {
    Ok(outbox.commit(add("a", -10)).await.map(drop)?)
}

#[test]
fn a_route_that_commits_through_the_outbox_is_stopped_with_and_without_a_key() {
    let run = async |State(outbox): State<Outbox>| outbox.run(async |_| Ok::<_, ApiError>((add("a", -10), ()))).await;
    let spawned = async |outbox: State<Outbox>| tokio::spawn(charge(outbox)).await.unwrap();
    for route in [post(charge), post(run), post(spawned)] {
        for request in [order("k"), HttpRequest::post("/orders", ())] {
            assert_stopped(api(given(), route.clone()).when_requested(request), "commit-without-key");
        }
    }
    let head = api(given(), get(charge)).when_requested(HttpRequest::new("HEAD", "/orders"));
    assert_eq!(head.kit().mistakes(), ["commit-without-key"]);
    head.then_status(500).then_nothing_written();
}

#[test]
fn a_route_with_either_kind_of_key_debits_once_and_one_that_only_reads_is_not_stopped() {
    let remedy = async |commit: Commit| commit.key_optional().run(async |_| Ok((add("a", -10), ()))).await;
    let own_key = async |State(outbox): State<Outbox>| {
        let key = IdempotentRequest::new("charges", "ann", &"own".parse().unwrap(), "");
        outbox.run_idempotent(key, async |_| Ok::<_, ApiError>((add("a", -10), "charged"))).await
    };
    let show = async |State(outbox): State<Outbox>| {
        outbox.run(async |reads| Ok::<_, ApiError>((Transaction::new(), read(&reads).await?.cents.to_string()))).await
    };
    for (route, cents) in [(post(remedy), 90), (post(own_key), 90), (post(show), 100)] {
        let api = api(given().strict(), route).when_requested(order("k")).then_status(200);
        api.when_requested(order("k")).then_status(200).then_has("accounts", "a", json!({"cents": cents}));
    }
}

#[test]
fn a_login_layer_can_read_and_renew_its_session_and_its_route_can_still_be_repeated() {
    let renewal = || Transaction::new().apply(accounts().item("session").set("cents", 1).or_create()).safe_to_repeat();
    let login = move |State((outbox, is_inside)): State<(Outbox, bool)>, reads: Reads, request: Request, next: Next| async move {
        if is_inside {
            let renew = async move |reads: Reads| {
                reads.get_item::<Account>(&accounts(), "session").await?;
                Ok::<_, ApiError>((renewal(), ()))
            };
            outbox.run(renew).await?;
        } else {
            reads.get_item::<Account>(&accounts().unchecked(), "session").await?;
            outbox.commit(renewal()).await?;
        }
        Ok::<_, ApiError>(next.run(request).await)
    };
    for is_inside in [true, false] {
        let api = given().strict().producer_function(|env| {
            let login = from_fn_with_state((env.outbox(), is_inside), login);
            env.router("bank", Router::new().route("/orders", post(pay)).layer(login))
        });
        // After a renewal that could do harm, the client would be told not to repeat its request.
        let api = api.with_fault(Fault::Pass).with_constant_fault(Fault::Throttled).when_requested(order("k"));
        let api = then_problem(api, 503, "unavailable").then_has("accounts", "session", json!({"cents": 1}));
        let api = api.with_constant_fault(Fault::Pass).when_requested(order("k")).then_status(200);
        api.when_requested(order("k")).then_status(200).then_has("accounts", "bob", json!({"cents": 10}));
    }
}

#[test]
fn a_closure_that_commits_itself_is_stopped_whatever_it_makes_of_the_error() {
    for how in ["passes it on", "ignores it", "refuses", "commits nothing"] {
        let route = move |commit: Commit, outbox: State<Outbox>| async move {
            let buy = async move |_| match (charge(outbox).await, how) {
                (Err(error), "passes it on") => Err(error),
                (_, "refuses") => Err(ApiError::new(402, "no money")),
                (_, "commits nothing") => Ok((Transaction::new(), ())),
                _ => Ok((add("bob", 10), ())),
            };
            commit.key_optional().run(buy).await
        };
        for request in [order("k"), HttpRequest::post("/orders", ())] {
            assert_stopped(api(given(), post(route)).when_requested(request), "write-in-handler");
        }
    }
}

#[test]
fn a_closure_cannot_write_with_an_sdk_client_but_a_committed_request_gets_its_response() {
    let with = |writes: bool| {
        move |env: &'static Env| {
            let route = move |commit: Commit, State(client): State<aws_sdk_dynamodb::Client>| async move {
                let decide = async move |_| {
                    if writes {
                        let key = AttributeValue::S("a".into());
                        client.delete_item().table_name("accounts").key("id", key).send().await?;
                    }
                    Ok((add("bob", 10), "paid"))
                };
                commit.run(decide).await
            };
            let client = aws_sdk_dynamodb::Client::new(env.aws());
            env.router("bank", Router::new().route("/orders", post(route)).with_state(client))
        }
    };
    given().system().seeds([0]).run(|run| {
        assert_eq!(run.request(with(false), order("old")).status(), 200);
        assert_eq!(run.request(with(true), order("old")).body(), b"paid");
        assert_eq!(run.mistakes(), [""; 0]);

        assert_eq!(run.request(with(true), order("new")).status(), 500);
        assert_eq!((run.mistakes(), run.kit().provider("AWS").requests().len()), (vec!["write-in-handler"], 0));
    });
}

#[test]
fn concurrent_requests_renew_one_session_if_its_read_is_in_the_closure() {
    async fn login(State(outbox): State<Outbox>, request: Request, next: Next) -> Result<Response, ApiError> {
        let renew = async |reads: Reads| {
            let session: Account = reads.get_item(&accounts(), "session").await?.unwrap_or_default();
            let renewal = accounts().item("session").set("cents", session.cents + 1).or_create();
            Ok::<_, ApiError>((Transaction::new().apply(renewal).safe_to_repeat(), ()))
        };
        outbox.run(renew).await?;
        Ok(next.run(request).await)
    }
    async fn deposit(commit: Commit) -> Response {
        commit.run(async |_| Ok((add("a", 1), ()))).await
    }
    fn bank(env: &Env) -> impl Function {
        env.router("bank", Router::new().route("/orders", post(deposit)).layer(from_fn_with_state(env.outbox(), login)))
    }
    given().strict().system().run(|run| {
        let responses = run.race(bank, [order("k"), order("other")]);
        assert!(responses.iter().all(|response| response.status() == 200), "{responses:?}");
        assert_eq!(run.item("accounts", "a")["cents"], 102);
    });
}
