//! A busy item or a dead connection costs the batch little.

use std::future::pending;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use aws_sdk_dynamodb::types::{Put, TransactWriteItem};
use futures::FutureExt;
use futures::future::BoxFuture;
use oncebox::consumer::{Consumer, HandlerError};
use oncebox::dynamodb::CancelCode::{ConditionalCheckFailed, None as Passed, TransactionConflict};
use oncebox::dynamodb::{Store, Table, WriteError};
use oncebox::effect::{Effects, OnConditionFailed, Reads};
use oncebox::event::Message;
use oncebox::outbox::{CommitError, Outbox, Transaction};
use oncebox_testing::hook::{Hook, Hooked};
use oncebox_testing::{
    Call, Fault, MemoryStore, Operation, PausedClock, Scenario, ScriptedStore, SqsBatch, database, item, number, text,
};
use oncebox_tests::{Capture, sdk_action};
use tokio::time::{Instant, sleep};

use crate::fixture::Does::Pay;
use crate::fixture::{Payment, builder, elapsed, event_json, given, handle, paid, pay, payment, payments};

/// Makes the next transactions take 100 ms.
fn slow(transactions: usize, scenario: Scenario<Consumer>) -> Scenario<Consumer> {
    for _ in 0..transactions {
        let store = scenario.kit().store();
        store.before(Operation::Transact, || sleep(Duration::from_millis(100))).on(Operation::Transact, Fault::Pass);
    }
    scenario
}

#[test]
fn only_transactions_for_the_same_item_take_turns() {
    let batch = ["a", "b", "a", "c", "a", "b"].map(|account| payment(account, Pay));
    let scenario = slow(6, payments()).when_batch(batch).then_retried([]);
    assert_eq!(elapsed(&scenario).as_millis(), 300);
}

#[test]
fn transfers_in_both_directions_do_not_wait_for_each_other_forever() {
    async fn transfer(event: Message<Payment>) -> Result<Effects, HandlerError> {
        let (from, to) = event.account.split_at(1);
        Ok(Effects::new().update(pay(from)?).update(pay(to)?))
    }
    slow(6, given().consumer(|kit| builder(kit).on(transfer).build()))
        .when_batch(["ab", "ba", "ab", "bc", "ca", "ba"].map(|accounts| payment(accounts, Pay)))
        .then_retried([]);
}

#[test]
fn a_handler_that_runs_again_reads_an_item_that_its_neighbours_cannot_change() {
    async fn read_and_pay(event: Message<Payment>, reads: Reads) -> Result<Effects, HandlerError> {
        let account = reads.get(&Table::new("accounts", ["id"]).unchecked(), &event.account).await?.unwrap();
        let mut update = pay(&event.account)?;
        update.condition_expression = Some("paid = :read".to_owned());
        update.expression_attribute_values.as_mut().unwrap().insert(":read".to_owned(), account["paid"].clone());
        Ok(Effects::new().update(update))
    }
    slow(20, given().consumer(|kit| builder(kit).on(read_and_pay).build()))
        .when_batch((0..20).map(|_| payment("a", Pay)))
        .then_item("accounts", ["a"], paid(20));
}

#[test]
fn after_a_false_condition_the_handler_reads_again_after_every_pause() {
    async fn read_and_set(event: Message<Payment>, reads: Reads) -> Result<Effects, HandlerError> {
        let before =
            reads.get(&Table::new("accounts", ["id"]).unchecked(), &event.account).await?.unwrap()["paid"].clone();
        Ok(Effects::new()
            .apply(Table::new("accounts", ["id"]).item(&event.account).set("paid", 1).if_eq("paid", before)))
    }
    // These reads guard nothing, like those of a client of the user's own.
    let scenario = given().consumer(|kit| {
        let reads = Reads::new(kit.database());
        builder(kit).on(move |event| read_and_set(event, reads.clone())).build()
    });
    for code in [TransactionConflict, ConditionalCheckFailed].into_iter().chain(vec![TransactionConflict; 4]) {
        scenario.kit().store().on(Operation::Transact, Fault::cancelled([Passed, code]));
    }
    let scenario = scenario.when(payment("a", Pay)).then_applied().then_item("accounts", ["a"], paid(1));
    let letter = |call: Call| if call.operation == Operation::Get { 'r' } else { 'w' };
    assert_eq!(scenario.kit().store().calls().into_iter().map(letter).collect::<String>(), "rwwrwrwrwrwrw");
}

#[test]
fn puts_take_turns_after_a_conflict_which_is_counted() {
    async fn replace(event: Message<Payment>) -> Result<Effects, HandlerError> {
        Ok(Effects::new()
            .write(sdk_action(Put::builder().table_name("accounts").item("id", text(&event.account)).build()?)))
    }
    let (logs, _guard) = Capture::start("info");
    for (conflicts, turns) in [(0, 1), (5, 5)] {
        let scenario = given().consumer(|kit| builder(kit).on(replace).build());
        for _ in 0..conflicts {
            scenario.kit().store().on(Operation::Transact, Fault::cancelled([Passed, TransactionConflict]));
        }
        let scenario = slow(5, scenario).when_batch((0..5).map(|_| payment("a", Pay))).then_retried([]);
        assert_eq!(elapsed(&scenario).as_millis() / 100, turns);
    }
    assert!(logs.text().contains(r#""Conflicts":5"#));
}

#[test]
fn a_throttled_item_gets_four_attempts_and_then_one_for_each_further_event() {
    let scenario = payments()
        .with_constant_fault(Fault::Throttled)
        .when_batch((0..10).map(|_| payment("a", Pay)))
        .then_verdicts(["transient"; 10]);
    assert_eq!(scenario.kit().store().calls().len(), 4 + 9);
    assert!(elapsed(&scenario) < Duration::from_millis(200));
}

/// A store with the default of [`Store::resend_after`], like DynamoDB.
#[derive(Debug)]
struct Remote {
    store: ScriptedStore,
    /// If set, whether a transaction has begun, after which every attempt is told that it is in progress.
    one_attempt: Option<AtomicBool>,
}

impl Remote {
    fn new(store: ScriptedStore) -> Self {
        Self { store, one_attempt: None }
    }
}

impl Hook for Remote {
    fn inner(&self) -> &dyn Store {
        &self.store
    }

    fn transact<'a>(
        &'a self,
        actions: Vec<TransactWriteItem>,
        token: &'a str,
    ) -> BoxFuture<'a, Result<(), WriteError>> {
        if self.one_attempt.as_ref().is_some_and(|has_begun| has_begun.swap(true, Ordering::Relaxed)) {
            let code = "TransactionInProgressException".to_owned();
            return Box::pin(async { Err(WriteError::OutcomeUnknown { code, source: "in progress".into() }) });
        }
        self.store.transact(actions, token)
    }
}

/// Checks that a redelivered payment is applied once, and returns after how many seconds.
async fn seconds_to_pay(script: impl FnOnce(&ScriptedStore)) -> u64 {
    let memory = MemoryStore::new().table("accounts", ["id"]);
    memory.put_item("accounts", item([("id", text("a"))]));
    let store = ScriptedStore::new(memory.clone());
    script(&store);
    let consumer = Consumer::new("payments", database(Hooked(Remote::new(store.clone()))))
        .inbox("inbox")
        .on(handle)
        .build()
        .unwrap();
    let batch = SqsBatch::standard("q").record("1", &event_json("1", "a", Pay)).receive_count(2).to_json();
    let start = Instant::now();
    let results = consumer.process(&batch, PausedClock::start().deadline_in(5_000)).await.unwrap();
    assert_eq!(results[0].verdict.name(), "applied");
    assert_eq!(memory.item("accounts", ["a"]).unwrap()["paid"], number(1));
    let tokens: Vec<_> = store.calls().into_iter().filter_map(|call| call.token).collect();
    assert!(tokens.iter().all(|token| *token == tokens[0]));
    start.elapsed().as_secs()
}

#[tokio::test(start_paused = true)]
async fn a_silent_request_is_sent_again_after_a_second() {
    for operation in [Operation::Get, Operation::Transact] {
        assert_eq!(seconds_to_pay(|store| _ = store.before(operation, pending::<()>)).await, 1, "{operation:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_slow_response_still_counts_after_the_request_was_sent_again() {
    for operation in [Operation::Get, Operation::Transact] {
        let crawl = |store: &ScriptedStore| {
            for _ in 0..5 {
                store.before(operation, || sleep(Duration::from_secs(4))).on(operation, Fault::Pass);
            }
        };
        assert_eq!(seconds_to_pay(crawl).await, 4, "{operation:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_transaction_that_is_in_progress_is_not_given_up() {
    for seconds in [2, 3, 20] {
        let memory = MemoryStore::new().table("accounts", ["id"]);
        memory.put_item("accounts", item([("id", text("a"))]));
        let store = ScriptedStore::new(memory);
        store.before(Operation::Transact, move || sleep(Duration::from_secs(seconds)));
        let store = Hooked(Remote { one_attempt: Some(AtomicBool::new(false)), ..Remote::new(store) });
        let consumer = Consumer::new("payments", database(store)).inbox("inbox").on(handle).build().unwrap();
        let batch = SqsBatch::standard("q").record("1", &event_json("1", "a", Pay)).to_json();
        let results = consumer.process(&batch, PausedClock::start().deadline_in(30_000)).await.unwrap();
        assert_eq!(results[0].verdict.name(), "applied", "{seconds}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_silent_attempt_that_commits_after_a_refused_one_counts() {
    let memory = MemoryStore::new().table("accounts", ["id"]);
    let (store, other_process) = (ScriptedStore::new(memory.clone()), memory.clone());
    // The item is missing for the second attempt, and exists when the first one arrives.
    let late = async move || {
        sleep(Duration::from_secs(2)).await;
        other_process.put_item("accounts", item([("id", text("a"))]));
    };
    store.before(Operation::Transact, late).on(Operation::Transact, Fault::Pass);
    let outbox = Outbox::new(database(Hooked(Remote::new(store))), "outbox", "/test");
    outbox.commit(Transaction::new().update(pay("a").unwrap())).await.unwrap();
    assert_eq!(memory.item("accounts", ["a"]).unwrap()["paid"], number(1));
}

#[tokio::test(start_paused = true)]
async fn a_refusal_proves_nothing_while_an_earlier_attempt_is_still_silent() {
    let store = ScriptedStore::new(MemoryStore::new().table("accounts", ["id"]));
    store.before(Operation::Transact, pending::<()>).on(Operation::Transact, Fault::Pass);
    let outbox = Outbox::new(database(Hooked(Remote::new(store))), "outbox", "/test");
    let result = outbox.commit(Transaction::new().update(pay("missing").unwrap())).await;
    assert!(matches!(result, Err(CommitError::OutcomeUnknown { .. })), "{result:?}");
}

#[test]
fn a_busy_item_is_given_up_soon_if_the_queue_has_other_work() {
    let time_for = |accounts: &[&str]| {
        let scenario = payments();
        if accounts.len() > 1 {
            scenario.kit().store().on(Operation::Transact, Fault::Pass);
        }
        let scenario = scenario.with_constant_fault(Fault::cancelled([Passed, TransactionConflict]));
        let scenario = scenario.when_batch(accounts.iter().map(|account| payment(account, Pay)));
        elapsed(&scenario.then_retried([accounts.len() - 1]))
    };
    assert!(time_for(&["b", "a"]) < Duration::from_millis(100));
    assert!(time_for(&["a"]) > Duration::from_secs(3));
}

#[test]
fn the_record_of_a_refusal_is_no_other_work() {
    async fn pay_or_skip(event: Message<Payment>) -> Result<Effects, HandlerError> {
        Ok(Effects::new().write_or(sdk_action(pay(&event.account)?), OnConditionFailed::Stale))
    }
    let scenario = given().consumer(|kit| builder(kit).on(pay_or_skip).build());
    scenario.kit().store().on(Operation::Transact, Fault::cancelled([Passed, ConditionalCheckFailed]));
    let scenario = scenario.when(payment("a", Pay)).then_verdicts(["stale"]);

    let scenario = scenario.with_constant_fault(Fault::cancelled([Passed, TransactionConflict]));
    let scenario = scenario.when(payment("a", Pay)).then_retried([0]);
    assert!(elapsed(&scenario) > Duration::from_secs(3), "{:?}", elapsed(&scenario));
}

/// Otherwise, a message that stops the process takes along more of its neighbours, and each record is polled twice.
#[tokio::test(start_paused = true)]
async fn a_batch_starts_all_its_commits_before_it_waits() {
    let store = ScriptedStore::new(MemoryStore::new().table("accounts", ["id"]));
    let mut batch = SqsBatch::standard("q");
    for id in (0..10).map(|id| id.to_string()) {
        store.before(Operation::Transact, pending);
        batch = batch.record(&id, &event_json(&id, &id, Pay));
    }
    let consumer = Consumer::new("payments", database(store.clone())).inbox("inbox").on(handle).build().unwrap();
    assert!(consumer.handle(&batch.to_json(), PausedClock::start().deadline_in(5_000)).now_or_never().is_none());
    assert_eq!(store.unused(), 0);
}
