use oncebox::consumer::Consumer;
use oncebox::dynamodb::Item;
use oncebox::quarantine::Reason;
use oncebox_testing::{Fault, Given, Scenario, SqsMessage, item, number, text};
use order_events::{OrderLine, OrderPlaced, PaymentDeclined, Rejection, StockRejected, StockReserved};

use crate::function;

fn billing() -> Scenario<Consumer> {
    given().function(function)
}

fn given() -> Given {
    Given::new()
        .strict()
        .setting("ACCOUNTS_TABLE", "accounts")
        .setting("CHARGES_TABLE", "charges")
        .table("accounts", ["account_id"])
        .table("charges", ["order_id"])
        .item("accounts", item([("account_id", text("a-1")), ("balance_cents", number(1000))]))
}

fn line(account: &str, amount_cents: u64) -> OrderLine {
    OrderLine { order_id: "o-1".into(), account_id: account.into(), sku: "pen".into(), quantity: 3, amount_cents }
}

fn placed(account: &str, amount_cents: u64) -> OrderPlaced {
    OrderPlaced { line: line(account, amount_cents) }
}

fn balance_is(cents: i64, entries: u32) -> impl FnOnce(&Item) {
    move |account| {
        assert_eq!((&account["balance_cents"], &account["entries"]), (&number(cents), &number(entries)));
    }
}

#[test]
fn an_order_is_charged_once_however_often_it_is_delivered() {
    billing()
        .when(&placed("a-1", 450))
        .then_applied()
        .then_nothing_emitted()
        .republished()
        .then_duplicate()
        .redelivered()
        .then_duplicate()
        .then_item("accounts", ["a-1"], balance_is(550, 1));
}

#[test]
fn copies_in_one_batch_are_charged_once() {
    let order = SqsMessage::new(&placed("a-1", 450)).id("one");
    let copies = [order.clone(), order.clone().in_notification(), order.as_json_string().in_notification()];
    billing().when_batch(copies).then_verdicts(["applied", "duplicate", "duplicate"]).then_item(
        "accounts",
        ["a-1"],
        balance_is(550, 1),
    );
}

#[test]
fn an_order_is_charged_once_if_the_response_of_dynamodb_is_lost() {
    let order = placed("a-1", 450);
    let retried_at_once = billing().with_fault(Fault::ResponseLost).when(&order).then_applied();
    retried_at_once.then_item("accounts", ["a-1"], balance_is(550, 1));
    billing()
        .with_fault(Fault::ResponseLost)
        .with_constant_fault(Fault::RequestLost)
        .when(&order)
        .then_transient("unknown")
        .with_constant_fault(Fault::Pass)
        .retried()
        .then_duplicate()
        .then_item("accounts", ["a-1"], balance_is(550, 1));
}

#[test]
fn a_rejected_or_unpaid_order_is_refunded_once() {
    let rejected = StockRejected { line: line("a-1", 450), reason: Rejection::OutOfStock };
    let declined = PaymentDeclined { line: line("a-1", 450), reason: "no funds".into() };
    for refund in [SqsMessage::new(&rejected), SqsMessage::new(&declined)] {
        billing().when(&placed("a-1", 450)).when(refund).then_applied().republished().then_duplicate().then_item(
            "accounts",
            ["a-1"],
            balance_is(1000, 2),
        );
    }
}

#[test]
fn an_order_that_was_never_charged_is_not_refunded() {
    let declined = PaymentDeclined { line: line("a-2", 450), reason: "no funds".into() };
    let account = item([("account_id", text("a-2")), ("balance_cents", number(0)), ("entries", number(0))]);
    let refused = billing().when(&placed("a-2", 450)).then_quarantined(Reason::Permanent, "does not exist");
    refused.kit().memory().put_item("accounts", account);
    refused.when(&declined).then_transient("a required item").then_item("accounts", ["a-2"], balance_is(0, 0));
}

#[test]
fn a_refund_that_arrives_before_the_charge_waits_for_it() {
    let declined = PaymentDeclined { line: line("a-1", 450), reason: "no funds".into() };
    let early = billing().when(&declined).then_transient("a required item").then_nothing_written();
    let charged = early.when(&placed("a-1", 450)).then_applied().then_item("accounts", ["a-1"], balance_is(550, 1));
    charged.when(&declined).then_applied().then_item("accounts", ["a-1"], balance_is(1000, 2));
}

#[test]
fn a_refund_returns_what_was_charged_and_only_once() {
    let forged = PaymentDeclined { line: line("a-2", 99_999), reason: "no funds".into() };
    billing()
        .when(&placed("a-1", 450))
        .when(&forged)
        .then_applied()
        .then_item("accounts", ["a-1"], balance_is(1000, 2))
        .when(&forged)
        .then_quarantined(Reason::Permanent, "refunded already")
        .then_item("accounts", ["a-1"], balance_is(1000, 2));
}

#[test]
fn an_order_of_an_unknown_account_is_quarantined() {
    let scenario = billing()
        .when(&placed("nobody", 450))
        .then_quarantined(Reason::Permanent, "the account does not exist")
        .then_no_item("accounts", ["nobody"]);
    let message = &scenario.quarantined()[0];
    assert_eq!((&*message.owner, &*message.event_type, &*message.aggregate_id), ("billing", "OrderPlaced", "o-1"));
    assert!(message.body.contains("nobody"), "a redrive needs the body");
    assert!(!message.detail.contains("nobody"), "the detail is logged, so it must not contain payload");
}

#[test]
fn an_amount_that_no_balance_can_have_is_quarantined() {
    billing().when(&placed("a-1", u64::MAX)).then_quarantined(Reason::Permanent, "larger than a balance");
}

#[test]
fn another_order_with_the_same_event_id_is_quarantined() {
    billing()
        .when(SqsMessage::new(&placed("a-1", 450)).id("one"))
        .when(SqsMessage::new(&placed("a-1", 900)).id("one"))
        .then_quarantined(Reason::Permanent, "another event")
        .then_item("accounts", ["a-1"], balance_is(550, 1));
}

#[test]
fn other_events_are_ignored() {
    billing().when(&StockReserved { line: line("a-1", 450) }).then_unhandled().then_nothing_written();
}

#[test]
#[should_panic(expected = "CHARGES_TABLE is not set")]
fn a_missing_table_stops_the_start() {
    let _ = Given::new().setting("ACCOUNTS_TABLE", "accounts").function(function);
}
