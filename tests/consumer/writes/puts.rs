//! The invariants of a put, on one small type. The suite `puts` has the other types and writers.

use oncebox::consumer::Consumer;
use oncebox::prelude::*;
use oncebox_testing::{Given, Scenario, SqsMessage};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

/// An older row has `euros`, which outrank `cents`.
#[derive(Serialize, Deserialize)]
#[serde(from = "Stored")]
struct Wallet {
    id: String,
    cents: u64,
    owner: Option<Owner>,
}

#[derive(Deserialize)]
struct Stored {
    id: String,
    euros: Option<u64>,
    cents: Option<u64>,
    owner: Option<Owner>,
}

impl From<Stored> for Wallet {
    fn from(Stored { id, euros, cents, owner }: Stored) -> Self {
        Self { id, cents: euros.map(|euros| euros * 100).or(cents).unwrap_or_default(), owner }
    }
}

#[derive(Serialize, Deserialize)]
struct Owner {
    name: String,
}

/// Deposits 50 cents, and gives the wallet to the event's owner if it names one.
fn wallets(stored: Value) -> Scenario<Consumer> {
    let deposit = async |event: Message<Option<Owner>>, reads: Reads, wallets: Table| {
        let mut wallet: Wallet = reads.require(&wallets, "w").await?;
        wallet.cents += 50;
        wallet.owner = event.as_ref().map(|Owner { name }| Owner { name: name.clone() }).or(wallet.owner);
        Ok::<_, HandlerError>(Effects::new().apply(wallets.put(&wallet)))
    };
    let given = Given::new().table("wallets", ["id"]).put("wallets", stored);
    given.function(|env| env.consumer("wallets", Table::new("wallets", ["id"])).on_type("Deposited", deposit))
}

fn deposit(owner: &str) -> SqsMessage {
    SqsMessage::json("Deposited", owner)
}

fn stored(scenario: &Scenario<Consumer>) -> Value {
    scenario.kit().memory().value("wallets", "w").unwrap()
}

#[test]
fn the_attributes_that_the_struct_lacks_stay_even_if_they_are_added_after_the_read() {
    let scenario = wallets(json!({"id": "w", "cents": 5, "note": "n"}))
        .before_commit(|memory| memory.put_value("wallets", json!({"id": "w", "cents": 5, "note": "n", "email": "x"})))
        .when(deposit("null"));
    assert_eq!(stored(&scenario), json!({"id": "w", "cents": 55, "note": "n", "email": "x"}));
}

#[test]
fn a_put_changes_only_what_the_code_has_changed() {
    let wallet = |cents| json!({"id": "w", "cents": cents, "owner": {"name": "Ann", "card": "of Ann"}});
    let scenario = wallets(wallet(5)).when(deposit("null")).then_applied();
    let scenario = scenario.when(deposit(r#"{"name": "Bo"}"#));
    assert_eq!((stored(&scenario), scenario.kit().mistakes()), (wallet(55), vec!["put-inherits-field"]));
}

#[test]
fn a_row_in_euros_reads_back_as_the_cents_that_were_put() {
    let scenario = wallets(json!({"id": "w", "euros": 5})).when(deposit("null"));
    assert_eq!(stored(&scenario), json!({"id": "w", "cents": 550}));
}
