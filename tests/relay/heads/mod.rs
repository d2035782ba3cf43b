//! A FIFO destination gets the events of an aggregate in the order of their commits, which the stream records of its head have.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use jiff::Timestamp;
use oncebox::consumer::Consumer;
use oncebox::dynamodb::{Database, Item};
use oncebox::event::Envelope;
use oncebox::operations::Selection;
use oncebox::outbox::Format;
use oncebox::prelude::*;
use oncebox::relay::{PublishError, Relay};
use oncebox::time::{Clock, IdGenerator};
use oncebox_testing::{Change, Fault, Operation, SqsBatch, StreamRecord, text};
use oncebox_tests::stream_record;
use serde::{Deserialize, Serialize};
use serde_json::json;
use tokio::time::sleep;
use uuid::Uuid;

mod recovery;

use crate::fixture::{FIFO, Fixture, ROUTES, STANDARD};

const HEAD: &str = "#head";
const LATER: Duration = Duration::from_secs(600);
const RELAY_WAIT: Duration = Duration::from_hours(23);

#[derive(Clone, Serialize, Deserialize)]
struct Moved {
    account: String,
    name: String,
}
oncebox::event!(Moved = "Moved", aggregate "Account", id account);

/// Returns an event whose account is the first letter of its name.
fn moved(route: &str, name: &str) -> Emit {
    Emit::new(&Moved { account: name[..1].to_owned(), name: name.to_owned() }).route(route)
}

/// Each id sorts before all earlier ones, as random ids of one millisecond can.
#[derive(Debug)]
struct FallingIds;

impl IdGenerator for FallingIds {
    fn generate(&self, _now: Timestamp) -> Uuid {
        static NEXT: AtomicU64 = AtomicU64::new(u64::MAX);
        Uuid::from_u64_pair(0, NEXT.fetch_sub(1, Ordering::Relaxed))
    }
}

#[derive(Debug)]
struct ClockOf(Database);

impl Clock for ClockOf {
    fn now(&self) -> Timestamp {
        self.0.now()
    }
}

impl Fixture {
    fn outbox_with_heads(&self) -> Outbox {
        let database = Database::new(self.memory.clone()).with_time(ClockOf(self.database.clone()), FallingIds);
        Outbox::new(database, "outbox", "/test").routes(ROUTES.parse().unwrap()).format(Format::V10)
    }

    async fn commit_moves(&self, route: &str, names: &[&str]) {
        let events = names.iter().map(|name| moved(route, name));
        self.outbox_with_heads().commit(events.fold(Transaction::new(), Transaction::emit)).await.unwrap();
    }

    /// Returns the records of the heads, and those of the new rows.
    fn heads_and_rows(&self) -> (Vec<StreamRecord>, Vec<StreamRecord>) {
        let written = self.memory.stream("outbox").into_iter().filter(|record| record.change != Change::Remove);
        let (heads, mut rows): (Vec<_>, Vec<_>) = written.partition(|record| record.keys["sk"] == text(HEAD));
        rows.retain(|record| record.change == Change::Insert);
        (heads, rows)
    }

    async fn handle_records<'a>(&self, records: impl IntoIterator<Item = &'a StreamRecord>) -> Option<String> {
        self.handle(&Vec::from_iter(records.into_iter().map(stream_record))).await.unwrap()
    }

    fn moves_at(&self, address: &str) -> Vec<String> {
        let accepted = self.publisher.accepted().into_iter().filter(|(to, _)| to.address() == address);
        accepted.map(|(_, message)| name_in(&message.body)).collect()
    }

    fn operations(&self) -> Vec<Operation> {
        self.store.calls().into_iter().map(|call| call.operation).collect()
    }
}

fn name_in(body: &str) -> String {
    serde_json::from_str::<Moved>(Envelope::parse(body).unwrap().data.get()).unwrap().name
}

fn down() -> PublishError {
    PublishError::Retryable("down".into())
}

fn id_of(row: &StreamRecord) -> &str {
    row.keys["sk"].as_s().unwrap()
}

#[tokio::test(start_paused = true)]
async fn the_heads_give_the_order_and_cost_no_request_if_the_batch_has_their_rows() {
    let fixture = Fixture::new();
    fixture.commit_moves("Fifo", &["a1", "a2", "a3"]).await;
    fixture.commit_moves("Fifo", &["a4"]).await;
    let (heads, rows) = fixture.heads_and_rows();

    assert_eq!(fixture.handle_records(heads.iter().chain(rows.iter().rev())).await, None);
    assert_eq!(fixture.moves_at(FIFO), ["a1", "a2", "a3", "a4"]);
    assert_eq!((fixture.operations(), fixture.rows()), (vec![Operation::DeleteBatch], vec![]));
}

#[tokio::test(start_paused = true)]
async fn a_row_is_published_with_its_head_whichever_record_comes_first() {
    let fixture = Fixture::new();
    fixture.commit_moves("Fifo", &["a1"]).await;
    fixture.commit_moves("Fifo", &["a2"]).await;
    let (heads, rows) = fixture.heads_and_rows();

    assert_eq!(fixture.handle_records(&rows[1..]).await, None);
    assert_eq!((fixture.moves_at(FIFO), fixture.operations()), (vec![], vec![]));
    assert_eq!(fixture.handle_records(&heads).await, None);
    assert_eq!(fixture.handle_records(&rows[..1]).await, None);
    // Lambda delivers the heads again.
    assert_eq!(fixture.handle_records(&heads).await, None);
    assert_eq!(fixture.moves_at(FIFO), ["a1", "a2"]);
    assert!(fixture.rows().is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_head_and_a_row_have_these_attributes() {
    let fixture = Fixture::new();
    let transaction =
        Transaction::new().emit(moved("Fifo", "a1")).emit(moved("Standard", "a2")).emit(moved("Both", "a3"));
    let ids = fixture.outbox_with_heads().region("eu-central-1").commit(transaction).await.unwrap().event_ids;

    let row = |id: &str| fixture.memory.item("outbox", ["Account#a", id]).unwrap();
    let positions = Vec::from_iter(ids.iter().map(|id| row(id).get("commit_position").cloned()));
    assert_eq!(positions, [Some(text(format!("{}.00", ids[0]))), None, Some(text(format!("{}.01", ids[0])))]);
    let rows = format!(
        r#"[{{"sk":"{}","route":"Fifo","type":"Moved"}},{{"sk":"{}","route":"Both","type":"Moved"}}]"#,
        ids[0], ids[2]
    );
    let now = fixture.database.now();
    let head = json!({
        "pk": "Account#a", "sk": HEAD, "region": "eu-central-1", "rows": rows,
        "published_at": now.as_millisecond(), "expires_at": now.as_second() + 3600,
    });
    assert_eq!(row(HEAD), oncebox::dynamodb::to_item(&head).unwrap());
}

#[tokio::test(start_paused = true)]
async fn only_fifo_events_get_a_head_and_need_format_10() {
    let fixture = Fixture::new();
    fixture.commit_moves("Standard", &["a1", "a2"]).await;
    let unset = fixture.outbox_with_heads().format(Format::default());
    unset.commit(Transaction::new().emit(moved("Standard", "a3"))).await.unwrap();
    let error = unset.commit(Transaction::new().emit(moved("Both", "a4"))).await.unwrap_err();
    assert!(matches!(&error, CommitError::Misconfigured(problem) if problem.contains("OUTBOX_FORMAT must be 10")));

    let items = fixture.memory.items("outbox");
    assert!(
        items.len() == 3 && items.iter().all(|item| item.contains_key("body") && !item.contains_key("commit_position"))
    );
}

#[tokio::test(start_paused = true)]
async fn a_head_is_one_of_the_100_actions() {
    let fixture = Fixture::new();
    let events = |count| (0..count).map(|number| moved("Fifo", &format!("a{number}")));
    let commit = async |count| {
        fixture.outbox_with_heads().commit(events(count).fold(Transaction::new(), Transaction::emit)).await
    };

    assert!(matches!(commit(100).await, Err(CommitError::Invalid(problem)) if problem.contains("101 actions")));
    commit(99).await.unwrap();
    assert_eq!(fixture.deliver().await, None);
    assert_eq!(fixture.moves_at(FIFO), Vec::from_iter((0..99).map(|number| format!("a{number}"))));
}

#[tokio::test(start_paused = true)]
async fn a_row_that_a_read_misses_is_read_again_after_dynamodb_has_applied_it() {
    let fixture = Fixture::new();
    fixture.commit_moves("Fifo", &["a1"]).await;
    let (heads, rows) = fixture.heads_and_rows();
    let (memory, row) = (fixture.memory.clone(), rows[0].new_image.clone().unwrap());
    fixture.database.store().delete_batch("outbox", vec![rows[0].keys.clone()]).await.unwrap();
    // The second request is `TransactGetItems`.
    fixture.store.on(Operation::Get, Fault::Pass);
    fixture.store.before(Operation::Get, move || async move { memory.put_item("outbox", row) });

    assert_eq!(fixture.handle_records(&heads).await, None);
    assert_eq!(fixture.moves_at(FIFO), ["a1"]);
}

#[tokio::test(start_paused = true)]
async fn a_row_that_cannot_be_read_holds_back_only_its_aggregate() {
    let fixture = Fixture::new();
    for name in ["b1", "a1", "a2", "b2"] {
        fixture.commit_moves("Fifo", &[name]).await;
    }
    let (heads, mut rows) = fixture.heads_and_rows();
    rows.remove(1);
    fixture.store.on(Operation::Get, Fault::Rejected);

    assert_eq!(fixture.handle_records(heads.iter().chain(&rows)).await.as_ref(), Some(&heads[1].sequence));
    assert_eq!(fixture.moves_at(FIFO), ["b1", "b2"]);
    assert_eq!(fixture.handle_records(&heads[1..]).await, None);
    assert_eq!(fixture.moves_at(FIFO), ["b1", "b2", "a1", "a2"]);
}

#[tokio::test(start_paused = true)]
async fn the_sweeper_keeps_the_order_of_the_heads_after_an_outage_of_the_destination() {
    let fixture = Fixture::new();
    fixture.commit_moves("Both", &["a1", "a2"]).await;
    fixture.commit_moves("Both", &["a3"]).await;
    let (heads, rows) = fixture.heads_and_rows();
    fixture.publisher.fail_at(FIFO, id_of(&rows[0]), down(), 4);

    assert_eq!(fixture.handle_records(&heads).await.as_ref(), Some(&heads[0].sequence));
    assert_eq!((fixture.moves_at(FIFO).len(), fixture.moves_at(STANDARD).len()), (0, 3));
    sleep(LATER).await;
    let swept = fixture.sweep().await;
    assert_eq!((swept.read, swept.published, swept.unreadable), (3, 3, 0));
    assert_eq!(fixture.moves_at(FIFO), ["a1", "a2", "a3"]);
    assert_eq!((fixture.moves_at(STANDARD).len(), fixture.rows()), (3, vec![]));
}

#[tokio::test(start_paused = true)]
async fn a_sweep_and_a_replay_keep_the_order_of_a_commit_that_the_relay_has_missed() {
    let fixture = Fixture::keeping_rows();
    fixture.commit_moves("Fifo", &["a1", "a2", "a3"]).await;
    sleep(RELAY_WAIT).await;

    fixture.sweeper().keep_published(7).sweep(fixture.deadline(20)).await.unwrap();
    let replayed = fixture.replay().rows_per_second(1).rows(&Selection::default(), None, LATER).await.unwrap();
    assert_eq!((replayed.read, replayed.published, replayed.unpublished), (3, 3, 0));
    assert_eq!(fixture.moves_at(FIFO), ["a1", "a2", "a3"].repeat(2));
}

#[tokio::test(start_paused = true)]
async fn a_sweeper_that_does_not_wait_leaves_a_new_row_whose_predecessor_it_has_not_found() {
    let fixture = Fixture::new();
    fixture.commit_moves("Fifo", &["a1", "a2"]).await;
    let (_, rows) = fixture.heads_and_rows();
    fixture.database.store().delete_batch("outbox", vec![rows[0].keys.clone()]).await.unwrap();
    let sweeper = fixture.sweeper().sweep_after(Duration::ZERO);

    assert_eq!(sweeper.sweep(fixture.deadline(20)).await.unwrap().waiting, 1);
    fixture.memory.put_item("outbox", rows[0].new_image.clone().unwrap());
    sweeper.sweep(fixture.deadline(20)).await.unwrap();
    assert_eq!(fixture.moves_at(FIFO), ["a1", "a2"]);
}

#[tokio::test(start_paused = true)]
async fn kept_rows_are_replayed_in_the_order_of_their_commits_and_their_head_expires() {
    let fixture = Fixture::keeping_rows();
    fixture.commit_moves("Fifo", &["a1", "a2"]).await;
    fixture.commit_moves("Fifo", &["a3"]).await;

    assert_eq!(fixture.deliver().await, None);
    assert_eq!(fixture.operations(), [Operation::Update; 3]);
    fixture.replay().rows_per_second(1).rows(&Selection::default(), None, LATER).await.unwrap();
    assert_eq!(fixture.moves_at(FIFO), ["a1", "a2", "a3"].repeat(2));
    let expires = |item: &Item| item.contains_key("expires_at") && !item.contains_key("pending");
    assert!(fixture.memory.items("outbox").iter().all(expires));
}

#[tokio::test(start_paused = true)]
async fn a_head_that_the_relay_could_not_delete_is_no_backlog_and_is_swept() {
    let fixture = Fixture::new();
    fixture.commit_moves("Fifo", &["a1"]).await;
    fixture.store.on(Operation::DeleteBatch, Fault::Unprocessed(1));
    assert_eq!(fixture.deliver().await, None);
    assert_eq!(fixture.rows(), [HEAD]);

    sleep(LATER).await;
    let swept = fixture.sweep().await;
    assert_eq!((swept.read, swept.waiting, swept.unreadable, swept.backlog_age), (0, 0, 0, None));
    assert_eq!((fixture.moves_at(FIFO).len(), fixture.rows()), (1, vec![]));
}

#[tokio::test(start_paused = true)]
async fn relays_that_divide_the_routes_each_publish_their_own_rows_of_a_head() {
    const OTHER: &str = "https://other.fifo";
    let mut fixture = Fixture::new();
    let all = json!({"Fifo": [FIFO], "Other": [OTHER], "Standard": [STANDARD]});
    let events = [("Other", "a1"), ("Fifo", "a2"), ("Standard", "a3"), ("Other", "a4"), ("Fifo", "a5")];
    let transaction =
        events.map(|(route, name)| moved(route, name)).into_iter().fold(Transaction::new(), Transaction::emit);
    fixture.outbox_with_heads().routes(all.to_string().parse().unwrap()).commit(transaction).await.unwrap();
    let (heads, rows) = fixture.heads_and_rows();

    for (route, address, expected) in
        [("Fifo", FIFO, &["a2", "a5"][..]), ("Other", OTHER, &["a1", "a4"]), ("Standard", STANDARD, &["a3"])]
    {
        let routes = json!({route: [address]}).to_string().parse().unwrap();
        fixture.relay = Relay::new(fixture.database.clone(), Arc::new(fixture.publisher.clone()), "outbox", routes);
        let own = rows.iter().filter(|row| row.new_image.as_ref().unwrap()["route"] == text(route));
        assert_eq!(fixture.handle_records(heads.iter().chain(own.rev())).await, None);
        assert_eq!(fixture.moves_at(address), expected);
    }
    assert_eq!((fixture.publisher.accepted().len(), fixture.rows()), (5, vec![]));
}

#[tokio::test(start_paused = true)]
async fn the_relay_leaves_the_head_of_another_region_alone() {
    let fixture = Fixture::new();
    let outbox = fixture.outbox_with_heads().region("us-east-1");
    outbox.commit(Transaction::new().emit(moved("Fifo", "a1"))).await.unwrap();

    assert_eq!(fixture.deliver().await, None);
    assert_eq!((fixture.moves_at(FIFO), fixture.operations()), (vec![], vec![]));
}

#[tokio::test(start_paused = true)]
async fn a_row_without_a_head_is_sorted_among_the_others_by_its_sequence() {
    let fixture = Fixture::new();
    // An outbox that does not know the routes writes no head.
    let without_heads = Outbox::new(fixture.database.clone(), "outbox", "/test");
    for (outbox, sequence) in [(without_heads, 2), (fixture.outbox_with_heads(), 1), (fixture.outbox_with_heads(), 3)] {
        let event = moved("Fifo", &format!("a{sequence}")).sequence(sequence);
        outbox.commit(Transaction::new().emit(event)).await.unwrap();
    }
    assert_eq!(fixture.deliver().await, None);
    assert_eq!(fixture.moves_at(FIFO), ["a1", "a2", "a3"]);
}

/// Lets four handlers emit two events each, and returns the events in the order of their commits.
async fn share_transactions(fixture: &Fixture) -> Vec<String> {
    let handler = async |event: Message<Moved>| {
        let [first, second] = ["x", "y"].map(|part| moved("Fifo", &format!("{}{part}", event.name)));
        Ok::<_, HandlerError>(Effects::new().emit(first).emit(second))
    };
    let builder = Consumer::new("mover", fixture.database.clone()).inbox("inbox").quarantine("quarantine");
    let consumer = builder.outbox(fixture.outbox_with_heads()).on(handler).build().unwrap();
    let batch = ["a1", "a2", "a3", "a4"].into_iter().fold(SqsBatch::standard("mover"), |batch, name| {
        let event = json!({
            "specversion": "1.0", "id": name, "source": "/test", "type": "Moved", "time": fixture.database.now().to_string(),
            "aggregatetype": "Account", "subject": "a", "data": {"account": "a", "name": name},
        });
        batch.record(name, &event.to_string())
    });
    assert!(consumer.handle(&batch.to_json(), fixture.deadline(30)).await.unwrap().batch_item_failures.is_empty());

    let (heads, rows) = fixture.heads_and_rows();
    assert!(heads.len() < 4, "no handlers have shared a transaction");
    assert_eq!(rows.len(), 8);
    rows.iter().map(|row| name_in(row.new_image.as_ref().unwrap()["body"].as_s().unwrap())).collect()
}

#[tokio::test(start_paused = true)]
async fn handlers_that_share_a_transaction_share_its_head() {
    let fixture = Fixture::new();
    let committed = share_transactions(&fixture).await;
    assert_eq!(fixture.handle_records(&fixture.heads_and_rows().0).await, None);
    assert_eq!(fixture.moves_at(FIFO), committed);
}

#[tokio::test(start_paused = true)]
async fn a_sweeper_without_a_relay_and_a_replay_keep_the_order_of_a_shared_transaction() {
    let fixture = Fixture::keeping_rows();
    let committed = share_transactions(&fixture).await;
    assert_eq!(fixture.heads_and_rows().0.len(), 1);
    sleep(LATER).await;

    fixture.sweeper().keep_published(7).sweep_after(Duration::ZERO).sweep(fixture.deadline(20)).await.unwrap();
    assert_eq!(fixture.moves_at(FIFO), committed);
    fixture.replay().rows_per_second(1).rows(&Selection::default(), None, LATER).await.unwrap();
    assert_eq!(fixture.moves_at(FIFO)[8..], committed);
}

#[tokio::test(start_paused = true)]
async fn a_direct_row_that_is_not_applied_yet_is_not_marked_as_published() {
    let fixture = Fixture::keeping_rows();
    let mut row = fixture.row("Standard", "a-1");
    row.extend([("publisher".to_owned(), text("producer")), ("keep_days".to_owned(), oncebox_testing::number(7))]);
    fixture.memory.put_item("outbox", row.clone());
    let (_, rows) = fixture.heads_and_rows();
    fixture.database.store().delete_batch("outbox", vec![rows[0].keys.clone()]).await.unwrap();

    assert_eq!(fixture.handle_records(&rows).await, None);
    assert_eq!(fixture.memory.items("outbox"), []);
}

#[tokio::test(start_paused = true)]
async fn a_fired_timer_takes_its_place_among_the_commits() {
    let fixture = Fixture::new();
    let memory = fixture.memory.clone().table("timers", ["pk", "sk"]);
    let timers = ["a2", "a3", "a4"].into_iter().zip(1..).map(|(name, seconds)| (name, Duration::from_secs(seconds)));
    let schedule = |all: Transaction, (name, delay)| all.schedule(name, delay, moved("Fifo", name));
    fixture.outbox_with_heads().timers("timers").commit(timers.fold(Transaction::new(), schedule)).await.unwrap();
    assert!(memory.items("outbox").is_empty());

    fixture.commit_moves("Fifo", &["a1"]).await;
    let firing = fixture.sweeper().fire_timers("timers").format(Format::V10);
    assert_eq!(firing.sweep(fixture.deadline(120)).await.unwrap().published, 3);
    fixture.commit_moves("Fifo", &["a5"]).await;

    let (heads, rows) = fixture.heads_and_rows();
    assert_eq!(fixture.handle_records(rows.iter().rev()).await, None);
    assert!(fixture.moves_at(FIFO).is_empty());
    assert_eq!(fixture.handle_records(&heads).await, None);
    assert_eq!(fixture.moves_at(FIFO), ["a1", "a2", "a3", "a4", "a5"]);
}
