//! An event that waits for an earlier one has not failed.

use std::time::Duration;

use oncebox::consumer::Consumer;
use oncebox::quarantine::Reason;
use oncebox_testing::{Given, Scenario, SqsMessage};

use super::existing_items::{event_json, next};
use crate::fixture::{RETRY_WINDOW, builder};

const MINUTE: Duration = Duration::from_secs(60);

fn ordered(given: Given) -> Scenario<Consumer> {
    given.table("things", ["id"]).consumer(|kit| next(builder(kit)).build()).timeout(Duration::from_secs(5))
}

fn event(sequence: u64) -> SqsMessage {
    SqsMessage::body(event_json("a", &sequence.to_string(), "Changed", sequence)).group("a")
}

#[test]
fn a_shuffled_batch_is_applied_up_to_its_first_gap() {
    ordered(Given::new()).when_batch([4, 7, 2, 6, 1, 3].map(event)).then_retried([1, 3]);
}

#[test]
fn the_delay_depends_on_the_missing_events_and_on_the_last_advance() {
    for (sequence, stalled_minutes, seconds) in
        [(3, 0, 1), (52, 0, 13), (u64::MAX, 0, 900), (3, 4, 118), (3, 50, 300), (3, 300, 900)]
    {
        ordered(Given::new())
            .when(event(1))
            .wait(stalled_minutes * MINUTE)
            .when(event(sequence).receive_count(30).retried_for(stalled_minutes.max(60) * MINUTE))
            .then_retry_delay(seconds..=seconds);
    }
}

#[test]
fn the_retry_window_starts_again_when_the_item_advances() {
    ordered(Given::new())
        .when(event(1))
        .when(event(3).receive_count(300).retried_for(RETRY_WINDOW))
        .then_retried([0])
        .wait(RETRY_WINDOW)
        .retried()
        .then_quarantined(Reason::Exhausted, "expects sequence 2");
}

#[test]
fn a_fifo_group_that_fills_its_batch_makes_way_for_the_earlier_event() {
    ordered(Given::new().fifo())
        .when(event(2).receive_count(8))
        .then_retried([0])
        .wait(10 * MINUTE)
        .retried()
        .then_quarantined(Reason::Exhausted, "expects sequence 1")
        .when(event(1))
        .then_applied();
}

#[test]
fn a_fifo_group_waits_while_its_batch_has_room_for_the_earlier_event() {
    ordered(Given::new().fifo())
        .when_batch([1, 2].map(event))
        .when(event(4))
        .wait(600 * MINUTE)
        .retried()
        .then_retried([0])
        .when_batch([4, 3].map(event))
        .then_verdicts(["applied", "applied"]);
}

#[test]
fn a_fifo_group_waits_if_its_full_batch_has_another_group_too() {
    let other = SqsMessage::body(event_json("b", "b-2", "Changed", 2)).group("b");
    ordered(Given::new().fifo())
        .when_batch([event(2), other].map(|message| message.receive_count(8)))
        .wait(10 * MINUTE)
        .retried()
        .then_retried([0, 1]);
}

#[test]
fn one_small_batch_after_a_pause_does_not_end_the_wait() {
    ordered(Given::new().fifo()).when(event(2)).wait(60 * MINUTE).retried().then_retried([0]);
}

#[test]
fn a_long_timeout_does_not_make_the_wait_longer() {
    ordered(Given::new()).timeout(15 * MINUTE).when(event(1)).when(event(3)).then_retry_delay(1..=1);
}

#[test]
fn an_event_that_waits_does_not_become_a_dead_letter_in_a_short_window() {
    let short = |kit: &_| builder(kit).retry_window(480 * MINUTE).max_receive_count(53.try_into().unwrap());
    Given::new()
        .table("things", ["id"])
        .consumer(|kit| next(short(kit)).build())
        .when(event(2).receive_count(52).retried_for(60 * MINUTE))
        .then_retry_delay(900..=900)
        .retried()
        .then_quarantined(Reason::Exhausted, "expects sequence 1");
}
