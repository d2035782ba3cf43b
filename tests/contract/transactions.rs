use aws_sdk_dynamodb::types::{Put, TransactWriteItem};
use oncebox::dynamodb::{CancelCode, CancelReason, WriteError};
use oncebox_testing::{item, text};

use crate::store::{
    ABSENT, EXISTS, ROWS, SINGLES, TestStore, action, add, check, delete, key, only_if, put, put_if, row,
};

const FAILED: CancelCode = CancelCode::ConditionalCheckFailed;

fn codes(reasons: &[CancelReason]) -> Vec<CancelCode> {
    reasons.iter().map(|reason| reason.code.clone()).collect()
}

pub(crate) async fn failed_conditions_are_reported_at_their_positions(store: &TestStore) {
    let actions = vec![check("a", EXISTS), put(row("b", 1)), action(only_if(add("c", 1), EXISTS))];
    assert_eq!(codes(&store.cancelled(actions).await), [FAILED, CancelCode::None, FAILED]);
}

pub(crate) async fn the_old_item_is_returned_only_on_request(store: &TestStore) {
    store.add(SINGLES, [row("a", 7), row("b", 8)]).await;
    let actions = vec![
        put_if(row("a", 1), ABSENT, true),
        put_if(row("b", 1), ABSENT, false),
        put_if(row("missing", 1), EXISTS, true),
    ];
    let reasons = store.cancelled(actions).await;
    let failed = |item| CancelReason { code: FAILED, item };
    assert_eq!(reasons, [failed(Some(row("a", 7))), failed(None), failed(None)]);
}

pub(crate) async fn nothing_is_written_if_one_action_fails(store: &TestStore) {
    store.add(SINGLES, [row("kept", 1), row("deleted", 1)]).await;
    store
        .cancelled(vec![put(row("new", 1)), action(add("kept", 1)), delete("deleted"), check("missing", EXISTS)])
        .await;
    assert_eq!(store.read("new").await, None);
    assert_eq!(store.read("kept").await, Some(row("kept", 1)));
    assert_eq!(store.read("deleted").await, Some(row("deleted", 1)));
}

pub(crate) async fn a_condition_check_writes_nothing(store: &TestStore) {
    store.add(SINGLES, [row("a", 1)]).await;
    store.transact(vec![check("a", EXISTS), check("b", ABSENT), put(row("c", 1))], "token").await;
    assert_eq!((store.read("a").await, store.read("b").await), (Some(row("a", 1)), None));
}

pub(crate) async fn a_delete_of_a_missing_item_succeeds(store: &TestStore) {
    store.transact(vec![delete("a"), put(row("b", 1))], "token").await;
    assert_eq!(store.read("b").await, Some(row("b", 1)));
}

pub(crate) async fn invalid_actions_are_reported_at_their_positions(store: &TestStore) {
    store.add(SINGLES, [item([("pk", text("a")), ("amount", text("ten"))])]).await;
    let invalid = [CancelCode::None, CancelCode::ValidationError];
    assert_eq!(codes(&store.cancelled(vec![put(row("b", 1)), action(add("a", 1))]).await), invalid);
    assert_eq!(store.read("b").await, None);
    assert_eq!(codes(&store.cancelled(vec![action(only_if(add("a", 1), ABSENT))]).await), [FAILED]);

    let without_sort_key = Put::builder().table_name(ROWS).set_item(Some(key("a"))).build().unwrap();
    let actions = vec![put(row("b", 1)), TransactWriteItem::builder().put(without_sort_key).build()];
    assert_eq!(codes(&store.cancelled(actions).await), invalid);
}

pub(crate) async fn a_missing_table_can_be_created_later(store: &TestStore) {
    let put = Put::builder().table_name("contract-missing").set_item(Some(key("a"))).build().unwrap();
    let result = store.store.transact(vec![TransactWriteItem::builder().put(put).build()], "token").await;
    let Err(WriteError::Unavailable { code, .. }) = result else { panic!("{result:?}") };
    assert_eq!(code, "ResourceNotFoundException");
}

pub(crate) async fn a_repeated_token_has_no_effect(store: &TestStore) {
    for _ in 0..3 {
        store.transact(vec![action(add("a", 5))], "token").await;
    }
    assert_eq!(store.read("a").await, Some(row("a", 5)));
    store.transact(vec![action(add("a", 5))], "another").await;
    assert_eq!(store.read("a").await, Some(row("a", 10)));
}

/// The response to an outbox row can be lost, and the relay can delete the row before the retry.
pub(crate) async fn a_repeated_token_does_not_restore_a_deleted_item(store: &TestStore) {
    let write = || vec![put_if(row("a", 1), ABSENT, true), action(add("b", 1))];
    store.transact(write(), "token").await;
    store.transact(vec![delete("a")], "published").await;
    store.transact(write(), "token").await;
    assert_eq!((store.read("a").await, store.read("b").await), (None, Some(row("b", 1))));
}

pub(crate) async fn a_token_for_another_request_is_rejected(store: &TestStore) {
    store.transact(vec![action(add("a", 5))], "token").await;
    let code = store.rejected(vec![action(add("a", 6))], "token").await;
    assert_eq!(code, "IdempotentParameterMismatchException");
    assert_eq!(store.read("a").await, Some(row("a", 5)));
}

pub(crate) async fn a_cancelled_transaction_can_be_repeated(store: &TestStore) {
    store.add(SINGLES, [row("a", 1)]).await;
    let write = || vec![put_if(row("a", 2), ABSENT, false)];
    store.cancelled(write()).await;
    store.transact(vec![delete("a")], "deleted").await;
    store.transact(write(), "cancelled").await;
    assert_eq!(store.read("a").await, Some(row("a", 2)));
}
