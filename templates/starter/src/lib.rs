//! An API that places orders, and a consumer that charges them.

use axum::extract::{Path, Query, State};
use axum::http::StatusCode;
use axum::response::Response;
use axum::routing::{get, post};
use axum::{Json, Router};
use oncebox::dynamodb::ListPage;
use oncebox::prelude::*;
use serde::{Deserialize, Serialize};

/// The largest order. Without a limit, one request could take a balance beyond 64 bits.
const MAX_CENTS: u64 = 1_000_000_000_000;

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct OrderPlaced {
    pub order_id: String,
    pub account_id: String,
    pub amount_cents: u64,
}
oncebox::event!(OrderPlaced = "OrderPlaced", aggregate "Order", id order_id);

/// Wires the API. Its name is permanent: under a new name, a repeated request commits again.
pub fn producer(env: &Env) -> impl Function {
    let routes = Router::new()
        .route("/orders", post(place))
        .route("/orders/{order_id}", get(show))
        .route("/accounts/{account_id}/orders", get(list));
    let orders = env.table("ORDERS_TABLE", ["order_id"]);
    env.router("place-order", routes.with_state(orders))
}

/// Saves the order, its event and the response in one transaction.
async fn place(
    commit: Commit,
    State(orders): State<Table>,
    JsonBody(order): JsonBody<OrderPlaced>,
) -> Response {
    let place = async |_| {
        check(&order)?;
        let transaction = Transaction::new().apply(orders.insert(&order));
        let response = (StatusCode::CREATED, Json(order.clone()));
        Ok((transaction.emit(order), response))
    };
    commit.run(place).await
}

/// Refuses an amount that is out of range. `JsonBody` has refused one that is not a `u64`.
fn check(order: &OrderPlaced) -> Result<(), ApiError> {
    if !(1..=MAX_CENTS).contains(&order.amount_cents) {
        let detail = format!("amount_cents must be from 1 to {MAX_CENTS}");
        return Err(ApiError::new(400, detail));
    }
    Ok(())
}

async fn show(
    reads: Reads,
    State(orders): State<Table>,
    Path(order_id): Path<String>,
) -> Result<Json<OrderPlaced>, ApiError> {
    Ok(Json(reads.require(&orders, order_id).await?))
}

#[derive(Deserialize)]
struct Paging {
    limit: Option<usize>,
    after: Option<String>,
}

/// Returns one page of an account's orders, and in `next` the `after` of the following page.
async fn list(
    reads: Reads,
    State(orders): State<Table>,
    Path(account_id): Path<String>,
    Query(paging): Query<Paging>,
) -> Result<Json<ListPage<OrderPlaced>>, ApiError> {
    let list = orders
        .list(account_id)
        .index("by_account", ["account_id", "order_id"])
        .limit(paging.limit.unwrap_or(20))
        .after(paging.after);
    Ok(Json(reads.page(list).await?))
}

/// Wires the consumer. Its name is permanent: under a new name, a replay applies old events again.
/// It gets every event, and retries a type without a handler, unless `.ignore(["Type"])` names it.
pub fn consumer(env: &Env) -> impl Function {
    let accounts = env.table("ACCOUNTS_TABLE", ["account_id"]);
    env.consumer("charge-order", accounts).on(charge)
}

/// Returns the change of the account, which the consumer commits once for each event.
/// Events can arrive late and in any order, so one for a missing account is retried.
async fn charge(order: Message<OrderPlaced>, accounts: Table) -> Result<Effects, HandlerError> {
    let account = accounts.item(&order.account_id);
    let debit = account.subtract("balance_cents", order.amount_cents);
    Ok(Effects::new().apply(debit))
}
