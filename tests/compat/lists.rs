//! The newest release and today's library write and list the rows of one parent, on the simulated DynamoDB.
//!
//! `test_lists.py` compiles this file, with that release as the crate `released`.

use std::time::Duration;

use aws_sdk_dynamodb::operation::query::QueryInput;
use aws_sdk_dynamodb::types::{Put, TransactWriteItem, Update};
use futures::future::{BoxFuture, join_all};
use futures::{FutureExt, TryFutureExt};
use oncebox::consumer::Consumer;
use oncebox::dynamodb::{Database, Item, StoreError, WriteError};
use oncebox::prelude::*;
use oncebox::time::Deadline;
use oncebox_sim::{DynamoDb, Plan};
use oncebox_testing::SqsBatch;
use released::dynamodb as old;
use serde::de::IgnoredAny;
use serde_json::json;
use tokio::time::sleep;

/// Gives the release the connection of a simulated process.
#[derive(Debug)]
struct Connection(Database);

fn failed_read(StoreError { operation, table, code, source }: StoreError) -> old::StoreError {
    old::StoreError { operation, table, code, source }
}

fn failed_write(error: WriteError) -> old::WriteError {
    let WriteError::Cancelled(reasons) = error else { panic!("the plan has no faults") };
    let code = |code| old::CancelCode::parse(Some(&format!("{code:?}")));
    old::WriteError::Cancelled(
        reasons.into_iter().map(|one| old::CancelReason { code: code(one.code), item: one.item }).collect(),
    )
}

type Written<'a> = BoxFuture<'a, Result<(), old::WriteError>>;
type Read<'a, T> = BoxFuture<'a, Result<T, old::StoreError>>;

impl old::Store for Connection {
    fn transact<'a>(&'a self, actions: Vec<TransactWriteItem>, token: &'a str) -> Written<'a> {
        self.0.store().transact(actions, token).map_err(failed_write).boxed()
    }

    fn get<'a>(&'a self, table: &'a str, key: Item) -> Read<'a, Option<Item>> {
        self.0.store().get(table, key).map_err(failed_read).boxed()
    }

    fn transact_get<'a>(&'a self, table: &'a str, keys: Vec<Item>) -> Read<'a, bool> {
        self.0.store().transact_get(table, keys).map_err(failed_read).boxed()
    }

    fn list(&self, request: QueryInput) -> Read<'_, old::Page> {
        let page = self.0.store().list(request).map_ok(|page| old::Page { items: page.items, next: page.next });
        page.map_err(failed_read).boxed()
    }

    fn put(&self, _: Put) -> Written<'_> {
        unreachable!()
    }

    fn update(&self, _: Update) -> Written<'_> {
        unreachable!()
    }

    fn scan<'a>(&'a self, _: &'a str, _: Option<&'a str>, _: Option<Item>) -> Read<'a, old::Page> {
        unreachable!()
    }

    fn query<'a>(&'a self, _: old::Query<'a>, _: Option<Item>) -> Read<'a, old::Page> {
        unreachable!()
    }

    fn query_due<'a>(&'a self, _: &'a str, _: u8, _: i64, _: Option<Item>) -> Read<'a, old::Page> {
        unreachable!()
    }

    fn delete_batch<'a>(&'a self, _: &'a str, _: Vec<Item>) -> Read<'a, Vec<Item>> {
        unreachable!()
    }
}

/// Every third job lists, and stores how many rows it has seen.
fn lists(job: usize) -> bool {
    job.is_multiple_of(3)
}

async fn pause() {
    sleep(Duration::from_millis(fastrand::u64(..400))).await;
}

async fn request_of_release(dynamodb: &DynamoDb, job: usize) {
    let cars = old::Table::new("cars", ["id"]);
    let rows = old::Table::new("bookings", ["pk", "sk"]).guarded_by(&cars, "changes");
    let decide = async |reads: released::effect::Reads| {
        let saw = if lists(job) { Some(reads.all::<IgnoredAny>(rows.list("c")).await?.len()) } else { None };
        let insert = rows.insert(json!({"pk": "c", "sk": job.to_string(), "saw": saw}));
        Ok::<_, Error>((released::outbox::Transaction::new().apply(insert).apply(cars.item("c").add("changes", 1)), ()))
    };
    let outbox = released::outbox::Outbox::new(old::Database::new(Connection(dynamodb.connect())), "outbox", "/test");
    for _ in 0..100 {
        pause().await;
        if outbox.run(decide).await.is_ok() {
            return;
        }
    }
    panic!("job {job} never ends");
}

async fn book(job: Message<usize>, reads: Reads) -> Result<Effects, HandlerError> {
    let cars = Table::new("cars", ["id"]);
    let rows = Table::new("bookings", ["pk", "sk"]).guarded_by(&cars, "changes");
    let saw = if lists(*job) { Some(reads.all::<IgnoredAny>(rows.list("c")).await?.len()) } else { None };
    let insert = Effects::new().apply(rows.insert(json!({"pk": "c", "sk": job.to_string(), "saw": saw})));
    Ok(if job.is_multiple_of(2) { insert } else { insert.apply(cars.item("c").add("changes", 1)) })
}

async fn batch_of_today(dynamodb: &DynamoDb, mut jobs: Vec<usize>) {
    for _ in 0..100 {
        pause().await;
        let database = dynamodb.connect();
        let record = |batch: SqsBatch, job: &usize| {
            let event = json!({"specversion": "1.0", "id": job.to_string(), "source": "/test", "type": "Job", "time": database.now(), "data": job});
            batch.record(&job.to_string(), &event.to_string())
        };
        let batch = jobs.iter().fold(SqsBatch::standard("jobs"), record).to_json();
        let deadline = Deadline::after(database.now(), Duration::from_secs(10));
        let consumer = Consumer::new("jobs", database).inbox("inbox").on_type("Job", book).build().unwrap();
        let mut results = consumer.process(&batch, deadline).await.unwrap().into_iter();
        jobs.retain(|_| results.next().unwrap().is_retried());
        if jobs.is_empty() {
            return;
        }
    }
    panic!("the jobs {jobs:?} never end");
}

/// Returns whether every list has seen the rows of all earlier commits.
fn is_serializable(seed: u64, skips_waits: fn() -> bool) -> bool {
    DynamoDb::simulate(Plan { seed, seconds: 10, ..Plan::default() }, async |dynamodb| {
        let tables = dynamodb.tables().table("cars", ["id"]).table("bookings", ["pk", "sk"]);
        tables.put_value("cars", json!({"id": "c"}));
        dynamodb.skip_waits(skips_waits);
        let late = |_: &TransactWriteItem| if fastrand::bool() { 0 } else { fastrand::u64(..=200) };
        dynamodb.set_lateness(Box::new(move |actions| actions.iter().map(late).collect()));
        futures::join!(
            join_all((0..4).map(|job| request_of_release(&dynamodb, job))),
            join_all([4..8, 8..12].map(|jobs| batch_of_today(&dynamodb, jobs.collect()))),
        );
        assert_eq!(
            (tables.items("bookings").len(), tables.values("cars")),
            (12, vec![json!({"id": "c", "changes": 12})])
        );
        let saw =
            tables.stream("bookings").into_iter().map(|write| write.new_image.unwrap()["saw"].as_n().ok().cloned());
        saw.zip(0..).all(|(saw, earlier)| saw.is_none_or(|saw| saw == earlier.to_string()))
    })
}

#[test]
fn no_list_misses_a_row_of_the_other_version() {
    for seed in 1..=std::env::var("SEEDS").map_or(100, |seeds| seeds.parse().unwrap()) {
        assert!(is_serializable(seed, || false), "seed {seed}");
    }
    assert!((1..=200).any(|seed| !is_serializable(seed, || true)));
}
