//! Producers that publish their events themselves, right after the commit.

use std::collections::BTreeSet;
use std::future;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use oncebox::consumer::{Consumer, HandlerError};
use oncebox::dynamodb::Store;
use oncebox::effect::{Change, Effects};
use oncebox::event::{Emit, Message};
use oncebox::operations::Selection;
use oncebox::outbox::{Destination, Outbox, Transaction};
use oncebox::relay::{OutboundMessage, PublishError, Publisher};
use oncebox_testing::{Fault, Given, Kit, MemoryPublisher, Operation, Scenario, SqsMessage, item, number, text};
use oncebox_tests::{Capture, Paid};
use tokio::sync::OnceCell;
use tokio::time::{Instant, sleep, timeout};

use crate::fixture::{FIFO, Fixture, ROUTES, STANDARD};

fn outbox(fixture: &Fixture) -> Outbox {
    let outbox = Outbox::new(fixture.database.clone(), "outbox", "/test").format(oncebox::outbox::Format::V10);
    outbox.publish_directly(Arc::new(fixture.publisher.clone()), ROUTES.parse().unwrap())
}

/// Returns a transaction with an event for each route.
fn transaction<const N: usize>(routes: [&str; N]) -> Transaction {
    let event = |route| Emit::new(&Paid { account: "a".into() }).route(route);
    routes.into_iter().fold(Transaction::new(), |transaction, route| transaction.emit(event(route)))
}

#[tokio::test(start_paused = true)]
async fn events_are_published_and_their_rows_deleted_before_the_commit_returns() {
    let fixture = Fixture::new();
    let committed = outbox(&fixture).commit(transaction(["Standard"; 3])).await.unwrap();
    assert_eq!(fixture.accepted_by(STANDARD), committed.event_ids);
    assert_eq!((fixture.publisher.batch_sizes(), fixture.rows().len()), (vec![3], 0));
    assert_eq!(fixture.deliver().await, None);
    assert_eq!(fixture.accepted_by(STANDARD).len(), 3);
}

#[tokio::test(start_paused = true)]
async fn only_the_relay_publishes_events_with_a_fifo_destination() {
    let fixture = Fixture::new();
    for route in ["Fifo", "Both"] {
        outbox(&fixture).commit(transaction([route])).await.unwrap();
    }
    assert!(fixture.publisher.accepted().is_empty());
    assert_eq!(fixture.deliver().await, None);
    assert_eq!((fixture.accepted_by(FIFO).len(), fixture.accepted_by(STANDARD).len()), (2, 1));
}

#[tokio::test(start_paused = true)]
async fn nothing_is_published_before_the_commit_is_confirmed() {
    let fixture = Fixture::new();
    fixture.store.always(Operation::Transact, Fault::ResponseLost);
    outbox(&fixture).commit(transaction(["Standard"])).await.unwrap_err();
    assert!(fixture.publisher.accepted().is_empty());
    assert_eq!(fixture.deliver().await, None);
    assert_eq!(fixture.accepted_by(STANDARD).len(), 1);
}

/// The process stops before the event is published, before its row is deleted, and before the deletion is confirmed.
#[tokio::test(start_paused = true)]
async fn the_relay_publishes_what_a_crash_leaves_behind() {
    for (crash, copies) in [("publish", 1), ("delete", 2), ("response", 1)] {
        let fixture = Fixture::new();
        match crash {
            "publish" => fixture.publisher.delay(Duration::from_millis(50)),
            "delete" => drop(fixture.store.before(Operation::DeleteBatch, future::pending)),
            _ => {}
        }
        let outbox = outbox(&fixture);
        let commit = outbox.commit(transaction(["Standard"]));
        let stopped = timeout(Duration::from_millis(10), commit).await;
        assert_eq!(stopped.is_err(), crash != "response");
        fixture.publisher.delay(Duration::ZERO);
        assert_eq!(fixture.deliver().await, None);
        let accepted = fixture.accepted_by(STANDARD);
        assert_eq!((accepted.len(), accepted.iter().collect::<BTreeSet<_>>().len()), (copies, 1), "{crash}");
        assert!(fixture.rows().is_empty());
    }
}

#[tokio::test(start_paused = true)]
async fn a_destination_that_hangs_delays_the_producer_by_100_ms_and_the_others_not_at_all() {
    let fixture = Fixture::new();
    let start = Instant::now();
    outbox(&fixture).commit(transaction(["StandardAndHanging"])).await.unwrap();
    assert!(start.elapsed() <= Duration::from_millis(100), "{:?}", start.elapsed());
    assert_eq!(fixture.accepted_by(STANDARD).len(), 1);
    // The relay knows which destination has accepted the event.
    assert_eq!(fixture.deliver().await, None);
    assert_eq!((fixture.accepted_by(STANDARD).len(), fixture.rows().len()), (1, 1));
}

#[tokio::test(start_paused = true)]
async fn a_table_that_hangs_delays_the_producer_by_100_ms() {
    let fixture = Fixture::new();
    fixture.store.before(Operation::DeleteBatch, future::pending);
    let start = Instant::now();
    outbox(&fixture).commit(transaction(["Standard"])).await.unwrap();
    assert!(start.elapsed() <= Duration::from_millis(100), "{:?}", start.elapsed());
}

#[tokio::test(start_paused = true)]
async fn the_relay_quarantines_an_event_that_a_destination_rejects() {
    let fixture = Fixture::new();
    fixture.reject("01a3185c-5000-7000-8000-000000000001", 2);
    outbox(&fixture).commit(transaction(["Standard"])).await.unwrap();
    assert!(fixture.quarantined().await.is_empty());
    assert_eq!(fixture.deliver().await, None);
    assert_eq!((fixture.quarantined().await.len(), fixture.rows().len()), (1, 0));
}

#[tokio::test(start_paused = true)]
async fn the_relay_waits_until_the_producer_has_published() {
    let fixture = Fixture::new();
    fixture.publisher.delay(Duration::from_millis(40));
    let outbox = outbox(&fixture);
    let relay = async {
        sleep(Duration::from_millis(1)).await;
        assert_eq!(fixture.rows().len(), 1);
        fixture.deliver().await
    };
    let (committed, failed) = tokio::join!(outbox.commit(transaction(["Standard"])), relay);
    assert_eq!((committed.unwrap().event_ids, failed), (fixture.accepted_by(STANDARD), None));
}

#[tokio::test(start_paused = true)]
async fn the_relay_waits_once_for_all_rows() {
    let fixture = Fixture::new();
    for id in (0..100).map(|n| format!("a{n}-1")) {
        let mut row = fixture.row("Standard", &id);
        row.insert("publisher".to_owned(), text("producer"));
        fixture.memory.put_item("outbox", row);
    }
    let start = Instant::now();
    assert_eq!((fixture.deliver().await, fixture.accepted_by(STANDARD).len()), (None, 100));
    assert!(start.elapsed() <= Duration::from_millis(110), "{:?}", start.elapsed());
}

#[tokio::test(start_paused = true)]
async fn published_rows_can_be_kept() {
    let fixture = Fixture::keeping_rows();
    outbox(&fixture).keep_published(7).commit(transaction(["Standard"])).await.unwrap();
    let rows = fixture.memory.items("outbox");
    assert!(rows.len() == 1 && rows[0].contains_key("published_at") && !rows[0].contains_key("pending"), "{rows:?}");
    assert_eq!(fixture.deliver().await, None);
    assert_eq!(fixture.accepted_by(STANDARD).len(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_relay_that_keeps_rows_restores_those_that_the_producer_deleted() {
    let (logs, _guard) = Capture::start("warn");
    let fixture = Fixture::keeping_rows();
    outbox(&fixture).commit(transaction(["Standard"; 10])).await.unwrap();
    fixture.store.on(Operation::Update, Fault::ResponseLost).on(Operation::Update, Fault::Throttled);
    // The second delivery has the restored rows.
    assert_eq!((fixture.deliver().await, fixture.deliver().await), (None, None));
    assert_eq!(fixture.accepted_by(STANDARD).len(), 10);
    assert!(logs.text().contains("OUTBOX_KEEP_DAYS"), "{}", logs.text());
    let rows = fixture.memory.items("outbox");
    assert!(rows.iter().all(|row| row.contains_key("expires_at") && !row.contains_key("pending")), "{rows:?}");

    fixture.replay().rows(&Selection::default(), None, Duration::from_secs(9)).await.unwrap();
    let bodies: Vec<_> = fixture.publisher.accepted().into_iter().map(|(_, message)| message.body).collect();
    assert_eq!(bodies[..10], bodies[10..]);
}

/// The producer has stopped waiting for its delete, which can arrive before, between or after the writes of the others.
#[tokio::test(start_paused = true)]
async fn a_late_delete_of_the_producer_does_not_erase_a_kept_row() {
    for publisher in ["relay", "sweeper", "relay, after the first of two deletes"] {
        let fixture = Fixture::keeping_rows();
        fixture.store.before(Operation::DeleteBatch, future::pending);
        let id = outbox(&fixture).commit(transaction(["Standard"])).await.unwrap().event_ids.remove(0);
        let delete =
            || fixture.memory.delete_batch("outbox", vec![item([("pk", text("Account#a")), ("sk", text(&id))])]);
        assert_eq!(fixture.memory.items("outbox")[0]["pk"], text("Account#a"));
        if publisher.ends_with("deletes") {
            delete().await.unwrap();
        }
        if publisher == "sweeper" {
            sleep(Duration::from_secs(600)).await;
            fixture.sweeper().keep_published(7).sweep(fixture.deadline(20)).await.unwrap();
        }
        fixture.deliver().await;
        assert_eq!(fixture.rows().len(), 1, "{publisher}");
        delete().await.unwrap();
        let selection =
            Selection { aggregate: Some("Account#a".into()), event_id: Some(id.clone()), ..Selection::default() };
        let replayed = fixture.replay().rows(&selection, None, Duration::from_secs(9)).await.unwrap();
        assert_eq!((replayed.published, fixture.accepted_by(STANDARD).pop()), (1, Some(id)), "{publisher}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_row_stays_unpublished_until_its_kept_copy_is_written() {
    let fixture = Fixture::keeping_rows();
    fixture.store.before(Operation::DeleteBatch, future::pending);
    let committed = outbox(&fixture).commit(transaction(["Standard"])).await.unwrap();
    fixture.store.on(Operation::Update, Fault::Rejected);
    fixture.deliver().await;
    assert_eq!(fixture.rows(), committed.event_ids);
}

#[tokio::test(start_paused = true)]
async fn the_row_of_a_producer_that_keeps_rows_keeps_its_key() {
    let fixture = Fixture::keeping_rows();
    fixture.store.before(Operation::Update, future::pending);
    let committed = outbox(&fixture).keep_published(7).commit(transaction(["Standard"])).await.unwrap();
    fixture.deliver().await;
    assert_eq!(fixture.rows(), committed.event_ids);
    assert!(fixture.memory.items("outbox")[0].contains_key("published_at"));
}

/// Needs 150 ms for its connection, which a cancelled request does not complete.
#[derive(Debug, Default)]
struct ColdPublisher(OnceCell<()>);

impl Publisher for ColdPublisher {
    fn publish<'a>(
        &'a self,
        _: &'a Destination,
        messages: &'a [OutboundMessage],
    ) -> BoxFuture<'a, Vec<Result<(), PublishError>>> {
        Box::pin(async move {
            self.0.get_or_init(|| sleep(Duration::from_millis(150))).await;
            vec![Ok(()); messages.len()]
        })
    }
}

#[tokio::test(start_paused = true)]
async fn a_connection_that_is_too_late_for_one_commit_serves_the_next() {
    let fixture = Fixture::new();
    let outbox = outbox(&fixture).publish_directly(Arc::new(ColdPublisher::default()), ROUTES.parse().unwrap());
    let first = outbox.commit(transaction(["Standard"])).await.unwrap();
    sleep(Duration::from_millis(50)).await;
    outbox.commit(transaction(["Standard"])).await.unwrap();
    assert_eq!(fixture.rows(), first.event_ids, "only the first event is left to the relay");
}

/// Emits an event, for account `slow` after half a second.
async fn follow(event: Message<Paid>) -> Result<Effects, HandlerError> {
    let account = event.account.clone();
    let effects = Effects::new().emit(Emit::new(&Paid { account: account.clone() }));
    if account == "slow" {
        sleep(Duration::from_millis(500)).await;
    }
    Ok(effects)
}

fn outbox_of(kit: &Kit, publisher: &MemoryPublisher) -> Outbox {
    kit.outbox().publish_directly(Arc::new(publisher.clone()), r#"{"*": ["https://queue"]}"#.parse().unwrap())
}

fn consumer(publisher: &MemoryPublisher) -> Scenario<Consumer> {
    Given::new().consumer(|kit| {
        let outbox = outbox_of(kit, publisher);
        Consumer::new("follower", kit.database()).inbox("inbox").outbox(outbox).on(follow).build()
    })
}

async fn change(event: Message<Paid>) -> Result<Change, HandlerError> {
    let key = item([("id", text(&event.account))]);
    Ok(Change::once("accounts", key).add("paid", number(1)).emit(Emit::new(&Paid { account: event.account.clone() })))
}

#[test]
fn a_consumer_publishes_the_events_of_a_change() {
    let publisher = MemoryPublisher::default();
    let given = Given::new().table("accounts", ["id"]).item("accounts", item([("id", text("a"))]));
    let build =
        |kit: &Kit| Consumer::new("follower", kit.database()).outbox(outbox_of(kit, &publisher)).on(change).build();
    let scenario = given.consumer(build).when(&Paid { account: "a".into() }).then_applied();
    assert_eq!((publisher.accepted().len(), scenario.kit().memory().items("outbox").len()), (1, 0));
}

#[test]
fn a_consumer_publishes_the_events_of_a_batch_together() {
    let publisher = MemoryPublisher::default();
    let paid = |account: usize| SqsMessage::new(&Paid { account: account.to_string() });
    let scenario = consumer(&publisher).when_batch((0..7).map(paid)).then_applied();
    assert_eq!((publisher.batch_sizes(), scenario.kit().memory().items("outbox").len()), (vec![7], 0));
}

#[test]
fn a_consumer_leaves_events_to_the_relay_if_its_batch_takes_long() {
    let publisher = MemoryPublisher::default();
    let batch = ["fast", "slow"].map(|account| SqsMessage::new(&Paid { account: account.into() }));
    let scenario = consumer(&publisher).when_batch(batch).then_applied();
    let rows = scenario.kit().memory().items("outbox");
    assert_eq!((publisher.accepted().len(), rows.len()), (1, 1));
    assert!(rows[0]["body"].as_s().unwrap().contains("fast"));
}

/// Lambda would take the chain for an endless loop, and stop it.
#[test]
fn a_long_chain_of_events_passes_through_the_relay_before_its_16th_step() {
    let publisher = MemoryPublisher::default();
    let mut scenario = consumer(&publisher);
    let mut message = SqsMessage::new(&Paid { account: "a".into() });
    let mut left_to_relay = Vec::new();
    for step in 1..=20 {
        let published = publisher.accepted().len();
        scenario = scenario.when(message).then_applied();
        let row =
            scenario.kit().memory().stream("outbox").into_iter().rev().find_map(|record| record.new_image).unwrap();
        left_to_relay.extend((publisher.accepted().len() == published).then_some(step));
        message = SqsMessage::body(row["body"].as_s().unwrap());
    }
    assert_eq!(left_to_relay, [8, 16]);
}
