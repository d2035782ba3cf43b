//! Other languages write a field that is not set as NULL, as an empty text or as 0.

use std::time::Duration;

use aws_sdk_dynamodb::types::AttributeValue;
use oncebox::operations::StoredEvent;
use oncebox::relay::PublishError;
use oncebox_testing::{number, text};
use tokio::time::sleep;

use crate::fixture::{Fixture, QUEUE, STANDARD};

/// Returns outboxes with one such row each, and for how many days they keep it.
fn outboxes() -> impl Iterator<Item = (Fixture, u16)> {
    // The last is Go's zero time in epoch seconds.
    let times = [AttributeValue::Null(true), text(""), number(0), number(-62_135_596_800_i64)];
    let fields = times.map(|time| ("published_at", time)).into_iter().chain([("region", text(""))]);
    fields.flat_map(|field| [(field.clone(), 0), (field, 7)]).map(|((name, value), days)| {
        let fixture = if days == 0 { Fixture::new() } else { Fixture::keeping_rows() };
        let mut row = fixture.row("TopicAndQueue", "a-1");
        row.insert(name.to_owned(), value);
        assert_eq!(StoredEvent::read(&row).unwrap().published_at, None);
        fixture.memory.put_item("outbox", row);
        (fixture, days)
    })
}

async fn sweep_later(fixture: &Fixture, days: u16) -> usize {
    sleep(Duration::from_secs(600)).await;
    let sweeper = fixture.sweeper().region("eu-central-1").keep_published(days);
    sweeper.sweep(fixture.deadline(20)).await.unwrap().published
}

#[track_caller]
fn assert_published_once(fixture: &Fixture, days: u16) {
    assert_eq!([STANDARD, QUEUE].map(|address| fixture.accepted_by(address)), [["a-1"]; 2]);
    assert_eq!(fixture.rows().len(), usize::from(days > 0));
}

#[tokio::test(start_paused = true)]
async fn the_stream_publishes_the_row_once_even_if_it_is_late() {
    for lag in [0, 60] {
        for (fixture, days) in outboxes() {
            sleep(Duration::from_secs(lag)).await;
            assert_eq!(fixture.deliver().await, None);
            assert_eq!(sweep_later(&fixture, days).await, 0);
            assert_published_once(&fixture, days);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_sweep_publishes_the_row_once() {
    for (fixture, days) in outboxes() {
        assert_eq!([sweep_later(&fixture, days).await, sweep_later(&fixture, days).await], [1, 0]);
        assert_eq!(fixture.deliver().await, None);
        assert_published_once(&fixture, days);
    }
}

#[tokio::test(start_paused = true)]
async fn the_row_remembers_which_destinations_have_accepted_it() {
    for (fixture, days) in outboxes() {
        fixture.publisher.fail_at(QUEUE, "a-1", PublishError::Retryable("throttled".into()), 4);
        assert_eq!(fixture.deliver().await, None);
        assert_eq!(sweep_later(&fixture, days).await, 1);
        assert_published_once(&fixture, days);
    }
}

#[tokio::test(start_paused = true)]
async fn a_rejected_row_moves_to_quarantine() {
    for (fixture, _) in outboxes() {
        fixture.reject("a-1", 2);
        assert_eq!(fixture.deliver().await, None);
        assert_eq!((fixture.quarantined().await.len(), fixture.rows().len()), (1, 0));
    }
}
