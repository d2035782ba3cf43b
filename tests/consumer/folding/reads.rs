//! Handlers that read, and writes that do more than add, share a transaction with the result of one after the other.

use std::time::Duration;

use fastrand::Rng;
use oncebox::consumer::{Consumer, HandlerError};
use oncebox::decode;
use oncebox::dynamodb::CancelCode::{ConditionalCheckFailed, None as Passed, ThrottlingError};
use oncebox::dynamodb::{Store, Table, Write};
use oncebox::effect::{Effects, OnConditionFailed, Reads};
use oncebox::event::{Envelope, Message};
use oncebox_testing::{Fault, Given, Operation, Scenario, SqsMessage, item, number, text};
use oncebox_tests::sdk_action;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::fixture::Does::Pay;
use crate::fixture::{Payment, builder, given, paid, pay, payment};

#[derive(Serialize, Deserialize)]
struct Account {
    id: String,
    paid: u32,
}

fn accounts() -> Table {
    Table::new("accounts", ["id"])
}

async fn read(reads: &Reads, id: &str) -> Result<u32, HandlerError> {
    Ok(reads.get_item::<Account>(&accounts(), id).await?.unwrap().paid)
}

async fn count<const FOLDS: bool>(_: Message<Payment>, reads: Reads) -> Result<Effects, HandlerError> {
    let table = if FOLDS { accounts().folding() } else { accounts() };
    Ok(Effects::new().apply(table.put(Account { id: "a".to_owned(), paid: read(&reads, "a").await? + 1 })))
}

fn payments(count: usize) -> impl Iterator<Item = SqsMessage> {
    (0..count).map(|id| payment("a", Pay).id(&id.to_string()))
}

/// Returns the number of actions of each transaction.
fn transactions(scenario: &Scenario<Consumer>) -> Vec<usize> {
    let calls = scenario.kit().store().calls().into_iter();
    calls.filter(|call| call.operation == Operation::Transact).map(|call| call.actions.len()).collect()
}

#[test]
fn puts_fold_only_if_the_table_allows_it() {
    let folded = given().consumer(|kit| builder(kit).on(count::<true>).build());
    assert_eq!(transactions(&folded.when_batch(payments(50)).then_item("accounts", ["a"], paid(50))), [51]);
    let apart = given().consumer(|kit| builder(kit).on(count::<false>).build());
    assert_eq!(transactions(&apart.when_batch(payments(50)).then_item("accounts", ["a"], paid(50))), [2; 50]);
}

#[test]
fn a_duplicate_or_another_writer_invalidates_the_members_after_it() {
    given()
        .consumer(|kit| builder(kit).on(count::<true>).build())
        .when_batch(payments(5).skip(2).take(1))
        .when_batch(payments(5))
        .then_verdicts(["applied", "applied", "duplicate", "applied", "applied"])
        .then_item("accounts", ["a"], paid(5))
        .before_commit(|memory| memory.put_value("accounts", json!({"id": "a", "paid": 100})))
        .when_batch(payments(10).skip(5))
        .then_item("accounts", ["a"], paid(105));
}

async fn up_to_three<const PANICS: bool>(event: Message<Payment>, reads: Reads) -> Result<Effects, HandlerError> {
    match read(&reads, "a").await? {
        ..3 => Ok(Effects::new().apply(accounts().item("a").add("paid", 1))),
        _ if PANICS => panic!("on purpose"),
        _ if event.account == "emits" => Ok(Effects::new().emit(Payment::clone(&event))),
        _ => Err(HandlerError::permanent("full")),
    }
}

#[test]
fn a_decision_from_a_copy_commits_with_its_group() {
    let scenario = given().consumer(|kit| builder(kit).on(up_to_three::<false>).build());
    let scenario = scenario.when_batch((0..8).map(|_| payment("emits", Pay))).then_item("accounts", ["a"], paid(3));
    assert_eq!((transactions(&scenario), scenario.kit().memory().items("outbox").len()), (vec![8 + 5 + 1], 5));
}

#[test]
fn a_copy_that_is_not_committed_causes_no_verdict() {
    for (scenario, last) in [
        (given().consumer(|kit| builder(kit).on(up_to_three::<false>).build()), "permanent"),
        (given().consumer(|kit| builder(kit).on(up_to_three::<true>).build()), "transient"),
    ] {
        // On the copies, the duplicate seems to take the place of the fourth event.
        scenario
            .when_batch(payments(1))
            .when_batch(payments(5))
            .then_verdicts(["duplicate", "applied", "applied", last, last])
            .then_item("accounts", ["a"], paid(3));
    }
}

#[test]
fn a_refusal_depends_on_the_events_before_it() {
    let book = async |event: Message<Payment>| {
        let change = accounts().item("a").add("paid", &event.account).leaving_at_least(0);
        Ok::<_, HandlerError>(Effects::new().apply_or(change, OnConditionFailed::Permanent("too little".into())))
    };
    let scenario = given().consumer(|kit| builder(kit).on(book).build());
    let scenario = scenario.when_batch(["100", "-60", "-500", "460"].map(|amount| payment(amount, Pay)));
    scenario.then_verdicts(["applied", "applied", "permanent", "applied"]).then_item("accounts", ["a"], paid(500));
}

/// The version in `a` stands for `b` too, because every writer of `b` raises it.
#[test]
fn a_run_on_a_copy_does_not_mix_it_with_older_reads() {
    let raise = async |_: Message<Payment>, reads: Reads| {
        let (version, other) = (read(&reads, "a").await?, read(&reads, "b").await?);
        assert_eq!(version, other);
        Ok::<_, HandlerError>(
            Effects::new()
                .apply(accounts().item("a").add("paid", 1))
                .apply(accounts().item("b").set("paid", other + 1)),
        )
    };
    given()
        .consumer(|kit| builder(kit).on(raise).build())
        .before_commit(|memory| {
            ["a", "b"].iter().for_each(|id| memory.put_value("accounts", json!({"id": id, "paid": 7})))
        })
        .when_batch(payments(5))
        .then_item("accounts", ["b"], paid(12));
}

#[test]
fn a_slow_handler_does_not_hold_up_a_group() {
    let slow_on_copies = async |event: Message<Payment>, reads: Reads| {
        if event.account == "slow" && read(&reads, "a").await? > 0 {
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
        count::<true>(event, reads).await
    };
    let scenario = given().consumer(|kit| builder(kit).on(slow_on_copies).build());
    let scenario = scenario.when_batch(["a", "a", "slow", "a"].map(|name| payment(name, Pay)));
    let stream = scenario.then_item("accounts", ["a"], paid(4)).kit().memory().stream("inbox");
    assert!(stream[2].written_at - stream[0].written_at < 100);
}

#[test]
fn changes_of_one_timer_fold_to_the_last() {
    let remind = async |event: Message<Payment>| {
        let due = Duration::from_secs(3600 * (1 + event.id().parse::<u64>()?));
        Ok::<_, HandlerError>(Effects::new().schedule("idle", due, Payment::clone(&event)))
    };
    let scenario = given().consumer(|kit| builder(kit).on(remind).build()).when_batch(payments(5)).then_retried([]);
    let due = scenario.kit().database().now().as_millisecond() + 5 * 3_600_000;
    assert_eq!(
        (transactions(&scenario), &scenario.kit().memory().items("timers")[0]["due_at"]),
        (vec![6], &number(due))
    );
}

/// Reads each word as an event.
fn words() -> decode::Decoder {
    decode::with(|message| {
        let event =
            |word: &str| Envelope::new("/test", word, "Payment", &Payment { account: word.to_owned(), handler: Pay });
        Ok(message.body().split(' ').map(event).collect::<Result<Vec<_>, _>>()?)
    })
}

#[test]
fn the_events_of_a_message_fold_in_their_order() {
    let append = async |event: Message<Payment>, reads: Reads| {
        let log = Table::new("accounts", ["id"]).folding();
        let id = if event.account.starts_with('_') { "other" } else { "log" };
        let before = reads
            .get_item::<Value>(&log.unchecked(), "log")
            .await?
            .map_or(String::new(), |log| log["text"].as_str().unwrap().to_owned());
        Ok::<_, HandlerError>(Effects::new().apply(log.item(id).set("text", before + &event.account).or_create()))
    };
    let scenario = given().consumer(|kit| builder(kit).decode(words()).on(append).build());
    let scenario = scenario.when(SqsMessage::body("a b c a d _ e f")).then_applied();
    let scenario = scenario.then_has("accounts", "log", json!({"text": "abcdef"}));
    assert_eq!(transactions(&scenario.then_has("accounts", "other", json!({"text": "abcd_"}))), [4, 7, 6]);
}

fn random_write(table: &Table, rng: &mut Rng) -> Write {
    let value = |rng: &mut Rng| rng.choice([json!(0), json!(1), json!(2), json!(null)]).unwrap();
    let mut write = match rng.u8(..8) {
        0 => table.replace(json!({"id": "a", "x": value(rng)})),
        1 => table.item("a").delete(),
        _ => ["x", "y"].into_iter().take(rng.usize(1..3)).fold(table.item("a"), |write, name| match rng.u8(..6) {
            0 => write.set(name, value(rng)).or_create(),
            1 => write.remove(name),
            2 | 3 => write.add(name, rng.i8(-2..3)).or_create(),
            _ => write.add(name, rng.i8(-2..3)).leaving_at_least(rng.i8(-1..2)).or_create(),
        }),
    };
    while rng.u8(..4) == 0 {
        let name = rng.choice(["x", "y"]).unwrap();
        write = match rng.u8(..7) {
            0 => write.if_exists(),
            1 => write.if_absent(),
            2 => write.if_eq(name, value(rng)),
            3 => write.if_ne(name, value(rng)),
            4 => write.if_lt(name, 1),
            5 => write.if_ge(name, 1),
            _ => write.if_some(name),
        };
    }
    write
}

#[test]
fn any_writes_of_a_folding_table_have_the_result_of_one_after_the_other() {
    compare_folded_with_single_writes(0..15);
}

#[test]
fn slow_many_more_writes_of_a_folding_table_have_that_result() {
    compare_folded_with_single_writes(15..200);
}

fn compare_folded_with_single_writes(seeds: std::ops::Range<u64>) {
    let handle = async |event: Message<Payment>, reads: Reads| {
        let (mut rng, table) = (Rng::with_seed(event.account.parse()?), accounts().folding());
        if rng.u8(..3) == 0 {
            reads.get_item::<Value>(&table.unchecked(), "a").await?;
        }
        Ok::<_, HandlerError>(
            Effects::new().apply_or(random_write(&table, &mut rng), OnConditionFailed::Permanent("false".into())),
        )
    };
    let (mut folded, mut alone) = (0, 0);
    for seed in seeds {
        let events = || (0..8).map(|event| payment(&(seed * 8 + event).to_string(), Pay).id(&event.to_string()));
        let start = || {
            let given = Given::new().table("accounts", ["id"]);
            let given = given.setting("ALLOW_MISTAKES", "misplaced-floor");
            let given =
                if seed % 2 == 0 { given } else { given.item("accounts", item([("id", text("a")), ("x", number(1))])) };
            given.consumer(|kit| builder(kit).on(handle).build())
        };
        let (batch, singles) = (start().when_batch(events()), events().fold(start(), Scenario::when));
        let result = |scenario: &Scenario<Consumer>| {
            let mut applied: Vec<_> =
                scenario.kit().memory().items("inbox").iter().map(|row| row["pk"].as_s().unwrap().clone()).collect();
            applied.sort();
            (scenario.kit().memory().items("accounts"), applied, scenario.kit().memory().items("quarantine").len())
        };
        assert_eq!(result(&batch), result(&singles), "seed {seed}");
        (folded, alone) = (
            folded + batch.kit().memory().stream("accounts").len(),
            alone + singles.kit().memory().stream("accounts").len(),
        );
    }
    assert!(folded * 2 < alone, "{folded} {alone}");
}

#[test]
fn a_sale_whose_stock_has_shrunk_sells_the_rest() {
    let sell = async |_: Message<Payment>, reads: Reads| {
        let article: Value = reads.get_item(&accounts().unchecked(), "a").await?.unwrap();
        let take = accounts().item("a").subtract("paid", 1).leaving_at_least(0);
        Ok::<_, HandlerError>(if article["paid"] == 0 { Effects::new() } else { Effects::new().apply(take) })
    };
    let scenario = given()
        .put("accounts", json!({"id": "a", "paid": 2, "price": 5}))
        .consumer(|kit| builder(kit).on(sell).build())
        .before_commit(|memory| memory.put_value("accounts", json!({"id": "a", "paid": 1, "price": 5})))
        .when_batch(payments(2))
        .then_verdicts(["applied"; 2]);
    assert!(transactions(&scenario.then_item("accounts", ["a"], paid(0))).len() <= 4);
}

#[test]
fn the_events_of_a_message_see_each_other_through_reads_that_the_program_keeps() {
    let scenario = given().consumer(|kit| {
        let reads = Reads::new(kit.database());
        builder(kit).decode(words()).on(move |event| up_to_three::<false>(event, reads.clone())).build()
    });
    scenario.when(SqsMessage::body("a b c d e")).then_item("accounts", ["a"], paid(3));
}

#[test]
fn a_false_condition_of_a_run_on_a_copy_causes_no_verdict() {
    let up_to_two = async |_: Message<Payment>, reads: Reads| match read(&reads, "a").await? {
        ..2 => Ok::<_, HandlerError>(Effects::new().apply(accounts().item("a").add("paid", 1))),
        _ => Ok(Effects::new().write_or(sdk_action(pay("missing")?), OnConditionFailed::Stale)),
    };
    given()
        .consumer(|kit| builder(kit).on(up_to_two).build())
        .when_batch(payments(1))
        .when_batch(payments(2))
        .then_verdicts(["duplicate", "applied"])
        .then_item("accounts", ["a"], paid(2));
}

#[test]
fn a_false_guard_on_the_own_item_of_a_member_runs_it_again() {
    let both = async |event: Message<Payment>, reads: Reads| {
        let shared = accounts().item("a").add("paid", 1);
        let own = accounts().item(&event.account).set("paid", read(&reads, &event.account).await? + 1);
        Ok::<_, HandlerError>(Effects::new().apply(shared).apply_or(own.if_exists(), OnConditionFailed::Stale))
    };
    given()
        .consumer(|kit| builder(kit).on(both).build())
        .before_commit(|memory| memory.put_value("accounts", json!({"id": "b", "paid": 100})))
        .when_batch(["b", "c"].map(|account| payment(account, Pay)))
        .then_verdicts(["applied", "applied"])
        .then_item("accounts", ["b"], paid(101));
}

/// The guard of `b` is false too, but a throttled transaction need not say so.
#[test]
fn a_false_condition_beside_a_throttled_member_causes_no_verdict() {
    let handle = async |event: Message<Payment>, reads: Reads| {
        let shared = Effects::new().apply(accounts().item("a").add("paid", 1));
        if event.account == "throttled" {
            return Ok::<_, HandlerError>(shared);
        }
        let is_equal = accounts().item("c").if_eq("paid", read(&reads, "b").await?);
        Ok(shared.apply(accounts().item("b").set("seen", true)).apply_or(is_equal, OnConditionFailed::Stale))
    };
    let scenario = given().consumer(|kit| builder(kit).on(handle).build()).before_commit(|memory| {
        ["b", "c"].iter().for_each(|id| memory.put_value("accounts", json!({"id": id, "paid": 7})));
    });
    let fault = Fault::cancelled([Passed, Passed, ConditionalCheckFailed, ThrottlingError, Passed]);
    std::iter::repeat_n(fault, 4)
        .fold(scenario, Scenario::with_fault)
        .when_batch(["compares", "throttled"].map(|name| payment(name, Pay)))
        .then_verdicts(["applied", "transient"]);
}

#[test]
fn handlers_that_guard_no_value_read_again_when_their_stock_has_shrunk_or_is_deleted() {
    let sell = async |event: Message<Payment>, reads: Reads| {
        let stock = reads.get_item::<Account>(&accounts(), "a").await?.map_or(0, |stock| stock.paid);
        if event.account == "slow" {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
        let take = accounts().item("a").subtract("paid", 1).leaving_at_least(0);
        Ok::<_, HandlerError>(if stock == 0 { Effects::new() } else { Effects::new().apply(take) })
    };
    let start = || given().put("accounts", json!({"id": "a", "paid": 2})).consumer(|kit| builder(kit).on(sell).build());
    for speed in ["quick", "slow"] {
        let sales = || [speed; 2].map(|speed| payment(speed, Pay));
        let shrunk = start().before_commit(|memory| memory.put_value("accounts", json!({"id": "a", "paid": 1})));
        shrunk.when_batch(sales()).then_verdicts(["applied"; 2]).then_item("accounts", ["a"], paid(0));

        let deleted = start();
        let memory = deleted.kit().memory().clone();
        deleted.kit().store().before(Operation::Transact, async move || {
            memory.delete_batch("accounts", vec![item([("id", text("a"))])]).await.unwrap();
        });
        deleted.when_batch(sales()).then_verdicts(["applied"; 2]).then_no_item("accounts", ["a"]);
    }
}

/// A restore redoes events in the order of these times.
#[test]
fn the_times_in_the_inbox_rise_in_the_order_of_the_group() {
    let scenario = given().consumer(|kit| builder(kit).on(count::<true>).build()).when_batch(payments(3));
    let mut rows: Vec<Value> = scenario.kit().memory().values("inbox");
    rows.sort_by_key(|row| row["pk"].to_string());
    let receipt = |row: &Value| serde_json::from_str::<Value>(row["oncebox_receipt"].as_str().unwrap()).unwrap();
    let times: Vec<_> = rows.iter().map(|row| receipt(row)["at"].as_i64().unwrap()).collect();
    assert!(times[0] < times[1] && times[1] < times[2], "{times:?}");
}
