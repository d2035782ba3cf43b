//! "Decide by another item" of docs/concurrency.md, with its race from testing.md.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Duration;

use axum::Router;
use axum::extract::{Path, State};
use axum::response::Response;
use axum::routing::post;
use oncebox::prelude::*;
use oncebox_testing::{Given, HttpRequest, Run, Subscription, System};
use serde::{Deserialize, Serialize};

#[derive(Serialize, Deserialize)]
struct InvoiceSent {
    id: String,
}
oncebox::event!(InvoiceSent = "InvoiceSent", aggregate "Account", id id);

#[derive(Serialize, Deserialize)]
struct InvoiceDue {
    id: String,
}
oncebox::event!(InvoiceDue = "InvoiceDue", aggregate "Account", id id);

#[derive(Clone)]
struct Billing {
    invoices: Table,
    accounts: Table,
}

/// The state of both the consumer and the router.
fn billing(env: &Env) -> Billing {
    Billing { invoices: env.table("INVOICES_TABLE", ["id"]), accounts: env.table("ACCOUNTS_TABLE", ["id"]) }
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Invoice {
    is_paid: bool,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Account {
    is_suspended: bool,
}

async fn suspend(due: Message<InvoiceDue>, reads: Reads, app: Billing) -> Result<Effects, HandlerError> {
    let invoice: Option<Invoice> = reads.get_item(&app.invoices, &due.id).await?;
    if invoice.is_none_or(|invoice| invoice.is_paid) {
        return Ok(Effects::new());
    }
    Ok(Effects::new().apply(app.accounts.item(&due.id).set("is_suspended", true)))
}

async fn pay(commit: Commit, State(app): State<Billing>, Path(id): Path<String>) -> Response {
    let pay = async |reads: Reads| {
        let account: Account = reads.require(&app.accounts, &id).await?;
        let mut transaction = Transaction::new().apply(app.invoices.item(&id).set("is_paid", true));
        if account.is_suspended {
            transaction = transaction.apply(app.accounts.item(&id).set("is_suspended", false));
        }
        Ok((transaction, ()))
    };
    commit.run(pay).await
}

async fn wait(sent: Message<InvoiceSent>) -> Result<Effects, HandlerError> {
    Ok(Effects::new().schedule("due", Duration::from_hours(14 * 24), InvoiceDue { id: sent.id.clone() }))
}

/// Returns the sample's tables, unless a setting leaves the side `name` without checks.
fn side(env: &Env, name: &str) -> Billing {
    if env.setting_or("UNCHECKED", String::new()) != name {
        return billing(env);
    }
    let Billing { invoices, accounts } = billing(env);
    Billing { invoices: invoices.unchecked(), accounts: accounts.unchecked() }
}

fn billing_api(env: &Env) -> impl Function {
    env.router(
        "payments",
        Router::new().route("/accounts/{id}/payments", post(pay)).with_state(side(env, "route")),
    )
}

fn dunning(unchecked: &str) -> System {
    let given = Given::new().strict().table("invoices", ["id"]).table("accounts", ["id"]);
    let row = serde_json::json!({ "id": "a-1" });
    let given = given.put("invoices", &row).put("accounts", &row).setting("UNCHECKED", unchecked);
    let wire = |env: &'static Env| env.consumer("dunning", side(env, "handler")).on(wait).on(suspend);
    given.system().function(wire, Subscription::all())
}

fn a_paid_account_is_not_suspended(run: &mut Run) {
    run.publish(&InvoiceSent { id: "a-1".into() });
    run.settle();
    run.hold_back(Duration::from_hours(14 * 24));
    run.race(billing_api, [HttpRequest::post("/accounts/a-1/payments", ()).key("key-1")]);
    run.settle();
    assert_ne!(run.item("accounts", "a-1")["is_suspended"], true);
}

#[track_caller]
pub fn assert_fails(system: System, test: fn(&mut Run)) {
    let failure = catch_unwind(AssertUnwindSafe(|| system.run(test))).unwrap_err();
    let message = failure.downcast_ref::<String>().unwrap();
    assert!(message.contains("right` failed"), "{message}");
}

#[test]
fn a_payment_that_races_its_timer_needs_the_checks_of_both_sides() {
    dunning("none").crash_at_every_request().run(a_paid_account_is_not_suspended);
    for unchecked in ["route", "handler"] {
        assert_fails(dunning(unchecked), a_paid_account_is_not_suspended);
    }
}

#[test]
fn a_payment_for_a_deleted_account_gets_404() {
    let given = Given::new().strict().table("invoices", ["id"]).table("accounts", ["id"]);
    given
        .put("invoices", serde_json::json!({ "id": "a-1" }))
        .producer_function(billing_api)
        .when_requested(HttpRequest::post("/accounts/a-1/payments", ()).key("key-1"))
        .then_status(404)
        .then_nothing_written();
}

#[test]
fn an_unpaid_account_is_suspended_until_it_pays() {
    dunning("none").run(|run| {
        run.publish(&InvoiceSent { id: "a-1".into() });
        run.wait(Duration::from_hours(15 * 24));
        assert_eq!(run.item("accounts", "a-1")["is_suspended"], true);
        run.request(billing_api, HttpRequest::post("/accounts/a-1/payments", ()).key("key-1"));
        assert_eq!(run.item("accounts", "a-1")["is_suspended"], false);
    });
}
