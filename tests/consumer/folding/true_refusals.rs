//! No event is refused without cause, and a batch with refused events ends in its first delivery.

use std::time::Duration;

use aws_sdk_dynamodb::types::Put;
use fastrand::Rng;
use oncebox::consumer::{Builder, Consumer};
use oncebox::dynamodb::CancelCode::{None as Passed, TransactionConflict};
use oncebox::dynamodb::{Item, Write, to_item};
use oncebox::effect::OnConditionFailed::{Rerun, Stale};
use oncebox::effect::{Change, Insert};
use oncebox::event::Envelope;
use oncebox::prelude::*;
use oncebox_testing::{Fault, MemoryStore, Operation, PausedClock, ScriptedStore, SqsBatch, database, number};
use oncebox_tests::sdk_action;
use serde::Serialize;
use serde_json::{Value, json};
use tokio::time::sleep;

/// Requests take no time unless a test says so, and only throttling would end an endless batch.
const MAX_TRANSACTIONS: usize = 50;

/// The payer, the payee and the cents.
type Transfer = (char, char, i64);

struct Bank {
    memory: MemoryStore,
    store: ScriptedStore,
}

impl Bank {
    fn with(balances: &[(char, Value)]) -> Self {
        let memory = MemoryStore::new().table("accounts", ["id"]);
        balances.iter().for_each(|(id, cents)| memory.put_value("accounts", json!({"id": id, "cents": cents})));
        Self { store: ScriptedStore::new(memory.clone()), memory }
    }

    /// Lets every transaction take 15 ms.
    fn slow(self) -> Self {
        for _ in 0..MAX_TRANSACTIONS {
            self.store.before(Operation::Transact, || sleep(Duration::from_millis(15)));
            self.store.on(Operation::Transact, Fault::Pass);
        }
        self
    }

    fn consumer(&self) -> Builder {
        Consumer::new("bank", database(self.store.clone())).inbox("inbox")
    }

    async fn verdicts(&self, consumer: Builder, batch: SqsBatch) -> Vec<&'static str> {
        (0..MAX_TRANSACTIONS).for_each(|_| _ = self.store.on(Operation::Transact, Fault::Pass));
        self.store.always(Operation::Transact, Fault::Throttled);
        let deadline = PausedClock::start().deadline_in(5000);
        let results = consumer.build().unwrap().process(&batch.to_json(), deadline).await.unwrap();
        results.iter().map(|result| result.verdict.name()).collect()
    }

    fn transactions(&self) -> usize {
        self.store.calls().iter().filter(|call| call.operation == Operation::Transact).count()
    }

    fn cents(&self, id: char) -> i64 {
        self.memory.value::<Value>("accounts", id).and_then(|account| account["cents"].as_i64()).unwrap_or_default()
    }
}

fn account(id: char) -> Write {
    Table::new("accounts", ["id"]).item(id).or_create()
}

fn debit(id: char, cents: i64) -> Effects {
    Effects::new().apply_or(account(id).subtract("cents", cents).leaving_at_least(0), Stale)
}

async fn transfer(event: Message<Transfer>) -> Result<Effects, HandlerError> {
    let (payer, payee, cents) = *event;
    Ok(debit(payer, cents).apply(account(payee).add("cents", cents)))
}

fn body(id: usize, event_type: &str, data: impl Serialize) -> String {
    Envelope::new("/bank", id.to_string(), event_type, &data).unwrap().to_json().unwrap()
}

fn batch(events: impl IntoIterator<Item = impl Serialize>) -> SqsBatch {
    let add = |batch: SqsBatch, (id, data): (usize, _)| batch.record(&id.to_string(), &body(id, "Step", data));
    events.into_iter().enumerate().fold(SqsBatch::standard("bank"), add)
}

#[tokio::test(start_paused = true)]
async fn transfers_that_lack_funds_do_not_hold_up_their_batch() {
    let bank = Bank::with(&[('A', json!(5))]);
    let transfers = batch([('A', 'B', 1), ('A', 'B', 10), ('B', 'C', 10)]);
    assert_eq!(
        bank.verdicts(bank.consumer().on_type("Step", transfer), transfers).await,
        ["applied", "stale", "stale"]
    );
    assert_eq!(['A', 'B', 'C'].map(|id| bank.cents(id)), [4, 1, 0]);
}

#[tokio::test(start_paused = true)]
async fn random_transfers_need_at_most_four_transactions_for_each_event() {
    check_random_transfers(0..30).await;
}

#[tokio::test(start_paused = true)]
async fn slow_many_batches_of_random_transfers_need_no_more() {
    check_random_transfers(30..oncebox_tests::case(200, 1000)).await;
}

async fn check_random_transfers(seeds: std::ops::Range<u64>) {
    const IDS: [char; 3] = ['A', 'B', 'C'];
    for seed in seeds {
        let mut random = Rng::with_seed(seed);
        let mut balances = IDS.map(|_| random.i64(0..20));
        let bank = Bank::with(&Vec::from_iter(IDS.into_iter().zip(balances.map(Value::from))));
        let transfers = [(); 10].map(|()| {
            let payer = random.usize(..3);
            (payer, (payer + random.usize(1..3)) % 3, random.i64(1..15))
        });
        let events = batch(transfers.map(|(payer, payee, cents)| (IDS[payer], IDS[payee], cents)));
        let verdicts = bank.verdicts(bank.consumer().on_type("Step", transfer), events).await;

        assert!(bank.transactions() <= 4 * transfers.len(), "seed {seed}: {} transactions", bank.transactions());
        for ((payer, payee, cents), verdict) in transfers.into_iter().zip(verdicts) {
            assert!(matches!(verdict, "applied" | "stale"), "seed {seed}: {verdict}");
            if verdict == "applied" {
                balances[payer] -= cents;
                balances[payee] += cents;
            }
        }
        assert_eq!(IDS.map(|id| bank.cents(id)), balances, "seed {seed}");
    }
}

/// Events that have a condition on a `folding` item need a probe, which ends none of them.
#[tokio::test(start_paused = true)]
async fn a_conflict_does_not_keep_events_with_conditions_from_folding() {
    let bank = Bank::with(&[('A', json!(0))]);
    bank.store.on(Operation::Transact, Fault::Pass);
    bank.store.on(Operation::Transact, Fault::cancelled([vec![Passed; 10], vec![TransactionConflict]].concat()));
    let count = async |event: Message<i64>| {
        let next = Table::new("accounts", ["id"]).folding().item('A').set("cents", *event + 1).if_eq("cents", *event);
        Ok::<_, HandlerError>(Effects::new().apply(next))
    };
    assert_eq!(bank.verdicts(bank.consumer().on_type("Step", count), batch(0..10)).await, ["applied"; 10]);
    assert_eq!((bank.cents('A'), bank.transactions()), (10, 4));
}

/// Each leader needs a probe for the shop, and then a group that shows the stock.
#[tokio::test(start_paused = true)]
async fn a_sale_keeps_folding_while_its_item_sells_out() {
    let bank = Bank::with(&[('A', json!(90))]).slow();
    bank.memory.put_value("accounts", json!({"id": "S", "is_open": true}));
    let buy = async |_: Message<()>| {
        let shop = Table::new("accounts", ["id"]).folding().item('S');
        Ok::<_, HandlerError>(debit('A', 1).apply(shop.add("cents", 1).if_eq("is_open", true)))
    };
    let verdicts = bank.verdicts(bank.consumer().on_type("Step", buy).concurrency(100), batch([(); 100])).await;
    let count = |name| verdicts.iter().filter(|verdict| **verdict == name).count();
    assert_eq!((count("applied"), count("stale"), bank.cents('A'), bank.cents('S')), (90, 10, 0, 90));
    // The inbox row of each stale event needs a transaction.
    assert!(bank.transactions() - count("stale") <= 10, "{} transactions", bank.transactions());
}

/// The failure of a first debit returns the empty account A. An event that waits for B keeps that copy in the planner.
async fn step(event: Message<String>) -> Result<Effects, HandlerError> {
    let touch = Effects::new().apply(account('B').set("seen", true));
    Ok(match event.as_str() {
        "debit" => debit('A', 1),
        "late debit" => {
            sleep(Duration::from_millis(50)).await;
            debit('A', 1)
        }
        "B" => touch,
        _ => touch.apply(account('A').add("cents", 1)),
    })
}

const WAITING: [&str; 6] = ["B", "B", "B", "B", "B", "A and B"];

async fn filled() -> Item {
    sleep(Duration::from_millis(20)).await;
    to_item(&json!({"id": "A", "cents": 10})).unwrap()
}

#[tokio::test(start_paused = true)]
async fn a_debit_is_not_refused_after_its_fifo_group_has_filled_the_account() {
    let put = async |_: Message<()>| {
        let put = Put::builder().table_name("accounts").set_item(Some(filled().await)).build()?;
        Ok::<_, HandlerError>(Effects::new().write(sdk_action(put)))
    };
    let insert = async |_: Message<()>| Ok::<_, HandlerError>(Insert::once("accounts", ["id"], filled().await));
    let change = async |_: Message<()>| {
        let key = filled().await.into_iter().filter(|(name, _)| name == "id").collect();
        Ok::<_, HandlerError>(Change::once("accounts", key).add("cents", number(10)))
    };
    for filling in ["Put", "Insert", "Change"] {
        let bank = Bank::with(&Vec::from_iter((filling != "Insert").then_some(('A', json!(0))))).slow();
        let consumer = bank.consumer().remember_in_items_only().on_type("Step", step);
        let consumer = consumer.on_type("Put", put).on_type("Insert", insert).on_type("Change", change);

        let mut batch = SqsBatch::fifo("bank").record("0", &body(0, "Step", "debit")).group("first");
        batch = batch
            .record("1", &body(1, filling, ()))
            .group("owner")
            .record("2", &body(2, "Step", "debit"))
            .group("owner");
        for (id, step) in (3..).zip(WAITING) {
            batch = batch.record(&id.to_string(), &body(id, "Step", step)).group(&id.to_string());
        }
        assert_eq!(bank.verdicts(consumer, batch).await[..3], ["stale", "applied", "applied"], "{filling}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_debit_is_not_refused_after_another_process_has_filled_the_account_during_its_handler() {
    let bank = Bank::with(&[('A', json!(0))]).slow();
    let verdicts =
        bank.verdicts(bank.consumer().on_type("Step", step), batch(["debit", "late debit"].iter().chain(&WAITING)));
    let (verdicts, ()) = tokio::join!(verdicts, async { bank.memory.put_item("accounts", filled().await) });
    assert_eq!((&verdicts[..2], bank.cents('A')), (&["stale", "applied"][..], 10));
}

#[tokio::test(start_paused = true)]
async fn events_that_wait_together_for_an_empty_account_share_one_cancelled_transaction() {
    let bank = Bank::with(&[('A', json!(0))]).slow();
    assert_eq!(bank.verdicts(bank.consumer().on_type("Step", step), batch(["debit"; 10])).await, ["stale"; 10]);
    assert_eq!(bank.transactions(), 1 + 10, "the inbox remembers each stale event");
}

#[tokio::test(start_paused = true)]
async fn an_addition_to_none_commits_if_another_writer_has_just_stored_a_number() {
    let race = || {
        let bank = Bank::with(&[('A', Value::Null)]);
        let other = bank.memory.clone();
        bank.store.on(Operation::Transact, Fault::Pass);
        bank.store
            .before(Operation::Transact, async move || other.put_value("accounts", json!({"id": "A", "cents": 1})));
        bank
    };
    let bank = race();
    let outbox = Outbox::new(database(bank.store.clone()), "outbox", "/bank");
    outbox.commit(Transaction::new().apply(account('A').add("cents", 1))).await.unwrap();
    assert_eq!(bank.cents('A'), 2);

    let bank = race();
    let credit = async |_: Message<()>| Ok::<_, HandlerError>(Effects::new().apply(account('A').add("cents", 1)));
    assert_eq!(bank.verdicts(bank.consumer().on_type("Step", credit), batch([()])).await, ["applied"]);
    assert_eq!(bank.cents('A'), 2);
}

#[tokio::test(start_paused = true)]
async fn events_that_add_to_their_own_none_still_fold_on_a_shared_item() {
    let ids = Vec::from_iter('a'..='j');
    let bank = Bank::with(&Vec::from_iter(ids.iter().map(|id| (*id, Value::Null))));
    let credit = async |id: Message<char>| {
        let own = account(*id).add("cents", 1).set("is_active", true);
        Ok::<_, HandlerError>(Effects::new().apply(own).apply(account('T').add("cents", 1)))
    };
    assert_eq!(bank.verdicts(bank.consumer().on_type("Step", credit), batch(&ids)).await, ["applied"; 10]);
    assert_eq!((bank.cents('j'), bank.cents('T')), (1, 10));
    assert_eq!(bank.transactions(), 4, "the failure, the probes, the leader alone, and the others");
}

/// After the probe, the planner has a copy of both items. A conflict before it resets the count of futile transactions.
#[tokio::test(start_paused = true)]
async fn an_addition_to_a_full_item_outranks_a_false_floor() {
    for second in [Fault::Pass, Fault::cancelled([Passed, TransactionConflict, Passed])] {
        let bank = Bank::with(&[('A', json!(0))]);
        let full = "x".repeat(400 * 1024 - "id".len() - "B".len() - "text".len());
        bank.memory.put_value("accounts", json!({"id": "B", "text": full}));
        bank.store.on(Operation::Transact, Fault::Pass).on(Operation::Transact, second);
        let verdicts = bank.verdicts(bank.consumer().on_type("Step", transfer), batch([('A', 'B', 1)])).await;
        assert_eq!(verdicts, ["transient"]);
    }
}

/// The first event cancels the net write of B before DynamoDB tries the fee. The commit of the second drops the copy of B.
#[tokio::test(start_paused = true)]
async fn an_addition_to_a_string_outranks_a_false_floor_although_dynamodb_has_not_tried_it() {
    let bank = Bank::with(&[('A', json!(0))]);
    bank.memory.put_value("accounts", json!({"id": "B", "cents": 0, "fees": "0.50"}));
    let handler = async |event: Message<String>| {
        Ok::<_, HandlerError>(match event.as_str() {
            "debit" => debit('B', 1),
            "credit" => Effects::new().apply(account('B').add("cents", 1)),
            _ => debit('A', 1).apply(account('B').add("fees", 1)),
        })
    };
    assert_eq!(bank.verdicts(bank.consumer().on_type("Step", handler), batch(["fee"])).await, ["permanent"]);
    let verdicts = bank.verdicts(bank.consumer().on_type("Step", handler), batch(["debit", "credit", "fee"])).await;
    assert_eq!(verdicts, ["stale", "applied", "permanent"]);
}

/// B is paid only in a net write that the empty account A cancels. The commit of the first event drops the copy of B.
#[tokio::test(start_paused = true)]
async fn a_condition_that_held_only_after_another_members_write_is_tested_again() {
    let bank = Bank::with(&[('A', json!(0))]);
    bank.memory.put_value("accounts", json!({"id": "B", "state": "new"}));
    let handler = async |event: Message<String>| {
        let next = Table::new("accounts", ["id"]).folding().item('B').set("state", event.as_str());
        Ok::<_, HandlerError>(match event.as_str() {
            "open" => Effects::new().apply(next.if_eq("state", "new")),
            "paid" => debit('A', 1).apply(next),
            _ => debit('A', 1).apply_or(next.if_eq("state", "paid"), Rerun),
        })
    };
    assert_eq!(bank.verdicts(bank.consumer().on_type("Step", handler), batch(["closed"])).await, ["transient"]);
    let verdicts = bank.verdicts(bank.consumer().on_type("Step", handler), batch(["open", "paid", "closed"])).await;
    assert_eq!(verdicts, ["applied", "stale", "transient"]);
}

fn folding() -> Table {
    Table::new("accounts", ["id"]).folding()
}

/// Runs these steps and a handler that puts the account A as a map. Another process adds `email` just before that handler's read.
async fn rename_beside(steps: &[&str], read_at: u64) -> Value {
    #[derive(serde::Deserialize)]
    struct Exists {}
    let step = async |event: Message<String>, reads: Reads| {
        let debit =
            |effects: Effects, id| effects.apply_or(folding().item(id).subtract("cents", 1).leaving_at_least(0), Stale);
        // Two payments to A also write the item O, so they share no transaction.
        let credit = Effects::new().apply(folding().item('A').add("cents", 1)).apply(account('O').set("seen", true));
        if event.contains("slow") {
            reads.get_item::<Exists>(&folding(), 'C').await?;
        }
        if event.contains("read") {
            reads.get_item::<Exists>(&folding(), 'A').await?;
        } else if *event != "debit" {
            sleep(Duration::from_millis(5)).await;
        }
        Ok::<_, HandlerError>(match event.as_str() {
            "debit" => debit(Effects::new(), 'A'),
            "transfer" | "slow read and transfer" => debit(credit, 'B'),
            _ => credit,
        })
    };
    let rename = async |_: Message<()>, reads: Reads| {
        // Only a handler that awaits nothing but its `Reads` can run on a copy, so this slow read is its pause.
        reads.get_item::<Exists>(&folding(), 'D').await?;
        let mut account: Value = reads.get_item(&folding().unchecked(), 'A').await?.unwrap();
        account["name"] = json!("new");
        Ok::<_, HandlerError>(Effects::new().apply(folding().put(account)))
    };
    let bank = Bank::with(&[('A', json!(0)), ('B', json!(0))]).slow();
    let memory = bank.memory.clone();
    for step in steps.iter().filter(|step| step.contains("read")) {
        if step.contains("slow") {
            bank.store.before(Operation::Get, move || sleep(Duration::from_millis(read_at + 1)));
        }
        bank.store.on(Operation::Get, Fault::Pass);
    }
    bank.store.before(Operation::Get, async move || {
        sleep(Duration::from_millis(read_at)).await;
        memory.put_value("accounts", json!({"id": "A", "cents": 0, "name": "old", "email": "ann@example.test"}));
    });
    bank.memory.put_value("accounts", json!({"id": "A", "cents": 0, "name": "old"}));

    let events = batch(steps).record("9", &body(9, "Rename", ()));
    bank.verdicts(bank.consumer().on_type("Step", step).on_type("Rename", rename), events).await;
    bank.memory.value("accounts", 'A').unwrap()
}

#[tokio::test(start_paused = true)]
async fn the_put_of_a_map_keeps_an_attribute_that_its_handler_has_read_and_an_older_copy_lacks() {
    let expected = json!({"id": "A", "cents": 1, "name": "new", "email": "ann@example.test"});
    // At 15 ms, the debit returns the empty account A. At 30 ms, the transfer fails for its payer, so that copy stays.
    assert_eq!(rename_beside(&["debit", "transfer", "credit"], 20).await, expected);
    // The credit reads its copy at once, and waits for the debit until 15 ms.
    assert_eq!(rename_beside(&["debit", "read and credit"], 10).await, expected);
    // The handler first runs on the newer copy of a transfer, which fails at 30 ms.
    assert_eq!(rename_beside(&["debit", "slow read and transfer", "read and credit"], 10).await, expected);
}

#[tokio::test(start_paused = true)]
async fn a_floor_drops_no_event_that_another_condition_would_quarantine() {
    let pay = async |_: Message<u8>| {
        let order = account('O').set("status", "paid").if_none("status");
        Ok::<_, HandlerError>(debit('A', 5).apply_or(order, OnConditionFailed::Permanent("it is paid".into())))
    };
    let bank = Bank::with(&[('A', json!(5))]);
    let verdicts = bank.verdicts(bank.consumer().on_type("Step", pay), batch([0; 3])).await;
    assert_eq!((verdicts, bank.cents('A')), (vec!["applied", "permanent", "permanent"], 0));
}
