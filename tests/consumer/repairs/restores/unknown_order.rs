//! Events without an inbox row, such as a sale that needs the credit before it.

use std::time::Duration;

use oncebox::operations::restore::Doubt;
use serde_json::json;

use super::counter::{body, redo, reorder, sell, send, shop, step};
use super::shop::{Backup, Shop, dated, event, wait};
use super::slow_races::redo_with_failures;

pub(super) async fn shop_without_rows() -> (Shop, Backup) {
    let (mut shop, backup) = shop().await;
    shop.configure = |builder| {
        builder.remember_in_items_only().on_type("Step", step).on_type("sell", sell).on_type("reorder", reorder)
    };
    (shop, backup)
}

/// Sends a sale that has waited in its queue for so many seconds.
async fn send_sale(shop: &mut Shop, age: u64) -> &'static str {
    shop.send_body(dated(&body(shop.kept.len(), "sell"), shop.database.now() - Duration::from_secs(age))).await
}

#[tokio::test(start_paused = true)]
async fn a_sale_that_has_waited_in_its_queue_is_named() {
    let (mut shop, backup) = shop_without_rows().await;
    send(&mut shop, &["add 5"]).await;
    assert_eq!(send_sale(&mut shop, 30).await, "applied");
    shop.restore(&backup).await;
    assert_eq!(redo(&shop).await, [(1, Doubt::UnknownOrder)]);
}

#[tokio::test(start_paused = true)]
async fn a_sale_does_not_pass_a_credit_that_fails() {
    for failures in [3, 4, 30] {
        let (mut shop, backup) = shop_without_rows().await;
        send(&mut shop, &["add 5"]).await;
        assert_eq!(send_sale(&mut shop, 0).await, "applied");
        shop.restore(&backup).await;
        redo_with_failures(&shop, "0", failures).await;
        redo(&shop).await;
        assert_eq!(shop.n("stock"), 3, "{failures}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_sale_is_named_if_a_clock_can_have_put_a_credit_before_it() {
    let (mut shop, backup) = shop_without_rows().await;
    assert_eq!(send_sale(&mut shop, 0).await, "stale");
    send(&mut shop, &["add 5"]).await;
    shop.shift_receipt("1", -3);
    shop.restore(&backup).await;
    assert_eq!(redo(&shop).await, [(0, Doubt::UnknownOrder)]);
}

#[tokio::test(start_paused = true)]
async fn a_later_command_names_a_sale_that_was_redone_before() {
    for is_from_queue in [false, true] {
        let (mut shop, backup) = shop_without_rows().await;
        send(&mut shop, &["add 5"]).await;
        assert_eq!(send_sale(&mut shop, 30).await, "applied");
        shop.restore(&backup).await;
        if is_from_queue {
            assert_eq!(shop.deliver(&shop.kept[1], 1).await, "stale");
        } else {
            assert_eq!(redo_with_failures(&shop, "0", 30).await, 1);
        }
        for _ in 0..2 {
            assert_eq!(redo(&shop).await, [(1, Doubt::UnknownOrder)]);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn no_command_names_the_only_lost_write_of_an_item() {
    let (mut shop, _) = shop_without_rows().await;
    assert_eq!(send_sale(&mut shop, 0).await, "stale");
    send(&mut shop, &["set 15"]).await;
    let backup = shop.backup().await;
    assert_eq!(send_sale(&mut shop, 0).await, "applied");
    shop.restore(&backup).await;
    for _ in 0..2 {
        assert_eq!((redo(&shop).await, shop.n("stock")), (vec![], 3));
    }
}

#[tokio::test(start_paused = true)]
async fn a_sale_from_the_queue_is_named_if_it_has_passed_a_credit() {
    let (mut shop, backup) = shop_without_rows().await;
    send(&mut shop, &["add 5"]).await;
    wait(Duration::from_secs(30)).await;
    assert_eq!(send_sale(&mut shop, 0).await, "applied");
    shop.restore(&backup).await;
    assert_eq!(shop.deliver(&shop.kept[1], 1).await, "stale");
    for _ in 0..2 {
        assert_eq!(redo(&shop).await, [(1, Doubt::UnknownOrder)]);
    }
}

#[tokio::test(start_paused = true)]
async fn upserts_are_named_only_beside_another_kind_of_write() {
    for steps in [&[][..], &["add 5"], &["set 5"]] {
        let (mut shop, backup) = shop_without_rows().await;
        send(&mut shop, steps).await;
        for id in ["1", "2"] {
            let upsert = dated(&event("Project", id, json!({"item": "stock"})), shop.database.now());
            assert_eq!(shop.send_body(upsert).await, "applied");
        }
        shop.restore(&backup).await;
        for _ in 0..2 {
            assert_eq!(redo(&shop).await.len(), steps.len(), "{steps:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn an_insert_is_named_if_it_has_needed_a_lost_delete() {
    let (mut shop, backup) = shop_without_rows().await;
    send(&mut shop, &["close"]).await;
    let insert = dated(&event("Project", "stock", json!({"insert": true})), shop.database.now());
    assert_eq!(shop.send_body(insert).await, "applied");
    shop.restore(&backup).await;
    let mut restore = shop.find().await;
    assert!(restore.redo(&shop, |_| None).await.unwrap().is_empty());
    assert_eq!(Vec::from_iter(restore.doubts().iter().map(|(event, _)| &event.answer.id)), ["stock"]);
}

#[tokio::test(start_paused = true)]
async fn a_sale_passes_the_handler_that_fails_without_it() {
    for step in ["refill 5", "reorder"] {
        let (mut shop, _) = shop_without_rows().await;
        shop.set("stock", 12);
        let backup = shop.backup().await;
        assert_eq!(send_sale(&mut shop, 0).await, "applied");
        send(&mut shop, &[step]).await;
        shop.shift_receipt("1", -3);
        shop.restore(&backup).await;
        redo(&shop).await;
        assert_eq!(shop.n("stock"), 5, "{step}");
    }
}

#[tokio::test(start_paused = true)]
async fn no_command_names_an_addition_beside_one_with_a_row() {
    let (mut shop, backup) = shop_without_rows().await;
    send(&mut shop, &["debit 2"]).await;
    assert_eq!(shop.send_body(dated(&event("Change", "1", json!({})), shop.database.now())).await, "applied");
    shop.restore(&backup).await;
    for _ in 0..2 {
        assert_eq!(redo(&shop).await, []);
    }
}

#[tokio::test(start_paused = true)]
async fn every_command_names_an_event_that_was_in_its_queue_at_the_backup() {
    let events = [body(1, "sell"), event("Change", "1", json!({})), event("Project", "1", json!({"item": "stock"}))];
    for (old, is_from_queue) in events.iter().flat_map(|old| [(old, false), (old, true)]) {
        let (mut shop, backup) = shop_without_rows().await;
        send(&mut shop, &["set 15"]).await;
        assert_eq!(shop.send_body(dated(old, shop.database.now() - Duration::from_hours(3))).await, "applied");
        shop.restore(&backup).await;
        if is_from_queue {
            shop.deliver(&shop.kept[1], 1).await;
        }
        for _ in 0..2 {
            assert_eq!(redo(&shop).await, [(1, Doubt::UnknownOrder)], "{old}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn every_command_names_an_event_from_the_instant_of_the_backup() {
    let (mut shop, backup) = shop_without_rows().await;
    send(&mut shop, &["set 15"]).await;
    assert_eq!(shop.send_body(dated(&body(1, "sell"), backup.0)).await, "applied");
    shop.restore(&backup).await;
    for _ in 0..2 {
        assert_eq!(redo(&shop).await, [(1, Doubt::UnknownOrder)]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_second_restore_does_not_name_the_old_events_of_the_first() {
    let (mut shop, backup) = shop_without_rows().await;
    for _ in 0..2 {
        send_sale(&mut shop, 3600).await;
    }
    shop.restore(&backup).await;
    for _ in 0..2 {
        assert_eq!(redo(&shop).await, [(1, Doubt::UnknownOrder)]);
    }
    let backup = shop.backup().await;
    shop.restore(&backup).await;
    assert_eq!(redo(&shop).await, []);
}

#[tokio::test(start_paused = true)]
async fn an_insert_is_named_if_another_write_can_have_refused_it() {
    let (mut shop, backup) = shop_without_rows().await;
    send(&mut shop, &["copy"]).await;
    let insert = event("Project", "0", json!({"insert": true})).replace("/test", "/other");
    assert_ne!(shop.send_body(dated(&insert, shop.database.now() - Duration::from_secs(20))).await, "applied");
    shop.restore(&backup).await;
    assert_eq!(redo(&shop).await, [(0, Doubt::UnknownOrder)]);
}

#[tokio::test(start_paused = true)]
async fn an_old_upsert_is_named_only_if_the_backup_has_lacked_it() {
    for is_lost in [false, true] {
        let (mut shop, first) = shop_without_rows().await;
        for id in ["1", "2"] {
            let upsert = event("Project", id, json!({"item": "stock"}));
            shop.send_body(dated(&upsert, shop.database.now() - Duration::from_hours(3))).await;
        }
        let second = shop.backup().await;
        shop.send_body(body(3, "add 5")).await;
        shop.restore(if is_lost { &first } else { &second }).await;
        for _ in 0..2 {
            assert_eq!(redo(&shop).await.len(), usize::from(is_lost));
        }
    }
}

#[tokio::test(start_paused = true)]
async fn an_item_is_not_named_if_its_fifo_queue_has_had_the_insert_first() {
    for is_fifo in [false, true] {
        let (mut shop, backup) = shop_without_rows().await;
        shop.is_fifo = is_fifo;
        for (id, data) in [("1", json!({"insert": true})), ("2", json!({"item": "1"})), ("3", json!({"item": "1"}))] {
            assert_eq!(shop.send_body(dated(&event("Project", id, data), shop.database.now())).await, "applied");
        }
        shop.restore(&backup).await;
        assert_eq!(redo(&shop).await, Vec::from_iter((!is_fifo).then_some((3, Doubt::UnknownOrder))));
    }
}

#[tokio::test(start_paused = true)]
async fn a_stale_upsert_is_named_if_the_newer_one_lacks_its_attribute() {
    for (has_rows, attribute) in [(false, "n"), (false, "other"), (true, "n"), (true, "other")] {
        let (mut shop, backup) = if has_rows { shop().await } else { shop_without_rows().await };
        for (id, attribute) in [("1", "n"), ("2", attribute)] {
            let upsert = event("Project", id, json!({"item": "stock", "attribute": attribute}));
            shop.send_body(dated(&upsert, shop.database.now())).await;
        }
        shop.restore(&backup).await;
        assert_eq!(shop.deliver(&shop.kept[1], 1).await, "applied");
        wait(Duration::from_secs(1)).await;
        for _ in 0..2 {
            assert_eq!(redo(&shop).await.is_empty(), shop.n("stock") == 1, "{has_rows} {attribute}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn an_insert_is_named_if_only_its_time_puts_it_first_in_a_fifo_queue() {
    let (mut shop, backup) = shop_without_rows().await;
    shop.is_fifo = true;
    for (id, data, age) in [("1", json!({"item": "2"}), 0), ("2", json!({"insert": true}), 20)] {
        shop.send_body(dated(&event("Project", id, data), shop.database.now() - Duration::from_secs(age))).await;
    }
    shop.restore(&backup).await;
    assert_eq!(redo(&shop).await, [(1, Doubt::UnknownOrder)]);
}

#[tokio::test(start_paused = true)]
async fn an_upsert_that_was_in_its_queue_at_the_backup_is_named_if_a_copy_makes_it_stale() {
    for (is_fifo, attribute) in [(false, "n"), (false, "other"), (true, "n"), (true, "other")] {
        let (mut shop, backup) = shop_without_rows().await;
        shop.is_fifo = is_fifo;
        for (id, attribute, hours) in [("1", "n", 3), ("2", attribute, 0)] {
            let upsert = event("Project", id, json!({"item": "stock", "attribute": attribute}));
            shop.send_body(dated(&upsert, shop.database.now() - Duration::from_hours(hours))).await;
        }
        shop.restore(&backup).await;
        assert_eq!(shop.deliver(&shop.kept[1], 1).await, "applied");
        let expected = if attribute == "n" { (vec![], 1) } else { (vec![(2, Doubt::UnknownOrder)], 10) };
        for _ in 0..2 {
            assert_eq!((redo(&shop).await, shop.n("stock")), expected, "{is_fifo} {attribute}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn an_old_upsert_is_named_if_the_command_has_redone_a_newer_one_first() {
    let (mut shop, backup) = shop_without_rows().await;
    for (id, attribute, hours) in [("1", "n", 3), ("2", "other", 0)] {
        let upsert = event("Project", id, json!({"item": "stock", "attribute": attribute}));
        shop.send_body(dated(&upsert, shop.database.now() - Duration::from_hours(hours))).await;
    }
    shop.restore(&backup).await;
    let old = shop.kept.remove(0);
    redo(&shop).await;
    shop.kept.push(old);
    assert_eq!((redo(&shop).await, shop.n("stock")), (vec![(2, Doubt::UnknownOrder)], 10));
}

#[tokio::test(start_paused = true)]
async fn a_new_event_is_named_only_if_its_item_has_lost_a_write() {
    for steps in [&[][..], &["add 5"]] {
        let (mut shop, backup) = shop_without_rows().await;
        send(&mut shop, steps).await;
        shop.restore(&backup).await;
        wait(Duration::from_secs(1)).await;
        assert_eq!(send_sale(&mut shop, 0).await, "stale");
        send(&mut shop, &["add 1"]).await;
        for _ in 0..2 {
            assert_eq!(redo(&shop).await, Vec::from_iter(steps.iter().map(|_| (1, Doubt::UnknownOrder))));
        }
    }
}
