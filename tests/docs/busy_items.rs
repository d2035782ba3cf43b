use oncebox::prelude::*;
use serde::{Deserialize, Serialize};

use crate::orders::OrderPlaced;

#[derive(Deserialize)]
struct Article {
    available: u32,
}

#[derive(Serialize, Deserialize)]
struct SoldOut {
    order_id: String,
}
oncebox::event!(SoldOut = "SoldOut", aggregate "Order", id order_id);

async fn sell(order: Message<OrderPlaced>, reads: Reads, stock: Table) -> Result<Effects, HandlerError> {
    let Some(Article { available: 1.. }) = reads.get_item(&stock, "ticket").await? else {
        return Ok(Effects::new().emit(SoldOut { order_id: order.order_id.clone() }));
    };
    Ok(Effects::new().apply(stock.item("ticket").subtract("available", 1).leaving_at_least(0)))
}
