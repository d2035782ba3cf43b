//! An event whose condition is false in a group gets the verdict that it would get alone, and has no effect.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use oncebox::consumer::{Consumer, HandlerError};
use oncebox::dynamodb::CancelCode::{None as Passed, ThrottlingError};
use oncebox::dynamodb::{Table, Write};
use oncebox::effect::OnConditionFailed::{Permanent, Rerun, Stale};
use oncebox::effect::{Effects, Reads};
use oncebox::event::Message;
use oncebox_testing::{
    Fault, MemoryStore, Operation, PausedClock, Scenario, ScriptedStore, SqsBatch, SqsMessage, database,
};
use serde::{Deserialize, Serialize};
use serde_json::json;

use self::Step::*;
use crate::fixture::Does::Pay;
use crate::fixture::{Function, Payment, builder, event_json, given, paid, payment};

/// A part of a handler's work. The account `a` has the stock, `b` a balance, and `c` a text.
#[derive(Clone, Copy, Serialize, Deserialize)]
enum Step {
    ReadStock,
    ReadBalance,
    /// Does not fold.
    SetStock(u32),
    /// Folds.
    PutStock(u32),
    /// The event is stale if the stock is too low.
    Take(u32),
    /// Takes as many as the balance says, and guards the balance with a write that does not fold.
    TakeBalance,
    /// Adds to the stock. The event is stale unless the balance equals the stock that it has read.
    AddIfBalanced,
    Credit,
    /// The event is quarantined if the balance is too low.
    Charge,
    /// Has a false condition, with which the event is stale.
    ChangeMissingItem,
    /// Is invalid, and folds.
    AddToText,
    /// Is invalid, and does not fold.
    AddToTextAndSet,
    /// The same, but its first attempt fails because of a floor.
    AddToTextAndNone,
    /// Is invalid if the text is long, and does not fold. A false condition would make the event stale.
    AddAndGrow,
    ReplaceTextWithNumber,
    RemindInHours(u64),
}

#[derive(Deserialize)]
struct Account {
    paid: u32,
}

fn accounts() -> Table {
    Table::new("accounts", ["id"])
}

fn take(id: &str, count: u32) -> Write {
    accounts().item(id).subtract("paid", count).leaving_at_least(0)
}

/// An item has no room for two of these.
fn long_text() -> String {
    "x".repeat(210_000)
}

async fn read(reads: &Reads, id: &str) -> Result<u32, HandlerError> {
    Ok(reads.get_item::<Account>(&accounts(), id).await?.unwrap().paid)
}

async fn follow(steps: Message<Vec<Step>>, reads: Reads) -> Result<Effects, HandlerError> {
    let add_to_text = || accounts().item("c").add("text", 1);
    let mut effects = Effects::new();
    for step in steps.iter() {
        effects = match *step {
            ReadStock => read(&reads, "a").await.map(|_| effects)?,
            ReadBalance => read(&reads, "b").await.map(|_| effects)?,
            SetStock(count) => effects.apply(accounts().item("a").set("paid", count)),
            PutStock(count) => effects.apply(accounts().folding().replace(json!({"id": "a", "paid": count}))),
            Take(count) => effects.apply_or(take("a", count), Stale),
            TakeBalance => {
                effects.apply_or(take("a", read(&reads, "b").await?), Stale).apply(accounts().item("b").set("paid", 0))
            }
            AddIfBalanced => effects
                .apply(accounts().item("a").add("paid", 1))
                .apply_or(accounts().item("b").if_eq("paid", read(&reads, "a").await?), Stale),
            Credit => effects.apply(accounts().item("b").add("paid", 1)),
            Charge => effects.apply_or(take("b", 1), Permanent("too little".into())),
            ChangeMissingItem => effects.apply_or(accounts().item("missing").set("seen", true).if_exists(), Stale),
            AddToText => effects.apply(add_to_text()),
            AddToTextAndSet => effects.apply(add_to_text().set("seen", true)),
            AddToTextAndNone => effects.apply(add_to_text().set("seen", true).add("none", 1).leaving_at_least(0)),
            AddAndGrow => {
                effects.apply_or(accounts().item("c").add("paid", 1).set("more", long_text()).if_exists(), Stale)
            }
            ReplaceTextWithNumber => effects.apply(accounts().folding().replace(json!({"id": "c", "text": 0}))),
            RemindInHours(hours) => {
                effects.schedule("idle", Duration::from_hours(hours), Payment { account: "a".to_owned(), handler: Pay })
            }
        };
    }
    Ok(effects)
}

fn does(steps: &[Step]) -> SqsMessage {
    SqsMessage::json("Steps", &json!(steps).to_string())
}

fn sets(id: &'static str, paid: u32) -> impl FnOnce(&MemoryStore) + Send {
    move |memory| memory.put_value("accounts", json!({"id": id, "paid": paid}))
}

fn with_stock(stock: u32) -> Scenario<Consumer> {
    with_items(given().consumer(|kit| builder(kit).on_type("Steps", follow).build()), stock, 0)
}

fn with_items(scenario: Scenario<Consumer>, stock: u32, balance: u32) -> Scenario<Consumer> {
    let memory = scenario.kit().memory();
    sets("a", stock)(memory);
    sets("b", balance)(memory);
    memory.put_value("accounts", json!({"id": "c", "text": "text", "none": null}));
    scenario
}

fn with_long_text() -> Scenario<Consumer> {
    let scenario = with_stock(5);
    scenario.kit().memory().put_value("accounts", json!({"id": "c", "text": long_text()}));
    scenario
}

/// Lets all attempts of the next transaction fail.
fn failing(scenario: Scenario<Consumer>, fault: Fault) -> Scenario<Consumer> {
    std::iter::repeat_n(fault, 4).fold(scenario, Scenario::with_fault)
}

#[test]
fn a_refusal_on_a_copy_counts_only_if_the_item_is_unchanged() {
    with_stock(1)
        .before_commit(sets("a", 10))
        .when_batch([does(&[ReadStock, Take(1)]), does(&[Take(1)])])
        .then_verdicts(["applied"; 2])
        .then_item("accounts", ["a"], paid(8));
}

#[test]
fn a_leader_is_not_refused_on_its_own_read() {
    with_stock(0)
        .when_batch([does(&[SetStock(10)]), does(&[ReadStock, Take(1)]), does(&[Take(1)])])
        .then_verdicts(["applied"; 3])
        .then_item("accounts", ["a"], paid(8));
}

#[test]
fn a_member_is_not_refused_on_an_item_that_its_group_does_not_write() {
    with_stock(0)
        .before_commit(sets("a", 10))
        .when_batch([does(&[ReadBalance, Credit]), does(&[ReadStock, Credit, Take(1)])])
        .then_verdicts(["applied"; 2])
        .then_item("accounts", ["a"], paid(9));
}

#[test]
fn a_second_run_is_not_refused_on_the_item_that_has_refused_the_first() {
    let scenario = given().consumer(|kit| {
        let (memory, has_run) = (kit.memory().clone(), Arc::new(AtomicBool::new(false)));
        let handle = move |_: Message<Payment>| {
            let is_second = has_run.swap(true, Ordering::Relaxed);
            if is_second {
                sets("a", 10)(&memory);
            }
            std::future::ready(Ok(Effects::new().apply_or(take("a", 1), if is_second { Stale } else { Rerun })))
        };
        builder(kit).on(handle).build()
    });
    scenario.when(payment("a", Pay)).then_applied().then_item("accounts", ["a"], paid(9));
}

#[test]
fn a_refused_member_changes_no_timer() {
    with_stock(1)
        .when_batch([1, 2].map(|hours| does(&[ReadStock, Take(1), RemindInHours(hours)])))
        .then_verdicts(["applied", "stale"])
        .then_scheduled("idle", |_: &Payment, due| assert_eq!(due, Duration::from_hours(1)));
}

/// The first transaction shows that the stock is too low for 5, while the balance is still 5.
#[test]
fn a_false_guard_on_another_item_outranks_a_refusal() {
    with_items(with_stock(0), 3, 5)
        .with_fault(Fault::Pass)
        .before_commit(sets("b", 2))
        .when_batch([does(&[Take(1)]), does(&[TakeBalance])])
        .then_verdicts(["applied"; 2])
        .then_item("accounts", ["a"], paid(0));
}

#[test]
fn the_put_of_a_duplicate_does_not_hide_a_false_guard() {
    let reset = || does(&[PutStock(0)]).id("reset");
    with_stock(0)
        .when(reset())
        .before_commit(sets("a", 7))
        .before_commit(sets("b", 7))
        .when_batch([reset(), does(&[AddIfBalanced])])
        .then_verdicts(["duplicate", "applied"])
        .then_item("accounts", ["a"], paid(8));
}

#[test]
fn a_floor_on_an_item_without_a_copy_outranks_a_refusal() {
    with_items(with_stock(0), 1, 1)
        .when_batch([does(&[ReadStock, Take(1), Charge]), does(&[Take(1), Charge])])
        .then_verdicts(["applied", "permanent"]);
}

#[test]
fn a_floor_that_has_held_only_after_a_duplicate_outranks_a_refusal() {
    let credit = || does(&[Credit]).id("credit");
    with_items(with_stock(0).when(credit()), 0, 0)
        .when_batch([credit(), does(&[Take(1), Charge])])
        .then_verdicts(["duplicate", "permanent"]);
}

/// The first transaction returns a balance that is enough for one event. Its next group does not write the balance.
#[test]
fn a_floor_that_has_held_only_on_a_returned_item_outranks_a_refusal() {
    with_items(with_stock(0), 1, 1)
        .with_fault(Fault::Pass)
        .before_commit(sets("b", 0))
        .when_batch([does(&[Take(1)]), does(&[Take(1), Charge]), does(&[Take(1), Charge])])
        .then_verdicts(["applied", "permanent", "permanent"]);
}

#[test]
fn an_item_that_would_grow_too_large_in_a_group_does_not_make_its_event_stale() {
    for shared in [Credit, Take(1)] {
        with_long_text()
            .when_batch([does(&[shared]), does(&[shared, AddAndGrow])])
            .then_verdicts(["applied", "transient"]);
    }
}

#[test]
fn an_item_that_would_grow_too_large_beside_an_addition_to_none_does_not_make_its_event_stale() {
    let scenario = with_long_text();
    scenario.kit().memory().put_value("accounts", json!({"id": "b", "paid": null}));
    scenario.when(does(&[Credit, AddAndGrow])).then_verdicts(["transient"]);
}

#[test]
fn an_invalid_write_outranks_a_refusal() {
    for invalid in [AddToText, AddToTextAndSet, AddToTextAndNone] {
        with_stock(0).when(does(&[Take(1), invalid])).then_verdicts(["permanent"]);
        with_stock(0).when_batch([does(&[Take(1)]), does(&[Take(1), invalid])]).then_verdicts(["stale", "permanent"]);
    }
}

#[test]
fn an_invalid_write_that_folds_outranks_a_false_condition() {
    with_stock(0)
        .when_batch([does(&[Credit]), does(&[Credit, AddToText, ChangeMissingItem])])
        .then_verdicts(["applied", "permanent"]);
}

#[test]
fn a_write_that_was_valid_only_after_a_duplicate_outranks_a_refusal() {
    let replace = || does(&[ReadStock, Take(1), ReplaceTextWithNumber]).id("replace");
    with_items(with_stock(1).when(replace()), 2, 0)
        .when_batch([replace(), does(&[ReadStock, Take(1)]), does(&[Take(5), AddToText])])
        .then_verdicts(["duplicate", "applied", "permanent"]);
}

#[test]
fn a_throttled_transaction_does_not_show_that_a_write_is_valid() {
    failing(with_stock(0), Fault::cancelled([ThrottlingError, Passed, Passed, Passed, Passed]))
        .when_batch([does(&[Take(1)]), does(&[Take(1)]), does(&[Take(1), AddToText])])
        .then_verdicts(["transient", "stale", "permanent"]);
}

#[test]
fn a_cancellation_without_reasons_does_not_show_that_a_write_is_valid() {
    failing(with_stock(0), Fault::cancelled([]))
        .when_batch([does(&[Take(1), Credit]), does(&[Take(1)]), does(&[Take(1), AddToText])])
        .retried()
        .then_verdicts(["stale", "stale", "permanent"]);
}

#[tokio::test(start_paused = true)]
async fn events_with_conditions_on_two_items_commit_after_a_refusal_has_returned_one_of_them() {
    let handle = async |event: Message<Payment>| {
        let add = |id: &str, limit| {
            Table::new("accounts", ["id"]).folding().item(id).add("paid", 1).if_lt("paid", limit).if_exists()
        };
        Ok::<_, HandlerError>(match event.account.as_str() {
            "refused" => Effects::new().apply_or(add("a", 0), Stale),
            ids => ids.split(' ').fold(Effects::new(), |effects, id| effects.apply_or(add(id, 100), Stale)),
        })
    };
    for (ids, verdict, times) in [("a b", "applied", 2), ("a b c", "applied", 20), ("a b missing", "stale", 3)] {
        let function = Function::new();
        let store = ScriptedStore::new(function.memory.clone());
        // Without this limit, endless transactions would hang the test.
        (0..20).for_each(|_| _ = store.on(Operation::Transact, Fault::Pass));
        store.always(Operation::Transact, Fault::Throttled);
        let consumer = Consumer::new("payments", database(store)).inbox("inbox").on(handle).build().unwrap();

        let mut batch = SqsBatch::standard("q").record("first", &event_json("first", "refused", Pay));
        for id in (0..times).map(|id| id.to_string()) {
            batch = batch.record(&id, &event_json(&id, ids, Pay));
        }
        let results = consumer.process(&batch.to_json(), PausedClock::start().deadline_in(5_000)).await.unwrap();
        assert!(results[1..].iter().all(|result| result.verdict.name() == verdict), "{ids}: {results:?}");
        assert_eq!(function.paid("b"), if verdict == "applied" { times } else { 0 });
    }
}
