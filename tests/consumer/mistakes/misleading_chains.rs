//! A chain that does not do what it says is stopped. Its remedy is right, and is not.

use aws_sdk_dynamodb::types::AttributeValue;
use oncebox::dynamodb::Write;
use oncebox::effect::Change;
use oncebox::effect::OnConditionFailed::{Permanent, Stale};
use oncebox::outbox::CommitError;
use oncebox::prelude::*;
use oncebox_testing::{item, number, text};
use serde::Deserialize;
use serde_json::{Value, json};

use crate::fixture::Does::Pay;
use crate::fixture::{Payment, builder, given, payment};

const EVENTS: usize = 5;
const NONE: Vec<&str> = Vec::new();

fn stock() -> Table {
    Table::new("stock", ["id"])
}

/// Delivers five events, one after the other and then as one batch. Returns the item and the reports, which are the same in both.
fn deliver<F: Future<Output = Result<Effects, HandlerError>> + Send + 'static>(
    stored: Option<Value>,
    handler: impl Fn(Reads) -> F + Clone + Send + Sync + 'static,
) -> (Value, Vec<&'static str>) {
    let [single, batched] = [1, EVENTS].map(|size| {
        let given = stored.iter().fold(given().table("stock", ["id"]), |given, item| given.put("stock", item));
        let handler = handler.clone();
        let handle = move |_: Message<Payment>, reads: Reads| handler(reads);
        let mut scenario = given.consumer(|kit| builder(kit).on(handle).build());
        for _ in 0..EVENTS / size {
            scenario = scenario.when_batch((0..size).map(|_| payment("a", Pay)));
        }
        let (memory, mistakes) = (scenario.kit().memory(), scenario.kit().mistakes());
        assert_eq!(memory.items("inbox").len(), if mistakes.is_empty() { EVENTS } else { 0 }, "no event is dropped");
        (memory.value("stock", "a").unwrap_or_default(), mistakes)
    });
    assert_eq!(single, batched);
    single
}

fn deliver_write(stored: Option<Value>, write: Write) -> (Value, Vec<&'static str>) {
    deliver(stored, move |_| std::future::ready(Ok(Effects::new().apply_or(write.clone(), Stale))))
}

#[test]
fn a_floor_after_an_addition_is_stopped_if_a_subtraction_has_none() {
    let one = || Some(json!({"id": "a", "available": 1}));
    let left = |available: i32| json!({"id": "a", "available": available, "reserved": 1 - available});
    for table in [stock(), stock().folding()] {
        let take = || table.item("a").subtract("available", 1);
        let misplaced = take().add("reserved", 1).leaving_at_least(0);
        assert_eq!(deliver_write(one(), misplaced.clone()), (one().unwrap(), vec!["misplaced-floor"]));
        let producer = given().table("stock", ["id"]).producer(|kit| kit.outbox());
        let commit = async |outbox: &Outbox| outbox.commit(Transaction::new().apply(misplaced)).await.unwrap_err();
        assert_eq!(producer.when_called(commit).kit().mistakes(), ["misplaced-floor"]);

        assert_eq!(deliver_write(one(), take().leaving_at_least(0).add("reserved", 1)), (left(0), NONE));
        let both = take().leaving_at_least(0).add("reserved", 1).leaving_at_least(0);
        assert_eq!(deliver_write(one(), both), (left(0), NONE));
        let may_be_negative = take().leaving_at_least(-100).add("reserved", 1).leaving_at_least(0);
        assert_eq!(deliver_write(one(), may_be_negative), (left(-4), NONE));
    }
}

#[test]
fn a_subtraction_that_tests_for_zero_before_it_subtracts_is_stopped() {
    let stored = |n: i32| json!({"id": "a", "n": n});
    let take = || stock().item("a").subtract("n", 3);
    assert_eq!(deliver_write(Some(stored(4)), take().if_ge("n", 0)), (stored(4), vec!["misplaced-floor"]));
    for write in [take().leaving_at_least(0), take().if_ge("n", 3), take().if_ge("n", 0).if_gt("n", 2)] {
        assert_eq!(deliver_write(Some(stored(4)), write), (stored(1), NONE));
    }
}

#[test]
fn a_floor_after_a_subtraction_is_not_stopped_whatever_its_sign() {
    for (table, cents) in [(stock(), -2), (stock().folding(), -2), (stock(), 2)] {
        let pay = table.item("a").add("spent", cents).subtract("balance", cents).leaving_at_least(0);
        let paid = json!({"id": "a", "spent": 5 * cents, "balance": 10 - 5 * cents});
        assert_eq!(deliver_write(Some(json!({"id": "a", "balance": 10})), pay), (paid, NONE));
    }
}

fn use_one(table: &Table) -> Write {
    table.item("a").add("used", 1)
}

/// The items that have no counter yet.
fn without_counter() -> [Option<Value>; 3] {
    [None, Some(json!({"id": "a"})), Some(json!({"id": "a", "used": null}))]
}

#[test]
fn a_limit_on_a_counter_that_is_missing_is_stopped_before_it_drops_an_event() {
    for stored in without_counter() {
        let dropped = (stored.clone().unwrap_or_default(), vec!["compares-missing-attribute"]);
        for table in [stock(), stock().folding()] {
            assert_eq!(deliver_write(stored.clone(), use_one(&table).if_lt("used", 3)), dropped);
            assert_eq!(deliver_write(stored.clone(), use_one(&table).if_ge("used", 0).if_le("used", 2.5)), dropped);
        }
    }

    let change = async |_: Message<Payment>| {
        let change = Change::once("accounts", item([("id", text("a"))])).add("used", AttributeValue::N("1".into()));
        Ok::<_, HandlerError>(change.only_if("#used < :limit", [(":limit", number(3))], Stale))
    };
    let scenario = given().consumer(|kit| builder(kit).on(change).build()).when(payment("a", Pay));
    assert_eq!(scenario.then_retried([0]).then_nothing_written().kit().mistakes(), ["compares-missing-attribute"]);
}

#[test]
fn a_missing_counter_stops_only_its_own_events_of_a_folded_batch() {
    let handle = async |event: Message<Payment>| {
        let write = stock().folding().item("a").add(&event.account, 1).if_lt(&event.account, 2);
        Ok::<_, HandlerError>(Effects::new().apply_or(write, Stale))
    };
    let given = given().table("stock", ["id"]).put("stock", json!({"id": "a", "used": 0}));
    let batch = ["used", "missing", "used", "used", "missing"].map(|counter| payment(counter, Pay));
    let scenario = given.consumer(|kit| builder(kit).on(handle).build()).when_batch(batch);
    let scenario = scenario.then_verdicts(["applied", "transient", "applied", "stale", "transient"]);
    assert_eq!(scenario.kit().mistakes(), ["compares-missing-attribute"]);
}

#[test]
fn a_missing_counter_that_drops_no_event_is_only_a_warning() {
    let handle = async |_: Message<Payment>| {
        Ok::<_, HandlerError>(Effects::new().apply_or(use_one(&stock()).if_lt("used", 3), Permanent("used up".into())))
    };
    let given = || given().table("stock", ["id"]).put("stock", json!({"id": "a"}));
    let scenario = given().consumer(|kit| builder(kit).on(handle).build()).when(payment("a", Pay));
    assert_eq!((scenario.quarantined().len(), scenario.kit().mistakes()), (1, vec!["compares-missing-attribute"]));

    let commit =
        async |outbox: &Outbox| outbox.commit(Transaction::new().apply(use_one(&stock()).if_lt("used", 3))).await;
    let producer = given().producer(|kit| kit.outbox()).when_called(commit);
    producer.then_returned(|result| assert!(matches!(result, Err(CommitError::ConditionFailed { .. }))));
}

#[test]
fn a_counter_at_its_limit_or_a_condition_that_excludes_a_missing_one_is_not_stopped() {
    for table in [stock(), stock().folding()] {
        let counted = deliver_write(Some(json!({"id": "a", "used": 0})), use_one(&table).if_lt("used", 3));
        assert_eq!(counted, (json!({"id": "a", "used": 3}), NONE));
        for stored in without_counter() {
            for write in [
                table.item("a").subtract("used", 1).if_gt("used", 0),
                use_one(&table).if_ge("used", 1).if_lt("used", 3),
                use_one(&table).if_lt("used", 3).if_some("used"),
            ] {
                assert_eq!(deliver_write(stored.clone(), write), (stored.clone().unwrap_or_default(), NONE));
            }
        }
        for unknown_voucher in [use_one(&table).if_exists(), use_one(&table).if_gt("expires_at", 7)] {
            assert_eq!(deliver_write(None, unknown_voucher.if_lt("used", 3)), (Value::Null, NONE));
        }
    }
}

#[test]
fn a_limit_that_is_compared_in_rust_counts_from_zero() {
    #[derive(Default, Deserialize)]
    #[serde(default)]
    struct Voucher {
        used: u32,
    }
    for stored in [None, Some(json!({"id": "a"}))] {
        let redeem = async |reads: Reads| {
            let voucher: Voucher = reads.get_item(&stock(), "a").await?.unwrap_or_default();
            Ok(if voucher.used < 3 { Effects::new().apply(use_one(&stock())) } else { Effects::new() })
        };
        assert_eq!(deliver(stored, redeem), (json!({"id": "a", "used": 3}), NONE));
    }
}
