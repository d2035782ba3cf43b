//! Published rows that are kept for audits and replays.

use std::time::Duration;

use oncebox::dynamodb::Store;
use oncebox_testing::{Fault, Operation, item, number, text};
use tokio::time::sleep;

use crate::fixture::{FIFO, Fixture, STANDARD};

#[tokio::test(start_paused = true)]
async fn a_published_row_is_marked_and_expires() {
    let fixture = Fixture::keeping_rows();
    fixture.write("Both", ["a-1"]);
    let mut expected = fixture.row("Both", "a-1");
    assert_eq!(fixture.deliver().await, None);
    expected.remove("pending");
    expected.insert("published_at".to_owned(), number(1_800_000_000_000_u64));
    expected.insert("expires_at".to_owned(), number(1_800_000_000 + 7 * 86_400));
    assert_eq!(fixture.memory.items("outbox"), [expected]);
}

#[tokio::test(start_paused = true)]
async fn a_row_that_the_relay_left_to_the_sweeper_is_marked_too() {
    let fixture = Fixture::keeping_rows();
    fixture.throttle("a-1", 4);
    fixture.write("Standard", ["a-1"]);
    assert_eq!(fixture.deliver().await, None);
    assert!(fixture.memory.items("outbox")[0].contains_key("accepted"));
    assert_eq!(fixture.sweeper().keep_published(7).sweep(fixture.deadline(20)).await.unwrap().published, 1);
    let row = &fixture.memory.items("outbox")[0];
    assert!(row.contains_key("published_at") && !row.contains_key("accepted"), "{row:?}");
}

/// Programs in other languages can forget the attribute `pending`, by which the sweeper finds a row.
#[tokio::test(start_paused = true)]
async fn the_sweeper_finds_every_row_that_the_relay_left_to_it() {
    let fixture = Fixture::keeping_rows();
    let mut row = fixture.row("Standard", "a-1");
    row.remove("pending");
    fixture.memory.put_item("outbox", row);
    fixture.throttle("a-1", 4);
    assert_eq!(fixture.deliver().await, None);
    assert_eq!(fixture.sweeper().keep_published(7).sweep(fixture.deadline(20)).await.unwrap().published, 1);
}

#[tokio::test(start_paused = true)]
async fn marking_a_row_is_retried() {
    for fault in [Fault::ResponseLost, Fault::RequestLost, Fault::Throttled] {
        let fixture = Fixture::keeping_rows();
        fixture.store.on(Operation::Update, fault);
        fixture.write("Standard", ["a-1"]);
        assert_eq!(fixture.deliver().await, None);
        assert!(fixture.memory.items("outbox")[0].contains_key("published_at"));
        assert_eq!((fixture.accepted_by(STANDARD).len(), fixture.store.unused()), (1, 0));
    }
}

#[tokio::test(start_paused = true)]
async fn a_row_that_was_not_marked_is_published_again() {
    let fixture = Fixture::keeping_rows();
    fixture.store.always(Operation::Update, Fault::Throttled);
    fixture.write("Standard", ["a-1"]);
    assert_eq!(fixture.deliver().await, None);
    fixture.store.always(Operation::Update, Fault::Pass);
    sleep(Duration::from_secs(600)).await;
    let sweeper = fixture.sweeper().keep_published(7);
    assert_eq!(sweeper.sweep(fixture.deadline(20)).await.unwrap().published, 1);
    assert!(fixture.memory.items("outbox")[0].contains_key("published_at"));
    assert_eq!(fixture.accepted_by(STANDARD).len(), 2);
}

#[tokio::test(start_paused = true)]
async fn marking_does_not_recreate_a_deleted_row() {
    let fixture = Fixture::keeping_rows();
    fixture.write("Standard", ["a-1"]);
    let memory = fixture.memory.clone();
    fixture.store.before(Operation::Update, || async move {
        let key = item([("pk", text("Order#a")), ("sk", text("a-1"))]);
        memory.delete_batch("outbox", vec![key]).await.unwrap();
    });
    assert_eq!(fixture.deliver().await, None);
    assert_eq!((fixture.rows().len(), fixture.store.unused()), (0, 0));
}

#[tokio::test(start_paused = true)]
async fn a_late_record_of_a_published_row_is_ignored() {
    let fixture = Fixture::keeping_rows();
    fixture.write("Standard", ["a-1"]);
    let record = oncebox_tests::stream_record(&fixture.memory.stream("outbox")[0]);
    for _ in 0..2 {
        assert_eq!(fixture.handle(std::slice::from_ref(&record)).await.unwrap(), None);
        sleep(Duration::from_secs(600)).await;
    }
    assert_eq!(fixture.accepted_by(STANDARD).len(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_row_that_was_published_in_the_meantime_is_not_quarantined() {
    let fixture = Fixture::keeping_rows();
    fixture.reject("a-1", 1);
    fixture.write("Standard", ["a-1"]);
    let (memory, mut published) = (fixture.memory.clone(), fixture.row("Standard", "a-1"));
    published.insert("published_at".to_owned(), number(1));
    fixture.store.before(Operation::Transact, || async move { memory.put_item("outbox", published) });
    assert_eq!(fixture.deliver().await, None);
    assert_eq!((fixture.quarantined().await.len(), fixture.rows().len()), (0, 1));
}

#[tokio::test(start_paused = true)]
async fn a_sweep_does_not_read_published_rows() {
    let fixture = Fixture::keeping_rows();
    fixture.write("Standard", (0..3_000).map(|n| format!("order{n}-1")));
    assert_eq!(fixture.deliver().await, None);
    sleep(Duration::from_secs(600)).await;
    let requests = fixture.store.calls().len();
    let swept = fixture.sweeper().keep_published(7).sweep(fixture.deadline(20)).await.unwrap();
    assert_eq!((swept.read, swept.is_complete, fixture.store.calls().len() - requests), (0, true, 1));
    // With the wrong setting, it reads them, but it does not publish or delete them.
    let swept = fixture.sweeper().sweep(fixture.deadline(20)).await.unwrap();
    assert_eq!((swept.read, swept.published, swept.unreadable), (3_000, 0, 0));
    assert_eq!((fixture.accepted_by(STANDARD).len(), fixture.rows().len()), (3_000, 3_000));
}

/// The index can still contain rows that the relay has just published.
#[tokio::test(start_paused = true)]
async fn a_sweep_of_the_index_ignores_rows_of_the_last_10_seconds() {
    let fixture = Fixture::keeping_rows();
    let sweeper = fixture.sweeper().keep_published(7).sweep_after(Duration::ZERO);
    fixture.write("Fifo", ["a-1"]);
    sleep(Duration::from_secs(9)).await;
    assert_eq!(sweeper.sweep(fixture.deadline(20)).await.unwrap().waiting, 1);
    sleep(Duration::from_secs(1)).await;
    assert_eq!(sweeper.sweep(fixture.deadline(20)).await.unwrap().published, 1);
    assert_eq!(fixture.accepted_by(FIFO), ["a-1"]);
}

#[tokio::test(start_paused = true)]
async fn a_row_that_is_written_as_published_is_not_sent() {
    let fixture = Fixture::keeping_rows();
    let mut row = fixture.row("Standard", "a-1");
    row.insert("published_at".to_owned(), number(1));
    fixture.memory.put_item("outbox", row);
    assert_eq!(fixture.deliver().await, None);
    assert!(fixture.accepted_by(STANDARD).is_empty());
}
