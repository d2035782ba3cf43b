//! The producer's transaction, with lost responses and errors.

use std::future;
use std::pin::pin;
use std::time::Duration;

use aws_sdk_dynamodb::types::{Put, Update};
use futures::FutureExt;
use oncebox::dynamodb::{CancelCode, Store, Table};
use oncebox::event::Emit;
use oncebox::outbox::{CommitError, Format, Outbox, Transaction};
use oncebox::telemetry::redacted_message;
use oncebox_testing::{
    Fault, Given, MemoryStore, Operation, Producer, Scenario, ScriptedStore, database, item, number, text,
};
use oncebox_tests::{Paid, sdk_action};

fn given() -> Scenario<Producer<Outbox>> {
    let account = item([("id", text("a")), ("balance", number(0))]);
    Given::new().table("accounts", ["id"]).item("accounts", account).producer(|kit| kit.outbox())
}

fn paid() -> Emit {
    Emit::new(&Paid { account: "a".into() }).sequence(7)
}

fn transaction() -> Transaction {
    let update = Update::builder()
        .table_name("accounts")
        .key("id", text("a"))
        .update_expression("ADD balance :one")
        .expression_attribute_values(":one", number(1))
        .build();
    Transaction::new().update(update.unwrap()).emit(paid())
}

#[test]
fn a_committed_event_is_stored_as_it_is_published() {
    let body = concat!(
        r#"{"specversion":"1.0","id":"01a3185c-5000-7000-8000-000000000001","source":"/test","type":"Paid","subject":"a","#,
        r#""time":"2027-01-15T08:00:00Z","datacontenttype":"application/json","aggregatetype":"Account","sequence":"7","#,
        r#""schemaversion":"1","data":{"account":"a"}}"#
    );
    given().when_called(async |outbox| outbox.commit(transaction()).await).then_item(
        "outbox",
        ["Account#a", "01a3185c-5000-7000-8000-000000000001"],
        |row| {
            let expected = item([
                ("pk", text("Account#a")),
                ("sk", text("01a3185c-5000-7000-8000-000000000001")),
                ("pending", text("Account#a")),
                ("body", text(body)),
                ("route", text("Account")),
                ("event_type", text("Paid")),
                ("sequence", number(7)),
                ("created_at", number(1_800_000_000_000_u64)),
            ]);
            assert_eq!(*row, expected);
        },
    );
}

/// The condition on the row is true again when the relay has deleted it, so only the token prevents a second payment.
#[test]
fn a_retry_after_the_relay_deleted_the_row_changes_nothing() {
    given()
        .with_fault(Fault::ResponseLost)
        .before_commit(|memory| {
            let rows = memory.items("outbox").into_iter();
            let keys: Vec<_> = rows.map(|row| item([("pk", row["pk"].clone()), ("sk", row["sk"].clone())])).collect();
            assert_eq!(keys.len(), 1);
            memory.delete_batch("outbox", keys).now_or_never().unwrap().unwrap();
        })
        .when_called(async |outbox| outbox.commit(transaction()).await)
        .then_returned(|result| assert_eq!(result.as_ref().unwrap().event_ids.len(), 1))
        .then_item("accounts", ["a"], |account| assert_eq!(account["balance"], number(1)))
        .then_no_item("outbox", ["Account#a", "01a3185c-5000-7000-8000-000000000001"]);
}

#[tokio::test(start_paused = true)]
async fn a_process_that_stalls_after_a_lost_response_sends_no_token_that_dynamodb_has_forgotten() {
    let with_timer = transaction().schedule("reminder", Duration::from_secs(3600), paid());
    for transaction in [transaction(), with_timer] {
        let memory = MemoryStore::new().table("accounts", ["id"]).table("timers", ["pk", "sk"]);
        let store = ScriptedStore::new(memory.clone());
        store.on(Operation::Transact, Fault::ResponseLost);
        let outbox = Outbox::new(database(store.clone()), "outbox", "/test").timers("timers").format(Format::V10);

        let mut commit = pin!(outbox.commit(transaction));
        while memory.items("outbox").is_empty() {
            assert!(futures::poll!(&mut commit).is_pending());
        }
        // Meanwhile, the relay publishes the event and deletes its row.
        let row = memory.items("outbox").remove(0);
        memory.delete_batch("outbox", vec![item(["pk", "sk"].map(|key| (key, row[key].clone())))]).await.unwrap();
        tokio::time::sleep(Duration::from_secs(11 * 60)).await;

        let result = commit.await;
        assert_eq!((&memory.items("accounts")[0]["balance"], store.calls().len()), (&number(1), 1));
        assert!(matches!(result, Err(CommitError::OutcomeUnknown { .. })), "{result:?}");
    }
}

#[test]
fn two_commits_have_different_tokens() {
    given()
        .when_called(async |outbox| outbox.commit(transaction()).await)
        .when_called(async |outbox| outbox.commit(transaction()).await)
        .then_item("accounts", ["a"], |account| assert_eq!(account["balance"], number(2)));
}

#[test]
fn an_outcome_that_stays_unknown_is_reported() {
    given()
        .with_fault(Fault::ResponseLost)
        .with_constant_fault(Fault::Throttled)
        .when_called(async |outbox| outbox.commit(transaction()).await)
        .then_returned(|result| {
            assert!(matches!(result, Err(CommitError::OutcomeUnknown { event_ids, .. }) if event_ids.len() == 1));
        })
        .then_item("accounts", ["a"], |account| assert_eq!(account["balance"], number(1)));
}

/// The first request may only be slow, and the condition can be true again when it arrives.
#[test]
fn a_false_condition_after_a_request_without_a_response_is_an_unknown_outcome() {
    given()
        .with_fault(Fault::RequestLost)
        .with_fault(Fault::cancelled([CancelCode::ConditionalCheckFailed, CancelCode::None]))
        .when_called(async |outbox| outbox.commit(transaction()).await)
        .then_returned(|result| assert!(matches!(result, Err(CommitError::OutcomeUnknown { .. })), "{result:?}"))
        // A throttled request has certainly ended.
        .with_fault(Fault::Throttled)
        .with_fault(Fault::cancelled([CancelCode::ConditionalCheckFailed, CancelCode::None]))
        .when_called(async |outbox| outbox.commit(transaction()).await)
        .then_returned(|result| assert!(matches!(result, Err(CommitError::ConditionFailed { .. })), "{result:?}"));
}

#[test]
fn errors_say_whether_a_retry_can_help() {
    let create =
        Put::builder().table_name("accounts").item("id", text("a")).condition_expression("attribute_not_exists(id)");
    let create = Transaction::new().write(sdk_action(create.build().unwrap())).emit(paid());
    given()
        .when_called(async |outbox| outbox.commit(create).await)
        .then_returned(|result| assert!(matches!(result, Err(CommitError::ConditionFailed { index: 0, .. }))))
        .then_nothing_written()
        .with_constant_fault(Fault::cancelled([CancelCode::TransactionConflict, CancelCode::None]))
        .when_called(async |outbox| outbox.commit(transaction()).await)
        .then_returned(|result| assert!(matches!(result, Err(CommitError::Unavailable(_)))))
        // An event id exists already.
        .with_constant_fault(Fault::cancelled([CancelCode::None, CancelCode::ConditionalCheckFailed]))
        .when_called(async |outbox| outbox.commit(transaction()).await)
        .then_returned(|result| assert!(matches!(result, Err(CommitError::Rejected(_)))));
}

#[test]
fn an_empty_transaction_succeeds_without_a_request() {
    let scenario = given()
        .when_called(async |outbox| outbox.commit(Transaction::new()).await)
        .then_returned(|result| assert!(result.as_ref().unwrap().event_ids.is_empty()));
    assert!(scenario.kit().store().calls().is_empty());
}

#[test]
fn a_transaction_that_exceeds_a_limit_is_not_sent() {
    let large = |bytes| Paid { account: "x".repeat(bytes) };
    let item = Put::builder().table_name("accounts").item("id", text("b")).item("blob", text("x".repeat(410_000)));
    for (transaction, problem) in [
        ((0..120).fold(Transaction::new(), |all, _| all.emit(paid())), "120"),
        ((0..60).fold(Transaction::new(), |all, _| all.emit(large(50_000))), "bytes is larger than"),
        (Transaction::new().write(sdk_action(item.build().unwrap())).emit(paid()), "409600"),
    ] {
        let scenario = given().when_called(async |outbox| outbox.commit(transaction).await).then_returned(|result| {
            let Err(CommitError::Invalid(message)) = result else { panic!("{result:?}") };
            assert!(message.contains(problem), "{message}");
        });
        assert!(scenario.kit().store().calls().is_empty());
    }
}

#[tokio::test(start_paused = true)]
async fn a_commit_without_a_response_ends_after_5_seconds() {
    let store = ScriptedStore::new(MemoryStore::new());
    store.before(Operation::Transact, future::pending);
    let outbox = Outbox::new(database(store), "outbox", "/test");
    let result = tokio::time::timeout(Duration::from_secs(6), outbox.commit(Transaction::new().emit(paid()))).await;
    assert!(matches!(result, Ok(Err(CommitError::OutcomeUnknown { event_ids, .. })) if event_ids.len() == 1));
}

/// Each attempt to connect takes 2 seconds, as in a VPC without a route to DynamoDB.
#[tokio::test(start_paused = true)]
async fn a_commit_without_a_connection_wrote_nothing() {
    let store = ScriptedStore::new(MemoryStore::new());
    for _ in 0..3 {
        store.before(Operation::Transact, || tokio::time::sleep(Duration::from_secs(2)));
        store.on(Operation::Transact, Fault::Throttled);
    }
    let outbox = Outbox::new(database(store), "outbox", "/test");
    let result = outbox.commit(Transaction::new().emit(paid())).await;
    assert!(matches!(result, Err(CommitError::Unavailable(_))), "{result:?}");
}

#[test]
fn a_missing_table_is_reported_at_once_and_by_name() {
    let put = Put::builder().table_name("acounts").item("id", text("a")).build().unwrap();
    let scenario = given()
        .when_called(async |outbox| outbox.commit(Transaction::new().write(sdk_action(put)).emit(paid())).await)
        .then_returned(|result| {
            let Err(error @ CommitError::Unavailable(_)) = result else { panic!("{result:?}") };
            let message = redacted_message(error);
            for part in ["acounts", "outbox", "ResourceNotFoundException", "check that"] {
                assert!(message.contains(part), "{message}");
            }
        });
    assert_eq!(scenario.kit().store().calls().len(), 1);
}

/// An addition to NULL needs a corrected transaction, which has a new token.
#[tokio::test(start_paused = true)]
async fn a_transaction_is_not_corrected_while_an_earlier_attempt_can_still_arrive() {
    let memory = MemoryStore::new().table("accounts", ["id"]);
    memory.put_value("accounts", serde_json::json!({"id": "a", "balance": null}));
    let store = ScriptedStore::new(memory.clone());
    store.on(Operation::Transact, Fault::RequestLost);
    let add = Table::new("accounts", ["id"]).item("a").add("balance", 1).leaving_at_least(0);
    let result = Outbox::new(database(store.clone()), "outbox", "/test").commit(Transaction::new().apply(add)).await;

    let late = store.calls().remove(0);
    let _ = memory.transact(late.actions, &late.token.unwrap()).await;
    assert_ne!(memory.item("accounts", ["a"]).unwrap()["balance"], number(2));
    assert!(matches!(result, Err(CommitError::OutcomeUnknown { .. })), "{result:?}");
}

#[tokio::test(start_paused = true)]
async fn a_cancellation_without_reasons_is_no_final_refusal() {
    let store = ScriptedStore::new(MemoryStore::new());
    store.always(Operation::Transact, Fault::cancelled([]));
    let result = Outbox::new(database(store), "outbox", "/test").commit(transaction()).await;
    assert!(matches!(result, Err(CommitError::Unavailable(_))), "{result:?}");
}
