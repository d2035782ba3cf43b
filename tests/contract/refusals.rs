//! Every store must refuse the writes that DynamoDB refuses, and in the same way. A consumer quarantines an event whose
//! request was rejected, and retries one whose transaction was cancelled.

mod cases;
mod streams;

use aws_sdk_dynamodb::types::TransactWriteItem;
use oncebox::dynamodb::{CancelCode, Store, WriteError};
use oncebox_testing::Given;
use oncebox_tests::{Dynoxide, MiniStack};

use self::streams::Streams;
use crate::store::{BY_GROUP, INVALID, Kind, ROWS, SINGLES, TestStore, key, put, row};

#[derive(Debug, Clone, Copy, PartialEq)]
enum Answer {
    Accepted,
    /// `ValidationException` for the whole request.
    Rejected,
    /// `ValidationError` for the invalid actions. The library reports a single update that does not fit its item so too.
    Cancelled,
}

#[derive(Debug, Clone, Copy, PartialEq)]
enum Sent {
    InTransaction,
    Alone,
}

/// A case, how it is sent, what the store answers unlike DynamoDB, and the reason.
type Difference = (&'static str, Sent, Answer, &'static str);

const MINISTACK: &[Difference] = &[];

#[rustfmt::skip]
const MEMORY: &[Difference] = &[
    ("ADD with a result of 126 digits", Sent::InTransaction, Answer::Rejected, "It fails as unsupported, which names the cause."),
];

/// Dynoxide runs only in our own tests, which do not rely on these cases.
#[rustfmt::skip]
const DYNOXIDE: &[Difference] = &[
    ("update of a key", Sent::InTransaction, Answer::Accepted, "It checks this only in UpdateItem."),
    ("put with a long index key", Sent::InTransaction, Answer::Accepted, NO_LIMIT),
    ("put with a long index key", Sent::Alone, Answer::Accepted, NO_LIMIT),
    ("update with a long index key", Sent::InTransaction, Answer::Accepted, NO_LIMIT),
    ("update with a long index key", Sent::Alone, Answer::Accepted, NO_LIMIT),
    ("ADD of text", Sent::InTransaction, Answer::Cancelled, LATE_TYPES),
    ("sum with given text", Sent::InTransaction, Answer::Cancelled, LATE_TYPES),
];
const NO_LIMIT: &str = "It limits only the keys of tables.";
const LATE_TYPES: &str = "It checks the types of an expression's values only when the action runs.";

#[test]
fn the_in_memory_store_refuses_what_dynamodb_refuses() {
    // Only the indexes of `Given` check their keys.
    let given = Given::new().table(SINGLES, ["pk"]).table(ROWS, ["pk", "sk"]).index(ROWS, BY_GROUP, ["group", "rank"]);
    let _ = given
        .producer(|kit| kit.memory().clone())
        .when_called(async |memory| compare(memory, Streams::Memory(memory.clone(), 0), MEMORY).await);
}

#[tokio::test]
async fn dynoxide_refuses_what_dynamodb_refuses() {
    let emulator = Dynoxide::start().unwrap();
    let store = TestStore::dynoxide(&emulator.endpoint()).await;
    compare(&*store.store, Streams::open(&emulator.endpoint()).await, DYNOXIDE).await;
}

#[tokio::test]
#[cfg_attr(not(feature = "emulator"), ignore = "`make test-all` installs the emulator")]
async fn ministack_refuses_what_dynamodb_refuses() {
    let emulator = MiniStack::start().unwrap_or_else(|error| panic!("{error}"));
    let store = TestStore::emulated(Kind::MiniStack, &emulator.endpoint(), streams::ACCOUNT).await;
    compare(&*store.store, Streams::open(&emulator.endpoint()).await, MINISTACK).await;
}

async fn compare(store: &dyn Store, mut streams: Streams, known: &[Difference]) {
    store.transact(cases::items(), "items").await.unwrap();
    assert_eq!(streams.count_new().await, cases::items().len());

    let mut found = Vec::new();
    for (number, (name, (in_transaction, alone), actions)) in (0..).zip(cases::all()) {
        let (before, after) = (format!("before-{number}"), format!("after-{number}"));
        let all = [vec![put(row(&before, 1))], actions.clone(), vec![put(row(&after, 1))]].concat();
        let transacted = answer(name, store.transact(all, &before).await, 1);
        for pk in [before, after] {
            let is_written = store.get(SINGLES, key(&pk)).await.unwrap().is_some();
            assert_eq!(is_written, transacted == Answer::Accepted, "{name}: {pk}");
        }
        check_streams(name, transacted, store, &mut streams).await;
        found.extend((transacted != in_transaction).then_some((name, Sent::InTransaction, transacted)));

        let result = match actions.as_slice() {
            [TransactWriteItem { put: Some(put), .. }] => store.put(put.clone()).await,
            [TransactWriteItem { update: Some(update), .. }] => store.update(update.clone()).await,
            _ => continue,
        };
        let written = answer(name, result, 0);
        check_streams(name, written, store, &mut streams).await;
        found.extend((written != alone).then_some((name, Sent::Alone, written)));
    }

    for (name, sent, answer, reason) in known {
        eprintln!("known difference: {name}, {sent:?}: {answer:?}. {reason}");
    }
    let known = Vec::from_iter(known.iter().map(|&(name, sent, answer, _)| (name, sent, answer)));
    let new = Vec::from_iter(found.iter().filter(|each| !known.contains(each)));
    let gone = Vec::from_iter(known.iter().filter(|each| !found.contains(each)));
    assert!(new.is_empty() && gone.is_empty(), "new differences: {new:?}\nlisted, but gone: {gone:?}");
}

/// `valid` is the number of valid actions on each side of the invalid ones.
fn answer(name: &str, result: Result<(), WriteError>, valid: usize) -> Answer {
    match result {
        Ok(()) => Answer::Accepted,
        Err(WriteError::Rejected { code, .. }) if code == INVALID || code == "Unsupported" => Answer::Rejected,
        Err(WriteError::Cancelled(reasons)) if reasons.len() > 2 * valid => {
            for (position, reason) in reasons.iter().enumerate() {
                let is_invalid = (valid..reasons.len() - valid).contains(&position);
                let code = if is_invalid { CancelCode::ValidationError } else { CancelCode::None };
                assert_eq!(reason.code, code, "{name}: {reasons:?}");
            }
            Answer::Cancelled
        }
        Err(error) => panic!("{name}: {error:?}"),
    }
}

/// Checks that a refused write has made no stream record. After an accepted one, it restores the items for the next case.
async fn check_streams(name: &str, answer: Answer, store: &dyn Store, streams: &mut Streams) {
    if answer == Answer::Accepted {
        for put in cases::items().into_iter().filter_map(|action| action.put) {
            store.put(put).await.unwrap();
        }
    }
    let records = streams.count_new().await;
    assert!(answer == Answer::Accepted || records == 0, "{name}: {records} stream records");
}
