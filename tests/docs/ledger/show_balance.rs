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
    Ok(Json(reads.require(&accounts, account_id).await?))
}

pub fn show_balance(env: &Env) -> impl Function {
    let routes = Router::new().route("/accounts/{account_id}", get(show));
    env.read_only_router(routes.with_state(env.table("ACCOUNTS_TABLE", ["account_id"])))
}

fn main() {
    oncebox::run(show_balance)
}
