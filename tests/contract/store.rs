//! The store under test, and short forms of the SDK's builders.

use std::sync::Arc;

use aws_sdk_dynamodb::types::{
    AttributeValue, ConditionCheck, Delete, Put, ReturnValuesOnConditionCheckFailure, ScalarAttributeType,
    TransactWriteItem, Update,
};
use oncebox::dynamodb::{CancelReason, Database, DynamoStore, Item, Store, WriteError};
use oncebox_testing::{MemoryStore, database, item, number, text};
use oncebox_tests::{IndexSpec, TableSpec, create_table, dynamo_client};

/// A table with the key `pk`, which most checks use.
pub(crate) const SINGLES: &str = "contract-singles";
/// A table with the keys `pk` and `sk`.
pub(crate) const ROWS: &str = "contract-rows";
/// An index of [`ROWS`] on the string `group` and the number `rank`.
pub(crate) const BY_GROUP: &str = "by_group";

pub(crate) const EXISTS: &str = "attribute_exists(pk)";
pub(crate) const ABSENT: &str = "attribute_not_exists(pk)";
pub(crate) const INVALID: &str = "ValidationException";

pub(crate) struct TestStore {
    pub(crate) kind: Kind,
    pub(crate) store: Arc<dyn Store>,
    pub(crate) database: Database,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    Memory,
    Dynoxide,
    MiniStack,
}

impl TestStore {
    pub(crate) fn memory() -> Self {
        let store = MemoryStore::new().table(SINGLES, ["pk"]).table(ROWS, ["pk", "sk"]);
        Self::new(Kind::Memory, store.index(ROWS, BY_GROUP, ["group", "rank"]))
    }

    pub(crate) async fn dynoxide(endpoint: &str) -> Self {
        Self::emulated(Kind::Dynoxide, endpoint, "test").await
    }

    /// Each account has its own tables.
    pub(crate) async fn ministack(endpoint: &str, account: usize) -> Self {
        Self::emulated(Kind::MiniStack, endpoint, &format!("{:012}", account + 1)).await
    }

    pub(crate) async fn emulated(kind: Kind, endpoint: &str, account: &str) -> Self {
        let client = dynamo_client(endpoint, account);
        let by_group =
            IndexSpec { name: BY_GROUP, partition_key: "group", sort_key: "rank", sort_type: ScalarAttributeType::N };
        for (name, sort_key, index) in [(SINGLES, None, None), (ROWS, Some("sk"), Some(by_group))] {
            create_table(&client, TableSpec { name, partition_key: "pk", sort_key, index }).await.unwrap();
        }
        Self::new(kind, DynamoStore::new(client))
    }

    fn new(kind: Kind, store: impl Store + Clone) -> Self {
        Self { kind, store: Arc::new(store.clone()), database: database(store) }
    }

    pub(crate) async fn transact(&self, actions: Vec<TransactWriteItem>, token: &str) {
        self.store.transact(actions, token).await.unwrap();
    }

    pub(crate) async fn add(&self, table: &str, items: impl IntoIterator<Item = Item>) {
        let puts: Vec<_> = items.into_iter().map(|item| put_into(table, item)).collect();
        for (number, puts) in puts.chunks(100).enumerate() {
            self.transact(puts.to_vec(), &format!("add-{number}")).await;
        }
    }

    /// Returns the item of [`SINGLES`] with this key.
    pub(crate) async fn read(&self, pk: &str) -> Option<Item> {
        self.store.get(SINGLES, key(pk)).await.unwrap()
    }

    /// Returns the reasons of a transaction that must be cancelled.
    pub(crate) async fn cancelled(&self, actions: Vec<TransactWriteItem>) -> Vec<CancelReason> {
        match self.store.transact(actions, "cancelled").await {
            Err(WriteError::Cancelled(reasons)) => reasons,
            other => panic!("not cancelled: {other:?}"),
        }
    }

    /// Returns the error code of a transaction that must be rejected as a whole.
    pub(crate) async fn rejected(&self, actions: Vec<TransactWriteItem>, token: &str) -> String {
        rejection(self.store.transact(actions, token).await)
    }
}

#[track_caller]
pub(crate) fn rejection(result: Result<(), WriteError>) -> String {
    match result {
        Err(WriteError::Rejected { code, .. }) => code,
        other => panic!("not rejected: {other:?}"),
    }
}

pub(crate) fn key(pk: &str) -> Item {
    item([("pk", text(pk))])
}

pub(crate) fn row(pk: &str, amount: i64) -> Item {
    item([("pk", text(pk)), ("amount", number(amount))])
}

pub(crate) fn put(item: Item) -> TransactWriteItem {
    put_into(SINGLES, item)
}

pub(crate) fn put_into(table: &str, item: Item) -> TransactWriteItem {
    let put = Put::builder().table_name(table).set_item(Some(item)).build().unwrap();
    TransactWriteItem::builder().put(put).build()
}

/// `returns_old` asks for the existing item if the condition is false.
pub(crate) fn put_if(item: Item, condition: &str, returns_old: bool) -> TransactWriteItem {
    let all_old = returns_old.then_some(ReturnValuesOnConditionCheckFailure::AllOld);
    let put = Put::builder().table_name(SINGLES).set_item(Some(item)).condition_expression(condition);
    let put = put.set_return_values_on_condition_check_failure(all_old).build().unwrap();
    TransactWriteItem::builder().put(put).build()
}

pub(crate) fn check(pk: &str, condition: &str) -> TransactWriteItem {
    let check = ConditionCheck::builder().table_name(SINGLES).set_key(Some(key(pk))).condition_expression(condition);
    TransactWriteItem::builder().condition_check(check.build().unwrap()).build()
}

pub(crate) fn delete(pk: &str) -> TransactWriteItem {
    let delete = Delete::builder().table_name(SINGLES).set_key(Some(key(pk))).build().unwrap();
    TransactWriteItem::builder().delete(delete).build()
}

pub(crate) fn add(pk: &str, amount: i64) -> Update {
    update(pk, "ADD amount :amount", [(":amount", number(amount))])
}

pub(crate) fn update<const N: usize>(pk: &str, expression: &str, values: [(&str, AttributeValue); N]) -> Update {
    let update = Update::builder().table_name(SINGLES).set_key(Some(key(pk))).update_expression(expression);
    update.set_expression_attribute_values((N > 0).then(|| item(values))).build().unwrap()
}

pub(crate) fn only_if(mut update: Update, condition: &str) -> Update {
    update.condition_expression = Some(condition.to_owned());
    update
}

pub(crate) fn action(update: Update) -> TransactWriteItem {
    TransactWriteItem::builder().update(update).build()
}
