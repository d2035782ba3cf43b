//! A layer around the [`Store`] that sends the requests for one table to a table of format 1.
//!
//! No function has the permission to describe a table. The layer therefore sends requests unchanged until DynamoDB
//! refuses their key, and only then asks whether the table has the keys `pk` and `sk`. The answer must be certain: a
//! table without a sort key would accept a translated row too, and then not recognise its event.
//!
//! A user's table with the keys `pk` and `sk` looks the same, so its inbox rows have format 1 until a deployment names the
//! sort key, and again after a rollback. Before a row is added to such a table, the layer reads the key of the other layout.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use aws_sdk_dynamodb::error::BuildError;
use aws_sdk_dynamodb::types::{Put, TransactWriteItem, Update};
use futures::future::{BoxFuture, join_all};

use super::identity::{BODY_HASH, CONTENT_HASH, request_key, row_key};
use super::rows::{copy, upgrade};
use crate::dynamodb::store::attributes::{Attributes, strings};
use crate::dynamodb::store::{Layer, SentWrite};
use crate::dynamodb::{CancelCode, CancelReason, Database, Item, Store, StoreError, WriteError};
use crate::event::sha256_hex;
use crate::inbox::row::{NOT_REDONE, PROCESSED_AT, REFUSED_AT, RESPONSE, SORT_KEY_VALUE};

/// Returns a database for which `table`, a table of pending calls, can have either format.
pub(crate) fn detect(database: &Database, table: &str) -> Database {
    layer(database, table, OnceLock::new(), false)
}

/// Returns a database for an inbox whose keys may be `pk` and `sk`. It finds the rows of both layouts.
pub(crate) fn inbox(database: &Database, table: &str, names_sort_key: bool) -> Database {
    layer(database, table, if names_sort_key { RowFormat::SortKeyNamed.into() } else { OnceLock::new() }, true)
}

fn layer(database: &Database, table: &str, mode: OnceLock<RowFormat>, reads_other_layout: bool) -> Database {
    database.with_layer(|inner| Translator {
        inner,
        table: table.to_owned(),
        mode,
        reads_other_layout: reads_other_layout.into(),
    })
}

/// Returns a database that keeps the rows of the inbox `table` in an inbox of format 1 too, and finds them in either.
pub(crate) fn mirror(database: &Database, table: &str, mirror: Mirror) -> Database {
    layer(database, table, RowFormat::Mirrored(mirror).into(), false)
}

/// An inbox of format 1 that is being replaced, and the attribute names of the new inbox.
#[derive(Debug)]
pub(crate) struct Mirror {
    pub(crate) old_table: Arc<str>,
    pub(crate) partition_key: Arc<str>,
    pub(crate) ttl: Arc<str>,
}

#[derive(Debug)]
struct Translator {
    inner: Arc<dyn Store>,
    table: String,
    /// Empty until a response has shown the format.
    mode: OnceLock<RowFormat>,
    /// False for pending calls, and for a role that can write its rows but cannot read those of the other layout.
    reads_other_layout: AtomicBool,
}

#[derive(Debug)]
enum RowFormat {
    Current,
    Format1,
    /// The current format, in a table with the keys `pk` and `sk`.
    SortKeyNamed,
    Mirrored(Mirror),
}

impl Layer for Translator {
    fn inner(&self) -> &dyn Store {
        &*self.inner
    }

    fn transact<'a>(&'a self, mut actions: Vec<TransactWriteItem>, token: &'a str) -> SentWrite<'a> {
        match self.mode.get() {
            Some(RowFormat::Current) => self.inner.transact(actions, token),
            Some(RowFormat::Format1 | RowFormat::SortKeyNamed) => {
                Box::pin(self.transact_unless_in_other_layout(actions, token))
            }
            Some(RowFormat::Mirrored(mirror)) => Box::pin(self.transact_mirrored(mirror, actions, token)),
            None => match self.find_row(&mut actions) {
                Some((index, pk, _)) => Box::pin(self.transact_first(actions, token, index, pk)),
                None => self.inner.transact(actions, token),
            },
        }
    }

    /// A pending call is updated only after a transaction has stored it, so the format is known.
    fn update(&self, mut update: Update) -> SentWrite<'_> {
        if let Some(RowFormat::Format1) = self.mode.get()
            && let Some(pk) = self.partition_key(&update.table_name, &update.key)
        {
            update.key = row_key(&pk);
        }
        self.inner.update(update)
    }

    fn get<'a>(&'a self, table: &'a str, key: Item) -> BoxFuture<'a, Result<Option<Item>, StoreError>> {
        match (self.mode.get(), self.partition_key(table, &key)) {
            (Some(RowFormat::Current), _) | (_, None) => self.inner.get(table, key),
            (Some(RowFormat::Format1), Some(pk)) => {
                Box::pin(async move { self.or_other_layout(self.get_translated(table, &pk).await?, &pk).await })
            }
            (Some(RowFormat::SortKeyNamed), Some(pk)) => {
                Box::pin(async move { self.or_other_layout(self.inner.get(table, key).await?, &pk).await })
            }
            (Some(RowFormat::Mirrored(mirror)), Some(pk)) => Box::pin(async move {
                match self.inner.get(table, key).await? {
                    None => self.get_translated(&mirror.old_table, &pk).await,
                    found => Ok(found),
                }
            }),
            (None, Some(pk)) => Box::pin(self.get_first(key, pk)),
        }
    }
}

impl Translator {
    /// Returns the partition key of a row that may need translating. The table can also have items of the user.
    fn partition_key(&self, table: &str, row: &Item) -> Option<String> {
        let pk = match self.mode.get() {
            _ if table != self.table => None,
            Some(RowFormat::Current) => None,
            Some(RowFormat::Mirrored(mirror)) if *mirror.old_table == *table && row.string("sk")? != SORT_KEY_VALUE => {
                None
            }
            Some(RowFormat::Mirrored(mirror)) => row.string(&mirror.partition_key),
            Some(RowFormat::SortKeyNamed) => {
                row.string("pk").filter(|_| row.string("sk").is_some_and(|sk| sk == SORT_KEY_VALUE))
            }
            Some(RowFormat::Format1) | None => row.string("pk").filter(|_| !row.contains_key("sk")),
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
        if self.mode.set(RowFormat::Format1).is_ok() {
            tracing::warn!(
                table = self.table,
                "the table has the keys pk and sk, so it is used in stored format 1; if it is a table of your own, \
                 set INBOX_SORT_KEY, and FORMAT_1_INBOX_TABLE to this table for one inbox window"
            );
        }
    }

    async fn get_first(&self, key: Item, pk: String) -> Result<Option<Item>, StoreError> {
        match self.inner.get(&self.table, key).await {
            // A read succeeds only with exactly the keys of the table.
            Err(error) if error.code == "ValidationException" => {
                let row = self.get_translated(&self.table, &pk).await.or(Err(error))?;
                self.found_format_1();
                self.or_other_layout(row, &pk).await
            }
            result => result,
        }
    }

    async fn get_translated(&self, table: &str, pk: &str) -> Result<Option<Item>, StoreError> {
        let mut row = self.inner.get(table, row_key(pk)).await?;
        row.iter_mut().for_each(|row| upgrade(row, pk));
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
            self.mode.get_or_init(|| RowFormat::Current);
            return Ok(());
        };
        if !refuses_key(&error, index) || !self.has_sort_key(&pk, token).await? {
            return Err(error);
        }
        self.found_format_1();
        self.transact_unless_in_other_layout(actions, token).await
    }

    /// Reads the inbox row that a deployment with the other layout would have written.
    async fn get_other_layout(&self, pk: &str, is_request: bool) -> Result<Option<Item>, StoreError> {
        if !self.reads_other_layout.load(Ordering::Relaxed) {
            return Ok(None);
        }
        let key = match self.mode.get() {
            Some(RowFormat::SortKeyNamed) if is_request => request_key(pk),
            Some(RowFormat::SortKeyNamed) => row_key(pk),
            _ => strings([("pk", pk), ("sk", SORT_KEY_VALUE)]),
        };
        // An item of the user can have the same key. The row of a refusal must not keep a later request from using its key.
        let is_commit = |row: &Item| row.contains_key(PROCESSED_AT) && !row.contains_key(REFUSED_AT);
        let mut row = self.inner.get(&self.table, key).await?.filter(is_commit);
        row.iter_mut().for_each(|row| upgrade(row, pk));
        Ok(row)
    }

    async fn or_other_layout(&self, row: Option<Item>, pk: &str) -> Result<Option<Item>, StoreError> {
        match row {
            None => self
                .get_other_layout(pk, false)
                .await
                .or_else(|error| if is_denied(&error) { Ok(None) } else { Err(error) }),
            found => Ok(found),
        }
    }

    /// Reports a row of the other layout as the false condition of the inbox action. A role that the templates limit to
    /// the keys of its consumer cannot read a key of format 1, but has never written one either.
    async fn transact_unless_in_other_layout(
        &self,
        actions: Vec<TransactWriteItem>,
        token: &str,
    ) -> Result<(), WriteError> {
        if let Some(RowFormat::Format1) = self.mode.get() {
            refuse_several_events(actions.iter().filter_map(|action| self.inbox_row_of(action)).count())?;
        }
        // At the same time, because a transaction can have the rows of 99 events.
        let reads = actions.iter().map(|action| async move {
            // A redo has found its row, in either layout, and writes the one that later reads find first.
            let Some(pk) = self.inbox_row_of(action).filter(|_| !is_redo(action)) else { return Ok(None) };
            let is_request = action.put.as_ref().is_some_and(|put| put.item.contains_key(RESPONSE));
            self.get_other_layout(&pk, is_request).await
        });
        let (mut reasons, mut was_denied) = (vec![CancelReason::new(CancelCode::None); actions.len()], false);
        for (reason, row) in reasons.iter_mut().zip(join_all(reads).await) {
            match row {
                Ok(None) => {}
                Ok(item) => *reason = CancelReason { code: CancelCode::ConditionalCheckFailed, item },
                Err(error) if is_denied(&error) => was_denied = true,
                Err(error) => return Err(WriteError::Unavailable { code: error.code.clone(), source: error.into() }),
            }
        }
        if reasons.iter().any(|reason| reason.item.is_some()) {
            return Err(WriteError::Cancelled(reasons));
        }
        match self.mode.get() {
            Some(RowFormat::SortKeyNamed) => self.inner.transact(actions, token).await?,
            _ => self.transact_translated(actions, token).await?,
        }
        self.reads_other_layout.fetch_and(!was_denied, Ordering::Relaxed);
        Ok(())
    }

    /// Returns the partition key of the inbox row that `action` adds or checks.
    fn inbox_row_of(&self, action: &TransactWriteItem) -> Option<String> {
        if let Some(put) = &action.put {
            let is_inbox_row = [PROCESSED_AT, CONTENT_HASH].iter().all(|name| put.item.contains_key(*name));
            return self.partition_key(&put.table_name, &put.item).filter(|_| is_inbox_row);
        }
        let check = action.condition_check.as_ref()?;
        let is_inbox_check = check.condition_expression.starts_with("attribute_not_exists(");
        self.partition_key(&check.table_name, &check.key).filter(|_| is_inbox_check)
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
        let is_row =
            |action: &mut TransactWriteItem| target(action).and_then(|(table, row)| self.partition_key(table, row));
        refuse_several_events(actions.iter_mut().filter_map(is_row).count())?;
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
        let mirrored = |(index, action)| Some((index, self.mirrored(mirror, action)?));
        let candidates: Vec<_> = actions.iter().enumerate().filter_map(mirrored).collect();
        refuse_several_events(candidates.iter().filter(|(_, (_, action))| action.put.is_some()).count())?;
        // Beside an inbox row, a check is the user's own.
        let found = candidates.into_iter().min_by_key(|(_, (_, action))| action.put.is_none());
        let Some((index, (pk, mirrored))) = found else { return self.inner.transact(actions, token).await };
        actions.push(mirrored);
        let count = actions.len();
        let mut result = self.inner.transact(actions, token).await;
        if let Err(WriteError::Cancelled(reasons)) = &mut result
            && reasons.len() == count
            && let Some(mut old) = reasons.pop()
            && let Some(new) = reasons.get_mut(index).filter(|new| old.outranks(new))
        {
            old.item.iter_mut().for_each(|row| upgrade(row, &pk));
            *new = old;
        }
        result
    }

    /// Returns the partition key and the action for the old table, if `action` adds or checks an inbox row.
    fn mirrored(&self, mirror: &Mirror, action: &TransactWriteItem) -> Option<(String, TransactWriteItem)> {
        let (table, absent) = (mirror.old_table.to_string(), Some("attribute_not_exists(pk)".to_owned()));
        let pk = self.inbox_row_of(action)?;
        if let Some(put) = &action.put {
            let mut put = put.clone();
            // A redo and a request can replace a row, and only their conditions have a value.
            let own = put.condition_expression.filter(|_| put.expression_attribute_values.is_some());
            let condition = own.map(|condition| condition.replace("#pk", "pk")).or(absent);
            (put.table_name, put.condition_expression, put.expression_attribute_names) = (table, condition, None);
            copy(&mut put.item, [(&*mirror.ttl, "expires_at")]);
            downgrade(&mut put.item, &pk);
            return Some((pk, TransactWriteItem::builder().put(put).build()));
        }
        let mut check = action.condition_check.clone()?;
        (check.table_name, check.condition_expression, check.expression_attribute_names) = (table, absent?, None);
        check.key = row_key(&pk);
        Some((pk, TransactWriteItem::builder().condition_check(check).build()))
    }

    /// Derives the token of a changed request, because DynamoDB refuses a token that it has seen with other actions.
    fn token(&self, token: &str, purpose: &str) -> String {
        sha256_hex(&format!("{token} {} {purpose}", self.table)).chars().take(36).collect()
    }
}

fn is_redo(action: &TransactWriteItem) -> bool {
    action.put.as_ref().is_some_and(|put| put.condition_expression() == Some(NOT_REDONE))
}

fn is_denied(error: &StoreError) -> bool {
    error.code == "AccessDeniedException"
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
    error.is_wrong_key() || error.reasons().get(index).is_some_and(|reason| reason.code == CancelCode::ValidationError)
}

/// Makes events that were folded into one transaction go alone, because the layer translates one row.
fn refuse_several_events(rows: usize) -> Result<(), WriteError> {
    if rows > 1 {
        let source = "a table of format 1 takes one row in each transaction".into();
        return Err(WriteError::Rejected { code: "request".to_owned(), source });
    }
    Ok(())
}
