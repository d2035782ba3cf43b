//! The sweeper leaves the rows of a head to the relay, so the relay must get through throttling and record every result.

use std::sync::Arc;
use std::time::Duration;

use oncebox::operations::Selection;
use oncebox::prelude::*;
use oncebox::relay::{PublishError, Relay, Sweeper, Swept};
use oncebox_testing::{Fault, Operation, StreamRecord, text};
use serde_json::json;
use tokio::time::{Instant, sleep, sleep_until};

use super::{HEAD, LATER, RELAY_WAIT, down, id_of, moved};
use crate::fixture::{FIFO, Fixture, STANDARD};

impl Fixture {
    /// Returns a fixture whose relay keeps published rows for so many days.
    fn keeping(days: u16) -> Self {
        let mut fixture = Self::new();
        fixture.relay = fixture.relay.keep_published(days);
        fixture
    }

    async fn sweep_keeping(&self, days: u16) -> Swept {
        self.sweeper().keep_published(days).sweep(self.deadline(20)).await.unwrap()
    }

    fn unpublished(&self) -> usize {
        self.memory.items("outbox").iter().filter(|row| row.contains_key("pending")).count()
    }

    /// Delivers the heads from the first one that has failed, as Lambda does, and returns the number of deliveries.
    async fn deliveries(&self, mut heads: &[StreamRecord]) -> usize {
        let mut deliveries = 1;
        while let Some(failed) = self.handle_records(heads).await {
            heads = &heads[heads.iter().position(|head| head.sequence == failed).unwrap()..];
            deliveries += 1;
            assert!(deliveries < 100, "the relay makes no progress");
        }
        deliveries
    }

    fn always_on_changes(&self, fault: &Fault) {
        self.store.always(Operation::Update, fault.clone()).always(Operation::DeleteBatch, fault.clone());
    }
}

#[tokio::test(start_paused = true)]
async fn only_fifo_destinations_wait_for_a_relay_that_is_down_and_the_backlog_shows_it() {
    let fixture = Fixture::new();
    for (name, sequence) in [("a1", Some(1)), ("a2", None), ("a3", Some(2))] {
        let event = sequence.into_iter().fold(moved("Both", name), Emit::sequence);
        fixture.outbox_with_heads().commit(Transaction::new().emit(event)).await.unwrap();
    }
    let start = Instant::now();
    for outage in [LATER, RELAY_WAIT - 2 * LATER] {
        sleep(outage).await;
        let swept = fixture.sweep().await;
        assert_eq!((swept.published, swept.waiting), (0, 3));
        assert_eq!(swept.backlog_age.unwrap().as_secs(), start.elapsed().as_secs());
        assert_eq!((fixture.moves_at(FIFO).len(), fixture.moves_at(STANDARD).len()), (0, 3));
    }

    assert_eq!(fixture.deliver().await, None);
    assert_eq!(fixture.moves_at(FIFO), ["a1", "a2", "a3"]);
    assert_eq!((fixture.moves_at(STANDARD).len(), fixture.rows()), (3, vec![]));
}

#[tokio::test(start_paused = true)]
async fn the_sweeper_publishes_what_the_stream_has_lost() {
    let fixture = Fixture::new();
    fixture.commit_moves("Fifo", &["a1", "a2"]).await;
    sleep(RELAY_WAIT).await;
    assert_eq!(fixture.sweep().await.published, 2);
    assert_eq!(fixture.moves_at(FIFO), ["a1", "a2"]);
}

#[tokio::test(start_paused = true)]
async fn after_25_hours_without_the_relay_events_with_sequences_arrive_in_order() {
    let (fixture, mut names) = (Fixture::new(), Vec::new());
    // One event every 40 seconds, around the oldest record that the stream has when the relay returns.
    let (start, minute) = (Instant::now(), Duration::from_mins(1));
    let times = Vec::from_iter((0..10).map(|index| 57 * minute + index * Duration::from_secs(40)));
    for (time, sequence) in times.iter().zip(1..) {
        sleep_until(start + *time).await;
        let name = format!("a{sequence}");
        let event = moved("Fifo", &name).sequence(sequence);
        fixture.outbox_with_heads().commit(Transaction::new().emit(event)).await.unwrap();
        names.push(name);
    }
    let lost = times.iter().filter(|time| **time < 60 * minute).count();
    let heads = fixture.heads_and_rows().0;

    // The last sweep is a minute before the relay returns.
    for minutes in (23 * 60 + 55..24 * 60 + 5).chain([25 * 60 - 1]) {
        sleep_until(start + minutes * minute).await;
        fixture.sweep().await;
    }
    sleep(minute).await;
    assert_eq!(fixture.handle_records(&heads[lost..]).await, None);
    fixture.sweep().await;
    assert_eq!(fixture.moves_at(FIFO), names);
}

/// That is what a scan returns if the relay stores both positions between two of its pages.
#[tokio::test(start_paused = true)]
async fn a_row_with_a_position_does_not_pass_a_row_that_the_scan_has_read_before_without_one() {
    let fixture = Fixture::new();
    for (id, position) in [("a-1", None), ("a-2", Some(format!("{:040}.00", 2)))] {
        let mut row = fixture.row("Fifo", id);
        row.remove("sequence");
        row.insert("commit_position".to_owned(), text(format!("{id}.00")));
        row.extend(position.map(|position| ("stream_position".to_owned(), text(position))));
        fixture.memory.put_item("outbox", row);
    }
    sleep(LATER).await;
    assert_eq!((fixture.sweep().await.waiting, fixture.accepted_by(FIFO)), (2, vec![]));
}

#[tokio::test(start_paused = true)]
async fn a_row_that_waits_for_the_relay_does_not_make_the_sweeper_sort_the_rows_before_it() {
    let fixture = Fixture::new();
    // The account is deleted, and created again.
    for (id, sequence, position) in [("a-1", 2, Some(1)), ("a-2", 1, Some(2)), ("a-3", 3, None)] {
        let mut row = fixture.row("Fifo", id);
        row.insert("sequence".to_owned(), oncebox_testing::number(sequence));
        row.insert("commit_position".to_owned(), text(format!("{id}.00")));
        row.extend(position.map(|position| ("stream_position".to_owned(), text(format!("{position:040}.00")))));
        fixture.memory.put_item("outbox", row);
    }
    sleep(LATER).await;
    fixture.sweep().await;
    assert_eq!(fixture.accepted_by(FIFO), ["a-1", "a-2"]);
}

#[tokio::test(start_paused = true)]
async fn the_sweeper_publishes_a_row_that_the_relay_had_no_route_for_even_after_a_failure() {
    let mut fixture = Fixture::new();
    let routes = json!({"Standard": [STANDARD]}).to_string().parse().unwrap();
    fixture.relay = Relay::new(fixture.database.clone(), Arc::new(fixture.publisher.clone()), "outbox", routes);
    fixture.commit_moves("Both", &["a1"]).await;
    assert_eq!(fixture.deliver().await, None);
    fixture.publisher.fail_at(FIFO, id_of(&fixture.heads_and_rows().1[0]), down(), 4);

    sleep(LATER).await;
    assert_eq!(fixture.sweep().await.failed, 1);
    assert_eq!(fixture.sweep().await.published, 1);
    assert_eq!(fixture.moves_at(FIFO), ["a1"]);
}

#[tokio::test(start_paused = true)]
async fn a_row_still_waits_for_the_relay_after_its_standard_destination_is_removed() {
    let fixture = Fixture::new();
    fixture.commit_moves("Both", &["a1"]).await;
    sleep(LATER).await;
    fixture.sweep().await;
    assert_eq!(fixture.moves_at(STANDARD), ["a1"]);

    let routes = json!({"Both": [FIFO]}).to_string().parse().unwrap();
    let sweeper = Sweeper::new(fixture.database.clone(), Arc::new(fixture.publisher.clone()), "outbox", routes);
    for _ in 0..2 {
        sweeper.sweep(fixture.deadline(20)).await.unwrap();
    }
    assert!(fixture.moves_at(FIFO).is_empty());
}

#[tokio::test(start_paused = true)]
async fn with_a_fifth_of_all_requests_throttled_a_head_of_20_rows_needs_one_delivery() {
    let names = Vec::from_iter((0..20).map(|number| format!("a{number}")));
    for seed in 0..100 {
        let (fixture, mut random) = (Fixture::keeping(seed % 2), fastrand::Rng::with_seed(seed.into()));
        fixture.commit_moves("Fifo", &Vec::from_iter(names.iter().map(String::as_str))).await;
        for operation in [Operation::Get, Operation::Update, Operation::DeleteBatch].repeat(100) {
            fixture.store.on(operation, if random.u8(..5) == 0 { Fault::Throttled } else { Fault::Pass });
        }

        assert_eq!(fixture.deliveries(&fixture.heads_and_rows().0).await, 1, "seed {seed}");
        assert_eq!((&fixture.moves_at(FIFO), fixture.unpublished()), (&names, 0), "seed {seed}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_row_whose_reads_are_all_throttled_leaves_time_for_the_other_aggregates() {
    let fixture = Fixture::new();
    fixture.commit_moves("Fifo", &["a1", "b1"]).await;
    let (heads, rows) = fixture.heads_and_rows();
    fixture.store.always(Operation::Get, Fault::Throttled);

    assert_eq!(fixture.handle_records(heads.iter().chain(&rows[1..])).await.as_ref(), Some(&heads[0].sequence));
    assert_eq!((fixture.moves_at(FIFO), fixture.unpublished()), (vec!["b1".to_owned()], 1));
}

#[tokio::test(start_paused = true)]
async fn an_invocation_reads_only_as_many_large_rows_as_it_can_hold() {
    let fixture = Fixture::new();
    let names = Vec::from_iter((0..100).map(|number| format!("a{number:03}{}", "x".repeat(200_000))));
    for commit in names.chunks(10) {
        fixture.commit_moves("Fifo", &Vec::from_iter(commit.iter().map(String::as_str))).await;
    }
    let (heads, _) = fixture.heads_and_rows();

    assert_eq!(fixture.handle_records(&heads).await.as_ref(), Some(&heads[4].sequence));
    assert_eq!(fixture.deliveries(&heads[4..]).await, 2);
    assert!(fixture.moves_at(FIFO) == names);
}

/// The result is that the row is published, or that only a standard destination lacks it, or that this one has rejected it.
#[tokio::test(start_paused = true)]
async fn no_throttled_write_of_a_result_leaves_its_row_for_a_day() {
    let results = [None, Some(down()), Some(PublishError::Rejected("invalid".into()))];
    for (days, result) in [0, 7].into_iter().flat_map(|days| results.iter().map(move |result| (days, result))) {
        for fault in [Fault::Throttled, Fault::RequestLost] {
            let (fixture, case) = (Fixture::keeping(days), format!("{days} days, {result:?}, {fault:?}"));
            fixture.commit_moves("Both", &["a1"]).await;
            let (heads, rows) = fixture.heads_and_rows();
            if let Some(error) = result {
                fixture.publisher.fail_at(STANDARD, id_of(&rows[0]), error.clone(), 8);
            }
            fixture.store.always(Operation::Transact, fault.clone());
            fixture.always_on_changes(&fault);
            assert_eq!(fixture.handle_records(&heads).await.as_ref(), Some(&heads[0].sequence), "{case}");

            fixture.always_on_changes(&Fault::Pass);
            assert_eq!(fixture.handle_records(&heads).await, None, "{case}");
            fixture.store.always(Operation::Transact, Fault::Pass);
            fixture.sweep_keeping(days).await;
            assert_eq!(fixture.unpublished(), 0, "{case}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn one_throttled_delete_among_many_is_retried_until_it_succeeds() {
    let fixture = Fixture::new();
    fixture.commit_moves("Fifo", &["a1", "a2", "a3", "a4", "a5", "a6", "a7", "a8"]).await;
    // The head is the last key of the first request.
    for unprocessed in [2, 1, 1, 1, 1, 1, 1, 1] {
        fixture.store.on(Operation::DeleteBatch, Fault::Unprocessed(unprocessed));
    }
    assert_eq!((fixture.deliver().await, fixture.rows()), (None, vec![HEAD.to_owned()]));
}

#[tokio::test(start_paused = true)]
async fn a_write_that_never_gets_an_answer_fails_its_record() {
    for (days, operation) in [(0, Operation::DeleteBatch), (7, Operation::Update)] {
        let fixture = Fixture::keeping(days);
        fixture.commit_moves("Fifo", &["a1"]).await;
        fixture.store.before(operation, std::future::pending);
        assert_eq!(fixture.deliver().await.as_deref(), Some(HEAD));
        assert_eq!((fixture.deliver().await, fixture.unpublished()), (None, 0));
    }
}

#[tokio::test(start_paused = true)]
async fn a_refused_write_does_not_stall_the_shard() {
    for days in [0, 7] {
        let (fixture, start) = (Fixture::keeping(days), Instant::now());
        fixture.commit_moves("Fifo", &["a1"]).await;
        fixture.always_on_changes(&Fault::Rejected);
        assert_eq!((fixture.deliver().await, fixture.unpublished()), (None, 1));
        assert!(start.elapsed() < Duration::from_secs(1));
    }
}

#[tokio::test(start_paused = true)]
async fn a_replay_keeps_the_order_of_the_commits_after_a_standard_destination_was_down() {
    let fixture = Fixture::keeping_rows();
    for name in ["a1", "a2", "a3"] {
        fixture.commit_moves("Both", &[name]).await;
    }
    for row in fixture.heads_and_rows().1 {
        fixture.publisher.fail_at(STANDARD, id_of(&row), down(), 4);
    }
    assert_eq!(fixture.deliver().await, None);
    assert_eq!(fixture.sweep_keeping(7).await.published, 3);

    fixture.replay().rows_per_second(1).rows(&Selection::default(), None, LATER).await.unwrap();
    assert_eq!(fixture.moves_at(FIFO), ["a1", "a2", "a3"].repeat(2));
}

#[tokio::test(start_paused = true)]
async fn a_row_that_only_a_standard_destination_has_gets_no_position_before_its_predecessor() {
    let fixture = Fixture::new();
    fixture.commit_moves("Fifo", &["a1"]).await;
    fixture.commit_moves("Both", &["a2"]).await;
    fixture.publisher.fail_at(FIFO, id_of(&fixture.heads_and_rows().1[0]), down(), 4);
    // The second update is the position of the first row.
    fixture.store.on(Operation::Update, Fault::Pass).on(Operation::Update, Fault::Rejected);
    assert_eq!(fixture.deliver().await.as_deref(), Some(HEAD));

    sleep(LATER).await;
    assert_eq!((fixture.sweep().await.waiting, fixture.moves_at(FIFO)), (2, vec![]));
}
