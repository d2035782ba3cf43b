//! Deployments and rollbacks in a system test.

use std::time::Duration;

use oncebox::prelude::*;
use oncebox_testing::{Given, ProviderResult, Run, Subscription, System};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::assert_fails;

#[derive(Clone, Serialize, Deserialize)]
struct ChargeDue {
    id: String,
}
oncebox::event!(ChargeDue = "ChargeDue", aggregate "Account", id id);

/// Only the second version has this type.
#[derive(Serialize, Deserialize)]
struct CardVerified {
    id: String,
}
oncebox::event!(CardVerified = "CardVerified", aggregate "Account", id id);

#[derive(Serialize, Deserialize)]
struct Account<Card> {
    id: String,
    card: Card,
}

#[derive(Serialize, Deserialize)]
struct CardV1 {
    charges: u64,
    #[serde(flatten)]
    rest: Rest,
}

#[derive(Serialize, Deserialize)]
struct CardV2 {
    charges: u64,
    #[serde(default)]
    verifications: u64,
    #[serde(flatten)]
    rest: Rest,
}

trait Charged: Serialize + DeserializeOwned + Send + 'static {
    fn charges(&mut self) -> &mut u64;
}

impl Charged for CardV1 {
    fn charges(&mut self) -> &mut u64 {
        &mut self.charges
    }
}

impl Charged for CardV2 {
    fn charges(&mut self) -> &mut u64 {
        &mut self.charges
    }
}

/// Each version has its own card, and so its own closure.
async fn charge<Card: Charged>(due: Message<ChargeDue>, accounts: Table) -> Result<HttpCall, HandlerError> {
    let call = HttpCall::idempotent(Request::post("/charges").json(&*due)?, Duration::from_hours(24));
    Ok(call.then(async move |_, reads| {
        let mut account: Account<Card> = reads.require(&accounts, &due.id).await?;
        *account.card.charges() += 1;
        Ok(Effects::new().apply(accounts.put(&account)))
    }))
}

async fn verify(card: Message<CardVerified>, reads: Reads, accounts: Table) -> Result<Effects, HandlerError> {
    let mut account: Account<CardV2> = reads.require(&accounts, &card.id).await?;
    account.card.verifications += 1;
    Ok(Effects::new().apply(accounts.put(&account)))
}

fn billing_v1(env: &Env) -> impl Function {
    env.consumer("billing", env.table("ACCOUNTS_TABLE", ["id"]))
        .http(env.provider("BANK"))
        .on(charge::<CardV1>)
}

fn billing_v2(env: &Env) -> impl Function {
    let accounts = env.table("ACCOUNTS_TABLE", ["id"]);
    env.consumer("billing", accounts)
        .http(env.provider("BANK"))
        .on(charge::<CardV2>)
        .on(verify)
}

fn system(subscription: Subscription) -> System {
    let given = Given::new().strict().table("accounts", ["id"]).setting("BANK_URL", "https://bank.test");
    let given = given.put("accounts", json!({"id": "a-1", "card": {"charges": 0}}));
    given.system().function(billing_v1, subscription)
}

fn a_rollback_loses_nothing(run: &mut Run) {
    run.deploy(billing_v2);
    run.publish(&CardVerified { id: "a-1".into() });
    run.settle();

    run.publish(&CardVerified { id: "a-1".into() });
    run.publish(&ChargeDue { id: "a-1".into() });
    run.deploy(billing_v1);
    run.wait(Duration::from_mins(5));

    run.deploy(billing_v2);
    run.settle();
    assert_eq!(run.item("accounts", "a-1")["card"], json!({ "charges": 1, "verifications": 2 }));
}

#[test]
fn the_test_of_the_manual_passes() {
    system(Subscription::all()).seeds([0, 1, 2]).run(a_rollback_loses_nothing);
}

/// Rolls back after a lost response of the bank. `check` gets the number of pending calls then, and the card before the next deployment.
fn roll_back_during_a_call(run: &mut Run, check: impl Fn(usize, &serde_json::Value)) {
    let bank = run.provider("BANK");
    run.deploy(billing_v2);
    run.publish(&CardVerified { id: "a-1".into() });
    run.settle();

    // The copy of the message arrives at once too.
    bank.idempotent("Idempotency-Key")
        .on_send(ProviderResult::ResponseLost)
        .on_send(ProviderResult::ResponseLost);
    run.publish(&ChargeDue { id: "a-1".into() });
    run.wait(Duration::ZERO);
    run.publish(&CardVerified { id: "a-1".into() });
    let pending = run.items("pending-calls").len();
    run.deploy(billing_v1);
    run.wait(Duration::from_mins(2));
    check(pending, &run.item("accounts", "a-1")["card"]);

    run.deploy(billing_v2);
    run.settle();
    assert_eq!(run.item("accounts", "a-1")["card"], json!({"charges": 1, "verifications": 2}));
    assert_eq!((bank.carried_out().len(), run.items("pending-calls").len()), (1, 0));
}

#[test]
fn the_old_version_finishes_a_pending_call_and_keeps_the_new_field_and_the_new_event() {
    let check =
        |pending, card: &_| assert_eq!((pending, card), (1, &json!({"charges": 1, "verifications": 1})));
    for subscription in [Subscription::all(), Subscription::to(["ChargeDue", "CardVerified"]).fifo()] {
        system(subscription).run(|run| roll_back_during_a_call(run, check));
    }
}

#[test]
fn a_crash_restarts_the_deployed_version() {
    let check = |_, card: &serde_json::Value| assert_eq!(card["verifications"], 1);
    let system = system(Subscription::all()).seeds([0]).crash_at_every_request();
    system.run(|run| roll_back_during_a_call(run, check));
}

#[test]
fn a_deployment_needs_a_consumer_of_its_name_that_starts() {
    let system = system(Subscription::all());
    assert_fails(&system, r#"no consumer "biling", only ["billing"]"#, |run| {
        run.deploy(|env| env.consumer("biling", env.table("ACCOUNTS_TABLE", ["id"])).on(verify));
    });
    assert_fails(&system, "CARDS_TABLE is not set", |run| {
        run.deploy(|env| env.consumer("billing", env.table("CARDS_TABLE", ["id"])).on(verify));
    });
}

#[test]
fn a_new_handler_whose_type_the_subscription_lacks_fails_the_test() {
    assert_fails(&system(["ChargeDue"].into()), "its subscription lacks that type", |run| {
        run.deploy(billing_v2);
        let verified = || Transaction::new().emit(CardVerified { id: "a-1".into() });
        run.call(async |kit| kit.outbox().commit(verified()).await).unwrap();
    });
}
