//! Reads and writes with plain Rust values, and their mistakes.

use std::collections::HashMap;

use aws_sdk_dynamodb::types::AttributeValue;
use bigdecimal::BigDecimal;
use oncebox::consumer::{Consumer, HandlerError};
use oncebox::dynamodb::{Table, Write};
use oncebox::effect::{Effects, OnConditionFailed, Reads};
use oncebox::event::Message;
use oncebox::outbox::{CommitError, Transaction};
use oncebox::quarantine::Reason;
use oncebox_testing::{Scenario, item, number, text};
use oncebox_tests::sdk_put;
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::fixture::{Does, Payment, builder, given, paid, pay, payment};

fn accounts() -> Table {
    Table::new("accounts", ["id"])
}

fn delivered(effects: impl Fn() -> Effects + Clone + Send + Sync + 'static) -> Scenario<Consumer> {
    let handler = move |_: Message<Payment>| std::future::ready(Ok(effects()));
    given().consumer(|kit| builder(kit).on(handler).build()).when(payment("a", Does::Pay))
}

fn applying(write: Write) -> Scenario<Consumer> {
    delivered(move || Effects::new().apply(write.clone()))
}

#[test]
fn a_typed_write_is_applied_once() {
    let scenario = applying(accounts().item("a").add("paid", 1)).then_applied();
    scenario.redelivered().then_duplicate().then_item("accounts", ["a"], paid(1));
}

#[test]
fn typed_writes_mix_with_those_of_the_sdk() {
    delivered(|| Effects::new().update(pay("a").unwrap()).apply(accounts().item("b").add("paid", 2)))
        .then_item("accounts", ["a"], paid(1))
        .then_item("accounts", ["b"], paid(2));
}

#[test]
fn a_floor_bounds_the_value_after_the_write() {
    let empty = || OnConditionFailed::Permanent("too little".into());
    let with = |write: Write| delivered(move || Effects::new().apply_or(write.clone(), empty()));
    with(accounts().item("a").subtract("paid", 2).leaving_at_least(-2)).then_applied();
    with(accounts().item("a").subtract("paid", 2).leaving_at_least(-1)).then_quarantined(Reason::Permanent, "little");
    with(accounts().item("new").add("paid", 2).leaving_at_least(2).or_create()).then_item("accounts", ["new"], paid(2));
    with(accounts().item("new").subtract("paid", 1).leaving_at_least(0)).then_no_item("accounts", ["new"]);
}

#[test]
fn a_missing_attribute_equals_none() {
    applying(accounts().item("a").add("paid", 1).if_eq("closed", None::<bool>)).then_applied();
    applying(accounts().item("a").add("paid", 1).if_ne("closed", None::<bool>)).then_transient("a condition");
}

#[test]
fn a_field_that_was_inserted_as_none_is_none() {
    let with = |write: Write| {
        let handler = move |_: Message<Payment>| {
            std::future::ready(Ok(Effects::new().apply_or(write.clone(), OnConditionFailed::Stale)))
        };
        let given = given().put("accounts", json!({"id": "a", "shipped_at": null, "paid_at": 1}));
        given.consumer(|kit| builder(kit).on(handler).build()).when(payment("a", Does::Pay))
    };
    let ship = || accounts().item("a").set("shipped_at", 2);
    with(ship().if_none("shipped_at").if_none("other").if_some("paid_at")).then_applied();
    for write in [ship().if_some("shipped_at"), ship().if_some("other"), ship().if_none("paid_at")] {
        with(write).then_stale();
    }
}

#[test]
fn the_newer_of_two_times_within_a_second_wins() {
    async fn record(event: Message<Payment>) -> Result<Effects, HandlerError> {
        let time = event.occurred_at();
        Ok(Effects::new().apply_or(accounts().item("a").if_lt("at", time).set("at", time), OnConditionFailed::Stale))
    }
    let at = |time: &str| {
        let data = json!({"account": "a", "handler": "Pay"});
        let event =
            json!({"specversion": "1.0", "id": time, "source": "/test", "type": "Payment", "time": time, "data": data});
        oncebox_testing::SqsMessage::body(event.to_string())
    };
    given()
        .put("accounts", json!({"id": "a", "at": "2027-01-01T00:00:00Z"}))
        .consumer(|kit| builder(kit).on(record).build())
        .when(at("2027-01-15T07:59:00.000Z"))
        .then_applied()
        .when(at("2027-01-15T07:59:00.250Z"))
        .then_applied()
        .when(at("2027-01-15T07:59:00.200Z"))
        .then_stale()
        .then_has("accounts", "a", json!({"at": "2027-01-15T07:59:00.25Z"}));
}

#[test]
fn numbers_stay_exact() {
    let write = accounts().item("a").subtract("paid", i64::MIN).add("paid", 0.1).add("paid", "0.2");
    let write = write.set("large", u128::from(u64::MAX) + 2).set("tags", AttributeValue::Ss(vec!["a".into()]));
    applying(write).then_item("accounts", ["a"], |account| {
        assert_eq!(account["paid"], number("9223372036854775808.3"));
        assert_eq!(account["large"], number("18446744073709551617"));
        assert!(account["tags"].is_ss());
    });
}

#[test]
fn a_decimal_type_reads_every_digit() {
    #[derive(Deserialize)]
    struct Exact {
        paid: String,
    }
    #[derive(Deserialize)]
    struct Rounded {
        paid: f64,
    }
    let long = "12345678901234567.891";
    given()
        .item("accounts", item([("id", text("long")), ("paid", number(long))]))
        .producer(|kit| kit.outbox())
        .when_called(async |outbox| {
            let exact: Exact = outbox.get_item(&accounts(), "long").await.unwrap().unwrap();
            assert_eq!(exact.paid.parse::<BigDecimal>(), long.parse());
            let rounded: Rounded = outbox.get_item(&accounts(), "long").await.unwrap().unwrap();
            assert_eq!(Ok(rounded.paid), long.parse());
        });
}

#[test]
fn every_read_is_equally_exact() {
    #[derive(Debug, PartialEq, Deserialize)]
    struct Exact {
        paid: String,
        large: u128,
    }
    const LONG: &str = "12345678901234567.891";
    fn expected() -> Option<Exact> {
        Some(Exact { paid: LONG.to_owned(), large: 1 << 100 })
    }
    async fn read(_: Message<Payment>, reads: Reads) -> Result<Effects, HandlerError> {
        assert_eq!(reads.get_item(&accounts(), "long").await?, expected());
        assert_eq!(reads.all(accounts().unchecked().list("long")).await?.pop(), expected());
        Ok(Effects::new())
    }
    let stored = item([("id", text("long")), ("paid", number(LONG)), ("large", number(1_u128 << 100))]);
    let scenario = given().item("accounts", stored).consumer(|kit| builder(kit).on(read).build());
    assert_eq!(scenario.kit().memory().value("accounts", "long"), expected());
    scenario.when(payment("a", Does::Pay)).then_applied();
}

#[test]
fn a_struct_with_a_binary_and_a_numeric_key_is_read_back() {
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Part {
        hash: Vec<u8>,
        position: i64,
        size: u64,
    }
    let (parts, part) = (Table::new("parts", ["hash", "position"]), Part { hash: vec![0, 255], position: -1, size: 7 });
    given().table("parts", ["hash", "position"]).producer(|kit| kit.outbox()).when_called(async |outbox| {
        outbox.commit(Transaction::new().apply(parts.insert(&part))).await.unwrap();
        let again = outbox.commit(Transaction::new().apply(parts.insert(&part))).await;
        assert!(matches!(again, Err(CommitError::ConditionFailed { index: 0, .. })));
        assert_eq!(outbox.get_item(&parts, (&part.hash, -1)).await.unwrap().as_ref(), Some(&part));
        assert_eq!(outbox.get_item::<Part>(&parts, (&part.hash, 1)).await.unwrap(), None);
    });
}

#[test]
fn a_mistake_names_its_cause_without_payload() {
    #[derive(Serialize)]
    struct Rated {
        id: &'static str,
        rate: f64,
    }
    let (table, pairs) = (accounts(), Table::new("accounts", ["id", "day"]));
    let secret = || table.item("secret");
    for (write, cause) in [
        (secret(), "neither a change nor a condition"),
        (secret().set("id", "secret"), r#"changes the key "id""#),
        (secret().set("paid", 1).add("paid", 1), r#"changes "paid" twice"#),
        (secret().set("", 1), "name of an attribute is empty"),
        (secret().add("paid", "secret"), r#"the value for "paid" has a text that is not a number"#),
        (secret().add("paid", ".-8"), "not a number"),
        (secret().subtract("paid", ".+8"), "not a number"),
        (secret().add("paid", "7".repeat(1_000_000)), "more than 1000 bytes"),
        (secret().add("paid", None::<u8>), "is None; pass a number"),
        (secret().add("paid", f64::INFINITY), r#""paid" has NaN or infinity, which"#),
        (table.replace(Rated { id: "secret", rate: f64::NAN }), r#"the item has NaN or infinity in "rate""#),
        (secret().set("tags", AttributeValue::Ss(Vec::new())), r#""tags" has an empty set"#),
        (table.item(true).delete(), "is not a string, a number or bytes"),
        (table.item("secret".repeat(400)).delete(), "has 2400 bytes, and DynamoDB allows 2048"),
        (pairs.item(("a", "secret".repeat(200))).delete(), r#""day" has 1200 bytes, and DynamoDB allows 1024"#),
        (secret().add("paid", true), "is not a number"),
        (secret().set("rate", [f64::NAN]), "NaN"),
        (secret().add("paid", u128::MAX), "allows 38 digits"),
        (secret().add("paid", "1e999999999999"), "allows 38 digits"),
        (secret().add("paid", 1e30).add("paid", 1e-30), "allows 38 digits"),
        (secret().set("map", HashMap::from([(["secret"], 1)])), "cannot be stored"),
        (secret().set("paid", 1).leaving_at_least(0), "must directly follow add or subtract"),
        (secret().add("paid", 1).delete(), "deletes the item and also writes it"),
        (secret().if_lt("paid", None::<u8>), "has no order"),
        (table.item("").delete(), r#"the key "id" is empty"#),
        (table.item(None::<&str>).delete(), "is None"),
        (table.item(("secret", 1)).delete(), "if the table has a sort key, name it too"),
        (pairs.item("secret").delete(), "pass both as a pair"),
        (table.put("secret".to_owned()), "not a struct"),
        (table.put(json!({"name": "secret"})), r#"no field "id""#),
        (table.put(json!({"id": "secret"})).set("paid", 1), "change the struct instead"),
    ] {
        let scenario = applying(write.clone()).then_quarantined(Reason::Permanent, cause);
        let detail = &scenario.quarantined()[0].detail;
        assert!(detail.contains(r#"table "accounts""#) && !detail.contains("secret"), "{detail}");
        given()
            .producer(|kit| kit.outbox())
            .when_called(async |outbox| outbox.commit(Transaction::new().apply(write)).await)
            .then_returned(|result| assert!(matches!(result, Err(CommitError::Invalid(text)) if text.contains(cause))))
            .then_nothing_written();
    }
}

#[test]
fn an_addition_to_a_decimal_that_was_stored_as_a_string_names_field_and_remedy() {
    let cause =
        r#"adds to "balance", but the item has a string, which is how insert, put and set store a decimal type; read"#;
    let given = || given().put("accounts", json!({"id": "a", "paid": 0, "balance": "4111.50"}));
    let add = || accounts().item("a").add("paid", 1).add("balance", "0.25");
    for write in [add(), add().if_exists(), add().leaving_at_least(0), add().set("note", 1)] {
        let effects = write.clone();
        let handler = move |event: Message<Payment>| {
            let write = if event.handler == Does::Pay { effects.clone() } else { accounts().item("a").add("paid", 1) };
            std::future::ready(Ok(Effects::new().apply_or(write, OnConditionFailed::Stale)))
        };
        // The neighbours add to another attribute of the item.
        let scenario = given()
            .consumer(|kit| builder(kit).on(handler).build())
            .when_batch([Does::PaySlowly, Does::Pay, Does::PaySlowly, Does::Pay].map(|does| payment("a", does)))
            .then_verdicts(["applied", "permanent", "applied", "permanent"])
            .then_item("accounts", ["a"], paid(2));
        let detail = &scenario.quarantined()[0].detail;
        assert!(detail.contains(cause) && !detail.contains("4111"), "{detail}");
        given()
            .producer(|kit| kit.outbox())
            .when_called(async |outbox| outbox.commit(Transaction::new().apply(write)).await)
            .then_returned(|result| {
                assert!(matches!(result, Err(CommitError::Rejected(error)) if error.to_string().contains(cause)));
            });
    }
}

#[test]
fn too_many_writes_are_named_by_their_table() {
    let writes = || (0..100).map(|id| accounts().item(id.to_string()).add("paid", 1));
    delivered(move || writes().fold(Effects::new(), Effects::apply))
        .then_quarantined(Reason::Permanent, r#"100 for table "accounts", 1 for table "inbox"; split the work"#);
}

#[test]
fn a_key_of_another_type_is_retried_with_advice() {
    applying(accounts().item(7).add("paid", 1)).then_transient("have the types that its table and its item have");
}

#[test]
fn two_writes_of_one_item_are_named() {
    let cause = r#"writes 1 and 3 name the same item of table "accounts""#;
    let other = || accounts().item("b").add("paid", 1);
    let firsts: [fn() -> Effects; 3] = [
        || Effects::new().apply(accounts().item("a").if_exists()),
        || Effects::new().update(pay("a").unwrap()),
        || Effects::new().write(sdk_put("accounts", &json!({"id": "a", "paid": 3}))),
    ];
    for first in firsts {
        delivered(move || first().apply(other()).apply(accounts().item("a").add("paid", 1)))
            .then_quarantined(Reason::Permanent, cause)
            .then_item("accounts", ["b"], paid(0));
    }
}

#[test]
fn a_read_with_an_impossible_key_is_quarantined_and_one_of_another_shape_is_retried() {
    async fn read(event: Message<Payment>, reads: Reads) -> Result<Effects, HandlerError> {
        reads.get_item::<Payment>(&accounts(), &event.account).await?;
        Ok(Effects::new())
    }
    let scenario = || given().consumer(|kit| builder(kit).on(read).build());
    scenario().when(payment("missing", Does::Pay)).then_applied();
    scenario().when(payment("a", Does::Pay)).then_transient("Payment");
    let empty = oncebox_testing::SqsMessage::body(crate::fixture::event_json("1", "", Does::Pay));
    scenario().when(empty).then_quarantined(Reason::Permanent, r#"the key "id" is empty"#);
}
