//! When a reader may write an item after a rival has passed it.

use std::time::Duration;

use oncebox::operations::restore::Wait;
use oncebox_testing::text;

use super::counter::{race, restore_same, shop};
use super::shop::wait;
use super::{accept, waiting};

#[tokio::test(start_paused = true)]
async fn a_step_that_was_passed_does_not_undo_the_status_of_the_next() {
    let histories: [&[_]; _] = [
        &[(1, "add 5", 20), (0, "settle", 0), (0, "send", 0)],
        &[(1, "add 5", 20), (0, "collect 1", 0), (0, "send", 0)],
        &[(1, "settle", 40), (0, "send", 40), (0, "raise 3", 30), (1, "take 1", 20), (1, "raise 5", 40)],
    ];
    for steps in histories {
        let (mut shop, backup) = shop().await;
        race(&mut shop, steps).await;
        shop.restore(&backup).await;
        assert_ne!(shop.redo().await, [], "{steps:?}");
        assert_eq!(shop.memory.item("data", ["stock"]).unwrap()["status"], text("shipped"), "{steps:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_step_that_was_passed_does_not_set_an_item_that_it_has_not_read() {
    let (mut shop, backup) = shop().await;
    // The last step finds the stock of the backup, so it seems to be the first.
    race(&mut shop, &[(1, "set 11", 3000), (0, "book 1", 0), (0, "book 2", 1000)]).await;
    shop.restore(&backup).await;
    assert_eq!((shop.redo().await, shop.n("order")), (waiting([("1", Some(Wait::Differs))]), 2));
}

#[tokio::test(start_paused = true)]
async fn an_addition_does_not_follow_a_later_assignment_whose_handler_has_read_other_values() {
    let (mut shop, backup) = shop().await;
    race(&mut shop, &[(0, "add 10", 0), (0, "mark 1", 0)]).await;
    shop.restore(&backup).await;
    assert_eq!(shop.deliver(&shop.kept[1], 1).await, "applied");
    assert_eq!((shop.redo().await, shop.n("stock")), (waiting([("0", Some(Wait::Differs))]), 1));
}

#[tokio::test(start_paused = true)]
async fn a_reader_that_stores_its_value_waits_for_its_first_place() {
    let (mut shop, backup) = shop().await;
    race(&mut shop, &[(0, "add 12", 30), (0, "number", 0), (0, "spend 3", 40)]).await;
    assert_eq!(restore_same(&mut shop, &backup).await, []);
}

#[tokio::test(start_paused = true)]
async fn an_assignment_does_not_pass_a_reader_that_needs_nothing_from_it() {
    let (mut shop, backup) = shop().await;
    race(&mut shop, &[(0, "add 11", 40), (0, "invoice", 20), (1, "pack", 30)]).await;
    restore_same(&mut shop, &backup).await;
}

#[tokio::test(start_paused = true)]
async fn no_race_explains_other_data_after_the_same_reads() {
    let (mut shop, backup) = shop().await;
    race(&mut shop, &[(0, "add 1", 0), (1, "add 2", 0), (2, "raffle 1", 0)]).await;
    shop.restore(&backup).await;
    assert_eq!((shop.redo().await, shop.n("stock")), (waiting([("2", Some(Wait::Differs))]), 13));
}

#[tokio::test(start_paused = true)]
async fn swapped_steps_that_undo_nothing_are_not_overtaken() {
    let histories: [&[_]; _] = [
        &[(0, "scale 5", 20), (0, "raise 1", 10)],
        &[(0, "book 2", 30), (0, "book 10", 0)],
        &[(0, "send", 20), (0, "mark 3", 40), (0, "mark 2", 40), (0, "raise 0", 20), (0, "raise 12", 10)],
        &[(1, "take 1", 40), (0, "settle", 40), (0, "take 2", 30), (1, "settle", 30)],
        &[(0, "send", 40), (0, "raise 3", 10), (1, "add 10", 40), (0, "take 10", 0)],
    ];
    for steps in histories {
        let (mut shop, backup) = shop().await;
        race(&mut shop, steps).await;
        restore_same(&mut shop, &backup).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_write_whose_condition_is_false_lets_the_rival_pass_that_it_needs() {
    let (mut shop, backup) = shop().await;
    race(&mut shop, &[(0, "raise 5", 30), (0, "reserve 12", 20), (0, "raise 15", 20), (0, "reserve 5", 20)]).await;
    restore_same(&mut shop, &backup).await;
}

#[tokio::test(start_paused = true)]
async fn accepted_events_with_random_data_keep_their_order_with_an_assignment() {
    let (mut shop, backup) = shop().await;
    race(&mut shop, &[(0, "raffle 11", 40), (0, "set 11", 40), (0, "raffle 11", 0)]).await;
    shop.restore(&backup).await;
    assert!(shop.find().await.run(&shop, |event| (event.answer.id != "1").then(accept)).await.unwrap().is_empty());
    assert_eq!(shop.n("stock"), 0);
}

/// The receipt of `invoice` is earlier than those of the three steps before it.
#[tokio::test(start_paused = true)]
async fn a_swapped_event_does_not_undo_a_later_step_of_its_aggregate() {
    let (mut shop, backup) = shop().await;
    let first = [(0, "book 8", 15), (0, "scale 2", 16), (2, "confirm 11", 17)];
    let then = [(0, "invoice 11", -9), (2, "set 5", 18), (2, "book 7", 8)];
    race(&mut shop, &[first, then].concat()).await;
    let before = shop.memory.items("data");
    shop.restore(&backup).await;

    // `confirm` waits, because `book` has written the order since.
    assert_eq!((shop.redo().await, shop.memory.items("data")), (waiting([("2", Some(Wait::Differs))]), before));
}

#[tokio::test(start_paused = true)]
async fn a_subtraction_is_not_redone_after_the_assignment_that_followed_it() {
    let (mut shop, backup) = shop().await;
    race(&mut shop, &[(1, "take 10", 0)]).await;
    wait(Duration::from_millis(400)).await;
    race(&mut shop, &[(0, "set 3", 0)]).await;
    shop.restore(&backup).await;

    // The queue delivers the assignment again before the operator's command runs.
    assert_eq!(shop.deliver(&shop.kept[1], 1).await, "applied");
    wait(Duration::from_secs(1)).await;
    shop.redo().await;
    assert_eq!(shop.n("stock"), 3);
}
