//! A redo has the result of the first order, or waits.

use std::time::Duration;

use oncebox::dynamodb::CancelCode;
use oncebox::inbox::Retention;
use oncebox::operations::restore::Wait;
use oncebox_testing::{Fault, Operation, SqsBatch, item, text};
use oncebox_tests::Behaviour;
use serde_json::json;

use super::shop::{DAY, Shop, dated, event, wait};
use super::{accept, waiting};

#[tokio::test(start_paused = true)]
async fn a_copy_that_overtakes_the_creation_of_its_item_keeps_its_write() {
    for has_receipts in [true, false] {
        for (kind, data) in [("Credit", json!({})), ("Credit", json!({"reads": true})), ("CreditOnce", json!({}))] {
            let mut shop = Shop::new();
            if kind == "CreditOnce" {
                shop.set("account", -1);
            }
            let backup = shop.backup().await;
            shop.send("Open", "open").await;
            assert_eq!(shop.send_body(event(kind, "credit", data)).await, "applied");
            if !has_receipts {
                shop.change_rows(|row| drop(row.remove("oncebox_receipt")));
            }
            shop.restore(&backup).await;
            assert_eq!(shop.deliver(&shop.kept[1], 1).await, "transient", "{kind} {has_receipts}");
            assert_eq!((shop.redo().await, shop.n("account")), (vec![], 1), "{kind} {has_receipts}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn an_event_that_would_now_write_nothing_waits_unless_its_row_has_no_receipt() {
    for has_receipts in [true, false] {
        let mut shop = Shop::new();
        let backup = shop.backup().await;
        shop.set("account", 0);
        shop.send_body(event("Credit", "credit", json!({"reads": true}))).await;
        if !has_receipts {
            shop.change_rows(|row| drop(row.remove("oncebox_receipt")));
        }
        shop.restore(&backup).await;
        assert_eq!(shop.forecast().await, waiting([("credit", has_receipts.then_some(Wait::Differs))]));
        assert_eq!(shop.redo().await.len(), usize::from(has_receipts));
        assert_eq!((shop.decide("credit", accept()).await, shop.forecast().await), (vec![], vec![]));
    }
}

#[tokio::test(start_paused = true)]
async fn an_upsert_that_a_newer_one_has_overtaken_needs_nobody() {
    let mut shop = Shop::new();
    let backup = shop.backup().await;
    for id in ["1", "2"] {
        shop.send_body(event("Project", id, json!({"item": "view"}))).await;
    }
    shop.restore(&backup).await;
    assert_eq!(shop.deliver(&shop.kept[1], 1).await, "applied");
    assert_eq!((shop.redo().await, shop.forecast().await), (vec![], vec![]));
}

#[tokio::test(start_paused = true)]
async fn an_event_that_commits_after_a_refusal_is_redone_after_those_that_have_passed_it() {
    for fault in
        [Fault::cancelled([CancelCode::None, CancelCode::TransactionConflict, CancelCode::None]), Fault::Throttled]
    {
        let mut shop = Shop::new();
        let backup = shop.backup().await;
        shop.kept = ["1", "2"].map(|id| event("Set", id, json!({}))).into();
        // Another process commits while the first attempt is on its way.
        let (other, deadline) = (shop.consumer(), shop.deadline());
        let batch = SqsBatch::standard("shop").record("m-2", &shop.kept[1]).to_json();
        shop.store.before(Operation::Transact, async move || {
            wait(Duration::from_millis(5)).await;
            other.process(&batch, deadline).await.unwrap();
        });
        shop.store.on(Operation::Transact, fault.clone());
        assert_eq!((shop.deliver(&shop.kept[0], 1).await, shop.n("last")), ("applied", 1));
        shop.restore(&backup).await;
        assert_eq!((shop.redo().await, shop.n("last")), (vec![], 1), "{fault:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn the_events_of_a_batch_are_redone_in_the_order_of_their_turns() {
    let mut shop = Shop::new();
    let backup = shop.backup().await;
    // While the first commits, the handlers of the others end in reverse.
    let delays = [("1", 0), ("2", 30), ("3", 20), ("4", 10)];
    shop.kept = delays.map(|(id, delay)| event("Set", id, json!({"delay": delay}))).into();
    let batch =
        shop.kept.iter().zip(delays).fold(SqsBatch::standard("shop"), |all, (body, (id, _))| all.record(id, body));
    shop.store.before(Operation::Transact, || wait(Duration::from_millis(50)));
    shop.consumer().process(&batch.to_json(), shop.deadline()).await.unwrap();
    assert_eq!(shop.n("last"), 4);
    shop.restore(&backup).await;
    assert_eq!(shop.forecast().await, waiting(delays.map(|(id, _)| (id, None))));
    assert_eq!((shop.redo().await, shop.n("last")), (vec![], 4));
}

#[tokio::test(start_paused = true)]
async fn an_outage_during_the_redo_does_not_change_the_order() {
    for failures in [1, 2, 3, 10] {
        let mut shop = Shop::new();
        let backup = shop.backup().await;
        shop.send_body(event("Set", "1", json!({"call": true}))).await;
        shop.send("Set", "2").await;
        shop.restore(&backup).await;
        shop.provider.behave((0..failures).map(|_| Behaviour::Refuse { status: 503, retry_after: None }));
        for _ in 0..failures {
            shop.redo().await;
        }
        assert_eq!((shop.redo().await, shop.n("last")), (vec![], 2), "{failures}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_failed_read_of_the_handler_does_not_change_the_order() {
    let mut shop = Shop::new();
    let backup = shop.backup().await;
    shop.send_body(event("Set", "1", json!({"lists": true}))).await;
    shop.send("Set", "2").await;
    shop.restore(&backup).await;
    shop.store.always(Operation::Query, Fault::Throttled);
    assert_eq!(shop.redo().await.len(), 2);
    shop.store.always(Operation::Query, Fault::Pass);
    assert_eq!((shop.redo().await, shop.n("last")), (vec![], 2));
}

#[tokio::test(start_paused = true)]
async fn one_failure_does_not_let_the_event_of_another_entity_pass() {
    let mut shop = Shop::new();
    let backup = shop.backup().await;
    shop.send("Open", "open").await;
    shop.send("Credit", "credit").await;
    shop.restore(&backup).await;
    shop.memory.put_item("data", item([("id", text("account"))]));
    // These are all attempts of one commit.
    for _ in 0..4 {
        shop.store.on(Operation::Transact, Fault::Throttled);
    }
    assert_eq!((shop.redo().await, shop.n("account")), (vec![], 1));
}

#[tokio::test(start_paused = true)]
async fn an_entity_that_has_counted_from_1_again_keeps_its_order() {
    let mut shop = Shop { is_fifo: true, ..Shop::new() };
    let backup = shop.backup().await;
    for (id, age) in [("5", 2), ("1", 1)] {
        shop.send_body(dated(&event("Append", id, json!({})), shop.database.now() - Duration::from_mins(age))).await;
    }
    shop.restore(&backup).await;
    assert_eq!((shop.redo().await, shop.n("digits")), (vec![], 51));
}

#[tokio::test(start_paused = true)]
async fn sequences_keep_the_order_if_the_clocks_of_producers_and_consumers_differ() {
    let mut shop = Shop { is_fifo: true, ..Shop::new() };
    let backup = shop.backup().await;
    for (id, age) in [("1", 0), ("2", 1), ("3", 2)] {
        let time = shop.database.now() - Duration::from_secs(age);
        shop.send_body(dated(&event("Append", id, json!({})), time)).await;
    }
    shop.shift_receipt("1", 3);
    shop.restore(&backup).await;
    assert_eq!((shop.redo().await, shop.n("digits")), (vec![], 123));
}

#[tokio::test(start_paused = true)]
async fn an_event_that_has_left_the_inbox_window_since_its_commit_is_redone() {
    let mut shop = Shop::new();
    let backup = shop.backup().await;
    let time = shop.database.now() - (u32::from(Retention::default().inbox - 2) * DAY);
    assert_eq!(shop.send_body(dated(&event("Book", "late", json!({})), time)).await, "applied");
    wait(3 * DAY).await;
    shop.restore(&backup).await;
    assert_eq!((shop.redo().await, shop.n("booked")), (vec![], 1));
}
