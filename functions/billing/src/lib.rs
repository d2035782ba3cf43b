//! Charges an account when an order is placed, and refunds it when the order is rejected.
//!
//! The balance changes by a relative update, so without the inbox key in the same transaction, a redelivered event
//! would charge twice.
//!
//! Each charge is recorded with the balance in one transaction, and only a recorded charge is refunded. An account can
//! therefore get no money back that it never paid, for example because its charge is in quarantine.

#[cfg(feature = "fault-injection")]
mod sabotage;
#[cfg(test)]
mod tests;
mod totals;

use oncebox::prelude::*;
use order_events::{OrderPlaced, PaymentDeclined, StockRejected};
use serde::{Deserialize, Serialize};

#[cfg(feature = "fault-injection")]
pub use sabotage::sabotage;

/// The consumer's name in stored keys.
pub const CONSUMER: &str = "billing";

/// Events of an order that change no balance.
const IGNORED: [&str; 2] = ["StockReserved", "PaymentCaptured"];

#[derive(Clone)]
struct Tables {
    accounts: Table,
    /// One row for each charged order.
    charges: Table,
}

/// Wires the consumer.
pub fn function(env: &Env) -> impl Function {
    let tables = Tables {
        accounts: env.table("ACCOUNTS_TABLE", ["account_id"]),
        charges: env.table("CHARGES_TABLE", ["order_id"]),
    };
    let consumer = env.consumer(CONSUMER, tables).ignore(IGNORED);
    let consumer =
        if env.setting_or("KEEP_TOTALS", false) { consumer.on(totals::charge_and_count) } else { consumer.on(charge) };
    let consumer = consumer
        .on(async |event: Message<StockRejected>, reads, tables| refund(&event.line.order_id, reads, tables).await)
        .on(async |event: Message<PaymentDeclined>, reads, tables| refund(&event.line.order_id, reads, tables).await);
    #[cfg(feature = "fault-injection")]
    let consumer = consumer.sabotage(sabotage());
    consumer
}

/// A row of the charges table.
#[derive(Serialize, Deserialize)]
struct Charge {
    order_id: String,
    account_id: String,
    amount_cents: i64,
    #[serde(default, skip_serializing)]
    refunded: bool,
}

async fn charge(event: Message<OrderPlaced>, tables: Tables) -> Result<Effects, HandlerError> {
    let line = &event.line;
    let amount_cents = i64::try_from(line.amount_cents)
        .map_err(|_| HandlerError::permanent("the amount is larger than a balance can be"))?;
    let charge =
        Charge { order_id: line.order_id.clone(), account_id: line.account_id.clone(), amount_cents, refunded: false };
    Ok(change_balance(&tables, &line.account_id, -amount_cents).apply(tables.charges.replace(&charge)))
}

/// Returns what was charged for the order to the account that paid it.
async fn refund(order_id: &str, reads: Reads, tables: Tables) -> Result<Effects, HandlerError> {
    // The queue keeps no order, so a refund that has overtaken its charge is retried.
    let charge: Charge = reads.require(&tables.charges, order_id).await?;
    if charge.refunded {
        return Err(HandlerError::permanent("the order is refunded already"));
    }
    let mark = tables.charges.item(order_id).set("refunded", true);
    Ok(change_balance(&tables, &charge.account_id, charge.amount_cents).apply(mark))
}

/// Changes a balance and counts the change in `entries`, so that the demo's audit notices a lost and a repeated one
/// that cancel each other out.
fn change_balance(tables: &Tables, account: &str, cents: i64) -> Effects {
    let change = tables.accounts.item(account).add("balance_cents", cents).add("entries", 1).if_exists();
    Effects::new().apply_or(change, OnConditionFailed::Permanent("the account does not exist".to_owned()))
}
