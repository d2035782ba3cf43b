use std::time::Duration;

use oncebox::decode;
use oncebox::prelude::*;
use oncebox::quarantine::Reason;
use oncebox_testing::{Fault, Given, Operation, SqsMessage, Subscription, System};
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::assert_fails;

#[derive(Serialize, Deserialize)]
struct Paid {
    account: String,
    cents: u64,
}
oncebox::event!(Paid = "Paid", aggregate "Account", id account);

#[derive(Deserialize)]
struct Account {
    #[serde(default)]
    is_frozen: bool,
    #[serde(default)]
    payments: Vec<u64>,
}

async fn book(paid: Message<Paid>, reads: Reads, accounts: Table) -> Result<Effects, HandlerError> {
    let mut account: Account = reads.require(&accounts, &paid.account).await?;
    if account.is_frozen {
        return Err(HandlerError::permanent("the account is frozen"));
    }
    account.payments.push(paid.cents);
    Ok(Effects::new().apply(accounts.item(&paid.account).set("payments", account.payments)))
}

fn booking(env: &Env) -> impl Function {
    env.consumer("booking", env.table("ACCOUNTS_TABLE", ["id"])).on(book)
}

fn frozen() -> Given {
    Given::new()
        .strict()
        .table("accounts", ["id"])
        .put("accounts", json!({"id": "a-1", "is_frozen": true}))
}

fn system() -> System {
    frozen().system().function(booking, Subscription::all())
}

fn paid(cents: u64) -> Paid {
    Paid { account: "a-1".into(), cents }
}

#[test]
fn a_payment_is_booked_after_its_account_is_unfrozen() {
    system().crash_at_every_request().run(|shop| {
        shop.publish(&Paid { account: "a-1".into(), cents: 450 });
        shop.settle();
        assert_eq!(shop.quarantined()[0].detail, "the account is frozen");

        shop.put("accounts", json!({ "id": "a-1", "is_frozen": false }));
        shop.redrive();
        shop.settle();
        assert_eq!(shop.item("accounts", "a-1")["payments"], json!([450]));
    });
}

#[test]
fn a_message_whose_retries_have_ended_gets_a_new_retry_window() {
    let system = Given::new().strict().table("accounts", ["id"]).system();
    system.function(booking, Subscription::all()).seeds([0]).run(|shop| {
        shop.publish(&paid(1));
        shop.settle();
        assert_eq!(shop.quarantined()[0].reason, Reason::Exhausted);

        shop.redrive();
        shop.wait(Duration::from_hours(1));
        assert!(shop.quarantined().is_empty());
        shop.put("accounts", json!({"id": "a-1"}));
        shop.settle();
        assert_eq!(shop.item("accounts", "a-1")["payments"], json!([1]));
    });
}

#[test]
fn a_message_that_returns_to_quarantine_fails_the_test() {
    assert_fails(&system(), "booking rejects Paid a-1: the account is frozen", |shop| {
        shop.publish(&paid(1));
        shop.settle();
        assert!(!shop.quarantined().is_empty());
        shop.redrive();
    });
}

#[test]
fn a_redrive_of_nothing_fails_the_test() {
    assert_fails(&system(), "nothing to redrive", |shop| {
        shop.publish(&paid(1));
        shop.redrive();
    });
}

#[test]
fn a_fifo_queue_gets_its_messages_back_in_their_order_also_after_a_redrive_in_vain() {
    let system = || frozen().fifo().system().function(booking, Subscription::all());
    oncebox_tests::case(system().seeds([0, 1]), system()).run(|shop| {
        // The ids, by which the quarantine table is sorted, run backwards.
        (1..=11).for_each(|cents| shop.publish(SqsMessage::new(&paid(cents)).id(&format!("e-{}", 99 - cents))));
        shop.settle();
        shop.redrive();
        shop.settle();
        assert!(shop.quarantined().iter().all(|paid| paid.message_group.as_deref() == Some("Account#a-1")));

        shop.put("accounts", json!({"id": "a-1"}));
        shop.redrive();
        shop.settle();
        assert_eq!(shop.item("accounts", "a-1")["payments"], json!(Vec::from_iter(1..=11)));
    });
}

#[test]
fn a_message_returns_only_to_its_own_consumer_and_meets_no_scripted_fault_on_its_way() {
    let ignoring = |env: &'static Env| {
        let count = async |_: Message<Paid>| Ok::<_, HandlerError>(Effects::new());
        env.consumer("statistics", ()).on(count)
    };
    system().function(ignoring, Subscription::all()).seeds([0]).run(|shop| {
        shop.publish(&paid(1));
        shop.settle();
        let deliveries = format!("{shop:?}").matches("statistics receives").count();
        assert_eq!(deliveries, 2);

        shop.put("accounts", json!({"id": "a-1"}));
        shop.kit().store().on(Operation::Transact, Fault::Throttled);
        shop.redrive();
        assert_eq!(shop.kit().store().unused(), 1);
        shop.settle();
        assert_eq!(shop.item("accounts", "a-1")["payments"], json!([1]));
        assert_eq!(format!("{shop:?}").matches("statistics receives").count(), deliveries);
    });
}

#[test]
fn a_decoder_gets_the_same_body_and_attributes_again() {
    let wire = |env: &'static Env| {
        let decoder = decode::json("/bank").id(decode::attribute("delivery")).event_type("/type");
        env.consumer("booking", env.table("ACCOUNTS_TABLE", ["id"]))
            .decode(decoder)
            .on_type("paid", book)
    };
    frozen().system().function(wire, Subscription::none()).run(|shop| {
        let body = json!({"type": "paid", "account": "a-1", "cents": 7}).to_string();
        shop.send("booking", SqsMessage::body(body).attribute("delivery", "d-1"));
        shop.settle();
        shop.put("accounts", json!({"id": "a-1"}));
        shop.redrive();
        shop.settle();
        assert_eq!(shop.item("accounts", "a-1")["payments"], json!([7]));
    });
}
