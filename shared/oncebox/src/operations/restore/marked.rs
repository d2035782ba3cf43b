//! What a function has committed with its latest span. No redo repeats that, so it must have reached the restored tables.

use std::collections::BTreeSet;

use jiff::Timestamp;

use super::Spans;
use crate::dynamodb::Item;
use crate::dynamodb::store::attributes::Attributes;
use crate::inbox::row;
use crate::inbox::{InboxTable, Receipt, Written, make_plain};

/// The tables that a consumer has written with its latest span. Receipts have only a short checksum of each.
#[derive(Debug, Default)]
pub struct MarkedTables(BTreeSet<Written>);

impl MarkedTables {
    /// Checks an item of the inbox.
    pub fn note(&mut self, row: &Item, inbox: &InboxTable, consumer: &str, spans: &Spans) {
        if spans.has_marked(row) && inbox.event_of(row, consumer).is_some() {
            let writes = Receipt::read(row).into_iter().flat_map(|receipt| receipt.items);
            self.0.extend(writes.filter_map(Written::table));
        }
    }

    /// Returns whether the consumer can have written this table.
    #[must_use]
    pub fn may_have(&self, table: &str) -> bool {
        self.0.iter().any(|written| written.may_be_in(table))
    }

    /// Returns whether the consumer has certainly written a table that is none of these.
    #[must_use]
    pub fn has_other_than(&self, tables: &[&str]) -> bool {
        self.0.iter().any(|written| !tables.iter().any(|table| written.may_be_in(table)))
    }
}

/// Returns the API and the time of a request, if this item of the inbox says that it was committed with the latest span. Its
/// row does not name the tables.
#[must_use]
pub fn marked_request(row: &Item, inbox: &InboxTable, spans: &Spans) -> Option<(String, Timestamp)> {
    let (api, _) = spans.has_marked(row).then(|| inbox.request_of(row))??;
    let mut row = row.clone();
    make_plain(&mut row);
    Some((api, Timestamp::from_millisecond(row.number(row::PROCESSED_AT)?).ok()?))
}
