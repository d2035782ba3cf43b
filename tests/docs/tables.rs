use oncebox::prelude::*;

use crate::orders::OrderPlaced;

#[derive(Clone)]
struct App {
    accounts: Table,
    orders: Table,
    parcels: Table,
}

#[derive(serde::Deserialize)]
struct Account {
    address: String,
}

#[derive(serde::Serialize)]
struct Parcel {
    order_id: String,
    position: u32,
    address: String,
}

async fn ship(order: Message<OrderPlaced>, reads: Reads, app: App) -> Result<Effects, HandlerError> {
    let account: Option<Account> = reads.get_item(&app.accounts, &order.account_id).await?;
    let account = account.ok_or(HandlerError::permanent("the account does not exist"))?;
    let parcel = Parcel { order_id: order.order_id.clone(), position: 1, address: account.address };
    Ok(Effects::new()
        .apply(app.parcels.insert(&parcel))
        .apply(app.orders.item(&order.order_id).set("status", "shipped").if_eq("status", "paid"))
        .apply(app.accounts.item(&order.account_id).subtract("free_parcels", 1).leaving_at_least(0)))
}

async fn charge(order: Message<OrderPlaced>, accounts: Table) -> Result<Effects, HandlerError> {
    let debit = accounts.item(&order.account_id).subtract("balance_cents", order.amount_cents).if_exists();
    Ok(Effects::new().apply_or(debit, OnConditionFailed::Permanent("the account does not exist".into())))
}

fn shipping(env: &Env, app: App) -> impl Function {
    env.consumer("shipping", app).on(ship)
}
