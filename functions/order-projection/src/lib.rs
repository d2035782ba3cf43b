//! Keeps the status of each order and ignores an event that arrives after a newer one, so a standard queue is enough.

#[cfg(test)]
mod tests;

use aws_sdk_dynamodb::types::AttributeValue;
use oncebox::dynamodb::Item;
use oncebox::effect::Upsert;
use oncebox::prelude::*;
use order_events::{OrderPlaced, PaymentCaptured, PaymentDeclined, PaymentOverdue, StockRejected, StockReserved};

/// The consumer's name in stored keys and logs.
pub const CONSUMER: &str = "order-projection";

/// Wires the consumer. The version of each item recognises duplicates, so it needs no inbox.
pub fn function(env: &Env) -> impl Function {
    env.consumer(CONSUMER, env.table("ORDER_STATUS_TABLE", ["order_id"]))
        .without_inbox()
        .ignore([PaymentOverdue::TYPE])
        .on(async |event: Message<OrderPlaced>, table: Table| set_status(&event, &table, "PLACED"))
        .on(async |event: Message<StockReserved>, table: Table| set_status(&event, &table, "RESERVED"))
        .on(async |event: Message<StockRejected>, table: Table| set_status(&event, &table, "REJECTED"))
        .on(async |event: Message<PaymentCaptured>, table: Table| set_status(&event, &table, "PAID"))
        .on(async |event: Message<PaymentDeclined>, table: Table| set_status(&event, &table, "DECLINED"))
}

fn set_status<E: Event>(event: &Message<E>, table: &Table, status: &str) -> Result<Upsert, HandlerError> {
    let sequence = event.sequence().ok_or_else(|| HandlerError::permanent("the event has no sequence"))?;
    let key = Item::from([("order_id".to_owned(), AttributeValue::S(event.aggregate_id().into_owned()))]);
    Ok(Upsert::if_newer(table.name(), key, sequence)
        .set("status", AttributeValue::S(status.to_owned()))
        .set("updated_at", AttributeValue::N(event.now().as_millisecond().to_string())))
}
