//! The consumer of README.md, which a test starts with the settings that the page names.

use oncebox::prelude::*;
use serde::{Deserialize, Serialize};

#[derive(Serialize, Deserialize)]
struct OrderPlaced {
    order_id: String,
    account_id: String,
    amount_cents: u64,
}
oncebox::event!(OrderPlaced = "OrderPlaced", aggregate "Order", id order_id);

async fn charge(order: Message<OrderPlaced>, accounts: Table) -> Result<Effects, HandlerError> {
    let account = accounts.item(&order.account_id);
    Ok(Effects::new().apply(account.subtract("balance_cents", order.amount_cents)))
}

fn main() {
    oncebox::run(|env| {
        let accounts = env.table("ACCOUNTS_TABLE", ["account_id"]);
        env.consumer("billing", accounts).on(charge)
    })
}
