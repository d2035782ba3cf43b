//! The same consumer with oncebox.

use oncebox::decode;
use oncebox::prelude::*;

#[derive(serde::Deserialize)]
struct Credited {
    account: String,
    cents: u64,
}

async fn credit(event: Message<Credited>, app: Table) -> anyhow::Result<Effects> {
    anyhow::ensure!(event.cents > 0, Permanent::new("the amount is zero"));
    let balance = app.item((format!("ACCOUNT#{}", event.account), "BALANCE"));
    Ok(Effects::new().apply(balance.add("cents", event.cents).or_create()))
}

pub fn credits(env: &Env) -> impl Function {
    env.consumer("credits", env.table("APP_TABLE", ["PK", "SK"]))
        .decode(decode::json("/payments").id("/eventId").event_type("/kind"))
        .on_type("credited", credit)
}

fn main() {
    oncebox::run(credits)
}

#[test]
fn the_first_credit_creates_the_balance_and_its_copy_adds_nothing() {
    use oncebox_testing::{Given, SqsMessage};

    Given::new()
        .strict()
        .table("app", ["PK", "SK"])
        .function(credits)
        .when(SqsMessage::body(r#"{"eventId": "e-1", "kind": "credited", "account": "a-1", "cents": 250}"#))
        .republished()
        .then_duplicate()
        .then_has("app", ("ACCOUNT#a-1", "BALANCE"), serde_json::json!({ "cents": 250 }));
}
