//! Transactions that a program sends itself, with an `InboxKey`.

use std::time::Duration;

use oncebox::consumer::Verdict;
use oncebox::dynamodb::Store;
use oncebox::event::Envelope;
use oncebox::inbox::{InboxKey, TransactionFailure};
use oncebox::time::{IdGenerator, RandomIds};

use crate::inbox::APPLIED;
use crate::system::{System, message, with_other_data};

const WINDOW: Duration = Duration::from_secs(86_400);

fn key(system: &System, table: &str, consumer: &str, body: &str) -> InboxKey {
    InboxKey::in_format_1(table, consumer, &Envelope::parse(body).unwrap(), system.database.now(), WINDOW)
}

/// Commits the keys in one transaction, and returns how each of them explains a failure.
async fn commit(system: &System, keys: &[InboxKey]) -> Result<(), Vec<TransactionFailure>> {
    let actions = keys.iter().map(|key| key.put().unwrap()).collect();
    let result = system.store.transact(actions, &RandomIds.generate(system.database.now()).to_string()).await;
    result.map_err(|error| keys.iter().enumerate().map(|(index, key)| key.explain(&error, index)).collect())
}

#[tokio::test(start_paused = true)]
async fn an_event_that_the_old_release_applied_is_a_duplicate_only_for_its_consumer() {
    let system = System::in_memory().await;
    for account in APPLIED {
        let send = async |consumer, body: &str| commit(&system, &[key(&system, "inbox", consumer, body)]).await;
        assert_eq!(send("billing", message(account)).await, Err(vec![TransactionFailure::Duplicate]), "{account}");
        assert_eq!(send("billing", &with_other_data(account)).await, Err(vec![TransactionFailure::IdReused]));
        assert_eq!(send("audit", message(account)).await, Ok(()), "{account}");
        assert_eq!(send("audit", message(account)).await, Err(vec![TransactionFailure::Duplicate]), "{account}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_new_row_replaces_that_of_the_old_release_and_a_consumer_finds_it() {
    let system = System::in_memory().await;
    let rows = system.rows("inbox").await.len();
    for account in APPLIED {
        let key = key(&system, "inbox", "billing", message(account));
        system.store.delete_batch("inbox", vec![key.item_key()]).await.unwrap();
        assert_eq!(system.rows("inbox").await.len(), rows - 1, "{account}");

        commit(&system, &[key]).await.unwrap();
        assert_eq!(system.deliver(system.billing(), message(account)).await, Verdict::Duplicate, "{account}");
    }
}

#[tokio::test(start_paused = true)]
async fn with_the_keys_of_both_tables_a_row_in_either_makes_a_duplicate() {
    let (system, body) = (System::in_memory().await, message("applied"));
    let event = Envelope::parse(body).unwrap();
    let new = |consumer| InboxKey::new("new-inbox", consumer, &event, system.database.now(), WINDOW);
    let both = async |consumer| commit(&system, &[new(consumer), key(&system, "inbox", consumer, body)]).await;

    assert_eq!(both("billing").await.unwrap_err()[1], TransactionFailure::Duplicate);
    both("audit").await.unwrap();
    assert_eq!(commit(&system, &[new("audit")]).await, Err(vec![TransactionFailure::Duplicate]));
}

#[tokio::test(start_paused = true)]
async fn in_a_table_without_the_sort_key_the_row_of_another_consumer_is_no_duplicate() {
    let system = System::in_memory().await;
    let send = async |consumer| commit(&system, &[key(&system, "new-inbox", consumer, message("applied"))]).await;
    send("billing").await.unwrap();
    assert_eq!(send("audit").await, Err(vec![TransactionFailure::Rejected]));
}
