//! What a restore must remember of an earlier one, and what it must forget.

use oncebox::operations::restore::{Doubt, Wait};

use super::counter::{redo, restore_same, send, shop};
use super::shop::Shop;
use super::{accept, done, waiting};

#[tokio::test(start_paused = true)]
async fn a_backup_with_a_replaced_commit_does_not_get_the_event_again() {
    for (redos, commit) in [3, 6].into_iter().flat_map(|redos| (0..redos).map(move |commit| (redos, commit))) {
        let mut shop = Shop::new();
        let (empty, mut backups) = (shop.backup().await, Vec::new());
        shop.send("Book", "1").await;
        for _ in 0..redos {
            backups.push(shop.backup().await);
            shop.restore(&empty).await;
            assert_eq!(shop.redo().await, []);
        }
        shop.restore(&backups[commit]).await;
        // The receipt has exact times only for the first commit and the last two.
        let expected = if (1..redos - 2).contains(&commit) { waiting([("1", Some(Wait::Edge))]) } else { vec![] };
        assert_eq!((shop.redo().await, shop.n("booked")), (expected, 1), "commit {commit}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_third_restore_to_the_tables_of_an_unfinished_first_one_redoes_what_they_lack() {
    for second in 0..4 {
        let (mut shop, mut backups) = (Shop::new(), Vec::new());
        for id in ["1", "2", "3"] {
            backups.push(shop.backup().await);
            shop.send("Book", id).await;
        }
        backups.push(shop.backup().await);
        shop.restore(&backups[1]).await;
        assert_eq!(shop.deliver(&shop.kept[1], 1).await, "applied");
        let (first_span, unfinished) = (shop.spans[0], shop.backup().await);
        shop.restore(&backups[second]).await;
        assert_eq!((shop.redo().await, shop.n("booked")), (vec![], 3), "backup {second}");

        shop.restore(&unfinished).await;
        shop.spans.insert(0, first_span);
        assert_eq!((shop.redo().await, shop.n("booked")), (vec![], 3), "backup {second}");
    }
}

#[tokio::test(start_paused = true)]
async fn an_accepted_result_is_the_one_that_the_next_restore_expects() {
    let (mut shop, backup) = shop().await;
    shop.set("stock", 70);
    send(&mut shop, &["take 1"]).await;
    shop.restore(&backup).await;
    assert_eq!((shop.decide("0", accept()).await, redo(&shop).await), (vec![], vec![]));
    assert_eq!(restore_same(&mut shop, &backup).await, []);

    shop.restore(&backup).await;
    shop.set("stock", 70);
    assert_eq!((shop.redo().await, shop.n("stock")), (waiting([("0", Some(Wait::Differs))]), 70));
}

#[tokio::test(start_paused = true)]
async fn a_result_that_nobody_has_accepted_is_named_after_the_next_restore_too() {
    let (mut shop, backup) = shop().await;
    shop.set("stock", 70);
    send(&mut shop, &["copy"]).await;
    shop.restore(&backup).await;
    assert_eq!(redo(&shop).await, [(0, Doubt::OtherWrites)]);
    assert_eq!(restore_same(&mut shop, &backup).await, [(0, Doubt::OtherWrites)]);
}

#[tokio::test(start_paused = true)]
async fn a_redo_that_the_backup_has_is_not_named_again() {
    let (mut shop, first) = shop().await;
    shop.set("stock", 70);
    send(&mut shop, &["copy"]).await;
    shop.restore(&first).await;
    assert_eq!(redo(&shop).await, [(0, Doubt::OtherWrites)]);
    let second = shop.backup().await;
    assert_eq!(restore_same(&mut shop, &second).await, []);
}

#[tokio::test(start_paused = true)]
async fn a_write_that_was_confirmed_at_the_edge_is_in_every_later_backup() {
    let mut shop = Shop::new();
    shop.send("Book", "1").await;
    shop.restore(&shop.backup_now()).await;
    let second = shop.backup().await;
    assert_eq!(shop.decide("1", done()).await, []);
    shop.restore(&second).await;
    assert_eq!((shop.redo().await, shop.n("booked")), (vec![], 1));
}

#[tokio::test(start_paused = true)]
async fn a_change_that_its_item_has_kept_is_in_every_later_backup() {
    let (mut shop, first) = shop().await;
    shop.send("Change", "1").await;
    // The item stays, as if it were in a table that is not restored.
    let stock = shop.memory.item("data", ["stock"]).unwrap();
    shop.restore(&first).await;
    shop.memory.put_item("data", stock);
    let second = shop.backup().await;
    assert_eq!(shop.redo().await, []);
    shop.restore(&second).await;
    assert_eq!((shop.redo().await, shop.n("stock")), (vec![], 11));
}
