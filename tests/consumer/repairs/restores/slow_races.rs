//! Many events on one item within milliseconds, whose receipts are mixed.

use std::cell::Cell;
use std::time::Duration;

use oncebox::operations::restore::{Answers, Consumers, Decision, Doubt, Request, Wait};
use oncebox_testing::SqsBatch;
use serde_json::json;

use super::counter::{FAILURES, body, race, redo, restore_same, send, shop};
use super::shop::{Shop, dated, event, wait};
use super::{lost, waiting};

/// Runs the command while the redo of an event fails so often, and returns how many events wait.
pub(super) async fn redo_with_failures(shop: &Shop, id: &'static str, failures: u32) -> usize {
    let restore = shop.find().await;
    FAILURES.set((id, failures));
    let left = restore.run(shop, |_| None).await.unwrap();
    FAILURES.take();
    left.len()
}

/// A command that dies when it gets the answer with this number.
struct Interrupted<'a>(&'a Shop, Cell<u32>);

impl Consumers for Interrupted<'_> {
    type Error = String;

    async fn ask(&self, consumer: &str, request: &Request) -> Answers {
        let answers = self.0.ask(consumer, request).await;
        if self.1.replace(self.1.get() - 1) == 1 { Err("interrupted".to_owned()) } else { answers }
    }
}

/// Restores a random mix of these steps without a decision. Returns whether the items are the same, and the named events.
async fn restore_mix(names: &[&str], seed: u64) -> (bool, Vec<(usize, Doubt)>) {
    let ((mut shop, backup), mut random) = (shop().await, fastrand::Rng::with_seed(seed));
    shop.is_fifo = seed % 2 == 1;
    for _ in 0..24 {
        let step = format!("{} {}", random.choice(names).unwrap(), random.u16(1..1000));
        race(&mut shop, &[(random.u8(..4), &step, random.i64(-20..=20))]).await;
    }
    let (items, sent) = (shop.memory.items("data"), shop.sent());
    shop.restore(&backup).await;
    for _ in 0..seed % 3 {
        let command = Interrupted(&shop, random.u32(1..20).into());
        assert!(shop.find().await.run(&command, |_| None).await.unwrap_or_default().is_empty(), "{names:?} {seed}");
    }
    let named = redo(&shop).await;
    assert_eq!(shop.sent(), sent);
    (shop.memory.items("data") == items, named)
}

#[tokio::test(start_paused = true)]
async fn changes_of_a_busy_counter_need_no_decision() {
    for seed in 0..6 {
        for names in [&["take", "count"][..], &["take", "raise", "add", "count"]] {
            assert!(restore_mix(names, seed).await.0, "{names:?} {seed}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_counter_that_is_also_set_is_right_or_named() {
    for seed in 0..6 {
        for names in [["take", "set"], ["raise", "set"]] {
            let (is_same, named) = restore_mix(&names, seed).await;
            assert!(is_same || !named.is_empty(), "{names:?} {seed}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn each_event_gets_its_first_number_from_a_busy_counter() {
    for seed in 0..6 {
        for names in [&["number"][..], &["number", "raise"], &["number", "invoice"]] {
            assert!(restore_mix(names, seed).await.0, "{names:?} {seed}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_reader_finds_its_price_behind_many_newer_ones() {
    for is_fifo in [false, true] {
        let (mut shop, backup) = shop().await;
        shop.is_fifo = is_fifo;
        race(&mut shop, &[(0, "quote", 100)]).await;
        for price in 20..40 {
            race(&mut shop, &[(1, &format!("set {price}"), 0)]).await;
        }
        let last_race = (!is_fifo).then_some((20, Doubt::OtherOrder));
        assert_eq!(restore_same(&mut shop, &backup).await, Vec::from_iter(last_race));
    }
}

#[tokio::test(start_paused = true)]
async fn a_reader_goes_first_although_another_of_its_aggregate_waits() {
    let (mut shop, backup) = shop().await;
    race(&mut shop, &[(0, "quote", 20), (1, "set 99", 0), (0, "quote", -20)]).await;
    assert_eq!(restore_same(&mut shop, &backup).await, []);
}

#[tokio::test(start_paused = true)]
async fn the_only_rival_of_a_reader_goes_first() {
    let (mut shop, backup) = shop().await;
    send(&mut shop, &["add 1"]).await;
    race(&mut shop, &[(1, "set 99", 20), (2, "take 1", 0)]).await;
    assert_eq!(restore_same(&mut shop, &backup).await, [(2, Doubt::OtherOrder)]);
}

#[tokio::test(start_paused = true)]
async fn long_after_a_race_only_a_reader_with_other_writes_waits() {
    for reader in ["quote", "raise 1"] {
        let (mut shop, backup) = shop().await;
        race(&mut shop, &[(0, "set 20", 20), (1, "set 30", 0)]).await;
        wait(Duration::from_hours(1)).await;
        send(&mut shop, &["take 1", reader]).await;
        shop.restore(&backup).await;
        assert_eq!(shop.redo().await, waiting([("3", Some(Wait::Differs))]));
    }
}

#[tokio::test(start_paused = true)]
async fn a_swapped_reader_brings_back_what_a_call_needs() {
    let (mut shop, backup) = shop().await;
    shop.kept = vec![body(0, "pay 8"), body(1, "pay 8")];
    let batch = SqsBatch::standard("shop").record("0", &shop.kept[0]).record("1", &shop.kept[1]);
    shop.consumer().process(&batch.to_json(), shop.deadline()).await.unwrap();
    assert_eq!(shop.n("stock"), -6);
    race(&mut shop, &[(2, "raise 7", 5)]).await;
    assert_eq!(restore_same(&mut shop, &backup).await, [(1, Doubt::OtherOrder), (2, Doubt::OtherWrites)]);
}

#[tokio::test(start_paused = true)]
async fn a_number_that_another_writer_has_taken_stops_a_race() {
    let (mut shop, backup) = shop().await;
    race(&mut shop, &[(0, "number", 9), (1, "number", 0)]).await;
    shop.set("stock", 13);
    race(&mut shop, &[(2, "number", 9), (3, "number", 0)]).await;
    shop.restore(&backup).await;
    assert_eq!((shop.redo().await.len(), shop.n("stock")), (2, 12));
}

#[tokio::test(start_paused = true)]
async fn a_reader_that_gets_its_price_late_does_not_undo_a_later_status() {
    // The second one also reads the order, so it may have lacked the later status.
    for (reader, decisions) in [("confirm", 0), ("confirm 1", 1)] {
        let (mut shop, backup) = shop().await;
        race(&mut shop, &[(0, "set 5", 2000), (1, reader, 0), (1, "ship", 1000)]).await;
        shop.restore(&backup).await;
        assert_eq!((shop.redo().await.len(), shop.n("order")), (decisions, 2), "{reader}");
    }
}

#[tokio::test(start_paused = true)]
async fn nothing_passes_a_reader_that_lacks_a_failed_write() {
    for ([reader, later], failures) in [(["confirm 1", "ship"], 3), (["raise 3", "add 7"], 3), (["number", "add 7"], 9)]
    {
        let (mut shop, backup) = shop().await;
        race(&mut shop, &[(0, "add 5", 0), (1, reader, 0), (1, later, 0)]).await;
        let items = shop.memory.items("data");
        shop.restore(&backup).await;
        redo_with_failures(&shop, "0", failures).await;
        let race = Vec::from_iter((later == "ship").then_some((2, Doubt::OtherOrder)));
        assert_eq!((redo(&shop).await, shop.memory.items("data")), (race, items), "{reader}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_write_that_had_changed_nothing_does_not_undo_a_later_one() {
    let (mut shop, backup) = shop().await;
    race(&mut shop, &[(0, "mark 10", 0), (0, "mark 20", 0)]).await;
    shop.restore(&backup).await;
    assert_eq!(redo_with_failures(&shop, "0", 20).await, 1);
    assert_eq!((shop.redo().await, shop.n("stock")), (waiting([("0", Some(Wait::Differs))]), 20));
}

#[tokio::test(start_paused = true)]
async fn an_event_is_named_if_its_sequence_moves_it_behind_another_queue() {
    let (mut shop, backup) = shop().await;
    shop.is_fifo = true;
    race(&mut shop, &[(0, "ship", 15), (0, "set 1", 0), (1, "set 2", 0)]).await;
    shop.restore(&backup).await;
    assert_eq!(redo(&shop).await, [(1, Doubt::OtherOrder)]);
}

#[tokio::test(start_paused = true)]
async fn a_reader_gives_up_the_search_for_its_first_value() {
    let (mut shop, backup) = shop().await;
    shop.set("stock", 0);
    race(&mut shop, &[(0, "quote", 0)]).await;
    race(&mut shop, &[(1, "add 1", 0); 70]).await;
    shop.restore(&backup).await;
    assert_eq!((shop.redo().await.len(), shop.n("stock")), (7, 74));
}

#[tokio::test(start_paused = true)]
async fn a_race_at_the_edge_needs_only_the_decision_that_it_is_lost() {
    let (mut shop, _) = shop().await;
    let backup = shop.backup_now();
    shop.is_fifo = true;
    race(&mut shop, &[(0, "number", 20), (1, "number", 0), (1, "number", 0)]).await;
    shop.restore(&backup).await;
    assert!(shop.find().await.run(&shop, |_| Some(lost())).await.unwrap().is_empty());
    assert_eq!(["0", "1", "2"].map(|id| shop.n(id)), [10, 11, 12]);
}

#[tokio::test(start_paused = true)]
async fn a_reader_waits_for_its_first_place_if_a_held_event_needs_that() {
    let (mut shop, backup) = shop().await;
    shop.is_fifo = true;
    race(&mut shop, &[(0, "raise 2", 40), (1, "raise 3", 50), (2, "raise 5", 0), (2, "number", 0)]).await;
    assert_eq!(restore_same(&mut shop, &backup).await, []);
}

#[tokio::test(start_paused = true)]
async fn a_race_of_other_aggregates_does_not_mix_the_steps_of_an_order() {
    let histories: [&[_]; 3] = [
        &[(0, "pay 5", 10), (1, "confirm 1", 0), (1, "pack", 5000)],
        &[(0, "take 2", -7), (0, "take 3", 16), (1, "confirm 1", 0), (1, "pack", 0)],
        &[(1, "pay 5", 20), (1, "confirm", 0), (1, "confirm", 0)],
    ];
    for steps in histories {
        let (mut shop, backup) = shop().await;
        race(&mut shop, steps).await;
        restore_same(&mut shop, &backup).await;
    }
}

#[tokio::test(start_paused = true)]
async fn swapped_assignments_are_named_if_one_has_read_the_item() {
    for [first, second] in [["mark 1", "mark 2"], ["mark 1", "set 2"], ["set 1", "mark 2"]] {
        let (mut shop, backup) = shop().await;
        race(&mut shop, &[(0, first, 20), (0, second, 0)]).await;
        shop.restore(&backup).await;
        assert_eq!(redo(&shop).await, [(0, Doubt::OtherOrder)], "{first}, {second}");
    }
}

#[tokio::test(start_paused = true)]
async fn an_accepted_event_whose_condition_is_false_is_shown_as_failed() {
    let (mut shop, backup) = shop().await;
    race(&mut shop, &[(0, "debit 5", 0), (0, "set 1", 0)]).await;
    shop.restore(&backup).await;
    assert_eq!(shop.deliver(&shop.kept[1], 1).await, "applied");
    assert_eq!(shop.decide("0", Decision { accepts: true, ..Decision::default() }).await, waiting([("0", None)]));
}

#[tokio::test(start_paused = true)]
async fn a_debit_can_lack_several_rivals() {
    let (mut shop, backup) = shop().await;
    race(&mut shop, &[(0, "set 20", 0), (0, "set 40", 0), (0, "debit 30", -20)]).await;
    assert_eq!(restore_same(&mut shop, &backup).await, [(2, Doubt::OtherOrder)]);
}

#[tokio::test(start_paused = true)]
async fn a_reader_builds_on_the_rivals_that_it_has_waited_for() {
    let (mut shop, backup) = shop().await;
    race(&mut shop, &[(0, "count 27", 17), (0, "spend 35", -6), (0, "count 13", 4)]).await;
    restore_same(&mut shop, &backup).await;
}

#[tokio::test(start_paused = true)]
async fn two_rivals_do_not_wait_for_each_other() {
    let (mut shop, backup) = shop().await;
    race(&mut shop, &[(0, "add 5", 2000), (1, "take 1", 0), (2, "take 1", 0), (3, "add 7", 1000)]).await;
    restore_same(&mut shop, &backup).await;
}

#[tokio::test(start_paused = true)]
async fn a_released_event_is_redone_before_the_next_write() {
    let (mut shop, backup) = shop().await;
    let steps = [(0, "set 19", -1), (0, "set 6", -11), (1, "raise 25", 1), (1, "raise 21", 0), (1, "set 1", 1)];
    race(&mut shop, &steps).await;
    restore_same(&mut shop, &backup).await;
}

#[tokio::test(start_paused = true)]
async fn a_reader_waits_for_the_assignment_that_it_has_seen() {
    let histories = [
        [(0, "set 6", -8), (1, "set 35", 7), (2, "raise 19", -19)],
        [(0, "set 36", 16), (1, "take 1", -16), (2, "number", -11)],
    ];
    for (steps, is_fifo) in histories.iter().flat_map(|steps| [(steps, false), (steps, true)]) {
        let (mut shop, backup) = shop().await;
        shop.is_fifo = is_fifo;
        race(&mut shop, steps).await;
        restore_same(&mut shop, &backup).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_copy_does_not_pass_a_postponed_write() {
    let (mut shop, backup) = shop().await;
    race(&mut shop, &[(0, "add 32", 5), (1, "add 6", -5), (0, "raise 36", 18), (2, "add 1", -19)]).await;
    race(&mut shop, &[(2, "raise 34", -8), (0, "raise 24", 14), (0, "copy", 17)]).await;
    restore_same(&mut shop, &backup).await;
}

#[tokio::test(start_paused = true)]
async fn a_reader_needs_no_decision_if_a_swapped_neighbour_has_taken_its_place() {
    let (mut shop, backup) = shop().await;
    race(&mut shop, &[(0, "take 1", -900), (1, "take 2", 250), (2, "take 3", -750)]).await;
    restore_same(&mut shop, &backup).await;
}

#[tokio::test(start_paused = true)]
async fn an_event_that_was_passed_by_mistake_is_shown_as_overtaken() {
    let (mut shop, backup) = shop().await;
    // The last step finds the stock of the backup, so it seems to be the first.
    race(&mut shop, &[(0, "add 1", 20), (1, "book 1", 0), (1, "book 2", 0)]).await;
    shop.restore(&backup).await;
    for _ in 0..2 {
        let left = shop.find().await.run(&shop, |_| None).await.unwrap();
        assert_eq!(Vec::from_iter(left.iter().map(|one| (&*one.answer.id, one.answer.is_overtaken))), [("1", true)]);
    }
}

#[tokio::test(start_paused = true)]
async fn the_write_that_a_step_has_lacked_does_not_let_it_undo_the_next_step() {
    for (aggregate, step) in [(0, "add 5"), (1, "add 5"), (1, "raise 5"), (1, "count 5")] {
        let (mut shop, backup) = shop().await;
        race(&mut shop, &[(aggregate, step, 20), (0, "settle", 0), (0, "send", 0)]).await;
        shop.restore(&backup).await;
        let left = shop.find().await.run(&shop, |_| None).await.unwrap();
        assert!(left.iter().all(|one| one.answer.is_overtaken || one.behind.is_some()), "{left:?}");
        assert_eq!(shop.memory.items("data")[0]["status"].as_s().unwrap(), "shipped", "{step}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_credit_passes_the_events_behind_the_debit_that_needs_it() {
    for (next, error) in [("debit 1", 20), ("take 1", 20), ("take 1", 2000)] {
        let (mut shop, backup) = shop().await;
        shop.is_fifo = true;
        race(&mut shop, &[(0, "add 20", error), (1, "debit 25", 0), (1, next, 0)]).await;
        restore_same(&mut shop, &backup).await;
    }
}

#[tokio::test(start_paused = true)]
async fn no_swap_explains_other_reads_within_a_fifo_group() {
    let (mut shop, backup) = shop().await;
    shop.is_fifo = true;
    shop.set("stock", 500);
    race(&mut shop, &[(0, "add 1", 0), (0, "add 1", 0), (0, "raise 1", 0)]).await;
    shop.restore(&backup).await;
    assert_eq!(redo_with_failures(&shop, "", 0).await, 1);
}

#[tokio::test(start_paused = true)]
async fn a_swapped_reader_leaves_the_steps_of_an_order_their_places() {
    let (mut shop, backup) = shop().await;
    race(&mut shop, &[(0, "take 1", 12), (0, "book 1", 0), (0, "book 2", 0), (1, "take 1", -20)]).await;
    assert_eq!(restore_same(&mut shop, &backup).await, [(2, Doubt::OtherOrder)]);
}

#[tokio::test(start_paused = true)]
async fn an_overtaken_event_keeps_holding_back_its_aggregate() {
    let (mut shop, backup) = shop().await;
    race(&mut shop, &[(0, "add 1", 7), (1, "book 1", 0), (1, "book 2", 0), (1, "invoice", 0)]).await;
    shop.restore(&backup).await;
    let left = shop.find().await.run(&shop, |_| None).await.unwrap();
    assert_eq!(Vec::from_iter(left.iter().map(|one| one.behind.as_deref())), [None, Some("1")]);
}

#[tokio::test(start_paused = true)]
async fn a_call_does_not_pass_a_postponed_step_of_its_order() {
    let (mut shop, backup) = shop().await;
    race(&mut shop, &[(0, "book 1", 0), (1, "book 2", 0), (1, "pay 3", -13), (0, "dispatch", 0)]).await;
    restore_same(&mut shop, &backup).await;
}

#[tokio::test(start_paused = true)]
async fn a_call_passes_a_postponed_addition() {
    let (mut shop, backup) = shop().await;
    race(&mut shop, &[(0, "take 2", -19), (1, "pay 3", -2), (0, "invoice", 0), (1, "take 1", -14)]).await;
    restore_same(&mut shop, &backup).await;
}

#[tokio::test(start_paused = true)]
async fn an_item_is_named_once_if_writes_of_one_attribute_have_raced() {
    for steps in
        [&["set 1", "set 2"][..], &["add 1", "set 2"], &["count 1", "set 10"], &["add 1", "close"], &["set 1"; 50]]
    {
        for is_fifo in [false, true] {
            let (mut shop, backup) = shop().await;
            shop.is_fifo = is_fifo;
            for (aggregate, step) in (0..).zip(steps) {
                race(&mut shop, &[(aggregate, step, -4 * i64::from(aggregate))]).await;
            }
            shop.restore(&backup).await;
            for _ in 0..2 {
                assert!(matches!(redo(&shop).await[..], [(_, Doubt::OtherOrder)]), "{steps:?}");
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn writes_of_other_attributes_and_those_of_one_fifo_group_are_not_named() {
    for steps in [[(0, "set 1", 0), (1, "log", -9)], [(0, "set 1", 0), (0, "set 2", -9)]] {
        let (mut shop, backup) = shop().await;
        shop.is_fifo = true;
        race(&mut shop, &steps).await;
        assert_eq!(restore_same(&mut shop, &backup).await, []);
    }
}

#[tokio::test(start_paused = true)]
async fn an_upsert_and_an_addition_are_named_if_the_queue_swaps_them() {
    let upsert = |id: &str| event("Project", id, json!({"item": "stock"}));
    for bodies in [[body(1, "add 5"), upsert("2")], [upsert("1"), body(2, "add 5")]] {
        let (mut shop, backup) = shop().await;
        for body in bodies {
            assert_eq!(shop.send_body(body).await, "applied");
        }
        assert_eq!(restore_same(&mut shop, &backup).await, []);
        shop.restore(&backup).await;
        assert_eq!(shop.deliver(&shop.kept[1], 1).await, "applied");
        wait(Duration::from_secs(1)).await;
        for _ in 0..2 {
            assert_eq!(redo(&shop).await, [(1, Doubt::OtherOrder)]);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn the_raw_puts_of_an_aggregate_are_named_once() {
    let (mut shop, backup) = shop().await;
    race(&mut shop, &[(0, "raw 1", 0), (0, "raw 2", 0), (0, "raw 3", -4)]).await;
    shop.restore(&backup).await;
    assert_eq!(redo(&shop).await, [(1, Doubt::OtherOrder)]);
}

#[tokio::test(start_paused = true)]
async fn a_stale_upsert_overtakes_nothing() {
    let (mut shop, backup) = shop().await;
    let upsert = |id| event("Project", id, json!({"item": "stock"}));
    shop.send_body(body(0, "set 5").replace(r#""subject":"0""#, r#""subject":"Project""#)).await;
    shop.send_body(upsert("1")).await;
    shop.send_body(upsert("2").replace(r#""subject":"Project""#, r#""subject":"other""#)).await;
    shop.restore(&backup).await;
    assert_eq!([shop.deliver(&shop.kept[2], 1).await, shop.deliver(&shop.kept[1], 1).await], ["applied", "stale"]);
    assert_eq!(redo(&shop).await, [(0, Doubt::OtherOrder)]);
}

#[tokio::test(start_paused = true)]
async fn an_upsert_is_named_if_an_inexact_backup_has_only_the_addition_after_it() {
    for (attribute, named) in [("n", 1), ("other", 0)] {
        let (mut shop, _) = shop().await;
        let backup = shop.backup_now();
        shop.send_body(event("Project", "1", json!({"item": "stock", "attribute": attribute}))).await;
        shop.send_body(body(2, "add 5")).await;
        shop.restore(&backup).await;
        shop.uncertainty = Duration::from_mins(1);
        shop.set("stock", 6);
        shop.decide("2", Decision { is_done: true, ..Decision::default() }).await;
        assert_eq!(shop.decide("1", lost()).await, []);
        assert_eq!(redo(&shop).await.len(), named);
    }
}

#[tokio::test(start_paused = true)]
async fn a_race_in_a_fifo_group_is_named_if_times_and_sequences_disagree() {
    let (mut shop, backup) = shop().await;
    shop.is_fifo = true;
    for (id, age) in [("1", 0), ("2", 100)] {
        shop.send_body(dated(&event("Set", id, json!({})), shop.database.now() - Duration::from_secs(age))).await;
    }
    shop.shift_receipt_by_millis("2", -1010);
    shop.restore(&backup).await;
    assert_eq!(redo(&shop).await, [(1, Doubt::OtherOrder)]);
}
