use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use oncebox::consumer::Consumer;
use oncebox::http::Provider;
use oncebox::operations::final_discard;
use oncebox::prelude::*;
use oncebox::quarantine::{QuarantinedMessage, Reason};
use oncebox::time::Deadline;
use oncebox_testing::ProviderResult::ResponseLost;
use oncebox_testing::{Run, SqsMessage, Subscription, System};
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::{bank, given};

#[derive(Serialize, Deserialize)]
struct ChargeDue {
    invoice_id: String,
    cents: i64,
}
oncebox::event!(ChargeDue = "ChargeDue", aggregate "Invoice", id invoice_id);

#[derive(Serialize, Deserialize)]
struct PaidByHand {
    invoice_id: String,
    payment_id: String,
}
oncebox::event!(PaidByHand = "PaidByHand", aggregate "Invoice", id invoice_id);

#[derive(Serialize, Deserialize)]
struct RefundDue {
    payment_id: String,
}
oncebox::event!(RefundDue = "RefundDue", aggregate "Payment", id payment_id);

#[derive(Deserialize)]
struct Invoice {
    /// The payment that has settled it.
    paid_by: Option<String>,
}

#[derive(Deserialize)]
struct Charge {
    id: String,
    status: String,
}

async fn charge(due: Message<ChargeDue>, reads: Reads, table: Table) -> Result<Option<HttpCall>, HandlerError> {
    let Some(Invoice { paid_by: None }) = reads.get_item(&table.unchecked(), &due.invoice_id).await? else {
        return Ok(None);
    };
    let call = HttpCall::idempotent(Request::post("/charges").json(&*due)?, Duration::from_hours(24));
    Ok(Some(call.then(async move |response, reads| {
        let Charge { id, status } = response.json()?;
        if status != "succeeded" {
            return Err(HandlerError::permanent("the provider has not confirmed the charge"));
        }
        book(id, &due.invoice_id, reads, table).await
    })))
}

async fn paid_by_hand(paid: Message<PaidByHand>, reads: Reads, table: Table) -> Result<Effects, HandlerError> {
    book(paid.payment_id.clone(), &paid.invoice_id, reads, table).await
}

/// Lets the first payment settle the invoice, and refunds any other.
async fn book(payment_id: String, id: &str, reads: Reads, table: Table) -> Result<Effects, HandlerError> {
    let invoice: Invoice = reads.require(&table, id).await?;
    Ok(match invoice.paid_by {
        None => Effects::new().apply(table.item(id).set("paid_by", payment_id)),
        Some(first) if first == payment_id => Effects::new(),
        Some(_) => Effects::new().emit(RefundDue { payment_id }),
    })
}

async fn refund(due: Message<RefundDue>) -> Result<HttpCall, HandlerError> {
    Ok(HttpCall::idempotent(Request::post("/refunds").json(&*due)?, Duration::from_hours(24)))
}

fn billing(env: &Env) -> impl Function {
    let consumer = env.consumer("billing", env.table("INVOICES_TABLE", ["id"])).http(env.provider("BANK"));
    consumer.on(charge).on(paid_by_hand).on(refund)
}

const CHARGED: (u16, &str) = (200, r#"{"id": "card", "status": "succeeded"}"#);
const OUTAGE: Duration = Duration::from_hours(5);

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

fn pay_by_hand(run: &mut Run) {
    run.publish(&PaidByHand { invoice_id: "i-1".into(), payment_id: "transfer".into() });
}

/// Discards a message finally, as the operator does before a refund. Returns whether that has ended a call.
fn discard(run: &mut Run, message: &QuarantinedMessage) -> bool {
    let answer = run.call(async |kit| {
        let bank = Provider::new("pending-calls", "https://bank.test", Arc::new(kit.provider("BANK"))).unwrap();
        let consumer = Consumer::with_state("billing", kit.database(), Table::new("invoices", ["id"]));
        let consumer = consumer.inbox("inbox").quarantine("quarantine").http(bank).on(charge).build().unwrap();
        let deadline = Deadline::after(kit.database().now(), Duration::from_secs(30));
        consumer.answer_final_discard(&final_discard::Request::commit(message)?, deadline).await
    });
    answer.is_ok_and(|report| report.events[0].call.is_some())
}

/// What has become of the charge of an invoice that was also paid by hand.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum End {
    Withdrawn,
    /// A crash has left a call of which only the provider knows that it never arrived.
    QuarantinedUnsent,
    QuarantinedCharged,
    CardRefunded,
    TransferRefunded,
}

/// Delivers the rest, lets the operator discard what is in quarantine, and delivers a late copy of the charge's event.
fn end(run: &mut Run) -> End {
    run.settle();
    let quarantined = run.quarantined();
    assert!(quarantined.iter().all(|message| message.event_type == "ChargeDue"));
    let is_discarded = quarantined.iter().any(|message| discard(run, message));
    run.wait(OUTAGE);
    run.publish(charge_due("i-1"));
    run.settle();
    assert_eq!(
        (run.quarantined().len(), run.item("invoices", "i-1")["paid_by"].is_string()),
        (quarantined.len(), true)
    );

    let carried_out = run.provider("BANK").carried_out();
    let carried_out = carried_out.iter().map(|call| (call.path.as_str(), call.body["payment_id"].as_str()));
    match (&Vec::from_iter(carried_out)[..], is_discarded) {
        ([], false) => End::Withdrawn,
        ([], true) => End::QuarantinedUnsent,
        ([("/charges", _)], true) => End::QuarantinedCharged,
        ([("/charges", _), ("/refunds", Some("card"))], false) => End::CardRefunded,
        ([("/charges", _), ("/refunds", Some("transfer"))], false) => End::TransferRefunded,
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
    println!("{ends:?}");
    Vec::from_iter(ends)
}

#[test]
fn a_payment_by_hand_withdraws_a_charge_that_waits_for_an_unreachable_provider() {
    let story = |run: &mut Run| {
        run.provider("BANK").down_for(OUTAGE);
        run.wait(Duration::from_secs(20));
        pay_by_hand(run);
    };
    assert_eq!(ends(&system(), story), [End::Withdrawn]);
    assert_eq!(ends(&with_crashes(), story), [End::Withdrawn, End::QuarantinedUnsent]);
}

#[test]
fn a_charge_whose_answer_is_lost_is_quarantined_after_a_payment_by_hand() {
    let story = |run: &mut Run| {
        // Every message arrives twice.
        run.provider("BANK").on_send(ResponseLost).on_send(ResponseLost);
        run.wait(Duration::ZERO);
        run.provider("BANK").down_for(OUTAGE);
        pay_by_hand(run);
    };
    assert_eq!(ends(&system(), story), [End::QuarantinedCharged]);
    assert!(ends(&with_crashes(), story).contains(&End::QuarantinedCharged));
}

#[test]
fn of_a_charge_and_a_payment_by_hand_that_cross_the_later_one_is_refunded() {
    assert_eq!(ends(&system(), pay_by_hand), [End::Withdrawn, End::CardRefunded, End::TransferRefunded]);
    assert!(ends(&system().crash_at_every_request(), pay_by_hand).contains(&End::QuarantinedCharged));
}

#[test]
fn after_an_unconfirmed_charge_the_operator_is_told_to_ask_the_provider() {
    let billing = given().table("invoices", ["id"]).put("invoices", json!({"id": "i-1"}));
    let billing = billing.function(self::billing);
    billing.kit().provider("BANK").on_send(ResponseLost);
    let billing = billing.when(charge_due("i-1")).then_verdicts(["transient"]);
    billing.kit().memory().put_value("invoices", json!({"id": "i-1", "paid_by": "transfer"}));
    billing.retried().then_quarantined(Reason::Unknown, "ask the provider");
}

#[test]
fn an_open_invoice_is_charged_once_after_the_outage() {
    system().run(|run| {
        let bank = bank(run, CHARGED);
        bank.down_for(OUTAGE);
        run.publish(charge_due("i-1"));
        run.settle();
        assert_eq!((bank.carried_out().len(), &run.item("invoices", "i-1")["paid_by"]), (1, &json!("card")));
    });
}

#[test]
fn a_deleted_invoice_is_neither_charged_nor_created() {
    system().run(|run| {
        run.publish(charge_due("deleted"));
        run.settle();
        assert!(run.provider("BANK").requests().is_empty() && run.item("invoices", "deleted").is_null());
    });
}

#[test]
fn a_payment_that_is_reported_twice_or_before_its_invoice_is_not_refunded() {
    system().run(|run| {
        (0..2)
            .for_each(|_| run.publish(&PaidByHand { invoice_id: "i-2".into(), payment_id: "transfer".into() }));
        run.wait(Duration::from_secs(20));
        run.put("invoices", json!({"id": "i-2"}));
        run.settle();
        run.publish(charge_due("i-2"));
        run.settle();
        assert!(
            run.provider("BANK").requests().is_empty() && run.item("invoices", "i-2")["paid_by"] == "transfer"
        );
    });
}
