//! Additions that wait for one item share a transaction, and nobody can tell from the result.

use std::borrow::Cow;
use std::collections::BTreeMap;

use fastrand::Rng;
use oncebox::consumer::{Consumer, HandlerError};
use oncebox::dynamodb::CancelCode::{None as Passed, ThrottlingError, TransactionConflict};
use oncebox::dynamodb::Table;
use oncebox::effect::{Effects, OnConditionFailed, Reads};
use oncebox::event::{Event, Message};
use oncebox::inbox::InboxTable;
use oncebox_testing::{
    Fault, Given, MemoryStore, Operation, PausedClock, Scenario, ScriptedStore, SqsBatch, SqsMessage, database, item,
    number, text,
};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::fixture::{builder, given, paid};

/// Changes the `paid` of an account, which cannot fall below 0, and leaves a receipt.
#[derive(Debug, Clone, Serialize, Deserialize)]
struct Moved {
    name: String,
    account: String,
    amount: String,
    flaw: Option<Flaw>,
}

#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
enum Flaw {
    /// Its receipt has a condition that is false.
    FalseCondition,
    MissingTable,
    /// Its receipt is an update that does not fit.
    Invalid,
    /// Its receipt is the same item as that of every other such event.
    SharedReceipt,
    Large,
}

impl Event for Moved {
    const TYPE: &'static str = "Moved";
    const AGGREGATE_TYPE: &'static str = "Account";

    fn aggregate_id(&self) -> Cow<'_, str> {
        Cow::Borrowed(&self.account)
    }
}

fn accounts() -> Table {
    Table::new("accounts", ["id"])
}

async fn book(event: Message<Moved>) -> Result<Effects, HandlerError> {
    let receipts = Table::new(if event.flaw == Some(Flaw::MissingTable) { "missing" } else { "receipts" }, ["id"]);
    let receipt = match event.flaw {
        None | Some(Flaw::MissingTable) => receipts.replace(json!({"id": event.name})),
        Some(Flaw::FalseCondition) => receipts.item(&event.name).set("seen", true).if_exists(),
        Some(Flaw::Invalid) => receipts.item("text").add("text", 1),
        Some(Flaw::SharedReceipt) => receipts.replace(json!({"id": "shared"})),
        Some(Flaw::Large) => receipts.replace(json!({"id": event.name, "text": "x".repeat(390_000)})),
    };
    let change = accounts().item(&event.account).add("paid", &event.amount).leaving_at_least(0).if_exists();
    let refused = |reason: &str| OnConditionFailed::Permanent(reason.to_owned());
    Ok(Effects::new().apply_or(change, refused("too little")).apply_or(receipt, refused("no receipt")))
}

fn moved(name: usize, amount: impl ToString) -> Moved {
    Moved { name: name.to_string(), account: "a".to_owned(), amount: amount.to_string(), flaw: None }
}

fn message(event: &Moved) -> SqsMessage {
    SqsMessage::new(event).id(&event.name)
}

fn books(given: Given) -> Scenario<Consumer> {
    let given = given.table("receipts", ["id"]).item("receipts", item([("id", text("text")), ("text", text("text"))]));
    given.consumer(|kit| builder(kit).concurrency(500).on(book).build())
}

/// Returns the number of actions of each transaction.
fn transactions(scenario: &Scenario<Consumer>) -> Vec<usize> {
    let calls = scenario.kit().store().calls().into_iter();
    calls.filter(|call| call.operation == Operation::Transact).map(|call| call.actions.len()).collect()
}

fn ones(count: usize) -> impl Iterator<Item = SqsMessage> {
    (0..count).map(|name| message(&moved(name, 1)))
}

#[test]
fn additions_to_one_item_share_a_transaction_of_at_most_100_actions() {
    let scenario = books(given()).when_batch(ones(100)).then_retried([]).then_item("accounts", ["a"], paid(100));
    assert_eq!(transactions(&scenario), [99, 99, 5]);
    assert_eq!(scenario.kit().memory().items("inbox").len(), 100);
}

#[test]
fn a_transaction_has_at_most_4_mb() {
    let large = (0..15).map(|name| message(&Moved { flaw: Some(Flaw::Large), ..moved(name, 1) }));
    assert_eq!(transactions(&books(given()).when_batch(large).then_retried([])), [21, 11]);
}

#[test]
fn unrelated_events_keep_their_own_transactions() {
    let events = ["a", "b", "a", "c"].into_iter().enumerate();
    let events = events.map(|(name, account)| message(&Moved { account: account.to_owned(), ..moved(name, 1) }));
    let mut sizes = transactions(&books(given()).when_batch(events).then_retried([]));
    sizes.sort_unstable();
    assert_eq!(sizes, [3, 3, 5]);
}

#[test]
fn fifo_groups_fold_with_each_other_but_not_within() {
    let events = ones(6).zip(["x", "y", "z"].into_iter().cycle()).map(|(message, group)| message.group(group));
    assert_eq!(transactions(&books(given().fifo()).when_batch(events).then_retried([])), [7, 7]);
}

#[test]
fn a_floor_holds_for_every_running_sum() {
    let events = [moved(0, -1), moved(1, 5), moved(2, -6), moved(3, 3)];
    books(given())
        .when_batch(events.iter().map(message))
        .then_verdicts(["permanent", "applied", "permanent", "applied"])
        .then_item("accounts", ["a"], paid(8));
}

#[test]
fn a_floor_does_not_hold_because_of_a_neighbour_that_is_not_committed() {
    let overdraws = Moved { flaw: Some(Flaw::FalseCondition), ..moved(1, -8) };
    let scenario = books(given())
        .when_batch([moved(2, 10), moved(3, -10)].iter().map(message))
        .when_batch([moved(2, 10), overdraws].iter().map(message))
        .then_verdicts(["duplicate", "permanent"]);
    assert_eq!(scenario.quarantined()[0].detail, "too little");
}

#[tokio::test(start_paused = true)]
async fn a_group_reads_the_other_layout_once_for_each_event() {
    let memory = MemoryStore::new().table("inbox", ["pk", "sk"]).table("accounts", ["id"]).table("receipts", ["id"]);
    memory.put_item("accounts", item([("id", text("a")), ("paid", number(0))]));
    let deliver = async |inbox: InboxTable| {
        let store = ScriptedStore::new(memory.clone());
        let consumer = Consumer::new("books", database(store.clone())).inbox_in(inbox).concurrency(20).on(book);
        let batch = (0..20).fold(SqsBatch::standard("q"), |batch, name| {
            let (id, data) = (name.to_string(), moved(name, 1));
            let body = json!({"specversion": "1.0", "id": id, "source": "/test", "type": "Moved", "data": data});
            batch.record(&id, &body.to_string())
        });
        let deadline = PausedClock::start().deadline_in(60_000);
        let results = consumer.build().unwrap().process(&batch.to_json(), deadline).await.unwrap();
        let verdicts: Vec<_> = results.iter().map(|result| result.verdict.name()).collect();
        (verdicts, store.calls().iter().filter(|call| call.operation == Operation::Get).count())
    };
    let without_sort_key = deliver(InboxTable::new("inbox")).await;
    let with_sort_key = deliver(InboxTable::new("inbox").keys("pk", "sk")).await;
    assert_eq!([without_sort_key, with_sort_key], [(vec!["applied"; 20], 20), (vec!["duplicate"; 20], 20)]);
}

#[test]
fn copies_are_applied_once() {
    books(given())
        .when_batch(ones(2))
        .when_batch(ones(4).chain(ones(4)))
        .then_verdicts([
            "duplicate",
            "duplicate",
            "applied",
            "applied",
            "duplicate",
            "duplicate",
            "duplicate",
            "duplicate",
        ])
        .then_item("accounts", ["a"], paid(4));
}

#[test]
fn an_unknown_outcome_repeats_the_whole_group_with_its_token() {
    let scenario = books(given()).with_fault(Fault::ResponseLost).when_batch(ones(5));
    let scenario = scenario.then_verdicts(["applied"; 5]).then_item("accounts", ["a"], paid(5));
    let calls = scenario.kit().store().calls();
    assert_eq!((calls.len(), &calls[0].token, &calls[0].actions), (2, &calls[1].token, &calls[1].actions));
}

#[test]
fn a_conflict_after_an_unknown_outcome_does_not_make_a_group_its_own_duplicate() {
    books(given())
        .with_fault(Fault::ResponseLost)
        .with_fault(Fault::cancelled([Passed, Passed, Passed, Passed, TransactionConflict]))
        .when_batch(ones(2))
        .then_verdicts(["applied"; 2])
        .then_item("accounts", ["a"], paid(2));
}

#[test]
fn a_group_whose_outcome_stays_unknown_is_retried() {
    let scenario = (0..6).fold(books(given()), |scenario, _| scenario.with_fault(Fault::ResponseLost));
    let scenario = scenario.when_batch(ones(2)).then_verdicts(["transient"; 2]);
    scenario.retried().then_verdicts(["duplicate"; 2]).then_item("accounts", ["a"], paid(2));
}

#[test]
fn additions_commit_together_with_conditional_writes_that_do_not_fold() {
    let both = async |_: Message<Moved>| {
        let limited = accounts().item("b").add("paid", 1).if_lt("paid", 10);
        Ok::<_, HandlerError>(Effects::new().apply(accounts().item("a").add("paid", 1)).apply(limited))
    };
    let scenario = given().consumer(|kit| builder(kit).on(both).build());
    // Each event needs one transaction. Throttling would end an endless series of probes.
    let scenario = (0..3).fold(scenario, |scenario, _| scenario.with_fault(Fault::Pass));
    scenario.with_constant_fault(Fault::Throttled).when_batch(ones(3)).then_item("accounts", ["b"], paid(3));
}

#[test]
fn a_conflict_is_no_failure_however_often_it_happens() {
    let scenario = books(given());
    for _ in 0..7 {
        let reasons = [Passed, Passed, Passed, Passed, TransactionConflict];
        scenario.kit().store().on(Operation::Transact, Fault::cancelled(reasons));
    }
    assert_eq!(transactions(&scenario.when_batch(ones(2)).then_retried([])), [5; 8]);
}

#[test]
fn a_member_whose_other_item_is_throttled_fails_alone() {
    let scenario = books(given());
    for _ in 0..4 {
        let reasons = [Passed, Passed, Passed, ThrottlingError, Passed];
        scenario.kit().store().on(Operation::Transact, Fault::cancelled(reasons));
    }
    scenario.when_batch(ones(2)).then_verdicts(["applied", "transient"]);
}

#[test]
fn a_sale_ends_in_few_transactions_when_the_stock_is_gone() {
    async fn sell(event: Message<Moved>, reads: Reads) -> Result<Effects, HandlerError> {
        let stock: Value = reads.get_item(&accounts().unchecked(), "stock").await?.unwrap();
        if stock["paid"] == 0 {
            return Ok(Effects::new());
        }
        let take = accounts().item("stock").subtract("paid", 1).leaving_at_least(0);
        Ok(Effects::new().apply(take).emit(Moved::clone(&event)))
    }
    let scenario = given()
        .item("accounts", item([("id", text("stock")), ("paid", number(7))]))
        .consumer(|kit| builder(kit).on(sell).build())
        .when_batch(ones(40))
        .then_verdicts(["applied"; 40])
        .then_item("accounts", ["stock"], paid(0));
    assert_eq!(scenario.kit().memory().items("outbox").len(), 7);
    let on_stock: Vec<_> = transactions(&scenario).into_iter().filter(|actions| *actions > 1).collect();
    assert_eq!(on_stock, [15]);
}

fn random_event(name: usize, rng: &mut Rng) -> Moved {
    let flaws = [Flaw::FalseCondition, Flaw::MissingTable, Flaw::Invalid, Flaw::SharedReceipt];
    Moved {
        name: name.to_string(),
        account: rng.choice(["a", "a", "a", "a", "b", "missing"]).unwrap().to_owned(),
        // Two of the large ones overflow.
        amount: if rng.u8(..12) == 0 { format!("6{}1", "0".repeat(36)) } else { rng.i32(-4..5).to_string() },
        flaw: rng.choice(flaws).filter(|_| rng.u8(..6) == 0),
    }
}

/// Returns whether the events that are left, each alone and in some order, can get their verdicts and end in `items`.
fn has_order(
    left: &[(&Moved, &str)],
    balances: &BTreeMap<String, i128>,
    applied: &[&str],
    end: &BTreeMap<String, i128>,
) -> bool {
    let alone = |event: &Moved| {
        let after = balances.get(&event.account).map(|paid| paid + event.amount.parse::<i128>().unwrap());
        match (event.flaw, after) {
            (Some(Flaw::MissingTable), _) => "transient",
            _ if applied.contains(&event.name.as_str()) => "duplicate",
            (_, Some(after @ 0..)) if after.to_string().trim_end_matches('0').len() > 38 => "permanent",
            (_, None | Some(..0)) => "permanent",
            (Some(Flaw::FalseCondition | Flaw::Invalid), _) => "permanent",
            _ => "applied",
        }
    };
    // An event without an effect can go as soon as it gets its verdict.
    let left: Vec<_> =
        left.iter().copied().filter(|(event, verdict)| *verdict == "applied" || alone(event) != *verdict).collect();
    if left.is_empty() {
        return balances == end;
    }
    left.iter().enumerate().filter(|(_, (event, verdict))| *verdict == "applied" && alone(event) == "applied").any(
        |(position, (event, _))| {
            let (mut rest, mut balances) = (left.clone(), balances.clone());
            rest.remove(position);
            *balances.get_mut(&event.account).unwrap() += event.amount.parse::<i128>().unwrap();
            has_order(&rest, &balances, &[applied, &[&event.name]].concat(), end)
        },
    )
}

#[tokio::test(start_paused = true)]
async fn slow_a_batch_has_the_items_and_verdicts_of_its_events_in_some_order() {
    let mut folded = 0;
    for seed in 0..300 {
        let mut rng = Rng::with_seed(seed);
        let mut events: Vec<_> = (0..rng.usize(2..8)).map(|name| random_event(name, &mut rng)).collect();
        events.extend((0..rng.usize(..3)).map(|_| rng.choice(&events).unwrap().clone()).collect::<Vec<_>>());
        rng.shuffle(&mut events);
        let memory = MemoryStore::new().table("accounts", ["id"]).table("receipts", ["id"]);
        ["a", "b"].iter().for_each(|id| memory.put_item("accounts", item([("id", text(*id)), ("paid", number(0))])));
        memory.put_item("receipts", item([("id", text("text")), ("text", text("text"))]));
        let store = ScriptedStore::new(memory.clone());
        for _ in 0..rng.usize(..4) {
            store.on(Operation::Transact, rng.choice([Fault::Pass, Fault::ResponseLost, Fault::Throttled]).unwrap());
        }
        let consumer = Consumer::new("books", database(store.clone())).inbox("inbox").on(book).build().unwrap();
        let batch = events.iter().enumerate().fold(SqsBatch::standard("q"), |batch, (position, event)| {
            let body =
                json!({"specversion": "1.0", "id": event.name, "source": "/test", "type": "Moved", "data": event});
            batch.record(&position.to_string(), &body.to_string())
        });
        let results = consumer.process(&batch.to_json(), PausedClock::start().deadline_in(60_000)).await.unwrap();
        folded += usize::from(store.calls().iter().any(|call| call.actions.len() > 3));

        let balance =
            |id: &str| (id.to_owned(), memory.item("accounts", [id]).unwrap()["paid"].as_n().unwrap().parse().unwrap());
        let (start, end) = (["a", "b"].map(|id| (id.to_owned(), 0)).into(), ["a", "b"].map(balance).into());
        let outcome: Vec<_> = events.iter().zip(results.iter().map(|result| result.verdict.name())).collect();
        assert!(has_order(&outcome, &start, &[], &end), "seed {seed}: {outcome:#?} {end:?}");
        for event in events.iter().filter(|event| event.flaw.is_none()) {
            let is_applied = outcome.iter().any(|(other, verdict)| other.name == event.name && *verdict == "applied");
            assert_eq!(memory.item("receipts", [&event.name]).is_some(), is_applied, "seed {seed}");
        }
    }
    assert!(folded > 200, "{folded}");
}
