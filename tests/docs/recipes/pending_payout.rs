//! docs/how-to/settle-a-pending-payout.md

use std::time::Duration;

use oncebox::prelude::*;
use oncebox_testing::{Given, ProviderResult, Run, Subscription, System};
use serde::{Deserialize, Serialize};
use serde_json::json;

#[derive(Clone)]
struct Tables {
    payouts: Table,
    accounts: Table,
}

#[derive(Clone, Copy, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Status {
    Pending,
    Succeeded,
    Failed,
}

#[derive(Deserialize)]
struct Payout {
    account_id: String,
    cents: u64,
    status: Status,
}

#[derive(Serialize, Deserialize)]
struct PayoutDue {
    payout_id: String,
    cents: u64,
}
oncebox::event!(PayoutDue = "PayoutDue", aggregate "Payout", id payout_id);

/// The body of the provider's response, and the event that the webhook's route emits.
#[derive(Serialize, Deserialize)]
struct PayoutReported {
    payout_id: String,
    status: Status,
}
oncebox::event!(PayoutReported = "PayoutReported", aggregate "Payout", id payout_id);

async fn send(due: Message<PayoutDue>, app: Tables) -> Result<HttpCall, HandlerError> {
    let call = HttpCall::idempotent(Request::post("/payouts").json(&*due)?, Duration::from_hours(24));
    Ok(call.then(async move |response, reads| book(&response.json()?, &reads, &app).await))
}

async fn on_webhook(
    report: Message<PayoutReported>,
    reads: Reads,
    app: Tables,
) -> Result<Effects, HandlerError> {
    book(&report, &reads, &app).await
}

/// Books the first final status, whether the response or a webhook brings it.
async fn book(report: &PayoutReported, reads: &Reads, app: &Tables) -> Result<Effects, HandlerError> {
    let payout: Payout = reads.require(&app.payouts, &report.payout_id).await?;
    if report.status == Status::Pending || report.status == payout.status {
        return Ok(Effects::new());
    }
    if payout.status != Status::Pending {
        return Err(HandlerError::permanent("the provider has reported two different results"));
    }

    let booked = Effects::new().apply(app.payouts.item(&report.payout_id).set("status", report.status));
    Ok(match report.status {
        Status::Failed => booked.apply(app.accounts.item(&payout.account_id).add("cents", payout.cents)),
        Status::Succeeded | Status::Pending => booked,
    })
}

pub fn payouts(env: &Env) -> impl Function {
    let payouts = env.table("PAYOUTS_TABLE", ["payout_id"]);
    let app = Tables { payouts, accounts: env.table("ACCOUNTS_TABLE", ["account_id"]) };
    env.consumer("payouts", app).http(env.provider("BANK")).on(send).on(on_webhook)
}

fn system() -> System {
    Given::new()
        .strict()
        .setting("BANK_URL", "https://bank.test")
        .table("payouts", ["payout_id"])
        .table("accounts", ["account_id"])
        .put("payouts", json!({ "payout_id": "p-1", "account_id": "a-1", "cents": 100, "status": "pending" }))
        .put("accounts", json!({ "account_id": "a-1", "cents": 0 }))
        .system()
        .function(payouts, Subscription::all())
}

fn report(status: Status) -> PayoutReported {
    PayoutReported { payout_id: "p-1".into(), status }
}

/// Starts a payout, for which the bank responds with this status.
fn start(run: &mut Run, status: Status) {
    run.provider("BANK")
        .idempotent("Idempotency-Key")
        .always(move |_| Response::new(200, json!(report(status)).to_string()));
    run.publish(&PayoutDue { payout_id: "p-1".into(), cents: 100 });
}

#[track_caller]
fn assert_booked(run: &Run, status: Status, cents_returned: u64) {
    assert_eq!(run.item("payouts", "p-1")["status"], json!(status));
    assert_eq!(run.item("accounts", "a-1")["cents"], cents_returned);
    assert_eq!(run.provider("BANK").carried_out().len(), 1);
}

#[test]
fn a_payout_stays_pending_until_its_webhook_and_a_late_pending_changes_nothing() {
    system().run(|run| {
        start(run, Status::Pending);
        run.settle();
        assert_booked(run, Status::Pending, 0);
        for status in [Status::Succeeded, Status::Pending] {
            run.publish(&report(status));
            run.settle();
            assert_booked(run, Status::Succeeded, 0);
        }
    });
}

#[test]
fn a_failure_returns_the_money_once_also_if_webhooks_overtake_a_lost_response() {
    for response in [Status::Pending, Status::Failed] {
        system().run(|run| {
            run.provider("BANK").on_send(ProviderResult::ResponseLost);
            start(run, response);
            run.publish(&report(Status::Failed));
            run.publish(&report(Status::Failed));
            run.settle();
            assert_booked(run, Status::Failed, 100);
        });
    }
}

#[test]
fn a_second_final_result_waits_for_a_person() {
    system().run(|run| {
        start(run, Status::Succeeded);
        run.settle();
        run.publish(&report(Status::Failed));
        run.settle();
        assert!(!run.quarantined().is_empty());
        assert_booked(run, Status::Succeeded, 0);
    });
}
