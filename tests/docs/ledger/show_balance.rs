use axum::extract::{Path, State};
use axum::routing::get;
use axum::{Json, Router};
use oncebox::prelude::*;
use serde::{Deserialize, Serialize};

#[derive(Serialize, Deserialize)]
struct Account {
    balance_cents: i64,
}

async fn show(
    reads: Reads,
    State(accounts): State<Table>,
    Path(account_id): Path<String>,
) -> Result<Json<Account>, ApiError> {
    let account = reads.get_item(&accounts, account_id).await?;
    account.map(Json).ok_or(ApiError::new(404, "there is no such account"))
}

pub fn show_balance(env: &Env) -> impl Function {
    let routes = Router::new().route("/accounts/{account_id}", get(show));
    env.read_only_router(routes.with_state(env.table("ACCOUNTS_TABLE", ["account_id"])))
}

fn main() {
    oncebox::run(show_balance)
}
