//! A consumer with the handlers that `HANDLERS` lists, so that a deployment can move one to another consumer.

use oncebox::dynamodb::to_item;
use oncebox::effect::{Upsert, UpsertNext};
use oncebox::prelude::*;
use orders::OrderPlaced;
use serde::{Deserialize, Serialize};
use serde_json::json;

#[derive(Serialize, Deserialize)]
struct OrderRefunded {
    order_id: String,
    account_id: String,
    amount_cents: u64,
}
oncebox::event!(OrderRefunded = "OrderRefunded", aggregate "Order", id order_id);

#[derive(Serialize, Deserialize)]
struct PaymentDue {
    order_id: String,
}
oncebox::event!(PaymentDue = "PaymentDue", aggregate "Order", id order_id);

fn main() {
    oncebox::run(consumer)
}

fn consumer(env: &Env) -> impl Function {
    let (name, handlers): (String, String) = (env.setting("CONSUMER_NAME"), env.setting("HANDLERS"));
    let consumer = env.consumer(&name, env.table("ACCOUNTS_TABLE", ["account_id"]));
    handlers.split(' ').fold(consumer, |consumer, handler| match handler {
        "charge" => consumer.on(charge),
        "charge-in-sequence" => consumer.on(charge_in_sequence).on_unhandled(|_| None),
        "refund" => consumer.on(refund),
        "ignore-refunds" => consumer.ignore([OrderRefunded::TYPE]),
        "capture" => consumer.http(env.provider("PAYMENT")).on(capture),
        unknown => panic!("HANDLERS names the unknown handler {unknown}"),
    })
}

async fn charge(order: Message<OrderPlaced>, accounts: Table) -> Result<Effects, HandlerError> {
    let debit = accounts.item(&order.account_id).subtract("balance_cents", order.amount_cents);
    Ok(Effects::new().apply(debit.set("last_order", &order.order_id).or_create()))
}

/// Rejects the orders that `REJECTED` lists.
async fn charge_in_sequence(order: Message<OrderPlaced>, accounts: Table) -> Result<UpsertNext, HandlerError> {
    if std::env::var("REJECTED")?.split(' ').any(|rejected| rejected == order.order_id) {
        return Err(HandlerError::permanent("the order is rejected"));
    }
    let key = to_item(&json!({ "account_id": order.account_id }))?;
    let next = Upsert::next(accounts.name(), key, order.sequence().unwrap_or_default());
    let debit = to_item(&json!({ "balance_cents": -i64::try_from(order.amount_cents)? }))?;
    let next = debit.into_iter().fold(next, |next, (name, amount)| next.add(name, amount));
    Ok(next.set_all(&json!({ "last_order": order.order_id }))?)
}

async fn refund(order: Message<OrderRefunded>, accounts: Table) -> Result<Effects, HandlerError> {
    let credit = accounts.item(&order.account_id).add("balance_cents", order.amount_cents);
    Ok(Effects::new().apply(credit.set("last_order", &order.order_id).or_create()))
}

async fn capture(payment: Message<PaymentDue>) -> Result<HttpCall, HandlerError> {
    let request = Request::post("/captures").json(&*payment)?;
    Ok(HttpCall::not_idempotent(request, OnUnknown::Quarantine).not_executed_status([503]))
}
