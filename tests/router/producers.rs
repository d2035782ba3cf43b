//! A producer that reads and decides takes its key first, so that a repeat is recognised whatever it now decides.

use std::time::Duration;

use axum::Router;
use oncebox::inbox::IdempotentRequest;
use oncebox::prelude::*;
use oncebox_testing::{Given, HttpRequest, MemoryStore, Run, database};
use serde_json::{Value, json};
use tokio::time::sleep;

use crate::shop::{Order, given, order};

fn tickets() -> Table {
    Table::new("orders", ["id"])
}

fn one_ticket() -> Given {
    given().put("orders", json!({ "id": "show", "quantity": 1 }))
}

fn purchase(key: &str) -> IdempotentRequest {
    IdempotentRequest::new("buy", "ann", &key.parse().unwrap(), "show")
}

fn take() -> Transaction {
    Transaction::new().apply(tickets().item("show").subtract("quantity", 1))
}

async fn decide(reads: Reads) -> Result<(Transaction, &'static str), Error> {
    match reads.get_item(&tickets(), "show").await? {
        Some(Order { quantity: 1.., .. }) => Ok((take(), "bought")),
        _ => Err("sold out".into()),
    }
}

async fn buy(key: String, outbox: Outbox, (): ()) -> Result<String, Error> {
    outbox.run_idempotent(purchase(&key), decide).await
}

fn bought(run: &mut Run, key: &str) -> Option<Value> {
    run.invoke(|env| env.producer((), buy), key).ok()
}

#[test]
fn a_repeated_purchase_of_the_last_ticket_gets_its_first_response() {
    one_ticket().system().crash_at_every_request().run(|run| {
        let answers = ["k-1", "k-1", "k-2"].map(|key| bought(run, key));
        assert_eq!(answers, [Some(json!("bought")), Some(json!("bought")), None]);

        run.put("orders", json!({ "id": "show", "quantity": 5 }));
        assert!(["k-1", "k-2", "k-2"].iter().all(|key| bought(run, key).is_some()));
        assert_eq!(run.item("orders", "show")["quantity"], 4);
    });
}

#[test]
fn it_stores_the_row_of_an_idempotent_transaction_and_returns_the_response_of_one() {
    let producer = || one_ticket().producer(|kit| kit.outbox());
    let run = producer().when_called(async |outbox| outbox.run_idempotent(purchase("k"), decide).await.unwrap());
    let commit = producer().when_called(async |outbox| {
        outbox.commit(take().idempotent(purchase("k").response("bought"))).await.unwrap();
        assert_eq!(outbox.run_idempotent(purchase("k"), decide).await.unwrap(), "bought");

        let other = IdempotentRequest::new("buy", "ann", &"k".parse().unwrap(), "another show");
        let error = outbox.run_idempotent(other, decide).await.unwrap_err();
        assert!(matches!(error.downcast_ref(), Some(CommitError::IdempotencyKeyReused)));
    });
    assert_eq!(run.kit().memory().items("inbox"), commit.kit().memory().items("inbox"));
}

#[tokio::test(start_paused = true)]
async fn a_slow_attempt_does_not_commit_after_its_repeat_was_refused() {
    let store = MemoryStore::new().table("orders", ["id"]);
    let outbox = Outbox::new(database(store.clone()), "outbox", "/shop").inbox("inbox");
    let after = async |seconds, decision: Result<(), &'static str>| {
        let decide = async |_| {
            sleep(Duration::from_secs(seconds)).await;
            decision.map(|()| (take(), "bought")).map_err(Error::from)
        };
        outbox.run_idempotent(purchase("k"), decide).await.unwrap_err()
    };
    let (slow, _) = tokio::join!(after(2, Ok(())), after(1, Err("the offer has ended")));
    assert!(matches!(slow.downcast_ref(), Some(CommitError::RequestInProgress)) && store.items("orders").is_empty());
}

#[test]
fn a_key_in_a_producer_s_closure_is_stopped_unless_it_is_committed_or_allowed() {
    async fn inside(key: String, outbox: Outbox, (): ()) -> Result<(), Error> {
        outbox.run(async |_| Ok((take().idempotent(purchase(&key)), ()))).await
    }
    let error = |run: &mut Run| run.invoke(|env| env.producer((), inside), "k").err().map(|error| error.to_string());
    one_ticket().system().seeds([0]).run(|run| {
        assert!(error(run).unwrap().contains("outbox.run_idempotent"));
        assert_eq!((run.mistakes(), run.items("inbox").len()), (vec!["key-in-closure"], 0));

        assert!(bought(run, "k").is_some());
        assert!(error(run).unwrap().contains("already committed"));
    });
    one_ticket()
        .setting("ALLOW_MISTAKES", "key-in-closure")
        .system()
        .seeds([0])
        .run(|run| assert_eq!(error(run), None));
}

#[test]
fn a_key_in_a_route_s_closure_is_stopped() {
    let route =
        async |commit: Commit| commit.key_optional().run(async |_| Ok((take().idempotent(purchase("k")), ()))).await;
    for request in [order("k-1"), HttpRequest::post("/", ())] {
        let api = one_ticket().producer_function(|env| env.router("shop", Router::new().fallback(route)));
        let api = api.when_requested(request);
        assert_eq!(api.kit().mistakes(), ["key-in-closure"]);
        api.then_status(500).then_nothing_written();
    }
}

#[test]
fn a_response_that_the_closure_would_replace_is_stopped() {
    let scenario = one_ticket()
        .producer(|kit| kit.outbox())
        .when_called(async |outbox| outbox.run_idempotent(purchase("k").response("mine"), decide).await.unwrap_err());
    assert_eq!(scenario.kit().mistakes(), ["argument-ignored"]);
    scenario.then_nothing_written();
}
