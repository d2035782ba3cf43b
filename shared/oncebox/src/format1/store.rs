//! A layer around the [`Store`] that sends the requests for one table to a table of format 1.
//!
//! No function has the permission to describe a table. The layer therefore sends requests unchanged until DynamoDB
//! refuses their key, and only then asks whether the table has the keys `pk` and `sk`. The answer must be certain: a
//! table without a sort key would accept a translated row too, and then not recognise its event.

use std::error::Error;
use std::iter;
use std::sync::{Arc, OnceLock};

use aws_sdk_dynamodb::error::BuildError;
use aws_sdk_dynamodb::types::{Put, TransactWriteItem, Update};
use futures::future::BoxFuture;

use super::identity::{BODY_HASH, CONTENT_HASH, request_key, row_key};
use super::rows::{RESPONSE, copy, upgrade};
use crate::dynamodb::attributes::{Attributes, strings};
use crate::dynamodb::{CancelCode, Database, Item, Page, Query, Store, StoreError, WriteError};
use crate::event::sha256_hex;
use crate::inbox::SORT_KEY_VALUE;

/// Returns a database for which `table`, an inbox or a table of pending calls, can have either format.
pub(crate) fn detect(database: &Database, table: &str) -> Database {
    database.with_layer(|inner| Layer { inner, table: table.to_owned(), mode: OnceLock::new() })
}

/// Returns a database that keeps the rows of the inbox `table` in an inbox of format 1 too, and finds them in either.
pub(crate) fn mirror(database: &Database, table: &str, mirror: Mirror) -> Database {
    database.with_layer(|inner| Layer { inner, table: table.to_owned(), mode: Mode::Mirrored(mirror).into() })
}

/// An inbox of format 1 that is being replaced, and the attribute names of the new inbox.
#[derive(Debug)]
pub(crate) struct Mirror {
    pub(crate) old_table: Arc<str>,
    pub(crate) partition_key: Arc<str>,
    pub(crate) ttl: Arc<str>,
}

#[derive(Debug)]
struct Layer {
    inner: Arc<dyn Store>,
    table: String,
    /// Empty until a response has shown the format.
    mode: OnceLock<Mode>,
}

#[derive(Debug)]
enum Mode {
    Current,
    Format1,
    Mirrored(Mirror),
}

#[deny(clippy::missing_trait_methods, reason = "a default method would hide that of the inner store")]
impl Store for Layer {
    fn resend_after(&self) -> Option<std::time::Duration> {
        self.inner.resend_after()
    }

    fn transact<'a>(
        &'a self,
        mut actions: Vec<TransactWriteItem>,
        token: &'a str,
    ) -> BoxFuture<'a, Result<(), WriteError>> {
        match self.mode.get() {
            Some(Mode::Current) => self.inner.transact(actions, token),
            Some(Mode::Format1) => Box::pin(self.transact_translated(actions, token)),
            Some(Mode::Mirrored(mirror)) => Box::pin(self.transact_mirrored(mirror, actions, token)),
            None => match self.find_row(&mut actions) {
                Some((index, pk, _)) => Box::pin(self.transact_first(actions, token, index, pk)),
                None => self.inner.transact(actions, token),
            },
        }
    }

    /// A pending call is updated only after a transaction has stored it, so the format is known.
    fn update(&self, mut update: Update) -> BoxFuture<'_, Result<(), WriteError>> {
        if let Some(Mode::Format1) = self.mode.get()
            && let Some(pk) = self.partition_key(&update.table_name, &update.key)
        {
            update.key = row_key(&pk);
        }
        self.inner.update(update)
    }

    fn get<'a>(&'a self, table: &'a str, key: Item) -> BoxFuture<'a, Result<Option<Item>, StoreError>> {
        match (self.mode.get(), self.partition_key(table, &key)) {
            (Some(Mode::Current), _) | (_, None) => self.inner.get(table, key),
            (Some(Mode::Format1), Some(pk)) => Box::pin(self.get_translated(table, pk)),
            (Some(Mode::Mirrored(mirror)), Some(pk)) => Box::pin(async move {
                match self.inner.get(table, key).await? {
                    None => self.get_translated(&mirror.old_table, pk).await,
                    found => Ok(found),
                }
            }),
            (None, Some(pk)) => Box::pin(self.get_first(key, pk)),
        }
    }

    fn put(&self, put: Put) -> BoxFuture<'_, Result<(), WriteError>> {
        self.inner.put(put)
    }

    fn scan<'a>(
        &'a self,
        table: &'a str,
        index: Option<&'a str>,
        start: Option<Item>,
    ) -> BoxFuture<'a, Result<Page, StoreError>> {
        self.inner.scan(table, index, start)
    }

    fn query<'a>(&'a self, query: Query<'a>, start: Option<Item>) -> BoxFuture<'a, Result<Page, StoreError>> {
        self.inner.query(query, start)
    }

    fn query_prefix<'a>(
        &'a self,
        query: Query<'a>,
        sort_key: &'a str,
        prefix: &'a str,
        start: Option<Item>,
    ) -> BoxFuture<'a, Result<Page, StoreError>> {
        self.inner.query_prefix(query, sort_key, prefix, start)
    }

    fn delete_batch<'a>(&'a self, table: &'a str, keys: Vec<Item>) -> BoxFuture<'a, Result<Vec<Item>, StoreError>> {
        self.inner.delete_batch(table, keys)
    }
}

impl Layer {
    /// Returns the partition key of a row that may need translating. The table can also have items of the user.
    fn partition_key(&self, table: &str, row: &Item) -> Option<String> {
        let pk = match self.mode.get() {
            _ if table != self.table => None,
            Some(Mode::Current) => None,
            Some(Mode::Mirrored(mirror)) if *mirror.old_table == *table && row.string("sk")? != SORT_KEY_VALUE => None,
            Some(Mode::Mirrored(mirror)) => row.string(&mirror.partition_key),
            Some(Mode::Format1) | None => row.string("pk").filter(|_| !row.contains_key("sk")),
        }?;
        let has_owner = pk.split_once('#').is_some_and(|(owner, key)| !owner.is_empty() && !key.is_empty());
        has_owner.then(|| pk.into_owned())
    }

    /// Returns position, partition key and attributes of the table's row, of which a transaction has at most one.
    fn find_row<'a>(&self, actions: &'a mut [TransactWriteItem]) -> Option<(usize, String, &'a mut Item)> {
        actions.iter_mut().enumerate().find_map(|(index, action)| {
            let (table, row) = target(action)?;
            Some((index, self.partition_key(table, row)?, row))
        })
    }

    fn found_format_1(&self) {
        if self.mode.set(Mode::Format1).is_ok() {
            tracing::warn!(
                table = self.table,
                "the table has the keys pk and sk, so it is used in stored format 1; if you set INBOX_SORT_KEY later, \
                 set FORMAT_1_INBOX_TABLE to this table too, or its rows are hidden"
            );
        }
    }

    async fn get_first(&self, key: Item, pk: String) -> Result<Option<Item>, StoreError> {
        match self.inner.get(&self.table, key).await {
            // A read succeeds only with exactly the keys of the table.
            Err(error) if error.code == "ValidationException" => {
                self.get_translated(&self.table, pk).await.inspect(|_| self.found_format_1()).or(Err(error))
            }
            result => result,
        }
    }

    async fn get_translated(&self, table: &str, pk: String) -> Result<Option<Item>, StoreError> {
        let mut row = self.inner.get(table, row_key(&pk)).await?;
        row.iter_mut().for_each(|row| upgrade(row, &pk));
        Ok(row)
    }

    async fn transact_first(
        &self,
        actions: Vec<TransactWriteItem>,
        token: &str,
        index: usize,
        pk: String,
    ) -> Result<(), WriteError> {
        let Err(error) = self.inner.transact(actions.clone(), token).await else {
            self.mode.get_or_init(|| Mode::Current);
            return Ok(());
        };
        if !refuses_key(&error, index) || !self.has_sort_key(&pk, token).await? {
            return Err(error);
        }
        self.found_format_1();
        self.transact_translated(actions, token).await
    }

    /// Sends two puts that differ only in `sk` and whose conditions are never true. Without that sort key, they name
    /// the same item, and DynamoDB rejects the request. The role of an API has no permission to read the inbox.
    async fn has_sort_key(&self, pk: &str, token: &str) -> Result<bool, WriteError> {
        let put = |sk| {
            let put = Put::builder().table_name(&self.table).set_item(Some(strings([("pk", pk), ("sk", sk)])));
            let put = put.condition_expression("attribute_exists(pk) AND attribute_not_exists(sk)").build()?;
            Ok::<_, BuildError>(TransactWriteItem::builder().put(put).build())
        };
        let (Ok(one), Ok(other)) = (put("1"), put("2")) else { return Ok(false) };
        match self.inner.transact(vec![one, other], &self.token(token, "probe")).await {
            Err(error) if error.condition_failed(0) => Ok(true),
            Ok(()) | Err(WriteError::Rejected { .. }) => Ok(false),
            Err(error) if refuses_key(&error, 0) => Ok(false),
            // Nothing was written, and the next attempt asks again.
            Err(error) => Err(WriteError::Unavailable { code: "request".to_owned(), source: error.into() }),
        }
    }

    async fn transact_translated(&self, mut actions: Vec<TransactWriteItem>, token: &str) -> Result<(), WriteError> {
        let Some((index, pk, row)) = self.find_row(&mut actions) else {
            return self.inner.transact(actions, token).await;
        };
        downgrade(row, &pk);
        let mut result = self.inner.transact(actions, &self.token(token, "translated")).await;
        if let Err(WriteError::Cancelled(reasons)) = &mut result
            && let Some(row) = reasons.get_mut(index).and_then(|reason| reason.item.as_mut())
        {
            upgrade(row, &pk);
        }
        result
    }

    /// Repeats the inbox action for the old table, and reports its failure as that of the inbox action.
    async fn transact_mirrored(
        &self,
        mirror: &Mirror,
        mut actions: Vec<TransactWriteItem>,
        token: &str,
    ) -> Result<(), WriteError> {
        let candidates =
            actions.iter().enumerate().filter_map(|(index, action)| Some((index, self.mirrored(mirror, action)?)));
        // Beside an inbox row, a check is the user's own.
        let found = candidates.min_by_key(|(_, (_, action))| action.put.is_none());
        let Some((index, (pk, mirrored))) = found else { return self.inner.transact(actions, token).await };
        actions.push(mirrored);
        let count = actions.len();
        let mut result = self.inner.transact(actions, token).await;
        if let Err(WriteError::Cancelled(reasons)) = &mut result
            && reasons.len() == count
            && let Some(mut old) = reasons.pop()
            && let Some(new) = reasons.get_mut(index).filter(|new| new.code == CancelCode::None)
        {
            old.item.iter_mut().for_each(|row| upgrade(row, &pk));
            *new = old;
        }
        result
    }

    /// Returns the partition key and the action for the old table, if `action` adds or checks an inbox row.
    fn mirrored(&self, mirror: &Mirror, action: &TransactWriteItem) -> Option<(String, TransactWriteItem)> {
        let (table, absent) = (mirror.old_table.to_string(), Some("attribute_not_exists(pk)".to_owned()));
        if let Some(put) = &action.put {
            let is_inbox_row = ["processed_at", CONTENT_HASH].iter().all(|name| put.item.contains_key(*name));
            let pk = self.partition_key(&put.table_name, &put.item).filter(|_| is_inbox_row)?;
            let mut put = put.clone();
            (put.table_name, put.condition_expression, put.expression_attribute_names) = (table, absent, None);
            copy(&mut put.item, [(&*mirror.ttl, "expires_at")]);
            downgrade(&mut put.item, &pk);
            return Some((pk, TransactWriteItem::builder().put(put).build()));
        }
        let mut check = action.condition_check.clone()?;
        let is_inbox_check = check.condition_expression.starts_with("attribute_not_exists(");
        let pk = self.partition_key(&check.table_name, &check.key).filter(|_| is_inbox_check)?;
        (check.table_name, check.condition_expression, check.expression_attribute_names) = (table, absent?, None);
        check.key = row_key(&pk);
        Some((pk, TransactWriteItem::builder().condition_check(check).build()))
    }

    /// Derives the token of a changed request, because DynamoDB refuses a token that it has seen with other actions.
    fn token(&self, token: &str, purpose: &str) -> String {
        sha256_hex(&format!("{token} {} {purpose}", self.table)).chars().take(36).collect()
    }
}

/// Gives a row, or its key, the primary key of format 1.
fn downgrade(row: &mut Item, pk: &str) {
    if row.contains_key(RESPONSE) {
        copy(row, [(CONTENT_HASH, BODY_HASH)]);
        row.extend(request_key(pk));
    } else {
        row.extend(row_key(pk));
    }
}

/// Returns the table of an action, and its item or key.
fn target(action: &mut TransactWriteItem) -> Option<(&str, &mut Item)> {
    let put = action.put.as_mut().map(|put| (&*put.table_name, &mut put.item));
    let update = action.update.as_mut().map(|update| (&*update.table_name, &mut update.key));
    let delete = action.delete.as_mut().map(|delete| (&*delete.table_name, &mut delete.key));
    let check = action.condition_check.as_mut().map(|check| (&*check.table_name, &mut check.key));
    put.or(update).or(delete).or(check)
}

/// Returns whether the key of the action at `index` may not fit its table. DynamoDB cancels such a transaction, and
/// some emulators reject it.
fn refuses_key(error: &WriteError, index: usize) -> bool {
    match error {
        WriteError::Cancelled(reasons) => {
            reasons.get(index).is_some_and(|reason| reason.code == CancelCode::ValidationError)
        }
        WriteError::Rejected { .. } => iter::successors(error.source(), |&error| error.source())
            .map(ToString::to_string)
            .any(|message| message.contains("Missing the key") || message.contains("does not match the schema")),
        WriteError::Unavailable { .. } | WriteError::OutcomeUnknown { .. } => false,
    }
}
