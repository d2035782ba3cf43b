//! Numbers, times and removals give the results that their authors expect, and that DynamoDB gives.

use std::collections::BTreeMap;

use aws_sdk_dynamodb::types::{AttributeValue, ConditionCheck, Update};
use jiff::Timestamp;
use oncebox::consumer::HandlerError;
use oncebox::dynamodb::{Table, Write, to_item};
use oncebox::effect::{Effects, OnConditionFailed, Reads};
use oncebox::event::Message;
use oncebox::outbox::{CommitError, Outbox, Transaction};
use oncebox_testing::{Given, MemoryStore, item, number, text};
use oncebox_tests::{sdk_action, sdk_put};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use crate::fixture::Does::Pay;
use crate::fixture::{Payment, builder, given, paid, payment};

const LONG: &str = "1003.3000000000000003";

/// Is stored as a string, and reads a string or a float, as decimal types do.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
#[serde(try_from = "TextOrFloat")]
struct Decimal(String);

#[derive(Deserialize)]
#[serde(untagged)]
enum TextOrFloat {
    Text(String),
    Float(f64),
}

impl TryFrom<TextOrFloat> for Decimal {
    type Error = std::num::ParseFloatError;

    fn try_from(value: TextOrFloat) -> Result<Self, Self::Error> {
        match value {
            TextOrFloat::Text(text) => text.parse::<f64>().map(|_| Self(text)),
            TextOrFloat::Float(float) => Ok(Self(float.to_string())),
        }
    }
}

fn accounts() -> Table {
    Table::new("accounts", ["id"])
}

fn with_balance(balance: AttributeValue) -> Given {
    given().strict().item("accounts", item([("id", text("a")), ("paid", number(0)), ("balance", balance)]))
}

fn commit(given: Given, transaction: Transaction) -> Result<(), CommitError> {
    let mut result = Ok(());
    let commit = async |outbox: &Outbox| result = outbox.commit(transaction).await.map(drop);
    given.producer(|kit| kit.outbox()).when_called(commit);
    result
}

#[test]
fn a_long_number_stays_a_number_in_a_type_that_takes_any_value() {
    #[derive(Serialize, Deserialize)]
    struct Flat {
        id: String,
        #[serde(flatten)]
        rest: Map<String, Value>,
    }
    async fn put_back<T: DeserializeOwned + Serialize>(
        _: Message<Payment>,
        reads: Reads,
    ) -> Result<Effects, HandlerError> {
        let account: Option<T> = reads.get_item(&accounts().unchecked(), "a").await?;
        Ok(Effects::new().write(sdk_put("accounts", &account.unwrap())))
    }
    for scenario in [
        with_balance(number(LONG)).consumer(|kit| builder(kit).on(put_back::<Value>).build()),
        with_balance(number(LONG)).consumer(|kit| builder(kit).on(put_back::<Flat>).build()),
    ] {
        scenario.when(payment("a", Pay)).then_applied().then_has("accounts", "a", json!({"balance": 1003.3}));
    }
}

#[test]
fn a_row_with_bytes_and_a_binary_set_is_read_as_json() {
    let keys = AttributeValue::Bs(vec![vec![1, 2].into(), vec![3].into()]);
    let row = item([("hash", AttributeValue::B(vec![4].into())), ("keys", keys)]);
    assert_eq!(oncebox::dynamodb::from_item::<Value>(&row), Ok(json!({"hash": [4], "keys": [[1, 2], [3]]})));
}

#[test]
fn a_type_that_asks_for_digits_gets_them_also_inside_a_flattened_struct() {
    #[derive(Deserialize)]
    struct Inner<T> {
        balance: T,
    }
    #[derive(Deserialize)]
    struct Outer<T> {
        #[serde(flatten)]
        inner: Inner<T>,
        any: Value,
        rate: f64,
    }
    fn read<T: DeserializeOwned>() -> T {
        let memory = MemoryStore::new().table("accounts", ["id"]);
        let numbers = ["balance", "any", "rate"].map(|name| (name, number(LONG)));
        memory.put_item("accounts", item(numbers).into_iter().chain(item([("id", text("a"))])).collect());
        let outer: Outer<T> = memory.value("accounts", "a").unwrap();
        assert_eq!((outer.any, outer.rate), (json!(1003.3), 1003.3));
        outer.inner.balance
    }
    assert_eq!((read::<Decimal>(), read::<String>(), read::<f64>()), (Decimal(LONG.into()), LONG.into(), 1003.3));
}

#[test]
fn a_decimal_is_ordered_as_a_number_also_if_it_is_stored_as_a_string() {
    let pay = |table: Table, price: &str| table.item("a").add("paid", 1).if_ge("balance", Decimal(price.to_owned()));
    for (balance, price, is_enough) in
        [("9", "100", false), ("100", "9", true), ("9.50", "9.5", true), ("-2", "-1", false)]
    {
        for stored in [text(balance), number(balance)] {
            let result = commit(with_balance(stored.clone()), Transaction::new().apply(pay(accounts(), price)));
            assert_eq!(result.is_ok(), is_enough, "{stored:?} and {price}: {result:?}");
            for (table, reads_first) in [(accounts(), false), (accounts(), true), (accounts().folding(), false)] {
                let handle = move |_: Message<Payment>, reads: Reads| {
                    let write = pay(table.clone(), price);
                    async move {
                        if reads_first {
                            reads.get_item::<Value>(&accounts().unchecked(), "a").await?;
                        }
                        Ok::<_, HandlerError>(Effects::new().apply_or(write, OnConditionFailed::Stale))
                    }
                };
                (with_balance(stored.clone()).consumer(|kit| builder(kit).on(handle).build()))
                    .when_batch((0..4).map(|_| payment("a", Pay)))
                    .then_verdicts([if is_enough { "applied" } else { "stale" }; 4])
                    .then_item("accounts", ["a"], paid(if is_enough { 4 } else { 0 }));
            }
        }
    }
}

#[test]
fn a_decimal_equals_a_string_with_other_zeros() {
    for (balance, is_equal) in [("9.5", true), ("9.50", true), ("9.51", false), ("none", false)] {
        let pay = accounts().item("a").set("paid", 1).if_eq("balance", Decimal("9.5".to_owned()));
        assert_eq!(commit(with_balance(text(balance)), Transaction::new().apply(pay)).is_ok(), is_equal, "{balance}");
    }
}

#[test]
fn a_decimal_that_falls_between_two_attempts_no_longer_covers_the_price() {
    let pay = accounts().item("a").set("paid", 1).if_ge("balance", Decimal("50".to_owned()));
    (with_balance(text("100")).producer(|kit| kit.outbox()))
        .before_commit(|_| {})
        .with_fault(oncebox_testing::Fault::Pass)
        .before_commit(|memory| memory.put_value("accounts", json!({"id": "a", "paid": 0, "balance": "9"})))
        .when_called(async |outbox| outbox.commit(Transaction::new().apply(pay)).await)
        .then_returned(|result| assert!(matches!(result, Err(CommitError::ConditionFailed { .. })), "{result:?}"))
        .then_item("accounts", ["a"], paid(0));
}

#[test]
fn a_removal_does_not_create_a_missing_item() {
    let remove = Update::builder().table_name("accounts").key("id", text("new")).update_expression("REMOVE note");
    for transaction in [
        Transaction::new().update(remove.build().unwrap()),
        Transaction::new().apply(accounts().item("new").remove("note")),
    ] {
        (given().producer(|kit| kit.outbox()))
            .when_called(async |outbox| outbox.commit(transaction).await.unwrap())
            .then_no_item("accounts", ["new"]);
    }
}

#[test]
fn folded_removals_give_the_result_of_one_after_the_other() {
    /// The event's `account` says what it does. Each event also counts whether it has found the item.
    async fn handle(event: Message<Payment>, reads: Reads, table: Table) -> Result<Effects, HandlerError> {
        let (item, effects) = (table.item("new"), Effects::new());
        Ok(match event.account.as_str() {
            "set" => effects.apply(item.set("note", 1).or_create()),
            "remove" => effects.apply(item.remove("note")),
            "delete" => effects.apply(item.delete()),
            _ => {
                let is_found = reads.get_item::<Value>(&table.unchecked(), "new").await?.is_some();
                effects.apply(item.remove("other")).apply(table.item("a").add("paid", u32::from(is_found)))
            }
        })
    }
    const STEPS: [&str; 4] = ["set", "remove", "delete", "look"];
    for case in 0..STEPS.len().pow(4) {
        let steps = [1, 4, 16, 64].map(|place| STEPS[case / place % STEPS.len()]);
        let (mut exists, mut found) = (false, 0);
        for step in steps {
            found += u32::from(exists && step == "look");
            exists = step == "set" || exists && step != "delete";
        }
        let scenario = given().function(|env| {
            let decode = oncebox::decode::with(|message| {
                let event = |(id, step): (usize, &str)| {
                    let data = Payment { account: step.to_owned(), handler: Pay };
                    oncebox::event::Envelope::new("/test", id.to_string(), "Payment", &data)
                };
                Ok(message.body().split(' ').enumerate().map(event).collect::<Result<Vec<_>, _>>()?)
            });
            env.consumer("payments", accounts().folding()).decode(decode).on(handle)
        });
        let scenario = scenario.when(oncebox_testing::SqsMessage::body(steps.join(" "))).then_applied();
        let memory = scenario.kit().memory();
        let stored =
            (memory.item("accounts", ["new"]).is_some(), memory.item("accounts", ["a"]).unwrap()["paid"].clone());
        assert_eq!(stored, (exists, number(found)), "{steps:?}");
    }
}

#[test]
fn twenty_conditions_on_times_are_within_the_limits_of_an_expression() {
    let time = Timestamp::UNIX_EPOCH;
    let names = || (0..20).map(|name| format!("t{name}"));
    let stored = names().map(|name| (name, json!(time))).chain([("id".to_owned(), json!("a"))]).collect::<Map<_, _>>();
    let conditions: [fn(Write, &str, Timestamp) -> Write; 3] = [Write::if_eq, Write::if_le, Write::if_ge];
    for condition in conditions {
        let write = names().fold(accounts().item("a").set("paid", 1), |write, name| condition(write, &name, time));
        commit(given().put("accounts", &stored), Transaction::new().apply(write)).unwrap();
    }
}

#[test]
fn a_write_beyond_the_limits_of_an_expression_is_refused_with_its_cause() {
    let conditions = |count| (0..count).fold(accounts().item("a"), |write, _| write.if_eq("paid", 0));
    commit(given(), Transaction::new().apply(conditions(150))).unwrap();
    let changes = (0..300).fold(accounts().item("a"), |write, name| write.set(&name.to_string(), 0));
    for (write, cause) in [(conditions(151), "300 operators"), (changes, "4096 bytes")] {
        let result = commit(given(), Transaction::new().apply(write));
        assert!(matches!(&result, Err(CommitError::Invalid(text)) if text.contains(cause)), "{result:?}");
    }
}

#[test]
fn the_kit_refuses_more_operators_than_dynamodb_allows() {
    let check = |term: &str, count: usize| {
        let check = ConditionCheck::builder().table_name("accounts").key("id", text("a"));
        let check =
            check.condition_expression(vec![term; count].join(" AND ")).expression_attribute_values(":0", number(0));
        commit(given(), Transaction::new().write(sdk_action(check.build().unwrap())))
    };
    for (term, most) in [("paid = :0", 150), ("paid IN (:0, :0)", 150), ("size(id) > :0", 100), ("NOT paid < :0", 100)]
    {
        check(term, most).unwrap();
        assert!(matches!(check(term, most + 1), Err(CommitError::Rejected(_))), "{term}");
    }
}

/// Serialises as the numbers of `serde_json` do with its feature `arbitrary_precision`.
#[derive(Serialize, Deserialize)]
#[serde(rename = "$serde_json::private::Number")]
struct Precise<T> {
    #[serde(rename = "$serde_json::private::Number")]
    digits: T,
}

#[test]
fn a_json_number_of_arbitrary_precision_is_stored_as_a_number() {
    let details = || BTreeMap::from([("cents", vec![Precise { digits: "250" }, Precise { digits: LONG }])]);
    let stored = AttributeValue::M(item([("cents", AttributeValue::L(vec![number(250), number(LONG)]))]));
    assert_eq!(to_item(&BTreeMap::from([("details", details())])).unwrap()["details"], stored);

    let write = accounts().item("a").set("details", details()).add("paid", Precise { digits: "2" });
    let commit = async |outbox: &Outbox| outbox.commit(Transaction::new().apply(write)).await.unwrap();
    given().producer(|kit| kit.outbox()).when_called(commit).then_item("accounts", ["a"], |account| {
        assert_eq!((&account["details"], &account["paid"]), (&stored, &number(2)));
    });

    let memory = MemoryStore::new().table("scores", ["round"]);
    memory.put_value("scores", BTreeMap::from([("round", Precise { digits: "7" })]));
    assert_eq!(memory.value("scores", Precise { digits: "7" }), Some(json!({ "round": 7 })));
}

#[test]
fn a_json_number_that_dynamodb_cannot_hold_is_stored_as_a_map() {
    let (longest, too_long, round) = ("9".repeat(38), "9".repeat(39), format!("1{}", "0".repeat(60)));
    for digits in [&longest, &round, "9e125", "-1e-130"] {
        assert_eq!(to_item(&BTreeMap::from([("cents", Precise { digits })])).unwrap()["cents"], number(digits));
    }
    for digits in [&too_long, &format!("-0.{too_long}"), "1e126", "1e-131", "1e99999999999999999999"] {
        let stored = AttributeValue::M(item([("$serde_json::private::Number", text(digits))]));
        assert_eq!(to_item(&BTreeMap::from([("cents", Precise { digits })])).unwrap()["cents"], stored);

        let write = accounts().item("a").set("cents", Precise { digits });
        let commit = async |outbox: &Outbox| outbox.commit(Transaction::new().apply(write)).await.unwrap();
        let producer = given().producer(|kit| kit.outbox()).when_called(commit);
        producer.then_item("accounts", ["a"], |account| assert_eq!(account["cents"], stored));
    }
}

#[test]
fn a_number_that_is_stored_as_a_map_still_reads() {
    let stored = AttributeValue::M(item([("$serde_json::private::Number", text("250"))]));
    let memory = MemoryStore::new().table("accounts", ["id"]);
    memory.put_item("accounts", item([("id", text("a")), ("cents", stored)]));
    #[derive(Deserialize)]
    struct Account {
        cents: Precise<String>,
    }
    assert_eq!(memory.value::<Account>("accounts", "a").unwrap().cents.digits, "250");
}
