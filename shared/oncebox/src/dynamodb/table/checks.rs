//! Checks the items that a run has read through a checked table, and does not write.
//!
//! Such a check is the write that `.apply(table.item(key))` adds by hand, so its guard, its turn and its folding need no rule of
//! their own. It differs in two ways. It follows the user's writes, whose positions errors name. And no receipt covers it, so
//! a redo has the same result if `checked` was turned on or off since the first commit.

use std::collections::HashSet;

use super::write::{Operation, Write};
use crate::dynamodb::guard::{Seen, Sighting};
use crate::dynamodb::item_id::Address;

/// Returns one check for each item that was `seen` through a checked table, and that is not `written`.
pub(super) fn of_reads<'a>(seen: &Seen, written: impl Iterator<Item = Address<'a>> + Clone) -> Vec<Write> {
    let mut known = HashSet::new();
    let check = |read: &'_ Sighting| {
        let (table, item) = (read.checked_table.as_ref()?, read.address());
        // DynamoDB refuses a second action also if one names the table by its ARN. That write is reported as unguarded.
        let is_written = written.clone().any(|write| write.may_be_same(item));
        (!is_written && known.insert(read.id.clone()))
            .then(|| Write::new(table, Ok((read.key.clone(), Operation::Update(Vec::new())))))
    };
    seen.sightings.iter().filter_map(check).collect()
}
