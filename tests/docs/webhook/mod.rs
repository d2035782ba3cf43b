//! The consumer of docs/how-to/webhook.md, with what Stripe sends besides a customer's charge.

#[rustfmt::skip] // It has the default format, as in the reader's project.
mod payments;

use oncebox::{decode, prelude::*};
use oncebox_testing::{Given, SqsMessage, Subscription};
use serde_json::{Value, json};

fn given() -> Given {
    Given::new()
        .strict()
        .table("accounts", ["account_id"])
        .put("accounts", json!({"account_id": "a-1"}))
}

fn webhook(id: &str, kind: &str, object: Value) -> SqsMessage {
    let event = json!({"id": id, "type": kind, "created": 1_800_000_000, "data": {"object": object}});
    SqsMessage::body(event.to_string())
}

fn charge() -> Value {
    json!({"id": "ch-1", "customer": "a-1", "amount": 250, "metadata": {}, "description": null})
}

#[test]
fn only_the_charge_of_a_customer_is_credited_and_nothing_is_quarantined() {
    given()
        .system()
        .function(payments::payments, Subscription::none())
        .seeds([0, 1])
        .run(|shop| {
            for (id, kind, object) in [
                ("evt-1", "charge.succeeded", charge()),
                ("evt-2", "charge.succeeded", charge()),
                ("evt-3", "charge.succeeded", json!({"id": "ch-2", "customer": null, "amount": 1})),
                ("evt-4", "charge.succeeded", json!({"id": "ch-3", "customer": "", "amount": 2})),
                ("evt-5", "charge.succeeded", json!({"id": "ch-4", "amount": 4})),
                ("evt-6", "charge.succeeded", json!({"id": "ch-5", "customer": "a-1", "amount": 50.0})),
                ("evt-7", "balance.available", json!({"object": "balance", "available": [{"amount": 9}]})),
            ] {
                shop.send("payments", webhook(id, kind, object));
            }
            shop.settle();
            assert_eq!(shop.items("accounts"), [json!({"account_id": "a-1", "balance_cents": 300})]);
        });
}

#[test]
fn a_charge_that_the_recipe_with_one_decoder_has_credited_is_a_duplicate() {
    let earlier = |env: &'static Env| {
        let decoder = decode::json("/provider").id(decode::join(["/type", "/data/object/id"]));
        let decoder = decoder.event_type("/type").subject("/data/object/id").time("/created");
        env.consumer("payments", ())
            .decode(decoder.data("/data/object"))
            .on_type("charge.succeeded", async |_: Message<Value>| anyhow::Ok(Effects::new()))
    };
    let before = given()
        .function(earlier)
        .when(webhook("evt-1", "charge.succeeded", charge()))
        .then_applied();
    given()
        .item("inbox", before.kit().memory().items("inbox").remove(0))
        .function(payments::payments)
        .when(webhook("evt-2", "charge.succeeded", charge()))
        .then_duplicate();
}

#[test]
fn with_both_types_a_charge_is_credited_once_whenever_it_is_captured() {
    #[derive(serde::Deserialize)]
    struct Charge {
        customer: String,
        amount_captured: u64,
    }
    let credit = async |charge: Message<Charge>, accounts: Table| {
        anyhow::Ok(
            Effects::new().apply(accounts.item(&charge.customer).add("balance_cents", charge.amount_captured)),
        )
    };
    let wire = move |env: &'static Env| {
        let decoder = decode::json("/provider").event_type("/type").time("/created").data("/data/object");
        env.consumer("payments", env.table("ACCOUNTS_TABLE", ["account_id"]))
            .decode(decoder.id(decode::join(["/type", "/data/object/id"])).subject("/data/object/id"))
            .on_type("charge.succeeded", credit)
            .on_type("charge.captured", credit)
    };
    given().system().function(wire, Subscription::none()).run(|shop| {
        for (event, kind, id, captured) in [
            ("evt-1", "charge.succeeded", "at once", 250),
            ("evt-2", "charge.succeeded", "later", 0),
            ("evt-3", "charge.captured", "later", 200),
            ("evt-4", "charge.succeeded", "never", 0),
        ] {
            let charge = json!({"id": id, "customer": "a-1", "amount": 250, "amount_captured": captured});
            shop.send("payments", webhook(event, kind, charge));
        }
        shop.settle();
        assert_eq!(shop.item("accounts", "a-1")["balance_cents"], 450);
    });
}
