//! A check is no write, so a restore ends as it does without it.

use oncebox::consumer::HandlerError;
use oncebox::dynamodb::Table;
use oncebox::effect::{Effects, Reads};
use oncebox::event::Message;
use oncebox::operations::restore::{Spans, Wait};
use oncebox_testing::text;
use serde::Deserialize;
use serde_json::{Value, json};

use super::counter::redo;
use super::shop::{Backup, Shop, TIMEOUT};
use super::waiting;

#[derive(Deserialize)]
struct Gate {
    n: i64,
}

fn data() -> Table {
    Table::new("data", ["id"])
}

async fn open(_: Message<Value>) -> Result<Effects, HandlerError> {
    Ok(Effects::new().apply(data().item("gate").set("n", 1).or_create()))
}

/// Books if the gate is open.
async fn book(reads: &Reads, gates: &Table) -> Result<Effects, HandlerError> {
    let gate: Option<Gate> = reads.get_item(gates, "gate").await?;
    let is_open = gate.is_some_and(|gate| gate.n > 0);
    Ok(if is_open { Effects::new().apply(data().item("booked").add("n", 1).or_create()) } else { Effects::new() })
}

async fn book_without_check(_: Message<Value>, reads: Reads) -> Result<Effects, HandlerError> {
    book(&reads, &data().unchecked()).await
}

async fn book_with_check(_: Message<Value>, reads: Reads) -> Result<Effects, HandlerError> {
    Ok(book(&reads, &data().unchecked()).await?.apply(data().item("gate")))
}

async fn book_by_checked_table(_: Message<Value>, reads: Reads) -> Result<Effects, HandlerError> {
    book(&reads, &data()).await
}

#[derive(Debug, Clone, Copy)]
enum Check {
    None,
    ByHand,
    ByTable,
}

const CHECKS: [Check; 3] = [Check::None, Check::ByHand, Check::ByTable];

fn deploy(shop: &mut Shop, check: Check) {
    shop.configure = match check {
        Check::None => |builder| builder.on_type("Gate", open).on_type("Ask", book_without_check),
        Check::ByHand => |builder| builder.on_type("Gate", open).on_type("Ask", book_with_check),
        Check::ByTable => |builder| builder.on_type("Gate", open).on_type("Ask", book_by_checked_table),
    };
}

async fn shop(check: Check) -> (Shop, Backup) {
    let mut shop = Shop::new();
    deploy(&mut shop, check);
    shop.set("gate", 0);
    let backup = shop.backup().await;
    (shop, backup)
}

fn receipt(shop: &Shop, id: &str) -> Value {
    shop.memory.item("inbox", [&*format!("shop#/test#{id}")]).unwrap()["oncebox_receipt"]
        .as_s()
        .unwrap()
        .parse()
        .unwrap()
}

/// Gives an event the receipt that version 0.1.15 stores if the handler has only checked the closed gate.
fn store_old_receipt(shop: &Shop, id: &str, redone: Option<Value>) {
    let mut old = receipt(shop, id);
    old.as_object_mut().unwrap().retain(|name, _| name != "no_writes");
    (old["wrote"], old["saw"]) = (json!(0), json!(3_797_720_492_u32));
    redone.into_iter().for_each(|redone| old["redone"] = redone);
    shop.change_rows(|row| {
        if row["pk"] == text(format!("shop#/test#{id}")) {
            row.insert("oncebox_receipt".to_owned(), text(old.to_string()));
        }
    });
}

#[tokio::test(start_paused = true)]
async fn a_copy_that_overtakes_the_gate_waits_for_it() {
    for check in CHECKS {
        let (mut shop, backup) = shop(check).await;
        shop.send("Gate", "open").await;
        shop.send("Ask", "booked").await;
        for _ in 0..2 {
            shop.restore(&backup).await;
            assert_eq!(shop.deliver(&shop.kept[1], 1).await, "transient", "{check:?}");
            assert_eq!((shop.redo().await, shop.n("booked")), (vec![], 1), "{check:?}");
            assert_eq!(shop.deliver(&shop.kept[1], 2).await, "duplicate");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn an_event_that_has_declined_is_not_redone() {
    for (check, is_old) in CHECKS.map(|check| (check, false)).into_iter().chain([(Check::ByHand, true)]) {
        let (mut shop, backup) = shop(check).await;
        shop.send("Ask", "declined").await;
        shop.send("Gate", "open").await;
        if is_old {
            store_old_receipt(&shop, "declined", None);
        }
        for _ in 0..2 {
            shop.restore(&backup).await;
            assert_eq!(shop.forecast().await, waiting([("open", None)]), "{check:?}");
            assert_eq!(shop.redo().await, []);
            assert_eq!((shop.deliver(&shop.kept[0], 1).await, shop.n("booked")), ("duplicate", 0), "{check:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn an_old_receipt_of_a_check_is_no_lost_event_without_a_message() {
    let (mut shop, backup) = shop(Check::ByHand).await;
    shop.send("Ask", "declined").await;
    store_old_receipt(&shop, "declined", None);
    shop.kept.clear();
    shop.restore(&backup).await;
    let spans: Spans = format!("{}/{}", shop.spans[0].0, shop.spans[0].1).parse().unwrap();
    let missing = shop.find().await.without_message(&shop.database, &shop.inbox, "shop", (&spans, TIMEOUT)).await;
    assert_eq!(missing.unwrap().len(), 0);
}

#[tokio::test(start_paused = true)]
async fn a_write_beside_a_check_keeps_its_checksums() {
    let (mut shop, _) = shop(Check::ByHand).await;
    shop.send("Gate", "open").await;
    shop.send("Ask", "booked").await;
    let receipt = receipt(&shop, "booked");
    assert_eq!([&receipt["wrote"], &receipt["saw"]], [3_226_755_739_u32, 113_857_326], "as in version 0.1.15");
}

#[tokio::test(start_paused = true)]
async fn an_old_redo_that_has_booked_is_redone_again() {
    let (mut shop, backup) = shop(Check::ByHand).await;
    shop.send("Ask", "late").await;
    store_old_receipt(&shop, "late", Some(json!({"difference": "writes"})));
    for _ in 0..2 {
        shop.restore(&backup).await;
        assert_eq!(shop.redo().await, waiting([("late", Some(Wait::Differs))]));
        shop.set("gate", 1);
        assert_eq!((shop.redo().await, shop.n("booked")), (vec![], 1));
    }
}

#[tokio::test(start_paused = true)]
async fn an_old_redo_that_has_only_checked_needs_no_operator() {
    let (mut shop, backup) = shop(Check::ByHand).await;
    shop.send("Ask", "declined").await;
    store_old_receipt(&shop, "declined", Some(json!({})));
    for is_from_queue in [false, true, false] {
        shop.restore(&backup).await;
        if is_from_queue {
            assert_eq!(shop.deliver(&shop.kept[0], 1).await, "applied");
        }
        assert_eq!((redo(&shop).await, shop.n("booked")), (vec![], 0));
        assert_eq!(receipt(&shop, "declined")["redone"], json!({}));
    }
}

#[tokio::test(start_paused = true)]
async fn a_restore_can_cross_the_deployment_that_turns_checked_on_or_off() {
    let mut results = Vec::new();
    for [before, after] in [Check::None, Check::ByTable].map(|one| [[one, Check::None], [one, Check::ByTable]]).concat()
    {
        let (mut shop, backup) = shop(before).await;
        // A check by hand would make the receipt cover this attribute too.
        shop.memory.put_value("data", json!({"id": "gate", "n": 0, "note": "unread"}));
        for (kind, id) in [("Ask", "declined"), ("Gate", "open"), ("Ask", "booked")] {
            shop.send(kind, id).await;
        }
        let first = shop.memory.items("inbox");
        shop.restore(&backup).await;
        deploy(&mut shop, after);
        assert_eq!((redo(&shop).await, shop.n("booked")), (vec![], 1), "{before:?} {after:?}");
        results.push((first, shop.memory.items("inbox")));
    }
    assert!(results.iter().all(|rows| *rows == results[0]), "{results:#?}");
}
