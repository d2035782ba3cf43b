use std::time::Duration;

use oncebox::prelude::*;
use oncebox_testing::ProviderResult::ResponseLost;
use oncebox_testing::{Run, SqsMessage, Subscription, System};
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::{DECLINED, SUCCEEDED, bank, given};

#[derive(Serialize, Deserialize)]
struct ChargeDue {
    order_id: String,
    cents: i64,
}
oncebox::event!(ChargeDue = "ChargeDue", aggregate "Order", id order_id);

#[derive(Serialize, Deserialize)]
struct OrderCancelled {
    order_id: String,
}
oncebox::event!(OrderCancelled = "OrderCancelled", aggregate "Order", id order_id);

#[derive(Serialize, Deserialize)]
struct RefundDue {
    order_id: String,
}
oncebox::event!(RefundDue = "RefundDue", aggregate "Order", id order_id);

#[derive(Default, Deserialize)]
#[serde(default)]
struct Order {
    is_cancelled: bool,
    is_charged: bool,
}

async fn cancel(event: Message<OrderCancelled>, reads: Reads, orders: Table) -> Result<Effects, HandlerError> {
    let order_id = event.order_id.clone();
    let order: Order = reads.require(&orders, &order_id).await?;
    if order.is_cancelled {
        return Ok(Effects::new());
    }
    let effects = Effects::new().apply(orders.item(&order_id).set("is_cancelled", true));
    Ok(if order.is_charged { effects.emit(RefundDue { order_id }) } else { effects })
}

async fn charge(due: Message<ChargeDue>, reads: Reads, orders: Table) -> Result<HttpCall, HandlerError> {
    let _: Order = reads.require(&orders.unchecked(), &due.order_id).await?;
    let request = Request::post("/charges").json(&*due)?;
    let call = HttpCall::idempotent(request, Duration::from_secs(24 * 3600)).accept_status([402]);
    Ok(call.then(async move |response, reads| {
        let order_id = due.order_id.clone();
        if response.status() == 402 {
            return Ok(Effects::new().apply(orders.item(&order_id).set("is_declined", true)));
        }
        require_success(&response)?;
        let order: Order = reads.require(&orders, &order_id).await?;
        let effects = Effects::new().apply(orders.item(&order_id).set("is_charged", true));
        Ok(if order.is_cancelled { effects.emit(RefundDue { order_id }) } else { effects })
    }))
}

async fn refund(due: Message<RefundDue>) -> Result<HttpCall, HandlerError> {
    let call = HttpCall::idempotent(Request::post("/refunds").json(&*due)?, Duration::from_secs(24 * 3600));
    Ok(call.then(async |response, _reads| require_success(&response).map(|()| Effects::new())))
}

/// Status 200 alone is no success.
fn require_success(response: &Response) -> Result<(), HandlerError> {
    if response.json::<serde_json::Value>()?["status"] != "succeeded" {
        return Err(HandlerError::permanent("the provider has not confirmed the payment"));
    }
    Ok(())
}

fn payments(env: &Env) -> impl Function {
    let orders = env.table("ORDERS_TABLE", ["order_id"]);
    env.consumer("payments", orders)
        .http(env.provider("BANK"))
        .on(cancel)
        .on(charge)
        .on(refund)
}

/// Both with the usual orders of delivery, and with a crash at every request.
fn systems() -> [System; 2] {
    let system = || {
        let given = given().table("orders", ["order_id"]).put("orders", json!({"order_id": "o-1"}));
        given.system().function(payments, Subscription::all())
    };
    [system(), system().seeds(oncebox_tests::case(vec![2], vec![0, 1, 2, 100])).crash_at_every_request()]
}

fn paths(run: &Run) -> Vec<String> {
    run.provider("BANK").carried_out().into_iter().map(|request| request.path).collect()
}

fn cancel_order(run: &mut Run, id: usize) {
    run.publish(SqsMessage::new(&OrderCancelled { order_id: "o-1".into() }).id(&id.to_string()));
}

/// Cancels while the charge is retried, or else together with the charge's event. A copy of the first cancellation comes last.
fn check(cancellations: usize, is_retried: bool, is_declined: bool) {
    for system in systems() {
        system.run(|run| {
            let bank = bank(run, if is_declined { DECLINED } else { SUCCEEDED });
            run.publish(&ChargeDue { order_id: "o-1".into(), cents: 5 });
            if is_retried {
                // Every message arrives twice.
                bank.on_send(ResponseLost).on_send(ResponseLost);
                run.wait(Duration::ZERO);
            }
            (0..cancellations).for_each(|id| cancel_order(run, id));
            run.settle();
            cancel_order(run, 0);
            run.settle();

            let expected = if is_declined { vec![] } else { vec!["/charges", "/refunds"] };
            assert_eq!(paths(run), expected);
            assert_eq!(run.events::<RefundDue>().len(), usize::from(!is_declined));
            assert_eq!(run.item("orders", "o-1")["is_charged"] == true, !is_declined);
        });
    }
}

#[test]
fn a_cancellation_during_the_retry_of_its_charge_refunds_once_and_after_the_charge() {
    check(1, true, false);
}

#[test]
#[ignore = "it computes for long; `make check-whole` runs it"]
fn two_cancellations_refund_once() {
    check(2, true, false);
    check(2, false, false);
}

#[test]
fn a_cancellation_does_not_bring_back_a_deleted_order() {
    let payments = given().table("orders", ["order_id"]).function(payments);
    let late = payments.when(&OrderCancelled { order_id: "o-1".into() });
    late.then_transient("does not exist").then_nothing_written();
}

#[test]
fn a_deleted_order_is_not_charged() {
    let system = given().table("orders", ["order_id"]).system().function(payments, Subscription::all());
    system.seeds([0]).run(|run| {
        bank(run, SUCCEEDED);
        run.publish(&ChargeDue { order_id: "o-1".into(), cents: 5 });
        run.settle();
        assert!(run.quarantined()[0].detail.contains("does not exist"));
        assert_eq!((paths(run).len(), run.items("orders").len()), (0, 0));
    });
}

#[test]
fn a_declined_charge_is_not_refunded() {
    check(2, true, true);
}

#[test]
fn a_second_cancellation_after_the_refund_does_nothing() {
    let [system, _] = systems();
    system.seeds([0]).run(|run| {
        bank(run, SUCCEEDED);
        run.publish(&ChargeDue { order_id: "o-1".into(), cents: 5 });
        for id in 0..2 {
            run.settle();
            cancel_order(run, id);
        }
        run.settle();
        assert_eq!(paths(run), ["/charges", "/refunds"]);
    });
}

#[test]
fn a_charge_or_a_refund_that_fails_with_status_200_waits_for_an_operator() {
    let due = SqsMessage::new(&ChargeDue { order_id: "o-1".into(), cents: 5 });
    for message in [due, SqsMessage::new(&RefundDue { order_id: "o-1".into() })] {
        let [system, _] = systems();
        system.seeds([0]).run(|run| {
            bank(run, (200, r#"{"status": "failed"}"#));
            run.publish(message.clone());
            run.settle();
            assert!(!run.quarantined().is_empty());
            assert_eq!(run.item("orders", "o-1"), json!({"order_id": "o-1"}));
        });
    }
}
