use oncebox::consumer::Consumer;
use oncebox::dynamodb::{CancelCode, Item};
use oncebox::event::{Cause, TraceContext};
use oncebox_testing::{Fault, Given, MemoryStore, Scenario, SqsMessage, item, number, text};
use order_events::{OrderLine, OrderPlaced, PaymentDeclined, PaymentOverdue, Rejection, StockRejected, StockReserved};

use crate::function;

fn pens(available: u32) -> Item {
    item([("sku", text("pen")), ("available", number(available))])
}

fn inventory() -> Scenario<Consumer> {
    given().function(function)
}

fn given() -> Given {
    Given::new()
        .strict()
        .setting("STOCK_TABLE", "stock")
        .setting("EVENT_SOURCE", "/shop/inventory")
        .setting("ROUTES", r#"{"Order": ["arn:aws:sns:eu-central-1:000000000000:orders"]}"#)
        .table("stock", ["sku"])
        .item("stock", pens(10))
}

fn placed(sku: &str, quantity: u32) -> OrderPlaced {
    let line =
        OrderLine { order_id: "o-1".into(), account_id: "a-1".into(), sku: sku.into(), quantity, amount_cents: 450 };
    OrderPlaced { line }
}

fn available_is(pens: u32) -> impl FnOnce(&Item) {
    move |stock| assert_eq!(stock["available"], number(pens))
}

#[test]
fn a_reservation_emits_an_event_in_the_order_s_trace() {
    let order = placed("pen", 3);
    let cause = Cause {
        traceparent: Some("00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01".into()),
        correlation_id: Some("request-7".into()),
        causation_id: None,
    };
    inventory()
        .when(SqsMessage::new(&order).id("cause").sequence(1).cause(cause.clone()))
        .then_applied()
        .then_item("stock", ["pen"], available_is(7))
        .then_emitted(|event: &StockReserved, envelope| {
            assert_eq!(event.line, order.line);
            assert_eq!((envelope.sequence, &*envelope.source), (Some(2), "/shop/inventory"));
            let Cause { traceparent, correlation_id, causation_id } = &envelope.cause;
            assert_eq!((correlation_id, causation_id), (&cause.correlation_id, &Some("cause".into())));
            let trace = |traceparent: &Option<String>| TraceContext::parse(traceparent.as_deref().unwrap()).unwrap();
            let (consumer, producer) = (trace(traceparent), trace(&cause.traceparent));
            assert_eq!(consumer.trace_id(), producer.trace_id());
            assert_ne!(consumer.span_id(), producer.span_id());
        });
}

#[test]
fn a_second_delivery_reserves_and_emits_nothing() {
    inventory()
        .when(&placed("pen", 3))
        .then_applied()
        .republished()
        .then_duplicate()
        .then_nothing_emitted()
        .redelivered()
        .then_duplicate()
        .then_nothing_written()
        .then_item("stock", ["pen"], available_is(7));
}

#[test]
fn an_order_without_a_sequence_leads_to_an_event_without_one() {
    inventory().when(&placed("pen", 3)).then_emitted(|_: &StockReserved, envelope| assert_eq!(envelope.sequence, None));
}

#[test]
fn an_order_that_cannot_be_served_is_rejected() {
    for (sku, quantity, expected) in [("pen", 11, Rejection::OutOfStock), ("anvil", 1, Rejection::UnknownSku)] {
        inventory()
            .when(&placed(sku, quantity))
            .then_applied()
            .then_emitted(|event: &StockRejected, _| assert_eq!(event.reason, expected))
            .then_item("stock", ["pen"], available_is(10))
            .then_no_item("stock", ["anvil"]);
    }
}

#[test]
fn the_last_piece_can_be_sold() {
    inventory().when(&placed("pen", 10)).then_applied().then_item("stock", ["pen"], available_is(0));
}

#[test]
fn if_another_order_takes_the_stock_first_the_handler_decides_again() {
    let leave = |available| move |store: &MemoryStore| store.put_item("stock", pens(available));
    inventory()
        .before_commit(leave(2))
        .when(&placed("pen", 3))
        .then_applied()
        .then_emitted(|event: &StockRejected, _| assert_eq!(event.reason, Rejection::OutOfStock))
        .then_item("stock", ["pen"], available_is(2));
    inventory()
        .before_commit(leave(4))
        .when(&placed("pen", 3))
        .then_applied()
        .then_emitted(|_: &StockReserved, _| ())
        .then_item("stock", ["pen"], available_is(1));
}

#[test]
fn after_three_decisions_on_outdated_stock_the_order_is_retried() {
    let outdated = || Fault::cancelled([CancelCode::None, CancelCode::ConditionalCheckFailed, CancelCode::None]);
    inventory()
        .with_fault(outdated())
        .with_fault(outdated())
        .with_fault(outdated())
        .when(&placed("pen", 3))
        .then_transient("in 3 runs")
        .then_nothing_written()
        .retried()
        .then_applied()
        .then_item("stock", ["pen"], available_is(7));
}

#[test]
fn the_stock_of_an_unpaid_order_is_released_once() {
    let order = placed("pen", 3);
    let declined = PaymentDeclined { line: order.line.clone(), reason: "no funds".into() };
    inventory()
        .when(&order)
        .then_applied()
        .then_item("stock", ["pen"], available_is(7))
        .when(&declined)
        .then_applied()
        .then_item("stock", ["pen"], available_is(10))
        .republished()
        .then_duplicate()
        .then_item("stock", ["pen"], available_is(10));
}

#[test]
fn a_late_payment_is_counted_once_if_there_is_a_timeout() {
    inventory().when(&placed("pen", 3)).then_no_timer();
    given()
        .setting("PAYMENT_TIMEOUT_SECONDS", "900")
        .function(function)
        .when(&placed("pen", 11))
        .then_no_timer()
        .when(&placed("pen", 3))
        .then_scheduled(PaymentOverdue::TIMER, |_: &PaymentOverdue, delay| assert_eq!(delay.as_secs(), 900))
        .when_timer_fires()
        .redelivered()
        .then_duplicate()
        .then_item("stock", ["pen"], |stock| assert_eq!(stock["overdue"], number(1)));
}
