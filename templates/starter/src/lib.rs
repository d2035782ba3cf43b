//! A producer that places orders, and a consumer that charges them.

use oncebox::prelude::*;
use serde::{Deserialize, Serialize};
use serde_json::json;

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct OrderPlaced {
    pub order_id: String,
    pub account_id: String,
    pub amount_cents: i64,
}
oncebox::event!(OrderPlaced = "OrderPlaced", aggregate "Order", id order_id);

/// Wires the producer, which expects an order as JSON.
pub fn producer(env: &Env) -> impl Function {
    env.producer(env.table("ORDERS_TABLE", ["order_id"]), place)
}

/// Saves the order and its event in one transaction.
pub async fn place(order: OrderPlaced, outbox: Outbox, orders: Table) -> Result<(), Error> {
    let item = json!({ "order_id": order.order_id, "amount_cents": order.amount_cents });
    let transaction = Transaction::new().apply(orders.insert(item)).emit(order);
    outbox.commit(transaction).await?;
    Ok(())
}

/// Wires the consumer. Its name is part of every inbox key, so do not change it later.
pub fn consumer(env: &Env) -> impl Function {
    let accounts = env.table("ACCOUNTS_TABLE", ["account_id"]);
    env.consumer("charge-order", accounts).on(charge)
}

/// Returns the change of the account, which the consumer commits once for each event.
async fn charge(order: Message<OrderPlaced>, accounts: Table) -> Result<Effects, HandlerError> {
    let account = accounts.item(&order.account_id);
    let debit = account.subtract("balance_cents", order.amount_cents);
    Ok(Effects::new().apply(debit))
}
