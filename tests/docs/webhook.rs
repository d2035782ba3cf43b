//! The handler of docs/how-to/webhook.md. The test of the starter runs its route.

use oncebox::prelude::*;
use oncebox_testing::Given;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

#[derive(Clone, Serialize, Deserialize)]
pub struct ChargeSucceeded {
    pub id: String,
    pub customer: Option<String>,
    pub amount: u64,
}
oncebox::event!(ChargeSucceeded = "ChargeSucceeded", aggregate "Charge", id id);

async fn credit(paid: Message<ChargeSucceeded>, accounts: Table) -> Result<Effects, HandlerError> {
    let account = match paid.customer.as_deref() {
        None | Some("") => return Ok(Effects::new()),
        Some(customer) => accounts.item(customer),
    };
    Ok(Effects::new().apply(account.add("balance_cents", paid.amount)))
}

#[test]
fn only_the_charge_of_a_customer_is_credited() {
    let given = Given::new()
        .strict()
        .table("accounts", ["account_id"])
        .put("accounts", json!({"account_id": "a-1"}));
    let charges = [Some("a-1"), Some(""), None, Some("unknown")].map(|customer| ChargeSucceeded {
        id: "ch-1".to_owned(),
        customer: customer.map(str::to_owned),
        amount: 250,
    });
    let scenario =
        given.function(|env| env.consumer("payments", env.table("ACCOUNTS_TABLE", ["account_id"])).on(credit));
    let scenario = scenario
        .when_batch(&charges)
        .then_verdicts(["applied", "applied", "applied", "transient"]);
    assert_eq!(
        scenario.kit().memory().values::<Value>("accounts"),
        [json!({"account_id": "a-1", "balance_cents": 250})]
    );
}
