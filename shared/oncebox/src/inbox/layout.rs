//! Keeps inbox rows out of the indexes of a user's table.
//!
//! The rest of the library knows only the plain layout. A layer around the [`Store`] converts its requests, and adds the
//! row's other key to the same transaction, so that an event is recognised across a change of the layout.

use std::str::FromStr;
use std::sync::Arc;

use aws_sdk_dynamodb::types::{ConditionCheck, TransactWriteItem};
use futures::future::BoxFuture;

use super::row::{
    CONTENT_HASH, EVENT_TYPE, NOT_REDONE, OR_REFUSED_EARLIER, PROCESSED_AT, RESPONSE, RESPONSE_HEAD, SORT_KEY_VALUE,
};
use crate::dynamodb::store::attributes::{Attributes, string};
use crate::dynamodb::store::{Layer, SentWrite};
use crate::dynamodb::{Database, Item, Store, StoreError, WriteError};
use crate::event::sha256_hex;

const PREFIX: &str = "oncebox_";
const ATTRIBUTES: [&str; 5] = [PROCESSED_AT, EVENT_TYPE, CONTENT_HASH, RESPONSE, RESPONSE_HEAD];

/// How inbox rows are stored in a table that has indexes (environment variable `INBOX_LAYOUT`).
///
/// An inbox row has the attributes `event_type`, `content_hash` and `processed_at`, and the sort key `INBOX`. If an
/// index of the table has one of these attributes as a key, your queries of that index return inbox rows, so choose
/// [`Prefixed`](Self::Prefixed). If an index has the table's sort key as its partition key, all inbox rows go to one
/// partition, which can throttle the table, so choose [`Spread`](Self::Spread).
///
/// Each layout works beside the next one in this list, so a deployment or a rollback can take one step. Keep
/// [`Both`](Self::Both) for one inbox window before you go back from [`Spread`](Self::Spread).
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum InboxLayout {
    /// Attributes such as `event_type`, and the sort key `INBOX`.
    #[default]
    Plain,
    /// All attributes except for the keys and the TTL begin with `oncebox_`, so no index on your attributes has the rows.
    Prefixed,
    /// Writes each row with the sort keys of both its neighbours, for the way from one to the other.
    Both,
    /// Prefixed, and each row has a sort key of its own, so an index on the sort key has no busy partition. Each commit
    /// also checks the key `INBOX`, which needs the permission `dynamodb:ConditionCheckItem`.
    Spread,
}

impl FromStr for InboxLayout {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        match text {
            "plain" => Ok(Self::Plain),
            "prefixed" => Ok(Self::Prefixed),
            "both" => Ok(Self::Both),
            "spread" => Ok(Self::Spread),
            _ => Err("must be plain, prefixed, both or spread"),
        }
    }
}

/// The layout of one table.
#[derive(Debug, Clone)]
pub(super) struct Rows {
    pub(super) layout: InboxLayout,
    pub(super) table: Arc<str>,
    pub(super) partition_key: Arc<str>,
    pub(super) sort_key: Option<Arc<str>>,
}

impl Rows {
    /// Returns a database that stores plain inbox rows in this layout.
    pub(super) fn open(self, database: &Database) -> Database {
        if self.layout == InboxLayout::Plain {
            return database.clone();
        }
        database.with_layer(|inner| Converter { inner, rows: self })
    }

    /// Converts a plain row or key to the one that this layout writes first.
    pub(super) fn convert(&self, row: &mut Item) {
        if self.layout != InboxLayout::Plain {
            for name in ATTRIBUTES {
                let renamed = row.remove(name).map(|value| (format!("{PREFIX}{name}"), value));
                row.extend(renamed);
            }
        }
        if self.layout == InboxLayout::Spread
            && let Some(spread) = self.spread(row)
        {
            *row = spread;
        }
    }

    /// Returns a plain row or key with a sort key of its own, if the layout has two keys.
    fn spread(&self, row: &Item) -> Option<Item> {
        let name = self.sort_key.as_ref().filter(|_| matches!(self.layout, InboxLayout::Both | InboxLayout::Spread))?;
        let pk = row.string(&self.partition_key).filter(|_| row.string(name).as_deref() == Some(SORT_KEY_VALUE))?;
        let mut row = row.clone();
        row.insert(name.to_string(), string(format!("{SORT_KEY_VALUE}#{:.16}", sha256_hex(&*pk))));
        Some(row)
    }

    /// Converts an action if it adds or checks an inbox row, and returns the action for the row's other key.
    fn convert_action(&self, action: &mut TransactWriteItem) -> Option<TransactWriteItem> {
        let is_ours = |table: &str, condition: &str| {
            // The probe for a request has a second, contrary condition.
            let first = condition.trim_end_matches(OR_REFUSED_EARLIER).split(" AND attribute_exists(").next();
            table == &*self.table
                && matches!(first, Some("attribute_not_exists(pk)" | "attribute_not_exists(#pk)" | NOT_REDONE))
        };
        if let Some(check) = &action.condition_check {
            let key = self.spread(&check.key).filter(|_| is_ours(&check.table_name, &check.condition_expression))?;
            let mut other = check.clone();
            other.key = key;
            return Some(TransactWriteItem::builder().condition_check(other).build());
        }
        let put = action.put.as_mut().filter(|put| {
            is_ours(&put.table_name, put.condition_expression().unwrap_or_default()) && self.is_inbox_row(&put.item)
        })?;
        let is_key = |name: &String| **name == *self.partition_key || Some(name.as_str()) == self.sort_key.as_deref();
        let key = put.item.iter().filter(|(name, _)| is_key(name));
        let plain_key: Item = key.map(|(name, value)| (name.clone(), value.clone())).collect();
        self.convert(&mut put.item);
        if self.layout == InboxLayout::Both {
            let mut other = put.clone();
            other.item = self.spread(&put.item)?;
            return Some(TransactWriteItem::builder().put(other).build());
        }
        self.spread(&plain_key)?;
        let check = ConditionCheck::builder()
            .table_name(&put.table_name)
            .set_key(Some(plain_key))
            .set_condition_expression(put.condition_expression.clone())
            .set_expression_attribute_names(put.expression_attribute_names.clone())
            .set_expression_attribute_values(put.expression_attribute_values.clone())
            .set_return_values_on_condition_check_failure(put.return_values_on_condition_check_failure.clone());
        Some(TransactWriteItem::builder().condition_check(check.build().ok()?).build())
    }

    /// The table also has the user's items, which must stay as they are.
    fn is_inbox_row(&self, row: &Item) -> bool {
        [PROCESSED_AT, CONTENT_HASH].iter().all(|name| row.contains_key(*name))
            && row.string(&self.partition_key).is_some_and(|pk| pk.contains('#'))
            && self.sort_key.as_ref().is_none_or(|name| row.string(name).as_deref() == Some(SORT_KEY_VALUE))
    }
}

/// Gives a row of any layout the plain attributes.
pub(crate) fn make_plain(row: &mut Item) {
    for name in ATTRIBUTES {
        let renamed = row.remove(&format!("{PREFIX}{name}")).map(|value| (name.to_owned(), value));
        row.extend(renamed);
    }
}

#[derive(Debug)]
struct Converter {
    inner: Arc<dyn Store>,
    rows: Rows,
}

impl Converter {
    /// Reports the failure of an added action as that of the action that it belongs to.
    async fn transact_converted(&self, mut actions: Vec<TransactWriteItem>, token: &str) -> Result<(), WriteError> {
        let converted = actions.iter_mut().enumerate();
        let (positions, added): (Vec<usize>, Vec<_>) =
            converted.filter_map(|(position, action)| Some((position, self.rows.convert_action(action)?))).unzip();
        let count = actions.len();
        actions.extend(added);
        let mut result = self.inner.transact(actions, token).await;
        if let Err(WriteError::Cancelled(reasons)) = &mut result {
            for (position, other) in positions.into_iter().zip(reasons.split_off(count.min(reasons.len()))) {
                if let Some(reason) = reasons.get_mut(position).filter(|reason| other.outranks(reason)) {
                    *reason = other;
                }
            }
            reasons.iter_mut().filter_map(|reason| reason.item.as_mut()).for_each(make_plain);
        }
        result
    }

    async fn get_either(&self, key: Item) -> Result<Option<Item>, StoreError> {
        for key in self.rows.spread(&key).into_iter().chain([key]) {
            if let Some(mut row) = self.inner.get(&self.rows.table, key).await? {
                make_plain(&mut row);
                return Ok(Some(row));
            }
        }
        Ok(None)
    }
}

impl Layer for Converter {
    fn inner(&self) -> &dyn Store {
        &*self.inner
    }

    fn transact<'a>(&'a self, actions: Vec<TransactWriteItem>, token: &'a str) -> SentWrite<'a> {
        Box::pin(self.transact_converted(actions, token))
    }

    fn get<'a>(&'a self, table: &'a str, key: Item) -> BoxFuture<'a, Result<Option<Item>, StoreError>> {
        if table == &*self.rows.table { Box::pin(self.get_either(key)) } else { self.inner.get(table, key) }
    }
}
