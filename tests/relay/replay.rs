use std::sync::Arc;
use std::time::Duration;

use jiff::Timestamp;
use oncebox::dynamodb::{Item, Page};
use oncebox::operations::Selection;
use oncebox::relay::PublishError;
use oncebox_testing::{Operation, item, text};
use tokio::time::sleep;

use crate::fixture::{FIFO, Fixture, STANDARD};

#[tokio::test(start_paused = true)]
async fn a_selection_applies_all_of_its_conditions() {
    let fixture = Fixture::keeping_rows();
    let start = fixture.database.now();
    for id in ["a-1", "a-2", "b-1", "ab-1"] {
        let mut row = fixture.row("Standard", id);
        if id == "b-1" {
            row.insert("event_type".to_owned(), text("OrderPaid"));
        }
        fixture.memory.put_item("outbox", row);
        sleep(Duration::from_secs(10)).await;
    }
    assert_eq!(fixture.deliver().await, None);
    let after = |seconds: u64| -> Timestamp { start + Duration::from_secs(seconds) };
    let all = Selection::default;
    let (aggregate, id) = (|| Some("Order#a".to_owned()), |id: &str| Some(id.to_owned()));
    for (selection, expected) in [
        (Selection { aggregate: aggregate(), ..all() }, vec!["a-1", "a-2"]),
        (Selection { aggregate: aggregate(), event_id: id("a-2"), ..all() }, vec!["a-2"]),
        (Selection { aggregate: aggregate(), event_id: id("b-1"), ..all() }, vec![]),
        (Selection { event_id: id("ab-1"), ..all() }, vec!["ab-1"]),
        (Selection { event_type: Some("OrderPaid".to_owned()), ..all() }, vec!["b-1"]),
        (Selection { only_if: Some(Arc::new(|event| event.aggregate == "Order#b")), ..all() }, vec!["b-1"]),
        (Selection { from: Some(after(10)), until: Some(after(30)), ..all() }, vec!["a-2", "b-1"]),
    ] {
        let before = fixture.accepted_by(STANDARD).len();
        let replayed = fixture.replay().rows(&selection, None, Duration::from_secs(60)).await.unwrap();
        assert_eq!((replayed.published, replayed.is_complete), (expected.len(), true), "{selection:?}");
        assert_eq!(fixture.accepted_by(STANDARD)[before..], expected, "{selection:?}");
        let (found, _) = fixture.replay().find(&selection, None).await.unwrap();
        assert!(found.iter().all(|event| event.published_at.is_some()));
        assert_eq!(found.into_iter().map(|event| event.event_id).collect::<Vec<_>>(), expected, "{selection:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn each_replay_has_new_deduplication_ids() {
    let fixture = Fixture::keeping_rows();
    fixture.write("Fifo", ["a-1"]);
    assert_eq!(fixture.deliver().await, None);
    for _ in 0..2 {
        let replayed = fixture.replay().rows(&Selection::default(), None, Duration::from_secs(60)).await.unwrap();
        assert_eq!(replayed.published, 1);
    }
    let accepted = fixture.publisher.accepted();
    assert!(accepted.iter().all(|(_, message)| message.event_id == "a-1" && message.body == accepted[0].1.body));
    let [first, second, third] = [0, 1, 2].map(|index| &accepted[index].1.deduplication_id);
    assert!(second.starts_with(first) && third.starts_with(first) && second != third && second != first);
}

#[tokio::test(start_paused = true)]
async fn a_replay_stops_before_its_deadline_and_can_be_continued() {
    let fixture = Fixture::keeping_rows();
    fixture.write("Standard", (0..50).map(|n| format!("a-{n:02}")));
    assert_eq!(fixture.deliver().await, None);
    let replay = fixture.replay().rows_per_second(10);
    let first = replay.rows(&Selection::default(), None, Duration::from_secs(3)).await.unwrap();
    // It publishes 2 rows every 200 ms.
    assert_eq!((first.published, first.is_complete), (30, false));
    let rest = replay.rows(&Selection::default(), first.next, Duration::from_secs(60)).await.unwrap();
    assert_eq!((rest.published, rest.is_complete), (20, true));
    assert_eq!(fixture.accepted_by(STANDARD).len(), 100);
    assert!(fixture.accepted_by(STANDARD)[50..].is_sorted());
}

/// Otherwise, a replay over a slow connection would never end.
#[tokio::test(start_paused = true)]
async fn each_call_publishes_rows_even_if_its_time_is_shorter_than_a_read() {
    let fixture = Fixture::keeping_rows();
    fixture.write("Standard", ["a-1", "a-2", "a-3"]);
    assert_eq!(fixture.deliver().await, None);
    // It has no body, so it is no complete row.
    fixture.memory.put_item("outbox", item([("pk", text("Order#a")), ("sk", text("a-0"))]));
    let replay = fixture.replay().rows_per_second(1);
    let mut next = None;
    for published in [0, 1, 1, 1] {
        fixture.store.before(Operation::Scan, || sleep(Duration::from_secs(5)));
        let replayed = replay.rows(&Selection::default(), next, Duration::ZERO).await.unwrap();
        assert_eq!((replayed.read, replayed.published), (1, published));
        next = replayed.next;
    }
}

#[tokio::test(start_paused = true)]
async fn a_replay_leaves_unpublished_rows_to_the_relay() {
    let fixture = Fixture::keeping_rows();
    fixture.write("Standard", ["a-1"]);
    assert_eq!(fixture.deliver().await, None);
    fixture.write("Standard", ["a-2"]);
    let replayed = fixture.replay().rows(&Selection::default(), None, Duration::from_secs(60)).await.unwrap();
    assert_eq!((replayed.published, replayed.unpublished), (1, 1));
    assert_eq!(fixture.accepted_by(STANDARD), ["a-1", "a-1"]);
}

#[tokio::test(start_paused = true)]
async fn rows_that_are_not_accepted_again_are_reported_and_kept() {
    let fixture = Fixture::keeping_rows();
    fixture.write("Both", ["a-1", "b-1"]);
    assert_eq!(fixture.deliver().await, None);
    fixture.publisher.fail_at(STANDARD, "b-1", PublishError::Rejected("invalid".into()), 1);
    let replayed = fixture.replay().rows(&Selection::default(), None, Duration::from_secs(60)).await.unwrap();
    assert_eq!((replayed.published, replayed.failed.len()), (1, 1));
    assert!(replayed.failed[0].0 == "b-1" && replayed.failed[0].1.contains("invalid"), "{:?}", replayed.failed);
    assert_eq!((fixture.rows().len(), fixture.quarantined().await.len()), (2, 0));
}

#[tokio::test(start_paused = true)]
async fn a_row_without_a_destination_does_not_block_later_rows() {
    let fixture = Fixture::keeping_rows();
    fixture.write("Standard", ["a-1"]);
    fixture.write("Fifo", ["a-2"]);
    assert_eq!(fixture.deliver().await, None);
    let replay = fixture.replay_to(r#"{"Fifo": ["arn:aws:sns:r:1:orders.fifo"]}"#);
    let replayed = replay.rows(&Selection::default(), None, Duration::from_secs(60)).await.unwrap();
    assert_eq!((replayed.published, replayed.failed[0].0.as_str()), (1, "a-1"));
    assert_eq!(fixture.accepted_by(FIFO), ["a-2", "a-2"]);
}

#[tokio::test(start_paused = true)]
async fn a_replay_publishes_the_rows_that_it_has_begun_when_its_time_ends() {
    let fixture = Fixture::keeping_rows();
    fixture.write("Standard", (0..50).map(|n| format!("a-{n:02}")));
    assert_eq!(fixture.deliver().await, None);
    let replay = fixture.replay().rows_per_second(10);
    // 20 ms before the end, the next 2 rows are due.
    let first = replay.rows(&Selection::default(), None, Duration::from_millis(2420)).await.unwrap();
    let rest = replay.rows(&Selection::default(), first.next, Duration::from_secs(60)).await.unwrap();
    assert_eq!((first.published + rest.published, first.failed), (50, vec![]));
}

/// Replays everything in calls of `time`, and returns the events that the FIFO topic accepted and those that failed.
async fn replay_in_calls(fixture: &Fixture, time: Duration) -> (Vec<String>, Vec<String>) {
    let (before, mut failed, mut next) = (fixture.accepted_by(FIFO).len(), Vec::new(), None);
    loop {
        let replayed = fixture.replay().rows(&Selection::default(), next, time).await.unwrap();
        failed.extend(replayed.failed.into_iter().map(|(id, _)| id));
        if replayed.is_complete {
            return (fixture.accepted_by(FIFO).split_off(before), failed);
        }
        next = replayed.next;
    }
}

#[tokio::test(start_paused = true)]
async fn no_event_of_a_fifo_replay_overtakes_one_that_is_throttled() {
    let ids: Vec<String> = (1..=30).map(|n| format!("a-{n:02}")).collect();
    for time in [Duration::ZERO, Duration::from_secs(60)] {
        for (throttled_requests, sent) in [(8, 30), (1_000, 4)] {
            let fixture = Fixture::keeping_rows();
            fixture.write("Fifo", &ids);
            fixture.write("Fifo", ["b-1"]);
            fixture.deliver().await;
            fixture.throttle("a-05", throttled_requests);
            let (accepted, failed) = replay_in_calls(&fixture, time).await;
            assert_eq!(accepted, [&ids[..sent], &["b-1".to_owned()]].concat());
            assert_eq!(failed, ids[sent..]);
        }
    }
}

/// A replay takes at most eleven pages of an aggregate at once.
#[tokio::test(start_paused = true)]
async fn no_event_of_a_split_aggregate_overtakes_one_that_has_failed_in_its_first_part() {
    let fixture = Fixture::keeping_rows();
    fixture.write("Fifo", (1..=14).map(|n| format!("a-{n:02}")));
    fixture.deliver().await;
    let rows = &fixture.memory.items("outbox");
    let one_row = |start: Option<Item>| async move {
        let next = start.map_or(0, |key| rows.iter().position(|row| row["sk"] == key["sk"]).unwrap() + 1);
        let key = ["pk", "sk"].map(|name| (name.to_owned(), rows[next][name].clone())).into();
        Ok(Page { items: vec![rows[next].clone()], next: (next + 1 < rows.len()).then_some(key) })
    };

    fixture.throttle("a-03", 1_000);
    fixture.replay().rows_from(one_row, &Selection::default(), None, Duration::from_secs(600)).await.unwrap();
    assert_eq!(fixture.accepted_by(FIFO)[rows.len()..], ["a-01", "a-02"]);
}

/// The table has `a-10` before `a-2`, and two pages.
#[tokio::test(start_paused = true)]
async fn a_fifo_replay_follows_the_sequence_or_the_stream_and_not_the_event_ids() {
    let ids: Vec<String> = (1..=250).map(|n| format!("a-{n}")).collect();
    for has_sequence in [true, false] {
        let fixture = Fixture::keeping_rows();
        if has_sequence {
            fixture.write("Fifo", ids.iter().rev());
        } else {
            fixture.write_unnumbered("Fifo", &ids.iter().map(String::as_str).collect::<Vec<_>>());
        }
        fixture.deliver().await;
        assert_eq!(replay_in_calls(&fixture, Duration::ZERO).await, (ids.clone(), vec![]));
    }
}
