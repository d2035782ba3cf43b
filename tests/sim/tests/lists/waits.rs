//! Every wait for rows ends, and what it costs.

use oncebox::dynamodb::Store;
use oncebox_testing::{item, text};
use tokio::time::Instant;

use super::*;

async fn count(outbox: &Outbox) -> Result<usize, Error> {
    outbox.run(async |reads| Ok((Transaction::new(), list(&reads, &bookings()).await?.len()))).await
}

async fn insert(outbox: &Outbox, keys: impl IntoIterator<Item = String>) -> Result<(), CommitError> {
    let rows = keys.into_iter().map(|key| bookings().insert(row(key, 0)));
    outbox.commit(transaction(rows.chain([raise()]))).await.map(drop)
}

/// Runs `work` while `other` is repeated.
async fn beside<T>(other: impl AsyncFn(), work: impl Future<Output = T>) -> T {
    let repeat = async {
        loop {
            other().await;
        }
    };
    tokio::select! { biased; result = work => result, never = repeat => never }
}

#[test]
fn a_list_and_a_write_end_beside_a_busy_parent() {
    for seed in seeds() {
        simulate(seeded(seed), Waits::Everybody, async |dynamodb| {
            delay_bookings(&dynamodb, 3);
            let (own, other) = (outbox(&dynamodb), outbox(&dynamodb));
            let write = async || {
                _ = insert(&other, [format!("b-{}", fastrand::u64(..))]).await;
                sleep(ms(fastrand::u64(..50))).await;
            };
            beside(write, async {
                sleep(ms(100)).await;
                let start = Instant::now();
                assert!(count(&own).await.unwrap() > 0 && start.elapsed() < ms(200), "seed {seed}");
                // It can lose in every attempt, and must then say so in time.
                let result = insert(&own, ["own".to_owned()]).await;
                assert!(matches!(result, Ok(()) | Err(CommitError::Unavailable(_))) && start.elapsed() < ms(6000));
                assert_eq!(dynamodb.tables().item("bookings", ["c", "own"]).is_some(), result.is_ok(), "seed {seed}");
            })
            .await;
        });
    }
}

/// Each row is held about half of the time, so ten of them are hardly ever free together.
#[test]
fn a_list_and_a_write_end_beside_checks_of_all_rows() {
    for seed in seeds().take(100) {
        simulate(seeded(seed), Waits::Everybody, async |dynamodb| {
            delay_bookings(&dynamodb, 0);
            let (outbox, keys) = (outbox(&dynamodb), Vec::from_iter((0..10).map(|number| format!("b-{number}"))));
            insert(&outbox, keys.clone()).await.unwrap();
            let check = async |key: &String| {
                loop {
                    outbox.commit(transaction([bookings().item(("c", key)).if_exists()])).await.unwrap();
                    sleep(ms(fastrand::u64(..10))).await;
                }
            };
            let checks = async || drop::<Vec<()>>(join_all(keys.iter().map(check)).await);
            beside(checks, async {
                sleep(ms(50)).await;
                assert_eq!(count(&outbox).await.unwrap(), 10);
                insert(&outbox, ["own".to_owned()]).await.unwrap();
            })
            .await;
        });
    }
}

#[test]
fn a_row_that_stays_held_fails_a_list_and_a_write_as_a_busy_item_does() {
    simulate(seeded(1), Waits::Everybody, async |dynamodb| {
        delay_bookings(&dynamodb, 60_000);
        let outbox = outbox(&dynamodb);
        beside(async || _ = insert(&outbox, ["late".to_owned()]).await, async {
            sleep(ms(100)).await;
            let start = Instant::now();
            let (listed, written) = futures::join!(count(&outbox), insert(&outbox, ["own".to_owned()]));
            assert!(start.elapsed() < ms(2500));
            assert!(matches!(written, Err(CommitError::Unavailable(_))), "{written:?}");
            let listed = listed.unwrap_err();
            assert!(listed.to_string().contains("others keep writing or checking a row"), "{listed}");
            assert_eq!(axum::response::IntoResponse::into_response(ApiError::from(listed)).status(), 503);
        })
        .await;
        assert_eq!(dynamodb.tables().values::<Row>("bookings"), [row("late", 0)]);
    });
}

#[test]
fn nobody_waits_for_a_row_that_ttl_has_deleted() {
    simulate(seeded(1), Waits::Everybody, async |dynamodb| {
        let outbox = outbox(&dynamodb);
        insert(&outbox, ["expired".to_owned()]).await.unwrap();
        let key = item([("pk", text("c")), ("sk", text("expired"))]);
        dynamodb.tables().delete_batch("bookings", vec![key]).await.unwrap();
        let before = dynamodb.requests();
        assert_eq!(count(&outbox).await.unwrap(), 0);
        insert(&outbox, ["next".to_owned()]).await.unwrap();
        // Each reads the parent, asks for the row once, and then lists or commits.
        assert_eq!(dynamodb.requests() - before, 6);
    });
}

#[test]
fn a_list_sees_all_98_late_rows_with_long_keys() {
    simulate(seeded(1), Waits::Everybody, async |dynamodb| {
        delay_bookings(&dynamodb, 200);
        let outbox = outbox(&dynamodb);
        let keys = |letter: char| (0..98).map(move |number| format!("{letter}{number:01023}"));
        let next = async {
            sleep(ms(60)).await;
            assert_eq!(count(&outbox).await.unwrap(), 98);
            insert(&outbox, keys('c')).await
        };
        futures::try_join!(insert(&outbox, keys('b')), next).unwrap();
        assert_eq!(count(&outbox).await.unwrap(), 196);
    });
}

/// Returns the milliseconds and the requests that 100 events need, which each add a row to one parent.
fn hundred_rows(rows: Table, instances: usize) -> (u128, u64) {
    simulate(seeded(1), Waits::Everybody, async |dynamodb| {
        delay_bookings(&dynamodb, 0);
        let (start, jobs) = (Instant::now(), Vec::from_iter(0..100));
        let batches = jobs.chunks(100 / instances).map(|jobs| (ms(0), jobs.to_vec()));
        let consumer = |database| {
            let rows = rows.clone();
            consumer(database, move |number, _| std::future::ready(Ok(vec![rows.insert(row(number, 0)), raise()])))
        };
        deliver(&dynamodb, batches, consumer, never_crashes).await;
        let parent: serde_json::Value = dynamodb.tables().value("cars", "c").unwrap();
        assert_eq!((dynamodb.tables().items("bookings").len(), parent), (100, json!({"id": "c", "changes": 100})));
        (start.elapsed().as_millis(), dynamodb.requests())
    })
}

#[test]
fn a_hundred_events_that_add_a_row_to_one_parent_are_all_applied_once() {
    for instances in [1, 10] {
        let [plain, guarded] =
            [Table::new("bookings", ["pk", "sk"]), bookings()].map(|rows| hundred_rows(rows, instances));
        println!("{instances} instances, (ms, requests): {plain:?} without guarded_by, {guarded:?} with it");
        assert!(guarded.1 <= if instances == 1 { 100 } else { 310 }, "{guarded:?}");
    }
}

#[test]
fn a_batch_that_lists_needs_at_most_twelve_times_the_requests_at_ten_times_its_size() {
    let requests = |events: usize| {
        simulate(seeded(1), Waits::Everybody, async |dynamodb| {
            delay_bookings(&dynamodb, 0);
            dynamodb.tables().put_value("cars", json!({"id": "c"}));
            let writes = async |number, reads: Reads| {
                let slot = list(&reads, &bookings()).await?.len();
                let total = cars().item("total").add("bookings", 1).or_create();
                Ok(vec![bookings().insert(row(format!("b-{number}"), slot)), total])
            };
            let start = |database| consumer(database, writes);
            deliver(&dynamodb, [(ms(0), Vec::from_iter(0..events))], start, never_crashes).await;
            let slots = dynamodb.tables().values::<Row>("bookings").into_iter().map(|row| row.slot);
            assert!(std::collections::BTreeSet::from_iter(slots).into_iter().eq(0..events));
            dynamodb.requests()
        })
    };
    let (few, many) = (requests(10), requests(100));
    println!("requests of 10 and 100 events that list: {few}, {many}");
    assert!(many <= 12 * few, "{few} {many}");
}
