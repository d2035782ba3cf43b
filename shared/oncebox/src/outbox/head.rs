//! The head of an aggregate: the one item from which a FIFO destination gets the order of that aggregate's commits.
//!
//! DynamoDB orders the stream records of one item, and of nothing else. Each event is another item, so the records of two commits
//! can arrive in either order. A commit with events for a FIFO destination therefore does two more things:
//!
//! * It gives their rows a [`COMMIT_POSITION`](names::COMMIT_POSITION), which tells the relay to wait for the head.
//! * It puts the aggregate's head, which lists those rows in their order.
//!
//! DynamoDB lets one transaction at a time write the head, so its stream records have the order of the commits. Only these records
//! matter. Nobody reads the item, and anybody can delete it at any time.
//!
//! A head looks like a published row, so that a relay or sweeper that knows only format 9 leaves it alone.

use std::collections::BTreeMap;

use aws_sdk_dynamodb::types::{Put, TransactWriteItem};
use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use super::{Routes, Row, names};
use crate::dynamodb::Item;
use crate::dynamodb::store::attributes::{Attributes, number, string, strings};
use crate::dynamodb::store::{Address, ItemId};

/// The sort key of a head. The filter of the relay's stream mapping names it.
pub const SORT_KEY: &str = "#head";
/// The attribute that lists the rows, as JSON.
const ROWS: &str = "rows";
/// After this time, the table's TTL can remove a head.
const LIFETIME_SECONDS: i64 = 3600;

/// The rows that one transaction has added to an aggregate for FIFO destinations, in their order.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Head {
    pub(crate) aggregate: String,
    /// The Region that wrote it.
    pub(crate) region: Option<String>,
    pub(crate) rows: Vec<ListedRow>,
}

/// What a relay needs to decide whether it publishes a row, and to read that row.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ListedRow {
    pub(crate) sk: String,
    pub(crate) route: String,
    #[serde(rename = "type")]
    pub(crate) event_type: String,
}

/// Adds the heads to the transactions of one function.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Heads<'a> {
    /// The outbox table.
    pub(crate) table: &'a str,
    pub(crate) routes: &'a Routes,
}

impl Heads<'_> {
    /// Returns whether a transaction that adds this row also puts a head.
    pub(crate) fn lists(self, row: &Row) -> bool {
        self.routes.has_fifo(&row.route, &row.event_type)
    }

    /// Appends the heads of `rows` to `actions`, and flags the puts of those rows, which are among the actions.
    pub(crate) fn add(self, rows: &[Row], actions: &mut Vec<TransactWriteItem>, now: Timestamp) -> Result<(), String> {
        let mut heads = BTreeMap::<&str, Head>::new();
        for row in rows.iter().filter(|row| self.lists(row)) {
            let head = heads.entry(&row.aggregate).or_insert_with(|| Head {
                aggregate: row.aggregate.clone(),
                region: row.region.clone(),
                rows: Vec::new(),
            });
            let first = head.rows.first().map_or(&row.event_id, |first| &first.sk);
            let position = position(first, head.rows.len());
            let is_of_row = |put: &&mut Put| {
                put.table_name == self.table && put.item.string(names::SK).is_some_and(|sk| sk == row.event_id)
            };
            let put = actions.iter_mut().filter_map(|action| action.put.as_mut()).rfind(is_of_row);
            let put = put.ok_or("the transaction lacks the row of an event")?;
            put.item.insert(names::COMMIT_POSITION.to_owned(), string(position));
            let (sk, route, event_type) = (row.event_id.clone(), row.route.clone(), row.event_type.clone());
            head.rows.push(ListedRow { sk, route, event_type });
        }

        for head in heads.into_values() {
            let put = Put::builder().table_name(self.table).set_item(Some(head.item(now)?)).build();
            actions.push(TransactWriteItem::builder().put(put.map_err(|error| error.to_string())?).build());
        }
        Ok(())
    }

    /// Returns the head that an action puts, if it does.
    pub(crate) fn at(self, address: Address<'_>) -> Option<ItemId> {
        let aggregate = address.attributes.string(names::PK)?;
        (address.table == self.table && Head::is(address.attributes))
            .then(|| ItemId::new(self.table, &Head::key(&aggregate)))
    }
}

impl Head {
    /// Returns whether an item of the outbox table is a head.
    pub(crate) fn is(item: &impl Attributes) -> bool {
        item.string(names::SK).is_some_and(|sk| sk == SORT_KEY)
    }

    pub(crate) fn key(aggregate: &str) -> Item {
        strings([(names::PK, aggregate), (names::SK, SORT_KEY)])
    }

    /// Reads a head, or returns the name of an invalid attribute.
    pub(crate) fn read(item: &impl Attributes) -> Result<Self, &'static str> {
        Ok(Self {
            aggregate: item.string(names::PK).ok_or(names::PK)?.into_owned(),
            region: item.string(names::REGION).filter(|region| !region.is_empty()).map(Into::into),
            rows: item.string(ROWS).and_then(|rows| serde_json::from_str(&rows).ok()).ok_or(ROWS)?,
        })
    }

    /// Returns the action for two commits that share a transaction. If it puts a head, that lists the rows of both. Any other
    /// action replaces the earlier one.
    pub(crate) fn join(earlier: &TransactWriteItem, later: &TransactWriteItem) -> Option<TransactWriteItem> {
        let mut joined = later.clone();
        if let Some(put) = joined.put.as_mut().filter(|put| Self::is(&put.item)) {
            let mut rows = Self::read(&earlier.put.as_ref()?.item).ok()?.rows;
            rows.extend(Self::read(&put.item).ok()?.rows);
            put.item.insert(ROWS.to_owned(), string(serde_json::to_string(&rows).ok()?));
        }
        Some(joined)
    }

    /// Numbers the rows of a shared transaction as its heads list them. Each commit has counted only its own rows, and the ids of
    /// commits that began in the same millisecond have no order.
    pub(crate) fn number_rows(actions: &mut [TransactWriteItem]) {
        let mut positions = BTreeMap::new();
        for put in actions.iter().filter_map(|action| action.put.as_ref()).filter(|put| Self::is(&put.item)) {
            let Ok(Self { rows, .. }) = Self::read(&put.item) else { continue };
            let Some(first) = rows.first() else { continue };
            positions.extend(rows.iter().enumerate().map(|(index, row)| (row.sk.clone(), position(&first.sk, index))));
        }
        for put in actions.iter_mut().filter_map(|action| action.put.as_mut()) {
            let position = put.item.string(names::SK).and_then(|sk| positions.get(&*sk));
            if let Some((stored, position)) = put.item.get_mut(names::COMMIT_POSITION).zip(position) {
                *stored = string(position);
            }
        }
    }

    fn item(&self, now: Timestamp) -> Result<Item, String> {
        let rows = serde_json::to_string(&self.rows).map_err(|error| error.to_string())?;
        let attributes = [
            (ROWS, Some(string(rows))),
            (names::REGION, self.region.as_ref().map(string)),
            (names::PUBLISHED_AT, Some(number(now.as_millisecond()))),
            (names::EXPIRES_AT, Some(number(now.as_second() + LIFETIME_SECONDS))),
        ];
        let mut item = Self::key(&self.aggregate);
        item.extend(attributes.into_iter().filter_map(|(name, value)| Some((name.to_owned(), value?))));
        Ok(item)
    }
}

/// Returns the position of the row with this index, in the commit or the stream record that `of` names. Such positions sort as text,
/// because a transaction has fewer than 100 rows.
pub(crate) fn position(of: &str, index: usize) -> String {
    format!("{of}.{index:02}")
}

/// Returns what [`position`] was given, or `None` for a position without an index.
pub(crate) fn split_position(position: &str) -> Option<(&str, usize)> {
    let (of, index) = position.rsplit_once('.')?;
    Some((of, index.parse().ok()?))
}
