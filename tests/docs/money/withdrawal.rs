use std::collections::BTreeSet;
use std::time::Duration;

use axum::extract::State;
use axum::response::Response;
use axum::routing::post;
use axum::{Json, Router};
use oncebox::prelude::*;
use oncebox_testing::ProviderResult::ResponseLost;
use oncebox_testing::{HttpRequest, Run, SqsMessage, Subscription, System};
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::{bank, given};

#[derive(Serialize, Deserialize)]
struct ChargeDue {
    invoice_id: String,
    cents: i64,
}
oncebox::event!(ChargeDue = "ChargeDue", aggregate "Invoice", id invoice_id);

#[derive(Deserialize)]
struct Paid {
    invoice_id: String,
    payment_id: String,
}

#[derive(Serialize, Deserialize)]
struct RefundDue {
    payment_id: String,
}
oncebox::event!(RefundDue = "RefundDue", aggregate "Payment", id payment_id);

#[derive(Deserialize)]
struct Invoice {
    /// The first of these has settled it.
    #[serde(default)]
    payments: Vec<String>,
}

#[derive(Deserialize)]
struct Charge {
    id: String,
    status: String,
}

async fn charge(due: Message<ChargeDue>, reads: Reads, table: Table) -> Result<HttpCall, HandlerError> {
    let invoice: Invoice = reads.require(&table.unchecked(), &due.invoice_id).await?;
    let call = HttpCall::idempotent(Request::post("/charges").json(&*due)?, Duration::from_hours(24));
    Ok(call.withdraw_if(!invoice.payments.is_empty()).then(async move |response, reads| {
        let Charge { id, status } = response.json()?;
        if status != "succeeded" {
            return Err(HandlerError::permanent("the provider has not confirmed the charge"));
        }
        book(&id, &due.invoice_id, reads, &table).await
    }))
}

/// The route books the payment itself, because an event could wait behind the charge.
async fn pay_by_hand(commit: Commit, State(table): State<Table>, Json(paid): Json<Paid>) -> Response {
    let pay = async |reads| Ok((book(&paid.payment_id, &paid.invoice_id, reads, &table).await?.into(), ()));
    commit.run(pay).await
}

/// Lets the first payment settle the invoice, and refunds any other.
async fn book(payment: &str, invoice: &str, reads: Reads, table: &Table) -> Result<Effects, HandlerError> {
    let Invoice { mut payments } = reads.require(table, invoice).await?;
    if payments.iter().any(|booked| booked == payment) {
        return Ok(Effects::new());
    }
    payments.push(payment.to_owned());
    let booked = Effects::new().apply(table.item(invoice).set("payments", &payments));
    Ok(if payments.len() == 1 { booked } else { booked.emit(RefundDue { payment_id: payment.to_owned() }) })
}

async fn refund(due: Message<RefundDue>) -> Result<HttpCall, HandlerError> {
    Ok(HttpCall::idempotent(Request::post("/refunds").json(&*due)?, Duration::from_hours(24)))
}

fn billing(env: &Env) -> impl Function {
    let consumer = env.consumer("billing", env.table("INVOICES_TABLE", ["id"])).http(env.provider("BANK"));
    consumer.on(charge).on(refund)
}

fn api(env: &Env) -> impl Function {
    let routes = Router::new().route("/payments", post(pay_by_hand));
    env.router("api", routes.with_state(env.table("INVOICES_TABLE", ["id"])))
}

const CHARGED: (u16, &str) = (200, r#"{"id": "card", "status": "succeeded"}"#);
const OUTAGE: Duration = Duration::from_mins(5);

fn system() -> System {
    let given = given().table("invoices", ["id"]).put("invoices", json!({"id": "i-1"}));
    given.system().function(billing, Subscription::all())
}

fn with_crashes() -> System {
    system().seeds(oncebox_tests::case(vec![2], vec![0, 1, 2, 100])).crash_at_every_request()
}

fn charge_due(invoice_id: &str) -> SqsMessage {
    SqsMessage::new(&ChargeDue { invoice_id: invoice_id.into(), cents: 5 }).id("due-1")
}

fn transfer(key: &str) -> HttpRequest {
    HttpRequest::post("/payments", json!({"invoice_id": "i-1", "payment_id": "transfer"})).key(key)
}

/// What has become of the charge of an invoice that was also paid by hand.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum End {
    Withdrawn,
    CardRefunded,
    TransferRefunded,
}

/// Delivers the rest, a late copy of the charge's event, and a second report of the transfer.
fn end(run: &mut Run) -> End {
    run.settle();
    run.publish(charge_due("i-1"));
    assert_eq!(run.request(api, transfer("again")).status(), 200);
    run.settle();

    let carried_out = run.provider("BANK").carried_out();
    let carried_out = carried_out.iter().map(|call| (call.path.as_str(), call.body["payment_id"].as_str()));
    match &Vec::from_iter(carried_out)[..] {
        [] => End::Withdrawn,
        [("/charges", _), ("/refunds", Some("card"))] => End::CardRefunded,
        [("/charges", _), ("/refunds", Some("transfer"))] => End::TransferRefunded,
        other => panic!("the customer has not paid exactly once: {other:?}"),
    }
}

/// Returns the different ends of a story in all runs of a system.
fn ends(system: &System, story: fn(&mut Run)) -> Vec<End> {
    let mut ends = BTreeSet::new();
    system.run(|run| {
        bank(run, CHARGED);
        run.publish(charge_due("i-1"));
        story(run);
        ends.insert(end(run));
    });
    Vec::from_iter(ends)
}

#[test]
fn a_payment_by_hand_withdraws_a_charge_that_waits_for_an_unreachable_provider() {
    let story = |run: &mut Run| {
        run.provider("BANK").down_for(OUTAGE);
        run.wait(Duration::from_secs(20));
        run.request(api, transfer("first"));
    };
    assert_eq!(ends(&system(), story), [End::Withdrawn]);
    // After a crash, only the provider knows that the request never arrived.
    assert_eq!(ends(&with_crashes(), story), [End::Withdrawn, End::CardRefunded]);
}

fn pay_after_a_lost_answer(run: &mut Run) {
    // Every message arrives twice.
    run.provider("BANK").on_send(ResponseLost).on_send(ResponseLost);
    run.wait(Duration::ZERO);
    run.provider("BANK").down_for(OUTAGE);
    run.request(api, transfer("first"));
}

#[test]
fn a_charge_whose_answer_is_lost_is_refunded_after_a_payment_by_hand() {
    assert_eq!(ends(&system(), pay_after_a_lost_answer), [End::CardRefunded]);
}

#[test]
#[ignore = "it computes for long; `make check-whole` runs it"]
fn a_charge_whose_answer_is_lost_is_refunded_despite_a_crash_at_every_request() {
    assert!(ends(&with_crashes(), pay_after_a_lost_answer).contains(&End::CardRefunded));
}

#[test]
fn of_a_charge_and_a_payment_by_hand_that_cross_the_later_one_is_refunded() {
    let race = |run: &mut Run| drop(run.race(api, [transfer("first")]));
    assert_eq!(ends(&system(), race), [End::Withdrawn, End::CardRefunded, End::TransferRefunded]);
}

#[test]
fn a_payment_by_hand_that_is_confirmed_during_a_backlog_prevents_the_charge() {
    let story = |run: &mut Run| {
        run.hold_back(Duration::from_hours(5));
        run.request(api, transfer("first"));
    };
    assert_eq!(ends(&system(), story), [End::Withdrawn]);
}

#[test]
fn an_open_invoice_is_charged_once_after_the_outage_also_if_the_charge_overtakes_it() {
    system().run(|run| {
        let bank = bank(run, CHARGED);
        bank.down_for(OUTAGE);
        run.publish(charge_due("i-2"));
        run.wait(Duration::from_secs(20));
        run.put("invoices", json!({"id": "i-2"}));
        run.settle();
        assert_eq!((bank.carried_out().len(), &run.item("invoices", "i-2")["payments"]), (1, &json!(["card"])));
    });
}
