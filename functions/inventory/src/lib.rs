//! Reserves stock for an order, and releases it if the order is not paid.
//!
//! This consumer is also a producer: the inbox key, the reservation and the event about it are one transaction.

mod manual;
#[cfg(test)]
mod tests;

use oncebox::prelude::*;
use order_events::{OrderPlaced, PaymentDeclined, Rejection, StockRejected, StockReserved};
use serde::Deserialize;

pub use manual::{Config, consumer};

/// The consumer's name in stored keys.
pub const CONSUMER: &str = "inventory";

/// Wires the consumer. It names its outbox, so that it does not start without one.
pub fn function(env: &Env) -> impl Function {
    env.consumer(CONSUMER, env.table("STOCK_TABLE", ["sku"])).outbox(env.outbox()).on(reserve).on(release)
}

#[derive(Deserialize)]
struct Stock {
    available: u64,
}

async fn reserve(event: Message<OrderPlaced>, reads: Reads, stock: Table) -> Result<Effects, HandlerError> {
    let (line, sequence) = (event.line.clone(), event.next_sequence());
    let rejection = match reads.get_item(&stock, &line.sku).await? {
        None => Some(Rejection::UnknownSku),
        Some(Stock { available }) if available < u64::from(line.quantity) => Some(Rejection::OutOfStock),
        Some(_) => None,
    };
    if let Some(reason) = rejection {
        return Ok(Effects::new().emit(Emit::new(&StockRejected { line, reason }).sequence(sequence)));
    }
    // If another order took the stock in the meantime, the condition is false and the handler decides again.
    // The demo's audit counts the changes of an article in `entries`.
    let take = stock.item(&line.sku).subtract("available", line.quantity).leaving_at_least(0).add("entries", 1);
    Ok(Effects::new().apply(take).emit(Emit::new(&StockReserved { line }).sequence(sequence)))
}

async fn release(event: Message<PaymentDeclined>, stock: Table) -> Result<Effects, HandlerError> {
    let put_back = stock.item(&event.line.sku).add("available", event.line.quantity).add("entries", 1).if_exists();
    Ok(Effects::new().apply_or(put_back, OnConditionFailed::Permanent("the article does not exist".to_owned())))
}
