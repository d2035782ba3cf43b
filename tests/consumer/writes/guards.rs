//! A write of an item that the handler has read commits only if what it saw is unchanged.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use aws_sdk_dynamodb::types::{AttributeValue, Delete, Update};
use oncebox::consumer::{Consumer, HandlerError};
use oncebox::dynamodb::{CancelCode, CancelReason, Item, Store, Table, Write};
use oncebox::effect::{Effects, OnConditionFailed, Reads};
use oncebox::event::Message;
use oncebox::operations::MistakeLog;
use oncebox::outbox::{CommitError, Outbox, Transaction};
use oncebox_testing::{Fault, Given, MemoryStore, Operation, Scenario, ScriptedStore, database, item, number, text};
use oncebox_tests::{sdk_action, sdk_put};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::fixture::Does::Pay;
use crate::fixture::{Payment, builder, given, paid, pay, payment};

#[derive(Default, Serialize, Deserialize)]
struct Account {
    id: String,
    paid: u32,
    note: Option<String>,
}

fn accounts() -> Table {
    Table::new("accounts", ["id"])
}

async fn read(reads: &Reads, id: &str) -> Result<Account, HandlerError> {
    Ok(reads.get_item(&accounts(), id).await?.unwrap_or(Account { id: id.to_owned(), ..Account::default() }))
}

async fn count(reads: Reads) -> Result<Effects, HandlerError> {
    let account = read(&reads, "a").await?;
    Ok(Effects::new().apply(accounts().put(Account { paid: account.paid + 1, ..account })))
}

fn set(memory: &MemoryStore, name: &str, value: AttributeValue) {
    let mut account = memory.item("accounts", ["a"]).unwrap_or(item([("id", text("a"))]));
    account.insert(name.to_owned(), value);
    memory.put_item("accounts", account);
}

/// Applies one event while `change` happens before its first commit, and returns how often the handler ran.
fn runs<F: Future<Output = Result<Effects, HandlerError>> + Send + 'static>(
    given: Given,
    handler: fn(Reads) -> F,
    change: fn(&MemoryStore),
) -> (u32, Scenario<Consumer>) {
    let runs = Arc::new(AtomicU32::new(0));
    let counted = Arc::clone(&runs);
    let handle = move |_: Message<Payment>, reads: Reads| {
        counted.fetch_add(1, Ordering::Relaxed);
        handler(reads)
    };
    let scenario = given.consumer(|kit| builder(kit).on(handle).build()).before_commit(change);
    let scenario = scenario.when(payment("a", Pay)).then_applied();
    (runs.load(Ordering::Relaxed), scenario)
}

fn allowing(mistakes: &str) -> Given {
    given().setting("ALLOW_MISTAKES", mistakes)
}

fn pays_ten(memory: &MemoryStore) {
    set(memory, "paid", number(10));
}

#[test]
fn a_put_without_a_condition_loses_no_update() {
    for given in [given(), Given::new().table("accounts", ["id"])] {
        let (runs, scenario) = runs(given, count, pays_ten);
        scenario.then_item("accounts", ["a"], paid(11));
        assert_eq!(runs, 2);
    }
}

#[test]
fn the_actions_of_the_sdk_are_guarded_too() {
    async fn write<const KIND: u8>(reads: Reads) -> Result<Effects, HandlerError> {
        let account = read(&reads, "a").await?;
        Ok(match KIND {
            0 => Effects::new().write(sdk_put("accounts", &account)),
            1 => Effects::new().update(pay("a")?),
            _ => {
                Effects::new().write(sdk_action(Delete::builder().table_name("accounts").key("id", text("a")).build()?))
            }
        })
    }
    let runs = [
        runs(given(), write::<0>, pays_ten).0,
        runs(given(), write::<1>, pays_ten).0,
        runs(given(), write::<2>, pays_ten).0,
    ];
    assert_eq!(runs, [2; 3]);
}

#[test]
fn the_fields_of_a_struct_are_guarded_also_if_they_are_missing() {
    assert_eq!(runs(given(), count, |memory| set(memory, "note", text("new"))).0, 2);
    assert_eq!(runs(given(), count, |memory| set(memory, "not a field", text("new"))).0, 1);
}

#[test]
fn a_map_guards_what_the_item_has_and_what_the_write_sets() {
    async fn flag(reads: Reads) -> Result<Effects, HandlerError> {
        reads.get_item::<Value>(&accounts().unchecked(), "a").await?;
        Ok(Effects::new().apply(accounts().item("a").set("flag", true)))
    }
    assert_eq!(runs(given(), flag, pays_ten).0, 2);
    assert_eq!(runs(given(), flag, |memory| set(memory, "flag", text("new"))).0, 2);
    assert_eq!(runs(given(), flag, |memory| set(memory, "other", text("new"))).0, 1);
}

#[test]
fn a_floor_replaces_the_guard_of_an_attribute_that_was_read_unchecked() {
    async fn take(reads: Reads) -> Result<Effects, HandlerError> {
        reads.get_item::<Account>(&accounts().unchecked(), "a").await?;
        Ok(Effects::new().apply(accounts().item("a").subtract("paid", 1).leaving_at_least(0)))
    }
    assert_eq!(runs(given(), take, pays_ten).0, 1);
    let and_notes = |memory: &MemoryStore| {
        pays_ten(memory);
        set(memory, "note", text("new"));
    };
    assert_eq!(runs(given(), take, and_notes).0, 2);
}

#[test]
fn the_items_of_a_list_are_guarded() {
    async fn double(reads: Reads) -> Result<Effects, HandlerError> {
        let found: Vec<Account> = reads.all(accounts().unchecked().list("a")).await?;
        Ok(Effects::new().apply(accounts().item("a").set("paid", found[0].paid * 2)))
    }
    runs(given(), double, pays_ten).1.then_item("accounts", ["a"], paid(20));
}

#[test]
fn a_list_of_a_table_without_a_sort_key_guards_the_put_of_the_sdk() {
    async fn double(reads: Reads) -> Result<Effects, HandlerError> {
        let account: Account = reads.all(accounts().unchecked().list("a")).await?.remove(0);
        Ok(Effects::new().write(sdk_put("accounts", &Account { paid: account.paid * 2, ..account })))
    }
    runs(given(), double, pays_ten).1.then_item("accounts", ["a"], paid(20));
}

#[tokio::test(start_paused = true)]
async fn unchecked_items_of_an_index_and_of_reads_that_a_program_keeps_guard_nothing() {
    let memory = MemoryStore::new().table("accounts", ["id"]).index("accounts", "notes", ["note"]);
    memory.put_value("accounts", json!({"id": "a", "paid": 0, "note": "n"}));
    let outbox = Outbox::new(database(memory.clone()), "outbox", "/test");
    let kept = outbox.run(async |reads| Ok::<_, HandlerError>((Transaction::new(), reads))).await.unwrap();
    let decide = async |reads: Reads| {
        reads.all::<Value>(accounts().unchecked().list("n").index("notes", ["note"])).await?;
        let before = kept.get_item::<Account>(&accounts().unchecked(), "a").await?.unwrap().paid;
        set(&memory, "paid", number(before + 1));
        Ok::<_, HandlerError>((Transaction::new().apply(accounts().item("a").set("seen", true)), before))
    };
    assert_eq!(outbox.run(decide).await.unwrap(), 0);
}

#[test]
fn a_false_guard_outranks_every_condition_however_often_it_is_false() {
    for meaning in [OnConditionFailed::Stale, OnConditionFailed::Permanent("changed".into()), OnConditionFailed::Rerun]
    {
        let handle = move |_: Message<Payment>, reads: Reads| {
            let meaning = meaning.clone();
            async move {
                let before = read(&reads, "a").await?.paid;
                let other = accounts().item("b").set("paid", 1).if_eq("paid", u32::from(before < 8));
                let own = accounts().item("a").set("paid", before + 1).if_eq("paid", before);
                Ok::<_, HandlerError>(Effects::new().apply_or(other, meaning.clone()).apply_or(own, meaning))
            }
        };
        let mut scenario = given().consumer(|kit| builder(kit).on(handle).build());
        for paid in 1..=8 {
            scenario = scenario.before_commit(move |memory| set(memory, "paid", number(paid))).with_fault(Fault::Pass);
        }
        scenario.when(payment("a", Pay)).then_applied().then_item("accounts", ["a"], paid(9));
    }
}

#[test]
fn a_false_condition_keeps_its_meaning_if_a_set_has_only_another_order() {
    let tags = |tags: [&str; 2]| AttributeValue::Ss(tags.map(str::to_owned).into());
    let handle = async |_: Message<Payment>, reads: Reads| {
        reads.get(&accounts().unchecked(), "a").await?;
        let write = accounts().item("a").set("paid", 1).if_eq("paid", 5);
        Ok::<_, HandlerError>(Effects::new().apply_or(write, OnConditionFailed::Stale))
    };
    let scenario = given().item("accounts", item([("id", text("a")), ("tags", tags(["x", "y"]))]));
    let scenario = scenario.consumer(|kit| builder(kit).on(handle).build());
    let scenario = scenario.before_commit(move |memory| set(memory, "tags", tags(["y", "x"])));
    let calls = scenario.when(payment("a", Pay)).then_stale().kit().store().calls();
    assert_eq!(calls.iter().filter(|call| call.operation == Operation::Get).count(), 1);
}

#[test]
fn a_guard_that_is_too_long_is_left_out_if_that_is_allowed() {
    async fn touch(reads: Reads) -> Result<Effects, HandlerError> {
        reads.get(&accounts().unchecked(), "a").await?;
        Ok(Effects::new().apply(accounts().item("a").set("seen", true)))
    }
    let wide = |count| -> Item {
        (0..count).map(|name| (format!("n{name}"), number(0))).chain(item([("id", text("a"))])).collect()
    };
    let change = |memory: &MemoryStore| set(memory, "n0", number(1));
    assert_eq!(runs(given().item("accounts", wide(140)), touch, change).0, 2);
    assert_eq!(runs(allowing("guard-dropped").item("accounts", wide(200)), touch, change).0, 1);
}

#[test]
fn an_addition_counts_none_as_zero() {
    async fn add<const FLOOR: i32>(event: Message<Payment>) -> Result<Effects, HandlerError> {
        let add = accounts().item(&event.account).add("paid", 1);
        let add = if FLOOR < 0 { add } else { add.leaving_at_least(FLOOR) };
        Ok(Effects::new().apply_or(add, OnConditionFailed::Permanent("too little".into())))
    }
    let none = || given().put("accounts", json!({"id": "a", "paid": null}));
    for count in [1, 5] {
        let events = || (0..count).map(|_| payment("a", Pay));
        for scenario in [
            none().consumer(|kit| builder(kit).on(add::<-1>).build()),
            none().consumer(|kit| builder(kit).on(add::<1>).build()),
        ] {
            scenario.when_batch(events()).then_item("accounts", ["a"], paid(count));
        }
        let scenario = none().consumer(|kit| builder(kit).on(add::<2>).build());
        scenario.when_batch(events()).then_verdicts(events().map(|_| "permanent"));
    }
    let adds_to_none = |_| async { Ok(Effects::new().apply(accounts().item("a").add("paid", 1))) };
    runs(none(), adds_to_none, |_| {}).1.then_item("accounts", ["a"], paid(1));
}

fn producer() -> (MemoryStore, ScriptedStore, Outbox) {
    let memory = MemoryStore::new().table("accounts", ["id"]);
    let store = ScriptedStore::new(memory.clone());
    (memory, store.clone(), Outbox::new(database(store), "outbox", "/test"))
}

async fn count_in(outbox: &Outbox) -> Result<u32, oncebox::Error> {
    let count = async |reads: Reads| {
        let account = read(&reads, "a").await?;
        tokio::time::sleep(Duration::from_millis(1)).await;
        let paid = account.paid + 1;
        Ok((Transaction::new().apply(accounts().put(Account { paid, ..account })), paid))
    };
    outbox.run(count).await
}

#[tokio::test(start_paused = true)]
async fn producers_that_read_and_put_one_item_lose_nothing() {
    let (memory, _, outbox) = producer();
    let mut counts = futures::future::try_join_all((0..20).map(|_| count_in(&outbox))).await.unwrap();
    counts.sort_unstable();
    assert_eq!((counts, &memory.item("accounts", ["a"]).unwrap()["paid"]), ((1..=20).collect(), &number(20)));
}

#[tokio::test(start_paused = true)]
async fn a_producer_that_keeps_losing_is_told_to_try_again() {
    let (memory, _, outbox) = producer();
    let lose = async |reads: Reads| {
        let account = read(&reads, "a").await?;
        set(&memory, "paid", number(account.paid + 1));
        Ok::<_, oncebox::Error>((Transaction::new().apply(accounts().put(account)), ()))
    };
    assert!(matches!(outbox.run(lose).await.unwrap_err().downcast_ref(), Some(CommitError::Unavailable(_))));
}

#[tokio::test(start_paused = true)]
async fn a_producer_does_not_decide_again_while_an_attempt_can_still_commit() {
    let (memory, store, outbox) = producer();
    let changed = memory.clone();
    store
        .on(Operation::Transact, Fault::RequestLost)
        .before(Operation::Transact, move || async move { pays_ten(&changed) });
    assert!(matches!(count_in(&outbox).await.unwrap_err().downcast_ref(), Some(CommitError::OutcomeUnknown { .. })));
    assert_eq!(memory.item("accounts", ["a"]).unwrap()["paid"], number(10));
}

#[tokio::test(start_paused = true)]
async fn a_producer_adds_to_none() {
    let (memory, _, outbox) = producer();
    memory.put_value("accounts", json!({"id": "a", "paid": null, "other": 2}));
    outbox.commit(Transaction::new().apply(accounts().item("a").add("paid", 3).add("other", 1))).await.unwrap();
    assert_eq!(memory.value("accounts", "a"), Some(json!({"id": "a", "paid": 3, "other": 3})));
}

/// Reads the account twice, and returns the second `paid`. Others change an attribute between the reads, and then back.
async fn read_twice(reads: &Reads, memory: &MemoryStore, changed: Option<&str>) -> Result<u32, HandlerError> {
    read(reads, "a").await?;
    changed.inspect(|name| set(memory, name, number(10)));
    let second = read(reads, "a").await?;
    changed.inspect(|name| set(memory, name, number(0)));
    Ok(second.paid)
}

/// Starts a consumer whose first `torn_runs` see a change of `attribute`, and returns the number of its runs too.
fn reading_twice(attribute: &'static str, torn_runs: u32) -> (Scenario<Consumer>, Arc<AtomicU32>) {
    let runs = Arc::new(AtomicU32::new(0));
    let scenario = given().consumer(|kit| {
        let (memory, runs) = (kit.memory().clone(), Arc::clone(&runs));
        let handle = move |_: Message<Payment>, reads: Reads| {
            let (memory, is_torn) = (memory.clone(), runs.fetch_add(1, Ordering::Relaxed) < torn_runs);
            async move {
                let seen = read_twice(&reads, &memory, is_torn.then_some(attribute)).await?;
                Ok::<_, HandlerError>(Effects::new().apply(accounts().item("a").add("seen", seen)))
            }
        };
        builder(kit).on(handle).build()
    });
    (scenario, runs)
}

#[test]
fn a_handler_that_has_seen_two_values_runs_again_although_the_first_has_returned() {
    for (attribute, torn_runs, expected) in [("paid", 1, 2), ("paid", 5, 6), ("not a field", 1, 1)] {
        let (scenario, runs) = reading_twice(attribute, torn_runs);
        scenario.when(payment("a", Pay)).then_applied().then_has("accounts", "a", json!({"seen": 0}));
        assert_eq!(runs.load(Ordering::Relaxed), expected, "{attribute}");
    }
    let batch = (0..10).map(|_| payment("a", Pay));
    reading_twice("paid", 12).0.when_batch(batch).then_applied().then_has("accounts", "a", json!({"seen": 0}));
}

#[test]
fn a_handler_that_always_sees_two_values_is_retried_and_reported() {
    let scenario = reading_twice("paid", u32::MAX).0.when(payment("a", Pay)).retried().then_retried([0]);
    assert_eq!(scenario.wait(Duration::from_secs(600)).retried().kit().mistakes(), ["guard-keeps-failing"]);
}

#[tokio::test(start_paused = true)]
async fn a_producer_that_has_seen_two_values_decides_again() {
    let ((memory, _, outbox), runs) = (producer(), AtomicU32::new(0));
    set(&memory, "paid", number(0));
    let decide = async |reads: Reads| {
        let is_first = runs.fetch_add(1, Ordering::Relaxed) == 0;
        let seen = read_twice(&reads, &memory, is_first.then_some("paid")).await?;
        Ok::<_, oncebox::Error>((Transaction::new().apply(accounts().item("a").set("seen", seen)), seen))
    };
    assert_eq!(outbox.run(decide).await.unwrap(), 0);
}

#[test]
fn a_false_guard_on_an_item_with_many_attributes_runs_the_handler_again() {
    let wide = (0..150).map(|name| (format!("n{name}"), number(0)));
    let wide = wide.chain(item([("id", text("a")), ("paid", number(0))])).collect();
    let count = |reads: Reads| async move {
        let account: Value = reads.get_item(&accounts().unchecked(), "a").await?.unwrap();
        let set = accounts().item("a").set("paid", account["paid"].as_u64().unwrap() + 1);
        Ok(Effects::new().apply_or(set.if_exists(), OnConditionFailed::Stale))
    };
    runs(allowing("guard-dropped").item("accounts", wide), count, pays_ten).1.then_item("accounts", ["a"], paid(11));
}

fn consumer_of<F: Future<Output = Result<Effects, HandlerError>> + Send + 'static>(
    given: Given,
    handler: fn(Reads) -> F,
) -> Scenario<Consumer> {
    given.consumer(|kit| builder(kit).on(move |_: Message<Payment>, reads: Reads| handler(reads)).build())
}

#[test]
fn a_false_condition_keeps_its_meaning_beside_a_true_guard_or_an_addition_to_none() {
    let both = |reads: Reads| async move {
        reads.get_item::<Value>(&accounts().unchecked(), "a").await?;
        Ok(Effects::new()
            .apply(accounts().item("a").add("paid", 1))
            .write_or(sdk_action(pay("missing")?), OnConditionFailed::Stale))
    };
    for given in [given(), with_none()] {
        consumer_of(given, both).when(payment("a", Pay)).then_stale();
    }
}

#[test]
fn a_false_condition_keeps_its_meaning_if_the_guard_is_left_out() {
    let replace = |reads: Reads| async move {
        let mut account: Value = reads.get_item(&accounts().unchecked(), "a").await?.unwrap();
        (0..200).for_each(|name| account[format!("n{name}")] = json!(0));
        Ok(Effects::new().apply_or(accounts().put(account).if_eq("paid", 5), OnConditionFailed::Stale))
    };
    consumer_of(allowing("guard-dropped"), replace).when(payment("a", Pay)).then_stale();
}

#[test]
fn the_nested_names_of_an_update_take_no_room_in_its_guard() {
    let count = |reads: Reads| async move {
        let account: Value = reads.get_item(&accounts().unchecked(), "a").await?.unwrap();
        let paths: Vec<_> = (0..150).map(|name| format!("seats.#n{name}")).collect();
        let update = Update::builder()
            .table_name("accounts")
            .key("id", text("a"))
            .update_expression(format!("SET paid = :paid REMOVE {}", paths.join(", ")))
            .set_expression_attribute_names(Some(
                (0..150).map(|name| (format!("#n{name}"), name.to_string())).collect(),
            ))
            .expression_attribute_values(":paid", number(account["paid"].as_u64().unwrap() + 1));
        Ok(Effects::new().update(update.build()?))
    };
    let given = given().put("accounts", json!({"id": "a", "paid": 0, "seats": {}}));
    runs(given, count, pays_ten).1.then_item("accounts", ["a"], paid(11));
}

fn with_none() -> Given {
    given().put("accounts", json!({"id": "a", "paid": null}))
}

/// Adds conditions that are true. An expression has room for 150, including those of the guard.
fn with_conditions(write: Write, count: usize) -> Write {
    (0..count).fold(write, |write, _| write.if_ne("other", 1))
}

/// The first transaction is invalid, the second fetches the item, and the third replaces the `NULL`.
#[test]
fn an_addition_to_none_loses_no_update() {
    let add = |_| async { Ok(Effects::new().apply(accounts().item("a").add("paid", 1))) };
    let scenario =
        consumer_of(with_none(), add).with_fault(Fault::Pass).with_fault(Fault::Pass).before_commit(pays_ten);
    scenario.when(payment("a", Pay)).then_applied().then_item("accounts", ["a"], paid(11));
}

#[test]
fn an_addition_to_none_is_refused_if_its_conditions_leave_no_room_to_protect_it() {
    let add = |reads: Reads| async move {
        reads.get_item::<Value>(&accounts().unchecked(), "a").await?;
        Ok(Effects::new().apply(with_conditions(accounts().item("a").add("paid", 1), 150)))
    };
    consumer_of(with_none(), add).when(payment("a", Pay)).then_verdicts(["permanent"]);
}

#[tokio::test(start_paused = true)]
async fn an_addition_to_none_does_not_displace_the_guard() {
    let ((memory, store, _), log) = (producer(), MistakeLog::new());
    log.allow("guard-dropped");
    let outbox = Outbox::new(database(store.clone()).with_mistake_log(&log), "outbox", "/test");
    set(&memory, "paid", number(0));
    let stored = |memory: &MemoryStore| memory.value::<Account>("accounts", "a").unwrap().paid;
    let (first, third) = (memory.clone(), memory.clone());
    store
        .before(Operation::Transact, async move || set(&first, "visits", AttributeValue::Null(true)))
        .on(Operation::Transact, Fault::Pass)
        .on(Operation::Transact, Fault::Pass)
        .before(Operation::Transact, async move || set(&third, "paid", number(stored(&third) + 10)));
    let count = async |reads: Reads| {
        let write = accounts().item("a").set("paid", read(&reads, "a").await?.paid + 1).add("visits", 1);
        Ok::<_, oncebox::Error>((Transaction::new().apply(with_conditions(write, 147)), ()))
    };
    let mut commits = Vec::new();
    for _ in 0..3 {
        commits.push(outbox.run(count).await.is_ok());
    }
    // The first write has no room for the condition of a probe. The others read the `NULL`, and need none.
    assert_eq!((commits, stored(&memory)), (vec![false, true, true], 2 + 10));
}

#[test]
fn the_message_of_an_invalid_addition_is_not_taken_for_its_item() {
    let add = |_| async {
        Ok(Effects::new().apply_or(accounts().item("a").add("paid", 1).if_exists(), OnConditionFailed::Stale))
    };
    // DynamoDB gives a message, which the in-memory one leaves out.
    let message = item([("oncebox:message", text("An operand in the update expression has an incorrect data type"))]);
    let invalid = CancelReason { code: CancelCode::ValidationError, item: Some(message) };
    consumer_of(with_none(), add)
        .with_fault(Fault::Cancelled(vec![CancelReason::new(CancelCode::None), invalid]))
        .when(payment("a", Pay))
        .then_applied()
        .then_item("accounts", ["a"], paid(1));
}

#[tokio::test(start_paused = true)]
async fn a_producer_cannot_take_from_none() {
    let (memory, _, outbox) = producer();
    set(&memory, "paid", AttributeValue::Null(true));
    let take = accounts().item("a").subtract("paid", 1).leaving_at_least(0);
    let result = outbox.commit(Transaction::new().apply(take)).await;
    assert!(matches!(result, Err(CommitError::ConditionFailed { .. })), "{result:?}");
}

#[tokio::test(start_paused = true)]
async fn a_producer_that_adds_to_none_learns_that_the_item_is_deleted() {
    let (memory, store, outbox) = producer();
    set(&memory, "paid", AttributeValue::Null(true));
    store.on(Operation::Transact, Fault::Pass).before(Operation::Transact, async move || {
        memory.delete_batch("accounts", vec![item([("id", text("a"))])]).await.unwrap();
    });
    let result = outbox.commit(Transaction::new().apply(accounts().item("a").add("paid", 1).if_exists())).await;
    assert!(matches!(result, Err(CommitError::ConditionFailed { .. })), "{result:?}");
}

#[tokio::test(start_paused = true)]
async fn a_producer_adds_to_none_that_others_keep_replacing_and_restoring() {
    // Each list has the attribute before each request. It is a number during the probe, or during the corrected write.
    for values in [&[None, Some(5), None][..], &[None, None, Some(5), None], &[None, Some(5), None, Some(5), None]] {
        let (memory, store, outbox) = producer();
        for &value in values {
            let (memory, value) = (memory.clone(), value.map_or(AttributeValue::Null(true), number));
            store.before(Operation::Transact, async move || set(&memory, "paid", value));
            store.on(Operation::Transact, Fault::Pass);
        }
        outbox.commit(Transaction::new().apply(accounts().item("a").add("paid", 1))).await.unwrap();
        assert_eq!((&memory.item("accounts", ["a"]).unwrap()["paid"], store.unused()), (&number(1), 0));
    }
}

#[tokio::test(start_paused = true)]
async fn a_producer_is_refused_an_addition_that_stays_invalid() {
    let (memory, store, outbox) = producer();
    set(&memory, "note", text("x".repeat(400_000)));
    let too_large = accounts().item("a").add("paid", 1).set("more", "x".repeat(20_000));
    let result = outbox.commit(Transaction::new().apply(too_large)).await;
    assert!(matches!(result, Err(CommitError::Rejected(_))), "{result:?}");
    assert_eq!(store.calls().len(), 7);
}

#[test]
fn a_false_condition_outranks_the_addition_to_a_string_that_it_prevents() {
    let add = |reads: Reads| async move {
        read(&reads, "a").await?;
        Ok(Effects::new().apply_or(accounts().item("a").add("note", 1).if_eq("paid", 5), OnConditionFailed::Stale))
    };
    let given = given().put("accounts", json!({"id": "a", "paid": 0, "note": "closed"}));
    consumer_of(given, add).when(payment("a", Pay)).then_stale();
}

/// Another process closes `b`, and notes that in `a`. The guard of `a` is therefore false.
#[test]
fn an_addition_to_a_string_is_not_quarantined_while_throttling_hides_a_guard() {
    let add = |reads: Reads| async move {
        let open = if read(&reads, "a").await?.paid == 0 { "b" } else { "c" };
        Ok(Effects::new().apply(accounts().item("a")).apply(accounts().item(open).add("paid", 1).leaving_at_least(0)))
    };
    let closed = || item([("id", text("b")), ("paid", text("closed"))]);
    let mut reasons = Vec::from([CancelCode::None, CancelCode::ThrottlingError].map(CancelReason::new));
    reasons.push(CancelReason { code: CancelCode::ConditionalCheckFailed, item: Some(closed()) });
    let scenario = consumer_of(given(), add).before_commit(move |memory| {
        memory.put_item("accounts", closed());
        pays_ten(memory);
    });
    let scenario = std::iter::repeat_n(Fault::Cancelled(reasons), 4).fold(scenario, Scenario::with_fault);
    scenario.when(payment("a", Pay)).then_verdicts(["transient"]).retried().then_item("accounts", ["c"], paid(1));
}

#[test]
fn a_duplicate_outranks_a_false_guard() {
    let hangs_at_ten = |reads: Reads| async move {
        match read(&reads, "a").await?.paid {
            ..10 => count(reads).await,
            _ => std::future::pending().await,
        }
    };
    let event = || payment("a", Pay).id("1");
    consumer_of(given(), hangs_at_ten).when(event()).before_commit(pays_ten).when(event()).then_duplicate();
}
