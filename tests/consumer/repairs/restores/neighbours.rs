//! Events that used one item at nearly the same time, and redos that the command names.

use std::time::Duration;

use oncebox::operations::restore::{Doubt, Wait};
use oncebox_testing::{SqsBatch, text};
use serde_json::{Value, json};

use super::counter::{body, race, redo, restore_same, sell, send, shop, step};
use super::shop::{event, wait};
use super::{done, lost, waiting};

#[tokio::test(start_paused = true)]
async fn a_reader_goes_before_the_writes_that_it_has_not_seen() {
    let histories: [&[&str]; 6] = [
        &["take 1", "add 5"],
        &["scale 2", "add 5", "add 7"],
        &["scale 2", "debit 5"],
        &["scale 2", "take 5"],
        &["bill", "set 99", "set 98"],
        &["copy", "add 5"],
    ];
    for (steps, is_fifo) in histories.into_iter().flat_map(|steps| [(steps, false), (steps, true)]) {
        let (mut shop, backup) = shop().await;
        shop.is_fifo = is_fifo;
        send(&mut shop, steps).await;
        shop.shift_receipt("0", 4);
        for _ in 0..2 {
            assert_eq!(restore_same(&mut shop, &backup).await, [], "{steps:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_slow_reader_goes_before_a_write_of_its_batch() {
    let (mut shop, backup) = shop().await;
    shop.kept = vec![body(0, "bill 20"), body(1, "set 99")];
    let batch = SqsBatch::standard("shop").record("0", &shop.kept[0]).record("1", &shop.kept[1]);
    shop.consumer().process(&batch.to_json(), shop.deadline()).await.unwrap();
    assert_eq!((restore_same(&mut shop, &backup).await, shop.n("0")), (vec![], 10));
}

#[tokio::test(start_paused = true)]
async fn a_reader_follows_the_write_that_it_has_seen_and_not_the_next() {
    let (mut shop, backup) = shop().await;
    send(&mut shop, &["set 20", "bill", "set 30"]).await;
    shop.shift_receipt("1", -2);
    assert_eq!(restore_same(&mut shop, &backup).await, []);
}

#[tokio::test(start_paused = true)]
async fn a_value_that_returns_by_chance_changes_no_result() {
    let histories: [&[&str]; 6] = [
        &["set 20", "set 20", "pick", "copy"],
        &["set 10", "take 1"],
        &["set 5", "set 10", "scale 2"],
        &["add 5", "add -5", "close"],
        &["debit 10", "add 10", "take 1"],
        &["add 5", "copy", "add -5", "take 1"],
    ];
    for steps in histories {
        let (mut shop, backup) = shop().await;
        send(&mut shop, steps).await;
        assert_eq!(restore_same(&mut shop, &backup).await, [], "{steps:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn the_same_changes_need_no_decision_however_clocks_mix_a_busy_counter() {
    let mut named = 0;
    for seed in 0..20 {
        let ((mut shop, backup), mut random) = (shop().await, fastrand::Rng::with_seed(seed));
        for id in 0..12 {
            send(&mut shop, &[&format!("{} {}", ["take", "add", "raise", "put"][random.usize(..4)], random.u8(1..9))])
                .await;
            shop.shift_receipt(&id.to_string(), random.i64(-2..=2));
        }
        named += restore_same(&mut shop, &backup).await.len();
    }
    assert!(named > 0, "no history has kept a wrong order");
}

#[tokio::test(start_paused = true)]
async fn other_reads_wait_if_no_swap_explains_them() {
    for (pause, reader) in [(60, "take 1"), (0, "take 1"), (0, "scale 2"), (0, "bill")] {
        let (mut shop, backup) = shop().await;
        send(&mut shop, &["add 5"]).await;
        shop.set("stock", 70);
        wait(Duration::from_secs(pause)).await;
        send(&mut shop, &[reader]).await;
        shop.restore(&backup).await;
        assert_eq!(shop.redo().await, waiting([("1", Some(Wait::Differs))]), "{reader}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_list_from_a_set_needs_no_decision() {
    let (mut shop, backup) = shop().await;
    send(&mut shop, &["list"]).await;
    assert_eq!(restore_same(&mut shop, &backup).await, [(0, Doubt::OtherData)]);
}

#[tokio::test(start_paused = true)]
async fn every_later_command_names_a_redo_that_has_stored_other_values() {
    let (mut shop, backup) = shop().await;
    send(&mut shop, &["copy", "draw"]).await;
    shop.set("stock", 70);
    send(&mut shop, &["copy", "insert", "add 1"]).await;
    for _ in 0..2 {
        shop.restore(&backup).await;
        assert_eq!(shop.deliver(&shop.kept[1], 1).await, "applied");
        for _ in 0..2 {
            assert_eq!(redo(&shop).await, [1, 2, 3].map(|id| (id, Doubt::OtherWrites)));
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_redo_is_named_if_a_later_event_has_written_its_item_first() {
    for (later, named) in [("set 50", vec![(0, Doubt::OtherOrder)]), ("add 50", vec![])] {
        let (mut shop, backup) = shop().await;
        send(&mut shop, &["add 1", later]).await;
        shop.restore(&backup).await;
        assert_eq!(shop.deliver(&shop.kept[1], 1).await, "applied");
        for _ in 0..2 {
            wait(Duration::from_secs(1)).await;
            assert_eq!(redo(&shop).await, named);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_stale_change_overtakes_nothing() {
    let (mut shop, backup) = shop().await;
    shop.configure = |builder| builder.on_type("Step", step).on_type("sell", sell);
    send(&mut shop, &["set 5"]).await;
    shop.restore(&backup).await;
    assert_eq!(shop.send_body(body(1, "sell").replace(r#""subject":"1""#, r#""subject":"0""#)).await, "stale");
    assert_eq!((redo(&shop).await, shop.n("stock")), (vec![], 5));
}

#[tokio::test(start_paused = true)]
async fn writes_by_hand_put_no_earlier_event_in_doubt() {
    let (mut shop, backup) = shop().await;
    send(&mut shop, &["add 1"]).await;
    shop.set("stock", 70);
    send(&mut shop, &["scale 2"]).await;
    shop.restore(&backup).await;
    wait(Duration::from_secs(1)).await;
    assert_eq!(shop.redo().await.len(), 1);
    assert_eq!((shop.decide("1", done()).await, redo(&shop).await), (vec![], vec![(1, Doubt::ByHand)]));
}

#[tokio::test(start_paused = true)]
async fn an_item_that_only_looks_the_same_hides_no_wrong_order() {
    let (mut shop, backup) = shop().await;
    send(&mut shop, &["raise 1", "set 10"]).await;
    shop.restore(&backup).await;
    assert_eq!(shop.deliver(&shop.kept[1], 1).await, "applied");
    assert_eq!(redo(&shop).await, [(0, Doubt::OtherOrder)]);
}

#[tokio::test(start_paused = true)]
async fn a_reader_passes_no_addition_to_a_set() {
    let (mut shop, _) = shop().await;
    send(&mut shop, &["tag"]).await;
    let backup = shop.backup().await;
    send(&mut shop, &["tag", "untag"]).await;
    assert_eq!(restore_same(&mut shop, &backup).await, []);
}

#[tokio::test(start_paused = true)]
async fn an_addition_is_not_overtaken_by_a_reader_that_had_come_first() {
    let (mut shop, backup) = shop().await;
    for (id, name) in [("0", "scale"), ("1", "add")] {
        shop.send_body(event("Step", id, json!({"name": name, "amount": 2}))).await;
    }
    shop.shift_receipt("0", 2);
    shop.restore(&backup).await;
    assert_eq!(shop.deliver(&shop.kept[0], 1).await, "applied");
    assert_eq!((redo(&shop).await, shop.n("stock")), (vec![], 22));
}

#[tokio::test(start_paused = true)]
async fn a_counter_that_another_writer_has_changed_waits_among_its_readers() {
    let (mut shop, backup) = shop().await;
    send(&mut shop, &["raise 1", "raise 1"]).await;
    shop.set("stock", 70);
    send(&mut shop, &["raise 1", "raise 1"]).await;
    shop.restore(&backup).await;
    assert_eq!((shop.redo().await.len(), shop.n("stock")), (2, 12));
}

#[tokio::test(start_paused = true)]
async fn lost_events_at_the_edge_find_their_order_too() {
    let (mut shop, _) = shop().await;
    let backup = shop.backup_now();
    send(&mut shop, &["bill", "set 99"]).await;
    shop.shift_receipt("0", 2);
    shop.restore(&backup).await;
    assert!(shop.find().await.run(&shop, |_| Some(lost())).await.unwrap().is_empty());
    assert_eq!((shop.n("0"), shop.n("stock")), (10, 99));
}

#[tokio::test(start_paused = true)]
async fn a_failed_debit_is_tried_right_after_the_credit_that_it_lacks() {
    let (mut shop, backup) = shop().await;
    send(&mut shop, &["add 5", "debit 15", "set 1"]).await;
    shop.shift_receipt("1", -2);
    assert_eq!(restore_same(&mut shop, &backup).await, []);
}

#[tokio::test(start_paused = true)]
async fn concurrent_readers_need_no_decision_if_their_counter_returns_to_a_value() {
    let (mut shop, backup) = shop().await;
    for (id, step) in [(1, "raise 1"), (2, "take 1"), (0, "raise 25")] {
        shop.kept.push(body(id, step));
        assert_eq!(shop.deliver(&body(id, step), 1).await, "applied");
    }
    shop.change_rows(|row| {
        let mut receipt: Value = row["oncebox_receipt"].as_s().unwrap().parse().unwrap();
        receipt["at"] = json!(shop.database.now().as_microsecond());
        row.insert("oncebox_receipt".to_owned(), text(receipt.to_string()));
    });
    assert_eq!(restore_same(&mut shop, &backup).await, [(1, Doubt::OtherWrites), (2, Doubt::OtherData)]);
}

#[tokio::test(start_paused = true)]
async fn the_write_that_a_reader_lacks_passes_the_events_behind_that_reader() {
    let (mut shop, backup) = shop().await;
    shop.is_fifo = true;
    send(&mut shop, &["add 5"]).await;
    for id in ["1", "2"] {
        shop.send_body(event("Step", id, json!({"name": "take", "amount": 1}))).await;
    }
    shop.shift_receipt("0", 3);
    assert_eq!(restore_same(&mut shop, &backup).await, []);
}

/// All steps but `scale` only read the stock, and their receipts have another order than their commits.
#[tokio::test(start_paused = true)]
async fn a_reader_passes_a_concurrent_reader_to_find_its_first_value() {
    let (mut shop, backup) = shop().await;
    race(&mut shop, &[(2, "copy 6", 7), (0, "scale 4", -6), (0, "copy 12", 20), (0, "confirm 12", -15)]).await;
    restore_same(&mut shop, &backup).await;
}
