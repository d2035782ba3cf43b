//! Lists with `guarded_by` on a DynamoDB that applies a transaction's items one by one. `SEEDS=2000` runs more seeds.

mod bookings;
mod random;
mod waits;

use std::time::Duration;

use aws_sdk_dynamodb::types::TransactWriteItem;
use futures::future::join_all;
use oncebox::consumer::Consumer;
use oncebox::dynamodb::{Database, Write};
use oncebox::prelude::*;
use oncebox::time::Deadline;
use oncebox_sim::{DynamoDb, Plan};
use oncebox_testing::SqsBatch;
use serde::{Deserialize, Serialize};
use serde_json::json;
use tokio::time::sleep;

tokio::task_local! {
    static IS_LISTING: ();
}

/// Who waits for the rows that a parent names. All but the first are mutants.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Waits {
    Everybody,
    OnlyLists,
    Nobody,
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
struct Row {
    pk: String,
    sk: String,
    slot: usize,
}

fn simulate<T>(plan: Plan, waits: Waits, test: impl AsyncFnOnce(DynamoDb) -> T) -> T {
    DynamoDb::simulate(plan, async |dynamodb| {
        _ = dynamodb.tables().table("cars", ["id"]).table("bookings", ["pk", "sk"]).table("repairs", ["pk", "sk"]);
        match waits {
            Waits::Everybody => {}
            Waits::OnlyLists => dynamodb.skip_waits(|| IS_LISTING.try_with(|()| ()).is_err()),
            Waits::Nobody => dynamodb.skip_waits(|| true),
        }
        let result = test(dynamodb.clone()).await;
        assert_eq!(dynamodb.mistakes().names(), [""; 0]);
        result
    })
}

fn seeded(seed: u64) -> Plan {
    Plan { seed, seconds: 10, ..Plan::default() }
}

fn seeds() -> std::ops::RangeInclusive<u64> {
    1..=std::env::var("SEEDS").map_or(10, |seeds| seeds.parse().unwrap())
}

fn ms(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

fn cars() -> Table {
    Table::new("cars", ["id"])
}

fn bookings() -> Table {
    Table::new("bookings", ["pk", "sk"]).guarded_by(&cars(), "changes")
}

fn row(sk: impl ToString, slot: usize) -> Row {
    Row { pk: "c".to_owned(), sk: sk.to_string(), slot }
}

fn raise() -> Write {
    cars().item("c").add("changes", 1).or_create()
}

async fn list(reads: &Reads, rows: &Table) -> Result<Vec<Row>, HandlerError> {
    IS_LISTING.scope((), reads.all(rows.list("c").range("a".."z"))).await
}

fn transaction(writes: impl IntoIterator<Item = Write>) -> Transaction {
    writes.into_iter().fold(Transaction::new(), Transaction::apply)
}

fn effects(writes: impl IntoIterator<Item = Write>) -> Effects {
    writes.into_iter().fold(Effects::new(), Effects::apply)
}

fn outbox(dynamodb: &DynamoDb) -> Outbox {
    Outbox::new(dynamodb.connect(), "outbox", "/test").inbox("inbox")
}

/// Lets only the bookings be late.
fn delay_bookings(dynamodb: &DynamoDb, millis: u64) {
    let is_booking = |action: &TransactWriteItem| {
        let (put, update) =
            (action.put().map(|put| put.table_name()), action.update().map(|update| update.table_name()));
        put.or(update).or(action.delete().map(|delete| delete.table_name())) == Some("bookings")
    };
    dynamodb.set_lateness(Box::new(move |actions| {
        actions.iter().map(|action| if is_booking(action) { millis } else { 0 }).collect()
    }));
}

#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
struct Job {
    number: usize,
}
oncebox::event!(Job = "Job", aggregate "Car", id number);

/// A consumer whose handler returns the writes of a job.
fn consumer<F>(database: Database, writes: impl Fn(usize, Reads) -> F + Send + Sync + 'static) -> Consumer
where
    F: Future<Output = Result<Vec<Write>, HandlerError>> + Send + 'static,
{
    let handle = move |job: Message<Job>, reads: Reads| {
        let writes = writes(job.number, reads);
        async move { writes.await.map(effects) }
    };
    Consumer::new("jobs", database).inbox("inbox").quarantine("quarantine").on(handle).build().unwrap()
}

/// Delivers each batch until all of its jobs are acknowledged. A process crashes after the time that `lifetime` returns.
async fn deliver(
    dynamodb: &DynamoDb,
    batches: impl IntoIterator<Item = (Duration, Vec<usize>)>,
    start: impl Fn(Database) -> Consumer,
    lifetime: impl Fn() -> Duration,
) {
    let deliver = async |(delay, mut jobs): (Duration, Vec<usize>)| {
        sleep(delay).await;
        for receives in 1..=100 {
            let database = dynamodb.connect();
            let record = |batch: SqsBatch, number: &usize| {
                let (id, time, data) = (number.to_string(), database.now(), Job { number: *number });
                let event = json!({"specversion": "1.0", "id": id, "source": "/test", "type": "Job", "time": time, "data": data});
                batch.record(&id, &event.to_string()).receive_count(receives)
            };
            let batch = jobs.iter().fold(SqsBatch::standard("jobs"), record).to_json();
            let (deadline, consumer) = (Deadline::after(database.now(), ms(10_000)), start(database));
            if let Ok(results) = tokio::time::timeout(lifetime(), consumer.process(&batch, deadline)).await {
                let mut results = results.unwrap().into_iter();
                jobs.retain(|_| results.next().unwrap().is_retried());
            }
            if jobs.is_empty() {
                return;
            }
            sleep(ms(fastrand::u64(..1000))).await;
        }
        panic!("the jobs {jobs:?} never end");
    };
    join_all(batches.into_iter().map(deliver)).await;
    assert_eq!(dynamodb.tables().items("quarantine"), []);
}

fn never_crashes() -> Duration {
    Duration::from_hours(1)
}
