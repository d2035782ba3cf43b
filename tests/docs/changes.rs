use oncebox::prelude::*;
use serde::{Deserialize, Serialize};

#[derive(Serialize, Deserialize)]
pub struct OrderRefunded {
    pub order_id: String,
}
oncebox::event!(OrderRefunded = "OrderRefunded", aggregate "Order", id order_id);

#[derive(Clone)]
pub struct App {
    pub accounts: Table,
    pub move_at: jiff::Timestamp, // from env.setting("REFUNDS_MOVE_AT")
}

fn has_moved(event: &Message<OrderRefunded>, app: &App) -> Result<bool, HandlerError> {
    let time = event.occurred_at().ok_or_else(|| HandlerError::permanent("the event has no time"))?;
    Ok(time >= app.move_at)
}

pub async fn old_handler(event: Message<OrderRefunded>, app: App) -> Result<Effects, HandlerError> {
    if has_moved(&event, &app)? { Ok(Effects::new()) } else { refund(event, app).await }
}

pub async fn new_handler(event: Message<OrderRefunded>, app: App) -> Result<Effects, HandlerError> {
    if has_moved(&event, &app)? { refund(event, app).await } else { Ok(Effects::new()) }
}

pub async fn refund(event: Message<OrderRefunded>, app: App) -> Result<Effects, HandlerError> {
    Ok(book(&event.order_id, &app))
}

/// Counts how often an order is booked. Some orders are retried until `make check-changes` creates their item.
pub fn book(order: &str, app: &App) -> Effects {
    let booking = app.accounts.item(order).add("times", 1);
    Effects::new().apply(if order.starts_with("retried") { booking.if_exists() } else { booking })
}
