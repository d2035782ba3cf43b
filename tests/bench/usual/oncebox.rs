//! The code that users write most, with oncebox. The argument chooses `route`, `put`, `call` or `list`.

mod data;

use std::time::Duration;

use axum::Router;
use axum::extract::{Json, State};
use axum::response::Response;
use axum::routing::post;
use data::{Account, Booking, Charge, Order, Placed, has_room};
use oncebox::prelude::*;
use order_events::OrderPlaced;

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() {
    match std::env::args().nth(1).as_deref() {
        Some("route") => oncebox::run(api),
        Some("put") => oncebox::run(item_consumer),
        Some("call") => oncebox::run(call_consumer),
        _ => oncebox::run(list_consumer),
    }
}

fn accounts(env: &Env) -> Table {
    env.table("ACCOUNTS_TABLE", ["account_id"])
}

fn api(env: &Env) -> impl Function {
    env.router("orders", Router::new().route("/orders", post(place)).with_state(accounts(env)))
}

fn item_consumer(env: &Env) -> impl Function {
    env.consumer("billing", accounts(env)).on(charge)
}

fn call_consumer(env: &Env) -> impl Function {
    env.consumer("billing", accounts(env)).http(env.provider("BANK")).on(call)
}

fn list_consumer(env: &Env) -> impl Function {
    let accounts = accounts(env);
    let bookings = env.table("BOOKINGS_TABLE", ["account_id", "order_id"]).guarded_by(&accounts, "changes");
    env.consumer("billing", (accounts, bookings)).on(book)
}

async fn place(commit: Commit, State(accounts): State<Table>, Json(order): Json<Order>) -> Response {
    let place = async |_: Reads| {
        let charge = accounts.item(&order.account_id).add("balance_cents", -order.amount_cents);
        Ok::<_, ApiError>((Transaction::new().apply(charge), Json(Placed { lines: order.lines.len() })))
    };
    commit.run(place).await
}

async fn charge(event: Message<OrderPlaced>, reads: Reads, accounts: Table) -> Result<Effects, HandlerError> {
    let found: Option<Account> = reads.get_item(&accounts, &event.line.account_id).await?;
    let mut account = found.ok_or_else(|| HandlerError::permanent("the account does not exist"))?;
    account.balance_cents -= event.line.amount_cents.cast_signed();
    Ok(Effects::new().apply(accounts.put(&account)))
}

async fn call(event: Message<OrderPlaced>, accounts: Table) -> Result<HttpCall, HandlerError> {
    let charge = Charge { account_id: &event.line.account_id, amount_cents: event.line.amount_cents.cast_signed() };
    let call = HttpCall::idempotent(Request::post("/charges").json(&charge)?, Duration::from_hours(24));
    Ok(call.then(async move |_, _| {
        let line = &event.line;
        Ok(Effects::new().apply(accounts.item(&line.account_id).subtract("balance_cents", line.amount_cents)))
    }))
}

async fn book(
    event: Message<OrderPlaced>,
    reads: Reads,
    (accounts, bookings): (Table, Table),
) -> Result<Effects, HandlerError> {
    let line = &event.line;
    let others: Vec<Booking> = reads.all(bookings.list(&line.account_id)).await?;
    if !has_room(&others) {
        return Ok(Effects::new());
    }
    let amount_cents = line.amount_cents.cast_signed();
    let booking = Booking { account_id: line.account_id.clone(), order_id: line.order_id.clone(), amount_cents };
    let charge = accounts.item(&line.account_id).add("balance_cents", -amount_cents);
    Ok(Effects::new().apply(bookings.insert(&booking)).apply(charge))
}
