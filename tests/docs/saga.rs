use std::collections::BTreeSet;
use std::time::Duration;

use oncebox::prelude::*;
use oncebox_testing::{Given, Run, Subscription, System};
use serde::{Deserialize, Serialize};

use crate::timers::with_second_consumer;

#[derive(Serialize, Deserialize)]
struct OrderPaid {
    order_id: String,
}
oncebox::event!(OrderPaid = "OrderPaid", aggregate "Order", id order_id);

#[derive(Serialize, Deserialize)]
struct OrderPacked {
    order_id: String,
}
oncebox::event!(OrderPacked = "OrderPacked", aggregate "Order", id order_id);

#[derive(Serialize, Deserialize)]
struct WaitEnded {
    order_id: String,
}
oncebox::event!(WaitEnded = "WaitEnded", aggregate "Order", id order_id);

#[derive(Serialize, Deserialize)]
struct OrderReady {
    order_id: String,
}
oncebox::event!(OrderReady = "OrderReady", aggregate "Order", id order_id);

#[derive(Serialize, Deserialize)]
struct OrderFailed {
    order_id: String,
    needs_refund: bool,
}
oncebox::event!(OrderFailed = "OrderFailed", aggregate "Order", id order_id);

#[derive(Serialize, Deserialize)]
struct RefundDue {
    order_id: String,
}
oncebox::event!(RefundDue = "RefundDue", aggregate "Order", id order_id);

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct Saga {
    order_id: String,
    is_paid: bool,
    is_packed: bool,
    has_timer: bool,
    has_ended: bool,
}

async fn read(order_id: &str, reads: &Reads, sagas: &Table) -> Result<Saga, HandlerError> {
    let found = reads.get_item(sagas, order_id).await?;
    Ok(found.unwrap_or(Saga { order_id: order_id.into(), ..Saga::default() }))
}

async fn paid(event: Message<OrderPaid>, reads: Reads, sagas: Table) -> Result<Effects, HandlerError> {
    let mut saga = read(&event.order_id, &reads, &sagas).await?;
    if saga.is_paid {
        return Err(HandlerError::permanent("the order is paid already, so refund this payment"));
    }
    saga.is_paid = true;
    if saga.has_ended {
        return Ok(Effects::new().apply(sagas.put(&saga)).emit(RefundDue { order_id: saga.order_id }));
    }
    advance(saga, &sagas)
}

async fn packed(event: Message<OrderPacked>, reads: Reads, sagas: Table) -> Result<Effects, HandlerError> {
    let saga = read(&event.order_id, &reads, &sagas).await?;
    advance(Saga { is_packed: true, ..saga }, &sagas)
}

fn advance(mut saga: Saga, sagas: &Table) -> Result<Effects, HandlerError> {
    // No refund here, because `OrderFailed` may already have requested it.
    if saga.has_ended {
        return Err(HandlerError::permanent("the order has ended, so undo this step"));
    }
    let (order_id, mut effects) = (saga.order_id.clone(), Effects::new());
    if saga.is_paid && saga.is_packed {
        saga.has_ended = true;
        effects = effects.cancel::<WaitEnded>(&order_id, "wait").emit(OrderReady { order_id });
    } else if !saga.has_timer {
        saga.has_timer = true;
        effects = effects.schedule("wait", Duration::from_hours(1), WaitEnded { order_id });
    }
    Ok(effects.apply(sagas.put(&saga)))
}

async fn time_out(event: Message<WaitEnded>, reads: Reads, sagas: Table) -> Result<Effects, HandlerError> {
    let saga: Option<Saga> = reads.get_item(&sagas, &event.order_id).await?;
    let Some(saga) = saga.filter(|saga| !saga.has_ended) else { return Ok(Effects::new()) };
    let failed = OrderFailed { order_id: event.order_id.clone(), needs_refund: saga.is_paid };
    Ok(Effects::new().apply(sagas.put(&Saga { has_ended: true, ..saga })).emit(failed))
}

pub fn fulfilment(env: &Env) -> impl Function {
    env.consumer("fulfilment", env.table("SAGAS_TABLE", ["order_id"]))
        .on(paid)
        .on(packed)
        .on(time_out)
        .ignore(["OrderReady", "OrderFailed", "RefundDue"])
}

#[test]
fn an_order_is_ready_once_in_any_order_of_events() {
    let system = Given::new()
        .strict()
        .table("sagas", ["order_id"])
        .system()
        .function(fulfilment, Subscription::all());
    system.crash_at_every_request().run(|shop| {
        shop.publish(&OrderPaid { order_id: "o-1".into() });
        shop.publish(&OrderPacked { order_id: "o-1".into() });
        shop.wait(Duration::from_secs(2 * 3600));
        assert_eq!((shop.events::<OrderReady>().len(), shop.events::<OrderFailed>().len()), (1, 0));
    });
}

fn system() -> System {
    Given::new()
        .strict()
        .table("sagas", ["order_id"])
        .system()
        .function(fulfilment, Subscription::all())
}

#[test]
fn an_order_without_its_second_event_fails_once_and_refuses_a_late_one() {
    system().run(|shop| {
        shop.publish(&OrderPaid { order_id: "o-1".into() });
        shop.wait(Duration::from_secs(2 * 3600));
        shop.publish(&OrderPacked { order_id: "o-1".into() });
        shop.settle();
        assert!(matches!(shop.events::<OrderFailed>()[..], [OrderFailed { needs_refund: true, .. }]));
        assert!(shop.events::<OrderReady>().is_empty() && !shop.quarantined().is_empty());
    });
}

#[test]
fn an_order_whose_second_event_races_its_timer_has_one_result() {
    system().run(|shop| {
        shop.publish(&OrderPaid { order_id: "o-1".into() });
        shop.settle();
        shop.publish(&OrderPacked { order_id: "o-1".into() });
        shop.hold_back(Duration::from_secs(3601));
        shop.wait(Duration::from_secs(2 * 3600));
        let expected = if shop.quarantined().is_empty() { (1, 0) } else { (0, 1) };
        assert_eq!((shop.events::<OrderReady>().len(), shop.events::<OrderFailed>().len()), expected);
    });
}

#[test]
fn an_order_has_one_result_beside_a_second_consumer_of_its_timer() {
    let slow = Subscription::all().delay(Duration::from_mins(10));
    let system = Given::new().strict().table("sagas", ["order_id"]).system().function(fulfilment, slow);
    with_second_consumer::<WaitEnded>(system).run(|shop| {
        shop.publish(&OrderPaid { order_id: "o-1".into() });
        shop.wait(Duration::from_mins(65));
        shop.publish(&OrderPacked { order_id: "o-1".into() });
        shop.wait(Duration::from_hours(2));
        assert_eq!(shop.events::<WaitEnded>().len(), 1);
        assert_eq!((shop.events::<OrderReady>().len(), shop.events::<OrderFailed>().len()), (1, 0));
    });
}

fn refunds(shop: &Run) -> usize {
    shop.events::<RefundDue>().len()
        + shop.events::<OrderFailed>().iter().filter(|order| order.needs_refund).count()
}

/// Each event is a payment or a packing, and the saga ends before the next one.
#[test]
fn one_payment_of_a_failed_order_is_refunded_once_whichever_step_is_late() {
    for (steps, quarantined) in
        [("paid packed", 1), ("packed paid", 0), ("packed paid packed", 1), ("packed paid paid", 1)]
    {
        system().seeds([0, 2]).run(|shop| {
            for step in steps.split(' ') {
                match step {
                    "paid" => shop.publish(&OrderPaid { order_id: "o-1".into() }),
                    _ => shop.publish(&OrderPacked { order_id: "o-1".into() }),
                }
                shop.wait(Duration::from_secs(2 * 3600));
            }
            let events = BTreeSet::from_iter(shop.quarantined().into_iter().map(|message| message.event_key));
            assert_eq!((refunds(shop), events.len()), (1, quarantined), "{steps}");
        });
    }
}

#[test]
fn two_payments_that_race_the_timer_each_pay_the_order_or_are_refunded_or_quarantined() {
    system().run(|shop| {
        shop.publish(&OrderPacked { order_id: "o-1".into() });
        shop.settle();
        (0..2).for_each(|_| shop.publish(&OrderPaid { order_id: "o-1".into() }));
        shop.hold_back(Duration::from_secs(3601));
        shop.wait(Duration::from_secs(2 * 3600));
        let events = BTreeSet::from_iter(shop.quarantined().into_iter().map(|message| message.event_key));
        assert_eq!((shop.events::<OrderReady>().len() + refunds(shop), events.len()), (1, 1));
    });
}

#[test]
fn a_saga_keeps_the_other_attributes_of_its_item() {
    let order = serde_json::json!({ "order_id": "o-1", "note": "", "coupon": null, "weights": { "tea": 0.1 } });
    Given::new()
        .strict()
        .table("sagas", ["order_id"])
        .put("sagas", &order)
        .function(fulfilment)
        .when(&OrderPaid { order_id: "o-1".into() })
        .when(&OrderPacked { order_id: "o-1".into() })
        .then_emitted(|ready: &OrderReady, _| assert_eq!(ready.order_id, "o-1"))
        .then_has("sagas", "o-1", &order);
}

#[test]
fn a_repeated_step_does_not_extend_the_hour() {
    system().seeds([0, 1]).run(|shop| {
        for _ in 0..2 {
            shop.publish(&OrderPacked { order_id: "o-1".into() });
            shop.wait(Duration::from_mins(40));
        }
        assert_eq!(shop.events::<OrderFailed>().len(), 1);
    });
}

/// The changelog's step keeps such rows.
#[test]
fn a_saga_whose_item_lacks_has_timer_still_ends() {
    let waiting =
        serde_json::json!({"order_id": "o-1", "is_paid": true, "is_packed": false, "has_ended": false});
    let given = Given::new().strict().table("sagas", ["order_id"]).put("sagas", waiting);
    given
        .function(fulfilment)
        .when(&OrderPacked { order_id: "o-1".into() })
        .then_emitted(|ready: &OrderReady, _| assert_eq!(ready.order_id, "o-1"));
}
