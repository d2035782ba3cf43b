//! FIFO destinations receive the events of an aggregate in order.

use std::collections::HashSet;
use std::time::Duration;

use oncebox::dynamodb::CancelCode;
use oncebox::operations::Selection;
use oncebox::relay::PublishError;
use oncebox_testing::{Fault, Operation, number, text};
use tokio::time::sleep;

use crate::fixture::{FIFO, Fixture, STANDARD};

/// After this time, the relay knows that a stream record can be redelivered.
const LATER: Duration = Duration::from_secs(3);

#[tokio::test(start_paused = true)]
async fn events_are_published_in_the_order_of_their_sequence() {
    let fixture = Fixture::new();
    fixture.write("Fifo", ["a-2", "b-5", "a-1", "b-4"]);
    assert_eq!(fixture.deliver().await, None);
    assert_eq!(fixture.accepted_by(FIFO), ["a-1", "b-4", "a-2", "b-5"]);
}

#[tokio::test(start_paused = true)]
async fn requests_contain_events_of_many_aggregates_and_one_of_each() {
    let fixture = Fixture::new();
    fixture.write("Fifo", (0..30).map(|n| format!("order{}-{n}", n % 10)));
    assert_eq!(fixture.deliver().await, None);
    assert_eq!(fixture.publisher.batch_sizes(), [10, 10, 10]);
}

#[tokio::test(start_paused = true)]
async fn later_events_wait_for_a_failed_one_and_other_aggregates_do_not() {
    let fixture = Fixture::new();
    fixture.throttle("a-2", 10);
    fixture.write("Fifo", ["a-1", "a-2", "b-1", "a-3", "b-2"]);
    assert_eq!(fixture.deliver().await.as_deref(), Some("a-2"));
    assert_eq!(fixture.accepted_by(FIFO), ["a-1", "b-1", "b-2"]);
    assert_eq!(fixture.rows(), ["a-2", "a-3"]);
    // Lambda delivers b-1 and b-2 again too, but their rows are gone.
    sleep(LATER).await;
    assert_eq!(fixture.deliver().await.as_deref(), Some("a-2"));
    assert_eq!(fixture.deliver().await, None);
    assert_eq!(fixture.accepted_by(FIFO), ["a-1", "b-1", "b-2", "a-2", "a-3"]);
    assert!(fixture.rows().is_empty());
}

#[tokio::test(start_paused = true)]
async fn an_event_without_a_route_stays_in_the_outbox_and_blocks_nothing() {
    let fixture = Fixture::new();
    fixture.write("Unknown", ["a-1"]);
    fixture.write("Fifo", ["a-2", "b-1"]);
    assert_eq!(fixture.deliver().await, None);
    assert_eq!((fixture.accepted_by(FIFO), fixture.rows()), (vec!["a-2".into(), "b-1".into()], vec!["a-1".into()]));
    let swept = fixture.sweep().await;
    assert_eq!((swept.failed, swept.quarantined, fixture.rows()), (1, 0, vec!["a-1".to_owned()]));
}

#[tokio::test(start_paused = true)]
async fn a_rejected_row_is_quarantined_and_later_events_follow() {
    for (route, address) in [("Standard", STANDARD), ("Fifo", FIFO)] {
        let fixture = Fixture::new();
        fixture.reject("a-3", 1);
        let large = "x".repeat(300 * 1024);
        let mut row = fixture.row(route, "a-3");
        row.insert("body".to_owned(), text(&large));
        fixture.write(route, ["a-1", "a-2"]);
        fixture.memory.put_item("outbox", row);
        fixture.write(route, ["a-4", "a-5"]);
        // Later events of a FIFO destination wait for the next invocation.
        let expected = if address == FIFO { Some("a-4") } else { None };
        assert_eq!(fixture.deliver().await.as_deref(), expected);
        assert_eq!(fixture.deliver().await, None);
        assert_eq!(fixture.accepted_by(address), ["a-1", "a-2", "a-4", "a-5"]);
        assert!(fixture.rows().is_empty());
        let [message] = &fixture.quarantined().await[..] else { panic!("one row is rejected") };
        assert_eq!((&message.body, &*message.destinations), (&large, &[address.to_owned()][..]));
        assert!(message.detail.contains("307200 bytes") && message.detail.contains("invalid"), "{}", message.detail);
    }
}

#[tokio::test(start_paused = true)]
async fn events_after_a_quarantined_row_do_not_wait_for_other_aggregates() {
    let fixture = Fixture::new();
    fixture.throttle("b-1", 8);
    fixture.reject("a-1", 9);
    fixture.write("Fifo", ["b-1", "a-1", "a-2"]);
    for expected in [vec![], vec!["a-2"]] {
        assert_eq!(fixture.deliver().await.as_deref(), Some("b-1"));
        assert_eq!(fixture.accepted_by(FIFO), expected);
        sleep(LATER).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_rejected_row_that_cannot_be_quarantined_blocks_its_aggregate() {
    for fault in [Fault::Throttled, Fault::cancelled([CancelCode::ThrottlingError, CancelCode::None])] {
        let fixture = Fixture::new();
        fixture.reject("a-1", 2);
        fixture.store.always(Operation::Transact, fault);
        fixture.write("Fifo", ["a-1", "a-2", "b-1"]);
        assert_eq!(fixture.deliver().await.as_deref(), Some("a-1"));
        sleep(Duration::from_secs(600)).await;
        assert_eq!(fixture.sweep().await.quarantined, 0);
        assert_eq!((fixture.accepted_by(FIFO), fixture.rows()), (vec!["b-1".into()], vec!["a-1".into(), "a-2".into()]));
    }
}

#[tokio::test(start_paused = true)]
async fn a_quarantined_row_lists_only_the_destinations_that_did_not_accept_it() {
    let fixture = Fixture::new();
    fixture.publisher.fail_at(FIFO, "a-1", PublishError::Rejected("invalid".into()), 1);
    fixture.write("Both", ["a-1"]);
    assert_eq!(fixture.deliver().await, None);
    assert_eq!(fixture.accepted_by(STANDARD), ["a-1"]);
    assert_eq!(fixture.quarantined().await[0].destinations, [FIFO]);
}

#[tokio::test(start_paused = true)]
async fn a_row_that_a_fifo_destination_rejects_does_not_wait_for_the_others() {
    let fixture = Fixture::new();
    fixture.publisher.fail_at(FIFO, "a-1", PublishError::Rejected("invalid".into()), 1);
    fixture.publisher.fail_at(STANDARD, "a-1", PublishError::Retryable("throttled".into()), 99);
    fixture.write("Both", ["a-1", "a-2", "b-1"]);
    assert_eq!(fixture.deliver().await.as_deref(), Some("a-2"));
    sleep(LATER).await;
    assert_eq!(fixture.deliver().await, None);
    assert_eq!(fixture.accepted_by(FIFO), ["b-1", "a-2"]);
    assert!(fixture.rows().is_empty());
    assert_eq!(fixture.quarantined().await[0].destinations.len(), 2);
}

/// Event ids can be counters of a producer or of an aggregate. The destination drops an event whose deduplication id it
/// has seen in the last 5 minutes.
#[tokio::test(start_paused = true)]
async fn events_with_the_same_id_have_different_deduplication_ids() {
    let fixture = Fixture::new();
    for (aggregate, source) in [("a-1", "/shop"), ("b-1", "/shop"), ("a-1", "/returns")] {
        let mut row = fixture.row("Fifo", aggregate);
        row.insert("sk".to_owned(), text("42"));
        row.insert("body".to_owned(), text(format!("event 42 of {source} for {aggregate}")));
        fixture.memory.put_item("outbox", row);
        assert_eq!(fixture.deliver().await, None);
    }
    let accepted = fixture.publisher.accepted();
    assert_eq!(accepted.iter().map(|(_, message)| &message.deduplication_id).collect::<HashSet<_>>().len(), 3);
}

#[tokio::test(start_paused = true)]
async fn a_publisher_of_your_own_gets_deduplication_ids_for_standard_destinations_too() {
    let fixture = Fixture::new();
    fixture.memory.put_item("outbox", fixture.row("Standard", "a-1"));
    fixture.deliver().await;
    assert_eq!(fixture.publisher.accepted()[0].1.deduplication_id.len(), 64);
}

/// A commit that is retried can follow one with a later event id.
#[tokio::test(start_paused = true)]
async fn after_an_outage_the_sweeper_keeps_the_order_of_the_stream() {
    let fixture = Fixture::new();
    fixture.throttle("a-3", 4);
    fixture.write_unnumbered("Fifo", &["a-3", "a-1", "a-2"]);
    assert_eq!(fixture.deliver().await.as_deref(), Some("a-3"));
    sleep(Duration::from_secs(600)).await;
    fixture.sweep().await;
    assert_eq!(fixture.accepted_by(FIFO), ["a-3", "a-1", "a-2"]);
}

#[tokio::test(start_paused = true)]
async fn rows_that_a_stuck_relay_has_not_received_wait_until_it_could_catch_up() {
    for (is_relay_alive, expected) in [(true, ["a-1", "b-2", "b-1"]), (false, ["a-1", "b-1", "b-2"])] {
        let fixture = Fixture::new();
        let sweeper = fixture.sweeper();
        fixture.throttle("a-1", 4);
        fixture.write("Fifo", ["a-1"]);
        assert_eq!(fixture.deliver().await.as_deref(), Some("a-1"));
        fixture.write_unnumbered("Fifo", &["b-2", "b-1"]);
        for seconds in [600, 60] {
            sleep(Duration::from_secs(seconds)).await;
            assert_eq!(sweeper.sweep(fixture.deadline(20)).await.unwrap().waiting, 2);
        }
        if is_relay_alive {
            fixture.deliver().await;
        }
        sleep(Duration::from_secs(300)).await;
        sweeper.sweep(fixture.deadline(20)).await.unwrap();
        assert_eq!(fixture.accepted_by(FIFO), expected);
    }
}

/// The sweeper waits for 23 hours.
#[tokio::test(start_paused = true)]
async fn rows_wait_for_a_stuck_relay_only_while_the_stream_alone_has_their_order() {
    let fixture = Fixture::new();
    fixture.throttle("a-1", 1_000);
    fixture.write("Fifo", ["a-1"]);
    assert_eq!(fixture.deliver().await.as_deref(), Some("a-1"));
    fixture.write_unnumbered("Fifo", &["b-1"]);
    fixture.write("Fifo", ["c-1"]);
    for (hours, expected) in [(22, vec!["c-1"]), (1, vec!["c-1", "b-1"])] {
        sleep(Duration::from_secs(hours * 3600)).await;
        fixture.sweep().await;
        assert_eq!(fixture.accepted_by(FIFO), expected);
    }
}

#[tokio::test(start_paused = true)]
async fn a_row_whose_position_was_not_stored_is_not_overtaken() {
    let fixture = Fixture::new();
    fixture.throttle("a-1", 4);
    fixture.store.on(Operation::Update, Fault::Rejected);
    fixture.write_unnumbered("Fifo", &["a-1", "a-2"]);
    fixture.deliver().await;
    sleep(Duration::from_secs(600)).await;
    fixture.sweep().await;
    assert_eq!(fixture.accepted_by(FIFO), ["a-1", "a-2"]);
}

/// Writes rows of one aggregate in the order of their ids, a number of seconds apart, and checks the order in which the relay,
/// the sweeper and a replay send their sequences. The row of a timer has the sequence 0.
async fn check_order(sequences: &[usize], [streamed, swept]: [u64; 2], expected: &[usize]) {
    for (is_swept, seconds) in [(false, streamed), (true, swept)] {
        let fixture = Fixture::keeping_rows();
        for (id, sequence) in sequences.iter().enumerate() {
            let mut row = fixture.row("Fifo", &format!("a-{id}"));
            row.insert("sequence".to_owned(), number(sequence));
            row.retain(|name, _| name != "sequence" || *sequence > 0);
            fixture.memory.put_item("outbox", row);
            sleep(Duration::from_secs(seconds)).await;
        }
        if is_swept {
            sleep(Duration::from_secs(600)).await;
            fixture.sweeper().keep_published(7).sweep(fixture.deadline(20)).await.unwrap();
        } else {
            fixture.deliver().await;
        }
        // Each burst of this replay has one row.
        let replay = fixture.replay().rows_per_second(1);
        replay.rows(&Selection::default(), None, Duration::from_secs(60)).await.unwrap();
        let sent = fixture.accepted_by(FIFO).into_iter().map(|id| sequences[id[2..].parse::<usize>().unwrap()]);
        assert_eq!(Vec::from_iter(sent), expected.repeat(2), "swept: {is_swept}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_timer_does_not_keep_the_other_events_from_being_sorted() {
    check_order(&[2, 1, 0], [0; 2], &[1, 2, 0]).await;
    check_order(&[0, 3, 0, 2, 1], [1; 2], &[0, 1, 0, 2, 3]).await;
}

#[tokio::test(start_paused = true)]
async fn an_aggregate_that_is_created_again_is_not_sorted_before_its_deletion() {
    check_order(&[4, 5, 1, 0, 2], [60, 180], &[4, 5, 1, 0, 2]).await;
}

#[tokio::test(start_paused = true)]
async fn a_large_aggregate_behind_other_rows_is_swept_in_order() {
    let fixture = Fixture::new();
    fixture.publisher.delay(Duration::from_millis(10));
    fixture.write("Standard", (0..400).map(|n| format!("a{n:03}-1")));
    fixture.write("Fifo", (0..2_300).map(|n| format!("m-{n:04}")));
    sleep(Duration::from_secs(600)).await;
    assert_eq!(fixture.sweeper().sweep(fixture.deadline(600)).await.unwrap().published, 2_700);
    assert!(fixture.accepted_by(FIFO).is_sorted());
}
