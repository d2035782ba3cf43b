//! Reserves stock for an order, and releases it if the order is not paid.
//!
//! This consumer is also a producer: the inbox key, the reservation the event about it and the timer for its
//! payment are one transaction.

#[cfg(test)]
mod tests;

use std::time::Duration;

use oncebox::config::Reader;
use oncebox::prelude::*;
use order_events::{OrderPlaced, PaymentDeclined, PaymentOverdue, Rejection, StockRejected, StockReserved};
use serde::Deserialize;

/// The consumer's name in stored keys.
pub const CONSUMER: &str = "inventory";

/// Wires the consumer. It names its outbox, so that it does not start without one.
pub fn function(env: &Env) -> impl Function {
    let timeout = env.read(read_payment_timeout);
    env.consumer(CONSUMER, env.table("STOCK_TABLE", ["sku"]))
        .outbox(env.outbox())
        .on(move |event, reads: Reads, stock: Table| reserve(event, reads, stock, timeout))
        .on(release)
        .on(count_overdue)
}

/// Reads after what time a payment is overdue. A stack without a timers table has no such setting.
fn read_payment_timeout(settings: &mut Reader) -> Option<Duration> {
    Some(Duration::from_secs(settings.parse_or("PAYMENT_TIMEOUT_SECONDS", 0))).filter(|timeout| !timeout.is_zero())
}

#[derive(Deserialize)]
struct Stock {
    available: u64,
}

async fn reserve(
    event: Message<OrderPlaced>,
    reads: Reads,
    stock: Table,
    payment_timeout: Option<Duration>,
) -> Result<Effects, HandlerError> {
    // Only this chain of handlers numbers an order's events. A route that changed the order would use the same numbers.
    let (line, sequence) = (event.line.clone(), event.next_sequence());
    // Every order changes the stock. The floor below protects it, and a rejection was true when the stock was read.
    let rejection = match reads.get_item(&stock.unchecked(), &line.sku).await? {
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
    let mut effects = Effects::new().apply(take);
    if let Some(timeout) = payment_timeout {
        effects = effects.schedule(PaymentOverdue::TIMER, timeout, PaymentOverdue { line: line.clone() });
    }
    Ok(effects.emit(Emit::new(&StockReserved { line }).sequence(sequence)))
}

/// Counts the reservations of an article whose payment was late.
async fn count_overdue(event: Message<PaymentOverdue>, stock: Table) -> Result<Effects, HandlerError> {
    let count = stock.item(&event.line.sku).add("overdue", 1).if_exists();
    Ok(Effects::new().apply_or(count, OnConditionFailed::Permanent("the article does not exist".to_owned())))
}

async fn release(event: Message<PaymentDeclined>, stock: Table) -> Result<Effects, HandlerError> {
    let put_back = stock.item(&event.line.sku).add("available", event.line.quantity).add("entries", 1).if_exists();
    Ok(Effects::new().apply_or(put_back, OnConditionFailed::Permanent("the article does not exist".to_owned())))
}
