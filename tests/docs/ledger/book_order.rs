use oncebox::prelude::*;
use serde::{Deserialize, Serialize};

#[derive(Serialize, Deserialize)]
struct OrderPlaced {
    order_id: String,
    account_id: String,
    amount_cents: u64,
}
oncebox::event!(OrderPlaced = "OrderPlaced", aggregate "Order", id order_id);

async fn book(order: Message<OrderPlaced>, accounts: Table) -> Result<Effects, HandlerError> {
    // A balance of the ledger begins with the account's first order.
    let debit = accounts.item(&order.account_id).subtract("balance_cents", order.amount_cents);
    Ok(Effects::new().apply(debit.or_create()))
}

pub fn book_order(env: &Env) -> impl Function {
    env.consumer("book-order", env.table("ACCOUNTS_TABLE", ["account_id"])).on(book)
}

fn main() {
    oncebox::run(book_order)
}
