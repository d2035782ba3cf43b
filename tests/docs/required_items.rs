//! `Reads::require` in each place that has a `Reads`, as "If the item is missing" of docs/how-to/tables.md describes it.

use std::time::Duration;

use axum::extract::{Path, State};
use axum::routing::{get, post};
use axum::{Json, Router};
use futures::FutureExt;
use oncebox::consumer::{Consumer, Verdict};
use oncebox::dynamodb::Store;
use oncebox::prelude::*;
use oncebox::time::Deadline;
use oncebox_testing::{
    Fault, Given, HttpRequest, MemoryStore, Operation, Scenario, SqsMessage, Subscription, item, text,
};
use serde::{Deserialize, Serialize};
use serde_json::json;

const MISSING: &str = r#"a required item of table "accounts" does not exist"#;

#[derive(Serialize, Deserialize)]
struct Used {
    id: String,
}
oncebox::event!(Used = "Used", aggregate "Account", id id);

/// Every item fits this type, so only its existence can stop a commit.
#[derive(Serialize, Deserialize)]
struct Account {
    #[serde(default)]
    cents: i64,
}

fn used() -> Used {
    Used { id: "ann@example.com".into() }
}

fn accounts() -> Table {
    Table::new("accounts", ["id"])
}

fn without_account() -> Given {
    Given::new().strict().table("accounts", ["id"]).setting("BANK_URL", "https://bank.test")
}

fn with_account() -> Given {
    without_account().put("accounts", used())
}

fn delete(tables: &MemoryStore) {
    let deleted = tables.delete_batch("accounts", vec![item([("id", text(used().id))])]);
    assert!(deleted.now_or_never().unwrap().unwrap().is_empty());
}

async fn debit(reads: &Reads, accounts: &Table, id: &str) -> Result<Effects, HandlerError> {
    let Account { cents } = reads.require(accounts, id).await?;
    Ok(Effects::new().apply(accounts.item(id).set("cents", cents - 5)))
}

fn billing(given: Given, accounts: Table) -> Scenario<Consumer> {
    let charge = async |used: Message<Used>, reads: Reads, table: Table| debit(&reads, &table, &used.id).await;
    given.function(|env| env.consumer("billing", accounts).on(charge))
}

#[test]
fn an_event_is_retried_until_its_item_exists_and_the_error_has_no_key() {
    let early = billing(without_account(), accounts()).when(&used());
    let early = early.then_transient(MISSING).then_nothing_written();
    early.kit().memory().put_value("accounts", used());
    early.redelivered().then_applied().then_has("accounts", used().id, json!({"cents": -5}));

    let late = billing(without_account(), accounts());
    let late = late.when(SqsMessage::new(&used()).retried_for(Duration::from_hours(49)));
    let detail = &late.quarantined()[0].detail;
    assert!(detail.contains(MISSING) && detail.contains("get_item") && !detail.contains("ann@"), "{detail}");
}

#[test]
fn an_item_that_is_deleted_between_the_read_and_the_commit_is_not_created_again() {
    for table in [accounts(), accounts().unchecked(), accounts().folding()] {
        let billing = billing(with_account(), table).before_commit(delete);
        billing.when(&used()).then_transient(MISSING).then_no_item("accounts", [&used().id]);
    }
}

#[test]
fn a_copy_of_an_applied_event_is_a_duplicate_although_its_item_is_gone() {
    let billing = billing(with_account(), accounts()).when(&used()).then_applied();
    delete(billing.kit().memory());
    billing.republished().then_duplicate().redelivered().then_duplicate();
}

#[test]
fn a_dry_run_says_that_the_event_would_be_retried() {
    let charge = async |used: Message<Used>, reads: Reads, table: Table| debit(&reads, &table, &used.id).await;
    let event = json!({"specversion": "1.0", "id": "e-1", "source": "/", "type": "Used", "data": used()});
    let test = without_account().producer(|kit| kit.database()).when_called(async |database| {
        let consumer = Consumer::with_state("billing", database.clone(), accounts()).inbox("inbox").on(charge);
        let deadline = Deadline::after(database.now(), Duration::from_secs(10));
        consumer.build().unwrap().dry_run([&*event.to_string()], deadline).await
    });
    test.then_nothing_written().then_returned(|verdicts| {
        assert!(
            matches!(&verdicts[..], [Verdict::Transient(error)] if error.contains(MISSING)),
            "{verdicts:?}"
        );
    });
}

#[test]
fn after_a_call_the_event_is_retried_and_redriven_without_a_second_charge() {
    for has_key in [true, false] {
        let charge = move |used: Message<Used>| async move {
            let request = Request::post("/charges");
            let call = if has_key {
                HttpCall::idempotent(request, Duration::from_hours(24))
            } else {
                HttpCall::not_idempotent(request, OnUnknown::Quarantine)
            };
            Ok::<_, HandlerError>(call.then(async move |_, reads| debit(&reads, &accounts(), &used.id).await))
        };
        let wire = move |env: &'static Env| env.consumer("billing", ()).http(env.provider("BANK")).on(charge);
        without_account().system().function(wire, Subscription::all()).seeds([0]).run(|run| {
            run.provider("BANK").idempotent("Idempotency-Key");
            run.publish(&used());
            run.settle();
            assert!(run.quarantined().iter().any(|message| message.detail.contains(MISSING)));
            assert!(run.items("accounts").is_empty());

            run.put("accounts", used());
            run.redrive();
            run.settle();
            assert_eq!(run.item("accounts", used().id)["cents"], -5);
            assert_eq!(run.provider("BANK").carried_out().len(), 1);
        });
    }
}

fn api(env: &Env) -> impl Function {
    async fn show(reads: Reads, Path(id): Path<String>) -> Result<Json<Account>, ApiError> {
        Ok(Json(reads.require(&accounts(), id).await?))
    }
    async fn show_with_anyhow(reads: Reads, Path(id): Path<String>) -> Result<Json<Account>, ApiError> {
        let load = async { anyhow::Ok(reads.require(&accounts(), id).await?) };
        Ok(Json(anyhow::Context::context(load.await, "the account was not loaded")?))
    }
    async fn charge(
        commit: Commit,
        State(table): State<Table>,
        Path(id): Path<String>,
    ) -> impl axum::response::IntoResponse {
        commit
            .run(async |reads: Reads| Ok((debit(&reads, &table, &id).await?.into(), "charged")))
            .await
    }
    let routes = Router::new()
        .route("/{id}", post(charge).get(show))
        .route("/anyhow/{id}", get(show_with_anyhow));
    env.router("accounts", routes.with_state(accounts()))
}

fn charge_request() -> HttpRequest {
    HttpRequest::post("/ann@example.com", ()).key("first")
}

#[test]
fn a_route_answers_404_and_names_neither_table_nor_key() {
    let reads = ["/ann@example.com", "/anyhow/ann@example.com"].map(HttpRequest::get);
    for request in reads.into_iter().chain([charge_request()]) {
        let api = without_account().producer_function(api).when_requested(request);
        let api = api.then_status(404).then_nothing_written();
        let detail = "an item that the request needs does not exist";
        assert_eq!(api.body(), json!({"type": "urn:oncebox:not-found", "status": 404, "detail": detail}));
    }
}

#[test]
fn a_read_that_fails_is_no_404() {
    let api = with_account().producer_function(api).with_fault_on(Operation::Get, Fault::Rejected);
    api.when_requested(HttpRequest::get("/ann@example.com")).then_status(500);
}

#[test]
fn a_key_can_be_used_again_after_404_and_a_repeat_gets_its_response_after_a_deletion() {
    let api = without_account().producer_function(api).when_requested(charge_request()).then_status(404);
    api.kit().memory().put_value("accounts", used());
    let api = api.when_requested(charge_request()).then_status(200);

    delete(api.kit().memory());
    let api = api.when_requested(charge_request()).then_status(200).then_nothing_written();
    assert_eq!(api.body(), "charged");
}

#[test]
fn a_request_whose_item_is_deleted_before_its_commit_gets_404() {
    let api = with_account().producer_function(api).before_commit(delete);
    api.when_requested(charge_request())
        .then_status(404)
        .then_no_item("accounts", [&used().id]);
}

#[test]
fn another_producer_gets_the_error_and_commits_nothing() {
    let test = without_account().producer(|kit| kit.outbox()).when_called(async |outbox| {
        let charge = async |reads: Reads| Ok((debit(&reads, &accounts(), &used().id).await?.into(), ()));
        outbox.run::<(), Error>(charge).await
    });
    test.then_nothing_written().then_returned(|result| {
        assert!(result.as_ref().is_err_and(|error| error.to_string().contains(MISSING)))
    });
}
