//! Sweeps publish what the stream missed.

use std::sync::Arc;
use std::time::Duration;

use futures::future;
use oncebox::config::Reader;
use oncebox::relay::Config;
use oncebox_testing::{Fault, MemoryPublisher, Operation, item, number, text};
use oncebox_tests::Capture;
use tokio::time::sleep;

use crate::fixture::{FIFO, Fixture, ROUTES, STANDARD};

const OLD: Duration = Duration::from_secs(600);

/// Lets the next sweep read only some pages before its time ends.
fn stop_after(fixture: &Fixture, pages: usize) {
    for _ in 0..pages {
        fixture.store.on(Operation::Scan, Fault::Pass);
    }
    fixture.store.before(Operation::Scan, future::pending).on(Operation::Scan, Fault::Pass);
}

#[tokio::test(start_paused = true)]
async fn old_rows_are_published_in_order() {
    let fixture = Fixture::new();
    fixture.write("Fifo", ["a-2", "a-1", "a-10"]);
    sleep(OLD).await;
    fixture.write("Fifo", ["b-1"]);
    let swept = fixture.sweep().await;
    assert_eq!((swept.published, swept.waiting, swept.is_complete), (3, 1, true));
    assert_eq!(
        (fixture.accepted_by(FIFO), fixture.rows()),
        (["a-1", "a-2", "a-10"].map(Into::into).to_vec(), vec!["b-1".into()])
    );
}

/// A relay that stores its position in the table would miss them.
#[tokio::test(start_paused = true)]
async fn a_sweeper_without_a_stream_finds_rows_that_are_committed_late() {
    let fixture = Fixture::new();
    let sweeper = fixture.sweeper().sweep_after(Duration::ZERO);
    let late = fixture.row("Fifo", "a-1");
    sleep(OLD).await;
    fixture.write("Fifo", ["b-1"]);
    assert_eq!(sweeper.sweep(fixture.deadline(20)).await.unwrap().published, 1);
    fixture.memory.put_item("outbox", late);
    assert_eq!(sweeper.sweep(fixture.deadline(20)).await.unwrap().published, 1);
    assert_eq!((fixture.accepted_by(FIFO), fixture.rows().len()), (vec!["b-1".into(), "a-1".into()], 0));
}

#[tokio::test(start_paused = true)]
async fn later_rows_wait_for_one_that_is_too_new() {
    let fixture = Fixture::new();
    fixture.write("Fifo", ["b-2", "c-1"]);
    sleep(OLD).await;
    fixture.write("Fifo", ["b-1"]);
    let swept = fixture.sweep().await;
    assert_eq!((swept.published, swept.waiting), (1, 2));
    assert_eq!(fixture.accepted_by(FIFO), ["c-1"]);
}

#[tokio::test(start_paused = true)]
async fn a_backlog_waits_for_its_destination_however_long_it_is_down() {
    let mut fixture = Fixture::new();
    fixture.write("Standard", (0..150).map(|n| format!("order{n}-1")));
    fixture.write("Fifo", ["a-1", "a-2"]);
    for id in fixture.rows() {
        fixture.throttle(&id, 1_000);
    }
    for _ in 0..30 {
        sleep(Duration::from_secs(24 * 3600)).await;
        let swept = fixture.sweep().await;
        assert_eq!((swept.published, swept.quarantined, fixture.rows().len()), (0, 0, 152));
    }
    fixture.publisher = MemoryPublisher::default();
    assert_eq!((fixture.sweep().await.published, fixture.accepted_by(FIFO)), (152, vec!["a-1".into(), "a-2".into()]));
}

/// Programs in other languages can forget an attribute.
#[tokio::test(start_paused = true)]
async fn a_row_that_cannot_be_read_is_counted_and_belongs_to_the_backlog() {
    let fixture = Fixture::new();
    fixture.memory.put_item("outbox", item([("pk", text("x")), ("sk", text("y"))]));
    fixture.write("Standard", ["a-1"]);
    sleep(OLD).await;
    let swept = fixture.sweep().await;
    assert_eq!((swept.unreadable, swept.published, fixture.rows()), (1, 1, vec!["y".to_owned()]));
    assert!(swept.backlog_age > Some(OLD), "{:?}", swept.backlog_age);
}

/// `OUTBOX_TABLE` can name another table by mistake.
#[tokio::test(start_paused = true)]
async fn a_row_without_a_partition_key_is_unreadable() {
    let fixture = Fixture::new();
    let memory = fixture.memory.clone().table("outbox", ["order_id"]);
    memory.put_item("outbox", item([("order_id", text("o-1"))]));
    let swept = fixture.sweep().await;
    assert_eq!((swept.unreadable, swept.backlog_age > Some(OLD)), (1, true));
}

#[tokio::test(start_paused = true)]
async fn an_aggregate_keeps_its_order_across_pages() {
    let fixture = Fixture::new();
    fixture.write("Fifo", (0..450).map(|n| format!("a-{n:03}")));
    sleep(OLD).await;
    let swept = fixture.sweeper().sweep(fixture.deadline(600)).await.unwrap();
    assert_eq!((swept.published, swept.is_complete, fixture.rows().len()), (450, true, 0));
    assert!(fixture.accepted_by(FIFO).is_sorted());
}

#[tokio::test(start_paused = true)]
async fn rows_of_another_region_are_left_to_its_sweeper() {
    let fixture = Fixture::new();
    for (id, region) in [("a-1", "eu-west-1"), ("a-2", "us-east-1")] {
        let mut row = fixture.row("Fifo", id);
        row.insert("region".to_owned(), text(region));
        fixture.memory.put_item("outbox", row);
    }
    fixture.write("Fifo", ["a-3"]);
    sleep(OLD).await;
    let mut settings = Reader::new(|name| match name {
        "OUTBOX_TABLE" => Some("outbox".to_owned()),
        "QUARANTINE_TABLE" => Some("quarantine".to_owned()),
        "ROUTES" => Some(ROUTES.to_owned()),
        "AWS_REGION" => Some("us-east-1".to_owned()),
        _ => None,
    });
    let sweeper = Config::read(&mut settings).sweeper(fixture.database.clone(), Arc::new(fixture.publisher.clone()));
    let swept = sweeper.sweep(fixture.deadline(20)).await.unwrap();
    assert_eq!((swept.published, swept.other_regions, swept.waiting), (2, 1, 0));
    assert_eq!((fixture.accepted_by(FIFO), fixture.rows()), (vec!["a-2".into(), "a-3".into()], vec!["a-1".into()]));
}

#[tokio::test(start_paused = true)]
async fn a_destination_that_does_not_respond_is_called_once_in_a_sweep() {
    let fixture = Fixture::new();
    fixture.write("Hanging", (0..4_000).map(|n| format!("a{n:04}-1")));
    fixture.write("Standard", ["z-1"]);
    sleep(OLD).await;
    let swept = fixture.sweep().await;
    assert_eq!((swept.published, swept.read, swept.is_complete), (1, 4_001, true));
    assert!(fixture.publisher.batch_sizes().len() < 10, "{:?}", fixture.publisher.batch_sizes());
}

/// One aggregate needs a request for each row, which takes longer than the time for its page.
#[tokio::test(start_paused = true)]
async fn a_slow_aggregate_does_not_stop_the_others() {
    for (rows, delay) in [(60, 170), (190, 48)] {
        let fixture = Fixture::new();
        fixture.write("Fifo", (0..rows).map(|n| format!("a-{n:03}")));
        fixture.write("Fifo", (0..200).map(|n| format!("b{n:03}-1")));
        fixture.publisher.delay(Duration::from_millis(delay));
        sleep(OLD).await;
        assert!(fixture.sweep().await.waiting > 0);
        let (slow, others): (Vec<_>, Vec<_>) =
            fixture.accepted_by(FIFO).into_iter().partition(|id| id.starts_with('a'));
        assert!(others.len() == 200 && slow.is_sorted(), "{delay} ms: {slow:?}, {} others", others.len());
    }
}

#[tokio::test(start_paused = true)]
async fn a_sweep_ends_in_time_if_the_table_does_not_respond() {
    let fixture = Fixture::new();
    fixture.store.before(Operation::Scan, future::pending);
    let deadline = fixture.deadline(20);
    assert!(!fixture.sweeper().sweep(deadline).await.unwrap().is_complete);
    assert!(deadline.remaining(fixture.database.now()) >= Duration::from_millis(100));
}

/// Programs in other languages can write rows too, for example with microseconds.
#[tokio::test(start_paused = true)]
async fn a_row_with_a_wrong_creation_time_is_published() {
    let fixture = Fixture::new();
    for (id, created_at) in [("a-1", fixture.database.now().as_microsecond()), ("b-1", i64::MIN), ("c-1", i64::MAX)] {
        let mut row = fixture.row("Standard", id);
        row.insert("created_at".to_owned(), number(created_at));
        fixture.memory.put_item("outbox", row);
    }
    assert_eq!(fixture.sweep().await.published, 3);
}

#[tokio::test(start_paused = true)]
async fn a_standard_destination_that_hangs_does_not_block_a_fifo_destination() {
    let fixture = Fixture::new();
    // The first page has 200 rows.
    fixture.write("Hanging", (100..300).map(|n| format!("a{n}-1")));
    fixture.write("Hanging", ["b-1"]);
    fixture.write("Fifo", ["b-2"]);
    sleep(OLD).await;
    fixture.sweep().await;
    assert_eq!(fixture.accepted_by(FIFO), ["b-2"]);
}

#[tokio::test(start_paused = true)]
async fn a_fifo_destination_that_hangs_does_not_block_another_one() {
    let fixture = Fixture::new();
    fixture.write("HangingFifo", (100..400).map(|n| format!("a{n}-1")));
    fixture.write("HangingFifo", ["b-1"]);
    fixture.write("Fifo", ["b-2"]);
    sleep(OLD).await;
    fixture.sweep().await;
    assert_eq!(fixture.accepted_by(FIFO), ["b-2"]);
}

#[tokio::test(start_paused = true)]
async fn a_backlog_for_a_failing_destination_does_not_delay_the_rows_of_others() {
    for delay in [0, 900] {
        let fixture = Fixture::new();
        fixture.publisher.delay(Duration::from_millis(delay));
        for id in (0..4_000).map(|n| format!("a{n:04}-1")) {
            fixture.throttle(&id, 1_000);
            fixture.write("Standard", [id]);
        }
        fixture.write("Fifo", ["z-1"]);
        sleep(OLD).await;
        let swept = fixture.sweep().await;
        assert_eq!((swept.published, swept.is_complete, fixture.accepted_by(FIFO)), (1, true, vec!["z-1".to_owned()]));
        // The first page has 20 requests, each sent four times, and the others have one.
        let requests = fixture.publisher.batch_sizes().len();
        assert!(requests <= 4 * 20 + 21, "{requests} requests with a delay of {delay} ms");
    }
}

/// Such an aggregate does not fit on one page.
#[tokio::test(start_paused = true)]
async fn thousands_of_rows_wait_for_the_first_one_of_their_aggregate() {
    let fixture = Fixture::new();
    fixture.throttle("a-0000", 1_000);
    fixture.write("Fifo", (0..2_500).map(|n| format!("a-{n:04}")));
    sleep(OLD).await;
    let swept = fixture.sweep().await;
    assert_eq!((swept.failed, swept.waiting, fixture.accepted_by(FIFO).len()), (1, 2_499, 0));
}

#[tokio::test(start_paused = true)]
async fn a_row_waits_for_a_failed_one_although_thousands_between_them_have_another_route() {
    let fixture = Fixture::new();
    fixture.throttle("a-0000", 4);
    fixture.write("Fifo", ["a-0000", "a-9999"]);
    fixture.write("None", (1..4_500).map(|n| format!("a-{n:04}")));
    sleep(OLD).await;
    assert_eq!(fixture.sweep().await.read, 4_501);
    assert!(fixture.accepted_by(FIFO).is_empty());
}

#[tokio::test(start_paused = true)]
async fn one_row_that_always_fails_does_not_keep_the_others_waiting() {
    let fixture = Fixture::new();
    // The first page has no other row for this destination, and neither has the second one at its beginning.
    fixture.write("Standard", ["a000-1"]);
    fixture.write("Fifo", (1..200).map(|n| format!("a{n:03}-1")));
    fixture.write("Standard", (0..100).map(|n| format!("b{n:03}-1")));
    for id in ["a000-1", "b000-1"] {
        fixture.throttle(id, 1_000);
    }
    sleep(OLD).await;
    for _ in 0..5 {
        fixture.sweep().await;
    }
    assert_eq!(fixture.rows(), ["a000-1", "b000-1"]);
}

#[tokio::test(start_paused = true)]
async fn an_old_row_of_another_region_belongs_to_the_backlog() {
    let fixture = Fixture::new();
    let mut row = fixture.row("Standard", "a-1");
    row.insert("region".to_owned(), text("eu-west-1"));
    fixture.memory.put_item("outbox", row);
    sleep(OLD).await;
    let swept = fixture.sweeper().region("us-east-1").sweep(fixture.deadline(20)).await.unwrap();
    assert_eq!((swept.other_regions, swept.backlog_age), (1, Some(OLD)));
}

/// Programs in other languages can forget the creation time, or write seconds.
#[tokio::test(start_paused = true)]
async fn an_unpublished_row_without_a_valid_creation_time_belongs_to_the_backlog() {
    let now = Fixture::new().database.now();
    for created_at in [None, Some(now.as_second()), Some(now.as_microsecond())] {
        let fixture = Fixture::new();
        let mut row = fixture.row("Standard", "a-1");
        row.remove("created_at");
        row.extend(created_at.map(|time| ("created_at".to_owned(), number(time))));
        fixture.memory.put_item("outbox", row);
        fixture.throttle("a-1", 4);
        assert!(fixture.sweep().await.backlog_age > Some(OLD), "{created_at:?}");
        assert_eq!(fixture.sweep().await.published, 1);
    }
}

#[tokio::test(start_paused = true)]
async fn a_sweep_continues_where_the_last_one_stopped() {
    for keep_days in [0, 7] {
        let fixture = Fixture::new();
        // Rows without a route stay.
        fixture.write("None", (0..400).map(|n| format!("a{n:03}-1")));
        sleep(Duration::from_secs(60)).await;
        fixture.write("Fifo", ["z-1"]);
        sleep(OLD).await;
        let sweeper = fixture.sweeper().keep_published(keep_days);
        for _ in 0..2 {
            stop_after(&fixture, 1);
            assert!(!sweeper.sweep(fixture.deadline(20)).await.unwrap().is_complete);
            assert!(fixture.accepted_by(FIFO).is_empty());
        }
        let swept = sweeper.sweep(fixture.deadline(20)).await.unwrap();
        assert_eq!((swept.published, swept.read, swept.is_complete), (1, 3, true));
        assert!(swept.backlog_age > Some(OLD), "the rows of the other sweeps belong to the backlog");
        assert_eq!(
            sweeper.sweep(fixture.deadline(20)).await.unwrap().failed,
            400,
            "the next one starts at the beginning"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_sweep_that_continues_an_aggregate_keeps_its_order() {
    let fixture = Fixture::new();
    fixture.throttle("a-0000", 4);
    fixture.write("Fifo", (0..2_500).map(|n| format!("a-{n:04}")));
    sleep(OLD).await;
    let sweeper = fixture.sweeper();
    stop_after(&fixture, 11);
    let swept = sweeper.sweep(fixture.deadline(20)).await.unwrap();
    assert_eq!((swept.failed, swept.waiting, swept.is_complete), (1, 2_199, false));
    let swept = sweeper.sweep(fixture.deadline(20)).await.unwrap();
    assert_eq!((swept.published, swept.waiting, swept.is_complete), (0, 300, true));
    assert_eq!(sweeper.sweep(fixture.deadline(600)).await.unwrap().published, 2_500);
    assert!(fixture.accepted_by(FIFO).is_sorted());
}

#[tokio::test(start_paused = true)]
async fn a_continued_sweep_keeps_the_order_of_the_aggregate_before_it() {
    for keep_days in [0, 7] {
        let fixture = Fixture::new();
        fixture.write("Standard", (0..300).map(|n| format!("b-{n:03}")));
        sleep(OLD).await;
        // This row is too young for the first sweep, whose time ends within `b`.
        fixture.write("Fifo", ["a-1"]);
        let sweeper = fixture.sweeper().keep_published(keep_days);
        stop_after(&fixture, 1);
        assert_eq!(sweeper.sweep(fixture.deadline(20)).await.unwrap().waiting, 1);

        fixture.write("Fifo", ["a-2"]);
        sleep(OLD).await;
        assert_eq!(sweeper.sweep(fixture.deadline(20)).await.unwrap().published, 300);
        sweeper.sweep(fixture.deadline(20)).await.unwrap();
        assert_eq!(fixture.accepted_by(FIFO), ["a-1", "a-2"]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_busy_aggregate_does_not_starve_the_rows_before_it() {
    // The larger aggregate is split.
    for rows in [300, 3_000] {
        let fixture = Fixture::new();
        fixture.publisher.delay(Duration::from_millis(100));
        fixture.write("Fifo", (0..rows).map(|n| format!("b-{n:04}")));
        sleep(OLD).await;
        // This row is too young for the first sweep, and no sweep has the time for all rows of `b`.
        fixture.write("Fifo", ["a-1"]);
        let sweeper = fixture.sweeper();
        for _ in 0..3 {
            assert!(!sweeper.sweep(fixture.deadline(4)).await.unwrap().is_complete);
            sleep(OLD).await;
        }
        let (first, busy): (Vec<_>, Vec<_>) = fixture.accepted_by(FIFO).into_iter().partition(|id| id == "a-1");
        assert!(first.len() == 1 && !busy.is_empty() && busy.is_sorted(), "{rows} rows: {first:?}, {busy:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_sweep_that_cannot_continue_is_followed_by_one_from_the_beginning() {
    let fixture = Fixture::new();
    fixture.write("None", (0..400).map(|n| format!("a{n:03}-1")));
    let sweeper = fixture.sweeper();
    stop_after(&fixture, 1);
    assert_eq!(sweeper.sweep(fixture.deadline(20)).await.unwrap().read, 200);
    fixture.store.on(Operation::Scan, Fault::Rejected);
    assert!(sweeper.sweep(fixture.deadline(20)).await.is_err());
    assert_eq!(sweeper.sweep(fixture.deadline(20)).await.unwrap().read, 400);
}

#[tokio::test(start_paused = true)]
async fn rows_that_use_up_the_time_and_only_fail_do_not_keep_every_sweep_from_the_rest() {
    let fixture = Fixture::new();
    // The first page has 200 rows.
    fixture.write("Hanging", (0..200).map(|n| format!("a{n:03}-1")));
    fixture.write("Standard", ["z-1"]);
    sleep(OLD).await;
    let sweeper = fixture.sweeper();
    for _ in 0..2 {
        stop_after(&fixture, 1);
        sweeper.sweep(fixture.deadline(2)).await.unwrap();
    }
    assert_eq!(fixture.accepted_by(STANDARD), ["z-1"]);
}

#[tokio::test(start_paused = true)]
async fn a_sweep_that_starts_at_the_beginning_again_reports_no_backlog_that_it_has_published() {
    let fixture = Fixture::new();
    fixture.publisher.delay(Duration::from_millis(100));
    fixture.write("Fifo", (0..30).map(|n| format!("a-{n:02}")));
    sleep(OLD).await;
    let sweeper = fixture.sweeper();
    let swept = sweeper.sweep(fixture.deadline(2)).await.unwrap();
    assert_eq!((swept.is_complete, swept.backlog_age), (false, Some(OLD)));
    let swept = sweeper.sweep(fixture.deadline(20)).await.unwrap();
    assert_eq!((swept.is_complete, swept.backlog_age, fixture.rows().len()), (true, None, 0));
}

/// The alarm takes a missing age for a dead sweeper.
#[tokio::test(start_paused = true)]
async fn every_sweep_that_makes_progress_states_the_age_of_the_backlog() {
    let (logs, _guard) = Capture::start("info");
    let fixture = Fixture::new();
    fixture.sweep().await;
    fixture.write("Standard", (0..400).map(|n| format!("a{n:03}-1")));
    sleep(OLD).await;
    stop_after(&fixture, 1);
    assert_eq!(fixture.sweep().await.published, 199);
    stop_after(&fixture, 0);
    fixture.sweep().await;
    let ages: Vec<_> = logs.with_message("sweep done").iter().map(|line| line["BacklogAge"][0].as_f64()).collect();
    assert_eq!(ages, [Some(0.0), Some(600_000.0), None]);
}

/// Such a sweep publishes nothing, and the next one starts at the same place.
#[tokio::test(start_paused = true)]
async fn a_sweep_that_ends_within_its_first_aggregate_does_not_report_an_empty_backlog() {
    for (keep_days, fault) in [(0, None), (7, None), (0, Some(Fault::Rejected))] {
        let (logs, _guard) = Capture::start("info");
        let fixture = if keep_days == 0 { Fixture::new() } else { Fixture::keeping_rows() };
        fixture.write("Standard", (0..400).map(|n| format!("a-{n:03}")));
        sleep(OLD).await;
        match fault {
            Some(fault) => _ = fixture.store.on(Operation::Scan, Fault::Pass).on(Operation::Scan, fault),
            None => stop_after(&fixture, 1),
        }
        let _ = fixture.sweeper().keep_published(keep_days).sweep(fixture.deadline(20)).await;
        let line = &logs.with_message("sweep done")[0];
        assert!(line["Read"] == 200 && line["BacklogAge"].is_null(), "{line}");
        assert_eq!(fixture.rows().len(), 400);
    }
}

#[tokio::test(start_paused = true)]
async fn published_rows_do_not_count_for_the_age_of_the_backlog() {
    let (logs, _guard) = Capture::start("info");
    let fixture = Fixture::new();
    fixture.write("Standard", (0..201).map(|n| format!("a{n:03}-1")));
    sleep(OLD).await;
    assert_eq!(fixture.sweeper().keep_published(7).sweep(fixture.deadline(20)).await.unwrap().published, 201);
    // This sweeper reads the kept rows too.
    stop_after(&fixture, 1);
    assert!(!fixture.sweep().await.is_complete);
    let ages: Vec<_> = logs.with_message("sweep done").iter().map(|line| line["BacklogAge"][0].as_f64()).collect();
    assert_eq!(ages, [Some(0.0), Some(0.0)]);
}

#[tokio::test(start_paused = true)]
async fn a_sweep_logs_one_line_with_a_count_for_each_of_its_most_frequent_errors() {
    let fixture = Fixture::new();
    let sweep = async || {
        let (logs, _guard) = Capture::start("warn");
        sleep(OLD).await;
        fixture.sweep().await;
        logs.with_message("the event was not published; the next sweep tries again")
    };
    fixture.write("Unknown", (0..500).map(|number| format!("a{number}-1")));
    let [line] = &sweep().await[..] else { panic!("all pages share one line") };
    assert!(line["events"] == 500 && line["error"] == r#"there is no route "Unknown" in ROUTES"#, "{line}");

    (0..20).for_each(|number| fixture.write(&format!("Other{number}"), [format!("b{number}-1")]));
    let lines = sweep().await;
    assert_eq!(lines.iter().map(|line| line["events"].as_u64().unwrap()).collect::<Vec<_>>(), [500, 1, 1, 1, 1]);
}
