use aws_sdk_dynamodb::types::AttributeValue;
use oncebox::dynamodb::to_item;
use oncebox::effect::Change;
use oncebox::prelude::*;
use serde_json::json;

use crate::orders::OrderPlaced;

struct App {
    orders: Table,
    invoices: Table,
}

#[derive(serde::Deserialize)]
struct Line {
    cents: u64,
}

#[derive(serde::Serialize)]
struct Invoice {
    order_id: String,
    cents: u64,
}

async fn charge(order: Message<OrderPlaced>, accounts: Table) -> Result<Change, HandlerError> {
    let key = to_item(&json!({ "account_id": order.account_id }))?;
    let amount = AttributeValue::N((-order.amount_cents).to_string());
    Ok(Change::once(accounts.name(), key).add("balance_cents", amount))
}

async fn invoice(order: Message<OrderPlaced>, reads: Reads, app: App) -> Result<Effects, HandlerError> {
    let query = reads.query(app.orders.name(), "PK", &order.order_id).begins_with("SK", "LINE#");
    let lines: Vec<Line> = query.all_as().await?;
    let cents = lines.iter().map(|line| line.cents).sum();
    let invoice = Invoice { order_id: order.order_id.clone(), cents };
    Ok(Effects::new().apply(app.invoices.put(&invoice)))
}
