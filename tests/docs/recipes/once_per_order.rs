//! docs/how-to/act-once-per-order.md

use oncebox::prelude::*;
use oncebox_testing::{Given, Run, Subscription, System};
use serde::{Deserialize, Serialize};
use serde_json::json;

macro_rules! order_events {
    ($($name:ident = $type:literal),*) => {$(
        #[derive(Serialize, Deserialize)]
        struct $name {
            order_id: String,
        }
        oncebox::event!($name = $type, aggregate "Order", id order_id);
    )*};
}
order_events!(OrderDelivered = "OrderDelivered", OrderDisputed = "OrderDisputed");
order_events!(PayoutDue = "PayoutDue", RefundDue = "RefundDue");

#[derive(PartialEq, Serialize, Deserialize)]
enum Outcome {
    PaidOut,
    Refunded,
}

/// An item of a table that only this consumer writes.
#[derive(Serialize, Deserialize)]
struct Settlement {
    order_id: String,
    outcome: Outcome,
}

async fn pay_out(event: Message<OrderDelivered>, reads: Reads, table: Table) -> Result<Effects, HandlerError> {
    settle(event.order_id.clone(), Outcome::PaidOut, &reads, &table).await
}

async fn refund(event: Message<OrderDisputed>, reads: Reads, table: Table) -> Result<Effects, HandlerError> {
    settle(event.order_id.clone(), Outcome::Refunded, &reads, &table).await
}

async fn settle(
    order_id: String,
    outcome: Outcome,
    reads: &Reads,
    table: &Table,
) -> Result<Effects, HandlerError> {
    let earlier: Option<Settlement> = reads.get_item(table, &order_id).await?;
    match earlier {
        Some(earlier) if earlier.outcome == outcome => return Ok(Effects::new()),
        Some(_) => return Err(HandlerError::permanent("the order was already settled the other way")),
        None => {}
    }

    let settlement = Settlement { order_id: order_id.clone(), outcome };
    let effects = Effects::new().apply(table.insert(&settlement));
    Ok(match settlement.outcome {
        Outcome::PaidOut => effects.emit(PayoutDue { order_id }),
        Outcome::Refunded => effects.emit(RefundDue { order_id }),
    })
}

pub fn settlements(env: &Env) -> impl Function {
    let table = env.table("SETTLEMENTS_TABLE", ["order_id"]);
    env.consumer("settlements", table)
        .on(pay_out)
        .on(refund)
        .ignore(["PayoutDue", "RefundDue"])
}

fn system() -> System {
    Given::new()
        .strict()
        .table("settlements", ["order_id"])
        .system()
        .function(settlements, Subscription::all())
}

fn payouts_and_refunds(run: &Run) -> (usize, usize) {
    (run.events::<PayoutDue>().len(), run.events::<RefundDue>().len())
}

#[test]
fn two_events_and_a_late_third_pay_out_once() {
    system().crash_at_every_request().run(|run| {
        let delivered = OrderDelivered { order_id: "o-1".into() };
        run.publish(&delivered);
        run.publish(&delivered);
        run.settle();
        run.publish(&delivered);
        run.settle();
        assert_eq!(payouts_and_refunds(run), (1, 0));
    });
}

#[test]
fn an_order_is_paid_out_or_refunded_and_the_other_event_waits_for_a_person() {
    let mut seen = Vec::new();
    system().run(|run| {
        run.publish(&OrderDelivered { order_id: "o-1".into() });
        run.publish(&OrderDisputed { order_id: "o-1".into() });
        run.settle();
        let is_paid_out = run.item("settlements", "o-1")["outcome"] == json!(Outcome::PaidOut);
        assert_eq!(payouts_and_refunds(run), if is_paid_out { (1, 0) } else { (0, 1) });
        assert!(!run.quarantined().is_empty());
        seen.push(is_paid_out);
    });
    assert!(seen.contains(&true) && seen.contains(&false));
}
