use aws_sdk_dynamodb::types::AttributeValue;
use oncebox::dynamodb::to_item;
use oncebox::effect::Change;
use oncebox::prelude::*;
use serde_json::json;

use crate::orders::OrderPlaced;

async fn charge(order: Message<OrderPlaced>, accounts: Table) -> Result<Change, HandlerError> {
    let key = to_item(&json!({ "account_id": order.account_id }))?;
    let amount = AttributeValue::N(format!("-{}", order.amount_cents));
    Ok(Change::once(accounts.name(), key).add("balance_cents", amount))
}
